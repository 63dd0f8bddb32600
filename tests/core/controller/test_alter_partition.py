"""Which ISR changes are refused, and with which error (INV-9 and INV-10)."""

import pytest

from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from tests.support.core.controller.harness import ControllerHarness, only


@pytest.fixture
def controller() -> ControllerHarness:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    controller.make_topic("t", [1, 2, 3])
    return controller


def test_isr_shrinks_and_grows_as_the_leader_asks(controller: ControllerHarness) -> None:
    outcome = controller.alter(1, [1, 2])
    assert (outcome.error, outcome.isr, outcome.partition_epoch) == (0, [1, 2], 1)
    outcome = controller.alter(1, [1, 2, 3])
    assert (outcome.error, outcome.isr, outcome.partition_epoch) == (0, [1, 2, 3], 2)
    assert outcome.leader_epoch == 0


def test_an_unchanged_isr_adds_no_record(controller: ControllerHarness) -> None:
    end = controller.core.log.end_offset
    assert controller.alter(1, [1, 2, 3]).error == 0
    assert controller.core.log.end_offset == end


def test_older_leader_epoch_is_fenced(controller: ControllerHarness) -> None:
    controller.die(1)
    outcome = controller.alter(2, [2], leader_epoch=0)
    assert outcome.error == ErrorCode.FENCED_LEADER_EPOCH
    assert outcome.leader_epoch == 1, "the refusal tells what holds"


def test_older_partition_epoch_is_refused(controller: ControllerHarness) -> None:
    """KAFKA-8836: two changes in flight must not undo each other (KIP-497)."""
    controller.alter(1, [1, 2])
    outcome = controller.alter(1, [1, 3], partition_epoch=0)
    assert outcome.error == ErrorCode.INVALID_UPDATE_VERSION
    assert controller.partition().isr == [1, 2]


@pytest.mark.parametrize("epoch", ["leader_epoch", "partition_epoch"])
def test_an_epoch_that_the_controller_does_not_know_is_refused(
    controller: ControllerHarness, epoch: str
) -> None:
    before = controller.partition()
    assert controller.alter(1, [1], **{epoch: 1}).error == ErrorCode.NOT_CONTROLLER
    assert controller.partition() == before


def test_each_member_needs_a_broker_epoch(controller: ControllerHarness) -> None:
    outcome = controller.alter(1, [1, 2], epochs=[controller.epochs[1]])
    assert outcome.error == ErrorCode.INVALID_REQUEST


def test_change_by_a_broker_that_does_not_lead_is_refused(controller: ControllerHarness) -> None:
    assert controller.alter(2, [2, 3]).error == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("isr", [[2, 3], [1, 1], [1, 9], []])
def test_isr_must_hold_the_leader_and_replicas_once(
    controller: ControllerHarness, isr: list[int]
) -> None:
    assert controller.alter(1, isr).error == ErrorCode.INVALID_REQUEST


def test_fenced_replica_may_not_join(controller: ControllerHarness) -> None:
    """KAFKA-13916 (KIP-841): the leader does not know yet that the broker is fenced."""
    controller.die(3)
    assert controller.alter(1, [1, 2, 3]).error == ErrorCode.INELIGIBLE_REPLICA
    controller.register(3)
    assert controller.alter(1, [1, 2, 3]).error == ErrorCode.INELIGIBLE_REPLICA, "still fenced"


def test_a_replica_that_shuts_down_may_stay_in_the_isr_but_not_join_it(
    controller: ControllerHarness,
) -> None:
    """KAFKA-14144: a broker in controlled shutdown must not get back into the ISR."""
    controller.heartbeat(3, wants_shutdown=True)
    assert controller.partition().isr == [1, 2]
    assert controller.alter(1, [1, 2, 3]).error == ErrorCode.INELIGIBLE_REPLICA

    controller.alter(1, [1])
    controller.heartbeat(1, wants_shutdown=True)
    assert controller.alter(1, [1, 2]).error == 0, "the leader needs a successor"
    assert controller.partition().isr == [1, 2]


def test_stale_broker_epoch_of_a_member_never_joins(controller: ControllerHarness) -> None:
    """KAFKA-14617, KAFKA-15221 (KIP-903): the replica caught up and restarted with an empty log.
    The leader's change, which was made for the previous incarnation, arrives after that."""
    controller.alter(1, [1, 2])
    old = [controller.epochs[id] for id in (1, 2, 3)]
    controller.join(3)
    assert controller.alter(1, [1, 2, 3], epochs=old).error == ErrorCode.INELIGIBLE_REPLICA
    assert (
        controller.alter(1, [1, 2, 3], epochs=[controller.epochs[id] for id in (1, 2, 3)]).error
        == 0
    )


