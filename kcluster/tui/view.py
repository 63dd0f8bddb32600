"""Holds the data that the TUI shows, and changes it for keys. It does not use Textual.

`View.update` takes each new snapshot with the events since the last one. While the TUI is
frozen, the view collects them without showing them, and catches up afterwards.
"""

from __future__ import annotations

import heapq
import itertools
import time
from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final, Literal, NamedTuple, Protocol

import msgspec

from kcluster.basics.addresses import format_address
from kcluster.basics.command_hints import runnable
from kcluster.basics.process_ids import COORDINATOR, MONITORING_CLIENT_ID, bus_address_of_id
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.observe.diagnosis.availability import find_effects, partition_names
from kcluster.observe.diagnosis.problems import ENDED, Problem, diagnose, way_back
from kcluster.observe.diagnosis.steps import Step
from kcluster.observe.diagnosis.texts import describe_warnings
from kcluster.observe.snapshot import (
    BrokerStatus,
    ClusterSnapshot,
    ExternalStatus,
    PartitionStatus,
    ReplicaRole,
    ReplicaStatus,
    ServerState,
)
from kcluster.observe.timeline.outages import Outage, OutageTimeline
from kcluster.observe.timeline.timeline import Timeline
from kcluster.observe.watch import ClusterUpdate
from kcluster.observe.write_stalls import STALL_MS, StallTracker, WriteStall
from kcluster.tools.chaos.load.status_files import PublishedLoad
from kcluster.tui.keys import KeyBinding
from kcluster.tui.overview.broker_lag_history import BrokerLagHistory
from kcluster.tui.overview.load_figures import LoadState, OtherTerminalLoads
from kcluster.tui.overview.topic_sizes import TopicSizes
from kcluster.tui.overview.traffic_history import TrafficHistory
from kcluster.tui.overview.write_rates import write_rate
from kcluster.tui.widgets.colours import EITHER, Palette
from kcluster.tui.widgets.lines import Line, clean
from kcluster.tui.widgets.names import Names
from kcluster.tui.widgets.symbols import UNICODE, Symbols
from kcluster.wire.bus.events import NO_BROKER, ROUTINE_TYPES, ClusterEvent

if TYPE_CHECKING:
    from kcluster.client.admin import Admin
    from kcluster.client.transport.connect import ConnectionTarget
    from kcluster.registry.client import RegistryClient
    from kcluster.tui.groups.watch import GroupWatch

EVENTS_MAX = 2_000
"""The number of events that the view keeps."""
EVENTS_BEFORE = 500
"""The view begins with this many events of the journal, and older ones that are not routine."""
INTERVALS_MAX = 20
"""Outages keep their own facts, so the timeline needs only the recent past."""
DONE_MAX = 200
"""The number of key presses that `View.done` keeps."""
PAST_STEP_MS = 1_000
"""The time between two snapshots in `View.past`."""
PAST_MAX = 6
"""The number of snapshots that `View.past` keeps."""

NOTE_MS = 6_000
"""How long a note replaces the list of keys in the last line."""

BOOTSTRAP_MORE = 3
"""The number of brokers of an external cluster that clients try besides the bootstrap address."""

LEVELS = ("main", "all", "chaos", "election", "isr", "segment", "group")
"""Which events are shown: the main ones, all, or one type. `main` leaves out which partitions
clients read, the details of rebalances, and what each replica does after an election or a change of
an ISR."""

EXTERNAL_LEVELS = ("main", "broker", "election", "isr", "topic", "group")
"""The levels for an external cluster. All its events count as main events."""

NOT_MAIN = frozenset({"role", "log", "reader", "member"})

DOWN: Final[tuple[ServerState, ...]] = (*ENDED, "paused")
"""The states from which the key `r` brings a process back."""

COMMAND = "command"
"""The type of events about what this TUI did itself."""


class RecordedKeyPress(NamedTuple):
    """Something that the user has done in this TUI."""

    action: str
    """The action of the key, such as kill, or page for the letter of a page."""
    page: str
    """The name of the page on which the key was pressed."""
    about: str
    """What the action was about, such as the selected broker's id or the name of a page."""


