"""Runs targets of the Makefile side by side, and shows their progress and results as one.

    python -m tests.programs.run part-macos part-core,part-live

The arguments run one after the other, and the targets of one argument at the same time. After a
failure, no further argument runs. The output of a target goes to a file, and is printed in full at
the end if it fails. `Outcomes` is the plugin through which pytest tells this program of each test.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

OUTCOMES_VARIABLE = "KCLUSTER_TEST_OUTCOMES"
"""It names the file to which `Outcomes` writes."""

POLL_S = 0.5
PROGRESS_S = 30
"""The time between two lines of progress when the output is no terminal."""


class Outcomes:
    """A plugin of pytest that writes a line of JSON for each test: its outcome, and a detail."""

    def __init__(self, path: str) -> None:
        self._descriptor = os.open(path, os.O_WRONLY | os.O_APPEND)
        self._write("collecting", None)

    def _write(self, outcome: str, detail: object) -> None:
        os.write(self._descriptor, json.dumps([outcome, detail]).encode() + b"\n")

    def pytest_collection_finish(self, session: Any) -> None:
        self._write("collected", len(session.items))

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: Sequence[str]) -> None:
        self._write("collected", len(ids))

    def pytest_collectreport(self, report: Any) -> None:
        if not report.passed:
            self.pytest_runtest_logreport(report)

    def pytest_runtest_logreport(self, report: Any) -> None:
        if report.skipped:
            reason = getattr(report, "wasxfail", None) or report.longrepr[2]
            self._write("skipped", reason.removeprefix("Skipped: "))
        elif report.failed or report.when == "call":
            self._write(report.outcome, report.nodeid)

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        self._write("ended", nodeid)


class Part:
    """A running target of the Makefile. The constructor starts it."""

    def __init__(self, target: str, directory: Path) -> None:
        self.target = target
        self.output = directory / f"{target}.log"
        self.runs_pytest = False
        self.collected = 0
        self.ended = 0
        self.passed = 0
        self.failed: list[str] = []
        self.skipped: Counter[str] = Counter()
        """The number of skipped tests by reason."""
        self.begun_s = time.monotonic()
        self._outcomes = directory / f"{target}.jsonl"
        self._outcomes.touch()
        self._read_bytes = 0
        with self.output.open("wb") as output:
            self.process = subprocess.Popen(
                [os.environ.get("MAKE", "make"), "--no-print-directory", target],
                env={**os.environ, OUTCOMES_VARIABLE: str(self._outcomes)},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
            )

    def read_outcomes(self) -> None:
        """Count the tests that have ended since the last call."""
        with self._outcomes.open("rb") as file:
            file.seek(self._read_bytes)
            whole_lines, newline, _ = file.read().rpartition(b"\n")
        self._read_bytes += len(whole_lines + newline)
        for outcome, detail in map(json.loads, whole_lines.splitlines()):
            if outcome == "collecting":
                self.runs_pytest = True
            elif outcome == "collected":
                self.collected = detail
            elif outcome == "ended":
                self.ended += 1
            elif outcome == "passed":
                self.passed += 1
            elif outcome == "skipped":
                self.skipped[detail] += 1
            else:
                self.failed.append(detail)

    @property
    def failures(self) -> list[str]:
        """What has failed, once the part has ended.

        The exit code alone does not tell, because a test can end pytest early with 0.
        """
        failures = list(dict.fromkeys(self.failed))
        if self.runs_pytest and not 0 < self.collected <= self.ended:
            failures.append(f"make {self.target} ran {self.ended} of {self.collected} tests")
        if self.process.returncode and not failures:
            failures.append(f"make {self.target}")
        return failures

    @property
    def progress(self) -> str:
        if not self.collected:
            return self.target
        failed = f" ({len(self.failed)} failed)" if self.failed else ""
        return f"{self.target} {self.ended}/{self.collected}{failed}"


class Console:
    """Prints lines, and below them the progress, which a terminal shows in a single line."""

    def __init__(self) -> None:
        self._is_terminal = sys.stdout.isatty()
        self._begun_s = self._printed_s = time.monotonic()

    def line(self, text: str) -> None:
        self._printed_s = time.monotonic()
        print(("\r\x1b[K" if self._is_terminal else "") + self._with_time(text), flush=True)

    def progress(self, text: str) -> None:
        if self._is_terminal:
            width = os.get_terminal_size().columns or 80
            print(f"\r\x1b[K{self._with_time(text)[: width - 1]}", end="", flush=True)
        elif time.monotonic() >= self._printed_s + PROGRESS_S:
            self.line(text)

    def _with_time(self, text: str) -> str:
        minutes, seconds = divmod(int(time.monotonic() - self._begun_s), 60)
        return f"{minutes:2}:{seconds:02}  {text}"


def run_together(targets: list[str], directory: Path, console: Console) -> list[Part]:
    """Run the targets at the same time, and return when all have ended."""
    parts = [Part(target, directory) for target in targets]
    for part in parts:
        console.line(f"{part.target} begins")
    running = list(parts)
    while running:
        try:
            time.sleep(POLL_S)
        except KeyboardInterrupt:  # The parts have received it too, and stop their clusters.
            console.line("interrupted; the parts are stopping")
        for part in list(running):
            code = part.process.poll()
            part.read_outcomes()
            if code is not None:
                running.remove(part)
                seconds = time.monotonic() - part.begun_s
                result = "FAILED" if part.failures else "passed"
                console.line(f"{part.target} {result} in {seconds:.0f} s")
        if running:
            console.progress(", ".join(part.progress for part in running))
    return parts


def print_results(parts: list[Part]) -> None:
    for part in parts:
        if part.failures:
            print(f"\n{f' the output of make {part.target} ':=^80}")
            print(part.output.read_text(errors="replace"), end="")
    skipped = sum((part.skipped for part in parts), Counter[str]())
    if skipped:
        print("\nskipped:")
        for reason, count in skipped.most_common():
            print(f"{count:6}  {reason}")
    failures = [failure for part in parts for failure in part.failures]
    if failures:
        print("\nfailed:", *failures, sep="\n  ")
    passed = sum(part.passed for part in parts)
    print(f"\n{passed} passed, {len(failures)} failed, {skipped.total()} skipped")


def main(stages: list[str]) -> int:
    console = Console()
    parts = list[Part]()
    with tempfile.TemporaryDirectory(prefix="kcluster-tests-") as directory:
        for stage in stages:
            if any(part.failures for part in parts):
                console.line(f"not run because of the failure: {stage}")
            else:
                parts += run_together(stage.split(","), Path(directory), console)
        print_results(parts)
    return 1 if any(part.failures for part in parts) else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
