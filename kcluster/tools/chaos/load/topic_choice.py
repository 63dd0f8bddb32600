"""Finds out whether a user keeps records in the topic of a load, and chooses another topic.

Only the first and the last record of each partition are compared with the records of a load, so
that a large topic takes no longer than a small one. A record that cannot be read counts as a
load's, because a check has to work on a cluster that is already broken.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.client.admin import Admin, connect_admin
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core.batch_reader import (
    FetchPosition,
    PartitionFetchSpec,
    ResponseBatch,
    fetch,
)
from kcluster.errors import KclusterError, UsageError
from kcluster.tools.chaos.load.plan import DEFAULT_TOPIC, LoadPlan, LoadTask, TopicChosen
from kcluster.tools.chaos.load.record_generator import is_value_of_any_load
from kcluster.tools.chaos.load.topic import BROKER_MS, LoadTopic
from kcluster.wire.records.batches import Record, read_record_chunks

OTHER_TOPIC: Final = "kcluster-load"
"""The topic that takes the place of a user's topic."""

FETCHES_MAX: Final = 20
"""How many fetches look for a record at one end of a log, where there may be only markers."""


class NoSubstituteTopic(UsageError):
    """The topic of a load has a user's records, and no other topic can take its place."""


def choose_topic(task: LoadTask, *, waits_for_leaders: bool = True) -> TopicChosen:
    """Return the topic to which a load writes. Raises UsageError, or its subclass
    NoSubstituteTopic, if no topic can be used. Without `waits_for_leaders`, a partition that has no
    leader now is not examined."""
    plan = task.plan
    if task.is_topic_chosen:
        return TopicChosen(plan.topic)
    cluster = task.cluster if task.bootstrap is None else None
    foreign = f"topic {plan.topic} has records of another program"
    with connect_admin(task.target or ConnectionTarget(task.bootstrap, cluster)) as admin:
        if not _has_foreign_records(admin, plan, waits_for_leaders):
            return TopicChosen(plan.topic)
        try:
            LoadTopic(OTHER_TOPIC).create_if_missing(admin, plan)
        except UsageError as error:
            raise NoSubstituteTopic(f"{foreign}, and {error.what}", error.why, error.hint) from None
    return TopicChosen(OTHER_TOPIC, f"{foreign}, so the load uses topic {OTHER_TOPIC}")


def _has_foreign_records(admin: Admin, plan: LoadPlan, waits_for_leaders: bool) -> bool:
    """Whether a partition of the plan's topic begins or ends with a record that no load has
    written. The topic is created if it does not exist. Raises UsageError if that fails."""
    topic = LoadTopic(plan.topic)
    partitions = topic.create_if_missing(admin, plan)
    if waits_for_leaders:
        topic.end_offsets_when_ready(admin, partitions)
    records = _records_at_ends(admin, topic)
    return any(record is not None and not is_value_of_any_load(record.value) for record in records)


def left_over_topics(cluster: str) -> list[str]:
    """Return the default topic, if it is known to have only records of loads."""
    with suppress(KclusterError), connect_admin(ConnectionTarget(None, cluster)) as admin:
        records = list(_records_at_ends(admin, LoadTopic(DEFAULT_TOPIC)))
        if records and all(it is not None and is_value_of_any_load(it.value) for it in records):
            return [DEFAULT_TOPIC]
    return []


def _records_at_ends(admin: Admin, topic: LoadTopic) -> Iterator[Record | None]:
    """Yield the first and the last record of each partition, and None for what cannot be read."""
    states = topic.partition_states(admin)
    bounds = topic.offset_bounds(admin, states)
    for state in states:
        if state.index not in bounds:
            yield None
            continue
        log_start_offset, high_watermark = bounds[state.index]
        if log_start_offset == high_watermark:
            continue
        log = _LeaderLog(
            admin, state.leader, TopicPartition(topic.name, state.index), log_start_offset
        )
        yield log.first_record()
        yield log.last_record(high_watermark)


class _LeaderLog:
    """Reads the records at the ends of a partition. A result is None if there is no such record, or
    if it cannot be read."""

    def __init__(
        self, admin: Admin, leader: int, tp: TopicPartition, log_start_offset: int
    ) -> None:
        self._admin = admin
        self._leader = leader
        self._tp = tp
        self._log_start_offset = log_start_offset

    def first_record(self) -> Record | None:
        offset = self._log_start_offset
        with suppress(KclusterError):
            for _ in range(FETCHES_MAX):
                if not (batches := self._fetch_batches(offset)):
                    break
                for batch in batches:
                    if (record := next(self._records(batch), None)) is not None:
                        return record
                offset = batches[-1].header.last_offset + 1
        return None

    def last_record(self, high_watermark: int) -> Record | None:
        """`high_watermark` is -1 if it is not known."""
        offset = high_watermark - 1
        with suppress(KclusterError):
            for _ in range(FETCHES_MAX):
                if offset < self._log_start_offset or not (batches := self._fetch_batches(offset)):
                    break
                if last := deque(self._records(batches[0]), maxlen=1):
                    return last[0]
                offset = min(offset, batches[0].header.base_offset) - 1
        return None

    def _fetch_batches(self, offset: int) -> Sequence[ResponseBatch]:
        fetch_spec = PartitionFetchSpec(self._leader, FetchPosition(self._tp, offset))
        [fetched] = self._admin.do(fetch([fetch_spec], BROKER_MS), BROKER_MS)
        return fetched.batches

    def _records(self, batch: ResponseBatch) -> Iterator[Record]:
        """Yield the records of a batch, except those that have been deleted."""
        if batch.has_records and batch.is_intact:
            for records in read_record_chunks(batch.data):
                yield from (item for item in records if item.offset >= self._log_start_offset)
