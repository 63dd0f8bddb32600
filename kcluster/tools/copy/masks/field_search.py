"""Follows the path of a rule into a decoded key or value, whatever shape the record has.

For the rule `value.customer.email`, a search finds the field in one of three ways:

    AS_WRITTEN  {"customer": {"email": ...}}, also in arrays and in JSON that a text holds
    EQUIVALENT  {"customer.email": ...}, or in the payload of a well-known envelope
    ELSEWHERE   {"order": {"customer": {"contact": {"email": ...}}}} or {"customer_email": ...}

A search looks ELSEWHERE only below an object in which the first two ways find nothing, and in a
field that is named like a payload. So a record that fits a rule keeps its other fields. A `keep`
rule applies only AS_WRITTEN, because any other match would let more data pass in clear.

The records of a topic mostly have the same fields, so all that depends only on names is cached.
"""

from __future__ import annotations

import base64
import contextlib
import enum
import functools
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from kcluster.registry.formats import json_text
from kcluster.registry.formats.avro_values import TaggedUnionValue
from kcluster.tools.copy.masks.rules import FieldPath, MaskRule, normalize_name

ENVELOPES: Final = {
    "payload": "schema",  # Kafka Connect's JsonConverter
    "data": "specversion",  # CloudEvents
    **dict.fromkeys(("before", "after", "patch", "updateDescription"), "op"),  # Debezium
    "old": "data",  # Maxwell and Canal
    "previous_attributes": "object",  # Stripe
}
"""The fields that hold a payload. Each maps to a sibling field that identifies the envelope."""

_STATES: Final = (
    ("before", "after", "patch", "updateDescription"),
    ("data", "old"),
    ("object", "previous_attributes"),
)
"""In a change event, the fields of each row hold states of the same object."""

_SEPARATOR: Final = re.compile(r"(?:[./]|\[\d+\])+(?:\d+(?:[./]|$))*")
"""The separators between the parts of a flat name, as in `items[0].note` and `items.0.note`."""
_JSON_START: Final = re.compile(r'[\s["\\]*{')

CACHE_BYTES_MAX: Final = 4 << 20
"""The bound of the cached routes, by an estimate of their size. A map can have any keys."""
_ITEM_BYTES: Final = 400
"""An upper estimate for what a name, a search or a step takes in the cache, without its text."""


class MatchKind(enum.IntEnum):
    AS_WRITTEN = 0
    EQUIVALENT = 1
    ELSEWHERE = 2


class RulePathSearch(NamedTuple):
    """The state of following a masking rule's path into a record."""

    rule: MaskRule
    rest: FieldPath
    """The names that are still to be found. If none is left, the search has reached the rule's
    field."""
    match_kind: MatchKind = MatchKind.AS_WRITTEN
    is_named: bool = True
    """Whether the rule names the present field, and not only through `*`."""


Searches = tuple[RulePathSearch, ...]


class FieldMatch(NamedTuple):
    """The outcome for a field at which the path of at least one rule ends."""

    winner: RulePathSearch
    """The search of the rule that applies."""
    found_rules: frozenset[MaskRule]
    """The rules whose path ends here, as it is written or in an equivalent shape."""
    below: Searches
    """The searches that continue inside the field."""


class Routes(NamedTuple):
    """The fields of an object that the paths of the rules lead into."""

    by_search: Mapping[RulePathSearch, list[tuple[str, RulePathSearch]]]
    """The fields that each search matches, each with the state of the search inside it."""
    by_field: Mapping[str, Searches]
    """The searches that continue in a field, without those that another rule overrides."""
    envelopes: list[str]
    """The fields that are named like a payload."""
    rules_with_parent: frozenset[MaskRule]
    """The rules whose field belongs in this object."""


_Shape = tuple[Searches, tuple[str, ...], str | None]
"""The searches that reach an object, its names, and its label if it is the entry of a map."""


class _RouteCache(dict[_Shape, Routes]):
    """Computes missing routes, and starts anew when it is full. Unlike `LruCache`, it runs no
    Python code for a hit, of which each record has several."""

    size = 0

    def __missing__(self, shape: _Shape) -> Routes:
        searches, names, label = shape
        routes = _compute_routes(searches, names, label)
        items = 2 + len(searches) + len(names) + sum(map(len, routes.by_search.values()))
        size = _ITEM_BYTES * items + 4 * (sum(map(len, names)) + len(label or ""))
        if size <= CACHE_BYTES_MAX:
            if self.size + size > CACHE_BYTES_MAX:
                self.clear()
                self.size = 0
            self[shape] = routes
            self.size += size
        return routes


_ROUTES: Final = _RouteCache()


