"""A simulated cluster: its processes, network, disks and supervisor, all driven by one seed.

    SimCluster(seed)
      scheduler     the simulated clock, and everything that will happen
      network       messages between processes              delays, losses, cuts
      processes     the coordinator and the brokers         kill, pause, power failure
      connections   connections of clients to brokers
      ledger        what the leaders have acknowledged      out of reach of all faults
      watchers      functions that are called after every turn of every process

The simulated supervisor numbers incarnations, announces processes, and sends notices of their
exits. Its messages are delayed but never lost, as on a local socket.

Each part has its own random numbers, from the seed and the part's name. So a change of one part
does not change the others, and a seed always gives the same trace, whatever PYTHONHASHSEED is.
"""

from __future__ import annotations

import hashlib
import itertools
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from random import Random
from typing import Protocol

from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.basics.restart_kind import RestartKind
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.metadata.offset_files import read_applied_offset
from kcluster.core.traces import Trace
from kcluster.core.turn import ConnectionClosed, Event, Files, Reply, StateMachine
from kcluster.sim.compactors import SimCompactorPool
from kcluster.sim.disk import SimDisk
from kcluster.sim.ledger import SimLedger
from kcluster.sim.network import EncodedMessage, NetworkConditions, SimNetwork
from kcluster.sim.process import (
    KILLED,
    RUNNING,
    STARTING,
    STOPPED,
    ClientFrame,
    RequestId,
    SimProcess,
)
from kcluster.sim.scheduler import MS, Scheduler, fast_randint
from kcluster.sim.world import SimWorld
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.clock_moves import MoveClock
from kcluster.wire.bus.servers import ProcessStateName

SUPERVISOR_INCARNATION = 1
CLIENT_DELAY_US = (50, 200)


@dataclass(frozen=True, slots=True, kw_only=True)
class StateMachineArguments:
    """The arguments with which the state machine of a new simulated process is created."""

    id: int
    incarnation: int
    files: Files
    random: Random
    restart: RestartKind
    settings: dict[str, str]
    brokers: int
    endpoint: str
    follows_silent_end: bool = False
    applied_offset: int = 0
    """How far any broker has applied the metadata, according to its files."""


CoreFactory = Callable[[StateMachineArguments], StateMachine]


class ClientEndpoint(Protocol):
    """The client's side of a connection."""

    def on_response(self, connection: int, frame: bytes) -> None: ...

    def on_response_sent(self, connection: int, frame: bytes) -> None:
        """Observe a response that the broker has just sent. Called at the end of the broker's
        turn."""
        ...

    def on_closed(self, connection: int) -> None: ...


class StepLimit(AssertionError):
    """The simulation has made too many steps, as when processes send messages without end."""


class NotReached(AssertionError):
    """A condition did not become true in time."""


