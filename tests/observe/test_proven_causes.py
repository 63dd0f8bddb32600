"""`kcluster why` says only what its events prove, in each situation in which they are emitted."""

from __future__ import annotations

import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.observe.process_causes import UNKNOWN
from kcluster.wire.bus.events import from_journal_line
from kcluster.wire.bus.faults import DiskFault
from tests.support.observe.fake_journal import FakeJournal
from tests.support.observe.histories import history

ORDERS = "orders", 0


@pytest.fixture
def journal() -> FakeJournal:
    """A journal in which broker 1 leads the new partition orders-0, with followers 2 and 3."""
    journal = FakeJournal()
    journal.coordinator(0, t.TopicCreated("orders", 1, 3))
    journal.by(5, 1, t.BecameLeader(*ORDERS, 0, 0, 0))
    journal.by(5, 2, t.BecameFollower(*ORDERS, 0, 1))
    journal.by(5, 3, t.BecameFollower(*ORDERS, 0, 1))
    return journal


def change_texts(journal: FakeJournal, *kinds: str) -> list[str]:
    return [str(change) for change in history(journal).changes if change.kind in kinds]


def last_causes(journal: FakeJournal) -> list[str]:
    return history(journal).changes[-1].causes


def elect_broker_2(journal: FakeJournal, log_end_offset: int, source: str = "isr") -> None:
    journal.coordinator(1_000, t.Elected(*ORDERS, 1, 2, 1, source, "died"))
    journal.by(1_010, 2, t.BecameLeader(*ORDERS, 1, log_end_offset, 0))


def remove_broker_3(journal: FakeJournal, at: float, cause: str, *before: t.Trace) -> None:
    journal.coordinator(at, *before, t.IsrShrunk(*ORDERS, [1, 2, 3], [1, 2], cause))


# --- logs -----------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", [t.LogReset, t.Truncated], ids=["today", "earlier release"])
@pytest.mark.parametrize("end", [5, 20])
def test_a_follower_behind_the_log_start_has_not_diverged(
    journal: FakeJournal, kind: type[t.LogReset | t.Truncated], end: int
) -> None:
    elect_broker_2(journal, 5)
    journal.by(2_000, 1, t.BecameFollower(*ORDERS, 1, 2), kind(*ORDERS, end, 20))
    assert change_texts(journal, "reset", "truncated", "lost") == [
        f"broker 1 emptied its log, which ended at offset {end}, and starts at 20:"
        " leader 2 had deleted the records before offset 20"
    ]


def test_a_stored_truncation_that_removed_nothing_is_read_as_a_reset() -> None:
    event = from_journal_line(
        b'{"schema":1,"seq":9,"at_ms":1,"monotonic_ns":1,"process":1,"incarnation":2,"type":"log",'
        b'"event":"Truncated","text":"truncated from 1240 to 2015","topic":"t","partition":0,'
        b'"fields":{"from_offset":1240,"to_offset":2015}}'
    )
    assert event.event == "LogReset"
    assert event.text == (
        "emptied its log, which ended at offset 1240, and starts at 2015:"
        " its leader had deleted the records before offset 2015"
    )


def test_a_follower_that_copies_earlier_records_loses_none(journal: FakeJournal) -> None:
    elect_broker_2(journal, 50)
    journal.by(1_020, 3, t.BecameFollower(*ORDERS, 1, 2))
    journal.by(9_000, 3, t.BecameFollower(*ORDERS, 1, 2), t.LogReset(*ORDERS, 90, 0))
    assert change_texts(journal, "reset", "lost") == [
        "broker 3 emptied its log, which ended at offset 90, and starts at 0:"
        " the log of leader 2 began earlier than its own"
    ]


def test_a_truncation_to_before_each_new_leader_proves_no_loss(journal: FakeJournal) -> None:
    elect_broker_2(journal, 50)
    journal.by(9_000, 3, t.Truncated(*ORDERS, 90, 0))
    assert change_texts(journal, "truncated", "lost") == [
        f"broker 3 truncated its log from 90 to 0: {UNKNOWN}"
    ]


def test_a_truncation_alone_proves_no_loss(journal: FakeJournal) -> None:
    elect_broker_2(journal, 5, "unclean")
    journal.by(2_000, 1, t.Truncated(*ORDERS, 10, 5))
    assert change_texts(journal, "lost") == []


def test_a_slow_disk_or_a_later_fault_has_not_made_a_log_fail(journal: FakeJournal) -> None:
    journal.faulty(500, 1, "3", kind="disk", effect=DiskFault([3], delay_ms=5).effect_text)
    journal.by(900, 3, t.LogOffline(*ORDERS, "EIO"))
    journal.faulty(950, 2, "3", kind="disk", effect="has no free space")
    remove_broker_3(journal, 1_000, "log dir failed")
    assert last_causes(journal) == ["the log of broker 3 failed", "EIO"]


# --- elections and reassignments ------------------------------------------------------------


def test_a_commit_is_not_timed_from_the_election_of_another_epoch(journal: FakeJournal) -> None:
    elect_broker_2(journal, 5)
    journal.coordinator(5_000, t.ReassignmentCompleted(*ORDERS, [1, 2], [3], 2, 2))
    journal.by(5_010, 2, t.FirstCommitted(*ORDERS, 2, 9))
    assert change_texts(journal, "committed") == [
        "first records of epoch 2 committed, high watermark 9"
    ]


