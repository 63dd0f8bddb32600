"""FindCoordinator returns the coordinator of a group, and creates `__consumer_offsets`."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from kcluster.basics.process_ids import COORDINATOR
from kcluster.config import BROKER_SETTINGS, TOPIC_SETTINGS
from kcluster.core.metadata import records as r
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import decode, encode
from kcluster.wire.messages.create_topics import (
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest
from kcluster.wire.messages.heartbeat import HeartbeatRequest
from tests.support.core.broker.groups_harness import OFFSETS_ID, Groups, versions
from tests.support.core.broker.harness import BrokerHarness


@pytest.mark.parametrize("version", versions(10))
def test_a_groups_coordinator_leads_its_partition(version: int) -> None:
    groups = Groups(3, leader=2)
    request = FindCoordinatorRequest(key="g", coordinator_keys=["g", "h"])
    if version < 4:
        request.coordinator_keys = []
    else:
        request.key = ""
    response = groups.ask(request, version)
    coordinators = [response] if version < 4 else response.coordinators
    assert [
        (coordinator.error_code, coordinator.node_id, coordinator.port)
        for coordinator in coordinators
    ] == [(0, 2, 9092)] * (1 if version < 4 else 2)
    if version >= 4:
        assert [coordinator.key for coordinator in coordinators] == ["g", "h"]


def test_a_type_of_coordinator_that_is_not_known_is_refused() -> None:
    response = Groups().ask(FindCoordinatorRequest(key_type=2, coordinator_keys=["g"]), 6)
    [coordinator] = response.coordinators
    assert coordinator.error_code == ErrorCode.INVALID_REQUEST


def test_the_segments_of_the_offsets_topic_may_be_what_those_of_any_topic_may_be() -> None:
    """Otherwise the controller would refuse to create the topic."""
    assert BROKER_SETTINGS["offsets.topic.segment.bytes"].low == TOPIC_SETTINGS["segment.bytes"].low


def test_the_first_request_creates_the_topic_and_waits_for_its_leaders() -> None:
    harness = BrokerHarness(2)
    broker = harness[1]
    broker.send_request(FindCoordinatorRequest(key="g"), 3, 1, 1)
    broker.send_request(FindCoordinatorRequest(coordinator_keys=["g"]), 4, 2, 2)
    assert broker.answers() == []
    [forward] = broker.take_messages(bus.Forward)
    [body] = harness.payloads[-1]
    created = decode(CreateTopicsRequest, body, forward.api_version)
    [topic] = created.topics
    assert (topic.name, topic.num_partitions, topic.replication_factor) == (OFFSETS_TOPIC, 12, 2)
    configs = {config.name: config.value for config in topic.configs}
    # Compaction keeps the last record of each offset, however old it is.
    assert configs["cleanup.policy"] == "compact"
    response = CreateTopicsResponse(topics=[CreatableTopicResult(name=OFFSETS_TOPIC)])
    broker.receive(
        COORDINATOR,
        bus.Forwarded(forward.correlation),
        encode(response, forward.api_version),
    )
    harness.commit_metadata(
        r.TopicCreated(OFFSETS_TOPIC, OFFSETS_ID),
        *[
            r.PartitionChanged(
                topic_id=OFFSETS_ID,
                partition=index,
                replicas=[2],
                isr=[2],
                leader=2,
                leader_epoch=0,
                partition_epoch=0,
            )
            for index in range(12)
        ],
    )
    first, second = broker.answers()
    assert (first.error_code, first.node_id) == (0, 2)
    assert [coordinator.node_id for coordinator in second.coordinators] == [2]


@pytest.mark.parametrize(
    ("placement", "partition"),
    [(r.GroupHashScheme.ABSOLUTE_HASH, 2), (r.GroupHashScheme.MASKED_HASH, 6)],
)
def test_a_group_is_found_and_served_where_its_topic_places_it(
    placement: r.GroupHashScheme, partition: int
) -> None:
    """Broker 1 leads only the partition that `new-group` belongs to by this rule."""
    harness = BrokerHarness(2)
    leaders = [1 if index == partition else 2 for index in range(12)]
    harness.commit_metadata(
        r.TopicCreated(OFFSETS_TOPIC, OFFSETS_ID, placement),
        *[
            r.PartitionChanged(
                topic_id=OFFSETS_ID,
                partition=index,
                replicas=[leader],
                isr=[leader],
                leader=leader,
                leader_epoch=0,
                partition_epoch=0,
            )
            for index, leader in enumerate(leaders)
        ],
    )
    harness.wait(1)
    harness[2].send_request(FindCoordinatorRequest(key="new-group"), 3)
    harness.deliver()
    assert harness[2].answer().node_id == 1
    responses = []
    for broker in (1, 2):
        harness[broker].send_request(HeartbeatRequest(group_id="new-group", member_id="m"), 4)
        responses.append(harness[broker].answer().error_code)
    assert responses == [ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.NOT_COORDINATOR]


def test_brokers_that_are_down_count_for_the_replication_factor_of_the_topic() -> None:
    """The topic is created once, and its replication factor is not raised later (seed 1701572)."""
    harness = BrokerHarness(3)
    harness.commit_metadata(r.BrokerFenced(3, harness[3].core.epoch))
    harness[1].send_request(FindCoordinatorRequest(key="g"), 3)
    [forward] = harness[1].take_messages(bus.Forward)
    [topic] = decode(CreateTopicsRequest, harness.payloads[-1][0], forward.api_version).topics
    assert topic.replication_factor == 3


def test_a_failed_creation_of_the_topic_is_reported_and_repeated() -> None:
    harness = BrokerHarness(1)
    broker = harness[1]
    broker.send_request(FindCoordinatorRequest(key="g"), 3)
    [forward] = broker.take_messages(bus.Forward)
    result = CreatableTopicResult(
        name=OFFSETS_TOPIC, error_code=ErrorCode.POLICY_VIOLATION, error_message="too many"
    )
    broker.receive(
        COORDINATOR,
        bus.Forwarded(forward.correlation),
        encode(CreateTopicsResponse(topics=[result]), forward.api_version),
    )
    harness.wait(2_500)
    response = broker.answer()
    assert (response.error_code, response.node_id) == (ErrorCode.COORDINATOR_NOT_AVAILABLE, -1)
    assert "too many" in response.error_message
    broker.send_request(FindCoordinatorRequest(key="g"), 3)
    assert len(broker.take_messages(bus.Forward)) == 1


def test_a_creation_of_the_topic_that_has_timed_out_is_repeated() -> None:
    broker = BrokerHarness(1)[1]
    broker.send_request(FindCoordinatorRequest(key="g"), 3)
    [forward] = broker.take_messages(bus.Forward)
    broker.receive(COORDINATOR, bus.Forwarded(forward.correlation, ErrorCode.REQUEST_TIMED_OUT))
    broker.send_request(FindCoordinatorRequest(key="g"), 3, connection=2)
    assert len(broker.take_messages(bus.Forward)) == 1


@pytest.mark.parametrize("version", versions(10)[1:])
def test_the_first_transactional_producer_creates_the_topic_of_its_coordinator(
    version: int,
) -> None:
    harness = BrokerHarness(2)
    request = FindCoordinatorRequest(key_type=1)
    if version < 4:
        request.key = "pay"
    else:
        request.coordinator_keys = ["pay"]
    harness[1].send_request(request, version)
    [forward] = harness[1].take_messages(bus.Forward)
    [topic] = decode(CreateTopicsRequest, harness.payloads[-1][0], forward.api_version).topics
    assert (topic.name, topic.num_partitions, topic.replication_factor) == (
        TRANSACTIONS_TOPIC,
        12,
        2,
    )
    assert {config.name: config.value for config in topic.configs} == {
        "cleanup.policy": "compact",
        "compression.type": "producer",
        "min.insync.replicas": "2",
        "segment.bytes": "8388608",
        "unclean.leader.election.enable": "false",
    }
    harness.commit_metadata(
        r.TopicCreated(TRANSACTIONS_TOPIC, OFFSETS_ID),
        *[
            r.PartitionChanged(
                topic_id=OFFSETS_ID,
                partition=index,
                replicas=[2],
                isr=[2],
                leader=2,
                leader_epoch=0,
                partition_epoch=0,
            )
            for index in range(12)
        ],
    )
    response = harness[1].answer()
    [coordinator] = [response] if version < 4 else response.coordinators
    assert (coordinator.error_code, coordinator.node_id) == (0, 2)
