"""Collects the partitions of a response to ShareFetch or ShareAcknowledge, with new leaders."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.basics.partitions import NO_EPOCH, NO_LEADER, TopicId
from kcluster.core.broker import replica_lookup
from kcluster.core.broker.advertised_addresses import leader_endpoints
from kcluster.wire.messages.share_acknowledge import LeaderIdAndEpoch, NodeEndpoint

if TYPE_CHECKING:
    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.peer_liveness import PeerProcesses
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.coordinators.groups.consumer.member import TopicIdPartition


class PartitionResponses[T]:
    def __init__(self, state: BrokerState, peers: PeerProcesses) -> None:
        self._state = state
        self._peers = peers
        self.topics: dict[TopicId, list[T]] = {}
        """The responses by topic id."""
        self._leaders: set[int] = set()

    def add(self, part: TopicIdPartition, response: T, *errors: int) -> LeaderIdAndEpoch:
        """Add the response for a partition. Returns its leader if one of the response's `errors`
        says that it has moved, and this broker knows where (KIP-951); otherwise both fields are
        -1."""
        state = self._state
        topic_id, index = part
        self.topics.setdefault(topic_id, []).append(response)
        if not replica_lookup.MOVED.isdisjoint(errors):
            name = state.image.topic_names.get(topic_id, "")
            leader, epoch = self._peers.current_leader(name, index)
            if leader not in (NO_LEADER, state.broker_id):
                self._leaders.add(leader)
                return LeaderIdAndEpoch(leader, epoch)
        return LeaderIdAndEpoch(NO_LEADER, NO_EPOCH)

    def leader_endpoints(self, connection: Connection) -> list[NodeEndpoint]:
        """The addresses of the leaders that `add` has returned."""
        origin = connection.origin
        return leader_endpoints(self._state, origin, self._leaders, NodeEndpoint)
