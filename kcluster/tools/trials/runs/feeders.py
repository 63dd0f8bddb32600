"""Gives the program its input, and sees what the program has *confirmed*.

A program confirms a record of a topic when it commits its offset, or accepts it in a share group.
It confirms an input of `--feed` when that command exits with exit code 0. From then on, nobody will
offer the input again, so its results must not be lost.
"""

from __future__ import annotations

import collections
import contextlib
import sys
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import join_truncated
from kcluster.client import Producer
from kcluster.client_core.results import SHARE, Group
from kcluster.cluster import Cluster
from kcluster.errors import ApiError, Unhealthy, UsageError
from kcluster.text_formats.jsonl import InputRecord
from kcluster.tools.trials.plan import InputFile, TrialPlan
from kcluster.tools.trials.program_checks.history import CommitExtent
from kcluster.tools.trials.program_checks.options import Line
from kcluster.tools.trials.runs.program_instance import ProgramInstance
from kcluster.wire.bus.monitoring import ClientConnection

Item = tuple[str, InputRecord]
"""A record, with its topic."""

SKIPPED: Final = 7
"""How many offsets lie before the input when it is to begin at other offsets."""

PLACES_NAMED: Final = 4
RETRY_S: Final = 0.1


class _AbortTransaction(Exception):
    """Aborts the transaction of its `with` block."""


