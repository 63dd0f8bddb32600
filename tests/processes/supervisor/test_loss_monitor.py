"""The supervisor reads the ledger's files, and says what is lost, why, and what is unknown."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.core.ledger.rows import GroupName
from kcluster.core.traces import Elected, TopicDeleted
from kcluster.processes.supervisor import loss_monitor
from kcluster.world import ledger_file
from tests.support.observe.fake_journal import FakeJournal
from tests.support.observe.fake_ledger import FakeLedger, acknowledge, id_of

ORDERS = "orders", 0


@pytest.fixture
def ledger(tmp_path: Path) -> Iterator[FakeLedger]:
    ledger = FakeLedger(tmp_path)
    yield ledger
    ledger.close()


def found(ledger: FakeLedger) -> list[tuple[range, list[str]]]:
    return [(loss.offsets, loss.causes) for loss in ledger.monitor.current_losses()]


@pytest.mark.parametrize(
    ("acks", "loses_power", "successor", "source", "causes"),
    [
        (1, False, 2, "isr", ["acks_1"]),
        (1, True, 2, "isr", ["acks_1"]),
        (1, True, 1, "lossy", ["power_loss"]),
        (1, False, 1, "elr", ["files"]),
        (-1, False, 2, "isr", ["files"]),
        (-1, False, 1, "lossy", ["files"]),
        (-1, False, 2, "unclean", ["unclean_election"]),
        (-1, True, 2, "unclean", ["power_loss", "unclean_election"]),
    ],
)
def test_a_loss_has_its_cause(ledger, acks, loses_power, successor, source, causes) -> None:
    acknowledge(ledger.lead(1, 0), range(100), acks=acks)
    ledger.kill(1, loses_power=loses_power)
    ledger.start(1)
    ledger.lead(successor, 2, found=range(70), parent=0, source=source)
    ledger.lead(3, 3, found=range(70), parent=0)
    assert found(ledger) == [(range(70, 100), causes)]


@pytest.mark.parametrize(("kept", "cause"), [(79, "files"), (80, "acks_1")])
def test_acks_1_is_no_cause_for_records_that_all_followers_had(ledger, kept, cause) -> None:
    acknowledge(ledger.lead(1, 0), range(100), acks=1, high_watermark=80)
    ledger.lead(2, 1, found=range(kept), parent=0, source="elr")
    assert found(ledger) == [(range(kept, 100), [cause])]


def test_the_cause_is_corrected_if_the_election_arrives_after_the_row(ledger) -> None:
    acknowledge(ledger.lead(1, 0), range(100))
    ledger.lead(2, 1, found=range(70), parent=0)
    assert found(ledger) == [(range(70, 100), ["files"])]
    journal = FakeJournal()
    journal.coordinator(0, Elected("orders", 0, 1, 2, 1, "unclean"))
    ledger.monitor.on_events(journal.events)
    assert found(ledger) == [(range(70, 100), ["unclean_election"])]


def test_a_second_loss_of_the_same_leaders_records_has_its_own_cause(ledger) -> None:
    acknowledge(ledger.lead(1, 0), range(100), acks=1)
    ledger.lead(2, 1, found=range(95), parent=0)
    assert found(ledger) == [(range(95, 100), ["acks_1"])]
    ledger.kill(2, loses_power=True)
    ledger.lead(3, 3, found=range(10), parent=0, source="lossy")
    assert found(ledger) == [(range(10, 95), ["power_loss"]), (range(95, 100), ["acks_1"])]


def test_the_loss_of_an_isolated_leader_grows_but_has_only_two_events(ledger) -> None:
    isolated = ledger.lead(1, 0)
    ledger.lead(2, 1)
    assert found(ledger) == []
    for end in (10, 20, 30):
        acknowledge(isolated, range(end - 10, end), acks=1)
        assert found(ledger) == [(range(end), ["acks_1"])]
    isolated.note_end()
    assert found(ledger) == [(range(30), ["acks_1"])]
    assert [event.rpartition(":")[0] for event in ledger.events] == [
        "orders-0: 10 acknowledged records are lost, offsets 0 to 9",
        "orders-0: 20 acknowledged records are lost, offsets 10 to 29",
    ]


def test_records_that_come_back_are_no_longer_lost(ledger) -> None:
    acknowledge(ledger.lead(1, 0), range(100))
    ledger.kill(1)
    ledger.lead(2, 1, found=range(70), parent=0, source="unclean")
    assert found(ledger)
    ledger.start(1)
    ledger.lead(1, 2, found=range(100), parent=0, source="unclean")
    assert found(ledger) == []
    assert ledger.events[-1] == "orders-0: the lost records at offsets 70 to 99 are back"


def test_a_deleted_topic_keeps_its_certain_losses_only_for_a_run(ledger) -> None:
    acknowledge(ledger.lead(1, 0, source="lossy"), range(100))
    ledger.lead(2, 1, found=range(70), parent=0)
    ledger.delete("orders")
    acknowledge(ledger.lead(1, 0, topic_id=id_of("again")), range(5))
    ledger.kill(2)
    assert found(ledger) == []
    ledger.lead(3, 2)  # This broker has not learned of the deletion yet.
    report = ledger.report()
    assert ([loss.offsets for loss in report.losses], report.unchecked) == ([range(70, 100)], [])


@pytest.mark.parametrize("state", ["killed", "restarted", "paused", "resigned"])
def test_records_without_a_running_leader_are_unchecked(ledger, state: str) -> None:
    row = ledger.lead(1, 0)
    acknowledge(row, range(1))
    ledger.lead(1, 0, topic="empty")
    assert ledger.report().unchecked == []
    match state:
        case "killed":
            ledger.kill(1)
        case "restarted":
            ledger.start(1)
        case "paused":
            ledger.processes[1].state = "paused"
        case "resigned":
            row.note_end()
    assert ledger.report().unchecked == [ORDERS]


def test_a_loss_of_commits_names_the_groups_of_its_partition(ledger) -> None:
    topic = "__consumer_offsets"
    acknowledge(ledger.lead(1, 0, topic=topic), range(5))
    names = {"billing": 0, 'two\n"lines"': 0, "other": 1}
    ledger.writers[1].add_notes(GroupName(id_of(topic), at, name) for name, at in names.items())
    ledger.lead(2, 1, topic=topic)
    [loss] = ledger.report().losses
    assert loss.groups == ["billing", 'two\n"lines"']


def test_rows_span_chunks_and_processes_and_are_read_in_portions(ledger, monkeypatch) -> None:
    monkeypatch.setattr(loss_monitor, "PORTION_S", -1)
    count = 2 * ledger_file.CHUNK_ROWS + 7
    for partition in range(count):
        if partition in (5, ledger_file.CHUNK_ROWS - 1, ledger_file.CHUNK_ROWS + 1):
            ledger.start(1)
        acknowledge(ledger.lead(1, 0, partition=partition), range(1))
        ledger.lead(2, 1, partition=partition)
    assert len(found(ledger)) < count
    assert sorted(loss.partition for loss in ledger.report().losses) == list(range(count))


def test_a_new_ledger_has_no_past_and_leaves_other_files(ledger, tmp_path: Path) -> None:
    acknowledge(ledger.lead(1, 0), range(100))
    ledger.lead(2, 1)
    before = ledger.report()
    (tmp_path / "ledger" / "broker-1.bak").touch()
    ledger.begin()
    assert (ledger.report().losses, found(ledger)) == ([], [])
    assert ledger.report().begun_ns != before.begun_ns
    assert (tmp_path / "ledger" / "broker-1.bak").exists()
    assert stat.S_IMODE((tmp_path / "ledger").stat().st_mode) == 0o700


def fail_write(*_: object) -> int:
    raise OSError(errno.ENOSPC, "")


@pytest.mark.parametrize(
    ("fault", "why"),
    [
        ("limit", "it has reached its size limit"),
        ("full disk", "No space left on device"),
        ("deleted", "No such file or directory"),
        ("truncated", "its file was truncated"),
        ("not opened", "the broker could not open it"),
    ],
)
def test_an_incomplete_ledger_keeps_its_losses_and_makes_others_unknown(
    ledger, monkeypatch, fault: str, why: str
) -> None:
    acknowledge(ledger.lead(1, 0), range(100))
    ledger.lead(2, 1)
    assert (len(found(ledger)), ledger.monitor.unknown) == (1, "")
    path = ledger.monitor.path_of(3)
    match fault:
        case "limit":
            monkeypatch.setattr(ledger_file, "LEDGER_BYTES_MAX", 2 * ledger_file.CHUNK_BYTES)
            for partition in range(3 * ledger_file.CHUNK_ROWS):
                acknowledge(ledger.lead(3, 0, topic="many", partition=partition), range(1))
            assert sum(file.stat().st_size for file in path.parent.glob("broker-3*")) <= (
                2 * ledger_file.CHUNK_BYTES
            )
        case "full disk":
            with monkeypatch.context() as patch:
                patch.setattr(os, "write", fail_write)
                acknowledge(ledger.lead(3, 0, topic="other"), range(1))
            ledger.start(3)
        case "deleted":
            path.unlink()
        case "truncated":
            path.write_bytes(b"")
        case "not opened":
            ledger.processes[3].incarnation += 100
            ledger.monitor.on_ready(ledger.processes[3])
    report = ledger.report()
    assert report.unknown == f"the ledger of broker 3 is incomplete ({why})"
    assert [loss.offsets for loss in report.losses] == [range(100)]


@pytest.mark.parametrize("acks", [1, -1])
def test_the_report_says_whether_a_failover_can_still_lose_records(ledger, acks) -> None:
    acknowledge(ledger.lead(1, 0), range(10), acks=acks)
    assert not ledger.report().has_unchecked_acks_1
    ledger.kill(1)
    assert ledger.report().has_unchecked_acks_1 == (acks == 1)


def test_a_warning_ends_with_its_topic_although_the_ledger_is_incomplete(ledger) -> None:
    acknowledge(ledger.lead(1, 0), range(10))
    ledger.lead(2, 1)
    assert found(ledger)
    ledger.monitor.path_of(3).unlink()
    assert found(ledger) and ledger.monitor.unknown
    journal = FakeJournal()
    journal.coordinator(0, TopicDeleted("orders"))
    ledger.monitor.on_events(journal.events)
    assert found(ledger) == []
