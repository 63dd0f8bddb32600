"""Reads the text of an Avro schema into a graph of types.

The rules come from `Schema.Parser` in Apache Avro 1.12 for Java, with which Confluent's
registry reads schemas. They go beyond the specification: a text can have comments, it can use a
name before it defines it, and it can repeat a definition.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Final, Literal, TypeAlias

from kcluster.registry.formats.schema import DEPTH_MAX, InvalidSchema

AvroKind: TypeAlias = Literal[
    "", "null", "boolean", "int", "long", "float", "double", "bytes", "string", "record", "enum",
    "fixed", "array", "map", "union",
]  # fmt: skip

PRIMITIVES: Final[tuple[AvroKind, ...]] = (
    "null", "boolean", "int", "long", "float", "double", "bytes", "string",
)  # fmt: skip
NAMED: Final = ("record", "error", "enum", "fixed")
INTEGERS: Final = {"int": range(-(2**31), 2**31), "long": range(-(2**63), 2**63)}

STEPS_MAX: Final = 300_000
"""How many steps the check of a schema's defaults, or the comparison of two schemas, can take."""

NAME_LENGTH_MAX: Final = 1000
"""A namespace is repeated in each name below it, so a long namespace would multiply a schema's
size."""

_KEYS: Final = frozenset(
    ("type", "name", "namespace", "doc", "aliases", "fields", "symbols", "size", "items", "values")
)
_FIELD_KEYS: Final = frozenset(("type", "name", "doc", "aliases", "default", "order"))
_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_REAL: Final = re.compile(r"[+-]?(NaN|Infinity|(\d++\.?\d*+|\.\d++)([eE][+-]?\d+)?)")
_STRING_OR_COMMENT: Final = re.compile(r'("(?:[^"\\]++|\\.)*+"?)|//[^\n\r]*|/\*.*?(\*/|\Z)', re.S)


@dataclass(eq=False, slots=True, repr=False, kw_only=True)
class AvroType:
    kind: AvroKind
    """The kind is empty for a name that is used and not yet defined."""
    name: str = ""
    """The full name of a record, an enum or a fixed."""
    is_error: bool = False
    doc: str | None = None
    aliases: list[str] = field(default_factory=list)
    """The aliases are full names."""
    properties: dict[str, Any] = field(default_factory=dict)
    """The attributes that have no meaning for the encoding, such as `logicalType`."""
    inner: list[AvroType] = field(default_factory=list)
    """The branches of a union, or the one type of the items of an array or a map."""
    fields: dict[str, AvroField] = field(default_factory=dict)
    symbols: list[str] = field(default_factory=list)
    default_symbol: str | None = None
    size: int = 0

    @property
    def name_or_kind(self) -> str:
        """The name of this type as a branch of a union."""
        return self.name or self.kind

    @property
    def branches(self) -> list[AvroType]:
        """The branches of a union. Any other type is its own only branch."""
        return self.inner if self.kind == "union" else [self]

    def __str__(self) -> str:
        if self.kind == "union":
            return f"[{join_names_truncated([branch.name_or_kind for branch in self.inner[:11]])}]"
        return f"{self.kind} {self.name}".strip()


@dataclass(eq=False, slots=True)
class AvroField:
    type: AvroType
    doc: str | None
    has_default: bool
    default: Any
    order: str
    aliases: list[str]
    properties: dict[str, Any]


def join_names_truncated(names: list[str]) -> str:
    return ", ".join(names[:10]) + (" and more" if len(names) > 10 else "")


def format_for_error(value: object) -> str:
    """Format a JSON value briefly for an error message. Arrays and objects are shown as "an array"
    and "an object", because they can be huge."""
    if isinstance(value, list | dict):
        return "an array" if isinstance(value, list) else "an object"
    is_exact = isinstance(value, Decimal)
    text = str(value) if is_exact else json.dumps(value, ensure_ascii=False, default=repr)
    return text if len(text) <= 60 else f"{text[:60]}..."