class TopicFeeder:
    """Writes the input to topics, and follows the groups that read them."""

    def __init__(self, cluster: Cluster, files: Sequence[InputFile], begun_ms: int) -> None:
        """Prepare to write the records of `files`.

        Records without a timestamp get the same ones in each run, from `begun_ms` on.
        """
        self._cluster = cluster
        self._begun_ms = begun_ms
        self._partitions = {file.topic: cluster.topic(file.topic).partitions for file in files}
        self._firsts: dict[TopicPartition, int] = {}
        """For each partition, the first offset of the last portion that wrote to the partition."""
        self._ends: dict[TopicPartition, int] = {}
        self._places: dict[Line, tuple[TopicPartition, int]] = {}
        """The partition and the offset of each input record."""
        self.groups: list[Group] = []
        self.position: dict[tuple[str, TopicPartition], int] = {}
        """The highest offsets that were committed, by group and partition, or -1. A zombie may
        commit a lower one later. Records that the program has written to its own input do not
        count, because they may never end."""
        self.offsets: dict[TopicPartition, set[int]] = {
            TopicPartition(topic, index): set()
            for topic, count in self._partitions.items()
            for index in range(count)
        }
        """The offsets that the feeder has used. The program has written all others itself."""
        self.has_group = False
        """Whether a group has assigned some of the input to the program."""
        self.skips_partitions = False
        """Whether the last call of `why_not_consuming` has found that the program assigns its
        partitions itself, and fetches only some of them."""

    def shift_start_offsets(self) -> None:
        """Advance the input partitions by a few offsets before any input is written. This reveals
        the fields of results that only copy an offset, because they then differ between runs."""
        partitions = list(self.offsets)
        for tp in partitions * SKIPPED:
            self._cluster._own_producer.send(tp.topic, b"", partition=tp.partition)
        self._cluster._own_producer.flush()
        for tp in partitions:
            self.offsets[tp].update(range(SKIPPED))
        self._cluster._own_admin.delete_records(dict.fromkeys(partitions, SKIPPED))

    def send(self, items: Iterable[Item], *, is_after_fault: bool = False) -> None:
        items = list(items)
        written = self._write_records(self._cluster._own_producer, items)
        lines = ((topic, record.number) for topic, record in items)
        self._places.update(zip(lines, written, strict=True))
        self._firsts |= dict(reversed(written))
        self._ends |= {tp: offset + 1 for tp, offset in written}

    def send_aborted(self, items: Iterable[Item]) -> None:
        producer = Producer(
            cluster=self._cluster.name, transactional_id="kcluster-test-app"
        )._dropping_at_close()
        with producer, contextlib.suppress(_AbortTransaction), producer.transaction():
            for tp, last in dict(self._write_records(producer, items)).items():
                self.offsets[tp].add(last + 1)  # the abort marker
            raise _AbortTransaction

    def _write_records(
        self, producer: Producer, items: Iterable[Item]
    ) -> list[tuple[TopicPartition, int]]:
        """Produce the records, and return the partition and offset of each.

        Raises UsageError if one is refused.
        """
        sent = []
        try:
            for topic, record in items:
                partition = record.partition
                if partition is not None or record.key is None:
                    partition_number = record.number if partition is None else partition
                    partition = partition_number % self._partitions[topic]
                at_ms = record.timestamp_ms or self._begun_ms + record.number
                delivery = producer.send(
                    topic,
                    record.value,
                    record.key,
                    record.headers,
                    partition=partition,
                    timestamp_ms=at_ms,
                )
                sent.append(delivery)
            results = [producer.wait(delivery) for delivery in sent]
        except ApiError as error:
            raise UsageError("the input cannot be written", str(error)) from None
        written = [(result.tp, result.offset) for result in results if result.tp]
        for tp, offset in written:
            self.offsets[tp].add(offset)
        return written

    def refresh_progress(self) -> None:
        """Read the program's groups and their committed offsets again. A program may take a new
        group at each start, so groups without members count only if no group has any."""
        groups = self._cluster._own_admin.describe_groups()
        self.groups = [group for group in groups if group.is_active] or groups
        members = [member for group in groups for member in group.members]
        self.has_group |= any(tp in self.offsets for member in members for tp in member.partitions)
        before = self.position
        self.position = {}
        for group in self.groups:
            for part in group.partitions:
                tp = TopicPartition(part.topic, part.partition)
                highest = max(part.committed or -1, before.get((group.group, tp), -1))
                self.position[group.group, tp] = min(highest, self._ends.get(tp, sys.maxsize))

    def why_not_consuming(self, clients: dict[int, list[ClientConnection]]) -> str:
        """Return why the program does not read all input partitions yet, or "" if it does. A
        program that begins at the end of the log would not see what is written earlier."""
        self.skips_partitions = False
        for group in self.groups:
            if group.why_not_ready:
                return f"group {group.group} is not ready: {group.why_not_ready}"
        stable = [group for group in self.groups if group.state == "Stable"]
        assigned = {tp for group in stable for member in group.members for tp in member.partitions}
        unread = [
            TopicPartition(topic.name, part.index)
            for topic in self._cluster._own_admin.topics(list(self._partitions))
            for part in topic.partitions
            if not any(self._reads(client, topic.name) for client in clients.get(part.leader, ()))
        ]
        # A program that assigns its partitions itself is ready when it reads them.
        is_self_assigned = not self.has_group and len(unread) < len(self.offsets)
        for tp in self.offsets:
            if not is_self_assigned and tp not in assigned:
                others = join_truncated(sorted({other.topic for other in assigned}), PLACES_NAMED)
                return f"no group reads {tp}" + (others and f"; the program reads {others}")
        self.skips_partitions = is_self_assigned and bool(unread)
        return f"the program does not fetch from {unread[0]}" if unread else ""

    def _reads(self, client: ClientConnection, topic: str) -> bool:
        """Whether the client would see a new record. A program without a group may poll the end
        offsets, and fetch only when they have risen, as Spark's KafkaOffsetReaderAdmin does."""
        has_members = any(group.is_active for group in self.groups)
        is_polling = topic in client.polls_offsets_of and not (self.has_group or has_members)
        return topic in client.reads_from or is_polling

    @property
    def is_share_group(self) -> bool:
        return any(group.type == SHARE for group in self.groups)

    @property
    def has_commits(self) -> bool:
        """Whether the program has committed an offset, and has been given input."""
        return bool(self._ends) and any(offset > 0 for offset in self.position.values())

    @property
    def progress_text(self) -> str:
        positions = [(tp, offset) for (_, tp), offset in self.position.items() if tp in self._ends]
        places = [f"{tp} at {max(offset, 0)} of {self._ends[tp]}" for tp, offset in positions]
        return join_truncated(places, PLACES_NAMED) or "nothing"

    def _has_committed(self, min_offsets: dict[TopicPartition, int]) -> bool:
        positions = [(tp, offset) for (_, tp), offset in self.position.items() if tp in min_offsets]
        return {tp for tp, _ in positions} == min_offsets.keys() and all(
            at >= min_offsets[tp] for tp, at in positions
        )

    def uncommitted_lines(self) -> list[Line]:
        return [
            line
            for line, (tp, offset) in self._places.items()
            if not self._has_committed({tp: offset + 1})
        ]

    def commit_extent(self, *, has_markers: bool) -> CommitExtent:
        """Return how much of its input the program has committed.

        `CommitExtent.ALL` also requires the records that the program has written for itself, as to
        a repartition topic or to its own input. With `has_markers`, the end of a transaction may
        follow these records.
        """
        has_own_lag = any(
            partition.committed is not None and (partition.lag or 0) > has_markers
            for group in self.groups
            for partition in group.partitions
            for fed in [self.offsets.get(TopicPartition(partition.topic, partition.partition), ())]
            if (partition.log_end or 0) > len(fed)
        )
        if self._has_committed(self._ends) and not has_own_lag:
            return CommitExtent.ALL
        past_firsts = {tp: first + 1 for tp, first in self._firsts.items()}
        return CommitExtent.PART if self._has_committed(past_firsts) else CommitExtent.NONE

    @property
    def has_no_lag(self) -> bool:
        """Whether the program has committed all records, also aborted ones. A marker may follow."""
        parts = [part for group in self.groups for part in group.partitions]
        lags = [part.lag for part in parts if part.committed is not None]
        return all(lag is not None and lag <= 1 for lag in lags)

    def close(self) -> None:
        """Do nothing, because this feeder runs nothing in the background."""


