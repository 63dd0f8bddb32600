"""The messages that the processes of a cluster exchange over ZeroMQ, encoded as MessagePack.

    frame 0: Envelope      frames 1..n: payload, for example record batches
    frame 0: both, when the payload is small: see `join_frames`

The `Envelope` names the sender and the receiver with their incarnations. A receiver drops messages
for another incarnation of itself, and messages from a sender that has been restarted since. That is
necessary because a process may end, and ZeroMQ may then deliver its messages to its successor.
Kafka uses broker epochs for the same purpose (KIP-380). The messages have no versions, because all
processes of a cluster run the same release.

A message is delivered at most once. A process that needs a response repeats its request after a
while. Changes of state are compare-and-set or name a position, so a repeated message has no effect.

Replication uses one *stream* for each partition, between its leader and a follower:

    follower                                   leader
      Open(stream, log_end, last_epoch)  --->
                                         <---  Diverge(stream, epoch, end_offset)
      truncates, opens a new stream      --->
                                         <---  Push(stream, base_offset, batches, high_watermark)
      Ack(stream, log_end)               --->
                                         <---  Refuse(stream, error)       not leader, wrong epoch

Each `Open` has a new stream id, and all messages of the stream contain it. Messages of other
streams are dropped. An `Ack` is a fetch position: the follower has all records below `log_end` in
this leader epoch. When the base offset of a push is not the follower's log end, the follower opens
a new stream. A push without batches reports a new high watermark or log start offset, or requests
an `Ack`. The leader responds to each `Open` that it accepts with a push at once. The follower
repeats an `Open` that gets no response.
"""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
from collections.abc import Callable, Mapping
from struct import Struct
from typing import Final, Literal, TypeAlias

import msgspec

from kcluster.basics.partitions import CompactedEnd, LogHistory
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.basics.restart_kind import RestartKind
from kcluster.wire.bus import monitoring
from kcluster.wire.bus.clock_moves import ClockMoved, MoveClock
from kcluster.wire.bus.faults import FaultsSet, FaultStruck, SetFaults
from kcluster.wire.bus.log_cleanup import CleanedUp, CleanUp
from kcluster.wire.bus.snapshot_messages import Seal, Sealed

# --- shared values ------------------------------------------------------------------------


ProcessStateName: TypeAlias = Literal[
    "starting", "running", "paused", "stopped", "killed", "failed"
]

ALIVE_STATES: Final[tuple[ProcessStateName, ...]] = ("starting", "running", "paused")
"""In these states, a process has not exited."""


class ProcessState(msgspec.Struct, frozen=True):
    """The state of a server process, as the supervisor announces it."""

    id: int
    """A broker's id, or COORDINATOR."""
    incarnation: int
    """A new, higher number for each start of a process of the cluster."""
    endpoint: str
    """The address of its inbox on the bus. Each incarnation has its own."""
    pid: int
    state: ProcessStateName
    has_silent_end: bool = False
    """Whether this or an earlier incarnation was killed without the other processes being told, and
    no incarnation has been ready since. The bus still follows `state`, but the controller has to
    wait for the end of the session."""


class LogEnd(msgspec.Struct, frozen=True):
    """How far the log of one replica reaches, as a registering broker reports it."""

    topic_id: bytes
    partition: int
    last_epoch: int
    log_end_offset: int
    is_damaged: bool = False
    """The log lacks records that the replica had acknowledged. It is trusted no more than after a
    power failure."""
    topic: str = ""
    """The topic in the name of the log's directory. The controller ignores the log if the topic
    with `topic_id` has another name."""
    is_offline: bool = False
    """The disk has failed since this start. Acknowledged records may be readable again at the next
    start."""
    has_lost_start: bool = False
    """The first segments are missing, so another replica may have more records even when its log
    ends earlier."""
    log_start_offset: int = 0
    history: LogHistory | None = None


# --- supervisor ---------------------------------------------------------------------------


class Announce(msgspec.Struct, frozen=True, tag=True):
    """The state and address of all processes. Sent to all of them after each change."""

    processes: list[ProcessState]


class Died(msgspec.Struct, frozen=True, tag=True):
    """Supervisor to other processes: an incarnation of a process has exited. The supervisor is its
    parent, so this is certain."""

    id: int
    incarnation: int


class Freeze(msgspec.Struct, frozen=True, tag=True):
    """The cluster is being stopped: no elections and no changes of ISRs from now on (REP-8)."""


