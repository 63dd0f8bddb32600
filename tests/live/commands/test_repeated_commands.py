"""Commands that scripts repeat (--if-exists, --if-not-exists), and hints after a refusal."""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable

import pytest

from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster

pytestmark = pytest.mark.live


def code(line: str) -> int:
    return kcluster(*line.split(), "-c", "live").returncode


def test_what_exists_is_not_created_again(cluster: LiveCluster, topic: str) -> None:
    new = f"new{topic[-20:]}"
    for kind, create in (("topic", "create"), ("user", "add")):
        assert code(f"{kind} {create} {new} --if-not-exists") == 0
        assert code(f"{kind} {create} {new}") == 1
        assert code(f"{kind} {create} {new} --if-not-exists") == 0
        assert [code(f"{kind} rm {new} {flag}") for flag in ("--if-exists", "")] == [0, 4]
    assert code(f"topic create {new} -r 9 --if-not-exists") == 1


def test_a_snapshot_that_exists_is_kept(own_cluster: Callable[..., LiveCluster]) -> None:
    own_cluster("kept", brokers=1)

    def snapshot(line: str) -> str:
        result = kcluster("snapshot", *line.split(), "-c", "kept")
        assert result.returncode == 0, result.stderr
        return result.stdout

    snapshot("save a --if-not-exists")
    listing = snapshot("list")
    assert "snapshot rm" not in kcluster("snapshot", "save", "a", "-c", "kept").stderr
    snapshot("save a --if-not-exists")
    assert snapshot("list") == listing != ""
    snapshot("delete a --if-exists")
    assert snapshot("list") == ""


@pytest.mark.parametrize(
    "line",
    ["topic describe", "topic config", "topic alter -p 2", "topic alter -X retention.ms=1",
     "topic delete", "group delete", "user rm", "snapshot rm"],
)  # fmt: skip
def test_a_missing_name_is_skipped_only_if_that_is_asked(line: str, cluster: LiveCluster) -> None:
    assert [code(f"{line} missing {flag}") for flag in ("", "--if-exists")] == [4, 0]
    assert kcluster(*line.split(), "a", "--if-exists", "-c", "missing").returncode == 3


def test_other_names_and_errors_count_beside_a_missing_one(topic: str) -> None:
    assert code(f"topic alter {topic} -X nonsense=1 --if-exists") == 1
    assert code(f"group reset {topic} --topic {topic} --to start") == 0
    result = kcluster("group", "rm", "missing", topic, "--if-exists", "-o", "json", "-c", "live")
    assert json.loads(result.stdout)["deleted"] == [topic]
    assert code(f"topic delete missing {topic} --if-exists") == 0
    assert code(f"topic describe {topic}") == 4


def test_purge_skips_a_missing_cluster_and_confirms_no_other(cluster: LiveCluster) -> None:
    assert kcluster("purge", "-c", "missing", "--if-exists").returncode == 0
    assert code("purge --if-exists") == 1
    assert "--confirm live" not in kcluster("purge", "-c", "live", "--confirm", "other").stderr


@pytest.mark.extended
@pytest.mark.parametrize(
    ("line", "meant"),
    [
        ("topic create OLD", "topic describe OLD"),
        ("topic create NEW -r 5 -p 2 -X flush.ms=9000",
         "topic create NEW -p 2 -r 3 -X flush.ms=9000"),
        ("topic create NEW -p 0 -r 3", "topic create NEW -r 3"),
        ("topic create NEW -p 10001 -r 3", "topic create NEW -r 3"),
        ("topic create NEW/a", "topic create NEW-a"),
        ("topic create NEW -X retention=1d", "topic create NEW -X retention.ms=86400000"),
        ("topic create NEW -X retention=7", "topic create --help"),
        ("topic alter OLD -p 1", "topic describe OLD"),
        ("topic alter OLD -X segment.bytes=2M", "topic config OLD -X segment.bytes=2097152"),
        ("topic config OLD -X nonsense=1", "topic config OLD -o wide"),
        ("group config OLD -X share.session.timeout=50s",
         "group config OLD -X share.session.timeout.ms=50000"),
    ],
)  # fmt: skip
def test_the_hint_after_a_refusal_works(line: str, meant: str, topic: str) -> None:
    line, meant = (
        command.replace("OLD", topic).replace("NEW", f"{topic}2") for command in (line, meant)
    )
    hint = kcluster(*line.split(), "-c", "live").stderr.rpartition("try: kcluster ")[2]
    assert hint.strip().removesuffix(" -c live") == meant
    assert kcluster(*shlex.split(hint)).returncode == 0
    if meant.startswith("group config"):  # Other tests expect no group with configs.
        assert code(f"group config {topic} --delete share.session.timeout.ms") == 0
