"""`FailoverRunner` follows a kill when events arrive, are missed, or do not arrive at all."""

from __future__ import annotations

from collections.abc import Iterator
from typing import cast

import pytest

from kcluster.core import traces as t
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.observe import failover
from kcluster.observe.failover import FailoverRunner
from kcluster.observe.failover_steps import Failover
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.wire.bus import control as c
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.events import ClusterEvent
from tests.support.observe.failovers import EPOCHS, fencing, image, ms_until, returning
from tests.support.observe.fake_journal import FakeJournal


class FakeSupervisor:
    """Kills broker 1 at 1000 ms, and sends the `batches` of events, then none."""

    def __init__(self, batches: list[list[ClusterEvent]]) -> None:
        self._batches = batches

    def process_states(self) -> list[bus.ProcessState]:
        return [bus.ProcessState(1, 1, "", 0, "killed")]

    def run_command(self, command: c.Kill) -> c.Done:
        moments = [
            c.ProcessEvent(name, 1, 1, int((1_000_000 + at) * 1e6))
            for name, at in (("signalled", 1_000), ("died", 1_003))
        ]
        return c.Done(command.ids, moments)

    def follow_events(self, after: int, patience_ms: int) -> Iterator[list[ClusterEvent]]:
        yield []
        yield from self._batches
        while True:
            yield []


class Images:
    """Returns the next image at each call, and the last one again and again."""

    def __init__(self, *images: ClusterImage | None) -> None:
        self.looks = 0
        self._images = images

    def __call__(self, servers: object, states: object) -> ClusterImage | None:
        self.looks += 1
        return self._images[min(self.looks, len(self._images)) - 1]


@pytest.fixture
def journal() -> FakeJournal:
    journal = FakeJournal()
    journal.killed(1_000, 1)
    fencing(journal, 1_005)
    returning(journal, 2_100)
    return journal


def follow(
    monkeypatch: pytest.MonkeyPatch,
    batches: list[list[ClusterEvent]],
    images: Images,
    until: str = "recovered",
    timeout_ms: int = 10_000,
) -> Failover:
    monkeypatch.setattr(failover, "request_metadata_image", images)
    fake = cast(ControlClient, FakeSupervisor(batches))
    runner = FailoverRunner(fake, fake, cast(BusClient, None))
    return runner.kill_and_follow(c.Kill([1]), until, timeout_ms)


def test_the_image_is_read_once_when_no_events_are_missing(
    monkeypatch: pytest.MonkeyPatch, journal: FakeJournal
) -> None:
    images = Images(image())
    failover = follow(monkeypatch, [[event] for event in journal.events], images)
    assert (failover.stage, ms_until(failover, "recovered"), images.looks) == ("recovered", 1120, 1)


def test_the_image_is_read_again_when_events_are_missing(
    monkeypatch: pytest.MonkeyPatch, journal: FakeJournal
) -> None:
    now = image(leaders=(2, 2, 3), epoch=5)
    now.replay(
        r.BrokerRegistered(
            broker_id=1,
            broker_epoch=40,
            incarnation=9,
            host="127.0.0.1",
            port=9091,
            endpoint="ipc://1",
        )
    )
    now.replay(r.BrokerUnfenced(1, 40))
    images = Images(image(), now)
    batches = [journal.events[:2], journal.events[2:4], journal.events[-1:]]
    failover = follow(monkeypatch, batches, images)
    assert (failover.stage, images.looks) == ("recovered", 2)
    assert {step.event for step in failover.steps() if step.is_late} >= {"registered", "recovered"}


def test_the_image_is_read_again_at_the_deadline(
    monkeypatch: pytest.MonkeyPatch, journal: FakeJournal
) -> None:
    now = image()
    now.replay(r.BrokerFenced(1, EPOCHS[1]))
    images = Images(image(), now)
    failover = follow(monkeypatch, [journal.events[:2]], images, timeout_ms=0)
    assert (failover.stage, images.looks) == ("detected", 2)


def test_events_suffice_when_no_image_can_be_read(monkeypatch: pytest.MonkeyPatch) -> None:
    journal = FakeJournal()
    journal.killed(1_000, 1)
    journal.coordinator(1_006, t.BrokerFenced(1, "died"))
    failover = follow(monkeypatch, [journal.events], Images(None), until="elected")
    assert ms_until(failover, "elected") == 6


def test_a_kill_that_waits_for_nothing_reads_no_events(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    images = Images(None)
    failover = follow(monkeypatch, [], images, until="none")
    assert [step.event for step in failover.steps()] == ["signalled", "died"]
    assert images.looks == 0
