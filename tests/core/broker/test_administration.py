"""APIs with which administrators inspect a broker: log directories, producers, resources, ACLs."""

from __future__ import annotations

import pytest

from kcluster.core.metadata import records as r
from kcluster.errors import ErrorCode
from kcluster.wire.messages import alter_replica_log_dirs as alter_dirs
from kcluster.wire.messages import create_acls, delete_acls, describe_acls
from kcluster.wire.messages import describe_log_dirs as dirs
from kcluster.wire.messages import describe_producers as producers
from kcluster.wire.messages import list_config_resources as resources
from kcluster.wire.messages import list_partition_reassignments as reassignments
from kcluster.wire.messages.describe_topic_partitions import DescribeTopicPartitionsRequest
from kcluster.wire.messages.metadata import MetadataRequest
from tests.support.core.broker.harness import BrokerHarness, batch, produce, produced


@pytest.fixture
def harness() -> BrokerHarness:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    harness.deliver()
    return harness


# --- DescribeLogDirs --------------------------------------------------------------------------


@pytest.mark.parametrize("version", range(1, 6))
def test_the_log_directory_is_described_with_sizes_and_volume(
    harness: BrokerHarness, version: int
) -> None:
    harness[1].disk.capacity_bytes = 1_000_000
    harness[1].send_request(produce(b"a", b"b", acks=1), 9)
    harness[1].answers()
    harness[1].send_request(dirs.DescribeLogDirsRequest(topics=None), version)
    response = harness[1].answer()
    [result] = response.results
    [topic] = result.topics
    [part] = topic.partitions
    assert (result.error_code, result.log_dir, topic.name) == (0, "/sim", "orders")
    assert part.partition_size == harness[1].log.size_bytes > 0
    assert not part.is_future_key
    if version >= 4:
        used = harness[1].disk.used_bytes()
        assert (result.total_bytes, result.usable_bytes) == (1_000_000, 1_000_000 - used)


def test_the_lag_of_a_follower_is_how_far_it_is_behind_what_is_committed(
    harness: BrokerHarness,
) -> None:
    harness[1].send_request(produce(b"a", b"b", b"c"), 9)
    harness.deliver()
    harness.wait(50)
    follower = harness[2].replica
    follower.follower.leader_high_watermark = 8
    harness[2].send_request(dirs.DescribeLogDirsRequest(topics=None), 4)
    [result] = harness[2].answer().results
    assert result.topics[0].partitions[0].offset_lag == 5
    harness[1].answers()
    harness[1].send_request(dirs.DescribeLogDirsRequest(topics=None), 4)
    assert harness[1].answer().results[0].topics[0].partitions[0].offset_lag == 0


def test_only_the_partitions_that_are_asked_for_and_here_are_described(
    harness: BrokerHarness,
) -> None:
    request_topics = [dirs.DescribableLogDirTopic(topic="orders", partitions=[0, 9])]
    request_topics.append(dirs.DescribableLogDirTopic(topic="gone", partitions=[0]))
    harness[1].send_request(dirs.DescribeLogDirsRequest(topics=request_topics), 4)
    [result] = harness[1].answer().results
    assert [
        (t.name, [partition.partition_index for partition in t.partitions]) for t in result.topics
    ] == [("orders", [0])]


# --- AlterReplicaLogDirs ----------------------------------------------------------------------


def test_a_replica_can_be_moved_only_to_the_directory_that_it_is_in(harness: BrokerHarness) -> None:
    harness[1].send_request(dirs.DescribeLogDirsRequest(topics=None), 5)
    here = harness[1].answer().results[0].log_dir
    harness.commit_metadata(
        r.PartitionChanged(
            topic_id=harness.state.topic_id,
            partition=1,
            replicas=[2],
            isr=[2],
            leader=2,
            leader_epoch=0,
            partition_epoch=0,
        )  # type: ignore[union-attr]
    )

    def moved(path: str, *partitions: int) -> list[int]:
        topic = alter_dirs.AlterReplicaLogDirTopic(name="orders", partitions=list(partitions))
        request_dir = alter_dirs.AlterReplicaLogDir(path=path, topics=[topic])
        harness[1].send_request(alter_dirs.AlterReplicaLogDirsRequest(dirs=[request_dir]), 2)
        [result] = harness[1].answer().results
        assert result.topic_name == "orders"
        assert [part.partition_index for part in result.partitions] == list(partitions)
        return [part.error_code for part in result.partitions]

    assert moved(here, 0, 1, 2) == [
        ErrorCode.NONE,
        ErrorCode.REPLICA_NOT_AVAILABLE,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ]
    assert moved(f"{here}/elsewhere", 0) == [ErrorCode.LOG_DIR_NOT_FOUND]


# --- DescribeProducers ------------------------------------------------------------------------


def ask_producers(topic: str = "orders", partition: int = 0) -> producers.DescribeProducersRequest:
    request_topic = producers.TopicRequest(name=topic, partition_indexes=[partition])
    return producers.DescribeProducersRequest(topics=[request_topic])


