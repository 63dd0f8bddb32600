"""Learns from the references which lists in the results of an output are batches.

A list is a batch if the references, which get their input in different portions, have the same
elements in other groups. The items of an order are in the same group in each run.

The references may also have the same batches by chance, as when each has five elements. A list that
looks like a batch is therefore divided in those trials that have other groups.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence, Set

from msgspec.structs import replace

from kcluster.tools.trials.program_checks.batches import Batching, possible_batchings
from kcluster.tools.trials.program_checks.expected_output import DISTINCT, ExpectedOutput
from kcluster.tools.trials.program_checks.results import (
    Fingerprint,
    ResultRecord,
    Runs,
    fingerprint_of,
    varying_fields,
)


def infer_batching(references: Runs, ignored: Set[str], input_count: int) -> Batching:
    """Return the lists that the references show to be batches."""
    return _choose_lists(references, ignored, input_count, _Lists.are_batches)


def suspect_batching(references: Runs, ignored: Set[str], input_count: int) -> Batching:
    """Return the lists that look like batches, although the references have the same groups."""
    return _choose_lists(references, ignored, input_count, _Lists.look_like_batches)


def has_other_batches(output: ExpectedOutput, results: list[ResultRecord]) -> bool:
    """Whether a run has a group of elements that the references of `output` lack, or a group with
    the id of another. A running number of the batches begins anew after a restart, for example."""
    divided = output.if_batched
    assert divided is not None

    def group_of(result: ResultRecord) -> tuple[Fingerprint, ...]:
        return tuple(map(divided.fingerprint, divided.batching.elements_of(result)))

    def id_of(result: ResultRecord) -> Fingerprint:
        return _select(result, divided.batching.left_out & output.stable)

    known_batches = {(id_of(result), group_of(result)) for result in output.results}
    known_ids = {batch_id for batch_id, _ in known_batches}
    known_groups = {group for _, group in known_batches}
    batches = {(id_of(result), group_of(result)) for result in results}
    return any(
        group not in known_groups or batch_id in known_ids
        for batch_id, group in batches - known_batches
    )


def _choose_lists(
    references: Runs, ignored: Set[str], input_count: int, is_chosen: Callable[[_Lists], bool]
) -> Batching:
    paths: frozenset[str] = frozenset()
    for batching in possible_batchings(references[0]):
        # A list inside a batch is judged by its groups in the elements of that batch.
        outer = Batching(paths & batching.lists)
        runs = [outer.split(run) for run in references]
        path = min(batching.lists - outer.lists, key=len)
        if _is_part_of_a_record(path, runs, set(map(outer.name_in_element, ignored)), input_count):
            continue
        if is_chosen(_Lists(batching, runs, ignored, input_count)):
            paths |= batching.lists
    if not paths:
        return Batching()
    lists = _Lists(Batching(paths), references, ignored, input_count)
    return Batching(paths, frozenset(filter(lists.describes_batch, lists.envelope_fields)))


def _is_part_of_a_record(path: str, runs: Runs, ignored: Set[str], input_count: int) -> bool:
    """Whether there are many results, which the fields beside the list tell apart. `_Lists` would
    find no batch then either, but needs much time and memory for its elements."""
    if len(runs[0]) <= input_count / 2:
        return False
    start = f"{path}["
    envelopes: list[list[ResultRecord]] = [[] for _ in runs]
    for run, of_run in zip(runs, envelopes, strict=True):
        for result in run:
            fields = {
                name: text for name, text in result.fields.items() if not name.startswith(start)
            }
            if len(fields) < len(result.fields):
                of_run.append(replace(result, fields=fields))
    left_out = varying_fields(envelopes, with_keys=False) | ignored
    distinct = {envelope.fingerprint_without(left_out) for envelope in envelopes[0]}
    return len(distinct) > len(envelopes[0]) / 2


class _Lists:
    """The lists that the references have at the paths of a batching."""

    def __init__(
        self, batching: Batching, references: Runs, ignored: Set[str], input_count: int
    ) -> None:
        self._groups = [
            [group for result in run if not _is_only(result, group := batching.elements_of(result))]
            for run in references
        ]
        """For each reference, the elements of each result that has such a list."""
        self._elements = [[result for group in run for result in group] for run in self._groups]
        self._has_few_results = len(references[0]) <= input_count / 2
        names = {name for run in self._elements for element in run for name in element.fields}
        self.envelope_fields = {name for name in names if not batching.is_in_element(name)}
        left_out = set(map(batching.name_in_element, ignored))
        varying = varying_fields(self._elements, with_keys=False)
        self._stable_in_element = names - self.envelope_fields - varying - left_out
        firsts = [[group[0] for group in run if group] for run in self._groups]
        stable_in_envelope = self.envelope_fields - varying_fields(firsts, with_keys=False)
        envelopes = {_select(first, stable_in_envelope - left_out) for first in firsts[0]}
        self._has_equal_envelopes = len(envelopes) <= len(firsts[0]) / 2

    def _identity(self, element: ResultRecord) -> Fingerprint:
        return _select(element, self._stable_in_element)

    def are_batches(self) -> bool:
        """Whether all references have the same elements, but group them differently.

        If the lists look like batches, a different order within the lists is enough, and so is an
        empty list.
        """
        elements = [Counter(map(self._identity, run)) for run in self._elements]
        if not self._stable_in_element or not _are_equal(elements):
            return False
        if not (self._has_equal_envelopes or self._has_few_results):
            return False  # Each order has its id, also if its tickets are numbered by a counter.
        ordered = [[tuple(map(self._identity, group)) for group in run] for run in self._groups]
        unordered = [Counter(frozenset(Counter(group).items()) for group in run) for run in ordered]
        if not _are_equal(unordered):
            return True
        is_irregular = not all(ordered[0]) or not _are_equal([Counter(run) for run in ordered])
        return is_irregular and self.look_like_batches()

    def look_like_batches(self) -> bool:
        """Whether the lists have two of the three signs of a batch: the envelopes do not tell the
        results apart, the elements differ, and there are few results for the input.

        The lists are no batches if one of them is empty and its envelope is a result in itself.
        """
        if not self._stable_in_element or not (all(self._groups[0]) or self._has_equal_envelopes):
            return False
        elements = self._elements[0]
        has_distinct_elements = len(set(map(self._identity, elements))) >= DISTINCT * len(elements)
        signs = self._has_equal_envelopes, has_distinct_elements, self._has_few_results
        return sum(signs) >= 2

    def describes_batch(self, name: str) -> bool:
        """Whether a field of the envelope is the size of a batch or its id, or has another value
        for the same element in another reference."""
        runs = [
            [group for group in run if group and name in group[0].fields] for run in self._groups
        ]
        is_size = all(
            group[0].fields[name].strip("[]'") == str(len(group)) for run in runs for group in run
        )
        is_id = all(len({group[0].fields[name] for group in run}) == len(run) for run in runs)
        values = [
            Counter((self._identity(element), element.fields.get(name)) for element in run)
            for run in self._elements
        ]
        return is_size or is_id or not _are_equal(values)


def _is_only(result: ResultRecord, elements: list[ResultRecord]) -> bool:
    """Whether a result is its own only element, because it has no batch."""
    return len(elements) == 1 and elements[0] is result


def _select(result: ResultRecord, names: Set[str]) -> Fingerprint:
    return fingerprint_of(item for item in result.fields.items() if item[0] in names)


def _are_equal(values: Sequence[object]) -> bool:
    return all(value == values[0] for value in values)
