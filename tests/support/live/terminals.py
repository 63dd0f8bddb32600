"""Runs the TUI in a pseudo-terminal."""

from __future__ import annotations

import itertools
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator

import psutil
import pytest

from tests.support.waiting import wait_until

SEEN_S = 40


COMMAND = [sys.executable, "-m", "kcluster.cli.main"]

# `kill-server` returns before the server has exited. A session that began under the same name
# could reach that server, and would end with it.
SERVER_NUMBERS = itertools.count()


class Terminal:
    """One tmux session."""

    def __init__(self, size: tuple[int, int], *words: str, **environment: str) -> None:
        self._server = f"kcluster-{os.getpid()}-{next(SERVER_NUMBERS)}"
        line = " ".join([*COMMAND, *words, "; echo left with $?; exec cat"])
        variables = {**os.environ, "TMUX": "", **environment}
        subprocess.run(
            ["tmux", "-L", self._server, "-f", "/dev/null", "new-session", "-d",
             "-x", str(size[0]), "-y", str(size[1]), line],
            check=True, env=variables,
        )  # fmt: skip

    def run(self, *words: str) -> str:
        result = subprocess.run(
            ["tmux", "-L", self._server, *words], capture_output=True, text=True, check=True
        )
        return result.stdout

    def press(self, *keys: str) -> None:
        self.run("send-keys", *keys)

    @property
    def text(self) -> str:
        return self.run("capture-pane", "-p")

    def until_seen(self, *words: str) -> str:

        def text_with_words() -> str:
            text = self.text
            return text if all(word in text for word in words) else ""

        return wait_until(text_with_words, lambda: f"{words} in\n{self.text}", SEEN_S)

    @property
    def pid(self) -> int:
        """Return the pid of the program that runs in it: the child of its shell."""
        shell = int(self.run("display-message", "-p", "#{pane_pid}"))
        return int(psutil.Process(shell).children()[0].pid)

    def close(self) -> None:
        subprocess.run(["tmux", "-L", self._server, "kill-server"], check=False)


@pytest.fixture
def terminal() -> Iterator[Callable[..., Terminal]]:
    if shutil.which("tmux") is None:
        pytest.skip("tmux is not installed")
    terminals: list[Terminal] = []

    def make(*words: str, size: tuple[int, int] = (120, 40), **environment: str) -> Terminal:
        terminals.append(Terminal(size, *words, **environment))
        return terminals[-1]

    yield make
    for terminal in terminals:
        terminal.close()
