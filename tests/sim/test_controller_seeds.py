"""The controller with simulated faults. Its brokers only register, send heartbeats and propose
ISRs.

The brokers have no logs, so this tests the metadata: all processes have the same image at an
offset, no decision is forgotten after a reply, and outdated ISR changes are refused.
"""

from random import Random

import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.config import Settings
from kcluster.core.controller.controller import ControllerCore
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.turn import MessageReceived, ProcessStalled, Timer
from kcluster.sim.cluster import SimCluster
from kcluster.sim.faults import SimFaultInjector
from kcluster.sim.state_checks.cluster_observer import ClusterObserver
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import encode
from kcluster.wire.messages import create_topics as ct
from tests.support.seeds import quick_first

KINDS = ("kill", "kill in turn", "kill in turn", "pause", "cut", "isolate", "weather", "weather",
         "coordinator", "coordinator", "power")  # fmt: skip


class Beat(Timer):
    pass


class Member:
    """A broker without partition logs, which only talks to the controller."""

    def __init__(self, arguments):
        self.arguments = arguments
        self.random: Random = arguments.random
        self.image = ClusterImage()
        self.epoch = -1
        self.heard_epoch = -1
        self.promises: list[tuple[int, bytes, int]] = []
        self.is_beating = False
        self.requests = 0

    def handle(self, event, turn):
        match event:
            case MessageReceived(message=bus.Registered() as registered) if (
                registered.incarnation == self.arguments.incarnation
                and registered.metadata_offset >= self.image.next_offset
            ):
                self.image = ClusterImage()
                self.apply(event.payload[0])
                self.image.next_offset = registered.metadata_offset
                self.epoch = registered.broker_epoch
                self.beat(turn)
            case MessageReceived(message=bus.MetadataDelta() as registered) if self.epoch >= 0:
                behind = self.image.next_offset - registered.first_offset
                if behind >= 0 and registered.end_offset > self.image.next_offset:
                    self.apply(event.payload[0], behind)
                    self.image.next_offset = registered.end_offset
                    self.beat(turn)
            case MessageReceived(message=bus.HeartbeatReply() as registered):
                if registered.unknown_epoch and registered.broker_epoch == self.epoch:
                    self.epoch = -1
            case MessageReceived(message=bus.PartitionAltered() as registered):
                for outcome in registered.outcomes:
                    if not outcome.error:
                        self.promises.append(
                            (outcome.partition_epoch, outcome.topic_id, outcome.partition)
                        )
            case Beat():
                self.is_beating = False
                self.beat(turn)
                self.wish(turn)
            case ProcessStalled():
                pass

    def apply(self, payload, skip=0):
        for record in r.decode_all(payload)[skip:]:
            self.image.replay(record)

    def beat(self, turn):
        if self.epoch < 0:
            me = self.arguments
            register = bus.Register(
                broker_id=me.id,
                incarnation=me.incarnation,
                host="h",
                port=me.id,
                endpoint=me.endpoint,
                restart=me.restart,
                logs=[],
            )
            turn.send(COORDINATOR, register)
        else:
            turn.send(COORDINATOR, bus.Heartbeat(self.epoch, self.image.next_offset))
        if not self.is_beating:
            self.is_beating = True
            turn.set_timer(300, Beat())

    def wish(self, turn):
        """Propose random ISRs for the partitions that it leads, and sometimes create a topic."""
        if self.epoch < 0:
            return
        self.requests += 1
        if self.random.random() < 0.1 and len(self.image.topics) < 4:
            name = f"t{self.random.randint(1, 4)}"
            request = ct.CreateTopicsRequest(
                topics=[ct.CreatableTopic(name=name, num_partitions=2, replication_factor=3)]
            )
            forward = bus.Forward(self.requests, 19, 7, "m", 3000)
            turn.send(COORDINATOR, forward, [encode(request, 7)])
        changes = []
        for topic in self.image.topics.values():
            for state in topic.partitions.values():
                if state.leader == self.arguments.id and self.random.random() < 0.5:
                    others = [id for id in state.replicas if id != self.arguments.id]
                    isr = [
                        self.arguments.id,
                        *self.random.sample(others, self.random.randint(0, 2)),
                    ]
                    epochs = [self.image.brokers[id].broker_epoch for id in isr]
                    changes.append(
                        bus.IsrChange(
                            topic_id=topic.id,
                            partition=state.partition,
                            leader_epoch=state.leader_epoch,
                            partition_epoch=state.partition_epoch,
                            isr=isr,
                            isr_broker_epochs=epochs,
                        )
                    )
        if changes:
            turn.send(COORDINATOR, bus.AlterPartition(self.epoch, self.requests, changes))

    def after_writes(self, turn):
        if not self.is_beating:
            self.beat(turn)

    def on_disk_failure(self, turn, operation, errno): ...


class MemberObserver(ClusterObserver):
    """Checks the controller as usual. Of a `Member` it checks only the metadata image."""

    def _check_broker(self, process, events):
        self._check_metadata_image(process, process.core.image)


def make_controller(arguments):
    return ControllerCore(
        arguments.incarnation,
        arguments.files,
        Settings(arguments.settings),
        arguments.random,
        (1, 2, 3),
    )


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first(range(1, 21), 8))
def test_decisions_of_the_controller_stay_true_after_a_reply(seed):
    settings = {"broker.session.timeout.ms": "1500", "min.insync.replicas": "2"}
    cluster = SimCluster(
        f"controller {seed}", make_broker=Member, make_controller=make_controller, settings=settings
    )
    observer = MemberObserver(cluster)
    cluster.start_all()
    faults = SimFaultInjector(cluster, kinds=KINDS)
    faults.start_injecting()
    cluster.run(15_000)
    faults.heal()

    def converged():
        core = cluster.processes[COORDINATOR].core
        members = [cluster.processes[id].core for id in cluster.broker_ids]
        return (
            core is not None
            and core.log.committed_offset == core.log.end_offset
            and len(core.image.alive_brokers()) == 3
            and all(member.image.next_offset == core.log.end_offset for member in members)
            and all(
                state.leader > 0
                for topic in core.image.topics.values()
                for state in topic.partitions.values()
            )
        )

    cluster.run(3000)
    for id in cluster.broker_ids:
        # No broker sends further proposals.
        cluster.processes[id].core.wish = lambda turn: None
    cluster.run_until(converged, 10_000, "all have the same image and every partition leads")
    assert observer.invariant_checker.checks > 50
    core = cluster.processes[COORDINATOR].core
    states = {topic.id: topic.partitions for topic in core.image.topics.values()}
    for id in cluster.broker_ids:
        for partition_epoch, topic_id, partition in cluster.processes[id].core.promises:
            assert states[topic_id][partition].partition_epoch >= partition_epoch
