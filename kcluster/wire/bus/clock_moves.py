"""Bus messages that move the cluster's clock forward (`core/cluster_clock.py`)."""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
import msgspec


class MoveClock(msgspec.Struct, frozen=True, tag=True):
    """Supervisor to the controller: move the clock until it is `ahead_ms` ahead of the real time.
    It never moves back, so a repeated or lower request changes nothing.

    Supervisor to a broker: do now what is due at the new time. A broker that does not have the new
    time yet ignores the message, and the supervisor repeats it."""

    number: int
    ahead_ms: int


class ClockMoved(msgspec.Struct, frozen=True, tag=True):
    """The response to the `MoveClock` with this number, sent when the process has moved its
    clock."""

    number: int
    ahead_ms: int
