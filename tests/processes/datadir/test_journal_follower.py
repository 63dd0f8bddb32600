"""A follower gets all new events of a journal, also those that the journal has deleted since."""

from __future__ import annotations

import shutil
import threading
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path

import psutil
import pytest

from kcluster.basics import clock
from kcluster.processes.datadir import journal_follower
from kcluster.processes.datadir.journal import FILES, TAIL_BYTES, Journal, read_events
from kcluster.processes.datadir.journal_follower import JournalFollower
from kcluster.wire.bus.events import to_journal_line
from tests.support.processes.events import event, of_partition

LINE_BYTES = len(to_journal_line(of_partition(10), 1))


@pytest.fixture
def journal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Journal]:
    """A journal that has room for two events in each file."""
    monkeypatch.setattr(journal_follower, "POLL_S", 0.001)
    with closing(Journal(tmp_path, 1, file_bytes=2 * LINE_BYTES)) as journal:
        yield journal


def seqs(follower: JournalFollower) -> list[int]:
    return [event.seq for event in follower.new_events()]


def append(journal: Journal, numbers: Iterable[int]) -> None:
    for seq in numbers:
        journal.append([of_partition(seq)])


def append_slowly(journal: Journal, numbers: Iterable[int], follower: JournalFollower) -> None:
    """Append events, and let the thread of the follower see each file."""
    for seq in numbers:
        append(journal, [seq])
        assert clock.wait_until(
            lambda: follower._files[-1].is_same_as(follower._paths[-1].stat()), 10, 0.001
        )


@pytest.mark.parametrize("earlier", range(6))
def test_it_begins_at_the_end_and_yields_each_event_once(
    earlier: int, journal: Journal, tmp_path: Path
) -> None:
    append(journal, range(1, earlier + 1))
    with JournalFollower(tmp_path) as follower:
        assert (follower.last_seq, seqs(follower)) == (earlier, [])
        append(journal, [10, 11, 12])
        assert next(follower.new_events()) == of_partition(10)
        assert seqs(follower) == [11, 12]
        assert (follower.last_seq, seqs(follower)) == (earlier, [])


def test_it_has_the_events_that_the_journal_has_deleted(journal: Journal, tmp_path: Path) -> None:
    with JournalFollower(tmp_path) as follower:
        append_slowly(journal, range(10, 50), follower)
        assert len(list(read_events(tmp_path))) == 4
        assert seqs(follower) == list(range(10, 50))
        assert len(follower._files) == 2, "the files that have been read are closed"


def test_two_rotations_between_two_polls_lose_nothing(
    journal: Journal, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(journal_follower, "POLL_S", 3600)
    with JournalFollower(tmp_path) as follower:
        append(journal, range(10, 16))
        assert seqs(follower) == list(range(10, 16))


@pytest.mark.parametrize(("limit", "first"), [(4 * LINE_BYTES, 10), (4 * LINE_BYTES - 1, 12)])
def test_beyond_its_bound_the_oldest_events_are_missing(
    limit: int, first: int, journal: Journal, tmp_path: Path
) -> None:
    with JournalFollower(tmp_path, kept_bytes_max=limit) as follower:
        append_slowly(journal, range(10, 18), follower)
        assert seqs(follower) == list(range(first, 18))


def test_an_incomplete_line_is_awaited_and_a_damaged_one_is_skipped(tmp_path: Path) -> None:
    first, second, third = (to_journal_line(event(seq), 1) for seq in (1, 2, 3))
    with (tmp_path / FILES[1]).open("wb", buffering=0) as file:
        file.write(first + second[:20])
        with JournalFollower(tmp_path) as follower:
            assert (follower.last_seq, seqs(follower)) == (1, [])
            file.write(second[20:] + bytes(2 * TAIL_BYTES) + b"\n" + third)
            assert seqs(follower) == [2, 3]


def test_it_can_skip_the_events_of_other_types(journal: Journal, tmp_path: Path) -> None:
    with JournalFollower(tmp_path) as follower:
        journal.append([of_partition(1), event(2), of_partition(3)])
        assert list(follower.new_events(["process", "chaos"])) == [event(2)]
        assert seqs(follower) == []


def test_the_directory_may_be_missing_or_disappear(tmp_path: Path) -> None:
    logs = tmp_path / "logs"
    with JournalFollower(logs) as follower:
        assert (follower.last_seq, seqs(follower)) == (0, [])
        logs.mkdir()
        with closing(Journal(logs, 1)) as journal:
            append(journal, [1])
            assert seqs(follower) == [1]
            append(journal, [2])
        shutil.rmtree(logs)
        assert seqs(follower) == [2]
    assert not logs.exists()


def test_it_leaves_no_thread_and_no_open_file(journal: Journal, tmp_path: Path) -> None:
    threads = set(threading.enumerate())
    descriptors = psutil.Process().num_fds()
    with JournalFollower(tmp_path) as follower:
        append_slowly(journal, range(10, 20), follower)
    follower.close()
    assert seqs(follower) == []
    assert set(threading.enumerate()) <= threads
    assert psutil.Process().num_fds() <= descriptors
