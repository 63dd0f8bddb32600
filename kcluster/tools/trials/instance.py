"""One instance of the user's program, with a directory of its own for its state.

State that one run leaves would change the results of the next. So an instance runs in a new
directory, which has a link to each entry of the user's working directory: relative paths lead to
the same files, and what the program creates is its own. A restart keeps the directory.
"""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from kcluster.errors import InvalidInput, Unhealthy
from kcluster.processes.programs import Programs
from kcluster.tools.chaos.scenarios.program import shell_status

END_S: Final = 10.0
"""How long the program has to end after SIGTERM."""

OUTPUT_BYTES: Final = 4_000
OUTPUT_LINES: Final = 8
"""How much of the end of the program's output is shown."""
BEGINNING_BYTES: Final = 32_000
"""How much of the start of the output is searched for the name of a framework."""


class Instance:
    def __init__(
        self, programs: Programs, environment: Mapping[str, str], log: Path, directory: Path | None
    ) -> None:
        """`log` gets the output. With `directory`, the instance shares that of another one."""
        self._programs = programs
        self._log = log
        self._process: subprocess.Popen[bytes] | None = None
        own = Path(tempfile.mkdtemp(dir=programs.directory))
        self.directory = directory or own / (Path.cwd().name or "work")
        if directory is None:
            self.directory.mkdir()
            for entry in Path.cwd().iterdir():
                (self.directory / entry.name).symlink_to(entry)
        java = f"{environment.get('JAVA_TOOL_OPTIONS', '')} '-Djava.io.tmpdir={own}'"
        self._environment = {"PORT": str(_free_port()), "PYTHONUNBUFFERED": "1", **environment} | {
            "PWD": str(self.directory), "TMPDIR": str(own), "JAVA_TOOL_OPTIONS": java.strip(),
        }  # fmt: skip

    def start(self, words: Sequence[str]) -> None:
        with self._log.open("ab") as log:
            try:
                self._process = self._programs.start(
                    words, self._environment, cwd=self.directory, stdin=subprocess.DEVNULL,
                    stdout=log, stderr=log,
                )  # fmt: skip
            except OSError as error:
                raise InvalidInput(f"cannot run {words[0]}", error.strerror or "") from None

    @property
    def is_started(self) -> bool:
        """Whether the program was started, and has not been killed since."""
        return self._process is not None

    @property
    def exit_code(self) -> int | None:
        """None unless the program has ended by itself."""
        status = None if self._process is None else self._process.poll()
        return None if status is None else shell_status(status)

    def signal(self, number: int) -> None:
        if self._process is not None:
            self._programs.signal(self._process, number)

    def kill(self) -> None:
        if self._process is not None:
            self._programs.kill(self._process)
            self._process = None

    def terminate(self) -> None:
        """Let the program write what it still holds, and end it."""
        if self._process is not None:
            self.signal(signal.SIGTERM)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(END_S)
            self.kill()

    def run(self, option: str, command: str, timeout: float, text: bytes = b"", **more: str) -> str:
        """Run a shell command with the directory and the variables of the instance, and `more`
        variables. Returns its output. Raises Unhealthy when it fails."""
        try:
            done = self._programs.run(
                command, self._environment | more, cwd=self.directory, input=text, timeout=timeout
            )
        except subprocess.TimeoutExpired:
            raise Unhealthy(f"the command of {option} took longer than {timeout:g} s") from None
        if done.returncode:
            what = f"the command of {option} ended with exit code {shell_status(done.returncode)}"
            raise Unhealthy(what, "\n".join(_last_lines(done.stderr or done.stdout)))
        return done.stdout.decode(errors="replace")

    def beginning(self) -> str:
        """The start of what the program has printed."""
        if not self._log.exists():
            return ""
        with self._log.open("rb") as log:
            return log.read(BEGINNING_BYTES).decode(errors="replace")

    def output(self) -> list[str]:
        """The last lines that the program has printed."""
        with self._log.open("rb") as log:
            log.seek(max(log.seek(0, os.SEEK_END) - OUTPUT_BYTES, 0))
            return _last_lines(log.read())


def _last_lines(output: bytes) -> list[str]:
    lines = output[-OUTPUT_BYTES:].decode(errors="replace").expandtabs(4).splitlines()
    return [line for line in lines if line.strip()][-OUTPUT_LINES:]


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])
