"""The target `drop-in`, in Compose files that were written for Kafka's images."""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kcluster.cli.image.volumes import DATA_PATHS
from tests.compat.image import building
from tests.compat.image.building import BUILD_TIMEOUT_S, EXAMPLE, Image
from tests.compat.image.containers import Container, Host

pytestmark = [pytest.mark.compat(target="image"), pytest.mark.timeout(2 * BUILD_TIMEOUT_S)]

Service = dict[str, Any]

COMPOSE_FILE = """
services:
  kafka:
    image: kcluster-drop-in
    environment:
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: INSIDE://kafka:29092,HOST://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka:29092,HOST://localhost:9092
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
    ports:
      - 9092:9092
    volumes:
      - kafka-data:/var/lib/kafka/data
    healthcheck:
      test: nc -z localhost 9092 && kafka-broker-api-versions --bootstrap-server localhost:9092
  init:
    image: kcluster-drop-in
    entrypoint: [/bin/sh, -ec]
    working_dir: /opt/kafka/bin
    command:
      - |
        cub kafka-ready -b kafka:29092 1 60
        ./kafka-topics.sh --bootstrap-server kafka:29092 --create --if-not-exists \\
          --topic orders --partitions 3
volumes:
  kafka-data:
"""
CREATE = "kafka-topics.sh --create --topic orders --partitions 3 --bootstrap-server"


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Image]:
    directory = tmp_path_factory.mktemp("buildah")
    try:
        yield building.build(directory, EXAMPLE / "Dockerfile", target="drop-in")
    finally:
        shutil.rmtree(directory)


def read_services(directory: Path, text: str = COMPOSE_FILE) -> dict[str, Service]:
    (directory / "compose.yaml").write_text(text)
    return building.services(directory / "compose.yaml")


@pytest.fixture
def service(tmp_path: Path) -> Service:
    return read_services(tmp_path)["kafka"]


def with_volume(service: Service, target: str, **options: object) -> Service:
    volume = {"type": "volume", "source": "kafka-data", "target": target, **options}
    return service | {"volumes": [volume]}


def produce(host: Host, first: int, brokers: int = 1) -> int:
    """Write to each partition from the host, and return the next number."""
    producer = host.program("produce", "localhost:9092", str(first))
    assert producer.read() == [f"localhost:{9092 + index}" for index in range(brokers)]
    producer.tell("finish")
    written = producer.read()
    assert written["errors"] == []
    return written["end"]


def topics(kafka: Container) -> list[str]:
    return kafka.exec("kafka-topics", "--bootstrap-server=localhost:9092", "--list").stdout.split()


def test_a_file_works_as_it_is_and_the_two_lines_of_the_log_make_three_brokers(
    image: Image, host: Host, tmp_path: Path
) -> None:
    services = read_services(tmp_path)
    init = Container(host, image, services["init"], name="init")
    init.wait_for_line("waiting for a broker")
    one = Container(host, image, services["kafka"])
    assert init.wait() == 0, init.logs()
    one.wait_until_healthy()
    end = produce(host, 0)
    assert "warning" not in one.logs()
    assert one.stop() == 0

    variable, ports = re.findall(r"^      .*", one.logs(), re.MULTILINE)
    text = COMPOSE_FILE.replace("environment:", f"environment:\n{variable}")
    text = text.replace("      - 9092:9092", ports)
    three = Container(host, image, read_services(tmp_path, text)["kafka"])
    three.wait_until_healthy()
    assert "runs one broker" not in three.logs()
    end = produce(host, end, brokers=3)
    consumer = host.program("consume", "kafka:29092", "billing", is_in_container=True)
    consumer.read()
    consumer.tell(end)
    assert consumer.read() == list(range(end))


