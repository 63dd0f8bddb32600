from __future__ import annotations

import pytest

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.config import Settings
from kcluster.core.broker import topic_creation
from kcluster.core.broker.apis import metadata
from kcluster.core.broker.liveness_probes import ELECTION_MS
from kcluster.core.metadata import records as r
from kcluster.core.turn import Turn
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import decode, encode
from kcluster.wire.messages.create_topics import (
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from tests.support.core.broker.apis.fake_broker import ORDERS, FakeBroker, ask, image, led
from tests.support.core.broker.harness import BrokerHarness


def named(*names: str, **fields: bool) -> MetadataRequest:
    return MetadataRequest(topics=[MetadataRequestTopic(name=name) for name in names], **fields)


@pytest.mark.parametrize("version", range(14))
def test_every_version_returns_brokers_and_leaders(version: int) -> None:
    response = ask(metadata, FakeBroker(), named("orders"), version)
    assert [(b.node_id, b.port) for b in response.brokers] == [(1, 19092), (2, 19093), (3, 19094)]
    [topic] = response.topics
    assert topic.name == "orders"
    assert [(partition.partition_index, partition.leader_id) for partition in topic.partitions] == [
        (0, 1),
        (1, 2),
    ]
    if version >= 1:
        assert response.controller_id == 1
    if version >= 7:
        assert topic.partitions[0].leader_epoch == 4
    if version >= 10:
        assert topic.topic_id == ORDERS


def test_an_empty_list_means_all_topics_in_version_0_and_null_does_later() -> None:
    broker = FakeBroker()
    assert [t.name for t in ask(metadata, broker, MetadataRequest(topics=[]), 0).topics] == [
        "orders"
    ]
    assert ask(metadata, broker, MetadataRequest(topics=[]), 1).topics == []
    assert [t.name for t in ask(metadata, broker, MetadataRequest(topics=None), 1).topics] == [
        "orders"
    ]


def test_topics_are_found_by_id_from_version_12() -> None:
    request = MetadataRequest(
        topics=[
            MetadataRequestTopic(topic_id=ORDERS, name=None),
            MetadataRequestTopic(topic_id=b"x" * 16, name=None),
        ]
    )
    existing, missing = ask(metadata, FakeBroker(), request, 12).topics
    assert (existing.name, existing.error_code) == ("orders", 0)
    assert (missing.name, missing.topic_id) == (None, b"x" * 16)
    assert missing.error_code == ErrorCode.UNKNOWN_TOPIC_ID


def test_ids_before_version_12_are_an_invalid_request() -> None:
    request = MetadataRequest(topics=[MetadataRequestTopic(topic_id=ORDERS, name="orders")])
    [topic] = ask(metadata, FakeBroker(), request, 11).topics
    assert topic.error_code == ErrorCode.INVALID_REQUEST


def test_a_topic_that_is_requested_twice_is_returned_once() -> None:
    assert len(ask(metadata, FakeBroker(), named("orders", "orders"), 9).topics) == 1


def test_unknown_and_invalid_topic_names_have_different_errors() -> None:
    broker = FakeBroker(settings=Settings({"auto.create.topics.enable": "false"}))
    response = ask(metadata, broker, named("nothing", "no/such", "x" * 250), 9)
    assert [topic.error_code for topic in response.topics] == [
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.INVALID_TOPIC_EXCEPTION,
        ErrorCode.INVALID_TOPIC_EXCEPTION,
    ]


def test_a_partition_without_leader_has_an_error_and_a_fenced_replica_is_offline() -> None:
    broker = FakeBroker(image=image(led(0, -1), r.BrokerFenced(3, 13)))
    response = ask(metadata, broker, named("orders"), 9)
    assert [b.node_id for b in response.brokers] == [1, 2]
    first = response.topics[0].partitions[0]
    assert (first.leader_id, first.error_code) == (-1, ErrorCode.LEADER_NOT_AVAILABLE)
    assert first.offline_replicas == [3]


def test_the_advertised_controller_is_a_running_broker() -> None:
    broker = FakeBroker(image=image(r.BrokerFenced(1, 11)))
    assert ask(metadata, broker, named("orders"), 9).controller_id == 2


def test_permitted_operations_are_returned_only_on_request() -> None:
    broker = FakeBroker()
    unasked = ask(metadata, broker, named("orders"), 9)
    assert unasked.topics[0].topic_authorized_operations == -(2**31)
    with_operations = ask(
        metadata,
        broker,
        named(
            "orders",
            include_topic_authorized_operations=True,
            include_cluster_authorized_operations=True,
        ),
        9,
    )
    assert with_operations.topics[0].topic_authorized_operations == 3576
    assert with_operations.cluster_authorized_operations == 8096


# --- delayed answers ------------------------------------------------------------------------


def test_a_response_waits_for_the_successor_of_a_failed_leader() -> None:
    broker = FakeBroker(dead={2})
    call = ask(metadata, broker, named("orders"), 9)
    [held] = broker.held
    assert held.timeout_ms == ELECTION_MS
    assert not held.condition()
    broker.image.replay(led(1, 3, leader_epoch=5))
    assert held.condition()
    held.then(Turn())
    [response] = call.answers
    assert response.topics[0].partitions[1].leader_id == 3


def test_a_late_notice_of_a_death_does_not_hide_the_restarted_leader() -> None:
    """REP-6."""
    harness = BrokerHarness(2)
    harness.restart(2)
    harness.create([2, 1])
    harness[1].receive(SUPERVISOR, bus.Died(2, 1))
    harness[1].send_request(named("orders"), 9)
    harness.deliver()
    assert harness[1].answer().topics[0].partitions[0].leader_id == 2


@pytest.mark.parametrize(("has_successor", "leader"), [(True, 1), (False, -1)])
def test_the_wait_for_a_successor_ends_with_the_election_or_after_50_ms(
    has_successor: bool, leader: int
) -> None:
    """REP-9."""
    harness = BrokerHarness(2)
    harness.create([2, 1])
    harness.kill(2)
    harness[1].send_request(named("orders"), 9)
    harness.wait(49)
    assert harness[1].answers() == []
    if has_successor:
        harness.change(leader=1, isr=[1])
    else:
        harness.wait(1)
    assert harness[1].answer().topics[0].partitions[0].leader_id == leader


def test_a_response_waits_until_each_leader_replies_or_is_replaced() -> None:
    broker = FakeBroker()
    call = ask(metadata, broker, named("orders"), 9, brokers_reply=False)
    [held] = broker.held
    assert not held.condition()
    broker.other_brokers.on_probe_response(3, 1)
    assert not held.condition()
    broker.image.replay(led(1, 1, leader_epoch=5))
    assert held.condition()
    held.then(Turn())
    assert call.answers[0].topics[0].partitions[1].leader_id == 1
    assert broker.other_brokers.unresponsive_brokers(1) == set()


def test_a_response_is_sent_as_soon_as_the_leaders_have_replied() -> None:
    broker = FakeBroker()
    ask(metadata, broker, named("orders"), 9, brokers_reply=False)
    [held] = broker.held
    broker.other_brokers.on_probe_response(2, 1)
    assert held.condition()


def test_partitions_that_this_broker_leads_get_responses_at_once() -> None:
    broker = FakeBroker(image=image(led(1, 1)))
    response = ask(metadata, broker, named("orders"), 9, brokers_reply=False)
    assert [partition.leader_id for partition in response.topics[0].partitions] == [1, 1]


def test_a_fenced_broker_stays_listed_for_10_seconds() -> None:
    broker = FakeBroker(image=image(r.BrokerFenced(3, 13)))
    broker.other_brokers.update_fenced(broker.image, [3], now_ms=1000)
    for now_ms, listed in ((1000, [1, 2, 3]), (10_999, [1, 2, 3]), (11_000, [1, 2])):
        listed_brokers = broker.other_brokers.listed_brokers(broker.image, now_ms)
        assert [member.id for member in listed_brokers] == listed
    broker.image.replay(r.BrokerUnfenced(3, 13))
    broker.other_brokers.update_fenced(broker.image, [3], now_ms=20_000)
    assert [m.id for m in broker.other_brokers.listed_brokers(broker.image, 99_999)] == [1, 2, 3]


def test_a_stopped_broker_is_listed_only_for_a_second_and_only_with_named_topics() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])

    def listed(request: MetadataRequest) -> list[int]:
        harness[1].send_request(request, 9)
        return [broker.node_id for broker in harness[1].answer().brokers]

    stopped = harness[1].core.image.brokers[2]
    harness.commit_metadata(r.BrokerShuttingDown(2, stopped.broker_epoch))
    assert listed(named()) == [1, 2]
    harness.commit_metadata(r.BrokerFenced(2, stopped.broker_epoch))
    assert listed(named()) == listed(MetadataRequest(topics=None)) == [1]
    harness.wait(999)
    assert listed(named("orders")) == [1, 2]
    harness.wait(1)
    assert listed(named("orders")) == [1]

    again = r.BrokerRegistered(
        broker_id=2,
        broker_epoch=99,
        incarnation=2,
        host=stopped.host,
        port=stopped.port,
        endpoint=stopped.endpoint,
        rack=None,
    )
    harness.commit_metadata(again, to=[1])
    assert listed(named()) == [1]
    for record in (r.BrokerUnfenced(2, 99), r.BrokerFenced(2, 99)):
        harness.commit_metadata(record, to=[1])
        assert listed(named()) == [1, 2]


