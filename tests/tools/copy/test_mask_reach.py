"""Which values of a record a rule reaches, alone and beside other rules."""

from __future__ import annotations

import gc
import json
import tracemalloc

import pytest

from kcluster.errors import UsageError
from kcluster.registry.values import KEY_HEADER, VALUE_HEADER
from kcluster.tools.copy.masks import field_search
from kcluster.tools.copy.masks.pseudonyms import Pseudonymizer
from kcluster.wire.records.batches import Record
from tests.support.copy.masking import ANN, SECRET, Read, in_json, masked

pseudonym_of = Pseudonymizer(SECRET.encode()).pseudonym_of

SHOP = "info@shop.test"
"""In each record, ANN has to be masked, and this address has to stay."""

CUSTOMER = {"customer": {"email": ANN}}
CUSTOMER_RULE = 'value.customer.email = "email"'

SCHEMA_GUID = b"\1" + bytes(range(16))
"""The value of a header that names a schema."""


def with_pseudonyms(value: object) -> object:
    return json.loads(json.dumps(value).replace(ANN, str(pseudonym_of(ANN, "email"))))


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("customer.email", CUSTOMER | {"customer.email": ANN, "shop.email": SHOP}),
        ("customer.email", CUSTOMER | {"/customer/email": ANN}),
        ('"customer.email"', CUSTOMER | {"customer.email": ANN}),
        ("customer.email", {"order.customer": {"email": ANN}, "shop.office": {"email": SHOP}}),
        ("customer.email", {"customer": '{"id":1}', "order": CUSTOMER}),
        ("customer.email", {"order": CUSTOMER, "url": f"?email={SHOP}"}),
        ("customer.email", {"order": CUSTOMER, "cart": {"customer": "guest"}}),
        ("customer.email", {"op": "c", "after": CUSTOMER | {"email": SHOP}}),
        ("customer.email", [{"customer": ""}, {"customer": False}, CUSTOMER]),
        ("data.email", {"op": "c", "data": {"email": ANN}, "after": {"email": SHOP}}),
        ("email", {"order": {"email": ANN}, "payload": 1}),
        ("email", {"schema": {"email": ANN}}),
        ("email", [{"email": ANN}, {"schema": {"email": SHOP}, "payload": {"id": 1}}]),
        ("email", [{"name": "email", "value": ANN}, {"name": "shop", "value": SHOP}]),
        ('contacts."*".email', {"order": {"contacts": {"home": {"email": ANN}}}}),
        ("to.email", {"to": [], "order": {"to": [{"email": ANN}]}}),
        ("to.email", {"to": [{"email": ANN}, {}], "reply": {"to": {"email": SHOP}}}),
    ],
)
def test_a_rule_masks_its_field_in_each_shape_and_no_other_field(
    read: Read, path: str, value: object
) -> None:
    assert in_json(read(f'[t]\nvalue.{path} = "email"'), value) == with_pseudonyms(value)


@pytest.mark.parametrize(
    ("keep_path", "value"),
    [
        ("value", CUSTOMER | {"shop": SHOP}),
        ("value", {"order": CUSTOMER}),
        ("value.email", {"order": CUSTOMER}),
        ('value."*"', {"order": CUSTOMER, "shop": SHOP}),
        ('value."*"', {"customer.email": ANN}),
        ("value.Customer.id", {"Customer": {"email": ANN, "id": 1}}),
        ("value.customer_email", {"customer_email": SHOP}),
        ("value.shop", {"shop": {"customer": {"email": SHOP}}}),
        ("value.shop.id", CUSTOMER | {"shop": SHOP}),
    ],
)
def test_a_rule_keeps_only_the_place_that_it_names(
    read: Read, keep_path: str, value: object
) -> None:
    rules = f'[t]\n"value.customer.email" = "email"\n{keep_path} = "keep"'
    assert in_json(read(rules), value) == with_pseudonyms(value)


