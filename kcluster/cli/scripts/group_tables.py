"""The tables of `kafka-consumer-groups --list` and `--describe`, and the form of its errors."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import groupby
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import printable
from kcluster.cli.framework import output
from kcluster.client.admin import Admin
from kcluster.client_core.classic_membership import CLASSIC, CONSUMER
from kcluster.client_core.group_operations import fetch_group_offsets
from kcluster.client_core.results import Group, GroupListing, GroupMember
from kcluster.errors import ApiError, ErrorCode, KclusterError

Row = Mapping[str, object]
"""The cells of a row by their headings. None is printed as a dash."""

Widths = Mapping[str, int]
"""The columns in their order. Each is padded to its width, and a longer cell is not cut."""

NAME_WIDTH: Final = 15

REASONS: Final = {
    ErrorCode.NON_EMPTY_GROUP: "the group is not empty; stop its members first",
    ErrorCode.GROUP_ID_NOT_FOUND: "the consumer group does not exist",
    ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC: "a member of the group is subscribed to the topic",
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "the topic or the partition does not exist",
}
"""The explanations of the errors for which brokers send only a code."""


def explain(error: KclusterError) -> str:
    if isinstance(error, ApiError) and error.code in REASONS and error.code.name in str(error):
        return f"{error} ({REASONS[error.code]})"
    return str(error)


def print_failure(text: str) -> None:
    """Print an error on standard output, where programs look for its prefix."""
    output.print_line("")
    output.print_line(f"Error: {text}")


def format_row(row: Row, widths: Widths) -> str:
    cells = {heading: "-" if row[heading] is None else str(row[heading]) for heading in widths}
    return " ".join(printable(cell).ljust(widths[heading]) for heading, cell in cells.items())


def format_table(rows: Iterable[Row], widths: Widths) -> str:
    headings = {heading: heading for heading in widths}
    return "\n".join(format_row(row, widths) for row in (headings, *rows))


def print_table(rows: Iterable[Row], widths: Widths) -> None:
    """Print a table after an empty line."""
    output.print_document(f"\n{format_table(rows, widths)}")


def fitting_width(rows: Iterable[Row], heading: str, at_least: int = NAME_WIDTH) -> int:
    return max([at_least, *(len(str(row[heading])) for row in rows)])


def _without(widths: Widths, headings: Collection[str]) -> Widths:
    return {heading: width for heading, width in widths.items() if heading not in headings}


def print_listings(listings: Sequence[GroupListing], *, with_type: bool, with_state: bool) -> None:
    rows = [
        {
            "GROUP": listing.group,
            "TYPE": listing.type.capitalize() or "Unknown",
            "STATE": listing.state or "Unknown",
        }
        for listing in listings
    ]
    widths = {"GROUP": fitting_width(rows, "GROUP") + 10}
    if with_type:
        widths["TYPE"] = 20
    if with_state:
        widths["STATE"] = 20
    output.print_document(format_table(rows, widths))


def print_offsets(admin: Admin, group: Group, *, is_verbose: bool) -> None:
    """Print a row for each partition that is assigned or has a committed offset."""
    fetched = admin.do(fetch_group_offsets(group.group))
    committed = {tp: part for tp, part in fetched.items() if not part.error_code}
    for tp in sorted(fetched.keys() - committed.keys()):
        output.warning(f"the offset in {tp} is unknown: {ErrorCode(fetched[tp].error_code).name}")
    # The members with most partitions come first, and the partitions without a member come last.
    members = sorted(group.members, key=lambda member: -len(member.partitions))
    owners: dict[TopicPartition, GroupMember | None]
    owners = {tp: member for member in members for tp in member.partitions}
    owners |= dict.fromkeys(sorted(committed.keys() - owners.keys()))
    if not owners:
        return
    ends = admin.offsets(admin.partitions_with_leader(list(owners)))
    rows = []
    for tp, member in owners.items():
        offset = committed[tp].committed_offset if tp in committed else None
        leader_epoch = committed[tp].committed_leader_epoch if tp in committed else -1
        end = ends[tp].offset if tp in ends else None
        row = {
            "GROUP": group.group,
            "TOPIC": tp.topic,
            "PARTITION": tp.partition,
            "LEADER-EPOCH": leader_epoch if leader_epoch >= 0 else None,
            "CURRENT-OFFSET": offset,
            "LOG-END-OFFSET": end,
            "LAG": None if offset is None or end is None else end - offset,
            "CONSUMER-ID": member.member if member else None,
            "HOST": _host(member) if member else None,
            "CLIENT-ID": member.client_id if member else None,
        }
        rows.append(row)
    widths = {
        "GROUP": fitting_width(rows, "GROUP"),
        "TOPIC": fitting_width(rows, "TOPIC"),
        "PARTITION": 10,
        "LEADER-EPOCH": 15,
        "CURRENT-OFFSET": 15,
        "LOG-END-OFFSET": 15,
        "LAG": 15,
        "CONSUMER-ID": fitting_width(rows, "CONSUMER-ID"),
        "HOST": fitting_width(rows, "HOST"),
        "CLIENT-ID": 0,
    }
    print_table(rows, widths if is_verbose else _without(widths, ["LEADER-EPOCH"]))


def print_members(group: Group, *, is_verbose: bool) -> None:
    rows = [
        {
            "GROUP": group.group,
            "CONSUMER-ID": member.member,
            "GROUP-INSTANCE-ID": member.instance_id or "",
            "HOST": _host(member),
            "CLIENT-ID": member.client_id,
            "#PARTITIONS": len(member.partitions),
            "CURRENT-EPOCH": member.epoch,
            "CURRENT-ASSIGNMENT": _format_assignment(member.partitions),
            "TARGET-EPOCH": group.assignment_epoch,
            "TARGET-ASSIGNMENT": _format_assignment(member.target),
            "UPGRADED": {CONSUMER: "true", CLASSIC: "false"}.get(member.protocol),
            "": "",
        }
        for member in group.members
    ]
    widths = {
        "GROUP": fitting_width(rows, "GROUP"),
        "CONSUMER-ID": fitting_width(rows, "CONSUMER-ID"),
        "GROUP-INSTANCE-ID": fitting_width(rows, "GROUP-INSTANCE-ID", 17),
        "HOST": fitting_width(rows, "HOST"),
        "CLIENT-ID": fitting_width(rows, "CLIENT-ID"),
        "#PARTITIONS": 15,
    }
    if not any(member.instance_id for member in group.members):
        del widths["GROUP-INSTANCE-ID"]
    if is_verbose:
        widths["CURRENT-EPOCH"] = 15
        widths["CURRENT-ASSIGNMENT"] = fitting_width(rows, "CURRENT-ASSIGNMENT", 20)
        widths["TARGET-EPOCH"] = 15
        widths["TARGET-ASSIGNMENT"] = fitting_width(rows, "TARGET-ASSIGNMENT", 20)
        if {CLASSIC, CONSUMER} <= {member.protocol for member in group.members}:
            widths["UPGRADED"] = 0
    else:
        # Kafka's script ends these lines with the space before a further column.
        widths[""] = 0
    print_table(rows, widths)


def _host(member: GroupMember) -> str:
    """Return the host as Kafka's brokers send it."""
    return f"/{member.host}"


