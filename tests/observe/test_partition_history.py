"""`explain_partitions` turns a journal into the history of a partition, with the cause of each
change."""

from __future__ import annotations

import textwrap

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.observe.partition_history import explain_partitions
from kcluster.observe.process_causes import UNKNOWN
from kcluster.wire.bus.faults import DiskFault
from kcluster.wire.bus.servers import CopyCause
from tests.support.observe.fake_journal import NOON_MS, FakeJournal, clock
from tests.support.observe.histories import ORDERS, history


def created(journal: FakeJournal, at: float = 0) -> None:
    """Topic orders is created. Broker 1 leads partition 0, with followers 2 and 3."""
    journal.coordinator(at, t.TopicCreated("orders", 2, 3))
    journal.by(at + 5, 1, t.BecameLeader("orders", 0, 0, 0, 0))
    journal.by(at + 5, 2, t.BecameFollower("orders", 0, 0, 1))
    journal.by(at + 5, 3, t.BecameFollower("orders", 0, 0, 1))


def tells(journal: FakeJournal, golden: str) -> None:
    """Compares the history with `golden`, without the two changes that `created` causes."""
    lines = [f"{clock(change.at_ms)}  {change}" for change in history(journal).changes[2:]]
    assert lines == textwrap.dedent(golden).strip().splitlines()


def test_a_killed_broker_loses_its_leadership_and_returns() -> None:
    journal = FakeJournal()
    created(journal)
    journal.by(100, 1, t.FirstCommitted("orders", 0, 0, 12))
    journal.killed(31_214, 1)
    journal.coordinator(
        31_220,
        t.BrokerFenced(1, "died"),
        t.IsrShrunk("orders", 0, [1, 2, 3], [2, 3], "died"),
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=2,
            leader_epoch=1,
            source="isr",
            cause="died",
        ),
    )
    journal.by(31_228, 2, t.BecameLeader("orders", 0, 1, 812, 810))
    journal.by(31_240, 2, t.FirstCommitted("orders", 0, 1, 815))
    journal.lost_records(31_280, ("orders", 0), range(812, 820), "the reason")
    journal.started(32_217, 1)
    journal.coordinator(32_300, t.BrokerRegistered(1, 20, "crash"))
    journal.coordinator(32_301, t.BrokerUnfenced(1, 20))
    journal.by(32_302, 1, t.BecameFollower("orders", 0, 1, 2))
    journal.by(32_303, 1, t.Truncated("orders", 0, 820, 812))
    journal.coordinator(32_712, t.IsrExpanded("orders", 0, [2, 3], [1, 2, 3]))
    journal.coordinator(
        35_000,
        t.Elected(
            topic="orders",
            partition=0,
            before=2,
            leader=1,
            leader_epoch=2,
            source="preferred",
            cause="rebalance",
        ),
    )
    tells(
        journal,
        """
        12:00:00.100  first records of epoch 0 committed, high watermark 12
        12:00:31.220  ISR {1,2,3} → {2,3}: broker 1 was fenced 3.0 ms after its process exited: SIGKILL by kill-broker
        12:00:31.220  leader 1 → 2, epoch 0 → 1: broker 1 was fenced 3.0 ms after its process exited: SIGKILL by kill-broker
        12:00:31.228  broker 2 became leader in epoch 1, 8.0 ms after its election; log end offset 812, high watermark 810
        12:00:31.240  first records of epoch 1 committed 20 ms after the election, high watermark 815
        12:00:31.280  8 acknowledged records are lost, offsets 812 to 819: the reason
        12:00:32.303  broker 1 truncated its log from 820 to 812: from there on it differed from the log of leader 2
        12:00:32.712  ISR {2,3} → {1,2,3}: broker 1 caught up, 412 ms after it registered, 1,495 ms after its process exited
        12:00:35.000  leader 2 → 1, epoch 1 → 2, the preferred leader: moved back automatically after 2,288 ms in the ISR
        """,  # noqa: E501
    )
    last = history(journal).changes[-1]
    assert (last.leader, last.leader_epoch, last.isr, last.high_watermark) == (1, 2, [1, 2, 3], 815)


