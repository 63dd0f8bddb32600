"""Reads the rule file of `kcluster copy --mask`, such as:

[orders]
key = "digits"
value.customer.email = "email"
header.user = "name"
"""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from kcluster.basics.user_files import read_toml, read_toml_text
from kcluster.basics.wording import printable
from kcluster.errors import InvalidInput, UsageError
from kcluster.tools.copy.masks.pseudonyms import KINDS

CONSTANT: Final = "constant:"
INTEGER: Final = "binary-integer"
"""The 4 or 8 bytes of Kafka's IntegerSerializer and LongSerializer."""
_ALL_KINDS: Final = (*KINDS, INTEGER, "null", "keep", f"{CONSTANT}VALUE")

FieldPath = tuple[str, ...]
"""The part of a record (key, value or header), and the names that lead to a field in it."""


@dataclass(eq=False, slots=True)
class MaskRule:
    topics: str
    """The name of the rule's table: a topic, or a pattern with `*`."""
    spelling: FieldPath
    """The path as the file has it."""
    kind: str
    path: FieldPath = field(init=False)
    """The path as `normalize_name` spells it."""
    keeps_value: bool = field(init=False)

    def __post_init__(self) -> None:
        self.path = tuple(map(normalize_name, self.spelling))
        self.keeps_value = self.kind == "keep"

    def __str__(self) -> str:
        return f'{path_text(self.spelling)} = "{printable(self.kind)}"'


def normalize_name(name: str) -> str:
    """Remove case, `_` and `-` from a field name. Protobuf's JSON has `firstName` for the field
    `first_name`, and a rule may use either."""
    return name.lower().replace("_", "").replace("-", "")


def path_text(path: FieldPath) -> str:
    return printable(".".join(path))


def toml_key(path: FieldPath, *, is_quoted: bool = False) -> str:
    """Return the key of a rule for `path`. TOML allows "value.id" next to a rule for `value`, but
    not value.id, so `is_quoted` joins the leading names."""
    if is_quoted:
        leading = list(itertools.takewhile(lambda name: "." not in name, path))
        path = (".".join(leading), *path[len(leading) :])
    names = (name if re.fullmatch(r"[\w-]+", name, re.ASCII) else json.dumps(name) for name in path)
    return printable(".".join(names))


def read_rules(file: Path) -> list[MaskRule]:
    """Return the rules in their order, but the rules with `*` first, so that the others override
    them. Raises UsageError for a wrong file."""

    def rule_error(what: str, why: str) -> UsageError:
        return InvalidInput(printable(f"{file}: {what}"), printable(why))

    rules = []
    for topics, table in _read_tables(file).items():
        if not isinstance(table, dict):
            why = "rules follow a line such as [orders]"
            raise rule_error(f"{topics} belongs to no topic", why)
        for keys, kind in _flatten_table(table):
            part, *fields = (*keys[0].split("."), *keys[1:])
            name = ".".join(keys)
            if part not in ("key", "value", "header") or (part == "header" and not fields):
                why = "a rule begins with key, value or header.NAME; a topic with dots needs quotes"
                why += ': ["shop.orders"]'
                raise rule_error(f"[{topics}] has the unknown key {name}", why)
            if not (kind in _ALL_KINDS or (isinstance(kind, str) and kind.startswith(CONSTANT))):
                why = f"the kinds are {', '.join(_ALL_KINDS)}"
                raise rule_error(f"{name} of [{topics}] has the unknown kind {kind!r}", why)
            if any("[" in name for name in fields):
                why = "a rule applies to all items of an array, as in value.items.note"
                raise rule_error(f"{name} of [{topics}] has brackets", why)
            rules.append(MaskRule(topics, (part, *fields), kind))
    if not rules:
        why = 'a rule is value.email = "email", after a line like [orders]'
        raise rule_error("it has no rule", why)
    return sorted(rules, key=lambda rule: ("*" not in rule.topics, "*" not in rule.path))


def _read_tables(file: Path) -> dict[str, Any]:
    try:
        return read_toml(file)
    except InvalidInput as error:
        if "Cannot overwrite a value" in error.why:
            keys = re.findall(r"^[ \t]*([\w.-]+)[ \t]*=", read_toml_text(file), re.MULTILINE)
            known = set(keys)
            for key in keys:
                if known.intersection(key[: dot.start()] for dot in re.finditer(r"\.", key)):
                    hint = f'"{key}" in quotes, as an object around this field has a rule too'
                    raise InvalidInput(error.what, error.why, hint) from None
        raise


def _flatten_table(table: dict[str, Any], *keys: str) -> Iterator[tuple[tuple[str, ...], Any]]:
    for name, value in table.items():
        if isinstance(value, dict) and value:
            yield from _flatten_table(value, *keys, name)
        else:
            yield (*keys, name), value
