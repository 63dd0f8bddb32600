"""The share session of one member on this broker: the partitions that it reads, and its locks.

    epoch 0       ShareFetch opens the session. If one is open, the member keeps its records.
    1, 2, ...     Each further request has the next epoch, and names the partitions that changed.
    -1            The request closes the session, and the member's records are released.

The end of the connection that opened a session also closes it. A broker never asks whether the
member is still in its group. Based on KIP-932 and Kafka's SharePartitionManager.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

from kcluster.core.broker.shares.in_flight import LockHolder
from kcluster.core.coordinators.groups.consumer.member import TopicIdPartition
from kcluster.errors import ApiError, ErrorCode

if TYPE_CHECKING:
    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.shares.partition import SharePartition
    from kcluster.core.purgatory import DelayedCall

OPENS: Final = 0
CLOSES: Final = -1
_LAST_EPOCH: Final = 2**31 - 1


class WaitingFetch(Protocol):
    def force_complete(self, connection: Connection | None = None) -> None:
        """Make the fetch respond without waiting for new records any longer. If `connection` is
        given, do so only if the fetch arrived on it."""


class MemberShareSession(LockHolder):
    def __init__(self, group_id: str, member_id: str, client_id: str) -> None:
        super().__init__(member_id, client_id)
        self.group_id = group_id
        self.connection = 0
        """The number of the connection that opened the session."""
        self.is_tcp = True
        """Whether that connection uses TCP and not the bus."""
        self.epoch = OPENS
        """The epoch of the last request."""
        self.partitions: dict[TopicIdPartition, SharePartition | None] = {}
        """The partitions of the session, each with its `SharePartition` once the share-partition
        has been looked up. The partitions that have waited longest for a delivery come first."""
        self.fetch: WaitingFetch | None = None
        """The only fetch that may acquire records for the member."""
        self.idle_timer: DelayedCall | None = None
        """Ends a session on ZeroMQ, where nobody reports the end of a connection."""

    def advance_epoch(self, epoch: int) -> None:
        """Set the session epoch to the `epoch` of a new request.

        Raise ApiError unless `epoch` is the next epoch, or the epoch that closes the session."""
        if epoch not in (self.epoch % _LAST_EPOCH + 1, CLOSES):
            raise ApiError(ErrorCode.INVALID_SHARE_SESSION_EPOCH)
        self.epoch = epoch

    def replace_fetch(self, fetch: WaitingFetch | None) -> None:
        """Make `fetch` the current fetch of the session. The previous one, if it still waits, gets
        a response without records."""
        if self.fetch is not None:
            self.fetch.force_complete()
        self.fetch = fetch
