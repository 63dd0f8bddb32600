"""Positions in topics as users type them."""

from __future__ import annotations

import time
from datetime import datetime

import pytest

from kcluster.client.position_parser import parse_position
from kcluster.client_core.offset_spec import OffsetSpec, OffsetSpecType
from kcluster.errors import UsageError


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("start", OffsetSpec(OffsetSpecType.START)),
        ("Latest", OffsetSpec(OffsetSpecType.END)),
        ("1_200", OffsetSpec(OffsetSpecType.OFFSET, 1200)),
        ("-100", OffsetSpec(OffsetSpecType.LAST, 100)),
        ("@1700000000000", OffsetSpec(OffsetSpecType.TIME, 1_700_000_000_000)),
        ("@2026-01-31T12:00Z", OffsetSpec(OffsetSpecType.TIME, 1_769_860_800_000)),
    ],
)
def test_a_position_is_read(text: str, expected: OffsetSpec) -> None:
    assert parse_position(text) == expected


def test_a_time_without_a_date_is_one_of_today() -> None:
    today = datetime.now().astimezone().replace(hour=12, minute=4, second=31, microsecond=207_000)
    assert parse_position("@12:04:31.207").value == int(today.timestamp() * 1000)
    assert parse_position("@-5m").value == pytest.approx((time.time() - 300) * 1000, abs=5_000)


@pytest.mark.parametrize("text", ["soon", "@soon", "@25:00", "1.5", ""])
def test_other_texts_are_refused_with_examples(text: str) -> None:
    with pytest.raises(UsageError, match="is not a position"):
        parse_position(text)
