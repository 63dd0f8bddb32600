"""Checks that the transaction indexes of one replica match the aborted transactions in its log."""

from __future__ import annotations

from kcluster.core.log.segment import TXN_INDEX
from kcluster.core.log.transaction_index import TransactionIndex
from kcluster.errors import CorruptLogError
from kcluster.observe.files.checked_replica import CheckedReplica, ReadOnlyFiles, StoredBatch
from kcluster.wire.records.batch_header import Field
from kcluster.wire.records.batches import CONTROL, TRANSACTIONAL
from kcluster.wire.records.markers import read_marker


class OpenTransactions:
    """The batches of the open transactions, while a log is read in order."""

    def __init__(self, files: ReadOnlyFiles) -> None:
        self._files = files
        self._batches: dict[int, list[StoredBatch]] = {}
        """By producer id."""

    def add(self, batch: StoredBatch) -> list[StoredBatch]:
        """Add the next batch of the log. Returns the batches that it aborts."""
        attributes = batch.header[Field.ATTRIBUTES]
        producer_id = batch.header[Field.PRODUCER_ID]
        if attributes & CONTROL:
            ended = self._batches.pop(producer_id, [])
            marker = read_marker(self._files.read(batch.path, batch.position, batch.size))
            is_abort = marker is not None and not marker.is_commit
            return ended if is_abort else []
        if attributes & TRANSACTIONAL and batch.header[Field.RECORD_COUNT]:
            self._batches.setdefault(producer_id, []).append(batch)
        return []


class TransactionIndexCheck:
    """Collects what the transaction index of one segment must have."""

    def __init__(self) -> None:
        self._markers: set[int] = set()
        self._aborted: dict[int, tuple[int, int]] = {}
        """{offset of the marker: (producer id, first offset that is left)}"""

    def add(self, batch: StoredBatch, aborted: list[StoredBatch]) -> None:
        """Record the next batch of the segment. `aborted` are the batches that it aborts."""
        if batch.header[Field.ATTRIBUTES] & CONTROL:
            self._markers.add(batch.base_offset)
        if aborted:
            first = aborted[0]
            self._aborted[batch.base_offset] = first.header[Field.PRODUCER_ID], first.base_offset

    def compare(
        self, replica: CheckedReplica, files: ReadOnlyFiles, log: str, base_offset: int
    ) -> None:
        """Compare the transaction index of a sealed or closed segment with the collected aborts,
        and report differences as damage. Other segments may have no index yet. `log` is the path of
        the log file."""
        index = TransactionIndex(log.removesuffix(".log") + TXN_INDEX)
        size = files.size(index.path)
        if size >= 0:
            try:
                index.load(files.read(index.path, 0, size), base_offset)
            except CorruptLogError as error:
                replica.report_damage(index.path, str(error).removeprefix(f"{index.path} "))
                return
        entries = {entry.last_offset: entry for entry in index}
        for offset, (producer_id, first_offset) in self._aborted.items():
            entry = entries.get(offset)
            # Retention or compaction may have deleted the first records of the transaction.
            if not entry or entry.producer_id != producer_id or entry.first_offset > first_offset:
                what = f"lacks a transaction of producer {producer_id}, aborted at offset {offset}"
                replica.report_damage(index.path, what, offset)
        for offset in sorted(entries.keys() - self._markers):
            replica.report_damage(index.path, f"there is no marker at offset {offset}", offset)
