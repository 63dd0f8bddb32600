"""Each forbidden decision of the controller is found in the smallest turn that makes it."""

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.core.metadata.records import PartitionChanged
from kcluster.guarantee_checks.elections import CREATE_WAIT_MS, ControllerChecker, ProposedIsr
from kcluster.guarantee_checks.observations import InvariantViolated

TP = TopicPartition("orders", 0)


def state(isr, *, leader=1, leader_epoch=3, partition_epoch=5, elr=(), recovering=False):
    return PartitionChanged(
        topic_id=bytes(16),
        partition=0,
        replicas=[1, 2, 3],
        isr=list(isr),
        leader=leader,
        leader_epoch=leader_epoch,
        partition_epoch=partition_epoch,
        elr=list(elr),
        recovering=recovering,
    )


def broken(rule, action, *arguments):
    with pytest.raises(InvariantViolated) as caught:
        action(*arguments)
    assert caught.value.rule == rule, caught.value


def test_an_isr_change_of_an_older_epoch_must_not_be_accepted():
    before = state([1, 2])
    after = state([1, 2, 3], partition_epoch=6)
    proposed = ProposedIsr([1, 2, 3], [10, 20, 30], 3, 5)
    epochs = {1: 10, 2: 20, 3: 30}
    ControllerChecker().check_isr_change(TP, proposed, before, after, epochs)
    for stale in (
        ProposedIsr([1, 2, 3], [10, 20, 30], 3, 4),
        ProposedIsr([1, 2, 3], [10, 20, 30], 2, 5),
    ):
        broken("INV-9", ControllerChecker().check_isr_change, TP, stale, before, after, epochs)
        # The controller may refuse it.
        ControllerChecker().check_isr_change(TP, stale, before, before, epochs)


def test_a_previous_incarnation_must_not_join_an_isr():
    before = state([1, 2])
    after = state([1, 2, 3], partition_epoch=6)
    proposed = ProposedIsr([1, 2, 3], [10, 20, 30], 3, 5)
    broken(
        "INV-10",
        ControllerChecker().check_isr_change,
        TP,
        proposed,
        before,
        after,
        {1: 10, 2: 20, 3: 31},
    )


def test_a_leader_must_not_propose_a_replica_by_the_position_of_its_previous_incarnation():
    controller_checker = ControllerChecker(incarnations={(3, 30): 7})
    controller_checker.check_proposed_incarnation(TP, 3, 30, 7)
    broken("INV-10", controller_checker.check_proposed_incarnation, TP, 3, 30, 6)


def test_a_replica_must_leave_isr_and_elr_after_a_lossy_restart():
    key = (bytes(16), 0)
    for partition_state in (state([1, 3]), state([1], elr=[3])):
        broken(
            "INV-11", ControllerChecker().check_isr_after_restart, 3, set(), {TP: partition_state}
        )
        ControllerChecker().check_isr_after_restart(3, {key}, {TP: partition_state})
    ControllerChecker().check_isr_after_restart(3, set(), {TP: state([1, 2])})
    ControllerChecker().check_isr_after_restart(
        3, set(), {TP: state([3], leader=3, recovering=True)}
    )


def test_a_leader_must_not_stop_while_another_replica_could_lead():
    broken("REP-8", ControllerChecker().check_shutdown, 1, {TP: state([1, 2])}, lambda *_: True)
    ControllerChecker().check_shutdown(1, {TP: state([1, 2])}, lambda *_: False)
    ControllerChecker().check_shutdown(2, {TP: state([1, 2])}, lambda *_: True)


def test_create_topics_must_not_be_answered_before_all_brokers_have_applied_it():
    controller_checker = ControllerChecker()
    controller_checker.track_topics_and_brokers({"orders": None}, frozenset({1, 2, 3}), 100)
    broken("REP-10", controller_checker.check_topic_propagated, "orders", {1, 2}, 200)
    controller_checker.check_topic_propagated("orders", {1, 2, 3}, 200)
    controller_checker.check_topic_propagated("orders", {1, 2}, 100 + CREATE_WAIT_MS)
    # A broker that was fenced in between does not count, even when it is back.
    controller_checker.track_topics_and_brokers({"orders": None}, frozenset({1, 2}), 200)
    controller_checker.track_topics_and_brokers({"orders": None}, frozenset({1, 2, 3}), 300)
    controller_checker.check_topic_propagated("orders", {1, 2}, 400)


def test_a_deleted_partition_is_not_checked_by_its_last_durable_state() -> None:
    controller_checker = ControllerChecker()
    tp = TopicPartition("t", 0)
    key = (b"t" * 16, 0)
    controller_checker.record_durable_epochs({key: 3})
    controller_checker.check_isr_is_durable(tp, key, 3)
    with pytest.raises(InvariantViolated, match="leaders learn only durable ISR changes"):
        controller_checker.check_isr_is_durable(tp, key, 4)
    controller_checker.record_durable_epochs({})
    controller_checker.check_isr_is_durable(tp, key, 4)
