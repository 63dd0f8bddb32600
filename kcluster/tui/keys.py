"""The keys of the TUI, from which the help page and the last line are made.

Keys of the application work on every page. Each page adds its own keys in its file; the keys here
are used by several pages.
"""

from __future__ import annotations

import functools
from collections.abc import Sequence
from typing import Literal, NamedTuple

from kcluster.basics.process_ids import COORDINATOR
from kcluster.observe.diagnosis.problems import ENDED
from kcluster.tui.widgets.lines import Line, Row


class KeyBinding(NamedTuple):
    keys: str
    """Textual's names of the keys, separated by commas."""
    action: str
    """The name of the handler without its prefix: the key calls `on_<action>` of the page, or
    `action_<action>` of the application. It may have one argument, as in `select(0)`."""
    shown: str
    """The name of the keys on the help page."""
    brief: str
    """The text of the key in the last line; empty for keys that only the help page lists."""
    text: str
    """The text of the key on the help page."""
    breaks: bool = False
    """Whether the key changes the cluster, which needs `View.can_change_cluster`."""
    only: Literal["local", "external", None] = None
    """The kind of cluster for which the key is offered; None for both. An external cluster is known
    only through Kafka's requests."""


KEYS = (
    KeyBinding(
        "1,2,3,4,5,6,7,8,9",
        "select",
        "1-9",
        "broker",
        "select a broker; n and N select the next and the previous one",
        only="local",
    ),
    KeyBinding("0", "select(0)", "0", "", "", only="local"),
    KeyBinding(
        "C",
        f"select({COORDINATOR})",
        "C",
        "",
        "select the coordinator; 0 does the same when no broker has the id 0",
        only="local",
    ),
    KeyBinding(
        "n",
        "next_broker(1)",
        "n N",
        "",
        "go through the brokers when not all have room",
        only="external",
    ),
    KeyBinding("n", "next_broker(1)", "n", "", "", only="local"),
    KeyBinding("N", "next_broker(-1)", "N", "", ""),
    KeyBinding(
        keys="h",
        action="next_step",
        shown="h",
        brief="next step",
        text="take the next step that fixes the cluster; the header names it",
        breaks=True,
        only="local",
    ),
    KeyBinding(
        keys="k",
        action="kill",
        shown="k",
        brief="kill",
        text="kill the selected process, which the last line names; y confirms",
        breaks=True,
        only="local",
    ),
    KeyBinding(
        keys="p",
        action="pause",
        shown="p",
        brief="pause",
        text="pause it (SIGSTOP), or resume it (SIGCONT)",
        breaks=True,
        only="local",
    ),
    KeyBinding(
        keys="r",
        action="restart",
        shown="r",
        brief="restart",
        text="restart it; start it if it does not run, or resume it if it is paused",
        breaks=True,
        only="local",
    ),
    KeyBinding(
        keys="s",
        action="stop",
        shown="s",
        brief="stop",
        text="stop the selected broker gracefully: its leaderships move away first",
        breaks=True,
        only="local",
    ),
    KeyBinding(
        keys="c",
        action="faults",
        shown="c",
        brief="faults",
        text="list and end faults, cause others, elect leaders, add a broker",
        breaks=True,
        only="local",
    ),
    KeyBinding(
        keys="g",
        action="load",
        shown="g",
        brief="load",
        text="start to write checked records; again: stop and see what was lost",
        breaks=True,
        only="local",
    ),
    KeyBinding(
        "up,down,j,pageup,pagedown,home,end",
        "move",
        "↑ ↓",
        "",
        "move the cursor, or scroll; also j for down, page up, page down, home and end",
    ),
    KeyBinding("enter", "enter", "enter", "", "go into what is under the cursor"),
    KeyBinding("escape", "escape", "esc", "", "go back, or clear what was typed"),
    KeyBinding("exclamation_mark", "problems", "!", "", "list all problems and warnings"),
    KeyBinding("e", "events", "e", "events", "open the page Events"),
    KeyBinding(
        "v", "level", "v", "", "choose which events are shown: the main ones, all, or one type"
    ),
    KeyBinding(
        "u",
        "clients",
        "u",
        "",
        "list the connected clients and their users, without kcluster's own",
        only="local",
    ),
    KeyBinding("l", "log", "l", "log", "show the log of the selected process", only="local"),
    KeyBinding(
        keys="x",
        action="run",
        shown="x",
        brief="",
        text="run the command of the open lesson",
        breaks=True,
        only="local",
    ),
    KeyBinding("b", "bootstrap", "b", "", "copy the bootstrap address to the clipboard"),
    KeyBinding("colon", "go_to", ":", "", "open a page by its name"),
    KeyBinding(
        "S",
        "save",
        "S",
        "",
        "save the TUI as a picture (SVG) in the current directory, or as a download",
    ),
    KeyBinding("space", "freeze", "space", "freeze", "freeze the TUI; again: catch up"),
    KeyBinding("ctrl+z", "suspend", "ctrl-z", "", "suspend the TUI; fg in the shell resumes it"),
    KeyBinding("question_mark", "help", "?", "help", "show this page"),
    KeyBinding(
        "q,ctrl+c",
        "leave",
        "q",
        "quit",
        "leave the TUI; unless read-only, it asks whether the cluster keeps running",
        only="local",
    ),
    KeyBinding("q,ctrl+c", "leave", "q", "quit", "leave the TUI", only="external"),
)
"""The keys that work on every page, besides the capital letters of the pages in the bar."""

