"""Starts and cancels reassignments, sets their throttle, and reports their progress.

A running broker is chosen anew for each request, because brokers may be killed meanwhile.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any, TypeVar

import msgspec

from kcluster.core.metadata.image import BROKER_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kcluster.errors import ErrorCode, UsageError
from kcluster.model import TopicPartition
from kcluster.observe.composing import ask_broker_reports, compose, read_image
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.reassignment.plan import Move, throttled
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.supervisor_client.requests import any_broker
from kcluster.wire.messages import alter_partition_reassignments as apr
from kcluster.wire.messages import elect_leaders as el
from kcluster.wire.messages import incremental_alter_configs as ic
from kcluster.wire.messages import unregister_broker as ub

RATES = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
REPLICAS = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")

REQUEST_MS = 3_000
"""Timeout of a single request."""
RETRY_S = 30
"""How long failed requests are repeated, because brokers and the controller may be killed during a
reassignment."""
UNREGISTER_S = 5
"""How long to wait until the controller knows that a stopped broker has ended."""
POLL_S = 0.05
_SET, _DELETE = 0, 1

T = TypeVar("T")


class Refusal(msgspec.Struct, frozen=True):
    """The error for one partition whose reassignment was refused."""

    topic: str
    partition: int
    error: str
    message: str

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}: {self.message or self.error}"


class Progress(msgspec.Struct, frozen=True):
    """The progress of one partition that is being reassigned."""

    topic: str
    partition: int
    replicas: list[int]
    adding: list[int]
    removing: list[int]
    copied: int
    """Bytes that the new replicas have together."""
    size: int
    """Bytes that the new replicas will have together."""


class Reassigner:
    """Carries out reassignments in one cluster."""

    def __init__(self, control: ControlClient, servers: BusClient, cluster: str) -> None:
        self._control = control
        self._servers = servers
        self.cluster = cluster

    def _request(self, message: Any) -> Any:
        """Send a request to any broker, and repeat it when it fails.

        Only requests that may be carried out twice are allowed here.
        """

        def ask() -> Any:
            broker = any_broker(self._control.states(), self._servers, self.cluster)
            response = broker.request(message, timeout_ms=REQUEST_MS)
            if _has_timed_out(response):
                raise UsageError(
                    "the coordinator did not answer",
                    "it is unknown whether it has carried out the request",
                    f"kcluster status -c {self.cluster}",
                )
            return response

        return _retried(ask)

    def image(self) -> ClusterImage:
        """The current metadata of the cluster."""

        def ask() -> ClusterImage:
            image = read_image(self._servers, self._control.states())
            if image is None:
                raise UsageError(
                    "the cluster's metadata cannot be read",
                    "neither the coordinator nor a broker answers",
                    f"kcluster status -c {self.cluster}",
                )
            return image

        return _retried(ask)

    def snapshot(self) -> ClusterSnapshot:
        states = self._control.states()
        return compose(
            self._control.describe(), self.image(), ask_broker_reports(self._servers, states)
        )

    # --- reassignments --------------------------------------------------------------------

    def start(self, moves: Sequence[Move]) -> list[Refusal]:
        """Start these moves. Returns the errors of those that were refused."""
        return self._alter([(move.tp, move.target) for move in moves])

    def cancel(self, partitions: Iterable[TopicPartition]) -> list[Refusal]:
        """Cancel the reassignments of these partitions. Returns the errors of those that failed."""
        return self._alter([(tp, None) for tp in partitions])

    def _alter(self, wanted: Sequence[tuple[TopicPartition, list[int] | None]]) -> list[Refusal]:
        topics: dict[str, list[apr.ReassignablePartition]] = {}
        for tp, replicas in wanted:
            topics.setdefault(tp.topic, []).append(
                apr.ReassignablePartition(partition_index=tp.partition, replicas=replicas)
            )
        response = self._request(
            apr.AlterPartitionReassignmentsRequest(
                topics=[
                    apr.ReassignableTopic(name=name, partitions=partitions)
                    for name, partitions in topics.items()
                ]
            )
        )
        if response.error_code:
            error = ErrorCode(response.error_code)
            raise UsageError(
                "no partition was reassigned",
                response.error_message or error.name,
                f"kcluster status -c {self.cluster}",
            )
        return [
            Refusal(
                topic.name,
                part.partition_index,
                ErrorCode(part.error_code).name,
                part.error_message or "",
            )
            for topic in response.responses
            for part in topic.partitions
            if part.error_code
        ]

    def elect_preferred(self, partitions: Iterable[TopicPartition]) -> None:
        """Elect the first replica of each partition as its leader.

        Elections that fail are left to the controller, which repeats them regularly.
        """
        topics: dict[str, list[int]] = {}
        for tp in partitions:
            topics.setdefault(tp.topic, []).append(tp.partition)
        if topics:
            wanted = [
                el.TopicPartitions(topic=name, partitions=ids) for name, ids in topics.items()
            ]
            self._request(el.ElectLeadersRequest(topic_partitions=wanted))

    def unregister(self, broker: int) -> tuple[ErrorCode, str]:
        """Unregister a broker that has been stopped. Returns the error code and its message.

        The controller refuses with INVALID_REQUEST until it knows that the broker has ended, so the
        request is repeated for a while.
        """
        deadline = time.monotonic() + UNREGISTER_S
        while True:
            response = self._request(ub.UnregisterBrokerRequest(broker_id=broker))
            error = ErrorCode(response.error_code)
            if error != ErrorCode.INVALID_REQUEST or time.monotonic() > deadline:
                return error, response.error_message or ""
            time.sleep(POLL_S)

    # --- throttles ------------------------------------------------------------------------

    def throttle(self, moves: Sequence[Move], bytes_per_s: int) -> None:
        """Limit the traffic of these moves to and from each broker (KIP-73)."""
        topics = {
            name: dict(zip(REPLICAS, values, strict=True))
            for name, values in throttled(moves).items()
        }
        self._configure(topics, dict.fromkeys(RATES, str(bytes_per_s)))

    def unthrottle(self) -> bool:
        """Remove all throttles of reassignments. Returns whether any was set."""
        topics, rates = self._throttles()
        if topics or rates:
            self._configure(topics, rates)
        return bool(topics or rates)

    def is_throttled(self) -> bool:
        """Whether a throttle is set that `unthrottle` would remove."""
        return any(self._throttles())

    def _throttles(self) -> tuple[dict[str, dict[str, Any]], dict[str, Any]]:
        """The throttle configs that are set: those of each topic, and those of all brokers.

        Their values are None, so that `_configure` removes them.
        """
        image = self.image()
        topics = {
            name: {key: None for key in REPLICAS if key in image.overrides(TOPIC_RESOURCE, name)}
            for name in image.topics
        }
        rates = {key: None for key in RATES if key in image.overrides(BROKER_RESOURCE, "")}
        return {name: keys for name, keys in topics.items() if keys}, rates

    def _configure(self, topics: dict[str, dict[str, Any]], brokers: dict[str, Any]) -> None:
        """Set configs of topics, and configs that apply to all brokers. None removes a config."""
        wanted = [(TOPIC_RESOURCE, name, pairs) for name, pairs in topics.items()]
        if brokers:
            wanted.append((BROKER_RESOURCE, "", brokers))
        response = self._request(
            ic.IncrementalAlterConfigsRequest(
                resources=[
                    ic.AlterConfigsResource(
                        resource_type=resource,
                        resource_name=name,
                        configs=[
                            ic.AlterableConfig(
                                name=key,
                                config_operation=_DELETE if value is None else _SET,
                                value=value,
                            )
                            for key, value in pairs.items()
                        ],
                    )
                    for resource, name, pairs in wanted
                ]
            )
        )
        for result in response.responses:
            if result.error_code:
                raise UsageError(
                    f"the throttle of {result.resource_name or 'the brokers'} was not changed",
                    result.error_message or ErrorCode(result.error_code).name,
                    f"kcluster status -c {self.cluster}",
                )

    # --- progress -------------------------------------------------------------------------

    def progress(self) -> list[Progress]:
        """The progress of all partitions that are being reassigned."""
        return progress_of(self.snapshot())


def _has_timed_out(response: Any) -> bool:
    """Whether the broker got no answer from the coordinator, which may have been killed."""
    answers = [response, *getattr(response, "responses", [])]
    return any(getattr(each, "error_code", 0) == ErrorCode.REQUEST_TIMED_OUT for each in answers)


def _retried(ask: Callable[[], T]) -> T:
    """The result of `ask`, which is repeated for RETRY_S while it raises UsageError."""
    deadline = time.monotonic() + RETRY_S
    while True:
        try:
            return ask()
        except UsageError:
            if time.monotonic() > deadline:
                raise
        time.sleep(POLL_S)


def progress_of(found: ClusterSnapshot) -> list[Progress]:
    ongoing = []
    for partition in found.partitions:
        if not partition.is_reassigning:
            continue
        sizes = {replica.broker: replica.size or 0 for replica in partition.replicas}
        whole = max((sizes[id] for id in partition.isr), default=0)
        done = [
            whole if id in partition.isr else min(sizes.get(id, 0), whole)
            for id in partition.adding
        ]
        ongoing.append(
            Progress(
                partition.topic,
                partition.partition,
                [replica.broker for replica in partition.replicas],
                partition.adding,
                partition.removing,
                sum(done),
                whole * len(partition.adding),
            )
        )
    return ongoing
