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
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness, Member
from tests.support.core.broker.trimming import trim, trimmed
from tests.support.core.broker.wide_topic import empty_wide_harness, wide_harness, write_to_all

MANY = PORTIONS * PORTION_MIN


def ask_to_trim_all(leader: Member) -> None:
    partitions = [
        DeleteRecordsPartition(partition_index=tp.partition, offset=1)
        for tp in leader.core.replicas
    ]
    topics = [DeleteRecordsTopic(name="orders", partitions=partitions)]
    leader.send_request(DeleteRecordsRequest(topics=topics, timeout_ms=30_000), 2)


def error_codes(leader: Member) -> list[int]:
    return [part.error_code for part in leader.answer().topics[0].partitions]


def trimmed_logs(member: Member) -> int:
    return sum(replica.log.log_start_offset > 0 for replica in member.core.replicas.values())


def trim_all(harness: BrokerHarness) -> None:
    ask_to_trim_all(harness[1])
    harness.wait(1000)
    assert set(error_codes(harness[1])) == {ErrorCode.NONE}
    assert trimmed_logs(harness[2]) == len(harness[2].core.replicas)


def distrust_logs(follower: Member) -> None:
    """Let the follower find that its files are old, and open its streams again."""
    follower.core.parts.replica_set.distrust_old_logs(follower.turn, has_old_files=True)
    for replica in follower.core.replicas.values():
        follower.core.parts.incoming._reopen(replica, follower.turn)
    follower.run()


def copy_all_again(harness: BrokerHarness) -> None:
    distrust_logs(harness[2])
    harness.deliver()  # Each `Diverge` message arrives in a turn of its own.
    harness.wait(1000)
    replicas = harness[2].core.replicas.values()
    assert len(harness[2].traced(LogReset)) == len(replicas)
    assert {replica.log.log_end_offset for replica in replicas} == {1}


@pytest.mark.parametrize("partitions", [MANY, 4 * MANY])
@pytest.mark.parametrize("change", [trim_all, copy_all_again])
def test_more_logs_do_not_make_a_broker_encode_its_checkpoints_more_often(
    change: Callable[[BrokerHarness], None], partitions: int
) -> None:
    harness = wide_harness(brokers=2, partitions=partitions)
    with mock.patch.object(files, "format_offsets", wraps=files.format_offsets) as encode:
        change(harness)
    # A portion of trims writes one file on each broker, and one of truncations writes two files.
    assert PORTIONS <= encode.call_count <= 2 * (PORTIONS + 1)


def test_a_turn_trims_one_portion_and_the_response_waits_for_all() -> None:
    harness = wide_harness(brokers=1, partitions=MANY)
    ask_to_trim_all(harness[1])
    assert trimmed_logs(harness[1]) == PORTION_MIN
    assert not harness[1].answers()
    harness.wait(1000)
    assert error_codes(harness[1]) == [ErrorCode.NONE] * MANY
    harness[1].disk.lose_power()
    assert trimmed_logs(harness.restart(1, "lossy")) == MANY


def test_a_waiting_trim_is_not_lost_to_a_later_one_with_a_lower_offset() -> None:
    harness = wide_harness(brokers=1, partitions=MANY)
    harness[1].send_request(trim(0), 2)  # The pause begins.
    harness[1].send_request(trim(1), 2)
    harness[1].send_request(trim(0), 2)
    harness.wait(1000)
    assert [trimmed(response) for response in harness[1].answers()] == [(0, 0), (0, 1), (0, 1)]


def test_a_log_that_is_deleted_while_its_trim_waits_gets_no_new_files() -> None:
    harness = wide_harness(brokers=1, partitions=MANY)
    ask_to_trim_all(harness[1])
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    harness.wait(1000)
    assert error_codes(harness[1]).count(ErrorCode.NOT_LEADER_OR_FOLLOWER) == MANY - PORTION_MIN
    assert not [path for path in harness[1].disk.files if path.startswith("orders")]


def test_a_follower_does_not_repeat_its_open_while_the_truncation_waits() -> None:
    """The leader would refuse it, and the truncation would be outdated before its turn came."""
    harness = wide_harness(brokers=2, partitions=MANY)
    distrust_logs(harness[2])
    harness.deliver()
    harness.now_ms += 1000
    harness[2].core.parts.incoming.retry_opens(harness[2].turn)
    harness[2].run()
    assert not harness.waiting(bus.Open)


def flushed_logs(member: Member) -> int:
    return sum(replica.log.flushed_end > 0 for replica in member.core.replicas.values())


def test_the_first_records_of_many_logs_are_acknowledged_at_once_and_flushed_in_portions() -> None:
    harness = empty_wide_harness(brokers=1, partitions=MANY)
    write_to_all(harness)
    assert flushed_logs(harness[1]) == PORTION_MIN
    harness.wait(1000)
    assert flushed_logs(harness[1]) == MANY


def test_a_flush_that_the_topic_demands_does_not_wait_for_a_portion() -> None:
    harness = empty_wide_harness(brokers=1, partitions=MANY)
    harness.commit_metadata(r.ConfigChanged(TOPIC_RESOURCE, "orders", "flush.messages", "1"))
    write_to_all(harness)
    assert flushed_logs(harness[1]) == MANY


def test_a_log_that_is_deleted_while_its_first_flush_waits_gets_no_new_files() -> None:
    harness = empty_wide_harness(brokers=1, partitions=MANY)
    write_to_all(harness)
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    harness.wait(1000)
    assert not [path for path in harness[1].disk.files if path.startswith("orders")]
