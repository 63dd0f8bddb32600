"""Checks all files of a cluster, running or stopped, for `kcluster verify`.

    each replica        CRC, offsets and epochs of every batch; indexes and other small files (see
                        `verify_log`)
    in-sync replicas    must be identical below the high watermark. Replicas of a compacted topic
                        are compared record by record, because each broker compacts its own log
                        (see `verify_compacted`). So are the replicas of a topic that was compacted
                        before its settings changed.
    coordinator         its metadata log and snapshots, with all that the brokers have applied

On a running cluster, each log is checked up to the end that its broker has reported at the start,
because the file grows. Partitions that seem damaged are checked again, with new reports. Retention,
compaction or truncation may have changed the files meanwhile, but real damage is found each time.
"""

from __future__ import annotations

import operator
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from kcluster.basics.command_hints import runnable
from kcluster.basics.entry_names import Entry
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.config.settings import Settings
from kcluster.core.log import checkpoints
from kcluster.core.log.checkpoints import CLEAN_SHUTDOWN, read_previous_broker_epoch
from kcluster.core.metadata.image import BROKER_RESOURCE, TOPIC_RESOURCE, ClusterImage, TopicImage
from kcluster.core.metadata.metadata_log import DIRECTORY, MetadataLog
from kcluster.core.metadata.offset_files import highest_applied_offset
from kcluster.core.metadata.records import PartitionChanged
from kcluster.core.turn import Turn
from kcluster.errors import CorruptLogError
from kcluster.observe.files.checked_replica import (
    CheckedReplica,
    Damage,
    ReadOnlyFiles,
    StoredBatch,
)
from kcluster.observe.files.segments import data_dir
from kcluster.observe.files.verify_compacted import CompactedLog, find_differences
from kcluster.observe.files.verify_log import check_log
from kcluster.supervisor_client.entries import own_entries
from kcluster.wire.bus.monitoring import ReplicaState

ReplicaStates = dict[int, dict[tuple[str, int], ReplicaState]]
"""What the brokers report, as {broker: {(topic, partition): state}}."""
Checkpoints = dict[tuple[int, str], dict[TopicPartition, int]]
"""The offsets in the checkpoint files, by broker and name of the file."""

SCHEMA: Final = 1

RECHECKS: Final = 3
"""How often the same damage must be found again in a running cluster before it is reported."""


class VerifyReport(msgspec.Struct, kw_only=True):
    """What `kcluster verify -o json` prints."""

    schema: int
    name: str
    is_running: bool
    partitions: int = 0
    replicas: int = 0
    segments: int = 0
    batches: int = 0
    bytes: int = 0
    damage: list[Damage] = []
    notes: list[str] = []
    """Findings that are not damage, such as an unfinished write that the next start removes, or a
    replica that is not in sync."""


class ClusterToVerify(msgspec.Struct):
    """The directory, brokers and metadata of the cluster whose files are checked."""

    name: str
    directory: Path
    brokers: list[int]
    image: ClusterImage
    replica_states: Callable[[], ReplicaStates] | None = None
    """Asks all brokers for the states of all their replicas. None if the cluster is stopped."""
    options: dict[str, str] = {}
    """The settings with which the brokers were started."""
    repairs: list[str] = []
    """What the running brokers have found on their disks since they started, and done about it."""

    def is_compacted(self, topic: str, broker: int) -> bool:
        """Whether this broker compacts the topic, by a setting of the topic or by its default."""
        settings = Settings(self.options)
        overrides = self.image.config_overrides
        settings.dynamic = overrides(BROKER_RESOURCE, "") | overrides(BROKER_RESOURCE, str(broker))
        return "compact" in settings.topic_value("cleanup.policy", overrides(TOPIC_RESOURCE, topic))


class _PartitionResult(NamedTuple):
    """The result of one check of a partition."""

    replicas: list[CheckedReplica]
    batches: int
    damage: set[Damage]


def read_metadata(directory: Path) -> ClusterImage:
    """The metadata in the directory of a stopped coordinator. CorruptLogError if it is damaged."""
    return MetadataLog(ReadOnlyFiles(directory), 0).load(Turn())


