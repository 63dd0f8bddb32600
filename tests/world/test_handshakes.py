"""TLS handshakes: who may connect, what a failure says, and what clients cost that never finish."""

from __future__ import annotations

import socket
import ssl
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from kcluster.basics.limits import LIMITS
from kcluster.core.turn import ConnectionFailed, ConnectionRefused
from kcluster.processes.datadir.certificate_authority import issue_for_brokers, issue_for_client
from kcluster.world.epoll_loop import ServerLoop
from kcluster.world.tcp import kafka_server, tls_handshakes
from tests.support.world.frames import echo, frame
from tests.support.world.harness import Harness
from tests.support.world.tls_harness import TlsHarness

HELLO = frame(b"hello")


@pytest.fixture
def harness(loop: ServerLoop, tmp_path: Path) -> Iterator[TlsHarness]:
    issue_for_brokers(tmp_path / "security", ["localhost"])
    harness = TlsHarness(loop, tmp_path / "data", certificates=tmp_path / "security")
    harness.core.on_event = echo
    yield harness
    harness.close()


def is_served(harness: Any, client: Any) -> bool:
    client.send(HELLO)
    return bool(harness.read(client, len(HELLO)) == HELLO)


def cause(harness: Harness, number: int = 1) -> str:
    """Why this one of the connections that have failed could not be used."""
    harness.run_until(lambda: len(harness.core.of(ConnectionFailed)) >= number)
    return str(harness.core.of(ConnectionFailed)[number - 1].cause)


def client_hello(harness: TlsHarness) -> bytes:
    """The first message of a handshake."""
    outgoing = ssl.MemoryBIO()
    tls = harness.context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost")
    with pytest.raises(ssl.SSLWantReadError):
        tls.do_handshake()
    return outgoing.read()


def limit(monkeypatch: pytest.MonkeyPatch, **limits: int) -> None:
    monkeypatch.setattr(tls_handshakes, "LIMITS", msgspec.structs.replace(LIMITS, **limits))


def test_a_handshake_may_arrive_byte_by_byte(harness: TlsHarness) -> None:
    harness.serve()
    client = harness.connect_plainly()
    for byte in client_hello(harness):
        client.send(bytes([byte]))
        for _ in range(2):
            harness.loop.call_soon(harness.loop.stop)
            harness.loop.run_forever()
    assert harness.read(client, 2) == b"\x16\x03"


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_both_current_versions_of_tls_are_spoken(
    harness: TlsHarness, version: ssl.TLSVersion
) -> None:
    harness.serve()
    harness.context.minimum_version = harness.context.maximum_version = version
    client = harness.connect()
    assert is_served(harness, client)
    assert client.sock.version() == version.name.replace("v1_", "v1.")


