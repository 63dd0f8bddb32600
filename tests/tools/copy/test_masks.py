"""Rules that replace personal data in records."""

from __future__ import annotations

import base64
import json
import re
import traceback
import uuid
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from kcluster.errors import UsageError
from kcluster.registry import values
from kcluster.registry.client import SchemaEntry
from kcluster.registry.formats.schema import SchemaType
from kcluster.tools.copy.masks.pseudonyms import SECRET_VARIABLE, Pseudonymizer, read_secret
from kcluster.wire.records.batches import Record
from tests.support.copy.masking import ANN, SECRET, Read, in_json, masked
from tests.support.registry.direct import Direct
from tests.support.registry.served import record

of = Pseudonymizer(SECRET.encode()).pseudonym_of


def in_schema(read: Read, kind: SchemaType, text: str, rules: str, value: object) -> Any:
    registry = Direct()
    schema, _ = registry.parse_with_references(
        registry.register("t-value", SchemaEntry(text, kind))
    )
    result = masked(read(f"[t]\n{rules}", registry), Record(values.encode(schema, 1, value)))
    assert result.value is not None
    return schema.decode(result.value[5:])


def test_numbers_and_constants_keep_their_digits(read: Read) -> None:
    exact = Decimal("98765432109876543.21")
    rules = f'value.b = "constant:{exact}"'
    value = {"a": exact, "b": 1}
    assert in_schema(read, SchemaType.JSON, "{}", rules, value) == {"a": exact, "b": exact}


def test_fields_keys_and_headers_get_pseudonyms_that_join(read: Read) -> None:
    rules = """["t*"]
        key = "digits"
        header.User = "email"
        "value.id" = "digits"
        value.items.by = "email"
        value.address = "text"
        value.address_2."*".zip = "constant:0"
        value.payload.first_name = "name"
        value.card = "null"
        value.phone = "digits"
        """.replace("\n", "\r\n")
    value = {
        "id": 4711,
        "items": [{"by": ANN, "count": 2}, {"by": None}],
        "address": {"lines": ["Elm Street"], "is_home": True},
        "address_2": {"work": {"zip": 12345}},
        "payload": '{"firstName": "Ann"}',
        "card": {"number": 1},
        "phone": "+49 171-5550123",
    }
    original = Record(json.dumps(value).encode(), b"4711", [("user", ANN.encode()), ("a", b"b")], 5)
    result = masked(read(rules, encoding="utf-16"), original)
    new = json.loads(result.value or b"")
    assert re.fullmatch(r"\w{16}@example\.com", email := new["items"][0]["by"])
    assert re.fullmatch(r"\+\d\d \d{3}-\d{7}", new["phone"])
    assert (new["id"], new["phone"]) != (4711, value["phone"])
    assert new == {
        "id": int(result.key or b""),
        "items": [{"by": email, "count": 2}, {"by": None}],
        "address": {"lines": [of("Elm Street", "text")], "is_home": False},
        "address_2": {"work": {"zip": 0}},
        "payload": f'{{"firstName":"{of("Ann", "name")}"}}',
        "card": None,
        "phone": new["phone"],
    }
    assert (result.headers, result.timestamp) == ([("user", email.encode()), ("a", b"b")], 5)
    assert masked(read(rules), original, "t2") == result


def test_a_rule_for_everything_also_masks_fields_that_nobody_expected(read: Read) -> None:
    rules = """[t]
        value = "text"
        "value.state" = "keep"
        "value.state.by" = "null"
        header."*" = "null"
        header.trace = "keep"
        """
    original = b'{"new": "ann", "state": {"is": "[paid]", "by": "ann", "raw": "{"}}'
    result = masked(read(rules), Record(original, headers=[("trace", b"\xff"), ("user", b"ann")]))
    state = {"is": "[paid]", "by": None, "raw": "{"}
    assert json.loads(result.value or b"") == {"new": of("ann", "text"), "state": state}
    assert result.headers == [("trace", b"\xff"), ("user", None)]


def test_a_tombstone_stays_one_and_its_binary_key_joins_with_numbers(read: Read) -> None:
    masks = read('[t]\nkey = "binary-integer"\nvalue.a = "text"')
    result = masked(masks, Record(None, (4711).to_bytes(8)))
    assert result == Record(None, int(str(of(4711, "digits"))).to_bytes(8))


def test_pseudonyms_are_the_same_in_every_release() -> None:
    pseudonyms = [of(ANN, "email"), of("Ann", "name"), of(4711, "digits"), of("1985-03-02", "date")]
    assert pseudonyms == ["iqherinrfjenmoc6@example.com", "Jiluhe Tegakihopo", 9178, "1985-06-21"]
    assert uuid.UUID(str(of("a", "uuid"))).version == 4


