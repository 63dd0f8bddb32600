"""Compares every message class with Kafka's message definitions, field by field.

The definitions are in the jars that `make test-java` fetches. The tests are skipped without them.
"""

from __future__ import annotations

import functools
import json
import re
import zipfile
from pathlib import Path
from typing import Any

import pytest

from kcluster.wire import consumer_protocol
from kcluster.wire.apis import APIS
from kcluster.wire.codec.fields import Message, Struct, fields_of, flexible_versions, valid_versions
from kcluster.wire.codec.types import NO_VERSIONS, OWN_TAG, ZERO_UUID, WireType, version_range
from kcluster.wire.records import (
    consumer_group_records,
    group_records,
    share_group_records,
    streams_group_records,
    transaction_records,
)
from tests.compat.java import tools
from tests.support.wire.api_gaps import GAPS
from tests.support.wire.samples import ALL_CLASSES

JAR, GROUP_JAR, TRANSACTION_JAR = (
    tools.jars_folder() / f"kafka-{name}-{tools.RELEASE}.jar"
    for name in ("clients", "group-coordinator", "transaction-coordinator")
)

NO_JARS = "they need the jars that make test-java fetches"
needs_jar = pytest.mark.skipif(not JAR.exists(), reason=NO_JARS)

OTHER_NAMES = {
    "TopicConfig": "KeyValue",
    "LastAssignmentConfig": "KeyValue",
    "TaskIds": "HeldTaskIds",
}
"""The structs of streams groups that several messages share, or whose name two structs have."""

RELEASED_NAMES = {("TxnOffsetCommitRequest", "generation_id"): "generation_id_or_member_epoch"}
"""Fields that Kafka has renamed. They keep their names here, because programs use them."""


@functools.cache
def opened(path: Path) -> zipfile.ZipFile:
    """The jar. It stays open, because reading its table of contents takes long."""
    return zipfile.ZipFile(path)


def definition(name: str, path: Path = JAR) -> dict[str, Any]:
    text = opened(path).read(f"common/message/{name}.json").decode()
    lines = [line for line in text.splitlines() if not line.lstrip().startswith("//")]
    parsed: dict[str, Any] = json.loads("\n".join(lines))
    return parsed


def snake_case(name: str) -> str:
    name = name.replace("2Pc", "_2pc")
    name = re.sub(r"([A-Z]+)([A-Z][a-z])", r"\1_\2", name)
    return re.sub(r"([a-z0-9])([A-Z])", r"\1_\2", name).lower()


def default_of(fact: dict[str, Any]) -> Any:
    text = fact.get("default", "")
    kind = fact["type"]
    if text in ("null", None) or kind == "records":
        return None
    if kind.startswith("[]"):
        return []
    match kind:
        case "string":
            return text or ""
        case "bytes":
            return b""
        case "uuid":
            return ZERO_UUID
        case "bool":
            return str(text).lower() == "true"
        case "float64":
            return float(text or 0)
    return int(str(text or 0), 0)


def compare(
    cls: type[Struct], field_definitions: list[dict[str, Any]], common: dict[str, Any]
) -> int:
    """Assert that the fields and their order are the same. Returns the number of fields."""
    fields = [field for field in fields_of(cls) if field.tag != OWN_TAG]
    names = [RELEASED_NAMES.get((cls.__name__, field.name), field.name) for field in fields]
    assert names == [snake_case(fact["name"]) for fact in field_definitions]
    count = 0
    for field, fact in zip(fields, field_definitions, strict=True):
        where = f"{cls.__name__}.{field.name}"
        kind = fact["type"]
        assert field.is_array == kind.startswith("[]"), where
        present = fact.get("versions") or fact["taggedVersions"]
        nullable = fact.get("nullableVersions")
        if cls.__name__.startswith("TopologyDescription"):
            # StreamsGroupDescribe has these structs from version 1 on, and API 93 from 0 on.
            present = "0+"
            nullable = nullable and "0+"
        assert field.versions == version_range(present), where
        assert field.nullable == (version_range(nullable) if nullable else NO_VERSIONS), where
        assert field.tag == fact.get("tag"), where
        tagged = fact.get("taggedVersions")
        assert field.tagged == (version_range(tagged) if tagged else NO_VERSIONS), where
        kind = kind.removeprefix("[]")
        if isinstance(field.type, WireType):
            assert field.type.name == kind, where
            assert field.default == default_of(fact), where
            count += 1
            continue
        assert field.type.__name__ in (kind, OTHER_NAMES.get(kind)), where
        inner = fact.get("fields") or common[kind]
        count += 1 + compare(field.type, inner, common)
        if field.is_array or fact.get("default", "") in ("null", None):
            assert field.default == default_of(fact), where
        else:
            assert field.default == field.type(), where
    return count


