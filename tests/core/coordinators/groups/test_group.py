"""Each cell of the table of states in `groups/group.py`, and the choice of a protocol."""

from __future__ import annotations

import pytest

from kcluster.core.coordinators.groups.group import MAY_FOLLOW, ClassicGroup, ClassicGroupState
from kcluster.errors import ErrorCode
from kcluster.wire.consumer_protocol import Subscription, encode_subscription
from tests.support.core.coordinators.groups.harness import (
    Beat,
    Commit,
    Delete,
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

# --- EMPTY --------------------------------------------------------------------------------


def empty() -> Story:
    """An empty group that had a member before."""
    story = Story()
    story >> Join("a") << Joined("a", 1, leads="a")
    story >> Leave("a") << Ok("a")
    assert story.state == "Empty"
    return story


def test_the_first_member_of_an_empty_group_leads_it() -> None:
    story = empty()
    story >> Join("b") << Joined("b", 3, leads="b")
    assert story.state == "CompletingRebalance"


def test_an_empty_group_refuses_sync_and_heartbeat() -> None:
    story = empty()
    story >> Sync("a") << Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> Beat("a") << Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> Join("a") << Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)


def test_in_an_empty_group_only_those_without_a_member_id_and_generation_commit() -> None:
    story = empty()
    story >> Commit("a", 5) << Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> Commit(offset=5) << Ok("")
    assert story.offset() == 5


# --- PREPARING_REBALANCE ------------------------------------------------------------------


def preparing() -> Story:
    """`a` and `b` have to join again, and `c` waits."""
    story = stable("a", "b")
    story >> Join("c")
    assert story.state == "PreparingRebalance"
    return story


def test_a_member_that_joins_during_a_rebalance_waits_for_the_others() -> None:
    story = preparing()
    story >> Join("d")
    story >> Join("b")
    story >> Join("a")
    story.any(Joined("a", 3, "a,b,c,d"), Joined("b", 3), Joined("c", 3), Joined("d", 3)).end()


def test_sync_and_heartbeat_report_a_rebalance() -> None:
    story = preparing()
    story >> Sync("a") << Refused("a", ErrorCode.REBALANCE_IN_PROGRESS)
    story >> Beat("a") << Refused("a", ErrorCode.REBALANCE_IN_PROGRESS)


def test_members_may_commit_during_a_rebalance() -> None:
    story = preparing()
    story >> Commit("a", 7) << Ok("a")
    story >> Commit(offset=8) << Refused("", ErrorCode.UNKNOWN_MEMBER_ID)
    assert story.offset() == 7


# --- COMPLETING_REBALANCE -----------------------------------------------------------------


def completing() -> Story:
    story = stable("a", "b")
    story >> Join("a")
    story >> Join("b")
    story.any(Joined("a", 3, "a,b"), Joined("b", 3)).end()
    assert story.state == "CompletingRebalance"
    return story


def test_a_repeated_join_gets_the_same_response() -> None:
    story = completing()
    story >> Join("b") << Joined("b", 3)
    story >> Join("a") << Joined("a", 3, leads="a,b")
    assert story.state == "CompletingRebalance"


def test_other_protocols_begin_the_rebalance_anew() -> None:
    story = completing()
    story >> Sync("a", {"a": b"1"}, generation=2) << Refused("a", ErrorCode.ILLEGAL_GENERATION)
    story >> Join("b", protocols=("range", "sticky"))
    assert story.state == "PreparingRebalance"
    story >> Join("a")
    story.any(Joined("a", 4, "a,b"), Joined("b", 4)).end()


def test_a_follower_waits_for_the_leaders_assignment() -> None:
    story = completing()
    story >> Sync("b")
    story >> Sync("a", {"a": b"1", "b": b"2"}) << Synced("a", b"1") << Synced("b", b"2")
    assert story.state == "Stable"


def test_a_member_that_is_not_in_the_assignment_gets_no_partitions() -> None:
    story = completing()
    story >> Sync("b")
    story >> Sync("a", {"a": b"1", "nobody": b"2"}) << Synced("a", b"1") << Synced("b", b"")


def test_a_member_that_waits_for_its_assignment_may_not_commit() -> None:
    story = completing()
    story >> Beat("b") << Ok("b")
    story >> Commit("b", 5) << Refused("b", ErrorCode.REBALANCE_IN_PROGRESS)
    story >> Commit("b", 5, generation=2) << Refused("b", ErrorCode.ILLEGAL_GENERATION)
    assert story.offset() is None


