"""Rebalances: timeouts of JoinGroup and SyncGroup, sessions, leaving members, the initial delay,
and assignments that are not committed."""

from __future__ import annotations

import pytest

from kcluster.core.broker.apis import leave_group
from kcluster.core.coordinators.groups.group import REPEATED_MAX
from kcluster.errors import ErrorCode
from kcluster.wire.messages.leave_group import MemberIdentity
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
    Replicate,
    Story,
    Sync,
    Synced,
    Wait,
    stable,
)

UNKNOWN = ErrorCode.UNKNOWN_MEMBER_ID
REBALANCE = ErrorCode.REBALANCE_IN_PROGRESS
FOREVER_MS = 1_700_000


def sleepy(*names: str, static: bool = False, rebalance_ms: int = 20_000) -> Story:
    """A stable group whose sessions last longer than its rebalances."""
    story = Story()
    options = {"session_ms": FOREVER_MS, "rebalance_ms": rebalance_ms}
    for name in (*names, names[0]):
        story >> Join(name, instance=f"i-{name}" if static else None, **options)
        story.forget()
    for name in reversed(names):
        story >> Sync(name, {name: name.encode() for name in names} if name == names[0] else {})
        story.forget()
    assert story.state == "Stable"
    return story


# --- the join phase -----------------------------------------------------------------------


def test_a_member_that_does_not_rejoin_in_time_is_removed() -> None:
    story = sleepy("a", "b")
    story >> Join("c", session_ms=FOREVER_MS, rebalance_ms=20_000)
    story >> Join("b", session_ms=FOREVER_MS, rebalance_ms=20_000)
    story >> Wait(19_000)
    story >> Wait(2_000)
    story.any(Joined("b", 3, "b,c"), Joined("c", 3)).end()
    story >> Beat("a") << Refused("a", UNKNOWN)


def test_a_rebalance_uses_the_longest_timeout_of_its_members() -> None:
    story = sleepy("a", "b", rebalance_ms=5_000)
    story >> Join("c", session_ms=FOREVER_MS, rebalance_ms=50_000)
    story >> Wait(49_000)
    story >> Wait(3_000) << Joined("c", 3, leads="c")


def test_a_static_member_that_is_away_keeps_its_place_in_the_next_generation() -> None:
    story = sleepy("a", "b", static=True)
    story >> Join("c", session_ms=FOREVER_MS, rebalance_ms=20_000)
    story >> Join("a", instance="i-a", session_ms=FOREVER_MS, rebalance_ms=20_000)
    story >> Wait(21_000)
    story.any(Joined("a", 3, "a,b,c"), Joined("c", 3)).end()
    # The absent member may even get partitions. It learns this when it returns.
    story >> Join("d", instance="i-b")
    assert story.state == "PreparingRebalance"


def test_a_leader_that_is_away_is_followed_by_one_that_has_joined() -> None:
    story = sleepy("a", "b", static=True)
    assert story.group.leader == story.ids["a"]
    story >> Join("c", session_ms=FOREVER_MS, rebalance_ms=20_000)
    story >> Join("b", instance="i-b", session_ms=FOREVER_MS, rebalance_ms=20_000)
    story >> Wait(21_000)
    story.any(Joined("b", 3, "a,b,c"), Joined("c", 3)).end()


def test_when_only_static_members_that_are_away_are_left_the_rebalance_waits_for_them() -> None:
    story = sleepy("a", "b", static=True)
    story >> Join("c", version=4) << Refused("c", ErrorCode.MEMBER_ID_REQUIRED)
    story >> Join("c", session_ms=FOREVER_MS, rebalance_ms=20_000)
    story >> Leave("c")
    story.any(Ok("c"), Refused("c", UNKNOWN)).end()
    story >> Wait(21_000)
    story >> Wait(21_000)
    assert story.state == "PreparingRebalance"
    story >> Join("b", instance="i-b", session_ms=FOREVER_MS, rebalance_ms=20_000)
    story >> Wait(21_000) << Joined("b", 3, leads="a,b")


def test_a_leader_that_leaves_is_followed_by_the_next() -> None:
    story = stable("a", "b", "c")
    story >> Leave("a") << Ok("a")
    story >> Join("c")
    story >> Join("b")
    story.any(Joined("b", 3, "b,c"), Joined("c", 3)).end()