class Stop(msgspec.Struct, frozen=True, tag=True):
    """Stop the process cleanly."""

    controlled: bool
    """Whether the broker hands over its leaderships first (controlled shutdown)."""


class Bound(msgspec.Struct, frozen=True, tag=True):
    """Process to supervisor, as its first message: its inbox is bound, and others can connect."""

    id: int
    incarnation: int
    endpoint: str
    """The actual address, with the port that the system has chosen for tcp."""


class Ready(msgspec.Struct, frozen=True, tag=True):
    """Process to supervisor: the process is ready. A broker is unfenced and has the metadata image
    by then."""

    id: int
    incarnation: int


class Traced(msgspec.Struct, frozen=True, tag=True):
    """Process to supervisor: the trace events of one iteration of its event loop, in the payload
    frame."""

    wall_ms: int
    monotonic_ns: int
    """Time by CLOCK_MONOTONIC, which all processes of a machine share."""


class Recovering(msgspec.Struct, frozen=True, tag=True):
    """Broker to supervisor, a few times a second: the progress of its log recovery."""

    id: int
    incarnation: int
    done_bytes: int
    total_bytes: int


class Failed(msgspec.Struct, frozen=True, tag=True):
    """Process to supervisor, as its last message: why it cannot go on."""

    id: int
    incarnation: int
    reason: str


class StartCompaction(msgspec.Struct, frozen=True, tag=True):
    """Broker to supervisor: start a compactor for the job in the broker's directory. The broker
    repeats this until it receives `CompactionEnded`, which is sent again for a job that has ended
    already."""

    id: int
    incarnation: int
    number: int


class CompactionEnded(msgspec.Struct, frozen=True, tag=True):
    """Supervisor to broker: the compactor of this job has ended. With `status` 0, its result is in
    a file. Otherwise `status` is an exit code, or minus the number of the signal that ended it."""

    number: int
    status: int


# --- broker and coordinator ---------------------------------------------------------------


class Register(msgspec.Struct, frozen=True, tag=True):
    """Broker to controller: register. Repeated until it gets a response. An incarnation that
    registers again gets the same broker epoch."""

    broker_id: int
    incarnation: int
    host: str
    port: int
    endpoint: str
    restart: RestartKind
    logs: list[LogEnd]
    """The controller compares them before it elects a leader among brokers that have restarted."""
    rack: str | None = None
    follows_silent_end: bool = False
    """Whether an earlier incarnation was killed without the controller being told. Its session has
    to expire first."""
    previous_broker_epoch: int = -1
    """The broker epoch in the clean-shutdown marker, or -1 without one (KIP-966)."""


class Registered(msgspec.Struct, frozen=True, tag=True):
    """Controller to broker: the broker is registered. The payload frame has the complete metadata
    image at `metadata_offset` as records (see `core/metadata/records.py`). The broker epoch is the
    offset of the registration record."""

    incarnation: int
    broker_epoch: int
    metadata_offset: int
    has_old_files: bool = False
    """Whether the broker's files are from an earlier run than its last one."""


class RegisterRefused(msgspec.Struct, frozen=True, tag=True):
    incarnation: int
    reason: str


class MetadataDelta(msgspec.Struct, frozen=True, tag=True):
    """Controller to broker: committed metadata records in the payload frame, from `first_offset` to
    `end_offset` (exclusive). When a broker lacks earlier records, the offset in its heartbeat shows
    the gap, and the controller sends them again."""

    first_offset: int
    end_offset: int


class Heartbeat(msgspec.Struct, frozen=True, tag=True):
    """Broker to controller: the broker is alive. Sent at a third of the session timeout, and when
    `metadata_offset` has changed."""

    broker_epoch: int
    metadata_offset: int
    """The end (exclusive) of the metadata log that this broker has applied."""
    nonce: int = 0
    """The reply has the same number. A broker that was paused trusts only the reply to a heartbeat
    that it has sent afterwards (INV-19)."""
    wants_shutdown: bool = False
    received_offset: int = -1
    """The end (exclusive) of the metadata that this broker has received. It is above
    `metadata_offset` while the broker applies a large change."""


class StillRunning(msgspec.Struct, frozen=True, tag=True):
    """Broker to controller, in place of a heartbeat while the broker's event loop waits. It only
    extends a session that has not expired, and gets no response."""

    broker_epoch: int


