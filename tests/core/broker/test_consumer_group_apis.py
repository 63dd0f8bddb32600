"""The APIs of groups of the consumer protocol in each version, with real brokers."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.partitions import TopicId
from kcluster.core.metadata import records as r
from kcluster.errors import ErrorCode
from kcluster.wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from kcluster.wire.messages.consumer_group_heartbeat import (
    TopicPartitions,
)
from kcluster.wire.messages.delete_groups import DeleteGroupsRequest
from kcluster.wire.messages.describe_groups import DescribeGroupsRequest
from kcluster.wire.messages.heartbeat import HeartbeatRequest
from kcluster.wire.messages.leave_group import LeaveGroupRequest, MemberIdentity
from kcluster.wire.messages.list_groups import ListGroupsRequest
from kcluster.wire.messages.offset_delete import OffsetDeleteRequest
from kcluster.wire.messages.offset_fetch import OffsetFetchRequest
from tests.support.core.broker.groups_harness import (
    Groups,
    commit,
    delete,
    errors_of,
    fetch,
    join,
    member,
    sync,
    versions,
)
from tests.support.core.broker.harness import TOPIC_ID
from tests.support.core.broker.heartbeats import beat
from tests.support.core.broker.shares.harness import Queue
from tests.support.core.broker.shares.harness import beat as share_beat


def owning(*partitions: int) -> list[TopicPartitions]:
    return [TopicPartitions(TopicId(TOPIC_ID), list(partitions))]


def consumers(brokers: int = 1) -> Groups:
    """A group with one member, which owns both partitions in epoch 2."""
    groups = Groups(brokers)
    response = groups.ask(beat(), 1)
    assert (response.error_code, response.member_epoch) == (0, 2), response
    return groups


@pytest.mark.parametrize("version", versions(68))
def test_a_member_joins_and_leaves_in_each_version(version: int) -> None:
    groups = Groups()
    response = groups.ask(beat(), version)
    assert (response.error_code, response.member_id, response.member_epoch) == (0, "a", 2)
    assert response.heartbeat_interval_ms == 5_000
    [topic] = response.assignment.topic_partitions
    assert (topic.topic_id, topic.partitions) == (TOPIC_ID, [0, 1])
    assert groups.ask(beat(epoch=2), version).assignment is None
    response = groups.ask(beat(epoch=-1), version)
    assert (response.error_code, response.member_epoch) == (0, -1)


def test_a_refusal_has_a_message() -> None:
    response = Groups().ask(beat(subscribed_topic_regex="("), 1)
    assert response.error_code == ErrorCode.INVALID_REGULAR_EXPRESSION
    assert response.error_message.startswith(
        "SubscribedTopicRegex `(` is not a valid regular expression: "
    )


@pytest.mark.parametrize("version", versions(69))
def test_a_group_is_described_in_each_version(version: int) -> None:
    groups = consumers()
    request = ConsumerGroupDescribeRequest(group_ids=["g", "nope"])
    response = groups.ask(request, version)
    group, missing = response.groups
    assert missing.error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert (group.group_state, group.group_epoch, group.assignment_epoch, group.assignor_name) == (
        "Stable",
        2,
        2,
        "uniform",
    )
    [member] = group.members
    assert (member.member_id, member.member_epoch, member.subscribed_topic_names) == (
        "a",
        2,
        ["orders"],
    )
    assert member.assignment == member.target_assignment
    assert member.assignment.topic_partitions[0].topic_name == "orders"
    assert member.member_type == (1 if version >= 1 else -1)


def test_each_kind_of_group_is_described_by_its_own_api() -> None:
    groups = consumers()
    [described_group] = groups.ask(DescribeGroupsRequest(groups=["g"]), 6).groups
    assert described_group.error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert described_group.error_message == "Group g is not a classic group."
    [described_group] = groups.ask(DescribeGroupsRequest(groups=["g"]), 5).groups
    assert (described_group.error_code, described_group.group_state) == (0, "Dead")
    groups = Groups()
    member(groups)
    [described] = groups.ask(ConsumerGroupDescribeRequest(group_ids=["g"]), 1).groups
    assert described.error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert described.error_message == "Group g is not a consumer group."


def test_groups_are_listed_by_type_and_state() -> None:
    groups = consumers()
    groups.ask(commit(group_id="other"), 9)

    def listed(**filters: Any) -> list[tuple[str, str, str]]:
        response = groups.ask(ListGroupsRequest(**filters), 5)
        return [
            (listed_group.group_id, listed_group.group_state, listed_group.group_type)
            for listed_group in response.groups
        ]

    assert listed(types_filter=["Consumer"]) == [("g", "Stable", "consumer")]
    assert listed(types_filter=["classic"]) == [("other", "Empty", "classic")]
    assert listed(states_filter=["stable"]) == [("g", "Stable", "consumer")]
    assert len(listed()) == 2


def test_offsets_are_committed_and_fetched_with_the_epoch() -> None:
    groups = consumers()

    def committed(version: int = 9, **more: Any) -> ErrorCode:
        response = groups.ask(commit(version, **more), version)
        return ErrorCode(response.topics[0].partitions[0].error_code)

    def fetched(member_id: str | None, epoch: int) -> ErrorCode:
        request: OffsetFetchRequest = fetch(9)
        request.groups[0].member_id = member_id
        request.groups[0].member_epoch = epoch
        return ErrorCode(groups.ask(request, 9).groups[0].error_code)

    member_fields: dict[str, Any] = {"member_id": "a", "generation_id_or_member_epoch": 2}
    assert committed(**member_fields) is ErrorCode.NONE
    assert committed(10, **member_fields) is ErrorCode.NONE
    assert committed(8, **member_fields) is ErrorCode.UNSUPPORTED_VERSION
    assert (
        committed(**member_fields | {"generation_id_or_member_epoch": 3})
        is ErrorCode.STALE_MEMBER_EPOCH
    )
    assert committed(**member_fields | {"member_id": "b"}) is ErrorCode.UNKNOWN_MEMBER_ID
    assert fetched("a", 2) is ErrorCode.NONE
    assert fetched("a", 1) is ErrorCode.STALE_MEMBER_EPOCH
    assert fetched("a", -1) is ErrorCode.STALE_MEMBER_EPOCH
    assert fetched("b", 2) is ErrorCode.UNKNOWN_MEMBER_ID
    assert fetched(None, 0) is ErrorCode.UNKNOWN_MEMBER_ID
    assert fetched(None, -1) is ErrorCode.NONE
    assert groups.offset() == 5
    response = groups.ask(delete(), 0)
    assert response.topics[0].partitions[0].error_code == ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC


def test_a_classic_member_of_a_consumer_group_commits_as_in_a_classic_group() -> None:
    """It knows neither version 9 of OffsetCommit nor STALE_MEMBER_EPOCH."""
    groups = consumers()
    joined = groups.ask(join(), 3)
    request = commit(8, member_id=joined.member_id)
    request.generation_id_or_member_epoch = joined.generation_id - 1
    assert errors_of(groups.ask(request, 8)) == {ErrorCode.ILLEGAL_GENERATION}
    request.generation_id_or_member_epoch = joined.generation_id
    assert not errors_of(groups.ask(request, 8))
    assert groups.offset() == 5


def test_a_fetch_of_offsets_may_name_a_member_of_a_group_that_is_gone() -> None:
    request = fetch(9)
    request.groups[0].member_id = "a"
    request.groups[0].member_epoch = 2
    assert not errors_of(Groups().ask(request, 9))


def test_a_group_is_deleted_when_its_members_are_gone() -> None:
    groups = consumers()
    request = DeleteGroupsRequest(groups_names=["g"])
    assert groups.ask(request, 2).results[0].error_code == ErrorCode.NON_EMPTY_GROUP
    groups.ask(beat(epoch=-1), 1)
    assert groups.ask(request, 2).results[0].error_code == ErrorCode.NONE
    assert groups.ask(request, 2).results[0].error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert groups.ask(beat(epoch=2), 1).error_code == ErrorCode.GROUP_ID_NOT_FOUND


def test_a_group_is_not_reported_as_missing_before_its_deletion_is_committed() -> None:
    groups = consumers(2)
    groups.ask(beat(epoch=-1), 1)
    groups.say(DeleteGroupsRequest(groups_names=["g"]), 2)
    groups.say(ConsumerGroupDescribeRequest(group_ids=["g"]), 1)
    assert groups.harness[1].answers() == []
    groups.settle()
    [described] = groups.harness[1].answers()[-1].groups
    assert described.error_message == "Group g not found."


def test_a_group_is_not_reported_as_missing_when_its_deletion_may_be_lost() -> None:
    """REP-7."""
    groups = consumers(2)
    groups.ask(beat(epoch=-1), 1)
    groups.say(DeleteGroupsRequest(groups_names=["g"]), 2)
    groups.say(ConsumerGroupDescribeRequest(group_ids=["g"]), 1)
    groups.lead(2)
    [described] = groups.harness[1].answers()[-1].groups
    assert (described.error_code, described.error_message) == (ErrorCode.NOT_COORDINATOR, None)


def test_classic_requests_are_refused_for_members_of_the_consumer_protocol() -> None:
    groups = consumers()
    expected_code = ErrorCode.UNKNOWN_MEMBER_ID
    for member_id in ("a", "b"):
        assert groups.ask(sync(member_id, 2), 5).error_code == expected_code
        beats = HeartbeatRequest(group_id="g", member_id=member_id, generation_id=2)
        assert groups.ask(beats, 4).error_code == expected_code


@pytest.mark.parametrize("identity", [MemberIdentity("a"), MemberIdentity("", "instance")])
def test_an_administrator_removes_members_of_the_consumer_protocol_by_leave_group(
    identity: MemberIdentity,
) -> None:
    """Kafka's classicGroupLeaveToConsumerGroup removes any member, by its id or its instance id."""
    groups = Groups()
    groups.ask(beat(instance_id="instance"), 1)
    leaves = LeaveGroupRequest(group_id="g", members=[identity, MemberIdentity("b")])
    error_codes = [member.error_code for member in groups.ask(leaves, 5).members]
    assert error_codes == [0, ErrorCode.UNKNOWN_MEMBER_ID]
    [described] = groups.ask(ConsumerGroupDescribeRequest(group_ids=["g"]), 1).groups
    assert (described.group_state, described.members) == ("Empty", [])