def test_producers_are_described_by_their_last_batch(harness: BrokerHarness) -> None:
    for sequence in (0, 2):
        data = batch(b"x", b"y", producer_id=77, producer_epoch=3, base_sequence=sequence)
        harness[1].send_request(produce(data=data), 9)
        harness.deliver()
    assert [produced(response).error_code for response in harness[1].answers()] == [0, 0]
    for id in (1, 2):
        harness[id].send_request(ask_producers(), 0)
        [part] = harness[id].answer().topics[0].partitions
        [state] = part.active_producers
        assert (state.producer_id, state.producer_epoch, state.last_sequence) == (77, 3, 3)
        assert state.last_timestamp == 1_700_000_000_000
        assert (state.coordinator_epoch, state.current_txn_start_offset) == (-1, -1)


def test_producers_of_partitions_without_a_replica_here_are_refused(harness: BrokerHarness) -> None:
    harness[1].send_request(ask_producers("gone"), 0)
    [part] = harness[1].answer().topics[0].partitions
    assert part.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    harness[1].send_request(ask_producers("no topic"), 0)
    [part] = harness[1].answer().topics[0].partitions
    assert part.error_code == ErrorCode.INVALID_TOPIC_EXCEPTION
    harness.commit_metadata(
        r.PartitionChanged(
            topic_id=harness.state.topic_id,
            partition=1,
            replicas=[2],
            isr=[2],
            leader=2,
            leader_epoch=0,
            partition_epoch=0,
        )  # type: ignore[union-attr]
    )
    harness[1].send_request(ask_producers(partition=1), 0)
    [part] = harness[1].answer().topics[0].partitions
    assert part.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


# --- ListConfigResources ----------------------------------------------------------------------


def listed(harness: BrokerHarness, types: list[int], version: int = 1) -> object:
    harness[1].send_request(resources.ListConfigResourcesRequest(resource_types=types), version)
    response = harness[1].answer()
    listed_resources = [
        (resource.resource_type, resource.resource_name) for resource in response.config_resources
    ]
    return response.error_code or listed_resources


def test_topics_brokers_and_groups_with_settings_are_listed(harness: BrokerHarness) -> None:
    all_resources = [(2, "orders"), (4, "1"), (4, "2"), (8, "1"), (8, "2")]
    assert listed(harness, []) == all_resources
    assert listed(harness, [2]) == [(2, "orders")]
    assert listed(harness, [16, 32]) == []
    harness.commit_metadata(r.ConfigChanged(32, "g", "consumer.session.timeout.ms", "50000"))
    assert listed(harness, [16, 32]) == [(32, "g")]


def test_version_0_knows_client_metrics_only(harness: BrokerHarness) -> None:
    assert listed(harness, [], version=0) == []


def test_an_unknown_type_of_resource_is_refused(harness: BrokerHarness) -> None:
    assert listed(harness, [2, 3]) == ErrorCode.UNSUPPORTED_VERSION


# --- ListPartitionReassignments ---------------------------------------------------------------


def test_no_partition_is_being_reassigned(harness: BrokerHarness) -> None:
    request_topic = reassignments.ListPartitionReassignmentsTopics(
        name="orders", partition_indexes=[0]
    )
    for topics in (None, [], [request_topic]):
        harness[1].send_request(reassignments.ListPartitionReassignmentsRequest(topics=topics), 0)
        response = harness[1].answer()
        assert (response.error_code, response.error_message, response.topics) == (0, None, [])


# --- ACLs -------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", [1, 2, 3])
def test_acls_are_refused_as_by_a_kafka_without_an_authorizer(
    harness: BrokerHarness, version: int
) -> None:
    broker = harness[1]
    broker.send_request(describe_acls.DescribeAclsRequest(), version)
    assert broker.answer().error_code == ErrorCode.SECURITY_DISABLED
    broker.send_request(
        create_acls.CreateAclsRequest(creations=[create_acls.AclCreation()] * 2), version
    )
    assert [result.error_code for result in broker.answer().results] == [54, 54]
    broker.send_request(
        delete_acls.DeleteAclsRequest(filters=[delete_acls.DeleteAclsFilter()]), version
    )
    [result] = broker.answer().filter_results
    assert (result.error_code, result.matching_acls) == (ErrorCode.SECURITY_DISABLED, [])


# --- internal topics --------------------------------------------------------------------------

OFFSETS_ID = b"offsets-topic-id"


def test_internal_topics_are_called_internal(harness: BrokerHarness) -> None:
    harness.commit_metadata(
        r.TopicCreated("__consumer_offsets", OFFSETS_ID),
        r.PartitionChanged(
            topic_id=OFFSETS_ID,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
    )
    for request, version in (
        (MetadataRequest(topics=None), 12),
        (DescribeTopicPartitionsRequest(topics=[]), 0),
    ):
        harness[1].send_request(request, version)
        harness.wait(60)
        topics = harness[1].answer().topics
        assert {topic.name: topic.is_internal for topic in topics} == {
            "__consumer_offsets": True,
            "orders": False,
        }


def test_clients_do_not_write_to_internal_topics(harness: BrokerHarness) -> None:
    harness.commit_metadata(
        r.TopicCreated("__consumer_offsets", OFFSETS_ID),
        r.PartitionChanged(
            topic_id=OFFSETS_ID,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
    )
    for version in (9, 13):
        request = produce(b"mine")
        request.topic_data[0].name = "__consumer_offsets"
        request.topic_data[0].topic_id = OFFSETS_ID
        harness[1].send_request(request, version)
        part = produced(harness[1].answer())
        assert part.error_code == ErrorCode.INVALID_TOPIC_EXCEPTION