def test_a_member_that_joins_again_while_it_waits_gets_a_response_each_time() -> None:
    # KafkaJS does this on one connection, and expects all answers to have the same id.
    story = stable("a", "b")
    story >> Join("a")
    story >> Join("a")
    story >> Join("b")
    story.any(Joined("a", 3, "a,b"), Joined("a", 3, "a,b"), Joined("b", 3)).end()


def test_too_many_repeated_joins_get_responses_before_the_rebalance_is_over() -> None:
    story = stable("a", "b")
    for _ in range(REPEATED_MAX):
        story >> Join("a")
    story >> Join("a")
    story.any(*[Refused("a", REBALANCE)] * REPEATED_MAX)
    story >> Join("b")
    story.any(Joined("a", 3, "a,b"), Joined("b", 3)).end()
    for _ in range(REPEATED_MAX):
        story >> Sync("b")
    story >> Sync("b")
    story.any(*[Refused("b", REBALANCE)] * REPEATED_MAX).end()


# --- the initial delay --------------------------------------------------------------------


def test_without_an_initial_delay_the_first_member_is_served_at_once() -> None:
    story = Story()
    story >> Join("a") << Joined("a", 1, leads="a")


def test_an_empty_group_waits_while_further_members_join() -> None:
    story = Story(initial_rebalance_delay_ms=3_000)
    story >> Join("a")
    story >> Wait(2_000)
    story >> Join("b")
    # `b` has joined within the first wait, so the group waits again.
    story >> Wait(3_000)
    story >> Join("c")
    story >> Wait(3_000)
    story >> Wait(3_500)
    story.any(Joined("a", 1, "a,b,c"), Joined("b", 1), Joined("c", 1)).end()


def test_further_members_do_not_delay_a_group_forever() -> None:
    story = Story(initial_rebalance_delay_ms=3_000)
    names = [f"m{number}" for number in range(20)]
    for name in names:
        story >> Join(name, rebalance_ms=10_000)
        story >> Wait(1_000)
        if story.heard:
            break
    responded_members = [response.name for response in story.forget_all()]
    assert 9 <= len(responded_members) <= 12
    assert sorted(responded_members) == sorted(names[: len(responded_members)])


def test_a_group_that_was_in_use_does_not_wait_initially() -> None:
    story = stable("a", initial_rebalance_delay_ms=0)
    story.shard.settings = Story(initial_rebalance_delay_ms=3_000).settings
    story >> Join("b")
    story >> Join("a")
    story.any(Joined("a", 2, "a,b"), Joined("b", 2)).end()


def test_a_group_does_not_wait_for_a_member_that_left_during_the_initial_delay() -> None:
    story = Story(initial_rebalance_delay_ms=3_000)
    story >> Join("a", version=4) << Refused("a", ErrorCode.MEMBER_ID_REQUIRED)
    story >> Join("a", version=4)
    story >> Leave("a")
    story.any(Ok("a"), Refused("a", UNKNOWN)).end()
    story >> Wait(4_000)
    assert (story.state, story.group.members) == ("Empty", {})


# --- the sync phase -----------------------------------------------------------------------


def test_a_member_that_does_not_sync_in_time_is_removed() -> None:
    story = sleepy("a", "b", "c")
    story >> Join("a", session_ms=FOREVER_MS, rebalance_ms=20_000)
    for name in ("b", "c"):
        story >> Join(name, session_ms=FOREVER_MS, rebalance_ms=20_000)
    story.forget()
    story >> Sync("a", {"a": b"1"}) << Synced("a", b"1")
    story >> Sync("b") << Synced("b", b"")
    story >> Wait(21_000)
    assert story.state == "PreparingRebalance"
    story >> Beat("c") << Refused("c", UNKNOWN)
    story >> Beat("b") << Refused("b", REBALANCE)


def test_a_leader_that_does_not_sync_in_time_is_followed_by_another() -> None:
    story = sleepy("a", "b")
    story >> Join("a", session_ms=FOREVER_MS, rebalance_ms=20_000)
    story >> Join("b", session_ms=FOREVER_MS, rebalance_ms=20_000)
    story.forget()
    story >> Sync("b")
    story >> Wait(21_000) << Refused("b", REBALANCE)
    story >> Join("b", session_ms=FOREVER_MS) << Joined("b", 4, leads="b")


