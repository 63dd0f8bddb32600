"""INV-14: a log that is opened knows all producers of its batches, and may know more."""

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks.observations import (
    InvariantViolated,
    ObservedBatch,
    ObservedProducer,
    ObservedReplica,
)
from kcluster.guarantee_checks.producers import (
    check_loaded_producers,
    check_sequence,
    producer_states,
)
from kcluster.wire.records.batches import CONTROL, TRANSACTIONAL, Record, build_batch, read_header


def batch(offset, producer, epoch=0):
    data = build_batch(
        [Record(b"v")],
        base_offset=offset,
        producer_id=producer,
        producer_epoch=epoch,
        base_sequence=0,
    )
    return read_header(data)


def opened(open_transactions, *batches):
    check_loaded_producers(
        ObservedReplica(
            broker=1,
            incarnation=11,
            tp=TopicPartition("orders", 0),
            topic_id=bytes(16),
            is_leader=False,
            leader_epoch=0,
            log_start_offset=0,
            log_end_offset=9,
            high_watermark=0,
            producers=open_transactions,
            producers_in_log=producer_states(batches),
        )
    )


def test_the_last_five_batches_of_the_newest_epoch_are_known():
    old = (batch(0, 7), batch(1, 7))
    new = [batch(offset, 7, epoch=1) for offset in range(2, 9)]
    assert producer_states([*old, batch(9, -1)]) == {7: ObservedProducer(0, (0, 1))}
    assert producer_states([*old, *new]) == {7: ObservedProducer(1, (4, 5, 6, 7, 8))}


@pytest.mark.parametrize(
    "producers",
    [
        pytest.param({7: ObservedProducer(0, (3, 5))}, id="the same"),
        pytest.param({7: ObservedProducer(0, (1, 3, 5)), 8: ObservedProducer(0, (0,))}, id="more"),
        pytest.param({7: ObservedProducer(0, (4, 5, 6, 7, 8))}, id="five newer ones"),
        pytest.param({7: ObservedProducer(1, (6,))}, id="a newer epoch"),
    ],
)
def test_a_log_may_know_more_than_its_batches_say(producers):
    opened(producers, batch(3, 7), batch(5, 7))


@pytest.mark.parametrize(
    "producers",
    [
        pytest.param({}, id="nothing"),
        pytest.param({8: ObservedProducer(1, (3, 5))}, id="another"),
        pytest.param({7: ObservedProducer(1, (5,))}, id="the last one only"),
        pytest.param({7: ObservedProducer(0, (3, 5))}, id="an older epoch"),
    ],
)
def test_a_log_must_not_know_less_than_its_batches_say(producers):
    with pytest.raises(InvariantViolated, match="INV-14"):
        opened(producers, batch(3, 7, epoch=1), batch(5, 7, epoch=1))


def test_a_marker_keeps_the_sequence_or_begins_a_new_epoch():
    def observed_batch(offset, epoch, sequence, attributes=TRANSACTIONAL):
        return ObservedBatch(
            base_offset=offset,
            last_offset=offset,
            leader_epoch=0,
            digest=0,
            producer_id=7,
            producer_epoch=epoch,
            base_sequence=sequence,
            attributes=attributes,
        )

    marker = TRANSACTIONAL | CONTROL
    producers = {}
    for batch in (
        observed_batch(0, 0, 0),
        observed_batch(1, 0, -1, marker),
        observed_batch(2, 0, 1),
        observed_batch(3, 1, -1, marker),
        observed_batch(4, 1, 0),
    ):
        check_sequence(producers, batch, "here")
    with pytest.raises(InvariantViolated, match="TXN-9"):
        check_sequence(producers, observed_batch(5, 0, -1, marker), "here")


@pytest.mark.parametrize("offsets", [(3, 3), (3, 9)])
def test_a_log_knows_each_of_its_batches_once_and_no_others(offsets):
    with pytest.raises(InvariantViolated, match="INV-14"):
        opened({7: ObservedProducer(0, offsets)}, batch(3, 7))