def verify_cluster(
    cluster: ClusterToVerify, progress: Callable[[str, int, int], None] | None = None
) -> VerifyReport:
    """Check a cluster. `progress` is called with (partition, checked bytes, all bytes)."""
    report = VerifyReport(
        schema=SCHEMA, name=cluster.name, is_running=cluster.replica_states is not None
    )
    _check_metadata_log(cluster, report)
    stored = _check_checkpoints(cluster, report)
    _check_shutdown_markers(cluster, report)
    report.notes += cluster.repairs
    partitions = {
        TopicPartition(name, index): (topic, state)
        for name, topic in sorted(cluster.image.topics.items())
        for index, state in sorted(topic.partitions.items())
    }
    total = 0
    for path in own_entries(cluster.directory, Entry.BROKER, Entry.PARTITION, Entry.SEGMENT):
        with suppress(FileNotFoundError):  # Retention has just deleted the segment.
            total += path.stat().st_size

    def check_partition(tp: TopicPartition, reported: ReplicaStates) -> _PartitionResult:
        topic, state = partitions[tp]
        replicas, high_watermark = _replicas_to_check(cluster, topic, state, stored, reported)
        batches = _check_partition(cluster, topic, replicas, high_watermark)
        damage = {finding for replica in replicas for finding in replica.findings}
        return _PartitionResult(replicas, batches, damage)

    reported = cluster.replica_states() if cluster.replica_states is not None else {}
    results: dict[TopicPartition, _PartitionResult] = {}
    done = 0
    for tp in partitions:
        if progress is not None:
            progress(str(tp), done, total)
        results[tp] = check_partition(tp, reported)
        done += sum(replica.size for replica in results[tp].replicas)
    for attempt in range(RECHECKS):
        suspected = [tp for tp, result in results.items() if result.damage]
        if not suspected or cluster.replica_states is None:
            break
        reported = cluster.replica_states()
        for tp in suspected:
            again = check_partition(tp, reported)
            # The findings of the first check do not count. Its reports may have been old, and a
            # false finding can hide a real one later in the log.
            if attempt:
                again.damage.intersection_update(results[tp].damage)
            results[tp] = again
    for replicas, batches, damage in results.values():
        report.partitions += 1
        report.replicas += len(replicas)
        report.batches += batches
        report.segments += sum(replica.segments for replica in replicas)
        report.bytes += sum(replica.size for replica in replicas)
        report.damage += sorted(damage)
        report.notes += [note for replica in replicas for note in replica.notes]
    if progress is not None:
        progress("", total, total)
    return report


def _replicas_to_check(
    cluster: ClusterToVerify,
    topic: TopicImage,
    state: PartitionChanged,
    stored: Checkpoints,
    reported: ReplicaStates,
) -> tuple[list[CheckedReplica], int]:
    """Return the replicas of a partition that are not offline, and the offset below which they must
    be identical."""
    tp = TopicPartition(topic.name, state.partition)
    replicas = []
    high_watermarks = []
    for broker in state.replicas:
        live = reported.get(broker, {}).get((tp.topic, tp.partition))
        if live is not None and live.role == "offline":
            continue
        if live is not None:
            is_in_sync = live.is_in_sync
            start = live.log_start_offset
            end = live.log_end_offset
            high_watermarks.append(live.high_watermark)
        else:
            is_in_sync = broker in state.isr
            end = -1
            start = stored.get((broker, checkpoints.LOG_STARTS), {}).get(tp, 0)
            high_watermarks.append(stored.get((broker, checkpoints.HIGH_WATERMARKS), {}).get(tp, 0))
        directory = data_dir(cluster.directory, broker)
        replicas.append(
            CheckedReplica(
                tp=tp,
                broker=broker,
                data_dir=directory,
                name=directory.name,
                topic_id=topic.id,
                history=cluster.image.history,
                is_in_sync=is_in_sync,
                end=end,
                start=start,
            )
        )
    # Brokers report one after the other, so a follower may have reported an earlier state.
    ends = [replica.end for replica in replicas if replica.is_in_sync and replica.is_running]
    return replicas, min([max(high_watermarks, default=0), *ends])


def _check_partition(
    cluster: ClusterToVerify, topic: TopicImage, replicas: list[CheckedReplica], high_watermark: int
) -> int:
    """Check and compare the replicas. Returns the number of checked batches."""
    is_compacted = any(cluster.is_compacted(topic.name, replica.broker) for replica in replicas)
    if not is_compacted and not topic.name.startswith("__"):
        batches = _compare_bytes(replicas, high_watermark)
        if not any(replica.was_compacted for replica in replicas):
            return batches
        replicas[:] = [replica.copy_without_findings() for replica in replicas]
    return _compare_records(replicas, high_watermark)


# --- byte by byte -------------------------------------------------------------------------


def _compare_bytes(replicas: list[CheckedReplica], high_watermark: int) -> int:
    """Compare all replicas, batch by batch.

    Each in-sync replica is compared with the content that most in-sync replicas have. A replica
    that begins at a higher offset, because of retention, is compared from there on."""
    walks = {replica.broker: check_log(replica) for replica in replicas}
    heads: dict[int, StoredBatch | None] = {id: next(walk, None) for id, walk in walks.items()}
    by_id = {replica.broker: replica for replica in replicas}
    batches = 0
    differs: set[int] = set()
    while any(head is not None for head in heads.values()):
        offset = min(head.base_offset for head in heads.values() if head is not None)
        batches_at_offset = {
            id: h for id, h in heads.items() if h is not None and h.base_offset == offset
        }
        bytes_by_broker: dict[int, bytes] = {}
        for id, batch in batches_at_offset.items():
            replica = by_id[id]
            batches += 1
            if id not in differs and replica.is_in_sync and batch.last_offset < high_watermark:
                files = ReadOnlyFiles(replica.data_dir)
                bytes_by_broker[id] = files.read(batch.path, batch.position, batch.size)
            heads[id] = next(walks[id], None)
        majority_id = _majority_broker(bytes_by_broker, operator.eq)
        for id, data in bytes_by_broker.items():
            if data != bytes_by_broker[majority_id]:
                position_in_batch = _first_difference(data, bytes_by_broker[majority_id])
                at = batches_at_offset[id].position + position_in_batch
                by_id[id].report_damage(
                    batches_at_offset[id].path, f"differs from broker {majority_id}", offset, at
                )
                differs.add(id)
    _check_log_ends(replicas, high_watermark)
    return batches