def test_numbers_stay_distinct_and_in_their_types() -> None:
    assert sorted(int(str(of(number, "digits"))) for number in range(1000)) == list(range(1000))
    for bits in (31, 32, 63, 64):
        for number in range(2**bits - 20, 2**bits):
            assert int(str(of(number, "digits"))) < 2**bits
            assert of(str(number), "text") == str(of(number, "digits")) != str(number)
    assert type(of(1.5e-9, "digits")) is float


def test_avro_is_masked_inside_unions_and_logical_types(read: Read) -> None:
    either = [record("Card", owner="string"), record("Bank", owner=["string", "bytes"])]
    schema = record("Order", pay=either, born={"type": "int", "logicalType": "date"})
    value = {"pay": {"shop.Bank": {"owner": {"string": ANN}}}, "born": "1985-03-02"}
    rules = 'value.pay.owner = "email"\nvalue.born = "date"'
    assert in_schema(read, SchemaType.AVRO, json.dumps(schema), rules, value) == {
        "pay": {"shop.Bank": {"owner": {"string": of(ANN, "email")}}},
        "born": of("1985-03-02", "date"),
    }


def test_a_field_in_an_avro_union_fits_its_rule_so_that_other_fields_stay(read: Read) -> None:
    either = [record("Card", owner="string"), record("Bank", owner="string")]
    schema = record("Order", pay=either, shop=record("Shop", pay=record("Till", owner="string")))
    value = {"pay": {"shop.Bank": {"owner": ANN}}, "shop": {"pay": {"owner": "the shop"}}}
    new = in_schema(read, SchemaType.AVRO, json.dumps(schema), 'value.pay.owner = "email"', value)
    assert new == value | {"pay": {"shop.Bank": {"owner": of(ANN, "email")}}}


PROTO = 'syntax = "proto3"; message A { string e_mail = 1; int64 id = 2; bytes photo = 3; }'


def test_protobuf_is_masked_under_both_spellings_of_a_name(read: Read) -> None:
    value = {"e_mail": ANN, "id": "4711", "photo": "YW5u"}
    rules = 'value.eMail = "email"\nvalue.id = "text"\nvalue.photo = "text"'
    assert in_schema(read, SchemaType.PROTOBUF, PROTO, rules, value) == {
        "e_mail": of(ANN, "email"),
        "id": str(of(4711, "digits")),
        "photo": of("YW5u", "text"),
    }


def test_what_the_decoder_skips_does_not_reach_the_target(read: Read) -> None:
    registry = Direct()
    registry.register("t-value", SchemaEntry(PROTO, SchemaType.PROTOBUF))
    masks = read('[t]\nvalue.a = "null"', registry)
    assert masked(masks, Record(b"\0\0\0\0\1\0" + b"\x4a\x03ann")).value == b"\0\0\0\0\1\0"
    assert masked(masks, Record(b'{"b": "ann", "b": 1}')).value == b'{"b":1}'


JSON_SCHEMA = json.dumps({"properties": {"a": {"pattern": "@"}, "b": {"maxLength": 3}}})


def test_json_schema_is_masked_and_a_rule_that_breaks_it_is_named(read: Read) -> None:
    value = {"a": ANN, "b": "ann"}
    rules = 'value.a = "email"\n'
    assert in_schema(read, SchemaType.JSON, JSON_SCHEMA, rules, value)["a"] == of(ANN, "email")
    with pytest.raises(UsageError) as caught:
        in_schema(read, SchemaType.JSON, JSON_SCHEMA, rules + 'value.b = "name"', value)
    assert caught.value.why == 'schema 1 does not allow the result of value.b = "name"'


@pytest.mark.parametrize(
    ("value", "has_registry", "why"),
    [
        (b"\0\0\0\0\1\2\6ann\x01", True, "it does not fit schema 1"),
        (b"\0\0\0\0\2" + b'{"b": "annie"}', True, "it does not fit schema 2"),
        (b"\0\0\0\0\7\6ann", True, "the registry has no schema 7"),
        (b"\0\0\0\0\1\0", False, "the source has no registry"),
        (b'{"a": "ann"', False, "not a JSON object"),
        (b'"ann"', False, "not a JSON object"),
        (b'{"a": "ann"}', False, 'value.a = "date" does not fit the text'),
        (b'{"c": "{ann"}', False, "not valid JSON"),
    ],
)
def test_a_record_that_cannot_be_masked_is_an_error_that_does_not_quote_it(
    read: Read, value: bytes, has_registry: bool, why: str
) -> None:
    registry = Direct()
    registry.add("map", {"type": "map", "values": "string"})
    registry.register("json", SchemaEntry(JSON_SCHEMA, SchemaType.JSON))
    masks = read('[t]\nvalue.a = "date"\nvalue.c.d = "text"', registry if has_registry else None)
    with pytest.raises(UsageError, match="the value at offset 9 of t cannot be masked") as caught:
        masked(masks, Record(value, offset=9))
    assert why in caught.value.why
    assert not re.search(r"\bann", "".join(traceback.format_exception(caught.value, limit=0)))


