"""A broker registers, serves clients, stands still, and shuts down."""

from __future__ import annotations

from typing import Any

from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core.metadata import records as r
from kcluster.core.turn import ProcessStalled
from kcluster.errors import ErrorCode
from kcluster.sim.disk import SimDisk
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from kcluster.wire.messages.init_producer_id import InitProducerIdRequest
from tests.support.core.broker.harness import TOPIC_ID, TP, BrokerHarness, Member, produce, produced


def test_registration_is_repeated_until_it_gets_a_response() -> None:
    harness = BrokerHarness(0)
    member = harness.members[1] = Member(harness, 1, 1, SimDisk(), "clean")
    member.run()
    assert len(member.take_messages(bus.Register)) == 1
    harness.wait(450)
    assert len(member.take_messages(bus.Register)) == 2


def test_a_broker_is_ready_once_it_is_unfenced_and_has_the_metadata() -> None:
    harness = BrokerHarness(0)
    member = harness.members[1] = Member(harness, 1, 1, SimDisk(), "clean")
    member.run()
    registered = r.BrokerRegistered(
        broker_id=1, broker_epoch=0, incarnation=1, host="127.0.0.1", port=9091, endpoint="ipc://1"
    )
    member.receive(COORDINATOR, bus.Registered(1, 0, 1), r.encode_all([registered]))
    assert member.take_messages(bus.Ready) == []
    assert member.take_messages(bus.Heartbeat)[0].metadata_offset == 1
    member.receive(COORDINATOR, bus.MetadataDelta(1, 2), r.encode_all([r.BrokerUnfenced(1, 0)]))
    assert member.take_messages(bus.Ready) == [bus.Ready(1, 1)]


def test_requests_that_arrive_before_the_broker_is_ready_get_responses_later() -> None:
    harness = BrokerHarness(0)
    member = harness.members[1] = Member(harness, 1, 1, SimDisk(), "clean")
    member.send_request(produce(b"a"), 9)
    assert member.answers() == []
    records = [
        r.BrokerRegistered(
            broker_id=1, broker_epoch=0, incarnation=1, host="h", port=1, endpoint="e"
        ),
        r.BrokerUnfenced(1, 0),
    ]
    member.receive(COORDINATOR, bus.Registered(1, 0, 2), r.encode_all(records))
    assert produced(member.answer()).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_a_registration_has_the_ends_of_all_logs() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].send_request(produce(b"a", b"b"), 9)
    harness.restart(1)
    [register] = harness[1].take_messages(bus.Register)
    assert register.logs == [
        bus.LogEnd(
            topic_id=TOPIC_ID,
            partition=0,
            last_epoch=0,
            log_end_offset=2,
            is_damaged=False,
            topic="orders",
        )
    ]
    assert register.restart == "crash"


def test_a_broker_that_stood_still_asks_before_it_serves() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    member = harness[1]
    member.take_messages(bus.Heartbeat)
    member.run(ProcessStalled(5000))
    [heartbeat] = member.take_messages(bus.Heartbeat)
    member.send_request(produce(b"a"), 9)
    epoch = member.core.epoch
    # An answer to an earlier heartbeat does not count.
    member.receive(COORDINATOR, bus.HeartbeatReply(epoch, heartbeat.nonce - 1, False))
    assert member.answers() == []
    member.receive(COORDINATOR, bus.HeartbeatReply(epoch, heartbeat.nonce, False))
    assert produced(member.answer()).error_code == 0


def test_an_unknown_epoch_makes_it_register_again() -> None:
    harness = BrokerHarness(1)
    member = harness[1]
    member.take_messages(bus.Register)
    member.receive(COORDINATOR, bus.HeartbeatReply(member.core.epoch, 1, True, unknown_epoch=True))
    assert len(member.take_messages(bus.Register)) == 1


def test_a_broker_that_stood_still_while_it_registered_again_asks_too() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    member = harness[1]
    epoch = member.core.epoch
    member.receive(COORDINATOR, bus.HeartbeatReply(epoch, 1, True, unknown_epoch=True))
    member.run(ProcessStalled(5000))
    member.send_request(produce(b"a"), 9)
    assert member.answers() == []
    member.take_messages(bus.Heartbeat)
    harness.records += [
        r.BrokerRegistered(
            broker_id=1, broker_epoch=9, incarnation=1, host="h", port=1, endpoint="e"
        ),
        r.BrokerUnfenced(1, 9),
    ]
    end = len(harness.records)
    member.receive(COORDINATOR, bus.Registered(1, 9, end), r.encode_all(harness.records))
    assert member.answers() == []
    [heartbeat] = member.take_messages(bus.Heartbeat)
    member.receive(COORDINATOR, bus.HeartbeatReply(9, heartbeat.nonce, False))
    assert len(member.answers()) == 1


def test_a_heartbeat_shows_that_a_metadata_change_was_lost() -> None:
    harness = BrokerHarness(1)
    member = harness[1]
    member.take_messages(bus.Heartbeat)
    harness.records += [r.FeatureChanged("a", 1), r.FeatureChanged("b", 1)]
    member.receive(COORDINATOR, bus.MetadataDelta(3, 4), r.encode_all(harness.records[3:4]))
    assert member.core.image.features == {}
    assert member.take_messages(bus.Heartbeat)[0].metadata_offset == 2
    member.receive(COORDINATOR, bus.MetadataDelta(1, 4), r.encode_all(harness.records[1:4]))
    assert member.core.image.features == {"a": 1, "b": 1}


