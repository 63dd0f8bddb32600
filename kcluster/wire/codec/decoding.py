"""Generates a function that decodes messages of one class and version.

    decode(buffer: memoryview, position, end, budget) -> (message, position, budget)

The generated function is safe with any input. It checks each length against the remaining bytes
before it allocates anything. For an array, it also checks that the elements can fit into the
remaining bytes. `budget` is the number of array elements and tagged fields that a message may still
have, which limits memory and time. Unknown tagged fields are skipped.

Besides RemoteProtocolError, the function raises struct.error and IndexError when the input is too
short. `message.decode` converts them. Bytes that are not valid UTF-8 become U+FFFD, as in Java:
some clients encode their ids in the encoding of their system.

Sources: "Kafka protocol guide"; KIP-482 for flexible versions.
"""

from __future__ import annotations

import functools
import struct
from collections.abc import Callable
from typing import Any, Final, NoReturn

from kcluster.errors import RemoteProtocolError, TooManyElementsError
from kcluster.wire.codec import varint
from kcluster.wire.codec.fields import (
    Message,
    MessageField,
    Struct,
    fields_of,
    flexible_versions,
    min_encoded_size,
)
from kcluster.wire.codec.source_builder import FunctionSource
from kcluster.wire.codec.types import STRING_BYTES_MAX, WireType

Decoder = Callable[[memoryview, int, int, int], tuple[Any, int, int]]


SMALL_ARRAY: Final = 16
"""For arrays of numbers with fewer elements, there is a prepared `struct.Struct` for each
length."""


@functools.cache
def _array_unpackers(code: str) -> tuple[Callable[..., tuple[Any, ...]], ...]:
    return tuple(struct.Struct(f">{count}{code}").unpack_from for count in range(SMALL_ARRAY))


def raise_bad_length(noun: str, count: int) -> NoReturn:
    if count == -1:
        raise RemoteProtocolError(f"{noun} must not be null")
    raise RemoteProtocolError(f"{noun}: a length of {count} does not fit")


def check_string_size(noun: str, data: memoryview) -> None:
    """Raise RemoteProtocolError if this string would not fit into a field when it is encoded again.
    It may grow to three times its size, because U+FFFD replaces each invalid byte."""
    if (
        len(data) > STRING_BYTES_MAX
        or len(str(data, "utf-8", "replace").encode()) > STRING_BYTES_MAX
    ):
        raise RemoteProtocolError(f"{noun} has more than {STRING_BYTES_MAX:,} bytes of UTF-8")


def raise_too_many_elements(noun: str, budget: int) -> NoReturn:
    raise TooManyElementsError(noun, -budget)


def skip_tagged_fields(buffer: memoryview, position: int, end: int, budget: int) -> tuple[int, int]:
    """Skip a section of tagged fields, and return the position after it and the remaining budget.

    Tagged fields count against the budget because of the time that they take: 100 MiB of empty ones
    would block the event loop for half a minute.
    """
    count, position = varint.read_unsigned(buffer, position)
    budget -= count
    if budget < 0:
        raise_too_many_elements("tagged fields", budget)
    for _ in range(count):
        _, position = varint.read_unsigned(buffer, position)
        size, position = varint.read_unsigned(buffer, position)
        position += size
        if position > end:
            raise_bad_length("a tagged field", size)
    return position, budget


def build_decoder(cls: type[Message], version: int) -> Decoder:
    """Generate the function that decodes this version of `cls`."""
    generator = _DecoderGenerator(
        version, version in flexible_versions(cls), limits_strings=cls.KIND != "record"
    )
    value = generator.emit_struct(cls, cls.__name__)
    generator.source.add_line(f"return {value}, p, budget")
    head = "def decode(b, p, end, budget):"
    return generator.source.compile_function(head, f"<{cls.__name__} {version}>")


