"""The image of examples/docker, run with the variables, ports and volumes of its Compose file."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.compat.image import building
from tests.compat.image.building import BUILD_TIMEOUT_S, EXAMPLE, ROOT, Image
from tests.compat.image.containers import Container, Host
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.compat(target="image"), pytest.mark.timeout(2 * BUILD_TIMEOUT_S)]

Service = dict[str, Any]


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Image]:
    dockerfile = building.service(EXAMPLE / "compose.yaml")["build"]["dockerfile"]
    directory = tmp_path_factory.mktemp("buildah")
    try:
        yield building.build(directory, ROOT / dockerfile)
    finally:
        shutil.rmtree(directory)


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A user's copy of the Compose file and of kcluster.toml."""
    for name in ("compose.yaml", "kcluster.toml"):
        shutil.copy(EXAMPLE / name, tmp_path)
    return tmp_path


@pytest.fixture
def service(project: Path) -> Service:
    return building.service(project / "compose.yaml")


@pytest.fixture
def full_service(project: Path) -> Service:
    """The service with the lines that its file has in comments."""
    text = (project / "compose.yaml").read_text()
    (project / "full.yaml").write_text(re.sub(r"# (KCLUSTER_|- )", r"\1", text))
    return building.service(project / "full.yaml")


def stored(host: Host, cluster: str = "dev") -> Any:
    return json.loads((host.directory / "kafka-data" / cluster / "cluster.json").read_text())


def cleanly_stopped_brokers(host: Host) -> int:
    return len(list(host.directory.glob("kafka-data/*/broker-*/.kafka_cleanshutdown")))


def test_compose_publishes_ports_only_on_the_loopback_address(full_service: Service) -> None:
    ports = [(mapping["host_ip"], int(mapping["published"])) for mapping in full_service["ports"]]
    assert sorted(ports) == [("127.0.0.1", port) for port in (8081, 8092, 9092, 9093, 9094)]


def test_clients_on_the_host_and_in_a_container_lose_nothing_while_a_broker_is_killed(
    image: Image, host: Host, service: Service
) -> None:
    kafka = Container(host, image, service)
    kafka.wait_until_healthy()
    partitions = json.loads(kafka.kcluster("status", "-o", "json"))["partitions"]
    assert sorted(partition["leader"] for partition in partitions) == [1, 2, 3]
    assert "9092-9094:9092-9094" in kafka.logs()

    producer = host.program("produce", "localhost:9092", "0")
    assert producer.read() == ["localhost:9092", "localhost:9093", "localhost:9094"]
    consumer = host.program("consume", "kafka:19092", "billing", is_in_container=True)
    assert consumer.read() == ["kafka:19092", "kafka:19093", "kafka:19094"]

    kafka.kcluster("kill-broker", "2")
    producer.tell("finish")
    written = producer.read()
    assert written["errors"] == []
    consumer.tell(written["end"])
    assert consumer.read() == list(range(written["end"]))
    code, text = kafka.health()
    assert code == 0 and "broker 2 was killed" in text

    kafka.kcluster("kill-broker", "1", "3")
    code, text = kafka.health()
    assert code == 1 and text.startswith("unavailable")
    kafka.kcluster("repair")
    assert kafka.health() == (0, "ok")
    assert kafka.exec(*image.config["Entrypoint"], "--check-health").stdout == "ok\n"


