"""Runs the program without faults, and learns what it reads and writes.

The references differ in what must not matter: in their offsets, and in the portions in which the
input comes. What differs in their results then is left out of the comparison
(`result_comparison.py`).
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Container, Mapping, Sequence
from itertools import chain
from typing import Final

import msgspec

from kcluster.basics import clock
from kcluster.basics.model import TopicPartition, join_truncated
from kcluster.errors import Unhealthy
from kcluster.tools.trials.causes import ClientProfile
from kcluster.tools.trials.dependencies import BREAK, DependencyFaultMethod
from kcluster.tools.trials.feeders import CommandFeeder, TopicFeeder
from kcluster.tools.trials.plan import Line, TrialPlan
from kcluster.tools.trials.result_comparison import (
    FIELDS_NAMED,
    ExpectedOutput,
    ResultRecord,
    infer_expected_output,
    with_row_trends,
)
from kcluster.tools.trials.run import (
    QUIET_S,
    STATE,
    ProgramRun,
    SharedSetup,
    dirty_database_error,
    open_run,
)

BORDERS: Final = (0.2, 0.55, 0.35)
"""The share of the input in the first portion of each reference."""

FAULT_BEGINS, FAULT_ENDS = 0.2, 0.8
"""The part of the input that comes under a fault, as shares of its records."""

COMMIT_PROBE_S: Final = 10
"""A program without a group that has committed nothing for this long counts as one that never does.
Clients commit automatically every 5 s."""


class InputPhases(msgspec.Struct, frozen=True):
    """The input of a trial: what comes before its fault, under it, and after the repair."""

    before: list[Line]
    under: list[Line]
    after: list[Line]
    is_single: bool = False
    """Whether one record comes under the fault, so that no other record can hide its loss."""


class ReferenceRun(msgspec.Struct, frozen=True):
    """What one run of the program without faults has shown."""

    results: dict[str, list[ResultRecord]]
    """The results, by the name of their output."""
    ends: dict[TopicPartition, int]
    groups: list[str]
    is_share_group: bool
    commit_s: float
    usages: set[ClientProfile]
    rss_bytes: int
    processor_s: float = 0
    has_group: bool = True
    """False if the program assigns its partitions itself."""
    early_results: dict[str, list[ResultRecord]] = {}
    """The results of the first portion."""
    written: list[str] = []
    """All topics with results, also those that are not compared."""
    commits: bool = True
    dependencies: dict[str, DependencyFaultMethod] = {}
    """The dependencies that the program uses."""


class Baseline(msgspec.Struct, frozen=True):
    """What the runs without faults have shown together. Trials are compared with it."""

    first: ReferenceRun
    outputs: list[ExpectedOutput]
    covering: frozenset[str] = frozenset()
    """The outputs in which one record can hide the loss of another, because it overwrites a row, or
    because its duplicate equals the lost result."""

    @property
    def output_topics(self) -> list[str]:
        """The output topics, those with the most results first."""
        topics = {tp.topic for tp in self.first.ends}
        names = [output.name for output in self.outputs if output.name in topics]
        return sorted(names, key=lambda name: -len(self.first.results.get(name, ())))

    @property
    def main_output(self) -> str:
        """The topic with the most results, or else the state, or else an HTTP sink."""
        return next(iter(self.output_topics), self.outputs[-1].name)

    def differs(self, results: Mapping[str, list[ResultRecord]], names: Container[str]) -> bool:
        """Whether `results` differ from the fault-free results of the whole input, in one of the
        outputs in `names`."""
        return any(
            output.count_run_by_fields(results) != output.count_by_fields(output.results)
            for output in self.outputs
            if output.name in names
        )

    def has_expected_results(
        self, results: Mapping[str, list[ResultRecord]], expected: Mapping[str, list[ResultRecord]]
    ) -> bool:
        """Whether these results are the expected ones, apart from repetitions."""
        for output in self.outputs:
            actual, wanted = map(output.count_run_by_fields, (results, expected))
            if wanted - actual or actual.keys() - wanted.keys():
                return False
        return True

    def busiest_partition(self, topic: str) -> TopicPartition:
        """The partition of an output topic that has the most results."""
        counts = Counter(result.partition for result in self.first.results[topic])
        return TopicPartition(topic, max(sorted(counts), key=counts.__getitem__))


def run_reference(
    setup: SharedSetup, number: int, input_lines: Sequence[Line] | None = None
) -> ReferenceRun:
    """Run the program without faults, as the reference with this number (from 0). `input_lines` has
    the input to use, if not all. Raises Unhealthy when the program does not do its work."""
    with open_run(setup, "reference", "without faults") as run:
        feeder = run.feeder
        if number and isinstance(feeder, TopicFeeder):
            feeder.shift_start_offsets()
        run.start_first_time()
        run.check_database_is_clean()
        early_results, commit_s = {}, 0.0
        if input_lines is None:
            run.send_input(run.encoded_records(setup.input_slice(0, BORDERS[number])))
            _await_first_commit(run)
            # The program has just committed, so the next commit shows its interval.
            committed_s, position = time.monotonic(), feeder.position
            early_results = {name: run.results_so_far(name) for name in _output_names(run)}
            run.send_input(run.encoded_records(setup.input_slice(BORDERS[number], 1)))
            if feeder.has_commits:
                _wait_or_fail(run, lambda: feeder.position != position or feeder.is_all_consumed)
            commit_s = time.monotonic() - committed_s
            setup.commit_s = max(setup.commit_s, commit_s)
        else:
            run.send_input(run.encoded_records(input_lines))
        _wait_or_fail(run, lambda: run.is_done(setup.plan.settle))
        if run.plan.state and run.dependencies.request_count:
            _await_stable_database(run)
        if isinstance(feeder, CommandFeeder) and len(feeder.acknowledged) < feeder.position:
            what = "the program does not acknowledge each input without a fault"
            raise Unhealthy(what, feeder.refusal)
        dependencies = dict(run.dependencies.used_dependencies()) if input_lines is None else {}
        return ReferenceRun(
            {name: run.read_results(name) for name in _output_names(run)},
            run.ends,
            [group.group for group in feeder.groups],
            feeder.is_share_group,
            commit_s,
            run.usages,
            run.programs.rss_bytes(),
            run.programs.cpu_time_s(),
            feeder.has_group,
            early_results,
            _written_topics(run),
            run.commits or feeder.is_all_consumed,  # Its first commit may have come late.
            dependencies
            | ({BREAK: DependencyFaultMethod.COMMANDS} if run.plan.break_command else {}),
        )


def _await_first_commit(run: ProgramRun) -> None:
    """Wait until the program has committed the first part of its input, or has shown that it never
    commits. A member of a group gets the whole timeout, because Kafka Streams commits every 30
    s."""
    setup, feeder = run.setup, run.feeder
    probe_s = max(COMMIT_PROBE_S, setup.plan.settle)

    def has_committed_or_never_will() -> bool:
        if setup.is_job:
            return (run.instance.exit_code == 0 and not feeder.has_commits) or run.is_done(QUIET_S)
        never_commits = not (feeder.has_group or feeder.has_commits) and run.idle_s >= probe_s
        return never_commits or (feeder.has_commits and feeder.is_nearly_consumed)

    is_confirmed = run.wait(has_committed_or_never_will)
    run.refresh_progress()
    is_working = run.instance.exit_code == (0 if setup.is_job else None)
    has_results = _written_topics(run) or run.plan.state or run.plan.http_sinks
    if is_working and not feeder.has_commits and has_results:
        run.commits = feeder.expects_commits = False
        setup.commit_s = max(setup.commit_s, 0 if setup.is_job else probe_s)
    elif not (is_confirmed and is_working and feeder.has_commits):
        raise _stalled_error(run)


def _await_stable_database(run: ProgramRun) -> None:
    """Wait until the program has stopped changing its database, in case it stores results after it
    has committed their input. Its requests alone do not show that, because they may be health
    checks."""
    for _ in clock.attempts_within(run.plan.timeout):
        requests, state = run.dependencies.request_count, run.read_results(STATE)
        run.sleep_until(bool, run.plan.settle / 2, "the last results")
        if run.dependencies.request_count == requests or run.read_results(STATE) == state:
            return


def _wait_or_fail(run: ProgramRun, is_over: Callable[[], object]) -> None:
    if not run.wait(is_over):
        raise _stalled_error(run)


def _stalled_error(run: ProgramRun) -> Unhealthy:
    feeder = run.feeder
    if isinstance(feeder, CommandFeeder) and not feeder.acknowledged:
        return run.failure_error(feeder.refusal)
    if not feeder.is_nearly_consumed:
        return run.unfinished_input_error()
    if run.setup.is_job:
        return run.failure_error("the job has not exited")
    return run.failure_error("the program keeps writing; name its result topics with --results")


def _written_topics(run: ProgramRun) -> list[str]:
    """The topics to which the program has written results."""
    counts = Counter(
        {topic: -len(given) for topic, given in run.setup.description.seed_records.items()}
    )
    for tp, end in run.ends.items():
        counts[tp.topic] += end
    return sorted(topic for topic in +counts if not run.is_library_topic(topic))


def _output_names(run: ProgramRun) -> list[str]:
    """The topics that are compared, the HTTP sinks, and the state."""
    topics = sorted(run.plan.outputs or _written_topics(run))
    return [*topics, *run.dependencies.sinks, *([STATE] if run.plan.state else [])]


def build_baseline(setup: SharedSetup, runs: Sequence[ReferenceRun]) -> Baseline:
    """Combine the runs without faults into what trials are compared with. Raises Unhealthy if they
    give nothing to compare."""
    plan, first = setup.plan, runs[0]
    names = sorted({name for run in runs for name in run.results if run.results[name]})
    others = first.results.keys() & {STATE, *first.dependencies}
    if empty := {*plan.outputs, *plan.last_value, *others} - {*names}:
        if written := sorted({tp.topic for tp, end in first.ends.items() if end} - empty):
            what = f"the program has no results in {min(empty)} without a fault"
            raise Unhealthy(what, f"it writes to {join_truncated(written, FIELDS_NAMED)}")
        raise _no_results_error(plan, f" in {min(empty)}")
    if not names:
        raise _no_results_error(plan, "")
    fields = {field for result in chain(*first.results.values()) for field in result.fields}
    ignored = {field for name in plan.ignore for field in _ignored_fields(name, fields)}
    outputs = [
        infer_expected_output(
            name,
            [run.results.get(name, []) for run in runs],
            by_last_value=name in plan.last_value,
            may_have_order=not first.is_share_group,
            ignored=ignored,
        )
        for name in names
    ]
    for output in outputs:
        before = output.count_by_fields(setup.first_state or ())
        if output.name == STATE and before == output.count_by_fields(output.results):
            raise dirty_database_error()
    setup.commits = any(run.commits for run in runs)
    if not setup.commits and names == [STATE] and not first.dependencies:
        raise Unhealthy(
            "the program commits no offsets and writes no topic",
            "so the brokers cannot see when it stores a result, which is when a fault has to come",
            "--dependency NAME, with which kcluster sees the requests to the database",
        )
    outputs = [_with_learned_row_trends(output, runs) for output in outputs]
    covering = {
        output.name
        for output in outputs
        if output.by_last_value or output.trends or not output.has_distinct_results
        or (output.name == STATE and len(output.results) < setup.input_record_count)
    }  # fmt: skip
    return Baseline(first, outputs, frozenset(covering))


def _with_learned_row_trends(
    output: ExpectedOutput, runs: Sequence[ReferenceRun]
) -> ExpectedOutput:
    if output.by_last_value:
        return with_row_trends(output, [runs[0].results[output.name]])
    if output.name != STATE:
        return output
    by_border = sorted(zip(BORDERS, runs, strict=False), key=lambda pair: pair[0])
    return with_row_trends(output, [run.early_results.get(STATE, []) for _, run in by_border])


def _ignored_fields(name: str, fields: set[str]) -> set[str]:
    """The field that `--ignore` names, or the fields inside it. Raises Unhealthy for none."""
    if named := {field for field in fields if f"{field}.".startswith((f"{name}.", f"{name}["))}:
        return named
    why = f"they have {join_truncated(sorted(fields), 3 * FIELDS_NAMED)}"
    raise Unhealthy(f"the results have no field {name!r} to ignore", why)


def _no_results_error(plan: TrialPlan, where: str) -> Unhealthy:
    return Unhealthy(
        f"the program has no results{where} without a fault",
        "it has processed its input without writing anything, so there is nothing to compare",
        "--settle 30s if results come late"
        + ("" if plan.state else ", or --state COMMAND if they are in a database"),
    )
