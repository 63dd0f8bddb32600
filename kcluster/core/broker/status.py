"""Responds to status requests: the broker's replicas, traffic counters, connections and metadata.

A process on the bus can request them once, or watch them and receive every change.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from copy import copy
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.core.broker import client_usage
from kcluster.core.broker.apis.fetch import DelayedFetch
from kcluster.core.metadata import records
from kcluster.core.replication.follower_progress import NEVER, FollowerProgress
from kcluster.core.replication.replica import Replica
from kcluster.core.state_watchers import Watchers, WatchersDue
from kcluster.core.turn import EventHandlers, MessageHandlers, MessageReceived, Turn
from kcluster.wire.bus import monitoring

if TYPE_CHECKING:
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.broker.replicas import LocalReplicas
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.broker.transaction_status import TransactionReporter
    from kcluster.core.replication.follower import IncomingStreams
    from kcluster.core.replication.push_sessions import OutgoingStreams
    from kcluster.core.replication.throttle import Throttles

CONNECTIONS_MAX: Final = 1_000
"""How many connections a response describes."""

OPEN_MS: Final = 1_000
"""Transactions are described when they have been open for longer than this."""

TRANSACTIONS_MAX: Final = 100
"""How many open transactions a response describes: those that have been open the longest."""

MS_PER_REPLICA: Final = 1
REPLICAS_MS_MAX: Final = 2_000
"""Watchers are sent changed replicas at an interval of MS_PER_REPLICA for each replica, but never
longer than this. So a broker with a thousand replicas spends less than 1 % of its time on
watchers."""


class StatusReporter(msgspec.Struct, eq=False, kw_only=True):
    _state: BrokerState
    _context: BrokerContext
    _replica_set: LocalReplicas
    _outgoing: OutgoingStreams
    _incoming: IncomingStreams
    _transaction_reporter: TransactionReporter
    meter: Callable[[], tuple[list[monitoring.RequestTimes], int]] = lambda: ([], 0)
    """Returns the request times and the number of open connections. The process sets this,
    because a state machine cannot measure them."""
    shortages: Callable[[], list[monitoring.ResourceShortage]] = list
    """Returns the resources that are used up. The process sets this, too."""
    _watchers: Watchers = msgspec.field(default_factory=Watchers)
    _sent: dict[TopicPartition, tuple[object, ...]] = {}
    """The state of each replica as it was last sent to the watchers."""
    _replicas_due_ms: int = 0
    _sent_counters: monitoring.BrokerCounters | None = None
    _sent_transactions: list[monitoring.CoordinatedTransaction] = []
    _sent_transaction_report: monitoring.TransactionReport | None = None
    _sent_awaits_confirmation: bool = False

    @property
    def events(self) -> EventHandlers:
        return {WatchersDue: self.update_watchers}

    @property
    def messages(self) -> MessageHandlers:
        return {
            monitoring.DescribeReplicas: self.describe_replicas,
            monitoring.DescribeConnections: self.describe_connections,
            monitoring.DescribeRequests: self.describe_requests,
            monitoring.ReadRequestLog: self.read_request_log,
            monitoring.DescribeReaders: self.describe_readers,
            monitoring.DescribeLags: self.describe_lags,
            monitoring.DescribeImage: self.describe_image,
            monitoring.Watch: self.add_watcher,
        }

    def describe_replicas(
        self, message: monitoring.DescribeReplicas, received: MessageReceived, turn: Turn
    ) -> None:
        status = self._full_status(message.request, 0, turn)
        if message.followers_of is not None:
            replica = self._state.replicas.get(TopicPartition(*message.followers_of))
            if replica is not None and replica.leader is not None:
                followers = replica.leader.followers.values()
                described = [_describe_follower(follower, turn.now_ms) for follower in followers]
                status = msgspec.structs.replace(status, followers=described)
        turn.send(received.source, status)

    def describe_connections(
        self, message: monitoring.DescribeConnections, received: MessageReceived, turn: Turn
    ) -> None:
        connections = self._context.connections.by_number.values()
        over_tcp = [connection for connection in connections if connection.is_tcp]
        described = list(map(client_usage.describe_connection, over_tcp[-CONNECTIONS_MAX:]))
        closed = list(self._context.connections.closed)
        response = monitoring.Connections(message.request, described, closed)
        turn.send(received.source, response)

    def describe_requests(
        self, message: monitoring.DescribeRequests, received: MessageReceived, turn: Turn
    ) -> None:
        requests = self._context.connections.outcomes.describe()
        turn.send(received.source, monitoring.Requests(message.request, requests))

    def read_request_log(
        self, message: monitoring.ReadRequestLog, received: MessageReceived, turn: Turn
    ) -> None:
        from kcluster.core.broker.request_log import RequestLog  # noqa: PLC0415 - rarely needed

        log = self._context.connections.request_log or RequestLog(self._state, turn.now_ms)
        self._context.connections.request_log = log
        turn.send(received.source, log.read(message, turn))

    def describe_readers(
        self, message: monitoring.DescribeReaders, received: MessageReceived, turn: Turn
    ) -> None:
        connections = self._context.connections.by_number.values()
        readers = self._context.read_positions.describe(message.request, connections, turn.now_ms)
        fetches = [
            fetch for fetch in self._context.deadlines.waiters() if isinstance(fetch, DelayedFetch)
        ]
        readers = msgspec.structs.replace(
            readers,
            waiting_fetches=[fetch.describe() for fetch in fetches[:CONNECTIONS_MAX]],
            skipped=list(self._context.skipped_records.ranges),
        )
        turn.send(received.source, readers)

    def describe_lags(
        self, message: monitoring.DescribeLags, received: MessageReceived, turn: Turn
    ) -> None:
        turn.send(received.source, self._context.read_positions.describe_lags(message))

    def describe_image(
        self, message: monitoring.DescribeImage, received: MessageReceived, turn: Turn
    ) -> None:
        image = self._state.image
        payload = records.encode_all(image.records())
        turn.send(received.source, monitoring.Image(message.request, image.next_offset), [payload])

    def add_watcher(self, message: monitoring.Watch, received: MessageReceived, turn: Turn) -> None:
        if self._watchers.start_or_renew(received.source, message, turn):
            request, number = self._watchers.next_message_number(received.source)
            turn.send(received.source, self._full_status(request, number, turn))

    def update_watchers(self, due: WatchersDue, turn: Turn) -> None:
        """Send to all watchers what has changed since the last message, if anything has."""
        sources = self._watchers.expire_and_list(turn)
        if not sources:
            self._sent.clear()
            return
        transaction_report = self._transaction_reporter.report(turn)
        changed: list[monitoring.ReplicaState] = []
        removed_partitions: list[TopicPartition] = []
        if turn.now_ms >= self._replicas_due_ms:
            changed, removed_partitions = self._changed_replicas()
            pause_ms = min(len(self._state.replicas) * MS_PER_REPLICA, REPLICAS_MS_MAX)
            self._replicas_due_ms = turn.now_ms + pause_ms
        counters = self._collect_counters(turn.now_ms)
        transactions = self._open_transactions(turn)
        is_same = (
            counters == self._sent_counters
            and transactions == self._sent_transactions
            and transaction_report == self._sent_transaction_report
            and self._state.awaits_confirmation == self._sent_awaits_confirmation
        )
        if is_same and not changed and not removed_partitions:
            return
        self._sent_counters = counters
        self._sent_transactions = transactions
        self._sent_transaction_report = transaction_report
        self._sent_awaits_confirmation = self._state.awaits_confirmation
        for source in sources:
            request, number = self._watchers.next_message_number(source)
            status = self._status_message(
                request=request,
                number=number,
                replicas=changed,
                removed_partitions=removed_partitions,
                counters=counters,
                transactions=transactions,
                transaction_report=transaction_report,
            )
            turn.send(source, status)

    def _changed_replicas(self) -> tuple[list[monitoring.ReplicaState], list[TopicPartition]]:
        """The replicas that have changed since the last call, and those that are gone."""
        removed_partitions = [tp for tp in self._sent if tp not in self._state.replicas]
        changed = []
        for tp, replica in self._state.replicas.items():
            fingerprint = _status_fingerprint(replica, self._outgoing.throttles)
            if self._sent.get(tp) != fingerprint:
                self._sent[tp] = fingerprint
                changed.append(self._describe_replica(replica))
        for tp in removed_partitions:
            del self._sent[tp]
        return changed, removed_partitions

    def _full_status(self, request: int, number: int, turn: Turn) -> monitoring.Replicas:
        transaction_report = self._transaction_reporter.report(turn)
        replicas = sorted(self._state.replicas.items())
        all_states = [self._describe_replica(replica) for _, replica in replicas]
        counters = self._collect_counters(turn.now_ms)
        transactions = self._open_transactions(turn)
        return self._status_message(
            request=request,
            number=number,
            replicas=all_states,
            removed_partitions=[],
            counters=counters,
            transactions=transactions,
            transaction_report=transaction_report,
        )

    def _status_message(
        self,
        request: int,
        number: int,
        replicas: list[monitoring.ReplicaState],
        removed_partitions: Sequence[TopicPartition],
        counters: monitoring.BrokerCounters,
        transactions: list[monitoring.CoordinatedTransaction],
        transaction_report: monitoring.TransactionReport | None,
    ) -> monitoring.Replicas:
        state = self._state
        notices = [notice.text for notice in self._replica_set.notices]
        return monitoring.Replicas(
            request=request,
            broker_id=state.broker_id,
            broker_epoch=state.broker_epoch,
            replicas=replicas,
            notices=notices,
            losses=[loss.text for loss in self._replica_set.losses],
            gone=list(removed_partitions),
            number=number,
            counters=counters,
            transactions=transactions,
            transaction_report=transaction_report,
            awaits_confirmation=state.awaits_confirmation,
        )

    def _open_transactions(self, turn: Turn) -> list[monitoring.CoordinatedTransaction]:
        ahead_ms = turn.clock.ahead_ms  # readers compute ages with the real time
        transactions = [
            monitoring.CoordinatedTransaction(id, txn.producer.id, txn.started_ms - ahead_ms)
            for shard in self._context.transactions.shards.values()
            for id, entry in shard.open.items()
            if turn.wall_ms - (txn := entry.transaction).started_ms > OPEN_MS
        ]
        return sorted(transactions, key=lambda described: described.started_ms)[:TRANSACTIONS_MAX]

    def _collect_counters(self, now_ms: int) -> monitoring.BrokerCounters:
        self._context.traffic.retain_topics(self._state.image.topics)
        clients = self._context.connections
        requests, connections = self.meter()
        topics = {name: copy(traffic) for name, traffic in self._context.traffic.by_topic.items()}
        return monitoring.BrokerCounters(
            traffic=self._context.traffic.total(),
            topics=topics,
            requests=requests,
            connections=connections,
            throttled=clients.throttled,
            bus_clients=clients.count_bus_clients(now_ms),
            shortages=self.shortages(),
            replication_bytes_in=self._incoming.received_bytes,
            replication_bytes_out=self._outgoing.pushed_bytes,
        )

    def _describe_replica(self, replica: Replica) -> monitoring.ReplicaState:
        log = replica.log
        leader = replica.leader
        role: monitoring.Role
        if replica.offline:
            role = "offline"
        elif leader:
            role = "leader"
        else:
            role = "follower"
        state = replica.state
        is_unassigned = state is None and not replica.offline
        return monitoring.ReplicaState(
            topic=replica.tp.topic,
            partition=replica.tp.partition,
            role=role,
            leader_epoch=replica.leader_epoch,
            log_start_offset=log.log_start_offset,
            log_end_offset=log.log_end_offset,
            high_watermark=log.high_watermark,
            size_bytes=log.size_bytes,
            segments=list(log.segment_sizes()),
            is_in_sync=replica.is_in_sync and not replica.offline,
            problem="unassigned" if is_unassigned else replica.offline,
            transaction=self._transaction_reporter.oldest_transaction(replica) if leader else None,
            stalled_by=leader.stalled_by() if leader else [],
            throttled=self._outgoing.throttles.throttled_followers(leader) if leader else [],
        )


def _describe_follower(follower: FollowerProgress, now_ms: int) -> monitoring.FollowerState:
    was_heard = follower.heard_ms != NEVER
    return monitoring.FollowerState(
        broker=follower.broker_id,
        sent_offset=None if follower.stream is None else follower.stream.pushed_end,
        acknowledged_offset=follower.log_end if was_heard else None,
        silent_ms=now_ms - follower.heard_ms if was_heard else None,
    )


def _status_fingerprint(replica: Replica, throttles: Throttles) -> tuple[object, ...]:
    """Return everything that `_describe_replica` depends on, in a form that is cheap to
    compare."""
    log = replica.log
    return (
        replica.leader_epoch,
        replica.leader is not None,
        replica.is_in_sync,
        replica.offline,
        replica.state is None,
        log.log_start_offset,
        log.log_end_offset,
        log.high_watermark,
        log.size_bytes,
        replica.leader and replica.leader.stalled_by(),
        replica.leader and throttles.is_on and throttles.throttled_followers(replica.leader),
    )
