"""Values of settings are parsed like in Java. The expected values are those of Kafka 4.3.1."""

from __future__ import annotations

import pytest

from kcluster.config import ConfigType
from kcluster.config.values import normalize_value


@pytest.mark.parametrize(
    ("kind", "text", "shown"),
    [
        (ConfigType.INT, " +1000 ", "1000"),
        (ConfigType.INT, "-0", "0"),
        (ConfigType.LONG, "9223372036854775807", "9223372036854775807"),
        (ConfigType.BOOLEAN, "True", "true"),
        (ConfigType.LIST, " compact , delete ", "compact,delete"),
        (ConfigType.LIST, "", ""),
        (ConfigType.DOUBLE, ".5", "0.5"),
        (ConfigType.DOUBLE, "1", "1.0"),
        (ConfigType.DOUBLE, "1e-5", "1.0E-5"),
        (ConfigType.DOUBLE, "0.25f", "0.25"),
        (ConfigType.DOUBLE, "12345678", "1.2345678E7"),
        (ConfigType.DOUBLE, "1.7976931348623157E308", "1.7976931348623157E308"),
        (ConfigType.DOUBLE, "NaN", "NaN"),
        (ConfigType.STRING, " a b\t", "a b"),
    ],
)
def test_a_value_is_shown_as_by_kafka(kind: ConfigType, text: str, shown: str) -> None:
    assert normalize_value(kind, text) == shown
    assert normalize_value(kind, shown) == shown


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        (ConfigType.INT, "1_000"),
        (ConfigType.INT, "2147483648"),
        (ConfigType.SHORT, "32768"),
        (ConfigType.LONG, "1.0"),
        (ConfigType.LONG, ""),
        (ConfigType.DOUBLE, "1_0"),
        (ConfigType.DOUBLE, "infinity"),
        (ConfigType.BOOLEAN, "yes"),
    ],
)
def test_a_value_that_java_cannot_parse_is_refused(kind: ConfigType, text: str) -> None:
    with pytest.raises(ValueError, match=r"Not a number|true or false"):
        normalize_value(kind, text)
