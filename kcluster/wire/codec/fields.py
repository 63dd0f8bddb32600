"""Reads the annotations of message classes.

`fields_of(cls)` returns the fields of a class. `decoding.py` and `encoding.py` generate their
functions from them, and a test compares them with Kafka's message definitions.
"""

from __future__ import annotations

import functools
import types
import typing
from typing import Any, ClassVar, Final, Literal

import msgspec

from kcluster.wire.codec.types import FieldVersions, VersionRange, WireType, version_range

ERROR_FIELDS: Final = ("error_code", "partition_error_code", "acknowledge_error_code")
"""The names of the fields that say why a request, or a part of it, has failed."""


class Struct(msgspec.Struct, gc=False):
    """The base class of everything that has fields in Kafka's protocol.

    Instances contain plain values and other structs, and never refer to themselves, so the garbage
    collector can ignore them (`gc=False`).
    """


class SharedStruct(Struct, gc=False):
    """A struct of which the arrays of a message may have the same instance thousands of times. The
    encoder encodes each instance once. It must have no error code and no records."""


class Message(Struct, gc=False):
    """The base class of everything that is encoded as a whole, in one of its versions: requests,
    responses, and the keys and values of the records in internal topics."""

    KEY: ClassVar[int]
    """The API key of a request or a response; for the key of a record, the record type."""
    VERSIONS: ClassVar[str] = "0"
    """The versions that can be encoded and decoded, in Kafka's notation."""
    FLEXIBLE: ClassVar[str] = "none"
    """The versions with compact lengths and tagged fields (KIP-482)."""
    KIND: ClassVar[Literal["request", "response", "record"]] = "record"
    """What the codec does with a string of more than `STRING_BYTES_MAX`. In a request, it is
    refused. In a response, it is cut when it is encoded, because an error message may quote a long
    name. A record may have it, because earlier releases have stored such strings."""


class MessageField(msgspec.Struct, frozen=True, kw_only=True):
    """A field of a message class."""

    name: str
    type: WireType | type[Struct]
    """The type of the value, or of the elements if `is_array`."""
    is_array: bool
    versions: VersionRange
    nullable: VersionRange
    tag: int | None
    tagged: VersionRange
    default: Any
    """The value in versions without the field. For a struct, it is an instance of its class."""

    def is_tagged(self, version: int) -> bool:
        return version in self.tagged


@functools.cache
def fields_of(cls: type[Struct]) -> tuple[MessageField, ...]:
    """The fields of a class, in the order in which they are encoded."""
    return tuple(_build_field(info) for info in msgspec.structs.fields(cls))


def _build_field(info: msgspec.structs.FieldInfo) -> MessageField:
    versions, wire_type, is_array = _parse_annotation(info.type)
    assert versions is not None, f"{info.name} has no versions in its annotation"
    default = info.default
    if default is msgspec.NODEFAULT:
        assert info.default_factory is not msgspec.NODEFAULT, f"{info.name} has no default"
        default = info.default_factory()
    return MessageField(
        name=info.name,
        type=wire_type,
        is_array=is_array,
        versions=versions.present,
        nullable=versions.nullable,
        tag=versions.tag,
        tagged=versions.tagged,
        default=default,
    )


def _parse_annotation(hint: Any) -> tuple[FieldVersions | None, WireType | type[Struct], bool]:
    """Return (versions, type, whether it is an array) for an annotation, which may be nested in
    Annotated, `| None` and list."""
    versions: FieldVersions | None = None
    if typing.get_origin(hint) is typing.Annotated:
        hint, *extras = typing.get_args(hint)
        for extra in extras:
            if isinstance(extra, FieldVersions):
                versions = extra
        for extra in extras:
            if isinstance(extra, WireType):
                return versions, extra, False
    if typing.get_origin(hint) in (typing.Union, types.UnionType):
        [hint] = [part for part in typing.get_args(hint) if part is not types.NoneType]
        return versions, *_parse_annotation(hint)[1:]
    if typing.get_origin(hint) is list:
        [element] = typing.get_args(hint)
        return versions, _parse_annotation(element)[1], True
    assert isinstance(hint, type) and issubclass(hint, Struct), hint
    return versions, hint, False


@functools.cache
def valid_versions(cls: type[Message]) -> VersionRange:
    return version_range(cls.VERSIONS)


@functools.cache
def flexible_versions(cls: type[Message]) -> VersionRange:
    return version_range(cls.FLEXIBLE)


def min_encoded_size(kind: WireType | type[Struct], version: int, flexible: bool) -> int:
    """The smallest size of an encoded value in bytes. The decoder refuses an array whose elements
    cannot fit into the remaining bytes."""
    if isinstance(kind, WireType):
        if kind.size:
            return kind.size
        if flexible:
            return 1
        return 2 if kind.name == "string" else 4
    size = 1 if flexible else 0
    for field in fields_of(kind):
        if version not in field.versions or field.is_tagged(version):
            continue
        if field.is_array:
            size += 1 if flexible else 4
        elif isinstance(field.type, WireType) or version not in field.nullable:
            size += min_encoded_size(field.type, version, flexible)
        else:
            size += 1
    return max(size, 1)
