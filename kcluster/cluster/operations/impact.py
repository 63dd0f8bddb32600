"""Examines what the faults of a run do to the topics of a cluster, without writing to any of them.

state before the first fault --> faults --> state, journal and ledger --> TopicImpact
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Container, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from kcluster.basics import clock
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.cluster.operations.loss_watch import LossWatch, candidates_for_leader
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.config import Settings
from kcluster.core.metadata.image import BROKER_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kcluster.core.traces import TopicDeleted
from kcluster.errors import UsageError
from kcluster.observe.build_status import build_snapshot, request_metadata_image
from kcluster.observe.event_traces import is_kind
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.observe.timeline.partitions import PartitionOutage
from kcluster.observe.timeline.timeline import Timeline
from kcluster.observe.topic_impact import (
    ReportedOutage,
    TopicImpact,
    TopicSetting,
    explain_outage,
    is_users_topic,
    report_loss,
)
from kcluster.processes.datadir.journal_follower import JournalFollower
from kcluster.wire.bus.control import ProcessInfo
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.losses import LedgerReport

SETTLE_S: Final = 1.0
"""How long the report waits for the last events, and for a failover that is under way."""
OUTCOME_S: Final = 10.0
"""How long it waits for a leader that shows whether a partition still has its records."""
POLL_S: Final = 0.05

NO_METADATA: Final = "no process that has the metadata responded"
MISSING_EVENTS: Final = "events are missing from the journal"


class _State(NamedTuple):
    snapshot: ClusterSnapshot
    has_metadata: bool
    """Whether a process has supplied the present metadata."""
    processes: list[ProcessInfo]


class ImpactWatch:
    """Create this before the first fault, and close it at the end. It never fails: what it cannot
    read is unknown."""

    def __init__(self, connections: ProcessConnections, left_over: Container[str] = ()) -> None:
        """`left_over` are topics that have only records of earlier loads."""
        self._left_over = left_over
        self._connections = connections
        self._before: _State | None = None
        self._error = NO_METADATA
        self._image: ClusterImage | None = None
        self._options: dict[str, str] = {}
        """The settings with which the cluster was started."""
        self._struck: dict[str, int] = {}
        """`Description.struck_topics` at the last reading."""
        self._losses = LossWatch(connections)
        self._journal: JournalFollower | None = None
        self._events: list[ClusterEvent] = []
        try:
            self._journal = JournalFollower(Path(connections.control.describe().directory) / "logs")
            self._begin_ns = clock.monotonic_ns()
            self._begin_ms = clock.wall_ms()
            self._before = self._read_state()
        except (UsageError, OSError) as error:
            self._error = _describe_error(error)
        self._struck_before = self._struck

    def close(self) -> None:
        if self._journal is not None:
            self._journal.close()

    def examine(
        self, own_topics: Container[str] = (), max_outage_ms: int | None = None
    ) -> TopicImpact:
        """Return what has happened to all topics but these since the watch was created. An outage
        that exceeds `max_outage_ms` is listed even if it is in these topics, or an ordinary
        failover."""
        report = self._await_outcome(own_topics)
        impact = self._examine_outages(own_topics, max_outage_ms)
        setting_of = topic_settings(self._options, self._image or ClusterImage())
        losses = [
            report_loss(loss, setting_of, is_left_over=loss.topic in self._left_over)
            for loss in report.losses
            if loss.topic not in own_topics
        ]
        acknowledged = {
            topic: count for topic, count in report.acknowledged.items() if topic not in own_topics
        }
        deleted = {event.topic for event in self._events if is_kind(event, TopicDeleted)}
        struck = [
            topic
            for topic, number in self._struck.items()
            if number != self._struck_before.get(topic)
            if is_users_topic(topic) and topic not in own_topics
        ]
        return replace(
            impact,
            struck_topics=sorted(struck),
            deleted_topics=sorted(filter(is_users_topic, deleted & acknowledged.keys())),
            losses=losses,
            acknowledged=None if report.unknown else acknowledged,
            are_losses_known=not report.unknown and not report.unchecked,
            unknown_losses=report.unknown,
            unchecked=report.unchecked,
            max_outage_ms=max_outage_ms,
        )

    def _await_outcome(self, own_topics: Container[str]) -> LedgerReport:
        """Read the ledger. If a partition of the user has no leader but will get one without a
        command, wait for that leader. The report lists only the user's partitions as unchecked."""
        deadline_s = clock.monotonic() + OUTCOME_S
        while True:
            report = self._losses.find_new()
            unchecked = {
                tp
                for tp in report.unchecked
                if is_users_topic(tp.topic)
                if tp.topic not in own_topics and tp.topic not in self._left_over
            }
            is_leader_due = False
            if unchecked:
                with contextlib.suppress(UsageError):
                    now = self._read_state()
                    unchecked -= self._out_of_reach(now)
                    is_leader_due = _will_be_led(unchecked, now)
            if not is_leader_due or clock.monotonic() >= deadline_s:
                return replace(report, unchecked=sorted(unchecked))
            clock.sleep(POLL_S)

    def _out_of_reach(self, now: _State) -> set[TopicPartition]:
        """Return the partitions whose complete replicas have been down during the whole run, so
        that it has done nothing to their records."""
        if self._before is None:
            return set()
        down = {info.state for info in self._before.processes if not info.state.pid}
        still_down = {info.state.id for info in now.processes if info.state in down}
        return {
            partition.tp
            for partition in self._before.snapshot.partitions
            if (candidates := candidates_for_leader(partition)) and candidates <= still_down
        }

    def _examine_outages(
        self, own_topics: Container[str], max_outage_ms: int | None
    ) -> TopicImpact:
        if self._before is None or not self._before.has_metadata:
            return TopicImpact(unknown=self._error)
        deadline_s = clock.monotonic() + SETTLE_S
        try:
            while True:
                impact, is_settled = self._examine_now(self._before, own_topics, max_outage_ms)
                if is_settled or clock.monotonic() >= deadline_s:
                    return impact
                clock.sleep(POLL_S)
        except (UsageError, OSError) as error:
            return TopicImpact(unknown=_describe_error(error))

    def _examine_now(
        self, before: _State, own_topics: Container[str], max_outage_ms: int | None
    ) -> tuple[TopicImpact, bool]:
        """Return the outages so far, and whether no further events are worth waiting for."""
        after = self._read_state()
        end_ns = clock.monotonic_ns()
        assert self._journal is not None and self._image is not None
        self._events += self._journal.new_events()
        setting_of = topic_settings(self._options, self._image)
        timeline = Timeline()
        timeline.begin_with(before.snapshot, self._begin_ns, self._journal.last_seq)
        timeline.apply(self._events)
        partitions = after.snapshot.partitions
        # Earlier metadata proves nothing about the events since then. But without a running
        # process, no event can be under way either.
        is_consistent = not after.has_metadata or timeline.partitions.agrees_with(partitions)
        if timeline.gaps or not is_consistent:
            return TopicImpact(unknown=MISSING_EVENTS), bool(timeline.gaps)

        outages = []
        failover_ms: dict[str, int] = {}
        for outage in timeline.partitions.outages(partitions, end_ns):
            topic = outage.partition.topic
            duration_ms = round(outage.duration_ms)
            if max_outage_ms is not None and duration_ms > max_outage_ms:
                outages.append(outage)
            elif outage.is_ordinary_failover:
                failover_ms[topic] = max(failover_ms.get(topic, 0), duration_ms)
            elif topic not in own_topics:
                outages.append(outage)
        has_faults = bool(before.snapshot.faults or timeline.faults.intervals)
        counts = Counter(partition.topic for partition in partitions)
        reported = []
        for outage in outages:
            reason, prevention = explain_outage(outage, after.snapshot, setting_of)
            # A fault can take out a further replica as well, without an event that shows it.
            prevention = "" if has_faults else prevention
            reported.append(
                self._report(outage, reason, prevention, counts[outage.partition.topic])
            )
        limits = _describe_limits(self._events, own_topics, has_faults=has_faults)
        of_others_ms = (ms for topic, ms in failover_ms.items() if topic not in own_topics)
        impact = TopicImpact(
            outages=reported,
            longest_failover_ms=max(of_others_ms, default=0),
            failover_ms=failover_ms,
            limits=limits,
        )
        return impact, not any(outage.awaits_failover and not outage.is_over for outage in outages)

    def _read_state(self) -> _State:
        """If no process has the metadata, the snapshot has that of the last reading."""
        description = self._connections.control.describe()
        states = [info.state for info in description.processes]
        image = request_metadata_image(self._connections.bus_client, states)
        self._options = description.options
        self._struck = description.struck_topics
        self._image = image or self._image
        snapshot = build_snapshot(description, self._image, reports={})
        return _State(snapshot, image is not None, description.processes)

    def _report(
        self, outage: PartitionOutage, reason: str, prevention: str, topic_partitions: int
    ) -> ReportedOutage:
        return ReportedOutage(
            topic=outage.partition.topic,
            partition=outage.partition.partition,
            began_ms=self._begin_ms + (outage.spans[0].begin_ns - self._begin_ns) // 10**6,
            duration_ms=round(outage.duration_ms),
            ms_by_state={state: round(ms) for state, ms in outage.ms_by_state.items()},
            failover_ms=round(outage.failover_ms),
            began_earlier=outage.spans[0].begin_ns == self._begin_ns,
            is_over=outage.is_over,
            reason=reason,
            prevention=prevention,
            topic_partitions=topic_partitions,
        )


