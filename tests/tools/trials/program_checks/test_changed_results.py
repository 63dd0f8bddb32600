"""A sweep through `judge`: a history that passes does not pass any more when a result is changed.

The cases are each scenario, with each kind of output, beside each thing that excuses something.
"""

from __future__ import annotations

import itertools
import random
from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from kcluster.tools.trials.program_checks.history import Histories, InputAborted
from kcluster.tools.trials.program_checks.results import FindingKind, ResultRecord
from kcluster.tools.trials.program_checks.scenarios import SCENARIOS
from kcluster.tools.trials.program_checks.verdict import judge
from tests.support.changed_results import INPUTS, OUTPUT_KINDS, changes
from tests.support.histories import copy_of

BESIDE = ("nothing", "a dead letter", "an alert", "a malformed record")
ALERT = ResultRecord.from_value("a write has failed")
DIVERTED = INPUTS[6]
STRICT = frozenset(FindingKind)
DEFAULT = frozenset({FindingKind.LOST})


def history_with(program, results, scenario, beside):
    history = program.finished(results, scenario=scenario)
    if SCENARIOS[scenario].aborts_input:
        last_portion = history.events[4]
        history.events[4] = InputAborted(at_s=last_portion.at_s, lines=last_portion.lines)
    if beside == "a malformed record":
        history.events[2] = replace(history.events[2], has_malformed=True)
    letters = {"a dead letter": copy_of(DIVERTED), "an alert": ALERT}
    if beside in letters:
        history.dead_letters = {"dead": [letters[beside]]}
    return history


def passes(program, history, failing_kinds):
    """Whether the command passes with this history, and one of another trial that is right."""
    program.add_references_for(history)
    options = replace(program.options_for_checker, failing_kinds=failing_kinds)
    other = "evict" if history.trial.scenario.name != "evict" else "hold-one"
    trials = [history, program.finished(program.all_results, scenario=other)]
    report = judge(Histories(options=options, references=program.references, trials=trials))
    return report.verdict == "ok"


def wrong_passes(kind_name, scenario, beside) -> Iterator[str]:
    kind = OUTPUT_KINDS[kind_name]
    program = kind.program()
    lines = history_with(program, {}, scenario, beside).lines_given()
    records = [record for record in INPUTS if record.line in lines]
    if beside == "a dead letter":
        records.remove(DIVERTED)

    def passes_with(items, failing_kinds):
        history = history_with(program, {kind.name: kind.encode(items)}, scenario, beside)
        return passes(program, history, failing_kinds)

    items = kind.items_of(records)
    strict = STRICT - {FindingKind.DEAD_LETTERS}  # The dead letter itself is no change.
    assert passes_with(items, strict)
    for change in changes(items, random.Random(f"{kind_name} {scenario} {beside}")):
        # What does not pass with the defaults does not pass with --strict either.
        if passes_with(change.items, DEFAULT if change.takes_effect_away else strict):
            yield change.name


def cases():
    """Yield all cases. The quick suite has each scenario with each kind of output, and takes turns
    with what is beside the change."""
    for turn, (kind_name, scenario) in enumerate(itertools.product(OUTPUT_KINDS, SCENARIOS)):
        for beside in BESIDE:
            marks = [] if beside == BESIDE[turn % len(BESIDE)] else [pytest.mark.extended]
            yield pytest.param(kind_name, scenario, beside, marks=marks)


@pytest.mark.parametrize(("kind_name", "scenario", "beside"), list(cases()))
def test_no_changed_result_passes(kind_name, scenario, beside):
    assert not list(wrong_passes(kind_name, scenario, beside))
