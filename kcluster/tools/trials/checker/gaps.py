"""Says which bugs the trials that have run cannot find in this program. No gap changes the outcome
of a trial, or the verdict."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from kcluster.basics.wording import join_with_and
from kcluster.tools.trials.checker.history import (
    CommitExtent,
    History,
    InputGiven,
    SuccessorUnfinished,
)
from kcluster.tools.trials.checker.profile import Profile

SUCCESSOR_EXITS: Final = "a second instance exits when it is started while the first runs"
"""Two instances may still run together in production, where they share no port or file."""

_NEED_A_PROXY: Final[tuple[str, ...]] = ("lost-answer", "zombie")
_ONLY_AT_BROKERS: Final[tuple[str, ...]] = ("overtake", "outage", "evict")


def find_trial_gaps(runs: Sequence[History], profile: Profile) -> Iterator[str]:
    """Yield a sentence for each gap, the most important first."""
    chosen = {run.trial.scenario.name for run in runs if run.trial}
    finished = [run.trial for run in runs if run.trial and not run.abandoned]
    outputs = {output.name for output in profile.outputs}
    proxies = [dependency.name for dependency in profile.dependencies_with_points]
    # The proxy of an HTTP sink has the name of its output, and leads to no database.
    lacks_proxy = bool(profile.database_outputs) and outputs.issuperset(proxies)

    if any(run.events_of(SuccessorUnfinished) for run in runs):
        yield "in zombie, a second instance could not finish the work while the first was paused"
    if any(run.abandoned and run.abandoned.text == SUCCESSOR_EXITS for run in runs):
        yield f"zombie could not be tried, because {SUCCESSOR_EXITS}"
    if lacks_proxy and (names := [name for name in _NEED_A_PROXY if name in chosen]):
        yield f"{join_with_and(names)} could not reach the database's writes, which have no proxy"
    if names := [trial.target.name for trial in finished if trial.causes_late_write]:
        yield (
            f"zombie paused the program only at its first request to {join_with_and(names)}, and"
            " not between a read and a write that relies on it"
        )
        if profile.database_outputs and profile.pace.commits is CommitExtent.NONE:
            yield (
                "zombie compared only the final rows, so it misses a late write that also rewinds"
                " the stored offsets, if the program then reads the input again and fixes the rows"
            )
    if any(_has_held_newest_value(run, profile) for run in runs):
        yield (
            "zombie can miss a late write, because it held records that no newer value of their key"
            " follows; give the input keys, and several different values for each key"
        )
    has_repeated_input = any(trial.scenario_id == "no-commit" for trial in finished)
    if has_repeated_input and (lacks_proxy or profile.covering):
        yield "no-commit can miss a batch that the program drops for one repeated record"
    has_other_outputs = bool(outputs.difference(profile.output_topics))
    if has_other_outputs and (names := [name for name in _ONLY_AT_BROKERS if name in chosen]):
        yield f"{join_with_and(names)} delayed no write to a database or an HTTP service"


def _has_held_newest_value(run: History, profile: Profile) -> bool:
    """Whether the paused instance was given a record whose late write may change nothing."""
    if run.abandoned or not (run.trial and run.trial.causes_late_write):
        return False
    held = {line for portion in run.events_of(InputGiven)[1:2] for line in portion.lines}
    return not held <= profile.options.outdated_lines
