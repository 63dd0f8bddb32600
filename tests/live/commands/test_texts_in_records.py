"""A text that `produce` gets as a value, key or header comes back from `consume` unchanged, even if
it looks like an option or a command."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kcluster.cli import main
from kcluster.cli.framework import parameters
from kcluster.cli.framework.other_tool_commands import OPTIONS, WORDS
from tests.support.cli.parsing import ROOT
from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.live, pytest.mark.timeout(300)]

SPECIAL_WORDS = ["--debug", "--help", "-h", "--version", "help", "--", "-", "", "-ojson"]
"""The words that have a meaning although no command declares them."""
OWN_OPTIONS = {
    flag
    for _, command in parameters.commands_in(ROOT)
    for param in command.params
    for flag in (*param.opts, *param.secondary_opts)
    if flag.startswith("-")
}
SPELLINGS = {word for key in (*OPTIONS, *WORDS) for word in key.split()}
NAMES = sorted({*SPECIAL_WORDS, *OWN_OPTIONS, *SPELLINGS})

ANY_TEXT = st.text(st.characters(codec="utf-8", exclude_characters="\0"))
TEXTS = st.one_of(
    st.sampled_from(SPECIAL_WORDS),
    st.sampled_from(NAMES),
    st.tuples(st.sampled_from(NAMES), ANY_TEXT).map("=".join),
    ANY_TEXT,
)

LINES = (
    "produce {topic} -k {key} -H {header} -- {value}",
    "send --key {key} --topic {topic} --header {header} -- {value}",
    "topic produce -t={topic} --key={key} -H{header} -- {value}",
    "produce --debug -qk {key} --header={header} -- {topic} {value}",
)


class RoundTrip:
    """Writes records with `produce`, and compares them with what `consume` prints."""

    def __init__(self, topic: str) -> None:
        self._topic = topic
        self._roots: dict[str, object] = {}
        self._written: list[tuple[str, str, str]] = []

    def write(self, line: str, *, key: str, value: str, header: str) -> None:
        header = f"{header.partition('=')[0] or 'name'}={header}"
        texts = {"topic": self._topic, "key": key, "value": value, "header": header}
        words = [word.format_map(texts) for word in line.split()]
        assert main.run(words, self._roots) == 0, words
        self._written.append((key, value, header))

    def check(self) -> None:
        result = kcluster("consume", self._topic, "--from", "start", "-e", "-o", "jsonl")
        records = [json.loads(line) for line in result.stdout.split("\n")[:-1]]
        assert self._written == [
            (record["key"], record["value"], *map("=".join, dict(record["headers"]).items()))
            for record in records
        ]


@pytest.fixture
def round_trip(
    cluster: LiveCluster, topic: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> RoundTrip:
    """Only kcluster.toml names the cluster, so a text must not keep that file from being read."""
    monkeypatch.chdir(tmp_path)
    Path("kcluster.toml").write_text('cluster = "live"')
    return RoundTrip(topic)


def test_any_text_comes_back_unchanged(round_trip: RoundTrip) -> None:
    @settings(max_examples=60)
    @given(line=st.sampled_from(LINES), key=TEXTS, value=TEXTS, header=TEXTS)
    def write(line: str, key: str, value: str, header: str) -> None:
        round_trip.write(line, key=key, value=value, header=header)

    write()
    round_trip.check()


@pytest.mark.extended
def test_each_option_and_spelling_comes_back_unchanged(round_trip: RoundTrip) -> None:
    for line in LINES[:2]:
        for name in NAMES:
            round_trip.write(line, key=name, value=name, header=name)
    round_trip.check()
