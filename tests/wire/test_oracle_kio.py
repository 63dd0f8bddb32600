"""Compares encoded messages with those of kio, an independent codec for Kafka 4.3.

Each message is encoded here, decoded by kio and compared value by value. Then kio encodes it again,
which must give the same bytes.
"""

from __future__ import annotations

import dataclasses
import datetime
import importlib
import io
import re
import uuid
from random import Random
from typing import Any

import pytest
from kio.serial import entity_reader, entity_writer

from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.message import Message, decode, encode
from tests.support.wire.samples import ALL_CLASSES, kafka_fields, sample, versions_of

MESSAGES_EACH = 5


def kio_class(cls: type[Message], version: int) -> Any:
    name = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", cls.__name__).lower()
    api, _, kind = name.rpartition("_")
    try:
        module = importlib.import_module(f"kio.schema.{api}.v{version}.{kind}")
    except ModuleNotFoundError:
        return None
    return getattr(module, cls.__name__)


def plain(value: Any) -> Any:
    """A value of kio, converted to the type that our classes have."""
    match value:
        case datetime.timedelta():
            return value // datetime.timedelta(milliseconds=1)
        case datetime.datetime():
            epoch = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
            return (value - epoch) // datetime.timedelta(milliseconds=1)
        case uuid.UUID():
            return value.bytes
        case tuple():
            return [plain(item) for item in value]
        case _:
            return value


def same(ours: Any, theirs: Any, version: int, where: str) -> None:
    if isinstance(ours, Struct):
        present = kafka_fields(type(ours), version)
        names = [field.name for field in dataclasses.fields(theirs)]
        assert len(present) == len(names), where
        for field, name in zip(present, names, strict=True):
            same(getattr(ours, field.name), getattr(theirs, name), version, f"{where}.{name}")
    elif isinstance(ours, list):
        assert len(ours) == len(theirs), where
        for item, other in zip(ours, theirs, strict=True):
            same(item, other, version, where)
    elif theirs is None and isinstance(ours, (int, bytes)):
        assert ours in (-1, bytes(16)), (
            where
        )  # kio has None in place of -1 for a missing time or id
    else:
        assert ours == plain(theirs), where


@pytest.mark.parametrize("cls", ALL_CLASSES, ids=lambda cls: cls.__name__)
def test_kio_reads_and_writes_the_same_bytes(cls: type[Message]) -> None:
    for version in versions_of(cls):
        their_class = kio_class(cls, version)
        if their_class is None:
            pytest.skip("kio, with which the bytes are compared, lacks this version of the message")
        check(cls, version, their_class)


def check(cls: type[Message], version: int, theirs: Any) -> None:
    read = entity_reader(theirs)
    write = entity_writer(theirs)
    random = Random(f"kio {cls.__name__} {version}")
    for _ in range(MESSAGES_EACH):
        ours = sample(cls, version, random)
        data = encode(ours, version)
        value, end = read(data, 0)
        same(ours, value, version, cls.__name__)
        buffer = io.BytesIO()
        write(buffer, value)
        assert buffer.getvalue() == data, f"version {version}"
        assert decode(cls, buffer.getvalue(), version) == ours, f"version {version}"
        assert end == len(data), f"version {version}"
