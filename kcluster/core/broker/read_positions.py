"""Remembers up to which offset each TCP client has fetched each partition, and computes lags.

A client that fetches a range and then idles never names the end of that range in a request. So the
position is the end of what a response has sent. A fetch stores only this position here. All other
work is done when somebody asks. `kcluster/observe/readers.py` combines the responses of all
brokers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.errors import CorruptLogError
from kcluster.wire.apis import APIS
from kcluster.wire.bus import monitoring
from kcluster.wire.records.batch_header import Field
from kcluster.wire.records.batches import CONTROL

if TYPE_CHECKING:
    from collections.abc import Iterable

    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.pending_work import PendingWork
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.replication.replica import Replica

KEPT_MS: Final = 15 * 60_000
"""How long a client is remembered after its last connection has closed."""

DISCONNECTED_MAX: Final = 1_000
"""How many disconnected readers are remembered, and how many former members of groups."""

POSITIONS_MAX: Final = 20_000
"""How many positions are remembered, of about 250 bytes each. The positions of disconnected readers
make room for new ones."""

MARKERS_MAX: Final = 100
"""The broker checks whether a lag of up to this size consists only of transaction markers."""

MEMBER_APIS: Final = frozenset(
    key
    for key, api in APIS.items()
    if api.name in ("JoinGroup", "Heartbeat", "ConsumerGroupHeartbeat", "StreamsGroupHeartbeat")
)
"""The keys of the requests that only the members of groups send."""


class _Position(msgspec.Struct, gc=False):
    """How far a client has fetched a partition. `monitoring.ReadPosition` describes the fields."""

    topic_id: bytes
    leader_epoch: int
    offset: int
    is_committed: bool
    fetched_ms: int
    connection_number: int


class ReadPositions:
    """The positions of the clients that have fetched from this incarnation, by client id."""

    def __init__(self, state: BrokerState, pending_work: PendingWork) -> None:
        self._state = state
        self._pending_work = pending_work
        self._positions: dict[str, dict[TopicPartition, _Position]] = {}
        self._position_count = 0
        self._since_ms: dict[str, int] = {}
        """When each reader sent its first Fetch request."""
        self._connection_counts: dict[str, int] = {}
        """For each connected reader, the number of its open connections that have fetched."""
        self._open_numbers: set[int] = set()
        """The numbers of these connections."""
        self._disconnected_ms: dict[str, int] = {}
        """When each other reader closed its last connection, the earliest first."""
        self._former_members_ms: dict[str, int] = {}
        """When each client last closed a connection to a group coordinator, the earliest first."""

    # --- recording ------------------------------------------------------------------------

    def add_reader(self, connection: Connection, now_ms: int) -> None:
        """Begin to record the positions of a TCP connection that has sent a Fetch request."""
        if connection.reader_id is None:
            client_id = connection.reader_id = connection.client_id or ""
            self._positions.setdefault(client_id, {})
            self._since_ms.setdefault(client_id, now_ms)
            self._connection_counts[client_id] = self._connection_counts.get(client_id, 0) + 1
            self._open_numbers.add(connection.number)
            self._disconnected_ms.pop(client_id, None)

    def record(
        self, connection: Connection, replica: Replica, offset: int, is_committed: bool, now_ms: int
    ) -> None:
        """Record that a response has given the client all that it wanted below `offset`."""
        if connection.reader_id is None:
            return
        positions = self._positions[connection.reader_id]
        old = positions.get(replica.tp)
        if old is None:
            if not self._reserve_position():
                return
        elif (
            old.connection_number != connection.number
            and old.offset < offset
            and old.connection_number in self._open_numbers
        ):
            return  # Two readers have this client id, and the other one is further behind.
        positions[replica.tp] = _Position(
            replica.topic_id,
            replica.leader_epoch,
            offset,
            is_committed,
            now_ms,
            connection.number,
        )

    def on_disconnect(self, connection: Connection, now_ms: int) -> None:
        """Keep the positions of a closed connection.

        A fetch that still waits changes no position."""
        client_id = connection.client_id or ""
        if connection.served_apis & MEMBER_APIS:
            self._former_members_ms.pop(client_id, None)
            self._former_members_ms[client_id] = now_ms
            if len(self._former_members_ms) > DISCONNECTED_MAX:
                del self._former_members_ms[next(iter(self._former_members_ms))]
        if connection.reader_id is None:
            return
        connection.reader_id = None
        self._open_numbers.remove(connection.number)
        self._connection_counts[client_id] -= 1
        if not self._connection_counts[client_id]:
            del self._connection_counts[client_id]
            self._disconnected_ms[client_id] = now_ms
            if len(self._disconnected_ms) > DISCONNECTED_MAX:
                self._forget_oldest_reader()

    def _reserve_position(self) -> bool:
        """Count one more position, or return False if there is no room for it."""
        while self._position_count >= POSITIONS_MAX and self._disconnected_ms:
            self._forget_oldest_reader()
        has_room = self._position_count < POSITIONS_MAX
        self._position_count += has_room
        return has_room

    def _forget_oldest_reader(self) -> None:
        client_id = next(iter(self._disconnected_ms))
        del self._disconnected_ms[client_id]
        del self._since_ms[client_id]
        self._position_count -= len(self._positions.pop(client_id))

    # --- responses ------------------------------------------------------------------------

    def first_unread(self, client_id: str, replica: Replica) -> int:
        """Return the client's position in this log, or the log start offset if that is higher."""
        position = self._positions[client_id].get(replica.tp)
        if position is None or position.topic_id != replica.topic_id:
            return replica.log.log_start_offset
        return max(position.offset, replica.log.log_start_offset)

    def describe(
        self, request: int, connections: Iterable[Connection], now_ms: int
    ) -> monitoring.Readers:
        """Describe all positions. `connections` are the open connections."""
        while now_ms - next(iter(self._disconnected_ms.values()), now_ms) > KEPT_MS:
            self._forget_oldest_reader()
        self._forget_deleted_topics()
        readers = [
            monitoring.FetchingClient(
                client_id=client_id,
                since_ms=self._since_ms[client_id],
                is_connected=client_id in self._connection_counts,
                positions=[
                    monitoring.ReadPosition(
                        topic=tp.topic,
                        partition=tp.partition,
                        leader_epoch=position.leader_epoch,
                        offset=position.offset,
                        is_committed=position.is_committed,
                        fetched_ms=position.fetched_ms,
                    )
                    for tp, position in positions.items()
                ],
            )
            for client_id, positions in self._positions.items()
        ]
        members_ms = self._former_members_ms | {
            connection.client_id or "": now_ms
            for connection in connections
            if connection.served_apis & MEMBER_APIS
        }
        topics = {tp.topic for positions in self._positions.values() for tp in positions}
        counts = {name: len(self._state.image.topics[name].partitions) for name in sorted(topics)}
        return monitoring.Readers(request, now_ms, readers, members_ms, counts)

    def _forget_deleted_topics(self) -> None:
        names = self._state.image.topic_names
        for positions in self._positions.values():
            deleted = [tp for tp, position in positions.items() if position.topic_id not in names]
            for tp in deleted:
                del positions[tp]
                self._position_count -= 1

    def describe_lags(self, message: monitoring.DescribeLags) -> monitoring.Lags:
        """Compute the lags of the positions in `message`.

        A position gets a lag only if this broker leads its partition and knows the partition's
        end."""
        lags = {}
        for index, position in enumerate(message.positions):
            replica = self._state.replicas.get(TopicPartition(position.topic, position.partition))
            if replica is None or replica.leader is None or replica.offline:
                continue
            if not replica.leader.is_high_watermark_known:
                continue
            log = replica.log
            end_offset = log.last_stable_offset if position.is_committed else log.high_watermark
            lags[index] = monitoring.PositionLag(
                end_offset=end_offset,
                lag=self._lag(replica, position.offset, end_offset),
                leader_epoch=replica.leader_epoch,
                leader_since_ms=replica.leader.since_ms,
            )
        return monitoring.Lags(message.request, lags)

    def _lag(self, replica: Replica, offset: int, end_offset: int) -> int | None:
        log = replica.log
        if not 0 <= offset <= log.log_end_offset:
            return None
        offset = max(offset, log.log_start_offset)
        lag = max(end_offset - offset, 0)
        if not 0 < lag <= MARKERS_MAX:
            return lag
        try:
            headers = log.headers(offset, end_offset)
            return 0 if all(header[Field.ATTRIBUTES] & CONTROL for header in headers) else lag
        except CorruptLogError as error:
            self._pending_work.fail_corrupt_log(replica, error)
            return None
