"""Validates values against a JSON Schema, with the library `jsonschema`."""

from __future__ import annotations

import functools
import inspect
import itertools
import re
import sys
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final

from jsonschema import Draft202012Validator, ValidationError, validators
from jsonschema.exceptions import best_match
from referencing import Registry, Resource

from kcluster.registry.formats import json_patterns, json_text
from kcluster.registry.formats.json_nodes import SchemaGraph, json_pointer
from kcluster.registry.formats.schema import ConstraintViolation, InvalidValue

REFS_MIN: Final = 20_000
"""A validation may follow this many `$ref`, and one more for each character of the value."""

_NUMBER_KEYWORDS: Final = frozenset(
    {"minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"}
)

_FRAMES_SPARE: Final = 350
"""The stack that the deepest schema without `$ref` needs."""


class Validator:
    """Validates any number of values against one schema. Several threads may use it."""

    def __init__(self, graph: SchemaGraph) -> None:
        self.targets = graph.targets
        self.by_subschema_id: dict[int, Any] = {}
        """The library's validators. Each holds its subschema, so no id is used again."""
        registry: Any = Registry(retrieve=lambda uri: Resource.opaque(graph.targets[uri]))  # type: ignore[call-arg]
        self._root = _library_class()(graph.root, registry=registry)

    def validate(self, text: str) -> None:
        """Raise InvalidValue if the JSON in `text` does not fit the schema."""
        _running.set(_Validation(self, refs_max=REFS_MIN + len(text)))
        try:
            all_errors = self._root.iter_errors(json_text.parse(text, _parse_number))
            errors = list(itertools.islice(all_errors, 10))
        except re.error as problem:
            raise InvalidValue(f"a pattern of the schema cannot be evaluated: {problem}") from None
        if errors:
            error = best_match(errors)
            kind = ConstraintViolation if _violates_number_keyword(errors) else InvalidValue
            where = f"at {json_pointer(*error.absolute_path)}, " if error.absolute_path else ""
            raise kind(f"the value does not fit the schema: {where}{error.message:.300}")


@dataclass(slots=True)
class _Validation:
    validator: Validator
    refs_max: int
    refs_followed: int = 0


_running: Final = ContextVar[_Validation]("running")
"""The validation that this thread is running."""


@functools.cache
def _library_class() -> Any:
    """Return the library's validator class with our keywords. All schemas share it, because a class
    takes more than 20 KB.

    The library calls `evolve` for each part of each value, which would take 30% of the time. Apart
    from the subschema, it only passes the scope for `$ref`, and a graph has only one scope. So this
    class builds only one validator for each subschema."""
    keywords = {
        "$ref": _follow_ref,
        "pattern": _validate_pattern,
        "multipleOf": _validate_multiple_of,
        "not": _validate_not,
    }
    library_class = validators.extend(Draft202012Validator, keywords)
    evolve = library_class.evolve

    def evolve_once(validator: Any, *, schema: object, **scope: object) -> Any:
        known = _running.get().validator.by_subschema_id
        if id(schema) not in known:
            known[id(schema)] = evolve(validator, schema=schema, **scope)
        return known[id(schema)]

    library_class.evolve = evolve_once
    return library_class


def _follow_ref(validator: Any, address: str, value: object, _: object) -> Iterator[Any]:
    running = _running.get()
    if running.refs_followed > running.refs_max:
        raise InvalidValue(f"the validation was given up after {running.refs_max:,} $ref")
    running.refs_followed += 1
    if _stack_depth() > sys.getrecursionlimit() - _FRAMES_SPARE:
        raise InvalidValue("the validation was given up: too many $ref lead into each other")
    return validator.descend(value, running.validator.targets[address])  # type: ignore[no-any-return]


def _violates_number_keyword(errors: Sequence[ValidationError]) -> bool:
    """Return whether the errors of a schema say that it allows the type of a number, but not this
    number. One such alternative of `anyOf` or `oneOf` is enough."""
    if any(error.validator == "type" for error in errors):
        return False
    for error in errors:
        by_alternative = itertools.groupby(error.context, key=lambda it: list(it.schema_path)[:1])
        alternatives = (list(group) for _, group in by_alternative)
        if error.validator in _NUMBER_KEYWORDS or any(map(_violates_number_keyword, alternatives)):
            return True
    return False


def _parse_number(text: str) -> int | Decimal:
    """Parse a JSON number. A whole number such as 1.0 becomes an int, because JSON Schema counts it
    as an integer."""
    number = json_text.ExactNumber(text)
    is_whole = number.adjusted() < 1000 and number == number.to_integral_value()
    return int(number) if is_whole else number


def _validate_pattern(validator: Any, pattern: str, value: object, _: object) -> Iterator[Any]:
    """Check the keyword `pattern` with RE2. Python's `re` can be slow, so it evaluates only what
    RE2 lacks, such as lookahead."""
    if isinstance(value, str):
        compiled = json_patterns.compile_pattern(pattern, memory_bytes=8 << 20)
        if compiled is None:
            match = re.search(pattern, value, re.ASCII)
        else:
            match = compiled.search(value.encode(errors="replace"))
        if not match:
            yield ValidationError(f"{value!r} does not match {pattern!r}")


def _validate_multiple_of(validator: Any, factor: Any, value: Any, _: object) -> Iterator[Any]:
    if validator.is_type(value, "number") and not json_text.is_multiple(value, divisor=factor):
        yield ValidationError(f"{value} is not a multiple of {factor}")


def _validate_not(validator: Any, schema: Any, value: object, _: object) -> Iterator[Any]:
    if validator.evolve(schema=schema).is_valid(value):
        yield ValidationError(f"{value!r} is not allowed")


def _stack_depth() -> int:
    frame = inspect.currentframe()
    depth = 0
    while frame is not None:
        frame = frame.f_back
        depth = depth + 1
    return depth
