"""The actions of the pages about consumer groups, with their menus and confirmations.

Each is shown as the command line that does the same.
"""

from __future__ import annotations

import functools
import signal
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from kcluster.basics.partitions import TopicPartition, partitions_by_topic
from kcluster.basics.quantities import parse_integer
from kcluster.basics.wording import pluralize
from kcluster.client.admin import GROUPS_MS, Admin
from kcluster.client.offset_reset import compute_reset_offsets, require_inactive_group
from kcluster.client.position_parser import parse_position
from kcluster.client_core.offset_spec import OffsetSpec, OffsetSpecType
from kcluster.client_core.results import STREAMS, GroupMember
from kcluster.tui.admin_actions import admin_action, command_line, do_if_confirmed
from kcluster.tui.groups.members import MEMBERS_MAX, StartedMember, StartedMembers
from kcluster.tui.groups.watch import WatchedGroup
from kcluster.tui.page import PageHost
from kcluster.tui.widgets.dialog import Form, FormField, Menu, MenuChoice
from kcluster.tui.widgets.lines import clean

PARTITIONS_SHOWN: Final = 8
"""How many partitions a confirmation lists."""

MEMBERS_SHOWN: Final = 5
"""The maximum number of members that a dialog lists when they prevent resetting or deleting their
group."""

SLOW_RATE: Final = "10"
"""The number of records per second that a member reads if the user starts it as a slow one."""


def _refuse_if_active(host: PageHost, group: WatchedGroup, participle: str) -> bool:
    """Return whether the group has members, and if so show which programs have to stop.

    The dialog says that the group cannot be `participle`, such as "deleted".
    """
    if not group.members:
        return False
    programs = [f"{member.client_id} at {member.host}" for member in group.members]
    facts = [f"it has members, so it cannot be {participle}", "these programs have to stop first:"]
    facts += [f"  {program}" for program in programs[:MEMBERS_SHOWN]]
    if (more := len(programs) - MEMBERS_SHOWN) > 0:
        facts.append(f"  and {more} more")
    back = MenuChoice("b", "back", lambda: None)
    host.show_dialog(Menu(f"group {group.name}", [back], facts=facts))
    return True


# --- reset --------------------------------------------------------------------------------


class ResetTarget(NamedTuple):
    """Where to move the offsets of a group."""

    option: str
    """The option of `kcluster group reset`."""
    text: str
    """The value of that option."""
    to: OffsetSpec | int
    """The position, or by how many records to move forward."""


START = ResetTarget("--to", "start", OffsetSpec(OffsetSpecType.START))
END = ResetTarget("--to", "end", OffsetSpec(OffsetSpecType.END))


def ask_to_reset_offsets(
    host: PageHost, group: WatchedGroup, only_partition: TopicPartition | None = None
) -> None:
    """Ask where to move the offsets of a group, or only the offset of one partition."""
    if _refuse_if_active(host, group, "reset"):
        return

    reset_to = functools.partial(_confirm_reset, host, group, only_partition)

    choices = [
        MenuChoice("s", "to the start: read all records again", lambda: reset_to(START), "m"),
        MenuChoice("e", "to the end: skip what is unread", lambda: reset_to(END)),
        MenuChoice(
            "o",
            "to an offset or a time, or by a number of records",
            lambda: _ask_for_reset_target(host, group, reset_to),
        ),
    ]
    if only_partition is not None:
        choices.append(
            MenuChoice("a", "all partitions instead", lambda: ask_to_reset_offsets(host, group))
        )
    which = (
        str(only_partition)
        if only_partition is not None
        else pluralize(len(group.partitions), "partition")
    )
    host.show_dialog(Menu(f"move the offsets of {group.name}: {which}", choices))


def _ask_for_reset_target(
    host: PageHost, group: WatchedGroup, on_target: Callable[[ResetTarget], object]
) -> None:
    def submit_reset_target(texts: list[str]) -> None:
        where, by = (text.strip() for text in texts)
        if bool(where) == bool(by):
            raise ValueError("fill in exactly one of the two fields")
        if by:
            on_target(ResetTarget("--shift", by, parse_integer(by)))
        else:
            on_target(ResetTarget("--to", where, parse_position(where, "1200 or @-5m")))

    host.show_dialog(
        Form(
            f"move the offsets of {group.name}",
            [
                FormField("to", hint="1200, @-5m, @2026-01-31T12:00, or -100: before the end"),
                FormField("or by", hint="100 records forward, or -100: back"),
            ],
            submit_reset_target,
        )
    )


