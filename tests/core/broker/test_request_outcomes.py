"""A broker remembers which APIs it has served, and which requests it has refused for good."""

from __future__ import annotations

import struct
from typing import Any

import pytest
from msgspec.structs import replace

from kcluster.basics.partitions import TopicId
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.broker import connections
from kcluster.core.broker.connection import NAME_CHARACTERS
from kcluster.core.broker.request_outcomes import (
    PERMANENT_ERRORS,
    REFUSED_MAX,
    SERVED_MAX,
    TOPIC_CHARACTERS,
)
from kcluster.core.metadata import records as r
from kcluster.core.traces import RequestRefused
from kcluster.core.turn import Request
from kcluster.errors import RETRIABLE, ErrorCode
from kcluster.wire.acl import Acl, Operation, Pattern, Permission, Resource
from kcluster.wire.apis import APIS, FETCH, PRODUCE, Api
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.monitoring import ClientRequests, RefusedRequest
from kcluster.wire.bus.request_fault import RequestFault
from kcluster.wire.codec.frame import request_frame
from kcluster.wire.codec.message import encode, encode_parts
from kcluster.wire.error_responses import error_response, errors_in
from kcluster.wire.messages.api_versions import ApiVersionsRequest
from kcluster.wire.messages.create_topics import (
    CreatableTopic,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from kcluster.wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from kcluster.wire.messages.produce import TopicProduceData
from kcluster.wire.security import Security
from tests.support.core.broker.groups_harness import Groups, commit, join
from tests.support.core.broker.harness import (
    TOPIC_ID,
    BrokerHarness,
    Member,
    fetch,
    fetched,
    produce,
    produced,
)
from tests.support.core.broker.request_faults import set_faults
from tests.support.core.broker.transactions_harness import Transactions, initialize
from tests.support.wire.error_examples import errors, example

TOO_LARGE = bytes(2000)
"""A value that the topic `orders` refuses."""


def start_broker(**options: Any) -> Member:
    harness = BrokerHarness(1, **options)
    harness.create([1], max_message_bytes="1000")
    return harness[1]


@pytest.fixture
def broker() -> Member:
    return start_broker()


def outcomes(broker: Member) -> ClientRequests:
    broker.receive(-3, monitoring.DescribeRequests(5))
    [response] = broker.take_messages(monitoring.Requests)
    assert response.request == 5
    requests: ClientRequests = response.requests
    return requests


def descriptions(broker: Member) -> list[str]:
    return [refused.description for refused in outcomes(broker).refused]


def raw_frame(key: int, version: int, body: bytes = b"", client_id: str = "old") -> bytes:
    return struct.pack(">hhih", key, version, 7, len(client_id)) + client_id.encode() + body


def send(broker: Member, frame: bytes) -> None:
    """Send the frame on a connection that ends afterwards."""
    broker.run(Request(9, memoryview(bytearray(frame))))
    broker.disconnect(9)


def test_a_topic_that_does_not_exist_is_remembered_but_is_no_refusal(broker: Member) -> None:
    topics = [MetadataRequestTopic(name=name) for name in ("orders", "billing")]
    request = MetadataRequest(topics=topics, allow_auto_topic_creation=False)
    send(broker, raw_frame(3, 4, encode(request, 4)))
    assert (outcomes(broker).unknown_topics, outcomes(broker).refused) == (["billing"], [])


# --- APIs and versions that the broker does not have ----------------------------------------


@pytest.mark.parametrize(
    ("key", "version", "api", "description"),
    [
        (8, 1, "OffsetCommit", "OffsetCommit v1, which Kafka 4.0 removed"),
        (2, 0, "ListOffsets", "ListOffsets v0, which Kafka 4.0 removed"),
        (9, 0, "OffsetFetch", "OffsetFetch v0, which Kafka 4.0 removed"),
        (0, 2, "Produce", "Produce v2, which Kafka 4.0 removed"),
        (0, 14, "Produce", "Produce v14, which kcluster does not have"),
        (0, -1, "Produce", "Produce v-1, which kcluster does not have"),
        (78, 0, "ShareFetch", "ShareFetch v0, which kcluster does not have"),
        (99, 0, "API key 99", "API key 99, which kcluster does not have"),
    ],
)
def test_an_unsupported_request_is_refused_and_not_served(
    broker: Member, key: int, version: int, api: str, description: str
) -> None:
    send(broker, raw_frame(key, version))
    send(broker, raw_frame(key, version))
    refused = RefusedRequest("old", api, version, error="", topic="", description=description)
    assert outcomes(broker) == ClientRequests(refused=[refused], served=[])


def test_a_version_that_the_imitated_release_lacks_names_that_release() -> None:
    broker = start_broker(like_kafka="3.9")
    for key, version in [(0, 13), (78, 1), (8, 1), (0, 14)]:
        send(broker, raw_frame(key, version))
    assert descriptions(broker) == [
        "Produce v13, which Kafka 3.9 does not have",
        "ShareFetch v1, which Kafka 3.9 does not have",
        "OffsetCommit v1, which Kafka 4.0 removed",
        "Produce v14, which kcluster does not have",
    ]


@pytest.mark.parametrize(
    "frame",
    [
        raw_frame(18, 99, b"\0"),
        raw_frame(17, 9),
        raw_frame(71, 0),
        raw_frame(72, 0),
        raw_frame(9, 0, struct.pack(">h26si", 26, b"kafka-python-default-group", 0)),
        raw_frame(8, 1)[:-1],
    ],
    ids=["ApiVersions", "SaslHandshake", "subscriptions", "telemetry", "probe", "damaged header"],
)
def test_handshakes_and_telemetry_are_not_counted(broker: Member, frame: bytes) -> None:
    send(broker, frame)
    assert descriptions(broker) == []


# --- errors in responses --------------------------------------------------------------------


def test_no_permanent_error_is_retriable() -> None:
    assert not PERMANENT_ERRORS & RETRIABLE


@pytest.mark.parametrize("api", APIS.values(), ids=lambda api: api.name)
def test_the_encoder_notices_the_errors_in_any_response(api: Api) -> None:
    error = ErrorCode.INVALID_REQUEST
    version = api.versions.high
    response = error_response(api.key, example(api.request_class), error, "why", version)
    error_codes: list[int] = []
    encode_parts(response, version, error_codes)
    assert set(error_codes) == {error}
    assert {code for code, _, _ in errors_in(response, {})} == {error}


@pytest.mark.parametrize("acks", [-1, 1, 0])
@pytest.mark.parametrize("version", [9, 13])
def test_a_refused_batch_names_its_topic(broker: Member, acks: int, version: int) -> None:
    request = produce(TOO_LARGE, acks=acks)
    request.topic_data[0].topic_id = TopicId(TOPIC_ID)
    broker.send_request(request, version)
    broker.disconnect()
    refused = RefusedRequest(
        client_id="test",
        api="Produce",
        version=version,
        error="MESSAGE_TOO_LARGE",
        topic="orders",
        description="Produce to orders, with MESSAGE_TOO_LARGE",
        cause="the record batch has 2070 bytes, max.message.bytes is 1000",
    )
    assert outcomes(broker) == ClientRequests(refused=[refused], served=[("test", "Produce")])


def test_a_refused_transaction_timeout_is_one_event_with_the_cause() -> None:
    transactions = Transactions()
    for _ in range(2):
        transactions.ask(replace(initialize(), transaction_timeout_ms=3_600_000), 4)
    [event] = transactions.harness[1].traced(RequestRefused)
    [refused] = outcomes(transactions.harness[1]).refused
    assert event.cause == refused.cause
    assert event.cause == (
        "transaction.timeout.ms is 3600000, more than the brokers' transaction.max.timeout.ms"
        " of 900000"
    )


@pytest.mark.parametrize(
    ("session_ms", "cause"),
    [
        (1, "is 1, less than the brokers' group.min.session.timeout.ms of "),
        (2_000_000, "is 2000000, more than the brokers' group.max.session.timeout.ms of 1800000"),
    ],
)
def test_a_refused_session_timeout_names_the_limit(session_ms: int, cause: str) -> None:
    groups = Groups()
    groups.ask(replace(join(), session_timeout_ms=session_ms), 5)
    [event] = groups.harness[1].traced(RequestRefused)
    assert event.cause.startswith(f"session.timeout.ms {cause}")


def test_a_refusal_is_noticed_on_a_connection_that_uses_the_fast_path(broker: Member) -> None:
    for _ in range(3):
        broker.send_request(produce(b"value"), 9)
    assert broker.core.context.connections.by_number[1].produce_templates
    broker.send_request(produce(TOO_LARGE), 9)
    assert descriptions(broker) == ["Produce to orders, with MESSAGE_TOO_LARGE"]


def test_an_error_of_the_whole_request_has_no_topic() -> None:
    transactions = Transactions()
    request = initialize()
    request.transaction_timeout_ms = 2**31 - 1
    transactions.ask(request, 5)
    [refused] = outcomes(transactions.harness[1]).refused
    assert refused.description == "InitProducerId, with INVALID_TRANSACTION_TIMEOUT"
    assert refused.topic == ""


def test_refusals_of_the_group_coordinator_count_unless_a_rebalance_explains_them() -> None:
    groups = Groups()
    groups.ask(join(session_timeout_ms=1), 5)
    request = commit()
    request.topics[0].partitions[0].committed_metadata = "x" * 5000
    groups.ask(request, 9)
    assert groups.ask(join(), 5).error_code == ErrorCode.MEMBER_ID_REQUIRED
    assert groups.ask(join("gone"), 5).error_code == ErrorCode.UNKNOWN_MEMBER_ID
    assert descriptions(groups.harness[1]) == [
        "JoinGroup, with INVALID_SESSION_TIMEOUT",
        "OffsetCommit for orders, with OFFSET_METADATA_TOO_LARGE",
    ]


def test_refusals_of_the_controller_count_for_each_topic(broker: Member) -> None:
    codes = {
        "new": ErrorCode.NONE,
        "orders": ErrorCode.TOPIC_ALREADY_EXISTS,
        "wide": ErrorCode.INVALID_REPLICATION_FACTOR,
    }
    broker.send_request(
        CreateTopicsRequest(topics=[CreatableTopic(name=name) for name in codes]), 7
    )
    [forward] = broker.take_messages(bus.Forward)
    results = [CreatableTopicResult(name=name, error_code=code) for name, code in codes.items()]
    body = encode(CreateTopicsResponse(topics=results), 7)
    broker.receive(COORDINATOR, bus.Forwarded(forward.correlation), body)
    assert descriptions(broker) == ["CreateTopics for wide, with INVALID_REPLICATION_FACTOR"]


def test_a_resource_is_named_only_if_it_is_a_topic() -> None:
    broker = start_broker(security=Security(has_acls=True))
    resources = [
        DescribeConfigsResource(resource_type=2, resource_name="orders"),
        DescribeConfigsResource(resource_type=4, resource_name="1"),
    ]
    broker.send_request(DescribeConfigsRequest(resources=resources), 4)
    assert descriptions(broker) == [
        "DescribeConfigs for orders, with TOPIC_AUTHORIZATION_FAILED",
        "DescribeConfigs, with CLUSTER_AUTHORIZATION_FAILED",
    ]


@pytest.mark.parametrize("acks", [-1, 0])
@pytest.mark.parametrize("names", [["secret"], ["orders", "secret"]], ids=["all", "part"])
def test_what_acls_deny_is_refused(acks: int, names: list[str]) -> None:
    broker = start_broker(security=Security(has_acls=True))
    user = "User:ANONYMOUS"
    acl = Acl(
        resource=Resource.TOPIC,
        pattern=Pattern.LITERAL,
        name="orders",
        principal=user,
        host="*",
        operation=Operation.ALL,
        permission=Permission.ALLOW,
    )
    broker.harness.commit_metadata(r.AclCreated(acl))
    request = produce(b"value", acks=acks)
    partitions = request.topic_data[0].partition_data
    request.topic_data = [TopicProduceData(name=name, partition_data=partitions) for name in names]
    broker.send_request(request, 9)
    assert descriptions(broker) == ["Produce to secret, with TOPIC_AUTHORIZATION_FAILED"]


def test_errors_that_may_go_away_are_not_counted(broker: Member) -> None:
    broker.send_request(fetch(99), 12)
    assert fetched(broker.answer()).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    request = produce(b"value")
    request.topic_data[0].name = "missing"
    broker.send_request(request, 9)
    assert produced(broker.answer()).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert descriptions(broker) == []


def test_successful_responses_are_not_searched(
    broker: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(connections.Call, "record_response")
    broker.send_request(produce(b"value"), 9)
    broker.send_request(fetch(0), 12, correlation=8)
    assert [set(errors(response)) for response in broker.answers()] == [{0}, {0}]


# --- injected faults, and kcluster's own clients --------------------------------------------


@pytest.mark.parametrize(
    "options",
    [
        {"api": PRODUCE},
        {"api": PRODUCE, "topic": "orders"},
        {"api": PRODUCE, "after": True},
        {"api": PRODUCE, "delay_ms": 50},
        {"api": PRODUCE, "delay_ms": 50, "after": True},
        {"api": FETCH},
    ],
    ids=str,
)
def test_an_injected_error_is_not_counted(broker: Member, options: dict[str, Any]) -> None:
    error = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    set_faults(broker, RequestFault(error=error, **options))
    broker.send_request(produce(b"value") if options["api"] == PRODUCE else fetch(0), 12)
    broker.harness.wait(50)
    assert error in errors(broker.answer())
    assert outcomes(broker) == ClientRequests(served=[("test", APIS[options["api"]].name)])


def test_a_real_refusal_beside_an_injected_error_is_counted(broker: Member) -> None:
    set_faults(broker, RequestFault(api=PRODUCE, topic="other", error=ErrorCode.INVALID_RECORD))
    request = produce(TOO_LARGE)
    partitions = request.topic_data[0].partition_data
    request.topic_data.append(TopicProduceData(name="other", partition_data=partitions))
    broker.send_request(request, 9)
    assert errors(broker.answer()) == [ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.INVALID_RECORD]
    assert descriptions(broker) == ["Produce to orders, with MESSAGE_TOO_LARGE"]


def test_clients_on_zeromq_are_not_counted(broker: Member) -> None:
    too_large = b"".join(request_frame(produce(TOO_LARGE), 9, 7, "command"))[4:]
    for frame in (too_large, raw_frame(8, 1)):
        broker.receive(-10, bus.KafkaRequest(), frame)
    assert len(broker.take_messages(bus.KafkaResponse)) == 2
    assert outcomes(broker) == ClientRequests()


# --- what was served, and the bounds --------------------------------------------------------


def test_served_apis_are_remembered_for_each_client_after_it_has_left(broker: Member) -> None:
    for client_id in ("a", None, "a"):
        send(broker, b"".join(request_frame(ApiVersionsRequest(), 0, 7, client_id))[4:])
    broker.send_request(produce(b"value"), 9)
    broker.send_request(commit(), 9)
    broker.disconnect()
    served = [
        ("a", "ApiVersions"),
        ("", "ApiVersions"),
        ("test", "Produce"),
        ("test", "OffsetCommit"),
    ]
    assert outcomes(broker).served == served


def test_a_topic_in_which_a_fetch_is_out_of_range_is_remembered(broker: Member) -> None:
    broker.send_request(fetch(5), 12)
    assert outcomes(broker).out_of_range_topics == ["orders"]
    assert outcomes(broker).refused == []


def test_the_oldest_entries_are_forgotten(broker: Member) -> None:
    for number in range(REFUSED_MAX + 1):
        send(broker, raw_frame(8, 1, client_id=str(number)))
    for number in range(SERVED_MAX + 1):
        send(broker, raw_frame(18, 0, client_id=str(number)))
    requests = outcomes(broker)
    assert [int(refusal.client_id) for refusal in requests.refused] == list(
        range(1, REFUSED_MAX + 1)
    )
    assert [int(client_id) for client_id, _ in requests.served] == list(range(1, SERVED_MAX + 1))


def test_long_names_are_cut(broker: Member) -> None:
    request = MetadataRequest(topics=[MetadataRequestTopic(name="t" * 30_000)])
    send(broker, b"".join(request_frame(request, 9, 7, "c" * 30_000))[4:])
    send(broker, raw_frame(8, 1, client_id="c" * 30_000))
    requests = outcomes(broker)
    client_id = "c" * NAME_CHARACTERS
    topic = "t" * TOPIC_CHARACTERS
    assert requests.served == [(client_id, "Metadata")]
    assert [
        (refusal.client_id, refusal.topic, refusal.description) for refusal in requests.refused
    ] == [
        (client_id, topic, f"Metadata for {topic}, with INVALID_TOPIC_EXCEPTION"),
        (client_id, "", "OffsetCommit v1, which Kafka 4.0 removed"),
    ]
