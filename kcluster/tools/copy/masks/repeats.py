"""Finds the value of a masked field where a record repeats it without a rule.

Most records repeat nothing, so `may_repeat` first searches the bytes of the masked record. Only if
it finds something does `find_repeats` need the list of all fields.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from kcluster.basics.wording import printable
from kcluster.tools.copy.masks.records import RecordMasker
from kcluster.tools.copy.masks.rules import FieldPath, MaskRule, path_text
from kcluster.wire.records.batches import Record

LENGTH_MIN: Final = 8
VARIETY_MIN: Final = 5
"""A distinctive value has at least so many characters, and so many different ones."""

_COMMON: Final = re.compile(r"[^\W\d]+|-?\d+\.\d+|\d{4}-\d\d-\d\d([T ].*)?")
"""A single word, an amount with a fraction, or a date."""


class Repeat(NamedTuple):
    """A place without a rule that has a value which `rule` masks in the same record."""

    path: FieldPath
    rule: MaskRule
    mask_key: str
    keep_key: str
    """The keys in the rule file with which to mask or to keep the place. A key or value without any
    rule is kept as a whole, since a rule for a field would have it written anew."""

    @property
    def text(self) -> str:
        return f"{path_text(self.path)} has no rule, and repeats a value that {self.rule} masks"

    @property
    def hint(self) -> str:
        kind = self.rule.kind if self.rule.kind in ("email", "name", "uuid", "digits") else "text"
        keep = f'{self.keep_key} = "keep"'
        return f'{self.mask_key} = "{kind}", or {keep} if it may stay readable'


def is_distinctive(text: str) -> bool:
    """Whether two fields are unlikely to have this value by chance."""
    return len(text) >= LENGTH_MIN and len(set(text)) >= VARIETY_MIN and not _COMMON.fullmatch(text)


def may_repeat(masked: Record, replaced: Mapping[str, MaskRule]) -> bool:
    """Whether a masked record may still have one of the distinctive values in `replaced`."""
    if not (texts := list(filter(is_distinctive, replaced))):
        return False
    parts = (masked.key, masked.value, *(content for _, content in masked.headers))
    data = b"\n".join(filter(None, parts))
    # An escape of JSON can hide a text, and the binary encoding of a schema can hide a number.
    if b"\\" in data or (b"\0" in data and any(map(str.isdecimal, texts))):
        return True
    return any(text.encode(errors="replace") in data for text in texts)


def find_repeats(masker: RecordMasker) -> Iterator[Repeat]:
    """Yield the repeats in the record that `masker` has masked with `lists_fields`."""
    replaced = {text: rule for text, rule in masker.replaced.items() if is_distinctive(text)}
    if not replaced:
        return
    whole_parts = {rule.path for rule in masker.found_rules if not rule.path[1:]}
    for path, clear_text in masker.clear_texts:
        fields = masker.fields_of_unmasked_part(path)
        for field_path, field_text in fields or [(path, clear_text)]:
            for text, rule in replaced.items():
                if text in field_text and _has_whole(field_text, text):
                    has_rule = path[:1] in whole_parts
                    mask_key = _toml_key(field_path, part_has_rule=has_rule)
                    yield Repeat(
                        field_path, rule, mask_key, _toml_key(path, part_has_rule=has_rule)
                    )


def _has_whole(outer: str, text: str) -> bool:
    """Whether `outer` has `text`, and not only as a part of a longer word or number."""
    # Binary data can have any byte in front of a text, such as its length.
    if not outer.isprintable() and not text.isdecimal():
        return True
    return re.search(rf"(?<![0-9A-Za-z]){re.escape(text)}(?![0-9A-Za-z])", outer) is not None


def _toml_key(path: FieldPath, *, part_has_rule: bool) -> str:
    if part_has_rule:  # TOML allows "value.id" next to `value`, but not value.id.
        path = (".".join(path[:2]), *path[2:])
    names = (name if re.fullmatch(r"[\w-]+", name, re.ASCII) else json.dumps(name) for name in path)
    return printable(".".join(names))
