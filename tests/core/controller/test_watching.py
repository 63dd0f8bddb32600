"""A watcher of a controller receives the committed metadata at once and after each change."""

from __future__ import annotations

from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.turn import OutgoingMessage
from kcluster.wire.bus import monitoring
from tests.support.core.controller.playbook import Playbook

WATCHER = -3


def images(book: Playbook) -> list[tuple[monitoring.Image, ClusterImage]]:
    found = []
    for send in book.sent:
        if send.target == WATCHER and isinstance(send.message, monitoring.Image):
            found.append((send.message, image_of(send)))
    book.sent.clear()
    return found


def image_of(send: OutgoingMessage) -> ClusterImage:
    image = ClusterImage()
    for record in r.decode_all(bytes(send.payload[0])):
        image.replay(record)
    return image


def test_a_watcher_gets_the_complete_metadata_after_each_change() -> None:
    book = Playbook()
    book.register(1)
    book.receive(WATCHER, monitoring.Watch(4))
    ((message, image),) = images(book)
    assert (message.request, message.number) == (4, 0)
    assert list(image.brokers) == [1]
    book.pass_time(300)
    images(book)
    book.pass_time(300)
    assert images(book) == []
    book.register(2)
    book.pass_time(300)
    message, image = images(book)[-1]
    assert message.number == 2
    assert list(image.brokers) == [1, 2]


def test_a_watcher_gets_only_committed_metadata() -> None:
    book = Playbook()
    book.register(1)
    book.receive(WATCHER, monitoring.Watch(4))
    book.pass_time(300)
    images(book)
    book.holds_syncs = True
    book.register(2)
    book.pass_time(300)
    assert images(book) == []
