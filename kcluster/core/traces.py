"""Traces: state changes that are reported as events. A broker or the controller emits them with
`Turn.trace`.

Log files, `kcluster events`, the TUI and the simulator's stories all show the same traces.
They are stored and sent by the names of their classes and fields, so these must not change.
"""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
from collections.abc import Sequence
from typing import Any, Final, Self, Union

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import duration_text


class ControllerCause:
    """Why the coordinator fenced a broker, elected a leader or changed an ISR.

    Journals contain these values, and tools read them, so they must not change. The texts for users
    are in `kcluster/observe/event_texts.py` and `kcluster/observe/partition_history.py`.
    """

    PROCESS_ENDED: Final = "died"
    SESSION_EXPIRED: Final = "session expired"
    BROKER_RESTARTED: Final = "new incarnation"
    SHUTTING_DOWN: Final = "shutting down"
    FELL_BEHIND: Final = "lag"
    RECORDS_LOST: Final = "lossy"
    OLD_FILES: Final = "old files"
    """The clean-shutdown marker of the broker is from an earlier run than its last one."""
    LOG_BEHIND: Final = "log behind"
    """A comparison with other replicas has shown that the log is behind: see `LogBehind`."""
    LOG_FAILED: Final = "log dir failed"
    REASSIGNED: Final = "reassigned"
    CONFIG_CHANGED: Final = "config"
    REQUESTED: Final = "asked for"
    """An administrator requested the election."""
    REBALANCED: Final = "rebalance"
    """The coordinator moved the leadership back to the preferred leader."""
    CANDIDATE_RETURNED: Final = "somebody can lead again"
    """The partition had no leader, and now a replica can lead it."""
    NOT_BACK_IN_TIME: Final = "did not come back"
    """After a restart of the coordinator, the broker was not back in time."""


class WarningKind:
    """The kind of a warning, for code that recognises it. Its text may change at any time, but
    these values must not, because journals contain them."""

    PROCESS_STOOD_STILL: Final = "process stood still"
    LOG_DAMAGED: Final = "log damaged"
    """Only the valid part of the log is kept."""
    LOG_REPAIRED: Final = "log repaired"
    """The end of a log was cut off, or a file that can be derived from the log was rebuilt."""
    FILE_IGNORED: Final = "file ignored"
    """A checkpoint or snapshot is damaged, so the process continues without it."""
    REPLICA_SET_ASIDE: Final = "replica set aside"
    RECORDS_REFUSED: Final = "records refused"
    """A follower has refused damaged records from its leader."""
    COMMITTED_TRUNCATED: Final = "committed records truncated"
    """A follower has lost committed records that its leader lacked, after an unclean or lossy
    election. An earlier warning that it has kept them no longer holds."""
    COMMITTED_KEPT: Final = "committed records kept"
    """A follower has refused to truncate committed records that its leader lacked."""
    OLD_FILES: Final = "old files"
    """The files of a broker are from an earlier run than its last one."""


class Trace(msgspec.Struct, frozen=True, tag=True):
    """Base class. `str()` gives the line that log files and the simulator's stories show."""


class PartitionTrace(Trace, frozen=True):
    """Base class of the traces about one partition. Their own fields follow these two."""

    topic: str
    partition: int


class BecameLeader(PartitionTrace, frozen=True):
    leader_epoch: int
    log_end_offset: int
    high_watermark: int = -1
    """The high watermark that the new leader knows of so far; -1 if the journal lacks it."""


class FirstCommitted(PartitionTrace, frozen=True):
    """The first records of a leader epoch are committed, so producers with acks=all are served
    again."""

    leader_epoch: int
    high_watermark: int


class BecameFollower(PartitionTrace, frozen=True):
    leader_epoch: int
    leader: int
    log_start_offset: int = -1
    log_end_offset: int = -1
    """The end of its log before any truncation. Both offsets are -1 if the journal lacks them."""