class CommandFeeder:
    """Runs the command of `--feed` for one record after the other, in a thread."""

    groups: Sequence[Group] = ()
    offsets: Mapping[TopicPartition, set[int]] = {}
    is_share_group = has_group = skips_partitions = False

    def __init__(self, plan: TrialPlan, instance: ProgramInstance) -> None:
        self._plan = plan
        self._instance = instance
        self._thread = ThreadPoolExecutor(1, "feed")
        self._queued: list[Future[None]] = []
        self._is_closed = False
        self.is_starting = True
        """Whether the program has just been started."""
        self.acknowledged_count = 0
        self._rejected: collections.deque[Line] = collections.deque()
        self.refusal = ""
        """Why the last input that was not acknowledged has failed."""
        self.position = 0
        """How many inputs were offered."""

    def send(self, items: Iterable[Item], *, is_after_fault: bool = False) -> None:
        for index, item in enumerate(items):
            is_first_after_fault = is_after_fault and not index
            self._queued.append(self._thread.submit(self._feed_record, item, is_first_after_fault))

    def take_rejected(self) -> Iterator[Line]:
        """Yield the inputs that the program has not acknowledged, each only once."""
        while self._rejected:
            yield self._rejected.popleft()

    def _feed_record(self, item: Item, is_after_fault: bool) -> None:
        """Run the command of `--feed` for one record. The first input after a start or a fault is
        offered until it is acknowledged. So a program that never recovers is stuck."""
        plan = self._plan
        record = item[1]
        is_patient = is_after_fault or self.is_starting
        self.is_starting = False
        key = (record.key or b"").decode(errors="replace").replace("\0", "")
        while True:
            try:
                self._instance.run_shell_command(
                    "--feed", plan.feed, plan.timeout, record.value or b"", KCLUSTER_KEY=key
                )
            except Unhealthy as error:
                self.refusal = f"for line {record.number}, {error.what}\n{error.why}".strip()
                if is_patient and not self._is_closed:
                    time.sleep(RETRY_S)
                    continue
                self._rejected.append((item[0], record.number))
            else:
                self.acknowledged_count += 1
            self.position += 1
            return

    def refresh_progress(self) -> None:
        """Do nothing, because the feeder's thread keeps the position up to date."""

    def why_not_consuming(self, clients: dict[int, list[ClientConnection]]) -> str:
        return ""

    @property
    def progress_text(self) -> str:
        return f"{self.acknowledged_count} of {len(self._queued)} inputs"

    @property
    def has_commits(self) -> bool:
        return self.position > 0

    def uncommitted_lines(self) -> list[Line]:
        """Return nothing, because `take_rejected` has the inputs that were not acknowledged."""
        return []

    def commit_extent(self, *, has_markers: bool) -> CommitExtent:
        """An input counts when its command has finished, with or without success."""
        return CommitExtent.ALL if self.position == len(self._queued) else CommitExtent.NONE

    def close(self) -> None:
        """Stop feeding. A command that still runs is ended together with the programs."""
        self._is_closed = True
        self._thread.shutdown(wait=False, cancel_futures=True)


Feeder = TopicFeeder | CommandFeeder