def _majority_broker[T](contents: dict[int, T], agree: Callable[[T, T], bool]) -> int:
    """The first broker whose content agrees with the content of most brokers; -1 if there is
    none."""
    votes = {
        id: sum(agree(content, other) for other in contents.values())
        for id, content in contents.items()
    }
    return max(votes, key=lambda broker: votes[broker], default=-1)


def _first_difference(first: bytes, other: bytes) -> int:
    pairs = enumerate(zip(first, other, strict=False))
    return next((at for at, (a, b) in pairs if a != b), min(len(first), len(other)))


def _check_log_ends(replicas: list[CheckedReplica], high_watermark: int) -> None:
    for replica in replicas:
        end = replica.checked_end
        if replica.findings:
            continue
        if end < high_watermark and replica.is_in_sync and not replica.is_running:
            what = f"ends at offset {end}, below the high watermark {high_watermark}"
            replica.report_damage(str(replica.tp), what, end)
        elif end < high_watermark and not replica.is_in_sync:
            what = f"not in sync, ends at offset {end}; the high watermark is {high_watermark}"
            replica.add_note(str(replica.tp), what)


# --- record by record ---------------------------------------------------------------------


def _compare_records(replicas: list[CheckedReplica], high_watermark: int) -> int:
    """Compare the replicas of a compacted topic.

    Each in-sync replica without damage is compared with a reference replica, which agrees with the
    majority of these replicas."""
    logs = [CompactedLog(replica, high_watermark) for replica in replicas]
    differing = find_differences(logs)
    in_sync = (log for log in logs if log.replica.is_in_sync)
    sound = {log.replica.broker: log for log in in_sync if not log.replica.findings}
    majority_id = _majority_broker({id: id for id in sound}, lambda a, b: (a, b) not in differing)
    for id, log in sound.items():
        if (id, majority_id) in differing:
            what, offset = differing[id, majority_id]
            path, position = log.locate_record(offset)
            log.replica.report_damage(path, f"{what} broker {majority_id}", offset, position)
    _check_log_ends(replicas, high_watermark)
    return sum(log.batches for log in logs)


# --- metadata log and checkpoints ---------------------------------------------------------


def _check_metadata_log(cluster: ClusterToVerify, report: VerifyReport) -> None:
    turn = Turn()
    # These offsets are read first, because the log of a running cluster grows.
    broker_files = (ReadOnlyFiles(data_dir(cluster.directory, id)) for id in cluster.brokers)
    applied_offset = highest_applied_offset(broker_files)
    try:
        MetadataLog(ReadOnlyFiles(cluster.directory / "coordinator"), 0).load(turn, applied_offset)
    except CorruptLogError as error:
        report.damage.append(Damage("", -1, COORDINATOR, f"coordinator/{DIRECTORY}", str(error)))
    if cluster.replica_states is None:
        report.notes += [f"coordinator: {trace.text}" for trace in turn.traces]


def _check_shutdown_markers(cluster: ClusterToVerify, report: VerifyReport) -> None:
    """Report the stopped brokers whose files are from an earlier run than their last one."""
    for broker in cluster.brokers:
        directory = data_dir(cluster.directory, broker)
        registration = cluster.image.brokers.get(broker)
        previous_epoch = -1
        with suppress(CorruptLogError):  # The broker does without a damaged marker.
            previous_epoch = read_previous_broker_epoch(ReadOnlyFiles(directory))
        if registration is not None and 0 <= previous_epoch < registration.broker_epoch:
            what = (
                f"is from an earlier run: it has broker epoch {previous_epoch}, and the last run "
                f"had {registration.broker_epoch}"
            )
            report.damage.append(Damage("", -1, broker, f"{directory.name}/{CLEAN_SHUTDOWN}", what))


def _check_checkpoints(cluster: ClusterToVerify, report: VerifyReport) -> Checkpoints:
    """Check the checkpoint files, and return the offsets in the files that are not damaged."""
    stored: Checkpoints = {}
    for broker in cluster.brokers:
        directory = data_dir(cluster.directory, broker)
        for name in (
            checkpoints.RECOVERY_POINTS,
            checkpoints.HIGH_WATERMARKS,
            checkpoints.LOG_STARTS,
            checkpoints.FIRST_DIRTY,
        ):
            try:
                data = ReadOnlyFiles(directory).read(name, 0, 64 << 20)
                stored[broker, name] = checkpoints.parse_offsets(data)
            except CorruptLogError as error:
                path = f"{directory.name}/{name}"
                report.damage.append(Damage("", -1, broker, path, str(error)))
        report.notes += [
            f"{directory.name}/{path.name}: the broker has set it aside, so it was not checked;"
            f" `{runnable('kcluster events --type warning')}` says why"
            for path in own_entries(directory, Entry.STRAY_PARTITION)
        ]
    return stored
