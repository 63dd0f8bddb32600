"""The timeline finds what began each outage and what followed, and puts it into a sentence."""

from __future__ import annotations

import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.observe.outage_texts import WIDTH, describe_outage, outage_effects
from kcluster.observe.snapshot import (
    ClusterSnapshot,
    CoordinatorStatus,
    PartitionStatus,
    ReplicaStatus,
    SupervisorStatus,
)
from kcluster.observe.timeline.outages import EVENTS_MAX, OUTAGES_MAX
from kcluster.observe.timeline.timeline import Timeline
from tests.support.observe.fake_journal import NOON_MS, FakeJournal

ALL = [1, 2, 3]


class Cluster:
    """A cluster whose partition `orders-N` is led by broker 1, 2 or 3 in turn."""

    def __init__(self, partitions: int = 6, min_isr: int = 1) -> None:
        self.journal = FakeJournal()
        self.timeline = Timeline()
        self.outages = self.timeline.outages
        self._partitions = partitions
        self._min_isr = min_isr

    def sees(self, at: float, *, log_end: int = 0, health: str = "degraded") -> None:
        """A snapshot arrives, and with it the events since the last one."""
        events = self.journal.events[:]
        self.journal.events[:] = []
        partitions = [
            PartitionStatus(
                topic="orders",
                partition=index,
                leader=-1,
                leader_epoch=0,
                isr=[],
                elr=[],
                replicas=[ReplicaStatus(id, "in-sync", log_end=log_end) for id in ALL],
                min_isr=self._min_isr,
            )
            for index in range(self._partitions)
        ]
        snapshot = ClusterSnapshot(
            schema=1,
            name="dev",
            health=health,
            problems=[],
            cluster_id="",
            bootstrap="",
            directory="",
            supervisor=SupervisorStatus(1),
            coordinator=CoordinatorStatus(1, "running", ""),
            brokers=[],
            partitions=partitions,
            at_ms=NOON_MS + int(at),
        )
        self.timeline.apply(events)
        self.outages.observe(snapshot)

    def removes(self, at: float, id: int, cause: str, isr: list[int] | None = None) -> None:
        """The controller fences a broker, which leads each third partition."""
        before = ALL if isr is None else isr
        left = [other for other in before if other != id]
        traces: list[t.Trace] = [t.BrokerFenced(id, cause, 3_000)]
        for index in range(self._partitions):
            traces.append(t.IsrShrunk("orders", index, before, left, cause))
            if index % 3 == id - 1:
                traces.append(
                    t.Elected(
                        topic="orders",
                        partition=index,
                        before=id,
                        leader=left[0],
                        leader_epoch=1,
                        source="isr",
                        cause=cause,
                    )
                )
        self.journal.coordinator(at, *traces)

    def returns(self, at: float, id: int, isr: list[int]) -> None:
        self.journal.coordinator(at, t.BrokerUnfenced(id, 20))
        now = sorted([*isr, id])
        for index in range(self._partitions):
            self.journal.coordinator(at + 5, t.IsrExpanded("orders", index, isr, now))

    def writes(self, at: float, partition: int) -> None:
        self.journal.by(at, 3, t.FirstCommitted("orders", partition, 1, 100))

    @property
    def lines(self) -> list[str]:
        self.timeline.apply(self.journal.events)
        self.journal.events.clear()
        return [describe_outage(outage) for outage in self.outages.recent]


