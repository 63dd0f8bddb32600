from __future__ import annotations

import pytest

from kcluster.basics.wording import duration_text, pluralize, short_duration, state_phrase


@pytest.mark.parametrize(
    ("count", "noun", "text"),
    [
        (0, "record", "0 records"),
        (1, "partition", "1 partition"),
        (2, "batch", "2 batches"),
        (20_000, "record", "20,000 records"),
    ],
)
def test_only_one_of_a_thing_is_in_the_singular(count: int, noun: str, text: str) -> None:
    assert pluralize(count, noun) == text


def test_a_short_duration_has_only_its_largest_unit() -> None:
    texts = [short_duration(ms) for ms in (-5, 8_000, 60_000, 7_200_000, 10**9)]
    assert texts == ["0s", "8s", "1m", "2h", "11d"]


def test_a_precise_duration_is_in_milliseconds_below_a_minute() -> None:
    texts = [duration_text(ms, is_precise=True) for ms in (0.42, 10, 59_999, 60_000)]
    assert texts == ["0.4 ms", "10 ms", "59,999 ms", "1 min"]


def test_each_state_of_a_process_gets_its_own_verb() -> None:
    phrases = [state_phrase(state) for state in ("paused", "killed", "failed")]
    assert phrases == ["is paused", "was killed", "has failed"]
