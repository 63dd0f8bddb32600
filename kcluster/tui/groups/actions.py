"""The actions of the pages about consumer groups, with their menus and confirmations.

Each is shown as the command line that does the same.
"""

from __future__ import annotations

import functools
import signal
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from kcluster.basics.model import TopicPartition, by_topic, counted
from kcluster.basics.quantities import whole
from kcluster.client.admin import GROUPS_MS, Admin
from kcluster.client.positions import position
from kcluster.client.resetting import new_offsets, refuse_active
from kcluster.client_core.places import From, Place
from kcluster.client_core.results import STREAMS, GroupMember
from kcluster.tui.client_actions import client_action, command_line, do_if_confirmed
from kcluster.tui.groups.members import MEMBERS_MAX, StartedMember, StartedMembers
from kcluster.tui.groups.watch import WatchedGroup
from kcluster.tui.overview.event_panel import command
from kcluster.tui.page import Host
from kcluster.tui.widgets.dialog import Choice, Field, Form, Menu
from kcluster.tui.widgets.lines import clean

PARTITIONS_SHOWN: Final = 8
"""How many partitions a confirmation lists."""

MEMBERS_SHOWN: Final = 5
"""How many members are named when they have to stop first."""

SLOW_RATE: Final = "10"
"""Records a second of a slow member."""


def _is_active(host: Host, group: WatchedGroup, what: str) -> bool:
    """Return whether the group has members. If so, show a dialog that says that `what` is not
    possible, and which programs have to stop."""
    if not group.members:
        return False
    programs = [f"{member.client_id} at {member.host}" for member in group.members]
    facts = [f"it has members, so it cannot be {what}", "these programs have to stop first:"]
    facts += [f"  {program}" for program in programs[:MEMBERS_SHOWN]]
    if (more := len(programs) - MEMBERS_SHOWN) > 0:
        facts.append(f"  and {more} more")
    host.ask(Menu(f"group {group.name}", [Choice("b", "back", lambda: None)], facts=facts))
    return True


# --- reset --------------------------------------------------------------------------------


class Target(NamedTuple):
    """Where to move the offsets of a group."""

    option: str
    """The option of `kcluster group reset`."""
    text: str
    """The value of that option."""
    to: From | int
    """The position, or by how many records to move forward."""


START = Target("--to", "start", From(Place.START))
END = Target("--to", "end", From(Place.END))


def reset(host: Host, group: WatchedGroup, only: TopicPartition | None = None) -> None:
    """Ask where to move the offsets of a group, or only that of one partition."""
    if _is_active(host, group, "reset"):
        return

    def to(target: Target) -> None:
        _look_up(host, group, [only] if only is not None else group.partitions, target, only)

    choices = [
        Choice("s", "to the start: read all records again", lambda: to(START), "m"),
        Choice("e", "to the end: skip what is unread", lambda: to(END)),
        Choice("o", "to an offset or a time, or by a number of records",
               lambda: _ask_for_target(host, group, to)),
    ]  # fmt: skip
    if only is not None:
        choices.append(Choice("a", "all partitions instead", lambda: reset(host, group)))
    which = str(only) if only is not None else counted(len(group.partitions), "partition")
    host.ask(Menu(f"move the offsets of {group.name}: {which}", choices))


def _ask_for_target(host: Host, group: WatchedGroup, to: Callable[[Target], object]) -> None:
    def done(texts: list[str]) -> None:
        where, by = (text.strip() for text in texts)
        if bool(where) == bool(by):
            raise ValueError("one of the two lines is needed")
        if by:
            to(Target("--shift", by, whole(by)))
        else:
            to(Target("--to", where, position(where, "1200 or @-5m")))

    host.ask(Form(f"move the offsets of {group.name}", [
        Field("to", hint="1200, @-5m, @2026-01-31T12:00, or -100: before the end"),
        Field("or by", hint="100 records forward, or -100: back"),
    ], done))  # fmt: skip


def _look_up(
    host: Host,
    group: WatchedGroup,
    partitions: Sequence[TopicPartition],
    target: Target,
    only: TopicPartition | None,
) -> None:
    """Compute the new offsets, and ask whether to set them."""
    committed = dict(group.course.samples[-1].committed) if group.course.samples else {}
    deleted = group.course.deleted

    def look_up() -> dict[TopicPartition, int]:
        with host.view.admin(GROUPS_MS) as admin:
            return new_offsets(admin, partitions, committed, target.to)

    def show(new: Mapping[TopicPartition, int]) -> None:
        changed = {tp: at for tp, at in new.items() if committed.get(tp) != at}
        if not changed:
            host.view.show_note(f"the offsets of {group.name} are there already")
            return
        arguments = [group.name, target.option, target.text]
        if only is not None:
            arguments += ["--topic", f"{only.topic}:{only.partition}"]

        def act(admin: Admin) -> None:
            for description in admin.describe_groups([group.name], with_offsets=False):
                refuse_active(description, "")
            admin.commit(group.name, changed, share=group.is_shared)

        action = client_action(
            host.view, "group reset", arguments, f"moving the offsets of {group.name}",
            f"{group.name}: the offsets of {counted(len(changed), 'partition')} were moved", act,
        )  # fmt: skip
        facts = preview(committed, changed, deleted)
        do_if_confirmed(host, action, f"move the offsets of {group.name}?", facts, "yes, move them")

    host.work(look_up, show)


