"""Compares the sent records with every replica, and with what the readers received.

    replicas --batches--> `held`: the token of the record at each offset --> anomalies, by name

The first replica is read in full. The others are compared with it, batch by batch. From the first
difference on, a replica is read too, and checked on its own. Identical replicas are checked once.
Where retention has deleted the beginning of a log, the records that the readers received stand in
for it, so that a record that was lost there does not count as expired.

The names of the anomalies are those in `guarantee_checks/anomalies.py`, and these two:

    unseen           a record is in the log, but no reader received it although they read to the end
    corrupt-log      a replica has damaged files

Some anomalies are allowed with some producer settings: see `is_anomaly_forbidden`.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import broker_names
from kcluster.errors import CorruptLogError
from kcluster.tools.chaos.load.consumed_records import ConsumedRecords
from kcluster.tools.chaos.load.record_generator import (
    EMPTY,
    FOREIGN,
    OTHER,
    RecordGenerator,
    pack_record_id,
    sequence_of_record_id,
    stream_of_record_id,
)
from kcluster.tools.chaos.load.send_outcomes import FAIL, OK, SentRecords
from kcluster.tools.chaos.load_checks.check_result import AnomalyLocation, CheckResult
from kcluster.tools.chaos.load_checks.replicas import ReplicaBatch, UnreadableReplica
from kcluster.wire.records.batches import read_records

LOST: Final = 1
DUPLICATED: Final = 2
REORDERED: Final = 4


def is_anomaly_forbidden(name: str, acks: int, *, is_idempotent: bool) -> bool:
    """Whether Kafka guarantees a producer with these settings that this anomaly never happens."""
    match name:
        case "lost-write":
            return acks == -1
        case "duplicate" | "reordering":
            return acks == -1 and is_idempotent
    return True


@dataclass(slots=True)
class ReplicaToCheck:
    """A replica to check. The `RecordChecker` sets `records`, `end_offset` and `problem`."""

    broker: int
    batches: Iterable[ReplicaBatch] = ()
    """The batches from the log start to the high watermark. For a replica that is not in sync, they
    end at the high watermark that this replica knows."""
    is_in_sync: bool = True
    records: int = 0
    """Number of records of the load."""
    end_offset: int = -1
    """Exclusive end of the part that was read; -1 if nothing was read."""
    problem: str = ""
    """Why the replica was not read to its end, or "" if it was."""


class _BatchHeaders:
    """The headers of all batches of a replica, to compare other replicas with."""

    __slots__ = ("base", "crc", "epoch", "last")

    def __init__(self) -> None:
        self.base = array("q")
        self.last = array("q")
        self.epoch = array("i")
        self.crc = array("Q")

    def add(self, batch: ReplicaBatch) -> None:
        self.base.append(batch.base_offset)
        self.last.append(batch.last_offset)
        self.epoch.append(batch.leader_epoch)
        self.crc.append(batch.crc)

    def differs_at(self, number: int, batch: ReplicaBatch) -> bool:
        return (
            number >= len(self.base)
            or self.base[number] != batch.base_offset
            or self.last[number] != batch.last_offset
            or self.epoch[number] != batch.leader_epoch
            or self.crc[number] != batch.crc
        )


class RecordChecker:
    def __init__(self, generator: RecordGenerator, streams: list[SentRecords], acks: int) -> None:
        self.result = CheckResult()
        self.flags: dict[int, bytearray] = {}
        """For each sent record, by stream: LOST, DUPLICATED and REORDERED, on any replica."""
        self._generator = generator
        self._streams = streams
        self._acks = acks

    def check_partition(
        self,
        tp: TopicPartition,
        begin_offset: int,
        log_start_offset: int,
        replicas: list[ReplicaToCheck],
        consumed: ConsumedRecords | None = None,
        *,
        is_drained: bool = False,
    ) -> Sequence[int]:
        """Check the replicas of one partition.

        Return the token (the id of a sent record) at each offset from `begin_offset` on, below
        which the load has written nothing. `is_drained` means that the readers have reached the
        end, so a record that they did not receive is an anomaly.
        """
        checker = _PartitionChecker(self, tp, begin_offset, log_start_offset)
        if consumed is not None:
            checker.expired = consumed.record_ids_below(log_start_offset)
        in_order = sorted(replicas, key=lambda replica: (not replica.is_in_sync, replica.broker))
        for replica in in_order:
            checker.read_and_compare_replica(replica)
        checker.check_writes_on_equal_logs()
        if consumed is not None:
            checker.check_consumed_records(consumed, is_drained=is_drained)
        checker.count_anomalies()
        self.flags |= checker.flags
        return checker.stored_tokens or ()


def check_read_order(
    result: CheckResult, generator: RecordGenerator, tp: TopicPartition, consumed: ConsumedRecords
) -> None:
    """Check that no reader went back, and that each offset has always had the same record."""
    for jump in consumed.backwards:
        text = f"{jump.reader} received {tp}@{jump.offset} after {tp}@{jump.expected - 1}"
        result.add("nonmonotonic-poll", text, AnomalyLocation(tp.partition, jump.offset))
    for offset, *tokens in consumed.changed:
        received = ", and ".join(map(generator.describe_record, tokens))
        text = f"{tp}@{offset}: readers received {received}"
        result.add("inconsistent-offsets", text, AnomalyLocation(tp.partition, offset))


class _PartitionChecker:
    def __init__(
        self, checker: RecordChecker, tp: TopicPartition, begin_offset: int, log_start_offset: int
    ) -> None:
        self.result = checker.result
        self.generator = checker._generator
        self.acks = checker._acks
        self.tp = tp
        self.begin = begin_offset
        self.log_start = log_start_offset
        self.streams = {
            stream: checker._streams[stream]
            for stream in range(
                tp.partition, self.generator.stream_count, self.generator.partitions
            )
        }
        self.flags = {stream: bytearray(len(sends)) for stream, sends in self.streams.items()}
        """The part of `RecordChecker.flags` for this partition."""
        self.stored_tokens: array[int] | None = None
        """The id (token) of the record at each offset from `begin` on, in the first replica that
        could be read."""
        self.expired: array[int] = array("q")
        """The ids (tokens) of the records that the readers received below the log start offset, by
        offset from `begin` on."""
        self.headers = _BatchHeaders()
        """The batch headers of the first replica that could be read."""
        self.first_broker = -1
        self.equal: list[int] = []
        """The first replica, and the in-sync replicas that are identical to it."""
        self.has_diverged = False
        """Whether replicas in sync differ, so that an anomaly may be on some of them only."""
        self.is_counted = False
        """Whether a replica has been checked already. `unknown_written` and `expired` are counted
        with the first one only."""

    # --- reading

    def read_and_compare_replica(self, replica: ReplicaToCheck) -> None:
        is_first = self.stored_tokens is None
        stored_tokens: array[int] = array("q")
        headers = _BatchHeaders()
        difference: tuple[int, str] | None = None
        number = 0
        try:
            for batch in replica.batches:
                if batch.last_offset < self.log_start:
                    continue
                replica.end_offset = batch.last_offset + 1
                if is_first:
                    headers.add(batch)
                    self._append_record_ids(stored_tokens, batch)
                    continue
                assert self.stored_tokens is not None
                if difference is None and not self.equal and number == len(self.headers.base):
                    # No replica is in sync, so each may end at another offset. The longest one
                    # becomes the one to compare with.
                    self.headers.add(batch)
                    self._append_record_ids(self.stored_tokens, batch)
                elif difference is None and self.headers.differs_at(number, batch):
                    difference = batch.base_offset, "has another batch there"
                    stored_tokens = self._record_ids_below(batch.base_offset)
                if difference is not None:
                    self._append_record_ids(stored_tokens, batch)
                number += 1
        except CorruptLogError as error:
            replica.problem = str(error)
            text = f"{self.tp} on broker {replica.broker}: {error}"
            location = AnomalyLocation(self.tp.partition, replica.end_offset, (replica.broker,))
            self.result.add("corrupt-log", text, location)
        except UnreadableReplica as error:
            replica.problem = str(error)
            return
        if is_first:
            self.stored_tokens = stored_tokens
            self.headers = headers
            self.first_broker = replica.broker
        elif difference is None and replica.is_in_sync and number < len(self.headers.base):
            difference = self.headers.base[number], "ends there"
            stored_tokens = self._record_ids_below(difference[0])
        if difference is not None:
            at, how = difference
            text = (
                f"{self.tp}: the logs of brokers {self.first_broker} and {replica.broker}"
                f" differ, first at offset {at}: that of broker {replica.broker} {how}"
            )
            location = AnomalyLocation(self.tp.partition, at, (self.first_broker, replica.broker))
            self.result.add("diverged-logs", text, location)
            replica.records = self._count_records(stored_tokens)
            if replica.is_in_sync:
                self.has_diverged = True
                self._check_writes(stored_tokens, [replica.broker])
            return
        replica.records = self._count_records(self._record_ids_below(replica.end_offset))
        if replica.is_in_sync:
            self.equal.append(replica.broker)

    def _record_ids_below(self, end_offset: int) -> array[int]:
        """Return the ids of the records that the first replica has below `end_offset`."""
        assert self.stored_tokens is not None
        return self.stored_tokens[: max(end_offset - self.begin, 0)]

    def check_writes_on_equal_logs(self) -> None:
        if self.stored_tokens is not None and self.equal:
            self._check_writes(self.stored_tokens, self.equal)

    def _append_record_ids(self, tokens: array[int], batch: ReplicaBatch) -> None:
        """Decode the batch, and append to `tokens` the integer that identifies each record (its
        token). Offsets without a record get EMPTY."""
        if batch.last_offset < self.begin:
            return
        token = self.generator.parse_record_id
        begin = self.begin
        try:
            records = read_records(batch.read())
        except Exception as error:
            raise CorruptLogError(f"the batch at offset {batch.base_offset}: {error}") from None
        for record in records:
            index = record.offset - begin  # It is negative for a record from before the load.
            if index > len(tokens):
                tokens.extend([EMPTY] * (index - len(tokens)))
            if index == len(tokens):
                tokens.append(token(record.value))

    def _count_records(self, tokens: array[int]) -> int:
        return len(tokens) - tokens.count(EMPTY) - tokens.count(OTHER)

    # --- sent records

    def _check_writes(self, tokens: array[int], brokers: list[int]) -> None:
        tokens = self.expired + tokens[len(self.expired) :]
        affected = tuple(brokers) if self.has_diverged else ()
        location = AnomalyLocation(self.tp.partition, brokers=affected)
        where = f"{self.tp} on {broker_names(brokers)}"
        offsets = {stream: array("q", [-1]) * len(sends) for stream, sends in self.streams.items()}
        for offset, token in enumerate(tokens, self.begin):
            if token >= 0:
                stream = stream_of_record_id(token)
                sequence = sequence_of_record_id(token)
                stream_offsets = offsets.get(stream)
                if stream_offsets is not None and sequence < len(stream_offsets):
                    if stream_offsets[sequence] < 0:
                        stream_offsets[sequence] = offset
                    else:
                        self._add_duplicate(
                            where, location, token, stream_offsets[sequence], offset
                        )
                    continue
            elif token != FOREIGN:
                continue
            text = f"{where}: {self.generator.describe_record(token)} at offset {offset}"
            self.result.add("foreign-write", text, location.with_offset(offset))
        for stream, stream_offsets in offsets.items():
            self._check_records_of_key(where, location, stream, stream_offsets, tokens)
        self.is_counted = True

    def _add_duplicate(
        self, where: str, location: AnomalyLocation, token: int, first: int, again: int
    ) -> None:
        stream = stream_of_record_id(token)
        sequence = sequence_of_record_id(token)
        self.flags[stream][sequence] |= DUPLICATED
        at_ms = self.streams[stream].settled_ms[sequence]
        text = f"{where}: {self.generator.describe_record(token)} at offsets {first} and {again}"
        self.result.add("duplicate", text, location.with_offset(again, at_ms, first))

    def _check_records_of_key(
        self,
        where: str,
        location: AnomalyLocation,
        stream: int,
        offsets: array[int],
        stored_tokens: array[int],
    ) -> None:
        """Check the records that one producer sent with one key for loss, wrong order and wrong
        offsets. `offsets` has the first offset of each record, or -1 if it is missing."""
        sends = self.streams[stream]
        flags = self.flags[stream]
        last = -1
        key = self.generator.key(stream).decode()
        has_unread = len(self.expired) < self.log_start - self.begin or EMPTY in self.expired

        def add_anomaly(name: str, offset: int, what: str) -> None:
            """Add an anomaly of the loop's current record."""
            text = f"{where}: record {sequence} of key {key} {what}"
            self.result.add(name, text, location.with_offset(offset, sends.settled_ms[sequence]))

        def has_expired(acked_offset: int) -> bool:
            """Whether a missing record counts as expired. A negative offset is unknown."""
            return self._is_expired_unread(acked_offset) if acked_offset >= 0 else has_unread

        records = zip(sends.outcomes, sends.offsets, offsets, strict=True)
        for sequence, (outcome, acked_offset, at) in enumerate(records):
            if outcome != OK:
                if at >= 0 and outcome == FAIL:
                    add_anomaly("phantom-write", at, f"was refused, but is at offset {at}")
                elif at >= 0 and not self.is_counted:
                    self.result.unknown_written += 1
            elif at < 0 and has_expired(acked_offset):
                self.result.expired += not self.is_counted
                self.result.expired_unread += not self.is_counted
            elif at < 0:
                flags[sequence] |= LOST
                how = "sent" if self.acks == 0 else "acknowledged"
                how += f" with offset {acked_offset}" if acked_offset >= 0 else ""
                add_anomaly("lost-write", acked_offset, f"was {how}, but is missing")
            else:
                self.result.expired += at < self.log_start and not self.is_counted
                if at < last:
                    flags[sequence] |= REORDERED
                    what = f"at offset {at}, but the one before it at offset {last}"
                    add_anomaly("reordering", at, what)
                last = max(last, at)
                # With acks=1, a new leader may give the offset of an acknowledged record to another
                # record. If a producer is not idempotent, the acknowledgement may have the offset
                # of the second copy of a duplicate.
                if self.acks == -1 and acked_offset >= 0 and acked_offset != at:
                    index = acked_offset - self.begin
                    is_in_log = 0 <= index < len(stored_tokens)
                    if not is_in_log or stored_tokens[index] != pack_record_id(stream, sequence):
                        what = f"acknowledged with offset {acked_offset}, but is at {at}"
                        add_anomaly("inconsistent-offsets", at, what)

    def _is_expired_unread(self, offset: int) -> bool:
        """Whether retention has deleted the record at this offset before a reader received it."""
        index = offset - self.begin
        is_read = 0 <= index < len(self.expired) and self.expired[index] != EMPTY
        return offset < self.log_start and not is_read

    # --- received records

    def check_consumed_records(self, consumed: ConsumedRecords, *, is_drained: bool) -> None:
        describe = self.generator.describe_record

        def add_anomaly(name: str, offset: int, text: str) -> None:
            self.result.add(name, text, AnomalyLocation(self.tp.partition, offset))

        check_read_order(self.result, self.generator, self.tp, consumed)
        stored_tokens = self.stored_tokens
        if stored_tokens is None:
            return
        for note in consumed.gaps:
            first = max(note.expected, self.begin, self.log_start)
            for offset in range(first, min(note.offset, self.begin + len(stored_tokens))):
                if stored_tokens[offset - self.begin] >= 0:  # a record of this load
                    text = f"{note.reader} did not receive {self.tp}@{offset}"
                    add_anomaly("poll-skip", offset, text)
        skipped = max(self.log_start - self.begin, 0)
        # A replica that is not in sync may end before records that readers received from others.
        end = max(len(stored_tokens), len(consumed.tokens)) if self.equal else len(stored_tokens)
        for index in range(skipped, end):
            stored_token = stored_tokens[index] if index < len(stored_tokens) else EMPTY
            received = consumed.tokens[index] if index < len(consumed.tokens) else EMPTY
            if stored_token == received:
                continue
            offset = index + self.begin
            if received != EMPTY:
                stored = f"broker {self.first_broker} has {describe(stored_token)}"
                text = f"{self.tp}@{offset}: readers received {describe(received)}, but {stored}"
                add_anomaly("inconsistent-offsets", offset, text)
            elif is_drained and not consumed.is_cut and stored_token >= 0:
                text = f"{describe(stored_token)} at {self.tp}@{offset} was received by no reader"
                add_anomaly("unseen", offset, text)

    def count_anomalies(self) -> None:
        for flags in self.flags.values():
            for flag in flags.translate(None, b"\0"):
                self.result.lost += bool(flag & LOST)
                self.result.duplicated += bool(flag & DUPLICATED)
                self.result.reordered += bool(flag & REORDERED)
