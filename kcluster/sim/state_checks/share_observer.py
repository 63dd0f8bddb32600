"""Passes the requests and responses of share groups, and their committed states, to the checks.

It also checks SHR-10. A broker reacts to each *cause* at once, such as new records or the end of a
lock. So a fetch that gets records or an error only after its whole waiting time, and not directly
after a cause, was not woken. The share coordinator's response is a cause, unless the broker has
asked only because the waiting time of a fetch was over.
"""

from __future__ import annotations

import itertools
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from kcluster.basics.partitions import NO_LEADER, SHARE_STATE_TOPIC, TopicId, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.client_core.exchange import broker_of_connection
from kcluster.core.broker.inter_broker_client import RESPONSE_MS
from kcluster.core.broker.shares.state_topic import LONGEST_PAUSE_MS
from kcluster.core.turn import ConnectionClosed, Event, MessageReceived, ProcessStalled, Request
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.deletions import NEVER
from kcluster.guarantee_checks.observations import require
from kcluster.guarantee_checks.share_deliveries import (
    TIMER_MS,
    DeliveryChecker,
    MemberShareSessions,
)
from kcluster.guarantee_checks.share_states import RULES, ShareGroupSettings, SharePartitionChecker
from kcluster.sim.clients.sim_client import (
    SimClient,
    SimRequest,
    decode_response,
    request_id_of_response,
)
from kcluster.sim.process import RequestId, SimProcess
from kcluster.sim.state_checks.cluster_observer import ClusterObserver, summarize_batches
from kcluster.sim.state_checks.dead_letters import DeadLetterChecker
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.share_commands import ShareKey, decode_results
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.share_acknowledge import (
    AcknowledgeType,
    ShareAcknowledgeRequest,
    ShareAcknowledgeResponse,
)
from kcluster.wire.messages.share_fetch import PartitionData, ShareFetchRequest, ShareFetchResponse
from kcluster.wire.records import share_state_records as stored

FAILURE_MS: Final = LONGEST_PAUSE_MS + TIMER_MS
"""How long a broker may hold back the result of a failed command."""

STATE_PARTITIONS: Final = 2

_FENCES: Final[dict[int, str]] = {
    ErrorCode.FENCED_LEADER_EPOCH: "share leader fenced",
    ErrorCode.FENCED_STATE_EPOCH: "share state outdated",
    ErrorCode.INVALID_UPDATE_VERSION: "late share state refused",
}


@dataclass(slots=True, kw_only=True)
class _BrokerObservations:
    """What the share group checks have observed of one incarnation of a broker."""

    sessions: dict[str, MemberShareSessions] = field(default_factory=dict)
    """The share sessions, by member id."""
    causes: set[int] = field(default_factory=set)
    """The times at which a waiting fetch may have got something to return."""
    stamp: object = None
    paused_us: int = 0
    has_stood_still: bool = False
    commands: list[int] = field(default_factory=list)
    """The correlation ids of the present turn's requests to share coordinators."""
    uncaused: set[int] = field(default_factory=set)
    """The correlation ids of all requests that were sent only because a fetch had waited for its
    whole time."""
    failing_until_ms: dict[int | None, int] = field(default_factory=dict)
    """Until when each open request may end with a failure. The key None stands for any other
    request."""

    def has_reason_to_wake_fetch(self, now_ms: int) -> bool:
        """Whether something may have happened at this time that should wake a waiting fetch."""
        if self.has_stood_still or now_ms <= max(self.failing_until_ms.values(), default=-1):
            return True
        return not self.causes.isdisjoint(range(now_ms - TIMER_MS, now_ms + 1))


class _SentShareRequest(NamedTuple):
    request: ShareFetchRequest | ShareAcknowledgeRequest
    version: int
    process: SimProcess
    session: MemberShareSessions
    moment: int
    at_ms: int


class ObservedShareClient(SimClient):
    """A simulated client that reports its requests, and all responses that a broker sends to them,
    to `ShareGroupObserver`."""

    observer: ShareGroupObserver

    def send_request(
        self, sim_request: SimRequest, on_response: Callable[[Message | None], None]
    ) -> None:
        super().send_request(sim_request, on_response)
        if sim_request.broker in self._connections:
            self.observer.on_request_sent(
                sim_request, (self._connections[sim_request.broker], self._correlation)
            )

    def on_response_sent(self, connection: int, frame: bytes) -> None:
        self.observer.check_response(request_id_of_response(connection, frame), frame)


