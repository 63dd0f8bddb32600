"""The table of a run's report: a row for each topic that was written to or was affected. No I/O."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from kcluster.basics.wording import duration_text
from kcluster.observe.topic_impact import (
    NOT_FENCED,
    ReportedLoss,
    ReportedOutage,
    TopicImpact,
    is_users_topic,
)
from kcluster.tools.chaos.reports.report import LoadReport
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.reports.verdict import Verdict
from kcluster.wire.bus.losses import LossCause

COLUMNS: Final = ("topic", "acknowledged", "lost", "longest outage", "cause")
NUMBER_COLUMNS: Final = COLUMNS[1:4]

LOSS_CAUSES: Final[dict[LossCause, str]] = {
    "acks_1": "acks=1",
    "power_loss": "power loss",
    "unclean_election": "unclean election",
    "files": "lost files",
    "before_start": "incomplete replicas at the start",
}
FAILOVER: Final = "failover"


class TopicRow(msgspec.Struct, frozen=True, kw_only=True):
    """The field names are keys of the JSON output, so they do not change."""

    topic: str
    acknowledged: int | None
    """How many records were acknowledged during the run; null if that is unknown."""
    lost: int | None
    """How many acknowledged records were lost during the run, including older ones. It is null if
    no loss was found, but one is possible."""
    is_upper_bound: bool = False
    """Whether `lost` may include offsets that are no acknowledged records."""
    longest_outage_ms: int | None
    """The longest measured time in which a partition took no writes with acks=all. It is null if
    none was measured, but one is possible."""
    causes: list[str] = []
    """The causes of the losses, and then the cause of the longest outage."""
    is_load: bool = False
    """Whether kcluster's load has written to the topic, and has measured these figures."""

    @property
    def title(self) -> str:
        return f"{self.topic} (kcluster's load)" if self.is_load else self.topic

    def cells(self) -> tuple[str, ...]:
        """Return a text for each of `COLUMNS`."""
        acknowledged = "unknown" if self.acknowledged is None else f"{self.acknowledged:,}"
        lost = "unknown" if self.lost is None else f"{self.lost:,}"
        outage = "unknown" if self.longest_outage_ms is None else "-"
        return (
            self.title,
            acknowledged,
            f"up to {lost}" if self.is_upper_bound else lost,
            duration_text(self.longest_outage_ms) if self.longest_outage_ms else outage,
            "; ".join(self.causes) or "-",
        )


def topic_rows(report: RunReport, verdict: Verdict) -> list[TopicRow]:
    """Return the rows, the worst first. Among equals, the user's topics come first."""
    impact = report.other_topics or TopicImpact()
    topics = _Topics(impact, report.damaged_topics)
    names = topics.names()
    rows = []
    if (load := report.of_load) is not None:
        names.discard(load.load.topic)
        rows.append(topics.row_of_load(load))
    rows += map(topics.row, names)
    ranks: dict[str, int] = {}
    for rank, problem in enumerate(verdict.problems):
        ranks = dict.fromkeys(problem.topics, rank) | ranks
    return sorted(
        rows,
        key=lambda row: (
            ranks.get(row.topic, len(verdict.problems)),
            row.is_load,
            not is_users_topic(row.topic),
            -(row.lost or 0),
            row.topic,
        ),
    )


class _Topics:
    """The facts of a run, by topic."""

    def __init__(self, impact: TopicImpact, damaged: dict[str, list[str]]) -> None:
        self._impact = impact
        self._damaged = damaged
        self._unchecked = {tp.topic for tp in impact.unchecked}
        self._struck = set(impact.struck_topics)
        self._untimed = {*impact.struck_topics, *impact.deleted_topics}
        self._losses: dict[str, list[ReportedLoss]] = defaultdict(list)
        for loss in impact.losses:
            self._losses[loss.topic].append(loss)
        self._longest_outages: dict[str, ReportedOutage] = {
            outage.topic: outage for outage in sorted(impact.outages, key=lambda it: it.duration_ms)
        }

    def names(self) -> set[str]:
        """An ordinary failover gives no topic a row, and neither do writes to internal topics."""
        written = filter(is_users_topic, self._impact.acknowledged or ())
        suffered = *self._losses, *self._longest_outages, *self._damaged
        return {*written, *suffered, *self._unchecked, *self._struck}

    def row(self, topic: str) -> TopicRow:
        impact = self._impact
        losses = self._losses.get(topic, [])
        lost = sum(loss.records for loss in losses)
        is_loss_possible = bool(losses or impact.unknown_losses) or topic in self._unchecked
        outage_ms, outage_cause = self._longest_outage(topic)
        is_outage_possible = bool(impact.unknown) or topic in self._untimed
        return TopicRow(
            topic=topic,
            acknowledged=None if impact.acknowledged is None else impact.acknowledged.get(topic, 0),
            lost=None if is_loss_possible and not lost else lost,
            is_upper_bound=any(loss.is_upper_bound for loss in losses),
            longest_outage_ms=None if is_outage_possible and not outage_ms else outage_ms,
            causes=list(self._causes(topic, losses, outage_cause)),
        )

    def _causes(self, topic: str, losses: Sequence[ReportedLoss], of_outage: str) -> Iterator[str]:
        of_losses = {cause for loss in losses for cause in loss.causes}
        yield from (words for cause, words in LOSS_CAUSES.items() if cause in of_losses)
        if topic in self._damaged:
            yield "damaged-topic"
        if of_outage:
            yield of_outage
        if topic in self._struck:
            yield "request fault"

    def row_of_load(self, load: LoadReport) -> TopicRow:
        outage_ms, outage_cause = self._longest_outage(load.load.topic)
        if load.longest_wait_ms > outage_ms:
            outage_ms = load.longest_wait_ms
            outage_cause = "writers waited"
        is_loss_possible = load.lacks_acknowledgements or bool(load.unchecked_partitions)
        has_acks = load.load.acks != 0
        lost = load.lost if has_acks else 0  # With acks=0, the load counts sent records.
        anomalies = [name for name in load.anomalies if has_acks or name != "lost-write"]
        return TopicRow(
            topic=load.load.topic,
            acknowledged=load.acknowledged,
            lost=None if is_loss_possible and not lost else lost,
            longest_outage_ms=outage_ms if has_acks or outage_ms else None,
            causes=[*anomalies, outage_cause] if outage_cause else anomalies,
            is_load=True,
        )

    def _longest_outage(self, topic: str) -> tuple[int, str]:
        """Return the duration in ms and the cause, or 0 and ""."""
        failover_ms = self._impact.failover_ms.get(topic, 0)
        outage = self._longest_outages.get(topic)
        if outage is None or outage.duration_ms < failover_ms:
            return failover_ms, FAILOVER if failover_ms else ""
        return outage.duration_ms, FAILOVER if outage.reason == NOT_FENCED else outage.reason