def test_without_a_successor_in_time_the_partition_has_no_leader() -> None:
    broker = FakeBroker(dead={2})
    call = ask(metadata, broker, named("orders"), 9)
    broker.held[0].then(Turn())
    second = call.answers[0].topics[0].partitions[1]
    assert (second.leader_id, second.error_code) == (-1, ErrorCode.LEADER_NOT_AVAILABLE)


def test_topics_without_a_failed_leader_get_responses_at_once() -> None:
    broker = FakeBroker(dead={3})
    assert ask(metadata, broker, named("orders"), 9).topics[0].error_code == 0


def created(**errors: int) -> memoryview:
    response = CreateTopicsResponse(
        topics=[CreatableTopicResult(name=n, error_code=code) for n, code in errors.items()]
    )
    return memoryview(encode(response, topic_creation.VERSION))


def test_a_missing_topic_is_created_and_the_response_waits_for_it() -> None:
    broker = FakeBroker()
    call = ask(metadata, broker, named("fresh", "orders", "no/such"), 9)
    [(_, key, version, body, client_id, _, response)] = broker.forwarded
    assert (key, client_id) == (19, "a-client")
    request = decode(CreateTopicsRequest, body, version)
    assert [(t.name, t.num_partitions, t.replication_factor) for t in request.topics] == [
        ("fresh", -1, -1)
    ]
    broker.image.replay(r.TopicCreated("fresh", b"f" * 16))
    broker.image.replay(led(0, 3, topic_id=b"f" * 16))
    response(Turn(), 0, created(fresh=0))
    fresh, orders, impossible = call.answers[0].topics
    assert (fresh.error_code, fresh.partitions[0].leader_id) == (0, 3)
    assert orders.error_code == 0
    assert impossible.error_code == ErrorCode.INVALID_TOPIC_EXCEPTION


