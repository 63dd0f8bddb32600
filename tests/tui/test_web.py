"""The server of `kcluster top --web`, with a small program in place of the TUI."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import importlib.util
import json
import socket
import sys
from collections.abc import AsyncIterator, Awaitable, Callable

import psutil
import pytest
from aiohttp import ClientSession, ClientWebSocketResponse, WSMsgType, WSServerHandshakeError

from kcluster.cli.commands import top_web
from kcluster.errors import UsageError
from kcluster.tui.web import server, tab

GREET = """
import os, sys, time
def show(content): os.write(1, b"D" + len(content).to_bytes(4) + content)
os.write(1, b"__GANGLION__\\n")
show(b"%d %s %s" % (os.getpid(), os.environb[b"COLUMNS"], os.environb[b"ROWS"]))
"""
ECHO = f"""{GREET}
while head := sys.stdin.buffer.read(5):
    show(sys.stdin.buffer.read(int.from_bytes(head[1:])))
"""
"""Shows its pid and its size, and then the content of each packet that it gets."""


class Visitor:
    def __init__(self, client: ClientSession, origin: str, token: str) -> None:
        self.client = client
        self.token = token
        self.origin = origin

    async def status(self, path: str, **headers: str) -> int:
        async with self.client.get(path, headers=headers) as response:
            return response.status

    async def connect(
        self, token: str | None = None, query: str = "width=80&height=24", **headers: str | None
    ) -> ClientWebSocketResponse:
        """A header with the value None is left out."""
        sent = {name: text for name, text in ({"Origin": self.origin} | headers).items() if text}
        prefix = f"/{self.token}" if token is None else token
        return await self.client.ws_connect(f"{prefix}/socket?{query}", headers=sent)

    async def open_tab(self) -> tuple[ClientWebSocketResponse, psutil.Process]:
        websocket = await self.connect()
        return websocket, psutil.Process(int((await websocket.receive_bytes()).split()[0]))


@contextlib.asynccontextmanager
async def visit(program: str = ECHO, *, is_read_only: bool = False) -> AsyncIterator[Visitor]:
    command = [sys.executable, "-ISc", program]
    web_server = server.TuiWebServer(
        command, "Desk.example", title="<dev>", is_read_only=is_read_only
    )
    listener = socket.create_server(("127.0.0.1", 0))
    origin = f"http://127.0.0.1:{listener.getsockname()[1]}"
    async with ClientSession(origin) as client, web_server.serving(listener):
        yield Visitor(client, origin, web_server.token)


def in_loop(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    return functools.wraps(test)(lambda **fixtures: asyncio.run(test(**fixtures)))


async def until_ended(process: psutil.Process) -> None:
    while process.is_running():  # the time limit of the test is the deadline
        await asyncio.sleep(0.005)


async def is_refused(connecting: Awaitable[object], status: int = 403) -> bool:
    with pytest.raises(WSServerHandshakeError) as refused:
        await connecting
    return refused.value.status == status


@in_loop
async def test_nothing_is_served_without_the_token() -> None:
    async with visit() as visitor:
        assert await visitor.status(f"/{visitor.token}") == 200
        for wrong in ("", "/" + "0" * 32, f"/{visitor.token[:-1]}", f"/{visitor.token}0", "/é"):
            for path in ("", "/textual.js", "/download/1"):
                assert await visitor.status(wrong + path or "/") == 403
            assert await is_refused(visitor.connect(wrong))
    async with visit() as next_start:
        assert next_start.token != visitor.token


@in_loop
async def test_a_foreign_origin_is_refused_even_with_the_token() -> None:
    async with visit() as visitor:
        own_origin = visitor.origin
        for origin in (
            "http://evil.example",
            "null",
            "http://127.0.0.1:1",
            f"{own_origin}.evil.example",
        ):
            assert await visitor.status(f"/{visitor.token}", Origin=origin) == 403
            assert await visitor.status(f"/{visitor.token}/page.js", Origin=origin) == 403
            assert await is_refused(visitor.connect(Origin=origin))
        assert await is_refused(visitor.connect(Origin=None))


@in_loop
async def test_a_foreign_name_for_our_address_is_refused() -> None:
    async with visit() as visitor:
        for host in ("evil.example:80", "127.0.0.1.evil.example", "evil.example@localhost", ":"):
            assert await visitor.status(f"/{visitor.token}", Host=host) == 403
            assert await is_refused(visitor.connect(Host=host, Origin=f"http://{host}"))
        for host in ("localhost:9000", "[::1]:9000", "192.0.2.1", "desk.example:9000"):
            assert await visitor.status(f"/{visitor.token}", Host=host) == 200


@in_loop
async def test_the_page_keeps_its_address_to_itself_and_loads_only_our_files() -> None:
    async with visit() as visitor:
        response = await visitor.client.get(f"/{visitor.token}")
        page = await response.text()
        assert response.headers["Referrer-Policy"] == "no-referrer"
        assert "frame-ancestors 'none'" in response.headers["Content-Security-Policy"]
        assert "//" not in page and "&lt;dev&gt;" in page
        for name in server.FILES:
            assert f"/{visitor.token}/{name}" in page
            assert await visitor.status(f"/{visitor.token}/{name}") == 200
        assert await visitor.status(f"/{visitor.token}/..%2Fserver.py") == 404


@in_loop
async def test_keys_and_sizes_within_limits_reach_the_process() -> None:
    async with visit() as visitor:
        assert await is_refused(visitor.connect(query="width=NaN&height=24"), 400)
        websocket = await visitor.connect(query="width=999999999&height=-5")
        assert (await websocket.receive_bytes()).split()[1:] == [b"1000", b"1"]
        await websocket.send_json(["stdin", "kü"])
        assert await websocket.receive_bytes() == "kü".encode()
        await websocket.send_json(["resize", {"width": 90, "height": 10**9}])
        resize = json.loads(await websocket.receive_bytes())
        assert (resize["width"], resize["height"]) == (90, tab.ROWS_MAX)


@pytest.mark.parametrize(
    "nonsense",
    ["{", '["stdin", 5]', '["resize", {"width": 1.5, "height": []}]', "[" * 9_999, "x" * 2**21],
    ids=lambda text: text[:12],
)
@in_loop
async def test_a_message_that_no_page_sends_ends_the_tab(
    nonsense: str, caplog: pytest.LogCaptureFixture
) -> None:
    async with visit() as visitor:
        websocket, process = await visitor.open_tab()
        with contextlib.suppress(ConnectionError):
            await websocket.send_str(nonsense)
        assert all([message.type is not WSMsgType.BINARY async for message in websocket])
        await until_ended(process)
    assert not caplog.records


@in_loop
async def test_tabs_are_limited_and_a_closed_one_makes_room() -> None:
    async with visit() as visitor:
        tabs = [await visitor.open_tab() for _ in range(server.TABS_MAX)]
        kind, why = await (await visitor.connect()).receive_json()
        assert kind == "ended" and f"{server.TABS_MAX} tabs" in why
        await tabs[0][0].close()
        await visitor.open_tab()
        assert [process.is_running() for _, process in tabs[:2]] == [False, True]


@in_loop
async def test_a_process_that_outlives_its_tab_is_killed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tab, "END_S", 0)
    async with visit(f"{GREET}time.sleep(100)") as visitor:
        websocket, process = await visitor.open_tab()
        await websocket.close()
        await until_ended(process)


@pytest.mark.parametrize("is_read_only", [False, True])
@in_loop
async def test_the_error_of_a_process_is_kept_from_read_only_visitors(
    is_read_only: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    program = "raise SystemExit('.' * 200_000 + 'secret')"
    async with visit(program, is_read_only=is_read_only) as visitor:
        kind, text = await (await visitor.connect()).receive_json()
    assert kind == "ended" and ("secret" in text) != is_read_only
    printed = capsys.readouterr().err
    assert "secret" in printed and len(printed) == tab.TEXT_BYTES


@pytest.mark.parametrize("host", ["0.0.0.0", "::", "0", "192.0.2.1"])
def test_only_a_read_only_screen_listens_beyond_loopback(
    host: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(socket, "create_server", lambda address, family: "listening")
    with pytest.raises(UsageError, match="needs --read-only"):
        top_web.open_listening_socket(host, 0, is_read_only=False)
    assert top_web.open_listening_socket(host, 0, is_read_only=True) == "listening"


def test_a_port_in_use_is_named() -> None:
    with top_web.open_listening_socket("localhost", 0, is_read_only=False) as first:
        port = first.getsockname()[1]
        with pytest.raises(UsageError, match=f"cannot listen on port {port} of 127.0.0.1"):
            top_web.open_listening_socket("127.0.0.1", port, is_read_only=False)


def test_without_the_extra_the_error_says_how_to_get_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(importlib.util, "find_spec", lambda name: None)
    with pytest.raises(UsageError) as refused:
        top_web.serve_web_tui("dev", None, None, is_read_only=False)
    assert refused.value.hint.endswith(" 'aiohttp>=3.13,<4' 'textual-serve>=1.1.3,<2'")
