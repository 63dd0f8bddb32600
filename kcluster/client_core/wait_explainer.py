"""Explains why a client waits, in sentences for its user.

The driver calls `wait_reason` from time to time. Some facts serve only the explanation, such as a
topic's `min.insync.replicas`. The client requests them only during that call.
"""

from __future__ import annotations

from typing import Final

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.wording import broker_names, pluralize, state_phrase
from kcluster.client_core.exchange import BrokerExchange, PendingRequest
from kcluster.client_core.retry_waits import OngoingRetry, Subject
from kcluster.errors import ErrorCode
from kcluster.wire.apis import api_of
from kcluster.wire.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResponse,
)
from kcluster.wire.messages.join_group import JoinGroupRequest
from kcluster.wire.messages.produce import ProduceRequest
from kcluster.wire.messages.sync_group import SyncGroupRequest

EXPLAIN_AFTER_MS: Final = 2_000
"""A client explains why it waits after this time."""

CONTROLLER_DOWN_MS: Final = 1_000
"""A client explains its wait after this shorter time if it knows that the controller is down."""

TOPIC: Final = 2
DESCRIBE_CONFIGS_VERSION: Final = 4
MIN_ISR: Final = "min.insync.replicas"

TOO_FEW: Final = frozenset(
    {ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND}
)

BY_CONTROLLER: Final = frozenset(
    {
        "CreateTopics",
        "DeleteTopics",
        "CreatePartitions",
        "IncrementalAlterConfigs",
        "ElectLeaders",
        "AlterPartitionReassignments",
        "AlterClientQuotas",
        "AlterConfigs",
        "AlterUserScramCredentials",
        "CreateAcls",
        "DeleteAcls",
        "DescribeQuorum",
        "UnregisterBroker",
        "UpdateFeatures",
    }
)
"""The requests that a broker forwards to the controller (KIP-590)."""

WORDS: Final = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "{} does not exist",
    ErrorCode.LEADER_NOT_AVAILABLE: "{} has no leaders yet",
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS: "the broker is still loading the state of {}",
}
"""The explanation for each error code, when the client waits for something other than a
partition."""


class WaitExplainer:
    """Explains why a client is waiting, in sentences for the log."""

    def __init__(self, exchange: BrokerExchange) -> None:
        self._exchange = exchange
        self._min_isr: dict[str, int | None] = {}
        """`min.insync.replicas` by topic.

        None until the response arrives, 0 if the request fails."""

    def wait_reason(self, now_ms: int) -> str | None:
        """Return why this client has been waiting for longer than EXPLAIN_AFTER_MS, or None if it
        has not. A controller that is down is named in each reason, because new topics, leaders and
        producer ids all need it."""
        reason = self._reason_after(CONTROLLER_DOWN_MS, now_ms)
        if reason is not None and (state := self._exchange.controller_state()):
            return f"{reason}; the coordinator {state_phrase(state)}"
        return self._reason_after(EXPLAIN_AFTER_MS, now_ms)

    def _reason_after(self, wait_ms: int, now_ms: int) -> str | None:
        waiting = self._exchange.waits.first_long_wait(wait_ms, now_ms)
        if waiting is not None:
            return self._explain_wait(*waiting, now_ms)
        for pending in self._exchange.in_flight_requests():
            if now_ms - pending.asked_ms >= wait_ms + _fetch_max_wait_ms(pending):
                return self._explain_missing_response(pending)
        return None

    # --- in words

    def _explain_wait(self, subject: Subject, retry: OngoingRetry, now_ms: int) -> str | None:
        if retry.why:
            return retry.why
        if isinstance(subject, TopicPartition):
            return self._explain_partition_wait(subject, retry, now_ms)
        if retry.code:
            return WORDS.get(retry.code, "{} is not available: " + retry.code.name).format(subject)
        return f"no broker can be reached: {self._exchange.why_unreachable() or 'none responds'}"

    def _explain_partition_wait(
        self, tp: TopicPartition, retry: OngoingRetry, now_ms: int
    ) -> str | None:
        exchange = self._exchange
        leader = exchange.leader(tp)
        lost = exchange.lost_because
        partition_metadata = exchange.topics[tp.topic].described.get(tp.partition)
        if retry.code in TOO_FEW:
            # Request the current ISR and the setting. Until they are known, return no reason.
            exchange.refresh_metadata(now_ms)
            min_isr = self._look_up_min_isr(tp.topic, now_ms)
            if min_isr is None or partition_metadata is None:
                return None
            isr = partition_metadata.isr_nodes
            return (
                f"{tp} has {pluralize(len(isr), 'replica')} in sync ({broker_names(isr)}), and"
                f" {MIN_ISR} is {min_isr or 'higher'}"
            )
        if leader == NO_LEADER:
            if partition_metadata is None:
                return f"{tp} does not exist"
            down = partition_metadata.offline_replicas
            replicas = partition_metadata.replica_nodes
            if not down:
                return f"{tp} has no leader: an election is due, or no replica can lead"
            verb = "is" if len(down) == 1 else "are"
            suffix = (
                "" if len(down) == len(replicas) else ", and the other replicas may lack records"
            )
            return f"{tp} has no leader: {broker_names(down)} {verb} down{suffix}"
        if leader in lost:
            return f"broker {leader}, the leader of {tp}, cannot be reached: {lost[leader]}"
        if retry.code is ErrorCode.LEADER_NOT_AVAILABLE:
            return None  # A leader has been elected since.
        if retry.code:
            return f"{tp}: broker {leader} responds with {retry.code.name}"
        return f"broker {leader}, the leader of {tp}, does not respond"

    def _explain_missing_response(self, pending: PendingRequest) -> str:
        request = pending.request
        if isinstance(request, JoinGroupRequest | SyncGroupRequest):
            return f"group {request.group_id} waits for its other members: it is rebalancing"
        name = api_of(request).name
        broker = self._exchange.broker_label(pending.broker_id)
        state = self._exchange.state_of(pending.broker_id)
        state = f": it is {state}" if state else ""
        if isinstance(request, ProduceRequest) and not state:
            return (
                f"{broker} has not acknowledged the records that were sent to it: the broker or one"
                " of the in-sync replicas does not respond"
            )
        if name in BY_CONTROLLER and not state and not self._exchange.controller_state():
            # The client does not know which kind of cluster it uses.
            state = ": it waits for the controller (in kcluster, the coordinator)"
        return f"{broker} has not responded to {name}{state}"

    # --- requests for the explanation alone

    def _look_up_min_isr(self, topic: str, now_ms: int) -> int | None:
        if topic not in self._min_isr:
            self._min_isr[topic] = None

            def store_min_isr(response: DescribeConfigsResponse | None, now_ms: int) -> None:
                configs = [] if response is None else response.results[0].configs
                values = [config.value for config in configs if config.name == MIN_ISR]
                self._min_isr[topic] = int(values[0]) if values and values[0] else 0

            resource = DescribeConfigsResource(
                resource_type=TOPIC, resource_name=topic, configuration_keys=[MIN_ISR]
            )
            request = DescribeConfigsRequest(resources=[resource])
            broker = self._exchange.any_broker()
            version = DESCRIBE_CONFIGS_VERSION
            self._exchange.send_request(
                broker, request, version, store_min_isr, now_ms=now_ms, timeout_ms=EXPLAIN_AFTER_MS
            )
        return self._min_isr[topic]


def _fetch_max_wait_ms(pending: PendingRequest) -> int:
    """Return how long the broker may hold this request on purpose. Only Fetch and ShareFetch allow
    that."""
    return getattr(pending.request, "max_wait_ms", 0)
