"""`kcluster top`: open the TUI of a cluster."""

from __future__ import annotations

import contextlib
import gc
import os
import signal
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING

import typer

from kcluster.basics.command_hints import runnable
from kcluster.cli.framework import connection_options, output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    Bootstrap,
    ClusterName,
    Decodes,
    RegistryUrl,
    SaveAs,
    SaveReadOnlyAs,
    format_cluster_option,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import TYPED, flag, option, value_source
from kcluster.cli.framework.traits import traits
from kcluster.errors import InvalidInput, UsageError
from kcluster.supervisor_client.find import running_cluster

if TYPE_CHECKING:
    from kcluster.client.transport.connect import ConnectionTarget
    from kcluster.registry.client import RegistryClient
    from kcluster.tui.app import Top
    from kcluster.tui.feeds import LoadRunThread
    from kcluster.tui.terminal.shutdown import TuiShutdownGuard

app = typer.Typer()

POLL_S = 0.1
"""The seconds between two checks for Ctrl-C while the command waits for a load that was started in
the TUI."""

REFRESH_MS_MIN = 50
REFRESH_MS_MAX = 60_000

IS_TAB = "KCLUSTER_TAB" in os.environ
"""Whether the server of `--web` has started this process, for one tab of a browser."""


@app.command()
@traits(changes_only_with=("allow_changes",))
def top(
    context: typer.Context,
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    registry: RegistryUrl = None,
    decode: Decodes = True,
    save: SaveAs = None,
    save_read_only: SaveReadOnlyAs = None,
    read_only: bool = flag("--read-only", "Disable the keys that change the cluster."),
    allow_changes: bool = flag(
        "--allow-changes", "With --bootstrap, enable the keys that change topics and groups."
    ),
    refresh: str = option("--refresh TIME", "Time between two updates of the TUI.", "250ms"),
    ascii: bool = flag("--ascii", "Draw with ASCII characters only."),
    mouse: bool = option("--mouse/--no-mouse", "Whether clicks and the wheel work.", default=True),
    web: bool = flag("--web", "Serve the TUI to a browser, and print its address."),
    host: str | None = option(
        "--host ADDRESS", "Address on which --web listens (127.0.0.1); others need --read-only."
    ),
    port: int | None = option(
        "--port PORT", "Port on which --web listens (any free one).", min=0, max=65535
    ),
) -> None:
    """Open the TUI, a live view of a cluster.

    The TUI shows brokers, partitions, segments, in-sync replicas, lag and events, and has keys
    to kill, pause and restart brokers. Press ? for the list of keys. To select text with the mouse,
    hold Shift, or use --no-mouse.

    With --bootstrap it shows any Kafka cluster, and changes nothing without --allow-changes.

    --web needs the extra `web`. It serves at most 8 tabs, and the other options apply to each. Its
    address has a token that is new at each start. Besides IP addresses, only localhost and the
    printed host name are accepted.

    \b
    kcluster top --read-only
    kcluster top --web
    kcluster top --bootstrap kafka.example.com:9092 --save-read-only prod
    """
    interval_ms = parse_duration_ms(refresh)
    if not REFRESH_MS_MIN <= interval_ms <= REFRESH_MS_MAX:
        what = f"{refresh!r} is out of range for --refresh"
        raise InvalidInput(what, "the range is 50ms to 60s", "250ms").about(refresh)
    if not web and TYPED in (value_source(context, "host"), value_source(context, "port")):
        raise InvalidInput("--host and --port need --web", "", "kcluster top --web")
    if allow_changes and (read_only or save_read_only is not None):
        other = "--read-only" if read_only else "--save-read-only"
        why = "the one disables the keys that the other enables"
        raise InvalidInput(f"{other} cannot be used with --allow-changes", why)
    name = cluster
    new = connection_options.parse_save_options(save, save_read_only)
    new = None if IS_TAB else new  # The server of --web has saved the name.
    cluster, external = connection_options.resolve_external_cluster(name, bootstrap, new, registry)
    problem = "" if web or IS_TAB else why_no_tui()
    if problem:
        hint = (
            f"kcluster status --watch{format_cluster_option(cluster) if external is None else ''}"
        )
        raise UsageError("the TUI needs a terminal", problem, hint)
    if external is None:
        running_cluster(cluster)
    else:
        read_only = not allow_changes
    client = connection_options.find_registry(name, bootstrap, registry) if decode else None
    if web and not IS_TAB:
        from kcluster.cli.commands.top_web import serve_web_tui

        if external is not None:
            external.connect().close()  # a wrong address or password is an error here, not in a tab
        serve_web_tui(cluster, host, port, is_read_only=read_only)
        return
    run_tui(
        cluster,
        external=external,
        registry=client,
        is_read_only=read_only,
        interval_ms=interval_ms,
        is_ascii=ascii,
        has_mouse=mouse,
    )


