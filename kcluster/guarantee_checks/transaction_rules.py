"""Checks the rules of transactions, TXN-1 to TXN-14, from the committed batches of all logs.

    PartitionTransactions           the transactions in the log of one partition
    TransactionStateChecker   what the transaction coordinators have stored in
                              `__transaction_state`, and whether the logs of all partitions agree
                              with it
    AbortedFilter             which batches a consumer with read_committed skips
    ProducerEpochChecker      which producer got which epoch

`invariants.InvariantChecker` reports each batch when it is committed. A coordinator acts only on
committed records: a producer writes when its partition is in the transaction, markers are sent when
the outcome is decided, and the transaction is complete when all partitions have a marker. So the
records of `__transaction_state` and the batches of the partitions are committed in that order, and
each batch can be checked against the newest record of its transactional id.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.core.coordinators.transactions import transaction
from kcluster.core.coordinators.transactions.transaction import State
from kcluster.guarantee_checks.observations import (
    ObservedBatch,
    ObservedRecord,
    ObservedReplica,
    require,
)
from kcluster.wire.messages.fetch import PartitionData
from kcluster.wire.records.batches import BatchHeader
from kcluster.wire.records.markers import Marker
from kcluster.wire.records.transaction_records import decode_key, decode_value

_E = State.EMPTY
_O = State.ONGOING
_PC = State.PREPARE_COMMIT
_PA = State.PREPARE_ABORT
_CC = State.COMPLETE_COMMIT
_CA = State.COMPLETE_ABORT
INCOMPLETE: Final = (_O, _PC, _PA)
"""The states of a transaction that has begun and is not complete."""

NEVER: Final = 1 << 62
"""An offset that no log reaches."""
FOLLOWING: Final = {
    _E: {_E, _O, _PA},
    _O: {_O, _PC, _PA},
    _PC: {_CC},
    _PA: {_CA},
    _CC: {_E, _O, _PA},
    _CA: {_E, _O, _PA},
}
"""The states that may follow each state of a transactional id. A client of version 2 of the
protocol may abort when it is in no transaction."""


@dataclass(slots=True)
class PartitionTransactions:
    """The transactions in the committed batches of one partition."""

    open: dict[int, int] = field(default_factory=dict)
    """{producer id: first offset of its open transaction}"""
    hidden: set[int] = field(default_factory=set)
    """The offsets of markers and of records of aborted transactions."""
    _offsets: dict[int, list[int]] = field(default_factory=dict)
    """The offsets of all records of the open transactions, by producer id."""
    _coordinator_epochs: dict[int, int] = field(default_factory=dict)
    """The highest epoch of a coordinator in the markers of each producer."""

    def open_transactions_from(self, start: int) -> dict[int, int]:
        """Return {producer id: first offset} of the open transactions that have records from offset
        `start` on. A log that begins at `start` need not know anything about other transactions."""
        remaining = {
            id: [at for at in offsets if at >= start] for id, offsets in self._offsets.items()
        }
        return {id: offsets[0] for id, offsets in remaining.items() if offsets}

    def add_replicated_batch(self, batch: ObservedBatch, where: str) -> list[int]:
        """Add a transactional batch. Returns the offsets of the records that a marker commits."""
        producer = batch.producer_id
        offsets = range(batch.base_offset, batch.last_offset + 1)
        if batch.marker is None:
            self.open.setdefault(producer, batch.base_offset)
            self._offsets.setdefault(producer, []).extend(offsets)
            return []
        epoch = batch.marker.coordinator_epoch
        require(
            epoch >= self._coordinator_epochs.get(producer, -1),
            "TXN-9",
            "a partition accepts no marker from an earlier coordinator",
            lambda: f"{where}: {batch}",
        )
        self._coordinator_epochs[producer] = epoch
        self.open.pop(producer, None)
        self.hidden.update(offsets)
        ended = self._offsets.pop(producer, [])
        if batch.marker.is_commit:
            return ended
        self.hidden.update(ended)
        return []

    def check_fetched_batch(
        self, batch: ObservedBatch, aborted: AbortedFilter, where: str, *, is_empty: bool
    ) -> None:
        """Check the next batch of a response to a consumer with read_committed. `is_empty` says
        that compaction has removed all its records."""
        open = self.open_transactions_from(aborted.log_start_offset)
        require(
            batch.last_offset < min(open.values(), default=NEVER),
            "TXN-3",
            "consumers with read_committed read no record at or after an open transaction",
            lambda: f"{where}: {batch}, open transactions are {open}",
        )
        is_hidden = aborted.advance_and_should_skip(batch, batch.marker)
        require(
            is_empty or (batch.last_offset in self.hidden) == is_hidden,
            "TXN-4",
            "a read_committed response names every aborted transaction that it overlaps",
            lambda: f"{where}: a consumer {'skips' if is_hidden else 'returns'} {batch}",
        )

    def check_replica(self, replica: ObservedReplica, committed_end: int) -> None:
        """Check what a replica knows about open transactions."""
        if not (self.open or replica.open_transactions):
            return
        open = self.open_transactions_from(replica.log_start_offset)
        require(
            replica.last_stable_offset <= min(open.values(), default=committed_end),
            "TXN-3",
            "the last stable offset passes no transaction that is not over",
            lambda: f"{replica}: it is {replica.last_stable_offset}, open transactions are {open}",
        )
        if replica.high_watermark == replica.log_end_offset == committed_end:
            open_transactions = replica.open_transactions
            require(
                open_transactions.keys() <= self.open.keys()
                and all(
                    # The first record of the transaction may be deleted.
                    self.open[id] <= open_transactions.get(id, NEVER) <= first
                    for id, first in open.items()
                ),
                "TXN-14",
                "a replica knows the open transactions of its log",
                lambda: f"{replica}: it knows {open_transactions}, its log has {open}",
            )


class AbortedFilter:
    """Decides which batches of a Fetch response a consumer with read_committed returns, as Kafka's
    CompletedFetch does."""

    def __init__(self, aborted: Iterable[tuple[int, int]], log_start_offset: int = 0) -> None:
        """`aborted` is the response's list: (producer id, first offset) of each transaction."""
        self.log_start_offset = log_start_offset
        self._waiting = sorted(aborted, key=lambda entry: entry[1])
        self._producers: set[int] = set()

    def advance_and_should_skip(
        self, batch: ObservedBatch | BatchHeader, marker: Marker | None
    ) -> bool:
        """Whether the consumer skips the next batch of the response.

        `marker` is the content of the batch if it is a control batch."""
        while self._waiting and self._waiting[0][1] <= batch.last_offset:
            self._producers.add(self._waiting.pop(0)[0])
        if batch.is_control:
            if marker is not None and not marker.is_commit:
                self._producers.discard(batch.producer_id)
            return True
        return batch.is_transactional and batch.producer_id in self._producers


