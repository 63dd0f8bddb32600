"""`kafka-producer-perf-test` does these things, which the recorded cases cannot show."""

from __future__ import annotations

import re
import subprocess

import pytest

from tests.live.scripts.test_console import records_of
from tests.support.commands import kcluster

pytestmark = pytest.mark.live


def perf(cluster, topic: str, options: str) -> subprocess.CompletedProcess:
    address = ["--bootstrap-server", cluster.bootstrap, "--topic", topic]
    return kcluster("kafka-producer-perf-test", *address, *options.split())


def test_it_keeps_to_the_rate_and_its_figures_agree(cluster):
    topic = cluster.topic(num_partitions=3)
    result = perf(cluster, topic, "--num-records 501 --record-size 1024 --throughput 1000")
    assert "Python client" in result.stderr
    figures = re.findall(r"([\d.]+) (?:records|MB|ms)", result.stdout.splitlines()[-1])
    count, rate, megabytes, average, most, *percentiles = map(float, figures)
    records = records_of(cluster, topic)
    assert count == len({record.value for record in records}) == 501
    assert {record.partition for record in records} == {0, 1, 2}
    assert 0 < rate <= 1002
    assert megabytes == pytest.approx(rate / 1024, abs=0.01)
    assert 0 < average <= most == percentiles[-1]
    assert percentiles == sorted(percentiles)


def test_failed_records_are_not_counted_as_sent_and_are_reported(cluster, tmp_path):
    topic = cluster.topic(configs={"max.message.bytes": "200"})
    file = tmp_path / "payloads"
    file.write_text(f"small\n{'x' * 300}\n")
    result = perf(cluster, topic, f"--num-records 40 --payload-file {file} --throughput -1")
    written = len(records_of(cluster, topic))
    assert 0 < written < 40
    assert result.stdout.splitlines()[-1].startswith(f"{written} records sent, ")
    assert "MESSAGE_TOO_LARGE" in result.stderr
    assert result.stderr.endswith(f"error: {40 - written} of 40 records have failed\n")


@pytest.mark.parametrize("rate", ["0", "nan", "fast"])
def test_a_rate_that_would_never_end_is_refused(shared_cluster, rate):
    result = perf(shared_cluster, "refused", f"--num-records 2 --record-size 1 --throughput {rate}")
    assert (result.returncode, result.stdout) == (1, "")
    assert "--throughput cannot be" in result.stderr
