"""Registration, heartbeats, fencing and unfencing of brokers."""

from kcluster.basics.limits import LIMITS
from kcluster.core.metadata import records as r
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from tests.support.core.controller.playbook import Playbook, messages, only


def test_registration_gets_a_response_with_the_image_and_an_epoch_that_is_its_offset() -> None:
    playbook = Playbook()
    sent = playbook.register(1)
    response = only(sent, bus.Registered)
    image = r.decode_all(sent[0].payload[0])
    assert response.metadata_offset == response.broker_epoch + 1
    assert [type(record).__name__ for record in image] == ["ClusterCreated", "BrokerRegistered"]
    assert not playbook.image.is_alive(1)


def test_same_incarnation_registered_again_gets_the_same_epoch() -> None:
    playbook = Playbook()
    first = only(playbook.register(1, 4), bus.Registered)
    second = only(playbook.register(1, 4), bus.Registered)
    assert second.broker_epoch == first.broker_epoch


def test_after_a_silent_kill_a_registration_is_refused_until_the_session_has_ended() -> None:
    """REP-6."""
    playbook = Playbook(broker_session_timeout_ms="3000")
    playbook.join(1, 2, 3)
    playbook.live(2900, [2, 3])
    only(playbook.register(1, 2, follows_silent_end=True), bus.RegisterRefused)
    playbook.live(600, [2, 3])
    only(playbook.register(1, 2, follows_silent_end=True), bus.Registered)


def test_the_successor_of_a_silent_end_may_repeat_its_registration() -> None:
    """Unclean recovery waits for such a repetition, which has the ends of the broker's logs."""
    playbook = Playbook()
    playbook.register(1, 2, follows_silent_end=True)
    playbook.heartbeat(1)
    broker_epoch = playbook.epochs[1]
    sent = playbook.register(1, 2, follows_silent_end=True)
    assert only(sent, bus.Registered).broker_epoch == broker_epoch


def test_broker_ids_begin_at_zero() -> None:
    playbook = Playbook()
    playbook.register(-5)
    playbook.register(0)
    assert list(playbook.image.brokers) == [0]


def test_older_incarnation_is_refused_and_changes_nothing() -> None:
    playbook = Playbook()
    playbook.register(1, 4)
    sent = playbook.register(1, 3)
    assert "incarnation 4" in only(sent, bus.RegisterRefused).reason
    assert playbook.image.brokers[1].incarnation == 4


def test_broker_is_unfenced_only_when_it_has_applied_its_registration() -> None:
    playbook = Playbook()
    playbook.register(1)
    reply = only(playbook.heartbeat(1, playbook.epochs[1], nonce=9), bus.HeartbeatReply)
    assert reply.is_fenced and reply.nonce == 9
    reply = only(playbook.heartbeat(1, playbook.epochs[1] + 1), bus.HeartbeatReply)
    assert not reply.is_fenced
    assert playbook.image.is_alive(1)


def test_silent_broker_is_fenced_when_its_session_runs_out_and_not_before() -> None:
    playbook = Playbook(broker_session_timeout_ms="3000")
    playbook.join(1, 2)
    playbook.pass_time(2000)
    playbook.heartbeat(2)
    playbook.pass_time(999)
    assert playbook.image.is_alive(1)
    playbook.pass_time(1)
    assert not playbook.image.is_alive(1)
    assert playbook.image.is_alive(2)


def test_a_broker_that_returns_from_silence_is_fenced_when_it_falls_silent_again() -> None:
    playbook = Playbook(broker_session_timeout_ms="3000")
    playbook.join(1)
    playbook.pass_time(3000)
    assert not playbook.image.is_alive(1)
    playbook.heartbeat(1)
    assert playbook.image.is_alive(1)
    playbook.pass_time(3000)
    assert not playbook.image.is_alive(1)


def test_a_heartbeat_with_an_outdated_epoch_gets_unknown_epoch() -> None:
    playbook = Playbook()
    playbook.join(1)
    sent = playbook.receive(1, bus.Heartbeat(playbook.epochs[1] + 1, 0, nonce=3))
    reply = only(sent, bus.HeartbeatReply)
    assert reply.unknown_epoch and reply.nonce == 3


def test_death_fences_the_incarnation_it_names_at_once() -> None:
    playbook = Playbook()
    playbook.join(1, 2, 3)
    playbook.make_topic()
    playbook.die(1)
    assert not playbook.image.is_alive(1)
    assert playbook.partition().leader == 2


def test_death_of_an_older_incarnation_is_ignored() -> None:
    playbook = Playbook()
    playbook.join(1)
    playbook.join(1)
    playbook.receive(-1, bus.Died(1, 1))
    assert playbook.image.is_alive(1)
    assert not only(playbook.heartbeat(1), bus.HeartbeatReply).unknown_epoch


def test_late_registration_of_a_dead_incarnation_is_ignored() -> None:
    playbook = Playbook()
    playbook.receive(-1, bus.Died(1, 5))
    assert playbook.register(1, 5) == []
    assert 1 not in playbook.image.brokers


def test_metadata_changes_reach_all_registered_brokers_also_fenced_ones() -> None:
    playbook = Playbook()
    playbook.join(1, 2)
    playbook.register(3)
    start = len(playbook.sent)
    playbook.make_topic("t", [1, 2])
    sent = playbook.sent[start:]
    for id in (1, 2, 3):
        (delta,) = messages(sent, id)
        assert isinstance(delta, bus.MetadataDelta)
        assert delta.end_offset == playbook.core.log.committed_offset


def test_answers_that_wait_for_a_hanging_disk_are_bounded() -> None:
    playbook = Playbook()
    playbook.join(1)
    playbook.holds_syncs = True
    playbook.make_topic("t", [1])
    for _ in range(LIMITS.purgatory_requests + 5):
        playbook.receive(-7, monitoring.DescribeImage(1))
    assert len(playbook.core.outbox.pending) == LIMITS.purgatory_requests
