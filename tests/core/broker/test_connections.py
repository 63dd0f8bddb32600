"""A broker says which clients are connected to it."""

from __future__ import annotations

import pytest

from kcluster.core.broker import status
from kcluster.core.broker.connection import NAME_CHARACTERS
from kcluster.core.turn import Request, RequestOrigin
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import request_frame
from kcluster.wire.messages.api_versions import ApiVersionsRequest
from kcluster.wire.messages.metadata import MetadataRequest
from tests.support.core.broker.harness import BrokerHarness, Member


@pytest.fixture
def broker() -> Member:
    harness = BrokerHarness(1)
    harness.create([1])
    return harness[1]


def asks(broker: Member, connection: int, client_id: str | None, software: str = "") -> None:
    request = ApiVersionsRequest(client_software_name=software, client_software_version="2.1")
    frame = bytearray(b"".join(request_frame(request, 3 if software else 0, 7, client_id))[4:])
    broker.run(Request(connection, memoryview(frame), RequestOrigin(client="127.0.0.1")))


def described(broker: Member) -> list[monitoring.ClientConnection]:
    broker.receive(-3, monitoring.DescribeConnections(5))
    [response] = broker.take_messages(monitoring.Connections)
    assert response.request == 5
    connections: list[monitoring.ClientConnection] = response.connections
    return connections


def test_a_connection_has_its_client_id_and_its_software_until_it_ends(broker: Member) -> None:
    asks(broker, 1, "reader", software="some-client")
    asks(broker, 2, None)
    first = monitoring.ClientConnection(
        1, "127.0.0.1", "reader", "some-client", "2.1", user="ANONYMOUS"
    )
    assert described(broker) == [
        first,
        monitoring.ClientConnection(2, "127.0.0.1", "", user="ANONYMOUS"),
    ]
    broker.send_request(MetadataRequest(topics=None), 9, connection=1)
    assert described(broker)[0] == first, "later requests do not say it again"
    broker.disconnect(1)
    assert [connection.number for connection in described(broker)] == [2]


def test_clients_on_zeromq_are_not_described(broker: Member) -> None:
    frame = b"".join(request_frame(ApiVersionsRequest(), 0, 7, "command"))[4:]
    broker.receive(-10, bus.KafkaRequest(), frame)
    assert described(broker) == []


def test_only_the_newest_connections_are_described_and_long_names_are_cut(
    broker: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(status, "CONNECTIONS_MAX", 2)
    for connection in (1, 2, 3):
        asks(broker, connection, "i" * 30_000, software="s" * 30_000)
    connections = described(broker)
    assert [connection.number for connection in connections] == [2, 3]
    assert {
        (len(connection.client_id), len(connection.software)) for connection in connections
    } == {(NAME_CHARACTERS,) * 2}


def test_a_client_on_zeromq_learns_that_its_connection_is_closed(broker: Member) -> None:
    broker.receive(-10, bus.KafkaRequest(), b"no request of Kafka's protocol")
    assert broker.take_messages(bus.KafkaResponse) == [bus.KafkaResponse()]
    assert broker.harness.payloads[-1] == []
