"""Checks whether this machine can run clusters, for `kcluster doctor`: see `check_cluster.py`."""

from __future__ import annotations

import contextlib
import importlib.metadata
import importlib.util
import os
import platform as python_platform
import re
import shutil
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Final, Literal, TypeAlias

import msgspec

import kcluster
from kcluster.basics import open_files
from kcluster.basics.extras import EXTRAS, install_command, package_name
from kcluster.basics.limits import DEFAULT_BROKERS
from kcluster.basics.release import describe_release
from kcluster.processes.network.socket_directory import SOCKET_PATH_MAX, socket_parent_dirs
from kcluster.world import psutil_queries
from kcluster.world.descriptors import divide_descriptors, lowest_limit
from kcluster.world.process_table import POLL_S

DoctorVerdict: TypeAlias = Literal["ok", "warning", "wrong"]

OK: Final = "ok"
WARNING: Final = "warning"
WRONG: Final = "wrong"

PYTHON_MIN: Final = (3, 14)

FILES_LOW: Final = 4096
"""With fewer open files, a broker accepts few clients, and `test-app` runs few trials at a time."""

DISK_LOW: Final = 5 << 30
DISK_MIN: Final = 500 << 20
"""Free bytes. A segment may grow to 1 GiB, and each replica of a partition has at least one."""

MEMORY_LOW: Final = 512 << 20


class DoctorFinding(msgspec.Struct, frozen=True):
    """The result of one check."""

    check: str
    verdict: DoctorVerdict
    """After a warning, clusters run, but may fail later."""
    text: str
    hint: str = ""
    """What the user can do about it."""


def check_machine(data_dir: Path) -> Iterator[DoctorFinding]:
    """Run all checks of this machine. `data_dir` is the directory with the data of clusters."""
    yield DoctorFinding("version", OK, describe_release())
    yield check_python(sys.version_info[:3])
    yield check_kernel()
    yield check_dependencies(read_requirements())
    yield from map(check_extra_installed, EXTRAS)
    yield check_open_file_limit(open_files.user_limit(), open_files.limit())
    yield from check_disk(data_dir)
    yield from check_memory()
    yield from check_socket_directory()


def check_python(version: tuple[int, ...]) -> DoctorFinding:
    text = ".".join(map(str, version)) + f" ({sys.executable})"
    if version[:2] < PYTHON_MIN:
        minimum = ".".join(map(str, PYTHON_MIN))
        hint = f"install {minimum} or newer"
        return DoctorFinding("python", WRONG, f"{text}: older than {minimum}", hint)
    if importlib.util.find_spec("_zstd") is None:  # `compression.zstd` is optional (PEP 784).
        hint = "install the headers of libzstd, and build Python again"
        return DoctorFinding("python", WRONG, f"{text}: it lacks compression.zstd", hint)
    return DoctorFinding("python", OK, text)


def check_kernel() -> DoctorFinding:
    text = f"{python_platform.system()} {python_platform.release()}"
    if sys.platform != "linux":
        if sys.platform == "darwin":
            text += ": tested only by imitation on Linux; please report bugs"
            return DoctorFinding("kernel", OK, text)
        return DoctorFinding("kernel", WARNING, f"{text}: not tested", "use Linux, macOS or WSL 2")
    if not hasattr(os, "pidfd_open"):  # conda builds Python with the headers of an old kernel
        late = f"the exit of a broker is noticed up to {POLL_S * 1000:.0f} ms later"
        text += f"; this Python was built without pidfd, so {late}"
        return DoctorFinding("kernel", OK, text)
    try:
        os.close(os.pidfd_open(os.getpid()))
    except OSError as error:
        hint = "use Linux 5.3 or newer; a sandbox may forbid pidfd"
        return DoctorFinding("kernel", WARNING, f"{text}: no pidfd ({error.strerror})", hint)
    return DoctorFinding("kernel", OK, f"{text}, pidfd")


# --- dependencies ---------------------------------------------------------------------------


def read_requirements() -> list[str]:
    """The dependencies of kcluster, such as "pyzmq<28,>=27", from the source tree or from the
    installed package. Those that only some versions of Python need are left out."""
    assert kcluster.__file__ is not None
    project = Path(kcluster.__file__).parent.parent / "pyproject.toml"
    with contextlib.suppress(OSError, KeyError, tomllib.TOMLDecodeError):
        metadata = tomllib.loads(project.read_text("utf-8"))["project"]
        if metadata["name"] == "kcluster":
            return [line for line in metadata["dependencies"] if ";" not in line]
    try:
        requirements = importlib.metadata.requires("kcluster") or []
    except importlib.metadata.PackageNotFoundError:
        return []
    return [line for line in requirements if ";" not in line]


def check_extra_installed(name: str) -> DoctorFinding:
    """Check that the packages of an optional extra are installed.

    A missing extra is only a warning, because clusters run without it."""
    extra = EXTRAS[name]
    # The command of uv removes the extras that it does not name, so each hint names all extras.
    finding = check_dependencies(list(extra.modules), *EXTRAS)
    verdict: DoctorVerdict = OK if finding.verdict == OK else WARNING
    text = f"{name}, for {extra.purpose}: {finding.text}"
    return DoctorFinding("extra", verdict, text, finding.hint)


