"""Judges the history of one run of a trial: how it has ended, and how its results differ.

The checker cannot compute the results of a record. It looks them up in a reference that had the
same input, and `needed_references` says which inputs these are.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec
from msgspec.structs import replace

from kcluster.basics.model import pluralize
from kcluster.tools.trials.checker import causes, refusals
from kcluster.tools.trials.checker.comparison import (
    ResultDifference,
    compare_results,
    has_unexpected_values,
)
from kcluster.tools.trials.checker.diagnosis import diagnose
from kcluster.tools.trials.checker.expected_output import ExpectedOutput
from kcluster.tools.trials.checker.history import (
    Ended,
    FaultEnded,
    History,
    InputGiven,
    Reading,
    ResultsRead,
)
from kcluster.tools.trials.checker.ledger import Ledger, build_ledger
from kcluster.tools.trials.checker.options import Line
from kcluster.tools.trials.checker.profile import Profile
from kcluster.tools.trials.checker.results import FindingKind, ResultRecord, Results
from kcluster.tools.trials.checker.waiting import Completeness, Progress, Status, assess
from kcluster.tools.trials.report import Step, TrialFinding, TrialReport


class Shortfall(msgspec.Struct, frozen=True):
    """How far the results of a run are from complete."""

    missing_count: int
    completeness: Completeness


def find_reference(references: Sequence[History], lines: Sequence[Line]) -> History | None:
    """Return the first run without faults that had exactly this input."""
    wanted = set(lines)
    return next((history for history in references if set(history.lines_given()) == wanted), None)


def needed_references(history: History, profile: Profile) -> list[list[Line]]:
    """Return the inputs whose results without faults `check` needs for this history."""
    if history.abandoned:
        return []
    ledger = build_ledger(history, profile.options)
    inputs = [ledger.given, ledger.required]
    if history.trial and history.trial.is_single:
        inputs.append(history.events_of(InputGiven)[0].lines)
    if not ledger.optional:
        inputs += [history.lines_given(before=event) for event in history.events_of(ResultsRead)]
    return inputs


class RunComparison:
    """Compares the results of one run with those that its ledger requires and allows."""

    def __init__(self, history: History, profile: Profile, references: Sequence[History]) -> None:
        assert history.trial is not None
        self._history = history
        self._trial = history.trial
        self._profile = profile
        self._references = references
        self.ledger: Ledger = build_ledger(history, profile.options)
        self._outputs = [*map(self._allowed_results, profile.outputs)]

    def _results_without_faults(self, lines: Sequence[Line]) -> Results:
        reference = find_reference(self._references, lines)
        assert reference is not None, "see needed_references"
        return reference.results

    def _allowed_results(self, output: ExpectedOutput) -> ExpectedOutput:
        """Return the output with the results of the required and the optional records."""
        allowed = self._results_without_faults(self.ledger.given)
        output = output.with_results(allowed.get(output.name, []))
        if self._trial.is_single:
            before = self._results_without_faults(self._history.events_of(InputGiven)[0].lines)
            output = output.for_single_record_trial(before.get(output.name, []))
        return output

    def _results_of_input(self, output: ExpectedOutput, results: Results) -> list[ResultRecord]:
        """Return the results in an output, without the one that a malformed record may have: the
        first that is new."""
        own = results.get(output.name, [])
        if not self.ledger.malformed_count or output.by_last_value:
            return own
        identify = output.row_identity if output.trends else output.compared_fields
        known = {*map(identify, output.results)}
        new = next((result for result in own if identify(result) not in known), None)
        return [result for result in own if result is not new]

    def _results_of(self, record_count: int, output: ExpectedOutput) -> int:
        """Return how many results so many input records have at most, if all have equally many."""
        per_record = -(-len(output.results) // len(self.ledger.given))  # rounded up
        return record_count * per_record

    def shortfall(self) -> Shortfall:
        """Compare the results with all that are allowed. This needs no reference of the required
        records, so a run can ask it while it waits."""
        excuse_count = len(self.ledger.optional) + len(self.ledger.unclear_letters)
        missing_count = 0
        is_excusable = True
        for output in self._outputs:
            results = self._results_of_input(output, self._history.results)
            count = sum(difference.missing_count for difference in compare_results(output, results))
            missing_count += count
            is_excusable &= count <= self._results_of(excuse_count, output)
        if not missing_count:
            return Shortfall(0, Completeness.COMPLETE)
        completeness = Completeness.EXCUSABLE if is_excusable else Completeness.MISSING
        return Shortfall(missing_count, completeness)

    def has_unexpected_values(self) -> bool:
        """Whether the run has values that the references lack. They may also vary without faults,
        which a third reference shows."""
        return any(
            has_unexpected_values(output, self._results_of_input(output, self._history.results))
            for output in self._outputs
        )

    def differences(self, results: Results) -> list[ResultDifference]:
        return [
            difference
            for output in self._outputs
            for difference in self._differences_in(output, results)
        ]

    def _differences_in(
        self, output: ExpectedOutput, results: Results
    ) -> Iterator[ResultDifference]:
        ledger = self.ledger
        if not (self._trial.scenario.can_skip_input or self._trial.is_single):
            output = replace(output, trends={}, earlier=frozenset())
        own = self._results_of_input(output, results)
        required = None
        if ledger.optional:
            required = self._results_without_faults(ledger.required).get(output.name, [])
        # A dead letter may also be a result that could not be written.
        unwritten = self._unwritten_results(output)
        differences = compare_results(output, own, required)
        loss = _loss(
            compare_results(output, own + unwritten, required) if unwritten else differences
        )
        if loss:
            yield loss
        elif (ledger.dead_lettered or unwritten) and (
            absent := _loss(compare_results(output, own))
        ):
            yield replace(absent, kind=FindingKind.DEAD_LETTERS)
        for difference in differences:
            is_surplus = difference.kind in (FindingKind.DUPLICATES, FindingKind.WRONG_TOTALS)
            # A program that counts records also counts the malformed one.
            counts_malformed = (
                ledger.malformed_count and difference.kind is FindingKind.WRONG_TOTALS
            )
            if is_surplus and ledger.forbidden:
                yield replace(difference, kind=FindingKind.ABORTED)
            elif difference.kind is not FindingKind.LOST and not counts_malformed:
                yield difference

    def _unwritten_results(self, output: ExpectedOutput) -> list[ResultRecord]:
        """Return the dead letters that name no input record, and equal a result of this output."""
        if not self.ledger.unclear_letters:
            return []
        known = output.count_by_fields(output.results)
        letters = self.ledger.unclear_letters
        return [letter for letter in letters if output.compared_fields(letter) in known]

    def why_losses_are_unclear(self, differences: Sequence[ResultDifference]) -> str:
        """Return a reason if there are enough unclear dead letters for the missing results. They
        may then stand for these results or not."""
        losses = {one.output: one.count for one in differences if one.kind is FindingKind.LOST}
        unwritten = {id(letter) for out in self._outputs for letter in self._unwritten_results(out)}
        count = len(self.ledger.unclear_letters) - len(unwritten) - self.ledger.malformed_count
        if not losses or any(
            losses.get(output.name, 0) > self._results_of(max(count, 0), output)
            for output in self._outputs
        ):
            return ""
        return (
            f"results are missing, and the {pluralize(count, 'record')} that went to a topic that"
            " is empty without faults do not show which input they stand for"
        )

    def why_fault_had_no_effect(self) -> str:
        """Return a reason if all results were there while a dependency was failing."""
        for event in () if self.ledger.optional else self._history.events_of(ResultsRead):
            expected = self._results_without_faults(self._history.lines_given(before=event))
            if all(_has_all(output, event.results, expected) for output in self._profile.outputs):
                return (
                    "all results came in spite of the failure, so nothing that is compared depends"
                    " on it; --state has to print what the program stores there"
                )
        return ""


def _has_all(output: ExpectedOutput, results: Results, expected: Results) -> bool:
    """Whether an output has the expected results, apart from repetitions."""
    actual = output.count_run_by_fields(results)
    wanted = output.count_run_by_fields(expected)
    return not (wanted - actual or actual.keys() - wanted.keys())


def _loss(differences: Sequence[ResultDifference]) -> ResultDifference | None:
    return next((one for one in differences if one.kind is FindingKind.LOST), None)


def check(history: History, profile: Profile, references: Sequence[History]) -> TrialReport:
    """Return the report of one run of a trial, with its findings."""
    report = _report_without_findings(history)
    if history.abandoned:
        return replace(report, outcome=history.abandoned.outcome, reason=history.abandoned.reason)
    comparison = RunComparison(history, profile, references)
    progress = Progress.from_events(history.events)
    [end] = history.events_of(Ended)
    status = assess(progress, profile.pace, comparison.shortfall().completeness, end.at_s)
    reason = ""
    if status is Status.DONE:
        differences = comparison.differences(history.results)
        differences += _stall(progress, comparison, has_loss=bool(_loss(differences)))
        if reason := comparison.why_losses_are_unclear(differences):
            differences = [one for one in differences if one.kind is not FindingKind.LOST]
        elif not _loss(differences):
            reason = comparison.why_fault_had_no_effect() or _why_refusals_hide_losses(history)
    elif status in (Status.STUCK, Status.CRASH_LOOP):
        kind = FindingKind.STUCK if status is Status.STUCK else FindingKind.CRASH_LOOP
        differences = [ResultDifference(kind, "", 0, end.printed)]
        report = replace(report, is_compared=False)
    else:
        differences = []
        reason = "the run ended before the program had used up its time"
    findings = [_make_finding(difference, history, profile) for difference in differences]
    if reason:
        return replace(report, outcome="inconclusive", reason=reason, findings=findings)
    return replace(report, outcome="differs" if findings else "same", findings=findings)


def _stall(
    progress: Progress, comparison: RunComparison, *, has_loss: bool
) -> list[ResultDifference]:
    """Return the finding `stuck` if the program has finished only after it was restarted."""
    stop = progress.stop
    if stop is None:
        return []
    if stop.is_stalled or (not has_loss and _loss(comparison.differences(stop.results))):
        return [ResultDifference(FindingKind.STUCK, "", 0, stop.printed)]
    return []


def _why_refusals_hide_losses(history: History) -> str:
    if requests := refusals.refusals_that_hide_losses(history):
        return f"{refusals.refusal_text(requests)}, so a loss could go unnoticed"
    return ""


def _make_finding(difference: ResultDifference, history: History, profile: Profile) -> TrialFinding:
    cause = diagnose(difference, history, profile)
    clients = history.clients | profile.first.clients
    text, fix = causes.explain_cause(cause, clients, profile.first.is_share_group)
    return TrialFinding(
        kind=difference.kind,
        fails=difference.kind in profile.options.failing_kinds,
        output=difference.output,
        count=difference.count,
        examples=difference.examples,
        cause=text,
        cure=fix,
    )


def _report_without_findings(history: History) -> TrialReport:
    trial = history.trial
    assert trial is not None
    progress = Progress.from_events(history.events)
    readings = history.events_of(Reading)
    begun_s = readings[0].at_s if readings and not history.is_job else 0
    steps = [
        Step(round(max(event.at_s - begun_s, 0), 1), event.text)
        for event in history.events
        if event.text
    ]
    return TrialReport(
        name=trial.scenario.name,
        about=trial.wording.about,
        outcome="same",
        steps=steps,
        exits=progress.exit_count + progress.has_crashed,
        cluster=history.kept_cluster,
        topic=trial.target.name if trial.names_target else "",
        variant=trial.scenario.variant,
        outlasted_s=sum(event.outlasted_s for event in history.events_of(FaultEnded)),
    )
