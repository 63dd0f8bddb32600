"""Generates messages with a value in each field, from the declarations of their classes."""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Iterator
from random import Random
from typing import Any

import kcluster.wire.messages
from kcluster.wire.codec.fields import Message, MessageField, Struct, fields_of, valid_versions
from kcluster.wire.codec.types import OWN_TAG, WireType

_MODULES = [
    importlib.import_module(f"kcluster.wire.messages.{info.name}")
    for info in pkgutil.iter_modules(kcluster.wire.messages.__path__)
]
ALL_CLASSES = [
    cls
    for module in _MODULES
    for cls in vars(module).values()
    if isinstance(cls, type) and issubclass(cls, Message) and cls.__module__ == module.__name__
]
"""The classes of requests and responses, including those of APIs that are not supported yet."""


def versions_of(cls: type[Message]) -> range:
    low, high = valid_versions(cls)
    return range(low, high + 1)


def classes_and_versions() -> Iterator[tuple[type[Message], int]]:
    for cls in ALL_CLASSES:
        for version in versions_of(cls):
            yield cls, version


def kafka_fields(cls: type[Struct], version: int) -> list[MessageField]:
    """The fields that this version has in Kafka, which leaves out kcluster's own."""
    return [field for field in fields_of(cls) if version in field.versions and field.tag != OWN_TAG]


def sample[S: Struct](cls: type[S], version: int, random: Random) -> S:
    """A struct with any values in Kafka's fields of this version, and defaults in the others."""
    values: dict[str, Any] = {}
    for field in kafka_fields(cls, version):
        if version in field.nullable and random.random() < 0.2:
            values[field.name] = None
        elif field.is_tagged(version) and random.random() < 0.3:
            continue
        elif field.is_array:
            count = random.choice((0, 1, 1, 2, 3, 20))
            if isinstance(field.type, WireType):
                values[field.name] = [_value(field.type, field.name, random) for _ in range(count)]
            else:
                values[field.name] = [
                    sample(field.type, version, random) for _ in range(min(count, 3))
                ]
        elif isinstance(field.type, WireType):
            values[field.name] = _value(field.type, field.name, random)
        else:
            values[field.name] = sample(field.type, version, random)
    return cls(**values)


def _value(kind: WireType, name: str, random: Random) -> Any:
    match kind.name:
        case "string":
            return "".join(random.choices("abcZ09-._é漢", k=random.choice((0, 1, 5, 130))))
        case "bytes" | "records":
            return random.randbytes(random.choice((0, 1, 70, 200, 5000)))
        case "uuid":
            return random.randbytes(16)
        case "bool":
            return random.random() < 0.5
        case "float64":
            return random.random()
    bits = kind.size * 8
    if name.endswith("_ms"):  # kio converts them to times, which have a smaller range
        return random.randrange(1 << min(bits - 1, 38))
    if name == "error_code" or name.endswith("_error_code"):
        return random.randrange(-1, 100)
    if kind.name.startswith("u"):
        return random.choice((0, 1, (1 << bits) - 1, random.randrange(1 << bits)))
    low = -(1 << (bits - 1))
    high = (1 << (bits - 1)) - 1
    return random.choice((0, 1, -1, low, high, random.randint(low, high)))