def test_a_deposed_leader_and_a_follower_that_copies_again_are_explained() -> None:
    journal = FakeJournal()
    created(journal)
    journal.coordinator(
        1_000,
        t.LogBehind("orders", 0, 1, 5, 3, 10, is_committed=True),
        t.IsrShrunk("orders", 0, [1, 3], [3], t.ControllerCause.LOG_BEHIND),
    )
    journal.coordinator(2_000, t.LogBehind("orders", 0, 2, 7, 3, 10, is_committed=False))
    journal.by(3_000, 2, t.LogReset("orders", 0, 7, 0, CopyCause.MISSED_REMOVALS))
    tells(
        journal,
        """
        12:00:01.000  ISR {1,3} → {3}: the log of broker 1 was behind: it had the records up to offset 5, but broker 3 knew that they were committed up to 10
        12:00:02.000  broker 2 left the ELR: the log of broker 2 was behind: it ended at offset 7, and the log of broker 3 at 10
        12:00:03.000  broker 2 emptied its log, which ended at offset 7, and starts at 0: compaction on leader 1 had removed tombstones or markers that it may have missed
        """,  # noqa: E501
    )


def test_a_history_begins_with_its_topic() -> None:
    journal = FakeJournal()
    created(journal)
    assert history(journal).is_whole
    assert [str(change) for change in history(journal).changes] == [
        "created: 2 partitions, replication factor 3",
        "broker 1 became leader in epoch 0; log end offset 0, high watermark 0",
    ]


def test_a_paused_broker_is_fenced_because_its_heartbeats_are_missing() -> None:
    journal = FakeJournal()
    created(journal)
    journal.paused(1_000, 2)
    journal.coordinator(
        4_010,
        t.BrokerFenced(2, "session expired", 3_001),
        t.IsrShrunk("orders", 0, [1, 2, 3], [1, 3], "session expired"),
    )
    journal.resumed(6_000, 2)
    journal.coordinator(6_010, t.BrokerUnfenced(2, 7))
    journal.coordinator(6_016, t.IsrExpanded("orders", 0, [1, 3], [1, 2, 3]))
    tells(
        journal,
        """
        12:00:04.010  ISR {1,2,3} → {1,3}: broker 2 was fenced: no heartbeat for 3,001 ms: paused by pause-broker since 12:00:01.000
        12:00:06.016  ISR {1,3} → {1,2,3}: broker 2 caught up, 6.0 ms after it was unfenced
        """,  # noqa: E501
    )


def test_a_fault_of_a_link_is_the_cause_of_what_follows() -> None:
    journal = FakeJournal()
    created(journal)
    journal.faulty(500, 1, "2-3")
    journal.faulty(1_000, 2, "1,2/3,coordinator")
    fenced = t.BrokerFenced(1, "session expired", 3_001)
    journal.coordinator(
        4_010,
        fenced,
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=3,
            leader_epoch=1,
            source="isr",
            cause="session expired",
        ),
    )
    journal.faulty(5_000, 2, "1,2/3,coordinator", "FaultHealed")
    journal.faulty(5_000, 1, "2-3", "FaultHealed")
    journal.by(
        9_000,
        3,
        t.FellBehind(
            topic="orders",
            partition=0,
            broker_id=2,
            leader_epoch=0,
            log_end_offset=10,
            leader_log_end_offset=20,
            behind_ms=6_000,
        ),
    )
    journal.coordinator(9_003, t.IsrShrunk("orders", 0, [2, 3], [3], "lag"))
    tells(
        journal,
        """
        12:00:04.010  leader 1 → 3, epoch 0 → 1: broker 1 was fenced: no heartbeat for 3,001 ms: link 1,2/3,coordinator drops all messages (fault 2) since 12:00:01.000
        12:00:09.003  ISR {2,3} → {3}: broker 2 fell behind: it was at offset 10 of 20 and had not caught up for 6,000 ms: link 2-3 drops all messages (fault 1) from 12:00:00.500 to 12:00:05.000; link 1,2/3,coordinator drops all messages (fault 2) from 12:00:01.000 to 12:00:05.000
        """,  # noqa: E501
    )


