"""The check of a scenario runs commands where no cluster exists. These tests say what it needs."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from kcluster.cli import main
from kcluster.cli.framework import parameters
from kcluster.cli.scenario_step import NEED_A_CLUSTER
from kcluster.errors import NotRunning
from tests.support.cli.parsing import ROOT, examples

CHECKED = {
    path: command
    for path, command in parameters.commands_in(ROOT)
    if path.split()[0] in NEED_A_CLUSTER
}

FORMATS = ("TIME", "BYTES", "SIZE", "PERCENT", "N", "ID", "POSITION", "TOPIC-PARTITION")
"""The metavars of the options for which the word banana is not valid."""

NAMES = ("--client-id", "--transactional-id", "--transaction")
"""The options whose ID is any text."""


@pytest.mark.extended
@pytest.mark.parametrize("path", CHECKED)
def test_a_command_checks_its_values_first_and_then_needs_its_cluster(
    path: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path))
    name = path.split()
    example = next(words for words in examples(tuple(name)) if words[: len(name)] == name)
    roots: dict[str, Any] = {}
    assert main.run(example, roots) == NotRunning.exit_code
    for param in CHECKED[path].params:
        option = param.opts[-1]
        if option.startswith("-") and param.metavar in FORMATS and option not in NAMES:
            assert main.run([*example, option, "banana"], roots) in (1, 2), option
    assert list(tmp_path.iterdir()) == []
