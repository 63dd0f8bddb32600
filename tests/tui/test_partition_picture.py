"""Compares pictures of partitions with stored ones in `golden/`, see `test_pictures.py`."""

from __future__ import annotations

import itertools

import pytest

from kcluster.core import traces as t
from kcluster.observe.snapshot import PartitionStatus
from kcluster.tui.partitions.log_diagram import draw_log_diagram, lagging_tail_size
from kcluster.tui.partitions.log_history import (
    NOTHING,
    CompactedRange,
    LogHistory,
    LogTruncation,
    log_history,
)
from kcluster.tui.widgets.lines import plain_text, width_of
from kcluster.tui.widgets.symbols import ASCII, UNICODE, Symbols
from tests.support.observe.fake_journal import FakeJournal
from tests.support.tui import logs
from tests.support.tui.screens import assert_golden

DOWN = ("leader", "in-sync", "down")

SITUATIONS: dict[str, tuple[PartitionStatus, LogHistory]] = {
    "a new partition": (logs.partition((0, 0, 0)), NOTHING),
    "three records": (logs.partition((3, 3, 3)), NOTHING),
    "a follower in the ISR lacks 3 of 2,000,000 records": (
        logs.partition((2_000_000, 1_999_997, 2_000_000), segment=300_000), NOTHING
    ),
    "a follower in the ISR lacks 3 records, and a dead one 2,113": (
        logs.partition((182_401, 182_398, 180_288), roles=DOWN), NOTHING
    ),
    "a dead follower lacks half of the log": (
        logs.partition((182_401, 182_401, 91_000), roles=DOWN), NOTHING
    ),
    "retention has deleted most of the log": (
        logs.partition((9_220, 9_220, 9_220), start=6_000, segment=1_000), NOTHING
    ),
    "retention has deleted everything": (logs.partition((812, 812, 812), start=812), NOTHING),
    "compaction has left 10 records": (
        logs.partition((20_000, 20_000, 20_000), segment=11_659),
        LogHistory(compacted={1: CompactedRange(11_659, 10), 3: CompactedRange(11_659, 5_000)}),
    ),
    "a transaction is open": (logs.partition((12, 12, 12), last_stable_offset=4), NOTHING),
    "a transaction has been open for 80,000 records": (
        logs.partition((182_401, 182_401, 182_401), last_stable_offset=102_000), NOTHING
    ),
    "a dead leader has records that the new one lacks": (
        logs.partition((984, 1_116, 984), roles=("leader", "down", "in-sync")),
        LogHistory(different={2: 984}),
    ),
    "a follower has removed 132 records": (
        logs.partition((2_300, 2_300, 2_300)), LogHistory(cuts={2: LogTruncation(984, 1_116)})
    ),
    "there is no leader": (
        logs.partition((51, 51, None), roles=("down", "down", "down"), high_watermark=50), NOTHING
    ),
}  # fmt: skip


@pytest.mark.parametrize(
    ("name", "width", "symbols"),
    [("partitions-78", 78, UNICODE), ("partitions-158", 158, UNICODE),
     ("partitions-ascii", 78, ASCII)],
)  # fmt: skip
def test_the_pictures_of_typical_situations(name: str, width: int, symbols: Symbols) -> None:
    text = ""
    for situation, (partition, history) in SITUATIONS.items():
        lines = draw_log_diagram(partition, width, 24, symbols, history, states={3: "killed"})
        assert max(width_of(plain_text(line)) for line in lines) <= width
        text += (
            f"== {situation}\n" + "".join(plain_text(line).rstrip() + "\n" for line in lines) + "\n"
        )
    assert text.isascii() or symbols is UNICODE
    assert_golden(name, text)


def test_no_picture_is_larger_than_its_place() -> None:
    for partition, history in SITUATIONS.values():
        for width, height in itertools.product((56, 61, 78, 100, 198, 300), (4, 7, 12, 40)):
            lines = draw_log_diagram(partition, width, height, UNICODE, history)
            assert 0 < len(lines) <= height
            assert max(width_of(plain_text(line)) for line in lines) <= width


def test_the_scale_stays_when_the_caller_asks_for_more_records() -> None:
    calm = logs.partition((5_000, 5_000, 5_000))
    busy = logs.partition((5_000, 4_800, 5_000))
    records = lagging_tail_size(busy, 78, UNICODE)
    assert records == 200
    first, second = (
        plain_text(draw_log_diagram(partition, 78, 24, UNICODE, newest=records)[5])
        for partition in (calm, busy)
    )
    assert first == second
    assert first.startswith(" NEWEST RECORDS")


def test_a_follower_in_the_isr_is_drawn_with_all_committed_records() -> None:
    """Its state is older than that of the leader."""
    partition = logs.partition((900, 850, 900), high_watermark=890)
    lines = [plain_text(line) for line in draw_log_diagram(partition, 78, 24, UNICODE)]
    assert lines[7].split()[-2:] == ["890", "10"]


def test_events_tell_what_replicas_have_removed_and_compacted() -> None:
    journal = FakeJournal()
    events = journal.events
    journal.by(0, 1, t.BecameLeader("orders", 0, 0, 0))
    journal.by(0, 2, t.BecameFollower("orders", 0, 0, 1))
    journal.by(0, 3, t.BecameFollower("orders", 0, 0, 1), t.BecameFollower("orders", 0, 1, 2))
    journal.by(0, 2, t.BecameLeader("orders", 0, 1, 984))
    assert log_history(events, "orders", 0) == LogHistory(different={1: 984})
    journal.by(0, 1, t.BecameFollower("orders", 0, 1, 2), t.Truncated("orders", 0, 1_116, 984))
    journal.by(
        0,
        1,
        t.LogCompacted(
            topic="orders",
            partition=0,
            cleaned_end=500,
            bytes_before=9_000,
            bytes_after=180,
            records_before=500,
            records_after=10,
        ),
    )
    assert log_history(events, "orders", 0) == LogHistory(
        {1: LogTruncation(984, 1_116)}, {1: CompactedRange(500, 10)}
    )
    assert log_history(events, "orders", 1) == NOTHING


def test_an_emptied_log_has_no_truncated_or_compacted_part() -> None:
    journal = FakeJournal()
    journal.by(0, 1, t.Truncated("orders", 0, 1_116, 984))
    journal.by(
        0,
        1,
        t.LogCompacted(
            topic="orders",
            partition=0,
            cleaned_end=500,
            bytes_before=9_000,
            bytes_after=180,
            records_before=500,
            records_after=10,
        ),
    )
    journal.by(1, 1, t.Truncated("orders", 0, 1_240, 2_015))  # as earlier releases did
    assert log_history(journal.events, "orders", 0) == NOTHING
