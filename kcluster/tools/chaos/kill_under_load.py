"""Writes and reads checked records through the kills of `kcluster kill-broker --check`.

    first records --> kills --> restarts --> full ISRs --> records for a moment --> check

The check leaves out each step that cannot come, as `recovery_outlook.py` says.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from kcluster.basics import clock
from kcluster.basics.command_hints import runnable
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import broker_names, format_duration
from kcluster.cluster.operations.kill import KillPlan, KillResult, update_error
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.core.metadata.image import ClusterImage
from kcluster.errors import UsageError
from kcluster.observe.build_status import build_snapshot, request_metadata_image
from kcluster.observe.diagnosis.availability import partition_names
from kcluster.observe.diagnosis.problems import steps_for_processes
from kcluster.observe.diagnosis.texts import format_steps
from kcluster.supervisor_client.cluster_file import ClusterFile
from kcluster.supervisor_client.process_commands import process_names
from kcluster.tools.chaos.load.client_thread import without_wait_warnings
from kcluster.tools.chaos.load.load import BROKEN_SETTLE_S, CheckedLoad, LoadPlan
from kcluster.tools.chaos.load.plan import LoadTask
from kcluster.tools.chaos.load.topic_choice import OTHER_TOPIC, NoSubstituteTopic, choose_topic
from kcluster.tools.chaos.recovery_outlook import RecoveryOutlook, foresee_recovery
from kcluster.tools.chaos.reports.report import LoadReport, make_empty_report

LOAD: Final = LoadPlan(duration_s=None)

FIRST_RECORDS_S: Final = 10.0
"""The longest wait until each partition has acknowledged a record, before the first kill."""

MOMENT_S: Final = 1.0
"""How long the load goes on when the outage is over."""

POLL_S: Final = 0.02
OUTLOOK_S: Final = 0.2
"""The time between two readings of the cluster's state."""

NOTE_S: Final = 2.0
"""After this time, the check says what it waits for."""


def recovery_timeout_ms(plan: KillPlan) -> int:
    """Return how long the check waits after the last restart. A timeout beside `--wait` is meant
    for that step, which may be far shorter than a recovery, so it can only extend this wait."""
    default_ms = int(LOAD.settle_s * 1000)
    if plan.timeout_ms is None:
        return default_ms
    return plan.timeout_ms if plan.until == "none" else max(plan.timeout_ms, default_ms)


