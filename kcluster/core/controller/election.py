"""Computes the next state of a partition: its ISR, eligible leader replicas (ELR), and leader.

Every change of a partition goes through the pure function `next_partition_state`. It takes the
wanted ISR, and determines the new state in this order:

    0  Reassignment: it is completed if possible (see `reassignment.py`).
    1  ISR: the wanted one, in the order of the assignment.
    2  ELR: while the ISR is smaller than min.insync.replicas, the high watermark stands still. So
       all replicas that were in the ISR or the ELR stay eligible (KIP-966). With a larger ISR, the
       ELR is empty. A replica that has lost data moves to `last_known_elr`.
    3  Leader: it stays while it is in the ISR. Otherwise it is the first replica that can lead,
       from the ISR, then from the ELR, then, if the topic allows unclean election, from all. When
       none of these can lead, unclean recovery follows (see below).
    4  Epochs: `leader_epoch` rises with every change of the leader, also to none. It also rises
       when a replica is removed, so that its earlier messages do not count if it is added again.
       `partition_epoch` rises with every change.

The ISR may become empty. Its last member is then in the ELR, as in Kafka with
eligible.leader.replicas.version=1. So the rule of older Kafka versions, that the last member stays
in the ISR when its broker fails, is not needed. A fenced broker stays in an ISR only until the
first election after the start of the cluster, which may wait for its log (`log_comparison.py`).

Unclean recovery: ISR and ELR are both empty only when all their members have lost data. Then
`unclean_recovery.py` chooses the leader, and `recovering` says that records may be missing. If
min.insync.replicas is above 1, the others stay in `last_known_elr`: until the high watermark can
move again, they may have records that the leader loses next.

Based on KIP-966, KIP-497 (partition epoch) and KIP-841 (fenced replicas).
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Literal, TypeAlias

import msgspec

from kcluster.basics.partitions import NO_LEADER
from kcluster.core.controller import reassignment
from kcluster.core.controller.reassignment import ReplicaAssignment
from kcluster.core.metadata.records import PartitionChanged


class ElectionRules(msgspec.Struct, frozen=True):
    """The settings and brokers' states that a change of a partition depends on."""

    min_isr: int
    """min.insync.replicas. While the ISR is smaller, and does not have all replicas, the high
    watermark does not move."""
    allows_unclean: bool
    can_lead: Callable[[int], bool]
    """Whether a broker is running, is not shutting down, and its log is not offline."""
    recover_unclean: Callable[[list[int], list[int]], int] = lambda *_: NO_LEADER
    """Chooses the leader when ISR and ELR are empty, or returns NO_LEADER. The arguments are the
    replicas of the new state, and the former members of ISR and ELR that have lost data."""
    elects: bool = True
    """Whether leaders may be elected now. False while the cluster starts and waits for its brokers
    to register: a partition that loses its leader then gets no new one yet."""


ElectionSource: TypeAlias = Literal["", "isr", "elr", "unclean", "lossy", "preferred", "none"]
"""How a leader was chosen. "none" means that the partition has lost its leader; empty, that the
leader has not changed."""


class ElectionResult(msgspec.Struct, frozen=True):
    state: PartitionChanged
    elected_from: ElectionSource
    has_completed: bool = False
    """Whether this completes a reassignment."""


