"""The last phase of some simulations: one disk stays slow, and the cluster has to make progress.

The other phases check progress only after all faults have ended, so they miss a broker that does
nothing as long as a fault lasts. Here producers write to a new topic, while each turn of one broker
that writes blocks its event loop for the same delay. No other fault is active. The checks are:

- Each leader responds to a write with acks=1 within `response_bound_ms` (INV-25).
- No broker is fenced, and no ISR loses a replica other than that of the slow broker (INV-26).

Source: the liveness mode of TigerBeetle's simulator ("Simulation Testing For Liveness", 2023).
"""

from __future__ import annotations

from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.config import LONG_MAX
from kcluster.core.traces import BrokerFenced, IsrShrunk, Trace
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.observations import require
from kcluster.sim.clients.admin import create_topic
from kcluster.sim.clients.sim_client import ClientFactory, SimClient, SimRequest, Sleep, Task
from kcluster.sim.cluster import SimCluster
from kcluster.sim.process import SimProcess
from kcluster.sim.scheduler import MS
from kcluster.sim.world import WALL_START_MS
from kcluster.wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from kcluster.wire.records.batches import Record, build_batch

TOPIC: Final = "steady"
TOPIC_SETTINGS: Final = {
    "cleanup.policy": "delete",
    "flush.messages": str(LONG_MAX),
    "retention.bytes": "-1",
    "retention.ms": "-1",
}
"""These override what a seed has drawn, so that a write needs no key and waits for no sync."""

DELAYS_MS: Final = (300, 1_200, 1_800, 2_500, 4_500)
"""The delays lie on both sides of the session (1.5 s), and of `replica.lag.time.max.ms` (2 s)."""
DELAYS_PER_PHASE: Final = 12
"""The phase lasts for this many delays, which is more than `EXCUSED_WAITS`."""
WRITES_PER_DELAY: Final = 3
"""How often a producer writes during one delay, unless it waits for the slow broker."""
SETTLE_MS: Final = 3_000
"""After this time, the messages and sessions that the earlier faults have delayed are gone."""
STEP_BOUND_MS: Final = 60_000


class LivenessPhase:
    """The phase, on a cluster that has recovered from all its faults."""

    def __init__(self, cluster: SimCluster, new_client: ClientFactory) -> None:
        self._cluster = cluster
        self._new_client = new_client
        random = cluster.named_random("liveness")
        self.slow_broker = random.choice(cluster.broker_ids)
        self.delay_ms = random.choice(DELAYS_MS)

    @property
    def response_bound_ms(self) -> int:
        """A request waits for the turn that is under way, and then for its own. The rest is for the
        network, and for the controller's confirmation after a stall."""
        return 2 * self.delay_ms + 500

    def run(self) -> None:
        """Raises InvariantViolated when the cluster does not make progress."""
        cluster = self._cluster
        partitions = self._create_topic()
        cluster.run(SETTLE_MS)
        cluster.listeners.append(self._check_trace)
        cluster.set_write_delay(self.slow_broker, self.delay_ms * MS)
        producers = [self._new_client(f"steady/{tp}") for tp in partitions]
        for producer, tp in zip(producers, partitions, strict=True):
            producer.run_task(self._write_steadily(producer, tp))
        cluster.run(DELAYS_PER_PHASE * self.delay_ms)
        for producer in producers:
            producer.is_stopped = True
        cluster.run_until(
            lambda: not any(producer.running for producer in producers),
            STEP_BOUND_MS,
            "the steady producers have stopped",
        )
        cluster.listeners.remove(self._check_trace)
        cluster.set_write_delay(self.slow_broker, 0)

    def _create_topic(self) -> list[TopicPartition]:
        """Create a topic in which each broker leads one partition, and follows two others."""
        brokers = self._cluster.broker_ids
        assignments = [(brokers * 2)[first : first + 3] for first in range(len(brokers))]
        admin = self._new_client("steady/admin")
        admin.run_task(
            create_topic(
                admin,
                TOPIC,
                partitions=len(brokers),
                replication_factor=3,
                configs=TOPIC_SETTINGS,
                assignments=assignments,
            )
        )
        self._cluster.run_until(lambda: not admin.running, STEP_BOUND_MS, f"{TOPIC} is created")
        return [TopicPartition(TOPIC, index) for index in range(len(brokers))]

    def _write_steadily(self, producer: SimClient, tp: TopicPartition) -> Task:
        while not producer.is_stopped:
            leader = yield from producer.find_leader(tp)
            if leader < 0:
                return
            request = self._produce_request(tp)
            response = yield SimRequest(leader, request, 9, self.response_bound_ms)
            require(
                response is not None,
                "INV-25",
                "a leader with a slow disk responds",
                f"{tp}: no response from broker {leader} in {self.response_bound_ms} ms",
            )
            error = ErrorCode(response.responses[0].partition_responses[0].error_code)
            if error == ErrorCode.NOT_LEADER_OR_FOLLOWER:
                # The partition has gone back to its preferred leader.
                producer.forget_leader(tp)
            elif error:
                producer.unexpected_errors.append(f"{tp}: a steady write got {error.name}")
            yield Sleep(producer.random.randint(0, 2 * self.delay_ms // WRITES_PER_DELAY))

    def _produce_request(self, tp: TopicPartition) -> ProduceRequest:
        record = Record(b"steady", timestamp=WALL_START_MS + self._cluster.now_ms)
        data = PartitionProduceData(index=tp.partition, records=build_batch([record]))
        topic = TopicProduceData(name=tp.topic, partition_data=[data])
        return ProduceRequest(acks=1, timeout_ms=self.response_bound_ms, topic_data=[topic])

    def _check_trace(self, process: SimProcess, trace: Trace) -> None:
        is_blamed = isinstance(trace, IsrShrunk) and bool(
            set(trace.before) - {*trace.isr, self.slow_broker}
        )
        require(
            not is_blamed and not isinstance(trace, BrokerFenced),
            "INV-26",
            "a slow disk ends no session, and takes no other broker out of an ISR",
            lambda: f"the disk of broker {self.slow_broker} is slow: {trace}",
        )
