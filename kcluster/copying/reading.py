"""Reads the committed records between two offsets of a partition, and selects and changes them."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from kcluster.client_core.aborted_batches import AbortedBatches
from kcluster.client_core.fetched_batch import OLD_FORMAT, OLD_FORMAT_TEXT, readable_batches
from kcluster.client_core.operations import EARLIEST, LATEST
from kcluster.copying.link import Link
from kcluster.copying.questions import FETCH, FETCH_UNCOMMITTED, LIST
from kcluster.copying.task import TopicTask
from kcluster.copying.work import Call, Stopped, Work
from kcluster.errors import RemoteProtocolError, UsageError
from kcluster.model import TopicPartition
from kcluster.wire.markers import read_marker
from kcluster.wire.records import (
    DELETE_HORIZON,
    LOG_APPEND_TIME,
    BatchHeader,
    Record,
    check_crc,
    read_parts,
)

OUT_OF_RANGE_MAX: Final = 20
"""How often a Fetch is repeated whose offset is out of range only in the view of that Fetch."""


def digest(record: Record, *, has_time: bool = True) -> int:
    """A hash of the content of a record. It can be compared only within one process."""
    return hash((has_time and record.timestamp, record.key, record.value, *record.headers))


@dataclass(frozen=True, slots=True)
class Rule:
    """Which records are copied, and how they are changed. By default all, as they are."""

    since_ms: int | None = None
    keys: frozenset[bytes] = frozenset()
    sample: float | None = None
    change: Callable[[Record], Record] | None = None

    @staticmethod
    def of(task: TopicTask, since_ms: int | None) -> Rule:
        return Rule(since_ms, task.selection.keys, task.selection.sample, task.change)

    def apply(self, records: list[Record]) -> Iterator[list[Record]]:
        """One part. If a record cannot be changed, the part ends there, and Stopped follows."""
        if self.since_ms is not None:
            records = [each for each in records if each.timestamp >= self.since_ms]
        if self.keys:
            records = [each for each in records if each.key in self.keys]
        if self.sample is not None:
            records = [each for each in records if _lot(each) < self.sample]
        if self.change is None:
            yield records
            return
        changed: list[Record] = []
        for record in records:
            try:
                new = self.change(record)
            except UsageError as error:
                yield changed
                why = f"{error.what}: {error.why}" if error.why else error.what
                raise Stopped(why, error.hint) from None
            changed.append(Record(new.value, new.key, new.headers, new.timestamp, record.offset))
        yield changed


ALL: Final = Rule()


def _lot(record: Record) -> float:
    """A number from 0 to below 1 that depends only on the key, or without one on the offset."""
    key = b"%d" % record.offset if record.key is None else record.key
    return (int.from_bytes(hashlib.blake2b(key, digest_size=8).digest(), "big") >> 11) / (1 << 53)


@dataclass(frozen=True, slots=True)
class Batch:
    header: BatchHeader
    data: memoryview
    is_whole: bool
    """Whether a producer could send its records as they are: all are wanted and stay unchanged,
    their offsets have no gaps, and their timestamps are those that readers see."""
    parts: Iterator[list[Record]]
    """Decodes the wanted records."""


class Reader:
    def __init__(
        self, link: Link, tp: TopicPartition, start: int, end: int, rule: Rule = ALL
    ) -> None:
        self.position = start
        """The offset after the batches that were returned or skipped."""
        self.end = end
        """The reader returns no record from this offset on."""
        self.fetches_left = -1
        """The reader ends after this many responses. A negative number means no limit."""
        self.trimmed = 0
        """How many offsets were skipped because they are below the log start offset."""
        self.log_start = start
        """The reader has seen nothing that the log has deleted from this offset on."""
        self.absent = 0
        """The sum of `trimmed` and the number of offsets that compaction has removed."""
        self._link, self._tp, self._rule = link, tp, rule
        self._takes_all = rule == ALL
        self._batches: Iterator[Batch] = iter(())
        self._parts: Iterator[list[Record]] = iter(())
        self._ahead: Call | None = None

    def batch(self) -> Work[Batch | None]:
        """The next batch with committed records; None at the end."""
        while (batch := next(self._batches, None)) is None and self.position < self.end:
            yield from self._fetch()
        return batch

    def records(self) -> Work[list[Record]]:
        """The next wanted records; none at the end."""
        while not (part := next(self._parts, None)):
            if part is None:
                if (batch := (yield from self.batch())) is None:
                    return []
                self._parts = batch.parts
        return part

    def _fetch(self) -> Work[None]:
        link, tp = self._link, self._tp
        for _ in range(OUT_OF_RANGE_MAX):
            call, self._ahead = self._ahead or link.ask(FETCH, tp, self.position), None
            answer = yield call
            if not answer.error_code:
                break
            start = min((yield link.ask(LIST, tp, EARLIEST)).offset, self.end)
            if start > self.position:
                self.trimmed += start - self.position
                self.absent += start - self.position
                self.position = self.log_start = start
                return
        else:
            end = (yield link.ask(LIST, tp, LATEST)).offset
            raise Stopped(f"{link.name} has lost records: it ends at {end}, before {self.position}")
        found = _batches(link, self.position, answer.records)
        fetched = found[-1][1].last_offset + 1
        self.fetches_left -= 1
        if not self.fetches_left:
            self.end = min(self.end, fetched)
        if fetched < self.end:
            self._ahead = link.ask(FETCH, tp, fetched)
        aborted = AbortedBatches(answer.aborted_transactions or ())
        self._batches = self._committed(memoryview(answer.records), found, aborted)

    def _committed(
        self, data: memoryview, found: list[tuple[int, BatchHeader]], aborted: AbortedBatches
    ) -> Iterator[Batch]:
        for at, header in found:
            start, after = self.position, header.last_offset + 1
            if start >= self.end:
                return
            if not check_crc(data, at, header.size):
                raise self._damaged(header, "its CRC is wrong")
            is_skipped = aborted.has(header) or header.is_control or not header.record_count
            if after <= start:
                continue
            removed = header.last_offset_delta + 1 - header.record_count
            self.absent += max(min(header.base_offset, self.end) - start, 0) + removed
            self.position = min(after, self.end)
            if is_skipped or header.base_offset >= self.end:
                continue
            is_inside = start <= header.base_offset and after <= self.end
            is_plain = not removed and not header.attributes & (LOG_APPEND_TIME | DELETE_HORIZON)
            batch = data[at : at + header.size]
            parts = self._decode(header, batch, None if is_inside else range(start, self.end))
            yield Batch(header, batch, is_inside and is_plain and self._takes_all, parts)

    def _decode(
        self, header: BatchHeader, batch: memoryview, wanted: range | None
    ) -> Iterator[list[Record]]:
        try:
            for part in read_parts(batch, name_errors="surrogateescape"):
                inside = part if wanted is None else [one for one in part if one.offset in wanted]
                yield from self._rule.apply(inside)
        except RemoteProtocolError as error:
            raise self._damaged(header, str(error)) from None

    def _damaged(self, header: BatchHeader, why: str) -> Stopped:
        return Stopped(
            f"the batch at offset {header.base_offset} of {self._link.name} is damaged: {why}"
        )


def has_committed(link: Link, tp: TopicPartition, start: int, end: int) -> Work[bool]:
    """Whether there are committed records from `start`, the last stable offset, to before `end`.
    An open transaction holds them back from the readers above."""
    producers = set()
    while start < end and not (answer := (yield link.ask(FETCH_UNCOMMITTED, tp, start))).error_code:
        for at, header in _batches(link, start, answer.records):
            start = header.last_offset + 1
            if header.base_offset >= end:
                return False
            if not header.is_transactional:
                return True
            if not header.is_control:
                producers.add(header.producer_id)
            elif header.producer_id in producers:
                producers.remove(header.producer_id)
                marker = read_marker(answer.records[at : at + header.size])
                if marker is None or marker.is_commit:
                    return True
    return start < end


def _batches(link: Link, position: int, records: bytes) -> list[tuple[int, BatchHeader]]:
    """The position and the header of each batch in a response. There is at least one."""
    found, code = readable_batches(records)
    if not found:
        why = f"have {OLD_FORMAT_TEXT}" if code is OLD_FORMAT else "are damaged"
        raise Stopped(f"the records of {link.name} from offset {position} on {why}")
    return found
