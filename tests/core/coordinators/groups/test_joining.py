"""JoinGroup: member ids, static members, fencing and limits."""

from __future__ import annotations

import pytest

from kcluster.basics.limits import LIMITS
from kcluster.core.coordinators.groups import table
from kcluster.core.coordinators.groups.joining import NEW_MEMBER_JOIN_MS
from kcluster.core.coordinators.groups.settings import GroupSettings
from kcluster.errors import ErrorCode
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

MEMBER_ID_REQUIRED = ErrorCode.MEMBER_ID_REQUIRED
FENCED = ErrorCode.FENCED_INSTANCE_ID

# --- sessions and ids ---------------------------------------------------------------------


@pytest.mark.parametrize(("session_ms", "is_taken"), [(99, 0), (100, 1), (500, 1), (501, 0)])
def test_a_session_timeout_is_within_the_bounds(session_ms: int, is_taken: int) -> None:
    story = Story(min_session_timeout_ms=100, max_session_timeout_ms=500)
    story >> Join("a", session_ms=session_ms)
    response = Joined("a", 1, "a") if is_taken else Refused("a", ErrorCode.INVALID_SESSION_TIMEOUT)
    story << response
    assert len(story.shard.groups) == is_taken


def test_a_member_id_is_the_clients_name_and_a_number() -> None:
    story = Story()
    story >> Join("a", version=4) << Refused("a", MEMBER_ID_REQUIRED)
    assert story.ids["a"].startswith("a-")
    assert len(story.ids["a"]) == 2 + 36


def test_a_new_member_joins_twice_from_version_4_on() -> None:
    story = Story()
    story >> Join("a", version=4) << Refused("a", MEMBER_ID_REQUIRED)
    id = story.ids["a"]
    assert (story.state, list(story.group.pending)) == ("Empty", [id])
    story >> Join("a", version=4) << Joined("a", 1, leads="a")
    assert story.ids["a"] == id
    assert not story.group.pending
    # The session of the pending id has expired, and the id is unknown.
    story >> Sync("a", {"a": b"x"}) << Synced("a", b"x")
    story >> Wait(9_000)
    story >> Beat("a") << Ok("a")
    story >> Wait(2_000)
    story >> Beat("a") << Ok("a")


def test_an_old_client_is_a_member_at_once() -> None:
    story = Story()
    story >> Join("a", version=3) << Joined("a", 1, leads="a")


def test_a_pending_member_that_does_not_return_is_removed_with_its_group() -> None:
    story = Story()
    story >> Join("a", version=4) << Refused("a", MEMBER_ID_REQUIRED)
    story >> Wait(11_000)
    assert story.shard.groups == {}
    story >> Join("a", version=4) << Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)


def test_a_rebalance_waits_for_a_pending_member_until_its_session_is_over() -> None:
    story = stable("a")
    story >> Join("b", version=4) << Refused("b", MEMBER_ID_REQUIRED)
    story >> Join("a")
    assert story.state == "PreparingRebalance"
    story >> Wait(11_000) << Joined("a", 2, leads="a")


def test_a_pending_member_that_leaves_lets_the_rebalance_go_on() -> None:
    story = stable("a")
    story >> Join("b", version=4) << Refused("b", MEMBER_ID_REQUIRED)
    story >> Join("a")
    story >> Leave("b")
    story.any(Ok("b"), Joined("a", 2, leads="a")).end()


def test_an_invented_member_id_is_unknown() -> None:
    story = stable("a")
    story >> Join("b", id="b-1") << Refused("b", ErrorCode.UNKNOWN_MEMBER_ID)
    other = Story()
    other >> Join("b", id="b-1") << Refused("b", ErrorCode.UNKNOWN_MEMBER_ID)
    assert other.shard.groups == {}


