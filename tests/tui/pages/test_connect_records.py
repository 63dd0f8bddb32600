"""The list of records shows the data in the records of Kafka Connect and Debezium."""

from __future__ import annotations

import json

import pytest

from kcluster.registry import values
from kcluster.registry.formats.schema import parse
from kcluster.tui.records.connect import summarize
from kcluster.tui.records.reading import KEPT_BYTES
from kcluster.wire.records.batches import Record
from tests.support.registry import served
from tests.support.tui.examples import NOON_MS
from tests.support.tui.page_driver import Screen
from tests.support.tui.screens import assert_golden

OPEN_MADE = ("T", "slash", *"made", "enter", "enter")
SOURCE = {"version": "3.7.1.Final", "connector": "postgresql", "name": "shop"}
TEA = {"id": 7, "item": "tea"}
MILK = {"id": 7, "item": "milk"}


def encode(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def change(op: str, before: object = None, after: object = None) -> dict[str, object]:
    return {"before": before, "after": after, "source": SOURCE, "op": op, "ts_ms": NOON_MS}


def envelope(payload: object, fields: int = 1) -> bytes:
    field = {"type": "string", "optional": True, "field": "column"}
    schema = {"type": "struct", "fields": [field] * fields, "optional": False}
    return encode({"schema": schema, "payload": payload})


@pytest.mark.parametrize(
    ("content", "summary"),
    [
        (envelope({"id": 7}), b'{"id":7}'),
        (envelope(None), b"null (payload)"),
        (b'{"schema": null, "payload": null }', b"null (payload)"),
        (b'{"schema":{"type":"double"},"payload":1.10}', b"1.10"),
        (encode(change("u", TEA, MILK)), b"update " + encode(MILK)),
        (encode(change("d", TEA)), b"delete " + encode(TEA)),
        (encode({"op": "t", "source": SOURCE}), b"truncate"),
        (envelope(change("m")), encode(change("m"))),
    ],
)
def test_envelopes_and_change_events_are_shortened(content: bytes, summary: bytes) -> None:
    assert summarize(content) == summary


@pytest.mark.parametrize(
    "content",
    [
        b'{"payload":1}',
        b'{"schema":"orders-v2","payload":1}',
        b'{"schema":{"type":"object"},"payload":1}',
        b'{"schema":{"type":"struct"},"payload":1,"sender":"web"}',
        b'{"op":"c","after":{"id":7}}',
        b'{"op":"c","after":{"id":7},"source":{"name":"web"}}',
        b'{"op":"\xff"}',
        b'{"payload":' + b"[" * 100_000,
        envelope(TEA)[:-1],
        b"",
        None,
    ],
    ids=lambda content: repr(content)[:60],
)
def test_other_contents_are_not_shortened(content: bytes | None) -> None:
    assert summarize(content) is None


def write_changes(screen: Screen) -> None:
    events = [
        change("r", after={"id": 7, "item": "coffee"}),
        change("c", after=TEA),
        change("u", TEA, MILK),
        change("d", MILK),
        None,
        change("t"),
    ]
    for event in events:
        value = None if event is None else envelope(event, fields=100)
        assert value is None or value.index(b'"payload"') > KEPT_BYTES
        screen.topic.write(0, Record(value, envelope({"id": 7}), timestamp=NOON_MS))


def test_the_picture_of_change_events(screen: Screen) -> None:
    write_changes(screen)
    assert_golden("records-debezium-80x24", screen.see((80, 24), *OPEN_MADE, ["truncate"]))


@pytest.mark.parametrize(
    ("keys", "whole"),
    [
        (["enter"], '"schema": {'),
        (["f"], '{"schema":{"type"'),
        (["slash", *"postgresql", "enter"], '"connector":"postgresql"'),
    ],
)
def test_the_whole_record_stays_in_reach(screen: Screen, keys: list[str], whole: str) -> None:
    write_changes(screen)
    assert "truncate" not in screen.see((120, 40), *OPEN_MADE, ["truncate"], *keys, [whole])


def test_a_change_event_in_avro_is_shortened(screen: Screen) -> None:
    schema = served.record(
        "Envelope",
        before=["null", served.record("Value", id="int", item="string")],
        after=["null", "Value"],
        source=served.record("Source", version="string", connector="string", name="string"),
        op="string",
        ts_ms=["null", "long"],
    )
    with served.running() as registry:
        registry.add("made-value", schema)
        screen.view.registry = registry.client
        value = values.encode(parse("AVRO", json.dumps(schema), {}), 1, change("u", TEA, MILK))
        screen.topic.write(0, Record(value, timestamp=NOON_MS))
        screen.see((120, 40), *OPEN_MADE, ['update {"id":7,"item":"milk"}'])
