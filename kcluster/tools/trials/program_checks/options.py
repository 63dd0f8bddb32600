"""What the checker needs to know of the command line: the input records and the options."""

from __future__ import annotations

from typing import Literal

import msgspec

from kcluster.tools.trials.program_checks.results import FindingKind

Expectation = Literal["at-least-once", "exactly-once"]

Line = tuple[str, int]
"""Identifies an input record by its topic, and by the number of its line in the file."""


class InputText(msgspec.Struct, frozen=True, omit_defaults=True):
    """An input record as text, as a dead letter would show it."""

    line: Line
    key: str | None
    value: str | None
    headers: tuple[tuple[str, str], ...] = ()


class CheckOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of `TrialPlan` that concern the verdict. None of them can hold a password."""

    inputs: list[InputText]
    expect: Expectation = "at-least-once"
    failing_kinds: frozenset[FindingKind] = frozenset({FindingKind.LOST})
    outputs: list[str] = []
    last_value: list[str] = []
    ignore: list[str] = []
    lookups: list[str] = []
    is_fed: bool = False
    has_state: bool = False
    has_postgres: bool = False
    timeout_s: float
    settle_s: float

    @property
    def input_topics(self) -> set[str]:
        return {record.line[0] for record in self.inputs}

    @property
    def outdated_lines(self) -> set[Line]:
        """The records whose key ends with another value in their topic."""
        keyed = [record for record in self.inputs if record.key is not None]
        newest = {(record.line[0], record.key): record.value for record in keyed}
        return {
            record.line for record in keyed if record.value != newest[record.line[0], record.key]
        }