@pytest.mark.parametrize(
    ("target", "changes", "home"),
    [
        ("/bitnami", {"user": "1001"}, "kafka/data/kcluster"),
        ("/tmp/kraft-combined-logs", {}, "kcluster"),
        (
            "/srv/logs",
            {"user": "0", "environment": {"KAFKA_LOG_DIRS": "/srv/logs/a"}},
            "a/kcluster",
        ),
    ],
    ids=["bitnami", "apache", "log-dirs"],
)
def test_a_new_volume_keeps_the_data_after_a_kill(
    image: Image, host: Host, service: Service, *, target: str, changes: Service, home: str
) -> None:
    service = with_volume(service, target) | changes
    old = Container(host, image, service)
    old.wait_until_healthy()
    old.kcluster("topic", "create", "orders")
    assert "ignored KAFKA_LOG_DIRS" not in old.logs()
    old.kill()
    assert (host.directory / "kafka-data" / home / "dev" / "cluster.json").is_file()
    shutil.rmtree(host.directory / "tmp-of-kafka")
    new = Container(host, image, service)
    new.wait_until_healthy()
    assert topics(new) == ["orders"]


def test_any_user_can_write_to_a_new_volume_at_each_data_path(image: Image) -> None:
    paths = {*DATA_PATHS, "/var/lib/kafka", "/bitnami", "/bitnami/kafka"}
    assert {Path(f"{image.root}{path}").stat().st_mode & 0o777 for path in paths} == {0o777}


def test_a_disk_with_lost_and_found_is_used(image: Image, host: Host, service: Service) -> None:
    volume = host.directory / "kafka-data"
    (volume / "lost+found").mkdir(mode=0o700, parents=True)
    os.chown(volume, 1000, 1000)
    Container(host, image, service).wait_until_healthy()
    assert sorted(path.name for path in volume.iterdir()) == ["kcluster", "lost+found"]


@pytest.mark.parametrize(
    ("owner", "file", "is_read_only", "cause"),
    [
        (1000, "meta.properties", False, "has Kafka's own files"),
        (0, "notes.txt", False, 'add `user: "0"`'),
        (1000, "notes.txt", True, "mounted read-only"),
    ],
    ids=["kafka-files", "other-owner", "read-only"],
)
def test_an_unsuitable_volume_is_refused_and_stays_as_it_is(
    image: Image,
    host: Host,
    service: Service,
    *,
    owner: int,
    file: str,
    is_read_only: bool,
    cause: str,
) -> None:
    volume = host.directory / "kafka-data"
    volume.mkdir(mode=0o755)
    (volume / file).write_text("version=1\n")
    os.chown(volume, owner, owner)

    def changes() -> dict[Path, int]:
        return {path: path.stat().st_ctime_ns for path in (volume, *volume.rglob("*"))}

    before = changes()
    service = with_volume(service, "/var/lib/kafka/data", read_only=is_read_only)
    kafka = Container(host, image, service)
    assert kafka.wait() == 2
    assert cause in kafka.logs()
    assert "/var/lib/kafka/data" in kafka.logs()
    assert changes() == before


@pytest.mark.parametrize(
    ("start", "bootstrap"),
    [("/etc/confluent/docker/run", "kafka:29092"), ("/etc/kafka/docker/run", "localhost:9092")],
)
def test_a_command_starts_the_broker_and_calls_a_script_at_once(
    image: Image, host: Host, service: Service, start: str, bootstrap: str
) -> None:
    script = f"{start} & opt/kafka/bin/{CREATE} {bootstrap}; echo script ended with $?; wait"
    kafka = Container(host, image, service | {"command": ["bash", "-c", script], "volumes": []})
    kafka.wait_for_line("script ended with")
    assert "script ended with 0" in kafka.logs()
    kafka.wait_until_healthy()
    assert "no volume is mounted" in kafka.logs()
    produce(host, 0)


def test_options_of_up_and_kcluster_toml_apply_as_in_the_default_image(
    image: Image, host: Host, service: Service
) -> None:
    (host.directory / "kcluster.toml").write_text("[topics.invoices]\npartitions = 2\n")
    service["volumes"] += [
        {"type": "bind", "source": "kcluster.toml", "target": "/project/kcluster.toml"}
    ]
    try:
        kafka = Container(host, image, service | {"command": ["--topic", "orders"]})
        kafka.wait_until_healthy()
        assert topics(kafka) == ["invoices", "orders"]
        assert len(json.loads(kafka.kcluster("status", "-o", "json"))["brokers"]) == 1
    finally:
        (image.root / "project" / "kcluster.toml").unlink()  # the mount point
