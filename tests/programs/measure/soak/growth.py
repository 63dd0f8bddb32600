"""Which figures grew between the first rounds and the last.

The median of the first third of the rounds is compared with the median of the last third, so that
one unusual round decides nothing. Of times the shortest one counts instead, because other
programs on the machine can only make a round longer. A figure may rise by its allowance: a share of
where it began, and a fixed amount. If there are enough rounds, a leak of a fixed size a round
exceeds every allowance.
"""

from __future__ import annotations

import statistics
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

Sample = dict[str, dict[str, float]]
"""Figures of one round: by process or directory, then by measure."""


@dataclass(frozen=True, slots=True)
class Allowance:
    share: float
    fixed: float
    unit: str = ""
    typical: Callable[[Iterable[float]], float] = statistics.median
    """The function that sums up the values of several rounds."""


ALLOWANCES: Final = {
    "processes": Allowance(0, 0.5),
    "memory": Allowance(0.1, 4, "MiB"),
    "descriptors": Allowance(0.1, 8),
    "threads": Allowance(0, 1),
    "files": Allowance(0.1, 20),
    "disk": Allowance(0.1, 8, "MiB"),
    "time": Allowance(0.3, 1, "s", min),
}
"""By measure, in the order of the table's columns."""


@dataclass(frozen=True, slots=True)
class Figure:
    """One measure of one process or directory, at the start and at the end."""

    place: str
    measure: str
    start: float
    end: float

    @property
    def limit(self) -> float:
        """The highest `end` that is no growth."""
        allowance = ALLOWANCES[self.measure]
        return self.start * (1 + allowance.share) + allowance.fixed

    @property
    def has_grown(self) -> bool:
        return self.end > self.limit


def compare(samples: Sequence[Sample]) -> list[Figure]:
    """What is missing in a round counts as 0 there: a process that is left over has grown."""
    third = max(1, len(samples) // 3)
    first = samples[:third]
    last = samples[-third:]
    names = dict.fromkeys(
        (place, measure) for sample in samples for place in sample for measure in sample[place]
    )

    def typical(some: Sequence[Sample], place: str, measure: str) -> float:
        figures = [sample.get(place, {}).get(measure, 0) for sample in some]
        return ALLOWANCES[measure].typical(figures)

    return [
        Figure(place, measure, typical(first, place, measure), typical(last, place, measure))
        for place, measure in names
    ]


def table(figures: Sequence[Figure]) -> str:
    """A row for each process and directory, from start to end; `!` marks what has grown."""
    shown = [figure for figure in figures if figure.start or figure.end]
    measures = [name for name in ALLOWANCES if any(figure.measure == name for figure in shown)]
    cells = {(figure.place, figure.measure): cell(figure) for figure in shown}
    rows = [["", *(f"{name} {ALLOWANCES[name].unit}".strip() for name in measures)]]
    for place in dict.fromkeys(figure.place for figure in shown):
        rows.append([place, *(cells.get((place, measure), "") for measure in measures)])
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join(
        "  ".join(text.ljust(width) for text, width in zip(row, widths, strict=True)).rstrip()
        for row in rows
    )


def cell(figure: Figure) -> str:
    digits = 1 if ALLOWANCES[figure.measure].unit else 0
    grown = " !" if figure.has_grown else ""
    return f"{figure.start:.{digits}f} -> {figure.end:.{digits}f}{grown}"