def find_routes(searches: Searches, fields: Mapping[str, Any]) -> Routes:
    """Advance the searches of the masking rules into the fields of an object."""
    label = fields.get("name", fields.get("key")) if "value" in fields else None
    return _ROUTES[searches, tuple(fields), label if isinstance(label, str) else None]


def _compute_routes(searches: Searches, names: tuple[str, ...], label: str | None) -> Routes:
    by_search: dict[RulePathSearch, list[tuple[str, RulePathSearch]]] = {}
    by_field: dict[str, list[RulePathSearch]] = {}
    for search in searches:
        by_search[search] = [
            (name, step) for name in names for step in _step_into_field(search, name, names, label)
        ]
        for name, step in by_search[search]:
            by_field.setdefault(name, []).append(step)
    applying = {
        name: tuple(
            step
            for step in dict.fromkeys(steps)
            if not _is_overridden_by_exact_rule(step, steps, name, names)
        )
        for name, steps in by_field.items()
    }
    envelopes = [name for name in names if name in ENVELOPES]
    rules_with_parent = frozenset(search.rule for search in searches if len(search.rest) == 1)
    return Routes(by_search, applying, envelopes, rules_with_parent)


def searches_by_field(routes: Routes, fields: Mapping[str, Any]) -> dict[str, Searches]:
    """Return the searches that have to continue inside the fields of an object, on the paths of
    their rules or elsewhere. A field without any may be left out."""
    inner = dict(routes.by_field)
    for search, steps in routes.by_search.items():
        if search.rule.keeps_value:
            continue
        is_lost = not _leads_to_field(steps, fields) and _may_contain_field(search, fields)
        entered = dict(steps) if is_lost else ()
        for name in fields if is_lost else routes.envelopes:
            below = _descend_off_rule_path(search, name)
            # Connect's schema has no data. A search that has already entered a field continues
            # inside that field.
            is_open = is_lost and not (name == "schema" and "payload" in fields)
            is_open = is_open and name not in entered
            # An envelope of the user's own may have an `id`, as its payload has.
            if is_open or (name in ENVELOPES and _has_rule_field(below, fields[name])):
                inner[name] = tuple(dict.fromkeys([*inner.get(name, ()), below]))
    return inner


@functools.lru_cache(maxsize=256)  # An entry has no data of a record, and about 1 KB.
def match_field(searches: Searches) -> FieldMatch | None:
    """Return the outcome for the field that these searches have reached, or None if no rule's path
    ends there."""
    if not (arrived := [search for search in searches if not search.rest]):
        return None
    winner = _winning_search(arrived)
    found = (search.rule for search in arrived if search.match_kind is not MatchKind.ELSEWHERE)
    below = tuple(search for search in searches if search.rest)
    if winner.rule.keeps_value and winner.is_named:  # The user has decided about this field.
        below = tuple(search._replace(is_named=False) for search in as_written(below))
    return FieldMatch(winner, frozenset(found), below)


def as_written(searches: Iterable[RulePathSearch]) -> Searches:
    return tuple(search for search in searches if search.match_kind is MatchKind.AS_WRITTEN)


def _winning_search(matches: list[RulePathSearch]) -> RulePathSearch:
    """Choose which masking rule applies when the paths of several end at the same field.

    The last rule that matches as written wins, unless it is a `keep` rule that matches only through
    `*`.
    """
    written = as_written(matches)
    others = [search for search in matches if search.match_kind is not MatchKind.AS_WRITTEN]
    if written and not (others and written[-1].rule.keeps_value and not written[-1].is_named):
        return written[-1]
    return min(reversed(others), key=lambda search: search.match_kind)


def looks_like_json(value: object) -> bool:
    """Whether a value is a string that seems to hold JSON objects, perhaps encoded several
    times."""
    return isinstance(value, str) and "{" in value and _JSON_START.match(value) is not None


def text_has_field(search: RulePathSearch, text: str) -> bool:
    """Whether a string seems to contain the field that a masking rule names, for example as
    `Customer(email=...)`, in XML or in base64."""
    if text.startswith(("eyJ", "W3si")):  # JSON that begins with {" or [{" in base64
        with contextlib.suppress(ValueError):
            text = base64.urlsafe_b64decode(text + "==").decode(errors="replace")
    names = [name for name in _split_flat_names(search.rest) if name != "*"]
    text = normalize_name(text)
    if not names or not all(name in text for name in names):
        return False
    name = re.escape(names[-1])
    forms = rf"""(?<!\w){name}(\s*=|["'\\]+\s*[:=]|>)|(^|[({{,;\n])[ \t]{{0,40}}{name}\s*:"""
    return re.search(forms, text) is not None


