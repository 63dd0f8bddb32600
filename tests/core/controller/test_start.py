"""The start of a new cluster, of a controller alone, and of a cluster that was stopped."""

from __future__ import annotations

import pytest

from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core.controller.log_comparison import LOGS_WAIT_MS
from kcluster.core.metadata import records as r
from kcluster.core.turn import ProcessStalled
from kcluster.errors import ErrorCode
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from tests.support.core.controller.harness import ControllerHarness, messages, only

MIN_2 = {"min.insync.replicas": "2"}


@pytest.fixture
def controller() -> ControllerHarness:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3], configs=MIN_2)
    controller.heartbeats()
    return controller


def restart(controller: ControllerHarness, **configs: str) -> ControllerHarness:
    """Start another controller on the same disk. The brokers continue to run."""
    again = ControllerHarness(disk=controller.disk, incarnation=2, **configs)
    again.epochs = dict(controller.epochs)
    again.incarnations = dict(controller.incarnations)
    return again


def living(controller: ControllerHarness, *states: tuple[int, int, str]) -> bus.Announce:
    return bus.Announce(
        [
            bus.ProcessState(id, incarnation, "ipc://x", 1, state)
            for id, incarnation, state in states
        ]
    )


def test_new_cluster_gets_a_random_id_of_22_characters() -> None:
    controller = ControllerHarness()
    assert len(controller.image.cluster_id) == 22
    assert restart(controller).image.cluster_id == controller.image.cluster_id


def test_a_copy_takes_the_id_that_it_is_given_and_keeps_it(controller: ControllerHarness) -> None:
    copy = ControllerHarness(
        disk=controller.disk, incarnation=2, cluster_id="the-id-of-the-copy-abc"
    )
    assert copy.image.cluster_id == "the-id-of-the-copy-abc"
    assert "t" in copy.image.topics
    end = copy.core.log.end_offset
    again = ControllerHarness(
        disk=controller.disk, incarnation=3, cluster_id="the-id-of-the-copy-abc"
    )
    assert again.core.log.end_offset == end
    assert restart(controller).image.cluster_id == "the-id-of-the-copy-abc"


def test_ready_is_sent_once_when_the_loaded_metadata_is_on_disk() -> None:
    controller = ControllerHarness()
    assert messages(controller.sent, SUPERVISOR) == [bus.Ready(COORDINATOR, 1)]
    controller.join(1)
    assert messages(controller.sent, SUPERVISOR) == [bus.Ready(COORDINATOR, 1)]


def test_restarted_coordinator_loses_nothing(controller: ControllerHarness) -> None:
    again = restart(controller)
    assert again.image.records() == controller.image.records()
    assert only(again.heartbeat(1), bus.HeartbeatReply).is_fenced is False
    assert again.alter(1, [1, 2]).error == 0


def test_restarted_coordinator_gives_every_broker_a_full_session(
    controller: ControllerHarness,
) -> None:
    again = restart(controller)
    again.pass_time(2999)
    assert again.image.is_alive(1)
    again.pass_time(1)
    assert not again.image.is_alive(1)


def test_a_broker_that_stops_during_a_start_leads_nothing_when_it_may_stop(
    controller: ControllerHarness,
) -> None:
    """No leader is elected yet when the broker asks to stop (seed 2401283)."""
    again = restart(controller)
    assert not only(again.heartbeat(1, wants_shutdown=True), bus.HeartbeatReply).may_shut_down
    again.heartbeat(2)
    assert again.partition().leader == 1
    assert not [m for m in messages(again.heartbeat(3), 1) if isinstance(m, bus.HeartbeatReply)]
    assert (again.partition().leader, again.partition().isr) == (2, [2, 3])
    again.heartbeat(2)
    assert [m for m in messages(again.heartbeat(3), 1) if isinstance(m, bus.HeartbeatReply)]


def test_a_controlled_shutdown_goes_on_after_a_restart_of_the_controller(
    controller: ControllerHarness,
) -> None:
    controller.heartbeat(1, wants_shutdown=True)
    again = restart(controller)
    again.heartbeats()
    assert only(again.heartbeat(1, wants_shutdown=True), bus.HeartbeatReply).may_shut_down


def test_a_broker_stays_fenced_after_a_restart_of_the_controller_until_it_knows_what_it_lost(
    controller: ControllerHarness,
) -> None:
    """By its old metadata, broker 1 still leads the partition (INV-19)."""
    offset_as_leader = controller.core.log.committed_offset
    controller.live(3000, [2, 3])
    assert controller.partition().leader == 2
    again = restart(controller)
    assert only(again.heartbeat(1, offset_as_leader), bus.HeartbeatReply).is_fenced
    assert not only(again.heartbeat(1), bus.HeartbeatReply).is_fenced


def test_a_follower_that_ended_meanwhile_leaves_the_isr_when_the_start_ends(
    controller: ControllerHarness,
) -> None:
    again = restart(controller)
    again.receive(SUPERVISOR, living(again, (1, 1, "running"), (2, 1, "running"), (3, 1, "killed")))
    assert (again.partition().leader, again.partition().isr) == (1, [1, 2])


