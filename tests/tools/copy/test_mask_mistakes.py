"""Rules that name nothing in the source, and fields that were renamed between schema versions."""

from __future__ import annotations

import json

import pytest

from kcluster.errors import UsageError
from kcluster.registry import values
from kcluster.registry.client import RegistryRefused, SchemaEntry
from kcluster.registry.errors import RegistryError
from kcluster.registry.formats.schema import SchemaType
from kcluster.tools.copy.masks import sampling, schema_versions
from kcluster.tools.copy.masks.masking import MaskWarning, TopicMasker
from kcluster.tools.copy.task import RecordSelection, TopicCopyTask
from kcluster.wire.records.batches import Record
from tests.support.copy.logs import Log, sampled_records
from tests.support.copy.masking import ANN, Read, in_json, masked
from tests.support.registry.direct import Direct
from tests.support.registry.served import record

ORDER = {
    "id": 1,
    "customer": {"email": ANN, "phone_number": "5", "name": "Ann", "zone": "a"},
    "address": {"city": "Ulm"},
    "shop": {"fax": "7"},
}


def mask_warnings(masks: TopicMasker, *sample: object, topic: str = "t") -> list[MaskWarning]:
    for value in sample:
        masks.dry_run_on_record(
            topic, Record(json.dumps(value).encode(), headers=[("user", b"ann")])
        )
    return masks.check_rules([topic])


@pytest.mark.parametrize(
    ("rule", "nearest"),
    [
        ("value.customer.mail", "value.customer.email"),
        ("value.customer.emoil", "value.customer.email"),
        ("value.customer.nmae", "value.customer.name"),
        ("value.customer.phone", "value.customer.phone_number"),
        ("value.custmer.email", "value.customer.email"),
        ("value.client.email", "value.customer.email"),
        ("value.email", "value.customer.email"),
        ("value.order.customer.email", "value.customer.email"),
        ("value.adress", "value.address"),
        ("header.usr", "header.user"),
    ],
)
def test_a_rule_that_names_nothing_is_a_mistake_if_a_similar_field_has_no_rule(
    read: Read, rule: str, nearest: str
) -> None:
    [warning] = mask_warnings(read(f'[t]\n{rule} = "text"'), ORDER)
    assert warning.is_mistake and f"the similar field {nearest} has no rule" in warning.text
    assert warning.hint.startswith(f'{nearest} = "text"')
    [warning] = mask_warnings(read(f'[t]\n"{rule}" = "text"\n"{nearest}" = "keep"'), ORDER)
    assert not warning.is_mistake


@pytest.mark.parametrize(
    ("rules", "value"),
    [
        ('value.name = "text"', {"full_name": "Ann"}),
        ('value.phone = "text"', {"op": "c", "after": {"phone_number": "5"}}),
        ('value.by.mail = "text"', {"by": {"contact": {"email": ANN}}}),
        ('value.by.contact.mail = "text"', {"by": {"contact": {"id": 1}, "email": ANN}}),
        ('value.by."*".mail = "text"', {"by": {"home": {"email": ANN}}}),
        ('value = "keep"\n"value.mail" = "text"', {"email": ANN}),
    ],
)
def test_a_misspelled_rule_is_a_mistake_in_any_shape_of_the_record(
    read: Read, rules: str, value: object
) -> None:
    [warning] = mask_warnings(read(f"[t]\n{rules}"), value)
    assert warning.is_mistake


def test_a_rule_for_all_headers_is_only_a_doubt_if_no_record_has_one(read: Read) -> None:
    masks = read('[t]\nheader."*" = "text"')
    masks.dry_run_on_record("t", Record(b"{}"))
    [warning] = masks.check_rules(["t"])
    assert not warning.is_mistake


@pytest.mark.parametrize("rule", ["value.customer.fax", "value.customer.bone", "value.iban"])
def test_an_optional_field_that_no_record_has_is_only_a_doubt(read: Read, rule: str) -> None:
    masks = read(f'[t]\n{rule} = "text"')
    [warning] = mask_warnings(masks, ORDER)
    assert not warning.is_mistake and "matches no field" in warning.text
    assert in_json(masks, ORDER) == ORDER
    assert [text for _, text in masks.result_notes(["t"])] == [
        "copied unmasked",
        f'{rule} = "text" has matched nothing',
    ]


