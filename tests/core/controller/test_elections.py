"""Leaders, ISR and ELR when brokers fail, return and shut down."""

import pytest

from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.traces import Elected, Warned
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from tests.support.core.controller.changes import DELETION
from tests.support.core.controller.harness import ControllerHarness, messages, only
from tests.support.core.controller.topic_requests import forward

MIN_2 = {"min.insync.replicas": "2"}


@pytest.fixture
def controller() -> ControllerHarness:
    """Three brokers; topic t with one partition on all of them, min.insync.replicas 2."""
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3], configs=MIN_2)
    return controller


def test_next_of_the_isr_leads_when_the_leader_dies(controller: ControllerHarness) -> None:
    before = controller.partition()
    controller.die(1)
    after = controller.partition()
    assert (after.leader, after.isr) == (2, [2, 3])
    assert after.leader_epoch == before.leader_epoch + 1
    assert after.partition_epoch == before.partition_epoch + 1
    assert controller.traced(Elected)[-1].source == "isr"


def test_follower_that_dies_leaves_the_isr_and_the_leader_epoch_stays(
    controller: ControllerHarness,
) -> None:
    before = controller.partition()
    controller.die(3)
    after = controller.partition()
    assert (after.leader, after.isr, after.leader_epoch) == (1, [1, 2], before.leader_epoch)
    assert after.partition_epoch == before.partition_epoch + 1


def test_isr_at_min_or_above_keeps_no_eligible_replicas(controller: ControllerHarness) -> None:
    controller.die(3)
    assert controller.partition().elr == []


def test_replica_that_leaves_an_isr_below_min_stays_eligible(controller: ControllerHarness) -> None:
    controller.die(3)
    controller.die(2)
    assert (controller.partition().isr, controller.partition().elr) == ([1], [2])


def test_last_member_of_the_isr_becomes_eligible_and_nobody_leads(
    controller: ControllerHarness,
) -> None:
    for id in (3, 2, 1):
        controller.die(id)
    state = controller.partition()
    assert (state.isr, state.elr, state.leader) == ([], [1, 2], -1)
    assert state.last_known_leader == 1
    assert controller.traced(Elected)[-1].source == "none"


def test_eligible_replica_leads_when_it_comes_back_and_the_isr_is_empty(
    controller: ControllerHarness,
) -> None:
    for id in (3, 2, 1):
        controller.die(id)
    controller.join(2)
    state = controller.partition()
    assert (state.leader, state.isr, state.elr) == (2, [2], [1])
    assert not state.recovering
    assert controller.traced(Elected)[-1].source == "elr"


def test_replica_outside_isr_and_elr_never_leads_without_unclean_election(
    controller: ControllerHarness,
) -> None:
    for id in (3, 2, 1):
        controller.die(id)
    controller.join(3)
    assert controller.partition().leader == -1


def test_eligible_replicas_are_cleared_when_the_isr_reaches_min_again(
    controller: ControllerHarness,
) -> None:
    controller.die(3)
    controller.die(2)
    controller.join(3)
    assert controller.alter(1, [1, 3]).error == 0
    assert (controller.partition().isr, controller.partition().elr) == ([1, 3], [])


def test_unclean_election_happens_only_where_the_topic_allows_it_and_is_told() -> None:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3], configs={"unclean.leader.election.enable": "true"})
    controller.alter(1, [1])
    controller.die(1)
    state = controller.partition()
    assert state.leader in (2, 3) and state.recovering
    assert (state.isr, state.elr) == ([state.leader], [])
    assert controller.traced(Elected)[-1].source == "unclean"
    assert controller.traced(Warned)


def test_an_unclean_election_is_reported_once_and_shown_until_all_replicas_are_in_sync() -> None:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3], configs={"unclean.leader.election.enable": "true"})
    controller.alter(1, [1])
    controller.die(1)
    controller.join(1)
    assert controller.alter(2, [2, 3]).error == 0
    assert controller.partition().recovering
    assert controller.alter(2, [1, 2, 3]).error == 0
    assert not controller.partition().recovering
    assert len(controller.traced(Warned)) == 1


