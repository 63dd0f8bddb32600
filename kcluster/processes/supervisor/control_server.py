"""Receives the commands of clients over ZeroMQ, and sends the responses.

    DEALER [number, command] --> ROUTER --> CommandHandler --> [number, response]

Clients can also follow the events of the cluster, or watch its processes, for as long as they renew
their lease.
"""

from __future__ import annotations

import asyncio
import contextlib
import traceback
from collections.abc import Sequence

import msgspec
import zmq

from kcluster.basics.limits import LIMITS
from kcluster.processes.supervisor.commands import CommandHandler
from kcluster.wire.bus import control as c
from kcluster.wire.bus.events import ClusterEvent
from kcluster.world.bus import endpoint_exists
from kcluster.world.bus_admission import BusAdmission

COMMAND_BYTES_MAX = 1 << 20

_DECODE_ERRORS = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
FOLLOWERS_MAX = 64
LEASE_MS_MAX = 60_000
WATCH_MS_MIN = 100

PROCESS_EVENT_TYPES = ("process", "chaos")
"""Types of events after which the state of a process may have changed."""

STARTS = c.Start | c.Restart | c.Heal | c.AddBroker | c.RestoreSnapshot
WORKING_S = 0.5
"""How often a client that waits for a start receives the progress of the brokers."""


class _Subscriber(msgspec.Struct):
    """A client that follows events or watches processes."""

    number: int
    """The number of its request."""
    until_s: float
    """When its lease ends, by the clock of the event loop."""
    interval_s: float = 0.0
    """How often a watcher receives the state of the processes."""


