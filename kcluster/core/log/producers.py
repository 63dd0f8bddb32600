"""The last batches of each producer, so that a repeated batch is recognized and not appended again.

For each producer id, the log remembers the epoch and the last five batches, as Kafka does: a client
has at most five requests in flight, and may repeat any of them. A repeated batch gets a response
with the offsets of the original.

This state follows from the log alone (INV-14). Leaders and followers update it from the batches
they append. Truncation and recovery compute it from the newest snapshot and the batches after it. A
follower whose log begins at the leader's log start gets the state of earlier batches from the
leader. Kafka's follower does not get that state, and would take a repeated batch for a new one.

    <offset>.snapshot   version 1 (2), CRC-32C of the rest (4), count (4), then for each entry:
                        producer id (8), epoch (2), last sequence (4), last offset (8),
                        offset delta (4), timestamp (8), coordinator epoch (4), first offset of
                        the open transaction (8)

Kafka's snapshot has only the last batch of each producer. kcluster's snapshot has an entry for each
of the five batches, oldest first. Kafka can read it, too: it uses the last entry of a producer id.
After the entries, the file lists the transactions whose markers may not be committed yet, as (first
offset (8), offset of the marker (8)). Kafka ignores them. Without them, the last stable offset
could pass such a transaction after a restart (TXN-3).

The marker of a transaction may raise the epoch of its producer. The producer then has no batches
yet; in its entry, the last sequence and the last offset are -1.

Sequence numbers run from 0 to 2**31 - 1 and start again at 0.

When the cluster was restored from a snapshot, producers remember records that are missing. Each
producer may then go on with a later sequence once after each start of the broker, because it may
have been idle since the restore. librdkafka would otherwise stop with a fatal error
(`rd_kafka_handle_idempotent_Produce_error` in `rdkafka_request.c`). Transactional producers may not
do so: a restore fences them (TXN-5).

Sources: KIP-98, KIP-360, KIP-890; Kafka's ProducerStateManager and ProducerAppendInfo.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final

import msgspec
from fastcrc import crc32

from kcluster.basics.limits import LIMITS
from kcluster.core.log.transaction_index import AbortedTransaction
from kcluster.core.log.unfinished_transactions import ENDED_BYTES, UnfinishedTransactions
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.wire.records.batch_header import Field, Header
from kcluster.wire.records.batches import TRANSACTIONAL
from kcluster.wire.records.markers import Marker

BATCHES_KEPT: Final = 5
SEQUENCE_MASK: Final = 0x7FFFFFFF
SNAPSHOT_VERSION: Final = 1
EPOCH_FOR_EACH: Final = 2
"""The first version of the transaction protocol in which the epoch rises with each transaction."""

GAPS_FILE: Final = ".kcluster_restored"
"""This file in a broker's directory says that the cluster was once restored from a snapshot."""

_HEAD: Final = struct.Struct(">hIi")
_ENTRY: Final = struct.Struct(">qhiqiqiq")
_CRC_END: Final = 6

Batch = tuple[int, int, int, int, int]
"""(first sequence, last sequence, base offset, last offset, max timestamp in ms)"""

_LAST_SEQUENCE: Final = 1
_LAST_OFFSET: Final = 3
_NO_BATCH: Final = (-1, -1, -1, -1, -1)


class ProducerStateEntry(msgspec.Struct, eq=False):
    epoch: int
    coordinator_epoch: int = -1
    """The epoch of the transaction coordinator that wrote the producer's last marker; -1 without a
    marker."""
    last_timestamp: int = -1
    """The timestamp of the producer's last batch or marker, in ms since 1970."""
    may_skip: bool = False
    """Whether the producer's next batch may have any later sequence."""
    batches: list[Batch] = []
    """The last batches of this epoch, at most 5, oldest first. There are none after a marker that
    has raised the epoch."""

    @property
    def last_batch(self) -> Batch:
        """The sequences, offsets and timestamp of the producer's last batch. All are -1 if there is
        none."""
        return self.batches[-1] if self.batches else _NO_BATCH

    @property
    def last_sequence(self) -> int:
        return self.last_batch[_LAST_SEQUENCE]


def _stale_epoch_error(producer_id: int, producer_epoch: int, epoch: int) -> ApiError:
    why = f"producer {producer_id}: epoch {producer_epoch} is older than {epoch}"
    return ApiError(ErrorCode.INVALID_PRODUCER_EPOCH, why)


