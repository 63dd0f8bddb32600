"""`python -m kcluster.processes` runs a supervisor, from its start to its exit.

The program that starts it (the command line, the library or a test) writes a request to the
supervisor as one line of JSON, and reads lines of progress: see `wire/bus/control.py`. It may start
the supervisor before it knows the request, because the imports take longer than parsing a command
line.
"""

from __future__ import annotations

import contextlib
import os
import sys

import kcluster
from kcluster.basics.code_copy import CodeCopy
from kcluster.processes import (
    fast_startup,  # noqa: F401 - before anything imports asyncio
    inherited_state,
)
from kcluster.world import platform

NOT_IMPORTED = frozenset(
    f"kcluster.{name}" for name in ("cli", "tui", "pytest_plugin", "tools", "cluster")
)
"""The packages above this one, which no process of a cluster imports. They are not copied, because
that would delay the start."""


def main() -> int:
    platform.name_process("kc-supervisor")
    platform.detach_from_terminal()  # for systems on which `SupervisorProcess` cannot request it
    inherited_state.reset_signals()
    inherited_state.close_files()
    inherited_state.raise_resource_limits()
    with contextlib.suppress(OSError):  # Without a copy, `status` tells when kcluster is deleted.
        CodeCopy.of_package("kcluster", kcluster.__path__[0], skipped=NOT_IMPORTED).install()
    # These modules are imported after the copy was made, so that they fit it.
    from kcluster.processes.servers.zygote import ENTRIES  # noqa: PLC0415
    from kcluster.processes.supervisor.spawner import Spawner  # noqa: PLC0415

    is_portable = bool(os.environ.get("KCLUSTER_PORTABLE"))
    spawner = Spawner.with_zygote(list(ENTRIES.values()), is_portable=is_portable)
    # Import the supervisor's own code now, while the zygote imports the code of the servers.
    from kcluster.processes.supervisor.startup import run_supervisor  # noqa: PLC0415

    return run_supervisor(spawner)


if __name__ == "__main__":
    sys.exit(main())
