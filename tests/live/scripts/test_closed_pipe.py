"""A member of a group commits nothing more once the reader of its output has gone."""

from __future__ import annotations

import shlex
import signal
import subprocess

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client import Admin
from tests.live.scripts.test_console import PIPE, read_until, write
from tests.support import commands
from tests.support.waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.live

SCRIPT = "kafka-console-consumer --bootstrap-server {0} --topic {1} --group {1} --from-beginning"
OURS = "consume -b {0} {1} -g {1} --from start"


def words(line: str, cluster, topic: str) -> list[str]:
    return [*commands.program(), *line.format(cluster.bootstrap, topic).split()]


def committed(cluster, topic: str) -> int:
    with Admin(cluster.bootstrap) as admin:
        return admin.committed(topic)[TopicPartition(topic, 0)]


def first_line(line: str, cluster, topic: str) -> bytes:
    pipeline = f"{shlex.join(words(line, cluster, topic))} | head -1"
    return subprocess.check_output(["sh", "-c", pipeline], timeout=TIMEOUT_S)


@pytest.mark.parametrize(
    ("one", "to_end"),
    [(f"{SCRIPT} --max-messages 1", f"{SCRIPT} --timeout-ms 3000"), (f"{OURS} -n 1", f"{OURS} -e")],
    ids=["script", "consume"],
)
@pytest.mark.parametrize("count", [100, pytest.param(5000, marks=pytest.mark.extended)])
def test_head_moves_a_group_on_only_by_a_count(cluster, topic, one, to_end, count):
    write(cluster, topic, *(b"%0100d" % number for number in range(count)))
    assert int(first_line(one, cluster, topic)) == 0
    assert int(first_line(to_end, cluster, topic)) == 1
    assert committed(cluster, topic) == 1


def test_head_does_not_make_a_share_group_accept_unread_records(cluster, topic):
    write(cluster, topic, *(b"%d" % number for number in range(100)))
    line = "consume -b {0} {1} --share {1} --from start"
    assert int(first_line(line, cluster, topic)) == 0
    assert int(first_line(f"{line} -n 1", cluster, topic)) == 0


@pytest.mark.extended
def test_a_pipe_that_closes_while_the_script_waits_stops_its_commits(cluster, topic):
    write(cluster, topic, b"a")
    line = f"{SCRIPT} --timeout-ms 4000 --command-property auto.commit.interval.ms=3000"
    with subprocess.Popen(words(line, cluster, topic), stdout=PIPE) as process:
        read_until(process.stdout.fileno(), b"a\n")
        write(cluster, topic, b"b")
        read_until(process.stdout.fileno(), b"b\n")
        process.stdout.close()
        assert process.wait(TIMEOUT_S) == 0
    assert committed(cluster, topic) == 0


@pytest.mark.parametrize("line", [SCRIPT, OURS], ids=["script", "consume"])
def test_a_signal_commits_although_it_ends_the_reader_too(cluster, topic, line):
    write(cluster, topic, b"a")
    with subprocess.Popen(words(line, cluster, topic), stdout=PIPE) as process:
        try:
            read_until(process.stdout.fileno(), b"a\n")
            write(cluster, topic, b"b")
            read_until(process.stdout.fileno(), b"b\n")
            # The first position is committed, so only the end can commit the records.
            wait_until(lambda: committed(cluster, topic) >= 0)
            process.send_signal(signal.SIGTERM)
            process.stdout.close()
            assert process.wait(TIMEOUT_S) == 143
        finally:
            process.kill()
    assert committed(cluster, topic) == 2
