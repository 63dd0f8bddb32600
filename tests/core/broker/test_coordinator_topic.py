"""A broker has a shard for each partition of a coordinator's topic that it leads."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.core.coordinators.id_partitioning import partition_of
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.core.metadata import records as r
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.records.batches import Record, build_batch
from tests.support.core.broker.groups_harness import (
    OFFSETS,
    OFFSETS_ID,
    Groups,
    commit,
    errors_of,
    fetch,
)
from tests.support.core.broker.harness import BrokerHarness, values_of


def test_an_id_is_served_by_the_shard_of_its_partition() -> None:
    harness = BrokerHarness(2)
    placement = r.GroupHashScheme.ABSOLUTE_HASH
    harness.commit_metadata(
        r.TopicCreated(OFFSETS_TOPIC, OFFSETS_ID, placement),
        *[
            r.PartitionChanged(
                topic_id=OFFSETS_ID,
                partition=index,
                replicas=[1, 2],
                isr=[1, 2],
                leader=1 + index % 2,
                leader_epoch=0,
                partition_epoch=0,
            )
            for index in range(12)
        ],
    )
    harness.deliver()
    harness.wait(1)
    groups = harness[1].core.context.groups
    assert sorted(groups.shards) == [0, 2, 4, 6, 8, 10]
    outcomes: list[Any] = []
    for number in range(40):
        id = f"group-{number}"
        partition = partition_of(id, 12, placement)
        groups.run_on_shard(
            harness[1].turn,
            id,
            lambda turn, shard: outcomes.append(shard.log.tp.partition),
            lambda turn, error: outcomes.append(error),
        )
        assert outcomes.pop() == (ErrorCode.NOT_COORDINATOR if partition % 2 else partition)


def test_all_replicas_know_the_producer_of_a_coordinators_transaction() -> None:
    groups = Groups(3)
    leader = groups.harness[1]
    error_codes: list[ErrorCode] = []
    leader.turn.now_ms, leader.turn.wall_ms = leader.clock()
    groups.shard().append(
        leader.turn,
        [Record(b"value", b"\0\x63", timestamp=5)],
        lambda turn, error: error_codes.append(error),
        ProducerIdAndEpoch(7, 3),
    )
    leader.run()
    groups.settle()
    assert error_codes == [ErrorCode.NONE]
    last_batches = [
        groups.harness[id].core.replicas[OFFSETS].log.producers.last_batches() for id in (1, 2, 3)
    ]
    assert last_batches == [{7: (3, [(0, 0, 0, 0, 5)])}] * 3


@pytest.mark.parametrize("next_leader", [1, 2])
def test_the_log_of_an_earlier_leader_epoch_appends_and_confirms_nothing(next_leader: int) -> None:
    """INV-13, REP-7. Other records may have taken the offsets of that epoch."""
    groups = Groups(2)
    groups.ask(commit(), 9)
    old_log = groups.shard().log
    groups.lead(next_leader)
    turn = groups.harness[1].turn
    with pytest.raises(ApiError, match="NOT_LEADER_OR_FOLLOWER"):
        old_log.append(turn, build_batch([Record(b"value", b"key")]))
    error_codes: list[ErrorCode] = []
    old_log.when_committed(turn, 1, lambda _, error: error_codes.append(error))
    assert error_codes == [ErrorCode.NOT_LEADER_OR_FOLLOWER]


def test_a_coordinators_batch_is_pushed_to_a_follower_once() -> None:
    groups = Groups(2)
    for offset in (5, 6):
        groups.say(commit(offset=offset), 9)
    pushed = [b"".join(payload) for _, _, _, payload in groups.harness.wires]
    assert [[record.offset for record in values_of(data)] for data in pushed] == [[0], [1]]


def test_a_coordinator_writes_no_batch_above_the_size_limit_of_its_topic() -> None:
    groups = Groups(message_max_bytes="500")
    request = commit()
    request.topics[0].partitions[0].committed_metadata = "m" * 500
    assert errors_of(groups.ask(request, 9))
    assert groups.offset() == -1


def test_nobody_coordinates_an_id_while_the_topic_has_no_partitions_yet() -> None:
    """INV-21. A broker may apply the records of a new topic in several turns."""
    harness = BrokerHarness()
    harness.commit_metadata(r.TopicCreated(OFFSETS_TOPIC, OFFSETS_ID))
    harness[1].send_request(fetch(9), 9)
    assert errors_of(harness[1].answer()) == {ErrorCode.NOT_COORDINATOR}