@pytest.mark.parametrize(
    ("variables", "bootstrap", "brokers"),
    [
        (
            {"KAFKA_ADVERTISED_HOST_NAME": "kafka", "KAFKA_SOCKET_REQUEST_MAX_BYTES": "2000000000"},
            "kafka:9092",
            ["kafka:9092", "kafka:9093", "kafka:9094"],
        ),
        (
            {"KAFKA_CFG_ADVERTISED_LISTENERS": "A://kafka:9092,B://localhost:9093"},
            "localhost:9093",
            ["localhost:9093"],
        ),
    ],
    ids=["advertised-host-name", "adjacent-ports"],
)
def test_clients_work_with_the_variables_of_other_images(
    image: Image,
    host: Host,
    service: Service,
    *,
    variables: dict[str, str],
    bootstrap: str,
    brokers: list[str],
) -> None:
    kafka = Container(host, image, service | {"environment": variables})
    kafka.wait_until_healthy()
    producer = host.program("produce", bootstrap, "0", is_in_container="kafka" in bootstrap)
    assert producer.read() == brokers
    producer.tell("finish")
    written = producer.read()
    assert written["errors"] == []
    consumer = host.program("consume", "kafka:9092", "billing", is_in_container=True)
    consumer.read()
    consumer.tell(written["end"])
    assert consumer.read() == list(range(written["end"]))


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_the_data_is_there_after_a_restart_with_another_address(
    image: Image, host: Host, service: Service, ending: str
) -> None:
    def produce(first: int) -> int:
        producer = host.program("produce", "localhost:9092", str(first))
        producer.read()
        producer.tell("finish")
        written = producer.read()
        assert written["errors"] == []
        return written["end"]

    old = Container(host, image, service, {"KAFKA_NUM_PARTITIONS": "5"})
    old.wait_until_healthy()
    end = produce(0)
    staying = host.program("consume", "kafka:19092", "staying", is_in_container=True)
    staying.read()
    assert stored(host)["options"] == {"min.insync.replicas": "2", "num.partitions": "5"}
    if ending == "stop":
        assert old.stop() == 0
    else:
        old.kill()
    expected_clean_stops = 3 if ending == "stop" else 0
    assert cleanly_stopped_brokers(host) == expected_clean_stops

    new = Container(host, image, service)
    new.wait_until_healthy()
    assert new.address != old.address
    assert stored(host)["options"] == {"min.insync.replicas": "2"}
    end = produce(end)
    fresh = host.program("consume", "kafka:19092", "fresh", is_in_container=True)
    fresh.read()
    for consumer in (fresh, staying):
        consumer.tell(end)
        assert consumer.read() == list(range(end))


def test_the_entry_point_is_pid_1_without_root_and_reaps_orphans(
    image: Image, host: Host, service: Service
) -> None:
    kafka = Container(host, image, service)
    kafka.wait_until_healthy()
    assert (
        kafka.exec("cat", "/proc/1/cmdline").stdout.split("\0")[:-1] == image.config["Entrypoint"]
    )
    before = set(kafka.first.children())
    assert all(0 not in process.uids() for process in (kafka.first, *kafka.first.children(True)))

    kafka.exec("sh", "-c", "tail -f /dev/null >/dev/null 2>&1 &")
    (orphan,) = set(kafka.first.children()) - before
    orphan.kill()
    wait_until(lambda: not psutil.pid_exists(orphan.pid), "the orphan is reaped")


def test_the_container_is_not_healthy_before_it_has_applied_the_file(
    image: Image, host: Host, service: Service
) -> None:
    """A stopped PID 1 never learns that `up` has ended. The earlier start has left its /tmp."""
    earlier = Container(host, image, service)
    earlier.wait_until_healthy()
    earlier.kill()
    kafka = Container(host, image, service, {"KAFKA_NODE_ID": "1"})
    kafka.wait_for_line("ignored KAFKA_NODE_ID")
    wait_until(lambda: bool(kafka.first.children()), "`up` runs")
    kafka.first.suspend()
    wait_until(lambda: kafka.exec("kcluster", "status").returncode == 0, "the brokers run")
    assert kafka.health() == (1, "the cluster has not started")
    kafka.first.resume()
    kafka.wait_until_healthy()


def test_the_container_is_not_healthy_if_its_volume_differs_from_the_file(
    image: Image, host: Host, service: Service, project: Path
) -> None:
    file = project / "kcluster.toml"
    file.write_text("[topics.orders]\npartitions = 3\n")
    earlier = Container(host, image, service)
    earlier.wait_until_healthy()
    assert earlier.stop() == 0
    file.write_text("[topics.orders]\npartitions = 2\n")
    kafka = Container(host, image, service)
    kafka.wait_for_line(" is up; ")
    assert kafka.health() == (1, "kcluster.toml was not applied; the log says why")
    assert kafka.stop() == 0

    file.write_text('cluster = "shop"\n')
    kafka = Container(host, image, service, {"KAFKA_LISTENERS": "HOST://localhost:9092"})
    kafka.wait_until_healthy()
    assert "also has the data of cluster dev" in kafka.logs()
    assert "port 9092 can be reached only inside" in kafka.logs()


def test_sigterm_during_the_start_ends_the_container(
    image: Image, host: Host, service: Service
) -> None:
    kafka = Container(host, image, service)
    wait_until(lambda: any(host.directory.glob("kafka-data/dev/broker-*")), "a broker starts")
    assert kafka.stop() == 0
    Container(host, image, service).wait_until_healthy()


