"""The transactions of a simulation: transactional ids, whose producers come and go.

Each transactional id has one producer after another. A producer is killed, also in the middle of a
transaction, or it goes on as a *zombie* when its successor has begun, until it learns that it is
fenced. Consumers with read_committed read all records.
"""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import replace
from random import Random
from typing import Final

from kcluster.basics.partitions import TRANSACTIONS_TOPIC, TopicPartition
from kcluster.client_core.coordinator_connection import GROUP, TRANSACTION
from kcluster.core.coordinators.transactions import transaction
from kcluster.guarantee_checks.transaction_rules import ProducerEpochChecker
from kcluster.sim.clients.admin import alter_config
from kcluster.sim.clients.group_members import CoordinatorTracker
from kcluster.sim.clients.sim_client import ClientFactory, SimClient, Sleep, Task
from kcluster.sim.clients.transactional_producer import (
    SimTransactionalProducer,
    TransactionalIdPlan,
)
from kcluster.sim.mutants.mutant import Patch

PAYMENTS: Final = "payments"
"""The topic that is written in transactions."""
PARTITIONS: Final = 3
MANY_SEGMENTS: Final = {"segment.ms": "1000"}
"""Short segments give many snapshots and transaction indexes, and something to compact."""
ZOMBIES: Final = 0.5
"""The fraction of producers that go on when their successor begins."""

TOPIC_PARTITIONS: Final = "transaction.state.log.num.partitions"
MIN_ISR: Final = "transaction.state.log.min.isr"
TRANSACTION_SETTINGS: Final = {
    TOPIC_PARTITIONS: "2",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "200",
    "transaction.remove.expired.transaction.cleanup.interval.ms": "500",
}
"""Timeouts and expired ids are noticed soon enough for a simulation."""
EXPIRATION: Final = "transactional.id.expiration.ms"


class TransactionWorkload:
    """The transactional ids of a simulation."""

    def __init__(self, count: int, choice: Random, keys: int) -> None:
        """Choose the behaviour of `count` transactional ids at random. `keys` is the number of
        different record keys; with 0, records have none."""
        indexes = range(PARTITIONS if count else 0)
        self.partitions = [TopicPartition(PAYMENTS, index) for index in indexes]
        self.epoch_checker = ProducerEpochChecker()
        self._coordinators: dict[int, CoordinatorTracker] = {}
        """The true coordinators, by key type."""
        self._starts = 0
        self._latest: dict[str, SimTransactionalProducer] = {}
        """The newest producer of each transactional id."""
        self._expiration_ms = choice.choice(["4000", "604800000"])
        self._last_epoch = choice.choice([3, 10, transaction.LAST_EPOCH])
        self.plans = [
            TransactionalIdPlan(
                id=f"transactions-{number}",
                partitions=tuple(self.partitions),
                version=choice.choice([1, 2]),
                timeout_ms=choice.choice([500, 1_500, 3_000]),
                delivery_ms=choice.choice([1_000, 5_000, 60_000]),
                pause_ms=choice.choice([(0, 300), (100, 1_000)]),
                aborts=choice.choice([0.1, 0.5]),
                stalls=choice.choice([0.0, 0.05, 0.2]),
                keys=keys,
                has_input=choice.random() < 0.5,
            )
            for number in range(count)
        ]

    def patch_max_producer_epoch(self) -> AbstractContextManager[None]:
        """Return a context that may lower the highest producer epoch, so that producers run out of
        epochs. Using up 32,766 epochs would take too long."""
        return Patch(transaction, "LAST_EPOCH", lambda _real: self._last_epoch).apply_temporarily()

    def broker_settings(self, min_isr: str) -> dict[str, str]:
        """Return the broker settings for transactions, or none without transactional ids, because
        the settings would only change how the other load runs."""
        if not self.plans:
            return {}
        return TRANSACTION_SETTINGS | {MIN_ISR: min_isr, EXPIRATION: self._expiration_ms}

    def start_producers(self, make_client: ClientFactory, groups: CoordinatorTracker) -> None:
        self._coordinators[GROUP] = groups
        for plan in self.plans:
            client = make_client(plan.id)
            if TRANSACTION not in self._coordinators:
                tracker = CoordinatorTracker(client.cluster, TRANSACTIONS_TOPIC, TOPIC_PARTITIONS)
                self._coordinators[TRANSACTION] = tracker
            client.run_task(self._run_successive_producers(plan, client, make_client))
            for name, value in MANY_SEGMENTS.items():
                client.run_task(alter_config(client, TRANSACTIONS_TOPIC, name, value))

    def commit_final_transactions(self, make_client: ClientFactory) -> None:
        """Let each transactional id commit one more transaction, now that all faults have ended."""
        for plan in self.plans:
            last = replace(plan, aborts=0.0, stalls=0.0, delivery_ms=60_000, commits_max=1)
            client = make_client(f"{plan.id}/last")
            client.run_task(self._commit_one_transaction(last, make_client))

    def _new_producer(
        self, plan: TransactionalIdPlan, make_client: ClientFactory
    ) -> SimTransactionalProducer:
        """Create a producer.

        The new producer and the previous producer of its transactional id may fence each other."""
        if (before := self._latest.get(plan.id)) is not None:
            before.has_rival = True
        self._starts += 1
        client = make_client(f"{plan.id}/{self._starts}")
        self._latest[plan.id] = SimTransactionalProducer(
            client, plan, self.epoch_checker, self._coordinators, has_rival=before is not None
        )
        return self._latest[plan.id]

    def _commit_one_transaction(
        self, plan: TransactionalIdPlan, make_client: ClientFactory
    ) -> Task:
        """Start producers until one has committed a transaction.

        A late request of an earlier producer may fence the first new producer."""
        commits = 0
        while not commits:
            producer = self._new_producer(plan, make_client)
            yield from producer.transaction_loop()
            commits = producer.commits

    def _run_successive_producers(
        self, plan: TransactionalIdPlan, client: SimClient, make_client: ClientFactory
    ) -> Task:
        """Start one producer after another, until `client` is stopped."""
        while not client.is_stopped:
            producer = self._new_producer(plan, make_client)
            producer.client.run_task(producer.transaction_loop())
            until_ms = client.cluster.now_ms + client.random.choice([300, 2_000, 6_000])
            while not (
                client.is_stopped or producer.has_stopped or client.cluster.now_ms > until_ms
            ):
                yield Sleep(50)
            if client.random.random() > ZOMBIES:
                producer.die()
