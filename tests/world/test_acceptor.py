"""Listening sockets: addresses, the `RequestOrigin` of connections, and a lack of file
descriptors."""

from __future__ import annotations

import errno
import socket
from typing import Any

import pytest

from kcluster.basics import open_files
from kcluster.core.turn import Listener, Request, RequestOrigin
from kcluster.world import platform
from kcluster.world.descriptors import CLIENTS_MIN, FILES_MAX, OWN, divide_descriptors
from kcluster.world.tcp import acceptor
from kcluster.world.tcp.acceptor import ListenAddress
from tests.support.world.descriptors import no_descriptor_left
from tests.support.world.frames import echo, frame


def test_a_connection_is_closed_at_once_when_there_is_no_descriptor_for_it(harness: Any) -> None:
    server = harness.serve()
    harness.core.on_event = echo
    first, second, third = (harness.connect() for _ in range(3))
    with no_descriptor_left():
        assert harness.is_closed(first)
        assert harness.is_closed(second)
        harness.run_until(lambda: server.refused == 3)
    assert harness.is_closed(third)
    client = harness.connect()
    client.send(frame(b"x"))
    assert harness.read(client, 7) == frame(b"x")


def test_a_connection_gets_no_descriptor_of_the_reserve(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = harness.serve()
    monkeypatch.setattr(open_files, "RESERVE", open_files.limit())
    assert harness.is_closed(harness.connect())
    assert server.refused == 1


def test_connections_are_accepted_again_after_the_reserved_descriptor_was_gone(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(acceptor, "ACCEPT_PAUSE_S", 0.001)
    server = harness.serve()
    harness.core.on_event = echo
    client = harness.connect()
    with no_descriptor_left(), monkeypatch.context() as patch:
        patch.setattr(acceptor, "_open_reserve_descriptor", lambda: -1)
        harness.run_until(lambda: server.acceptor._pause is not None)
    assert harness.is_closed(client), "by then the reserve had refused it"
    client = harness.connect()
    client.send(frame(b"x"))
    assert harness.read(client, 7) == frame(b"x")


def test_a_client_that_resets_its_connection_at_once_disturbs_nobody(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """macOS then refuses the options of the accepted socket."""

    def refuse(*arguments: object) -> None:
        raise OSError(errno.EINVAL, "Invalid argument")

    harness.serve()
    harness.core.on_event = echo
    monkeypatch.setattr(socket.socket, "setsockopt", refuse)
    client = harness.connect()
    client.send(frame(b"x"))
    assert harness.read(client, 7) == frame(b"x")


@pytest.mark.skipif(not platform.IS_LINUX, reason="elsewhere 127.0.0.1 is the only such address")
def test_a_connection_knows_the_address_and_listener_that_its_client_used(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    named = Listener("myhost", 10_000)
    binds = [
        ListenAddress("127.0.0.1", 0),
        ListenAddress("127.0.0.2", 0, named),
        ListenAddress("::1", 0),
    ]
    server = harness.serve(binds=binds)
    origins: dict[int, RequestOrigin] = {}

    def note(event: Any, turn: Any) -> None:
        if isinstance(event, Request):
            origins[event.frame[2]] = event.origin

    harness.core.on_event = note
    for number, host in enumerate(["127.0.0.1", "127.0.0.2", "::1"]):
        with socket.create_connection((host, server.port), 20) as client:
            client.send(frame(bytes([number])))
            harness.run_until(lambda number=number: number in origins)
    assert origins == {
        0: RequestOrigin("127.0.0.1", "127.0.0.1"),
        1: RequestOrigin("127.0.0.1", "127.0.0.2", named),
        2: RequestOrigin("::1", "::1"),
    }


def test_an_address_that_this_machine_lacks_is_skipped_unless_it_is_the_only_one(
    harness: Any,
) -> None:
    """192.0.2.77 is an address for documentation (RFC 5737), which no machine has."""
    absent = ListenAddress("192.0.2.77", 0)
    with pytest.raises(OSError, match="assign requested address"):
        harness.serve(binds=[absent])
    server = harness.serve(binds=[absent, ListenAddress("127.0.0.1", 0), absent])
    assert server.absent == ["192.0.2.77"] * 2
    harness.core.on_event = echo
    client = harness.connect()
    client.send(frame(b"x"))
    assert harness.read(client, 7) == frame(b"x")


@pytest.mark.parametrize("limit", [64, 256, 1024, 65_536])
def test_clients_leave_the_descriptors_that_logs_need(limit: int) -> None:
    budget = divide_descriptors(limit)
    assert 1 <= budget.files <= FILES_MAX
    assert budget.clients >= CLIENTS_MIN
    assert budget.files + budget.clients + OWN <= max(limit, OWN + 1 + CLIENTS_MIN)
