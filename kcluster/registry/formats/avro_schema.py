"""An Avro schema, and its canonical text.

The text is what `Schema.toString()` of Apache Avro 1.12 for Java writes, since Confluent's registry
stores that text and derives the GUID of a schema from it.
"""

from __future__ import annotations

import functools
import json
import math
import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any

from kcluster.registry.formats import avro_values
from kcluster.registry.formats.avro_compatibility import incompatibilities
from kcluster.registry.formats.avro_logical_types import logical_type
from kcluster.registry.formats.avro_types import (
    PRIMITIVES,
    Field,
    Parser,
    Type,
    check_depth,
    listed,
)
from kcluster.registry.formats.schema import (
    DEPTH_MAX,
    InvalidSchema,
    Schema,
    SchemaField,
    SchemaType,
)


class AvroSchema(Schema):
    type = SchemaType.AVRO

    def __init__(self, text: str, references: Mapping[str, Schema]) -> None:
        known: dict[str, Type] = {}
        self._referenced: set[str] = set()
        """The types that the text only names: the outermost of each schema that is referred to,
        directly or not. Java repeats the definition of any other type."""
        for name, reference in references.items():
            if not isinstance(reference, AvroSchema):
                raise InvalidSchema(f"the reference {name} has the type {reference.type}, not AVRO")
            known |= reference._types
            self._referenced |= {reference._root.name, *reference._referenced}
        parser = Parser(text, known)
        if undefined := parser.undefined():
            raise InvalidSchema(
                f"neither the schema nor its references define the type {listed(undefined)}"
            )
        try:
            parser.check_names_and_defaults()
        except InvalidSchema as error:
            self.flaw = str(error)
        self._root: Type = parser.root
        self._types: dict[str, Type] = known | parser.named
        self.text = _Printer(self._referenced, is_sorted=False).text(self._root)
        check_depth(self.text)  # a definition moves to the first use of its name
        if re.search("[\ud800-\udfff]", self.text):
            raise InvalidSchema("the schema has half of a surrogate pair, which is no character")

    @classmethod
    def names_in(cls, text: str) -> list[str]:
        return Parser(text, {}).undefined()

    def normalized(self) -> str:
        return _Printer(self._referenced, is_sorted=True).text(self._root)

    def identity(self) -> str:
        """Confluent's `AvroSchema.equivalent` compares the parsed types with their docs and their
        sets of aliases. Unlike `normalized`, it tells the default 1 from 1.0. The named types
        follow each other here, so that no chain of references is too deep."""
        nodes, names = [self._root], {self._root.name}

        def use(node: Type) -> object:
            if node.name and node.name not in names:
                names.add(node.name)
                nodes.append(node)
            return node.name or described(node)

        def described(node: Type) -> object:
            fields = [
                (name, use(f.type), f.doc, sorted(f.aliases), f.order, f.properties)
                + (f.default,) * f.has_default
                for name, f in node.fields.items()
            ]
            head = node.kind, node.name, node.doc, sorted(node.aliases), node.properties
            return (
                head,
                node.symbols,
                node.default_symbol,
                node.size,
                fields,
                [*map(use, node.inner)],
            )

        return json.dumps([described(node) for node in nodes], sort_keys=True)  # `nodes` grows

    def resolved(self) -> str:
        """Return the schema's text with all referenced types written out. Raises InvalidSchema if
        they are nested too deeply."""
        return _Printer(set(), is_sorted=False).text(self._root)

    def type_names(self) -> list[str]:
        outermost = self._root.inner if self._root.kind == "union" else [self._root]
        return [node.name for node in outermost if node.name]

    def cannot_read(self, writer: Schema) -> list[str]:
        assert isinstance(writer, AvroSchema)
        return incompatibilities(self._root, writer._root)

    def decode(self, data: bytes) -> object:
        return avro_values.decode(self._root, data)

    def encode(self, value: object, like: bytes | None = None, message: str = "") -> bytes:
        return avro_values.encode(self._root, value)

    def fields(self) -> Iterator[SchemaField]:
        return _fields(self._root)


def _fields(node: Type) -> Iterator[SchemaField]:
    for inner in node.inner:
        if node.kind == "map":
            yield SchemaField("*", functools.partial(_fields, inner))
        else:
            yield from _fields(inner)
    for name, field in node.fields.items():
        branches = field.type.inner if field.type.kind == "union" else [field.type]
        kinds = " ".join(sorted({branch.kind for branch in branches} - {"null"}))
        inside = functools.partial(_fields, field.type)
        yield SchemaField(name, inside, frozenset({name, *field.aliases}), kinds)