class HeartbeatReply(msgspec.Struct, frozen=True, tag=True):
    broker_epoch: int
    nonce: int
    is_fenced: bool
    may_shut_down: bool = False
    unknown_epoch: bool = False
    """This broker epoch is not valid any more, and the broker has to register again."""


class IsrChange(msgspec.Struct, frozen=True):
    """A leader's proposal for the ISR of one partition. It is a compare-and-set on (leader_epoch,
    partition_epoch), KIP-497, and carries broker epochs, KIP-903."""

    topic_id: bytes
    partition: int
    leader_epoch: int
    partition_epoch: int
    isr: list[int]
    isr_broker_epochs: list[int]
    min_isr: int = 1 << 31
    """The `min.insync.replicas` that the leader uses. When the leader does not know of a higher
    value yet, it may advance its high watermark without the replicas that it removes."""


class AlterPartition(msgspec.Struct, frozen=True, tag=True):
    """Leader to controller: proposes changes of ISRs. The response is `PartitionAltered`."""

    broker_epoch: int
    request: int
    changes: list[IsrChange]


class IsrOutcome(msgspec.Struct, frozen=True):
    topic_id: bytes
    partition: int
    error: int
    leader_epoch: int = -1
    partition_epoch: int = -1
    isr: list[int] = []


class PartitionAltered(msgspec.Struct, frozen=True, tag=True):
    """Controller to leader: the response to `AlterPartition`, sent when the changes are committed.
    They also arrive as `MetadataDelta`."""

    request: int
    outcomes: list[IsrOutcome]
    error: int = 0


class AllocateProducerIds(msgspec.Struct, frozen=True, tag=True):
    broker_epoch: int
    request: int


class ProducerIdBlock(msgspec.Struct, frozen=True, tag=True):
    request: int
    first: int
    count: int
    error: int = 0


class Forward(msgspec.Struct, frozen=True, tag=True):
    """Broker to controller: a client's request that only the controller can decide (KIP-590). The
    payload frame has its body unchanged. A repeated request has the same `correlation`, and is
    carried out once. Without a response in time, the broker returns REQUEST_TIMED_OUT to the
    client."""

    correlation: int
    api_key: int
    api_version: int
    client_id: str | None
    timeout_ms: int
    first_open: int = 0
    """The lowest correlation of all requests that still wait for a response. The controller forgets
    the responses to earlier requests."""


class Forwarded(msgspec.Struct, frozen=True, tag=True):
    """Controller to broker: the response to `Forward`, with its body in the payload frame. Sent
    when the change is committed and all running brokers have applied it, or after 1 s (REP-10).
    With an `error` other than 0 there is no body."""

    correlation: int
    error: int = 0


class AreYouThere(msgspec.Struct, frozen=True, tag=True):
    """Broker to broker: checks whether the receiver runs, when a client's request suggests that it
    does not. The immediate response is `HereIAm`."""

    number: int


class HereIAm(msgspec.Struct, frozen=True, tag=True):
    """Broker to broker: the response to `AreYouThere`, which shows that the sender runs."""

    number: int
    """The number of the `AreYouThere`."""


class LogDirFailed(msgspec.Struct, frozen=True, tag=True):
    """Broker to controller: the logs of these partitions are offline after an I/O error, so other
    replicas have to lead."""

    broker_epoch: int
    partitions: list[tuple[bytes, int]]


class RecordsMissing(msgspec.Struct, frozen=True, tag=True, kw_only=True):
    """Broker to controller: another replica lacks committed records, although it leads or may be
    elected (INV-23). A follower reports its leader, and a leader reports a follower."""

    broker_epoch: int
    topic_id: bytes
    partition: int
    partition_epoch: int
    broker_id: int
    """The broker that lacks the records."""
    log_end_offset: int
    """The exclusive end of the records that it has."""
    committed_end: int
    """The high watermark of the sender."""
    first_epoch: int = -1
    """When a follower reports its leader: `DivergeEntry.next_epoch`, the first leader epoch that
    began without the records."""


# --- replication --------------------------------------------------------------------------


class OpenStreamEntry(msgspec.Struct, frozen=True, array_like=True):
    topic_id: bytes
    partition: int
    stream: int
    leader_epoch: int
    log_end_offset: int
    last_epoch: int
    """The leader epoch of the last batch in the follower's log, or -1 when the log is empty."""
    log_start_offset: int
    removed_end: int = 0
    """Up to which offset the follower's log needs no removed tombstones or markers (REP-15)."""
    needs_copy: bool = False
    """Whether the follower asks for the whole log again, because its files are damaged or old."""
    compacted_end: CompactedEnd = CompactedEnd()


