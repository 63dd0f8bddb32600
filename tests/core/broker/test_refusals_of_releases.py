"""With `--like-kafka`, a cluster refuses what its release refuses, and no more.

Each test has the releases on both sides of a change; "" stands for a cluster without the option.
"""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TRANSACTIONS_TOPIC
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import BROKER_RESOURCE, TOPIC_RESOURCE
from kcluster.errors import ErrorCode
from kcluster.wire.messages import alter_configs as legacy
from kcluster.wire.messages import incremental_alter_configs as alter
from kcluster.wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kcluster.wire.messages.streams_group_heartbeat import (
    Subtopology,
    TaskIds,
    TaskOffset,
    Topology,
)
from tests.support.core.broker.groups_harness import Groups, commit, errors_of
from tests.support.core.broker.harness import BrokerHarness, produce, produced
from tests.support.core.broker.transactions_harness import (
    Transactions,
    add,
    end,
    errors,
    initialize,
)
from tests.support.core.controller.harness import ControllerHarness
from tests.support.core.controller.topic_requests import forward
from tests.support.core.coordinators.groups.streams import beat

MIN_ISR = "min.insync.replicas"
SET = 0
DELETE = 1
TOO_FEW = ErrorCode.NOT_ENOUGH_REPLICAS
STALE = ErrorCode.STALE_MEMBER_EPOCH
TOPOLOGY = Topology(0, [Subtopology("0", ["orders"])])

ACCEPTED = 0, None
NOT_ALTERED = (
    ErrorCode.INVALID_CONFIG,
    "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
)
NOT_REMOVED = (
    ErrorCode.INVALID_CONFIG,
    "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
)


def written(harness, acks=-1):
    harness[1].send_request(produce(b"a", acks=acks), 9)
    harness.deliver()
    return produced(harness[1].answer()).error_code


@pytest.mark.parametrize(("release", "error"), [("3.6", TOO_FEW), ("3.7", 0), ("", 0)])
def test_acks_all_needs_more_replicas_than_a_partition_has_only_in_kafka_3_6(release, error):
    harness = BrokerHarness(like_kafka=release)
    harness.create([1])
    assert [written(harness), written(harness)] == [0, 0]  # From now on, the fast path serves it.
    harness.commit_metadata(r.ConfigChanged(TOPIC_RESOURCE, "orders", MIN_ISR, "2"))
    assert [written(harness), written(harness, acks=1)] == [error, 0]
    assert harness[1].log.high_watermark == (3 if error else 4)


@pytest.mark.parametrize(
    ("release", "errors"), [("3.6", {ErrorCode.COORDINATOR_NOT_AVAILABLE}), ("3.7", set())]
)
def test_offsets_need_as_many_replicas_as_records(release, errors):
    groups = Groups(like_kafka=release, min_insync_replicas="2")
    assert errors_of(groups.ask(commit(8), 8)) == errors


@pytest.mark.parametrize(("release", "markers"), [("3.6", 0), ("3.7", 1)])
def test_markers_need_as_many_replicas_as_records(release, markers):
    transactions = Transactions(like_kafka=release)
    harness = transactions.harness
    harness.commit_metadata(
        r.ConfigChanged(TOPIC_RESOURCE, TRANSACTIONS_TOPIC, MIN_ISR, "2"),
        r.ConfigChanged(TOPIC_RESOURCE, "orders", MIN_ISR, "2"),
    )
    transactions.ask(initialize(), 4)  # The broker gets its first block of producer ids.
    initialized = transactions.ask(initialize(), 4)
    producer = ProducerIdAndEpoch(initialized.producer_id, initialized.producer_epoch)
    assert errors(transactions.ask(add(producer, 0), 3)) == [0]
    assert transactions.ask(end(producer), 3).error_code == 0
    assert harness[1].log.log_end_offset == markers
    harness.commit_metadata(r.ConfigChanged(TOPIC_RESOURCE, "orders", MIN_ISR, "1"))
    harness.wait(5_000)
    assert transactions.state() == "COMPLETE_COMMIT"


@pytest.mark.parametrize("release", ["4.2", "4.3", "4.4", ""])
@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"instance_id": "one"}, "Static membership is not yet supported."),
        ({"task_offsets": []}, "TaskOffsets are not supported yet."),
        ({"task_end_offsets": [TaskOffset("0", 0, 5)]}, "TaskEndOffsets are not supported yet."),
        ({}, None),
    ],
)
def test_a_streams_member_may_be_static_and_have_offsets_from_4_4_on(release, fields, problem):
    response = Groups(like_kafka=release).ask(beat(topology=TOPOLOGY, **fields), 0)
    is_refused = problem and release in ("4.2", "4.3")
    expected = (ErrorCode.INVALID_REQUEST, problem) if is_refused else ACCEPTED
    assert (response.error_code, response.error_message) == expected


@pytest.mark.parametrize(
    ("release", "problem"), [("4.3", "WarmupTasks are not supported yet."), ("4.4", None)]
)
def test_a_streams_member_may_report_warm_up_tasks_from_4_4_on(release, problem):
    groups = Groups(like_kafka=release)
    epoch = groups.ask(beat(topology=TOPOLOGY), 0).member_epoch
    response = groups.ask(beat(epoch=epoch, warmup_tasks=[TaskIds("0", [0])]), 0)
    assert response.error_message == problem


