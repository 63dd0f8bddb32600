"""What the sweep needs of a cluster, whether it is simulated or has real processes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Literal, Protocol

from kcluster.wire.codec.message import Message

BROKERS = (1, 2, 3)
DAMAGED_BROKER = 1
BROKER_DIRECTORY = f"broker-{DAMAGED_BROKER}"
COORDINATOR_DIRECTORY = "coordinator"

SETTINGS = {
    "min.insync.replicas": "2",
    "auto.leader.rebalance.enable": "false",
    "log.index.interval.bytes": "150",
    "log.segment.delete.delay.ms": "0",
    "log.cleaner.backoff.ms": "50",
    "log.retention.check.interval.ms": "200",
    "transaction.max.timeout.ms": "86400000",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}
"""The settings of the brokers. Even a few small batches get entries in the indexes."""

Stop = Literal["clean", "kill"]
STOPS: tuple[Stop, ...] = ("clean", "kill")

Files = dict[str, bytes]
"""The content of each file of a stopped cluster, by a path such as `broker-1/orders-0/0.log`. A
real directory has an entry too, whose path ends with a slash, because it can be empty."""


class StartRefused(Exception):
    """The cluster has refused to start. The message is the error that its user gets."""


class SweptCluster(Protocol):
    """Three brokers and a coordinator, which are started again and again with other files."""

    def start(self, files: Files) -> None:
        """Start all processes with exactly these files. Raises StartRefused."""

    def stop(self, stop: Stop) -> Files:
        """End all processes that run, as `kcluster down` does or by a kill. Return the files."""

    def restart_broker(self, broker: int) -> None:
        """Stop a broker with a controlled shutdown, and start it again."""

    def ask(self, broker: int, request: Message, version: int) -> Any:
        """Send a request once, and return the response, or None if there is none."""

    def attempts(self) -> Iterator[object]:
        """Repeat the body of a `for` loop, with pauses, for as long as a client would wait."""

    def wall_ms(self) -> int:
        """Return the time for the timestamps of records."""
