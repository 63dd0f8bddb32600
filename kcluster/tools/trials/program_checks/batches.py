"""Divides a result that holds a batch into one result for each element.

An element has the fields that it would have in a batch of one, such as `value.events[0].id`. The
fields around the list are its *envelope*.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from kcluster.tools.trials.program_checks.results import LIST_END, ResultRecord, divide_list_end

LISTS_MAX: Final = 16
"""Only so many lists of an output can be batches: those with the most fields. Each is tried on all
results, and an object with ids as keys has another list for each id."""

FIELDS_MAX: Final = 2_000_000
ELEMENT_FIELDS: Final = 15
"""A list is no batch if its elements would need more memory than FIELDS_MAX fields, as the numbers
of embeddings would. An element needs as much as ELEMENT_FIELDS, and has a copy of its envelope."""

_INDEX: Final = re.compile(r"\[\d+\]")
_INDEX_OR_END: Final = re.compile(r"\[\d+:?\]")
_EMPTY_LISTS: Final = ("[]", "None")
"""Go writes a list to which nothing was appended as null."""

_Position = tuple[str, ...]
"""The paths of an element and of the elements around it, the outermost first."""

_Nesting = tuple[str, ...]
"""The paths of a list and of the lists around it, the outermost first."""


class Batching(msgspec.Struct, frozen=True):
    """Where the results of an output have their batches. The default divides nothing."""

    lists: frozenset[str] = frozenset()
    """The paths of the lists that are batches, with [0] for the index of a list around them."""
    left_out: frozenset[str] = frozenset()
    """The fields of the envelope that describe the batch, such as its size or its id."""

    def split(self, results: list[ResultRecord]) -> list[ResultRecord]:
        if not self.lists:
            return results
        return [element for result in results for element in self.elements_of(result)]

    def elements_of(self, result: ResultRecord) -> list[ResultRecord]:
        """Return the elements of a batch. Any other result is its own only element."""
        own_fields: dict[_Position, dict[str, str]] = {(): {}}
        envelopes: set[_Position] = set()
        for field, text in self._divide_list_ends(result.fields):
            position, name = self._locate(field)
            envelopes.update(position[:depth] for depth in range(len(position)))
            if name in self.lists and text in _EMPTY_LISTS:
                envelopes.add(position)
            else:
                own_fields.setdefault(position, {})[name] = text
        if not envelopes:
            return [result]
        key = None if "key" in self.left_out else result.key
        elements = []
        for position, fields in own_fields.items():
            if position in envelopes:
                continue
            envelope = {
                name: text
                for depth in range(len(position))
                for name, text in own_fields.get(position[:depth], {}).items()
                if name not in self.left_out
            }
            value = _describe_element(fields)
            elements.append(replace(result, key=key, value=value, fields=fields | envelope))
        return elements

    def _divide_list_ends(self, fields: Mapping[str, str]) -> Iterator[tuple[str, str]]:
        """Yield the fields, with one for each number of a batch of numbers."""
        for field, text in fields.items():
            path = field.removesuffix(LIST_END)
            if path != field and self.name_in_element(path) in self.lists:
                yield from self._divide_list_ends(divide_list_end(field, text))
            else:
                yield field, text

    def name_in_element(self, field: str) -> str:
        _, name = self._locate(field)
        return name

    def is_in_element(self, name: str) -> bool:
        """Whether this field belongs to the element itself, and not to the element's envelope."""
        innermost = (
            path
            for path in self.lists
            if not any(other.startswith(f"{path}[0]") for other in self.lists)
        )
        return any(name.startswith(f"{path}[0]") for path in innermost)

    def _locate(self, field: str) -> tuple[_Position, str]:
        """Return the element that has this field of a batch, and the name of the field there."""
        position = []
        name = ""
        end = 0
        for index in _INDEX.finditer(field):
            path = name + field[end : index.start()]
            if path not in self.lists:
                break
            position.append(field[: index.end()])
            name = f"{path}[0]"
            end = index.end()
        return tuple(position), name + field[end:]


def possible_batchings(results: Sequence[ResultRecord]) -> Iterator[Batching]:
    """Yield a batching for each list in the JSON values of the results, the outer ones first."""
    field_counts: Counter[_Nesting] = Counter()
    element_counts: dict[_Nesting, Counter[str]] = {}
    for name, count in _count_fields_in_lists(results).items():
        nesting: _Nesting = ()
        for index in _INDEX_OR_END.finditer(name):
            nesting += (_INDEX.sub("[0]", name[: index.start()]),)
            field_counts[nesting] += count
            counts = element_counts.setdefault(nesting, Counter())
            # The numbers at the end of an inner list are no elements of the lists around it.
            is_own = index.end() == len(name) or not name.endswith(LIST_END)
            position = name[: index.end()]
            counts[position] = max(counts[position], count if is_own else 0)
    all_count = sum(len(result.fields) for result in results)
    for nesting, count in sorted(field_counts.most_common(LISTS_MAX)):
        envelope_size = max(all_count - count, 0) / len(results)
        if element_counts[nesting].total() * (ELEMENT_FIELDS + envelope_size) <= FIELDS_MAX:
            yield Batching(frozenset(nesting))


def _count_fields_in_lists(results: Sequence[ResultRecord]) -> Counter[str]:
    """Count how often each field in a list of a JSON value occurs. The field with the end of a long
    list counts once for each number in it."""
    counts: Counter[str] = Counter()
    for result in results:
        # The columns of a text also have the names value[0], value[1], and so on.
        is_array = (result.value or "").rstrip().endswith("]")
        starts = ("value.", "value[") if is_array else ("value.",)
        for name, text in result.fields.items():
            if "[" in name and name.startswith(starts):
                counts[name] += text.count(",") + 1 if name.endswith(LIST_END) else 1
    return counts


def _describe_element(fields: dict[str, str]) -> str:
    """Return the text by which a finding shows an element."""
    names = (name.partition("[0]")[2].removeprefix(".") for name in fields)
    texts = zip(names, fields.values(), strict=True)
    return ", ".join(f"{name}={text}" if name else text for name, text in texts)
