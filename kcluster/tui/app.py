"""The Textual application of the TUI. It dispatches keys and clicks, and shows the lines that
`frame.py` draws."""

from __future__ import annotations

import io
import os
import re
import signal
from collections.abc import Callable
from functools import partial
from pathlib import Path

from textual import events
from textual.app import App, ComposeResult
from textual.message import Message

from kcluster.basics.process_ids import COORDINATOR
from kcluster.errors import UsageError
from kcluster.observe.diagnosis.problems import ENDED
from kcluster.observe.diagnosis.steps import Step
from kcluster.observe.watch import ClusterUpdate
from kcluster.supervisor_client.process_commands import ProcessCommand
from kcluster.tools.chaos.load.plan import TopicChosen
from kcluster.tui import actions, keys
from kcluster.tui.feeds import LoadFeed, LoadRunThread, PageFetchThread, run_in_thread, start_action
from kcluster.tui.frame import Frame
from kcluster.tui.groups.feed import GroupFeed
from kcluster.tui.overview.load_figures import LoadState
from kcluster.tui.page import FAR, Page
from kcluster.tui.pages import import_page, pages_in_bar
from kcluster.tui.pages.events import Events
from kcluster.tui.pages.help import Help
from kcluster.tui.pages.overview import Overview
from kcluster.tui.pages.problems import Problems
from kcluster.tui.terminal.driver import TerminalDriver
from kcluster.tui.terminal.shutdown import TuiShutdownGuard
from kcluster.tui.view import DOWN, RecordedKeyPress, View
from kcluster.tui.watch_feed import WatchFeed, error_text
from kcluster.tui.widgets.canvas import Canvas
from kcluster.tui.widgets.dialog import Dialog, Menu, MenuChoice, Prompt
from kcluster.wire.bus import control as c

LEAVE_RUNNING = "running"
"""The choice to leave the TUI and keep the cluster running."""
STOP_CLUSTER = "stop"
"""The choice to leave the TUI and stop the cluster."""
WHEEL = 3
"""The number of rows by which the mouse wheel moves."""
NAME_MAX = 100
"""The maximum length of a screenshot's file name."""


