"""Loads publish their figures, so that every TUI of the cluster can show them.

    LoadStatusPublisher --> <cluster directory>/logs/load-PID-RUN.json --> list_loads --> TUIs

A load replaces its file twice a second. The file of a load that has ended stays for a while, with
the verdict if it has one. `list_loads` removes old files. This module imports little, because the
TUI needs it.
"""

from __future__ import annotations

import contextlib
import os
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, Literal, TypeAlias

import msgspec

from kcluster.basics.entry_names import Entry
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.supervisor_client.entries import own_entries
from kcluster.world.durable_files import replace_file
from kcluster.world.process_table import is_alive

EVERY_S: Final = 0.5
"""How often a load replaces its file."""

SILENT_MS: Final = 30_000
"""A load that has written nothing for this long does not run any more. Its process id may belong to
another program by now."""

KEPT_MS: Final = 60_000
"""How long the file of a load that has ended is kept."""

LOADS_MAX: Final = 20
"""Maximum number of loads that `list_loads` returns: the newest ones."""


class PublishedFigures(msgspec.Struct, frozen=True):
    """The progress of a load as the TUI shows it: a subset of the fields of `LoadFigures`."""

    seconds: float
    acknowledged: int
    failed: int
    unknown: int
    p50_ms: float | None
    p99_ms: float | None
    longest_gap_ms: float
    longest_partition_gap_ms: float = 0.0


class PublishedFinding(msgspec.Struct, frozen=True):
    """An anomaly as the TUI shows it: a subset of the fields of `AnomalyFinding`."""

    text: str
    causes: list[str]


class PublishedVerdict(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a load as the TUI shows it: some attributes of `LoadReport`."""

    verdict: str
    """The verdict of the whole run, which may be worse than that of the load."""
    acknowledged: int
    lost: int
    duplicated: int
    reordered: int
    longest_gap_ms: float | None
    longest_partition_gap_ms: float | None = None
    findings: list[PublishedFinding] = []
    faults_struck: int | None = None
    expired: int = 0
    incomplete_reasons: list[str] = []
    brokers_out_of_sync: list[int] = []


LoadPhase: TypeAlias = Literal["running", "ending", "over"]
"""A load that is ending waits for the replicas, and then reads them. A load that is over has no
verdict if it was killed."""


class PublishedLoad(msgspec.Struct, frozen=True, kw_only=True):
    pid: int
    run: str
    """A random string that identifies the load."""
    command: str
    """The command line, or "" when a Python program runs the load."""
    topic: str
    begun_ms: int
    """When the load began, by the wall clock."""
    at_ms: int
    """When this status was written, by the wall clock."""
    phase: LoadPhase
    figures: PublishedFigures
    verdict: PublishedVerdict | None = None


class LoadStatusPublisher(threading.Thread):
    """A thread that rewrites the status file of one load, until `publish_verdict` is called."""

    def __init__(
        self,
        cluster: str,
        run: str,
        command: str,
        topic: str,
        read_figures: Callable[[], tuple[LoadPhase, object]],
    ) -> None:
        """`read_figures` returns the phase and the current figures, with at least the fields that
        the TUI shows."""
        super().__init__(name="published figures", daemon=True)
        list_loads(cluster)  # removes old files, also where nobody opens a TUI
        self._path = cluster_directory(cluster) / "logs" / f"load-{os.getpid()}-{run}.json"
        self._make_status = partial(
            PublishedLoad,
            pid=os.getpid(),
            run=run,
            command=command,
            topic=topic,
            begun_ms=_now_ms(),
        )
        self._read_figures = read_figures
        self._ends = threading.Event()

    def run(self) -> None:
        while not self._ends.is_set():
            self._write(*self._read_figures())
            self._ends.wait(EVERY_S)

    def publish_verdict(self, verdict: object) -> None:
        """Stop the thread and write the final status.

        `verdict` has at least the fields that the TUI shows.
        """
        self._ends.set()
        self.join()
        _, figures = self._read_figures()
        published_verdict = msgspec.convert(verdict, PublishedVerdict, from_attributes=True)
        self._write("over", figures, published_verdict)

    def _write(
        self, phase: LoadPhase, figures: object, verdict: PublishedVerdict | None = None
    ) -> None:
        published_figures = msgspec.convert(figures, PublishedFigures, from_attributes=True)
        status = self._make_status(
            at_ms=_now_ms(), phase=phase, figures=published_figures, verdict=verdict
        )
        with contextlib.suppress(OSError):  # the cluster is gone, or the disk is full
            replace_file(self._path, msgspec.json.encode(status), durable=False)


def list_loads(cluster: str) -> list[PublishedLoad]:
    """Return the loads that run on this cluster or ended recently, oldest first. Outdated files are
    deleted."""
    loads = []
    with contextlib.suppress(OSError):
        for path in own_entries(cluster_directory(cluster), Entry.LOGS, Entry.LOAD_STATUS):
            load = _read_status_file(path)
            if load is not None:
                loads.append(load)
                continue
            with contextlib.suppress(FileNotFoundError):  # it has just been renamed or removed
                if not _has_live_writer(path):
                    path.unlink()
    loads.sort(key=lambda load: load.begun_ms)
    return loads[-LOADS_MAX:]


def _read_status_file(path: Path) -> PublishedLoad | None:
    """Return the load in a status file, or None if the file is unreadable, temporary or
    outdated."""
    if path.suffix != ".json":  # the next version of a file
        return None
    try:
        load = msgspec.json.decode(path.read_bytes(), type=PublishedLoad)
    except OSError, msgspec.DecodeError:
        return None
    age_ms = _now_ms() - load.at_ms
    if age_ms >= KEPT_MS:
        return None
    is_running = age_ms < SILENT_MS and is_alive(load.pid)
    return load if is_running else msgspec.structs.replace(load, phase="over")


def _has_live_writer(path: Path) -> bool:
    """Whether the file belongs to a running process, which replaces it soon."""
    pid = path.name.split("-")[1]
    is_old = _now_ms() - path.stat().st_mtime_ns // 1_000_000 > SILENT_MS
    return not is_old and pid.isdecimal() and is_alive(int(pid))


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