class FellBehind(PartitionTrace, frozen=True):
    """A member of the ISR has not kept up, so the leader proposes an ISR without it."""

    broker_id: int
    leader_epoch: int
    log_end_offset: int
    """The follower's log end offset, as far as the leader knows; -1 when the follower has sent no
    position in this epoch."""
    leader_log_end_offset: int
    behind_ms: int
    """Time since the follower last had all records of the leader; -1 when it has never had them in
    this epoch."""


class LogBehind(PartitionTrace, frozen=True):
    """The coordinator no longer trusts a replica, because its log is behind that of another one.
    The replica leaves the ISR and the ELR until it has caught up."""

    broker_id: int
    log_end_offset: int
    other_broker_id: int
    other_end_offset: int
    """The log end offset of the other replica, or its high watermark if `is_committed`."""
    is_committed: bool
    """Whether the missing records are known to be committed."""


class IsrShrunk(PartitionTrace, frozen=True):
    before: list[int]
    isr: list[int]
    cause: str
    """One of `ControllerCause` when the coordinator traces the change. The leader of the partition
    traces it as well, and does not know the cause: it has "granted by the controller" here."""


class IsrExpanded(PartitionTrace, frozen=True):
    before: list[int]
    isr: list[int]


class IsrRefused(PartitionTrace, frozen=True):
    error: str


class Elected(PartitionTrace, frozen=True):
    before: int
    """The leader before the election; -1 for none."""
    leader: int
    leader_epoch: int
    source: str
    """How the leader was chosen: isr, elr, unclean, lossy, preferred or none."""
    cause: str = ""
    """One of `ControllerCause`; empty if the journal lacks it."""


class ReassignmentStarted(PartitionTrace, frozen=True):
    """The coordinator has started to move a partition to other replicas (KIP-455)."""

    before: list[int]
    target: list[int]
    adding: list[int]
    removing: list[int]


class ReassignmentCompleted(PartitionTrace, frozen=True):
    replicas: list[int]
    gone: list[int]
    leader: int
    leader_epoch: int
    """Higher than before when replicas were removed, even if the leader has stayed the same."""


class ReassignmentCancelled(PartitionTrace, frozen=True):
    replicas: list[int]
    gone: list[int]
    """The replicas that were being added."""
    leader: int
    leader_epoch: int


class ReplicaMovedAway(PartitionTrace, frozen=True):
    """A broker deletes its replica, because the partition was reassigned to other brokers."""

    log_end_offset: int


class BrokerFenced(Trace, frozen=True):
    broker_id: int
    cause: str
    """One of `ControllerCause`."""
    silent_ms: int = -1
    """Time since the broker's last message; -1 when the coordinator has received none from it."""


class BrokerUnfenced(Trace, frozen=True):
    broker_id: int
    broker_epoch: int


class BrokerRegistered(Trace, frozen=True):
    broker_id: int
    broker_epoch: int
    restart: str = ""
    """How the broker's previous process exited: clean, crash or lossy."""


class Truncated(PartitionTrace, frozen=True):
    """A follower has removed its last records, because its leader does not have them."""

    from_offset: int
    to_offset: int


class LogReset(PartitionTrace, frozen=True):
    """A follower has emptied its log, and copies its leader's log from the start.

    This does not show that the logs differed."""

    from_offset: int
    """The follower's log end offset before."""
    to_offset: int
    """The leader's log start offset."""
    cause: str = ""
    """Why the follower starts over although its leader has all its offsets: "lacks start", "missed
    removals" of tombstones or markers, "lost compacted" records, or "damaged files". Otherwise it
    is empty."""


class SegmentRolled(PartitionTrace, frozen=True):
    base_offset: int


class SegmentDeleted(PartitionTrace, frozen=True):
    base_offset: int
    size_bytes: int
    cause: str


class LogCompacted(PartitionTrace, frozen=True):
    cleaned_end: int
    """Exclusive end of the compacted part: below it, there is one record for each key."""
    bytes_before: int
    bytes_after: int
    records_before: int
    records_after: int


class LogRecovered(PartitionTrace, frozen=True):
    log_end_offset: int
    cut_bytes: int


class LogOffline(PartitionTrace, frozen=True):
    cause: str