def check_depth(text: str) -> None:
    depth = 0
    for bracket in re.findall(r"[][{}]", _STRING_OR_COMMENT.sub("", text)):
        depth += 1 if bracket in "[{" else -1
        if depth > DEPTH_MAX:
            raise InvalidSchema(f"the schema is nested more than {DEPTH_MAX} levels deep")


def _blank_out_comment(match: re.Match[str]) -> str:
    """Replace a matched comment with spaces, so that errors name the right line and column. A
    matched string or unclosed comment stays as it is."""
    is_closed_comment = match[1] is None and match[2] != ""
    return re.sub(r"[^\n]", " ", match[0]) if is_closed_comment else match[0]


def _reject_nan_or_infinity(name: str) -> None:
    raise ValueError(f"{name} needs quotes")


class AvroParser:
    """Parses the text of one Avro schema into a graph of types.

    It raises InvalidSchema for structural errors; `check_names_and_defaults` finds the less serious
    errors."""

    def __init__(self, text: str, named_types: Mapping[str, AvroType]) -> None:
        """`named_types` has the types that other schemas define, by their full names."""
        self._referenced_types = named_types
        self._steps = 0
        self._enclosing: set[str] = set()
        self._defaults: list[tuple[str, AvroField]] = []
        self._names: list[tuple[str, str]] = []
        self.named: dict[str, AvroType] = {}
        """The types that this text defines, or that it uses although they are not known."""
        check_depth(text)
        try:
            plain = _STRING_OR_COMMENT.sub(_blank_out_comment, text)
            tree = json.loads(plain, parse_constant=_reject_nan_or_infinity)
        except ValueError as error:
            raise InvalidSchema(f"the schema is not JSON: {error}") from None
        self.root = self._parse_type(tree, "", "the schema")

    def undefined_names(self) -> list[str]:
        return [name for name, node in self.named.items() if not node.kind]

    def check_names_and_defaults(self) -> None:
        """Raise InvalidSchema for an invalid name or default. Such mistakes do not keep data from
        being read."""
        for name, place in self._names:
            if not _NAME.fullmatch(name):
                raise InvalidSchema(
                    f"{place}: {format_for_error(name)} is not a valid name; a name has only the "
                    "letters A to Z, digits and underscores, and does not begin with a digit"
                )
        for place, spec in self._defaults:
            if not self._is_valid_default(spec.type, spec.default, 0):
                default = format_for_error(spec.default)
                raise InvalidSchema(f"{place}: the default, {default}, is no value of {spec.type}")

    def _parse_type(self, tree: object, space: str, place: str) -> AvroType:
        if isinstance(tree, str):
            return AvroType(kind=tree) if tree in PRIMITIVES else self._resolve_name(tree, space)
        if isinstance(tree, list):
            return self._parse_union(tree, space, place)
        if not isinstance(tree, dict):
            raise InvalidSchema(f"{place}: {format_for_error(tree)} is not a type")
        kind = _required_attribute(tree, "type", str, place)
        if kind in NAMED:
            node = self._define_named_type(tree, kind, space, place)
        elif kind in ("array", "map"):
            attribute = "items" if kind == "array" else "values"
            inner = _required_attribute(tree, attribute, object, place)
            node = AvroType(kind=kind, inner=[self._parse_type(inner, space, place)])
        elif kind in PRIMITIVES:
            node = AvroType(kind=kind)
        else:
            return self._resolve_name(kind, space)
        reserved = _KEYS | {"default"} if kind == "enum" else _KEYS
        node.properties = {key: value for key, value in tree.items() if key not in reserved}
        first = self._referenced_types.get(node.name) or self.named.get(node.name, node)
        if first is not node and _definition_key(first) != _definition_key(node):
            raise InvalidSchema(f"{place}: the type {node.name} has two different definitions")
        return first

    def _resolve_name(self, name: str, space: str) -> AvroType:
        full = _full_name(name, space)
        for candidate in (full, name):
            if node := self.named.get(candidate) or self._referenced_types.get(candidate):
                return node
        return self.named.setdefault(full, AvroType(kind="", name=full))

    def _parse_union(self, tree: list[object], space: str, place: str) -> AvroType:
        branches: dict[tuple[str, str], AvroType] = {}
        for item in tree:
            branch = self._parse_type(item, space, place)
            key = (branch.name, "" if branch.name else branch.kind)
            if branch.kind == "union":
                raise InvalidSchema(f"{place}: a union cannot be a branch of a union")
            if key in branches:
                raise InvalidSchema(f"{place}: the union has {branch.name_or_kind} twice")
            branches[key] = branch
        return AvroType(kind="union", inner=list(branches.values()))

    def _define_named_type(
        self, tree: dict[str, Any], kind: AvroKind | Literal["error"], space: str, place: str
    ) -> AvroType:
        namespace = _optional_string(tree, "namespace")
        declared_name = _required_attribute(tree, "name", str, place)
        name = _full_name(declared_name, space if namespace is None else namespace)
        space = name.rpartition(".")[0]
        if name in PRIMITIVES or not name:
            raise InvalidSchema(f"{place}: {format_for_error(name)} cannot be the name of a type")
        node = self._referenced_types.get(name) or self.named.setdefault(
            name, AvroType(kind="", name=name)
        )
        if name in self._enclosing:
            raise InvalidSchema(f"{place}: the type {name} is defined again inside itself")
        if node.kind:  # A repeated definition is only compared with the first.
            node = AvroType(kind="", name=name)
        place = f"{kind} {name}"
        node.kind, node.is_error = ("record", True) if kind == "error" else (kind, False)
        node.doc = _optional_string(tree, "doc")
        aliases = (_full_name(alias, space) for alias in _parse_aliases(tree, place))
        node.aliases = list(dict.fromkeys(aliases))
        self._names += [(part, place) for full in (name, *node.aliases) for part in full.split(".")]
        if kind == "enum":
            node.symbols = _required_attribute(tree, "symbols", list, place)
            if not all(isinstance(symbol, str) for symbol in node.symbols):
                raise InvalidSchema(f'{place}: "symbols" has to be an array of strings')
            if len(set(node.symbols)) < len(node.symbols):
                raise InvalidSchema(f"{place}: a symbol is listed twice")
            self._names += [(symbol, place) for symbol in node.symbols]
            node.default_symbol = _optional_string(tree, "default")
            if node.default_symbol not in (None, *node.symbols):
                default = format_for_error(node.default_symbol)
                raise InvalidSchema(f"{place}: the default {default} is no symbol")
        elif kind == "fixed":
            node.size = _required_attribute(tree, "size", object, place)
            if type(node.size) is not int or not 0 <= node.size < 2**31 - 8:
                raise InvalidSchema(
                    f"{place}: {format_for_error(node.size)} is not a size in bytes"
                )
        else:
            self._enclosing.add(name)
            for item in _required_attribute(tree, "fields", list, place):
                self._parse_field(node, item, space)
            self._enclosing.remove(name)
        return node

    def _parse_field(self, record: AvroType, tree: object, space: str) -> None:
        if not isinstance(tree, dict):
            raise InvalidSchema(
                f"{record}: a field has to be an object, not {format_for_error(tree)}"
            )
        name = _required_attribute(tree, "name", str, f"a field of {record.name}")
        _check_name_length(name)
        place = f"field {record.name}.{name}"
        if name in record.fields:
            raise InvalidSchema(f"{place} is defined twice")
        self._names.append((name, place))
        order = str(tree.get("order", "ascending")).lower()
        if order not in ("ascending", "descending", "ignore"):
            raise InvalidSchema(f'{place}: "order" has to be ascending, descending or ignore')
        field = record.fields[name] = AvroField(
            type=self._parse_type(_required_attribute(tree, "type", object, place), space, place),
            doc=_optional_string(tree, "doc"),
            has_default="default" in tree,
            default=tree.get("default"),
            order=order,
            aliases=list(dict.fromkeys(_parse_aliases(tree, place))),
            properties={key: value for key, value in tree.items() if key not in _FIELD_KEYS},
        )
        is_real = field.type.kind in ("float", "double")
        if is_real and isinstance(field.default, str) and _REAL.fullmatch(field.default):
            field.default = float(field.default)
        if field.has_default:
            self._defaults.append((place, field))

    def _is_valid_default(self, expected: AvroType, value: object, depth: int) -> bool:
        """Return whether `value` is a valid default for the type. As in Java, a string is not
        compared with the symbols of an enum or the size of a fixed."""
        self._steps += 1
        if self._steps > STEPS_MAX or depth > DEPTH_MAX:
            limits = f"{STEPS_MAX:,} values or {DEPTH_MAX} levels"
            raise InvalidSchema(f"the defaults of the schema expand to more than {limits}")
        inner = expected.inner
        depth = depth + 1
        match expected.kind, value:
            case "union", _:
                return any(self._is_valid_default(branch, value, depth) for branch in inner)
            case "array", list(items):
                return all(self._is_valid_default(inner[0], item, depth) for item in items)
            case "map", dict(items):
                return all(self._is_valid_default(inner[0], item, depth) for item in items.values())
            case "record", dict(items):
                return all(
                    (name in items or spec.has_default)
                    and self._is_valid_default(spec.type, items.get(name, spec.default), depth)
                    for name, spec in expected.fields.items()
                )
            case kind, bool():
                return kind == "boolean"
            case "int" | "long", int():
                return value in INTEGERS[expected.kind]
            case kind, int() | float():
                return kind in ("float", "double")
            case kind, str():
                return kind in ("string", "bytes", "enum", "fixed")
        return expected.kind == "null" and value is None


