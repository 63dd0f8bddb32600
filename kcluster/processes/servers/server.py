"""The common part of all server processes, from their fork or exec to their exit.

    set_up_process  sets up session, signals and file limits; the process exits with the supervisor
    ServerRuntime   locks the data directory, opens the bus, and runs the core until it has stopped
    run_server      runs both, and turns errors into an exit code

The supervisor passes all arguments as one `ServerArguments`. The process then reports the address
of its inbox (`Bound`), that it is ready (`Ready`), and why it cannot go on (`Failed`).
"""

from __future__ import annotations

import io
import logging
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Protocol

import msgspec

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.config.settings import Settings
from kcluster.core import traces
from kcluster.core.traces import Trace
from kcluster.core.turn import Event, MessageReceived, OutgoingMessage, StateMachine, Turn
from kcluster.errors import KclusterError, UsageError
from kcluster.processes.datadir.small_files import acquire_lock_file, make_private
from kcluster.processes.inherited_state import reset_signals
from kcluster.processes.supervisor.server_process import EXIT_REFUSED
from kcluster.wire.bus.faults import FaultsSet, SetFaults
from kcluster.wire.bus.servers import Bound, Failed, ProcessState, Recovering, Stop, Traced
from kcluster.wire.security import Security
from kcluster.world import platform
from kcluster.world.bus import Bus
from kcluster.world.disk import RealDisk
from kcluster.world.durable_files import make_directory
from kcluster.world.epoll_loop import new_loop
from kcluster.world.faulty_disk import FaultyDisk
from kcluster.world.synced_sizes import SYNCED_FILE
from kcluster.world.tcp.acceptor import ListenAddress
from kcluster.world.trace_log import TraceLog
from kcluster.world.turn_driver import EXIT_BUG, TurnDriver
from kcluster.world.world import RealWorld

FAULT_INJECTION = "fault.injection.enable"

PARENT_POLL_S = 0.5
"""How often a process checks that its parent still runs, on systems that do not signal that."""

LAST_MESSAGES_MS = 200
"""How long a process that has failed waits until its last messages are sent."""


class ServerArguments(msgspec.Struct, frozen=True, kw_only=True):
    """All arguments of a server process."""

    id: int
    """Broker id, COORDINATOR or REGISTRY. A compactor has the id of its broker."""
    incarnation: int
    data_dir: str
    log_path: str
    endpoint: str
    supervisor: ProcessState
    binds: list[ListenAddress] = []
    """The sockets on which a broker accepts Kafka clients."""
    port: int = 0
    """The port of its first listener."""
    advertise: str = ""
    """The host name with which a broker registers, for clients on this machine."""
    rack: str = ""
    """The rack of a broker; empty when it has none."""
    options: dict[str, str] = {}
    expected_brokers: list[int] = []
    cluster_id: str = ""
    """The id that the coordinator gives the cluster. Empty when it keeps its present id."""
    security: Security = Security()
    security_dir: str = ""
    """The directory with the certificates and keys of the cluster."""
    ledger_path: str = ""
    """The file of a broker's ledger, which the supervisor has created."""
    follows_silent_end: bool = False
    """Whether an earlier incarnation died without the controller being told, so that its session
    may not have expired yet."""
    is_ephemeral: bool = False
    """Whether the cluster's data are deleted when it stops."""
    parent: int = 0
    """The pid of the parent process. The server exits when its parent does."""
    is_portable: bool = False
    """Whether to use the fall-backs for systems other than Linux. True on those systems, and in
    tests."""


def set_up_process(arguments: ServerArguments) -> None:
    """Set up a new process. Must be called before anything else."""
    platform.detach_from_terminal()
    is_killed_with_parent = not arguments.is_portable and platform.die_with_parent(arguments.parent)
    if not is_killed_with_parent and os.getppid() != arguments.parent:
        os._exit(EXIT_BUG)  # the parent has ended already
    reset_signals()
    platform.preallocate_fd_table()
    platform.keep_freed_memory()
    if arguments.is_ephemeral:
        platform.skip_syncs()
    _send_debug_output_to_log()


