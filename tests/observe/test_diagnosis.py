"""The diagnosis names what a cluster waits for, and steps in an order in which they work."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.observe.diagnosis import texts
from kcluster.observe.diagnosis.availability import describe_availability
from kcluster.observe.diagnosis.problems import (
    diagnose,
    way_back,
    with_health,
    without_topic_problems,
)
from kcluster.observe.snapshot import (
    BrokerStatus,
    ClusterSnapshot,
    CoordinatorStatus,
    PartitionStatus,
    ReplicaStatus,
    SupervisorStatus,
)
from kcluster.wire.bus.faults import ActiveFault
from kcluster.wire.bus.losses import Loss

KILLED = {"state": "killed", "is_fenced": True}
BROKEN = {"state": "failed", "is_fenced": True, "start_failure": "its directory is not its own"}
FULL_DISK = ActiveFault(1, "disk", "2", "has no free space", since_ms=0)
CUT_LINK = ActiveFault(1, "link", "2-all", "drops all messages", since_ms=0)


def cluster(brokers=None, coordinator=None, failed_log=None, faults=(), **state) -> ClusterSnapshot:
    """Three brokers with the partition t-0. `brokers` has the changed fields of each broker."""
    statuses = [
        replace(
            BrokerStatus(id, 1, "running", "", 0, "", is_fenced=False, segments=1),
            **(brokers or {}).get(id, {}),
        )
        for id in (1, 2, 3)
    ]
    replicas = [
        ReplicaStatus(broker.id, "offline", problem="ENOSPC")
        if broker.id == failed_log
        else ReplicaStatus(broker.id, "behind" if broker.state == "running" else "down")
        for broker in statuses
    ]
    partition = PartitionStatus("t", 0, 1, 0, isr=[1, 2, 3], elr=[], replicas=replicas)
    snapshot = ClusterSnapshot(
        schema=1,
        name="dev",
        health="",
        problems=[],
        cluster_id="",
        bootstrap="",
        directory="",
        supervisor=SupervisorStatus(1),
        coordinator=replace(CoordinatorStatus(1, "running", "", 9), **(coordinator or {})),
        brokers=statuses,
        partitions=[replace(partition, **state)],
        faults=list(faults),
    )
    return with_health(snapshot)


def steps(snapshot: ClusterSnapshot) -> list[str]:
    return [step.words for step in way_back(diagnose(snapshot))]


def advice(snapshot: ClusterSnapshot) -> str:
    return "\n".join(texts.describe_way_back(diagnose(snapshot)))


def test_a_healthy_cluster_has_no_problem_and_gets_no_advice() -> None:
    assert (cluster().health, diagnose(cluster()), advice(cluster())) == ("ok", [], "")


def test_a_fault_has_a_step_and_leaves_the_cluster_healthy() -> None:
    snapshot = cluster(faults=[FULL_DISK])
    assert (snapshot.health, snapshot.problems, steps(snapshot)) == ("ok", [], ["heal 1"])


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ("killed", ["start-broker --coordinator 2"]),
        ("paused", ["resume-broker --coordinator", "start-broker 2"]),
        ("running", ["start-broker 2"]),
    ],
)
def test_a_broker_needs_the_coordinator_first(state: str, expected: list[str]) -> None:
    assert steps(cluster({2: KILLED}, {"state": state})) == expected


@pytest.mark.parametrize(
    ("coordinator", "faults", "expected"),
    [
        ("running", [], ["restart-broker 2"]),
        ("running", [FULL_DISK], ["heal 1"]),
        ("killed", [FULL_DISK], ["heal 1", "start-broker --coordinator", "restart-broker 2"]),
    ],
)
def test_a_failed_log_gets_exactly_one_restart(coordinator, faults, expected) -> None:
    broker = {"disabling_faults": [fault.number for fault in faults]}
    snapshot = cluster({2: broker}, {"state": coordinator}, failed_log=2, faults=faults)
    assert steps(snapshot) == expected
    words = " ".join(map(texts.describe_step, way_back(diagnose(snapshot))))
    assert words.count("restart broker 2") == 1


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ({"elr": [3]}, "broker 3, the last in-sync replica"),
        ({"elr": [2, 3]}, "broker 2 or broker 3, the last in-sync replicas"),
        ({"elr": [1, 3]}, "an election"),
        ({"last_known_elr": [1, 2, 3]}, "brokers 2 and 3, to compare the logs"),
    ],
)
def test_a_partition_without_a_leader_names_what_it_waits_for(state, expected) -> None:
    snapshot = cluster({2: KILLED, 3: KILLED}, leader=-1, isr=[], **state)
    assert snapshot.health == "unavailable"
    assert diagnose(snapshot)[0].waits_for.startswith(expected)
    assert steps(snapshot) == ["start-broker 2 3"]


def test_an_unclean_election_is_advised_only_when_no_complete_replica_can_start() -> None:
    assert "unclean" not in advice(cluster({2: KILLED, 3: BROKEN}, leader=-1, isr=[], elr=[2, 3]))
    snapshot = cluster({2: KILLED, 3: BROKEN}, leader=-1, isr=[], elr=[3])
    step, safe_way, last_resort = advice(snapshot).splitlines()
    assert step == "next: kcluster start-broker 2"
    assert safe_way.endswith("then run kcluster repair")
    assert last_resort.endswith(f"--unclean t-0  # {texts.LOSS_WARNING}")
    assert "unclean" not in texts.explain_problems(snapshot)[1]


def test_no_unclean_election_is_advised_while_a_complete_replica_starts_again() -> None:
    snapshot = cluster({3: BROKEN | {"state": "starting"}}, leader=-1, isr=[], elr=[3])
    assert "unclean" not in advice(snapshot)


def test_a_replica_of_a_removed_broker_gets_no_step() -> None:
    snapshot = cluster({3: KILLED}, leader=-1, isr=[], elr=[3])
    assert steps(replace(snapshot, brokers=snapshot.brokers[:2])) == []


def test_no_broker_is_started_for_a_coordinator_that_cannot_start() -> None:
    snapshot = cluster({2: KILLED}, {"state": "failed", "start_failure": "its log is damaged"})
    assert steps(snapshot) == []
    assert "its log is damaged" in texts.explain_problems(snapshot)[0]
    assert advice(snapshot).startswith("no command fixes")


def test_a_start_that_a_fault_has_failed_is_tried_again_after_the_fault() -> None:
    snapshot = cluster({2: BROKEN | {"disabling_faults": [1]}}, faults=[FULL_DISK])
    assert advice(snapshot) == "next: kcluster heal 1\nthen: kcluster start-broker 2"


POSSIBLE_LOSS = Loss(topic="t", topic_id="", partition=0, at_ms=5, causes=["before_start"])


@pytest.mark.parametrize("isr", [[1], [1, 2, 3]])
def test_a_possible_loss_is_the_first_warning_and_no_problem(isr: list[int]) -> None:
    lossy = cluster(isr=isr, may_lack_records=len(isr) == 1)
    lossy = with_health(replace(lossy, losses=[POSSIBLE_LOSS], changed_packages=["zmq"]))
    assert (lossy.health, lossy.problems) == (cluster(isr=isr).health, cluster(isr=isr).problems)
    assert next(texts.describe_warnings(lossy)) == (
        "acknowledged records may be lost in t-0, because no replica was known to be complete when"
        " the cluster started (shown until the cluster stops)",
        "kcluster why t-0 -c dev",
    )


def test_each_cause_has_a_warning_and_lost_commits_come_last() -> None:
    lost = replace(POSSIBLE_LOSS, causes=["power_loss"]).with_offsets(range(1_000))
    losses = [
        replace(lost, topic="__consumer_offsets", groups=["billing", "a\x1b"]),
        lost,
        replace(lost, partition=1, is_upper_bound=True),
        replace(lost, topic="u", causes=["unclean_election"]).with_offsets(range(1)),
    ]
    warnings = list(texts.describe_warnings(replace(cluster(), losses=losses)))
    assert [(text.partition(", because")[0], hint.split()[2]) for text, hint in warnings] == [
        ("up to 2,000 acknowledged records are lost in t-0, t-1", "t-0"),
        ("1 acknowledged record is lost in u-0", "u-0"),
        (
            r"groups a\x1b, billing may have lost commits: 1,000 acknowledged records are lost in"
            " __consumer_offsets-0",
            "__consumer_offsets-0",
        ),
    ]


def test_unknown_losses_are_a_warning() -> None:
    [(text, hint)] = texts.describe_warnings(replace(cluster(), unknown_losses="it is so"))
    assert text == "it is unknown whether acknowledged records are lost, because it is so"
    assert hint == "kcluster down -c dev && kcluster up -c dev"


@pytest.mark.parametrize(
    ("snapshot", "expected"),
    [
        (cluster(), "each partition has a leader"),
        (cluster({2: KILLED}, isr=[1, 3]), "each partition has a leader"),
        (cluster(leader=-1), "writes and reads are refused: t-0"),
        (cluster(failed_log=1), "writes and reads are refused: t-0"),
        (cluster({1: KILLED}), "writes and reads get no response: t-0"),
        (cluster(isr=[1], min_isr=2), "writes with acks=all are refused: t-0"),
        (cluster({2: KILLED}), "writes with acks=all wait: t-0"),
        (cluster(failed_log=2), "writes with acks=all wait: t-0"),
        (cluster(faults=[FULL_DISK]), "requests may also fail because of fault 1"),
        (cluster(dict.fromkeys((1, 2, 3), KILLED)), "all writes and reads fail"),
    ],
)
def test_each_state_of_a_partition_has_its_effect_on_clients(snapshot, expected) -> None:
    [line] = describe_availability(snapshot)
    assert line.startswith(expected)


@pytest.mark.parametrize(
    ("state", "fault", "expected"),
    [
        ("running", CUT_LINK, "may be refused"),
        ("paused", CUT_LINK, "are refused"),
        ("running", FULL_DISK, "are refused"),
    ],
)
def test_a_broker_that_is_cut_off_may_still_act_as_a_leader(state, fault, expected) -> None:
    broker = {"state": state, "is_fenced": True, "disabling_faults": [1]}
    snapshot = cluster({2: broker}, faults=[fault], leader=-1)
    assert next(describe_availability(snapshot)).startswith(f"writes and reads {expected}: t-0")


def test_new_idempotent_producers_need_the_coordinator() -> None:
    lines = describe_availability(cluster(coordinator={"state": "killed"}))
    assert any(line.startswith("new idempotent producers may wait") for line in lines)


SLOW_CLIENTS = ActiveFault(1, "clients", "2", "delays all responses by 200 ms", since_ms=0)
STALL = "the high watermark of t-0 is stalled"


def stalled(*, fault_ended_ms=0, **changes) -> ClusterSnapshot:
    """A minute after the start, the high watermark waits for broker 2."""
    snapshot = cluster(stalled_by=[2], **changes)
    return with_health(replace(snapshot, at_ms=60_000, fault_ended_ms=fault_ended_ms))


@pytest.mark.parametrize("changes", [{}, {"faults": [SLOW_CLIENTS]}, {"fault_ended_ms": 40_000}])
def test_a_stall_that_nothing_explains_degrades_the_cluster(changes) -> None:
    snapshot = stalled(**changes)
    assert snapshot.health == "degraded"
    assert snapshot.problems == ["the high watermark of t-0 is stalled"]
    assert next(describe_availability(snapshot)).startswith("writes with acks=all wait: t-0")
    assert "needs no command" not in advice(snapshot)


@pytest.mark.parametrize(
    ("changes", "problems"),
    [
        ({"faults": [CUT_LINK]}, []),
        ({"fault_ended_ms": 59_000}, []),
        ({"brokers": {2: {"since_ms": 59_000}}}, []),
        ({"brokers": {2: {"state": "paused"}}}, ["broker 2 is paused"]),
    ],
)
def test_an_explained_stall_is_reported_and_leaves_the_health_to_its_cause(changes, problems):
    snapshot = stalled(**changes)
    assert (snapshot.is_healthy, snapshot.problems) == (not problems, problems)
    assert texts.describe_problem(diagnose(snapshot)[-1]) == f"{STALL}, waiting for broker 2"


@pytest.mark.parametrize(("adding", "expected"), [([], ["reassign --throttle none"]), ([3], [])])
def test_a_throttle_gets_a_step_unless_it_only_slows_down_a_reassignment(adding, expected):
    assert steps(cluster(isr=[1, 2], throttled=[3], adding=adding)) == expected


def test_a_reassignment_is_a_problem_while_writes_wait_for_its_replicas() -> None:
    snapshot = cluster(isr=[1], adding=[2, 3], throttled=[2, 3], min_isr=2)
    assert (snapshot.health, steps(snapshot)) == ("degraded", ["reassign --throttle none"])


def test_a_leader_that_awaits_the_dead_coordinator_serves_nobody() -> None:
    snapshot = cluster({1: {"awaits_confirmation": True}}, coordinator={"state": "killed"})
    assert "broker 1 serves no clients" in snapshot.problems[1]
    effect = next(describe_availability(snapshot))
    assert effect.startswith("writes and reads get no response: t-0")
    assert steps(snapshot) == ["start-broker --coordinator"]


def test_too_few_replicas_for_min_isr_are_a_problem_that_holds_up_no_recovery() -> None:
    snapshot = cluster(min_isr=4)
    assert snapshot.problems == ["1 partition with fewer replicas than min.insync.replicas"]
    assert "add replicas to t, or lower min.insync.replicas and risk a loss" in advice(snapshot)
    assert without_topic_problems(snapshot).is_healthy
