"""Which records of a topic the page Records has, and in which order."""

from __future__ import annotations

import random

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kcluster.tui.records import window
from kcluster.tui.records.reading import ABORTED, MARKER, OPEN, read_ranges
from kcluster.tui.records.window import CLOSE, READ_ROWS, RecordWindow, log_extents
from kcluster.wire.records.batches import Record
from tests.support.tui import examples
from tests.support.tui.fake_topic import Topic

Places = list[tuple[int, int]]


class Reader:
    """A window, with a cursor that is at the end until it is moved."""

    def __init__(self, topic: Topic) -> None:
        self.topic = topic
        self.window = RecordWindow()
        self.cursor: tuple[int, int] | None = None
        self.window.follow_newest(self.logs)
        self.catch_up()

    @property
    def logs(self) -> dict[int, window.LogExtent]:
        empty = examples.snapshot()
        return log_extents(msgspec.structs.replace(empty, partitions=self.topic.statuses("t")), "t")

    @property
    def rows(self) -> Places:
        return [(row.partition, row.offset) for row in self.window.rows]

    def catch_up(self, steps: int = 100) -> None:
        for _ in range(steps):
            rows = self.rows
            at = rows.index(self.cursor) if self.cursor in rows else 0
            if self.cursor is None:
                at = len(rows) - 1
            read = self.window.next_read(self.logs, at, len(rows) - 1 - at)
            if read is None:
                return
            if not self.window.apply_read(read, self.topic.do(read_ranges("t", read.ranges))):
                return
        raise AssertionError("the window reads without end")

    def move(self, by: int) -> None:
        self.window.is_live = False
        rows = self.rows
        at = rows.index(self.cursor) if self.cursor in rows else len(rows) - 1
        last_index = len(rows) - 1
        self.cursor = rows[max(0, min(at + by, last_index))]
        self.catch_up()


def record(at_ms: int, value: bytes | None = b"v") -> Record:
    return Record(value, timestamp=at_ms)


def filled(partitions: int, records: int) -> Topic:
    """Records are written to the partitions in turn, one each millisecond."""
    topic = Topic(partitions)
    for number in range(records):
        topic.write(number % partitions, record(1_000 + number))
    return topic


