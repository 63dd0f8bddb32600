"""The encoding of records with a schema, and its cache."""

from __future__ import annotations

import pytest

from kcluster.errors import InvalidInput
from kcluster.registry.formats.schema import SchemaType, parse
from kcluster.registry.record_serde import CachingEncoder
from kcluster.text_formats.jsonl import InputRecord


def encode(
    value: bytes, *, id: int = 1, text: str = '{"$ref": "a.json"}', referenced: str = "true"
) -> bytes | None:
    references = {"a.json": parse(SchemaType.JSON, referenced, {})}
    encoder = CachingEncoder(parse(SchemaType.JSON, text, references), id, "value", "t-value")
    return encoder.encode_record(InputRecord(7, value)).value


def test_another_encoder_for_the_same_schema_returns_the_earlier_result() -> None:
    assert encode(b"[1]") is encode(b"[1]")


def test_another_value_or_schema_id_is_encoded_again() -> None:
    assert encode(b"[1]") == b"\0\0\0\0\1[1]"
    assert encode(b"[2]") == b"\0\0\0\0\1[2]"
    assert encode(b"[1]", id=2) == b"\0\0\0\0\2[1]"


def test_a_changed_schema_or_reference_with_the_same_id_validates_again() -> None:
    encode(b"[1]")
    with pytest.raises(InvalidInput, match="line 7 does not fit"):
        encode(b"[1]", text="false")
    with pytest.raises(InvalidInput, match="line 7 does not fit"):
        encode(b"[1]", referenced="false")


@pytest.mark.parametrize(
    "text",
    [
        '{"type": "string"}',
        '{"enum": ["301", "302"]}',
        '{"oneOf": [{"type": "null"}, {"type": "string"}]}',
        '{"anyOf": [false, {"type": "string", "not": {"pattern": "^test"}}]}',
        '{"oneOf": [{"pattern": "^[0-9]+$"}, {"pattern": "^[A-Z]+$"}]}',
    ],
)
def test_a_number_is_a_string_if_the_schema_allows_no_numbers(text: str) -> None:
    assert encode(b"301", text=text) == b'\0\0\0\0\1"301"'


@pytest.mark.parametrize(
    "text",
    [
        '{"maximum": 300}',
        '{"type": ["string", "integer"], "multipleOf": 2}',
        '{"anyOf": [{"type": "string"}, {"type": "integer", "maximum": 300}]}',
    ],
)
def test_a_number_that_violates_a_constraint_does_not_become_a_string(text: str) -> None:
    with pytest.raises(InvalidInput, match="line 7 does not fit"):
        encode(b"301", text=text)
