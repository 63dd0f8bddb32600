"""Sends requests to the supervisor and to the server processes of a running cluster.

    ControlClient  DEALER -> supervisor's ROUTER     commands of `wire/bus/control.py`
    BusClient      DEALER -> inbox of one server     a bus message and its response

The command line, the library and tests use it. All methods are synchronous and have a timeout.
Produce and fetch requests do not go through this module. Both classes can be used in a forked child
process: they connect again there.
"""

from __future__ import annotations

import itertools
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from typing import Any, Final, Self

import msgspec
import zmq

from kcluster.basics import clock, open_files
from kcluster.basics.forks import notify_if_forked, watch_for_fork
from kcluster.basics.limits import LIMITS
from kcluster.basics.process_ids import COORDINATOR
from kcluster.errors import NotRunning, TimedOut, UsageError
from kcluster.supervisor_client.deletion import DeletionPermit
from kcluster.supervisor_client.process_commands import describe_pending_kills
from kcluster.wire.bus import control as c
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.losses import NO_LEDGER, FindLosses, LedgerReport

RESPONSE_MS = 5_000
"""The default timeout of a request. Commands that take longer have their own timeouts."""

LEDGER_MS = 60_000
"""The timeout of `find_losses`. A ledger at its size limit takes several seconds."""

WIPE_MS = 60_000
"""How long the supervisor may take to empty the directories of brokers."""

SLACK_MS = 2_000
"""How much longer the client waits than the timeout that the supervisor applies to a command."""

CHECK_MS = 250
"""How often a client that waits for a response checks that the supervisor still responds."""

SILENT_S = 10
"""A supervisor that has sent nothing for this long counts as hung, even if its command may take
longer."""

RECONNECT_MS = 20

SOCKET_DESCRIPTORS = 2
"""A ZeroMQ socket has a descriptor for its mailbox, and one for its connection."""

FOLLOW_AGAIN_S = 2.0
"""How often a client that follows events renews its request. After three times without a response,
it assumes that the supervisor does not run."""


class ControlTimeout(TimedOut):
    """The supervisor did not respond in time."""


class SupervisorSuspended(ControlTimeout):
    """The supervisor's process is stopped (SIGSTOP) and may continue at any time."""


class SupervisorExited(NotRunning):
    """The supervisor has exited, so it is useless to repeat the request."""


class ZmqContextWithoutFinalizer(zmq.Context[zmq.Socket[bytes]]):
    """A ZeroMQ context that a program may forget to close.

    The finalizer of `zmq.Context` waits until all its sockets are closed. When the garbage
    collector frees a reference cycle, it may finalize the context before its sockets. That wait
    would never end, and would stop whichever thread runs the garbage collector."""

    def __del__(self) -> None:
        pass

    def socket(self, *arguments: Any, **options: Any) -> zmq.Socket[bytes]:
        """Create a socket. Raises UsageError when the process is about to run out of descriptors,
        where libzmq would abort it, or try to connect forever."""
        if not open_files.count_fitting(1, SOCKET_DESCRIPTORS):
            raise open_files.exhausted_error()
        return super().socket(*arguments, **options)


class ZmqClient:
    """The base class of clients that own a ZeroMQ context.

    Use a client as a context manager, or close it."""

    _context: ZmqContextWithoutFinalizer

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._context.destroy(linger=0)


def running_brokers(states: Iterable[bus.ProcessState]) -> list[bus.ProcessState]:
    return [state for state in states if state.id != COORDINATOR and state.state == "running"]


def make_dealer(context: zmq.Context[Any], endpoint: str) -> zmq.Socket[bytes]:
    socket: zmq.Socket[bytes] = context.socket(zmq.DEALER)
    socket.setsockopt(zmq.LINGER, 0)
    socket.setsockopt(zmq.RECONNECT_IVL, RECONNECT_MS)
    socket.setsockopt(zmq.MAXMSGSIZE, LIMITS.bus_message_bytes)
    socket.setsockopt(zmq.SNDHWM, LIMITS.send_queue_max)
    socket.connect(endpoint)
    return socket


RESPONSES: Final = msgspec.msgpack.Decoder(c.NumberedResponse)
"""The decoder of responses. It is created at import time, because msgspec 0.22 may crash when two
threads create the first decoder of a type at the same time."""


