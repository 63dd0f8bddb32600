"""Installs a release of a client by its language's own package manager, into the user's cache.

Each release has a folder of its own below KCLUSTER_CLIENTS or `~/.cache/kcluster-tests/clients`,
named after what it holds: another list of packages makes another folder.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.compat.clients.releases import Release
from tests.compat.java.tools import pom

PROGRAMS = Path(__file__).parent
INSTALL_S = 900
"""Downloads and compilation of one release."""


def command(release: Release) -> list[str]:
    """What runs the program with this release. Skips the test, with the reason, where the
    language is not installed."""
    install = {"go": go, "python": python, "java": java, "node": node}[release.language]
    folder = folder_of(release)
    for source in (PROGRAMS / release.language).iterdir():
        if source.name == Path(release.program).name or source.stem in ("lines", "steps"):
            shutil.copy(source, folder)
    return install(release, folder)


def go(release: Release, folder: Path) -> list[str]:
    """A module for each release. Sarama's early ones have another import path."""
    need("go")
    if not (folder / "go.sum").exists():
        (folder / "go.mod").write_text("module steps\n\ngo 1.22\n")
        run(["go", "get", *release.packages], folder)
    path = release.packages[0].split("@")[0]
    source = folder / Path(release.program).name
    source.write_text(
        re.sub(rf'"github\.com/\w+/{Path(path).name}"', f'"{path}"', source.read_text())
    )
    shared = [] if source.stem.endswith("_service") else ["steps.go"]  # A service prints no steps.
    run(["go", "build", "-mod=mod", "-o", source.stem, *shared, source.name], folder)
    return [str(folder / source.stem)]


def python(release: Release, folder: Path) -> list[str]:
    interpreter = sys.executable
    if release.python and release.python != f"{sys.version_info.major}.{sys.version_info.minor}":
        interpreter = f"python{release.python}"
        need(interpreter)
    installed = folder / "environment" / "bin" / "python"
    if not (folder / "done").exists():
        run([interpreter, "-m", "venv", "--clear", "environment"], folder)
        run([str(installed), "-m", "pip", "install", "-q", *release.packages], folder)
        (folder / "done").touch()
    return [str(installed), str(folder / Path(release.program).name)]


def java(release: Release, folder: Path) -> list[str]:
    need("java", "javac")
    if not (folder / "done").exists():
        need("mvn")
        (folder / "pom.xml").write_text(pom(release.packages))
        copy = ["dependency:copy-dependencies", "-DincludeScope=runtime", "-DoutputDirectory=jars"]
        run(["mvn", "-q", "-B", *copy], folder)
        (folder / "done").touch()
    source = folder / Path(release.program).name
    run(["javac", "-nowarn", "-cp", "jars/*", "-d", ".", source.name], folder)
    package = re.match(r"package (\w+);", source.read_text())
    main_class = f"{package[1]}.{source.stem}" if package else source.stem
    options = ["-Xmx256M", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
    return ["java", *options, "-cp", f"{folder}/jars/*:{folder}", main_class]


def node(release: Release, folder: Path) -> list[str]:
    need("node")
    if not (folder / "done").exists():
        need("npm")
        (folder / "package.json").write_text('{"private": true, "type": "module"}\n')
        quiet = ["--no-package-lock", "--no-audit", "--no-fund", "--ignore-scripts", "--silent"]
        run(["npm", "install", *quiet, *release.packages], folder)
        (folder / "done").touch()
    return ["node", str(folder / Path(release.program).name)]


def need(*programs: str) -> None:
    for program in programs:
        # A version manager may have a file for a version that is not installed.
        if shutil.which(program) is None or (
            program.startswith("python") and subprocess.run([program, "-V"], check=False).returncode
        ):
            pytest.skip(f"{program} is not installed")


def folder_of(release: Release) -> Path:
    given = os.environ.get("KCLUSTER_CLIENTS")
    top = Path(given) if given else Path.home() / ".cache" / "kcluster-tests" / "clients"
    what = " ".join((*release.packages, release.python or sys.version[:4]))
    folder = top / f"{release.id}-{hashlib.sha256(what.encode()).hexdigest()[:8]}"
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def run(command: list[str], folder: Path) -> None:
    done = subprocess.run(
        command, cwd=folder, capture_output=True, text=True, timeout=INSTALL_S, check=False
    )
    if wanted := re.search(r"requires go >= [\d.]+", done.stderr):
        pytest.skip(f"a newer Go is needed: {wanted[0]}")
    assert done.returncode == 0, f"{' '.join(command)}:\n{done.stdout[-2000:]}{done.stderr[-4000:]}"