class Open(msgspec.Struct, frozen=True, tag=True):
    """Follower to leader: opens a replication stream for each of these partitions."""

    entries: list[OpenStreamEntry]


class CopyCause:
    """Why a follower copies its leader's log again although the leader epochs show no difference.
    Journals contain these values, so they must not change."""

    LACKS_START: Final = "lacks start"
    """The leader has earlier records than the follower."""
    MISSED_REMOVALS: Final = "missed removals"
    """The leader has removed tombstones or markers that the follower may not have got."""
    LOST_COMPACTED: Final = "lost compacted"
    """The follower's log was compacted in favour of records that the leader does not have."""
    DAMAGED_FILES: Final = "damaged files"
    """The follower's log is an old one, or has lost a file that its batches cannot replace."""


class DivergeEntry(msgspec.Struct, frozen=True, array_like=True):
    """Tells a follower where to truncate its log: the largest leader epoch in the leader's log that
    is not above the follower's last one, and where it ends (exclusive; KIP-279, REP-2). With epoch
    -1 the logs have nothing in common, and the follower starts an empty log at `end_offset`
    (REP-4)."""

    stream: int
    epoch: int
    end_offset: int
    producers: bytes = b""
    """With epoch -1: the leader's state of producers below `end_offset`, as a producer snapshot."""
    removed_end: int = 0
    """With epoch -1: up to which offset the leader has removed tombstones and markers (REP-15)."""
    copy_cause: str = ""
    """With epoch -1: a `CopyCause` if the follower starts over for another reason than REP-2 or
    REP-4."""
    next_epoch: int = -1
    """The first leader epoch in the leader's log that is above the follower's last one, or else the
    current one. The follower needs it to report a leader that lacks committed records (INV-23)."""


class Diverge(msgspec.Struct, frozen=True, tag=True):
    """Leader to follower: the follower's log differs and has to be truncated."""

    entries: list[DivergeEntry]


class RefusedStream(msgspec.Struct, frozen=True, array_like=True):
    stream: int
    error: int


class Refuse(msgspec.Struct, frozen=True, tag=True):
    """Leader to follower: refuses replication streams, for example because it does not lead the
    partition."""

    entries: list[RefusedStream]


class PushEntry(msgspec.Struct, frozen=True, array_like=True):
    """One partition's part of a `Push`: the size of its batches, and the leader's current
    offsets."""

    stream: int
    base_offset: int
    """The base offset of the first batch. Without batches, the end (exclusive) of the last push."""
    size: int
    """The number of bytes in the payload that belong to this entry, always complete batches."""
    high_watermark: int
    log_start_offset: int
    compacted_end: CompactedEnd | None = None
    """How far the leader's log is compacted, if the batches begin in that part (REP-16)."""


class Push(msgspec.Struct, frozen=True, tag=True):
    """Leader to follower: new batches. The payload frames together have the bytes of all entries,
    in the same order. The bytes of an entry are never split over two frames."""

    entries: list[PushEntry]


ABANDONED = -1
"""Used instead of an offset when the follower has closed the stream because its log has failed."""


class AckEntry(msgspec.Struct, frozen=True, array_like=True):
    stream: int
    log_end_offset: int
    """The fetch position, or ABANDONED."""
    high_watermark: int
    log_start_offset: int


class Ack(msgspec.Struct, frozen=True, tag=True):
    """Follower to leader: the positions up to which it has written its logs."""

    entries: list[AckEntry]


# --- clients ------------------------------------------------------------------------------


class KafkaRequest(msgspec.Struct, frozen=True, tag=True):
    """Client or broker to broker: a Kafka request in the payload (header and body, without the
    length). The response is `KafkaResponse`."""

    number: int = 0
    """Rises with each request of a broker, also from one incarnation to the next. A broker ignores
    requests of another broker that arrive twice, or after a later request."""


class KafkaResponse(msgspec.Struct, frozen=True, tag=True):
    """Broker to client or broker: the response to a `KafkaRequest`, whose frame is in the
    payload."""


class ShareRequest(msgspec.Struct, frozen=True, tag=True):
    """Broker to share coordinator: the payload has commands, see `share_commands.py`."""

    correlation: int


