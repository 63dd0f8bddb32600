"""Adds the state of the clusters of a failed test to its report, and copies their log files."""

from __future__ import annotations

import shutil
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from typing import Final

import pytest
from pluggy import Result

from kcluster.basics import clock
from kcluster.basics.model import address_text, counted
from kcluster.cluster import Cluster
from kcluster.errors import KclusterError
from kcluster.observe.snapshot import ClusterSnapshot

EVENTS_MAX: Final = 30
"""How many of the last events a report has."""

PARTITIONS_MAX: Final = 30
"""How many partitions a report has."""


class FailureReports:
    """A plugin that is registered when the first cluster is needed."""

    def __init__(self, tmp_paths: pytest.TempPathFactory) -> None:
        self._tmp_paths = tmp_paths
        self._used: list[tuple[Cluster, int]] = []
        """The clusters that the current test uses, each since a monotonic time in ns."""

    @contextmanager
    def about(self, cluster: Cluster) -> Iterator[None]:
        """Report this cluster when a test fails inside the `with` block."""
        used = (cluster, clock.monotonic_ns())
        self._used.append(used)
        try:
            yield
        finally:
            self._used.remove(used)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, Result[pytest.TestReport], None]:
        report = (yield).get_result()
        if report.failed:
            for cluster, since_ns in self._used:
                report.sections.append((f"cluster {cluster.name}", self._text(cluster, since_ns)))

    def _text(self, cluster: Cluster, since_ns: int) -> str:
        try:
            lines = list(_state(cluster.status()))
        except KclusterError as error:
            lines = [f"its state is not known: {error}"]
        # Elections and changes of the ISR tell the same as events of the type `role`.
        events = [
            event
            for event in cluster.events()
            if event.monotonic_ns >= since_ns and event.type != "role"
        ]
        shown = f", the last {EVENTS_MAX} of {len(events)}" if len(events) > EVENTS_MAX else ""
        lines += ["", f"events since the start of the test{shown}:" if events else "no events"]
        for event in events[-EVENTS_MAX:]:
            after_s = (event.monotonic_ns - since_ns) / 1e9
            lines.append(f"{after_s:+8.3f} s  {event.type:<10} {event.subject:<16} {event.text}")
        directory = self._tmp_paths.mktemp("kcluster-logs")
        for log in cluster.directory.glob("logs/*.log"):
            shutil.copy(log, directory)
        return "\n".join([*lines, "", f"log files of the processes: {directory}"])


def _state(status: ClusterSnapshot) -> Iterator[str]:
    """The processes and the partitions, without those of internal topics."""
    yield from status.problems or ["the cluster has no problem"]
    yield f"coordinator  {status.coordinator.state}"
    for broker in status.brokers:
        address = address_text(broker.host, broker.port)
        yield f"broker {broker.id:<5} {broker.state:<8} {address}"
    shown = [each for each in status.partitions if not each.topic.startswith("__")]
    for each in shown[:PARTITIONS_MAX]:
        ends = [copy.high_watermark for copy in each.replicas if copy.broker == each.leader]
        yield (
            f"{each.topic}-{each.partition}: leader {each.leader}, in-sync replicas {each.isr},"
            f" end offset {ends[0] if ends else 'unknown'}"
        )
    if len(shown) > PARTITIONS_MAX:
        yield f"and {counted(len(shown) - PARTITIONS_MAX, 'more partition')}"
