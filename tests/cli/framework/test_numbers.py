"""All commands accept numbers, sizes and durations with units."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics import quantities
from kcluster.cli import main
from kcluster.cli.framework import command_loader, numbers, parameters
from kcluster.client import position_parser
from kcluster.client_core.offset_spec import OffsetSpec, OffsetSpecType
from kcluster.errors import UsageError


@pytest.mark.parametrize(
    ("text", "count", "size"),
    [
        ("1000", 1000, 1000), ("1_000", 1000, 1000), ("1k", 1000, 1024), ("1K", 1000, 1024),
        ("1.5M", 1_500_000, 1_572_864), ("-2k", -2000, -2048), (" 7 ", 7, 7), ("0.5", 0.5, 0.5),
        ("2g", 2 * 10**9, 2 << 30), ("1e3", 1000, 1000), ("+5", 5, 5), (".5k", 500, 512),
    ],
)  # fmt: skip
def test_numbers_have_units(text: str, count: float, size: float) -> None:
    assert quantities.parse_number(text) == count
    assert quantities.parse_number(text, is_size=True) == size


def test_sizes_may_name_bytes() -> None:
    for text in ("64k", "64K", "64kb", "64 KiB", "65536", "65_536B"):
        assert quantities.parse_size(text, "--bytes", "64k") == 65536


@pytest.mark.parametrize("text", ["", "k", "1,000", "1x", "nan", "inf", "1k5", "0x10", "1__0", "٣"])
def test_other_text_is_not_a_number(text: str) -> None:
    with pytest.raises(ValueError, match="is not a number"):
        quantities.parse_number(text)
    with pytest.raises(UsageError, match="is not a size"):
        quantities.parse_size(text, "--bytes", "64k")


@pytest.mark.parametrize(
    ("text", "ms"),
    [
        ("500ms", 500), ("5s", 5000), ("0.5", 500), ("2m", 120_000), ("2 min", 120_000),
        ("1m30s", 90_000), ("1h 5m", 3_900_000), ("1.5h", 5_400_000), ("7d", 604_800_000),
        ("1_000ms", 1000), ("5S", 5000), ("5", 5000), ("0", 0),
        ("1w", 604_800_000), ("7 days", 604_800_000), ("1 Hour", 3_600_000),
    ],
)  # fmt: skip
def test_durations_have_units(text: str, ms: int) -> None:
    assert quantities.parse_duration_ms(text) == ms


@pytest.mark.parametrize("text", ["", "s", "-5s", "5x", "1m30", "5 5", "nan", "1e99s", "5s!"])
def test_other_text_is_not_a_duration(text: str) -> None:
    with pytest.raises(UsageError):
        quantities.parse_duration_ms(text)


@pytest.mark.parametrize(
    ("text", "place"),
    [
        ("10k", OffsetSpec(OffsetSpecType.OFFSET, 10_000)),
        ("-1k", OffsetSpec(OffsetSpecType.LAST, 1000)),
        ("-5", OffsetSpec(OffsetSpecType.LAST, 5)), ("0", OffsetSpec(OffsetSpecType.OFFSET, 0)),
        ("@5000", OffsetSpec(OffsetSpecType.TIME, 5000)),
    ],
)  # fmt: skip
def test_positions_accept_numbers_with_units(text: str, place: OffsetSpec) -> None:
    assert position_parser.parse_position(text) == place


def test_every_option_that_is_a_number_takes_units() -> None:
    """The options are taken from the Click commands, so new ones are tested as well."""
    option_count = 0

    def look(command: Any) -> None:
        nonlocal option_count
        for below in getattr(command, "commands", {}).values():
            look(below)
        for param in command.params:
            reader = parameters.parser_of(param)
            if reader.declaration.kind in (int, float):
                option_count += 1
                low = reader.declaration.low or 0
                high = reader.declaration.high or 10**9
                if low <= 1000 <= high and param.metavar not in (*numbers.SIZES, numbers.SECONDS):
                    assert reader.parse_value("1k") == 1000, param.name
                    assert reader.parse_value("1_000") == 1000, param.name

    look(command_loader.load_commands())
    assert option_count > 30


def test_a_wrong_number_is_explained(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["produce", "t", "x", "--rate", "1x"]) == 2
    assert "'1x' is not a number; numbers look like 1000, 1k or 1.5M" in capsys.readouterr().err
    assert main.run(["produce", "t", "x", "-p", "1.5"]) == 2
    assert "'1.5' is not a whole number" in capsys.readouterr().err
    assert main.run(["load", "--size", "1M"]) == 2
    assert "1048576 is not in the range 1<=x<=900000" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("top --refresh soon", "top --refresh 5s"),
        ("run --topic a:1 --topic b:x -- true", "run --topic a:1 --topic orders:6:3"),
    ],
)
def test_a_hint_replaces_the_wrong_value(
    line: str, hint: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.run(line.split()) == 2
    assert capsys.readouterr().err.splitlines()[-1].startswith(f"try: kcluster {hint}")
