"""Decides whether a reference without any result can be trusted.

A filter may rightly write nothing for a part of the input. But if the program has failed silently
in a reference, each trial that is compared with it seems to have results too many.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kcluster.basics.wording import pluralize
from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.expected_output import ExpectedOutput
from kcluster.tools.trials.program_checks.history import History, ResultsRead
from kcluster.tools.trials.program_checks.options import Line
from kcluster.tools.trials.program_checks.results import STATE, ResultRecord, Results


def is_empty(reference: History) -> bool:
    """Whether a run has left no result. What a database had before any input is no result."""
    results = {
        name: rows
        for name, rows in reference.results.items()
        if not reference.is_table_unchanged(name)
    }
    state = results.pop(STATE, [])
    is_state_unchanged = _sorted_values(state) == _sorted_values(reference.initial_state)
    return is_state_unchanged and not any(results.values())


def raise_if_contradicted(
    empty: History, references: Sequence[History], outputs: Sequence[ExpectedOutput]
) -> None:
    """Raise Unhealthy if another reference shows that the input of an empty one has results.

    In a topic or an HTTP sink, the results of a part of that input are enough. In a database they
    are not, because the rest of the input may delete them."""
    lines = set(empty.lines_given())
    lasting_outputs = [output.name for output in outputs if not output.is_in_database]
    for other in references:
        if other.question:
            continue
        has_same_input = set(other.lines_given()) == lines and not is_empty(other)
        has_lasting_results = any(
            part <= lines and any(map(results.get, lasting_outputs))
            for part, results in _readings_with_input(other)
        )
        if has_same_input or has_lasting_results:
            raise contradiction_error(empty)


def contradiction_error(empty: History) -> Unhealthy:
    """Return the error for a reference that was empty twice, although its input has results."""
    records = pluralize(len(empty.lines_given()), "record")
    return Unhealthy(
        "the program has results in some runs without a fault, and none in others",
        f"it wrote nothing for {records} in two runs, although they had results in another run",
        "--settle 30s if results come late, or --reset COMMAND if the program remembers records"
        " from one run to the next",
    )


def _readings_with_input(reference: History) -> Iterator[tuple[set[Line], Results]]:
    """Yield each reading of the results, after the input that the program had been given."""
    for event in reference.events_of(ResultsRead):
        yield set(reference.lines_given(before=event)), event.results
    yield set(reference.lines_given()), reference.results


def _sorted_values(rows: Sequence[ResultRecord]) -> list[str]:
    return sorted(row.value or "" for row in rows)
