"""The work of an assignor grows about linearly with the size of its group.

The tests count lines of Python, because the time depends on the machine.
"""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TopicId
from kcluster.core.coordinators.groups.consumer.assignors import RANGE, UNIFORM
from kcluster.core.coordinators.groups.share import assignor as share_assignor
from kcluster.core.coordinators.groups.streams.assignor import assign_tasks
from tests.support.core.coordinators.groups.assigning import (
    SubscribedMember,
    assign_partitions,
    assign_share_partitions,
)
from tests.support.line_count import lines_run


def topic_ids(count: int) -> list[TopicId]:
    return [TopicId(number.to_bytes(16)) for number in range(count)]


def cost_of_joining(*, members: int, topics: int, partitions_per_topic: int) -> int:
    """Return the work of the uniform assignor when one member has all partitions, and the others
    join with one more topic."""
    extra, *shared = topic_ids(topics + 1)
    counts = {extra: 1} | dict.fromkeys(shared, partitions_per_topic)
    had = frozenset((topic, index) for topic in shared for index in range(partitions_per_topic))
    specs = {"first": SubscribedMember(frozenset(shared), None, had)}
    for number in range(1, members):
        specs[f"m{number}"] = SubscribedMember(frozenset(counts), None, frozenset())
    return lines_run(lambda: assign_partitions(UNIFORM, specs, counts))


def test_uniform_does_not_scan_the_partitions_for_each_move() -> None:
    small = cost_of_joining(members=2, topics=1, partitions_per_topic=200)
    large = cost_of_joining(members=2, topics=1, partitions_per_topic=800)
    assert large < 5 * small


def test_uniform_does_not_scan_the_partitions_for_each_topic() -> None:
    small = cost_of_joining(members=4, topics=100, partitions_per_topic=2)
    large = cost_of_joining(members=4, topics=400, partitions_per_topic=2)
    assert large < 5 * small


@pytest.mark.parametrize("assignor", [RANGE, share_assignor.SIMPLE])
def test_members_cost_nothing_for_topics_that_they_do_not_subscribe_to(assignor: str) -> None:
    topics = topic_ids(400)

    def cost(members: int) -> int:
        """Return the work for members that divide the topics among themselves."""
        subscriptions = {f"m{n}": frozenset(topics[n::members]) for n in range(members)}
        if assignor == share_assignor.SIMPLE:
            partitions = [(topic, 0) for topic in topics]
            return lines_run(lambda: assign_share_partitions(subscriptions, partitions))
        specs = {id: SubscribedMember(ids, None, frozenset()) for id, ids in subscriptions.items()}
        return lines_run(lambda: assign_partitions(assignor, specs, dict.fromkeys(topics, 1)))

    assert cost(members=40) < 1.2 * cost(members=4)


def test_sticky_does_not_check_each_holder_for_each_copy_of_a_task() -> None:
    processes = {f"m{n}": f"p{n}" for n in range(60)}
    on_disk = {("0", partition): 1 for partition in range(120)}

    def cost(standby_replicas: int) -> int:
        """Return the work when each member has the state of each task on its disk."""
        return lines_run(
            lambda: assign_tasks(
                processes=processes,
                previous={},
                tasks={"0": len(on_disk)},
                stateful={"0"},
                standby_replicas=standby_replicas,
                offsets=dict.fromkeys(processes, on_disk),
            )
        )

    further_copies = 2 * len(on_disk)
    assert cost(standby_replicas=2) - cost(standby_replicas=0) < further_copies * len(processes)
