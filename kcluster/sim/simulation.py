"""Runs one simulation from a seed: load, faults, recovery, and the final checks.

    loss run       in some seeds, a separate cluster loses records, and has checks of its own
    start          the cluster starts, and topics are created
    fault phase    clients produce and consume while faults are injected. The invariants are
                   checked after every turn
    heal           all faults end, and producers stop
    converge       the cluster must recover in time: all partitions have a leader and a full ISR,
                   all replicas are equal, and consumers have reached the end
    verdict        the history of the clients must have no anomalies and no unexpected errors
    liveness       in some seeds, one disk then stays slow, and the cluster has to make progress
    ledger         the losses in the ledger must be those that have happened, as with acks=1

`kcluster sim --seed N --trace` runs one simulation and prints its journal. `options` draws the
properties of a seed, and `rare_states` counts the rare states that it reaches.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterator
from dataclasses import dataclass, replace
from functools import partial

from kcluster.basics.partitions import (
    OFFSETS_TOPIC,
    SHARE_STATE_TOPIC,
    TRANSACTIONS_TOPIC,
    TopicPartition,
)
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.controller.controller import ControllerCore
from kcluster.guarantee_checks.anomalies import Anomalies, find_anomalies
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.sim import random_options as drawing
from kcluster.sim.admin_changes import BRIEF, CHURN, REPLICAS, WIDE, AdminChanges
from kcluster.sim.clients.admin import create_topic
from kcluster.sim.clients.consumer import SimConsumer
from kcluster.sim.clients.consumer_group_plan import ConsumerGroupPlan
from kcluster.sim.clients.consumer_groups import start_consumer_group
from kcluster.sim.clients.fetch_session_consumer import consume_with_fetch_sessions
from kcluster.sim.clients.group_members import ClassicGroupPlan, GroupWorkload
from kcluster.sim.clients.share_groups import ShareGroupWorkload
from kcluster.sim.clients.sim_client import SimClient, SimProducer
from kcluster.sim.clients.streams_groups import STREAMS_SETTINGS, StreamsWorkload
from kcluster.sim.clients.transactions import (
    MANY_SEGMENTS,
    PARTITIONS,
    PAYMENTS,
    TransactionWorkload,
)
from kcluster.sim.clients.writer import SimTopicWriter
from kcluster.sim.cluster import SimCluster, StateMachineArguments, seeded_random
from kcluster.sim.destruction import DestructionRun
from kcluster.sim.faults import SimFaultInjector
from kcluster.sim.file_faults import ON_FILES
from kcluster.sim.liveness_phase import LivenessPhase
from kcluster.sim.old_leader import OldLeaderRun
from kcluster.sim.random_options import SimOptions
from kcluster.sim.scheduler import MS
from kcluster.sim.state_checks.cluster_observer import ClusterObserver
from kcluster.sim.state_checks.exactly_once import check_processed_once
from kcluster.sim.state_checks.final_checks import FinalChecks
from kcluster.sim.state_checks.ledger_observer import LedgerObserver
from kcluster.sim.state_checks.rare_states import RareStateCounter
from kcluster.sim.state_machines import RACKS, SELECTOR, make_broker, make_controller
from kcluster.sim.unclean_elections import UncleanElectionsRun

START_BOUND_MS = 20_000
CONVERGE_BOUND_MS = 60_000
"""How long the cluster may take to recover. Longer than the slowest request and a session."""

TOPIC = "orders"

LOSS_RUN_TYPES: dict[str, type[OldLeaderRun | UncleanElectionsRun | DestructionRun]] = {
    drawing.OLD_LEADER: OldLeaderRun,
    drawing.UNCLEAN_ELECTIONS: UncleanElectionsRun,
    drawing.DESTRUCTION: DestructionRun,
}


@dataclass(slots=True, kw_only=True)
class SimulationResult:
    """The history, the anomalies and the statistics of a simulation that has run to its end."""

    seed: int
    options: SimOptions
    digest: str
    history: ClientHistory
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
    def has_passed(self) -> bool:
        return not self.anomalies and not self.unexpected_errors

    def __str__(self) -> str:
        reached = ", ".join(f"{name} {count}" for name, count in sorted(self.reached.items()))
        return (
            f"seed {self.seed}: {self.history.outcome_counts()}, {self.simulated_ms} ms simulated, "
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
        loss_run: str | None = None,
        has_liveness_phase: bool | None = None,
        skipped: Container[int] = frozenset(),
        is_for_mutant: bool = False,
    ) -> None:
        """Set up the cluster, clients, faults and checks of a seed. Arguments that are None are
        drawn from the seed. If only `groups` or only `consumer_groups` is given, there are no
        groups of the other protocol. `skipped` has the numbers of faults that are left out. With
        `is_for_mutant`, the seed adds no silent kills, small credits, risky cancellations, old
        files or blocking writes, because the seeds that are known to notice mutants were found
        without them."""
        self.seed = seed
        self.fault_ms = fault_ms
        options = drawing.draw_options(seed)
        if is_for_mutant:
            faults = {kind: n for kind, n in options.faults.items() if kind not in ON_FILES}
            options = replace(
                options,
                faults=faults,
                silent_share=0,
                has_small_credit=False,
                has_risky_cancellations=False,
            )
        if loss_run is not None:
            options = replace(options, loss_run=loss_run)
        if has_liveness_phase is not None:
            options = replace(options, has_liveness_phase=has_liveness_phase)
        self.options = options
        self._choice = seeded_random(seed, "load")
        self._rack_choice = seeded_random(seed, "racks of consumers")
        self._session_consumers = _given_or_drawn(session_consumers, options.session_consumers)
        transactions = _given_or_drawn(transactions, options.transactions)
        share_groups = _given_or_drawn(share_groups, options.share_groups)
        streams_groups = _given_or_drawn(streams_groups, options.streams_groups)
        chance = seeded_random(seed, "transaction plans")
        self.transactions = TransactionWorkload(transactions, chance, options.keys)
        self.shares = ShareGroupWorkload(share_groups, seeded_random(seed, "share group plans"))
        min_isr = options.settings["min.insync.replicas"]
        self.cluster = cluster = SimCluster(
            seed,
            make_broker=self._make_broker,
            make_controller=self._make_controller,
            brokers=options.brokers,
            settings=self.shares.broker_settings(min_isr)
            | (STREAMS_SETTINGS if streams_groups else {})
            | options.settings
            | self.transactions.broker_settings(min_isr),
        )
        cluster.supervisor_us = options.supervisor_us
        cluster.silent_share = options.silent_share
        cluster.sync_us = options.sync_us
        cluster.compactors.operation_us = options.compactor_us
        cluster.network.conditions = options.conditions
        self.observer = ClusterObserver(cluster)
        self.ledger_observer = LedgerObserver(cluster)
        self.rare = RareStateCounter(cluster, self.observer)
        self.observer.response_hooks.append(self.rare.count_response)
        self.history = ClientHistory()
        self.final_checks = FinalChecks(cluster, self.observer, self.history)
        self.topics = topics or {TOPIC: options.partitions}
        self.faults = SimFaultInjector(
            cluster,
            kinds=kinds or options.weighted_fault_kinds,
            pause_ms=options.pause_ms,
            victims=options.victims,
            anyone_loses_power=options.flushes,
            has_blocking_writes=not is_for_mutant,
            skipped=skipped,
        )
        self.producers: list[SimClient] = []
        self.consumers: list[SimConsumer] = []
        self.clients: list[SimClient] = []
        self._is_loaded = False
        """Whether producers have stopped."""
        self.changes = AdminChanges(
            new_client=self._new_observed_client,
            deletions=self.observer.deletions,
            random=seeded_random(seed, "administration"),
            keys=options.keys,
            min_isr=options.min_isr,
        )
        if options.keys:
            self.observer.keyed_topics |= {*self.topics, BRIEF}
        for topic in (*self.topics, BRIEF, CHURN, PAYMENTS):
            if options.retention_ms >= 0:
                self.observer.deletions.record_retention_ms(topic, options.retention_ms)
            if options.retention_bytes >= 0:
                self.observer.deletions.record_retention_bytes(topic, options.retention_bytes)
        chance = seeded_random(seed, "group plans")
        if groups is None:
            groups = 0 if consumer_groups else options.groups
            consumer_groups = _given_or_drawn(consumer_groups, options.consumer_groups)
        self._plans = [
            ClassicGroupPlan.draw_random(f"group-{number}", chance) for number in range(groups)
        ]
        plans_random = seeded_random(seed, "consumer group plans")
        self._consumer_plans = [
            ConsumerGroupPlan.draw_random(f"consumers-{number}", plans_random)
            for number in range(consumer_groups or 0)
        ]
        self.groups = GroupWorkload(cluster, self.topics)
        self.streams = [
            StreamsWorkload(self.observer, f"streams-{number}", self.rare.reached)
            for number in range(streams_groups)
        ]
        self._groups_come_first = chance.random() < 0.8
        """Whether __consumer_offsets is created before the faults begin."""

    @property
    def rare_state_counts(self) -> Counter[str]:
        """How often each rare state has been reached so far."""
        return self.rare.summary()

    def _make_broker(self, arguments: StateMachineArguments) -> BrokerCore:
        core = make_broker(arguments)
        if self.options.has_small_credit:
            core.parts.outgoing.credit_bytes = drawing.SMALL_CREDIT_BYTES
        return core

    def _make_controller(self, arguments: StateMachineArguments) -> ControllerCore:
        core = make_controller(arguments)
        if self.options.snapshot_records:
            core.log.snapshot_records = self.options.snapshot_records
            core.log.tail_records = self.options.snapshot_records
        return core

    def run(self) -> SimulationResult:
        """Run the simulation. Raises InvariantViolated for a violated invariant, and
        NotReached when the cluster does not recover in time."""
        if self.options.loss_run:
            self._run_with_losses()
        with self.transactions.patch_max_producer_epoch():
            return self._run_phases()

    def _run_with_losses(self) -> None:
        """Carry out the loss run. It shares the journal, and its warnings count as rare states."""
        name = self.options.loss_run
        loss_run = LOSS_RUN_TYPES[name](self.seed)
        loss_run.cluster.journal = self.cluster.journal
        loss_run.cluster.listeners.append(self.rare.count_warning)
        self.rare.reached.update(loss_run.run())
        self.cluster.log_line(f"the run with {name} has ended, and a new cluster starts")

    def _run_phases(self) -> SimulationResult:
        cluster = self.cluster
        cluster.start_all()
        admin = self._new_observed_client("admin")
        admin.run_task(self.shares.configure_groups(admin, self.observer))
        cluster.run_until(lambda: admin.running == 0, START_BOUND_MS, "the groups are configured")
        for topic, partitions in self.topics.items():
            admin.run_task(create_topic(admin, topic, partitions, REPLICAS))
        if self.transactions.plans:
            task = create_topic(admin, PAYMENTS, PARTITIONS, REPLICAS, configs=MANY_SEGMENTS)
            admin.run_task(task)
        cluster.run_until(lambda: admin.running == 0, START_BOUND_MS, "the topics are created")
        for tp in self.partitions():
            self._start_partition_clients(tp)
        self.transactions.start_producers(self._new_workload_client, self.groups.coordinators)
        for tp in self.transactions.partitions:
            client = self._new_observed_client(f"c/{tp}")
            self._start_consumer(SimConsumer(client, tp, is_committed=True))
            client = self._new_observed_client(f"slow/{tp}")
            self._start_consumer(SimConsumer(client, tp, is_committed=True, max_bytes=300))
        for number in range(self._session_consumers):
            self._start_fetch_session_consumer(self._new_unobserved_client(f"sessions{number}"))
        for plan in self._plans:
            self.groups.start_classic_group(plan, self._new_unobserved_client)
        for consumer_plan in self._consumer_plans:
            start_consumer_group(self.groups, consumer_plan, self._new_unobserved_client)
        if self.shares.plans:
            self._start_share_groups()
        for workload in self.streams:
            client = self._new_workload_client(f"{workload.groups[0]}/admin")
            client.run_task(
                workload.run_with_outages(client, dict(self.topics), self._new_unobserved_client)
            )
            client.run_task(workload.poll_committed_offsets(client))
        if self.groups.groups:
            observer = self._new_workload_client("observer")  # It stops with the producers.
            observer.run_task(self.groups.poll_committed_offsets(observer))
        if self._groups_come_first:
            cluster.run_until(
                lambda: self.groups.have_all_groups_formed, START_BOUND_MS, "the groups begin"
            )
        self._start_admin_changes()
        self.faults.start_injecting()
        cluster.run(self.fault_ms)
        self.faults.heal()
        healed_ms = cluster.now_ms
        cluster.run(500)
        self.groups.stop_member_faults()
        self.shares.stop_member_faults()
        self._is_loaded = True
        for client in (*self.producers, *self.changes.clients):
            client.is_stopped = True
        self.transactions.commit_final_transactions(self._new_workload_client)
        self._await_recovery()
        converged_ms = cluster.now_ms - healed_ms
        while self.final_checks.expose_log_corruption():
            self._await_recovery()
        auditor = self._new_observed_client("auditor")
        for audited in (self.groups, *self.streams):
            auditor.run_task(audited.fetch_final_offsets(auditor))
        cluster.run_until(lambda: auditor.running == 0, START_BOUND_MS, "the groups are audited")
        # The network may have delivered an old request meanwhile, whose records are on their way.
        self._await_recovery()
        self._record_and_check_logs()
        if self.options.has_liveness_phase:
            for client in self.clients:
                client.is_stopped = True
            LivenessPhase(cluster, self._new_observed_client).run()
        self.rare.reached.update(self.ledger_observer.check(self.history.sends))
        return SimulationResult(
            seed=self.seed,
            options=self.options,
            digest=cluster.journal_digest(),
            history=self.history,
            anomalies=find_anomalies(self.history),
            unexpected_errors=[
                error for client in self.clients for error in client.unexpected_errors
            ],
            steps=cluster.scheduler.steps,
            checks=self.observer.invariant_checker.checks,
            simulated_ms=cluster.now_ms,
            converged_ms=converged_ms,
            faults=Counter(fault.kind for fault in self.faults.done),
            reached=self.rare_state_counts,
        )

    def partitions(self) -> list[TopicPartition]:
        """The partitions of the permanent topics, except for the topic of transactions."""
        sizes = self.topics.items()
        return [TopicPartition(topic, index) for topic, count in sizes for index in range(count)]

    # --- load -----------------------------------------------------------------------------

    def _new_observed_client(self, name: str) -> SimClient:
        client = self._new_unobserved_client(name)
        self.observer.observe_client(client)
        return client

    def _new_unobserved_client(self, name: str) -> SimClient:
        """Create a client whose responses `ClusterObserver` does not check. It is for clients such
        as group members, which fetch many partitions at once."""
        client = SimClient(self.cluster, name, self.history)
        self.clients.append(client)
        return client

    def _new_workload_client(self, name: str) -> SimClient:
        client = self._new_observed_client(name)
        self.producers.append(client)
        return client

    def _start_partition_clients(self, tp: TopicPartition) -> None:
        choice = self._choice
        keys = self.options.keys
        client = self._new_workload_client(f"writer/{tp}")
        client.run_task(SimTopicWriter(client, tp, keys).produce_loop())
        if choice.random() < 0.5:
            client = self._new_workload_client(f"p/{tp}")
            producer = SimProducer(client, tp, keys=keys)
            producer.in_flight = choice.choice([1, 5])
            producer.version = choice.choice([9, 12, 13])
            producer.pause_ms = choice.choice([(5, 60), (0, 300), (100, 500)])
            client.run_task(producer.produce_loop())
        if choice.random() < 0.5:
            client = self._new_workload_client(f"plain/{tp}")
            producer = SimProducer(client, tp, is_idempotent=False, pause_ms=(20, 200), keys=keys)
            producer.acks = choice.choice([-1, -1, 1, 1, 0])
            client.run_task(producer.produce_loop())
        client = self._new_observed_client(f"c/{tp}")
        self._start_consumer(SimConsumer(client, tp, version=choice.choice([12, 12, 13, 17])))
        # More consumers start later, and read old records. The last one reads only new records.
        for number, max_bytes in enumerate([500, 500, 1, 500]):
            client = self._new_observed_client(f"late{number}/{tp}")
            late = SimConsumer(client, tp, max_bytes=max_bytes, is_from_latest=number == 3)
            begin = partial(self._start_consumer, late, is_waited_for=False)
            self.cluster.scheduler.call_later(choice.randint(0, self.fault_ms) * MS, begin)

    def _start_consumer(self, consumer: SimConsumer, *, is_waited_for: bool = True) -> None:
        consumer.deleted = self._expected_log_start
        if SELECTOR in self.options.settings:
            consumer.rack = self._rack_choice.choice(RACKS)
        if is_waited_for:
            self.consumers.append(consumer)
        consumer.client.run_task(consumer.consume_loop())

    def _start_fetch_session_consumer(self, client: SimClient) -> None:
        """Start a consumer that reads all currently existing partitions of the permanent topics
        with fetch sessions."""
        rack = client.random.choice(RACKS) if SELECTOR in self.options.settings else ""
        max_bytes = client.random.choice([500, 1 << 20])
        parts = [
            SimConsumer(
                client,
                tp,
                max_wait_ms=50,
                max_bytes=max_bytes,
                deleted=self._expected_log_start,
                rack=rack,
                is_committed=bool(self.transactions.plans),
            )
            for tp in self._permanent_partitions()
        ]
        self.consumers += parts
        client.run_task(
            consume_with_fetch_sessions(client, parts, client.random.choice([11, 12, 13, 17]))
        )

    def _permanent_partitions(self) -> list[TopicPartition]:
        """The partitions with producers whose topics are never deleted."""
        return [*self.partitions(), *self.transactions.partitions]

    def _start_share_groups(self) -> None:
        partitions = self._permanent_partitions
        topics = {tp.topic for tp in partitions()}
        deleted = {"topic": BRIEF, "churn": CHURN}
        topics |= {topic for change, topic in deleted.items() if change in self.options.changes}
        self.clients += self.shares.start_members(
            self.observer, self.rare, sorted(topics), partitions, self._new_workload_client
        )

    def _expected_log_start(self, tp: TopicPartition) -> int:
        topic_id = self.observer.topic_id(tp)
        return self.observer.deletions.log_start_offset(topic_id, tp.partition)

    def _start_admin_changes(self) -> None:
        enabled_changes = self.options.changes
        changes = self.changes
        if "topic" in enabled_changes:
            changes.start_change_task(BRIEF, changes.cycle_short_lived_topic)
        if "churn" in enabled_changes:
            changes.start_change_task(CHURN, changes.recreate_under_load)
        if drawing.BATCHES in enabled_changes:
            changes.start_change_task(WIDE, changes.recreate_wide_topic)
        if "reassign" in enabled_changes:
            pause_ms = seeded_random(self.seed, "reassignments").choice([200, 1500, 4000])
            changes.start_change_task(
                "reassign", changes.reassign_partitions, self._movable_partitions, pause_ms
            )
        if self.options.has_risky_cancellations:
            changes.start_change_task(
                "cancel",
                changes.cancel_without_original_replicas,
                self.partitions()[0],
                self.observer.partition_state,
            )
        for topic, count in list(self.topics.items()):
            if "partitions" in enabled_changes:
                after_ms = self._choice.randint(0, self.fault_ms)
                grown = partial(self._on_partition_added, topic, count)
                changes.start_change_task(
                    f"grow {topic}", changes.add_partitions, topic, count + 1, after_ms, grown
                )
            if "config" in enabled_changes:
                changes.start_change_task(f"configure {topic}", changes.change_topic_configs, topic)
        if "records" in enabled_changes and not self.options.is_compacted:
            changes.start_change_task("delete records", changes.delete_records, self.partitions)
        if drawing.CLOCK in enabled_changes:
            changes.start_change_task("clock", changes.advance_clock)
        if drawing.QUOTAS in enabled_changes:
            changes.start_change_task(
                "limit", changes.change_quotas, lambda: [client.name for client in self.clients]
            )

    def _movable_partitions(self) -> list[TopicPartition]:
        """Return the list from which partitions to reassign are drawn. Partitions with producers
        are repeated in it, so that they are drawn most often."""
        others = [TopicPartition(BRIEF, 0), TopicPartition(CHURN, 1)]
        offsets = int(self.options.settings["offsets.topic.num.partitions"])
        others += [TopicPartition(OFFSETS_TOPIC, index) for index in range(offsets)]
        if self.transactions.plans:
            others += [*self.transactions.partitions, TopicPartition(TRANSACTIONS_TOPIC, 0)]
        if self.shares.plans:
            others += [TopicPartition(SHARE_STATE_TOPIC, 0)]
        return self.partitions() * (2 * len(others)) + others

    def _on_partition_added(self, topic: str, count: int) -> None:
        self.topics[topic] = count + 1
        if not self._is_loaded:
            self._start_partition_clients(TopicPartition(topic, count))

    # --- the end --------------------------------------------------------------------------

    def _await_recovery(self) -> None:
        def repair_and_check_converged() -> bool:
            self.final_checks.restart_damaged_brokers()
            return not self.why_not_converged()

        self.cluster.run_until(
            repair_and_check_converged, CONVERGE_BOUND_MS, self.why_not_converged, every_ms=20
        )

    def why_not_converged(self) -> str:
        """Why the cluster has not recovered yet; empty when it has."""
        return next(filter(None, self._reasons_not_converged()), "")

    def _reasons_not_converged(self) -> Iterator[str]:
        """Yield for each condition of recovery why it is not met, or an empty string if it is.

        Each check relies on the checks before it."""
        clients = *self.producers, *self.changes.clients
        if busy := [client.name for client in clients if client.running]:
            yield f"clients are still busy: {busy}"
        for tp in self.partitions():
            yield self.final_checks.why_not_recovered(
                tp, self.consumers, self.groups.why_not_committed
            )
        for tp in self.transactions.partitions:
            yield self.final_checks.why_not_recovered(tp, self.consumers)
        for workload in self.streams:
            yield workload.why_not_assigned()
        yield self.observer.invariant_checker.transactions.describe_open()
        yield self.final_checks.describe_open_reassignment()
        partitions = self._permanent_partitions()
        if self.changes.brief is not None:
            partitions.append(TopicPartition(BRIEF, 0))
            yield self.final_checks.why_not_recovered(partitions[-1], self.changes.readers)
        yield self.shares.why_not_finished(partitions)

    def _record_and_check_logs(self) -> None:
        labels = {tp: tp for tp in self._permanent_partitions()}
        if self.changes.brief is not None:
            labels[TopicPartition(BRIEF, 0)] = self.changes.brief
        self.final_checks.record_final_logs(labels)
        check_processed_once(self.history, self.transactions.partitions)
        for label, topic_id in self.changes.labels.items():
            self.final_checks.record_removed_offsets(label, topic_id)


def _given_or_drawn(given_value: int | None, drawn_value: int) -> int:
    return drawn_value if given_value is None else given_value
