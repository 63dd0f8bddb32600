"""Reads and removes the `LogHistory` in the manifests of stopped brokers."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import msgspec

from kcluster.basics.entry_names import Entry
from kcluster.core.log.manifest import FILE_NAME, Manifest, decode_manifest, encode_manifest
from kcluster.errors import CorruptLogError
from kcluster.supervisor_client.entries import own_entries
from kcluster.world.durable_files import replace_file


class StoredHistory(NamedTuple):
    """What a log's manifest says about the cluster that has written it."""

    broker_dir: Path
    topic_id: bytes
    cluster_id: str


def read_log_histories(cluster_dir: Path) -> Iterator[StoredHistory]:
    """Yield the history of each log whose manifest has one."""
    for path, manifest in _read_manifests(cluster_dir):
        if manifest.history is not None:
            yield StoredHistory(path.parent.parent, manifest.topic_id, manifest.history.cluster_id)


def forget_log_histories(cluster_dir: Path) -> None:
    """Let all logs become part of the history that a restore or a copy of a cluster begins."""
    for path, manifest in _read_manifests(cluster_dir):
        if manifest.history is not None:
            data = encode_manifest(msgspec.structs.replace(manifest, history=None))
            replace_file(path, data, durable=manifest.compacted_up_to > manifest.log_start_offset)


def _read_manifests(cluster_dir: Path) -> Iterator[tuple[Path, Manifest]]:
    """Yield the manifests that can be read. The brokers do without the others."""
    for partition in own_entries(cluster_dir, Entry.BROKER, Entry.ANY_PARTITION):
        path = partition / FILE_NAME
        try:
            manifest = decode_manifest(path.read_bytes())
        except OSError, CorruptLogError:
            continue
        yield path, manifest
