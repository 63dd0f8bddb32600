"""Which messages may change a follower's log, and how the follower gets back to a stream."""

from __future__ import annotations

import errno

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.core import traces
from kcluster.core.metadata.records import ConfigChanged
from kcluster.core.replication.follower import IDLE_MS, OPEN_RETRY_MS, StreamRetryDue
from kcluster.core.replication.follower_state import FollowerPhase
from kcluster.core.replication.leader import JOINED_BYTES
from kcluster.core.turn import MessageReceived, SyncCompleted
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from tests.support.core.broker.replicating import (
    add_partition,
    deliver_until,
    intercept,
    replicated,
    stream_of,
    write,
)
from tests.support.core.broker.stage import Stage, batch, values_of

FIRST_SEGMENT = f"orders-0/{0:020}.log"


def with_records(replicas: list[int], *values: bytes, **configs: str) -> Stage:
    """Return a stage on which all replicas have one batch for each value."""
    stage = replicated(replicas, **configs)
    for value in values:
        stage[1].run(write(value))
        stage.deliver()
    return stage


def test_the_broker_with_id_zero_is_followed_and_follows_like_any_other() -> None:
    """The ids begin there with `--first-id 0`."""
    stage = Stage(1)
    stage.start(0)
    stage.create([0, 1])
    stage[0].run(write(b"a"))
    stage.deliver()
    assert stage[1].records() == [b"a"]
    stage.change(leader=1)
    stage[1].run(write(b"b"))
    stage.deliver()
    assert stage[0].records() == [b"a", b"b"]
    assert stage[1].log.high_watermark == 2


# --- messages of other streams (REP-3) --------------------------------------------------------


def test_a_push_of_an_earlier_leader_epoch_is_ignored_although_the_same_broker_leads() -> None:
    stage = replicated([1, 2, 3])
    stage[1].run(write(b"never committed"))
    [late_push] = intercept(stage, bus.Push, to=2)
    stage.wires.clear()
    stage.change(leader=3, to=[1, 3])
    stage.deliver()
    stage.change(leader=1)
    stage.deliver()
    stage[2].run(late_push)
    assert stage[2].records() == stage[1].records() == []


def test_a_diverge_that_arrives_twice_does_not_truncate_the_records_in_between() -> None:
    stage = with_records([1, 2], b"a")
    stage[1].run(write(b"never committed"))
    stage.wires.clear()
    stage.change(leader=2)
    deliver_until(stage, bus.Diverge)
    [diverge] = intercept(stage, bus.Diverge, to=1)
    stage[1].run(diverge)
    stage[2].run(write(b"b"))
    stage.deliver()
    assert stage[2].log.high_watermark == 2
    stage[1].run(diverge)
    assert stage[1].records() == [b"a", b"b"]


def test_a_stream_that_is_accepted_just_when_it_is_given_up_does_not_outlive_its_epoch() -> None:
    stage = Stage(2)
    stage.create([1, 2])
    deliver_until(stage, bus.Push)
    [first_push] = intercept(stage, bus.Push, to=2)
    first_stream = stream_of(stage, 2)
    stage.now_ms += OPEN_RETRY_MS
    stage[2].run(StreamRetryDue(), first_push)
    stage.deliver()
    stage.change(leader=1)
    stage[1].run(write(b"a"))
    stage.deliver()
    stage[2].hears(1, bus.Diverge([bus.DivergeEntry(first_stream, 0, 0)]))
    assert stage[2].records() == [b"a"]


def test_only_the_leader_can_push_on_a_stream_truncate_it_or_refuse_it() -> None:
    stage = with_records([1, 2, 3], b"a")
    stream = stream_of(stage, 2)
    stage[1].run(write(b"b"))
    [push] = intercept(stage, bus.Push, to=2)
    stage[2].hears(3, push.message, *push.payload)
    stage[2].hears(3, bus.Diverge([bus.DivergeEntry(stream, 0, 0)]))
    stage[2].hears(3, bus.Refuse([bus.RefusedStream(stream, ErrorCode.NOT_LEADER_OR_FOLLOWER)]))
    assert stage[2].records() == [b"a"]
    assert stream_of(stage, 2) == stream


def test_a_follower_acknowledges_nothing_before_the_leader_has_compared_their_logs() -> None:
    stage = with_records([1, 2], b"a", b"b")
    stage.change(leader=1)
    assert stage.waiting(bus.Open)
    follower = stage[2]
    assert follower.log.flushed_end < 2
    follower.log.syncs.flush(follower.turn)
    follower.run()
    assert follower.log.flushed_end == 2
    assert not stage.waiting(bus.Ack)


def test_a_stream_that_the_leader_has_closed_is_opened_again_whatever_other_streams_get() -> None:
    stage = replicated([1, 2])
    add_partition(stage, [1, 2], isr=[1, 2])
    stage[1].core.parts.outgoing.close_partition(stage[1].replica.leader)
    stage[1].run(write(b"a"))
    stage.wait(2000)
    stage[1].run(write(b"b", partition=1))
    stage.deliver()
    assert stage[2].records() == []
    stage.wait(IDLE_MS - 1000)
    assert stage[2].records() == [b"a"]


# --- the payload of a push --------------------------------------------------------------------


