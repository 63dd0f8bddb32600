"""Checks the ACL permissions of one client, for a resource or for the items of a request."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from kcluster.basics.partitions import ZERO_TOPIC_ID
from kcluster.core.broker.authorization.required_permissions import AclCheck
from kcluster.core.metadata.acls import AclSubject, Authorizer
from kcluster.core.metadata.image import GROUP_RESOURCE, TOPIC_RESOURCE
from kcluster.wire.acl import CLUSTER_NAME, Operation, Resource
from kcluster.wire.codec.message import Message, Struct
from kcluster.wire.error_responses import name_of

if TYPE_CHECKING:
    from kcluster.core.access_events import AccessFailureReporter
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.turn import Turn

_CONFIG_TYPES: Final = {TOPIC_RESOURCE: Resource.TOPIC, GROUP_RESOURCE: Resource.GROUP}
"""The types of resources with configs. All other configs belong to the cluster."""


class ClientAuthorization:
    def __init__(self, state: BrokerState, authorizer: Authorizer, subject: AclSubject) -> None:
        self._state = state
        self._authorizer = authorizer
        self._client = subject

    def allows(self, operation: Operation, resource: Resource, name: str) -> bool:
        acls = self._state.image.acls
        return self._authorizer.allows(acls, self._client, operation, resource, name)

    def has_permission(self, check: AclCheck, name: str) -> bool:
        """Whether the client has the permission `check` for the resource with this name. The name
        does not matter if the permission is for the cluster, or for any resource of its type."""
        if check.instead is not None and self.allows(check.instead, Resource.CLUSTER, CLUSTER_NAME):
            return True
        if check.resource == Resource.CLUSTER:
            return self.allows(check.operation, Resource.CLUSTER, CLUSTER_NAME)
        if not check.field:
            acls = self._state.image.acls
            return self._authorizer.allows_any(acls, self._client, check.operation, check.resource)
        return self.allows(check.operation, check.resource, name)

    def report_denial(
        self, failure_reporter: AccessFailureReporter, check: AclCheck, name: str, turn: Turn
    ) -> None:
        """Report that the client lacks a permission, and which ACL is the reason."""
        if check.only_unknown or check.only_missing:
            return
        operation = check.operation
        resource = check.resource
        if not check.field and check.instead is not None:
            # The client lacks both permissions. The permission for the cluster is easier to
            # understand.
            operation = check.instead
            resource = Resource.CLUSTER
        if resource == Resource.CLUSTER:
            name = CLUSTER_NAME
        acls = self._state.image.acls
        acl = self._authorizer.authorize(acls, self._client, operation, resource, name).acl
        cause = "no ACL allows it" if acl is None else f"denied by the ACL {acl}"
        failure_reporter.report_denial(
            user=self._client.user,
            operation=operation.name,
            resource=resource.name,
            name=name,
            cause=cause,
            turn=turn,
        )

    def lacks_permission(self, check: AclCheck, request: Message | None, item: Any) -> bool:
        """Whether the client lacks a permission that it needs for one item in a list of the
        request. `request` is None for a list in a response."""
        kind = getattr(item, "resource_type", None)
        if kind is not None and _CONFIG_TYPES.get(kind, Resource.CLUSTER) != check.resource:
            return False
        name = self.resource_name(item)
        if check.only_unknown:
            return name is None
        if name is None or (check.only_new and not self._would_create_topic(request, name)):
            return False
        if check.only_missing and (
            name in self._state.image.topics
            or not self.allows(Operation.DESCRIBE, check.resource, name)
        ):
            return False
        return not self.has_permission(check, name)

    def lacks_nested_permission(self, check: AclCheck, item: Struct) -> bool:
        """Whether the item names, at any depth, a topic for which the client lacks the
        permission."""
        return any(not self.has_permission(check, name) for name in _topics_within(item))

    def authorized_operations(self, resource: Resource, name: str) -> int:
        """What the client may do with a resource, as a bit field over Kafka's codes (KIP-430)."""
        if resource == Resource.CLUSTER and not self.allows(Operation.DESCRIBE, resource, name):
            return 0
        acls = self._state.image.acls
        allowed = self._authorizer.allowed_operations(acls, self._client, resource, name)
        return sum(1 << operation for operation in allowed)

    def resource_name(self, item: Any) -> str | None:
        """Return the name of the resource that an item refers to. A topic id is resolved to its
        name, or to None if no topic has it."""
        name = name_of(item)
        if name:
            return name
        topic_id = getattr(item, "topic_id", ZERO_TOPIC_ID)
        return self._state.image.topic_names.get(topic_id) if topic_id != ZERO_TOPIC_ID else name

    def fill_topic_name(self, item: Any) -> None:
        """Fill in the name of a topic that the request gives only by id, if the client may describe
        it."""
        name = self.resource_name(item)
        if getattr(item, "name", "") is None and name:
            item.name = name if self.allows(Operation.DESCRIBE, Resource.TOPIC, name) else None

    def _would_create_topic(self, request: Any, name: str) -> bool:
        """Whether a Metadata request would create this topic."""
        return (
            name not in self._state.image.topics
            and request.allow_auto_topic_creation
            and self._state.settings.bool("auto.create.topics.enable")
        )


def _topics_within(item: Struct) -> Iterator[str]:
    for field in item.__struct_fields__:
        value = getattr(item, field)
        if field == "topic_name":
            yield value
        elif field in ("source_topics", "repartition_sink_topics"):  # of a subtopology
            yield from value
        elif field in ("repartition_source_topics", "state_changelog_topics"):
            yield from (topic.name for topic in value)
        children = value if isinstance(value, list) else [value]
        for child in children:
            if isinstance(child, Struct):
                yield from _topics_within(child)
