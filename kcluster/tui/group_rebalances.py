"""Why a group has rebalanced, as `kcluster why group:NAME` says it, for the screen."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from kcluster.command_hints import quoted, typed
from kcluster.model import OFFSETS_TOPIC, counted
from kcluster.observe.local_time import clock
from kcluster.observe.rebalances import GroupHistory, Said, explain_group, is_about, lines_of
from kcluster.observe.returns import returned_lines
from kcluster.processes.journal import read_events
from kcluster.tui.lines import Line, clean
from kcluster.tui.partition_files import READING_SHARE
from kcluster.tui.partition_why import wrapped
from kcluster.wire.events import ClusterEvent

ENTRIES_MAX = 100
"""The page has at most this many rebalances, the newest ones."""

STYLES = {"head": "label", "late": "bad", "move": "", "step": "", "summary": "warn"}
"""The style of each kind of line."""


class GroupJournal:
    """Reads the journal again when the screen has seen a new event that may concern the group."""

    def __init__(self, group: str) -> None:
        self._group = group
        self._history: GroupHistory | None = None
        self._read_to = 0
        """The sequence number of the last event that was read."""
        self._read_again_s = 0.0

    def find(self, directory: Path, recent: Iterable[ClusterEvent]) -> GroupHistory:
        began_s = time.monotonic()
        if self._history is None or (
            began_s >= self._read_again_s and any(map(self._is_new, recent))
        ):
            events = list(read_events(directory))
            self._read_to = events[-1].seq if events else 0
            self._history = explain_group(events, self._group, clock)
            ended_s = time.monotonic()
            self._read_again_s = ended_s + READING_SHARE * (ended_s - began_s)
        return self._history

    def _is_new(self, event: ClusterEvent) -> bool:
        is_election = event.type == "election" and event.topic == OFFSETS_TOPIC
        return event.seq > self._read_to and (is_election or is_about(event, self._group))


def history_rows(history: GroupHistory, width: int) -> list[Line]:
    """The rebalances with their details, the newest first. Before them come the records that a
    share group has not accepted."""
    newest = history.entries[-ENTRIES_MAX:]
    said = [Said(*line) for line in returned_lines(history.returned)]
    said += [line for entry in reversed(newest) for line in lines_of(entry)]
    rows = [row for line in said for row in _rows(line, width)]
    note = ""
    if earlier := len(history.entries) - len(newest):
        command = typed(f"kcluster why {quoted(f'group:{history.group}')}")
        note = f"{counted(earlier, 'earlier change')}: {command}"
    elif not history.is_whole:
        note = f"the stored events begin at {clock(history.journal_begins_ms)}"
    if note:
        rows += [((f" {text}", "dim"),) for text in wrapped(clean(note), width - 1)]
    return rows


def event_rows(events: Sequence[ClusterEvent], width: int) -> list[Line]:
    """The texts of events with their times, the newest first."""
    newest = reversed(events[-ENTRIES_MAX:])
    return [row for each in newest for row in _rows(Said(each.at_ms, "head", each.text), width)]


def _rows(said: Said, width: int) -> Iterator[Line]:
    at = f" {'' if said.at_ms is None else clock(said.at_ms):12}  "
    indent = "" if said.kind == "head" else "  "
    for text in wrapped(clean(said.text), width - len(at) - len(indent)):
        yield (at, "dim"), (indent + text, STYLES[said.kind])
        at = " " * len(at)