@pytest.mark.parametrize(
    ("release", "errors"), [("4.0", {STALE}), ("4.2", {STALE}), ("4.3", set()), ("", set())]
)
def test_a_consumer_may_commit_with_an_earlier_epoch_from_4_3_on(release, errors):
    groups = Groups(like_kafka=release)

    def heartbeat(member, epoch, topic):
        request = ConsumerGroupHeartbeatRequest(
            group_id="g",
            member_id=member,
            member_epoch=epoch,
            instance_id=None,
            rack_id=None,
            rebalance_timeout_ms=60_000,
            subscribed_topic_names=[topic],
            topic_partitions=None if epoch else [],
        )
        return groups.ask(request, 1).member_epoch

    def committed(epoch):
        return errors_of(groups.ask(commit(member_id="a", generation_id_or_member_epoch=epoch), 9))

    earlier = heartbeat("a", 0, "orders")
    heartbeat("b", 0, "other")
    current = heartbeat("a", earlier, "orders")
    assert current > earlier
    assert (committed(earlier), committed(current)) == (errors, set())


def test_a_streams_member_may_commit_with_an_earlier_epoch_in_4_2():
    groups = Groups(like_kafka="4.2", group_streams_initial_rebalance_delay_ms="0")
    joined = groups.ask(beat(topology=TOPOLOGY), 0)
    groups.ask(beat("b", topology=TOPOLOGY), 0)
    earlier = joined.member_epoch
    [kept_tasks] = groups.ask(beat(epoch=earlier, active_tasks=joined.active_tasks), 0).active_tasks
    assert groups.ask(beat(epoch=earlier, active_tasks=[kept_tasks]), 0).member_epoch > earlier
    request = commit(member_id="a", generation_id_or_member_epoch=earlier)
    [request.topics[0].partitions[0].partition_index] = kept_tasks.partitions
    assert errors_of(groups.ask(request, 9)) == set()


def start_controller(release, **settings):
    controller = ControllerHarness(like_kafka=release, **settings)
    controller.join(1, 2, 3)
    return controller


def altered(controller, broker, value):
    """Set min.insync.replicas for a broker, or for all (""). None removes it."""
    config = alter.AlterableConfig(MIN_ISR, SET if value else DELETE, value)
    resource = alter.AlterConfigsResource(BROKER_RESOURCE, broker, [config])
    [result] = forward(controller, alter.IncrementalAlterConfigsRequest([resource]), 1).responses
    return result.error_code, result.error_message


@pytest.mark.parametrize("value", ["2", None])
@pytest.mark.parametrize(
    ("release", "expected"),
    [("3.6", ACCEPTED), ("4.0", ACCEPTED), ("4.1", NOT_ALTERED), ("4.4", NOT_ALTERED)],
)
def test_a_single_broker_may_have_its_own_min_isr_before_4_1(release, value, expected):
    assert altered(start_controller(release), "1", value) == expected


def test_a_leader_uses_its_own_min_isr():
    harness = BrokerHarness(2, like_kafka="4.0")
    harness.create([1, 2], isr=[1])
    harness.commit_metadata(r.ConfigChanged(BROKER_RESOURCE, "2", MIN_ISR, "2"))
    assert written(harness, acks=1) == 0
    harness.commit_metadata(r.ConfigChanged(BROKER_RESOURCE, "1", MIN_ISR, "2"))
    assert written(harness) == TOO_FEW


def test_no_replica_stays_eligible_while_a_leader_with_a_lower_min_isr_commits_alone():
    controller = start_controller("4.0", min_insync_replicas="2")
    controller.make_topic("t", [1, 2])
    controller.make_topic("own", [1, 2], configs={MIN_ISR: "2"})
    controller.die(2)
    assert (controller.partition("t").elr, controller.partition("own").elr) == ([2], [2])
    assert altered(controller, "1", "1") == ACCEPTED
    assert (controller.partition("t").elr, controller.partition("own").elr) == ([], [2])


@pytest.mark.parametrize(
    ("release", "expected"),
    [("4.0", ACCEPTED), ("4.1", NOT_REMOVED), ("4.4", NOT_REMOVED), ("", ACCEPTED)],
)
def test_the_min_isr_of_the_cluster_cannot_be_removed_from_4_1_on(release, expected):
    controller = start_controller(release)

    def replaced(name):
        """AlterConfigs removes the settings that it does not name."""
        configs = [legacy.AlterableConfig(name, "2")]
        resource = legacy.AlterConfigsResource(BROKER_RESOURCE, "", configs)
        [result] = forward(controller, legacy.AlterConfigsRequest([resource]), 2).responses
        return result.error_code, result.error_message

    assert (altered(controller, "", None), replaced("num.io.threads")) == (expected, expected)
    assert (altered(controller, "", "3"), replaced(MIN_ISR)) == (ACCEPTED, ACCEPTED)
    assert altered(controller, "", None) == expected
