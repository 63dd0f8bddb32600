"""Offsets expire (KIP-211), and are deleted with their topics."""

from __future__ import annotations

from random import Random

import pytest

from kcluster.core.coordinators.groups.offsets import (
    GroupOffsetStore,
    OffsetAndMetadata,
    deletion_entry,
)
from kcluster.core.coordinators.groups.shard import EXPIRED_PER_TURN, GroupShard
from kcluster.core.coordinators.shard import ShardPhase
from kcluster.core.traces import OffsetsExpired
from kcluster.errors import ErrorCode
from kcluster.wire.records.batches import Record
from kcluster.wire.records.group_records import GroupMetadataKey, OffsetCommitKey, encode_key
from tests.support.core.coordinators.fake_log import FakeShardLog
from tests.support.core.coordinators.groups.harness import (
    DAY_MS,
    PLACE,
    WALL_MS,
    Beat,
    Commit,
    FailOver,
    Join,
    Joined,
    Leave,
    Ok,
    Story,
    Wait,
    stable,
)

DAYS = 7


def expire(story: Story) -> Story:
    story.shard.expire_offsets_and_groups(story.turn)
    story.log.reach(story.turn, story.log.log_end_offset)
    story._take()
    return story


def days(story: Story, count: float) -> Story:
    """Let time pass without the session of any member expiring."""
    story.turn.wall_ms += int(count * DAY_MS)
    return story


# --- expiry -------------------------------------------------------------------------------


def test_offsets_of_a_group_that_never_had_members_expire_by_their_age() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    days(story, DAYS - 1)
    story >> Commit(offset=6, topic_partition=("orders", 1)) << Ok("")
    expire(days(story, 0.9))
    assert len(story.offsets()) == 2
    expire(days(story, 0.2))
    assert story.offsets() == {("orders", 1): 6}
    expire(days(story, DAYS))
    assert story.offsets() == {}
    assert story.shard.groups == {}
    assert [trace.count for trace in story.traces if isinstance(trace, OffsetsExpired)] == [1, 1]


def test_offsets_of_an_empty_group_expire_some_time_after_it_became_empty() -> None:
    story = stable("a")
    story >> Commit("a", 5) << Ok("a")
    days(story, DAYS + 1)
    story >> Leave("a") << Ok("a")
    expire(days(story, DAYS - 0.1))
    assert story.offset() == 5
    # A new coordinator knows from the log since when the group has been empty.
    story >> FailOver()
    expire(story)
    assert story.offset() == 5
    expire(days(story, 0.2))
    assert story.offset() is None
    assert story.shard.groups == {}


def test_offsets_of_topics_without_subscribers_expire_in_a_stable_group() -> None:
    story = stable("a")
    story >> Commit("a", 5) << Ok("a")
    story >> Commit("a", 6, ("payments", 0)) << Ok("a")
    expire(days(story, DAYS - 0.1))
    assert len(story.offsets()) == 2
    expire(days(story, 0.2))
    assert story.offsets() == {PLACE: 5}
    story >> Beat("a") << Ok("a")


def test_very_many_groups_expire_in_portions() -> None:
    story = Story()
    for number in range(EXPIRED_PER_TURN + 1):
        story.id = f"g{number}"
        story >> Commit(offset=5) << Ok("")
    days(story, DAYS + 1)
    written = len(story.log.records)
    assert story.shard.expire_offsets_and_groups(story.turn)
    # A group without members is deleted with its last offset.
    assert len(story.log.records) - written <= 2 * EXPIRED_PER_TURN
    while story.shard.expire_offsets_and_groups(story.turn):
        pass
    assert not any(stored_group.offsets for stored_group in story.shard.groups.values())


def test_nothing_expires_while_a_group_rebalances() -> None:
    story = stable("a")
    story >> Commit("a", 6, ("payments", 0)) << Ok("a")
    story >> Join("b", topics=["payments"])
    expire(days(story, DAYS + 1))
    assert story.offset(("payments", 0)) == 6


def test_no_offset_expires_when_subscriptions_are_not_known() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    story >> Join("a", type="connect") << Joined("a", 1, leads="a")
    expire(days(story, DAYS + 1))
    assert story.offset() == 5


def test_a_group_without_members_and_offsets_is_deleted() -> None:
    story = stable("a")
    story >> Leave("a") << Ok("a")
    expire(story)
    assert story.shard.groups == {}
    [*_, last] = story.log.records
    assert (last.key, last.value) == (encode_key(GroupMetadataKey("g")), None)
    end = story.log.log_end_offset
    expire(story)
    assert story.log.log_end_offset == end


def test_a_group_with_a_pending_member_is_not_deleted() -> None:
    story = stable("a")
    story >> Leave("a") << Ok("a")
    story >> Join("b", version=4)
    story.forget()
    expire(story)
    story >> Join("b", version=4) << Joined("b", 3, leads="b")