# --- STABLE -------------------------------------------------------------------------------


def test_a_follower_that_joins_a_stable_group_again_is_as_before() -> None:
    story = stable("a", "b")
    story >> Join("b") << Joined("b", 2)
    story >> Sync("b") << Synced("b", b"b")
    assert story.state == "Stable"


def test_a_leader_that_joins_a_stable_group_again_wants_to_assign_anew() -> None:
    story = stable("a", "b")
    story >> Join("a")
    assert story.state == "PreparingRebalance"
    story >> Join("b")
    story.any(Joined("a", 3, "a,b"), Joined("b", 3)).end()


def test_another_subscription_rebalances_a_stable_group() -> None:
    story = stable("a", "b")
    story >> Join("b", topics=["orders", "payments"])
    assert story.state == "PreparingRebalance"


def test_a_stable_group_repeats_the_assignment() -> None:
    story = stable("a", "b")
    story >> Sync("b") << Synced("b", b"b")
    story >> Beat("b") << Ok("b")
    story >> Commit("b", 9) << Ok("b")
    story >> Commit(offset=1) << Refused("", ErrorCode.UNKNOWN_MEMBER_ID)
    assert story.offset() == 9


# --- DEAD ---------------------------------------------------------------------------------


def test_a_deleted_group_is_unknown() -> None:
    story = empty()
    story >> Commit(offset=5) << Ok("")
    story >> Delete() << Ok("")
    story >> Delete() << Refused("", ErrorCode.GROUP_ID_NOT_FOUND)
    story >> Beat("a") << Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> Join("a") << Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> Commit("a", 5) << Refused("a", ErrorCode.ILLEGAL_GENERATION)
    assert story.offset() is None
    assert story.shard.groups == {}


def test_waiting_members_get_not_coordinator_when_the_coordinator_moves() -> None:
    story = preparing()
    story >> FailOver()
    story << Refused("c", ErrorCode.NOT_COORDINATOR)
    story = completing()
    story >> Sync("b")
    story >> FailOver()
    story << Refused("b", ErrorCode.NOT_COORDINATOR)


def test_only_the_transitions_of_the_diagram_are_possible() -> None:
    group = ClassicGroup("g")
    for state in ClassicGroupState:
        for following in ClassicGroupState:
            group.state = state
            if following in MAY_FOLLOW[state]:
                group.transition_to(following, 1)
                assert group.state is following
            else:
                with pytest.raises(AssertionError):
                    group.transition_to(following, 1)


# --- generations --------------------------------------------------------------------------


@pytest.mark.parametrize("ask", [Sync("a", generation=1), Beat("a", generation=3)])
def test_another_generation_is_refused_whichever_it_is(ask: object) -> None:
    story = stable("a", "b")
    story >> ask << Refused("a", ErrorCode.ILLEGAL_GENERATION)


def test_generations_wrap_and_stay_positive() -> None:
    story = stable("a")
    story.group.generation = 0x7FFFFFFF
    story >> Join("a") << Joined("a", 0, leads="a")
    story >> Sync("a", {"a": b"x"}) << Synced("a", b"x")
    story >> Commit("a", 5) << Ok("a")
    story >> FailOver()
    story >> Beat("a") << Ok("a")
    story >> Join("a") << Joined("a", 1, leads="a")


def test_generation_0_of_an_empty_group_is_a_group_as_long_as_it_has_offsets() -> None:
    story = stable("a")
    story.group.generation = story.group.settled = 0x7FFFFFFF
    story >> Commit("a", 5, generation=0x7FFFFFFF) << Ok("a")
    story >> Leave("a") << Ok("a")
    assert (story.state, story.group.generation) == ("Empty", 0)
    assert story.offset() == 5


# --- protocols ----------------------------------------------------------------------------


def test_the_protocol_that_most_members_want_first_is_chosen() -> None:
    story = Story(initial_rebalance_delay_ms=100)
    story >> Join("a", protocols=("range", "sticky"))
    story >> Join("b", protocols=("sticky", "range"))
    story >> Join("c", protocols=("sticky", "range"))
    story >> Wait(500)
    story.any(Joined("a", 1, "a,b,c"), Joined("b", 1), Joined("c", 1)).end()
    assert story.answers["b"].protocol_name == "sticky"
    assert story.answers["b"].protocol_type == "consumer"