def test_rules_that_fit_leave_no_doubt_and_no_note(read: Read) -> None:
    masks = read('["*"]\nvalue.customer.email = "email"\n[t]\nheader.user = "name"')
    masks.dry_run_on_record("other", Record(b'{"count": 1}'))
    event = {"op": "c", "after": ORDER}
    assert mask_warnings(masks, event, {"id": 2}) == masks.check_rules(["other"]) == []
    masked(masks, Record(b'{"count": 1}'), "other")
    assert list(masks.result_notes(["t", "other"])) == [("other", "copied unmasked")]


def test_the_result_says_exactly_which_topics_were_copied_unmasked(read: Read) -> None:
    masks = read(
        '[kept]\nvalue = "keep"\n[empty]\nkey = "text"\n[t]\nkey = "text"\nvalue.fax = "text"'
    )
    masked(masks, Record(b"ann"), "kept")
    masked(masks, Record(b"{}", b"ann"))
    assert list(masks.result_notes(["kept", "empty", "t", "without-rules"])) == [
        ("kept", "copied unmasked"),
        ("t", 'value.fax = "text" has matched nothing'),
        ("without-rules", "copied unmasked"),
    ]


def test_a_similar_field_in_the_records_that_lack_the_field_is_a_doubt(read: Read) -> None:
    masks = read('[t]\nvalue.email = "email"')
    assert mask_warnings(masks, {"email": ANN, "email_type": "a"}, {"id": 1}) == []
    [warning] = mask_warnings(masks, {"mail": ANN})
    assert "records have value.mail, without a rule" in warning.text


def test_fields_with_the_name_or_the_common_value_of_a_masked_one_are_doubts(read: Read) -> None:
    masks = read('[t]\nvalue.by.email = "email"\nvalue.shop.email = "keep"')
    word = "Hamburg"
    value = {"by": {"email": word}, "to": {"email": "b"}, "login": word, "shop": {"email": word}}
    name, same_value = mask_warnings(masks, value)
    assert name.text.startswith("value.to.email has no rule, and has the name of")
    assert same_value.text.startswith("value.login has no rule, and has the value of")
    assert not name.is_mistake
    assert not same_value.is_mistake


@pytest.mark.parametrize("field", ["billing", "billing address", "a.b"])
def test_the_hint_for_a_field_with_the_name_of_a_masked_one_ends_the_doubt(
    read: Read, field: str
) -> None:
    rules = '[t]\nvalue.by.email = "email"\n'
    value = {"by": {"email": ANN}, field: [{"EMail": "bob@shop.test"}]}
    [warning] = mask_warnings(read(rules), value)
    rule = warning.hint.partition(", or ")[0]
    assert mask_warnings(read(rules + rule), value) == []
    assert mask_warnings(read(rules + rule.replace('= "email"', '= "keep"')), value) == []


@pytest.mark.parametrize(
    ("value", "is_doubt"),
    [
        ("1984-03-27", True),
        ("1999-11-11", True),
        ("85123.75", True),
        (85123.75, True),
        ("9.99", False),
        ("1000.00", False),
        ("unknown", False),
    ],
)
def test_a_repeated_date_or_amount_is_a_doubt(read: Read, value: object, is_doubt: bool) -> None:
    masks = read('[t]\nvalue.secret = "text"')
    content = json.dumps({"secret": value, "profile": {"copy": value}}).encode()
    masks.dry_run_on_record("t", Record(content, key=str(value).encode()))
    places = {warning.text.split()[0] for warning in masks.check_rules(["t"])}
    assert places == ({"key", "value.profile.copy"} if is_doubt else set())


def test_a_field_that_repeats_a_value_under_the_same_name_gets_one_hint(read: Read) -> None:
    masks = read('[t]\nvalue.by.email = "email"')
    [warning] = mask_warnings(masks, {"by": {"email": ANN}, "to": {"email": ANN}})
    assert warning.is_mistake


def test_an_object_on_the_path_of_an_optional_field_is_no_misspelling(read: Read) -> None:
    masks = read('[t]\nvalue.customer.address.customer_id = "digits"')
    addresses = [{"customer_id": 1}, {"city": "Ulm"}]
    assert mask_warnings(masks, *({"customer": {"address": it}} for it in addresses)) == []


