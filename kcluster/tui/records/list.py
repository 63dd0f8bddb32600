"""The base class of the pages that list records or search results. It draws the columns, and reads
records in a thread."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from kcluster.client_core.fetched_batch import OLD_FORMAT, OLD_FORMAT_TEXT
from kcluster.errors import ErrorCode
from kcluster.observe.snapshot import PartitionStatus
from kcluster.tui.list_page import ListPage
from kcluster.tui.page import PageHost
from kcluster.tui.page_sources import PageConnections
from kcluster.tui.pages.record import READ_MS, copy_record, make_schema_decoder
from kcluster.tui.records.reading import (
    ABORTED,
    MARKER,
    OPEN,
    FetchedRange,
    RecordRow,
    marker_text,
    read_ranges,
)
from kcluster.tui.records.text import (
    FORMAT_NAMES,
    FORMATS,
    format_one_line,
    headers_in_one_line,
    listed_key_and_value,
)
from kcluster.tui.records.window import LogExtent, PlannedRead, log_extents
from kcluster.tui.view import next_in_cycle
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import Line, Row, left, width_of
from kcluster.wire.records.search import RecordSearch

WAIT_S: Final = 1.0
"""The maximum time for which one call of `fetch` waits until a read is scheduled."""


KEY_MIN = 4
"""The least width of the column of keys, which is as wide as its contents."""
KEY_MAX = 80
"""The greatest width of the column of keys."""
HEADERS_MAX = 80
"""The greatest width of the column of headers, which is as wide as its contents."""
KEY_NARROW = 20
"""Keys may take a quarter of a line, and on a narrow screen this width."""
HEADERS_NARROW = 28
"""Headers may take a quarter of a line, and on a narrow screen this width."""

OFFSET_MIN: Final = 6
"""The smallest width of the column of offsets."""

WIDE: Final = 100
"""Rows of this width have a column for headers, and times with milliseconds."""

DAY_MS: Final = 86_400_000

DENIED: Final = "the user lacks the permission READ on this topic"


class _ThreadConnections(PageConnections, threading.local):
    """Gives each thread its own connections, because a new thread may begin before the old thread
    ends."""


class RecordListPage(ListPage[RecordRow]):
    every_s = 0.01

    def __init__(self, host: PageHost, topic: str, partition: int | None) -> None:
        """List the records of one partition, or of all if `partition` is None."""
        super().__init__(host)
        self._topic = topic
        self._partition = partition
        self._topic_id = ""
        self._format = FORMATS[0]
        self._indexes: list[int] = []
        """The partitions that the page is about. `_logs` has those whose leaders respond."""
        self._logs: Mapping[int, LogExtent] = {}
        self._offset_width = OFFSET_MIN
        self._search: RecordSearch | None = None
        self._decode = make_schema_decoder(host)
        self._has_noted = False
        """Whether the page has said why a record is not decoded."""
        self._has_decoded = False
        """Whether a value of the topic was decoded, so that the others need a mark."""
        self._has_begun = False
        self._key_width = KEY_MIN
        self._headers_width = 0
        """The widths of the columns of keys and headers. They only grow, so that the columns do not
        move while records arrive."""
        self._next: PlannedRead | None = None
        """What the thread reads next."""
        self._is_reading = False
        self._is_denied = False
        """Whether the user may not read the topic. The page then sends no more requests, because
        brokers log each denial."""
        self._old_format = ""
        """The warning about records in an old message format, which cannot be read; empty until the
        page has met some."""
        self._wakeup = threading.Event()
        """Wakes the thread."""
        self._connections = _ThreadConnections(self.view)

    # --- what a page defines --------------------------------------------------------------

    def _start_reading(self) -> None:
        """Start reading when the offsets of the topic are first known, or the offsets of a new
        topic with the same name."""
        raise NotImplementedError

    def _on_logs_updated(self) -> None:
        """React to a new snapshot, after `_logs` was updated from it."""

    def _next_read(self) -> PlannedRead | None:
        """Return what to read next, or None if nothing is needed."""
        raise NotImplementedError

    def _apply_read(self, read: PlannedRead, parts: Sequence[FetchedRange]) -> bool:
        """Store the result of a read. Return False if nothing should be read before the next
        snapshot."""
        raise NotImplementedError

    # --- data -----------------------------------------------------------------------------

    def on_cluster_update(self) -> None:
        snapshot = self.view.snapshot
        if snapshot is None:
            return
        partitions = [p for p in snapshot.partitions if p.topic == self._topic]
        if partitions and partitions[0].topic_id != self._topic_id:
            self._topic_id = partitions[0].topic_id
            self._has_begun = False
        logs = log_extents(snapshot, self._topic)
        if self._partition is not None:
            logs = {index: log for index, log in logs.items() if index == self._partition}
        self._logs = logs
        self._indexes = [p.partition for p in partitions if self._partition in (None, p.partition)]
        self._offset_width = max([OFFSET_MIN, *(len(str(log.log_end)) for log in logs.values())])
        if logs and not self._has_begun:
            self._has_begun = True
            self._start_reading()
        self._on_logs_updated()
        self._schedule_read()

    def _schedule_read(self) -> None:
        """Have the thread read what is missing."""
        if not (self._is_reading or self._is_denied) and self._next is None and self._logs:
            self._next = self._next_read()
            if self._next is not None:
                self._wakeup.set()

    def fetch(self) -> tuple[PlannedRead, list[FetchedRange]] | None:
        self._wakeup.wait(WAIT_S)
        self._wakeup.clear()
        self._is_reading = True
        read = self._next
        self._next = None
        try:
            if read is None:
                return None
            reading = read_ranges(
                self._topic, read.ranges, search=self._search, decode=self._decode
            )
            parts = self._connections.admin().do(reading, READ_MS)
            errors = {part.error for part in parts}
            if ErrorCode.TOPIC_AUTHORIZATION_FAILED in errors:
                self._is_denied = True
            elif ErrorCode.BROKER_NOT_AVAILABLE in errors and self.view.is_external:
                self._connections.admin().cluster()  # A broker that was down has an address again.
            return read, parts
        finally:
            self._is_reading = False

    def apply_fetched(self, fetched: tuple[PlannedRead, list[FetchedRange]] | None) -> None:
        if fetched is None:
            return
        old = [part.range.partition for part in fetched[1] if part.error is OLD_FORMAT]
        if old and not self._old_format:
            self._old_format = f"partition {old[0]} has {OLD_FORMAT_TEXT}"
            self.view.show_note(self._old_format, "warn")
        line = self._cursor_index(self.rows()) - self._first
        if self._apply_read(*fetched):
            rows = [row for part in fetched[1] for row in part.rows]
            self._widen_columns(rows)
            self._has_decoded |= any("value" in row.decoded for row in rows)
            if not self._has_noted:
                problem_row = next((row for row in rows if row.problem), None)
                if problem_row:
                    self._has_noted = True
                    note = f"offset {problem_row.offset}: {problem_row.problem}"
                    self.view.show_note(note, "warn")
            # The row under the cursor stays in its line when rows are added above it.
            self._first = max(0, self._cursor_index(self.rows()) - line)
            self._schedule_read()

    def _widen_columns(self, rows: Iterable[RecordRow]) -> None:
        for row in rows:
            if row.state != MARKER and self._key_width < KEY_MAX:
                key_width = min(KEY_MAX, width_of(self._key_text(row)))
                self._key_width = max(self._key_width, key_width)
            if row.record.headers and self._headers_width < HEADERS_MAX and row.state != MARKER:
                headers = headers_in_one_line(row, self._format, HEADERS_MAX)
                wide = max(len("HEADERS"), self._headers_width, width_of(headers))
                self._headers_width = min(HEADERS_MAX, wide)

    def close_connections(self) -> None:
        self._connections.close()

    # --- rows -----------------------------------------------------------------------------

    def key_of(self, row: RecordRow) -> tuple[int, int]:
        return row.partition, row.offset

    def _column_widths(self, width: int) -> tuple[int, int]:
        """The widths of the columns for keys and for headers; the second may be 0."""
        room_for_key = max(KEY_NARROW, width // 4)
        room_for_headers = max(HEADERS_NARROW, width // 4)
        headers_width = min(self._headers_width, room_for_headers) if width >= WIDE else 0
        return min(self._key_width, room_for_key), headers_width

    def header_line(self, width: int) -> Line:
        row = Row().add(f"{'PART':>4}{'OFFSET':>{self._offset_width + 1}}  ", "dim")
        row.add(left("TIME", _time_width(width)) + "  ", "dim")
        key_width, headers_width = self._column_widths(width)
        row.add(left("KEY", key_width) + "  ", "dim")
        if headers_width:
            row.add(left("HEADERS", headers_width) + "  ", "dim")
        return row.add("VALUE", "dim").line()

    def row_line(self, row: RecordRow, width: int) -> Line:
        record = row.record
        form = self._format
        style = "dim" if row.state in (ABORTED, MARKER) else ""
        line = Row().add(f"{row.partition:>4}", "label")
        line.add(f"{row.offset:>{self._offset_width + 1}}  ", style)
        line.add(left(self._time_text(record.timestamp, width), _time_width(width)) + "  ", "dim")
        if row.state == MARKER:
            return line.add(marker_text(row), "dim").line()
        key_width, headers_width = self._column_widths(width)
        line.add(left(self._key_text(row), key_width) + "  ", style)
        if headers_width:
            headers = headers_in_one_line(row, form, headers_width)
            line.add(left(headers, headers_width) + "  ", "dim")
        if row.state:
            line.add(f"{row.state}: ", "warn" if row.state == OPEN else "bad")
        if record.value and "value" not in row.decoded and (self._has_decoded or row.problem):
            line.add("not decoded: ", "warn")
        size = f"  {figures.size(row.value_size)}" if row.is_cut else ""
        room = width - line.width - len(size)
        line.add(left(self._value_text(row, room), room), style if record.value else "dim")
        return line.add(size, "dim").line()

    def _key_text(self, row: RecordRow) -> str:
        key, _ = listed_key_and_value(row, self._format)
        return "" if key is None else format_one_line(key, self._format, KEY_MAX, is_cut=row.is_cut)

    def _value_text(self, row: RecordRow, room: int) -> str:
        _, value = listed_key_and_value(row, self._format)
        if value is None:
            return "null (tombstone)"
        return format_one_line(value, self._format, room, is_cut=row.is_cut)

    def _time_text(self, at_ms: int, width: int) -> str:
        """Format a timestamp as the time of day, or as a date if it is 12 hours or more from
        now."""
        now_ms = self.view.snapshot.at_ms if self.view.snapshot is not None else at_ms
        if at_ms < 0:
            return figures.NONE
        if abs(now_ms - at_ms) < DAY_MS // 2:
            return figures.clock(at_ms, with_ms=width >= WIDE)
        return figures.format_date(at_ms) if width >= WIDE else figures.format_day(at_ms)[2:]

    # --- keys -----------------------------------------------------------------------------

    def selected_partition(self) -> PartitionStatus | None:
        row = self.selected_row()
        return self.view.partition(self._topic, self._partition if row is None else row.partition)

    def on_format(self) -> None:
        self._format = next_in_cycle(FORMATS, self._format)
        self.view.show_note(f"contents are shown as {FORMAT_NAMES[self._format]}")

    def on_copy(self) -> None:
        if (row := self.selected_row()) is not None:
            copy_record(self.host, self._topic, row)


def _time_width(width: int) -> int:
    return 12 if width >= WIDE else 8
