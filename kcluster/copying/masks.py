"""Replaces personal data in records, by the rules of a file such as:

    [orders]
    key = "digits"
    value.customer.email = "email"
    header.user = "name"

A part of a record that has a rule is always written anew from its decoded form, so nothing that the
decoder has skipped reaches the target. Errors never quote a record.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final

from kcluster.copying.pseudonyms import KINDS, Pseudonyms, read_secret
from kcluster.errors import EXIT_USAGE, UsageError
from kcluster.files.encodings import read_toml
from kcluster.model import printable
from kcluster.registry.client import RegistryClient
from kcluster.registry.values import KEY_HEADER, VALUE_HEADER, Decoded, Undecodable, Values
from kcluster.schemas import json_text
from kcluster.schemas.avro_values import Branch
from kcluster.schemas.schema import InvalidValue
from kcluster.wire.records import Header, Record

_CONSTANT: Final = "constant:"
_INTEGER: Final = "binary-integer"
"""The 4 or 8 bytes of Kafka's IntegerSerializer and LongSerializer."""
_ALL_KINDS: Final = (*KINDS, _INTEGER, "null", "keep", f"{_CONSTANT}VALUE")


@dataclass(eq=False, slots=True)
class _Rule:
    topics: str
    """A name, or a pattern with `*`."""
    name: str
    path: tuple[str, ...]
    """The part of the record, and the fields in it, as `_plain` spells them."""
    kind: str
    is_tried: bool = False
    is_used: bool = False

    def __str__(self) -> str:
        return printable(f'{self.name} = "{self.kind}"')


class _Unmaskable(Exception):
    """The arguments are the reason, which quotes nothing of the record, and perhaps a hint."""


