"""Combines the responses to the parts of one request into one response.

A request may name several groups, each of which gets a response in a turn of its own.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kcluster.core.turn import Turn


class CombinedResponse[T]:
    def __init__(
        self, turn: Turn, count: int, on_complete: Callable[[Turn, list[T]], None]
    ) -> None:
        """Collect the responses to `count` parts. `on_complete` is called once with all `count`
        responses, in the order of the parts, as soon as the last one is known. When `count` is 0,
        it is called at once."""
        self._responses: list[Any] = [None] * count
        self._missing = count
        self._then = on_complete
        if not count:
            on_complete(turn, [])

    def part_callback(self, index: int) -> Callable[[Turn, T], None]:
        """The function that takes the response to part `index`. It must be called exactly once."""

        def set_part_result(turn: Turn, value: T) -> None:
            self._responses[index] = value
            self._missing -= 1
            if not self._missing:
                self._then(turn, self._responses)

        return set_part_result
