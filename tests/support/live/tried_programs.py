"""Small programs for `kcluster test-app`, which are right or lose records.

    python tried_programs.py sink early|late    stores the orders in the file $ROWS, or `rows`
    python tried_programs.py fork early|late    writes each order to the topics `out` and `sample`
    python tried_programs.py api early|late     writes each line that it gets on PORT to a topic
    python tried_programs.py feed               sends its standard input to that program

With `early`, a program confirms an input before it has stored the result.
"""

from __future__ import annotations

import os
import socket
import sys
from pathlib import Path


def sink(is_early: bool) -> None:
    from kcluster.client import Consumer

    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    with (
        Consumer(servers, "orders", group_id="sink", enable_auto_commit=False) as consumer,
        Path(os.environ.get("ROWS", "rows")).open("ab", buffering=0) as rows,
    ):
        while True:
            if orders := consumer.poll():
                if is_early:
                    consumer.commit()
                rows.write(b"".join(order.value + b"\n" for order in orders))
                if not is_early:
                    consumer.commit()


def fork(is_early: bool) -> None:
    """It always waits for its writes to `out`, which has the most results."""
    from kcluster.client import Consumer, Producer

    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    with (
        Consumer(servers, "orders", group_id="fork", enable_auto_commit=False) as consumer,
        Producer(servers) as producer,
    ):
        while True:
            if orders := [order.value for order in consumer.poll()]:
                for order in orders:
                    producer.wait(producer.send("out", order, key=order))
                if is_early:
                    consumer.commit()
                for order in orders:
                    if not order.endswith(b"0"):
                        producer.wait(producer.send("sample", order, key=order))
                consumer.commit()


def api(is_early: bool) -> None:
    from kcluster.client import Producer

    with (
        Producer(os.environ["KAFKA_BOOTSTRAP_SERVERS"]) as producer,
        socket.create_server(("127.0.0.1", int(os.environ["PORT"]))) as server,
    ):
        while True:
            with server.accept()[0] as connection, connection.makefile("rb") as lines:
                order = lines.readline().strip()
                if is_early:
                    connection.sendall(b"ok")
                producer.wait(producer.send("orders", order, key=order))
                if not is_early:
                    connection.sendall(b"ok")


def feed() -> None:
    with socket.create_connection(("127.0.0.1", int(os.environ["PORT"]))) as connection:
        connection.sendall(sys.stdin.buffer.read() + b"\n")
        sys.exit(connection.recv(2) != b"ok")


if __name__ == "__main__":
    if sys.argv[1] == "feed":
        feed()
    {"sink": sink, "fork": fork, "api": api}[sys.argv[1]](sys.argv[2] == "early")
