"""Collects the partitions of a response to ShareFetch or ShareAcknowledge, with new leaders."""

from __future__ import annotations

from typing import TYPE_CHECKING, Generic, TypeVar

from kcluster.core.broker import addresses, leadership
from kcluster.model import NO_EPOCH, NO_LEADER, TopicId
from kcluster.wire.messages.share_acknowledge import LeaderIdAndEpoch, NodeEndpoint

if TYPE_CHECKING:
    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.known import Known
    from kcluster.core.broker.members import Members
    from kcluster.core.coordinators.groups.consumer.member import Part

T = TypeVar("T")


class PartitionAnswers(Generic[T]):
    def __init__(self, known: Known, members: Members) -> None:
        self._known = known
        self._members = members
        self.topics: dict[TopicId, list[T]] = {}
        """The answers by topic id."""
        self._leaders: set[int] = set()

    def add(self, part: Part, answer: T, *errors: int) -> LeaderIdAndEpoch:
        """Add the answer for a partition. Returns its leader if one of the answer's `errors` says
        that it has moved, and this broker knows where (KIP-951); otherwise both fields are -1."""
        known = self._known
        topic_id, index = part
        self.topics.setdefault(topic_id, []).append(answer)
        if not leadership.MOVED.isdisjoint(errors):
            name = known.image.topic_names.get(topic_id, "")
            leader, epoch = leadership.current(known, self._members, name, index)
            if leader not in (NO_LEADER, known.broker_id):
                self._leaders.add(leader)
                return LeaderIdAndEpoch(leader, epoch)
        return LeaderIdAndEpoch(NO_LEADER, NO_EPOCH)

    def endpoints(self, connection: Connection) -> list[NodeEndpoint]:
        """The addresses of the leaders that `add` has returned."""
        brokers = leadership.members(self._known, self._leaders)
        return addresses.endpoints(connection.origin, brokers, NodeEndpoint)
