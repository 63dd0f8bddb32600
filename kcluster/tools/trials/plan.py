"""What `kcluster test-app` is asked to do, and the records of its input files."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final, TypedDict

import msgspec

from kcluster.cluster.program_env import names_first_broker, parse_address_variables
from kcluster.errors import InvalidInput
from kcluster.text_formats import jsonl
from kcluster.text_formats.record_checks import parse_json_object
from kcluster.text_formats.record_file import path_without_format, read_records
from kcluster.tools.trials.program_checks.options import CheckOptions, Expectation, InputText
from kcluster.tools.trials.program_checks.results import FindingKind, decode_text

BREAKS: Final = {
    "at-least-once": {FindingKind.LOST},
    "exactly-once": {
        FindingKind.LOST,
        FindingKind.DUPLICATES,
        FindingKind.WRONG_TOTALS,
        FindingKind.ABORTED,
    },
}
"""The findings that break each expectation. The others are warnings."""

RECORDS_MIN: Final = 10
"""Fewer records do not fill the three phases of a trial."""

RUN_NUMBER: Final = re.compile(r"(?<!\$)\{run\}")
"""The placeholder for the number of a run, in the address of a dependency and in commands."""

EXAMPLE: Final = "kcluster test-app --input in=orders.jsonl -- python app.py"


class TrialOptions(TypedDict, total=False):
    """The fields of `TrialPlan` that have defaults, in the arguments of `run_trials`."""

    expect: Expectation
    strict: bool
    fail_on: Sequence[str]
    trials: Sequence[str]
    lookups: Mapping[str, str | Path]
    outputs: Sequence[str]
    last_value: Sequence[str]
    ignore: Sequence[str]
    feed: str
    state: str
    reset: str
    postgres: Sequence[str]
    dependencies: Sequence[str]
    http_sinks: Sequence[str]
    break_command: str
    repair_command: str
    topics: Sequence[tuple[str, int, int]]
    env: Sequence[str]
    cluster: Mapping[str, Any]
    timeout: float
    settle: float
    refuse_for: float | None
    jobs: int | None
    keep: bool


class TrialPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The options of `kcluster test-app`. Times are in seconds."""

    program: Sequence[str]
    inputs: Mapping[str, str | Path]
    """The file for each topic that the program reads. With `feed`, one file by any name. The
    name of a file may begin with its format, `lines:` or `jsonl:`."""
    expect: Expectation = "at-least-once"
    strict: bool = False
    """Whether warnings fail, too."""
    fail_on: Sequence[str] = ()
    """The kinds of warnings that fail, such as "stuck"."""
    trials: Sequence[str] = ()
    """The names of the trials to run; empty for all."""
    lookups: Mapping[str, str | Path] = {}
    """Files for topics that are written whole before the program starts."""
    outputs: Sequence[str] = ()
    """The topics to compare; empty for all to which the program writes results."""
    last_value: Sequence[str] = ()
    """Topics of which only the last value of each key counts."""
    ignore: Sequence[str] = ()
    """Fields that are not compared, besides those that vary without faults."""
    feed: str = ""
    state: str = ""
    reset: str = ""
    postgres: Sequence[str] = ()
    """Variables with the addresses of PostgreSQL databases of which each run gets a copy. They have
    the form of `dependencies`, followed by @HOST for a server on another machine."""
    dependencies: Sequence[str] = ()
    """Variables with the addresses of databases and HTTP services, each as NAME or NAME:PORT."""
    http_sinks: Sequence[str] = ()
    """Variables that get the address of an HTTP service of kcluster, in the same form."""
    break_command: str = ""
    repair_command: str = ""
    topics: Sequence[tuple[str, int, int]] = ()
    """(name, partitions, replicas) of topics to create first; -1 for the default number."""
    env: Sequence[str] = ()
    """Further variables for the addresses of the brokers, each as NAME or NAME=TEMPLATE."""
    cluster: Mapping[str, Any] = {}
    """Arguments of `Cluster`."""
    timeout: float = 75
    """How long the program may take to start, to commit again, or to bring a new result. The
    default outlasts an abandoned transaction, which brokers abort up to 10 s after its 60 s."""
    settle: float = 2
    """For how long the program must write nothing before its results count as complete."""
    refuse_for: float | None = None
    """For how long the trial `refuse` goes on while the program retries its write. None for 40 s,
    and for 20 attempts at one fault point of each target."""
    jobs: int | None = None
    """How many runs there are at once; None for as many as the machine allows."""
    keep: bool = False
    """Whether the data of the one trial's cluster is kept, and the histories of all runs."""

    def check(self) -> None:
        """Raises InvalidInput for options that do not fit together."""
        durations = (self.timeout, self.settle, self.refuse_for)
        problem = ""
        if isinstance(self.program, str) or not self.program:
            problem = "the program is a list of words, of which the first is its name"
        elif not self.inputs:
            problem = "it needs a file with records for the program"
        elif self.feed and len(self.inputs) > 1:
            problem = "the command of --feed gets the records of one file"
        elif not self.feed and "" in {*self.inputs, *self.lookups}:
            problem = "a file needs the name of its topic, as in TOPIC=FILE"
        elif both := self.inputs.keys() & {*self.lookups, *self.outputs, *self.last_value}:
            problem = f"topic {min(both)} is an input, so it cannot be a lookup or an output"
        elif self.expect not in ("at-least-once", "exactly-once"):
            problem = f"the expectation is at-least-once or exactly-once, not {self.expect!r}"
        elif bool(self.break_command) != bool(self.repair_command):
            problem = "--break and --repair need each other"
        elif str in map(type, (self.postgres, self.dependencies, self.http_sinks)):
            problem = "postgres, dependencies and http_sinks are lists of names"
        elif self.keep and len(self.trials) != 1:
            problem = "--keep keeps the cluster of one trial, which --trial names"
        elif any(seconds is not None and seconds <= 0 for seconds in durations):
            problem = "--timeout, --settle and --refuse-for must be above 0"
        elif unknown := self._failing_kinds - set(FindingKind):
            problem = f"--fail-on takes one of {', '.join(FindingKind)}, and not {min(unknown)!r}"
        if problem:
            raise InvalidInput("the program cannot be tested like this", problem, EXAMPLE)
        parse_address_variables(self.env)

    @property
    def knows_one_broker(self) -> bool:
        """Whether the program may have only the address of the first broker."""
        return bool(self.cluster.get("port")) or names_first_broker(self.env)

    @property
    def shell_words(self) -> dict[str, Sequence[str]]:
        """The words of the program and the text of each command, by their names in messages."""
        return {
            "the command line of the program": self.program,
            "the command of --feed": [self.feed],
            "the command of --state": [self.state],
            "the command of --reset": [self.reset],
            "the command of --break": [self.break_command],
            "the command of --repair": [self.repair_command],
        }

    def for_run(self, number: int) -> TrialPlan:
        """Return the plan with {run} in its commands replaced by this number."""
        names = ("feed", "state", "reset", "break_command", "repair_command")
        commands = {name: RUN_NUMBER.sub(str(number), getattr(self, name)) for name in names}
        return msgspec.structs.replace(self, **commands)

    @property
    def _failing_kinds(self) -> set[str]:
        texts = [self.fail_on] if isinstance(self.fail_on, str) else self.fail_on
        names = [name.strip().lower() for text in texts for name in text.split(",")]
        return {name.replace("_", "-").replace(" ", "-") for name in names} | BREAKS[self.expect]

    def check_options(self, inputs: Sequence[InputFile]) -> CheckOptions:
        """Return what the checker needs to know of this plan and its input."""
        failing_kinds = FindingKind if self.strict else map(FindingKind, self._failing_kinds)
        return CheckOptions(
            inputs=[text for file in inputs for text in file.as_text()],
            expect=self.expect,
            failing_kinds=frozenset(failing_kinds),
            outputs=list(self.outputs),
            last_value=list(self.last_value),
            ignore=list(self.ignore),
            lookups=list(self.lookups),
            is_fed=bool(self.feed),
            has_state=bool(self.state),
            has_postgres=bool(self.postgres),
            timeout_s=self.timeout,
            settle_s=self.settle,
        )


class InputFile(msgspec.Struct, frozen=True):
    topic: str
    path: Path
    records: list[jsonl.InputRecord]

    @property
    def is_json(self) -> bool:
        """Whether all values are JSON objects, so that any other value is a malformed one."""
        return all(
            record.value is None or parse_json_object(record.value) is not None
            for record in self.records
        )

    def as_text(self) -> list[InputText]:
        return [
            InputText(
                line=(self.topic, record.number),
                key=decode_text(record.key),
                value=decode_text(record.value),
                headers=tuple((name, decode_text(value) or "") for name, value in record.headers),
            )
            for record in self.records
        ]


def read_input_file(topic: str, file: str | Path, min_records: int = RECORDS_MIN) -> InputFile:
    """Read the records for a topic from a file, which must have at least `min_records`. Raises
    InvalidInput."""
    return InputFile(topic, path_without_format(file), read_records(file, min_records, EXAMPLE))
