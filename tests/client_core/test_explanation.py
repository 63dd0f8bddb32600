"""A client explains a wait after two seconds, with its cause, and not after it has ended."""

from __future__ import annotations

import pkgutil
from random import Random
from typing import Any

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core import operations
from kcluster.client_core.admin import AdminCore
from kcluster.client_core.consumer import ConsumerCore, OffsetSpec, OffsetSpecType
from kcluster.client_core.exchange import BrokerExchange, Timeouts
from kcluster.client_core.producer import ProducerCore, ProducerSettings
from kcluster.client_core.wait_explainer import BY_CONTROLLER, WaitExplainer
from kcluster.core.controller import apis as controller_apis
from kcluster.errors import ErrorCode
from kcluster.wire.codec.message import Message
from kcluster.wire.messages import describe_configs as dc
from kcluster.wire.messages import list_offsets as lo
from kcluster.wire.messages import metadata as m
from kcluster.wire.messages import produce as p
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest

ORDERS_0 = TopicPartition("orders", 0)
STEP_MS = 20


def metadata(leader: int, isr: list[int], offline: list[int]) -> m.MetadataResponse:
    partition = m.MetadataResponsePartition(
        leader_id=leader,
        leader_epoch=1,
        replica_nodes=[1, 2],
        isr_nodes=isr,
        offline_replicas=offline,
    )
    topic = m.MetadataResponseTopic(name="orders", partitions=[partition])
    return m.MetadataResponse(brokers=[m.MetadataResponseBroker(node_id=2)], topics=[topic])


class Brokers:
    """Answers each request with the response given for its API, or not at all (None), and records
    the reasons that the client gives."""

    def __init__(self, core: Any, **responses: Message | None) -> None:
        self.core = core
        self.explanation = WaitExplainer(core.exchange)
        self.responses = responses
        self.now_ms = 0
        self.reasons: dict[str, int] = {}
        """Each reason, with the time at which it was first given."""

    def run(self, until_ms: int) -> dict[str, int]:
        exchange: BrokerExchange = self.core.exchange
        while self.now_ms < until_ms:
            self.now_ms += STEP_MS
            self.core.tick(self.now_ms)
            requests = exchange.outgoing
            exchange.outgoing = []
            for outgoing in requests:
                name = type(outgoing.request).__name__.removesuffix("Request")
                if name not in self.responses:
                    exchange.on_connection_lost(
                        outgoing.broker_id, self.now_ms, "b:1 refused the connection"
                    )
                elif (response := self.responses[name]) is not None:
                    exchange.on_response(outgoing.correlation, response, self.now_ms)
            if reason := self.explanation.wait_reason(self.now_ms):
                self.reasons.setdefault(reason, self.now_ms)
        return self.reasons


def producer() -> ProducerCore:
    core = ProducerCore(BrokerExchange([1]), ProducerSettings(enable_idempotence=False), Random(1))
    core.send("orders", b"x", timestamp_ms=0, now_ms=0)
    return core


def produced(code: ErrorCode) -> p.ProduceResponse:
    response = p.PartitionProduceResponse(index=0, error_code=code)
    return p.ProduceResponse(
        responses=[p.TopicProduceResponse(name="orders", partition_responses=[response])]
    )


def test_too_few_replicas_are_named_with_the_setting() -> None:
    config = dc.DescribeConfigsResourceResult(name="min.insync.replicas", value="2")
    brokers = Brokers(
        producer(),
        Metadata=metadata(1, [1], [2]),
        Produce=produced(ErrorCode.NOT_ENOUGH_REPLICAS),
        DescribeConfigs=dc.DescribeConfigsResponse(
            results=[dc.DescribeConfigsResult(configs=[config])]
        ),
    )
    [(reason, when_ms)] = brokers.run(4000).items()
    assert reason == "orders-0 has 1 replica in sync (broker 1), and min.insync.replicas is 2"
    assert 2000 <= when_ms <= 2200
    brokers.responses["Produce"] = produced(ErrorCode.NONE)
    brokers.run(4100)
    assert brokers.core.exchange.waits.open == {}


@pytest.mark.parametrize(
    ("offline", "cause"),
    [
        ([1, 2], "brokers 1 and 2 are down"),
        ([2], "broker 2 is down, and the other replicas may lack records"),
        ([], "an election is due, or no replica can lead"),
    ],
)
def test_the_reason_for_a_missing_leader_names_the_brokers_that_are_down(
    offline: list[int], cause: str
) -> None:
    consumer = ConsumerCore(BrokerExchange([1]))
    consumer.assign("orders", None, OffsetSpec(), 0)
    for core in (producer(), consumer):
        brokers = Brokers(core, Metadata=metadata(-1, [], offline))
        [(reason, when_ms)] = brokers.run(4000).items()
        assert reason == f"orders-0 has no leader: {cause}" and when_ms >= 2000