def test_a_rule_does_not_keep_its_field_under_a_flat_name(read: Read) -> None:
    masks = read('[t]\nvalue."*".email = "email"\nvalue.shop.email = "keep"')
    value = {"shop": {"email": SHOP}, "shop.email": ANN}
    assert in_json(masks, value) == with_pseudonyms(value)


@pytest.mark.parametrize(
    ("outer_path", "value"),
    [("value", {"order": {"customer": {"id": ANN}}}), ('value."*"', {"customer_id": ANN})],
)
def test_a_field_in_another_place_gets_the_rule_that_names_this_place(
    read: Read, outer_path: str, value: object
) -> None:
    masks = read(f'[t]\n{outer_path} = "email"\n"value.customer.id" = "digits"')
    assert in_json(masks, value) == with_pseudonyms(value)


@pytest.mark.parametrize(
    ("rules", "value"),
    [
        ('["*"]\nvalue.to = "email"\n[t]\nvalue.TO = "keep"', {"to": ANN}),
        ('["*"]\nvalue.to = "email"\n[t]\nvalue.TO = "keep"', {"To": SHOP}),
        ('[t]\nvalue = "email"\n"value.reply_to" = "keep"', {"replyTo": SHOP, "to": ANN}),
        ('[t]\nvalue."*".to = "keep"\nvalue."*".TO = "email"', {"a": {"to": SHOP, "TO": ANN}}),
    ],
)
def test_a_rule_keeps_another_spelling_unless_that_spelling_is_masked(
    read: Read, rules: str, value: object
) -> None:
    assert in_json(read(rules), value) == with_pseudonyms(value)


@pytest.mark.parametrize(
    ("rules", "value"),
    [
        ('value.contacts."*".email = "email"', {"line": f"contacts=[Contact(email={ANN})]"}),
        ('value.contacts."*" = "email"', {"contacts": ANN}),
        (f'value."*" = "keep"\n{CUSTOMER_RULE}', {"customer": ANN}),
    ],
)
def test_a_star_does_not_let_a_field_pass_inside_a_text(
    read: Read, rules: str, value: object
) -> None:
    with pytest.raises(UsageError, match="cannot be masked"):
        in_json(read(f"[t]\n{rules}"), value)


def test_a_repeated_name_in_embedded_json_does_not_hide_a_value(read: Read) -> None:
    value = {"customer": f'{{"email": "{ANN}", "email": null}}'}
    assert in_json(read(f"[t]\n{CUSTOMER_RULE}"), value) == {"customer": '{"email":null}'}


def test_embedded_json_in_another_place_is_written_anew_only_if_it_repeats_a_name(
    read: Read,
) -> None:
    masks = read('[t]\nvalue.email = "email"\nvalue.fax = "digits"')
    repeating = f'{{"by": {{"email": "{ANN}", "email": null}}}}'
    assert in_json(masks, {"order": repeating}) == {"order": '{"by":{"email":null}}'}
    unchanged = {"order": '{"email": null}'}
    assert in_json(masks, unchanged) == unchanged
    unreached = {"email": None, "note": '{"a": 1, "a": 2}'}
    assert in_json(masks, unreached) == unreached


# --- kinds


def test_digits_masks_a_text_without_digits_and_leaves_an_empty_one(read: Read) -> None:
    result = in_json(read('[t]\nvalue = "digits"'), {"name": "Ann", "note": ""})
    assert "Ann" not in result["name"] and result["note"] == ""


def test_a_constant_gets_the_type_of_the_value_that_it_replaces(read: Read) -> None:
    masks = read('[t]\nvalue.id = "constant:7"\nvalue.is_adult = "constant:true"')
    value = [{"id": "ann", "is_adult": False}, {"id": 1, "is_adult": "no"}]
    assert in_json(masks, value) == [{"id": "7", "is_adult": True}, {"id": 7, "is_adult": "true"}]


