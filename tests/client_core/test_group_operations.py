"""Groups are listed and described correctly while they change and their coordinators move."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from kcluster.basics.limits import LIMITS
from kcluster.basics.partitions import TopicPartition
from kcluster.client_core import group_operations
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages import delete_groups as dg
from kcluster.wire.messages import find_coordinator as fc
from kcluster.wire.messages import list_groups as ls
from kcluster.wire.messages.metadata import MetadataResponseBroker, MetadataResponseTopic
from tests.support.client_core.fake_admin_cluster import run
from tests.support.client_core.fake_cluster import BROKERS
from tests.support.client_core.fake_cluster_with_groups import (
    CLICKS_0,
    COORDINATOR,
    ORDERS_0,
    FakeClusterWithGroups,
)


@pytest.mark.parametrize("seed", range(5))
def test_groups_of_either_protocol_are_described(seed: int) -> None:
    cluster = FakeClusterWithGroups(seed)
    cluster.loss = 0.2
    classic, modern = run(cluster, group_operations.describe_groups(), timeout_ms=100_000)
    assert (classic.group, classic.type, classic.epoch) == ("classic", "classic", None)
    assert (modern.group, modern.type, modern.epoch) == ("modern", "consumer", 5)
    [member] = modern.members
    assert (member.partitions, member.target, member.is_reconciled) == ([ORDERS_0], [], False)
    assert (member.host, member.protocol) == ("::1", "consumer")
    # The topic clicks was deleted. Its committed offset is still reported.
    rows = [
        (partition.topic, partition.committed, partition.log_end, partition.lag)
        for partition in modern.partitions
    ]
    assert rows == [("clicks", 1, None, None), ("orders", 1, 3, 2)]
    assert [partition.member for partition in modern.partitions] == [None, "m-2"]


def test_many_groups_need_one_request_for_each_coordinator_and_protocol() -> None:
    cluster = FakeClusterWithGroups()
    cluster.types |= {f"more-{number}": "classic" for number in range(40)}
    listings = run(cluster, group_operations.groups())
    gone = msgspec.structs.replace(listings[0], group="gone")
    cluster.served_requests.clear()
    groups = run(cluster, group_operations.describe_listed_groups([*listings, gone]))
    assert {group.group: group.type for group in groups} == cluster.types
    offsets = run(cluster, group_operations.committed_offsets_by_group(listings))
    assert offsets == {group: {ORDERS_0: 1, CLICKS_0: 1} for group in cluster.types}
    assert [type(outgoing.request).__name__ for outgoing in cluster.served_requests] == [
        "DescribeGroupsRequest",
        "ConsumerGroupDescribeRequest",
        "OffsetFetchRequest",
    ]


def test_many_groups_are_described_with_as_many_requests_as_two() -> None:
    few = FakeClusterWithGroups()
    many = FakeClusterWithGroups()
    many.types |= {f"more-{number}": "classic" for number in range(40)}
    for cluster in (few, many):
        groups = run(cluster, group_operations.describe_groups())
        assert [group.group for group in groups] == sorted(cluster.types)
        assert {group.partitions[1].lag for group in groups} == {2}
    assert len(many.served_requests) == len(few.served_requests)


class Deleting(FakeClusterWithGroups):
    """The group `modern` has members. The coordinator may still be loading `classic`."""

    loading = 0
    """How many requests find that `classic` is not loaded."""

    def _FindCoordinatorRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        coordinators = [
            fc.Coordinator(key=key, node_id=COORDINATOR) for key in request.coordinator_keys
        ]
        return fc.FindCoordinatorResponse(coordinators=coordinators)

    def _DeleteGroupsRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        self.loading -= 1
        results = [dg.DeletableGroupResult(group_id=name) for name in request.groups_names]
        for result in results:
            if result.group_id == "modern":
                result.error_code = ErrorCode.NON_EMPTY_GROUP
                result.error_message = "It is in use."
            elif result.group_id == "classic" and self.loading >= 0:
                result.error_code = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
            else:
                del self.types[result.group_id]
        return dg.DeleteGroupsResponse(results=results)


@pytest.mark.parametrize(("loading", "requests"), [(0, 2), (1, 4)])
def test_many_groups_are_deleted_with_one_request(loading: int, requests: int) -> None:
    cluster = Deleting()
    cluster.loading = loading
    cluster.types |= {f"more-{number}": "classic" for number in range(40)}
    errors = run(cluster, group_operations.try_delete_groups(list(cluster.types)))
    assert list(errors) == list(cluster.types) == ["modern"]
    assert errors["modern"].code is ErrorCode.NON_EMPTY_GROUP
    assert errors["modern"].message == "group modern: It is in use."
    assert len(cluster.served_requests) == requests


def test_no_request_names_so_many_groups_that_a_broker_delays_it() -> None:
    cluster = Deleting()
    cluster.types = {f"group-{number}": "classic" for number in range(250)}
    assert len(run(cluster, group_operations.describe_groups())) == 250
    assert run(cluster, group_operations.try_delete_groups(list(cluster.types))) == {}
    assert not cluster.types
    for field in ("groups", "coordinator_keys", "groups_names"):
        counts = {len(getattr(outgoing.request, field, ())) for outgoing in cluster.served_requests}
        assert counts == {0, 50, LIMITS.ordinary_objects}


def test_after_a_timeout_it_is_known_which_groups_were_deleted() -> None:
    cluster = Deleting()
    cluster.loading = 1_000_000
    cluster.types["other"] = "classic"
    errors = run(cluster, group_operations.try_delete_groups(list(cluster.types)))
    assert list(errors) == list(cluster.types) == ["classic", "modern"]
    assert errors["classic"].code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS


def test_committed_offsets_wait_for_a_transaction_only_if_asked() -> None:
    cluster = FakeClusterWithGroups()
    cluster.unstable = 3
    offsets = {ORDERS_0: 1, CLICKS_0: 1}
    assert run(cluster, group_operations.committed("modern")) == offsets
    assert cluster.unstable == 3
    assert run(cluster, group_operations.committed("modern", require_stable=True)) == offsets
    assert cluster.unstable == 0


def test_missing_groups_are_left_out_of_a_list_and_dead_on_their_own() -> None:
    cluster = FakeClusterWithGroups()
    groups = run(cluster, group_operations.describe_groups(["nobody", "modern"]))
    assert [group.group for group in groups] == ["modern"]
    assert run(cluster, group_operations.describe_group("nobody")).state == "Dead"


@pytest.mark.parametrize("becomes", ["classic", ""])
def test_a_group_that_changes_while_it_is_described_is_described_again(becomes: str) -> None:
    cluster = FakeClusterWithGroups()
    cluster.after_listing = {"modern": becomes}
    groups = run(cluster, group_operations.describe_groups(with_offsets=False))
    expected_count = 2 if becomes else 1
    assert [group.type for group in groups] == ["classic"] * expected_count
    cluster = FakeClusterWithGroups()
    cluster.after_listing = {"modern": becomes}
    description = run(cluster, group_operations.describe_group("modern"))
    expected_state = "Stable" if becomes else "Dead"
    assert (description.type, description.state) == ("classic", expected_state)


def test_groups_are_not_listed_while_some_have_no_coordinator() -> None:
    cluster = FakeClusterWithGroups()
    cluster.logs[TopicPartition("__consumer_offsets", 1)].leader = -1
    with pytest.raises(ApiError, match="__consumer_offsets-1 has no leader") as late:
        run(cluster, group_operations.groups())
    assert late.value.code is ErrorCode.COORDINATOR_NOT_AVAILABLE


class Hiding(FakeClusterWithGroups):
    """Metadata has an error in place of `__consumer_offsets`, or leaves it out (None)."""

    code: ErrorCode | None = None

    def _MetadataRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        hidden = MetadataResponseTopic(name="__consumer_offsets", error_code=self.code or 0)
        response = super()._MetadataRequest(broker, request)
        return msgspec.structs.replace(response, topics=[hidden] if self.code else [])


@pytest.mark.parametrize(
    "code", [ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, None]
)
def test_all_brokers_list_their_groups_when_their_topic_is_hidden(code: ErrorCode | None) -> None:
    cluster = Hiding()
    cluster.code = code
    assert [group.group for group in run(cluster, group_operations.groups())] == [
        "classic",
        "modern",
    ]
    cluster.paused.add(COORDINATOR)
    with pytest.raises(ApiError):
        run(cluster, group_operations.groups())


class ListingDeadBrokers(Hiding):
    """Metadata still lists the brokers that are down, as ours does for some seconds."""

    def _MetadataRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        response = super()._MetadataRequest(broker, request)
        response.brokers = [MetadataResponseBroker(node_id=id) for id in BROKERS]
        return response


def test_a_fenced_broker_is_left_out_only_if_the_topic_of_groups_does_not_exist() -> None:
    cluster = ListingDeadBrokers()
    cluster.down.add(COORDINATOR)
    cluster.code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert run(cluster, group_operations.groups()) == []
    cluster.code = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    with pytest.raises(ApiError):
        run(cluster, group_operations.groups())


def test_a_broker_that_returns_while_groups_are_listed_is_asked_too() -> None:
    class Returning(Hiding):
        def _ListGroupsRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
            self.down.clear()
            return super()._ListGroupsRequest(broker, request)

    cluster = Returning()
    cluster.down.add(COORDINATOR)
    assert len(run(cluster, group_operations.groups())) == 2


def test_a_timeout_is_raised_with_the_error_of_the_coordinator() -> None:
    cluster = FakeClusterWithGroups()
    cluster.is_slow = 1_000_000
    with pytest.raises(ApiError) as late:
        run(cluster, group_operations.describe_group("classic"))
    assert late.value.code is ErrorCode.COORDINATOR_NOT_AVAILABLE


class Moving(FakeClusterWithGroups):
    """Broker 3 has ended, but Metadata still lists it. The new coordinator lists the groups only
    after it has learned that it leads their partition."""

    def __init__(self) -> None:
        super().__init__()
        for tp, log in self.logs.items():
            if tp.topic == "__consumer_offsets":
                log.leader = 1
                log.leader_epoch = 1
        self.until_1_hears = 3

    def _MetadataRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        response = super()._MetadataRequest(broker, request)
        response.brokers = [MetadataResponseBroker(node_id=id) for id in BROKERS]
        if broker == 1 and self.until_1_hears > 0:
            self.until_1_hears -= 1
            for part in response.topics[0].partitions:
                part.leader_id = COORDINATOR
                part.leader_epoch = 0
        return response

    def _ListGroupsRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        assert broker == 1, "only leaders of __consumer_offsets have groups"
        listings = [ls.ListedGroup(group_id="classic")] if not self.until_1_hears else []
        return ls.ListGroupsResponse(groups=listings)


def test_groups_are_listed_by_the_new_coordinator_after_a_broker_has_ended() -> None:
    cluster = Moving()
    cluster.kill(COORDINATOR)
    [listing] = run(cluster, group_operations.groups())
    assert (listing.group, listing.coordinator) == ("classic", 1)
    assert cluster.now_ms < 1_000


def test_groups_are_listed_again_when_a_coordinator_has_moved_meanwhile() -> None:
    class Hung(FakeClusterWithGroups):
        """Broker 3 was paused, and answers after broker 2 has become the coordinator."""

        def _ListGroupsRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
            offsets = [log for tp, log in self.logs.items() if tp.topic == "__consumer_offsets"]
            if broker == COORDINATOR and offsets[0].leader_epoch == 0:
                for log in offsets:
                    log.leader = 2
                    log.leader_epoch = 1
                return ls.ListGroupsResponse()
            listings = [ls.ListedGroup(group_id="classic")] if offsets[0].leader == broker else []
            return ls.ListGroupsResponse(groups=listings)

    cluster = Hung()
    for tp, log in cluster.logs.items():
        if tp.topic == "__consumer_offsets":
            log.leader = COORDINATOR
            log.leader_epoch = 0
    [listing] = run(cluster, group_operations.groups())
    assert (listing.group, listing.coordinator) == ("classic", 2)
