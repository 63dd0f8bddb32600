"""Avro schemas. The expected texts and verdicts are those of Apache Avro 1.12.1 for Java."""

from __future__ import annotations

import io
import json
import re
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Any

import avro.io
import avro.schema
import pytest

from kcluster.registry.formats.avro_schema import AvroSchema
from kcluster.registry.formats.schema import InvalidSchema, InvalidValue, Schema, SchemaType, parse

ENUM = {"type": "enum", "name": "E", "symbols": ["A", "B"]}
FIXED = {"type": "fixed", "name": "F", "size": 2}
DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2}


def schema(tree: object, **references: Schema) -> Schema:
    return parse(SchemaType.AVRO, json.dumps(tree), references)


def record(*fields: object, name: str = "R", **more: object) -> dict[str, object]:
    return {"type": "record", "name": name, "fields": list(fields), **more}


def field(kind: object, name: str = "a", **more: object) -> dict[str, object]:
    return {"name": name, "type": kind, **more}


def array(items: object) -> dict[str, object]:
    return {"type": "array", "items": items}


def logical(kind: str, name: str) -> dict[str, object]:
    return {"type": kind, "logicalType": name}


def doubling(leaf: object, levels: int, **more: object) -> list[object]:
    """Records of which each has the one before it twice."""
    return [record(field(leaf, **more), name="T0")] + [
        record(field(f"T{n}", **more), field(f"T{n}", "b", **more), name=f"T{n + 1}")
        for n in range(levels)
    ]


# The text


def test_spellings_of_one_schema_have_one_text() -> None:
    """Redpanda's issues 4970, 7609 and 11912."""
    spelled = """{"fields": [{"type": {"type": "string"}, "name": "a"},  // a comment
        {"name": "b", "order": "ascending", "type": ["null", "x.R"]},
        {"name": "c", "type": {"size": 2, "name": "F", "namespace": "x", "type": "fixed"}}],
        "name": "x.R", "type": "record"}"""
    assert parse(SchemaType.AVRO, spelled, {}).text == (
        '{"type":"record","name":"R","namespace":"x","fields":[{"name":"a","type":"string"},'
        '{"name":"b","type":["null","R"]},'
        '{"name":"c","type":{"type":"fixed","name":"F","size":2}}]}'
    )


def test_attributes_numbers_and_escapes_are_written_as_java_writes_them() -> None:
    double_field = field("double", z=[1e10, 1e-5, 0.001, "\x1fé//\\u00ab"], default="NaN", doc="d")
    assert schema(record(double_field, aliases=["y.Q", "P"], z=1, namespace="x")).text == (
        '{"type":"record","name":"R","namespace":"x","fields":[{"name":"a","type":"double",'
        r'"doc":"d","default":"NaN","z":[1.0E10,1.0E-5,0.001,"\u001Fé//\\u00ab"]}],'
        '"z":1,"aliases":["y.Q","P"]}'
    )


def test_a_type_is_defined_once_and_at_its_first_use() -> None:
    expected = schema(record(field(ENUM), field("E", "b"))).text
    assert schema(record(field("E"), field(ENUM, "b"))).text == expected
    assert schema(record(field(ENUM), field(ENUM, "b"))).text == expected


def test_the_normalized_text_sorts_attributes_after_those_of_a_logical_type() -> None:
    parsed = schema({"z": {"b": 1, "a": 2}, "scale": 2, "a": 1} | DECIMAL)
    assert parsed.normalized() == (
        '{"type":"bytes","logicalType":"decimal","precision":5,"scale":2,"a":1,"z":{"a":2,"b":1}}'
    )


def test_a_referenced_type_that_is_written_out_is_the_same_schema() -> None:
    inner = record(field(ENUM), field(["null", "x.A"], "next"), name="x.A", doc="d")
    referring = schema(record(field("x.A"), field("x.A", "b")), a=schema(inner))
    whole = schema(record(field(inner), field("x.A", "b")))
    assert referring.equivalence_key() == whole.equivalence_key()
    assert referring.resolved_text() == whole.text != referring.text
    other = schema(json.loads(referring.text), a=schema(inner | {"doc": "other"}))
    assert other.equivalence_key() != whole.equivalence_key()