class ShareGroupObserver:
    def __init__(
        self,
        observer: ClusterObserver,
        group_settings: dict[str, ShareGroupSettings],
        topics: Sequence[str],
        reached: Counter[str],
    ) -> None:
        """Observe the share groups of a simulated cluster. `group_settings` has the settings of
        each group, and `reached` counts the rare states of `rare_states`."""
        self._observer = observer
        self._cluster = cluster = observer.cluster
        self._group_settings = group_settings
        self._topics = topics
        self.reached = reached
        self.moments = itertools.count(1)
        self.deleting: set[tuple[str, str | None]] = set()
        """The (group, topic) whose offsets somebody has asked to delete; None for all topics."""
        self._partitions: dict[ShareKey, DeliveryChecker] = {}
        self._brokers: defaultdict[int, _BrokerObservations] = defaultdict(_BrokerObservations)
        """The observations of each broker, by incarnation."""
        self._sent: dict[RequestId, _SentShareRequest] = {}
        self._connections: dict[int, _BrokerObservations] = {}
        """The broker of each connection that has had a request of a share session."""
        self._batches_read: Counter[int] = Counter()
        """How many committed batches were read so far, by partition of the state topic."""
        self._letters = DeadLetterChecker(observer, reached)
        cluster.watchers.append(self._on_turn_end)
        cluster.network.sent_hooks.append(self._on_message_sent)

    def delivery_checker(self, key: ShareKey) -> DeliveryChecker:
        if key not in self._partitions:
            log = self._observer.invariant_checker.partitions[key.topic_id, key.partition]
            state = SharePartitionChecker(
                key=key,
                group_settings=self._group_settings[key.group],
                log=log,
                _deletions=self._observer.deletions,
            )
            self._partitions[key] = DeliveryChecker(state)
        return self._partitions[key]

    def share_partition_state(self, group: str, tp: TopicPartition) -> SharePartitionChecker:
        """Return the expected share state of this group for a partition.

        If the topic was recreated, the newest topic of that name is meant."""
        key = ShareKey(group, TopicId(self._observer.topic_id(tp)), tp.partition)
        return self.delivery_checker(key).state

    def share_partition_states(self) -> list[SharePartitionChecker]:
        return [deliveries.state for deliveries in self._partitions.values()]

    def is_topic_deleted(self, state: SharePartitionChecker) -> bool:
        """Whether the controller has deleted the topic of a state."""
        return self._observer.is_deleted(state.key.topic_id)

    # --- turns ----------------------------------------------------------------------------

    def _on_turn_end(self, process: SimProcess, events: list[Event]) -> None:
        if process.id == COORDINATOR:
            return
        self._letters.check_new_dead_letters()
        self._read_state_topic()
        broker = self._brokers[process.incarnation]
        now_ms = self._cluster.now_ms
        stamp = self._broker_fingerprint(process)
        is_cause = stamp != broker.stamp
        broker.stamp = stamp
        may_fail = self._lacks_coordinator(process) or process.paused_us != broker.paused_us
        broker.paused_us = process.paused_us
        for event in events:
            if isinstance(event, Request | ConnectionClosed):
                is_cause |= event.connection in self._connections
            if isinstance(event, ConnectionClosed):
                for session in broker.sessions.values():
                    session.on_disconnect(event.connection, next(self.moments), now_ms)
            elif isinstance(event, ProcessStalled):
                # The broker postpones the ends of its locks, to a time that is not known here.
                broker.has_stood_still = True
                for session in broker.sessions.values():
                    for lock in session.locks:
                        lock.latest_ms = NEVER
            elif isinstance(event, MessageReceived) and isinstance(
                event.message, bus.ShareResponse
            ):
                is_cause |= event.message.correlation not in broker.uncaused
                errors = [result.error for result in decode_results(event.payload[0])]
                self.reached.update(_FENCES[error] for error in errors if error in _FENCES)
                until_ms = broker.failing_until_ms.pop(event.message.correlation, 0)
                may_fail |= any(errors) or now_ms + FAILURE_MS >= until_ms
        if may_fail:
            broker.failing_until_ms[None] = now_ms + FAILURE_MS
        if is_cause:
            broker.causes.add(now_ms)
        elif (
            broker.commands
            and not broker.has_reason_to_wake_fetch(now_ms)
            and self._has_fetch_timed_out(process)
        ):
            broker.uncaused.update(broker.commands)
        broker.failing_until_ms |= dict.fromkeys(broker.commands, now_ms + RESPONSE_MS + FAILURE_MS)
        broker.commands.clear()

    def _lacks_coordinator(self, process: SimProcess) -> bool:
        """Return whether some share coordinator is unknown to the broker, because it knows no
        leader for a partition of the share state topic."""
        core = process.broker
        return any(
            core.context.peers.current_leader(SHARE_STATE_TOPIC, index)[0] == NO_LEADER
            for index in range(STATE_PARTITIONS)
        )

    def _has_fetch_timed_out(self, process: SimProcess) -> bool:
        """Whether the waiting time of a fetch at this broker has just ended."""
        return any(
            0 <= self._cluster.now_ms - sent.at_ms - sent.request.max_wait_ms <= 1
            for sent in self._sent.values()
            if sent.process is process and isinstance(sent.request, ShareFetchRequest)
        )

    def _broker_fingerprint(self, process: SimProcess) -> object:
        """A value that changes when the broker's partitions or its view of the cluster change."""
        core = process.broker
        logs = [
            (tp, replica.leader, replica.log.high_watermark, replica.log.log_start_offset)
            for tp, replica in core.replicas.items()
            if tp.topic in self._topics and replica.leader is not None
        ]
        return logs, core.state.may_serve, core.image.next_offset

    def _on_message_sent(self, source: int, target: int, message: bus.Message) -> None:
        if isinstance(message, bus.ShareRequest):
            broker = self._brokers[self._cluster.processes[source].incarnation]
            broker.commands.append(message.correlation)

    def _read_state_topic(self) -> None:
        for index in range(STATE_PARTITIONS):
            tp = TopicPartition(SHARE_STATE_TOPIC, index)
            for batch in self._observer.committed_batches(tp)[self._batches_read[index] :]:
                self._batches_read[index] += 1
                require(bool(batch.records), "SHR-12", RULES["SHR-12"], f"{tp} is not compacted")
                for record in batch.records:
                    self._on_state_committed(record.key or b"", record.value)

    def _on_state_committed(self, encoded_key: bytes, value: bytes | None) -> None:
        share_key = stored.decode_key(encoded_key)
        assert share_key is not None
        key = ShareKey(share_key.group_id, share_key.topic_id, share_key.partition)
        state = self.delivery_checker(key).state
        if self.deleting & {(key.group, None), (key.group, state.log.tp.topic)}:
            state.may_be_deleted = True
        if value is None and self.is_topic_deleted(state):
            state.may_be_deleted = True
            self.reached["share state of a deleted topic"] += 1
        snapshot = None if value is None else stored.decode_value(value)
        self._cluster.log_line(f"committed {key.group} {state.log.tp}: {snapshot}")
        if not state.lives:
            partitions = self._observer.invariant_checker.partitions
            state.topic_size = sum(topic_id == key.topic_id for topic_id, _ in partitions)
            first = self.delivery_checker(key._replace(partition=0)).state
            state.is_added = 0 < first.topic_size <= key.partition and not first.resets
        lifetime = state.current_lifetime
        before = lifetime.snapshot if lifetime is not None else None
        state.check_snapshot(snapshot, next(self.moments))
        has_dead_letters = state.group_settings.has_dead_letters
        if (
            has_dead_letters
            and before
            and lifetime is not None
            and lifetime is state.current_lifetime
        ):
            self._letters.check_archived_records(state, lifetime, before)

    # --- requests and responses -----------------------------------------------------------

    def on_request_sent(self, sim_request: SimRequest, request_id: RequestId) -> None:
        request = sim_request.request
        connection = request_id[0]
        if not isinstance(request, ShareFetchRequest | ShareAcknowledgeRequest):
            return
        process = self._cluster.processes[broker_of_connection(sim_request.broker)]
        broker = self._connections.setdefault(connection, self._brokers[process.incarnation])
        member = request.member_id or ""
        now_ms = self._cluster.now_ms
        session = broker.sessions.setdefault(member, MemberShareSessions(member))
        moment = next(self.moments)
        self._sent[request_id] = _SentShareRequest(
            request=request,
            version=sim_request.version,
            process=process,
            session=session,
            moment=moment,
            at_ms=now_ms,
        )
        if request.share_session_epoch == 0:
            session.connections[connection] = NEVER
        elif request.share_session_epoch < 0:
            session.record_ended(moment, now_ms, is_certain=False)
        for key, offsets, kind in _acknowledgements(request):
            line = f"{member} to {process.id}: {kind.name} {key.partition} {offsets}"
            self._cluster.log_line(line)
            self.delivery_checker(key).on_acknowledge_request(session, offsets, kind)

    def check_response(self, request_id: RequestId, frame: bytes) -> None:
        """Check a response frame that a broker has just sent to a share consumer. `request_id`
        identifies the request by connection and correlation id."""
        sent = self._sent.pop(request_id, None)
        now_ms = self._cluster.now_ms
        broker = self._connections.get(request_id[0])
        if broker is None:
            return
        if sent is not None:
            response = decode_response(sent.request, sent.version, frame)
            assert isinstance(response, ShareFetchResponse | ShareAcknowledgeResponse)
            self._check_share_response(broker, request_id[0], sent, response)
        # The next response on this connection may have waited for this response.
        if any(connection == request_id[0] for connection, _ in self._sent):
            broker.causes.add(now_ms)

    def _check_share_response(
        self,
        broker: _BrokerObservations,
        connection: int,
        sent: _SentShareRequest,
        response: ShareFetchResponse | ShareAcknowledgeResponse,
    ) -> None:
        request = sent.request
        session = sent.session
        now_ms = self._cluster.now_ms
        if response.error_code:
            if response.error_code == ErrorCode.SHARE_SESSION_NOT_FOUND:
                session.check_loss_is_justified()
            return
        if request.share_session_epoch == 0:
            session.record_opened(connection, sent.moment, next(self.moments))
        elif request.share_session_epoch < 0:
            session.record_ended(
                next(self.moments), now_ms, is_certain=len(session.connections) == 1
            )
        group = request.group_id or ""
        errors = _acknowledge_errors(group, response)
        lock_ms = self._group_settings[group].lock_ms
        for key, offsets, kind in _acknowledgements(request):
            error = errors[key]
            self.reached["acknowledged too late"] += error == ErrorCode.INVALID_RECORD_STATE
            if not error:
                deliveries = self.delivery_checker(key)
                times_ms = (sent.at_ms, now_ms)
                deliveries.on_acknowledge_response(session, offsets, kind, sent.moment, times_ms)
                if kind == AcknowledgeType.RENEW:
                    self.reached["lock renewed"] += 1
                    broker.causes.add(now_ms + lock_ms)
        if not isinstance(request, ShareFetchRequest):
            return
        assert isinstance(response, ShareFetchResponse)
        for key, result in _fetch_results(group, response).items():
            if result.acquired_records:
                self._check_delivery(sent, key, result)
                broker.causes.add(now_ms + lock_ms)
            if (result.acquired_records or result.error_code) and request.max_wait_ms:
                self.delivery_checker(key).state.require(
                    now_ms - sent.at_ms < request.max_wait_ms
                    or broker.has_reason_to_wake_fetch(now_ms),
                    "SHR-10",
                    f"{session.member} has waited since {sent.at_ms} ms",
                )

    def _check_delivery(
        self, sent: _SentShareRequest, key: ShareKey, response: PartitionData
    ) -> None:
        deliveries = self.delivery_checker(key)
        process = sent.process
        log = deliveries.state.log
        epoch = process.broker.replicas[log.tp].leader_epoch
        counts = {
            offset: acquired.delivery_count
            for acquired in response.acquired_records
            for offset in range(acquired.first_offset, acquired.last_offset + 1)
        }
        self._cluster.log_line(f"{sent.session.member} from {process.id}: {log.tp} {counts}")
        for batch in summarize_batches(response.records, log.compacted is not None):
            self._observer.invariant_checker.check_fetch_response(
                log.tp, [batch], key.topic_id, None
            )
        moment = next(self.moments)
        now_ms = self._cluster.now_ms
        deliveries.check_delivery(
            session=sent.session,
            counts=counts,
            epoch=epoch,
            requested_at=sent.moment,
            moment=moment,
            now_ms=now_ms,
        )
        self.reached["delivery by a replaced leader"] += epoch < log.epoch
        limit = deliveries.state.group_settings.delivery_limit
        self.reached["last permitted delivery"] += max(counts.values()) == limit


def _fetch_results(group: str, response: ShareFetchResponse) -> dict[ShareKey, PartitionData]:
    return {
        ShareKey(group, topic.topic_id, partition.partition_index): partition
        for topic in response.responses
        for partition in topic.partitions
    }


def _acknowledge_errors(
    group: str, response: ShareFetchResponse | ShareAcknowledgeResponse
) -> dict[ShareKey, int]:
    """Return the error code of the acknowledgements for each partition in a response."""
    if isinstance(response, ShareFetchResponse):
        results = _fetch_results(group, response)
        return {key: result.acknowledge_error_code for key, result in results.items()}
    return {
        ShareKey(group, topic.topic_id, partition.partition_index): partition.error_code
        for topic in response.responses
        for partition in topic.partitions
    }


def _acknowledgements(
    request: ShareFetchRequest | ShareAcknowledgeRequest,
) -> Iterator[tuple[ShareKey, range, AcknowledgeType]]:
    for topic in request.topics:
        for partition in topic.partitions:
            key = ShareKey(request.group_id or "", topic.topic_id, partition.partition_index)
            for batch in partition.acknowledgement_batches:
                [kind] = batch.acknowledge_types
                yield key, range(batch.first_offset, batch.last_offset + 1), AcknowledgeType(kind)
