"""The schema registry with many subjects, and while it and the brokers are killed.

    python -m tests.programs.measure.registry subjects 500 5000 50000
    python -m tests.programs.measure.registry kills --seconds 60

Each prints lines of JSON. The registry runs as a child of this program, against three brokers.
"""

from __future__ import annotations

import argparse
import collections
import http.client
import itertools
import json
import random
import socket
import subprocess
import sys
import threading
import time
from typing import Any

from kcluster import Cluster
from kcluster.client import Admin, Producer
from kcluster.registry import topic
from kcluster.registry.records import SchemaVersion, encode_record

CHILD = """
import socket, sys
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.registry.server import serve
serve([socket.socket(fileno=int(sys.argv[1]))], lambda: ConnectionTarget(sys.argv[2]))
"""


class Registry:
    """A registry process. Its port stays open while it is restarted."""

    def __init__(self, bootstrap: str) -> None:
        self._bootstrap = bootstrap
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._start()

    def _start(self) -> None:
        number = self._listener.fileno()
        command = [sys.executable, "-c", CHILD, str(number), self._bootstrap]
        self.process = subprocess.Popen(command, pass_fds=[number])

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def restart(self) -> None:
        self.kill()
        self._start()

    def ask(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """The status is 0 if the connection broke."""
        host, port = self._listener.getsockname()
        connection = http.client.HTTPConnection(host, port, timeout=30)
        try:
            connection.request(method, path, None if body is None else json.dumps(body))
            response = connection.getresponse()
            return response.status, json.loads(response.read())
        except (ConnectionError, http.client.HTTPException):
            return 0, None
        finally:
            connection.close()

    def timed_ms(self, method: str, path: str, body: object = None) -> float:
        began = time.perf_counter()
        status, answer = self.ask(method, path, body)
        assert status == 200, answer
        return round((time.perf_counter() - began) * 1000, 1)


def text_of(number: int) -> str:
    fields = [{"name": f"field{number}", "type": "int", "default": 0}]
    return json.dumps({"type": "record", "name": "R", "fields": fields}, separators=(",", ":"))


def subjects(cluster: Cluster, count: int) -> dict[str, object]:
    cluster.reset()
    with Admin(cluster.bootstrap) as admin:
        admin.do(topic.create_schemas_topic())
    with Producer(cluster.bootstrap) as producer:
        for number in range(1, count + 1):
            version = SchemaVersion(
                subject=f"s{number}", version=1, id=number, schema=text_of(number)
            )
            key, value = encode_record(version)
            producer.send(topic.TOPIC, value, key=key)
    registry = Registry(cluster.bootstrap)
    try:
        registry.ask("GET", "/")
        figures = {"subjects": count, "load_ms": registry.timed_ms("GET", "/config")}
        assert len(registry.ask("GET", "/subjects")[1]) == count
        requests: dict[str, Any] = {
            "list_ms": lambda _: ("GET", "/subjects"),
            "by_id_ms": lambda at: ("GET", f"/schemas/ids/{at + 1}"),
            "register_ms": lambda at: ("POST", f"/subjects/n{at}/versions", {"schema": text_of(0)}),
        }
        for name, request in requests.items():
            figures[name] = sorted(registry.timed_ms(*request(at)) for at in range(11))[5]
        size = subprocess.check_output(["ps", "-o", "rss=", "-p", str(registry.process.pid)])
        return {**figures, "resident_mib": int(size) >> 10}
    finally:
        registry.kill()


def kills(cluster: Cluster, seconds: float, seed: int) -> dict[str, object]:
    """Four clients register new schemas, under few subjects so that they compete for versions."""
    registry = Registry(cluster.bootstrap)
    chance = random.Random(seed)
    numbers = itertools.count()
    confirmed: list[tuple[str, int, str]] = []
    counts: collections.Counter[str] = collections.Counter()
    is_over = threading.Event()

    def register() -> None:
        while not is_over.is_set():
            number = next(numbers)
            subject = f"s{number // 20}"
            text = text_of(number)
            status, answer = registry.ask("POST", f"/subjects/{subject}/versions", {"schema": text})
            if status == 200:
                confirmed.append((subject, answer["id"], text))
            else:
                counts[f"answer_{answer['error_code']}" if status else "broken_connections"] += 1

    brokers = cluster._own_admin.broker_ids()
    clients = [threading.Thread(target=register) for _ in range(4)]
    try:
        assert registry.ask("PUT", "/config", {"compatibility": "BACKWARD"})[0] == 200
        for client in clients:
            client.start()
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            is_over.wait(chance.uniform(0.3, 1.0))
            fault = chance.choice(["registry", "registry", "leader", "both", "everything"])
            counts[f"kills_of_{fault}"] += 1
            if fault == "everything":
                for broker in brokers:
                    cluster.kill(broker)
            elif fault != "registry":
                cluster.kill(cluster.wait_for_leader(topic.PARTITION))
            if fault != "leader":
                registry.restart()
            cluster.start()
        is_over.set()
        for client in clients:
            client.join()
        registry.restart()
        stored = {
            (schema["subject"], schema["id"], schema["schema"])
            for schema in registry.ask("GET", "/schemas")[1]
        }
        return {
            **dict(sorted(counts.items())),
            "confirmed": len(confirmed),
            "stored": len(stored),
            "confirmed_but_missing": len(set(confirmed) - stored),
            **_given_twice(cluster),
        }
    finally:
        is_over.set()
        registry.kill()


def _given_twice(cluster: Cluster) -> dict[str, int]:
    """Looks at every record of the topic, also at those that a later one has replaced."""
    tp = topic.PARTITION
    end = cluster._own_admin.offsets([tp])[tp].offset
    values = []
    with cluster.consumer(topic.TOPIC) as consumer:
        for record in itertools.islice(consumer, end):
            assert record.value is not None
            values.append(json.loads(record.value))
    schemas = [value for value in values if "schema" in value]
    places = {(schema["subject"], schema["version"]) for schema in schemas}
    return {
        "ids_given_twice": len(schemas) - len({schema["id"] for schema in schemas}),
        "versions_given_twice": len(schemas) - len(places),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("what", choices=["subjects", "kills"])
    parser.add_argument("counts", type=int, nargs="*", default=[500, 5_000, 50_000])
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    with Cluster() as cluster:
        if arguments.what == "kills":
            print(json.dumps(kills(cluster, arguments.seconds, arguments.seed)))
            return
        for count in arguments.counts:
            print(json.dumps(subjects(cluster, count)), flush=True)


if __name__ == "__main__":
    main()
