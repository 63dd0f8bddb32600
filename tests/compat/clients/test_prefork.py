"""Servers that import a program before they fork its workers: each acknowledged record of a shared
producer is stored once."""

from __future__ import annotations

import os
import subprocess
import sysconfig
import urllib.request
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from kcluster.client import Consumer
from tests.compat.clients import install
from tests.compat.clients.releases import Release
from tests.support.live.clusters import LiveCluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.compat(target="clients"), pytest.mark.timeout(install.INSTALL_S)]

SERVERS = Release("prefork", "1", "python/prefork.py", ("gunicorn==27.0.1", "celery==5.7.0"))
RECORDS = 200
ROOT = Path(__file__).parents[3]


@pytest.fixture
def server(cluster: LiveCluster, topic: str, tmp_path: Path) -> tuple[str, dict[str, str]]:
    """The Python that has the servers, and the environment of the program."""
    python, program = install.command(SERVERS)
    paths = [Path(program).parent, ROOT, sysconfig.get_path("purelib")]
    return python, os.environ | {
        "PYTHONPATH": os.pathsep.join(map(str, paths)),
        "KAFKA_BOOTSTRAP_SERVERS": cluster.bootstrap,
        "PREFORK_TOPIC": topic,
        "PREFORK_FOLDER": str(tmp_path),
    }


@contextmanager
def running(command: list[str], environment: dict[str, str]) -> Iterator[None]:
    process = subprocess.Popen(command, env=environment)
    try:
        yield
    finally:
        process.terminate()
        process.wait(60)


def stored(cluster: LiveCluster, topic: str) -> Counter[bytes | None]:
    with Consumer(cluster.bootstrap, topic) as consumer:
        return Counter(record.value for record in consumer.read_to_end())


def test_gunicorn_with_preload_and_max_requests(
    server: tuple[str, dict[str, str]], cluster: LiveCluster, topic: str, tmp_path: Path
) -> None:
    python, environment = server
    address = tmp_path / "address"

    def get(value: str) -> int:
        with urllib.request.urlopen(f"http://{address.read_text()}/?{value}", timeout=60) as answer:
            return int(answer.read())

    hook = "def when_ready(server):\n    host, port = server.LISTENERS[0].sock.getsockname()\n"
    hook += f"    open({str(address)!r}, 'w').write(f'{{host}}:{{port}}')\n"
    (tmp_path / "settings.py").write_text(hook)
    options = ["--preload", "--max-requests", "10", "--workers", "3", "--bind", "127.0.0.1:0"]
    settings = ["--config", str(tmp_path / "settings.py")]
    with running([python, "-m", "gunicorn", *options, *settings, "prefork:app"], environment):
        wait_until(lambda: address.exists() and ":" in address.read_text(), "gunicorn serves")
        values = [f"request-{number}" for number in range(RECORDS)]
        with ThreadPoolExecutor(16) as threads:
            assert len(set(threads.map(get, values))) == RECORDS
    written = Counter(value.encode() for value in [*values, "before the fork"])
    assert stored(cluster, topic) == written


def test_the_prefork_pool_of_celery(
    server: tuple[str, dict[str, str]], cluster: LiveCluster, topic: str
) -> None:
    python, environment = server
    options = ["--concurrency", "3", "--max-tasks-per-child", "20", "--loglevel", "WARNING"]
    with running([python, "-m", "celery", "-A", "prefork:tasks", "worker", *options], environment):
        client = [python, "-m", "prefork", str(RECORDS)]
        offsets = subprocess.run(
            client, env=environment, capture_output=True, text=True, check=True
        )
    assert len(set(offsets.stdout.split())) == RECORDS
    written = [f"task-{number}".encode() for number in range(RECORDS)]
    assert stored(cluster, topic) == Counter([*written, b"before the fork"])
