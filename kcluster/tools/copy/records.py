"""Copies the records of topics that exist on both sides. All I/O happens in the caller's thread.

    RecordCopier --> an operation per partition --> a PartitionRequestBatcher per cluster --> Driver

The operations run in the core of the source, and wait for the responses of both cores.
"""

from __future__ import annotations

import contextlib
import logging
import selectors
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Self

from kcluster.basics.partitions import TopicPartition
from kcluster.client.runners.driver import LOGGER, STEP_MS_MAX, Driver
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core.admin import Operation, OperationError, PendingOperation, StartOperation
from kcluster.client_core.concurrent import Semaphore, run_concurrently
from kcluster.client_core.request_batcher import TIMEOUTS, PartitionRequestBatcher
from kcluster.errors import UsageError
from kcluster.tools.copy.comparison import PartitionComparison
from kcluster.tools.copy.masks.sampling import sample_records
from kcluster.tools.copy.offset_translation import translate_offset
from kcluster.tools.copy.partition import AGAIN, PartitionCopy
from kcluster.tools.copy.start_offsets import choose_start_offsets
from kcluster.tools.copy.task import CopyProgress, PartitionProblem, TopicCopyTask
from kcluster.wire.records.batches import Record

TURNS: Final = 16
"""How many partitions may have records in memory at a time. Each has up to two fetch responses, one
decoded part of a batch and one batch for the target."""

FINISH_MS: Final = 10_000
"""How long `finish` waits. If progress stays unsaved, the next run finds it in the target."""
WARN_MS: Final = 5_000
"""After this time without a response, the reason is logged."""