class _DecoderGenerator:
    def __init__(self, version: int, flexible: bool, *, limits_strings: bool) -> None:
        self.version = version
        self.limits_strings = limits_strings
        self.flexible = flexible
        self.source = FunctionSource()
        self.source.names.update(
            read_unsigned=varint.read_unsigned,
            skip_tagged=skip_tagged_fields,
            refuse=raise_bad_length,
            check_string=check_string_size,
            refuse_budget=raise_too_many_elements,
            unpack_from=struct.unpack_from,
        )
        self._run: list[tuple[str, str]] = []
        """Consecutive fields of fixed size for which no code was written yet: (format character of
        `struct`, name of the variable)."""

    # --- fixed sizes ----------------------------------------------------------------------

    def _emit_fixed_fields(self) -> None:
        """Write the code that reads the fields in `_run` with one call."""
        run = self._run
        self._run = []
        if not run:
            return
        codes = "".join(code for code, _ in run)
        targets = "".join(f"{name}, " for _, name in run)
        unpack = self.source.bind_struct_method(codes, "unpack_from")
        self.source.add_line(f"{targets}= {unpack}(b, p); p += {struct.calcsize('>' + codes)}")

    def _emit_length(self, stem: str, code: str) -> str:
        """Write the code that reads a length or count. Returns its variable, which is -1 for
        null."""
        name = self.source.fresh_name(stem)
        if self.flexible:
            self._emit_fixed_fields()
            self._emit_varint(name)
            self.source.add_line(f"{name} -= 1")
        else:
            self._run.append((code, name))
            self._emit_fixed_fields()
        return name

    def _emit_varint(self, name: str) -> None:
        self.source.add_line(f"{name} = b[p]; p += 1")
        self.source.add_line(f"if {name} > 127: {name}, p = read_unsigned(b, p - 1)")

    # --- structs --------------------------------------------------------------------------

    def emit_struct(self, cls: type[Struct], path: str) -> str:
        """Write the code that reads the fields of a struct. Returns the expression that creates the
        struct from them."""
        values = []
        tagged: list[tuple[MessageField, str]] = []
        for field in fields_of(cls):
            name = self.source.fresh_name(field.name)
            if self.version not in field.versions:
                values.append(self._default_expression(field))
                continue
            values.append(name)
            if field.is_tagged(self.version):
                tagged.append((field, name))
            else:
                self._emit_field(field, name, f"{path}.{field.name}")
        self._emit_fixed_fields()
        if self.flexible:
            self._emit_tagged_fields(tagged, path)
        return f"{self.source.bind_global(cls.__name__, cls)}({', '.join(values)})"

    def _default_expression(self, field: MessageField) -> str:
        if isinstance(field.default, Struct):
            cls = type(field.default)
            return f"{self.source.bind_global(cls.__name__, cls)}()"
        return repr(field.default)

    def _emit_tagged_fields(self, tagged: list[tuple[MessageField, str]], path: str) -> None:
        source = self.source
        for field, name in tagged:
            source.add_line(f"{name} = {self._default_expression(field)}")
        count = source.fresh_name("tags")
        if not tagged:
            source.add_line("if b[p]: p, budget = skip_tagged(b, p, end, budget)")
            source.add_line("else: p += 1")
            return
        self._emit_varint(count)
        source.add_line(f"budget -= {count}")
        source.add_line(f"if budget < 0: refuse_budget('tagged fields of {path}', budget)")
        with source.indented_block(f"for _ in range({count}):"):
            tag, size, stop = map(source.fresh_name, ("tag", "size", "stop"))
            self._emit_varint(tag)
            self._emit_varint(size)
            source.add_line(f"{stop} = p + {size}")
            source.add_line(f"if {stop} > end: refuse('a tagged field of {path}', {size})")
            for number, (field, name) in enumerate(tagged):
                with source.indented_block(f"{'el' if number else ''}if {tag} == {field.tag}:"):
                    self._emit_field(field, name, f"{path}.{field.name}")
                    self._emit_fixed_fields()
                    source.add_line(f"if p != {stop}: refuse('{path}.{field.name}', {size})")
            source.add_line(f"else: p = {stop}")

    # --- fields ---------------------------------------------------------------------------

    def _emit_field(self, field: MessageField, name: str, path: str) -> None:
        nullable = self.version in field.nullable
        if field.is_array:
            self._emit_array(field.type, name, path, nullable)
        elif isinstance(field.type, WireType):
            self._emit_value(field.type, name, path, nullable)
        elif nullable:
            self._emit_nullable_struct(field.type, name, path)
        else:
            self._emit_fixed_fields()
            value = self.emit_struct(field.type, path)
            self.source.add_line(f"{name} = {value}")

    def _emit_value(self, kind: WireType, name: str, path: str, nullable: bool) -> None:
        if kind.code:
            self._run.append((kind.code, name))
            return
        source = self.source
        length = self._emit_length("n", "h" if kind.name == "string" else "i")
        stop = source.fresh_name("stop")
        with source.indented_block(f"if {length} >= 0:"):
            source.add_line(f"{stop} = p + {length}")
            source.add_line(f"if {stop} > end: refuse('{path}', {length})")
            if kind.name == "string" and self.limits_strings:
                check = f"check_string('{path}', b[p:{stop}])"
                source.add_line(f"if {length} > {STRING_BYTES_MAX // 3}: {check}")
            expression = {
                "string": f"str(b[p:{stop}], 'utf-8', 'replace')",
                "bytes": f"bytes(b[p:{stop}])",
                "records": f"b[p:{stop}]",
            }[kind.name]
            source.add_line(f"{name} = {expression}; p = {stop}")
        self._emit_null_check(name, length, path, nullable)

    def _emit_null_check(self, name: str, length: str, path: str, nullable: bool) -> None:
        if nullable:
            self.source.add_line(f"elif {length} == -1: {name} = None")
        self.source.add_line(f"else: refuse('{path}', {length})")

    def _emit_nullable_struct(self, cls: type[Struct], name: str, path: str) -> None:
        null_byte = self.source.fresh_name("null_byte")  # negative for null
        self._run.append(("b", null_byte))
        self._emit_fixed_fields()
        with self.source.indented_block(f"if {null_byte} >= 0:"):
            value = self.emit_struct(cls, path)
            self.source.add_line(f"{name} = {value}")
        self.source.add_line(f"else: {name} = None")

    def _emit_array(
        self, kind: WireType | type[Struct], name: str, path: str, nullable: bool
    ) -> None:
        source = self.source
        count = self._emit_length("n", "i")
        min_size = min_encoded_size(kind, self.version, self.flexible)
        with source.indented_block(f"if {count} >= 0:"):
            source.add_line(f"if {count} * {min_size} > end - p: refuse('{path}', {count})")
            # Eight single bytes count as one element: a ShareFetch may have one for each record.
            is_bytes = isinstance(kind, WireType) and kind.name == "int8"
            source.add_line(f"budget -= {count} + 7 >> 3" if is_bytes else f"budget -= {count}")
            source.add_line(f"if budget < 0: refuse_budget('{path}', budget)")
            if isinstance(kind, WireType) and kind.code and kind.name != "uuid":
                layouts = f"layouts_{kind.code}"
                source.names[layouts] = _array_unpackers(kind.code)
                source.add_line(
                    f"if {count} < {SMALL_ARRAY}: {name} = list({layouts}[{count}](b, p))"
                )
                source.add_line(
                    f"else: {name} = list(unpack_from(f'>{{{count}}}{kind.code}', b, p))"
                )
                source.add_line(f"p += {count} * {kind.size}")
            else:
                item = source.fresh_name("item")
                add = source.fresh_name("add")
                source.add_line(f"{name} = []; {add} = {name}.append")
                with source.indented_block(f"for _ in range({count}):"):
                    if isinstance(kind, WireType):
                        self._emit_value(kind, item, path, nullable=False)
                        self._emit_fixed_fields()
                        source.add_line(f"{add}({item})")
                    else:
                        value = self.emit_struct(kind, path)
                        source.add_line(f"{add}({value})")
        self._emit_null_check(name, count, path, nullable)