def test_the_window_begins_with_the_newest_records_in_the_order_of_their_times() -> None:
    reader = Reader(filled(3, 900))
    assert len(reader.rows) >= CLOSE
    expected = [(number % 3, number // 3) for number in range(900)]
    assert reader.rows == expected[-len(reader.rows) :]


def test_new_records_come_at_the_end_even_with_old_timestamps() -> None:
    topic = filled(2, 10)
    reader = Reader(topic)
    topic.write(1, record(5))
    reader.catch_up()
    assert reader.rows[-1] == (1, 5)


@pytest.mark.extended
def test_moving_up_reaches_the_oldest_record_without_a_gap() -> None:
    reader = Reader(filled(3, 3_000))
    seen_rows = set(reader.rows)
    while reader.cursor != (0, 0):
        reader.move(-60)
        seen_rows |= set(reader.rows)
        assert len(reader.rows) <= window.ROWS_MAX
    assert len(seen_rows) == 3_000
    assert reader.window.older_count(reader.logs) == 0
    for _ in range(60):
        reader.move(60)
    assert reader.rows[-1] == (2, 999)


def test_a_flood_shows_the_newest_records_and_counts_the_others() -> None:
    topic = filled(2, 10)
    reader = Reader(topic)
    topic.logs[0].add([record(2_000 + number) for number in range(5_000)])
    before = topic.fetch_count
    reader.catch_up()
    assert reader.rows[-1] == (0, 5_004)
    assert len(reader.rows) <= READ_ROWS + CLOSE
    assert reader.window.left_out == pytest.approx(5_000, abs=READ_ROWS)
    assert topic.fetch_count - before < 5
    assert reader.window.is_live


def test_rows_stay_until_the_newest_ones_have_arrived() -> None:
    topic = filled(1, 10)
    reader = Reader(topic)
    topic.logs[0].add([record(2_000)] * 1_000)
    assert reader.window.next_read(reader.logs, 9, 0) is not None
    assert len(reader.rows) == 10


def test_deleted_records_leave_the_window_and_new_partitions_join_it() -> None:
    topic = filled(2, 20)
    reader = Reader(topic)
    topic.logs[0].start = 8
    topic.logs.append(type(topic.logs[0])())
    topic.write(2, record(1))
    reader.catch_up()
    assert [place for place in reader.rows if place[0] == 0] == [(0, 8), (0, 9)]
    assert reader.rows[-1] == (2, 0)


def test_records_that_an_unclean_election_removed_leave_the_window() -> None:
    topic = filled(1, 10)
    reader = Reader(topic)
    log = topic.logs[0]
    del log.batches[4:]
    log.end = log.stable = 4
    reader.catch_up()
    assert reader.rows == [(0, offset) for offset in range(4)]
    topic.write(0, record(9_000, b"other"))
    reader.catch_up()
    assert reader.window.rows[-1].record.value == b"other"


def test_transactions_are_open_until_their_marker_arrives() -> None:
    topic = Topic(1)
    log = topic.logs[0]
    log.add([record(1)], producer=7)
    reader = Reader(topic)
    assert [row.state for row in reader.window.rows] == [OPEN]
    log.mark(7, is_commit=False, first=0, at_ms=2)
    reader.catch_up()
    assert [row.state for row in reader.window.rows] == [ABORTED, MARKER]
    log.add([record(3)], producer=7)
    log.mark(7, is_commit=True, first=2, at_ms=4)
    reader.catch_up()
    assert [row.state for row in reader.window.rows] == [ABORTED, MARKER, "", MARKER]
    assert [row.state for row in Reader(topic).window.rows] == [ABORTED, MARKER, "", MARKER]


def test_only_the_beginning_of_a_large_record_is_kept() -> None:
    topic = Topic(1)
    for number in range(30):
        topic.write(0, record(number, b"x" * (1 << 20)))
    reader = Reader(topic)
    last = reader.window.rows[-1]
    assert last.offset == 29
    assert last.is_cut
    assert last.value_size == (1 << 20)
    assert sum(len(row.record.value or b"") for row in reader.window.rows) < (1 << 20)


def test_offsets_without_records_do_not_stop_the_window() -> None:
    topic = Topic(1)
    for offset in (0, 4_000, 90_000):
        topic.write(0, msgspec.structs.replace(record(offset), offset=offset))
    reader = Reader(topic)
    assert reader.rows == [(0, 0), (0, 4_000), (0, 90_000)]
    assert topic.fetch_count < 20


@pytest.mark.extended
@settings(max_examples=30)
@given(st.integers(0, 2**32), st.integers(1, 4))
def test_every_partition_is_shown_without_gaps_wherever_one_moves(seed: int, count: int) -> None:
    rng = random.Random(seed)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(window, "ROWS_MAX", 60)
        patch.setattr(window, "CLOSE", 10)
        patch.setattr(window, "READ_ROWS", 16)
        patch.setattr(window, "FLOOD_ROWS", 30)
        topic = Topic(count)
        reader = Reader(topic)
        for _ in range(30):
            for _ in range(rng.choice((0, 1, 8, 40))):
                at = rng.randrange(count)
                topic.write(at, *[record(rng.randrange(100))] * rng.randrange(1, 4))
            if rng.random() < 0.1:
                log = rng.choice(topic.logs)
                log.start = rng.randint(log.start, log.end)
            if reader.rows and rng.random() < 0.7:
                reader.move(rng.randrange(-20, 20))
            else:
                reader.catch_up()
            rows = reader.rows
            assert len(rows) <= 60
            assert len(set(rows)) == len(rows)
            for index in range(count):
                offsets = [offset for partition, offset in rows if partition == index]
                assert offsets == [offsets[0] + place for place in range(len(offsets))]