class SimCluster:
    def __init__(
        self,
        seed: int | str,
        *,
        make_broker: CoreFactory,
        make_controller: CoreFactory,
        brokers: int = 3,
        settings: dict[str, str] | None = None,
        steps_max: int = 3_000_000,
    ) -> None:
        self.seed = seed
        self.settings = dict(settings or {})
        self.broker_ids = list(range(1, brokers + 1))
        self.scheduler = Scheduler()
        self.network = SimNetwork(
            scheduler=self.scheduler,
            random=self.named_random("network"),
            deliver=self._deliver_message,
            noise=self.named_random("noise"),
        )
        self.make = {COORDINATOR: make_controller, **dict.fromkeys(self.broker_ids, make_broker)}
        self.watchers: list[Callable[[SimProcess, list[Event]], None]] = []
        self.listeners: list[Callable[[SimProcess, Trace], None]] = []
        """Called with every trace."""
        self.starting_hooks: list[Callable[[SimProcess], None]] = []
        """Called with each new process before its first turn."""
        self.ending_hooks: list[Callable[[SimProcess, ProcessStateName], None]] = []
        """Called with the next state of a process that ends, while its state machine exists."""
        self.ended_hooks: list[Callable[[SimProcess, str], None]] = []
        """Called after the end of a process, with the reason as the journal has it."""
        session_ms = int(self.settings.get("broker.session.timeout.ms", "3000"))
        self.processes: dict[int, SimProcess] = {}
        for id in (COORDINATOR, *self.broker_ids):
            self.processes[id] = SimProcess(
                id=id,
                scheduler=self.scheduler,
                disk=SimDisk(),
                watch=self._on_turn_end,
                ended=self._on_process_exit,
                session_timeout_ms=session_ms,
            )
        self.connections = SimConnections(self)
        self.ledger = SimLedger()
        self.compactors = SimCompactorPool(
            scheduler=self.scheduler,
            stream=self.named_random,
            note=self.log_line,
            note_fault=self.log_fault,
            tell=self._send_from_supervisor,
        )
        self.ready: set[tuple[int, int]] = set()
        """(id, incarnation) of each process that has reported to be ready."""
        self.journal: list[str] = []
        """One line for each trace and each operation. `journal_digest` is a hash of it."""
        self.fault_effects: dict[int, list[str]] = {}
        """The lines of the journal that say what faults did, by their time in ms."""
        self.steps_max = steps_max
        self.ahead_ms = 0
        """How far the clock of the cluster was moved ahead of the true time."""
        self._incarnations = 0
        self.sync_us = (200, 3000)
        """How long the disks take for an fsync."""
        self.supervisor_us = (200, 2000)
        """How long messages of the supervisor take."""
        self.silent_share = 0.0
        """The share of the kills and failures of brokers that the supervisor does not report."""
        self.silent: set[int] = set()
        """The brokers that have died without the supervisor reporting it, and have not been ready
        since."""
        self._random_silence = self.named_random("silence")
        self._random_supervisor = self.named_random("supervisor")
        self._supervisor_last_us: dict[int, int] = {}

    @property
    def now_ms(self) -> int:
        return self.scheduler.now_ms

    def named_random(self, name: str) -> Random:
        return seeded_random(self.seed, name)

    # --- time -----------------------------------------------------------------------------

    def run(self, duration_ms: int) -> None:
        until_us = self.scheduler.now_us + duration_ms * MS
        if not self.scheduler.run(until_us, self.steps_max):
            raise StepLimit(f"seed {self.seed}: more than {self.steps_max} steps")

    def run_until(
        self,
        condition: Callable[[], bool],
        bound_ms: int,
        goal: str | Callable[[], str] = "",
        *,
        every_ms: int = 10,
    ) -> None:
        """Run until `condition` holds. Raises NotReached after `bound_ms` of simulated time."""
        end_us = self.scheduler.now_us + bound_ms * MS
        while not condition():
            if self.scheduler.now_us >= end_us:
                missing = goal if isinstance(goal, str) else goal()
                raise NotReached(f"seed {self.seed}: not within {bound_ms} ms: {missing}")
            self.run(every_ms)

    # --- operations -----------------------------------------------------------------------

    def start_all(self) -> None:
        for id in self.processes:
            self.start(id)

    def start(self, id: int) -> None:
        process = self.processes[id]
        if process.is_alive:
            return
        self._incarnations += 1
        incarnation = self._incarnations
        self.log_line(f"start {process_label(id)} incarnation {incarnation} {process.restart}")
        world = SimWorld(
            id=id,
            incarnation=incarnation,
            scheduler=self.scheduler,
            disk=process.disk,
            network=self.network,
            connections=self.connections,
            random=self.named_random(f"world {max(id, 0)} {incarnation}"),
            post=process.add_to_inbox,
            tell=lambda trace: self._on_trace(process, trace),
            on_replies=self.connections.run_finished_hooks,
        )
        world.sync_us = process.sync_us or self.sync_us
        world.wall_skew_ms = process.wall_skew_ms
        brokers = [self.processes[broker_id] for broker_id in self.broker_ids]
        arguments = StateMachineArguments(
            id=id,
            incarnation=incarnation,
            files=process.disk,
            random=self.named_random(f"core {max(id, 0)} {incarnation}"),
            restart=process.restart,
            settings=self.settings,
            brokers=len(self.broker_ids),
            endpoint=_bus_endpoint(id, incarnation),
            follows_silent_end=id in self.silent,
            applied_offset=max(read_applied_offset(other.disk) for other in brokers),
        )
        core = self.make[id](arguments)
        if isinstance(core, BrokerCore):
            core.state.ledger = self.ledger
        process.begin_incarnation(incarnation, world, core)
        for hook in self.starting_hooks:
            hook(process)
        process.schedule_first_turn()
        self.broadcast_process_states()
        self.network.deliver_held_messages(id)

    def kill(self, id: int) -> None:
        """Kill a process, as SIGKILL does. All bytes that it has written survive."""
        process = self.processes[id]
        if process.is_alive:
            self.log_fault(f"kill {process_label(id)}")
            self._on_process_exit(process, KILLED)

    def kill_after_operations(self, id: int, operations: int) -> None:
        """Schedule a kill in the middle of a process's work: just before its n-th disk operation,
        message or response from now, where n is `operations`."""
        world = self.processes[id].world
        if world is not None and self.processes[id].is_alive:
            world.kill_at = world.operations + operations

    def lose_power(self, id: int) -> None:
        """Kill a process and lose bytes that it had not synced, as in a power failure."""
        process = self.processes[id]
        self.log_fault(f"lose power {process_label(id)}")
        if process.is_alive:
            self._on_process_exit(process, KILLED)
        process.disk.lose_power(self.named_random(f"power {max(id, 0)} {self.scheduler.now_us}"))
        process.restart = RestartKind.LOSSY

    def pause(self, id: int) -> None:
        self.log_fault(f"pause {process_label(id)}")
        self.processes[id].pause()
        self.broadcast_process_states()

    def resume(self, id: int) -> None:
        self.log_line(f"resume {process_label(id)}")
        self.processes[id].resume()
        self.broadcast_process_states()

    def set_fsync_latency(self, id: int, sync_us: tuple[int, int] | None) -> None:
        """Set how long an fsync of this process takes. None restores the default."""
        process = self.processes[id]
        if sync_us != process.sync_us:
            self.log_fault(f"disk of {process_label(id)}: fsync {sync_us or self.sync_us} us")
        process.sync_us = sync_us
        if process.world is not None:
            process.world.sync_us = sync_us or self.sync_us

    def set_write_delay(self, id: int, delay_us: int) -> None:
        """Set how long a broker's event loop blocks in each turn that writes. 0 ends the fault."""
        process = self.processes[id]
        if delay_us != process.write_delay_us:
            self.log_fault(f"disk of {process_label(id)}: writes block for {delay_us} us")
        process.write_delay_us = delay_us

    def set_clock_skew(self, id: int, skew_ms: int) -> None:
        """Set how far the wall clock of a process is ahead of the true time."""
        process = self.processes[id]
        if skew_ms != process.wall_skew_ms:
            self.log_fault(f"clock of {process_label(id)}: {skew_ms} ms")
        process.wall_skew_ms = skew_ms
        if process.world is not None:
            process.world.wall_skew_ms = skew_ms

    def advance_clock(self, by_ms: int) -> None:
        """Move the clock of the cluster forward, as `kcluster clock advance` does.

        If the controller does not run, the next call also makes up for this jump."""
        self.ahead_ms += by_ms
        self.log_fault(f"clock of the cluster: {self.ahead_ms} ms ahead")
        message = MoveClock(self.ahead_ms, self.ahead_ms)

        def notify_brokers() -> None:
            for id in self.broker_ids:
                self._send_from_supervisor(id, message)

        self._send_from_supervisor(COORDINATOR, message)
        for wait_ms in (100, 1000):  # the second message is for brokers that were late
            self.scheduler.call_later(wait_ms * MS, notify_brokers)

    def stop(self, id: int, *, controlled: bool = True) -> None:
        self.log_fault(f"stop {process_label(id)}")
        self._send_from_supervisor(id, bus.Stop(controlled))

    def freeze_elections(self) -> None:
        """Stop elections, as `kcluster down` does first."""
        self.log_fault("freeze")
        for id in self.processes:
            self._send_from_supervisor(id, bus.Freeze())

    def cut_link(self, source: int, target: int) -> None:
        self.log_fault(f"cut {process_label(source)} -> {process_label(target)}")
        self.network.cuts.add((source, target))

    def heal_network(self) -> None:
        """End all faults of the network."""
        self.log_fault("heal")
        self.network.cuts.clear()
        self.network.conditions = NetworkConditions()

    def log_line(self, line: str) -> None:
        self.journal.append(f"{self.now_ms:>7} {line}")

    def log_fault(self, line: str) -> None:
        """Write a line to the journal that says what a fault does."""
        self.log_line(line)
        self.fault_effects.setdefault(self.now_ms, []).append(line)

    def journal_digest(self) -> str:
        return hashlib.sha256("\n".join(self.journal).encode()).hexdigest()

    # --- the supervisor -------------------------------------------------------------------

    def broadcast_process_states(self) -> None:
        states = [
            bus.ProcessState(
                id=process.id,
                incarnation=process.incarnation,
                endpoint=_bus_endpoint(process.id, process.incarnation),
                pid=1000 + process.incarnation,
                state=process.state,
                has_silent_end=process.id in self.silent,
            )
            for process in self.processes.values()
            if process.incarnation
        ]
        for id in self.processes:
            self._send_from_supervisor(id, bus.Announce(states))

    def _send_from_supervisor(self, target: int, message: bus.Message) -> None:
        """Send a message of the supervisor: delayed, but in order, and never lost."""
        process = self.processes[target]
        if not process.is_alive:
            return
        envelope = bus.Envelope(
            SUPERVISOR, SUPERVISOR_INCARNATION, target, process.incarnation, message
        )
        frames = EncodedMessage(bus.encode(envelope), ())
        arrival = self.scheduler.now_us + fast_randint(self._random_supervisor, self.supervisor_us)
        arrival = max(arrival, self._supervisor_last_us.get(target, 0))
        self._supervisor_last_us[target] = arrival
        self.scheduler.call_at(arrival, lambda: process.add_to_inbox(frames))

    def _on_process_exit(
        self, process: SimProcess, state: ProcessStateName, error: str = ""
    ) -> None:
        id = process.id
        incarnation = process.incarnation
        reason = f"{state}: {error}" if error else state
        self.log_line(f"ended {process_label(id)} incarnation {incarnation}: {reason}")
        restart = RestartKind.CLEAN if state == STOPPED else RestartKind.CRASH
        if process.restart == RestartKind.LOSSY and (id, incarnation) not in self.ready:
            # The lossy restart is not reported yet, so the next incarnation has to report it.
            restart = RestartKind.LOSSY
        has_crashed = id != COORDINATOR and state != STOPPED
        if has_crashed and self._random_silence.random() < self.silent_share:
            self.log_fault(f"the end of {process_label(id)} is silent")
            self.silent.add(id)
        elif state == KILLED:
            self.silent.discard(id)
        for hook in self.ending_hooks:
            hook(process, state)
        process.end_incarnation(state, restart)
        self.compactors.on_broker_exit(id)
        self.connections.close_all_of_broker(id)
        for hook in self.ended_hooks:
            hook(process, reason)
        self.broadcast_process_states()
        if id not in self.silent:
            for other in self.processes:
                self._send_from_supervisor(other, bus.Died(id, incarnation))

    def _deliver_message(self, target: int, frames: EncodedMessage) -> bool:
        """Deliver a message. Returns False when the process does not run."""
        if target == SUPERVISOR:
            self._handle_supervisor_message(bus.decode(frames.envelope))
            return True
        process = self.processes[target]
        process.add_to_inbox(frames)
        return process.is_alive

    def _handle_supervisor_message(self, envelope: bus.Envelope) -> None:
        process = self.processes[envelope.source]
        is_current = process.incarnation == envelope.source_epoch
        match envelope.message:
            case bus.Ready():
                self.ready.add((process.id, envelope.source_epoch))
                if is_current and process.state == STARTING:
                    process.state = RUNNING
                    self.silent.discard(process.id)
                    self.broadcast_process_states()
            case bus.StartCompaction(number=number) if is_current and process.is_alive:
                self.compactors.start(process, number)
            case bus.Failed(reason=reason):
                self.log_line(f"failed {process_label(process.id)}: {reason}")

    # --- watching -------------------------------------------------------------------------

    def _on_turn_end(self, process: SimProcess, events: list[Event]) -> None:
        for watcher in self.watchers:
            watcher(process, events)
        self.connections.run_response_sent_hooks()

    def _on_trace(self, process: SimProcess, trace: Trace) -> None:
        self.log_line(f"{process_label(process.id)} {trace}")
        for listener in self.listeners:
            listener(process, trace)

    def live_processes(self) -> Iterable[SimProcess]:
        return (process for process in self.processes.values() if process.is_alive)