def test_new_incarnation_of_the_leader_bumps_its_leader_epochs(
    controller: ControllerHarness,
) -> None:
    """The next incarnation must not lead in the epoch of the previous one (REP-6, KIP-380)."""
    before = controller.partition()
    controller.register(1)
    after = controller.partition()
    assert after.leader == 2
    assert after.leader_epoch > before.leader_epoch
    assert after.isr == [2, 3]


def test_sole_replica_that_restarts_leads_in_a_new_epoch() -> None:
    controller = ControllerHarness(brokers=1)
    controller.join(1)
    controller.make_topic("t", [1])
    before = controller.partition()
    controller.join(1)
    after = controller.partition()
    assert after.leader == 1 and after.isr == [1] and not after.recovering
    assert after.leader_epoch == before.leader_epoch + 2  # nobody, then its successor


# --- lossy restarts (INV-11, KIP-966) -----------------------------------------------


def test_a_lossy_restart_removes_a_replica_from_isr_and_elr(controller: ControllerHarness) -> None:
    controller.die(3)
    controller.die(2)
    assert controller.partition().elr == [2]
    controller.register(2, restart="lossy")
    state = controller.partition()
    assert (state.isr, state.elr, state.last_known_elr) == ([1], [], [2])


def test_lossy_replica_does_not_lead_while_a_trusted_one_may_come_back(
    controller: ControllerHarness,
) -> None:
    for id in (3, 2, 1):
        controller.die(id)
    controller.join(2, restart="lossy")
    assert controller.partition().leader == -1
    controller.join(1)
    assert controller.partition().leader == 1
    assert not controller.partition().recovering


def test_a_crash_of_the_process_alone_keeps_a_replica_in_the_isr(
    controller: ControllerHarness,
) -> None:
    for id in (3, 2, 1):
        controller.die(id)
    controller.join(2, restart="crash")
    assert controller.partition().leader == 2


def test_when_all_replicas_lost_data_the_one_with_the_longest_log_leads(
    controller: ControllerHarness,
) -> None:
    for id in (3, 2, 1):
        controller.die(id)
    t = controller.partition().topic_id
    controller.register(1, restart="lossy", logs=[bus.LogEnd(t, 0, 4, 90)])
    controller.heartbeat(1)
    assert controller.partition().leader == -1, "2 has not reported yet"
    controller.register(2, restart="lossy", logs=[bus.LogEnd(t, 0, 5, 80)])
    controller.heartbeat(2)
    state = controller.partition()
    assert (state.leader, state.isr, state.recovering) == (2, [2], True)
    assert controller.traced(Elected)[-1].source == "lossy"
    assert controller.traced(Warned)


@pytest.mark.parametrize(("end_of_last_leader", "leader"), [(7, 3), (6, 2)])
def test_the_last_leader_wins_a_tie_of_logs_after_a_power_failure(
    controller: ControllerHarness, end_of_last_leader: int, leader: int
) -> None:
    """Kafka tests the tie in `testLastKnownLeaderShouldBeElectedIfEmptyElr`."""
    for id in (1, 2, 3):
        controller.die(id)
    t = controller.partition().topic_id
    for id, end in ((1, 6), (2, 7), (3, end_of_last_leader)):
        controller.register(id, restart="lossy", logs=[bus.LogEnd(t, 0, 0, end)])
        controller.heartbeat(id)
    assert controller.partition().leader == leader


@pytest.mark.parametrize("is_damaged", [False, True])
def test_with_flush_messages_1_a_replica_that_was_in_sync_leads_after_a_power_failure(
    is_damaged: bool,
) -> None:
    """Broker 2 led, was isolated, and wrote records that were not committed. Then broker 1 led,
    committed records of an older epoch alone, and wrote nothing. So its log has a lower epoch
    (seed 1101635)."""
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3], configs={"flush.messages": "1"})
    t = controller.partition().topic_id
    for id in (3, 2, 1):
        controller.die(id)
    assert controller.partition().elr == [1]
    controller.register(1, restart="lossy", logs=[bus.LogEnd(t, 0, 0, 27, is_damaged)])
    controller.register(2, restart="lossy", logs=[bus.LogEnd(t, 0, 1, 30)])
    controller.heartbeats(1, 2)
    assert controller.partition().leader == (2 if is_damaged else 1)


