"""Compares and sums up lists of losses. No I/O."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from kcluster.core.ledger.ranges import subtract
from kcluster.wire.bus.losses import Loss


def subtract_losses(losses: Iterable[Loss], others: Iterable[Loss]) -> list[Loss]:
    """Return the parts of `losses` that `others` do not have."""
    known: dict[tuple[str, int, int, bool], list[range]] = defaultdict(list)
    for other in others:
        known[_writer_of(other)].append(other.offsets)
    rest = []
    for loss in losses:
        ranges = known.get(_writer_of(loss))
        if ranges is None:
            rest.append(loss)
        else:
            rest += map(loss.with_offsets, subtract(loss.offsets, ranges))
    return rest


def _writer_of(loss: Loss) -> tuple[str, int, int, bool]:
    """Offsets mean the same records only in losses for which this is equal."""
    return loss.topic_id, loss.partition, loss.leader_epoch, loss.is_certain


def last_loss_times(losses: Iterable[Loss]) -> dict[str, dict[int, int]]:
    """Return the time of the last loss, by topic and partition."""
    times_ms: dict[str, dict[int, int]] = {}
    for loss in losses:
        of_topic = times_ms.setdefault(loss.topic, {})
        of_topic[loss.partition] = max(of_topic.get(loss.partition, 0), loss.at_ms)
    return times_ms


def count_by_partition(losses: Iterable[Loss]) -> dict[str, dict[int, int]]:
    """Return the number of lost offsets, by topic and partition."""
    counts: dict[str, dict[int, int]] = {}
    for loss in losses:
        if loss.is_certain:
            of_topic = counts.setdefault(loss.topic, {})
            of_topic[loss.partition] = of_topic.get(loss.partition, 0) + len(loss.offsets)
    return counts
