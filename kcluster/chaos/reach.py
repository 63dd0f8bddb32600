"""Connections to a cluster whose brokers may fail, by its name or by an address.

    Reach.open() -> Transport     a new connection, one for each writer or reader thread
    Asker.ask(broker, request)    sends one request, and returns the answer or None

`Asker` uses the same driver as producers and consumers. So it works over ZeroMQ and TCP, and learns
the addresses of the brokers from Metadata responses.
"""

from __future__ import annotations

import time
from typing import Any, Final

from kcluster.client.connect import Target
from kcluster.client.driver import Driver, Transport
from kcluster.client_core.exchange import CLUSTER, METADATA_VERSION, Exchange
from kcluster.errors import NotRunning
from kcluster.wire.message import Message
from kcluster.wire.messages.metadata import (
    MetadataRequest,
    MetadataRequestTopic,
    MetadataResponse,
)

ASK_MS: Final = 5_000
AGAIN_S: Final = 0.05

TOPIC: Final = "the topic"


class Reach:
    """Where a cluster is. With `bootstrap`, it is any Kafka cluster at this address; without, it is
    the kcluster cluster `cluster` of this machine."""

    def __init__(
        self, cluster: str, bootstrap: str | None = None, target: Target | None = None
    ) -> None:
        """`target` says how to connect, if a client there needs more than the name or address."""
        self.cluster = cluster
        self.bootstrap = bootstrap
        self._target = target or (
            Target(cluster=cluster) if bootstrap is None else Target(bootstrap)
        )

    @property
    def is_local(self) -> bool:
        """Whether the files of its brokers can be read."""
        return self.bootstrap is None

    def open(self) -> Transport:
        """A new connection. UsageError if the cluster does not exist, or none of its brokers
        runs."""
        return self._target.reach()


class Asker:
    """Sends single requests, one after the other."""

    def __init__(self, reach: Reach) -> None:
        self.reach = reach
        self._transport = reach.open()
        self.exchange = Exchange(self._transport.brokers())
        self._driver = Driver(self, self._transport)

    def __enter__(self) -> Asker:
        return self

    def __exit__(self, *_: object) -> None:
        self._transport.close()

    # --- called by the driver

    def tick(self, now_ms: int) -> None:
        self.exchange.tick(now_ms)

    def next_deadline(self) -> int | None:
        return self.exchange.next_deadline()

    # --- for the caller

    def ask(
        self,
        broker_id: int,
        request: Message,
        version: int,
        response: type[Message],
        timeout_ms: int = ASK_MS,
    ) -> Any:
        """The response; None if the broker does not answer in time."""
        answers: list[Any] = []
        self.exchange.ask(
            broker_id,
            request,
            version,
            response,
            lambda answer, _: answers.append(answer),
            now_ms=self._driver.now_ms(),
            timeout_ms=timeout_ms,
        )
        while not answers:
            self._driver.step()
        return answers[0]

    def ask_any(
        self, request: Message, version: int, response: type[Message], timeout_s: float = 15.0
    ) -> Any:
        """The response of the first broker that answers. UsageError if none does in time."""
        deadline = time.monotonic() + timeout_s
        while time.monotonic() < deadline:
            answer = self.ask(self.exchange.any_broker(), request, version, response)
            if answer is not None:
                return answer
            self.exchange.waits.note(CLUSTER, self._driver.now_ms())
            self.exchange.try_another()
            time.sleep(AGAIN_S)
        raise NotRunning(
            f"no broker answered in {timeout_s:g} s",
            "they are down or overloaded",
            "kcluster status",
        )

    def waits_for(self, why: str) -> None:
        """Set the reason that the next `ask` logs if the command has waited for long."""
        self.exchange.waits.note(TOPIC, self._driver.now_ms(), why=why)

    def metadata(self, topic: str, timeout_s: float = 15.0) -> MetadataResponse:
        """Metadata of one topic. The request does not create the topic."""
        answer: MetadataResponse = self.ask_any(
            MetadataRequest(
                topics=[MetadataRequestTopic(name=topic)], allow_auto_topic_creation=False
            ),
            METADATA_VERSION,
            MetadataResponse,
            timeout_s,
        )
        if answer.brokers:
            self.exchange.brokers = [broker.node_id for broker in answer.brokers]
        return answer
