"""After any faults, the steps that `kcluster status` prints mend the cluster, and what it says of
reads and writes is true. `make test-advice` runs the cases side by side."""

from __future__ import annotations

import pytest

from tests.support.advice.cases import Case, all_cases
from tests.support.advice.run import new_cluster, run_case

pytestmark = [
    pytest.mark.live,
    pytest.mark.long(target="advice"),
    pytest.mark.usefixtures("live_home"),
]


@pytest.mark.timeout(300)
@pytest.mark.parametrize("case", all_cases(), ids=str)
@pytest.mark.expects_traceback("DiskError: .*metadata log")
def test_status_leads_back(case: Case) -> None:
    run_case(case)


def test_status_names_the_partitions_that_kafka_3_6_refuses_for_too_few_replicas() -> None:
    with new_cluster("--like-kafka", "3.6") as cluster:
        cluster.compare_with_clients()
        status = cluster.status()
        assert status.named_after("writes with acks=all are refused") == {"one-0", "one-1", "one-2"}
        assert not status.is_ok
        assert "add replicas to one, " in status.text
        kill = ["kill-broker", "1", "--restart-after", "1s", "--wait", "recovered"]
        report = cluster.run(*kill, "-c", cluster.name).stdout
        assert "had no leader" in report and "not over yet" not in report
        cluster.take_step(f"kcluster topic alter one -X min.insync.replicas=1 -c {cluster.name}")
        assert cluster.status().is_ok
        cluster.compare_with_clients()


def test_the_last_delay_of_a_disk_fault_that_has_ended_needs_no_command() -> None:
    with new_cluster() as cluster:
        cluster.compare_with_clients()
        cluster.take_step(f"kcluster fault disk 2 --slow 10s --for 3s -c {cluster.name}")
        cluster.write_for(1)
        status = cluster.status()
        assert "waiting for the last delay of a disk fault that has ended" in status.text
        assert cluster.await_end_of_recovery().is_ok
