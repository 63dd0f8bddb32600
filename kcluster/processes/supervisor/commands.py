"""Carries out the commands of clients, with a method for each.

Commands run concurrently, each in a task of its own, so that a kill does not wait for a slow start.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import time
from collections import deque
from collections.abc import Callable, Sequence

import msgspec

from kcluster.basics.clock import monotonic_ms
from kcluster.basics.process_ids import COORDINATOR, REGISTRY, bus_address_of_id, process_name
from kcluster.basics.wording import broker_names, format_duration
from kcluster.errors import InvalidInput, NotFound, NotRunning, UsageError
from kcluster.observe import event_traces as e
from kcluster.observe.files.partition_names import stored_partitions
from kcluster.processes.servers.server import FAULT_INJECTION, allows_disk_faults
from kcluster.processes.servers.shutdown_marker import has_ended_uncleanly
from kcluster.processes.supervisor.advance_clock import ClockCommands
from kcluster.processes.supervisor.installation import InstallationWatch
from kcluster.processes.supervisor.server_process import ServerProcess
from kcluster.processes.supervisor.snapshots import SnapshotCommands
from kcluster.processes.supervisor.supervisor import StartFailed, Supervisor
from kcluster.supervisor_client.process_commands import (
    format_process_command,
    new_command_id,
    process_names,
    require_only_brokers_to_wipe,
)
from kcluster.wire.bus import control as c
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.faults import DiskFault, LinkFault
from kcluster.wire.bus.losses import FindLosses
from kcluster.wire.bus.request_fault import RequestFault
from kcluster.world import process_table
from kcluster.world.descriptors import require_descriptors

DEADLY = (signal.SIGKILL, signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGABRT)
"""Signals after which a server process exits."""

EVENTS_KEPT = 10_000
"""The number of events in memory, for followers that start late or have missed some. Older events
are in the journal."""


class CommandHandler:
    """Carries out commands on a supervisor. `ended` is set when the cluster has been stopped."""

    def __init__(self, supervisor: Supervisor) -> None:
        self._supervisor = supervisor
        self._events: deque[ClusterEvent] = deque(maxlen=EVENTS_KEPT)
        self.on_events: Callable[[Sequence[ClusterEvent]], None] = lambda events: None
        self._snapshots = SnapshotCommands(supervisor)
        self._clock = ClockCommands(supervisor, self.events_after)
        self.installation = InstallationWatch(has_registry=supervisor.registry is not None)
        self.ended = asyncio.Event()
        supervisor.on_events = self._add_events
        supervisor.faults.on_over = lambda number: supervisor.start_task(
            self._heal_expired_fault(number)
        )

    def events_after(self, seq: int) -> list[ClusterEvent]:
        """Events with a higher sequence number, as far as they are in memory."""
        return [event for event in self._events if event.seq > seq]

    def _add_events(self, events: Sequence[ClusterEvent]) -> None:
        self._events.extend(events)
        self.on_events(events)

    async def execute(self, command: c.Command) -> c.Response:
        """Run a command and return its response.

        A UsageError or a failed start becomes a `Refused` response."""
        try:
            return await self._dispatch_command(command)
        except UsageError as error:
            return c.Refused.from_error(error)
        except StartFailed as failed:
            return self._start_failure_response(failed)

    async def _dispatch_command(self, command: c.Command) -> c.Response:
        supervisor = self._supervisor
        if supervisor.phase == "stopping" and not isinstance(command, c.Describe | c.Down):
            raise NotRunning("the cluster is being stopped", "", self._command_hint("up"))
        wipes = isinstance(command, c.KillAndWipe)
        if isinstance(command, c.KillAndWipe):
            command = command.kill
        if ids := getattr(command, "ids", None):
            ids = [bus_address_of_id(id, supervisor.processes) for id in ids]
            self._check_ids_exist([*ids, *getattr(command, "paused", ())])
            command = msgspec.structs.replace(command, ids=ids)
        match command:
            case c.Describe(waits_for_packages=True):
                await self.installation.wait_for_check()
                return self.describe()
            case c.Describe() | c.Watch():
                return self.describe()
            case FindLosses():
                return await supervisor.losses.read_all()
            case c.Kill():
                return await self._kill_processes(command, wipes=wipes)
            case c.Start():
                return await self._start_processes(command)
            case c.Stop():
                return await self._stop_processes(command)
            case c.Restart():
                return await self._restart_processes(command)
            case c.Pause():
                return self._pause_processes(command)
            case c.Resume():
                return self._resume_processes(command)
            case c.SetFault():
                return await self._set_fault(command)
            case c.Heal():
                return await self._heal_faults(command)
            case c.DescribeFault():
                return supervisor.faults.describe(command.number)
            case c.AddBroker():
                return await self._add_broker(command)
            case c.RemoveBroker():
                return await self._remove_brokers(command)
            case c.SaveSnapshot() | c.RestoreSnapshot():
                return await self._snapshots.execute(command)
            case c.AdvanceClock():
                return await self._clock.advance(command)
            case c.Down():
                killed = await supervisor.down(command.timeout_ms, is_forced=command.is_forced)
                self.ended.set()
                warning = _kill_warning(killed, command.timeout_ms)
                return c.Done(sorted(supervisor.processes), warning=warning, killed=killed)
            case c.Follow():
                return c.NewEvents(self.events_after(command.after))

    def startup_progress(self) -> c.Working:
        """Return the progress of the starting brokers that recover their logs, or wait for their
        previous session with the controller to expire."""
        recoveries = []
        sessions_left_ms = {}
        for process in self._supervisor.processes.values():
            if not process.has_pid:
                continue
            if process.recovered:
                recoveries.append(c.BrokerRecoveryProgress(process.id, *process.recovered))
            if left_ms := self._supervisor.session_left_ms(process):
                sessions_left_ms[process.id] = left_ms
        return c.Working(recoveries, sessions_left_ms)

    def describe(self) -> c.Description:
        supervisor = self._supervisor
        cluster = supervisor.workdir.cluster
        brokers = {broker.id: broker for broker in cluster.brokers}
        processes = []
        for id, process in sorted(supervisor.processes.items()):
            broker = brokers.get(id)
            state = process.as_state()
            if self._is_paused(process):
                state = msgspec.structs.replace(state, state="paused")
            processes.append(
                c.ProcessInfo(
                    state,
                    host=cluster.local_host if broker else "",
                    port=broker.port if broker else 0,
                    data_dir=str(supervisor.workdir.data_dir(id)),
                    log_path=str(supervisor.workdir.log_path(id)),
                    rss_bytes=process_table.rss_bytes(process.pid) if process.pid else 0,
                    cpu_ms=process_table.cpu_ms(process.pid) if process.pid else 0,
                    since_ms=process.since_ms,
                    starts=process.starts,
                    last_end=process.failure or process.last_end,
                    recovered=process.recovered,
                    session_left_ms=supervisor.session_left_ms(process),
                    start_failure=process.start_failure,
                    disabling_faults=[
                        fault.number for fault in supervisor.faults.disabling_faults(id)
                    ],
                    drops_clients=supervisor.faults.drops_clients(id),
                    comes_back=supervisor.comes_back(id),
                    has_got_sigkill=process.has_got_sigkill,
                    delayed_until_ms=supervisor.faults.delayed_until_ms.get(id, 0),
                )
            )
        losses = supervisor.losses.current_losses()
        return c.Description(
            name=cluster.name,
            directory=str(supervisor.workdir.directory),
            supervisor_pid=os.getpid(),
            phase=supervisor.phase,
            restart=cluster.restart,
            options=cluster.settings,
            processes=processes,
            started_ms=supervisor.started_ms,
            cpu_ms=process_table.cpu_ms(os.getpid()),
            rss_bytes=process_table.rss_bytes(os.getpid()),
            events=dict(supervisor.recorder.counts),
            first_id=cluster.first_id,
            faults=supervisor.faults.active_faults,
            fault_ended_ms=supervisor.faults.ended_ms,
            security=cluster.security,
            registry=supervisor.registry.status() if supervisor.registry is not None else None,
            packages=self.installation.changes,
            broker_session_ms=cluster.broker_session_ms,
            losses=losses,
            unknown_losses=supervisor.losses.unknown,
            struck_topics=dict(supervisor.faults.struck_topics),
        )

    # --- commands -------------------------------------------------------------------------

    async def _kill_processes(self, command: c.Kill, *, wipes: bool) -> c.Done:
        supervisor = self._supervisor
        processes = supervisor.processes
        if wipes:
            require_only_brokers_to_wipe(command.ids)
        self._require_running(command.ids)
        if command.loses_power:
            self._require_disk_faults_enabled()
        if command.is_silent and command.ids == [COORDINATOR]:
            why = "no process reacts to the exit of the coordinator"
            hint = self._command_hint("kill-broker --coordinator")
            raise InvalidInput("only a broker can be killed silently", why, hint)
        command_id = command.command_id or new_command_id()
        command = msgspec.structs.replace(command, command_id=command_id)
        paused = [processes[id] for id in command.paused if processes[id].state == "running"]
        if not paused:
            return await self._signal_processes(command, wipes=wipes)
        # The kernel accepts messages for a paused process. Without the fault, the process would
        # read these messages when it goes on, up to the notice that their sender has died.
        link = LinkFault(command.ids, [peer.id for peer in paused], is_one_way=True, drop=True)
        fault = supervisor.faults.activate(link, None, command_id)
        try:
            await supervisor.faults.await_confirmation()
            for process in paused:
                if process.state == "running":
                    supervisor.pause(process, None, command_id, is_for_kill=True)
            await asyncio.sleep(command.paused_ms / 1000)
            return await self._signal_processes(command, wipes=wipes)
        finally:
            supervisor.faults.end([fault.number], e.FaultEnded, "ended with the kill")
            for process in paused:
                self._resume_if_paused(process)

    async def _signal_processes(self, command: c.Kill, *, wipes: bool) -> c.Done:
        supervisor = self._supervisor
        processes = supervisor.processes
        is_deadly = command.signal in DEADLY
        events = []
        for id in command.ids:
            process = processes[id]
            if is_deadly:
                process.commanded_end = "killed" if command.signal == signal.SIGKILL else "stopped"
            process.ends_silently |= command.is_silent and id != COORDINATOR
            if command.loses_power:
                supervisor.schedule_power_loss(process)
            if wipes and is_deadly:
                supervisor.schedule_wipe(process)
            events.append(_process_event("signalled", process))
            supervisor.signal(process, command.signal)
            name = signal.Signals(command.signal).name
            signalled = e.Signalled(
                signal=name, power_loss=command.loses_power, command_id=command.command_id
            )
            supervisor.record_event(signalled, f"{name} sent", process, events[-1].monotonic_ns)
            if is_deadly and command.signal != signal.SIGKILL:
                self._resume_if_paused(process)  # A paused process handles no other signal.
        if not is_deadly:
            return c.Done(command.ids, events)
        deadline = monotonic_ms() + command.timeout_ms
        exits: dict[int, c.ProcessEvent] = {}
        errors: list[str] = []

        async def finish_kill(id: int) -> None:
            if await supervisor.wait_for_exit([id], deadline):
                exits[id] = _exit_event(processes[id])
                errors.extend(await supervisor.await_file_changes([id]))
                if command.restart_after_ms is not None:
                    supervisor.restart_later(id, command.restart_after_ms)

        await asyncio.gather(*map(finish_kill, command.ids))
        if wipes and errors:
            what = "a killed broker was not wiped completely"
            raise UsageError(what, "; ".join(errors), self._command_hint("status"))
        return c.Done(command.ids, events + [exits[id] for id in command.ids if id in exits])

    async def _start_processes(self, command: c.Start) -> c.Done:
        supervisor = self._supervisor
        deadline = monotonic_ms() + command.timeout_ms
        started = [supervisor.processes[id] for id in command.ids]
        for process in started:
            if self._is_paused(process):
                hint = self._command_hint(format_process_command(c.Resume([process.id])))
                raise UsageError(f"{process_name(process.id)} is paused, not stopped", "", hint)
        if late_ids := await self._await_exits(started, deadline):
            raise StartFailed(supervisor.processes[late_ids[0]], "it is still being stopped")
        starting_ids = [process.id for process in started if process.state == "starting"]
        if supervisor.phase == "stopping":
            raise NotRunning("the cluster is being stopped", "", self._command_hint("up"))
        await self._launch_if_down(started)
        events = [_process_event("started", process) for process in started]
        if command.waits_until_ready:
            for process in started:
                obstacle = self._registration_obstacle(process.id)
                if obstacle and process.state != "running" and not command.waits_for_coordinator:
                    raise StartFailed(process, obstacle)
                try:
                    await supervisor.await_ready(process, deadline, command.timeout_ms)
                except StartFailed:
                    if process.id not in starting_ids or process.state in ("killed", "stopped"):
                        raise
                    # The failed start had begun before this command. Its cause may be gone by now,
                    # so try once more.
                    await self._launch_if_down([process])
                    await supervisor.await_ready(process, deadline, command.timeout_ms)
                events.append(_process_event("ready", process))
        return c.Done(command.ids, events)

    def _registration_obstacle(self, id: int) -> str:
        """Return why a broker that starts now cannot register with the coordinator unless the user
        acts, or "" if it can."""
        supervisor = self._supervisor
        if id == COORDINATOR:
            return ""
        if not supervisor.comes_back(COORDINATOR):
            state = supervisor.processes[COORDINATOR].state
            return f"it cannot register, because the coordinator is {state}"
        links = [fault for fault in supervisor.faults.disabling_faults(id) if fault.kind == "link"]
        # The coordinator has to write a registration to its disk.
        for fault in links + supervisor.faults.disabling_faults(COORDINATOR):
            if fault.ends_ms is None:
                return f"it cannot register, because of fault {fault.number}: {fault.text}"
        return ""

    async def _launch_if_down(self, processes: Sequence[ServerProcess]) -> None:
        """Start the processes that neither run nor are being started."""
        await asyncio.gather(*map(self._supervisor.launch_if_down, processes))

    async def _await_exits(
        self, processes: Sequence[ServerProcess], deadline: int | None
    ) -> list[int]:
        """Wait until the processes that were told to stop have exited, and return the ids of those
        that miss the deadline. A process that another command has started again is not waited
        for."""
        waiters = self._supervisor.waiters
        return await waiters.wait_for_all(processes, lambda p: not p.is_stopping, deadline)

    async def _stop_processes(self, command: c.Stop, *, is_repair: bool = False) -> c.Done:
        supervisor = self._supervisor
        events = []
        processes = [supervisor.processes[id] for id in command.ids]
        alive = [process for process in processes if process.is_active]
        for process in processes:
            supervisor.cancel_restart(process.id)
            supervisor.mark_stopped(process)
        asked = e.Asked(is_repair=is_repair, command_id=command.command_id or new_command_id())
        for process in alive:
            process.commanded_end = "stopped"
            self._resume_if_paused(process)
            events.append(_process_event("asked", process))
            # The event comes first: `kcluster why` looks for the cause before its effects.
            supervisor.record_event(asked, "stop requested", process)
            supervisor.request_stop(process, controlled=True)
        killed = []
        if await self._await_exits(alive, monotonic_ms() + command.timeout_ms):
            for process in alive:
                if process.is_stopping:
                    supervisor.signal(process, signal.SIGKILL)
                    killed.append(process.id)
            await self._await_exits(alive, None)
        events += map(_exit_event, alive)
        # A broker gives up on syncs that take too long. One with a failed log never stops cleanly.
        unsynced = [
            process.id
            for process in alive
            if process.id not in killed
            and not (process.is_active or process.has_stopped_logs)
            and has_ended_uncleanly(supervisor.workdir.data_dir(process.id))
        ]
        warnings = [_kill_warning(killed, command.timeout_ms), _unsynced_warning(unsynced)]
        warning = "; ".join(filter(None, warnings))
        return c.Done(command.ids, events, warning=warning, killed=killed)

    async def _restart_processes(self, command: c.Restart) -> c.Done | c.Refused:
        self._require_way_back(command.ids)
        stop = await self._stop_processes(c.Stop(command.ids, command.timeout_ms))
        try:
            start = await self._start_processes(c.Start(command.ids, command.timeout_ms))
        except StartFailed as failed:
            refused = self._start_failure_response(failed)
            why = "; ".join(filter(None, [refused.why, stop.warning]))
            return msgspec.structs.replace(refused, why=why)
        return msgspec.structs.replace(start, warning=stop.warning, killed=stop.killed)

    def _pause_processes(self, command: c.Pause) -> c.Done:
        processes = self._require_running(command.ids)
        command_id = new_command_id()
        for process in processes:
            self._supervisor.pause(process, command.for_ms, command_id)
        return c.Done(command.ids, [_process_event("paused", process) for process in processes])

    def _resume_processes(self, command: c.Resume) -> c.Done:
        processes = self._require_running(command.ids)
        for process in processes:
            self._resume_if_paused(process)
        return c.Done(command.ids, [_process_event("resumed", process) for process in processes])

    async def _set_fault(self, command: c.SetFault) -> c.Done:
        supervisor = self._supervisor
        fault = command.fault.with_bus_addresses(supervisor.processes)
        self._check_ids_exist(fault.process_ids)
        fault.validate()
        if isinstance(fault, DiskFault):
            self._require_disk_faults_enabled()
            topics = {tp.topic for tp in stored_partitions(supervisor.workdir.directory)}
            fault = msgspec.structs.replace(fault, is_topic=fault.topic in topics)
        warning = ""
        if isinstance(fault, RequestFault) and fault.topic:
            partitions = stored_partitions(supervisor.workdir.directory)
            fault.check_api_can_name_target(partitions)
            warning = fault.missing_partition_warning(partitions)
        active_fault = supervisor.faults.activate(fault, command.for_ms)
        await supervisor.faults.await_confirmation()
        return c.Done(fault.process_ids, faults=[active_fault], warning=warning)

    async def _heal_faults(self, command: c.Heal, how: str = "healed") -> c.Done:
        supervisor = self._supervisor
        faults = supervisor.faults
        unknown = [number for number in command.numbers if not 0 < number <= faults.last_number]
        if unknown:
            active = ", ".join(str(fault.number) for fault in faults.active_faults)
            why = f"active faults: {active}" if active else "no fault is active"
            hint = self._command_hint("fault ls")
            raise NotFound(f"there is no fault {unknown[0]}", why, hint)
        numbers = command.numbers or [fault.number for fault in faults.active_faults]
        healed = faults.end(numbers, e.FaultHealed, how)
        await faults.await_confirmation()
        processes = supervisor.processes.values()
        is_all = not command.numbers
        paused = [process for process in processes if is_all and self._is_paused(process)]
        for process in paused:
            supervisor.resume(process)
        log_stopping_faults = [tracked.fault for tracked in healed if tracked.fault.stops_logs]
        affected = [
            process
            for process in processes
            if is_all or any(fault.is_applied_by(process.id) for fault in log_stopping_faults)
        ]
        # The coordinator ends when it cannot write, and waits longer from one restart to the next.
        # Brokers need the coordinator for their shutdown, so start the coordinator first.
        failed = [process for process in affected if process.state == "failed"]
        await self._launch_if_down(failed)
        # A broker that could not register again keeps its failed logs, and serves the others.
        can_start = [process for process in affected if not self._registration_obstacle(process.id)]
        stopped = [
            broker.id
            for broker in can_start
            if broker.has_stopped_logs and broker.state == "running"
        ]
        stop = await self._stop_processes(c.Stop(stopped, command.timeout_ms), is_repair=True)
        stopped += [process.id for process in failed if process in can_start]
        if stopped:
            await self._start_processes(c.Start(stopped, command.timeout_ms))
        registry = supervisor.registry
        if is_all and registry is not None and supervisor.phase == "up":
            registry.start()
            if all(map(supervisor.comes_back, supervisor.processes)):  # It needs the brokers.
                deadline = monotonic_ms() + command.timeout_ms
                await supervisor.await_ready(registry.process, deadline, command.timeout_ms)
        ids = [process.id for process in paused] + stopped
        ended_faults = [tracked.active_fault for tracked in healed]
        return c.Done(ids, faults=ended_faults, warning=stop.warning, killed=stop.killed)

    async def _heal_expired_fault(self, number: int) -> None:
        """Heal a fault whose duration has passed.

        Errors are ignored, because a broker that does not start again reports that itself."""
        with contextlib.suppress(StartFailed, UsageError):
            await self._heal_faults(c.Heal([number]), "its time is over")

    async def _add_broker(self, command: c.AddBroker) -> c.Done:
        supervisor = self._supervisor
        require_descriptors(len(supervisor.workdir.cluster.brokers) + 1, "no broker was added")
        broker = supervisor.workdir.add_broker(command.rack)
        supervisor.workdir.save_cluster_file()
        supervisor.processes[broker.id] = ServerProcess(id=broker.id)
        return await self._start_processes(c.Start([broker.id], command.timeout_ms))

    async def _remove_brokers(self, command: c.RemoveBroker) -> c.Done:
        supervisor = self._supervisor
        if len(supervisor.processes) - len(set(command.ids)) < 2:
            why = "a cluster needs at least one broker"
            raise UsageError("the last broker cannot be removed", why, self._command_hint("purge"))
        what = f"{broker_names(command.ids)} cannot be removed"
        if not supervisor.comes_back(COORDINATOR):
            why = f"the coordinator is {supervisor.processes[COORDINATOR].state}"
            raise UsageError(what, why, self._way_back(COORDINATOR))
        done = await self._stop_processes(c.Stop(command.ids, command.timeout_ms))
        # Removing a broker deletes its data, so metadata must say first that it has no replicas.
        deadline = monotonic_ms() + command.timeout_ms
        remaining_partitions = await supervisor.metadata.partitions_on_brokers(
            command.ids, deadline
        )
        hint = self._command_hint("status")
        if remaining_partitions is None:
            raise UsageError(what, "the coordinator does not respond", hint)
        if remaining_partitions:
            raise UsageError(what, f"it still has a replica of {remaining_partitions[0]}", hint)
        if any(supervisor.processes[id].is_active for id in command.ids):
            raise UsageError(what, "another command has started it again", hint)
        for id in command.ids:
            supervisor.remove_broker(id)
        return done

    def _is_paused(self, process: ServerProcess) -> bool:
        """Whether a command has paused the process, or somebody has sent it SIGSTOP."""
        if process.state == "running" and not self._snapshots.is_busy:
            return process_table.is_suspended(process.pid)
        return process.state == "paused"

    def _resume_if_paused(self, process: ServerProcess) -> None:
        if self._is_paused(process):
            self._supervisor.resume(process)

    # --- refusals -------------------------------------------------------------------------

    def _command_hint(self, words: str) -> str:
        """A command line for this cluster."""
        return f"kcluster {words} -c {self._supervisor.workdir.cluster.name}"

    def _check_ids_exist(self, ids: list[int]) -> None:
        """Raises UsageError unless the cluster has all these processes."""
        processes = self._supervisor.processes
        name = self._supervisor.workdir.cluster.name
        if unknown := ", ".join(str(id) for id in ids if id not in processes):
            valid = ", ".join(str(id) for id in sorted(processes) if id != COORDINATOR)
            what = f"no broker {unknown} in cluster {name}"
            raise NotFound(what, f"its brokers are {valid}", self._command_hint("status"))

    def _require_running(self, ids: list[int]) -> list[ServerProcess]:
        """The processes with these ids. Raises UsageError when one of the processes has ended."""
        processes = [self._supervisor.processes[id] for id in ids]
        for process in processes:
            if not process.has_pid:
                why = f"it is {process.state}"
                if process.state == "failed" and process.last_end:
                    why = f"it has failed ({process.last_end})"
                hint = self._way_back(process.id)
                raise UsageError(f"{process_names([process.id])} is not running", why, hint)
        return processes

    def _require_way_back(self, ids: list[int]) -> None:
        """Raises UsageError if one of these brokers would not come back from a restart."""
        if COORDINATOR in ids:
            return
        for id in ids:
            if obstacle := self._registration_obstacle(id):
                what = f"{process_names([id])} was not restarted"
                raise UsageError(what, obstacle, self._way_back(id))

    def _way_back(self, id: int) -> str:
        """Return the commands after which this process works, or else one that shows its log."""
        # Only errors need these modules.
        from kcluster.observe.build_status import build_snapshot  # noqa: PLC0415
        from kcluster.observe.diagnosis.texts import format_way_back_of  # noqa: PLC0415

        snapshot = build_snapshot(self.describe(), image=None, reports={})
        return format_way_back_of(id, snapshot) or f"tail {self._supervisor.workdir.log_path(id)}"

    def _require_disk_faults_enabled(self) -> None:
        """Raises UsageError when disk faults are disabled in this cluster."""
        if not allows_disk_faults(self._supervisor.workdir.cluster.options):
            why = f"it was started with {FAULT_INJECTION}=false"
            down = self._command_hint("down")
            up = self._command_hint("up")
            hint = f"{down} && {up} -X {FAULT_INJECTION}=true"
            raise UsageError("disk faults are disabled in this cluster", why, hint)

    def _start_failure_response(self, failed: StartFailed) -> c.Refused:
        """Return the response for a process that did not start, or is not ready yet."""
        process = failed.process
        if process.id == REGISTRY:
            what = "the schema registry did not start"
            return c.Refused(what, failed.reason, self._command_hint("logs registry"))
        obstacle = self._registration_obstacle(process.id)
        if obstacle and process.state == "starting":
            what = f"{process_names([process.id])} is not ready yet"
            why = f"{obstacle}; it keeps trying, and joins the cluster as soon as it can"
            return c.Refused(what, why, self._way_back(process.id))
        what = f"{process_names([process.id])} did not start"
        faults = self._supervisor.faults.faults_of_process(process.id)
        if faults and not obstacle:
            why = f"{failed.reason}, with fault {faults[0].number}: {faults[0].text}"
            return c.Refused(what, why, self._command_hint(f"heal {faults[0].number}"))
        return c.Refused(what, failed.reason, self._way_back(process.id))


def _kill_warning(ids: list[int], timeout_ms: int) -> str:
    if not ids:
        return ""
    timeout = format_duration(timeout_ms)
    was = "was" if len(ids) == 1 else "were"
    return f"{process_names(ids)} did not shut down cleanly within {timeout}, and {was} killed"


def _unsynced_warning(ids: list[int]) -> str:
    if not ids:
        return ""
    return f"the shutdown of {process_names(ids)} was not clean, because not all logs were synced"


def _process_event(event: str, process: ServerProcess) -> c.ProcessEvent:
    return c.ProcessEvent(event, process.id, process.incarnation, time.monotonic_ns())


def _exit_event(process: ServerProcess) -> c.ProcessEvent:
    is_silent = process.silent_end_ms > 0
    return c.ProcessEvent("died", process.id, process.incarnation, process.ended_ns, is_silent)
