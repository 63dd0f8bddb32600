"""Digits in quotes are not taken for a date."""

from __future__ import annotations

import json

import pytest

from kcluster.registry.formats.avro_schema import AvroSchema
from kcluster.registry.formats.schema import InvalidValue


@pytest.mark.parametrize("name", ["timestamp-millis", "local-timestamp-micros"])
@pytest.mark.parametrize("digits", ["1790010112345", "17900101"])
def test_a_timestamp_of_digits_needs_no_quotes(name: str, digits: str) -> None:
    schema = AvroSchema(json.dumps({"type": "long", "logicalType": name}), {})
    with pytest.raises(InvalidValue, match="without quotes"):
        schema.encode(digits)
    assert schema.encode(int(digits)) == AvroSchema('"long"', {}).encode(int(digits))
    assert schema.decode(schema.encode("2026-01-01T12:00:00")).startswith("2026-01-01T12:")


@pytest.mark.parametrize("text", ["1790010112000+00:00", "17900101+00:00", "1790010112000-0500"])
def test_digits_with_a_time_zone_are_no_date(text: str) -> None:
    schema = AvroSchema(json.dumps({"type": "long", "logicalType": "timestamp-millis"}), {})
    with pytest.raises(InvalidValue, match="without quotes"):
        schema.encode(text)
    assert schema.encode("20260101T120000+00:00") == schema.encode("2026-01-01T12:00:00Z")
