"""Conversion of a classic group to a consumer group and back, while it has members."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.errors import ErrorCode
from kcluster.wire.consumer_protocol import Subscription, encode_assignment, encode_subscription
from tests.support.core.coordinators.groups.consumer.harness import (
    ConsumerStory,
    HeartbeatReply,
    SendHeartbeat,
    Topics,
)
from tests.support.core.coordinators.groups.harness import (
    Beat,
    Commit,
    Fail,
    FailOver,
    Join,
    Joined,
    Leave,
    Ok,
    Refused,
    Sync,
    Synced,
    Wait,
)


def encoded_assignment(*partitions: int) -> bytes:
    return encode_assignment(TopicPartition("orders", partition) for partition in partitions)


def owning(*partitions: int) -> bytes:
    owned = [TopicPartition("orders", partition) for partition in partitions]
    return encode_subscription(Subscription(["orders"], owned))


def classic(**settings: Any) -> ConsumerStory:
    """c is a member of a classic group, and has all four partitions in generation 1."""
    story = ConsumerStory(**settings)
    story >> Join("c") << Joined("c", 1, leads="c")
    (
        story
        >> Sync("c", {"c": encoded_assignment(0, 1, 2, 3)})
        << Synced("c", encoded_assignment(0, 1, 2, 3))
    )
    return story


def upgraded() -> ConsumerStory:
    """c, of the classic protocol, has partitions 0 and 1. a, of the consumer protocol, has 2 and
    3."""
    story = classic()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {})
    story >> Beat("c") << Refused("c", ErrorCode.REBALANCE_IN_PROGRESS)
    # c is an eager member: it has given up all partitions before it joins.
    story >> Join("c") << Joined("c", 2)
    story >> Sync("c") << Synced("c", encoded_assignment(0, 1))
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {"orders": [2, 3]})
    story.check_owners()
    assert story.state == "Stable"
    return story


def test_a_member_of_the_consumer_protocol_upgrades_a_classic_group() -> None:
    story = upgraded()
    story >> Beat("c") << Ok("c")
    story >> Commit("c", 5, generation=2) << Ok("c")
    story >> FailOver()
    story >> Beat("c") << Ok("c")
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)
    assert story.offset() == 5


@pytest.mark.parametrize("rack", ["north", "", None])
def test_classic_members_have_their_rack_in_a_consumer_group(rack: str | None) -> None:
    metadata = encode_subscription(Subscription(["orders"], [], rack_id=rack))
    story = ConsumerStory()
    story >> Join("before", metadata=metadata)
    story.forget() >> Sync("before", {"before": encoded_assignment(0, 1, 2, 3)})
    story.forget() >> SendHeartbeat("a")
    story.forget() >> Join("after", metadata=metadata)
    story.forget() >> FailOver()
    racks = [member.rack_id for member in story.consumer_group.classic_members]
    assert racks == [rack or None] * 2


def test_a_classic_member_keeps_its_partitions_until_it_joins_again() -> None:
    story = classic()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {})
    for _ in range(3):
        story >> SendHeartbeat("a") << HeartbeatReply("a", 2)
    story.check_owners()
    # A cooperative member joins with its partitions, and learns which of them it may keep.
    story >> Join("c", metadata=owning(0, 1, 2, 3)) << Joined("c", 1)
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)
    story >> Sync("c") << Synced("c", encoded_assignment(0, 1))
    story >> Beat("c") << Refused("c", ErrorCode.REBALANCE_IN_PROGRESS)
    story >> Join("c", metadata=owning(0, 1)) << Joined("c", 2)
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {"orders": [2, 3]})


def test_a_group_in_the_middle_of_a_rebalance_is_upgraded() -> None:
    story = classic()
    story >> Join("d")
    story.end()
    story >> SendHeartbeat("a")
    story.any(Refused("d", ErrorCode.REBALANCE_IN_PROGRESS), HeartbeatReply("a", 2, {}))
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)
    story >> Join("d") << Joined("d", 3)
    story >> Join("c") << Joined("c", 3)
    story >> SendHeartbeat("a")
    story.forget()
    for name in "cd":
        story >> Sync(name)
        story.forget()
    story.check_owners()


def test_a_member_that_said_what_it_owns_keeps_it_in_the_middle_of_a_rebalance() -> None:
    story = classic()
    story >> Join("c", metadata=owning(0, 1, 2, 3)) << Joined("c", 2, leads="c")
    story >> SendHeartbeat("a") << HeartbeatReply("a", 3, {})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 3)
    story >> Sync("c") << Refused("c", ErrorCode.REBALANCE_IN_PROGRESS)


def test_a_group_becomes_classic_when_the_last_consumer_protocol_member_leaves() -> None:
    story = upgraded()
    story >> SendHeartbeat("a", epoch=-1) << HeartbeatReply("a", -1)
    assert story.state == "PreparingRebalance"
    story >> Commit("c", 5, generation=2) << Ok("c")
    story >> Join("c") << Joined("c", 3, leads="c")
    (
        story
        >> Sync("c", {"c": encoded_assignment(0, 1, 2, 3)})
        << Synced("c", encoded_assignment(0, 1, 2, 3))
    )
    assert story.state == "Stable"
    story >> FailOver()
    assert story.state == "Stable"
    story >> Beat("c") << Ok("c")


def test_a_silent_member_downgrades_the_group_too() -> None:
    story = upgraded()
    for _ in range(6):
        story >> Wait(9_000)
        story >> Beat("c")
        story.forget()
    assert story.state == "PreparingRebalance"


def test_the_migration_policy_can_forbid_each_conversion() -> None:
    story = classic(migration_policy="downgrade")
    story >> SendHeartbeat("a") << Refused("a", ErrorCode.GROUP_ID_NOT_FOUND)
    story >> Beat("c") << Ok("c")
    story = classic(migration_policy="upgrade")
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {})
    story >> SendHeartbeat("a", epoch=-1) << HeartbeatReply("a", -1)
    assert story.consumer_group.members.keys() == {story.ids["c"]}


def test_a_conversion_that_cannot_be_appended_changes_nothing() -> None:
    story = classic()
    story >> Fail()
    story >> SendHeartbeat("a") << Refused("a", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    story >> Beat("c") << Ok("c")
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {})
    story >> Fail()
    story >> SendHeartbeat("a", epoch=-1) << Refused("a", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)


def test_other_protocol_types_are_not_upgraded() -> None:
    story = ConsumerStory()
    story >> Join("c", type="connect") << Joined("c", 1, leads="c")
    story >> SendHeartbeat("a") << Refused("a", ErrorCode.GROUP_ID_NOT_FOUND)


def test_assignors_that_keep_data_of_their_own_are_not_upgraded() -> None:
    story = ConsumerStory()
    # The user data is the last field. Here its length is 1 instead of none.
    assignment = encoded_assignment(0)[:-4] + b"\x00\x00\x00\x01x"
    story >> Join("c") << Joined("c", 1, leads="c")
    story >> Sync("c", {"c": assignment}) << Synced("c", assignment)
    story >> SendHeartbeat("a") << Refused("a", ErrorCode.GROUP_ID_NOT_FOUND)
    story >> Beat("c") << Ok("c")


def test_groups_without_members_change_their_kind_and_keep_their_offsets() -> None:
    story = ConsumerStory()
    story >> Commit("", 5) << Ok("")
    story >> Join("c") << Joined("c", 1, leads="c")
    story >> Leave("c") << Ok("c")
    story >> SendHeartbeat("a") << HeartbeatReply("a", 3, {"orders": [0, 1, 2, 3]})
    story >> SendHeartbeat("a", epoch=-1) << HeartbeatReply("a", -1)
    story.ids.pop("c")
    # Epochs continue from generations, and the reverse.
    story >> Join("c") << Joined("c", 5, leads="c")
    assert story.offset() == 5
    story >> FailOver()
    assert story.group.id == "g"
    assert story.offset() == 5


# --- classic members of a consumer group ----------------------------------------------------


def test_a_classic_member_joins_a_consumer_group() -> None:
    story = ConsumerStory()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> Join("c", version=5) << Refused("c", ErrorCode.MEMBER_ID_REQUIRED)
    story >> Join("c", version=5) << Joined("c", 2)
    story >> Sync("c") << Synced("c", encoded_assignment())
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1]})
    story >> Beat("c") << Ok("c")
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)
    story >> Beat("c") << Refused("c", ErrorCode.REBALANCE_IN_PROGRESS)
    story >> Join("c") << Joined("c", 2)
    story >> Sync("c") << Synced("c", encoded_assignment(2, 3))
    story >> Leave("c") << Ok("c")
    story >> SendHeartbeat("a") << HeartbeatReply("a", 3, {"orders": [0, 1, 2, 3]})


def test_requests_of_the_other_protocol_are_refused() -> None:
    story = upgraded()
    story >> Beat("a", id="a", generation=2) << Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> Sync("a", id="a", generation=2) << Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> Beat("c", generation=1) << Refused("c", ErrorCode.ILLEGAL_GENERATION)
    story >> Sync("c", generation=1) << Refused("c", ErrorCode.ILLEGAL_GENERATION)
    story >> Join("x", protocols=["mine"]) << Refused("x", ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    story >> Join("x", type="other") << Refused("x", ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    story >> Join("x", metadata=b"") << Refused("x", ErrorCode.INCONSISTENT_GROUP_PROTOCOL)


def test_a_classic_member_that_does_not_sync_is_removed() -> None:
    story = ConsumerStory()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> Join("c", rebalance_ms=5_000) << Joined("c", 2)
    for _ in range(3):
        story >> Wait(2_000)
        story >> Beat("c")
        story.forget()
    story >> Beat("c") << Refused("c", ErrorCode.UNKNOWN_MEMBER_ID)


def test_a_removed_classic_member_does_not_get_its_partitions_back() -> None:
    story = classic()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {})
    story >> Beat("c") << Refused("c", ErrorCode.REBALANCE_IN_PROGRESS)
    for _ in range(8):  # c stands still
        story >> Wait(9_000)
        story >> SendHeartbeat("a")
        story.forget()
    assert story.owned["a"] == {"orders": [0, 1, 2, 3]}
    story >> Join("c", metadata=owning(0, 1, 2, 3)) << Refused("c", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> Join("c", metadata=owning()) << Joined("c", 4)


def test_a_classic_member_that_does_not_join_again_is_removed() -> None:
    story = classic()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {})
    for _ in range(8):
        story >> Beat("c") << Refused("c", ErrorCode.REBALANCE_IN_PROGRESS)
        story >> SendHeartbeat("a")
        story.forget() >> Wait(8_000)
    story >> SendHeartbeat("a")
    assert story.owned["a"] == {"orders": [0, 1, 2, 3]}


def test_a_static_member_goes_from_one_protocol_to_the_other() -> None:
    story = ConsumerStory()
    story >> Join("c", instance="i", version=5) << Joined("c", 1, leads="c")
    (
        story
        >> Sync("c", {"c": encoded_assignment(0, 1, 2, 3)})
        << Synced("c", encoded_assignment(0, 1, 2, 3))
    )
    story >> SendHeartbeat("a", instance="i") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    assert list(story.consumer_group.members) == ["a"]
    story >> SendHeartbeat("b") << HeartbeatReply("b", 2, {})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1]})
    story.check_owners()


def uneven_static_members() -> ConsumerStory:
    """c has partitions 0 to 2, and d has 3, in generation 2. Their instance ids are i and j."""
    story = ConsumerStory()
    story >> Join("c", instance="i", version=5) << Joined("c", 1, leads="c")
    story >> Join("d", instance="j", version=5)
    story >> Join("c", instance="i", version=5)
    story.forget()
    story >> Sync("c", {"c": encoded_assignment(0, 1, 2), "d": encoded_assignment(3)})
    story.forget()
    story >> Sync("d") << Synced("d", encoded_assignment(3))
    return story


@pytest.mark.parametrize("pattern", [None, ""], ids=["Java", "librdkafka"])
def test_a_static_member_changes_its_protocol_without_a_rebalance(pattern: str | None) -> None:
    story = uneven_static_members()
    restart = SendHeartbeat("a", instance="j", topics=["orders"], pattern=pattern)
    story >> restart << HeartbeatReply("a", 2, {"orders": [3]})
    story >> Beat("c") << Ok("c")
    story >> FailOver()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)
    story >> Beat("c") << Ok("c")
    story >> Topics({"orders": 6})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 3, {"orders": [3, 4, 5]})


def test_a_static_member_with_an_empty_pattern_becomes_classic_without_a_rebalance() -> None:
    story = uneven_static_members()
    story >> SendHeartbeat("a", instance="j", topics=["orders"], pattern="")
    story.forget()
    story >> SendHeartbeat("a", epoch=-2) << HeartbeatReply("a", -2)
    story >> Join("e", instance="j", version=5) << Joined("e", 2)
    story >> Sync("e") << Synced("e", encoded_assignment(3))
    story >> Beat("c") << Ok("c")


def test_an_upgrade_assigns_partitions_that_the_classic_group_has_not_noticed() -> None:
    story = uneven_static_members()
    story >> Topics({"orders": 6})
    story >> SendHeartbeat("a", instance="j") << HeartbeatReply("a", 3, {"orders": [3, 4, 5]})


def test_an_upgrade_does_not_leave_partitions_with_their_former_owner() -> None:
    story = ConsumerStory()
    story >> Join("c", instance="i", version=5) << Joined("c", 1, leads="c")
    story >> Join("d", instance="j", version=5)
    story >> Join("c", instance="i", version=5, metadata=owning(0, 1, 2, 3))
    story.forget()
    story >> Sync("c", {"c": encoded_assignment(), "d": encoded_assignment(0, 1, 2, 3)})
    story.forget()
    story >> SendHeartbeat("a", instance="j") << HeartbeatReply("a", 3, {})


def test_an_upgrade_completes_the_rebalance_of_the_classic_group() -> None:
    story = uneven_static_members()
    story >> Join("c", instance="i", version=5, topics=["orders", "clicks"])
    story >> SendHeartbeat("a", instance="j")
    assert story.consumer_group.epoch == 3


def test_the_last_static_member_of_the_consumer_protocol_comes_back_as_a_classic_one() -> None:
    story = ConsumerStory()
    story >> SendHeartbeat("a", instance="i") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> SendHeartbeat("a", epoch=-2) << HeartbeatReply("a", -2)
    story >> Join("c", instance="i", version=5) << Joined("c", 1)
    assert story.state == "Stable"
    story >> Sync("c") << Synced("c", encoded_assignment(0, 1, 2, 3))
    assert story.group.members.keys() == {story.ids["c"]}