def test_with_flush_messages_1_a_replica_that_was_in_sync_does_not_lead_without_its_log() -> None:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic(
        "t", [1, 2, 3], configs={"flush.messages": "1", "min.insync.replicas": "2"}
    )
    t = controller.partition().topic_id
    for id in (3, 1, 2):
        controller.die(id)
    assert controller.partition().elr == [1, 2]
    controller.register(1, restart="lossy", logs=[])
    controller.register(2, restart="lossy", logs=[])
    controller.register(3, restart="lossy", logs=[bus.LogEnd(t, 0, 0, 1)])
    controller.heartbeats(1, 2, 3)
    assert controller.partition().leader == 3


def test_with_flush_messages_1_a_damaged_log_that_was_in_sync_may_have_the_most() -> None:
    """Broker 2 was in sync as well, and its file was cut while it was down. After a power
    failure, that looks like an unfinished write (seed 1401491)."""
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic(
        "t", [1, 2, 3], configs={"flush.messages": "1", "min.insync.replicas": "2"}
    )
    t = controller.partition().topic_id
    for id in (3, 1, 2):
        controller.die(id)
    assert controller.partition().elr == [1, 2]
    controller.register(1, restart="lossy", logs=[bus.LogEnd(t, 0, 1, 207, is_damaged=True)])
    controller.register(2, restart="lossy", logs=[bus.LogEnd(t, 0, 0, 23)])
    controller.register(3, restart="lossy", logs=[bus.LogEnd(t, 0, 0, 65)])
    controller.heartbeats(1, 2, 3)
    assert controller.partition().leader == 1


def test_with_flush_messages_1_a_leader_that_lacked_records_is_not_preferred_next_time() -> None:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3], configs={"flush.messages": "1"})
    t = controller.partition().topic_id
    for id in (3, 2, 1):
        controller.die(id)
    controller.register(1, restart="lossy", logs=[bus.LogEnd(t, 0, 0, 5, is_damaged=True)])
    controller.heartbeat(1)
    assert (controller.partition().leader, controller.partition().recovering) == (1, True)
    controller.die(1)
    controller.register(1, restart="lossy", logs=[bus.LogEnd(t, 0, 0, 5)])
    controller.register(2, logs=[bus.LogEnd(t, 0, 0, 30)])
    controller.heartbeats(1, 2)
    assert controller.partition().leader == 2


def test_a_log_with_an_impossible_epoch_is_the_last_choice(controller: ControllerHarness) -> None:
    """A flipped bit may cause such an epoch."""
    for id in (3, 2, 1):
        controller.die(id)
    t = controller.partition().topic_id
    controller.register(1, restart="lossy", logs=[bus.LogEnd(t, 0, 8, 1, is_damaged=True)])
    controller.register(2, restart="lossy", logs=[bus.LogEnd(t, 0, 0, 10)])
    controller.heartbeat(1)
    controller.heartbeat(2)
    assert controller.partition().leader == 2


def test_an_empty_log_that_lost_its_epochs_counts_by_its_end(controller: ControllerHarness) -> None:
    for id in (3, 2, 1):
        controller.die(id)
    t = controller.partition().topic_id
    controller.register(1, restart="lossy", logs=[bus.LogEnd(t, 0, -1, 139)])
    controller.register(2, restart="lossy", logs=[bus.LogEnd(t, 0, 0, 75)])
    controller.heartbeats(1, 2)
    assert controller.partition().leader == 1