def test_a_killed_broker_moves_leaders_stops_writes_and_returns() -> None:
    cluster = Cluster(min_isr=3)
    cluster.sees(0, log_end=10)
    cluster.sees(2_500, log_end=20)
    cluster.journal.killed(3_000, 2)
    cluster.removes(3_041, 2, "died")
    cluster.writes(3_120, 1)
    cluster.writes(3_136, 4)
    assert cluster.lines == [
        "broker 2 killed: 2 leaders moved in 41 ms, no writes for up to 136 ms,"
        " 6 partitions below min ISR, still down"
    ]
    [outage] = cluster.outages.recent
    assert not outage.is_over
    cluster.journal.started(4_000, 2)
    cluster.journal.coordinator(4_100, t.BrokerRegistered(2, 20, "crash"))
    cluster.returns(4_200, 2, [1, 3])
    assert outage.is_over is False
    assert cluster.lines == [
        "broker 2 killed: 2 leaders moved in 41 ms, no writes for up to 136 ms,"
        " 6 partitions below min ISR for 1.2 s"
    ]
    assert outage.is_over
    assert {event.event for event in outage.events} == {
        "Signalled", "Died", "BrokerFenced", "IsrShrunk", "Elected", "FirstCommitted", "Started",
        "BrokerRegistered", "BrokerUnfenced", "IsrExpanded",
    }  # fmt: skip


def test_an_outage_does_not_wait_for_the_isr_of_a_deleted_topic() -> None:
    cluster = Cluster()
    cluster.journal.killed(0, 2)
    cluster.removes(41, 2, "died")
    cluster.journal.coordinator(500, t.TopicDeleted("orders"))
    cluster.journal.coordinator(1_000, t.BrokerRegistered(2, 20, "crash"), t.BrokerUnfenced(2, 20))
    assert cluster.lines == [
        "broker 2 killed: left the ISR of 6 partitions after 41 ms, back after 1.0 s"
    ]


def test_a_paused_follower_leaves_the_isr_and_is_back_after_it_was_resumed() -> None:
    cluster = Cluster(partitions=1)
    cluster.journal.paused(0, 3)
    cluster.removes(3_000, 3, "session expired")
    assert cluster.lines == [
        "broker 3 paused: left the ISR of 1 partition after 3.0 s, still paused"
    ]
    cluster.journal.resumed(5_000, 3)
    assert cluster.lines == [
        "broker 3 paused: left the ISR of 1 partition after 3.0 s, not in sync yet"
    ]
    cluster.returns(5_002, 3, [1, 2])
    assert cluster.lines == [
        "broker 3 paused: left the ISR of 1 partition after 3.0 s,"
        " in sync again 7 ms after it was resumed"
    ]


def paused_leader() -> Cluster:
    """Broker 1 is paused, and its partition gets another leader after 2.2 s."""
    cluster = Cluster(partitions=1)
    cluster.journal.paused(0, 1)
    cluster.removes(2_200, 1, "session expired")
    return cluster


def test_producers_that_wait_for_a_paused_leader_explain_the_time_after_the_election() -> None:
    cluster = paused_leader()
    cluster.journal.resumed(8_500, 1)
    cluster.writes(8_700, 0)
    cluster.sees(9_000)
    [outage] = cluster.outages.recent
    assert describe_outage(outage, 76) == (
        "broker 1 paused: 1 leader moved after 2.2 s, producers moved 6.5 s later"
    )
    assert outage_effects(outage)[2:4] == [
        "no writes for up to 8.7 s",
        "producers waited for the old leader until it was resumed",
    ]


def test_producers_that_move_during_the_pause_have_not_waited_for_its_end() -> None:
    cluster = paused_leader()
    cluster.writes(8_700, 0)
    cluster.journal.resumed(8_800, 1)
    cluster.sees(9_000)
    assert outage_effects(cluster.outages.recent[0])[1:] == [
        "producers moved 6.5 s later",
        "no writes for up to 8.7 s",
        "not in sync yet",
    ]


def test_producers_are_not_blamed_when_something_else_was_broken() -> None:
    cluster = paused_leader()
    cluster.journal.faulty(100, 1, "2", kind="clients")
    cluster.writes(8_700, 0)
    assert "no writes for up to 8.7 s, 6.5 s of it during another outage" in cluster.lines[0]


