"""The profile of a program: what its first two runs without faults show. It is frozen before the
trials begin."""

from __future__ import annotations

import contextlib
import re
from collections import Counter
from collections.abc import Container, Sequence
from itertools import chain
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import join_truncated
from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks import refusals
from kcluster.tools.trials.program_checks.batch_inference import infer_batching, suspect_batching
from kcluster.tools.trials.program_checks.batches import Batching
from kcluster.tools.trials.program_checks.dead_letters import match_dead_letters
from kcluster.tools.trials.program_checks.expected_output import (
    FIELDS_NAMED,
    ExpectedOutput,
    infer_expected_output,
    with_row_trends,
)
from kcluster.tools.trials.program_checks.fault_points import REGISTRY, Target, TargetKind
from kcluster.tools.trials.program_checks.history import (
    CommitExtent,
    Committed,
    History,
    InputGiven,
    ResultsRead,
)
from kcluster.tools.trials.program_checks.libraries import ClientProfile, identify_clients
from kcluster.tools.trials.program_checks.options import CheckOptions, Line
from kcluster.tools.trials.program_checks.results import STATE, Results
from kcluster.tools.trials.program_checks.tables import (
    Database,
    is_key_of,
    learn_database,
    output_of_table,
    removed_rows,
)
from kcluster.tools.trials.program_checks.waiting import Pace, Progress

COMMIT_PROBE_S: Final = 10
"""If a program without a group has committed nothing for this long, it counts as a program that
never commits. Clients commit automatically every 5 s."""

WORK_TIMEOUTS: Final = 10
"""In the first references, a program may work for this many timeouts without a commit."""
WORK_FACTOR: Final = 2
"""Later, it may work this many times as long as those references have taken."""

_LIBRARY_TOPICS: Final = (
    # Kafka Streams: "Managing Streams Application Topics" in its developer guide
    ("StreamThread", r"{group}-(.+-(changelog|repartition)|.*subscription-re.+-topic)"),
    ("faust-", r"{group}-.+-(changelog|repartition)"),
    ("", r"(changelog|repartition)__{group}--.+"),  # Quix Streams: TopicManager._internal_name
)
"""A part of a library's client ids, and the names of the topics that it keeps for itself."""


class Profile(msgspec.Struct, frozen=True, kw_only=True):
    options: CheckOptions
    pace: Pace
    first: History
    """The first run without faults."""
    outputs: list[ExpectedOutput]
    covering: frozenset[str]
    """The outputs in which one record can hide the loss of another, because it overwrites a row, or
    because its duplicate equals the lost result."""
    usual_letters: dict[str, set[Line]]
    """The topics and tables of dead letters that the program also uses without faults, as for
    invalid records. Each has the input records that go there without faults."""
    has_manual_commits: bool = False
    """Whether the runs have shown that automatic commits are off. Only the fixes depend on it."""

    @property
    def output_topics(self) -> list[str]:
        """The output topics, those with the most results first."""
        topics = self.first.partition_counts
        names = [output.name for output in self.outputs if output.name in topics]
        return sorted(names, key=lambda name: -len(self.first.results.get(name, ())))

    @property
    def target_topics(self) -> list[str]:
        """The output topics, without those to which the program writes only when it starts."""
        at_start = self.first.written_at_start
        written = self.first.written
        return [name for name in self.output_topics if written.get(name, 0) > at_start.get(name, 0)]

    @property
    def database_outputs(self) -> set[str]:
        """The state and the tables. As the target of a trial, STATE stands for all of them."""
        return {output.name for output in self.outputs if output.is_in_database}

    @property
    def dependencies_with_points(self) -> list[Target]:
        """The dependencies whose requests are fault points: those that the user has named and
        that the program reaches through a relay."""
        return [
            dependency
            for dependency in self.first.dependencies
            if dependency.has_relay and dependency.name != REGISTRY
        ]

    @property
    def main_target(self) -> Target:
        """The topic with the most results, or else the databases, or else an HTTP sink."""
        if topics := self.target_topics:
            return Target(TargetKind.TOPIC, topics[0])
        if self.database_outputs:
            return Target(TargetKind.COMMITS, STATE)
        others = [out.name for out in self.outputs if out.name not in self.output_topics]
        return Target(TargetKind.COMMITS, (others or self.output_topics)[-1])

    def clients_in(self, history: History) -> set[ClientProfile]:
        """Return the clients that the program has shown in this run or in the first reference."""
        first = self.first
        return identify_clients(history.clients | first.clients, history.signs | first.signs)

    def differs(self, reference: Results, names: Container[str]) -> bool:
        """Whether the results of a part of the input differ from those of the whole input, in one
        of the named outputs."""
        return any(
            output.count_by_fields(output.for_part(reference).results)
            != output.count_by_fields(output.results)
            for output in self.outputs
            if output.name in names
        )

    def busiest_partition(self, topic: str) -> TopicPartition:
        """Return the partition of an output topic that has the most results."""
        counts = Counter(result.partition for result in self.first.results[topic])
        return TopicPartition(topic, max(sorted(counts), key=counts.__getitem__))

    def with_outputs_of(self, references: Sequence[History]) -> Profile:
        """Return the profile with the outputs learned from all references that had two portions.

        A third reference may show further fields that vary.
        """
        return replace(self, outputs=_expected_outputs(self.options, whole_references(references)))


