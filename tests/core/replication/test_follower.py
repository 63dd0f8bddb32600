"""Which messages may change a follower's log, and how the follower gets back to a stream."""

from __future__ import annotations

import errno

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.core import traces
from kcluster.core.metadata.records import ConfigChanged
from kcluster.core.replication.follower import IDLE_MS, OPEN_RETRY_MS
from kcluster.core.replication.follower_state import FollowerPhase
from kcluster.core.replication.leader import JOINED_BYTES
from kcluster.core.turn import CallDue, MessageReceived, SyncCompleted
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from tests.support.core.broker.harness import BrokerHarness, batch, values_of
from tests.support.core.broker.replicating import (
    add_partition,
    deliver_until,
    intercept,
    replicated,
    stream_of,
    write,
)

FIRST_SEGMENT = f"orders-0/{0:020}.log"


def with_records(replicas: list[int], *values: bytes, **configs: str) -> BrokerHarness:
    """Return a harness in which all replicas have one batch for each value."""
    harness = replicated(replicas, **configs)
    for value in values:
        harness[1].run(write(value))
        harness.deliver()
    return harness


def test_the_broker_with_id_zero_is_followed_and_follows_like_any_other() -> None:
    """The ids begin there with `--first-id 0`."""
    harness = BrokerHarness(1)
    harness.start(0)
    harness.create([0, 1])
    harness[0].run(write(b"a"))
    harness.deliver()
    assert harness[1].records() == [b"a"]
    harness.change(leader=1)
    harness[1].run(write(b"b"))
    harness.deliver()
    assert harness[0].records() == [b"a", b"b"]
    assert harness[1].log.high_watermark == 2


# --- messages of other streams (REP-3) --------------------------------------------------------


def test_a_push_of_an_earlier_leader_epoch_is_ignored_although_the_same_broker_leads() -> None:
    harness = replicated([1, 2, 3])
    harness[1].run(write(b"never committed"))
    [late_push] = intercept(harness, bus.Push, to=2)
    harness.wires.clear()
    harness.change(leader=3, to=[1, 3])
    harness.deliver()
    harness.change(leader=1)
    harness.deliver()
    harness[2].run(late_push)
    assert harness[2].records() == harness[1].records() == []


def test_a_diverge_that_arrives_twice_does_not_truncate_the_records_in_between() -> None:
    harness = with_records([1, 2], b"a")
    harness[1].run(write(b"never committed"))
    harness.wires.clear()
    harness.change(leader=2)
    deliver_until(harness, bus.Diverge)
    [diverge] = intercept(harness, bus.Diverge, to=1)
    harness[1].run(diverge)
    harness[2].run(write(b"b"))
    harness.deliver()
    assert harness[2].log.high_watermark == 2
    harness[1].run(diverge)
    assert harness[1].records() == [b"a", b"b"]


def test_a_stream_that_is_accepted_just_when_it_is_given_up_does_not_outlive_its_epoch() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    deliver_until(harness, bus.Push)
    [first_push] = intercept(harness, bus.Push, to=2)
    first_stream = stream_of(harness, 2)
    harness.now_ms += OPEN_RETRY_MS
    harness[2].run(CallDue(harness[2].core.parts.incoming.retry_opens), first_push)
    harness.deliver()
    harness.change(leader=1)
    harness[1].run(write(b"a"))
    harness.deliver()
    harness[2].receive(1, bus.Diverge([bus.DivergeEntry(first_stream, 0, 0)]))
    assert harness[2].records() == [b"a"]


def test_only_the_leader_can_push_on_a_stream_truncate_it_or_refuse_it() -> None:
    harness = with_records([1, 2, 3], b"a")
    stream = stream_of(harness, 2)
    harness[1].run(write(b"b"))
    [push] = intercept(harness, bus.Push, to=2)
    harness[2].receive(3, push.message, *push.payload)
    harness[2].receive(3, bus.Diverge([bus.DivergeEntry(stream, 0, 0)]))
    harness[2].receive(3, bus.Refuse([bus.RefusedStream(stream, ErrorCode.NOT_LEADER_OR_FOLLOWER)]))
    assert harness[2].records() == [b"a"]
    assert stream_of(harness, 2) == stream


def test_a_follower_acknowledges_nothing_before_the_leader_has_compared_their_logs() -> None:
    harness = with_records([1, 2], b"a", b"b")
    harness.change(leader=1)
    assert harness.waiting(bus.Open)
    follower = harness[2]
    assert follower.log.flushed_end < 2
    follower.log.syncs.flush(follower.turn)
    follower.run()
    assert follower.log.flushed_end == 2
    assert not harness.waiting(bus.Ack)


def test_a_stream_that_the_leader_has_closed_is_opened_again_whatever_other_streams_get() -> None:
    harness = replicated([1, 2])
    add_partition(harness, [1, 2], isr=[1, 2])
    harness[1].core.parts.outgoing.close_partition(harness[1].replica.leader)
    harness[1].run(write(b"a"))
    harness.wait(2000)
    harness[1].run(write(b"b", partition=1))
    harness.deliver()
    assert harness[2].records() == []
    harness.wait(IDLE_MS - 1000)
    assert harness[2].records() == [b"a"]


# --- the payload of a push --------------------------------------------------------------------


