"""The verdict for each obstacle in each kind of trial, beside a trial that has passed."""

from __future__ import annotations

import pytest

from kcluster.tools.trials.program_checks.account import Account
from kcluster.tools.trials.program_checks.decision import (
    Circumstances,
    Obstacle,
    RunOutcome,
    decide,
)
from kcluster.tools.trials.program_checks.fault_points import (
    FaultPoint,
    PointFailure,
    PointFault,
    Target,
    TargetKind,
)
from kcluster.tools.trials.program_checks.results import ResultRecord
from kcluster.tools.trials.program_checks.scenarios import Trial

OUT = Target(TargetKind.TOPIC, "out")
AUDIT = Target(TargetKind.TOPIC, "audit")
DATABASE = Target(TargetKind.TCP, "$DB")
POINT = PointFault(FaultPoint(target=OUT, name="Produce"), PointFailure.ONCE)
BALANCED = Account([], [], [])
RESULT = ResultRecord.from_value("paid")
PASSED = RunOutcome(trial=Trial("no-commit", OUT), obstacle=None, accounts=[BALANCED])
CIRCUMSTANCES = Circumstances(has_run_to_end=True, smaller_topics=["audit"])

ALWAYS = {None, Obstacle.NOT_APPLICABLE, Obstacle.STUCK_AT_MALFORMED}
NOT_TRIGGERED = {Obstacle.NOT_TRIGGERED}
HARMLESS = {*NOT_TRIGGERED, Obstacle.TOO_LITTLE_INPUT, Obstacle.NO_EFFECT, Obstacle.OVERWRITTEN}


def passing_obstacles(trial, accounts):
    runs = [RunOutcome(trial=trial, obstacle=one, accounts=accounts) for one in (None, *Obstacle)]
    return {run.obstacle for run in runs if decide([PASSED, run], CIRCUMSTANCES) == "ok"}


@pytest.mark.parametrize(
    ("trial", "allowed"),
    [
        (Trial("refuse", OUT), set()),
        (Trial("refuse", AUDIT), set()),
        (Trial("refuse", AUDIT, names_target=True), NOT_TRIGGERED),
        (Trial("refuse", DATABASE, is_single=True), NOT_TRIGGERED),
        (Trial("refuse", OUT, point_fault=POINT), HARMLESS),
        (Trial("outage", OUT), HARMLESS),
    ],
)
def test_only_these_obstacles_allow_a_pass_and_none_with_a_remainder(trial, allowed):
    assert passing_obstacles(trial, [BALANCED]) == ALWAYS | allowed
    assert passing_obstacles(trial, []) == {Obstacle.NOT_APPLICABLE} | allowed
    for remainder in (Account([], [RESULT], []), Account([], [], [RESULT])):
        assert not passing_obstacles(trial, [BALANCED, remainder])
        assert not RunOutcome(trial=trial, obstacle=None, accounts=[remainder]).is_withstood
