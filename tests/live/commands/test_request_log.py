"""`kcluster logs --requests` and `why` show what brokers do, against real clients."""

from __future__ import annotations

import os
import re
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Producer

from kcluster import Cluster
from tests.support.commands import COMMAND_S, kcluster, program
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


def wait_for_note(folder: Path, text: str) -> None:
    wait_until(lambda: text in (folder / "notes").read_text(), text)


@contextmanager
def request_log(cluster: Cluster, folder: Path) -> Iterator[Callable[[str], str]]:
    """Yield a function that waits for a line with a pattern, and returns all lines so far."""
    lines = folder / "lines"
    notes = folder / "notes"
    command = [*program(), "logs", "--requests", "-c", cluster.name]

    def wait_for(pattern: str) -> str:
        wait_until(lambda: re.search(pattern, lines.read_text(), re.MULTILINE), pattern)
        return lines.read_text()

    with (
        lines.open("w") as stdout,
        notes.open("w") as stderr,
        subprocess.Popen(command, stdout=stdout, stderr=stderr) as process,
    ):
        try:
            wait_for_note(folder, "records requests")
            yield wait_for
        finally:
            process.send_signal(signal.SIGINT)
            process.wait(COMMAND_S)


def test_lines_name_the_denial_and_no_secret(live_home: object, tmp_path: Path) -> None:
    with (
        Cluster(1, auth="plain,scram", acls=True) as cluster,
        request_log(cluster, tmp_path) as wait_for,
    ):
        cluster.topic("orders", config={"retention.ms": 987654321})
        (tmp_path / "password").write_text("hunter2-secret")
        file = str(tmp_path / "password")
        added = kcluster("user", "add", "alice", "--password-file", file, "-c", cluster.name)
        assert added.returncode == 0, added.stderr
        cluster.allow("alice", "describe", topic="orders")
        settings = cluster.client_settings("alice").librdkafka
        producer = Producer(
            {**settings, "sasl.mechanism": "PLAIN", "client.id": "shop\x1b[2J topic=x"}
        )
        producer.produce("orders", b"secret-record")
        producer.flush(30)
        del producer
        stranger = Producer({"bootstrap.servers": cluster.bootstrap, "client.id": "stranger"})
        stranger.produce("orders", b"secret-record")
        wait_for(r"client=stranger Metadata v\d+ unauthenticated connection closed")
        wait_for("client=stranger .* by the broker: it has not authenticated$")
        stranger.purge()
        del stranger
        text = wait_for(r" Produce v\d+ topic=orders TOPIC_AUTHORIZATION_FAILED \d+ ms$")
    assert re.search(
        r"^[\d:.]+ broker-1 client=kcluster CreateTopics v\d+ topic=orders ok ", text, re.M
    )
    assert "client=$'shop\\x1b[2J\\x20topic=x' SaslAuthenticate" in text
    assert "AlterUserScramCredentials" in text
    assert not re.search("secret|987654321|\x1b", text)


def test_a_delayed_request_waits_and_ends_with_its_whole_duration(
    live_home: object, tmp_path: Path
) -> None:
    with Cluster(1) as cluster, request_log(cluster, tmp_path) as wait_for:
        cluster.topic("orders")
        cluster.fault.request("Produce", delay=3.5, times=1)
        with cluster.producer(client_id="shop") as producer:
            producer.send("orders", "book")
            wait_for(r"client=shop Produce v\d+ topic=orders still waiting after \d{4,} ms")
        text = wait_for(r"client=shop Produce v\d+ topic=orders ok \d{4,} ms")
    assert "connection closed" not in text


def test_a_request_whose_response_a_fault_may_drop_is_not_ok(
    live_home: object, tmp_path: Path
) -> None:
    with Cluster(1) as cluster, request_log(cluster, tmp_path) as wait_for:
        cluster.topic("orders")
        fault = kcluster("fault", "clients", "1", "--only", "answers", "-c", cluster.name)
        assert fault.returncode == 0, fault.stderr
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "client.id": "shop"})
        producer.produce("orders", b"book")
        text = wait_for(r"client=shop ApiVersions v\d+ responded on a faulty connection after")
        assert not re.search("client=shop .* ok ", text)
        wait_for_note(tmp_path, "lines show only what brokers see")
        cluster.heal()
        assert producer.flush(30) == 0
        del producer
        wait_for(r"client=shop Produce v\d+ topic=orders ok ")


