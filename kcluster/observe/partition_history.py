"""The history of a partition with the cause of each change, as `kcluster why` shows it. No I/O.

    events --> Timeline: what each process was doing --> ProcessCauses
           '-> sorted by time --> changes of the partition, each with a chain of causes

Gaps are shown as gaps: a journal that begins later than the partition, missing events, and a change
whose cause no event contains (UNKNOWN).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Literal, TypeAlias

import msgspec

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.wording import pluralize
from kcluster.core import traces as t
from kcluster.core.traces import ControllerCause
from kcluster.observe.event_traces import (
    LossUndone,
    RecordsLost,
    Restored,
    convert_event,
    is_kind,
    trace_of,
)
from kcluster.observe.leaderships import UNSAFE_SOURCES, Leadership, LeadershipTracker
from kcluster.observe.loss_texts import describe_offsets, state_lost_records
from kcluster.observe.process_causes import (
    UNKNOWN,
    FormatTime,
    ProcessCauses,
    TurnKey,
    exit_cause,
    format_elapsed,
    loop_iteration_key,
)
from kcluster.observe.timeline.intervals import time_order
from kcluster.observe.timeline.partitions import FENCING_CAUSES
from kcluster.observe.timeline.timeline import Timeline
from kcluster.wire.bus.events import (
    ClusterEvent,
    describe_log_behind,
    first_event_after_gap,
    format_isr,
    format_leader,
    format_replicas,
    log_reset_cause,
)

SOURCES = {
    "elr": "elected from the ELR",
    "unclean": "elected uncleanly, so records may be missing",
    "lossy": "elected by unclean recovery, so records may be missing",
    "preferred": "the preferred leader",
}
"""By the `source` of an election: how the new leader was chosen."""

ChangeKind: TypeAlias = Literal[
    "created", "deleted", "leader", "isr", "leads", "committed", "truncated", "reset", "lost",
    "returned", "offline", "reassign", "restored", "gap", "ended",
]  # fmt: skip


class PartitionChange(msgspec.Struct, frozen=True, kw_only=True):
    seq: int
    at_ms: int
    """The wall-clock time of the change."""
    kind: ChangeKind
    """A gap is where events are missing, and "ended" is the earlier exit of a process."""
    text: str
    causes: list[str] = []
    """A chain with the nearest cause first. Empty for a change that needs no explanation."""
    leader: int = NO_LEADER
    """The leader after the change; -1 when there is none or it is not known."""
    leader_epoch: int = -1
    isr: list[int] = []
    high_watermark: int = -1
    """The last high watermark that an event reported."""

    def __str__(self) -> str:
        return ": ".join([self.text, *self.causes])


class PartitionHistory(msgspec.Struct, frozen=True):
    topic: str
    partition: int
    is_whole: bool
    """Whether the history begins with the creation of the partition."""
    journal_begins_ms: int
    """From this wall time on, the journal has the events of partitions."""
    changes: list[PartitionChange]
    leaderships: list[Leadership]
    earlier_ends: list[PartitionChange] = []
    """The last exit of each process before `journal_begins_ms`, as changes of the kind `ended`.
    Their effect on the partition is not known. Empty if the history is complete."""

    @property
    def tp(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


def explain_partitions(
    events: Sequence[ClusterEvent], tps: Iterable[TopicPartition], format_clock: FormatTime
) -> dict[TopicPartition, PartitionHistory]:
    """Return the history of each partition, with the cause of each change. `events` are in journal
    order. If none is about a partition, its history has no changes."""
    timeline = Timeline(has_partitions=False)
    journal = timeline.apply_journal(events)
    causes = ProcessCauses(timeline, format_clock)
    builders = {tp: _HistoryBuilder(tp, causes) for tp in tps}
    topics: dict[str, list[_HistoryBuilder]] = {}
    for tp, builder in builders.items():
        topics.setdefault(tp.topic, []).append(builder)

    def builders_for_event(event: ClusterEvent) -> list[_HistoryBuilder]:
        if not event.topic:
            return list(builders.values())
        if event.partition < 0:
            return topics[event.topic]
        tp = TopicPartition(event.topic, event.partition)
        return [builders[tp]] if tp in builders else []

    ordered = sorted(
        (event for event in journal if event.topic in topics or is_kind(event, Restored)),
        key=time_order,
    )
    for event in ordered:
        if is_kind(event, t.Elected):
            for builder in builders_for_event(event):
                builder.preload_election(event)
    for event in ordered:
        for builder in builders_for_event(event):
            builder.apply(event)
    first = first_event_after_gap(journal)
    earlier_ends = _exits_before(timeline, first) if first else []
    first = first or next(iter(journal), None)
    return {
        tp: PartitionHistory(
            topic=tp.topic,
            partition=tp.partition,
            is_whole=builder.is_whole,
            journal_begins_ms=first.at_ms if first else 0,
            changes=_insert_journal_gaps(builder.changes, timeline.gaps),
            leaderships=builder.leaderships.entries,
            earlier_ends=[] if builder.is_whole else earlier_ends,
        )
        for tp, builder in builders.items()
    }


def _exits_before(timeline: Timeline, first: ClusterEvent) -> list[PartitionChange]:
    """Return the last exit of each process before this event."""
    exits = {}
    for id, intervals in timeline.processes.intervals.items():
        for interval in intervals:
            if (died := interval.died) is not None and died.seq < first.seq:
                exits[id] = PartitionChange(
                    seq=died.seq,
                    at_ms=died.at_ms,
                    kind="ended",
                    text=f"{died.subject} exited",
                    causes=[exit_cause(interval)],
                )
    return sorted(exits.values(), key=attrgetter("seq"))


def _insert_journal_gaps(
    changes: Sequence[PartitionChange], gaps: Iterable[tuple[ClusterEvent, ClusterEvent]]
) -> list[PartitionChange]:
    """Adds a change of kind `gap` where sequence numbers are missing: between the two events of
    each of `gaps`. Events that are missing before the first change do not matter."""
    merged: list[PartitionChange] = []
    pending = deque(changes)
    for earlier, later in gaps:
        count = later.seq - earlier.seq - 1
        while pending and pending[0].seq <= earlier.seq:
            merged.append(pending.popleft())
        if merged:
            text = "one event is missing" if count == 1 else f"{count} events are missing"
            gap = msgspec.structs.replace(
                merged[-1],
                seq=earlier.seq + 1,
                at_ms=earlier.at_ms,
                kind="gap",
                text=f"{text} in the journal",
                causes=[],
            )
            merged.append(gap)
    return [*merged, *pending]


class _HistoryBuilder:
    """Builds the changes of one partition, event by event."""

    def __init__(self, tp: TopicPartition, processes: ProcessCauses) -> None:
        self._is_known = False
        self.is_whole = False
        self.changes: list[PartitionChange] = []
        self._tp = tp
        self._processes = processes
        self._elections: dict[TurnKey, t.Elected] = {}
        self.leaderships = LeadershipTracker()
        self._reset_state()

    def _reset_state(self) -> None:
        self.leaderships.reset_epochs()
        self._leader = NO_LEADER
        self._epoch = -1
        """-1 until an event names the leader."""
        self._isr: list[int] | None = None
        self._high_watermark = -1
        self._elected: ClusterEvent | None = None
        self._moved = UNKNOWN
        """The explanation that is shown for replicas that the last reassignment event has
        removed."""
        self._replicas: list[int] = []
        """The replicas after the last reassignment event."""
        self._added: dict[int, ClusterEvent] = {}
        self._behind: dict[int, t.FellBehind] = {}
        self._short_log: t.LogBehind | None = None
        """The last finding that a log is behind."""
        self._created_seq = 0
        self._caught_up_seqs: dict[int, int] = {}
        """The event at which each replica last joined the ISR by catching up."""
        self._offline: dict[int, ClusterEvent] = {}
        self._left: dict[int, ClusterEvent] = {}
        self._joined: dict[int, ClusterEvent] = {}
        self._leader_by_follower: dict[int, int] = {}

    def preload_election(self, event: ClusterEvent) -> None:
        """Remember an election before the events are applied in order, because it explains an ISR
        change that the controller reports before the election itself."""
        if isinstance(trace := trace_of(event), t.Elected):
            self._elections[loop_iteration_key(event)] = trace

    def apply(self, event: ClusterEvent) -> None:
        """Apply the next event about the partition, its whole topic, or a restore."""
        self._is_known |= event.partition >= 0
        match trace := trace_of(event):
            case t.TopicCreated(_, partitions, factor) if partitions > self._tp.partition:
                self._is_known = True
                self.is_whole |= not self.changes
                self._reset_state()
                self._created_seq = event.seq
                count = pluralize(partitions, "partition")
                self._add_change(event, "created", f"created: {count}, replication factor {factor}")
            case t.TopicDeleted() if self._is_known:
                self._add_change(event, "deleted", "deleted")
                self._reset_state()
            case Restored() if self._is_known:
                self._reset_state()  # The snapshot has its own leader, epoch and ISR.
                self._add_change(event, "restored", f"the supervisor {event.text}")
            case t.Elected():
                self._on_elected(event, trace)
            case t.IsrShrunk(_, _, before, isr, cause):
                self._on_isr_changed(event, before, isr, cause)
            case t.IsrExpanded(_, _, before, isr):
                self._on_isr_changed(event, before, isr)
            case t.FellBehind():
                self._behind[event.broker] = trace
            case t.LogBehind():
                self._short_log = trace
                if trace.broker_id not in (
                    self._isr if self._isr is not None else [trace.broker_id]
                ):
                    text = f"broker {trace.broker_id} left the ELR"
                    self._add_change(event, "isr", text, *self._short_log_causes(trace.broker_id))
            case t.BecameLeader():
                self._on_became_leader(event, trace)
            case t.BecameFollower():
                self._leader_by_follower[event.process] = trace.leader
            case t.FirstCommitted():
                self._high_watermark = trace.high_watermark
                text = f"first records of epoch {trace.leader_epoch} committed"
                if elected := self._election_of(trace.leader_epoch):
                    text += f" {format_elapsed(elected, event)} after the election"
                text += f", high watermark {trace.high_watermark}"
                self._add_change(event, "committed", text)
            case t.Truncated():
                self._on_truncated(event, trace.to_offset, trace.from_offset)
            case t.LogReset():
                self._on_log_reset(event, trace)
            case RecordsLost():
                self._on_records_lost(event, trace)
            case LossUndone():
                self._add_change(event, "returned", event.text)
            case t.ReassignmentStarted():
                self._on_reassignment_start(event, trace)
            case t.ReassignmentCompleted():
                self._moved = f"reassigned to replicas {format_replicas(trace.replicas)}"
                self._on_reassignment_end(event, trace, "complete")
            case t.ReassignmentCancelled():
                self._moved = "the reassignment that had added it was cancelled"
                self._on_reassignment_end(event, trace, "cancelled")
            case t.LogOffline():
                self._offline[event.process] = event
                text = f"the log of broker {event.process} went offline"
                self._add_change(event, "offline", text, trace.cause)

    def _add_change(self, event: ClusterEvent, kind: ChangeKind, text: str, *causes: str) -> None:
        change = PartitionChange(
            seq=event.seq,
            at_ms=event.at_ms,
            kind=kind,
            text=text,
            causes=list(causes),
            leader=self._leader,
            leader_epoch=self._epoch,
            isr=self._isr or [],
            high_watermark=self._high_watermark,
        )
        self.changes.append(change)

    # --- logs -----------------------------------------------------------------------------

    def _name_leader_of(self, id: int) -> str:
        leader = self._leader_by_follower.get(id, NO_LEADER)
        return f"leader {leader}" if leader != NO_LEADER else "its leader"

    def _on_truncated(self, event: ClusterEvent, begin: int, end: int) -> None:
        text = f"broker {event.process} truncated its log from {end} to {begin}"
        # Logs differ only from where a new leader began. Earlier releases also wrote this event for
        # a follower that emptied its log to copy earlier records, so the event proves nothing by
        # itself.
        successors = (led for led in self.leaderships.entries if led.leader_epoch > 0)
        if not any(led.log_end_offset <= begin for led in successors):
            self._add_change(event, "truncated", text, UNKNOWN)
            return
        why = f"from there on it differed from the log of {self._name_leader_of(event.process)}"
        self._add_change(event, "truncated", text, why)

    def _on_log_reset(self, event: ClusterEvent, trace: t.LogReset) -> None:
        id = event.process
        end = trace.from_offset
        start = trace.to_offset
        text = f"broker {id} emptied its log, which ended at offset {end}, and starts at {start}"
        cause = log_reset_cause(end, start, self._name_leader_of(id), trace.cause)
        self._add_change(event, "reset", text, cause)

    def _on_records_lost(self, event: ClusterEvent, lost: RecordsLost) -> None:
        count = lost.last_offset - lost.first_offset + 1
        what = state_lost_records(count, is_upper_bound=lost.is_upper_bound)
        offsets = describe_offsets(lost.first_offset, lost.last_offset)
        self._add_change(event, "lost", f"{what}, {offsets}", lost.reason)

    # --- reassignments --------------------------------------------------------------------

    def _on_reassignment_start(self, event: ClusterEvent, trace: t.ReassignmentStarted) -> None:
        self._added |= dict.fromkeys(trace.adding, event)
        self._moved = f"reassigned to replicas {format_replicas(trace.target)}"
        self._replicas = [*trace.target, *trace.removing]
        has_dropped_replica = not set(trace.before) <= set(self._replicas)
        has_election = loop_iteration_key(event) in self._elections
        if has_dropped_replica and not has_election and self._epoch >= 0:
            # The new reassignment replaces a reassignment that had added the replica. The leader
            # gets a new epoch.
            self._epoch += 1
        text = f"replicas {format_replicas(trace.before)} → {format_replicas(trace.target)}"
        self._add_change(event, "reassign", f"reassignment started: {text}")

    def _on_reassignment_end(
        self, event: ClusterEvent, end: t.ReassignmentCompleted | t.ReassignmentCancelled, how: str
    ) -> None:
        self._replicas = end.replicas
        if end.leader == self._leader and self._epoch >= 0:
            # When replicas are removed, the leader stays but gets a new epoch.
            self._epoch = end.leader_epoch
        text = f"reassignment {how}: replicas {format_replicas(end.replicas)}"
        self._add_change(event, "reassign", text)

    # --- leaders --------------------------------------------------------------------------

    def _election_of(self, leader_epoch: int) -> ClusterEvent | None:
        """Return the last election if it has begun this leader epoch."""
        if self._elected and convert_event(self._elected, t.Elected).leader_epoch == leader_epoch:
            return self._elected
        return None

    def _on_became_leader(self, event: ClusterEvent, trace: t.BecameLeader) -> None:
        epoch = trace.leader_epoch
        if self._epoch < 0:
            self._leader = event.process
            self._epoch = epoch
            self.is_whole |= not self.changes and epoch == 0
        elif epoch > self._epoch:
            self._add_missing_election(event, event.process, epoch)
        self._high_watermark = trace.high_watermark
        text = f"broker {event.process} became leader in epoch {epoch}"
        if elected := self._election_of(epoch):
            text += f", {format_elapsed(elected, event)} after its election"
        text += f"; log end offset {trace.log_end_offset}"
        if self._high_watermark >= 0:
            text += f", high watermark {self._high_watermark}"
        self._add_change(event, "leads", text)
        registered = self._processes.last_event(event.process, t.BrokerRegistered, event)
        caught_up_seq = self._caught_up_seqs.get(event.process, self._created_seq)
        has_restarted = registered is not None and registered.seq > caught_up_seq
        self.leaderships.on_became_leader(event, trace, has_restarted=has_restarted)

    def _add_missing_election(self, event: ClusterEvent, leader: int, epoch: int) -> None:
        """Adds a change of the leader whose election is not in the journal."""
        text = _election_text(self._leader, leader, self._epoch, epoch)
        self._leader = leader
        self._epoch = epoch
        self._elected = None
        self._add_change(event, "leader", text, UNKNOWN)
        self.leaderships.on_elected(epoch, "", [UNKNOWN])

    def _on_elected(self, event: ClusterEvent, trace: t.Elected) -> None:
        before = trace.before
        leader = trace.leader
        epoch = trace.leader_epoch
        if self._epoch >= 0 and (self._epoch, self._leader) != (epoch - 1, before):
            self._add_missing_election(event, before, epoch - 1)
        self._leader = leader
        self._epoch = epoch
        self._elected = event
        text = _election_text(before, leader, epoch - 1, epoch)
        if how := SOURCES.get(trace.source):
            text += f", {how}"
        causes = self._election_causes(event, before, leader, trace.cause)
        self._add_change(event, "leader", text, *causes)
        self.leaderships.on_elected(epoch, trace.source, causes)

    def _election_causes(
        self, event: ClusterEvent, before: int, leader: int, cause: str
    ) -> list[str]:
        processes = self._processes
        match cause:
            case ControllerCause.REBALANCED:
                joined = self._joined.get(leader)
                after = f" after {format_elapsed(joined, event)} in the ISR" if joined else ""
                has_led = any(led.leader == leader for led in self.leaderships.entries)
                return [f"{'moved back' if has_led else 'moved'} automatically{after}"]
            case ControllerCause.REQUESTED:
                return ["requested by elect-leaders or another admin client"]
            case ControllerCause.CONFIG_CHANGED:
                return ["a config of the topic or the cluster was changed"]
            case ControllerCause.CANDIDATE_RETURNED:
                return processes.unfencing_causes(leader, event)
            case ControllerCause.REASSIGNED if before == NO_LEADER:
                return processes.unfencing_causes(leader, event)
        if before != NO_LEADER:
            return self._removal_causes(event, before, cause)
        if cause == ControllerCause.NOT_BACK_IN_TIME:
            return processes.controller_restart_causes(
                event, "waited for its brokers before it elected leaders"
            )
        gone = processes.first_fenced(event)
        if cause in FENCING_CAUSES and gone is not None:
            chain = processes.fencing_causes(gone, event)
            return ["there was no leader, and no other replica to wait for", *chain]
        return [UNKNOWN]

    # --- the ISR --------------------------------------------------------------------------

    def _on_isr_changed(
        self, event: ClusterEvent, before: list[int], isr: list[int], cause: str = ""
    ) -> None:
        if self._isr is not None and sorted(self._isr) != sorted(before):
            text = f"ISR {format_isr(self._isr)} → {format_isr(before)}"
            self._isr = before
            self._add_change(event, "isr", text, UNKNOWN)
        self._isr = isr
        gone = [id for id in before if id not in isr]
        joined_brokers = [id for id in isr if id not in before]
        causes = [self._removal_causes(event, id, cause) for id in gone]
        causes += [self._isr_join_causes(event, id) for id in joined_brokers]
        self._left |= dict.fromkeys(gone, event)
        self._joined |= dict.fromkeys(joined_brokers, event)
        if loop_iteration_key(event) not in self._elections:
            self._caught_up_seqs |= dict.fromkeys(joined_brokers, event.seq)
        # When several replicas change at once, their chains become one text.
        chain = causes[0] if len(causes) == 1 else ["; ".join(": ".join(cause) for cause in causes)]
        self._add_change(event, "isr", f"ISR {format_isr(before)} → {format_isr(isr)}", *chain)

    def _removal_causes(self, event: ClusterEvent, id: int, cause: str) -> list[str]:
        """Return the chain of causes for which broker `id` lost its leadership or its place in the
        ISR."""
        processes = self._processes
        match cause:
            case _ if cause in FENCING_CAUSES:
                return processes.fencing_causes(id, event)
            case ControllerCause.SHUTTING_DOWN:
                return processes.shutdown_causes(id, event)
            case ControllerCause.FELL_BEHIND:
                return self._lag_causes(event, id)
            case ControllerCause.RECORDS_LOST:
                return processes.record_loss_causes(id, event)
            case ControllerCause.OLD_FILES:
                return [f"broker {id} registered with files from an earlier run than its last one"]
            case ControllerCause.LOG_BEHIND:
                return self._short_log_causes(id)
            case ControllerCause.REASSIGNED if id not in self._replicas:
                # Whatever completes a reassignment gets this cause, also for replicas that stay.
                return [f"broker {id} no longer has a replica", self._moved]
            case ControllerCause.NOT_BACK_IN_TIME:
                return processes.late_return_causes(id, event)
            case ControllerCause.LOG_FAILED:
                first = f"the log of broker {id} failed"
                offline = self._offline.get(id)
                if offline is None:
                    return [first, UNKNOWN]
                why = convert_event(offline, t.LogOffline).cause
                return [first, why, *processes.log_failure_causes(id, offline, event)]
        return [UNKNOWN]

    def _short_log_causes(self, id: int) -> list[str]:
        found = self._short_log
        if found is None:
            return [f"the log of broker {id} was behind", UNKNOWN]
        how = describe_log_behind(
            found.log_end_offset,
            found.other_broker_id,
            found.other_end_offset,
            is_committed=found.is_committed,
        )
        chain = [f"the log of broker {found.broker_id} was behind", how]
        return chain if found.broker_id == id else [f"broker {id} was not trusted either", *chain]

    def _lag_causes(self, event: ClusterEvent, id: int) -> list[str]:
        first = f"broker {id} fell behind"
        behind = self._behind.pop(id, None)
        if behind is None:
            return [first, "the journal does not say how far"]
        log_end_offset = behind.log_end_offset
        leader_end = behind.leader_log_end_offset
        if log_end_offset >= 0:
            text = f"it was at offset {log_end_offset} of {leader_end}"
        else:
            text = f"it had reported no position, with the leader at offset {leader_end}"
        if behind.behind_ms >= 0:
            text += f" and had not caught up for {behind.behind_ms:,} ms"
        silence = self._processes.silence_causes(id, self._leader, event, max(behind.behind_ms, 0))
        return [first, text, *silence]

    def _isr_join_causes(self, event: ClusterEvent, id: int) -> list[str]:
        elected = self._elections.get(loop_iteration_key(event))
        if elected and elected.leader == id and elected.source in ("elr", *UNSAFE_SOURCES):
            return [f"broker {id} was {SOURCES[elected.source]}"]
        added = self._added.get(id)
        left = self._left.get(id)
        if added is not None and (left is None or left.seq < added.seq):
            elapsed = format_elapsed(added, event)
            return [f"broker {id} caught up, {elapsed} after a reassignment had added it"]
        return self._processes.catch_up_causes(id, left, event)


def _election_text(before: int, leader: int, epoch_before: int, epoch: int) -> str:
    leaders = f"{format_leader(before)} → {format_leader(leader)}"
    return f"leader {leaders}, epoch {epoch_before} → {epoch}"
