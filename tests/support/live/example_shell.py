"""Runs the examples of help texts in bash, as a user with a home directory of their own does."""

from __future__ import annotations

import contextlib
import os
import pty
import re
import shlex
import signal
import subprocess
import tempfile
import termios
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO

import pytest

from tests.support import commands, forked_python
from tests.support.live import terminals
from tests.support.waiting import wait_until

COMMAND_S = 60

UNFORKED = f'kcluster() {{ exec {shlex.join(terminals.COMMAND)} "$@"; }}'
"""A command that gets keys or Ctrl-C runs as a new process, so that no stand-in passes them on."""


class Shell:
    """Each method takes a line of bash, which has to succeed unless `exit_code` says otherwise.
    `prints` is a regular expression that its standard output and standard error, taken together,
    have to contain.

    The methods named `example...` take the line as a help text has it. `replace` puts other text in
    place of a foreign address or of a long duration in it."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.command_s = COMMAND_S
        """How long `run` and `example` wait for the end of a line."""
        self._processes: list[subprocess.Popen[bytes]] = []

    def write(self, name: str, text: str) -> None:
        (self.home / name).parent.mkdir(parents=True, exist_ok=True)
        (self.home / name).write_text(text)

    def write_program(self, name: str, script: str) -> None:
        """Write a shell script. Scripts in `bin` are on the PATH."""
        self.write(name, f"#!/bin/sh\n{script}\n")
        (self.home / name).chmod(0o755)

    def run(self, line: str, prints: str = "", exit_code: int = 0) -> str:
        """Run a line to its end, and return what it has printed."""
        with tempfile.TemporaryFile() as output:
            code = self._start(line, stdout=output).wait(self.command_s)
            text = _text_of(output.fileno())
        is_as_expected = code == exit_code and re.search(prints, text)
        assert is_as_expected, f"{line}\nexit code {code}\n{text}"
        return text

    def start(self, line: str, prints: str) -> subprocess.Popen[bytes]:
        """Start a line that keeps running, and wait until it has printed this. Its input stays
        open."""
        with tempfile.TemporaryFile() as output:
            process = self._start(f"{UNFORKED}; {line}", stdin=subprocess.PIPE, stdout=output)

            def has_printed() -> bool:
                assert process.poll() is None, f"{line}\nhas exited\n{_text_of(output.fileno())}"
                return re.search(prints, _text_of(output.fileno())) is not None

            wait_until(has_printed, lambda: f"{line}\n{_text_of(output.fileno())}")
        return process

    def interrupt(self, process: subprocess.Popen[bytes]) -> None:
        """Press Ctrl-C."""
        os.killpg(process.pid, signal.SIGINT)
        code = process.wait(COMMAND_S)
        assert code in (0, 128 + signal.SIGINT), f"{process.args!r}\nexit code {code}"

    def example(
        self, line: str, prints: str, replace: Mapping[str, str] | None = None, exit_code: int = 0
    ) -> str:
        return self.run(_replaced(line, replace), prints, exit_code)

    def example_until_ctrl_c(
        self, line: str, prints: str, replace: Mapping[str, str] | None = None
    ) -> None:
        self.interrupt(self.start(_replaced(line, replace), prints))

    def example_on_terminal(
        self, line: str, prints: str, keys: str, replace: Mapping[str, str] | None = None
    ) -> None:
        """Type the keys when the line has printed this. They have to end it."""
        screen, terminal = pty.openpty()
        termios.tcsetwinsize(terminal, (40, 120))
        os.set_blocking(screen, False)
        # Opening the terminal makes it the controlling one of the new session.
        script = f"{UNFORKED}; exec <> {os.ttyname(terminal)}; {_replaced(line, replace)}"
        printed = bytearray()

        def read_screen() -> str:
            with contextlib.suppress(BlockingIOError):
                while chunk := os.read(screen, 1 << 16):
                    printed.extend(chunk)
            return printed.decode(errors="replace")

        def has_exited() -> bool:
            read_screen()  # A program blocks while its terminal is full.
            return process.poll() is not None

        try:
            process = self._start(script, stdin=terminal, stdout=terminal)
            wait_until(
                lambda: re.search(prints, read_screen()), lambda: f"{line}\n{printed[-2000:]}"
            )
            os.write(screen, keys.encode())
            wait_until(has_exited, lambda: f"the end of {line}\n{printed[-2000:]}")
            assert process.returncode == 0, f"{line}\n{printed[-2000:]}"
        finally:
            os.close(screen)
            os.close(terminal)

    def close(self) -> None:
        for process in self._processes:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGTERM)
            process.communicate(timeout=COMMAND_S)
        commands.kcluster("down", "--all", "--force")

    def _start(
        self, line: str, stdout: IO[bytes] | int, stdin: int = subprocess.DEVNULL
    ) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(
            ["bash", "-e", "-o", "pipefail", "-c", line],
            stdin=stdin,
            stdout=stdout,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        self._processes.append(process)
        return process


def _text_of(descriptor: int) -> str:
    return os.pread(descriptor, os.fstat(descriptor).st_size, 0).decode(errors="replace")


def _replaced(line: str, replace: Mapping[str, str] | None) -> str:
    for old, new in (replace or {}).items():
        assert old in line, f"{old} is not in {line}"
        line = line.replace(old, new)
    return line


@pytest.fixture
def shell(
    live_home: Path, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Shell]:
    """A shell without a cluster.

    The clusters that it starts take free ports, and end with the test.
    """
    home = tmp_path_factory.mktemp("user")
    shell = Shell(home)
    shell.write_program("bin/kcluster", f'exec {shlex.join(commands.program())} "$@"')
    shell.write_program("bin/python", f'exec {shlex.join(forked_python.python())} "$@"')
    monkeypatch.chdir(home)
    monkeypatch.setenv("PATH", str(home / "bin"), prepend=os.pathsep)
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(home / ".config"))
    monkeypatch.setenv("KCLUSTER_HOME", str(home / "data"))
    monkeypatch.setenv("KCLUSTER_UP_ANY_PORT", "1")
    monkeypatch.setenv("SHELL", "/bin/bash")
    monkeypatch.setenv("TERM", "xterm")
    yield shell
    shell.close()