def whole_references(references: Sequence[History]) -> list[History]:
    """Return the references that had the whole input once, in two portions."""
    return [run for run in references if run.events_of(ResultsRead) and run.question is None]


def learn_profile(options: CheckOptions, references: Sequence[History]) -> Profile:
    """Learn the profile from runs without faults that have the whole input. Raises Unhealthy if
    they give nothing to compare, or if the brokers have refused a request that matters."""
    first = references[0]
    for reference in references:
        refusals.raise_if_losses_are_hidden(reference)
    outputs = _expected_outputs(options, references)
    pace = learn_pace(options, references)
    has_only_state = [output.name for output in outputs] == [STATE] and not first.dependencies
    if pace.commits is CommitExtent.NONE and has_only_state:
        raise Unhealthy(
            "the program commits no offsets and writes no topic",
            "so the brokers cannot see when it stores a result, which is when a fault has to come",
            "--dependency NAME, with which kcluster sees the requests to the database",
        )
    covering = [output.name for output in outputs if _can_hide_losses(output, options)]
    return Profile(
        options=options,
        pace=pace,
        first=first,
        outputs=outputs,
        covering=frozenset(covering),
        usual_letters=_usual_letters(options, first),
    )


def initial_pace(options: CheckOptions, *, is_job: bool) -> Pace:
    """Return the pace that kcluster assumes before it has seen the program."""
    return Pace(
        timeout_s=options.timeout_s,
        settle_s=options.settle_s,
        work_s=WORK_TIMEOUTS * options.timeout_s,
        is_fed=options.is_fed,
        is_job=is_job,
    )


def pace_after(options: CheckOptions, pace: Pace, references: Sequence[History]) -> Pace:
    """Return the pace for the next of the first references. If an earlier one has timed out
    without a commit, the program counts as one that never commits, whatever the next one shows."""
    for reference in references:
        if not reference.events_of(Committed):
            commit_s = commit_interval_s(options, reference)
            return replace(pace, commits=CommitExtent.NONE, commit_s=commit_s)
    return pace


def learn_pace(options: CheckOptions, references: Sequence[History]) -> Pace:
    ends = [Progress.from_events(history.events) for history in references]
    if all(progress.extent is CommitExtent.ALL for progress in ends):
        commits = CommitExtent.ALL
    elif all(map(_has_committed_first_portion, references)):
        commits = CommitExtent.PART
    else:
        commits = CommitExtent.NONE
    return replace(
        initial_pace(options, is_job=references[0].is_job),
        commits=commits,
        commit_s=max(commit_interval_s(options, history) for history in references),
        work_s=WORK_FACTOR * max(map(_processing_s, references)),
    )


def _processing_s(reference: History) -> float:
    """Return the time from the first input of a reference to its end."""
    return reference.events[-1].at_s - reference.events_of(InputGiven)[0].at_s


def _has_committed_first_portion(reference: History) -> bool:
    """A program that commits only after many records is judged as if it never committed."""
    given_s = reference.events_of(InputGiven)[-1].at_s
    return any(event.at_s <= given_s for event in reference.events_of(Committed))


def commit_interval_s(options: CheckOptions, reference: History) -> float:
    """Return how long the program has taken to commit again. A reference gets its second portion
    just after a commit, so the next commit shows the interval."""
    given_s = reference.events_of(InputGiven)[-1].at_s
    times_s = [event.at_s for event in reference.events_of(Committed) if event.is_new]
    earlier_s = [at_s for at_s in times_s if at_s <= given_s]
    later_s = [at_s for at_s in times_s if at_s > given_s]
    if earlier_s and later_s:
        return later_s[0] - earlier_s[-1]
    return 0 if reference.is_job else max(COMMIT_PROBE_S, options.settle_s)


