"""Compares the losses in a cluster's ledger with what has really happened (INV-27).

    the leaders' logs (`leader_logs`)         which records are kept, deleted or compacted
    responses that brokers have finished      which records the ledger may count as acknowledged
    responses that clients have received      which records it must count

A response is *finished* when the state machine has handed it to its world. It may still not arrive,
because the broker is killed, the connection breaks, or the client has stopped waiting.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from kcluster.basics.partitions import TopicPartition
from kcluster.core.ledger.tree import LeadershipTree
from kcluster.core.turn import Event, FileSpan, Reply
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.history import OK, SentRecord
from kcluster.guarantee_checks.losses import (
    LEDGER_RULE,
    ReportedLoss,
    check_one_row_per_epoch,
    check_reported_losses,
)
from kcluster.guarantee_checks.observations import require
from kcluster.sim.clients.sim_client import decode_response, request_id_of_response
from kcluster.sim.cluster import SimCluster
from kcluster.sim.process import RequestId, SimProcess, identify_request
from kcluster.sim.state_checks.cluster_observer import produce_partition_results
from kcluster.sim.state_checks.leader_logs import LeaderLogs, RecordContent, WrittenRecord
from kcluster.wire.codec.frame import parse_request_header
from kcluster.wire.codec.message import decode
from kcluster.wire.messages.produce import ProduceRequest, ProduceResponse
from kcluster.wire.records.batches import read_records

_PRODUCE_KEY = ProduceRequest.KEY.to_bytes(2, "big")


class LedgerObserver:
    """Collects the facts about a cluster from its start. It does not influence the simulation."""

    def __init__(self, cluster: SimCluster) -> None:
        self._ledger = cluster.ledger
        self._logs = LeaderLogs(cluster)
        self._requests: dict[RequestId, bytes] = {}
        """The Produce requests that have no response yet."""
        self._finished: list[Reply] = []
        """The responses of the current turn."""
        self._under_way: dict[RequestId, dict[RecordContent, WrittenRecord]] = {}
        """What each finished response acknowledges, until its client has received it."""
        self._received: set[tuple[int, bytes | None]] = set()
        """The offset and the value of each record whose client has received its response."""
        cluster.connections.request_hooks.append(self._on_request)
        cluster.connections.finished_hooks.append(self._finished.extend)
        cluster.connections.received_hooks.append(self._on_response_received)
        cluster.watchers.append(self._on_turn_end)

    def check(self, sends: Iterable[SentRecord]) -> Counter[str]:
        """Check the ledger of each partition, also of deleted topics. This is possible at any time.
        `sends` are the records in the clients' histories. Returns counts of rare states."""
        self._assert_histories_agree(sends)
        self._logs.read_running_leaders_again()
        rows_by_partition = self._ledger.rows_by_partition()
        reached: Counter[str] = Counter()
        for key, newest in self._logs.newest.items():
            facts = newest.facts
            facts.kept = newest.records
            rows = rows_by_partition.get(key, [])
            leader_epochs = [row.leader_epoch for row in rows]
            check_one_row_per_epoch(facts.tp, leader_epochs)
            require(
                leader_epochs[-1:] == [newest.leader_epoch],
                LEDGER_RULE,
                "the newest leader has the last row in the ledger",
                f"{facts.tp} has leader epoch {newest.leader_epoch}, and rows for {leader_epochs}",
            )
            losses = [
                ReportedLoss(lost.leader_epoch, lost.offsets, lost.is_upper_bound)
                for lost in LeadershipTree(rows).find_losses()
            ]
            counts = check_reported_losses(facts, losses)
            reached["acknowledged record lost"] += counts.lost
            reached["loss without a response"] += counts.undelivered
            reached["loss of compacted offsets"] += counts.emptied_ranges
        return +reached

    def _assert_histories_agree(self, sends: Iterable[SentRecord]) -> None:
        for sent in sends:
            if sent.outcome == OK:
                value = None if sent.is_tombstone else sent.value
                assert (sent.offset, value) in self._received, f"no response was seen for {sent}"

    def _on_request(self, connection: int, frame: bytes) -> None:
        if frame.startswith(_PRODUCE_KEY):
            self._requests[identify_request(connection, frame)] = frame

    def _on_turn_end(self, process: SimProcess, events: Sequence[Event]) -> None:
        # `LeaderLogs` is an earlier watcher, so it has read the records of this turn.
        for reply in self._finished:
            parts = [part for part in reply.parts if not isinstance(part, FileSpan)]
            frame = b"".join(parts)[4:]
            request_id = request_id_of_response(reply.connection, frame)
            if frame and (request := self._requests.pop(request_id, None)):
                self._under_way[request_id] = {
                    content: self._note_sent(process.id, content)
                    for content in self._acknowledged_records(request, frame)
                }
        self._finished.clear()

    def _acknowledged_records(self, request: bytes, response: bytes) -> Iterator[RecordContent]:
        header, position = parse_request_header(memoryview(request))
        produce = decode(ProduceRequest, request, header.api_version, position)
        results = decode_response(produce, header.api_version, response)
        assert isinstance(results, ProduceResponse)
        for tp, topic_id, batch, result in produce_partition_results(produce, results):
            if result.error_code == ErrorCode.NONE and batch is not None:
                named = TopicPartition(tp.topic or self._logs.topic_names[topic_id], tp.partition)
                for offset, record in enumerate(read_records(batch), result.base_offset):
                    yield RecordContent(named, offset, record.key, record.value)

    def _note_sent(self, broker: int, content: RecordContent) -> WrittenRecord:
        written = self._logs.identify(broker, content)
        require(
            written is not None,
            "INV-15",
            "a leader has written each record that is acknowledged",
            lambda: f"broker {broker} acknowledges {content}",
        )
        assert written is not None
        written.facts.sent.add(written.id)
        return written

    def _on_response_received(self, request_id: RequestId) -> None:
        for content, written in self._under_way.pop(request_id, {}).items():
            written.facts.received.add(written.id)
            self._received.add((content.offset, content.value))