def test_until_the_isr_is_full_the_next_last_resort_considers_all_that_lost_data(
    controller: ControllerHarness,
) -> None:
    for id in (3, 2, 1):
        controller.die(id)
    t = controller.partition().topic_id
    for id in (1, 2, 3):
        controller.register(id, restart="lossy", logs=[bus.LogEnd(t, 0, 0, 7)])
        controller.heartbeat(id)
    assert controller.partition().leader == 1
    controller.die(1)
    controller.die(2)
    controller.die(3)
    controller.register(1, restart="crash", logs=[bus.LogEnd(t, 0, -1, 0, is_damaged=True)])
    controller.heartbeat(1)
    assert controller.partition().leader == -1, "what was committed is with 2 and 3"
    for id in (2, 3):
        controller.register(id, restart="crash", logs=[bus.LogEnd(t, 0, 0, 7)])
        controller.heartbeat(id)
    assert controller.partition().leader == 2
    assert controller.alter(2, [1, 2]).error == 0
    assert controller.partition().last_known_elr == []


@pytest.mark.parametrize(
    ("min_isr", "end_2", "leader"), [(2, 19, 2), (1, 19, 1), (1, 20, 2), (2, 0, 1)]
)
def test_a_log_without_its_start_is_preferred_only_with_min_isr_1(
    min_isr: int, end_2: int, leader: int
) -> None:
    """All brokers lost power, and the first segment of broker 1 is missing. As the leader, it
    would make the others delete committed records (seed 2301015)."""
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2], configs={"min.insync.replicas": str(min_isr)})
    t = controller.partition().topic_id
    for id in (2, 1):
        controller.die(id)
    controller.register(
        1, restart="lossy", logs=[bus.LogEnd(t, 0, 0, 20, True, has_lost_start=True)]
    )
    controller.register(2, restart="lossy", logs=[bus.LogEnd(t, 0, 0, end_2)])
    controller.heartbeats(1, 2)
    assert controller.partition().leader == leader


def test_a_log_whose_disk_failed_before_the_broker_registered_is_not_a_lost_one() -> None:
    """Only broker 1 was in sync. Its records are there again after its next start, so a replica
    that was behind must not lead meanwhile (seed 2300613)."""
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2], configs={"min.insync.replicas": "1"})
    t = controller.partition().topic_id
    controller.alter(1, [1])
    controller.die(1)
    controller.register(1, logs=[bus.LogEnd(t, 0, 0, 91, is_offline=True)])
    controller.heartbeat(1)
    assert (controller.partition().leader, controller.partition().elr) == (-1, [1])
    controller.die(1)
    controller.register(1, logs=[bus.LogEnd(t, 0, 0, 91, is_damaged=True)])
    controller.heartbeat(1)
    controller.register(2, controller.incarnations[2], logs=[bus.LogEnd(t, 0, 0, 60)])
    assert controller.partition().leader == 1


def test_living_replica_is_asked_for_its_log_before_the_last_resort(
    controller: ControllerHarness,
) -> None:
    """This replica was behind, but has lost nothing. It may have more records than those that
    lost data."""
    t = controller.partition().topic_id
    controller.alter(1, [1, 2])
    controller.die(2)
    controller.die(1)
    controller.join(1, 2, restart="lossy")
    assert controller.partition().leader == -1
    assert only(controller.heartbeat(3), bus.HeartbeatReply).unknown_epoch
    epoch = controller.epochs[3]
    controller.register(3, controller.incarnations[3], logs=[bus.LogEnd(t, 0, 1, 7)])
    assert controller.epochs[3] == epoch
    assert controller.partition().leader == 3
    assert not only(controller.heartbeat(3), bus.HeartbeatReply).unknown_epoch


def lose_all_but_the_end_of_3(controller: ControllerHarness, end_3: int) -> None:
    """Brokers 1 and 2, which were in sync, return with fewer records. Broker 3, which was
    behind, is not unfenced yet."""
    t = controller.partition().topic_id
    controller.alter(1, [1, 2])
    for id in (3, 2, 1):
        controller.die(id)
    controller.register(3, logs=[bus.LogEnd(t, 0, 0, end_3)])
    for id in (1, 2):
        controller.register(id, logs=[bus.LogEnd(t, 0, 0, 4, is_damaged=True)])
    controller.heartbeats(1, 2)


def test_last_resort_waits_until_the_longest_log_can_lead(controller: ControllerHarness) -> None:
    lose_all_but_the_end_of_3(controller, 7)
    assert controller.partition().leader == -1
    controller.heartbeat(3)
    assert controller.partition().leader == 3


