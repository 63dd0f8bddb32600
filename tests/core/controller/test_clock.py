"""The controller moves the clock of the cluster, and remembers the jumps."""

from __future__ import annotations

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.traces import ClockAdvanced
from kcluster.wire.bus.clock_moves import ClockMoved, MoveClock
from tests.support.core.controller.harness import ControllerHarness, messages


def test_the_clock_moves_once_for_each_request_and_never_back() -> None:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    for number, ahead_ms in ((1, 0), (2, 7000), (2, 7000), (3, 500), (4, 9000)):
        controller.pass_time(1000)
        controller.receive(SUPERVISOR, MoveClock(number, ahead_ms))
    assert [(trace.by_ms, trace.ahead_ms) for trace in controller.traced(ClockAdvanced)] == [
        (7000, 7000),
        (2000, 9000),
    ]
    first, second = controller.image.clock.jumps
    assert second.at_ms - first.at_ms == 3000, "the real time between them"


def test_the_response_waits_until_the_brokers_have_the_new_time() -> None:
    controller = ControllerHarness()
    controller.join(1, 2)
    assert not messages(controller.receive(SUPERVISOR, MoveClock(1, 7000)), SUPERVISOR)
    assert not messages(controller.heartbeat(1), SUPERVISOR)
    assert messages(controller.heartbeat(2), SUPERVISOR) == [ClockMoved(1, 7000)]


def test_the_jumps_survive_restarts_and_snapshots_of_the_metadata() -> None:
    controller = ControllerHarness()
    for number in (1, 2):
        controller.receive(SUPERVISOR, MoveClock(number, number * 7000))
        controller.pass_time(1000)
    copy = ClusterImage()
    for record in controller.image.records():
        copy.replay(r.decode(r.encode(record)))
    restarted = ControllerHarness(disk=controller.disk, incarnation=2)
    assert copy.clock.jumps == restarted.image.clock.jumps == controller.image.clock.jumps
    assert len(copy.clock.jumps) == 2