def _confirm_reset(
    host: PageHost, group: WatchedGroup, only: TopicPartition | None, target: ResetTarget
) -> None:
    """Compute the new offsets of all partitions or of `only`, and ask whether to set them."""
    partitions = group.partitions if only is None else [only]
    committed = group.history.committed
    deleted = group.history.deleted_unread_counts

    def fetch_new_offsets() -> dict[TopicPartition, int]:
        with host.view.admin(GROUPS_MS) as admin:
            return compute_reset_offsets(admin, partitions, committed, target.to)

    def confirm_new_offsets(new: Mapping[TopicPartition, int]) -> None:
        changed = {tp: at for tp, at in new.items() if committed.get(tp) != at}
        if not changed:
            host.view.show_note(f"the offsets of {group.name} are there already")
            return
        arguments = [group.name, target.option, target.text]
        if only is not None:
            arguments += ["--topic", f"{only.topic}:{only.partition}"]

        def commit_offsets(admin: Admin) -> None:
            for description in admin.describe_groups([group.name], with_offsets=False):
                require_inactive_group(description, "")
            admin.commit(group.name, changed, share=group.is_share_group)

        action = admin_action(
            view=host.view,
            command="group reset",
            arguments=arguments,
            progress_text=f"moving the offsets of {group.name}",
            success_text=(
                f"{group.name}: the offsets of {pluralize(len(changed), 'partition')} were moved"
            ),
            carry_out=commit_offsets,
        )
        facts = preview_reset(committed, changed, deleted)
        do_if_confirmed(host, action, f"move the offsets of {group.name}?", facts, "yes, move them")

    host.run_in_thread(fetch_new_offsets, confirm_new_offsets)


def preview_reset(
    before: Mapping[TopicPartition, int],
    after: Mapping[TopicPartition, int],
    deleted: Mapping[TopicPartition, int],
) -> list[str]:
    """Return lines that describe a reset: the change in each partition, and how many records will
    be read again or skipped. `deleted` counts the unread records that are gone, and so cannot be
    skipped."""
    moves = {tp: at - before[tp] for tp, at in after.items() if tp in before}
    again = sum(max(0, -by) for by in moves.values())
    skipped = sum(max(0, by - deleted.get(tp, 0)) for tp, by in moves.items())
    lines = [
        f"{clean(str(tp))}: {before.get(tp, 'no offset')} → {at}"
        for tp, at in sorted(after.items())[:PARTITIONS_SHOWN]
    ]
    if len(after) > PARTITIONS_SHOWN:
        lines.append(f"and {pluralize(len(after) - PARTITIONS_SHOWN, 'other partition')}")
    if again:
        lines.append(f"{pluralize(again, 'record')} will be read again")
    if skipped:
        lines.append(f"{pluralize(skipped, 'record')} will be skipped")
    return lines


# --- delete -------------------------------------------------------------------------------


def ask_to_delete(host: PageHost, group: WatchedGroup) -> None:
    if _refuse_if_active(host, group, "deleted"):
        return
    action = admin_action(
        view=host.view,
        command="group delete",
        arguments=[group.name],
        progress_text=f"deleting {group.name}",
        success_text=f"{group.name} was deleted",
        carry_out=lambda admin: admin.delete_group(group.name),
    )
    partitions = pluralize(len(group.history.committed), "partition")
    fact = f"its committed offsets in {partitions} cannot be restored"
    do_if_confirmed(host, action, f"delete the group {group.name}?", [fact], "yes, delete it")


# --- members ------------------------------------------------------------------------------


