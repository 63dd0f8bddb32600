"""AlterPartitionReassignments moves replicas, and loses no committed records."""

from __future__ import annotations

import pytest

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.controller import reassignment
from kcluster.core.controller.controller import START_WAIT_MS
from kcluster.core.controller.outbox import FORWARD_WAIT_MS
from kcluster.core.controller.reassignment import ReplicaAssignment
from kcluster.core.metadata.records import PartitionChanged
from kcluster.core.traces import ReassignmentCancelled, ReassignmentCompleted, ReassignmentStarted
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import encode
from kcluster.wire.messages import alter_partition_reassignments as apr
from tests.support.core.controller.config_requests import SET, change
from tests.support.core.controller.harness import ControllerHarness, only
from tests.support.core.controller.topic_requests import forward

MIN_2 = {"min.insync.replicas": "2"}


@pytest.fixture
def controller() -> ControllerHarness:
    """Five brokers; topic t with one partition on three of them, min.insync.replicas 2."""
    controller = ControllerHarness(brokers=5)
    controller.join(1, 2, 3, 4, 5)
    controller.make_topic("t", [1, 2, 3], configs=MIN_2)
    return controller


def reassign(
    controller: ControllerHarness,
    replicas: list[int] | None,
    *,
    topic: str = "t",
    partition: int = 0,
    version: int = 1,
    may_change_factor: bool = True,
) -> int:
    """The error code for the partition."""
    request = apr.AlterPartitionReassignmentsRequest(
        allow_replication_factor_change=may_change_factor,
        topics=[
            apr.ReassignableTopic(
                name=topic,
                partitions=[
                    apr.ReassignablePartition(partition_index=partition, replicas=replicas)
                ],
            )
        ],
    )
    response = forward(controller, request, version)
    assert response.error_code == 0
    result = response.responses[0].partitions[0]
    assert bool(result.error_code) == bool(result.error_message)
    return int(result.error_code)


def test_during_a_reassignment_a_partition_has_old_and_new_replicas(
    controller: ControllerHarness,
) -> None:
    before = controller.partition()
    assert reassign(controller, [4, 2, 3]) == 0
    state = controller.partition()
    assert (state.replicas, state.adding, state.removing) == ([4, 2, 3, 1], [4], [1])
    assert (state.leader, state.isr) == (1, [2, 3, 1])
    assert state.leader_epoch == before.leader_epoch
    assert controller.traced(ReassignmentStarted)[-1].target == [4, 2, 3]


def test_a_reassignment_is_complete_when_all_added_replicas_are_in_sync(
    controller: ControllerHarness,
) -> None:
    reassign(controller, [4, 5, 3])
    before = controller.partition()
    controller.alter(1, [1, 2, 3, 4])
    assert controller.partition().is_reassigning
    assert controller.alter(1, [1, 2, 3, 4, 5]).error == ErrorCode.NEW_LEADER_ELECTED
    state = controller.partition()
    assert (state.replicas, state.isr) == ([4, 5, 3], [4, 5, 3])
    assert not state.is_reassigning
    assert (state.leader, state.leader_epoch) == (4, before.leader_epoch + 1)
    assert controller.traced(ReassignmentCompleted)[-1].gone == [1, 2]


def test_a_reassignment_that_only_adds_a_replica_is_completed(
    controller: ControllerHarness,
) -> None:
    reassign(controller, [1, 2, 3, 4])
    assert controller.partition().adding == [4]
    controller.alter(1, [1, 2, 3, 4])
    assert not controller.partition().is_reassigning


def test_a_leader_that_stays_gets_a_new_epoch_when_a_replica_goes(
    controller: ControllerHarness,
) -> None:
    before = controller.partition()
    reassign(controller, [1, 2, 4])
    controller.alter(1, [1, 2, 3, 4])
    state = controller.partition()
    assert (state.leader, state.replicas) == (1, [1, 2, 4])
    assert state.leader_epoch == before.leader_epoch + 1


