"""`make setup` deletes only what it has made. It and `make lock` say when a package has no wheel.
A stand-in for uv installs nothing."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]

FAKE_UV = """#!/bin/sh
for directory; do :; done
if [ "$1" = venv ]; then
    mkdir -p "$directory/bin" "$directory/lib"
    printf '#!/bin/sh\\n' > "$directory/bin/python"
    chmod +x "$directory/bin/python"
elif [ "$1" != --version ]; then
    echo "$INSTALL_FAILS" >&2
    [ -z "$INSTALL_FAILS$UV_PYTHON$UV_SYSTEM_PYTHON" ]
fi
"""


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    for name in ("Makefile", "pyproject.toml", "requirements.lock"):
        shutil.copy(ROOT / name, tmp_path)
    (tmp_path / "uv").write_text(FAKE_UV)
    (tmp_path / "uv").chmod(0o755)
    return tmp_path


def make_setup(clone: Path, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
    return make(clone, "setup", *arguments, **variables)


def make(clone: Path, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
    path = f"{clone}{os.pathsep}{os.environ['PATH']}"
    environment = {"PATH": path, "PYTHON": sys.executable, **variables}
    command = ["make", *arguments]
    return subprocess.run(
        command, cwd=clone, env=environment, capture_output=True, text=True, check=False
    )


def create(file: Path) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.touch()
    return file


@pytest.mark.parametrize("variable", ["UV_PYTHON", "UV_SYSTEM_PYTHON"])
def test_no_variable_leads_uv_to_another_python(clone: Path, variable: str) -> None:
    assert make_setup(clone, **{variable: "1"}).returncode == 0


def test_an_exported_venv_is_not_used(clone: Path) -> None:
    other = create(clone / "other" / "lib" / "package.py")
    assert make_setup(clone, VENV="other").returncode == 0
    assert other.exists() and (clone / ".venv" / "bin" / "python").exists()


@pytest.mark.parametrize(("directory", "arguments"), [(".venv", []), ("mine", ["VENV=mine"])])
def test_an_environment_of_the_user_is_left_alone(
    clone: Path, directory: str, arguments: list[str]
) -> None:
    package = create(clone / directory / "lib" / "package.py")
    result = make_setup(clone, *arguments)
    assert result.returncode and f"PY={directory}/bin/python" in result.stderr
    assert list((clone / directory).rglob("*")) == [package.parent, package]


def test_a_half_made_environment_is_made_anew_and_other_files_stay(clone: Path) -> None:
    assert make_setup(clone, "VENV=env", INSTALL_FAILS="1").returncode
    package = create(clone / "env" / "lib" / "package.py")
    notes = create(clone / "env" / "notes.txt")
    assert make_setup(clone, "VENV=env").returncode == 0
    assert notes.exists() and not package.exists()


def test_the_environment_of_an_earlier_release_is_made_anew(clone: Path) -> None:
    create(clone / ".venv" / ".kcluster-run")
    create(clone / ".venv" / "bin" / "kcluster")
    package = create(clone / ".venv" / "lib" / "package.py")
    assert make_setup(clone).returncode == 0
    assert not package.exists()


def test_a_directory_is_the_users_again_when_they_have_emptied_and_filled_it(clone: Path) -> None:
    empty = ["sh", "-c", "rm -r .venv/*"]
    for _ in range(2):
        assert make_setup(clone).returncode == 0
        subprocess.run(empty, cwd=clone, check=True)
    package = create(clone / ".venv" / "lib" / "package.py")
    assert make_setup(clone).returncode
    assert package.exists()


PIP_FINDS_NOTHING = "ERROR: No matching distribution found for lz4==4.4.5"


@pytest.mark.parametrize(
    ("output", "lacks_wheel"),
    [
        ("hint: Wheels are required for `lz4` because building from source is disabled", True),
        (PIP_FINDS_NOTHING, True),
        (f"WARNING: Retrying (Retry(total=0)) after connection broken\n{PIP_FINDS_NOTHING}", False),
        ("error: No space left on device", False),
    ],
    ids=["uv", "pip", "pip without a network", "full disk"],
)
def test_a_missing_wheel_is_told_from_other_failures(
    clone: Path, output: str, lacks_wheel: bool
) -> None:
    result = make_setup(clone, INSTALL_FAILS=output)
    assert result.returncode and output in result.stderr
    assert ("has no wheel for Python" in result.stderr) == lacks_wheel


@pytest.mark.parametrize("python", ["3.14", "3.15"])
def test_the_lock_stays_as_it_is_when_a_wheel_is_missing(clone: Path, python: str) -> None:
    lacking = f"--only-binary :all: --python-version {python} --python-platform x86_64-apple-darwin"
    (clone / "uv").write_text(f'#!/bin/sh\ncase "$*" in *"{lacking}"*) exit 1; esac\n')
    before = (clone / "requirements.lock").read_text()
    result = make(clone, "lock")
    assert result.returncode and f"Python {python} on x86_64-apple-darwin" in result.stderr
    assert (clone / "requirements.lock").read_text() == before
