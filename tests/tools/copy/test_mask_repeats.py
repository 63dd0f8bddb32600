"""Records that repeat the value of a masked field in a place without a rule."""

from __future__ import annotations

import json
import uuid

import pytest

from kcluster.errors import UsageError
from kcluster.registry import values
from kcluster.registry.client import SchemaEntry
from kcluster.registry.formats.schema import SchemaType
from kcluster.wire.records.batches import Record
from tests.support.copy.masking import ANN, Read, masked
from tests.support.registry.direct import Direct
from tests.support.registry.served import record

EMAIL = 'value.email = "email"'
USER = 'value.user = "text"'


def order(key: str = "", header: str = "", **fields: object) -> Record:
    value = json.dumps({"email": ANN} | fields).encode()
    return Record(value, key.encode(), [("x.user", header.encode())])


@pytest.mark.parametrize(
    ("rules", "original", "place"),
    [
        (EMAIL, order(key=ANN), "key"),
        (EMAIL, order(key=f"user:{ANN}"), "key"),
        (EMAIL, order(header=ANN), "header.x.user"),
        (EMAIL, order(to=[{"note": f"write to {ANN}."}]), "value.to.note"),
        (EMAIL, order(key='{"id": "ann\\u0040private.org"}'), "key.id"),
        ('value.email = "null"', order(to=ANN), "value.to"),
        ('value = "keep"\n"value.email" = "email"', order(to=ANN), "value.to"),
        ('key = "email"', order(key=ANN), "value.email"),
        ('value.card = "digits"', order(key="4929137465", card=4929137465), "key"),
        (USER, order(key="john_smith", user="john_smith"), "key"),
        (USER, order(key='{"id": "john_smith"}', user="john_smith"), "key.id"),
        (USER, order(header="Wolfeschlegelstein", user="Wolfeschlegelstein"), "header.x.user"),
        (USER, order(key="5551112222", user=5551112222), "key"),
        (USER, Record(b'{"user": 1234567890}', (1234567890).to_bytes(8)), "key"),
        (USER, Record(b'{"user": 1234567890}', (1234567890).to_bytes(4)), "key"),
        (USER, order(key="ZOË MÜLLER", user="Zoë Müller"), "key"),
        (USER, order(to="cust12345678", user=12345678), "value.to"),
        (EMAIL, order(to=ANN.title()), "value.to"),
        (EMAIL, order(to="/find?q=Ann%40private.org"), "value.to"),
    ],
)
def test_a_repeat_is_refused_until_it_has_one_of_the_rules_of_the_hint(
    read: Read, rules: str, original: Record, place: str
) -> None:
    masks = read(f"[t]\n{rules}")
    first = masked(masks, order())
    with pytest.raises(UsageError) as caught:
        masked(masks, original)
    assert caught.value.why.startswith(f"{place} has no rule")
    assert ANN not in f"{caught.value.what} {caught.value.why} {caught.value.hint}"
    masks.dry_run_on_record("t", original)
    assert [warning.is_mistake for warning in masks.check_rules(["t"])] == [True]

    mask, keep = caught.value.hint.removesuffix(" if it may stay readable").split(", or ")
    result = masked(read(f"[t]\n{rules}\n{mask}"), original)
    assert repr(result) != repr(masked(read(f"[t]\n{rules}\n{keep}"), original))
    keeping = read(f"[t]\n{rules}\n{keep}")
    masked(keeping, original)
    assert masked(keeping, order()) == first
    assert keeping.rules_fingerprint("t") == masks.rules_fingerprint("t")


@pytest.mark.parametrize(
    ("rules", "original"),
    [
        (EMAIL, order(seen={ANN: 3})),
        (EMAIL, order(seen={ANN: {"to": ANN}})),
        (EMAIL, Record(json.dumps({"email": ANN, ANN: 3}).encode())),
        ('value = "text"', order(seen={ANN: 3})),
        ('key = "email"', Record(json.dumps({"seen": {ANN: 3}}).encode(), ANN.encode())),
    ],
)
def test_a_map_key_is_refused_until_its_map_has_a_rule_of_the_hint(
    read: Read, rules: str, original: Record
) -> None:
    masks = read(f"[t]\n{rules}")
    masks.dry_run_on_record("t", original)
    [warning] = masks.check_rules(["t"])
    assert warning.text.startswith("a map key in value") and ANN not in repr(warning)
    with pytest.raises(UsageError):
        masked(masks, original)
    for rule in warning.hint.partition(" if ")[0].split(", or "):
        result = masked(read(f"[t]\n{rules}\n{rule}"), original)
        assert (ANN in repr(result.value)) == rule.endswith('"keep"')