REFUSED_BEATS = [
    # These are the messages of Kafka 4.3.1. Some programs compare them.
    ({"rebalance_timeout_ms": -1}, "RebalanceTimeoutMs must be provided in first request."),
    ({"topic_partitions": None}, "TopicPartitions must be empty when (re-)joining."),
    ({"instance_id": ""}, "InstanceId can't be empty."),
    ({"epoch": -2}, "InstanceId can't be null."),
    ({"epoch": -3}, "MemberEpoch is invalid."),
    ({"epoch": 5}, "Consumer group g not found."),
    ({"epoch": -1}, "Group g not found."),
    (
        {"server_assignor": "zz"},
        "ServerAssignor zz is not supported. Supported assignors: uniform, range.",
    ),
]


@pytest.mark.parametrize(("fields", "message"), REFUSED_BEATS)
def test_a_refused_heartbeat_has_kafkas_message(fields: dict[str, Any], message: str) -> None:
    assert Groups().ask(beat(**fields), 1).error_message == message


def test_an_empty_group_id_is_refused_where_kafka_refuses_it() -> None:
    groups = Groups()
    deletion = groups.ask(OffsetDeleteRequest(), 0)
    [described] = groups.ask(ConsumerGroupDescribeRequest(group_ids=[""]), 1).groups
    assert deletion.error_code == described.error_code == ErrorCode.INVALID_GROUP_ID


