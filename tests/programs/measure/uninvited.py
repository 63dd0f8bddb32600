"""How much a client notices of others that never sign in.

    python -m tests.programs.measure.uninvited

A client that has signed in writes one record after another, in turns

    alone
    elsewhere     while a program keeps the broker of another cluster busy
    here          while the same program keeps the broker of the client busy

That program, which has a process of its own, does one of these:

    passwords     signs in 1,000 times with a wrong password
    handshakes    begins 1,000 TLS handshakes and finishes none

Prints the median and the 99th percentile of the time to acknowledge a record, in ms, over all
rounds. On a machine with few cores, everything that runs at the same time delays the client. What
is slower here than elsewhere is the share of the broker, whose event loop serves all its clients.

Also prints the processor time that this event loop needs for each sign-in or handshake, and by how
much the memory of the broker has grown. Both clusters are the program's own.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import socket
import ssl
import statistics
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from typing import Any

import psutil

from kcluster.client import Producer
from kcluster.supervisor_client.passwords import ADMIN
from kcluster.world.process_table import rss_bytes
from tests.support.live.clusters import LiveCluster
from tests.support.live.raw_authentication import RawClient

COUNT = 1000
AT_ONCE = 50
"""How many sign-ins wait for their refusal at the same time."""


def guess_passwords(address: str) -> None:
    for _ in range(COUNT // AT_ONCE):
        clients = [RawClient(address) for _ in range(AT_ONCE)]
        for client in clients:
            client.guess(ADMIN)
        for client in clients:
            client.end()
            client.close()


def begin_handshakes(address: str) -> None:
    host, port = address.rsplit(":", 1)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_ecdh_curve("X25519")  # as most clients; OpenSSL may be configured for a slower one
    written = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), written, server_hostname="localhost").do_handshake()
    hello = written.read()
    with contextlib.ExitStack() as stack:
        clients = []
        for _ in range(COUNT):
            clients.append(stack.enter_context(socket.create_connection((host, int(port)))))
            clients[-1].sendall(hello)
        for client in clients:
            assert client.recv(1 << 16), "the broker has answered"
        for client in clients:
            client.shutdown(socket.SHUT_WR)
        for client in clients:
            assert not client.recv(1 << 16), "the broker has closed the connection"


def loop_s(pid: int) -> float:
    """The processor time that the event loop of a broker has used. Its first thread runs it."""
    first = min(psutil.Process(pid).threads(), key=lambda thread: thread.id)
    return float(first.user_time + first.system_time)


def measure(name: str, others: Callable[[str], None], rounds: int, **security: Any) -> None:
    """Print what the client of one cluster notices of `others`."""
    with contextlib.ExitStack() as stack:
        here, elsewhere = (
            LiveCluster(f"{name}-{place}", brokers=1, **security) for place in ("here", "elsewhere")
        )
        stack.callback(here.close)
        stack.callback(elsewhere.close)
        program = stack.enter_context(ProcessPoolExecutor(1, get_context("spawn")))
        producer = stack.enter_context(Producer(cluster=here.name, user=ADMIN))
        topic = here.topic()
        latencies: dict[str, list[float]] = {"alone": [], "elsewhere": [], "here": []}

        def write(when: str) -> None:
            began = time.perf_counter()
            producer.wait(producer.send(topic, b"value"))
            latencies[when].append((time.perf_counter() - began) * 1000)

        def write_beside(when: str, cluster: LiveCluster) -> None:
            done = program.submit(others, cluster.bootstrap)
            while not done.done():
                write(when)
            done.result()

        [pid] = [state.pid for state in here.states() if state.id == 1]
        before = rss_bytes(pid)
        for cluster in (elsewhere, here):  # what happens for the first time takes longer
            program.submit(others, cluster.bootstrap).result()
        used_s = loop_s(pid)
        program.submit(others, here.bootstrap).result()
        each_ms = (loop_s(pid) - used_s) * 1000 / COUNT
        for _ in range(rounds):
            write_beside("elsewhere", elsewhere)
            began = time.monotonic()
            write_beside("here", here)
            ended = time.monotonic()
            while time.monotonic() < 2 * ended - began:
                write("alone")
        for when, samples in latencies.items():
            worst = statistics.quantiles(samples, n=100)[-1]
            print(
                f"{name}, {when}: median {statistics.median(samples):.2f}, "
                f"99th percentile {worst:.2f}, of {len(samples)}"
            )
        print(f"{name}: each takes {each_ms:.2f} ms of the event loop's processor time")
        print(f"{name}: memory of the broker grew by {(rss_bytes(pid) - before) >> 20} MiB")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=5)
    rounds = parser.parse_args().rounds
    with tempfile.TemporaryDirectory() as home:
        os.environ["KCLUSTER_HOME"] = home
        scram = ("SCRAM-SHA-256",)
        measure("passwords", guess_passwords, rounds, mechanisms=scram)
        measure("handshakes", begin_handshakes, rounds, mechanisms=scram, has_tls=True)


if __name__ == "__main__":
    main()