def test_a_fault_of_a_disk_and_a_power_failure_are_causes() -> None:
    journal = FakeJournal()
    created(journal)
    journal.faulty(500, 1, "1,2", kind="disk", effect="has no free space")
    journal.faulty(600, 2, "3", kind="disk", effect="fails with EIO")
    journal.by(900, 1, t.LogOffline("orders", 0, "ENOSPC"))
    journal.faulty(950, 1, "1,2", "FaultHealed", kind="disk", effect="has no free space")
    journal.coordinator(1_000, t.IsrShrunk("orders", 0, [1, 2, 3], [2, 3], "log dir failed"))
    journal.lost_power(2_000, 3)
    journal.coordinator(
        3_000, t.BrokerRegistered(3, 30, "lossy"), t.IsrShrunk("orders", 0, [2, 3], [2], "lossy")
    )
    tells(
        journal,
        """
        12:00:00.900  the log of broker 1 went offline: ENOSPC
        12:00:01.000  ISR {1,2,3} → {2,3}: the log of broker 1 failed: ENOSPC: disk 1,2 has no free space (fault 1) from 12:00:00.500 to 12:00:00.950
        12:00:03.000  ISR {2,3} → {2}: broker 3 registered after a restart that may have lost records: SIGKILL by kill-broker --power-loss
        """,  # noqa: E501
    )


def test_all_faults_of_a_link_are_named_as_its_cause() -> None:
    journal = FakeJournal()
    created(journal)
    for number, link in enumerate(("1-coordinator", "2-3", "1-all"), 1):
        journal.faulty(1_000, number, link)
    fenced = t.BrokerFenced(1, "session expired", 3_001)
    journal.coordinator(
        4_010,
        fenced,
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=3,
            leader_epoch=1,
            source="isr",
            cause="session expired",
        ),
    )
    assert history(journal).changes[-1].causes[-1] == (
        "link 1-coordinator drops all messages (fault 1) since 12:00:01.000;"
        " link 1-all drops all messages (fault 3) since 12:00:01.000"
    )


def test_a_slow_disk_and_a_pause_are_both_causes_of_missing_heartbeats() -> None:
    journal = FakeJournal()
    created(journal)
    journal.faulty(900, 1, "1", kind="disk", effect="has no free space")
    journal.faulty(1_000, 2, "1", kind="disk", effect=DiskFault([1], delay_ms=5).effect_text)
    journal.paused(2_000, 1)
    fenced = t.BrokerFenced(1, "session expired", 3_001)
    journal.coordinator(
        4_010,
        fenced,
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=3,
            leader_epoch=1,
            source="isr",
            cause="session expired",
        ),
    )
    assert history(journal).changes[-1].causes[-1] == (
        "paused by pause-broker since 12:00:02.000; disk 1 delays each write and sync by 5 ms"
        " (fault 2) since 12:00:01.000"
    )


def test_a_fault_does_not_outlive_a_supervisor_that_was_killed() -> None:
    journal = FakeJournal()
    journal.started(0, COORDINATOR)
    created(journal)
    journal.faulty(1_000, 1, "1-coordinator")
    journal.cluster_starts(60_000)
    journal.started(60_000, COORDINATOR)
    fenced = t.BrokerFenced(1, "session expired", 3_001)
    journal.coordinator(
        90_000,
        fenced,
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=3,
            leader_epoch=1,
            source="isr",
            cause="session expired",
        ),
    )
    assert history(journal).changes[-1].causes[-1] == UNKNOWN


def test_a_follower_that_falls_behind_leaves_the_isr() -> None:
    journal = FakeJournal()
    created(journal)
    journal.paused(1_000, 3)
    journal.resumed(8_000, 3)
    journal.by(
        12_000,
        1,
        t.FellBehind(
            topic="orders",
            partition=0,
            broker_id=3,
            leader_epoch=0,
            log_end_offset=8120,
            leader_log_end_offset=9003,
            behind_ms=11_000,
        ),
    )
    journal.coordinator(12_003, t.IsrShrunk("orders", 0, [1, 2, 3], [1, 2], "lag"))
    journal.coordinator(14_003, t.IsrExpanded("orders", 0, [1, 2], [1, 2, 3]))
    journal.by(
        30_000,
        1,
        t.FellBehind(
            topic="orders",
            partition=0,
            broker_id=3,
            leader_epoch=0,
            log_end_offset=9500,
            leader_log_end_offset=9900,
            behind_ms=11_000,
        ),
    )
    journal.coordinator(30_003, t.IsrShrunk("orders", 0, [1, 2, 3], [1, 2], "lag"))
    tells(
        journal,
        """
        12:00:12.003  ISR {1,2,3} → {1,2}: broker 3 fell behind: it was at offset 8120 of 9003 and had not caught up for 11,000 ms: paused by pause-broker from 12:00:01.000 to 12:00:08.000
        12:00:14.003  ISR {1,2} → {1,2,3}: broker 3 caught up, 2,000 ms after it was removed from the ISR
        12:00:30.003  ISR {1,2,3} → {1,2}: broker 3 fell behind: it was at offset 9500 of 9900 and had not caught up for 11,000 ms
        """,  # noqa: E501
    )


