"""Textual's connection with the server of `kcluster top --web`, in the process of a tab."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Final, TextIO

from textual.drivers.web_driver import WebDriver

from kcluster.tui.widgets.colours import LIGHT

if TYPE_CHECKING:
    from kcluster.tui.app import Top

REPORT_MOUSE: Final = re.compile(r"\x1b\[\?10(00|03|06|15)h")
"""xterm's control sequences that turn on reports of the mouse."""


class TabDriver(WebDriver):
    """Textual's driver for a browser tab. It writes through the `OutputWriter`, because a browser
    may stop reading. `tab.py` describes the packets."""

    def __init__(self, app: Top, *, mouse: bool = True, **options: Any) -> None:
        super().__init__(app, mouse=mouse, **options)
        assert app.ending is not None
        self._output_writer = app.ending.output_writer
        self._has_mouse = mouse
        self._is_light = app.view.palette is LIGHT

    def start_application_mode(self) -> None:
        super().start_application_mode()
        if self._is_light:  # OSC 10 and 11 of xterm set the colours of text and background.
            self.write(f"\x1b]10;{LIGHT.text}\x07\x1b]11;{LIGHT.background}\x07")

    def write(self, data: str) -> None:
        if self._has_mouse or not REPORT_MOUSE.fullmatch(data):  # WebDriver ignores --no-mouse
            self._write_packet(b"D", data)

    def write_meta(self, data: dict[str, object]) -> None:
        self._write_packet(b"M", json.dumps(data))

    def _write_packet(self, kind: bytes, text: str) -> None:
        content = text.encode(errors="replace")
        self._output_writer.write(kind + len(content).to_bytes(4) + content)

    def close(self) -> None:
        super().close()
        self._output_writer.drain()

    def deliver_binary(self, binary: BinaryIO | TextIO, *, save_path: Path, **_: Any) -> None:
        """Send a whole text file over the WebSocket. So no server keeps it, and it has no address
        that another page could ask for."""
        self.write_meta({"type": "file", "name": save_path.name, "text": binary.read()})
