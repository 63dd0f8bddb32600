"""DeleteGroups (key 42): delete groups without members, and their offsets.

Versions 0-3. A group that has members is refused with NON_EMPTY_GROUP. The response is sent when
the deletions are committed. As in Kafka, these errors have no message in version 3.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.core.coordinators.groups.group import ClassicGroup
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.delete_groups import (
    DeletableGroupResult,
    DeleteGroupsRequest,
    DeleteGroupsResponse,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.coordinators.shard import OnAppended
    from kcluster.core.turn import Turn


def handle(broker: BrokerContext, call: Call, request: DeleteGroupsRequest, turn: Turn) -> None:
    # A group that the request names twice has one result, as in Kafka.
    names = list(dict.fromkeys(request.groups_names))

    def respond(later_turn: Turn, errors: list[ErrorCode]) -> None:
        results = [
            DeletableGroupResult(group_id=name, error_code=error)
            for name, error in zip(names, errors, strict=True)
        ]
        call.respond(later_turn, DeleteGroupsResponse(results=results))

    broker.groups.serve_each_group(
        turn, names, _delete_group, lambda _, error: error, respond, is_costly=True
    )


def _delete_group(turn: Turn, shard: GroupShard, group_id: str, done: OnAppended) -> None:
    if shard.is_share_group(group_id):
        from kcluster.core.coordinators.groups.share import offsets  # noqa: PLC0415 - rarely needed

        shared = offsets.require_empty_group(shard.share_table(), group_id)
        offsets.delete_offsets(
            shard.share_table(), shared, shared.states.topics, turn, done, ends_group=True
        )
        return
    group = shard.find_group(group_id)
    if group is None:
        raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND)
    if not group.is_empty or (isinstance(group, ClassicGroup) and group.pending):
        raise ApiError(ErrorCode.NON_EMPTY_GROUP)
    shard.delete_group(turn, group, done)