class RecordCopier:
    def __init__(
        self,
        source: ConnectionTarget,
        target: ConnectionTarget,
        tasks: Sequence[TopicCopyTask],
        *,
        follows: bool,
    ) -> None:
        """Connect to both clusters. With `follows`, the copier keeps copying new records until
        `finish` is called, and waits for brokers without a time limit."""
        self._tasks = tasks
        self._follows = follows
        self._turns = Semaphore(TURNS)
        self._copies: dict[TopicPartition, PartitionCopy] = {}
        self._lacking: dict[str, PartitionProblem] = {}
        """Topics of which one side lacks partitions."""
        self._starting: PendingOperation[None] | None = None
        self._runs: list[PendingOperation[None]] = []
        self._is_finished = False
        self._is_busy = False
        """Whether the drivers have to take another step before the thread may wait."""
        self._drivers: list[tuple[PartitionRequestBatcher, Driver]] = []
        self._warnings: dict[PartitionRequestBatcher, str] = {}
        with contextlib.ExitStack() as stack:
            self._selector = stack.enter_context(selectors.DefaultSelector())
            for name, cluster in (("the source", source), ("the target", target)):
                transport = stack.enter_context(contextlib.closing(cluster.connect()))
                core = PartitionRequestBatcher(
                    name, transport.brokers(), gives_up=not follows, hint=AGAIN
                )
                self._drivers.append((core, Driver(core, transport, logs_waits=False)))
                self._selector.register(transport.fileno(), selectors.EVENT_READ)
            self._stack = stack.pop_all()
        self._source, self._target = (core for core, _ in self._drivers)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    # --- what it reports

    @property
    def is_caught_up(self) -> bool:
        """Whether every partition has stopped with a problem, or is copied up to the end offset
        that the source had at the start. With `follows`, the source's recent end offset counts."""
        has_started = self._starting is not None and self._starting.is_done
        return has_started and all(copy.is_caught_up for copy in self._copies.values())

    @property
    def failed_partitions(self) -> list[PartitionProblem]:
        """The partitions that cannot go on."""
        stopped = [copy.stopped for copy in self._copies.values() if copy.stopped]
        return [*stopped, *self._lacking.values()]

    @property
    def deleted_before_copy(self) -> list[PartitionProblem]:
        """The partitions in which the source deleted records before they were copied, in this run
        or an earlier one."""
        problems = []
        hint = "raise retention.ms and retention.bytes of the topic in the source"
        for tp, copy in self._copies.items():
            if copy.checkpoints is not None and copy.checkpoints.overtaken:
                count = copy.checkpoints.overtaken
                text = f"the source deleted {count:,} offsets before they were copied"
                problems.append(PartitionProblem(tp, text, hint))
        return problems

    @property
    def open_transactions(self) -> dict[TopicPartition, int]:
        """The partitions whose copy ends at a transaction that was open at first, each with the
        first offset of that transaction."""
        copies = [copy for copy in self._copies.values() if not copy.stopped]
        return {copy.tp: copy.end for copy in copies if copy.has_open_transaction}

    @property
    def blocked_by_transaction(self) -> dict[TopicPartition, int]:
        """The partitions in which an open transaction hides later committed records from the copy,
        each with the first offset of that transaction."""
        offsets = self.open_transactions
        return {tp: offset for tp, offset in offsets.items() if self._copies[tp].is_held_back}

    # --- what it does

    def find_foreign_records(self) -> list[PartitionProblem]:
        """Return the target's partitions that have records which this copy did not write. This
        writes nothing."""
        self._run_until_done(self._refresh_metadata())
        copies = [
            self._new_partition_copy(task, index)
            for task in self._tasks
            for index in range(self._target.partition_count(task.name))
        ]
        checks = [copy.run_catching_stop(copy.check_no_foreign_records()) for copy in copies]
        self._run_until_done(run_concurrently(checks))
        return [copy.stopped for copy in copies if copy.stopped]

    def sample_topics(self, on_record: Callable[[str, Record], object]) -> None:
        """Call `on_record` with the topic and the record, for the oldest and newest records of some
        partitions of each topic whose records are masked or checked. This writes nothing."""
        self._run_until_done(self._refresh_metadata())
        for task in filter(lambda task: task.change, self._tasks):
            self._run_until_done(sample_records(self._turns, self._source, task, on_record))

    def copy_for(self, timeout_ms: int = STEP_MS_MAX) -> CopyProgress:
        """Copy records for about `timeout_ms`, or until the copy has caught up, and return the
        progress."""
        if self._starting is None:
            self._starting = self._start(self._start_partition_copies())
        until_ms = self._now_ms() + timeout_ms
        was_caught_up = self._follows and self.is_caught_up
        self._poll_clusters(0)
        while (left_ms := until_ms - self._now_ms()) > 0:
            if not was_caught_up and self.is_caught_up:
                break
            self._poll_clusters(left_ms)
        _raise_if_failed(self._starting)
        copies = self._copies.values()
        begun = [(copy.checkpoints, copy.end) for copy in copies if copy.checkpoints is not None]
        return CopyProgress(
            sum(copy.records for copy in copies),
            sum(copy.bytes for copy in copies),
            sum(
                checkpoints.next_source_offset - checkpoints.sources[0] for checkpoints, _ in begun
            ),
            sum(
                max(end, checkpoints.next_source_offset) - checkpoints.sources[0]
                for checkpoints, end in begun
            ),
        )

    def discover_new_partitions(self) -> None:
        """Have the next steps copy the partitions that were added on both sides."""
        if self._starting is not None and self._starting.is_done:
            self._starting = self._start(self._start_partition_copies())

    def finish(self) -> None:
        """Stop reading, wait for the batches that are on their way, and save the checkpoints."""
        self._is_finished = self._source.gives_up = self._target.gives_up = True
        for copy in self._copies.values():
            copy.is_ending = True
        until_ms = self._now_ms() + FINISH_MS
        while not all(run.is_done for run in self._runs) and self._now_ms() < until_ms:
            self._poll_clusters(STEP_MS_MAX)

    def translate_offsets(self, offsets: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Map offsets of the source to the target: each becomes the offset of the first copied
        record at or after it. An offset that the copy has not reached is left out. After `finish`,
        such an offset gives the target's end offset if its partition was copied completely."""
        results: dict[TopicPartition, int] = {}

        def translate_one(copy: PartitionCopy, offset: int) -> Operation[None]:
            is_whole = copy.is_caught_up and not (copy.stopped or copy.is_held_back)
            if self._is_finished and copy.checkpoints and is_whole:
                offset = min(offset, copy.checkpoints.next_source_offset)
            with contextlib.suppress(OperationError):
                if (new := (yield from translate_offset(copy, offset))) is not None:
                    results[copy.tp] = new

        operations = [
            translate_one(self._copies[tp], at) for tp, at in offsets.items() if tp in self._copies
        ]
        self._run_until_done(run_concurrently(map(self._turns.run, operations)))
        return results

    def compare(
        self, on_progress: Callable[[CopyProgress], object] = lambda _: None
    ) -> list[PartitionProblem]:
        """Compare both clusters after `finish`, and return the first difference of each partition
        that is not stopped."""
        comparisons = {
            tp: PartitionComparison(copy)
            for tp, copy in self._copies.items()
            if copy.checkpoints is not None and not copy.stopped
        }
        total = sum(check.total for check in comparisons.values())
        started = {
            tp: self._start(self._turns.run(check.run())) for tp, check in comparisons.items()
        }
        for running in started.values():
            while not running.is_done:
                self._poll_clusters(STEP_MS_MAX)
                done_count = sum(check.done for check in comparisons.values())
                on_progress(CopyProgress(0, 0, done_count, total))
        return [
            PartitionProblem.from_error(tp, running.error)
            for tp, running in started.items()
            if isinstance(running.error, OperationError)
        ]

    # --- topics

    def _new_partition_copy(self, task: TopicCopyTask, index: int) -> PartitionCopy:
        return PartitionCopy(self._turns, self._source, self._target, task, index)

    def _refresh_metadata(self) -> Operation[None]:
        names = [task.name for task in self._tasks]
        yield from run_concurrently(
            [self._source.refresh_metadata(names), self._target.refresh_metadata(names)]
        )

    def _start_partition_copies(self) -> Operation[None]:
        source = self._source
        target = self._target
        until_ms = source.now_ms + TIMEOUTS.topic_ms
        yield from self._refresh_metadata()
        # Brokers learn of new topics and partitions a moment after they were created.
        while source.now_ms < until_ms and any(
            target.partition_count(task.name) < source.partition_count(task.name)
            for task in self._tasks
            if task.name not in self._lacking
        ):
            yield source.retry_pause()
            yield from self._refresh_metadata()
        whole = [
            self._start_topic_copy(task) for task in self._tasks if task.selection.last is None
        ]
        yield from run_concurrently(whole)
        for task in self._tasks:
            if task.selection.last is not None:  # One at a time, because each needs memory.
                yield from self._start_topic_copy(task)

    def _start_topic_copy(self, task: TopicCopyTask) -> Operation[None]:
        source_count = self._source.partition_count(task.name)
        target_count = self._target.partition_count(task.name)
        known_count = 0
        while TopicPartition(task.name, known_count) in self._copies:
            known_count += 1
        self._lacking.pop(task.name, None)
        if not (source_count or known_count):
            text = "the source does not have the topic, or hides it from this user"
            self._lacking[task.name] = PartitionProblem(TopicPartition(task.name, 0), text)
        elif max(target_count, known_count) < source_count:
            text = (
                f"the topic has {source_count} partitions in the source,"
                f" and {target_count} in the target"
            )
            self._lacking[task.name] = PartitionProblem(
                TopicPartition(task.name, target_count), text
            )
        new = [
            self._new_partition_copy(task, index)
            for index in range(known_count, min(source_count, target_count))
        ]
        if not new or self._is_finished:
            return
        self._copies.update((copy.tp, copy) for copy in new)
        try:
            yield from choose_start_offsets(new, self._copies[TopicPartition(task.name, 0)])
        except OperationError as stopped:
            for copy in new:
                copy.stopped = copy.stopped or PartitionProblem.from_error(copy.tp, stopped)
        for copy in new:
            if not copy.stopped:
                self._runs.append((yield StartOperation(copy.run(follows=self._follows))))

    # --- I/O

    def _now_ms(self) -> int:
        return self._drivers[0][1].now_ms()

    def _start(self, operation: Operation[Any]) -> PendingOperation[Any]:
        self._source.now_ms = self._target.now_ms = self._now_ms()
        self._is_busy = True
        return self._source.start(operation, self._source.now_ms, None)

    def _run_until_done(self, operation: Operation[Any]) -> None:
        running = self._start(operation)
        while not running.is_done:
            self._poll_clusters(STEP_MS_MAX)
        _raise_if_failed(running)

    def _poll_clusters(self, timeout_ms: int) -> None:
        """Wait until one of the clusters responds or a deadline is due, and let the waiting
        operations continue."""
        now_ms = self._now_ms()
        deadlines = [core.next_deadline() for core, _ in self._drivers]
        wait_ms = min([timeout_ms, *(due - now_ms for due in deadlines if due is not None)])
        if not self._is_busy and wait_ms > 0:
            self._selector.select(min(wait_ms, STEP_MS_MAX) / 1000)
        self._source.now_ms = self._target.now_ms = self._now_ms()
        self._is_busy = False
        for core, driver in self._drivers:
            self._is_busy |= driver.step(0)
            self._warn_if_waiting(core)

    def _warn_if_waiting(self, core: PartitionRequestBatcher) -> None:
        why = core.delay_reason(WARN_MS)
        if why and not self._warnings.get(core):
            logging.getLogger(LOGGER).warning("still waiting for %s: %s", core.name, why)
        self._warnings[core] = why


def _raise_if_failed(running: PendingOperation[Any]) -> None:
    if isinstance(running.error, OperationError):
        raise UsageError("the copy cannot go on", running.error.text, running.error.hint)
    if running.error is not None:
        raise running.error
