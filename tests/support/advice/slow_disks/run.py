"""Takes a new cluster through one case of a lasting fault, and asks three questions.

Does `status` say truthfully which partitions take writes? Does the command of the second fault do
what it prints? Does the cluster recover promptly? The clients of `load.py` give the answers.
"""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from tests.support.advice.cases import BROKERS
from tests.support.advice.clients import TOPICS
from tests.support.advice.run import FAILURE_S, SESSION_S, SweptCluster, new_cluster
from tests.support.advice.slow_disks.cases import LAG_S, SECOND_FAULTS, SLACK_S, Case, Roles
from tests.support.advice.slow_disks.effects import read_json, run_and_verify
from tests.support.advice.slow_disks.load import (
    NAMES,
    TOPIC,
    Load,
    Placement,
    create_offsets_topic,
    read_placements,
)
from tests.support.advice.status import FAILING, Status
from tests.support.live.freezing import frozen, own_file_system
from tests.support.waiting import wait_until

OPTIONS = (
    f"--topic={TOPIC}:{len(NAMES)}:3",
    *("-X", f"replica.lag.time.max.ms={1000 * LAG_S}"),
    *("-X", "group.initial.rebalance.delay.ms=0"),
)
READING_S = 1
"""The pause between two readings, each of which costs a process."""
LASTING_S = 2 * LAG_S
"""The disk is slow for at least this long before the second fault, so that ISRs can shrink."""

NO_RESPONSE = "writes and reads get no response"


class Reading(NamedTuple):
    begun_s: float
    status: Status
    placements: dict[str, Placement]

    def led_by(self, broker: str) -> set[str]:
        return {name for name in NAMES if self.placements[name].leader == broker}

    def in_sync_on(self, broker: str) -> set[str]:
        return {name for name in NAMES if broker in self.placements[name].isr}


def run_case(case: Case) -> None:
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(new_cluster(*OPTIONS))
        cluster.compare_with_clients()
        bootstrap = cluster.clients.config["bootstrap.servers"]
        addresses = dict(zip(BROKERS, bootstrap.split(","), strict=True))
        create_offsets_topic(bootstrap)
        roles = _choose_roles(addresses[BROKERS[0]])
        if case.is_frozen:
            mount_point = stack.enter_context(_on_own_file_system(cluster, roles.slow))
        load = stack.enter_context(Load(bootstrap, case))
        # After a failure, the consumer would otherwise wait for minutes to leave its group.
        stack.callback(cluster.run, "heal", "-c", cluster.name)
        sweep = LastingSweep(case, cluster, load, roles, addresses[roles.healthy])
        with contextlib.ExitStack() as freeze:
            if case.is_frozen:
                freeze.enter_context(frozen(mount_point))
            else:
                fault = f"fault disk {roles.slow} --slow {case.delay_ms}ms"
                cluster.take_step(f"kcluster {fault} -c {cluster.name}")
            sweep.check_disk_alone()
            if SECOND_FAULTS[case.second]:
                sweep.check_second_fault()
        sweep.check_recovery()


@contextlib.contextmanager
def _on_own_file_system(cluster: SweptCluster, broker: str) -> Iterator[Path]:
    """Yield the broker's directory as a mount point, when the broker leads its partitions again.
    The broker is killed at the end."""
    directory = Path(cluster.status().directory_of(broker))
    cluster.take_step(f"kcluster stop-broker {broker} -c {cluster.name}")
    with own_file_system(directory):
        try:
            for command in (f"start-broker {broker}", "repair", "elect-leaders"):
                cluster.take_step(f"kcluster {command} -c {cluster.name}")
            yield directory
        finally:
            cluster.run("kill-broker", broker, "-c", cluster.name)


def _choose_roles(address: str) -> Roles:
    [offsets] = read_placements(address, "__consumer_offsets").values()
    return Roles(offsets.leader, *(id for id in BROKERS if id != offsets.leader))


