"""Which matches a search through a whole topic has, and in which order."""

from __future__ import annotations

import random

import msgspec
import pytest

from kcluster.tui.records import search_matches as record_matches
from kcluster.tui.records.reading import ABORTED, OPEN, read_ranges
from kcluster.tui.records.search_matches import RecordMatches
from kcluster.tui.records.window import log_extents
from kcluster.wire.records.batches import Record
from kcluster.wire.records.search import RecordSearch
from tests.support.tui import examples
from tests.support.tui.fake_topic import Topic


@pytest.fixture(autouse=True)
def _small_bounds(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"ROWS_MAX": 20, "READ_ROWS": 5, "TOGETHER": 2}.items():
        monkeypatch.setattr(record_matches, name, value)
    monkeypatch.setattr(Topic, "partition_bytes", 500)


def search(topic: Topic, matches: RecordMatches, without: int = -1) -> list[int]:
    """Search for "hit" until there is nothing to read. Returns the timestamps of the rows."""
    logs = log_extents(
        msgspec.structs.replace(examples.snapshot(), partitions=topic.statuses("t")), "t"
    )
    matches.apply_log_extents({index: log for index, log in logs.items() if index != without})
    for _ in range(200):
        if (read := matches.next_read(follows=True)) is None:
            return [row.record.timestamp for row in matches.rows]
        matches.apply_read(
            read, topic.do(read_ranges("t", read.ranges, search=RecordSearch(["hit"])))
        )
        assert len(matches.rows) <= record_matches.ROWS_MAX
    raise AssertionError("the search reads without end")


@pytest.mark.parametrize("share", [0.0, 0.02, 0.3, 1.0])
@pytest.mark.parametrize("order", ["rising", "same", "random"])
def test_scrolling_shows_each_match_once_and_the_newest_first(share: float, order: str) -> None:
    rng = random.Random(1)
    topic = Topic(3)
    hits = []
    for batch in range(60):
        records = []
        for number in range(batch * 10, batch * 10 + rng.randint(1, 10)):
            at_ms = {"rising": number, "same": 5, "random": rng.randrange(999)}[order]
            is_hit = rng.random() < share
            if is_hit:
                hits.append(b"hit %d" % number)
            records.append(Record(hits[-1] if is_hit else b"other", timestamp=at_ms))
        topic.write(rng.choice([0, 0, 0, 1, 1, 2]), *records)
    matches = RecordMatches()
    values = []
    search(topic, matches)
    while matches.searched_back_to_ms() is not None:
        values += [row.record.value for row in matches.rows[: record_matches.READ_ROWS]]
        matches.drop_newest()
        assert matches.passed == len(values)
        search(topic, matches)
    values += [row.record.value for row in matches.rows]
    assert len(values) == len(hits) and set(values) == set(hits)
    assert order != "rising" or values == hits[::-1]
    assert matches.search_progress() == (sum(log.end for log in topic.logs),) * 2


def test_a_search_with_enough_matches_reads_no_further() -> None:
    topic = Topic(1)
    matches = RecordMatches()
    for number in range(500):
        topic.write(0, Record(b"hit", timestamp=number))
    assert search(topic, matches) == list(range(499, 479, -1))
    assert (matches.search_progress(), topic.fetch_count) == ((20, 500), 4)


def test_a_search_crosses_the_gaps_of_compaction_and_ends_at_the_log_start() -> None:
    topic = Topic(1)
    matches = RecordMatches()
    for offset in (0, 1, 10**6, 10**9):
        topic.logs[0].add([Record(b"hit", timestamp=offset, offset=offset)])
    topic.logs[0].start = 1
    topic.logs[0].stable = topic.logs[0].end
    assert search(topic, matches) == [10**9, 10**6, 1]
    assert matches.searched_back_to_ms() is None


def test_a_partition_whose_leader_fails_is_searched_later() -> None:
    topic = Topic(2)
    matches = RecordMatches()
    for number in range(4):
        topic.write(number % 2, Record(b"hit", timestamp=number))
    batches = topic.logs[1].batches
    topic.logs[1].batches = []
    assert search(topic, matches) == search(topic, matches, without=1) == [2, 0]
    assert (list(matches.unfinished_scans()), matches.search_progress()) == ([1], (2, 4))
    topic.logs[1].batches = batches
    assert search(topic, matches) == [3, 2, 1, 0]


def test_new_matches_are_added_and_show_how_their_transaction_has_ended() -> None:
    topic = Topic(1)
    matches = RecordMatches()
    topic.write(0, Record(b"hit", timestamp=1))
    search(topic, matches)
    topic.logs[0].add([Record(b"hit", timestamp=2), Record(b"other", timestamp=3)], producer=7)
    assert search(topic, matches) == [2, 1]
    assert [row.state for row in matches.rows] == [OPEN, ""]
    topic.logs[0].mark(7, is_commit=False, first=1)
    assert search(topic, matches) == [2, 1]
    assert [row.state for row in matches.rows] == [ABORTED, ""]
