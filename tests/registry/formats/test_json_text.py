"""JSON that is read and written without changing a number or the order of keys."""

from __future__ import annotations

from decimal import Decimal

import pytest

from kcluster.registry.formats import json_text
from kcluster.registry.formats.schema import DEPTH_MAX


def test_a_text_without_spaces_is_written_as_it_was_read() -> None:
    text = r'{"b":[1.50,1E+400,-7,true,null,[]],"a\n":{"é":"\ud800\"😀"}}'
    assert json_text.serialize(json_text.parse(text)) == text
    assert json_text.serialize(json_text.parse(text), sort=True).startswith('{"a')


@pytest.mark.parametrize("value", [{1: 2}, {"a": 1, 2: 3}, [b""], Decimal("NaN"), float("inf")])
@pytest.mark.parametrize("sort", [False, True])
def test_a_value_that_json_cannot_hold_is_refused(value: object, sort: bool) -> None:
    with pytest.raises(ValueError, match="JSON"):
        json_text.serialize(value, sort=sort)


@pytest.mark.parametrize(("start", "end"), [(b"[", b"]"), (b'{"a":', b"}")])
def test_nesting_is_refused_beyond_its_bound(start: bytes, end: bytes) -> None:
    deepest = start * DEPTH_MAX + b"1" + end * DEPTH_MAX
    value = json_text.parse(deepest)
    assert json_text.serialize(value).encode() == deepest
    with pytest.raises(ValueError, match="levels deep"):
        json_text.parse(start + deepest + end)
    with pytest.raises(ValueError, match="levels deep"):
        json_text.serialize([value])
