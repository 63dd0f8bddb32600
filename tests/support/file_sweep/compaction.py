"""Switches the compaction of the compacted topic on and off. It is off while the cluster is
stopped, so that the sweep can have a log compacted after its files were damaged."""

from __future__ import annotations

from tests.support.file_sweep.client import SweepClient
from tests.support.file_sweep.reading import READ_UNCOMMITTED, fetch_batches, records_of
from tests.support.file_sweep.topics import COMPACTED

DIRTY_RATIO = "min.cleanable.dirty.ratio"
NEVER = "1"
ALWAYS = "0"

REPLACED = b"replaced"
"""The value of records that a later record of the same key replaces, in a closed segment."""


def compact(client: SweepClient) -> None:
    """Return when the leader has removed all records with the value `REPLACED`."""

    def is_compacted() -> bool:
        records = records_of(fetch_batches(client, COMPACTED, READ_UNCOMMITTED))
        return all(record.value != REPLACED for record in records)

    client.configure(COMPACTED, DIRTY_RATIO, ALWAYS)
    client.wait_until(is_compacted, f"{COMPACTED} is compacted")
    client.configure(COMPACTED, DIRTY_RATIO, NEVER)
