"""Administrative changes during a simulation: topics, partitions, configs, records, quotas, clock.

Each kind of change is a task that runs as long as the load. The checks are informed before a
request that may delete records.

    topic        the topic "brief" is created, written, read to its end, deleted, and created again
    churn        the same without checks of its records, and deleted while it is written
    batches      a topic of BATCH partitions is created and deleted again and again
    partitions   a topic with producers, consumers and groups gets one more partition
    config       min.insync.replicas, segment.ms, retention and cleanup.policy of a topic change
    records      DeleteRecords deletes some or all committed records
    quotas       quotas change for some clients, for the default client, and for the user
    reassign     partitions move to other replicas, or a reassignment is cancelled
    cancel       a reassignment is cancelled while none of the original replicas runs
    clock        the clock of the cluster is moved forward
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from random import Random
from typing import Final, TypeVarTuple

from kcluster.basics.partitions import TopicId, TopicPartition
from kcluster.core.metadata.quotas import (
    CONSUMER_BYTE_RATE,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
    Entity,
    entity_of,
)
from kcluster.core.metadata.records import PartitionChanged
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.deletions import DeletionChecker
from kcluster.sim.clients.admin import (
    alter_config,
    alter_quota,
    create_topic,
    delete_records,
    delete_topic,
    grow_topic,
    reassign,
    throttle_replication,
)
from kcluster.sim.clients.consumer import SimConsumer
from kcluster.sim.clients.sim_client import ClientFactory, SimClient, SimProducer, Sleep, Step, Task
from kcluster.wire.security import ANONYMOUS

BRIEF: Final = "brief"
"""A topic that is written and read, deleted, and created again under the same name."""
CHURN: Final = "churn"
"""A topic that is deleted and created again while producers write to it."""
WIDE: Final = "wide"
"""A topic with many partitions, which are created and deleted together."""
BATCH: Final = 120
"""How many partitions are created or deleted at a time."""
CONFIGS: Final = {
    "segment.ms": ["100", "1000", None],
    "retention.ms": ["300", "2000", "10000", None],
    "retention.bytes": ["2000", "6000", None],
    "cleanup.policy": ["delete", "compact", "compact,delete", None],
}
"""The values of each topic config. None restores the default."""
REPLICAS: Final = 3
QUOTAS: Final[dict[str, list[float]]] = {
    PRODUCER_BYTE_RATE: [20, 300, 5_000],
    CONSUMER_BYTE_RATE: [20, 500, 20_000],
    REQUEST_PERCENTAGE: [0.01, 0.5, 5],
}
"""The values of each quota, from a very low one to one that hardly matters."""
JUMPS: Final = 4
"""How often the clock of the cluster is moved."""
JUMP_LENGTHS_MS: Final = [1_000, 60_000, 4 * 3_600_000]
CANCELS: Final = 0.25
POLL_MS: Final = 20
STATE_WITHIN_MS: Final = 2500
"""How long a task waits for a state of a partition: longer than a session. It continues in any
case."""
THROTTLES: Final = 0.2
RATES: Final = [500, 5_000, 1_000_000, None]
"""Replication throttles in bytes a second. Even with the lowest throttle, the few records of a
simulation are replicated within seconds."""
REFUSALS: Final = {
    None,
    ErrorCode.NONE,
    ErrorCode.REQUEST_TIMED_OUT,
    ErrorCode.OPERATION_NOT_ATTEMPTED,
    # The topic was deleted, or the broker does not know it yet.
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    # A cancellation would remove replicas that are needed, or a broker has not registered yet.
    ErrorCode.INVALID_REPLICA_ASSIGNMENT,
    ErrorCode.NO_REASSIGNMENT_IN_PROGRESS,
}
"""The results that a requested reassignment may have. None is a request without a response."""


Ts = TypeVarTuple("Ts")


@dataclass(eq=False, kw_only=True)
class AdminChanges:
    """Runs the administrative changes of a simulation."""

    new_client: ClientFactory
    deletions: DeletionChecker
    random: Random
    keys: int
    min_isr: int
    clients: list[SimClient] = field(default_factory=list)
    """The clients that have to stop with the load."""
    readers: list[SimConsumer] = field(default_factory=list)
    """The consumers of the current "brief" topic."""
    labels: dict[TopicPartition, TopicId] = field(default_factory=dict)
    """The topic id of each "brief" topic so far, by its name in the history."""
    brief: TopicPartition | None = None
    """The name of the current "brief" topic in the history."""

    def start_change_task(
        self, name: str, change: Callable[[SimClient, *Ts], Task], *arguments: *Ts
    ) -> None:
        """Run `change`, one of the task methods of this class, with the arguments and a new
        simulated client of this name."""
        client = self._add_client(name)
        client.run_task(change(client, *arguments))

    def _add_client(self, name: str) -> SimClient:
        client = self.new_client(name)
        self.clients.append(client)
        return client

    # --- topics ---------------------------------------------------------------------------

    def cycle_short_lived_topic(self, client: SimClient) -> Task:
        tp = TopicPartition(BRIEF, 0)
        while not client.is_stopped:
            label = TopicPartition(f"{BRIEF}#{len(self.labels)}", 0)
            yield from create_topic(client, BRIEF, 1, REPLICAS)
            while client.topic_ids.get(BRIEF, b"") in (b"", *client.deleted_topics):
                # A broker that is cut off still returns the previous topic.
                yield from client.refresh_metadata(BRIEF)
                yield Sleep(20)
            self.labels[label] = client.topic_ids[BRIEF]
            self.brief = label
            if not (yield from self._write_and_read_topic(client, tp, label)):
                return
            self.brief = None
            self.readers.clear()
            yield from delete_topic(client, BRIEF, self.labels[label])
            client.deleted_topics |= {client.topic_ids.pop(BRIEF)}
            yield Sleep(self.random.randint(0, 500))

    def _write_and_read_topic(
        self, client: SimClient, tp: TopicPartition, label: TopicPartition
    ) -> Generator[Step, object, bool]:
        """Produce records to the short-lived topic "brief" and consume all of them. Returns False
        when the load ended before the topic was read to its end."""
        writers = []
        for number in range(self.random.choice([1, 2])):
            writer = self._add_client(f"p{number}/{label}")
            writer.topic_ids = dict(client.topic_ids)
            writer.deleted_topics = client.deleted_topics
            producer = SimProducer(
                writer,
                tp,
                version=13,
                limit=self.random.randint(3, 40),
                pause_ms=(0, 100),
                keys=self.keys,
                label=label,
            )
            writer.run_task(producer.produce_loop())
            writers.append(writer)
        reader = self.new_client(f"c/{label}")
        reader.topic_ids = dict(client.topic_ids)
        reader.deleted_topics = client.deleted_topics
        consumer = SimConsumer(
            reader,
            tp,
            version=13,
            label=label,
            deleted=lambda tp: self.deletions.log_start_offset(self.labels[label], tp.partition),
        )
        self.readers.append(consumer)
        reader.run_task(consumer.consume_loop())
        while any(writer.running for writer in writers):
            yield Sleep(50)
        if client.is_stopped:
            return False
        last = max(client.history.acknowledged_offsets(label), default=-1)
        while consumer.position <= last:
            if client.is_stopped:
                return False
            yield Sleep(50)
        reader.is_stopped = True
        while reader.running:
            yield Sleep(50)
        return not client.is_stopped

    def recreate_under_load(self, client: SimClient) -> Task:
        while not client.is_stopped:
            yield from create_topic(client, CHURN, 2, REPLICAS)
            for index in range(2):
                tp = TopicPartition(CHURN, index)
                producer = SimProducer(
                    client, tp, acks=1, is_idempotent=False, limit=20, keys=self.keys
                )
                client.forget_leader(tp)
                client.run_task(producer.produce_loop())
            yield Sleep(self.random.randint(100, 3000))
            yield from delete_topic(client, CHURN)

    def recreate_wide_topic(self, client: SimClient) -> Task:
        while not client.is_stopped:
            yield from create_topic(client, WIDE, BATCH, REPLICAS)
            yield Sleep(self.random.randint(0, 2000))
            yield from delete_topic(client, WIDE)
            yield Sleep(self.random.randint(0, 2000))

    # --- permanent topics -------------------------------------------------------------------

    def add_partitions(
        self, client: SimClient, topic: str, count: int, after_ms: int, on_added: Callable[[], None]
    ) -> Task:
        """Add partitions until the topic has `count`, then call `on_added`."""
        yield Sleep(after_ms)
        if client.is_stopped:
            return
        yield from grow_topic(client, topic, count)
        on_added()

    def change_topic_configs(self, client: SimClient, topic: str) -> Task:
        while not client.is_stopped:
            yield Sleep(self.random.randint(100, 3000))
            name = self.random.choice(["min.insync.replicas", *CONFIGS])
            if name == "min.insync.replicas":
                value: str | None = str(self.random.randint(self.min_isr, REPLICAS))
            else:
                value = self.random.choice(CONFIGS[name])
            if name == "retention.ms" and value is not None:
                self.deletions.record_retention_ms(topic, int(value))
            if name == "retention.bytes" and value is not None:
                self.deletions.record_retention_bytes(topic, int(value))
            client.cluster.log_line(f"{topic}: {name}={value}")
            yield from alter_config(client, topic, name, value)
        # Restore the defaults, so that retention deletes nothing while the cluster converges.
        for name in ("retention.ms", "retention.bytes", "min.insync.replicas"):
            yield from alter_config(client, topic, name, None)

    def change_quotas(self, client: SimClient, clients: Callable[[], list[str]]) -> Task:
        """Change quotas again and again, and remove all of them at the end."""
        changed: dict[tuple[Entity, str], None] = {}
        while not client.is_stopped:
            yield Sleep(self.random.randint(100, 3000))
            some_client = self.random.choice(clients())
            entity = self.random.choice(
                [
                    entity_of(client_id=some_client),
                    entity_of(client_id=some_client),
                    entity_of(client_id=None),
                    entity_of(ANONYMOUS),
                    entity_of(ANONYMOUS, None),
                    entity_of(None),
                    entity_of(None, some_client),
                ]
            )
            key = self.random.choice(list(QUOTAS))
            value: float | None = self.random.choice([*QUOTAS[key], None])
            changed[entity, key] = None
            client.cluster.log_line(f"{entity}: {key}={value}")
            yield from alter_quota(client, entity, key, value)
        for entity, key in changed:
            yield from alter_quota(client, entity, key, None)

    def advance_clock(self, client: SimClient) -> Task:
        """Move the clock of the cluster forward a few times.

        The clock stays less than a day ahead. After a day, brokers forget idempotent producers, and
        no longer recognise repeated batches."""
        for _ in range(JUMPS):
            yield Sleep(self.random.randint(100, 5000))
            if client.is_stopped:
                break
            client.cluster.advance_clock(self.random.choice(JUMP_LENGTHS_MS))

    def delete_records(
        self, client: SimClient, partitions: Callable[[], list[TopicPartition]]
    ) -> Task:
        while not client.is_stopped:
            yield Sleep(self.random.randint(100, 2000))
            tp = self.random.choice(partitions())
            last = max(client.history.acknowledged_offsets(tp), default=0)
            offset = self.random.choice([-1, self.random.randint(0, last)])
            leader = yield from client.find_leader(tp)
            if leader < 0:
                return
            self.deletions.allow_delete_records(tp, offset)
            client.cluster.log_line(f"{tp}: delete records below {offset}")
            start = yield from delete_records(client, leader, tp, offset)
            if start >= 0:
                client.cluster.log_line(f"{tp}: deleted below {start}")
            else:
                client.forget_leader(tp)

    def reassign_partitions(
        self, client: SimClient, partitions: Callable[[], list[TopicPartition]], pause_ms: int
    ) -> Task:
        """Reassign partitions with pauses of up to `pause_ms`. A partition never gets fewer
        replicas than min.insync.replicas."""
        brokers = client.cluster.broker_ids
        throttled: set[str] = set()
        while not client.is_stopped:
            yield Sleep(self.random.randint(10, pause_ms))
            tp = self.random.choice(partitions())
            count = self.random.choice([REPLICAS, REPLICAS, REPLICAS - 1, REPLICAS + 1])
            count = min(max(count, self.min_isr), len(brokers))
            is_cancellation = self.random.random() < CANCELS
            replicas = None if is_cancellation else self.random.sample(brokers, count)
            yield from _request_reassignment(client, client.random_broker(), tp, replicas)
            if self.random.random() < THROTTLES:
                rate = self.random.choice(RATES)
                client.cluster.log_line(f"{tp.topic}: throttle {rate}")
                throttled.add(tp.topic)
                yield from throttle_replication(client, tp.topic, rate)
        for topic in sorted(throttled):
            while not (yield from throttle_replication(client, topic, None)):
                pass

    def cancel_without_original_replicas(
        self,
        client: SimClient,
        tp: TopicPartition,
        state_of: Callable[[TopicPartition], PartitionChanged | None],
    ) -> Task:
        """Cancel reassignments when an added replica may be the only one with all records.

        Each reassignment adds two replicas. One of them is down, so that it cannot complete. The
        other joins the ISR, and leads when the original replicas have been killed."""
        cluster = client.cluster

        def await_state(condition: Callable[[PartitionChanged, int], bool], broker: int) -> Task:
            for _ in range(STATE_WITHIN_MS // POLL_MS):
                state = state_of(tp)
                if state is not None and condition(state, broker):
                    return
                yield Sleep(POLL_MS)

        while not client.is_stopped:
            yield Sleep(self.random.randint(100, 2000))
            state = state_of(tp)
            if client.is_stopped or state is None:
                continue
            originals = state.replicas
            spares = [id for id in cluster.broker_ids if id not in originals]
            if len(spares) < 2:
                continue
            absent, joining = self.random.sample(spares, 2)
            cluster.kill(absent)
            yield from _request_reassignment(client, joining, tp, [absent, joining, originals[0]])
            yield from await_state(lambda state, broker: broker in state.isr, joining)
            for id in originals:
                cluster.kill(id)
            yield from await_state(lambda state, broker: broker == state.leader, joining)
            yield Sleep(self.random.randint(0, 1500))
            yield from _request_reassignment(client, joining, tp, None)
            for id in (absent, *originals):
                cluster.start(id)


def _request_reassignment(
    client: SimClient, broker: int, tp: TopicPartition, replicas: list[int] | None
) -> Task:
    """Request a reassignment, or its cancellation if `replicas` is None, and check the result."""
    client.cluster.log_line(f"{tp}: reassign to {replicas}")
    error = yield from reassign(client, broker, tp, replicas)
    client.cluster.log_line(f"{tp}: {error.name if error is not None else 'no answer'}")
    if error not in REFUSALS:
        client.unexpected_errors.append(f"{tp}: reassignment to {replicas}: {error!r}")
