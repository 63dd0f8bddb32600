"""WriteTxnMarkers (key 27): end transactions in the logs of partitions that this broker leads.

Versions 1-2. The transaction coordinator sends it when it has decided about a transaction, and
`TransactionsCommand abort` to end a transaction that the coordinator does not know. A partition is
in the response without an error when its marker is committed. From then on, consumers with
read_committed read past the transaction (TXN-3).

INVALID_PRODUCER_EPOCH and TRANSACTION_COORDINATOR_FENCED mean that the marker is an old one
(TXN-9). After any other error, the sender tries again; a marker that is written twice does no harm.

A marker in `__consumer_offsets` commits offsets of groups. The group coordinator applies it at
once, so a client that knows the marker also gets the new offsets (KAFKA-17507).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.core.broker import leadership
from kcluster.core.coordinators.shard import Phase
from kcluster.core.log import ages
from kcluster.core.purgatory import Waiter
from kcluster.errors import ApiError, ErrorCode
from kcluster.model import NO_EPOCH, OFFSETS_TOPIC
from kcluster.wire.markers import Marker, build_marker
from kcluster.wire.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerPartitionResult,
    WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.parts import Parts
    from kcluster.core.turn import Turn

TIMEOUT_MS: Final = 30_000
"""How long a marker may take to be committed. It is the default of Kafka's `request.timeout.ms`."""


class DelayedMarkers(Waiter):
    """A request whose markers are appended, and which waits until they are committed."""

    broker: Parts
    call: Call
    response: WriteTxnMarkersResponse
    open: dict[int, WritableTxnMarkerPartitionResult] = msgspec.field(default_factory=dict)
    """The results that are not known yet, by their index in the queues."""

    def reached(self, turn: Turn, index: int, error: ErrorCode) -> None:
        part = self.open.pop(index, None)
        if part is None:
            # The request has timed out. Its entries stay in the queues until their offset is
            # reached, which is now.
            return
        part.error_code = error
        if not self.open:
            self.broker.deadlines.remove(self)
            self.call.answer(turn, self.response)

    def expire(self, turn: Turn) -> None:
        for part in self.open.values():
            part.error_code = ErrorCode.REQUEST_TIMED_OUT
        self.open.clear()
        self.call.answer(turn, self.response)


def handle(
    broker: Parts, call: Call, request: WriteTxnMarkersRequest, turn: Turn
) -> WriteTxnMarkersResponse | None:
    response = WriteTxnMarkersResponse(markers=[])
    delayed = DelayedMarkers(broker, call, response)
    count = 0
    for marker in request.markers:
        result = WritableTxnMarkerResult(producer_id=marker.producer_id, topics=[])
        response.markers.append(result)
        for topic in marker.topics:
            parts: list[WritableTxnMarkerPartitionResult] = []
            result.topics.append(WritableTxnMarkerTopicResult(name=topic.name, partitions=parts))
            for partition in topic.partition_indexes:
                part = WritableTxnMarkerPartitionResult(partition_index=partition)
                parts.append(part)
                delayed.open[count] = part
                try:
                    _write(broker, topic.name, partition, marker, delayed, count, turn)
                except ApiError as error:
                    part.error_code = error.code
                    del delayed.open[count]
                count += 1
    if not delayed.open:
        return response
    if broker.deadlines.is_full:
        delayed.expire(turn)
    else:
        broker.deadlines.add(turn, TIMEOUT_MS, delayed)
    return None


def _write(
    broker: Parts,
    topic: str,
    partition: int,
    marker: WritableTxnMarker,
    delayed: DelayedMarkers,
    index: int,
    turn: Turn,
) -> None:
    replica, leader = leadership.lead(broker.known, topic, partition, NO_EPOCH)
    if not leader.has_enough_replicas:
        raise ApiError(ErrorCode.NOT_ENOUGH_REPLICAS)
    groups = broker.groups.shards[partition] if topic == OFFSETS_TOPIC else None
    if groups is not None and groups.phase is Phase.LOADING:
        # The coordinator reads the log only up to the end that it had before this marker.
        raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    batch = build_marker(
        Marker(marker.transaction_result, marker.coordinator_epoch),
        marker.producer_id,
        marker.producer_epoch,
        ages.present(replica.log, turn),
    )
    appended = replica.log.append_marker(
        turn, batch, leader.leader_epoch, marker.transaction_version
    )
    end_offset = appended.last_offset + 1
    broker.unsettled.staged(replica, appended.base_offset, end_offset, batch)
    if groups is not None:
        groups.end_transaction(
            marker.producer_id, appended.last_offset, commits=marker.transaction_result
        )
    leader.waiting_for_commit.add(end_offset, delayed, index)
