"""The replicas on this broker's disk, and their directories.

    <topic>-<partition>                     a replica; partition.metadata has the topic's id
    <topic>-<partition>.<hex>-delete        its topic was deleted, or it moved to another broker;
                                            its files are being deleted
    <topic>-<partition>.<hex>-stray         the metadata does not know it, so it is set aside; it is
                                            deleted only when the deletion of its topic is on record

When a log is found damaged, its valid part is kept, and the rest is fetched from the leader. A file
marks the log as damaged until the controller knows about it (see `core/log/damage.py`).

A replica is deleted only because of a metadata record: the TopicDeleted with its topic id, or a
PartitionChanged without this broker. When the broker receives complete metadata in which a
replica is merely missing, the replica is set aside, so that damaged or lost metadata does not cost
data (INV-17, KAFKA-10533). There is one exception: the metadata has the partition on other brokers,
in a higher leader epoch than any in this log. Then the metadata is newer than the log, and the
replica was moved while this broker was down (KIP-455).
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count, islice
from random import Random
from typing import Final

import msgspec

from kcluster.basics.entry_names import Entry, is_directory_name
from kcluster.basics.partitions import TopicPartition, parse_partition_name
from kcluster.config import LogConfig
from kcluster.core import traces
from kcluster.core.broker.checkpoints import Checkpoints
from kcluster.core.broker.state import BrokerState
from kcluster.core.log import damage
from kcluster.core.log.manifest import read_manifest
from kcluster.core.log.partition_log import PartitionLog, RestartKind
from kcluster.core.log.partition_metadata import FILE_NAME, format_metadata, parse_metadata
from kcluster.core.log.producers import GAPS_FILE
from kcluster.core.metadata.image import TOPIC_RESOURCE, ClusterImage
from kcluster.core.metadata.records import PartitionChanged
from kcluster.core.replication.replica import Replica
from kcluster.core.turn import Delete, Rename, Replace, SyncCompleted, Turn
from kcluster.errors import CorruptLogError, errno_name
from kcluster.wire.bus.servers import LogEnd

_METADATA_LOG: Final = "__cluster_metadata"
_NAME_BYTES: Final = 255
"""The longest file name that common file systems allow."""

MANIFESTS_PER_TURN: Final = 20
"""How many manifests a periodic task writes at once. After a failover, thousands may be due."""

NOTICES: Final = 1000
"""How many notices are kept for status requests. The broker's log file has all of them."""


