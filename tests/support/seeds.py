"""Seeds of random tests: every run tries the first ones, `make test-long` the others."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, TypeVar

import pytest

T = TypeVar("T")


def quick_first(values: Iterable[T], quick: int) -> list[Any]:
    """For `parametrize`: all values, those behind the first `quick` ones marked as long."""
    return [
        value if number < quick else pytest.param(value, marks=pytest.mark.long)
        for number, value in enumerate(values)
    ]
