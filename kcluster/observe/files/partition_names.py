"""Finds the partitions that a name stands for, in a cluster that need not run."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from kcluster.basics.entry_names import Entry
from kcluster.basics.partitions import TopicPartition, partitions_named
from kcluster.supervisor_client.entries import own_entries, partition_of
from kcluster.wire.bus.events import ClusterEvent


def stored_partitions(directory: Path) -> set[TopicPartition]:
    """Return the partitions of which any broker of the cluster in `directory` has a log."""
    return set(map(partition_of, own_entries(directory, Entry.BROKER, Entry.PARTITION)))


def partitions_in_events(events: Iterable[ClusterEvent]) -> set[TopicPartition]:
    """Return the partitions that these events are about."""
    return {
        TopicPartition(event.topic, event.partition)
        for event in events
        if event.topic and event.partition >= 0
    }


def is_topic_name(name: str, directory: Path, events: Iterable[ClusterEvent]) -> bool | None:
    """Return True if `name` stands for a topic, False if for a partition, and None if neither is
    known. The `events` know deleted topics. They are read only if no log has the name, so a deleted
    topic hides no partition."""
    partitions = partitions_named(name, stored_partitions(directory))
    partitions = partitions or partitions_named(name, partitions_in_events(events))
    if not partitions:
        return None
    return partitions[0].topic == name
