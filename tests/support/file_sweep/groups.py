"""Stores an offset for each kind of group. The members leave again, so no session expires later."""

from __future__ import annotations

from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.wire.messages import alter_share_group_offsets as share_offsets
from kcluster.wire.messages import offset_commit
from kcluster.wire.messages import streams_group_heartbeat as streams
from kcluster.wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from tests.support.file_sweep.client import SweepClient
from tests.support.file_sweep.topics import GROUPS_WITH_COMMITS, ORDERS, SHARE_GROUP

MEMBER = "member"
LEAVING_EPOCH = -1


def create_groups(client: SweepClient) -> None:
    """Let a member join and leave the consumer group and the streams group. The other two groups
    are created with their first offsets."""
    consumer_join = ConsumerGroupHeartbeatRequest(
        group_id="consumer",
        member_id=MEMBER,
        rebalance_timeout_ms=10_000,
        subscribed_topic_names=[ORDERS],
        topic_partitions=[],
    )
    consumer_leave = ConsumerGroupHeartbeatRequest("consumer", MEMBER, LEAVING_EPOCH)
    streams_join = streams.StreamsGroupHeartbeatRequest(
        group_id="streams",
        member_id=MEMBER,
        rebalance_timeout_ms=10_000,
        topology=streams.Topology(0, [streams.Subtopology("0", [ORDERS])]),
        process_id="process",
        active_tasks=[],
        standby_tasks=[],
        warmup_tasks=[],
    )
    streams_leave = streams.StreamsGroupHeartbeatRequest("streams", MEMBER, LEAVING_EPOCH)
    for request in (consumer_join, consumer_leave, streams_join, streams_leave):
        client.ask(OFFSETS_TOPIC, request, 0)


def store_offsets(client: SweepClient, offset: int) -> None:
    """Store this offset of `ORDERS` for each group."""
    committed = offset_commit.OffsetCommitRequestPartition(committed_offset=offset)
    for group in GROUPS_WITH_COMMITS:
        commit = offset_commit.OffsetCommitRequest(
            group_id=group,
            topics=[offset_commit.OffsetCommitRequestTopic(name=ORDERS, partitions=[committed])],
        )
        client.ask(OFFSETS_TOPIC, commit, 9, lambda response: response.topics[0].partitions[0])
    start = share_offsets.AlterShareGroupOffsetsRequestPartition(start_offset=offset)
    alter = share_offsets.AlterShareGroupOffsetsRequest(
        group_id=SHARE_GROUP,
        topics=[share_offsets.AlterShareGroupOffsetsRequestTopic(ORDERS, [start])],
    )
    client.ask(
        OFFSETS_TOPIC,
        alter,
        0,
        lambda response: response if response.error_code else response.responses[0].partitions[0],
    )
