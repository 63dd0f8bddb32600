"""Sets and reads the environment variables with which a user's program finds its cluster."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from typing import Final

import msgspec

from kcluster.basics.command_hints import variables_for_cluster
from kcluster.cluster.cluster import Cluster
from kcluster.errors import InvalidInput, UsageError
from kcluster.supervisor_client.client_settings import stale_env_variables
from kcluster.supervisor_client.cluster_file import lock_holder_pid, read_cluster
from kcluster.supervisor_client.deletion import Caller
from kcluster.supervisor_client.ephemeral import is_ephemeral_cluster
from kcluster.supervisor_client.inherited_run import RUN_VARIABLE, InheritedRun

ALL_BROKERS: Final = "brokers"
"""The placeholder for the addresses of all brokers, separated by commas."""
FIRST_BROKER: Final = frozenset({"broker", "host", "port"})
"""The placeholders for the address of the first broker, and for its two parts."""
_PLACEHOLDER: Final = re.compile(r"(?<!\$)\{(\w+)\}")


def parse_address_variables(options: Sequence[str]) -> dict[str, str]:
    """Return the name and the template of each variable of `--env`, which is NAME or NAME=TEMPLATE.

    Raises InvalidInput."""
    templates = {}
    example = "--env BROKERS for all addresses, or --env BROKER={broker} for one"
    for option in options:
        name, equals, template = option.strip().removeprefix("$").partition("=")
        if not equals:
            template = f"{{{ALL_BROKERS}}}"
        placeholders = _placeholders_in(template)
        if not name:
            raise InvalidInput("--env needs the name of a variable", "", example)
        if not placeholders or not placeholders <= {ALL_BROKERS, *FIRST_BROKER}:
            # The value is not shown, because it may be a password.
            what = f"--env cannot set {name} to this value"
            why = (
                "it needs one of {brokers}, {broker}, {host} and {port}, and no other placeholder;"
                " the program inherits all other variables"
            )
            raise InvalidInput(what, why, example)
        templates[name] = template
    return templates


def names_first_broker(options: Sequence[str]) -> bool:
    """Whether one of these values of `--env` gives the program only the first broker."""
    templates = parse_address_variables(options).values()
    return any(_placeholders_in(template) & FIRST_BROKER for template in templates)


def _placeholders_in(template: str) -> set[str]:
    return {name.lower() for name in _PLACEHOLDER.findall(template)}


def _address_variables(cluster: Cluster, options: Sequence[str]) -> dict[str, str]:
    values = {
        ALL_BROKERS: cluster.bootstrap,
        "broker": cluster.bootstrap.partition(",")[0],
        "host": cluster.host,
        "port": str(cluster.port),
    }
    return {
        name: _PLACEHOLDER.sub(lambda match: values[match[1].lower()], template)
        for name, template in parse_address_variables(options).items()
    }


def program_environment(
    cluster: Cluster, names: Sequence[str] = (), *, scenario: str = ""
) -> dict[str, str]:
    """Return the environment of this process, with the variables that lead a program to the
    cluster. `names` are the values of `--env`, and `scenario` is that of `chaos run`. Raises
    InvalidInput if one of the names is invalid."""
    is_ephemeral = is_ephemeral_cluster(cluster.directory)
    run = InheritedRun(
        directory=str(cluster.directory) if is_ephemeral else None,
        lasting_directory=None if is_ephemeral else str(cluster.directory),
        scenario=scenario,
    )
    stale = stale_env_variables(os.environ)
    return (
        {name: value for name, value in os.environ.items() if name not in stale}
        | cluster.client_settings().environment
        | _address_variables(cluster, names)
        | variables_for_cluster(cluster.name)
        | {RUN_VARIABLE: msgspec.json.encode(run).decode()}
    )


def attach_to_inherited(run: InheritedRun) -> Cluster:
    """Attach to the cluster of the command that has started this program.

    Raises UsageError when that cluster has ended."""
    directory = run.cluster_directory
    cluster_file = read_cluster(directory)
    if lock_holder_pid(directory) is None or cluster_file is None:
        raise UsageError(
            "the cluster that `kcluster run` started is no longer running",
            "a test or a command has stopped it",
            "kcluster run -- COMMAND",
        )
    return Cluster._attach_to(cluster_file, directory, Caller.UNASKED)