class LocalReplicas(msgspec.Struct, eq=False):
    """Opens, creates and removes the replicas in `BrokerState.replicas`."""

    _state: BrokerState
    _random: Random
    _checkpoints: Checkpoints
    _by_directory: dict[str, Replica] = {}
    damaged: set[TopicPartition] = set()
    """Logs that were found damaged at this start, and may lack committed records (INV-11)."""
    notices: list[traces.Warned] = []
    """A warning for each problem that was found on disk since the start."""
    losses: list[traces.Warned] = []
    """A warning for each truncation of committed records since the start, in existing logs."""
    _sync_tokens: Iterator[int] = msgspec.field(default_factory=lambda: count(1))
    """Shared by all logs, because the sync of a deleted log may end when a new log has the same
    path."""
    _leaving: dict[str, str] = {}
    """Directories of removed replicas, each with the cause for setting it aside, or "" when it
    is to be deleted."""
    _discarded: list[str] = []
    """Renamed directories that are still to be deleted."""
    _set_aside: dict[str, bytes] = {}
    """The topic id of each directory that is set aside, if it is known."""
    moved: set[str] = set()
    """Directories that this turn renames.

    Until the turn is carried out, they still exist on disk."""

    def replica_of_path(self, path: str) -> Replica | None:
        """The replica that this file or directory belongs to."""
        return self._by_directory.get(path.split("/", 1)[0])

    # --- start ----------------------------------------------------------------------------

    def recover(self, turn: Turn, restart: RestartKind) -> None:
        """Open all logs on disk. The registration then reports where each of them ends."""
        for problem in self._checkpoints.problems:
            self.report_disk_problem(turn, problem, traces.WarningKind.FILE_IGNORED)
        for name in self._state.files.list(""):
            if not is_directory_name(name, Entry.ANY_PARTITION):
                continue
            if self._state.files.size(name) >= 0:  # This is a file, such as `._orders-0` of macOS.
                continue
            if is_directory_name(name, Entry.DELETED_PARTITION):
                turn.disk.append(Delete(name, is_unhurried=True))
                continue
            if is_directory_name(name, Entry.STRAY_PARTITION):
                if topic_id := self._read_undisputed_topic_id(name):
                    self._set_aside[name] = topic_id
                continue
            tp = parse_partition_name(name)
            assert tp is not None
            if tp.topic == _METADATA_LOG:
                continue
            notice_count = len(self.notices)
            topic_id = self._read_topic_id(name) or self._restore_topic_id(turn, name)
            if topic_id is None:
                self._rename_as_stray(turn, name, "its topic id cannot be read")
            may_be_empty = restart is RestartKind.LOSSY and not self._checkpoints.was_synced(tp)
            if may_be_empty and self._state.files.size(f"{name}/{FILE_NAME}") == 0:
                # The power failure explains the lost topic id, so only the events tell of it.
                del self.notices[notice_count:]
            if topic_id is not None:
                self._recover_replica(turn, restart, name, tp, topic_id)
        self._checkpoints.write_lowered_offsets(turn)
        if self._state.files.size(GAPS_FILE) >= 0:
            for replica in self._state.replicas.values():
                replica.log.producers.allow_sequence_gaps()

    def _recover_replica(
        self, turn: Turn, restart: RestartKind, directory: str, tp: TopicPartition, topic_id: bytes
    ) -> None:
        def new_log() -> PartitionLog:
            log = self._new_log(tp, topic_id, directory)
            if restart is not RestartKind.CLEAN or not self._checkpoints.was_synced(tp):
                # This file is synced with the first records, so not even a clean shutdown syncs
                # it in an empty log. A crash may have come before that sync. So may a start after a
                # power failure, which is repeated if its process crashes early.
                log.syncs.unsynced_path = f"{directory}/{FILE_NAME}"
            return log

        log = new_log()
        offline = ""
        cause = damage.read_damage_cause(self._state.files, directory)
        if cause is None:
            try:
                self._checkpoints.open_log(turn, log, restart)
            except CorruptLogError as error:
                cause = str(error)
                damage.mark_damaged(turn, directory, cause)
        if cause is not None:
            # Keep the valid part of the log; the rest is fetched from the leader. Until then this
            # replica is treated like one that has lost data in a power failure (C3).
            text = f"{tp} is damaged, so only its valid part is kept: {cause}"
            self._report_damage(turn, tp, text)
            self.damaged.add(tp)
            log = new_log()
            try:
                self._checkpoints.open_log(turn, log, restart, repair=True)
            except CorruptLogError as worse:
                offline = f"recovery failed: {worse}"
                turn.trace(traces.LogOffline(tp.topic, tp.partition, offline))
        for repair in log.repairs:
            self.report_disk_problem(turn, repair, traces.WarningKind.LOG_REPAIRED)
        if log.needs_copy:
            self.damaged.add(tp)
        if log.needs_copy and log.repairs:
            text = f"{tp} is damaged, so it is copied again if another replica can lead"
            self._report_damage(turn, tp, text)
        replica = Replica(tp, topic_id, log)
        replica.offline = offline
        self._add(replica, directory)

    def report_disk_problem(self, turn: Turn, text: str, kind: str) -> None:
        """Add a warning of one `WarningKind` to the broker's log file and to its status."""
        self._add_notice(turn, traces.Warned(text, kind))

    def _report_damage(self, turn: Turn, tp: TopicPartition, text: str) -> None:
        self._add_notice(turn, traces.Warned.about(tp, text, traces.WarningKind.LOG_DAMAGED))

    def _add_notice(self, turn: Turn, warning: traces.Warned) -> None:
        turn.trace(warning)
        if len(self.notices) < NOTICES:
            self.notices.append(warning)

    def report_kept_records(self, turn: Turn, replica: Replica, warning: traces.Warned) -> None:
        """Say once that a replica has kept committed records which its leader lacks."""
        if warning != replica.kept_notice:
            self._withdraw_kept_notice(replica)
            replica.kept_notice = warning
            self._add_notice(turn, warning)

    def report_lost_records(self, turn: Turn, replica: Replica, warning: traces.Warned) -> None:
        """Say that a replica truncates committed records, and no longer that it has kept them."""
        self._withdraw_kept_notice(replica)
        turn.trace(warning)
        if len(self.losses) < NOTICES:
            self.losses.append(warning)

    def _withdraw_kept_notice(self, replica: Replica) -> None:
        if replica.kept_notice in self.notices:
            self.notices.remove(replica.kept_notice)
        replica.kept_notice = None

    def rebuild_stale_indexes(self, turn: Turn) -> None:
        """Write corrected versions of indexes that were found to contradict their logs."""
        for replica in self._state.replicas.values():
            stale = [segment for segment in replica.log.chain if segment.indexes.is_stale]
            for segment in stale:
                path = segment.indexes.offset_path
                text = f"{path} was rebuilt, because it contradicted the log"
                self.report_disk_problem(turn, text, traces.WarningKind.LOG_REPAIRED)
            if stale:
                replica.log.save_indexes(turn)

    def write_due_manifests(self, turn: Turn) -> None:
        """Write some of the manifests that lag behind their logs. A log that the metadata has not
        confirmed yet keeps its file, which may show that its topic id is wrong."""
        replicas = self._state.replicas.values()
        logs = (replica.log for replica in replicas if replica.state and not replica.offline)
        for log in islice((log for log in logs if log.manifest.is_due), MANIFESTS_PER_TURN):
            log.manifest.write_periodically(turn)

    def distrust_old_logs(self, turn: Turn, *, has_old_files: bool) -> None:
        """Have those logs copied again that may have records which the cluster has since given up
        (INV-23): all of them if the broker's files are from an earlier run, and otherwise those of
        another history. Call this when the broker has got its first metadata."""
        image = self._state.image
        if has_old_files:
            text = "its files were from an earlier run, so its replicas had to catch up"
            self.report_disk_problem(turn, text, traces.WarningKind.OLD_FILES)
        for replica in self._state.replicas.values():
            log = replica.log
            is_other_history = image.is_other_history(log.history)
            if is_other_history and not has_old_files:
                text = (
                    f"{replica.tp} is from another cluster or from before a snapshot was restored, "
                    "so it is copied again if another replica can lead"
                )
                warning = traces.Warned.about(replica.tp, text, traces.WarningKind.OLD_FILES)
                self._add_notice(turn, warning)
            log.history = image.history
            if (has_old_files or is_other_history) and not replica.offline:
                log.needs_copy = True
                log.manifest.write(turn)

    def clear_damage_markers(self, turn: Turn) -> None:
        """Remove the files that mark logs as damaged. Call this when the controller knows about the
        damage."""
        for tp in self.damaged:
            replica = self._state.replicas.get(tp)
            if replica is not None and not replica.offline:
                damage.clear_damage_mark(turn, replica.log.directory)
        self.damaged.clear()

    def log_config(self, topic: str) -> LogConfig:
        state = self._state
        return state.settings.log_config(state.image.config_overrides(TOPIC_RESOURCE, topic))

    def _new_log(self, tp: TopicPartition, topic_id: bytes, directory: str) -> PartitionLog:
        return PartitionLog(
            tp,
            directory,
            self._state.files,
            self.log_config(tp.topic),
            topic_id=topic_id,
            lower_recovery_point=self._checkpoints.lower_recovery_point,
            note_log_start=self._checkpoints.mark_log_start_dirty,
            sync_tokens=self._sync_tokens,
            is_like_kafka=self._state.settings.like_kafka is not None,
        )

    def _read_topic_id(self, directory: str) -> bytes | None:
        try:
            return parse_metadata(self._state.files.read(f"{directory}/{FILE_NAME}", 0, 4096))
        except CorruptLogError:
            return None

    def _read_listed_topic_id(self, directory: str) -> bytes | None:
        try:
            return read_manifest(self._state.files, directory).topic_id
        except CorruptLogError:
            return None

    def _read_undisputed_topic_id(self, directory: str) -> bytes | None:
        """Return the topic id of a directory, unless its manifest has another one. Either file may
        then be that of an earlier topic, so neither justifies a deletion."""
        topic_id = self._read_topic_id(directory)
        return topic_id if self._read_listed_topic_id(directory) in (None, topic_id) else None

    def _restore_topic_id(self, turn: Turn, directory: str) -> bytes | None:
        """Write a missing or unreadable `partition.metadata` again, with the topic id in the log's
        manifest. Returns the id, or None if the manifest lacks it too."""
        topic_id = self._read_listed_topic_id(directory)
        if topic_id is None:
            return None
        path = f"{directory}/{FILE_NAME}"
        turn.disk.append(Replace(path, format_metadata(topic_id), durable=True))
        text = f"{path} was rebuilt: it was missing or damaged"
        self.report_disk_problem(turn, text, traces.WarningKind.LOG_REPAIRED)
        return topic_id

    def log_ends(self) -> list[LogEnd]:
        """The end of each log that could be opened, for the registration."""
        return [
            LogEnd(
                topic_id=replica.topic_id,
                partition=replica.tp.partition,
                last_epoch=replica.log.last_epoch,
                log_end_offset=replica.log.log_end_offset,
                is_damaged=replica.tp in self.damaged,
                topic=replica.tp.topic,
                is_offline=bool(replica.log.failure),
                has_lost_start=replica.log.has_lost_start,
                log_start_offset=replica.log.log_start_offset,
                history=replica.log.history,
            )
            for replica in self._state.replicas.values()
            if replica.log.failure or not replica.offline
        ]

    def remove_stray_replicas(self, turn: Turn, image: ClusterImage) -> list[Replica]:
        """Remove the replicas that this broker should not have according to complete metadata.

        `purge_removed_dirs` then deletes the replicas that have evidently moved or whose topics are
        deleted, and sets the others aside. Returns the removed replicas."""
        strays = []
        for replica in list(self._state.replicas.values()):
            topic = image.topic_by_id(replica.topic_id)
            state = topic.partitions.get(replica.tp.partition) if topic is not None else None
            is_namesake = topic is not None and topic.name == replica.tp.topic
            if state is None or not is_namesake or self._state.broker_id not in state.replicas:
                strays.append(replica)
                if state is not None and is_namesake and _is_older_than_metadata(replica, state):
                    turn.trace(traces.ReplicaMovedAway(*replica.tp, replica.log.log_end_offset))
                    self.delete(replica)
                    continue
                topic_id = self._read_undisputed_topic_id(replica.log.directory)
                if topic_id in image.deleted_topic_ids:
                    self.delete(replica)
                    continue
                self._remove(replica)
                cause = (
                    "according to the metadata, this broker has no such replica with its topic id"
                )
                self._leaving[replica.log.directory] = cause
        return strays

    def delete_strays_of_deleted_topics(self) -> None:
        """Remove the directories that were set aside and whose topics are deleted according to the
        metadata. `purge_removed_dirs` deletes their files later."""
        for directory, topic_id in list(self._set_aside.items()):
            if topic_id in self._state.image.deleted_topic_ids:
                del self._set_aside[directory]
                self._leaving[directory] = ""

    def _rename_as_stray(self, turn: Turn, directory: str, cause: str) -> None:
        topic_id = self._read_undisputed_topic_id(directory)
        target = self._rename_with_suffix(turn, directory, "stray")
        if topic_id is not None:
            self._set_aside[target] = topic_id
        text = f"{directory} is set aside as stray: {cause}"
        self.report_disk_problem(turn, text, traces.WarningKind.REPLICA_SET_ASIDE)

    # --- creating and deleting ------------------------------------------------------------

    def try_free_directory(self, turn: Turn, tp: TopicPartition) -> bool:
        """Whether the name of a new replica's directory is free.

        If there is an old directory of that name, this turn renames it, and the result is False
        until the next turn. So a new topic never begins with old records."""
        directory = str(tp)
        if directory in self._leaving:
            self._rename_removed(turn, directory)
        files = self._state.files
        if directory not in self.moved and (files.list(directory) or files.size(directory) >= 0):
            self._free_directory_name(turn, self._name_on_disk(directory))
            self.moved.add(directory)
        return directory not in self.moved

    def _name_on_disk(self, directory: str) -> str:
        """The name of an existing directory as the disk lists it. It differs from `directory` when
        the file system ignores case."""
        names = self._state.files.list("")
        if directory in names:
            return directory
        return next((name for name in names if name.lower() == directory.lower()), directory)

    def _free_directory_name(self, turn: Turn, directory: str) -> None:
        """Rename an old directory, because a new replica needs its name. A directory that another
        replica still uses is left alone, even if a file system that ignores case gives both the
        same name."""
        if directory in self._leaving:
            self._rename_removed(turn, directory)
        elif directory not in self.moved and directory not in self._by_directory:
            self._rename_as_stray(turn, directory, "a new replica needs this name")

    def create(self, turn: Turn, tp: TopicPartition, topic_id: bytes) -> Replica:
        """Create an empty replica. `try_free_directory` must have returned True in this turn."""
        directory = str(tp)
        assert tp not in self._state.replicas, "INV-17: a new replica replaces no other one"
        assert directory not in self._leaving, "INV-17: a new replica has no old directory"
        log = self._new_log(tp, topic_id, directory)
        self._checkpoints.reset_partition(turn, tp)
        replica = Replica(tp, topic_id, log)
        log.open(turn, RestartKind.CLEAN)
        log.history = self._state.image.history
        # The file is synced together with the first records. Otherwise, creating a thousand
        # partitions would wait for a thousand syncs.
        log.syncs.unsynced_path = f"{directory}/{FILE_NAME}"
        turn.disk.append(Replace(log.syncs.unsynced_path, format_metadata(topic_id)))
        self._add(replica, directory)
        return replica

    def delete(self, replica: Replica) -> None:
        """Remove a replica. `purge_removed_dirs` deletes its files later."""
        self._remove(replica)
        self._leaving[replica.log.directory] = ""
        self.losses = [
            loss for loss in self.losses if (loss.of_topic, loss.of_partition) != replica.tp
        ]

    def purge_removed_dirs(self, turn: Turn, max_operations: int) -> int:
        """Rename the directories of removed replicas, and then delete them, with at most
        `max_operations` operations in this call. Return the number of operations. All are renamed
        first, because a rename waits for deletions in the same directory."""
        directories = list(islice(self._leaving, max_operations))
        for directory in directories:
            self._rename_removed(turn, directory)
        if self._leaving:
            return len(directories)
        room = max_operations - len(directories)
        discarded = self._discarded[:room]
        self._discarded = self._discarded[room:]
        turn.disk.extend(Delete(name, is_unhurried=True) for name in discarded)
        return len(directories) + len(discarded)

    @property
    def has_dirs_to_purge(self) -> bool:
        """Whether directories of removed replicas still have to be renamed or deleted by
        `purge_removed_dirs`."""
        return bool(self._leaving or self._discarded)

    def _rename_removed(self, turn: Turn, directory: str) -> None:
        """Rename the directory of a removed replica, so that its name is free after this turn."""
        assert directory not in self._by_directory, "INV-17: a directory in use is not removed"
        cause = self._leaving.pop(directory)
        if cause:
            self._rename_as_stray(turn, directory, cause)
        else:
            self._discarded.append(self._rename_with_suffix(turn, directory, "delete"))

    def on_synced(self, event: SyncCompleted, turn: Turn) -> Replica | None:
        """Pass the result of a sync to its log. Returns the replica, or None when it no longer
        exists. Failed deletions are reported with the same event, and also return None."""
        replica = self.replica_of_path(event.path)
        if replica is not None:
            replica.log.syncs.on_synced(event)
        elif not event.token:
            turn.trace(traces.Warned(f"{errno_name(event.errno)} on {event.path}"))
        return replica

    def on_writes_done(self) -> None:
        """Forget this turn's renames and checkpoint writes, because the disk has completed them."""
        self.moved.clear()
        self._checkpoints.on_writes_done()

    def _add(self, replica: Replica, directory: str) -> None:
        self._state.replicas[replica.tp] = replica
        self._by_directory[directory] = replica

    def _remove(self, replica: Replica) -> None:
        del self._state.replicas[replica.tp]
        del self._by_directory[replica.log.directory]
        # These files are deleted together with the directory. Do not delete them by their names,
        # which may belong to a new replica within this turn.
        replica.log.dropped_files.clear()

    def _rename_with_suffix(self, turn: Turn, directory: str, suffix: str) -> str:
        tail = f".{self._random.getrandbits(128):032x}-{suffix}"
        target = directory[: _NAME_BYTES - len(tail)] + tail
        turn.disk.append(Rename(directory, target))
        self.moved.add(directory)
        return target


def _is_older_than_metadata(replica: Replica, state: PartitionChanged) -> bool:
    """Whether the log is older than the metadata: it is empty, or has only records of lower leader
    epochs."""
    log = replica.log
    return 0 <= log.epochs.latest < state.leader_epoch or not log.size_bytes
