"""Does what the README shows, with the commands and the code that stand in it."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.server_logs import LOG_LINKS_VARIABLE
from tests.support.live.pseudo_terminal import SEEN_S, Pty
from tests.support.pages import README, ROOT, blocks

HIDDEN_VARIABLES = ("KCLUSTER_", "XDG_", "PYTHON", "PYTEST_", "MAKE", "SUITE", "TESTS_")
"""Prefixes of the variables by which the environment of the tests would show through. Those with
TESTS_ name the fork servers, which would run this checkout and Python instead of the reader's."""

DOWN_KEY = b"\x1b[B"


def block_with(text: str) -> str:
    """Return the one block of the README that contains this text."""
    [found] = [block.text for block in blocks(README) if text in block.text]
    return found


def line_with(text: str) -> str:
    """Return the one line in the blocks of the README that contains this text."""
    [line] = [line for line in block_with(text).splitlines() if text in line]
    return line.removeprefix("$ ")


@dataclass
class Reader:
    """The shell of somebody who follows the README, in a home directory of their own."""

    home: Path
    path: str
    """The PATH, on which `kcluster`, `python` and `pytest` are found."""
    profile: str = ""
    """Commands that run before each script, such as `ulimit`."""
    variables: dict[str, str] = field(default_factory=dict)
    options: dict[str, Any] = field(default_factory=dict)
    """Further arguments of `subprocess.Popen`."""

    @property
    def environment(self) -> dict[str, str]:
        inherited = {
            name: value
            for name, value in os.environ.items()
            if name == LOG_LINKS_VARIABLE or not name.startswith(HIDDEN_VARIABLES)
        }
        own = {"HOME": str(self.home), "PATH": self.path, "KCLUSTER_UP_ANY_PORT": "1"}
        return inherited | own | self.variables

    def _command(self, script: str) -> list[str]:
        return ["bash", "-c", f"set -e -o pipefail\ncd\n{self.profile}\n{script}"]

    def run(self, script: str, code: int = 0) -> str:
        """Run a script that has to end with this exit code, and return all that it has printed."""
        result = subprocess.run(
            self._command(script),
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
            **self.options,
        )
        assert result.returncode == code, f"{script}\n{result.stdout}"
        return result.stdout

    def stop_clusters(self) -> None:
        self.run("kcluster down --all --force")

    def kill_a_leader_in_the_tui(self, command: str) -> None:
        terminal = Pty(self._command(f"exec {command}"), env=self.environment, **self.options)
        with contextlib.closing(terminal):
            terminal.until_seen(b"Overview")
            terminal.press(b"g")
            terminal.until_seen(b"load-0")
            terminal.press(DOWN_KEY + b"k")
            terminal.until_seen(b"SIGKILL")
            terminal.press(b"y")
            terminal.until_seen(b"KILLED")
            terminal.press(b"r")
            terminal.until_seen(b"HEALTHY")
            terminal.press(b"g")
            terminal.until_seen(b"lost 0")
            terminal.press(b"q")
            terminal.until_seen(b"keep the cluster running")
            terminal.press(b"q")
            terminal.until_seen(b"is still running")
            assert terminal.process.wait(SEEN_S) == 0
        self.run("kcluster purge --confirm dev")

    def kill_a_leader_with_commands(self) -> None:
        output = self.run(block_with("kcluster kill-broker --leader-of") + "kcluster down")
        assert "hello" in output.splitlines()
        assert "each partition has a leader and enough in-sync replicas" in output

    def run_the_test(self) -> None:
        test = block_with("def test_orders")
        self.run(f"cat > test_orders.py <<'END'\n{test}END")
        assert "1 passed" in self.run("pytest test_orders.py")

    def run_test_app(self, options: str = "") -> str:
        """Run `test-app` on the example with these further options, and return the report of its
        failure."""
        shutil.copytree(ROOT / "examples" / "shipping", self.home / "shipping")
        command = line_with("kcluster test-app").replace(" -- ", f" {options} -- ")
        return self.run(f"cd shipping\n{command}", code=11)
