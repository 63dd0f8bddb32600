"""`tests/suites.py` selects the tests that the command line asks for."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests import suites

pytestmark = pytest.mark.extended

SAMPLE_TESTS = """
import pytest
def test_quick(): pass
@pytest.mark.extended
def test_extended(): pass
@pytest.mark.extended
@pytest.mark.long
def test_long(): pass
@pytest.mark.long
@pytest.mark.compat(target="java")
def test_java(): pass
"""


def run_pytest(directory: Path, arguments: str) -> subprocess.CompletedProcess[str]:
    """Run pytest in a new project that has the plugin, and `SAMPLE_TESTS` both in its
    `testpaths` and outside of them."""
    tests = directory / "tests"
    tests.mkdir()
    shutil.copy(suites.__file__, tests)
    (tests / "conftest.py").write_text('pytest_plugins = ["suites"]')
    (tests / "test_sample.py").write_text(SAMPLE_TESTS)
    (tests / "test_unlisted.py").write_text(SAMPLE_TESTS.replace("test_", "test_unlisted_"))
    (directory / "pytest.ini").write_text("[pytest]\ntestpaths = tests/test_sample.py")
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "xdist.plugin", "-rp", *arguments.split()],
        cwd=directory,
        env={"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )


def passed_tests(output: str) -> set[str]:
    return {line.partition("::test_")[2] for line in output.splitlines() if "PASSED" in line}


@pytest.mark.parametrize("arguments", ["", "-n 1"])
def test_the_default_is_the_selection_and_a_line_says_so(tmp_path: Path, arguments: str) -> None:
    output = run_pytest(tmp_path, arguments).stdout
    assert passed_tests(output) == {"quick"}
    assert output.count("To run them: make test-quick") == 1


@pytest.mark.parametrize("arguments", ["tests/", ".", "-n 1 tests", "-k quick"])
def test_the_whole_directory_gives_the_quick_suite(tmp_path: Path, arguments: str) -> None:
    output = run_pytest(tmp_path, arguments).stdout
    assert passed_tests(output) == {"quick", "unlisted_quick"}
    assert "make test-quick" not in output
    assert output.count("To run one: pytest --suite=NAME") == 1


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("--suite=extended", {"extended", "unlisted_extended"}),
        ("-n 1 --suite=long", {"long", "unlisted_long"}),
        ("--suite long tests/test_sample.py", {"long"}),
        ("--suite=compat", {"java", "unlisted_java"}),
        ("-m compat(target='java') tests/test_sample.py", {"java"}),
        ("-m extended", {"extended", "long", "unlisted_extended", "unlisted_long"}),
        ("tests/test_sample.py", {"quick", "extended", "long", "java"}),
        ("-n 1 tests/test_sample.py::test_long", {"long"}),
    ],
)
def test_what_is_asked_for_runs(tmp_path: Path, arguments: str, expected: set[str]) -> None:
    output = run_pytest(tmp_path, arguments).stdout
    assert passed_tests(output) == expected
    assert "Left out" not in output


@pytest.mark.parametrize(
    "arguments", ["-m compat(target='node')", "-k test_long", "-n 1 -k test_long"]
)
def test_a_run_without_a_test_fails(tmp_path: Path, arguments: str) -> None:
    assert run_pytest(tmp_path, arguments).returncode == pytest.ExitCode.NO_TESTS_COLLECTED
