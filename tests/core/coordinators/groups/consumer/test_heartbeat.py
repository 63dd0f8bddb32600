"""Members of a consumer group join, receive and give up partitions, are fenced, and leave."""

from __future__ import annotations

import pytest

from kcluster.core.coordinators.groups.offsets import TopicAndPartition
from kcluster.errors import ErrorCode
from tests.support.core.coordinators.groups.consumer.harness import (
    ConsumerStory,
    HeartbeatReply,
    SendHeartbeat,
    Topics,
)
from tests.support.core.coordinators.groups.harness import (
    Commit,
    Delete,
    Fail,
    FailOver,
    Ok,
    Refused,
    Replicate,
    Wait,
)


def two_share() -> ConsumerStory:
    """Of four partitions, a has 0 and 1, and b has 2 and 3; both in epoch 2."""
    story = ConsumerStory()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> SendHeartbeat("b") << HeartbeatReply("b", 2, {})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1]})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)
    story >> SendHeartbeat("b") << HeartbeatReply("b", 2, {"orders": [2, 3]})
    return story


def test_the_first_member_gets_everything_at_once() -> None:
    story = ConsumerStory()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    assert story.state == "Stable"
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1)


def test_a_partition_is_assigned_when_its_owner_has_given_it_up() -> None:
    story = ConsumerStory()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> SendHeartbeat("b") << HeartbeatReply("b", 2, {})
    assert story.state == "Reconciling"
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1]})
    # The member knows that it has to give up partitions, but has not confirmed it.
    story >> SendHeartbeat("b") << HeartbeatReply("b", 2)
    story >> SendHeartbeat("a", owned={"orders": [0, 1, 2]}) << HeartbeatReply("a", 1)
    story >> SendHeartbeat("b") << HeartbeatReply("b", 2)
    story.check_owners()
    story >> SendHeartbeat("a", owned={"orders": [0, 1]}) << HeartbeatReply("a", 2)
    story >> SendHeartbeat("b") << HeartbeatReply("b", 2, {"orders": [2, 3]})
    story.check_owners()
    assert story.state == "Stable"


def test_a_member_that_does_not_say_what_it_owns_keeps_its_partitions() -> None:
    story = ConsumerStory()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> SendHeartbeat("b") << HeartbeatReply("b", 2, {})
    story >> SendHeartbeat("a", says_owned=False) << HeartbeatReply("a", 1, {"orders": [0, 1]})
    story >> SendHeartbeat("a", says_owned=False) << HeartbeatReply("a", 1)
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)


def test_the_partitions_of_a_leaving_member_are_free_at_once() -> None:
    story = two_share()
    story >> SendHeartbeat("b", epoch=-1) << HeartbeatReply("b", -1)
    assert story.state == "Assigning"
    story >> SendHeartbeat("a") << HeartbeatReply("a", 3, {"orders": [0, 1, 2, 3]})
    story >> SendHeartbeat("a", epoch=-1) << HeartbeatReply("a", -1)
    assert story.state == "Empty"
    assert not story.consumer_group.clocks


def test_a_member_is_removed_when_its_session_expires() -> None:
    story = two_share()
    for _ in range(3):
        story >> Wait(20_000)
        story >> SendHeartbeat("a")
        story.forget()
    story >> SendHeartbeat("b") << Refused("b", ErrorCode.UNKNOWN_MEMBER_ID)
    assert story.owned["a"] == {"orders": [0, 1, 2, 3]}


def test_a_member_that_does_not_give_up_partitions_in_time_is_removed() -> None:
    story = ConsumerStory()
    (
        story
        >> SendHeartbeat("a", rebalance_ms=5_000)
        << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    )
    story >> SendHeartbeat("b") << HeartbeatReply("b", 2, {})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1]})
    for _ in range(3):
        story >> Wait(2_000)
        story >> SendHeartbeat("a", owned={"orders": [0, 1, 2, 3]})
        story.forget()
    story >> SendHeartbeat("a") << Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> SendHeartbeat("b") << HeartbeatReply("b", 3, {"orders": [0, 1, 2, 3]})


def test_a_member_that_was_fenced_joins_again_with_its_id() -> None:
    story = two_share()
    story >> SendHeartbeat("b", epoch=9) << Refused("b", ErrorCode.FENCED_MEMBER_EPOCH)
    story >> SendHeartbeat("b", epoch=0) << HeartbeatReply("b", 2, {"orders": [2, 3]})


def test_the_previous_epoch_is_accepted_from_a_member_that_may_have_missed_a_response() -> None:
    story = two_share()
    story >> SendHeartbeat("a", epoch=1) << HeartbeatReply("a", 2)
    story >> SendHeartbeat("a", epoch=1, owned={"orders": [0, 3]})
    story << Refused("a", ErrorCode.FENCED_MEMBER_EPOCH)
    story >> SendHeartbeat("a", epoch=1, says_owned=False)
    story << Refused("a", ErrorCode.FENCED_MEMBER_EPOCH)


