"""TUI actions that use the admin client, as the commands for topics and groups do."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence

from kcluster.basics.command_hints import runnable
from kcluster.client.admin import Admin
from kcluster.tui.actions import DEFAULT_CLUSTER, TIMEOUT_MS, ClusterAction
from kcluster.tui.page import PageHost
from kcluster.tui.view import View
from kcluster.tui.widgets.dialog import confirm_menu


def command_line(view: View, command: str, arguments: Sequence[str], *, after: str = "") -> str:
    """Return the `kcluster` command line that is equivalent to an action. `command` is the name of
    the command, and `after` is appended to its arguments without quoting."""
    # For an external cluster, `runnable` repeats the options with which the TUI was started.
    needs_cluster_option = not view.is_external and view.name != DEFAULT_CLUSTER
    suffix = f" -c {view.name}" if needs_cluster_option else ""
    return runnable(f"kcluster {command} {shlex.join(arguments)}{suffix}") + after


def admin_action(
    view: View,
    command: str,
    arguments: Sequence[str],
    progress_text: str,
    success_text: str,
    carry_out: Callable[[Admin], object],
    *,
    after: str = "",
) -> ClusterAction:
    """Return an action that calls `carry_out` with an admin client. `command`, `arguments` and
    `after` are passed to `command_line`."""

    def run_with_admin() -> object:
        with view.admin(TIMEOUT_MS) as admin:
            return carry_out(admin)

    line = command_line(view, command, arguments, after=after)
    return ClusterAction(line, -1, progress_text, success_text, run_with_admin)


def do_if_confirmed(
    host: PageHost, action: ClusterAction, title: str, facts: Sequence[str], yes_label: str
) -> None:
    """Ask the user, and carry out the action if they choose `yes_label`."""
    host.show_dialog(confirm_menu(title, facts, yes_label, lambda: host.perform_action(action)))
