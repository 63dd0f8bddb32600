"""Collects the marks on the time line of a load: elections, changes of ISRs, and anomalies."""

from __future__ import annotations

import itertools
from collections.abc import Iterable
from typing import Final

import msgspec

from kcluster.tools.chaos.load_checks.anomaly_causes import AnomalyFinding
from kcluster.wire.bus.events import ClusterEvent

SLOTS: Final = 300
"""The duration of a load is divided into this many slots. Events of one type in one slot become a
single `TimelineMark`."""

REACTIONS: Final = ("election", "isr")
"""Types of events that show how the cluster has reacted."""

ANOMALY: Final = "anomaly"


class TimelineMark(msgspec.Struct, frozen=True):
    """A point on a report's timeline, for elections, ISR changes or anomalies that are close in
    time."""

    at_ms: int
    type: str
    """election or isr, as in `kcluster events`, or anomaly. The time of an anomaly is that of the
    acknowledgement of its first record."""
    events: int
    text: str
    """The description of the first event."""


def timeline_marks(
    events: Iterable[ClusterEvent],
    findings: Iterable[AnomalyFinding],
    topic: str,
    begun_ms: int,
    until_ms: int,
) -> list[TimelineMark]:
    """Return the topic's elections, ISR changes and anomalies as points on the load's timeline."""
    slot_ms = until_ms // SLOTS + 1
    marks: dict[tuple[int, str], TimelineMark] = {}
    reactions = (
        TimelineMark(event.at_ms - begun_ms, event.type, 1, f"{event.subject}: {event.text}")
        for event in events
        if event.topic == topic and event.type in REACTIONS
    )
    anomalies = (TimelineMark(finding.at_ms, ANOMALY, 1, finding.text) for finding in findings)
    for mark in itertools.chain(reactions, anomalies):
        if 0 <= mark.at_ms <= until_ms:
            key = mark.at_ms // slot_ms, mark.type
            first = min(marks.get(key, mark), mark, key=lambda candidate: candidate.at_ms)
            count = marks[key].events + 1 if key in marks else 1
            marks[key] = msgspec.structs.replace(first, events=count)
    return sorted(marks.values(), key=lambda mark: (mark.at_ms, mark.type))
