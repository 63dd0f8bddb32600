"""Learns from the runs without faults, the *references*, how to compare the results of an output.

Of a field whose values differ between the references, such as a time or a uuid, only that much is
compared as the references agree on; see `agreed_values.py`.

A program that aggregates writes other intermediate values when its input comes in other portions,
as it does in the references. Only the last value of each key is compared then.

A *row* is a result that later input changes: the last value of a key, or a row of a database that
is updated.
"""

from __future__ import annotations

import functools
import itertools
import re
import shlex
from collections import Counter
from collections.abc import Collection, Iterable, Sequence, Set
from typing import Final

import msgspec
from msgspec.structs import replace

from kcluster.basics.wording import join_truncated
from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.agreed_values import (
    AgreedValues,
    is_set,
    learn_agreed_values,
    shape_of,
)
from kcluster.tools.trials.program_checks.batches import Batching
from kcluster.tools.trials.program_checks.results import (
    STATE,
    Fingerprint,
    ResultRecord,
    Results,
    Runs,
    change_direction,
    fingerprint_of,
    first_difference,
    group_by,
    group_by_key,
    is_partitioned_by_key,
    last_values,
    shorten,
    varying_fields,
)
from kcluster.tools.trials.program_checks.tables import Database

FIELDS_NAMED: Final = 8
FIELDS_CONTRASTED: Final = 2

FIELDS_TRIED: Final = 64
"""When the references differ, this many fields are tried for the one that makes them differ."""

DISTINCT: Final = 0.9
"""If at least this share of the results is distinct, the results count as telling their inputs
apart."""

INTERMEDIATE: Final = 0.15
"""In an aggregation, at least this share of the results differs between the references."""