def _format_assignment(partitions: Iterable[TopicPartition]) -> str | None:
    """Return a text such as `orders:0,1;payments:2`, or None for no partitions."""
    topics = [
        f"{topic}:{','.join(str(tp.partition) for tp in of_topic)}"
        for topic, of_topic in groupby(sorted(partitions), key=lambda tp: tp.topic)
    ]
    return ";".join(sorted(topics)) or None


def print_state(admin: Admin, group: Group, *, is_verbose: bool) -> None:
    addresses = {broker.id: f"{broker.host}:{broker.port}" for broker in admin.cluster().brokers}
    row = {
        "GROUP": group.group,
        "COORDINATOR (ID)": f"{addresses.get(group.coordinator, '-')}  ({group.coordinator})",
        "ASSIGNMENT-STRATEGY": group.protocol or None,
        "STATE": group.state,
        "GROUP-EPOCH": group.epoch,
        "TARGET-ASSIGNMENT-EPOCH": group.assignment_epoch,
        "#MEMBERS": len(group.members),
    }
    widths = {
        "GROUP": fitting_width([row], "GROUP"),
        "COORDINATOR (ID)": fitting_width([row], "COORDINATOR (ID)", 25),
        "ASSIGNMENT-STRATEGY": 20,
        "STATE": 20,
        "GROUP-EPOCH": 15,
        "TARGET-ASSIGNMENT-EPOCH": 25,
        "#MEMBERS": 0,
    }
    epochs = ["GROUP-EPOCH", "TARGET-ASSIGNMENT-EPOCH"]
    print_table([row], widths if is_verbose else _without(widths, epochs))
