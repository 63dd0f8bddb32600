"""The README is followed from a new clone on, on each of several machines that users have."""

from __future__ import annotations

import os
import pwd
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.live.readme import Reader, line_with
from tests.support.pages import ROOT
from tests.test_tidy import tracked

pytestmark = [pytest.mark.compat(target="machines"), pytest.mark.timeout(1800)]

NEWEST_PYTHON = "python3.15"

BASIC_PROGRAMS = (
    "awk basename bash cat cksum cp cut dirname env git grep head ls make mkdir mktemp rm sed sh"
    " sleep sort taskset touch tr uname uv"
)
"""A new machine has only these programs and a Python: no compiler, no tmux and no Java."""

Machine = Callable[[Reader], None]
"""Changes the shell of a reader, or the files in their home, before anything is installed."""


def use_python(reader: Reader, python: str) -> None:
    link = Path(reader.variables["PROGRAMS"], "python3")
    link.unlink(missing_ok=True)
    link.symlink_to(python)


def find_program(name: str, path: str | None = None) -> str:
    program = shutil.which(name, path=path)
    assert program is not None, f"these tests need {name} on the PATH"
    return program


def soft_limit_of_256_files(reader: Reader) -> None:
    reader.profile = "ulimit -S -n 256"


def hard_limit_of_256_files(reader: Reader) -> None:
    reader.profile = "ulimit -n 256"


def newest_python(reader: Reader) -> None:
    use_python(reader, find_program(NEWEST_PYTHON))


def ordinary_user_with_umask_077(reader: Reader) -> None:
    reader.profile = "umask 077"
    if os.geteuid() != 0:
        return
    user = pwd.getpwnam("nobody")
    reader.run(f"{find_program('chown')} -hR {user.pw_uid}:{user.pw_gid} ..")
    reader.options = {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": []}
    # The Python and the cache of root may be in a directory that this user cannot read.
    use_python(reader, find_program(NEWEST_PYTHON, f"/usr/local/bin:{os.defpath}"))
    del reader.variables["UV_CACHE_DIR"]


def slow_source_files(reader: Reader) -> None:
    imitation = Path(__file__).with_name("slow_files.py").read_text()
    with (reader.home / "clone" / "kcluster" / "__init__.py").open("a") as file:
        file.write(imitation)


def one_core(reader: Reader) -> None:
    reader.profile = f"taskset -c -p {min(os.sched_getaffinity(0))} $$ >/dev/null"


def home_with_a_blank_and_korean_letters(reader: Reader) -> None:
    reader.home = reader.home.rename(reader.home.with_name("홍 길동"))


MACHINES: list[Machine] = [
    soft_limit_of_256_files,
    hard_limit_of_256_files,
    newest_python,
    ordinary_user_with_umask_077,
    slow_source_files,
    one_core,
    home_with_a_blank_and_korean_letters,
]


@pytest.fixture
def reader() -> Iterator[Reader]:
    """A reader with a clone in their home, on a new machine."""
    # The directories of pytest are closed to other users.
    with tempfile.TemporaryDirectory(prefix="kcluster-machine-") as directory:
        programs = Path(directory, "bin")
        programs.mkdir()
        for name in BASIC_PROGRAMS.split():
            shutil.copy(find_program(name), programs)
        home = Path(directory, "home")
        for file in tracked():
            copy = home / "clone" / file.relative_to(ROOT)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, copy)
        cache = subprocess.check_output(["uv", "cache", "dir"], text=True).strip()
        variables = {"PROGRAMS": str(programs), "UV_CACHE_DIR": cache, "UV_NO_MANAGED_PYTHON": "1"}
        reader = Reader(home=home, path=str(programs), variables=variables)
        use_python(reader, sys._base_executable)
        reader.run("cd clone; git init --quiet; git add --all")
        yield reader


@pytest.mark.parametrize("machine", MACHINES, ids=lambda machine: machine.__name__)
def test_all_that_the_readme_shows_works(machine: Machine, reader: Reader) -> None:
    machine(reader)
    reader.path = f"{reader.home}/.local/bin:{reader.home}/project/bin:{reader.path}"
    reader.run(f"cd clone; {line_with('uv tool install')}")
    clone = shlex.quote(str(reader.home / "clone"))
    reader.run(f"uv venv project; uv pip install -p project pytest confluent-kafka {clone}")
    reader.run("make -C clone setup")
    try:
        reader.kill_a_leader_in_the_tui("make -C clone up")
        reader.kill_a_leader_in_the_tui("kcluster up")
        reader.kill_a_leader_with_commands()
        reader.run_the_test()
        verdict = reader.run_test_app().splitlines()[-1]
        assert re.fullmatch("at-least-once failed in .*: lost", verdict)
    finally:
        reader.stop_clusters()


def test_make_test_skips_nothing_on_a_new_machine(reader: Reader) -> None:
    newest_python(reader)
    summary = reader.run("cd clone; make test").splitlines()[-1]
    assert " passed" in summary
    assert "skipped" not in summary
