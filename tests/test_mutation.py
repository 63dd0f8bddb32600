"""`make mutate` reports the mistakes that tests miss, and counts no others as noticed."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.programs import mutation

pytestmark = pytest.mark.extended

CODE = """\
import shutil

class Replica:
    def __init__(self, end_offset):
        self.end_offset = end_offset

    @property
    def is_empty(self):
        return self.end_offset == 0

def can_lead(is_alive, is_in_sync):
    return is_alive and is_in_sync

def is_behind(replica, high_watermark):
    return replica.end_offset < high_watermark

def count_down(number):
    while number:
        number -= 1

def clean(directory, is_left_over):
    if not is_left_over:
        return
    shutil.rmtree(directory)
"""

WEAK_TESTS = """\
from replicas import *
def test_empty(): assert Replica(0).is_empty
def test_dead(): assert not can_lead(False, True)
def test_asserts_nothing(): is_behind(Replica(5), 5)
def test_count_down(): count_down(3)
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    shutil.copytree(Path(mutation.__file__).parent, tmp_path / "tests/programs/mutation")
    (tmp_path / "tests/__init__.py").touch()
    (tmp_path / "replicas.py").write_text(CODE)
    (tmp_path / "test_replicas.py").write_text(WEAK_TESTS)
    return tmp_path


def mutate(project: Path, *options: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "tests.programs.mutation.plugin", *options],
        cwd=project,
        env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )


def survivors(output: str) -> list[str]:
    return [line[1:].strip() for line in output.splitlines() if line.startswith("+")]


def commit_all(project: Path) -> None:
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for arguments in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "-m", "Begin"]):
        subprocess.run([*git, *arguments], cwd=project, check=True, capture_output=True)


def test_survivors_are_printed_as_diffs_and_fail_the_run(project):
    result = mutate(project, "--mutate=replicas.py")
    assert survivors(result.stdout) == [
        "return is_alive and True",
        "return replica.end_offset <= high_watermark",
        "if False:",
        "pass",
    ]
    assert "replicas.py:12: can_lead: made a difference in no test" in result.stdout
    assert "replicas.py:15: is_behind: survived all tests" in result.stdout
    assert "     3  noticed" in result.stdout, "the property, a condition, and the endless loop"
    assert result.returncode == 1
    assert (project / "replicas.py").read_text() == CODE


def test_only_changed_lines_are_tried_and_a_new_test_lets_the_run_pass(project):
    commit_all(project)
    (project / "replicas.py").write_text(CODE.replace("and is_in_sync", "and bool(is_in_sync)"))
    options = ["--mutate=replicas.py", "--mutate-since=HEAD"]
    assert survivors(mutate(project, *options).stdout) == ["return is_alive and True"]
    (project / "test_replicas.py").write_text(
        WEAK_TESTS + "def test_out_of_sync(): assert not can_lead(True, False)"
    )
    result = mutate(project, *options)
    assert "Of 2 mistakes" in result.stdout
    assert result.returncode == 0


def test_a_test_that_fails_for_another_reason_notices_nothing(project):
    (project / "test_replicas.py").write_text(
        "from replicas import *\n"
        "earlier = []\n"
        "def test_first(): earlier.append(1)\n"
        "def test_needs_the_first(): assert is_behind(Replica(5), 5) is not None and earlier\n"
        "def test_fails(): assert can_lead(False, True)\n"
    )
    output = mutate(project, "--mutate=replicas.py").stdout
    assert "needs other tests: test_replicas.py::test_needs_the_first" in output
    assert "fails without a mistake: test_replicas.py::test_fails" in output
    assert "     0  noticed" in output


@pytest.mark.parametrize(
    ("code", "assertion"),
    [
        ("class Isr(list):\n    def __init__(self): super().__init__([1])", "Isr() == [1]"),
        ("def name(key): return key or ''", "(name(None), name('a')) == ('', 'a')"),
    ],
    ids=["the call of a base class", "a default that is false"],
)
def test_mistakes_in_special_places_are_noticed(project, code, assertion):
    (project / "replicas.py").write_text(code)
    (project / "test_replicas.py").write_text(
        f"from replicas import *\ndef test_it(): assert {assertion}"
    )
    result = mutate(project, "--mutate=replicas.py")
    assert result.returncode == 0, result.stdout


