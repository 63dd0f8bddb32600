"""The checks after all faults have ended: whether the cluster has recovered, and which records each
replica has."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.log.partition_log import PartitionLog
from kcluster.errors import CorruptLogError
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.sim.clients.consumer import SimConsumer
from kcluster.sim.cluster import SimCluster
from kcluster.sim.state_checks.cluster_observer import ClusterObserver, summarize_record
from kcluster.wire.records.batches import Record, iter_batches, read_records


@dataclass
class FinalChecks:
    """Checks the cluster at the end of a simulation."""

    cluster: SimCluster
    observer: ClusterObserver
    history: ClientHistory

    def why_not_recovered(
        self,
        tp: TopicPartition,
        consumers: list[SimConsumer],
        why_not_committed: Callable[[TopicPartition, int, int], str] = lambda tp, start, end: "",
    ) -> str:
        """Return why a partition has not recovered yet, or an empty string if it has.

        A partition has recovered when all replicas are in sync and equal, and `consumers` have read
        all records. `why_not_committed` says whether groups have committed its end."""
        process = self.cluster.processes[COORDINATOR]
        if not process.is_alive:
            return "no coordinator"
        state = process.controller.image.partition(tp)
        if state is None:
            return f"no {tp}"
        is_whole = sorted(state.isr) == sorted(state.replicas)
        if state.leader == NO_LEADER or not is_whole or state.is_reassigning:
            return f"{tp}: {state}"
        ends = set()
        starts = {}
        for id in state.replicas:
            replica = self.cluster.processes[id].replica(tp)
            if (
                replica is None
                or replica.offline
                or replica.log.failure
                or replica.topic_id != state.topic_id
            ):
                return f"{tp}: no replica on broker {id}"
            ends.add((replica.log.log_end_offset, replica.log.high_watermark))
            starts[id] = replica.log.log_start_offset
        if len(ends) > 1 or len(set(next(iter(ends)))) > 1:
            return f"{tp}: (log end, high watermark) are {sorted(ends)}"
        if min(starts.values()) < starts[state.leader]:
            return f"{tp}: log starts by broker are {starts}, broker {state.leader} leads"
        [(end, _)] = ends
        for consumer in consumers:
            if consumer.tp == tp and consumer.position < end:
                return f"{consumer.client.name} is at {consumer.position} of {end}"
        return why_not_committed(tp, max(starts.values()), end)

    def describe_open_reassignment(self) -> str:
        """A description of a reassignment that is not complete; empty when there is none."""
        for topic in self.cluster.processes[COORDINATOR].controller.image.topics.values():
            for state in topic.partitions.values():
                if state.is_reassigning:
                    return f"{topic.name} is being reassigned: {state}"
        return ""

    def _damaged_brokers(self) -> dict[int, BrokerCore]:
        """The running brokers whose files were damaged, by id."""
        running = self.cluster.live_processes()
        return {process.id: process.broker for process in running if process.was_damaged}

    def expose_log_corruption(self) -> bool:
        """Read all records on brokers whose files were corrupted, as clients might do, so that the
        brokers notice the corruption. Returns whether a broker found damage that it did not know
        yet."""
        has_found = False
        for core in self._damaged_brokers().values():
            for replica in core.replicas.values():
                try:
                    read_all_records(replica.log)
                except CorruptLogError as error:
                    core.context.pending_work.fail_corrupt_log(replica, error)
                    has_found = True
        return has_found

    def restart_damaged_brokers(self) -> None:
        """Restart brokers with offline replicas, as `kcluster status` recommends. A broker repairs
        damaged logs when it starts."""
        for id, core in self._damaged_brokers().items():
            if any(replica.offline for replica in core.replicas.values()):
                self.cluster.kill(id)
                self.cluster.start(id)

    def record_final_logs(self, labels: Mapping[TopicPartition, TopicPartition]) -> None:
        """Add the records of each replica to the history, except for the records of aborted
        transactions. `labels` has the name of each partition in the history."""
        controller = self.cluster.processes[COORDINATOR].controller
        for tp, label in labels.items():
            state = controller.image.partition(tp)
            assert state is not None, f"{tp} has recovered"
            self.record_removed_offsets(label, state.topic_id)
            tracked_partition = self.observer.invariant_checker.get_or_add_partition(
                state.topic_id, tp
            )
            hidden = tracked_partition.transactions.hidden
            for id in state.replicas:
                records = read_all_records(self.cluster.processes[id].broker.replicas[tp].log)
                visible = [record for record in records if record.offset not in hidden]
                values = [(r.offset, r.value) for r in visible if r.value is not None]
                self.history.logs.setdefault(label, {})[id] = values
                if tracked_partition.compacted is not None:
                    left = [summarize_record(record) for record in records]
                    start = self.observer.deletions.log_start_offset(state.topic_id, tp.partition)
                    tracked_partition.compacted.check_last_values(
                        left, f"{tp} on broker {id}", start=start
                    )

    def record_removed_offsets(self, label: TopicPartition, topic_id: bytes) -> None:
        """Record in the history which offsets of a partition compaction or deletion may have
        removed, so that they do not count as lost. The topic may have been deleted."""
        tracked_partition = self.observer.invariant_checker.get_or_add_partition(topic_id, label)
        if tracked_partition.compacted is not None:
            records = tracked_partition.compacted.records
            hidden = tracked_partition.transactions.hidden
            keys = {at: record.key or b"" for at, record in records.items() if at not in hidden}
            self.history.compacted[label] = keys
        start = self.observer.deletions.log_start_offset(topic_id, label.partition)
        if start:
            self.history.deleted[label] = start


def read_all_records(log: PartitionLog) -> list[Record]:
    """All records of a log, from its log start offset on."""
    out: list[Record] = []
    offset = log.log_start_offset
    while offset < log.log_end_offset:
        data = memoryview(log.read_bytes(offset, 1 << 20, log.log_end_offset)[0])
        for position, header in iter_batches(data):
            records = read_records(data[position : position + header.size])
            out += [record for record in records if record.offset >= log.log_start_offset]
            offset = header.last_offset + 1
    return out
