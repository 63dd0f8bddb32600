"""`kcluster segments` and `dump-segment` beside brokers that write."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.live.filling import write

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


def segments(*words: str) -> list[dict[str, Any]]:
    segment_rows: list[dict[str, Any]] = json.loads(
        ok("segments", *words, "-c", "live", "-o", "json")
    )["segments"]
    return segment_rows


def test_every_replica_has_its_segments_and_a_dump_shows_what_is_in_them(
    cluster: LiveCluster,
) -> None:
    topic = cluster.topic(configs={"segment.bytes": "1048576"})
    write(cluster.bootstrap, topic, 250)
    cluster.wait(
        lambda status: all(
            replica.log_end == 250
            for partition in status.partitions
            if partition.topic == topic
            for replica in partition.replicas
        ),
        "all replicas hold it",
    )
    segment_rows = segments(topic)
    for broker in (1, 2, 3):
        broker_segments = [segment for segment in segment_rows if segment["broker"] == broker]
        assert len(broker_segments) > 1
        assert sum(segment["records"] for segment in broker_segments) == 250
        assert [segment["is_active"] for segment in broker_segments] == [False] * (
            len(broker_segments) - 1
        ) + [True]
        assert broker_segments[-1]["last_offset"] == 249
        assert all(s["index_entries"] and s["time_index_entries"] for s in broker_segments[:-1])
    assert {segment["broker"] for segment in segments(f"{topic}-0", "--broker", "2")} == {2}
    assert {segment["broker"] for segment in segments("__cluster_metadata")} == {0}
    [sealed, *_] = segment_rows
    log = sealed["path"]
    files = json.loads(
        ok("dump-segment", log, log.replace(".log", ".index"), "--records", "-o", "json")
    )["files"]
    assert [file["damage"] for file in files] == [[], []]
    assert sum(len(batch["records"]) for batch in files[0]["entries"]) == sealed["records"]
    assert len(files[1]["entries"]) == sealed["index_entries"]


def test_what_is_not_there_is_exit_code_4(cluster: LiveCluster) -> None:
    cluster.topic()
    for words, message in (
        (["nobody"], "topics on disk"),
        (["--broker", "9"], "brokers are 1, 2, 3"),
    ):
        result = kcluster("segments", *words, "-c", "live")
        assert result.returncode == 4
        assert message in result.stderr.splitlines()[1]
        assert result.stderr.splitlines()[2].startswith("try: kcluster segments")