def test_a_look_alike_is_found_in_a_record_without_the_masked_field(read: Read) -> None:
    rules = '[t]\nvalue = "keep"\n"value.by.email" = "email"\n'
    sample = [{"by": {"email": ANN}}, {"by": None, "to": {"email": "bob@shop.test"}}]
    hints = {warning.hint.partition(", or ")[0] for warning in mask_warnings(read(rules), *sample)}
    assert hints == {'"value.to.email" = "email"'}
    assert mask_warnings(read(rules + hints.pop()), *sample) == []


def test_the_fields_of_an_envelope_are_no_look_alikes(read: Read) -> None:
    masks = read('[t]\nvalue.after.name = "name"')
    event = {"op": "c", "source": {"connector": "mysql", "name": "shop"}, "after": {"name": "Ann"}}
    assert mask_warnings(masks, event) == []
    [warning] = mask_warnings(masks, event | {"after": {"name": "Ann", "boss": {"name": "Bob"}}})
    assert warning.text.startswith("value.after.boss.name has no rule")


def test_an_envelope_of_debezium_is_known_by_its_connector_and_op(read: Read) -> None:
    event = {"op": "c", "source": {"connector": "mysql", "name": "shop"}, "after": {"name": "Ann"}}
    assert mask_warnings(read('[t]\nvalue.after.name = "name"\nvalue.op = "keep"'), event) == []
    truncation = {"op": "t", "source": event["source"]}
    assert mask_warnings(read('[t]\nvalue.after.name = "name"'), event, truncation) == []
    transfer = {"op": "transfer", "after": 50, "source": {"name": "Bob"}, "target": {"name": "Ann"}}
    [warning] = mask_warnings(read('[t]\nvalue.target.name = "name"'), transfer)
    assert warning.text.startswith("value.source.name has no rule")
    lead = {"source": {"connector": "crm", "name": "Bob"}, "target": {"name": "Ann"}}
    [warning] = mask_warnings(read('[t]\nvalue.target.name = "name"'), lead)
    assert warning.text.startswith("value.source.name has no rule")


@pytest.mark.parametrize(
    ("phone", "other", "count"),
    [
        ("4915112345678", 4915112345678.0, 1),
        (4915112345678.0, "4915112345678", 1),
        ("49151123456700000", 4.91511234567e16, 1),
        ("4915112345678", 0.4915112345678, 0),
    ],
)
def test_a_whole_float_repeats_an_integer(read: Read, phone, other, count: int) -> None:
    masks = read('[t]\nvalue.phone = "digits"')
    assert len(mask_warnings(masks, {"phone": phone, "other": other})) == count


def test_a_name_below_schema_is_exempt_only_in_an_envelope_of_kafka_connect(read: Read) -> None:
    masks = read('[t]\nvalue.name = "name"')
    schema = {"name": "shop.Customer"}
    assert mask_warnings(masks, {"schema": schema, "payload": {"name": "Ann"}}) == []
    [warning] = mask_warnings(masks, {"schema": schema, "name": "Ann"})
    assert warning.text.startswith("value.schema.name has no rule")


@pytest.mark.parametrize("outer", ["actor", "source", "schema"])
def test_an_object_named_like_an_envelope_hides_no_look_alike(read: Read, outer: str) -> None:
    masks = read('[t]\nvalue.data.email = "email"')
    [warning] = mask_warnings(masks, {"data": {"email": ANN}, outer: {"email": "bob@shop.test"}})
    assert warning.text.startswith(f"value.{outer}.email has no rule")


def test_the_digits_of_a_fraction_repeat_no_id(read: Read) -> None:
    masks = read('[t]\nvalue.id = "digits"')
    assert mask_warnings(masks, {"id": 12345678, "score": 0.12345678}) == []


def test_a_parent_with_the_name_of_the_missing_field_is_a_doubt(read: Read) -> None:
    masks = read('[t]\nvalue.email.email = "email"')
    assert mask_warnings(masks, {"email": {"email": ANN}}, {"email": {"value": "bob@shop.test"}})


def test_a_field_named_key_is_not_taken_for_the_masked_key(read: Read) -> None:
    masks = read('[t]\nkey = "text"')
    masks.dry_run_on_record("t", Record(b'{"tags": [{"key": "env"}]}', key=b"ann"))
    assert masks.check_rules(["t"]) == []


