"""`kill-broker` lists the outages that a producer of each topic sees, and its advice prevents them.

Producers of confluent-kafka give the expected times. `make test-advice` runs the cases side by
side, except the one with 1,000 partitions, which would stall the producers of the others.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from typing import Any

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from kcluster import Cluster
from kcluster.basics.partitions import TopicPartition
from kcluster.supervisor_client.find import connect
from tests.support.commands import kcluster
from tests.support.live.command_line import ok
from tests.support.live.killing import await_in_sync, await_isr, partitions_of
from tests.support.live.partition_writers import PartitionWriters
from tests.support.live.witness import Write
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.live,
    pytest.mark.long(target="advice"),
    pytest.mark.usefixtures("live_home"),
    pytest.mark.timeout(240),
]

TOLERANCE_S = 1.0
SESSION_S = 3.0
"""The default of broker.session.timeout.ms, which limits the failover after a silent kill."""
KILL_S = 100
"""This is longer than the check waits, so a check that gives up can say why."""

MIN_ISR = "min.insync.replicas"
UNCLEAN = "unclean.leader.election.enable"

Json = dict[str, Any]


@dataclass(frozen=True)
class TopicPlan:
    replicas: int
    min_isr: int
    config: dict[str, str] = field(default_factory=dict)
    assignment: list[list[int]] | None = None
    """The brokers of each partition. By default, the cluster places three partitions."""


TOPICS = {
    f"r{replicas}m{min_isr}": TopicPlan(replicas, min_isr)
    for replicas in (1, 2, 3)
    for min_isr in range(1, replicas + 1)
}


@dataclass(frozen=True)
class Kill:
    line: str
    victims: frozenset[int] = frozenset({2})
    exit_code: int = 0

    @property
    def failover_s(self) -> float:
        """The time that a running coordinator needs to notice the kill."""
        return SESSION_S if "--silent" in self.line else 0


KILLS = {
    "plain": Kill("2 --restart-after 3s --check"),
    "silent": Kill("2 --silent --restart-after 6s --check"),
    "silent and back within its session": Kill("2 --silent --restart-after 1s --check"),
    "two brokers": Kill("1 2 --restart-after 3s --check", victims=frozenset({1, 2})),
    "power loss": Kill("2 --power-loss --restart-after 3s --check", exit_code=11),
    "stays down": Kill("2 --check", exit_code=10),
    "silent and stays down": Kill("2 --silent --check", exit_code=10),
    "with the coordinator": Kill("2 --coordinator --restart-after 3s --check"),
}


class Sweep:
    """A cluster with topics, each partition of which has a producer."""

    def __init__(self, cluster: Cluster, writers: PartitionWriters) -> None:
        self.cluster = cluster
        self.writers = writers
        self.plans: dict[str, TopicPlan] = {}
        self.replicas: dict[TopicPartition, list[int]] = {}

    def create(self, plans: dict[str, TopicPlan], *, has_writers: bool = True) -> None:
        topics = []
        for name, plan in plans.items():
            config = {MIN_ISR: str(plan.min_isr), **plan.config}
            if plan.assignment is None:
                topics.append(NewTopic(name, 3, plan.replicas, config=config))
            else:
                count = len(plan.assignment)
                topics.append(
                    NewTopic(name, count, replica_assignment=plan.assignment, config=config)
                )
        admin = AdminClient({"bootstrap.servers": self.cluster.bootstrap, "log_level": 0})
        for future in admin.create_topics(topics).values():
            future.result()
        self.plans |= plans
        for name in plans:
            partitions = wait_until(lambda name=name: partitions_of(self.cluster.bootstrap, name))
            replicas = {
                TopicPartition(name, p.partition_index): p.replica_nodes for p in partitions
            }
            self.replicas |= replicas
            if has_writers:
                self.writers.add(replicas)

    def run(self, kill: Kill, while_down: Callable[[], object] | None = None) -> Json:
        """Kill, compare the reported outages with those of the producers, and return the report."""
        self.writers.wait_for_writes()
        begun_s = time.monotonic()
        words = ["kill-broker", *kill.line.split(), "-c", self.cluster.name, "-o", "json"]
        with ThreadPoolExecutor(1) as threads:
            running = threads.submit(kcluster, *words, timeout_s=KILL_S)
            if while_down is not None:
                wait_until(lambda: kill.victims <= self._killed_ids(), "the kill")
                while_down()
            result = running.result()
        ended_s = time.monotonic()
        assert result.returncode == kill.exit_code, result.stderr
        impact = json.loads(result.stdout)["other_topics"]
        assert (impact["unknown"], impact["limits"]) == ("", [])

        lasting = [outage for outage in impact["outages"] if not outage["is_over"]]
        self.writers.wait_for_writes(but=partitions_in(lasting))
        stalls = self.writers.stalls(since_s=begun_s, least_s=TOLERANCE_S)
        differences = []
        for outage in impact["outages"]:
            writes = stalls.get(partition_of(outage), [])
            if write := next((w for w in writes if confirms(w, outage, ended_s)), None):
                writes.remove(write)
            else:
                began_s = monotonic_s(outage["began_ms"]) - begun_s
                differences.append(f"no producer saw this, at {began_s:.2f} s: {outage}")
        for tp, writes in stalls.items():
            failover_s = kill.failover_s if kill.victims & set(self.replicas[tp]) else 0
            for write in writes:
                waited_s = (write.acknowledged_s or float("inf")) - write.sent_s
                if waited_s > failover_s + TOLERANCE_S:
                    stall = f"{tp} stalled at {write.sent_s - begun_s:.2f} s for {waited_s:.2f} s"
                    differences.append(f"the report lacks this: {stall}")
        assert not differences, "\n".join([f"kill-broker {kill.line}", *differences])
        return impact

    def partitions_that_must_suffer(self, kill: Kill) -> set[TopicPartition]:
        """Without the coordinator, an ISR cannot shrink, so a partition needs all its replicas."""
        suffering = set()
        for tp, replicas in self.replicas.items():
            needed = len(replicas) if "--coordinator" in kill.line else self.plans[tp.topic].min_isr
            if len(set(replicas) - kill.victims) < needed:
                suffering.add(tp)
        return suffering

    def _killed_ids(self) -> set[int]:
        with connect(self.cluster.name) as control:
            return {process.id for process in control.process_states() if process.state == "killed"}


@pytest.fixture
def sweep(live_home: object) -> Iterator[Sweep]:
    with Cluster(3) as cluster, PartitionWriters(cluster.bootstrap) as writers:
        yield Sweep(cluster, writers)


def partition_of(entry: Json) -> TopicPartition:
    return TopicPartition(entry["topic"], entry["partition"])


def partitions_in(entries: list[Json]) -> set[TopicPartition]:
    return {partition_of(entry) for entry in entries}


def monotonic_s(wall_ms: int) -> float:
    return time.monotonic() - (time.time() - wall_ms / 1000)


def confirms(write: Write, outage: Json, command_ended_s: float) -> bool:
    """Whether the write has waited from the beginning of the outage to its end."""
    began_s = monotonic_s(outage["began_ms"])
    duration_s = outage["duration_ms"] / 1000
    end_s = write.acknowledged_s or command_ended_s
    return (
        outage["is_over"] == (write.acknowledged_s is not None)
        and abs(write.sent_s - began_s) < TOLERANCE_S
        and abs(end_s - write.sent_s - duration_s) < TOLERANCE_S
    )


# --- outages ------------------------------------------------------------------------------


@pytest.mark.parametrize("name", KILLS)
def test_the_reported_outages_are_those_of_the_producers(sweep: Sweep, name: str) -> None:
    kill = KILLS[name]
    sweep.create(TOPICS)
    sweep.writers.wait_for_writes()
    words = ["kill-broker", *kill.line.split(), "--dry-run", "-c", sweep.cluster.name, "-o", "json"]
    predicted = json.loads(ok(*words))["outages"]
    assert sweep.cluster.status().is_healthy
    impact = sweep.run(kill)
    reported = sorted(partition_of(outage) for outage in impact["outages"])
    reasons = {partition_of(outage): outage["reason"] for outage in impact["outages"]}
    assert {partition_of(outage): outage["reason"] for outage in predicted} == reasons
    assert reported == sorted(sweep.partitions_that_must_suffer(kill))
    assert {outage["is_over"] for outage in impact["outages"]} == {"--restart-after" in kill.line}
    if "--power-loss" in kill.line:
        unreplicated = {tp for tp, replicas in sweep.replicas.items() if replicas == [2]}
        assert partitions_in(impact["losses"]) == unreplicated
        assert sweep.writers.partitions_with_losses() == unreplicated
    else:
        assert impact["losses"] == []


def test_topics_that_are_created_during_the_run_are_examined(sweep: Sweep) -> None:
    kill = Kill("2 --restart-after 4s --wait recovered --times 2 --interval 6s")
    impact = sweep.run(kill, while_down=lambda: sweep.create(TOPICS))
    assert partitions_in(impact["outages"]) == sweep.partitions_that_must_suffer(kill)
    # The topic is created with an ISR that is too small, and suffers again from the second kill.
    assert sum(outage["topic"] == "r3m3" for outage in impact["outages"]) == 2 * 3


# --- advice -------------------------------------------------------------------------------


def follow_advice(sweep: Sweep, topic: str, prevention: str) -> TopicPlan:
    """Return the topic with the advised settings. Its replicas stay unless their number changes."""
    assignment = [replicas for tp, replicas in sorted(sweep.replicas.items()) if tp.topic == topic]
    plan = replace(sweep.plans[topic], assignment=assignment)
    for setting in re.sub(r"^\d brokers with ", "", prevention).split(" with "):
        name, _, value = setting.partition("=")
        if match := re.fullmatch(r"a replication factor of (\d)", setting):
            plan = replace(plan, replicas=int(match[1]), assignment=None)
        else:
            plan = replace(plan, config=plan.config | {name: value})
    return plan


def create_advised_topics(sweep: Sweep, entries: list[Json]) -> set[TopicPartition]:
    """Create a topic for each advice that a topic has got. Return the partitions that should be
    safe now: all those of a topic with more replicas, and otherwise those that got the advice."""
    advised: dict[tuple[str, str], list[int]] = {}
    for entry in entries:
        advised.setdefault((entry["topic"], entry["prevention"]), []).append(entry["partition"])
    safe = set()
    for number, ((topic, prevention), partitions) in enumerate(advised.items()):
        name = f"{topic}-advice{number}"
        plan = follow_advice(sweep, topic, prevention)
        sweep.create({name: plan})
        indexes = partitions if plan.assignment else range(3)
        safe |= {TopicPartition(name, index) for index in indexes}
    return safe


RF_2 = "a replication factor of 2"
RF_3 = "a replication factor of 3"
RF_4 = "4 brokers with a replication factor of 4"
RF_5 = "5 brokers with a replication factor of 5"


@pytest.mark.parametrize(
    ("name", "preventions"),
    [
        pytest.param("plain", {RF_2, RF_3, RF_4}, id="plain"),
        pytest.param("silent", {RF_2, RF_3, RF_4}, id="silent"),
        pytest.param("two brokers", {RF_3, RF_4, RF_5}, id="two"),
    ],
)
def test_the_advice_prevents_the_outages(sweep: Sweep, name: str, preventions: set[str]) -> None:
    sweep.create(TOPICS)
    outages = sweep.run(KILLS[name])["outages"]
    assert {outage["prevention"] for outage in outages} == preventions
    for _ in range(1 + (RF_5 in preventions)):
        ok("add-broker", "-c", sweep.cluster.name)
    safe = create_advised_topics(sweep, outages)
    assert partitions_in(sweep.run(KILLS[name])["outages"]) & safe == set()


def assert_advice_prevents_losses(sweep: Sweep, run: Callable[[], Json], prevention: str) -> None:
    losses = run()["losses"]
    assert {loss["prevention"] for loss in losses} == {prevention}
    assert sweep.writers.partitions_with_losses() == partitions_in(losses)
    safe = create_advised_topics(sweep, losses)
    losses = run()["losses"]
    assert sweep.writers.partitions_with_losses() & safe == set()
    assert [loss for loss in losses if partition_of(loss) in safe] == [], "no record is missing"


def test_the_advice_prevents_the_loss_after_a_power_loss(sweep: Sweep) -> None:
    sweep.create({"orders": TopicPlan(replicas=1, min_isr=1)})
    assert_advice_prevents_losses(sweep, lambda: sweep.run(KILLS["power loss"]), "flush.messages=1")


def test_the_advice_prevents_the_loss_after_an_unclean_election(sweep: Sweep) -> None:
    cluster = sweep.cluster
    kill = Kill("2 --restart-after 5s --wait recovered", exit_code=11)

    def start_follower_after_a_stall() -> None:
        wait_until(lambda: sweep.writers.stalls(time.monotonic() - 3, 1.5), "a stall")
        cluster.start(1)

    def kill_the_only_replica_in_sync() -> Json:
        cluster.kill(1)
        for topic in sweep.plans:
            await_isr(cluster.bootstrap, topic, {2})
        return sweep.run(kill, while_down=start_follower_after_a_stall)

    plan = TopicPlan(replicas=2, min_isr=1, config={UNCLEAN: "true"}, assignment=[[2, 1]])
    sweep.create({"orders": plan})
    assert_advice_prevents_losses(sweep, kill_the_only_replica_in_sync, f"{UNCLEAN}=false")


# --- text ---------------------------------------------------------------------------------


def kill_with_text(sweep: Sweep, kill: Kill) -> tuple[list[str], Json, float]:
    """Return the lines between the table and the figures of the load, the JSON of the same run, and
    the time from the end of the last outage to the end of the command."""
    text = ok("kill-broker", *kill.line.split(), "-c", sweep.cluster.name)
    ended_ms = time.time() * 1000
    impact = json.loads(ok("chaos", "report", "-c", sweep.cluster.name, "-o", "json"))[
        "other_topics"
    ]
    report, _, of_load = text.partition("kcluster's load:\n")
    assert "\n  lost 0 " in of_load, text
    lines = report[report.index("\n! ") + 1 :].splitlines()
    recovered_ms = max(outage["began_ms"] + outage["duration_ms"] for outage in impact["outages"])
    return lines, impact, (ended_ms - recovered_ms) / 1000


def test_the_lines_say_what_the_json_says(sweep: Sweep) -> None:
    phrases = {
        "no_leader": "had no leader",
        "below_min_isr": "refused writes with acks=all",
        "dead_isr_member": "waited for a dead member of the ISR",
    }
    sweep.create(TOPICS, has_writers=False)
    (*lines, note), impact, _ = kill_with_text(sweep, KILLS["silent"])
    assert note == "these times do not include the retries of clients"
    outages = {str(partition_of(outage)): outage for outage in impact["outages"]}
    for line in lines:
        effect, explanation = line.split(": ")
        times_s = {
            state: float(match[1])
            for state, phrase in phrases.items()
            if (match := re.search(rf"{phrase} for ([\d.]+) s", effect))
        }
        assert line.startswith("! ")
        names = re.findall(r"r\dm\d-\d", effect) or [
            name for name in outages if name[:-2] in re.findall(r"r\dm\d", effect)
        ]
        if "took no writes for up to" in effect:
            worst_ms = max(outages.pop(name)["duration_ms"] for name in names)
            assert f"up to {worst_ms / 1000:.1f} s" in effect
            continue
        for name in names:
            outage = outages.pop(name)
            expected_s = {state: ms / 1000 for state, ms in outage["ms_by_state"].items()}
            # Partitions share a line if their times differ by less than half a second.
            assert times_s == pytest.approx(expected_s, abs=0.55), line
            advice = f"{outage['reason']}; {outage['prevention']} would have shortened this to "
            assert explanation.startswith(advice)
            failover_s = float(explanation.removeprefix(advice).removesuffix(" s"))
            assert failover_s == pytest.approx(outage["failover_ms"] / 1000, abs=0.1)
    assert outages == {}, lines


def test_a_thousand_partitions_get_a_short_report_at_once(sweep: Sweep) -> None:
    plans = {
        f"t{kind}-{number}": TopicPlan(
            replicas=len(replicas), min_isr=len(replicas), assignment=[replicas] * 50
        )
        for kind, replicas in enumerate([[2], [2, 1], [3, 2], [1, 2, 3]])
        for number in range(5)
    }
    sweep.create(plans, has_writers=False)
    for name, plan in plans.items():
        await_in_sync(sweep.cluster.bootstrap, name, plan.replicas)
    lines, impact, waited_s = kill_with_text(sweep, KILLS["plain"])
    assert partitions_in(impact["outages"]) == set(sweep.replicas)
    assert len(impact["outages"]) == 1_000
    assert len(lines) <= 8 and max(map(len, lines)) < 250, lines
    named = sum(len(re.findall(r"t\d-\d-\d+", line)) for line in lines)
    counted = re.findall(r"([\d,]+) partition", "\n".join(lines))
    assert named + sum(int(count.replace(",", "")) for count in counted) == 1_000, lines
    assert waited_s < 5
