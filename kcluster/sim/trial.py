"""Runs one seed, and describes the result.

    SimTrial      what to run: seed, length of the fault phase, skipped faults, mutant
    run()         runs it in this process, and catches all errors of the simulation
    TrialOutcome  what happened, with a `failure` when a check has failed

Workers exchange both as lines of JSON. The file of a run that can be resumed has the same lines.
"""

from __future__ import annotations

import contextlib
import math
import re
import shlex
import traceback
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import pairwise
from pathlib import PurePath
from typing import Any, Self

import msgspec

from kcluster.errors import InvalidInput
from kcluster.guarantee_checks.observations import InvariantViolated
from kcluster.sim.cluster import NotReached, StepLimit
from kcluster.sim.mutants.catalog import ALL_MUTANTS
from kcluster.sim.mutants.mutant import Mutant
from kcluster.sim.simulation import Simulation, SimulationResult

FAULT_MS = 12_000
"""The default length of the fault phase, in simulated milliseconds."""

MESSAGE_MAX = 4000
"""The maximum length of a failure's message, in characters."""

HUNG = "hung"
DIED = "died"
"""Failures of a simulation that its starter reports: it took too long, or its process died."""


class SimTrial(msgspec.Struct, frozen=True, omit_defaults=True):
    """The seed and the options of one simulation."""

    seed: int
    fault_ms: int = FAULT_MS
    without: str = ""
    """The numbers of skipped faults, in the format of `NumberRanges`."""
    mutant: str = ""
    """A name of `ALL_MUTANTS`."""
    share_groups: int | None = None
    """The number of share groups. With None, the mutant or the seed decides, as with
    `streams_groups`."""
    streams_groups: int | None = None

    def replay_command(self, *extra: str, seeds: range | None = None) -> str:
        """The shell command that runs this trial, or the same options with other `seeds`."""
        words = ["kcluster", "sim"]
        if seeds is None:
            words += ["--seed", str(self.seed)]
        else:
            words += ["--seeds", str(len(seeds)), "--from", str(seeds.start)]
        if self.fault_ms != FAULT_MS:
            words += ["--fault-ms", str(self.fault_ms)]
        if self.without:
            words += ["--without", self.without]
        if self.mutant:
            words += ["--mutant", self.mutant]
        if self.share_groups is not None:
            words += ["--share-groups", str(self.share_groups)]
        if self.streams_groups is not None:
            words += ["--streams-groups", str(self.streams_groups)]
        return shlex.join([*words, *extra])


class FaultReport(msgspec.Struct, frozen=True):
    """A fault that was carried out, with its effects."""

    number: int
    at_ms: int
    """The simulated time of the fault."""
    kind: str
    did: list[str]
    """The lines of the journal that say what faults did in this millisecond."""

    def __str__(self) -> str:
        return f"{self.at_ms:>7,} ms  fault {self.number}, {self.kind}: {', '.join(self.did)}"


class SimFailure(msgspec.Struct, frozen=True):
    """Why a trial has failed."""

    kinds: list[str]
    """The id of an invariant, names of anomalies, "surprise" for an unexpected error of a client,
    the type of an exception, HUNG or DIED."""
    message: str

    def has_same_kind(self, other: SimFailure) -> bool:
        return not set(self.kinds).isdisjoint(other.kinds)


class TrialOutcome(msgspec.Struct, frozen=True):
    """The result of a trial."""

    seed: int
    digest: str = ""
    """A hash of the journal: the same for the same trial and the same code."""
    steps: int = 0
    simulated_ms: int = 0
    converged_ms: int = 0
    """How long the cluster needed to recover after all faults had ended."""
    faults: dict[str, int] = {}
    """The number of faults of each kind."""
    reached: dict[str, int] = {}
    """How often each rare state was reached."""
    failure: SimFailure | None = None
    fault_reports: list[FaultReport] = msgspec.field(default_factory=list, name="strikes")
    """After a failure, the faults that were carried out before it."""


