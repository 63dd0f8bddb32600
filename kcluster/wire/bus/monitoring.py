"""Bus messages that monitor a server process: requests for its state, and the responses.

    Describe...    one response with the present state
    Watch          the state now, and each change of it

`kcluster status`, `kcluster top` and the metrics use them.
"""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
import re
from collections.abc import Container
from typing import Final, Literal, TypeAlias

import msgspec

from kcluster.basics.partitions import TopicPartition

STALL_MS: Final = 10_000
"""A high watermark is stalled when it has stood still for so long below the log end offset."""

Role: TypeAlias = Literal["leader", "follower", "offline"]

RequestOutcome: TypeAlias = Literal["", "waiting", "closed", "faulty"]
"""A request is done (""), still waits, or has lost its connection before it got a response. It is
"faulty" if it is done, but `kcluster fault clients` may delay or drop its response."""


class DescribeReplicas(msgspec.Struct, frozen=True, tag=True):
    """Client to broker: requests the state of its replicas, as `Replicas`."""

    request: int
    followers_of: tuple[str, int] | None = None
    """A partition whose followers the response describes too, if the broker leads it."""


class FollowerState(msgspec.Struct, frozen=True):
    """What the leader of a partition knows about one follower. Offsets are exclusive ends."""

    broker: int
    sent_offset: int | None
    """None while the follower has no open stream."""
    acknowledged_offset: int | None
    silent_ms: int | None
    """The time since the follower's last message about the partition. This and
    `acknowledged_offset` are None if there was none in this leader epoch."""


class OldestTransaction(msgspec.Struct, frozen=True):
    """The open transaction in a log that began first. Consumers with read_committed read up to its
    first record, until it ends."""

    first_offset: int
    producer_id: int
    seen_ms: int | None = None
    """When the broker first saw the transaction open, by the wall clock."""


