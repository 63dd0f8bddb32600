"""Events: what changed in a cluster and when. The journal stores them as lines of JSON.

The field `schema` says which number stands for the coordinator in `process` and `broker`. With
schema 1 that is 0. Clusters whose broker ids begin at 0 use schema 2, where it is -2.
"""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
from collections.abc import Iterable

import msgspec

from kcluster.basics.partitions import NO_LEADER
from kcluster.basics.process_ids import (
    COORDINATOR,
    OUTPUT_COORDINATOR,
    SUPERVISOR,
    process_id_for_json,
)
from kcluster.wire.bus.servers import CopyCause

NO_BROKER = -1
"""The value of `broker` for an event that is not about one process."""

REGISTRY_EVENTS = frozenset({"RegistryStarted", "RegistryReady", "RegistryDied"})
"""Events about the process of the schema registry."""

TYPES = {
    "chaos": "faults that commands caused",
    "process": "processes that started, became ready, or exited",
    "broker": "brokers that registered, or were fenced or unfenced",
    "election": "new leaders of partitions",
    "isr": "replicas that left or joined an ISR",
    "reassign": "partitions that were moved to other brokers",
    "role": "replicas that became leader or follower",
    "log": "logs that were recovered, truncated or emptied, or went offline",
    "segment": "new segments",
    "retention": "segments that retention deleted",
    "compaction": "logs that were compacted",
    "topic": "topics that were created, enlarged or deleted",
    "reader": "clients that began to read",
    "access": "clients that could not authenticate, were denied something by ACLs, or were refused",
    "group": "consumer, share and streams groups",
    "member": "members that joined or left a group, and partitions that moved between them",
    "share": "records that a member of a share group did not accept, and why",
    "transaction": "transactions that were committed or aborted, and why",
    "clock": "moves of the cluster's clock",
    "warning": "problems that the user should know",
}

LASTING_TYPES = frozenset({"chaos", "process", "broker"})
"""The journal keeps events of these types for longer. They are few, and explain the others."""

ROUTINE_TYPES = frozenset({"segment", "retention", "compaction"})
"""A healthy cluster has events of these types all the time, while it is written to."""


class ClusterEvent(msgspec.Struct, frozen=True, omit_defaults=True):
    seq: int
    """Rises by one with each event of a cluster. A gap means that events are missing. Events of
    different processes can arrive out of order, so sort them by `monotonic_ns`."""
    at_ms: int
    """Wall clock time in the process where the event happened."""
    monotonic_ns: int
    """Time by CLOCK_MONOTONIC, which all processes of a machine share until it boots again."""
    process: int
    """The process that reported the event: a broker's id, COORDINATOR or SUPERVISOR."""
    incarnation: int
    type: str
    """One of TYPES."""
    event: str
    """The kind of event: IsrShrunk, Elected, Died, ..."""
    text: str
    """The description for users."""
    topic: str = ""
    partition: int = -1
    broker: int = NO_BROKER
    """The process that the event is about: a broker's id, COORDINATOR or NO_BROKER."""
    fields: dict[str, str | int | bool | list[int]] = {}
    """Further values. Tools read them, so their names do not change."""

    def __post_init__(self) -> None:
        """Correct a `Truncated` event of an earlier release whose log end has not fallen: it is a
        `LogReset`. Journals and supervisors that still run both supply such events."""
        if self.event != "Truncated":
            return
        match self.fields:
            case {"from_offset": int(before), "to_offset": int(start)} if start >= before:
                msgspec.structs.force_setattr(self, "event", "LogReset")
                msgspec.structs.force_setattr(self, "text", describe_log_reset(before, start))

    @property
    def subject(self) -> str:
        """The partition, topic or process that the event is about, for users."""
        if self.topic:
            return self.topic if self.partition < 0 else f"{self.topic}-{self.partition}"
        if "fault" in self.fields:
            return f"fault {self.fields.get('fault')}"
        if self.event in REGISTRY_EVENTS:
            return "registry"
        subject = self.process if self.broker == NO_BROKER else self.broker
        names = {COORDINATOR: "coordinator", SUPERVISOR: "supervisor"}
        return names.get(subject) or f"broker {subject}"


