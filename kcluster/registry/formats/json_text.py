"""Reads and writes JSON without changing a number or the order of keys."""

from __future__ import annotations

import functools
import json
from collections.abc import Callable
from decimal import Context, Decimal
from json.encoder import encode_basestring
from typing import Any, Final, NoReturn

from kcluster.registry.formats.schema import DEPTH_MAX

_TOO_DEEP: Final = f"it is nested more than {DEPTH_MAX} levels deep"
_encode_scalar: Final = json.JSONEncoder(allow_nan=False).encode
_reused_decoder: Final[Any] = functools.lru_cache(maxsize=8)(json.JSONDecoder)
"""`json.loads` would build a decoder for each text, which takes as long as parsing a short one."""


class ExactNumber(Decimal):
    """A Decimal that error messages print as `1.5`, and not as `Decimal('1.5')`."""

    __slots__ = ()
    __repr__ = Decimal.__str__


def parse(text: str | bytes, parse_float: Callable[[str], object] = ExactNumber) -> Any:
    """Parse JSON that is nested at most DEPTH_MAX levels deep. `parse_float` converts the numbers
    that have a fraction or an exponent. Raises ValueError."""
    try:
        value = json.loads(
            text,
            cls=_reused_decoder,
            parse_float=parse_float,
            parse_constant=_reject_nan_or_infinity,
        )
    except RecursionError:
        raise ValueError(_TOO_DEEP) from None
    except ArithmeticError:
        raise ValueError("the exponent of a number is too large") from None
    brackets: Any = "[{" if isinstance(text, str) else b"[{"
    if sum(map(text.count, brackets)) <= DEPTH_MAX:  # Each level needs an opening bracket.
        return value
    level = [value]
    for _ in range(DEPTH_MAX + 1):
        next_level: list[Any] = []
        for outer in level:
            if isinstance(outer, dict):
                next_level.extend(outer.values())
            elif isinstance(outer, list):
                next_level.extend(outer)
        level = next_level
        if not level:
            return value
    raise ValueError(_TOO_DEEP)


def float_if_exact(text: str) -> float | Decimal:
    """Parse a number as a float, or as a Decimal if a float would change it."""
    number = float(text)
    exact = Decimal(text)
    return number if Decimal(repr(number)) == exact else exact


def serialize(value: object, *, sort: bool = False) -> str:
    """Serialize a value as JSON without spaces. Raises ValueError."""
    # UTF-8 has no bytes for half of a surrogate pair, so such a character stays an escape.
    return _serialize(value, sort, 0).encode(errors="backslashreplace").decode()


def _serialize(value: object, sort: bool, depth: int) -> str:
    if depth > DEPTH_MAX:
        raise ValueError(_TOO_DEEP)
    if isinstance(value, str):
        return encode_basestring(value)
    if type(value) is int or (isinstance(value, Decimal) and value.is_finite()):
        return str(value)
    if isinstance(value, dict):
        members = []
        try:
            for key in sorted(value) if sort else value:
                members.append(
                    f"{encode_basestring(key)}:{_serialize(value[key], sort, depth + 1)}"
                )
        except TypeError:  # A key is not a string.
            raise ValueError(f"JSON cannot hold this {type(value).__name__}") from None
        return "{" + ",".join(members) + "}"
    if isinstance(value, (list, tuple)):
        items = []
        for item in value:  # A comprehension would make each call allocate cells for its variables.
            items.append(_serialize(item, sort, depth + 1))
        return "[" + ",".join(items) + "]"
    if value is None:
        return "null"
    if isinstance(value, int | float):
        return _encode_scalar(value)
    raise ValueError(f"JSON cannot hold this {type(value).__name__}")


def is_multiple(number: int | Decimal, divisor: int | Decimal) -> bool:
    """Return whether `number` is an exact multiple of `divisor`.

    Return False if the quotient has more than 1,000 digits, which takes too long to compute."""
    return Context(prec=1000, traps=[]).remainder(number, divisor) == 0


def _reject_nan_or_infinity(word: str) -> NoReturn:
    raise ValueError(f"{word} is not a number of JSON")
