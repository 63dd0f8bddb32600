"""Finds the missing results that a run without faults lacks too, so that no fault has lost them.

They stay in the remainder of their account. So this file can take a verdict away, but give none.
"""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.tools.trials.program_checks.account import Account
from kcluster.tools.trials.program_checks.comparison import has_unexpected_values
from kcluster.tools.trials.program_checks.expected_output import ExpectedOutput
from kcluster.tools.trials.program_checks.history import History
from kcluster.tools.trials.program_checks.profile import whole_references
from kcluster.tools.trials.program_checks.results import ResultRecord, Results


def is_missing_later(
    account: Account, output: ExpectedOutput, same_input: Sequence[History]
) -> bool:
    """Whether the last of the references with the required input lacks all missing results. One
    with new values does not count, because a new time makes it seem to lack every result."""
    first = output.for_part(same_input[0].results)
    last = output.final_results(same_input[-1].results)
    lacked = output.subtract(first.results, last)
    return not output.subtract(account.missing, lacked) and not has_unexpected_values(first, last)


def has_other_keys_later(
    account: Account, output: ExpectedOutput, references: Sequence[History]
) -> bool:
    """Whether a table has other rows in place of the missing ones, as it has without faults at
    another time. A count for each minute is such a table.

    A key with an id or an offset also differs between runs, but its rows are the same. The second
    reference has other ids and offsets, so it has the keys of the others only if they have neither.
    """
    has_others = account.unexplained or any(entry.replaced for entry in account.entries)
    if not (output.database and has_others):
        return False
    first, second, *later = whole_references(references)
    unshifted = [first, *(run for run in references if run.question)]
    # The rows of an account lack the fields that count as ids.
    recorded = {row.value: row for run in references for row in run.results.get(output.name, [])}
    missing = [recorded.get(row.value, row) for row in account.missing]

    def keys_in(results: Results, key: list[str]) -> set[object]:
        return _keys_of(results.get(output.name, []), key)

    is_repeatable = False
    for key in output.database.rules[output.name].table.key_fields:
        usual = keys_in(second.results, key)
        lasting = usual.intersection(*(keys_in(run.results, key) for run in (first, *later)))
        if lasting == usual or lasting & _keys_of(missing, key):
            return False
        readings = (reading for run in unshifted for reading in run.readings)
        is_repeatable |= any(keys_in(reading, key) == usual for reading in readings)
    return is_repeatable


def _keys_of(rows: list[ResultRecord], key: list[str]) -> set[object]:
    return {tuple(map(row.fields.get, key)) for row in rows}