def _send_debug_output_to_log() -> None:
    """Make `print` and `logging` reach the log at once, so that a kill loses nothing of them."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)
    handler = logging.StreamHandler()
    handler.setFormatter(_TimestampFormatter())
    logging.basicConfig(level=logging.INFO, handlers=[handler], force=True)
    # A debugger would find no terminal, and end the process at each start.
    sys.breakpointhook = lambda *_, **__: logging.warning(
        "a server has no terminal for breakpoint(); it works in `kcluster sim --seed 1`"
    )


class _TimestampFormatter(logging.Formatter):
    """Begins each message with the time in ms, by which `kcluster logs` merges the logs."""

    def format(self, record: logging.LogRecord) -> str:
        return f"{int(record.created * 1000)} {super().format(record)}"


class StoppableStateMachine(StateMachine, Protocol):
    """A state machine that says when its process may exit."""

    @property
    def has_stopped(self) -> bool: ...


class ServerRuntime:
    """The event loop, message bus, disk and log file of a server process.

    It runs the state machine of the broker or controller (the core) on them."""

    def __init__(self, arguments: ServerArguments) -> None:
        self.arguments = arguments
        directory = Path(arguments.data_dir)
        make_directory(directory)
        make_private(directory)
        lock = platform.lock_directory(directory)
        if lock is None:
            raise UsageError(f"{arguments.data_dir} is in use by another process")
        self._locks = lock, acquire_lock_file(directory / "lock")
        self.loop = new_loop()
        self.log = TraceLog(arguments.log_path)
        id = arguments.id
        incarnation = arguments.incarnation
        supervisor = arguments.supervisor
        self.bus = Bus(id, incarnation, arguments.endpoint, self.loop, supervisor=supervisor)
        root = arguments.data_dir
        disk_type = _choose_disk_class(arguments)
        self.world = RealWorld(root, self.loop, bus=self.bus, log=self.log, disk_type=disk_type)
        if isinstance(self.world.disk, FaultyDisk):
            self.world.disk.watch_failpoints_file()
        self.world.on_traces = self._send_traces
        self.bus.on_faults = self._set_faults
        self._driver: TurnDriver | None = None

    @property
    def bus_endpoint(self) -> str:
        return self.bus.endpoint

    def post(self, event: Event) -> None:
        """Pass an event to the server's state machine, which must be running."""
        assert self._driver is not None, "an event came before the core was started"
        self._driver.post(event)

    def write_log(self, text: str) -> None:
        """Write a line to the log file of this process."""
        self.log.write(self.world.clock()[1], [text])

    def run(
        self,
        core: StoppableStateMachine,
        begin: Callable[[Turn], None] | None,
        stall_limit_ms: int,
        before_turn: Callable[[float], None] | None = None,
        select_events: Callable[[list[Event]], list[Event]] | None = None,
    ) -> int:
        """Run the server's state machine until it has stopped, close the files and sockets, and
        return the exit code. An unexpected error in the state machine exits the process at once.
        For `before_turn` and `select_events`, see `TurnDriver`."""
        arguments = self.arguments
        self.send_to_supervisor(Bound(arguments.id, arguments.incarnation, self.bus_endpoint))

        def after_turn() -> None:
            self.world.disk.end_turn()
            if core.has_stopped:
                self.loop.stop()

        driver = TurnDriver(
            core,
            self.world,
            self.loop,
            stall_limit_ms=stall_limit_ms,
            on_bug=self._exit_on_fatal_error,
            before_turn=before_turn,
            after_turn=after_turn,
            select_events=select_events,
        )
        self._driver = driver
        self.loop.add_signal_handler(signal.SIGTERM, self._request_stop)
        self.loop.add_signal_handler(signal.SIGINT, self._request_stop)
        driver.start(begin)
        if arguments.is_portable:
            self.loop.call_later(PARENT_POLL_S, self._exit_if_orphaned)
        TurnDriver.freeze_gc()
        if not core.has_stopped:
            self.loop.run_forever()
        driver.stop()
        self.world.close()
        self.log.close()
        return 0

    def send_to_supervisor(self, message: Bound | Failed | Recovering | FaultsSet) -> None:
        self.bus.send([OutgoingMessage(SUPERVISOR, message)])

    def _set_faults(self, message: SetFaults) -> None:
        from kcluster.world.faults import apply_faults  # noqa: PLC0415 - rarely needed

        apply_faults(self.world, message.faults)
        self.send_to_supervisor(FaultsSet(message.revision))

    def _send_traces(self, wall_ms: int, emitted_traces: Sequence[Trace]) -> None:
        """Send traces to the supervisor, which turns them into events."""
        message = Traced(wall_ms, time.monotonic_ns())
        self.bus.send([OutgoingMessage(SUPERVISOR, message, [traces.encode(emitted_traces)])])

    def _request_stop(self) -> None:
        """Begin a controlled shutdown after SIGTERM or SIGINT, as if the supervisor had sent
        `Stop`."""
        self.post(MessageReceived(SUPERVISOR, self.arguments.supervisor.incarnation, Stop(True)))

    def _exit_on_fatal_error(self, error: BaseException) -> None:
        """Report an unexpected error and exit at once.

        Acknowledged records are on disk already, and no output of the failed step may be sent."""
        is_refused = isinstance(error, UsageError)
        reason = str(error) if is_refused else f"{type(error).__name__}: {error}"
        self.write_log(f"fatal: {reason}")
        if not is_refused:
            traceback.print_exception(error, file=sys.stderr)
        sys.stderr.flush()
        self.send_to_supervisor(Failed(self.arguments.id, self.arguments.incarnation, reason))
        self.bus.close(LAST_MESSAGES_MS)
        os._exit(EXIT_REFUSED if is_refused else EXIT_BUG)

    def _exit_if_orphaned(self) -> None:
        if os.getppid() != self.arguments.parent:
            os._exit(EXIT_BUG)
        self.loop.call_later(PARENT_POLL_S, self._exit_if_orphaned)


