"""A watcher of a broker receives its complete status once, and then only changes."""

from __future__ import annotations

import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.broker.connections import BUS_CLIENT_MS
from kcluster.core.metadata import records as r
from kcluster.core.state_watchers import WATCHERS_MAX, WatchersDue
from kcluster.core.turn import ProcessStalled
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import request_frame
from kcluster.wire.messages.api_versions import ApiVersionsRequest
from tests.support.core.broker.harness import (
    TOPIC_ID,
    TP,
    BrokerHarness,
    Member,
    batch,
    fetch,
    produce,
)
from tests.support.core.broker.replicating import replicated

WATCHER = -3


def watched() -> tuple[BrokerHarness, Member]:
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].receive(WATCHER, monitoring.Watch(7))
    return harness, harness[1]


def replica_reports(member: Member) -> list[monitoring.Replicas]:
    return member.take_messages(monitoring.Replicas)


def test_a_watcher_gets_everything_once_and_then_only_changes() -> None:
    harness, broker = watched()
    (first,) = replica_reports(broker)
    assert (first.request, first.number) == (7, 0)
    assert [
        (replica.topic, replica.partition, replica.log_end_offset) for replica in first.replicas
    ] == [(*TP, 0)]
    harness.wait(260)
    replica_reports(broker)  # what it knew before anybody watched
    harness.wait(1000)
    assert replica_reports(broker) == []
    broker.send_request(produce(b"a", b"b", acks=1), 9)
    harness.wait(260)
    (second,) = replica_reports(broker)
    assert second.number == 2
    assert [replica.log_end_offset for replica in second.replicas] == [2]


@pytest.mark.extended
def test_a_broker_with_many_replicas_describes_them_less_often() -> None:
    harness, broker = watched()
    more = [
        r.PartitionChanged(
            topic_id=TOPIC_ID,
            partition=number,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
        for number in range(1, 1000)
    ]
    harness.commit_metadata(*more)
    harness.wait(1_100)
    replica_reports(broker)
    for _ in range(8):
        broker.send_request(produce(b"a", acks=1), 9)
        harness.wait(250)
    messages = replica_reports(broker)
    assert len(messages) == 8, "the counters"
    assert len([message for message in messages if message.replicas]) == 2


def test_traffic_is_counted_by_topic_and_kept_in_the_total_after_its_deletion() -> None:
    harness, broker = watched()
    size = len(batch(b"a", b"b"))
    broker.send_request(produce(b"a", b"b", acks=1), 9)
    broker.send_request(fetch(0), 12)
    harness.wait(260)
    counters = replica_reports(broker)[-1].counters
    assert counters is not None
    assert counters.topics == {"orders": monitoring.TrafficCounters(size, size, 2)}
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    harness.wait(260)
    after = replica_reports(broker)[-1]
    assert after.gone == [TP]
    assert after.counters == monitoring.BrokerCounters(monitoring.TrafficCounters(size, size, 2))


def test_clients_on_zeromq_are_counted_while_they_send_requests() -> None:
    harness, broker = watched()
    frame = b"".join(bytes(part) for part in request_frame(ApiVersionsRequest(), 0, 7, "test"))[4:]
    for source in (-10, -11, -10):
        broker.receive(source, bus.KafkaRequest(), frame)
    harness.wait(260)
    counters = replica_reports(broker)[-1].counters
    assert counters is not None
    assert (counters.connections, counters.bus_clients) == (0, 2)
    harness.wait(BUS_CLIENT_MS // 2)
    broker.receive(-11, bus.KafkaRequest(), frame)
    broker.receive(WATCHER, monitoring.Watch(7))
    harness.wait(BUS_CLIENT_MS // 2 + 500)
    counters = replica_reports(broker)[-1].counters
    assert counters is not None
    assert counters.bus_clients == 1, "the other one has been silent for longer"


def test_a_lease_ends_unless_it_is_asked_for_again_under_the_same_number() -> None:
    harness, broker = watched()
    harness.wait(8_000)
    broker.receive(WATCHER, monitoring.Watch(7))
    harness.wait(8_000)
    replica_reports(broker)
    broker.send_request(produce(b"a", acks=1), 9)
    harness.wait(260)
    assert len(replica_reports(broker)) == 1
    harness.wait(10_000)
    broker.send_request(produce(b"a", acks=1), 9)
    harness.wait(1_000)
    assert replica_reports(broker) == []


def test_a_watcher_with_a_new_number_gets_everything_again() -> None:
    harness, broker = watched()
    harness.wait(260)
    replica_reports(broker)
    broker.receive(WATCHER, monitoring.Watch(8))
    (again,) = replica_reports(broker)
    assert (again.request, again.number, len(again.replicas)) == (8, 0, 1)


def test_the_number_of_watchers_is_limited() -> None:
    _, broker = watched()
    for source in range(WATCHER - WATCHERS_MAX + 1, WATCHER):
        broker.receive(source, monitoring.Watch(1))
    assert len(replica_reports(broker)) == WATCHERS_MAX
    broker.receive(WATCHER - WATCHERS_MAX, monitoring.Watch(1))
    assert replica_reports(broker) == []


def reported_stalls(harness: BrokerHarness, seconds: int, *, mute: int = 0) -> list[list[int]]:
    """Return what the leader tells a watcher while the messages of broker `mute` are lost."""
    for _ in range(seconds):
        harness[1].receive(WATCHER, monitoring.Watch(7))
        harness.deliver(drop=lambda source, target, message: source == mute)
        harness.wait(1000, deliver=False)
    return [state.stalled_by for report in replica_reports(harness[1]) for state in report.replicas]


def test_a_high_watermark_that_stands_still_for_ten_seconds_names_its_follower() -> None:
    harness = replicated([1, 2, 3])
    assert not any(reported_stalls(harness, 12)), "an idle partition waits for nobody"
    harness[1].send_request(produce(b"a"), 9)
    assert not any(reported_stalls(harness, 9, mute=3))
    assert reported_stalls(harness, 2, mute=3) == [[3]]
    assert harness[1].answers() == []
    assert reported_stalls(harness, 3) == [[]]
    assert len(harness[1].answers()) == 1


def test_a_high_watermark_that_is_always_behind_but_rises_is_not_stalled() -> None:
    harness = replicated([1, 2, 3])
    for _ in range(4):
        harness[1].send_request(produce(b"a"), 9)
        harness.wait(6000, deliver=False)
        assert harness[1].replica.leader.stalled_by() == []
        harness.deliver()


def test_below_the_minimal_isr_the_high_watermark_waits_for_the_other_replicas() -> None:
    harness = replicated([1, 2], isr=[1], **{"min.insync.replicas": "2"})
    harness[1].send_request(produce(b"a", acks=1), 9)
    assert reported_stalls(harness, 11)[-1] == [2]


def test_a_watcher_learns_that_a_stalled_broker_awaits_the_controller() -> None:
    harness, broker = watched()
    harness.wait(260)
    broker.take_messages(bus.Heartbeat)
    broker.run(ProcessStalled(5000))
    [heartbeat] = broker.take_messages(bus.Heartbeat)
    broker.run(WatchersDue())
    assert replica_reports(broker)[-1].awaits_confirmation
    broker.receive(COORDINATOR, bus.HeartbeatReply(broker.core.epoch, heartbeat.nonce, False))
    broker.run(WatchersDue())
    assert not replica_reports(broker)[-1].awaits_confirmation