class _Printer:
    def __init__(self, referenced: set[str], *, is_sorted: bool) -> None:
        self._written = set(referenced)
        self._is_sorted = is_sorted

    def text(self, root: Type) -> str:
        return _json(self._type(root, "", 0))

    def _type(self, node: Type, outer_space: str, depth: int) -> object:
        if depth > DEPTH_MAX:
            raise InvalidSchema(f"the schema is nested more than {DEPTH_MAX} levels deep")
        inner = [self._type(child, outer_space, depth + 1) for child in node.inner]
        if node.kind == "union":
            return inner
        tree: dict[str, Any] = {"type": "error" if node.is_error else node.kind}
        if not node.name:
            if inner:
                tree["items" if node.kind == "array" else "values"] = inner[0]
            return tree | self._properties(node) if inner or node.properties else node.kind
        if node.name in self._written:
            return _relative(node.name, outer_space)
        self._written.add(node.name)
        space, _, tree["name"] = node.name.rpartition(".")
        if space != outer_space:
            tree["namespace"] = space
        if node.doc or (node.doc == "" and not self._is_sorted):
            tree["doc"] = node.doc
        if node.kind == "record":
            tree["fields"] = [
                self._field(name, f, space, depth + 1) for name, f in node.fields.items()
            ]
        elif node.kind == "enum":
            tree["symbols"] = node.symbols
            if node.default_symbol is not None:
                tree["default"] = node.default_symbol
        else:
            tree["size"] = node.size
        tree |= self._properties(node)
        if node.aliases:
            aliases = sorted(node.aliases) if self._is_sorted else node.aliases
            tree["aliases"] = [_relative(alias, space) for alias in aliases]
        return tree

    def _field(self, name: str, field: Field, space: str, depth: int) -> object:
        tree: dict[str, Any] = {"name": name, "type": self._type(field.type, space, depth)}
        if field.doc is not None:
            tree["doc"] = field.doc
        if field.has_default:
            tree["default"] = self._sorted(field.default)
            first = field.type.inner[:1] if field.type.kind == "union" else [field.type]
            is_real = any(node.kind in ("float", "double") for node in first)
            if self._is_sorted and is_real and type(field.default) is int:
                tree["default"] = float(str(field.default))  # a huge number becomes infinite
        if field.order != "ascending":
            tree["order"] = field.order
        if field.aliases:
            tree["aliases"] = sorted(field.aliases) if self._is_sorted else field.aliases
        return {**tree, **self._sorted(field.properties)}

    def _properties(self, node: Type) -> dict[str, Any]:
        """Return the extra attributes of a type. In the normalized text, those of a logical type
        come first."""
        first = []
        name = logical_type(node)
        if self._is_sorted and (name or node.properties.get("logicalType") in ("uuid", "duration")):
            first = ["logicalType"]
            if name == "decimal":
                first += ["precision", "scale"] if node.properties.get("scale") else ["precision"]
        return {**dict.fromkeys(first), **self._sorted(node.properties)}

    def _sorted(self, value: Any) -> Any:
        if self._is_sorted and isinstance(value, dict):
            return {key: self._sorted(value[key]) for key in sorted(value)}
        if self._is_sorted and isinstance(value, list):
            return [self._sorted(item) for item in value]
        return value


def _relative(name: str, space: str) -> str:
    own_space, _, short = name.rpartition(".")
    is_keyword = short in (*PRIMITIVES, "record", "enum", "array", "map", "union", "fixed")
    return short if own_space == space and not is_keyword else name


def _json(value: object) -> str:
    """JSON as Jackson writes it: escapes have capital digits, and numbers are as in Java."""
    if isinstance(value, dict):
        return "{" + ",".join([f"{_json(key)}:{_json(item)}" for key, item in value.items()]) + "}"
    if isinstance(value, list):
        return "[" + ",".join([_json(item) for item in value]) + "]"
    if isinstance(value, float) and not math.isfinite(value):
        return f'"{json.dumps(value)}"'
    if isinstance(value, float) and value and not 1e-3 <= abs(value) < 1e7:
        digits, _, exponent = f"{Decimal(repr(value)).normalize():E}".partition("E")
        return f"{digits if '.' in digits else digits + '.0'}E{int(exponent)}"
    text = _plain_json(value)
    if "\\u" in text:
        return re.sub(r"\\(.)((?<=u)....)?", lambda m: f"\\{m[1]}{(m[2] or '').upper()}", text)
    return text


_plain_json = json.JSONEncoder(ensure_ascii=False).encode
