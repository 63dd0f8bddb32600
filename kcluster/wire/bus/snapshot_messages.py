"""Bus messages that have brokers roll their segments before a snapshot of the cluster is saved, so
that it has little to copy."""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
import msgspec


class Seal(msgspec.Struct, frozen=True, tag=True):
    """Supervisor to broker: begin a new segment in each log whose active segment has at least
    `size` bytes. Sealed segments do not change, so a snapshot need not copy them."""

    number: int
    size: int


class Sealed(msgspec.Struct, frozen=True, tag=True):
    """Broker to supervisor: the response to the `Seal` with this number."""

    number: int
