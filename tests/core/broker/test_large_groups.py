"""Large groups, and large numbers of groups, do not hold up their broker (INV-21).

The tests count lines of Python or the work of a turn, because the time depends on the machine.
`tests/measure/group_turns.py` measures the time.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from kcluster.core.metadata import records as r
from kcluster.wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kcluster.wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from tests.support.core.broker.shares.stage import Queue
from tests.support.line_count import lines_run

Heartbeat = Callable[..., Any]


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
    queue.stage.dictate(*records)
    return names


def cost_of_request(queue: Queue, request: Any) -> int:
    queue.stage.wait(100)
    cost = lines_run(lambda: queue.say(request, 1))
    queue.settle()
    assert not queue.stage[1].answer().error_code
    return cost


# --- subscriptions ------------------------------------------------------------------------


@EACH_KIND
@pytest.mark.parametrize("epoch", [0, -1], ids=["joins", "leaves"])
def test_a_change_of_one_member_does_not_go_through_the_subscriptions_of_all(
    heartbeat: Heartbeat, epoch: int
) -> None:
    members = 20

    def cost(topics: int) -> int:
        """Return the work when each member subscribes to so many topics, which do not exist."""
        queue = Queue()
        names = [f"topic-{number}" for number in range(topics)]
        for number in range(members):
            queue.ask(heartbeat(f"m{number}", topics=["orders", *names[number:]]), 1)
        return cost_of_request(queue, heartbeat("m0", epoch, ["orders"]))

    assert cost(topics=300) - cost(topics=100) < 200 * members