def test_a_broker_that_is_stopped_gives_up_its_leadership_first() -> None:
    journal = FakeJournal()
    created(journal)
    journal.asked(1_000, 1)
    journal.coordinator(
        1_002,
        t.IsrShrunk("orders", 0, [1, 2, 3], [2, 3], "shutting down"),
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=2,
            leader_epoch=1,
            source="isr",
            cause="shutting down",
        ),
    )
    journal.died(1_050, 1, "exit 0 by command")
    journal.coordinator(1_055, t.BrokerFenced(1, "died"))
    journal.started(2_000, 1)
    journal.coordinator(2_100, t.BrokerRegistered(1, 30, "clean"))
    journal.coordinator(2_104, t.IsrExpanded("orders", 0, [2, 3], [1, 2, 3]))
    journal.signalled(5_000, 2, "SIGTERM")
    journal.coordinator(
        5_001,
        t.Elected(
            topic="orders",
            partition=0,
            before=2,
            leader=3,
            leader_epoch=2,
            source="isr",
            cause="shutting down",
        ),
    )
    tells(
        journal,
        """
        12:00:01.002  ISR {1,2,3} → {2,3}: broker 1 was shutting down: requested by a command such as stop-broker or restart, 2.0 ms earlier
        12:00:01.002  leader 1 → 2, epoch 0 → 1: broker 1 was shutting down: requested by a command such as stop-broker or restart, 2.0 ms earlier
        12:00:02.104  ISR {2,3} → {1,2,3}: broker 1 caught up, 4.0 ms after it registered, 1,054 ms after its process exited
        12:00:05.001  leader 2 → 3, epoch 1 → 2: broker 2 was shutting down: SIGTERM by kill-broker, 1.0 ms earlier
        """,  # noqa: E501
    )


def test_a_broker_that_ended_while_the_coordinator_was_down() -> None:
    journal = FakeJournal()
    created(journal)
    journal.killed(1_000, 0)
    journal.killed(1_000, 1)
    journal.started(2_000, COORDINATOR)
    journal.ready(2_040, COORDINATOR)
    journal.coordinator(
        2_043,
        t.BrokerFenced(1, "died"),
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=-1,
            leader_epoch=1,
            source="none",
            cause="died",
        ),
    )
    journal.coordinator(
        5_040,
        t.IsrShrunk("orders", 0, [1, 2, 3], [2, 3], "did not come back"),
        t.Elected(
            topic="orders",
            partition=0,
            before=-1,
            leader=2,
            leader_epoch=2,
            source="isr",
            cause="did not come back",
        ),
    )
    tells(
        journal,
        """
        12:00:02.043  leader 1 → none, epoch 0 → 1: broker 1 was fenced 1,040 ms after its process exited, because the coordinator was down until 12:00:02.040: SIGKILL by kill-broker
        12:00:05.040  ISR {1,2,3} → {2,3}: the coordinator had restarted at 12:00:02.040, and broker 1 was not back in time: SIGKILL by kill-broker
        12:00:05.040  leader none → 2, epoch 1 → 2: the coordinator had restarted at 12:00:02.040, and waited for its brokers before it elected leaders
        """,  # noqa: E501
    )


def test_the_last_replica_in_sync_ends_and_is_elected_when_it_returns() -> None:
    journal = FakeJournal()
    created(journal)
    journal.died(1_000, 1, "exit 70", "the disk is gone")
    journal.coordinator(
        1_001,
        t.BrokerFenced(1, "died"),
        t.IsrShrunk("orders", 0, [1], [], "died"),
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=-1,
            leader_epoch=1,
            source="none",
            cause="died",
        ),
    )
    journal.started(2_000, 1)
    journal.coordinator(2_100, t.BrokerRegistered(1, 30, "crash"))
    journal.coordinator(
        2_101,
        t.BrokerUnfenced(1, 30),
        t.IsrExpanded("orders", 0, [], [1]),
        t.Elected(
            topic="orders",
            partition=0,
            before=-1,
            leader=1,
            leader_epoch=2,
            source="elr",
            cause="somebody can lead again",
        ),
    )
    tells(
        journal,
        """
        12:00:01.001  ISR {1} → {}: broker 1 was fenced 1.0 ms after its process exited: exit 70, the disk is gone
        12:00:01.001  leader 1 → none, epoch 0 → 1: broker 1 was fenced 1.0 ms after its process exited: exit 70, the disk is gone
        12:00:02.101  ISR {} → {1}: broker 1 was elected from the ELR
        12:00:02.101  leader none → 1, epoch 1 → 2, elected from the ELR: there was no leader until broker 1 was unfenced: 1.0 ms after it registered
        """,  # noqa: E501
    )


