"""Judges the history of one run of a trial: how it has ended, and what it has found."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from kcluster.basics.wording import join_with_and, pluralize
from kcluster.tools.trials.program_checks import causes, refusals
from kcluster.tools.trials.program_checks.account import Account
from kcluster.tools.trials.program_checks.comparison import ResultDifference
from kcluster.tools.trials.program_checks.decision import Obstacle, RunOutcome
from kcluster.tools.trials.program_checks.diagnosis import diagnose
from kcluster.tools.trials.program_checks.expected_output import hint_for_other_results
from kcluster.tools.trials.program_checks.fault_points import COORDINATORS
from kcluster.tools.trials.program_checks.history import (
    CommitExtent,
    Committed,
    Ended,
    Exited,
    FaultEnded,
    History,
    Reading,
    Rebalanced,
)
from kcluster.tools.trials.program_checks.ledger import Ledger
from kcluster.tools.trials.program_checks.profile import Profile
from kcluster.tools.trials.program_checks.results import FindingKind
from kcluster.tools.trials.program_checks.run_comparison import (
    RunComparison,
    find_loss,
    has_references,
)
from kcluster.tools.trials.program_checks.scenarios import Trial
from kcluster.tools.trials.program_checks.waiting import Pace, Progress, Status, assess
from kcluster.tools.trials.report import OutcomeName, Step, TrialFinding, TrialReport


def pace_of(trial: Trial, profile: Profile) -> Pace:
    """Return the pace to which a run is held. A program need not repeat a commit that has failed at
    a fault point, because its next commit covers the record."""
    pace = profile.pace
    if trial.fault_target == COORDINATORS and not pace.is_fed:
        return replace(pace, commits=min(pace.commits, CommitExtent.PART))
    return pace


class CheckedRun(NamedTuple):
    history: History
    outcome: RunOutcome
    """What the verdict follows from."""
    report: TrialReport
    """What the user reads."""


class _Assessment(NamedTuple):
    obstacle: Obstacle | None = None
    text: str = ""
    """Describes the obstacle."""
    accounts: Sequence[Account] = ()
    differences: Sequence[ResultDifference] = ()


NO_EFFECT: Final = (
    "all results came in spite of the failure, so none of that input's results depends on it, as"
    " with a health check, a cache, or a table that is not compared"
)


def check(
    history: History, profile: Profile, references: Sequence[History], *, may_vary: bool = False
) -> CheckedRun:
    """Return the outcome and the report of one run of a trial. `may_vary` says that no third
    reference will show whether new values vary without faults too."""
    trial = history.trial
    assert trial is not None
    if history.abandoned:
        assessment = _Assessment(history.abandoned.obstacle, history.abandoned.text)
    elif has_references(history, profile, references):
        comparison = RunComparison(history, profile, references)
        assessment = _assess_results(history, profile, comparison, may_vary=may_vary)
    else:
        text = "a run without faults that the comparison needs has failed"
        assessment = _Assessment(Obstacle.NO_REFERENCE, text)
    obstacle, text, accounts, differences = assessment
    requests = refusals.refusals_that_hide_losses(history)
    if requests and not find_loss(differences) and obstacle is not Obstacle.UNFINISHED:
        obstacle = Obstacle.REFUSED_REQUESTS
        text = f"{refusals.refusal_text(requests)}, so a loss could go unnoticed"
    report = _report_without_findings(trial, history)
    if not history.abandoned:
        differences = [*differences, *_exits_at_rebalance(history)]
    findings = [_make_finding(difference, history, profile) for difference in differences]
    if fault := trial.point_fault:
        findings = [
            replace(finding, point=fault.description, steps=report.steps) for finding in findings
        ]
    outcome = RunOutcome(
        trial=trial,
        obstacle=obstacle,
        accounts=accounts,
        finding_kinds={finding.kind for finding in findings},
        has_failed=any(finding.fails for finding in findings),
    )
    report = replace(
        report,
        outcome=_name_of_outcome(outcome),
        reason=text,
        findings=findings,
        is_compared=obstacle not in (Obstacle.UNFINISHED, Obstacle.STUCK_AT_MALFORMED),
    )
    return CheckedRun(history, outcome, report)


def _name_of_outcome(outcome: RunOutcome) -> OutcomeName:
    """Return the word that JSON has for the outcome."""
    match outcome.obstacle:
        case None | Obstacle.UNFINISHED | Obstacle.STUCK_AT_MALFORMED:
            return "differs" if outcome.finding_kinds else "same"
        case Obstacle.NOT_APPLICABLE:
            return "not-applicable"
        case Obstacle.NOT_TRIGGERED | Obstacle.STOPPED:
            return "not-provoked"
        case Obstacle.OVERWRITTEN:
            return "inconclusive"
        case _:
            return "not-provoked" if outcome.is_needless else "inconclusive"


def _assess_results(
    history: History, profile: Profile, comparison: RunComparison, *, may_vary: bool
) -> _Assessment:
    assert history.trial is not None
    progress = Progress.from_events(history.events)
    [end] = history.events_of(Ended)
    pace = pace_of(history.trial, profile)
    status = assess(progress, pace, comparison.shortfall().completeness, end.at_s)
    compared = comparison.compare(history.results)
    accounts = [of_output.account for of_output in compared]
    differences = [difference for of_output in compared for difference in of_output.differences]
    if status in (Status.STUCK, Status.CRASH_LOOP):
        kind = FindingKind.STUCK if status is Status.STUCK else FindingKind.CRASH_LOOP
        stall = ResultDifference(kind, "", 0, end.printed)
        if not comparison.ledger.has_unreadable_record:
            return _Assessment(Obstacle.UNFINISHED, "", accounts, [stall])
        # The aborted records come before their marker, so the program may have processed them.
        aborted = [found for found in differences if found.kind is FindingKind.ABORTED]
        obstacle, text = _describe_remainder(differences) or (Obstacle.STUCK_AT_MALFORMED, "")
        if not (text or aborted) and _may_hide_failing_aborted(comparison.ledger, profile):
            obstacle = Obstacle.UNFINISHED
        return _Assessment(obstacle, text, accounts, [*aborted, stall])
    if status is not Status.DONE:
        text = "the run ended before the program had used up its time"
        return _Assessment(Obstacle.ENDED_EARLY, text, accounts)
    if comparison.open_question() or (may_vary and comparison.has_unexpected_values()):
        text = "some values are new, and no run without faults has checked them"
        if remainder := _describe_remainder(differences):
            text += f"; {remainder[1]}"
        return _Assessment(Obstacle.NO_REFERENCE, text, accounts)
    has_loss = bool(find_loss(differences))
    differences += _stall(progress, comparison, has_loss=has_loss, may_be_idle=history.may_be_idle)
    if unproved := comparison.outputs_missing_without_faults(accounts):
        names = [output.name for output in unproved]
        differences = [found for found in differences if found.output not in names]
        if not find_loss(differences):
            text = f"a run without faults also lacks the results that are missing in {names[0]}"
            text += f"; try {hint_for_other_results(unproved[0])}"
            return _Assessment(Obstacle.RESULTS_MISSING, text, accounts, differences)
    if count := comparison.count_letters_for(differences):
        text = (
            f"results are missing, and {pluralize(count, 'record')} went to another topic or table,"
            " without showing for which input"
        )
        text += "".join(map(_hint_to_ignore, differences))
        others = [found for found in differences if found.kind is not FindingKind.LOST]
        return _Assessment(Obstacle.RESULTS_MISSING, text, accounts, others)
    if find_loss(differences):
        return _Assessment(None, "", accounts, differences)
    if remainder := _describe_remainder(differences):
        return _Assessment(*remainder, accounts, differences)
    if comparison.had_all_results_under_fault():
        return _Assessment(Obstacle.NO_EFFECT, NO_EFFECT, accounts, differences)
    if comparison.may_have_overwritten_loss():
        text = (
            "the fault was injected and no result is missing, but later records have followed,"
            " which can hide a loss"
        )
        return _Assessment(Obstacle.OVERWRITTEN, text, accounts, differences)
    return _Assessment(None, "", accounts, differences)


def _may_hide_failing_aborted(ledger: Ledger, profile: Profile) -> bool:
    """Whether aborted records would fail the test, and their results could pass for those of the
    records that the program has left uncommitted, as in a total."""
    would_fail = FindingKind.ABORTED in profile.options.failing_kinds
    return would_fail and bool(ledger.forbidden) and bool(profile.covering)


def _describe_remainder(differences: Sequence[ResultDifference]) -> tuple[Obstacle, str] | None:
    if loss := find_loss(differences):
        text = f"results of committed records are missing in {loss.output}"
        return (
            Obstacle.RESULTS_MISSING,
            f"{text}, such as {loss.examples[0]}{_hint_to_ignore(loss)}",
        )
    for difference in differences:
        if difference.has_new_values:
            text = f"no input explains some results in {difference.output}"
            text += f", such as {difference.examples[0]}"
            return Obstacle.UNEXPLAINED_RESULTS, text + _hint_to_ignore(difference)
    return None


def _hint_to_ignore(difference: ResultDifference) -> str:
    if not difference.fields:
        return ""
    names = join_with_and(difference.fields)
    options = " ".join(f"--ignore {shlex.quote(field)}" for field in difference.fields)
    return f"; if {names} may differ after a failure, add {options}"


def _stall(
    progress: Progress, comparison: RunComparison, *, has_loss: bool, may_be_idle: bool
) -> list[ResultDifference]:
    """Return the finding `stuck` if the program has finished only after it was restarted."""
    stop = progress.stop
    if stop is None:
        return []
    lacked_results = find_loss(comparison.differences(stop.results)) is not None
    was_idle = may_be_idle and not lacked_results
    if (stop.is_stalled and not was_idle) or (lacked_results and not has_loss):
        return [ResultDifference(FindingKind.STUCK, "", 0, stop.printed)]
    return []


def _exits_at_rebalance(history: History) -> list[ResultDifference]:
    """Return the finding `rebalance-exit` if an instance has exited after a second instance
    started."""
    for rebalance in history.events_of(Rebalanced):
        later = [event for event in history.events_of(Exited) if event.at_s >= rebalance.at_s]
        outputs = [
            rebalance.exit_printed,
            *(event.printed for event in later if not event.is_orderly),
        ]
        for printed in outputs:
            if printed is not None:
                return [ResultDifference(FindingKind.REBALANCE_EXIT, "", 0, printed)]
    return []


def _fails(difference: ResultDifference, profile: Profile) -> bool:
    """Whether a finding fails the test.

    A stale resource of an HTTP sink breaks exactly-once. In a topic, a stale key comes from a
    duplicate, and that duplicate breaks exactly-once too.
    """
    is_in_topic = difference.output in profile.output_topics
    is_stale_resource = difference.kind is FindingKind.STALE and not is_in_topic
    if is_stale_resource and profile.options.expect == "exactly-once":
        return True
    return difference.kind in profile.options.failing_kinds


def _make_finding(difference: ResultDifference, history: History, profile: Profile) -> TrialFinding:
    cause = diagnose(difference, history, profile)
    first = profile.first
    text, fix = causes.explain_cause(
        cause,
        profile.clients_in(history),
        first.is_share_group,
        protocols=first.protocols,
        has_manual_commits=profile.has_manual_commits,
        has_commits=any(run.events_of(Committed) for run in (first, history)),
    )
    return TrialFinding(
        kind=difference.kind,
        fails=_fails(difference, profile),
        output=difference.output,
        count=difference.count,
        examples=difference.examples,
        cause=text,
        cure=fix + _hint_to_ignore(difference),
    )


def _report_without_findings(trial: Trial, history: History) -> TrialReport:
    progress = Progress.from_events(history.events)
    readings = [] if history.is_job else history.events_of(Reading)
    begun_s = next((event.at_s for event in (*readings, *history.events)), 0)
    refusals_seen = [event.refusal for event in history.events_of(FaultEnded) if event.refusal]
    steps = [
        Step(round(max(event.at_s - begun_s, 0), 1), event.text)
        for event in history.events
        if event.text
    ]
    return TrialReport(
        name=trial.scenario.name,
        about=trial.wording_for(trial.target).about,
        outcome="same",
        steps=steps,
        exits=progress.exit_count + progress.has_crashed,
        cluster=history.kept_cluster,
        topic=trial.target.name if trial.names_target else "",
        variant=trial.scenario.variant,
        outlasted_s=max(
            (refusal.seconds for refusal in refusals_seen if refusal.is_outlasted), default=0
        ),
    )
