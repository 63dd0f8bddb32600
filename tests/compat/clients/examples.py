"""Checks that the examples for Go, Java and Node.js under `examples/` have in common.

Each example has a file that starts kcluster for a test framework. A test copies the example, adds
tests in its language to the copy, and gives these functions the command that runs them.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import psutil

from tests.support.pages import DOCS, ROOT
from tests.support.waiting import wait_until

EXAMPLES = ROOT / "examples"
GUIDE = DOCS / "guides/other-languages.md"
BUILT = ("node_modules", "target", "build", ".gradle", "package-lock.json")
"""A developer who has run an example in its own folder has these there."""

LINES_MAX = 300
"""A file to copy has fewer lines than this."""

RUN_S = 300
"""The longest time for one command, with the compilation of the example."""

END_S = 30
"""The longest time from the end of a test process to the end of its cluster."""


PID_FILE = "held.pid"
"""See `check_a_kill_leaves_nothing`."""

BELOW_RUN = (sys.executable, "-m", "kcluster.cli.main", "run", "--")


class Outcome(NamedTuple):
    """How a command has ended."""

    exit_code: int
    text: str
    """Standard output and standard error together."""


def copy(name: str, tmp_path: Path) -> Path:
    """Copy `examples/NAME`, so that a build leaves nothing in the repository."""
    return shutil.copytree(EXAMPLES / name, tmp_path / name, ignore=shutil.ignore_patterns(*BUILT))


def run(command: Sequence[str], folder: Path, **variables: str) -> Outcome:
    """Run the command with these further variables. The test needs the fixture `live_home`."""
    with _started(command, folder, variables) as (process, log):
        return Outcome(process.wait(RUN_S), log.read_text("utf-8", "replace"))


def check_is_short(file: Path) -> None:
    assert len(file.read_text("utf-8").splitlines()) < LINES_MAX


def check_passes(command: Sequence[str], folder: Path, *, is_below_run: bool = False) -> str:
    """The tests pass, alone or as the program of `kcluster run`. Returns their output."""
    exit_code, text = run([*BELOW_RUN, *command] if is_below_run else command, folder)
    assert exit_code == 0
    return text


def check_fails(command: Sequence[str], folder: Path, **variables: str) -> str:
    """The tests fail. Returns their output."""
    exit_code, text = run(command, folder, **variables)
    assert exit_code != 0
    return text


def check_shows_the_report(command: Sequence[str], folder: Path) -> str:
    """The command runs a test that kills broker 2, and then fails. Returns its output."""
    text = check_fails(command, folder)
    assert re.search(r"broker 2 +killed", text)
    assert "events since" in text
    return text


def check_says_how_to_install(command: Sequence[str], folder: Path) -> str:
    """The command runs any test that needs a cluster. Returns its output."""
    text = check_fails(command, folder, KCLUSTER_BIN=str(folder / "missing"))
    assert "uv tool install" in text
    assert "PyPI" in text
    assert "KCLUSTER_BIN" in text
    return text


def check_a_kill_leaves_nothing(command: Sequence[str], folder: Path) -> None:
    """The command runs a test that gets its cluster, writes the id of its own process to the file
    `PID_FILE` in `folder`, and then waits for ever. That process gets SIGKILL."""
    file = folder / PID_FILE
    with _started(command, folder, {}) as (process, _):

        def is_held() -> bool:
            assert process.poll() is None, "the test has ended by itself"
            return file.exists() and bool(file.read_text())

        wait_until(is_held, "the test holds its cluster", RUN_S)
        held = psutil.Process(int(file.read_text()))
        processes = held.children(recursive=True)
        directories = {directory for child in processes for directory in _directories(child)}
        assert len(processes) >= 3, "the cluster does not run below the test process"
        assert {directory.name.split("-")[0] for directory in directories} == {"kcluster", "kcs"}

        def left() -> list[object]:
            return [*filter(_is_running, processes), *filter(Path.exists, directories)]

        try:
            held.kill()
            wait_until(lambda: not left(), lambda: f"the end of {left()}", END_S)
            process.wait(END_S)
        finally:
            _kill(processes)


def follow_the_guide(heading: str, folder: Path) -> None:
    """Run the commands under this heading of the guide. Any other block is a file, whose first line
    is a comment with its name."""
    section = GUIDE.read_text("utf-8").split(f"\n## {heading}\n")[1].split("\n## ")[0]
    code_blocks = re.findall(r"^```(\w+).*?\n(.*?)^```", section, re.MULTILINE | re.DOTALL)
    assert code_blocks
    for language, text in code_blocks:
        if language == "sh":
            assert run(["sh", "-ec", text], folder, CLONE=str(ROOT)).exit_code == 0
        else:
            file = folder / text.split()[1]
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text, "utf-8")


def block_under(heading: str) -> str:
    """The first code block after this heading of the guide."""
    section = GUIDE.read_text("utf-8").split(f"## {heading}\n")[1]
    return section.split("```")[1].partition("\n")[2]


def spring_starts(text: str) -> int:
    """Count in the output of tests how often Spring Boot has started a context."""
    return len(re.findall(r": Started \S+ in [\d.]+ seconds", text))


def replace_in(file: Path, old: str, new: str) -> None:
    text = file.read_text("utf-8")
    assert text.count(old) == 1
    file.write_text(text.replace(old, new), "utf-8")


@contextlib.contextmanager
def _started(
    command: Sequence[str], folder: Path, variables: dict[str, str]
) -> Iterator[tuple[subprocess.Popen[bytes], Path]]:
    """The process, and the file with its output. The end of the block ends all that still runs."""
    # The report of a failed test copies log files to TMPDIR, where pytest should delete them.
    environment = {**os.environ, "NO_COLOR": "1", "TMPDIR": str(folder.parent), **variables}
    if "KCLUSTER_BIN" not in variables:
        environment.pop("KCLUSTER_BIN", None)  # `tests/conftest.py` has put ours on the PATH.
    log = folder / "output.log"
    with log.open("wb") as output:
        process = subprocess.Popen(
            command,
            cwd=folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
        )
    try:
        yield process, log
    finally:
        if process.poll() is None:
            top = psutil.Process(process.pid)
            _kill([top, *top.children(recursive=True)])
            process.wait()
        print(log.read_text("utf-8", "replace"))  # pytest shows it when the test fails.


def _directories(process: psutil.Process) -> Iterator[Path]:
    """The directories of a cluster in which the process has its lock or its sockets."""
    with contextlib.suppress(psutil.NoSuchProcess):
        paths = [file.path for file in process.open_files()]
        paths += [connection.laddr for connection in process.net_connections("unix")]
        for parent in (Path(path).parent for path in paths):
            if parent.name.startswith(("kcluster-", "kcs-")):
                yield parent


def _is_running(process: psutil.Process) -> bool:
    """A zombie has ended. It stays where the first process of a container does not wait."""
    try:
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def _kill(processes: list[psutil.Process]) -> None:
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.kill()
