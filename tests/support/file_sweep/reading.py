"""Reads all that clients can get from a topic, in a form that can be compared."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from kcluster.basics.partitions import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC
from kcluster.errors import ErrorCode
from kcluster.wire.messages import describe_share_group_offsets as share_offsets
from kcluster.wire.messages import fetch, list_offsets, offset_fetch
from kcluster.wire.messages import offset_for_leader_epoch as epoch_offsets
from kcluster.wire.messages.describe_transactions import DescribeTransactionsRequest
from kcluster.wire.messages.list_groups import ListGroupsRequest
from kcluster.wire.records.batches import (
    BatchHeader,
    Record,
    has_valid_crc,
    iter_batches,
    read_records,
)
from kcluster.wire.records.markers import decode_marker
from tests.support.file_sweep.client import SweepClient, SweepFailure
from tests.support.file_sweep.topics import COMPACTED, GROUPS_WITH_COMMITS, RECREATED, SHARE_GROUP

LATEST = -1
EARLIEST = -2
MAX_TIMESTAMP = -3
READ_UNCOMMITTED = 0
READ_COMMITTED = 1
WHOLE_SEGMENT_BYTES = 1 << 20

Reading = dict[str, Any]
"""What clients get, by a name for the messages of failures."""


@dataclass(frozen=True, slots=True)
class FetchedBatch:
    header: BatchHeader
    records: list[Record]
    is_aborted: bool
    """Whether a consumer with read_committed drops this batch."""


def read_topic(client: SweepClient, topic: str) -> Reading:
    """Return what clients get from a topic, or from the coordinators that keep their state in it.
    Raises SweepFailure if they get nothing."""
    if topic == OFFSETS_TOPIC:
        return _read_groups(client)
    if topic == SHARE_STATE_TOPIC:
        return _read_share_group(client)
    if topic == TRANSACTIONS_TOPIC:
        return _read_transactions(client)
    return _read_log(client, topic)


def _read_log(client: SweepClient, topic: str) -> Reading:
    start = list_offset(client, topic, EARLIEST)
    committed = records_of(fetch_batches(client, topic, READ_COMMITTED))
    # One batch at a time uses each entry of the offset indexes.
    batches = fetch_batches(client, topic, READ_UNCOMMITTED, max_bytes=1)
    epochs = sorted({batch.header.leader_epoch for batch in batches})
    reading = {
        "earliest offset": start,
        "latest offset": list_offset(client, topic, LATEST),
        "last stable offset": list_offset(client, topic, LATEST, READ_COMMITTED),
        "ends of leader epochs": [_end_of_epoch(client, topic, epoch) for epoch in epochs],
    }
    if topic == COMPACTED:
        # Replicas compact on their own, so they may differ in the records that later ones replace.
        last_values = {record.key: record.value for record in committed}
        live_values = [(key, value) for key, value in last_values.items() if value is not None]
        aborted = [record for record in committed if record.value == b"aborted"]
        return reading | {"last values": sorted(live_values), "aborted records": aborted}
    uncommitted = records_of(batches)
    timestamps = [0, MAX_TIMESTAMP, *(record.timestamp for record in uncommitted[::5])]
    return reading | {
        "read_committed": committed,
        "read_uncommitted": uncommitted,
        "offsets by timestamp": [list_offset(client, topic, timestamp) for timestamp in timestamps],
        "fetch below the log start": _fetch(client, topic, start - 1, READ_UNCOMMITTED).error_code,
    }


def records_of(batches: list[FetchedBatch]) -> list[Record]:
    """Return the records that a consumer hands to its application."""
    visible = [batch for batch in batches if not batch.header.is_control and not batch.is_aborted]
    return [record for batch in visible for record in batch.records]


def fetch_batches(
    client: SweepClient, topic: str, isolation_level: int, max_bytes: int = WHOLE_SEGMENT_BYTES
) -> list[FetchedBatch]:
    """Fetch from the earliest to the latest offset."""
    offset = list_offset(client, topic, EARLIEST)
    end = list_offset(client, topic, LATEST, isolation_level)
    batches: list[FetchedBatch] = []
    while offset < end:
        batches += client.wait_until(
            lambda offset=offset: list(
                _batches_in(_fetch(client, topic, offset, isolation_level, max_bytes), offset)
            ),
            f"a fetch from {topic} gets offset {offset}",
        )
        offset = batches[-1].header.last_offset + 1
    return batches


def _fetch(
    client: SweepClient, topic: str, offset: int, isolation_level: int, max_bytes: int = 1
) -> fetch.PartitionData:
    partition = fetch.FetchPartition(fetch_offset=offset, partition_max_bytes=max_bytes)
    request = fetch.FetchRequest(
        isolation_level=isolation_level,
        topics=[fetch.FetchTopic(topic=topic, partitions=[partition])],
    )
    return client.ask(
        topic,
        request,
        12,
        lambda response: response.responses[0].partitions[0],
        allowed=[ErrorCode.OFFSET_OUT_OF_RANGE],
    )


def _batches_in(partition: fetch.PartitionData, offset: int) -> Iterator[FetchedBatch]:
    """Decode a response from `offset` on, and find its aborted batches as Kafka's consumer does."""
    data = bytes(partition.records or b"")
    aborted = list(partition.aborted_transactions or ())
    for position, header in iter_batches(data):
        if not has_valid_crc(data, position, header.size):
            raise SweepFailure(f"the fetched batch at offset {header.base_offset} has a wrong CRC")
        records = read_records(data, position)
        begun = [
            transaction
            for transaction in aborted
            if transaction.producer_id == header.producer_id
            and transaction.first_offset <= header.last_offset
        ]
        if header.is_control and records and not decode_marker(records[0]).is_commit:
            aborted = [transaction for transaction in aborted if transaction not in begun]
        if header.last_offset >= offset:
            wanted = [record for record in records if record.offset >= offset]
            yield FetchedBatch(header, wanted, is_aborted=header.is_transactional and bool(begun))