class ClockAdvanced(Trace, frozen=True):
    """A user has moved the cluster's clock forward."""

    by_ms: int
    ahead_ms: int
    """How far the cluster's clock is ahead of the real time now."""


class TopicCreated(Trace, frozen=True):
    topic: str
    partitions: int
    replication_factor: int


class PartitionsAdded(Trace, frozen=True):
    topic: str
    before: int
    """How many partitions the topic had."""
    partitions: int
    """How many partitions the topic has now."""


class TopicDeleted(Trace, frozen=True):
    topic: str


class ReadingBegun(Trace, frozen=True):
    """A connection of a client has sent its first Fetch request.

    A broker reports only some first fetches if there are many, see `core/event_rate_limit.py`."""

    client_id: str
    topic: str
    """The topic that the client reads; empty if it reads several."""
    partition: int
    """The partition that the client reads; -1 if it reads several."""
    offset: int
    """Where the client begins in this partition; -1 for several."""
    partitions: int


class SignInFailed(Trace, frozen=True):
    """A client could not authenticate.

    A broker reports only some failures if there are many, see `core/access_events.py`."""

    user: str
    """The user as whom the client tried to authenticate; empty if it has named none."""
    address: str
    mechanism: str
    """The SASL mechanism; empty when the connection has failed before, in the TLS handshake."""
    cause: str


class Denied(Trace, frozen=True):
    """A client was denied something by the ACLs.

    A broker reports only some denials if there are many, see `core/access_events.py`."""

    topic: str
    """The resource's name if it is a topic; otherwise empty."""
    user: str
    operation: str
    """As in Kafka's `AclOperation`, such as READ."""
    resource: str
    """As in Kafka's `ResourceType`, such as TOPIC."""
    name: str
    cause: str


class RequestRefused(Trace, frozen=True):
    """A broker has refused a request that the client will never get through with its settings.
    Repetitions are not reported, also from clients whose ids differ only in numbers."""

    client_id: str
    api: str
    error: str
    """The name of Kafka's error; empty if the broker does not have the API or the version."""
    description: str
    cause: str
    """Empty if the broker knows no more than the error."""


class BrokerStalled(Trace, frozen=True):
    """A broker has served nobody for a second or more, which ended at the time of this event."""

    broker_id: int
    duration_ms: int
    is_disk: bool
    """Whether the broker waited for its disk. Otherwise its process did not run."""

    @property
    def description(self) -> str:
        duration = duration_text(self.duration_ms)
        return f"waited {duration} for its disk" if self.is_disk else f"did not run for {duration}"


class BrokerUnconfirmed(Trace, frozen=True):
    """A broker has stalled for so long that it may have been fenced. It serves no clients until the
    coordinator has confirmed its registration."""

    broker_id: int


class BrokerConfirmed(Trace, frozen=True):
    """The coordinator has confirmed the registration of such a broker, which serves again."""

    broker_id: int


class Warned(Trace, frozen=True, repr_omit_defaults=True):
    """A warning for the user that has no trace class of its own."""

    text: str
    kind: str = ""
    """One of `WarningKind`; empty when no code has to recognise the warning."""
    of_topic: str = ""
    """With `of_partition`, the partition that the warning is about; otherwise empty."""
    of_partition: int = -1
    first_offset: int = -1
    """With `last_offset`, the committed records that were kept or truncated; otherwise -1."""
    last_offset: int = -1

    @classmethod
    def about(cls, tp: TopicPartition, text: str, kind: str = "") -> Self:
        """Return a warning about one partition."""
        return cls(text, kind, of_topic=tp.topic, of_partition=tp.partition)


# --- groups -------------------------------------------------------------------------------


TEXT_MAX: Final = 255
"""How many characters of a client's text a trace has. The name of each topic fits."""


def shorten_text(text: str) -> str:
    """Return `text`, without its middle if it is longer than `TEXT_MAX`."""
    half = TEXT_MAX // 2
    return text if len(text) <= TEXT_MAX else f"{text[:half]}…{text[-half:]}"


