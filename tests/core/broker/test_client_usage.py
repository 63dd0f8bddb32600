"""A broker knows how each client produces and fetches, also after its connection has ended."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.broker import client_usage
from kcluster.core.broker.connections import CLOSED_MAX
from kcluster.errors import ErrorCode
from kcluster.wire.bus.faults import ClientFault, SetFaults
from kcluster.wire.bus.monitoring import ClientConnection
from kcluster.wire.bus.request_fault import RequestFault
from kcluster.wire.messages.list_offsets import (
    EARLIEST,
    LATEST,
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from tests.support.core.broker.harness import BrokerHarness, Member, batch, fetch, produce
from tests.support.core.broker.request_faults import set_faults


@pytest.fixture
def leader() -> Member:
    harness = BrokerHarness()
    harness.create([1])
    return harness[1]


def described(leader: Member) -> ClientConnection:
    return client_usage.describe_connection(leader.core.context.connections.by_number[1])


def test_settings_and_topics_are_noted_also_of_requests_that_fail(leader: Member) -> None:
    set_faults(leader, RequestFault(error=ErrorCode.NOT_LEADER_OR_FOLLOWER))
    leader.send_request(replace(fetch(0), isolation_level=1), 12)
    client_connection = described(leader)
    assert (
        client_connection.acks,
        client_connection.isolation_level,
        client_connection.reads_from,
    ) == (
        None,
        "read_committed",
        ["orders"],
    )
    leader.send_request(
        produce(data=batch(b"a", producer_id=7, producer_epoch=0, base_sequence=0)), 9
    )
    client_connection = described(leader)
    assert (
        client_connection.acks,
        client_connection.is_idempotent,
        client_connection.writes_to,
    ) == (-1, True, ["orders"])


def test_topics_that_do_not_exist_and_those_beyond_the_bound_are_not_noted(leader: Member) -> None:
    request = produce(b"a", acks=1)
    request.topic_data[0].name = "unknown"
    leader.send_request(request, 9)
    assert (described(leader).acks, described(leader).writes_to) == (1, [])
    written_topics = leader.core.context.connections.by_number[1].writes_to
    written_topics |= dict.fromkeys(map(str, range(client_usage.TOPICS_MAX)))
    leader.send_request(produce(b"a"), 9)
    assert "orders" not in described(leader).writes_to


@pytest.mark.parametrize(
    "story", ["one", "two requests", "two records", "idle", "no response", "fault", "reconnected"]
)
def test_only_a_client_that_closes_after_one_record_is_single_use(
    leader: Member, story: str
) -> None:
    data = batch(b"a", b"b") if story == "two records" else batch(b"a")
    if story == "no response":
        set_faults(leader, RequestFault(no_answer=True))
    elif story == "fault":
        leader.receive(SUPERVISOR, SetFaults(1, {1: ClientFault([], "", close=True)}))
    elif story == "reconnected":
        data = batch(b"a", producer_id=7, producer_epoch=0, base_sequence=5)
    for _ in range(2 if story == "two requests" else 1):  # the second takes the fast path
        leader.send_request(produce(data=data), 9)
    if story == "idle":
        leader.harness.wait(client_usage.SINGLE_USE_MS)
    leader.disconnect()
    [closed] = leader.core.context.connections.closed
    assert closed.is_single_use == (story == "one")


def test_only_the_last_closed_connections_are_remembered(leader: Member) -> None:
    for number in range(1, CLOSED_MAX + 2):
        leader.send_request(produce(b"a"), 9, connection=number)
        leader.disconnect(number)
    assert [connection.number for connection in leader.core.context.connections.closed] == list(
        range(2, CLOSED_MAX + 2)
    )


def list_offsets(timestamp: int) -> ListOffsetsRequest:
    partitions = [ListOffsetsPartition(partition_index=0, timestamp=timestamp)]
    return ListOffsetsRequest(topics=[ListOffsetsTopic(name="orders", partitions=partitions)])


def test_a_client_polls_a_topic_once_it_has_requested_its_end_three_times(leader: Member) -> None:
    for timestamp in (EARLIEST, EARLIEST, LATEST, LATEST):
        leader.send_request(list_offsets(timestamp), 7)
    assert described(leader).polls_offsets_of == []
    leader.send_request(list_offsets(LATEST), 7)
    assert described(leader).polls_offsets_of == ["orders"]
    assert described(leader).reads_from == []