def test_no_leadership_returns_to_a_broker_that_a_start_has_not_heard_from(
    controller: ControllerHarness,
) -> None:
    controller.die(1)
    controller.join(1)
    assert controller.alter(2, [1, 2, 3]).error == 0
    again = restart(controller, leader_imbalance_check_interval_seconds="1")
    again.pass_time(1000)
    assert again.partition().leader == 2


def test_broker_whose_process_ended_meanwhile_is_fenced_by_the_announcement(
    controller: ControllerHarness,
) -> None:
    again = restart(controller)
    again.receive(SUPERVISOR, living(again, (1, 1, "killed"), (2, 1, "running"), (3, 1, "running")))
    assert not again.image.is_alive(1)
    assert again.partition().leader == 2, "the others are here: nobody else is waited for"
    assert again.partition().isr == [2, 3]


def test_announced_new_incarnation_means_that_the_old_one_has_ended(
    controller: ControllerHarness,
) -> None:
    again = restart(controller)
    again.receive(SUPERVISOR, living(again, (1, 2, "starting")))
    assert not again.image.is_alive(1)
    assert again.partition().leader == -1


def test_announced_paused_broker_keeps_its_session(controller: ControllerHarness) -> None:
    controller.receive(
        SUPERVISOR, living(controller, (1, 1, "paused"), (2, 1, "running"), (3, 1, "running"))
    )
    assert controller.image.is_alive(1)


def test_restarted_coordinator_brings_a_broker_up_to_date_by_its_heartbeat(
    controller: ControllerHarness,
) -> None:
    behind = controller.core.log.committed_offset - 1
    again = restart(controller)
    again.pass_time(200)
    (delta,) = [
        message
        for message in messages(again.heartbeat(1, behind), 1)
        if isinstance(message, bus.MetadataDelta)
    ]
    assert (delta.first_offset, delta.end_offset) == (behind, behind + 1)


def test_broker_that_is_too_far_behind_gets_the_whole_image(controller: ControllerHarness) -> None:
    controller.core.log.tail_records = 2
    for name in ("u", "v"):
        controller.make_topic(name)
    controller.pass_time(200)
    response = only(controller.heartbeat(1, 1), bus.Registered)
    assert response.broker_epoch == controller.epochs[1]
    assert response.metadata_offset == controller.core.log.committed_offset


def test_lost_delta_is_sent_again_but_not_one_that_is_on_its_way(
    controller: ControllerHarness,
) -> None:
    before = controller.core.log.committed_offset
    controller.make_topic("u")
    assert not [
        m for m in messages(controller.heartbeat(1, before), 1) if isinstance(m, bus.MetadataDelta)
    ]
    controller.pass_time(1000)
    delta = only(controller.heartbeat(1, before), bus.MetadataDelta)
    assert delta.first_offset == before


def test_broker_ahead_of_the_metadata_log_must_register_again(
    controller: ControllerHarness,
) -> None:
    sent = controller.heartbeat(1, controller.core.log.end_offset + 5)
    assert only(sent, bus.HeartbeatReply).unknown_epoch


# --- a cluster that comes back --------------------------------------------------------------


def frozen_and_restarted(controller: ControllerHarness) -> ControllerHarness:
    """The cluster was stopped with `down`. In the metadata all brokers are unfenced, but none is
    running."""
    controller.receive(SUPERVISOR, bus.Freeze())
    for id in (1, 2, 3):
        controller.die(id)
    return restart(controller)


def test_cluster_that_was_frozen_comes_back_with_its_isrs_and_preferred_leaders(
    controller: ControllerHarness,
) -> None:
    again = frozen_and_restarted(controller)
    epoch = controller.partition().leader_epoch
    for id in (3, 2, 1):
        again.register(id, 2)
        assert again.partition().leader_epoch >= epoch
    for id in (3, 2):
        again.heartbeat(id)
        assert again.partition().leader == -1, "not all are here"
    again.heartbeat(1)
    state = again.partition()
    assert (state.leader, state.isr, state.elr) == (1, [1, 2, 3], [])
    assert state.leader_epoch == epoch + 2


def test_a_start_waits_200_ms_for_missing_brokers(controller: ControllerHarness) -> None:
    again = frozen_and_restarted(controller)
    again.pass_time(2000)
    again.receive(SUPERVISOR, living(again, (1, 2, "paused"), (2, 2, "starting"), (3, 2, "paused")))
    again.join(2)
    again.pass_time(199)
    assert again.partition().leader == -1
    again.pass_time(1)
    state = again.partition()
    assert (state.leader, state.isr, state.elr) == (2, [2], [1, 3])


def test_a_start_does_not_wait_for_brokers_that_are_known_to_have_ended(
    controller: ControllerHarness,
) -> None:
    again = frozen_and_restarted(controller)
    again.receive(
        SUPERVISOR, living(again, (1, 1, "stopped"), (2, 2, "starting"), (3, 1, "stopped"))
    )
    again.join(2)
    assert again.partition().leader == 2


