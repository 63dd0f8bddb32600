"""A turn: a process takes the events that have arrived, and carries out what follows from them.

    events --> core.handle(event, turn) --> run_turn: disk, settle, send, reply, timers, traces

A *core* is the state machine of a process. It does no I/O: it takes events, and writes the disk
operations, messages, replies and timers that it needs into a `Turn`, which is reused. `run_turn`
then lets a `World` carry them out. The broker, the controller and the simulator all use it.

The order of `run_turn` is what makes the cluster safe: `after_writes` runs after all writes have
returned from `write(2)`. Only then are records counted, pushed to followers or acknowledged. When
a write fails, its log removes the records before any other process has received them.

Disk operations are carried out in the order in which they were added to the turn. Consecutive
appends to one file share one `Append`, so each log is written with one pwritev per turn.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

import msgspec

from kcluster.core.cluster_clock import REAL_TIME, ClusterClock
from kcluster.core.ledger.rows import Acknowledgement
from kcluster.wire.bus.servers import Message

Buffer = bytes | bytearray | memoryview

LONG_TURN_MS: Final = 50
"""A turn that takes this long counts as a wait of its process, usually for the disk."""

EXCUSED_WAITS: Final = 5
"""How many waits of a broker do not count against a follower or a group member. The broker needs up
to three turns to send something, and to act on the response. Without a limit, a broker whose disk
stays slow would never notice that a follower or a member has gone."""


# --- events -------------------------------------------------------------------------------


class Listener(msgspec.Struct, frozen=True):
    """One of the listeners that a broker has for Kafka's protocol.

    Every broker of a cluster has the same listeners, each on a port of its own."""

    advertise: str = ""
    """The host that clients of this listener receive as the address of every broker; empty when
    no host is advertised."""
    port_offset: int = 0
    """What to add to the port that a broker has registered, to get its port on this listener."""
    has_ipv4_loopback: bool = True
    """Whether the listener accepts connections to 127.0.0.1."""


class RequestOrigin(msgspec.Struct, frozen=True):
    """Where a request comes from. All requests of a connection share one `RequestOrigin`."""

    client: str = ""
    """The client's address; empty when the request did not arrive over TCP."""
    local: str = ""
    """The address of this machine that the client has connected to; empty when the request did
    not arrive over TCP."""
    listener: Listener = Listener()
    user: str = ""
    """The user that the client's certificate names; empty when it has shown none."""


ON_THE_BUS = RequestOrigin()
"""The origin of requests that arrive over ZeroMQ."""


class Request(msgspec.Struct):
    """One frame of Kafka's protocol, without its length prefix.

    `frame` is writable, and valid only until the end of this turn. A core copies what it keeps
    for longer.
    """

    connection: int
    frame: memoryview
    origin: RequestOrigin = ON_THE_BUS


class ConnectionClosed(msgspec.Struct):
    """The connection is closed. Replies to it are dropped from now on."""

    connection: int
    address: str = ""
    cause: str = ""
    """Why the TCP server has closed it. Empty if the client or the state machine has."""


class ConnectionRefused(msgspec.Struct):
    """The TCP server has closed a new connection before its client could send a request."""

    address: str
    cause: str


class ConnectionFailed(msgspec.Struct):
    """A client could not use its connection, which had no requests and is closed."""

    address: str
    cause: str
    """What is wrong with the client, such as "it does not use TLS"."""


class MessageReceived(msgspec.Struct):
    """A message from another process. `payload` has the frames that follow it; they stay valid as
    long as there is a reference to them."""

    source: int
    """Broker id, COORDINATOR, SUPERVISOR, or the negative id of a control connection."""
    source_epoch: int
    message: Message
    payload: Sequence[Buffer] = ()


class SyncCompleted(msgspec.Struct):
    """A `Sync` has ended. If `errno` is 0, everything that was appended to `path` before the
    `Sync` is durable."""

    path: str
    token: int
    errno: int = 0


class ProcessStalled(msgspec.Struct):
    """This process did not run for `gap_ms` (monotonic clock), longer than a session timeout.

    The event comes before all requests that arrived in the meantime (INV-19).
    """

    gap_ms: int


class Timer:
    """Base class of the events that a core schedules with `Turn.set_timer`."""

    __slots__ = ()


