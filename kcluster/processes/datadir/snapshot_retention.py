"""Finds the topics of a snapshot whose records have passed their retention time since the save.

The brokers would delete these records soon after a restore, so the restore sets `retention.ms=-1`
for such a topic. It does so in the restored metadata, before any broker starts.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from pathlib import Path

from kcluster.basics.entry_names import Entry
from kcluster.config import Settings
from kcluster.core.cluster_clock import ClusterClock
from kcluster.core.metadata.image import BROKER_RESOURCE, TOPIC_RESOURCE
from kcluster.core.metadata.metadata_log import MetadataLog
from kcluster.core.turn import Turn
from kcluster.errors import RemoteProtocolError
from kcluster.observe.files.checked_replica import ReadOnlyFiles
from kcluster.processes.datadir.snapshot_files import COORDINATOR_NAME, Snapshot
from kcluster.supervisor_client.entries import own_entries, partition_of
from kcluster.wire.records.batches import HEADER_BYTES, read_header


def retention_configs(options: Mapping[str, str]) -> dict[str, str]:
    """Return those broker configs that decide when records expire."""
    prefixes = ("log.retention.", "log.cleanup.policy")
    return {name: value for name, value in options.items() if name.startswith(prefixes)}


def topics_expired_since_save(
    snapshot_dir: Path, snapshot: Snapshot, options: Mapping[str, str], now_ms: int
) -> list[str]:
    """Return the topics with records that had not expired at the save, and have at the real time
    `now_ms`. `options` are the settings with which the brokers start.

    Raises OSError, or CorruptLogError if the metadata of the snapshot is damaged."""
    image = MetadataLog(ReadOnlyFiles(snapshot_dir / COORDINATOR_NAME), 0).load(Turn())
    settings_now = Settings(options)
    settings_then = settings_now if snapshot.retention is None else Settings(snapshot.retention)

    def first_kept_ms(settings: Settings, topic: str, at_ms: int) -> float:
        """Return the write time of the oldest record that a topic keeps at this real time."""
        config = settings.log_config(image.config_overrides(TOPIC_RESOURCE, topic))
        if not config.applies_retention or config.retention_ms < 0:
            return -math.inf
        return at_ms + image.clock.ahead_ms - config.retention_ms

    topics = set()
    for broker_dir in own_entries(snapshot_dir, Entry.BROKER):
        settings_now.dynamic = settings_then.dynamic = {
            **image.config_overrides(BROKER_RESOURCE, ""),
            **image.config_overrides(BROKER_RESOURCE, broker_dir.name.rpartition("-")[2]),
        }
        for replica_dir in own_entries(broker_dir, Entry.PARTITION):
            topic = partition_of(replica_dir).topic
            if topic in topics or topic not in image.topics:
                continue
            kept_then_ms = first_kept_ms(settings_then, topic, snapshot.saved_ms)
            kept_now_ms = first_kept_ms(settings_now, topic, now_ms)
            if kept_now_ms <= kept_then_ms:
                continue
            # Retention deletes from the start of a log, and stops at a segment that has not
            # expired. So the first batch that had not expired at the save decides.
            times = _write_times(replica_dir, image.clock)
            if next((ms for ms in times if ms >= kept_then_ms), math.inf) < kept_now_ms:
                topics.add(topic)
    return sorted(topics)


def _write_times(replica_dir: Path, clock: ClusterClock) -> Iterator[int]:
    """Yield when each batch of a log was written, by the cluster's clock."""
    for segment in sorted(own_entries(replica_dir, Entry.SEGMENT)):
        with segment.open("rb") as file:
            while len(data := file.read(HEADER_BYTES)) == HEADER_BYTES:
                try:
                    header = read_header(data)
                except RemoteProtocolError:
                    break  # The broker was killed while it wrote this batch.
                time_ms = header.max_timestamp
                if time_ms >= 0:  # The age of a batch without timestamps begins at the restore.
                    yield time_ms if header.is_log_append_time else clock.to_cluster_ms(time_ms)
                file.seek(header.size - HEADER_BYTES, 1)
