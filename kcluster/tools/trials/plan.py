"""What `kcluster test-app` is asked to do, and the records of its input files."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Literal

import msgspec

from kcluster.basics.model import counted
from kcluster.errors import InvalidInput, UsageError
from kcluster.observe.files import jsonl
from kcluster.observe.files.encodings import LineReader

Expectation = Literal["at-least-once", "exactly-once"]

RECORDS_MIN: Final = 10
"""Fewer records do not fill the three phases of a trial."""

RECORDS_MAX: Final = 20_000
FILE_BYTES_MAX: Final = 16 << 20
"""The results of all runs are in memory at the same time."""

EXAMPLE: Final = "kcluster test-app --input in=orders.jsonl -- python app.py"


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """The fields are the options of `kcluster test-app`. Times are in seconds."""

    program: Sequence[str]
    inputs: Mapping[str, str | Path]
    """The file for each topic that the program reads. With `feed`, one file by any name."""
    expect: Expectation = "at-least-once"
    strict: bool = False
    """Whether warnings fail, too."""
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
    topics: Sequence[tuple[str, int, int]] = ()
    """(name, partitions, replicas) of topics to create first; -1 for the default number."""
    env: Sequence[str] = ()
    """Further variables that get the bootstrap addresses."""
    cluster: Mapping[str, Any] = {}
    """Arguments of `Cluster`."""
    timeout: float = 75
    """How long the program may take to start, or to commit again."""
    settle: float = 2
    """For how long the program must write nothing before its results count as complete."""
    jobs: int | None = None
    """How many runs there are at once; None for as many as the machine allows."""
    keep: bool = False
    """Whether the data of the one trial's cluster is kept."""

    def check(self) -> None:
        """Raises InvalidInput for options that do not fit together."""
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
        elif self.keep and len(self.trials) != 1:
            problem = "--keep keeps the cluster of one trial, which --trial names"
        elif min(self.timeout, self.settle) <= 0:
            problem = "--timeout and --settle must be above 0"
        if problem:
            raise InvalidInput("the program cannot be tested like this", problem, EXAMPLE)


class InputFile(msgspec.Struct, frozen=True):
    topic: str
    path: Path
    records: list[jsonl.Input]

    @property
    def is_json(self) -> bool:
        """Whether all values are JSON objects, so that any other value is a malformed one."""
        return all(each.value is None or _object(each.value) is not None for each in self.records)


def read_input(topic: str, file: str | Path, least: int = RECORDS_MIN) -> InputFile:
    """Read lines as `consume -o jsonl` prints them. If the first line is not of that kind, each
    line is a value. Raises InvalidInput."""
    path = Path(file).expanduser()
    try:
        with path.open("rb") as stream:
            content = stream.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise InvalidInput(f"cannot read {path}", error.strerror or "", EXAMPLE) from None
    if len(content) > FILE_BYTES_MAX:
        why = f"it has more than {FILE_BYTES_MAX >> 20} MiB; a few hundred records are enough"
        raise InvalidInput(f"{path} is too large", why)
    reader = LineReader(is_json=True)
    numbered = enumerate(reader.feed(content, is_last=True), 1)
    lines = [(line, number) for number, line in numbered if line.strip()]
    try:
        if reader.problem is not None:
            raise reader.problem
        if not least <= len(lines) <= RECORDS_MAX:
            why = f"it needs between {least} and {RECORDS_MAX:,}; a few hundred are best"
            raise InvalidInput(f"it has {counted(len(lines), 'record')}", why)
        names = (_object(lines[0][0]) or {}).keys()
        if names & {"value", "value_base64"} and names <= {*jsonl.FIELDS}:
            return InputFile(topic, path, [jsonl.parsed(*each) for each in lines])
    except UsageError as error:
        raise error.reworded(f"{path}: {error.what}") from None
    return InputFile(topic, path, [jsonl.Input(number, line) for line, number in lines])


def _object(text: bytes) -> dict[str, Any] | None:
    with contextlib.suppress(ValueError, RecursionError):
        if isinstance(value := json.loads(text), dict):
            return value
    return None