def test_a_flaky_test_notices_nothing(project):
    (project / "test_replicas.py").write_text(
        "from replicas import *\n"
        "def test_fails_the_second_time():\n"
        "    Replica(0).is_empty\n"
        "    with open('runs', 'a') as runs:\n"
        "        runs.write('x')\n"
        "        assert runs.tell() != 2\n"
    )
    output = mutate(project, "--mutate=replicas.py").stdout
    assert "it is flaky" in output
    assert "     0  noticed" in output


@pytest.mark.parametrize(
    "action",
    [
        "shutil.rmtree('precious')",
        "os.remove('precious/file')",
        "open('precious/file', 'w')",
        "os.truncate('precious/file', 0)",
        "os.rename('precious/file', 'elsewhere')",
        "os.replace(tempfile.mkstemp()[1], 'precious/file')",
    ],
)
def test_a_mistake_destroys_no_file_and_the_refusal_does_not_count_as_noticing(project, action):
    (project / "precious").mkdir()
    (project / "precious/file").write_text("content")
    (project / "replicas.py").write_text(
        "import os, shutil, tempfile\n"
        "def clean(is_in_use):\n"
        "    if is_in_use: return\n"
        f"    {action}\n"
    )
    (project / "test_replicas.py").write_text("from replicas import *\ndef test_it(): clean(True)")
    output = mutate(project, "--mutate=replicas.py").stdout
    assert "replicas.py:3: clean: survived all tests" in output
    assert (project / "precious/file").read_text() == "content"


def test_the_tests_may_delete_what_they_have_created(project):
    (project / "test_replicas.py").write_text(
        "import os, tempfile\n"
        "from replicas import *\n"
        "def test_cleans():\n"
        "    directory = tempfile.mkdtemp(dir='.')\n"
        "    clean(directory, is_left_over=True)\n"
        "    assert not os.path.exists(directory)\n"
    )
    assert "     1  noticed" in mutate(project, "--mutate=replicas.py").stdout


def test_the_tests_do_not_see_the_home_directory_of_the_user(project):
    (project / "test_replicas.py").write_text(
        "from pathlib import Path\n"
        "def test_home(tmp_path): assert tmp_path.is_relative_to(Path.home())\n"
    )
    output = mutate(project, "--mutate=replicas.py").stdout
    assert "Of 7 mistakes" in output
    assert "Left out" not in output


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ("--mutate=broken.py", "broken.py cannot be parsed"),
        ("--mutate=missing.py", "missing.py is no Python file"),
        ("--mutate=replicas.py --mutate-since=HEAD", "nothing was tried"),
        ("--mutate=replicas.py --mutate-since=no-commit", "git diff failed"),
        ("--mutate=replicas.py --mutate-since=--output=replicas.py", "git diff failed"),
        ("--mutate=replicas.py -p xdist.plugin -n 2", "pytest-xdist would only run the tests"),
        ("--mutate=replicas.py -k no_such_test", "no tests were collected"),
        ("--mutate=replicas.py --mutate-draw=0", "a draw takes from 1 to all 7"),
    ],
)
def test_a_run_that_tries_nothing_fails(project, options, cause):
    (project / "broken.py").write_text("def f(x:")
    commit_all(project)
    result = mutate(project, *options.split())
    assert cause in result.stderr
    assert result.returncode == pytest.ExitCode.USAGE_ERROR


def test_the_files_that_guard_data_exist():
    listing = Path(mutation.__file__).with_name("data_guards.txt")
    paths = [line for line in listing.read_text().splitlines() if line and line[0] != "#"]
    assert paths
    assert [path for path in paths if not (listing.parents[3] / path).exists()] == []
