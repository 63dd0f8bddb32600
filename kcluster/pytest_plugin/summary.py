"""Collects notes about the clusters of a test run, for the summary of pytest."""

from __future__ import annotations

from collections.abc import Generator

import pytest
from pluggy import Result


class SummaryNotes:
    """A pytest plugin that passes notes on in the reports of tests, which also come back from the
    workers of pytest-xdist. A warning in place of a note would fail tests that run with `-W error`.
    """

    def __init__(self) -> None:
        self._unreported: list[str] = []

    def add(self, note: str) -> None:
        self._unreported.append(note)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, Result[pytest.TestReport], None]:
        report = (yield).get_result()
        if self._unreported:
            report.kcluster_notes = self._unreported  # type: ignore[attr-defined]
            self._unreported = []