def test_a_reassignment_is_not_complete_with_fewer_than_min_isr_remaining_in_sync(
    controller: ControllerHarness,
) -> None:
    controller.die(2)
    controller.die(3)
    reassign(controller, [4, 2, 3])
    controller.alter(1, [1, 4])
    state = controller.partition()
    assert state.is_reassigning, "broker 1 may hold the second copy of what is committed"
    assert state.isr == [4, 1]


def test_removing_replicas_waits_until_all_remaining_are_in_sync(
    controller: ControllerHarness,
) -> None:
    """Broker 2 alone would be enough for min.insync.replicas."""
    change(controller, ("min.insync.replicas", SET, "1"))
    controller.die(3)
    assert reassign(controller, [2, 3]) == 0
    assert controller.partition().is_reassigning
    controller.join(3)
    controller.alter(1, [1, 2, 3])
    assert controller.partition().replicas == [2, 3]


def test_removing_replicas_is_complete_at_once_when_all_are_in_sync(
    controller: ControllerHarness,
) -> None:
    reassign(controller, [3, 2])
    state = controller.partition()
    assert (state.replicas, state.isr, state.leader) == ([3, 2], [3, 2], 3)


def test_another_order_changes_the_preferred_leader_only(controller: ControllerHarness) -> None:
    before = controller.partition()
    reassign(controller, [3, 1, 2])
    state = controller.partition()
    assert (state.replicas, state.leader) == ([3, 1, 2], 1)
    assert state.leader_epoch == before.leader_epoch


def test_the_same_request_again_changes_nothing(controller: ControllerHarness) -> None:
    reassign(controller, [4, 2, 3])
    before = controller.partition()
    assert reassign(controller, [4, 2, 3]) == 0
    assert controller.partition() is before


def test_another_target_keeps_what_is_still_being_added(controller: ControllerHarness) -> None:
    reassign(controller, [4, 2, 3])
    reassign(controller, [4, 5, 3])
    state = controller.partition()
    assert (state.replicas, state.adding, state.removing) == ([4, 5, 3, 1, 2], [4, 5], [1, 2])
    assert controller.traced(ReassignmentStarted)[-1].target == [4, 5, 3]


def test_a_cancellation_restores_the_original_replicas(controller: ControllerHarness) -> None:
    reassign(controller, [4, 2, 3])
    controller.alter(1, [1, 2])
    before = controller.partition()
    assert reassign(controller, None) == 0
    state = controller.partition()
    assert sorted(state.replicas) == [1, 2, 3]
    assert (state.leader, state.isr, state.is_reassigning) == (1, [2, 1], False)
    assert state.leader_epoch == before.leader_epoch + 1, "broker 4 may come again"
    assert controller.traced(ReassignmentCancelled)[-1].gone == [4]


def test_a_cancellation_moves_the_leadership_away_from_an_added_replica(
    controller: ControllerHarness,
) -> None:
    reassign(controller, [4, 5, 3])
    controller.alter(1, [1, 2, 3, 4])
    controller.die(1)
    controller.die(2)
    assert controller.partition().leader == 4
    controller.join(1)
    controller.alter(4, [1, 3, 4])
    assert reassign(controller, None) == 0
    state = controller.partition()
    assert (sorted(state.isr), state.leader) == ([1, 3], 3)


def test_a_cancellation_that_could_lose_committed_records_is_refused(
    controller: ControllerHarness,
) -> None:
    reassign(controller, [4, 5, 3])
    controller.alter(1, [1, 2, 3, 4])
    for id in (2, 3):
        controller.die(id)
    assert controller.partition().isr == [4, 1]
    assert reassign(controller, None) == ErrorCode.INVALID_REPLICA_ASSIGNMENT
    controller.die(4)
    assert controller.partition().elr == [4]
    assert reassign(controller, None) == ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert controller.partition().is_reassigning


