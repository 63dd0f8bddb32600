"""Holds back and combines the messages between the brokers of a `BrokerHarness`."""

from __future__ import annotations

from kcluster.core.metadata.records import PartitionChanged
from kcluster.core.turn import MessageReceived, Request
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import request_frame
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness, produce


def replicated(
    replicas: list[int], *, isr: list[int] | None = None, **configs: str
) -> BrokerHarness:
    """Return a harness in which broker 1 leads an empty partition, and all streams are open."""
    harness = BrokerHarness(len(replicas))
    harness.create(replicas, isr=isr, **configs)
    harness.deliver()
    return harness


def add_partition(harness: BrokerHarness, replicas: list[int], *, isr: list[int]) -> None:
    """Add partition 1, which broker 1 leads, and open its streams."""
    harness.commit_metadata(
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
    harness.deliver()


def write(value: bytes, *, partition: int = 0) -> Request:
    """Return a Produce request with acks=0. `Member.run` takes several of them in one turn."""
    request = produce(value, acks=0)
    request.topic_data[0].partition_data[0].index = partition
    frame = bytearray(b"".join(request_frame(request, 9, 7, "test"))[4:])
    return Request(1, memoryview(frame))


def intercept(harness: BrokerHarness, kind: type[bus.Message], *, to: int) -> list[MessageReceived]:
    """Remove the messages of one kind that are under way to a broker, and return them. With
    `Member.run`, the test can let them arrive late, twice or together with other events."""
    intercepted = []
    for wire in list(harness.wires):
        source, target, encoded, payload = wire
        envelope = bus.decode(encoded)
        if target == to and isinstance(envelope.message, kind):
            harness.wires.remove(wire)
            received = MessageReceived(source, envelope.source_epoch, envelope.message, payload)
            intercepted.append(received)
    return intercepted


def deliver_until(harness: BrokerHarness, kind: type[bus.Message]) -> None:
    """Deliver messages in order until one of this kind is under way."""
    while not harness.waiting(kind):
        assert harness.wires, f"no broker has sent {kind.__name__}"
        harness.deliver_one(0)


def stream_of(harness: BrokerHarness, follower: int) -> int:
    """Return the id of the stream that a follower has opened last."""
    return int(harness[follower].replica.follower.stream)
