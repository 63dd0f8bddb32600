"""The records of a topic. At first, the newest ones are shown as they arrive."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from kcluster.basics.model import TopicPartition
from kcluster.client.positions import position
from kcluster.client_core.places import From, Place
from kcluster.errors import UsageError
from kcluster.tui.keys import Key
from kcluster.tui.page import Host
from kcluster.tui.pages.matches import SEARCH, Matches, search_prompt
from kcluster.tui.pages.record import Record
from kcluster.tui.records.list import COPY, DENIED, FORMAT, READ_MS, RecordList
from kcluster.tui.records.reading import Part, Seen
from kcluster.tui.records.window import Read, RecordWindow
from kcluster.tui.topics import actions
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.dialog import Prompt
from kcluster.tui.widgets.lines import clean

FAR: Final = 10**9
"""The number of rows by which the keys Home and End move."""


class Records(RecordList):
    name = "Records"
    keys = (
        Key("j", "jump", "j", "jump", "go to an offset, a time, start, end, or -100"),
        SEARCH,
        Key("right", "partition(1)", "← →", "partition", "show one partition, or all"),
        Key("left", "partition(-1)", "", "", ""),
        FORMAT,
        Key("w", "write", "w", "write", "write a record to the topic", breaks=True),
        COPY,
        Key("tab", "segments", "tab", "segments", "show the segments of the record's partition",
            only="local"),
        Key("tab", "segments", "tab", "logs", "show the logs of the record's partition",
            only="external"),
    )  # fmt: skip
    hint = "enter: whole record   esc back"
    is_tail = True

    def __init__(
        self, host: Host, topic: str, partition: int | None = None, offset: int | None = None
    ) -> None:
        """Show the records of one partition, or of all if `partition` is None. `offset` is the
        record of that partition to show in the middle of the page, or None for the newest
        records."""
        super().__init__(host, topic, partition)
        self._window = RecordWindow()
        self._offset = offset
        self._is_centring = offset is not None
        """Whether the rows above the record at `offset` are still to come."""

    # --- data -----------------------------------------------------------------------------

    def _begin(self) -> None:
        offset, self._offset = self._offset, None
        if offset is None:
            self._window.follow(self._logs)
            return
        if any(offset < log.start for log in self._logs.values()):
            self.view.show_note(f"the record at offset {offset} was deleted", "warn")
        self._begin_at(dict.fromkeys(self._logs, offset))

    def _next_read(self) -> Read | None:
        """Return the read that fetches the missing records around the cursor, if any."""
        window, logs = self._window, self._logs
        if not self._is_at_end:
            window.is_live = False
        elif not window.newer(logs):
            window.is_live = True
        above = len(window.rows) - 1 if self._is_at_end else self._place(window.rows)
        return window.next_read(logs, above, len(window.rows) - 1 - above)

    def _took(self, read: Read, parts: Sequence[Part]) -> bool:
        was_empty = not self._window.rows
        has_advanced = self._window.took(read, parts)
        if was_empty and self._window.rows and not self._is_at_end:
            self.cursor = self.key_of(self._window.rows[0])
        return has_advanced

    def fetched(self, found: tuple[Read, list[Part]] | None) -> None:
        super().fetched(found)
        if self._is_centring and (place := self._place(self.rows())) > 0:
            self._first, self._is_centring = max(0, place - self.room // 2), False

    # --- rows -----------------------------------------------------------------------------

    def title(self) -> str:
        shown = "all partitions" if self._partition is None else f"partition {self._partition}"
        return f"records of {clean(self._topic)}, {shown}"

    def _shown(self, count: int) -> str:
        window, logs = self._window, self._logs
        self.nothing = "no records; w writes one" if window.is_empty(logs) else "reading"
        if self._is_denied:
            self.nothing = DENIED
        elif self._old_format:
            self.nothing = self._old_format
        if not logs:
            return "deleted" if self._topic_id else ""
        if window.is_live:
            passed = window.left_out
            return "live" + (f", {figures.count(passed)} left out" if passed else "")
        place = self._place(window.rows)
        older = window.older(logs) + place
        newer = window.newer(logs) + len(window.rows) - 1 - place
        return f"{figures.count(older)} before, {figures.count(max(0, newer))} after, end: newest"

    def rows(self) -> Sequence[Seen]:
        return self._window.rows

    # --- keys -----------------------------------------------------------------------------

    def move(self, by: int) -> None:
        """Move the cursor. Home and End go to the oldest and the newest record of the topic."""
        self._is_centring = False
        if self._logs and abs(by) >= FAR:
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

    def on_segments(self) -> None:
        if (partition := self.partition()) is not None:
            self.host.open_partition(partition.topic, partition.partition, above=self)

    def on_filter(self) -> None:
        def show(seen: Seen) -> None:
            self.host.open(Records(self.host, self._topic, seen.partition, seen.offset))

        def search(text: str) -> None:
            self.host.open(Matches(self.host, self._topic, self._partition, text, show))

        self.host.ask(search_prompt("", search))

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
                return {tp.partition: at.offset for tp, at in found.items()}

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
        shown = [None, *(p.partition for p in self.view.partitions if p.topic == self._topic)]
        place = shown.index(self._partition) if self._partition in shown else 0
        self._partition = shown[(place + by) % len(shown)]
        self._next, self.cursor, self._is_at_end, self._has_begun = None, None, True, False
        self.update()

    def on_write(self) -> None:
        seen = self.chosen()
        key = seen.record.key if seen is not None and not seen.is_cut else None
        actions.write(self.host, self._topic, key, self._partition)