def test_clients_that_do_not_finish_their_handshake_are_closed_in_time(
    harness: TlsHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(kafka_server, "SWEEP_S", 0.01)
    limit(monkeypatch, handshake_ms=50)
    harness.serve()
    silent = harness.connect_plainly()
    half = harness.connect_plainly()
    half.send(client_hello(harness)[:100])
    assert harness.is_closed(silent)
    assert harness.is_closed(half)
    harness.run_until(lambda: len(harness.core.of(ConnectionRefused)) == 2)
    assert harness.core.of(ConnectionRefused)[0].cause == "its TLS handshake has timed out"


def test_the_client_that_was_silent_for_longest_makes_room_for_a_new_handshake(
    harness: TlsHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    limit(monkeypatch, handshakes=3)
    harness.serve()
    hello = client_hello(harness)
    waiting: list[socket.socket] = []
    for _ in range(4):
        waiting.append(harness.connect_plainly())
        waiting[-1].send(hello)
        assert harness.read(waiting[-1], 2) == b"\x16\x03"
    harness.read(waiting[0], 1 << 20)  # to its end
    for client in waiting[1:]:
        client.recv(1 << 20)
        with pytest.raises(BlockingIOError):
            client.recv(1)
    assert is_served(harness, harness.connect())


def test_a_client_that_sends_too_much_in_its_handshake_is_closed(
    harness: TlsHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    limit(monkeypatch, handshake_bytes=100)
    harness.serve()
    client = harness.connect_plainly()
    client.send(client_hello(harness))
    assert harness.is_closed(client)


def test_clients_are_served_while_a_handshake_is_computed(
    harness: TlsHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    harness.serve()
    client = harness.connect()
    assert is_served(harness, client)
    may_end = threading.Event()
    shake_hands = ssl.SSLObject.do_handshake

    def slow(tls: ssl.SSLObject) -> None:
        assert may_end.wait(20)
        shake_hands(tls)

    hello = client_hello(harness)
    monkeypatch.setattr(ssl.SSLObject, "do_handshake", slow)
    new = harness.connect_plainly()
    new.send(hello)
    for _ in range(10):
        assert is_served(harness, client)
    may_end.set()
    assert harness.read(new, 2) == b"\x16\x03"


@pytest.mark.parametrize("has_expired", [False, True])
def test_other_clients_get_their_turn_after_each_connection_that_is_closed(
    harness: TlsHarness, monkeypatch: pytest.MonkeyPatch, *, has_expired: bool
) -> None:
    open_handshakes = harness.serve()._handshakes
    assert open_handshakes is not None
    clients = [harness.connect_plainly() for _ in range(20)]
    harness.run_until(lambda: len(open_handshakes) == len(clients))
    if has_expired:
        limit(monkeypatch, handshake_ms=0)
        harness.loop.call_soon(open_handshakes.expire)
    else:
        for client in clients:
            client.close()
    left = len(clients)
    while left:
        harness.loop.call_soon(harness.loop.stop)
        harness.loop.run_forever()  # one iteration
        assert left - len(open_handshakes) <= 1
        left = len(open_handshakes)


def test_a_client_that_does_not_use_tls_is_reported(harness: TlsHarness) -> None:
    harness.serve()
    for number, data in enumerate((HELLO, b"GET / HTTP/1.1\r\n\r\n"), 1):
        client = harness.connect_plainly()
        client.send(data)
        assert harness.is_closed(client)
        assert cause(harness, number) == "it does not use TLS"


def test_a_client_that_uses_tls_is_reported_by_a_cluster_without_it(
    harness: TlsHarness, loop: ServerLoop, tmp_path: Path
) -> None:
    plain = Harness(loop, tmp_path / "plain")
    plain.serve()
    client = plain.connect()
    client.send(client_hello(harness))
    assert plain.is_closed(client)
    assert cause(plain) == "it uses TLS, and this cluster does not"
    plain.close()


@pytest.mark.parametrize(
    ("kind", "reason"),
    [
        ("expired", "says that the broker's certificate has expired"),
        ("wrong-host", "may be for another host"),
        ("other-ca", "does not trust the CA"),
    ],
)
def test_new_connections_get_a_new_certificate_and_the_reason_why_a_client_refuses_it_is_reported(
    harness: TlsHarness, kind: str, reason: str
) -> None:
    harness.serve()
    old = harness.connect()
    issue_for_brokers(harness.certificates, ["localhost"], kind)
    with pytest.raises(ConnectionError):
        harness.connect()
    assert reason in cause(harness)
    assert is_served(harness, old)
    issue_for_brokers(harness.certificates, ["localhost"])
    assert is_served(harness, harness.connect())


def test_a_damaged_certificate_is_not_used(harness: TlsHarness) -> None:
    harness.serve()
    (harness.certificates / "broker.pem").write_text("not a PEM file")
    assert is_served(harness, harness.connect())


def test_a_key_may_have_a_file_of_its_own(harness: TlsHarness) -> None:
    path = harness.certificates / "broker.pem"
    certificate, begin, key = path.read_text().partition("-----BEGIN PRIVATE KEY")
    path.write_text(certificate)
    (harness.certificates / "broker.key").write_text(begin + key)
    harness.serve()
    assert is_served(harness, harness.connect())


def test_a_client_is_the_user_that_its_certificate_names(harness: TlsHarness) -> None:
    harness.client_auth = "required"
    server = harness.serve()
    path = harness.certificates / "alice.pem"
    issue_for_client(harness.certificates, "CN=alice", path)
    harness.context.load_cert_chain(path)
    assert is_served(harness, harness.connect())
    assert [connection.origin.user for connection in server.connections.values()] == ["me"]


def test_a_client_without_a_valid_certificate_is_closed_when_one_is_required(
    harness: TlsHarness, tmp_path: Path
) -> None:
    harness.client_auth = "required"
    harness.serve()
    assert harness.is_closed(harness.connect())
    assert "has shown no certificate" in cause(harness)
    other = tmp_path / "other" / "mallory.pem"
    issue_for_client(tmp_path / "other", "CN=alice", other)
    harness.context.load_cert_chain(other)
    assert harness.is_closed(harness.connect())
    assert "its certificate is not valid" in cause(harness, 2)
