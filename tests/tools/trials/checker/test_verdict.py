"""How the runs of a trial add up to its outcome, and the trials to the verdict."""

from __future__ import annotations

from msgspec.structs import replace

from kcluster.tools.trials.checker.fault_points import (
    FaultPoint,
    PointFailure,
    PointFault,
    Target,
    TargetKind,
)
from kcluster.tools.trials.checker.history import STOPPED, Abandoned, Histories, History
from kcluster.tools.trials.checker.scenarios import Trial
from kcluster.tools.trials.checker.verdict import judge
from kcluster.tools.trials.report import Report
from tests.support.histories import ORDERS, Program, copies, finishes, summary

OUT = Target(TargetKind.TOPIC, "out")
PRODUCE_FAILS = PointFault(FaultPoint(target=OUT, name="Produce"), PointFailure.ONCE)
COMPLETE = finishes(copies(ORDERS))
REPEATED = finishes(copies([ORDERS[0], *ORDERS]))


def report_of(program: Program, *runs: History) -> Report:
    options = program.profile.options
    return judge(Histories(options=options, references=program.references, trials=list(runs)))


def abandoned(trial: Trial, outcome="not-provoked", reason="no request came") -> History:
    return History(trial=trial, abandoned=Abandoned(outcome, reason))


def test_a_trial_has_not_passed_if_a_loss_elsewhere_has_cut_off_its_fault_points():
    program = Program()
    passed = program.history(COMPLETE, scenario="refuse")
    cut_off = abandoned(replace(passed.trial, point_fault=PRODUCE_FAILS), reason=STOPPED)
    [trial] = report_of(program, passed, cut_off).trials
    assert (trial.outcome, trial.reason) == ("not-provoked", STOPPED)

    warned = program.history(REPEATED, scenario="refuse")
    [trial] = report_of(program, warned, cut_off).trials
    assert summary(trial) == {"duplicates"}
