"""Replication with lost, repeated and late messages, restarts, truncation and damage."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.partitions import LogHistory
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core import traces
from kcluster.core.broker.periodic_tasks import RetentionDue, TaskDue
from kcluster.core.log.checkpoints import RECOVERY_POINTS
from kcluster.core.metadata import records as r
from kcluster.core.replication.follower_state import FollowerPhase
from kcluster.core.turn import MessageReceived, Request, Sync, SyncCompleted
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import request_frame
from kcluster.wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from kcluster.wire.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from kcluster.wire.records.batches import Record, build_batch
from tests.support.core.broker.harness import (
    TOPIC_ID,
    BrokerHarness,
    Member,
    fetch,
    fetched,
    produce,
    produced,
)
from tests.support.core.broker.trimming import trim

HISTORY = LogHistory(cluster_id="", last_restore=0)
"""The metadata of a harness has no cluster id."""


def trio(**settings: str) -> BrokerHarness:
    harness = BrokerHarness(3, **settings)
    harness.create([1, 2, 3], min_insync_replicas="2")
    harness.deliver()
    return harness


def latest(member: Any) -> Any:
    request = ListOffsetsRequest(
        replica_id=-1,
        topics=[
            ListOffsetsTopic(
                name="orders", partitions=[ListOffsetsPartition(partition_index=0, timestamp=-1)]
            )
        ],
    )
    member.send_request(request, 7)
    return member.answer().topics[0].partitions[0]


def write(harness: BrokerHarness, leader: int, *values: bytes) -> None:
    harness[leader].send_request(produce(*values), 9)


def test_a_lost_push_is_noticed_by_the_gap_before_the_next_one() -> None:
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver(lambda source, target, m: isinstance(m, bus.Push) and target == 2)
    write(harness, 1, b"b")
    harness.deliver()
    assert harness[2].records() == [b"a", b"b"]
    assert [produced(response).error_code for response in harness[1].answers()] == [0, 0]


def test_a_lost_last_push_is_noticed_by_a_probe() -> None:
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver(lambda source, target, m: isinstance(m, bus.Push))
    assert harness[1].answers() == []
    harness.wait(2000)
    assert produced(harness[1].answer()).error_code == 0


def test_a_lost_acknowledgement_is_repeated_after_a_probe() -> None:
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver(lambda source, target, m: isinstance(m, bus.Ack))
    harness.wait(2000)
    assert produced(harness[1].answer()).error_code == 0


def test_a_lost_open_is_repeated() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    harness.deliver(lambda source, target, m: isinstance(m, bus.Open))
    write(harness, 1, b"a")
    harness.wait(1500)
    assert produced(harness[1].answer()).error_code == 0


@pytest.mark.parametrize("push_ms", [600, 3000])
def test_a_follower_catches_up_when_the_first_push_takes_longer_than_its_patience(
    push_ms: int,
) -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    write(harness, 1, b"backlog")
    harness.deliver_one(0)  # The leader gets the `Open`, and pushes the backlog into a slow link.
    on_slow_link = harness.wires
    harness.wires = []
    for _ in range(push_ms // 100):
        harness.wait(100, deliver=False)
        while harness.wires:
            wire = harness.wires.pop(0)
            if wire[1] == 1:
                harness._pass_on(*wire, None)
            else:
                on_slow_link.append(wire)
    harness._pass_on(*on_slow_link[0], None)
    assert harness[2].records() == [b"backlog"]
    assert len([payload for _, _, _, payload in on_slow_link if payload]) == 1


def test_a_lost_response_to_open_is_made_up_for() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    harness.deliver(lambda source, target, m: isinstance(m, bus.Push))
    harness.wait(2000)
    assert harness[2].replica.follower.phase is FollowerPhase.STREAMING


def test_a_follower_truncates_although_the_first_diverge_is_lost() -> None:
    harness = trio()
    write(harness, 1, b"only on broker 1")
    harness.wires.clear()
    harness.change(leader=2)
    write(harness, 2, b"a")
    harness.deliver(lambda source, target, m: isinstance(m, bus.Diverge))
    assert harness[1].records() == [b"only on broker 1"]
    harness.wait(3000)
    assert harness[1].records() == [b"a"]


def test_messages_that_come_twice_change_nothing() -> None:
    harness = trio()
    for value in (b"a", b"b", b"c"):
        write(harness, 1, value)
        while harness.wires:
            wire = harness.wires.pop(0)
            harness._pass_on(*wire, None)
            harness._pass_on(*wire, None)
    for id in (1, 2, 3):
        assert harness[id].records() == [b"a", b"b", b"c"]
    assert len(harness[1].answers()) == 3


def test_messages_in_reverse_order_end_in_the_same_log() -> None:
    harness = trio()
    for value in (b"a", b"b", b"c", b"d"):
        write(harness, 1, value)
    harness.wires.reverse()
    harness.deliver()
    harness.wait(2000)
    for id in (1, 2, 3):
        assert harness[id].records() == [b"a", b"b", b"c", b"d"]


def test_an_idle_cluster_sends_no_replication_messages() -> None:
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver()
    harness.wait(1000)
    count = 0

    def counting(source: int, target: int, message: bus.Message) -> bool:
        nonlocal count
        count += 1
        return False

    for _ in range(4):
        harness.wait(1000, deliver=False)
        harness.deliver(counting)
    # In five seconds, each of the two followers reports its position only once.
    assert count <= 4


def test_a_follower_behind_is_fed_from_the_file_within_its_credit() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    harness.wires.clear()
    blob = b"x" * 500_000
    for _ in range(20):
        write(harness, 1, blob)
    unacknowledged = 0

    def watch(source: int, target: int, message: bus.Message) -> bool:
        nonlocal unacknowledged
        peer = harness[1].core.parts.outgoing.peers.get(2)
        if peer is not None:
            unacknowledged = max(unacknowledged, peer.unacknowledged_bytes)
        return False

    harness.deliver(watch)
    harness.wait(1000)
    harness.deliver(watch)
    assert harness[2].records() == [blob] * 20
    assert unacknowledged <= (4 << 20)
    assert harness[1].core.parts.outgoing.peers[2].unacknowledged_bytes == 0


def test_a_follower_that_lags_leaves_the_isr_only_when_the_controller_says_so() -> None:
    harness = trio(replica_lag_time_max_ms="1000")
    drop = lambda source, target, m: 3 in (source, target)  # noqa: E731
    harness.deliver(drop)
    for _ in range(4):
        write(harness, 1, b"a")
        harness.deliver(drop)
        harness.wait(500, deliver=False)
        harness.deliver(drop)
    [change, *_] = harness[1].take_messages(bus.AlterPartition)
    assert sorted(change.changes[0].isr) == [1, 2]
    leader = harness[1].replica.leader
    # Until the controller agrees, the high watermark waits for broker 3 (INV-4).
    assert leader.maximal_isr == {1, 2, 3}
    assert harness[1].log.high_watermark == 0
    outcome = bus.IsrOutcome(
        topic_id=TOPIC_ID, partition=0, error=0, leader_epoch=0, partition_epoch=1, isr=[1, 2]
    )
    harness[1].receive(0, bus.PartitionAltered(change.request, [outcome]))
    assert harness[1].log.high_watermark == 4
    assert leader.maximal_isr == {1, 2}


def test_a_refused_change_is_rolled_back() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    harness.deliver()
    [change] = harness[1].take_messages(bus.AlterPartition)
    leader = harness[1].replica.leader
    assert leader.maximal_isr == {1, 2}
    refusal = bus.IsrOutcome(TOPIC_ID, 0, ErrorCode.INELIGIBLE_REPLICA)
    harness[1].receive(0, bus.PartitionAltered(change.request, [refusal]))
    assert leader.maximal_isr == {1}
    assert harness[1].traced(traces.IsrRefused)


def test_an_unclear_answer_leaves_the_proposal_standing() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    harness.deliver()
    [change] = harness[1].take_messages(bus.AlterPartition)
    refusal = bus.IsrOutcome(TOPIC_ID, 0, ErrorCode.INVALID_UPDATE_VERSION)
    harness[1].receive(0, bus.PartitionAltered(change.request, [refusal]))
    # An earlier copy of the proposal may have been granted, so the high watermark still waits for
    # broker 2.
    assert harness[1].replica.leader.maximal_isr == {1, 2}


def test_a_follower_outside_the_isr_joins_with_the_epoch_of_its_own_incarnation() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    harness.deliver()
    [change] = harness[1].take_messages(bus.AlterPartition)
    image = harness[1].core.image
    assert change.changes[0].isr == [1, 2]
    assert change.changes[0].isr_broker_epochs == [
        image.brokers[1].broker_epoch,
        image.brokers[2].broker_epoch,
    ]
    # Without an answer, the same proposal is sent again.
    harness.wait(1600)
    again = harness[1].take_messages(bus.AlterPartition)
    assert again and again[0].changes == change.changes


def test_a_new_leader_truncates_the_old_one_by_epochs() -> None:
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver()
    # Only the leader has this record.
    write(harness, 1, b"lost")
    harness.wires.clear()
    harness.change(leader=2, isr=[1, 2, 3])
    harness.deliver()
    write(harness, 2, b"b")
    harness.deliver()
    for id in (1, 2, 3):
        assert harness[id].records() == [b"a", b"b"]
    assert harness[1].traced(traces.Truncated)


def test_a_follower_truncates_only_the_records_that_its_leader_lacks() -> None:
    """The first record is above the high watermarks of both brokers (INV-8)."""
    harness = trio()
    harness.kill(3)
    write(harness, 1, b"on both")
    harness.deliver()
    write(harness, 1, b"lost")
    harness.wires.clear()
    harness.change(leader=2)
    harness.deliver(lambda source, target, m: isinstance(m, bus.Push))
    assert harness[1].records() == [b"on both"]


def test_a_follower_that_led_an_empty_epoch_goes_on_after_its_last_record() -> None:
    """It names the epoch of its last record, and not the last epoch that it knows (INV-3)."""
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver()
    harness.change(leader=2)
    harness.change(leader=3)
    write(harness, 3, b"b")
    harness.deliver()
    assert produced(harness[3].answer()).base_offset == 1
    assert harness[2].records() == [b"a", b"b"]


def test_truncation_is_a_dialogue_over_several_epochs() -> None:
    """Two logs that diverged in several epochs agree on their last common one (KIP-279)."""
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1, 2])
    harness.deliver()
    write(harness, 1, b"0")
    harness.deliver()
    # Epochs 1 and 3 are led by broker 1 alone, 2 and 4 by broker 2 alone, after unclean elections.
    for leader in (1, 2, 1, 2):
        harness.change(leader=leader, isr=[leader], recovering=True, to=[leader])
        harness[leader].send_request(produce(b"%d" % leader, acks=1), 9)
        harness.wires.clear()
    harness.send_metadata(1)
    harness.wait(2000)
    assert harness[1].records() == harness[2].records()
    assert harness[1].log.end_offset_for_epoch(4) == harness[2].log.end_offset_for_epoch(4)


def test_a_new_leader_knows_no_latest_offset_before_its_epochs_start_is_committed() -> None:
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver()
    # The leader has committed the record, but the followers do not know it yet.
    harness.kill(1)
    harness.change(leader=2, isr=[2, 3], to=[2])
    assert latest(harness[2]).error_code == ErrorCode.OFFSET_NOT_AVAILABLE
    harness.send_metadata(3)
    harness.deliver()
    response = latest(harness[2])
    assert (response.error_code, response.offset) == (0, 1)


def test_a_follower_that_knows_a_newer_epoch_than_its_leader_waits() -> None:
    harness = trio()
    harness.change(leader=2, isr=[2, 3], to=[3])
    harness.deliver(lambda source, target, m: target == 1)
    assert not harness.waiting(bus.Refuse)
    harness.send_metadata(2)
    harness.deliver(lambda source, target, m: 1 in (source, target))
    assert harness[3].replica.follower.phase is FollowerPhase.STREAMING


def test_an_old_leader_cannot_commit() -> None:
    harness = trio()
    harness.change(leader=2, isr=[1, 2, 3], to=[2, 3])
    harness.deliver()
    write(harness, 1, b"zombie")
    harness.deliver()
    assert harness[1].answers() == []
    assert harness[1].log.high_watermark == 0
    assert harness[2].records() == harness[3].records() == []


@pytest.mark.parametrize("offset", [0, 1])
def test_a_fetch_is_fenced_before_the_new_epoch_has_a_record(offset: int) -> None:
    """The second fetch would take the fast path at offset 0, and wait at offset 1 (INV-7)."""
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver()
    harness[1].answer()
    harness[1].send_request(fetch(0, current_leader_epoch=0), 12)
    assert fetched(harness[1].answer()).records
    harness.change(leader=1)
    harness[1].send_request(fetch(offset, current_leader_epoch=0), 12)
    assert fetched(harness[1].answer()).error_code == ErrorCode.FENCED_LEADER_EPOCH


def test_a_client_with_an_older_epoch_is_not_told_where_to_truncate() -> None:
    harness = trio()
    harness.change(leader=1)
    partition = OffsetForLeaderPartition(current_leader_epoch=0, leader_epoch=0)
    topic = OffsetForLeaderTopic(topic="orders", partitions=[partition])
    harness[1].send_request(OffsetForLeaderEpochRequest(topics=[topic]), 4)
    [part] = harness[1].answer().topics[0].partitions
    assert part.error_code == ErrorCode.FENCED_LEADER_EPOCH


def test_messages_of_ended_incarnations_are_ignored() -> None:
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver(lambda source, target, m: isinstance(m, bus.Ack) or target == 3)
    harness[1].receive(SUPERVISOR, bus.Died(2, 1))
    # The message was sent before the process ended, and is delivered afterwards.
    stream = 2
    ack = bus.Ack([bus.AckEntry(stream, 1, 0, 0)])
    harness[1].receive(2, ack, epoch=1)
    assert harness[1].log.high_watermark == 0


@pytest.mark.parametrize("follower", ["running", "killed", "restarted"])
def test_a_late_open_commits_a_record_only_if_its_incarnation_still_runs(follower: str) -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    write(harness, 1, b"a")
    harness.deliver(lambda source, target, m: isinstance(m, bus.Ack))
    harness.change(leader=1)
    assert produced(harness[1].answer()).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    [late_open] = harness.waiting(bus.Open)
    if follower == "killed":
        harness.kill(2)
    elif follower == "restarted":
        harness.restart(2, "lossy")
    harness[1].receive(2, late_open, epoch=1)
    harness[1].send_request(fetch(0, max_wait_ms=0), 12)
    assert bool(fetched(harness[1].answer()).records) == (follower == "running")


def test_a_follower_is_not_proposed_by_an_open_that_waited_while_it_restarted() -> None:
    """The leader learns of its epoch and of the new incarnation at the same time (INV-10)."""
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    harness.wires.clear()
    harness.change(leader=1, to=[2])
    harness.deliver()
    harness.restart(2, "lossy")
    assert harness[1].take_messages(bus.AlterPartition) == []
    harness.deliver()
    assert harness[1].take_messages(bus.AlterPartition)


def test_a_broker_that_comes_back_catches_up_and_joins_again() -> None:
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver()
    disk = harness[3].disk
    harness.kill(3)
    harness.change(isr=[1, 2])
    write(harness, 1, b"b")
    harness.deliver()
    assert len(harness[1].answers()) == 2
    harness[1].take_messages(bus.AlterPartition)
    harness.start(3, incarnation=2, disk=disk, restart="crash")
    harness.deliver()
    [change] = harness[1].take_messages(bus.AlterPartition)
    assert sorted(change.changes[0].isr) == [1, 2, 3]
    assert harness[3].records() == [b"a", b"b"]


def test_a_crashed_follower_opens_where_its_log_ends() -> None:
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver()
    harness.restart(3)
    harness.deliver()
    write(harness, 1, b"b")
    harness.deliver()
    assert harness[3].records() == [b"a", b"b"]
    assert [produced(response).error_code for response in harness[1].answers()] == [0, 0]


def test_a_follower_below_the_log_start_begins_there() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    harness.wires.clear()
    for value in (b"a", b"b", b"c"):
        write(harness, 1, value)
    member = harness[1]
    member.log.advance_log_start(member.turn, 2)
    member.run()
    harness.wait(1000)
    assert harness[2].log.log_start_offset == 2
    assert harness[2].records() == [b"c"]
    assert harness[2].traced(traces.LogReset) == [traces.LogReset(*harness[2].replica.tp, 0, 2)]
    assert not harness[2].traced(traces.Truncated)


@pytest.mark.parametrize(
    ("leader_start", "kind"),
    [(0, traces.LogReset), (1, traces.Truncated), (2, traces.Truncated), (3, traces.LogReset)],
)
def test_an_emptied_log_has_diverged_only_if_the_leaders_log_starts_within_it(
    leader_start: int, kind: type[traces.Trace]
) -> None:
    harness = trio()
    for value in (b"a", b"b", b"c"):
        write(harness, 1, value)
    harness.wait(1000)
    follower = harness[2]
    follower.log.advance_log_start(follower.turn, 1)
    harness.change(recovering=True)
    harness.deliver()
    follower.traces.clear()
    entry = bus.DivergeEntry(follower.replica.follower.stream, -1, leader_start)
    follower.receive(1, bus.Diverge([entry]))
    loses_committed_records = leader_start < 3
    expected = [traces.Warned, kind] if loses_committed_records else [kind]
    assert [type(trace) for trace in follower.traces] == expected


def test_a_log_that_begins_afresh_has_its_high_watermark_there() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    follower = harness[2]
    follower.replica.truncate_to_leader(follower.turn, bus.DivergeEntry(1, -1, 7))
    log = follower.log
    assert (log.log_start_offset, log.high_watermark, log.log_end_offset) == (7, 7, 7)


def send(harness: BrokerHarness, sequence: int, *values: bytes) -> None:
    """Produce to broker 1 as the idempotent producer 7."""
    records = [Record(value) for value in values]
    data = build_batch(records, producer_id=7, producer_epoch=0, base_sequence=sequence)
    harness[1].send_request(produce(data=data), 9)


def sequences(member: Member) -> list[tuple[int, int]]:
    """(first sequence, base offset) of the batches that the log knows of producer 7."""
    last_batches = member.log.producers.last_batches().get(7)
    return [(batch[0], batch[2]) for batch in last_batches[1]] if last_batches else []


def test_a_follower_that_begins_at_the_log_start_knows_the_batches_before_it() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    harness.wires.clear()
    for n in range(4):
        send(harness, n, b"%d" % n)
    send(harness, 4, b"4", b"5")
    member = harness[1]
    # The log start may lie in the middle of a batch, which is pushed as a whole.
    member.log.advance_log_start(member.turn, 5)
    member.run()
    harness.wait(1000)
    assert harness[2].log.log_start_offset == 5
    assert sequences(harness[2]) == [(n, n) for n in range(5)]
    harness.restart(2)
    harness.deliver()
    assert sequences(harness[2]) == [(n, n) for n in range(5)]


def test_a_new_leader_takes_no_batch_for_a_duplicate_that_it_has_not_copied() -> None:
    """It began at its leader's log start, with the producers' state at that offset (INV-14)."""
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    send(harness, 0, b"deleted")
    send(harness, 1, b"not copied")
    harness[1].send_request(trim(1), 2)
    harness.deliver(lambda source, target, m: isinstance(m, bus.Push))
    harness.change(leader=2, isr=[2])
    repeated = build_batch(
        [Record(b"not copied")], producer_id=7, producer_epoch=0, base_sequence=1
    )
    harness[2].send_request(produce(data=repeated), 9)
    assert produced(harness[2].answer()).base_offset == 1
    assert harness[2].records() == [b"not copied"]


def test_retention_of_all_records_makes_no_follower_forget_their_producers() -> None:
    harness = trio()
    send(harness, 0, b"a")
    harness.deliver()
    harness.change(leader=2, leader_epoch=1)
    harness.deliver()
    leader = harness[2]
    assert leader.log.high_watermark == 1
    leader.log.roll(leader.turn)
    leader.log.advance_log_start(leader.turn, 1)
    leader.run()
    # The last record belongs to an epoch that the leader no longer has.
    harness.restart(3, "clean")
    harness.wait(1000)
    assert harness[3].log.log_start_offset == harness[3].log.log_end_offset == 1
    assert sequences(harness[3]) == sequences(leader) == [(0, 0)]


def test_retention_is_the_leaders_and_followers_go_by_its_log_start() -> None:
    """Seed 800186: a follower whose clock was ahead deleted records that its leader had."""
    harness = trio(log_retention_bytes="0")
    send(harness, 0, b"a")
    harness.deliver()
    harness.wait(1000)
    harness[2].run(RetentionDue())
    assert harness[2].log.high_watermark == 1
    assert harness[2].log.log_start_offset == 0
    harness[1].run(RetentionDue())
    assert harness[1].log.log_start_offset == 1
    harness.wait(1000)
    assert [harness[n].log.log_start_offset for n in (1, 2, 3)] == [1, 1, 1]


def test_a_follower_begins_with_the_batch_that_the_log_start_lies_in() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    harness.wires.clear()
    write(harness, 1, b"a")
    write(harness, 1, b"b", b"c", b"d")
    member = harness[1]
    member.log.advance_log_start(member.turn, 2)
    member.run()
    harness.wait(1000)
    assert harness[2].records() == [b"b", b"c", b"d"]
    assert harness[2].log.log_end_offset == 4
    write(harness, 1, b"e")
    harness.wait(1000)
    assert harness[2].log.log_end_offset == 5
    assert harness[2].log.log_start_offset == 2


def test_a_damaged_push_does_not_move_an_empty_log_below_its_position() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    write(harness, 1, b"a")
    write(harness, 1, b"b", b"c", b"d")
    leader = harness[1]
    follower = harness[2]
    leader.log.advance_log_start(leader.turn, 2)
    leader.run()
    while not harness.waiting(bus.Push):
        assert harness.wires
        harness.deliver_one(0)
    [payload] = [payload for *_, payload in harness.wires if payload]
    payload[0] = payload[0][:-1] + bytes([payload[0][-1] ^ 1])
    harness.deliver()
    [warning] = follower.traced(traces.Warned)
    assert "wrong CRC" in warning.text
    assert follower.log.log_end_offset == leader.replica.leader.followers[2].log_end == 2
    harness.wait(1000)
    assert follower.records() == [b"b", b"c", b"d"]


def test_a_follower_that_lost_its_first_segment_to_a_power_cut_starts_afresh() -> None:
    harness = trio()
    for value in (b"a", b"b"):
        write(harness, 1, value)
        harness.deliver()
    follower = harness[2]
    follower.log.roll(follower.turn)
    follower.run()
    write(harness, 1, b"c")
    harness.deliver()
    # Without a sync, the disk may keep file names in any order.
    first = f"orders-0/{0:020}"
    for path in [path for path in follower.disk.files if path.startswith(first)]:
        del follower.disk.files[path]
    harness.change(isr=[1, 3])
    harness.restart(2, "lossy")
    harness.deliver()
    harness.wait(1000)
    # This incarnation is proposed for the ISR, so none of its records may be deleted.
    leader = harness[1].replica.leader
    assert leader is not None and leader.maximal_isr == {1, 2, 3}
    assert harness[2].log.log_start_offset == 2
    harness.change(isr=[1, 3])
    harness.wait(1000)
    assert harness[2].log.log_start_offset == 0
    assert harness[2].records() == [b"a", b"b", b"c"]


def test_after_a_power_cut_only_what_was_synced_counts_as_committed() -> None:
    """Seed 901261: truncated records came back after a power failure, below the high watermark
    that was checkpointed since."""
    harness = trio()
    write(harness, 1, b"a", b"b")
    harness.deliver()
    harness.wait(1000)
    follower = harness[2]
    assert follower.log.high_watermark == 2
    follower.run(TaskDue(follower.core.parts.periodic_tasks._checkpoint_watermarks))
    harness.restart(2, "lossy")
    assert (harness[2].log.high_watermark, harness[2].log.log_end_offset) == (0, 2)
    harness.wait(1000)
    harness.deliver()
    assert harness[2].log.high_watermark == 2
    # Records that are truncated before the next checkpoint do not count as lost.
    harness.restart(2, "lossy")
    follower = harness[2]
    follower.log.truncate_to(follower.turn, 1)
    follower.run()
    harness.restart(2)
    assert not harness[2].replica.offline


def test_a_power_cut_that_takes_only_unsynced_records_is_not_reported_as_damage() -> None:
    """The checkpointed recovery point covers only what is synced (INV-18)."""
    harness = BrokerHarness(1, log_flush_offset_checkpoint_interval_ms="100")
    harness.create([1], flush_messages="2")
    write(harness, 1, b"a", b"b")
    write(harness, 1, b"unsynced")
    harness.wait(100)
    disk = harness[1].disk
    disk.write_durably(RECOVERY_POINTS, bytes(disk.files[RECOVERY_POINTS].data))
    disk.lose_power()
    assert harness.restart(1, "lossy").records() == [b"a", b"b"]
    [register] = harness[1].take_messages(bus.Register)
    assert not register.logs[0].is_damaged


def test_an_eligible_leader_keeps_a_log_that_begins_behind_its_leader_s() -> None:
    harness = trio()
    for value in (b"a", b"b", b"c"):
        write(harness, 1, value)
        harness.deliver()
    follower = harness[2]
    follower.log.advance_log_start(follower.turn, 2)
    follower.run()
    # In a new leader epoch, the leader has not yet proposed to add the follower to the ISR.
    harness.change(leader=1, isr=[1], elr=[2, 3])
    harness.restart(2)
    harness.deliver()
    harness.wait(1000)
    # The replica must keep all committed records. It would lose them if its log were emptied.
    assert harness[2].log.log_start_offset == 2
    assert harness[2].log.log_end_offset == 3


def test_a_failed_write_takes_the_partition_offline_and_no_record_is_pushed() -> None:
    harness = trio()
    [path] = [
        path
        for path in harness[1].disk.files
        if path.startswith("orders-0/") and path.endswith(".log")
    ] or ["orders-0/00000000000000000000.log"]
    harness[1].disk.fail_next[path] = 5
    write(harness, 1, b"a")
    assert produced(harness[1].answer()).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert not [push for push in harness.waiting(bus.Push) if push.entries[0].size]
    assert harness[1].take_messages(bus.LogDirFailed)[0].partitions == [(TOPIC_ID, 0)]
    write(harness, 1, b"b")
    assert produced(harness[1].answer()).error_code == ErrorCode.KAFKA_STORAGE_ERROR


def test_with_flush_messages_1_nothing_counts_before_fsync() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], flush_messages="1")
    harness.deliver()
    harness[1].holds_syncs = harness[2].holds_syncs = True
    write(harness, 1, b"a")
    harness.deliver()
    assert harness[2].log.log_end_offset == 0
    harness[1].end_syncs()
    harness.deliver()
    assert harness[2].log.log_end_offset == 1
    assert harness[1].answers() == []
    harness[2].end_syncs()
    harness.deliver()
    assert produced(harness[1].answer()).error_code == 0


def test_a_sync_of_a_deleted_topic_makes_nothing_of_its_namesake_durable() -> None:
    harness = BrokerHarness(1)
    harness.create([1], flush_messages="1")
    member = harness[1]
    member.holds_syncs = True
    member.send_request(produce(b"old"), 9)
    [old] = member.syncs
    namesake = bytes(reversed(TOPIC_ID))
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    member.answers()
    harness.commit_metadata(
        r.ConfigChanged(2, "orders", "flush.messages", "1"),
        r.TopicCreated("orders", namesake),
        r.PartitionChanged(
            topic_id=namesake,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
    )
    member.send_request(produce(b"new"), 9)
    assert member.log.log_end_offset == 1
    member.run(SyncCompleted(old.path, old.token, 0))
    assert (member.log.flushed_end, member.answers()) == (0, [])
    member.end_syncs()
    assert produced(member.answer()).error_code == 0


def test_a_replica_deleted_and_created_in_one_turn_does_not_affect_the_new_one() -> None:
    """Seed 3000531: a file was to be synced after it was deleted, and the error affected the new
    log."""
    harness = BrokerHarness(1)
    harness.create([1], flush_messages="1")
    member = harness[1]
    member.holds_syncs = True
    first = member.core.image.next_offset
    harness.change(to=[], replicas=[2], isr=[2], leader=2)
    harness.change(to=[], replicas=[2, 1], adding=[1])
    frame = bytearray(b"".join(request_frame(produce(b"old"), 9, 7, "test"))[4:])
    went, came = (
        MessageReceived(
            COORDINATOR, 1, bus.MetadataDelta(offset, offset + 1), [r.encode_all([record])]
        )
        for offset, record in enumerate(harness.records[first:], first)
    )
    member.run(Request(1, memoryview(frame)), went, came)
    assert member.log.log_end_offset == 0
    assert member.syncs == []


def test_a_freeze_stops_isr_changes() -> None:
    harness = trio(replica_lag_time_max_ms="1000")
    for id in (1, 2, 3):
        harness[id].receive(SUPERVISOR, bus.Freeze())
    write(harness, 1, b"a")
    harness.wires.clear()
    harness.wait(3000, deliver=False)
    assert harness[1].take_messages(bus.AlterPartition) == []


def test_committed_records_can_be_read_with_too_few_replicas_in_sync() -> None:
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver()
    harness.wait(50)
    harness.change(leader=2, isr=[2])
    harness[2].send_request(fetch(0), 12)
    assert fetched(harness[2].answer()).high_watermark == 1
    write(harness, 2, b"b")
    assert produced(harness[2].answer()).error_code == ErrorCode.NOT_ENOUGH_REPLICAS


def test_flipped_bytes_are_neither_served_nor_replicated() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    harness.wires.clear()
    write(harness, 1, b"precious")
    harness[1].receive(SUPERVISOR, bus.Stop(False))
    assert harness[1].core.has_stopped
    [path] = [path for path in harness[1].disk.files if path.endswith("0.log")]
    harness[1].disk.files[path].data[-3] ^= 1
    harness.restart(1, "clean")
    harness.change(leader=1, isr=[1])
    harness.deliver()
    harness[1].send_request(fetch(0), 12)
    assert fetched(harness[1].answer()).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    harness.wait(600)
    assert harness[2].log.log_end_offset == 0
    assert harness[1].take_messages(bus.LogDirFailed)


def test_nobody_leads_an_epoch_twice() -> None:
    """Records that an earlier incarnation has sent in this epoch may be lost (INV-13)."""
    harness = BrokerHarness(1)
    harness.create([1])
    harness.restart(1)
    assert harness[1].replica.leader is None
    harness.change(leader=1, isr=[1])
    assert harness[1].replica.leader is not None


def test_a_log_that_was_cut_below_its_recovery_point_is_reported_as_damaged() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    for value in (b"a", b"b"):
        write(harness, 1, value)
    harness[1].receive(SUPERVISOR, bus.Stop(False))
    [path] = [path for path in harness[1].disk.files if path.endswith("0.log")]
    del harness[1].disk.files[path].data[-10:]
    harness.restart(1, "clean")
    [register] = harness[1].take_messages(bus.Register)
    assert register.restart == "clean"
    assert register.logs == [
        bus.LogEnd(
            topic_id=TOPIC_ID,
            partition=0,
            last_epoch=0,
            log_end_offset=1,
            is_damaged=True,
            topic="orders",
            history=HISTORY,
        )
    ]


def test_a_missing_first_segment_is_noticed_once_there_is_a_second_one() -> None:
    """Without the checkpointed log start it would look as if retention had deleted the segment.
    A replica that lacks committed records would then stay in the ELR (seed 951615)."""
    harness = BrokerHarness(1)
    harness.create([1], **{"segment.bytes": "14"})
    for value in (b"a", b"b"):
        write(harness, 1, value)
    harness[1].disk.remove_durably("orders-0/00000000000000000000.log")
    harness.change(isr=[], leader=-1)
    harness.restart(1, "crash")
    for _ in range(2):
        [register] = harness[1].take_messages(bus.Register)
        [log_end] = register.logs
        assert log_end.is_damaged
        assert log_end.has_lost_start
        harness[1].receive(SUPERVISOR, bus.Stop(False))
        harness.restart(1, "clean")
    harness.change(isr=[1], leader=1)  # although it lacks what others may have
    harness.restart(1, "crash")
    [register] = harness[1].take_messages(bus.Register)
    assert register.logs == [
        bus.LogEnd(
            topic_id=TOPIC_ID,
            partition=0,
            last_epoch=0,
            log_end_offset=2,
            is_damaged=False,
            topic="orders",
            log_start_offset=1,
            history=HISTORY,
        )
    ]


def test_a_missing_first_segment_does_not_matter_once_the_leader_has_deleted_it() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], **{"segment.bytes": "14"})
    for value in (b"a", b"b"):
        write(harness, 1, value)
        harness.deliver()
    harness.change(isr=[1])
    harness[1].log.advance_log_start(harness[1].turn, 1)
    harness[2].disk.remove_durably("orders-0/00000000000000000000.log")
    for is_damaged in (True, False):
        harness.restart(2)
        [register] = harness[2].take_messages(bus.Register)
        assert register.logs[0].is_damaged == register.logs[0].has_lost_start == is_damaged
        harness.deliver()
        assert harness[2].records() == [b"b"]


def test_a_log_whose_disk_failed_before_the_broker_is_a_member_is_reported_as_offline() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    write(harness, 1, b"a")
    harness[1].log.mark_failed("sync: EIO")
    harness[1].core.context.pending_work.mark_dirty(harness[1].replica)
    harness[1].receive(
        COORDINATOR, bus.HeartbeatReply(harness[1].core.epoch, 1, True, unknown_epoch=True)
    )
    assert harness[1].take_messages(bus.Register)[-1].logs == [
        bus.LogEnd(TOPIC_ID, 0, 0, 1, topic="orders", is_offline=True, history=HISTORY)
    ]


def test_a_follower_whose_log_failed_does_not_delay_writes() -> None:
    """The follower was caught up until now. Without its report, the leader would wait for it for
    replica.lag.time.max.ms, as for a follower that may soon join."""
    harness = trio()
    write(harness, 1, b"a")
    harness.deliver()
    [path] = [path for path in harness[2].disk.files if path.endswith("0.log")]
    harness[2].disk.fail_next[path] = 5
    write(harness, 1, b"b")
    harness.deliver()
    assert harness[2].take_messages(bus.LogDirFailed)
    assert len(harness[1].answers()) == 1, "b waits for who is still in the ISR"
    harness.change(isr=[1, 3], partition_epoch=1)
    harness.deliver()
    assert [produced(response).error_code for response in harness[1].answers()] == [0]
    assert harness[1].log.high_watermark == 2


def test_a_damaged_log_stays_marked_until_the_controller_knows_of_it() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    write(harness, 1, b"a", b"b")
    harness[1].receive(SUPERVISOR, bus.Stop(False))
    [path] = [path for path in harness[1].disk.files if path.endswith("0.log")]
    del harness[1].disk.files[path].data[-10:]
    mark = "orders-0/partition.damage"
    disk = harness[1].disk
    # The process ends before its registration is answered. At the next start its log looks
    # complete.
    Member(harness, 1, 2, disk, "clean").run()
    assert mark in disk.files
    harness.start(1, incarnation=3, disk=disk, restart="crash")
    [register] = harness[1].take_messages(bus.Register)
    assert register.logs[0].is_damaged
    assert mark not in disk.files
    assert any("is damaged" in notice.text for notice in harness[1].core.parts.replica_set.notices)


def test_a_sync_that_failed_and_a_push_in_one_turn_stop_the_log_and_not_the_broker() -> None:
    harness = trio()
    for value in (b"a", b"b"):  # the first is flushed by itself
        write(harness, 1, value)
        harness.deliver()
    follower = harness[2]
    follower.log.syncs.flush(follower.turn)
    [sync] = [operation for operation in follower.turn.disk if isinstance(operation, Sync)]
    write(harness, 1, b"c")
    [wire] = [wire for wire in harness.wires if wire[1] == 2]
    push = MessageReceived(1, 1, bus.decode(wire[2]).message, wire[3])
    follower.run(SyncCompleted(sync.path, sync.token, 5), push)
    assert follower.replica.offline
    assert "orders-0/partition.damage" in follower.disk.files
    assert follower.log.log_end_offset == 2


def test_a_push_counts_only_the_bytes_that_it_has() -> None:
    """The sum of the sizes that pushes state could overflow the broker's status."""
    harness = BrokerHarness(2)
    entry = bus.PushEntry(1, 0, size=2**63 - 1, high_watermark=0, log_start_offset=0)
    harness[2].receive(1, bus.Push([entry]), b"short")
    assert harness[2].core.parts.incoming.received_bytes == 0