@pytest.mark.parametrize(("value_bytes", "frames"), [(10, 1), (JOINED_BYTES // 2, 2)])
def test_each_partition_gets_its_own_bytes_of_a_push(value_bytes: int, frames: int) -> None:
    harness = replicated([1, 2])
    add_partition(harness, [1, 2], isr=[1, 2])
    values = [b"0" * value_bytes, b"1" * value_bytes]
    harness[1].run(write(values[0], partition=0), write(values[1], partition=1))
    [push] = intercept(harness, bus.Push, to=2)
    assert len(push.payload) == frames
    harness[2].run(push)
    for partition, value in enumerate(values):
        log = harness[2].core.replicas[TopicPartition("orders", partition)].log
        data, _ = log.read_bytes(0, 1 << 20, log.log_end_offset)
        assert [record.value for record in values_of(data)] == [value]


@pytest.mark.parametrize("kept_bytes", [0, len(batch(b"a"))])
def test_a_push_that_lacks_some_of_its_bytes_appends_nothing(kept_bytes: int) -> None:
    harness = replicated([1, 2])
    harness[1].run(write(b"a"), write(b"b"))
    [push] = intercept(harness, bus.Push, to=2)
    harness[2].receive(1, push.message, bytes(push.payload[0][:kept_bytes]))
    assert harness[2].records() == []


def test_a_follower_asks_again_for_a_damaged_push_without_waiting_for_a_probe() -> None:
    harness = replicated([1, 2])
    harness.wait(1000)  # The timer with which the stream was opened has ended.
    harness[1].run(write(b"a"))
    [push] = intercept(harness, bus.Push, to=2)
    harness[2].receive(1, push.message, bytes(push.payload[0]).replace(b"a", b"b"))
    assert harness[2].records() == []
    harness.wait(400)
    assert harness[2].records() == [b"a"]


# --- truncation -------------------------------------------------------------------------------


def test_a_log_is_not_emptied_when_the_state_of_the_producers_arrives_damaged() -> None:
    harness = with_records([1, 2], b"a")
    stream = stream_of(harness, 2)
    harness[2].receive(1, bus.Diverge([bus.DivergeEntry(stream, -1, 5, producers=b"damaged")]))
    assert harness[2].records() == [b"a"]
    harness.wait(400)
    assert stream_of(harness, 2) > stream


def test_a_log_whose_sync_has_failed_is_not_truncated_in_the_same_turn() -> None:
    harness = with_records([1, 2], b"a", b"b")
    follower = harness[2]
    follower.holds_syncs = True
    follower.log.syncs.flush(follower.turn)
    follower.run()
    [sync] = follower.syncs
    diverge = bus.Diverge([bus.DivergeEntry(stream_of(harness, 2), 0, 1)])
    follower.run(
        SyncCompleted(sync.path, sync.token, errno.EIO), MessageReceived(1, 1, diverge, [])
    )
    assert follower.replica.offline
    assert follower.log.log_end_offset == 2


def test_a_log_that_is_too_damaged_to_be_truncated_goes_offline() -> None:
    harness = replicated([1, 2])
    harness[1].run(write(b"a"), write(b"b"), write(b"c"))
    harness.deliver()
    follower = harness[2]
    follower.log.chain.active.known_positions.clear()
    segment = follower.disk.files[FIRST_SEGMENT].data
    segment[:] = bytes(len(segment))
    follower.receive(1, bus.Diverge([bus.DivergeEntry(stream_of(harness, 2), 0, 2)]))
    assert follower.replica.offline
    assert "orders-0/partition.damage" in follower.disk.files


def test_a_diverge_that_removes_nothing_is_not_answered_at_once() -> None:
    """The leader would send it again, and the two brokers would keep each other busy."""
    harness = with_records([1, 2], b"a")
    harness[2].receive(1, bus.Diverge([bus.DivergeEntry(stream_of(harness, 2), 0, 1)]))
    assert not harness[2].traced(traces.Truncated)
    assert not harness.waiting(bus.Open)
    harness.wait(400)
    assert harness[2].replica.follower.phase is FollowerPhase.STREAMING


def test_a_log_that_has_only_later_epochs_than_the_leader_names_is_truncated_entirely() -> None:
    harness = replicated([1, 2])
    harness[1].run(write(b"epoch 0"))
    harness.wires.clear()
    harness.change(leader=2, to=[2])
    harness[2].run(write(b"epoch 1"))
    harness.change(leader=1)
    harness.deliver()
    assert harness[2].records() == [b"epoch 0"]


# --- the state of the follower's disk ---------------------------------------------------------


def test_a_follower_syncs_its_records_before_it_opens_a_stream_at_their_end() -> None:
    harness = with_records([1, 2], b"a", b"b", b"c")
    harness.commit_metadata(ConfigChanged(2, "orders", "flush.messages", "1"))
    follower = harness[2]
    assert follower.log.acknowledgeable_end < 3
    follower.holds_syncs = True
    refused = bus.RefusedStream(stream_of(harness, 2), ErrorCode.NOT_LEADER_OR_FOLLOWER)
    follower.receive(1, bus.Refuse([refused]))
    assert not harness.waiting(bus.Open)
    follower.end_syncs()
    [opened] = harness.waiting(bus.Open)
    assert opened.entries[0].log_end_offset == 3


def test_a_follower_that_lacks_its_first_segment_stays_damaged_while_the_leader_has_it() -> None:
    harness = with_records([1, 2], b"a", b"b", segment_bytes="14")
    harness[2].disk.remove_durably(FIRST_SEGMENT)
    for _ in range(2):
        harness.restart(2)
        [register] = harness[2].take_messages(bus.Register)
        assert register.logs[0].has_lost_start
        harness.deliver()
        assert harness[2].replica.follower.phase is FollowerPhase.STREAMING
        assert harness[2].log.has_lost_start


def test_a_follower_without_a_leader_reports_a_failed_log_only_to_the_controller() -> None:
    harness = replicated([1, 2])
    harness.change(leader=-1)
    follower = harness[2]
    follower.core.parts.roles.take_offline(follower.replica, follower.turn, "EIO")
    follower.run()
    assert follower.take_messages(bus.LogDirFailed)
    assert not follower.take_messages(bus.Ack)