@pytest.mark.parametrize(("expires_in_ms", "is_there"), [(1, True), (0, False), (-1, False)])
def test_an_offset_with_an_expiry_of_its_own_expires_then(
    expires_in_ms: int, is_there: bool
) -> None:
    # Version 1 of the value, from Kafka before KIP-211.
    value = (
        b"\x00\x01"
        + (5).to_bytes(8, "big")
        + b"\x00\x00"
        + WALL_MS.to_bytes(8, "big")
        + (WALL_MS + expires_in_ms).to_bytes(8, "big")
    )
    key = encode_key(OffsetCommitKey("g", *PLACE))
    story = Story(FakeShardLog([Record(value, key, offset=0)]))
    assert story.offset() == 5
    expire(story)
    assert (story.offset() == 5) is is_there


def test_a_failed_expiry_is_repeated_in_the_next_round() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    days(story, DAYS + 1)
    story.log.failures = [ErrorCode.NOT_ENOUGH_REPLICAS]
    expire(story)
    assert story.offset() == 5
    expire(story)
    assert story.offset() is None


def test_a_shard_that_is_not_loaded_expires_nothing() -> None:
    story = Story(replicates=False)
    story >> Commit(offset=5)
    story >> FailOver()
    story.forget()
    days(story, DAYS + 1).shard.expire_offsets_and_groups(story.turn)
    assert story.log.log_end_offset == 1


# --- topics that are deleted --------------------------------------------------------------


def test_offsets_are_deleted_with_their_topic() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    story >> Commit(offset=6, topic_partition=("payments", 0)) << Ok("")
    story.shard.topics_deleted(story.turn, {"orders", "others"})
    story.log.reach(story.turn, story.log.log_end_offset)
    assert story.offsets() == {("payments", 0): 6}
    story >> FailOver()
    assert story.offsets() == {("payments", 0): 6}


def test_a_topic_deleted_while_a_shard_is_loaded_is_forgotten_afterwards() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    # The new shard has not read the offset yet.
    story.shard = GroupShard(story.log, story.deadlines, Random(1), story.settings)
    story.shard.topics_deleted(story.turn, {"orders"})
    story.load(story.shard)
    assert story.shard.phase is ShardPhase.ACTIVE
    assert story.offset() is None


def test_a_topic_deleted_while_nothing_can_be_written_is_forgotten_later() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    story.log.failures = [ErrorCode.NOT_ENOUGH_REPLICAS]
    story.shard.topics_deleted(story.turn, {"orders"})
    # Offsets of the new topic with the same name are kept.
    story >> Commit(offset=1, topic_partition=("orders", 1)) << Ok("")
    expire(story)
    assert story.offsets() == {("orders", 1): 1}


def test_an_offset_of_a_new_topic_stays_when_the_one_that_it_replaces_is_deleted_late() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    story.log.failures = [ErrorCode.NOT_ENOUGH_REPLICAS]
    story.shard.topics_deleted(story.turn, {"orders"})
    story >> Commit(offset=1) << Ok("")
    expire(story)
    assert story.offset() == 1


# --- slots --------------------------------------------------------------------------------


def entry(offset: int, log_offset: int) -> OffsetAndMetadata:
    return OffsetAndMetadata(
        offset=offset,
        leader_epoch=-1,
        metadata="",
        commit_ms=WALL_MS,
        expire_ms=-1,
        log_offset=log_offset,
    )


def test_a_slot_shows_the_newest_below_the_high_watermark() -> None:
    offsets = GroupOffsetStore()
    for at in range(4):
        offsets.replay(PLACE, entry(10 + at, at), 0)
    shown = [offsets.committed_offset(PLACE, high_watermark) for high_watermark in range(5)]
    assert [entry.offset if entry else None for entry in shown] == [None, 10, 11, 12, 13]


def test_a_deletion_hides_what_was_before_and_then_itself() -> None:
    offsets = GroupOffsetStore()
    offsets.replay(PLACE, entry(10, 0), 0)
    offsets.replay(PLACE, deletion_entry(1), 1)
    assert not offsets
    assert offsets.partitions() == []
    assert not offsets.has_no_entries(1)
    assert dict(offsets.committed_offsets(1)) == {PLACE: entry(10, 0)}
    assert offsets.has_no_entries(2)
    assert offsets.committed_offset(PLACE, 2) is None


def test_deleting_a_missing_offset_leaves_no_entry() -> None:
    offsets = GroupOffsetStore()
    offsets.replay(PLACE, deletion_entry(0), 1)
    assert offsets.has_no_entries(1)


def test_a_pending_offset_is_an_entry() -> None:
    """A group without entries may be forgotten."""
    offsets = GroupOffsetStore()
    offsets.add_pending(7, PLACE, entry(10, 0))
    assert not offsets.has_no_entries(1)


def test_waiting_does_not_bring_an_expired_offset_back() -> None:
    story = Story()
    story >> Commit(offset=5) << Ok("")
    expire(days(story, DAYS + 1))
    story >> Wait(10_000)
    story >> FailOver()
    assert story.offset() is None
