"""After `wait_for_group`, a consumer with default settings gets the next record."""

from __future__ import annotations

import select
import statistics
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import pytest
from confluent_kafka import Consumer, TopicPartition

from kcluster import Cluster
from kcluster.basics import clock
from kcluster.cluster import member_positions, waiting
from kcluster.cluster.failure_report import report_lines
from tests.support.cluster import default_consumer
from tests.support.waiting import wait_until

pytestmark = pytest.mark.live


@pytest.fixture
def without_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let only the members' positions end a wait, before the test times out."""
    monkeypatch.setattr(member_positions, "POSITIONS_S", 3600)


@contextmanager
def python(*arguments: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([sys.executable, "-P", *arguments], stdout=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def service_gets_records(cluster: Cluster, library: str, name: str) -> bool:
    topic = cluster.topic(name, 3)
    with python(default_consumer.__file__, library, cluster.bootstrap, name, name, "3") as service:
        cluster.wait_for_group(name)
        for partition in range(3):
            topic.send(str(partition), partition=partition)
        has_output, _, _ = select.select([service.stdout], [], [], 20)
        return bool(has_output) and service.stdout.readline() == b"0 1 2\n"


def member(cluster: Cluster, group: str, reset: str = "latest") -> closing[Consumer]:
    """Return a consumer that joins at once, but looks up its position only when it is polled."""
    consumer = Consumer(
        {"bootstrap.servers": cluster.bootstrap, "group.id": group, "auto.offset.reset": reset}
    )
    consumer.subscribe(["orders"], on_assign=lambda *_: None)
    return closing(consumer)


def accept_assignment(consumer: Consumer) -> None:
    def is_assigned() -> bool:
        consumer.poll(0.01)
        return bool(consumer.assignment())

    wait_until(is_assigned)


@pytest.mark.usefixtures("without_limit")
@pytest.mark.parametrize("library", default_consumer.LIBRARIES)
def test_a_default_consumer_gets_the_next_records(cluster: Cluster, library: str) -> None:
    assert service_gets_records(cluster, library, "orders")


@pytest.mark.usefixtures("without_limit")
def test_a_share_consumer_gets_the_next_record(cluster: Cluster) -> None:
    orders = cluster.topic("orders", 1)

    def read() -> bytes:
        with cluster.share_consumer("orders", group_id="jobs") as consumer:
            return consumer.poll(20_000)[0].value

    with ThreadPoolExecutor() as pool:
        value = pool.submit(read)
        cluster.wait_for_group("jobs")
        orders.send("book")
        assert value.result() == b"book"


@pytest.mark.extended
@pytest.mark.parametrize("wait", [Cluster.wait_for_group, Cluster.wait_for_no_lag])
def test_a_member_that_never_fetches_is_not_mistaken_for_one_of_another_group(
    cluster: Cluster, wait
) -> None:
    cluster.topic("orders", 1)
    with member(cluster, "shipping") as other, member(cluster, "billing"):
        accept_assignment(other)
        wait_until(lambda: cluster._own_admin.describe_group("billing").state == "Stable")
        start = clock.monotonic()
        assert wait(cluster, "billing").state == "Stable"
        assert clock.monotonic() - start >= member_positions.POSITIONS_S


@pytest.mark.usefixtures("without_limit")
def test_a_committed_offset_is_a_position(cluster: Cluster) -> None:
    cluster.topic("orders", 1)
    cluster._own_admin.commit("billing", {("orders", 0): 0})
    with member(cluster, "billing"):
        assert cluster.wait_for_group("billing").state == "Stable"


@pytest.mark.usefixtures("without_limit")
def test_the_timeout_ends_the_wait_for_positions_without_an_error(cluster: Cluster, caplog) -> None:
    cluster.topic("orders", 1)
    with member(cluster, "billing"):
        wait_until(lambda: cluster._own_admin.describe_group("billing").state == "Stable")
        assert cluster.wait_for_group("billing", timeout=0.1).state == "Stable"
    assert "they may skip the next records" in caplog.text


@pytest.mark.usefixtures("without_limit")
@pytest.mark.parametrize(
    ("reset", "sent", "has_skipped"),
    [("latest", 2, True), ("latest", 0, False), ("earliest", 2, False)],
)
def test_the_report_names_skipped_records(
    cluster: Cluster, reset: str, sent: int, has_skipped: bool
) -> None:
    since_ns = clock.monotonic_ns()
    orders = cluster.topic("orders", 1)
    for _ in range(sent):
        orders.send("book")
    with member(cluster, "billing", reset) as consumer:
        accept_assignment(consumer)
        cluster.wait_for_group("billing")
    report = "\n".join(report_lines(cluster, since_ns, None))
    assert (
        "'rdkafka' has skipped the records of orders-0 before offset 2" in report
    ) == has_skipped
    assert ("auto.offset.reset=earliest" in report) == has_skipped
    assert "skipped" not in "\n".join(report_lines(cluster, clock.monotonic_ns(), None))


@pytest.mark.usefixtures("without_limit")
def test_a_member_that_has_read_all_and_looks_up_the_end_skips_nothing(cluster: Cluster) -> None:
    since_ns = clock.monotonic_ns()
    cluster.topic("orders", 1).send("book")
    with member(cluster, "billing", "earliest") as consumer:
        assert consumer.poll(20).value() == b"book"
        assert consumer.get_watermark_offsets(TopicPartition("orders", 0)) == (0, 1)
        cluster.wait_for_group("billing")
    assert "skipped" not in "\n".join(report_lines(cluster, since_ns, None))


@pytest.mark.extended
def test_a_fetch_from_before_the_wait_is_no_position(cluster: Cluster) -> None:
    cluster.topic("orders", 1)
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": "billing"}
    with closing(Consumer(settings | {"fetch.wait.max.ms": 5000})) as consumer:
        consumer.subscribe(["orders"])
        accept_assignment(consumer)
        cluster.wait_for_group("billing")
        consumer.unassign()
        start = clock.monotonic()
        cluster.wait_for_group("billing", timeout=1)
        assert clock.monotonic() - start >= 1


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("library", default_consumer.LIBRARIES)
@pytest.mark.parametrize("busy_processes", [0, 8], ids=["idle", "busy"])
def test_the_pattern_of_the_guide_passes_each_time(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, library: str, busy_processes: int
) -> None:
    """With `-s`, this prints how long the waits for positions have taken."""
    costs = []

    def timed(*arguments):
        start = clock.monotonic()
        group = member_positions.wait_for_positions(*arguments)
        costs.append(clock.monotonic() - start)
        return group

    monkeypatch.setattr(waiting, "wait_for_positions", timed)
    with ExitStack() as stack, ThreadPoolExecutor(8) as pool:
        for _ in range(busy_processes):
            stack.enter_context(python("-c", "while True: pass"))
        rounds = [pool.submit(service_gets_records, cluster, library, f"t{n}") for n in range(50)]
        passed = sum(round.result() for round in rounds)
    median = statistics.median(costs)
    print(f"{library}, {busy_processes} busy: median {median:.2f} s, max {max(costs):.2f} s")
    assert passed == 50
