"""The outcome of `kcluster test-app` as one value, which is also its JSON output."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from kcluster.tools.trials.plan import Expectation
from kcluster.tools.trials.results import Kind

BREAKS: Final = {
    "at-least-once": {Kind.LOST},
    "exactly-once": {Kind.LOST, Kind.DUPLICATES, Kind.WRONG_TOTALS, Kind.ABORTED},
}
"""The findings that break each expectation. The others are warnings."""


class Step(msgspec.Struct, frozen=True):
    at_s: float
    """Since the program began to read."""
    text: str


class Finding(msgspec.Struct, frozen=True):
    kind: Kind
    fails: bool
    """Whether it breaks the expectation, or is a warning with `--strict`."""
    output: str
    """The topic, or "the state"; empty if the results were not compared."""
    count: int
    """How many results or keys are affected."""
    examples: list[str]
    """Some of them. If the results were not compared, the last lines that the program printed."""
    cause: str
    cure: str


class TrialReport(msgspec.Struct, frozen=True):
    name: str
    about: str
    outcome: Literal["same", "differs", "not-provoked", "not-applicable"]
    reason: str = ""
    """Why the trial was not provoked, or does not apply."""
    is_needed: bool = False
    """Whether there is no verdict, because this trial was not provoked."""
    findings: list[Finding] = []
    steps: list[Step] = []
    exits: int = 0
    """How often the program has ended by itself."""
    cluster: str = ""
    """The name of the cluster that `--keep` has kept."""
    topic: str = ""
    """The output topic whose writes failed, if the trial has run once for each."""

    @property
    def title(self) -> str:
        return f"{self.name} ({self.topic})" if self.topic else self.name


class OutputReport(msgspec.Struct, frozen=True):
    name: str
    results: int
    """How many results it has without faults; with `by_last_value`, how many keys."""
    varying: list[str]
    """The fields that are not compared."""
    by_last_value: bool
    has_order: bool
    is_distinct: bool
    """False if many results are equal, so that a duplicate can hide a loss."""


class Report(msgspec.Struct, frozen=True, kw_only=True):
    schema: int = 1
    verdict: Literal["ok", "broken", "incomplete"]
    expect: Expectation
    program: list[str]
    problem: str = ""
    """Why no trial was run, or why their results cannot be compared."""
    hint: str = ""
    groups: list[str] = []
    commit_s: float = 0
    """How long the program takes to commit."""
    clients: list[str] = []
    """The libraries of the program, with the settings that the brokers have seen."""
    outputs: list[OutputReport] = []
    trials: list[TrialReport] = []
    seconds: float = 0