class ExpectedOutput(msgspec.Struct, frozen=True, kw_only=True, dict=True):
    """The results that an output has without faults, and how others are compared with them."""

    name: str
    results: list[ResultRecord]
    stable: frozenset[str]
    """The fields whose values are all compared."""
    varying: list[str]
    agreed: AgreedValues = AgreedValues()
    """What is compared of the fields that vary."""
    by_last_value: bool = False
    has_order: bool = False
    """Whether the order of the results of each key is compared."""
    trends: dict[str, int] = {}
    """The fields of rows that later input changes: 1 for a number that only grows, -1 for a number
    that only shrinks, and 0 for other fields. Empty if the results are no rows."""
    earlier: frozenset[Fingerprint] = frozenset()
    """Rows that the references had before their end, and that only a loss can bring back."""
    batching: Batching = Batching()
    """`results` has the elements of these batches."""
    if_batched: ExpectedOutput | None = None
    """A variant of this output in which a list that looks like a batch is divided. It is used for a
    run that groups the elements differently, or numbers the groups differently."""
    ordered_resources: frozenset[str] = frozenset()
    """The resources that get the same PUTs and DELETEs in the same order in each reference."""
    database: Database | None = None
    """The database, if the output is one of its tables."""
    initial_rows: list[ResultRecord] = []
    """The rows that the table has before a run, and that some run changes or deletes."""
    ignored: frozenset[str] = frozenset()
    """The fields of the table that `--ignore` names."""
    key: list[str] = []
    """The fields of a unique key of the table, if one can be compared."""

    @property
    def is_in_database(self) -> bool:
        """Whether the output is a table or the state, whose changes the brokers do not see."""
        return self.database is not None or self.name == STATE

    def results_in(self, by_output: Results) -> list[ResultRecord]:
        """Return the results that a run has in this output, with one for each element of a
        batch."""
        if self.database:
            return self.database.rows_of(self.name, by_output, self.initial_rows)
        return self.batching.split(by_output.get(self.name, []))

    def results_of_part(self, reference: Results) -> list[ResultRecord]:
        """Return the results that a reference with a part of the input has in this output, without
        those that it has repeated by chance.

        A foreign-key join of Kafka Streams writes a result twice in some runs without faults. A
        repetition counts as such a chance if the reference has only results that the whole input
        has too, but has one of them more often. That proves nothing if later input changes the
        results, or if many of them are equal anyway.
        """
        results = self.results_in(reference)
        if not (self.only_grows and self.has_distinct_results):
            return results
        if self.without_equal(results, self.results):
            return results
        return self.intersect(results, self.results)

    def for_part(self, reference: Results) -> ExpectedOutput:
        """Return this output with the results of a reference that had a part of the input."""
        return self.with_results(self.results_of_part(reference))

    def fingerprint(self, result: ResultRecord) -> Fingerprint:
        """Return a value that is equal for results which are equal in all compared fields."""
        agreed = self.agreed
        if not agreed.set_fields:
            return result.fingerprint(self.stable)
        return result.remember("all", agreed, lambda: fingerprint_of(self.compared_fields(result)))

    def compared_fields(self, result: ResultRecord) -> list[tuple[str, str]]:
        """Return the fields that are compared, each with as much of its value as is compared."""
        fields = [item for item in result.fields.items() if item[0] in self.stable]
        if self.agreed.set_fields:
            fields += self.agreed.compared_fields(result)
        return fields

    def fingerprint_without(self, result: ResultRecord, names: Collection[str]) -> Fingerprint:
        if not names:
            return self.fingerprint(result)
        return fingerprint_of(item for item in self.compared_fields(result) if item[0] not in names)

    def fingerprint_of_value(self, result: ResultRecord) -> Fingerprint:
        """Return the fingerprint without the key and the headers."""
        if self.database:
            return self.fingerprint(result)
        fields = self.compared_fields(result)
        return fingerprint_of(item for item in fields if item[0].startswith("value"))

    def row_identity(self, result: ResultRecord) -> object:
        """Return what identifies the row of which a result is a version.

        A row is identified by its key, or by the fields that later input does not change.
        """
        if self.key:
            return tuple(map(result.fields.get, self.key))
        if self.trends and not self.by_last_value:
            return self.fingerprint_without(result, self.trends)
        return result.key if "key" in self.stable else None

    @property
    def has_rows(self) -> bool:
        """Whether later input changes results, and does not only add some."""
        return self.by_last_value or bool(self.trends)

    @property
    def only_grows(self) -> bool:
        """Whether no input can change or delete a result, as in a topic of events."""
        return not (self.has_rows or self.is_in_database)

    def has_less_input(self, result: ResultRecord, other: ResultRecord) -> bool:
        """Whether a number shows that `result` is an older version of its row than `other`."""
        return any(
            self.trends[field] * change_direction(result, other, field) > 0
            for field in self.differing_fields(result, other)
            if field in self.trends
        )

    def differing_fields(self, result: ResultRecord, other: ResultRecord) -> list[str]:
        texts = dict(self.compared_fields(result))
        other_texts = dict(self.compared_fields(other))
        return [
            field for field in texts | other_texts if texts.get(field) != other_texts.get(field)
        ]

    def with_results(self, results: list[ResultRecord]) -> ExpectedOutput:
        """Return this output with the results that a reference run has for another input."""
        return replace(self, results=last_values(results) if self.by_last_value else results)

    def with_initial_rows(self, rows: list[ResultRecord]) -> ExpectedOutput:
        """Return this table with the initial rows that some runs have changed. A field that only
        these rows have is compared too, as in a table that the references leave as it was."""
        fields = {field for row in rows for field in row.fields} - {*self.varying, *self.ignored}
        if fields <= self.stable:
            return replace(self, initial_rows=rows)
        # The fingerprints that results remember belong to the old `agreed`.
        return replace(
            self, initial_rows=rows, stable=self.stable | fields, agreed=replace(self.agreed)
        )

    def final_results(self, by_output: Results) -> list[ResultRecord]:
        """Return the results that a run has in this output, without overwritten values."""
        return self.with_results(self.results_in(by_output)).results

    def subtract(
        self, results: Iterable[ResultRecord], others: Iterable[ResultRecord]
    ) -> list[ResultRecord]:
        """Return the results that are left after an equal one is removed for each of `others`."""
        counts = self.count_by_fields(others)
        left = []
        for result in results:
            fields = self.fingerprint(result)
            counts[fields] -= 1
            if counts[fields] < 0:
                left.append(result)
        return left

    def intersect(
        self, results: list[ResultRecord], others: Iterable[ResultRecord]
    ) -> list[ResultRecord]:
        """Return the first copies of each result, at most as many as `others` have."""
        surplus = self.subtract(results, others)
        return self.subtract(reversed(results), surplus)[::-1]

    def without_equal(
        self, results: Iterable[ResultRecord], others: Iterable[ResultRecord]
    ) -> list[ResultRecord]:
        """Return the results that equal none of `others`."""
        known = self.count_by_fields(others)
        return [result for result in results if self.fingerprint(result) not in known]

    def count_by_fields(self, results: Iterable[ResultRecord]) -> Counter[Fingerprint]:
        return Counter(map(self.fingerprint, results))

    def count_run_by_fields(self, by_output: Results) -> Counter[Fingerprint]:
        """Count the results that a run has in this output, by their compared fields."""
        return self.count_by_fields(self.final_results(by_output))

    def sequences_by_key(
        self, results: Iterable[ResultRecord]
    ) -> dict[str | None, list[Fingerprint]]:
        return {
            key: list(map(self.fingerprint, key_results))
            for key, key_results in group_by_key(results).items()
        }

    def sequences_by_resource(
        self, results: Iterable[ResultRecord]
    ) -> dict[str, list[Fingerprint]]:
        sequences: dict[str, list[Fingerprint]] = {}
        for result in results:
            if result.resource is not None:
                sequences.setdefault(result.resource, []).append(self.fingerprint(result))
        return sequences

    def describe_difference(self, result: ResultRecord, word: str, other: ResultRecord) -> str:
        """Describe two results with the same key by the first fields in which they differ."""
        differing = self.differing_fields(result, other)
        shown_fields = differing[:FIELDS_CONTRASTED]
        if self.key and self.row_identity(result) == self.row_identity(other):
            row = " and ".join(
                f"{field.rpartition('.')[2]} {_as_in_sql(result, field)}" for field in self.key
            )
            return "; ".join(
                f"{field} of {row}: {_as_in_sql(result, field)} {word} {_as_in_sql(other, field)}"
                for field in shown_fields
            )

        def format_result(result: ResultRecord, other: ResultRecord) -> str:
            values = (first_difference(result, other, field) for field in shown_fields)
            return shorten(", ".join(values) or result.value or "null")

        common = (
            text for field, text in self.compared_fields(result) if other.fields.get(field) == text
        )
        name = result.key if result.key is not None else next(common, None)
        contrast = f"{format_result(result, other)} {word} {format_result(other, result)}"
        return contrast if name is None else f"{shorten(name)}: {contrast}"

    @functools.cached_property
    def shapes(self) -> set[Fingerprint]:
        return set(map(shape_of, self.results))

    @property
    def has_distinct_results(self) -> bool:
        """Whether nearly all results differ from each other, so that the duplicate of one result
        cannot hide the loss of another."""
        return len(self.count_by_fields(self.results)) >= DISTINCT * len(self.results)


