"""Finds in the journal which records of share groups were not accepted, by whom and why. No I/O.

Members get records in ranges, which become shorter as some of their records are accepted. The
earlier deliveries of a range are therefore the deliveries of the last range that overlaps it and
has a lower delivery count.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, Literal, TypeAlias

import msgspec

from kcluster.basics.wording import pluralize, printable
from kcluster.core import event_rate_limit
from kcluster.core import traces as t
from kcluster.core.group_event_texts import (
    MAYBE_MORE,
    describe_dead_letters,
    describe_release_cause,
    format_offset_range,
)
from kcluster.observe.event_traces import trace_of
from kcluster.wire.bus.events import ClusterEvent

TYPE: Final = "share"
"""The type of the events about such records."""

SEARCHED: Final = 100
"""How many earlier events of the same group and partition are searched for a previous delivery."""

SHOWN: Final = 10
"""The largest number of record ranges that are described in the output."""


class FailedDelivery(msgspec.Struct, frozen=True):
    """A delivery that has not ended with an acceptance."""

    at_ms: int
    """The wall clock time of its end."""
    count: int
    member: str
    cause: str
    """A value of `traces.ShareReleaseCause`."""


class DeadLetterEvent(t.DeadLettersWritten, frozen=True, tag=False):
    """A write of archived records to a dead-letter topic, with its time."""

    at_ms: int


class ReturnedRecords(msgspec.Struct, frozen=True, kw_only=True):
    """Consecutive records that were not accepted in the same deliveries."""

    group: str
    topic: str
    partition: int
    first_offset: int
    last_offset: int
    delivery_limit: int
    is_archived: bool
    deliveries: list[FailedDelivery]
    """The oldest delivery comes first. Some deliveries are missing if very many records came back
    at their time."""
    dead_letters: list[DeadLetterEvent] = []

    @property
    def last_delivery(self) -> FailedDelivery:
        return self.deliveries[-1]


def returned_records(events: Iterable[ClusterEvent]) -> list[ReturnedRecords]:
    """Collect the record ranges that members of share groups did not accept.

    The ranges delivered most often come first. Among ranges with the same count, the newest comes
    first. `events` are in journal order."""
    ranges: dict[int, ReturnedRecords] = {}
    recent: defaultdict[tuple[str, str, int], deque[tuple[int, ReturnedRecords]]]
    recent = defaultdict(lambda: deque(maxlen=SEARCHED))
    for event in events:
        now = trace_of(event) if event.type == TYPE else None
        if isinstance(now, t.DeadLettersWritten):
            for _, records in recent[now.group, now.topic, now.partition]:
                has_offset = records.first_offset <= now.first_offset <= records.last_offset
                if has_offset and records.is_archived:
                    records.dead_letters.extend(dead_letter_events([event]))
                    break
        if not isinstance(now, t.RecordsReturned):
            continue
        earlier = recent[now.group, now.topic, now.partition]
        deliveries = [FailedDelivery(event.at_ms, now.delivery_count, now.member, now.cause)]
        for seq, records in earlier:
            if records.first_offset <= now.last_offset and now.first_offset <= records.last_offset:
                # Otherwise the offsets of the group were reset, and the count has begun again.
                if records.last_delivery.count < now.delivery_count and not records.is_archived:
                    deliveries[:0] = records.deliveries
                    ranges.pop(seq, None)
                break
        ranges[event.seq] = ReturnedRecords(
            group=now.group,
            topic=now.topic,
            partition=now.partition,
            first_offset=now.first_offset,
            last_offset=now.last_offset,
            delivery_limit=now.delivery_limit,
            is_archived=now.is_archived,
            deliveries=deliveries,
        )
        earlier.appendleft((event.seq, ranges[event.seq]))
    return sorted(
        ranges.values(),
        key=lambda records: (-records.last_delivery.count, -records.last_delivery.at_ms),
    )


def dead_letter_events(events: Iterable[ClusterEvent]) -> list[DeadLetterEvent]:
    """Return the writes to dead-letter topics among these events, in order."""
    return [
        DeadLetterEvent(**msgspec.structs.asdict(trace), at_ms=event.at_ms)
        for event in events
        if isinstance(trace := trace_of(event), t.DeadLettersWritten)
    ]


LineKind: TypeAlias = Literal["head", "step", "late", "move", "summary"]
"""The kind of a line about a group's history. A step is late if a member was too late in it."""


def redelivery_lines(
    ranges: Sequence[ReturnedRecords],
) -> Iterator[tuple[int | None, LineKind, str]]:
    """Yield (time, kind, text) for each line of output about the first SHOWN ranges."""
    kind: LineKind
    for span in ranges[:SHOWN]:
        offsets = format_offset_range(span.first_offset, span.last_offset)
        what = f"{span.topic}-{span.partition} {offsets}"
        end = "archived" if span.is_archived else "came back"
        count = f"after delivery {span.last_delivery.count} of {span.delivery_limit}"
        yield (
            span.last_delivery.at_ms,
            "head",
            printable(f"{what} in group {span.group}: {end} {count}"),
        )
        for delivery in span.deliveries:
            kind = "late" if delivery.cause == t.ShareReleaseCause.LOCK_EXPIRED else "step"
            cause = describe_release_cause(delivery.cause, delivery.member)
            yield delivery.at_ms, kind, printable(f"delivery {delivery.count}: {cause}")
        for letters in span.dead_letters:
            kind = "late" if letters.failure else "step"
            yield letters.at_ms, kind, printable(describe_dead_letters(letters))
    if len(ranges) > SHOWN:
        more = pluralize(len(ranges) - SHOWN, "more range")
        yield None, "summary", f"and {more} of records; they are events of the type {TYPE}"
    if len(ranges) >= event_rate_limit.SHOWN:
        yield None, "summary", MAYBE_MORE
