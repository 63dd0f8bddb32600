"""Clients over TCP, with brokers that do not respond, cannot be reached or cannot be resolved."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from kcluster.client import Admin, ApiError, Producer
from kcluster.client.runners.driver import ConnectionLost
from kcluster.client.transport.connect import parse_bootstrap
from kcluster.client.transport.tcp import TcpTransport
from kcluster.client_core import wait_explainer
from kcluster.client_core.exchange import Timeouts
from kcluster.errors import UsageError
from kcluster.pytest_plugin.existing_kafka import ExistingKafka
from kcluster.wire.codec.frame import response_frame
from kcluster.wire.codec.message import Message, encode_parts
from kcluster.wire.messages.api_versions import ApiVersion, ApiVersionsResponse
from kcluster.wire.messages.metadata import (
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)

SERVED = API_VERSIONS, METADATA = 18, 3


@contextmanager
def silent_at_first() -> Iterator[tuple[str, list[list[int]]]]:
    """A broker that answers only ApiVersions on its first connection, and everything on the second.

    Yields its address, and the API keys of the requests on each connection."""
    requests_by_connection: list[list[int]] = []
    threads: list[threading.Thread] = []
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(10)
        host, port = server.getsockname()

        def serve(connection: socket.socket, apis: list[int], is_silent: bool) -> None:
            with connection, connection.makefile("rb") as incoming:
                while len(head := incoming.read(4)) == 4:
                    frame = incoming.read(int.from_bytes(head, "big"))
                    api, version = (int.from_bytes(frame[at : at + 2], "big") for at in (0, 2))
                    correlation = int.from_bytes(frame[4:8], "big")
                    apis.append(api)
                    if api == API_VERSIONS:
                        api_versions = [ApiVersion(api_key=key, max_version=12) for key in SERVED]
                        response: Message = ApiVersionsResponse(api_keys=api_versions)
                    elif is_silent:
                        continue
                    else:
                        broker = MetadataResponseBroker(node_id=7, host=host, port=port)
                        response = MetadataResponse(brokers=[broker])
                    body = encode_parts(response, version)
                    connection.sendall(b"".join(response_frame(api, version, correlation, body)))

        def accept() -> None:
            for number in (0, 1):
                requests_by_connection.append([])
                connection, _ = server.accept()
                connection.settimeout(10)
                thread = threading.Thread(
                    target=serve, args=(connection, requests_by_connection[-1], number == 0)
                )
                thread.start()
                threads.append(thread)

        threads.append(threading.Thread(target=accept))
        threads[0].start()
        yield f"{host}:{port}", requests_by_connection
    for thread in threads:
        thread.join(10)


def test_a_request_without_a_response_is_repeated_on_a_new_connection() -> None:
    with silent_at_first() as (address, requests_by_connection):
        with Admin(address, timeouts=Timeouts(request_ms=200)) as admin:
            [broker] = admin.cluster().brokers
        assert broker.id == 7
        assert requests_by_connection == [[API_VERSIONS, METADATA], [API_VERSIONS, METADATA]]


# --- brokers that cannot be reached -----------------------------------------------------------


@pytest.fixture
def names(monkeypatch: pytest.MonkeyPatch) -> dict[str, threading.Event]:
    """Replaces the name server. It resolves `here` at once, and each name in the dict when its
    event has been set. Other names cannot be resolved."""
    slow: dict[str, threading.Event] = {}
    ask = socket.getaddrinfo

    def getaddrinfo(host: str, port: int, **args: Any) -> Any:
        if host in ("127.0.0.1", "localhost"):
            return ask("127.0.0.1", port, **args)
        if args.get("flags"):
            raise socket.gaierror(socket.EAI_NONAME, "not a number")
        if host in slow:
            slow[host].wait(10)
        elif host != "here":
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return ask("127.0.0.1", port, **args)

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    return slow


@contextmanager
def advertising(host: str, port: int) -> Iterator[str]:
    """Yields the address of a broker whose Metadata response names broker 7, at `host` and `port`,
    as the leader of orders-0."""
    partition = MetadataResponsePartition(leader_id=7, replica_nodes=[7], isr_nodes=[7])
    metadata = MetadataResponse(
        brokers=[MetadataResponseBroker(node_id=7, host=host, port=port)],
        topics=[MetadataResponseTopic(name="orders", partitions=[partition])],
    )
    api_versions = [ApiVersion(api_key=key, max_version=12) for key in SERVED]
    responses: dict[int, Message] = {
        API_VERSIONS: ApiVersionsResponse(api_keys=api_versions),
        METADATA: metadata,
    }

    def serve(server: socket.socket) -> None:
        connection, _ = server.accept()
        with connection, connection.makefile("rb") as incoming:
            while len(head := incoming.read(4)) == 4:
                frame = incoming.read(int.from_bytes(head, "big"))
                api, version = (int.from_bytes(frame[at : at + 2], "big") for at in (0, 2))
                correlation = int.from_bytes(frame[4:8], "big")
                body = encode_parts(responses[api], version)
                connection.sendall(b"".join(response_frame(api, version, correlation, body)))

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve, args=(server,))
        thread.start()
        yield f"127.0.0.1:{server.getsockname()[1]}"
    thread.join(10)


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def test_the_error_says_why_each_address_cannot_be_reached(
    names: dict[str, threading.Event],
) -> None:
    port = free_port()
    with pytest.raises(UsageError) as raised:
        Admin(f"kafka:9092,here:{port}")
    assert raised.value.why == (
        f"the name kafka cannot be resolved; here:{port} refused the connection"
    )


def test_a_slow_name_lookup_does_not_delay_other_brokers(
    names: dict[str, threading.Event],
) -> None:
    names["slow"] = threading.Event()
    with advertising("here", 1) as address:
        transport = TcpTransport(parse_bootstrap(f"slow:{free_port()},{address}"))
        assert transport.wait_until_connected()
        assert transport.why_lost(-1) == "the name server has not responded for slow"
        assert transport.send(-1, b"for the broker that is looked up")
        names["slow"].set()
        lost = transport.wait(5000)
        while not lost:
            lost = transport.wait(5000)
        assert lost == [ConnectionLost(-1)]
        assert transport.why_lost(-1).endswith("refused the connection")
        transport.close()


def test_waiting_for_the_second_address_costs_little_after_the_first_has_refused(
    names: dict[str, threading.Event], monkeypatch: pytest.MonkeyPatch
) -> None:
    names["slow"] = threading.Event()
    transport = TcpTransport(parse_bootstrap(f"slow:{free_port()},here:{free_port()}"))
    wait = transport.wait
    sizes = list[int]()

    def counted(timeout_ms: int) -> list[Any]:
        events = wait(0 if len(sizes) < 10 else timeout_ms)
        sizes.append(len(events))
        if len(sizes) == 10:
            names["slow"].set()
        return events

    monkeypatch.setattr(transport, "wait", counted)
    assert not transport.wait_until_connected()
    assert sum(sizes) == 2, "each lost connection is reported once"
    transport.close()


def test_a_client_logs_why_it_waits(
    names: dict[str, threading.Event],
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The broker advertises a name that cannot be resolved here, as brokers in containers often
    do."""
    monkeypatch.setattr(wait_explainer, "EXPLAIN_AFTER_MS", 100)
    with (
        advertising("kafka", 9092) as address,
        Producer(address, delivery_timeout_ms=1500) as producer,
        pytest.raises(ApiError),
    ):
        producer.wait(producer.send("orders", b"x"))
    messages = [
        record.getMessage() for record in caplog.records if record.name == "kcluster.client"
    ]
    assert messages == [
        "still waiting: no broker can be reached: broker 7: the name kafka cannot be resolved"
    ]


def test_a_connection_counts_that_was_accepted_while_the_thread_could_not_run() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        transport = TcpTransport([server.getsockname()])
        assert transport.wait_until_connected(timeout_s=0)
        transport.close()


def test_an_address_may_begin_with_a_protocol() -> None:
    text = "PLAINTEXT://here:1, SASL_SSL://[::1]:2"
    assert parse_bootstrap(text) == [("here", 1), ("::1", 2)]
    assert ExistingKafka(text).bootstrap == "here:1,[::1]:2"
