"""HTTP, over a pair of connected sockets."""

from __future__ import annotations

import http.client
import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from kcluster.registry import server
from kcluster.registry.errors import RegistryError
from tests.support.registry.in_memory import InMemory
from tests.support.registry.served import listening

BODY = b'{"schema":"\\"int\\""}'
REGISTER = b"POST /subjects/s/versions HTTP/1.1\r\n"
SIZED = b"Content-Length: %d\r\n\r\n%s" % (len(BODY), BODY)
LIST = b"GET /subjects HTTP/1.1\r\n\r\n"


def talk(
    sent: bytes, authenticate: server.AuthenticateRequest | None = None
) -> list[tuple[int, object]]:
    """The status and the body of each response; of an error, its code."""
    client_socket, server_socket = socket.socketpair()
    with client_socket, ThreadPoolExecutor(1) as pool, client_socket.makefile("rb") as stream:
        served = pool.submit(
            server.RegistryServer(InMemory(), None, authenticate).serve_connection, server_socket
        )
        client_socket.sendall(sent)
        client_socket.shutdown(socket.SHUT_WR)
        served.result()
        responses: list[tuple[int, object]] = []
        is_open = True
        while is_open:
            line = stream.readline()
            if not line:
                break
            status = int(line.split()[1])
            headers = http.client.parse_headers(stream)
            is_open = headers["Connection"] != "close"
            body = None
            if status != 100 and (responses or not sent.startswith(b"HEAD")):
                assert headers["Content-Type"] == server.CONTENT_TYPE
                body = json.loads(stream.read(int(headers["Content-Length"])))
            is_error = body and status >= 400
            responses.append((status, body["error_code"] if is_error else body))
        return responses


@pytest.mark.parametrize(
    "rest",
    [
        SIZED,
        pytest.param(b"Content-Type: \r\n" + SIZED, id="KP 1267"),
        b"Content-Type: application/octet-stream\r\n" + SIZED,
        b"Transfer-Encoding: chunked\r\n\r\n1;x\r\n{\r\n13\r\n%s\r\n0\r\nA: b\r\n\r\n" % BODY[1:],
    ],
)
def test_a_connection_serves_another_request_after_any_form_of_body(rest: bytes) -> None:
    assert talk(REGISTER + rest + LIST) == [(200, {"id": 1}), (200, ["s"])]


def test_head_has_no_body_and_a_client_may_ask_before_it_sends_one() -> None:
    sent = b"HEAD /subjects HTTP/1.1\r\n\r\n" + REGISTER + b"Expect: 100-continue\r\n" + SIZED
    assert talk(sent) == [(200, None), (100, None), (200, {"id": 1})]


def test_a_subject_may_be_sent_as_utf_8_without_percent_signs() -> None:
    sent = "POST /subjects/voilà-…/versions HTTP/1.1\r\n".encode() + SIZED + LIST
    assert talk(sent)[1] == (200, ["voilà-…"])


def test_an_error_can_quote_what_is_no_unicode() -> None:
    body = json.dumps({"schema": json.dumps("\ud800")}).encode()
    assert talk(REGISTER + b"Content-Length: %d\r\n\r\n%s" % (len(body), body)) == [(422, 42201)]


@pytest.mark.parametrize("origin", [b"https://example.com", b"null", b"http://localhost:8081"])
def test_a_web_page_cannot_change_the_registry(origin: bytes) -> None:
    headers = b"Host: localhost:8081\r\nOrigin: %s\r\n" % origin
    assert talk(REGISTER + headers + SIZED + LIST) == [(403, 40301), (200, [])]


def test_the_access_check_gets_lookups_as_reads_and_can_refuse() -> None:
    calls = []

    def check(authorization: str | None, is_write: bool, _: socket.socket) -> None:
        calls.append((authorization, is_write))
        raise RegistryError(40101, "no")

    lookup = b"POST /subjects/s HTTP/1.1\r\nAuthorization: Basic x\r\n" + SIZED
    assert talk(lookup + REGISTER + SIZED, check) == [(401, 40101)] * 2
    assert calls == [("Basic x", False), (None, True)]


