"""Reads events back as structs, so that code can match on classes with typed fields. No I/O.

    trace --> event_recorder.py --> ClusterEvent with `fields` --> `trace_of` --> trace

The events of server processes have their classes in `kcluster/core/traces.py`. The classes of the
supervisor's events are here. Each class has the name of its event, and the names of its `fields`.
"""

from __future__ import annotations

from typing import Final, TypeVar, get_args

import msgspec

from kcluster.basics.partitions import parse_partition_name
from kcluster.core.traces import AnyTrace, Trace, WarningKind
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.faults import FaultKind


class SupervisorTrace(msgspec.Struct, frozen=True):
    """Something that the supervisor did or saw. `ClusterEvent.broker` names the process."""


class Started(SupervisorTrace, frozen=True):
    """A process was created."""


class Ready(SupervisorTrace, frozen=True):
    """A process has begun to serve."""


class Asked(SupervisorTrace, frozen=True):
    """A command has asked a process to stop."""

    is_repair: bool = False
    """Whether the end of a fault restarts the broker, because its logs have failed."""


class Signalled(SupervisorTrace, frozen=True):
    """`kill-broker` has sent a signal to a process."""

    signal: str
    power_loss: bool = False


class Died(SupervisorTrace, frozen=True):
    how: str = ""
    """Such as "SIGKILL by command"."""
    reason: str = ""
    """Why the process has failed; empty if that is not known."""
    is_commanded: bool = False
    """Whether the supervisor has ended the process, because a command required that."""
    is_silent: bool = False
    """Whether the other processes were not told."""


class PowerLost(SupervisorTrace, frozen=True):
    """The unsynced data of a killed process were removed."""


class Paused(SupervisorTrace, frozen=True):
    """A process has received SIGSTOP."""

    is_for_kill: bool = False
    """Whether `kill-broker --pause-followers` has paused it."""


class Resumed(SupervisorTrace, frozen=True):
    """A paused process has received SIGCONT."""


class Removed(SupervisorTrace, frozen=True):
    """A broker was removed from the cluster."""


class FaultSet(SupervisorTrace, frozen=True):
    fault: int
    """The number of the fault."""
    kind: FaultKind
    target: str
    effect: str
    is_slow_disk: bool = False
    """Whether the fault delays the writes of a disk."""

    @property
    def text(self) -> str:
        """Such as "link 1-2 drops all messages"."""
        return f"{self.kind} {self.target} {self.effect}"


class FaultHealed(SupervisorTrace, frozen=True):
    """A command has ended a fault."""

    fault: int


class FaultEnded(SupervisorTrace, frozen=True):
    """A fault has ended without a command, for example because its duration has expired."""

    fault: int


CLASSES: Final[dict[str, type[Trace | SupervisorTrace]]] = {
    cls.__name__: cls for cls in (*get_args(AnyTrace), *SupervisorTrace.__subclasses__())
}

T = TypeVar("T", bound=Trace | SupervisorTrace)


def trace_of(event: ClusterEvent) -> Trace | SupervisorTrace | None:
    """Convert a journal event to the typed struct of its kind. Fields that an older release did not
    write have their defaults. Return None if the event has no class here, or its fields do not fit
    the class."""
    kind = CLASSES.get(event.event)
    try:
        return None if kind is None else convert_event(event, kind)
    except msgspec.ValidationError:
        return None


def convert_event(event: ClusterEvent, kind: type[T]) -> T:
    """Convert a journal event to the typed struct `kind`. The caller must know from `trace_of` that
    the event has this type."""
    place = {"topic": event.topic, "partition": event.partition}
    return msgspec.convert(_derive_missing_fields(event) | event.fields | place, kind)


def _derive_missing_fields(event: ClusterEvent) -> dict[str, str | int | bool]:
    """Return the fields that older releases did not store, derived from the text fields of
    the event. Old journals do not change, so matching their wording is safe. A field that the event
    does have takes precedence."""
    match event.event, event.fields:
        case "Died", {"how": str(how)}:
            return {"is_commanded": how.endswith(" by command")}
        case "FaultSet", {"effect": str(effect)}:
            return {"is_slow_disk": "delays " in effect}
        case "Warned", {"kind": WarningKind.LOG_DAMAGED | WarningKind.COMMITTED_TRUNCATED}:
            if tp := parse_partition_name(event.text.partition(" ")[0].removesuffix(":")):
                return {"of_topic": tp.topic, "of_partition": tp.partition}
    return {}
