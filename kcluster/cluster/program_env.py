"""Sets and reads the environment variables with which a user's program finds its cluster.

They include `VARIABLE`, which the pytest plugin reads. So the tests and the application that
they start use the same cluster.
"""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from kcluster.basics.command_hints import variables_for_cluster
from kcluster.cluster.cluster import Cluster
from kcluster.cluster.project.start_options import ClusterOrigin
from kcluster.errors import UsageError
from kcluster.supervisor_client.client_settings import stale_env_variables
from kcluster.supervisor_client.find import lock_holder_pid, read_cluster

VARIABLE: Final = "KCLUSTER_RUN"


def program_environment(cluster: Cluster, names: Sequence[str] = ()) -> dict[str, str]:
    """Return the environment of this process, with the variables that lead a program to the
    cluster. `names` are further variables for the bootstrap addresses."""
    origin = ClusterOrigin.load(cluster.directory)
    # The pytest plugin of an earlier release reads the topics and the schemas here.
    run = {"directory": str(cluster.directory), "topics": origin.topics, "schemas": origin.schemas}
    stale = stale_env_variables(os.environ)
    return (
        {name: value for name, value in os.environ.items() if name not in stale}
        | cluster.client_settings().environment
        | dict.fromkeys(names, cluster.bootstrap)
        | variables_for_cluster(cluster.name)
        | {VARIABLE: json.dumps(run)}
    )


def attach_from_environment() -> Cluster:
    """Attach to the cluster that `VARIABLE` names. Raises UsageError when that has ended."""
    directory = Path(json.loads(os.environ[VARIABLE])["directory"])
    if lock_holder_pid(directory) is None or (recorded := read_cluster(directory)) is None:
        raise UsageError(
            "the cluster of `kcluster run` has ended",
            "a test or a command has stopped it",
            "kcluster run -- COMMAND",
        )
    return Cluster._attach_to(recorded, directory, allow_reset=True)