class CallDue(Timer, msgspec.Struct):
    """The timer of `Turn.call_later`."""

    call: Callable[[Turn], None]


Event = (
    Request
    | ConnectionClosed
    | ConnectionRefused
    | ConnectionFailed
    | MessageReceived
    | SyncCompleted
    | ProcessStalled
    | Timer
)


EventHandlers = dict[type[Any], Callable[[Any, "Turn"], None]]
MessageHandlers = dict[type[Any], Callable[[Any, MessageReceived, "Turn"], None]]
"""What a part of a state machine does with each class of event, or of message, that it handles."""


# --- output of a core ---------------------------------------------------------------------


class AppendOwner(Protocol):
    """The object that made an `Append`. It is called with the result before any other
    code."""

    def on_written(self, turn: Turn, append: Append) -> None: ...

    def on_write_failed(self, turn: Turn, append: Append, errno: int) -> None: ...


class Append(msgspec.Struct):
    """Write `buffers` to a file from `position` on. The file is created when it is missing."""

    path: str
    position: int
    owner: AppendOwner
    buffers: list[Buffer] = msgspec.field(default_factory=list)
    size: int = 0


class Replace(msgspec.Struct):
    """Replace the whole content of a small file atomically (temporary file, then rename).

    With `durable`, the next operation starts only when the new content is synced to disk.
    """

    path: str
    data: Buffer
    durable: bool = False


class Truncate(msgspec.Struct):
    path: str
    size: int


class Rename(msgspec.Struct):
    """Rename a file or a directory."""

    source: str
    target: str


class Delete(msgspec.Struct):
    """Delete a file, or a directory with its content. It is no error if the path is missing."""

    path: str
    is_unhurried: bool = False
    """Nothing depends on this deletion, so the World may carry it out at any time after this turn.

    If the process exits before that, the next process deletes the path. Only a failure is reported,
    as a `SyncCompleted` event with token 0."""


class Sync(msgspec.Struct):
    """Make `path`, its name, and deletions in its directory durable. A later turn receives
    `SyncCompleted(path, token)`. Only one sync of a file runs at a time; a second one waits."""

    path: str
    token: int
    beside: tuple[str, ...] = ()
    """Other files of the same directory, which are synced before `path`. Their names become durable
    too."""


DiskOperation = Append | Replace | Truncate | Rename | Delete | Sync


class FileSpan(msgspec.Struct):
    """A range of bytes in a file that is sent to a client. Large ones are not read into memory."""

    path: str
    position: int
    size: int


ResponsePart = Buffer | FileSpan


class Reply(msgspec.Struct):
    """A whole response frame with its length prefix, in parts, for one connection. An empty list of
    parts means that the oldest open request is done and gets no response (acks=0)."""

    connection: int
    parts: list[ResponsePart]
    mute_ms: int = 0
    """How long the connection is not read any more, because its client is over its quota."""
    is_authenticated: bool = False
    """The client has authenticated. From now on its requests may be as large as other clients'
    requests."""


class OutgoingMessage(msgspec.Struct):
    """Send a message to `target` (broker id, COORDINATOR, SUPERVISOR or a control connection).

    It is delivered at most once: it may be lost, and is dropped when the target does not exist.
    """

    target: int
    message: Message
    payload: Sequence[Buffer] = ()