class ReplicaState(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    topic: str
    partition: int
    role: Role
    leader_epoch: int
    log_start_offset: int
    log_end_offset: int
    high_watermark: int
    size_bytes: int
    segments: list[tuple[int, int]]
    """(base offset, bytes) of each segment, oldest first."""
    is_in_sync: bool = False
    problem: str = ""
    """Why the replica is offline or set aside."""
    transaction: OldestTransaction | None = None
    """The oldest open transaction in the log; None without one, and in the state of a follower."""
    stalled_by: list[int] = []
    """The brokers that the leader's high watermark waits for, if it is stalled."""
    throttled: list[int] = []
    """The followers that copy from this leader at a throttled rate (KIP-73)."""


class CoordinatedTransaction(msgspec.Struct, frozen=True):
    """An open transaction, as its transaction coordinator knows it."""

    transactional_id: str
    producer_id: int
    started_ms: int
    """When the transaction began, by the wall clock."""


class LoggedTransaction(msgspec.Struct, frozen=True):
    """An open transaction, as the leader of one of its partitions knows it."""

    tp: TopicPartition
    leader_epoch: int
    producer_id: int
    first_offset: int
    seen_ms: int
    """When the broker first saw the transaction open, by the wall clock."""


class TransactionReport(msgspec.Struct, frozen=True):
    """What a broker knows about open transactions at the wall clock time `at_ms`."""

    at_ms: int
    in_logs: list[LoggedTransaction]
    covered: list[tuple[int, TopicPartition]]
    """The producer ids and partitions of the transactions that this broker coordinates."""
    complete_shards: dict[int, int]
    """The leader epoch of each partition of `__transaction_state` whose transactions are all in
    `covered`."""


class Replicas(msgspec.Struct, frozen=True, tag=True, omit_defaults=True):
    """Broker to client: the state of its replicas."""

    request: int
    broker_id: int
    broker_epoch: int
    replicas: list[ReplicaState]
    """All replicas. A watcher receives only those that have changed since the last message."""
    notices: list[str] = []
    """Damage that this incarnation has found on its disk, and what it did about it."""
    gone: list[tuple[str, int]] = []
    """For a watcher: partitions of which the broker no longer has a replica."""
    number: int = msgspec.field(default=0, name="told")
    """The number of this message to the watcher, see `Watch`."""
    counters: BrokerCounters | None = None
    transactions: list[CoordinatedTransaction] = []
    """The transactions that this broker coordinates and that have been open for over 1 s."""
    losses: list[str] = []
    """The committed records that this incarnation has truncated, because a leader lacked them."""
    followers: list[FollowerState] = []
    """See `DescribeReplicas.followers_of`."""
    transaction_report: TransactionReport | None = None
    awaits_confirmation: bool = False
    """Whether the broker serves no clients until the controller has confirmed it (INV-19)."""


class Watch(msgspec.Struct, frozen=True, tag=True):
    """Client to coordinator or broker: requests the state now, and each change of it. The lease
    ends after `lease_ms` unless the client repeats the request with the same number.

    A broker responds with `Replicas`, the coordinator with `Image`. Their field `number` counts
    the messages from 0 for each watcher and request number. A watcher that has missed a message
    sends a request with a new number, and receives the complete state again.
    """

    request: int
    interval_ms: int = 250
    lease_ms: int = 10_000


class TrafficCounters(msgspec.Struct):
    """The traffic of clients since this incarnation started."""

    bytes_in: int = 0
    """Bytes of record batches as clients sent them, usually compressed."""
    bytes_out: int = 0
    records_in: int = 0


class RequestTimes(msgspec.Struct, frozen=True):
    """The times of requests of one API, from the last byte of the request to the response. They
    include the time that a request has waited in purgatory."""

    api: int
    count: int
    total_us: int
    buckets: list[int]
    """The number of requests between each bound of REQUEST_BOUNDS_MS and the one before, with one
    more entry for requests above the last bound."""


class ThrottleCounters(msgspec.Struct, frozen=True):
    """Responses with a throttle time, because the client was above a quota."""

    requests: int = 0
    total_ms: int = 0
    """The sum of the throttle times."""


class ResourceShortage(msgspec.Struct, frozen=True):
    """A resource that a broker has nearly used up."""

    resource: str
    """connections, descriptors, requests (memory for them) or disk."""
    used: int
    limit: int
    """In the same unit as `used`: connections, descriptors or bytes."""


REQUEST_BOUNDS_MS: Final = (0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 5000)


class BrokerCounters(msgspec.Struct, frozen=True):
    """Counters of one incarnation of a broker."""

    traffic: TrafficCounters
    topics: dict[str, TrafficCounters] = {}
    requests: list[RequestTimes] = []
    connections: int = 0
    """The number of open TCP connections."""
    throttled: ThrottleCounters = ThrottleCounters()
    bus_clients: int = 0
    """The number of clients that have sent a Kafka request over ZeroMQ in the last ten seconds.
    ZeroMQ does not report connections."""
    shortages: list[ResourceShortage] = []
    """Resources that are nearly used up now."""
    replication_bytes_in: int = 0
    """Bytes of record batches that the broker has copied from leaders. `traffic` lacks them."""
    replication_bytes_out: int = 0


class DescribeConnections(msgspec.Struct, frozen=True, tag=True):
    """Client to broker: requests its open TCP connections, as `Connections`."""

    request: int


class ClientConnection(msgspec.Struct, frozen=True):
    """An open TCP connection on which a Kafka client has sent a request."""

    number: int
    """Higher than the number of any earlier connection to this incarnation of the broker."""
    address: str
    """The client's IP address."""
    client_id: str
    """The `client.id` of the client; empty when it has sent none."""
    software: str = ""
    """The name of the client library; empty when the client has not sent it (KIP-511)."""
    software_version: str = ""
    user: str = ""
    """Who the client is: the name behind `User:` in an ACL."""
    acks: int | None = None
    """The acks of its last Produce request: 0, 1, or -1 for all. None before the first one."""
    is_idempotent: bool = False
    """Whether the first record batch that it has sent has a producer id."""
    is_transactional: bool = False
    isolation_level: str = ""
    """read_uncommitted or read_committed. Empty before its first Fetch request."""
    writes_to: list[str] = []
    """The existing topics that its Produce requests have named, sorted; at most 50."""
    reads_from: list[str] = []
    """The existing topics that its Fetch and ShareFetch requests have named, sorted; at most 50."""
    first_write_ms: int = 0
    """When its first Produce request arrived, by the monotonic clock; 0 before that."""
    is_single_use: bool = False
    """Whether the client has closed the connection soon after its only record, and no fault was the
    reason. The field can be true only for the connections in `Connections.closed`."""
    polls_offsets_of: list[str] = []
    """The existing topics whose end offsets the client requests again and again, sorted. Spark does
    that, and fetches only when the end offsets have risen."""


class Connections(msgspec.Struct, frozen=True, tag=True):
    """Broker to client: its connections, in the order of their first requests. If there are very
    many connections, the message has only the last ones."""

    request: int
    connections: list[ClientConnection]
    closed: list[ClientConnection] = []
    """The last connections that have ended after a Produce request."""


class DescribeRequests(msgspec.Struct, frozen=True, tag=True):
    """Client to broker: requests what it has served and refused, as `Requests`."""

    request: int


class RefusedRequest(msgspec.Struct, frozen=True):
    """A request of a TCP client that a broker has refused for good, and not because of an injected
    fault."""

    client_id: str
    api: str
    """The name of the API, such as "OffsetCommit", or "API key 99" for an unknown key."""
    version: int
    error: str
    """The name of Kafka's error; empty if the broker does not have the API or the version."""
    topic: str
    """Empty if the error is not about a topic."""
    description: str
    """The request and the reason, such as "OffsetCommit v1, which Kafka 4.0 removed" or "Produce to
    orders, with MESSAGE_TOO_LARGE"."""
    cause: str = ""
    """What was wrong with the last such request, such as "the record batch has 2070 bytes,
    max.message.bytes is 1000". Empty if the broker knows no more than the error."""

    def is_lasting(self, served: Container[tuple[str, str]]) -> bool:
        """Whether the refusal counts, given the client ids and APIs that the brokers have served.

        A version that the brokers lack does not count if the client has used another version."""
        return bool(self.error) or (self.client_id, self.api) not in served


def refusal_key(client_id: str, description: str) -> tuple[str, str]:
    """Return what the repetitions of a refusal have in common. Programs number their clients, and
    many make a new one for each attempt."""
    return re.sub(r"\d+", "", client_id), description


class ClientRequests(msgspec.Struct, frozen=True):
    """What TCP clients have requested, also on connections that are closed. Each entry appears
    once, however often it has happened."""

    refused: list[RefusedRequest] = []
    served: list[tuple[str, str]] = []
    """(client id, API name) of the requests in a version that the broker has, whatever their
    responses were."""
    unknown_topics: list[str] = []
    """The topics whose metadata was requested while they did not exist."""
    out_of_range_topics: list[str] = []
    """The topics for which a Fetch request has got OFFSET_OUT_OF_RANGE."""


class Requests(msgspec.Struct, frozen=True, tag=True):
    """Broker to client: what it has served and refused since this incarnation started. If there are
    very many entries, the message has only the last ones."""

    request: int
    requests: ClientRequests


class ReadRequestLog(msgspec.Struct, frozen=True, tag=True):
    """Client to broker: makes it record the requests of clients for a few seconds more, and
    requests the new lines, as `RequestLines`. The other fields are those of the last response."""

    request: int
    since_ms: int = -1
    line_count: int = 0


class LoggedRequest(msgspec.Struct):
    """A request of a client, and what has become of it."""

    client_id: str
    api: str
    version: int
    names: dict[str, list[str]]
    """The topics, groups and so on that it names, by a label such as "topic"."""
    errors: list[str] = []
    """The names of the error codes in the response."""
    outcome: RequestOutcome = ""
    at_ms: int = 0
    """The wall clock time of the outcome."""
    duration_ms: int = 0
    close_cause: str = ""
    """Why the broker has closed a connection. Such a line is about no request, and has no `api`."""


class RequestLines(msgspec.Struct, frozen=True, tag=True):
    """Broker to client: the lines of its request log that it still has, and that the client
    lacks."""

    request: int
    since_ms: int
    """When the broker began to record, by the monotonic clock. The counts begin there."""
    line_count: int
    unfollowed_count: int
    """How many requests got no line, because too many others had no response yet."""
    lines: list[LoggedRequest]


class DescribeReaders(msgspec.Struct, frozen=True, tag=True):
    """Client to broker: requests how far its TCP clients have fetched, as `Readers`."""

    request: int


class ReadPosition(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """How far a client has fetched a partition."""

    topic: str
    partition: int
    leader_epoch: int = -1
    """The partition's leader epoch at the time of the fetch."""
    offset: int = -1
    """The end (exclusive) of what the broker has sent; -1 for no position."""
    is_committed: bool = False
    """Whether the isolation level was read_committed."""
    fetched_ms: int = 0
    """The time of the response, by the monotonic clock, which all brokers share."""


class FetchingClient(msgspec.Struct, frozen=True):
    """The connections with one client id that have fetched from a broker."""

    client_id: str
    since_ms: int
    """The time of the first Fetch request, by the monotonic clock."""
    is_connected: bool
    positions: list[ReadPosition]


class WaitingFetch(msgspec.Struct, frozen=True):
    """A Fetch request that waits for records. Its client has a position in these partitions."""

    client_id: str
    partitions: list[TopicPartition]
    since_ms: int
    """The time of the request, by the monotonic clock."""


class SkippedRange(msgspec.Struct, frozen=True):
    """The records below `end_offset` that a client has skipped by going to the end of the log."""

    client_id: str
    tp: TopicPartition
    end_offset: int
    fetched_ms: int
    """The time of the client's first request from there, by the monotonic clock."""


class Readers(msgspec.Struct, frozen=True, tag=True):
    """Broker to client: the clients that fetch from it or have done so lately, in groups or not."""

    request: int
    now_ms: int
    clients: list[FetchingClient]
    members_ms: dict[str, int]
    """For the client id of each present or former member of a group that the broker coordinates,
    the last time at which that client was connected."""
    partition_counts: dict[str, int]
    """The number of partitions of each topic in which a client has a position."""
    waiting_fetches: list[WaitingFetch] = []
    skipped: list[SkippedRange] = []


class DescribeLags(msgspec.Struct, frozen=True, tag=True):
    """Client to broker: requests how far these positions are behind, as `Lags`."""

    request: int
    positions: list[ReadPosition]


class PositionLag(msgspec.Struct, frozen=True, array_like=True, gc=False):
    end_offset: int
    """The high watermark, or the last stable offset for read_committed."""
    lag: int | None
    """The offsets from the position to the end; 0 if they hold only transaction markers. None if
    the log does not have the position."""
    leader_epoch: int
    leader_since_ms: int
    """When the broker became the leader, by the monotonic clock."""


class Lags(msgspec.Struct, frozen=True, tag=True):
    """Broker to client: the lags in the partitions that it leads."""

    request: int
    lags: dict[int, PositionLag]
    """By the index of the position in the request."""


class DescribeShares(msgspec.Struct, frozen=True, tag=True):
    """Client to broker: requests the records that share groups have in flight, as `Shares`."""

    request: int
    group: str | None = None
    """The share group to describe, or None for all."""


DeliveryStateName: TypeAlias = Literal[
    "available", "acquired", "acknowledged", "archiving", "archived"
]
"""A record is archiving until its dead letter is written."""


class ShareRange(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """Consecutive records in flight that have the same state."""

    first_offset: int
    last_offset: int
    state: DeliveryStateName
    delivery_count: int
    """How often the records were delivered. For acquired records, this includes the present
    delivery."""
    member_id: str = ""
    """The member that holds the lock of acquired records."""
    client_id: str = ""
    lock_left_ms: int = 0


class SharePartitionState(msgspec.Struct, frozen=True):
    group: str
    topic: str
    partition: int
    start_offset: int
    """The first record that is not final; -1 before the first fetch of the group."""
    ranges: list[ShareRange]
    """The records in flight, from the start offset on."""
    delivery_limit: int
    lock_limit: int
    """How many records may be in flight (`share.partition.max.record.locks`)."""
    is_live: bool
    """True for the state in the partition's leader, which has it while members read the partition.
    False for the state that the share coordinator has stored, in which no record is acquired."""
    dead_letter_topic: str = ""
    """Empty when the group has none."""


class Shares(msgspec.Struct, frozen=True, tag=True):
    """Broker to client: the share-partitions that it leads, and the share-partitions whose state it
    stores."""

    request: int
    partitions: list[SharePartitionState]
    """If there are very many ranges, the later partitions have only their first ranges."""


class DescribeImage(msgspec.Struct, frozen=True, tag=True):
    """Client to coordinator or broker: requests the metadata image, as `Image`."""

    request: int


class Image(msgspec.Struct, frozen=True, tag=True):
    """The metadata image, as records in the payload frame."""

    request: int
    metadata_offset: int
    """The end (exclusive) of the metadata log that the image contains."""
    number: int = msgspec.field(default=0, name="told")
    """The number of this message to the watcher, see `Watch`."""


Message = (
    DescribeReplicas
    | Replicas
    | Watch
    | DescribeConnections
    | Connections
    | DescribeRequests
    | Requests
    | ReadRequestLog
    | RequestLines
    | DescribeShares
    | Shares
    | DescribeImage
    | Image
    | DescribeReaders
    | Readers
    | DescribeLags
    | Lags
)

CLIENT_REQUESTS: Final = frozenset(
    {
        DescribeReplicas,
        Watch,
        DescribeConnections,
        DescribeRequests,
        ReadRequestLog,
        DescribeShares,
        DescribeImage,
        DescribeReaders,
        DescribeLags,
    }
)
"""The messages that clients may send."""