def _definition_key(node: AvroType) -> object:
    """Return the parts of a type in which two definitions of the same name must agree. Named types
    inside it count by name."""

    def name_or_definition_key(inner: AvroType) -> object:
        return inner.name or _definition_key(inner)

    fields = [
        (
            name,
            name_or_definition_key(spec.type),
            spec.has_default,
            spec.default,
            spec.order,
            spec.properties,
        )
        for name, spec in node.fields.items()
    ]
    inner = [name_or_definition_key(child) for child in node.inner]
    return node.kind, node.properties, node.symbols, node.size, fields, inner


def _full_name(name: str, space: str) -> str:
    is_complete = "." in name or not space
    return _check_name_length(name.removeprefix(".") if is_complete else f"{space}.{name}")


def _check_name_length(name: str) -> str:
    if len(name) > NAME_LENGTH_MAX:
        quoted = format_for_error(name)
        raise InvalidSchema(f"the name {quoted} has more than {NAME_LENGTH_MAX:,} characters")
    return name


def _optional_string(tree: dict[str, Any], key: str) -> str | None:
    value = tree.get(key)
    return value if isinstance(value, str) else None


def _required_attribute(tree: dict[str, Any], key: str, expected: type, place: str) -> Any:
    if key not in tree:
        raise InvalidSchema(f'{place}: "{key}" is missing')
    if not isinstance(tree[key], expected):
        expected_text = "a string" if expected is str else "an array"
        raise InvalidSchema(
            f'{place}: "{key}" has to be {expected_text}, not {format_for_error(tree[key])}'
        )
    return tree[key]


def _parse_aliases(tree: dict[str, Any], place: str) -> list[str]:
    aliases = tree.get("aliases", [])
    if not isinstance(aliases, list) or not all(isinstance(alias, str) for alias in aliases):
        raise InvalidSchema(f'{place}: "aliases" has to be an array of strings')
    return aliases