def test_digits_for_an_email_address_are_a_doubt(read: Read) -> None:
    [warning] = mask_warnings(
        read('[t]\nvalue.id = "digits"'), {"id": "c-1"}, {"id": "ann85@private.org"}
    )
    assert "keeps the letters of email addresses" in warning.text


def test_a_rule_that_the_plan_could_not_check_stops_at_the_first_similar_field(read: Read) -> None:
    masks = read('[t]\nvalue.customer.mail = "email"')
    [warning] = mask_warnings(masks)
    assert not warning.is_mistake and "cannot be checked" in warning.text
    assert in_json(masks, {"id": 1}) == {"id": 1}
    for _ in range(2):
        with pytest.raises(UsageError) as caught:
            in_json(masks, ORDER)
        assert "the similar field value.customer.email" in caught.value.why


def test_the_plan_tells_of_a_record_that_stops_the_copy(read: Read) -> None:
    [warning] = mask_warnings(read('[t]\nvalue.id = "digits"'), ORDER, "no object", "nor this")
    assert "cannot be masked, so masking stops there" in warning.text


def test_a_line_of_csv_is_not_called_copied_and_the_hint_masks_it(read: Read) -> None:
    line = Record(b"1,Ann,female")
    masks = read('[t]\nvalue.Name = "name"')
    masks.dry_run_on_record("t", line)
    assert masks.check_rules(["t"])[0].hint.startswith('value = "text" in place of')
    with pytest.raises(UsageError):
        masked(masks, line)
    assert ("t", "copied unmasked") not in masks.result_notes(["t"])
    assert b"Ann" not in (masked(read('[t]\nvalue = "text"'), line).value or b"Ann")


@pytest.mark.parametrize("rules", ['value = "text"\n{} = "keep"', '{} = "keep"\nvalue = "text"'])
def test_a_rule_inside_another_one_gets_the_hint_to_quote_it(read: Read, rules: str) -> None:
    with pytest.raises(UsageError) as caught:
        read("[t]\n" + rules.format("value.Sex"))
    assert caught.value.hint.startswith('"value.Sex" in quotes')
    assert in_json(read("[t]\n" + rules.format('"value.Sex"')), {"Sex": "f"}) == {"Sex": "f"}


PERSON = """import "google/protobuf/timestamp.proto";
message Person {
  enum Type { MOBILE = 0; HOME = 1; }
  message Phone { string number = 1; Type type = 2; }
  string email = 1; repeated Phone phones = 2; google.protobuf.Timestamp seen = 3;
}
message Book { repeated Person people = 1; }"""


def person() -> tuple[Direct, Record]:
    registry = registry_with(proto(PERSON))
    schema, _ = registry.parse_with_references(registry.schema_by_id(1))
    phones = [{"number": "555-4321", "type": "HOME"}]
    value = {"email": ANN, "phones": phones, "seen": "2020-01-01T10:00:00Z"}
    return registry, Record(values.encode(schema, 1, value))


def test_each_field_that_the_schema_refuses_is_named_until_it_has_a_rule(read: Read) -> None:
    registry, original = person()
    rules = '[t]\nvalue = "text"'
    for name in ("value.phones.type", "value.seen"):
        masks = read(rules, registry)
        masks.dry_run_on_record("t", original)
        [warning] = masks.check_rules(["t"])
        assert warning.text.endswith(f'the result of value = "text" in {name}')
        rules += "\n" + warning.hint.partition(", or ")[0]
    assert ANN.encode() not in (masked(read(rules, registry), original).value or b"")


def test_the_result_names_no_field_of_an_unused_message(read: Read) -> None:
    registry, original = person()
    masks = read('[t]\nvalue.email = "email"', registry)
    masked(masks, original)
    assert list(masks.result_notes(["t"])) == []


def test_the_result_names_a_field_that_a_rule_has_masked_in_another_place(read: Read) -> None:
    masks = read('[t]\nvalue.name = "name"')
    in_json(masks, {"product": {"name": "Tea"}})
    in_json(masks, {"name": "Ann"})
    assert list(masks.result_notes(["t"])) == [
        ("t", 'value.name = "name" has also masked value.product.name')
    ]


