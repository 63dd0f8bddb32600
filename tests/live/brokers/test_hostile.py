"""Hostile bytes at real processes: each input is answered as it must be, and others are served.

With figures, thousands of connections and other brokers:
`python -m tests.programs.measure.hostile_bytes`.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.wire.messages.metadata import MetadataRequest, MetadataResponse
from tests.support.live import hostile_bus, hostile_frames
from tests.support.live.clusters import LiveCluster
from tests.support.live.hostile import HostileRun, start_hostile_run
from tests.support.live.hostile_frames import INPUTS, Target
from tests.support.raw_connection import Connection
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

CONNECTIONS_MAX = 350
QUEUED_MIB = 64
PEAK_MIB = 320
"""Of a broker that may hold 64 MiB of requests: these twice, since buffers double; what one batch
becomes, twice (8 MiB); a bound for answers that are not read is not reached here; and the rest."""
LASTING_S = 0.5


@pytest.fixture(scope="module")
def besieged(live_home: Path) -> Iterator[LiveCluster]:
    options = {
        "max.connections": str(CONNECTIONS_MAX),
        "queued.max.request.bytes": str(QUEUED_MIB << 20),
        "log.retention.ms": "-1",  # the records that it sends are from 1970
    }
    cluster = LiveCluster("besieged", options=options)
    yield cluster
    cluster.close()


@pytest.fixture(scope="module")
def hostile_run(besieged: LiveCluster) -> Iterator[HostileRun]:
    pids = [state.pid for state in besieged.states() if state.id > 0]
    with start_hostile_run(
        besieged.bootstrap, pids, connections=200, slow=200, replicas=3
    ) as hostile_run:
        yield hostile_run
    assert [state.pid for state in besieged.states() if state.id > 0] == pids, "nobody died"


@pytest.fixture(scope="module")
def begun(hostile_run: HostileRun) -> Iterator[Target]:
    """Connections that begin a frame before all else is tried, and never end it."""
    target = Target(
        hostile_run.target.address, hostile_run.target.topic, hostile_run.target.compacted, 20
    )
    hostile_frames.half_open_small(target)
    yield target
    target.let_go()


@pytest.mark.extended
@pytest.mark.parametrize("name", INPUTS)
def test_is_answered_as_it_must_be(hostile_run: HostileRun, begun: Target, name: str) -> None:
    lasting_s = LASTING_S if INPUTS[name].is_lasting else 0  # else again and again
    findings = hostile_run.look(name, INPUTS[name], quiet_s=0, lasting_s=lasting_s)
    assert not findings["unexpected"], findings
    assert findings["is_served"] and findings["is_served_after"], findings
    assert max(findings["peak_mib"]) < PEAK_MIB, findings


@pytest.mark.extended
def test_connections_beyond_the_bound_are_refused_and_those_below_are_served(
    hostile_run: HostileRun,
) -> None:
    target = hostile_run.target
    served = Connection(target.address)
    try:
        for _ in range(CONNECTIONS_MAX + 50):
            target.hold()
        wait_until(lambda: hostile_frames.states(target)["closed"] >= 50, "refused")
        for _ in range(10):
            assert served.ask(MetadataRequest(topics=[]), MetadataResponse).brokers
    finally:
        served.close()
        target.let_go()
    assert hostile_run.beside.await_taken(3)


@pytest.mark.extended
def test_strangers_on_the_bus_are_not_heard(besieged: LiveCluster, hostile_run: HostileRun) -> None:
    before = besieged.states()
    hostile_run.memory.reset()
    sent_counts = hostile_bus.throw_at_all(before[0].endpoint)
    assert len(sent_counts) == len(before) + 2, "the supervisor has two sockets"
    status = besieged.wait_healthy()
    assert besieged.states() == before, status.problems
    assert hostile_bus.IMPOSTOR not in [broker.id for broker in status.brokers]
    assert hostile_run.beside.await_taken(3)


@pytest.mark.extended
def test_a_first_frame_that_does_not_end_in_time_is_cut_off(begun: Target) -> None:
    wait_until(lambda: hostile_frames.states(begun)["closed"] == len(begun.held), "cut off")
