"""Writes and reads the variable with which a command tells its program which cluster it runs with.

`run`, `chaos run` and `test-app` set the variable. The pytest plugin and `up --attached` read it,
so that the tests and the application that they start use the same cluster.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import msgspec

from kcluster.basics.paths import is_same_directory

RUN_VARIABLE: Final = "KCLUSTER_RUN"


class InheritedRun(msgspec.Struct, frozen=True, kw_only=True):
    """The value of `RUN_VARIABLE`, as JSON."""

    directory: str | None = None
    """The directory of the cluster, if it is ephemeral."""
    lasting_directory: str | None = None
    """The directory of any other cluster. The pytest plugin of an earlier release must not find it,
    because that plugin resets whatever `directory` names."""
    scenario: str = ""
    """The scenario of `chaos run`."""

    @property
    def cluster_directory(self) -> Path:
        return Path(self.directory or self.lasting_directory or "")


def read_inherited_run() -> InheritedRun | None:
    """Return the value of `RUN_VARIABLE`, or None if no command of kcluster has set it."""
    try:
        return msgspec.json.decode(os.environ[RUN_VARIABLE], type=InheritedRun)
    except KeyError, msgspec.DecodeError:
        return None


def scenario_that_breaks(directory: Path) -> str:
    """Return the scenario of the `chaos run` that has started this process, if it breaks the
    cluster in `directory`, and otherwise ""."""
    run = read_inherited_run()
    if run is None or not is_same_directory(run.cluster_directory, directory):
        return ""
    return run.scenario