def test_an_injected_error_is_named_although_acks_0_has_no_response(
    live_home: object, tmp_path: Path
) -> None:
    with Cluster(1) as cluster, request_log(cluster, tmp_path) as wait_for:
        cluster.topic("orders")
        cluster.fault.request("Produce", error="NOT_ENOUGH_REPLICAS")
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": 0})
        producer.produce("orders", b"book")
        producer.flush(30)
        del producer
        wait_for("topic=orders NOT_ENOUGH_REPLICAS connection closed")
        wait_for("by the broker: its Produce request with acks=0 has failed$")


@pytest.mark.parametrize(
    ("has_tls", "causes"),
    [
        (
            False,
            {
                b"\x16\x03\x01\x02": "it uses TLS",
                struct.pack(
                    ">i", 200_000_000
                ): "its request has 200000000 bytes, and socket.request",
                struct.pack(">ih", 2, 3): "its request cannot be decoded",
            },
        ),
        (True, {b"plain": "it does not use TLS", b"\x16" * 20: "its TLS handshake has failed"}),
    ],
)
def test_a_connection_gets_one_line_if_the_broker_closes_it(
    live_home: object, tmp_path: Path, causes: dict[bytes, str], *, has_tls: bool
) -> None:
    with Cluster(1, tls=has_tls) as cluster, request_log(cluster, tmp_path) as wait_for:
        address = "127.0.0.1", int(cluster.bootstrap.rpartition(":")[2])
        socket.create_connection(address).close()  # A client that leaves gets no line.
        for data, cause in causes.items():
            with socket.create_connection(address) as client:
                client.sendall(data)
                text = wait_for(f"address=127.0.0.1 disconnected by the broker: {cause}")
    assert text.count("disconnected") == len(causes)


@pytest.mark.extended
def test_the_reader_is_told_once_why_a_broker_has_no_lines(
    live_home: object, tmp_path: Path
) -> None:
    with Cluster(1) as cluster, request_log(cluster, tmp_path):
        cluster.pause(1)
        wait_for_note(tmp_path, "broker 1 is paused")
        cluster.kill(1)
        wait_for_note(tmp_path, "broker 1 was killed")
        assert kcluster("down", "-c", cluster.name).returncode == 0
        wait_for_note(tmp_path, f"there is no cluster {cluster.name}")
    assert (tmp_path / "notes").read_text().count("broker 1 was killed") == 1


def test_why_shows_the_follower_that_acknowledges_nothing(live_home: object) -> None:
    with Cluster(2) as cluster:
        orders = cluster.topic("orders", num_partitions=1, replication_factor=2)
        orders.send("book")
        assert "its own log ends at 1" in kcluster("why", "orders-0", "-c", cluster.name).stdout
        follower = cluster.pause(follower_of=orders)
        with cluster.producer(acks=1) as producer:
            producer.send(orders, "pen")
        text = kcluster("why", "orders-0", "-c", cluster.name).stdout
    assert f"to follower {follower}: sent up to offset 2, acknowledged up to 1, last heard " in text


def test_only_brokers_have_requests(live_home: object) -> None:
    with Cluster(1) as cluster:
        refused = kcluster("logs", "--requests", "coordinator", "-c", cluster.name)
    assert (refused.returncode, refused.stdout) == (2, "")


def test_print_logging_and_breakpoint_reach_the_log_before_a_kill(tmp_path: Path) -> None:
    server = """if True:
        import logging, os, signal
        from kcluster.processes.servers import server
        server._send_debug_output_to_log()
        print("printed")
        logging.info("logged")
        breakpoint()
        os.kill(os.getpid(), signal.SIGKILL)"""
    environment = {name: value for name, value in os.environ.items() if "UNBUFFERED" not in name}
    with (tmp_path / "log").open("w") as log:
        command = [sys.executable, "-c", server]
        subprocess.run(command, stdout=log, stderr=log, env=environment, check=False)
    lines = r"printed\n\d{13} logged\n\d{13} .*kcluster sim.*\n"
    assert re.fullmatch(lines, (tmp_path / "log").read_text())
