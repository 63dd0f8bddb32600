"""Finds a session that the program has on a real database of `--postgres`, around the relay."""

from __future__ import annotations

import time
from collections.abc import Sequence

from kcluster.tools.trials.program_checks.history import Problem
from kcluster.tools.trials.proxies.dependency_options import Dependency
from kcluster.tools.trials.runs.program_instance import ProgramInstance


class BypassWatch:
    def __init__(self, dependencies: Sequence[Dependency]) -> None:
        self._asked_s = 0.0
        self._foreign_ports = {named.copier: set[int]() for named in dependencies if named.copier}
        """The client ports of the sessions of others, as of an IDE. Each is looked up only once,
        because it takes milliseconds to list the program's sockets."""

    def find(self, instances: Sequence[ProgramInstance], pause_s: float) -> Problem | None:
        """Ask the servers, unless they were asked in the last `pause_s`. Raises Unhealthy."""
        if time.monotonic() - self._asked_s < pause_s:
            return None
        self._asked_s = time.monotonic()
        for copier, foreign in self._foreign_ports.items():
            source = copier.source
            ports = copier.source_client_ports()
            if ports - foreign and any(ports & one.client_ports(source.port) for one in instances):
                return Problem(
                    f"the program has gone around the proxy, to the real database {source.name}\n"
                    "it may have written there since its start, such as migrations or the results"
                    " of its records; check that database before you try again",
                    f"let each connection take its address from ${source.variable}; look for"
                    " another one in .env and config files, a migration tool, and the code",
                )
            self._foreign_ports[copier] = ports
        return None
