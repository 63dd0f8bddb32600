"""Checks INV-14: each producer's batches are committed once and in order, and a log that is opened
knows the producers of its batches."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise

from kcluster.guarantee_checks.observations import (
    ObservedBatch,
    ObservedProducer,
    ObservedReplica,
    require,
)
from kcluster.wire.records.batches import BatchHeader

SEQUENCES = 1 << 31
"""The number of sequence numbers. After the last one, a producer continues with 0."""

BATCHES_KNOWN = 5
"""How many batches of a producer a log remembers, to recognize repeated ones (KIP-98)."""

LastSequences = dict[int, tuple[int, int, int]]
"""(epoch, last sequence, last offset) by producer id."""


def check_sequence(last_sequences: LastSequences, batch: ObservedBatch, where: str) -> None:
    """Check a batch that has just been committed against its producer's last batch.

    Add the new batch to `last_sequences`."""
    if batch.producer_id < 0:
        return
    before = last_sequences.get(batch.producer_id)
    if batch.is_control:
        _check_marker_epoch(last_sequences, batch, where)
        return
    count = batch.last_offset - batch.base_offset + 1
    last = (batch.base_sequence + count - 1) % SEQUENCES
    if before is not None and before[0] == batch.producer_epoch:
        require(
            batch.base_sequence == (before[1] + 1) % SEQUENCES,
            "INV-14",
            "sequence numbers are committed once and without gaps",
            f"{where}: producer {batch.producer_id} sequence {batch.base_sequence} at "
            f"{batch.base_offset} after {before[1]}",
        )
    elif before is not None:
        require(
            batch.producer_epoch > before[0] and batch.base_sequence == 0,
            "INV-14",
            "a new producer epoch starts at sequence 0",
            f"{where}: {batch}",
        )
    last_sequences[batch.producer_id] = batch.producer_epoch, last, batch.last_offset


def _check_marker_epoch(last_sequences: LastSequences, batch: ObservedBatch, where: str) -> None:
    """Check the producer epoch of a committed transaction marker. A marker may raise the epoch, and
    the producer then begins with sequence 0."""
    epoch, last, _ = last_sequences.get(batch.producer_id, (-1, -1, -1))
    require(
        batch.producer_epoch >= epoch,
        "TXN-9",
        "no marker is of an earlier producer epoch",
        lambda: f"{where}: {batch} in epoch {epoch}",
    )
    last = last if batch.producer_epoch == epoch else -1
    last_sequences[batch.producer_id] = batch.producer_epoch, last, batch.last_offset


def producer_states(batches: Iterable[BatchHeader]) -> dict[int, ObservedProducer]:
    """Return the state of each producer, by id, that follows from `batches`, which are in log
    order."""
    producers: dict[int, ObservedProducer] = {}
    for batch in batches:
        if batch.producer_id < 0:
            continue
        epoch, offsets = producers.get(batch.producer_id, (-1, ()))
        if epoch != batch.producer_epoch:
            offsets = ()
        if not batch.is_control:
            offsets = (*offsets, batch.last_offset)[-BATCHES_KNOWN:]
        producers[batch.producer_id] = ObservedProducer(batch.producer_epoch, offsets)
    return producers


def check_loaded_producers(replica: ObservedReplica) -> None:
    """Check that a log which was just opened knows the producers of its batches. It may know more
    producers, whose batches retention or compaction has deleted."""
    assert replica.producers is not None
    forgotten = {
        id: in_log
        for id, in_log in replica.producers_in_log.items()
        if not _state_covers_log_batches(in_log, replica.producers.get(id))
    }
    require(
        not forgotten,
        "INV-14",
        "a log knows its producers",
        lambda: f"{replica}: the batches have {forgotten}, the producer state {replica.producers}",
    )
    for id, producer in replica.producers.items():
        offsets = producer.last_offsets
        require(
            all(offset < other for offset, other in pairwise((*offsets, replica.log_end_offset))),
            "INV-14",
            "a log knows each batch once, and none that it does not have",
            f"{replica}: producer {id} has {producer}",
        )


def _state_covers_log_batches(in_log: ObservedProducer, producer: ObservedProducer | None) -> bool:
    if producer is None or producer.epoch != in_log.epoch:
        return producer is not None and producer.epoch > in_log.epoch
    missing = set(in_log.last_offsets) - set(producer.last_offsets)
    # Newer batches may have replaced older batches in the log's producer state.
    is_full = len(producer.last_offsets) == BATCHES_KNOWN
    return not missing or (is_full and max(missing) < producer.last_offsets[0])
