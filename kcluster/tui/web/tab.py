"""Runs the TUI for one tab of a browser, in a process of its own.

The process speaks the protocol of Textual's `WebDriver` on its standard input and output: after a
first line, each packet has a letter (D for the bytes of a terminal, M for JSON), its size in four
bytes, and its content.

The page sends JSON lists such as ["stdin", "k"]. It gets the bytes for its terminal in binary
messages, and JSON lists in text messages: see `page.js`.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import sys
from collections.abc import Sequence
from subprocess import PIPE
from typing import Final

from aiohttp import WSMsgType, web

GREETING: Final = b"__GANGLION__\n"
"""The first line of `WebDriver`."""
COLUMNS_MAX = 1_000
ROWS_MAX = 500
TEXT_BYTES: Final = 64 * 1024
"""How much is kept of what the process prints besides the TUI, for each of its two streams."""
END_S: Final = 5.0
"""How long the process may take to end after its tab is closed. Then it is killed."""

ENVIRONMENT: Final = {
    "KCLUSTER_TAB": "1",  # `kcluster top` then shows the TUI, and starts no further server
    "TEXTUAL_DRIVER": "kcluster.tui.web.driver:TabDriver",
    "TEXTUAL_COLOR_SYSTEM": "truecolor",
}


def clamp_terminal_size(columns: object, rows: object) -> tuple[int, int]:
    """Return the terminal size that a web page asks for, clamped to the limits. Raise ValueError if
    the values are not integers."""
    column_count = max(int(str(columns)), 1)
    row_count = max(int(str(rows)), 1)
    return min(column_count, COLUMNS_MAX), min(row_count, ROWS_MAX)


class BrowserTab:
    def __init__(self, socket: web.WebSocketResponse, *, is_read_only: bool) -> None:
        self._socket = socket
        self._is_read_only = is_read_only

    async def run(self, command: Sequence[str], columns: int, rows: int, *, is_light: bool) -> None:
        """Run the TUI's process for this tab. Return when it has exited, by itself or because the
        WebSocket was closed."""
        environment = os.environ | ENVIRONMENT | {"COLUMNS": str(columns), "ROWS": str(rows)}
        environment["COLORFGBG"] = "0;15" if is_light else "15;0"  # see `palette_for`
        environment.pop("NO_COLOR", None)  # it is about the terminal of the server
        process = await asyncio.create_subprocess_exec(
            *command,
            env=environment,
            stdin=PIPE,
            stdout=PIPE,
            stderr=PIPE,
            start_new_session=True,  # Ctrl-C in the terminal is for the server
        )
        assert process.stdin is not None
        output = asyncio.create_task(self._forward_output(process))
        try:
            await self._forward_input(process.stdin)
        finally:
            process.stdin.close()
            await asyncio.wait([output], timeout=END_S)
            if process.returncode is None:
                process.kill()
                await asyncio.wait([output], timeout=1)
            output.cancel()

    async def _forward_input(self, stdin: asyncio.StreamWriter) -> None:
        """Forward keys and resizes from the browser to the process. Return when the WebSocket is
        closed, or sends something that our page never sends."""
        with contextlib.suppress(ValueError, RecursionError):
            async for message in self._socket:
                match message.json() if message.type is WSMsgType.TEXT else None:
                    case ["stdin", str(keys)]:
                        await _write_packet(stdin, b"D", keys)
                    case ["resize", {"width": width, "height": height}]:
                        columns, rows = clamp_terminal_size(width, height)
                        resize = {"type": "resize", "width": columns, "height": rows}
                        await _write_packet(stdin, b"M", json.dumps(resize))
                    case ["ping", str(time)]:
                        await self._send(["pong", time])
                    case ["focus" | "blur"]:
                        pass
                    case _:
                        return

    async def _forward_output(self, process: asyncio.subprocess.Process) -> None:
        """Forward the TUI's output to the browser, and then what the process prints when it
        exits."""
        assert process.stdout is not None and process.stderr is not None
        errors = asyncio.create_task(_read_tail(process.stderr))
        with contextlib.suppress(asyncio.IncompleteReadError):
            await self._forward_packets(process.stdout)
        text = await _read_tail(process.stdout) + await errors
        if await process.wait() != 0:
            with contextlib.suppress(OSError):  # the terminal of the server may be gone
                sys.stderr.write(text)
            if self._is_read_only:  # a traceback shows variables, which may hold a password
                text = "The terminal in which kcluster top --web runs says why."
        await self._send(["ended", text])
        await self._socket.close()

    async def _forward_packets(self, stdout: asyncio.StreamReader) -> None:
        await stdout.readuntil(GREETING)
        while True:
            head = await stdout.readexactly(5)
            content = await stdout.readexactly(int.from_bytes(head[1:]))
            if head.startswith(b"D"):
                await self._send(content)
                continue
            match json.loads(content):
                case {"type": "file"} as file:
                    await self._send(["file", file])
                case {"type": "exit"}:
                    await self._send(["ended", ""])
                    return

    async def _send(self, message: bytes | list[object]) -> None:
        """Send a message to the browser. This waits while the browser does not read, and does
        nothing if the tab is closed."""
        with contextlib.suppress(ConnectionError):
            if isinstance(message, bytes):
                await self._socket.send_bytes(message)
            else:
                await self._socket.send_json(message)


async def _write_packet(stdin: asyncio.StreamWriter, kind: bytes, text: str) -> None:
    """Send a packet to the process, unless it has ended."""
    content = text.encode(errors="replace")
    if not stdin.is_closing():
        stdin.write(kind + len(content).to_bytes(4) + content)
        with contextlib.suppress(ConnectionError):
            await stdin.drain()


async def _read_tail(stream: asyncio.StreamReader) -> str:
    """Read a stream to its end, and return its last `TEXT_BYTES`."""
    tail = b""
    while more := await stream.read(TEXT_BYTES):
        tail = (tail + more)[-TEXT_BYTES:]
    return tail.decode(errors="replace")