def ask_to_add_member(host: PageHost, members: StartedMembers, group: WatchedGroup | None) -> None:
    """Ask for the kind of a new member, and start it."""
    topics = list(partitions_by_topic(group.partitions)) if group is not None else []
    if group is not None and group.listing.type == STREAMS:
        # Only Kafka Streams can join a streams group. A consumer would change the type of an empty
        # streams group.
        _ask_for_new_member(host, members, "", " ".join(topics))
        return
    if group is None or not topics:
        # The form starts members of consumer groups.
        suggested_name = ""
        if group is not None and not group.is_share_group:
            suggested_name = group.name
        _ask_for_new_member(host, members, suggested_name)
        return
    name = group.name
    about = ", ".join(topics)
    start = functools.partial(
        _start_member, host, members, name, topics, is_shared=group.is_share_group
    )
    host.show_dialog(
        Menu(
            f"start a member of {name}, which reads {about}",
            [
                MenuChoice("a", "as fast as it can", start),
                MenuChoice("s", f"slowly: {SLOW_RATE} records a second", lambda: start(SLOW_RATE)),
                MenuChoice(
                    "n",
                    "of another group, or with other topics",
                    lambda: _ask_for_new_member(host, members, "", " ".join(topics)),
                ),
            ],
        )
    )


def _ask_for_new_member(
    host: PageHost, members: StartedMembers, group: str, topics: str = ""
) -> None:
    def submit_new_member(texts: list[str]) -> None:
        name, about, rate = (text.strip() for text in texts)
        if not name or not about:
            raise ValueError("a member needs a group and at least one topic")
        if rate and parse_integer(rate) < 1:
            raise ValueError("it must read at least one record a second")
        _start_member(host, members, name, about.replace(",", " ").split(), rate)

    host.show_dialog(
        Form(
            "start a member of a group, which reads in the background",
            [
                FormField("group", group, hint="an existing or a new one"),
                FormField("topics", topics, hint="such as orders clicks"),
                FormField("records/s", hint="empty: as fast as it can"),
            ],
            submit_new_member,
        )
    )


def _start_member(
    host: PageHost,
    members: StartedMembers,
    group: str,
    topics: Sequence[str],
    rate: str = "",
    *,
    is_shared: bool = False,
) -> None:
    view = host.view
    arguments = [*topics, *(["--share", group] if is_shared else ["-g", group, "--from", "start"])]
    arguments += ["--rate", rate] if rate else []
    member = members.start(view.name, group, arguments)
    if member is None:
        view.show_note(f"this TUI runs {MEMBERS_MAX} members already; x ends one", "warn")
        return
    text = command_line(view, "consume", arguments)
    view.add_command_event(f"{text}  # {member.client_id}")
    view.show_note(f"starting {member.client_id}: {text}")

    def on_member_exit(problem: str) -> None:
        if problem:
            view.add_command_event(f"{member.client_id} has failed: {problem}")
            view.show_note(problem, "bad")

    host.run_in_thread(member.wait, on_member_exit)


def ask_to_stop_member(
    host: PageHost, members: StartedMembers, group: WatchedGroup, chosen: GroupMember | None
) -> None:
    """Ask how to end the chosen member, or else the newest one that this TUI has started."""
    started = members.in_group(group.name)
    if chosen is not None:
        started = [member for member in started if member.client_id == chosen.client_id]
    if not started:
        which = "this member" if chosen is not None else f"a member of {group.name}"
        host.view.show_note(f"this TUI has not started {which}: stop its program yourself", "warn")
        return
    member = started[-1]
    ending = "gives back its records" if group.is_share_group else "commits its offsets"
    done = "accepted" if group.is_share_group else "committed"
    host.show_dialog(
        Menu(
            f"end {member.client_id}, a member of {group.name}",
            [
                MenuChoice(
                    "t",
                    f"stop it: it {ending}, and leaves the group",
                    lambda: _signal_member(host, member, signal.SIGTERM),
                    "x",
                ),
                MenuChoice(
                    "k",
                    f"kill -9: what it has not {done} will be read again",
                    lambda: _signal_member(host, member, signal.SIGKILL),
                    "9",
                ),
            ],
        )
    )


def _signal_member(host: PageHost, member: StartedMember, signal_number: signal.Signals) -> None:
    text = f"kill -{signal_number.name.removeprefix('SIG')} {member.pid}  # {member.client_id}"
    host.view.add_command_event(text)
    if signal_number is signal.SIGKILL:
        member.kill()
        note = f"{member.client_id} was killed: the group notices when its session expires"
        host.view.show_note(note)
    else:
        member.stop()
        host.view.show_note(f"{member.client_id} leaves {member.group}")
