"""Malformed requests, and small requests that could cause much work."""

from __future__ import annotations

import struct
import weakref

import pytest

from kcluster.core.turn import MessageReceived, Request
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import request_frame
from kcluster.wire.codec.message import decode
from kcluster.wire.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kcluster.wire.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from kcluster.wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from kcluster.world.bus import FIRST_CONTROL_ID
from tests.support.core.broker.harness import BrokerHarness, fetch, fetched, produce, produced

TOPIC = "orders"


@pytest.fixture
def harness() -> BrokerHarness:
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].send_request(produce(b"a", b"b", acks=1), 9)
    assert produced(harness[1].answer()).error_code == 0
    return harness


def test_an_unknown_version_of_api_versions_returns_the_supported_ones(
    harness: BrokerHarness,
) -> None:
    frame = bytearray(struct.pack(">hhih", 18, 99, 7, -1) + b"\0whatever its body holds")
    harness[1].run(Request(1, memoryview(frame)))
    [reply] = harness[1].replies
    response = decode(ApiVersionsResponse, bytes(reply.parts[0])[8:], 0)  # type: ignore[arg-type]
    assert response.error_code == ErrorCode.UNSUPPORTED_VERSION
    assert [api.api_key for api in response.api_keys] == [ApiVersionsRequest.KEY]


def test_a_partition_named_a_thousand_times_is_read_once(harness: BrokerHarness) -> None:
    request = fetch(0)
    request.topics[0].partitions *= 40
    request.topics *= 2
    harness[1].send_request(request, 12)
    response = harness[1].answer()
    parts = [part for topic in response.responses for part in topic.partitions]
    assert len(parts) == 1
    assert parts[0].high_watermark == 2


def test_offsets_of_a_partition_are_looked_up_once_or_not_at_all(harness: BrokerHarness) -> None:
    twice = [ListOffsetsPartition(timestamp=0), ListOffsetsPartition(timestamp=-1)]
    topic = ListOffsetsTopic(name=TOPIC, partitions=twice)
    harness[1].send_request(ListOffsetsRequest(replica_id=-1, topics=[topic]), 7)
    [response] = harness[1].answer().topics
    assert [part.error_code for part in response.partitions] == [ErrorCode.INVALID_REQUEST]


def test_a_resource_named_twice_is_described_once(harness: BrokerHarness) -> None:
    resource = DescribeConfigsResource(resource_type=2, resource_name=TOPIC)
    harness[1].send_request(DescribeConfigsRequest(resources=[resource] * 90), 4)
    [result] = harness[1].answer().results
    assert result.configs


def test_a_request_that_waits_does_not_keep_its_frame(harness: BrokerHarness) -> None:
    class Frame(bytearray):
        """A class whose objects can be referenced weakly, so that the test sees when one is
        freed."""

    request = fetch(2, min_bytes=1000, max_wait_ms=10_000)
    request.rack_id = "r" * 32_767
    frame = Frame(b"".join(request_frame(request, 12, 7, "test"))[4:] + bytes(100_000))
    frame_reference = weakref.ref(frame)
    harness[1].run(Request(1, memoryview(frame)))
    assert len(harness[1].core.context.connections.get_or_create(1).calls) == 1
    del frame
    assert frame_reference() is None
    [waiter] = harness[1].core.replicas[next(iter(harness[1].core.replicas))].leader.fetches
    assert not waiter.request.rack_id


def test_a_control_connection_that_was_answered_leaves_nothing_behind(
    harness: BrokerHarness,
) -> None:
    member = harness[1]
    frame = b"".join(request_frame(fetch(0), 12, 7, "test"))[4:]
    for connection in range(FIRST_CONTROL_ID, FIRST_CONTROL_ID - 99, -1):
        member.run(MessageReceived(connection, 0, bus.KafkaRequest(), [frame]))
    assert len(member.take_messages(bus.KafkaResponse)) == 99
    assert min(member.core.context.connections.by_number) > 0
    # The state of a TCP connection is removed when it ends.
    member.send_request(fetch(0), 12)
    assert fetched(member.answer()).error_code == 0