class ControlClient(ZmqClient):
    """A connection to one supervisor.

    Several threads can send commands; each waits until the commands of the others have their
    responses."""

    def __init__(
        self,
        endpoint: str,
        name: str = "",
        supervisor_pid: int | None = None,
        lock_holder: Callable[[], int | None] | None = None,
    ) -> None:
        """Create a client for the supervisor at the ZeroMQ address `endpoint`.

        With `supervisor_pid`, the client notices at once when that process is stopped (SIGSTOP).
        The function `lock_holder` returns None when the supervisor has exited; requests then raise
        SupervisorExited."""
        self._holder = lock_holder
        self.name = name
        self._pid = supervisor_pid or 0
        self._endpoint = endpoint
        self._context = ZmqContextWithoutFinalizer()
        self._lock = threading.RLock()
        self._numbers = itertools.count(1)
        self._encoder = msgspec.msgpack.Encoder()
        self.on_working: Callable[[c.Working], None] = lambda working: None
        """Called twice a second while a command waits for brokers that are slow to start."""
        watch_for_fork(self)

    @cached_property
    def _socket(self) -> zmq.Socket[bytes]:
        return make_dealer(self._context, self._endpoint)

    def _after_fork_in_child(self) -> None:
        self._context = ZmqContextWithoutFinalizer()
        self._lock = threading.RLock()
        vars(self).pop("_socket", None)

    def describe(self, *, waits_for_packages: bool = False) -> c.Description:
        """Return the state of the cluster."""
        response = self._request(c.Describe(waits_for_packages), RESPONSE_MS)
        assert isinstance(response, c.Description)
        return response

    def process_states(self) -> list[bus.ProcessState]:
        """Return the states of all server processes, the coordinator first."""
        return [info.state for info in self.describe().processes]

    def run_command(self, command: c.OrdinaryCommand, timeout_ms: int = RESPONSE_MS) -> c.Done:
        """Have the supervisor carry out the command.

        Raises UsageError if it refuses, and ControlTimeout when it does not respond."""
        own_ms: int = getattr(command, "timeout_ms", 0)
        if isinstance(command, c.Restart | c.Heal):
            own_ms *= 2  # once for the stop of brokers, and once for their start
        response = self._request(command, max(timeout_ms, own_ms + SLACK_MS))
        assert isinstance(response, c.Done)
        return response

    def restore_snapshot(self, permit: DeletionPermit, command: c.RestoreSnapshot) -> c.Done:
        """Have the supervisor replace the cluster's data by a snapshot. This works as `run_command`
        does, but the caller has to show a permit."""
        response = self._request(command, command.timeout_ms + SLACK_MS)
        assert isinstance(response, c.Done)
        return response

    def kill_and_wipe(self, permit: DeletionPermit, kill: c.Kill) -> c.Done:
        """Have the supervisor kill brokers and empty their directories. This works as `run_command`
        does, but the caller has to show a permit."""
        try:
            response = self._request(c.KillAndWipe(kill), kill.timeout_ms + WIPE_MS)
        except UsageError as error:
            if error.what != c.INVALID_COMMAND:
                raise
            raise UsageError(
                "no broker was killed or wiped",
                f"cluster {self.name} was started by an older kcluster, which cannot wipe a broker",
                f"kcluster down -c {self.name} && kcluster up -d -c {self.name}",
            ) from None
        assert isinstance(response, c.Done)
        return response

    def advance_clock(self, command: c.AdvanceClock) -> c.ClockAdvanced:
        """Have the supervisor move the cluster's clock forward.

        This works as `run_command` does, but the response has another type."""
        response = self._request(command, command.timeout_ms + SLACK_MS)
        assert isinstance(response, c.ClockAdvanced)
        return response

    def find_losses(self) -> LedgerReport:
        """Have the supervisor read its whole ledger, and return what that says."""
        if self.describe().unknown_losses == NO_LEDGER:
            return LedgerReport(begun_ns=0, unknown=NO_LEDGER)
        response = self._request(FindLosses(), LEDGER_MS)
        assert isinstance(response, LedgerReport)
        return response

    def follow_events(self, after: int, patience_ms: int) -> Iterator[list[ClusterEvent]]:
        """Yield events as they occur, beginning after the sequence number `after`, or with the next
        event when it is -1.

        Yields an empty list when the supervisor has confirmed the request, and after each
        `patience_ms` without events. Do not send other requests at the same time. Raises
        NotRunning when the supervisor does not respond any more."""
        number = next(self._numbers)
        sent_at = 0.0
        received_at = clock.monotonic()
        is_begun = False
        while True:
            now = clock.monotonic()
            if now - sent_at > 2 * FOLLOW_AGAIN_S + 1:
                received_at = now  # The caller has not read for a while, so nobody was asked.
            if now - sent_at > FOLLOW_AGAIN_S:
                self._send(number, c.Follow(after))
                sent_at = now
            silent_s = now - received_at
            if silent_s > 3 * FOLLOW_AGAIN_S or (silent_s > 1 and _is_suspended(self._pid)):
                raise supervisor_lost_error(self.name, self._pid)
            if not self._socket.poll(min(patience_ms, int(FOLLOW_AGAIN_S * 1000))):
                yield []
                continue
            envelope = RESPONSES.decode(self._socket.recv())
            if envelope.number != number:
                continue
            response = envelope.answer
            if isinstance(response, c.Refused):
                raise response.to_error()
            assert isinstance(response, c.NewEvents)
            received_at = clock.monotonic()
            new_events = [event for event in response.events if event.seq > after]
            if new_events:
                after = new_events[-1].seq
            if new_events or not is_begun:
                is_begun = True
                yield new_events

    def _request(self, command: c.Command, timeout_ms: int) -> c.Response:
        notify_if_forked()
        with self._lock:
            return self._send_and_receive(command, timeout_ms)

    def _send(self, number: int, command: c.Command) -> None:
        self._socket.send(self._encoder.encode(c.NumberedRequest(number, command)))

    def _send_and_receive(self, command: c.Command, timeout_ms: int) -> c.Response:
        self._check_running()
        number = next(self._numbers)
        self._send(number, command)
        received_at = clock.monotonic()
        deadline = received_at + timeout_ms / 1000
        pending_kills = ""
        while True:
            left_ms = (deadline - clock.monotonic()) * 1000
            until_check_ms = min(int(left_ms) + 1, CHECK_MS)
            if not self._socket.poll(max(0, until_check_ms)):
                self._check_running()
                silent_s = clock.monotonic() - received_at
                is_late = left_ms <= 0
                if silent_s > SILENT_S or (is_late and silent_s >= 1) or _is_suspended(self._pid):
                    raise no_response_error(self.name, self._pid)
                if is_late:
                    raise self._command_timeout_error(timeout_ms, pending_kills)
                # While the supervisor carries out a long command, it still responds to this
                # command.
                self._send(next(self._numbers), c.Describe())
                continue
            received_at = clock.monotonic()
            envelope = RESPONSES.decode(self._socket.recv())
            if envelope.number != number:
                if isinstance(envelope.answer, c.Description):
                    pending_kills = describe_pending_kills(envelope.answer)
                continue
            if isinstance(envelope.answer, c.Refused):
                raise envelope.answer.to_error()
            if not isinstance(envelope.answer, c.Working):
                return envelope.answer
            deadline = clock.monotonic() + timeout_ms / 1000
            self.on_working(envelope.answer)

    def _check_running(self) -> None:
        if self._holder is not None and self._holder() is None:
            what = f"cluster {self.name} is not running"
            raise SupervisorExited(
                what, "its supervisor has exited", f"kcluster up -c {self.name}"
            ).suggesting_start()

    def _command_timeout_error(self, timeout_ms: int, cause: str) -> ControlTimeout:
        what = f"the supervisor of cluster {self.name} has not finished in {timeout_ms} ms"
        why = cause or "it is responding, but the command needs more time"
        return ControlTimeout(what, why, f"kcluster status -c {self.name}")