class ProducerStates:
    __slots__ = ("_limit", "_producers", "end_offset", "transactions")

    def __init__(self, limit: int = LIMITS.producers_per_partition) -> None:
        self._producers: dict[int, ProducerStateEntry] = {}
        """The state of each producer by its id, in the order of their last appends."""
        self._limit = limit
        self.transactions = UnfinishedTransactions()
        self.end_offset = 0
        """Exclusive end of the last batch or marker in this state."""

    def __len__(self) -> int:
        return len(self._producers)

    def __contains__(self, producer_id: int) -> bool:
        return producer_id in self._producers

    def knows_sequence(self, producer_id: int) -> bool:
        """Whether the next sequence of this producer is known."""
        entry = self._producers.get(producer_id)
        return entry is not None and not entry.may_skip

    def allow_sequence_gaps(self) -> None:
        """Let each idempotent producer skip sequence numbers once, because records were lost when
        the cluster was restored from a snapshot. Transactional producers, which have a coordinator
        epoch, may not."""
        for producer in self._producers.values():
            producer.may_skip = producer.coordinator_epoch < 0

    def ids(self) -> list[int]:
        return list(self._producers)

    def items(self) -> Iterator[tuple[int, ProducerStateEntry]]:
        """Iterate over (id, state) of the producers, in the order of their last appends. Do not
        change the states."""
        return iter(self._producers.items())

    def last_batches(self) -> dict[int, tuple[int, list[Batch]]]:
        """Return a copy of the state as {producer id: (epoch, last batches)}."""
        return {id: (entry.epoch, list(entry.batches)) for id, entry in self._producers.items()}

    def check_sequence(
        self, producer_id: int, producer_epoch: int, base_sequence: int, last_sequence: int
    ) -> Batch | None:
        """Check a batch's producer epoch and sequence. Returns the original batch if the batch is
        repeated, and None if it is its producer's next batch. Otherwise raises ApiError."""
        entry = self._producers.get(producer_id)
        if entry is None:
            self._check_open_txn_limit()
            # The producer's records may have been deleted by retention, so accept any sequence.
            return None
        epoch = entry.epoch
        if producer_epoch == epoch:
            last = entry.batches[-1][_LAST_SEQUENCE] if entry.batches else -1
            if base_sequence == (last + 1) & SEQUENCE_MASK:
                return None
            for batch in entry.batches:
                if batch[:2] == (base_sequence, last_sequence):
                    return batch
            if entry.may_skip and (base_sequence - last) & SEQUENCE_MASK < SEQUENCE_MASK // 2:
                return None
            why = f"producer {producer_id}: sequence {base_sequence} after {last}"
            raise ApiError(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, why)
        if producer_epoch < epoch:
            raise _stale_epoch_error(producer_id, producer_epoch, epoch)
        if base_sequence != 0 and not entry.may_skip:
            why = f"producer {producer_id}: sequence {base_sequence} first in a new epoch"
            raise ApiError(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, why)
        return None

    def check_epoch(self, producer_id: int, producer_epoch: int) -> None:
        """Check the producer epoch of a batch that this broker writes for a producer. Such batches
        are not repeated, so their sequences do not matter. Raises ApiError."""
        entry = self._producers.get(producer_id)
        if entry is None:
            self._check_open_txn_limit()
        elif producer_epoch < entry.epoch:
            raise _stale_epoch_error(producer_id, producer_epoch, entry.epoch)

    def _check_open_txn_limit(self) -> None:
        """Raise ApiError when a new producer has to wait until a transaction ends."""
        if len(self.transactions.open) >= self._limit:
            # No other producer may be forgotten to make room. Clients try again after this error,
            # which Kafka also uses when it cannot verify a transaction (KIP-890).
            why = f"{self._limit} other producers have open transactions in this partition"
            raise ApiError(ErrorCode.NOT_ENOUGH_REPLICAS, why)

    def update(self, header: Header, base_offset: int, timestamp: int) -> None:
        """Update the state with a batch that is in the log at `base_offset`. `timestamp` is the
        batch's largest timestamp. Only a leader has checked the batch with `check_sequence`
        before."""
        delta = header[Field.LAST_OFFSET_DELTA]
        # The mask makes the state equal to the state from a snapshot, also for a negative sequence.
        # A leader does not accept negative sequences.
        base_sequence = header[Field.BASE_SEQUENCE] & SEQUENCE_MASK
        last_sequence = (base_sequence + delta) & SEQUENCE_MASK
        last_offset = base_offset + delta
        producer_id = header[Field.PRODUCER_ID]
        entry = self._touch_producer(producer_id, header[Field.PRODUCER_EPOCH])
        entry.may_skip = False
        entry.last_timestamp = timestamp
        batches = entry.batches
        batches.append((base_sequence, last_sequence, base_offset, last_offset, timestamp))
        if len(batches) > BATCHES_KEPT:
            del batches[0]
        self.end_offset = last_offset + 1
        if header[Field.ATTRIBUTES] & TRANSACTIONAL:
            self.transactions.open.setdefault(producer_id, base_offset)

    def _touch_producer(self, producer_id: int, producer_epoch: int) -> ProducerStateEntry:
        """Return the state of a producer that has appended in `producer_epoch`, known or new, and
        make it the most recent one."""
        producers = self._producers
        # Removed and inserted again, to keep the dict in the order of the last appends.
        entry = producers.pop(producer_id, None)
        if entry is None:
            if len(producers) >= self._limit:
                self._forget_oldest()
            entry = ProducerStateEntry(producer_epoch)
        elif entry.epoch != producer_epoch:
            entry.epoch = producer_epoch
            entry.batches.clear()
        producers[producer_id] = entry
        return entry

    def _forget_oldest(self) -> None:
        """Forget the producer that has been idle longest. A producer with an open transaction
        stays; a leader refuses new producers instead (`check_sequence`)."""
        open = self.transactions.open
        oldest = next((id for id in self._producers if id not in open), None)
        if oldest is not None:
            del self._producers[oldest]

    def has_batch_at_or_after(self, offset: int) -> bool:
        """Whether a batch or marker in this state contains `offset` or lies after it."""
        return self.end_offset > offset

    def expire(self, timestamp: int) -> int:
        """Remove producers whose last batch or marker has an earlier timestamp, unless their
        transaction is open. Returns how many."""
        open = self.transactions.open
        due = [
            producer_id
            for producer_id, entry in self._producers.items()
            if entry.last_timestamp < timestamp and producer_id not in open
        ]
        for producer_id in due:
            del self._producers[producer_id]
        return len(due)

    # --- transactions ---------------------------------------------------------------------

    def has_verified_transaction(self, producer_id: int, producer_epoch: int) -> bool:
        """Whether the transaction coordinator knows that this log is in the current transaction of
        the producer, so that a batch may be appended to it (TXN-6)."""
        transactions = self.transactions
        is_open = producer_id in transactions.open
        if is_open and self._producers[producer_id].epoch == producer_epoch:
            return True
        guard = transactions.guards.get(producer_id)
        return guard is not None and guard.is_verified and guard.epoch == producer_epoch

    def check_marker(
        self, producer_id: int, producer_epoch: int, coordinator_epoch: int, version: int
    ) -> None:
        """Raise ApiError if a marker comes from an older coordinator (TXN-9), or is outdated.
        `version` is the version of the transaction protocol. From 2 on, each transaction has an
        epoch of its own, and its marker has the next epoch (KIP-890)."""
        entry = self._producers.get(producer_id)
        if entry is None:
            return
        if coordinator_epoch < entry.coordinator_epoch:
            raise ApiError(
                ErrorCode.TRANSACTION_COORDINATOR_FENCED,
                f"producer {producer_id}: transaction coordinator epoch {coordinator_epoch} is "
                f"older than {entry.coordinator_epoch}",
            )
        # Without an open transaction, a marker with the same epoch is a repeated one (KAFKA-19999).
        is_open = producer_id in self.transactions.open
        if producer_epoch < entry.epoch + (version >= EPOCH_FOR_EACH and is_open):
            raise ApiError(
                ErrorCode.INVALID_PRODUCER_EPOCH,
                f"producer {producer_id}: a marker of epoch {producer_epoch} in epoch "
                f"{entry.epoch}",
            )

    def end_transaction(
        self, header: Header, marker: Marker, high_watermark: int
    ) -> AbortedTransaction | None:
        """Update the state with a transaction marker that is in the log. Returns the transaction if
        it had records and was aborted."""
        producer_id = header[Field.PRODUCER_ID]
        offset = header[Field.BASE_OFFSET]
        epoch = header[Field.PRODUCER_EPOCH]
        entry = self._touch_producer(producer_id, epoch)
        entry.coordinator_epoch = marker.coordinator_epoch
        entry.last_timestamp = header[Field.MAX_TIMESTAMP]
        self.end_offset = offset + 1
        first_offset, oldest = self.transactions.record_marker(
            producer_id, epoch, offset, high_watermark
        )
        if first_offset < 0 or marker.is_commit:
            return None
        last_stable_offset = oldest if oldest >= 0 else offset + 1
        return AbortedTransaction(producer_id, first_offset, offset, last_stable_offset)

    # --- snapshots ------------------------------------------------------------------------

    def state_below(self, offset: int) -> ProducerStates:
        """Return the producer state as far as it comes from batches that end before `offset`.
        Another log can start with the result at `offset` and append the later batches. It then
        reaches the same state as this log."""
        kept_entries: list[tuple[int, ProducerStateEntry]] = []
        open = {id: first for id, first in self.transactions.open.items() if first < offset}
        for producer_id, entry in self._producers.items():
            batches = [batch for batch in entry.batches if batch[_LAST_OFFSET] < offset]
            # What markers have said about a producer may not be in the log from `offset` on.
            if batches or entry.coordinator_epoch >= 0 or producer_id in open:
                producer = msgspec.structs.replace(entry, batches=batches, may_skip=False)
                kept_entries.append((producer_id, producer))
        kept_entries.sort(key=lambda entry: entry[1].last_batch[_LAST_OFFSET])
        below = ProducerStates(self._limit)
        below._producers.update(kept_entries)
        below.transactions.open = open
        below.end_offset = min(self.end_offset, offset)
        return below

    def encode(self) -> bytes:
        open = self.transactions.open
        entries = bytearray()
        for producer_id, entry in self._producers.items():
            first_offset = open.get(producer_id, -1)
            last_batch = entry.last_batch
            for batch in entry.batches or [last_batch]:
                _, last, base, end, timestamp = batch
                entries += _ENTRY.pack(
                    producer_id,
                    entry.epoch,
                    last,
                    end,
                    end - base,
                    # Kafka reads only the last entry.
                    entry.last_timestamp if batch is last_batch else timestamp,
                    entry.coordinator_epoch,
                    first_offset,
                )
        body = struct.pack(">i", len(entries) // _ENTRY.size) + entries
        body += self.transactions.encode_unreplicated()
        return struct.pack(">hI", SNAPSHOT_VERSION, crc32.iscsi(body)) + body

    @classmethod
    def decode(cls, data: bytes, limit: int = LIMITS.producers_per_partition) -> ProducerStates:
        """Parse a producer snapshot file. Raises CorruptLogError if it is damaged."""
        if len(data) < _HEAD.size:
            raise CorruptLogError(f"a producer snapshot of {len(data)} bytes")
        version, crc, count = _HEAD.unpack_from(data)
        if version != SNAPSHOT_VERSION:
            raise CorruptLogError(f"a producer snapshot of version {version}")
        entries_end = _HEAD.size + count * _ENTRY.size
        rest_bytes = len(data) - entries_end
        is_whole = count >= 0 and rest_bytes >= 0 and rest_bytes % ENDED_BYTES == 0
        if crc32.iscsi(data[_CRC_END:]) != crc or not is_whole:
            raise CorruptLogError("a producer snapshot has a wrong CRC")
        producers = cls(limit)
        transactions = producers.transactions
        for entry in _ENTRY.iter_unpack(data[_HEAD.size : entries_end]):
            producer_id, epoch, last, end, delta, timestamp, coordinator_epoch, first_offset = entry
            if first_offset >= 0:
                transactions.open[producer_id] = first_offset
            producer_entry = producers._touch_producer(producer_id, epoch)
            producer_entry.coordinator_epoch = coordinator_epoch
            producer_entry.last_timestamp = timestamp
            if end >= 0:
                first = (last - delta) & SEQUENCE_MASK
                producer_entry.batches.append((first, last, end - delta, end, timestamp))
                producers.end_offset = max(producers.end_offset, end + 1)
        transactions.open = dict(sorted(transactions.open.items(), key=lambda item: item[1]))
        transactions.load_unreplicated(data[entries_end:])
        return producers
