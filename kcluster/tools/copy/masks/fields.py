"""Replaces the fields of a decoded key or value that rules name."""

from __future__ import annotations

import json
from collections.abc import Iterable
from decimal import Decimal
from typing import Any, Final

from kcluster.registry.formats import json_text
from kcluster.registry.formats.avro_values import TaggedUnionValue
from kcluster.tools.copy.masks.field_search import (
    FieldMatch,
    MatchKind,
    Searches,
    as_written,
    find_routes,
    looks_like_json,
    match_field,
    searches_by_field,
    text_has_field,
)
from kcluster.tools.copy.masks.pseudonyms import Pseudonymizer
from kcluster.tools.copy.masks.rules import CONSTANT, FieldPath, MaskRule, path_text

_OPAQUE_ANY: Final = frozenset({"@type", "@bytes"})
"""The fields of a Protobuf `Any` that could not be decoded."""


class MaskingError(Exception):
    """A record cannot be masked. The arguments are the reason, which quotes no value of the record,
    and optionally a hint."""


class FieldMasker:
    """Replaces the fields of one record that the masking rules name, and records which rules
    matched which fields."""

    def __init__(self, pseudonyms: Pseudonymizer, *, lists_fields: bool = False) -> None:
        """With `lists_fields`, the masker visits all fields to fill `clear`."""
        self._pseudonyms = pseudonyms
        self._lists_fields = lists_fields
        self.found_rules: set[MaskRule] = set()
        """The rules that have found their field, as it is written or in an equivalent shape."""
        self.rules_with_parent: set[MaskRule] = set()
        """The rules that have found the object in which their field belongs."""
        self.elsewhere: dict[MaskRule, FieldPath] = {}
        """The rules that have masked a field outside the path that they name, each with that
        field."""
        self.masked: dict[FieldPath, MaskRule] = {}
        """The other fields that a rule has masked, without the fields inside them."""
        self.clear: list[FieldPath] = []
        """The fields that have no rule, and are in no object with a rule."""
        self.clear_texts: list[tuple[FieldPath, str]] = []
        """The strings and whole numbers of the fields in `clear`."""
        self.clear_amounts: list[tuple[FieldPath, str]] = []
        """The floats and decimals of the fields in `clear`. They are compared only as a whole,
        because the digits of a fraction can contain a masked number by chance."""
        self.clear_names: list[tuple[FieldPath, Iterable[str]]] = []
        """The names in the objects that have no `keep` rule, each with the path of its object. A
        map has data in its names, and no rule changes them."""
        self.replaced: dict[str, MaskRule] = {}
        """The strings and numbers that rules have replaced."""
        self.schema_ids: dict[str, int | str] = {}
        """The ids of the schemas with which the key and the value were decoded."""

    def match_rule(self, searches: Searches, path: FieldPath) -> FieldMatch | None:
        """Return which masking rule applies to the field at `path`, or None if no rule's path ends
        there. Also record which rules have matched."""
        if match := match_field(searches):
            self.found_rules |= match.found_rules
            rule = match.winner.rule
            if match.winner.match_kind is MatchKind.ELSEWHERE:
                self.elsewhere.setdefault(rule, path)
            elif not rule.keeps_value:
                self.masked[path] = rule
        return match

    def note_unmasked(self, path: FieldPath, value: object) -> None:
        self.clear.append(path)
        if isinstance(value, (str, int)):
            self.clear_texts.append((path, str(value)))
        elif isinstance(value, (float, Decimal)):
            self.clear_amounts.append((path, str(value)))
            if digits := _digits_if_whole(value):
                self.clear_texts.append((path, digits))

    def note_replaced(self, value: object, rule: MaskRule) -> None:
        if isinstance(value, (str, int, float, Decimal)):
            self.replaced[str(value)] = rule
            if digits := _digits_if_whole(value):
                self.replaced[digits] = rule
        elif isinstance(value, dict | list):
            for item in value.values() if isinstance(value, dict) else value:
                self.note_replaced(item, rule)

    def mask_value(
        self,
        value: Any,
        searches: Searches,
        path: FieldPath,
        outer: MaskRule | None = None,
    ) -> Any:
        """Return the masked form of the value at `path`.

        `outer` is the rule for an object around the value. That rule applies to each field that has
        no rule of its own. Raises MaskingError.
        """
        rule = outer
        if searches:
            if outer and not outer.keeps_value:
                searches = as_written(searches)
            if match := self.match_rule(searches, path):
                rule = match.winner.rule
                searches = match.below
        masks = rule is not None and not rule.keeps_value
        if not (masks or searches or self._lists_fields):
            return value
        if rule and rule.kind == "null":
            self.note_replaced(value, rule)
            return None
        if isinstance(value, list):
            return self._mask_array(value, searches, path, rule)
        if isinstance(value, dict):
            return self._mask_object(value, searches, path, rule)
        if rule and masks:
            return value if value is None else self.mask_scalar(value, rule)
        return self._mask_embedded_or_keep(value, searches, path, rule)

    def mask_scalar(self, value: Any, rule: MaskRule) -> Any:
        """Return what replaces a single value. Raises MaskingError."""
        self.note_replaced(value, rule)
        try:
            if not rule.kind.startswith(CONSTANT):
                return self._pseudonyms.pseudonym_of(value, rule.kind)
            text = rule.kind.removeprefix(CONSTANT)
            if isinstance(value, bool):
                return {"true": True, "false": False}[text]
            if isinstance(value, str):
                return text
            constant = json_text.parse(text, json_text.float_if_exact)
            if type(constant) in (int, float, Decimal):
                return constant
        except ValueError, KeyError:
            pass
        kind = "text" if isinstance(value, str) else "number"
        why = f"{rule} does not fit the {'boolean' if type(value) is bool else kind}"
        hint = ""
        if rule.kind == "date":
            hint = '"digits" for a date that does not begin like 1985-03-02'
        raise MaskingError(why, hint)

    def _mask_array(
        self, items: list[Any], searches: Searches, path: FieldPath, rule: MaskRule | None
    ) -> list[Any]:
        # In `mask_value`, this comprehension would make each call allocate cells for its variables.
        return [self.mask_value(item, searches, path, rule) for item in items]

    def _mask_object(
        self,
        fields: dict[str, Any],
        searches: Searches,
        path: FieldPath,
        rule: MaskRule | None,
    ) -> dict[str, Any]:
        masked = {}
        if isinstance(fields, TaggedUnionValue):
            for branch, item in fields.items():
                masked[branch] = self.mask_value(item, searches, path, rule)
            return masked
        if self._lists_fields and not _keeps_names(rule, searches):
            self.clear_names.append((path, fields))
        below = {}
        if searches:
            routes = find_routes(searches, fields)
            if fields.keys() == _OPAQUE_ANY and not routes.by_field.get("@bytes"):
                _refuse_opaque_any(searches, path)
            self.rules_with_parent |= routes.rules_with_parent
            below = searches_by_field(routes, fields)
        for name, item in fields.items():
            masked[name] = self.mask_value(item, below.get(name, ()), (*path, name), rule)
        return masked

    def _mask_embedded_or_keep(
        self, value: Any, searches: Searches, path: FieldPath, keep: MaskRule | None
    ) -> Any:
        """Handle a single value that no rule masks.

        JSON inside a string is masked too. Raises MaskingError if the value may hide a rule's field
        in another form.
        """
        if looks_like_json(value):
            written = as_written(searches)
            try:
                inner = json_text.parse(value)
            except ValueError:
                if written:
                    why = f"{written[0].rule} leads into a text that is not valid JSON"
                    raise MaskingError(why) from None
            else:
                new = self.mask_value(inner, searches, path, keep)
                if written or new != inner or (searches and _repeats_a_name(value)):
                    return json_text.serialize(new)
                return value
        if isinstance(value, bool):
            return value
        if searches and value not in (None, ""):
            for search in searches:
                is_inside = isinstance(value, str) and text_has_field(search, value)
                is_expected = search.is_named and search.match_kind is not MatchKind.ELSEWHERE
                if not search.rule.keeps_value and (is_expected or is_inside):
                    name = path_text(path)
                    kind = "text" if isinstance(value, str) else "number"
                    risk = f"may hold the field of {search.rule} in another shape"
                    hint = f'a rule for {name}, such as "text", or "keep" if it does not'
                    raise MaskingError(f"{name} is a {kind} that {risk}", hint)
        # A rule that keeps the whole key or value has not decided about its single fields.
        if self._lists_fields and not (keep and keep.path[1:]):
            self.note_unmasked(path, value)
        return value