@pytest.mark.parametrize(
    ("first", "other", "is_same"),
    [
        (record(x=1, y={"a": 1, "b": 2}), record(y={"b": 2, "a": 1}, x=1), True),
        (record(field("int", x=1, y=2)), record(field("int", y=2, x=1)), True),
        (DECIMAL, dict(reversed(DECIMAL.items())), True),
        (record(aliases=["A", "B"]), record(aliases=["B", "A"]), True),
        (record(field("int", aliases=["b", "c"])), record(field("int", aliases=["c", "b"])), True),
        (record(), record(type="error"), True),
        (record(), record(doc=""), False),
        (record(), record(aliases=["A"]), False),
        (record(), record(namespace="x"), False),
        (record(x=1), record(x=True), False),
        (record(field("int")), record(field("int", doc="d")), False),
        (record(field("int")), record(field("int", aliases=["b"])), False),
        (record(field("int")), record(field("int", order="ignore")), False),
        (record(field("null")), record(field("null", default=None)), False),
        (record(field("double", default=1)), record(field("double", default=1.0)), False),
        (array(ENUM), array(ENUM | {"default": "A"}), False),
        (ENUM, ENUM | {"symbols": ["B", "A"]}, False),
        (FIXED, FIXED | {"size": 3}, False),
        (["null", "int"], ["int", "null"], False),
        ("string", {"type": "string", "avro.java.string": "String"}, False),
    ],
)
def test_schemas_are_the_same_as_for_confluent(first: object, other: object, is_same: bool) -> None:
    assert (schema(first).equivalence_key() == schema(other).equivalence_key()) == is_same


def test_a_chain_of_references_that_is_too_deep_to_write_out_has_an_identity() -> None:
    last = schema(record(name="T0"))
    for n in range(99):
        last = schema(record(field(array(f"T{n}")), name=f"T{n + 1}"), last=last)
    assert '"T0"' in last.equivalence_key()
    with pytest.raises(InvalidSchema, match="100 levels"):
        last.resolved_text()


def test_each_name_in_a_list_of_types_can_be_referred_to() -> None:
    types = schema([record(field("E"), field(["null", "A"], "b"), name="A"), ENUM, FIXED, "null"])
    assert types.type_names() == ["A", "E", "F"]
    outer = schema(record(field("A"), field("E", "b"), field("F", "c")), A=types, E=types, F=types)
    stored = schema(json.loads(outer.text), A=types, E=types, F=types)
    assert (stored.text, stored.equivalence_key()) == (outer.text, outer.equivalence_key())
    assert stored.decode(b"\0\0\2xy") == {"a": {"a": "A", "b": None}, "b": "B", "c": "xy"}
    assert (outer.type_names(), schema(array(ENUM)).type_names()) == (["R"], [])


def test_referenced_types_are_only_named() -> None:
    inner = schema(record(field(ENUM), name="x.A"))
    middle = schema(record(field("A"), name="x.B"), a=inner)
    outer = record(field("x.B"), field("x.A", "b"))
    assert AvroSchema.reference_names(json.dumps(outer)) == ["x.B", "x.A"]
    assert json.loads(schema(outer, b=middle).text) == outer
    assert schema(outer, b=middle).decode(b"\0\2") == {"a": {"a": {"a": "A"}}, "b": {"a": "B"}}


@pytest.mark.parametrize(
    ("tree", "reason"),
    [
        (record(field("int", default="x")), 'field R.a: the default, "x", is no value of int'),
        (record(field("int", default=2**31)), "is no value of int"),
        (record(field("int", default=True)), "is no value of int"),
        (record(field(["null", "int"], default="x")), "is no value of [null, int]"),
        (record(field(record(field("int"), name="S"), default={})), "no value of record S"),
        (record(field("int", "a-b")), '"a-b" is not a valid name'),
        (record(namespace="a..b"), '"" is not a valid name'),
        (record(name="x" * 1001), "more than 1,000 characters"),
        (record(field("int"), field("int")), "field R.a is defined twice"),
        (record(field("integer")), "define the type integer"),
        (record(field(ENUM), field(ENUM | {"symbols": []}, "b")), "two different definitions"),
        (record(field(record())), "defined again inside itself"),
        (record({"name": "a"}), 'field R.a: "type" is missing'),
        (record(doc="\ud800"), "surrogate"),
        (ENUM | {"default": "C"}, 'the default "C" is no symbol'),
        (FIXED | {"size": -1}, "is not a size"),
        (["int", logical("int", "date")], "has int twice"),
        ([["int"]], "cannot be a branch"),
        (None, "null is not a type"),
    ],
)
def test_an_invalid_schema_is_refused_with_the_reason(tree: object, reason: str) -> None:
    with pytest.raises(InvalidSchema, match=re.escape(reason)):
        schema(tree)


