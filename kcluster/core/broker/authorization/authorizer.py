"""Refuses what ACLs do not allow. This is the one place that enforces the table in
`required_permissions.py`.

    request -> authorize -> a name without the permission: refused, no handler sees the request
                     -> a list: items without the permission are taken out of it
                     `-> handler -> response -> ResponseFilter: adds the errors for what was
                                                taken out, and leaves out what is hidden

ACLs do not apply to the owner of the cluster, who connects over ZeroMQ.

**Hidden topics.** A client that may not describe a topic gets the same response whether it exists
or not. Topic ids are resolved to names first. An unknown topic id reaches the handler, which
reports it as unknown.

**Sessions.** A request of a fetch session or a share session also reads topics that it does not
name. So its handler checks each topic that it reads, with `topic_filter`.

**The fast path** skips authorization. Its connection has sent the same request before, and all of
it was allowed. When ACLs change, all connections forget their earlier requests.
"""

from __future__ import annotations

import copy
import functools
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

import msgspec

from kcluster.core.access_events import AccessFailureReporter
from kcluster.core.broker.authorization.client import ClientAuthorization
from kcluster.core.broker.authorization.required_permissions import (
    NEEDS,
    READS_SHARED,
    AclCheck,
    ApiPermissions,
)
from kcluster.core.broker.permitted_operations import NOT_ASKED
from kcluster.core.metadata.acls import AclSubject, Authorizer
from kcluster.errors import ErrorCode
from kcluster.wire.acl import CLUSTER_NAME, Operation, Resource
from kcluster.wire.codec.fields import MessageField, fields_of
from kcluster.wire.codec.message import Message, Struct, encode
from kcluster.wire.error_responses import (
    entries_at,
    error_response,
    merge_responses,
    name_of,
    replace_with_error,
    request_positions,
    sort_results,
    split_entries,
)
from kcluster.wire.messages.create_topics import CreatableTopicResult, CreateTopicsResponse
from kcluster.wire.messages.describe_topic_partitions import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
    TopicRequest,
)
from kcluster.wire.messages.fetch import FetchRequest
from kcluster.wire.messages.produce import ProduceRequest

if TYPE_CHECKING:
    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.turn import Turn

REPORTED_MAX: Final = 10
"""The maximum number of denied resources that are reported for one request."""

_UNDECLARED: Final = ApiPermissions(AclCheck(Operation.CLUSTER_ACTION, Resource.CLUSTER))
"""The permission that an API needs if it has no row in `required_permissions.py`."""

_COORDINATOR_TYPES: Final = {0: Resource.GROUP, 1: Resource.TRANSACTIONAL_ID}
"""The types of keys in FindCoordinator."""

_OPERATIONS: Final = {
    "cluster_authorized_operations": Resource.CLUSTER,
    "topic_authorized_operations": Resource.TOPIC,
    "authorized_operations": Resource.GROUP,
}
"""Fields of responses that say what the client may do, and with what (KIP-430)."""


