"""Numbers, sizes, rates and times are formatted correctly where units change."""

from __future__ import annotations

import pytest

from kcluster.tui.widgets import figures


@pytest.mark.parametrize(
    ("number", "expected"),
    [(None, "-"), (0, "0"), (999, "999"), (1_000, "1.0k"), (9_140, "9.1k"), (9_949, "9.9k"),
     (9_950, "10k"), (999_499, "999k"), (999_500, "1.0M"), (4_200_000, "4.2M"), (10**15, "1000T")],
)  # fmt: skip
def test_counts(number: int | None, expected: str) -> None:
    assert figures.short_count(number) == expected


@pytest.mark.parametrize(
    ("number", "expected"),
    [(None, "-"), (0, "0B"), (1_023, "1023B"), (1_024, "1.0K"), (52_224, "51K"), (82 << 20, "82M"),
     (1 << 40, "1.0T")],
)  # fmt: skip
def test_sizes(number: int | None, expected: str) -> None:
    assert figures.size(number) == expected


@pytest.mark.parametrize("number", [0, 999, 90_000, 1_400_000, 2.1e9])
def test_a_rate_is_spelled_like_a_size(number: float) -> None:
    assert figures.byte_rate(number) == f"{figures.size(number)}/s"


def test_times() -> None:
    assert figures.format_uptime(751_000) == "00:12:31"
    assert figures.format_uptime(90_061_000) == "1d 01:01:01"
    assert [figures.format_latency(ms) for ms in (None, 3.1, 17.6, 1_234.0)] == [
        "-",
        "3.1 ms",
        "18 ms",
        "1.2 s",
    ]
    assert figures.clock(1_700_049_871_207) == "12:04:31.207"
