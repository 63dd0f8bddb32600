"""Defines a page of the TUI, and what the application offers to it.

Each page is one file in `pages/`: a class with its keys, its lines and its feed.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Protocol

from kcluster.observe.diagnosis.steps import Step
from kcluster.observe.snapshot import PartitionStatus
from kcluster.tui.keys import KeyBinding
from kcluster.tui.view import View
from kcluster.tui.widgets.dialog import Dialog
from kcluster.tui.widgets.lines import Line

if TYPE_CHECKING:  # The first picture needs no action, and so no operation of `cluster`.
    from kcluster.tui.actions import ClusterAction

FAR = 10**9
"""The number of rows by which the keys Home and End move."""


class PageHost(Protocol):
    """The interface that the TUI application offers to its pages."""

    @property
    def view(self) -> View: ...

    def open(self, page: Page) -> None:
        """Show the page above the present one. Escape goes back."""

    def open_partition(self, topic: str, partition: int, records_page: Page | None = None) -> None:
        """Open the logs of a partition. `records_page` is the page of its records, if that is
        open."""

    def open_records(self, topic: str, partition: int | None = None) -> None:
        """Open the records of a topic, or of one partition."""

    def switch_to(self, page_class: type[Page]) -> None:
        """Close all open pages, and show a page of the top bar."""

    def back(self) -> None:
        """Leave the present page."""

    def show_dialog(self, dialog: Dialog) -> None:
        """Show a menu, a form or a prompt."""

    def perform_action(self, action: ClusterAction) -> None:
        """Carry out a command on the cluster, and show it as an event."""

    def take_step(self, step: Step) -> None:
        """Take a step of the way back. Ask first if it takes a broker down."""

    def run_in_thread[T](self, function: Callable[[], T], on_result: Callable[[T], object]) -> None:
        """Call `function` in a thread, and `on_result` with its result in the event loop. An error
        of kcluster is shown in the last line."""

    def at_exit(self, callback: Callable[[], object], kill: Callable[[], object] = ...) -> None:
        """Call `callback` when the TUI exits, for example to stop a child process.

        `kill` is called last, from any thread and also if there was no time for `callback`. `kill`
        must not wait.
        """

    def copy_to_clipboard(self, text: str) -> None:
        """Ask the terminal to put the text into the clipboard (OSC 52).

        Some terminals ignore the request.
        """

    def may_change_cluster(self) -> bool:
        """Whether this TUI may change the cluster. If not, the last line says why."""


class Page:
    """One page of the TUI.

    A key of `keys` calls the method `on_` + its action. The page comes before the application, so
    its keys may have another meaning there, but letters should mean the same on all pages.
    """

    name: ClassVar[str] = ""
    """The name of the page. The bar at the top shows it for the pages in `pages.BAR`."""
    keys: ClassVar[Sequence[KeyBinding]] = ()
    every_s: float = 0.0
    """How often `fetch` is called in a thread of its own; 0 for never. A page may change it, for
    example to ask less often when the responses are large."""
    has_brokers: ClassVar[bool] = False
    """Whether the page shows the brokers itself. Other pages get a line about the brokers above
    them."""

    def __init__(self, host: PageHost) -> None:
        self.host = host
        self.view = host.view
        self.room = 1
        """The number of rows that are shown at once, by which Page Up and Page Down move."""

    # --- lines ----------------------------------------------------------------------------

    def title(self) -> str:
        return self.name.lower()

    def draw(self, width: int, height: int) -> list[Line]:
        """Draw the page as exactly `height` lines of `width` cells."""
        raise NotImplementedError

    # --- keys -----------------------------------------------------------------------------

    def active_keys(self) -> Sequence[KeyBinding]:
        """The entries of `keys` that work in the present state of the page."""
        return self.keys

    def move(self, by: int) -> None:
        """Move the cursor or scroll by this number of rows."""

    def open_selected(self) -> None:
        """Open the item under the cursor."""

    def handle_escape(self) -> bool:
        """Handle Escape within the page, for example by clearing a filter. Return False if there is
        nothing to undo, so that Escape leaves the page."""
        return False

    def click(self, x: int, y: int) -> None:
        """Handle a click at this place, counted from the upper left corner of the page."""

    def selected_partition(self) -> PartitionStatus | None:
        """The partition that the page is about, for the keys that act on its leader."""
        return None

    # --- data -----------------------------------------------------------------------------

    def on_cluster_update(self) -> None:
        """The application calls this when the view has a new snapshot or new events."""

    def watched_partitions(self) -> Sequence[tuple[str, int]]:
        """Return the partitions whose offsets the page shows, the most important first.

        An external cluster is polled for them more often. If the page returns no partitions, the
        partitions of the page below are used.
        """
        return ()

    def fetch(self) -> Any:
        """Fetch data in the thread of this page, which may wait for servers."""

    def apply_fetched(self, fetched: Any) -> None:
        """Store the result of `fetch`. This runs in the event loop."""

    def show_fetch_error(self, problem: str) -> None:
        """Show that `fetch` has raised an error of kcluster or of the operating system."""
        self.view.show_note(problem, "warn")

    def close_connections(self) -> None:
        """Close what `fetch` has opened, because the page is covered or closed. This runs in the
        thread of `fetch`, and a later `fetch` opens it again."""
