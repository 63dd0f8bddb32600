"""Starts, watches, restarts and stops the process of the schema registry, for the supervisor.

The registry is not on the bus. It connects to a unix socket that the supervisor opens for it:

    supervisor  --- the listening sockets ------>  registry
                <-- one byte, when it serves ----

The registry exits when that connection closes. It starts at the same time as the brokers, because
it needs them only for requests. All its state is in `_schemas`, so it is always stopped with
SIGKILL.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
import socket
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Final, Protocol

from kcluster.basics.clock import monotonic_ms, wall_ms
from kcluster.basics.process_ids import REGISTRY
from kcluster.observe import event_traces as e
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.servers.server import ServerArguments
from kcluster.processes.supervisor.compactors import EXIT_NOT_STARTED
from kcluster.processes.supervisor.server_process import ServerProcess
from kcluster.processes.supervisor.spawner import Spawner
from kcluster.processes.supervisor.waiting import ProcessWaiters
from kcluster.wire.bus.control import RegistryStatus, SupervisorPhase
from kcluster.world import process_table

ENTRY: Final = "kcluster.processes.servers.registry"


class SupervisorProtocol(Protocol):
    """The part of `Supervisor` that the registry needs."""

    workdir: Workdir
    phase: SupervisorPhase
    waiters: ProcessWaiters
    on_ready: Callable[[ServerProcess], None]

    def server_arguments(self, process: ServerProcess, endpoint: str) -> ServerArguments: ...
    def signal(self, process: ServerProcess, number: int) -> None: ...
    def start_task(self, work: Coroutine[object, object, None]) -> None: ...
    def log(self, text: str) -> None: ...
    def record_event(self, trace: e.SupervisorTrace, text: str) -> None: ...


class RegistryProcess:
    """Starts, restarts and kills the schema registry process of a running cluster.

    Its methods must be called on the event loop."""

    def __init__(self, supervisor: SupervisorProtocol, spawner: Spawner) -> None:
        self.process = ServerProcess(id=REGISTRY)
        self._supervisor = supervisor
        self._workdir = supervisor.workdir
        self._spawner = spawner
        self._loop = asyncio.get_running_loop()
        self._restart: asyncio.TimerHandle | None = None

    def status(self) -> RegistryStatus:
        process = self.process
        return RegistryStatus(
            url=self._workdir.cluster.registry_url,
            state=process.state,
            pid=process.pid or None,
            rss=process_table.rss_bytes(process.pid) if process.pid else 0,
            cpu_ms=process_table.cpu_ms(process.pid) if process.pid else 0,
            starts=process.starts,
            since_ms=process.since_ms,
            last_end=process.failure or process.last_end,
        )

    def start(self) -> None:
        """Launch the registry process in the background, unless it is already running or starting,
        or the cluster is being stopped."""
        self._cancel_restart()
        if not self.process.is_active and self._supervisor.phase != "stopping":
            self._launch()

    async def kill(self) -> None:
        """Kill the registry, and do not restart it until the next `start`."""
        self._cancel_restart()
        while self.process.is_active:
            self.process.commanded_end = "stopped"
            self._supervisor.signal(self.process, signal.SIGKILL)
            await self._supervisor.waiters.wait_for_change([REGISTRY], None)

    def _cancel_restart(self) -> None:
        if self._restart is not None:
            self._restart.cancel()

    def _launch(self) -> None:
        self.process.begin_incarnation(self._workdir.next_incarnation(), monotonic_ms(), wall_ms())
        self.process.fork_is_risky = self._spawner.fork_is_risky
        self._supervisor.start_task(self._run_process())

    async def _run_process(self) -> None:
        """Start one registry process, and wait until it exits."""
        process = self.process
        workdir = self._workdir
        workdir.restore_socket_dir()
        path = str(Path(workdir.cluster.sockets, f"{REGISTRY}-{process.incarnation}"))
        exit_status: asyncio.Future[int] = self._loop.create_future()
        try:
            with socket.create_server(path, family=socket.AF_UNIX) as inbox:
                listeners = workdir.registry_port.listen(workdir.cluster)
                arguments = self._supervisor.server_arguments(process, path)
                process.pid = await self._spawner.spawn(ENTRY, arguments, exit_status.set_result)
                self._record_event(e.RegistryStarted(), f"started, pid {process.pid}")
                socket_task = self._loop.create_task(
                    self._pass_sockets_and_await_ready(inbox, listeners)
                )
                status = await asyncio.shield(exit_status)  # the spawner sets it in any case
                socket_task.cancel()
                await asyncio.wait([socket_task])
        except OSError as error:
            process.failure = f"it cannot be started: {error.strerror or error}"
            status = EXIT_NOT_STARTED << 8
        workdir.remove_socket_file(REGISTRY, process.incarnation)
        self._on_process_exit(status)

    async def _pass_sockets_and_await_ready(
        self, inbox: socket.socket, listeners: list[socket.socket]
    ) -> None:
        """Send the listening sockets to the new registry, and mark it as running when it is ready.

        The connection stays open until this task is cancelled."""
        inbox.setblocking(False)
        # An OSError means that the process has exited, and `_run_process` learns of the exit, too.
        with contextlib.suppress(OSError):
            connection, _ = await self._loop.sock_accept(inbox)
            with connection:
                socket.send_fds(connection, [b"."], [sock.fileno() for sock in listeners])
                while await self._loop.sock_recv(connection, 1):
                    self.process.was_ready = True
                    self.process.set_state("running", wall_ms())
                    url = self._workdir.cluster.registry_url
                    self._record_event(e.RegistryReady(), f"ready at {url}")
                    self._supervisor.on_ready(self.process)

    def _on_process_exit(self, status: int) -> None:
        process = self.process
        supervisor = self._supervisor
        policy = self._workdir.cluster.restart
        delay_ms = process.record_exit(status, policy, monotonic_ms(), wall_ms())
        if process.commanded_end:
            process.last_end = "stopped by command"
        text = f"ended: {process.failure or process.last_end}"
        supervisor.log(f"registry {text}")
        self._record_event(e.RegistryDied(how=process.last_end, reason=process.failure), text)
        if process.state == "starting":  # a fork may have caused the crash
            self._spawner.may_fork = False
            self._launch()
        elif delay_ms is not None:
            self._restart = self._loop.call_later(delay_ms / 1000, self.start)
        elif not process.commanded_end:
            self._workdir.registry_port.stop_listening()  # nobody would handle waiting requests

    def _record_event(self, trace: e.SupervisorTrace, text: str) -> None:
        self._supervisor.record_event(trace, text)
        self._supervisor.waiters.notify_change(REGISTRY)
