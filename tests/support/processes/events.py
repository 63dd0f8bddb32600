"""Made-up events for a journal."""

from __future__ import annotations

from kcluster.wire.bus.events import ClusterEvent


def event(seq: int, text: str = "x") -> ClusterEvent:
    return ClusterEvent(seq, 1000 + seq, seq, -1, 1, "process", "Started", text, broker=1)


def of_partition(seq: int) -> ClusterEvent:
    return ClusterEvent(seq, 1000 + seq, seq, 1, 1, "log", "LogRecovered", "x", "orders", seq)