def first_event_after_gap(events: Iterable[ClusterEvent]) -> ClusterEvent | None:
    """If a journal has dropped its oldest events, return the first event after the gaps.
    Otherwise return None. `events` are the journal's events, in its order."""
    first = None
    expected = 1
    for event in events:
        if event.seq != expected:
            first = event
        if event.type not in LASTING_TYPES:
            break
        expected = event.seq + 1
    return first


def describe_log_reset(end_before: int, leader_start: int, copy_cause: str = "") -> str:
    """Return the text of a `LogReset` event."""
    action = f"emptied its log, which ended at offset {end_before}, and starts at {leader_start}"
    return f"{action}: {log_reset_cause(end_before, leader_start, 'its leader', copy_cause)}"


def log_reset_cause(end_before: int, leader_start: int, leader: str, copy_cause: str = "") -> str:
    """Say why a follower has emptied its log. `leader` is the name of its leader in the text."""
    if copy_cause == CopyCause.MISSED_REMOVALS:
        return f"compaction on {leader} had removed tombstones or markers that it may have missed"
    if copy_cause == CopyCause.LOST_COMPACTED:
        return f"compaction had removed records in favour of later ones, which {leader} lacked"
    if copy_cause == CopyCause.DAMAGED_FILES:
        return "its files were damaged or old, and only another replica can replace them"
    if leader_start >= end_before:
        return f"{leader} had deleted the records before offset {leader_start}"
    return f"the log of {leader} began earlier than its own"


def describe_log_behind(end: int, other_id: int, other_end: int, *, is_committed: bool) -> str:
    """Say how the log of a `LogBehind` event compares with the log of the broker `other_id`."""
    if is_committed:
        return (
            f"it had the records up to offset {end}, but broker {other_id} knew that they were "
            f"committed up to {other_end}"
        )
    if end < other_end:
        return f"it ended at offset {end}, and the log of broker {other_id} at {other_end}"
    return f"it had an older last leader epoch or log start than the log of broker {other_id}"


def format_leader(broker: int) -> str:
    return "none" if broker == NO_LEADER else str(broker)


def format_replicas(ids: Iterable[int]) -> str:
    """Format replica ids in the order of the assignment: the first one is the preferred leader."""
    return ",".join(map(str, ids)) or "none"


def format_isr(ids: Iterable[int]) -> str:
    return "{" + ",".join(map(str, sorted(ids))) + "}"


_encoder = msgspec.json.Encoder()
_decoder = msgspec.json.Decoder(ClusterEvent)


_HEAD = b'{"schema":%d,'
_HEAD_1 = _HEAD % 1
_HEAD_2 = _HEAD % 2


def to_journal_line(event: ClusterEvent, first_id: int) -> bytes:
    """The event as a line of the journal. `first_id` is the first broker id of the cluster."""
    if COORDINATOR in (event.process, event.broker):
        process = process_id_for_json(event.process, first_id)
        broker = process_id_for_json(event.broker, first_id)
        event = msgspec.structs.replace(event, process=process, broker=broker)
    return (_HEAD_1 if first_id else _HEAD_2) + _encoder.encode(event)[1:] + b"\n"


def from_journal_line(line: bytes) -> ClusterEvent:
    """Parse a line of the journal. Raises msgspec.DecodeError, for example on an incomplete
    line."""
    try:
        event = _decoder.decode(line)
    except UnicodeDecodeError as error:
        raise msgspec.DecodeError(str(error)) from None
    if OUTPUT_COORDINATOR in (event.process, event.broker) and line.startswith(_HEAD_1):
        process = _process_id_from_journal(event.process)
        broker = _process_id_from_journal(event.broker)
        event = msgspec.structs.replace(event, process=process, broker=broker)
    return event


def _process_id_from_journal(id: int) -> int:
    return COORDINATOR if id == OUTPUT_COORDINATOR else id