def preview(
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
        lines.append(f"and {counted(len(after) - PARTITIONS_SHOWN, 'other partition')}")
    if again:
        lines.append(f"{counted(again, 'record')} will be read again")
    if skipped:
        lines.append(f"{counted(skipped, 'record')} will be skipped")
    return lines


# --- delete -------------------------------------------------------------------------------


def delete(host: Host, group: WatchedGroup) -> None:
    if _is_active(host, group, "deleted"):
        return
    action = client_action(
        host.view, "group delete", [group.name], f"deleting {group.name}",
        f"{group.name} was deleted", lambda admin: admin.delete_group(group.name),
    )  # fmt: skip
    committed = group.course.samples[-1].committed if group.course.samples else {}
    fact = f"its committed offsets in {counted(len(committed), 'partition')} cannot be restored"
    do_if_confirmed(host, action, f"delete the group {group.name}?", [fact], "yes, delete it")


# --- members ------------------------------------------------------------------------------


def add_member(host: Host, members: StartedMembers, group: WatchedGroup | None) -> None:
    """Ask for the kind of a new member, and start it."""
    topics = list(by_topic(group.partitions)) if group is not None else []
    if group is not None and group.listing.type == STREAMS:
        # Only Kafka Streams can join it. A consumer would turn an empty one into another type.
        _ask_for_member(host, members, "", " ".join(topics))
        return
    if group is None or not topics:
        # The form starts members of consumer groups.
        _ask_for_member(host, members, "" if group is None or group.is_shared else group.name)
        return
    name, about = group.name, ", ".join(topics)
    start = functools.partial(_start, host, members, name, topics, is_shared=group.is_shared)
    host.ask(Menu(f"start a member of {name}, which reads {about}", [
        Choice("a", "as fast as it can", start),
        Choice("s", f"slowly: {SLOW_RATE} records a second", lambda: start(SLOW_RATE)),
        Choice("n", "of another group, or with other topics",
               lambda: _ask_for_member(host, members, "", " ".join(topics))),
    ]))  # fmt: skip


def _ask_for_member(host: Host, members: StartedMembers, group: str, topics: str = "") -> None:
    def done(texts: list[str]) -> None:
        name, about, rate = (text.strip() for text in texts)
        if not name or not about:
            raise ValueError("a member needs a group and at least one topic")
        if rate and whole(rate) < 1:
            raise ValueError("it must read at least one record a second")
        _start(host, members, name, about.replace(",", " ").split(), rate)

    host.ask(Form("start a member of a group, which reads in the background", [
        Field("group", group, hint="an existing or a new one"),
        Field("topics", topics, hint="such as orders clicks"),
        Field("records/s", hint="empty: as fast as it can"),
    ], done))  # fmt: skip


def _start(
    host: Host,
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
    view.add_event(command(view.next_seq(), f"{text}  # {member.client_id}"))
    view.show_note(f"starting {member.client_id}: {text}")

    def ended(problem: str) -> None:
        if problem:
            view.add_event(command(view.next_seq(), f"{member.client_id} has failed: {problem}"))
            view.show_note(problem, "bad")

    host.work(member.wait, ended)


def end_member(
    host: Host, members: StartedMembers, group: WatchedGroup, chosen: GroupMember | None
) -> None:
    """Ask how to end the chosen member, or else the newest one that this TUI has started."""
    member = members.find(chosen) if chosen is not None else None
    if member is None:
        started = members.of(group.name)
        if chosen is not None or not started:
            which = "this member" if chosen is not None else f"a member of {group.name}"
            host.view.show_note(
                f"this TUI has not started {which}: stop its program yourself", "warn"
            )
            return
        member = started[-1]
    ending = "gives back its records" if group.is_shared else "commits its offsets"
    done = "accepted" if group.is_shared else "committed"
    host.ask(Menu(f"end {member.client_id}, a member of {group.name}", [
        Choice("t", f"stop it: it {ending}, and leaves the group",
               lambda: _end(host, member, signal.SIGTERM), "x"),
        Choice("k", f"kill -9: what it has not {done} will be read again",
               lambda: _end(host, member, signal.SIGKILL), "9"),
    ]))  # fmt: skip


def _end(host: Host, member: StartedMember, how: signal.Signals) -> None:
    text = f"kill -{how.name.removeprefix('SIG')} {member.pid}  # {member.client_id}"
    host.view.add_event(command(host.view.next_seq(), text))
    if how is signal.SIGKILL:
        member.kill()
        host.view.show_note(
            f"{member.client_id} was killed: the group notices it after its session"
        )
    else:
        member.stop()
        host.view.show_note(f"{member.client_id} leaves {member.group}")
