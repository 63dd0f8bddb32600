"""Starts the TUI: draws a first picture, then imports the application, which takes longer."""

from __future__ import annotations

import queue
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kcluster.tui.view import View
from kcluster.tui.watch_feed import WatchFeed
from kcluster.tui.widgets.colours import EITHER, Palette
from kcluster.tui.widgets.symbols import ASCII, UNICODE

if TYPE_CHECKING:
    from kcluster.registry.client import RegistryClient
    from kcluster.tui.app import Top
    from kcluster.tui.first_picture import FirstPicture
    from kcluster.tui.terminal.shutdown import TuiShutdownGuard

FIRST_S = 0.5
"""How long the first picture waits for the state of the cluster."""


class TuiLauncher:
    def __init__(
        self,
        watch: WatchFeed,
        palette: Palette = EITHER,
        *,
        is_read_only: bool = False,
        is_ascii: bool = False,
        registry: RegistryClient | None = None,
        notices: Sequence[str] = (),
    ) -> None:
        """Prepare the view. `watch` must have been started."""
        self._watch = watch
        symbols = ASCII if is_ascii else UNICODE
        self._view = View(
            name=watch.cluster,
            symbols=symbols,
            is_read_only=is_read_only,
            palette=palette,
            external=watch.external,
            registry=registry,
        )
        self._view.notices = notices

    def draw_first_picture(self, picture: FirstPicture) -> None:
        """Show the Overview, unless the cluster does not respond soon."""
        try:
            update = self._watch.updates.get(timeout=FIRST_S)
        except queue.Empty:
            return
        if isinstance(update, str):
            self._view.problem = update
        else:
            self._view.update(update)
            picture.show(self._view)

    def create_app(
        self,
        first_page: str = "Overview",
        *,
        is_drawn: bool = False,
        shutdown_guard: TuiShutdownGuard | None = None,
    ) -> Top:
        """Import and create the Textual application. `first_page` is the name of the page that is
        shown first, and `is_drawn` says whether there is a first picture."""
        from kcluster.tui.app import Top  # noqa: PLC0415 - it imports Textual

        return Top(
            self._view,
            self._watch,
            first_page=first_page,
            is_drawn=is_drawn,
            shutdown_guard=shutdown_guard,
        )
