"""All that the README shows works. `tests/compat/machines` does the same on other machines."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import python_path_with
from tests.support.live.readme import Reader
from tests.support.pages import ROOT

pytestmark = [pytest.mark.live, pytest.mark.timeout(240)]


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Reader]:
    variables = {"PYTHONPATH": python_path_with(ROOT)}
    reader = Reader(home=tmp_path, path=os.environ["PATH"], variables=variables)
    yield reader
    reader.stop_clusters()


def test_test_app_finds_the_duplicates_of_the_example(reader: Reader) -> None:
    """A trial that shows a loss waits a minute for the records: see `trials/test_test_app.py`."""
    report = reader.run_test_app("--trial no-commit --expect exactly-once")
    assert "exactly-once failed in no-commit: duplicates" in report


def test_the_tui_shows_a_failover_that_loses_no_record(reader: Reader) -> None:
    reader.kill_a_leader_in_the_tui("kcluster up")


def test_a_record_survives_the_commands_that_kill_its_leader(reader: Reader) -> None:
    reader.kill_a_leader_with_commands()


def test_the_test_in_which_a_broker_dies_passes(reader: Reader) -> None:
    reader.run_the_test()
