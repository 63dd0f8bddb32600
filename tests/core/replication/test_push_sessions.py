"""The leader's streams: which positions it believes, what it pushes, and how much at once."""

from __future__ import annotations

import msgspec
import pytest

from kcluster.basics.limits import LIMITS
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core import traces
from kcluster.core.replication import push_sessions
from kcluster.core.replication.follower_progress import UNKNOWN
from kcluster.core.replication.leader import JOINED_BYTES
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness, batch, produce, produced
from tests.support.core.broker.replicating import (
    add_partition,
    deliver_until,
    intercept,
    replicated,
    stream_of,
    write,
)

VALUE = b"x" * 1000
BATCH_BYTES = len(batch(VALUE))


@pytest.fixture
def credit_for_two_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    limits = msgspec.structs.replace(LIMITS, follower_credit_bytes=2 * BATCH_BYTES)
    monkeypatch.setattr(push_sessions, "LIMITS", limits)


def open_entry(stream: int, *, log_end_offset: int, last_epoch: int = -1) -> bus.OpenStreamEntry:
    return bus.OpenStreamEntry(
        topic_id=TOPIC_ID,
        partition=0,
        stream=stream,
        leader_epoch=0,
        log_end_offset=log_end_offset,
        last_epoch=last_epoch,
        log_start_offset=0,
    )


def known_position(harness: BrokerHarness, follower: int) -> int:
    """Return the log end offset of a follower, as broker 1 knows it."""
    return int(harness[1].replica.leader.followers[follower].log_end)


def pushed_bytes(harness: BrokerHarness) -> int:
    """Return the size of the batches that are under way."""
    return sum(entry.size for push in harness.waiting(bus.Push) for entry in push.entries)


# --- opening a stream -------------------------------------------------------------------------


@pytest.mark.parametrize("log_end_offset", [0, 3])
def test_a_follower_whose_empty_log_lies_outside_the_leaders_has_no_position_yet(
    log_end_offset: int,
) -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    harness.wires.clear()
    leader = harness[1]
    leader.run(write(b"a"), write(b"b"))
    leader.log.advance_log_start(leader.turn, 1)
    leader.receive(2, bus.Open([open_entry(stream_of(harness, 2), log_end_offset=log_end_offset)]))
    [diverge] = harness.waiting(bus.Diverge)
    assert [(entry.epoch, entry.end_offset) for entry in diverge.entries] == [(-1, 1)]
    assert known_position(harness, 2) == UNKNOWN


@pytest.mark.parametrize("has_empty_epoch", [False, True])
def test_a_follower_replaces_a_record_where_the_leader_has_one_of_a_later_epoch(
    has_empty_epoch: bool,
) -> None:
    """REP-2. Both logs have the same length, so only the epochs of their records differ."""
    harness = replicated([1, 2])
    harness[1].run(write(b"a"))
    harness.deliver()
    harness[1].run(write(b"lost"))
    harness.change(leader=2)
    harness[2].run(write(b"b"))
    if has_empty_epoch:
        harness.change(leader=1)
    harness.wires.clear()
    harness.change(leader=2)
    harness.deliver()
    assert harness[1].records() == [b"a", b"b"]


def test_a_late_request_to_open_an_earlier_stream_does_not_delay_a_write() -> None:
    """REP-3."""
    harness = BrokerHarness(2)
    harness.create([1, 2])
    [first_open] = intercept(harness, bus.Open, to=1)
    harness[1].run(first_open, write(b"a"))
    harness.wires.clear()  # The follower misses this push, and opens a new stream at the next one.
    harness[1].run(write(b"b"))
    harness.deliver()
    harness[1].run(first_open)
    harness[1].send_request(produce(b"c"), 9)
    harness.deliver()
    assert produced(harness[1].answer()).base_offset == 2


