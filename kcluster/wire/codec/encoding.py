"""Generates a function that encodes messages of one class and version.

    encode(message, error_codes) -> list of parts

A part is bytes, or the value of a `records` field. Large `records` are not copied, and an object
with a `size`, such as a span of a file, is returned as it is. Each error code other than 0 is
appended to the list `error_codes`, unless that is None.

Fields that the version does not have are ignored. A value that cannot be encoded, such as None
where null is not allowed, is a bug of the caller. A number or a string that is too large for its
field raises struct.error; see `Message.KIND` for strings.
"""

from __future__ import annotations

import functools
import struct
from collections.abc import Callable, Iterator
from typing import Any, Final, NoReturn

from kcluster.wire.codec import varint
from kcluster.wire.codec.fields import (
    ERROR_FIELDS,
    Message,
    MessageField,
    SharedStruct,
    Struct,
    fields_of,
    flexible_versions,
)
from kcluster.wire.codec.source_builder import FunctionSource
from kcluster.wire.codec.types import RECORDS, STRING, STRING_BYTES_MAX, UINT16, WireType

Encoder = Callable[[Any, list[int] | None], list[Any]]

JOINED_RECORDS_BYTES: Final = 4096
"""The records of a message are a buffer of their own. Up to this size, they are copied into the
buffer of the other fields, because sending a second buffer costs more than the copy."""

_BUFFER_TYPES: Final = (bytes, bytearray, memoryview)
SMALL_ARRAY: Final = 16
"""For arrays of numbers with fewer elements, there is a prepared `struct.Struct` for each
length."""


@functools.cache
def _array_packers(prefix: str, code: str) -> tuple[Callable[..., bytes], ...]:
    return tuple(struct.Struct(f">{prefix}{count}{code}").pack for count in range(SMALL_ARRAY))


def records_size(records: Any) -> int:
    """The size in bytes of a `records` value, which must not be None."""
    if type(records) is bytes or type(records) is bytearray:
        return len(records)
    if isinstance(records, memoryview):
        return records.nbytes
    if isinstance(records, list):
        return sum(map(records_size, records))
    size: int = records.size
    return size


def _append_records(parts: list[Any], out: list[bytes], records: Any) -> None:
    """Append `records` after the bytes in `out`: to `out` if they are small, else as a part."""
    if isinstance(records, list):
        for part in records:
            _append_records(parts, out, part)
    elif isinstance(records, _BUFFER_TYPES) and len(records) <= JOINED_RECORDS_BYTES:
        out.append(bytes(records))
    else:
        if out:
            parts.append(b"".join(out))
            out.clear()
        parts.append(records)


def _cut_string(encoded: bytes) -> bytes:
    """Cut the middle out of a string, so that it fits its field. An error message that quotes a
    long name may have its reason at either end."""
    half = (STRING_BYTES_MAX - len("...")) // 2
    return (encoded[:half] + b"..." + encoded[-half:]).decode(errors="ignore").encode()


def _refuse_string(encoded: bytes) -> NoReturn:
    raise struct.error(f"a string of {len(encoded)} bytes is too long")


def describe_bad_field(message: Struct, version: int) -> str:
    """Describe the field of a message that cannot be encoded in this version, for the error."""
    name = f"{type(message).__name__} v{version}"
    for path, _, value in _bad_values(message, version):
        return f"{name}: {path} = {value!r:.200}"
    return name


def describe_unfit_value(message: Struct, version: int) -> str:
    """Tell a user which number or string of a message does not fit its field. Returns "" if the
    message has none."""
    for path, kind, value in _bad_values(message, version):
        if kind == STRING and isinstance(value, str):
            size = len(value.encode(errors="replace"))
            if size > STRING_BYTES_MAX:
                return f"{path} has {size:,} bytes, and Kafka allows {STRING_BYTES_MAX:,}"
            return f"{path} is not valid UTF-8"
        if isinstance(kind, WireType) and "int" in kind.name and isinstance(value, int):
            count = 1 << 8 * kind.size
            low = 0 if kind == UINT16 else -count // 2
            return f"{path} is {value}, and its field takes {low} to {low + count - 1}"
    return ""