def test_a_cancellation_before_an_added_replica_is_in_sync_is_allowed(
    controller: ControllerHarness,
) -> None:
    reassign(controller, [4, 5, 3])
    controller.die(2)
    controller.die(3)
    assert reassign(controller, None) == 0
    assert (controller.partition().isr, controller.partition().elr) == ([1], [3])


def test_a_reassignment_waits_for_a_replica_that_can_lead(controller: ControllerHarness) -> None:
    """Broker 2 is in sync, but shuts down."""
    controller.alter(1, [1])
    controller.heartbeat(1, wants_shutdown=True)
    controller.alter(1, [1, 2])
    controller.heartbeat(2, wants_shutdown=True)
    assert controller.alter(1, [1, 2, 3]).error == 0
    reassign(controller, [2])
    state = controller.partition()
    assert (state.is_reassigning, state.leader) == (True, 1)


def test_during_a_start_a_reassignment_does_not_remove_the_leader(
    controller: ControllerHarness,
) -> None:
    """Nobody could be elected in its place, because the start waits for brokers 4 and 5."""
    controller.die(4)
    controller.die(5)
    again = ControllerHarness(brokers=5, disk=controller.disk, incarnation=2)
    again.epochs = {id: controller.epochs[id] for id in (1, 2, 3)}
    reassign(again, [2, 3])
    assert (again.partition().replicas, again.partition().leader) == ([2, 3, 1], 1)
    again.pass_time(START_WAIT_MS)
    assert (again.partition().replicas, again.partition().leader) == ([2, 3], 2)


def test_a_reassignment_of_a_partition_without_a_leader_is_completed_when_its_brokers_return(
    controller: ControllerHarness,
) -> None:
    controller.make_topic("u", [3, 4])
    controller.die(3)
    controller.die(4)
    reassign(controller, [4], topic="u")
    assert controller.partition("u").is_reassigning
    controller.join(4, 3)
    assert (controller.partition("u").replicas, controller.partition("u").leader) == ([4], 4)


def test_with_unclean_election_any_cancellation_is_allowed_and_a_removed_replica_never_leads(
    controller: ControllerHarness,
) -> None:
    controller.make_topic("u", [2, 3], configs={"unclean.leader.election.enable": "true"})
    reassign(controller, [4, 5], topic="u")
    controller.alter(2, [2, 3, 4], "u")
    controller.alter(2, [2, 4], "u")
    controller.die(3)
    controller.die(2)
    assert controller.partition("u").isr == [4]
    assert reassign(controller, None, topic="u") == 0
    assert (controller.partition("u").replicas, controller.partition("u").leader) == ([2, 3], -1)
    controller.join(3)
    assert controller.partition("u").leader == 3


def test_the_last_resort_does_not_count_the_deleted_log_of_a_replica_that_comes_again(
    controller: ControllerHarness,
) -> None:
    topic_id = controller.make_topic("u", [2, 3])
    controller.die(3)
    controller.die(2)
    reassign(controller, [2, 3, 4], topic="u")
    controller.register(4, logs=[bus.LogEnd(topic_id, 0, 0, 90)])
    controller.heartbeat(4)
    assert reassign(controller, None, topic="u") == 0
    reassign(controller, [2, 3, 4], topic="u")
    controller.register(2, restart="lossy", logs=[bus.LogEnd(topic_id, 0, 0, 50)])
    controller.heartbeat(2)
    assert controller.partition("u").leader == 2


def test_a_replica_that_comes_again_has_another_log_than_the_one_that_failed(
    controller: ControllerHarness,
) -> None:
    topic_id = controller.partition().topic_id
    controller.receive(3, bus.LogDirFailed(controller.epochs[3], [(topic_id, 0)]))
    reassign(controller, [1, 2, 4])
    controller.alter(1, [1, 2, 4])
    assert controller.partition().replicas == [1, 2, 4]
    reassign(controller, [1, 2, 3])
    assert controller.alter(1, [1, 2, 3, 4]).error == 0
    assert controller.partition().replicas == [1, 2, 3]