def test_a_restarted_follower_replicates_before_the_leader_has_heard_of_the_restart() -> None:
    harness = replicated([1, 2])
    stream = stream_of(harness, 2) + 1
    harness[1].receive(2, bus.Open([open_entry(stream, log_end_offset=0)]), epoch=2)
    harness[1].run(write(b"a"))
    harness[1].receive(2, bus.Ack([bus.AckEntry(stream, 1, 0, 0)]), epoch=2)
    assert known_position(harness, 2) == 1


def test_the_streams_take_no_position_from_another_incarnation_than_their_own() -> None:
    """The broker drops such messages before they reach the streams. This is the second check of
    INV-10."""
    harness = replicated([1, 2])
    harness.restart(2)
    harness.deliver()
    harness.change(leader=1)
    harness.wires.clear()
    leader = harness[1]
    outgoing = leader.core.parts.outgoing
    entry = msgspec.structs.replace(open_entry(1, log_end_offset=0), leader_epoch=1)
    outgoing.open(2, 1, entry, leader.replica, leader.turn)
    assert known_position(harness, 2) == UNKNOWN

    harness.wait(1000)
    leader.run(write(b"a"))
    outgoing.on_ack(2, 1, [bus.AckEntry(stream_of(harness, 2), 1, 0, 0)], leader.turn)
    assert known_position(harness, 2) == 0


@pytest.mark.parametrize("membership", [{"isr": [1, 2]}, {"isr": [1], "elr": [2]}])
def test_a_follower_that_may_be_elected_keeps_a_log_that_starts_later_than_the_leaders(
    membership: dict[str, list[int]],
) -> None:
    """If it began again with an empty log, it could lead without the committed records (INV-2)."""
    harness = replicated([1, 2])
    for value in (b"a", b"b", b"c"):
        harness[1].run(write(value))
        harness.deliver()
    follower = harness[2]
    follower.log.advance_log_start(follower.turn, 2)
    harness.change(leader=1, **membership)
    harness[1].run(write(b"d"))
    harness.deliver()
    assert follower.records() == [b"c", b"d"]


# --- acknowledgements -------------------------------------------------------------------------


def test_an_acknowledgement_on_a_replaced_stream_commits_nothing() -> None:
    harness = replicated([1, 2])
    harness[1].run(write(b"a"))
    deliver_until(harness, bus.Ack)
    late_acks = intercept(harness, bus.Ack, to=1)
    harness[1].receive(2, bus.Open([open_entry(stream_of(harness, 2) + 1, log_end_offset=0)]))
    harness[1].run(*late_acks)
    assert harness[1].log.high_watermark == 0


def test_an_acknowledgement_of_more_than_was_pushed_ends_the_stream_and_commits_nothing() -> None:
    harness = replicated([1, 2])
    stream = stream_of(harness, 2)
    harness[1].run(write(b"a"))
    harness[1].receive(2, bus.Ack([bus.AckEntry(stream, 2, 0, 0)]))
    assert harness.waiting(bus.Refuse) == [
        bus.Refuse([bus.RefusedStream(stream, ErrorCode.OFFSET_OUT_OF_RANGE)])
    ]
    harness[1].receive(2, bus.Ack([bus.AckEntry(stream, 1, 0, 0)]))
    assert harness[1].log.high_watermark == 0


def test_a_late_acknowledgement_does_not_take_back_a_later_one() -> None:
    harness = replicated([1, 2, 3])
    for value in (b"a", b"b"):
        harness[1].run(write(value))
    for push in intercept(harness, bus.Push, to=2):
        harness[2].run(push)
    first_ack, *_, last_ack = intercept(harness, bus.Ack, to=1)
    harness[1].run(last_ack, first_ack)
    harness.deliver()
    assert harness[1].log.high_watermark == 2


def test_a_lost_push_is_repeated_although_the_one_before_it_is_acknowledged_later() -> None:
    harness = BrokerHarness(3)
    harness.create([1, 2, 3])
    harness.deliver(lambda source, target, message: 3 in (source, target))
    for value in (b"a", b"b"):
        harness[1].run(write(value))
    first_push, _ = intercept(harness, bus.Push, to=2)
    harness[2].run(first_push)
    harness.kill(3)  # The high watermark stays, so the leader has nothing else to send.
    harness.deliver()
    harness.wait(1100)
    assert harness[2].records() == [b"a", b"b"]