def test_stale_broker_epoch_of_the_sender_is_refused_as_a_whole(
    controller: ControllerHarness,
) -> None:
    """KAFKA-7235 (KIP-380): messages of an ended incarnation of the leader have no effect."""
    assert (
        controller.alter(1, [1], broker_epoch=controller.epochs[1] - 1).error
        == ErrorCode.STALE_BROKER_EPOCH
    )
    change = bus.IsrChange(
        topic_id=controller.partition().topic_id,
        partition=0,
        leader_epoch=0,
        partition_epoch=0,
        isr=[1],
        isr_broker_epochs=[controller.epochs[1]],
    )
    sent = controller.receive(1, bus.AlterPartition(controller.epochs[1], 1, [change]), epoch=99)
    assert only(sent, bus.PartitionAltered).error == ErrorCode.STALE_BROKER_EPOCH
    assert controller.partition().isr == [1, 2, 3]


def test_unknown_topic_and_partition_have_codes_of_their_own(controller: ControllerHarness) -> None:
    assert controller.alter(1, [1], topic_id=bytes(16)).error == ErrorCode.UNKNOWN_TOPIC_ID
    change = bus.IsrChange(
        topic_id=controller.partition().topic_id,
        partition=7,
        leader_epoch=0,
        partition_epoch=0,
        isr=[1],
        isr_broker_epochs=[controller.epochs[1]],
    )
    response = only(
        controller.receive(1, bus.AlterPartition(controller.epochs[1], 2, [change])),
        bus.PartitionAltered,
    )
    assert response.outcomes[0].error == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_change_gets_a_response_only_when_it_is_durable(controller: ControllerHarness) -> None:
    controller.holds_syncs = True
    state = controller.partition()
    change = bus.IsrChange(
        topic_id=state.topic_id,
        partition=0,
        leader_epoch=0,
        partition_epoch=0,
        isr=[1, 2],
        isr_broker_epochs=[controller.epochs[1], controller.epochs[2]],
    )
    assert controller.receive(1, bus.AlterPartition(controller.epochs[1], 1, [change])) == []
    start = len(controller.sent)
    controller.sync()
    sent = controller.sent[start:]
    kinds = [type(send.message).__name__ for send in sent if send.target == 1]
    assert kinds == ["MetadataDelta", "PartitionAltered"]


def test_the_next_change_sees_one_that_is_not_yet_on_disk(controller: ControllerHarness) -> None:
    controller.holds_syncs = True
    state = controller.partition()
    epochs = [controller.epochs[1], controller.epochs[2]]
    for request in (1, 2):
        change = bus.IsrChange(
            topic_id=state.topic_id,
            partition=0,
            leader_epoch=0,
            partition_epoch=0,
            isr=[1, request + 1],
            isr_broker_epochs=epochs,
        )
        controller.receive(1, bus.AlterPartition(controller.epochs[1], request, [change]))
    controller.holds_syncs = False
    controller.sync()
    controller.run()
    responses = [
        send.message for send in controller.sent if isinstance(send.message, bus.PartitionAltered)
    ]
    assert [response.outcomes[0].error for response in responses] == [
        0,
        ErrorCode.INVALID_UPDATE_VERSION,
    ]


def test_late_copy_of_a_refused_change_is_not_granted(controller: ControllerHarness) -> None:
    """The leader has withdrawn the change after the refusal. If it were granted now, the ISR
    would have a member for which the high watermark does not wait (INV-4)."""
    controller.alter(1, [1, 2])
    controller.register(3)
    epochs = [controller.epochs[id] for id in (1, 2, 3)]
    assert (
        controller.alter(1, [1, 2, 3], epochs=epochs, request=7).error
        == ErrorCode.INELIGIBLE_REPLICA
    )
    controller.heartbeat(3)
    state = controller.partition()
    change = bus.IsrChange(
        topic_id=state.topic_id,
        partition=0,
        leader_epoch=state.leader_epoch,
        partition_epoch=state.partition_epoch,
        isr=[1, 2, 3],
        isr_broker_epochs=epochs,
    )
    sent = controller.receive(1, bus.AlterPartition(controller.epochs[1], 7, [change]))
    assert not sent
    assert controller.partition().isr == [1, 2]
    assert controller.alter(1, [1, 2, 3]).error == 0, "asked for anew it is granted"


def test_a_removed_replica_is_not_eligible_when_the_leader_uses_a_lower_min_isr(
    controller: ControllerHarness,
) -> None:
    """The leader does not know the new setting yet, and moves its high watermark alone."""
    controller.make_topic("u", [1, 2, 3], configs={"min.insync.replicas": "2"})
    controller.heartbeats()
    assert controller.alter(1, [1], topic="u", min_isr=1).error == 0
    assert (controller.partition("u").isr, controller.partition("u").elr) == ([1], [])


def test_a_removed_replica_is_eligible_when_leader_and_controller_use_the_same_min_isr(
    controller: ControllerHarness,
) -> None:
    controller.make_topic("u", [1, 2, 3], configs={"min.insync.replicas": "2"})
    controller.heartbeats()
    assert controller.alter(1, [1], topic="u", min_isr=2).error == 0
    assert (controller.partition("u").isr, controller.partition("u").elr) == ([1], [2, 3])
