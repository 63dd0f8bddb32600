"""The supervisor keeps the active faults, and tells each process its own. Uses toy clusters."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.errors import UsageError
from kcluster.processes.datadir.journal import read_events
from kcluster.processes.supervisor import faults
from kcluster.wire.bus import control as c
from kcluster.wire.bus.faults import STRUCK_TOPICS_MAX, DiskFault, FaultStruck, LinkFault
from tests.support.processes.toy_clusters import ToyCluster, misbehave
from tests.support.waiting import wait_until

pytestmark = pytest.mark.live

Toys = Callable[..., ToyCluster]

TOYS = ("broker-1", "coordinator")

HOUR_MS = 3_600_000
"""A broker that is cut off is restarted only if the fault has an end."""
CUT = LinkFault([1], [COORDINATOR], drop=True)


def told(home: Path, process: str) -> list[str]:
    """The faults that a toy was told, as its log has them, one text for each message."""
    log = (home / "toys" / "logs" / f"{process}.log").read_text()
    return [line.partition("faults=")[2] for line in log.splitlines() if "SetFaults(" in line]


def test_each_process_is_told_its_own_faults_also_after_a_restart(toys: Toys, home: Path) -> None:
    cluster = toys(brokers=2).wait_up()
    with cluster.control() as control:
        [active] = control.run_command(c.SetFault(CUT, for_ms=HOUR_MS)).faults
        assert (active.number, active.kind, active.target) == (1, "link", "1-coordinator")
        assert control.describe().faults == [active]
        # A toy writes to its log after it has confirmed its faults.
        wait_until(lambda: [len(told(home, name)) for name in TOYS] == [1, 1], "both are told")
        control.run_command(c.Restart([1]))
        wait_until(lambda: len(told(home, "broker-1")) == 2, "its next process is told")
        assert control.run_command(c.Heal([1])).faults == [active]
        assert control.run_command(c.Heal([1])).faults == []
        assert control.describe().faults == []
        wait_until(lambda: [len(told(home, name)) for name in TOYS] == [3, 2], "it has ended")
        assert told(home, "broker-1")[2] == told(home, "coordinator")[1] == "{})"
    assert told(home, "broker-2") == []


def test_a_fault_ends_when_its_time_is_over_or_with_the_cluster(toys: Toys, home: Path) -> None:
    cluster = toys(brokers=1).wait_up()
    with cluster.control() as control:
        control.run_command(c.SetFault(CUT, for_ms=50))
        control.run_command(c.SetFault(CUT))
        wait_until(lambda: len(control.describe().faults) == 1, "the first one has ended")
        assert control.describe().faults[0].number == 2
        control.run_command(c.Down())
    events = [event for event in read_events(home / "toys" / "logs") if "fault" in event.fields]
    assert sorted((event.fields["fault"], event.event) for event in events) == [
        (1, "FaultHealed"),
        (1, "FaultSet"),
        (2, "FaultEnded"),
        (2, "FaultSet"),
    ]


def test_heal_resumes_paused_processes_and_leaves_killed_ones(toys: Toys) -> None:
    cluster = toys(brokers=2).wait_up()
    with cluster.control() as control:
        control.run_command(c.Kill([1]))
        control.run_command(c.Pause([2]))
        [active] = control.run_command(c.SetFault(CUT)).faults
        control.run_command(c.Heal([active.number]))
        assert cluster.states()[2] == "paused"
        assert control.run_command(c.Heal()).ids == [2]
    assert (cluster.states()[1], cluster.states()[2]) == ("killed", "running")


def test_heal_restarts_a_broker_whose_log_has_failed(toys: Toys, home: Path) -> None:
    misbehave(home, 1, "failing")
    cluster = toys(brokers=2).wait_up()
    before = cluster.pids()
    with cluster.control() as control:
        wait_until(lambda: "LogOffline" in control.describe().events, "the supervisor knows of it")
        [active] = control.run_command(c.SetFault(CUT)).faults
        # A fault of a link cannot have caused it.
        assert control.run_command(c.Heal([active.number])).ids == []
        assert control.run_command(c.Heal()).ids == [1]
        assert control.run_command(c.Heal()).ids == []
    after = cluster.pids()
    assert after[1] != before[1] and after[2] == before[2]


def test_a_failed_start_names_the_fault(toys: Toys, home: Path) -> None:
    cluster = toys(brokers=1).wait_up()
    (home / "toys" / "broker-1" / "misbehave").write_text("slow")
    with cluster.control() as control:
        control.run_command(c.SetFault(CUT, for_ms=HOUR_MS))
        with pytest.raises(UsageError) as raised:
            control.run_command(c.Restart([1], timeout_ms=100))
    assert raised.value.why.endswith("with fault 1: link 1-coordinator: drops all messages")
    assert raised.value.hint.startswith("kcluster heal 1")


def test_the_end_of_a_disk_fault_starts_processes_that_it_may_have_ended(toys: Toys) -> None:
    cluster = toys(brokers=2, restart="no").wait_up()
    with cluster.control() as control:
        [active] = control.run_command(c.SetFault(DiskFault([1], is_full=True))).faults
        for id in (1, 2):
            os.kill(cluster.pids()[id], signal.SIGKILL)
        wait_until(lambda: set(cluster.states().values()) == {"running", "failed"}, "they fail")
        wait_until(lambda: cluster.states()[1] == cluster.states()[2], "both")
        assert control.run_command(c.Heal([active.number])).ids == [1]
        assert (cluster.states()[1], cluster.states()[2]) == ("running", "failed")
        assert control.run_command(c.Heal()).ids == [2]


def test_a_fault_that_cannot_be_is_refused(toys: Toys, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = toys(brokers=1).wait_up()
    with cluster.control() as control:
        with pytest.raises(UsageError, match="no broker 7") as raised:
            control.run_command(c.SetFault(LinkFault([7], [1], drop=True)))
        assert raised.value.exit_code == 4
        with pytest.raises(UsageError, match="there is no fault 1") as raised:
            control.run_command(c.Heal([1]))
        assert raised.value.exit_code == 4
        for _ in range(faults.ACTIVE_MAX):
            control.run_command(c.SetFault(CUT))
        with pytest.raises(UsageError, match=f"{faults.ACTIVE_MAX} faults are active"):
            control.run_command(c.SetFault(CUT))


def test_the_topics_that_were_struck_last_are_kept_with_rising_numbers() -> None:
    registry = faults.FaultRegistry(
        processes={}, waiters=Mock(), send_to=Mock(), record_event=Mock(), loop=Mock()
    )
    registry.count_hits(FaultStruck(1, topics={"again", "once"}))
    before = registry.struck_topics["again"]
    others = {f"topic-{number}" for number in range(STRUCK_TOPICS_MAX - 1)}
    registry.count_hits(FaultStruck(1, topics={"again"}))
    registry.count_hits(FaultStruck(1, topics=others))
    assert registry.struck_topics.keys() == {"again", *others}
    assert registry.struck_topics["again"] > before