def test_a_stored_schema_with_an_invalid_default_can_be_read_and_corrected() -> None:
    text = json.dumps(record(field("string", default=None)))
    stored = parse(SchemaType.AVRO, text, {}, is_stored=True)
    assert stored.decode(b"\2x") == {"a": "x"}
    assert schema(record(field(["null", "string"], default=None))).why_cannot_read(stored) == []


@pytest.mark.extended
def test_deep_and_exponential_schemas_are_refused() -> None:
    with pytest.raises(InvalidSchema, match="100 levels"):
        parse(SchemaType.AVRO, '{"type":"array","items":' * 10_000 + '"int"' + "}" * 10_000, {})
    with pytest.raises(InvalidSchema, match="100 levels"):
        schema(doubling("int", 1000)[::-1])
    with pytest.raises(InvalidSchema, match="defaults of the schema expand"):
        schema(doubling(record(name="Empty"), 60, default={}))


# Compatibility


@pytest.mark.parametrize(
    ("reader", "writer", "is_backward", "is_forward"),
    [
        ("long", "int", True, False),
        ("double", "float", True, False),
        ("bytes", "string", True, True),
        (["null", "long"], "int", True, False),
        (["null", "int"], ["int", "null"], True, True),
        (array("long"), array("int"), True, False),
        (record(field(["null", "int"])), record(), False, True),
        (record(field("int", default=1)), record(), True, True),
        (record(field("int", "b", aliases=["a"])), record(field("int")), True, False),
        (record(namespace="x"), record(namespace="y"), True, True),
        ([record(name="S", aliases=["R"])], record(), True, False),
        (ENUM | {"symbols": ["A"]}, ENUM, False, True),
        (ENUM | {"symbols": ["A"], "default": "A"}, ENUM, True, True),
        (FIXED | {"size": 3}, FIXED, False, False),
        (DECIMAL | {"scale": 1}, DECIMAL, True, True),
        (record(field(["null", "R", "int"])), record(field(["null", "R"])), True, False),
    ],
)
def test_a_change_is_compatible_as_in_java(
    reader: object, writer: object, is_backward: bool, is_forward: bool
) -> None:
    assert (not schema(reader).why_cannot_read(schema(writer))) == is_backward
    assert (not schema(writer).why_cannot_read(schema(reader))) == is_forward


def test_each_reason_names_its_place_also_in_a_referenced_schema() -> None:
    """Redpanda's issue 29611."""
    order = record(field(["null", array("Item")], "items"), name="Order")
    old = schema(order, item=schema(record(field("long", "price"), name="Item")))
    new = schema(order, item=schema(record(field("int", "price"), field("int"), name="Item")))
    assert new.why_cannot_read(old) == [
        "Order.items[].price: the reader's int cannot read the writer's long"
        " (MISSING_UNION_BRANCH)",
        "Order.items[].a: the reader's field has no default, and the writer lacks it"
        " (MISSING_UNION_BRANCH)",
    ]


@pytest.mark.parametrize(
    ("reader", "writer", "name"),
    [
        (record(name="S"), record(), "NAME_MISMATCH"),
        (FIXED | {"size": 3}, FIXED, "FIXED_SIZE_MISMATCH"),
        (ENUM | {"symbols": ["A"]}, ENUM, "MISSING_ENUM_SYMBOLS"),
        (record(field(["null", "int"])), record(), "READER_FIELD_MISSING_DEFAULT_VALUE"),
        (record(field(ENUM)), record(), "READER_FIELD_MISSING_DEFAULT_VALUE"),
        (record(field(ENUM | {"default": "A"})), record(), "TYPE_MISMATCH"),
        (record(field(array("int"))), record(field(array("long"))), "TYPE_MISMATCH"),
        ("int", ["null", "int"], "TYPE_MISMATCH"),
        (["null", "int"], "string", "MISSING_UNION_BRANCH"),
        (["null", "int"], ["null", "string"], "MISSING_UNION_BRANCH"),
        (["null", record(field("int"))], record(), "MISSING_UNION_BRANCH"),
    ],
)
def test_a_reason_ends_with_avros_name_for_it(reader: object, writer: object, name: str) -> None:
    [reason] = schema(reader).why_cannot_read(schema(writer))
    assert reason.endswith(f" ({name})")