def _bad_values(
    message: Struct, version: int, prefix: str = ""
) -> Iterator[tuple[str, WireType | type[Struct], Any]]:
    """Yield the path, the type and the value of each field that cannot be encoded."""
    for field in fields_of(type(message)):
        value = getattr(message, field.name)
        path = prefix + field.name
        if version not in field.versions or (value is None and version in field.nullable):
            continue
        if value is None or field.is_array != isinstance(value, list):
            if field.type != RECORDS:
                yield path, field.type, value
            continue
        for element in value if field.is_array else [value]:
            if isinstance(element, Struct):
                yield from _bad_values(element, version, f"{path}.")
            elif isinstance(field.type, WireType) and not _is_encodable(field.type, element):
                yield path, field.type, element


def _is_encodable(kind: WireType, value: Any) -> bool:
    try:
        if kind.code:
            struct.pack(">" + kind.code, value)
            return True
        if kind == STRING:
            return isinstance(value, str) and len(value.encode()) <= STRING_BYTES_MAX
    except struct.error, UnicodeEncodeError:
        return False
    return kind == RECORDS or isinstance(value, bytes)


def build_encoder(cls: type[Message], version: int) -> Encoder:
    """Generate the function that encodes this version of `cls`."""
    generator = _EncoderGenerator(version, version in flexible_versions(cls), cls.KIND)
    source = generator.source
    source.add_line("parts = []; out = []; w = out.append; shared = {}")
    generator.emit_struct(cls, "m", "w")
    generator.emit_fixed_fields("w")
    source.add_line("if out: parts.append(join(out))")
    source.add_line("return parts")
    return source.compile_function("def encode(m, error_codes):", f"<{cls.__name__} {version}>")


