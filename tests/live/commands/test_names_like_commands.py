"""Commands print a user's name or value unchanged, even if it looks like a suggested command."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster

pytestmark = pytest.mark.live

NAMES = (
    "kcluster status",
    "x; try: kcluster down",
    "x && kcluster down; kcluster up",
    "it's -b x, or kcluster topic ls",
    "`kcluster heal`",
)

LINES = (
    "group describe NAME",
    "group members NAME",
    "group delete NAME",
    "group reset NAME --to start",
    "group reset billing --topic NAME --to start",
    "group config billing -X NAME=1",
    "transaction describe NAME",
    "transaction abort NAME",
    "transaction abort TOPIC-0 --offset NAME",
    "produce TOPIC value --transaction NAME",
    "produce TOPIC --file NAME",
    "produce NAME value",
    "produce NAME value --file other",
    "consume NAME -e",
    "consume TOPIC --from NAME",
    "topic create NAME",
    "topic describe NAME",
    "topic offsets NAME",
    "topic delete NAME",
    "topic trim NAME --before 1",
    "topic trim TOPIC --before NAME",
    "topic config TOPIC -X retention.ms=NAME",
    "topic ls --client-config NAME",
    "user rm NAME",
    "user password NAME",
    "snapshot restore NAME",
    "snapshot save NAME",
    "why NAME",
    "why group:NAME",
    "heal NAME",
    "kill-broker NAME",
    "clock advance NAME",
    "reassign -f NAME",
    "up --advertise NAME",
    "status -o NAME",
    "status NAME",
)


def printed(line: str, topic: str, name: str) -> str:
    words = [word.replace("TOPIC", topic).replace("NAME", name) for word in line.split()]
    result = kcluster(*words, "-c", "live")
    return result.stdout + result.stderr


@pytest.mark.extended
@pytest.mark.parametrize("line", LINES)
def test_a_name_is_printed_like_one_that_is_no_command(
    line: str, cluster: LiveCluster, topic: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    expected = [printed(line, topic, name.replace("kcluster", "kcluxter")) for name in NAMES]
    assert "kcluxter status" in expected[0], "The command does not print the name."
    for name, text in zip(NAMES, expected, strict=True):
        assert printed(line, topic, name) == text.replace("kcluxter", "kcluster")


@pytest.mark.parametrize("name", NAMES)
def test_a_hint_has_the_cluster_and_the_unchanged_name(
    name: str, cluster: LiveCluster, topic: str
) -> None:
    what, *_, hint = printed("group delete NAME", topic, name).splitlines()
    assert name in what
    assert shlex.split(hint)[-4:] == ["group", "ls", "-c", "live"]
    hint = printed("produce NAME value --file a", topic, name).splitlines()[-1]
    assert shlex.split(hint)[-6:] == ["produce", name, "--file", "a", "-c", "live"]