@pytest.mark.parametrize(
    ("replicas", "error"),
    [
        ([], ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ([1, 1], ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ([1, 9], ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ([-1], ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        (None, ErrorCode.NO_REASSIGNMENT_IN_PROGRESS),
    ],
)
def test_an_invalid_assignment_is_refused(
    controller: ControllerHarness, replicas: list[int] | None, error: int
) -> None:
    before = controller.partition()
    assert reassign(controller, replicas) == error
    assert controller.partition() is before


def test_partitions_that_are_not_there_are_unknown(controller: ControllerHarness) -> None:
    assert reassign(controller, [1], topic="no") == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert reassign(controller, [1], partition=7) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert reassign(controller, None, partition=-1) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_the_replication_factor_changes_unless_that_is_forbidden(
    controller: ControllerHarness,
) -> None:
    forbidden = reassign(controller, [1, 2], may_change_factor=False)
    assert forbidden == ErrorCode.INVALID_REPLICATION_FACTOR
    assert reassign(controller, [1, 2, 3, 4]) == 0
    assert reassign(controller, [5, 2, 3, 4], may_change_factor=False) == 0
    assert reassign(controller, [1, 2], version=0) == 0


def test_a_reassignment_may_name_brokers_that_are_not_running(
    controller: ControllerHarness,
) -> None:
    controller.die(4)
    assert reassign(controller, [4, 2, 3]) == 0
    controller.join(4)
    controller.alter(1, [1, 2, 3, 4])
    assert controller.partition().replicas == [4, 2, 3]


def test_a_reassignment_survives_a_restart_of_the_controller(controller: ControllerHarness) -> None:
    reassign(controller, [4, 2, 3])
    after = ControllerHarness(brokers=5, disk=controller.disk, incarnation=2)
    assert after.partition() == controller.partition()
    assert after.partition().adding == [4]


def test_no_reassignment_begins_while_the_cluster_goes_down(controller: ControllerHarness) -> None:
    controller.receive(SUPERVISOR, bus.Freeze())
    start = len(controller.sent)
    request = apr.AlterPartitionReassignmentsRequest(topics=[])
    controller.receive(
        1, bus.Forward(3, request.KEY, 1, "test", 1000), payload=[encode(request, 1)]
    )
    controller.pass_time(FORWARD_WAIT_MS)
    response = only(controller.sent[start:], bus.Forwarded)
    assert response.error == ErrorCode.OPERATION_NOT_ATTEMPTED


# --- the rules alone --------------------------------------------------------------------------


def _state(**fields: object) -> PartitionChanged:
    defaults = {
        "topic_id": b"t",
        "partition": 0,
        "replicas": [1, 2, 3],
        "isr": [1, 2, 3],
        "leader": 1,
        "leader_epoch": 0,
        "partition_epoch": 0,
    }
    return PartitionChanged(**(defaults | fields))  # type: ignore[arg-type]


def test_a_partition_can_move_to_entirely_new_brokers() -> None:
    assignment = reassignment.begin_reassignment(_state(), [4, 5, 6])
    assert assignment == ReplicaAssignment([4, 5, 6, 1, 2, 3], [4, 5, 6], [1, 2, 3])
    assert reassignment.try_complete(assignment, [1, 2, 3, 4, 5], 1) is None
    done = reassignment.try_complete(assignment, [1, 4, 5, 6], 1)
    assert done == (ReplicaAssignment([4, 5, 6], [], []), [4, 5, 6])


def test_min_isr_above_the_replication_factor_asks_for_all() -> None:
    assignment = reassignment.begin_reassignment(_state(replicas=[1], isr=[1]), [2])
    assert reassignment.try_complete(assignment, [1], 3) is None
    assert reassignment.try_complete(assignment, [1, 2], 3) is not None