def test_when_all_have_synced_time_does_not_matter() -> None:
    story = sleepy("a", "b")
    story >> Wait(30_000)
    assert story.state == "Stable"


def test_an_assignment_counts_once_in_a_generation() -> None:
    # Otherwise two members could receive different assignments, the second after a fail-over.
    story = stable("a", "b")
    story.replicates = False
    story >> Join("a")
    story >> Join("b")
    story.forget()
    story >> Sync("a", {"a": b"1", "b": b"2"})
    story >> Sync("a", {"a": b"12"})
    story >> Replicate() << Synced("a", b"1") << Synced("a", b"1")
    story >> Sync("b") << Synced("b", b"2")
    story >> FailOver()
    story >> Replicate()
    story >> Sync("a") << Synced("a", b"1")
    story >> Sync("b") << Synced("b", b"2")


# --- an assignment that is not committed --------------------------------------------------


def assigning(**settings: int) -> Story:
    """`a` leads and is about to send the assignment; `b` waits for it."""
    story = stable("a", "b", **settings)
    story.replicates = False
    story >> Join("a")
    story >> Join("b")
    story.forget()
    story >> Sync("b")
    return story


@pytest.mark.parametrize(
    ("error", "expected_code"),
    [
        (ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.NOT_COORDINATOR),
        (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NOT_COORDINATOR),
        (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.UNKNOWN_SERVER_ERROR),
    ],
)
def test_an_assignment_that_cannot_be_written_is_not_sent(
    error: ErrorCode, expected_code: ErrorCode
) -> None:
    story = assigning()
    story >> Fail(error)
    story >> Sync("a", {"a": b"1", "b": b"2"})
    story.any(Refused("a", expected_code), Refused("b", expected_code)).end()
    assert story.state == "PreparingRebalance"
    story >> Join("a")
    story >> Join("b")
    story.any(Joined("a", 4, "a,b"), Joined("b", 4)).end()
    story >> Sync("a", {"a": b"1", "b": b"2"})
    story >> Replicate() << Synced("a", b"1")


def test_nobody_commits_in_a_generation_that_the_next_coordinator_would_not_know_of() -> None:
    story = assigning()
    story >> Fail(ErrorCode.NOT_ENOUGH_REPLICAS)
    story >> Sync("a", {"a": b"1", "b": b"2"})
    story.forget()
    assert story.state == "PreparingRebalance"
    story >> Commit("b", 5) << Refused("b", REBALANCE)
    assert story.offset() is None
    story >> Join("a")
    story >> Join("b")
    story.any(Joined("a", 4, "a,b"), Joined("b", 4)).end()
    story.replicates = True
    story >> Sync("a", {"a": b"1", "b": b"2"}) << Synced("a", b"1")
    story >> Commit("a", 5) << Ok("a")


def test_an_assignment_that_is_not_committed_in_time_is_not_sent() -> None:
    story = assigning(commit_timeout_ms=2_000)
    story >> Sync("a", {"a": b"1", "b": b"2"})
    story >> Wait(1_900)
    story >> Wait(500)
    expected_code = ErrorCode.COORDINATOR_NOT_AVAILABLE
    story.any(Refused("a", expected_code), Refused("b", expected_code)).end()
    assert story.state == "PreparingRebalance"
    # The assignment is committed later, which changes nothing any more.
    story >> Replicate()
    assert story.state == "PreparingRebalance"


def test_an_assignment_is_not_sent_when_a_new_member_joins_meanwhile() -> None:
    story = assigning()
    story >> Sync("a", {"a": b"1", "b": b"2"})
    story >> Join("c")
    story.any(Refused("a", REBALANCE), Refused("b", REBALANCE)).end()
    story >> Replicate()
    assert story.state == "PreparingRebalance"
    story >> Join("a")
    story >> Join("b")
    story.any(Joined("a", 4, "a,b,c"), Joined("b", 4), Joined("c", 4)).end()
    # It is not used for the next generation either.
    story >> Sync("b")
    story >> Sync("a", {"a": b"3", "b": b"4", "c": b"5"})
    story >> Replicate() << Synced("a", b"3") << Synced("b", b"4")


def test_an_assignment_is_not_sent_two_generations_later() -> None:
    story = assigning()
    story >> Sync("a", {"a": b"1", "b": b"2"})
    story >> Join("c")
    story.forget()
    story >> Join("a")
    story >> Join("b")
    story.forget()
    assert story.state == "CompletingRebalance"
    story >> Replicate()
    assert story.state == "CompletingRebalance"


