"""TUI actions that use the admin client, as the commands for topics and groups do."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence

from kcluster.basics.command_hints import rewrite_commands
from kcluster.client.admin import Admin
from kcluster.tui.actions import DEFAULT_CLUSTER, TIMEOUT_MS, Action
from kcluster.tui.page import PageHost
from kcluster.tui.view import View
from kcluster.tui.widgets.dialog import confirm_menu


def command_line(view: View, command: str, arguments: Sequence[str], *, after: str = "") -> str:
    """Return the `kcluster` command line that is equivalent to an action. `command` is the name of
    the command, and `after` is appended to its arguments without quoting."""
    # For an external cluster, `rewrite_commands` repeats the options with which the TUI was
    # started.
    suffix = "" if view.is_external or view.name == DEFAULT_CLUSTER else f" -c {view.name}"
    # Only the command itself is adapted: what users have typed may contain "kcluster", too.
    words = rewrite_commands(f"kcluster {command}{suffix}").removesuffix(suffix)
    return f"{words} {shlex.join(arguments)}{suffix}{after}"


def client_action(
    view: View, command: str, arguments: Sequence[str], doing: str, done: str,
    carry_out: Callable[[Admin], object], *, after: str = "",
) -> Action:  # fmt: skip
    """Return an action that calls `carry_out` with an admin client. `command`, `arguments` and
    `after` are passed to `command_line`."""

    def run_with_admin() -> object:
        with view.admin(TIMEOUT_MS) as admin:
            return carry_out(admin)

    line = command_line(view, command, arguments, after=after)
    return Action(line, -1, doing, done, run_with_admin)


def do_if_confirmed(
    host: PageHost, action: Action, title: str, facts: Sequence[str], yes: str
) -> None:
    """Ask the user, and carry out the action if they choose `yes`."""
    host.show_dialog(confirm_menu(title, facts, yes, lambda: host.perform_action(action)))
