"""Values of settings are parsed like in Java. The expected values are those of Kafka 4.3.1."""

from __future__ import annotations

import pytest

from kcluster.config import Kind
from kcluster.config.values import normalize_value


@pytest.mark.parametrize(
    ("kind", "text", "shown"),
    [
        (Kind.INT, " +1000 ", "1000"),
        (Kind.INT, "-0", "0"),
        (Kind.LONG, "9223372036854775807", "9223372036854775807"),
        (Kind.BOOLEAN, "True", "true"),
        (Kind.LIST, " compact , delete ", "compact,delete"),
        (Kind.LIST, "", ""),
        (Kind.DOUBLE, ".5", "0.5"),
        (Kind.DOUBLE, "1", "1.0"),
        (Kind.DOUBLE, "1e-5", "1.0E-5"),
        (Kind.DOUBLE, "0.25f", "0.25"),
        (Kind.DOUBLE, "12345678", "1.2345678E7"),
        (Kind.DOUBLE, "1.7976931348623157E308", "1.7976931348623157E308"),
        (Kind.DOUBLE, "NaN", "NaN"),
        (Kind.STRING, " a b\t", "a b"),
    ],
)
def test_a_value_is_shown_as_by_kafka(kind: Kind, text: str, shown: str) -> None:
    assert normalize_value(kind, text) == shown
    assert normalize_value(kind, shown) == shown


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        (Kind.INT, "1_000"),
        (Kind.INT, "2147483648"),
        (Kind.SHORT, "32768"),
        (Kind.LONG, "1.0"),
        (Kind.LONG, ""),
        (Kind.DOUBLE, "1_0"),
        (Kind.DOUBLE, "infinity"),
        (Kind.BOOLEAN, "yes"),
    ],
)
def test_a_value_that_java_cannot_parse_is_refused(kind: Kind, text: str) -> None:
    with pytest.raises(ValueError, match=r"Not a number|true or false"):
        normalize_value(kind, text)
