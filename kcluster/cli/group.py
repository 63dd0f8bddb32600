"""`kcluster group ...`: show, reset and delete consumer groups."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

import typer

from kcluster.cli import output, records
from kcluster.cli.kafka import groups_of, note_deleted, ranges, where
from kcluster.cli.options import DEFAULT_CLUSTER, Bootstrap, ClusterName, Format, OutputFormat
from kcluster.cli.parameters import argument, flag, option
from kcluster.client.admin import Admin
from kcluster.client.resetting import new_offsets, refuse_active
from kcluster.client_core.group_operations import try_delete_groups
from kcluster.client_core.results import Group
from kcluster.errors import EXIT_UNKNOWN, ApiError, ErrorCode, UsageError
from kcluster.model import TopicPartition, counted

app = typer.Typer(
    name="group", help="List, describe, reset and delete consumer groups.", no_args_is_help=True
)


SCHEMA = 1
"""Version of the JSON output. It rises when a field changes its meaning."""

Names = Annotated[list[str], argument("GROUP...", "Names of consumer groups.")]
Name = Annotated[str, argument("GROUP", "Name of the consumer group.")]


def _no_group(name: str, at: str) -> UsageError:
    return UsageError(
        f"there is no group {name}",
        "no broker has a group of this name",
        f"kcluster group ls{at}",
        EXIT_UNKNOWN,
    )


def _described(
    admin: Admin, names: Sequence[str], at: str, *, with_offsets: bool = True
) -> list[Group]:
    found = admin.describe_groups(names, with_offsets=with_offsets)
    missing = set(names) - {group.group for group in found}
    for name in names:
        if name in missing:
            raise _no_group(name, at)
    return found


@app.command()
def ls(
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """List consumer groups and their states.

    \b
    kcluster group ls
    """
    with groups_of(cluster, bootstrap) as admin:
        found = admin.describe_groups(with_offsets=False)
    rows = [
        {
            "group": group.group,
            "state": group.state,
            "protocol": group.protocol,
            "members": len(group.members),
            "coordinator": group.coordinator,
            "protocol_type": group.protocol_type,
            "type": group.type,
            "epoch": group.epoch,
            "assignment_epoch": group.assignment_epoch,
        }
        for group in found
    ]
    if output_format is Format.JSON:
        output.json({"schema": SCHEMA, "groups": rows})
        return
    if not rows:
        output.note("no groups; start one with kcluster consume TOPIC -g GROUP")
        return
    columns = ["GROUP", "TYPE", "STATE", "PROTOCOL", "EPOCH", "MEMBERS", "COORDINATOR"]
    output.table(
        columns,
        [[row[name.lower()] or None for name in columns[:4]]
         + [row["epoch"], row["members"], row["coordinator"]] for row in rows],
        numbers=columns[4:],
    )  # fmt: skip


@app.command()
def describe(
    names: Names,
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Show committed offsets, lag and members of groups.

    \b
    kcluster group describe billing
    """
    with groups_of(cluster, bootstrap) as admin:
        found = _described(admin, names, where(cluster, bootstrap))
    if output_format is Format.JSON:
        output.json({"schema": SCHEMA, "groups": found})
        return
    columns = ["TOPIC", "PARTITION", "COMMITTED", "LOG END", "LAG", "MEMBER", "HOST", "CLIENT"]
    for place, group in enumerate(found):
        if place:
            output.data("")
        output.data(_headline(group))
        if group.partitions:
            rows = [
                [p.topic, p.partition, p.committed, p.log_end, p.lag, p.member, p.host or None,
                 p.client_id] for p in group.partitions
            ]  # fmt: skip
            output.table(columns, rows, numbers=columns[1:5])
        note_deleted(
            {TopicPartition(p.topic, p.partition): p.deleted for p in group.partitions if p.deleted}
        )
        if group.is_active and not any(p.member for p in group.partitions):
            output.note(
                f"no partitions are assigned to members of group {group.group}; its state is"
                f" {group.state}"
            )


def _headline(group: Group) -> str:
    lags = [p.lag for p in group.partitions if p.lag is not None]
    protocol = f"  {group.protocol}" if group.protocol else ""
    if group.epoch is not None:
        protocol += f"  epoch {group.epoch}"
        if group.assignment_epoch != group.epoch:
            protocol += f", assigned {group.assignment_epoch}"
    lag = f"  lag {sum(lags):,}" if lags else ""
    return (
        f"{group.group}  {group.state}{protocol}  members {len(group.members)}"
        f"  coordinator {group.coordinator}{lag}"
    )