def _as_in_sql(row: ResultRecord, field: str) -> str:
    text = row.fields.get(field, "None")
    return "NULL" if text == "None" else shorten(text.strip("'"))


# --- learning from the references -----------------------------------------------------------


def infer_expected_output(
    name: str,
    references: Runs,
    *,
    by_last_value: bool,
    may_have_order: bool,
    ignored: Set[str] = frozenset(),
    initial_rows: Sequence[ResultRecord] = (),
    database: Database | None = None,
) -> ExpectedOutput:
    """Work out from the runs without faults which fields of an output to compare, and how.

    Raises Unhealthy when the references differ so much that nothing is left to compare. The
    `ignored` fields count as varying.
    """
    ignored = {field for result in references[0] for field in result.fields if field in ignored}

    def expected_output_from_runs(runs: Runs, *, with_keys: bool) -> ExpectedOutput:
        varying = varying_fields(runs, with_keys=with_keys) | ignored
        stable = frozenset(
            name for result in runs[0] for name in result.fields if name not in varying
        )
        return ExpectedOutput(
            name=name, results=runs[0], stable=stable, varying=sorted(varying), database=database
        )

    def with_agreed_values(output: ExpectedOutput, runs: Runs) -> ExpectedOutput:
        varying = set(output.varying) - ignored
        agreed = learn_agreed_values(
            runs, stable=output.stable, varying=varying, initial_rows=initial_rows
        )
        output = replace(output, agreed=agreed)
        # The references may agree on each of two fields, and combine them in other ways.
        return (
            output if _have_equal_results(output, runs) else replace(output, agreed=AgreedValues())
        )

    whole = expected_output_from_runs(references, with_keys=False)
    if not _runs_agree(whole, references):
        # A counter of the process has the same values in each run, but with other keys.
        keyed = expected_output_from_runs(references, with_keys=True)
        whole = keyed if keyed.has_distinct_results and _runs_agree(keyed, references) else whole
    agree = _runs_agree(whole, references)
    has_keys = all(map(is_partitioned_by_key, references))
    is_whole_comparable = agree and (whole.has_distinct_results or not whole.varying)
    if has_keys and (by_last_value or not is_whole_comparable):
        lasts = [last_values(results) for results in references]
        last = replace(expected_output_from_runs(lasts, with_keys=True), by_last_value=True)
        if not by_last_value and (events := _events_without_repetitions(last, references)):
            return infer_expected_output(
                name, events, by_last_value=False, may_have_order=may_have_order, ignored=ignored
            )
        if _runs_agree(last, lasts) and (by_last_value or _is_aggregation(last, references)):
            return with_agreed_values(last, lasts)
    if by_last_value and not has_keys:
        why = "some of its records have no key, or one key is in two partitions"
        raise Unhealthy(f"{name} has no last value for each key", why)
    if agree and not by_last_value:
        whole = with_agreed_values(whole, references)
        orders = [whole.sequences_by_key(results) for results in references]
        has_order = has_keys and may_have_order and all(order == orders[0] for order in orders)
        resources = _ordered_resources(whole, references)
        return replace(whole, has_order=has_order, ordered_resources=resources)
    counts = sorted({len(results) for results in references})
    reasons = [f"it had {' and '.join(map(str, counts))} results"] if len(counts) > 1 else []
    if whole.varying:
        reasons.append(f"these fields differ: {join_truncated(whole.varying, FIELDS_NAMED)}")
    raise Unhealthy(
        f"the results in {name} differ from run to run without any fault",
        "; ".join(reasons) or "the same values are combined in other ways",
        _hint_for_differing_runs(whole, references, by_last_value=by_last_value),
    )


