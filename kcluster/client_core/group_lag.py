"""Adds up the lag of a group for the commands and the TUI, and decides whether it is complete."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import join_truncated, pluralize
from kcluster.client_core.results import GroupOffset

PARTITIONS_NAMED: Final = 2


class GroupLag(NamedTuple):
    """Like Kafka's lag, these figures count offsets, so they include transaction markers."""

    lags: tuple[int | None, ...] = ()
    """The lag in each partition with a committed offset; None where the log end is not known."""
    without_commit: tuple[int, ...] = ()
    """The number of records in each partition that has records, but no committed offset. They are
    not lag, because only the consumer knows whether it will read them (`auto.offset.reset`)."""
    problem: str = ""
    """Why the lag in some partition is not known, apart from a missing commit."""

    @property
    def is_complete(self) -> bool:
        return not self.without_commit and not self.problem

    @property
    def total(self) -> int | None:
        """The lag, which is a lower bound unless `is_complete`. It is None for a group without
        offsets, and in place of a lower bound of 0."""
        return sum(filter(None, self.lags)) or (0 if self.lags and self.is_complete else None)

    @property
    def without_commit_text(self) -> str:
        count = len(self.without_commit)
        records = pluralize(sum(self.without_commit), "record")
        return f"{records} in {pluralize(count, 'partition')} without a commit" if count else ""


UNREADABLE: Final = GroupLag(problem="its committed offsets cannot be read")


def group_lag(rows: Iterable[GroupOffset]) -> GroupLag:
    """Add up the lag. For a whole group, `rows` must have all partitions of each topic in which the
    group has an offset or an assignment: a stopped group may have committed only in some."""
    lags = []
    without_commit = []
    without_end = []
    problem = ""
    for row in rows:
        if row.committed is not None:
            lags.append(row.lag)
        if row.log_end is None:
            without_end.append(TopicPartition(row.topic, row.partition))
        elif row.committed is None:
            without_commit.append(max(0, row.log_end - (row.log_start or 0)))
        elif row.committed > row.log_end:
            # The consumer gets OFFSET_OUT_OF_RANGE, and may read the whole log again.
            problem = "a committed offset is beyond the end of its log"
    if without_end:
        problem = "; ".join(filter(None, [unknown_end_text(without_end), problem]))
    return GroupLag(tuple(lags), tuple(filter(None, without_commit)), problem)


def unknown_end_text(partitions: Iterable[TopicPartition]) -> str:
    names = join_truncated(map(str, sorted(partitions)), PARTITIONS_NAMED)
    return f"the end offset is not known in {names}"
