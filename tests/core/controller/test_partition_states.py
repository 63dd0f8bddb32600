"""The rules of elections alone, without the controller that applies them."""

from __future__ import annotations

import pytest

from kcluster.core.controller.election import ElectionRules, next_partition_state
from kcluster.core.controller.reassignment import begin_reassignment
from kcluster.core.controller.unclean_recovery import choose_leader
from kcluster.core.metadata.records import PartitionChanged
from kcluster.wire.bus.servers import LogEnd

TOPIC_ID = bytes(16)


def partition(
    *, leader: int, isr: list[int], last_known_elr: tuple[int, ...] = ()
) -> PartitionChanged:
    return PartitionChanged(
        topic_id=TOPIC_ID,
        partition=0,
        replicas=[1, 2, 3],
        isr=isr,
        leader=leader,
        leader_epoch=4,
        partition_epoch=9,
        last_known_elr=list(last_known_elr),
    )


@pytest.mark.parametrize(
    ("isr", "running"),
    [([2, 3], {1, 2, 3}), ([1, 2, 3], {2, 3})],
    ids=["is not in sync", "cannot lead"],
)
def test_the_leader_stays_unless_the_preferred_one_is_in_sync_and_can_lead(
    isr: list[int], running: set[int]
) -> None:
    rules = ElectionRules(min_isr=1, allows_unclean=True, can_lead=running.__contains__)
    assert next_partition_state(partition(leader=2, isr=isr), isr, rules, preferred=1) is None


@pytest.mark.parametrize(
    ("allows_unclean", "min_isr", "awaited"), [(False, 2, [2, 3]), (False, 1, []), (True, 2, [])]
)
def test_replicas_that_lost_data_are_awaited_again_only_while_they_may_have_committed_records(
    allows_unclean: bool, min_isr: int, awaited: list[int]
) -> None:
    """With min.insync.replicas=1, the new leader commits records alone. An unclean election has
    given up the records of the others."""
    rules = ElectionRules(
        min_isr=min_isr,
        allows_unclean=allows_unclean,
        can_lead=lambda _: True,
        recover_unclean=lambda replicas, _: replicas[0],
    )
    lost = partition(leader=-1, isr=[], last_known_elr=(1, 2, 3))
    result = next_partition_state(lost, [], rules)
    assert result is not None
    assert (result.state.leader, result.state.last_known_elr) == (1, awaited)


def test_one_remaining_replica_that_can_lead_is_enough_to_complete_a_reassignment() -> None:
    state = partition(leader=1, isr=[1, 2, 3])
    rules = ElectionRules(min_isr=1, allows_unclean=False, can_lead=lambda broker: broker != 2)
    assignment = begin_reassignment(state, [2, 3])
    result = next_partition_state(state, state.isr, rules, assignment=assignment)
    assert result is not None
    assert (result.state.replicas, result.state.leader) == ([2, 3], 3)


@pytest.mark.parametrize(
    ("epochs_and_ends", "chosen"),
    [
        pytest.param({1: (0, 90), 2: (3, 80)}, 2, id="epoch 0 is not a lost epoch"),
        pytest.param({1: (4, 80), 2: (-1, 90)}, 2, id="a lost epoch may be the current one"),
        pytest.param({1: (3, 80), 2: (-1, 90), 3: (64, 99)}, 2, id="but not an impossible one"),
    ],
)
def test_the_last_resort_is_the_longest_log_of_the_highest_possible_epoch(
    epochs_and_ends: dict[int, tuple[int, int]], chosen: int
) -> None:
    logs = {id: LogEnd(TOPIC_ID, 0, epoch, end) for id, (epoch, end) in epochs_and_ends.items()}
    assert choose_leader(logs, can_lead=logs, was_in_sync=(), leader_epoch=4, min_isr=2) == chosen
