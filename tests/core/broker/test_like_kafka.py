"""The responses that `--like-kafka` changes (docs/reference/kafka-apis.md), with and without it."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.partitions import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.core.metadata import records as r
from kcluster.core.metadata.features import SHARE_VERSION
from kcluster.core.metadata.image import BROKER_RESOURCE, TOPIC_RESOURCE
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import decode, encode
from kcluster.wire.messages.create_topics import (
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from kcluster.wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest
from kcluster.wire.messages.init_producer_id import InitProducerIdRequest
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from kcluster.wire.messages.share_group_describe import ShareGroupDescribeRequest
from tests.support.core.broker import groups_harness
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness, batch, produce, produced
from tests.support.core.broker.shares.harness import Queue
from tests.support.core.broker.transactions_harness import (
    Transactions,
    add,
    end,
    errors,
    initialize,
)
from tests.support.core.log.harness import forged

LOADING = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
BUSY = ErrorCode.CONCURRENT_TRANSACTIONS
UNKNOWN = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
ORDERS = MetadataRequest(topics=[MetadataRequestTopic(name="orders")])


@pytest.fixture(params=[{}, {"like_kafka": "4.3"}], ids=["plain", "like-kafka"])
def like(request: pytest.FixtureRequest) -> Any:
    """The settings of the brokers; empty without the option."""
    return request.param


def create(harness: BrokerHarness, error: ErrorCode = ErrorCode.NONE) -> str:
    """Play the controller for the topic that broker 1 wants to create. Returns its name."""
    [forward] = harness[1].take_messages(bus.Forward)
    [topic] = decode(CreateTopicsRequest, harness.payloads[-1][0], forward.api_version).topics
    if not error:
        partition = r.PartitionChanged(
            topic_id=TOPIC_ID,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
        harness.commit_metadata(r.TopicCreated(topic.name, TOPIC_ID), partition)
    response = CreateTopicsResponse(topics=[CreatableTopicResult(topic.name, error_code=error)])
    body = encode(response, forward.api_version)
    harness[1].receive(COORDINATOR, bus.Forwarded(forward.correlation), body)
    return topic.name


def started(brokers: int, like_kafka: dict[str, str]) -> tuple[Transactions, ProducerIdAndEpoch]:
    """A producer without a transaction, whose coordinator is broker 1."""
    transactions = Transactions(brokers, **like_kafka)
    transactions.ask(initialize(), 5)  # The broker gets its first block of producer ids.
    initialized = transactions.ask(initialize(), 5)
    assert not initialized.error_code
    return transactions, ProducerIdAndEpoch(initialized.producer_id, initialized.producer_epoch)


def test_a_topic_that_metadata_creates_is_unknown_in_the_first_response(like: Any) -> None:
    harness = BrokerHarness(**like)
    harness[1].send_request(ORDERS, 12)
    assert create(harness) == "orders"
    assert harness[1].answer().topics[0].error_code == (UNKNOWN if like else 0)
    harness[1].send_request(ORDERS, 12)
    assert len(harness[1].answer().topics[0].partitions) == 1


def test_a_deleted_topic_is_unknown_before_it_is_created_again(like: Any) -> None:
    harness = BrokerHarness(**like)
    harness.commit_metadata(r.TopicCreated("orders", bytes(range(1, 17))))
    harness.commit_metadata(r.TopicDeleted(bytes(range(1, 17))))
    harness[1].send_request(ORDERS, 12)
    assert create(harness) == "orders"
    assert harness[1].answer().topics[0].error_code == (UNKNOWN if like else 0)


def test_metadata_does_not_say_why_a_topic_was_not_created(like: Any) -> None:
    harness = BrokerHarness(**like)
    error = ErrorCode.INVALID_REPLICATION_FACTOR
    harness[1].send_request(ORDERS, 12)
    create(harness, error)
    assert harness[1].answer().topics[0].error_code == (UNKNOWN if like else error)


@pytest.mark.parametrize(("key_type", "topic"), [(0, OFFSETS_TOPIC), (1, TRANSACTIONS_TOPIC)])
def test_the_first_find_coordinator_finds_none(like: Any, key_type: int, topic: str) -> None:
    harness = BrokerHarness(**like)
    request = FindCoordinatorRequest(key="g", key_type=key_type)
    harness[1].send_request(request, 3)
    assert create(harness) == topic
    assert harness[1].answer().error_code == (ErrorCode.COORDINATOR_NOT_AVAILABLE if like else 0)
    harness[1].send_request(request, 3)
    assert harness[1].answer().node_id == 1


def test_a_group_coordinator_refuses_requests_while_it_loads(like: Any) -> None:
    groups = groups_harness.Groups(2, leader=2, **like)
    groups.state(1, groups.epoch)
    assert groups.ask(groups_harness.fetch(9), 9).groups[0].error_code == (LOADING if like else 0)
    groups.settle()
    assert groups.offset() == -1


def test_a_transaction_coordinator_refuses_requests_while_it_loads(like: Any) -> None:
    transactions, producer = started(2, like)
    transactions.settle = lambda: None  # type: ignore[method-assign]
    transactions.coordinate(2)
    del transactions.settle
    assert errors(transactions.ask(add(producer, 0), 3, to=2)) == [LOADING if like else 0]
    assert errors(transactions.ask(add(producer, 0), 3, to=2)) == [0]


def test_producers_wait_for_each_block_of_ids_but_the_first(like: Any) -> None:
    broker = BrokerHarness(**like)[1]
    request = InitProducerIdRequest(transactional_id=None)

    def ask(first: int) -> int:
        broker.send_request(request, 5)
        for allocation in broker.take_messages(bus.AllocateProducerIds):
            broker.receive(COORDINATOR, bus.ProducerIdBlock(allocation.request, first, 1))
        response = broker.answer()
        return int(response.error_code or response.producer_id)

    assert [ask(100), ask(200), ask(300)] == ([LOADING, 100, 300] if like else [100, 200, 300])


@pytest.mark.parametrize("version", [3, 5], ids=["client", "broker"])
def test_only_brokers_wait_until_the_last_transaction_has_ended(like: Any, version: int) -> None:
    transactions, producer = started(2, like)
    broker = transactions.harness[1]
    transactions.ask(add(producer, 0, 1), 3)
    broker.send_request(end(producer), 4, 100)
    broker.send_request(add(producer, 0), version, 101)
    while not broker.replies:
        transactions.harness.deliver_one(0)
    transactions.harness.wait(0, deliver=False)
    transactions.settle()
    ended, added = broker.answers()
    is_refused = like and version == 3
    assert (ended.error_code, errors(added)) == (0, [BUSY if is_refused else 0])
    assert errors(transactions.ask(add(producer, 0), version)) == [0]


def test_a_new_producer_has_to_ask_again_when_a_transaction_is_open(like: Any) -> None:
    transactions, producer = started(2, like)
    transactions.ask(add(producer, 0, 1), 3)
    assert transactions.ask(initialize(), 5).error_code == (BUSY if like else 0)
    assert transactions.ask(initialize(), 5).error_code == 0


def test_a_producer_of_version_2_is_not_fenced_while_its_transaction_ends(like: Any) -> None:
    transactions, producer = started(2, like)
    broker = transactions.harness[1]
    transactions.ask(add(producer, 0, 1), 5)
    broker.send_request(end(producer), 5, 100)
    broker.send_request(
        end(ProducerIdAndEpoch(producer.id, producer.epoch + 1), commits=False), 5, 101
    )
    while not broker.replies:
        transactions.harness.deliver_one(0)
    transactions.harness.wait(0, deliver=False)
    transactions.settle()
    assert [response.error_code for response in broker.answers()] == [0, BUSY if like else 0]


def test_an_abort_without_partitions_is_refused(like: Any) -> None:
    transactions, producer = started(1, like)
    expected = ErrorCode.INVALID_TXN_STATE if like else 0
    assert transactions.ask(end(producer, commits=False), 4).error_code == expected


def test_an_abort_after_a_commit_is_refused_although_the_producer_has_gone_on(like: Any) -> None:
    transactions, producer = started(2, like)
    broker = transactions.harness[1]
    transactions.ask(add(producer, 0, 1), 3)

    def loses_markers(source: int, target: int, message: bus.Message) -> bool:
        return isinstance(message, bus.KafkaRequest)

    broker.send_request(end(producer), 4, 100)
    transactions.harness.deliver(loses_markers)
    broker.send_request(add(producer, 0), 3, 101)
    transactions.harness.wait(20_000)
    assert errors(broker.answers()[1]) == [BUSY]
    assert transactions.state() == "COMPLETE_COMMIT"
    expected = ErrorCode.INVALID_TXN_STATE if like else 0
    assert transactions.ask(end(producer, commits=False), 4).error_code == expected


def test_only_the_same_coordinator_recognizes_a_repeated_init_producer_id(like: Any) -> None:
    transactions, producer = started(2, like)
    for _ in range(2):
        assert transactions.ask(initialize(producer), 5).producer_epoch == producer.epoch + 1
    transactions.coordinate(2)
    again = transactions.ask(initialize(producer), 5, to=2)
    assert again.error_code == (ErrorCode.PRODUCER_FENCED if like else 0)


def test_share_groups_are_not_described_while_they_are_turned_off(like: Any) -> None:
    queue = Queue(settings=like)
    request = ShareGroupDescribeRequest(group_ids=["g"])
    queue.join()
    assert queue.ask(request, 1).groups[0].error_code == 0
    queue.harness.commit_metadata(r.FeatureChanged(SHARE_VERSION, 0))
    expected = ErrorCode.UNSUPPORTED_VERSION if like else 0
    assert queue.ask(request, 1).groups[0].error_code == expected


@pytest.mark.parametrize(("release", "source"), [("", 4), ("4.0", 4), ("4.1", 3)])
def test_min_insync_replicas_is_a_setting_of_the_cluster(release: str, source: int) -> None:
    harness = BrokerHarness(min_insync_replicas="2", **({"like_kafka": release} if release else {}))
    harness.create([1])
    name = "min.insync.replicas"
    resources = [
        DescribeConfigsResource(kind, resource_name, [name])
        for kind, resource_name in ((TOPIC_RESOURCE, "orders"), (BROKER_RESOURCE, ""))
    ]

    def described() -> list[list[tuple[str, int]]]:
        harness[1].send_request(DescribeConfigsRequest(resources=resources), 4)
        results = harness[1].answer().results
        return [
            [(config.value, config.config_source) for config in result.configs]
            for result in results
        ]

    assert described() == [[("2", source)], [("2", 3)] if source == 3 else []]
    harness.commit_metadata(r.ConfigChanged(BROKER_RESOURCE, "", name, "1"))
    assert described() == [[("1", 3)], [("1", 3)]]


def test_records_are_validated_on_the_fast_path_too(like: Any) -> None:
    harness = BrokerHarness(**like)
    harness.create([1])
    wrong = forged(bytearray(batch(b"a", b"b")), count=1, last_offset_delta=0)
    codes = []
    for data in (batch(b"a", b"b"), batch(b"c", b"d"), bytes(wrong)):
        harness[1].send_request(produce(data=data), 9)
        codes.append(produced(harness[1].answer()).error_code)
    assert codes == [0, 0, ErrorCode.INVALID_RECORD if like else 0]
    assert harness[1].log.log_end_offset == (4 if like else 5)