def test_logs_that_failed_or_lost_records() -> None:
    journal = FakeJournal()
    created(journal)
    journal.by(900, 1, t.LogOffline("orders", 0, "No space left on device"))
    journal.coordinator(
        1_000,
        t.IsrShrunk("orders", 0, [1, 2, 3], [2, 3], "log dir failed"),
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=2,
            leader_epoch=1,
            source="isr",
            cause="log dir failed",
        ),
    )
    journal.coordinator(
        2_000, t.BrokerRegistered(3, 30, "lossy"), t.IsrShrunk("orders", 0, [2, 3], [2], "lossy")
    )
    tells(
        journal,
        """
        12:00:00.900  the log of broker 1 went offline: No space left on device
        12:00:01.000  ISR {1,2,3} → {2,3}: the log of broker 1 failed: No space left on device
        12:00:01.000  leader 1 → 2, epoch 0 → 1: the log of broker 1 failed: No space left on device
        12:00:02.000  ISR {2,3} → {2}: broker 3 registered after a restart that may have lost records
        """,  # noqa: E501
    )


def test_two_replicas_removed_at_once_have_a_cause_each() -> None:
    journal = FakeJournal()
    created(journal)
    journal.killed(1_000, 2)
    journal.died(1_003, 3, "SIGSEGV")
    journal.coordinator(
        1_004,
        t.BrokerFenced(2, "died"),
        t.BrokerFenced(3, "died"),
        t.IsrShrunk("orders", 0, [1, 2, 3], [1], "died"),
    )
    tells(
        journal,
        """
        12:00:01.004  ISR {1,2,3} → {1}: broker 2 was fenced 1.0 ms after its process exited: SIGKILL by kill-broker; broker 3 was fenced 1.0 ms after its process exited: SIGSEGV
        """,  # noqa: E501
    )


def test_events_that_arrive_late_are_sorted_by_their_time() -> None:
    journal = FakeJournal()
    created(journal)
    journal.coordinator(
        1_010, t.BrokerFenced(1, "died"), t.IsrShrunk("orders", 0, [1, 2], [2], "died")
    )
    journal.killed(1_000, 1)
    assert str(history(journal).changes[-1]).endswith(
        "7.0 ms after its process exited: SIGKILL by kill-broker"
    )


# --- incomplete journals --------------------------------------------------------------------


def test_a_history_says_when_the_journal_begins_after_the_partition() -> None:
    journal = FakeJournal(first_seq=4211)
    journal.coordinator(
        500,
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=2,
            leader_epoch=7,
            source="isr",
            cause="died",
        ),
    )
    partition_history = history(journal)
    assert not partition_history.is_whole
    assert partition_history.journal_begins_ms == NOON_MS + 500
    assert str(partition_history.changes[0]) == f"leader 1 → 2, epoch 6 → 7: {UNKNOWN}"


def test_a_history_names_the_ends_of_processes_whose_consequences_are_gone() -> None:
    journal = FakeJournal()
    journal.killed(100, 1)
    journal.missing(90_000)
    journal.by(9_000, 1, t.BecameLeader("orders", 0, 2, 40, 40))
    partition_history = history(journal)
    assert partition_history.journal_begins_ms == NOON_MS + 9_000
    assert [str(end) for end in partition_history.earlier_ends] == [
        "broker 1 exited: SIGKILL by kill-broker"
    ]
    assert [change.kind for change in partition_history.changes] == ["leads"]


