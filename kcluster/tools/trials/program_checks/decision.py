"""Decides whether `kcluster test-app` passes. Only `decide` says so, however the command has ended.

The answer is no, unless each run allows a pass: its accounts (`account.py`) have no remainder, and
either it has no `Obstacle`, or this file names a reason why the verdict can do without that run.
"""

from __future__ import annotations

import enum
from collections.abc import Collection, Sequence
from typing import Literal

import msgspec

from kcluster.tools.trials.program_checks.account import Account
from kcluster.tools.trials.program_checks.libraries import ClientProfile
from kcluster.tools.trials.program_checks.results import FindingKind
from kcluster.tools.trials.program_checks.scenarios import Trial

Verdict = Literal["ok", "broken", "incomplete"]


class Obstacle(enum.StrEnum):
    """Why a run does not show that the program has withstood its fault. The first three values
    are those that earlier releases have saved in histories."""

    NOT_APPLICABLE = "not-applicable"
    NOT_TRIGGERED = "not-provoked"
    TOO_LITTLE_INPUT = "inconclusive"
    """No part of the input changes the results that the trial watches, or a paused instance has
    kept its successor from producing them."""
    STOPPED = enum.auto()
    """A loss in another run has ended this one."""
    NO_EFFECT = enum.auto()
    """All results have come while the dependency was failing."""
    OVERWRITTEN = enum.auto()
    """Later records may have overwritten the results of the record at a fault point."""
    STUCK_AT_MALFORMED = enum.auto()
    """The program does not get past the malformed record or a transaction marker. Nothing repairs
    these."""
    UNFINISHED = enum.auto()
    """The program has not finished its work after the repair."""
    ENDED_EARLY = enum.auto()
    REFUSED_REQUESTS = enum.auto()
    """The brokers have refused a request without which a loss may go unnoticed."""
    NO_REFERENCE = enum.auto()
    """A run without faults that the comparison needs has failed, or has not run."""
    RESULTS_MISSING = enum.auto()
    """Results are missing, but it is not proved that they are lost."""
    UNEXPLAINED_RESULTS = enum.auto()


NO_LOSS_COULD_SHOW = frozenset(
    {Obstacle.NOT_TRIGGERED, Obstacle.TOO_LITTLE_INPUT, Obstacle.NO_EFFECT, Obstacle.OVERWRITTEN}
)


class RunOutcome(msgspec.Struct, frozen=True, kw_only=True):
    trial: Trial
    obstacle: Obstacle | None
    accounts: Sequence[Account] = ()
    """One for each output; empty if the results were not compared."""
    finding_kinds: Collection[FindingKind] = ()
    has_failed: bool = False
    """Whether one of its findings breaks the expectation."""

    @property
    def is_withstood(self) -> bool:
        """Whether the fault has struck, and each result is accounted for."""
        is_tried = self.obstacle in (None, Obstacle.STUCK_AT_MALFORMED)
        return is_tried and bool(self.accounts) and not self.has_remainder

    @property
    def has_remainder(self) -> bool:
        return any(account.has_remainder for account in self.accounts)

    @property
    def is_needless(self) -> bool:
        """Whether the run was to fail a request that its single record may not need."""
        if self.trial.point_fault:
            return self.obstacle in NO_LOSS_COULD_SHOW
        may_need_no_request = self.trial.is_single and self.trial.target.is_dependency
        return may_need_no_request and self.obstacle is Obstacle.NOT_TRIGGERED


class Circumstances(msgspec.Struct, frozen=True, kw_only=True):
    """What all runs together have shown."""

    has_run_to_end: bool
    """False after an error or an interrupt, when some trials may not have run."""
    finding_kinds: Collection[FindingKind] = ()
    clients: Collection[ClientProfile] = ()
    smaller_topics: Collection[str] = ()
    """The output topics but the largest."""


def decide(runs: Sequence[RunOutcome], circumstances: Circumstances) -> Verdict:
    if any(run.has_failed for run in runs):
        return "broken"
    counted = [
        run for run in runs if not run.is_needless and run.obstacle is not Obstacle.NOT_APPLICABLE
    ]
    titles = {run.trial.title for run in counted}
    passed_trials = titles - {run.trial.title for run in counted if not run.is_withstood}
    is_allowed = all(allows_pass(run, circumstances) for run in runs)
    return "ok" if circumstances.has_run_to_end and passed_trials and is_allowed else "incomplete"


def allows_pass(run: RunOutcome, circumstances: Circumstances) -> bool:
    """Whether the command can pass with this run, unless one of the run's findings fails."""
    if run.has_remainder:
        return False
    if run.is_withstood or run.is_needless or run.obstacle is Obstacle.NOT_APPLICABLE:
        return True
    if run.obstacle is Obstacle.STOPPED:  # A later reference may have withdrawn that loss.
        return FindingKind.LOST in circumstances.finding_kinds
    return run.obstacle in NO_LOSS_COULD_SHOW and _can_do_without(run, circumstances)


def _can_do_without(run: RunOutcome, circumstances: Circumstances) -> bool:
    """Whether the verdict needs no run of this trial in which a loss could have shown."""
    trial = run.trial
    clients = circumstances.clients
    is_safe = bool(clients) and all(map(trial.scenario.is_safe, clients))
    # A topic with few results may get none while the fault lasts.
    is_rarely_written = (
        run.obstacle is Obstacle.NOT_TRIGGERED
        and trial.names_target
        and trial.target.name in circumstances.smaller_topics
    )
    is_found_elsewhere = trial.scenario.finds in circumstances.finding_kinds
    return trial.is_optional or is_safe or is_rarely_written or is_found_elsewhere
