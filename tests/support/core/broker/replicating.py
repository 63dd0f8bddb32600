"""Holds back and combines the messages between the brokers of a `Stage`."""

from __future__ import annotations

from kcluster.core.metadata.records import PartitionChanged
from kcluster.core.turn import MessageReceived, Request
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import request_frame
from tests.support.core.broker.stage import TOPIC_ID, Stage, produce


def replicated(replicas: list[int], *, isr: list[int] | None = None, **configs: str) -> Stage:
    """Return a stage on which broker 1 leads an empty partition, and all streams are open."""
    stage = Stage(len(replicas))
    stage.create(replicas, isr=isr, **configs)
    stage.deliver()
    return stage


def add_partition(stage: Stage, replicas: list[int], *, isr: list[int]) -> None:
    """Add partition 1, which broker 1 leads, and open its streams."""
    stage.dictate(
        PartitionChanged(
            topic_id=TOPIC_ID,
            partition=1,
            replicas=replicas,
            isr=isr,
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
    )
    stage.deliver()


def write(value: bytes, *, partition: int = 0) -> Request:
    """Return a Produce request with acks=0. `Member.run` takes several of them in one turn."""
    request = produce(value, acks=0)
    request.topic_data[0].partition_data[0].index = partition
    frame = bytearray(b"".join(request_frame(request, 9, 7, "test"))[4:])
    return Request(1, memoryview(frame))


def intercept(stage: Stage, kind: type[bus.Message], *, to: int) -> list[MessageReceived]:
    """Remove the messages of one kind that are under way to a broker, and return them. With
    `Member.run`, the test can let them arrive late, twice or together with other events."""
    intercepted = []
    for wire in list(stage.wires):
        source, target, encoded, payload = wire
        envelope = bus.decode(encoded)
        if target == to and isinstance(envelope.message, kind):
            stage.wires.remove(wire)
            received = MessageReceived(source, envelope.source_epoch, envelope.message, payload)
            intercepted.append(received)
    return intercepted


def deliver_until(stage: Stage, kind: type[bus.Message]) -> None:
    """Deliver messages in order until one of this kind is under way."""
    while not stage.waiting(kind):
        assert stage.wires, f"no broker has sent {kind.__name__}"
        stage.deliver_one(0)


def stream_of(stage: Stage, follower: int) -> int:
    """Return the id of the stream that a follower has opened last."""
    return int(stage[follower].replica.follower.stream)
