"""Adds the state of the clusters of a failed test to its report, and copies their log files."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

import pytest

from kcluster.basics import clock
from kcluster.cluster import Cluster
from kcluster.cluster.failure_report import report_lines

if TYPE_CHECKING:
    from pluggy import Result  # pluggy 1.0 does not have this name


class FailureReports:
    """A pytest plugin that adds the state of clusters to the reports of failed tests.

    It is registered when the first cluster is needed."""

    def __init__(self, tmp_paths: pytest.TempPathFactory) -> None:
        self._tmp_paths = tmp_paths
        self._used: list[tuple[Cluster, int]] = []
        """The clusters that the current test uses, each since a monotonic time in ns."""

    @contextmanager
    def report_on_failure(self, cluster: Cluster) -> Iterator[None]:
        """Report this cluster when a test fails inside the `with` block."""
        used = (cluster, clock.monotonic_ns())
        self._used.append(used)
        try:
            yield
        finally:
            self._used.remove(used)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, Result[pytest.TestReport]]:
        report = (yield).get_result()
        if report.failed:
            for cluster, since_ns in self._used:
                lines = report_lines(cluster, since_ns, self._tmp_paths.mktemp("kcluster-logs"))
                report.sections.append((f"cluster {cluster.name}", "\n".join(lines)))
