"""What counts as growth: planted leaks are found, and the noise of a healthy cluster is not."""

from __future__ import annotations

import random

import pytest

from tests.programs.measure.soak.growth import ALLOWANCES, Sample, compare, table

ROUNDS = 30

HEALTHY = {
    "memory": 30.0,
    "descriptors": 40.0,
    "threads": 5.0,
    "files": 200.0,
    "disk": 12.0,
    "time": 4.0,
}


def samples(leaks: dict[str, float], rounds: int = ROUNDS) -> list[Sample]:
    """Return samples of a broker whose figures vary by 5 % and rise by `leaks` each round."""
    chance = random.Random(1)
    return [
        {
            "broker-1": {
                name: value * chance.uniform(0.95, 1.05) + number * leaks.get(name, 0)
                for name, value in HEALTHY.items()
            }
        }
        for number in range(rounds)
    ]


def grown(some: list[Sample]) -> list[tuple[str, str]]:
    return [(figure.place, figure.measure) for figure in compare(some) if figure.has_grown]


def test_noise_is_no_growth() -> None:
    assert grown(samples({})) == []


@pytest.mark.parametrize(
    ("measure", "a_round"),
    [
        ("memory", 0.5),
        ("descriptors", 1),
        ("threads", 0.2),
        ("files", 4),
        ("disk", 1),
        ("time", 0.2),
    ],
)
def test_a_leak_of_each_measure_is_found(measure: str, a_round: float) -> None:
    assert grown(samples({measure: a_round})) == [("broker-1", measure)]


def test_one_unusual_round_at_the_end_is_no_growth() -> None:
    some = samples({})
    some[-1]["broker-1"] = {name: value * 10 for name, value in HEALTHY.items()}
    assert grown(some) == []


def test_a_process_that_is_left_over_is_growth() -> None:
    some = samples({})
    for sample in some[ROUNDS // 2 :]:
        sample["compact-1"] = {"processes": 1}
    assert grown(some) == [("compact-1", "processes")]


def test_the_table_marks_what_has_grown() -> None:
    lines = table(compare(samples({"descriptors": 2}))).splitlines()
    assert len(lines) == 2
    assert lines[0].split()[:2] == ["memory", "MiB"]
    assert lines[1].count("!") == 1


def test_each_measure_has_an_allowance_above_nothing() -> None:
    assert all(allowance.fixed > 0 for allowance in ALLOWANCES.values())