def test_another_subscription_is_another_epoch() -> None:
    story = ConsumerStory({"orders": 2, "clicks": 2})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1]})
    story >> SendHeartbeat("a", topics=["clicks"]) << HeartbeatReply("a", 1, {})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {"clicks": [0, 1]})
    story >> SendHeartbeat("a", topics=["clicks"]) << HeartbeatReply("a", 2)


def test_partitions_and_topics_that_come_and_go_are_assigned() -> None:
    story = ConsumerStory({"orders": 1})
    (
        story
        >> SendHeartbeat("a", topics=["orders", "later"])
        << HeartbeatReply("a", 1, {"orders": [0]})
    )
    story >> Topics({"orders": 2})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {"orders": [0, 1]})
    story >> Topics({"orders": 2, "later": 1, "other": 5})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 3, {"later": [0], "orders": [0, 1]})
    story >> Topics({"orders": 2})
    story >> SendHeartbeat("a", says_owned=False) << HeartbeatReply("a", 3, {"orders": [0, 1]})


def test_most_votes_choose_the_assignor() -> None:
    story = ConsumerStory({"orders": 4, "clicks": 4})
    topics = ["orders", "clicks"]
    story >> SendHeartbeat("a", topics=topics, assignor="range")
    story.forget() >> SendHeartbeat("b", topics=topics, assignor="range")
    for _ in range(2):
        for name in "ab":
            story.forget() >> SendHeartbeat(name)
    story.forget()
    assert story.owned == {
        "a": {"clicks": [0, 1], "orders": [0, 1]},
        "b": {"clicks": [2, 3], "orders": [2, 3]},
    }


@pytest.mark.parametrize(
    ("event", "error"),
    [
        (SendHeartbeat("a", epoch=0, owned={"orders": [0]}), ErrorCode.INVALID_REQUEST),
        (SendHeartbeat("a", epoch=0, says_owned=False), ErrorCode.INVALID_REQUEST),
        (SendHeartbeat("a", epoch=-3), ErrorCode.INVALID_REQUEST),
        (SendHeartbeat("a", epoch=-2), ErrorCode.INVALID_REQUEST),
        (SendHeartbeat("a", epoch=0, id=""), ErrorCode.INVALID_REQUEST),
        (SendHeartbeat("a", epoch=0, instance=""), ErrorCode.INVALID_REQUEST),
        (SendHeartbeat("a", epoch=0, assignor="mine"), ErrorCode.UNSUPPORTED_ASSIGNOR),
        (SendHeartbeat("a", epoch=5), ErrorCode.GROUP_ID_NOT_FOUND),
        (SendHeartbeat("a", epoch=-1), ErrorCode.GROUP_ID_NOT_FOUND),
        (SendHeartbeat("a", epoch=0, pattern="("), ErrorCode.INVALID_REGULAR_EXPRESSION),
        (SendHeartbeat("a", epoch=0, pattern="a" * 2001), ErrorCode.INVALID_REGULAR_EXPRESSION),
    ],
)
def test_a_refused_request_creates_no_group(event: SendHeartbeat, error: ErrorCode) -> None:
    story = ConsumerStory()
    story >> event
    story << Refused("a", error)
    assert story.shard.groups == {}
    assert not story.log.records


def test_version_0_makes_ids_for_members() -> None:
    story = ConsumerStory()
    (
        story
        >> SendHeartbeat("a", id="", version=0)
        << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    )
    [member_id] = story.consumer_group.members
    assert len(member_id) == 36


def test_a_group_has_a_bound() -> None:
    story = ConsumerStory(consumer_max_size=1)
    story >> SendHeartbeat("a")
    story.forget() >> SendHeartbeat("b") << Refused("b", ErrorCode.GROUP_MAX_SIZE_REACHED)
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1)


# --- the log ------------------------------------------------------------------------------


def test_no_response_is_sent_before_its_records_are_committed() -> None:
    story = ConsumerStory(replicates=False)
    story >> Replicate()
    story >> SendHeartbeat("a")
    story.end()
    story >> Replicate() << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> SendHeartbeat("b")
    story.end()
    # This answer adds no record, but depends on earlier ones that are not committed yet.
    story >> SendHeartbeat("a", epoch=1)
    story.end()
    story >> Replicate()
    assert {response.name for response in story.forget_all()} == {"a", "b"}