class MemberChangeKind:
    """What a member of a group has done. Journals contain these values, and tools read them, so
    they must not change. The texts for users are in `group_event_texts.py`."""

    JOINED: Final = "joined"
    JOINED_AGAIN: Final = "joined again"
    """A classic member asks for a rebalance, with the same topics as before."""
    SUBSCRIBED: Final = "subscribed"
    GAVE_UP: Final = "gave up"
    """The member has given up partitions, and begins the second round of a cooperative
    rebalance."""
    LEFT: Final = "left"
    EVICTED: Final = "evicted"
    """An admin client has removed the member."""
    POLLED_TOO_LATE: Final = "poll timeout"
    SESSION_EXPIRED: Final = "session timeout"
    JOINED_TOO_LATE: Final = "join timeout"
    SYNCED_TOO_LATE: Final = "sync timeout"
    GAVE_UP_TOO_LATE: Final = "revocation timeout"
    NO_ROOM: Final = "group too large"
    WENT_AWAY: Final = "went away"
    """A static member of the consumer protocol has left, and will return."""
    ABSENT: Final = "absent"
    """A static member has not joined again, and stays in its classic group."""
    CAME_BACK: Final = "came back"
    """A static member has restarted."""


class MemberTrace(Trace, frozen=True):
    """Base class of the traces that explain a rebalance.
    `core/coordinators/groups/rebalance_tracking.py` limits their number, and their strings are cut
    by `shorten_text`. Members have the names of `member_name`."""

    group: str


class MemberChanged(MemberTrace, frozen=True):
    member: str
    member_id: str
    change: str
    """One of `MemberChangeKind`."""
    detail: str = ""
    """The topics of a new subscription, or the reason that the client has given (KIP-800)."""
    waited_ms: int = -1
    """For how long the member was silent or late; -1 if it was not."""


class PartitionsMoved(MemberTrace, frozen=True):
    from_member: str
    """The member that had the partitions; empty if the group coordinator knows of none."""
    to_member: str
    """The member that got the partitions; empty if none did."""
    of_topic: str
    partitions: list[int]
    """If many partitions have moved, the list has only the first ones."""
    count: int
    unread_ms: int
    """For how long the partitions went unread; -1 without `from_member`."""


class GroupSettled(MemberTrace, frozen=True):
    """A rebalance is over: each member has its partitions."""

    generation: int
    """The group's generation or, with the consumer protocol, its group epoch."""
    members: int
    partitions: int
    undisturbed: int
    """How many of the partitions were read throughout."""
    paused: int
    """How many of the partitions went unread for a time, whether they have moved or not."""
    shortest_pause_ms: int
    longest_pause_ms: int
    unlisted_changes: int
    """How many changes of members have no `MemberChanged`."""
    unlisted_partitions: int
    """How many partitions have moved without a `PartitionsMoved`."""
    offsets_partition: int
    """The partition of `__consumer_offsets` whose leader coordinates the group."""
    protocol_type: str = ""
    """The protocol type of a classic group, such as consumer or connect."""


class GroupsLoaded(Trace, frozen=True):
    """The new leader of a partition of `__consumer_offsets` has loaded its groups."""

    partition: int
    groups: int
    took_ms: int


class GroupRebalancing(Trace, frozen=True):
    group: str
    generation: int
    """The generation that ends."""
    cause: str


class GroupGeneration(Trace, frozen=True):
    """All members have joined; the group's leader now assigns the partitions."""

    group: str
    generation: int
    members: int
    protocol: str


class GroupStable(Trace, frozen=True):
    group: str
    generation: int
    members: int


TOPICS_CHANGED: Final = "its topics have changed"
"""The cause of a `GroupEpoch` that no member has begun."""


class GroupEpoch(Trace, frozen=True):
    """The group epoch has risen (consumer protocol), because subscriptions or topics changed."""

    group: str
    epoch: int
    cause: str


class GroupAssigned(Trace, frozen=True):
    """The group coordinator has computed a new target assignment (consumer protocol)."""

    group: str
    epoch: int
    members: int
    assignor: str


