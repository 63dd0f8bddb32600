"""Writes the output of the TUI in a thread, so that the application never waits for its terminal.

Textual's own writer makes the application wait after 30 writes, and dies of the first error.
"""

from __future__ import annotations

import os
import select
import threading
from collections.abc import Callable
from typing import Final

BEHIND_BYTES: Final = 16 * 1024
"""The application draws nothing while more bytes are unwritten. The limit is about one picture."""
UNWRITTEN_BYTES_MAX: Final = 8 * 1024 * 1024
"""`write` waits while more bytes are unwritten. Only what Textual draws by itself, as after a
resize, can exceed this limit."""
PIECE_BYTES: Final = 4096
"""The most that one system call writes. `close` cannot take back the piece that is under way."""


class OutputWriter:
    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._unwritten = bytearray()
        self._changed = threading.Condition()
        self._is_open = True
        self._is_writing = False
        self._on_empty: Callable[[], object] | None = None
        threading.Thread(target=self._write_loop, name="outbox", daemon=True).start()

    def write(self, data: bytes) -> None:
        """Add bytes to the output. They are dropped if a write has failed, or after `close`."""
        with self._changed:
            self._changed.wait_for(lambda: len(self._unwritten) <= UNWRITTEN_BYTES_MAX)
            if self._is_open:
                self._unwritten += data
                self._changed.notify_all()

    def is_behind(self, on_empty: Callable[[], object]) -> bool:
        """Return whether more than BEHIND_BYTES are unwritten. If so, the thread calls `on_empty`
        once when all is written."""
        with self._changed:
            if len(self._unwritten) <= BEHIND_BYTES:
                return False
            self._on_empty = on_empty
            return True

    def drain(self, timeout_s: float | None = None) -> None:
        """Wait until all is written, or a write has failed."""
        with self._changed:
            self._changed.wait_for(lambda: not (self._unwritten or self._is_writing), timeout_s)

    def close(self, last: bytes = b"", *, before_last: Callable[[], None] = lambda: None) -> None:
        """Discard the unwritten output, queue `last` as the final bytes, and ignore further
        writes.

        `before_last` is called first. The writer's thread cannot begin another piece of the output
        between that call and the queueing of `last`."""
        with self._changed:
            before_last()
            self._unwritten[:] = last
            self._is_open = False
            self._changed.notify_all()

    def _write_loop(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._unwritten or not self._is_open)
                piece = self._unwritten[:PIECE_BYTES]
                del self._unwritten[:PIECE_BYTES]
                self._is_writing = bool(piece)
            if not piece:
                return
            try:
                self._write_whole(piece)
            except OSError:
                self.close()  # the terminal is gone, which `shutdown.py` notices at the input
            with self._changed:
                self._is_writing = False
                self._changed.notify_all()
                if self._unwritten:
                    continue
                on_empty = self._on_empty
                self._on_empty = None
            if on_empty is not None:
                on_empty()

    def _write_whole(self, piece: bytearray) -> None:
        while piece:
            try:
                del piece[: os.write(self._descriptor, piece)]
            except BlockingIOError:  # another program has left the terminal in non-blocking mode
                select.select([], [self._descriptor], [])
