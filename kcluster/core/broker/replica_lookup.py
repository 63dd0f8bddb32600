"""Finds the replica that a request is for, and the error when this broker cannot serve it.

Used by all APIs that have to be sent to the leader of a partition, such as Produce and Fetch.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import NO_EPOCH, TopicPartition
from kcluster.errors import ApiError, ErrorCode

if TYPE_CHECKING:
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.replication.leader import LeaderState
    from kcluster.core.replication.replica import Replica

MOVED: Final = frozenset({ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH})
"""Errors after which the response names the current leader (KIP-951)."""


def missing_replica_error(state: BrokerState, topic: str, partition: int) -> ErrorCode:
    """The error for a partition that has no replica on this broker."""
    if state.image.partition(TopicPartition(topic, partition)) is None:
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return ErrorCode.NOT_LEADER_OR_FOLLOWER


def require_leader(
    state: BrokerState, topic: str, partition: int, current_leader_epoch: int
) -> tuple[Replica, LeaderState]:
    """The replica of a partition that this broker leads. Raises ApiError when it does not lead it,
    or not in `current_leader_epoch`, the epoch that the client knows (-1: any)."""
    replica = require_replica(state, topic, partition, current_leader_epoch)
    if replica.leader is None:
        raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    return replica, replica.leader


def require_replica(
    state: BrokerState, topic: str, partition: int, current_leader_epoch: int
) -> Replica:
    """The replica of a partition on this broker, whether it leads or follows.

    Raises ApiError when there is none, when its log is offline, or when `current_leader_epoch` (-1:
    any) is not the replica's. A client with an older epoch gets FENCED_LEADER_EPOCH. A client with
    a newer epoch gets UNKNOWN_LEADER_EPOCH, and then tries again (KIP-320, INV-7).
    """
    replica = state.replicas.get(TopicPartition(topic, partition))
    if replica is None:
        raise ApiError(missing_replica_error(state, topic, partition))
    if replica.offline:
        raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR)
    if current_leader_epoch != NO_EPOCH:
        if current_leader_epoch < replica.leader_epoch:
            raise ApiError(ErrorCode.FENCED_LEADER_EPOCH)
        if current_leader_epoch > replica.leader_epoch:
            raise ApiError(ErrorCode.UNKNOWN_LEADER_EPOCH)
    return replica
