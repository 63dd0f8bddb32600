"""Converts between Avro's binary encoding and plain JSON values.

Bytes are a string with one character from U+0000 to U+00FF for each byte, as in Avro's own JSON
encoding. Logical types, NaN and the infinities are strings. The value of a union stands alone if it
tells its branch; otherwise it is `{"name of the branch": value}`. `encode` accepts both forms.

If the whole schema is `bytes`, with or without a logical type, the data has no length, as in
Confluent's `AbstractKafkaAvroSerializer` and `AbstractKafkaAvroDeserializer`.
"""

from __future__ import annotations

import contextlib
import functools
import math
import struct
from decimal import Decimal
from itertools import chain
from typing import Any, Final

from kcluster.registry.formats.avro_logical_types import (
    DIGITS_MAX,
    from_text,
    logical_type,
    to_text,
)
from kcluster.registry.formats.avro_types import INTEGERS, Type, listed, shown
from kcluster.registry.formats.schema import DEPTH_MAX, InvalidValue
from kcluster.wire.codec import varint

STEPS_FREE: Final = 100_000
STEPS_PER_BYTE: Final = 4
"""Nulls and empty records take no bytes, so a few bytes can stand for any number of values. A
conversion can take STEPS_FREE steps, and this many more for each byte of the encoding."""

_STRING: Final = Type("string")
_REALS: Final = {"float": struct.Struct("<f"), "double": struct.Struct("<d")}
_NUMBERS: Final = (int, float, Decimal)
_NOT_FINITE: Final = {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}
_FORMS: Final[dict[str, tuple[type, ...]]] = {
    "null": (type(None),),
    "boolean": (bool,),
    "array": (list,),
    **dict.fromkeys(("int", "long"), (int,)),
    **dict.fromkeys(("float", "double"), (int, float, Decimal, str)),
    **dict.fromkeys(("string", "bytes", "fixed", "enum"), (str,)),
    **dict.fromkeys(("record", "map"), (dict,)),
}
"""The Python types that the JSON values of each kind can have."""


class Branch(dict[str, object]):
    """A union value in the form {branch name: value}. The class marks that the key is not the name
    of a field."""


class _Misfit(Exception):
    """A value or its bytes do not match the Avro type. Each enclosing value prepends its step to
    `path` as the exception passes."""

    path = ""


def decode(root: Type, data: bytes) -> object:
    if root.kind == "bytes":
        data = varint.signed(len(data)) + data
    reader = _Reader(data)
    try:
        value = reader.value(root, 0)
    except _Misfit as misfit:
        raise _refusal(root, misfit) from None
    if reader.at < len(data):
        raise InvalidValue(f"the value ends after {reader.at:,} of {len(data):,} bytes")
    return value


def encode(root: Type, value: object) -> bytes:
    writer = _Writer(has_lengths=root.kind != "bytes")
    try:
        writer.value(root, value, 0)
    except _Misfit as misfit:
        raise _refusal(root, misfit) from None
    return bytes(writer.data)


def _refusal(root: Type, misfit: _Misfit) -> InvalidValue:
    return InvalidValue(f"{root.label.rpartition('.')[2]}{misfit.path}: {misfit}")


def _check_limits(steps: int, size: int, depth: int) -> None:
    if steps > STEPS_FREE + STEPS_PER_BYTE * size:
        raise InvalidValue(f"the value has too many parts for its {size:,} bytes")
    if depth > DEPTH_MAX:
        raise InvalidValue(f"the value is nested more than {DEPTH_MAX} levels deep")


def _forms(node: Type) -> tuple[type, ...]:
    return (int, str) if logical_type(node) else _FORMS[node.kind]


@functools.lru_cache(maxsize=1024)
def _is_ambiguous(union: Type) -> bool:
    forms = [form for branch in union.inner for form in _forms(branch)]
    return len(set(forms)) < len(forms)


