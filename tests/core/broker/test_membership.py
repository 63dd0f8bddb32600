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
from tests.support.core.broker.stage import TOPIC_ID, TP, Member, Stage, produce, produced


def test_registration_is_repeated_until_it_gets_a_response() -> None:
    stage = Stage(0)
    member = stage.members[1] = Member(stage, 1, 1, SimDisk(), "clean")
    member.run()
    assert len(member.heard(bus.Register)) == 1
    stage.wait(450)
    assert len(member.heard(bus.Register)) == 2


def test_a_broker_is_ready_once_it_is_unfenced_and_has_the_metadata() -> None:
    stage = Stage(0)
    member = stage.members[1] = Member(stage, 1, 1, SimDisk(), "clean")
    member.run()
    registered = r.BrokerRegistered(
        broker_id=1, broker_epoch=0, incarnation=1, host="127.0.0.1", port=9091, endpoint="ipc://1"
    )
    member.hears(COORDINATOR, bus.Registered(1, 0, 1), r.encode_all([registered]))
    assert member.heard(bus.Ready) == []
    assert member.heard(bus.Heartbeat)[0].metadata_offset == 1
    member.hears(COORDINATOR, bus.MetadataDelta(1, 2), r.encode_all([r.BrokerUnfenced(1, 0)]))
    assert member.heard(bus.Ready) == [bus.Ready(1, 1)]


def test_requests_that_arrive_before_the_broker_is_ready_get_responses_later() -> None:
    stage = Stage(0)
    member = stage.members[1] = Member(stage, 1, 1, SimDisk(), "clean")
    member.asks(produce(b"a"), 9)
    assert member.answers() == []
    records = [
        r.BrokerRegistered(
            broker_id=1, broker_epoch=0, incarnation=1, host="h", port=1, endpoint="e"
        ),
        r.BrokerUnfenced(1, 0),
    ]
    member.hears(COORDINATOR, bus.Registered(1, 0, 2), r.encode_all(records))
    assert produced(member.answer()).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_a_registration_has_the_ends_of_all_logs() -> None:
    stage = Stage(1)
    stage.create([1])
    stage[1].asks(produce(b"a", b"b"), 9)
    stage.restart(1)
    [register] = stage[1].heard(bus.Register)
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
    stage = Stage(1)
    stage.create([1])
    member = stage[1]
    member.heard(bus.Heartbeat)
    member.run(ProcessStalled(5000))
    [heartbeat] = member.heard(bus.Heartbeat)
    member.asks(produce(b"a"), 9)
    epoch = member.core.epoch
    # An answer to an earlier heartbeat does not count.
    member.hears(COORDINATOR, bus.HeartbeatReply(epoch, heartbeat.nonce - 1, False))
    assert member.answers() == []
    member.hears(COORDINATOR, bus.HeartbeatReply(epoch, heartbeat.nonce, False))
    assert produced(member.answer()).error_code == 0


def test_an_unknown_epoch_makes_it_register_again() -> None:
    stage = Stage(1)
    member = stage[1]
    member.heard(bus.Register)
    member.hears(COORDINATOR, bus.HeartbeatReply(member.core.epoch, 1, True, unknown_epoch=True))
    assert len(member.heard(bus.Register)) == 1


def test_a_broker_that_stood_still_while_it_registered_again_asks_too() -> None:
    stage = Stage(1)
    stage.create([1])
    member = stage[1]
    epoch = member.core.epoch
    member.hears(COORDINATOR, bus.HeartbeatReply(epoch, 1, True, unknown_epoch=True))
    member.run(ProcessStalled(5000))
    member.asks(produce(b"a"), 9)
    assert member.answers() == []
    member.heard(bus.Heartbeat)
    stage.records += [
        r.BrokerRegistered(
            broker_id=1, broker_epoch=9, incarnation=1, host="h", port=1, endpoint="e"
        ),
        r.BrokerUnfenced(1, 9),
    ]
    end = len(stage.records)
    member.hears(COORDINATOR, bus.Registered(1, 9, end), r.encode_all(stage.records))
    assert member.answers() == []
    [heartbeat] = member.heard(bus.Heartbeat)
    member.hears(COORDINATOR, bus.HeartbeatReply(9, heartbeat.nonce, False))
    assert len(member.answers()) == 1


def test_a_heartbeat_shows_that_a_metadata_change_was_lost() -> None:
    stage = Stage(1)
    member = stage[1]
    member.heard(bus.Heartbeat)
    stage.records += [r.FeatureChanged("a", 1), r.FeatureChanged("b", 1)]
    member.hears(COORDINATOR, bus.MetadataDelta(3, 4), r.encode_all(stage.records[3:4]))
    assert member.core.image.features == {}
    assert member.heard(bus.Heartbeat)[0].metadata_offset == 2
    member.hears(COORDINATOR, bus.MetadataDelta(1, 4), r.encode_all(stage.records[1:4]))
    assert member.core.image.features == {"a": 1, "b": 1}