def test_a_decision_that_cannot_be_appended_changes_nothing() -> None:
    story = two_share()
    before = story.consumer_group.stored_state.copy()
    story >> Fail()
    story >> SendHeartbeat("c") << Refused("c", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    assert story.consumer_group.stored_state == before
    story >> Fail()
    story >> SendHeartbeat("a", epoch=-1) << Refused("a", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    assert story.consumer_group.stored_state == before
    story.check_owners()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)


def test_a_session_that_ends_while_nothing_can_be_written_ends_later() -> None:
    story = ConsumerStory()
    story >> SendHeartbeat("a")
    story.forget() >> Fail()
    story >> Wait(45_100)
    story >> Wait(2_000)
    assert story.state in ("Empty", "Stable")
    story >> Wait(2_000)
    assert story.state == "Empty"


def test_the_next_coordinator_has_the_same_state() -> None:
    story = two_share()
    before = story.consumer_group.stored_state
    story >> FailOver()
    assert story.consumer_group.stored_state == before
    story.check_owners()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)
    story >> SendHeartbeat("c") << HeartbeatReply("c", 3, {})


def test_the_next_coordinator_goes_on_waiting_for_partitions_to_be_given_up() -> None:
    story = ConsumerStory()
    (
        story
        >> SendHeartbeat("a", rebalance_ms=5_000)
        << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    )
    story >> SendHeartbeat("b") << HeartbeatReply("b", 2, {})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1]})
    story >> FailOver()
    story >> SendHeartbeat("b") << HeartbeatReply("b", 2)
    story >> Wait(6_000)
    story >> SendHeartbeat("b") << HeartbeatReply("b", 3, {"orders": [0, 1, 2, 3]})


def test_topics_that_changed_while_nobody_coordinated_are_found() -> None:
    story = ConsumerStory({"orders": 1})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0]})
    story._set_topics({"orders": 2})
    story >> FailOver()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2, {"orders": [0, 1]})


def test_a_deleted_group_leaves_nothing_in_the_log() -> None:
    story = two_share()
    story >> Commit("a", 7, generation=2) << Ok("a")
    story >> SendHeartbeat("a", epoch=-1)
    story.forget() >> SendHeartbeat("b", epoch=-1)
    story.forget()
    group = story.consumer_group
    story.shard.delete_group(story.turn, group, None)
    story >> Replicate()
    assert story.shard.groups == {}
    latest = {record.key: record.value for record in story.log.records}
    assert set(latest.values()) == {None}
    story >> FailOver()
    assert story.shard.groups == {}


# --- offsets ------------------------------------------------------------------------------


def test_members_commit_with_their_epoch() -> None:
    story = two_share()
    story >> Commit("a", 5, generation=2) << Ok("a")
    story >> Commit("a", 6, generation=3) << Refused("a", ErrorCode.STALE_MEMBER_EPOCH)
    story >> Commit("c", 6, generation=2) << Refused("c", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> Commit("", 6) << Refused("", ErrorCode.UNKNOWN_MEMBER_ID)
    assert story.offset() == 5


def test_an_older_epoch_commits_what_was_not_taken_away() -> None:
    story = two_share()
    kept_partition = ("orders", 0)
    moved_partition = ("orders", 2)
    story >> Commit("a", 5, kept_partition, generation=1) << Ok("a")
    (
        story
        >> Commit("a", 5, moved_partition, generation=1)
        << Refused("a", ErrorCode.STALE_MEMBER_EPOCH)
    )
    # The partition was assigned in epoch 2.
    (
        story
        >> Commit("b", 5, moved_partition, generation=1)
        << Refused("b", ErrorCode.STALE_MEMBER_EPOCH)
    )
    story >> Commit("b", 5, moved_partition, generation=2) << Ok("b")


def test_offsets_of_partitions_being_revoked_may_be_committed() -> None:
    story = ConsumerStory()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> SendHeartbeat("b") << HeartbeatReply("b", 2, {})
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1]})
    topic_partition: TopicAndPartition = ("orders", 3)
    story >> Commit("a", 5, topic_partition, generation=1) << Ok("a")
    story >> SendHeartbeat("a") << HeartbeatReply("a", 2)
    (
        story
        >> Commit("a", 6, topic_partition, generation=1)
        << Refused("a", ErrorCode.STALE_MEMBER_EPOCH)
    )
    assert story.offset(topic_partition) == 5


def test_any_client_may_commit_to_an_empty_group() -> None:
    story = ConsumerStory()
    story >> Commit("", 5) << Ok("")
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> Commit("", 6) << Refused("", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> SendHeartbeat("a", epoch=-1) << HeartbeatReply("a", -1)
    story >> Commit("", 7) << Ok("")
    assert story.offset() == 7


@pytest.mark.parametrize("epoch", [0, 1])
def test_the_last_member_commits_nothing_after_it_has_left(epoch: int) -> None:
    story = ConsumerStory()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> SendHeartbeat("a", epoch=-1) << HeartbeatReply("a", -1)
    story >> Commit("a", 5, generation=epoch) << Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)


def test_offsets_of_topics_that_members_subscribe_to_stay() -> None:
    story = two_share()
    story >> Commit("a", 5, generation=2) << Ok("a")
    story >> Delete([("orders", 0)]) << Refused("", ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC)
