"""The cluster of `kcluster run`, for Python programs that it runs.

`kcluster run` describes its cluster in the environment variable `VARIABLE`. The pytest plugin reads
it, so that the tests and the application that they start use the same cluster.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final, Self

import msgspec

from kcluster.cluster.cluster import Cluster
from kcluster.errors import UsageError
from kcluster.supervisor_client.find import holder

VARIABLE: Final = "KCLUSTER_RUN"


class Run(msgspec.Struct, frozen=True):
    """The value of `VARIABLE`."""

    directory: str
    """The directory of the cluster."""
    topics: list[tuple[str, int, int]]
    """The names, partitions and replicas of the options `--topic`; -1 for the default number."""
    schemas: str = ""
    """The directory of the option `--schemas`, if that was given."""


class ClusterOfRun(Cluster):
    """Does all that a `Cluster` does. `close` leaves the cluster running."""

    _is_owner = False  # also when the constructor fails

    def __init__(self, run: Run) -> None:
        """Raises UsageError when the cluster has ended."""
        if holder(Path(run.directory)) is None:
            raise UsageError(
                "the cluster of `kcluster run` has ended",
                "a test or a command has stopped it",
                "kcluster run -- COMMAND",
            )
        self._attach(Path(run.directory))
        self._topics = run.topics or self._topics
        self._is_ephemeral = True
        self.schemas = Path(run.schemas) if run.schemas else self.schemas

    @classmethod
    def of_environment(cls) -> Self | None:
        """None when `kcluster run` has not started this program."""
        value = os.environ.get(VARIABLE)
        return cls(msgspec.json.decode(value, type=Run)) if value else None