@app.command()
def members(
    name: Name,
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Show the members of a group and their partitions.

    \b
    kcluster group members billing
    """
    with groups_of(cluster, bootstrap) as admin:
        [group] = _described(admin, [name], where(cluster, bootstrap), with_offsets=False)
    if output_format is Format.JSON:
        members = [
            {
                "member": each.member,
                "instance_id": each.instance_id,
                "client_id": each.client_id,
                "host": each.host,
                "partitions": [
                    {"topic": tp.topic, "partition": tp.partition} for tp in each.partitions
                ],
                "epoch": each.epoch,
                "target": [{"topic": tp.topic, "partition": tp.partition} for tp in each.target],
                "protocol": each.protocol,
            }
            for each in group.members
        ]
        output.json({"schema": SCHEMA, "group": name, "state": group.state, "members": members})
        return
    if not group.members:
        output.note(f"group {name} has no members; its state is {group.state}")
        return
    columns = ["MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS", "ASSIGNED"]
    rows = [
        [each.member, each.instance_id, each.client_id, each.host or None,
         len(each.partitions), ranges(each.partitions) or None] for each in group.members
    ]  # fmt: skip
    if group.epoch is None:
        output.table(columns, rows, numbers=["PARTITIONS"])
        return
    more = [
        [each.epoch, each.protocol, None if each.is_reconciled else ranges(each.target) or "none"]
        for each in group.members
    ]
    output.table(
        [*columns, "EPOCH", "PROTOCOL", "TARGET"],
        [row + rest for row, rest in zip(rows, more, strict=True)],
        numbers=["PARTITIONS", "EPOCH"],
    )


@app.command()
def reset(
    name: Name,
    topic: list[str] | None = option(
        "--topic TOPIC[:P,P]",
        "Reset only this topic, or these partitions of it; can be repeated. By default"
        " all partitions with a committed offset are reset.",
    ),
    to: str | None = option(
        "--to POSITION", "New position: earliest, latest, an offset, @2026-01-31T12:00, or @-5m."
    ),
    shift: int | None = option("--shift N", "Move offsets forward by N records, or back: -100."),
    dry_run: bool = flag("--dry-run", "Only show the new offsets, and change nothing."),
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Change the committed offsets of a group.

    The group must not have members.

    \b
    kcluster group reset billing --to start --dry-run
    kcluster group reset billing --topic orders --shift -100
    """
    if (to is None) == (shift is None):
        raise UsageError(
            "group reset needs either --to or --shift",
            "--to sets a position, and --shift moves the committed offset",
            f"kcluster group reset {name} --to earliest --dry-run", 2,
        )  # fmt: skip
    target = records.position(to, "--to start") if to is not None else shift or 0
    with groups_of(cluster, bootstrap) as admin:
        found = admin.describe_groups([name])
        group = found[0] if found else None
        if group is None and not topic:
            raise _no_group(name, where(cluster, bootstrap))
        if group is not None:
            refuse_active(group, f"kcluster group members {name}{where(cluster, bootstrap)}")
        committed = (
            {TopicPartition(p.topic, p.partition): p.committed for p in group.partitions}
            if group is not None
            else {}
        )
        wanted = _wanted(admin, topic, where(cluster, bootstrap)) if topic else sorted(committed)
        plan = new_offsets(admin, wanted, committed, target)
        if plan and not dry_run:
            admin.commit(name, plan)
    rows = [
        {"topic": tp.topic, "partition": tp.partition, "before": committed.get(tp),
         "after": plan.get(tp)} for tp in wanted
    ]  # fmt: skip
    if output_format is Format.JSON:
        output.json({"schema": SCHEMA, "group": name, "dry_run": dry_run, "partitions": rows})
        return
    columns = ["TOPIC", "PARTITION", "BEFORE", "AFTER"]
    output.table(columns, [list(row.values()) for row in rows], numbers=columns[1:])
    if dry_run:
        output.note("nothing was changed; run it without --dry-run to change the offsets")
    else:
        output.tick(f"group {name}: offsets of {counted(len(plan), 'partition')} reset")


def _wanted(admin: Admin, texts: Sequence[str], at: str) -> list[TopicPartition]:
    """The partitions that `--topic` names: TOPIC for all of its partitions, TOPIC:0,2 for some."""
    wanted: set[TopicPartition] = set()
    for text in texts:
        name, colon, indexes = text.partition(":")
        try:
            [described] = admin.topics([name])
        except ApiError as error:
            raise records.refusal(error.code, "", name, at) from None
        there = [TopicPartition(name, each.index) for each in described.partitions]
        if not colon:
            wanted.update(there)
            continue
        for index in indexes.split(","):
            if not index.strip().isdecimal():
                raise UsageError(
                    f"--topic {text!r}: {index!r} is not a partition number",
                    "partitions are numbered from 0",
                    f"--topic {name}:0,2", 2,
                )  # fmt: skip
            tp = TopicPartition(name, int(index))
            if tp not in there:
                message = f"topic {name} has partitions 0 to {len(there) - 1}"
                code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                raise records.refusal(code, message, name, at)
            wanted.add(tp)
    return sorted(wanted)


@app.command()
def delete(
    names: Names,
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Delete consumer groups and their committed offsets.

    The groups must not have members. If one of them cannot be deleted, the others still are.

    \b
    kcluster group delete billing
    """
    with groups_of(cluster, bootstrap) as admin:
        names = list(dict.fromkeys(names))
        errors = admin.do(try_delete_groups(names))
        for name in names:
            if name not in errors:
                output.tick(f"group {name} deleted")
        for name, error in errors.items():
            if error.code is ErrorCode.GROUP_ID_NOT_FOUND:
                raise _no_group(name, where(cluster, bootstrap))
            if error.code is not ErrorCode.NON_EMPTY_GROUP:
                raise error
            raise UsageError(
                f"group {name} was not deleted",
                "it has members; stop them first",
                f"kcluster group members {name}{where(cluster, bootstrap)}",
            )
    if output_format is Format.JSON:
        output.json({"schema": SCHEMA, "deleted": names})
