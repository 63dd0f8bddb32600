"""Counts how often a simulation has reached rare states. A state that no seed reaches is not
tested.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from kcluster.basics.partitions import TRANSACTIONS_TOPIC, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.core.turn import Buffer, Event, ProcessStalled
from kcluster.errors import ErrorCode
from kcluster.sim.cluster import SimCluster
from kcluster.sim.process import FAILED, STOPPED, SimProcess
from kcluster.sim.state_checks.cluster_observer import ClusterObserver, produce_partition_results
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.servers import ProcessStateName
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.fetch import FetchRequest, FetchResponse, FetchTopic, PartitionData
from kcluster.wire.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kcluster.wire.messages.produce import PartitionProduceResponse, ProduceRequest, ProduceResponse
from kcluster.wire.records.batches import read_header

RARE_STATES: Final = {
    "truncation": "a follower truncated its log to match its leader's",
    "truncation below the high watermark": "the same after a lossy election",
    "refused ISR change": "the controller refused the ISR that a leader proposed",
    "fenced broker": "the controller fenced a broker",
    "fenced leader": "the fenced broker led a partition",
    "election from one candidate": "the ISR had one other member to elect",
    "election from ELR": "the ISR was empty, and an eligible replica was elected (KIP-966)",
    "lossy election": "all eligible replicas had lost data, and one of them was elected",
    "preferred election": "a partition went back to its preferred leader",
    "lost leader": "no replica of a partition could be elected",
    "crash return": "a broker restarted after SIGKILL",
    "silent return": "a broker restarted after a silent kill",
    "session awaited": "the controller refused it, because its last session had not ended",
    "clean return": "a broker restarted after a controlled shutdown",
    "unclean return": "a broker restarted after a power failure",
    "tail cut at recovery": "a log ended with an incomplete batch",
    "damage found": "a damaged log kept only the records before the damage",
    "checkpoint not used": "a checkpoint or a metadata snapshot was damaged",
    "bytes refused": "a follower refused a damaged batch from its leader",
    "log offline": "a disk error took a replica offline until the next start",
    "process gave up": "a disk error made a process exit",
    "segment rolled": "a log began a new segment",
    "segment deleted": "retention or a request deleted a segment",
    "log compacted": "compacted segments replaced older ones",
    "standing still noticed": "a process continued after a pause longer than a session",
    "controlled shutdown": "a process exited by itself after a request to stop",
    "message inherited": "a message for a dead process reached its next incarnation",
    "stale message dropped": "a message for or from a dead incarnation was ignored",
    "stream reopened": "a follower opened a second stream in the same leader epoch",
    "stream refused": "a leader refused to open a stream",
    "streams diverged": "a leader told a follower to truncate its log",
    "image sent again": "a registered broker was too far behind for a metadata delta",
    "not enough replicas": "a write was refused before it was appended",
    "duplicate answered": "a batch that was already in the log was acknowledged",
    "offset not available": "a new leader did not know the high watermark yet",
    "offset out of range": "a consumer requested deleted records",
    "unsynced coordinator died": "the metadata log had records that were not synced",
    "metadata snapshot loaded": "a coordinator started from a metadata snapshot",
    "group moved": "a new leader loaded a partition of __consumer_offsets",
    "group rebalanced": "a generation ended",
    "transaction timed out": "a transaction was aborted because it had lasted too long",
    "producer fenced": "a producer aborted the open transaction of the one before it",
    "transaction inherited": "a transaction was not complete when its coordinator changed",
    "lock renewed": "a member of a share group renewed the lock of a record",
    "acknowledged too late": "a member acknowledged a record that it no longer held",
    "last permitted delivery": "a record was delivered as often as its share group allows",
    "delivery by a replaced leader": "a leader delivered records after another was elected",
    "dead letter repeated": "a share group wrote a second dead letter for a record",
    "dead letter given up": "a share group archived a record without its dead letter",
    "share leader fenced": "the share coordinator refused a leader of an older epoch",
    "share state outdated": "a leader wrote a state from before a reset",
    "late share state refused": "a snapshot arrived twice, or after a later one",
    "share offsets reset": "an administrator reset a start offset of a share group",
    "share offsets deleted": "an administrator deleted a share group, or its offsets",
    "share state of a deleted topic": "the share coordinator deleted such a state",
    "migration to a streams group": "streams members followed the members of a classic group",
    "log behind": "a replica left the ISR or the ELR after a comparison of logs",
    "committed records kept": "a follower refused to truncate, and reported its leader",
    "old files": "the marker of a clean shutdown was from an earlier run",
    "stray set aside": "a broker set aside a partition that the metadata does not have",
    "client throttled": "a client was over its quota",
    "sent to a follower": "a leader sent a consumer to a replica in its rack",
    "read from a follower": "a follower returned records to a consumer",
    "sent back": "a follower did not have the requested records yet",
    "fetch withheld": "a consumer over its quota got no records",
    "clock moved": "the clock of the cluster was moved forward",
    "reassignment complete": "a partition has all its new replicas",
    "reassignment cancelled": "a partition keeps its previous replicas",
    "replica moved away": "a broker deleted its replica after a reassignment",
    "acknowledged record lost": "the ledger found a record that was lost after its response",
    "loss without a response": "the ledger counted a record whose response never arrived",
    "loss of compacted offsets": "the ledger counted a range that compaction had emptied",
}
"""The name and meaning of each rare state. A summary also shows those that were never reached."""

_TRACES: Final[dict[type[t.Trace], str]] = {
    t.Truncated: "truncation",
    t.LogReset: "truncation",
    t.LogBehind: "log behind",
    t.IsrRefused: "refused ISR change",
    t.BrokerFenced: "fenced broker",
    t.LogOffline: "log offline",
    t.SegmentRolled: "segment rolled",
    t.SegmentDeleted: "segment deleted",
    t.LogCompacted: "log compacted",
    t.GroupsLoaded: "group moved",
    t.GroupRebalancing: "group rebalanced",
    t.TransactionTimedOut: "transaction timed out",
    t.ProducerFenced: "producer fenced",
    t.ClockAdvanced: "clock moved",
    t.ReassignmentCompleted: "reassignment complete",
    t.ReassignmentCancelled: "reassignment cancelled",
    t.ReplicaMovedAway: "replica moved away",
}
_ELECTIONS: Final = {
    "elr": "election from ELR",
    "lossy": "lossy election",
    "preferred": "preferred election",
    "none": "lost leader",
}
_WARNINGS: Final = {
    t.WarningKind.COMMITTED_TRUNCATED: "truncation below the high watermark",
    t.WarningKind.COMMITTED_KEPT: "committed records kept",
    t.WarningKind.OLD_FILES: "old files",
    t.WarningKind.LOG_DAMAGED: "damage found",
    t.WarningKind.FILE_IGNORED: "checkpoint not used",
    t.WarningKind.RECORDS_REFUSED: "bytes refused",
    t.WarningKind.REPLICA_SET_ASIDE: "stray set aside",
}
_MESSAGES: Final[dict[type, str]] = {
    bus.RegisterRefused: "session awaited",
    bus.Refuse: "stream refused",
    bus.Diverge: "streams diverged",
}
_ERRORS: Final[dict[int, str]] = {
    ErrorCode.NOT_ENOUGH_REPLICAS: "not enough replicas",
    ErrorCode.OFFSET_NOT_AVAILABLE: "offset not available",
    ErrorCode.OFFSET_OUT_OF_RANGE: "offset out of range",
}
_RETURNS: Final = {"crash": "crash return", "clean": "clean return", "lossy": "unclean return"}


class RareStateCounter:
    """Counts the rare states of a simulation. It does not influence the simulation."""

    def __init__(self, cluster: SimCluster, observer: ClusterObserver) -> None:
        self.reached: Counter[str] = Counter()
        self._cluster = cluster
        self._observer = observer
        self._streams: set[tuple[int, int, bytes, int, int]] = set()
        self._images: set[tuple[int, int, int]] = set()
        """(broker, incarnation, broker epoch) of each broker that has got a metadata image."""
        self._unsure: set[tuple[TopicPartition, int, int, int]] = set()
        """(partition, producer id, epoch, sequence) of batches that were not acknowledged after
        they had been appended."""
        cluster.listeners += [self._on_trace, self.count_warning]
        cluster.watchers.append(self._on_turn_end)
        cluster.ending_hooks.append(self._on_process_exit)
        cluster.starting_hooks.append(self._on_process_start)
        cluster.network.sent_hooks.append(self._on_message_sent)

    def summary(self) -> Counter[str]:
        """How often each rare state was reached, by name. States that were never reached are
        missing.
        """
        counts = self._cluster.network.counts
        out = Counter(self.reached)
        out["message inherited"] = counts["inherited"]
        out["stale message dropped"] = counts["stale"]
        return +out

    # --- processes ------------------------------------------------------------------------

    def _on_process_start(self, process: SimProcess) -> None:
        if process.id == COORDINATOR:
            paths = process.disk.files
            self.reached["metadata snapshot loaded"] += any(
                path.startswith("__cluster_metadata-0/") and path.endswith(".checkpoint")
                for path in paths
            )
        elif process.incarnation > len(self._cluster.processes):
            self.reached[_RETURNS[process.restart]] += 1
            self.reached["silent return"] += process.id in self._cluster.silent

    def _on_process_exit(self, process: SimProcess, state: ProcessStateName) -> None:
        if process.id == COORDINATOR:
            log = process.controller.log
            self.reached["unsynced coordinator died"] += log.committed_offset < log.end_offset
        if state == FAILED:
            self.reached["process gave up"] += 1
        elif state == STOPPED:
            self.reached["controlled shutdown"] += 1

    def _on_turn_end(self, process: SimProcess, events: list[Event]) -> None:
        for event in events:
            if isinstance(event, ProcessStalled):
                self.reached["standing still noticed"] += 1

    def _on_trace(self, process: SimProcess, trace: t.Trace) -> None:
        if name := _TRACES.get(type(trace)):
            self.reached[name] += 1
        match trace:
            case t.Elected(topic=topic, partition=partition, source=source):
                if source in _ELECTIONS:
                    self.reached[_ELECTIONS[source]] += 1
                before = self._observer.partition_state(TopicPartition(topic, partition))
                if source == "isr" and before is not None and len(set(before.isr)) <= 2:
                    self.reached["election from one candidate"] += 1
            case t.BecameLeader(topic=topic) if topic == TRANSACTIONS_TOPIC:
                has_open = bool(self._observer.invariant_checker.transactions.describe_open())
                self.reached["transaction inherited"] += has_open
            case t.BrokerFenced(broker_id=id):
                self.reached["fenced leader"] += self._observer.leads_any_partition(id)
            case t.LogRecovered(cut_bytes=cut) if cut:
                self.reached["tail cut at recovery"] += 1

    def count_warning(self, process: SimProcess, trace: t.Trace) -> None:
        """Count a trace if it is a warning. The process may belong to another cluster."""
        if isinstance(trace, t.Warned) and trace.kind in _WARNINGS:
            self.reached[_WARNINGS[trace.kind]] += 1

    def _on_message_sent(self, source: int, target: int, message: bus.Message) -> None:
        if name := _MESSAGES.get(type(message)):
            self.reached[name] += 1
        elif isinstance(message, bus.Open):
            incarnation = self._cluster.processes[source].incarnation
            for entry in message.entries:
                key = source, incarnation, entry.topic_id, entry.partition, entry.leader_epoch
                self.reached["stream reopened"] += key in self._streams
                self._streams.add(key)
        elif isinstance(message, bus.Registered):
            key_of_image = target, message.incarnation, message.broker_epoch
            self.reached["image sent again"] += key_of_image in self._images
            self._images.add(key_of_image)

    # --- clients --------------------------------------------------------------------------

    def count_response(self, broker: int, request: Message, response: Message) -> None:
        """Count the rare states that a broker's response reveals."""
        # The response classes that have a throttle time share no base class.
        if getattr(response, "throttle_time_ms", 0):
            self.reached["client throttled"] += 1
            is_empty = isinstance(response, FetchResponse) and not response.responses
            self.reached["fetch withheld"] += is_empty
        if isinstance(request, ProduceRequest):
            assert isinstance(response, ProduceResponse)
            for tp, _, records, result in produce_partition_results(request, response):
                self._count_produce(broker, tp, records, result)
        elif isinstance(request, FetchRequest):
            assert isinstance(response, FetchResponse)
            for request_topic, topic in zip(request.topics, response.responses, strict=False):
                self._count_error(topic.partitions[0].error_code)
                self._count_fetch(broker, request_topic, topic.partitions[0])
        elif isinstance(request, ListOffsetsRequest):
            assert isinstance(response, ListOffsetsResponse)
            self._count_error(response.topics[0].partitions[0].error_code)

    def _count_fetch(self, broker: int, request_topic: FetchTopic, response: PartitionData) -> None:
        self.reached["sent to a follower"] += response.preferred_read_replica >= 0
        core = self._cluster.processes[broker].broker
        name = request_topic.topic or core.image.topic_names.get(request_topic.topic_id, "")
        replica = core.replicas.get(TopicPartition(name, request_topic.partitions[0].partition))
        if replica is not None and replica.follower is not None:
            self.reached["read from a follower"] += bool(response.records)
            self.reached["sent back"] += response.error_code == ErrorCode.OFFSET_NOT_AVAILABLE

    def _count_error(self, error: int) -> None:
        if name := _ERRORS.get(error):
            self.reached[name] += 1

    def _count_produce(
        self,
        broker: int,
        tp: TopicPartition,
        records: Buffer | None,
        response: PartitionProduceResponse,
    ) -> None:
        self._count_error(response.error_code)
        if records is None:
            return
        header = read_header(memoryview(records))
        if header.producer_id < 0:
            return
        key = tp, header.producer_id, header.producer_epoch, header.base_sequence
        if response.error_code == ErrorCode.REQUEST_TIMED_OUT:
            self._unsure.add(key)
        elif response.error_code == ErrorCode.NONE and (
            key in self._unsure
            or self._observer.is_batch_of_older_epoch(broker, tp, response.base_offset)
        ):
            self.reached["duplicate answered"] += 1
