"""Divides similar seeds and cases between the quick suite and a slower one."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest


def quick_first[T](values: Iterable[T], quick: int, others: str = "long") -> list[Any]:
    """Return values for `parametrize`. Those after the first `quick` go into the suite `others`."""
    mark = getattr(pytest.mark, others)
    return [
        value if number < quick else pytest.param(value, marks=mark)
        for number, value in enumerate(values)
    ]
