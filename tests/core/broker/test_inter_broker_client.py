"""Brokers send each other requests of Kafka's protocol over ZeroMQ."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core.broker.inter_broker_client import RESPONSE_MS, SLOW_RESPONSE_MAX_MS
from kcluster.core.metadata import records as r
from kcluster.core.turn import ProcessStalled
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from kcluster.wire.messages.fetch import FetchResponse
from kcluster.wire.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from tests.support.core.broker.harness import BrokerHarness, fetch


def send(harness: BrokerHarness, request: Message, responses: list[Any], *, to: int = 2) -> None:
    """Have broker 1 send a request. `responses` gets its result."""
    broker = harness[1]
    broker.turn.now_ms, broker.turn.wall_ms = broker.clock()
    broker.core.context.bus_requests.send(
        broker.turn, to, request, lambda _, response: responses.append(response)
    )
    broker.run()


@pytest.mark.parametrize("to", [1, 2])
def test_a_broker_gets_a_response_from_every_broker_and_from_itself(to: int) -> None:
    harness = BrokerHarness(2)
    responses = []
    send(harness, DescribeClusterRequest(), responses, to=to)
    assert responses == []
    harness.deliver()
    [response] = responses
    assert isinstance(response, DescribeClusterResponse)
    assert [broker.broker_id for broker in response.brokers] == [1, 2]
    harness.wait(2 * RESPONSE_MS)
    assert len(responses) == 1


def test_a_response_does_not_wait_for_those_to_earlier_requests() -> None:
    harness = BrokerHarness(2)
    responses = []
    harness.create([2, 1])
    send(harness, fetch(0, max_wait_ms=500), responses)
    send(harness, DescribeClusterRequest(), responses)
    harness.deliver()
    assert [type(response) for response in responses] == [DescribeClusterResponse]
    harness.wait(500)
    assert [type(response) for response in responses] == [DescribeClusterResponse, FetchResponse]


@pytest.mark.parametrize("lost", [bus.KafkaRequest, bus.KafkaResponse])
def test_a_lost_message_ends_the_request_without_a_response(lost: type[Any]) -> None:
    harness = BrokerHarness(2)
    responses = []
    send(harness, DescribeClusterRequest(), responses)
    harness.deliver(drop=lambda source, target, message: isinstance(message, lost))
    harness.wait(RESPONSE_MS - 1)
    assert responses == []
    harness.wait(1)
    assert responses == [None]


def test_a_late_response_and_one_of_another_broker_are_ignored() -> None:
    harness = BrokerHarness(3)
    responses = []
    send(harness, DescribeClusterRequest(), responses)
    assert len(harness.waiting(bus.KafkaRequest)) == 1
    request = harness.wires.pop()
    harness.wires.append((request[0], 3, *request[2:]))
    harness.deliver()
    assert responses == []
    harness.wait(RESPONSE_MS)
    harness.wires.append(request)
    harness.deliver()
    assert responses == [None]


def test_no_response_is_expected_of_a_broker_that_has_died() -> None:
    harness = BrokerHarness(2)
    responses = []
    send(harness, DescribeClusterRequest(), responses)
    harness[1].receive(SUPERVISOR, bus.Died(2, 1))
    assert responses == [None]
    send(harness, DescribeClusterRequest(), responses)
    harness.wait(1, deliver=False)
    assert responses == [None, None]


def test_a_response_to_the_previous_incarnation_is_ignored() -> None:
    harness = BrokerHarness(2)
    responses = []
    send(harness, DescribeClusterRequest(), responses)
    [late] = harness.wires
    harness.restart(1)
    send(harness, DescribeClusterRequest(), responses)
    [request] = harness.wires
    harness.wires = [late]
    harness.deliver()
    assert responses == []
    harness.wires = [request]
    harness.deliver()
    assert [type(response) for response in responses] == [DescribeClusterResponse]


def test_a_request_that_arrives_twice_or_after_a_later_one_is_ignored() -> None:
    """TXN-2. The marker of a transaction would end the next one of the same producer."""
    harness = BrokerHarness(2)
    responses = []
    send(harness, DescribeClusterRequest(), responses)
    send(harness, DescribeClusterRequest(), responses)
    first, second = harness.wires
    harness.wires = [second, first, second]
    harness.deliver()
    assert len(responses) == 1
    # Its number is higher after a restart, so the other broker does not ignore it.
    harness.restart(1)
    send(harness, DescribeClusterRequest(), responses)
    harness.deliver()
    assert len(responses) == 2


def test_a_broker_that_stood_still_does_not_serve_what_arrived_meanwhile() -> None:
    """TXN-2. By now, other brokers may have served repeated requests."""
    harness = BrokerHarness(2)
    responses = []
    send(harness, DescribeClusterRequest(), responses)
    harness[2].run(ProcessStalled(10_000))
    harness.deliver()
    [heartbeat] = harness[2].take_messages(bus.Heartbeat)[-1:]
    reply = bus.HeartbeatReply(heartbeat.broker_epoch, heartbeat.nonce, is_fenced=False)
    harness[2].receive(COORDINATOR, reply)
    assert harness[2].core.state.may_serve
    harness.deliver()
    assert responses == []


def test_a_broker_waits_longer_after_a_late_response_although_others_are_quick() -> None:
    harness = BrokerHarness(2)
    responses = []
    for _ in range(2):
        send(harness, DescribeClusterRequest(), responses)
        harness.wait(RESPONSE_MS + 1000, deliver=False)
        harness.deliver()
    assert [type(response) for response in responses] == [type(None), DescribeClusterResponse]
    send(harness, DescribeClusterRequest(), responses)
    harness.deliver()
    send(harness, DescribeClusterRequest(), responses)
    harness.wait(RESPONSE_MS + 1000, deliver=False)
    harness.deliver()
    assert [type(response) for response in responses[2:]] == [DescribeClusterResponse] * 2


def markers(*partitions: int) -> WriteTxnMarkersRequest:
    topic = WritableTxnMarkerTopic(name="orders", partition_indexes=list(partitions))
    return WriteTxnMarkersRequest(markers=[WritableTxnMarker(topics=[topic])])


@pytest.mark.parametrize(
    ("delays_ms", "partitions", "waits_longer"),
    [
        ([0], [0], False),
        ([0], [1], True),
        ([0], [0, 1], True),
        ([0, RESPONSE_MS + 1000], [0], True),
        ([0, 4 * RESPONSE_MS], [0], True),
    ],
)
def test_a_prompt_marker_ends_the_longer_wait_for_its_own_partitions(
    delays_ms: list[int], partitions: list[int], waits_longer: bool
) -> None:
    """After a slow response, the markers of partition 0 take `delays_ms`. Then one is lost."""
    harness = BrokerHarness(2)
    for request, delay_ms in [
        (markers(0, 1), 3 * RESPONSE_MS),
        *((markers(0), delay_ms) for delay_ms in delays_ms),
    ]:
        send(harness, request, [])
        delayed, harness.wires = harness.wires, []
        harness.wait(delay_ms)
        harness.wires += delayed
        harness.deliver()
    responses = []
    send(harness, markers(*partitions), responses)
    harness.wait(RESPONSE_MS, deliver=False)
    assert responses == ([] if waits_longer else [None])


@pytest.mark.parametrize("is_fenced", [False, True])
def test_a_broker_no_longer_counts_as_slow_when_it_is_fenced_or_after_a_while(is_fenced) -> None:
    harness = BrokerHarness(2)
    responses = []
    send(harness, DescribeClusterRequest(), responses)
    harness.wait(RESPONSE_MS - 1, deliver=False)
    harness.deliver()
    if is_fenced:
        harness.commit_metadata(r.BrokerFenced(2, harness[2].core.epoch))
    else:
        harness.wait(SLOW_RESPONSE_MAX_MS)
    send(harness, DescribeClusterRequest(), responses)
    harness.wait(RESPONSE_MS, deliver=False)
    assert responses[1:] == [None]