@pytest.mark.parametrize(
    ("sent", "status"),
    [
        (b"nonsense\r\n\r\n", 400),
        (REGISTER + b"Content-Length: -1\r\n\r\n", 400),
        (REGISTER + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n", 400),
        (REGISTER + b"Transfer-Encoding: chunked\r\n\r\nx\r\n", 400),
        (REGISTER + b"Transfer-Encoding: chunked\r\n\r\n1\r\n{}\r\n0\r\n\r\n", 400),
        (REGISTER + b"A: %s\r\n" % (b"a" * 30_000) * 3, 431),
        (REGISTER + b"Content-Length: 10000000\r\n\r\n" + b" " * 10_000_000, 413),
    ],
    ids=lambda value: value if isinstance(value, int) else "",
)
def test_what_is_no_valid_request_gets_an_error_in_json(sent: bytes, status: int) -> None:
    assert talk(sent) == [(status, status)]


@pytest.mark.parametrize("sent", [b"", b"GET /sub", REGISTER + SIZED[:-1], LIST])
def test_a_silent_connection_is_closed(sent: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "IDLE_MS", 10)
    client_socket, server_socket = socket.socketpair()
    with client_socket:
        client_socket.sendall(sent)
        server.RegistryServer(InMemory(), None, None).serve_connection(server_socket)
    assert server_socket.fileno() == -1


def test_a_large_body_that_was_refused_or_cut_short_frees_its_place() -> None:
    shared = server.RegistryServer(InMemory(), None, None)
    for missing in [0, 1] * server.LARGE_BODIES_MAX:
        client_socket, server_socket = socket.socketpair()
        talking = threading.Thread(target=shared.serve_connection, args=(server_socket,))
        talking.start()
        with client_socket:
            size = 2 * server.SMALL_BODY_BYTES
            client_socket.sendall(
                REGISTER + b"Content-Length: %d\r\n\r\n" % (size + missing) + b" " * size
            )
        talking.join()
    assert all(shared.large_bodies.acquire(False) for _ in range(server.LARGE_BODIES_MAX))


def test_a_parameter_without_effect_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    sent = b"GET /schemas?ruleType=A&aliases=false&deleted=true&other=1 HTTP/1.1\r\n\r\n"
    assert talk(sent * 2) == [(200, [])] * 2
    assert caplog.messages == [
        "the registry ignores the parameter ruleType, which a request has set"
    ]


def put_config(settings: dict[str, object]) -> int:
    body = json.dumps({"compatibility": "FULL"} | settings).encode()
    [(status, _)] = talk(b"PUT /config HTTP/1.1\r\nContent-Length: %d\r\n\r\n" % len(body) + body)
    return status


def test_each_ignored_setting_of_an_accepted_request_is_logged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    assert put_config({"compatibility": "WRONG", "refused": 1}) == 422
    defaults = {"alias": None, "compatibilityPolicy": "STRICT"}
    assert put_config({"validateFields": True, "unknown": False, **defaults}) == 200
    assert caplog.messages == [
        "the registry ignores the setting 'validateFields' of PUT /config",
        "the registry ignores the setting 'unknown' of PUT /config",
    ]


def test_the_log_of_ignored_settings_is_bounded(caplog: pytest.LogCaptureFixture) -> None:
    assert put_config({f"{number}\n" * 200: 1 for number in range(21)}) == 200
    *named, total = caplog.messages
    assert len(named) == 20
    assert all(len(line) < 200 and "\n" not in line for line in named)
    assert "21 settings" in total


BROWSER = {"User-Agent": "Mozilla/5.0 (X11; Linux x86_64)", "Accept-Language": "en"}


@pytest.mark.parametrize(
    ("host", "headers", "status"),
    [
        ("other.example:8081", BROWSER, 403),
        ("localhost.other.example", BROWSER, 403),
        ("other.example", BROWSER | {"User-Agent": "set by the page"}, 403),
        ("other.example", {"Origin": "http://other.example"}, 403),
        ("LOCALHOST:8081", BROWSER, 200),
        ("[::1]:8081", BROWSER, 200),
        ("registry.test:8081", BROWSER, 200),
        ("other.example", {"User-Agent": "Java/21"}, 200),
        ("other.example", {"User-Agent": "Mozilla/5.0 (Linux) PowerShell/7.4"}, 200),
        ("other.example", {"Accept-Language": "*", "Sec-Fetch-Mode": "cors"}, 200),
    ],
)
def test_only_a_browser_needs_a_known_host_name(
    host: str, headers: dict[str, str], status: int
) -> None:
    with listening(
        server.RegistryServer(InMemory(), None, None, [" Registry.test"]).serve_connection
    ) as port:
        connection = http.client.HTTPConnection("127.0.0.1", port)
        connection.request("GET", "/subjects", headers={"Host": host, **headers})
        with connection.getresponse() as response:
            connection.close()
            assert response.status == status
