"""What a client may not do is refused, with Kafka's errors, and what it may not see is hidden."""

from __future__ import annotations

import copy
from collections.abc import Iterable
from random import Random
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

from kcluster.basics.partitions import ZERO_TOPIC_ID, TopicId
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.broker.authorization.authorizer import REPORTED_MAX
from kcluster.core.broker.authorization.client import ClientAuthorization
from kcluster.core.broker.authorization.required_permissions import NEEDS, SEES_TOPICS
from kcluster.core.broker.fast_path import repeated_fetch, repeated_produce
from kcluster.core.metadata import records as r
from kcluster.core.metadata.acls import Acls, AclSubject, Authorizer
from kcluster.core.traces import Denied
from kcluster.errors import ErrorCode
from kcluster.wire.acl import (
    CLUSTER_NAME,
    OPERATIONS,
    Acl,
    Operation,
    Pattern,
    Permission,
    Resource,
)
from kcluster.wire.apis import APIS, Api
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.request_fault import RequestFault
from kcluster.wire.codec.message import Message, decode, encode
from kcluster.wire.messages import metadata as md
from kcluster.wire.messages import streams_group_describe as streams
from kcluster.wire.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTopic,
)
from kcluster.wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from kcluster.wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kcluster.wire.messages.create_topics import (
    CreatableTopic,
    CreatableTopicConfigs,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from kcluster.wire.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from kcluster.wire.messages.describe_cluster import DescribeClusterRequest
from kcluster.wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from kcluster.wire.messages.describe_topic_partitions import (
    DescribeTopicPartitionsRequest,
    TopicRequest,
)
from kcluster.wire.messages.fetch import FetchRequest, FetchResponse
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest
from kcluster.wire.messages.init_producer_id import InitProducerIdRequest
from kcluster.wire.messages.produce import ProduceRequest
from kcluster.wire.messages.streams_group_heartbeat import TopicInfo
from kcluster.wire.records.batches import TRANSACTIONAL
from kcluster.wire.security import Security
from tests.support.core.broker import groups_harness
from tests.support.core.broker.groups_harness import Groups
from tests.support.core.broker.harness import (
    TOPIC_ID,
    BrokerHarness,
    Member,
    batch,
    fetch,
    fetched,
    produce,
    produced,
)
from tests.support.core.broker.request_faults import set_faults
from tests.support.wire.error_examples import errors, example

READ = Operation.READ
WRITE = Operation.WRITE
CREATE = Operation.CREATE
DESCRIBE = Operation.DESCRIBE
TOPIC = Resource.TOPIC
GROUP = Resource.GROUP
CLUSTER = Resource.CLUSTER
OF_TOPIC = ErrorCode.TOPIC_AUTHORIZATION_FAILED
OF_GROUP = ErrorCode.GROUP_AUTHORIZATION_FAILED
OF_CLUSTER = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
OF_TRANSACTION = ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
REFUSALS = {OF_TOPIC, OF_GROUP, OF_CLUSTER, OF_TRANSACTION}
RETURNS_ID = bytes(range(32, 48))


def acl(
    operation: Operation,
    name: str = "orders",
    resource: Resource = TOPIC,
    permission: Permission = Permission.ALLOW,
) -> Acl:
    return Acl(
        resource=resource,
        pattern=Pattern.LITERAL,
        name=name,
        principal="User:ANONYMOUS",
        host="*",
        operation=operation,
        permission=permission,
    )


def allow(harness: BrokerHarness, *rules: Acl) -> None:
    harness.commit_metadata(*map(r.AclCreated, rules))


@pytest.fixture
def harness() -> BrokerHarness:
    """One broker with the topics `orders` and `returns`. Nobody has any right."""
    harness = BrokerHarness(1, Security(has_acls=True))
    harness.create([1])
    harness.commit_metadata(
        r.TopicCreated("returns", RETURNS_ID),
        r.PartitionChanged(
            topic_id=RETURNS_ID,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
    )
    return harness


@pytest.fixture
def broker(harness: BrokerHarness) -> Member:
    return harness[1]


def two_topics(request: Any, field: str) -> Any:
    """The request, also about `returns`."""
    topics = getattr(request, field)
    more = copy.copy(topics[0])
    more.topic_id = RETURNS_ID
    setattr(more, "name" if hasattr(more, "name") else "topic", "returns")
    topics.insert(0, more)
    return request


# --- all APIs -----------------------------------------------------------------------------


@pytest.mark.extended
@pytest.mark.parametrize("api", APIS.values(), ids=lambda api: api.name)
def test_without_permissions_every_version_is_refused(
    harness: BrokerHarness, broker: Member, api: Api
) -> None:
    if not NEEDS[api.name].required:
        pytest.skip("the API needs no ACL")
    for version in range(api.versions.low, api.versions.high + 1):
        request = decode(api.request_class, encode(example(api.request_class), version), version)
        if isinstance(request, ProduceRequest):
            request.acks = 1
        if api.name in ("ShareFetch", "ShareAcknowledge"):
            request.group_id = "g"  # without one, the request is invalid
        broker.send_request(request, version)
        codes = set(errors(broker.answer())) - {0, ErrorCode.OPERATION_NOT_ATTEMPTED}
        is_silent = api.name == "DescribeLogDirs" and version < 3
        assert is_silent or codes
        assert codes <= REFUSALS
    # CVE-2026-112375: configs were validated before the right to change them was checked.
    assert not broker.take_messages(bus.Forward)


def test_a_restarted_broker_has_all_acls_before_it_serves_clients(harness: BrokerHarness) -> None:
    # KAFKA-14214: a request met an allow before the deny beside it was loaded.
    allow(harness, acl(WRITE), acl(WRITE, permission=Permission.DENY))
    broker = harness.restart(1)
    broker.send_request(produce(b"a"), 9)
    assert produced(broker.answer()).error_code == OF_TOPIC


@pytest.mark.parametrize("api", APIS.values(), ids=lambda api: api.name)
def test_a_super_user_and_the_owner_are_not_refused(
    harness: BrokerHarness, broker: Member, api: Api
) -> None:
    authorization = broker.core.context.authorization
    assert authorization is not None
    allow(harness, *(acl(Operation.ALL, "*", kind, Permission.DENY) for kind in OPERATIONS))
    version = api.versions.high
    request = decode(api.request_class, encode(example(api.request_class), version), version)
    broker.core.context.connections.get_or_create(1).user = "admin"
    broker.send_request(request, version)
    for response in broker.answers():
        assert REFUSALS.isdisjoint(errors(response))


@pytest.mark.parametrize(
    ("number", "user", "sees_all"), [(-1, "ANONYMOUS", True), (1, "admin", True), (0, "bob", False)]
)
def test_patterns_and_sessions_reach_all_topics_only_for_the_owner_and_super_users(
    broker: Member, number: int, user: str, sees_all: bool
) -> None:
    """The connections of the owner have negative numbers."""
    connection = broker.core.context.connections.get_or_create(number)
    connection.user = user
    authorization = broker.core.context.authorization
    may_describe = authorization.visible_topic_filter(connection)
    assert (may_describe is None or may_describe("orders")) == sees_all
    may_read = authorization.topic_filter(SimpleNamespace(connection=connection), broker.turn)
    assert may_read("orders") == sees_all


def test_a_session_looks_for_the_causes_of_only_a_few_denials(broker: Member) -> None:
    connection = broker.core.context.connections.get_or_create(1)
    call = SimpleNamespace(connection=connection)
    may_read = broker.core.context.authorization.topic_filter(call, broker.turn)
    with mock.patch.object(ClientAuthorization, "report_denial") as report_denial:
        assert not any(may_read(f"t{number // 2}") for number in range(100))
    assert report_denial.call_count == REPORTED_MAX


def test_all_rights_on_the_cluster_do_not_open_its_topics(
    harness: BrokerHarness, broker: Member
) -> None:
    allow(harness, acl(Operation.ALL, CLUSTER_NAME, CLUSTER))
    broker.send_request(produce(b"a"), 9)
    assert (produced(broker.answer()).error_code, broker.records()) == (OF_TOPIC, [])


def test_a_refusal_is_reported_with_its_cause(harness: BrokerHarness, broker: Member) -> None:
    broker.send_request(fetch(0), 12)
    deny = acl(WRITE, permission=Permission.DENY)
    allow(harness, deny)
    broker.send_request(produce(b"a"), 9)
    broker.send_request(produce(b"a"), 9)
    rule = "(principal=User:ANONYMOUS, host=*, operation=WRITE, permissionType=DENY)"
    assert broker.traced(Denied) == [
        Denied(
            topic="orders",
            user="ANONYMOUS",
            operation="READ",
            resource="TOPIC",
            name="orders",
            cause="no ACL allows it",
        ),
        Denied(
            topic="orders",
            user="ANONYMOUS",
            operation="WRITE",
            resource="TOPIC",
            name="orders",
            cause=f"denied by the ACL {rule}",
        ),
    ]


# --- produce and fetch --------------------------------------------------------------------


@pytest.mark.parametrize("version", [9, 13])
def test_a_topic_without_the_right_is_refused_and_the_others_are_written(
    harness: BrokerHarness, broker: Member, version: int
) -> None:
    allow(harness, acl(WRITE))
    request = produce(b"a")
    request.topic_data[0].topic_id = TOPIC_ID
    broker.send_request(two_topics(request, "topic_data"), version)
    response = broker.answer()
    codes = [topic.partition_responses[0].error_code for topic in response.responses]
    assert codes == [OF_TOPIC, 0]
    assert broker.records() == [b"a"]


@pytest.mark.parametrize("rules", [[], [acl(WRITE)]])
def test_a_producer_that_expects_no_response_loses_its_connection(
    harness: BrokerHarness, broker: Member, rules: list[Acl]
) -> None:
    allow(harness, *rules)
    broker.send_request(two_topics(produce(b"a", acks=0), "topic_data"), 9)
    assert (broker.answers(), broker.closed) == ([], [1])
    assert broker.records() == [b"a"] * len(rules)


@pytest.mark.parametrize("version", [12, 13])
def test_a_topic_without_the_right_is_refused_and_the_others_are_read(
    harness: BrokerHarness, broker: Member, version: int
) -> None:
    allow(harness, acl(WRITE), acl(READ))
    broker.send_request(produce(b"a"), 9)
    broker.answers()
    broker.send_request(two_topics(fetch(0), "topics"), version)
    refused, read = (topic.partitions[0] for topic in broker.answer().responses)
    assert (refused.error_code, bytes(refused.records)) == (OF_TOPIC, b"")
    assert (read.error_code, len(read.records) > 0) == (0, True)


def test_a_fetch_without_the_right_is_refused_at_once_and_only_in_its_partitions(
    broker: Member,
) -> None:
    broker.send_request(fetch(0, max_wait_ms=1000), 12)
    response = broker.answer()
    assert (response.error_code, fetched(response).error_code) == (0, OF_TOPIC)


def test_a_right_that_is_taken_away_ends_for_repeated_requests_too(
    harness: BrokerHarness, broker: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    served: list[bool] = []
    for module in (repeated_produce, repeated_fetch):

        def counted(*arguments: Any, serve: Any = module.try_serve) -> bool:
            served.append(serve(*arguments))
            return served[-1]

        monkeypatch.setattr(module, "try_serve", counted)
    allow(harness, acl(WRITE), acl(READ))
    for request, of in ((produce(b"a"), produced), (fetch(0), fetched)):
        version = 9 if isinstance(request, ProduceRequest) else 12
        served.clear()
        for _ in range(3):
            broker.send_request(copy.deepcopy(request), version)
            assert of(broker.answer()).error_code == 0
        assert served[-1]
        denied = acl(Operation.ALL, permission=Permission.DENY)
        allow(harness, denied)
        for _ in range(2):
            broker.send_request(copy.deepcopy(request), version)
            assert of(broker.answer()).error_code == OF_TOPIC
        harness.commit_metadata(r.AclDeleted(denied))


def test_every_response_follows_the_acls_of_its_moment(
    harness: BrokerHarness, broker: Member
) -> None:
    """Users repeat their requests while ACLs come and go. Both remembered decisions and the short
    way for repeated requests have to give what a new decision gives."""
    random = Random(5)
    users = {1: "alice", 2: "bob", 3: "alice"}
    for connection, user in users.items():
        broker.core.context.connections.get_or_create(connection).user = user
    present: set[Acl] = set()
    refused = 0
    for _ in range(400):
        if len(present) > random.randrange(8):
            rule = random.choice(sorted(present))
            present.remove(rule)
            harness.commit_metadata(r.AclDeleted(rule))
        elif random.random() < 0.5:
            name = random.choice(["orders", "ord", "*", "returns"])
            rule = Acl(
                resource=TOPIC,
                pattern=random.choice([Pattern.LITERAL, Pattern.PREFIXED]),
                name=name,
                principal=f"User:{random.choice(['alice', 'bob', '*'])}",
                host="*",
                operation=random.choice([READ, WRITE, Operation.ALL]),
                permission=random.choice([*[Permission.ALLOW] * 4, Permission.DENY]),
            )
            present.add(rule)
            harness.commit_metadata(r.AclCreated(rule))
        connection = random.choice(list(users))
        writes = random.random() < 0.5
        if writes:
            broker.send_request(produce(b"a"), 9, connection)
            code = produced(broker.answer()).error_code
        else:
            broker.send_request(fetch(0, max_wait_ms=0), 12, connection)
            code = fetched(broker.answer()).error_code
        acls = Acls()
        for rule in present:
            acls.add(rule)
        subject = AclSubject(users[connection], "")
        verdict = Authorizer("", False).authorize(
            acls, subject, WRITE if writes else READ, TOPIC, "orders"
        )
        assert code == (0 if verdict.is_allowed else OF_TOPIC)
        refused += not verdict.is_allowed
    assert 50 < refused < 350


def test_a_fetch_that_waits_gets_no_records_after_its_right_has_ended(
    harness: BrokerHarness, broker: Member
) -> None:
    allow(harness, acl(READ), acl(WRITE))
    broker.send_request(fetch(0, max_wait_ms=1000), 12)
    allow(harness, acl(READ, permission=Permission.DENY))
    broker.send_request(produce(b"a"), 9, connection=2)
    [read] = [response for response in broker.answers() if isinstance(response, FetchResponse)]
    assert (fetched(read).error_code, bytes(fetched(read).records)) == (OF_TOPIC, b"")


@pytest.mark.parametrize("after", [False, True])
def test_a_fault_on_demand_leaves_the_refusals_in_the_response(
    harness: BrokerHarness, broker: Member, after: bool
) -> None:
    allow(harness, acl(WRITE))
    fault = RequestFault(api=ProduceRequest.KEY, error=ErrorCode.CORRUPT_MESSAGE, after=after)
    set_faults(broker, fault)
    broker.send_request(two_topics(produce(b"a"), "topic_data"), 9)
    codes = [topic.partition_responses[0].error_code for topic in broker.answer().responses]
    assert codes == [OF_TOPIC, ErrorCode.CORRUPT_MESSAGE]


def test_a_partly_refused_request_is_not_remembered_as_one_to_repeat(
    harness: BrokerHarness, broker: Member
) -> None:
    allow(harness, acl(WRITE), acl(READ))
    broker.send_request(two_topics(produce(b"a"), "topic_data"), 9)
    broker.send_request(two_topics(fetch(0), "topics"), 12)
    connection = broker.core.context.connections.get_or_create(1)
    assert not connection.produce_templates
    assert not connection.fetch_templates


def test_a_transactional_batch_needs_the_right_for_its_transactional_id(
    harness: BrokerHarness, broker: Member
) -> None:
    # CVE-2018-17196: the request did not say that its batch was transactional.
    allow(harness, acl(WRITE))
    data = batch(b"a", attributes=TRANSACTIONAL, producer_id=1, producer_epoch=0, base_sequence=0)
    request = produce(data=data)
    broker.send_request(request, 9)
    assert produced(broker.answer()).error_code == OF_TRANSACTION
    request.transactional_id = "t"
    broker.send_request(request, 9)
    assert produced(broker.answer()).error_code == OF_TRANSACTION
    assert broker.records() == []


# --- hidden topics ------------------------------------------------------------------------


def described(broker: Member, request: Message, version: int) -> list[tuple[Any, ...]]:
    broker.send_request(request, version)
    return [(topic.error_code, topic.name, topic.topic_id) for topic in broker.answer().topics]


def metadata_request(*names: str) -> md.MetadataRequest:
    return md.MetadataRequest(topics=[md.MetadataRequestTopic(name=name) for name in names])


@pytest.mark.parametrize("version", [1, 13])
def test_a_topic_that_exists_looks_like_one_that_does_not(
    harness: BrokerHarness, broker: Member, version: int
) -> None:
    topics = described(broker, metadata_request("orders", "missing"), version)
    assert topics == [(OF_TOPIC, name, ZERO_TOPIC_ID) for name in ("orders", "missing")]
    assert described(broker, md.MetadataRequest(topics=None), version) == []


def test_metadata_responds_in_the_order_of_the_request(
    harness: BrokerHarness, broker: Member
) -> None:
    allow(harness, acl(DESCRIBE), acl(DESCRIBE, "zzz"))
    request = metadata_request("returns", "orders", "zzz", "missing")
    request.allow_auto_topic_creation = False
    assert described(broker, request, 13) == [
        (OF_TOPIC, "returns", ZERO_TOPIC_ID),
        (0, "orders", TOPIC_ID),
        (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "zzz", ZERO_TOPIC_ID),
        (OF_TOPIC, "missing", ZERO_TOPIC_ID),
    ]


def test_version_0_of_metadata_does_not_list_all_topics_when_those_named_are_hidden(
    harness: BrokerHarness, broker: Member
) -> None:
    allow(harness, acl(DESCRIBE))
    assert described(broker, metadata_request("returns"), 0) == [
        (OF_TOPIC, "returns", ZERO_TOPIC_ID)
    ]
    assert described(broker, metadata_request(), 0) == [(0, "orders", ZERO_TOPIC_ID)]


def test_a_hidden_topic_is_not_named_when_its_id_is_known(
    harness: BrokerHarness, broker: Member
) -> None:
    unknown = bytes(range(48, 64))
    ids = [md.MetadataRequestTopic(name=None, topic_id=id) for id in (TOPIC_ID, unknown)]
    assert described(broker, md.MetadataRequest(topics=ids), 13) == [
        (OF_TOPIC, None, TOPIC_ID),
        (ErrorCode.UNKNOWN_TOPIC_ID, None, unknown),
    ]
    # Earlier versions have no topics without a name. A client may ask for one anyway.
    assert described(broker, md.MetadataRequest(topics=ids[:1]), 11) == [(OF_TOPIC, "", TOPIC_ID)]


def test_the_name_of_a_visible_topic_does_not_reveal_the_topic_of_another_id(
    harness: BrokerHarness, broker: Member
) -> None:
    allow(harness, acl(DESCRIBE))
    request = md.MetadataRequest(
        topics=[md.MetadataRequestTopic(name="orders", topic_id=RETURNS_ID)]
    )
    assert "returns" not in [name for _, name, _ in described(broker, request, 13)]


def test_metadata_names_the_brokers_although_all_topics_are_hidden(broker: Member) -> None:
    broker.send_request(metadata_request("orders"), 13)
    assert [entry.node_id for entry in broker.answer().brokers] == [1]


def test_the_partitions_of_a_hidden_topic_are_refused(
    harness: BrokerHarness, broker: Member
) -> None:
    allow(harness, acl(DESCRIBE))
    request = DescribeTopicPartitionsRequest(topics=[TopicRequest(name="returns")])
    assert described(broker, request, 0) == [(OF_TOPIC, "returns", ZERO_TOPIC_ID)]


def test_pages_of_topics_show_no_hidden_one(harness: BrokerHarness, broker: Member) -> None:
    request = DescribeTopicPartitionsRequest(topics=[], response_partition_limit=1)
    broker.send_request(request, 0)
    assert broker.answer().topics == []
    allow(harness, acl(DESCRIBE))
    broker.send_request(request, 0)
    response = broker.answer()
    assert [topic.name for topic in response.topics] == ["orders"]
    assert response.next_cursor is None


def test_a_topic_is_created_automatically_only_with_the_right_to(
    harness: BrokerHarness, broker: Member
) -> None:
    allow(harness, acl(WRITE, "new"))
    assert described(broker, metadata_request("new"), 12) == [(OF_TOPIC, "new", ZERO_TOPIC_ID)]
    assert not broker.take_messages(bus.Forward)
    allow(harness, acl(CREATE, CLUSTER_NAME, CLUSTER))
    broker.send_request(metadata_request("new"), 12)
    assert broker.take_messages(bus.Forward)


# --- the controller's APIs ----------------------------------------------------------------


def forwarded(harness: BrokerHarness, broker: Member, request: Message, version: int) -> Any:
    """The request that the controller gets."""
    harness.payloads.clear()
    broker.send_request(request, version)
    [message] = broker.take_messages(bus.Forward)
    assert message.api_key == request.KEY
    [payload] = [payload for payload in harness.payloads if payload]
    return decode(APIS[request.KEY].request_class, payload[0], version)


def test_the_controller_gets_only_what_is_allowed(harness: BrokerHarness, broker: Member) -> None:
    allow(harness, acl(CREATE, "a"))
    topics = [CreatableTopic(name=name, num_partitions=1) for name in "ba"]
    request = forwarded(harness, broker, CreateTopicsRequest(topics=topics), 7)
    assert [topic.name for topic in request.topics] == ["a"]


def test_the_configs_of_a_new_topic_are_shown_only_with_the_right_to(
    harness: BrokerHarness, broker: Member
) -> None:
    """KIP-525."""
    allow(harness, acl(CREATE, "*"), acl(Operation.DESCRIBE_CONFIGS, "shown"))
    configs = [CreatableTopicConfigs(name="retention.ms", value="1")]
    results = [
        CreatableTopicResult(name="shown", configs=configs),
        CreatableTopicResult(name="hidden", configs=configs),
        CreatableTopicResult(name="orders", error_code=ErrorCode.TOPIC_ALREADY_EXISTS, configs=[]),
    ]
    broker.send_request(
        CreateTopicsRequest(topics=[CreatableTopic(name=result.name) for result in results]), 7
    )
    [forward] = broker.take_messages(bus.Forward)
    body = encode(CreateTopicsResponse(topics=results), 7)
    broker.receive(COORDINATOR, bus.Forwarded(forward.correlation), body)
    assert [(topic.error_code, topic.configs) for topic in broker.answer().topics] == [
        (0, configs),
        (0, []),
        (ErrorCode.TOPIC_ALREADY_EXISTS, []),
    ]


@pytest.mark.parametrize("version", [5, 6])
def test_topics_are_deleted_only_with_the_right_to(
    harness: BrokerHarness, broker: Member, version: int
) -> None:
    allow(harness, acl(Operation.DELETE))
    names = ["returns", "orders"]
    states = [DeleteTopicState(name=name) for name in names]
    request = DeleteTopicsRequest(topics=states, topic_names=names)
    forwarded_request = forwarded(harness, broker, request, version)
    assert (
        forwarded_request.topic_names or [topic.name for topic in forwarded_request.topics]
    ) == ["orders"]


@pytest.mark.parametrize("version", [5, 6])
def test_a_missing_topic_is_called_missing_if_the_client_may_describe_it(
    harness: BrokerHarness, broker: Member, version: int
) -> None:
    """As in `ControllerApis.deleteTopics`."""
    allow(harness, acl(DESCRIBE), acl(DESCRIBE, "missing"))
    names = ["missing", "hidden", "orders"]
    states = [DeleteTopicState(name=name) for name in names]
    broker.send_request(DeleteTopicsRequest(topics=states, topic_names=names), version)
    errors = [(topic.error_code, topic.error_message) for topic in broker.answer().responses]
    missing = "This server does not host this topic-partition."
    refused = OF_TOPIC, "Topic authorization failed."
    assert errors == [(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, missing), refused, refused]
    assert not broker.take_messages(bus.Forward)


def test_a_topic_id_is_named_only_to_clients_that_may_describe_the_topic(
    harness: BrokerHarness, broker: Member
) -> None:
    """Also in the refusal to delete it, as in `ControllerApis.deleteTopics`."""
    allow(harness, acl(DESCRIBE))
    states = [DeleteTopicState(name=None, topic_id=TopicId(id)) for id in (TOPIC_ID, RETURNS_ID)]
    broker.send_request(DeleteTopicsRequest(topics=states), 6)
    responses = [(topic.error_code, topic.name) for topic in broker.answer().responses]
    assert responses == [(OF_TOPIC, "orders"), (OF_TOPIC, None)]


def test_a_topic_that_only_the_controller_knows_is_not_deleted(
    harness: BrokerHarness, broker: Member
) -> None:
    """It checks no rights, so it must not get ids whose topics this broker does not know yet."""
    allow(harness, acl(Operation.DELETE))
    unknown = bytes(range(48, 64))
    states = [DeleteTopicState(name=None, topic_id=TopicId(id)) for id in (unknown, TOPIC_ID)]
    forwarded_request = forwarded(harness, broker, DeleteTopicsRequest(topics=states), 6)
    assert [topic.topic_id for topic in forwarded_request.topics] == [TOPIC_ID]
    broker.send_request(DeleteTopicsRequest(topics=states[:1]), 6, connection=2)
    [refused] = broker.answer().responses
    assert (refused.error_code, refused.topic_id) == (ErrorCode.UNKNOWN_TOPIC_ID, unknown)


# --- groups and transactions --------------------------------------------------------------


def test_offsets_are_committed_only_with_the_right_for_the_whole_name_of_the_group() -> None:
    groups = Groups(security=Security(has_acls=True))
    allow(groups.harness, acl(READ), acl(READ, "g", GROUP), acl(READ, "billing", GROUP))
    assert errors(groups.ask(groups_harness.commit(group_id="billing"), 9)) == [0]
    assert errors(groups.ask(groups_harness.commit(group_id="gg"), 9)) == [OF_GROUP]


def test_the_offset_of_a_hidden_topic_is_refused_and_not_left_out() -> None:
    """A consumer that got no offset would start again at `auto.offset.reset`."""
    groups = Groups(security=Security(has_acls=True))
    allow(groups.harness, acl(READ), acl(READ, "g", GROUP), acl(READ, "other", GROUP))
    groups.ask(groups_harness.commit(offset=5), 9)
    request = groups_harness.fetch(9)
    two_topics(request.groups[0], "topics")
    request.groups += groups_harness.fetch(9, "other").groups
    response = groups.ask(request, 9)
    assert [group.group_id for group in response.groups] == ["g", "other"]
    offsets = {
        (group.group_id, topic.name): (partition.error_code, partition.committed_offset)
        for group in response.groups
        for topic in group.topics
        for partition in topic.partitions
    }
    assert offsets == {
        ("g", "orders"): (0, 5),
        ("g", "returns"): (OF_TOPIC, -1),
        ("other", "orders"): (0, -1),
    }


@pytest.mark.parametrize(
    ("key_type", "other_resource", "error"),
    [(0, Resource.TRANSACTIONAL_ID, OF_GROUP), (1, GROUP, OF_TRANSACTION)],
)
def test_a_coordinator_is_found_only_with_the_right_for_the_type_of_its_key(
    harness: BrokerHarness, broker: Member, key_type: int, other_resource: Resource, error: int
) -> None:
    allow(harness, acl(DESCRIBE, "billing", other_resource))
    broker.send_request(FindCoordinatorRequest(key="billing", key_type=key_type), 3)
    assert broker.answer().error_code == error


@pytest.mark.parametrize(
    "subtopology",
    [
        streams.Subtopology("0", source_topics=["returns"]),
        streams.Subtopology("0", repartition_sink_topics=["returns"]),
        streams.Subtopology("0", repartition_source_topics=[TopicInfo("returns")]),
        streams.Subtopology("0", state_changelog_topics=[TopicInfo("returns")]),
    ],
)
def test_a_topology_is_hidden_wherever_it_names_a_hidden_topic(
    broker: Member, subtopology: streams.Subtopology
) -> None:
    client = ClientAuthorization(broker.core.state, Authorizer("", False), AclSubject("bob", ""))
    group = streams.DescribedGroup(topology=streams.Topology(0, [subtopology]))
    assert client.lacks_nested_permission(SEES_TOPICS, group)


def test_a_transactional_producer_needs_only_the_right_for_its_id_to_begin(
    harness: BrokerHarness, broker: Member
) -> None:
    allow(harness, acl(WRITE, "pay", Resource.TRANSACTIONAL_ID))
    broker.send_request(InitProducerIdRequest(transactional_id="pay", transaction_timeout_ms=1), 4)
    assert broker.answer().error_code not in REFUSALS


def test_a_transaction_gets_all_its_topics_or_none(harness: BrokerHarness, broker: Member) -> None:
    allow(harness, acl(WRITE), acl(WRITE, "t", Resource.TRANSACTIONAL_ID))
    topics = [AddPartitionsToTxnTopic(name=name, partitions=[0]) for name in ("orders", "returns")]
    request = AddPartitionsToTxnRequest(
        v3_and_below_transactional_id="t", v3_and_below_topics=topics
    )
    broker.send_request(request, 3)
    codes = {
        topic.name: topic.results_by_partition[0].partition_error_code
        for topic in broker.answer().results_by_topic_v3_and_below
    }
    assert codes == {"orders": ErrorCode.OPERATION_NOT_ATTEMPTED, "returns": OF_TOPIC}


def test_a_consumer_needs_the_right_for_each_topic_that_it_subscribes_to(
    harness: BrokerHarness, broker: Member
) -> None:
    allow(harness, acl(READ), acl(READ, "g", GROUP))
    request = ConsumerGroupHeartbeatRequest(
        group_id="g", member_id="m", subscribed_topic_names=["orders", "returns"]
    )
    broker.send_request(request, 1)
    assert broker.answer().error_code == OF_TOPIC


def test_a_pattern_finds_only_topics_that_the_member_may_see() -> None:
    groups = Groups(security=Security(has_acls=True))
    harness = groups.harness
    harness.commit_metadata(
        r.TopicCreated("returns", RETURNS_ID),
        r.PartitionChanged(
            topic_id=RETURNS_ID,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
    )
    allow(harness, acl(Operation.ALL, "g", GROUP), acl(READ))
    request = ConsumerGroupHeartbeatRequest(
        group_id="g",
        member_id="m",
        rebalance_timeout_ms=1000,
        subscribed_topic_regex=".*",
        topic_partitions=[],
    )
    response = groups.ask(request, 1)
    assert [topic.topic_id for topic in response.assignment.topic_partitions] == [TOPIC_ID]
    allow(harness, acl(READ, "returns"))
    later_request = ConsumerGroupHeartbeatRequest(group_id="g", member_id="m", member_epoch=2)
    assigned = groups.ask(later_request, 1).assignment.topic_partitions
    assert {topic.topic_id for topic in assigned} == {TOPIC_ID, RETURNS_ID}

    # KAFKA-18813: a group showed topics that are hidden.
    describe = ConsumerGroupDescribeRequest(group_ids=["g"])
    assert groups.ask(describe, 1).groups[0].members
    allow(
        harness,
        *(acl(operation, "returns", permission=Permission.DENY) for operation in (READ, DESCRIBE)),
    )
    [described] = groups.ask(describe, 1).groups
    assert (described.error_code, described.members) == (OF_TOPIC, [])


@pytest.mark.parametrize(
    ("rule", "error"),
    [
        (None, OF_CLUSTER),
        (acl(READ), OF_CLUSTER),
        (acl(WRITE), 0),
        (acl(Operation.IDEMPOTENT_WRITE, CLUSTER_NAME, CLUSTER), 0),
    ],
)
def test_an_idempotent_producer_needs_one_of_two_permissions(
    harness: BrokerHarness, broker: Member, rule: Acl | None, error: int
) -> None:
    allow(harness, *([] if rule is None else [rule]))
    broker.send_request(InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=1), 4)
    if error:
        assert broker.answer().error_code == error
    else:
        assert broker.take_messages(bus.AllocateProducerIds)


# --- what the client may do ---------------------------------------------------------------


def bits(operations: Iterable[Operation]) -> int:
    return sum(1 << operation for operation in operations)


def test_responses_say_what_the_client_may_do(harness: BrokerHarness, broker: Member) -> None:
    request = DescribeClusterRequest(include_cluster_authorized_operations=True)
    broker.send_request(request, 1)
    assert broker.answer().cluster_authorized_operations == 0
    allow(harness, acl(Operation.ALTER, CLUSTER_NAME, CLUSTER), acl(WRITE))
    broker.send_request(request, 1)
    may = bits([Operation.ALTER, DESCRIBE])
    assert broker.answer().cluster_authorized_operations == may
    metadata = metadata_request("orders")
    metadata.include_topic_authorized_operations = True
    broker.send_request(metadata, 12)
    assert broker.answer().topics[0].topic_authorized_operations == bits([WRITE, DESCRIBE])


def test_a_missing_topic_does_not_make_the_others_show_all_rights(
    harness: BrokerHarness, broker: Member
) -> None:
    allow(harness, acl(DESCRIBE, "*"))
    topics = [md.MetadataRequestTopic(name=None, topic_id=id) for id in (TOPIC_ID, b"?" * 16)]
    broker.send_request(
        md.MetadataRequest(topics=topics, include_topic_authorized_operations=True), 12
    )
    orders, missing = broker.answer().topics
    assert missing.error_code == ErrorCode.UNKNOWN_TOPIC_ID
    assert orders.topic_authorized_operations == bits([DESCRIBE])


def test_configs_are_refused_with_the_error_of_their_resource(
    harness: BrokerHarness, broker: Member
) -> None:
    resources = [
        DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=None)
        for kind, name in ((32, "g"), (4, "1"), (2, "orders"), (2, "returns"))
    ]
    allow(harness, acl(Operation.ALTER_CONFIGS))
    broker.send_request(DescribeConfigsRequest(resources=resources), 4)
    results = [(result.resource_name, result.error_code) for result in broker.answer().results]
    assert results == [("g", OF_GROUP), ("1", OF_CLUSTER), ("orders", 0), ("returns", OF_TOPIC)]


def test_a_deny_on_the_cluster_hides_the_configs_of_each_broker() -> None:
    harness = BrokerHarness(1, Security(has_acls=True), allow_everyone_if_no_acl_found="true")
    allow(harness, acl(Operation.ALL, CLUSTER_NAME, CLUSTER, Permission.DENY))
    resource = DescribeConfigsResource(resource_type=4, resource_name="1", configuration_keys=None)
    harness[1].send_request(DescribeConfigsRequest(resources=[resource]), 4)
    [result] = harness[1].answer().results
    assert (result.error_code, result.configs) == (OF_CLUSTER, [])


def test_a_broker_without_acls_asks_for_no_permissions() -> None:
    harness = BrokerHarness()
    assert harness[1].core.context.authorization is None
    allow(harness, acl(Operation.ALL, permission=Permission.DENY))
    harness.create([1])
    harness[1].send_request(fetch(0, max_wait_ms=0), FetchRequest.KEY + 11)
    assert fetched(harness[1].answer()).error_code == 0