def test_producers_are_not_blamed_when_the_new_leader_waited_for_a_follower() -> None:
    cluster = Cluster(partitions=1)
    cluster.journal.paused(0, 1)
    cluster.journal.paused(1, 3)
    cluster.removes(2_000, 1, "session expired")
    cluster.removes(2_900, 3, "session expired", [2, 3])
    cluster.writes(2_910, 0)
    cluster.sees(3_000)
    assert "910 ms of it until a follower had left the ISR" in outage_effects(
        cluster.outages.recent[0]
    )


def test_brokers_that_one_command_hits_have_one_outage() -> None:
    cluster = Cluster()
    cluster.journal.paused(0, 1)
    cluster.journal.paused(1, 3)
    assert cluster.lines == ["brokers 1 and 3 paused: still paused"]
    cluster.journal.resumed(2_000, 1)
    cluster.journal.resumed(2_001, 3)
    assert cluster.lines == ["brokers 1 and 3 paused: no leader moved"]
    cluster.journal.killed(9_000, 1)
    cluster.journal.killed(19_000, 3)
    assert cluster.lines[1:] == ["broker 1 killed: still down", "broker 3 killed: still down"]


def test_each_broker_has_its_own_effects() -> None:
    cluster = Cluster(partitions=3, min_isr=2)
    cluster.sees(0)
    cluster.journal.killed(1_000, 1)
    cluster.removes(1_010, 1, "died")
    cluster.journal.killed(2_000, 2)
    cluster.journal.coordinator(
        2_020,
        t.BrokerFenced(2, "died"),
        t.IsrShrunk("orders", 1, [2, 3], [3], "died"),
        t.Elected(
            topic="orders",
            partition=1,
            before=2,
            leader=3,
            leader_epoch=2,
            source="isr",
            cause="died",
        ),
        t.Elected(
            topic="orders",
            partition=0,
            before=2,
            leader=-1,
            leader_epoch=2,
            source="none",
            cause="died",
        ),
    )
    assert cluster.lines == [
        "broker 1 killed: 1 leader moved in 10 ms, still down",
        "broker 2 killed: 1 partition without a leader, 1 leader moved in 20 ms,"
        " 1 partition below min ISR, still down",
    ]