def _digits_if_whole(value: object) -> str:
    """Return a float or decimal without a fraction as the text of an integer, and "" for any other
    value. Such a number can be an id: pandas writes 12345678 as 12345678.0."""
    if isinstance(value, (float, Decimal)) and float(value).is_integer():
        return str(int(value))
    return ""


def _refuse_opaque_any(searches: Searches, path: FieldPath) -> None:
    for search in searches:
        if search.match_kind is not MatchKind.ELSEWHERE and not search.rule.keeps_value:
            why = f"{search.rule} leads into an Any whose type the schema does not import"
            raise MaskingError(why, f'the rule "null" for {path_text(path)}')


def _keeps_names(rule: MaskRule | None, searches: Searches) -> bool:
    """Whether the user has decided to keep an object, or all of its entries. A rule that keeps the
    whole key or value does not count."""
    if rule and rule.keeps_value and rule.path[1:]:
        return True
    return bool(searches) and ("*",) in [each.rest for each in searches if each.rule.keeps_value]


def _repeats_a_name(text: str) -> bool:
    """Whether an object in this valid JSON has two fields with the same name. The parser keeps only
    the last one, so the text has a value that no rule has seen."""
    objects: list[list[tuple[str, Any]]] = []
    json.loads(text, object_pairs_hook=objects.append)
    return any(len(dict(fields)) < len(fields) for fields in objects)