def test_a_start_without_any_broker_keeps_waiting_and_keeps_the_isrs(
    controller: ControllerHarness,
) -> None:
    again = frozen_and_restarted(controller)
    again.pass_time(60_000)
    state = again.partition()
    assert (state.leader, state.isr) == (-1, [1, 2, 3])
    again.join(2)
    # Without the supervisor's notice, the other brokers may be starting.
    again.live(LOGS_WAIT_MS + 1000, [2])
    state = again.partition()
    assert (state.leader, state.isr, state.elr) == (2, [2], [1, 3])


def test_late_brokers_of_a_start_are_all_eligible_not_only_the_last(
    controller: ControllerHarness,
) -> None:
    again = frozen_and_restarted(controller)
    again.receive(SUPERVISOR, living(again, (1, 2, "paused"), (2, 2, "paused"), (3, 2, "paused")))
    again.register(1, 2)
    again.pass_time(200)
    assert (again.partition().isr, again.partition().elr) == ([], [1, 2, 3])
    again.heartbeat(1)
    assert again.partition().leader == 1


def test_lossy_broker_of_a_start_keeps_no_isr_place(controller: ControllerHarness) -> None:
    again = frozen_and_restarted(controller)
    again.join(1, restart="lossy")
    again.join(2, 3)
    state = again.partition()
    assert (state.leader, state.isr) == (2, [2, 3])


def test_new_incarnation_never_leads_in_the_epoch_of_its_predecessor(
    controller: ControllerHarness,
) -> None:
    again = frozen_and_restarted(controller)
    again.register(1, 2)
    state = again.partition()
    assert state.leader == -1
    assert state.leader_epoch == controller.partition().leader_epoch + 1


def test_a_controller_that_stood_still_fences_no_broker_for_it(
    controller: ControllerHarness,
) -> None:
    """The timer fires first. The heartbeats that waited are received after it."""
    controller.now_ms += 60_000
    controller.run(ProcessStalled(60_000))
    controller.pass_time(2000)
    controller.heartbeats()
    assert all(controller.image.is_alive(id) for id in (1, 2, 3))


# --- producer ids and images ----------------------------------------------------------------


def test_blocks_of_producer_ids_never_overlap_also_across_restarts(
    controller: ControllerHarness,
) -> None:
    def block(controller: ControllerHarness) -> bus.ProducerIdBlock:
        return only(
            controller.receive(1, bus.AllocateProducerIds(controller.epochs[1], 1)),
            bus.ProducerIdBlock,
        )

    first = block(controller)
    second = block(controller)
    assert (first.first, first.count, second.first) == (0, 1000, 1000)
    assert block(restart(controller)).first == 2000
    stale = controller.receive(1, bus.AllocateProducerIds(controller.epochs[1] + 1, 1))
    assert only(stale, bus.ProducerIdBlock).error == ErrorCode.STALE_BROKER_EPOCH


def test_a_block_of_producer_ids_follows_one_that_is_not_committed_yet(
    controller: ControllerHarness,
) -> None:
    """REP-7."""
    controller.holds_syncs = True
    for id in (1, 2):
        assert controller.receive(id, bus.AllocateProducerIds(controller.epochs[id], 1)) == []
    controller.holds_syncs = False
    controller.run()
    sent = [send.message for send in controller.sent]
    assert [block.first for block in sent if isinstance(block, bus.ProducerIdBlock)] == [0, 1000]


def test_control_connection_sees_the_committed_image(controller: ControllerHarness) -> None:
    (send,) = controller.receive(-7, monitoring.DescribeImage(4), epoch=0)
    assert send.message == monitoring.Image(4, controller.core.log.committed_offset)
    assert r.decode_all(send.payload[0]) == controller.image.records()


def test_registration_gets_no_response_before_it_is_durable() -> None:
    controller = ControllerHarness()
    controller.holds_syncs = True
    assert controller.register(1) == []
    controller.sync()
    (send,) = [send for send in controller.sent if isinstance(send.message, bus.Registered)]
    assert send.target == 1


def test_two_brokers_cannot_have_one_address() -> None:
    controller = ControllerHarness()
    controller.join(1)
    controller.incarnations[2] = 1
    message = bus.Register(
        broker_id=2,
        incarnation=1,
        host="127.0.0.1",
        port=9091,
        endpoint="ipc://b",
        restart="clean",
        logs=[],
    )
    assert only(controller.receive(2, message), bus.RegisterRefused).incarnation == 1


def test_asked_to_stop_it_has_stopped_once_all_is_durable(controller: ControllerHarness) -> None:
    controller.holds_syncs = True
    controller.make_topic("u")
    controller.receive(SUPERVISOR, bus.Stop(False))
    assert not controller.core.has_stopped
    controller.sync()
    assert controller.core.has_stopped
