"""Guards clusters that have a saved name against changes. A command that changes such a cluster is
refused if the name is read-only, also if the command has the address instead of the name. Otherwise
the command prints the name, and asks before it deletes something.

A command counts as a change unless its `CommandTraits` say otherwise, so a new command is refused
until somebody has decided that it only reads. `client/read_only.py` checks each request once more.
"""

from __future__ import annotations

import sys
from typing import Any, Final

from kcluster.basics import command_hints
from kcluster.cli.framework import connection_options, output
from kcluster.cli.framework.parameters import TYPED, flag, value_source
from kcluster.cli.framework.traits import traits_of
from kcluster.errors import InvalidInput, UsageError

ORIGINS: Final = {"ENVIRONMENT": "a variable", "DEFAULT_MAP": "a config file"}


def declare_yes_option(
    yes: bool = flag("-y, --yes", "Do not ask for confirmation for a saved cluster."),
) -> None:
    """Declare the option --yes, which skips the confirmation of commands that delete something."""


def check_change_allowed(command: str, context: Any) -> None:
    """Raise UsageError if `command` would change a cluster that is saved as read-only, or if the
    user does not confirm it."""
    values = context.params
    traits = traits_of(context.command)
    params = ("cluster",) if traits.cluster_params is None else traits.cluster_params
    names = [values[param] for param in params if values.get(param)]
    if not names or traits.only_reads_for(values):
        return
    from kcluster.supervisor_client import saved_clusters

    change = _describe_change(command, context)
    for name in names:
        saved_clusters.require_writable(name, change)
    for address in _given_addresses(context, names):
        from kcluster.cli.framework.read_only_addresses import require_writable_address

        require_writable_address(address, change)
    is_replaced = values.get("bootstrap") is not None and not command_hints.is_saved_cluster()
    for name in ("bootstrap", "client_config", "registry"):
        if origin := ORIGINS.get(value_source(context, name)):
            value = command_hints.without_password(str(values.get(name) or ""))
            output.note(f"using --{name.replace('_', '-')} {value}".rstrip() + f" of {origin}")
    if is_replaced or (command.startswith("schema") and values.get("registry")):
        return
    if not traits.cluster_params and "bootstrap" not in values:
        return
    for name in names:
        if (saved := saved_clusters.read_saved_cluster(name)) is None:
            continue
        where = f"cluster {name} at {saved.bootstrap}"
        is_confirmed = value_source(context, "yes") == TYPED
        if traits.question and not is_confirmed and (question := traits.question(**values)):
            _confirm_deletion(command, question, where)
        output.note(f"using {where}")


def _given_addresses(context: Any, names: list[str]) -> list[str]:
    """Return the bootstrap addresses that the command has in place of the name of a cluster."""
    addresses = [name for name in names if ":" in name]
    if "bootstrap" not in context.params or command_hints.is_saved_cluster():
        return addresses
    if context.params["bootstrap"] is not None:
        addresses.append(context.params["bootstrap"])
    elif file_address := connection_options.address_from_client_config():
        addresses.append(file_address)
    return addresses


def _describe_change(command: str, context: Any) -> str:
    """Return the name of the command, followed by those options that make it change the cluster."""
    names = {name for name in traits_of(context.command).changes_only_with if context.params[name]}
    changing = [param.opts[-1] for param in context.command.params if param.name in names]
    return " ".join([command, *changing])


def _confirm_deletion(command: str, question: str, where: str) -> None:
    if sys.stdin is None or not sys.stdin.isatty():
        why = f"it would {question} in {where}, and there is no terminal to ask on"
        raise InvalidInput(f"{command} needs --yes", why, "--yes")
    if not output.ask_yes_no(f"in {where}: {question}?"):
        raise UsageError("nothing was changed", f"{command} has to be confirmed", "--yes")