class Masks:
    def __init__(self, file: Path, registry: RegistryClient | None) -> None:
        """`registry` is that of the source. Raises UsageError for a wrong file or secret."""
        self._file = file
        self._rules = _read(file)
        secret, self._secret_place = read_secret()
        self._pseudonyms = Pseudonyms(secret)
        self._values = Values(registry, is_patient=True) if registry else None
        self._topics: dict[str, list[_Rule]] = {}

    def for_topic(self, name: str) -> Callable[[Record], Record] | None:
        """What masks the records of a topic, or raises UsageError; None if it has no rule."""
        rules = self._rules_of(name)
        return functools.partial(self._record, name, rules) if rules else None

    def label(self, name: str) -> str:
        """A text that changes with the rules of the topic and the secret, and reveals neither."""
        rules = sorted((rule.path, rule.kind) for rule in self._rules_of(name))
        return f"mask {self._pseudonyms.digest(f'label {rules}')[:6].hex()}" if rules else ""

    def lines(self) -> list[str]:
        """What the plan says about the topics for which `for_topic` was called."""
        lines = [printable(f"Masks, with the secret in {self._secret_place}:")]
        for topic, rules in self._topics.items():
            listed = ", ".join(map(str, rules)) or "no rule, so it is copied unmasked"
            lines.append(f"  {topic}: {listed}")
        for topics in dict.fromkeys(rule.topics for rule in self._rules):
            if not any(fnmatchcase(name, topics) for name in self._topics):
                lines.append(printable(f"  [{topics}] matches no topic of this copy"))
        return lines

    def unused(self) -> list[str]:
        """The rules that have matched nothing, although their topics had records."""
        unused = [rule for rule in self._rules if rule.is_tried and not rule.is_used]
        return [f"{rule} of [{printable(rule.topics)}]" for rule in unused]

    def _rules_of(self, topic: str) -> list[_Rule]:
        """The rules for a topic. If a field has several, the last one counts."""
        rules = {rule.path: rule for rule in self._rules if fnmatchcase(topic, rule.topics)}
        return self._topics.setdefault(topic, list(rules.values()))

    # --- the parts of a record

    def _record(self, topic: str, rules: list[_Rule], record: Record) -> Record:
        def masked(content: bytes | None, *path: str) -> bytes | None:
            own = rules
            for depth, name in enumerate(path):
                own = _below(own, depth, name)
            if not own or not content:
                _mark_used(own, len(path))
                return content
            try:
                return self._part(content, own, path, record.headers)
            except _Unmaskable as error:
                reason = error.args
            except (ValueError, RecursionError):
                reason = ("it is nested too deeply, or has a number that JSON cannot hold",)
            what = f"the {path[0]} at offset {record.offset} of {topic} cannot be masked"
            raise UsageError(what, *reason)

        for rule in rules:
            rule.is_tried = True
        headers = [
            (name, value if name in (KEY_HEADER, VALUE_HEADER) else masked(value, "header", name))
            for name, value in record.headers
        ]
        key, value = masked(record.key, "key"), masked(record.value, "value")
        return Record(value, key, headers or (), record.timestamp, record.offset)

    def _part(
        self, content: bytes, rules: list[_Rule], path: tuple[str, ...], headers: Sequence[Header]
    ) -> bytes | None:
        depth = len(path)
        whole = _mark_used(rules, depth)
        if whole and whole.kind == "null":
            return None
        if whole and whole.kind == "keep" and all(len(rule.path) == depth for rule in rules):
            return content
        if whole and whole.kind == _INTEGER:
            if len(content) not in (4, 8):
                raise _Unmaskable(f"{whole} needs 4 or 8 bytes, and it has {len(content):,}")
            number = self._leaf(int.from_bytes(content, signed=True), whole)
            # The pseudonym of the lowest number can lie outside the range.
            return int(number % 256 ** len(content)).to_bytes(len(content))
        if depth == 1 and (decoded := self._decoded(content, headers, is_key=path == ("key",))):
            return self._encoded(decoded, rules)
        try:
            value = json_text.read(content)
        except ValueError:
            value = None
        if isinstance(value, dict | list | str):
            if whole or not isinstance(value, str) or _is_nested(value):
                return json_text.write(self._walk(value, rules, depth)).encode()
        elif whole and whole.kind != "keep":
            text = content.decode(errors="surrogateescape")
            if whole.kind in ("digits", "date") and not text.isprintable():
                raise _Unmaskable(f"it is binary data, most of which {whole} would keep")
            return str(self._leaf(text, whole)).encode()
        elif content == b"null":
            return content
        raise _Unmaskable("it is no JSON object and names no schema, so rules find no field in it")

    def _decoded(
        self, content: bytes, headers: Sequence[Header], *, is_key: bool
    ) -> Decoded | None:
        hint = f'key = "{_INTEGER}", if the key is a number in 4 or 8 bytes' * is_key
        try:
            found = self._values.decode(content, headers, is_key=is_key) if self._values else None
        except Undecodable as error:
            # What follows the colon can quote the record.
            why = str(error).partition(":")[0] if "does not fit" in str(error) else str(error)
            raise _Unmaskable(why, hint) from None
        header = dict(headers).get(KEY_HEADER if is_key else VALUE_HEADER)
        if found or not (content[0] == 0 or header):
            return found
        if self._values or len(content) < 5:
            raise _Unmaskable("it is binary data that names no schema", hint)
        hint = f"--from-registry URL, or {hint}" if is_key else "--from-registry URL"
        raise _Unmaskable("it seems to name a schema, and the source has no registry", hint)

    def _encoded(self, decoded: Decoded, rules: list[_Rule]) -> bytes:
        try:
            return decoded.with_value(self._walk(decoded.value, rules, 1))
        except InvalidValue:
            pass  # Its message quotes the record, so the cause is found by trying each rule.
        hint = "another kind for this field, such as digits, date, null, keep or constant:VALUE"
        for tried in ([], *([rule] for rule in rules)):
            try:
                decoded.with_value(self._walk(decoded.value, tried, 1))
            except InvalidValue:
                if not tried:
                    raise _Unmaskable(f"it does not fit schema {decoded.id}") from None
                why = f"schema {decoded.id} does not allow the result of {tried[0]}"
                raise _Unmaskable(why, hint) from None
        raise _Unmaskable(f"schema {decoded.id} does not allow the result of the rules", hint)

    # --- the fields of a part

    def _walk(self, value: Any, rules: list[_Rule], depth: int, outer: _Rule | None = None) -> Any:
        """The paths of `rules` lead to `value` in their first `depth` names. `outer` is the rule
        for an object around it. It applies to all that has no rule of its own."""
        rule = _mark_used(rules, depth) or outer
        if value is None or not (rules or rule):
            return value
        if rule and rule.kind == "null":
            return None
        if isinstance(value, list):
            return [self._walk(item, rules, depth, rule) for item in value]
        if isinstance(value, Branch):
            return {name: self._walk(item, rules, depth, rule) for name, item in value.items()}
        if isinstance(value, dict):
            return {
                name: self._walk(item, _below(rules, depth, name), depth + 1, rule)
                for name, item in value.items()
            }
        if rule and rule.kind != "keep":
            return self._leaf(value, rule)
        rules = [each for each in rules if len(each.path) > depth]
        if rules and isinstance(value, str) and _is_nested(value):
            try:
                inner = json_text.read(value)
            except ValueError:
                raise _Unmaskable(f"{rules[0]} leads into a text that is not valid JSON") from None
            return json_text.write(self._walk(inner, rules, depth))
        return value

    def _leaf(self, value: Any, rule: _Rule) -> Any:
        try:
            if not rule.kind.startswith(_CONSTANT):
                return self._pseudonyms.of(value, rule.kind)
            text = rule.kind.removeprefix(_CONSTANT)
            if isinstance(value, bool):
                return {"true": True, "false": False}[text]
            constant = text if isinstance(value, str) else json_text.read(text, float)
            if isinstance(value, str) or type(constant) in (int, float):
                return constant
        except (ValueError, KeyError):
            pass
        kind = "text" if isinstance(value, str) else "number"
        raise _Unmaskable(f"{rule} does not fit the {'boolean' if type(value) is bool else kind}")


