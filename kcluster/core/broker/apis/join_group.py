"""JoinGroup (key 11): join a group, or take part in its next generation.

Versions 0-9. Version 1 adds the rebalance timeout. From version 4 on, a new member is first given
its id, and then sends the request again (KIP-394). Version 5 adds static members (KIP-345). In
version 9 the response can tell the leader to skip the assignment (KIP-814). The response is sent
when all members have joined: see `core/coordinators/groups/joining.py`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.core.coordinators.groups import joining
from kcluster.core.coordinators.groups.group import join_error
from kcluster.errors import ErrorCode
from kcluster.wire.messages.join_group import JoinGroupRequest, JoinGroupResponse

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn

NULL_PROTOCOL_VERSION = 7


def handle(broker: BrokerContext, call: Call, request: JoinGroupRequest, turn: Turn) -> None:
    version = call.header.api_version

    def respond(later_turn: Turn, response: JoinGroupResponse) -> None:
        if response.protocol_name is None and version < NULL_PROTOCOL_VERSION:
            response.protocol_name = ""
        if response.error_code:
            call.refusal_cause = _refusal_cause(broker, request, response.error_code)
        call.respond(later_turn, response)

    def refuse(later_turn: Turn, error: ErrorCode) -> None:
        # Kafka's GroupCoordinatorService repeats the member id only for a request that is invalid.
        member_id = request.member_id if error == ErrorCode.INVALID_GROUP_ID else ""
        respond(later_turn, join_error(error, member_id))

    def join(later_turn: Turn, shard: GroupShard) -> None:
        may_describe = broker.visible_topic_filter(call.connection)
        joining.handle_join(
            shard,
            request,
            version,
            client_id=call.header.client_id or "",
            client_host=call.client_host,
            turn=later_turn,
            respond=respond,
            may_see_topic=may_describe,
        )

    broker.groups.serve_group(turn, request.group_id, join, refuse, needs_id=True)


def _refusal_cause(broker: BrokerContext, request: JoinGroupRequest, error: int) -> str:
    """Name the setting of the client that has caused the error; empty if no setting has caused
    it."""
    if error == ErrorCode.INCONSISTENT_GROUP_PROTOCOL:
        offered = ", ".join(protocol.name for protocol in request.protocols) or "no protocol"
        return (
            f"the client offers {offered} of the type {request.protocol_type!r},"
            f" which does not fit the group {request.group_id} or its members"
        )
    if error == ErrorCode.INVALID_SESSION_TIMEOUT:
        settings = broker.state.settings
        is_short = request.session_timeout_ms < settings.int("group.min.session.timeout.ms")
        limit = "group.min.session.timeout.ms" if is_short else "group.max.session.timeout.ms"
        return (
            f"session.timeout.ms is {request.session_timeout_ms},"
            f" {'less' if is_short else 'more'} than the brokers' {limit} of {settings.int(limit)}"
        )
    return ""