def test_the_container_ends_with_its_cluster_also_under_another_init(
    image: Image, host: Host, service: Service
) -> None:
    kafka = Container(host, image, service, init=["sh", "-c", '"$@"; exit $?', "init"])
    kafka.wait_until_healthy()
    kafka.exec("kcluster", "down")
    assert kafka.wait() == 0, kafka.logs()
    assert cleanly_stopped_brokers(host) == 3


def test_the_registry_and_the_read_only_tui_are_served_on_request(
    image: Image, host: Host, full_service: Service, project: Path
) -> None:
    (project / "kcluster.toml").write_text('cluster = "shop"\n')
    kafka = Container(host, image, full_service)
    kafka.wait_until_healthy()
    assert host.program("get", "http://localhost:8081/subjects").read() == [200, "[]"]
    from_service = host.program("get", "http://kafka:8081/subjects", is_in_container=True)
    assert from_service.read() == [200, "[]"]

    (address,) = re.findall(r"http://localhost:8092/\w+", kafka.logs())
    status, page = host.program("get", address).read()
    assert status == 200 and "kcluster top: shop" in page
    assert host.program("get", "http://localhost:8092/guess").read()[0] == 403
    (server,) = (child for child in kafka.first.children() if "--web" in child.cmdline())
    assert "--read-only" in server.cmdline()
    assert kafka.stop() == 0
    assert cleanly_stopped_brokers(host) == 3


def test_a_removed_variable_loses_its_effect_without_a_mounted_file(
    image: Image, host: Host, service: Service
) -> None:
    service |= {"volumes": service["volumes"][:1], "environment": {}}
    (image.root / "project" / "kcluster.toml").unlink(missing_ok=True)  # an earlier mount point
    for variables, options in (({"KAFKA_NUM_PARTITIONS": "5"}, {"num.partitions": "5"}), ({}, {})):
        kafka = Container(host, image, service, variables)
        kafka.wait_until_healthy()
        assert stored(host)["options"] == options
        assert kafka.stop() == 0


def test_a_start_that_up_refuses_names_the_variables(
    image: Image, host: Host, service: Service
) -> None:
    kafka = Container(host, image, service, {"KAFKA_CREATE_TOPICS": "invoices:1:5"})
    assert kafka.wait() == 1
    assert "cannot have 5 replicas" in kafka.logs()
    assert "KAFKA_CREATE_TOPICS" in kafka.logs()


@pytest.mark.parametrize(
    ("variable", "value", "why"),
    [
        ("KAFKA_NUM_PARTITIONS", "many", "KAFKA_NUM_PARTITIONS=many is not accepted"),
        ("KAFKA_ADVERTISED_LISTENERS", "SASL_SSL://kafka:19092", "asks for security"),
        ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@a:9093,2@b:9093", "several controllers"),
        ("KCLUSTER_WEB_PORT", "yes", "not a port"),
    ],
)
def test_a_wrong_variable_ends_the_container_with_the_reason(
    image: Image, host: Host, service: Service, variable: str, value: str, why: str
) -> None:
    kafka = Container(host, image, service, {variable: value})
    assert kafka.wait() == 2
    assert why in kafka.logs()
    assert variable in kafka.logs()


def test_the_scripts_are_where_kafkas_images_have_them_and_an_unused_volume_gets_a_warning(
    image: Image, host: Host, service: Service
) -> None:
    service["volumes"] += [{"type": "volume", "source": "old", "target": "/var/lib/kafka/data"}]
    kafka = Container(host, image, service)
    kafka.wait_until_healthy()
    assert kafka.exec("cub", "kafka-ready", "-b", "localhost:9092", "3", "30").returncode == 0
    for program in (
        "kafka-topics",
        "kafka-topics.sh",
        "/usr/bin/kafka-topics",
        "/opt/kafka/bin/kafka-topics.sh",
        "/opt/bitnami/kafka/bin/kafka-topics.sh",
    ):
        assert kafka.exec(program, "--list", "--bootstrap-server=kafka:19092").stdout == "orders\n"
    (warning,) = re.findall("warning: .*", kafka.logs())
    assert "the volume at /var/lib/kafka/data is not used, because the data is in /data" in warning