def test_a_lost_high_watermark_is_pushed_again() -> None:
    harness = replicated([1, 2])
    harness[1].run(write(b"a"))
    harness.deliver()
    harness.wait(500, deliver=False)
    assert intercept(harness, bus.Push, to=2)
    assert harness[2].log.high_watermark == 0
    harness.wait(1100)
    assert harness[2].log.high_watermark == 1


def test_writes_stop_waiting_for_a_follower_outside_the_isr_when_its_log_fails() -> None:
    harness = replicated([1, 2], isr=[1])
    [proposal] = harness[1].take_messages(bus.AlterPartition)
    refusal = bus.IsrOutcome(TOPIC_ID, 0, ErrorCode.OPERATION_NOT_ATTEMPTED)
    harness[1].receive(0, bus.PartitionAltered(proposal.request, [refusal]))
    harness[1].send_request(produce(b"a"), 9)
    assert harness[1].answers() == []
    harness[1].receive(2, bus.Ack([bus.AckEntry(stream_of(harness, 2), bus.ABANDONED, -1, -1)]))
    assert produced(harness[1].answer()).error_code == ErrorCode.NONE


# --- closed streams ---------------------------------------------------------------------------


def test_a_follower_that_has_exited_gets_no_pushes_and_its_position_admits_it_to_no_isr() -> None:
    harness = replicated([1, 2])
    leader = harness[1].replica.leader
    assert leader.may_join_isr(leader.followers[2])
    harness.kill(2)
    assert not leader.may_join_isr(leader.followers[2])
    harness[1].run(write(b"b"))
    assert not harness.waiting(bus.Push)


def test_the_first_open_of_a_new_incarnation_closes_all_streams_of_the_old_one() -> None:
    harness = replicated([1, 2])
    add_partition(harness, [1, 2], isr=[1, 2])
    other_leader = harness[1].core.replicas[TopicPartition("orders", 1)].leader
    assert other_leader.may_join_isr(other_leader.followers[2])
    harness[1].receive(2, bus.Open([open_entry(1, log_end_offset=0)]), epoch=2)
    assert not other_leader.may_join_isr(other_leader.followers[2])


def test_a_former_leader_pushes_no_high_watermark_that_was_still_to_be_sent() -> None:
    """By then it may have the high watermark of its successor. A follower that has not heard of the
    election would let consumers read its own, different records up to there."""
    harness = replicated([1, 2, 3])
    harness[1].run(write(b"a"))
    harness.deliver()
    harness.change(leader=2, to=[1])
    harness.wait(600, deliver=False)
    assert not harness.waiting(bus.Push)


@pytest.mark.usefixtures("credit_for_two_batches")
def test_a_former_leader_pushes_no_records_that_were_waiting_for_credit() -> None:
    harness = replicated([1, 2, 3])
    for _ in range(4):
        harness[1].run(write(VALUE))
    harness.wires.clear()
    harness.change(leader=2, to=[1])
    assert not harness.waiting(bus.Push)


# --- what is pushed ---------------------------------------------------------------------------


def test_a_follower_that_is_behind_gets_the_older_records_before_those_of_this_turn() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    [opened] = intercept(harness, bus.Open, to=1)
    harness[1].run(write(b"a"))
    harness[1].run(opened, write(b"b"))
    harness.deliver()
    assert harness[2].records() == [b"a", b"b"]


def test_a_follower_whose_next_records_are_deleted_meanwhile_begins_at_the_log_start() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    leader = harness[1]
    leader.run(write(b"a"), write(b"b"))
    [opened] = intercept(harness, bus.Open, to=1)
    leader.core.handle(opened, leader.turn)
    leader.log.advance_log_start(leader.turn, 1)
    leader.run()
    assert leader.replica.leader.followers[2].stream is None
    harness.deliver()
    assert harness[2].records() == [b"b"]