def test_a_controlled_stop_moves_leaders_first_and_leaves_a_marker() -> None:
    stage = Stage(2)
    stage.create([1, 2])
    stage.deliver()
    stage[1].asks(produce(b"a"), 9)
    stage.deliver()
    member = stage[1]
    member.heard(bus.Heartbeat)
    member.hears(SUPERVISOR, bus.Stop(True))
    assert member.heard(bus.Heartbeat)[0].wants_shutdown
    assert not member.core.has_stopped
    member.hears(COORDINATOR, bus.HeartbeatReply(member.core.epoch, 9, False, True))
    assert member.core.has_stopped
    assert ".kafka_cleanshutdown" in member.disk.list("")
    again = stage.restart(1, "clean")
    assert ".kafka_cleanshutdown" not in again.disk.list("")
    assert again.log.high_watermark == 1
    assert again.records() == [b"a"]


def test_a_stopping_leader_takes_writes_until_its_leaderships_are_handed_over() -> None:
    """REP-8."""
    stage = Stage(2)
    stage.create([1, 2])
    member = stage[1]
    member.hears(SUPERVISOR, bus.Stop(controlled=True))
    not_yet = bus.HeartbeatReply(member.core.epoch, nonce=9, is_fenced=False, may_shut_down=False)
    member.hears(COORDINATOR, not_yet)
    member.asks(produce(b"a"), 9)
    stage.deliver()
    assert produced(member.answer()).base_offset == 0


def test_a_clean_stop_waits_for_the_syncs_that_were_under_way_before_it() -> None:
    stage = Stage(1)
    stage.create([1], **{"flush.messages": "1"})
    member = stage[1]
    member.holds_syncs = True
    member.asks(produce(b"a", acks=1), 9)
    assert member.syncs
    member.hears(SUPERVISOR, bus.Stop(False))
    assert ".kafka_cleanshutdown" not in member.disk.list("")
    member.holds_syncs = False
    member.end_syncs()
    assert member.core.has_stopped
    member.disk.lose_power()
    assert stage.restart(1, "clean").records() == [b"a"]


def test_a_controlled_stop_ends_without_a_controller() -> None:
    stage = Stage(1)
    stage[1].hears(SUPERVISOR, bus.Stop(True))
    stage.wait(6000)
    assert stage[1].core.has_stopped


def test_no_marker_is_left_before_the_last_fsync_has_returned() -> None:
    stage = Stage(1)
    stage.create([1])
    stage[1].holds_syncs = True
    stage[1].asks(produce(b"a"), 9)
    stage[1].hears(SUPERVISOR, bus.Stop(False))
    assert stage[1].syncs
    assert not stage[1].core.has_stopped
    stage[1].end_syncs()
    assert stage[1].core.has_stopped


def test_producer_ids_come_in_blocks_and_none_twice() -> None:
    stage = Stage(1)
    member = stage[1]
    producer_ids: list[int] = []

    def ask() -> list[Any]:
        member.asks(InitProducerIdRequest(transactional_id=None), 4)
        return member.heard(bus.AllocateProducerIds)

    [allocation] = ask()
    block = bus.ProducerIdBlock(allocation.request, 1000, 2)
    member.hears(COORDINATOR, block)
    producer_ids.append(member.answer().producer_id)
    assert ask() == []
    producer_ids.append(member.answer().producer_id)
    [allocation] = ask()
    # A repeated message with the first block is ignored.
    member.hears(COORDINATOR, block)
    assert member.answers() == []
    member.hears(COORDINATOR, bus.ProducerIdBlock(allocation.request, 2000, 2))
    producer_ids.append(member.answer().producer_id)
    assert producer_ids == [1000, 1001, 2000]


def test_a_delayed_answer_waits_for_new_metadata_or_its_time_limit() -> None:
    stage = Stage(2)
    stage.create([2, 1])
    stage.kill(2)
    core = stage[1].core
    assert core.context.peers.has_dead_brokers()
    assert core.context.peers.is_dead(2)
    calls: list[str] = []
    is_over = lambda: core.image.partition(TP).leader == 1  # noqa: E731
    core.context.delayed_responses.add(
        stage[1].turn, 50, is_over, lambda turn: calls.append("first")
    )
    stage[1].run()
    assert calls == []
    stage.change(leader=1, isr=[1])
    assert calls == ["first"]
    core.context.delayed_responses.add(
        stage[1].turn, 50, lambda: False, lambda turn: calls.append("second")
    )
    stage[1].run()
    stage.wait(100)
    assert calls == ["first", "second"]


def test_status_names_role_offsets_and_segments() -> None:
    stage = Stage(2)
    stage.create([1, 2])
    stage.deliver()
    stage[1].asks(produce(b"a", acks=1), 9)
    stage[1].bus_messages.clear()
    stage[1].hears(-5, monitoring.DescribeReplicas(3))
    [report] = stage[1].heard(monitoring.Replicas)
    [state] = report.replicas
    assert (state.role, state.log_end_offset, state.high_watermark) == ("leader", 1, 0)
    assert state.is_in_sync
    assert state.segments == [(0, state.size_bytes)]