@pytest.mark.parametrize("table", ["order", "Orders", "oders", "order.*", "ORD*", "shop.orders"])
def test_a_table_that_names_nothing_is_a_mistake_if_a_similar_topic_has_no_table(
    read: Read, table: str
) -> None:
    rules = f'["*"]\nkey = "text"\n["{table}"]\nvalue.id = "digits"\n'
    topics = ["logs", "orders"]
    [warning] = read(rules).unused_rule_table_warnings(topics, topics)
    assert warning.is_mistake and "the similar topic orders" in warning.text
    [warning] = read(f'{rules}[orders]\nvalue = "keep"').unused_rule_table_warnings(topics, topics)
    assert not warning.is_mistake


@pytest.mark.parametrize("table", ["oders*", "*.EU.*"])
def test_a_misspelled_pattern_is_a_mistake(read: Read, table: str) -> None:
    topics = ["logs", "orders.eu.created"]
    [warning] = read(f'["{table}"]\nkey = "text"').unused_rule_table_warnings(topics, topics)
    assert (warning.topic, warning.is_mistake) == ("orders.eu.created", True)


def test_a_table_of_another_run_and_a_topic_without_rules_are_only_doubts(read: Read) -> None:
    masks = read('[order]\nkey = "text"\n[logs]\nvalue = "keep"')
    [table] = masks.unused_rule_table_warnings(["logs", "order", "orders"], ["logs", "orders"])
    [topic] = masks.check_rules(["logs", "orders"])
    assert (table.text, table.is_mistake) == ("[order] matches no topic of the selection", False)
    assert (topic.topic, topic.is_mistake) == ("orders", False)
    assert masks.plan_lines()[1:] == [
        '  logs: value = "keep", so it is unmasked',
        "  orders: no rule, so it is unmasked",
    ]


# --- schemas


def avro(**fields: object) -> SchemaEntry:
    return SchemaEntry(json.dumps(record("Order", **fields)))


def proto(text: str) -> SchemaEntry:
    return SchemaEntry(f'syntax = "proto3"; {text}', SchemaType.PROTOBUF)


def json_schema(*names: str) -> SchemaEntry:
    person = {"properties": {name: {"type": "string"} for name in names}}
    root = {"properties": {"by": {"$ref": "#/definitions/p"}}, "definitions": {"p": person}}
    return SchemaEntry(json.dumps(root), SchemaType.JSON)


def registry_with(*versions: SchemaEntry, subject: str = "t-value") -> Direct:
    registry = Direct()
    registry.request("PUT", "/config", {"compatibility": "NONE"})
    for version in versions:
        registry.register(subject, version)
    return registry


ALIASED = record("Order", to="string", note="string")
ALIASED["fields"][0] |= {"name": "email", "aliases": ["to"]}

RENAMED = {
    "an alias": (
        avro(to="bytes", x="string"), SchemaEntry(json.dumps(ALIASED)), "value.email", "value.to"
    ),
    "no alias": (avro(to="string"), avro(email=["null", "string"]), "value.email", "value.to"),
    "the later version": (avro(email="string"), avro(to="string"), "value.email", "value.to"),
    "the object around it": (
        avro(user=record("P", to="string")), avro(by=record("P", email="string")),
        "value.by.email", "value.user.to",
    ),
    "moved": (
        avro(email="string"), avro(by=record("P", email="string")), "value.by.email", "value.email"
    ),
    "a number": (
        proto("message P { string to = 1; } message A { map<string, P> by = 1; }"),
        proto("message P { string email = 1; } message A { map<string, P> by = 1; }"),
        "value.by.*.email", "value.by.*.to",
    ),
    "a name that another field has taken": (
        proto("message A { string to = 1; A next = 3; }"),
        proto("message A { string email = 1; string to = 2; A next = 3; }"),
        "value.email", "value.to",
    ),
    "JSON Schema": (json_schema("to"), json_schema("email"), "value.by.email", "value.by.to"),
}  # fmt: skip


@pytest.mark.extended
@pytest.mark.parametrize(("entry", "other", "rule", "old"), RENAMED.values(), ids=RENAMED)
def test_a_renamed_field_is_a_mistake_until_both_names_have_a_rule(
    read: Read, entry: SchemaEntry, other: SchemaEntry, rule: str, old: str
) -> None:
    registry = registry_with(entry, other)
    rules = f'[t]\n"{rule}" = "email"\n'
    [warning] = [warning for warning in mask_warnings(read(rules, registry)) if warning.is_mistake]
    assert warning.text.startswith(f"{rule} of version ") and f" may be {old} in " in warning.text
    assert mask_warnings(read(f'{rules}"{old}" = "email"', registry)) == []


