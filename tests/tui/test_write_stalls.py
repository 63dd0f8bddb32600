"""The line of a fault counts the time without writes while it lasts, and only after a fault."""

from __future__ import annotations

import re

import pytest

from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.wire.bus.faults import ActiveFault
from tests.support.observe.fake_journal import NOON_MS
from tests.support.tui.screens import picture
from tests.support.tui.written_cluster import ALL, BROKERS, WrittenCluster

LED_BY_1 = (0, 3)
OTHERS = (1, 2, 4, 5)


def stall_of(cluster: WrittenCluster, size: tuple[int, int] = (140, 40)) -> str:
    """Return what the Overview says of a stall, such as "2 for 14 s", or "" without one."""
    pattern = r"(\S+) (?:partitions? )?ha(?:s|ve) had no writes (for [\dminsto ]*(?:s|min))"
    match = re.search(pattern, cluster.overview(size))
    return " ".join(match.groups()) if match else ""


def written_cluster() -> WrittenCluster:
    cluster = WrittenCluster()
    cluster.run(5, ALL)
    return cluster


def cluster_with_paused_leader() -> WrittenCluster:
    """Broker 1 was paused 14 s ago. Its partitions have new leaders, but the producer still waits
    for the old one."""
    cluster = written_cluster()
    cluster.pause(1)
    cluster.run(3)
    cluster.fence(1)
    cluster.run(11, OTHERS)
    return cluster


def test_a_stall_counts_up_until_the_partitions_get_writes_again() -> None:
    cluster = cluster_with_paused_leader()
    line = "broker 1 paused: 2 partitions have had no writes for 14 s, 2 leaders moved after 3.0 s"
    assert line in cluster.overview()
    cluster.commit_first_records(0)
    cluster.run(1, (0, *OTHERS))
    assert "paused: orders-3 has had no writes for 15 s" in cluster.overview()
    assert "no writes for up to" not in cluster.overview()
    cluster.commit_first_records(3)
    cluster.run(1, ALL)
    assert stall_of(cluster) == ""
    assert "no writes for up to 15.0 s" in cluster.overview()


def test_partitions_stall_while_a_paused_follower_is_in_their_isr() -> None:
    cluster = written_cluster()
    cluster.pause(1)
    cluster.log_ends[1] += 5
    cluster.run(1.5)
    assert stall_of(cluster) == ""
    cluster.run(1.5)
    assert stall_of(cluster) == "6 for 3 s"


@pytest.mark.parametrize("has_election", [False, True])
@pytest.mark.parametrize("fault", [WrittenCluster.kill, WrittenCluster.pause])
def test_a_stall_of_all_brokers_never_ends(fault, has_election: bool) -> None:
    cluster = written_cluster()
    fault(cluster, *BROKERS)
    for id in BROKERS if has_election else ():
        cluster.fence(id)
    cluster.run(5)
    assert stall_of(cluster) == "6 for 5 s"
    assert stall_of(cluster, (80, 24)) == "6 for 5 s"
    cluster.run(65)
    assert stall_of(cluster) == "6 for 1 min 10 s"


def test_records_that_a_new_leader_has_inherited_are_no_writes() -> None:
    cluster = written_cluster()
    cluster.pause(1)
    cluster.log_ends[0] += 5
    cluster.run(3)
    cluster.fence(1)
    cluster.run(1, OTHERS)
    cluster.high_watermarks[0] += 5
    cluster.run(3, OTHERS)
    assert stall_of(cluster) == "2 for 7 s"


def test_a_late_report_of_writes_before_a_kill_does_not_hide_the_stall() -> None:
    cluster = written_cluster()
    cluster.kill(1)
    cluster.fence(1, "died")
    cluster.run(0.25, OTHERS)
    cluster.run(0.25, ALL)
    cluster.run(5, OTHERS)
    assert stall_of(cluster) == "2 for 5 s"


def test_a_further_fault_takes_over_the_stall_and_keeps_its_age() -> None:
    cluster = cluster_with_paused_leader()
    cluster.kill(2, 3)
    cluster.run(4)
    assert "killed: 6 partitions have had no writes for 4 s to 18 s" in cluster.overview()
    assert picture(cluster.view, (140, 40), "F").count("had no writes") == 2  # a row, and its facts


def test_a_stall_is_shown_after_its_outage_is_over() -> None:
    cluster = written_cluster()
    cluster.pause(1)
    cluster.run(2)
    cluster.resume(1)
    cluster.run(3, OTHERS)
    assert cluster.view.outages.recent[-1].is_over
    assert stall_of(cluster) == "2 for 5 s"
    assert "HEALTHY" in cluster.overview()
    assert "over:" not in cluster.overview()


def test_a_stall_is_not_pushed_out_by_the_long_text_of_a_fault() -> None:
    cluster = written_cluster()
    effect = "answers each Produce request with the error NOT_ENOUGH_REPLICAS"
    cluster.journal.faulty(
        cluster.now_ms, 1, "Produce at all brokers", "FaultSet", "request", effect
    )
    cluster.faults = [ActiveFault(1, "request", "Produce", effect, NOON_MS + cluster.now_ms)]
    cluster.run(0.25, ALL)
    cluster.run(65)
    assert stall_of(cluster, (80, 24)) == "6 for 1 min 5 s"


@pytest.mark.parametrize(
    ("width", "subject"), [(80, "1"), (160, "payments.settlement.requests.europe-west.v2-3")]
)
def test_a_single_partition_is_counted_where_its_name_has_no_room(width: int, subject: str) -> None:
    cluster = WrittenCluster("payments.settlement.requests.europe-west.v2")
    cluster.run(5, [3])
    cluster.pause(1)
    cluster.run(4)
    assert stall_of(cluster, (width, 24)) == f"{subject} for 4 s"
    assert "broker 1 paused: " in cluster.overview((width, 24))