def test_shared_definitions_are_compared_once() -> None:
    narrow = schema(doubling("int", 60))
    wide = schema(doubling("long", 60))
    assert wide.why_cannot_read(narrow) == []
    assert len(narrow.why_cannot_read(wide)) == 100


def test_a_comparison_that_goes_too_deep_says_so() -> None:
    links = schema(record(name="T0")), schema(record(name="T0"))
    for n in range(120):
        tree = record(field(f"T{n}"), name=f"T{n + 1}")
        links = schema(tree, last=links[0]), schema(tree, last=links[1])
    assert "too complex" in links[0].why_cannot_read(links[1])[0]


# Values


@pytest.mark.parametrize(
    ("tree", "value", "in_python"),
    [
        ("long", -(2**63), -(2**63)),
        ("boolean", True, True),
        ("float", 0.1, 0.1),
        ("double", "NaN", float("nan")),
        ("double", "-Infinity", float("-inf")),
        ("string", "é😀", "é😀"),
        (array("bytes"), ["\0ÿ"], [b"\0\xff"]),
        (FIXED, "aÿ", b"a\xff"),
        ({"type": "map", "values": array(ENUM)}, {"k": ["B"], "": []}, {"k": ["B"], "": []}),
        (["null", "string", "int"], "x", "x"),
        (["null", "int", "long"], None, None),
        (["null", "int", "long"], {"long": 2**40}, 2**40),
        (["string", "bytes"], {"bytes": "x"}, b"x"),
        (["int", {"type": "map", "values": "int"}], {"int": 1}, {"int": 1}),
        (array(DECIMAL), ["-0.05"], [Decimal("-0.05")]),
        (DECIMAL | FIXED | {"size": 3}, "1.28", Decimal("1.28")),
        (logical("int", "date"), "1969-12-31", date(1969, 12, 31)),
        (logical("int", "time-millis"), "01:02:03.004", time(1, 2, 3, 4000)),
        (
            logical("long", "timestamp-micros"),
            "1969-12-31T23:59:58.000001Z",
            datetime(1969, 12, 31, 23, 59, 58, 1, UTC),
        ),
        (logical("long", "local-timestamp-nanos"), "1970-01-01T00:00:00.000000007", 7),
        (logical("long", "local-timestamp-millis"), 2**62, 2**62),
    ],
)
@pytest.mark.filterwarnings("ignore::avro.errors.IgnoredLogicalType")
def test_a_value_has_the_bytes_that_the_package_avro_writes(
    tree: object, value: object, in_python: Any
) -> None:
    expected = io.BytesIO()
    writer = avro.io.DatumWriter(avro.schema.parse(json.dumps(tree)))
    writer.write(in_python, avro.io.BinaryEncoder(expected))
    assert schema(tree).encode(value) == expected.getvalue()
    assert schema(tree).decode(expected.getvalue()) == value


@pytest.mark.parametrize(
    ("tree", "value", "decoded"),
    [
        (["null", "string"], {"string": "x"}, "x"),
        (["int", "long"], 2**40, {"long": 2**40}),
        (["int", "long"], {"long": 1}, {"long": 1}),
        ([record(field("int")), record(name="x.S")], {}, {"x.S": {}}),
        (["null", DECIMAL], 1.5, "1.50"),
        (record(field(DECIMAL, default="\x01")), {}, {"a": "0.01"}),
        (logical("int", "date"), 1, "1970-01-02"),
        (logical("long", "timestamp-millis"), "2024-01-01T01:00+01:00", "2024-01-01T00:00:00.000Z"),
        (
            FIXED | {"size": 16, "logicalType": "uuid"},
            "0" * 31 + "A",
            "00000000-0000-0000-0000-00000000000a",
        ),
    ],
)
def test_a_value_can_be_given_in_other_forms(tree: object, value: object, decoded: object) -> None:
    assert schema(tree).decode(schema(tree).encode(value)) == decoded


def test_an_array_can_have_blocks_with_sizes() -> None:
    assert schema(array("int")).decode(b"\x01\x02\x02\x02\x04\0") == [1, 2]


