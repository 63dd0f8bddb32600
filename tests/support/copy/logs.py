"""A topic in memory that answers the requests of a copy, and a process that copies it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from types import SimpleNamespace
from typing import Any, cast

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core import partition_apis as q
from kcluster.client_core.admin import AdminCore, Future, Operation, OperationError
from kcluster.client_core.concurrent import Semaphore, run_concurrently
from kcluster.client_core.exchange import BrokerExchange
from kcluster.client_core.partition_requests import EARLIEST, LATEST
from kcluster.client_core.request_batcher import PRODUCE_BYTES, PartitionRequestBatcher
from kcluster.errors import ErrorCode
from kcluster.tools.copy.checkpoints import LOAD, SAVE
from kcluster.tools.copy.comparison import PartitionComparison
from kcluster.tools.copy.masks.sampling import sample_records
from kcluster.tools.copy.offset_translation import translate_offset
from kcluster.tools.copy.partition import PartitionCopy
from kcluster.tools.copy.records import TURNS
from kcluster.tools.copy.start_offsets import choose_start_offsets
from kcluster.tools.copy.task import TopicCopyTask
from kcluster.wire.messages.fetch import AbortedTransaction, PartitionData
from kcluster.wire.messages.produce import PartitionProduceResponse
from kcluster.wire.records.batches import (
    TRANSACTIONAL,
    BatchBuilder,
    Record,
    build_batch,
    has_valid_crc,
    patch_header,
    read_header,
    read_records,
)
from kcluster.wire.records.compression import Compression
from kcluster.wire.records.markers import Marker, build_marker


class Log:
    def __init__(self) -> None:
        self.batches: list[bytes] = []
        self.start = self.end = 0
        self.aborted: dict[int, int] = {}
        """The offset of the marker, by the first offset of the transaction."""
        self.open_at: int | None = None
        self.is_created_again = False
        self.saved = ""
        self.bytes_max = 1 << 20
        self.sequences: dict[int, list[tuple[int, int, int]]] = {}
        """(sequence, count, base offset) of the last batches of each producer."""

    def append(self, batch: bytes | bytearray) -> None:
        patch_header(batch := bytearray(batch), 0, self.end, 0)
        self.batches.append(bytes(batch))
        self.end = read_header(batch).last_offset + 1

    def write(self, records: Iterable[Record], **data: Any) -> None:
        self.append(build_batch(records, **data))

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
            if header.base_offset not in self.aborted
            for record in read_records(batch)
            if record.offset >= self.start
        ]

    def rewrite(self, change: Callable[[Record], Record | None]) -> None:
        """Change records, or remove them as compaction does."""
        for index, batch in enumerate(self.batches):
            if (old := read_header(batch)).is_control:
                continue
            builder = BatchBuilder()
            for record in filter(None, map(change, read_records(batch))):
                delta = record.offset - old.base_offset
                builder.append(record.timestamp, record.key, record.value, record.headers, delta)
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

    def answer(self, kind: q.PartitionApi, argument: Any) -> Any:
        if kind in q.FETCHES:
            if not self.start <= argument <= self.end:
                return PartitionData(error_code=ErrorCode.OFFSET_OUT_OF_RANGE)
            batches = [
                batch for batch in self.batches if read_header(batch).last_offset >= argument
            ]
            aborted = [
                AbortedTransaction(producer_id=7, first_offset=first)
                for first, marker in self.aborted.items()
                if marker >= argument
            ]
            return PartitionData(records=b"".join(batches[:2]), aborted_transactions=aborted)
        if kind is q.PRODUCE:
            return self._produce(argument)
        if kind is SAVE:
            _, self.saved = argument
        if kind in (SAVE, LOAD):
            return SimpleNamespace(metadata=self.saved)
        if kind is q.LIST_COMMITTED and argument == LATEST and self.open_at is not None:
            return SimpleNamespace(offset=self.open_at)
        if argument < 0:
            return SimpleNamespace(offset=self.start if argument == EARLIEST else self.end)
        later = [record.offset for record in self.records() if record.timestamp >= argument]
        return SimpleNamespace(offset=min(later, default=-1))

    def _produce(self, batch: bytearray) -> PartitionProduceResponse:
        header = read_header(batch)
        assert has_valid_crc(batch, 0, len(batch)) and header.attributes == header.compression
        assert [record.offset for record in read_records(batch)] == list(range(header.record_count))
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


Request = tuple[Log, q.PartitionApi, Any, Future[Any]]


class _Cluster:
    now_ms = 0
    retry_pause = PartitionRequestBatcher.retry_pause
    gives_up = True
    produce_bytes_max = PRODUCE_BYTES

    def __init__(self, name: str, logs: list[Log], requests: list[Request]) -> None:
        self.name = name
        self._logs = logs
        self._asked = requests

    def submit(self, kind: q.PartitionApi, tp: TopicPartition, argument: Any = None) -> Future[Any]:
        call: Future[Any] = Future()
        self._asked.append((self._logs[tp.partition], kind, argument, call))
        return call

    def partition_count(self, _topic: str) -> int:
        return len(self._logs)

    def topic_identity(self, _topic: str) -> bytes:
        return b"%d" % id(self._logs[0])

    def check_topic_not_deleted(self, _topic: str) -> Operation[None]:
        if self._logs[0].is_created_again:
            raise OperationError(f"the topic was deleted in {self.name}, and created again")
        yield from ()


class Process:
    """One run of a copy. To kill it, stop calling `step`."""

    def __init__(
        self, sources: list[Log], targets: list[Log], task: TopicCopyTask | None = None
    ) -> None:
        self.asked: list[Request] = []
        self._core = AdminCore(BrokerExchange([1]))
        source = cast(PartitionRequestBatcher, _Cluster("the source", sources, self.asked))
        target = cast(PartitionRequestBatcher, _Cluster("the target", targets, self.asked))
        self._source = source
        turns = Semaphore(TURNS)
        self.copies = [
            PartitionCopy(turns, source, target, task or TopicCopyTask("t"), index)
            for index in range(len(sources))
        ]
        self.whole = self._start(self._copy())

    @property
    def now_ms(self) -> int:
        return self._source.now_ms

    def _start(self, operation: Operation[Any]) -> Future[Any]:
        return self._core.start(operation, self.now_ms, None)

    def _copy(self) -> Operation[None]:
        yield from choose_start_offsets(self.copies, self.copies[0])
        runs = [copy.run(follows=False) for copy in self.copies if not copy.stopped]
        yield from run_concurrently(runs)

    def step(self) -> None:
        """Answer the oldest request."""
        if self.asked:
            log, kind, argument, call = self.asked.pop(0)
            call.end(log.answer(kind, argument))
        self._source.now_ms += 0 if self.asked else 10
        self._core.tick(self.now_ms)

    def until_it_writes(self, times: int = 1) -> Request:
        """Go on until this Produce is on its way, and return it without an answer."""
        while True:
            if self.asked and self.asked[0][1] is q.PRODUCE:
                times -= 1
                if not times:
                    return self.asked.pop(0)
            assert not self.whole.is_done
            self.step()

    def result(self, call: Future[Any]) -> Any:
        for _ in range(100_000):
            if call.is_done:
                return call.error or call.result
            self.step()
        raise AssertionError("it does not end")

    def run(self) -> list[str]:
        """Copy to the end, and return why partitions have stopped."""
        assert self.result(self.whole) is None
        return [copy.stopped.text for copy in self.copies if copy.stopped]

    def translate(self, offset: int) -> Any:
        return self.result(self._start(translate_offset(self.copies[0], offset)))

    def difference(self) -> str:
        difference = self.result(self._start(PartitionComparison(self.copies[0]).run()))
        return difference.text if isinstance(difference, OperationError) else ""


def sampled_records(sources: list[Log], task: TopicCopyTask) -> list[Record]:
    """Return the records on which the plan of a copy would try its masks."""
    requests: list[Request] = []
    source = cast(PartitionRequestBatcher, _Cluster("the source", sources, requests))
    records: list[Record] = []
    core = AdminCore(BrokerExchange([1]))
    operation = sample_records(Semaphore(TURNS), source, task, lambda _, new: records.append(new))
    sampling = core.start(operation, 0, None)
    while not sampling.is_done:
        if requests:
            log, kind, argument, call = requests.pop(0)
            call.end(log.answer(kind, argument))
        core.tick(0)
    assert sampling.error is None
    return records