def test_a_leader_that_finds_damage_while_it_pushes_takes_its_log_offline_at_once() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    harness[1].run(write(b"precious"))
    harness[1].receive(SUPERVISOR, bus.Stop(False))
    harness[1].disk.files[f"orders-0/{0:020}.log"].data[-3] ^= 1
    harness.restart(1, "clean")
    harness.change(leader=1)
    harness.deliver()
    harness[1].run()
    assert harness[1].traced(traces.LogOffline)
    assert harness[2].records() == []


# --- the credit -------------------------------------------------------------------------------


@pytest.mark.usefixtures("credit_for_two_batches")
def test_a_follower_that_acknowledges_nothing_gets_no_more_than_its_credit() -> None:
    harness = replicated([1, 2])
    for _ in range(5):
        harness[1].run(write(VALUE))
    harness.wait(1100, deliver=False)
    assert pushed_bytes(harness) == 2 * BATCH_BYTES


@pytest.mark.usefixtures("credit_for_two_batches")
def test_an_acknowledgement_returns_only_the_credit_of_the_batches_below_it() -> None:
    harness = replicated([1, 2])
    for _ in range(5):
        harness[1].run(write(VALUE))
    first_push, _ = intercept(harness, bus.Push, to=2)
    harness[2].run(first_push)
    harness[1].run(*intercept(harness, bus.Ack, to=1))
    assert pushed_bytes(harness) == BATCH_BYTES


@pytest.mark.usefixtures("credit_for_two_batches")
def test_of_the_batches_of_one_turn_only_the_first_may_exceed_the_credit() -> None:
    harness = replicated([1, 2])
    large = b"x" * (JOINED_BYTES + 1)
    harness[1].run(write(large), write(b"small"))
    assert pushed_bytes(harness) == len(batch(large))
    harness.deliver()
    assert harness[2].records() == [large, b"small"]


@pytest.mark.usefixtures("credit_for_two_batches")
@pytest.mark.parametrize("lost", [bus.Push, bus.Ack])
def test_a_follower_catches_up_when_all_messages_within_its_credit_are_lost(
    lost: type[bus.Message],
) -> None:
    harness = replicated([1, 2])
    for _ in range(5):
        harness[1].run(write(VALUE))
    harness.deliver(lambda source, target, message: isinstance(message, lost))
    for _ in range(11):
        harness.wait(100)
        harness[1].run()  # A busy leader has many turns between two probes.
    assert harness[1].log.high_watermark == 5


@pytest.mark.usefixtures("credit_for_two_batches")
def test_a_follower_catches_up_while_another_one_holds_the_high_watermark_back() -> None:
    harness = replicated([1, 2, 3])
    harness[1].run(*(write(VALUE) for _ in range(5)))
    harness[1].run(*(write(VALUE) for _ in range(5)))
    harness.deliver(lambda source, target, message: target == 3)
    assert harness[2].log.log_end_offset == 10


@pytest.mark.usefixtures("credit_for_two_batches")
def test_a_closed_stream_returns_its_credit_to_the_other_partitions() -> None:
    harness = replicated([1, 2])
    add_partition(harness, [1, 2], isr=[1, 2])
    for _ in range(2):
        harness[1].run(write(VALUE))
    harness.change(leader=-1)
    harness[1].run(write(VALUE, partition=1))
    harness.deliver()
    assert harness[1].core.replicas[TopicPartition("orders", 1)].log.high_watermark == 1


def test_a_follower_gets_no_record_that_the_leader_has_yet_to_store() -> None:
    """REP-1. With `flush.messages=2`, the second record is stored only when it is synced."""
    harness = replicated([1, 2], flush_messages="2")
    harness[1].holds_syncs = True
    harness[1].run(write(b"a"), write(b"b"))
    harness.deliver()
    assert harness[2].records() == [b"a"]
    harness[1].holds_syncs = False
    harness[1].run()
    harness.deliver()
    assert harness[2].records() == [b"a", b"b"]