class GroupConverted(Trace, frozen=True):
    """A group has changed from one group protocol to the other, and kept its members."""

    group: str
    protocol: str
    """The new protocol: consumer or classic."""
    members: int


class GroupDeleted(Trace, frozen=True):
    group: str


class OffsetsExpired(Trace, frozen=True):
    group: str
    count: int


class ShareGroupChanged(Trace, frozen=True):
    """A share group has a new epoch, and a new assignment with it."""

    group: str
    epoch: int
    members: int
    member: str
    """The name of the member that caused the new epoch (`model.member_name`); empty when topics
    caused it."""
    change: str
    """What that member has done: JOINED, SUBSCRIBED, LEFT or SESSION_EXPIRED of
    `MemberChangeKind`."""


class ShareReleaseCause:
    """Why a member of a share group no longer holds records that it has not accepted. Journals
    contain these values, and tools read them, so they must not change."""

    RELEASED: Final = "released"
    REJECTED: Final = "rejected"
    LOCK_EXPIRED: Final = "lock expired"
    SESSION_ENDED: Final = "session ended"
    """The member has closed its share session, or its connection has ended."""


class RecordsReturned(PartitionTrace, frozen=True):
    """A member of a share group has not accepted records. They are delivered again, unless they are
    archived. When this is frequent, only some cases have a trace (`event_rate_limit.py`)."""

    group: str
    first_offset: int
    last_offset: int
    delivery_count: int
    """How often the records were delivered, including this time."""
    delivery_limit: int
    member: str
    """The name of the member (`model.member_name`)."""
    cause: str
    """A value of `ShareReleaseCause`."""
    is_archived: bool


class DeadLettersWritten(PartitionTrace, frozen=True):
    """A share group has written archived records to its dead-letter topic, or has given that up
    because of `failure`. When this is frequent, only some cases have a trace."""

    group: str
    first_offset: int
    last_offset: int
    to_topic: str
    to_partition: int
    to_offset: int
    """The offset of the first dead letter.

    After a failure, this offset and the partition are -1."""
    failure: str


class TransactionTimedOut(Trace, frozen=True):
    """The transaction coordinator aborts a transaction that has lasted too long, and fences its
    producer."""

    transactional_id: str
    timeout_ms: int


class ProducerFenced(Trace, frozen=True):
    """The transaction coordinator aborts the open transaction of a producer, because another
    producer has begun to use its transactional id, or because its state may have been lost."""

    transactional_id: str


class TransactionCommitted(Trace, frozen=True):
    """A producer has committed its transaction."""

    transactional_id: str
    partitions: int
    """How many partitions the transaction has, including the partition of `__consumer_offsets` if
    offsets were committed."""


class TransactionAborted(Trace, frozen=True):
    """A producer has aborted its transaction. If the transaction coordinator does so, the trace is
    `TransactionTimedOut` or `ProducerFenced`."""

    transactional_id: str
    partitions: int


class TransactionsEnded(Trace, frozen=True):
    """Producers have ended so many transactions that they are only counted.

    Transactions with a trace of their own do not count here."""

    committed: int
    aborted: int


def leaf_classes(base: type) -> list[type[Any]]:
    """Return the classes below `base` that have no subclass. Each of them is a kind of event."""
    subclasses: list[type] = base.__subclasses__()
    return [leaf for cls in subclasses for leaf in leaf_classes(cls) or [cls]]


AnyTrace: Final[Any] = Union[*leaf_classes(Trace)]
"""All trace classes, for decoding."""

_encoder: Final = msgspec.msgpack.Encoder()
_decoder: Final[msgspec.msgpack.Decoder[list[Trace]]] = msgspec.msgpack.Decoder(list[AnyTrace])


def encode(traces: Sequence[Trace]) -> bytes:
    return _encoder.encode(list(traces))


def decode(data: bytes | bytearray | memoryview) -> list[Trace]:
    """Decode a list of traces. Raises msgspec.DecodeError if `data` is not one."""
    return _decoder.decode(data)