def test_a_leadership_does_not_move_back_to_a_broker_that_never_led(journal: FakeJournal) -> None:
    journal.coordinator(1_000, t.Elected(*ORDERS, 1, 3, 1, "preferred", "rebalance"))
    assert last_causes(journal) == ["moved automatically"]


def test_a_replaced_reassignment_changes_no_leader(journal: FakeJournal) -> None:
    journal.coordinator(1_000, t.ReassignmentStarted(*ORDERS, [1, 2, 3], [1, 2, 4], [4], [3]))
    journal.coordinator(2_000, t.ReassignmentStarted(*ORDERS, [1, 2, 4, 3], [1, 2, 5], [5], [3]))
    journal.by(2_005, 1, t.BecameLeader(*ORDERS, 1, 7, 7))
    assert change_texts(journal, "leader") == []


def test_a_replica_that_stays_is_not_called_reassigned(journal: FakeJournal) -> None:
    completed = t.ReassignmentCompleted(*ORDERS, [1, 2, 3], [4], 1, 1)
    remove_broker_3(journal, 1_000, "reassigned", completed)
    assert last_causes(journal) == [UNKNOWN]


def test_a_reassignment_takes_no_replica_from_a_missing_leader(journal: FakeJournal) -> None:
    journal.coordinator(1_000, t.Elected(*ORDERS, 1, -1, 1, "none", "died"))
    completed = t.ReassignmentCompleted(*ORDERS, [2, 3], [1], 2, 2)
    journal.coordinator(2_000, completed, t.Elected(*ORDERS, -1, 2, 2, "isr", "reassigned"))
    assert last_causes(journal) == ["there was no leader until a broker could lead again"]


# --- processes ------------------------------------------------------------------------------


def test_a_signal_that_a_broker_survived_is_not_the_cause_of_its_exit(journal: FakeJournal) -> None:
    journal.signalled(500, 3, "SIGCONT")
    journal.died(900, 3, "SIGSEGV")
    remove_broker_3(journal, 1_000, "died", t.BrokerFenced(3, "died"))
    assert last_causes(journal)[-1] == "SIGSEGV"


def test_a_signal_that_a_broker_ignores_begins_no_shutdown(journal: FakeJournal) -> None:
    journal.signalled(500, 3, "SIGCONT")
    remove_broker_3(journal, 1_000, "shutting down")
    assert last_causes(journal) == ["broker 3 was shutting down", UNKNOWN]


def test_the_restart_after_a_disk_fault_is_not_blamed_on_a_command(journal: FakeJournal) -> None:
    journal.asked(990, 3, is_repair=True)
    remove_broker_3(journal, 1_000, "shutting down")
    assert last_causes(journal)[-1] == (
        "requested to bring its failed logs back after a fault, 10 ms earlier"
    )


def test_a_pause_names_the_command_that_has_caused_it(journal: FakeJournal) -> None:
    journal.paused(100, 3, is_for_kill=True)
    remove_broker_3(journal, 4_000, "session expired", t.BrokerFenced(3, "session expired", 3_000))
    assert last_causes(journal)[-1] == "paused by kill-broker --pause-followers since 12:00:00.100"


def test_an_earlier_exit_does_not_explain_one_without_an_event(journal: FakeJournal) -> None:
    journal.killed(100, 3)
    journal.started(200, 3)
    journal.ready(300, 3)
    remove_broker_3(journal, 9_000, "died", t.BrokerFenced(3, "died"))
    assert last_causes(journal) == ["broker 3 was fenced: its process had exited", UNKNOWN]


def test_a_pause_does_not_outlive_a_supervisor_that_was_killed(journal: FakeJournal) -> None:
    journal.paused(100, 3)
    journal.started(200, 3)
    remove_broker_3(journal, 9_000, "session expired", t.BrokerFenced(3, "session expired", 3_000))
    assert last_causes(journal)[-1] == UNKNOWN


def test_an_earlier_power_loss_does_not_explain_a_lossy_restart(journal: FakeJournal) -> None:
    journal.lost_power(100, 3)
    journal.started(200, 3)
    journal.died(300, 3, "SIGSEGV")
    remove_broker_3(journal, 1_000, "lossy", t.BrokerRegistered(3, 30, "lossy"))
    assert last_causes(journal) == [
        "broker 3 registered after a restart that may have lost records"
    ]


def test_a_damaged_log_need_not_lack_acknowledged_records(journal: FakeJournal) -> None:
    remove_broker_3(journal, 1_000, "lossy", t.BrokerRegistered(3, 30, "crash"))
    assert last_causes(journal) == ["broker 3 registered with a damaged or missing log"]


def test_a_late_broker_is_not_explained_by_earlier_restarts(journal: FakeJournal) -> None:
    journal.ready(50, COORDINATOR)
    journal.killed(100, 3)
    journal.started(200, 3)
    journal.ready(300, 3)
    journal.paused(400, 3)
    journal.started(500, COORDINATOR)
    remove_broker_3(journal, 9_000, "did not come back")
    assert last_causes(journal) == [
        "the coordinator had restarted, and broker 3 was not back in time",
        "paused by pause-broker since 12:00:00.400",
    ]
