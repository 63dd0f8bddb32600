"""Prints the details of streams groups for `kcluster group describe` and `group members`."""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.basics.model import process_name
from kcluster.cli.framework import output
from kcluster.client_core.results import Group, Tasks


def print_tasks(group: Group) -> None:
    """Print the tasks of each member. The threads of a process are listed together."""
    rows = []
    for each in sorted(group.members, key=lambda member: member.process_id or ""):
        own, target = each.tasks or Tasks(), each.target_tasks or Tasks()
        rows.append({
            "PROCESS": process_name(each.process_id), "MEMBER": each.member,
            "INSTANCE": each.instance_id, "HOST": each.host, "EPOCH": str(each.epoch),
            "ACTIVE": _text(own.active, target.active),
            "STANDBY": _text(own.standby, target.standby),
            "WARM-UP": _text(own.warmup, target.warmup),
        })  # fmt: skip
    columns = [
        name
        for name in rows[0]
        if name not in ("INSTANCE", "WARM-UP") or any(row[name] for row in rows)
    ]
    cells = [[row[name] or None for name in columns] for row in rows]
    output.table(columns, cells, numbers=["EPOCH"], is_whole=True)


def _text(own: Sequence[str], target: Sequence[str]) -> str:
    """Return the current tasks of a member and, if its target tasks differ, those after an
    arrow."""
    if own == target:
        return " ".join(own)
    return f"{' '.join(own) or 'none'} -> {' '.join(target) or 'none'}"


def print_details(group: Group) -> None:
    """Print the topics of each subtopology, and the tasks of each member."""
    if group.topology:
        rows = [
            [each.id, ", ".join(each.reads), ", ".join(each.changelogs) or None]
            for each in group.topology
        ]
        output.data("")
        output.table(["SUBTOPOLOGY", "READS", "CHANGELOGS"], rows, is_whole=True)
    if group.members:
        output.data("")
        print_tasks(group)