def test_a_response_waits_for_a_topic_that_another_client_has_just_created() -> None:
    broker = FakeBroker()
    call = ask(metadata, broker, named("fresh"), 9)
    broker.forwarded[0][-1](Turn(), 0, created(fresh=ErrorCode.TOPIC_ALREADY_EXISTS))
    assert call.answers == []
    broker.image.replay(r.TopicCreated("fresh", b"f" * 16))
    assert broker.held[0].condition()
    broker.held[0].then(Turn())
    assert call.answers[0].topics[0].error_code == 0


def test_after_a_creation_timed_out_the_client_is_told_to_retry() -> None:
    broker = FakeBroker()
    call = ask(metadata, broker, named("fresh"), 9)
    broker.forwarded[0][-1](Turn(), ErrorCode.REQUEST_TIMED_OUT, None)
    broker.held[0].then(Turn())
    assert call.answers[0].topics[0].error_code == ErrorCode.LEADER_NOT_AVAILABLE


def test_a_refused_creation_returns_its_error() -> None:
    broker = FakeBroker()
    call = ask(metadata, broker, named("fresh"), 9)
    broker.forwarded[0][-1](Turn(), 0, created(fresh=ErrorCode.INVALID_REPLICATION_FACTOR))
    assert call.answers[0].topics[0].error_code == ErrorCode.INVALID_REPLICATION_FACTOR


def test_no_topic_is_created_when_the_request_forbids_it() -> None:
    for broker, request, version in (
        (FakeBroker(), named("fresh", allow_auto_topic_creation=False), 4),
        (FakeBroker(settings=Settings({"auto.create.topics.enable": "false"})), named("fresh"), 3),
        (FakeBroker(), named("__consumer_offsets"), 9),
    ):
        response = ask(metadata, broker, request, version)
        assert response.topics[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        assert broker.forwarded == []


@pytest.mark.parametrize("has_shut_down", [False, True])
def test_like_kafka_no_fenced_broker_is_listed(has_shut_down: bool) -> None:
    harness = BrokerHarness(2, like_kafka="4.3")
    harness.create([1, 2])
    broker_epoch = harness[1].core.image.brokers[2].broker_epoch
    if has_shut_down:
        harness.commit_metadata(r.BrokerShuttingDown(2, broker_epoch))
    harness.commit_metadata(r.BrokerFenced(2, broker_epoch))
    harness[1].send_request(named("orders"), 9)
    assert [broker.node_id for broker in harness[1].answer().brokers] == [1]
