"""Repeated kills, with a fake cluster."""

from __future__ import annotations

from typing import cast

from kcluster.cluster.operations import kill as kills
from kcluster.cluster.operations.kill import KillPlan
from kcluster.core import traces as t
from kcluster.observe.failover import FailoverRunner
from kcluster.observe.failover_steps import Failover
from kcluster.wire.bus import control as c
from tests.support.observe.failovers import begun, image
from tests.support.observe.fake_journal import FakeJournal


class FakeFailover:
    """Brokers are fenced these times after their kills; the broker `stuck` never is."""

    def __init__(self, fenced_after_ms: list[int], stuck: int = -1) -> None:
        self.commands: list[c.Kill] = []
        self.idled = 0
        self._after_ms = iter(fenced_after_ms)
        self._stuck = stuck

    def kill_and_follow(
        self, command: c.Kill, until: str, timeout_ms: int, wipe_permit: object
    ) -> Failover:
        self.commands.append(command)
        journal = FakeJournal()
        failover = begun(command.ids, image(leaders=(3,)), journal)
        if command.ids != [self._stuck]:
            journal.coordinator(
                1_000 + next(self._after_ms), t.BrokerFenced(command.ids[0], "died")
            )
        failover.add_events(journal.events)
        return failover

    def discard_events_until(self, until_s: float) -> None:
        self.idled += 1


def run(
    fake: FakeFailover, plan: KillPlan, ids: list[int], stops_after: int = 99
) -> list[Failover]:
    victims = iter(ids)
    done: list[Failover] = []
    for failover in kills._repeat_kills(
        plan,
        1000,
        cast(FailoverRunner, fake),
        lambda: [next(victims)],
        lambda: len(done) >= stops_after,
    ):
        done.append(failover)
    return done


def test_each_kill_reaches_its_stage_before_the_next() -> None:
    fake = FakeFailover([5, 9, 6])
    done = run(fake, KillPlan(times=3, until="detected", restart_after_ms=100), [1, 2, 1])
    assert [command.ids for command in fake.commands] == [[1], [2], [1]]
    assert {command.restart_after_ms for command in fake.commands} == {100}
    assert fake.idled == 2
    spread = kills.summarize_stages(done)
    assert set(spread) == {"detected", "elected"}
    assert (spread["detected"].kills, spread["detected"].p50_ms, spread["detected"].worst_ms) == (
        3,
        6,
        9,
    )


def test_a_kill_that_does_not_reach_its_stage_is_the_last() -> None:
    done = run(FakeFailover([5], stuck=2), KillPlan(times=3, until="detected"), [1, 2, 1])
    assert [kills.has_reached_stage(failover, "detected") for failover in done] == [True, False]
    assert kills.summarize_stages(done)["detected"].kills == 1


def test_the_kill_of_a_fenced_broker_is_left_out_of_the_times_of_failovers() -> None:
    done = run(FakeFailover([9, 1]), KillPlan(times=2, until="detected"), [1, 1])
    done[1].victims[1].was_fenced = True
    assert kills.summarize_stages(done)["detected"] == kills.FailoverStageStats(1, 9, 9)


def test_no_more_kills_follow_when_the_caller_ends_them() -> None:
    plan = KillPlan(times=5, until="detected")
    assert len(run(FakeFailover([5, 5, 5]), plan, [1, 2, 1], stops_after=2)) == 2
