"""The list of topics, with details of the one under the cursor. Enter shows its records."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from kcluster.basics.wording import pluralize, short_duration
from kcluster.config.topics import TOPIC_SETTINGS
from kcluster.errors import KclusterError
from kcluster.tui import keys
from kcluster.tui.keys import KeyBinding
from kcluster.tui.list_page import ListPage
from kcluster.tui.page import PageHost
from kcluster.tui.page_sources import PageConnections
from kcluster.tui.pages.schemas import SchemasPage, subjects_of
from kcluster.tui.topics import actions
from kcluster.tui.topics.figures import (
    RETENTION,
    TopicFigures,
    leader_or_longest_replica,
    topic_figures,
)
from kcluster.tui.view import next_in_cycle
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import Line, Row, clean, draw_box, left, right, width_of

DEFAULTS_MS = 5_000
"""Timeout of the request for the settings that topics take from the brokers."""
EXTERNAL_DEFAULTS_S = 60.0
"""How often an external cluster is asked for the broker defaults of topic settings."""

DETAILS_FROM = 18
"""The minimum page height at which the details of the selected topic are shown."""

NAME_MIN = 16
NAME_USUAL = 40


class Column(NamedTuple):
    name: str
    width: int
    figure: str = ""
    """The field of `TopicFigures` that the column shows. It is set only if an external cluster may
    not report that value."""


COLUMNS = (
    Column("PARTS", 6), Column("REPL", 5), Column("REC/S", 7),
    Column("BYTES/S", 8, "bytes_per_s"), Column("RECORDS", 8), Column("SIZE", 6, "size"),
)  # fmt: skip
"""The columns with numbers, between the name and the retention."""
RETENTION_WIDTH = 11
"""The width of the column for the retention."""
SETTINGS_MIN = 20
"""The smallest width of the last column, which narrow screens do not have."""

COLUMNS_MAX = 4
"""The number of columns for partitions in the details."""

ORDERS: dict[str, Callable[[TopicFigures], Any]] = {
    "name": lambda topic: topic.name,
    "records/s": lambda topic: -(topic.records_per_s or 0),
    "size": lambda topic: -(topic.size or 0),
}
"""The sort key of each order of the rows."""


class Topics(ListPage[TopicFigures]):
    name = "Topics"
    keys = (
        KeyBinding("a", "create", "a", "create", "create a topic", breaks=True),
        KeyBinding("w", "write", "w", "write", "write a record to the topic", breaks=True),
        KeyBinding(
            "m",
            "change",
            "m",
            "change",
            "change the partitions and settings of the topic",
            breaks=True,
        ),
        KeyBinding(
            "t", "trim", "t", "trim", "delete the records before an offset or a time", breaks=True
        ),
        KeyBinding("d", "delete", "d", "delete", "delete the topic", breaks=True),
        KeyBinding(
            "x",
            "clean_up",
            "x",
            "clean up",
            "apply the retention and compaction of the topic now",
            breaks=True,
            only="local",
        ),
        KeyBinding("i", "schemas", "i", "schemas", "show the latest schemas of the topic"),
        keys.FILTER,
        keys.ORDER._replace(brief=""),
    )
    hint = "/ filter   enter: records   esc back"
    nothing = "no topics yet"
    how_to_fill = "a creates one"
    every_s = 5.0

    def __init__(self, host: PageHost) -> None:
        super().__init__(host)
        self.order = "name"
        self._figures: list[TopicFigures] = []
        self._found_at = (0, 0, 0)
        self._longest = 0
        """The width of the longest name."""
        self._columns: Sequence[Column] = COLUMNS
        self._defaults: Mapping[str, str] = {
            name: TOPIC_SETTINGS[name].default or "" for name in RETENTION
        }
        if self.view.is_external:
            self._defaults = {}
            self.every_s = EXTERNAL_DEFAULTS_S
            self.nothing = "no topics that this user may see"
            self.how_to_fill = ""
        self._connections = PageConnections(self.view, DEFAULTS_MS)
        self._subjects: frozenset[str] = frozenset()
        self._is_fetching_subjects = False

    # --- data -----------------------------------------------------------------------------

    def on_cluster_update(self) -> None:
        """Recompute the statistics of the topics, at most once a second unless the number of
        partitions or settings has changed."""
        snapshot = self.view.snapshot
        if snapshot is None:
            return
        now = len(snapshot.partitions), len(snapshot.topic_settings), self.view.past[-1].at_ms
        if now != self._found_at:
            self._found_at = now
            self._figures = topic_figures(snapshot, self.view.past)
            self._longest = max((width_of(topic.name) for topic in self._figures), default=0)
            self._sort()
            if snapshot.external is not None:
                self._columns = [column for column in COLUMNS if self._has_column_values(column)]

    def _has_column_values(self, column: Column) -> bool:
        values = (getattr(topic, column.figure) for topic in self._figures)
        return not column.figure or any(value is not None for value in values)

    def watched_partitions(self) -> list[tuple[str, int]]:
        return [(p.topic, p.partition) for topic in self.visible_rows() for p in topic.partitions]

    def _sort(self) -> None:
        self._figures.sort(key=lambda topic: (topic.is_internal, ORDERS[self.order](topic)))

    def _fetch_subjects(self) -> None:
        """Fetch the subjects.

        The request has a thread of its own, because a registry may be slow.
        """
        assert self.view.registry is not None
        with suppress(KclusterError, OSError):  # The page of the schemas says what has failed.
            self._subjects = frozenset(self.view.registry.subjects())
        self._is_fetching_subjects = False

    def fetch(self) -> Mapping[str, str]:
        """Fetch the broker defaults of topic settings. For each retention setting, this describes
        one topic that does not override it."""
        if self.view.registry is not None and not self._is_fetching_subjects:
            self._is_fetching_subjects = True
            self.host.run_in_thread(self._fetch_subjects, lambda _: None)
        snapshot = self.view.snapshot
        if snapshot is None or self._are_settings_refused:
            return {}
        topic_settings = snapshot.topic_settings
        topics = {
            next(
                (
                    p.topic
                    for p in snapshot.partitions
                    if name not in topic_settings.get(p.topic, ())
                ),
                "",
            )
            for name in RETENTION
        } - {""}
        return {
            config.name: config.value
            for topic in topics
            for config in self._connections.admin().configs(topic)
            if config.value and config.source != "topic"
        }

    @property
    def _are_settings_refused(self) -> bool:
        """Whether an external cluster did not report the settings, so that a topic may have
        settings that the snapshot lacks."""
        external = self.view.external_status
        return external is not None and "settings" in external.unknown

    def apply_fetched(self, fetched: Mapping[str, str]) -> None:
        self._defaults = {**self._defaults, **fetched}

    def show_fetch_error(self, problem: str) -> None:
        """Ignore the error and keep the previous defaults. The rest of the page does not depend on
        them."""

    def close_connections(self) -> None:
        self._connections.close()

    # --- rows -----------------------------------------------------------------------------

    def rows(self) -> Sequence[TopicFigures]:
        return self._figures

    def key_of(self, topic: TopicFigures) -> str:
        return topic.name

    def filter_text_of(self, topic: TopicFigures) -> str:
        return topic.name

    @property
    def _has_settings(self) -> bool:
        snapshot = self.view.snapshot
        return bool(self._defaults or (snapshot is not None and snapshot.topic_settings))

    def _may_have_fewer_records(self, topic: TopicFigures) -> bool:
        """Return whether compaction may have removed some records that `topic.records` counts."""
        settings = {**self._defaults, **topic.settings}
        return bool(topic.records) and "compact" in settings.get("cleanup.policy", "")

    def _name_width(self, width: int) -> int:
        """Return the width of the name column. A long name takes space from the last column."""
        rest = width - sum(column.width for column in self._columns)
        rest -= RETENTION_WIDTH if self._has_settings else 0
        usual = min(NAME_USUAL, rest if rest < NAME_USUAL else rest - SETTINGS_MIN)
        width_for_longest = min(self._longest, rest)
        return max(NAME_MIN, usual, width_for_longest)

    def header_line(self, width: int) -> Line:
        row = Row().add(left("TOPIC", self._name_width(width)), "dim")
        for column in self._columns:
            row.add(right(column.name, column.width), "dim")
        if not self._has_settings:
            return row.line()
        row.add("  " + left("RETENTION", RETENTION_WIDTH - 2), "dim")
        if width - row.width >= SETTINGS_MIN:
            row.add("  OTHER SETTINGS", "dim")
        return row.line()

    def row_line(self, topic: TopicFigures, width: int) -> Line:
        style = "dim" if topic.is_internal else ""
        line = Row().add(left(clean(topic.name), self._name_width(width)), style)
        in_sync = min((len(p.isr) for p in topic.partitions), default=0)
        if any(p.is_offline for p in topic.partitions):
            replicas = f"0/{topic.replication_factor}"
            how = "bad"
        elif any(p.is_under_replicated for p in topic.partitions):
            replicas = f"{in_sync}/{topic.replication_factor}"
            how = "warn"
        else:
            replicas = str(topic.replication_factor)
            how = style
        records = figures.short_count(topic.records)
        if self._may_have_fewer_records(topic):
            records = f"<={records}"
        values = (
            (str(len(topic.partitions)), style),
            (replicas, how),
            (figures.records_rate(topic.records_per_s), style),
            (figures.size(topic.bytes_per_s), style),
            (records, style),
            (figures.size(topic.size), style),
        )
        for column, (text, text_style) in zip(COLUMNS, values, strict=True):
            if column in self._columns:
                line.add(right(text, column.width), text_style)
        if not self._has_settings:
            return line.line()
        retention = format_retention({**self._defaults, **topic.settings})
        line.add(f"  {retention}".ljust(RETENTION_WIDTH), style)
        if width - line.width >= SETTINGS_MIN:
            others = {name: text for name, text in topic.settings.items() if name not in RETENTION}
            line.add("  " + clean(_format_settings(others)), "dim")
        return line.line()

    def lines_below_list(self, width: int, height: int) -> list[Line]:
        """Details of the topic under the cursor."""
        topic = self.selected_row()
        if topic is None or height < DETAILS_FROM:
            return []
        room = height // 3 - 2
        rows: list[Line] = []
        settings_text = (
            _format_settings(topic.settings) if topic.settings else "the brokers' defaults"
        )
        if topic.settings or not self._are_settings_refused:
            rows.append(((" settings  ", "label"), (clean(settings_text), "")))
        if subjects := subjects_of(topic.name, self._subjects):
            rows.append(((" subjects  ", "label"), (clean("  ".join(subjects)), "")))
        has_note = self._may_have_fewer_records(topic)
        if has_note:
            offsets = pluralize(topic.records or 0, "offset")
            note = f"{offsets}, of which compaction may have left far fewer"
            rows.append(((" records   ", "label"), (note, "")))
        rows += partition_rows(topic, width - 2, room - 1 - bool(subjects) - has_note)
        return draw_box(clean(topic.name), rows, width, len(rows) + 2, self.view.symbols)

    # --- keys -----------------------------------------------------------------------------

    def active_keys(self) -> Sequence[KeyBinding]:
        return [key for key in self.keys if key.action != "schemas" or self.view.registry]

    def on_schemas(self) -> None:
        if (topic := self.selected_row()) is not None:
            self.host.open(SchemasPage(self.host, topic.name))

    def open_selected(self) -> None:
        if (topic := self.selected_row()) is not None:
            self.host.open_records(topic.name)

    def on_create(self) -> None:
        def select_topic(name: str) -> None:
            self.cursor = name

        actions.ask_to_create(self.host, select_topic)

    def on_write(self) -> None:
        if (topic := self.selected_row()) is not None:
            actions.ask_to_write(self.host, topic.name)

    def on_change(self) -> None:
        if (topic := self.selected_row()) is not None:
            actions.ask_to_change(self.host, topic, self._defaults)

    def on_trim(self) -> None:
        if (topic := self.selected_row()) is not None:
            actions.ask_to_trim(self.host, topic)

    def on_delete(self) -> None:
        if (topic := self.selected_row()) is not None:
            is_compacted = self._may_have_fewer_records(topic)
            actions.ask_to_delete(self.host, topic, is_compacted=is_compacted)

    def on_clean_up(self) -> None:
        if (topic := self.selected_row()) is not None:
            actions.clean_up_now(self.host, topic)

    def on_order(self) -> None:
        self.order = next_in_cycle(list(ORDERS), self.order)
        self.view.show_note(f"order: {self.order}")
        self._sort()


def _format_settings(settings: Mapping[str, str]) -> str:
    return " ".join(f"{name}={value}" for name, value in sorted(settings.items()))


def format_retention(settings: Mapping[str, str]) -> str:
    """Format how long a topic keeps its records, such as "7d", "7d 1.0G" or "compact"."""
    if any(name not in settings for name in RETENTION):
        return figures.NONE
    policy = settings["cleanup.policy"]
    words = ["compact"] if "compact" in policy else []
    if "delete" in policy:
        age = int(settings["retention.ms"])
        size = int(settings["retention.bytes"])
        words += [short_duration(age, is_exact=True)] if age >= 0 else []
        words += [figures.size(size)] if size >= 0 else []
    return " ".join(words) or "forever"


def partition_rows(topic: TopicFigures, width: int, room: int) -> list[Line]:
    """Draw each partition with its leader, ISR, offsets and size, in as many columns as fit."""
    texts = []
    shown_partitions = topic.partitions[: room * COLUMNS_MAX]
    digits = len(str(shown_partitions[-1].partition))
    for status in shown_partitions:
        log = leader_or_longest_replica(status)
        leader = "none" if status.is_offline else status.leader
        isr = ",".join(map(str, status.isr))
        text = f"{status.partition:>{digits}}: leader {leader}  ISR {isr}"
        if log is not None:
            start = "" if log.log_start is None else log.log_start
            text += f"  offsets {start}..{log.high_watermark}"
            text += "" if log.size is None else f"  {figures.size(log.size)}"
        texts.append(text)
    wide = max(map(width_of, texts)) + 3
    columns_that_fit = max(1, (width - 12) // wide)
    across = min(COLUMNS_MAX, columns_that_fit)
    down = min(room, -(-len(texts) // across))
    count = len(topic.partitions)
    if down * across < count:
        texts[down * across - 1 :] = [f"and {count - down * across + 1} more"]
    rows = []
    for place in range(down):
        row = Row().add(" partition " if not place else " " * 11, "label")
        for text in texts[place::down]:
            row.add(left(text, wide))
        rows.append(row.line())
    return rows