def test_a_partition_without_a_leader_is_named_first() -> None:
    cluster = Cluster()
    cluster.journal.killed(0, 1)
    cluster.journal.coordinator(
        9,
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
    assert cluster.lines == ["broker 1 killed: 1 partition without a leader, still down"]
    cluster.journal.coordinator(2_000, t.BrokerRegistered(1, 9, "crash"), t.BrokerUnfenced(1, 9))
    cluster.journal.coordinator(
        2_109,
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
    [line] = cluster.lines
    assert line.startswith("broker 1 killed: 1 partition without a leader for 2.1 s")
    assert cluster.outages.recent[0].is_over


def elected(before: int, leader: int, cause: str = "died") -> t.Elected:
    return t.Elected(
        topic="orders",
        partition=0,
        before=before,
        leader=leader,
        leader_epoch=1,
        source="none" if leader == -1 else "isr",
        cause=cause,
    )


def test_a_partition_has_no_leader_from_the_kill_on_while_the_coordinator_is_dead() -> None:
    cluster = Cluster()
    journal = cluster.journal
    journal.killed(0, COORDINATOR)
    journal.killed(1_000, 1)
    journal.killed(3_000, 2)
    journal.started(8_000, COORDINATOR)
    journal.coordinator(8_100, t.BrokerFenced(1, "died"), elected(1, 2))
    journal.coordinator(8_100, t.BrokerFenced(2, "died"), elected(2, -1))
    journal.coordinator(9_000, t.BrokerRegistered(2, 9, "crash"), t.BrokerUnfenced(2, 9))
    journal.coordinator(9_000, elected(-1, 2, "somebody can lead again"))
    assert cluster.lines[-1].startswith("broker 2 killed: 1 partition without a leader for 8.0 s")


def test_the_time_without_a_leader_goes_on_when_the_same_broker_is_hit_again() -> None:
    cluster = Cluster()
    journal = cluster.journal
    expired = t.ControllerCause.SESSION_EXPIRED
    journal.paused(0, 1)
    journal.coordinator(3_000, t.BrokerFenced(1, expired), elected(1, -1, expired))
    journal.killed(5_000, 1)
    assert all("1 partition without a leader, " in line for line in cluster.lines)
    journal.coordinator(9_000, t.BrokerRegistered(1, 9, "crash"), t.BrokerUnfenced(1, 9))
    journal.coordinator(9_000, elected(-1, 1, "somebody can lead again"))
    assert all("1 partition without a leader for 9.0 s" in line for line in cluster.lines)
    assert "no leader moved" not in cluster.lines[0]


def test_a_leader_that_was_elected_while_paused_serves_when_it_is_resumed() -> None:
    cluster = Cluster()
    journal = cluster.journal
    journal.paused(0, 2)
    journal.killed(500, 1)
    journal.coordinator(510, t.BrokerFenced(1, "died"), elected(1, 2))
    journal.resumed(1_000, 2)
    journal.killed(60_000, 2)
    journal.coordinator(60_010, t.BrokerFenced(2, "died"), elected(2, -1))
    journal.coordinator(62_000, t.BrokerUnfenced(2, 9), elected(-1, 2, "somebody can lead again"))
    assert "1 partition without a leader for 2.0 s" in cluster.lines[-1]


def test_a_process_that_ends_or_hangs_by_itself_has_an_outage() -> None:
    cluster = Cluster(partitions=3)
    cluster.journal.died(0, 1, "SIGSEGV")
    cluster.removes(5, 1, "died")
    cluster.removes(9_000, 3, "session expired", [2, 3])
    assert cluster.lines == [
        "broker 1 exited with SIGSEGV: 1 leader moved in 5 ms, still down",
        "broker 3 sent no heartbeats: 1 leader moved after 3.0 s, still silent",
    ]


def test_a_cluster_that_is_stopped_has_no_outages_any_more() -> None:
    cluster = Cluster()
    cluster.journal.killed(0, 1)
    cluster.journal.paused(500, 2)
    cluster.journal.cluster_stops(900)
    for id in (2, 3, COORDINATOR):
        cluster.journal.died(1_000 + id, id, "exit 0 by command")
    assert cluster.lines == ["broker 1 killed: over", "broker 2 paused: no leader moved"]
    assert all(outage.is_over for outage in cluster.outages.recent)
    cluster.journal.started(60_000, COORDINATOR)
    cluster.journal.killed(70_000, 1)
    assert cluster.lines[2:] == ["broker 1 killed: still down"]
    cluster.journal.cluster_starts(80_000)  # its supervisor was killed
    assert cluster.lines[2:] == ["broker 1 killed: over"]


def test_a_cause_from_before_the_first_event_is_not_guessed() -> None:
    cluster = Cluster()
    cluster.removes(1_000, 3, "session expired")
    cluster.removes(9_000, 2, "session expired")
    assert [line.partition(":")[0] for line in cluster.lines] == ["broker 2 sent no heartbeats"]


def test_a_restart_of_the_coordinator_is_an_outage_without_leaders() -> None:
    cluster = Cluster()
    cluster.journal.killed(0, COORDINATOR)
    cluster.journal.started(800, COORDINATOR)
    cluster.journal.ready(1_200, COORDINATOR)
    assert cluster.lines == ["coordinator killed: back after 1.2 s"]


def test_what_follows_from_a_fault_belongs_to_it_until_it_is_healed() -> None:
    cluster = Cluster(partitions=3)
    cluster.journal.faulty(0, 7, "2-coordinator")
    cluster.removes(3_000, 2, "session expired")
    assert cluster.lines == [
        "link 2-coordinator drops all messages: 1 leader moved after 3.0 s, still active"
    ]
    cluster.journal.faulty(5_000, 7, "2-coordinator", "FaultHealed")
    cluster.returns(5_100, 2, [1, 3])
    assert cluster.outages.recent[0].is_over is False
    assert cluster.lines == [
        "link 2-coordinator drops all messages: 1 leader moved after 3.0 s,"
        " in sync again after 5.1 s"
    ]
    cluster.journal.faulty(6_000, 8, "2", kind="clients")
    cluster.journal.faulty(7_000, 8, "2", "FaultEnded", kind="clients")
    assert cluster.lines[1:] == ["clients 2 drops all messages: no leader moved"]
    assert cluster.outages.recent[1].is_over


def test_records_that_a_returning_leader_cuts_off_are_counted() -> None:
    cluster = Cluster(partitions=1)
    cluster.journal.killed(0, 1)
    cluster.removes(5, 1, "died")
    cluster.journal.by(3_000, 1, t.Truncated("orders", 0, 1116, 984))
    assert cluster.lines == [
        "broker 1 killed: 1 leader moved in 5 ms, 132 records cut off, still down"
    ]


def test_a_follower_behind_the_log_start_cuts_nothing_off() -> None:
    cluster = Cluster(partitions=1)
    cluster.journal.killed(0, 1)
    cluster.removes(5, 1, "died")
    cluster.journal.by(3_000, 1, t.Truncated("orders", 0, 1240, 2015))  # as earlier releases did
    assert cluster.lines == ["broker 1 killed: 1 leader moved in 5 ms, still down"]


def test_idle_partitions_do_not_say_that_writes_stopped() -> None:
    cluster = Cluster(partitions=3)
    cluster.sees(0, log_end=10)
    cluster.sees(2_500, log_end=10)
    cluster.journal.killed(3_000, 1)
    cluster.removes(3_005, 1, "died")
    cluster.writes(8_000, 0)
    assert cluster.lines == ["broker 1 killed: 1 leader moved in 5 ms, still down"]
    cluster.sees(10_000, log_end=20)
    cluster.sees(12_500, log_end=30)
    cluster.journal.signalled(13_000, 2, "SIGTERM")
    cluster.removes(13_005, 2, "shutting down")
    cluster.writes(90_000, 1)
    assert cluster.lines[1:] == ["broker 2 stopped: 1 leader moved in 5 ms, still down"]


def test_an_outage_whose_end_was_missed_ends_when_the_cluster_is_healthy() -> None:
    cluster = Cluster()
    cluster.journal.killed(0, 1)
    cluster.sees(1_000, health="ok")
    assert not cluster.outages.recent[0].is_over
    cluster.sees(6_000, health="ok")
    assert cluster.outages.recent[0].is_over


def test_the_newest_outages_and_their_first_events_are_kept() -> None:
    cluster = Cluster(partitions=2 * EVENTS_MAX)
    for number in range(OUTAGES_MAX + 5):
        cluster.journal.killed(10_000 * number, 1 + number % 3)
    cluster.removes(10_000 * number + 10, 1 + number % 3, "died")
    assert len(cluster.lines) == OUTAGES_MAX
    last = cluster.outages.recent[-1]
    assert len(last.events) == EVENTS_MAX
    assert last.more > EVENTS_MAX


@pytest.mark.parametrize("width", [30, 60, WIDTH])
def test_a_sentence_leaves_out_facts_rather_than_being_too_long(width: int) -> None:
    cluster = Cluster(min_isr=3)
    cluster.sees(0)
    cluster.journal.killed(1_000, 1)
    cluster.removes(1_005, 1, "died")
    cluster.lines  # noqa: B018 - reads the events
    assert len(describe_outage(cluster.outages.recent[0], width)) <= width


def test_a_silent_kill_is_one_outage_that_includes_the_wait() -> None:
    cluster = Cluster()
    cluster.journal.killed_silently(1_000, 2)
    cluster.removes(3_500, 2, t.ControllerCause.SESSION_EXPIRED)
    assert cluster.lines == ["broker 2 killed silently: 2 leaders moved in 2.5 s, still down"]
