"""Builds the parts of a broker, and connects them."""

from __future__ import annotations

from random import Random

import msgspec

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


class BrokerParts(msgspec.Struct, frozen=True, kw_only=True):
    context: BrokerContext
    """The parts that the handlers of APIs use."""
    checkpoints: Checkpoints
    replica_set: LocalReplicas
    outgoing: OutgoingStreams
    incoming: IncomingStreams
    channel: ControllerChannel
    roles: ReplicaRoles
    admission: RequestAdmission
    status: StatusReporter
    periodic_tasks: PeriodicTasks
    shutdown: Shutdown
    membership: Membership


def build_parts(
    state: BrokerState, identity: bus.Register, random: Random, stopwatch: Stopwatch
) -> BrokerParts:
    settings = state.settings
    checkpoints = Checkpoints(state.files)
    replica_set = LocalReplicas(state, random, checkpoints)
    third_of_session_ms = max(settings.int("broker.session.timeout.ms") // 3, 1)
    heartbeat_ms = min(settings.int("broker.heartbeat.interval.ms"), third_of_session_ms)
    channel = ControllerChannel(state, identity, heartbeat_ms, replica_set.log_ends)
    # A new controller waits for the heartbeats of all brokers.
    peers = PeerProcesses(state, channel.send_heartbeat)
    context = _build_context(state, peers, random, stopwatch)
    pending_work = context.pending_work
    outgoing = OutgoingStreams(
        settings.int("replica.fetch.max.bytes"),
        pending_work.fail_corrupt_log,
        are_followers_read=settings.get_str("replica.selector.class") == RACK_AWARE_SELECTOR,
    )
    incoming = IncomingStreams(
        settings.int("replica.fetch.backoff.ms"),
        pending_work.mark_dirty,
        _warn_refused_records,
        lambda *arguments: roles.on_leader_lacks_records(*arguments),  # noqa: PLW0108 - built next
        state.first_number,
    )
    roles: ReplicaRoles = ReplicaRoles(
        _state=state,
        _pending_work=pending_work,
        _log_portions=context.log_portions,
        _peers=peers,
        _replica_set=replica_set,
        _outgoing=outgoing,
        _incoming=incoming,
        _channel=channel,
        _role_changed=context.on_role_change,
    )
    transaction_reporter = TransactionReporter(state, context.transactions)
    status = StatusReporter(
        _state=state,
        _context=context,
        _replica_set=replica_set,
        _outgoing=outgoing,
        _incoming=incoming,
        _transaction_reporter=transaction_reporter,
    )
    periodic_tasks = PeriodicTasks(
        _state=state,
        _transaction_reporter=transaction_reporter,
        _context=context,
        _replica_set=replica_set,
        _checkpoints=checkpoints,
        _roles=roles,
        _outgoing=outgoing,
        _incoming=incoming,
        _channel=channel,
        compactions=Compactions(state, pending_work, checkpoints),
    )
    admission = RequestAdmission(context, stopwatch, random)
    shutdown = Shutdown(state, checkpoints, roles, channel)
    metadata = MetadataUpdates(
        state, context, replica_set, roles, outgoing, channel, periodic_tasks.compactions
    )
    membership = Membership(
        _state=state,
        _context=context,
        _channel=channel,
        _metadata=metadata,
        _outgoing=outgoing,
        _incoming=incoming,
        _admission=admission,
        _shutdown=shutdown,
    )
    return BrokerParts(
        context=context,
        checkpoints=checkpoints,
        replica_set=replica_set,
        outgoing=outgoing,
        incoming=incoming,
        channel=channel,
        roles=roles,
        admission=admission,
        status=status,
        periodic_tasks=periodic_tasks,
        shutdown=shutdown,
        membership=membership,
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
