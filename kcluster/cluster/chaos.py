"""`cluster.chaos`: breaks the cluster by a scenario, while the program goes on.

    with cluster.chaos("split", min_faults=1) as chaos:
        run_my_service(cluster.bootstrap)
    assert chaos.report["verdict"] == "ok"

A process runs `kcluster chaos run`, which also writes and reads checked records.
"""

from __future__ import annotations

import json
import signal
import subprocess
import threading
import time
import warnings
from typing import Any, Final, Self

from kcluster.errors import EXIT_CHECK_FAILED, EXIT_UNHEALTHY, Unhealthy, UsageError
from kcluster.interpreter import command, environment
from kcluster.model import counted

SEEN_MS: Final = 250
"""`faults_struck` counts a fault after this time, so that the report has it too when the block
ends at once. The command checks only from time to time whether it is still to run."""


class Chaos:
    """A scenario that runs."""

    def __init__(
        self,
        cluster: str,
        scenario: str,
        duration: float | None,
        seed: int | None,
        min_faults: int = 0,
    ) -> None:
        words = ["chaos", "run", scenario, "-c", cluster, "-o", "json"]
        if min_faults:
            words += ["--min-faults", str(min_faults)]
        if duration is not None:
            words += ["--duration", f"{duration}s"]
        if seed is not None:
            words += ["--seed", str(seed)]
        self.report: dict[str, Any] = {}
        """What `kcluster chaos run -o json` prints; empty until the scenario has ended."""
        self._cluster = cluster
        self._begun_ms = time.time_ns() // 1_000_000
        self._process = subprocess.Popen(
            command("kcluster.cli.main", *words), env=environment(),
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
        )  # fmt: skip
        self._printed = ""
        self._notes: list[str] = []
        # Threads read all output, so that the process never waits for space in a pipe.
        self._readers = [
            threading.Thread(target=read, name="chaos", daemon=True)
            for read in (self._read_report, self._read_notes)
        ]
        self._has_begun = threading.Event()
        for reader in self._readers:
            reader.start()
        self._has_begun.wait()

    def _read_report(self) -> None:
        assert self._process.stdout is not None
        self._printed = self._process.stdout.read()

    def _read_notes(self) -> None:
        """The command writes its first note when it has begun, or an error when it cannot."""
        assert self._process.stderr is not None
        for line in self._process.stderr:
            self._notes.append(line.strip())
            self._has_begun.set()
        self._has_begun.set()

    @property
    def faults_struck(self) -> int:
        """How many faults have struck so far. When the scenario has ended, it raises UsageError as
        `wait` does, so that a loop does not wait for faults that cannot come."""
        from kcluster.observe.fault_history import count_struck  # noqa: PLC0415 - rarely needed
        from kcluster.processes.journal import read_events  # noqa: PLC0415
        from kcluster.processes.workdir import locate  # noqa: PLC0415

        if self._process.poll() is not None:
            return int(self.wait()["faults_struck"])
        events = read_events(locate(self._cluster) / "logs")
        return count_struck(events, self._begun_ms, time.time_ns() // 1_000_000 - SEEN_MS)

    def wait(self) -> dict[str, Any]:
        """Wait until the duration of the scenario is over. Returns the report, and warns if no
        fault struck. Raises UsageError when the scenario could not run, or when fewer than
        `min_faults` struck and no record was lost."""
        report = self._await_report()
        struck, least = report["faults_struck"], report["min_faults"]
        if struck < least and self._process.returncode == EXIT_UNHEALTHY:
            raise Unhealthy(
                f"{counted(struck, 'fault')} struck during the scenario, but min_faults is {least}",
                "the scenario ended too early, or its steps failed",
                f"go on with the work while chaos.faults_struck < {least}",
            )
        if not struck:
            text = "no fault struck during the scenario, so its report says nothing about failures"
            warnings.warn(text, stacklevel=2)
        return report

    def _await_report(self) -> dict[str, Any]:
        for reader in self._readers:
            reader.join()
        code = self._process.wait()
        if not self.report:
            if code not in (0, EXIT_CHECK_FAILED, EXIT_UNHEALTHY):
                what, *why = self._notes or [f"kcluster chaos run ended with exit code {code}"]
                raise UsageError(what.removeprefix("error: "), "; ".join(why))
            self.report = json.loads(self._printed)
        return self.report

    def end(self) -> dict[str, Any]:
        """End the scenario now, repair the cluster, and return the report as `wait` does."""
        self._process.send_signal(signal.SIGINT)
        return self.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        if error_type is None:
            self.end()
        else:  # The error of the block is the reason for too few faults, and must not be hidden.
            self._process.send_signal(signal.SIGINT)
            self._await_report()