def is_library_topic(topic: str, history: History) -> bool:
    """Whether a library of the program keeps this topic for itself, so that it has no results."""
    return any(
        re.fullmatch(pattern.format(group=re.escape(group)), topic, re.IGNORECASE)
        for part, pattern in _LIBRARY_TOPICS
        if not part or any(part in client_id for client_id in history.client_ids)
        for group in history.groups
    )


def result_topics(options: CheckOptions, history: History) -> list[str]:
    """Return the topics to which the program has written results."""
    topics = [topic for topic in history.written if topic not in options.lookups]
    return sorted(topic for topic in topics if not is_library_topic(topic, history))


def may_have_dead_letters(topic: str, reference: History, options: CheckOptions) -> bool:
    """Whether a topic gets so few records without faults that they may be dead letters. The program
    has to have other results."""
    has_others = len(reference.written) > 1 or reference.results.keys() - {topic}
    is_small = reference.written[topic] < len(options.inputs) / 2
    return bool(has_others) and is_small and topic not in options.input_topics


def _may_be_table_of_letters(output: str, reference: History, options: CheckOptions) -> bool:
    """Whether a table gets few rows without faults, and none of them changes. A table with the last
    record of each key is small too."""
    rows = reference.results[output]
    values = {row.value for row in rows if not row.is_removed}
    all_rows = [row for reading in reference.readings for row in reading.get(output, [])]
    only_grows = all(row.value in values for row in all_rows)
    return len(reference.results) > 1 and len(rows) < len(options.inputs) / 2 and only_grows


def _usual_letters(options: CheckOptions, reference: History) -> dict[str, set[Line]]:
    """Return the small topics and tables in which each result names an input record."""
    tables = {
        output: rows
        for output, rows in reference.results.items()
        if output in reference.tables and _may_be_table_of_letters(output, reference, options)
    }
    usual = {}
    for output, letters in (reference.dead_letters | tables).items():
        matches = match_dead_letters(letters, options.inputs, are_words_enough=output not in tables)
        if letters and not matches.unclear:
            usual[output] = matches.named
    return usual


def dirty_database_error() -> Unhealthy:
    return Unhealthy(
        "the command of --state prints results of another run",
        "each run needs a database without them",
        "--reset COMMAND, which deletes them; the runs are then sequential, unless {run} in the"
        " address of --dependency gives each its own database",
    )


def _can_hide_losses(output: ExpectedOutput, options: CheckOptions) -> bool:
    has_few_rows = output.is_in_database and len(output.results) < len(options.inputs)
    is_overwritten = output.by_last_value or bool(output.trends) or has_few_rows
    has_equal_elements = output.if_batched and not output.if_batched.has_distinct_results
    return is_overwritten or not output.has_distinct_results or bool(has_equal_elements)


def _expected_outputs(options: CheckOptions, references: Sequence[History]) -> list[ExpectedOutput]:
    first = references[0]
    # A table that the program empties again, such as an outbox, has to end empty in each run.
    tables = {name: table for run in reversed(references) for name, table in run.tables.items()}
    with_results = {name for run in references for name in run.results if run.results[name]}
    names = sorted(with_results | tables.keys())
    names = [name for name in names if not why_table_is_left_out(name, options, references)]
    _check_outputs_have_results(options, first, [name for name in names if name in with_results])
    ignored = {field for name in options.ignore for field in _ignored_fields(name, first)}
    all_results = [run.results for run in references]
    database = learn_database(tables, all_results, early_results(first), ignored)
    outputs = []
    for name in names:
        if name in tables:
            output = _expected_table(name, database, references, ignored)
        else:
            output = _expected_output(name, options, references, ignored)
        if name == STATE:
            _check_database_was_clean(output, references)
        outputs.append(_with_learned_row_trends(output, references))
    return outputs


def why_table_is_left_out(
    output: str, options: CheckOptions, references: Sequence[History]
) -> Literal["ignored", "no-input"] | None:
    """Return None for an output that is compared. A tool for migrations fills its table at the
    program's start, with times and durations that may be equal in the references by chance."""
    if output in map(output_of_table, options.ignore):
        return "ignored"
    is_unchanged = all(run.is_table_unchanged(output) for run in references)
    return "no-input" if is_unchanged else None