class KillCheck:
    """Runs a checked load from before the first kill until the outage of the last one is over."""

    def __init__(
        self,
        connections: ProcessConnections,
        cluster_file: ClusterFile,
        plan: KillPlan,
        *,
        command: str,
        on_note: Callable[[str], None],
        is_interrupted: Callable[[], bool],
    ) -> None:
        """`command` is the command line that repeats the run."""
        self._connections = connections
        self._plan = plan
        self._is_followed_by_restart = plan.is_followed_by_restart(cluster_file)
        self._on_note = on_note
        self._is_interrupted = is_interrupted
        self._task = LoadTask(LOAD, command, cluster_file.name)
        self._step_timeout_ms = plan.step_timeout_ms(cluster_file)
        self._timeout_ms = recovery_timeout_ms(plan)
        self._topic = LOAD.topic
        self._deadline_s = 0.0
        self._victims: set[int] = set()
        self._image: ClusterImage | None = None

    def run(self, kill: Callable[[], KillResult]) -> tuple[KillResult, LoadReport]:
        """Call `kill`, which kills brokers as planned, while a load writes and reads records.
        Return its result and the load's report. Raises UsageError if the load cannot begin.

        A user's records in the load's topic never prevent the kill. If no other topic can take its
        place, nothing is written, and the report is incomplete."""
        try:
            load = self._create_load()
        except NoSubstituteTopic as error:
            plan = replace(LOAD, topic=OTHER_TOPIC)
            self._on_note(f"{error.what}: {error.why}; try: {runnable(error.hint)}")
            return kill(), make_empty_report(plan, self._task.cluster, reason=error.what)
        self._load = load
        self._read_outlook()
        if self._outlook.unwritable:
            self._note_unwritable_partitions()
            load.give_up_on_recovery()
        load.prepare()
        self._read_outlook()  # The partitions of a new topic have leaders only now.
        with without_wait_warnings():
            return self._kill_under_load(load, kill)

    def _kill_under_load(
        self, load: CheckedLoad, kill: Callable[[], KillResult]
    ) -> tuple[KillResult, LoadReport]:
        load.start()
        sends = load.count_sends()
        clock.wait_until(
            lambda: self._has_records(sends) or self._is_interrupted(), FIRST_RECORDS_S, POLL_S
        )
        result = kill()
        self._victims = {id for failover in result.failovers for id in failover.victims}
        try:
            reason = self._write_through_outage(result)
        except UsageError as error:
            reason = f"the state of the cluster could not be read: {error.what}"
        result.is_interrupted = self._is_interrupted()
        self._note_down_brokers()
        if reason:
            load.mark_incomplete(reason)
            load.give_up_on_recovery()
        else:
            load.limit_waits(max(round(self._deadline_s - clock.monotonic()), BROKEN_SETTLE_S))
        load.stop_and_drain(self._outlook.down_brokers)
        report = load.check_and_report()
        update_error(self._connections, self._plan, result)
        return result, report

    def _create_load(self) -> CheckedLoad:
        self._read_outlook()
        chosen = choose_topic(self._task, waits_for_leaders=not self._outlook.unwritable)
        self._topic = chosen.topic
        self._on_note(chosen.note or f"the check writes only to its own topic, {chosen.topic}")
        plan = replace(LOAD, topic=chosen.topic)
        return CheckedLoad(plan, self._task.cluster, self._task.command)

    def _write_through_outage(self, result: KillResult) -> str:
        """Wait until the outage is over, as far as it will ever be. Return why the load has not
        tested it to its end, or ""."""
        self._read_outlook()
        if not result.failovers:
            return "no process was killed"
        # The topic may be older than a killed broker, so that the kills cannot affect the load.
        if self._victims.isdisjoint({COORDINATOR, *self._topic_brokers}):
            return self._explain_missing_replicas()
        exits_ns = [victim.died_ns for victim in result.failovers[-1].victims.values()]
        if not all(exits_ns):
            return f"a process did not exit within {format_duration(self._step_timeout_ms)}"
        restart_s = max(exits_ns) / 1e9 + (self._plan.restart_after_ms or 0) / 1000
        self._deadline_s = restart_s + self._timeout_ms / 1000
        if self._outlook.unwritable:
            self._note_unwritable_partitions()
        if awaited := self._await_recovery():
            if self._is_interrupted():
                return f"the check was interrupted while it waited for {awaited}"
            limit = format_duration(self._timeout_ms)
            return f"the check waited {limit} for {awaited}; a longer --timeout may help"
        clock.wait_until(self._is_interrupted, MOMENT_S, POLL_S)
        # Without the coordinator, a dead broker stays in its ISRs, and seems to be in sync.
        if self._outlook.unwritable:
            return f"{partition_names(self._outlook.unwritable)} could not take writes at the end"
        return ""

    def _await_recovery(self) -> str:
        """Wait for the restarts, the ISRs and new acknowledgements. Return what has not come in
        time, or ""."""
        note_s = clock.monotonic() + NOTE_S
        noted = ""
        sends = None
        while True:
            if self._outlook.awaiting_restart & self._victims:
                # Under --restart always, only the supervisor knows when the restart is due.
                now_s = clock.monotonic()
                self._deadline_s = max(self._deadline_s, now_s + self._timeout_ms / 1000)
            if awaited := self._outlook.awaited:
                sends = None
            else:
                sends = sends or self._load.count_sends()
                if not clock.wait_until(partial(self._has_records, sends), MOMENT_S, POLL_S):
                    awaited = f"each partition of {self._topic} to acknowledge records"
            if not awaited or self._is_interrupted() or clock.monotonic() > self._deadline_s:
                return awaited
            if awaited != noted and clock.monotonic() > note_s:
                self._on_note(f"the check goes on writing, and waits for {awaited}")
                noted = awaited
                note_s = clock.monotonic() + NOTE_S
            clock.sleep(OUTLOOK_S)
            self._read_outlook()

    def _has_records(self, sends: list[int]) -> bool:
        """Whether each partition that can take writes has acknowledged a record that is newer than
        `sends`."""
        return self._outlook.writable <= self._load.acknowledged_partitions(sends)

    def _read_outlook(self) -> None:
        """Read the state of the cluster. Raises UsageError if the supervisor does not respond."""
        description = self._connections.control.describe()
        states = [info.state for info in description.processes]
        image = request_metadata_image(self._connections.bus_client, states)
        self._image = image or self._image  # While no process runs, the metadata does not change.
        self._snapshot = build_snapshot(description, self._image, reports={})
        self._outlook: RecoveryOutlook = foresee_recovery(description, self._snapshot, self._topic)

    @property
    def _topic_brokers(self) -> set[int]:
        """The brokers that have a replica of the load's topic."""
        return {
            replica.broker
            for partition in self._snapshot.partitions
            if partition.topic == self._topic
            for replica in partition.replicas
        }

    def _explain_missing_replicas(self) -> str:
        """Say how the killed brokers get a replica. The command deletes nothing, because a topic
        with this name may have a user's records."""
        brokers = sorted(self._topic_brokers | self._victims)
        ids = ",".join(map(str, brokers))
        command = f"kcluster reassign {self._topic}-0 --to {ids} --replicas {len(brokers)} --wait"
        names = broker_names(self._victims)
        return f"topic {self._topic} has no replica on {names}; to add one: {runnable(command)}"

    def _note_unwritable_partitions(self) -> None:
        names = partition_names(self._outlook.unwritable)
        steps = format_steps(steps_for_processes(self._snapshot, self._outlook.down))
        self._on_note(
            f"nothing will bring back enough replicas of {names}, so the check does not wait for"
            f" them; to bring them back: {runnable(steps or 'kcluster repair')}"
        )

    def _note_down_brokers(self) -> None:
        down = self._outlook.down_brokers
        killed = [id for id in down if id in self._victims and not self._is_followed_by_restart]
        if killed:
            self._load.notes.append(f"{process_names(killed)} stayed down; try --restart-after 1s")
        if others := [id for id in down if id not in killed]:
            self._load.notes.append(f"{process_names(others)} stayed down")