def test_a_classic_member_joins_in_each_version() -> None:
    for version in versions(11):
        groups = consumers()
        response = groups.ask(join(), version)
        if version >= 4:
            assert response.error_code == ErrorCode.MEMBER_ID_REQUIRED
            response = groups.ask(join(response.member_id), version)
        assert (response.error_code, response.generation_id, response.protocol_name) == (
            0,
            3,
            "range",
        )
        assert (response.leader, response.members) == ("", [])
        assert groups.ask(sync(response.member_id, 3), 5).error_code == 0


def test_new_partitions_are_assigned_with_the_next_heartbeat() -> None:
    groups = consumers()
    groups.harness.commit_metadata(
        r.PartitionChanged(
            topic_id=TOPIC_ID,
            partition=2,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
    )
    groups.settle()
    response = groups.ask(beat(epoch=2, topic_partitions=owning(0, 1)), 1)
    assert response.member_epoch == 3
    assert response.assignment.topic_partitions[0].partitions == [0, 1, 2]


def test_the_next_coordinator_continues_with_the_same_state() -> None:
    groups = consumers(3)
    assert groups.ask(beat("b"), 1).member_epoch == 3
    groups.lead(2)
    assert groups.ask(beat(epoch=2), 1).error_code == ErrorCode.NOT_COORDINATOR
    response = groups.ask(beat(epoch=2, topic_partitions=owning(0, 1)), 1, to=2)
    assert (response.error_code, response.member_epoch) == (0, 2)
    assert response.assignment.topic_partitions[0].partitions == [0]
    assert groups.ask(beat(epoch=2, topic_partitions=owning(0)), 1, to=2).member_epoch == 3
    response = groups.ask(beat("b", epoch=3, topic_partitions=[]), 1, to=2)
    assert response.assignment.topic_partitions[0].partitions == [1]


def test_changed_settings_of_a_group_apply_from_the_next_heartbeat_on() -> None:
    groups = consumers()
    groups.harness.commit_metadata(
        r.ConfigChanged(32, "g", "consumer.heartbeat.interval.ms", "1000"),
        r.ConfigChanged(32, "g", "consumer.session.timeout.ms", "7000"),
        # This is below the minimum of the brokers, which is then used, as in Kafka.
        r.ConfigChanged(32, "other", "consumer.heartbeat.interval.ms", "1"),
    )
    assert groups.ask(beat(epoch=2), 1).heartbeat_interval_ms == 1000
    other = beat(group_id="other")
    assert groups.ask(other, 1).heartbeat_interval_ms == 500
    groups.harness.wait(6900)
    assert len(groups.shard().find_consumer_group("g").members) == 1
    groups.harness.wait(600)
    assert len(groups.shard().find_consumer_group("g").members) == 0
    assert len(groups.shard().find_consumer_group("other").members) == 1


def test_a_member_is_described_with_the_partitions_that_it_has_yet_to_give_up() -> None:
    groups = consumers()

    def described() -> dict[str, tuple[list[int], list[int]]]:
        """The current and the target partitions of each member."""
        [group] = groups.ask(ConsumerGroupDescribeRequest(group_ids=["g"]), 1).groups
        return {
            member.member_id: (indexes(member.assignment), indexes(member.target_assignment))
            for member in group.members
        }

    def indexes(assignment: Any) -> list[int]:
        return [index for topic in assignment.topic_partitions for index in topic.partitions]

    groups.ask(beat("b"), 1)
    response = groups.ask(beat(epoch=2, topic_partitions=owning(0, 1)), 1)
    assert indexes(response.assignment) == [0]
    assert described() == {"a": ([0, 1], [0]), "b": ([], [1])}
    groups.ask(beat(epoch=2, topic_partitions=owning(0)), 1)
    assert described() == {"a": ([0], [0]), "b": ([], [1])}


@pytest.mark.parametrize(
    ("settings", "epoch"), [({}, 2), ({"like_kafka": "4.3"}, 2), ({"like_kafka": "4.2"}, 1)]
)
def test_the_first_member_gets_the_epoch_of_the_release(settings: Any, epoch: int) -> None:
    assert Groups(**settings).ask(beat(), 1).member_epoch == epoch
    assert Queue(settings=settings).ask(share_beat(), 1).member_epoch == epoch


def test_a_group_that_was_stored_with_epoch_1_continues_from_there() -> None:
    groups = Groups(like_kafka="4.2")
    assert groups.ask(beat(), 1).member_epoch == 1
    del groups.harness.settings["like.kafka"]
    groups.harness.restart(1, "clean")
    groups.lead(1)
    response = groups.ask(beat(epoch=1, topic_partitions=owning(0, 1)), 1)
    assert (response.error_code, response.member_epoch, response.assignment) == (0, 1, None)
    assert groups.ask(beat("b"), 1).member_epoch == 2
    assert groups.ask(beat(group_id="new"), 1).member_epoch == 2


@pytest.mark.parametrize(
    ("policy", "release", "is_refused"),
    [
        ("disabled", {}, True),
        ("DISABLED", {}, True),
        ("disabled", {"like_kafka": "4.3"}, True),
        ("disabled", {"like_kafka": "4.2"}, False),
        ("upgrade", {}, False),
        ("downgrade", {}, False),
    ],
)
def test_a_classic_member_is_refused_while_migration_is_disabled(
    policy: str, release: Any, is_refused: bool
) -> None:
    groups = Groups(group_consumer_migration_policy=policy, **release)
    groups.ask(beat(), 1)
    expected = ErrorCode.INCONSISTENT_GROUP_PROTOCOL if is_refused else ErrorCode.NONE
    assert groups.ask(join(), 3).error_code == expected
    assert len(groups.shard().find_consumer_group("g").members) == (1 if is_refused else 2)


def test_an_empty_group_changes_its_protocol_while_migration_is_disabled() -> None:
    groups = Groups(group_consumer_migration_policy="disabled")
    groups.ask(beat(), 1)
    groups.ask(beat(epoch=-1), 1)
    assert groups.ask(join(), 3).error_code == ErrorCode.NONE
