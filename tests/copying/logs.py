"""A topic in memory that answers the questions of a copy, and a process that copies it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from types import SimpleNamespace
from typing import Any, cast

from kcluster.client_core.operations import EARLIEST, LATEST
from kcluster.copying import questions as q
from kcluster.copying.beginning import begin
from kcluster.copying.comparison import Comparison
from kcluster.copying.link import Link
from kcluster.copying.partition import PartitionCopy
from kcluster.copying.task import TopicTask
from kcluster.copying.translation import translate
from kcluster.copying.work import Call, Scheduler, Stopped, Work
from kcluster.errors import ErrorCode
from kcluster.model import TopicPartition
from kcluster.wire.compression import Compression
from kcluster.wire.markers import Marker, build_marker
from kcluster.wire.messages.fetch import AbortedTransaction, PartitionData
from kcluster.wire.messages.produce import PartitionProduceResponse
from kcluster.wire.records import (
    TRANSACTIONAL,
    BatchBuilder,
    Record,
    build_batch,
    check_crc,
    patch,
    read_header,
    read_records,
)


class Log:
    def __init__(self) -> None:
        self.batches: list[bytes] = []
        self.start = self.end = 0
        self.aborted: dict[int, int] = {}
        """The offset of the marker, by the first offset of the transaction."""
        self.open_at: int | None = None
        self.saved = ""
        self.bytes_max = 1 << 20
        self.sequences: dict[int, list[tuple[int, int, int]]] = {}
        """(sequence, count, base offset) of the last batches of each producer."""

    def append(self, batch: bytes | bytearray) -> None:
        patch(batch := bytearray(batch), 0, self.end, 0)
        self.batches.append(bytes(batch))
        self.end = read_header(batch).last_offset + 1

    def write(self, records: Iterable[Record], **given: Any) -> None:
        self.append(build_batch(records, **given))

    def transaction(self, records: Iterable[Record], *, commits: bool) -> None:
        first = self.end
        self.write(records, producer_id=7, producer_epoch=0, attributes=TRANSACTIONAL)
        if not commits:
            self.aborted[first] = self.end
        self.append(build_marker(Marker(commits, 0), 7, 0, 0))

    def begin(self, records: Iterable[Record]) -> None:
        """Open a transaction of another producer."""
        self.open_at = self.end
        self.write(records, producer_id=8, producer_epoch=0, attributes=TRANSACTIONAL)

    def commit(self) -> None:
        self.append(build_marker(Marker(True, 0), 8, 0, 0))
        self.open_at = None

    def records(self) -> list[Record]:
        """The committed ones."""
        return [
            record
            for batch in self.batches
            if not (header := read_header(batch)).is_control
            and header.base_offset not in self.aborted
            for record in read_records(batch)
            if record.offset >= self.start
        ]

    def rewrite(self, change: Callable[[Record], Record | None]) -> None:
        """Change records, or remove them as compaction does."""
        for index, batch in enumerate(self.batches):
            if (old := read_header(batch)).is_control:
                continue
            builder = BatchBuilder()
            for one in filter(None, map(change, read_records(batch))):
                delta = one.offset - old.base_offset
                builder.append(one.timestamp, one.key, one.value, one.headers, delta)
            new = builder.build(
                base_offset=old.base_offset,
                producer_id=old.producer_id,
                attributes=old.attributes & TRANSACTIONAL,
                compression=Compression(old.compression),
                last_offset_delta=old.last_offset_delta,
            )
            self.batches[index] = bytes(new)

    def remove(self, is_removed: Callable[[Record], bool]) -> None:
        self.rewrite(lambda record: None if is_removed(record) else record)

    def answer(self, kind: q.Kind, argument: Any) -> Any:
        if kind in q.FETCHES:
            if not self.start <= argument <= self.end:
                return PartitionData(error_code=ErrorCode.OFFSET_OUT_OF_RANGE)
            found = [each for each in self.batches if read_header(each).last_offset >= argument]
            aborted = [
                AbortedTransaction(producer_id=7, first_offset=first)
                for first, marker in self.aborted.items()
                if marker >= argument
            ]
            return PartitionData(records=b"".join(found[:2]), aborted_transactions=aborted)
        if kind is q.PRODUCE:
            return self._produce(argument)
        if kind is q.SAVE:
            _, self.saved = argument
        if kind in (q.SAVE, q.LOAD):
            return SimpleNamespace(metadata=self.saved)
        if kind is q.LIST_COMMITTED and argument == LATEST and self.open_at is not None:
            return SimpleNamespace(offset=self.open_at)
        if argument < 0:
            return SimpleNamespace(offset=self.start if argument == EARLIEST else self.end)
        later = [each.offset for each in self.records() if each.timestamp >= argument]
        return SimpleNamespace(offset=min(later, default=-1))

    def _produce(self, batch: bytearray) -> PartitionProduceResponse:
        header = read_header(batch)
        assert check_crc(batch, 0, len(batch)) and header.attributes == header.compression
        assert [each.offset for each in read_records(batch)] == list(range(header.record_count))
        if len(batch) > self.bytes_max:
            return PartitionProduceResponse(error_code=ErrorCode.MESSAGE_TOO_LARGE)
        last = self.sequences.setdefault(header.producer_id, [])
        for sequence, count, offset in last[-5:]:
            if (sequence, count) == (header.base_sequence, header.record_count):
                return PartitionProduceResponse(base_offset=offset)
        if last and header.base_sequence != last[-1][0] + last[-1][1]:
            return PartitionProduceResponse(error_code=ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)
        last.append((header.base_sequence, header.record_count, self.end))
        self.append(batch)
        return PartitionProduceResponse(base_offset=last[-1][2])


Question = tuple[Log, q.Kind, Any, Call]


class _Link:
    gives_up = True
    produce_bytes_max = q.REQUEST_BYTES

    def __init__(self, name: str, logs: list[Log], asked: list[Question]) -> None:
        self.name, self._logs, self._asked = name, logs, asked

    def ask(self, kind: q.Kind, tp: TopicPartition, argument: Any = None) -> Call:
        self._asked.append((self._logs[tp.partition], kind, argument, call := Call()))
        return call

    def identity(self, _topic: str) -> bytes:
        return b"%d" % id(self._logs[0])


class Process:
    """One run of a copy. To kill it, stop calling `step`."""

    def __init__(
        self, sources: list[Log], targets: list[Log], task: TopicTask | None = None
    ) -> None:
        self.asked: list[Question] = []
        self.scheduler = Scheduler()
        source = cast(Link, _Link("the source", sources, self.asked))
        target = cast(Link, _Link("the target", targets, self.asked))
        self.copies = [
            PartitionCopy(self.scheduler, source, target, task or TopicTask("t"), index)
            for index in range(len(sources))
        ]
        self.whole = self.scheduler.start(self._copy())

    def _copy(self) -> Work[None]:
        yield from begin(self.scheduler, self.copies, self.copies[0])
        runs = [each.run(follows=False) for each in self.copies if not each.stopped]
        yield from self.scheduler.together(runs)

    def step(self) -> None:
        """Answer the oldest question."""
        if self.asked:
            log, kind, argument, call = self.asked.pop(0)
            call.end(log.answer(kind, argument))
        self.scheduler.tick(self.scheduler.now_ms + (0 if self.asked else 10))

    def until_it_writes(self, times: int = 1) -> Question:
        """Go on until this Produce is on its way, and return it without an answer."""
        while True:
            if self.asked and self.asked[0][1] is q.PRODUCE and not (times := times - 1):
                return self.asked.pop(0)
            assert not self.whole.is_done
            self.step()

    def result(self, call: Call) -> Any:
        for _ in range(100_000):
            if call.is_done:
                return call.result
            self.step()
        raise AssertionError("it does not end")

    def run(self) -> list[str]:
        """Copy to the end, and return why partitions have stopped."""
        assert self.result(self.whole) is None
        return [each.stopped.text for each in self.copies if each.stopped]

    def translate(self, offset: int) -> Any:
        return self.result(self.scheduler.start(translate(self.copies[0], offset)))

    def difference(self) -> str:
        found = self.result(self.scheduler.start(Comparison(self.copies[0]).run()))
        return found.text if isinstance(found, Stopped) else ""