def test_the_last_resort_does_not_wait_for_a_shorter_log(controller: ControllerHarness) -> None:
    lose_all_but_the_end_of_3(controller, 4)
    assert controller.partition().leader == 1


def test_the_last_resort_does_not_wait_for_a_preferred_leader_with_an_equal_log() -> None:
    controller = ControllerHarness()
    controller.join(1, 2)
    controller.register(3)
    controller.make_topic("t", [3, 1, 2], configs=MIN_2)
    controller.pass_time(200)
    lose_all_but_the_end_of_3(controller, 4)
    assert controller.partition().leader == 1


def test_the_last_resort_waits_for_the_log_of_a_broker_that_is_starting(
    controller: ControllerHarness,
) -> None:
    t = controller.partition().topic_id
    for id in (3, 2, 1):
        controller.die(id)
    starting = bus.ProcessState(3, controller.incarnations[3] + 1, "ipc://x", 1, "starting")
    controller.receive(SUPERVISOR, bus.Announce([starting]))
    controller.join(1, 2, restart="lossy")
    assert controller.partition().leader == -1
    assert not only(controller.heartbeat(1), bus.HeartbeatReply).unknown_epoch, "it has reported"
    controller.register(3, logs=[bus.LogEnd(t, 0, 0, 7)])
    controller.heartbeat(3)
    assert controller.partition().leader == 3


def test_a_topic_that_waits_for_the_last_resort_can_be_deleted(
    controller: ControllerHarness,
) -> None:
    controller.alter(1, [1, 2])
    controller.die(2)
    controller.die(1)
    controller.join(1, 2, restart="lossy")
    assert only(controller.heartbeat(3), bus.HeartbeatReply).unknown_epoch
    assert forward(controller, DELETION, 6).responses[0].error_code == 0
    assert not only(controller.heartbeat(3), bus.HeartbeatReply).unknown_epoch


def test_the_last_resort_does_not_wait_for_an_ended_process(controller: ControllerHarness) -> None:
    lose_all_but_the_end_of_3(controller, 7)
    controller.die(3)
    assert controller.partition().leader == 1


def test_the_last_resort_waits_for_a_silent_broker_for_one_session(
    controller: ControllerHarness,
) -> None:
    lose_all_but_the_end_of_3(controller, 7)
    controller.live(2999, [1, 2])
    assert controller.partition().leader == -1
    controller.live(1, [1, 2])
    assert controller.partition().leader == 1


def test_last_resort_waits_for_a_process_that_stands_still_until_it_has_ended(
    controller: ControllerHarness,
) -> None:
    lose_all_but_the_end_of_3(controller, 7)
    paused, killed = (
        bus.Announce([bus.ProcessState(3, controller.incarnations[3], "ipc://x", 1, state)])
        for state in ("paused", "killed")
    )
    controller.receive(SUPERVISOR, paused)
    controller.live(3000, [1, 2])
    assert controller.partition().leader == -1
    controller.receive(SUPERVISOR, killed)
    assert controller.partition().leader == 1


def test_last_resort_waits_for_no_log_that_is_offline(controller: ControllerHarness) -> None:
    lose_all_but_the_end_of_3(controller, 7)
    controller.receive(
        3, bus.LogDirFailed(controller.epochs[3], [(controller.partition().topic_id, 0)])
    )
    assert controller.partition().leader == 1


# --- controlled shutdown ------------------------------------------------------------------


def test_leaderships_move_before_a_broker_may_shut_down(controller: ControllerHarness) -> None:
    reply = only(controller.heartbeat(1, wants_shutdown=True), bus.HeartbeatReply)
    assert not reply.may_shut_down, "its successors have not heard of it"
    assert (controller.partition().leader, controller.partition().isr) == (2, [2, 3])
    controller.heartbeats(2, 3)
    assert only(controller.heartbeat(1, wants_shutdown=True), bus.HeartbeatReply).may_shut_down


