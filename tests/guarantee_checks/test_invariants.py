"""For each invariant, the smallest course of events that violates it is reported."""

from dataclasses import replace

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.core.metadata.records import PartitionChanged
from kcluster.guarantee_checks.invariants import InvariantChecker
from kcluster.guarantee_checks.observations import (
    InvariantViolated,
    ObservedBatch,
    ObservedReplica,
    ObservedReplicaPosition,
)

TP = TopicPartition("orders", 0)
ID = bytes(16)
ALL = frozenset({1, 2, 3})


def batch(offset, epoch=0, digest=None, sequence=-1, producer=-1):
    return ObservedBatch(
        base_offset=offset,
        last_offset=offset,
        leader_epoch=epoch,
        digest=digest or offset,
        producer_id=producer,
        producer_epoch=0,
        base_sequence=sequence,
    )


class Partition:
    """A partition with three replicas. Each has a list of batches."""

    def __init__(self):
        self.invariant_checker = InvariantChecker()
        self.logs = {1: [], 2: [], 3: []}
        self.observed = {
            id: ObservedReplica(
                broker=id,
                incarnation=10 + id,
                tp=TP,
                topic_id=ID,
                is_leader=id == 1,
                leader_epoch=0,
                log_start_offset=0,
                log_end_offset=0,
                high_watermark=0,
                isr=ALL,
                maximal_isr=ALL,
                min_isr=2,
            )
            for id in self.logs
        }
        self.invariant_checker.running = {id: 10 + id for id in self.logs}
        self.invariant_checker.registered = dict(self.invariant_checker.running)
        self.state = PartitionChanged(
            topic_id=ID,
            partition=0,
            replicas=[1, 2, 3],
            isr=[1, 2, 3],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
        self.alive = ALL
        self.invariant_checker.check_partition_state(TP, self.state, self.alive)
        for id in self.logs:
            self.look(id)

    def look(self, id, **changes):
        self.observed[id] = replace(self.observed[id], log_end_offset=len(self.logs[id]), **changes)
        self.invariant_checker.check_replica(
            self.observed[id],
            lambda start, end: [b for b in self.logs[id] if start <= b.base_offset < end],
        )

    def write(self, *batches, ids=(1, 2, 3)):
        for id in ids:
            self.logs[id] += batches
            self.look(id)

    def decide(self, **changes):
        fields = {f: getattr(self.state, f) for f in self.state.__struct_fields__}
        fields["partition_epoch"] += 1
        self.state = PartitionChanged(**(fields | changes))
        self.invariant_checker.check_partition_state(TP, self.state, self.alive)


def broken(rule, partition, action):
    with pytest.raises(InvariantViolated) as caught:
        action()
    assert caught.value.rule == rule, caught.value


def committed():
    partition = Partition()
    partition.write(batch(0), batch(1))
    partition.look(1, high_watermark=2)
    return partition


def test_a_correct_course_violates_nothing():
    partition = committed()
    partition.look(2, high_watermark=2)
    partition.decide(leader=2, leader_epoch=1, isr=[2, 3])
    partition.look(2, is_leader=True, leader_epoch=1, maximal_isr=frozenset({2, 3}))


def test_a_new_leader_must_hold_all_committed_records():
    partition = committed()
    partition.invariant_checker.partitions[ID, 0].state = None
    partition.logs[3].pop()
    partition.invariant_checker.partitions[ID, 0].replicas[3].matched_end = 0
    partition.look(3)
    broken("INV-1", partition, lambda: partition.look(3, is_leader=True, leader_epoch=1))


def test_a_member_of_the_isr_must_hold_all_committed_records():
    partition = Partition()
    partition.write(batch(0), ids=(1, 2))
    broken("INV-2", partition, lambda: partition.look(1, high_watermark=1))


def test_replicas_must_have_the_same_committed_records():
    partition = committed()
    partition.logs[2][1] = batch(1, digest=99)
    broken("INV-3", partition, lambda: partition.look(2, high_watermark=2))


def test_a_maximal_isr_must_contain_the_isr():
    partition = Partition()
    broken("INV-4", partition, lambda: partition.look(1, maximal_isr=frozenset({1, 2})))


def test_a_high_watermark_must_not_fall():
    partition = committed()
    broken("INV-5", partition, lambda: partition.look(1, high_watermark=1))


def test_a_follower_must_not_be_ahead_of_the_committed_records():
    partition = Partition()
    partition.write(batch(0))
    broken("INV-5", partition, lambda: partition.look(2, high_watermark=1))


def test_the_high_watermark_must_stand_still_below_min_isr():
    partition = Partition()
    partition.write(batch(0))
    partition.look(1, isr=frozenset({1}))
    broken("INV-6", partition, lambda: partition.look(1, high_watermark=1))


def test_a_truncation_must_not_remove_committed_records():
    partition = committed()
    partition.look(2, high_watermark=2)
    partition.invariant_checker.partitions[ID, 0].state = None
    partition.logs[2].pop()
    broken("INV-8", partition, lambda: partition.look(2, high_watermark=1))


def test_a_change_of_the_isr_must_raise_the_partition_epoch():
    partition = Partition()
    broken("INV-9", partition, lambda: partition.decide(isr=[1, 2], partition_epoch=0))


def test_a_fenced_broker_must_not_join_the_isr():
    partition = Partition()
    partition.decide(isr=[1, 2])
    partition.alive = frozenset({1, 2})
    broken("INV-10", partition, lambda: partition.decide(isr=[1, 2, 3]))


def test_a_leader_epoch_must_have_one_writer():
    partition = Partition()
    broken("INV-13", partition, lambda: partition.look(2, is_leader=True))


def test_a_batch_must_not_be_committed_twice():
    partition = Partition()
    partition.write(batch(0, sequence=0, producer=7), batch(1, sequence=0, producer=7))
    broken("INV-14", partition, lambda: partition.look(1, high_watermark=2))


def test_only_committed_records_may_be_acknowledged():
    partition = committed()
    partition.invariant_checker.check_produce_response(TP, 1, 1)
    broken(
        "INV-15", partition, lambda: partition.invariant_checker.check_produce_response(TP, 2, 1)
    )


def test_consumers_must_not_read_above_the_high_watermark():
    partition = committed()
    partition.invariant_checker.check_fetch_response(TP, [batch(1)])
    broken(
        "INV-16",
        partition,
        lambda: partition.invariant_checker.check_fetch_response(TP, [batch(2)]),
    )


def test_the_metadata_image_at_an_offset_must_be_the_same_everywhere():
    partition = Partition()
    partition.invariant_checker.check_metadata_image("broker 1", 5, 1)
    broken(
        "INV-17",
        partition,
        lambda: partition.invariant_checker.check_metadata_image("broker 2", 5, 2),
    )


def test_a_high_watermark_must_not_be_beyond_the_log():
    partition = committed()
    broken("INV-5", partition, lambda: partition.look(2, high_watermark=3))


def test_a_change_of_the_isr_must_move_the_high_watermark():
    partition = Partition()
    partition.write(batch(0))
    partition.decide(isr=[1, 2])
    positions = tuple(ObservedReplicaPosition(id, 10 + id, 1, has_stream=id < 3) for id in ALL)
    shrunk = frozenset({1, 2})
    broken(
        "INV-4",
        partition,
        lambda: partition.look(1, isr=shrunk, maximal_isr=shrunk, positions=positions),
    )
    partition.look(1, isr=shrunk, maximal_isr=shrunk, positions=positions, high_watermark=1)


def test_a_leader_that_died_during_its_turn_need_not_have_moved_the_high_watermark():
    partition = Partition()
    partition.write(batch(0))
    partition.decide(isr=[1, 2])
    positions = tuple(ObservedReplicaPosition(id, 10 + id, 1, has_stream=id < 3) for id in ALL)
    shrunk = frozenset({1, 2})
    partition.look(1, isr=shrunk, maximal_isr=shrunk, positions=positions, is_settled=False)


def test_a_follower_must_hold_all_records_below_its_position():
    partition = Partition()
    partition.write(batch(0), ids=(1,))
    positions = (ObservedReplicaPosition(2, 12, 1, has_stream=True),)
    broken("INV-4", partition, lambda: partition.look(1, positions=positions))
    # The position of an incarnation that has ended is not checked.
    partition.look(1, positions=(ObservedReplicaPosition(2, 11, 1, has_stream=True),))


def test_a_leader_must_not_push_records_that_it_has_not_written():
    partition = Partition()
    partition.look(1, positions=(ObservedReplicaPosition(2, 12, 0, has_stream=True),))
    partition.logs[2].append(batch(0))
    broken("REP-1", partition, lambda: partition.look(2))


def test_the_producer_state_must_not_have_batches_beyond_the_log():
    partition = Partition()
    partition.write(batch(0))
    partition.look(2, producers_end=1)
    broken("INV-14", partition, lambda: partition.look(2, producers_end=2))


def test_a_restart_must_not_lose_synced_records():
    partition = Partition()
    partition.write(batch(0), batch(1))
    partition.look(2, flushed_end=1)
    partition.invariant_checker.running[2] = 22
    partition.logs[2].pop()
    partition.look(2, incarnation=22)
    partition.invariant_checker.running[2] = 32
    partition.logs[2].pop()
    broken("INV-18", partition, lambda: partition.look(2, incarnation=32))


def test_only_an_eligible_replica_may_be_elected():
    partition = Partition()
    partition.decide(isr=[1])
    broken(
        "INV-12",
        partition,
        lambda: partition.decide(leader=2, leader_epoch=1, isr=[2], recovering=True),
    )


def test_another_replica_may_be_elected_when_all_eligible_ones_have_lost_data():
    partition = Partition()
    partition.decide(isr=[], elr=[1], leader=-1, leader_epoch=1)
    partition.invariant_checker.controller_checker.check_isr_after_restart(1, set(), {})
    partition.decide(isr=[2], elr=[], leader=2, leader_epoch=2, recovering=True)
    assert partition.state.recovering


def test_a_leader_must_not_learn_of_an_isr_before_it_is_durable():
    partition = Partition()
    partition.invariant_checker.controller_checker.record_durable_epochs({(ID, 0): 4})
    partition.look(1, partition_epoch=4)
    broken("REP-7", partition, lambda: partition.look(1, partition_epoch=5))