def _hint_for_differing_runs(output: ExpectedOutput, runs: Runs, *, by_last_value: bool) -> str:
    if field := _field_that_makes_runs_differ(output, runs):
        return (
            f"--ignore {shlex.quote(field)}, without which the runs agree; it has the same values"
            " in other results, as a serial id does"
        )
    return hint_for_other_results(replace(output, by_last_value=by_last_value))


def hint_for_other_results(output: ExpectedOutput) -> str:
    """Return what the user can do if an output has other results in each run without faults."""
    hint = "--settle 30s if results come late"
    if output.database:
        table = output.database.rules[output.name].table
        return f"{hint}, or --ignore {shlex.quote(table.name)} to leave it out"
    if output.name == STATE:
        return f"{hint}, or a command for --state that prints only what the input decides"
    if output.by_last_value:
        return f"{hint}, or --results TOPIC to compare only that topic"
    return (
        f"{hint}, --last-value TOPIC if they are totals, or --results TOPIC to compare only that"
        " topic; a batch can be compared only as a JSON list of its results"
    )


def _field_that_makes_runs_differ(output: ExpectedOutput, runs: Runs) -> str | None:
    if _have_equal_results(output, runs) or len(set(map(len, runs))) > 1:
        return None
    fields = dict.fromkeys(name for result in runs[0] for name, _ in output.compared_fields(result))
    for field in itertools.islice(fields, FIELDS_TRIED):
        without = replace(output, stable=output.stable - {field})
        if without.has_distinct_results and _have_equal_results(without, runs):
            return field
    return None


def with_row_trends(
    output: ExpectedOutput, history: Sequence[list[ResultRecord]]
) -> ExpectedOutput:
    """Return the output with what `history` shows about its rows: which fields later input changes,
    and in which direction. `history` has the results after more and more input. For an output that
    is compared by last values, it may have all values that each key had."""
    changing: set[str] = set()
    for results in history:
        if gone := output.subtract(results, output.results):
            new = output.subtract(output.results, results)
            changing |= _changing_fields(output, gone, new)
    output = replace(output, trends=dict.fromkeys(changing, 0))
    if not changing or len(set(map(output.row_identity, output.results))) < len(output.results):
        return replace(output, trends={})
    values = group_by(itertools.chain(*history, output.results), output.row_identity)
    pairs = [pair for key_results in values.values() for pair in itertools.pairwise(key_results)]
    directions: dict[str, set[int]] = {field: set() for field in changing}
    for old, later in pairs:
        for field in changing.intersection(output.differing_fields(old, later)):
            directions[field].add(change_direction(old, later, field))
    trends = {field: sum(directions[field]) for field in changing}
    # A duplicate can bring a number back to an earlier value, but not a text.
    texts = {field for field in changing if not any(directions[field])}
    earlier = {
        output.fingerprint(result)
        for key_results in values.values()
        for result in key_results
        if texts.intersection(output.differing_fields(result, key_results[-1]))
    }
    return replace(output, trends=trends, earlier=frozenset(earlier))


