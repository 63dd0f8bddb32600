"""Registration, heartbeats, fencing and unfencing of brokers."""

from kcluster.basics.limits import LIMITS
from kcluster.core.metadata import records as r
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from tests.support.core.controller.harness import ControllerHarness, messages, only


def test_registration_gets_a_response_with_the_image_and_an_epoch_that_is_its_offset() -> None:
    controller = ControllerHarness()
    sent = controller.register(1)
    response = only(sent, bus.Registered)
    image = r.decode_all(sent[0].payload[0])
    assert response.metadata_offset == response.broker_epoch + 1
    assert [type(record).__name__ for record in image] == ["ClusterCreated", "BrokerRegistered"]
    assert not controller.image.is_alive(1)


def test_same_incarnation_registered_again_gets_the_same_epoch() -> None:
    controller = ControllerHarness()
    first = only(controller.register(1, 4), bus.Registered)
    second = only(controller.register(1, 4), bus.Registered)
    assert second.broker_epoch == first.broker_epoch


def test_after_a_silent_kill_a_registration_is_refused_until_the_session_has_ended() -> None:
    """REP-6."""
    controller = ControllerHarness(broker_session_timeout_ms="3000")
    controller.join(1, 2, 3)
    controller.live(2900, [2, 3])
    only(controller.register(1, 2, follows_silent_end=True), bus.RegisterRefused)
    controller.live(600, [2, 3])
    only(controller.register(1, 2, follows_silent_end=True), bus.Registered)


def test_the_successor_of_a_silent_end_may_repeat_its_registration() -> None:
    """Unclean recovery waits for such a repetition, which has the ends of the broker's logs."""
    controller = ControllerHarness()
    controller.register(1, 2, follows_silent_end=True)
    controller.heartbeat(1)
    broker_epoch = controller.epochs[1]
    sent = controller.register(1, 2, follows_silent_end=True)
    assert only(sent, bus.Registered).broker_epoch == broker_epoch


def test_broker_ids_begin_at_zero() -> None:
    controller = ControllerHarness()
    controller.register(-5)
    controller.register(0)
    assert list(controller.image.brokers) == [0]


def test_older_incarnation_is_refused_and_changes_nothing() -> None:
    controller = ControllerHarness()
    controller.register(1, 4)
    sent = controller.register(1, 3)
    assert "incarnation 4" in only(sent, bus.RegisterRefused).reason
    assert controller.image.brokers[1].incarnation == 4


def test_broker_is_unfenced_only_when_it_has_applied_its_registration() -> None:
    controller = ControllerHarness()
    controller.register(1)
    reply = only(controller.heartbeat(1, controller.epochs[1], nonce=9), bus.HeartbeatReply)
    assert reply.is_fenced and reply.nonce == 9
    reply = only(controller.heartbeat(1, controller.epochs[1] + 1), bus.HeartbeatReply)
    assert not reply.is_fenced
    assert controller.image.is_alive(1)


def test_silent_broker_is_fenced_when_its_session_runs_out_and_not_before() -> None:
    controller = ControllerHarness(broker_session_timeout_ms="3000")
    controller.join(1, 2)
    controller.pass_time(2000)
    controller.heartbeat(2)
    controller.pass_time(999)
    assert controller.image.is_alive(1)
    controller.pass_time(1)
    assert not controller.image.is_alive(1)
    assert controller.image.is_alive(2)


def test_a_broker_that_returns_from_silence_is_fenced_when_it_falls_silent_again() -> None:
    controller = ControllerHarness(broker_session_timeout_ms="3000")
    controller.join(1)
    controller.pass_time(3000)
    assert not controller.image.is_alive(1)
    controller.heartbeat(1)
    assert controller.image.is_alive(1)
    controller.pass_time(3000)
    assert not controller.image.is_alive(1)


def test_a_heartbeat_with_an_outdated_epoch_gets_unknown_epoch() -> None:
    controller = ControllerHarness()
    controller.join(1)
    sent = controller.receive(1, bus.Heartbeat(controller.epochs[1] + 1, 0, nonce=3))
    reply = only(sent, bus.HeartbeatReply)
    assert reply.unknown_epoch and reply.nonce == 3


def test_death_fences_the_incarnation_it_names_at_once() -> None:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic()
    controller.die(1)
    assert not controller.image.is_alive(1)
    assert controller.partition().leader == 2


def test_death_of_an_older_incarnation_is_ignored() -> None:
    controller = ControllerHarness()
    controller.join(1)
    controller.join(1)
    controller.receive(-1, bus.Died(1, 1))
    assert controller.image.is_alive(1)
    assert not only(controller.heartbeat(1), bus.HeartbeatReply).unknown_epoch


def test_late_registration_of_a_dead_incarnation_is_ignored() -> None:
    controller = ControllerHarness()
    controller.receive(-1, bus.Died(1, 5))
    assert controller.register(1, 5) == []
    assert 1 not in controller.image.brokers


def test_metadata_changes_reach_all_registered_brokers_also_fenced_ones() -> None:
    controller = ControllerHarness()
    controller.join(1, 2)
    controller.register(3)
    start = len(controller.sent)
    controller.make_topic("t", [1, 2])
    sent = controller.sent[start:]
    for id in (1, 2, 3):
        (delta,) = messages(sent, id)
        assert isinstance(delta, bus.MetadataDelta)
        assert delta.end_offset == controller.core.log.committed_offset


def test_answers_that_wait_for_a_hanging_disk_are_bounded() -> None:
    controller = ControllerHarness()
    controller.join(1)
    controller.holds_syncs = True
    controller.make_topic("t", [1])
    for _ in range(LIMITS.purgatory_requests + 5):
        controller.receive(-7, monitoring.DescribeImage(1))
    assert len(controller.core.outbox.pending) == LIMITS.purgatory_requests