@pytest.mark.parametrize(("value_bytes", "frames"), [(10, 1), (JOINED_BYTES // 2, 2)])
def test_each_partition_gets_its_own_bytes_of_a_push(value_bytes: int, frames: int) -> None:
    stage = replicated([1, 2])
    add_partition(stage, [1, 2], isr=[1, 2])
    values = [b"0" * value_bytes, b"1" * value_bytes]
    stage[1].run(write(values[0], partition=0), write(values[1], partition=1))
    [push] = intercept(stage, bus.Push, to=2)
    assert len(push.payload) == frames
    stage[2].run(push)
    for partition, value in enumerate(values):
        log = stage[2].core.replicas[TopicPartition("orders", partition)].log
        data, _ = log.read_bytes(0, 1 << 20, log.log_end_offset)
        assert [record.value for record in values_of(data)] == [value]


@pytest.mark.parametrize("kept_bytes", [0, len(batch(b"a"))])
def test_a_push_that_lacks_some_of_its_bytes_appends_nothing(kept_bytes: int) -> None:
    stage = replicated([1, 2])
    stage[1].run(write(b"a"), write(b"b"))
    [push] = intercept(stage, bus.Push, to=2)
    stage[2].hears(1, push.message, bytes(push.payload[0][:kept_bytes]))
    assert stage[2].records() == []


def test_a_follower_asks_again_for_a_damaged_push_without_waiting_for_a_probe() -> None:
    stage = replicated([1, 2])
    stage.wait(1000)  # The timer with which the stream was opened has ended.
    stage[1].run(write(b"a"))
    [push] = intercept(stage, bus.Push, to=2)
    stage[2].hears(1, push.message, bytes(push.payload[0]).replace(b"a", b"b"))
    assert stage[2].records() == []
    stage.wait(400)
    assert stage[2].records() == [b"a"]


# --- truncation -------------------------------------------------------------------------------


def test_a_log_is_not_emptied_when_the_state_of_the_producers_arrives_damaged() -> None:
    stage = with_records([1, 2], b"a")
    stream = stream_of(stage, 2)
    stage[2].hears(1, bus.Diverge([bus.DivergeEntry(stream, -1, 5, producers=b"damaged")]))
    assert stage[2].records() == [b"a"]
    stage.wait(400)
    assert stream_of(stage, 2) > stream


def test_a_log_whose_sync_has_failed_is_not_truncated_in_the_same_turn() -> None:
    stage = with_records([1, 2], b"a", b"b")
    follower = stage[2]
    follower.holds_syncs = True
    follower.log.syncs.flush(follower.turn)
    follower.run()
    [sync] = follower.syncs
    diverge = bus.Diverge([bus.DivergeEntry(stream_of(stage, 2), 0, 1)])
    follower.run(
        SyncCompleted(sync.path, sync.token, errno.EIO), MessageReceived(1, 1, diverge, [])
    )
    assert follower.replica.offline
    assert follower.log.log_end_offset == 2


def test_a_log_that_is_too_damaged_to_be_truncated_goes_offline() -> None:
    stage = replicated([1, 2])
    stage[1].run(write(b"a"), write(b"b"), write(b"c"))
    stage.deliver()
    follower = stage[2]
    follower.log.chain.active.known_positions.clear()
    segment = follower.disk.files[FIRST_SEGMENT].data
    segment[:] = bytes(len(segment))
    follower.hears(1, bus.Diverge([bus.DivergeEntry(stream_of(stage, 2), 0, 2)]))
    assert follower.replica.offline
    assert "orders-0/partition.damage" in follower.disk.files


def test_a_diverge_that_removes_nothing_is_not_answered_at_once() -> None:
    """The leader would send it again, and the two brokers would keep each other busy."""
    stage = with_records([1, 2], b"a")
    stage[2].hears(1, bus.Diverge([bus.DivergeEntry(stream_of(stage, 2), 0, 1)]))
    assert not stage[2].traced(traces.Truncated)
    assert not stage.waiting(bus.Open)
    stage.wait(400)
    assert stage[2].replica.follower.phase is FollowerPhase.STREAMING


def test_a_log_that_has_only_later_epochs_than_the_leader_names_is_truncated_entirely() -> None:
    stage = replicated([1, 2])
    stage[1].run(write(b"epoch 0"))
    stage.wires.clear()
    stage.change(leader=2, to=[2])
    stage[2].run(write(b"epoch 1"))
    stage.change(leader=1)
    stage.deliver()
    assert stage[2].records() == [b"epoch 0"]


# --- the state of the follower's disk ---------------------------------------------------------


def test_a_follower_syncs_its_records_before_it_opens_a_stream_at_their_end() -> None:
    stage = with_records([1, 2], b"a", b"b", b"c")
    stage.dictate(ConfigChanged(2, "orders", "flush.messages", "1"))
    follower = stage[2]
    assert follower.log.acknowledgeable_end < 3
    follower.holds_syncs = True
    refused = bus.RefusedStream(stream_of(stage, 2), ErrorCode.NOT_LEADER_OR_FOLLOWER)
    follower.hears(1, bus.Refuse([refused]))
    assert not stage.waiting(bus.Open)
    follower.end_syncs()
    [opened] = stage.waiting(bus.Open)
    assert opened.entries[0].log_end_offset == 3


def test_a_follower_that_lacks_its_first_segment_stays_damaged_while_the_leader_has_it() -> None:
    stage = with_records([1, 2], b"a", b"b", segment_bytes="14")
    stage[2].disk.remove_durably(FIRST_SEGMENT)
    for _ in range(2):
        stage.restart(2)
        [register] = stage[2].heard(bus.Register)
        assert register.logs[0].has_lost_start
        stage.deliver()
        assert stage[2].replica.follower.phase is FollowerPhase.STREAMING
        assert stage[2].log.has_lost_start


def test_a_follower_without_a_leader_reports_a_failed_log_only_to_the_controller() -> None:
    stage = replicated([1, 2])
    stage.change(leader=-1)
    follower = stage[2]
    follower.core.parts.roles.take_offline(follower.replica, follower.turn, "EIO")
    follower.run()
    assert follower.heard(bus.LogDirFailed)
    assert not follower.heard(bus.Ack)