def test_a_new_member_that_waits_for_its_first_response_is_not_kept_for_ever() -> None:
    # The member sends no heartbeats while it waits, so its client may have gone. Its rebalance
    # may take long.
    story = stable("a")
    story >> Join("b", rebalance_ms=10 * NEW_MEMBER_JOIN_MS)
    for _ in range(NEW_MEMBER_JOIN_MS // 5_000 + 5):
        story >> Beat("a")
        story.any(Refused("a", ErrorCode.REBALANCE_IN_PROGRESS))
        story >> Wait(5_000)
        if story.heard:
            break
    story << Refused("b", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> Join("a") << Joined("a", 2, leads="a")


# --- bounds -------------------------------------------------------------------------------


def test_a_full_group_takes_no_new_member_and_keeps_its_own() -> None:
    story = stable("a", "b", max_size=2)
    full = ErrorCode.GROUP_MAX_SIZE_REACHED
    story >> Join("c") << Refused("c", full)
    story >> Join("c", version=4) << Refused("c", full)
    story >> Join("c", instance="three") << Refused("c", full)
    story >> Join("b") << Joined("b", 2)
    assert story.state == "Stable"


def test_a_static_member_of_a_full_group_comes_back() -> None:
    story = Story(max_size=1)
    story >> Join("a", instance="one") << Joined("a", 1, leads="a")
    story >> Sync("a", {"a": b"x"}) << Synced("a", b"x")
    story >> Join("b", instance="one", version=9) << Joined("b", 1, leads="b", skip=True)


def test_while_a_group_rebalances_those_count_that_have_joined() -> None:
    story = stable("a", "b", max_size=2)
    story >> Join("a")
    # `b` has not joined yet, and no room is reserved for it.
    story >> Join("c")
    story >> Join("b")
    story.any(
        Refused("b", ErrorCode.GROUP_MAX_SIZE_REACHED), Joined("a", 3, "a,c"), Joined("c", 3)
    ).end()


def test_above_a_lowered_limit_the_last_members_to_rejoin_are_removed() -> None:
    story = stable("a", "b", "c")
    story.settings = GroupSettings(max_size=2)
    story >> FailOver()
    assert story.state == "PreparingRebalance"
    story >> Join("c")
    story >> Join("b")
    story >> Join("a")
    full = Refused("a", ErrorCode.GROUP_MAX_SIZE_REACHED)
    story.any(full, Joined("b", 3, "b,c"), Joined("c", 3)).end()


def test_a_pending_member_of_a_group_that_filled_up_is_refused() -> None:
    story = Story(max_size=1)
    story >> Join("a", version=4) << Refused("a", MEMBER_ID_REQUIRED)
    story >> Join("b", version=4) << Refused("b", MEMBER_ID_REQUIRED)
    story >> Join("a", version=4)
    story >> Join("b", version=4)
    story.any(Refused("b", ErrorCode.GROUP_MAX_SIZE_REACHED), Joined("a", 1, leads="a")).end()


def test_the_number_of_groups_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    import msgspec

    bounded = msgspec.structs.replace(LIMITS, groups_per_shard=1)
    monkeypatch.setattr(table, "LIMITS", bounded)
    story = stable("a")
    story.id = "h"
    story >> Join("b") << Refused("b", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    story >> Commit(offset=1) << Refused("", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    # Existing groups are loaded in spite of the limit.
    story.log.records += Story_of_another_group()
    story.id = "g"
    story >> FailOver()
    assert sorted(story.shard.groups) == ["g", "h"]


def Story_of_another_group() -> list[object]:  # noqa: N802 - reads as what it gives
    other = stable("z", id="h")
    return list(other.log.records)


# --- static members -----------------------------------------------------------------------


def static(**settings: int) -> Story:
    """`a` is instance one and leads, `b` is instance two."""
    story = Story(**settings)
    story >> Join("a", instance="one") << Joined("a", 1, leads="a")
    story >> Join("b", instance="two")
    story >> Join("a", instance="one")
    story.any(Joined("a", 2, "a,b"), Joined("b", 2)).end()
    story >> Sync("b")
    story >> Sync("a", {"a": b"1", "b": b"2"}) << Synced("a", b"1") << Synced("b", b"2")
    return story


def test_a_static_member_joins_with_one_request() -> None:
    story = Story()
    story >> Join("a", instance="one", version=9) << Joined("a", 1, leads="a")
    assert story.ids["a"].startswith("one-")
    [member] = story.answers["a"].members
    assert member.group_instance_id == "one"


def test_a_static_member_gets_its_place_and_partitions_back_without_a_rebalance() -> None:
    story = static()
    story >> Join("c", instance="two", version=9) << Joined("c", 2)
    story >> Sync("c") << Synced("c", b"2")
    assert list(story.group.members) == [story.ids["a"], story.ids["c"]]
    assert story.state == "Stable"


def test_a_leader_that_comes_back_learns_that_there_is_nothing_to_assign() -> None:
    story = static()
    story >> Join("c", instance="one", version=9) << Joined("c", 2, leads="c,b", skip=True)
    story >> Sync("c") << Synced("c", b"1")
    assert story.group.leader == story.ids["c"]


def test_before_version_9_the_former_id_of_a_returned_leader_is_named() -> None:
    story = static()
    former = story.ids["a"]
    story >> Join("c", instance="one", version=8) << Joined("c", 2)
    assert story.answers["c"].leader == former
    assert story.answers["c"].member_id == story.group.leader
    # It sends SyncGroup as a follower, and leads the next rebalance.
    story >> Sync("c") << Synced("c", b"1")
    story >> Join("b", instance="two", topics=["payments"])
    story >> Join("c", instance="one")
    story.any(Joined("b", 3), Joined("c", 3, "c,b")).end()


def test_the_old_id_of_a_static_member_is_fenced_in_all_requests() -> None:
    story = static()
    old = story.ids["b"]
    story >> Join("c", instance="two", version=9) << Joined("c", 2)
    story >> Join("b", instance="two", id=old) << Refused("b", FENCED)
    story >> Sync("b", id=old) << Refused("b", FENCED)
    story >> Beat("b", id=old) << Refused("b", FENCED)
    story >> Commit("b", 5, id=old) << Refused("b", FENCED)
    story >> Leave("b", id=old) << Refused("b", FENCED)
    assert story.state == "Stable"
    # Without its instance id, the member is unknown.
    story.instances["b"] = None
    story >> Beat("b", id=old) << Refused("b", ErrorCode.UNKNOWN_MEMBER_ID)


def test_an_unknown_instance_id_is_refused_in_all_requests() -> None:
    story = static()
    unknown = Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)
    for ask in (
        Join("a", instance="none"),
        Sync("a", instance="none"),
        Beat("a", instance="none"),
        Commit("a", 1, instance="none"),
        Leave("a", instance="none"),
    ):
        story >> ask << unknown
        story.instances["a"] = "one"


def test_the_replacement_of_a_static_member_survives_a_fail_over() -> None:
    story = static()
    story >> Join("c", instance="two", version=9) << Joined("c", 2)
    story >> FailOver()
    story >> Beat("c") << Ok("c")
    story >> Beat("b") << Refused("b", FENCED)
    story >> Sync("c") << Synced("c", b"2")


def test_a_static_member_that_comes_back_gets_a_response_when_that_is_committed() -> None:
    story = static()
    story.replicates = False
    story >> Join("c", instance="two", version=9)
    story >> Beat("b") << Refused("b", FENCED)
    story >> Replicate() << Joined("c", 2)


def test_a_static_member_restarted_during_its_first_join_has_a_normal_session() -> None:
    story = stable("a")
    story >> Join("b", instance="two")
    story >> Join("c", instance="two") << Refused("b", FENCED)
    for _ in range(4):
        story >> Beat("a") << Refused("a", ErrorCode.REBALANCE_IN_PROGRESS)
        story >> Wait(5_000)
    story >> Join("a")
    story.any(Joined("a", 2, "a,c"), Joined("c", 2)).end()


def test_a_returning_static_member_takes_part_in_a_rebalance_that_begins() -> None:
    story = static()
    story.replicates = False
    story >> Join("c", instance="two", version=9)
    story >> Join("d")
    story >> Join("a", instance="one")
    story.any(Joined("a", 3, "a,c,d"), Joined("c", 3), Joined("d", 3)).end()
    story >> Replicate()


def test_a_static_member_that_another_client_replaces_is_fenced() -> None:
    story = static()
    story.replicates = False
    story >> Join("c", instance="two", version=9)
    story >> Join("d", instance="two", version=9) << Refused("c", FENCED)
    story >> Replicate() << Joined("d", 2)


@pytest.mark.parametrize(
    ("error", "expected_code"),
    [
        (ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NOT_COORDINATOR),
        (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.UNKNOWN_SERVER_ERROR),
    ],
)
def test_a_static_member_whose_return_cannot_be_written_gets_an_error(
    error: ErrorCode, expected_code: ErrorCode
) -> None:
    story = static()
    story >> Fail(error)
    story >> Join("c", instance="two", version=9) << Refused("c", expected_code)
    # Nothing was written, so nothing has changed.
    story >> Beat("b") << Ok("b")
    assert story.group.members[story.ids["b"]].client_id == "b"
    story >> Join("c", instance="two", version=9) << Joined("c", 2)
    story >> Sync("c") << Synced("c", b"2")


def test_a_static_member_whose_return_is_not_committed_in_time_gets_an_error() -> None:
    story = static()
    story.replicates = False
    story >> Join("c", instance="two", version=9)
    story >> Wait(6_000) << Refused("c", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    assert story.answers["c"].generation_id == -1
    story >> Replicate()


def test_a_static_member_with_other_protocols_rebalances_when_another_is_chosen() -> None:
    story = Story()
    story >> Join("a", instance="one", protocols=("range", "sticky")) << Joined("a", 1, "a")
    story >> Sync("a", {"a": b"1"}) << Synced("a", b"1")
    story >> Join("b", instance="one", protocols=("range", "other"), version=9)
    story << Joined("b", 1, leads="b", skip=True)
    story >> Join("c", instance="one", protocols=("other", "range"), version=9)
    story << Joined("c", 2, leads="c")
    assert story.answers["c"].protocol_name == "other"
    story >> Sync("b") << Refused("b", FENCED)


def test_a_static_member_that_comes_back_in_a_rebalance_has_joined() -> None:
    story = static()
    story >> Join("d")
    story >> Join("b", instance="two")
    story >> Join("c", instance="two")
    story << Refused("b", FENCED)
    story >> Join("a", instance="one")
    story.any(Joined("a", 3, "a,c,d"), Joined("c", 3), Joined("d", 3)).end()


def test_a_static_member_that_comes_back_before_the_assignment_begins_the_rebalance_anew() -> None:
    story = static()
    story >> Join("a", instance="one")
    story >> Join("b", instance="two")
    story.any(Joined("a", 3, "a,b"), Joined("b", 3)).end()
    story >> Sync("b")
    # The leader knows the old id, and would assign partitions to it.
    story >> Join("c", instance="two")
    story << Refused("b", FENCED)
    story >> Sync("a", {"a": b"1", "b": b"2"}) << Refused("a", ErrorCode.REBALANCE_IN_PROGRESS)
    story >> Join("a", instance="one")
    story.any(Joined("a", 4, "a,c"), Joined("c", 4)).end()


def test_of_an_empty_group_a_static_member_is_new() -> None:
    story = static()
    story >> Leave("a") << Ok("a")
    story >> Leave("b") << Ok("b")
    assert story.state == "Empty"
    story >> Join("c", instance="two", version=9) << Joined("c", 4, leads="c")


def test_a_returned_member_is_described_as_it_is_now() -> None:
    story = static()
    story >> Join("c", instance="two", session_ms=7_000, rebalance_ms=8_000) << Joined("c", 2)
    member = story.group.members[story.ids["c"]]
    assert (member.client_id, member.session_timeout_ms, member.rebalance_timeout_ms) == (
        "c",
        7_000,
        8_000,
    )


def test_version_0_has_the_session_timeout_for_the_rebalance() -> None:
    story = Story()
    story >> Join("a", version=0, rebalance_ms=-1) << Joined("a", 1, leads="a")
    assert story.group.rebalance_timeout_ms == 10_000