def no_response_error(name: str, supervisor_pid: int) -> ControlTimeout:
    """Build the error for a supervisor that does not respond, because it hangs or has exited."""
    process = f"pid {supervisor_pid}" if supervisor_pid else "its process"
    error = ControlTimeout
    why = f"{process} hangs, is very busy, or has exited"
    if _is_suspended(supervisor_pid):
        error = SupervisorSuspended
        why = f"{process} is stopped; kill -CONT {supervisor_pid} resumes it"
    what = f"the supervisor of cluster {name} does not respond"
    return error(what, why, f"kcluster down --force -c {name}")


def supervisor_lost_error(name: str, supervisor_pid: int) -> NotRunning:
    """Build the error for a supervisor that has stopped responding while a client follows its
    events. No request has timed out then, so the cluster counts as not running."""
    error = no_response_error(name, supervisor_pid)
    return NotRunning(error.what, error.why, error.hint)


def _is_suspended(pid: int) -> bool:
    from kcluster.world import process_table  # noqa: PLC0415 - only an error needs it

    return pid > 0 and process_table.is_suspended(pid)


WARN_AFTER_MS = 2_000
"""After this time without a response, a warning is logged."""


def _warn_no_response(processes: Iterable[bus.ProcessState]) -> None:
    """Log which processes have not responded."""
    import logging  # noqa: PLC0415 - takes 5 ms, and is rarely needed

    ids = ", ".join(f"broker {process.id}" for process in processes)
    logging.getLogger("kcluster.client").warning("still waiting: %s has not responded", ids)


