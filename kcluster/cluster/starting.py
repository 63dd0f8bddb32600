"""Starts the cluster of a `ClusterSpec`, and creates its topics, users and so on. All commands and
`Cluster` do that with `start`."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from typing import Any

from kcluster.cluster.spec import ClusterSpec
from kcluster.errors import UsageError
from kcluster.processes.launch import SupervisorProcess

Line = dict[str, Any]
"""A message from the supervisor: a `Progress` or `Running` of `wire/bus/control.py` in plain
values. See `ClusterSpec.up_request`."""


class SupervisorExitedEarly(UsageError):
    """The supervisor has exited before its cluster was up, and has not said why."""


def start(
    spec: ClusterSpec,
    supervisor: SupervisorProcess,
    on_line: Callable[[Line], None],
    on_change: Callable[[str], None] = lambda _: None,
    warn: Callable[[str], None] | None = None,
) -> None:
    """Have the supervisor start the cluster, and create what its files and options describe.

    The files and options are checked first if the cluster is new. Raises UsageError.

    `on_line` gets the supervisor's lines, until one says that the cluster is up or was running
    already. `on_change` then gets a sentence about each change."""
    warn = warn or spec.warn
    content = spec.content
    if content and spec.is_new:
        content.check_for_empty_cluster(spec.expected_cluster_file())
    supervisor.write(json.dumps(spec.up_request()).encode())
    for line in read_supervisor_lines(supervisor):
        on_line(line)
        if line["type"] == "Running" or line["event"] == "up":
            break
    else:
        raise SupervisorExitedEarly(
            "the supervisor exited before the cluster was up",
            f"its exit code was {supervisor.wait()}",
            f"kcluster logs supervisor -c {spec.name}",
        )
    for warning in spec.kept_config_warnings:
        warn(warning)
    if content:
        from kcluster.cluster.local_connection import LocalConnection  # noqa: PLC0415 - slow to import

        with LocalConnection.for_cluster(spec.name) as connection:
            content.apply(connection, warn, on_change)


def read_supervisor_lines(supervisor: SupervisorProcess) -> Iterator[Line]:
    """Yield the lines of a supervisor. Raises UsageError for a line that is a refusal."""
    for line in map(json.loads, supervisor.read_lines()):
        if line["type"] != "Progress":
            supervisor.wait()
        if line["type"] == "Refused":
            raise UsageError.kind_of(line["exit_code"])(line["what"], line["why"], line["hint"])
        yield line


def check_same_options(running: Line) -> None:
    """Raise UsageError if a cluster that was running already differs from its spec."""
    if running["differences"]:
        name = running["name"]
        raise UsageError(
            f"cluster {name} is already running with other options",
            "; ".join(running["differences"]),
            running["hint"] or f"kcluster down -c {name}, or kcluster up -c OTHER",
        )
