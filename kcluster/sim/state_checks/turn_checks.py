"""Checks what a process does in a turn (one batch of events), from those events and its responses.
These checks complement the checks of replicas in `cluster_observer`, and only read the state of the
simulated processes.

    check_no_stale_messages
                      INV-10: messages of ended incarnations are ignored
    check_broker      INV-7: followers of an older epoch; INV-17: replicas that a whole image does
                      not have; INV-18: how far a sync reached; INV-21: the work of one turn
    check_replica     INV-15: a log whose append has failed; INV-8: the epoch of a leader; INV-10:
                      proposed members of an ISR; INV-18: what a leader counts as durable
    check_controller  INV-9, INV-10, INV-11, REP-7, REP-8, REP-10: granted ISRs, registrations,
                      topics
    check_response    REP-9, REP-10, REP-11: responses to clients
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kcluster.basics.partitions import READ_COMMITTED, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.restart_kind import RestartKind
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.broker.connections import Call, ClientConnections
from kcluster.core.controller.controller import ControllerCore
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.metadata.records import PartitionChanged
from kcluster.core.replication.leader import IsrProposal
from kcluster.core.replication.replica import Replica
from kcluster.core.turn import Event, MessageReceived, ProcessStalled, SyncCompleted
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.elections import ControllerChecker, ProposedIsr
from kcluster.guarantee_checks.observations import InvariantViolated, require
from kcluster.sim.cluster import SimCluster
from kcluster.sim.process import RequestId, SimProcess
from kcluster.sim.state_checks.log_peek import peek_batches
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from kcluster.wire.messages.fetch import FetchRequest, FetchResponse
from kcluster.wire.messages.metadata import MetadataRequest, MetadataResponse
from kcluster.wire.records.batches import read_header

DIRECTORY_MS = 2
"""How long a busy disk takes to create, rename or delete the files of a partition. The simulated
disk takes no time for these operations, so this time is only counted."""
LATE_MS = 100
"""How late a heartbeat may be sent."""

States = Mapping[TopicPartition, PartitionChanged]


class TurnChecks:
    """Checks invariants of a simulated broker or controller after each turn, which is one batch of
    events that it handles."""

    def __init__(self, cluster: SimCluster, controller_checker: ControllerChecker) -> None:
        self._cluster = cluster
        self._controller_checker = controller_checker
        self._known_incarnations: dict[int, dict[int, int]] = {}
        """The newest incarnations that each process knew at the end of its last turn."""
        self._dead: dict[int, dict[int, int]] = {}
        """The incarnations that each broker knew to have ended, at the end of its last turn."""
        self._dead_before: dict[int, int] = {}
        """The ended incarnations that the current broker knew when it began to respond."""
        self._made: dict[int, set[RequestId]] = {}
        """The replies that each broker had ready at the end of its last turn, and could not send
        yet because earlier requests were still open."""
        self._made_before: set[RequestId] = set()
        """The replies that the current broker had ready before its turn, from older metadata."""
        self._proposals: dict[tuple[int, TopicPartition], IsrProposal] = {}
        """The last checked ISR proposal of each leader."""
        self._placed: dict[int, dict[TopicPartition, bytes]] = {}
        """The replicas of each broker at the end of its last turn, with their topic ids."""
        self._durable = 0
        """The highest committed offset of the metadata log. A restarted controller may start with a
        lower offset, which does not make records less durable."""

    def forget_process(self, process: SimProcess) -> None:
        self._known_incarnations.pop(process.id, None)
        self._dead.pop(process.id, None)
        self._made.pop(process.id, None)
        self._placed.pop(process.id, None)

    def check_no_stale_messages(self, process: SimProcess, events: list[Event]) -> None:
        known_incarnations = self._known_incarnations.get(process.id, {})
        for event in events:
            if isinstance(event, MessageReceived):
                require(
                    event.source_epoch >= known_incarnations.get(event.source, 0),
                    "INV-10",
                    "messages of dead incarnations are ignored",
                    lambda event=event: (
                        f"process {process.id} accepts {event.message} from "  # type: ignore[misc]
                        f"incarnation {event.source_epoch} of {event.source}"
                    ),
                )
        # A first turn has no events, and a turn after a stall has no messages. Messages that have
        # arrived by then belong to the next turn.
        if events and not isinstance(events[0], ProcessStalled) and process.world is not None:
            self._known_incarnations[process.id] = dict(process.world.known_incarnations)

    # --- brokers --------------------------------------------------------------------------

    def check_broker(self, process: SimProcess, core: BrokerCore, events: list[Event]) -> None:
        self._check_turn_duration(process, core, events)
        self._dead_before = known_dead_incarnations(self._dead.get(process.id, {}), events)
        self._dead[process.id] = dict(core.context.peers._dead)
        self._made_before = self._made.get(process.id, set())
        self._made[process.id] = _queued_responses(core.context.connections)
        has_image = has_delta = False
        for event in events:
            if isinstance(event, MessageReceived):
                message = event.message
                if isinstance(message, bus.Open):
                    self._check_follower_epochs(core, event, message)
                has_image |= isinstance(message, bus.Registered)
                has_delta |= isinstance(message, bus.MetadataDelta)
            elif isinstance(event, SyncCompleted) and not event.errno:
                self._check_synced_bytes(process, core, event.path)
        # A delta in the same turn may delete replicas that the image has just added.
        if has_image and not has_delta:
            self._check_stray_replicas(process, core)
        self._placed[process.id] = {tp: replica.topic_id for tp, replica in core.replicas.items()}

    def _check_turn_duration(
        self, process: SimProcess, core: BrokerCore, events: list[Event]
    ) -> None:
        """Check that a broker does not do so much disk work for one batch of events (a turn) that
        its heartbeat is late (INV-21). A heartbeat that is due during a turn is sent at its end.
        The broker's first turn, and those in which it closes its logs, are exempt."""
        assert process.world is not None
        turn_ms = len(process.world.changed) * DIRECTORY_MS
        require(
            turn_ms <= LATE_MS or not events or core.state.is_closing,
            "INV-21",
            "heartbeats are sent in time",
            f"a turn of broker {process.id} takes {turn_ms} ms",
        )

    def _check_synced_bytes(self, process: SimProcess, core: BrokerCore, path: str) -> None:
        """Check that the bytes which a log counts as durable are durable on the disk."""
        replica = core.parts.replica_set.replica_of_path(path)
        file = process.disk.files.get(path)
        if replica is None or replica.offline or replica.log.failure or file is None:
            return
        log = replica.log
        active = replica.log.chain.active
        if path != active.path or log.flushed_end < active.end_offset:
            return
        # After a truncation, a sync that began before it has stored more than the file has.
        synced = file.synced or b""
        written = file.data[: active.written_size]
        require(
            len(written) == active.written_size and synced.startswith(written),
            "INV-18",
            "a sync covers what was written before it began",
            lambda: (
                f"{replica.tp} on broker {process.id}: not all of its {active.written_size} bytes "
                f"are durable, but the log counts all records up to {log.flushed_end}"
            ),
        )

    def _check_follower_epochs(
        self, core: BrokerCore, event: MessageReceived, message: bus.Open
    ) -> None:
        for entry in message.entries:
            name = core.image.topic_names.get(entry.topic_id)
            if name is None:
                continue
            replica = core.replicas.get(TopicPartition(name, entry.partition))
            if replica is None or replica.leader is None:
                continue
            leader = replica.leader
            follower = leader.followers.get(event.source)
            stream = event.source_epoch, entry.stream
            if follower is not None and follower.newest_stream == stream:
                require(
                    entry.leader_epoch == leader.leader_epoch,
                    "INV-7",
                    "a leader accepts only followers of its epoch",
                    f"{replica.tp}: broker {event.source} follows in epoch {entry.leader_epoch}, "
                    f"broker {core.state.broker_id} leads in {leader.leader_epoch}",
                )

    def _check_stray_replicas(self, process: SimProcess, core: BrokerCore) -> None:
        """Check that a replica which is missing in a metadata image was set aside and not deleted.
        Replicas that moved to other brokers, or whose topics are known to be deleted, may be
        deleted. A broker that was killed during the turn may have done neither."""
        names = process.disk.list("")
        for tp, topic_id in self._placed.get(process.id, {}).items():
            if tp in core.replicas or topic_id in core.image.deleted_topic_ids:
                continue
            state = core.image.partition(tp)
            if state is not None and process.id not in state.replicas:
                continue
            is_aside = any(name.startswith(f"{tp}.") and name.endswith("-stray") for name in names)
            require(
                is_aside or str(tp) in names,
                "INV-17",
                "partitions that are not in the metadata are set aside",
                f"{tp} on broker {process.id}: {names}",
            )

    def check_replica(self, process: SimProcess, replica: Replica) -> None:
        """Check a replica that has changed and is not offline."""
        if replica.log.failure:
            # The log will go offline.
            return
        require(
            not any(owner is replica.log for owner in process.logs_with_failed_append),
            "INV-15",
            "no append after an I/O error",
            lambda: f"{replica.tp} on broker {process.id} is still online",
        )
        leader = replica.leader
        require(
            leader is None or replica.log.epochs.latest == leader.leader_epoch,
            "INV-8",
            "an epoch is in the cache before it has a record",
            lambda: f"{replica.tp} on broker {process.id}: {replica.log.epochs.entries()}",
        )
        log = replica.log
        require(
            leader is None or leader.position < log.flushed_end + log.config.flush_messages,
            "INV-18",
            "a leader counts only what flush.messages allows",
            lambda: f"{replica.tp} on broker {process.id}: {log.flushed_end} is durable",
        )
        if leader is None:
            return
        proposal = leader.proposal
        key = process.id, replica.tp
        if proposal is None or self._proposals.get(key) is proposal:
            return
        self._proposals[key] = proposal
        for other, epoch in zip(proposal.isr, proposal.broker_epochs, strict=True):
            if other not in leader.isr:
                incarnation = leader.followers[other].incarnation
                self._controller_checker.check_proposed_incarnation(
                    replica.tp, other, epoch, incarnation
                )

    # --- the controller -------------------------------------------------------------------

    def check_controller(
        self,
        core: ControllerCore,
        events: list[Event],
        before: States,
        after: States,
        registered: Mapping[int, int],
    ) -> None:
        """Check the controller after a turn. `before` and `after` are the states of the partitions,
        and `registered` has the registered incarnations before the turn."""
        image = core.image
        elections = self._controller_checker
        if self._durable < core.log.committed_offset:
            self._durable = core.log.committed_offset
            states = partition_states(core.log.image).values()
            epochs = {(state.topic_id, state.partition): state.partition_epoch for state in states}
            elections.record_durable_epochs(epochs)
        for id, broker in image.brokers.items():
            elections.incarnations[id, broker.broker_epoch] = broker.incarnation
        for id, message in first_registrations(events).items():
            registration = image.brokers.get(id)
            if (
                registration is not None
                and registration.incarnation == message.incarnation != registered.get(id)
            ):
                elections.check_isr_after_restart(id, _intact_logs(message), after)
        if len(events) == 1 and isinstance(events[0], MessageReceived):
            # The event was the only one in its turn, so it caused all changes.
            self._check_controller_decision(core, events[0], before, after)
        alive = frozenset(broker.id for broker in image.alive_brokers())
        elections.track_topics_and_brokers(image.topics, alive, self._cluster.now_ms)

    def _check_controller_decision(
        self, core: ControllerCore, event: MessageReceived, before: States, after: States
    ) -> None:
        message = event.message
        if isinstance(message, bus.AlterPartition):
            epochs = {id: broker.broker_epoch for id, broker in core.image.brokers.items()}
            for change in message.changes:
                topic = core.image.topic_by_id(change.topic_id)
                if topic is None:
                    continue
                tp = TopicPartition(topic.name, change.partition)
                previous_state = before.get(tp)
                is_now = after.get(tp)
                if (
                    previous_state is None
                    or is_now is None
                    or previous_state.topic_id != change.topic_id
                ):
                    continue
                proposed = ProposedIsr(
                    change.isr,
                    change.isr_broker_epochs,
                    change.leader_epoch,
                    change.partition_epoch,
                )
                self._controller_checker.check_isr_change(
                    tp, proposed, previous_state, is_now, epochs
                )
        elif (
            isinstance(message, bus.Heartbeat)
            and message.wants_shutdown
            and not core.is_frozen
            and not core.partitions.is_starting
            and core.brokers.find_session(event.source, event.source_epoch, message.broker_epoch)
        ):
            self._controller_checker.check_shutdown(event.source, after, core.partitions.can_lead)

    # --- clients --------------------------------------------------------------------------

    def check_response(
        self, broker: int, request: Message, response: Message, request_id: RequestId
    ) -> None:
        """Check a Fetch, Metadata or CreateTopics response that `broker` has just sent. The
        broker's own checks (`check_broker`) must have run before."""
        if isinstance(request, FetchRequest):
            assert isinstance(response, FetchResponse)
            if response.responses:
                self._check_whole_batch(broker, request, response)
        elif isinstance(request, MetadataRequest):
            assert isinstance(response, MetadataResponse)
            if request_id not in self._made_before:
                self._check_no_dead_leaders(broker, response)
        elif isinstance(request, CreateTopicsRequest):
            assert isinstance(response, CreateTopicsResponse)
            for topic in response.topics:
                if topic.error_code == ErrorCode.NONE:
                    self._check_topic_propagated(topic.name)

    def _check_topic_propagated(self, name: str) -> None:
        appliers = {
            process.id
            for process in self._cluster.processes.values()
            if not process.is_alive
            or name in process.image.topics
            # The broker has just started. It serves no client before it has an image.
            or (process.id != COORDINATOR and not process.broker.has_image)
        }
        self._controller_checker.check_topic_propagated(name, appliers, self._cluster.now_ms)

    def _check_whole_batch(
        self, broker: int, request: FetchRequest, response: FetchResponse
    ) -> None:
        request_partition = request.topics[0].partitions[0]
        result = response.responses[0].partitions[0]
        is_success = result.error_code == ErrorCode.NONE
        is_committed = request.isolation_level == READ_COMMITTED
        end = result.last_stable_offset if is_committed else result.high_watermark
        tp = TopicPartition(request.topics[0].topic, request_partition.partition)
        require(
            not is_success
            or bool(result.records)
            or result.preferred_read_replica >= 0
            or end <= request_partition.fetch_offset
            or self._is_in_same_batch(broker, tp, request_partition.fetch_offset, end),
            "REP-11",
            "a fetch returns at least one whole batch",
            lambda: (
                f"{tp}: no records from {request_partition.fetch_offset}, although "
                f"committed records end at {end}"
            ),
        )

    def _is_in_same_batch(self, broker: int, tp: TopicPartition, start: int, end: int) -> bool:
        """Whether `start` and `end` lie in the same batch. `end` may be an old high watermark, and
        compaction may have merged the batches around it."""
        replica = self._cluster.processes[broker].replica(tp)
        if replica is None:
            return False
        data = peek_batches(replica.log, start, 1, replica.log.written_end)
        return bool(data) and read_header(data).last_offset >= end

    def _check_no_dead_leaders(self, broker: int, response: MetadataResponse) -> None:
        image = self._cluster.processes[broker].broker.image
        for topic in response.topics:
            for partition in topic.partitions:
                leader = image.brokers.get(partition.leader_id)
                if leader is None or leader.id == broker:
                    continue
                if leader.incarnation <= self._dead_before.get(leader.id, -1):
                    raise InvariantViolated(
                        "REP-9",
                        "metadata names no leader that is known to have exited",
                        f"{topic.name}-{partition.partition_index}: broker {broker} names "
                        f"{partition.leader_id}",
                    )


