"""Static members of consumer groups keep their partitions when they restart (KIP-345)."""

from __future__ import annotations

from kcluster.errors import ErrorCode
from tests.support.core.coordinators.groups.consumer.harness import (
    ConsumerStory,
    HeartbeatReply,
    SendHeartbeat,
)
from tests.support.core.coordinators.groups.harness import FailOver, Refused, Wait


def static_and_dynamic() -> ConsumerStory:
    """s (static) has 0 and 1, a has 2 and 3; both in epoch 2."""
    story = ConsumerStory()
    story >> SendHeartbeat("s", instance="i") << HeartbeatReply("s", 1, {"orders": [0, 1, 2, 3]})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {})
    story >> SendHeartbeat("s") << HeartbeatReply("s", 1, {"orders": [0, 1]})
    story >> SendHeartbeat("s") << HeartbeatReply("s", 2)
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {"orders": [2, 3]})
    return story


def test_a_static_member_that_comes_back_has_its_partitions_without_a_rebalance() -> None:
    story = static_and_dynamic()
    story >> SendHeartbeat("s", epoch=-2) << HeartbeatReply("s", -2)
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)
    story >> SendHeartbeat("t", instance="i") << HeartbeatReply("t", 2, {"orders": [0, 1]})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)
    assert list(story.consumer_group.members) == ["a", "t"]
    story.check_owners()
    story >> FailOver()
    story >> SendHeartbeat("t") << HeartbeatReply("t", 2)


def test_an_instance_id_in_use_is_refused() -> None:
    story = static_and_dynamic()
    story >> SendHeartbeat("t", instance="i") << Refused("t", ErrorCode.UNRELEASED_INSTANCE_ID)
    story >> SendHeartbeat("s") << HeartbeatReply("s", 2)


def test_the_former_member_id_is_fenced() -> None:
    story = static_and_dynamic()
    story >> SendHeartbeat("s", epoch=-2) << HeartbeatReply("s", -2)
    story >> SendHeartbeat("t", instance="i") << HeartbeatReply("t", 2, {"orders": [0, 1]})
    story >> SendHeartbeat("s", epoch=2, instance="i") << Refused("s", ErrorCode.FENCED_INSTANCE_ID)
    (
        story
        >> SendHeartbeat("s", epoch=-1, instance="i")
        << Refused("s", ErrorCode.FENCED_INSTANCE_ID)
    )
    story >> SendHeartbeat("u", epoch=2, instance="j") << Refused("u", ErrorCode.UNKNOWN_MEMBER_ID)


def test_an_absent_static_member_is_removed_when_its_session_expires() -> None:
    story = static_and_dynamic()
    story >> SendHeartbeat("s", epoch=-2) << HeartbeatReply("s", -2)
    story >> Wait(30_000)
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)
    story >> Wait(20_000)
    story >> SendHeartbeat("a") << HeartbeatReply("a", 3, {"orders": [0, 1, 2, 3]})


def test_a_static_member_that_leaves_for_good_frees_its_partitions() -> None:
    story = static_and_dynamic()
    story >> SendHeartbeat("s", epoch=-1) << HeartbeatReply("s", -1)
    story >> SendHeartbeat("a") << HeartbeatReply("a", 3, {"orders": [0, 1, 2, 3]})


def test_a_static_member_may_return_with_another_subscription() -> None:
    story = ConsumerStory({"orders": 2, "clicks": 1})
    story >> SendHeartbeat("s", instance="i") << HeartbeatReply("s", 1, {"orders": [0, 1]})
    story >> SendHeartbeat("s", epoch=-2) << HeartbeatReply("s", -2)
    (
        story
        >> SendHeartbeat("t", instance="i", topics=["clicks"])
        << HeartbeatReply("t", 2, {"clicks": [0]})
    )
    story.check_owners()


def test_static_members_that_return_with_another_assignor_get_its_assignment() -> None:
    story = ConsumerStory({"left": 3, "right": 3})
    topics = ["left", "right"]

    def settle(*names: str) -> None:
        for name in names * 3:
            story >> SendHeartbeat(name)
            story.heard.clear()
        assert story.state == "Stable"

    def restart_with_range(old: str, new: str, instance: str) -> None:
        story >> SendHeartbeat(old, epoch=-2) << HeartbeatReply(old, -2)
        story >> SendHeartbeat(new, topics, instance=instance, assignor="range")
        story.heard.clear()

    for name, instance in (("a", "i"), ("b", "j")):
        story >> SendHeartbeat(name, topics, instance=instance, assignor="uniform")
        story.heard.clear()
    settle("a", "b")
    assert story.owned["a"] == {"left": [0, 1, 2]}

    # With equal votes, the group keeps the first of the broker's assignors.
    restart_with_range("a", "c", "i")
    assert story.consumer_group.epoch == 2
    restart_with_range("b", "d", "j")
    settle("c", "d")
    assert story.consumer_group.epoch == 3
    assert story.owned["c"] == {"left": [0, 1], "right": [0, 1]}
    assert story.owned["d"] == {"left": [2], "right": [2]}
    story.check_owners()


def test_naming_the_default_assignor_does_not_rebalance() -> None:
    story = static_and_dynamic()
    story >> SendHeartbeat("s", epoch=-2) << HeartbeatReply("s", -2)
    (
        story
        >> SendHeartbeat("t", instance="i", assignor="uniform")
        << HeartbeatReply("t", 2, {"orders": [0, 1]})
    )


def test_a_static_member_returns_to_a_full_group() -> None:
    story = ConsumerStory({"orders": 1}, consumer_max_size=1)
    story >> SendHeartbeat("s", instance="i") << HeartbeatReply("s", 1, {"orders": [0]})
    story >> SendHeartbeat("s", epoch=-2) << HeartbeatReply("s", -2)
    story >> SendHeartbeat("u", instance="j") << Refused("u", ErrorCode.GROUP_MAX_SIZE_REACHED)
    story >> SendHeartbeat("t", instance="i") << HeartbeatReply("t", 1, {"orders": [0]})