def run_server(run: Callable[[ServerArguments], int], arguments: ServerArguments) -> int:
    """Set up the process, run the server, and return its exit code.

    Errors are written to its log."""
    try:
        set_up_process(arguments)
        return run(arguments)
    except (KclusterError, OSError) as error:
        print(f"cannot run: {error}", file=sys.stderr, flush=True)  # noqa: T201 - its log
        return EXIT_REFUSED
    except Exception:
        traceback.print_exc()
        sys.stderr.flush()
        return EXIT_BUG


def server_main(run: Callable[[ServerArguments], int]) -> None:
    """Run a server that was started without a zygote, and exit the process.

    Its command is `python -m kcluster.processes.servers.<server> <arguments as JSON>`."""
    arguments = msgspec.json.decode(sys.argv[1], type=ServerArguments)
    code = run_server(run, arguments)
    sys.stderr.flush()
    os._exit(code)


def allows_disk_faults(options: Mapping[str, str]) -> bool:
    """Return whether these broker settings allow disk faults to be injected."""
    return Settings(options).bool(FAULT_INJECTION)


def _choose_disk_class(arguments: ServerArguments) -> type[RealDisk]:
    """Return `FaultyDisk`.

    With `fault.injection.enable=false`, return `RealDisk`, and delete the file with the synced
    sizes."""
    if allows_disk_faults(arguments.options):
        return FaultyDisk
    # This process will not keep the file, so a later process must not use it.
    Path(arguments.data_dir, SYNCED_FILE).unlink(missing_ok=True)
    return RealDisk
