"""Guards clusters that have a saved name against changes. A command that changes one is refused if
the name is read-only. Otherwise it prints the name, and asks before it deletes something.

A command counts as a change unless it is listed here, so a new command is refused until somebody
has decided that it only reads. `client/read_only.py` checks each request once more.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from typing import Any, Final

from kcluster.basics import command_hints
from kcluster.cli.framework import output
from kcluster.cli.framework.parameters import TYPED, flag, source_of
from kcluster.errors import UsageError

READS: Final = frozenset({
    "status", "topic ls", "topic describe", "topic offsets", "group ls", "group describe",
    "group members", "groups", "transaction ls", "transaction describe", "schema ls", "schema show",
    "schema check", "acl ls", "acl why", "forget", "config export",
    # These commands refuse any saved name, and say why.
    "env", "doctor", "events", "why", "logs", "metrics", "segments", "verify", "fault ls",
    "user ls", "quota ls", "cert show", "snapshot ls", "chaos report", "clients", "fault wait",
    "wait group", "wait leader", "wait isr", "wait records",
})  # fmt: skip
"""Commands that change nothing in the cluster of -c."""

READS_WITHOUT: Final = {
    "topic config": ("pairs", "removed"),
    "group config": ("pairs", "removed"),
    "schema config": ("level", "reset"),
    "consume": ("group", "share"),
    "top": ("allow_changes",),
}
"""Commands that only read unless one of these parameters is set."""

READS_WITH: Final = {"group reset": "dry_run"}
"""Commands that only read if this flag is set."""

CLUSTERS: Final = {"bench compare": ("first", "second"), "copy": ()}
"""The parameters that name the clusters of a command, where that is not -c. For `copy`, only
`connection_options.resolve_copy_side` knows which cluster is the target, and the plan names it."""

QUESTIONS: Final[dict[str, Callable[..., str]]] = {
    "topic delete": lambda names, **_: f"delete topic {', '.join(names)} and all records",
    "topic trim": lambda name, before, **_: f"delete the records of {name} before {before}",
    "group delete": lambda names, **_: f"delete group {', '.join(names)} and all offsets",
    "group reset": lambda name, **_: f"replace the offsets of group {name}",
    "acl rm": lambda **_: "remove all ACLs that match these options",
    "schema delete": lambda subject, version, permanent, **_: (
        f"{'permanently ' * permanent}delete {f'version {version}' if version else 'all versions'}"
        f" of subject {subject}"
    ),
}
"""The commands that delete something in any Kafka cluster, each with a function that makes its
question from its parameters. `transaction abort` asks for every cluster."""

ORIGINS: Final = {"ENVIRONMENT": "a variable", "DEFAULT_MAP": "a config file"}


def yes_option(
    yes: bool = flag("-y, --yes", "Do not ask first, as a saved name does on a terminal."),
) -> None:
    """Declare the option --yes, which skips the confirmation of commands that delete something."""


def only_reads(command: str, values: Mapping[str, Any]) -> bool:
    """Whether `command` is known to change nothing with these values of its parameters."""
    if command in READS_WITHOUT:
        return all(values[name] in (None, False, (), []) for name in READS_WITHOUT[command])
    return command in READS or (command in READS_WITH and bool(values[READS_WITH[command]]))


def check_change_allowed(command: str, context: Any) -> None:
    """Raise UsageError if `command` would change a cluster through a read-only name, or if the user
    does not confirm it."""
    values = context.params
    names = [values[param] for param in CLUSTERS.get(command, ("cluster",)) if values.get(param)]
    if not names or only_reads(command, values):
        return
    from kcluster.supervisor_client.saved_clusters import read_saved_cluster, require_writable

    for name in names:
        require_writable(name, _describe_change(command, context))
    is_replaced = values.get("bootstrap") is not None and not command_hints.is_saved_cluster()
    for name in ("bootstrap", "client_config", "registry"):
        if origin := ORIGINS.get(source_of(context, name)):
            value = command_hints.without_password(str(values.get(name) or ""))
            output.note(f"using --{name.replace('_', '-')} {value}".rstrip() + f" of {origin}")
    if is_replaced or (command.startswith("schema") and values.get("registry")):
        return
    for name in names if command in CLUSTERS or "bootstrap" in values else ():
        if (saved := read_saved_cluster(name)) is None:
            continue
        where = f"cluster {name} at {saved.bootstrap}"
        if command in QUESTIONS and saved.confirms_deletion:
            _confirm_deletion(command, context, where)
        output.note(f"using {where}")


def _describe_change(command: str, context: Any) -> str:
    """Return the name of the command, followed by those options that make it change the cluster."""
    changing = [
        param.opts[-1]
        for param in context.command.params
        if param.name in READS_WITHOUT.get(command, ()) and context.params[param.name]
    ]
    return " ".join([command, *changing])


def _confirm_deletion(command: str, context: Any, where: str) -> None:
    if source_of(context, "yes") == TYPED or sys.stdin is None or not sys.stdin.isatty():
        return
    if not output.ask_yes_no(f"in {where}: {QUESTIONS[command](**context.params)}?"):
        raise UsageError("nothing was changed", f"{command} has to be confirmed", "--yes")
