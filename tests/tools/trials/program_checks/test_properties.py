"""What holds for any history: a loss and a repetition show, and a delay changes nothing."""

from __future__ import annotations

import json
import random
from collections import Counter
from dataclasses import dataclass

import pytest

from kcluster.tools.trials.plan import BREAKS
from kcluster.tools.trials.program_checks.history import CommitExtent
from kcluster.tools.trials.program_checks.options import InputText
from kcluster.tools.trials.program_checks.results import STATE, FindingKind, ResultRecord
from kcluster.tools.trials.program_checks.waiting import LATE_S
from tests.support.histories import TIMEOUT_S, At, Program, copy_of, summary
from tests.support.seeds import quick_first

SEEDS = range(60)
FEW_QUICK_SEEDS = quick_first(SEEDS, 12, others="extended")


@dataclass
class Case:
    """A program that is right, with what a fault has left: repetitions, and excused records."""

    program: Program
    results: list[ResultRecord]
    output: str
    letters: list[ResultRecord]
    required: list[InputText]
    arguments: dict

    def outcome(self, results, *, start_s=0, commit_s=0, late_s=0):
        extent = self.program.commits or None
        half = {self.output: results[: len(results) // 2]}
        lifetime = [
            At(start_s, results=half, dead_letters=self.letters or None),
            At(start_s + commit_s, commits=extent),
            At(start_s + commit_s + late_s, results={self.output: results}),
        ]
        return summary(self.program.check(self.program.history(lifetime, **self.arguments)))


def random_inputs(rng):
    key_count = rng.choice([0, 3, 100])
    value_count = rng.choice([1, 4, 1000, 1000])
    form = rng.choice(['{{"item": {}}}', "item-{}"])
    return [
        InputText(
            ("in", number),
            f"k{number % key_count}" if key_count else None,
            form.format(number % value_count),
        )
        for number in range(rng.randint(10, 25))
    ]


def random_case(seed, *, has_duplicates):
    rng = random.Random(seed)
    inputs = random_inputs(rng)
    output = rng.choice(["out", "out", STATE])
    step_count = rng.choice([1, 1, 2])
    has_ids = step_count == 1 and len({record.value for record in inputs}) == len(inputs)
    attempts_max = 2 if has_ids else 1

    def results_of(record, attempt=1):
        return [
            ResultRecord.parse(
                0,
                None if output == STATE else record.key,
                json.dumps({"of": [record.key, record.value], "step": step, "attempt": attempt}),
                {},
            )
            for step in range(step_count)
        ]

    def process(records):
        attempts = Counter()
        results = []
        for record in records:
            attempts[record] += 1
            results += results_of(record, min(attempts[record], attempts_max))
        return {output: results}

    kind = rng.choice(["commits", "commits", "leaves the last", "fed", "commits nothing"])
    commits = {"leaves the last": CommitExtent.PART, "commits nothing": CommitExtent.NONE}
    program = Program(
        process,
        inputs,
        commits.get(kind, CommitExtent.ALL) if output != STATE else CommitExtent.ALL,
        {"is_fed": kind == "fed"},
    )
    excused = rng.sample(inputs, rng.choice([0, 0, 1, 3]))
    required = [record for record in inputs if record not in excused]
    results = process(required)[output]
    if has_duplicates:
        for record in rng.sample(required, rng.randint(0, 3)):
            results += results_of(record, attempt=rng.randint(1, attempts_max))
    arguments = {"scenario": rng.choice(["hold-one", "refuse", "no-commit", "zombie", "outage"])}
    letters = []
    if kind == "fed":
        arguments["rejected"] = [record.line for record in excused]
    else:
        letters = [copy_of(record) for record in excused]
    return rng, Case(
        program=program,
        results=results,
        output=output,
        letters=letters,
        required=required,
        arguments=arguments,
    )


@pytest.mark.parametrize("seed", SEEDS)
def test_without_all_copies_of_a_required_result_no_history_passes(seed):
    rng, case = random_case(seed, has_duplicates=True)
    assert not case.outcome(case.results) & {"lost", "inconclusive", "not compared"}
    victim = rng.choice(case.program.process(case.required)[case.output])

    def is_copy(result):
        return result.fields | {"value.attempt": "1"} == victim.fields

    assert "lost" in case.outcome([result for result in case.results if not is_copy(result)])


@pytest.mark.parametrize("seed", FEW_QUICK_SEEDS)
def test_a_repeated_result_breaks_exactly_once(seed):
    rng, case = random_case(seed, has_duplicates=False)
    assert not case.outcome(case.results) & BREAKS["exactly-once"]
    # An equal result of an excused record may be there too, so it takes one more than those.
    repeated = rng.choice(case.results)
    allowed = case.program.all_results[case.output].count(repeated)
    results = list(case.results)
    for _ in range(allowed - results.count(repeated) + 1):
        results.insert(rng.randint(0, len(results)), repeated)
    assert FindingKind.DUPLICATES in case.outcome(results)


@pytest.mark.parametrize("seed", FEW_QUICK_SEEDS)
def test_delays_within_the_limits_do_not_change_the_outcome(seed):
    rng, case = random_case(seed, has_duplicates=True)
    results = case.results[rng.choice([0, 0, 1]) :]
    late_limit_s = LATE_S if case.program.commits else TIMEOUT_S / 2
    delays = {
        "start_s": rng.uniform(0, TIMEOUT_S / 2),
        "commit_s": rng.uniform(0, TIMEOUT_S / 2),
        "late_s": rng.uniform(0, late_limit_s - 1),
    }
    assert case.outcome(results, **delays) == case.outcome(results)