class BackgroundLesson(Protocol):
    """A page that stays active while others are shown, such as the open lesson."""

    def advance_lesson(self, update: ClusterUpdate) -> None:
        """Handle a new state of the cluster."""

    def task_banner_lines(self, width: int, *, is_x_taken: bool) -> list[Line]:
        """Draw the lines that other pages show above the list of keys. `is_x_taken` says whether
        the page that is shown uses the key x itself."""

    def run_step_commands(self) -> None:
        """Run the commands of the lesson's current step. The key x calls this, unless the page that
        is shown uses that key itself."""


@dataclass(slots=True, kw_only=True)
class View:
    name: str
    symbols: Symbols = UNICODE
    is_read_only: bool = False
    palette: Palette = EITHER
    external: ConnectionTarget | None = None
    """The address of a cluster that is known only through Kafka's requests, and how to authenticate
    there. None for the local cluster with this `name`."""
    registry: RegistryClient | None = None
    """The schema registry with which keys and values are decoded."""
    snapshot: ClusterSnapshot | None = None
    problem: str = ""
    """Why there are no updates; empty while they arrive. The last state stays visible, dimmed."""
    diagnosis: Sequence[Problem] = ()
    """The problems of the cluster in `snapshot`."""
    effects: Sequence[str] = ()
    """What clients cannot do because of these problems."""
    warnings: Sequence[tuple[str, str]] = ()
    """What the user should know although it is no problem, each with a command line."""
    steps: Sequence[Step] = ()
    """The steps that end the problems, in the order in which they work."""
    traffic: dict[int, TrafficHistory] = field(default_factory=dict)
    broker_lags: dict[int, BrokerLagHistory] = field(default_factory=dict)
    groups: GroupWatch | None = None
    """None until it is needed, because it imports the client. See `group_watch`."""
    topic_names: Names = field(default_factory=Names)
    topic_sizes: TopicSizes = field(default_factory=TopicSizes)
    past: deque[ClusterSnapshot] = field(default_factory=lambda: deque(maxlen=PAST_MAX))
    """Snapshots of the last seconds, from which pages compute rates. The newest is last."""
    recent_events: deque[ClusterEvent] = field(default_factory=lambda: deque(maxlen=EVENTS_MAX))
    timeline: Timeline = field(default_factory=lambda: Timeline(INTERVALS_MAX))
    stall: WriteStall | None = None
    """The partitions whose writes a fault has stopped, at the time of `snapshot`."""
    selected: int = 1
    """The target of all keys for a process: a broker's id, or COORDINATOR. It is the process that
    the user has chosen, or the leader of the partition at which the user aims, or else the first
    process that is down."""
    is_chosen: bool = False
    """Whether the user has chosen the selected process itself, such as by its digit."""
    aims_at_leader: bool = False
    """Whether the user has moved to a partition since. The selection then follows its leader."""
    header_height: int = 1
    """The number of lines of the header, from which a page knows the height of the terminal."""
    level: str = "main"
    is_frozen: bool = False
    note: str = ""
    """The result of the last key, shown in the last line."""
    note_style: str = ""
    note_ms: int = 0
    """Time of the snapshot at which the note was made."""
    notices: Sequence[str] = ()
    """What `kcluster up` has reported before it opened the TUI. It is shown until a key is
    pressed."""
    load: LoadState = field(default_factory=LoadState)
    """The load that this TUI has started last."""
    other_loads: OtherTerminalLoads = field(default_factory=OtherTerminalLoads)
    done: deque[RecordedKeyPress] = field(default_factory=lambda: deque(maxlen=DONE_MAX))
    """What the user has done, the newest last."""
    companion: BackgroundLesson | None = None
    _stalls: StallTracker = field(default_factory=StallTracker)
    _load_topics: set[str] = field(default_factory=set)
    """The topics to which loads were writing at the last call of `update_loads`."""
    _pending: list[ClusterEvent] = field(default_factory=list)
    _pending_snapshot: ClusterSnapshot | None = None
    _paused_ids: frozenset[int] = frozenset()
    _down_ids: Sequence[int] = ()
    _going_down: set[int] = field(default_factory=set)
    """The processes that this TUI takes down, until a snapshot shows that they are down."""
    _seq: itertools.count[int] = field(default_factory=lambda: itertools.count(-2, -1))

    @property
    def is_external(self) -> bool:
        return self.external is not None

    @property
    def cluster_kind(self) -> Literal["external", "local"]:
        """Either "external" or "local": whether the cluster is known only through Kafka's requests,
        or is run by kcluster on this machine. `KeyBinding.only` uses the same values."""
        return "external" if self.is_external else "local"

    @property
    def brokers(self) -> Sequence[BrokerStatus]:
        """The brokers of the last snapshot. Like `partitions`, it is empty before the first."""
        return self.snapshot.brokers if self.snapshot is not None else ()

    @property
    def partitions(self) -> Sequence[PartitionStatus]:
        return self.snapshot.partitions if self.snapshot is not None else ()

    @property
    def external_status(self) -> ExternalStatus | None:
        """The part of the last snapshot that only an external cluster has."""
        return self.snapshot.external if self.snapshot is not None else None

    @property
    def outages(self) -> OutageTimeline:
        return self.timeline.outages

    @property
    def needs_user(self) -> bool:
        """Whether a problem has a cause that no step removes."""
        return any(problem.needs_user for problem in self.diagnosis)

    def partition(self, topic: str, index: int | None) -> PartitionStatus | None:
        return self.snapshot.partition(topic, index) if self.snapshot is not None else None

    def stall_of(self, outage: Outage) -> WriteStall | None:
        """Return the stall if it belongs into the line of this outage. A stall may have several
        causes, so it is shown with the outage that the Overview shows, if that can be one."""
        if self.stall is None or self.snapshot is None or outage is not self.outages.current:
            return None
        # The last write is seen somewhat after it has happened.
        since_ms = self.snapshot.at_ms - self.stall.longest_ms - STALL_MS
        return self.stall if self.outages.can_explain(outage, since_ms) else None

    def available_keys(self, keys: Iterable[KeyBinding]) -> tuple[KeyBinding, ...]:
        """Return the keys that exist for this kind of cluster."""
        kinds = (None, self.cluster_kind)
        return tuple(key for key in keys if key.only in kinds)

    @property
    def can_change_cluster(self) -> bool:
        """Whether the TUI is allowed to change the cluster, and the cluster responds. Otherwise no
        page offers a key that changes it."""
        return not self.is_read_only and self.snapshot is not None and not self.problem

    def can_use(self, key: KeyBinding) -> bool:
        """Whether a key can work now. A load can be stopped also when its cluster is down."""
        stops_load = key.action == "load" and self.load.is_running
        return not key.breaks or self.can_change_cluster or stops_load

    def usable_keys(self, keys: Iterable[KeyBinding]) -> tuple[KeyBinding, ...]:
        """Return the keys that the last line and the help page list now."""
        return tuple(filter(self.can_use, self.available_keys(keys)))

    @property
    def connection_target(self) -> ConnectionTarget:
        """The address to which the TUI's Kafka clients connect. For an external cluster, some
        reachable brokers are added to the bootstrap address, because the broker there may be
        down."""
        from kcluster.client.transport.connect import ConnectionTarget  # noqa: PLC0415 - the start needs no client

        to = self.external
        snapshot = self.snapshot
        if to is None:
            return ConnectionTarget(cluster=self.name)
        if snapshot is None or snapshot.external is None:
            return to
        others = [format_address(b.host, b.port) for b in snapshot.brokers if self.is_reachable(b)]
        addresses = dict.fromkeys([*others[:BOOTSTRAP_MORE], *str(to.where).split(",")])
        return replace(to, where=",".join(addresses))

    def is_reachable(self, broker: BrokerStatus) -> bool:
        """Whether the broker runs, and the TUI can reach it."""
        external = self.external_status
        is_silent = broker.is_silent if external is None else broker.id in external.silent
        return broker.state == "running" and not is_silent

    def role_of(self, replica: ReplicaStatus) -> ReplicaRole | Literal["paused"]:
        """Return the role of a replica, by what the TUI knows of its broker. The snapshot says
        "down" for a paused broker too, and Kafka calls the replicas of a dead broker offline."""
        if replica.broker in self._paused_ids:
            return "paused"
        if replica.role == "offline":
            external = self.external_status
            if external is not None and replica.broker in external.silent:
                return "down"
        return replica.role

    def bootstrap_addresses(self) -> list[str]:
        """Return the addresses with which clients connect.

        The addresses of a local cluster's running brokers come first."""
        if self.snapshot is None:
            return []
        if self.is_external:
            return self.snapshot.bootstrap.split(",")
        brokers = sorted(self.brokers, key=lambda broker: broker.state != "running")
        return [format_address(broker.host, broker.port) for broker in brokers]

    def group_watch(self) -> GroupWatch:
        """Return the one watch of groups that all pages show."""
        from kcluster.tui.groups.watch import GroupWatch  # noqa: PLC0415 - as above

        if self.groups is None:
            self.groups = GroupWatch()
        return self.groups

    def admin(self, timeout_ms: int | None = None) -> Admin:
        """Connect to the cluster. The caller closes the client."""
        from kcluster.client.admin import connect_admin  # noqa: PLC0415 - as above
        from kcluster.client_core.admin import OPERATION_MS  # noqa: PLC0415 - as above

        admin = connect_admin(
            self.connection_target, timeout_ms or OPERATION_MS, client_id=MONITORING_CLIENT_ID
        )
        if self.is_external:
            try:
                admin.cluster()  # Pages name brokers by id, so the client needs their addresses.
            except BaseException:
                admin.close()
                raise
        return admin

    # --- updates --------------------------------------------------------------------------

    def update(self, update: ClusterUpdate) -> None:
        self.problem = ""
        if update.journal is not None:
            self._begin_with_journal(update.journal)
        if self.companion is not None:
            self.companion.advance_lesson(update)
        if update.snapshot.external is None:
            # The tracker has to see when writes stop, also while the TUI is frozen.
            self._stalls.update(update.snapshot, update.events)
        if self.is_frozen:
            self._pending_snapshot = update.snapshot
            self._pending = (self._pending + update.events)[-EVENTS_MAX:]
            return
        self._apply_snapshot(update.snapshot, update.events)

    def is_changed_by(self, update: ClusterUpdate) -> bool:
        """Whether an update needs a new frame. An idle cluster needs one only once a second, for
        its clocks. A lesson may go on with any update."""
        old = self.snapshot
        new = update.snapshot
        if old is None or update.events or update.journal is not None:
            return True
        if self.problem or self.companion is not None:
            return True
        if old.at_ms // 1000 != new.at_ms // 1000:
            return True
        return msgspec.structs.replace(new, at_ms=old.at_ms, up_ms=old.up_ms) != old

    def _begin_with_journal(self, journal: Sequence[ClusterEvent]) -> None:
        """Replace the past by the journal of a supervisor, whose cluster may have been emptied."""
        self.is_frozen = False
        self.timeline = Timeline(INTERVALS_MAX)
        self.timeline.apply_journal(journal)
        self._stalls = StallTracker()
        self.past.clear()
        self.traffic.clear()
        self.broker_lags.clear()
        first_ms = journal[0].at_ms if journal else 0
        known = (*self.recent_events, *self._pending)
        commands = [event for event in known if event.type == COMMAND and event.at_ms >= first_ms]
        older = (event for event in journal[:-EVENTS_BEFORE] if event.type not in ROUTINE_TYPES)
        events = itertools.chain(older, journal[-EVENTS_BEFORE:])
        self.recent_events.clear()
        self.recent_events.extend(heapq.merge(events, commands, key=lambda event: event.at_ms))
        self._pending = []
        self._pending_snapshot = None

    def add_command_event(self, text: str, broker: int = NO_BROKER) -> None:
        """Add an event about an action of this TUI. `text` is the equivalent command line, or its
        error. The sequence number is negative, unlike the numbers of the journal."""
        seq = next(self._seq)
        now_ns = time.time_ns()
        at_ms = now_ns // 1_000_000
        event = ClusterEvent(
            seq=seq,
            at_ms=at_ms,
            monotonic_ns=now_ns,
            process=-1,
            incarnation=0,
            type=COMMAND,
            event="Command",
            text=text,
            broker=broker,
        )
        (self._pending if self.is_frozen else self.recent_events).append(event)

    def toggle_freeze(self) -> None:
        self.is_frozen = not self.is_frozen
        if not self.is_frozen:
            snapshot = self._pending_snapshot
            self._pending_snapshot = None
            events = self._pending
            self._pending = []
            if snapshot is not None:
                self._apply_snapshot(snapshot, events)
            else:
                self.recent_events.extend(events)

    def _apply_snapshot(self, snapshot: ClusterSnapshot, events: list[ClusterEvent]) -> None:
        if snapshot.partitions is not self.partitions:
            self.topic_names.update(partition.topic for partition in snapshot.partitions)
        self.snapshot = snapshot
        self.diagnosis = diagnose(snapshot)
        self.effects = _summarize_effects(snapshot) if self.diagnosis else ()
        self.warnings = [(text, runnable(command)) for text, command in describe_warnings(snapshot)]
        self.steps = way_back(self.diagnosis)
        if not self.past or snapshot.at_ms - self.past[-1].at_ms >= PAST_STEP_MS:
            self.past.append(snapshot)
        self._keep_events(events)
        if self.note and snapshot.at_ms - self.note_ms > NOTE_MS:
            self.note = ""
        if snapshot.external is None:
            self.timeline.apply(event for event in events if event.type != COMMAND)
            self.outages.observe(snapshot)
            self.stall = self._stalls.find_stall()
            if (outage := self.outages.current) and (stall := self.stall_of(outage)):
                outage.note_stall(stall.longest_ms)
            self._sample_traffic_and_cpu(snapshot)
        else:
            self._sample_record_rates(snapshot)
        for broker in snapshot.brokers:
            if broker.id not in self.broker_lags:
                self.broker_lags[broker.id] = BrokerLagHistory()
            self.broker_lags[broker.id].update(broker, snapshot.at_ms)
        self._paused_ids = frozenset(
            broker.id for broker in snapshot.brokers if broker.state == "paused"
        )
        self._update_selection(snapshot)

    def _update_selection(self, snapshot: ClusterSnapshot) -> None:
        """Select the first process that is down, unless the user has made a choice. A choice ends
        when its process comes back, or when another one goes down without a key of this TUI.

        The coordinator is selected without a choice only while it is down, as after `kcluster
        down`. Then the selection returns to the first broker."""
        down = [id for id in self._selectable_ids() if self.state_of(id) in DOWN]
        is_back = self.selected in self._down_ids and self.selected not in down
        leaves_coordinator = is_back and self.selected == COORDINATOR and not self.is_chosen
        if leaves_coordinator or self.selected not in self._selectable_ids():
            self.selected = snapshot.brokers[0].id if snapshot.brokers else COORDINATOR
            self.is_chosen = False
        if is_back or set(down).difference(self._down_ids, self._going_down):
            self.is_chosen = False
            self.aims_at_leader = False
        self._down_ids = down
        self._going_down.difference_update(down)
        if down and not (self.is_chosen or self.aims_at_leader):
            self.selected = down[0]

    def _keep_events(self, events: Sequence[ClusterEvent]) -> None:
        """Add events. To make room, the older routine events go first."""
        kept = self.recent_events
        if events and len(kept) + len(events) > EVENTS_MAX:
            older = [kept.popleft() for _ in range(len(kept) // 2)]
            kept.extendleft(event for event in reversed(older) if event.type not in ROUTINE_TYPES)
        kept.extend(events)

    def _sample_traffic_and_cpu(self, snapshot: ClusterSnapshot) -> None:
        at_ms = snapshot.at_ms
        self.traffic.setdefault(COORDINATOR, TrafficHistory()).update(snapshot.coordinator, at_ms)
        for broker in snapshot.brokers:
            self.traffic.setdefault(broker.id, TrafficHistory()).update(broker, at_ms)

    def _sample_record_rates(self, snapshot: ClusterSnapshot) -> None:
        """Add up the rates of the partitions that each broker leads."""
        rates: dict[int, float] = {}
        for partition in snapshot.partitions:
            if (rate := self.records_per_s(partition)) is not None:
                rates[partition.leader] = rates.get(partition.leader, 0.0) + rate
        self.traffic = {b.id: self.traffic.get(b.id) or TrafficHistory() for b in snapshot.brokers}
        for broker in snapshot.brokers:
            is_up = self.is_reachable(broker)
            rate = rates.get(broker.id) if broker.leads and is_up else 0.0
            self.traffic[broker.id].add_record_rate(rate, snapshot.at_ms, is_running=is_up)

    def records_per_s(self, partition: PartitionStatus) -> float | None:
        """Return the write rate of a partition, or None if it is not known."""
        if self.snapshot is None:
            return None
        external = self.snapshot.external
        if external is None:
            return write_rate(partition, self.snapshot.at_ms, self.past)
        if partition.leader in external.silent:
            return None
        return external.records_per_s.get(partition.topic, {}).get(partition.partition)

    @property
    def shown_load(self) -> LoadState:
        """The load whose statistics the Overview shows: one that runs, preferably the TUI's own, or
        else the one that ended last."""
        other = self.other_loads.newest
        if other is None or self.load.is_running:
            return self.load
        return other if other.is_running or other.ended_ms >= self.load.ended_ms else self.load

    def update_loads(self, loads: Sequence[PublishedLoad]) -> None:
        """Take the present state of all loads, including the TUI's own. No more writes are expected
        in a topic whose last load has stopped writing, so its stall ends."""
        self.other_loads.update(loads)
        topics = {load.topic for load in loads if load.phase == "running"}
        for topic in self._load_topics - topics:
            self._stalls.forget_writes(topic)
        self._load_topics = topics

    # --- brokers --------------------------------------------------------------------------

    @property
    def selected_process_name(self) -> str:
        return f"broker {self.selected}" if self.selected != COORDINATOR else "the coordinator"

    @property
    def selected_process_state(self) -> ServerState | Literal[""]:
        return self.state_of(self.selected)

    def state_of(self, id: int) -> ServerState | Literal[""]:
        """Return the state of a broker, or of COORDINATOR."""
        for broker in self.brokers:
            if broker.id == id:
                return broker.state
        return self.snapshot.coordinator.state if self.snapshot is not None else ""

    @property
    def broker_hotkeys(self) -> str:
        """The digits that select a broker: 1-3, or 1 where there is one broker."""
        ids = [broker.id for broker in self.brokers if broker.id < 10]
        return f"{ids[0]}-{ids[-1]}" if len(ids) > 1 else "".join(map(str, ids))

    def _selectable_ids(self) -> list[int]:
        """Return the ids of the processes that can be selected."""
        if self.snapshot is None:
            return []
        ids = [broker.id for broker in self.snapshot.brokers]
        return [COORDINATOR, *ids] if self.snapshot.external is None else ids

    def select_next_process(self, by: int) -> None:
        if ids := self._selectable_ids():
            self.select_process(ids[(ids.index(self.selected) + by) % len(ids)])

    def select_process(self, id: int) -> bool:
        """Select the process. Returns False when there is no such broker."""
        ids = self._selectable_ids()
        id = bus_address_of_id(id, ids)
        if id not in ids:
            return False
        self.selected = id
        self.is_chosen = True
        self.aims_at_leader = False
        return True

    def follow_leader(self, partition: PartitionStatus | None) -> None:
        """Select the leader of the partition under the cursor, if the user aims at it."""
        if not self.aims_at_leader or self.is_external:
            return
        if partition is not None and not partition.is_offline:
            self.selected = partition.leader
            self.is_chosen = False

    def expect_down(self, id: int) -> None:
        """Select a process that this TUI takes down, so that `r` brings it back."""
        if self.select_process(id) and id not in self._down_ids:
            self._going_down.add(id)

    # --- events ---------------------------------------------------------------------------

    def filtered_events(self) -> list[ClusterEvent]:
        """The events that `level` selects, oldest first."""
        if self.level == "all":
            return list(self.recent_events)
        if self.level == "main":
            return [event for event in self.recent_events if event.type not in NOT_MAIN]
        return [event for event in self.recent_events if event.type == self.level or event.seq < -1]

    def cycle_event_filter(self) -> None:
        self.level = next_in_cycle(EXTERNAL_LEVELS if self.is_external else LEVELS, self.level)

    def show_note(self, text: str, style: str = "") -> None:
        self.note = clean(text)
        self.note_style = style
        self.note_ms = self.snapshot.at_ms if self.snapshot is not None else 0


def _summarize_effects(snapshot: ClusterSnapshot) -> list[str]:
    """Return what clients cannot do, beginning with what affects most partitions of users."""
    by_what: dict[str, list[PartitionStatus]] = {}
    for effect, partitions in find_effects(snapshot).items():
        by_what.setdefault(effect.what, []).extend(partitions)
    order = sorted(
        by_what, key=lambda what: -sum(p.topic not in INTERNAL_TOPICS for p in by_what[what])
    )
    return [f"{what}: {partition_names(by_what[what], most=1)}" for what in order]


def next_in_cycle(values: Sequence[str], value: str) -> str:
    """Return the item of `values` after `value`. The first item follows the last."""
    return values[(values.index(value) + 1) % len(values)]