def aborted_filter_of(response: PartitionData) -> AbortedFilter:
    """Return the filter for the aborted transactions of a Fetch response.

    The response lists no transactions if the consumer reads uncommitted records too."""
    aborted = response.aborted_transactions or ()
    starts = [(entry.producer_id, entry.first_offset) for entry in aborted]
    return AbortedFilter(starts, response.log_start_offset)


@dataclass(slots=True)
class StoredTransaction:
    """The newest committed state of a transactional id."""

    id: str
    producer_id: int
    epoch: int
    state: State
    partitions: frozenset[TopicPartition]
    records_epoch: int
    """The producer epoch of the transaction's records. The decision may have the next epoch."""
    marked: set[TopicPartition] = field(default_factory=set)
    """The partitions that have the marker of the decided transaction."""

    def accepts_record(self, tp: TopicPartition, epoch: int) -> bool:
        """Whether a record of this producer epoch may enter the transaction in a partition. It may
        still be committed after the transaction is decided, but not after the marker."""
        is_open_there = tp in self.partitions and tp not in self.marked
        return self.state in INCOMPLETE and epoch == self.records_epoch and is_open_there


class TransactionStateChecker:
    """The states of all transactional ids, as they were committed to `__transaction_state`."""

    def __init__(self) -> None:
        self.ids: dict[str, StoredTransaction] = {}
        self.producers: dict[int, StoredTransaction] = {}
        """By producer id."""

    def describe_open(self) -> str:
        """A description of the transactions that are not complete; empty when there are none."""
        incomplete = [stored for stored in self.ids.values() if stored.state in INCOMPLETE]
        return ", ".join(f"{stored.id} is in {stored.state.kafka_name}" for stored in incomplete)

    # --- the coordinators' records --------------------------------------------------------

    def check_state_records(self, records: Iterable[ObservedRecord]) -> None:
        """Check committed records of `__transaction_state`."""
        for record in records:
            self._check_state_record(record)

    def _check_state_record(self, record: ObservedRecord) -> None:
        """Check a record of `__transaction_state` against the previous record of its transactional
        id."""
        id = decode_key(record.key or b"")
        assert id is not None
        old = self.ids.get(id)
        if record.value is None:
            require(
                old is not None and old.state not in INCOMPLETE,
                "TXN-2",
                "no id is deleted during a transaction",
                lambda: f"{id}: {old}",
            )
            del self.ids[id]
            return
        value = decode_value(record.value)
        partitions = frozenset(
            TopicPartition(topic.topic, index)
            for topic in value.transaction_partitions or ()
            for index in topic.partition_ids
        )
        state = State(value.transaction_status)
        producer_id = value.producer_id
        epoch = value.producer_epoch
        new = StoredTransaction(id, producer_id, epoch, state, partitions, records_epoch=epoch)
        if old is not None:
            if state in (_PC, _PA):
                if (old.state, old.epoch, old.partitions) == (state, epoch, partitions):
                    return  # A new coordinator stores a decision again before it sends markers.
                new.records_epoch = old.epoch
            self._check_transition(old, new)
            # The transactional id may have another producer id from now on.
            self.producers[old.producer_id] = new
        owner = self.producers.get(new.producer_id)
        require(
            owner is None or owner.id == id,
            "TXN-8",
            "a producer id has one transactional id",
            lambda: f"{new} and {owner}",
        )
        require(
            new.epoch <= transaction.LAST_EPOCH or state not in (_E, _O),
            "TXN-8",
            "no client gets the highest epoch",
            lambda: f"{new}",
        )
        self.ids[id] = self.producers[new.producer_id] = new

    def _check_transition(self, old: StoredTransaction, new: StoredTransaction) -> None:
        if (new.state, new.epoch) == (old.state, old.epoch) and new.state in (_CC, _CA):
            # The coordinator stores the state again before it responds to a repeated EndTxn.
            return
        detail = f"{new} after {old}"
        require(
            new.state in FOLLOWING[old.state], "TXN-2", "a decision is carried out once", detail
        )
        if new.producer_id == old.producer_id:
            rise = new.epoch - old.epoch
            may_rise = new.state in (_E, _PC, _PA)
            rule = "the epoch rises by one, for a new producer or a decision"
            require(0 <= rise <= may_rise, "TXN-8", rule, detail)
        if new.state in INCOMPLETE and old.state is _O:
            rule = "a transaction keeps its partitions until it is complete"
            require(new.partitions >= old.partitions, "TXN-1", rule, detail)
        if new.state in (_CC, _CA):
            missing = old.partitions - old.marked
            rule = "a complete transaction has a marker in all its partitions"
            require(not missing, "TXN-1", rule, f"{detail}: there is none in {sorted(missing)}")

    # --- the logs of the partitions -------------------------------------------------------

    def check_batch(self, tp: TopicPartition, batch: ObservedBatch, where: str) -> None:
        """Check a transactional batch that was committed in a partition."""
        transaction = self.producers.get(batch.producer_id)
        marker = batch.marker
        if marker is None:
            require(
                transaction is not None and transaction.accepts_record(tp, batch.producer_epoch),
                "TXN-6",
                "records enter only a transaction that the coordinator holds open there",
                lambda: f"{where}: {batch}, the coordinator has {transaction}",
            )
            return
        decision = _PC if marker.is_commit else _PA
        require(
            transaction is not None
            and (transaction.state, transaction.epoch) == (decision, batch.producer_epoch)
            and tp in transaction.partitions,
            "TXN-1",
            "a marker says what the coordinator has decided",
            lambda: f"{where}: {batch}, the coordinator has {transaction}",
        )
        assert transaction is not None
        transaction.marked.add(tp)


@dataclass(slots=True)
class ProducerEpochChecker:
    """Which producer got which producer epoch, and when. All times come from one clock."""

    _given: dict[tuple[int, int], tuple[str, int]] = field(default_factory=dict)
    """{(producer id, epoch): (name of the producer, when it got the response)}"""

    def check_init_response(self, producer: tuple[int, int], name: str, now: int) -> None:
        """Check that an InitProducerId or EndTxn response gives no producer an id and epoch that
        another producer has already (TXN-8)."""
        owner, _ = self._given.setdefault(producer, (name, now))
        detail = f"{owner} and {name} have {producer}"
        require(owner == name, "TXN-8", "one producer has a producer epoch", detail)

    def check_not_fenced(self, producer: tuple[int, int], sent_at: int) -> None:
        """Check that a producer which has ended a transaction was not fenced when it sent the
        request."""
        id, epoch = producer
        successors: Mapping[tuple[int, int], tuple[str, int]] = {
            other: owner
            for other, owner in self._given.items()
            if other[0] == id and other[1] > epoch and owner[1] < sent_at
        }
        detail = f"{producer} has ended one at {sent_at}, after {successors}"
        require(not successors, "TXN-5", "a fenced producer ends no transaction", detail)
