"""Finds the value of a masked field where a record repeats it without a rule.

Most records repeat nothing, so `may_repeat` first searches the bytes of the masked record. Only if
it finds something does `find_repeats` need the list of all fields.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple
from urllib.parse import unquote_plus

from kcluster.registry.values import KEY_HEADER, VALUE_HEADER
from kcluster.tools.copy.masks.records import RecordMasker, binary_integer
from kcluster.tools.copy.masks.rules import INTEGER, FieldPath, MaskRule, path_text, toml_key
from kcluster.wire.records.batches import Record

LENGTH_MIN: Final = 6
VARIETY_MIN: Final = 3
"""A value with fewer characters, or with fewer different ones, is never a repeat."""
DISTINCTIVE_LENGTH_MIN: Final = 8
DISTINCTIVE_VARIETY_MIN: Final = 5

_AMOUNT: Final = re.compile(r"-?\d+\.\d+")
_DATE: Final = re.compile(r"\d{4}-\d\d-\d\d([T ].*)?", re.IGNORECASE)
_COMMON: Final = re.compile(
    f"{_AMOUNT.pattern}|{_DATE.pattern}|unknown|undefined|default|anonymous", re.IGNORECASE
)
"""An amount with a fraction, a date or a placeholder."""
_WORD: Final = re.compile(r"[^\W\d]+")


class Repeat(NamedTuple):
    """A place that has a value in clear which a rule masks in the same record."""

    path: FieldPath
    text: str
    hint: str


def is_uncommon(text: str) -> bool:
    """Whether a key or a header is unlikely to equal this value by chance."""
    return len(text) >= LENGTH_MIN and len(set(text)) >= VARIETY_MIN and not _COMMON.fullmatch(text)


def is_distinctive(text: str) -> bool:
    """Whether any field is unlikely to contain this value by chance."""
    is_varied = len(text) >= DISTINCTIVE_LENGTH_MIN and len(set(text)) >= DISTINCTIVE_VARIETY_MIN
    return is_varied and not (_WORD.fullmatch(text) or _COMMON.fullmatch(text))


def is_doubtful(text: str, path: FieldPath) -> bool:
    """Return whether a place that equals this masked value deserves a warning. `find_repeats`
    does not report these values, because two fields can be equal by chance."""
    if _DATE.fullmatch(text):
        return True
    if _AMOUNT.fullmatch(text):
        return len(text) >= LENGTH_MIN and len(set(text)) > VARIETY_MIN
    return path[0] == "value" and is_uncommon(text) and not is_distinctive(text)


def may_repeat(masked: Record, replaced: Mapping[str, MaskRule]) -> bool:
    """Whether `find_repeats` may find one of the values in `replaced` in a masked record."""
    if not (texts := list(filter(is_uncommon, replaced))):
        return False
    # Data whose schema a header names lacks the zero byte by which binary data is recognized below.
    if any(name in (KEY_HEADER, VALUE_HEADER) for name, _ in masked.headers):
        return True
    labels = [masked.key, *(content for _, content in masked.headers)]
    if any(binary_integer(content) in replaced for content in labels):
        return True
    return _may_contain(labels, texts) or _may_contain(
        [masked.value], filter(is_distinctive, texts)
    )


def _may_contain(parts: list[bytes | None], texts: Iterable[str]) -> bool:
    data = b"\n".join(filter(None, parts))
    if not data or not (needles := list(texts)):
        return False
    # An escape of JSON or a binary encoding can hide any value.
    if b"\\" in data or b"\0" in data:
        return True
    return _contains(data.decode(errors="replace"), needles)


def _contains(outer: str, texts: Iterable[str]) -> bool:
    readings = _readings(outer)
    return any(needle in reading for needle in map(str.casefold, texts) for reading in readings)


def find_repeats(masker: RecordMasker) -> Iterator[Repeat]:
    """Yield the repeats in the record that `masker` has masked with `lists_fields`."""
    replaced = {text: rule for text, rule in masker.replaced.items() if is_uncommon(text)}
    if not replaced:
        return
    parts = masker.list_unmasked_parts()
    # One search in all clear data spares most records a search in each field.
    clear_data = [number for _, number in masker.clear_integers]
    for lister in (masker, *parts.values()):
        clear_data += [text for _, text in lister.clear_texts]
        clear_data += ["\n".join(names) for _, names in lister.clear_names]
    if not _contains("\n".join(clear_data), replaced):
        return
    equal = {text.casefold(): rule for text, rule in replaced.items()}
    inside = {text.casefold(): rule for text, rule in replaced.items() if is_distinctive(text)}

    def repeated_rule(clear_text: str, *, may_equal: bool) -> MaskRule | None:
        for reading in _readings(clear_text):
            if may_equal and reading in equal:
                return equal[reading]
            for text, rule in inside.items():
                if text in reading and _has_whole(reading, text):
                    return rule
        return None

    whole_parts = {rule.path for rule in masker.found_rules if not rule.path[1:]}
    # A key or value without any rule is kept as a whole, since a rule for a field would have it
    # written anew. So each entry begins with the place to keep.
    objects: list[tuple[FieldPath | None, FieldPath, Iterable[str]]] = []
    objects += [(None, *entry) for entry in masker.clear_names]
    fields: list[tuple[FieldPath, FieldPath, str]] = []
    for path, clear_text in masker.clear_texts:
        if part := parts.get(path):
            objects += [(path, *entry) for entry in part.clear_names]
            fields += [(path, *entry) for entry in part.clear_texts]
        else:
            fields.append((path, path, clear_text))

    # Nothing else is reported inside these maps, because a path could quote the masked value.
    maps: list[FieldPath] = []
    for kept_part, path, names in objects:
        for name in names:
            if not _is_within(path, maps) and (rule := repeated_rule(name, may_equal=False)):
                maps.append(path)
                yield _map_key_repeat(path, rule, kept_part)
    for kept_path, path, text in fields:
        rule = repeated_rule(text, may_equal=path[0] != "value")
        if rule and not _is_within(path, maps):
            is_quoted = path[:1] in whole_parts
            kind = _kind_to_suggest(rule, text, is_equal=text.casefold() in equal)
            mask = f'{toml_key(path, is_quoted=is_quoted)} = "{kind}"'
            yield _field_repeat(path, rule, mask, toml_key(kept_path, is_quoted=is_quoted))
    for path, number in masker.clear_integers:
        if rule := replaced.get(number):
            yield _field_repeat(path, rule, f'{toml_key(path)} = "{INTEGER}"', toml_key(path))


def _kind_to_suggest(rule: MaskRule, text: str, *, is_equal: bool) -> str:
    """Return the kind to suggest for a text that repeats the value of `rule`. `is_equal` says that
    the text is only that value. Otherwise `digits` could keep a name that stands beside it."""
    if rule.kind == "digits" and (is_equal or not any(map(str.isalpha, text))):
        return rule.kind
    return rule.kind if rule.kind in ("email", "name", "uuid") else "text"


def _field_repeat(path: FieldPath, rule: MaskRule, mask: str, keep_key: str) -> Repeat:
    text = f"{path_text(path)} has no rule, and repeats a value that {rule} masks"
    return Repeat(path, text, f'{mask}, or {keep_key} = "keep" if it may stay readable')


def _map_key_repeat(path: FieldPath, rule: MaskRule, kept_part: FieldPath | None) -> Repeat:
    text = f"a map key in {path_text(path)} repeats a value that {rule} masks"
    key = toml_key(path if path[1:] else (*path, "*"), is_quoted=True)
    keep_key = toml_key(kept_part) if kept_part else key
    keep = f'{keep_key} = "keep" if the whole map may stay readable'
    hint = f'{key} = "null", or {keep}' if path[1:] else keep
    return Repeat(path, f"{text}, and rules do not change map keys", hint)


def _is_within(path: FieldPath, outer_paths: list[FieldPath]) -> bool:
    return any(path[: len(outer)] == outer for outer in outer_paths)


def _readings(text: str) -> list[str]:
    """Return a text without case, both as it is and with URL encoding undone."""
    if "%" in text or "+" in text:
        return [text.casefold(), unquote_plus(text).casefold()]
    return [text.casefold()]


def _has_whole(outer: str, text: str) -> bool:
    """Whether `outer` has `text`, and not only as a part of a longer word or number."""
    # Binary data can have any byte in front of a text, such as its length.
    if not outer.isprintable() and not text.isdecimal():
        return True
    edge = "[0-9]" if text.isdecimal() else "[0-9a-z]"
    return re.search(rf"(?<!{edge}){re.escape(text)}(?!{edge})", outer) is not None
