"""Steady writes to 12 partitions and a consumer group, and what these clients know of a cluster."""

from __future__ import annotations

import time
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from kcluster.basics.limits import LIMITS
from tests.support.advice.slow_disks.cases import Case
from tests.support.live.witness import Witness, Write
from tests.support.waiting import TIMEOUT_S

TOPIC = "busy"
NAMES = [f"{TOPIC}-{index}" for index in range(12)]
GROUP = "readers"


class Placement(NamedTuple):
    leader: str
    isr: set[str]


class Load(Witness):
    """A witness that waits for slow brokers, and whose consumer commits as a member of a group."""

    round_s = 0.2

    def __init__(self, bootstrap: str, case: Case) -> None:
        super().__init__(bootstrap, TOPIC, len(NAMES))
        self._settings = {
            "bootstrap.servers": bootstrap,
            "log_level": 0,
            "socket.timeout.ms": int(1000 * case.request_timeout_s),
            "topic.metadata.refresh.interval.ms": int(1000 * (1 + 2 * case.delay_s)),
            "reconnect.backoff.max.ms": 500,
        }
        self.committed_s = 0.0
        """When the group's last commit has succeeded."""

    def unserved_since(self, since_s: float) -> set[str]:
        """Return the partitions in which no record has been sent, acknowledged and received since
        then."""
        return {
            name
            for name in NAMES
            if not any(
                write.sent_s >= since_s and write.acknowledged_s and write.received_s
                for write in self._writes_to(name)
            )
        }

    def longest_wait_s(self, name: str, begin_s: float, end_s: float) -> float:
        """Return the longest wait of the writes to a partition that were under way in this time."""
        now_s = time.monotonic()
        waits_s = [
            (write.acknowledged_s or now_s) - write.sent_s
            for write in self._writes_to(name)
            if write.sent_s <= end_s and (write.acknowledged_s or now_s) >= begin_s
        ]
        return max(waits_s, default=0)

    def incomplete_before(self, end_s: float) -> list[int]:
        """Return the numbers of the earlier records that are not both acknowledged and received."""
        return [
            number
            for number, write in enumerate(list(self.writes))
            if write.sent_s < end_s and not (write.acknowledged_s and write.received_s)
        ]

    def _writes_to(self, name: str) -> list[Write]:
        return self.writes[NAMES.index(name) :: len(NAMES)]

    def _open_producer(self) -> Producer:
        """A Produce of librdkafka has one partition. With more of them under way than a broker
        reads at once, they would queue up without end instead of growing into larger batches."""
        return Producer(
            self._settings | {"acks": "all", "max.in.flight": LIMITS.requests_in_flight}
        )

    def _open_consumer(self) -> Consumer:
        config = {
            "group.id": GROUP,
            "auto.offset.reset": "earliest",
            "auto.commit.interval.ms": 500,
            "on_commit": self._note_commit,
            "coordinator.query.interval.ms": 1_000,
            # The member has to keep reading from other brokers while its coordinator is frozen.
            "session.timeout.ms": 180_000,
            "fetch.wait.max.ms": 200,
        }
        consumer = Consumer(self._settings | config)
        consumer.subscribe([TOPIC])
        return consumer

    def _note_commit(self, error: KafkaError | None, partitions: list[TopicPartition]) -> None:
        if error is None and not any(partition.error for partition in partitions):
            self.committed_s = time.monotonic()


def create_offsets_topic(bootstrap: str) -> None:
    """Send a request for the group, so that the cluster chooses its coordinator."""
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    admin.describe_consumer_groups([GROUP], request_timeout=TIMEOUT_S)[GROUP].result()


def read_placements(address: str, topic: str = TOPIC) -> dict[str, Placement]:
    """Return the leaders and ISRs that the broker at this address gives to clients.

    The client is new, because one that knows all brokers might send its request to the slow one."""
    admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
    partitions = admin.list_topics(topic, timeout=TIMEOUT_S).topics[topic].partitions
    assert partitions, f"the broker does not know {topic}"
    return {
        f"{topic}-{index}": Placement(str(partition.leader), set(map(str, partition.isrs)))
        for index, partition in partitions.items()
    }