@pytest.mark.parametrize(
    ("tree", "value", "reason"),
    [
        (record(field(array("int"))), {"a": [1, "x"]}, 'R.a[1]: "x" is no value of int'),
        (record(field("int")), {}, "R.a: the field is missing"),
        (["null", record()], {"b": 1}, 'record R has no field "b"'),
        ("int", 2**31, "outside the range of int"),
        ("int", True, "true is no value of int"),
        ("float", 1e300, "is no value of float"),
        ("bytes", "€", "is no value of bytes"),
        (ENUM, "C", "which has A, B"),
        (FIXED, "abc", "the value has 3 bytes"),
        (DECIMAL, "1.234", "keeps 2 digits"),
        (DECIMAL, "1234", "the precision is 5"),
        (logical("int", "date"), "today", "is no date"),
    ],
)
def test_a_wrong_value_is_refused_with_its_place(tree: object, value: object, reason: str) -> None:
    with pytest.raises(InvalidValue, match=re.escape(reason)):
        schema(tree).encode(value)


@pytest.mark.parametrize(
    ("tree", "data", "reason"),
    [
        (array("null"), b"\xfe" + b"\xff" * 7 + b"\x7f", "too many parts"),
        (doubling("null", 60), b"\x78", "too many parts"),
        (record(field("R")), b"", "100 levels"),
        (record(field("bytes")), b"\xfe" + b"\xff" * 7 + b"\x7f", "ends too early"),
        ("string", b"\x01", "negative"),
        ("string", b"\x02\xff", "not UTF-8"),
        ("long", b"\xff" * 11, "more than 10 bytes"),
        (record(field(["null", "int"])), b"\x01", "R.a: the data has the branch number -1"),
        ("int", b"\0\0", "ends after 1 of 2 bytes"),
    ],
)
def test_hostile_bytes_are_refused(tree: object, data: bytes, reason: str) -> None:
    with pytest.raises(InvalidValue, match=re.escape(reason)):
        schema(tree).decode(data)


@pytest.mark.extended
def test_a_value_that_could_take_exponentially_many_branches_is_refused() -> None:
    union = ["R", record(field(["R", "S"]), name="S")]
    value: object = 1
    for _ in range(40):
        value = {"a": value}
    with pytest.raises(InvalidValue, match="too many parts"):
        schema(record(field(union))).encode(value)


MONEY = DECIMAL | {"precision": 20}


@pytest.mark.parametrize(
    ("kind", "number", "read"),
    [
        (MONEY, Decimal("98765432109876543.21"), "98765432109876543.21"),
        (["null", MONEY], Decimal("-1.5E+3"), "-1500.00"),
        ("double", Decimal("0.1"), 0.1),
        (["double", MONEY], Decimal("98765432109876543.21"), {"bytes": "98765432109876543.21"}),
        (["double", MONEY], Decimal("0.1"), {"double": 0.1}),
        (["double", "long"], 2**53 + 1, {"long": 2**53 + 1}),
        (["float", "double"], 0.123456789012, {"double": 0.123456789012}),
        (["float", "double"], Decimal("0." + "3" * 30), {"double": 1 / 3}),
    ],
)
def test_a_number_keeps_all_digits_that_its_type_can_hold(
    kind: object, number: object, read: object
) -> None:
    parsed = schema(record(field(kind)))
    assert parsed.decode(parsed.encode({"a": number})) == {"a": read}


@pytest.mark.parametrize(
    ("kind", "number", "reason"),
    [
        (MONEY, "1.0000000000000000001", "1.0000000000000000001 is no decimal: the type keeps 2"),
        (MONEY, "1E+999999999999", "more than 1,000 digits"),
        ("double", "1E+999", "1E+999 is no value of double"),
        ("long", "1.5", "1.5 is no value of long"),
    ],
)
def test_a_number_that_its_type_cannot_hold_is_refused(kind: Any, number: str, reason: str) -> None:
    with pytest.raises(InvalidValue, match=re.escape(reason)):
        schema(kind).encode(Decimal(number))


@pytest.mark.parametrize(
    ("kind", "value", "data"),
    [
        ("bytes", "", b""),
        ("bytes", "x" * 200, b"x" * 200),
        ("bytes", "\4ab", b"\4ab"),  # The first byte only looks like a length.
        (DECIMAL, "2.58", b"\1\2"),
        (["bytes"], "ab", b"\0\4ab"),
    ],
)
def test_a_schema_that_is_only_bytes_has_no_length(kind: object, value: str, data: bytes) -> None:
    assert schema(kind).encode(value) == data
    assert schema(kind).decode(data) == value
