"""Runs this broker's share coordinator, and sends commands to the coordinators of all brokers.

    send_command --> commands --ShareRequest--> on_share_request --> the shard of their partition
    done <----------------------- ShareResponse <---------------- when they are committed

The leader of a partition of `__share_group_state` coordinates the share-partitions that belong to
it. The topic is created for the first share group.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import NO_LEADER, SHARE_STATE_TOPIC, topic_id_text
from kcluster.config import TOPIC_SETTINGS
from kcluster.core.broker.combined_response import CombinedResponse
from kcluster.core.broker.coordinator_topic import CoordinatorTopic
from kcluster.core.coordinators.share_state import ShareStateShard
from kcluster.core.portions import Portions
from kcluster.core.purgatory import Deadlines, DelayedCall
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus import share_commands
from kcluster.wire.bus.share_commands import Command, Initialize, ShareCommandResult, ShareKey

if TYPE_CHECKING:
    from kcluster.core.broker.forwarding import RequestForwarder
    from kcluster.core.broker.inter_broker_client import InterBrokerClient
    from kcluster.core.broker.peer_liveness import PeerProcesses
    from kcluster.core.broker.pending_work import PendingWork
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.coordinators.shard import ShardLog
    from kcluster.core.turn import MessageReceived, Turn
    from kcluster.wire.messages.create_topics import CreatableTopic

FIRST_PAUSE_MS: Final = 10
LONGEST_PAUSE_MS: Final = 320
"""The results of failed commands are held back, so that their senders may repeat them at once. The
pause doubles while all commands for a partition of the topic fail."""

PLACES_MAX: Final = 10_000
"""How many share-partitions have their partition of the topic remembered."""

COMMANDS_PER_TURN: Final = 2_000
"""The most commands that are sent at once. A member may change all its partitions with one request,
and a share coordinator takes about 0.1 s for so many commands (INV-21)."""

OnResult = Callable[["Turn", ShareCommandResult], None]
QueuedCommands = list[tuple[Command, OnResult]]


class ShareStateTopic(CoordinatorTopic[ShareStateShard]):
    def __init__(
        self,
        state: BrokerState,
        pending_work: PendingWork,
        forwards: RequestForwarder,
        peers: PeerProcesses,
        deadlines: Deadlines,
        bus_requests: InterBrokerClient,
    ) -> None:
        super().__init__(state, pending_work, forwards, SHARE_STATE_TOPIC)
        self._peers = peers
        self._deadlines = deadlines
        self._bus_requests = bus_requests
        self._queued: QueuedCommands = []
        """The commands that are not sent yet, in their order."""
        self._portions = Portions(lambda: COMMANDS_PER_TURN, self.send_queued_commands)
        self._pauses_ms: dict[int | None, int] = {}
        """The next pause for each partition whose last commands have all failed."""
        self._places: dict[tuple[ShareKey, int], int | None] = {}
        """The partition of each share-partition, with the number of partitions of the topic."""

    def _new_shard(self, log: ShardLog) -> ShareStateShard:
        state = self._state
        timeout_ms = state.settings.int("share.coordinator.write.timeout.ms")
        return ShareStateShard(log, self._deadlines, timeout_ms, lambda: state.image)

    def topic_definition(self) -> CreatableTopic:
        settings = self._state.settings
        # As in Kafka, the broker's setting accepts values that are too low for a topic.
        segment_bytes = settings.int("share.coordinator.state.topic.segment.bytes")
        return self._define_topic(
            settings.int("share.coordinator.state.topic.num.partitions"),
            settings.int("share.coordinator.state.topic.replication.factor"),
            min_insync_replicas=settings.get_str("share.coordinator.state.topic.min.isr"),
            segment_bytes=str(max(segment_bytes, TOPIC_SETTINGS["segment.bytes"].low or 0)),
            unclean_leader_election_enable="false",
        )

    def _state_partition(self, key: ShareKey) -> int | None:
        """Return the partition of `__share_group_state` that stores the state of a share-partition,
        as in Kafka's `SharePartitionKey.asCoordinatorKey`. Return None while that topic does not
        exist."""
        cache_key = key, self.partition_count()
        if cache_key not in self._places:
            if len(self._places) >= PLACES_MAX:
                self._places.clear()
            id = f"{key.group}:{topic_id_text(key.topic_id)}:{key.partition}"
            self._places[cache_key] = self.partition_of(id)
        return self._places[cache_key]

    # --- sending commands -----------------------------------------------------------------

    def send_command(self, turn: Turn, command: Command, done: OnResult) -> None:
        """Send a command at the end of this turn, or later if many commands wait. `done` is called
        once, in a later turn. A command without a response has the error COORDINATOR_NOT_AVAILABLE,
        and may have been carried out."""
        if isinstance(command, Initialize) and not self.partition_count():
            self.create(turn)
        self._queued.append((command, done))
        self._pending_work.run_at_turn_end(self.send_queued_commands)

    def send_commands(
        self,
        turn: Turn,
        commands: Sequence[Command],
        done: Callable[[Turn, list[ShareCommandResult]], None],
    ) -> None:
        """Send several commands to their share coordinators. `done` gets all results, in the same
        order."""
        combined = CombinedResponse(turn, len(commands), done)
        for index, command in enumerate(commands):
            self.send_command(turn, command, combined.part_callback(index))

    def send_queued_commands(self, turn: Turn) -> None:
        """Send the next queued commands to the share coordinators, in one request for each
        partition of `__share_group_state`."""
        portion = self._queued[: self._portions.room(turn)]
        del self._queued[: len(portion)]
        self._portions.count(turn, len(portion))
        if self._queued:
            self._portions.resume_after(turn)
        by_partition: dict[int | None, QueuedCommands] = {}
        for command, done in portion:
            by_partition.setdefault(self._state_partition(command.key), []).append((command, done))
        for state_partition, commands in by_partition.items():
            self._send_commands(turn, state_partition, commands)

    def _send_commands(self, turn: Turn, partition: int | None, queued: QueuedCommands) -> None:
        def on_coordinator_response(later_turn: Turn, payload: memoryview | None) -> None:
            results = [ShareCommandResult(ErrorCode.COORDINATOR_NOT_AVAILABLE)] * len(queued)
            if payload is not None:
                results = share_commands.decode_results(payload)
            self._deliver_results(later_turn, partition, [done for _, done in queued], results)

        leader = NO_LEADER
        if partition is not None:
            leader, _ = self._peers.current_leader(self.name, partition)
        if leader == NO_LEADER:
            on_coordinator_response(turn, None)
        else:
            payload = share_commands.encode([command for command, _ in queued])
            self._bus_requests.send_share_commands(turn, leader, payload, on_coordinator_response)

    def _deliver_results(
        self,
        turn: Turn,
        partition: int | None,
        callbacks: list[OnResult],
        results: list[ShareCommandResult],
    ) -> None:
        failed = []
        for done, result in zip(callbacks, results, strict=True):
            if result.error:
                failed.append((done, result))
            else:
                self._pauses_ms.pop(partition, None)
                done(turn, result)

        def deliver_failures(later_turn: Turn) -> None:
            for done, result in failed:
                done(later_turn, result)

        if failed:
            pause_ms = self._pauses_ms.get(partition, FIRST_PAUSE_MS)
            self._pauses_ms[partition] = min(2 * pause_ms, LONGEST_PAUSE_MS)
            self._deadlines.add(turn, pause_ms, DelayedCall(deliver_failures))

    # --- serving commands -----------------------------------------------------------------

    def on_share_request(
        self, message: bus.ShareRequest, received: MessageReceived, turn: Turn
    ) -> None:
        """Execute the share coordinator commands that a broker has sent, and respond with their
        results. They all belong to one partition of `__share_group_state`."""
        commands = share_commands.decode_commands(received.payload[0])
        source = received.source

        def respond(later_turn: Turn, results: list[ShareCommandResult]) -> None:
            response = bus.ShareResponse(message.correlation)
            later_turn.send(source, response, [share_commands.encode(results)])

        def execute_commands(later_turn: Turn, loaded: ShareStateShard) -> None:
            loaded.execute_commands(later_turn, commands, respond)

        def refuse(later_turn: Turn, error: ErrorCode) -> None:
            respond(later_turn, [ShareCommandResult(error)] * len(commands))

        state_partition = self._state_partition(commands[0].key)
        shard = self.shards.get(state_partition) if state_partition is not None else None
        if shard is None or not self._state.may_serve:
            refuse(turn, ErrorCode.NOT_COORDINATOR)
        else:
            shard.serve_when_loaded(turn, execute_commands, refuse)

    def forget_deleted_topics(self, turn: Turn) -> None:
        for shard in self.shards.values():
            shard.forget_deleted_topics(turn)
