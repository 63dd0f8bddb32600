"""Tells example data from JSON Schemas, since both are in files that end with `.json`.

JSON Schema ignores unknown keywords, so most data is a valid schema, and a parser cannot decide.
The keys of the outermost object decide instead. A schema with a mistake still counts as a schema.
"""

from __future__ import annotations

import json
import re
from typing import Final

_TYPES: Final = ("null", "boolean", "integer", "number", "string", "array", "object")
_CERTAIN: Final = "$ref $defs allOf anyOf oneOf additionalProperties patternProperties"
"""Data hardly ever has one of these keys."""
_LIKELY: Final = "type enum const not properties definitions required"
_POSSIBLE: Final = """$schema $id $comment title description default examples deprecated format
    pattern items prefixItems uniqueItems minItems maxItems minLength maxLength minimum maximum
    exclusiveMinimum exclusiveMaximum multipleOf minProperties maxProperties if then else"""
_KEYWORDS: Final = frozenset(f"{_CERTAIN} {_LIKELY} {_POSSIBLE}".split())


def is_example_data(text: str, *, expects_schema: bool) -> bool:
    """Return whether JSON text is example data rather than a JSON Schema. `text` may be the start
    of a large file. `expects_schema` decides about an object that can be either, such as `{}` or
    `{"title": "Dune"}`."""
    text = text.lstrip()
    try:
        value, _ = json.JSONDecoder(strict=False).raw_decode(text)  # JSON Lines has more values.
    except ValueError, RecursionError:
        keys = set(re.findall(r'"([^"]{1,100})"\s*:', text))
        marks = {"$schema", *_CERTAIN.split(), *_LIKELY.split()}
        return text.startswith("[") or bool(keys and not keys & marks)
    match value:
        case {"$schema": str(draft)} if "json-schema.org/" in draft:
            return False
        case {"type": "record", "fields": _} | {"type": "enum", "symbols": _}:
            return False  # This is Avro, and the user has to learn that it needs `--type`.
        case bool():
            return not expects_schema
        case dict() if value.keys() & _CERTAIN.split() or _has_subschemas(value):
            return False
        case dict() if value.keys() <= _KEYWORDS:
            return not (expects_schema or value.keys() & _LIKELY.split())
        case {"enum": [_, *_]} | {"type": [str(), *_]}:
            pass
        case {"type": kind} if kind in _TYPES:
            pass
        case _:
            return True
    # Tools add keys of their own to a schema, such as `javaType`, but most keys are keywords.
    keyword_count = len(value.keys() & _KEYWORDS)
    return keyword_count + expects_schema <= len(value) - keyword_count


def _has_subschemas(value: dict[str, object]) -> bool:
    """Return whether an object has schemas under `properties` or `definitions`.

    Data can have `properties` too, as GeoJSON does, but its properties have no keywords inside."""
    if value.get("type") == "object" and "properties" in value:
        return True
    groups = (value.get("properties"), value.get("definitions"))
    inner = [child for group in groups if isinstance(group, dict) for child in group.values()]
    marks = f"{_CERTAIN} {_LIKELY}".split()
    return 2 * sum(isinstance(x, dict) and bool(x.keys() & marks) for x in inner) > len(inner)
