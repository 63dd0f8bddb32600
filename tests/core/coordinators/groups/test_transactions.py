"""Offsets in transactions: which count, when, and who may commit them."""

from __future__ import annotations

import msgspec
import pytest

from kcluster.basics.limits import LIMITS
from kcluster.core.coordinators.groups import shard as shards
from kcluster.errors import ErrorCode
from tests.support.core.coordinators.groups.consumer.harness import (
    ConsumerStory,
    HeartbeatReply,
    SendHeartbeat,
)
from tests.support.core.coordinators.groups.harness import (
    DAY_MS,
    PLACE,
    Commit,
    Delete,
    End,
    Fail,
    FailOver,
    Join,
    Leave,
    Ok,
    Refused,
    Replicate,
    Story,
    stable,
)

OTHER = ("payments", 0)
OLD = ErrorCode.ILLEGAL_GENERATION


@pytest.mark.parametrize("fails_over", [False, True])
def test_the_later_record_counts_whether_it_was_in_a_transaction_or_not(fails_over: bool) -> None:
    """TXN-11. KAFKA-5247: the marker's place in the log does not matter, because compaction keeps
    the later record."""
    story = Story()
    for producer, topic_partition in ((1, PLACE), (2, OTHER)):
        story >> Commit(offset=5, topic_partition=topic_partition, producer=producer) << Ok("")
    story >> Commit(offset=6, topic_partition=PLACE) << Ok("")
    story >> Commit(offset=7, topic_partition=OTHER, producer=2) << Ok("")
    for producer in (1, 2):
        story >> End(producer)
    if fails_over:
        story >> FailOver()
    assert story.offsets() == {PLACE: 6, OTHER: 7}


def test_the_later_record_also_counts_if_it_is_not_committed_when_the_marker_comes() -> None:
    """TXN-11."""
    story = Story(replicates=False)
    story >> Commit(offset=4) >> Commit(offset=5, producer=1)
    story >> Replicate() << Ok("") << Ok("")
    story >> Commit(offset=6) >> End(1)
    story >> Replicate() << Ok("")
    assert story.offset() == 6


def test_two_transactions_may_hold_offsets_of_the_same_partition() -> None:
    """TXN-12."""
    story = Story()
    story >> Commit(offset=5, producer=1) << Ok("")
    story >> Commit(offset=6, producer=2) << Ok("")
    story >> End(2)
    assert (story.offset(), story.is_unstable()) == (6, True)
    story >> FailOver()
    assert (story.offset(), story.is_unstable()) == (6, True)
    story >> End(1)
    assert (story.offset(), story.is_unstable()) == (6, False)


def test_a_transaction_that_is_not_committed_yet_is_not_lost_with_its_marker() -> None:
    """TXN-11."""
    story = Story(replicates=False)
    story >> Commit(offset=5, producer=1)
    story >> Replicate() << Ok("")
    story >> End(1)
    assert (story.offset(), story.is_unstable()) == (None, True)
    story >> FailOver(lost=1)
    story >> Replicate()
    assert (story.offset(), story.is_unstable()) == (None, True)
    story >> End(1)
    story >> Replicate()
    assert (story.offset(), story.is_unstable()) == (5, False)


# --- members ------------------------------------------------------------------------------


def test_a_member_of_an_older_generation_commits_nothing() -> None:
    """TXN-13. KAFKA-9365."""
    story = stable("a")
    old = story.generations["a"]
    story >> Commit("a", 5, producer=1) << Ok("a")
    story >> Join("b")
    story >> Join("a")
    story.forget()
    for refused, error in (
        (Commit("a", 6, generation=old, producer=1), OLD),
        # It has joined, but the assignment of its generation is not committed.
        (Commit("a", 6, producer=1), OLD),
        (Commit("a", 6, id="unknown", producer=1), ErrorCode.UNKNOWN_MEMBER_ID),
        (Commit("a", 6, instance="static", producer=1), ErrorCode.UNKNOWN_MEMBER_ID),
    ):
        story >> refused << Refused("a", error)
    story >> End(1)
    assert story.offset() == 5


def test_an_older_generation_is_also_refused_when_the_group_is_stable_again() -> None:
    """TXN-13."""
    story = stable("a", "b")
    older = story.generations["a"] - 1
    story >> Commit("a", 5, generation=older, producer=1) << Refused("a", OLD)


