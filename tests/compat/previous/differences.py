"""Finds the differences between the results of two releases. The new release may add keys."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

MESSAGES = ("message", "messages")
"""The keys of JSON whose values are sentences, which can change in any release."""


def parse_output(text: str) -> list[object]:
    """Return the JSON objects and arrays that a command has printed, and its other lines."""
    parts = []
    position = 0
    while position < len(text):
        end = text.find("\n", position) + 1 or len(text)
        part = text[position:end]
        if part.startswith(("{", "[")):
            try:
                part, end = json.JSONDecoder().raw_decode(text, position)
                end += text.startswith("\n", end)
            except ValueError:
                pass
        parts.append(part)
        position = end
    return parts


def changed_values(old: object, new: object, path: str = "") -> Iterator[str]:
    """Describe each value of `old` that `new` lacks or has changed."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            if key not in new:
                yield f"{path}/{key} is missing"
            elif key not in MESSAGES:
                yield from changed_values(value, new[key], f"{path}/{key}")
    elif isinstance(old, list) and isinstance(new, list):
        if len(old) != len(new):
            yield f"{path} had {len(old)} items, and has {len(new)}"
        for index, (old_item, new_item) in enumerate(zip(old, new, strict=False)):
            yield from changed_values(old_item, new_item, f"{path}/{index}")
    elif old != new or type(old) is not type(new):
        yield f"{path} was {old!r:.200}, and is {new!r:.200}"


def lost_keys(old: list[object], new: list[object]) -> list[str]:
    """Return the paths of the keys that only the old output has.

    The items of a list are merged, and an empty list has lost no key, because the number of items
    often depends on timing.
    """
    kept = set(_paths(new, ""))
    empty_lists = tuple(
        f"{path}/*" for path in kept if f"{path}/[]" in kept and f"{path}/*" not in kept
    )
    lost = set(_paths(old, "")) - kept
    return sorted(
        f"{path.removeprefix('/*')} is missing"
        for path in lost
        if not path.startswith(empty_lists) and not path.endswith(("*", "[]"))
    )


def _paths(value: object, path: str) -> Iterator[str]:
    """Leave out the keys that are data, such as the names of errors and the ids of brokers."""
    if isinstance(value, dict):
        for key, item in value.items():
            if not re.fullmatch(r"[A-Z_\d]+", key):
                yield f"{path}/{key}"
                yield from _paths(item, f"{path}/{key}")
    elif isinstance(value, list):
        yield f"{path}/[]"
        for item in value:
            yield f"{path}/*"
            yield from _paths(item, f"{path}/*")
