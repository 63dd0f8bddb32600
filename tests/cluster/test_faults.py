"""`cluster.fault` and `cluster.chaos`: a program breaks parts of its cluster."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

import pytest

from kcluster import AsyncCluster, Cluster
from kcluster.basics.process_ids import COORDINATOR
from kcluster.errors import ApiError, ArgumentError, InvalidInput, NotFound, UsageError
from kcluster.wire.bus import control as c
from kcluster.wire.bus.request_fault import RequestFault
from tests.support.commands import kcluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


def test_a_link_is_cut_until_the_end_of_the_block(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=1)
    leader = cluster.wait_for_leader("orders-0")
    with cluster.fault.link(leader, [id for id in (1, 2, 3) if id != leader]) as fault:
        assert [active.number for active in cluster.status().faults] == [fault.number]
        assert "drops all messages" in repr(fault)
    assert cluster.status().faults == []
    orders.send("book")


def test_requests_fail_as_often_as_it_is_said(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=1)
    cluster.fault.request("Produce", error="NOT_LEADER_OR_FOLLOWER", topic="orders", times=2)
    orders.send("book")
    assert [record.value for record in orders.records()] == [b"book"]
    assert cluster.status().faults == []


@pytest.mark.filterwarnings("error::UserWarning")
@pytest.mark.parametrize("is_created_first", [True, False])
def test_a_request_fault_takes_the_name_of_a_partition(
    cluster: Cluster, is_created_first: bool
) -> None:
    if is_created_first:
        cluster.topic("orders", num_partitions=2)
    cluster.fault.request("Produce", error="INVALID_RECORD", topic="orders-1")
    orders = cluster.topic("orders", num_partitions=2)
    orders.send("book", partition=0)
    with pytest.raises(ApiError, match="INVALID_RECORD"):
        orders.send("book", partition=1)
    same_name = cluster.topic("orders-1", num_partitions=1)
    with pytest.raises(ApiError, match="INVALID_RECORD"):
        same_name.send("book")
    orders.send("book", partition=1)


def test_a_request_fault_that_cannot_match_causes_a_warning_or_an_error(cluster: Cluster) -> None:
    cluster.topic("orders", num_partitions=3)
    with pytest.warns(UserWarning, match="no partition orders-3; .* are 0 to 2") as caught:
        cluster.fault.request("Produce", close=True, topic="orders", partition=3)
    assert caught[0].filename == __file__
    with pytest.raises(InvalidInput, match="name no partitions"):
        cluster.fault.request("Metadata", close=True, topic="orders-0")
    result = kcluster("fault", "request", "--close", "--topic", "orders-9", "-c", cluster.name)
    assert "there is no partition orders-9" in result.stderr


def test_a_fault_can_refuse_a_new_topic_that_is_named_like_a_partition(cluster: Cluster) -> None:
    cluster.topic("orders", num_partitions=3)
    cluster.fault.request("CreateTopics", error="POLICY_VIOLATION", topic="orders-1")
    with cluster.admin() as admin, pytest.raises(ApiError, match="POLICY_VIOLATION"):
        admin.create_topic("orders-1")


def test_heal_refuses_a_fault_of_another_cluster(cluster: Cluster) -> None:
    own = cluster.fault.clients(delay=0.01)
    with Cluster(1) as other:
        foreign = other.fault.clients(delay=0.01)
        with pytest.raises(ArgumentError, match="is not a fault of cluster"):
            cluster.heal(foreign)
    assert own.is_active
    with Cluster.attach(cluster.name) as same:
        same.heal(own)
    assert cluster.fault.active() == []


def test_evict_refuses_a_group_that_does_not_exist(cluster: Cluster) -> None:
    with pytest.raises(NotFound, match="there is no group typo"):
        cluster.evict("typo")


def test_heal_ends_all_faults_and_resumes_brokers(cluster: Cluster) -> None:
    cluster.fault.clients(2, delay=0.01)
    cluster.fault.disk(1, slow=0.001)
    cluster.pause(3)
    cluster.heal()
    assert cluster.status().faults == []
    assert {broker.state for broker in cluster.status().brokers} == {"running"}


def test_an_impossible_fault_is_refused(cluster: Cluster) -> None:
    with pytest.raises(UsageError, match="cannot have this fault"):
        cluster.fault.request("Heartbeat", topic="orders", error=6)


@pytest.mark.extended
def test_a_scenario_breaks_the_cluster_until_the_end_of_the_block(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=1)
    with cluster.chaos("flaky-answers", seed=1, min_faults=1) as chaos:
        sent = 0
        while not chaos.faults_struck:
            orders.send(str(sent))
            sent += 1
    assert (chaos.report["verdict"], chaos.report["lost"]) == ("ok", 0)
    assert chaos.faults_struck == chaos.report["faults_struck"] > 0
    assert len(orders.records()) == sent


@pytest.mark.extended
def test_a_repair_ends_a_scenario_that_a_test_has_left_running(cluster: Cluster) -> None:
    chaos = cluster.chaos("flaky-answers", seed=1)
    cluster.repair()
    assert chaos.report["lost"] == 0  # A scenario has its report only when it has ended.
    assert cluster.fault.active() == []


def test_faults_take_only_numbers_for_brokers(cluster: Cluster) -> None:
    with pytest.raises(ArgumentError, match="brokers"):
        cluster.fault.disk("coordinator", full=True)
    with pytest.raises(ArgumentError, match="brokers"):
        cluster.fault.clients("coordinator")
    with pytest.raises(ArgumentError, match="brokers"):
        cluster.fault.request("Produce", close=True, brokers=["coordinator"])


def test_a_command_with_a_wrong_type_is_refused_without_a_timeout(cluster: Cluster) -> None:
    with pytest.raises(UsageError, match="invalid command"):
        cluster._local.control.run_command(c.SetFault(RequestFault(brokers=[], client_id=7), None))


@pytest.mark.extended
def test_the_timeout_of_a_repair_limits_the_start_of_a_broker(cluster: Cluster) -> None:
    cluster.kill(2)
    with pytest.raises(UsageError, match="broker 2"):
        cluster.repair(timeout=0.001)
    cluster.repair()


@pytest.mark.long
def test_a_scenario_without_a_fault_fails_by_default(cluster: Cluster, tmp_path: Path) -> None:
    late = tmp_path / "late.toml"
    late.write_text('[[steps]]\nat = "1h"\nrun = "kill-broker 1"')
    with cluster.chaos(str(late), min_faults=0):
        pass

    async def without_fault(same: AsyncCluster) -> None:
        with pytest.raises(UsageError, match=r"no fault was triggered .*faults is 1") as refused:
            async with await same.chaos(str(late)) as chaos:
                pass
        assert (refused.value.exit_code, chaos.report["verdict"]) == (10, "untested")

    with AsyncCluster.of(cluster) as same:
        asyncio.run(without_fault(same))
    with pytest.raises(KeyError), cluster.chaos(str(late), min_faults=1) as chaos:
        raise KeyError
    assert chaos.report["verdict"] == "failed"


@pytest.mark.long
def test_a_scenario_that_names_an_unknown_broker_raises(cluster: Cluster, tmp_path: Path) -> None:
    wrong = tmp_path / "wrong.toml"
    wrong.write_text('duration = "2s"\n[[steps]]\nat = "0s"\nrun = "kill-broker 9"')
    with pytest.raises(UsageError, match="incomplete") as refused:
        cluster.chaos(str(wrong)).wait()
    assert "incomplete: kill-broker 9: no broker 9" in refused.value.what


@pytest.mark.extended
def test_an_unknown_scenario_is_refused(cluster: Cluster) -> None:
    with pytest.raises(InvalidInput, match="there is no scenario 'no such one'") as refused:
        cluster.chaos("no such one")
    assert refused.value.hint == "kcluster chaos ls"


async def _break(cluster: Cluster) -> None:
    with AsyncCluster.of(cluster) as same:
        async with await same.fault.link(1, "controller", delay=0.01) as fault:
            assert (await same.status()).faults[0].number == fault.number
        assert (await same.status()).faults == []


def test_an_event_loop_can_do_the_same(cluster: Cluster) -> None:
    asyncio.run(_break(cluster))


def test_a_kill_waits_for_its_step_and_reports_the_steps(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=1)
    orders.send("book")
    leader = cluster.wait_for_leader("orders-0")
    killed = cluster.failover(leader_of="orders-0", power_loss=True, wait="recovered")
    assert (killed.ids, killed.steps[-1].event) == ([leader], "recovered")
    assert any("power" in event.text for event in cluster.events())
    assert [record.value for record in orders.records()] == [b"book"]
    with pytest.raises(InvalidInput, match="cannot be used together"):
        cluster.kill(1, signal="term", power_loss=True)
    assert cluster.kill(1, 2, signal="term") == 1
    assert cluster.kill(random=True) == 3
    assert cluster.start() == [1, 2, 3]


def test_a_kill_that_misses_its_step_raises_a_timeout(cluster: Cluster) -> None:
    with pytest.raises(TimeoutError, match="'recovered' was not reached"):
        cluster.kill(1, wait="recovered", restart_after=60, timeout=0.1)


def test_a_leader_is_killed_ahead_of_its_paused_followers(cluster: Cluster) -> None:
    cluster.topic("orders", num_partitions=1).send("book")
    leader = cluster.wait_for_leader("orders-0")
    killed = cluster.failover(leader_of="orders-0", pause_followers=True, restart_after=0.1)
    assert (killed.ids, killed.lost) == ([leader], 0)


def test_the_active_faults_can_be_listed_and_healed(cluster: Cluster) -> None:
    begun = cluster.fault.link("1>2")
    [active] = cluster.fault.active()
    assert active.text == begun.text
    active.heal()
    assert cluster.fault.active() == []


@pytest.mark.extended
@pytest.mark.parametrize("processes", [[1], [1, COORDINATOR]])
@pytest.mark.expects_traceback("DiskError: .*metadata log")
def test_a_repair_starts_the_coordinator_for_brokers_whose_logs_have_failed(
    processes: list[int],
) -> None:
    with Cluster(1) as cluster:
        topic = cluster.topic("orders", num_partitions=1)
        topic.send("kept")
        cluster.fault.disk(*processes, full=True)
        with cluster.producer(acks=0) as producer:
            producer.send("orders", "refused")
        wait_until(lambda: "failed log" in str(cluster.status().problems), "the log has failed")
        with contextlib.suppress(UsageError):  # On a full disk, it may have ended by itself.
            cluster.kill(COORDINATOR)
        cluster.repair()
        assert topic.records()[0].value == b"kept"