@dataclass(slots=True)
class _ClientConnection:
    id: int
    process: SimProcess
    client: ClientEndpoint
    to_broker_us: int = 0
    """When the last request arrives. Later ones arrive after it."""
    to_client_us: int = 0
    is_broken: bool = False
    """Whether replies that are under way are lost."""


class SimConnections:
    """The client connections to all brokers. They keep the order of requests and replies, and close
    when the broker's process ends."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self._open: dict[int, _ClientConnection] = {}
        self._numbers = itertools.count(1)
        self._random = cluster.named_random("connections")
        self._left: list[tuple[ClientEndpoint, int, bytes]] = []
        self.request_hooks: list[Callable[[int, bytes], None]] = []
        """Called with the connection and the frame of each request that a client sends."""
        self.finished_hooks: list[Callable[[Sequence[Reply]], None]] = []
        """Called with the replies that a broker is about to send, even to closed connections."""
        self.received_hooks: list[Callable[[RequestId], None]] = []
        """Called when a response reaches a client that still waits for it."""

    def connect(self, id: int, client: ClientEndpoint) -> int | None:
        """Connect to a broker. Returns None when it does not run."""
        process = self._cluster.processes.get(id)
        if process is None or not process.is_alive:
            return None
        number = next(self._numbers)
        self._open[number] = _ClientConnection(number, process, client)
        return number

    def send_request(self, connection: int, frame: bytes) -> None:
        client_connection = self._open.get(connection)
        if client_connection is None:
            return
        for hook in self.request_hooks:
            hook(connection, frame)
        arrival = self._cluster.scheduler.now_us + fast_randint(self._random, CLIENT_DELAY_US)
        client_connection.to_broker_us = arrival = max(arrival, client_connection.to_broker_us)

        def deliver_request() -> None:
            if connection in self._open:
                client_connection.process.add_to_inbox(ClientFrame(connection, frame))

        self._cluster.scheduler.call_at(arrival, deliver_request)

    def close_from_client(self, connection: int) -> None:
        """Close a connection on the client's side."""
        client_connection = self._open.pop(connection, None)
        if client_connection is not None:
            client_connection.process.add_to_inbox(ConnectionClosed(connection))

    def break_random_connections(self, id: int, random: Random) -> None:
        """Close some connections of a broker on both sides. Frames that are under way are lost."""
        for connection in list(self._open.values()):
            if connection.process.id == id and random.random() < 0.5:
                connection.process.add_to_inbox(ConnectionClosed(connection.id))
                connection.is_broken = True
                self.close(connection.id)

    def run_finished_hooks(self, replies: Sequence[Reply]) -> None:
        for hook in self.finished_hooks:
            hook(replies)

    def run_response_sent_hooks(self) -> None:
        left = self._left
        self._left = []
        for client, connection, frame in left:
            client.on_response_sent(connection, frame)

    def reply(self, connection: int, frame: bytes, after_us: int = 0) -> None:
        client_connection = self._open.get(connection)
        if client_connection is None:
            return
        leaves_us = self._cluster.scheduler.now_us + after_us
        client_connection.to_client_us = max(client_connection.to_client_us, leaves_us)
        self._left.append((client_connection.client, connection, frame))

        def deliver_response() -> None:
            if not client_connection.is_broken:
                client_connection.client.on_response(connection, frame)

        self._deliver_in_order(client_connection, deliver_response)

    def mute(self, connection: int, ms: int) -> None:
        client_connection = self._open.get(connection)
        if client_connection is not None:
            until_us = self._cluster.scheduler.now_us + ms * MS
            client_connection.to_broker_us = max(client_connection.to_broker_us, until_us)

    def close(self, connection: int) -> None:
        client_connection = self._open.pop(connection, None)
        if client_connection is not None:
            self._deliver_in_order(
                client_connection, lambda: client_connection.client.on_closed(connection)
            )

    def close_all_of_broker(self, id: int) -> None:
        for connection in list(self._open.values()):
            if connection.process.id == id:
                self.close(connection.id)

    def _deliver_in_order(self, connection: _ClientConnection, action: Callable[[], None]) -> None:
        arrival = self._cluster.scheduler.now_us + fast_randint(self._random, CLIENT_DELAY_US)
        connection.to_client_us = arrival = max(arrival, connection.to_client_us)
        self._cluster.scheduler.call_at(arrival, action)


def seeded_random(seed: int | str, name: str) -> Random:
    """Return random numbers that depend only on the seed and the name."""
    return Random(f"{seed}/{name}")


def _bus_endpoint(id: int, incarnation: int) -> str:
    return f"sim://{id}/{incarnation}"


def process_label(id: int) -> str:
    """The name of a process in the journal."""
    return "coordinator" if id == COORDINATOR else str(id)