@pytest.mark.extended
@pytest.mark.parametrize(
    "versions",
    [
        (avro(id="long"), avro(id="long", email="string")),
        (avro(count="long"), avro(email="string")),
        (proto("message A { string note = 1; }"), proto("message A { string email = 2; }")),
    ],
)
def test_a_field_that_was_only_added_is_no_doubt(
    read: Read, versions: tuple[SchemaEntry, ...]
) -> None:
    assert mask_warnings(read('[t]\nvalue.email = "email"', registry_with(*versions))) == []


def mistaken_paths(masks: TopicMasker) -> list[str]:
    """Return the fields for which the plan demands a rule."""
    return [warning.hint.split()[0] for warning in mask_warnings(masks) if warning.is_mistake]


def customer(**fields: object) -> SchemaEntry:
    return avro(by=record("Customer", **fields), count="long")


@pytest.mark.parametrize(
    ("old", "new", "paths"),
    [
        (customer(to="string", id="int"), customer(email="string", id="int"), ["value.by.to"]),
        (customer(id="int"), customer(email="string", age="int"), []),
        (customer(email="string", mails="int"), customer(mails="int"), []),
    ],
    ids=["renamed", "added", "removed"],
)
def test_a_field_inside_an_object_needs_a_rule_under_its_other_name(
    read: Read, old: SchemaEntry, new: SchemaEntry, paths: list[str]
) -> None:
    rules = '[t]\nvalue = "keep"\n"value.by.email" = "email"\n'
    registry = registry_with(old, new)
    assert mistaken_paths(read(rules, registry)) == paths
    assert mistaken_paths(read(f'{rules}"value.by.to" = "email"', registry)) == []


def test_an_alias_shows_a_renamed_field_although_its_type_has_changed(read: Read) -> None:
    registry = registry_with(avro(to="bytes", note="string"), SchemaEntry(json.dumps(ALIASED)))
    assert mistaken_paths(read('[t]\nvalue.email = "email"', registry)) == ["value.to"]


def test_a_renamed_field_is_found_in_json_schema(read: Read) -> None:
    registry = registry_with(json_schema("to"), json_schema("email"))
    assert mistaken_paths(read('[t]\nvalue.by.email = "email"', registry)) == ["value.by.to"]


def test_the_schemas_of_both_keys_and_values_are_checked(read: Read) -> None:
    registry = registry_with(avro(email="string"))
    registry.register("t-key", avro(phone="string"))
    masks = read('[t]\nkey.phon = "digits"\nvalue.mail = "email"', registry)
    assert mistaken_paths(masks) == ["key.phone", "value.email"]


@pytest.mark.parametrize("order", [1, -1])
def test_a_field_that_is_renamed_in_two_steps_is_a_mistake(read: Read, order: int) -> None:
    steps = avro(email="string"), avro(email="string", email_to="string"), avro(email_to="string")
    warnings = mask_warnings(read('[t]\nvalue.email = "email"', registry_with(*steps[::order])))
    assert next(warning.hint for warning in warnings if warning.is_mistake).startswith(
        "value.email_to = "
    )


def test_the_schema_shows_a_mistake_in_a_topic_without_records(read: Read) -> None:
    [warning] = mask_warnings(
        read('[t]\nvalue.mail = "email"', registry_with(avro(email="string")))
    )
    assert warning.is_mistake and "value.email" in warning.text


@pytest.mark.parametrize("subject", ["t-value", "shop.Order"])
def test_a_field_that_is_renamed_during_the_copy_stops_it(read: Read, subject: str) -> None:
    registry = registry_with(avro(email="string"), subject=subject)
    masks = read('[t]\nvalue.email = "email"', registry)

    def copy(entry: SchemaEntry, value: object) -> Record:
        schema_id = registry.register(subject, entry)
        return masked(
            masks,
            Record(
                values.encode(
                    registry.parse_with_references(schema_id)[0], schema_id.id or 0, value
                )
            ),
        )

    assert not any(warning.is_mistake for warning in mask_warnings(masks))
    assert ANN.encode() not in (copy(avro(email="string"), {"email": ANN}).value or b"")
    with pytest.raises(UsageError) as caught:
        copy(avro(to="string"), {"to": ANN})
    assert f"may be value.to in version 2 of {subject}" in caught.value.why


