"""The verdicts of `kcluster verify` on compacted logs, and how its work grows with a cluster."""

from __future__ import annotations

import tracemalloc
from collections.abc import Iterable
from pathlib import Path

import pytest

from kcluster.core.log.partition_metadata import FILE_NAME, format_metadata
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.metadata.records import PartitionChanged, TopicCreated
from kcluster.files.checked_replica import CheckedReplica
from kcluster.files.verify import RECHECKS, Cluster, ReplicaStates, _compare_records, verify
from kcluster.model import TopicPartition
from kcluster.wire.records import Record, build_batch

TOPIC_ID = bytes(range(16))
LOG = f"{0:020}.log"


def write(folder: Path, broker: int, batches: Iterable[bytes], index: int = 0) -> CheckedReplica:
    tp, data_dir = TopicPartition("orders", index), folder / f"broker-{broker}"
    (data_dir / str(tp)).mkdir(parents=True)
    (data_dir / str(tp) / FILE_NAME).write_bytes(format_metadata(TOPIC_ID))
    (data_dir / str(tp) / LOG).write_bytes(b"".join(batches))
    return CheckedReplica(tp, broker, data_dir, data_dir.name, TOPIC_ID, True)


def batch(offset: int, key: bytes, value: bytes | None) -> bytes:
    return bytes(build_batch([Record(value, key, timestamp=1)], base_offset=offset, leader_epoch=0))


@pytest.mark.parametrize(("missing", "questions"), [(0, 1), (10, 1 + RECHECKS)])
def test_brokers_are_asked_once_and_again_only_when_something_seems_damaged(
    tmp_path: Path, missing: int, questions: int
) -> None:
    image = ClusterImage()
    image.replay(TopicCreated("orders", TOPIC_ID))
    for index in range(20):
        image.replay(PartitionChanged(TOPIC_ID, index, [1], [1], 1, 0, 0))
        if index >= missing:
            write(tmp_path, 1, [], index)
    asked = []

    def replica_states() -> ReplicaStates:
        asked.append(True)
        if len(asked) == 3:
            write(tmp_path, 1, [], 0)  # the broker was still creating this one
        return {}

    report = verify(Cluster("test", tmp_path, [1], image, replica_states))
    assert len(asked) == questions
    assert report.partitions == report.replicas == 20
    assert [each.partition for each in report.damage if each.topic] == list(range(1, missing))


WHOLE = [batch(0, b"a", b"1"), batch(1, b"b", b"1"), batch(2, b"b", None), batch(3, b"a", b"2")]
LACKS = "the last record of key {!r} is not that of broker 2"


@pytest.mark.parametrize(
    ("first", "expected"),
    [
        (WHOLE[1:], []),
        (WHOLE[2:], []),
        (WHOLE[3:], []),
        ([*WHOLE[:3], batch(3, b"a", b"3")], [("differs from broker 2", 3, LOG)]),
        ([batch(0, b"a", b"0"), *WHOLE[1:]], [("differs from broker 2", 0, LOG)]),
        (WHOLE[:3], [(LACKS.format(b"a"), 3, "orders-0")]),
        (WHOLE[1:2], [(LACKS.format(b"b"), 1, LOG)]),
    ],
)
def test_a_compacted_replica_may_lack_only_replaced_records_and_tombstones(
    tmp_path: Path, first: list[bytes], expected: list[tuple[str, int, str]]
) -> None:
    replicas = [write(tmp_path, id, log) for id, log in ((1, first), (2, WHOLE), (3, WHOLE))]
    folder = tmp_path / "broker-1" / "orders-0"
    name = f"{WHOLE.index(first[0]) if first[0] in WHOLE else 0:020}.log"
    (folder / LOG).rename(folder / name)
    assert _compare_records(replicas, 4) == len(first) + 8
    found = [(each.what, each.offset, Path(each.file).name) for each in replicas[0].found]
    assert found == [(what, at, name if file == LOG else file) for what, at, file in expected]
    assert replicas[1].found == replicas[2].found == []


def test_the_records_of_a_compacted_topic_are_not_kept_in_memory(tmp_path: Path) -> None:
    batches = [batch(offset, b"%d" % offset + bytes(50_000), b"v") for offset in range(200)]
    replicas = [write(tmp_path, broker, batches) for broker in (1, 2)]
    tracemalloc.start()
    try:
        assert _compare_records(replicas, 200) == 400
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert replicas[0].found == replicas[1].found == []
    assert peak_bytes < replicas[0].size / 2
