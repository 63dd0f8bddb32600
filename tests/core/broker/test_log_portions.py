"""A broker trims, truncates and flushes many logs in portions (INV-21), at a cost that grows only
linearly with their number."""

from __future__ import annotations

from collections.abc import Callable
from unittest import mock

import pytest

from kcluster.core.broker.log_portions import PORTION_MIN, PORTIONS
from kcluster.core.log import checkpoints as files
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import TOPIC_RESOURCE
from kcluster.core.traces import LogReset
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from tests.support.core.broker.stage import TOPIC_ID, Member, Stage
from tests.support.core.broker.trimming import trim, trimmed
from tests.support.core.broker.wide_topic import empty_wide_stage, wide_stage, write_to_all

MANY = PORTIONS * PORTION_MIN


def ask_to_trim_all(leader: Member) -> None:
    partitions = [
        DeleteRecordsPartition(partition_index=tp.partition, offset=1)
        for tp in leader.core.replicas
    ]
    topics = [DeleteRecordsTopic(name="orders", partitions=partitions)]
    leader.asks(DeleteRecordsRequest(topics=topics, timeout_ms=30_000), 2)


def error_codes(leader: Member) -> list[int]:
    return [part.error_code for part in leader.answer().topics[0].partitions]


def trimmed_logs(member: Member) -> int:
    return sum(replica.log.log_start_offset > 0 for replica in member.core.replicas.values())


def trim_all(stage: Stage) -> None:
    ask_to_trim_all(stage[1])
    stage.wait(1000)
    assert set(error_codes(stage[1])) == {ErrorCode.NONE}
    assert trimmed_logs(stage[2]) == len(stage[2].core.replicas)


def distrust_logs(follower: Member) -> None:
    """Let the follower find that its files are old, and open its streams again."""
    follower.core.parts.replica_set.distrust_old_logs(follower.turn, has_old_files=True)
    for replica in follower.core.replicas.values():
        follower.core.parts.incoming._reopen(replica, follower.turn)
    follower.run()


def copy_all_again(stage: Stage) -> None:
    distrust_logs(stage[2])
    stage.deliver()  # Each `Diverge` message arrives in a turn of its own.
    stage.wait(1000)
    replicas = stage[2].core.replicas.values()
    assert len(stage[2].traced(LogReset)) == len(replicas)
    assert {replica.log.log_end_offset for replica in replicas} == {1}


@pytest.mark.parametrize("partitions", [MANY, 4 * MANY])
@pytest.mark.parametrize("change", [trim_all, copy_all_again])
def test_more_logs_do_not_make_a_broker_encode_its_checkpoints_more_often(
    change: Callable[[Stage], None], partitions: int
) -> None:
    stage = wide_stage(brokers=2, partitions=partitions)
    with mock.patch.object(files, "format_offsets", wraps=files.format_offsets) as encode:
        change(stage)
    # A portion of trims writes one file on each broker, and one of truncations writes two files.
    assert PORTIONS <= encode.call_count <= 2 * (PORTIONS + 1)


def test_a_turn_trims_one_portion_and_the_response_waits_for_all() -> None:
    stage = wide_stage(brokers=1, partitions=MANY)
    ask_to_trim_all(stage[1])
    assert trimmed_logs(stage[1]) == PORTION_MIN
    assert not stage[1].answers()
    stage.wait(1000)
    assert error_codes(stage[1]) == [ErrorCode.NONE] * MANY
    stage[1].disk.lose_power()
    assert trimmed_logs(stage.restart(1, "lossy")) == MANY


def test_a_waiting_trim_is_not_lost_to_a_later_one_with_a_lower_offset() -> None:
    stage = wide_stage(brokers=1, partitions=MANY)
    stage[1].asks(trim(0), 2)  # The pause begins.
    stage[1].asks(trim(1), 2)
    stage[1].asks(trim(0), 2)
    stage.wait(1000)
    assert [trimmed(response) for response in stage[1].answers()] == [(0, 0), (0, 1), (0, 1)]


def test_a_log_that_is_deleted_while_its_trim_waits_gets_no_new_files() -> None:
    stage = wide_stage(brokers=1, partitions=MANY)
    ask_to_trim_all(stage[1])
    stage.dictate(r.TopicDeleted(TOPIC_ID))
    stage.wait(1000)
    assert error_codes(stage[1]).count(ErrorCode.NOT_LEADER_OR_FOLLOWER) == MANY - PORTION_MIN
    assert not [path for path in stage[1].disk.files if path.startswith("orders")]


def test_a_follower_does_not_repeat_its_open_while_the_truncation_waits() -> None:
    """The leader would refuse it, and the truncation would be outdated before its turn came."""
    stage = wide_stage(brokers=2, partitions=MANY)
    distrust_logs(stage[2])
    stage.deliver()
    stage.now_ms += 1000
    stage[2].core.parts.incoming.retry_opens(stage[2].turn)
    stage[2].run()
    assert not stage.waiting(bus.Open)


def flushed_logs(member: Member) -> int:
    return sum(replica.log.flushed_end > 0 for replica in member.core.replicas.values())


def test_the_first_records_of_many_logs_are_acknowledged_at_once_and_flushed_in_portions() -> None:
    stage = empty_wide_stage(brokers=1, partitions=MANY)
    write_to_all(stage)
    assert flushed_logs(stage[1]) == PORTION_MIN
    stage.wait(1000)
    assert flushed_logs(stage[1]) == MANY


def test_a_flush_that_the_topic_demands_does_not_wait_for_a_portion() -> None:
    stage = empty_wide_stage(brokers=1, partitions=MANY)
    stage.dictate(r.ConfigChanged(TOPIC_RESOURCE, "orders", "flush.messages", "1"))
    write_to_all(stage)
    assert flushed_logs(stage[1]) == MANY


def test_a_log_that_is_deleted_while_its_first_flush_waits_gets_no_new_files() -> None:
    stage = empty_wide_stage(brokers=1, partitions=MANY)
    write_to_all(stage)
    stage.dictate(r.TopicDeleted(TOPIC_ID))
    stage.wait(1000)
    assert not [path for path in stage[1].disk.files if path.startswith("orders")]
