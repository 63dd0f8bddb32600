"""The page that shows one complete record: its key, headers and value, and its metadata."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Final

from kcluster.basics.command_hints import runnable
from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.consumer_types import ConsumerRecord
from kcluster.observe.snapshot import PartitionStatus
from kcluster.text_formats.record_json import format_json_line
from kcluster.tui.keys import COPY, FORMAT, KeyBinding
from kcluster.tui.page import PageHost
from kcluster.tui.records.reading import (
    MARKER,
    Decode,
    FetchRange,
    RecordRow,
    marker_text,
    read_ranges,
)
from kcluster.tui.records.text import FORMAT_NAMES, FORMATS, TEXT, format_lines, key_and_value
from kcluster.tui.scroll_page import ScrollPage
from kcluster.tui.view import next_in_cycle
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import EMPTY, Line, clean

if TYPE_CHECKING:
    from kcluster.tui.records.decoding import RecordRowDecoder

READ_MS: Final = 10_000

SHOWN_BYTES: Final = 64 << 10
"""The page shows at most this many bytes of a value."""

CLIPBOARD_BYTES: Final = 74_000
"""Some terminals ignore larger texts for the clipboard."""

CLIPBOARD_MAX: Final = 1 << 20
"""Larger texts are not sent to the terminal, which would be busy with them."""

INDENT = 11

STATES: Final = {
    "open": "its transaction is open: consumers with read_committed wait for its end",
    "aborted": "its transaction was aborted: consumers with read_committed do not get it",
}


class RecordPage(ScrollPage):
    name = "Record"
    keys = (
        KeyBinding("right", "step(1)", "← →", "record", "show the previous or the next record"),
        KeyBinding("left", "step(-1)", "", "", ""),
        FORMAT,
        COPY,
    )

    def __init__(
        self,
        host: PageHost,
        topic: str,
        row: RecordRow,
        form: str,
        step: Callable[[int], RecordRow | None],
    ) -> None:
        """Show the record `row`. `step(n)` returns the record that is n rows below it in the
        list."""
        super().__init__(host)
        self._topic = topic
        self._step = step
        self._format = form
        self._decode = make_schema_decoder(host)
        self._rows: list[Line] = []
        self._width = 0
        self._show_record(row)

    def _show_record(self, row: RecordRow) -> None:
        self._record_row = row
        self._width = 0
        self._first = 0
        if row.is_cut or row.problem:
            fetch_full_record(self.host, self._topic, row, self._decode, self._apply_full_record)

    def _apply_full_record(self, whole: RecordRow) -> None:
        if (
            whole.offset == self._record_row.offset
            and whole.partition == self._record_row.partition
        ):
            self._record_row = whole
            self._width = 0

    def on_step(self, by: int) -> None:
        if (row := self._step(by)) is not None:
            self._show_record(row)

    def title(self) -> str:
        return (
            f"{clean(self._topic)}-{self._record_row.partition}, offset {self._record_row.offset}"
        )

    def selected_partition(self) -> PartitionStatus | None:
        return self.view.partition(self._topic, self._record_row.partition)

    def content_lines(self, width: int) -> list[Line]:
        if width != self._width:
            self._rows = list(self._record_lines(width))
            self._width = width
        return self._rows

    def _record_lines(self, width: int) -> Iterator[Line]:
        row = self._record_row
        record = self._record_row.record
        at_ms = record.timestamp
        time = "none" if at_ms < 0 else f"{figures.format_day(at_ms)} {figures.clock(at_ms)}"
        yield _labelled_line("time", f"{time}   ({at_ms} ms)")
        yield _labelled_line("size", f"{row.size:,} bytes in key, value and headers")
        by = f" by producer {row.producer_id}" if row.producer_id >= 0 else ""
        yield _labelled_line("written", f"in leader epoch {row.epoch}{by}")
        if row.state in STATES:
            yield _labelled_line("state", STATES[row.state], "warn")
        if row.state == MARKER:
            yield _labelled_line("marker", marker_text(row))
            return
        if row.schemas:
            yield _labelled_line("schema", "; ".join(row.schemas))
        room = max(20, width - INDENT - 1)
        if row.problem:
            yield from _labelled_lines("schema", format_lines(row.problem.encode(), TEXT, room))
        key, value = key_and_value(row, self._format)
        yield from _labelled_lines("key", format_lines(key, self._format, room, is_cut=row.is_cut))
        for name, text in record.headers:
            lines = format_lines(text, self._format, room, is_cut=row.is_cut)
            yield from _labelled_lines("header", lines, f"{clean(name)} = ")
        yield EMPTY
        shown_bytes = value[:SHOWN_BYTES] if value is not None else None
        kind = " (a tombstone: compaction deletes the records with this key)"
        is_cut = row.is_cut or shown_bytes != value
        rows = list(format_lines(shown_bytes, self._format, room, is_cut=is_cut))
        yield from _labelled_lines("value", rows if value is not None else [rows[0] + kind])
        size = row.value_size if value is record.value else len(value or b"")
        if size > SHOWN_BYTES:
            rest = figures.size(size - SHOWN_BYTES)
            yield ((f"{' ' * INDENT}… and {rest} more; y copies all", "warn"),)

    def on_format(self) -> None:
        self._format = next_in_cycle(FORMATS, self._format)
        self._width = 0
        self.view.show_note(f"contents are shown as {FORMAT_NAMES[self._format]}")

    def on_copy(self) -> None:
        copy_record(self.host, self._topic, self._record_row)


def _labelled_line(name: str, text: str, style: str = "") -> Line:
    return ((f" {name:<{INDENT - 1}}", "label"), (text, style))


def _labelled_lines(name: str, texts: Iterable[str], before: str = "") -> Iterator[Line]:
    for place, text in enumerate(texts):
        yield _labelled_line("" if place else name, ("" if place else before) + text)


# --- whole records --------------------------------------------------------------------------


def make_schema_decoder(host: PageHost) -> RecordRowDecoder | None:
    """Return the decoder for a page, or None if there is no schema registry."""
    if host.view.registry is None:
        return None
    from kcluster.tui.records.decoding import RecordRowDecoder  # noqa: PLC0415 - only needed with a registry

    return RecordRowDecoder(host.view.registry)


def fetch_full_record(
    host: PageHost,
    topic: str,
    row: RecordRow,
    decode: Decode | None,
    then: Callable[[RecordRow], object],
) -> None:
    """Fetch a record again whose contents were truncated, and pass the complete record to
    `then`."""
    partition = host.view.partition(topic, row.partition)
    if partition is None:
        host.view.show_note("the topic was deleted", "warn")
        return
    fetch_range = FetchRange(
        partition=row.partition,
        leader=partition.leader,
        offset=row.offset,
        until=row.offset + 1,
        stable=0,
        limit=1,
    )

    def read_record() -> RecordRow | None:
        with host.view.admin() as admin:
            reading = read_ranges(topic, [fetch_range], is_whole=True, decode=decode)
            [part] = admin.do(reading, READ_MS)
        return part.rows[0] if part.rows else None

    def on_record(whole_row: RecordRow | None) -> None:
        if whole_row is None:
            host.view.show_note("the record cannot be read any more", "warn")
        else:
            whole_row.state = row.state
            then(whole_row)

    host.run_in_thread(read_record, on_record)


def copy_record(host: PageHost, topic: str, row: RecordRow) -> None:
    """Put a record into the clipboard, as `kcluster consume -o jsonl` prints it."""
    if row.is_cut:
        fetch_full_record(
            host, topic, row, make_schema_decoder(host), partial(copy_record, host, topic)
        )
        return
    tp = TopicPartition(topic, row.partition)
    text = format_json_line(ConsumerRecord(tp, row.record), row.decoded).decode().rstrip("\n")
    if len(text) > CLIPBOARD_MAX:
        command = (
            f"kcluster consume {topic} -p {tp.partition} --from {row.offset} -n 1 -o jsonl"
            " --isolation-level read_uncommitted"  # The page also shows aborted records.
        )
        note = f"too large for the clipboard; try: {runnable(command)}"
        host.view.show_note(note, "warn")
        return
    host.copy_to_clipboard(text)
    note = f"copied as JSON, if the terminal allows it: {tp}, offset {row.offset}"
    if len(text) > CLIPBOARD_BYTES:
        note += f"; it has {figures.size(len(text))}, and some terminals ignore so much"
    host.view.show_note(note, "good")
