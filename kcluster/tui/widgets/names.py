"""Shortens names so that they keep the parts in which they differ from similar names.

com.example.shop.orders.created      com.…created
com.example.shop.orders.cancelled    co…cancelled
"""

from __future__ import annotations

import bisect
import functools
import re
import sys
from collections.abc import Iterable

from kcluster.tui.widgets.lines import clean, shorten, width_of

CACHED_MAX = 256
"""The number of shortened names that are kept for the next frame."""

_WORD = re.compile(r"[^\W_]+")


class Names:
    """A set of names, such as all topics. `shorten(name, width)` keeps them apart."""

    def __init__(self) -> None:
        self._names: set[str] = set()
        self._sorted: list[str] = []
        self.shorten = functools.lru_cache(CACHED_MAX)(self._shorten)

    def update(self, names: Iterable[str]) -> None:
        """Replace the names."""
        new_names = set(names)
        if new_names != self._names:
            self._names = new_names
            self._sorted = sorted(new_names)
            self.shorten.cache_clear()

    def shorten_partition(self, topic: str, partition: int, width: int) -> str:
        """Return the name of a partition in at most `width` cells. Only its topic is shortened."""
        number = f"-{partition}"
        return self.shorten(topic, width - len(number)) + number

    def _shorten(self, name: str, width: int) -> str:
        """Return the name in at most `width` cells, safe to draw.

        The characters in which it differs from the others are kept first. The rest of the room goes
        to the words around them, and then to the beginning of the name."""
        text = clean(name)
        if width_of(text) <= width:
            return text
        forks = [min(fork, len(text) - 1) for fork in self._forks(name)]
        words = [range(*match.span()) for match in _WORD.finditer(text)]
        in_words = [index for fork in forks for word in words if fork in word for index in word]
        kept: set[int] = set()
        for index in [*forks, *in_words, *range(min(width, len(text)))]:
            if width_of(_with_gaps(text, kept | {index})) <= width:
                kept.add(index)
        return shorten(_with_gaps(text, kept), width)

    def _forks(self, name: str) -> list[int]:
        """Return each index at which `name` first differs from another name, the highest first. It
        differs at its end from a name that continues it."""
        counts = [self._count_with_prefix(name[:length]) for length in range(len(name) + 1)]
        counts.append(1)
        return [at for at in reversed(range(len(name) + 1)) if counts[at] > counts[at + 1]]

    def _count_with_prefix(self, prefix: str) -> int:
        end = bisect.bisect_left(self._sorted, prefix + chr(sys.maxunicode))
        return end - bisect.bisect_left(self._sorted, prefix)


def _with_gaps(text: str, kept: set[int]) -> str:
    """Return the characters at these indexes, with an ellipsis for each gap."""
    parts = []
    next_index = 0
    for index in sorted(kept):
        parts.append(text[index] if index == next_index else f"…{text[index]}")
        next_index = index + 1
    return "".join(parts) + ("…" if next_index < len(text) else "")
