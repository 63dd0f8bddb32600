"""The sweep in `test_figures.py` notices a wrong figure, and one that it does not know."""

from __future__ import annotations

import itertools
import re

import pytest

from tests.support.advice.figures.phrases import PHRASES
from tests.support.advice.figures.reading import SUBJECTS, UNLISTED, Screen, find_disagreements
from tests.support.advice.figures.table import FIGURES
from tests.support.advice.figures.witness import Actions, Group, Measurement, Partition

DETAILS = """\
╭─ group new ─────────────────────────────────────────╮
│ lag        >=1.2k                                   │
│ MEMBER, PARTITION  COMMITTED  LOG END  LAG  READS/s │
│   three-0                800    2,000  1.2k       - │
│   three-1                  -    5,000     -       - │
╰─────────────────────────────────────────────────────╯
 q quit
"""
MEASUREMENT = Measurement(
    at_s=0,
    earlier=None,
    actions=Actions(started_s=()),
    ports={},
    processes={},
    logs={},
    writable=set(),
    received_bytes={},
    transaction_begun_s=(),
    partitions=dict.fromkeys(["three-0", "three-1"], Partition("1", ["1"], ["1"])),
    high_watermarks={"three-0": 2_000, "three-1": 5_000},
    groups={"new": Group("empty", 0, coordinator="1", protocol="", assignor="", assigned=[])},
    committed={"new": {"three-0": 800}},
)


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("", "", []),
        (">=1.2k", "1.2k", ["group, new, lag"]),
        (">=1.2k", ">=6.2k", ["group, new, partial_lag"]),
        ("2,000", "2,001", ["group, new, three-0, high_watermark"]),
        ("800", "-", ["group, new, three-0, committed"]),
        ("READS/s", "READS/s  AGE", [f"group, new, {UNLISTED}"]),
        (">=1.2k", ">=1.2k  17", [f"group, new, {UNLISTED}"]),
        (DETAILS, "", ["group, committed"]),
    ],
    ids=["right", "no mark", "lag", "off by one", "hidden", "new column", "new figure", "empty"],
)
def test_the_sweep_names_what_is_wrong(old: str, new: str, expected: list[str]) -> None:
    screen = Screen("group", DETAILS.replace(old, new))
    assert list(find_disagreements([screen], [MEASUREMENT], is_resting=False)) == expected


def test_the_phrases_and_the_table_have_the_same_figures() -> None:
    names = re.findall(r"{(\w+)}", " ".join(itertools.chain(*PHRASES.values())))
    assert set(names) - SUBJECTS.keys() == FIGURES.keys()
