"""Fetch (key 1): read record batches below the high watermark; wait until there are enough bytes.

Versions 4-18. The response refers to spans of segment files, which the connection sends. The first
partition that has data returns at least one whole batch, even when that exceeds the limits of
the request (REP-11, KIP-74). All others return whole batches within the limits.

Consumers read nothing at or above the high watermark (INV-16). A fetch between the high watermark
and the log end returns no records yet; a fetch beyond the log end is refused with
OFFSET_OUT_OF_RANGE.

With the isolation level read_committed, a consumer reads only up to the last stable offset (TXN-3).
The response also lists the aborted transactions that overlap its records, which the consumer then
skips (TXN-4).

From version 11 on, clients may also read from followers, below the high watermark that the
follower knows (KIP-392). With `replica.selector.class` set to the rack-aware selector, a leader
sends a consumer to an in-sync follower in the consumer's rack that has the next record: the
response then has `preferred_read_replica` and no records. A follower sends the consumer back to
the leader with OFFSET_NOT_AVAILABLE in two cases:

- The offset lies beyond the end of its log. (Kafka responds with OFFSET_OUT_OF_RANGE.)
- It had no records during the whole wait, and it is out of sync, or its high watermark is lower
  than the offset. (Kafka lets the consumer wait on.)

The replica id in a request is ignored, because brokers replicate over the bus and never with this
API. So a client that sends one reads as a consumer does, and its position never counts as that of
a follower (CVE-2018-1288).

There are no fetch sessions (KIP-227): every response is complete and has session id 0, and a
request that continues a session is refused with FETCH_SESSION_ID_NOT_FOUND.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from kcluster.basics.model import NO_EPOCH, NO_LEADER, READ_COMMITTED
from kcluster.config import RACK_AWARE_SELECTOR
from kcluster.core.broker import leadership
from kcluster.core.broker.addresses import endpoints
from kcluster.core.purgatory import Waiter
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.wire.messages.fetch import (
    AbortedTransaction,
    EpochEndOffset,
    FetchableTopicResponse,
    FetchPartition,
    FetchRequest,
    FetchResponse,
    FetchTopic,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionData,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.replication.follower_state import FollowerState
    from kcluster.core.replication.leader import LeaderState
    from kcluster.core.replication.replica import Replica
    from kcluster.core.turn import Turn

FOLLOWERS_READ: Final = 11
"""The first version whose clients may read from followers."""
KNOWS_STORAGE_ERROR: Final = 6
"""The first version whose clients know KAFKA_STORAGE_ERROR. Older clients get
NOT_LEADER_OR_FOLLOWER, so that they look for another leader (Kafka's
KafkaApis.maybeDownConvertStorageError)."""
_NOT_HERE: Final = frozenset({ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID})
_INITIAL_EPOCH: Final = 0
_FINAL_EPOCH: Final = -1


class DelayedFetch(Waiter):
    """A fetch that found less than `min_bytes`, and reads again when a high watermark rises."""

    broker: BrokerContext
    call: Call
    request: FetchRequest
    max_bytes: int = 0
    roles: Sequence[LeaderState | FollowerState] = ()
    """The partitions' leader or follower states whose `fetches` contain this fetch."""
    is_done: bool = False
    is_late: bool = False
    """The fetch could get a response, but an earlier request of its connection has no response
    yet."""
    rack: str = ""
    """The rack in which to look for a follower; empty when the leader serves the fetch."""
    targets: Sequence[tuple[str | None, FetchTopic]] = ()
    """(topic name, its part of the request); the name is None when the topic id is unknown."""

    def __post_init__(self) -> None:
        request, settings = self.request, self.broker.state.settings
        self.max_bytes = self.call.fetch_bytes(request.max_bytes, settings)
        if request.rack_id and settings.text("replica.selector.class") == RACK_AWARE_SELECTOR:
            self.rack = request.rack_id
        names = self.broker.state.image.topic_names
        by_id = self.call.header.api_version >= 13
        self.targets = [
            (names.get(topic.topic_id) if by_id else topic.topic, topic) for topic in request.topics
        ]
        _drop_repetitions(request)

    def leaders_at_end(self) -> list[LeaderState]:
        """The leaders of all partitions, if this broker leads them and the client has all their
        records. So there is nothing to read yet. Empty when only a `Reading` can tell."""
        replicas = self.broker.state.replicas
        is_committed = self.request.isolation_level == READ_COMMITTED
        found: list[LeaderState] = []
        for name, topic in self.targets:
            for wanted in topic.partitions:
                replica = replicas.get((name, wanted.partition))  # type: ignore[call-overload]
                if (
                    replica is None
                    or replica.leader is None
                    or replica.offline
                    or wanted.current_leader_epoch not in (NO_EPOCH, replica.leader_epoch)
                    or wanted.last_fetched_epoch != NO_EPOCH
                ):
                    return []
                log = replica.log
                upto = log.last_stable_offset if is_committed else log.high_watermark
                if wanted.fetch_offset != upto:
                    return []
                found.append(replica.leader)
        return found

    def wake(self) -> None:
        self.broker.pending_work.wake(self)

    def retry(self, turn: Turn) -> None:
        if self.is_done:
            return
        reading = Reading(self, is_last=self.is_late)
        if self.is_late or reading.is_enough:
            self.broker.deadlines.remove(self)
            self.respond(turn, reading)

    def expire(self, turn: Turn) -> None:
        self.respond(turn, Reading(self, is_last=True))

    def wait(self, turn: Turn, roles: Sequence[LeaderState | FollowerState]) -> None:
        self.roles = roles
        for role in self.roles:
            role.fetches[self] = None
        self.broker.deadlines.add(turn, self.request.max_wait_ms, self)

    def respond(self, turn: Turn, reading: Reading) -> None:
        """Respond now. If the response has records and an earlier request of the connection has
        no response yet, read again when that is done: the files may change meanwhile."""
        for role in self.roles:
            role.fetches.pop(self, None)
        self.roles = ()
        if reading.size and not self.call.is_next:
            self.is_late = True
            self.call.when_next = self.wake
            return
        self.is_done = True
        self.call.respond(turn, reading.response)
        if not self.call.is_withheld:
            reading.count()


