"""The console producer and consumer do these things, which the recorded cases cannot show."""

from __future__ import annotations

import os
import pty
import select
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client import Admin, Consumer, Producer
from tests.support import commands
from tests.support.waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.live

PIPE = subprocess.PIPE


def command(script: str, bootstrap: str, options: str) -> list[str]:
    name = f"kafka-console-{script}"
    return [*commands.program(), name, "--bootstrap-server", bootstrap, *options.split()]


def run(script: str, bootstrap: str, options: str, stdin: str = "") -> subprocess.CompletedProcess:
    words = command(script, bootstrap, options)
    return subprocess.run(
        words, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )


@contextmanager
def started(script: str, bootstrap: str, options: str, **streams) -> Iterator[subprocess.Popen]:
    with subprocess.Popen(command(script, bootstrap, options), stderr=PIPE, **streams) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.fixture
def terminal() -> Iterator[tuple[int, int]]:
    """The side of the user, and the side of the program."""
    descriptors = pty.openpty()
    yield descriptors
    for descriptor in descriptors:
        os.close(descriptor)


def read_until(descriptor: int, end: bytes) -> bytes:
    content = b""
    while not content.endswith(end):
        assert select.select([descriptor], [], [], TIMEOUT_S)[0], content
        byte = os.read(descriptor, 1)
        assert byte, content
        content += byte
    return content


def write(cluster, topic: str, *values: bytes) -> None:
    with Producer(cluster.bootstrap) as producer:
        for value in values:
            producer.send(topic, value)


def records_of(cluster, topic: str) -> list:
    with Consumer(cluster.bootstrap, topic) as consumer:
        return list(consumer.read_to_end())


def test_a_terminal_has_a_prompt_and_each_line_is_written_at_once(cluster, terminal):
    topic = cluster.topic(num_partitions=3)
    user, side = terminal
    options = f"--topic {topic}"
    with started("producer", cluster.bootstrap, options, stdin=side, stdout=side) as process:
        assert read_until(user, b">") == b">"
        for count in range(1, 4):
            os.write(user, b"line\n")
            read_until(user, b">")
            wait_until(lambda count=count: len(records_of(cluster, topic)) == count)
        os.write(user, b"\x04")
        assert process.wait(TIMEOUT_S) == 0
    assert len({record.partition for record in records_of(cluster, topic)}) == 1


def test_lines_without_a_key_move_on_after_the_bytes_of_a_batch(cluster):
    topic = cluster.topic(num_partitions=3)
    run("producer", cluster.bootstrap, f"--topic {topic} --batch-size 100", f"{'x' * 60}\n" * 6)
    assert sorted(record.partition for record in records_of(cluster, topic)) == [0, 0, 1, 1, 2, 2]


def test_a_failure_is_printed_while_the_input_is_open_and_sigterm_sends_the_rest(cluster, terminal):
    topic = cluster.topic(configs={"max.message.bytes": "200"})
    user, side = terminal
    options = f"--topic {topic} --timeout 100000 --batch-size 250"
    with started("producer", cluster.bootstrap, options, stdin=side, stdout=side) as process:
        read_until(user, b">")
        os.write(user, b"x" * 300 + b"\n")
        assert b"1 record for" in read_until(process.stderr.fileno(), b"MESSAGE_TOO_LARGE\n")
        read_until(user, b">")
        os.write(user, b"lingers\n")
        read_until(user, b">")
        process.terminate()
        assert process.wait(TIMEOUT_S) == 143
    assert [record.value for record in records_of(cluster, topic)] == [b"lingers"]


def test_a_line_beyond_the_limit_is_reported_and_skipped(cluster, topic):
    result = run("producer", cluster.bootstrap, f"--topic {topic}", f"a\n{'x' * 3_000_000}\nb\n")
    assert result.returncode == 0
    assert "line 2 was not written" in result.stderr
    assert [record.value for record in records_of(cluster, topic)] == [b"a", b"b"]


def test_without_a_broker_both_say_so_and_exit_as_kafkas_scripts_do():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        # For the text 127.0.0.1, the scripts would name the cluster of the other tests at once.
        address = f"127.1:{unused.getsockname()[1]}"
        produced = run("producer", address, "--topic t --max-block-ms 0", "a\nb\n")
        synced = run("producer", address, "--topic t --max-block-ms 0 --sync", "a\nb\n")
        consumed = run("consumer", address, "--topic t --timeout-ms 0")
    assert (produced.returncode, produced.stderr.count("was not written")) == (0, 2)
    assert (synced.returncode, synced.stderr.count("was not written")) == (1, 1)
    assert consumed.returncode == 0
    assert "cannot connect" in consumed.stderr


@pytest.mark.parametrize("script", ["producer", "consumer"])
def test_a_wrong_local_port_is_an_error_that_names_the_running_cluster(cluster, script):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        result = run(script, f"127.0.0.1:{unused.getsockname()[1]}", "--topic t")
    assert result.returncode == 1
    assert " runs at " in result.stderr


