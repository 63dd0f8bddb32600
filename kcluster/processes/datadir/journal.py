"""The journal of events: lines of JSON in files of limited size.

    events.jsonl              new events are appended here; when it is full, it replaces
    events.1.jsonl            which has the events before
    process-events.jsonl      a second copy of the events of LASTING_TYPES, and
    process-events.1.jsonl    its older part

One crash in a cluster with thousands of partitions fills the first two files with events about
partitions. The other two then still say which processes have ended, and why.

The files are not synced, because nothing depends on them. A line that a crash has cut short is
skipped when the journal is read.
"""

from __future__ import annotations

import contextlib
import itertools
import os
from collections import deque
from collections.abc import Iterator, Sequence
from pathlib import Path

import msgspec

from kcluster.wire.bus.events import (
    LASTING_TYPES,
    ClusterEvent,
    from_journal_line,
    to_journal_line,
)
from kcluster.world.rotating_file import RotatingFile

FILES = ("events.1.jsonl", "events.jsonl")
"""The file names of the journal, the older one first."""

FILE_BYTES = 8 << 20

LASTING_FILES = ("process-events.1.jsonl", "process-events.jsonl")
LASTING_FILE_BYTES = 1 << 20

TAIL_BYTES = 256 << 10
"""How many bytes at the end of a file are searched for the last events. This is more than any line
has."""


class Journal:
    """Appends cluster events to the journal files.

    Use `read_events` or `last_events` to read them."""

    def __init__(self, directory: Path, first_id: int, *, file_bytes: int = FILE_BYTES) -> None:
        """Open the journal files in `directory` for appending.

        `first_id` is the number at which the broker ids of the cluster begin."""
        self._first_id = first_id
        self.next_seq = 1 + max((event.seq for event in last_events(directory, 1)), default=0)
        self._all = _open_rotating(directory, FILES, file_bytes)
        lasting_bytes = min(file_bytes, LASTING_FILE_BYTES)
        self._lasting = _open_rotating(directory, LASTING_FILES, lasting_bytes)

    def append(self, events: Sequence[ClusterEvent]) -> None:
        self._all.append(b"".join(to_journal_line(event, self._first_id) for event in events))
        for event in events:
            if event.type in LASTING_TYPES:
                self._lasting.append(to_journal_line(event, self._first_id))

    def close(self) -> None:
        self._all.close()
        self._lasting.close()


def _open_rotating(directory: Path, names: tuple[str, str], max_bytes: int) -> RotatingFile:
    older, current = names
    return RotatingFile(directory / current, directory / older, max_bytes)


def last_events(directory: Path, count: int) -> list[ClusterEvent]:
    """At most `count` events from the end of the journal, oldest first.

    Reads only the ends of the files, so that a start is fast."""
    events: deque[ClusterEvent] = deque()
    for name in reversed(FILES):
        try:
            with (directory / name).open("rb") as file:
                start = max(0, file.seek(0, os.SEEK_END) - TAIL_BYTES)
                file.seek(start)
                lines = file.read().splitlines()
        except FileNotFoundError:
            continue
        for line in reversed(lines):
            if len(events) == count:
                break
            with contextlib.suppress(msgspec.DecodeError):
                events.appendleft(from_journal_line(line))
        if events and (start or len(events) == count):
            break  # events of the older file would leave a gap
    return list(events)


def read_events(directory: Path) -> Iterator[ClusterEvent]:
    """Yield all events in the journal, oldest first.

    For the oldest period, only the events of LASTING_TYPES may be left: see
    `first_event_after_gap`."""
    recent = _read_event_files(directory, FILES)
    first = next(recent, None)
    if first is not None:
        lasting = _read_event_files(directory, LASTING_FILES)
        yield from itertools.takewhile(lambda event: event.seq < first.seq, lasting)
        yield first
        yield from recent


def groups_in_journal(directory: Path) -> set[str]:
    """Return the ids of the groups that appear in the journal.

    Only events about groups are decoded."""
    events = _read_event_files(directory, FILES, b'"type":"group"')
    groups = (event.fields.get("group") for event in events)
    return {name for name in groups if isinstance(name, str)}


def _read_event_files(
    directory: Path, names: Sequence[str], containing: bytes = b""
) -> Iterator[ClusterEvent]:
    for name in names:
        with contextlib.suppress(FileNotFoundError), (directory / name).open("rb") as file:
            for line in file:
                try:
                    if containing in line:
                        yield from_journal_line(line)
                except msgspec.DecodeError:
                    continue