def test_missing_events_give_changes_without_a_cause() -> None:
    journal = FakeJournal()
    created(journal)
    journal.missing(12)
    journal.coordinator(
        9_000,
        t.Elected(
            topic="orders",
            partition=0,
            before=3,
            leader=1,
            leader_epoch=4,
            source="isr",
            cause="died",
        ),
    )
    journal.coordinator(9_500, t.IsrExpanded("orders", 0, [1, 2], [1, 2, 3]))
    journal.coordinator(9_600, t.IsrShrunk("orders", 0, [2, 3], [2], "moonlight"))
    journal.by(9_700, 2, t.BecameLeader("orders", 0, 6, 40, 40))
    tells(
        journal,
        f"""
        12:00:00.005  12 events are missing in the journal
        12:00:09.000  leader 1 → 3, epoch 0 → 3: {UNKNOWN}
        12:00:09.000  leader 3 → 1, epoch 3 → 4: {UNKNOWN}
        12:00:09.500  ISR {{1,2}} → {{1,2,3}}: broker 3 caught up
        12:00:09.600  ISR {{1,2,3}} → {{2,3}}: {UNKNOWN}
        12:00:09.600  ISR {{2,3}} → {{2}}: {UNKNOWN}
        12:00:09.700  leader 1 → 2, epoch 4 → 6: {UNKNOWN}
        12:00:09.700  broker 2 became leader in epoch 6; log end offset 40, high watermark 40
        """,
    )


def test_missing_heartbeats_without_a_pause_have_no_known_cause() -> None:
    journal = FakeJournal()
    created(journal)
    journal.paused(100, 2)
    journal.resumed(200, 2)
    journal.coordinator(
        9_000,
        t.BrokerFenced(2, "session expired", 3_000),
        t.IsrShrunk("orders", 0, [1, 2, 3], [1, 3], "session expired"),
    )
    tells(
        journal,
        f"""
        12:00:09.000  ISR {{1,2,3}} → {{1,3}}: broker 2 was fenced: no heartbeat for 3,000 ms: {UNKNOWN}
        """,  # noqa: E501
    )


@pytest.mark.parametrize("tp", [TopicPartition("orders", 2), TopicPartition("clicks", 0)])
def test_a_partition_that_never_existed_has_no_history(tp: TopicPartition) -> None:
    journal = FakeJournal()
    created(journal)
    assert not explain_partitions(journal.events, [tp], clock)[tp].changes
    assert not explain_partitions([], [tp], clock)[tp].changes


def test_a_topic_that_is_created_again_starts_with_epoch_0() -> None:
    journal = FakeJournal()
    created(journal)
    journal.coordinator(
        500,
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=2,
            leader_epoch=1,
            source="isr",
            cause="asked for",
        ),
    )
    journal.coordinator(1_000, t.TopicDeleted("orders"))
    created(journal, 2_000)
    tells(
        journal,
        """
        12:00:00.500  leader 1 → 2, epoch 0 → 1: requested by elect-leaders or another admin client
        12:00:01.000  deleted
        12:00:02.000  created: 2 partitions, replication factor 3
        12:00:02.005  broker 1 became leader in epoch 0; log end offset 0, high watermark 0
        """,
    )


def test_times_across_a_reboot_use_the_wall_clock() -> None:
    journal = FakeJournal()
    created(journal)
    journal.killed(300_000, 2)
    after_boot = FakeJournal(first_seq=journal.recorder.next_seq)
    after_boot.coordinator(
        0, t.BrokerFenced(2, "died"), t.IsrShrunk("orders", 0, [1, 2, 3], [1, 3], "died")
    )
    an_hour_ms = 3_600_000
    later = [
        # After a reboot the monotonic clock starts again, while the wall clock goes on.
        event.__class__(
            **{name: getattr(event, name) for name in event.__struct_fields__}
            | {"at_ms": event.at_ms + an_hour_ms, "monotonic_ns": event.monotonic_ns // 1000}
        )
        for event in after_boot.events
    ]
    partition_history = explain_partitions([*journal.events, *later], [ORDERS], clock)[ORDERS]
    assert partition_history is not None
    assert "broker 2 was fenced 55 min after its process exited" in str(
        partition_history.changes[-1]
    )


def test_a_reassignment_moves_a_replica_and_the_leader() -> None:
    journal = FakeJournal()
    created(journal)
    journal.coordinator(
        1_000,
        t.ReassignmentStarted(
            topic="orders",
            partition=0,
            before=[1, 2, 3],
            target=[4, 2, 3],
            adding=[4],
            removing=[1],
        ),
    )
    journal.coordinator(
        1_250,
        t.ReassignmentCompleted(
            topic="orders", partition=0, replicas=[4, 2, 3], gone=[1], leader=4, leader_epoch=1
        ),
        t.IsrShrunk("orders", 0, [1, 2, 3], [2, 3, 4], "reassigned"),
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=4,
            leader_epoch=1,
            source="isr",
            cause="reassigned",
        ),
    )
    tells(
        journal,
        """
        12:00:01.000  reassignment started: replicas 1,2,3 → 4,2,3
        12:00:01.250  reassignment complete: replicas 4,2,3
        12:00:01.250  ISR {1,2,3} → {2,3,4}: broker 1 no longer has a replica: reassigned to replicas 4,2,3; broker 4 caught up, 250 ms after a reassignment had added it
        12:00:01.250  leader 1 → 4, epoch 0 → 1: broker 1 no longer has a replica: reassigned to replicas 4,2,3
        """,  # noqa: E501
    )


