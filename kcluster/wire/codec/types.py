"""The types of Kafka's protocol, and the declaration of fields in message classes.

The annotation of a field has its type in the protocol, and the versions that have the field:

    class PartitionProduceData(Struct):
        index: Annotated[Int32, versions("0+")] = 0
        records: Annotated[Records, versions("0+", nullable="0+")] = None

For a type checker, `Int32` is an int and `String` a str. `fields.py` reads the rest of the
annotation. The value after `=` is Kafka's default. A decoded message has this value if its version
lacks the field, and a tagged field with this value is not sent.

Source: "Kafka protocol guide", Protocol Primitive Types; KIP-482 (compact and tagged fields).
"""

from __future__ import annotations

from typing import Annotated, Any, Final, NamedTuple

import msgspec

from kcluster.basics.partitions import TopicId

HIGHEST: Final = 32767
"""The upper end of a range such as `3+`."""

STRING_BYTES_MAX: Final = 32767
"""The limit of a string in requests and responses. A compact string could be longer, but the code
that Kafka's `MessageDataGenerator` writes refuses it."""

OWN_TAG: Final = 100
"""The tag of a field that Kafka does not have. Kafka numbers its tags from 0, and skips those that
it does not know (KIP-482)."""


class VersionRange(NamedTuple):
    """The versions from `low` to `high`, both inclusive. Empty if `high` is less than `low`."""

    low: int
    high: int

    def __contains__(self, version: object) -> bool:
        return isinstance(version, int) and self.low <= version <= self.high

    def __str__(self) -> str:
        if self.high < self.low:
            return "none"
        if self.high == HIGHEST:
            return f"{self.low}+"
        return str(self.low) if self.low == self.high else f"{self.low}-{self.high}"


NO_VERSIONS: Final = VersionRange(0, -1)


def version_range(text: str) -> VersionRange:
    """Parse Kafka's notation of versions: `3`, `0-13`, `9+` or `none`."""
    if text == "none":
        return NO_VERSIONS
    if text.endswith("+"):
        return VersionRange(int(text[:-1]), HIGHEST)
    low, _, high = text.partition("-")
    return VersionRange(int(low), int(high or low))


class FieldVersions(msgspec.Struct, frozen=True):
    present: VersionRange
    nullable: VersionRange
    tag: int | None
    tagged: VersionRange


def versions(
    present: str, *, nullable: str = "none", tag: int | None = None, tagged: str = "none"
) -> FieldVersions:
    """The versions in which a field is present, may be null, and is the tagged field `tag`."""
    assert (tag is None) == (tagged == "none")
    return FieldVersions(
        version_range(present), version_range(nullable), tag, version_range(tagged)
    )


class WireType(msgspec.Struct, frozen=True):
    name: str
    """The name in Kafka's message definitions."""
    code: str = ""
    """The format character for the struct module; empty for a type without a fixed size."""
    size: int = 0
    """The size in bytes; 0 for a type without a fixed size."""


BOOL: Final = WireType("bool", "?", 1)
INT8: Final = WireType("int8", "b", 1)
INT16: Final = WireType("int16", "h", 2)
UINT16: Final = WireType("uint16", "H", 2)
INT32: Final = WireType("int32", "i", 4)
INT64: Final = WireType("int64", "q", 8)
FLOAT64: Final = WireType("float64", "d", 8)
UUID: Final = WireType("uuid", "16s", 16)
STRING: Final = WireType("string")
BYTES: Final = WireType("bytes")
RECORDS: Final = WireType("records")

Bool = Annotated[bool, BOOL]
Int8 = Annotated[int, INT8]
Int16 = Annotated[int, INT16]
UInt16 = Annotated[int, UINT16]
Int32 = Annotated[int, INT32]
Int64 = Annotated[int, INT64]
Float64 = Annotated[float, FLOAT64]
Uuid = Annotated[TopicId, UUID]
"""16 bytes. Nearly all UUIDs in the protocol are topic ids, so type checkers see a TopicId."""
String = Annotated[str, STRING]
Bytes = Annotated[bytes, BYTES]
Records = Annotated[Any, RECORDS]
"""Record batches, as bytes. A decoded message has a memoryview of its input, without a copy, or
None. A message to encode has None, a buffer, an object with a `size` in bytes (such as a
`FileSpan`, which `encode_parts` returns as it is), or a list of these."""

ZERO_UUID: Final = TopicId(bytes(16))
