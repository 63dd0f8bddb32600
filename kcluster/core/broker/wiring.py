"""Builds the parts of a broker, and connects them."""

from __future__ import annotations

from random import Random

from kcluster.config import RACK_AWARE_SELECTOR
from kcluster.core import traces
from kcluster.core.broker.admission import RequestAdmission
from kcluster.core.broker.checkpoints import Checkpoints
from kcluster.core.broker.compactions import Compactions
from kcluster.core.broker.connections import ClientConnections
from kcluster.core.broker.context import BrokerContext
from kcluster.core.broker.controller_channel import ControllerChannel
from kcluster.core.broker.delayed_responses import DelayedResponses
from kcluster.core.broker.fetch_sessions import FetchSessions
from kcluster.core.broker.first_fetch_events import FirstFetchReporter
from kcluster.core.broker.forwarding import RequestForwarder
from kcluster.core.broker.groups import GroupCoordinator
from kcluster.core.broker.inter_broker_client import InterBrokerClient
from kcluster.core.broker.liveness_probes import BrokerLiveness
from kcluster.core.broker.log_portions import LogPortions
from kcluster.core.broker.membership import Membership
from kcluster.core.broker.metadata_updates import MetadataUpdates
from kcluster.core.broker.peer_liveness import PeerProcesses
from kcluster.core.broker.pending_work import PendingWork
from kcluster.core.broker.periodic_tasks import PeriodicTasks
from kcluster.core.broker.producer_ids import ProducerIds
from kcluster.core.broker.quotas.quotas import ClientQuotas, Stopwatch
from kcluster.core.broker.read_positions import ReadPositions
from kcluster.core.broker.refused_first_batches import RefusedFirstBatches
from kcluster.core.broker.replicas import LocalReplicas
from kcluster.core.broker.request_outcomes import RequestOutcomes
from kcluster.core.broker.roles import ReplicaRoles
from kcluster.core.broker.shutdown import Shutdown
from kcluster.core.broker.skipped_records import SkippedRecords
from kcluster.core.broker.state import BrokerState
from kcluster.core.broker.status import StatusReporter
from kcluster.core.broker.traffic import TrafficCounts
from kcluster.core.broker.transaction_status import TransactionReporter
from kcluster.core.broker.transactional_requests import TransactionalRequests
from kcluster.core.broker.transactions import TransactionCoordinator
from kcluster.core.purgatory import Deadlines
from kcluster.core.replication.follower import IncomingStreams
from kcluster.core.replication.push_sessions import OutgoingStreams
from kcluster.core.replication.replica import Replica
from kcluster.core.turn import Turn
from kcluster.wire.bus import servers as bus