def _changing_fields(
    output: ExpectedOutput, gone: list[ResultRecord], new: list[ResultRecord]
) -> set[str]:
    """Return the fields that later input has changed, given the rows that it has replaced."""
    if output.key:
        by_key = {output.row_identity(row): row for row in new}
        pairs = [(row, by_key.get(output.row_identity(row), row)) for row in gone]
        return {field for old, later in pairs for field in output.differing_fields(old, later)}

    def count_fields(results: list[ResultRecord]) -> Counter[tuple[str, str]]:
        return Counter(item for result in results for item in output.compared_fields(result))

    changing = {field for field, _ in count_fields(gone) - count_fields(new)}
    # A field that varies is left out of a row while it is empty.
    was_empty = {
        field
        for row in gone
        for field in output.agreed.set_fields.intersection(row.fields)
        if not is_set(row.fields[field])
    }
    return changing | was_empty


def _ordered_resources(output: ExpectedOutput, references: Runs) -> frozenset[str]:
    first, *others = map(output.sequences_by_resource, references)
    return frozenset(
        resource
        for resource, sequence in first.items()
        if all(other.get(resource) == sequence for other in others)
    )


def _events_without_repetitions(last: ExpectedOutput, references: Runs) -> Runs:
    """Return the references without the copies that only some of them have, if the results are
    events: a key has several, and their values tell their inputs apart. Comparing last values would
    miss the loss of an earlier event. Returns nothing unless the references differ only in copies.
    """
    common = functools.reduce(last.intersect, references)
    has_copies = any(len(results) > len(common) for results in references)
    if not has_copies or any(last.without_equal(results, common) for results in references):
        return []
    value_count = len(set(map(last.fingerprint_of_value, common)))
    if value_count <= len(last.results) or value_count < DISTINCT * len(common):
        return []
    return [last.intersect(results, common) for results in references]


def _is_aggregation(last: ExpectedOutput, references: Runs) -> bool:
    """Whether an output looks like an aggregation.

    The intermediate values of an aggregation differ a lot between the fault-free runs, while the
    last value of each key agrees. If only a few values differ, the program may just drop records.
    The exception is that the runs differ only in repetitions of equal values, which a foreign-key
    join of Kafka Streams writes.
    """
    first, second = (last.count_by_fields(results) for results in references[:2])
    differing = (first - second).total() + (second - first).total()
    has_repetitions = first != second and first.keys() == second.keys()
    return has_repetitions or differing >= INTERMEDIATE * (first.total() + second.total())


def _runs_agree(output: ExpectedOutput, runs: Runs) -> bool:
    """Whether all runs have the same results in the compared fields.

    The answer is False if nothing would be left to compare: if the values are all alike without the
    varying fields, or if a varying field holds a batch.
    """
    if not output.has_distinct_results:
        first, second = (_texts_by_field(run, set(output.varying)) for run in runs[:2])
        if any(_holds_batch(first[field], second.get(field, []), len(runs[0])) for field in first):
            return False
    values = {output.fingerprint_of_value(result) for result in output.results}
    is_empty = len(values) == 1 and any(field.startswith("value") for field in output.varying)
    return (bool(output.database) or not is_empty) and _have_equal_results(output, runs)


def _have_equal_results(output: ExpectedOutput, runs: Runs) -> bool:
    counts = output.count_by_fields(output.results)
    return all(output.count_by_fields(results) == counts for results in runs)


def _texts_by_field(results: list[ResultRecord], names: Set[str]) -> dict[str, list[str]]:
    texts: dict[str, list[str]] = {}
    for result in results:
        for name, text in result.fields.items():
            if name in names:
                texts.setdefault(name, []).append(text)
    return texts


def _holds_batch(texts: list[str], other_texts: list[str], result_count: int) -> bool:
    """Whether two runs have the same words in a field, several in each result, but mostly in other
    groups, as `ids=3,4,5` has."""
    words_by_run = [[re.findall(r"\w+", text) for text in run] for run in (texts, other_texts)]
    counts = [Counter(itertools.chain(*words)) for words in words_by_run]
    ids = {word for word in counts[0] if all(count[word] == 1 for count in counts)}
    first, second = (
        {frozenset(ids.intersection(result_ids)) for result_ids in run} for run in words_by_run
    )
    return len(ids) >= 2 * result_count and len(first & second) <= len(first) / 2