def why_no_tui() -> str:
    """Return the reason why the TUI cannot open here, or "" if it can."""
    if not all(stream.isatty() for stream in (sys.stdin, sys.stdout, sys.stderr)):
        return "standard input, output or error is not a terminal"
    if os.environ.get("TERM", "dumb") == "dumb":
        return "TERM is not set, or is dumb"
    return ""


def run_tui(
    cluster: str,
    *,
    external: ConnectionTarget | None = None,
    registry: RegistryClient | None = None,
    is_read_only: bool = False,
    interval_ms: int = 250,
    is_ascii: bool = False,
    has_mouse: bool = True,
    first_page: str = "Overview",
    notices: Sequence[str] = (),
) -> None:
    """Show the TUI until the user leaves it, then stop the cluster if the user chose to.

    `first_page` is the name of the page that is shown first. With `external`, the TUI shows the
    external cluster, and `cluster` is only the title. With `registry`, the TUI decodes keys and
    values. `notices` repeat what was printed before the TUI covered the terminal.
    """
    if not IS_TAB:
        # Some shells export an outdated size of the terminal, which Rich and Textual would use.
        os.environ.pop("COLUMNS", None)
        os.environ.pop("LINES", None)
    from kcluster.tui.terminal.background_colour import BackgroundColourQuery
    from kcluster.tui.terminal.shutdown import TuiShutdownGuard

    with TuiShutdownGuard(is_tab=IS_TAB) as ending:
        with contextlib.nullcontext() if IS_TAB else BackgroundColourQuery() as background:
            gc.disable()  # as in `main`: these imports take longer than all others
            from kcluster.tui.watch_feed import WatchFeed

            watch = WatchFeed(cluster, interval_ms, external_target=external)
            watch.start()  # the cluster responds while we import
            from kcluster.tui.first_picture import FirstPicture
            from kcluster.tui.start import TuiLauncher
            from kcluster.tui.widgets.colours import palette_for

            palette = palette_for(None if background is None else background.read_colour())
            launcher = TuiLauncher(
                watch,
                palette,
                is_read_only=is_read_only,
                is_ascii=is_ascii,
                registry=registry,
                notices=notices,
            )
            with FirstPicture() as picture:
                if first_page == "Overview" and not IS_TAB:
                    launcher.draw_first_picture(picture)
                app = launcher.create_app(
                    first_page, is_drawn=picture.is_shown, shutdown_guard=ending
                )
            gc.freeze()
            gc.enable()
        app.run(mouse=has_mouse)
        ending.is_drawing = False
        if ending.signal == signal.SIGINT:
            raise KeyboardInterrupt
        _handle_tui_exit(app, ending, cluster, is_external=external is not None)


def _handle_tui_exit(
    app: Top, shutdown_guard: TuiShutdownGuard, cluster: str, *, is_external: bool
) -> None:
    """Do what the user chose on leaving the TUI, and say whether the cluster still runs."""
    from kcluster.tui.app import STOP_CLUSTER

    if app.return_code:
        why = "the cluster is still running"
        hint = f"kcluster status{'' if is_external else format_cluster_option(cluster)}"
        raise UsageError("the TUI was closed by a bug in kcluster", why, hint)
    if is_external:
        return
    if app.load_left is not None:
        _wait_and_print_load_report(app.load_left, shutdown_guard)
    if app.return_value == STOP_CLUSTER:
        from kcluster.cli.commands.clusters import stop_cluster

        output.note(f"stopping cluster {cluster}")
        stop_cluster(cluster)
        output.note(f"cluster {cluster} is down; its data is kept")
    else:
        down = f"kcluster down{format_cluster_option(cluster)}"
        output.note(f"cluster {cluster} is still running; to stop it: {runnable(down)}")


def _wait_and_print_load_report(load: LoadRunThread, shutdown_guard: TuiShutdownGuard) -> None:
    """Wait until the load that the user started in the TUI ends, and print its report.

    `kcluster load` prints the same report.
    """
    from kcluster.cli.reports.verdict import print_load_report

    if load.is_alive():
        output.note(
            "the load is ending: it waits up to 20 s until all replicas are in sync, then reads"
            " every replica to look for lost records; Ctrl-C skips this check"
        )
    while load.is_alive() and not shutdown_guard.signal:
        load.join(POLL_S)
    if load.is_alive():
        load.kill()
        output.note("the load was stopped before it could check for lost records")
    elif load.report is not None:
        print_load_report(load.report)
    else:
        output.note(f"the load could not check for lost records: {load.problem}")