def test_a_controlled_stop_moves_leaders_first_and_leaves_a_marker() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    harness.deliver()
    harness[1].send_request(produce(b"a"), 9)
    harness.deliver()
    member = harness[1]
    member.take_messages(bus.Heartbeat)
    member.receive(SUPERVISOR, bus.Stop(True))
    assert member.take_messages(bus.Heartbeat)[0].wants_shutdown
    assert not member.core.has_stopped
    member.receive(COORDINATOR, bus.HeartbeatReply(member.core.epoch, 9, False, True))
    assert member.core.has_stopped
    assert ".kafka_cleanshutdown" in member.disk.list("")
    again = harness.restart(1, "clean")
    assert ".kafka_cleanshutdown" not in again.disk.list("")
    assert again.log.high_watermark == 1
    assert again.records() == [b"a"]


def test_a_stopping_leader_takes_writes_until_its_leaderships_are_handed_over() -> None:
    """REP-8."""
    harness = BrokerHarness(2)
    harness.create([1, 2])
    member = harness[1]
    member.receive(SUPERVISOR, bus.Stop(controlled=True))
    not_yet = bus.HeartbeatReply(member.core.epoch, nonce=9, is_fenced=False, may_shut_down=False)
    member.receive(COORDINATOR, not_yet)
    member.send_request(produce(b"a"), 9)
    harness.deliver()
    assert produced(member.answer()).base_offset == 0


def test_a_clean_stop_waits_for_the_syncs_that_were_under_way_before_it() -> None:
    harness = BrokerHarness(1)
    harness.create([1], **{"flush.messages": "1"})
    member = harness[1]
    member.holds_syncs = True
    member.send_request(produce(b"a", acks=1), 9)
    assert member.syncs
    member.receive(SUPERVISOR, bus.Stop(False))
    assert ".kafka_cleanshutdown" not in member.disk.list("")
    member.holds_syncs = False
    member.end_syncs()
    assert member.core.has_stopped
    member.disk.lose_power()
    assert harness.restart(1, "clean").records() == [b"a"]


def test_a_controlled_stop_ends_without_a_controller() -> None:
    harness = BrokerHarness(1)
    harness[1].receive(SUPERVISOR, bus.Stop(True))
    harness.wait(6000)
    assert harness[1].core.has_stopped


def test_no_marker_is_left_before_the_last_fsync_has_returned() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].holds_syncs = True
    harness[1].send_request(produce(b"a"), 9)
    harness[1].receive(SUPERVISOR, bus.Stop(False))
    assert harness[1].syncs
    assert not harness[1].core.has_stopped
    harness[1].end_syncs()
    assert harness[1].core.has_stopped


def test_producer_ids_come_in_blocks_and_none_twice() -> None:
    harness = BrokerHarness(1)
    member = harness[1]
    producer_ids: list[int] = []

    def ask() -> list[Any]:
        member.send_request(InitProducerIdRequest(transactional_id=None), 4)
        return member.take_messages(bus.AllocateProducerIds)

    [allocation] = ask()
    block = bus.ProducerIdBlock(allocation.request, 1000, 2)
    member.receive(COORDINATOR, block)
    producer_ids.append(member.answer().producer_id)
    assert ask() == []
    producer_ids.append(member.answer().producer_id)
    [allocation] = ask()
    # A repeated message with the first block is ignored.
    member.receive(COORDINATOR, block)
    assert member.answers() == []
    member.receive(COORDINATOR, bus.ProducerIdBlock(allocation.request, 2000, 2))
    producer_ids.append(member.answer().producer_id)
    assert producer_ids == [1000, 1001, 2000]


def test_a_delayed_answer_waits_for_new_metadata_or_its_time_limit() -> None:
    harness = BrokerHarness(2)
    harness.create([2, 1])
    harness.kill(2)
    core = harness[1].core
    assert core.context.peers.has_dead_brokers()
    assert core.context.peers.is_dead(2)
    calls: list[str] = []
    is_over = lambda: core.image.partition(TP).leader == 1  # noqa: E731
    core.context.delayed_responses.add(
        harness[1].turn, 50, is_over, lambda turn: calls.append("first")
    )
    harness[1].run()
    assert calls == []
    harness.change(leader=1, isr=[1])
    assert calls == ["first"]
    core.context.delayed_responses.add(
        harness[1].turn, 50, lambda: False, lambda turn: calls.append("second")
    )
    harness[1].run()
    harness.wait(100)
    assert calls == ["first", "second"]


def test_status_names_role_offsets_and_segments() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    harness.deliver()
    harness[1].send_request(produce(b"a", acks=1), 9)
    harness[1].bus_messages.clear()
    harness[1].receive(-5, monitoring.DescribeReplicas(3))
    [report] = harness[1].take_messages(monitoring.Replicas)
    [state] = report.replicas
    assert (state.role, state.log_end_offset, state.high_watermark) == ("leader", 1, 0)
    assert state.is_in_sync
    assert state.segments == [(0, state.size_bytes)]