class ControlServer:
    """Serves the supervisor's ROUTER socket on the event loop."""

    def __init__(
        self, endpoint: str, commands: CommandHandler, loop: asyncio.AbstractEventLoop
    ) -> None:
        self._context = zmq.Context()
        self._socket = self._context.socket(zmq.ROUTER)
        self._socket.setsockopt(zmq.LINGER, 500)
        self._socket.setsockopt(zmq.MAXMSGSIZE, COMMAND_BYTES_MAX)
        self._socket.setsockopt(zmq.SNDHWM, LIMITS.send_queue_max)
        self._admission = BusAdmission(self._socket, loop)
        self._socket.bind(endpoint)
        self.endpoint = endpoint
        self._commands = commands
        self._loop = loop
        self._tasks: set[asyncio.Task[None]] = set()
        self._followers: dict[bytes, _Subscriber] = {}
        self._watchers: dict[bytes, _Subscriber] = {}
        self._watch_handle: asyncio.TimerHandle | None = None
        commands.on_events = self._send_events
        self._decoder = msgspec.msgpack.Decoder(c.NumberedRequest)
        self._encoder = msgspec.msgpack.Encoder()
        self._fd: int = self._socket.getsockopt(zmq.FD)  # type: ignore[assignment]
        loop.add_reader(self._fd, self._drain_socket)
        loop.call_soon(self._drain_socket)

    def close(self) -> None:
        """Close the socket. The event loop runs a moment longer, so a command may still end.

        Its client gets no response, and notices that the supervisor has exited."""
        if self._watch_handle is not None:
            self._watch_handle.cancel()
        self._loop.remove_reader(self._fd)
        self._admission.close()
        self._socket.close()
        self._context.term()

    def bind_again(self) -> None:
        """Bind the socket again if its file was deleted, as `Bus.rebind_if_socket_deleted` does."""
        if not endpoint_exists(self.endpoint):
            self._socket.bind(self.endpoint)

    def _drain_socket(self) -> None:
        """Receive and dispatch all waiting requests.

        No request may be left, because ZeroMQ's file descriptor signals only changes, not that
        messages are waiting."""
        if self._socket.closed:
            return
        while int(self._socket.getsockopt(zmq.EVENTS)) & zmq.POLLIN:
            identity, *frames = self._socket.recv_multipart(zmq.NOBLOCK)
            try:
                request = self._decoder.decode(frames[-1] if frames else b"")
            except _DECODE_ERRORS as error:
                self._refuse_invalid_request(identity, frames[-1] if frames else b"", error)
                continue
            if isinstance(request.command, c.Follow):
                self._subscribe_to_events(identity, request.number, request.command)
            elif isinstance(request.command, c.Watch):
                self._subscribe_to_status(identity, request.number, request.command)
            else:
                task = self._loop.create_task(self._handle_request(identity, request))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)

    def _refuse_invalid_request(self, identity: bytes, frame: bytes, error: Exception) -> None:
        """Tell a client why its command cannot be decoded, so that it does not wait for a timeout.

        A frame without a request number is not from a client of kcluster, and is ignored."""
        with contextlib.suppress(*_DECODE_ERRORS):
            number, _ = msgspec.msgpack.decode(frame, type=tuple[int, msgspec.Raw])
            refusal = c.Refused(c.INVALID_COMMAND, str(error)[:200])
            self._send_response(identity, number, refusal)

    def _subscribe_to_events(self, identity: bytes, number: int, command: c.Follow) -> None:
        """Subscribe a client to cluster events, or renew its subscription, and send it the events
        that it has missed."""
        if identity not in self._followers and len(self._followers) >= FOLLOWERS_MAX:
            self._send_response(identity, number, c.Refused("too many clients follow the events"))
            return
        until_s = self._loop.time() + min(command.lease_ms, LEASE_MS_MAX) / 1000
        self._followers[identity] = _Subscriber(number, until_s)
        missed = self._commands.events_after(command.after) if command.after >= 0 else []
        self._send_response(identity, number, c.NewEvents(missed))

    def _send_events(self, events: Sequence[ClusterEvent]) -> None:
        self._broadcast(self._followers, c.NewEvents(list(events)))
        if self._watchers and any(event.type in PROCESS_EVENT_TYPES for event in events):
            # Notify the watchers later, because the change that caused the event is still being
            # carried out.
            self._loop.call_soon(self._broadcast_status)

    def _subscribe_to_status(self, identity: bytes, number: int, command: c.Watch) -> None:
        """Subscribe a client to the state of the processes, or renew its subscription.

        A new subscriber gets the current state at once."""
        watcher = self._watchers.get(identity)
        if watcher is None and len(self._watchers) >= FOLLOWERS_MAX:
            self._send_response(identity, number, c.Refused("too many clients watch the processes"))
            return
        until_s = self._loop.time() + min(command.lease_ms, LEASE_MS_MAX) / 1000
        interval_s = max(command.interval_ms, WATCH_MS_MIN) / 1000
        self._watchers[identity] = _Subscriber(number, until_s, interval_s)
        if watcher is None or watcher.number != number:
            self._send_response(identity, number, self._commands.describe())
        self._schedule_status()

    def _on_status_timer(self) -> None:
        """Send the state of the processes to all watchers, and schedule the next update."""
        self._watch_handle = None
        self._commands.installation.start_check_if_due()
        self._broadcast_status()  # It also reads requests, and a renewal schedules the update.
        self._schedule_status()

    def _schedule_status(self) -> None:
        if self._watchers and self._watch_handle is None:
            interval_s = min(watcher.interval_s for watcher in self._watchers.values())
            self._watch_handle = self._loop.call_later(interval_s, self._on_status_timer)

    def _broadcast_status(self) -> None:
        if self._watchers:
            self._broadcast(self._watchers, self._commands.describe())

    def _broadcast(self, subscribers: dict[bytes, _Subscriber], response: c.Response) -> None:
        """Send `response` to all subscribers whose leases have not expired, and remove the
        others."""
        if not subscribers:
            return
        now_s = self._loop.time()
        for identity, subscriber in list(subscribers.items()):
            if subscriber.until_s < now_s:
                del subscribers[identity]
            else:
                self._send_response(identity, subscriber.number, response)
        self._drain_socket()

    def _send_response(self, identity: bytes, number: int, response: c.Response) -> None:
        """Send a response. It is dropped when the client has ended or does not read."""
        if self._socket.closed:
            return
        frames = [identity, self._encoder.encode(c.NumberedResponse(number, response))]
        with contextlib.suppress(zmq.Again):
            self._socket.send_multipart(frames, zmq.NOBLOCK)

    async def _send_startup_progress(self, identity: bytes, number: int) -> None:
        """Send the progress of brokers to a client that waits for a start, until cancelled."""
        while True:
            await asyncio.sleep(WORKING_S)
            progress = self._commands.startup_progress()
            if progress.recoveries or progress.sessions_left_ms:
                self._send_response(identity, number, progress)
                self._drain_socket()

    async def _handle_request(self, identity: bytes, request: c.NumberedRequest) -> None:
        progress_task = None
        if isinstance(request.command, STARTS):
            progress_task = self._loop.create_task(
                self._send_startup_progress(identity, request.number)
            )
        try:
            response = await self._commands.execute(request.command)
        except Exception as error:
            # The client waits for a response, and the cluster keeps running.
            traceback.print_exc()
            response = c.Refused(
                f"an error in the supervisor stopped the command {type(request.command).__name__}",
                f"{type(error).__name__}: {error}",
                "kcluster logs supervisor",
            )
        finally:
            if progress_task is not None:
                progress_task.cancel()
        self._send_response(identity, request.number, response)
        # Sending resets the descriptor, so messages that arrived in the meantime are read here.
        self._drain_socket()
