"""Tests that each job gets its result, although workers and brokers die.

pip install pytest git+ADDRESS    # the address of this repository
pytest examples/workers
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from kcluster import Cluster
from kcluster.client import Admin

WORKER = Path(__file__).with_name("worker.py")

SETTINGS = {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": "2"}


def start(kcluster: Cluster) -> subprocess.Popen[bytes]:
    environment = os.environ | {"KAFKA_BOOTSTRAP_SERVERS": kcluster.bootstrap}
    return subprocess.Popen([sys.executable, WORKER], env=environment)


def results(kcluster: Cluster, count: int) -> set[bytes | None]:
    """The first `count` different results."""
    found: set[bytes | None] = set()
    with kcluster.consumer("results") as consumer:
        while len(found) < count:
            found |= {result.value for result in consumer.poll()}
    return found


def test_each_job_gets_its_result_although_workers_die(kcluster: Cluster) -> None:
    jobs = kcluster.topic("jobs", num_partitions=1)
    kcluster.topic("results")
    with Admin(kcluster.bootstrap) as admin:
        admin.alter_configs("workers", SETTINGS, kind="group")
    for job in ("crash", "2", "no number", "3"):
        jobs.send(job)
    workers = []
    try:
        for _ in range(2):  # each delivery of the first job ends a worker
            workers.append(start(kcluster))
            assert workers[-1].wait() == 1
        workers += [start(kcluster), start(kcluster)]
        assert results(kcluster, 2) == {b"2 squared is 4", b"3 squared is 9"}
        kcluster.kill(leader_of="jobs-0")
        jobs.send("4")
        assert b"4 squared is 16" in results(kcluster, 3)
        assert [worker.poll() for worker in workers] == [1, 1, None, None]
    finally:
        for worker in workers:
            worker.kill()
            worker.wait()
