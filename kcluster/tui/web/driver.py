"""Textual's connection with the server of `kcluster top --web`, in the process of a tab."""

from __future__ import annotations

import contextlib
import os
import re
import threading
from pathlib import Path
from typing import Any, BinaryIO, Final, TextIO

from textual.drivers.web_driver import WebDriver
from textual.messages import ExitApp

END_S: Final = 5.0
"""How long the application may take to end when the pipe from the server is closed."""

REPORT_MOUSE: Final = re.compile(r"\x1b\[\?10(00|03|06|15)h")
"""xterm's control sequences that turn on reports of the mouse."""


class TabDriver(WebDriver):
    """Ends the application when standard input is closed, and therefore also when the server is
    killed."""

    def run_input_thread(self) -> None:
        super().run_input_thread()
        if not self.exit_event.is_set():
            self._app.post_message(ExitApp())
            at_the_latest = threading.Timer(END_S, os._exit, [1])
            at_the_latest.daemon = True
            at_the_latest.start()

    def write(self, data: str) -> None:
        if self._mouse or not REPORT_MOUSE.fullmatch(data):  # WebDriver ignores --no-mouse
            with contextlib.suppress(BrokenPipeError):
                super().write(data)

    def write_meta(self, data: dict[str, object]) -> None:
        with contextlib.suppress(BrokenPipeError):
            super().write_meta(data)

    def deliver_binary(self, binary: BinaryIO | TextIO, *, save_path: Path, **_: Any) -> None:
        """Send a whole text file over the WebSocket. So no server keeps it, and it has no address
        that another page could ask for."""
        self.write_meta({"type": "file", "name": save_path.name, "text": binary.read()})