def _plain(name: str) -> str:
    """Protobuf's JSON has `firstName` for the field `first_name`. A rule may use either."""
    return name.lower().replace("_", "").replace("-", "")


def _below(rules: list[_Rule], depth: int, name: str) -> list[_Rule]:
    names = ("*", _plain(name))
    return [rule for rule in rules if len(rule.path) > depth and rule.path[depth] in names]


def _mark_used(rules: list[_Rule], depth: int) -> _Rule | None:
    """Mark the rules whose paths end at this depth, and return the one that counts."""
    last = None
    for rule in rules:
        if len(rule.path) == depth:
            rule.is_used, last = True, rule
    return last


def _is_nested(text: str) -> bool:
    """Whether a text seems to hold JSON objects, as the payload of an envelope often does."""
    return re.match(r"[\s[]*{", text) is not None


def _read(file: Path) -> list[_Rule]:
    """The rules in their order, but those with `*` first, so that the others override them."""

    def wrong(what: str, why: str) -> UsageError:
        return UsageError(printable(f"{file}: {what}"), printable(why), "", EXIT_USAGE)

    rules = []
    for topics, table in read_toml(file).items():
        if not isinstance(table, dict):
            raise wrong(f"{topics} belongs to no topic", "rules follow a line such as [orders]")
        for keys, kind in _flat(table):
            part, *fields = (*keys[0].split("."), *keys[1:])
            name = ".".join(keys)
            if part not in ("key", "value", "header") or (part == "header" and not fields):
                why = "a rule begins with key, value or header.NAME; a topic with dots needs quotes"
                raise wrong(f"[{topics}] has the unknown key {name}", f'{why}: ["shop.orders"]')
            if not (kind in _ALL_KINDS or (isinstance(kind, str) and kind.startswith(_CONSTANT))):
                why = f"the kinds are {', '.join(_ALL_KINDS)}"
                raise wrong(f"{name} of [{topics}] has the unknown kind {kind!r}", why)
            if any("[" in field for field in fields):
                why = "a rule applies to all items of an array, as in value.items.note"
                raise wrong(f"{name} of [{topics}] has brackets", why)
            rules.append(_Rule(topics, name, (part, *map(_plain, fields)), kind))
    if not rules:
        raise wrong("it has no rule", 'a rule is value.email = "email", after a line like [orders]')
    return sorted(rules, key=lambda rule: ("*" not in rule.topics, "*" not in rule.path))


def _flat(table: dict[str, Any], *keys: str) -> Iterator[tuple[tuple[str, ...], Any]]:
    for name, value in table.items():
        if isinstance(value, dict) and value:
            yield from _flat(value, *keys, name)
        else:
            yield (*keys, name), value