def test_members_waiting_for_an_assignment_get_not_coordinator_when_the_leadership_ends() -> None:
    story = assigning()
    story >> Sync("a", {"a": b"1", "b": b"2"})
    story >> FailOver(lost=1)
    expected_code = ErrorCode.NOT_COORDINATOR
    story.any(Refused("a", expected_code), Refused("b", expected_code)).end()
    story >> Replicate()
    # The next coordinator knows only the previous generation.
    story >> Sync("a", {"a": b"1", "b": b"2"}) << Refused("a", ErrorCode.ILLEGAL_GENERATION)
    story >> Sync("a", generation=2) << Synced("a", b"a")


# --- sessions -----------------------------------------------------------------------------


def test_a_member_is_removed_when_its_session_expires_and_the_others_rebalance() -> None:
    story = stable("a", "b")
    story >> Wait(6_000)
    story >> Beat("a") << Ok("a")
    story >> Wait(6_000)
    assert story.state == "PreparingRebalance"
    story >> Join("a") << Joined("a", 3, leads="a")
    story >> Beat("b") << Refused("b", UNKNOWN)


@pytest.mark.parametrize("sign", [Beat("a"), Commit("a", 1), Sync("a")])
def test_heartbeats_commits_and_syncs_renew_the_session(sign: object) -> None:
    story = stable("a")
    for _ in range(5):
        story >> Wait(6_000)
        story >> sign
        story.forget()
    assert story.state == "Stable"


def test_a_group_is_empty_when_all_sessions_have_expired() -> None:
    story = stable("a", "b")
    story >> Wait(20_000)
    assert (story.state, story.group.protocol, story.group.leader) == ("Empty", None, None)
    story >> FailOver()
    assert story.state == "Empty"


def test_a_session_does_not_end_while_its_member_waits_for_the_others() -> None:
    story = sleepy("a", "b", rebalance_ms=60_000)
    story >> Join("a", session_ms=10_000)
    story >> Wait(40_000)
    story >> Join("b", session_ms=10_000)
    story.any(Joined("a", 3, "a,b"), Joined("b", 3)).end()


def test_a_session_does_not_end_while_its_member_waits_for_the_assignment() -> None:
    story = stable("a", "b")
    story >> Join("a", session_ms=FOREVER_MS)
    story >> Join("b", session_ms=10_000)
    story.forget()
    story >> Sync("b")
    story >> Wait(40_000)
    story >> Sync("a", {"b": b"2"}) << Synced("a", b"") << Synced("b", b"2")
    story >> Wait(8_000)
    story >> Beat("b") << Ok("b")


def test_a_coordinator_that_begins_gives_each_member_a_whole_session() -> None:
    story = stable("a", "b")
    story >> Wait(9_000)
    story >> FailOver()
    story >> Wait(9_000)
    story >> Beat("a") << Ok("a")
    story >> Beat("b") << Ok("b")
    story >> FailOver()
    story >> Wait(11_500)
    assert story.state == "Empty"


# --- leaving ------------------------------------------------------------------------------


def test_a_leaving_member_is_removed_at_once() -> None:
    story = stable("a", "b")
    story >> Leave("b") << Ok("b")
    assert story.state == "PreparingRebalance"
    story >> Leave("b") << Refused("b", UNKNOWN)
    story >> Join("a") << Joined("a", 3, leads="a")


def test_a_rebalance_continues_when_the_missing_member_leaves() -> None:
    story = stable("a", "b")
    story >> Join("a")
    story >> Leave("b")
    story.any(Ok("b"), Joined("a", 3, "a")).end()


def test_a_leader_that_leaves_before_it_has_assigned_begins_the_rebalance_anew() -> None:
    story = assigning()
    story >> Leave("a")
    story.any(Ok("a"), Refused("b", REBALANCE)).end()
    story >> Join("b") << Joined("b", 4, leads="b")


def known_by_id(story: Story, *names: str) -> None:
    """The members have their ids, but have not joined with them."""
    for name in names:
        story >> Join(name, version=4) << Refused(name, ErrorCode.MEMBER_ID_REQUIRED)


