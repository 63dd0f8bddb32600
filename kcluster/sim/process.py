"""A simulated server process. It keeps its id and its disk, and has one incarnation at a time.

    stopped --start--> running <--pause, resume--> paused        kill: from both to stopped

Everything that arrives waits in the inbox. The next turn handles all of it, as in the real loop. A
process that is paused, or waits for its disk, keeps its inbox. If that takes longer than a session
timeout, it first gets the event `ProcessStalled`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.restart_kind import RestartKind
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.controller.controller import ControllerCore
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.replication.replica import Replica
from kcluster.core.turn import (
    AppendOwner,
    Event,
    ProcessStalled,
    StateMachine,
    Turn,
    run_turn,
)
from kcluster.errors import DiskError
from kcluster.sim.disk import SimDisk
from kcluster.sim.network import EncodedMessage
from kcluster.sim.scheduler import MS, Scheduler, fast_randint
from kcluster.sim.world import WALL_START_MS, KilledInTurn, SimWorld
from kcluster.wire.bus.servers import ProcessStateName, StillRunning

WAKE_UP_US = (10, 200)
"""The time from the first arrival to the turn that handles it."""

REPAIR_MS = 1500
"""After this time, a running broker has written the files again that it found damaged."""

STARTING: Final = "starting"
RUNNING: Final = "running"
PAUSED: Final = "paused"
STOPPED: Final = "stopped"
KILLED: Final = "killed"
FAILED: Final = "failed"


class ClientFrame(msgspec.Struct, frozen=True, gc=False):
    """A request frame in the inbox. It becomes a `Request` when its turn begins."""

    connection: int
    frame: bytes


Arrival = Event | EncodedMessage | ClientFrame

RequestId = tuple[int, int]
"""Identifies a request: (connection, correlation id)."""


def identify_request(connection: int, request: bytes) -> RequestId:
    """Return the (connection, correlation id) of a request frame that has no length prefix."""
    return connection, int.from_bytes(request[4:8], "big")


@dataclass(slots=True, kw_only=True)
class SimProcess:
    """A simulated server process: the controller or a broker."""

    id: int
    scheduler: Scheduler
    disk: SimDisk
    watch: Callable[[SimProcess, list[Event]], None]
    """Called after every turn, with the events of the turn."""
    ended: Callable[[SimProcess, ProcessStateName, str], None]
    """Called when the process exits by itself, or is killed in a turn. It gets the new state, and
    the error that has caused the exit or an empty string."""
    session_timeout_ms: int
    state: ProcessStateName = STOPPED
    incarnation: int = 0
    restart: RestartKind = RestartKind.CLEAN
    """How the last incarnation ended."""
    core: StateMachine | None = None
    world: SimWorld | None = None
    sync_us: tuple[int, int] | None = None
    """How long an fsync takes; None for the default of the cluster."""
    write_delay_us: int = 0
    """How long the writes of a turn block the process, which must be a broker."""
    wall_skew_ms: int = 0
    was_damaged: bool = False
    """Whether files were damaged while the process did not run."""
    damaged_files: int = 0
    """How many files with a log start offset may have been damaged since the process last had the
    time to repair them."""
    inbox: list[Arrival] = field(default_factory=list)
    turns: int = 0
    died_in_turn: bool = False
    """Whether the process was killed during its last turn, so that its state is incomplete."""
    asked_since_gap: set[RequestId] = field(default_factory=set)
    """The requests that arrived since the last pause longer than a session."""
    paused_us: int = 0
    """When the last pause or wait for the disk began."""
    _is_waiting_for_disk: bool = False
    _started_us: int = 0
    _turn: Turn = field(default_factory=Turn)
    _is_armed: bool = False
    _is_first: bool = True

    @property
    def wall_ms(self) -> int:
        """The time of the process's wall clock."""
        return WALL_START_MS + self.scheduler.now_ms + self.wall_skew_ms

    @property
    def is_alive(self) -> bool:
        return self.state in (STARTING, RUNNING, PAUSED)

    def begin_incarnation(self, incarnation: int, world: SimWorld, core: StateMachine) -> None:
        assert not self.is_alive, f"process {self.id} runs already"
        self.incarnation = incarnation
        self.world = world
        self.core = core
        self.state = STARTING
        self._started_us = self.scheduler.now_us
        self.asked_since_gap.clear()
        self.inbox.clear()
        self._turn = Turn()
        self._is_armed = False
        self._is_first = True
        self._is_waiting_for_disk = False
        self.died_in_turn = False

    def schedule_first_turn(self) -> None:
        """Schedule the first turn, in which the state machine loads its data from the disk."""
        self._is_armed = True
        self.scheduler.call_later(1, partial(self._process_inbox, self.incarnation))

    def add_to_inbox(self, arrival: Arrival) -> None:
        """Add an event, message or client request to the inbox, and schedule the process to handle
        it."""
        if not self.is_alive:
            return
        self.inbox.append(arrival)
        self._schedule_turn()

    def _schedule_turn(self) -> None:
        if self._is_armed or self._is_loop_stopped or not self.inbox:
            return
        assert self.world is not None
        self._is_armed = True
        delay_us = fast_randint(self.world.random, WAKE_UP_US)
        self.scheduler.call_later(delay_us, partial(self._process_inbox, self.incarnation))

    def _process_inbox(self, incarnation: int) -> None:
        if incarnation != self.incarnation or not self.is_alive:
            return
        self._is_armed = False
        if self._is_loop_stopped:
            return
        arrivals = self.inbox
        self.inbox = []
        events = [event for event in map(self._to_event, arrivals) if event is not None]
        if self._is_first:
            # The first turn has no events: the state machine opens its logs and sends messages. A
            # real process learns of the faults of its disk only after this turn.
            self._is_first = False
            self.handle_events([])
        if isinstance(self.core, BrokerCore):
            events = self.core.confirmation_wait.select_events(events)
        if events and self.is_alive:
            assert self.world is not None
            self.world.write_delay_us = self.write_delay_us
            self.handle_events(events)

    def _to_event(self, arrival: Arrival) -> Event | None:
        assert self.world is not None
        if isinstance(arrival, EncodedMessage):
            return self.world.decode_unless_stale(arrival)
        if isinstance(arrival, ClientFrame):
            self.asked_since_gap.add(identify_request(arrival.connection, arrival.frame))
            return self.world.make_request_event(arrival.connection, arrival.frame)
        return arrival

    def handle_events(self, events: list[Event]) -> None:
        """Let the state machine handle one batch of events (a turn), and carry out its output. A
        `DiskError` terminates the process, as in reality. Any other exception is a bug and is
        raised."""
        assert self.core is not None and self.world is not None
        self.turns += 1
        self.world.changed.clear()
        try:
            run_turn(self.core, events, self._turn, self.world)
        except KilledInTurn:
            self.died_in_turn = True
            self.watch(self, events)
            self.ended(self, KILLED, "")
            return
        except DiskError as error:
            self.world.trace(self._turn.traces)
            self.ended(self, FAILED, str(error))
            return
        self.watch(self, events)
        # The minimal state machines of tests never exit by themselves.
        if isinstance(self.core, BrokerCore | ControllerCore) and self.core.has_stopped:
            self.ended(self, STOPPED, "")
        elif self.world.blocked_us:
            self.wait_for_disk(self.world.blocked_us)
            self.world.blocked_us = 0

    def pause(self) -> None:
        if self.state in (STARTING, RUNNING):
            self._stop_loop()
            self.state = PAUSED

    def resume(self) -> None:
        if self.state == PAUSED:
            self.state = RUNNING
            self._continue_loop()

    def wait_for_disk(self, duration_us: int) -> None:
        """Stop the event loop of a broker for this time, as a write to a slow disk does. Unlike in
        a pause, the thread for heartbeats goes on."""
        self._stop_loop()
        self._is_waiting_for_disk = True
        incarnation = self.incarnation
        broker = self.broker

        def send_from_thread() -> None:
            if self.incarnation == incarnation and self.state in (STARTING, RUNNING):
                assert self.world is not None
                target = COORDINATOR, self.world.known_incarnations.get(COORDINATOR, 0)
                message = StillRunning(broker.epoch)
                self.world.network.send((self.id, incarnation), target, message, ())

        def end_wait() -> None:
            if self.incarnation == incarnation and self.is_alive:
                self._is_waiting_for_disk = False
                self._continue_loop()

        for after_us in range(0, duration_us, broker.parts.channel.heartbeat_ms * MS):
            self.scheduler.call_later(after_us, send_from_thread)
        self.scheduler.call_later(duration_us, end_wait)

    @property
    def _is_loop_stopped(self) -> bool:
        return self.state == PAUSED or self._is_waiting_for_disk

    def _stop_loop(self) -> None:
        if not self._is_loop_stopped:
            self.paused_us = self.scheduler.now_us

    def _continue_loop(self) -> None:
        if self._is_loop_stopped:
            return
        gap_ms = (self.scheduler.now_us - self.paused_us) // MS
        if gap_ms > self.session_timeout_ms:
            self.inbox.insert(0, ProcessStalled(gap_ms))
            self.asked_since_gap.clear()
        self._schedule_turn()

    def end_incarnation(self, state: ProcessStateName, restart: RestartKind) -> None:
        """Mark the process as exited with this `state`, and drop its state machine and inbox.
        `restart` tells its next start how it ended."""
        if self.world is not None:
            self.world.is_alive = False
        if self.state == RUNNING and self.scheduler.now_us - self._started_us >= REPAIR_MS * MS:
            self.damaged_files = 0
        self.state = state
        self.restart = restart
        self.core = None
        self.inbox.clear()

    def record_damage(self, files: int = 1) -> None:
        """Record that a fault has damaged files of the process, which does not run. `files` is how
        many of them may have a log start offset."""
        self.was_damaged = True
        self.damaged_files += files

    @property
    def logs_with_failed_append(self) -> list[AppendOwner]:
        """The logs to which an append has failed since the process was last started."""
        return self.world.failed_appends if self.world is not None else []

    @property
    def broker(self) -> BrokerCore:
        """The state machine of this process, which must be a broker that is alive."""
        assert isinstance(self.core, BrokerCore), f"process {self.id} runs no broker"
        return self.core

    @property
    def controller(self) -> ControllerCore:
        """The state machine of this process, which must be the controller and alive."""
        assert isinstance(self.core, ControllerCore), f"process {self.id} runs no controller"
        return self.core

    @property
    def image(self) -> ClusterImage:
        """The metadata image of this broker or controller, which must be alive."""
        return self.controller.image if self.id == COORDINATOR else self.broker.image

    def replica(self, tp: TopicPartition) -> Replica | None:
        """Return this process's replica of a partition. Returns None when the process has no such
        replica, is the controller, or is not alive."""
        if self.id == COORDINATOR or not self.is_alive:
            return None
        return self.broker.replicas.get(tp)