class Turn:
    """Collects what a broker's or controller's state machine wants done in one pass of its event
    loop (a *turn*): disk operations, messages, replies, timers and traces. One object is reused for
    all turns."""

    __slots__ = (
        "acknowledgements", "appends", "before_writes", "clock", "closes", "disk", "long_turns",
        "now_ms", "number", "replies", "sends", "timers", "traces", "wall_ms",
    )  # fmt: skip

    def __init__(self) -> None:
        self.number = 0
        """Counts the turns, because several may have the same time."""
        self.now_ms = 0
        """Monotonic clock: for deadlines, leases and lag."""
        self.wall_ms = 0
        """What the cluster's clock shows: only for the ages of records, and timestamps."""
        self.clock = REAL_TIME
        """The cluster's clock, which says how `wall_ms` differs from the real time. It is kept for
        later turns."""
        self.long_turns: deque[tuple[int, int]] = deque(maxlen=EXCUSED_WAITS)
        """The beginning and the end of the last long turns, the newest first."""
        self.disk: list[DiskOperation] = []
        self.appends: dict[str, Append] = {}
        """The last append to each file, among the appends with which `disk` ends. One turn may
        write to thousands of logs."""
        self.before_writes: list[Callable[[], None]] = []
        """Callbacks that run just before the operations in `disk` are carried out. They fill in the
        content of files that several events have changed, so that it is encoded only once."""
        self.sends: list[OutgoingMessage] = []
        self.replies: list[Reply] = []
        self.acknowledgements: list[Acknowledgement] = []
        """The batches that `replies` acknowledge. The ledger gets them just before the replies are
        sent, so that a kill seldom comes in between."""
        self.closes: list[int] = []
        """Connections to close after their replies have been sent."""
        self.timers: list[tuple[int, Timer]] = []
        self.traces: list[Any] = []

    @property
    def real_ms(self) -> int:
        """The real time, as clients have it."""
        return self.wall_ms - self.clock.ahead_ms

    def set_clock(self, clock: ClusterClock) -> None:
        """Use `clock` as the cluster's clock from now on, and update `wall_ms` to what it shows."""
        self.wall_ms = self.real_ms + clock.ahead_ms
        self.clock = clock

    def add_own_waits(self, limit_ms: int) -> int:
        """Return a time limit that ends now, extended by the last long turns within it. The process
        could neither send nor receive during them."""
        for begin_ms, end_ms in self.long_turns:
            if end_ms <= self.now_ms - limit_ms:
                break
            limit_ms += end_ms - begin_ms
        return limit_ms

    def append_to_file(
        self, path: str, position: int, owner: AppendOwner, buffer: Buffer
    ) -> Append:
        """Add `buffer` at `position` of a file. If it continues the last append to this file, the
        two become one operation.

        Returns the operation that contains the buffer. Its owner may still empty it."""
        if not self.disk or type(self.disk[-1]) is not Append:
            self.appends = {}
        elif path in self.appends:
            operation = self.appends[path]
            if operation.position + operation.size == position:
                operation.buffers.append(buffer)
                operation.size += len(buffer)
                return operation
        operation = Append(path, position, owner, [buffer], len(buffer))
        self.appends[path] = operation
        self.disk.append(operation)
        return operation

    def rename_file(self, source: str, target: str) -> None:
        """Rename a file that replies of this turn may refer to. Replies are sent after the disk
        operations, so they are changed to refer to the new name."""
        for reply in self.replies:
            for part in reply.parts:
                if type(part) is FileSpan and part.path == source:
                    part.path = target
        self.disk.append(Rename(source, target))

    def send(self, target: int, message: Message, payload: Sequence[Buffer] = ()) -> None:
        self.sends.append(OutgoingMessage(target, message, payload))

    def reply(self, connection: int, parts: list[ResponsePart], mute_ms: int = 0) -> None:
        self.replies.append(Reply(connection, parts, mute_ms))

    def set_timer(self, delay_ms: int, timer: Timer) -> None:
        """Schedule `timer`, which is delivered as an event `delay_ms` from now."""
        self.timers.append((self.now_ms + delay_ms, timer))

    def call_later(self, delay_ms: int, call: Callable[[Turn], None]) -> None:
        """Call a function in a later turn of a broker. The call cannot be cancelled."""
        self.set_timer(delay_ms, CallDue(call))

    def set_aligned_timer(self, interval_ms: int, timer: Timer) -> None:
        """Schedule `timer` for the next multiple of `interval_ms`. Periodic tasks that do this wake
        an idle process together."""
        self.set_timer(interval_ms - self.now_ms % interval_ms, timer)

    def trace(self, trace: Any) -> None:
        self.traces.append(trace)

    def clear(self) -> None:
        self.disk.clear()
        self.appends.clear()
        self.before_writes.clear()
        self.sends.clear()
        self.replies.clear()
        self.acknowledgements.clear()
        self.closes.clear()
        self.timers.clear()
        self.traces.clear()


# --- the environment of a core ------------------------------------------------------------


class VolumeInfo(msgspec.Struct, frozen=True):
    """The file system on which a process keeps its files."""

    path: str
    """Absolute path of the directory that is the root of `Files`."""
    total_bytes: int
    """Size of the file system; -1 when it is unknown."""
    usable_bytes: int


