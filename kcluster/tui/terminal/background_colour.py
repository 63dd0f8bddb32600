"""Asks the terminal for its background colour, so that the TUI can use colours that fit it.

The request is OSC 11 of xterm, which not all terminals know. So a second request follows, which
asks for the device attributes (DA1). All terminals respond to DA1. After that response, nothing
else will come. Between request and response there is time for other work, such as imports.
"""

from __future__ import annotations

import os
import re
import select
import termios
import time

QUERY = b"\x1b]11;?\x1b\\\x1b[c"
"""Asks for the background colour, then for the device attributes."""
MARK_PASTES = b"\x1b[?2004h"
"""Turns on xterm's bracketed paste mode. Without it, a pasted text would count as keys."""
UNMARK_PASTES = b"\x1b[?2004l"
COLOUR = re.compile(rb"\x1b\]11;rgba?:([0-9a-f]+)/([0-9a-f]+)/([0-9a-f]+)", re.IGNORECASE)
"""The response with the background colour."""
END = re.compile(rb"\x1b\[\?[0-9;]*c")
"""The response with the device attributes, which comes last."""
END_BYTES_MAX = 256
RESPONSE_S = 1.0
"""The longest wait. Terminals respond within a millisecond, but they may be far away."""


class BackgroundColourQuery:
    """A context manager that asks the terminal for its background colour. Inside it, the terminal
    echoes neither what is typed nor its response. From then on, it marks pasted text."""

    def __init__(self, input_fd: int = 0, output_fd: int = 1) -> None:
        """The terminal has two descriptors, because `</dev/tty` opens it only for reading."""
        self._input_fd = input_fd
        self._output_fd = output_fd
        self._has_responded = False

    def __enter__(self) -> BackgroundColourQuery:
        self._before = termios.tcgetattr(self._input_fd)
        quiet = termios.tcgetattr(self._input_fd)
        quiet[3] &= ~(termios.ECHO | termios.ICANON)
        termios.tcsetattr(self._input_fd, termios.TCSANOW, quiet)
        os.write(self._output_fd, MARK_PASTES + QUERY)
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is not None:
            os.write(self._output_fd, UNMARK_PASTES)
        # What was typed meanwhile is for the application. A late response would look like keys.
        how = termios.TCSADRAIN if self._has_responded else termios.TCSAFLUSH
        termios.tcsetattr(self._input_fd, how, self._before)

    def read_colour(self) -> tuple[int, int, int] | None:
        """Wait for the response, and return red, green and blue between 0 and 255. Return None if
        the terminal does not report its colour."""
        response = bytearray()
        deadline = time.monotonic() + RESPONSE_S
        while not END.search(response[-END_BYTES_MAX:]):
            left_s = deadline - time.monotonic()
            if left_s <= 0 or not select.select([self._input_fd], [], [], left_s)[0]:
                break
            more = os.read(self._input_fd, 1)  # The mark of a paste may follow the response.
            if not more:
                break
            response += more
        self._has_responded = END.search(response) is not None
        match = COLOUR.search(response)
        if match is None:
            return None
        red, green, blue = (int(part, 16) * 255 // (16 ** len(part) - 1) for part in match.groups())
        return red, green, blue
