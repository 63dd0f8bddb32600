"""Who may commit offsets, when clients see them, and how they are deleted."""

from __future__ import annotations

import pytest

from kcluster.core.coordinators.groups import commits
from kcluster.core.coordinators.groups.offsets import OffsetAndMetadata
from kcluster.errors import ApiError, ErrorCode
from tests.support.core.coordinators.groups.harness import (
    PLACE,
    WALL_MS,
    Beat,
    Commit,
    Delete,
    Fail,
    FailOver,
    Join,
    Joined,
    Leave,
    Ok,
    Refused,
    Replicate,
    Story,
    Sync,
    Wait,
    stable,
)

UNKNOWN = ErrorCode.UNKNOWN_MEMBER_ID
OTHER = ("orders", 1)
SMALL_BATCH_BYTES = 130
"""A batch of this size holds one committed offset, or two tombstones."""

# --- who may commit -----------------------------------------------------------------------


def test_a_commit_without_a_member_creates_a_group() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    assert (story.state, story.group.protocol_type, story.offset()) == ("Empty", "", 5)


def test_a_commit_with_a_generation_creates_no_group() -> None:
    story = Story()
    story >> Commit("a", 5, generation=0, id="x") << Refused("a", ErrorCode.ILLEGAL_GENERATION)
    assert story.shard.groups == {}


def test_a_member_commits_in_its_generation_only() -> None:
    story = stable("a")
    old = ErrorCode.ILLEGAL_GENERATION
    generation = story.generations["a"]
    story >> Commit("a", 5, generation=generation - 1) << Refused("a", old)
    story >> Commit("a", 5, generation=generation + 1) << Refused("a", old)
    story >> Commit("a", 5, generation=-1) << Refused("a", old)
    story >> Commit("a", 5) << Ok("a")


@pytest.mark.parametrize(("id", "generation"), [("", -1), ("", 1), ("nobody", 1), ("nobody", -1)])
def test_only_members_may_commit_while_a_group_has_any(id: str, generation: int) -> None:
    story = stable("a")
    story >> Commit("x", 5, id=id, generation=generation) << Refused("x", UNKNOWN)


def test_a_group_that_only_stores_offsets_has_no_members() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    for generation in (0, 1):
        story >> Commit("a", 6, id="a-1", generation=generation) << Refused("a", UNKNOWN)
    story >> Commit("a", 6, id="a-1", generation=-1) << Ok("a")


def test_an_administrator_resets_the_offsets_of_a_group_when_its_members_are_gone() -> None:
    story = stable("a")
    story >> Commit("a", 5) << Ok("a")
    story >> Commit(offset=0) << Refused("", UNKNOWN)
    story >> Leave("a") << Ok("a")
    story >> Commit(offset=0) << Ok("")
    assert story.offset() == 0


def test_an_empty_commit_is_checked_and_answered() -> None:
    story = stable("a")
    error_codes: list[ErrorCode] = []
    id = story.ids["a"]
    batch_count = len(story.log.headers)
    done = lambda turn, error: error_codes.append(error)  # noqa: E731
    commits.commit_offsets(
        shard=story.shard,
        group_id="g",
        member_id=id,
        instance_id=None,
        generation=1,
        entries={},
        turn=story.turn,
        done=done,
    )
    assert error_codes == [ErrorCode.NONE]
    assert len(story.log.headers) == batch_count
    with pytest.raises(ApiError):
        commits.commit_offsets(
            shard=story.shard,
            group_id="g",
            member_id=id,
            instance_id=None,
            generation=9,
            entries={},
            turn=story.turn,
            done=done,
        )
    # The request does not create a group either.
    commits.commit_offsets(
        shard=story.shard,
        group_id="h",
        member_id="",
        instance_id=None,
        generation=-1,
        entries={},
        turn=story.turn,
        done=done,
    )
    assert list(story.shard.groups) == ["g"]


@pytest.mark.parametrize(
    ("error", "expected_code"),
    [
        (ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.NOT_COORDINATOR),
        (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.UNKNOWN_SERVER_ERROR),
    ],
)
def test_a_commit_that_cannot_be_written_changes_nothing(
    error: ErrorCode, expected_code: ErrorCode
) -> None:
    story = Story()
    story >> Fail(error)
    story >> Commit(offset=5) << Refused("", expected_code)
    assert story.shard.groups == {}


# --- what is shown ------------------------------------------------------------------------


def test_an_offset_is_shown_and_answered_once_it_is_committed() -> None:
    story = Story(replicates=False)
    story >> Commit(offset=5)
    assert story.offset() is None
    story >> Replicate() << Ok("")
    assert story.offset() == 5
    story >> Commit(offset=6)
    story >> Commit(offset=7)
    assert (story.offset(), story.offsets()) == (5, {PLACE: 5})
    story >> Replicate(1) << Ok("")
    assert story.offset() == 6
    story >> Replicate(1) << Ok("")
    assert story.offset() == 7


