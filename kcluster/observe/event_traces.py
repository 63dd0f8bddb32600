"""Declares the traces of the supervisor, and reads the events of all processes back. No I/O.

    trace --> event_recorder.py --> ClusterEvent with `fields` --> `trace_of` --> trace

The traces of server processes are in `kcluster/core/traces.py`. Journals store the names of all
these classes and of their fields, so the names must not change.
"""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
from typing import ClassVar, Final, TypeAlias

import msgspec

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.traces import Trace, leaf_classes
from kcluster.observe.old_events import derive_missing_fields
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.faults import DiskFault, FaultKind, LinkFault


class SupervisorTrace(msgspec.Struct, frozen=True, omit_defaults=True):
    """Something that the supervisor did or saw. `ClusterEvent.broker` names the process.

    The journal omits a field that has its default, and always stores a field without a default."""

    event_type: ClassVar[str] = "process"


class ChaosTrace(SupervisorTrace, frozen=True):
    event_type: ClassVar[str] = "chaos"


class Started(SupervisorTrace, frozen=True):
    """A broker or the coordinator was started."""


class Ready(SupervisorTrace, frozen=True):
    """A broker or the coordinator is ready."""


class Died(SupervisorTrace, frozen=True):
    """A broker or the coordinator ended."""

    how: str
    """Such as "SIGKILL by command"."""
    reason: str
    """Why the process has failed; empty if that is not known."""
    is_commanded: bool
    """Whether the supervisor has ended the process, because a command required that."""
    is_silent: bool = False
    """Whether the other processes were not told."""


class Removed(SupervisorTrace, frozen=True):
    """A broker was removed from the cluster."""


class ClusterStarting(SupervisorTrace, frozen=True):
    """The supervisor begins to start the cluster, also after it has restored a snapshot."""


class ClusterStopping(SupervisorTrace, frozen=True):
    """The supervisor begins to stop the cluster, as `kcluster down` requests."""


class Restored(SupervisorTrace, frozen=True):
    """The supervisor kills all processes, and then restores a snapshot."""


class RegistryStarted(SupervisorTrace, frozen=True):
    """The schema registry was started."""


class RegistryReady(SupervisorTrace, frozen=True):
    """The schema registry is ready."""


class RegistryDied(SupervisorTrace, frozen=True):
    """The schema registry ended."""

    how: str
    reason: str


class Signalled(ChaosTrace, frozen=True):
    """A command sent a signal to a process, as `kill-broker` does."""

    signal: str
    power_loss: bool = False
    command_id: str = ""
    """The same in all events of one command. Empty if an earlier release has recorded it."""

    @property
    def is_deadly(self) -> bool:
        return self.signal in ("SIGKILL", "SIGTERM", "SIGINT")


class Asked(ChaosTrace, frozen=True):
    """A command asked a process to stop."""

    is_repair: bool = False
    """Whether the end of a fault restarts the broker, because its logs have failed."""
    command_id: str = ""
    """As in `Signalled`."""


class Paused(ChaosTrace, frozen=True):
    """A process was suspended with SIGSTOP."""

    for_ms: int
    """After how long the process is resumed; 0 if the pause has no time limit."""
    is_for_kill: bool = False
    """Whether `kill-broker --pause-followers` has paused it."""
    command_id: str = ""
    """As in `Signalled`."""


class Resumed(ChaosTrace, frozen=True):
    """A suspended process got SIGCONT."""


class PowerLost(ChaosTrace, frozen=True):
    """A power loss was imitated: the unsynced data of a killed process were removed."""


class Wiped(ChaosTrace, frozen=True):
    """The directory of a killed broker was emptied, as `kill-broker --wipe` does."""


class LogAtPowerLoss(SupervisorTrace, frozen=True):
    """The supervisor has read the offsets of a replica's log, before a power loss damaged it."""

    event_type: ClassVar[str] = "log"

    log_start_offset: int
    log_end_offset: int
    is_damaged: bool
    """Whether the log had records that were not synced, so that it may have lost some."""