class Top(App[str]):
    """The application, which is the `PageHost` of all pages. `run` returns LEAVE_RUNNING or
    STOP_CLUSTER."""

    ENABLE_COMMAND_PALETTE = False
    CSS = "Screen { background: ansi_default; overflow: hidden; }"

    class UpdateQueued(Message):
        """Says that the thread that watches the cluster has queued an update or an error."""

    class RunCallback(Message):
        """Asks the event loop to run a function. Threads use it to change the view."""

        def __init__(self, do: Callable[[], object], *, draws: bool) -> None:
            super().__init__()
            self.do = do
            self.draws = draws

    def __init__(
        self,
        view: View,
        watch: WatchFeed | None = None,
        *,
        first_page: str = "Overview",
        is_drawn: bool = False,
        shutdown_guard: TuiShutdownGuard | None = None,
    ) -> None:
        """Create the application. `watch` must have been started. `first_page` is the name of the
        page that is shown first. `is_drawn` says whether `FirstPicture` is on the terminal. Only a
        test has no `shutdown_guard`."""
        has_terminal = shutdown_guard is not None and not shutdown_guard.is_tab
        super().__init__(ansi_color=True, driver_class=TerminalDriver if has_terminal else None)
        self.is_drawn = is_drawn
        self.ending = shutdown_guard
        self._kills = [] if shutdown_guard is None else shutdown_guard.kills
        self.title = f"kcluster top: {view.name}"
        self.view = view
        self._at_end: list[Callable[[], object]] = []
        self._of_bar: dict[type[Page], Page] = {}
        """The pages of the top bar that have been opened before. They are reused, so that they keep
        their cursor and filter."""
        self.pages: list[Page] = [self._top_level_page(import_page(first_page))]
        """The open pages. The first is a page of the bar, and the last one is shown."""
        self.dialog: Dialog | None = None
        self._leave_menu: Dialog | None = None
        self.load_left: LoadRunThread | None = None
        """The load whose report is still to be printed after the user has left the TUI."""
        self._watch = watch
        self._group_feed = GroupFeed(view, partial(self.call_in_event_loop, draws=False))
        self._load_feed = LoadFeed(view, partial(self.call_in_event_loop, draws=False))
        self._page_thread: PageFetchThread | None = None
        self._load_thread: LoadRunThread | None = None
        self._bar = {name[0]: name for name in pages_in_bar(view)}
        """The names of the pages in the bar, by their keys."""
        self._frame = Frame(view, pages_in_bar(view))
        self._canvas = Canvas(self.draw, self.click, self.scroll, view.palette)

    @property
    def current_page(self) -> Page:
        """The page that is shown."""
        return self.pages[-1]

    # --- start, updates and end -----------------------------------------------------------

    def compose(self) -> ComposeResult:
        yield self._canvas

    def on_mount(self) -> None:
        if self._watch is not None:
            self._watch.on_found = lambda: self.post_message(self.UpdateQueued())
            self.on_top_update_queued()
            self._group_feed.start()
            if not self.view.is_external:
                self._load_feed.start()
        if self.ending is not None:
            exit_soon = partial(self.call_in_event_loop, self._exit_without_asking)
            self.ending.set_exit_callback(exit_soon)
        # After a suspension the terminal is empty, and the canvas would draw only what changes.
        self.app_resume_signal.subscribe(self, lambda _: self.screen.refresh(layout=True))
        self._show_pages(self.pages)

    def _exit_without_asking(self) -> None:
        """Exit the TUI without asking. A choice that the user has already made still applies."""
        self.exit(self.return_value or LEAVE_RUNNING)

    def on_unmount(self) -> None:
        if self._watch is not None:
            self._watch.stop()
            self._group_feed.stop()
            self._load_feed.stop()
        if self._load_thread is not None and self.view.load.is_running and self.load_left is None:
            self._load_thread.kill()
        if self._page_thread is not None:
            self._page_thread.stop()
        for callback in self._at_end:
            callback()

    def call_in_event_loop(self, callback: Callable[[], object], *, draws: bool = True) -> None:
        """Run `callback` in the event loop, and then draw if `draws` is set. May be called from any
        thread."""
        self.post_message(self.RunCallback(callback, draws=draws))

    def on_top_update_queued(self) -> None:
        while self._watch is not None and not self._watch.updates.empty():
            match self._watch.updates.get():
                case str(problem):
                    self.view.problem = problem
                    self.draw()
                case update:
                    self.apply_cluster_update(update)

    def apply_cluster_update(self, update: ClusterUpdate) -> None:
        """Show a new state of the cluster."""
        is_news = self.view.is_changed_by(update)
        self.view.update(update)
        if not self.view.is_frozen:
            self.current_page.on_cluster_update()
            if is_news:
                self.draw()

    def on_top_run_callback(self, message: RunCallback) -> None:
        message.do()
        if message.draws:
            self.draw()

    def draw(self) -> None:
        self.view.follow_leader(self.current_page.selected_partition())
        width, height = self._canvas.size
        if height and not self._is_terminal_behind():
            self._canvas.show(self._frame.draw(self.pages, self.dialog, width, height))
        if self._watch is not None and self.view.is_external:
            partitions_by_page = (page.watched_partitions() for page in reversed(self.pages))
            self._watch.set_visible_partitions(next(filter(None, partitions_by_page), []))

    def _is_terminal_behind(self) -> bool:
        """Return whether the terminal has a large backlog of output. If so, the application draws
        again once the terminal has read all of it."""
        redraw = partial(self.call_in_event_loop, lambda: None)
        return self.ending is not None and self.ending.output_writer.is_behind(redraw)

    # --- what pages use -------------------------------------------------------------------

    def open(self, page: Page) -> None:
        self._show_pages([*self.pages, page])

    def open_partition(self, topic: str, partition: int, records_page: Page | None = None) -> None:
        from kcluster.tui.pages.partition import PartitionPage  # noqa: PLC0415 - slow

        # A broker that is down stays selected, so that `r` brings it back.
        self.view.aims_at_leader = self.view.selected_process_state not in DOWN
        self.open(PartitionPage(self, topic, partition, records_page))

    def open_records(self, topic: str, partition: int | None = None) -> None:
        from kcluster.tui.pages.records import RecordsPage  # noqa: PLC0415 - slow

        self.open(RecordsPage(self, topic, partition))

    def switch_to(self, page_class: type[Page]) -> None:
        page = self._top_level_page(page_class)
        if page is not self.current_page:
            self._show_pages([page])

    def back(self) -> None:
        self._show_pages(self.pages[:-1] or [self._top_level_page(Overview)])

    def _show_pages(self, pages: list[Page]) -> None:
        if self._page_thread is not None:
            self._page_thread.stop()
            self._page_thread = None
        self.pages = pages
        if self.current_page.every_s:
            self._page_thread = PageFetchThread(self.current_page, self.call_in_event_loop)
            self._page_thread.start()
        self.current_page.on_cluster_update()
        self.draw()

    def show_dialog(self, dialog: Dialog) -> None:
        self.dialog = dialog

    def run_in_thread[T](self, function: Callable[[], T], on_result: Callable[[T], object]) -> None:
        show_error = partial(self.view.show_note, style="bad")
        run_in_thread(function, on_result, show_error, self.call_in_event_loop)

    def at_exit(
        self, callback: Callable[[], object], kill: Callable[[], object] = lambda: None
    ) -> None:
        self._at_end.append(callback)
        self._kills.append(kill)

    def may_change_cluster(self) -> bool:
        if self.view.is_read_only:
            how = "without --allow-changes" if self.view.is_external else "with --read-only"
            self.view.show_note(f"not possible: this TUI was started {how}", "warn")
        elif self.view.problem:
            self.view.show_note(f"not possible: {self.view.problem}", "warn")
        return self.view.can_change_cluster

    def perform_action(self, action: actions.ClusterAction) -> None:
        view = self.view
        if action.takes_down:
            view.expect_down(action.broker)
        view.add_command_event(action.command, action.broker)
        view.show_note(f"{action.doing}: {action.command}")

        def show_outcome(problem: str, result: str) -> None:
            if problem:
                view.add_command_event(f"failed: {problem}", action.broker)
            text = problem or result or action.done
            text = f"{view.name}: {text}" if view.is_external else text
            if result and action.result_is_warning:
                view.show_note(text, "warn")
            else:
                view.show_note(text, "bad" if problem else "good")

        start_action(
            action, lambda *outcome: self.call_in_event_loop(lambda: show_outcome(*outcome))
        )

    def take_step(self, step: Step) -> None:
        if question := actions.step_question(self.view, step, self.perform_action):
            self.show_dialog(question)
        else:
            self.perform_action(actions.step_action(self.view, step))

    # --- keys and clicks ------------------------------------------------------------------

    async def on_event(self, event: events.Event) -> None:
        """Offer a key to the open dialog first, then to the page, and then to the application."""
        if isinstance(event, events.Key) and self.handle_key(event.key, event.character or ""):
            self.draw()
        elif isinstance(event, events.Paste) and self.dialog is not None:
            self.dialog.paste(event.text)
            self.draw()
        else:
            await super().on_event(event)

    def handle_key(self, key: str, character: str) -> bool:
        """Handle a key. Return False if it has no meaning here."""
        self.view.show_note("")
        self.view.notices = ()
        if key == "ctrl+j":
            key = "enter"  # Enter arrives as Ctrl-J if it was pressed before the TUI started.
        dialog = self.dialog
        if dialog is not None and key == "ctrl+c":
            # Two presses of Ctrl-C always leave the TUI, whatever was open before the first press.
            self.dialog = None
            if dialog is self._leave_menu:
                self._exit_after_load(LEAVE_RUNNING, waits_for_load=False)
                return True
        elif dialog is not None:
            is_used = dialog.press(key, character)
            if not dialog.is_open and self.dialog is dialog:
                self.dialog = None
            if is_used:
                return True
        if (page := self._bar.get(key)) is not None:
            self._record_user_action("page", page)
            self.switch_to(import_page(page))
            return True
        for target, entries in (
            (self.current_page, self.current_page.active_keys()),
            (self, keys.KEYS),
        ):
            for entry in self.view.available_keys(entries):
                if key in entry.keys.split(","):
                    if self.view.can_use(entry) or self.may_change_cluster():
                        self._call_key_handler(target, entry, key)
                    return True
        return False

    def _top_level_page(self, kind: type[Page]) -> Page:
        if kind not in self._of_bar:
            self._of_bar[kind] = kind(self)
        return self._of_bar[kind]

    def _call_key_handler(self, target: object, entry: keys.KeyBinding, key: str) -> None:
        """Call the method for a key. Its argument is given in the entry, or is the key itself for
        the digits and the cursor keys."""
        action, _, argument = entry.action.partition("(")
        self._record_user_action(action, argument.rstrip(")") or str(self.view.selected))
        method = getattr(target, f"{'action' if target is self else 'on'}_{action}")
        if argument:
            method(int(argument[:-1]))
        elif action in ("select", "digit", "move"):
            method(int(key) if key.isdigit() else key)
        else:
            method()

    def _record_user_action(self, action: str, about: str) -> None:
        self.view.done.append(RecordedKeyPress(action, self.current_page.name, about))

    def click(self, x: int, y: int) -> None:
        self.view.show_note("")
        dialog = self.dialog
        at = self._frame.dialog_at
        if dialog is not None and not isinstance(dialog, Prompt):
            is_inside = at is not None and at[0] <= x < at[2] and at[1] <= y < at[3]
            if at is not None and is_inside:
                dialog.click(y - at[1])
            if (not is_inside or not dialog.is_open) and self.dialog is dialog:
                self.dialog = None
        elif y == 0:
            name = self._frame.page_bar(self.pages[0].name).value_at(x)
            if name is not None:
                self.handle_key(name[0], name[0])
        elif self.view.snapshot is not None and y >= self._frame.page_top:
            self.current_page.click(x, y - self._frame.page_top)
        elif self.view.snapshot is not None and y == self._frame.brokers_line:
            id = self._frame.process_id_at(x, self._canvas.size.width)
            if id is not None:
                self.view.select_process(id)
        self.draw()

    def scroll(self, by: int) -> None:
        """Handle a turn of the mouse wheel. `by` is -1 for up."""
        if self.dialog is None:
            self.current_page.move(by * WHEEL)
            self.draw()

    # --- keys of all pages ----------------------------------------------------------------

    def action_select(self, id: int) -> None:
        if not self.view.select_process(id):
            self.view.show_note(f"there is no broker {id}", "warn")

    def action_next_broker(self, by: int) -> None:
        self.view.select_next_process(by)

    def action_move(self, key: str) -> None:
        room = self.current_page.room
        by = {"up": -1, "down": 1, "pageup": -room, "pagedown": room, "home": -FAR, "end": FAR}
        by["j"] = by["down"]
        self.current_page.move(by[key])

    def action_enter(self) -> None:
        self.current_page.open_selected()

    def action_escape(self) -> None:
        if not self.current_page.handle_escape():
            self.back()

    def action_level(self) -> None:
        self.view.cycle_event_filter()

    def action_freeze(self) -> None:
        self.view.toggle_freeze()

    def action_suspend(self) -> None:
        """Do what the terminal does at Ctrl-Z, which it does not while it passes all keys on."""
        has_job_control = os.getpgrp() != os.getsid(0)
        if self.ending is None or self.ending.is_tab or not has_job_control:
            self.view.show_note("no shell could bring the TUI back; q leaves it", "warn")
        else:
            os.killpg(0, signal.SIGTSTP)

    def action_go_to(self) -> None:
        """Ask for the name of a page.

        Users of k9s type :topics. These letters must not be taken as keys that break a broker.
        """
        self.show_dialog(Prompt("page", "its name, and enter", on_submit=self._open_page_named))

    def _open_page_named(self, text: str) -> None:
        typed = text.strip().lower()
        for key, name in self._bar.items():
            if typed and name.lower().startswith(typed):
                self.handle_key(key, key)
                return
        self.view.show_note(f"the pages are {', '.join(self._bar.values())}; q quits", "warn")

    def action_bootstrap(self) -> None:
        if self.view.snapshot is not None:
            bootstrap = self.view.snapshot.bootstrap
            self.copy_to_clipboard(bootstrap)
            self.view.show_note(f"copied, if the terminal allows it: {bootstrap}", "good")

    def action_events(self) -> None:
        self.switch_to(Events)

    def action_problems(self) -> None:
        self._toggle_page(Problems, lambda: Problems(self))

    def action_log(self) -> None:
        from kcluster.tui.pages.process_log import ProcessLogPage  # noqa: PLC0415 - slow

        self._toggle_page(ProcessLogPage, lambda: ProcessLogPage(self))

    def action_clients(self) -> None:
        from kcluster.tui.pages.clients import Clients  # noqa: PLC0415 - rarely needed

        self._toggle_page(Clients, lambda: Clients(self))

    def render_svg(self) -> str:
        """Return a screenshot of the TUI as SVG."""
        from kcluster.tui.terminal.svg import render_svg  # noqa: PLC0415 - rarely needed

        lines = self._frame.draw(self.pages, None, *self._canvas.size)
        return render_svg(lines, self.view.palette, self.title)

    def action_save(self) -> None:
        from kcluster.tui.terminal.svg import save_svg  # noqa: PLC0415 - rarely needed

        view = self.view
        # The name of an external cluster may be an address.
        name = re.sub(r"[^\w.-]+", "-", f"kcluster-{view.name}")[:NAME_MAX]
        if self.is_web:
            self.deliver_text(io.StringIO(self.render_svg()), save_filename=f"{name}.svg")
            view.show_note("the picture is among the downloads of your browser", "good")
            return
        try:
            path = save_svg(self.render_svg(), Path.cwd(), name)
        except (OSError, UsageError) as problem:
            view.show_note(f"the picture cannot be saved: {error_text(problem)}", "bad")
        else:
            view.show_note(f"saved as {path}", "good")

    def action_help(self) -> None:
        page = self.current_page
        self._toggle_page(Help, lambda: Help(self, page, pages_in_bar(self.view)))

    def _toggle_page(self, kind: type[Page], make: Callable[[], Page]) -> None:
        """Open a page, or go back when it is shown already."""
        if isinstance(self.current_page, kind):
            self.back()
        else:
            self.open(make())

    def action_run(self) -> None:
        if self.view.companion is not None:
            self.view.companion.run_step_commands()

    # --- keys that change the cluster -----------------------------------------------------

    def action_kill(self) -> None:
        partition = self.current_page.selected_partition()
        self.show_dialog(actions.kill_menu(self.view, partition, self.perform_action))

    def action_pause(self) -> None:
        if self.view.selected_process_state == "paused":
            self.action_restart()
        else:
            self._take_down(c.Pause([self.view.selected]))

    def action_restart(self) -> None:
        view = self.view
        ids = [view.selected]
        if view.selected_process_state == "paused":
            self.perform_action(actions.process_action(view, c.Resume(ids)))
        elif view.selected_process_state in DOWN:
            self.perform_action(actions.process_action(view, c.Start(ids)))
        else:
            self._take_down(c.Restart(ids))

    def action_stop(self) -> None:
        if self.view.selected == COORDINATOR:
            note = "the coordinator cannot be stopped alone; k kills it, r starts it again"
            self.view.show_note(note, "warn")
        else:
            self._take_down(c.Stop([self.view.selected]))

    def _take_down(self, command: ProcessCommand) -> None:
        """Run a command on the selected process. Ask first, unless the user has chosen that."""
        view = self.view
        if view.selected_process_state in ENDED:
            view.show_note(f"{view.selected_process_name} does not run", "warn")
        elif view.is_chosen:
            self.perform_action(actions.process_action(view, command))
        else:
            self.show_dialog(actions.take_down_question(view, command, self.perform_action))

    def action_next_step(self) -> None:
        view = self.view
        if view.steps:
            self.take_step(view.steps[0])
        elif view.needs_user:
            self.perform_action(actions.repair_action(view))
        else:
            view.show_note("the cluster needs no step")

    def action_faults(self) -> None:
        self.show_dialog(
            actions.faults_menu(
                self.view, self.current_page.selected_partition(), self.perform_action
            )
        )

    def action_load(self) -> None:
        state = self.view.load
        if state.phase == "ending":
            self.view.show_note("the load is reading every replica; its result follows", "warn")
        elif state.is_running and self._load_thread is not None:
            state.phase = "ending"
            self._load_thread.stop_and_verify()
        else:
            self._start_load()

    def _start_load(self) -> None:
        view = self.view
        state = view.load = LoadState("starting", command=actions.load_test_command_line(view))

        def show_topic(chosen: TopicChosen) -> None:
            state.command = actions.load_test_command_line(view, chosen.topic)
            view.add_command_event(state.command)
            if chosen.note:
                view.add_command_event(chosen.note)
                view.show_note(chosen.note, "warn")

        self._load_thread = LoadRunThread(
            view.name,
            lambda latest: self.call_in_event_loop(lambda: state.update(latest)),
            lambda problem: self.call_in_event_loop(lambda: state.fail(problem)),
            lambda chosen: self.call_in_event_loop(lambda: show_topic(chosen)),
        )
        self._kills.append(self._load_thread.kill)
        view.other_loads.own.add(self._load_thread.pid)
        self._load_thread.start()

    # --- leaving --------------------------------------------------------------------------

    def action_leave(self) -> None:
        view = self.view
        if view.is_read_only or view.is_external or view.problem or view.snapshot is None:
            self._exit_after_load(LEAVE_RUNNING)
            return
        keep = partial(self._exit_after_load, LEAVE_RUNNING)
        stop = partial(self._exit_after_load, STOP_CLUSTER)
        choices = [
            MenuChoice("q", "keep the cluster running (also Ctrl-C)", keep),
            MenuChoice("s", "stop it and keep its data", stop),
        ]
        title = (
            "leave, end the load and print its result" if view.load.is_running else "leave the TUI"
        )
        self.dialog = self._leave_menu = Menu(title, choices)

    def _exit_after_load(self, result: str, *, waits_for_load: bool = True) -> None:
        """End the application.

        A running load ends first, and its result is shown. When the user does not wait for the
        result, the result is printed in the terminal.
        """

        def exit_tui() -> None:
            self.load_left = self._load_thread
            self.exit(result)

        state = self.view.load
        feed = self._load_thread if state.is_running else None
        if feed is not None and state.phase != "ending":
            state.phase = "ending"
            feed.stop_and_verify()
        if feed is None or not waits_for_load:
            exit_tui()
            return
        from kcluster.tui.pages.load_result import LoadResultPage  # noqa: PLC0415 - slow

        self.open(LoadResultPage(self, exit_tui))
