"""Each script does what Kafka's tool did in `tests/compat/java/test_scripts.py`, without a JVM."""

from __future__ import annotations

import pytest

from tests.support import commands
from tests.support.scripts.cases import ALL_CASES, recorded_outcomes, scripts_cluster
from tests.support.scripts.runner import run_case

__all__ = ["scripts_cluster"]

pytestmark = pytest.mark.live


@pytest.mark.parametrize("case", ALL_CASES, ids=lambda case: case.name)
def test_a_script_has_the_recorded_outcome_of_kafkas_tool(case, scripts_cluster, tmp_path):
    ours = run_case(case, case.line, [*commands.program(), case.script], scripts_cluster, tmp_path)
    assert ours == recorded_outcomes(case.script)[case.name]
