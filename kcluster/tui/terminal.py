"""Textual's connection with the terminal."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any

from textual.drivers.linux_driver import LinuxDriver

if TYPE_CHECKING:
    from kcluster.tui.app import Top

ENTER_ALTERNATE_SCREEN = "\x1b[?1049h"


class TerminalDriver(LinuxDriver):
    """Writes through the `Outbox`. Textual has this driver for macOS, too."""

    def __init__(self, app: Top, **options: Any) -> None:
        super().__init__(app, **options)
        assert app.ending is not None
        self._outbox = app.ending.outbox
        self._encoding = sys.stderr.encoding
        self._has_first_picture = app.is_drawn

    def write(self, data: str) -> None:
        if data == ENTER_ALTERNATE_SCREEN and self._has_first_picture:
            self._has_first_picture = False  # entering it again would clear the picture
        else:
            self._outbox.write(data.encode(self._encoding, "backslashreplace"))

    def close(self) -> None:
        super().close()
        self._outbox.drain()