def _drop_repetitions(request: FetchRequest) -> None:
    """Keep only the last mention of each partition, as Kafka does; otherwise a small request could
    cause many reads. Also clear fields that are not needed while the request waits."""
    request.forgotten_topics_data = []
    request.rack_id = ""
    request.cluster_id = None
    if len(request.topics) == 1 and len(request.topics[0].partitions) == 1:
        return
    wanted: dict[tuple[str, bytes, int], FetchPartition] = {}
    count = 0
    for topic in request.topics:
        count += len(topic.partitions)
        for part in topic.partitions:
            wanted[topic.topic, topic.topic_id, part.partition] = part
    if len(wanted) == count:
        return
    for topic in request.topics:
        topic.partitions = [
            part
            for part in topic.partitions
            if wanted[topic.topic, topic.topic_id, part.partition] is part
        ]


class Reading:
    """One attempt to read what a fetch asks for, and the response that it would give."""

    __slots__ = ("_broker", "_fetch", "_found", "_is_last", "has_news", "response", "roles", "size")

    def __init__(self, fetch: DelayedFetch, *, is_last: bool = False) -> None:
        """`is_last`: the fetch has waited long enough and gets a response with whatever is
        found."""
        self._fetch = fetch
        self._is_last = is_last
        self._broker = fetch.broker
        self.size = 0
        self._found: list[tuple[str, int]] = []
        """(topic, bytes)"""
        self.has_news = False
        """The response has an error, a preferred replica or a diverging epoch: it is sent without
        waiting for records."""
        self.roles: list[LeaderState | FollowerState] = []
        topics: list[FetchableTopicResponse] = []
        moved: set[int] = set()
        isolation = fetch.request.isolation_level
        for name, topic in fetch.targets:
            parts = [self._partition(name, wanted, isolation, moved) for wanted in topic.partitions]
            topics.append(
                FetchableTopicResponse(topic=topic.topic, topic_id=topic.topic_id, partitions=parts)
            )
        self.response = FetchResponse(responses=topics)
        if moved:
            brokers = leadership.registered(self._broker.state, moved)
            self.response.node_endpoints = endpoints(
                fetch.call.connection.origin, brokers, NodeEndpoint
            )

    @property
    def is_enough(self) -> bool:
        """Whether the fetch gets a response without waiting."""
        return self.has_news or self.size >= self._fetch.request.min_bytes

    def count(self) -> None:
        """Add the bytes to the broker's traffic counters. Call this when the response is sent."""
        for topic, size in self._found:
            self._broker.traffic.read(topic, size)

    def _partition(
        self, name: str | None, wanted: FetchPartition, isolation: int, moved: set[int]
    ) -> PartitionData:
        part = PartitionData(
            partition_index=wanted.partition,
            high_watermark=-1,
            aborted_transactions=[] if isolation == READ_COMMITTED else None,
            records=b"",
        )
        try:
            if name is None:
                raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
            self._read(name, wanted, part)
        except ApiError as error:
            self.has_news = True
            part.error_code = error.code
            is_old = self._fetch.call.header.api_version < KNOWS_STORAGE_ERROR
            if error.code == ErrorCode.KAFKA_STORAGE_ERROR and is_old:
                part.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER
            part.aborted_transactions = [] if error.code in _NOT_HERE else None
            if error.code in leadership.MOVED and name is not None:
                leader, epoch = leadership.current(
                    self._broker.state, self._broker.peers, name, wanted.partition
                )
                if leader >= 0:
                    part.current_leader = LeaderIdAndEpoch(leader_id=leader, leader_epoch=epoch)
                    moved.add(leader)
        return part

    def _read(self, name: str, wanted: FetchPartition, part: PartitionData) -> None:
        replica = leadership.held(
            self._broker.state, name, wanted.partition, wanted.current_leader_epoch
        )
        leader = replica.leader
        if leader is None:
            self._read_following(name, replica, wanted, part)
            return
        log = replica.log
        offset = wanted.fetch_offset
        part.high_watermark = log.high_watermark
        part.last_stable_offset = log.last_stable_offset
        part.log_start_offset = log.log_start_offset
        if wanted.last_fetched_epoch >= 0 and self._diverges(replica, wanted, part):
            return
        if not log.log_start_offset <= offset <= log.log_end_offset:
            part.high_watermark = part.last_stable_offset = part.log_start_offset = -1
            raise ApiError(ErrorCode.OFFSET_OUT_OF_RANGE)
        if self._fetch.rack:
            preferred = self._preferred(leader, offset)
            if preferred != NO_LEADER:
                part.preferred_read_replica = preferred
                self.has_news = True
                return
        self.roles.append(leader)
        self._take(name, replica, wanted, part)

    def _read_following(
        self, name: str, replica: Replica, wanted: FetchPartition, part: PartitionData
    ) -> None:
        """Read as a follower: below the high watermark that it knows, its log equals the
        leader's."""
        follower = replica.follower
        if follower is None or self._fetch.call.header.api_version < FOLLOWERS_READ:
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        log = replica.log
        high_watermark = log.high_watermark
        offset = wanted.fetch_offset
        if offset < log.log_start_offset:
            raise ApiError(ErrorCode.OFFSET_OUT_OF_RANGE)
        is_behind = offset > high_watermark or not replica.is_in_sync
        if offset > log.log_end_offset or (
            self._is_last and is_behind and offset >= high_watermark
        ):
            raise ApiError(ErrorCode.OFFSET_NOT_AVAILABLE)
        part.high_watermark = high_watermark
        part.last_stable_offset = log.last_stable_offset
        part.log_start_offset = log.log_start_offset
        self.roles.append(follower)
        if offset >= high_watermark:
            return
        if wanted.last_fetched_epoch >= 0 and self._diverges(replica, wanted, part):
            return
        self._take(name, replica, wanted, part)

    def _preferred(self, leader: LeaderState, offset: int) -> int:
        """The follower in the fetch's rack that the consumer should read from, or -1 for this
        leader. Of several followers it is the one with the longest log, as in Kafka's
        RackAwareReplicaSelector."""
        brokers = self._broker.state.image.brokers
        rack = self._fetch.rack
        if brokers[leader.me].rack == rack:
            return NO_LEADER
        best, furthest = NO_LEADER, offset
        for id in leader.isr:
            progress = leader.followers.get(id)
            if (
                progress is not None
                and progress.stream is not None
                and progress.log_end >= furthest
                and self._broker.state.image.is_alive(id)
                and brokers[id].rack == rack
                and not self._broker.peers.is_dead(id)
            ):
                best, furthest = id, progress.log_end
        return best

    def _take(
        self, name: str, replica: Replica, wanted: FetchPartition, part: PartitionData
    ) -> None:
        """Read the records that the consumer may have."""
        offset = wanted.fetch_offset
        is_committed = part.aborted_transactions is not None
        upto = part.last_stable_offset if is_committed else part.high_watermark
        if offset >= upto:
            return
        limit = min(wanted.partition_max_bytes, self._fetch.max_bytes - self.size)
        if self.size and limit <= 0:
            return
        try:
            result = replica.log.read(
                offset,
                max(limit, 0),
                upto,
                at_least_one=not self.size,
                skips_empty=True,
            )
        except CorruptLogError as error:
            raise self._broker.pending_work.damaged(replica, error) from None
        if result.size:
            part.records = result.spans
            if is_committed:
                part.aborted_transactions = [
                    AbortedTransaction(producer_id=each.producer_id, first_offset=each.first_offset)
                    for each in replica.log.aborted_transactions(offset, result.next_offset)
                ]
            self.size += result.size
            self._found.append((name, result.size))

    def _diverges(self, replica: Replica, wanted: FetchPartition, part: PartitionData) -> bool:
        """Whether the client's log is not a prefix of this one. The response then says where they
        diverge (KIP-595)."""
        epoch, end_offset = replica.log.epochs.end_offset_for_client(
            wanted.last_fetched_epoch, replica.log.log_end_offset
        )
        if epoch < 0:
            raise ApiError(ErrorCode.OFFSET_OUT_OF_RANGE)
        if epoch < wanted.last_fetched_epoch or end_offset < wanted.fetch_offset:
            part.diverging_epoch = EpochEndOffset(epoch=epoch, end_offset=end_offset)
            self.has_news = True
            return True
        return False


def handle(
    broker: BrokerContext, call: Call, request: FetchRequest, turn: Turn
) -> FetchResponse | None:
    if request.session_id and request.session_epoch not in (_INITIAL_EPOCH, _FINAL_EPOCH):
        return FetchResponse(error_code=ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
    if not request.session_id and request.session_epoch > _INITIAL_EPOCH:
        return FetchResponse(error_code=ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
    fetch = DelayedFetch(broker, call, request)
    may_wait = request.max_wait_ms > 0 and request.topics and not broker.deadlines.is_full
    if may_wait and request.min_bytes > 0 and not fetch.rack:
        leaders = fetch.leaders_at_end()
        if leaders:
            fetch.wait(turn, leaders)
            return None
    reading = Reading(fetch)
    if reading.is_enough or not may_wait:
        fetch.respond(turn, reading)
    else:
        fetch.wait(turn, reading.roles)
    return None