class RequestAuthorizer:
    def __init__(self, state: BrokerState) -> None:
        self._state = state
        self._failure_reporter = AccessFailureReporter()
        self._authorizer = Authorizer(
            state.settings.get_str("super.users"),
            state.settings.bool("allow.everyone.if.no.acl.found"),
        )

    def authorize(self, call: Call, request: Message, turn: Turn) -> Message | None:
        """Check a request against the ACLs. Return the request without its denied parts, for the
        handler, or None if it has already got its response here."""
        connection = call.connection
        api = call.header.api
        version = call.header.api_version
        if self._authorizer.is_super_user(connection.user):
            return request
        needs = NEEDS.get(api.name, _UNDECLARED)
        client = self._client_authorization(connection)
        if isinstance(request, DescribeTopicPartitionsRequest) and not request.topics:
            # The handler divides the list into pages, so the list must not have hidden topics.
            request = msgspec.structs.replace(request, topics=self._visible_topics(client))
            if not request.topics:
                call.respond(turn, DescribeTopicPartitionsResponse(topics=[]))
                return None
        required_checks = [
            check for check in needs.required if _needs_permission(check, request, version)
        ]
        for check in required_checks:
            if not _is_list_field(type(request), check.field):
                name = getattr(request, check.field, "")
                if not client.has_permission(check, name):
                    client.report_denial(self._failure_reporter, check, name, turn)
                    result = error_response(
                        api.key, request, check.denial_error, check.denial_message, version
                    )
                    _send_denial(call, request, result, turn)
                    return None
        rest = request
        refused = DeniedParts()
        for check in required_checks:
            lacks = functools.partial(client.lacks_permission, check, request)
            is_list = _is_list_field(type(request), check.field)
            if is_list and any(map(lacks, entries_at(rest, check.field))):
                denied, rest = split_entries(rest, check.field, lacks)
                for item in entries_at(denied, check.field):
                    client.fill_topic_name(item)
                refused.add(request, check, denied, rest, version)
                for item in entries_at(denied, check.field)[:REPORTED_MAX]:
                    name = client.resource_name(item) or ""
                    client.report_denial(self._failure_reporter, check, name, turn)
        if refused.responses:
            if refused.is_everything and not needs.is_always_handled:
                _send_denial(call, request, refused.merge_responses(), turn)
                return None
            call.body = memoryview(encode(rest, version))
        depends_on_acls = (
            _authorized_ops_fields(api.response_class) or api.response_class is CreateTopicsResponse
        )
        if refused.responses or needs.shown or depends_on_acls:
            call.response_filter = ResponseFilter(client, needs, refused)
        return rest

    def visible_topic_filter(self, connection: Connection) -> Callable[[str], bool] | None:
        """Return a function that tells whether the client may describe a topic with a given name,
        or None if it may describe all topics."""
        if not connection.is_tcp or self._authorizer.is_super_user(connection.user):
            return None
        client = self._client_authorization(connection)
        return functools.partial(client.allows, Operation.DESCRIBE, Resource.TOPIC)

    def topic_filter(
        self, call: Call, turn: Turn, check: AclCheck = READS_SHARED
    ) -> Callable[[str], bool]:
        """Return a function that tells whether the client has the permission `check` for a topic
        with a given name. It checks the ACLs each time it is called, and reports the first
        `REPORTED_MAX` denied topics."""
        connection = call.connection
        if not connection.is_tcp or self._authorizer.is_super_user(connection.user):
            return lambda _: True
        client = self._client_authorization(connection)
        reported: set[str] = set()

        def authorize_topic(name: str) -> bool:
            is_allowed = client.has_permission(check, name)
            if not is_allowed and name not in reported and len(reported) < REPORTED_MAX:
                reported.add(name)
                client.report_denial(self._failure_reporter, check, name, turn)
            return is_allowed

        return authorize_topic

    def _client_authorization(self, connection: Connection) -> ClientAuthorization:
        subject = AclSubject(
            connection.user, connection.origin.client, self._state.settings.like_kafka
        )
        return ClientAuthorization(self._state, self._authorizer, subject)

    def _visible_topics(self, client: ClientAuthorization) -> list[TopicRequest]:
        may_describe = functools.partial(client.allows, Operation.DESCRIBE, Resource.TOPIC)
        return [TopicRequest(name=name) for name in self._state.image.topics if may_describe(name)]


class DeniedParts:
    """The error responses for the denied items of a request, which the handler does not get."""

    def __init__(self) -> None:
        self.responses: list[tuple[AclCheck, Any]] = []
        """Pairs of the missing permission and the error response that it caused."""
        self.is_everything = False
        self._places: dict[str | bytes, int] = {}

    def add(
        self, request: Message, check: AclCheck, denied: Message, rest: Message, version: int
    ) -> None:
        """Build the error response for one missing permission.

        `denied` is the request with the items for which the permission is missing, and `rest` is
        the request with the other items."""
        self._places = self._places or request_positions(request)
        api_key = request.KEY
        response: Any = error_response(
            api_key, denied, check.denial_error, check.denial_message, version
        )
        if check.is_joint:
            not_attempted = error_response(api_key, rest, ErrorCode.OPERATION_NOT_ATTEMPTED)
            merge_responses(response, not_attempted)
        elif hasattr(response, "error_code"):
            response.error_code = ErrorCode.NONE
        self.responses.append((check, response))
        self.is_everything = check.is_joint or not getattr(rest, check.field.partition(".")[0])

    def merge_responses(self, response: Message | None = None) -> Message:
        """Merge the error responses into one, together with the handler's `response` if there is
        one. If that response has failed as a whole, it is returned unchanged."""
        responses = self.responses
        if getattr(response, "error_code", 0):
            responses = []
        if response is None:
            (_, response), *responses = responses
        for check, result in responses:
            name, _, inner = check.field.partition(".")
            if inner:
                _merge_nested_errors(response, result, name, inner)
            else:
                merge_responses(response, result)
        return sort_results(response, self._places) if responses else response


