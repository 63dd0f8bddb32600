"""The characters of graphs, frames and states: Unicode, or plain ASCII for `--ascii`."""

from __future__ import annotations

import re
from dataclasses import dataclass

from rich.cells import cell_len


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class Symbols:
    blocks: str
    """The characters for the heights of a bar, from the lowest to the full height."""
    active: str
    """The character that fills the active segment in the bar of a log."""
    segment_end: str
    """The character that ends a closed segment in the bar of a log. It leaves a gap to the next
    segment."""
    none: str
    """The character for deleted segments, and for seconds in which a process did not run."""
    corners: str
    """The corners of a frame: top left, top right, bottom left, bottom right."""
    across: str
    down: str
    up: str
    """The symbol of a running process."""
    ended: str
    """The symbol of a killed or failed process, and of errors."""
    warns: str
    pauses: str
    starts: str
    more: str
    """Stands for text that was cut off."""
    cursor: str

    fill: str
    """The filled part of a horizontal bar."""
    rest: str
    """The empty part of a horizontal bar."""


UNICODE = Symbols(
    blocks="▁▂▃▄▅▆▇█",
    active="▆",
    segment_end="▖",
    none="·",
    corners="╭╮╰╯",
    across="─",
    down="│",
    up="●",
    ended="✗",
    warns="▲",
    pauses="‖",
    starts="○",
    more="…",
    cursor="▸",
    fill="▄",
    rest="▁",
)
"""No character of a horizontal bar is as high as its cell, so the bars of two lines never touch."""

ASCII = Symbols(
    blocks="_.:-=+*#",
    active="=",
    segment_end="|",
    none="~",
    corners="++++",
    across="-",
    down="|",
    up="o",
    ended="X",
    warns="!",
    pauses="=",
    starts=".",
    more="~",
    cursor=">",
    fill="#",
    rest=".",
)


def bar_character(heights: str, share: float) -> str:
    """Return the character of `heights` for a share between 0 and 1. The lowest bar also stands for
    0."""
    last = len(heights) - 1
    nearest = int(share * last + 0.5)
    return heights[min(last, max(0, nearest))]


ASCII_BY_SYMBOL = str.maketrans(
    {"→": ">", "←": "<", "…": "~", "↑": "^", "↓": "v", "✓": "v", "●": "o", "✗": "X"}
)


def to_ascii(text: str) -> str:
    """Convert the text to ASCII without changing its width. Characters without a substitute become
    question marks."""
    if text.isascii():
        return text
    text = text.translate(ASCII_BY_SYMBOL)
    return re.sub(r"[^\0-\x7f]+", lambda match: "?" * cell_len(match[0]), text)