class ShareResponse(msgspec.Struct, frozen=True, tag=True):
    """Share coordinator to broker: the response to `ShareRequest`. The payload has the results of
    the commands."""

    correlation: int


Message = (
    Announce
    | Died
    | Freeze
    | Stop
    | Bound
    | Ready
    | Traced
    | Failed
    | Recovering
    | StartCompaction
    | CompactionEnded
    | Register
    | Registered
    | RegisterRefused
    | MetadataDelta
    | Heartbeat
    | StillRunning
    | HeartbeatReply
    | AlterPartition
    | PartitionAltered
    | AllocateProducerIds
    | ProducerIdBlock
    | Forward
    | Forwarded
    | LogDirFailed
    | RecordsMissing
    | AreYouThere
    | HereIAm
    | Open
    | Diverge
    | Refuse
    | Push
    | Ack
    | KafkaRequest
    | KafkaResponse
    | ShareRequest
    | ShareResponse
    | monitoring.Message
    | Seal
    | Sealed
    | SetFaults
    | FaultsSet
    | FaultStruck
    | MoveClock
    | ClockMoved
    | CleanUp
    | CleanedUp
)


REQUIRED_SENDER: Final[dict[type[msgspec.Struct], int]] = {
    **dict.fromkeys(
        (Announce, Died, Freeze, Stop, CompactionEnded, Seal, SetFaults, MoveClock), SUPERVISOR
    ),
    **dict.fromkeys(
        (
            Registered,
            RegisterRefused,
            MetadataDelta,
            HeartbeatReply,
            PartitionAltered,
            ProducerIdBlock,
            Forwarded,
        ),
        COORDINATOR,
    ),
}
"""Messages that only one process may send, with its id on the bus."""

CLIENT_REQUESTS: Final = monitoring.CLIENT_REQUESTS | {KafkaRequest, CleanUp}
"""The messages that clients may send. Clients are no processes of the cluster."""


class Envelope(msgspec.Struct, frozen=True, array_like=True):
    source: int
    source_epoch: int
    """The incarnation of the sender; 0 for a client."""
    target: int
    target_epoch: int
    """The incarnation of the receiver; 0 when the sender does not know it."""
    message: Message


encode: Final[Callable[[Envelope], bytes]] = msgspec.msgpack.Encoder().encode

DECODER: Final = msgspec.msgpack.Decoder(Envelope)
"""Use `decode`, except where each call counts."""


def decode(frame: bytes | bytearray | memoryview) -> Envelope:
    """Decode the envelope of a bus message. Raises msgspec.DecodeError (or its subclass
    ValidationError) for invalid bytes."""
    try:
        return DECODER.decode(frame)
    except (UnicodeDecodeError, RecursionError) as error:
        # msgspec raises these two for invalid strings and for deeply nested values.
        raise msgspec.DecodeError(str(error)) from None


JOINED: Final = 0xC1
"""The first byte of a frame with an envelope and a payload. MessagePack never begins with it."""

_JOINED = Struct(">BI")
"""JOINED, and the size of the envelope."""


def join_frames(envelope: bytes, payload: bytes | bytearray | memoryview) -> bytes:
    """Combine an envelope and its payload into one frame, which saves server processes some calls
    of ZeroMQ."""
    return b"".join((_JOINED.pack(JOINED, len(envelope)), envelope, payload))


def split_frame(frame: bytes) -> tuple[bytes, bytes]:
    """The envelope and the payload of a frame that begins with JOINED."""
    begin = _JOINED.size
    if len(frame) < begin:
        return b"", b""
    end = begin + _JOINED.unpack_from(frame)[1]
    return frame[begin:end], frame[end:]


def accepts_envelope(
    envelope: Envelope, id: int, incarnation: int, latest_incarnations: Mapping[int, int]
) -> bool:
    """Whether the process `id` in this `incarnation` may use a message that has arrived in its
    inbox.

    `latest_incarnations` has the newest known incarnation of each other process. A message is
    refused when it was sent to an earlier incarnation of this process; ZeroMQ may deliver such
    messages to the new incarnation. It is also refused when its sender's incarnation has been
    replaced.
    """
    if envelope.target != id or envelope.target_epoch not in (0, incarnation):
        return False
    latest = latest_incarnations.get(envelope.source, 0)
    return envelope.source_epoch == 0 or envelope.source_epoch >= latest