@pytest.mark.parametrize("order", [1, -1])
def test_the_exact_spelling_wins_so_that_each_rule_applies_to_its_own_field(
    read: Read, order: int
) -> None:
    masks = read("[t]\n" + "\n".join(['value._id = "keep"', 'value.id = "digits"'][::order]))
    assert in_json(masks, {"_id": 4711, "id": 4711}) == {"_id": 4711, "id": 9178}
    assert in_json(masks, {"_id": 4711}) == {"_id": 4711}
    assert in_json(masks, {"ID": 4711}) == {"ID": 9178}


def test_a_rule_that_keeps_a_field_does_not_keep_a_similar_one_beside_it(read: Read) -> None:
    masks = read('[t]\nvalue = "digits"\n"value._id" = "keep"')
    assert in_json(masks, {"_id": 4711, "id": 4711}) == {"_id": 4711, "id": 9178}


def test_a_pattern_does_not_keep_what_the_topic_masks_in_another_spelling(read: Read) -> None:
    masks = read('["*"]\nvalue.id = "keep"\n[t]\nvalue.ID = "digits"')
    assert in_json(masks, {"id": 4711}) == {"id": 9178}


CUSTOMER = {"customer": {"email": ANN}}


@pytest.mark.parametrize(
    "value",
    [
        json.dumps(CUSTOMER),
        json.dumps(json.dumps(CUSTOMER)),
        {"customer": json.dumps(json.dumps({"email": ANN}))},
        {"customer.email": ANN},
        {"customer_email": ANN},
        {"order.customer.email": ANN},
        {"customer[0].email": ANN},
        {"order": CUSTOMER},
        {"Message": json.dumps(CUSTOMER)},
        {"customer": {"id": 1}, "order": CUSTOMER},
        {"customer": {"shop.Customer": {"email": {"string": ANN}}}},
        {"customer": [{"name": "email", "value": ANN}]},
        {"op": "u", "before": CUSTOMER, "after": CUSTOMER},
        CUSTOMER | {"data": CUSTOMER},
        [CUSTOMER, {"event": CUSTOMER}],
    ],
    ids=json.dumps,
)
def test_a_field_in_another_clear_shape_gets_the_same_pseudonym(read: Read, value: object) -> None:
    masks = read('[t]\nvalue.customer.email = "email"')
    in_json(masks, CUSTOMER)
    result = json.dumps(in_json(masks, value))
    assert result.count(str(of(ANN, "email"))) == json.dumps(value).count(ANN)
    assert ANN not in result


@pytest.mark.parametrize(
    "value",
    [
        {"customer": f"Customer(email={ANN})"},
        {"customer": ANN},
        {"customer": ["Ann", ANN]},
        {"customer": 4711},
        {"line": f"Order(customer=Customer(id=1, email={ANN}))"},
        {"line": f"INFO sent {json.dumps(CUSTOMER)}"},
        {"line": str(CUSTOMER)},
        {"xml": f"<customer><email>{ANN}</email></customer>"},
        {"data_base64": base64.b64encode(json.dumps(CUSTOMER).encode()).decode()},
    ],
    ids=json.dumps,
)
def test_a_field_in_an_unclear_shape_stops_the_partition_until_a_rule_decides(
    read: Read, value: dict[str, object]
) -> None:
    rules = '[t]\n"value.customer.email" = "email"\n'
    [name] = value
    with pytest.raises(UsageError, match="cannot be masked") as caught:
        in_json(read(rules), value)
    assert f"value.{name} is a " in caught.value.why and ANN not in caught.value.why
    assert ANN not in json.dumps(in_json(read(f'{rules}"value.{name}" = "text"'), value))


