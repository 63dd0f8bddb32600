"""Which system calls the processes of a cluster make to sync their files."""

from __future__ import annotations

import sys

import pytest

from kcluster import Cluster
from kcluster.basics import interpreter
from tests.support.live import counted_syncs
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.live,
    pytest.mark.extended,
    pytest.mark.skipif(sys.platform != "linux", reason="macOS syncs with fcntl"),
]

PARTITIONS = 10
SYNCS_OF_A_NEW_REPLICA = 4
"""Its topic id, its leader epochs, its segment and its directory."""


@pytest.fixture
def syncs(live_home, tmp_path, monkeypatch):
    """The file that lists the syncs of each cluster that the test starts."""
    path = tmp_path / "syncs"
    path.touch()
    command = interpreter.python_command
    monkeypatch.setenv(counted_syncs.LIST, str(path))
    monkeypatch.setattr(
        interpreter, "python_command", lambda *words: command(counted_syncs.__name__, *words)
    )
    return path


def write_to_each_partition(topic):
    for partition in range(PARTITIONS):
        topic.send("record", partition=partition)


def test_no_event_loop_syncs_for_the_first_records_of_replicas(syncs, tmp_path):
    with Cluster(3, directory=tmp_path / "data") as cluster:
        topic = cluster.topic("orders", num_partitions=PARTITIONS, replication_factor=3)
        syncs.write_text("")
        write_to_each_partition(topic)
        expected = 3 * PARTITIONS * SYNCS_OF_A_NEW_REPLICA
        wait_until(lambda: len(syncs.read_text().split()) >= expected, "the syncs")
        assert set(syncs.read_text().split()) == {"thread"}


def test_an_ephemeral_cluster_makes_no_sync_and_keeps_flushed_records_in_a_power_loss(syncs):
    with Cluster(1) as cluster:
        config = {"flush.messages": "1"}
        topic = cluster.topic("orders", num_partitions=PARTITIONS, config=config)
        write_to_each_partition(topic)
        cluster.kill(1, power_loss=True)
        cluster.start(1)
        assert len(topic.records()) == PARTITIONS
    assert syncs.read_text() == ""