def partition_states(image: ClusterImage) -> States:
    return {
        TopicPartition(topic.name, index): state
        for topic in image.topics.values()
        for index, state in topic.partitions.items()
    }


def first_registrations(events: Sequence[Event]) -> dict[int, bus.Register]:
    """Return the first registration request that the newest process of each broker has sent among
    these events. The first request counts, because a broker may repeat it before it gets a reply,
    with fewer intact logs."""
    first: dict[int, bus.Register] = {}
    for event in events:
        if isinstance(event, MessageReceived) and isinstance(event.message, bus.Register):
            message = event.message
            registration = first.get(message.broker_id)
            if registration is None or registration.incarnation < message.incarnation:
                first[message.broker_id] = message
    return first


def known_dead_incarnations(
    incarnations: Mapping[int, int], events: Sequence[Event]
) -> dict[int, int]:
    """Return, by process id, the newest incarnation (start number) that a broker knows to have died
    when it handles the first request among `events`. `incarnations` is what it knew before these
    events. Later notices do not count."""
    dead = dict(incarnations)
    for event in events:
        if not isinstance(event, MessageReceived) or not isinstance(event.message, bus.Died):
            break
        id = event.message.id
        incarnation = event.message.incarnation
        dead[id] = max(incarnation, dead.get(id, -1))
    return dead


def _queued_responses(connections: ClientConnections) -> set[RequestId]:
    """Return the responses that are ready but not sent, because responses are sent in the order of
    requests."""
    queued: set[RequestId] = set()
    for number, connection in connections.by_number.items():
        for call in connection.calls:
            if call.parts is not None:
                assert isinstance(call, Call), "simulated clients send no SASL tokens"
                queued.add((number, call.header.correlation_id))
    return queued


def _intact_logs(registration: bus.Register) -> set[tuple[bytes, int]]:
    if registration.restart == RestartKind.LOSSY:
        return set()
    return {(log.topic_id, log.partition) for log in registration.logs if not log.is_damaged}
