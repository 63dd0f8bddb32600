"""kcluster is installed into an empty environment, and runs what the README shows there."""

from __future__ import annotations

import os
import subprocess
import sys
import venv
from pathlib import Path

import pytest

from tests.server_logs import LOG_LINKS_VARIABLE
from tests.support.pages import DOCS, README, ROOT, blocks

pytestmark = [pytest.mark.live, pytest.mark.long, pytest.mark.timeout(900)]

OWN = ("KCLUSTER_", "PYTHON", "XDG_")
"""Prefixes of variables by which the environment of the tests would show through."""


def run(*command: str | Path, **variables: str) -> None:
    inherited = {
        name: value
        for name, value in os.environ.items()
        if name == LOG_LINKS_VARIABLE or not name.startswith(OWN)
    }
    result = subprocess.run(
        command, env=inherited | variables, cwd="/", capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.parametrize("source", ["wheel", "git"])
def test_an_installed_kcluster_runs_the_first_minute_of_the_readme(
    source: str, tmp_path: Path
) -> None:
    if source == "wheel":
        run(sys.executable, "-m", "pip", "wheel", "--no-deps", "-w", tmp_path, ROOT)
        [package] = map(str, tmp_path.glob("*.whl"))
    elif (ROOT / ".git").exists():
        package = f"git+file://{ROOT}"
    else:
        pytest.skip("this is no clone of a git repository")
    venv.create(tmp_path / "environment", with_pip=True)
    programs = tmp_path / "environment" / "bin"
    run(programs / "python", "-m", "pip", "install", package)

    [minute] = [block.text for block in blocks(README) if block.runs and block.language == "sh"]
    guide = blocks(DOCS / "guides" / "python-client.md")
    client = next(block.text for block in guide if block.language == "python")
    place = {"HOME": str(tmp_path), "PATH": f"{programs}:{os.environ['PATH']}"}
    try:
        run("bash", "-euc", minute, **place)
        run("python", "-c", client, **place)
    finally:
        run("kcluster", "down", **place)