class Files(Protocol):
    """Reading files: the only I/O that a core does itself. Paths are relative to a root."""

    def read(self, path: str, position: int, size: int) -> bytes:
        """Read up to `size` bytes; fewer at the end of the file, and b"" if it is missing."""
        ...

    def size(self, path: str) -> int:
        """Size in bytes; -1 when there is no such file."""
        ...

    def list(self, directory: str) -> list[str]:
        """Sorted names of the directory's entries; empty when there is no such directory."""
        ...

    def volume(self) -> VolumeInfo: ...


class World(Protocol):
    """The I/O that a broker's or controller's state machine does not do itself: clock, disk,
    network and timers. Real processes use pwritev, ZeroMQ and sendfile; the simulator and the tests
    keep everything in memory."""

    def clock(self) -> tuple[int, int]:
        """Return (monotonic ms, wall-clock ms)."""
        ...

    def perform(self, operation: DiskOperation) -> int:
        """Carry out one disk operation. Returns 0, or the errno of its failure. A `Sync` is
        only started here."""
        ...

    def send(self, sends: list[OutgoingMessage]) -> None: ...

    def reply(self, replies: list[Reply], closes: list[int]) -> None: ...

    def schedule(self, timers: list[tuple[int, Timer]]) -> None: ...

    def trace(self, traces: list[Any]) -> None: ...

    def release_buffers(self) -> None:
        """End the turn, so that buffers without references may be reused."""
        ...


class StateMachine(Protocol):
    """The state machine of a process. It takes events, does no I/O, and writes its output into a
    `Turn`."""

    def handle(self, event: Event, turn: Turn) -> None:
        """Process one event. Its disk operations are carried out before `after_writes` is
        called."""
        ...

    def after_writes(self, turn: Turn) -> None:
        """Act on the results of this turn's writes, which have all ended: raise high watermarks,
        push to followers, and respond to requests.

        When it adds more disk operations, it is called again after them.
        """
        ...

    def on_disk_failure(self, turn: Turn, operation: DiskOperation, errno: int) -> None:
        """Handle the failure of a disk operation other than an append."""
        ...


SETTLE_ROUNDS = 8
"""How often `after_writes` may ask for more disk operations in one turn; beyond that it is a
bug."""


def run_turn(core: StateMachine, events: Sequence[Event], turn: Turn, world: World) -> None:
    """Run one pass of the event loop: give all `events` to the state machine `core`, and let
    `world` carry out the disk operations, messages, replies and timers that result."""
    turn.number += 1
    turn.now_ms, real_ms = world.clock()
    turn.wall_ms = real_ms + turn.clock.ahead_ms
    handle = core.handle
    for event in events:
        handle(event, turn)
    for _ in range(SETTLE_ROUNDS):
        if turn.disk:
            _perform_disk_operations(core, turn, world)
        core.after_writes(turn)
        if not turn.disk:
            break
    else:
        raise AssertionError("a core never stopped asking for disk operations")
    if turn.traces:
        world.trace(turn.traces)
        turn.traces.clear()
    if turn.sends:
        world.send(turn.sends)
        turn.sends.clear()
    if turn.replies or turn.closes:
        for acknowledgement in turn.acknowledgements:
            acknowledgement.store()
        turn.acknowledgements.clear()
        world.reply(turn.replies, turn.closes)
        turn.replies.clear()
        turn.closes.clear()
    if turn.timers:
        world.schedule(turn.timers)
        turn.timers.clear()
    end_ms, _ = world.clock()
    if end_ms - turn.now_ms >= LONG_TURN_MS:
        turn.long_turns.appendleft((turn.now_ms, end_ms))
    world.release_buffers()


def _perform_disk_operations(core: StateMachine, turn: Turn, world: World) -> None:
    while turn.before_writes:
        turn.before_writes.pop()()
    operations = turn.disk
    turn.disk = []
    turn.appends = {}
    for operation in operations:
        errno = world.perform(operation)
        if type(operation) is Append:
            if errno:
                operation.owner.on_write_failed(turn, operation, errno)
            else:
                operation.owner.on_written(turn, operation)
        elif errno:
            core.on_disk_failure(turn, operation, errno)
