"""A watcher of a controller receives the committed metadata at once and after each change."""

from __future__ import annotations

from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.turn import OutgoingMessage
from kcluster.wire.bus import monitoring
from tests.support.core.controller.harness import ControllerHarness

WATCHER = -3


def images(controller: ControllerHarness) -> list[tuple[monitoring.Image, ClusterImage]]:
    snapshots = []
    for send in controller.sent:
        if send.target == WATCHER and isinstance(send.message, monitoring.Image):
            snapshots.append((send.message, image_of(send)))
    controller.sent.clear()
    return snapshots


def image_of(send: OutgoingMessage) -> ClusterImage:
    image = ClusterImage()
    for record in r.decode_all(bytes(send.payload[0])):
        image.replay(record)
    return image


def test_a_watcher_gets_the_complete_metadata_after_each_change() -> None:
    controller = ControllerHarness()
    controller.register(1)
    controller.receive(WATCHER, monitoring.Watch(4))
    ((message, image),) = images(controller)
    assert (message.request, message.number) == (4, 0)
    assert list(image.brokers) == [1]
    controller.pass_time(300)
    images(controller)
    controller.pass_time(300)
    assert images(controller) == []
    controller.register(2)
    controller.pass_time(300)
    message, image = images(controller)[-1]
    assert message.number == 2
    assert list(image.brokers) == [1, 2]


def test_a_watcher_gets_only_committed_metadata() -> None:
    controller = ControllerHarness()
    controller.register(1)
    controller.receive(WATCHER, monitoring.Watch(4))
    controller.pass_time(300)
    images(controller)
    controller.holds_syncs = True
    controller.register(2)
    controller.pass_time(300)
    assert images(controller) == []