def _expected_table(
    name: str, database: Database, references: Sequence[History], ignored: set[str]
) -> ExpectedOutput:
    initial_rows = removed_rows(name, [reading for run in references for reading in run.readings])
    runs = [database.rows_of(name, run.results, initial_rows) for run in references]
    output = infer_expected_output(
        name,
        runs,
        by_last_value=False,
        may_have_order=False,
        ignored=ignored,
        initial_rows=initial_rows,
        database=database,
    )
    rules = database.rules[name]
    varying = sorted({*output.varying, *rules.own_ids})
    output = replace(output, varying=varying, ignored=frozenset(ignored))
    output = output.with_initial_rows(initial_rows)
    keys = [
        key
        for key in rules.table.key_fields
        if {*output.varying, *ignored}.isdisjoint(key) and is_key_of(output.results, key)
    ]
    return replace(output, key=keys[0] if keys else [])


def _expected_output(
    name: str, options: CheckOptions, references: Sequence[History], ignored: set[str]
) -> ExpectedOutput:
    runs = [run.results.get(name, []) for run in references]

    def infer_with(batching: Batching) -> ExpectedOutput:
        output = infer_expected_output(
            name,
            [batching.split(results) for results in runs],
            by_last_value=name in options.last_value,
            may_have_order=not references[0].is_share_group,
            ignored=set(map(batching.name_in_element, ignored)),
        )
        varying = sorted({*output.varying, *batching.left_out})
        return replace(output, batching=batching, varying=varying)

    if name == STATE or name in options.last_value:  # A list in a row belongs to that row.
        return infer_with(Batching())
    output = infer_with(infer_batching(runs, ignored, len(options.inputs)))
    if output.batching.lists or output.by_last_value:
        return output
    suspected = suspect_batching(runs, ignored, len(options.inputs))
    with contextlib.suppress(Unhealthy):
        if suspected.lists:
            return replace(output, if_batched=infer_with(suspected))
    return output


def _check_outputs_have_results(options: CheckOptions, first: History, names: list[str]) -> None:
    """Raise Unhealthy unless there are results, also in each output that the user has named."""
    not_topics = {STATE, *(dependency.name for dependency in first.dependencies)}
    output_names = {*options.outputs, *options.last_value, *(first.results.keys() & not_topics)}
    empty = output_names - set(names)
    where = f" in {min(empty)}" if empty else ""
    what = f"the program has no results{where} without a fault"
    written = sorted(first.written.keys() - empty)
    if empty and written:
        raise Unhealthy(what, f"it writes to {join_truncated(written, FIELDS_NAMED)}")
    if names and not empty:
        return
    hint = "--settle 30s if results come late"
    if not (options.has_state or options.has_postgres):
        hint += ", or --postgres NAME or --state COMMAND if they are in a database"
    why = "it has processed its input without writing anything, so there is nothing to compare"
    if first.dependency_errors:
        name = first.dependency_errors[0].dependency
        why = f"it has gone on after errors of {name}, so its writes may have failed"
        hint = f"remove the cause of these errors, or {hint}"
    raise Unhealthy(what, why, hint)


def _check_database_was_clean(state: ExpectedOutput, references: Sequence[History]) -> None:
    """Raise Unhealthy if the state had results before any input. A program that loses records would
    pass with them."""
    row_counts = {len(history.initial_state) for history in references}
    initial = state.count_by_fields(references[0].initial_state)
    if len(row_counts) > 1 or initial == state.count_by_fields(state.results):
        raise dirty_database_error()


def early_results(reference: History) -> Results:
    """Return the results that the first portion of a reference had."""
    return reference.events_of(ResultsRead)[0].results


def _with_learned_row_trends(
    output: ExpectedOutput, references: Sequence[History]
) -> ExpectedOutput:
    if output.by_last_value:
        return with_row_trends(output, [output.results_in(references[0].results)])
    if not output.is_in_database:
        return output
    by_portion = sorted(references, key=lambda run: len(run.events_of(InputGiven)[0].lines))
    return with_row_trends(output, [output.results_in(early_results(run)) for run in by_portion])


def _ignored_fields(name: str, first: History) -> set[str]:
    """Return the field that `--ignore` names, or the fields inside that field.

    Raises Unhealthy if there is no such field. If a value is an array, `value.time` also names the
    field `time` of each element.
    """

    def is_named(field: str) -> bool:
        spellings = (field, re.sub(r"^value\[\d+\]", "value", field))
        return any(f"{spelling}.".startswith((f"{name}.", f"{name}[")) for spelling in spellings)

    fields = {field for result in chain(*first.results.values()) for field in result.fields}
    if named_fields := set(filter(is_named, fields)):
        return named_fields
    why = f"they have {join_truncated(sorted(fields), 3 * FIELDS_NAMED)}"
    raise Unhealthy(f"the results have no field {name!r} to ignore", why)
