"""`produce -i jsonl` gives a topic that it has created the partitions that the records name."""

from __future__ import annotations

import json
import signal
import subprocess
from pathlib import Path

import pytest

from kcluster.cli import main
from kcluster.client import Admin, Consumer, Producer
from kcluster.client_core.pending_requests import Timeouts
from tests.support.commands import kcluster, program
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

KEY_WARNING = "one key can be in two partitions"
KEYED = [{"key": f"user-{number}", "value": "tea"} for number in range(20)]


def in_partition(index: int) -> dict[str, object]:
    return {"key": "export", "value": "tea", "partition": index}


def write_lines(folder: Path, records: list[dict]) -> str:
    file = folder / "export.jsonl"
    file.write_text("".join(f"{json.dumps(record)}\n" for record in records))
    return str(file)


def produce(topic: str, file: str, *words: str) -> str:
    """Return the standard error of a command that must succeed."""
    result = kcluster("produce", topic, "-c", "live", "-i", "jsonl", "--file", file, *words)
    assert result.returncode == 0, result.stderr
    return " ".join(result.stderr.split())


def stored(cluster: LiveCluster, topic: str) -> list[tuple[bytes, int]]:
    with Consumer(cluster.bootstrap, topic) as consumer:
        return [(record.key, record.partition) for record in consumer.read_to_end()]


def test_a_block_adds_its_partitions_in_one_request(
    cluster: LiveCluster, topic: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    counts = []
    add_partitions = Admin.add_partitions

    def spy(admin: Admin, name: str, count: int) -> None:
        counts.append(count)
        add_partitions(admin, name, count)

    monkeypatch.setattr(Admin, "add_partitions", spy)
    file = write_lines(tmp_path, [in_partition(index) for index in range(12)])
    words = ["produce", f"{topic}-new", "-b", cluster.bootstrap, "-i", "jsonl", "--file", file]
    assert main.run(words) == 0
    assert counts == [12]
    assert sorted(index for _, index in stored(cluster, f"{topic}-new")) == list(range(12))


def test_the_keys_of_a_block_are_hashed_over_the_partitions_that_it_adds(
    cluster: LiveCluster, topic: str, tmp_path: Path
) -> None:
    file = write_lines(tmp_path, [*KEYED, in_partition(7), *KEYED])
    assert KEY_WARNING not in produce(f"{topic}-new", file)
    produce(f"{topic}-new", file)
    assert len(set(stored(cluster, f"{topic}-new"))) == len(KEYED) + 1


@pytest.mark.parametrize(
    ("first", "options", "warnings"),
    [
        (KEYED[0], [], 1),
        ({"key": None, "value": "tea"}, ["-k", "user"], 1),
        (KEYED[0], ["-p", "0"], 0),
        (in_partition(0), [], 0),
    ],
)
def test_partitions_that_are_added_after_hashed_keys_get_one_warning(
    cluster: LiveCluster, topic: str, tmp_path: Path, first: dict, options: list[str], warnings: int
) -> None:
    file = write_lines(tmp_path, [first, in_partition(5), in_partition(7)])
    # At this rate, each record is a block.
    stderr = produce(f"{topic}-new", file, "--rate", "1000", *options)
    assert stderr.count(KEY_WARNING) == warnings
    assert len(stored(cluster, f"{topic}-new")) == 3


@pytest.mark.extended
def test_ctrl_c_reports_the_records_that_wait_for_their_partitions(
    cluster: LiveCluster, topic: str, tmp_path: Path
) -> None:
    delay = ["fault", "request", "--api", "CreatePartitions", "--delay", "5s", "-c", "live"]
    assert kcluster(*delay).returncode == 0
    file = write_lines(tmp_path, [in_partition(7)])
    words = ["produce", f"{topic}-new", "-c", "live", "-i", "jsonl", "--file", file]
    try:
        with subprocess.Popen([*program(), *words], stderr=subprocess.PIPE, text=True) as process:
            assert "was created" in process.stderr.readline()
            process.send_signal(signal.SIGINT)
            assert "1 not acknowledged" in process.stderr.read()
        assert process.returncode == 130
    finally:
        cluster.heal()


def test_a_producer_can_wait_for_a_topic_that_it_has_dropped_as_idle(
    cluster: LiveCluster, topic: str
) -> None:
    with Producer(cluster.bootstrap, timeouts=Timeouts(metadata_ms=50)) as producer:
        producer.wait(producer.send(topic, b"tea"))
        while producer._partition_count(topic):
            producer.poll(50)
        assert producer._writable_partitions(topic, 3000)


def test_a_block_may_mix_named_partitions_with_records_without_a_key(
    cluster: LiveCluster, topic: str, tmp_path: Path
) -> None:
    file = write_lines(tmp_path, [{"key": None, "value": "tea"}, in_partition(2)])
    produce(f"{topic}-new", file)
    assert len(stored(cluster, f"{topic}-new")) == 2
