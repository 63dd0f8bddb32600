"""Tracks the requests of a client, and caches the metadata of the cluster. Producer, consumer and
admin client all use it.

    exchange --outgoing--> driver: sends and receives --response | lost connection--> exchange

The leader of a partition comes from Metadata, or from the error response of a broker that is no
longer the leader (KIP-951). The source with the higher leader epoch counts. When a leader hangs,
its connections stay open. So Metadata is also requested while a leader does not respond, and the
request counts as lost as soon as other brokers lead.

Metadata is requested after errors, and otherwise every `Timeouts.metadata_ms`, so that the client
learns of new partitions. When a broker does not respond, the client also asks its bootstrap
brokers, because all brokers may have moved to other addresses (KIP-899).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from kcluster import __version__
from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.client_core.pending_requests import (
    OutgoingRequest,
    PendingRequest,
    PendingRequests,
    Timeouts,
    broker_of_connection,
    second_connection_id,
)
from kcluster.client_core.topic_view import PartitionLeader, TopicView
from kcluster.errors import RETRIABLE, ApiError, ErrorCode
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.api_versions import ApiVersionsRequest
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse

__all__ = [
    "BrokerExchange",
    "OutgoingRequest",
    "PendingRequest",
    "Timeouts",
    "broker_of_connection",
    "second_connection_id",
]

API_VERSIONS_VERSION: Final = 3
METADATA_VERSION: Final = 12

NOT_THE_LEADER: Final = frozenset(
    {
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.INCONSISTENT_TOPIC_ID,
        ErrorCode.LISTENER_NOT_FOUND,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.REPLICA_NOT_AVAILABLE,
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.NETWORK_EXCEPTION,
    }
)
"""Errors after which a request is repeated at the partition's new leader, once that leader is
known."""

ASK_AGAIN: Final = RETRIABLE
"""Errors after which a request about a partition is repeated. Its topic may be so new that the
broker does not know it yet, so Metadata decides whether it is missing."""

TRANSIENT: Final = RETRIABLE - {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID}
"""Errors after which any other request is repeated. A missing topic is reported at once."""


CLUSTER: Final = "the cluster"
"""The key under which `OngoingRetries` records that a client waits for its first Metadata
response."""


def api_versions_request() -> ApiVersionsRequest:
    return ApiVersionsRequest(client_software_name="kcluster", client_software_version=__version__)


def metadata_request(names: Iterable[str] | None, *, may_create: bool = False) -> MetadataRequest:
    """Build a Metadata request for these topics, or for all (None)."""
    topics = None if names is None else [MetadataRequestTopic(name=name) for name in names]
    return MetadataRequest(topics=topics, allow_auto_topic_creation=may_create)


class BrokerExchange(PendingRequests):
    def __init__(
        self, brokers: list[int], timeouts: Timeouts | None = None, *, creates_topics: bool = False
    ) -> None:
        """Create the request tracker and metadata cache of a client. `brokers` has the ids of the
        brokers that are asked for Metadata first, in this order.

        `creates_topics` lets brokers create a topic that does not exist."""
        super().__init__(timeouts)
        self.brokers = list(brokers)
        self._first_brokers = tuple(brokers)
        self.topics: dict[str, TopicView] = {}
        self.on_metadata: Callable[[int], None] = lambda now_ms: None
        """Called with now_ms after every Metadata response."""
        self.on_created: Callable[[str], None] | None = None
        """Called with the name of each topic that was missing at first and exists now. If this is
        set, a topic is created only after a response has said that it is missing, which takes a
        second request. Otherwise our brokers would respond as if it had existed before."""
        self._creates_topics = creates_topics
        self._turn = 0
        self._refreshing = False
        self._refresh_at_ms: int | None = None
        self._refresh_turn = 0
        """The broker that got the last Metadata request, as an index into the list of known
        brokers."""
        self._has_no_response = False
        """Whether the last Metadata request had no response."""
        self._incomplete_since_ms: int | None = None
        """Since when the metadata has lacked a topic, a leader or any response, counted from the
        newest such gap. None if it is complete."""
        self.descriptions = 0
        """The number of Metadata responses so far."""
        self.cluster_id = ""

    def on_connection_lost(self, broker_id: int, now_ms: int, why: str = "") -> None:
        super().on_connection_lost(broker_id, now_ms, why)
        if self.topics or self._needs_rebootstrap:
            self.refresh_metadata_soon(now_ms)

    def tick(self, now_ms: int) -> None:
        if self._refresh_at_ms is not None and now_ms >= self._refresh_at_ms:
            self._request_metadata(now_ms)
        super().tick(now_ms)

    def next_deadline(self) -> int | None:
        deadline_ms = super().next_deadline()
        refresh_ms = self._refresh_at_ms
        if deadline_ms is None or refresh_ms is None:
            return refresh_ms if deadline_ms is None else deadline_ms
        return min(deadline_ms, refresh_ms)

    # --- requests to any broker, or to a leader

    def send_to_any(
        self,
        request: Message,
        version: int,
        done: Callable[[Any, int], None],
        *,
        now_ms: int,
        timeout_ms: int | None = None,
        brokers: Iterable[int] | None = None,
    ) -> None:
        """Send a request that any broker can handle. It must be harmless if several brokers carry
        it out, unless `brokers` has only one.

        A broker that hangs keeps its connections, so only the timeout would end its silence. That
        is why the next broker is asked, too, when there is no response after
        `Timeouts.another_ms`. The first response counts.

        `done(response or None, now_ms)` is called once. When the first broker cannot be reached, it
        is called with None at once, so that the sender can pause before it tries again. `brokers`:
        the ids of brokers or connections, in the order in which they are asked; None for
        `all_brokers`."""
        left = list(self.all_brokers() if brokers is None else brokers)
        queried_brokers: list[int] = []
        until_ms = now_ms + (self.timeouts.request_ms if timeout_ms is None else timeout_ms)
        in_flight: dict[int, int] = {}
        """Correlation ids of the requests that may still get a response, by broker."""

        def send_to_next_broker(now_ms: int) -> None:
            broker = left.pop(0)
            queried_brokers.append(broker)

            def on_response_overdue(now_ms: int) -> None:
                if left and broker == queried_brokers[-1]:
                    send_to_next_broker(now_ms)

            def accept_first_response(result: Any, now_ms: int) -> None:
                if in_flight.pop(broker, None) is None:
                    return  # Another broker has responded.
                if result is not None:
                    for correlation in in_flight.values():
                        self._pending.pop(correlation, None)
                    in_flight.clear()
                    if broker != queried_brokers[0]:
                        self.prefer_broker(broker)
                elif in_flight:
                    if left and now_ms < until_ms:
                        send_to_next_broker(now_ms)
                    return
                done(result, now_ms)

            in_flight[broker] = self.send_request(
                broker,
                request,
                version,
                accept_first_response,
                now_ms=now_ms,
                timeout_ms=until_ms - now_ms,
                on_late=on_response_overdue if left else None,
            )

        send_to_next_broker(now_ms)

    def send_to_leader(
        self,
        broker_id: int,
        partitions: Sequence[TopicPartition],
        request: Message,
        version: int,
        done: Callable[[Any, int], None],
        *,
        now_ms: int,
        timeout_ms: int | None = None,
        wait_ms: int = 0,
    ) -> None:
        """Send a request to the leader of these partitions. `wait_ms`: how long the leader may wait
        on purpose before it responds."""
        self.send_request(
            broker_id,
            request,
            version,
            done,
            now_ms=now_ms,
            timeout_ms=timeout_ms,
            on_late=self.refresh_metadata,
            late_ms=wait_ms,
            partitions=partitions,
        )

    def any_broker(self) -> int:
        """Return the broker for requests that any broker can handle. It stays the same until it
        fails."""
        return self.brokers[self._turn % len(self.brokers)]

    def all_brokers(self) -> list[int]:
        """All known brokers: first `any_broker`, then the others in turn."""
        turn = self._turn % len(self.brokers)
        return self.brokers[turn:] + self.brokers[:turn]

    def learn_brokers(self, response: MetadataResponse) -> None:
        """Replace the known brokers by those in the response. `any_broker` stays the same."""
        if response.brokers:
            responsive = self.any_broker()
            self.brokers = [broker.node_id for broker in response.brokers]
            self.prefer_broker(responsive)

    def try_another_broker(self) -> None:
        """Have `any_broker` return the next broker, because the current broker did not respond."""
        self._turn += 1

    def avoid_broker(self, broker_id: int) -> None:
        """Make `any_broker` avoid this broker, because it did not respond."""
        if self.any_broker() == broker_of_connection(broker_id):
            self._turn += 1

    def prefer_broker(self, broker_id: int) -> None:
        """Have `any_broker` return this broker, because it responds."""
        broker_id = broker_of_connection(broker_id)
        if broker_id in self.brokers:
            self._turn = self.brokers.index(broker_id)

    # --- leaders

    def track_topic(self, topic: str, now_ms: int) -> TopicView:
        """Include this topic in all Metadata requests from now on."""
        view = self.topics.get(topic)
        if view is None:
            view = self.topics[topic] = TopicView()
            self.refresh_metadata(now_ms)
        return view

    def untrack_topic(self, topic: str) -> None:
        """Leave this topic out of Metadata requests from now on."""
        self.topics.pop(topic, None)

    def is_topic_missing(self, view: TopicView, now_ms: int) -> bool:
        """Whether Metadata has reported this topic as missing for at least `Timeouts.topic_ms`."""
        since_ms = view.missing_since_ms
        return since_ms is not None and now_ms - since_ms >= self.timeouts.topic_ms

    def is_topic_unusable(self, view: TopicView, now_ms: int) -> bool:
        """Whether this topic has an error that is not retriable, or has been missing for long."""
        is_refused = bool(view.error and view.error not in ASK_AGAIN)
        return is_refused or self.is_topic_missing(view, now_ms)

    def missing_topic_errors(
        self, topics: list[str], reported: set[str], now_ms: int
    ) -> list[ApiError]:
        """Return an error for each of these topics that cannot be read and is not in `reported`.

        This adds those topics to `reported`, and removes the topics that exist from `reported`."""
        errors = []
        for topic in topics:
            view = self.topics.get(topic)
            if view is None:
                continue
            if not view.error:
                reported.discard(topic)
            elif topic not in reported and self.is_topic_unusable(view, now_ms):
                reported.add(topic)
                errors.append(view.missing_topic_error(topic))
        return errors

    def leader(self, tp: TopicPartition) -> int:
        view = self.topics.get(tp.topic)
        leader = view.leaders.get(tp.partition) if view is not None else None
        return leader.broker_id if leader is not None else NO_LEADER

    def leader_epoch(self, tp: TopicPartition) -> int:
        return self.topics[tp.topic].leaders[tp.partition].leader_epoch

    def refresh_metadata(self, now_ms: int) -> None:
        """Request Metadata about the topics, unless a request is in flight."""
        if self.topics:
            self._request_metadata(now_ms)

    def _request_metadata(self, now_ms: int) -> None:
        """Send a Metadata request. Without topics, the response still has the addresses of the
        brokers."""
        if self._refreshing:
            return
        self._refreshing = True
        self._refresh_at_ms = None
        # A regular refresh must not create a topic again that was deleted on purpose.
        if not self._creates_topics:
            may_create = False
        elif self.on_created:
            may_create = any(view.missing_since_ms is not None for view in self.topics.values())
        else:
            may_create = any(view.error for view in self.topics.values())
        request = metadata_request(sorted(self.topics), may_create=may_create)
        done = self._handle_metadata_response
        brokers = self._brokers_to_ask_for_metadata()
        self.send_to_any(request, METADATA_VERSION, done, now_ms=now_ms, brokers=brokers)

    def _brokers_to_ask_for_metadata(self) -> list[int]:
        """Return the brokers for the next Metadata request, in order. After a failure, the first
        place rotates through all brokers, including the bootstrap brokers."""
        if not self._has_no_response:
            self._refresh_turn = self._turn % len(self.brokers)
            return self.all_brokers()
        broker_ids = list(dict.fromkeys((*self.brokers, *self._first_brokers)))
        self._refresh_turn = (self._refresh_turn + 1) % len(broker_ids)
        return broker_ids[self._refresh_turn :] + broker_ids[: self._refresh_turn]

    @property
    def _needs_rebootstrap(self) -> bool:
        """Whether all brokers of the last Metadata response are unreachable, while there are other
        bootstrap brokers to try."""
        has_others = not set(self._first_brokers) <= set(self.brokers)
        return has_others and self.has_lost_all_brokers

    @property
    def has_lost_all_brokers(self) -> bool:
        """Whether the connection to each known broker has failed since its last response."""
        return all(id in self.lost_because for id in self.brokers)

    def refresh_metadata_soon(self, now_ms: int, pause_ms: int = 0) -> None:
        """Request Metadata after a pause of at least `pause_ms`. The pause grows while Metadata
        remains incomplete."""
        since_ms = now_ms if self._incomplete_since_ms is None else self._incomplete_since_ms
        self._schedule_refresh(now_ms + max(pause_ms, self.timeouts.pause_ms(now_ms - since_ms)))

    def _schedule_refresh(self, at_ms: int) -> None:
        if not self._refreshing and (self._refresh_at_ms is None or at_ms < self._refresh_at_ms):
            self._refresh_at_ms = at_ms

    def learn_leader(self, tp: TopicPartition, leader: int, leader_epoch: int) -> bool:
        """Record the leader that an error response has named for a partition.

        Return True if it is newer than the known leader."""
        view = self.topics.get(tp.topic)
        known_leader = view.leaders.get(tp.partition) if view is not None else None
        if known_leader is None or leader == NO_LEADER or leader_epoch <= known_leader.leader_epoch:
            return False
        known_leader.broker_id = leader
        known_leader.leader_epoch = leader_epoch
        known_leader.lost_ms = None
        return True

    def _handle_metadata_response(self, response: MetadataResponse | None, now_ms: int) -> None:
        self._refreshing = False
        if response is None:
            self._has_no_response = True
            self._incomplete_since_ms = now_ms - self.waits.record_failure(CLUSTER, now_ms)
            self.try_another_broker()
            self.refresh_metadata_soon(now_ms)
            return
        self.waits.end(CLUSTER)
        self._has_no_response = False
        self.descriptions += 1
        self.cluster_id = response.cluster_id or ""
        self.learn_brokers(response)
        faults_ms: list[int] = []
        for topic in response.topics:
            view = self.topics.get(topic.name or "")
            if view is None:
                continue
            view.error = ErrorCode(topic.error_code)
            if view.partitions_at_first is None:
                if view.error == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    view.partitions_at_first = 0
                elif not view.error:
                    view.partitions_at_first = len(topic.partitions)
            if view.error:
                if view.missing_since_ms is None:
                    view.missing_since_ms = now_ms
                faults_ms.append(view.missing_since_ms)
                continue
            if self.on_created and view.partitions_at_first == 0 and not view.leaders:
                self.on_created(topic.name or "")
            view.missing_since_ms = None
            if view.topic_id != topic.topic_id:
                # The topic was deleted and created again, so its leader epochs begin again at 0.
                view.topic_id = topic.topic_id
                view.leaders.clear()
                view.described.clear()
            for partition in topic.partitions:
                view.described[partition.partition_index] = partition
                known_leader = view.leaders.setdefault(partition.partition_index, PartitionLeader())
                # This broker may not know the latest leader yet; keep the newer leader.
                if partition.leader_epoch >= known_leader.leader_epoch:
                    known_leader.broker_id = partition.leader_id
                    known_leader.leader_epoch = partition.leader_epoch
                if known_leader.broker_id != NO_LEADER:
                    known_leader.lost_ms = None
                    continue
                if known_leader.lost_ms is None:
                    known_leader.lost_ms = now_ms
                faults_ms.append(known_leader.lost_ms)
        self._fail_requests_to_old_leaders(now_ms)
        self._incomplete_since_ms = max(faults_ms, default=None)
        if self.topics.keys() - {topic.name for topic in response.topics}:
            # Topics were added by `track_topic` after this request was sent.
            self.refresh_metadata(now_ms)
        elif faults_ms:
            self.refresh_metadata_soon(now_ms)
        if self.topics:
            self._schedule_refresh(now_ms + self.timeouts.metadata_ms)
        self.on_metadata(now_ms)

    def _fail_requests_to_old_leaders(self, now_ms: int) -> None:
        """End the requests to leaders that have not responded, and have been replaced."""
        for correlation, pending in list(self._pending.items()):
            if (
                pending.partitions
                and now_ms - pending.asked_ms >= self.timeouts.another_ms
                and broker_of_connection(pending.broker_id)
                not in {self.leader(tp) for tp in pending.partitions}
                and correlation in self._pending
            ):
                del self._pending[correlation]
                self._silent.add(pending.broker_id)
                pending.done(None, now_ms)