def test_broker_is_told_that_it_may_shut_down_without_asking_again(
    controller: ControllerHarness,
) -> None:
    controller.heartbeat(1, nonce=5, wants_shutdown=True)
    controller.heartbeat(2)
    (reply,) = messages(controller.heartbeat(3), 1)
    assert isinstance(reply, bus.HeartbeatReply)
    assert reply.may_shut_down and reply.nonce == 5


def test_a_broker_that_has_not_asked_is_not_told_to_shut_down(
    controller: ControllerHarness,
) -> None:
    controller.heartbeats()
    assert not only(controller.heartbeat(1), bus.HeartbeatReply).may_shut_down


def test_a_shutdown_does_not_wait_for_a_fenced_broker(controller: ControllerHarness) -> None:
    controller.live(3000, [1, 2])
    assert not controller.image.is_alive(3)
    controller.heartbeat(1, wants_shutdown=True)
    controller.heartbeat(2)
    assert only(controller.heartbeat(1, wants_shutdown=True), bus.HeartbeatReply).may_shut_down


def test_nobody_is_elected_while_the_last_member_of_the_isr_shuts_down() -> None:
    """Broker 2 has all committed records, and may come back with them (INV-12)."""
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3], configs={"unclean.leader.election.enable": "true"})
    controller.alter(1, [1])
    controller.heartbeat(1, wants_shutdown=True)
    controller.alter(1, [1, 2])
    controller.heartbeat(2, wants_shutdown=True)
    controller.die(1)
    assert (controller.partition().leader, controller.partition().isr) == (-1, [2])


def test_last_candidate_may_shut_down_and_leads_until_it_is_fenced(
    controller: ControllerHarness,
) -> None:
    controller.die(2)
    controller.die(3)
    assert only(controller.heartbeat(1, wants_shutdown=True), bus.HeartbeatReply).may_shut_down
    assert controller.partition().leader == 1
    controller.die(1)
    assert controller.partition().leader == -1
    assert controller.partition().elr == [1, 3]


# --- disks --------------------------------------------------------------------------------


def test_partition_moves_away_from_a_failed_log_dir(controller: ControllerHarness) -> None:
    t = controller.partition().topic_id
    controller.receive(1, bus.LogDirFailed(controller.epochs[1], [(t, 0)]))
    assert (controller.partition().leader, controller.partition().isr) == (2, [2, 3])
    assert controller.alter(2, [1, 2, 3]).error == ErrorCode.INELIGIBLE_REPLICA
    controller.join(1)
    assert controller.alter(2, [1, 2, 3]).error == 0


# --- preferred leaders --------------------------------------------------------------------


def test_preferred_leader_leads_again_once_it_is_in_sync(controller: ControllerHarness) -> None:
    controller.die(1)
    controller.join(1)
    controller.pass_time(500)
    controller.heartbeats()
    assert controller.partition().leader == 2, "it is not in the ISR"
    assert controller.alter(2, [1, 2, 3]).error == 0
    controller.live(1999)
    assert controller.partition().leader == 2, "its clients may not have noticed that it is back"
    controller.live(1)
    assert controller.partition().leader == 1
    assert controller.traced(Elected)[-1].source == "preferred"


@pytest.mark.parametrize(("away_ms", "return_ms"), [(5_000, 10_000), (60_000, 30_000)])
def test_a_preferred_leader_that_was_away_for_long_waits_longer(
    controller: ControllerHarness, away_ms: int, return_ms: int
) -> None:
    controller.die(1)
    controller.live(away_ms, [2, 3])
    controller.join(1)
    assert controller.alter(2, [1, 2, 3]).error == 0
    controller.live(return_ms - 1)
    assert controller.partition().leader == 2
    controller.live(1)
    assert controller.partition().leader == 1


def test_a_group_coordinator_moves_back_only_at_the_periodic_check(
    controller: ControllerHarness,
) -> None:
    controller.make_topic(OFFSETS_TOPIC, [1, 2, 3])
    controller.die(1)
    controller.join(1)
    assert controller.alter(2, [1, 2, 3]).error == 0
    assert controller.alter(2, [1, 2, 3], topic=OFFSETS_TOPIC).error == 0
    controller.live(3000)
    assert (controller.partition().leader, controller.partition(OFFSETS_TOPIC).leader) == (1, 2)
    controller.live(300_000)
    assert controller.partition(OFFSETS_TOPIC).leader == 1