@pytest.mark.parametrize("generation", [0, 3])
def test_the_generation_of_a_missing_group_is_an_old_one(generation: int) -> None:
    """TXN-13."""
    story = Story()
    story >> Commit("a", 5, generation=generation, producer=1) << Refused("a", OLD)
    assert story.shard.groups == {}


@pytest.mark.parametrize(
    "commit",
    [
        Commit(generation=0, producer=1),
        Commit(id="former", producer=1),
        Commit(instance="former", producer=1),
    ],
)
def test_a_generation_a_member_id_or_an_instance_id_alone_is_checked(commit: Commit) -> None:
    """TXN-13."""
    story = stable("a")
    story >> commit << Refused("", ErrorCode.UNKNOWN_MEMBER_ID)


def test_offsets_that_cannot_be_written_leave_no_group_behind() -> None:
    story = Story()
    story >> Fail()
    story >> Commit(offset=5, producer=1) << Refused("", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    assert story.shard.groups == {}


def test_a_producer_need_not_name_a_member() -> None:
    """KIP-447. Clients with older versions of TxnOffsetCommit cannot."""
    group = stable("a")
    group >> Commit(offset=5, producer=1) << Ok("")
    story = ConsumerStory()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> Commit(offset=5, producer=1) << Ok("")


def test_a_member_of_the_consumer_protocol_commits_in_its_epoch() -> None:
    """TXN-13."""
    story = ConsumerStory()
    story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1, 2, 3]})
    story >> Commit("a", 5, generation=1, producer=1) << Ok("a")
    for epoch in (0, 2):
        story >> Commit("a", 6, generation=epoch, producer=1) << Refused("a", OLD)
    story >> Commit("b", 6, id="b", generation=1, producer=1)
    story << Refused("b", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> End(1)
    assert story.offset() == 5


# --- deletion and expiry ------------------------------------------------------------------


def test_a_deletion_removes_the_offsets_of_open_transactions() -> None:
    """TXN-12. KAFKA-19164: the transaction stayed open for the group."""
    story = Story()
    story >> Commit(offset=5, producer=1) << Ok("")
    story >> Delete([PLACE]) << Ok("")
    assert not story.is_unstable()
    story >> Commit(offset=6, topic_partition=OTHER, producer=1) << Ok("")
    story >> Delete() << Ok("")
    assert story.shard.groups == {}
    story >> Commit(offset=1, producer=2) << Ok("")
    story >> End(1)
    assert (story.offset(), story.is_unstable()) == (None, True)
    story >> FailOver()
    story >> End(2)
    assert story.offsets() == {PLACE: 1}


def test_nothing_expires_while_a_transaction_may_replace_it() -> None:
    """TXN-11. KAFKA-19163: the group was deleted, and with it the offset of the transaction."""
    story = stable("a")
    story >> Commit("a", 3) << Ok("a")
    story >> Commit("a", 5, producer=1) << Ok("a")
    story >> Commit("a", 6, topic_partition=OTHER, producer=1) << Ok("a")
    story >> Leave("a") << Ok("a")
    story.turn.wall_ms += 8 * DAY_MS
    assert not story.shard.expire_offsets_and_groups(story.turn)
    assert story.offset() == 3
    story >> End(1)
    assert story.offsets() == {PLACE: 5, OTHER: 6}


def test_offsets_of_a_deleted_topic_do_not_come_back_with_a_transaction() -> None:
    story = Story()
    story >> Commit(offset=5, producer=1) << Ok("")
    story >> Commit(offset=6, topic_partition=OTHER, producer=1) << Ok("")
    story.shard.topics_deleted(story.turn, {"orders"})
    story >> End(1)
    assert story.offsets() == {OTHER: 6}


def test_the_number_of_pending_offsets_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    limits = msgspec.structs.replace(LIMITS, pending_offsets_per_shard=2)
    monkeypatch.setattr(shards, "LIMITS", limits)
    story = Story()
    for producer in (1, 1, 2):
        # The second offset of the same partition replaces the first one.
        story >> Commit(offset=5, producer=producer) << Ok("")
    too_many = Refused("", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    story >> Commit(offset=6, producer=1) << too_many
    story >> Commit(offset=6) << Ok("")
    story >> End(2)
    story >> Commit(offset=7, producer=1) << Ok("")
