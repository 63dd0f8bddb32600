"""Unions and differences of ranges of offsets."""

from __future__ import annotations

from collections.abc import Iterable
from operator import attrgetter


def intersect(first: range, second: range) -> range:
    return range(max(first.start, second.start), min(first.stop, second.stop))


def merge(ranges: Iterable[range]) -> list[range]:
    """Return the same offsets in as few ranges as possible, in rising order."""
    merged: list[range] = []
    for offsets in sorted(filter(None, ranges), key=attrgetter("start")):
        if merged and offsets.start <= merged[-1].stop:
            merged[-1] = range(merged[-1].start, max(merged[-1].stop, offsets.stop))
        else:
            merged.append(offsets)
    return merged


def subtract(whole: range, others: Iterable[range]) -> list[range]:
    """Return the parts of `whole` that none of `others` contains, in rising order."""
    parts = []
    start = whole.start
    for other in merge(others):
        parts.append(range(start, min(other.start, whole.stop)))
        start = max(start, other.stop)
    parts.append(range(start, whole.stop))
    return [part for part in parts if part]
