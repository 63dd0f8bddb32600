"""A broker forwards requests to the controller, and answers its clients."""

from __future__ import annotations

from typing import Any
from unittest import mock

import pytest

from kcluster.basics.limits import LIMITS, Limits
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.broker import forwarding
from kcluster.core.broker.forwarding import OVERDUE_MS
from kcluster.core.metadata import records as r
from kcluster.core.metadata.quotas import PRODUCER_BYTE_RATE, entity_of
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import Message, encode
from kcluster.wire.messages.create_topics import (
    CreatableTopic,
    CreatableTopicConfigs,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from tests.support.core.broker.harness import BrokerHarness, Member
from tests.support.core.controller.changes import CHANGES


def test_forwarded_requests_get_the_controllers_response_or_time_out() -> None:
    harness = BrokerHarness(1)
    member = harness[1]
    request = CreateTopicsRequest(topics=[CreatableTopic(name="new")], timeout_ms=1000)
    member.send_request(request, 7)
    [forward] = member.take_messages(bus.Forward)
    assert (forward.api_key, forward.api_version) == (19, 7)
    body = encode(CreateTopicsResponse(topics=[CreatableTopicResult(name="new")]), 7)
    member.receive(COORDINATOR, bus.Forwarded(forward.correlation), body)
    assert member.answer().topics[0].error_code == 0
    member.send_request(request, 7)
    harness.wait(3000)
    assert member.answer().topics[0].error_code == ErrorCode.REQUEST_TIMED_OUT


def test_a_response_to_an_earlier_incarnation_is_ignored() -> None:
    # The controller sends answers when metadata is committed. Another incarnation may have the
    # broker's address by then.
    harness = BrokerHarness(1)
    request = CreateTopicsRequest(topics=[CreatableTopic(name="new")], timeout_ms=1000)
    harness[1].send_request(request, 7)
    [old] = harness[1].take_messages(bus.Forward)
    member = harness.restart(1)
    harness.deliver()
    member.send_request(request, 7)
    member.receive(COORDINATOR, bus.Forwarded(old.correlation), b"an answer of another API")
    assert not member.answers()


def test_a_request_is_forwarded_again_to_a_restarted_controller() -> None:
    harness = BrokerHarness(1)
    member = harness[1]
    respond_to_heartbeat(member, epoch=1)
    for name in ("a", "b"):
        member.send_request(
            CreateTopicsRequest(topics=[CreatableTopic(name=name)], timeout_ms=9000), 7
        )
    first, second = member.take_messages(bus.Forward)
    respond_to_heartbeat(member, epoch=1)
    assert member.take_messages(bus.Forward) == []
    respond_to_heartbeat(member, epoch=2)
    again = member.take_messages(bus.Forward)
    assert [forward.correlation for forward in again] == [first.correlation, second.correlation]
    assert {forward.first_open for forward in again} == {first.correlation}
    body = encode(CreateTopicsResponse(topics=[CreatableTopicResult(name="a")]), 7)
    member.receive(COORDINATOR, bus.Forwarded(first.correlation), body, epoch=2)
    assert member.answer().topics[0].name == "a"
    # The answer to the other request is overdue.
    harness.wait(OVERDUE_MS)
    respond_to_heartbeat(member, epoch=2)
    [again] = member.take_messages(bus.Forward)
    assert (again.correlation, again.first_open) == (second.correlation, second.correlation)


def respond_to_heartbeat(member: Member, *, epoch: int) -> None:
    """This incarnation of the controller answers a heartbeat."""
    reply = bus.HeartbeatReply(member.core.epoch, 0, is_fenced=False)
    member.receive(COORDINATOR, reply, epoch=epoch)


def test_requests_that_are_too_large_to_keep_are_not_forwarded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(forwarding, "LIMITS", Limits(held_request_bytes=10))
    harness = BrokerHarness(1)
    member = harness[1]
    for connection in (1, 2):
        request = CreateTopicsRequest(topics=[CreatableTopic(name="a" * 20)], timeout_ms=9000)
        member.send_request(request, 7, connection=connection)
    assert len(member.take_messages(bus.Forward)) == 1
    harness.wait(1)
    assert member.answer().topics[0].error_code == ErrorCode.REQUEST_TIMED_OUT


@pytest.mark.parametrize("change", CHANGES, ids=lambda change: type(change[0]).__name__)
def test_a_response_after_a_timeout_names_each_item(change: tuple[Message, int]) -> None:
    harness = BrokerHarness(1)
    harness[1].send_request(*change)
    harness.wait(70_000)
    response = harness[1].answer()
    codes = codes_in(response)
    assert codes
    assert set(codes) == {ErrorCode.REQUEST_TIMED_OUT}
    named_topics = {"new", "t", "late", "u"} & set(texts_in(change[0]))
    assert named_topics == {"new", "t", "late", "u"} & set(texts_in(response))


def texts_in(value: Any) -> list[str]:
    """All texts in a message."""
    if isinstance(value, str):
        return [value]
    return [text for part in parts(value) for text in texts_in(part)]


def codes_in(value: Any) -> list[int]:
    """All error codes in a message."""
    error_codes = [value.error_code] if hasattr(value, "error_code") else []
    return error_codes + [code for part in parts(value) for code in codes_in(part)]


def parts(value: Any) -> list[Any]:
    if isinstance(value, list):
        return value
    return [getattr(value, name) for name in getattr(value, "__struct_fields__", ())]


def respond_with_many_settings(member: Member) -> bytes:
    """Respond to a forwarded CreateTopics with as many settings as thousands of topics have."""
    [forward] = member.take_messages(bus.Forward)
    configs = [CreatableTopicConfigs()] * LIMITS.decode_objects
    result = CreatableTopicResult("new", error_code=ErrorCode.POLICY_VIOLATION, configs=configs)
    body = encode(CreateTopicsResponse(topics=[result]), 7)
    member.receive(COORDINATOR, bus.Forwarded(forward.correlation), body)
    return body


def test_a_large_response_is_passed_on_to_a_client_with_a_quota() -> None:
    harness = BrokerHarness(1)
    harness.commit_metadata(r.QuotaChanged(entity_of(client_id=None), PRODUCER_BYTE_RATE, 1e6))
    member = harness[1]
    member.send_request(
        CreateTopicsRequest(topics=[CreatableTopic(name="new")], timeout_ms=1000), 7
    )
    body = respond_with_many_settings(member)
    [reply] = member.replies
    assert bytes(reply.parts[0]).endswith(body)


def test_a_broker_reads_a_large_response_to_its_own_creation_of_topics() -> None:
    member = BrokerHarness(1)[1]
    member.send_request(MetadataRequest(topics=[MetadataRequestTopic(name="new")]), 9)
    respond_with_many_settings(member)
    assert member.answer().topics[0].error_code == ErrorCode.POLICY_VIOLATION


def test_a_response_for_a_client_on_the_bus_is_passed_on_without_decoding() -> None:
    member = BrokerHarness(1)[1]
    member.send_request(CreateTopicsRequest(topics=[CreatableTopic(name="new")]), 7, connection=-9)
    with mock.patch.object(forwarding, "decode") as decode:
        respond_with_many_settings(member)
    decode.assert_not_called()
    assert len(member.take_messages(bus.KafkaResponse)) == 1