FILTER = KeyBinding(
    "slash", "filter", "/", "filter", "filter the rows by some words; esc clears the filter"
)
FORMAT = KeyBinding("f", "format", "f", "format", "show contents as text, JSON or bytes")
COPY = KeyBinding("y", "copy", "y", "copy", "copy the record as JSON to the clipboard")
ORDER = KeyBinding("o", "order", "o", "order", "order the rows in another way")

LEFT_OUT_FIRST = ("stop", "freeze", "log", "events", "pause", "load", "restart", "select", "faults")
"""Actions that are left out of the last line when the terminal is narrow, in this order. Keys of
the page follow, and then help and quit."""

FOR_PROCESS = ("kill", "pause", "restart", "stop")
"""The actions whose target is the selected process."""


def binds_key(entries: Sequence[KeyBinding], key: str) -> bool:
    """Whether one of the entries is for the key of this name."""
    return any(key in entry.keys.split(",") for entry in entries)


@functools.lru_cache(maxsize=64)
def keys_for_state(
    general: tuple[KeyBinding, ...], selected: int, state: str, *, has_step: bool
) -> tuple[KeyBinding, ...]:
    """Return those keys of all pages that are of use now, with their texts for the last line.
    `state` is the state of the process `selected`, and `has_step` says whether `h` has a step to
    take."""
    target = "coordinator" if selected == COORDINATOR else str(selected)
    useful = []
    for key in general:
        if key.action == "restart" and state in (*ENDED, "paused"):
            verb = "resume" if state == "paused" else "start"
            useful.append(key._replace(action="bring_back", brief=f"{verb} {target}"))
        elif key.action in FOR_PROCESS:
            is_useless = (
                state in ENDED
                or (key.action == "pause" and state == "paused")
                or (key.action == "stop" and selected == COORDINATOR)
            )
            if not is_useless:
                useful.append(key._replace(brief=f"{key.brief} {target}"))
        elif key.action != "next_step" or has_step:
            useful.append(key)
    return tuple(useful)


@functools.lru_cache(maxsize=64)
def footer_line(
    width: int,
    digits: str,
    general: tuple[KeyBinding, ...],
    page_keys: tuple[KeyBinding, ...] = (),
) -> Line:
    """Return the list of keys for the TUI's last line: as many as fit into `width`, and always the
    keys that undo a fault. `general` are the keys of all pages and `page_keys` the keys of the
    page, and `digits` names the keys that select a broker, such as 1-3."""
    general = tuple(key for key in general if not binds_key(page_keys, key.keys.partition(",")[0]))
    shown_keys = [key for key in (*page_keys, *general) if key.brief]
    of_page = [key.action for key in reversed(page_keys)]

    def name_of(key: KeyBinding) -> str:
        if key.action == "select" and digits:
            return digits
        return key.shown

    for action in (*LEFT_OUT_FIRST, "kill", *of_page, "help", "leave"):
        if sum(len(name_of(key)) + len(key.brief) + 3 for key in shown_keys) - 1 <= width:
            break
        shown_keys = [key for key in shown_keys if key.action != action]
    row = Row()
    for key in shown_keys:
        row.add("  " if row.width else " ").add(name_of(key), "key").add(f" {key.brief}", "dim")
    return row.line()