@pytest.mark.parametrize("value", [3, 10_000_000, "4711", "Unknown", "2026-01-31", "12345.67", ""])
def test_a_short_or_common_value_is_no_repeat(read: Read, value: object) -> None:
    masked(read('[t]\nvalue.id = "text"'), order(key=str(value), id=value, quantity=value))


@pytest.mark.parametrize("value", [123456, "Hamburg", "NOT_GIVEN"])
def test_a_word_is_no_repeat_in_a_field_or_in_a_part_of_the_key(read: Read, value: object) -> None:
    masked(read('[t]\nvalue.id = "text"'), order(key=f"to {value}", id=value, quantity=value))


def test_the_suggested_rule_keeps_no_letters_beside_a_repeated_number(read: Read) -> None:
    rules = '[t]\nvalue.id = "digits"'
    original = order(id=21031067, url="https://shop.test/21031067/annie")
    with pytest.raises(UsageError) as caught:
        masked(read(rules), original)
    suggested = caught.value.hint.partition(", or ")[0]
    assert b"annie" not in masked(read(f"{rules}\n{suggested}"), original).value


def test_the_suggested_rule_keeps_a_key_equal_to_the_id_that_it_repeats(read: Read) -> None:
    rules = '[t]\nvalue.id = "digits"'
    original = order(key="DE21031067", id="DE21031067")
    with pytest.raises(UsageError) as caught:
        masked(read(rules), original)
    suggested = caught.value.hint.partition(", or ")[0]
    result = masked(read(f"{rules}\n{suggested}"), original)
    assert result.key.decode() == json.loads(result.value)["id"] != "DE21031067"


def test_a_part_of_a_longer_number_is_no_repeat(read: Read) -> None:
    masked(read('[t]\nvalue.id = "digits"'), order(id=17670012, at=1767001234567))


@pytest.mark.parametrize("is_named_in_header", [False, True])
def test_a_number_is_found_in_the_binary_encoding_of_a_schema(
    read: Read, is_named_in_header: bool
) -> None:
    guid = uuid.UUID("a1b2c3d4-e5f6-4718-9a2b-3c4d5e6f7081")
    registry = Direct()
    registry.proxy = lambda line: line.replace(f"guids/{guid}", "ids/1")
    registry.add("t-value", record("Order", card="long"))
    schema, _ = registry.parse_with_references(registry.schema_by_id(1))
    masks = read('[t]\nkey = "digits"', registry)
    value = values.encode(schema, 1, {"card": 4929137465})
    headers = []
    if is_named_in_header:
        value = value[5:]
        headers = [(values.VALUE_HEADER, b"\1" + guid.bytes)]
    masked(masks, Record(value, b"4929137466", headers))
    with pytest.raises(UsageError) as caught:
        masked(masks, Record(value, b"4929137465", headers))
    assert caught.value.why.startswith("value.card has no rule")


@pytest.mark.parametrize(
    ("type_name", "secret", "other"),
    [("int64", "-12345678", "1"), ("bytes", "YW5uQHByaXZhdGUub3Jn", "dGVh")],
)
def test_a_repeat_is_found_although_the_schema_encodes_it_in_another_form(
    read: Read, type_name: str, secret: str, other: str
) -> None:
    registry = Direct()
    text = f'syntax = "proto3"; message Order {{ {type_name} a = 1; {type_name} b = 2; }}'
    entry = registry.register("t-value", SchemaEntry(text, SchemaType.PROTOBUF))
    schema, _ = registry.parse_with_references(entry)
    masks = read('[t]\nvalue.a = "text"', registry)
    masked(masks, Record(values.encode(schema, 1, {"a": secret, "b": other})))
    with pytest.raises(UsageError) as caught:
        masked(masks, Record(values.encode(schema, 1, {"a": secret, "b": secret})))
    assert caught.value.why.startswith("value.b has no rule")


def test_a_keep_rule_that_unmasks_a_field_changes_the_label(read: Read) -> None:
    rules = '[t]\nvalue = "text"\n'
    label = read(rules).rules_fingerprint("t")
    assert read(f'{rules}"value.item" = "keep"').rules_fingerprint("t") != label