def test_no_offset_of_a_batch_is_shown_or_deleted_before_the_batch_is_committed() -> None:
    """REP-7."""
    story = Story(replicates=False)
    story >> Commit(offset=5)
    story >> Replicate() << Ok("")
    entry = OffsetAndMetadata(offset=6, leader_epoch=-1, metadata="", commit_ms=WALL_MS)
    entries = {PLACE: entry, OTHER: entry}
    story.shard.commit_offsets(story.turn, story.group, entries, lambda turn, error: None)
    assert story.offsets() == {PLACE: 5}
    story >> Replicate()
    story >> Delete([PLACE, OTHER])
    assert story.offsets() == {PLACE: 6, OTHER: 6}
    story >> Replicate() << Ok("")
    assert story.offsets() == {}


def test_a_deletion_also_deletes_an_offset_that_is_not_committed_yet() -> None:
    """REP-7."""
    story = Story(replicates=False)
    story >> Commit(offset=5) >> Delete([PLACE]) >> Commit(offset=6)
    story >> Replicate(2) << Ok("") << Ok("")
    assert story.offset() is None
    story >> Delete([PLACE])
    story >> Replicate() << Ok("") << Ok("")
    assert story.offset() is None


def test_a_commit_that_is_not_committed_in_time_may_still_be() -> None:
    story = Story(replicates=False)
    story >> Commit(offset=5)
    story >> Wait(6_000) << Refused("", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    assert story.offset() is None
    story >> Replicate()
    assert story.offset() == 5


def test_commits_under_way_when_the_leadership_ends_are_refused() -> None:
    story = Story(replicates=False)
    story >> Commit(offset=5)
    story >> Replicate() << Ok("")
    story >> Commit(offset=6)
    story >> FailOver(lost=1)
    story << Refused("", ErrorCode.NOT_COORDINATOR)
    story >> Replicate()
    assert story.offset() == 5


def test_the_next_leader_commits_offsets_that_it_has_received() -> None:
    story = Story(replicates=False)
    story >> Commit(offset=6)
    story >> FailOver()
    story << Refused("", ErrorCode.NOT_COORDINATOR)
    assert story.offset() is None
    story >> Replicate()
    assert story.offset() == 6


def test_a_deletion_is_shown_once_it_is_committed() -> None:
    story = Story(replicates=False)
    story >> Commit(offset=5)
    story >> Replicate() << Ok("")
    story >> Delete([PLACE])
    assert story.offset() == 5
    story >> Commit(offset=7)
    assert story.offset() == 5
    story >> Replicate(1) << Ok("")
    assert story.offset() is None
    story >> Replicate() << Ok("")
    assert story.offset() == 7


def test_a_deleted_group_is_shown_until_that_is_committed() -> None:
    story = Story(replicates=False)
    story >> Commit(offset=5)
    story >> Replicate() << Ok("")
    story >> Delete()
    assert story.offset() == 5
    # Later decisions no longer see the offset.
    story >> Delete() << Refused("", ErrorCode.GROUP_ID_NOT_FOUND)
    story >> Delete([PLACE]) << Refused("", ErrorCode.GROUP_ID_NOT_FOUND)
    story >> Commit("a", 9, id="a", generation=3) << Refused("a", ErrorCode.ILLEGAL_GENERATION)
    assert story.offset() == 5
    story >> Replicate() << Ok("")
    assert story.offset() is None
    assert story.shard.groups == {}


def test_a_lost_deletion_has_no_effect() -> None:
    story = Story(replicates=False)
    story >> Commit(offset=5)
    story >> Replicate() << Ok("")
    story >> Delete()
    assert story.offset() == 5
    story >> FailOver(lost=2)
    story << Refused("", ErrorCode.NOT_COORDINATOR)
    story >> Replicate()
    assert story.offset() == 5


def test_a_group_is_deleted_as_a_whole_or_not_at_all() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    story >> Fail()
    story >> Delete() << Refused("", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    assert story.offset() == 5
    story >> Delete() << Ok("")
    assert story.offset() is None


def test_a_group_that_is_made_anew_while_its_deletion_is_under_way() -> None:
    story = Story(replicates=False)
    story >> Commit(offset=5)
    story >> Replicate() << Ok("")
    story >> Delete()
    story >> Commit(offset=1, topic_partition=OTHER)
    assert story.offsets() == {PLACE: 5}
    story >> Replicate()
    story.any(Ok(""), Ok("")).end()
    assert story.offsets() == {OTHER: 1}
    story >> FailOver()
    story >> Replicate()
    assert story.offsets() == {OTHER: 1}


def test_a_slot_holds_no_more_than_what_is_under_way() -> None:
    # The offsets of most groups are never fetched.
    story = Story()
    for offset in range(100):
        story >> Commit(offset=offset) << Ok("")
    [slot] = story.group.offsets._slots.values()
    assert len(slot) <= 2
    story >> FailOver()
    [slot] = story.group.offsets._slots.values()
    assert [entry.offset for entry in slot] == [99]


# --- deletion of offsets ------------------------------------------------------------------


def test_offsets_of_topics_that_a_member_subscribes_to_stay() -> None:
    story = stable("a")
    story >> Commit("a", 5) << Ok("a")
    story >> Commit("a", 6, ("payments", 0)) << Ok("a")
    story >> Delete([PLACE]) << Refused("", ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC)
    story >> Delete([("payments", 0)]) << Ok("")
    assert story.offsets() == {PLACE: 5}


def test_no_offset_is_deleted_when_subscriptions_are_not_known() -> None:
    story = Story()
    story >> Join("a", type="connect") << Joined("a", 1, leads="a")
    story >> Delete([PLACE]) << Refused("", ErrorCode.NON_EMPTY_GROUP)
    story >> Leave("a") << Ok("a")
    story >> Delete([PLACE]) << Ok("")


def test_deleting_missing_offsets_adds_no_record() -> None:
    story = Story()
    story >> Delete([PLACE]) << Refused("", ErrorCode.GROUP_ID_NOT_FOUND)
    story >> Commit(offset=5) << Ok("")
    end = story.log.log_end_offset
    story >> Delete([OTHER, OTHER]) << Ok("")
    assert story.log.log_end_offset == end
    story >> Delete([PLACE, PLACE]) << Ok("")
    assert story.log.log_end_offset == end + 1


def test_a_group_whose_last_offset_is_deleted_is_there_until_it_expires() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    story >> Delete([PLACE]) << Ok("")
    assert story.shard.find_classic("g") is not None
    story.shard.expire_offsets_and_groups(story.turn)
    assert story.shard.find_classic("g") is None
    story >> Delete() << Refused("", ErrorCode.GROUP_ID_NOT_FOUND)


@pytest.mark.parametrize("count", [4, 5])
def test_a_deletion_of_several_batches_gets_one_response_after_the_last(count: int) -> None:
    story = Story()
    story.log.max_batch_bytes = SMALL_BATCH_BYTES
    partitions = [("orders", index) for index in range(count)]
    for partition in partitions:
        story >> Commit(offset=1, topic_partition=partition) << Ok("")
    story.replicates = False
    story >> Delete(partitions)
    story >> Replicate(count - 1)
    story >> Replicate(1) << Ok("")
    story.end()
    assert story.offsets() == {}


def test_very_many_offsets_are_deleted_by_more_than_one_batch() -> None:
    story = Story()
    story.log.max_batch_bytes = SMALL_BATCH_BYTES
    count = 5
    for index in range(count):
        story >> Commit(offset=1, topic_partition=("orders", index)) << Ok("")
    story >> Delete() << Ok("")
    assert story.offsets() == {}
    assert story.log.log_end_offset == 2 * count + 1
    story >> FailOver()
    assert story.shard.groups == {}


def test_a_group_and_its_offsets_are_deleted_by_one_batch_if_they_fit() -> None:
    story = Story()
    story >> Commit(offset=1) << Ok("")
    story >> Commit(offset=1, topic_partition=OTHER) << Ok("")
    story >> Delete() << Ok("")
    assert story.log.headers[-1].record_count == 3


def test_a_deletion_that_fails_in_part_leaves_what_the_log_has() -> None:
    story = Story()
    story.log.max_batch_bytes = SMALL_BATCH_BYTES
    for index in range(5):
        story >> Commit(offset=1, topic_partition=("orders", index)) << Ok("")
    story >> Fail(ErrorCode.NONE) >> Fail()
    story >> Delete() << Refused("", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    remaining = {("orders", 2): 1, ("orders", 3): 1}
    assert story.offsets() == remaining
    story >> FailOver()
    assert story.offsets() == remaining


@pytest.mark.parametrize("cause", ["expiry", "deleted topic"])
def test_a_group_whose_tombstones_are_too_large_holds_up_no_other_group(cause: str) -> None:
    story = Story(retention_ms=1_000)
    long_id = "g" * SMALL_BATCH_BYTES
    for story.id in (long_id, "g"):
        for index in range(5):
            story >> Commit(offset=1, topic_partition=("orders", index)) << Ok("")
    story.log.max_batch_bytes = SMALL_BATCH_BYTES
    if cause == "expiry":
        story >> Wait(1_000)
        assert not story.shard.expire_offsets_and_groups(story.turn)
    else:
        story.shard.topics_deleted(story.turn, {"orders"})
    story >> Replicate()
    assert story.offsets() == {}
    story.id = long_id
    assert len(story.offsets()) == 5
    story.log.max_batch_bytes = 10 * SMALL_BATCH_BYTES
    story.shard.expire_offsets_and_groups(story.turn)
    story >> Replicate()
    assert story.offsets() == {}


def test_a_member_whose_session_expired_cannot_commit() -> None:
    story = stable("a", "b")
    story >> Wait(8_000)
    story >> Beat("b") << Ok("b")
    story >> Wait(4_000)
    story >> Commit("a", 5) << Refused("a", UNKNOWN)
    story >> Sync("b") << Refused("b", ErrorCode.REBALANCE_IN_PROGRESS)
