"""A controller and three brokers in one process, which notes the CPU time of each of their turns.

The clock moves only in `wait`, so no broker is fenced for being slow. The simulator's disk searches
all files in many operations, so this module has a plainer one.
"""

from __future__ import annotations

import heapq
import signal
import time
from collections import deque
from collections.abc import Sequence
from itertools import count
from random import Random
from typing import Any

from kcluster.basics.limits import LIMITS
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.config import Settings
from kcluster.core import turn as t
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.broker.periodic_tasks import TaskDue
from kcluster.core.controller.controller import ControllerCore
from kcluster.wire.apis import APIS
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import parse_response_header, request_frame
from kcluster.wire.codec.message import Message, decode
from kcluster.wire.security import Security

BROKERS = [1, 2, 3]
WALL_MS = 1_700_000_000_000
"""The real time at which the monotonic clock shows 0."""

TURN_MAX_S = 10
"""A turn is broken off after this CPU time."""


class TurnTooLongError(BaseException):
    """A turn was broken off, so the cluster cannot go on."""


class MemoryDisk:
    """Files in memory, by their directory and name."""

    def __init__(self) -> None:
        self._directories: dict[str, dict[str, bytes]] = {"": {}}

    def read(self, path: str, position: int, size: int) -> bytes:
        return (self._content(path) or b"")[position : position + size]

    def size(self, path: str) -> int:
        content = self._content(path)
        return -1 if content is None else len(content)

    def list(self, directory: str) -> list[str]:
        subdirectories = () if directory else filter(None, self._directories)
        return sorted([*self._directories.get(directory, ()), *subdirectories])

    def volume(self) -> t.VolumeInfo:
        return t.VolumeInfo("/memory", -1, -1)

    def perform(self, operation: t.DiskOperation) -> None:
        match operation:
            case t.Append(path, position, _, buffers):
                self._write(path, self.read(path, 0, position) + b"".join(buffers))
            case t.Replace(path, data):
                self._write(path, bytes(data))
            case t.Truncate(path, size):
                self._write(path, self.read(path, 0, size))
            case t.Rename(source, target) if source in self._directories:
                self._directories[target] = self._directories.pop(source)
            case t.Rename(source, target):
                self._write(target, self._content(source) or b"")
                self.perform(t.Delete(source))
            case t.Delete(path):
                directory, _, name = path.rpartition("/")
                self._directories.get(directory, {}).pop(name, None)
                self._directories.pop(path, None)

    def _content(self, path: str) -> bytes | None:
        directory, _, name = path.rpartition("/")
        return self._directories.get(directory, {}).get(name)

    def _write(self, path: str, content: bytes) -> None:
        directory, _, name = path.rpartition("/")
        self._directories.setdefault(directory, {})[name] = content


class Server:
    """One incarnation of a broker or the controller, and the `World` of its state machine."""

    def __init__(
        self, cluster: TimedCluster, id: int, incarnation: int, core: t.StateMachine
    ) -> None:
        self.id = id
        self.incarnation = incarnation
        self.core: Any = core
        self.turn = t.Turn()
        self.syncs: list[t.Event] = []
        self._cluster = cluster

    def clock(self) -> tuple[int, int]:
        return self._cluster.now_ms, WALL_MS + self._cluster.now_ms

    def perform(self, operation: t.DiskOperation) -> int:
        if isinstance(operation, t.Sync):
            self.syncs.append(t.SyncCompleted(operation.path, operation.token))
        else:
            self._cluster.disks[self.id].perform(operation)
        return 0

    def send(self, sends: list[t.OutgoingMessage]) -> None:
        for send in sends:
            envelope = bus.Envelope(self.id, self.incarnation, send.target, 0, send.message)
            payload = [bytes(frame) for frame in send.payload]
            self._cluster.messages.append((bus.encode(envelope), payload))

    def reply(self, replies: list[t.Reply], closes: list[int]) -> None:
        assert not closes, "a broker has refused a request"
        for reply in replies:
            self._cluster.responses[reply.connection] = b"".join(map(self._read, reply.parts))

    def _read(self, part: t.ResponsePart) -> t.Buffer:
        if isinstance(part, t.FileSpan):
            return self._cluster.disks[self.id].read(part.path, part.position, part.size)
        return part

    def schedule(self, timers: list[tuple[int, t.Timer]]) -> None:
        for due_ms, timer in timers:
            heapq.heappush(self._cluster.timers, (due_ms, next(self._cluster.numbers), self, timer))

    def trace(self, traces: list[Any]) -> None:
        pass

    def release_buffers(self) -> None:
        pass


