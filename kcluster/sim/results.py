"""The outcomes of many seeds: their summary, and the file with which a run can be resumed.

The first line of the file has the options and a hash of the code. Each further line is the outcome
of a seed, as JSON, and is appended when the seed ends. A file with other options or other code is
refused, because its outcomes would not be comparable.
"""

from __future__ import annotations

import fcntl
import hashlib
import shlex
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Final, Self

import msgspec

import kcluster
from kcluster.errors import InvalidInput, UsageError
from kcluster.sim.faults import KINDS
from kcluster.sim.state_checks.rare_states import RARE_STATES
from kcluster.sim.trial import SimFailure, SimTrial, TrialOutcome

SCHEMA = 1
"""The version of the file's format, and of what `kcluster sim -o json` prints."""


class ResultsHeader(msgspec.Struct, frozen=True):
    """The first line of the results file: the options of the run and a hash of the code."""

    code: str
    fault_ms: int
    mutant: str
    schema: int = SCHEMA
    share_groups: int | None = None
    streams_groups: int | None = None


def make_results_header(trial: SimTrial) -> ResultsHeader:
    """The header for a run with the options of `trial`. Its seed does not matter."""
    groups = trial.share_groups, trial.streams_groups
    return ResultsHeader(code_digest(), trial.fault_ms, trial.mutant, SCHEMA, *groups)


SIMULATED: Final = (
    "errors.py",
    "basics/addresses.py",
    "basics/group_members.py",
    "basics/limits.py",
    "basics/partitions.py",
    "basics/process_ids.py",
    "basics/wording.py",
    "config",
    "wire",
    "client_core",
    "core",
    "guarantee_checks",
    "sim",
)
"""A change in these modules and packages may alter the outcome of a seed."""


def code_digest() -> str:
    """A hash of the modules of kcluster that may influence a simulation."""
    root = Path(kcluster.__file__).parent
    digest = hashlib.sha256()
    for name in SIMULATED:
        path = root / name
        files = [path] if path.is_file() else sorted(path.rglob("*.py"))
        assert files, name
        for file in files:
            digest.update(f"{file.relative_to(root)}\0".encode() + file.read_bytes() + b"\0")
    return digest.hexdigest()[:16]


@dataclass
class ResultsFile:
    """The outcomes by seed, stored in a file."""

    outcomes: dict[int, TrialOutcome]
    """The outcome of every seed in the file."""
    _file: IO[bytes]

    @classmethod
    def open(cls, path: Path, expected_header: ResultsHeader) -> Self:
        """Create the file, or open it to resume a run. Raises UsageError when the file belongs to
        another run, or is in use."""
        try:
            file = path.open("a+b")
        except OSError as error:
            raise InvalidInput(f"cannot open {path}", str(error.strerror)) from error
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return cls(_load_outcomes(path, file, expected_header), file)
        except BlockingIOError:
            file.close()
            raise UsageError(f"{path} is in use", "another run appends to it") from None
        except BaseException:
            file.close()
            raise

    def add(self, outcome: TrialOutcome) -> None:
        self.outcomes[outcome.seed] = outcome
        self._file.write(msgspec.json.encode(outcome) + b"\n")
        self._file.flush()

    def close(self) -> None:
        self._file.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _load_outcomes(
    path: Path, file: IO[bytes], expected_header: ResultsHeader
) -> dict[int, TrialOutcome]:
    if not path.is_file():
        raise InvalidInput(f"{path} holds no results", "it is not a regular file", "another file")
    file.seek(0)
    data = file.read()
    complete_bytes = data.rfind(b"\n") + 1
    lines = data[:complete_bytes].splitlines()
    outcomes = {}
    if lines:
        try:
            stored = msgspec.json.decode(lines[0], type=ResultsHeader)
            for line in lines[1:]:
                outcome = msgspec.json.decode(line, type=TrialOutcome)
                outcomes[outcome.seed] = outcome
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise InvalidInput(f"{path} holds no results", str(error), "another file") from error
        if stored != expected_header:
            raise InvalidInput(
                f"{path} holds results of another run",
                _describe_mismatch(stored, expected_header),
                f"another file, or rm {shlex.quote(str(path))}",
            )
    elif data and not data.startswith(b'{"code"'):
        raise InvalidInput(f"{path} holds no results", "it is another kind of file")
    # Remove the incomplete line of a process that was killed while it wrote.
    file.truncate(complete_bytes)
    if not lines:
        file.write(msgspec.json.encode(expected_header) + b"\n")
        file.flush()
    return outcomes


def _describe_mismatch(stored: ResultsHeader, expected_header: ResultsHeader) -> str:
    if stored.code != expected_header.code:
        return "the code has changed since"
    pairs = [
        (name.replace("_", "-"), getattr(stored, name), getattr(expected_header, name))
        for name in ResultsHeader.__struct_fields__
    ]
    return ", ".join(
        f"--{name} {_format_option(stored_value)} then, {_format_option(now)} now"
        for name, stored_value, now in pairs
        if stored_value != now
    )


def _format_option(value: object) -> str:
    return repr("none" if value in ("", None) else value)


class FailedSeed(msgspec.Struct, frozen=True):
    seed: int
    kinds: list[str]
    message: str
    replay: str
    """The command that runs the seed again."""


class SimRunSummary(msgspec.Struct, frozen=True, kw_only=True):
    first_seed: int
    seeds_wanted: int
    seeds: int
    """The number of completed seeds, including earlier runs."""
    seeds_now: int
    """The number of seeds that this run has completed."""
    took_s: float
    """The duration of this run."""
    seeds_per_minute: float
    """The speed of this run."""
    steps: int
    simulated_ms: int
    faults: dict[str, int]
    """The number of faults of each kind, including the kinds that never happened."""
    reached: dict[str, int]
    """How often each rare state was reached, including the states that were never reached."""
    failures: list[FailedSeed]
    fault_ms: int
    mutant: str
    schema: int = SCHEMA


def summarize(
    trial: SimTrial, seeds: range, outcomes: Iterable[TrialOutcome], seeds_now: int, took_s: float
) -> SimRunSummary:
    """Sum up the outcomes of `seeds`. Other outcomes do not count, and the seed of `trial` does not
    matter."""
    faults = Counter(dict.fromkeys(KINDS, 0))
    reached = Counter(dict.fromkeys(RARE_STATES, 0))
    failures = []
    steps = simulated_ms = done = 0
    for outcome in sorted(outcomes, key=lambda outcome: outcome.seed):
        if outcome.seed not in seeds:
            continue
        done += 1
        steps += outcome.steps
        simulated_ms += outcome.simulated_ms
        faults.update(outcome.faults)
        reached.update(outcome.reached)
        if outcome.failure is not None:
            failures.append(describe_failed_seed(trial, outcome.seed, outcome.failure))
    return SimRunSummary(
        first_seed=seeds.start,
        seeds_wanted=len(seeds),
        seeds=done,
        seeds_now=seeds_now,
        took_s=round(took_s, 3),
        seeds_per_minute=round(seeds_now * 60 / took_s, 1) if took_s else 0.0,
        steps=steps,
        simulated_ms=simulated_ms,
        faults=dict(sorted(faults.items())),
        reached=dict(sorted(reached.items())),
        failures=failures,
        fault_ms=trial.fault_ms,
        mutant=trial.mutant,
    )


def describe_failed_seed(trial: SimTrial, seed: int, failure: SimFailure) -> FailedSeed:
    again = msgspec.structs.replace(trial, seed=seed)
    return FailedSeed(seed, failure.kinds, failure.message, again.replay_command())
