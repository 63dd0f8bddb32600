"""Restores a snapshot, and finds the running groups that it lacks.

The consumers of such a group find no committed offset after the restore, and start again at their
`auto.offset.reset`. Its default is `latest`, so they skip what is written until they have rejoined.

The groups of the snapshot are read from its files. The restored brokers cannot be asked for them,
because a running consumer creates its group again at once.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Final

from kcluster.basics.command_hints import command_with_name, runnable
from kcluster.basics.entry_names import Entry
from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.client.admin import Admin
from kcluster.client.transport.by_name import connect_over_bus
from kcluster.client_core import group_operations
from kcluster.client_core.results import SHARE, STREAMS, Group
from kcluster.errors import CorruptLogError, KclusterError, RemoteProtocolError
from kcluster.processes.datadir.snapshot_files import SNAPSHOTS
from kcluster.supervisor_client.control import ControlClient
from kcluster.supervisor_client.deletion import DeletionPermit
from kcluster.supervisor_client.entries import own_entries, partition_of
from kcluster.wire.bus import control as c
from kcluster.wire.records.group_records import GroupMetadataKey, OffsetCommitKey, decode_key
from kcluster.wire.records.latest_records import LatestRecords

GROUPS_MS: Final = 1_000
"""How long a restore waits for the group coordinators. It is short, because users often restore a
cluster that they have broken."""

READING_PROTOCOLS: Final = ("consumer", SHARE, STREAMS)
"""The protocol types of groups that read topics, unlike the group of Kafka Connect's workers."""


def restore_snapshot(
    permit: DeletionPermit, control: ControlClient, command: c.RestoreSnapshot
) -> list[str]:
    """Restore a snapshot, and return the warnings: one for the topics whose retention was turned
    off, and one for each running group that the snapshot lacks."""
    running_groups = _running_groups(control)
    done = control.restore_snapshot(permit, command)
    warnings = [done.warning] if done.warning else []
    if not running_groups:
        return warnings
    snapshot_dir = permit.directory / SNAPSHOTS / command.name
    replica_dirs = own_entries(snapshot_dir, Entry.BROKER, Entry.PARTITION)
    saved_topics = {partition_of(directory).topic for directory in replica_dirs}
    saved_groups: set[str] = set()
    for directory in replica_dirs:
        if partition_of(directory).topic == OFFSETS_TOPIC:
            saved_groups |= _stored_groups(directory)
    return warnings + [
        _newer_group_warning(group, saved_topics)
        for group in running_groups
        if group.group not in saved_groups
    ]


def _running_groups(control: ControlClient) -> list[Group]:
    """Return the groups that have consumers, or none if the group coordinators do not respond."""
    try:
        with Admin(connect_over_bus(control)) as admin:
            groups = admin.do(group_operations.describe_groups(with_offsets=False), GROUPS_MS)
    except KclusterError:
        return []
    return [group for group in groups if group.members and group.protocol_type in READING_PROTOCOLS]


def _stored_groups(replica_dir: Path) -> set[str]:
    """Return the ids of the groups in one replica of `__consumer_offsets`."""
    latest = LatestRecords()
    groups = set()
    # A log may end within a batch, and the snapshot may be deleted at any time.
    with contextlib.suppress(RemoteProtocolError, OSError):
        for segment in own_entries(replica_dir, Entry.SEGMENT):
            latest.add_batches(segment.read_bytes(), first_offset=0)
    for key_bytes in latest.committed:
        with contextlib.suppress(CorruptLogError):
            key = decode_key(key_bytes)
            if isinstance(key, OffsetCommitKey | GroupMetadataKey):
                groups.add(key.group)
            elif key is not None:
                groups.add(key.group_id)
    return groups


def _newer_group_warning(group: Group, saved_topics: set[str]) -> str:
    """Return the warning with its remedy. `group reset` refuses a topic that does not exist."""
    topics = {tp.topic for member in group.members for tp in member.partitions} & saved_topics
    remedy = "Restart them"
    if topics:
        options = " --share" if group.type == SHARE else ""
        options += "".join(f" --topic {topic}" for topic in sorted(topics))
        reset = command_with_name("group reset", group.group, f"{options} --to earliest")
        remedy = f"Stop them, run `{runnable(reset)}`, and start them again"
    return (
        f"group {group.group} is newer than the snapshot, so its running consumers have lost their"
        f" offsets, and can skip records. {remedy}."
    )
