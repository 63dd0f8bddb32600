"""Builds the real Dockerfile with buildah, on a stand-in for its base, and reads compose.yaml.

The stand-in is Debian 14 with its own Python, which mmdebstrap makes once in the user's cache. It
gets this machine's configuration and certificates for pip, so that the build finds the packages.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any, NamedTuple

import pytest

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "examples" / "docker"
BASE = Path.home() / ".cache" / "kcluster-tests" / "image-base-forky.tar"
PACKAGES = "python3,python3-venv,python-is-python3,ca-certificates"
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
BUILD_TIMEOUT_S = 900

OWN_PROCESSES = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
"""A command that runs behind these words leaves no mount and no process."""


class Image(NamedTuple):
    root: Path
    config: dict[str, Any]
    """Docker's `Config`, with `Entrypoint`, `User`, `Env`, `Healthcheck` and so on."""


def run(*command: str | Path, timeout_s: float = 60) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=timeout_s, check=False)
    assert done.returncode == 0, f"{command}:\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout


def require(tool: str, source: str) -> str:
    return shutil.which(tool) or pytest.fail(f"{tool} is missing; {source}", pytrace=False)


def service(compose_file: Path) -> dict[str, Any]:
    return services(compose_file)["kafka"]


def services(compose_file: Path) -> dict[str, dict[str, Any]]:
    """Return the services as Compose understands them. This fails for an invalid file."""
    source = "install it from conda-forge, and put it on the PATH or its path into COMPOSE"
    compose = require(os.environ.get("COMPOSE", "docker-compose"), source)
    config = json.loads(run(compose, "--file", compose_file, "config", "--format", "json"))
    return config["services"]


def build(directory: Path, dockerfile: Path, target: str = "") -> Image:
    """Build a stage, by default the last one. All that buildah stores is in `directory`."""
    if os.geteuid():
        pytest.fail("the image's test needs root, to run the image as another user", pytrace=False)
    require("buildah", "apt install buildah")

    def buildah(*words: str | Path) -> str:
        storage = ["--root", directory / "storage", "--runroot", directory / "run"]
        command = [*OWN_PROCESSES, "buildah", "--storage-driver", "vfs", *storage, *words]
        return run(*command, timeout_s=BUILD_TIMEOUT_S).strip()

    base = buildah("from", "scratch")
    buildah("add", base, _base_archive(), "/")
    buildah("config", "--env", f"PATH={PATH}", base)
    variables, files = _configuration_of_pip()
    for name, value in variables.items():
        buildah("config", "--env", f"{name}={value}", base)
    for path, source in files.items():
        buildah("copy", base, source.resolve(), path)
    buildah("commit", "--rm", base, "stand-in")
    buildah(
        "build",
        "--isolation",
        "chroot",
        "--format",
        "docker",
        "--pull-never",
        "--build-arg",
        "BASE=localhost/stand-in",
        "--file",
        dockerfile,
        *(["--target", target] if target else []),
        "--tag",
        "kcluster",
        ROOT,
    )
    config = json.loads(buildah("inspect", "--type", "image", "kcluster"))["Docker"]["config"]
    return Image(Path(buildah("mount", buildah("from", "--pull-never", "kcluster"))), config)


def _base_archive() -> Path:
    if not BASE.exists():
        require("mmdebstrap", "apt install mmdebstrap")
        BASE.parent.mkdir(parents=True, exist_ok=True)
        partial = BASE.with_suffix(".partial.tar")
        proxies = run("apt-config", "dump", "Acquire::http", "Acquire::https").splitlines()
        run(
            *OWN_PROCESSES,
            "mmdebstrap",
            "--variant=apt",
            f"--include={PACKAGES}",
            *(f"--aptopt={line}" for line in proxies),
            "forky",
            partial,
            *os.environ.get("DEBIAN_MIRROR", "").split(),
            timeout_s=BUILD_TIMEOUT_S,
        )
        partial.rename(BASE)
    return BASE


def _configuration_of_pip() -> tuple[dict[str, str], dict[str, Path]]:
    """Return the variables, and the files by their paths in the base. buildah itself passes on the
    variables of proxies."""
    names = ("PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL", "PIP_TRUSTED_HOST", "PIP_DEFAULT_TIMEOUT")
    variables = {name: os.environ[name] for name in names if name in os.environ}
    files = {}
    for place in ("/etc/pip.conf", "~/.config/pip/pip.conf", os.environ.get("PIP_CONFIG_FILE", "")):
        if (path := Path(place).expanduser()).is_file():
            files["/etc/pip.conf"] = path
    if certificates := os.environ.get("PIP_CERT") or os.environ.get("SSL_CERT_FILE"):
        variables["PIP_CERT"] = "/etc/pip-certificates.pem"
        files[variables["PIP_CERT"]] = Path(certificates)
    return variables, files
