"""The relay of a dependency, and the HTTP sink behind it."""

from __future__ import annotations

import contextlib
import gzip
import http.client
import json
import socket
import zlib
from collections.abc import Callable, Iterator
from unittest.mock import Mock

import pytest

from kcluster.basics import open_files
from kcluster.errors import Unhealthy
from kcluster.tools.trials import dependency_addresses
from kcluster.tools.trials.program_checks.fault_points import (
    Failure,
    FaultPoint,
    Target,
    TargetKind,
)
from kcluster.tools.trials.proxies import http_sink
from kcluster.tools.trials.proxies import relay as relay_module
from kcluster.tools.trials.proxies.http_sink import HttpSink
from kcluster.tools.trials.proxies.relay import TcpRelay
from kcluster.tools.trials.proxies.request_selector import RequestSelector
from tests.support.waiting import wait_until


@pytest.fixture
def sink() -> Iterator[HttpSink]:
    with contextlib.closing(HttpSink()) as sink:
        yield sink


@pytest.fixture
def relay(sink: HttpSink) -> Iterator[TcpRelay]:
    with contextlib.closing(TcpRelay(dependency_addresses.parse_address(sink.url))) as relay:
        yield relay


@pytest.fixture
def send(relay: TcpRelay) -> Iterator[Callable[..., http.client.HTTPConnection]]:
    """Sends a request on a new connection, or on the one that is given."""
    with contextlib.ExitStack() as stack:

        def send(body, headers=(), target="POST /", on=None):
            connection = on or http.client.HTTPConnection("localhost", relay.port, timeout=30)
            stack.callback(connection.close)
            connection.request(*target.split(), body, dict(headers))
            return connection

        yield send


def status(connection: http.client.HTTPConnection) -> int:
    with connection.getresponse() as response:
        response.read()
        return response.status


def bodies(sink: HttpSink) -> list[str]:
    return [result.fields["value"] for result in sink.results]


def test_a_connection_that_would_use_up_the_descriptors_is_reset(relay, send, monkeypatch) -> None:
    assert status(send("1")) == 200
    assert not relay.lacks_descriptors
    monkeypatch.setattr(open_files, "RESERVE", open_files.limit())
    with pytest.raises(ConnectionError):
        status(send("2"))
    assert relay.lacks_descriptors


def test_held_requests_are_forwarded_at_the_end_or_dropped(relay, sink, send) -> None:
    with relay.inject_failure(Failure.HOLD):
        first = send("1")
        wait_until(lambda: relay.hit_count == 1)
        second = send("2")
        wait_until(lambda: relay.hit_count == 2)
        assert relay.end_failure(still_held=1)
        assert (status(second), status(send("3"))) == (200, 200)
        relay.reset_connections(only_held=True)
    with pytest.raises(ConnectionError):
        status(first)
    assert status(send("4", on=second)) == 200
    assert bodies(sink) == ["2", "3", "4"]


@pytest.mark.parametrize(
    ("failure", "stored"),
    [
        (Failure.REFUSE, ["1", "3"]),
        (Failure.DROP, ["1", "3"]),
        (Failure.LOSE_RESPONSE, ["1", "2", "3"]),
        (Failure.HOLD_RESPONSE, ["1", "2", "3"]),
    ],
)
def test_one_request_fails_while_all_others_work(relay, sink, send, failure, stored) -> None:
    shapes = relay.watch()
    assert [status(send("0", target=target)) for target in ("POST /a", "PUT /b")] == [200, 200]
    assert [shape.name for shape in shapes] == ["POST", "PUT"]
    point = FaultPoint(target=Target(TargetKind.HTTP, "$API"), name="PUT", digest=shapes[1].digest)
    with relay.inject_failure(failure, selector=RequestSelector(point, is_repeated=True)):
        other = send("1", target="POST /a")
        assert status(other) == 200
        # The relay may reset the connection before a body that is sent after the head.
        failing = http.client.HTTPConnection("localhost", relay.port, timeout=30)
        with contextlib.suppress(ConnectionError):
            send("2", target="PUT /b", on=failing)
        wait_until(lambda: relay.hit_count == 1)
        assert (
            status(send("3", target="POST /a", on=other)),
            status(send("", target="GET /")),
        ) == (200, 200)
    with pytest.raises(ConnectionError):
        status(failing)
    assert (bodies(sink)[2:], relay.hit_count) == (stored, 1)
    assert relay.has_abandoned_request is ("2" not in stored)
    assert status(send("2", target="PUT /b")) == 200
    assert not relay.has_abandoned_request


