"""Chooses the trials for a program, and divides its input around the fault of each."""

from __future__ import annotations

import bisect
import itertools
from collections.abc import Callable, Sequence, Set
from typing import Final

import msgspec
from msgspec.structs import replace

from kcluster.basics.wording import join_with_and
from kcluster.errors import KclusterError
from kcluster.tools.trials.program_checks.fault_points import REGISTRY, Target, TargetKind
from kcluster.tools.trials.program_checks.history import CommitExtent
from kcluster.tools.trials.program_checks.options import Line
from kcluster.tools.trials.program_checks.profile import Profile, early_results
from kcluster.tools.trials.program_checks.results import STATE, Results
from kcluster.tools.trials.program_checks.scenarios import SCENARIOS, Requirement, Trial
from kcluster.tools.trials.runs.shared_setup import SharedSetup

TOPICS_MAX: Final = 5
"""A scenario is repeated for at most this many output topics."""

FAULT_BEGINS: Final = 0.2
FAULT_ENDS: Final = 0.8
"""The part of the input that comes under a fault, as shares of its records."""
ABORTED_FROM: Final = 0.6
"""From this share on, the input is left to a transaction that is never committed."""


class TrialNotApplicable(KclusterError):
    """The failure cannot happen to this program. The message says why."""


class TrialInconclusive(KclusterError):
    """A lost record would not change the compared results. The message says why."""


class InputPhases(msgspec.Struct, frozen=True):
    """The input of a trial: what comes before its fault, under it, and after the repair."""

    before: list[Line]
    under: list[Line]
    after: list[Line]

    def with_later_input(self) -> InputPhases:
        """Move the last record behind the repair, if no input is there and the fault keeps some.
        More records could overwrite all the results that show a loss."""
        if self.after or len(self.under) <= 1:
            return self
        return InputPhases(self.before, self.under[:-1], self.under[-1:])

    def narrowed_to(self, lines: Set[Line]) -> InputPhases:
        """Keep only the longest unbroken sequence of these records under the fault, if any of them
        is there. The order of the input stays the same."""
        groups = itertools.groupby(self.under, key=lambda line: line in lines)
        sequences = [list(group) for is_wanted, group in groups if is_wanted]
        if not sequences:
            return self
        under = max(sequences, key=len)
        begin = self.under.index(under[0])
        end = begin + len(under)
        return InputPhases(self.before + self.under[:begin], under, self.under[end:] + self.after)


def trials_of(scenario_id: str, profile: Profile) -> list[Trial]:
    """Return the runs of a scenario: one for each of its targets, and further ones with a single
    record where other records could hide a loss."""
    scenario = SCENARIOS[scenario_id]
    trials = []
    if TargetKind.TOPIC in scenario.targets:
        outputs = [Target(TargetKind.TOPIC, name) for name in profile.target_topics[:TOPICS_MAX]]
        if TargetKind.COMMITS in scenario.targets and profile.database_outputs:
            outputs.append(Target(TargetKind.COMMITS, STATE))
        if scenario.fails_output and len(outputs) > 1:
            trials += [Trial(scenario_id, output, names_target=True) for output in outputs]
        else:
            trials.append(Trial(scenario_id, profile.main_target))
    trials += [
        Trial(scenario_id, dependency, names_target=True)
        for dependency in profile.first.dependencies
        if dependency.kind in scenario.targets
        if scenario.fails_dependency or dependency.name != REGISTRY
    ]
    singles = [
        replace(trial, is_single=True)
        for trial in trials
        if scenario.can_end_before_commit
        or (scenario.has_single_run and profile.covering & watched_outputs(trial, profile))
    ]
    return trials + singles


def watched_outputs(trial: Trial, profile: Profile) -> set[str]:
    """Return the names of the outputs in which this trial must be able to show a lost record."""
    names = {output.name for output in profile.outputs}
    if trial.target.is_dependency:
        return {trial.target.name} & names or profile.database_outputs or names
    if not trial.scenario.fails_output:
        return names
    return profile.database_outputs if trial.target.name == STATE else {trial.target.name}


def why_not_applicable(trial: Trial, profile: Profile, setup: SharedSetup) -> str:
    """Return which requirement of the trial the program does not meet; empty if it meets all."""
    plan = setup.plan
    kind = trial.target.kind
    # Without a topic or a dependency, only a commit shows when the program stores its results.
    is_visible = kind is not TargetKind.COMMITS or profile.pace.commits is not CommitExtent.NONE
    is_met = {
        Requirement.INPUT_TOPIC: not plan.feed,
        Requirement.OUTPUT_TOPIC: kind in trial.scenario.targets
        and (kind is not TargetKind.COMMITS or not plan.feed),
        Requirement.COMMITS: is_visible,
        Requirement.VISIBLE_WRITES: is_visible or bool(profile.dependencies_with_points),
        Requirement.OTHER_TOPIC: trial.target.name not in plan.inputs,
        Requirement.JSON: all(file.is_json for file in setup.inputs),
        Requirement.SERVICE: not profile.pace.is_job,
        Requirement.BROKERS: profile.first.broker_count > 1,
        Requirement.TRANSACTIONS: any(client.is_transactional for client in profile.first.clients),
        Requirement.GROUP: profile.first.has_group,
    }
    for requirement in (*trial.scenario.needs, Requirement.OUTPUT_TOPIC):
        if not is_met[requirement]:
            return requirement.value
    return ""


def split_input(
    trial: Trial,
    profile: Profile,
    setup: SharedSetup,
    results_without_faults: Callable[[Sequence[Line]], Results],
) -> InputPhases:
    """Divide the input so that losing the records under the fault would change the results. Raises
    TrialInconclusive if this input cannot be divided like that."""
    watched = watched_outputs(trial, profile)
    before = setup.input_slice(0, FAULT_BEGINS)
    no_change = f"would not change {join_with_and(sorted(watched))}, so give it more varied input"
    too_little = TrialInconclusive(f"a loss of all but the first fifth of the records {no_change}")

    def has_all_results(lines: Sequence[Line]) -> bool:
        return not profile.differs(results_without_faults(lines), watched)

    if trial.scenario.aborts_input:
        after = setup.input_slice(FAULT_BEGINS, ABORTED_FROM)
        if has_all_results(before + after):
            raise TrialInconclusive(f"the aborted records {no_change}")
        return InputPhases(before, setup.input_slice(ABORTED_FROM, 1), after)
    if not profile.differs(early_results(profile.first), watched):
        raise too_little
    if not trial.is_single:
        # Input after the repair would cover a loss, but --feed needs it to see a recovery.
        needs_later_input = trial.scenario.needs_later_input or setup.plan.feed
        can_cover = profile.covering or trial.target.is_dependency
        end = 1 if can_cover and not needs_later_input else FAULT_ENDS
        return InputPhases(before, setup.input_slice(FAULT_BEGINS, end), setup.input_slice(end, 1))

    # Find the last record that changes the results: look back in growing steps, and bisect.
    lines = before + setup.input_slice(FAULT_BEGINS, 1)
    low = len(lines) - 1
    high = len(lines)
    step = 1
    while has_all_results(lines[:low]):
        if low == len(before):
            raise too_little
        high = low
        low = max(low - step, len(before))
        step *= 2
    count = bisect.bisect_left(
        range(high), True, low + 1, key=lambda count: has_all_results(lines[:count])
    )
    return InputPhases(lines[: count - 1], [lines[count - 1]], [])
