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
    """Raise Unhealthy if another reference shows that the input of an empty one has results."""
    lines = set(empty.lines_given())
    for other in references:
        if other.question:
            continue
        for other_lines, results in _readings_with_input(other):
            if other_lines <= lines and any(
                _has_lasting_result(output, results, other.initial_state) for output in outputs
            ):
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


def _has_lasting_result(
    output: ExpectedOutput, results: Results, initial_state: list[ResultRecord]
) -> bool:
    """Whether the output has a result that more input does not take away. Later input may delete a
    row of a database, so a row counts only if it is still there after the whole input."""
    found = output.results_in(results)
    if not output.is_in_database:
        return bool(found)

    def identity(row: ResultRecord) -> object:
        has_fixed_field = bool(output.key or output.stable - output.trends.keys())
        return (has_fixed_field and output.row_identity(row)) or output.fingerprint(row)

    new_rows = output.subtract(found, output.results_in({STATE: initial_state}))
    return not set(map(identity, new_rows)).isdisjoint(map(identity, output.results))


def _sorted_values(rows: Sequence[ResultRecord]) -> list[str]:
    return sorted(row.value or "" for row in rows)
