"""Draws the readers without a group, which the page of groups shows below its list."""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.basics.wording import short_duration
from kcluster.observe.readers import TITLE, Reader
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import Line, Row, clean, draw_box, left, right, width_of
from kcluster.tui.widgets.symbols import Symbols

STATE = 13
"""The width of the column for the state."""
PARTITIONS = 6
"""The width of the column for the partitions."""
LAG = 8
"""The width of the column for the lag."""
IDLE = 6
"""The width of the column for the idle time."""

FRAME_LINES = 3
"""The lines of the box that are not rows: its borders and the column names."""


def readers_box(
    readers: Sequence[Reader], width: int, height_max: int, symbols: Symbols
) -> list[Line]:
    """Draw a box with as many readers as fit. Readers with an unknown or large lag come first."""
    if not readers or height_max <= FRAME_LINES:
        return []
    ordered = sorted(readers, key=lambda reader: (reader.lag is not None, -(reader.lag or 0)))
    shown_readers = ordered[: height_max - FRAME_LINES]
    room = width - 5 - STATE - PARTITIONS - LAG - IDLE
    longest_name = max(
        width_of(clean(text)) for text in ["READER", *(r.name for r in shown_readers)]
    )
    longest_topic = max(width_of(text) for text in ["TOPIC", *(r.topic for r in shown_readers)])
    room_for_topic = max(room // 3, room - longest_name - 2)
    topic_width = min(longest_topic + 2, room_for_topic)
    name_width = min(longest_name + 2, room - topic_width)

    def line(name: str, topic: str, state: str, partitions: str, lag: str, idle: str) -> Row:
        row = Row().add("  " + left(name, name_width - 1) + " ")
        row.add(left(topic, topic_width - 1) + " ").add(left(state, STATE))
        return row.add(right(partitions, PARTITIONS)).add(right(lag, LAG)).add(right(idle, IDLE))

    lines = [line("READER", "TOPIC", "STATE", "PARTS", "LAG", "IDLE").line(base="dim")]
    for reader in shown_readers:
        row = line(
            name=clean(reader.name) or figures.NONE,
            topic=reader.topic,
            state=reader.state,
            partitions=reader.partitions_text,
            lag="unknown" if reader.lag is None else figures.short_count(reader.lag),
            idle=short_duration(reader.idle_ms),
        )
        lines.append(row.line(base="" if reader.is_connected else "warn"))
    hidden = len(readers) - len(shown_readers)
    hint = f"{hidden} more in kcluster clients" if hidden else ""
    return draw_box(TITLE, lines, width, len(shown_readers) + FRAME_LINES, symbols, hint=hint)
