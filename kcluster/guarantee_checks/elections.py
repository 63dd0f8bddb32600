"""Checks of the controller's decisions: ISR changes, elections, and responses.

INV-2   Replicas that a reassignment adds are in sync before others are removed.
INV-9   An ISR change is granted only for the newest leader epoch and partition epoch. Removing
        a replica from a partition begins a new leader epoch.
INV-10  A replica joins an ISR only in the incarnation whose position its leader has seen.
INV-11  A replica that registers after a lossy restart is in no ISR and no ELR.
INV-12  The elected leader was in the ISR or the ELR, unless all their members had lossy
        restarts; the partition's state then says that records may be missing.
REP-7   A leader learns of an ISR only when it is durable.
REP-8   A broker that has asked to shut down leads no partition that another replica could lead.
REP-10  CreateTopics gets a response when all running brokers have applied it, or after 1 s.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import dataclass, field

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.core.metadata.records import PartitionChanged
from kcluster.guarantee_checks.observations import require

CREATE_WAIT_MS = 1000

Key = tuple[bytes, int]
"""(topic id, partition)."""


@dataclass(frozen=True, slots=True)
class ProposedIsr:
    """The ISR that a leader proposes for one partition, in an AlterPartition request."""

    isr: Sequence[int]
    broker_epochs: Sequence[int]
    leader_epoch: int
    partition_epoch: int


@dataclass(slots=True)
class _CreatedTopic:
    at_ms: int
    alive: set[int]
    """The brokers that have been unfenced since the topic was created."""


@dataclass(slots=True)
class ControllerChecker:
    """Checks the controller's elections and ISR changes, and keeps the state needed for that."""

    sound: dict[int, Container[Key]] = field(default_factory=dict)
    """By broker, the replicas that had lost no acknowledged records when it last registered."""
    durable: dict[Key, int] = field(default_factory=dict)
    """The highest partition epoch that is synced to the metadata log."""
    incarnations: dict[tuple[int, int], int] = field(default_factory=dict)
    """The incarnation that registered with a broker epoch, by (broker, broker epoch)."""
    _created: dict[str, _CreatedTopic] = field(default_factory=dict)

    def check_isr_change(
        self,
        tp: TopicPartition,
        proposed: ProposedIsr,
        before: PartitionChanged,
        after: PartitionChanged,
        broker_epochs: Mapping[int, int],
    ) -> None:
        """Check the controller's decision about the ISR that a leader has proposed (INV-9, INV-10).
        The controller must have handled no other event between the states `before` and `after`."""
        if after.partition_epoch == before.partition_epoch:
            return
        require(
            (proposed.leader_epoch, proposed.partition_epoch)
            == (before.leader_epoch, before.partition_epoch),
            "INV-9",
            "an ISR change names the current epochs",
            f"{tp}: {proposed} of {before}",
        )
        for id, epoch in zip(proposed.isr, proposed.broker_epochs, strict=False):
            if id in after.isr and id not in before.isr:
                require(
                    broker_epochs.get(id) == epoch,
                    "INV-10",
                    "a stale broker epoch never joins an ISR",
                    f"{tp}: broker {id} is registered in epoch {broker_epochs.get(id)}: {proposed}",
                )

    def check_proposed_incarnation(
        self, tp: TopicPartition, id: int, broker_epoch: int, incarnation: int
    ) -> None:
        """Check that a leader proposes the incarnation of broker `id` whose position it knows.

        `broker_epoch` is the broker epoch in the proposal, and `incarnation` is the incarnation
        whose log position the leader has compared."""
        expected_incarnation = self.incarnations.get((id, broker_epoch))
        require(
            expected_incarnation in (None, incarnation),
            "INV-10",
            "a leader proposes the incarnation whose position it knows",
            f"{tp}: broker epoch {broker_epoch} of broker {id} belongs to incarnation "
            f"{expected_incarnation}, the position to {incarnation}",
        )

    def check_isr_after_restart(
        self,
        id: int,
        intact_replicas: Container[Key],
        states: Mapping[TopicPartition, PartitionChanged],
    ) -> None:
        """Check the ISR and ELR after a new incarnation of broker `id` has registered.

        `intact_replicas` are its replicas that have lost no acknowledged records: none after a
        lossy restart. `states` are the partitions after the turn."""
        self.sound[id] = intact_replicas
        for tp, state in states.items():
            is_unclean_recovery = (
                state.recovering and state.leader == id and list(state.isr) == [id]
            )
            require(
                (id not in state.isr and id not in state.elr)
                or (state.topic_id, state.partition) in intact_replicas
                or is_unclean_recovery,
                "INV-11",
                "a replica with a lossy restart is in no ISR or ELR",
                f"{tp}: broker {id}, {state}",
            )

    def check_election(
        self, tp: TopicPartition, before: PartitionChanged, after: PartitionChanged
    ) -> None:
        if after.leader in (NO_LEADER, before.leader):
            return
        if after.partition_epoch != before.partition_epoch + 1:
            # The turn changed the partition several times, and the ISRs in between are unknown.
            return
        candidates = {*before.isr, *before.elr}
        if before.is_reassigning and not after.is_reassigning:
            # The change that adds the last new replica to the ISR also completes the reassignment.
            candidates |= set(after.isr)
        key = (after.topic_id, after.partition)
        trusted = {id for id in candidates if id not in self.sound or key in self.sound[id]}
        require(
            after.leader in candidates or (after.recovering and not trusted),
            "INV-12",
            "no unclean election where none is allowed",
            f"{tp}: {after} after {before}, brokers without loss: {sorted(trusted)}",
        )

    def check_reassignment(
        self, tp: TopicPartition, before: PartitionChanged, after: PartitionChanged
    ) -> None:
        detail = f"{tp}: {after} after {before}"
        require(
            set(after.replicas) >= set(before.replicas) or after.leader_epoch > before.leader_epoch,
            "INV-9",
            "removing a replica begins a new leader epoch",
            detail,
        )
        if after.partition_epoch != before.partition_epoch + 1:
            # The turn changed the partition several times. A replica that was in sync when the
            # reassignment completed may have left the ISR since.
            return
        is_complete = before.is_reassigning and not after.is_reassigning
        if is_complete and after.replicas == before.target:
            require(
                set(after.isr) >= set(before.adding),
                "INV-2",
                "added replicas are in sync before others are removed",
                detail,
            )

    def record_durable_epochs(self, partition_epochs: Mapping[Key, int]) -> None:
        """Note the durable partition epochs of all existing partitions.

        Deleted partitions are no longer checked, because their last change may have become durable
        together with their deletion."""
        durable_epochs = self.durable
        self.durable = {
            key: max(epoch, durable_epochs.get(key, -1)) for key, epoch in partition_epochs.items()
        }

    def check_isr_is_durable(self, tp: TopicPartition, key: Key, partition_epoch: int) -> None:
        require(
            partition_epoch <= self.durable.get(key, partition_epoch),
            "REP-7",
            "leaders learn only durable ISR changes",
            lambda: (
                f"{tp}: a leader knows partition epoch {partition_epoch}, but only "
                f"{self.durable.get(key)} is durable"
            ),
        )

    def check_shutdown(
        self,
        id: int,
        states: Mapping[TopicPartition, PartitionChanged],
        can_lead: Callable[[int, Key], bool],
    ) -> None:
        """Check that broker `id`, which may now shut down, leads no partition that another in-sync
        replica could lead (REP-8). Call this method only if the controller did nothing in this turn
        but allow the shutdown."""
        for tp, state in states.items():
            key = (state.topic_id, state.partition)
            others = [other for other in state.isr if other != id and can_lead(other, key)]
            require(
                state.leader != id or not others,
                "REP-8",
                "leaders move before a broker stops",
                f"{tp}: broker {id} wants to stop, {others} could lead: {state}",
            )

    def track_topics_and_brokers(
        self, topics: Mapping[str, object], alive: frozenset[int], now_ms: int
    ) -> None:
        """Note the topics and the unfenced brokers after a turn of the controller."""
        for name in topics:
            if name not in self._created:
                self._created[name] = _CreatedTopic(now_ms, set(alive))
        for name in [name for name in self._created if name not in topics]:
            del self._created[name]
        for created in self._created.values():
            created.alive &= alive

    def check_topic_propagated(self, topic: str, appliers: set[int], now_ms: int) -> None:
        """Check a CreateTopics reply without an error. `appliers` are the brokers that have applied
        the new topic, or do not run."""
        created = self._created.get(topic)
        if created is None or now_ms - created.at_ms >= CREATE_WAIT_MS:
            return
        require(
            created.alive <= appliers,
            "REP-10",
            "CreateTopics responds when all have applied it",
            f"{topic}, created {now_ms - created.at_ms} ms ago: {sorted(created.alive - appliers)} "
            f"have not applied it",
        )
