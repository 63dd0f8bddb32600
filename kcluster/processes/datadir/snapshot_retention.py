"""Finds the topics of a snapshot whose records have passed their retention time since the save.

The brokers would delete these records soon after a restore, so the restore sets `retention.ms=-1`
for such a topic. It does so in the restored metadata, before any broker starts.
"""

from __future__ import annotations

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
from kcluster.processes.datadir.snapshot_files import COORDINATOR_NAME
from kcluster.supervisor_client.entries import own_entries, partition_of
from kcluster.wire.records.batches import HEADER_BYTES, read_header


def topics_expired_between(
    snapshot_dir: Path, options: Mapping[str, str], saved_ms: int, now_ms: int
) -> list[str]:
    """Return the topics with records that have expired between the real times `saved_ms` and
    `now_ms`. `options` are the settings with which the brokers start.

    Raises OSError, or CorruptLogError if the metadata of the snapshot is damaged."""
    image = MetadataLog(ReadOnlyFiles(snapshot_dir / COORDINATOR_NAME), 0).load(Turn())
    settings = Settings(options)
    topics = set()
    for broker_dir in own_entries(snapshot_dir, Entry.BROKER):
        broker = broker_dir.name.rpartition("-")[2]
        settings.dynamic = {
            **image.config_overrides(BROKER_RESOURCE, ""),
            **image.config_overrides(BROKER_RESOURCE, broker),
        }
        for replica_dir in own_entries(broker_dir, Entry.PARTITION):
            topic = partition_of(replica_dir).topic
            if topic in topics or topic not in image.topics:
                continue
            config = settings.log_config(image.config_overrides(TOPIC_RESOURCE, topic))
            if not config.applies_retention or config.retention_ms < 0:
                continue
            # Retention deletes from the start of a log, and stops at a segment that has not
            # expired. So the first batch that had not expired at the save decides.
            for written_ms in _write_times(replica_dir, image.clock):
                expiry_ms = written_ms + config.retention_ms - image.clock.ahead_ms
                if expiry_ms >= saved_ms:
                    if expiry_ms < now_ms:
                        topics.add(topic)
                    break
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
                yield time_ms if header.is_log_append_time else clock.to_cluster_ms(time_ms)
                file.seek(header.size - HEADER_BYTES, 1)
