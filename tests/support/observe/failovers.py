"""Made-up events of a failover."""

from __future__ import annotations

from kcluster.core import traces as t
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.observe.failover_steps import Failover
from kcluster.observe.timeline.timeline import Timeline
from kcluster.wire.bus.control import ProcessEvent
from kcluster.wire.bus.events import ClusterEvent
from tests.support.observe.fake_journal import FakeJournal

TOPIC = b"o" * 16

EPOCHS = {1: 11, 2: 12, 3: 13}
"""Broker epochs before the kill."""


def image(
    *, leaders: tuple[int, ...] = (1, 2, 1), isr: tuple[int, ...] = (1, 2, 3), epoch: int = 4
) -> ClusterImage:
    """The metadata of a topic `orders` with one partition for each of `leaders`."""
    cluster_image = ClusterImage()
    for id, broker_epoch in EPOCHS.items():
        cluster_image.replay(
            r.BrokerRegistered(
                broker_id=id,
                broker_epoch=broker_epoch,
                incarnation=id,
                host="127.0.0.1",
                port=9090 + id,
                endpoint=f"ipc://{id}",
            )
        )
        cluster_image.replay(r.BrokerUnfenced(id, broker_epoch))
    cluster_image.replay(r.TopicCreated("orders", TOPIC))
    for partition, leader in enumerate(leaders):
        cluster_image.replay(
            r.PartitionChanged(
                topic_id=TOPIC,
                partition=partition,
                replicas=[1, 2, 3],
                isr=list(isr),
                leader=leader,
                leader_epoch=epoch,
                partition_epoch=0,
            )
        )
    return cluster_image


class FollowedFailover(Failover):
    """A failover together with the timeline that follows its victims."""

    def __init__(self, moments: list[ProcessEvent], before: ClusterImage | None) -> None:
        super().__init__(moments, before)
        self._timeline = Timeline()
        self._timeline.followed = list(self.victims.values())

    def add_events(self, events: list[ClusterEvent]) -> None:
        last = self._timeline.last
        self._timeline.apply(event for event in events if last is None or event.seq > last.seq)


def begun(
    victims: list[int], before: ClusterImage | None, journal: FakeJournal
) -> FollowedFailover:
    """The victims were signalled at 1000 ms, and ended 3 ms later."""
    for id in victims:
        journal.killed(1_000, id)
    moments = [
        ProcessEvent(name, id, journal.incarnations.get(id, 1), int((1_000_000 + at) * 1e6))
        for id in victims
        for name, at in (("signalled", 1_000), ("died", 1_003))
    ]
    return FollowedFailover(moments, before)


def fencing(journal: FakeJournal, at: float, id: int = 1, cause: str = "died") -> None:
    """The controller fences the broker and elects leaders for its partitions."""
    journal.coordinator(
        at,
        t.BrokerFenced(id, cause),
        t.IsrShrunk("orders", 0, [1, 2, 3], [2, 3], cause),
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=2,
            leader_epoch=5,
            source="isr",
            cause=cause,
        ),
        t.IsrShrunk("orders", 1, [1, 2, 3], [2, 3], cause),
        t.IsrShrunk("orders", 2, [1, 2, 3], [2, 3], cause),
    )
    journal.coordinator(
        at + 2,
        t.Elected(
            topic="orders",
            partition=2,
            before=1,
            leader=3,
            leader_epoch=5,
            source="isr",
            cause=cause,
        ),
    )


def returning(journal: FakeJournal, at: float, id: int = 1) -> None:
    journal.coordinator(at, t.BrokerRegistered(id, 40, "crash"))
    journal.coordinator(at + 2, t.BrokerUnfenced(id, 40))
    for partition in range(3):
        journal.coordinator(
            at + 10 + 5 * partition, t.IsrExpanded("orders", partition, [2, 3], [1, 2, 3])
        )


def ms_until(failover: Failover, stage: str) -> float | None:
    """Time from the first signal until all victims had reached `stage`. None before that."""
    if not failover.is_reached(stage):
        return None
    return max((step.ms for step in failover.steps() if step.event == stage), default=None)
