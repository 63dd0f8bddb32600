"""Members of a streams group join, get and give up tasks, commit and leave."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from kcluster.core import traces
from kcluster.core.coordinators.groups.streams.heartbeat import validate_request
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.leave_group import BY_AN_ADMIN
from kcluster.wire.messages.streams_group_heartbeat import (
    Endpoint,
    KeyValue,
    StatusCode,
    Subtopology,
    TaskIds,
    TaskOffset,
    Topology,
)
from tests.support.core.coordinators.groups.consumer.harness import SendHeartbeat, Topics
from tests.support.core.coordinators.groups.harness import (
    Commit,
    Delete,
    Fail,
    FailOver,
    Join,
    Leave,
    Ok,
    Refused,
    Sync,
    Wait,
)
from tests.support.core.coordinators.groups.streams import (
    TOPOLOGY,
    Given,
    StreamsStory,
    Thread,
    beat,
)

# --- tasks --------------------------------------------------------------------------------


def test_an_active_task_moves_only_after_its_owner_has_given_it_up() -> None:
    story = StreamsStory()
    story >> Thread("a") << Given("a", 2, [0, 1])
    story >> Thread("b") << Given("b", 3, [])
    story >> Thread("a") << Given("a", 2, [0])
    story >> Thread("b") << Given("b", 3)
    assert story.state == "Reconciling"
    story >> Thread("a") << Given("a", 3)
    story >> Thread("b") << Given("b", 3, [1])
    assert story.state == "Stable"


def test_a_task_that_stays_with_its_member_changes_its_role_in_one_step() -> None:
    story = StreamsStory(standby_replicas=1).settle("a")
    story >> Thread("b") << Given("b", 3, [], [0])
    story >> Thread("a") << Given("a", 2, [0], [1])
    story.settle("a", "b")
    story >> Thread("a", epoch=-1) << Given("a", -1)
    story >> Thread("b") << Given("b", 4, [0, 1], [])


def test_a_standby_task_goes_on_until_it_can_become_active() -> None:
    story = StreamsStory({"orders": 1, "g-log": 1}, standby_replicas=1).settle("a", "b")
    group = story.streams_group
    group.stored_state.target = {
        "a": group.stored_state.target["b"],
        "b": group.stored_state.target["a"],
    }
    group.stored_state.epoch = group.stored_state.assignment_epoch = 4
    story >> Thread("b") << Given("b", 4)
    story >> Thread("a") << Given("a", 3, [], [0])
    story >> Thread("a") << Given("a", 4)
    story >> Thread("b") << Given("b", 4, [0], [])


def test_a_process_never_has_a_task_twice() -> None:
    story = StreamsStory(standby_replicas=1).settle("a1", "b1")
    for name in ("a2", "b2", *("a2", "b2", "a1", "b1") * 3):
        (story >> Thread(name)).forget()
        held_tasks = [
            (member.id[0], index)
            for member in story.streams_group.members.values()
            for _, index in (*member.assigned, *member.revoking)
        ]
        assert len(held_tasks) == len(set(held_tasks)), name
    assert story.state == "Stable"
    assert all(len(member.assigned) == 1 for member in story.streams_group.members.values())


def test_a_change_of_the_standby_replicas_begins_an_epoch() -> None:
    story = StreamsStory().settle("a", "b")
    story.streams_settings = msgspec.structs.replace(story.streams_settings, standby_replicas=1)
    story >> Thread("a") << Given("a", 4, [0], [1])


def test_tasks_in_a_lost_response_are_sent_again() -> None:
    story = StreamsStory().settle("a", "b")
    story >> Thread("b", epoch=-1) << Given("b", -1)
    story >> Thread("a", is_lost=True)
    story >> Thread("a") << Given("a", 4, [0, 1])
    story >> Thread("a") << Given("a", 4)


def test_a_fenced_member_can_join_again() -> None:
    """STR-1."""
    story = StreamsStory().settle("a")
    story >> Thread("a", epoch=9) << Refused("a", ErrorCode.FENCED_MEMBER_EPOCH)
    story >> Thread("a", epoch=0) << Given("a", 2, [0, 1])


@pytest.mark.parametrize("task", [TaskIds("0", [2]), TaskIds("0", [-1]), TaskIds("7", [0])])
def test_a_member_cannot_own_a_task_that_the_topology_lacks(task: TaskIds) -> None:
    story = StreamsStory().settle("a")
    story >> Thread("a", standby_tasks=[task]) << Refused("a", ErrorCode.INVALID_REQUEST)


def test_only_offsets_of_existing_tasks_are_kept_and_only_while_their_member_is() -> None:
    story = StreamsStory().settle("a")
    offsets = [TaskOffset("0", 1, 7), TaskOffset("0", 2, 7), TaskOffset("1", 0, 7)]
    (story >> Thread("a", task_offsets=offsets)).forget().settle("a")
    assert story.streams_group.task_offsets == {"a": {("0", 1): 7}}
    story >> Thread("a", epoch=-1) << Given("a", -1)
    assert story.streams_group.task_offsets == {}


# --- topics and statuses ------------------------------------------------------------------


def test_members_get_tasks_only_while_the_topics_exist_and_fit() -> None:
    story = StreamsStory({"other": 1})
    story >> Thread("a") << Given("a", 2, [], status=[StatusCode.MISSING_SOURCE_TOPICS])
    story >> Topics({"orders": 2})
    story >> Thread("a") << Given("a", 3, status=[StatusCode.MISSING_INTERNAL_TOPICS])
    assert story.state == "NotReady"
    story >> Topics({"orders": 2, "g-log": 2})
    story >> Thread("a") << Given("a", 4, [0, 1])
    story >> Topics({"orders": 3, "g-log": 2})
    story >> Thread("a") << Given("a", 4, [], status=[StatusCode.INCORRECTLY_PARTITIONED_TOPICS])


def test_a_member_may_give_up_tasks_of_a_topic_that_was_replaced_by_a_smaller_one() -> None:
    story = StreamsStory().settle("a")
    story >> Topics({}) >> Topics({"orders": 1, "g-log": 1})
    story >> Thread("a") << Given("a", 2, [0])


def test_the_first_topology_stays() -> None:
    first = Topology(1, TOPOLOGY.subtopologies)
    story = StreamsStory()
    story >> Thread("a", topology=first) << Given("a", 2, [0, 1])
    story >> Thread("b") << Given("b", 3, [], status=[StatusCode.STALE_TOPOLOGY])
    story >> Wait(45_000)
    for other in (Topology(2, first.subtopologies), Topology(1, [Subtopology("0", ["orders"])])):
        story >> Thread("c", topology=other) << Refused("c", ErrorCode.INVALID_REQUEST)
    assert story.state == "Empty"


def test_the_first_assignment_waits_for_further_members() -> None:
    story = StreamsStory(initial_rebalance_delay_ms=3_000)
    story >> Thread("a") << Given("a", 1, [], status=[StatusCode.ASSIGNMENT_DELAYED])
    story >> Wait(2_999)
    story >> Thread("b") << Given("b", 1, [], status=[StatusCode.ASSIGNMENT_DELAYED])
    story >> Wait(1) >> Thread("a") << Given("a", 3, [0])
    story >> Thread("b") << Given("b", 3, [1])


def test_a_shutdown_reaches_all_members_and_ends_with_the_last_one() -> None:
    story = StreamsStory().settle("a", "b")
    story >> Thread("a", epoch=-1, shutdown_application=True) << Given("a", -1)
    story >> Thread("b") << Given("b", 4, [0, 1], status=[StatusCode.SHUTDOWN_APPLICATION])
    story >> Thread("b", epoch=-1) << Given("b", -1)
    story >> Thread("a") << Given("a", 6, [0, 1])


def test_a_member_is_told_which_tags_it_lacks() -> None:
    story = StreamsStory(rack_tags=("zone", "row"))
    tags = [KeyValue("row", "1")]
    status = [StatusCode.MISSING_CLIENT_TAGS.value]
    story >> Thread("a", client_tags=tags) << Given("a", 2, [0, 1], status=status)
    assert "[zone]" in str(story.last.status)
    story >> Thread("a", client_tags=[*tags, KeyValue("zone", "z")]) << Given("a", 3)


def test_endpoints_are_sent_when_they_differ_from_those_that_the_member_has() -> None:
    story = StreamsStory(standby_replicas=1)
    (story >> Thread("a", user_endpoint=Endpoint("h", 1))).forget().settle("a", "b")
    story.settle("b")
    [endpoint_partitions] = story.last.partitions_by_user_endpoint or ()
    assert (
        endpoint_partitions.user_endpoint.port,
        endpoint_partitions.active_partitions[0].topic,
    ) == (1, "orders")
    assert (
        endpoint_partitions.active_partitions[0].partitions,
        endpoint_partitions.standby_partitions[0].partitions,
    ) == (
        [0],
        [1],
    )
    again = Thread("b", endpoint_information_epoch=story.last.endpoint_information_epoch)
    (story >> FailOver() >> again).forget()
    assert story.last.partitions_by_user_endpoint is None
    (story >> Thread("a", epoch=-1)).forget() >> again
    assert story.last.partitions_by_user_endpoint == []


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"member_id": ""}, "MemberId can't be empty"),
        ({"instance_id": ""}, "InstanceId can't be empty"),
        ({"rebalance_timeout_ms": -1}, "RebalanceTimeoutMs must be provided"),
        ({"warmup_tasks": None}, "WarmupTasks must be empty"),
        ({"active_tasks": [TaskIds("0", [0])]}, "ActiveTasks must be empty"),
        ({"topology": None}, "Topology must be non-null"),
        ({"topology": Topology(0, [Subtopology("0", [], ["a.*"])])}, "Regular expressions"),
        ({"topology": Topology(0, [Subtopology("0")])}, "No source topics"),
        ({"epoch": 1, "topology": TOPOLOGY}, "Topology can only be provided"),
        ({"epoch": 1, "standby_tasks": None}, "all must be non-null"),
        ({"epoch": -2}, "InstanceId can't be null"),
        ({"epoch": -3}, "MemberEpoch is -3"),
    ],
)
def test_an_invalid_heartbeat_is_refused(fields: dict[str, Any], text: str) -> None:
    with pytest.raises(ApiError, match=text):
        validate_request(beat(**fields))


# --- leaving ------------------------------------------------------------------------------


def test_an_empty_group_has_the_assignment_of_its_epoch() -> None:
    """STR-4."""
    story = StreamsStory(session_timeout_ms=7_000).settle("a")
    story >> Wait(6_999)
    assert story.state == "Stable"
    story >> Wait(1)
    group = story.streams_group
    assert (story.state, group.epoch, group.assignment_epoch) == ("Empty", 3, 3)


def test_a_member_that_keeps_a_revoked_task_is_removed() -> None:
    story = StreamsStory().settle("a")
    (story >> Thread("b")).forget() >> Thread("a", is_lost=True) >> Wait(20_000)
    story >> Thread("a") << Refused("a", ErrorCode.UNKNOWN_MEMBER_ID)
    story >> Thread("b") << Given("b", 4, [0, 1])


def test_a_static_member_returns_to_its_tasks_without_a_rebalance() -> None:
    story = StreamsStory(max_size=2)
    (story >> Thread("a1", instance_id="i")).forget().settle("a1", "b")
    story >> Thread("c") << Refused("c", ErrorCode.GROUP_MAX_SIZE_REACHED)
    story >> Thread("a2", instance_id="i") << Refused("a2", ErrorCode.UNRELEASED_INSTANCE_ID)
    story >> Thread("a1", instance_id="i", epoch=-2) << Given("a1", -2)
    story >> Thread("a2", instance_id="i") << Given("a2", 3, [0])
    story >> Thread("a1", instance_id="i", epoch=3) << Refused("a1", ErrorCode.FENCED_INSTANCE_ID)
    assert story.state == "Stable"


def test_an_instance_id_is_free_when_its_member_has_joined_with_another_one() -> None:
    story = StreamsStory()
    story >> Thread("a", instance_id="i") << Given("a", 2, [0, 1])
    story >> Thread("a", instance_id="j", epoch=0) << Given("a", 3, [0, 1])
    story >> Thread("a", epoch=-1) << Given("a", -1)
    story >> Thread("b", instance_id="i") << Given("b", 5, [0, 1])


def test_traces_name_the_partitions_of_active_tasks_and_an_eviction() -> None:
    story = StreamsStory(standby_replicas=1).settle("a", "b")
    story.traces.clear()
    (story >> Thread("a", epoch=-1, rack_id=f"{BY_AN_ADMIN}: stuck")).forget().settle("b")
    by_type = {type(trace): trace for trace in story.traces}
    changed = by_type[traces.MemberChanged]
    moved = by_type[traces.PartitionsMoved]
    assert (changed.change, changed.detail) == (traces.MemberChangeKind.EVICTED, "stuck")
    assert (moved.of_topic, moved.partitions) == ("orders", [0])
    assert by_type[traces.GroupSettled].partitions == 2


# --- offsets ------------------------------------------------------------------------------


@pytest.mark.parametrize("producer", [None, 7])
def test_an_older_epoch_commits_only_tasks_that_the_member_has_had_since(producer: Any) -> None:
    """STR-2."""
    story = StreamsStory(standby_replicas=1).settle("a").settle("a", "b")
    stale = ErrorCode.ILLEGAL_GENERATION if producer else ErrorCode.STALE_MEMBER_EPOCH
    old = {"generation": 2, "producer": producer}
    story >> Commit("a", 5, ("orders", 0), **old) << Ok("a")
    story >> Commit("a", 5, ("orders", 1), **old) << Refused("a", stale)  # its standby task
    story >> Commit("b", 5, ("orders", 1), **old) << Refused("b", stale)
    story >> Commit("a", 5, ("g-log", 0), **old) << Refused("a", stale)


@pytest.mark.parametrize("producer", [None, 7])
def test_a_late_commit_of_a_released_task_is_refused_while_more_are_revoked(producer: Any) -> None:
    story = StreamsStory({"orders": 6, "g-log": 6}).settle("a")
    story >> Thread("b") << Given("b", 3, [])
    story >> Thread("a") << Given("a", 2, [0, 1, 2])
    story >> Thread("c") << Given("c", 4, [])
    # The member releases three tasks, and has to give up another one.
    story >> Thread("a") << Given("a", 3, [0, 1])
    story >> Thread("b") << Given("b", 4, [3, 4])
    story >> Commit("b", 9, ("orders", 3), generation=4) << Ok("b")

    stale = ErrorCode.ILLEGAL_GENERATION if producer else ErrorCode.STALE_MEMBER_EPOCH
    story >> Commit("a", 5, ("orders", 3), generation=2, producer=producer) << Refused("a", stale)
    assert story.offset(("orders", 3)) == 9
    # It may still commit the task that it is giving up.
    story >> Commit("a", 5, ("orders", 2), generation=2, producer=producer) << Ok("a")
    story >> Thread("a") << Given("a", 4)


def test_offsets_of_source_topics_stay_while_the_group_has_members() -> None:
    story = StreamsStory().settle("a")
    story >> Commit("a", 5) << Ok("a")
    story >> Delete([("orders", 0)]) << Refused("", ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC)
    story.turn.wall_ms += story.settings.retention_ms + 1
    story.shard.expire_offsets_and_groups(story.turn)
    assert story.offset() == 5
    story >> Thread("a", epoch=-1) << Given("a", -1)
    story.shard.expire_offsets_and_groups(story.turn)
    story >> Wait(0) >> FailOver()
    assert not story.shard.groups


# --- storage and other types of groups ----------------------------------------------------


def test_a_loaded_group_equals_the_one_that_was_written() -> None:
    """STR-3. The offset comes first in the log, and one member is still revoking a task."""
    story = StreamsStory(standby_replicas=1)
    story >> Commit(offset=5) << Ok("")
    joins = Thread("a", instance_id="i", user_endpoint=Endpoint("h", 1), client_tags=[KeyValue()])
    for event in (joins, Thread("b"), Thread("a")):
        (story >> event).forget()
        written = story.streams_group.stored_state
        story >> FailOver()
        assert story.streams_group.stored_state == written
    assert written.members["a"].revoking
    assert story.offset() == 5
    story >> Thread("a") << Given("a", 3)


def test_a_heartbeat_that_cannot_be_stored_changes_nothing() -> None:
    story = StreamsStory()
    story >> Fail() >> Thread("a") << Refused("a", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    assert not story.shard.groups
    written = story.settle("a").streams_group.stored_state.copy()
    story >> Fail() >> Thread("b") << Refused("b", ErrorCode.COORDINATOR_NOT_AVAILABLE)
    assert story.streams_group.stored_state == written


def test_a_group_changes_between_classic_and_streams_only_while_it_is_empty() -> None:
    story = StreamsStory()
    for event in (Join("c"), Join("c"), Sync("c"), Commit("c", 5)):
        (story >> event).forget()
    story >> Thread("a") << Refused("a", ErrorCode.GROUP_ID_NOT_FOUND)
    (story >> Leave("c")).forget().settle("a") >> FailOver()
    story >> Join("d") << Refused("d", ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    story >> Thread("a", epoch=-1) << Given("a", -1)
    story >> SendHeartbeat("e") << Refused("e", ErrorCode.GROUP_ID_NOT_FOUND)
    (story >> Join("d")).forget() >> FailOver()
    assert (story.group.TYPE, story.offset()) == ("classic", 5)
    other = Topology(0, [Subtopology("1", ["orders"])])
    (story >> Wait(60_000) >> Thread("a", topology=other)).forget() >> FailOver()
    assert (story.streams_group.stored_state.topology, story.offset()) == (other, 5)


def test_a_consumer_group_does_not_become_a_streams_group() -> None:
    story = StreamsStory()
    (story >> SendHeartbeat("c")).forget() >> Wait(45_000)
    story >> Thread("a") << Refused("a", ErrorCode.GROUP_ID_NOT_FOUND)