def test_the_reason_names_an_unreachable_broker_and_the_cause() -> None:
    brokers = Brokers(producer(), Metadata=metadata(1, [1], []))
    assert list(brokers.run(3000)) == [
        "broker 1, the leader of orders-0, cannot be reached: b:1 refused the connection"
    ]
    assert list(Brokers(producer()).run(3000)) == [
        "no broker can be reached: broker 1: b:1 refused the connection"
    ]


def test_the_reason_names_a_broker_that_does_not_respond() -> None:
    brokers = Brokers(producer(), Metadata=metadata(1, [1], []), Produce=None)
    [reason] = brokers.run(3000)
    assert reason.startswith("broker 1 has not acknowledged the records")


def test_the_reason_names_a_missing_topic() -> None:
    topic = m.MetadataResponseTopic(name="orders", error_code=3)
    response = m.MetadataResponse(brokers=[m.MetadataResponseBroker(node_id=1)], topics=[topic])
    assert list(Brokers(producer(), Metadata=response).run(3000)) == ["topic orders does not exist"]


def test_the_reason_of_an_operation_says_what_it_waits_for() -> None:
    admin = AdminCore(BrokerExchange([1]))
    admin.start(operations.offsets([ORDERS_0]), 0)
    assert list(Brokers(admin, Metadata=metadata(-1, [], [])).run(3000)) == [
        "orders-0 has no leader"
    ]


def test_short_waits_and_fetches_without_records_have_no_reason() -> None:
    consumer = ConsumerCore(BrokerExchange([1]))
    consumer.assign("orders", None, OffsetSpec(), 0)
    brokers = Brokers(consumer, Metadata=metadata(-1, [], []))
    assert brokers.run(1900) == {}
    brokers.responses["Metadata"] = metadata(1, [1], [])
    brokers.responses["ListOffsets"] = None
    assert brokers.run(3000) == {}
    exchange = BrokerExchange([1])
    exchange.send_request(1, FindCoordinatorRequest(), 4, lambda *_: None, now_ms=0)
    assert (
        WaitExplainer(exchange).wait_reason(2000) == "broker 1 has not responded to FindCoordinator"
    )


def test_a_topic_that_is_created_later_is_read_from_its_start() -> None:
    """A consumer that waits for a topic also needs the record whose producer created it."""
    unknown = m.MetadataResponseTopic(name="orders", error_code=3)
    consumer = ConsumerCore(BrokerExchange([1], Timeouts(topic_ms=1 << 50)))
    consumer.assign("orders", None, OffsetSpec(OffsetSpecType.END), 0)
    brokers = Brokers(consumer, Metadata=m.MetadataResponse(topics=[unknown]))
    brokers.run(60_000)
    assert not consumer.problems
    brokers.responses["Metadata"] = metadata(1, [1], [])
    offsets = [lo.ListOffsetsPartitionResponse(offset=offset) for offset in (3, 7)]
    for offset in offsets:
        topic = lo.ListOffsetsTopicResponse(name="orders", partitions=[offset])
        brokers.responses["ListOffsets"] = lo.ListOffsetsResponse(topics=[topic])
        brokers.run(brokers.now_ms + 600 if offset is offsets[0] else brokers.now_ms + 20)
    assert consumer.first_read_offset(ORDERS_0) == 3


def test_the_reason_distinguishes_a_paused_broker_from_a_missing_controller() -> None:
    admin = AdminCore(BrokerExchange([1]))
    admin.start(operations.create_topic("t"), 0)
    assert list(Brokers(admin, CreateTopics=None).run(3000)) == [
        "broker 1 has not responded to CreateTopics: it waits for the controller"
        " (in kcluster, the coordinator)"
    ]
    admin.exchange.state_of = lambda broker_id: "paused"
    assert WaitExplainer(admin.exchange).wait_reason(3000) == (
        "broker 1 has not responded to CreateTopics: it is paused"
    )


def test_a_coordinator_that_is_down_is_named_within_two_seconds() -> None:
    admin = AdminCore(BrokerExchange([1]))
    admin.exchange.controller_state = lambda: "killed"
    brokers = Brokers(admin, CreateTopics=None)
    assert brokers.run(3_000) == {}, "nothing waits yet"
    creation = admin.start(operations.create_topic("t"), 3_000)
    assert brokers.run(9_000) == {
        "broker 1 has not responded to CreateTopics; the coordinator was killed": 4_000
    }
    assert not creation.is_done


def test_the_client_knows_each_request_that_the_controller_decides() -> None:
    modules = pkgutil.iter_modules(controller_apis.__path__)
    assert {module.name.title().replace("_", "") for module in modules} == BY_CONTROLLER
