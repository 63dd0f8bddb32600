"""Faults that do to the files of a stopped broker what people do to Kafka's: delete them, or put
earlier versions back, or let them grow old. They look undamaged, unlike those of `disk_faults`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random
from typing import Final

from kcluster.basics.partitions import NO_LEADER
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.restart_kind import RestartKind
from kcluster.core.log import checkpoints, damage, leader_epochs, manifest, partition_metadata
from kcluster.core.log.scan import checked_batches
from kcluster.core.log.segment import LOG
from kcluster.core.metadata.records import PartitionChanged
from kcluster.errors import CorruptLogError
from kcluster.sim.cluster import SimCluster
from kcluster.sim.disk import SimDisk
from kcluster.sim.process import SimProcess

SIDE_FILES: Final = "side files"
OLD_COPY: Final = "old copy"
LONG_ABSENCE: Final = "long absence"

ON_FILES: Final = {
    SIDE_FILES: "indexes, snapshots or checkpoints of a stopped broker are deleted or old",
    OLD_COPY: "the cluster restarts with an earlier copy of a broker, or with a shortened log",
    LONG_ABSENCE: "a broker is down for so long that it may miss a removed tombstone or marker",
}

ABSENCE_MS: Final = (4000, 9000)

WITH_LOG_START: Final = (checkpoints.LOG_STARTS, manifest.FILE_NAME, leader_epochs.FILE_NAME)
"""The side files that have the log start offset."""

POLL_MS: Final = 20
STOPPED_WITHIN_MS: Final = 1000
SETTLED_WITHIN_MS: Final = 3000

Schedule = Callable[[int, Callable[[], None]], None]
"""`schedule(ms, action)` calls the action after `ms`, unless the faults have ended."""


@dataclass(frozen=True, slots=True)
class DiskCopy:
    files: dict[str, bytes]
    restart: RestartKind
    """How a broker that starts with these files takes its last process to have ended."""


class FileFaultInjector:
    """Injects the faults of `ON_FILES` into the `victims`, whose disks it copies now and then."""

    def __init__(
        self, cluster: SimCluster, victims: Sequence[int], schedule: Schedule, stopping: set[int]
    ) -> None:
        """`stopping` has the brokers that were told to stop. They are killed when faults end."""
        self._stopping = stopping
        self._cluster = cluster
        self._victims = victims
        self._schedule = schedule
        self._copies: dict[int, list[DiskCopy]] = {id: [] for id in victims}
        self.is_restarting_cluster = False
        """While this is true, there must be no other faults. A broker with a shortened log may
        lead if the other replicas stay down (see "What is not promised")."""

    def start_copying(self) -> None:
        """Copy the disks of the victims now, and whenever their processes end."""
        for id in self._victims:
            self._copy_disk(self._cluster.processes[id], RestartKind.CRASH)
        self._cluster.ended_hooks.append(
            lambda process, _: self._copy_disk(process, process.restart)
        )

    def _copy_disk(self, process: SimProcess, restart: RestartKind) -> None:
        if process.id in self._copies:
            files = {path: bytes(file.data) for path, file in process.disk.files.items()}
            self._copies[process.id].append(DiskCopy(files, restart))

    def _wait(
        self, condition: Callable[[], bool], within_ms: int, then: Callable[[], None]
    ) -> None:
        """Call `then` as soon as the condition holds, and after `within_ms` at the latest."""
        if within_ms <= 0 or condition():
            then()
        else:
            self._schedule(POLL_MS, lambda: self._wait(condition, within_ms - POLL_MS, then))

    # --- the files beside the logs --------------------------------------------------------

    def change_side_files(self, random: Random, down_ms: int) -> None:
        """Stop or kill a victim, change files beside its logs, and start it after `down_ms`."""
        cluster = self._cluster
        process = cluster.processes[random.choice(self._victims)]
        earlier = random.choice(self._copies[process.id])

        def change_files() -> None:
            self._stopping.discard(process.id)
            cluster.kill(process.id)
            if random.random() < 0.3:
                self._delete_indexes(process)
            else:
                self._change_side_file(process, earlier, random)
            self._schedule(down_ms, lambda: cluster.start(process.id))

        if random.random() < 0.5:
            cluster.stop(process.id)
            self._stopping.add(process.id)
            self._wait(lambda: not process.is_alive, STOPPED_WITHIN_MS, change_files)
        else:
            change_files()

    def _delete_indexes(self, process: SimProcess) -> None:
        self._cluster.log_fault(f"delete the indexes of {process.id}")
        process.record_damage(files=0)
        for path in [path for path in process.disk.files if path.endswith("index")]:
            process.disk.remove_durably(path)

    def _change_side_file(self, process: SimProcess, earlier: DiskCopy, random: Random) -> None:
        disk = process.disk
        paths = sorted(path for path in {*disk.files, *earlier.files} if _is_side_file(path))
        if not paths:
            return
        kind = random.choice(sorted({_kind_of_file(path) for path in paths}))
        path = random.choice([path for path in paths if _kind_of_file(path) == kind])
        # A checkpoint names topics without their ids, so that of a deleted topic may be too high.
        is_of_other_topic = path == checkpoints.HIGH_WATERMARKS and _has_new_topic(disk, earlier)
        puts_back = path in earlier.files and not is_of_other_topic and random.random() < 0.6
        self._cluster.log_fault(f"{'put back' if puts_back else 'delete'} {process.id} {path}")
        process.record_damage(files=int(path.endswith(WITH_LOG_START)))
        if puts_back:
            disk.write_durably(path, earlier.files[path])
        else:
            disk.remove_durably(path)

    # --- a whole broker -------------------------------------------------------------------

    def keep_away(self, random: Random) -> None:
        """Kill a victim, and start it only when compaction has had the time to pass its logs."""
        id = random.choice(self._victims)
        if self._cluster.processes[id].is_alive:
            self._cluster.kill(id)
            self._schedule(random.randint(*ABSENCE_MS), lambda: self._cluster.start(id))

    def restart_with_old_files(self, random: Random) -> None:
        """Restart the whole cluster, with a victim that lacks committed records and cannot notice
        it. The caller must have ended all other faults."""
        self.is_restarting_cluster = True

        def restart_cluster() -> None:
            if self._has_undamaged_replicas():
                self._restart_cluster(random)
            self._wait(self._has_all_leaders, SETTLED_WITHIN_MS, allow_other_faults)

        def allow_other_faults() -> None:
            self.is_restarting_cluster = False

        self._wait(self._has_undamaged_replicas, SETTLED_WITHIN_MS, restart_cluster)

    def _restart_cluster(self, random: Random) -> None:
        cluster = self._cluster
        process = cluster.processes[random.choice(self._victims)]
        copies = self._copies[process.id]
        # Few brokers stop cleanly, so these copies get a chance of their own.
        clean_copies = [copy for copy in copies if copy.restart == RestartKind.CLEAN] or copies
        earlier = random.choice(random.choice([copies, clean_copies]))
        for id in cluster.processes:
            cluster.kill(id)
        # As after `kcluster up`, no session has to expire.
        cluster.silent.clear()
        process.record_damage(files=len(process.disk.files))
        if random.random() < 0.5:
            cluster.log_fault(f"put back all files of {process.id}")
            process.disk.replace_all_durably(earlier.files)
            process.restart = earlier.restart
        else:
            cluster.log_fault(f"shorten the logs of {process.id}, and delete its checkpoints")
            _shorten_logs(process.disk, random)
        for id in (*cluster.broker_ids, COORDINATOR):
            cluster.start(id)

    def _partition_states(self) -> list[PartitionChanged]:
        # The controller is alive, because the other faults have ended.
        controller = self._cluster.processes[COORDINATOR].controller
        topics = controller.image.topics.values()
        return [state for topic in topics for state in topic.partitions.values()]

    def _has_undamaged_replicas(self) -> bool:
        """Whether all processes are ready, and each ISR has a member that is no victim."""
        cluster = self._cluster
        if any((id, p.incarnation) not in cluster.ready for id, p in cluster.processes.items()):
            return False
        return all(set(state.isr) - set(self._victims) for state in self._partition_states())

    def _has_all_leaders(self) -> bool:
        return self._has_undamaged_replicas() and all(
            state.leader != NO_LEADER for state in self._partition_states()
        )


def _kind_of_file(path: str) -> str:
    return path.rpartition("/")[2].lstrip("0123456789")


def _is_side_file(path: str) -> bool:
    """Whether a file is an index, a snapshot, a checkpoint or a manifest."""
    return path.endswith(("index", ".snapshot", "-checkpoint", ".manifest"))


def _has_new_topic(disk: SimDisk, earlier: DiskCopy) -> bool:
    """Whether a partition of the copy has been deleted since, or belongs to another topic now."""
    return any(
        path.endswith(partition_metadata.FILE_NAME) and disk.read(path, 0, len(data)) != data
        for path, data in earlier.files.items()
    )


def _shorten_logs(disk: SimDisk, random: Random) -> None:
    """Cut the last segment of each log at a batch boundary, and delete the broker's checkpoints."""
    for directory in disk.list(""):
        if directory.endswith("-checkpoint"):
            disk.remove_durably(directory)
            continue
        names = disk.list(directory)
        last = max((name for name in names if name.endswith(LOG)), default="")
        if not last or damage.FILE_NAME in names:
            continue
        path = f"{directory}/{last}"
        try:
            batches = checked_batches(disk, path, (0, disk.size(path)), int(last.removesuffix(LOG)))
            positions = [position for position, _ in batches]
        except CorruptLogError:
            continue
        if positions:
            disk.write_durably(path, disk.read(path, 0, random.choice(positions)))
