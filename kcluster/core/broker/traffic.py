"""Counts the bytes and records that clients have written to this broker and read from it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection

from kcluster.wire.bus.monitoring import TrafficCounters


class TrafficCounts:
    def __init__(self) -> None:
        self.by_topic: dict[str, TrafficCounters] = defaultdict(TrafficCounters)
        self._deleted = TrafficCounters()
        """The traffic of all deleted topics together, so that the total never falls."""

    def count_read(self, topic: str, size: int) -> None:
        self.by_topic[topic].bytes_out += size

    def retain_topics(self, topics: Collection[str]) -> None:
        """Keep the counts of these topics. The counts of all other topics, which were deleted,
        remain only in the total."""
        for topic in [topic for topic in self.by_topic if topic not in topics]:
            _add_traffic(self._deleted, self.by_topic.pop(topic))

    def total(self) -> TrafficCounters:
        total = TrafficCounters()
        for traffic in (self._deleted, *self.by_topic.values()):
            _add_traffic(total, traffic)
        return total


def _add_traffic(total: TrafficCounters, traffic: TrafficCounters) -> None:
    for field in TrafficCounters.__struct_fields__:
        setattr(total, field, getattr(total, field) + getattr(traffic, field))
