"""Prints notes on what a command that ends, pauses or starts processes has done to the cluster."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from kcluster.basics import clock
from kcluster.basics.command_hints import runnable
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import format_duration
from kcluster.cli.framework import output
from kcluster.cluster.operations.loss_watch import LossWatch
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.errors import UsageError
from kcluster.observe import change_texts
from kcluster.observe.build_status import build_snapshot, request_metadata_image
from kcluster.observe.diagnosis.availability import describe_availability
from kcluster.observe.diagnosis.problems import Kind, diagnose, steps_for_processes, way_back
from kcluster.observe.diagnosis.texts import describe_loss_warnings, describe_problem, format_steps
from kcluster.observe.loss_texts import describe_unknown_losses
from kcluster.observe.snapshot import BrokerStatus, ClusterSnapshot
from kcluster.observe.timeline.timeline import Timeline
from kcluster.processes.datadir.journal import last_events
from kcluster.supervisor_client.find import running_cluster
from kcluster.supervisor_client.process_commands import describe_pending_kills, process_names
from kcluster.wire.bus.losses import LedgerReport

SETTLE_S: Final = 1.0
"""How long the notes wait for a change of the metadata that is about to come."""
POLL_S: Final = 0.005
JOURNAL_S: Final = 0.02
"""The events of an election reach the journal a little later than the metadata."""
EVENTS_MAX: Final = 2_000

LATER_LOSSES: Final = "a partition without a leader shows its losses only when it has one again"


class ProcessChangeNotes:
    """Create this before the command is sent. With --quiet, it sends no request."""

    def __init__(
        self, connections: ProcessConnections, *, has_isrs: bool = True, has_losses: bool = True
    ) -> None:
        """`has_isrs` says whether the notes list the changes of ISRs, and `has_losses` whether they
        warn of lost records."""
        self._has_isrs = has_isrs
        self._connections = connections
        self._losses = LossWatch(connections) if has_losses and not output.is_quiet() else None
        self.begin_change()

    def begin_change(self) -> None:
        """Read the state with which the next `describe_change` compares."""
        self._before = self._read_state()
        self._begun_ms = clock.wall_ms()

    def print(self, ids: Sequence[int], *, back_after_ms: int | None = None) -> None:
        """Print what has changed since the command was sent to the processes `ids`.

        `back_after_ms` says when the supervisor starts or resumes them."""
        for line in (*self.describe_change(ids), *self.describe_state(ids, back_after_ms)):
            output.note(line)

    def describe_change(self, ids: Sequence[int]) -> list[str]:
        """Return the lines about the leaders and ISRs that have changed since `begin_change`, or
        since the last call."""
        before = self._before
        after = None if before is None else self._await_change(ids)
        if before is None or after is None:
            return []
        clock.sleep(JOURNAL_S)
        lines = [
            *change_texts.describe_new_leaders(before, after, self._elected_ms(before, ids)),
            *(change_texts.describe_isr_changes(before, after) if self._has_isrs else ()),
            *change_texts.describe_catching_up(after, ids),
        ]
        self._before = after
        self._begun_ms = after.at_ms
        return lines

    def describe_state(
        self, ids: Sequence[int], back_after_ms: int | None, *, has_lost_files: bool = False
    ) -> list[str]:
        """Return the lines about what clients can do now, and how the processes `ids` come back.
        `has_lost_files` says that the command has destroyed data."""
        if self._before is None:
            return []
        report = LedgerReport(begun_ns=0)
        if self._losses is not None:
            report = self._losses.find_new_after_failover()
        try:
            snapshot = self._connections.snapshot()
            pending_kills = describe_pending_kills(self._connections.control.describe())
        except UsageError:
            return []
        losses = describe_loss_warnings(report.losses, snapshot.name)
        warnings = [f"warning: {text}: {runnable(hint)}" for text, hint in losses]
        if report.unknown:
            warnings.append(f"warning: {describe_unknown_losses(report.unknown)}")
        if has_lost_files and report.unchecked:
            status = runnable(f"kcluster status -c {snapshot.name}")
            warnings.append(f"warning: {LATER_LOSSES}: {status}")
        if pending_kills:
            warnings.append(f"warning: {pending_kills}")
        return [*_describe_state(snapshot, ids, back_after_ms), *warnings]

    def _elected_ms(self, before: ClusterSnapshot, ids: Sequence[int]) -> float | None:
        """Return after how long the last partition that these brokers led had a new leader, as the
        TUI shows it. Return None unless the journal has what became of each such partition."""
        events = last_events(Path(before.directory) / "logs", EVENTS_MAX)
        timeline = Timeline()
        timeline.apply(itertools.dropwhile(lambda event: event.at_ms < self._begun_ms, events))
        led = {partition.tp for partition in before.partitions if partition.leader in ids}
        for outage in timeline.outages.recent:
            moved = outage.moved_leaders
            if moved and led <= moved.keys() | outage.without_leader.partitions:
                return (max(moved.values()) - outage.begun_ns) / 1e6
        return None

    def _await_change(self, ids: Sequence[int]) -> ClusterSnapshot | None:
        deadline_s = clock.monotonic() + SETTLE_S
        while (snapshot := self._read_state()) is not None:
            brokers = [b for b in snapshot.brokers if b.id in ids or COORDINATOR in ids]
            is_due = snapshot.coordinator.state == "running" and any(map(_is_changing, brokers))
            if not is_due or clock.monotonic() > deadline_s:
                break
            clock.sleep(POLL_S)
        return snapshot

    def _read_state(self) -> ClusterSnapshot | None:
        """Return the processes, leaders and ISRs. An error only costs the notes."""
        if output.is_quiet():
            return None
        with contextlib.suppress(UsageError):
            description = self._connections.control.describe()
            states = [info.state for info in description.processes]
            image = request_metadata_image(self._connections.bus_client, states)
            return build_snapshot(description, image, reports={})
        return None


def _is_changing(broker: BrokerStatus) -> bool:
    """Whether the coordinator is about to change the broker's place in the metadata. It notices a
    pause or a silent kill only when the broker's session has ended."""
    if broker.state == "running":
        return bool(broker.replicas_outside_isr)
    return broker.state != "paused" and not broker.session_left_ms and broker.is_fenced is False