class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self._steps = 0
        self.at = 0

    def value(self, node: Type, depth: int) -> object:
        self._steps += 1
        kind = node.kind
        if kind == "string":
            return self._string()
        if kind == "null":
            return None
        if kind == "union":
            branch = node.inner[self._index(len(node.inner), "branch")]
            value = self.value(branch, depth)
            if value is None or not _is_ambiguous(node):
                return value
            return Branch({self._name(branch.label): value})
        if kind in ("record", "array", "map"):
            _check_limits(self._steps, len(self._data), depth + 1)
            return (
                self._record(node, depth + 1) if kind == "record" else self._items(node, depth + 1)
            )
        if kind == "boolean":
            byte = self._take(1)[0]
            if byte > 1:
                raise _Misfit(f"the byte {byte} is not a boolean")
            return byte == 1
        if kind == "enum":
            return self._name(node.symbols[self._index(len(node.symbols), "symbol")])
        if kind in _REALS:
            return self._real(_REALS[kind])
        raw: int | bytes
        if kind in INTEGERS:
            raw = self._long()
            if raw not in INTEGERS[kind]:
                raise _Misfit(f"{raw} is outside the range of {kind}")
        else:
            raw = self._take(node.size if kind == "fixed" else self._long())
        if node.properties and (logical := logical_type(node)):
            try:
                return to_text(logical, node, raw)
            except ValueError as error:
                raise _Misfit(error) from None
        return raw.decode("latin-1") if isinstance(raw, bytes) else raw

    def _record(self, node: Type, depth: int) -> object:
        values = {}
        for name, field in node.fields.items():
            try:
                values[self._name(name)] = self.value(field.type, depth)
            except _Misfit as misfit:
                misfit.path = f".{name}{misfit.path}"
                raise
        return values

    def _items(self, node: Type, depth: int) -> object:
        items: dict[str | int, object] = {}
        while count := self._long():
            if count < 0:
                self._long()  # the size of the block in bytes
            for _ in range(abs(count)):
                _check_limits(self._steps, len(self._data), depth)
                key = self._string() if node.kind == "map" else len(items)
                try:
                    items[key] = self.value(node.inner[0], depth)
                except _Misfit as misfit:
                    misfit.path = f"[{shown(key)}]{misfit.path}"
                    raise
        return items if node.kind == "map" else list(items.values())

    def _name(self, name: str) -> str:
        """Return `name`, and count a long one as several steps toward the limit, because the JSON
        text repeats it."""
        self._steps += len(name) // 64
        return name

    def _real(self, layout: struct.Struct) -> float | str:
        packed = self._take(layout.size)
        number: float = layout.unpack(packed)[0]
        if not math.isfinite(number):
            return _NOT_FINITE[repr(number)]
        if layout.size == 4:  # 0.1 would otherwise be shown as 0.10000000149011612
            for digits in range(6, 10):
                with contextlib.suppress(OverflowError):
                    if layout.pack(short := float(f"{number:.{digits}g}")) == packed:
                        return short
        return number

    def _string(self) -> str:
        try:
            return self._take(self._long()).decode()
        except UnicodeDecodeError:
            raise _Misfit("the string is not UTF-8") from None

    def _index(self, count: int, what: str) -> int:
        index = self._long()
        if not 0 <= index < count:
            raise _Misfit(f"the data has the {what} number {index}, and the type has only {count}")
        return index

    def _long(self) -> int:
        number = 0
        for shift in range(0, 70, 7):
            byte = self._take(1)[0]
            number |= (byte & 0x7F) << shift
            if byte < 0x80:
                return (number >> 1) ^ -(number & 1)
        raise _Misfit("a number has more than 10 bytes")

    def _take(self, size: int) -> bytes:
        start, self.at = self.at, self.at + size
        if size < 0:
            raise _Misfit(f"the length {size} is negative")
        if self.at > len(self._data):
            raise _Misfit(f"the data ends too early, after {len(self._data):,} bytes")
        return self._data[start : self.at]


