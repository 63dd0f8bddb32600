"""Requests that fail on demand: with an error, late, or without an answer."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from kcluster.errors import ErrorCode, InvalidInput
from kcluster.wire.bus.faults import FaultStruck
from kcluster.wire.bus.request_fault import RequestFault
from kcluster.wire.messages.api_versions import ApiVersionsRequest
from kcluster.wire.messages.create_topics import CreatableTopic, CreateTopicsRequest
from kcluster.wire.messages.delete_groups import DeletableGroupResult, DeleteGroupsRequest
from kcluster.wire.messages.fetch import FetchRequest
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from kcluster.wire.messages.produce import PartitionProduceData, TopicProduceData
from tests.support.core.broker.harness import BrokerHarness, Member, batch, fetch, produce
from tests.support.core.broker.request_faults import set_faults

PRODUCE = 0
FETCH = 1
REFUSED = ErrorCode.NOT_LEADER_OR_FOLLOWER


def broken(**fault: Any) -> Member:
    """The leader of a topic, with one fault."""
    harness = BrokerHarness()
    harness.create([1])
    set_faults(harness[1], RequestFault(**fault))
    return harness[1]


def error(answer: Any) -> int:
    [topic] = answer.responses
    [part] = topic.partition_responses
    return part.error_code


@pytest.mark.parametrize(("after", "written"), [(False, []), (True, [b"value"])])
def test_an_error_comes_before_or_after_the_effect(after: bool, written: list[bytes]) -> None:
    leader = broken(api=PRODUCE, error=REFUSED, after=after)
    leader.send_request(produce(b"value"), 9)
    assert error(leader.answer()) == REFUSED
    assert leader.records() == written


def test_requests_that_repeat_earlier_ones_fail_like_any_other() -> None:
    harness = BrokerHarness()
    harness.create([1])
    leader = harness[1]
    for number in range(3):
        leader.send_request(produce(b"value"), 9, correlation=number)
    assert leader.core.context.connections.by_number[1].produce_templates, "the short way is open"
    set_faults(leader, RequestFault(api=PRODUCE, error=REFUSED))
    leader.answers()
    leader.send_request(produce(b"value"), 9, correlation=4)
    assert error(leader.answer()) == REFUSED
    set_faults(leader)
    leader.send_request(produce(b"value"), 9, correlation=5)
    assert error(leader.answer()) == 0


def test_only_the_meant_requests_are_counted_and_fail() -> None:
    leader = broken(api=PRODUCE, error=REFUSED, first=2, times=2, client_id="test")
    errors = []
    for number in range(5):
        leader.send_request(fetch(0, max_wait_ms=0), 12, correlation=2 * number)
        leader.send_request(produce(b"value"), 9, correlation=2 * number + 1)
        errors.append(error(leader.answers()[-1]))
    assert errors == [0, REFUSED, REFUSED, 0, 0]
    assert leader.take_messages(FaultStruck) == [FaultStruck(1, 1, ["test"], 1, {"orders"})] * 2


def struck_topics(leader: Member) -> set[str]:
    return {topic for report in leader.take_messages(FaultStruck) for topic in report.topics}


@pytest.mark.parametrize("version", [12, 16])
def test_a_struck_topic_is_reported_by_name_also_if_the_request_has_its_id(version: int) -> None:
    leader = broken(error=REFUSED)
    leader.send_request(fetch(0), version)
    assert struck_topics(leader) == {"orders"}


@pytest.mark.parametrize(
    ("fault_topic", "struck"),
    [("", {"orders"}), ("orders", {"orders"}), ("missing", set())],
)
def test_only_existing_topics_that_the_fault_is_for_are_reported(
    fault_topic: str, struck: set[str]
) -> None:
    leader = broken(error=ErrorCode.LEADER_NOT_AVAILABLE, topic=fault_topic)
    topics = [MetadataRequestTopic(name=name) for name in ("orders", "missing")]
    leader.send_request(MetadataRequest(topics=topics, allow_auto_topic_creation=False), 12)
    assert struck_topics(leader) == struck


def test_an_incremental_fetch_strikes_the_topics_of_its_session() -> None:
    leader = broken(api=FETCH, error=REFUSED, first=2)
    request = fetch(0, max_wait_ms=0)
    request.session_epoch = 0
    leader.send_request(request, 16)
    session_id = leader.answer().session_id
    leader.send_request(FetchRequest(session_id=session_id, session_epoch=1), 16, correlation=2)
    assert struck_topics(leader) == {"orders"}


def test_requests_of_other_clients_and_topics_are_served() -> None:
    leader = broken(api=PRODUCE, error=REFUSED, client_id="other")
    leader.send_request(produce(b"value"), 9)
    assert error(leader.answer()) == 0
    set_faults(leader, RequestFault(error=REFUSED, topic="payments"))
    leader.send_request(produce(b"value"), 9)
    assert error(leader.answer()) == 0


@pytest.mark.parametrize("after", [False, True])
def test_of_several_topics_only_the_meant_one_fails(after: bool) -> None:
    leader = broken(api=PRODUCE, error=REFUSED, topic="payments", after=after)
    request = produce(b"value")
    other = produce(b"other").topic_data[0]
    other.name = "payments"
    request.topic_data.append(other)
    leader.send_request(request, 9)
    codes = {
        topic.name: topic.partition_responses[0].error_code for topic in leader.answer().responses
    }
    assert codes == {"orders": 0, "payments": REFUSED}
    assert leader.records() == [b"value"]


@pytest.mark.parametrize("after", [False, True])
def test_of_several_partitions_only_the_meant_one_fails(after: bool) -> None:
    leader = broken(api=PRODUCE, error=REFUSED, topic="orders", partition=1, after=after)
    request = produce(b"value")
    leader.send_request(request, 9)
    assert error(leader.answer()) == 0 and not leader.take_messages(FaultStruck)
    request.topic_data[0].partition_data.append(PartitionProduceData(1, memoryview(batch(b"no"))))
    leader.send_request(request, 9)
    [topic] = leader.answer().responses
    assert {part.index: part.error_code for part in topic.partition_responses} == {0: 0, 1: REFUSED}
    assert leader.records() == [b"value", b"value"]


def test_without_acks_the_other_partitions_are_written_before_the_connection_is_closed() -> None:
    leader = broken(api=PRODUCE, error=REFUSED, topic="orders", partition=1)
    request = produce(b"value", acks=0)
    request.topic_data[0].partition_data.append(PartitionProduceData(1, memoryview(batch(b"no"))))
    leader.send_request(request, 9)
    assert leader.records() == [b"value"] and leader.closed == [1]


@pytest.mark.parametrize(("partition", "code"), [(0, REFUSED), (1, 0)])
def test_a_fetch_session_meets_the_faults_of_its_partitions(partition: int, code: int) -> None:
    leader = broken(api=PRODUCE, error=REFUSED)
    leader.send_request(replace(fetch(0, max_wait_ms=0), session_epoch=0), 12)
    request = FetchRequest(session_id=leader.answer().session_id, session_epoch=1)
    set_faults(leader, RequestFault(error=REFUSED, topic="orders", partition=partition))
    leader.send_request(request, 12)
    codes = [part.error_code for topic in leader.answer().responses for part in topic.partitions]
    assert codes == ([code] if code else [])
    leader.send_request(MetadataRequest(topics=None), 9)
    assert len(leader.take_messages(FaultStruck)) == bool(code), "Metadata names no partition"


@pytest.mark.parametrize(
    "fault",
    [{"partition": 0}, {"topic": "a", "partition": -1}, {"topic": "a", "partition": 0, "api": 3}],
)
def test_a_partition_that_no_request_can_name_is_refused(fault: dict[str, Any]) -> None:
    with pytest.raises(InvalidInput):
        RequestFault(error=REFUSED, **fault).validate()


def test_metadata_with_an_error_still_names_the_brokers() -> None:
    leader = broken(error=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, topic="orders")
    leader.send_request(MetadataRequest(topics=[MetadataRequestTopic(name="orders")]), 9)
    response = leader.answer()
    assert [topic.error_code for topic in response.topics] == [3]
    assert [broker.node_id for broker in response.brokers] == [1]


def test_a_client_can_be_told_to_bootstrap_again() -> None:
    """KIP-1242."""
    broker = broken(api=18, error=ErrorCode.REBOOTSTRAP_REQUIRED)
    broker.send_request(ApiVersionsRequest("a", "1"), 5)
    assert broker.answer().error_code == ErrorCode.REBOOTSTRAP_REQUIRED


def test_a_group_that_cannot_be_deleted_has_a_message() -> None:
    broker = broken(api=42, error=ErrorCode.GROUP_DELETION_FAILED)
    broker.send_request(DeleteGroupsRequest(["g"]), 3)
    assert broker.answer().results == [DeletableGroupResult("g", 134, "GROUP_DELETION_FAILED")]


def test_a_late_request_takes_effect_late_and_holds_up_those_behind_it() -> None:
    leader = broken(api=PRODUCE, delay_ms=200, times=1)
    leader.send_request(produce(b"first"), 9, correlation=1)
    leader.send_request(produce(b"second"), 9, correlation=2)
    leader.send_request(produce(b"third"), 9, connection=2)
    assert leader.records() == [b"third"]
    leader.harness.wait(199)
    assert leader.records() == [b"third"]
    # The supervisor would end the fault, and so the delay, if the request were finished.
    assert leader.take_messages(FaultStruck) == [FaultStruck(1, 1, ["test"], 0, {"orders"})]
    leader.harness.wait(1)
    assert leader.take_messages(FaultStruck)[-1:] == [FaultStruck(1, finished=1)]
    assert leader.records() == [b"third", b"first", b"second"]
    assert [error(response) for response in leader.answers()] == [0, 0, 0]


def test_a_late_response_is_sent_at_once_when_the_fault_is_healed() -> None:
    leader = broken(api=PRODUCE, delay_ms=60_000, after=True)
    leader.send_request(produce(b"value"), 9)
    assert (leader.records(), leader.replies) == ([b"value"], [])
    set_faults(leader)
    assert error(leader.answer()) == 0


def test_late_requests_of_a_closed_connection_are_dropped() -> None:
    leader = broken(api=PRODUCE, delay_ms=200)
    leader.send_request(produce(b"value"), 9)
    leader.disconnect()
    leader.harness.wait(300)
    assert leader.records() == []


@pytest.mark.parametrize(("after", "written"), [(False, []), (True, [b"value"])])
def test_a_response_can_be_missing_or_end_the_connection(after: bool, written: list[bytes]) -> None:
    leader = broken(api=PRODUCE, no_answer=True, after=after)
    leader.send_request(produce(b"value"), 9)
    assert (leader.replies, leader.closed, leader.records()) == ([], [], written)
    leader = broken(api=PRODUCE, close=True, after=after)
    leader.send_request(produce(b"value"), 9)
    assert (leader.replies, leader.closed, leader.records()) == ([], [1], written)


def test_a_fetch_with_an_error_has_no_records() -> None:
    leader = broken(api=FETCH, error=REFUSED)
    leader.send_request(produce(b"value"), 9)
    leader.answer()
    leader.send_request(fetch(0), 12)
    [part] = leader.answer().responses[0].partitions
    assert (part.error_code, bytes(part.records)) == (REFUSED, b"")


@pytest.mark.parametrize("others", [[], ["payments"]])
def test_a_refused_produce_names_the_current_leader(others: list[str]) -> None:
    leader = broken(error=REFUSED, topic="orders")
    request = produce(b"value")
    for name in others:
        request.topic_data.append(TopicProduceData(name=name))
    leader.send_request(request, 10)
    response = leader.answer()
    [part] = next(t.partition_responses for t in response.responses if t.name == "orders")
    assert (part.current_leader.leader_id, part.current_leader.leader_epoch) == (1, 0)
    assert [endpoint.node_id for endpoint in response.node_endpoints] == [1]


def test_a_refused_fetch_names_the_current_leader_without_waiting_for_records() -> None:
    leader = broken(error=REFUSED)
    leader.send_request(fetch(0), 16)
    response = leader.answer()
    [part] = response.responses[0].partitions
    assert (part.current_leader.leader_id, part.current_leader.leader_epoch) == (1, 0)
    assert [endpoint.node_id for endpoint in response.node_endpoints] == [1]


def test_a_request_for_the_controller_is_not_forwarded() -> None:
    leader = broken(error=ErrorCode.POLICY_VIOLATION)
    leader.bus_messages.clear()
    leader.send_request(CreateTopicsRequest(topics=[CreatableTopic(name="new")]), 7)
    assert leader.answer().topics[0].error_code == ErrorCode.POLICY_VIOLATION
    assert leader.bus_messages == [FaultStruck(1, 1, ["test"])]


def test_a_new_producer_keeps_its_order_when_its_first_batch_fails() -> None:
    leader = broken(api=PRODUCE, error=ErrorCode.REQUEST_TIMED_OUT, times=1)
    batches = [
        batch(value, producer_id=5, producer_epoch=0, base_sequence=number)
        for number, value in enumerate((b"first", b"second"))
    ]
    for number in (0, 1, 0, 1):
        leader.send_request(produce(data=batches[number]), 9, correlation=number)
    codes = [error(response) for response in leader.answers()]
    assert codes == [ErrorCode.REQUEST_TIMED_OUT, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 0, 0]
    assert leader.records() == [b"first", b"second"]