def test_a_refusal_resets_old_connections_and_then_refuses_new_ones(relay, sink, send) -> None:
    old = send("1")
    assert status(old) == 200
    with relay.inject_failure(Failure.REFUSE):
        with pytest.raises(ConnectionError):
            status(send("2", on=old))
        with pytest.raises(OSError, match=r"refused|timed out"):  # macOS does not respond.
            socket.create_connection(("127.0.0.1", relay.port), 1)
    assert status(send("3")) == 200
    assert (relay.hit_count, relay.is_http, bodies(sink)) == (1, True, ["1", "3"])


def test_the_relay_listens_again_although_it_could_not_keep_its_port(relay, send, monkeypatch):
    with relay.inject_failure(Failure.REFUSE), monkeypatch.context() as patches:
        bind = Mock(side_effect=OSError)
        patches.setattr(relay_module, "_bind_loopback_sockets", bind)
        with pytest.raises(ConnectionError):
            status(send("1"))
        wait_until(lambda: bind.called)
    assert status(send("2")) == 200


def test_a_large_request_gets_its_503(relay, sink, send) -> None:
    with relay.inject_failure(Failure.UNAVAILABLE):
        assert status(send("1" * 10_000_000)) == 503
    assert (relay.hit_count, sink.results) == (1, [])


def test_the_response_that_is_lost_is_the_first_that_is_due(relay, sink, send) -> None:
    with relay.inject_failure(Failure.LOSE_RESPONSE, lambda: len(sink.results) > 1):
        assert status(send("1")) == 200
        with pytest.raises(ConnectionError):
            status(send("2"))
        assert status(send("2")) == 200
    assert (relay.hit_count, bodies(sink)) == (2, ["1", "2", "2"])  # Both were open.


def test_a_connection_above_the_limit_is_reset(send, monkeypatch) -> None:
    monkeypatch.setattr(relay_module, "CONNECTIONS_MAX", 1)
    assert status(send("1")) == 200
    with pytest.raises(ConnectionError):
        status(send("2"))


def test_a_relay_says_when_no_server_listens() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = dependency_addresses.parse_address(f"127.0.0.1:{unused.getsockname()[1]}")
    with (
        contextlib.closing(TcpRelay(address)) as relay,
        socket.create_connection(("127.0.0.1", relay.port)) as client,
    ):
        assert (client.recv(1), relay.error) == (b"", "no server listens there")


def test_the_sink_divides_requests_into_fields(sink, send) -> None:
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    status(send("to=a%40b", form, "PUT /mails/7?try=1"))
    assert sink.results[0].fields == {
        "method": "PUT",
        "path[0]": "mails",
        "path[1]": "7",
        "query.try": "['1']",
        "value.to[0]": "'a@b'",
    }


def test_a_batch_is_stored_as_an_array_also_from_chunks_or_lines(sink, send) -> None:
    status(send(iter([b"[1,", b" 2]"])))
    for lines in ("3\r\n4\n", "5\n", "text", ""):
        status(send(lines, {"Content-Type": "application/x-ndjson"}))
    arrays = [result.value.removeprefix("POST / ") for result in sink.results]
    assert arrays == ["[1, 2]", "[3, 4]", "[5]", '["text"]', "[]"]