def test_versions_that_the_user_may_not_read_are_a_doubt(read: Read) -> None:
    registry = registry_with(avro(email="string"))
    registry.refuses = "GET /subjects"
    [warning] = mask_warnings(read('[t]\nvalue.email = "email"', registry), {"email": ANN})
    assert "a renamed field would not be noticed" in warning.text


@pytest.mark.parametrize(
    "stored", [SchemaEntry("{"), proto("message A { Unknown to = 1; }")], ids=["syntax", "flaw"]
)
def test_a_version_whose_fields_cannot_be_read_is_a_doubt(
    read: Read, monkeypatch: pytest.MonkeyPatch, stored: SchemaEntry
) -> None:
    registry = registry_with(avro(email="string"))
    monkeypatch.setattr(registry, "version", lambda subject, number, deleted: stored)
    [warning] = mask_warnings(read('[t]\nvalue.email = "email"', registry), {"email": ANN})
    assert "a renamed field would not be noticed" in warning.text


def test_a_renamed_field_is_a_mistake_although_its_version_has_an_invalid_default(
    read: Read, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Other registries have accepted such schemas, and records still use them."""
    old = record("Order", to="string")
    old["fields"][0]["default"] = None
    stored = {1: SchemaEntry(json.dumps(old)), 2: avro(email="string")}
    registry = registry_with(avro(to="string"), stored[2])
    monkeypatch.setattr(registry, "version", lambda subject, number, deleted: stored[number])
    assert mistaken_paths(read('[t]\nvalue.email = "email"', registry)) == ["value.to"]


def test_only_the_outermost_fields_of_a_recursive_type_are_read(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Their number multiplies with each level, so a plan that read them all would not end."""
    monkeypatch.setattr(schema_versions, "FIELDS_MAX", 6)
    tree = avro(left=["null", "Order"], right=["null", "Order"])
    [version] = schema_versions.read_version_fields(registry_with(tree), "t-value", "value")
    children = {"left": None, "right": None}
    assert version.skeleton_value(("value",)) == {"left": children, "right": children}


def test_a_registry_that_fails_stops_the_plan(read: Read) -> None:
    def fail(request_line: str) -> str:
        raise RegistryError(50001, "the store has failed")

    registry = registry_with(avro(email="string"))
    registry.proxy = fail
    with pytest.raises(RegistryRefused):
        mask_warnings(read('[t]\nvalue.email = "email"', registry))


def test_the_subject_of_the_topic_is_checked_if_the_registry_names_no_other(read: Read) -> None:
    registry = registry_with(avro(to="string"), avro(email="string"))
    registry.proxy = lambda line: line.replace("/ids/1/subjects", "/ids/99/subjects")
    masks = read('[t]\nvalue.email = "email"', registry)
    with pytest.raises(UsageError) as caught:
        masked(masks, Record(b"\0\0\0\0\1\6ann"))
    assert "may be value.to" in caught.value.why


# --- the sample


@pytest.mark.parametrize(
    ("selection", "values_in_sample"),
    [
        (RecordSelection(), [b"0", b"1", b"8", b"9"]),
        (RecordSelection(last=5), [b"8", b"9"]),
        (RecordSelection(since_ms=0), [b"8", b"9"]),
    ],
)
def test_the_sample_has_the_newest_records_and_the_oldest_ones_if_they_are_copied(
    monkeypatch: pytest.MonkeyPatch, selection: RecordSelection, values_in_sample: list[bytes]
) -> None:
    monkeypatch.setattr(sampling, "RECORDS_MAX", 4)
    filled = Log()
    filled.write(Record(b"%d" % number, timestamp=1) for number in range(10))
    records = sampled_records([Log(), filled], TopicCopyTask("t", selection))
    assert sorted(sampled.value for sampled in records) == values_in_sample


def test_the_sample_of_an_empty_topic_is_empty() -> None:
    assert sampled_records([Log()], TopicCopyTask("t")) == []
