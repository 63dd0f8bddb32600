"""The context of a request: the parts of a broker that the handlers of APIs use."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import TYPE_CHECKING

import msgspec

from kcluster.basics.partitions import SHARE_STATE_TOPIC
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus

if TYPE_CHECKING:
    from kcluster.core.broker.authorization.authorizer import RequestAuthorizer
    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.connections import Call, ClientConnections
    from kcluster.core.broker.delayed_responses import DelayedResponses
    from kcluster.core.broker.fetch_sessions import FetchSessions
    from kcluster.core.broker.first_fetch_events import FirstFetchReporter
    from kcluster.core.broker.forwarding import RequestForwarder
    from kcluster.core.broker.groups import GroupCoordinator
    from kcluster.core.broker.inter_broker_client import InterBrokerClient
    from kcluster.core.broker.liveness_probes import BrokerLiveness
    from kcluster.core.broker.log_portions import LogPortions
    from kcluster.core.broker.peer_liveness import PeerProcesses
    from kcluster.core.broker.pending_work import PendingWork
    from kcluster.core.broker.producer_ids import ProducerIds
    from kcluster.core.broker.quotas.quotas import ClientQuotas
    from kcluster.core.broker.read_positions import ReadPositions
    from kcluster.core.broker.refused_first_batches import RefusedFirstBatches
    from kcluster.core.broker.request_faults import RequestFaults
    from kcluster.core.broker.shares.shares import SharePartitions
    from kcluster.core.broker.skipped_records import SkippedRecords
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.broker.traffic import TrafficCounts
    from kcluster.core.broker.transaction_verification import TransactionVerifier
    from kcluster.core.broker.transactional_produce import TransactionalProduceQueue
    from kcluster.core.broker.transactional_requests import TransactionalRequests
    from kcluster.core.broker.transactions import TransactionCoordinator
    from kcluster.core.coordinators.groups.consumer.patterns import MaySeeTopic
    from kcluster.core.purgatory import Deadlines
    from kcluster.core.replication.replica import Replica
    from kcluster.core.turn import MessageHandlers, MessageReceived, Turn


class BrokerContext(msgspec.Struct, eq=False, dict=True, kw_only=True):
    state: BrokerState
    pending_work: PendingWork
    log_portions: LogPortions
    traffic: TrafficCounts
    deadlines: Deadlines
    connections: ClientConnections
    quotas: ClientQuotas
    peers: PeerProcesses
    other_brokers: BrokerLiveness
    delayed_responses: DelayedResponses
    forwards: RequestForwarder
    bus_requests: InterBrokerClient
    producer_ids: ProducerIds
    refused_first_batches: RefusedFirstBatches
    fetch_events: FirstFetchReporter
    fetch_sessions: FetchSessions
    read_positions: ReadPositions
    skipped_records: SkippedRecords
    groups: GroupCoordinator
    transactions: TransactionCoordinator
    transactional_requests: TransactionalRequests
    authorization: RequestAuthorizer | None = None
    """None when the cluster has no ACLs."""
    request_faults: RequestFaults | None = None
    """The injected faults that make requests fail; None while there are none."""
    used_shares: SharePartitions | None = None
    """None until this broker has something to do for a share group: see `shares`."""

    @property
    def messages(self) -> MessageHandlers:
        """The messages that continue the work of the handlers."""
        return {
            bus.ProducerIdBlock: lambda m, r, turn: self.producer_ids.on_block_response(m, turn),
            bus.Forwarded: lambda m, r, turn: self.forwards.on_response(
                m, memoryview(r.payload[0]) if r.payload else None, turn
            ),
            bus.KafkaResponse: self.bus_requests.on_response,
            bus.ShareResponse: self.bus_requests.on_response,
            bus.ShareRequest: self._on_share_state_request,
            monitoring.DescribeShares: self._describe_shares,
        }

    def _on_share_state_request(
        self, message: bus.ShareRequest, received: MessageReceived, turn: Turn
    ) -> None:
        if received.payload and received.source in self.state.image.brokers:
            self.shares.states.on_share_request(message, received, turn)

    def _describe_shares(
        self, message: monitoring.DescribeShares, received: MessageReceived, turn: Turn
    ) -> None:
        shares = self.used_shares
        described = [] if shares is None else shares.describe(message.group, turn)
        turn.send(received.source, monitoring.Shares(message.request, described))

    def on_role_change(self, replica: Replica, turn: Turn) -> None:
        """Handle a change of a replica's role. Load or unload its coordinator shard if it belongs
        to an internal topic, and close the share-partitions of its previous leadership."""
        self.groups.on_role_change(replica, turn)
        self.transactions.on_role_change(replica, turn)
        if self.used_shares is not None or replica.tp.topic == SHARE_STATE_TOPIC:
            self.shares.on_role_change(replica, turn)

    def visible_topic_filter(self, connection: Connection) -> MaySeeTopic:
        """Return a function that tells whether ACLs let the client describe a topic, or None if it
        may describe all topics."""
        authorization = self.authorization
        return None if authorization is None else authorization.visible_topic_filter(connection)

    def topic_read_acl(self, call: Call, turn: Turn) -> Callable[[str], bool]:
        """Return a function that tells whether ACLs let the client read a topic. It reports each
        denial."""
        if self.authorization is None:
            return lambda _: True
        return self.authorization.topic_filter(call, turn)

    # The code of the following parts is imported for the first share group or transaction, because
    # many brokers never see one.

    @property
    def shares(self) -> SharePartitions:
        if self.used_shares is None:
            from kcluster.core.broker.shares.shares import SharePartitions  # noqa: PLC0415 - see above

            self.used_shares = SharePartitions(
                state=self.state,
                pending_work=self.pending_work,
                deadlines=self.deadlines,
                locks=self.groups.sessions,
                forwards=self.forwards,
                peers=self.peers,
                bus_requests=self.bus_requests,
            )
        return self.used_shares

    @functools.cached_property
    def transaction_verifier(self) -> TransactionVerifier:
        from kcluster.core.broker.transaction_verification import TransactionVerifier  # noqa: PLC0415 - see above

        return TransactionVerifier(self.state, self.transactions, self.bus_requests)

    @functools.cached_property
    def transactional_produce(self) -> TransactionalProduceQueue:
        from kcluster.core.broker.transactional_produce import (  # noqa: PLC0415 - see above
            TransactionalProduceQueue,
        )

        return TransactionalProduceQueue(self.state, self.transaction_verifier)
