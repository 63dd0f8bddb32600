"""The parent of all server processes, which starts, watches, signals, restarts and stops them.

    starter --JSON lines on stdin/stdout--> supervisor <--ZeroMQ-- every other command
                                             |  zygote --fork--> coordinator, brokers
                                             |  bus: Announce, Died, Freeze, Stop
                                             '-- `Spawner`: reports the end of a server within 1 ms

The supervisor is a process of its own. It knows which servers should run, and sends their addresses
to all of them. Only a parent knows for certain that a process has exited, so the supervisor reports
each exit to the coordinator and to all brokers at once. It decides nothing about partitions.

The exception is a *silent end*. `kill-broker --silent` causes a silent end. With `--like-kafka`,
every end of a broker without a clean shutdown is silent. The supervisor then sends no `Died`, and
marks the broker in `Announce`. So the controller waits until the broker's session has expired, as
Kafka's controller does.

A supervisor in the foreground stops the cluster when its starter exits, which closes its standard
input. When the supervisor is killed, all servers are killed: see `zygote.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
import time
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable, Sequence
from functools import partial
from random import Random

import msgspec

from kcluster.basics.clock import monotonic_ms, wall_ms
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR, process_name
from kcluster.basics.wording import format_duration, pluralize
from kcluster.core import traces
from kcluster.core.turn import Event, MessageReceived, OutgoingMessage
from kcluster.errors import UsageError
from kcluster.observe import event_traces as e
from kcluster.processes.datadir.journal import Journal
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.network.listeners import broker_binds
from kcluster.processes.servers.server import ServerArguments
from kcluster.processes.servers.zygote import ENTRIES
from kcluster.processes.supervisor.compactors import EXIT_NOT_STARTED, CompactorPool
from kcluster.processes.supervisor.event_recorder import EventRecorder
from kcluster.processes.supervisor.faults import FaultRegistry
from kcluster.processes.supervisor.loss_monitor import LossMonitor
from kcluster.processes.supervisor.metadata_requests import MetadataRequests
from kcluster.processes.supervisor.registry_process import RegistryProcess
from kcluster.processes.supervisor.server_process import ServerProcess
from kcluster.processes.supervisor.spawner import Spawner
from kcluster.processes.supervisor.waiting import ProcessWaiters
from kcluster.supervisor_client.removal import empty_broker_directory
from kcluster.wire.bus.clock_moves import ClockMoved
from kcluster.wire.bus.control import SupervisorPhase
from kcluster.wire.bus.events import NO_BROKER, ClusterEvent
from kcluster.wire.bus.faults import FaultsSet, FaultStruck
from kcluster.wire.bus.monitoring import Image
from kcluster.wire.bus.servers import (
    Announce,
    Bound,
    CompactionEnded,
    Died,
    Failed,
    Freeze,
    Message,
    ProcessState,
    Ready,
    Recovering,
    StartCompaction,
    Stop,
    Traced,
)
from kcluster.wire.bus.snapshot_messages import Sealed
from kcluster.world import platform, process_table
from kcluster.world.bus import Bus
from kcluster.world.turn_driver import exit_on_bug

REASON_MS = 200
"""How long the handling of a process's exit waits for the message with the reason."""

COORDINATOR_STOP_MS = 1_000
"""The coordinator has this long to stop, even if the brokers have used up the timeout of `down`."""

LED_TIMEOUT_MS = 2_000
"""How long `up` waits until each partition has a leader. Some partitions may have no replica that
can lead."""


class StartFailed(Exception):
    """A process has exited or was not ready in time, although a caller waits for it."""

    def __init__(self, process: ServerProcess, reason: str) -> None:
        super().__init__(reason)
        self.process = process
        self.reason = reason