class TimedCluster:
    def __init__(self, settings: dict[str, str]) -> None:
        self.now_ms = 1_000_000
        self.numbers = count(1)
        self.disks = {id: MemoryDisk() for id in (COORDINATOR, *BROKERS)}
        self.servers: dict[int, Server] = {}
        self.messages: deque[tuple[bytes, list[bytes]]] = deque()
        self.timers: list[tuple[int, int, Server, t.Timer]] = []
        self.responses: dict[int, bytes] = {}
        """The response frame on each connection."""
        self.longest_s: dict[str, float] = {}
        """The longest turn for each kind of server and event, such as "broker Fetch"."""
        self._settings = settings
        signal.signal(signal.SIGPROF, _break_off)
        for id in self.disks:
            self.start(id)
        self.wait(1000)

    def start(self, id: int, restart: str = "clean") -> None:
        incarnation = next(self.numbers)
        settings = Settings(self._settings)
        core: ControllerCore | BrokerCore
        if id == COORDINATOR:
            core = ControllerCore(incarnation, self.disks[id], settings, Random(0), BROKERS)
        else:
            core = BrokerCore(
                broker_id=id,
                incarnation=incarnation,
                host="127.0.0.1",
                port=9090 + id,
                endpoint=f"ipc://{id}",
                files=self.disks[id],
                settings=settings,
                random=Random(id),
                restart=restart,
            )
            core.state.security = Security(has_acls=True)
        self.servers[id] = Server(self, id, incarnation, core)
        self._run(self.servers[id], "start", [])

    def kill(self, id: int) -> None:
        """End a process, and tell the others."""
        self.tell(bus.Died(id, self.servers.pop(id).incarnation), *self.servers)

    def tell(self, message: bus.Message, *targets: int) -> None:
        """Send a message of the supervisor, and carry out all that follows at once."""
        for target in targets:
            self.messages.append((bus.encode(bus.Envelope(SUPERVISOR, 0, target, 0, message)), []))
        self.wait(0)

    def send(
        self, request: Message, *, version: int | None = None, user: str = "admin", broker: int = 1
    ) -> int:
        """Let a broker take a request, by default in its latest version. Returns the number of its
        connection."""
        api = APIS[request.KEY]
        version = api.versions.high if version is None else version
        frame = bytearray(b"".join(request_frame(request, version, 1, "measure")))
        connection = next(self.numbers)
        origin = t.RequestOrigin(client="127.0.0.1", local="127.0.0.1", user=user)
        event = t.Request(connection, memoryview(frame)[4:], origin)
        self._run(self.servers[broker], api.name, [event])
        return connection

    def ask(
        self, request: Message, *, version: int | None = None, user: str = "admin", broker: int = 1
    ) -> Any:
        """Send a request, let time pass until it has a response, and return the response."""
        api = APIS[request.KEY]
        version = api.versions.high if version is None else version
        connection = self.send(request, version=version, user=user, broker=broker)
        self.wait(0)
        while connection not in self.responses:
            self.wait(10)
        frame = self.responses.pop(connection)[4:]
        self._run(self.servers[broker], "ConnectionClosed", [t.ConnectionClosed(connection)])
        _, position = parse_response_header(frame, api.key, version)
        return decode(api.response_class, frame, version, position, max_objects=len(frame))

    def wait(self, ms: int) -> None:
        """Deliver messages and fire timers until `ms` have passed."""
        end_ms = self.now_ms + ms
        while True:
            if self.messages:
                self._deliver(*self.messages.popleft())
            elif self.timers and self.timers[0][0] <= end_ms:
                due_ms, _, server, timer = heapq.heappop(self.timers)
                self.now_ms = max(self.now_ms, due_ms)
                if self.servers.get(server.id) is server:
                    self._run(server, _timer_name(timer), [timer])
            else:
                self.now_ms = end_ms
                return

    def _deliver(self, encoded: bytes, payload: list[bytes]) -> None:
        envelope = bus.decode(encoded)
        server = self.servers.get(envelope.target)
        if server is not None:
            message = envelope.message
            event = t.MessageReceived(envelope.source, envelope.source_epoch, message, payload)
            self._run(server, _message_name(message, payload), [event])

    def _run(self, server: Server, name: str, events: Sequence[t.Event]) -> None:
        """Run one turn, and then the turns in which its syncs end."""
        self._time_turn(server, name, events)
        while server.syncs:
            completed = server.syncs[: LIMITS.events_per_turn]
            del server.syncs[: LIMITS.events_per_turn]
            self._time_turn(server, "SyncCompleted", completed)

    def _time_turn(self, server: Server, name: str, events: Sequence[t.Event]) -> None:
        name = f"{'controller' if server.id == COORDINATOR else 'broker'} {name}"
        signal.setitimer(signal.ITIMER_PROF, TURN_MAX_S)
        began_s = time.thread_time()
        try:
            t.run_turn(server.core, events, server.turn, server)
        finally:
            took_s = time.thread_time() - began_s
            signal.setitimer(signal.ITIMER_PROF, 0)
            self.longest_s[name] = max(took_s, self.longest_s.get(name, 0))


def _break_off(*_: object) -> None:
    raise TurnTooLongError


def _timer_name(timer: t.Timer) -> str:
    if isinstance(timer, TaskDue):
        return f"TaskDue {timer.task.__name__.lstrip('_')}"
    if isinstance(timer, t.CallDue):
        return getattr(timer.call, "func", timer.call).__name__  # A partial has no name.
    return type(timer).__name__


def _message_name(message: bus.Message, payload: list[bytes]) -> str:
    """Return the name of a message, or that of the API whose request it carries."""
    if isinstance(message, bus.Forward):
        return APIS[message.api_key].name
    if isinstance(message, bus.KafkaRequest):
        return APIS[int.from_bytes(payload[0][:2], "big")].name
    return type(message).__name__