class ResponseFilter(msgspec.Struct, eq=False):
    """Applies the ACLs to the response of a request that was not refused as a whole. It removes
    what the client may not see, and adds the errors for the denied items."""

    _client: ClientAuthorization
    _needs: ApiPermissions
    _refused: DeniedParts

    def apply(self, response: Message) -> Message:
        response = copy.copy(response)  # some responses are shared by several requests
        for check in self._needs.shown:
            response = self._filter_list(check, response)
        if isinstance(response, CreateTopicsResponse):
            response.topics = [self._hide_configs(topic) for topic in response.topics]
        self._set_authorized_operations(response)
        return self._refused.merge_responses(response)

    def _filter_list(self, check: AclCheck, response: Message) -> Message:
        """Return the response with one of its lists filtered: items that the client may not see are
        removed or get an error."""
        name = check.field.partition(".")[0]
        lacks = functools.partial(self._client.lacks_permission, check, None)
        if check.is_joint:
            items = [self._item_or_error(check, item) for item in getattr(response, name)]
            setattr(response, name, items)
            return response
        if self._refused.is_everything:
            # In version 0 of Metadata, the handler has taken an empty list for all topics.
            setattr(response, name, [])
            return response
        if not any(map(lacks, entries_at(response, check.field))):
            return response
        if check.is_refused:
            replace_with_error(response.KEY, response, check.denial_error, lacks)
            return response
        return split_entries(response, check.field, lacks)[1]

    def _item_or_error(self, check: AclCheck, item: Any) -> Any:
        """Return the item, or an error in its place if the client may not see everything in it."""
        if item.error_code or not self._client.lacks_nested_permission(check, item):
            return item
        return type(item)(
            group_id=item.group_id,
            error_code=check.denial_error,
            error_message=check.denial_message,
        )

    def _hide_configs(self, topic: CreatableTopicResult) -> CreatableTopicResult:
        """Remove the settings of a new topic from its CreateTopics result, unless the client may
        describe them (KIP-525)."""
        if topic.error_code or self._client.allows(
            Operation.DESCRIBE_CONFIGS, Resource.TOPIC, topic.name
        ):
            return topic
        return CreatableTopicResult(
            name=topic.name,
            topic_id=topic.topic_id,
            error_message=None,
            topic_config_error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED,
            num_partitions=-1,
            replication_factor=-1,
            configs=[],
        )

    def _set_authorized_operations(self, response: Message) -> None:
        """Replace the authorized operations that a handler has put into the response with those
        that this client is allowed."""
        for within, name in _authorized_ops_fields(type(response)):
            if not within:
                self._set_operations_field(response, name, CLUSTER_NAME)
            elif any(getattr(item, name) != NOT_ASKED for item in getattr(response, within)):
                items = [copy.copy(item) for item in getattr(response, within)]
                setattr(response, within, items)
                for item in items:
                    self._set_operations_field(item, name, name_of(item))

    def _set_operations_field(self, item: Struct, field: str, name: str) -> None:
        if getattr(item, field) != NOT_ASKED:
            setattr(item, field, self._client.authorized_operations(_OPERATIONS[field], name))


def _merge_nested_errors(response: Message, result: Message, name: str, inner: str) -> None:
    """Add the errors for denied nested items, such as the topics of a group, to each item of a list
    in the response."""
    refused = {name_of(item): getattr(item, inner) for item in getattr(result, name)}
    items = []
    for item in getattr(response, name):
        more = refused.get(name_of(item))
        if more and not item.error_code:
            item = copy.copy(item)
            setattr(item, inner, [*getattr(item, inner), *more])
        items.append(item)
    setattr(response, name, items)


def _send_denial(call: Call, request: Message, response: Message, turn: Turn) -> None:
    if isinstance(request, ProduceRequest) and not request.acks:
        call.fail_without_response(turn, response)
    else:
        call.respond(turn, response)


def _needs_permission(check: AclCheck, request: Message, version: int) -> bool:
    """Whether a request in this version needs the permission at all."""
    if check is READS_SHARED or (isinstance(request, FetchRequest) and request.uses_session):
        return False  # the handler checks it, with `RequestAuthorizer.topic_filter`
    field = _field_of(type(request), check.field)
    if field is not None and (
        version not in field.versions or getattr(request, field.name) is None
    ):
        return False
    if check.without and getattr(request, check.without) is not None:
        return False
    key_type = getattr(request, "key_type", None)
    return key_type is None or _COORDINATOR_TYPES.get(key_type) == check.resource


def _is_list_field(request: type[Message], path: str) -> bool:
    field = _field_of(request, path)
    return field is not None and field.is_array


@functools.cache
def _field_of(request: type[Message], path: str) -> MessageField | None:
    """The field of the request with this name, or with the first name of a path."""
    name = path.partition(".")[0]
    return next((field for field in fields_of(request) if field.name == name), None)


@functools.cache
def _authorized_ops_fields(response: type[Message]) -> list[tuple[str, str]]:
    """Return the authorized-operations fields of a response class, as (name of the list whose
    elements have the field, name of the field). The name of the list is empty for a field of the
    response itself."""
    paths = [("", name) for name in response.__struct_fields__ if name in _OPERATIONS]
    for field in fields_of(response):
        if field.is_array and isinstance(field.type, type):
            names = field.type.__struct_fields__
            paths += [(field.name, name) for name in names if name in _OPERATIONS]
    return paths
