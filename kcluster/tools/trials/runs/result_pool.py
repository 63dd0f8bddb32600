"""Keeps the results of a large output in memory once, and not once for each run.

A result that differs from one of the first reference only in fields that are not compared is
replaced by that one. An example in the report may then show a time or an id of that reference.
"""

from __future__ import annotations

from typing import Final

from kcluster.tools.trials.program_checks.expected_output import ExpectedOutput
from kcluster.tools.trials.program_checks.profile import Profile
from kcluster.tools.trials.program_checks.results import ResultRecord, fingerprint_of

LARGE_BYTES: Final = 2 << 20
FIELD_BYTES: Final = 100
"""About how much memory a field needs besides its text."""


class ResultPool:
    def __init__(self) -> None:
        self._outputs: dict[str, ExpectedOutput] = {}
        self._varying: dict[str, frozenset[str]] = {}
        self._results: dict[object, ResultRecord] = {}

    def fill(self, profile: Profile) -> None:
        """Take the results of the large outputs of the first reference."""
        for output in profile.outputs:
            results = profile.first.results.get(output.name, [])
            size = sum(len(row.value or "") + FIELD_BYTES * len(row.fields) for row in results)
            if size < LARGE_BYTES or output.name in profile.first.dead_letters:
                continue
            # A field that varies in a whole batch may be compared in its elements.
            may_be_divided = output.batching.lists or output.if_batched
            varying = frozenset(() if may_be_divided else output.varying)
            if output.database:  # Foreign keys need the ids.
                varying -= output.database.rules[output.name].ids
            self._outputs[output.name] = output
            self._varying[output.name] = varying
            self._results |= {self._identity(output.name, result): result for result in results}

    def share(self, output: str, result: ResultRecord) -> ResultRecord:
        """Return the result to keep in place of this one."""
        if output not in self._varying:
            return result
        return self._results.get(self._identity(output, result), result)

    def _identity(self, output: str, result: ResultRecord) -> object:
        varying = self._varying[output]
        agreed = fingerprint_of(self._outputs[output].agreed.compared_fields(result))
        fields = result.fingerprint_without(varying), agreed, result.is_removed
        has_place = result.key is not None and "key" not in varying
        return output, result.partition if has_place else None, result.resource, fields