def test_a_reassignment_that_replaces_another_one_explains_the_replica_that_it_removes() -> None:
    journal = FakeJournal()
    created(journal)
    journal.coordinator(
        1_000,
        t.ReassignmentStarted(
            topic="orders",
            partition=0,
            before=[1, 2, 3, 4, 5],
            target=[1, 2, 5],
            adding=[5],
            removing=[3],
        ),
        t.IsrShrunk("orders", 0, [1, 2, 3, 4], [1, 2, 3], "reassigned"),
    )
    causes = ["broker 4 no longer has a replica", "reassigned to replicas 1,2,5"]
    assert history(journal).changes[-1].causes == causes


def test_a_leader_gets_a_new_epoch_when_a_reassignment_removes_a_replica() -> None:
    journal = FakeJournal()
    created(journal)
    journal.coordinator(
        1_000,
        t.ReassignmentStarted(
            topic="orders",
            partition=0,
            before=[1, 2, 3],
            target=[1, 2, 4],
            adding=[4],
            removing=[3],
        ),
    )
    journal.coordinator(
        2_000,
        t.ReassignmentCancelled(
            topic="orders", partition=0, replicas=[1, 2, 3], gone=[4], leader=1, leader_epoch=1
        ),
    )
    journal.by(2_005, 1, t.BecameLeader("orders", 0, 1, 7, 7))
    journal.coordinator(
        3_000,
        t.ReassignmentStarted(
            topic="orders", partition=0, before=[1, 2, 3], target=[1, 2], adding=[], removing=[3]
        ),
    )
    journal.coordinator(
        3_000,
        t.ReassignmentCompleted(
            topic="orders", partition=0, replicas=[1, 2], gone=[3], leader=1, leader_epoch=2
        ),
        t.IsrShrunk("orders", 0, [1, 2, 3], [1, 2], "reassigned"),
    )
    journal.killed(4_000, 1)
    journal.coordinator(
        4_010,
        t.BrokerFenced(1, "died"),
        t.IsrShrunk("orders", 0, [1, 2], [2], "died"),
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=2,
            leader_epoch=3,
            source="isr",
            cause="died",
        ),
    )
    tells(
        journal,
        """
        12:00:01.000  reassignment started: replicas 1,2,3 → 1,2,4
        12:00:02.000  reassignment cancelled: replicas 1,2,3
        12:00:02.005  broker 1 became leader in epoch 1; log end offset 7, high watermark 7
        12:00:03.000  reassignment started: replicas 1,2,3 → 1,2
        12:00:03.000  reassignment complete: replicas 1,2
        12:00:03.000  ISR {1,2,3} → {1,2}: broker 3 no longer has a replica: reassigned to replicas 1,2
        12:00:04.010  ISR {1,2} → {2}: broker 1 was fenced 7.0 ms after its process exited: SIGKILL by kill-broker
        12:00:04.010  leader 1 → 2, epoch 2 → 3: broker 1 was fenced 7.0 ms after its process exited: SIGKILL by kill-broker
        """,  # noqa: E501
    )


def test_a_silent_kill_is_the_cause_of_the_missing_heartbeats() -> None:
    journal = FakeJournal()
    created(journal)
    journal.killed_silently(1_000, 1)
    journal.started(2_000, 1)
    expired = t.ControllerCause.SESSION_EXPIRED
    fenced = t.BrokerFenced(1, expired, 9_000)
    journal.coordinator(
        9_503,
        fenced,
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=2,
            leader_epoch=1,
            source="isr",
            cause=expired,
        ),
    )
    assert history(journal).changes[-1].causes == [
        "broker 1 was fenced: no heartbeat for 9,000 ms",
        "its process had exited 8,500 ms earlier",
        "SIGKILL by kill-broker, silently",
    ]