def test_a_wrong_password_is_printed_and_the_exit_code_is_that_of_kafka(own_cluster, tmp_path):
    secured = own_cluster("secured-console", brokers=1, mechanisms=("PLAIN",))
    settings = commands.kcluster("env", "-c", secured.name, "--for", "java").stdout
    file = tmp_path / "client.properties"
    file.write_text(settings.replace('password="', 'password="wrong'))
    for script in ("producer", "consumer"):
        result = run(script, secured.bootstrap, f"--topic t --command-config {file}", "a\nb\n")
        assert result.returncode == 0, result.stderr
        assert "password" in result.stderr


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_a_signal_lets_the_consumer_commit_count_and_leave(cluster, topic, number):
    write(cluster, topic, b"a")
    options = f"--topic {topic} --group g --from-beginning"
    with (
        Admin(cluster.bootstrap) as admin,
        started("consumer", cluster.bootstrap, options, stdout=PIPE) as process,
    ):
        read_until(process.stdout.fileno(), b"a\n")
        write(cluster, topic, b"b")
        read_until(process.stdout.fileno(), b"b\n")
        assert [m.client_id for m in admin.describe_group("g").members] == ["console-consumer"]
        process.send_signal(number)
        assert process.wait(TIMEOUT_S) == 128 + number
        assert process.stderr.read().endswith(b"Processed a total of 2 messages\n")
        assert admin.committed("g") == {TopicPartition(topic, 0): 2}
        assert not admin.describe_group("g").members


def test_a_closed_pipe_ends_the_consumer_and_nothing_more_is_committed(cluster, topic):
    write(cluster, topic, b"a")
    options = f"--topic {topic} --group g --from-beginning"
    with started("consumer", cluster.bootstrap, options, stdout=PIPE) as process:
        read_until(process.stdout.fileno(), b"a\n")
        process.stdout.close()
        write(cluster, topic, b"b")
        assert process.wait(TIMEOUT_S) == 0
        assert b"cannot write to standard output" in process.stderr.read()
    with Admin(cluster.bootstrap) as admin:
        assert admin.committed("g") == {TopicPartition(topic, 0): 0}


def test_a_terminal_gets_control_characters_of_records_as_escapes(cluster, topic, terminal):
    write(cluster, topic, "ü\t\x1b[2J".encode() + b"\xff")
    user, side = terminal
    options = f"--topic {topic} --from-beginning --max-messages 1"
    with started("consumer", cluster.bootstrap, options, stdout=side) as process:
        assert read_until(user, b"\n").decode() == "ü\t\\x1b[2J\\xff\r\n"
        assert process.wait(TIMEOUT_S) == 0


@pytest.mark.parametrize(
    ("script", "options", "word"),
    [
        ("producer", "--property topic=other", "property topic"),
        ("producer", "--line-reader my.Reader", "my.Reader"),
        ("producer", "--socket-buffer-size 1", "--socket-buffer-size"),
        ("producer", "--producer-property transactional.id=a", "transactional.id"),
        ("producer", "--producer-property partitioner.class=my.Own", "my.Own"),
        ("producer", "--batch-size -1", "batch.size"),
        ("consumer", "--property key.deserializer.deserializer.encoding=UTF-16", "UTF-8"),
        ("consumer", "--formatter my.Formatter", "kcluster consume"),
        ("consumer", "--key-deserializer my.Own", "my.Own"),
        ("consumer", "--enable-systest-events", "--enable-systest-events"),
        ("consumer", "--consumer-property auto.offset.reset=none", "auto.offset.reset"),
        ("consumer", "--consumer-property interceptor.classes=a", "interceptor.classes"),
        ("consumer", "--zookeeper localhost:2181", "--bootstrap-server"),
    ],
)
def test_what_is_lacking_is_refused_before_anything_happens(shared_cluster, script, options, word):
    result = run(script, shared_cluster.bootstrap, f"--topic refused {options}", "a\n")
    assert (result.returncode, result.stdout) == (1, "")
    assert word in result.stderr
    with Admin(shared_cluster.bootstrap) as admin:
        assert "refused" not in [topic.name for topic in admin.topics()]


def test_properties_without_an_effect_get_a_warning(cluster, topic):
    options = f"--topic {topic} --command-property send.buffer.bytes=1"
    options += " --property key.seperator=: --property"
    produced = run("producer", cluster.bootstrap, f"{options} parse.key=yes", "a\n")
    limited = f"{options} print.key=yes --from-beginning --max-messages 1"
    consumed = run("consumer", cluster.bootstrap, limited)
    assert consumed.stdout == "a\n"
    for result in (produced, consumed):
        assert "no effect here: send.buffer.bytes" in result.stderr
        assert "ignores key.seperator; its properties are " in result.stderr
        assert "'yes', which counts as false" in result.stderr
