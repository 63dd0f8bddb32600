"""Simulated members of a share group, with the state machine of `ShareConsumer`.

A member accepts, releases, rejects and renews records, or keeps them until their lock has expired.
By chance it closes, is killed, is paused, or loses a connection of which the broker learns late.
When the faults have ended, it stays and works quickly.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from random import Random
from typing import Final

from kcluster.client_core.share_consumer import ShareConsumerCore, ShareSettings
from kcluster.client_core.share_records import AcquiredRecord
from kcluster.guarantee_checks.share_states import ShareGroupSettings
from kcluster.sim.clients.application import SimApplication
from kcluster.sim.clients.sim_client import SimClient, Sleep, Task
from kcluster.wire.messages.share_acknowledge import AcknowledgeType

KINDS: Final = (AcknowledgeType.RELEASE, AcknowledgeType.REJECT, AcknowledgeType.RENEW)
MOST_RECORDS: Final = 500
"""The largest number of records that a member asks for in one fetch."""
POISON: Final = 37
"""Every n-th record is a poison pill: each member releases it, until it is archived."""


@dataclass(frozen=True, slots=True)
class ShareGroupPlan:
    """The randomly chosen properties of one share group."""

    group: str
    group_settings: ShareGroupSettings
    members: int
    restless: float
    """The chance that something happens to a member, each time that it may."""
    failures: float
    """The chance that a record is not accepted."""
    stalls: float
    """The chance that a member keeps the records of a poll for about as long as their lock."""
    is_administered: bool
    """Whether an administrator resets and deletes its offsets, and deletes the group."""

    @staticmethod
    def draw_random(
        group: str, random: Random, limits: tuple[int, int, int], has_dead_letters: bool
    ) -> ShareGroupPlan:
        """Choose the properties of a group at random. `limits` are the first three fields of
        `ShareGroupSettings`, which all groups have in common."""
        is_earliest = random.random() < 0.6
        is_read_committed = random.random() < 0.5
        return ShareGroupPlan(
            group=group,
            group_settings=ShareGroupSettings(
                *limits, is_earliest, is_read_committed, has_dead_letters
            ),
            members=random.choice([1, 2, 3, 4]),
            restless=random.choice([0.05, 0.3, 0.6]),
            failures=random.choice([0.02, 0.1, 0.4]),
            stalls=random.choice([0.0, 0.02, 0.1]),
            is_administered=random.random() < 0.35,
        )


class ShareMember(SimApplication[ShareConsumerCore]):
    """A process that is a member of a share group. With each start it gets a new member id."""

    def __init__(self, client: SimClient, plan: ShareGroupPlan, topics: list[str]) -> None:
        super().__init__(client)
        self.plan = plan
        self.is_settled = False
        self._topics = topics
        self._is_away = False
        self._taken: list[AcquiredRecord] = []
        self._busy_until_ms = 0
        self._starts = 0

    def lifecycle_loop(self, after_ms: int) -> Task:
        chance = self._random
        yield Sleep(after_ms)
        while True:
            if self._is_away:
                pass
            elif self.core is None:
                self._join_group()
            elif not self.is_settled and chance.random() < self.plan.restless:
                if chance.random() < 0.3:
                    broker = chance.choice(self.client.cluster.broker_ids)
                    self.client.disconnect(broker, noticed_ms=chance.randint(1, 1500))
                else:
                    self._close_kill_or_pause()
                    if self._missed is not None:
                        yield Sleep(chance.choice([300, 3_000]))
                        if not self._is_away:
                            self._resume()
            yield Sleep(chance.randint(50, 1500))

    def suspend_membership(self) -> None:
        """Close, kill or pause the member, and keep it inactive until `resume_membership`."""
        self._is_away = True
        if self.core is not None and self._missed is None:
            self._close_kill_or_pause()

    def resume_membership(self) -> None:
        self._is_away = False
        if self._missed is not None:
            self._resume()

    def _close_kill_or_pause(self) -> None:
        assert self.core is not None
        match self._random.choice(["close", "die", "stand still"]):
            case "close":
                self._taken.clear()
                self.core.close(self._now_ms)
                self._run_pending_work()
            case "die":
                self.die()
            case _:
                self._pause()

    def _join_group(self) -> None:
        chance = self._random
        self._starts += 1
        self._taken.clear()
        settings = ShareSettings(
            max_records=chance.choice([3, 20, MOST_RECORDS]),
            is_strict=chance.random() < 0.3,
            max_wait_ms=chance.choice([200, 1000]),
            buffer_bytes=chance.choice([2_000, 1 << 20]),
            close_ms=2_000,
        )
        exchange = self._new_request_exchange()
        id = f"{self.client.name}/{self._starts}"
        self.core = ShareConsumerCore(exchange, self.plan.group, self._topics, id, settings)
        self.core.join(self._now_ms)
        self._run_pending_work()

    def _run_pending_work(self) -> None:
        super()._run_pending_work()
        if self.core is not None and (self.core.is_closed or self.core.fatal_error is not None):
            self.die()

    def _handle_core_output(self, core: ShareConsumerCore) -> None:
        chance = self._random
        now_ms = self._now_ms
        problems = [*core.problems, *filter(None, [core.fatal_error])]
        self.client.unexpected_errors += [f"{self.client.name}: {problem}" for problem in problems]
        core.problems.clear()
        core.results.clear()
        if core.is_closing:
            return
        if self.is_settled and core.settings.max_records < MOST_RECORDS:
            # With small fetches on a slow network, a backlog would last longer than the simulation.
            core.settings = replace(core.settings, max_records=MOST_RECORDS)
        if now_ms >= self._busy_until_ms:
            for record in self._taken:
                core.acknowledge(record, self._choose_ack_type(record), now_ms)
            self._taken = core.poll(now_ms, chance.choice([None, 2, 10]))
            if not self._taken:
                return
            work_ms = chance.randint(0, 2 if self.is_settled else 60)
            if not self.is_settled and chance.random() < self.plan.stalls:
                work_ms = round(self.plan.group_settings.lock_ms * chance.uniform(0.7, 1.5))
            self._busy_until_ms = now_ms + work_ms
        self._schedule_tick(max(self._busy_until_ms, now_ms + 1))

    def _choose_ack_type(self, record: AcquiredRecord) -> AcknowledgeType:
        if record.record.offset % POISON == POISON - 1:
            return AcknowledgeType.RELEASE
        is_failed = not self.is_settled and self._random.random() < self.plan.failures
        return self._random.choice(KINDS) if is_failed else AcknowledgeType.ACCEPT