# --- whole keys, values and headers


def test_a_whole_json_text_stays_json_and_a_json_null_stays(read: Read) -> None:
    assert in_json(read('[t]\nvalue = "email"'), ANN) == pseudonym_of(ANN, "email")
    assert masked(read(f"[t]\n{CUSTOMER_RULE}"), Record(b"null")).value == b"null"


@pytest.mark.parametrize(
    ("rules", "key", "why"),
    [
        ('key = "digits"', b"\x03ann\x0285", "it is binary data"),
        ('key = "binary-integer"', b"ann", "needs 4 or 8 bytes"),
        ('key = "keep"\n"key.email" = "email"', b"email=ann", "has no fields to mask"),
    ],
)
def test_a_key_that_a_rule_would_leave_readable_or_garble_is_refused(
    read: Read, rules: str, key: bytes, why: str
) -> None:
    with pytest.raises(UsageError) as caught:
        masked(read(f"[t]\n{rules}"), Record(key=key))
    assert why in caught.value.why


def test_text_replaces_a_binary_key(read: Read) -> None:
    assert masked(read('[t]\nkey = "text"'), Record(key=b"\x03ann")).key.isalnum()


@pytest.mark.parametrize(("part", "header"), [("key", KEY_HEADER), ("value", VALUE_HEADER)])
def test_a_part_whose_schema_a_header_names_is_not_masked_as_plain_text(
    read: Read, part: str, header: str
) -> None:
    original = Record(**{part: b"\x0aannie"}, headers=[(header, SCHEMA_GUID)])
    with pytest.raises(UsageError) as caught:
        masked(read(f'[t]\n{part} = "text"'), original)
    assert "the source has no registry" in caught.value.why


def test_a_rule_for_all_headers_leaves_those_that_name_a_schema(read: Read) -> None:
    schema_headers = [(KEY_HEADER, SCHEMA_GUID), (VALUE_HEADER, SCHEMA_GUID)]
    original = Record(headers=[*schema_headers, ("user", b"ann")])
    result = masked(read('[t]\nheader."*" = "null"'), original)
    assert result.headers == [*schema_headers, ("user", None)]


def test_a_rule_reaches_a_field_in_a_header_and_a_header_with_its_flat_name(read: Read) -> None:
    original = Record(headers=[("user", b'{"id": 4711}'), ("user.id", b"4711")])
    result = masked(read('[t]\nheader.user.id = "digits"'), original)
    assert result.headers == [("user", b'{"id":9178}'), ("user.id", b"9178")]


def test_objects_with_the_same_names_are_matched_by_their_own_labels_and_rules(read: Read) -> None:
    entries = [{"name": name, "value": 1} for name in ("email", "color")]
    result = in_json(read('[t]\nvalue.tags.email = "null"'), {"tags": entries})
    assert [entry["value"] for entry in result["tags"]] == [None, 1]
    assert in_json(read('[t]\nvalue.a = "null"'), {"a": 1, "b": 2}) == {"a": None, "b": 2}
    assert in_json(read('[t]\nvalue.b = "null"'), {"a": 1, "b": 2}) == {"a": 1, "b": None}


@pytest.mark.parametrize(("count", "length"), [(1, 1), (30, 1), (1, 5_000), (1, 200_000)])
def test_maps_with_ever_new_keys_and_numbers_take_bounded_memory(
    read: Read, monkeypatch: pytest.MonkeyPatch, count: int, length: int
) -> None:
    monkeypatch.setattr(field_search, "CACHE_BYTES_MAX", 50_000)
    masks = read('[t]\nvalue."*" = "digits"')
    tracemalloc.start()
    try:
        for number in range(10**12, 10**12 + 150):
            value = {f"{number}x{index}".ljust(length, "x"): number for index in range(count)}
            assert number not in in_json(masks, value).values()
        del value
        gc.collect()
        kept_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert kept_bytes < 100_000