@pytest.mark.parametrize(
    ("coding", "body"),
    [
        ("gzip", gzip.compress(b"12")),
        ("GZip", gzip.compress(b"1") + gzip.compress(b"2")),
        ("deflate", zlib.compress(b"12")),
        ("deflate", zlib.compress(b"12", wbits=-zlib.MAX_WBITS)),
        ("deflate, x-gzip", gzip.compress(zlib.compress(b"12"))),
        ("", gzip.compress(b"12")),
        ("identity", b"12"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_the_sink_decompresses_a_body(sink, send, coding: str, body: bytes) -> None:
    assert status(send(body, {"Content-Encoding": coding})) == 200
    assert bodies(sink) == ["12"]
    sink.check_health("$API")


@pytest.mark.parametrize(
    ("headers", "body", "why"),
    [
        ({"Content-Encoding": "br"}, b"12", "Content-Encoding 'br'"),
        ({"Content-Encoding": "gzip"}, b"12", "not valid gzip"),
        ({"Content-Encoding": "gzip"}, gzip.compress(b"12")[:-1], "cut short"),
        ({"Transfer-Encoding": "chunked"}, b"1\r\n12\r\n0\r\n\r\n", "not in valid chunks"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_body_that_cannot_be_read_ends_the_test(sink, send, headers, body, why) -> None:
    assert (status(send(body, headers)), sink.results) == (400, [])
    with pytest.raises(Unhealthy, match="cannot read the body") as error:
        sink.check_health("$API")
    assert why in error.value.why


def test_the_limit_of_the_sink_holds_for_decompressed_bodies(sink, send, monkeypatch) -> None:
    monkeypatch.setattr(http_sink, "BYTES_MAX", 100_000)
    body = gzip.compress(b"a" * 60_000)
    assert [status(send(body, {"Content-Encoding": "gzip"})) for _ in range(2)] == [200, 400]
    with pytest.raises(Unhealthy, match="are larger than"):
        sink.check_health("$API")


def test_health_checks_and_repeated_idempotency_keys_are_no_results(sink, send) -> None:
    status(send(None, target="GET /health"))
    for key in "aab":
        status(send(json.dumps(key), {"Idempotency-Key": key}))
    assert bodies(sink) == ["'a'", "'b'"]


@pytest.mark.parametrize("length", ["-1", "many", "9"])
def test_a_malformed_or_incomplete_request_is_no_result(sink, send, length: str) -> None:
    connection = send("1", {"Content-Length": length})
    connection.sock.shutdown(socket.SHUT_WR)
    assert (status(connection), sink.results, sink.is_full) == (400, [], False)


def test_the_sink_refuses_more_than_its_limit(sink, send, monkeypatch) -> None:
    monkeypatch.setattr(http_sink, "BYTES_MAX", 2 * http_sink.REQUEST_BYTES)
    assert [status(send("1")), status(send("2"))] == [200, 400]
    assert (bodies(sink), sink.is_full) == (["1"], True)


def test_only_requests_that_differ_count_as_new(relay, send) -> None:
    for path in ("/health", "/health", "/orders/1", "/orders/2", "/health"):
        status(send(None, target=f"GET {path}"))
    assert (relay.requests, relay.new_requests) == (5, 3)
    relay.forget_requests()
    status(send(None, target="GET /health"))
    assert relay.new_requests == 4


def test_many_equal_requests_are_not_all_followed_by_a_look_at_the_results(relay, sink, send):
    has_committed = Mock(side_effect=lambda: len(sink.results) > 160)
    with relay.inject_failure(Failure.LOSE_RESPONSE, has_committed):
        for number in range(160):
            assert status(send(None, target=f"POST /insert/{number}")) == 200
        with pytest.raises(ConnectionError):
            status(send(None, target="POST /commit"))
    assert has_committed.call_count <= 2 * 13  # The sink may send a response in two parts.


def test_the_relay_sends_each_part_of_a_response_at_once(relay, send, monkeypatch) -> None:
    delays = []

    async def forward_responses(self, link, responses, client):
        option = client.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
        delays.append(not option)

    monkeypatch.setattr(TcpRelay, "_forward_responses", forward_responses)
    send("1")
    wait_until(lambda: delays)
    assert delays == [False]