class _Writer:
    def __init__(self, *, has_lengths: bool) -> None:
        self.data = bytearray()
        self._has_lengths = has_lengths
        self._is_default = False
        self._steps = 0

    def value(self, node: Type, value: Any, depth: int) -> None:
        self._steps += 1
        kind = node.kind
        _check_limits(self._steps, len(self.data), depth + (kind in ("record", "array", "map")))
        if kind == "union":
            self._union(node, value, depth)
        elif (
            (logical := logical_type(node))
            and not self._is_default
            and _is_logical(logical, type(value))
        ):
            try:
                raw = from_text(logical, node, value if isinstance(value, str) else _digits(value))
            except ValueError as error:
                reason = str(error).partition(":")[0]
                raise _Misfit(f"{shown(value)} is no {logical}: {reason}") from None
            self._raw(node, raw)
        elif type(value) not in _FORMS[kind]:
            raise _Misfit(f"{shown(value)} is no value of {logical or node}")
        elif kind == "record":
            self._record(node, value, depth + 1)
        elif kind in ("array", "map"):
            self._items(node, value, depth + 1)
        elif kind != "null":
            try:
                self._simple(node, value)
            except (KeyError, ValueError, OverflowError):
                symbols = f", which has {listed(node.symbols)}" if node.symbols else ""
                raise _Misfit(f"{shown(value)} is no value of {node}{symbols}") from None

    def _simple(self, node: Type, value: Any) -> None:
        if node.kind == "boolean":
            self.data.append(value)
        elif node.kind == "enum":
            self._long(_positions(node)[value])
        elif node.kind in _REALS:
            if isinstance(value, str) and value not in _NOT_FINITE.values():
                raise ValueError
            if isinstance(value, Decimal) and math.isinf(value):
                raise OverflowError
            self.data += _REALS[node.kind].pack(float(value))
        elif isinstance(value, str):
            self._raw(node, value.encode("utf-8" if node.kind == "string" else "latin-1"))
        else:
            self._raw(node, value)

    def _raw(self, node: Type, raw: int | bytes) -> None:
        if isinstance(raw, int):
            if raw not in INTEGERS[node.kind]:
                raise _Misfit(f"{shown(raw)} is outside the range of {node.kind}")
            self._long(raw)
            return
        if node.kind == "fixed" and len(raw) != node.size:
            raise _Misfit(f"the value has {len(raw):,} bytes, and {node} has {node.size:,}")
        if node.kind != "fixed" and self._has_lengths:
            self._long(len(raw))
        self.data += raw

    def _record(self, node: Type, values: dict[str, Any], depth: int) -> None:
        self._steps += len(values) // 16
        for name in values:
            if name not in node.fields:
                raise _Misfit(f"{node} has no field {shown(name)}")
        for name, field in node.fields.items():
            try:
                if name in values:
                    self.value(field.type, values[name], depth)
                elif field.has_default:
                    self._default(field.type, field.default, depth)
                else:
                    raise _Misfit("the field is missing, and has no default")
            except _Misfit as misfit:
                misfit.path = f".{name}{misfit.path}"
                raise

    def _default(self, node: Type, value: object, depth: int) -> None:
        """Write the default of a field. For a logical type, the schema has the default in the form
        of the underlying type."""
        was_default, self._is_default = self._is_default, True
        try:
            self.value(node, value, depth)
        finally:
            self._is_default = was_default

    def _items(self, node: Type, items: Any, depth: int) -> None:
        if items:
            self._long(len(items))
        for key, item in items.items() if node.kind == "map" else enumerate(items):
            try:
                if node.kind == "map":
                    self.value(_STRING, key, depth)
                self.value(node.inner[0], item, depth)
            except _Misfit as misfit:
                misfit.path = f"[{shown(key)}]{misfit.path}"
                raise
        self._long(0)

    def _union(self, node: Type, value: Any, depth: int) -> None:
        """Write a value with the first branch of the union that fits. A branch that rounds a number
        is used only if no other fits. If none fits, raise the error of the first likely branch."""
        form: type = type(value)
        likely = _likely_branches(node, form)
        if len(likely) > 1 and form in _NUMBERS and not self._is_default:
            self._steps += len(likely) // 16
            likely = sorted(likely, key=lambda index: _rounding(node.inner[index], value))
        alone = ((index, value) for index in likely)
        named = []
        if isinstance(value, dict) and len(value) == 1:
            positions = _positions(node)
            named = [(positions[key], inner) for key, inner in value.items() if key in positions]
        start, first = len(self.data), None
        for index, inner in chain(named, alone) if _is_ambiguous(node) else chain(alone, named):
            try:
                self._long(index)
                return self.value(node.inner[index], inner, depth)
            except _Misfit as misfit:
                first = first or misfit
                self._steps += (len(self.data) - start) // 64
                del self.data[start:]
        raise first or _Misfit(f"{shown(value)} is no value of {node}")

    def _long(self, number: int) -> None:
        self.data += varint.signed(number)


def _is_logical(name: str, form: type) -> bool:
    return form is str or (name == "decimal" and form in _NUMBERS)


def _digits(number: float | Decimal) -> str:
    """Format a number in plain decimal notation. Raises ValueError if that needs more than
    DIGITS_MAX digits."""
    exact = Decimal(str(number))
    if abs(exact.adjusted()) > DIGITS_MAX:
        raise ValueError(f"it has more than {DIGITS_MAX:,} digits")
    return f"{exact:f}"


def _rounding(node: Type, number: float | Decimal) -> int:
    """Rank a union branch by how much it would round the number: 0 if it is read back unchanged,
    else 1 for a double and 2 for a float."""
    if node.kind not in _REALS:
        return 0
    with contextlib.suppress(InvalidValue):
        if Decimal(str(decode(node, encode(node, number)))) == Decimal(str(number)):
            return 0
    return 1 if node.kind == "double" else 2


@functools.lru_cache(maxsize=1024)
def _likely_branches(union: Type, form: type) -> list[int]:
    return [
        index
        for index, branch in enumerate(union.inner)
        if form in _FORMS[branch.kind]
        or ((name := logical_type(branch)) and _is_logical(name, form))
    ]


@functools.lru_cache(maxsize=1024)
def _positions(node: Type) -> dict[str, int]:
    """The number of each symbol of an enum, or of each branch of a union."""
    names = node.symbols or [branch.label for branch in node.inner]
    return {name: index for index, name in enumerate(names)}
