"""kcluster installed from a wheel, with the oldest and the newest dependencies, and beside other
packages. In each environment a cluster runs, and tests use the pytest plugin."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.pages import DOCS, blocks

pytestmark = [pytest.mark.compat(target="environments"), pytest.mark.timeout(1200)]

ROOT = Path(__file__).parents[3]

TESTS = """
from kcluster import Cluster


def test_records_outlive_a_leader(kcluster: Cluster) -> None:
    orders = kcluster.topic("orders", num_partitions=3)
    orders.send("book")
    kcluster.kill(leader_of="orders-0")
    assert [record.value for record in orders.records(count=1)] == [b"book"]
"""

SCREEN = """
import asyncio
from kcluster.tui.start import TuiLauncher
from kcluster.tui.watch_feed import WatchFeed

async def look():
    watch = WatchFeed("dev")
    watch.start()
    app = TuiLauncher(watch, is_read_only=True).create_app()
    async with app.run_test(size=(140, 40)) as pilot:
        while app.view.snapshot is None:
            await pilot.pause(0.1)

asyncio.run(asyncio.wait_for(look(), 60))
"""

CELL = """
import fastapi, pydantic, typer
from kcluster import Cluster

with Cluster() as cluster:
    cluster.topic("orders").send("book")
    assert [record.value for record in cluster.topic("orders").records(count=1)] == [b"book"]
"""


class Environment:
    """A new virtual environment in a folder of its own."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.run(sys.executable, "-m", "venv", "environment")

    def run(self, program: str, *arguments: str) -> str:
        """Run a program of the environment, or by its path. Returns its output."""
        executable = self.folder / "environment" / "bin" / program
        env = {name: value for name, value in os.environ.items() if name[:6] != "PYTHON"}
        env |= {"KCLUSTER_HOME": str(self.folder), "XDG_CONFIG_HOME": str(self.folder)}
        env["PATH"] = f"{executable.parent}{os.pathsep}{env['PATH']}"
        command = [executable, *arguments]
        done = subprocess.run(
            command, cwd=self.folder, env=env, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, f"{program} {arguments}\n{done.stdout}\n{done.stderr}"
        return done.stdout

    def install(self, *packages: str) -> None:
        options = ("--quiet", "--disable-pip-version-check", "--only-binary", ":all:")
        self.run("python", "-m", "pip", "install", *options, *packages)

    def use(self) -> None:
        """Run a cluster by the command line, then tests that use the pytest plugin."""
        self.run("python", "-m", "pip", "check")
        self.run("kcluster", "up", "--detach", "--any-port", "--topic", "orders:3")
        try:
            self.run("kcluster", "produce", "orders", "book")
            consumed = self.run("kcluster", "consume", "orders", "--from", "start", "--exit")
            assert consumed == "book\n"
            self.run("kcluster", "restart-broker", "1")
            self.run("kcluster", "status", "--wait-healthy")
            self.run("kcluster", "verify")
            self.run("python", "-c", SCREEN)
        finally:
            self.run("kcluster", "purge", "--confirm", "dev")
        self.use_plugin()

    def use_plugin(self) -> None:
        (self.folder / "test_orders.py").write_text(TESTS)
        assert "1 passed" in self.run("python", "-m", "pytest", "test_orders.py")


@pytest.fixture
def environment() -> Iterator[Environment]:
    with tempfile.TemporaryDirectory(prefix="kcluster-environment-") as folder:
        yield Environment(Path(folder))


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> str:
    folder = tmp_path_factory.mktemp("wheel")
    build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(folder)]
    subprocess.run(build, cwd=ROOT, check=True, capture_output=True)
    (wheel_file,) = folder.glob("*.whl")
    return str(wheel_file)


def oldest() -> list[str]:
    """The oldest release of each dependency that pyproject.toml allows, such as "rich==14"."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    pins = []
    for line in project["dependencies"]:
        match = re.fullmatch(r"([\w.-]+)>=([\w.]+)(?:,<[\w.]+)? *(;.*)?", line)
        assert match is not None, line
        pins.append(f"{match[1]}=={match[2]} {match[3] or ''}")
    return pins


@pytest.mark.skipif(sys.version_info >= (3, 15), reason="not all of them have wheels for it")
def test_the_oldest_dependencies_work(environment: Environment, wheel: str) -> None:
    environment.install(wheel, "pytest==7.0", "pluggy==1.0", *oldest())
    environment.use()


def test_the_newest_dependencies_work(environment: Environment, wheel: str) -> None:
    environment.install(wheel, "pytest")
    environment.use()
    # The fixture has to work even if a release of Typer breaks the command line.
    environment.run("python", "-m", "pip", "uninstall", "--yes", "typer")
    environment.use_plugin()


def test_tls_works_with_the_oldest_cryptography(environment: Environment, wheel: str) -> None:
    environment.install(wheel, "cryptography==42")
    environment.run("kcluster", "up", "--detach", "--any-port", "--tls")
    try:
        ca = json.loads(environment.run("kcluster", "cert", "show", "-o", "json"))["ca"]
        variables = json.loads(environment.run("kcluster", "env", "-o", "json"))["env"]
        bootstrap = variables["KAFKA_BOOTSTRAP_SERVERS"]
        environment.run("kcluster", "topic", "create", "orders", "-b", bootstrap, "--ca", ca)
    finally:
        environment.run("kcluster", "purge", "--confirm", "dev")


def test_a_project_with_fastapi_jupyter_and_typer_keeps_its_packages(
    environment: Environment, wheel: str
) -> None:
    environment.install("fastapi[standard]", "jupyter", "typer", "pytest")
    before = environment.run("python", "-m", "pip", "freeze").splitlines()
    environment.install(wheel)
    assert set(before) <= set(environment.run("python", "-m", "pip", "freeze").splitlines())
    environment.use()
    cell = {"cell_type": "code", "source": CELL, "metadata": {}, "outputs": []}
    cell |= {"id": "orders", "execution_count": None}
    notebook = {"cells": [cell], "metadata": {}, "nbformat": 4, "nbformat_minor": 5}
    (environment.folder / "orders.ipynb").write_text(json.dumps(notebook))
    environment.run("jupyter", "execute", "orders.ipynb")


def test_the_workflow_for_python_passes_with_the_example(
    environment: Environment, wheel: str
) -> None:
    shutil.copytree(ROOT / "examples" / "billing", environment.folder, dirs_exist_ok=True)
    (job,) = [block.text for block in blocks(DOCS / "guides/ci.md") if "setup-python" in block.text]
    for line in re.findall(r"- run: (.*)", job):
        output = environment.run(*shlex.split(line.replace("git+ADDRESS", wheel)))
    assert "3 passed" in output
