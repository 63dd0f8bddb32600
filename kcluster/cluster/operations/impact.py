"""Examines what the faults of a run do to the topics of a cluster, without writing to any of them.

state before the first fault --> faults --> state, and the journal since then --> TopicImpact
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from kcluster.basics import clock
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
    find_losses,
)
from kcluster.observe.uncommitted_losses import find_uncommitted_losses
from kcluster.processes.datadir.journal import events_after, last_events
from kcluster.wire.bus.events import ClusterEvent

SETTLE_S: Final = 1.0
"""How long the report waits for the last events, and for a failover that is under way."""
OUTCOME_S: Final = 10.0
"""How long it waits for the outcome of a possible loss, if all processes run."""
POLL_S: Final = 0.05

NO_METADATA: Final = "no process that has the metadata responded"
MISSING_EVENTS: Final = "events are missing from the journal"


class _State(NamedTuple):
    snapshot: ClusterSnapshot
    image: ClusterImage | None
    settings: dict[str, str]
    """The settings with which the cluster was started."""


class ImpactWatch:
    """Create this before the first fault. It never fails: what it cannot read is unknown."""

    def __init__(self, connections: ProcessConnections, left_over: Container[str] = ()) -> None:
        """`left_over` are topics that have only records of earlier loads."""
        self._left_over = left_over
        self._connections = connections
        self._before: _State | None = None
        self._error = NO_METADATA
        try:
            self._logs = Path(connections.control.describe().directory) / "logs"
            self._last_seq = max((event.seq for event in last_events(self._logs, 1)), default=0)
            self._begin_ns = clock.monotonic_ns()
            self._begin_ms = clock.wall_ms()
            self._before = self._read_state()
        except (UsageError, OSError) as error:
            self._error = _describe_error(error)

    def examine(
        self,
        own_topics: Container[str] = (),
        max_outage_ms: int | None = None,
        acks_one_topics: Collection[str] = (),
    ) -> TopicImpact:
        """Return what has happened to all topics but these since the watch was created. An outage
        that exceeds `max_outage_ms` is listed even if it is in these topics, or an ordinary
        failover. In `acks_one_topics`, a record that only the leader had is a possible loss."""
        impact = TopicImpact(unknown=self._error, are_losses_known=False)
        begun_s = clock.monotonic()
        try:
            while self._before is not None and self._before.image is not None:
                impact, wait_s = self._examine_now(
                    self._before, own_topics, max_outage_ms, acks_one_topics
                )
                if clock.monotonic() >= begun_s + wait_s:
                    break
                clock.sleep(POLL_S)
        except (UsageError, OSError) as error:
            impact = TopicImpact(unknown=_describe_error(error), are_losses_known=False)
        return replace(impact, max_outage_ms=max_outage_ms)

    def _examine_now(
        self,
        before: _State,
        own_topics: Container[str],
        max_outage_ms: int | None,
        acks_one_topics: Collection[str],
    ) -> tuple[TopicImpact, float]:
        """Return the impact so far, and for how many seconds more events are worth waiting for."""
        after = self._read_state(last_image=before.image)
        end_ns = clock.monotonic_ns()
        events = events_after(self._logs, self._last_seq)
        image = after.image
        assert image is not None
        setting_of = topic_settings(after.settings, image)
        timeline = Timeline()
        timeline.begin_with(before.snapshot, self._begin_ns, self._last_seq)
        timeline.apply(events)
        all_losses = find_losses(
            timeline, before.snapshot, after.snapshot, self._begin_ms, setting_of
        )
        losses = [
            replace(loss, is_left_over=loss.topic in self._left_over)
            for loss in all_losses
            if loss.topic not in own_topics
        ]
        unreported = set(acks_one_topics) - {loss.topic for loss in losses}
        losses += find_uncommitted_losses(before.snapshot, after.snapshot, events, unreported)
        processes = [after.snapshot.coordinator.state, *(it.state for it in after.snapshot.brokers)]
        will_be_known = set(processes) <= {"running", "starting"} and not timeline.gaps
        wait_s = OUTCOME_S if will_be_known and not all(it.is_certain for it in losses) else 0.0
        partitions = after.snapshot.partitions
        # The metadata of `before` proves nothing about the events since then. But without a running
        # process, no event can be under way either.
        is_consistent = image is before.image or timeline.partitions.agrees_with(partitions)
        if timeline.gaps or not is_consistent:
            # The supervisor remembers which committed records were lost. A loss of uncommitted
            # records, which acks=1 allows, appears only in the journal.
            are_known = not acks_one_topics
            impact = TopicImpact(losses=losses, unknown=MISSING_EVENTS, are_losses_known=are_known)
            return impact, 0.0 if timeline.gaps else max(wait_s, SETTLE_S)

        outages = []
        failovers_ms = []
        for outage in timeline.partitions.outages(partitions, end_ns):
            if max_outage_ms is not None and round(outage.duration_ms) > max_outage_ms:
                outages.append(outage)
            elif outage.partition.topic in own_topics:
                continue
            elif outage.is_ordinary_failover:
                failovers_ms.append(outage.duration_ms)
            else:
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
        limits = _describe_limits(events, own_topics, has_faults=has_faults)
        if any(outage.awaits_failover and not outage.is_over for outage in outages):
            wait_s = max(wait_s, SETTLE_S)
        impact = TopicImpact(
            outages=reported,
            losses=losses,
            longest_failover_ms=round(max(failovers_ms, default=0)),
            limits=limits,
        )
        return impact, wait_s

    def _read_state(self, last_image: ClusterImage | None = None) -> _State:
        """`last_image` is used if no process has the metadata."""
        description = self._connections.control.describe()
        states = [info.state for info in description.processes]
        image = request_metadata_image(self._connections.bus_client, states) or last_image
        return _State(build_snapshot(description, image, reports={}), image, description.options)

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
            "only leaders and ISRs were examined, and the injected faults may have done more"
        )
    if any(is_kind(event, TopicDeleted) and event.topic not in own_topics for event in events):
        limits.append("deleted topics were examined only for certain losses")
    return limits


def _describe_error(error: UsageError | OSError) -> str:
    return error.what if isinstance(error, UsageError) else f"the journal cannot be read: {error}"