def list_offset(
    client: SweepClient, topic: str, timestamp: int, isolation_level: int = READ_UNCOMMITTED
) -> int:
    partition = list_offsets.ListOffsetsPartition(timestamp=timestamp)
    request = list_offsets.ListOffsetsRequest(
        replica_id=-1,
        isolation_level=isolation_level,
        topics=[list_offsets.ListOffsetsTopic(name=topic, partitions=[partition])],
    )
    result = client.ask(topic, request, 7, lambda response: response.topics[0].partitions[0])
    return int(result.offset)


def _end_of_epoch(client: SweepClient, topic: str, leader_epoch: int) -> tuple[int, int]:
    partition = epoch_offsets.OffsetForLeaderPartition(leader_epoch=leader_epoch)
    request = epoch_offsets.OffsetForLeaderEpochRequest(
        replica_id=-1,
        topics=[epoch_offsets.OffsetForLeaderTopic(topic=topic, partitions=[partition])],
    )
    result = client.ask(topic, request, 4, lambda response: response.topics[0].partitions[0])
    return result.leader_epoch, result.end_offset


def _read_groups(client: SweepClient) -> Reading:
    reading: Reading = {}
    for group in GROUPS_WITH_COMMITS:
        request = offset_fetch.OffsetFetchRequest(
            groups=[offset_fetch.OffsetFetchRequestGroup(group_id=group, topics=None)]
        )
        result = client.ask(OFFSETS_TOPIC, request, 9, lambda response: response.groups[0])
        reading[f"offsets of group {group}"] = [
            (topic.name, topic.partitions[0].committed_offset) for topic in result.topics
        ]
    listed = client.ask(OFFSETS_TOPIC, ListGroupsRequest(), 5).groups
    return reading | {"groups": sorted((group.group_id, group.group_type) for group in listed)}


def _read_share_group(client: SweepClient) -> Reading:
    group = share_offsets.DescribeShareGroupOffsetsRequestGroup(group_id=SHARE_GROUP, topics=None)

    def partition_or_group(response: Any) -> Any:
        [result] = response.groups
        return result.topics[0].partitions[0] if result.topics else result

    request = share_offsets.DescribeShareGroupOffsetsRequest(groups=[group])
    result = client.ask(OFFSETS_TOPIC, request, 0, partition_or_group)
    return {"start offset of the share group": getattr(result, "start_offset", None)}


def _read_transactions(client: SweepClient) -> Reading:
    return {id: describe_transaction(client, id) for id in (COMPACTED, RECREATED)}


def describe_transaction(client: SweepClient, transactional_id: str) -> tuple[str, int, int]:
    """Return the state of a transactional id, its producer id and its producer epoch."""
    request = DescribeTransactionsRequest(transactional_ids=[transactional_id])
    result = client.ask(
        TRANSACTIONS_TOPIC, request, 0, lambda response: response.transaction_states[0]
    )
    return result.transaction_state, result.producer_id, result.producer_epoch
