"""A fake cluster with a group coordinator, for the operations on groups."""

from __future__ import annotations

from typing import Any

from kcluster.basics.partitions import TopicPartition
from kcluster.errors import ErrorCode
from kcluster.wire.messages import consumer_group_describe as cd
from kcluster.wire.messages import describe_groups as de
from kcluster.wire.messages import list_groups as ls
from kcluster.wire.messages import offset_fetch as of
from kcluster.wire.records.batches import Record
from tests.support.client_core.fake_admin_cluster import FakeAdminCluster

COORDINATOR = 3

ORDERS_0 = TopicPartition("orders", 0)
CLICKS_0 = TopicPartition("clicks", 0)


class FakeClusterWithGroups(FakeAdminCluster):
    """A cluster with two groups, `classic` and `modern`, named by their protocols. Both have
    committed offset 1 of orders-0."""

    def __init__(self, seed: int = 0) -> None:
        super().__init__(seed)
        self.create("__consumer_offsets", 3)
        self.create("orders", 1)
        self.logs[ORDERS_0].add(Record(b"1"), Record(b"2"), Record(b"3"))
        self.types = {"classic": "classic", "modern": "consumer"}
        self.after_listing: dict[str, str] = {}
        """The type of a group when it is described, by group. It is "" when the group is gone."""
        self.group_state = "Stable"
        self.unstable = 0
        """How many requests find an open transaction that commits an offset."""

    def coordinate_at_one_broker(self) -> None:
        """Let the groups be listed while the other brokers do not respond."""
        for tp, log in self.logs.items():
            if tp.topic == "__consumer_offsets":
                log.leader = COORDINATOR

    def _ListGroupsRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        listings = []
        if broker == COORDINATOR:
            listings = [
                ls.ListedGroup(group_id=group, group_type=type, group_state=self.group_state)
                for group, type in self.types.items()
            ]
            self.types |= self.after_listing
            self.types = {group: type for group, type in self.types.items() if type}
        return ls.ListGroupsResponse(groups=listings)

    def _DescribeGroupsRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        return de.DescribeGroupsResponse(
            groups=[self._classic(broker, group) for group in request.groups]
        )

    def _classic(self, broker: int, group: str) -> de.DescribedGroup:
        if broker != COORDINATOR or self.types.get(group) != "classic":
            return de.DescribedGroup(
                group_id=group, group_state="Dead", error_code=ErrorCode.GROUP_ID_NOT_FOUND
            )
        return de.DescribedGroup(
            group_id=group,
            group_state=self.group_state,
            protocol_type="consumer",
            protocol_data="range",
            members=[de.DescribedGroupMember(member_id="m-1")],
        )

    def _ConsumerGroupDescribeRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        return cd.ConsumerGroupDescribeResponse(
            groups=[self._modern(broker, group) for group in request.group_ids]
        )

    def _modern(self, broker: int, group: str) -> cd.DescribedGroup:
        if broker != COORDINATOR or self.types.get(group) != "consumer":
            return cd.DescribedGroup(group_id=group, error_code=ErrorCode.GROUP_ID_NOT_FOUND)
        topics = [cd.TopicPartitions(topic_name="orders", partitions=[0])]
        member = cd.Member(
            member_id="m-2",
            member_epoch=4,
            client_host="/::1",
            member_type=1,
            assignment=cd.Assignment(topic_partitions=topics),
        )
        return cd.DescribedGroup(
            group_id=group,
            group_state="Reconciling",
            group_epoch=5,
            assignment_epoch=5,
            assignor_name="uniform",
            members=[member],
        )

    def _OffsetFetchRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        partition = of.OffsetFetchResponsePartitions(partition_index=0, committed_offset=1)
        if request.require_stable and self.unstable:
            self.unstable -= 1
            partition.committed_offset = -1
            partition.error_code = ErrorCode.UNSTABLE_OFFSET_COMMIT
        topics = [
            of.OffsetFetchResponseTopics(name=name, partitions=[partition])
            for name in ("orders", "clicks")
        ]
        return of.OffsetFetchResponse(
            groups=[
                of.OffsetFetchResponseGroup(group_id=group.group_id, topics=topics)
                for group in request.groups
            ]
        )
