"""Requests that wait because they are large or the broker is not ready, and their order."""

from __future__ import annotations

import itertools

import pytest

from kcluster.basics.limits import LIMITS
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.broker import admission
from kcluster.core.turn import ProcessStalled, Request
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import request_frame
from kcluster.wire.messages.fetch import FetchRequest
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from tests.support.core.broker.harness import BrokerHarness, Member, batch, fetch, fetched, produce

TOOK_MS = 10
PAUSE_MS = int((TOOK_MS - 0.5) * admission.PAUSE_FACTOR)


@pytest.fixture
def harness() -> BrokerHarness:
    """Every large request takes 10 ms here."""
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].core.parts.admission.stopwatch = itertools.count(0, TOOK_MS * 1_000_000).__next__
    return harness


def large(count: int = LIMITS.request_objects - 1) -> FetchRequest:
    """A request that names the only partition `count` times."""
    request = fetch(0, max_wait_ms=0)
    request.topics[0].partitions *= count
    return request


def answered(member: Member) -> list[int]:
    """The connections in the order in which they were answered."""
    replies = member.replies
    member.replies = []
    return [reply.connection for reply in replies]


def test_other_requests_are_served_while_large_ones_wait(harness: BrokerHarness) -> None:
    member = harness[1]
    for connection in (1, 2, 3):
        member.send_request(large(), 12, connection)
    assert answered(member) == []
    member.send_request(fetch(0, max_wait_ms=0), 12, connection=4)
    assert answered(member) == [4]
    harness.wait(0)
    assert answered(member) == [1], "the first has nobody to wait for"
    harness.wait(PAUSE_MS - 1)
    assert answered(member) == []
    harness.wait(1)
    assert answered(member) == [2]
    harness.wait(PAUSE_MS)
    assert answered(member) == [3]


def test_a_large_request_waits_after_a_stall_until_the_broker_is_unfenced(
    harness: BrokerHarness,
) -> None:
    member = harness[1]
    member.send_request(large(), 12)
    member.run(ProcessStalled(10_000))
    heartbeat = member.take_messages(bus.Heartbeat)[-1]
    for is_fenced in (True, False):
        reply = bus.HeartbeatReply(heartbeat.broker_epoch, heartbeat.nonce, is_fenced)
        member.receive(COORDINATOR, reply)
        harness.wait(0)
        assert answered(member) == ([] if is_fenced else [1])


def test_a_fast_large_request_causes_no_pause(harness: BrokerHarness) -> None:
    harness[1].core.parts.admission.stopwatch = itertools.count(0, admission.HARMLESS_NS).__next__
    for connection in (1, 2, 3):
        harness[1].send_request(large(), 12, connection)
    harness.wait(0)
    assert answered(harness[1]) == [1, 2, 3]


def test_a_request_that_names_all_partitions_does_not_wait(harness: BrokerHarness) -> None:
    enough = LIMITS.ordinary_objects + 2 * len(["the topic", "its partition"])
    names = [MetadataRequestTopic(name=f"t{number}") for number in range(enough + 1)]
    harness[1].send_request(MetadataRequest(topics=names[:-1], allow_auto_topic_creation=False), 9)
    assert len(harness[1].answer().topics) == enough
    harness[1].send_request(MetadataRequest(topics=names, allow_auto_topic_creation=False), 9)
    assert not harness[1].answers()
    harness.wait(0)
    assert len(harness[1].answer().topics) == enough + 1


def test_no_request_names_more_than_a_cluster_may_have(harness: BrokerHarness) -> None:
    harness[1].send_request(large(LIMITS.cluster_partitions), 12)
    harness.wait(0)
    assert fetched(harness[1].answer()).error_code == 0
    harness[1].send_request(large(LIMITS.request_objects), 12)
    assert harness[1].closed == [1], "with its topic it is one too many"


def test_requests_after_a_large_one_on_its_connection_are_served_after_it(
    harness: BrokerHarness,
) -> None:
    member = harness[1]
    member.send_request(large(), 12, connection=1, correlation=1)
    member.send_request(produce(b"a", acks=1), 9, connection=1, correlation=2)
    member.send_request(large(), 12, connection=1, correlation=3)
    member.send_request(produce(b"b", acks=1), 9, connection=1, correlation=4)
    assert member.log.log_end_offset == 0
    harness.wait(0)
    assert member.log.log_end_offset == 1
    harness.wait(PAUSE_MS)
    assert member.log.log_end_offset == 2
    assert answered(member) == [1] * 4


def test_waiting_requests_of_a_closed_connection_are_dropped(harness: BrokerHarness) -> None:
    member = harness[1]
    member.send_request(large(), 12, connection=1)
    member.send_request(large(), 12, connection=2)
    member.disconnect(1)
    harness.wait(0)
    assert answered(member) == [2]


@pytest.mark.parametrize("too_early", [True, False])
def test_waiting_requests_have_a_limit_in_bytes(
    harness: BrokerHarness, monkeypatch: pytest.MonkeyPatch, *, too_early: bool
) -> None:
    limits = type(LIMITS)(held_request_bytes=2500, ordinary_objects=0 if too_early else -10)
    monkeypatch.setattr(admission, "LIMITS", limits)
    member = harness[1]
    if too_early:
        member.run(ProcessStalled(10_000))
    for connection in (1, 2, 3):
        data = batch(bytes(900))
        frame = bytearray(b"".join(request_frame(produce(data=data), 9, 7, "test"))[4:])
        member.run(Request(connection, memoryview(frame)))
    assert member.closed == [3]
