"""Error codes that depend on the version of a request, as in Kafka 4.3.

Old clients do not know newer error codes, and could stop or wait in vain. So Kafka sends them older
codes. `test_group_apis.py` has the tests for groups.
"""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.core.broker.apis import describe_topic_partitions, metadata
from kcluster.core.metadata import records as r
from kcluster.errors import ErrorCode
from kcluster.wire.apis import APIS
from kcluster.wire.messages.describe_topic_partitions import (
    DescribeTopicPartitionsRequest,
    TopicRequest,
)
from kcluster.wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from kcluster.wire.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from tests.support.core.broker.apis.fake_broker import FakeBroker, ask, image, led
from tests.support.core.broker.harness import (
    TOPIC_ID,
    TP,
    BrokerHarness,
    fetch,
    fetched,
    produce,
    produced,
)


def versions(key: int) -> range:
    served = APIS[key].versions
    return range(served.low, served.high + 1)


def alone(**configs: str) -> BrokerHarness:
    harness = BrokerHarness(1)
    harness.create([1], **configs)
    return harness


def list_offsets(timestamp: int) -> ListOffsetsRequest:
    partition = ListOffsetsPartition(timestamp=timestamp)
    return ListOffsetsRequest(topics=[ListOffsetsTopic(name=TP.topic, partitions=[partition])])


def test_older_clients_get_not_leader_instead_of_a_storage_error() -> None:
    """kafka-python 2.0 uses Fetch version 4, and waits forever after KAFKA_STORAGE_ERROR."""
    harness = alone()
    harness[1].log.mark_failed("the disk is gone")
    harness[1].replica.offline = "the disk is gone"
    for version in versions(1):
        request = fetch(0)
        request.topics[0].topic_id = TOPIC_ID
        harness[1].send_request(request, version)
        old = version < 6
        expected = ErrorCode.NOT_LEADER_OR_FOLLOWER if old else ErrorCode.KAFKA_STORAGE_ERROR
        assert fetched(harness[1].answer()).error_code == expected, version
    for version in versions(0)[3:]:
        request = produce(b"a")
        request.topic_data[0].topic_id = TOPIC_ID
        harness[1].send_request(request, version)
        assert produced(harness[1].answer()).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    for version in versions(2):
        harness[1].send_request(list_offsets(-1), version)
        [part] = harness[1].answer().topics[0].partitions
        assert part.error_code == ErrorCode.KAFKA_STORAGE_ERROR


def test_older_clients_get_leader_not_available_instead_of_offset_not_available(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    harness = alone()
    leader = type(harness[1].replica.leader)
    monkeypatch.setattr(leader, "is_high_watermark_known", property(lambda self: False))
    for version in versions(2):
        harness[1].send_request(list_offsets(-1), version)
        [part] = harness[1].answer().topics[0].partitions
        old = version < 5
        expected = ErrorCode.LEADER_NOT_AVAILABLE if old else ErrorCode.OFFSET_NOT_AVAILABLE
        assert part.error_code == expected, version


def test_metadata_version_0_leaves_out_replicas_that_are_not_running() -> None:
    broker = FakeBroker(image=image(led(0, 1, isr=[1, 2]), r.BrokerFenced(3, 13)))
    for version in versions(3):
        request = MetadataRequest(topics=[MetadataRequestTopic(name="orders")])
        part = ask(metadata, broker, request, version).topics[0].partitions[0]
        if version == 0:
            assert part.error_code == ErrorCode.REPLICA_NOT_AVAILABLE
            assert (part.replica_nodes, part.isr_nodes) == ([1, 2], [1, 2])
        else:
            assert part.error_code == ErrorCode.NONE
            assert (part.replica_nodes, part.isr_nodes) == ([1, 2, 3], [1, 2])


def test_a_partition_without_leader_is_no_error_when_it_is_described() -> None:
    broker = FakeBroker(image=image(led(0, -1)))
    request = DescribeTopicPartitionsRequest(topics=[TopicRequest(name="orders")])
    part: Any = ask(describe_topic_partitions, broker, request, 0).topics[0].partitions[0]
    assert (part.leader_id, part.error_code) == (-1, ErrorCode.NONE)


@pytest.mark.parametrize(
    ("epoch", "expected_end"),
    [(0, (0, 7)), (2, (2, 7)), (3, (3, 9)), (4, (3, 9)), (5, (5, 9)), (6, (-1, -1))],
)
def test_the_end_of_an_epoch_is_the_same_as_in_kafka(
    epoch: int, expected_end: tuple[int, int]
) -> None:
    """The log begins at 7 with epoch 3, and epoch 5 has no records yet. A consumer that read the
    last record of epoch 2 before it was deleted continues at 7."""
    harness = alone()
    epochs = harness[1].log.epochs
    epochs.epochs[:] = [3, 5]
    epochs.starts[:] = [7, 9]
    harness[1].log.log_end_offset = 9
    partition = OffsetForLeaderPartition(leader_epoch=epoch)
    topic = OffsetForLeaderTopic(topic=TP.topic, partitions=[partition])
    for version in versions(23):
        harness[1].send_request(OffsetForLeaderEpochRequest(topics=[topic]), version)
        [part] = harness[1].answer().topics[0].partitions
        assert (part.leader_epoch, part.end_offset) == expected_end