class RecordsLost(SupervisorTrace, frozen=True):
    """The newest leader of a partition lacks acknowledged records, as the ledger shows."""

    event_type: ClassVar[str] = "log"

    leader_epoch: int
    """The leader epoch that wrote the records; -1 if they are older than the cluster's start."""
    first_offset: int
    last_offset: int
    is_upper_bound: bool
    """Whether some of the offsets may not be acknowledged records."""
    reason: str


class LossUndone(SupervisorTrace, frozen=True):
    """Lost records are back, because a replica that still had them was elected."""

    event_type: ClassVar[str] = "log"

    leader_epoch: int
    first_offset: int
    last_offset: int


class FaultTrace(ChaosTrace, frozen=True):
    fault: int
    """The number of the fault."""
    kind: FaultKind
    target: str
    effect: str


class FaultSet(FaultTrace, frozen=True):
    """A fault began."""

    is_slow_disk: bool
    """Whether the fault delays the writes of a disk."""
    processes: list[int]
    """The processes that the fault names, or one side of a link. The coordinator is -2. An empty
    list stands for all brokers, or for all processes that are not on the other side."""
    peers: list[int] = []
    """The other side of a link, in the same form."""
    is_one_way: bool = False
    """Whether a link fault affects only the messages from `processes` to `peers`."""
    fails_writes: bool = False
    """Whether the fault makes the writes of a disk fail."""
    command_id: str = ""
    """As in `Signalled`. Empty if the fault is all that its command does."""

    @property
    def text(self) -> str:
        """Such as "link 1-2 drops all messages"."""
        return f"{self.kind} {self.target} {self.effect}"

    def can_remove(self, id: int) -> bool:
        """Whether the fault can cost this broker its leaderships, or its place in an ISR."""
        named = {*self.processes, *self.peers} - {COORDINATOR}
        return self.kind in ("link", "disk") and (id in named or not named)

    def can_delay(self, id: int, other: int) -> bool:
        """Whether the fault can delay the messages between two processes: it affects their link, or
        slows the disk of the first. A process writes with its only thread."""
        if self.kind == "link":
            link = LinkFault(self.processes, self.peers, is_one_way=self.is_one_way)
            return link.affects(id, other) or link.affects(other, id)
        return self.is_slow_disk and DiskFault(self.processes).is_applied_by(id)

    def can_fail_log(self, id: int) -> bool:
        return self.fails_writes and DiskFault(self.processes).is_applied_by(id)


class FaultHealed(FaultTrace, frozen=True):
    """A fault was healed."""


class FaultEnded(FaultTrace, frozen=True):
    """A fault ended in another way, for example with the cluster."""


EventTrace: TypeAlias = Trace | SupervisorTrace

CLASSES: Final[dict[str, type[EventTrace]]] = {
    cls.__name__: cls for cls in (*leaf_classes(Trace), *leaf_classes(SupervisorTrace))
}


def is_kind(event: ClusterEvent, *kinds: type[EventTrace]) -> bool:
    return CLASSES.get(event.event) in kinds


def trace_of(event: ClusterEvent) -> EventTrace | None:
    """Convert a journal event to the typed struct of its kind. Fields that an older release did not
    write have their defaults. Return None if the event has no class here, or its fields do not fit
    the class."""
    kind = CLASSES.get(event.event)
    try:
        return None if kind is None else convert_event(event, kind)
    except msgspec.ValidationError:
        return None


def convert_event[T: EventTrace](event: ClusterEvent, kind: type[T]) -> T:
    """Convert a journal event to the typed struct `kind`. The caller must know from `trace_of` that
    the event has this type."""
    place = {"topic": event.topic, "partition": event.partition}
    return msgspec.convert(derive_missing_fields(event) | event.fields | place, kind)
