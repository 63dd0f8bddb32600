"""The outcome of `kcluster test-app` as one value, which is also its JSON output."""

from __future__ import annotations

from typing import Literal

import msgspec

from kcluster.tools.trials.program_checks.options import Expectation
from kcluster.tools.trials.program_checks.results import FindingKind

OutcomeName = Literal["same", "differs", "not-provoked", "inconclusive", "not-applicable"]
"""How the results of a trial compare with those of a run without faults."""


class Step(msgspec.Struct, frozen=True):
    at_s: float
    """When the step happened, in seconds since the program began to read."""
    text: str


class TrialFinding(msgspec.Struct, frozen=True):
    """One way in which the results of a trial differ from those without faults."""

    kind: FindingKind
    fails: bool
    """Whether the finding breaks the expectation, also through `--strict` or `--fail-on`."""
    output: str
    """A topic, a table, "the state", or an HTTP sink; empty if the results were not compared."""
    count: int
    """How many results or keys are affected. For `aborted-processed`, this is at most the number of
    aborted records."""
    examples: list[str]
    """Some of the affected results or keys. If the results were not compared, the last lines that
    the program printed."""
    cause: str
    cure: str
    """The change of the program that would remove the cause."""
    point: str = ""
    """The first fault point that has shown the finding, and what happened there; empty for none."""
    steps: list[Step] = []
    """The timeline at `point`. It is empty if `count` and `examples` come from another run."""


class TrialReport(msgspec.Struct, frozen=True):
    """The outcome of one trial."""

    name: str
    about: str
    outcome: OutcomeName
    reason: str = ""
    """Why the trial was not triggered, is inconclusive, or does not apply."""
    is_needed: bool = False
    """Whether there is no verdict, because this trial has neither passed nor failed."""
    findings: list[TrialFinding] = []
    steps: list[Step] = []
    exits: int = 0
    """How often the program has exited by itself."""
    cluster: str = ""
    """The name of the cluster that `--keep` has kept."""
    topic: str = ""
    """The dependency for which the trial was run, or its output if the trial has run once for each
    output."""
    variant: str = ""
    """Names a further run, such as "503" of `refuse`, or "SIGTERM" of `deploy`."""
    is_compared: bool = True
    """False if the program could not finish its work, so that its results were not compared."""
    outlasted_s: float = 0
    """For how many seconds writes were refused, if the program was still retrying at the end;
    otherwise 0."""

    @property
    def title(self) -> str:
        details = ", ".join(filter(None, (self.topic, self.variant)))
        return f"{self.name} ({details})" if details else self.name


class OutputReport(msgspec.Struct, frozen=True):
    name: str
    results: int
    """How many results the output has without faults; with `by_last_value`, how many keys."""
    varying: list[str]
    """The fields that are not compared."""
    by_last_value: bool
    has_order: bool
    is_distinct: bool
    """False if many results are equal, so that a duplicate can hide a loss."""
    failed_in: list[str] = []
    """The trials that made the writes to this output fail, and compared the results."""
    is_in_database: bool = False


class DependencyReport(msgspec.Struct, frozen=True):
    name: str
    """The dependency's variable after a `$`, or "--break"."""
    failed_in: list[str] = []
    """The trials that made the dependency fail, and compared the results."""


class PointReport(msgspec.Struct, frozen=True):
    """One of the requests that a record causes."""

    request: str
    tried: list[str]
    """The failures of this request after which the results were compared."""
    not_tried: dict[str, str]
    """The other failures, each with the reason."""
    attempts: int
    """The most attempts that have failed in a row."""
    seconds: float
    """The longest time for which the request has failed."""


class UncomparedTopic(msgspec.Struct, frozen=True):
    """A topic or a table to which the program has written or wanted to, and which is not
    compared."""

    name: str
    reason: Literal[
        "left-out", "library", "lookup", "no-reference", "missing", "ignored", "no-input"
    ]
    """Why the topic is not compared. left-out: `--results` leaves it out; library: a library such
    as Kafka Streams keeps it for itself; lookup: `--lookup` fills it; no-reference: it has no
    results without faults, as a dead-letter topic; missing: it does not exist; ignored:
    `--ignore` names the table; no-input: the program writes to the table only when it starts."""


class Report(msgspec.Struct, frozen=True, kw_only=True):
    """The verdict of `kcluster test-app` or `run_trials`, with the outcome of each trial."""

    schema: int = 1
    """The version of the JSON format."""
    verdict: Literal["ok", "broken", "incomplete"]
    """Whether the expectation holds, is broken, or could not be checked."""
    expect: Expectation
    program: list[str]
    """The command line of the program."""
    problem: str = ""
    """The error or the interrupt that has ended the runs, or the writes to a real database that
    rule out a pass. `trials` has the runs that were over."""
    hint: str = ""
    groups: list[str] = []
    """The consumer groups with which the program reads."""
    commit_s: float = 0
    """How long the program takes to commit."""
    commits: bool = True
    """False if the program commits no offsets, so that only its results show its progress."""
    clients: list[str] = []
    """The libraries of the program, with the settings that the brokers have seen."""
    outputs: list[OutputReport] = []
    dependencies: list[DependencyReport] = []
    uncompared_topics: list[str] = []
    """The topics to which the program writes, and which `--results` leaves out."""
    uncompared: list[UncomparedTopic] = []
    """All topics and tables to which the program writes, and which are not compared."""
    refused_requests: list[str] = []
    """The requests that the brokers have refused for good, although no fault was injected."""
    trials: list[TrialReport] = []
    points: list[PointReport] = []
    point_gaps: list[str] = []
    """Why some requests are no fault points."""
    omitted_trials: list[str] = []
    """The trials that `--trial` leaves out, or that have not run because of the `problem`."""
    seconds: float = 0
    """How long the whole test has taken."""
    histories_file: str = ""
    """The file with the histories of all runs, if they were kept."""
    changed_source_tables: list[str] = []
    """The tables of the real databases of `--postgres` to which somebody, perhaps the program, has
    written during the test, such as "shop: public.orders". Such writes turn a pass into
    "incomplete". An entry for writes that could not be counted does not change the verdict."""
    trial_gaps: list[str] = []
    """What the trials cannot find with the kinds of output that this program has."""
    dependency_errors: list[str] = []
    """The most frequent errors that the dependencies have returned in a run without faults."""
    unfinished_trials: list[str] = []
    """The titles of the trials that have not failed, and whose runs were ended or left out because
    another trial had lost a record."""