def _will_be_led(partitions: set[TopicPartition], now: _State) -> bool:
    """Whether one of these partitions will get a leader without a command."""
    coming = {info.state.id for info in now.processes if info.comes_back}
    return COORDINATOR in coming and any(
        coming & candidates_for_leader(partition)
        for partition in now.snapshot.partitions
        if partition.tp in partitions
    )


def topic_settings(options: dict[str, str], image: ClusterImage) -> TopicSetting:
    """`options` are the settings with which the cluster was started."""
    defaults = Settings(options | image.config_overrides(BROKER_RESOURCE, ""))

    def setting_of(topic: str, name: str) -> str:
        return defaults.topic_value(name, image.config_overrides(TOPIC_RESOURCE, topic))

    return setting_of


def _describe_limits(
    events: Sequence[ClusterEvent], own_topics: Container[str], *, has_faults: bool
) -> list[str]:
    limits = []
    if has_faults:
        limits.append(
            "only leaders and ISRs were examined, so injected faults may have caused more outages"
        )
    if any(is_kind(event, TopicDeleted) and event.topic not in own_topics for event in events):
        limits.append("deleted topics were examined only for certain losses")
    return limits


def _describe_error(error: UsageError | OSError) -> str:
    return error.what if isinstance(error, UsageError) else f"the journal cannot be read: {error}"
