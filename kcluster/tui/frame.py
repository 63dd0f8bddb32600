"""Assembles the lines of the TUI: the bar of pages, the cluster's health, the current page, and the
list of keys."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from kcluster.tui import keys
from kcluster.tui.overview import status_lines
from kcluster.tui.overview.broker_states import broker_states_line
from kcluster.tui.page import Page
from kcluster.tui.view import View
from kcluster.tui.widgets.clickable import ClickableRow
from kcluster.tui.widgets.dialog import Dialog, Prompt
from kcluster.tui.widgets.lines import (
    Line,
    Row,
    clean,
    fit_line,
    plain_text,
    shorten,
    slice_at_column,
    suffix_that_fits,
    width_of,
)
from kcluster.tui.widgets.symbols import ASCII, to_ascii

WIDTH_MIN = 60
"""The width of the smallest terminal that shows pages."""
HEIGHT_MIN = 16
"""The height of the smallest terminal that shows pages."""
NOTICES_MAX = 3
"""The largest number of notices that are shown at once."""
ADDRESSES_MAX = 3
"""The largest number of bootstrap addresses that are shown."""
BROKERS_FROM = 20
"""The minimum terminal height at which a line about the brokers is shown above each page."""


class Frame:
    """Draws the TUI, and remembers where its parts are, for clicks."""

    def __init__(self, view: View, bar: Sequence[str]) -> None:
        """Create the frame. `bar` has the names of the pages in the top bar."""
        self._view = view
        self._bar = bar
        self.page_top = 0
        """The index of the terminal line at which the page begins."""
        self.brokers_line: int | None = None
        """The index of the line that summarizes the brokers. It is shown above pages that do not
        list the brokers themselves."""
        self.dialog_at: tuple[int, int, int, int] | None = None
        """The box of the open menu or form: left, top, right, bottom; the last two exclusive."""

    def draw(
        self, pages: Sequence[Page], dialog: Dialog | None, width: int, height: int
    ) -> list[Line]:
        """Return the TUI as exactly `height` lines of exactly `width` cells.

        `pages` are the open pages: the first is a page of the bar, and the last page is shown.
        """
        view = self._view
        self.dialog_at = None
        self.brokers_line = None
        if width < WIDTH_MIN or height < HEIGHT_MIN:
            return _too_small_notice(width, height)
        lines = [
            self._top_line(pages[0].name, width),
            *status_lines.header_lines(view, width, height),
        ]
        view.header_height = len(lines) - 1
        shown_page: object = pages[-1]
        notices = view.notices[-NOTICES_MAX:] if height >= BROKERS_FROM else view.notices[-1:]
        below = [fit_line(((f" {clean(notice)}", "warn"),), width) for notice in notices]
        if view.companion is not None and view.companion is not shown_page:
            is_x_taken = keys.binds_key(pages[-1].active_keys(), "x")
            banner = view.companion.task_banner_lines(width, is_x_taken=is_x_taken)
            below += [fit_line(line, width) for line in banner]
        below.append(self._footer(pages[-1], dialog, width))
        if view.snapshot is None:
            lines += [fit_line((), width)] * (height - len(lines) - len(below)) + below
        else:
            if height >= BROKERS_FROM and not pages[-1].has_brokers:
                self.brokers_line = len(lines)
                lines.append(broker_states_line(view, width).line(width))
            self.page_top = len(lines)
            page = pages[-1].draw(width, height - len(lines) - len(below))
            lines += [*page, *below]
        assert len(lines) == height, f"{len(lines)} lines for {height}"
        if view.problem and view.snapshot is not None:
            # There are no updates, so what is shown may be out of date: show it dimmed.
            old = (tuple((text, "dim") for text, _ in line) for line in lines[2:-1])
            lines = [*lines[:2], *old, lines[-1]]
        if dialog is not None and not isinstance(dialog, Prompt):
            self._draw_overlay(lines, dialog.draw(width, height - 3, view.symbols), width)
        if view.symbols is ASCII:
            lines = [tuple((to_ascii(text), style) for text, style in line) for line in lines]
        return lines

    def page_bar(self, shown_name: str) -> ClickableRow[str]:
        """Return the top bar with the names of the pages. The capital letter of each name is its
        key."""
        row: ClickableRow[str] = ClickableRow()
        for name in self._bar:
            if name == shown_name:
                row.add_cell(name, ((f" {name} ", "reverse"),))
            else:
                row.add_cell(name, ((f" {name[0]}", "key"), (f"{name[1:]} ", "")))
        return row

    def _top_line(self, shown_name: str, width: int) -> Line:
        """Return the bar of pages, followed by the first bootstrap addresses that fit."""
        row = self.page_bar(shown_name)
        addresses = [clean(address) for address in self._view.bootstrap_addresses()]
        if not addresses:
            return row.line(width)
        room = width - row.width - 2
        label: Line = (("b", "key"), ("ootstrap ", "dim"))
        if width_of(plain_text(label) + addresses[0]) > room:
            label = ()
        room -= width_of(plain_text(label))
        text = addresses[0]
        if width_of(text) > room:
            text = f"…{suffix_that_fits(text, room - 1)}"  # The port says the most.
        for address in addresses[1:ADDRESSES_MAX]:
            if width_of(f"{text},{address}") > room:
                break
            text += f",{address}"
        end = (*label, (text, "title"), (" ", ""))
        return row.pad_to(width - width_of(plain_text(end))).extend(end).line(width)

    def process_id_at(self, x: int, width: int) -> int | None:
        """Return the id of the process that is shown at column `x` of the line about the
        brokers."""
        return broker_states_line(self._view, width).value_at(x)

    def _footer(self, page: Page, dialog: Dialog | None, width: int) -> Line:
        """Return the last line of the TUI: a prompt, a note, or the list of keys."""
        view = self._view
        if isinstance(dialog, Prompt):
            return dialog.draw_line(width)
        if dialog is not None:  # It takes all keys, and lists its own.
            return Row().add(f" {view.note}", view.note_style or "focus").line(width)
        general = keys.keys_for_state(
            view.usable_keys(keys.KEYS),
            view.selected,
            view.selected_process_state,
            has_step=bool(view.steps) or view.needs_user,
        )
        keys_that_fit = partial(
            keys.footer_line,
            digits=view.broker_hotkeys,
            general=general,
            page_keys=view.usable_keys(page.active_keys()),
        )
        row = Row()
        if view.note:
            room = width - 2 - width_of(plain_text(keys_that_fit(0)))
            row.add(f" {shorten(view.note, room)} ", view.note_style or "focus")
        return row.extend(keys_that_fit(width - row.width)).line(width)

    def _draw_overlay(self, lines: list[Line], overlay: Sequence[Line], width: int) -> None:
        """Draw `overlay` in the middle of the TUI, on top of `lines`."""
        wide = width_of(plain_text(overlay[0]))
        at_x = (width - wide) // 2
        at_y = max(2, (len(lines) - len(overlay)) // 2)
        self.dialog_at = (at_x, at_y, at_x + wide, at_y + len(overlay))
        for place, line in enumerate(overlay, at_y):
            behind = slice_at_column(lines[place], at_x + wide, is_rest=True)
            lines[place] = (*slice_at_column(lines[place], at_x), *line, *behind)


def _too_small_notice(width: int, height: int) -> list[Line]:
    lines = [
        fit_line((("terminal too small", "warn"),), width),
        fit_line(((f"{width}x{height}; needs {WIDTH_MIN}x{HEIGHT_MIN}", "dim"),), width),
    ]
    return (lines + [fit_line((), width)] * height)[:height]