def test_a_protocol_that_one_member_does_not_support_is_not_chosen() -> None:
    story = Story(initial_rebalance_delay_ms=100)
    story >> Join("a", protocols=("sticky", "range"))
    story >> Join("b", protocols=("sticky", "range"))
    story >> Join("c", protocols=("range",))
    story >> Wait(500)
    story.forget()
    assert story.answers["a"].protocol_name == "range"


def test_among_equals_the_protocol_of_the_first_member_is_chosen() -> None:
    story = Story(initial_rebalance_delay_ms=100)
    story >> Join("a", protocols=("range", "sticky"))
    story >> Join("b", protocols=("sticky", "range"))
    story >> Wait(500)
    story.forget()
    assert story.answers["a"].protocol_name == "range"


def test_a_member_without_a_common_protocol_is_refused() -> None:
    story = Story(initial_rebalance_delay_ms=100)
    inconsistent = ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    story >> Join("a", protocols=("range", "sticky"))
    story >> Join("b", protocols=("sticky", "other"))
    story >> Join("c", protocols=("range",)) << Refused("c", inconsistent)
    story >> Join("c", protocols=("other",)) << Refused("c", inconsistent)
    story >> Join("c", type="connect", protocols=("sticky",)) << Refused("c", inconsistent)
    story >> Join("c", protocols=()) << Refused("c", inconsistent)


@pytest.mark.parametrize("join", [Join("a", type=""), Join("a", protocols=())])
def test_a_member_without_protocols_makes_no_group(join: Join) -> None:
    story = Story()
    story >> join << Refused("a", ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    assert story.shard.groups == {}


def test_an_empty_group_takes_another_protocol_type() -> None:
    story = empty()
    story >> Join("b", type="connect", protocols=("eager",)) << Joined("b", 3, leads="b")
    assert story.group.protocol_type == "connect"


def test_a_member_may_not_change_to_protocols_that_others_do_not_have() -> None:
    story = stable("a", "b")
    refusal = Refused("b", ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    story >> Join("b", protocols=("sticky",)) << refusal
    assert story.state == "Stable"


def test_the_leader_learns_what_each_member_subscribes_to() -> None:
    story = Story()
    metadata = encode_subscription(Subscription(["orders"], []))
    story >> Join("a", protocols=("range", "sticky"), metadata=metadata) << Joined("a", 1, "a")
    [member] = story.answers["a"].members
    assert (member.metadata, member.group_instance_id) == (metadata, None)


def test_sync_names_the_protocol_of_its_generation_or_none() -> None:
    story = completing()
    wrong = ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    story >> Sync("b", type="connect", protocol="range") << Refused("b", wrong)
    story >> Sync("b", type="consumer", protocol="sticky") << Refused("b", wrong)
    story >> Sync("b", type="consumer", protocol="range")
    story >> Sync("a", {"b": b"2"}) << Synced("a", b"") << Synced("b", b"2")


def test_what_members_subscribe_to_is_unknown_when_they_speak_another_protocol() -> None:
    story = Story()
    story >> Join("a", metadata=b"\xff") << Joined("a", 1, leads="a")
    assert story.group.subscribed_topics() is None
    story >> Leave("a") << Ok("a")
    assert story.group.subscribed_topics() == set()
    story >> Join("b", topics=["orders", "payments"]) << Joined("b", 3, leads="b")
    assert story.group.subscribed_topics() == {"orders", "payments"}


@pytest.mark.parametrize("version", [b"\0\1", b"\0\3", b"\0\x63", b"\xff\xff"])
def test_the_topics_of_a_subscription_count_that_lacks_the_fields_of_its_version(
    version: bytes,
) -> None:
    story = Story()
    metadata = version + b"\0\0\0\1\0\6orders" + b"\xff" * 4
    story >> Join("a", metadata=metadata) << Joined("a", 1, leads="a")
    assert story.group.subscribed_topics() == {"orders"}


def test_nothing_gets_a_response_before_it_is_committed() -> None:
    story = Story(replicates=False)
    story >> Join("a") << Joined("a", 1, leads="a")
    story >> Sync("a", {"a": b"x"})
    assert story.state == "CompletingRebalance"
    story >> Replicate() << Synced("a", b"x")
    assert story.state == "Stable"
