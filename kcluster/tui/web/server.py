"""The HTTP server of `kcluster top --web`.

A page of any other site can send requests to this server through the user's browser. So each
request has to pass three checks:

- Its path begins with the random token. A cookie would not do, because browsers also send cookies
  to the other ports of a host.
- `Origin` is the origin of our page. Browsers send it with every WebSocket (RFC 6455, section
  10.2).
- `Host` is an IP address or a name of this server. Another site can make its own name resolve to
  our address (DNS rebinding), and would then pass the check of `Origin`.
"""

from __future__ import annotations

import asyncio
import contextlib
import html
import secrets
import socket
from collections.abc import AsyncIterator, Callable, Sequence
from importlib import resources
from string import Template
from typing import Final

from aiohttp import web
from aiohttp.typedefs import Handler

from kcluster.tui.terminal.shutdown import ShutdownGuard
from kcluster.tui.web import tab
from kcluster.world.host_header import is_own_host

TABS_MAX: Final = 8
"""How many tabs may show the TUI at once. Each has a process."""
MESSAGE_BYTES: Final = 1024 * 1024
"""The largest message of a page, which is a pasted text."""
HEARTBEAT_S: Final = 15.0
"""A browser that is silent for so long gets a ping, and has half of this time to respond."""


HEADERS: Final = {
    # Links in records can be clicked, and their sites must not learn our address with the token.
    "Referrer-Policy": "no-referrer",
    # The page loads nothing from elsewhere, and no other page can show it in a frame.
    "Content-Security-Policy": (
        "default-src 'self'; style-src 'self' 'unsafe-inline'; img-src data:; base-uri 'none';"
        " form-action 'none'; frame-ancestors 'none'"
    ),
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-store",
}

FILES: Final = {
    "page.js": ("kcluster.tui.web", "page.js", "text/javascript"),
    "textual.js": ("textual_serve", "static/js/textual.js", "text/javascript"),
    "xterm.css": ("textual_serve", "static/css/xterm.css", "text/css"),
    "font.ttf": ("textual_serve", "static/fonts/RobotoMono-VariableFont_wght.ttf", "font/ttf"),
}
"""What the page loads, by its name: the package, the path in it, and the media type."""


class TuiWebServer:
    def __init__(
        self, command: Sequence[str], host: str, *, title: str, is_read_only: bool
    ) -> None:
        """`command` is the command line that runs the TUI for one tab. `host` is the name or
        address that users open."""
        self.token = secrets.token_hex(16)
        self._command = command
        self._title = title
        self._is_read_only = is_read_only
        self._names = {host.lower()}
        self._sockets: set[web.WebSocketResponse] = set()
        self._processes = asyncio.Semaphore(TABS_MAX)
        """Limits the number of tab processes. A process exits a little after its WebSocket closes,
        and the next process waits for this exit."""

    async def serve(
        self, listener: socket.socket, shutdown_guard: ShutdownGuard, on_ready: Callable[[], object]
    ) -> None:
        """Serve until `shutdown_guard` has a signal, and then close all tabs.

        If closing takes too long, this process is forced to exit, and the processes of the tabs
        notice the end of their input.
        """
        loop = asyncio.get_running_loop()
        is_asked = asyncio.Event()
        shutdown_guard.set_exit_callback(lambda: loop.call_soon_threadsafe(is_asked.set))
        async with self.serving(listener):
            on_ready()
            await is_asked.wait()

    @contextlib.asynccontextmanager
    async def serving(self, listener: socket.socket) -> AsyncIterator[None]:
        application = web.Application(middlewares=[self._check_request])
        application.add_routes(
            [
                web.get("/{token}", self._serve_page),
                web.get("/{token}/socket", self._serve_websocket),
                web.get("/{token}/{name}", self._serve_file),
            ]
        )
        application.on_response_prepare.append(_add_headers)
        application.on_shutdown.append(self._close_tabs)
        runner = web.AppRunner(
            application,
            access_log=None,
            shutdown_timeout=tab.END_S + 2,
            # macOS refuses this option for a connection that is already reset, and aiohttp would
            # print a traceback. The heartbeats of the websocket find a browser that has gone.
            tcp_keepalive=False,
        )
        await runner.setup()
        try:
            await web.SockSite(runner, listener).start()
            yield
        finally:
            await runner.cleanup()

    @web.middleware
    async def _check_request(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        host = request.headers.get("Host", "").lower()
        if not is_own_host(host, self._names):
            raise web.HTTPForbidden(
                text="This server does not respond to that name. Use its IP address instead, or"
                " start kcluster top --web with --host and that name.\n"
            )
        origin = request.headers.get("Origin")
        if (origin is not None or "Upgrade" in request.headers) and origin != f"http://{host}":
            raise web.HTTPForbidden(text="Other pages may not use this server.\n")
        token = request.match_info.get("token", "")
        if not (token.isascii() and secrets.compare_digest(token, self.token)):
            raise web.HTTPForbidden(
                text="The token in this address is missing or wrong. Open the whole address that"
                " kcluster top --web has printed; it is a new one after each start.\n"
            )
        return await handler(request)

    async def _serve_page(self, request: web.Request) -> web.Response:
        page = Template((resources.files("kcluster.tui.web") / "page.html").read_text("utf-8"))
        text = page.substitute(token=self.token, title=html.escape(self._title))
        return web.Response(text=text, content_type="text/html")

    async def _serve_file(self, request: web.Request) -> web.Response:
        if request.match_info["name"] not in FILES:
            raise web.HTTPNotFound
        package, path, kind = FILES[request.match_info["name"]]
        return web.Response(body=(resources.files(package) / path).read_bytes(), content_type=kind)

    async def _serve_websocket(self, request: web.Request) -> web.WebSocketResponse:
        try:
            columns, rows = tab.clamp_terminal_size(
                request.query.get("width"), request.query.get("height")
            )
        except ValueError:
            raise web.HTTPBadRequest(text="width and height have to be whole numbers.\n") from None
        websocket = web.WebSocketResponse(heartbeat=HEARTBEAT_S, max_msg_size=MESSAGE_BYTES)
        await websocket.prepare(request)
        if sum(not other.closed for other in self._sockets) >= TABS_MAX:
            why = f"{TABS_MAX} tabs show this TUI, which is the limit. Close one."
            await _close_with_reason(websocket, why)
            return websocket
        self._sockets.add(websocket)
        try:
            async with self._processes:
                if not websocket.closed:
                    browser_tab = tab.BrowserTab(websocket, is_read_only=self._is_read_only)
                    is_light = request.query.get("theme") == "light"
                    await browser_tab.run(self._command, columns, rows, is_light=is_light)
        finally:
            self._sockets.remove(websocket)
        return websocket

    async def _close_tabs(self, application: web.Application) -> None:
        why = "kcluster top --web was stopped."
        ends = [_close_with_reason(websocket, why) for websocket in self._sockets]
        with contextlib.suppress(TimeoutError):  # a browser does not read
            await asyncio.wait_for(asyncio.gather(*ends), 1)


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    response.headers.update(HEADERS)


async def _close_with_reason(websocket: web.WebSocketResponse, why: str) -> None:
    with contextlib.suppress(ConnectionError):
        await websocket.send_json(["ended", why])
    await websocket.close()
