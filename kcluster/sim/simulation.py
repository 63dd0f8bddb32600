"""Runs one simulation from a seed: load, faults, recovery, and the final checks.

    start          the cluster starts, and topics are created
    fault phase    clients produce and consume while faults are injected. The invariants are
                   checked after every turn
    heal           all faults end, and producers stop
    converge       the cluster must recover in time: all partitions have a leader and a full ISR,
                   all replicas are equal, and consumers have reached the end
    verdict        the history of the clients must have no anomalies and no unexpected errors

`kcluster sim --seed N --trace` runs one simulation and prints its journal. `options` draws the
properties of a seed, and `rare_states` counts the rare states that it reaches.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Container
from dataclasses import dataclass
from functools import partial
from typing import Any

from kcluster.basics.model import (
    OFFSETS_TOPIC,
    SHARE_STATE_TOPIC,
    TRANSACTIONS_TOPIC,
    TopicPartition,
)
from kcluster.check.anomalies import Anomalies, find
from kcluster.check.history import History
from kcluster.sim import options as drawing
from kcluster.sim.changes import BRIEF, CHURN, REPLICAS, WIDE, Changes
from kcluster.sim.checks.rare import RareStates
from kcluster.sim.checks.transactional_offsets import check_numbers
from kcluster.sim.checks.verdict import Verdict
from kcluster.sim.checks.watch import Watch
from kcluster.sim.clients.admin import create_topic
from kcluster.sim.clients.consumer import Consumer
from kcluster.sim.clients.consumer_group_plan import ConsumerGroupPlan
from kcluster.sim.clients.consumer_groups import begin as begin_consumer_group
from kcluster.sim.clients.group_members import GroupLoad, GroupPlan
from kcluster.sim.clients.raw import Producer, SimClient
from kcluster.sim.clients.session_consumer import read_in_sessions
from kcluster.sim.clients.share_groups import ShareLoad
from kcluster.sim.clients.streams_groups import STREAMS_SETTINGS, StreamsLoad
from kcluster.sim.clients.transactions import MANY_SEGMENTS, PARTITIONS, PAYMENTS, TransactionLoad
from kcluster.sim.clients.writer import Writer
from kcluster.sim.cluster import CoreArguments, SimCluster
from kcluster.sim.cores import RACKS, SELECTOR, make_broker, make_controller
from kcluster.sim.faults import Faults
from kcluster.sim.options import Options
from kcluster.sim.scheduler import MS

START_BOUND_MS = 20_000
CONVERGE_BOUND_MS = 60_000
"""How long the cluster may take to recover. Longer than the slowest request and a session."""

TOPIC = "orders"


@dataclass(slots=True)
class Result:
    """The history, the anomalies and the statistics of a simulation that has run to its end."""

    seed: int
    options: Options
    digest: str
    history: History
    anomalies: Anomalies
    unexpected_errors: list[str]
    steps: int
    checks: int
    simulated_ms: int
    converged_ms: int
    faults: Counter[str]
    """The number of faults of each kind."""
    reached: Counter[str]
    """How often each rare state was reached, by its name in `RARE_STATES`."""

    @property
    def is_good(self) -> bool:
        return not self.anomalies and not self.unexpected_errors

    def __str__(self) -> str:
        reached = ", ".join(f"{name} {count}" for name, count in sorted(self.reached.items()))
        return (
            f"seed {self.seed}: {self.history.counts()}, {self.simulated_ms} ms simulated, "
            f"converged in {self.converged_ms} ms, {self.steps} steps, {self.checks} checks, "
            f"trace {self.digest[:12]}\n{self.options}\nreached: {reached}\n"
            f"{self.anomalies}\n" + "\n".join(self.unexpected_errors)
        )


class Simulation:
    """A cluster with its clients, faults and checks."""

    def __init__(
        self,
        seed: int,
        *,
        fault_ms: int = 12_000,
        kinds: tuple[str, ...] | None = None,
        topics: dict[str, int] | None = None,
        groups: int | None = None,
        consumer_groups: int | None = None,
        transactions: int | None = None,
        share_groups: int | None = None,
        streams_groups: int | None = None,
        session_consumers: int | None = None,
        skipped: Container[int] = frozenset(),
        has_silent_kills: bool = True,
    ) -> None:
        """Arguments that are None are drawn from the seed. If only `groups` or only
        `consumer_groups` is given, there are no groups of the other protocol. `skipped` has the
        numbers of faults that are left out. Without `has_silent_kills`, the seed cannot choose
        any."""
        self.seed = seed
        self.fault_ms = fault_ms
        self.options = options = drawing.draw(seed)
        self._choice = SimCluster.stream(seed, "load")
        self._rack_choice = SimCluster.stream(seed, "racks of consumers")
        self._session_consumers = (
            options.session_consumers if session_consumers is None else session_consumers
        )
        self.transactions = TransactionLoad(
            options.transactions if transactions is None else transactions,
            SimCluster.stream(seed, "transaction plans"),
            options.keys,
        )
        self.shares = ShareLoad(
            options.share_groups if share_groups is None else share_groups,
            SimCluster.stream(seed, "share group plans"),
        )
        if streams_groups is None:
            streams_groups = options.streams_groups
        min_isr = options.settings["min.insync.replicas"]
        self.cluster = cluster = SimCluster(
            seed,
            make_broker=make_broker,
            make_controller=self._make_controller,
            brokers=options.brokers,
            settings=self.shares.settings(min_isr)
            | (STREAMS_SETTINGS if streams_groups else {})
            | options.settings
            | self.transactions.settings(min_isr),
        )
        cluster.supervisor_us = options.supervisor_us
        cluster.silent_share = options.silent_share if has_silent_kills else 0
        cluster.sync_us = options.sync_us
        cluster.compactors.operation_us = options.compactor_us
        cluster.network.weather = options.weather
        self.watch = Watch(cluster)
        self.rare = RareStates(cluster, self.watch)
        self.watch.response_hooks.append(self.rare.count_response)
        self.history = History()
        self.verdict = Verdict(cluster, self.watch, self.history)
        self.topics = topics or {TOPIC: options.partitions}
        self.faults = Faults(
            cluster,
            kinds=kinds or options.kinds,
            pause_ms=options.pause_ms,
            victims=options.victims,
            anyone_loses_power=options.flushes,
            skipped=skipped,
        )
        self.producers: list[SimClient] = []
        self.consumers: list[Consumer] = []
        self.clients: list[SimClient] = []
        self._is_loaded = False
        """Whether producers have stopped."""
        self.changes = Changes(
            self._client,
            self.watch.deletions,
            SimCluster.stream(seed, "administration"),
            keys=options.keys,
            min_isr=options.min_isr,
        )
        if options.keys:
            self.watch.keyed_topics |= {*self.topics, BRIEF}
        for topic in (*self.topics, BRIEF, CHURN, PAYMENTS):
            if options.retention_ms >= 0:
                self.watch.deletions.may_age(topic, options.retention_ms)
            if options.retention_bytes >= 0:
                self.watch.deletions.may_outgrow(topic, options.retention_bytes)
        chance = SimCluster.stream(seed, "group plans")
        if groups is None:
            groups = 0 if consumer_groups else options.groups
            if consumer_groups is None:
                consumer_groups = options.consumer_groups
        self._plans = [GroupPlan.draw(f"group-{number}", chance) for number in range(groups)]
        drawn = SimCluster.stream(seed, "consumer group plans")
        self._consumer_plans = [
            ConsumerGroupPlan.draw(f"consumers-{number}", drawn)
            for number in range(consumer_groups or 0)
        ]
        self.groups = GroupLoad(cluster, self.topics)
        self.streams = [
            StreamsLoad(self.watch, f"streams-{number}", self.rare.reached)
            for number in range(streams_groups)
        ]
        self._groups_come_first = chance.random() < 0.8
        """Whether __consumer_offsets is created before the faults begin."""

    @property
    def reached(self) -> Counter[str]:
        """How often each rare state has been reached so far."""
        return self.rare.summary()

    def _make_controller(self, arguments: CoreArguments) -> Any:
        core: Any = make_controller(arguments)
        if self.options.snapshot_records:
            core.log.snapshot_records = self.options.snapshot_records
            core.log.tail_records = self.options.snapshot_records
        return core

    def run(self) -> Result:
        """Run the simulation. Raises InvariantViolated for a violated invariant, and
        ConditionTimeout when the cluster does not recover in time."""
        with self.transactions.few_epochs():
            return self._run()

    def _run(self) -> Result:
        cluster = self.cluster
        cluster.start_all()
        admin = self._client("admin")
        admin.run_task(self.shares.configure(admin, self.watch))
        cluster.run_until(lambda: admin.running == 0, START_BOUND_MS, "the groups are configured")
        for topic, partitions in self.topics.items():
            admin.run_task(create_topic(admin, topic, partitions, REPLICAS))
        if self.transactions.plans:
            task = create_topic(admin, PAYMENTS, PARTITIONS, REPLICAS, configs=MANY_SEGMENTS)
            admin.run_task(task)
        cluster.run_until(lambda: admin.running == 0, START_BOUND_MS, "the topics are created")
        for tp in self.partitions():
            self._load(tp)
        self.transactions.begin(self._producing_client, self.groups.coordinators)
        for tp in self.transactions.partitions:
            self._consume(Consumer(self._client(f"c/{tp}"), tp, is_committed=True))
            slow = Consumer(self._client(f"slow/{tp}"), tp, is_committed=True, max_bytes=300)
            self._consume(slow)
        for number in range(self._session_consumers):
            self._consume_in_sessions(self._member(f"sessions{number}"))
        for plan in self._plans:
            self.groups.begin(plan, self._member)
        for consumer_plan in self._consumer_plans:
            begin_consumer_group(self.groups, consumer_plan, self._member)
        if self.shares.plans:
            self._begin_shares()
        for load in self.streams:
            client = self._producing_client(f"{load.groups[0]}/admin")
            client.run_task(load.run(client, dict(self.topics), self._member))
            client.run_task(load.observe(client))
        if self.groups.groups:
            observer = self._client("observer")
            self.producers.append(observer)  # The observer stops with the producers.
            observer.run_task(self.groups.observe(observer))
        if self._groups_come_first:
            cluster.run_until(lambda: self.groups.have_begun, START_BOUND_MS, "the groups begin")
        self._administer()
        self.faults.begin()
        cluster.run(self.fault_ms)
        self.faults.heal()
        healed_ms = cluster.now_ms
        cluster.run(500)
        self.groups.settle()
        self.shares.settle()
        self._is_loaded = True
        for client in (*self.producers, *self.changes.clients):
            client.is_stopped = True
        self.transactions.finish(self._producing_client)
        self._converge()
        converged_ms = cluster.now_ms - healed_ms
        while self.verdict.read_damaged():
            self._converge()
        auditor = self._client("auditor")
        for audited in (self.groups, *self.streams):
            auditor.run_task(audited.audit(auditor))
        cluster.run_until(lambda: auditor.running == 0, START_BOUND_MS, "the groups are audited")
        # The network may have delivered an old request meanwhile, whose records are on their way.
        self._converge()
        self._scan()
        return Result(
            self.seed,
            self.options,
            cluster.digest(),
            self.history,
            find(self.history),
            [surprise for client in self.clients for surprise in client.unexpected_errors],
            cluster.scheduler.steps,
            self.watch.ledger.checks,
            cluster.now_ms,
            converged_ms,
            Counter(fault.kind for fault in self.faults.done),
            self.reached,
        )

    def partitions(self) -> list[TopicPartition]:
        """All partitions of the permanent topics."""
        return [
            TopicPartition(topic, index)
            for topic, count in self.topics.items()
            for index in range(count)
        ]

    # --- load -----------------------------------------------------------------------------

    def _client(self, name: str) -> SimClient:
        client = self._member(name)
        self.watch.client(client)
        return client

    def _member(self, name: str) -> SimClient:
        """Create a client for a group member. It fetches many partitions at once, and
        `ClusterObserver` does not check such responses."""
        client = SimClient(self.cluster, name, self.history)
        self.clients.append(client)
        return client

    def _producing_client(self, name: str) -> SimClient:
        client = self._client(name)
        self.producers.append(client)
        return client

    def _load(self, tp: TopicPartition) -> None:
        choice, keys = self._choice, self.options.keys
        client = self._producing_client(f"writer/{tp}")
        client.run_task(Writer(client, tp, keys).task())
        if choice.random() < 0.5:
            client = self._producing_client(f"p/{tp}")
            client.run_task(
                Producer(
                    client,
                    tp,
                    in_flight=choice.choice([1, 5]),
                    version=choice.choice([9, 12, 13]),
                    pause_ms=choice.choice([(5, 60), (0, 300), (100, 500)]),
                    keys=keys,
                ).task()
            )
        if choice.random() < 0.5:
            client = self._producing_client(f"plain/{tp}")
            acks = choice.choice([-1, -1, 1, 1, 0])
            producer = Producer(
                client, tp, acks=acks, is_idempotent=False, pause_ms=(20, 200), version=9, keys=keys
            )
            client.run_task(producer.task())
        client = self._client(f"c/{tp}")
        self._consume(Consumer(client, tp, version=choice.choice([12, 12, 13, 17])))
        # More consumers start later, and read old records. The last one reads only new records.
        for number in range(4):
            max_bytes = (500, 500, 1, 500)[number]
            late = Consumer(self._client(f"late{number}/{tp}"), tp, max_bytes=max_bytes)
            late.is_from_latest = number == 3
            begin = partial(self._consume, late, is_waited_for=False)
            self.cluster.scheduler.after(choice.randint(0, self.fault_ms) * MS, begin)

    def _consume(self, consumer: Consumer, *, is_waited_for: bool = True) -> None:
        consumer.deleted = self._deleted
        if SELECTOR in self.options.settings:
            consumer.rack = self._rack_choice.choice(RACKS)
        if is_waited_for:
            self.consumers.append(consumer)
        consumer.client.run_task(consumer.task())

    def _consume_in_sessions(self, client: SimClient) -> None:
        """Start a consumer of all partitions that exist now."""
        rack = client.random.choice(RACKS) if SELECTOR in self.options.settings else ""
        max_bytes = client.random.choice([500, 1 << 20])
        parts = [
            Consumer(
                client, tp, max_wait_ms=50, max_bytes=max_bytes, deleted=self._deleted, rack=rack,
                is_committed=bool(self.transactions.plans),
            )
            for tp in self._lasting()
        ]  # fmt: skip
        self.consumers += parts
        client.run_task(read_in_sessions(client, parts, client.random.choice([11, 12, 13, 17])))

    def _lasting(self) -> list[TopicPartition]:
        """The partitions with producers whose topics are never deleted."""
        return [*self.partitions(), *self.transactions.partitions]

    def _begin_shares(self) -> None:
        topics = {tp.topic for tp in self._lasting()}
        deleted = {"topic": BRIEF, "churn": CHURN}
        topics |= {topic for change, topic in deleted.items() if change in self.options.changes}
        self.clients += self.shares.begin(
            self.watch, self.rare, sorted(topics), self._lasting, self._producing_client
        )

    def _deleted(self, tp: TopicPartition) -> int:
        topic_id = self.watch.topic_id(tp)
        return self.watch.deletions.start(topic_id, tp.partition)

    def _administer(self) -> None:
        wanted, changes = self.options.changes, self.changes
        if "topic" in wanted:
            changes.start(BRIEF, changes.recreate_topic)
        if "churn" in wanted:
            changes.start(CHURN, changes.recreate_under_load)
        if drawing.BATCHES in wanted:
            changes.start(WIDE, changes.recreate_wide_topic)
        if "reassign" in wanted:
            pause_ms = SimCluster.stream(self.seed, "reassignments").choice([200, 1500, 4000])
            changes.start("reassign", changes.reassign, self._movable, pause_ms)
        for topic, count in list(self.topics.items()):
            if "partitions" in wanted:
                after_ms = self._choice.randint(0, self.fault_ms)
                grown = partial(self._grown, topic, count)
                changes.start(f"grow {topic}", changes.grow, topic, count + 1, after_ms, grown)
            if "config" in wanted:
                changes.start(f"configure {topic}", changes.configure, topic)
        if "records" in wanted and not self.options.is_compacted:
            changes.start("delete records", changes.delete_records, self.partitions)
        if drawing.CLOCK in wanted:
            changes.start("clock", changes.advance)
        if drawing.QUOTAS in wanted:
            changes.start("limit", changes.limit, lambda: [client.name for client in self.clients])

    def _movable(self) -> list[TopicPartition]:
        """The partitions that may be reassigned. Most entries are partitions with producers."""
        others = [TopicPartition(BRIEF, 0), TopicPartition(CHURN, 1)]
        offsets = int(self.options.settings["offsets.topic.num.partitions"])
        others += [TopicPartition(OFFSETS_TOPIC, index) for index in range(offsets)]
        if self.transactions.plans:
            others += [*self.transactions.partitions, TopicPartition(TRANSACTIONS_TOPIC, 0)]
        if self.shares.plans:
            others += [TopicPartition(SHARE_STATE_TOPIC, 0)]
        return self.partitions() * (2 * len(others)) + others

    def _grown(self, topic: str, count: int) -> None:
        self.topics[topic] = count + 1
        if not self._is_loaded:
            self._load(TopicPartition(topic, count))

    # --- the end --------------------------------------------------------------------------

    def _converge(self) -> None:
        def is_converged() -> bool:
            self.verdict.restart_damaged()
            return not self.unconverged()

        self.cluster.run_until(is_converged, CONVERGE_BOUND_MS, self.unconverged, every_ms=20)

    def unconverged(self) -> str:
        """Why the cluster has not recovered yet; empty when it has."""
        busy = [client for client in (*self.producers, *self.changes.clients) if client.running]
        if busy:
            return f"clients are still busy: {[client.name for client in busy]}"
        for tp in self.partitions():
            if missing := self.verdict.missing(tp, self.consumers, self.groups.missing):
                return missing
        for tp in self.transactions.partitions:
            if missing := self.verdict.missing(tp, self.consumers):
                return missing
        for load in self.streams:
            if missing := load.unassigned():
                return missing
        if open := self.watch.ledger.transactions.open():
            return open
        if moving := self.verdict.moving():
            return moving
        if self.changes.brief is None:
            return self.shares.missing(self._lasting())
        brief = TopicPartition(BRIEF, 0)
        missing = self.verdict.missing(brief, self.changes.readers)
        return missing or self.shares.missing([*self._lasting(), brief])

    def _scan(self) -> None:
        labels = {tp: tp for tp in self._lasting()}
        if self.changes.brief is not None:
            labels[TopicPartition(BRIEF, 0)] = self.changes.brief
        options = self.options
        keeps = options.keeps_tombstones or not options.is_compacted
        self.verdict.scan(labels, keeps_tombstones=keeps)
        check_numbers(self.history, self.transactions.partitions)
        for label, topic_id in self.changes.labels.items():
            self.verdict.learn(label, topic_id)