class LastingSweep:
    def __init__(
        self, case: Case, cluster: SweptCluster, load: Load, roles: Roles, healthy_address: str
    ) -> None:
        self._case = case
        self._cluster = cluster
        self._load = load
        self._roles = roles
        self._healthy_address = healthy_address
        self._unharmed = set(BROKERS)
        """These brokers keep their partitions. Except for the slow one, they stay in each ISR."""
        wait_until(lambda: load.committed_s and not load.unserved_since(0), "the load is served")
        self._first = Reading(time.monotonic(), cluster.status(), read_placements(healthy_address))
        self._last = self._first
        assert all(self._first.led_by(id) for id in BROKERS), self._first.status.text

    # --- the phases -----------------------------------------------------------------------

    def check_disk_alone(self) -> None:
        """A slow broker serves late. A broker with long waits is named, with the right advice."""
        case = self._case
        end_s = time.monotonic() + LASTING_S
        self._read_until(lambda _: time.monotonic() > end_s, "the fault lasts", LASTING_S + SLACK_S)
        if case.has_long_waits:
            self._check_advice()
        since_s = time.monotonic()
        self._check_service(case.service_s)
        if not case.is_frozen:
            self._read_until(
                lambda _: self._load.committed_s > since_s, "the group commits", case.service_s
            )

    def check_second_fault(self) -> None:
        case = self._case
        slow, other, _ = self._roles
        words = SECOND_FAULTS[case.second].format(slow=slow, other=other).split()
        said = run_and_verify(self._cluster, case, words)
        said_s = time.monotonic()

        if case.second == "cut-follower":
            self._unharmed.remove(other)
            self._read_until(
                lambda reading: reading.led_by(slow).isdisjoint(reading.in_sync_on(other)),
                "the slow leader removes the follower that is cut off",
                LAG_S + case.service_s,
            )
        elif case.second == "restart-coordinator":
            if case.has_long_waits:  # The broker cannot reach the new coordinator in its session.
                self._unharmed.remove(slow)
        elif case.second == "restart":
            self._unharmed.remove(slow)
        else:
            victim = other if case.second == "kill-other" else slow
            self._unharmed.remove(victim)
            # A broker that is isolated during a wait keeps its session until that wait ends.
            self._read_until(
                lambda reading: not reading.led_by(victim) and not reading.in_sync_on(victim),
                f"broker {victim} loses its partitions",
                SESSION_S + SLACK_S + case.delay_s,
            )

        if Status(said, exit_code=0).promises_all_writes:
            hanging = self._hanging(self._read())
            assert not hanging, f"{sorted(hanging)} have a frozen leader, despite:\n{said}"
            self._await_service(said_s, case.service_s, f"despite:\n{said}")
        self._check_service(case.request_timeout_s + case.service_s)

    def check_recovery(self) -> None:
        """After `heal`, each record arrives. `status` asks for nothing but the start of a broker
        that is down."""
        cluster = self._cluster
        healed_s = time.monotonic()
        cluster.take_step(f"kcluster heal -c {cluster.name}")
        self._await_service(healed_s, self._case.recovery_s, "after heal")

        def is_mended(reading: Reading) -> bool:
            for step in reading.status.steps:
                assert " start-broker " in step, reading.status.text
                cluster.take_step(step)
            is_in_sync = all(reading.in_sync_on(id) == set(NAMES) for id in BROKERS)
            return reading.status.is_ok and is_in_sync

        self._read_until(is_mended, "the cluster is OK", self._case.recovery_s)
        mended_s = time.monotonic()
        wait_until(lambda: self._load.committed_s > mended_s, "the group commits", SLACK_S)
        wait_until(
            lambda: not self._load.incomplete_before(mended_s),
            lambda: f"records are missing: {self._load.incomplete_before(mended_s)[:20]}",
            SLACK_S,
        )
        cluster.compare_with_clients()
        lost = cluster.clients.lost_records(list(TOPICS))
        assert not lost, f"acknowledged records are lost: {lost}"

    # --- what `status` says, and what clients get -----------------------------------------

    def _check_advice(self) -> None:
        slow = self._roles.slow
        status = self._read_until(
            lambda reading: reading.led_by(slow) <= reading.status.named_after(NO_RESPONSE),
            f"status names the partitions of broker {slow}",
            SLACK_S + self._case.delay_s,
        ).status
        summary = status.text.partition("\n\n")[0]
        assert re.search(f"(?m)^! .*broker {slow} .*respond", summary), summary
        assert "restart-broker" not in summary, summary
        if self._case.is_frozen:
            assert re.search(r"\bcheck .*\bdisk\b", summary), summary
        else:
            assert [step.split()[1] for step in status.steps] == ["heal"], summary

        def is_in_json() -> bool:
            [snapshot] = read_json(self._cluster, "status")
            return any(re.search(f"broker {slow} .*respond", text) for text in snapshot["problems"])

        wait_until(is_in_json, f"`problems` names broker {slow}", SLACK_S + self._case.delay_s)

    def _check_service(self, bound_s: float) -> None:
        """Assert that each partition takes a write, unless it cannot and `status` says so."""
        since_s = time.monotonic()

        def find_unexplained(reading: Reading) -> set[str]:
            silent = reading.status.named_after(NO_RESPONSE) & self._hanging(reading)
            short = reading.status.named_after(*FAILING) & self._short_of_followers(reading)
            return self._load.unserved_since(since_s) - silent - short

        self._read_until(
            lambda reading: not find_unexplained(reading),
            lambda: f"{sorted(find_unexplained(self._last))} take writes and are read",
            bound_s,
        )
        if self._case.is_frozen:  # Each request either succeeds promptly or not at all.
            self._cluster.compare_with_clients()

    def _hanging(self, reading: Reading) -> set[str]:
        return reading.led_by(self._roles.slow) if self._case.is_frozen else set()

    def _short_of_followers(self, reading: Reading) -> set[str]:
        """Return the partitions that have no follower left which can stay in the ISR."""
        is_alone = self._case.has_long_waits and not reading.in_sync_on(self._roles.other)
        return reading.led_by(self._roles.healthy) if is_alone else set()

    def _await_service(self, since_s: float, bound_s: float, when: str) -> None:
        wait_until(
            lambda: not self._load.unserved_since(since_s),
            lambda: f"{sorted(self._load.unserved_since(since_s))} are served {when}",
            since_s + bound_s - time.monotonic(),
        )

    def _read_until(
        self, is_done: Callable[[Reading], bool], what: str | Callable[[], str], bound_s: float
    ) -> Reading:
        def describe() -> str:
            text = what() if callable(what) else what
            return f"{text} (within {bound_s:.0f} s)\n{self._last.status.text}"

        begun_s = time.monotonic()
        wait_until(
            lambda: is_done(self._read()), describe, bound_s, pause=lambda _: time.sleep(READING_S)
        )
        print(f"=== done after {time.monotonic() - begun_s:.1f} of {bound_s:.0f} s")
        return self._last

    def _read(self) -> Reading:
        """Take a reading, and assert what has to hold in each of them."""
        previous = self._last
        reading = Reading(
            begun_s=time.monotonic(),
            status=self._cluster.status(),
            placements=read_placements(self._healthy_address),
        )
        self._last = reading
        text = reading.status.text
        for id in self._unharmed:
            moved = self._first.led_by(id) - reading.led_by(id)
            assert not moved, f"broker {id} no longer leads {sorted(moved)}:\n{text}"
        for id in self._unharmed - {self._roles.slow}:
            dropped = set(NAMES) - reading.in_sync_on(id)
            assert not dropped, f"broker {id} has left the ISR of {sorted(dropped)}:\n{text}"
        # One reading alone may have met a failure that was too short for the producer to notice.
        named = previous.status.named_after(*FAILING) & reading.status.named_after(*FAILING)
        for name in named.intersection(NAMES):
            wait_s = self._load.longest_wait_s(name, previous.begun_s, time.monotonic())
            assert wait_s > FAILURE_S, f"{name} takes writes in {wait_s:.2f} s, despite:\n{text}"
        return reading
