"""An earlier release judges the Python API of this package, with its own tests and signatures."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.compat.previous.test_previous_release import RELEASE
from tests.support.pages import ROOT
from tests.test_types import WITHOUT_OUR_API, with_typed_fixtures

pytestmark = [pytest.mark.compat(target="previous"), pytest.mark.timeout(1200)]

HERE = Path(__file__).parent
PACKAGE = RELEASE / "package"

RELEASED_TESTS = {
    "api": [
        "--suite=quick",
        "tests/client/test_argument_checks.py",
        "tests/client/test_asynchronous.py",
        "tests/client/test_public.py",
        "tests/cluster",
        "tests/live/client",
        "tests/live/test_admin_methods.py",
        "tests/test_released_names.py",
        # These test internal modules.
        "--ignore=tests/cluster/operations",
        "--ignore=tests/cluster/test_kept_data.py",
        "--ignore=tests/cluster/test_project_file.py",
        "--ignore=tests/cluster/test_reset.py",
        # This applies the release's rules of design to today's signatures, including new ones.
        "--ignore=tests/cluster/test_signatures.py",
        # These test the command line.
        "--ignore=tests/cluster/test_run.py",
        "--ignore=tests/cluster/test_up_keeps_data.py",
    ],
    "plugin": [
        *("-m", "not long"),
        "tests/pytest_plugin",
        # test_previous_release.py runs the examples.
        "--deselect=tests/pytest_plugin/test_plugin.py::test_the_examples_pass",
    ],
}
"""The arguments of pytest that select the release's tests of each part."""

MISTAKE = "import kcluster; kcluster.Cluster().no_such_method()"
"""mypy rejects this line only if it has found the types of the package."""


def run_python(
    folder: Path, *arguments: str | Path, package: Path = ROOT
) -> subprocess.CompletedProcess[str]:
    """Run Python with the kcluster in `package`, and with the release's package `tests`.

    The release starts its own fork servers, so it does not get the variables that name ours.
    """
    environment = {name: text for name, text in os.environ.items() if not name.startswith("TESTS_")}
    environment["PYTHONPATH"] = f"{RELEASE}{os.pathsep}{package}"
    command = [sys.executable, *arguments]
    return subprocess.run(
        command, cwd=folder, env=environment, stdout=subprocess.PIPE, text=True, check=False
    )


def exceptions_of(part: str) -> list[str]:
    """Return the names in one of the release's tables in exceptions.toml."""
    source = (PACKAGE / "kcluster/__init__.py").read_text("utf-8")
    [version] = re.findall(r'^__version__ = "(.+)"', source, re.MULTILINE)
    tables = tomllib.loads((HERE / "exceptions.toml").read_text("utf-8"))
    return list(tables.get(version, {}).get(part, {}))


def check_only_exceptions_fail(exceptions: list[str], failures: dict[str, str]) -> None:
    """`failures` has a message for each name. A test's name also stands for all its cases."""
    remaining = dict(failures)
    for listed in exceptions:
        names = [name for name in failures if listed in (name, name.partition("[")[0])]
        for name in names:
            del remaining[name]
        if not names:
            remaining[listed] = "This does not fail, so delete its line in exceptions.toml."
    if remaining:
        pytest.fail("\n".join(f"{name}: {text}" for name, text in remaining.items()), pytrace=False)


@pytest.mark.parametrize("part", RELEASED_TESTS)
def test_the_tests_of_the_release_pass(part: str, tmp_path: Path) -> None:
    report = tmp_path / "report.xml"
    options = ["-n", "2", "--timeout=300", "--tb=short", f"--junitxml={report}"]
    done = run_python(RELEASE, "-m", "pytest", *options, *RELEASED_TESTS[part])
    print(done.stdout)
    assert done.returncode in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)
    assert re.search(r"\d+ passed", done.stdout.splitlines()[-1])
    failures = {
        f"{case.get('classname')}.{case.get('name')}": outcome.get("message", "")
        for case in ElementTree.parse(report).iter("testcase")
        for outcome in case
        if outcome.tag in ("failure", "error")
    }
    check_only_exceptions_fail(exceptions_of(part), failures)


def type_errors(folder: Path, package: Path) -> list[tuple[str, str, str]]:
    """Return the file, the line and the message of each error that mypy finds in the folder."""
    options = ["--config-file=", "--check-untyped-defs", "--no-implicit-reexport"]
    output = run_python(folder, "-m", "mypy", *options, ".", package=package).stdout
    print(f"mypy in {folder}, with the package in {package}:\n{output}")
    errors = re.findall(r"^(\S+?):(\d+): error: (.*)", output, re.MULTILINE)
    assert any("no_such_method" in message for _, _, message in errors)
    return errors


def test_mypy_accepts_the_examples_and_a_call_of_each_signature(tmp_path: Path) -> None:
    written = run_python(PACKAGE, HERE / "calls.py", RELEASE / "docs/reference/python-api.md")
    written.check_returncode()
    calls = written.stdout.splitlines()
    assert len(calls) > 1500
    (tmp_path / "calls.py").write_text(written.stdout, "utf-8")
    (tmp_path / "mistake.py").write_text(MISTAKE)
    for example in RELEASE.glob("examples/*/*.py"):
        if example.parent.name not in WITHOUT_OUR_API:
            code = with_typed_fixtures(example.read_text("utf-8"))
            (tmp_path / example.name).write_text(code, "utf-8")

    # Some examples have errors with their own release too, in their use of other libraries.
    old_errors = type_errors(tmp_path, PACKAGE)
    assert not any(file == "calls.py" for file, _, _ in old_errors), "calls.py wrote a wrong call"
    failures = {}
    for file, line, message in type_errors(tmp_path, ROOT):
        if file == "calls.py":
            failures[calls[int(line) - 1].rpartition("# ")[2]] = message
        elif (file, line, message) not in old_errors:
            failures[f"{file}:{line}"] = message
    check_only_exceptions_fail(exceptions_of("types"), failures)