class Supervisor:
    """Runs the processes of one cluster. All methods must be called on its event loop."""

    def __init__(self, workdir: Workdir, spawner: Spawner, loop: asyncio.AbstractEventLoop) -> None:
        self.workdir = workdir
        self.phase: SupervisorPhase = "starting"
        self.processes = {id: ServerProcess(id=id) for id in workdir.cluster.server_ids}
        self.started_ms = wall_ms()
        self.on_ready: Callable[[ServerProcess], None] = lambda process: None
        self.on_recovery: Callable[[ServerProcess], None] = lambda process: None
        self._spawner = spawner
        self._loop = loop
        self.compactors = CompactorPool(
            spawner=spawner,
            waiters=ProcessWaiters(loop),
            on_begin=self._begin_compaction,
            on_end=self._on_compaction_exit,
            at_once=max(1, platform.usable_cpu_count() // 2),
        )
        self._restarts: dict[int, asyncio.TimerHandle] = {}
        self._file_changes: dict[int, asyncio.Task[str]] = {}
        """The last power loss or wipe of each process."""
        self._resumes: dict[int, asyncio.TimerHandle] = {}
        self.waiters = ProcessWaiters(loop)
        self.metadata = MetadataRequests(lambda request: self.send([COORDINATOR], request), loop)
        self.journal = Journal(workdir.directory / "logs", workdir.cluster.first_id)
        self.on_events: Callable[[Sequence[ClusterEvent]], None] = lambda events: None
        self.recorder = EventRecorder(self.journal.next_seq, self._store_events)
        self.losses = LossMonitor(
            directory=workdir.directory,
            processes=self.processes,
            record_event=lambda trace, text, tp: self.record_event(trace, text, tp=tp),
            loop=loop,
        )
        self.faults = FaultRegistry(
            processes=self.processes,
            waiters=self.waiters,
            send_to=self.send,
            record_event=self.record_event,
            loop=loop,
        )
        self._tasks: set[asyncio.Task[None]] = set()
        self.incarnation = workdir.next_incarnation()
        endpoint = workdir.bus_endpoint(SUPERVISOR, self.incarnation)
        self.bus = Bus(SUPERVISOR, self.incarnation, endpoint, loop)
        self.bus.start(self._on_bus_event)
        self.registry = RegistryProcess(self, spawner) if workdir.cluster.registry_port else None

    # --- the whole cluster ----------------------------------------------------------------

    async def up(self, timeout_ms: int, skipped_ids: Collection[int] = ()) -> None:
        """Start all processes except those whose ids are in `skipped_ids`, and wait until clients
        can write. Raises StartFailed."""
        deadline = monotonic_ms() + timeout_ms
        self.record_event(e.ClusterStarting(), "starts the cluster")
        self.losses.begin()
        for process in self.processes.values():
            process.silent_end_ms = 0  # a restored cluster waits for no session
        started = [process for id, process in self.processes.items() if id not in skipped_ids]
        # Without the shield, a cancelled start could leave a process whose pid is not recorded.
        await asyncio.shield(asyncio.gather(*map(self.launch, started)))
        if self.registry is not None:
            self.registry.start()
            started.append(self.registry.process)
        waits = [self.await_ready(process, deadline, timeout_ms) for process in started]
        await asyncio.gather(*waits)
        await self.metadata.await_all_leaders(monotonic_ms() + LED_TIMEOUT_MS)
        self.phase = "up"

    async def down(self, timeout_ms: int, *, is_forced: bool = False) -> list[int]:
        """Stop the cluster.

        First elections and changes of ISRs are stopped (REP-8), then the brokers exit, then the
        coordinator. Processes that have not exited in time are killed. Returns their ids, which are
        none with `is_forced`."""
        if self.phase == "stopping" and not is_forced:
            await self.wait_for_exit(self.processes)
            return []
        if self.phase != "stopping":
            self.record_event(e.ClusterStopping(), "stops the cluster")
        self.phase = "stopping"
        self.faults.end_all(e.FaultEnded, "ended, because the cluster is being stopped")
        for handle in (*self._restarts.values(), *self._resumes.values()):
            handle.cancel()
        self._restarts.clear()
        for process in self.processes.values():
            process.commanded_end = process.commanded_end or "stopped"
        if self.registry is not None:
            await self.registry.kill()
        late_ids = []
        if not is_forced:
            for process in self.processes.values():
                if process.state == "paused":
                    self.resume(process)
            self.send(self.processes, Freeze())
            deadline = monotonic_ms() + timeout_ms
            brokers = [id for id in self.processes if id != COORDINATOR]
            for group in (brokers, [COORDINATOR]):
                for id in group:
                    self.request_stop(self.processes[id], controlled=False)
                await self.wait_for_exit(group, deadline)
                deadline = max(deadline, monotonic_ms() + COORDINATOR_STOP_MS)
            late_ids = [id for id, process in sorted(self.processes.items()) if process.is_active]
        self._kill_all()
        await self.wait_for_exit(self.processes)
        await self.compactors.wait_for_exit(self.processes)
        await self.await_file_changes(self.processes)
        await self.losses.catch_up()  # The journal keeps the losses for `kcluster why`.
        return late_ids

    def running_brokers(self) -> list[ServerProcess]:
        brokers = (process for id, process in self.processes.items() if id != COORDINATOR)
        return [broker for broker in brokers if broker.state == "running"]

    def _kill_all(self) -> None:
        for process in self.processes.values():
            self.signal(process, signal.SIGKILL)

    def close(self) -> None:
        self.bus.close()
        self._spawner.close()
        self.journal.close()

    # --- one process ----------------------------------------------------------------------

    async def launch(self, process: ServerProcess) -> None:
        self.cancel_restart(process.id)
        self.workdir.restore_socket_dir()
        incarnation = self.workdir.next_incarnation()
        process.begin_incarnation(incarnation, monotonic_ms(), wall_ms())
        process.ends_silently = bool(self.workdir.cluster.like_kafka) and process.id != COORDINATOR
        # The broker recovers its logs, so no compactor may still work in its directory.
        await self.compactors.wait_for_exit([process.id])
        await self.await_file_changes([process.id])
        if process.id != COORDINATOR:
            self.losses.before_launch(process.id)
        arguments = self.server_arguments(process)
        entry = ENTRIES["coordinator" if process.id == COORDINATOR else "broker"]
        process.fork_is_risky = self._spawner.fork_is_risky
        on_exit = partial(self._on_process_exit, process, incarnation)
        try:
            process.pid = await self._spawner.spawn(entry, arguments, on_exit)
        except OSError as error:
            process.failure = f"no process can be created: {error.strerror}"
            on_exit(EXIT_NOT_STARTED << 8)
            return
        self.record_event(e.Started(), f"started, pid {process.pid}", process)
        if self.phase == "stopping" or process.commanded_end:
            # A command to stop came while the process was being forked, and could not signal it.
            process.commanded_end = process.commanded_end or "stopped"
            self.signal(process, signal.SIGKILL)
        elif process.endpoint:
            # The process has already sent `Bound`, before the zygote reported its pid.
            self.announce_processes()
            if process.was_ready:
                self._record_ready(process)

    def _record_ready(self, process: ServerProcess) -> None:
        """Record that the process is ready, once it has sent `Ready` and its pid is known."""
        self.losses.on_ready(process)
        self.record_event(e.Ready(), "ready", process)
        self.on_ready(process)
        self.waiters.notify_change(process.id)

    def server_arguments(self, process: ServerProcess, endpoint: str = "") -> ServerArguments:
        """Return the arguments with which this server process is started.

        `endpoint` replaces its default address on the bus."""
        cluster = self.workdir.cluster
        broker = next((broker for broker in cluster.brokers if broker.id == process.id), None)
        return ServerArguments(
            id=process.id,
            incarnation=process.incarnation,
            data_dir=str(self.workdir.data_dir(process.id)),
            log_path=str(self.workdir.log_path(process.id)),
            endpoint=endpoint or self.workdir.bus_endpoint(process.id, process.incarnation),
            supervisor=ProcessState(
                SUPERVISOR, self.incarnation, self.bus.endpoint, os.getpid(), "running"
            ),
            binds=broker_binds(cluster, broker.port) if broker is not None else [],
            port=broker.port if broker is not None else 0,
            rack=broker.rack if broker is not None else "",
            advertise=cluster.local_host if broker is not None else "",
            options=cluster.settings,
            expected_brokers=[broker.id for broker in cluster.brokers],
            cluster_id=cluster.cluster_id,
            security=cluster.security,
            security_dir=str(self.workdir.security_dir),
            ledger_path=str(self.losses.path_of(process.id)) if broker is not None else "",
            follows_silent_end=process.silent_end_ms > 0,
            is_ephemeral=cluster.is_ephemeral,
        )

    def _begin_compaction(self, id: int) -> None:
        self.start_task(self.compactors.fork(id, self.server_arguments(self.processes[id])))

    def _on_compaction_exit(self, id: int, incarnation: int, number: int, status: int) -> None:
        process = self.processes.get(id)
        if process is not None and process.has_pid and process.incarnation == incarnation:
            self.send([id], CompactionEnded(number, status))

    def _on_process_exit(self, process: ServerProcess, incarnation: int, status: int) -> None:
        """Handle the exit of a server process.

        The other processes are told before anything else."""
        process.ended_ns = time.monotonic_ns()
        self._cancel_resume(process.id)
        others = [other for other in self.processes.values() if other is not process]
        process.ends_silently &= self.phase == "up"
        delay_ms = process.record_exit(
            status, self.workdir.cluster.restart, monotonic_ms(), wall_ms()
        )
        if self.phase != "stopping" and not process.silent_end_ms:
            self.send((other.id for other in others), Died(process.id, incarnation))
        self.announce_processes()
        self.compactors.kill(process.id)
        self.workdir.remove_socket_file(process.id, incarnation)
        reason = f" ({process.failure})" if process.failure else ""
        self.log(f"{process_name(process.id)} ended: {process.last_end}{reason}")
        text = f"ended: {process.last_end}{reason}"
        died = e.Died(
            how=process.last_end,
            reason=process.failure,
            is_commanded=bool(process.commanded_end),
            is_silent=self.session_left_ms(process) > 0,
        )
        if died.is_silent:
            session = format_duration(self.workdir.cluster.broker_session_ms)
            text += f", silently: the coordinator waits until its session of {session} has ended"
        self.record_event(died, text, process, at_ns=process.ended_ns)
        if process.state == "starting":
            self.log("a fork may cause that; from now on, each server is a new interpreter")
            self._spawner.may_fork = False
            self.start_task(self.launch(process))
        elif delay_ms is not None and self.phase == "up":
            self.restart_later(process.id, delay_ms)
        self.waiters.notify_change(process.id)

    def session_left_ms(self, process: ServerProcess) -> int:
        """Return how much longer the session of a dead broker can last if the controller was not
        told of its exit; 0 for any other process. A controller that starts gives each broker a full
        session."""
        if not process.silent_end_ms:
            return 0
        begun_ms = max(process.silent_end_ms, self.processes[COORDINATOR].started_ms)
        return max(begun_ms + self.workdir.cluster.broker_session_ms - monotonic_ms(), 0)

    def restart_later(self, id: int, delay_ms: int) -> None:
        self.cancel_restart(id)
        self._restarts[id] = self._loop.call_later(
            delay_ms / 1000, lambda: self.start_task(self._restart_process(id))
        )

    async def _restart_process(self, id: int) -> None:
        self._restarts.pop(id, None)
        if self.phase == "up":
            await self.launch_if_down(self.processes[id])

    async def launch_if_down(self, process: ServerProcess) -> None:
        """Start the process unless it is running or starting.

        No other task runs between the check and the start, so a process is started once."""
        if not process.is_active:
            await self.launch(process)

    def comes_back(self, id: int) -> bool:
        """Whether the process runs, or will run without a command."""
        is_up = self.processes[id].state in ("running", "starting")
        return is_up or id in self._restarts or id in self._resumes

    def cancel_restart(self, id: int) -> None:
        if handle := self._restarts.pop(id, None):
            handle.cancel()

    def _cancel_resume(self, id: int) -> None:
        if handle := self._resumes.pop(id, None):
            handle.cancel()

    async def await_ready(self, process: ServerProcess, deadline: int, patience_ms: int) -> None:
        """Wait until the process is ready.

        Raises StartFailed when it exits instead, or is not ready by `deadline`. The deadline is
        extended while a broker waits for its previous session with the controller to expire, and
        while its log recovery makes progress at least every `patience_ms`."""
        deadline += self.session_left_ms(process)
        start = process.starts
        while not (process.starts == start and process.was_ready):
            if process.starts != start or process.state in ("failed", "killed", "stopped"):
                raise StartFailed(process, await self._await_exit_reason(process))
            if process.recovered is not None:
                deadline = max(deadline, process.moved_ms + patience_ms)
            if (
                not await self.waiters.wait_for_change([process.id], deadline)
                and deadline <= monotonic_ms()
            ):
                raise StartFailed(process, process.start_timeout_reason(patience_ms))

    async def _await_exit_reason(self, process: ServerProcess) -> str:
        """Return why a process has exited.

        Wait briefly for the process's own message with the reason, which may arrive after the
        kernel has reported the exit."""
        await self.waiters.wait_for_all(
            [process], lambda p: p.state != "failed" or bool(p.failure), monotonic_ms() + REASON_MS
        )
        return process.failure or process.last_end

    async def wait_for_exit(self, ids: Iterable[int], deadline: int | None = None) -> bool:
        """Wait until none of these processes runs. False when the deadline came first."""
        processes = [self.processes[id] for id in ids if id in self.processes]
        return not await self.waiters.wait_for_all(processes, lambda p: not p.is_active, deadline)

    def signal(self, process: ServerProcess, number: int) -> None:
        """Send a signal to the process if it runs.

        The signal cannot reach another program, because a pid is not reused before it is reaped.
        Where the zygote reaps the process, the supervisor learns of the exit a moment later, but
        systems do not reuse a pid so soon."""
        if process.has_pid:
            process.has_got_sigkill |= number == signal.SIGKILL
            process_table.send_signal(process.pid, number)

    def schedule_power_loss(self, process: ServerProcess) -> None:
        """Damage the files of a process as a power failure may, as soon as it has exited.

        The process does not start again before its files are damaged. The caller kills the
        process."""
        self.losses.on_power_loss(process)
        self._change_files_after_exit(process, self._drop_unsynced_data)

    def schedule_wipe(self, process: ServerProcess) -> None:
        """Empty the directory of a broker as soon as it has exited.

        The broker does not start again before that. The caller kills it."""
        self._change_files_after_exit(process, self._wipe)

    def _change_files_after_exit(
        self, process: ServerProcess, change: Callable[[ServerProcess], Awaitable[str]]
    ) -> None:
        """Call `change` when nothing else uses the directory of the process. It returns the error
        for the command, or ""."""
        earlier = self._file_changes.get(process.id)

        async def wait_and_change() -> str:
            await self.waiters.wait_for_all([process], lambda p: not p.has_pid)
            await self.compactors.wait_for_exit([process.id])
            if earlier is not None:
                await earlier
            return await change(process)

        self._file_changes[process.id] = self._loop.create_task(wait_and_change())

    async def _wipe(self, process: ServerProcess) -> str:
        try:
            await asyncio.to_thread(empty_broker_directory, self.workdir.data_dir(process.id))
        except UsageError as error:
            return f"{error.what}: {error.why}"
        except OSError as error:
            return str(error)
        self.record_event(e.Wiped(), "its directory was wiped", process)
        return ""

    async def _drop_unsynced_data(self, process: ServerProcess) -> str:
        from kcluster.processes.supervisor import power_failure  # noqa: PLC0415 - rarely needed

        try:
            data_dir = self.workdir.data_dir(process.id)
            if process.id != COORDINATOR:
                for tp, log in (await asyncio.to_thread(power_failure.read_logs, data_dir)).items():
                    text = f"broker {process.id} loses power at log end offset {log.log_end_offset}"
                    self.record_event(log, text, process, tp=tp)
            lost = await asyncio.to_thread(power_failure.damage_unsynced_files, data_dir, Random())
            text = f"lost power, and with it unsynced data of {pluralize(len(lost), 'file')}"
        except OSError as error:
            text = f"lost power, but its data could not be changed: {error}"
        self.record_event(e.PowerLost(), text, process)
        return ""

    async def await_file_changes(self, ids: Iterable[int]) -> list[str]:
        """Wait until the last power loss or wipe of each of these processes is complete. Return the
        errors of those that have failed."""
        tasks = [self._file_changes[id] for id in ids if id in self._file_changes]
        return [error for task in tasks if (error := await asyncio.shield(task))]

    def request_stop(self, process: ServerProcess, *, controlled: bool) -> None:
        """Ask the process to exit: by message, or by signal when its inbox is not bound yet."""
        if process.endpoint:
            self.send([process.id], Stop(controlled))
        else:
            self.signal(process, signal.SIGTERM)

    def mark_stopped(self, process: ServerProcess) -> None:
        """Record that a process which has failed or was killed is not to be restarted."""
        if process.state in ("failed", "killed"):
            process.set_state("stopped", wall_ms())

    def remove_broker(self, id: int) -> None:
        """Remove a broker, which must not run, from the cluster."""
        self.cancel_restart(id)
        process = self.processes.pop(id)
        assert not process.has_pid, "a broker is stopped before it is removed"
        self.workdir.remove_broker(id)
        self.record_event(e.Removed(), "removed from the cluster", process)
        self.announce_processes()

    def pause(
        self,
        process: ServerProcess,
        for_ms: int | None,
        command_id: str,
        *,
        is_for_kill: bool = False,
    ) -> None:
        self._cancel_resume(process.id)
        self.signal(process, signal.SIGSTOP)
        process.set_state("paused", wall_ms())
        text = "SIGSTOP sent" if for_ms is None else f"SIGSTOP sent for {for_ms} ms"
        paused = e.Paused(for_ms=for_ms or 0, is_for_kill=is_for_kill, command_id=command_id)
        self.record_event(paused, text, process)
        self.announce_processes()
        if for_ms is not None:
            self._resumes[process.id] = self._loop.call_later(for_ms / 1000, self.resume, process)

    def resume(self, process: ServerProcess) -> None:
        self._cancel_resume(process.id)
        self.signal(process, signal.SIGCONT)
        if process.state == "paused":
            self.record_event(e.Resumed(), "SIGCONT sent", process)
            process.set_state("running" if process.was_ready else "starting", wall_ms())
            self.announce_processes()
            self.waiters.notify_change(process.id)

    # --- the bus --------------------------------------------------------------------------

    def _on_bus_event(self, event: Event) -> None:
        if not isinstance(event, MessageReceived):
            return
        process = self.processes.get(event.source)
        match event.message:
            case Image(request):
                self.metadata.receive_image(request, event.payload)
            case Bound(_, incarnation, endpoint) if process and process.incarnation == incarnation:
                if process.state == "starting":
                    process.endpoint = endpoint
                    self.announce_processes()
            case Ready(_, incarnation) if process and process.incarnation == incarnation:
                process.was_ready = True
                process.recovered = None
                if process.state in ("starting", "paused"):  # it may have ended meanwhile
                    process.silent_end_ms = 0
                if process.state == "starting":
                    process.set_state("running", wall_ms())
                    self.announce_processes()
                if process.has_pid:
                    self._record_ready(process)
            case StartCompaction(id, incarnation, number) if (
                process and process.has_pid and process.incarnation == incarnation
            ):
                if self.phase != "stopping":
                    self.compactors.queue_job(id, incarnation, number)
            case Traced(at_ms, at_ns) if process:
                with contextlib.suppress(msgspec.DecodeError):
                    decoded = traces.decode(event.payload[0])
                    self.recorder.add_traces(process.id, event.source_epoch, at_ms, at_ns, decoded)
            case Recovering(_, incarnation, done, total) if (
                process and process.incarnation == incarnation
            ):
                process.recovered = (done, total)
                process.moved_ms = monotonic_ms()
                self.on_recovery(process)
                self.waiters.notify_change(process.id)
            case Sealed(number) if process:
                process.sealed = number
                self.waiters.notify_change(process.id)
            case FaultsSet(revision) if process and process.incarnation == event.source_epoch:
                process.faults_set = revision
                self.waiters.notify_change(process.id)
            case FaultStruck() as news:
                self.faults.count_hits(news)
            case ClockMoved(number, ahead_ms) if process:
                process.clock_moved = number
                process.ahead_ms = ahead_ms
                self.waiters.notify_change(process.id)
            case Failed(_, incarnation, reason) if process and process.incarnation == incarnation:
                process.failure = reason
                self.waiters.notify_change(process.id)

    def send(self, ids: Iterable[int], message: Message) -> None:
        self.bus.send([OutgoingMessage(id, message) for id in ids if self.processes[id].endpoint])

    def announce_processes(self) -> None:
        states = [process.as_state() for process in self.processes.values()]
        self.bus.update_peers(states)
        self.faults.send_changed_faults()
        self.send(self.processes, Announce(states))

    def record_event(
        self,
        trace: e.SupervisorTrace,
        text: str,
        process: ServerProcess | None = None,
        at_ns: int = 0,
        tp: TopicPartition | None = None,
    ) -> None:
        """Record something that the supervisor did to a process, or learned about it.

        The caller writes `text`, because it can name more than the trace stores, such as a pid.
        Without `process`, the event is about the cluster. `at_ns` is the time by CLOCK_MONOTONIC; 0
        stands for now."""
        now_ns = time.monotonic_ns()
        at_ns = at_ns or now_ns
        self.recorder.add_supervisor_event(
            trace,
            text,
            broker=NO_BROKER if process is None else process.id,
            incarnation=self.incarnation if process is None else process.incarnation,
            at_ms=wall_ms() - (now_ns - at_ns) // 1_000_000,
            monotonic_ns=at_ns,
            tp=tp,
        )

    def _store_events(self, events: Sequence[ClusterEvent]) -> None:
        self.journal.append(events)
        self.losses.on_events(events)
        for event in events:
            if e.is_kind(event, traces.LogOffline):
                process = self.processes.get(event.process)
                if process is not None and process.incarnation == event.incarnation:
                    process.has_stopped_logs = True
        self.on_events(events)

    def log(self, text: str) -> None:
        with contextlib.suppress(OSError):  # a full disk must not stop the supervisor
            print(f"{wall_ms()} {text}", file=sys.stderr, flush=True)  # noqa: T201 - its log

    def start_task(self, work: Coroutine[object, object, None]) -> None:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._on_task_done)

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        """Exit the supervisor if a background task has raised an exception, because nothing awaits
        these tasks."""
        self._tasks.discard(task)
        if task.cancelled():
            return
        if (error := task.exception()) is not None:
            exit_on_bug(error)