def _restarts_always(cluster: str) -> bool:
    return running_cluster(cluster).restart == "always"


def _describe_state(
    snapshot: ClusterSnapshot, ids: Sequence[int], back_after_ms: int | None
) -> Iterator[str]:
    """Yield what the cluster's state means for clients, and the way back."""
    problems = diagnose(snapshot)
    for problem in problems:
        if problem.kind in (Kind.NO_LEADER, Kind.FAULT) or problem.needs_user:
            yield describe_problem(problem)
    yield from describe_availability(snapshot)
    states = {broker.id: broker.state for broker in snapshot.brokers}
    states[COORDINATOR] = snapshot.coordinator.state
    away = [id for id in ids if states.get(id, "running") not in ("running", "starting")]
    own_steps = steps_for_processes(snapshot, away) if away else []
    is_paused = any(states[id] == "paused" for id in away)
    if away and back_after_ms is not None:
        verb = "resumed" if is_paused else "started again"
        yield f"{process_names(away)} will be {verb} after {format_duration(back_after_ms)}"
    elif any(states[id] == "killed" for id in away) and _restarts_always(snapshot.name):
        yield f"{process_names(away)} will be started again, because of --restart always"
    elif own_steps:
        state = "paused" if is_paused else "down"
        commands = runnable(format_steps(own_steps))
        yield f"{process_names(away)} will stay {state} until you run: {commands}"
    if (all_steps := way_back(problems)) not in ([], own_steps):
        yield f"to fix the whole cluster: {runnable(format_steps(all_steps))}"