def test_a_rule_can_keep_a_text_in_place_of_an_object_unless_it_shows_the_field(read: Read) -> None:
    masks = read('[t]\n"value.customer.email" = "email"\n"value.customer" = "keep"')
    assert in_json(masks, {"customer": "guest"}) == {"customer": "guest"}
    with pytest.raises(UsageError, match="cannot be masked"):
        in_json(masks, {"customer": f"Customer(email={ANN})"})


def test_a_record_that_fits_its_rules_keeps_its_other_fields(read: Read) -> None:
    masks = read('[t]\nvalue.id = "digits"\nvalue.customer.id = "digits"\nheader."a.b" = "null"')
    others = {"items": [{"id": 1}], "customer_id": 2, "url": "?id=3", "data": "customer id=4"}
    masked_value = in_json(masks, {"id": 4711, "customer": {"id": 4711}} | others)
    assert masked_value == {"id": 9178, "customer": {"id": 9178}} | others
    headers = masked(masks, Record(headers=[("a", b"x"), ("a.b", b"x"), ("customer.id", b"x")]))
    assert headers.headers == [("a", b"x"), ("a.b", None), ("customer.id", b"x")]


@pytest.mark.parametrize(
    ("rule", "event"),
    [
        ("after.email", {"op": "d", "before": {"email": ANN}, "after": None}),
        ("after.email", {"op": "u", "patch": json.dumps({"$set": {"email": ANN}})}),
        ("email", {"op": "u", "after": {"email": ""}, "updateDescription": {"a": {"email": ANN}}}),
        ("data.email", {"data": {"email": ""}, "old": {"email": ANN}}),
        ("data.object.email", {"data": {"object": {}, "previous_attributes": {"email": ANN}}}),
    ],
)
def test_a_rule_for_the_new_state_in_a_change_event_also_masks_the_other_states(
    read: Read, rule: str, event: object
) -> None:
    result = json.dumps(in_json(read(f'[t]\nvalue.{rule} = "email"'), event))
    assert str(of(ANN, "email")) in result and ANN not in result


def test_the_label_of_a_released_copy_stays_so_that_it_can_go_on(read: Read) -> None:
    masks = read('[t]\nvalue.first_name = "name"\nheader."a.b" = "null"\nkey = "digits"')
    assert masks.rules_fingerprint("t") == "mask 5c4ddd81fa35"


def test_the_rule_of_a_topic_overrides_that_of_a_pattern(read: Read) -> None:
    masks = read('[t]\nkey = "email"\n["*"]\nkey = "null"')
    assert masked(masks, Record(key=ANN.encode())).key == str(of(ANN, "email")).encode()
    assert masked(masks, Record(key=ANN.encode()), "other").key is None


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("", "it has no rule"),
        ('key = "text"', "key belongs to no topic"),
        ('[shop.orders]\nkey = "text"', "unknown key orders.key"),
        ('[t]\nheader = "text"', "unknown key header"),
        ('[t]\nvalue.a = "mail"', r"value.a of \[t\] has the unknown kind 'mail'"),
        ("[t]\nvalue.a = {}", "unknown kind"),
        ('[t]\n"value.a[0]" = "text"', "has brackets"),
        ("[t]\nkey = \u201ctext\u201d", "line 2.*U.201C"),
    ],
)
def test_a_wrong_file_is_refused(read: Read, text: str, error: str) -> None:
    with pytest.raises(UsageError, match=error):
        read(text)


def test_the_secret_is_made_once_is_private_and_changes_the_label(
    read: Read, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    labels = [read(f'[t]\nkey = "{kind}"').rules_fingerprint("t") for kind in ("text", "name")]
    monkeypatch.setenv(SECRET_VARIABLE, "")
    with pytest.raises(UsageError, match="too short"):
        read_secret()
    monkeypatch.delenv(SECRET_VARIABLE)
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "new"))
    assert read_secret() == read_secret()
    [file] = (tmp_path / "new").iterdir()
    assert file.stat().st_mode & 0o777 == 0o600
    assert len({*labels, read('[t]\nkey = "text"').rules_fingerprint("t")}) == 3


def test_a_rule_that_leads_into_an_undecoded_any_refuses_the_record(read: Read) -> None:
    text = """syntax = "proto3"; import "google/protobuf/any.proto";
        message A { string email = 1; google.protobuf.Any extra = 2; }"""
    value = {"email": ANN, "extra": {"@type": "x/B", "@bytes": "CAE="}}
    new = in_schema(read, SchemaType.PROTOBUF, text, 'value.email = "email"', value)
    assert new == value | {"email": of(ANN, "email")}
    with pytest.raises(UsageError, match="leads into an Any"):
        in_schema(read, SchemaType.PROTOBUF, text, 'value.extra.email = "email"', value)