def _step_into_field(
    search: RulePathSearch, name: str, names: tuple[str, ...], label: str | None
) -> list[RulePathSearch]:
    rule, rest, match_kind, _ = search
    spelled = normalize_name(name)
    steps = (
        [RulePathSearch(rule, rest[1:], match_kind, rest[0] != "*")]
        if rest[0] in ("*", spelled)
        else []
    )
    is_flat = "." in rest[0] or not spelled.isalnum()
    if rule.keeps_value or not (is_flat or name in ENVELOPES or name == "value"):
        return steps
    match_kind = max(match_kind, MatchKind.EQUIVALENT)
    rule_names = _split_flat_names(rest)
    field_names = _split_flat_names([spelled])
    if (
        is_flat
        and field_names
        and all(
            rule_name in ("*", field_name)
            for rule_name, field_name in zip(rule_names, field_names, strict=False)
        )
    ):
        steps.append(
            RulePathSearch(rule, rule_names[len(field_names) :], match_kind, is_named=False)
        )
    if name in ENVELOPES and ENVELOPES[name] in names:
        steps.append(RulePathSearch(rule, rest, match_kind, is_named=False))
        if any(name in row and rest[0] in map(normalize_name, row) for row in _STATES):
            steps.append(RulePathSearch(rule, rest[1:], match_kind, is_named=False))
    # A map can be a list of its entries, as in [{"name": "email", "value": ...}].
    if name == "value" and label is not None and normalize_name(label) == rest[0]:
        steps.append(RulePathSearch(rule, rest[1:], match_kind))
    return steps


def _may_contain_field(search: RulePathSearch, fields: Mapping[str, Any]) -> bool:
    """Whether the object's text has the rule's names, or has escapes or base64 that could hide
    them. This quick test spares most records a full search for an optional field."""
    text = normalize_name(str(fields))
    is_shown = all(name in text or not name.isalnum() for name in search.rest)
    return is_shown or any(sign in text for sign in ("\\u", "eyj", "w3si"))


def _descend_off_rule_path(search: RulePathSearch, name: str) -> RulePathSearch:
    """Continue a search inside a field that the rule does not name.

    A flattened name such as `customer.email` can match part of the rule's path.
    """
    rest = _split_flat_names(search.rest)
    field_names = _split_flat_names([normalize_name(name)])
    if len(rest) > 1 and "".join(field_names).endswith("".join(rest)):
        rest = ()
    if len(field_names) > 1:
        for part in field_names:
            rest = rest[1:] if rest[:1] == (part,) else rest
    return RulePathSearch(search.rule, rest, MatchKind.ELSEWHERE, is_named=False)


def _has_rule_field(search: RulePathSearch, value: Any) -> bool:
    """Whether `value` has the field of a masking rule at the rule's path or an equivalent one.
    Matches of the kind ELSEWHERE do not count."""
    if not search.rest:
        return True
    if isinstance(value, (list, TaggedUnionValue)):
        items = value.values() if isinstance(value, TaggedUnionValue) else value
        return any(map(functools.partial(_has_rule_field, search), items))
    if isinstance(value, dict):
        return _leads_to_field(find_routes((search,), value).by_search[search], value)
    with contextlib.suppress(ValueError):
        return looks_like_json(value) and _has_rule_field(search, json_text.parse(value))
    return False


def _leads_to_field(steps: list[tuple[str, RulePathSearch]], fields: Mapping[str, Any]) -> bool:
    for name, step in steps:  # noqa: SIM110 - `any` takes twice as long, for each rule and object.
        if _has_rule_field(step, fields[name]):
            return True
    return False


def _is_overridden_by_exact_rule(
    search: RulePathSearch, searches: list[RulePathSearch], name: str, names: tuple[str, ...]
) -> bool:
    """Whether a rule must not apply to the field `name`, because another rule spells that name
    exactly: a rule for `id` also matches `_id`, unless `_id` has its own. In case of doubt, the
    rule that masks applies."""
    rule = search.rule
    if search.match_kind is not MatchKind.AS_WRITTEN or not search.is_named:
        return False
    index = len(rule.path) - len(search.rest) - 1
    if rule.spelling[index] == name:
        return False
    written = [other.rule for other in as_written(searches)]
    twins = [other for other in written if other is not rule and other.path == rule.path]
    exact = [other for other in twins if other.spelling[index] == name]
    if rule.spelling[index] in names:
        return rule.keeps_value or bool(exact)
    if rule.keeps_value:
        is_masked = any(other.topics == rule.topics and not other.keeps_value for other in twins)
        return bool(exact) or is_masked
    return any(other.topics == rule.topics for other in exact)


def _split_flat_names(names: Iterable[str]) -> FieldPath:
    return tuple(part for name in names for part in _SEPARATOR.split(name) if part)
