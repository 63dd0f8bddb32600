"""The records of a topic. At first, the newest ones are shown as they arrive."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kcluster.basics.partitions import TopicPartition
from kcluster.client.position_parser import parse_position
from kcluster.client_core.offset_spec import OffsetSpec, OffsetSpecType
from kcluster.errors import UsageError
from kcluster.tui.keys import COPY, FORMAT, KeyBinding
from kcluster.tui.page import FAR, PageHost
from kcluster.tui.pages.record import READ_MS, RecordPage
from kcluster.tui.pages.search_results import SEARCH, SearchResultsPage, search_prompt
from kcluster.tui.records.list import DENIED, RecordListPage
from kcluster.tui.records.reading import FetchedRange, RecordRow
from kcluster.tui.records.window import PlannedRead, RecordWindow
from kcluster.tui.topics import actions
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.dialog import Prompt
from kcluster.tui.widgets.lines import clean


class RecordsPage(RecordListPage):
    name = "Records"
    keys = (
        KeyBinding("j", "jump", "j", "jump", "go to an offset, a time, start, end, or -100"),
        SEARCH,
        KeyBinding("right", "partition(1)", "← →", "partition", "show one partition, or all"),
        KeyBinding("left", "partition(-1)", "", "", ""),
        FORMAT,
        KeyBinding("w", "write", "w", "write", "write a record to the topic", breaks=True),
        COPY,
        KeyBinding(
            "tab",
            "segments",
            "tab",
            "segments",
            "show the segments of the record's partition",
            only="local",
        ),
        KeyBinding(
            "tab",
            "segments",
            "tab",
            "logs",
            "show the logs of the record's partition",
            only="external",
        ),
    )
    hint = "enter: whole record   esc back"
    is_tail = True

    def __init__(
        self, host: PageHost, topic: str, partition: int | None = None, offset: int | None = None
    ) -> None:
        """Show the records of one partition, or of all if `partition` is None. `offset` is the
        record of that partition to show in the middle of the page, or None for the newest
        records."""
        super().__init__(host, topic, partition)
        self._window = RecordWindow()
        self._offset = offset
        self._is_centring = offset is not None
        """Whether the page still has to centre the record at `offset`, which it does once the rows
        above it have been read."""

    # --- data -----------------------------------------------------------------------------

    def _start_reading(self) -> None:
        offset = self._offset
        self._offset = None
        if offset is None:
            self._window.follow_newest(self._logs)
            return
        if any(offset < log.start for log in self._logs.values()):
            self.view.show_note(f"the record at offset {offset} was deleted", "warn")
        self._begin_at(dict.fromkeys(self._logs, offset))

    def _next_read(self) -> PlannedRead | None:
        """Return the read that fetches the missing records around the cursor, if any."""
        window = self._window
        logs = self._logs
        if not self._is_at_end:
            window.is_live = False
        elif not window.newer_count(logs):
            window.is_live = True
        above = len(window.rows) - 1 if self._is_at_end else self._cursor_index(window.rows)
        return window.next_read(logs, above, len(window.rows) - 1 - above)

    def _apply_read(self, read: PlannedRead, parts: Sequence[FetchedRange]) -> bool:
        was_empty = not self._window.rows
        has_advanced = self._window.apply_read(read, parts)
        if was_empty and self._window.rows and not self._is_at_end:
            self.cursor = self.key_of(self._window.rows[0])
        return has_advanced

    def apply_fetched(self, fetched: tuple[PlannedRead, list[FetchedRange]] | None) -> None:
        super().apply_fetched(fetched)
        if not self._is_centring:
            return
        place = self._cursor_index(self.rows())
        if place > 0:
            self._first = max(0, place - self.room // 2)
            self._is_centring = False

    # --- rows -----------------------------------------------------------------------------

    def title(self) -> str:
        scope = "all partitions" if self._partition is None else f"partition {self._partition}"
        return f"records of {clean(self._topic)}, {scope}"

    def _title_suffix(self, count: int) -> str:
        window = self._window
        logs = self._logs
        self.how_to_fill = ""
        if self._is_denied:
            self.nothing = DENIED
        elif self._old_format:
            self.nothing = self._old_format
        elif window.is_topic_empty(logs):
            self.nothing = "no records"
            self.how_to_fill = "w writes one"
        else:
            self.nothing = "reading"
        if not logs:
            return "deleted" if self._topic_id else ""
        if window.is_live:
            passed = window.left_out
            return "live" + (f", {figures.short_count(passed)} left out" if passed else "")
        place = self._cursor_index(window.rows)
        older = figures.short_count(window.older_count(logs) + place)
        newer = figures.short_count(max(0, window.newer_count(logs) + len(window.rows) - 1 - place))
        return f"{older} before, {newer} after, end: newest"

    def rows(self) -> Sequence[RecordRow]:
        return self._window.rows

    # --- keys -----------------------------------------------------------------------------

    def move(self, by: int) -> None:
        """Move the cursor. Home and End go to the oldest and the newest record of the topic."""
        self._is_centring = False
        if self._logs and abs(by) >= FAR:
            self._jump_to(OffsetSpec(OffsetSpecType.END if by > 0 else OffsetSpecType.START))
            return
        super().move(by)
        # There may be more records than those that were read. Then the cursor stays where it is.
        self._is_at_end &= self._window.is_live or not self._window.newer_count(self._logs)
        self._schedule_read()

    def open_selected(self) -> None:
        if (row := self.selected_row()) is not None:
            page = RecordPage(self.host, self._topic, row, self._format, self._step_cursor)
            self.host.open(page)

    def _step_cursor(self, by: int) -> RecordRow | None:
        """Move the cursor, and return the record that it is on."""
        super().move(by)
        self._is_at_end = False
        return self.selected_row()

    def on_segments(self) -> None:
        if (partition := self.selected_partition()) is not None:
            self.host.open_partition(partition.topic, partition.partition, records_page=self)

    def on_filter(self) -> None:
        def open_records_at_match(row: RecordRow) -> None:
            self.host.open(RecordsPage(self.host, self._topic, row.partition, row.offset))

        def open_search_results(text: str) -> None:
            page = SearchResultsPage(
                self.host, self._topic, self._partition, text, open_records_at_match
            )
            self.host.open(page)

        self.host.show_dialog(search_prompt("", open_search_results))

    def on_jump(self) -> None:
        def jump_to_typed_position(text: str) -> None:
            try:
                self._jump_to(parse_position(text.strip()))
            except UsageError as problem:
                self.view.show_note(f"{problem.what}: {problem.why}", "warn")

        hint = "an offset, start, end, -100, @12:30, @-5m or @2026-01-31T12:00"
        self.host.show_dialog(Prompt("go to", hint, on_submit=jump_to_typed_position))

    def _jump_to(self, to: OffsetSpec) -> None:
        logs = self._logs
        if to.place is OffsetSpecType.TIME:
            partitions = [TopicPartition(self._topic, index) for index in logs]

            def fetch_offsets_for_time() -> dict[int, int]:
                with self.view.admin(READ_MS) as admin:
                    offsets_by_partition = admin.offsets(partitions, to.value)
                offsets = {tp.partition: at.offset for tp, at in offsets_by_partition.items()}
                # An offset of -1 means that all records are older.
                return {index: at if at >= 0 else logs[index].end for index, at in offsets.items()}

            self.host.run_in_thread(fetch_offsets_for_time, self._begin_at)
            return
        offsets = {}
        for index, log in logs.items():
            places = {
                OffsetSpecType.START: log.start,
                OffsetSpecType.END: log.end,
                OffsetSpecType.LAST: log.end - to.value,
            }
            offsets[index] = places.get(to.place, to.value)
        self._begin_at(offsets)

    def _begin_at(self, offsets: Mapping[int, int]) -> None:
        """Show the records from these offsets on, or the newest ones if there are none."""
        logs = self._logs
        offsets = {
            index: max(log.start, min(offsets.get(index, log.end), log.end))
            for index, log in logs.items()
        }
        self._next = None
        self.cursor = None
        self._is_at_end = all(offsets[index] == log.end for index, log in logs.items())
        if self._is_at_end:
            self._window.follow_newest(logs)
        else:
            self._window.begin_at(offsets)
        self._schedule_read()

    def on_partition(self, by: int) -> None:
        """Switch to the next (`by` is 1) or the previous (-1) partition. The view of all partitions
        together comes before the first partition."""
        choices = [None, *(p.partition for p in self.view.partitions if p.topic == self._topic)]
        place = choices.index(self._partition) if self._partition in choices else 0
        self._partition = choices[(place + by) % len(choices)]
        self._next = None
        self.cursor = None
        self._is_at_end = True
        self._has_begun = False
        self.on_cluster_update()

    def on_write(self) -> None:
        row = self.selected_row()
        key = None
        if row is not None and not row.is_cut:
            key = row.record.key
        actions.ask_to_write(self.host, self._topic, key, self._partition)