def next_partition_state(
    state: PartitionChanged,
    isr: Collection[int],
    rules: ElectionRules,
    *,
    untrusted: Collection[int] = (),
    resigned: int = NO_LEADER,
    preferred: int = NO_LEADER,
    assignment: ReplicaAssignment | None = None,
) -> ElectionResult | None:
    """Return the new state of a partition, or None when nothing changes.

    `untrusted` replicas have lost data, and leave ISR and ELR. The `resigned` replica stops leading
    although it is in the ISR. The `preferred` replica becomes the leader if it is in the ISR and
    can lead. `assignment` replaces the partition's replicas.
    """
    assignment = assignment or reassignment.assignment_of(state)
    new_isr = [id for id in assignment.replicas if id in isr and id not in untrusted]
    completed = None
    target = assignment.target_replicas
    if state.leader in target or (
        rules.elects and any(rules.can_lead(id) for id in new_isr if id in target)
    ):
        completed = reassignment.try_complete(assignment, new_isr, rules.min_isr)
    if completed is not None:
        assignment, new_isr = completed
    replicas = assignment.replicas
    min_isr = min(rules.min_isr, len(replicas))
    elr, last_known_elr = _compute_elr(state, replicas, new_isr, min_isr, untrusted)
    leader = state.leader
    elected_from: ElectionSource = ""
    is_under_replicated = len(new_isr) < len(replicas)
    recovering = state.recovering and is_under_replicated
    if leader not in new_isr or leader == resigned:
        leader = NO_LEADER
    if preferred in new_isr and rules.can_lead(preferred):
        leader = preferred
        elected_from = "preferred"
    elif leader == NO_LEADER and rules.elects:
        leader, elected_from = _elect_leader(
            state=state,
            assignment=assignment,
            isr=new_isr,
            elr=elr,
            last_known_elr=last_known_elr,
            rules=rules,
        )
        if elected_from == "elr":
            new_isr = [leader]
            elr, last_known_elr = _compute_elr(state, replicas, new_isr, min_isr, untrusted)
        elif elected_from in ("unclean", "lossy"):
            # The other replicas have to follow the log of the new leader from now on, and truncate
            # what goes beyond it. So none of them is known to be complete.
            new_isr = [leader]
            elr = []
            recovering = True
            stays_known = elected_from == "lossy" and min_isr > 1
            last_known_elr = [id for id in last_known_elr if id != leader and stays_known]
    if leader == state.leader:
        elected_from = ""
    elif leader == NO_LEADER:
        elected_from = "none"
    is_new_epoch = leader != state.leader or not set(state.replicas) <= set(replicas)
    after = PartitionChanged(
        topic_id=state.topic_id,
        partition=state.partition,
        replicas=replicas,
        isr=new_isr,
        leader=leader,
        leader_epoch=state.leader_epoch + is_new_epoch,
        partition_epoch=state.partition_epoch,
        elr=elr,
        last_known_leader=_last_known_leader(state, leader),
        recovering=recovering,
        last_known_elr=last_known_elr,
        adding=assignment.adding,
        removing=assignment.removing,
        incomplete_epochs=state.incomplete_epochs if is_under_replicated else None,
        last_unclean_election=state.last_unclean_election,
    )
    if after == state:
        return None
    after = msgspec.structs.replace(after, partition_epoch=state.partition_epoch + 1)
    _assert_invariants(state, after)
    if elected_from not in ("unclean", "lossy"):
        complete = {*isr, *state.elr}.difference(untrusted)
        assert complete.issuperset(after.isr), "INV-12: only an unclean election adds to the ISR"
    return ElectionResult(after, elected_from, completed is not None)


def _assert_invariants(before: PartitionChanged, after: PartitionChanged) -> None:
    """Stop the controller before it stores a state that could lose committed records."""
    isr = set(after.isr)
    elr = set(after.elr)
    last_known_elr = set(after.last_known_elr)
    assert isr | elr | last_known_elr <= set(after.replicas), "INV-2: only replicas have records"
    assert isr.isdisjoint(elr), "INV-2: the ELR has only replicas outside the ISR"
    assert elr <= {*before.isr, *before.elr}, "INV-2: a replica enters the ELR only from the ISR"
    assert last_known_elr.isdisjoint(isr | elr), "INV-11: a replica that lost data is not trusted"
    if after.leader != NO_LEADER:
        assert after.leader in isr, "INV-12: a leader is in its ISR"
    if after.leader != before.leader:
        assert after.leader_epoch > before.leader_epoch, "INV-13: a new leader has a new epoch"


def _compute_elr(
    state: PartitionChanged,
    replicas: list[int],
    isr: list[int],
    min_isr: int,
    untrusted: Collection[int],
) -> tuple[list[int], list[int]]:
    """Return the partition's (elr, last_known_elr) for the new ISR `isr`."""
    if len(isr) >= min_isr:
        # The high watermark moves again without the other replicas, so they may fall behind.
        return [], []
    before = {*state.isr, *state.elr}
    elr = [id for id in replicas if id in before and id not in isr and id not in untrusted]
    known_elr = before | set(state.last_known_elr)
    return elr, [id for id in replicas if id in known_elr and id not in isr and id not in elr]


def _elect_leader(
    state: PartitionChanged,
    assignment: ReplicaAssignment,
    isr: list[int],
    elr: list[int],
    last_known_elr: list[int],
    rules: ElectionRules,
) -> tuple[int, ElectionSource]:
    for id in isr:
        if rules.can_lead(id):
            return id, "isr"
    if isr:
        # Wait for the ISR, whose members cannot lead at the moment. A leader from the ELR, or an
        # unclean one, could lack records that the members of the ISR have.
        return NO_LEADER, ""
    for id in elr:
        if rules.can_lead(id):
            return id, "elr"
    if rules.allows_unclean:
        # The follower that had a leader deposed comes before that leader (INV-23). Replicas that a
        # reassignment adds come last, because they may have no records yet.
        kept_by = state.incomplete_epochs.kept_by if state.incomplete_epochs else NO_LEADER
        preferred = kept_by, state.last_known_leader
        for id in (*preferred, *assignment.original_replicas, *assignment.adding):
            if id in assignment.replicas and rules.can_lead(id):
                return id, "unclean"
    if not elr:
        leader = rules.recover_unclean(assignment.replicas, last_known_elr)
        if leader != NO_LEADER:
            assert rules.can_lead(leader), "the last resort must be able to lead"
            return leader, "lossy"
    return NO_LEADER, ""


def _last_known_leader(state: PartitionChanged, leader: int) -> int:
    if leader != NO_LEADER:
        return -1
    return state.leader if state.leader != NO_LEADER else state.last_known_leader