class _EncoderGenerator:
    def __init__(self, version: int, flexible: bool, message_kind: str) -> None:
        self.version = version
        self.limits_strings = message_kind != "record"
        self.flexible = flexible
        self.source = FunctionSource()
        self.source.names.update(
            unsigned=varint.encode_unsigned,
            U=varint.TABLE,
            records_size=records_size,
            splice=_append_records,
            too_long=_cut_string if message_kind == "response" else _refuse_string,
            join=b"".join,
            pack=struct.pack,
        )
        self._run: list[tuple[str, str]] = []
        """Consecutive values of fixed size for which no code was written yet: (format character of
        `struct`, expression, or "" for a zero byte)."""

    def emit_fixed_fields(self, w: str) -> None:
        """Write the code that encodes the values in `_run` with one call. `w` is the name of the
        function that appends bytes to the output."""
        run = self._run
        self._run = []
        if not run:
            return
        codes = "".join(code for code, _ in run)
        if codes.strip("x"):
            values = ", ".join(value for _, value in run if value)
            self.source.add_line(f"{w}({self.source.bind_struct_method(codes, 'pack')}({values}))")
        else:
            self.source.add_line(f"{w}({bytes(len(codes))!r})")

    def _emit_length(self, length: str, code: str, w: str) -> None:
        """Write the code that encodes a length or count. `length` is an expression, with the value
        -1 for null."""
        if not self.flexible:
            self._run.append((code, length))
            return
        self.emit_fixed_fields(w)
        name = self.source.fresh_name("n")
        self.source.add_line(f"{name} = {length} + 1")
        self.source.add_line(
            f"{w}(U[{name}] if {name} < {varint.TABLE_SIZE} else unsigned({name}))"
        )

    # --- structs --------------------------------------------------------------------------

    def emit_struct(self, cls: type[Struct], value: str, w: str) -> None:
        tagged = []
        for field in fields_of(cls):
            if self.version not in field.versions:
                continue
            if field.name in ERROR_FIELDS:
                code = f"{value}.{field.name}"
                with self.source.indented_block(f"if {code} and error_codes is not None:"):
                    self.source.add_line(f"error_codes.append({code})")
            if field.is_tagged(self.version):
                tagged.append(field)
            else:
                self._emit_field(field, f"{value}.{field.name}", w)
        if not self.flexible:
            return
        if tagged:
            self.emit_fixed_fields(w)
            self._emit_tagged_fields(sorted(tagged, key=lambda field: field.tag or 0), value, w)
        else:
            self._run.append(("x", ""))

    def _emit_tagged_fields(self, tagged: list[MessageField], value: str, w: str) -> None:
        """Write the code for the tagged fields, in the order of their tags. At run time, those with
        their default value are left out."""
        source = self.source
        differs = {
            field.name: self._non_default_condition(field, f"{value}.{field.name}")
            for field in tagged
        }
        with source.indented_block(f"if {' or '.join(differs.values())}:"):
            tags = source.fresh_name("tags")
            source.add_line(f"{tags} = []")
            for field in tagged:
                with source.indented_block(f"if {differs[field.name]}:"):
                    inner = source.fresh_name("w")
                    body = source.fresh_name("body")
                    source.add_line(f"{body} = []; {inner} = {body}.append")
                    self._emit_field(field, f"{value}.{field.name}", inner)
                    self.emit_fixed_fields(inner)
                    source.add_line(f"{body} = join({body})")
                    source.add_line(
                        f"{tags}.append({varint.encode_unsigned(field.tag or 0)!r}"
                        f" + unsigned(len({body})) + {body})"
                    )
            source.add_line(f"{w}(unsigned(len({tags})) + join({tags}))")
        source.add_line(f"else: {w}(b'\\0')")

    def _non_default_condition(self, field: MessageField, value: str) -> str:
        if field.default is None:
            return f"{value} is not None"
        if field.is_array and not field.default:
            return value
        if isinstance(field.default, Struct):
            return f"{value} != {self.source.bind_global(field.name, field.default)}"
        return f"{value} != {field.default!r}"

    # --- fields ---------------------------------------------------------------------------

    def _emit_field(self, field: MessageField, value: str, w: str) -> None:
        nullable = self.version in field.nullable
        if field.is_array:
            self._emit_array(field.type, value, w, nullable)
        elif isinstance(field.type, WireType):
            self._emit_value(field.type, value, w, nullable)
        elif nullable:
            self.emit_fixed_fields(w)
            name = self.source.fresh_name("s")
            self.source.add_line(f"{name} = {value}")
            self.source.add_line(rf"if {name} is None: {w}(b'\xff')")
            with self.source.indented_block("else:"):
                self._run.append(("b", "1"))
                self.emit_struct(field.type, name, w)
                self.emit_fixed_fields(w)
        else:
            self.emit_struct(field.type, value, w)

    def _emit_value(self, kind: WireType, value: str, w: str, nullable: bool) -> None:
        if kind.code:
            self._run.append((kind.code, value))
        elif kind.name == "string":
            self._emit_string(value, w, nullable)
        elif kind.name == "bytes":
            self._emit_bytes(value, w, nullable)
        else:
            self._emit_records(value, w, nullable)

    def _emit_string(self, value: str, w: str, nullable: bool) -> None:
        name = self.source.fresh_name("s")
        encoded = self.source.fresh_name("e")
        length = f"len({encoded})"
        if nullable:
            self.source.add_line(f"{name} = {value}")
            self.source.add_line(f"{encoded} = b'' if {name} is None else {name}.encode()")
            length = f"(-1 if {name} is None else {length})"
        else:
            self.source.add_line(f"{encoded} = {value}.encode()")
        if self.limits_strings:
            is_long = f"len({encoded}) > {STRING_BYTES_MAX}"
            self.source.add_line(f"if {is_long}: {encoded} = too_long({encoded})")
        self._emit_length(length, "h", w)
        self.emit_fixed_fields(w)
        self.source.add_line(f"{w}({encoded})")

    def _emit_bytes(self, value: str, w: str, nullable: bool) -> None:
        name = self.source.fresh_name("s")
        self.source.add_line(f"{name} = {value}")
        length = f"len({name})"
        if nullable:
            length = f"(-1 if {name} is None else {length})"
        self._emit_length(length, "i", w)
        self.emit_fixed_fields(w)
        self.source.add_line(f"{w}({name} or b'')" if nullable else f"{w}({name})")

    def _emit_records(self, value: str, w: str, nullable: bool) -> None:
        assert w == "w", "records in a tagged field"
        name = self.source.fresh_name("s")
        self.source.add_line(f"{name} = {value}")
        length = f"records_size({name})"
        if nullable:
            length = f"(-1 if {name} is None else {length})"
        self._emit_length(length, "i", w)
        self.emit_fixed_fields(w)
        guard = f"if {name} is not None: " if nullable else ""
        self.source.add_line(f"{guard}splice(parts, out, {name})")

    def _emit_array(
        self, kind: WireType | type[Struct], value: str, w: str, nullable: bool
    ) -> None:
        source = self.source
        name = source.fresh_name("a")
        source.add_line(f"{name} = {value}")
        if nullable:
            self.emit_fixed_fields(w)
            null = b"\0" if self.flexible else b"\xff\xff\xff\xff"
            source.add_line(f"if {name} is None: {w}({null!r})")
            with source.indented_block("else:"):
                self._emit_elements(kind, name, w)
        else:
            self._emit_elements(kind, name, w)

    def _emit_elements(self, kind: WireType | type[Struct], name: str, w: str) -> None:
        source = self.source
        if isinstance(kind, WireType) and kind.code and kind.name != "uuid":
            self._emit_number_array(kind.code, name, w)
            return
        self._emit_length(f"len({name})", "i", w)
        self.emit_fixed_fields(w)
        item = source.fresh_name("i")
        with source.indented_block(f"for {item} in {name}:"):
            if isinstance(kind, WireType):
                self._emit_value(kind, item, w, nullable=False)
            elif issubclass(kind, SharedStruct):
                self._emit_shared_struct(kind, item, w)
            else:
                self.emit_struct(kind, item, w)
            self.emit_fixed_fields(w)

    def _emit_shared_struct(self, cls: type[Struct], value: str, w: str) -> None:
        """Write the code that encodes a struct at its first occurrence in a message, and repeats
        those bytes at the others."""
        source = self.source
        encoded = source.fresh_name("e")
        source.add_line(f"{encoded} = shared.get(id({value}))")
        with source.indented_block(f"if {encoded} is None:"):
            inner = source.fresh_name("w")
            source.add_line(f"{encoded} = []; {inner} = {encoded}.append")
            self.emit_struct(cls, value, inner)
            self.emit_fixed_fields(inner)
            source.add_line(f"{encoded} = shared[id({value})] = join({encoded})")
        source.add_line(f"{w}({encoded})")

    def _emit_number_array(self, code: str, name: str, w: str) -> None:
        """Write the code for an array of numbers: its count, its elements and the values in `_run`
        are encoded with one call.

        A Metadata response consists mostly of such arrays, three for each partition.
        """
        source = self.source
        run = self._run
        self._run = []
        codes = "".join(char for char, _ in run)
        values = "".join(f"{value}, " for _, value in run if value)
        count = source.fresh_name("n")
        source.add_line(f"{count} = len({name})")
        prefix, plus = ("B", " + 1") if self.flexible else ("i", "")
        layouts = f"layouts_{codes.replace('?', 'o')}{prefix}_{code}"
        source.names[layouts] = _array_packers(codes + prefix, code)
        source.add_line(
            f"if {count} < {SMALL_ARRAY}: {w}({layouts}[{count}]({values}{count}{plus}, *{name}))"
        )
        with source.indented_block("else:"):
            if codes:
                self._run = run
                self.emit_fixed_fields(w)
            head = f"unsigned({count} + 1)" if self.flexible else f"pack('>i', {count})"
            source.add_line(f"{w}({head} + pack(f'>{{{count}}}{code}', *{name}))")