def test_a_frozen_tui_still_notes_when_the_writes_stop() -> None:
    cluster = written_cluster()
    cluster.view.toggle_freeze()
    cluster.run(20, ALL)
    cluster.kill(*BROKERS)
    cluster.run(7)
    assert stall_of(cluster) == ""
    cluster.view.toggle_freeze()
    assert stall_of(cluster) == "6 for 7 s"


@pytest.mark.parametrize("step_ms", [50, 1_000, 10_000])
def test_a_stall_is_found_at_any_refresh(step_ms: int) -> None:
    cluster = WrittenCluster(step_ms=step_ms)
    cluster.run(max(4, 8 * step_ms / 1000), ALL)
    cluster.kill(*BROKERS)
    cluster.run(20)
    assert stall_of(cluster) == "6 for 20 s"


def test_the_gaps_of_a_slow_producer_are_no_stall() -> None:
    cluster = WrittenCluster()
    cluster.run(23, ALL, every_ms=4_000)
    cluster.kill(*BROKERS)
    cluster.run(4)
    assert stall_of(cluster) == ""
    cluster.run(1)
    assert stall_of(cluster) == "6 for 8 s"


def test_writes_with_acks_1_count_below_min_isr() -> None:
    cluster = written_cluster()
    cluster.min_isr = 3
    cluster.kill(1)
    cluster.fence(1, "died")
    for _ in range(20):
        cluster.log_ends[0] += 1
        cluster.run(0.25)
    assert stall_of(cluster) == "5 for 5 s"


# --- no alarm -----------------------------------------------------------------------------


def test_a_producer_that_stopped_before_the_fault_causes_no_alarm() -> None:
    cluster = written_cluster()
    cluster.run(1)
    cluster.kill(*BROKERS)
    cluster.run(10)
    assert stall_of(cluster) == ""


def test_a_short_burst_before_the_fault_is_not_steady() -> None:
    cluster = WrittenCluster()
    cluster.run(1.5, ALL)
    cluster.kill(*BROKERS)
    cluster.run(10)
    assert stall_of(cluster) == ""


def test_a_producer_that_stops_with_its_first_write_after_the_stall_causes_no_alarm() -> None:
    cluster = cluster_with_paused_leader()
    cluster.commit_first_records(*LED_BY_1)
    cluster.run(10)
    assert stall_of(cluster) == ""


def test_a_first_commit_that_overtakes_its_election_causes_no_alarm() -> None:
    cluster = written_cluster()
    cluster.kill(1)
    cluster.fence(1, "died")
    cluster.commit_first_records(*LED_BY_1)
    cluster.journal.events.sort(key=lambda event: event.event == "Elected")
    cluster.run(10)
    assert stall_of(cluster) == ""


def test_a_producer_that_stops_when_a_leader_moves_back_causes_no_alarm() -> None:
    cluster = cluster_with_paused_leader()
    cluster.commit_first_records(*LED_BY_1)
    cluster.resume(1)
    cluster.isr = list(BROKERS)
    cluster.run(5, ALL)
    cluster.elect(0, 1, "rebalance")
    cluster.run(10)
    assert stall_of(cluster) == ""


def test_a_producer_that_has_given_up_is_forgotten_a_minute_after_the_last_hindrance() -> None:
    cluster = cluster_with_paused_leader()
    cluster.run(56, OTHERS)
    assert stall_of(cluster) == "2 for 1 min 10 s"
    cluster.kill(1)
    cluster.run(59, OTHERS)
    assert stall_of(cluster) == "2 for 2 min 9 s"
    cluster.run(2, OTHERS)
    assert stall_of(cluster) == ""


@pytest.mark.parametrize("field", ["topic", "topic_id"])
def test_a_deleted_topic_has_no_stall(field: str) -> None:
    cluster = cluster_with_paused_leader()
    setattr(cluster, field, "another")
    cluster.run(1)
    assert stall_of(cluster) == ""


def test_internal_topics_have_no_stall() -> None:
    cluster = WrittenCluster(OFFSETS_TOPIC)
    cluster.run(5, ALL)
    cluster.kill(*BROKERS)
    cluster.run(10)
    assert stall_of(cluster) == ""


@pytest.mark.parametrize("is_kill_over", [True, False])
def test_an_earlier_kill_is_not_blamed_when_the_cluster_is_stopped(is_kill_over: bool) -> None:
    cluster = written_cluster()
    cluster.kill(3)
    cluster.fence(3, "died")
    if is_kill_over:
        cluster.restart(3)
    cluster.run(10, ALL)
    cluster.journal.cluster_stops(cluster.now_ms)
    for id in (1, 2):
        cluster.states[id] = "stopped"
        cluster.journal.died(cluster.now_ms + 1, id, "exit 0 by command")
    cluster.run(5)
    assert cluster.view.stall is not None
    assert stall_of(cluster) == ""


def test_an_outage_that_was_over_before_a_stall_is_not_blamed() -> None:
    cluster = written_cluster()
    cluster.kill(3)
    cluster.fence(3, "died")
    cluster.restart(3)
    cluster.run(10, ALL)
    cluster.min_isr = 3
    cluster.run(5)
    assert cluster.view.stall is not None
    assert stall_of(cluster) == ""


def test_an_outage_without_an_election_keeps_the_time_of_its_stall() -> None:
    cluster = written_cluster()
    cluster.pause(1)
    cluster.run(5)
    cluster.resume(1)
    cluster.run(2, ALL)
    assert "over: broker 1 paused: no writes for about 5 s, no leader moved" in cluster.overview()
