"""A stand-in for `python` that has already imported kcluster (`fork_server.py`).

It takes `-m MODULE`, a file, or `-` for standard input, and then the arguments of the program.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import importlib
import runpy
import sys
import threading
import types
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from kcluster.basics import interpreter, open_files
from kcluster.world import platform
from tests.support import fork_server, forked_supervisors

COMMAND_LINE = "kcluster.cli.main"

FORKED_HELPERS = (
    ("kcluster.cli.scenario_step",),
    ("kcluster.processes.datadir.certificate_authority",),
    ("kcluster.processes.worker", "member"),
    ("kcluster.processes.worker", "scenario"),
)
"""The modules and first arguments of the child processes that need not know their own pid."""


def server_address() -> Path:
    forked_supervisors.server_address()  # The forks of this server use it too.
    return fork_server.server_address("tests.support.forked_python")


def python() -> list[str]:
    """Return the words that stand in for `python` while this process lives."""
    return fork_server.client_command(server_address())


def forking_python_command() -> Callable[..., list[str]]:
    """Return a replacement for `interpreter.python_command` that forks supervisors and
    `FORKED_HELPERS`, on Linux."""
    original = forked_supervisors.forking_python_command()
    forked = python()

    def python_command(*words: str) -> list[str]:
        if platform.IS_LINUX and any(words[: len(helper)] == helper for helper in FORKED_HELPERS):
            return [*forked, "-m", *words]
        return original(*words)

    return python_command


def _import_program(words: list[str]) -> None:
    """Import the module of `-m` in the server, for this fork and later ones."""
    if words[0] == "-m":
        with contextlib.suppress(Exception):  # The fork gets the same error, and reports it.
            importlib.import_module(words[1])


def _run_program(roots: dict[str, Any], words: list[str]) -> int:
    if words[:2] == ["-m", COMMAND_LINE]:
        sys.argv = ["kcluster", *words[2:]]
        open_files.raise_limit()  # as `main.main` does
        return main.run(words[2:], roots)
    gc.enable()
    sys.argv = words[1:] if words[0] == "-m" else words
    sys.path.insert(0, str(Path(words[0]).absolute().parent))
    try:
        if words[0] == "-m":
            if not hasattr(sys.modules.get(words[1]), "__path__"):
                sys.modules.pop(words[1], None)  # runpy would warn that it is imported.
            runpy.run_module(words[1], run_name="__main__", alter_sys=True)
        elif words[0] == "-":
            module = sys.modules["__main__"] = types.ModuleType("__main__")
            exec(compile(sys.stdin.read(), "<stdin>", "exec", dont_inherit=True), vars(module))
        else:
            runpy.run_path(words[0], run_name="__main__")
    finally:
        # An interpreter does these two things when it exits.
        threading._shutdown()
        atexit._run_exitfuncs()
    return 0


if __name__ == "__main__":
    gc.disable()  # `main.run` enables it, as in a new process.
    from kcluster.cli import main
    from kcluster.cli.framework import command_loader

    interpreter.python_command = forking_python_command()
    roots = {
        name: command_loader.load_commands(name)
        for name in command_loader.cached_commands().commands
    }
    fork_server.preload("""
        kcluster.cli.framework.* kcluster.cli.records.* kcluster.cli.reports.* kcluster.client.*
        kcluster.client.transport.* kcluster.client_core.* kcluster.cluster.*
        kcluster.cluster.project.* kcluster.registry.* kcluster.supervisor_client.*
        kcluster.tools.chaos.scenarios.run kcluster.tools.copy.run kcluster.tools.trials.engine
        encodings.idna psutil rich.console tomllib
    """)
    fork_server.serve(partial(_run_program, roots), _import_program)