class BusClient(ZmqClient):
    """Connections to any number of server processes, which receive requests at the same time."""

    def __init__(self) -> None:
        self._context = ZmqContextWithoutFinalizer()
        self._sockets: dict[tuple[int, int], zmq.Socket[bytes]] = {}
        """The socket for each (process id, incarnation). Each start of a process is a new
        incarnation, with its own address."""
        self._numbers = itertools.count(1)
        watch_for_fork(self)

    def _after_fork_in_child(self) -> None:
        self._context = ZmqContextWithoutFinalizer()
        self._sockets = {}

    def disconnect(self, process: bus.ProcessState) -> None:
        """Close the connection to a process.

        The next request opens a new connection, whose responses do not wait behind the responses to
        earlier requests."""
        socket = self._sockets.pop((process.id, process.incarnation), None)
        if socket is not None:
            socket.close(linger=0)

    def request_all(
        self,
        processes: Sequence[bus.ProcessState],
        make_request: Callable[[int], bus.Message],
        timeout_ms: int = RESPONSE_MS,
        payload: Sequence[bytes] = (),
    ) -> dict[int, tuple[bus.Message, list[bytes]]]:
        """Send the message `make_request(number)` to each process, and return the responses by
        process id. Processes that do not respond in time are left out. A response with another
        `request` number belongs to an earlier request and is dropped."""
        notify_if_forked()
        number = next(self._numbers)
        poller = zmq.Poller()
        waiting: dict[zmq.Socket[bytes], bus.ProcessState] = {}
        for process in processes:
            if not process.endpoint:
                continue
            socket = self._socket_for(process)
            envelope = bus.Envelope(0, 0, process.id, process.incarnation, make_request(number))
            socket.send_multipart([bus.encode(envelope), *payload])
            poller.register(socket, zmq.POLLIN)
            waiting[socket] = process
        responses: dict[int, tuple[bus.Message, list[bytes]]] = {}
        start_s = clock.monotonic()
        has_warned = False
        while waiting:
            waited_ms = (clock.monotonic() - start_s) * 1000
            if waited_ms >= timeout_ms:
                break
            if waited_ms >= WARN_AFTER_MS and not has_warned:
                has_warned = True
                _warn_no_response(waiting.values())
            until_ms = timeout_ms if has_warned else min(timeout_ms, WARN_AFTER_MS)
            for socket, _ in poller.poll(int(until_ms - waited_ms) + 1):
                head, *rest = socket.recv_multipart()
                message = bus.decode(head).message
                if getattr(message, "request", number) != number:
                    continue
                responses[waiting.pop(socket).id] = (message, rest)
                poller.unregister(socket)
        return responses

    def _socket_for(self, process: bus.ProcessState) -> zmq.Socket[bytes]:
        key = (process.id, process.incarnation)
        if key not in self._sockets:
            # ZeroMQ would dial the address of an earlier incarnation for ever.
            for earlier in [known for known in self._sockets if known[0] == process.id]:
                self._sockets.pop(earlier).close(linger=0)
            self._sockets[key] = make_dealer(self._context, process.endpoint)
        return self._sockets[key]
