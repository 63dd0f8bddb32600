"""`tests/programs/run.py`, on a Makefile whose tests pass, fail and are skipped."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent

MAKEFILE = f"""
PYTEST = {sys.executable} -m pytest -p no:cacheprovider -p reporting test_sample.py
good: ; $(PYTEST) -k "good or absent"
bad: ; $(PYTEST) -k bad
empty: ; $(PYTEST) -k nothing
early: ; $(PYTEST) -k early
lint: ; @echo "line too long"; exit 1
"""
PLUGIN = """
import os
from tests.programs import run
def pytest_configure(config):
    config.pluginmanager.register(run.Outcomes(os.environ[run.OUTCOMES_VARIABLE]))
"""
TESTS = """
import os, pytest
def test_early(): os._exit(0)
def test_good(): print("this output is hidden")
def test_bad(): assert 1 + 1 == 3
@pytest.mark.parametrize("number", [1, 2])
def test_absent(number): pytest.skip("make other runs it")
"""


@pytest.mark.extended
def test_results_are_summed_up_and_each_kind_of_failure_fails_the_run(tmp_path: Path) -> None:
    for name, text in ("Makefile", MAKEFILE), ("reporting.py", PLUGIN), ("test_sample.py", TESTS):
        (tmp_path / name).write_text(text)
    variables = {"PYTHONPATH": f"{ROOT}:{tmp_path}", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}

    def run(*stages: str) -> tuple[int, str]:
        done = subprocess.run(
            [sys.executable, "-m", "tests.programs.run", *stages],
            cwd=tmp_path,
            check=False,
            env={"PATH": os.environ["PATH"], **variables},
            capture_output=True,
            text=True,
        )
        return done.returncode, done.stdout

    code, text = run("good")
    assert code == 0 and text.endswith("2  make other runs it\n\n1 passed, 0 failed, 2 skipped\n")
    code, text = run("good,bad,empty,lint")
    assert code == 1 and text.endswith("\n1 passed, 3 failed, 2 skipped\n")
    assert "assert (1 + 1) == 3" in text and "line too long" in text and "hidden" not in text
    assert "\nfailed:\n  test_sample.py::test_bad\n" in text
    code, text = run("early", "good")
    assert code == 1 and "not run because of the failure: good" in text
    assert text.endswith("make early ran 0 of 1 tests\n\n0 passed, 1 failed, 0 skipped\n")
