"""Nothing deletes data of a lasting cluster, unless it was told to delete that data.

`tests/support/deletion_sweep/` has the cases. A new command or fixture is among them by itself.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.deletion_sweep import cases
from tests.support.deletion_sweep.run import SETTINGS, Outcome, sweep
from tests.support.live import own_network

pytestmark = pytest.mark.live


@pytest.fixture(scope="module", autouse=True)
def _namespaces() -> None:
    if reason := own_network.why_not():
        pytest.skip(f"no network namespaces can be made here: {reason}")


def check_outcomes(setting: str, outcomes: dict[str, Outcome]) -> None:
    allowed = dict(cases.TOLD_TO_DELETE)
    if not SETTINGS[setting].has_variables:
        allowed |= cases.TOLD_TO_DELETE_WITHOUT_VARIABLE
    if SETTINGS[setting].has_file:
        allowed |= cases.TOLD_TO_DELETE_IN_OWN_PROJECT
    problems = []
    for line, outcome in outcomes.items():
        lost = [item for item in outcome.lost if not re.fullmatch(allowed.get(line, ""), item)]
        if lost:
            problems.append(f"{line}\nhas deleted {len(lost)}, such as {lost[0]}\n{outcome.output}")
        if outcome.exit_code is None:
            problems.append(f"{line}\nhas not run\n{outcome.output}")
        if line in allowed and not outcome.lost and not SETTINGS[setting].prefix:
            problems.append(f"{line}\nhas deleted nothing that the sweep sees\n{outcome.output}")
    assert not problems, "\n".join(problems)


@pytest.mark.extended
@pytest.mark.timeout(600)
def test_tests_below_chaos_run_delete_nothing(tmp_path: Path) -> None:
    check_outcomes("chaos-run", sweep("chaos-run", cases.cases_of_tests(), tmp_path))


@pytest.mark.extended
@pytest.mark.timeout(600)
def test_commands_that_delete_need_the_name_of_another_projects_cluster(tmp_path: Path) -> None:
    lines = cases.cases_of_commands(only_deleting=True)
    check_outcomes("variable", sweep("variable", lines, tmp_path))


@pytest.mark.long
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("setting", SETTINGS)
@pytest.mark.expects_traceback("DiskError: .*metadata log")  # `fault disk coordinator`
def test_nothing_is_deleted_that_was_not_named(setting: str, tmp_path: Path) -> None:
    lines = [*cases.cases_of_tests(), *cases.cases_of_commands(only_deleting=False)]
    assert set(lines) >= cases.TOLD_TO_DELETE.keys() | cases.TOLD_TO_DELETE_IN_OWN_PROJECT.keys()
    assert set(lines) >= cases.TOLD_TO_DELETE_WITHOUT_VARIABLE.keys()
    check_outcomes(setting, sweep(setting, lines, tmp_path))