def test_preferred_leaders_return_together(controller: ControllerHarness) -> None:
    controller.make_topic("late", [3, 2, 1])
    controller.die(1)
    controller.die(3)
    controller.join(1, 3)
    assert controller.alter(2, [1, 2]).error == 0
    controller.live(1000)
    assert controller.alter(2, [2, 3], topic="late").error == 0
    controller.live(1999)
    assert controller.partition().leader == controller.partition("late").leader == 2
    controller.live(1)
    assert (controller.partition().leader, controller.partition("late").leader) == (1, 3)


@pytest.mark.parametrize(("like_kafka", "kept_ms"), [("", 6000), ("4.3", 290_000)])
def test_leadership_returns_late_after_a_silent_end(like_kafka: str, kept_ms: int) -> None:
    """Clients have backed off during the whole session, not only since the fencing."""
    controller = ControllerHarness(like_kafka=like_kafka, broker_session_timeout_ms="3000")
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3])
    controller.live(3500, [2, 3])
    controller.register(1, restart="crash", follows_silent_end=True)
    controller.heartbeat(1)
    assert controller.alter(2, [1, 2, 3]).error == 0
    controller.live(kept_ms)
    assert controller.partition().leader == 2
    controller.live(10_000)
    assert controller.partition().leader == 1


@pytest.mark.parametrize(("like_kafka", "fenced_ms"), [("3.9", 9000), ("4.0", 9125)])
def test_kafka_4_fences_at_its_next_check_of_the_sessions(like_kafka: str, fenced_ms: int) -> None:
    controller = ControllerHarness(like_kafka=like_kafka)
    controller.join(1)
    controller.pass_time(fenced_ms - 1)
    assert controller.image.is_alive(1)
    controller.pass_time(1)
    assert not controller.image.is_alive(1)


def test_rebalance_can_be_switched_off() -> None:
    controller = ControllerHarness(auto_leader_rebalance_enable="false")
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3])
    controller.die(1)
    controller.join(1)
    controller.alter(2, [1, 2, 3])
    controller.live(3000)
    assert controller.partition().leader == 2


# --- freeze -------------------------------------------------------------------------------


def test_a_stopping_cluster_elects_no_leaders_and_changes_no_isr(
    controller: ControllerHarness,
) -> None:
    before = controller.partition()
    controller.receive(-1, bus.Freeze())
    controller.die(1)
    assert controller.alter(2, [2, 3]).error == ErrorCode.OPERATION_NOT_ATTEMPTED
    controller.pass_time(60_000)
    assert controller.partition() == before
    assert only(controller.heartbeat(2, wants_shutdown=True), bus.HeartbeatReply).may_shut_down


def test_a_damaged_or_missing_log_removes_a_replica_from_that_isr_only(
    controller: ControllerHarness,
) -> None:
    controller.make_topic("u", [1, 2, 3], [1, 2, 3], [1, 2, 3], configs=MIN_2)
    for id in (2, 3, 1):
        controller.die(id)
    topic = controller.core.image.topics["u"]
    controller.register(
        1,
        restart="crash",
        logs=[bus.LogEnd(topic.id, 0, 0, 9), bus.LogEnd(topic.id, 1, 0, 5, True)],
    )
    controller.heartbeat(1)
    assert [controller.partition("u", number).leader for number in range(3)] == [1, -1, -1]
    assert [1 in controller.partition("u", number).elr for number in range(3)] == [
        False,
        False,
        False,
    ]


def test_a_log_under_another_topic_name_does_not_count(controller: ControllerHarness) -> None:
    for id in (2, 3, 1):
        controller.die(id)
    topic = controller.core.image.topics["t"]
    controller.register(
        1,
        restart="crash",
        logs=[
            bus.LogEnd(
                topic_id=topic.id,
                partition=0,
                last_epoch=0,
                log_end_offset=9,
                is_damaged=False,
                topic="copy",
            )
        ],
    )
    controller.heartbeat(1)
    assert controller.partition("t").leader == -1
