"""Large groups, and large numbers of groups, do not hold up their broker (INV-21).

The tests count lines of Python or the work of a turn, because the time depends on the machine.
`tests/programs/measure/group_turns.py` measures the time.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.coordinators.groups import decision_queue
from kcluster.core.metadata import records as r
from kcluster.core.turn import ProcessStalled
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.consumer_protocol import Subscription, encode_subscription
from kcluster.wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kcluster.wire.messages.delete_groups import DeleteGroupsRequest
from kcluster.wire.messages.join_group import JoinGroupRequestProtocol
from kcluster.wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from tests.support.core.broker.groups_harness import OFFSETS_ID, commit, join, sync
from tests.support.core.broker.shares.harness import Queue
from tests.support.core.coordinators.groups.harness import Commit, Story
from tests.support.line_count import lines_run

Heartbeat = Callable[..., Any]

SESSION_MS = 45_000


def consumer_heartbeat(
    member: str, epoch: int = 0, topics: list[str] | None = None, group: str = "g", **more: Any
) -> ConsumerGroupHeartbeatRequest:
    return ConsumerGroupHeartbeatRequest(
        group_id=group,
        member_id=member,
        member_epoch=epoch,
        rebalance_timeout_ms=300_000,
        subscribed_topic_names=topics,
        topic_partitions=[],
        **more,
    )


def share_heartbeat(
    member: str, epoch: int = 0, topics: list[str] | None = None, group: str = "g"
) -> ShareGroupHeartbeatRequest:
    return ShareGroupHeartbeatRequest(group, member, epoch, subscribed_topic_names=topics)


EACH_KIND = pytest.mark.parametrize("heartbeat", [consumer_heartbeat, share_heartbeat])


def create_topics(queue: Queue, numbers: range, partitions: int = 1) -> list[str]:
    """Create topics whose partitions are on a broker that does not run."""
    names = [f"topic-{number}" for number in numbers]
    records: list[Any] = []
    for name in names:
        id = name.encode().ljust(16)
        records.append(r.TopicCreated(name, id))
        records += [r.PartitionChanged(id, index, [9], [9], 9, 0, 0) for index in range(partitions)]
    queue.harness.commit_metadata(*records)
    return names


def cost_of_request(queue: Queue, request: Any) -> int:
    queue.harness.wait(100)
    cost = lines_run(lambda: queue.say(request, 1))
    queue.settle()
    assert not queue.harness[1].answer().error_code
    return cost


# --- subscriptions ------------------------------------------------------------------------


@EACH_KIND
@pytest.mark.parametrize("epoch", [0, -1], ids=["joins", "leaves"])
@pytest.mark.parametrize("is_loaded", [False, True], ids=["running", "loaded"])
def test_a_change_of_one_member_does_not_go_through_the_subscriptions_of_all(
    heartbeat: Heartbeat, epoch: int, is_loaded: bool
) -> None:
    members = 20

    def cost(topics: int) -> int:
        """Return the work when each member subscribes to so many topics, which do not exist."""
        queue = Queue()
        names = [f"topic-{number}" for number in range(topics)]
        for number in range(members):
            queue.ask(heartbeat(f"m{number}", topics=["orders", *names[number:]]), 1)
        if is_loaded:
            queue.elect(OFFSETS_ID, 1)
        return cost_of_request(queue, heartbeat("m0", epoch, ["orders"]))

    assert cost(topics=300) - cost(topics=100) < 100 * members


@pytest.mark.parametrize("is_loaded", [False, True], ids=["running", "loaded"])
def test_a_heartbeat_matches_patterns_only_against_new_topics(is_loaded: bool) -> None:
    patterns = 20

    def cost(topics: int) -> int:
        queue = Queue()
        create_topics(queue, range(topics))
        for number in range(patterns):
            queue.ask(consumer_heartbeat(f"m{number}", subscribed_topic_regex=f"x{number}.*"), 1)
        if is_loaded:
            queue.elect(OFFSETS_ID, 1)
        create_topics(queue, range(topics, topics + 1))
        return cost_of_request(queue, consumer_heartbeat("new", subscribed_topic_regex="x0.*"))

    assert cost(topics=150) - cost(topics=50) < 100 * patterns


# --- many decisions at once ---------------------------------------------------------------


def large_group(heartbeat: Heartbeat, members: str) -> Queue:
    """Return a broker with a group whose assignment is enough work for one turn. Each character of
    `members` is a member, and all their sessions begin now."""
    queue = Queue()
    topics = create_topics(queue, range(1), partitions=2_000)
    queue.ask(heartbeat(members[0], topics=topics), 1)
    queue.harness.wait(100)
    for member in members:
        queue.ask(heartbeat(member, topics=topics), 1)
        queue.harness.wait(10)
    queue.elect(OFFSETS_ID, 1)
    queue.harness.wait(10)
    return queue


def members_of(queue: Queue) -> str:
    shard = queue.shard()
    group = shard.groups.get("g") or shard.shares.groups["g"]
    return "".join(group.members)


def wait_for_first_expiry(queue: Queue) -> None:
    members = members_of(queue)
    queue.harness.wait(SESSION_MS - 100)
    while members_of(queue) == members:
        queue.harness.wait(1)


def answered_members(queue: Queue) -> str:
    return "".join(response.member_id for response in queue.harness[1].answers())


@EACH_KIND
def test_members_that_join_a_large_group_at_once_get_a_turn_each(heartbeat: Heartbeat) -> None:
    queue = large_group(heartbeat, "a")
    for member in "bcd":
        queue.say(heartbeat(member, topics=["topic-0"]), 1)
    for member in "bcd":
        assert answered_members(queue) == member
        queue.harness.wait(1)


@EACH_KIND
def test_another_group_does_not_wait_for_all_members_of_a_large_one(heartbeat: Heartbeat) -> None:
    queue = large_group(heartbeat, "a")
    for member in "bcde":
        queue.say(heartbeat(member, topics=["topic-0"]), 1)
    queue.say(consumer_heartbeat("x", topics=["orders"], group="other"), 1)
    queue.harness.wait(10)
    assert answered_members(queue) == "bcxde"


def test_a_stall_does_not_postpone_the_waiting_decisions() -> None:
    queue = large_group(consumer_heartbeat, "a")
    broker = queue.harness[1]
    for member in "bc":
        queue.say(consumer_heartbeat(member, topics=["topic-0"]), 1)
    queue.harness.now_ms += 4_000
    broker.run(ProcessStalled(4_000))
    nonce = broker.take_messages(bus.Heartbeat)[-1].nonce
    broker.receive(COORDINATOR, bus.HeartbeatReply(broker.core.epoch, nonce, False))
    queue.say(consumer_heartbeat("x", topics=["orders"], group="other"), 1)
    queue.harness.wait(10)
    assert answered_members(queue) == "bcx"


@EACH_KIND
def test_members_of_a_large_group_do_not_all_expire_in_one_turn(heartbeat: Heartbeat) -> None:
    queue = large_group(heartbeat, "abc")
    wait_for_first_expiry(queue)
    assert "c" in members_of(queue)
    queue.harness.wait(10)
    assert members_of(queue) == ""


@EACH_KIND
def test_a_member_whose_heartbeat_waits_in_the_queue_does_not_expire(heartbeat: Heartbeat) -> None:
    queue = large_group(heartbeat, "a")
    queue.harness.wait(SESSION_MS - 13)
    for member in "bcdefa":
        queue.say(heartbeat(member, topics=["topic-0"]), 1)
    queue.harness.wait(100)
    assert answered_members(queue) == "bcdefa"
    assert members_of(queue) == "abcdef"


@EACH_KIND
def test_a_former_coordinator_makes_no_waiting_decision(heartbeat: Heartbeat) -> None:
    queue = large_group(heartbeat, "abc")
    wait_for_first_expiry(queue)
    members = members_of(queue)
    queue.say(heartbeat("d", topics=["topic-0"]), 1)
    queue.elect(OFFSETS_ID, -1)
    queue.harness.wait(10)
    assert queue.harness[1].answer().error_code == ErrorCode.NOT_COORDINATOR
    queue.elect(OFFSETS_ID, 1)
    assert members_of(queue) == members


def test_a_request_is_refused_while_too_many_decisions_wait(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(decision_queue, "WAITING_MAX", 1)
    queue = large_group(consumer_heartbeat, "a")
    for member in "bcd":
        queue.say(consumer_heartbeat(member, topics=["topic-0"]), 1)
    queue.harness.wait(10)
    errors = [response.error_code for response in queue.harness[1].answers()]
    assert errors == [ErrorCode.NONE, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.NONE]
    assert not queue.ask(consumer_heartbeat("d", topics=["topic-0"]), 1).error_code


def test_many_groups_are_deleted_in_several_turns() -> None:
    queue = Queue()
    groups = [f"group-{number}" for number in range(400)]
    for group in groups:
        queue.ask(commit(group_id=group), 9)
    queue.say(DeleteGroupsRequest(groups_names=groups), 2)
    queue.harness.wait(0)
    assert 200 <= len(queue.shard().groups) < 400
    queue.harness.wait(10)
    assert not queue.shard().groups
    results = queue.harness[1].answer().results
    assert [(result.group_id, result.error_code) for result in results] == [(g, 0) for g in groups]


# --- offsets ------------------------------------------------------------------------------


def test_the_end_of_a_transaction_does_not_go_through_all_offsets_for_each_offset() -> None:
    def cost(count: int) -> int:
        """Return the work when all offsets of the transaction were deleted meanwhile."""
        story = Story(replicates=False)
        for index in range(count):
            story >> Commit(offset=5, topic_partition=("orders", index), producer=1)
        [group] = story.shard.groups.values()
        story.shard.delete_offsets(story.turn, group, group.offsets.partitions(), None)
        return lines_run(lambda: story.shard.end_transaction(1, 2 * count, commits=False))

    assert cost(200) < 5 * cost(50)


def test_subscriptions_are_not_decoded_while_no_offset_is_old_enough_to_expire() -> None:
    def cost(topics: int) -> int:
        queue = Queue()
        queue.ask(commit(), 9)
        subscription = Subscription([f"topic-{number}" for number in range(topics)], [])
        protocol = JoinGroupRequestProtocol("range", encode_subscription(subscription))
        joined = queue.ask(join(protocols=[protocol]), 3)
        assert not queue.ask(sync(joined.member_id), 5).error_code
        return lines_run(lambda: queue.shard().expire_offsets_and_groups(queue.harness[1].turn))

    assert cost(topics=100) == cost(topics=1)


# --- the states of share groups -----------------------------------------------------------


def test_the_states_of_many_partitions_are_stored_in_several_turns() -> None:
    queue = Queue()
    topics = create_topics(queue, range(1), partitions=2_500)
    queue.say(share_heartbeat("a", topics=topics), 1)
    queue.harness.deliver()
    assert len(queue.states()) == 2_000
    queue.settle()
    assert len(queue.states()) == 2_500
    assert len(queue.shard().shares.groups["g"].states.initialized) == 2_500