def check_dependencies(wanted: list[str], *extras: str) -> DoctorFinding:
    present = []
    problems = []
    missing = []
    for line in wanted:
        name = package_name(line)
        try:
            version = importlib.metadata.version(name)
        except importlib.metadata.PackageNotFoundError:
            problems.append(f"{name} is missing")
            missing.append(line)
            continue
        present.append(f"{name} {version}")
        bounds = line[len(name) :].rpartition("]")[2]  # A package may have extras of its own.
        if not satisfies_bounds(version, bounds):
            problems.append(f"{name} {version} is not {bounds.strip()}")
            missing.append(line)
    if problems:
        hint = install_command(missing, *extras)
        return DoctorFinding("dependencies", WRONG, "; ".join(problems), hint)
    text = ", ".join(present) or "the list of dependencies is missing"
    return DoctorFinding("dependencies", OK, text)


def satisfies_bounds(version: str, bounds: str) -> bool:
    """Whether the version fulfils bounds such as ">=27,<28". Other operators are ignored."""
    installed = _parse_version(version)
    for bound in bounds.split(","):
        match = re.fullmatch(r"\s*(>=|<)\s*([0-9.]+)\s*", bound)
        if match is None:
            continue
        limit = _parse_version(match[2])
        width = max(len(installed), len(limit))
        padded_installed = installed + [0] * (width - len(installed))
        padded_limit = limit + [0] * (width - len(limit))
        is_below = padded_installed < padded_limit
        must_be_below = match[1] == "<"
        if is_below != must_be_below:
            return False
    return True


def _parse_version(version: str) -> list[int]:
    match = re.match(r"[0-9]+(\.[0-9]+)*", version)
    return [int(part) for part in match[0].split(".")] if match else []


# --- resources ------------------------------------------------------------------------------


def check_open_file_limit(user_limit: int, own_limit: int) -> DoctorFinding:
    """Check the limit of open files that kcluster's processes get. Users' programs have
    `user_limit`. A negative number means that there is no limit."""
    text = f"{_format_limit(own_limit)} for kcluster, {_format_limit(user_limit)} for your programs"
    hint = open_files.HARD_LIMIT_HINT
    if 0 <= own_limit < (needed := lowest_limit(DEFAULT_BROKERS)):
        text += f": a cluster of {DEFAULT_BROKERS} brokers needs {needed}"
        return DoctorFinding("descriptors", WRONG, text, hint)
    if 0 <= own_limit < FILES_LOW:
        clients = divide_descriptors(own_limit).clients
        text += f": a broker accepts {clients} connections, and fewer trials run at once"
        return DoctorFinding("descriptors", WARNING, text, hint)
    return DoctorFinding("descriptors", OK, text)


def _format_limit(number: int) -> str:
    return "unlimited" if number < 0 else str(number)


def check_disk(data_dir: Path) -> Iterator[DoctorFinding]:
    existing = next(
        directory for directory in (data_dir, *data_dir.absolute().parents) if directory.exists()
    )
    other_directory = "kcluster up --dir PATH"
    try:
        usage = shutil.disk_usage(existing)
    except OSError as error:
        yield DoctorFinding("disk", WRONG, f"{existing}: {error.strerror}", other_directory)
        return
    text = f"{_format_size(usage.free)} free of {_format_size(usage.total)} at {existing}"
    hint = f"kcluster ls; kcluster purge for each cluster that is not needed, or {other_directory}"
    if usage.free < DISK_MIN:
        yield DoctorFinding("disk", WRONG, f"{text}: nearly full", hint)
    elif usage.free < DISK_LOW:
        yield DoctorFinding("disk", WARNING, f"{text}: low", hint)
    else:
        yield DoctorFinding("disk", OK, text)
    if not existing.is_dir() or not os.access(existing, os.W_OK | os.X_OK):
        yield DoctorFinding("data", WRONG, f"{existing} cannot be written to", other_directory)


def check_memory() -> Iterator[DoctorFinding]:
    free_bytes = psutil_queries.available_memory_bytes()
    if free_bytes is None:
        text = "unknown: psutil cannot tell how much is available; a broker needs 60 MB or more"
        yield DoctorFinding("memory", WARNING, text, "top shows how much is free")
        return
    text = f"{_format_size(free_bytes)} available"
    if free_bytes < MEMORY_LOW:
        hint = "kcluster up --brokers 1, or stop another program"
        yield DoctorFinding("memory", WARNING, f"{text}: a broker needs 60 MB or more", hint)
    else:
        yield DoctorFinding("memory", OK, text)


def check_socket_directory() -> Iterator[DoctorFinding]:
    """Check that there is a usable directory for the unix sockets of servers."""
    hint = "KCLUSTER_SOCKETS=/a/short/path"
    for base in socket_parent_dirs():
        if len(os.fsencode(base)) + 10 > SOCKET_PATH_MAX:
            text = f"{base} is too long a path for a unix socket"
            yield DoctorFinding("sockets", WARNING, text, f"TMPDIR=/tmp, or {hint}")
        elif not os.access(base, os.W_OK | os.X_OK):
            yield DoctorFinding("sockets", WARNING, f"{base} cannot be written to", hint)
        else:
            yield DoctorFinding("sockets", OK, f"in {base}")
            return
    yield DoctorFinding("sockets", WRONG, "no directory for unix sockets", hint)


def _format_size(count: int) -> str:
    return f"{count / (1 << 30):.1f} GiB" if count >= (1 << 30) else f"{count / (1 << 20):.0f} MiB"