class BrokerParts:
    """The parts of a broker. Those that the handlers of APIs use are in `context`."""

    def __init__(
        self, state: BrokerState, identity: bus.Register, random: Random, stopwatch: Stopwatch
    ) -> None:
        settings = state.settings
        self.checkpoints = Checkpoints(state.files)
        self.replica_set = LocalReplicas(state, random, self.checkpoints)
        third_of_session_ms = max(settings.int("broker.session.timeout.ms") // 3, 1)
        heartbeat_ms = min(settings.int("broker.heartbeat.interval.ms"), third_of_session_ms)
        self.channel = ControllerChannel(state, identity, heartbeat_ms, self.replica_set.log_ends)
        # A new controller waits for the heartbeats of all brokers.
        peers = PeerProcesses(state, self.channel.send_heartbeat)
        self.context = _build_context(state, peers, random, stopwatch)
        pending_work = self.context.pending_work
        self.outgoing = OutgoingStreams(
            settings.int("replica.fetch.max.bytes"),
            pending_work.fail_corrupt_log,
            are_followers_read=settings.get_str("replica.selector.class") == RACK_AWARE_SELECTOR,
        )
        self.incoming = IncomingStreams(
            settings.int("replica.fetch.backoff.ms"),
            pending_work.mark_dirty,
            _warn_refused_records,
            lambda *arguments: self.roles.on_leader_lacks_records(*arguments),  # noqa: PLW0108
            state.first_number,
        )
        self.roles: ReplicaRoles = ReplicaRoles(
            _state=state,
            _pending_work=pending_work,
            _log_portions=self.context.log_portions,
            _peers=peers,
            _replica_set=self.replica_set,
            _outgoing=self.outgoing,
            _incoming=self.incoming,
            _channel=self.channel,
            _role_changed=self.context.on_role_change,
        )
        transaction_reporter = TransactionReporter(state, self.context.transactions)
        self.status = StatusReporter(
            _state=state,
            _context=self.context,
            _replica_set=self.replica_set,
            _outgoing=self.outgoing,
            _incoming=self.incoming,
            _transaction_reporter=transaction_reporter,
        )
        self.periodic_tasks = PeriodicTasks(
            _state=state,
            _transaction_reporter=transaction_reporter,
            _context=self.context,
            _replica_set=self.replica_set,
            _checkpoints=self.checkpoints,
            _roles=self.roles,
            _outgoing=self.outgoing,
            _incoming=self.incoming,
            _channel=self.channel,
            compactions=Compactions(state, pending_work, self.checkpoints),
        )
        self.admission = RequestAdmission(self.context, stopwatch, random)
        self.shutdown = Shutdown(state, self.checkpoints, self.roles, self.channel)
        metadata = MetadataUpdates(
            state,
            self.context,
            self.replica_set,
            self.roles,
            self.outgoing,
            self.channel,
            self.periodic_tasks.compactions,
        )
        self.membership = Membership(
            _state=state,
            _context=self.context,
            _channel=self.channel,
            _metadata=metadata,
            _outgoing=self.outgoing,
            _incoming=self.incoming,
            _admission=self.admission,
            _shutdown=self.shutdown,
        )


def _build_context(
    state: BrokerState, peers: PeerProcesses, random: Random, stopwatch: Stopwatch
) -> BrokerContext:
    traffic = TrafficCounts()
    pending_work = PendingWork(traffic)
    deadlines = Deadlines()
    forwards = RequestForwarder(state, deadlines)
    bus_requests = InterBrokerClient(state, peers, deadlines)
    producer_ids = ProducerIds(state, deadlines)
    read_positions = ReadPositions(state, pending_work)
    groups = GroupCoordinator(
        state=state,
        pending_work=pending_work,
        forwards=forwards,
        random=random,
        shares=lambda: context.shares,
    )
    transactions = TransactionCoordinator(
        state=state,
        pending_work=pending_work,
        forwards=forwards,
        deadlines=deadlines,
        producer_ids=producer_ids,
        bus_requests=bus_requests,
    )
    context: BrokerContext = BrokerContext(
        state=state,
        pending_work=pending_work,
        log_portions=LogPortions(state),
        traffic=traffic,
        deadlines=deadlines,
        connections=ClientConnections(state.files, RequestOutcomes(state)),
        quotas=ClientQuotas(state.settings, stopwatch),
        peers=peers,
        other_brokers=BrokerLiveness(lists_fenced=state.settings.like_kafka is None),
        delayed_responses=DelayedResponses(deadlines),
        forwards=forwards,
        bus_requests=bus_requests,
        producer_ids=producer_ids,
        refused_first_batches=RefusedFirstBatches(),
        fetch_events=FirstFetchReporter(state),
        fetch_sessions=FetchSessions(state, random),
        read_positions=read_positions,
        skipped_records=SkippedRecords(state, read_positions),
        groups=groups,
        transactions=transactions,
        transactional_requests=TransactionalRequests(transactions, deadlines),
    )
    return context


def _warn_refused_records(replica: Replica, turn: Turn, cause: str) -> None:
    text = f"{replica.tp}: refused records from its leader: {cause}"
    turn.trace(traces.Warned.about(replica.tp, text, traces.WarningKind.RECORDS_REFUSED))