@needs_jar
@pytest.mark.parametrize("cls", ALL_CLASSES, ids=lambda cls: cls.__name__)
def test_a_message_class_agrees_with_kafkas_definition(cls: type[Message]) -> None:
    kafka_definition = definition(cls.__name__)
    assert valid_versions(cls) == version_range(kafka_definition["validVersions"])
    assert flexible_versions(cls) == version_range(kafka_definition["flexibleVersions"])
    assert kafka_definition["apiKey"] == cls.KEY
    common = {
        struct["name"]: struct["fields"] for struct in kafka_definition.get("commonStructs", [])
    }
    compare(cls, kafka_definition["fields"], common)


@pytest.mark.skipif(not GROUP_JAR.exists(), reason=NO_JARS)
@pytest.mark.parametrize(
    "cls",
    [
        group_records.OffsetCommitKey,
        group_records.OffsetCommitValue,
        group_records.GroupMetadataKey,
        group_records.GroupMetadataValue,
        *(cls for kind in consumer_group_records.KINDS for cls in kind),
        *(cls for kind in share_group_records.KINDS for cls in kind),
        *(cls for kind in streams_group_records.KINDS for cls in kind),
    ],
    ids=lambda cls: cls.__name__,
)
def test_a_group_record_agrees_with_kafkas_definition(cls: type[Message]) -> None:
    kafka_definition = definition(cls.__name__, GROUP_JAR)
    assert valid_versions(cls) == version_range(kafka_definition["validVersions"])
    assert flexible_versions(cls) == version_range(kafka_definition["flexibleVersions"])
    if cls.__name__.endswith("Key"):
        assert kafka_definition["apiKey"] == cls.KEY
    common = {
        struct["name"]: struct["fields"] for struct in kafka_definition.get("commonStructs", [])
    }
    compare(cls, kafka_definition["fields"], common)


@pytest.mark.skipif(not TRANSACTION_JAR.exists(), reason=NO_JARS)
@pytest.mark.parametrize(
    "cls", [transaction_records.TransactionLogKey, transaction_records.TransactionLogValue]
)
def test_a_transaction_record_agrees_with_kafkas_definition(cls: type[Message]) -> None:
    kafka_definition = definition(cls.__name__, TRANSACTION_JAR)
    assert valid_versions(cls) == version_range(kafka_definition["validVersions"])
    assert flexible_versions(cls) == version_range(kafka_definition["flexibleVersions"])
    compare(cls, kafka_definition["fields"], {})


@needs_jar
@pytest.mark.parametrize(
    "cls",
    [
        consumer_protocol.ConsumerProtocolSubscription,
        consumer_protocol.ConsumerProtocolAssignment,
    ],
    ids=lambda cls: cls.__name__,
)
def test_the_consumer_protocol_agrees_with_kafkas_definition(cls: type[Message]) -> None:
    kafka_definition = definition(cls.__name__)
    assert valid_versions(cls) == version_range(kafka_definition["validVersions"])
    assert flexible_versions(cls) == version_range(kafka_definition["flexibleVersions"])
    compare(cls, kafka_definition["fields"], {})


@needs_jar
def test_unstable_versions_of_kafka_are_not_supported() -> None:
    for api in APIS.values():
        kafka_definition = definition(api.request_class.__name__)
        stable = version_range(kafka_definition["validVersions"]).high
        if kafka_definition.get("latestVersionUnstable"):
            stable -= 1
        assert api.versions == (version_range(kafka_definition["validVersions"]).low, stable), (
            api.name
        )
        assert api.name == kafka_definition["name"].removesuffix("Request")


@needs_jar
def test_every_api_of_kafka_is_supported_or_listed_as_a_gap() -> None:
    names = [
        Path(name).stem
        for name in opened(JAR).namelist()
        if name.startswith("common/message/") and name.endswith("Request.json")
    ]
    defined = {
        kafka_definition["apiKey"]: kafka_definition for kafka_definition in map(definition, names)
    }
    assert {*APIS, *GAPS} == set(defined)
    assert not set(APIS) & set(GAPS)
    for key, gap in GAPS.items():
        kafka_definition = defined[key]
        assert gap.name == kafka_definition["name"].removesuffix("Request")
        assert gap.versions == version_range(kafka_definition["validVersions"]), gap.name
        assert gap.reason


def test_only_produce_is_advertised_with_unsupported_versions() -> None:
    assert {
        api.name: tuple(api.advertised) for api in APIS.values() if api.advertised != api.versions
    } == {"Produce": (0, 13)}
    assert tuple(APIS[0].versions) == (3, 13)
    assert tuple(APIS[22].advertised) == (0, 5)
