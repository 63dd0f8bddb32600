"""Runs a command on a pseudo-terminal. Unlike `terminals.py`, this needs no tmux, and gives the
bytes that the command prints instead of the picture that they make."""

from __future__ import annotations

import contextlib
import os
import pty
import select
import subprocess
import termios
import time
from collections.abc import Mapping
from typing import Any

import psutil

SEEN_S = 40
END_S = 5
"""The docs promise 2 s. The rest is for a busy machine."""


class Pty:
    """A command on a pseudo-terminal that reads only when the test says so."""

    def __init__(self, command: list[str], env: Mapping[str, str], **options: Any) -> None:
        """`options` are further arguments of `subprocess.Popen`."""
        self._ours, self._its = pty.openpty()
        termios.tcsetwinsize(self._its, (40, 120))
        self._modes = termios.tcgetattr(self._its)
        self.process = subprocess.Popen(
            command,
            stdin=self._its,
            stdout=self._its,
            stderr=self._its,
            env={**env, "TERM": "xterm-256color"},
            start_new_session=True,
            **options,
        )

    def until_seen(self, text: bytes) -> bytes:
        printed = b""
        deadline = time.monotonic() + SEEN_S
        while text not in printed:
            left_s = max(0, deadline - time.monotonic())
            assert select.select([self._ours], [], [], left_s)[0], (
                f"no {text!r} in {printed[-900:]!r}"
            )
            printed += os.read(self._ours, 65536)
            if b"\x1b[c" in printed[-8:]:
                self.press(b"\x1b[?1;2c")  # the response to DA1
        return printed

    def until_quiet(self) -> None:
        while select.select([self._ours], [], [], 1)[0]:
            os.read(self._ours, 65536)

    def press(self, keys: bytes) -> None:
        os.write(self._ours, keys)

    def stall(self) -> None:
        """Take no more output, as if the buffer were full."""
        termios.tcflow(self._its, termios.TCOOFF)

    def resume(self) -> None:
        termios.tcflow(self._its, termios.TCOON)

    def until_full(self, keys: bytes = b"") -> None:
        """Read nothing until the buffer is full. The keys make the command print."""
        deadline = time.monotonic() + SEEN_S
        while select.select([], [self._its], [], 0.2)[1]:
            assert time.monotonic() < deadline
            self.press(keys)
            select.select([], [], [], 0.02)

    def hang_up(self) -> None:
        os.close(self._ours)
        self._ours = -1

    def end(self, number: int) -> int:
        self.process.send_signal(number)
        return self.process.wait(END_S)

    @property
    def has_its_modes(self) -> bool:
        return termios.tcgetattr(self._its) == self._modes

    def until_child(self, word: str, keys: bytes = b"") -> psutil.Process:
        while True:  # the time limit of the test is the deadline
            for child in psutil.Process(self.process.pid).children():
                with contextlib.suppress(psutil.Error):
                    if word in child.cmdline():
                        return child
            self.press(keys)
            while select.select([self._ours], [], [], 0.1)[0]:
                os.read(self._ours, 65536)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        for descriptor in {self._ours, self._its} - {-1}:
            os.close(descriptor)
