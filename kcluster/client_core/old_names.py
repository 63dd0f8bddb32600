"""Keeps old argument names working after they were renamed to match Kafka's other clients.

A function with a new name among its parameters also accepts the old one. `client/arguments.py` does
this for the constructors of the clients, and `accepts_old_names` for a dataclass.
"""

from __future__ import annotations

import functools
from collections.abc import Container
from typing import Any, Final, TypeVar

from kcluster.errors import ArgumentError

NEW_NAMES: Final = {
    "where": "bootstrap_servers",
    "patience": "timeouts",
    "is_idempotent": "enable_idempotence",
    "delivery_ms": "delivery_timeout_ms",
    "creates_topics": "allow_auto_create_topics",
}
"""The new name of each argument, by its old name."""

T = TypeVar("T")


def with_new_names(
    function: str, given: dict[str, Any], parameters: Container[str], by_position: Container[str]
) -> dict[str, Any]:
    """Return the keyword arguments of a call, with each old argument name replaced by its new name,
    if that is among `parameters`.

    `by_position` has the parameters that the call gives by position. Raises ArgumentError, which
    names `function`, if the call gives an argument under both of its names."""
    renamed = dict(given)
    for old, new in NEW_NAMES.items():
        if old in given and new in parameters:
            if new in given or new in by_position:
                raise ArgumentError(f"{function} got both {new} and its old name, {old}")
            renamed[new] = renamed.pop(old)
    return renamed


def accepts_old_names(dataclass: type[T]) -> type[T]:
    """Decorate a dataclass, so that its constructor and `dataclasses.replace` accept old names."""
    initialize, fields = dataclass.__init__, list(dataclass.__annotations__)

    @functools.wraps(initialize)
    def init_with_old_names(self: T, *args: Any, **given: Any) -> None:
        if given.keys() > set(fields):  # `replace` gives all fields besides the changed ones
            replaced = {NEW_NAMES.get(name) for name in given}
            given = {name: value for name, value in given.items() if name not in replaced}
        given = with_new_names(dataclass.__name__, given, fields, fields[: len(args)])
        initialize(self, *args, **given)

    dataclass.__init__ = init_with_old_names  # type: ignore[assignment,method-assign]
    return dataclass
