"""The records of a topic. At first, the newest ones are shown as they arrive."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from kcluster.client.admin import Admin
from kcluster.client.positions import position
from kcluster.client_core.places import From, Place
from kcluster.errors import UsageError
from kcluster.model import TopicPartition
from kcluster.observe.snapshot import PartitionStatus
from kcluster.tui import figures, keys, topic_actions
from kcluster.tui.dialog import Prompt
from kcluster.tui.keys import Key
from kcluster.tui.lines import Line, Row, clean, left, width_of
from kcluster.tui.list_page import ListPage
from kcluster.tui.page import Host
from kcluster.tui.pages.record import Record, copy
from kcluster.tui.record_reading import ABORTED, MARKER, OPEN, Part, Seen, marker_text, read_ranges
from kcluster.tui.record_text import (
    FORMAT_NAMES,
    FORMATS,
    headers_in_one_line,
    in_one_line,
    search_text,
)
from kcluster.tui.record_window import (
    CLOSE,
    READ_ROWS,
    ROWS_MAX,
    Extent,
    Read,
    RecordWindow,
    extents,
)

FAR: Final = 10**9
"""By how many rows the keys Home and End move."""

WAIT_S: Final = 1.0
"""How long the thread waits at once for something to read."""

READ_MS: Final = 10_000

KEY_MIN, KEY_MAX, HEADERS_MAX = 4, 80, 80
"""The columns of keys and headers are as wide as their contents, within these bounds."""
KEY_NARROW, HEADERS_NARROW = 20, 28
"""Keys and headers may each take a quarter of a line, and on a narrow screen this width."""

OFFSET_MIN: Final = 6
"""The smallest width of the column of offsets."""

WIDE: Final = 100
"""Rows of this width have a column for headers, and times with milliseconds."""

DAY_MS: Final = 86_400_000


class Records(ListPage[Seen]):
    name = "Records"
    keys = (
        Key("j", "jump", "j", "jump", "go to an offset, a time, start, end, or -100"),
        keys.FILTER._replace(brief="search", text="search in the records that are shown"),
        Key("right", "partition(1)", "← →", "partition", "show one partition, or all"),
        Key("left", "partition(-1)", "", "", ""),
        Key("f", "format", "f", "format", "show contents as text, JSON or bytes"),
        Key("w", "write", "w", "write", "write a record to the topic", breaks=True),
        Key("y", "copy", "y", "copy", "copy the record as JSON to the clipboard"),
        Key("tab", "segments", "tab", "segments", "show the segments of the record's partition"),
    )
    hint = "enter: whole record   esc back"
    is_tail = True
    every_s = 0.01

    def __init__(self, host: Host, topic: str, partition: int | None = None) -> None:
        """`partition`: None for all partitions."""
        super().__init__(host)
        self._topic = topic
        self._partition = partition
        self._topic_id = ""
        self._format = FORMATS[0]
        self._logs: Mapping[int, Extent] = {}
        self._offset_width = OFFSET_MIN
        self._window = RecordWindow()
        self._has_begun = False
        self._key_width, self._headers_width = KEY_MIN, 0
        """They only grow, so that the columns do not move while records arrive."""
        self._next: Read | None = None
        """What the thread reads next."""
        self._is_reading = False
        self._bell = threading.Event()
        """Wakes the thread."""
        self._of_thread = threading.local()
        """Each thread has an Admin of its own, because a new one may begin before the old ends."""

    # --- data -----------------------------------------------------------------------------

    def update(self) -> None:
        snapshot = self.view.snapshot
        if snapshot is None:
            return
        own = [each for each in snapshot.partitions if each.topic == self._topic]
        if own and own[0].topic_id != self._topic_id:
            self._topic_id, self._has_begun = own[0].topic_id, False
        logs = extents(snapshot, self._topic)
        if self._partition is not None:
            logs = {index: log for index, log in logs.items() if index == self._partition}
        self._logs = logs
        self._offset_width = max([OFFSET_MIN, *(len(str(log.log_end)) for log in logs.values())])
        if logs and not self._has_begun:
            self._has_begun = True
            self._window.follow(logs)
        self._plan()

    def _plan(self) -> None:
        """Have the thread read what is missing around the cursor."""
        window, logs = self._window, self._logs
        if self._is_reading or self._next is not None or not logs:
            return
        if not self._is_at_end:
            window.is_live = False
        elif not window.newer(logs):
            window.is_live = True
        above = below = CLOSE
        if self.filter:
            # Search in as many records as the window can have.
            above = 0 if len(window.rows) <= ROWS_MAX - READ_ROWS else CLOSE
        else:
            above = len(window.rows) - 1 if self._is_at_end else self._place(window.rows)
            below = len(window.rows) - 1 - above
        self._next = window.next_read(logs, above, below)
        if self._next is not None:
            self._bell.set()

    def fetch(self) -> tuple[Read, list[Part]] | None:
        self._bell.wait(WAIT_S)
        self._bell.clear()
        self._is_reading, read, self._next = True, self._next, None
        try:
            if read is None:
                return None
            return read, self._admin().do(read_ranges(self._topic, read.ranges), READ_MS)
        finally:
            self._is_reading = False

    def _admin(self) -> Admin:
        own = self._of_thread
        if not hasattr(own, "admin"):
            own.admin = self.view.admin()
        admin: Admin = own.admin
        return admin

    def fetched(self, found: tuple[Read, list[Part]] | None) -> None:
        if found is None:
            return
        before = self.found()
        line = self._place(before) - self._first
        if self._window.took(*found):
            self._widen(row for part in found[1] for row in part.rows)
            if not before and self._window.rows and not self._is_at_end:
                self.cursor = self.key_of(self._window.rows[0])
            # The row under the cursor stays in its line when rows are added above it.
            self._first = max(0, self._place(self.found()) - line)
            self._plan()

    def _widen(self, rows: Iterable[Seen]) -> None:
        for row in rows:
            if row.state != MARKER and self._key_width < KEY_MAX:
                key = in_one_line(row.record.key, self._format, KEY_MAX, is_cut=row.is_cut)
                self._key_width = max(self._key_width, min(KEY_MAX, width_of(key)))
            if row.record.headers and self._headers_width < HEADERS_MAX and row.state != MARKER:
                headers = headers_in_one_line(row, self._format, HEADERS_MAX)
                wide = max(len("HEADERS"), self._headers_width, width_of(headers))
                self._headers_width = min(HEADERS_MAX, wide)

    def end_fetch(self) -> None:
        if hasattr(self._of_thread, "admin"):
            self._of_thread.admin.close()
            del self._of_thread.admin

    # --- rows -----------------------------------------------------------------------------

    def title(self) -> str:
        shown = "all partitions" if self._partition is None else f"partition {self._partition}"
        return f"records of {clean(self._topic)}, {shown}"

    def _shown(self, count: int) -> str:
        window, logs = self._window, self._logs
        self.nothing = "no records; w writes one" if window.is_empty(logs) else "reading"
        if not logs:
            return "deleted" if self._topic_id else ""
        if self.filter:
            return f"{count} of {len(window.rows)} match"
        if window.is_live:
            passed = window.left_out
            return "live" + (f", {figures.count(passed)} left out" if passed else "")
        place = self._place(window.rows)
        older = window.older(logs) + place
        newer = window.newer(logs) + len(window.rows) - 1 - place
        return f"{figures.count(older)} before, {figures.count(max(0, newer))} after, end: newest"

    def rows(self) -> Sequence[Seen]:
        return self._window.rows

    def key_of(self, row: Seen) -> tuple[int, int]:
        return row.partition, row.offset

    def text_of(self, row: Seen) -> str:
        return search_text(row)

    def _widths(self, width: int) -> tuple[int, int]:
        """The widths of the columns for keys and for headers; the second may be 0."""
        headers = min(self._headers_width, max(HEADERS_NARROW, width // 4)) if width >= WIDE else 0
        return min(self._key_width, max(KEY_NARROW, width // 4)), headers

    def head(self, width: int) -> Line:
        row = Row().add(f"{'PART':>4}{'OFFSET':>{self._offset_width + 1}}  ", "dim")
        row.add(left("TIME", _time_width(width)) + "  ", "dim")
        key_width, headers_width = self._widths(width)
        row.add(left("KEY", key_width) + "  ", "dim")
        if headers_width:
            row.add(left("HEADERS", headers_width) + "  ", "dim")
        return row.add("VALUE", "dim").line()

    def line(self, row: Seen, width: int) -> Line:
        record, form = row.record, self._format
        style = "dim" if row.state in (ABORTED, MARKER) else ""
        line = Row().add(f"{row.partition:>4}", "label")
        line.add(f"{row.offset:>{self._offset_width + 1}}  ", style)
        line.add(left(self._time(record.timestamp, width), _time_width(width)) + "  ", "dim")
        if row.state == MARKER:
            return line.add(marker_text(row), "dim").line()
        key = (
            "" if record.key is None else in_one_line(record.key, form, KEY_MAX, is_cut=row.is_cut)
        )
        key_width, headers_width = self._widths(width)
        line.add(left(key, key_width) + "  ", style)
        if headers_width:
            headers = headers_in_one_line(row, form, headers_width)
            line.add(left(headers, headers_width) + "  ", "dim")
        if row.state:
            line.add(f"{row.state}: ", "warn" if row.state == OPEN else "bad")
        size = f"  {figures.size(row.value_size)}" if row.is_cut else ""
        room = width - line.width - len(size)
        value = in_one_line(record.value, form, room, is_cut=row.is_cut)
        if record.value is None:
            value = "null (tombstone)"
        line.add(left(value, room), style if record.value else "dim")
        return line.add(size, "dim").line()

    def _time(self, at_ms: int, width: int) -> str:
        """The time of day, or the date if that is another day."""
        now_ms = self.view.snapshot.at_ms if self.view.snapshot is not None else at_ms
        if at_ms < 0:
            return figures.NONE
        if abs(now_ms - at_ms) < DAY_MS // 2:
            return figures.clock(at_ms, with_ms=width >= WIDE)
        return figures.date(at_ms) if width >= WIDE else figures.day(at_ms)[2:]

    # --- keys -----------------------------------------------------------------------------

    def move(self, by: int) -> None:
        """Home and End go to the oldest and the newest record of the topic."""
        if not self.filter and self._logs and abs(by) >= FAR:
            self._go(From(Place.END if by > 0 else Place.START))
            return
        super().move(by)
        # There may be more records than those that were read. Then the cursor stays where it is.
        self._is_at_end &= self._window.is_live or not self._window.newer(self._logs)
        self._plan()

    def enter(self) -> None:
        if (seen := self.chosen()) is not None:
            self.host.open(Record(self.host, self._topic, seen, self._format, self._next_to))

    def _next_to(self, by: int) -> Seen | None:
        """Move the cursor, and return the record that it is on."""
        super().move(by)
        self._is_at_end = False
        return self.chosen()

    def partition(self) -> PartitionStatus | None:
        seen = self.chosen()
        index = seen.partition if seen is not None else self._partition
        snapshot = self.view.snapshot
        return snapshot.partition(self._topic, index) if snapshot is not None else None

    def on_segments(self) -> None:
        if (partition := self.partition()) is not None:
            self.host.open_partition(partition.topic, partition.partition, above=self)

    def on_filter(self) -> None:
        def change(text: str) -> None:
            self.filter = text

        hint = f"words in the last {ROWS_MAX:,} records; enter keeps them, esc clears them"
        self.host.ask(Prompt("search", hint, text=self.filter, changed=change))

    def on_jump(self) -> None:
        def done(text: str) -> None:
            try:
                self._go(position(text.strip()))
            except UsageError as problem:
                self.view.show_note(f"{problem.what}: {problem.why}", "warn")

        self.host.ask(
            Prompt("go to", "an offset, start, end, -100, @12:30, @-5m or @2026-01-31T12:00",
                   done=done)
        )  # fmt: skip

    def _go(self, to: From) -> None:
        logs = self._logs
        if to.place is Place.TIME:
            wanted = [TopicPartition(self._topic, index) for index in logs]

            def look_up() -> dict[int, int]:
                with self.view.admin(READ_MS) as admin:
                    found = admin.offsets(wanted, to.value)
                return {tp.partition: each.offset for tp, each in found.items()}

            # An offset of -1 means that all records are older.
            self.host.work(look_up, lambda found: self._begin_at(
                {index: at if at >= 0 else logs[index].end for index, at in found.items()}
            ))  # fmt: skip
            return
        offsets = {}
        for index, log in logs.items():
            places = {Place.START: log.start, Place.END: log.end, Place.LAST: log.end - to.value}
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
            self._window.follow(logs)
        else:
            self._window.begin_at(offsets)
        self._plan()

    def on_partition(self, by: int) -> None:
        """Show the next partition alone. All partitions come before the first one."""
        snapshot = self.view.snapshot
        found = snapshot.partitions if snapshot is not None else []
        shown = [None, *(each.partition for each in found if each.topic == self._topic)]
        place = shown.index(self._partition) if self._partition in shown else 0
        self._partition = shown[(place + by) % len(shown)]
        self._next, self.cursor, self._is_at_end, self._has_begun = None, None, True, False
        self.update()

    def on_format(self) -> None:
        self._format = FORMATS[(FORMATS.index(self._format) + 1) % len(FORMATS)]
        self.view.show_note(f"contents are shown as {FORMAT_NAMES[self._format]}")

    def on_write(self) -> None:
        seen = self.chosen()
        key = seen.record.key if seen is not None and not seen.is_cut else None
        topic_actions.write(self.host, self._topic, key, self._partition)

    def on_copy(self) -> None:
        if (seen := self.chosen()) is not None:
            copy(self.host, self._topic, seen)


def _time_width(width: int) -> int:
    return 12 if width >= WIDE else 8
