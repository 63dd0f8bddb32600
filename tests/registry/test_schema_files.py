"""Schemas in files, and their references."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.errors import UsageError
from kcluster.registry.schema_files import SchemaFiles, register_directory
from tests.registry.served import Registry, record, running


@pytest.fixture
def registry() -> Iterator[Registry]:
    with running() as found:
        yield found


def write(root: Path, files: dict[str, object], encoding: str = "utf-8") -> None:
    for name, content in files.items():
        text = content if isinstance(content, str) else json.dumps(content, indent=2)
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(text, encoding, newline="\r\n")


def test_referenced_files_come_first_and_a_second_start_adds_nothing(
    registry: Registry, tmp_path: Path
) -> None:
    files: dict[str, object] = {
        "a-value.avsc": record("Order", by="Customer"),
        "z.AVSC": record("Customer", name="string"),
        "b-value.json": {"properties": {"at": {"$ref": "common/place.json"}}},
        "common/place.json": {"type": "string"},
        "topics/c-key.proto": 'syntax = "proto3";\nimport "zz/m.proto";\nmessage C { M m = 1; }',
        "zz/m.proto": 'syntax = "proto3";\nimport "google/protobuf/any.proto";\nmessage M {}',
        "._a-value.avsc": "left by macOS",
        "README.md": "no schema",
    }
    write(tmp_path, files, "utf-16")
    (tmp_path / "b2-value.avsc").symlink_to("a-value.avsc")
    first = register_directory(registry.client, tmp_path)
    subjects = ["z", "a-value", "common/place", "b-value", "b2-value", "zz/m", "c-key"]
    assert [(each.subject, each.is_new) for each in first] == [(each, True) for each in subjects]
    records = len(registry.log)
    write(tmp_path, files, "utf-8-sig")
    again = register_directory(registry.client, tmp_path)
    assert (again, len(registry.log)) == ([each._replace(is_new=False) for each in first], records)


def test_a_reference_without_a_file_is_found_among_the_subjects(
    registry: Registry, tmp_path: Path
) -> None:
    registry.add("shop.Item", record("Item"))
    registry.add("customers-value", record("Customer"))
    write(tmp_path, {"o.avsc": record("Order", by="Customer", item="shop.Item")})
    list(SchemaFiles(registry.client, [tmp_path / "o.avsc"], "orders-value").register())
    references = registry.client.version("orders-value").references or ()
    assert {each.subject for each in references} == {"customers-value", "shop.Item"}


@pytest.mark.parametrize(
    ("files", "why"),
    [
        ({"a.avsc": record("A", b="B"), "b.avsc": record("B", a="A")}, "a.avsc -> b.avsc -> a.a"),
        ({"a.avsc": record("A", b="B")}, "a.avsc refers to shop.B, which is not found"),
        ({"a.avsc": '"int"', "a.json": {}}, "a.json have the same subject, a"),
        ({"a.avsc": "{"}, "a.avsc is not a valid schema"),
        ({"a.json": "[" * 10_000 + "]" * 10_000}, "a.json is not a valid schema"),
        ({"a.proto": " " * 10_000_000}, "a.proto is too large"),
        ({"a.avsc": "\n"}, "a.avsc is empty"),
        ({"a.txt": ""}, "has no files with schemas"),
        ({f"{n}.avsc": record(f"R{n}", r=f"R{n + 1}") for n in range(110)}, "too many files"),
    ],
)
def test_wrong_files_are_named_before_anything_is_registered(
    registry: Registry, tmp_path: Path, files: dict[str, object], why: str
) -> None:
    write(tmp_path, files)
    with pytest.raises(UsageError, match=why):
        register_directory(registry.client, tmp_path)
    assert len(registry.log) == 0


def test_check_finds_a_mandatory_field_that_was_added_to_a_referenced_file(
    registry: Registry, tmp_path: Path
) -> None:
    """Redpanda's issue 29611."""
    write(tmp_path, {"o.avsc": record("Order", by="Customer"), "c.avsc": record("Customer")})
    register_directory(registry.client, tmp_path)
    records = len(registry.log)
    write(tmp_path, {"c.avsc": record("Customer", age="int")})
    results = list(SchemaFiles(registry.client, [tmp_path / "o.avsc"]).check())
    found = {each.subject: ["age" in why for why in each.incompatibilities] for each in results}
    assert (found, len(registry.log)) == ({"c": [True], "o": [True]}, records)
    registry.client.request("PUT", "/config", {"compatibility": "FORWARD"})
    results = list(SchemaFiles(registry.client, [tmp_path / "o.avsc"]).check())
    assert [each.incompatibilities for each in results] == [[], []]
