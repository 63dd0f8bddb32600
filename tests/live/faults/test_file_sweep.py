"""The sweep of `tests/sim/test_file_sweep.py` with real processes, which have more files.

It tries one file of each kind in each directory with each kind of damage, after a clean stop or
after a kill. `KCLUSTER_SWEEP_CASES='clean: delete .*lock'` chooses cases by their names instead.
"""

from __future__ import annotations

from functools import partial
from pathlib import Path
from posixpath import dirname

import confluent_kafka
import pytest

from kcluster.wire.records.batches import Record
from tests.support.file_sweep.cases import Case, choose_cases, list_cases
from tests.support.file_sweep.client import SweepFailure
from tests.support.file_sweep.cluster import STOPS
from tests.support.file_sweep.filling import fill
from tests.support.file_sweep.judging import Verdict, assert_all_passed, sweep
from tests.support.file_sweep.real import PATIENCE_S, RealCluster

pytestmark = [
    pytest.mark.live,
    pytest.mark.long,
    pytest.mark.timeout(3600),
    pytest.mark.expects_traceback("CorruptLogError: .*metadata"),
]


@pytest.fixture(scope="module")
def verdicts(live_home: Path, tmp_path_factory: pytest.TempPathFactory) -> list[Verdict]:
    def kind_of(case: Case) -> object:
        return dirname(case.path), case.kind_of_file, case.damage

    cluster = RealCluster(tmp_path_factory.mktemp("swept"))
    try:
        cases = [case for stop in STOPS for case in list_cases(fill(cluster, stop))]
        return sweep(cluster, choose_cases(cases, kind_of), partial(consume, cluster))
    finally:
        cluster.stop("kill")


def test_clients_get_what_they_got_before_whatever_happens_to_a_file(
    verdicts: list[Verdict],
) -> None:
    assert_all_passed(verdicts, replicas=3)


def test_the_files_beside_the_only_replica_of_a_log_do_not_change_what_clients_get(
    verdicts: list[Verdict],
) -> None:
    assert_all_passed(verdicts, replicas=1)


def consume(cluster: RealCluster, topic: str) -> list[Record]:
    """Read a topic to its end with confluent-kafka. The consumer joins no group."""
    consumer = confluent_kafka.Consumer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "isolation.level": "read_committed",
            "fetch.wait.max.ms": 10,
        }
    )
    records: list[Record] = []
    try:
        # Without the leader, librdkafka would wait for 500 ms before it requests the first offset.
        consumer.list_topics(topic, PATIENCE_S)
        consumer.assign(
            [confluent_kafka.TopicPartition(topic, 0, confluent_kafka.OFFSET_BEGINNING)]
        )
        while (message := consumer.poll(PATIENCE_S)) is not None and not message.error():
            _, timestamp = message.timestamp()
            records.append(
                Record(message.value(), message.key(), timestamp=timestamp, offset=message.offset())
            )
    finally:
        consumer.close()
    if message is None or message.error().code() != confluent_kafka.KafkaError._PARTITION_EOF:
        raise SweepFailure(f"confluent-kafka does not reach the end of {topic}")
    return records