def run(
    trial: SimTrial, on_journal: Callable[[list[str]], None] = lambda journal: None
) -> TrialOutcome:
    """Run a trial in this process. `on_journal` gets the journal at the end, also after a failure.
    Raises UsageError when the trial has invalid values."""
    mutant = find_mutant(trial.mutant) if trial.mutant else None
    skipped = NumberRanges.parse(trial.without)
    options: dict[str, Any] = {}
    if mutant is not None:
        options.update(mutant.client_counts._asdict(), is_for_mutant=True)
    if trial.share_groups is not None:
        options["share_groups"] = trial.share_groups
    if trial.streams_groups is not None:
        options["streams_groups"] = trial.streams_groups
    simulation = result = failure = None
    try:
        with mutant.apply_temporarily() if mutant is not None else contextlib.nullcontext():
            simulation = Simulation(trial.seed, fault_ms=trial.fault_ms, skipped=skipped, **options)
            result = simulation.run()
    except Exception as error:
        failure = _failure_from_error(error)
    finally:
        on_journal(simulation.cluster.journal if simulation is not None else [])
    if simulation is None:
        return TrialOutcome(trial.seed, failure=failure)
    if result is not None and not result.has_passed:
        failure = _failure_from_result(result)
    cluster = simulation.cluster
    done = simulation.faults.done
    effects = cluster.fault_effects
    reports = [
        FaultReport(fault.number, fault.at_ms, fault.kind, effects.get(fault.at_ms, []))
        for fault in done
    ]
    return TrialOutcome(
        trial.seed,
        digest=cluster.journal_digest(),
        steps=cluster.scheduler.steps,
        simulated_ms=cluster.now_ms,
        converged_ms=result.converged_ms if result is not None else 0,
        faults=dict(Counter(fault.kind for fault in done)),
        reached=dict(simulation.rare_state_counts),
        failure=failure,
        fault_reports=reports if failure is not None else [],
    )


def _failure_from_result(result: SimulationResult) -> SimFailure:
    anomalies = [str(result.anomalies)] if result.anomalies else []
    surprise = ["surprise"] if result.unexpected_errors else []
    message = _truncate_message("\n".join([*anomalies, *result.unexpected_errors]))
    return SimFailure([*sorted(result.anomalies.counts), *surprise], message)


def _failure_from_error(error: Exception) -> SimFailure:
    kind = type(error).__name__
    message = _truncate_message(str(error))
    if isinstance(error, InvariantViolated):
        return SimFailure([error.rule], message)
    if isinstance(error, NotReached | StepLimit):
        return SimFailure([kind], message)
    # A failed assertion, or another bug. Its place in the code identifies it.
    frame = traceback.extract_tb(error.__traceback__)[-1]
    where = f"{PurePath(frame.filename).name} {frame.name}"
    trace = "".join(traceback.format_exception(error)).rstrip()[-MESSAGE_MAX:]
    return SimFailure([f"{kind} in {where}"], f"{message}\n{trace}".lstrip())


def _truncate_message(message: str) -> str:
    return message if len(message) <= MESSAGE_MAX else message[: MESSAGE_MAX - 3] + "..."


# --- numbers of faults -----------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class NumberRanges:
    """A set of numbers, written as "3,7-9,12-". The last part contains all numbers from 12 on."""

    ranges: tuple[tuple[int, float], ...]
    """The (first, last) of each range, inclusive."""

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a string such as "3,7-9,12-". Raises UsageError when it has another format."""
        ranges: list[tuple[int, float]] = []
        parts = text.split(",") if text else []
        for part in parts:
            match = re.fullmatch(r"\s*(\d+)(-(\d*))?\s*", part)
            if match is None:
                summary = f"{part!r} is not a number of a fault"
                raise InvalidInput(
                    summary, "and not a range of such numbers", "--without 3,7-9,12-"
                )
            first = int(match[1])
            last: float
            if match[2] is None:
                last = first
            elif match[3]:
                last = int(match[3])
            else:
                last = math.inf
            ranges.append((first, last))
        ranges.sort()
        return cls(tuple(ranges))

    @classmethod
    def all_but(cls, kept_numbers: Iterable[int]) -> Self:
        edges = [-1, *sorted(kept_numbers)]
        between = [(low + 1, high - 1) for low, high in pairwise(edges) if high - low > 1]
        return cls((*between, (edges[-1] + 1, math.inf)))

    def __contains__(self, number: object) -> bool:
        assert isinstance(number, int)
        return any(first <= number <= last for first, last in self.ranges)

    def __str__(self) -> str:
        return ",".join(
            f"{first}" if first == last else f"{first}-{'' if last == math.inf else last}"
            for first, last in self.ranges
        )


# --- mutants ----------------------------------------------------------------------------------


def find_mutant(name: str) -> Mutant:
    """Find a mutant by its name, or by a part of it that is unique. Raises UsageError otherwise."""
    if name in ALL_MUTANTS:
        return ALL_MUTANTS[name]
    names = [mutant_name for mutant_name in ALL_MUTANTS if name.lower() in mutant_name.lower()]
    if len(names) == 1:
        return ALL_MUTANTS[names[0]]
    summary = (
        f"{len(names)} mutants have {name!r} in their name" if names else f"no mutant {name!r}"
    )
    why = f"there are {', '.join(names or ALL_MUTANTS)}"
    raise InvalidInput(summary, why, "kcluster sim --mutant list")
