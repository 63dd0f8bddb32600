"""Compares the transactions of a load with what consumers with read_committed received.

    writers --> TransactionHistory: the outcome of each transaction, and which records it has
    readers --> ConsumedRecords: the records that were received
                         both --> `check_transactions` --> anomalies, by name

The names of the anomalies are those in `records.py`, and these two:

    aborted-read      a record of an aborted transaction was received (TXN-4)
    partial-commit    only some records of a transaction can be read (TXN-1)

A committed record that nobody received is `unseen`, and counts as lost: its transaction was decided
otherwise somewhere (TXN-2), or consumers skip records that they should get.
"""

from __future__ import annotations

from array import array
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks.anomalies import EXAMPLES_MAX
from kcluster.tools.chaos.load.consumed_records import ConsumedRecords
from kcluster.tools.chaos.load.record_generator import (
    RecordGenerator,
    pack_record_id,
    sequence_of_record_id,
    stream_of_record_id,
)
from kcluster.tools.chaos.load.send_outcomes import OK, UNKNOWN
from kcluster.tools.chaos.load_checks.check_result import AnomalyLocation, CheckResult
from kcluster.tools.chaos.load_checks.records import LOST, check_read_order
from kcluster.tools.chaos.reports.report import TransactionCounts

ABORTED = 2
"""An outcome of a transaction, besides OK (committed) and UNKNOWN."""

OUTCOMES = {OK: "committed", ABORTED: "aborted", UNKNOWN: "of unknown outcome"}


class TransactionHistory:
    """The transactions of one writer, numbered from 0."""

    def __init__(self, partitions: int) -> None:
        self.outcomes = bytearray()
        self.transactions = [array("I") for _ in range(partitions)]
        """By partition: the transaction of each record, by its sequence number."""

    def begin(self) -> int:
        """Add a transaction, whose outcome is unknown for now, and return its number."""
        self.outcomes.append(UNKNOWN)
        return len(self.outcomes) - 1

    def add_record(self, partition: int) -> None:
        """Add a record to the last transaction."""
        self.transactions[partition].append(len(self.outcomes) - 1)


@dataclass(frozen=True, slots=True)
class CommittedReads:
    """The records that one set of read_committed consumers received."""

    who: str
    """The name of these consumers in messages."""
    consumed: Sequence[ConsumedRecords]
    """The received records of each partition."""
    is_drained: bool
    """Whether the consumers have read up to the high watermark, so that a missing record is an
    anomaly."""


def check_transactions(
    result: CheckResult,
    generator: RecordGenerator,
    histories: Sequence[TransactionHistory],
    readings: Sequence[CommittedReads],
    log_starts: Sequence[int],
    flags: Mapping[int, bytearray],
) -> None:
    """Compare the outcomes of the transactions with what the consumers received, and add the
    anomalies to `result`. `log_starts` has the log start offset of each partition, and `flags`
    what is known about each record; see `RecordChecker.flags`."""
    lost: set[int] = set()
    for reads in readings:
        checker = _TransactionChecker(result, generator, histories, reads)
        checker.check_consumed_records()
        if reads.is_drained:
            kept = [
                partition
                for partition, consumed in enumerate(reads.consumed)
                if log_starts[partition] <= consumed.begin_offset and not consumed.is_cut
            ]
            lost |= checker.check_atomicity_and_loss(kept)
    for token in lost:
        stream = stream_of_record_id(token)
        sequence = sequence_of_record_id(token)
        if stream in flags and not flags[stream][sequence] & LOST:
            result.lost += 1


class _TransactionChecker:
    """Compares what one set of consumers received with the outcomes of the transactions."""

    def __init__(
        self,
        result: CheckResult,
        generator: RecordGenerator,
        histories: Sequence[TransactionHistory],
        reads: CommittedReads,
    ) -> None:
        self._result = result
        self._generator = generator
        self._histories = histories
        self._reads = reads
        self._received = {
            generator.stream_index(writer, partition): bytearray(len(sequences))
            for writer, history in enumerate(histories)
            for partition, sequences in enumerate(history.transactions)
        }
        """For each sent record, by stream: 1 if it was received."""

    def check_consumed_records(self) -> None:
        """Report each received record that was never sent, is out of order, or belongs to an
        aborted transaction."""
        generator = self._generator
        who = self._reads.who
        for partition, consumed in enumerate(self._reads.consumed):
            tp = TopicPartition(generator.topic, partition)
            check_read_order(self._result, generator, tp, consumed)
            for offset, token in enumerate(consumed.tokens, consumed.begin_offset):
                if token < 0:
                    continue
                stream = stream_of_record_id(token)
                sequence = sequence_of_record_id(token)
                received = self._received[stream]
                if sequence >= len(received):
                    name = "foreign-write"
                    why = "which was never sent"
                else:
                    received[sequence] = 1
                    writer = stream // generator.partitions
                    number = self._histories[writer].transactions[partition][sequence]
                    if self._histories[writer].outcomes[number] != ABORTED:
                        continue
                    name = "aborted-read"
                    why = f"but transaction {number} of writer-{writer} was aborted"
                text = f"{who} received {generator.describe_record(token)} at {tp}@{offset}, {why}"
                self._result.add(name, text, AnomalyLocation(partition, offset))

    def check_atomicity_and_loss(self, partitions: Sequence[int]) -> set[int]:
        """Check that each transaction was received in full.

        A transaction that is not known to be committed may also be missing completely. Returns the
        tokens of committed records that are missing.
        """
        missing: set[int] = set()
        for writer, history in enumerate(self._histories):
            visible = bytearray(len(history.outcomes))
            hidden = bytearray(len(history.outcomes))
            for partition in partitions:
                stream = self._generator.stream_index(writer, partition)
                records = zip(history.transactions[partition], self._received[stream], strict=True)
                for sequence, (number, is_received) in enumerate(records):
                    (visible if is_received else hidden)[number] = 1
                    if not is_received and history.outcomes[number] == OK:
                        token = pack_record_id(stream, sequence)
                        missing.add(token)
                        record = self._generator.describe_record(token)
                        text = f"{record} was committed, but {self._reads.who} did not receive it"
                        self._result.add("unseen", text, AnomalyLocation(partition))
            for number, outcome in enumerate(history.outcomes):
                if outcome != ABORTED and visible[number] and hidden[number]:
                    # Building a description reads the whole history, so only the examples are
                    # described.
                    count = self._result.anomalies.counts.get("partial-commit", 0)
                    text = (
                        self._describe_partial_commit(writer, number)
                        if count < EXAMPLES_MAX
                        else ""
                    )
                    self._result.add("partial-commit", text)
        return missing

    def _describe_partial_commit(self, writer: int, number: int) -> str:
        """Describe how many records of a transaction were received in each partition."""
        history = self._histories[writer]
        parts = []
        for partition, transactions in enumerate(history.transactions):
            received = self._received[self._generator.stream_index(writer, partition)]
            flags = [received[seq] for seq, txn in enumerate(transactions) if txn == number]
            if flags:
                parts.append(f"{sum(flags)} of {len(flags)} in {self._generator.topic}-{partition}")
        outcome = OUTCOMES[history.outcomes[number]]
        transaction = f"transaction {number} of writer-{writer}, which is {outcome}"
        return f"{transaction}: {self._reads.who} received {', '.join(parts)}"


def count_outcomes(histories: Sequence[TransactionHistory]) -> TransactionCounts:
    outcomes = b"".join(history.outcomes for history in histories)
    return TransactionCounts(*(outcomes.count(outcome) for outcome in (OK, ABORTED, UNKNOWN)))
