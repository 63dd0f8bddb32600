"""Directories that released versions have written.

`format-1.tar.xz` is from commit fda6bd7. It has three brokers, which were all killed, and the topic
`plain` with 3 partitions and 3,000 records.
"""

from __future__ import annotations

import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from tests.support.live import killing
from tests.support.live.administration import alter
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

RELEASED = Path(__file__).parent
NAME = "ceo"
"""Of the cluster in the archive."""


@pytest.mark.extended
def test_a_directory_of_format_1_opens_and_every_replica_frees_its_disk(
    own_cluster: Callable[..., LiveCluster], live_home: Path
) -> None:
    with tarfile.open(RELEASED / "format-1.tar.xz") as archive:
        archive.extractall(live_home, filter="data")
    (live_home / "c").rename(live_home / NAME)
    often = {"log.retention.check.interval.ms": "200", "log.segment.delete.delay.ms": "0"}
    keeping = {"log.retention.ms": "-1"}  # The records are older than the default of 7 days.
    cluster = own_cluster(NAME, is_ephemeral=False, options=often | keeping)
    cluster.wait_healthy()
    directories = [path for path in cluster.directory.iterdir() if path.is_dir()]
    assert {path.stat().st_mode & 0o777 for path in directories} == {0o700}
    assert len(killing.read_all(cluster.bootstrap, "plain")) == 3000
    assert all(record_bytes(cluster))
    alter(AdminClient({"bootstrap.servers": cluster.bootstrap}), "plain", retention_ms="1")
    cluster.wait(lambda _: not any(record_bytes(cluster)), "no disk has records of the topic")


def record_bytes(cluster: LiveCluster) -> list[int]:
    """What each replica has on its disk."""
    directories = sorted(cluster.directory.glob("broker-*/plain-*"))
    assert len(directories) == 9
    return [sum(map(size, directory.glob("*.log*"))) for directory in directories]


def size(file: Path) -> int:
    """In bytes; 0 when it has been deleted meanwhile."""
    try:
        return file.stat().st_size
    except FileNotFoundError:
        return 0