def test_a_new_coordinator_does_not_know_members_whose_first_join_was_not_answered() -> None:
    story = stable("a")
    known_by_id(story, "b", "c")
    story >> Join("b", version=4)
    story >> Leave("a") << Ok("a")
    assert list(story.group.members) == [story.ids["b"]]
    story >> FailOver()
    assert story.state == "Empty"


def test_a_group_that_is_left_in_its_first_rebalance_can_be_joined_at_the_next_coordinator() -> (
    None
):
    story = Story(initial_rebalance_delay_ms=3_000)
    known_by_id(story, "a", "b")
    story >> Join("a", version=4)
    story >> Join("b", version=4)
    story >> Leave("a")
    story.forget()
    story >> FailOver()
    story.forget()
    story >> Join("c")
    story >> Wait(6_500)
    story << Joined("c", 1, leads="c")


def test_the_next_coordinator_does_not_expect_a_protocol_that_a_member_gave_up() -> None:
    story = Story()
    both_protocols = ["range", "sticky"]
    for name in "aba":
        story >> Join(name, both_protocols)
        story.forget()
    assert story.group.protocol == "range"
    story >> Join("c", both_protocols, version=4) << Refused("c", ErrorCode.MEMBER_ID_REQUIRED)
    story >> Join("b", ["sticky"])
    story >> Leave("a") << Ok("a")
    story >> FailOver() << Refused("b", ErrorCode.NOT_COORDINATOR)
    story >> Join("b", ["sticky"]) << Refused("b", UNKNOWN)
    story >> Join("b", ["sticky"], id="") << Joined("b", 3, leads="b")


def test_a_static_member_that_returned_before_a_protocol_was_chosen_does_not_exclude_others() -> (
    None
):
    story = Story()
    for name in "ab":
        story >> Join(name, version=4) << Refused(name, ErrorCode.MEMBER_ID_REQUIRED)
    story >> Join("c", instance="one")
    story >> Join("c", instance="one", id="") << Refused("c", ErrorCode.FENCED_INSTANCE_ID)
    story >> Join("a", version=4)
    story >> Leave("a")
    story.any(Refused("a", UNKNOWN), Ok("a")).end()
    story >> FailOver() << Refused("c", ErrorCode.NOT_COORDINATOR)
    story >> Join("d") << Joined("d", 1, leads="d")


def test_an_administrator_removes_a_static_member_by_its_instance_id() -> None:
    story = sleepy("a", "b", static=True)
    story >> Leave("admin", id="", instance="i-b") << Ok("admin")
    assert story.state == "PreparingRebalance"
    assert list(story.group.static) == ["i-a"]
    story >> Leave("admin", id="", instance="i-b") << Refused("admin", UNKNOWN)
    story >> Leave("admin", id="") << Refused("admin", UNKNOWN)


def test_a_static_member_leaves_by_its_id_and_instance_only() -> None:
    story = sleepy("a", "b", static=True)
    wrong = story.ids["a"]
    story >> Leave("b", id=wrong) << Refused("b", ErrorCode.FENCED_INSTANCE_ID)
    story >> Leave("b") << Ok("b")


def test_members_that_leave_together_each_have_their_own_outcome() -> None:
    story = stable("a", "b", "c")
    outcomes = [
        leave_group._remove_member(
            story.shard, "g", MemberIdentity(member_id=id), story.turn
        ).error_code
        for id in (story.ids["a"], "nobody", story.ids["b"], story.ids["a"])
    ]
    assert outcomes == [0, UNKNOWN, 0, UNKNOWN]
    story >> Join("c") << Joined("c", 3, leads="c")


def test_the_last_to_leave_leaves_an_empty_group_also_when_that_cannot_be_written() -> None:
    story = stable("a")
    story >> Fail()
    story >> Leave("a") << Ok("a")
    assert story.state == "Empty"
    # A new coordinator keeps the member until its session expires.
    story >> FailOver()
    assert story.state == "Stable"
    story >> Wait(12_000)
    assert story.state == "Empty"


def test_members_that_leave_together_are_written_in_two_records() -> None:
    names = "abcdefghij"
    story = stable(*names)
    story.replicates = False
    before = len(story.log.records)
    for name in names[1:]:
        story >> Leave(name) << Ok(name)
    story >> Replicate() >> Replicate()
    assert len(story.log.records) == before + 2
    story.replicates = True
    story >> FailOver()
    assert list(story.group.members) == [story.ids["a"]]
