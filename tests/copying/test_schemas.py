"""Copies of schemas between two registries in memory."""

from __future__ import annotations

import itertools
import json

import msgspec
import pytest

from kcluster.copying.schemas import SchemaCopy
from kcluster.errors import UsageError
from kcluster.registry.client import Entry, Reference, Refused, RegistryClient, T
from kcluster.registry.errors import RegistryError
from tests.registry.in_memory import InMemory, answer_to
from tests.registry.served import record


class Direct(RegistryClient):
    """A client that calls the routes of its own registry without a socket."""

    def __init__(self) -> None:
        super().__init__("http://registry.invalid")
        self.store = InMemory()
        self.writes_left = float("inf")
        self.refuses = "no request"

    def ask(self, kind: type[T], method: str, path: str, body: object = None) -> T:
        if method != "GET":
            self.writes_left -= 1
        if self.writes_left < 0:
            raise KeyboardInterrupt
        try:
            if self.refuses in f"{method} {path}":
                raise RegistryError(40301, "not permitted")
            answer = answer_to(self.store, f"{method} {path}", msgspec.json.encode(body))
        except RegistryError as error:
            refusal = Refused("refused", error.message)
            refusal.status, refusal.code = error.status, error.code
            raise refusal from None
        return msgspec.json.decode(msgspec.json.encode(answer), type=kind)

    def add(self, subject: str, schema: object, *references: Reference) -> None:
        self.register(subject, Entry(json.dumps(schema), references=references or None))

    def state(self) -> object:
        subjects = self.store.subjects
        versions = self.store("GET /schemas?deleted=true", is_new=True)
        return versions, subjects.configs, subjects.modes


@pytest.fixture
def source() -> Direct:
    registry = Direct()
    registry.add("orders-eu-value", "long")
    registry.request("PUT", "/config/orders-value", {"compatibility": "NONE"})
    registry.add("orders-value", record("Order", item="string"))
    registry.add("z/address", record("Address", city="string"))
    address = Reference("shop.Address", "z/address", 1)
    registry.add("orders-value", record("Order", to="shop.Address"), address)
    registry.add("orders-key", "string")
    registry.add("orders-shop.Refund", record("Refund", to="shop.Address"), address)
    registry.add("shop.Click", record("Click", page="string"))
    registry.request("DELETE", "/subjects/orders-value/versions/1")
    registry.request("DELETE", "/subjects/orders-shop.Refund")
    return registry


def test_a_copy_that_is_killed_at_any_write_is_completed_by_the_next(source: Direct) -> None:
    written = len(source.store.log)
    for writes in itertools.count():
        target = Direct()
        target.writes_left = writes
        try:
            SchemaCopy(source, target, None).carry_out()
            break
        except KeyboardInterrupt:
            target.writes_left = float("inf")
        SchemaCopy(source, target, None).carry_out()
        assert target.state() == source.state()
    assert writes > 20
    assert target.state() == source.state()
    assert len(source.store.log) == written


@pytest.mark.parametrize(
    ("topic", "subjects"),
    [
        ("orders", ["orders-key", "orders-shop.Refund", "orders-value", "z/address"]),
        ("clicks", ["shop.Click"]),
    ],
)
def test_a_topic_brings_its_subjects_or_else_those_of_record_types(
    source: Direct, topic: str, subjects: list[str]
) -> None:
    target = Direct()
    copy = SchemaCopy(source, target, [topic])
    assert not target.store.log
    assert ("named after record types" in copy.lines()[-1]) == (topic == "clicks")
    copy.carry_out()
    assert target.store("GET /subjects?deleted=true") == subjects


@pytest.mark.parametrize(
    ("subject", "schema", "id", "conflict"),
    [
        ("other", "int", 2, "The id 2 of version 1 of orders-value belongs to another schema"),
        ("other", "string", 70, "the id 5 for version 1 of orders-key, the target has 70"),
        ("orders-key", "int", 70, "the id 5 for version 1 of orders-key, the target has 70"),
    ],
)
def test_ids_that_differ_are_reported_before_anything_is_written(
    source: Direct, subject: str, schema: str, id: int, conflict: str
) -> None:
    target = Direct()
    target.request("PUT", "/mode", {"mode": "IMPORT"})
    target.request("POST", f"/subjects/{subject}/versions", Entry(json.dumps(schema), id=id))
    target.request("DELETE", f"/subjects/{subject}")
    target.writes_left = 0
    copy = SchemaCopy(source, target, None)
    [found] = copy.conflicts
    assert conflict in found
    with pytest.raises(UsageError, match="cannot be copied with their ids"):
        copy.carry_out()


def test_a_schema_in_another_layout_is_no_conflict_but_a_read_only_subject_is() -> None:
    source, target = Direct(), Direct()
    source.add("a", record("A", a="int"))
    target.request("PUT", "/mode", {"mode": "IMPORT"})
    target.register("b", Entry(json.dumps(record("A", a="int"), indent=2), id=1))
    assert not SchemaCopy(source, target, None).conflicts
    target.request("PUT", "/mode/a", {"mode": "READONLY"})
    assert SchemaCopy(source, target, None).conflicts == ["The target has a in the mode READONLY."]


def test_modes_are_restored_after_a_refusal(source: Direct) -> None:
    target = Direct()
    target.request("PUT", "/mode/orders-key", {"mode": "READWRITE"})
    target.refuses = "POST /subjects/orders-value"
    with pytest.raises(UsageError, match="version 1 of orders-value cannot be copied"):
        SchemaCopy(source, target, None).carry_out()
    assert target.store.subjects.modes == {"orders-key": "READWRITE"}


def test_a_later_call_writes_only_what_is_new(source: Direct) -> None:
    target = Direct()
    copy = SchemaCopy(source, target, None)
    copy.carry_out()
    target.writes_left = 0
    copy.carry_out()
    source.add("orders-value", "int")
    target.writes_left = 3
    copy.carry_out()
    assert target.state() == source.state()


def test_the_level_of_the_source_becomes_that_of_the_copied_subjects(source: Direct) -> None:
    source.request("PUT", "/config", {"compatibility": "FULL"})
    target = Direct()
    SchemaCopy(source, target, ["orders"]).carry_out()
    levels = [target.level(name) for name in ("orders-key", "orders-value", "other")]
    assert levels == ["FULL", "NONE", "BACKWARD"]


def test_a_user_who_may_not_read_everything_is_told_what_is_left_out(source: Direct) -> None:
    source.refuses, target = "/config", Direct()
    copy = SchemaCopy(source, target, ["orders"])
    copy.carry_out()
    assert "does not let this user read" in copy.lines()[-1]
    assert target.version("orders-value").id == 4
    source.refuses = "/subjects"
    assert "No schema is copied" in SchemaCopy(source, target, None).lines()[-1]
