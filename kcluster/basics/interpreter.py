"""Builds the command line and the environment of Python subprocesses that run kcluster modules.

    python_command      the command line: this Python, with an explicit module search path
    child_environment   the environment variables that such a process inherits
    child_descriptors   the descriptors that it has to inherit from a process of a cluster

`python -m` would put the working directory before the standard library, and PYTHONPATH does the
same with any other directory. A file such as `queue.py` in a project would then replace the module
of that name. Here the standard library comes first, then the directory of this kcluster, then the
search path of this process. So the new process finds the same kcluster and the same packages,
however they were installed. It skips the module `site`, and with it the startup hooks of other
tools.

This module imports almost nothing, because `kcluster up` starts its supervisor before all else.
"""

from __future__ import annotations

import os
import sys

import kcluster
from kcluster.basics import open_files
from kcluster.basics.code_copy import installed_copy

KEPT = frozenset({
    "HOME", "PATH", "TZ", "LANG", "TMPDIR", "TEMP", "TMP",
    "PYTHONHOME", "PYTHONPLATLIBDIR", "PYTHONPYCACHEPREFIX", "PYTHONUTF8",  # Python needs them
    "LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH", "DYLD_FALLBACK_LIBRARY_PATH",  # where its libraries are
})  # fmt: skip
"""The environment variables that a new process gets, besides those that begin with one of
`KEPT_PREFIXES`. Other variables do not concern the process. Some would slow it down, or make it
fail: the variables of coverage, debuggers, profilers and Python's own checks, which a user means
for tests."""

KEPT_PREFIXES = ("KCLUSTER_", "XDG_", "LC_")

PLACES = ("KCLUSTER_HOME", "KCLUSTER_SOCKETS", "TMPDIR")
"""The environment variables that name a directory. Their paths are made absolute, because a
supervisor changes its working directory."""


def python_command(module: str, *arguments: str) -> list[str]:
    """Return the command line that runs this module, as `python -m` would, after it has raised
    its limit of open files.

    A process of a cluster passes on its copy of the code, so it must pass `child_descriptors`."""
    # -P: without the working directory; -s, -S: without `site`
    run = (
        f"import runpy, sys; sys.path += {_module_search_path()!r}; del sys.argv[0];"
        f" import {open_files.__name__} as files; files.raise_limit({open_files.user_limit()});"
        f" runpy.run_module({module!r}, run_name='__main__', alter_sys=True)"
    )
    if (copy := installed_copy()) is not None:
        run = f"{copy.bootstrap()}; {run}"
    return [sys.executable, "-PsS", "-c", run, module, *arguments]


def child_descriptors() -> list[int]:
    """Return the descriptors that the process of a `python_command` needs, for `pass_fds`."""
    copy = installed_copy()
    return [] if copy is None else [copy.fd]


def child_environment() -> dict[str, str]:
    """Return the environment variables that a Python subprocess of kcluster inherits."""
    kept = {
        name: value
        for name, value in os.environ.items()
        if name in KEPT or name.startswith(KEPT_PREFIXES)
    }
    for name in PLACES:
        if kept.get(name):
            kept[name] = os.path.abspath(kept[name])  # noqa: PTH100 - imports nothing
    return kept


def _module_search_path() -> list[str]:
    """Return the directories that contain kcluster and its dependencies.

    If the working directory has been deleted, relative entries of `sys.path` are left out."""
    assert kcluster.__file__ is not None
    paths = [os.path.dirname(os.path.dirname(kcluster.__file__))]  # noqa: PTH120 - imports nothing
    for entry in sys.path:
        if isinstance(entry, str):  # Python ignores others, too
            try:
                paths.append(os.path.abspath(entry))  # noqa: PTH100
            except FileNotFoundError:
                continue
    return list(dict.fromkeys(paths))
