"""Describes what happens in a cluster as events, which `kcluster events` and the TUI show.

    traces of server processes --.
    starts, ends, commands ------+--> EventRecorder --> journal on disk, and following clients

No server depends on these events. The supervisor learns from them which logs have failed, and
which partitions may have lost acknowledged records.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Sequence

import msgspec

from kcluster.basics.partitions import NO_LEADER
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.basics.wording import format_duration, pluralize, printable
from kcluster.core import traces as t
from kcluster.core.group_event_texts import (
    describe_dead_letters,
    describe_member_change,
    describe_moved_partitions,
    describe_release_cause,
    describe_share_epoch_cause,
    describe_unread_time,
    format_offset_range,
)
from kcluster.observe.event_traces import SupervisorTrace
from kcluster.wire.bus.events import (
    ClusterEvent,
    describe_log_behind,
    describe_log_reset,
    format_isr,
    format_leader,
    format_replicas,
)
from kcluster.wire.bus.monitoring import refusal_key

CONTROLLER_DECISIONS = (t.IsrShrunk, t.IsrExpanded, t.IsrRefused)
"""The controller traces these when it decides. Leaders trace them again when they learn of the
decision, and those repetitions are left out."""

SOURCES = {
    "isr": "",
    "none": "",
    "elr": "elected from the ELR",
    "preferred": "the preferred leader",
    "unclean": "unclean election: records may be missing",
    "lossy": "elected by unclean recovery: records may be missing",
}
"""By the `source` of an election: how the new leader was chosen."""

CAUSES = {
    t.ControllerCause.PROCESS_ENDED: "process ended",
    t.ControllerCause.BROKER_RESTARTED: "broker restarted",
    t.ControllerCause.SHUTTING_DOWN: "broker shuts down",
    t.ControllerCause.FELL_BEHIND: "replica fell behind",
    t.ControllerCause.RECORDS_LOST: "replica may have lost records",
    t.ControllerCause.OLD_FILES: "broker has files from an earlier run",
    t.ControllerCause.LOG_BEHIND: "log is behind",
    t.ControllerCause.NOT_BACK_IN_TIME: "broker was not back in time",
    t.ControllerCause.LOG_FAILED: "log failed",
}
"""Why the controller fenced a broker or removed a replica, by the `cause` of the trace. Other
causes are shown as they are."""

RESTARTS = {"crash": "after a crash", "lossy": "after a restart that may have lost records"}

REFUSALS_MAX = 200
"""How many refusals are remembered, so that the same refusals of further brokers are left out."""


class EventRecorder:
    def __init__(self, next_seq: int, on_events: Callable[[Sequence[ClusterEvent]], None]) -> None:
        """Create a recorder that numbers events from `next_seq` on, and passes new events to
        `on_events` in order."""
        self.next_seq = next_seq
        self.counts: Counter[str] = Counter()
        """Number of events of each kind since the supervisor started."""
        self.possible_losses: dict[str, dict[int, int]] = {}
        """See `ClusterSnapshot.possible_losses`. The metadata forgets a loss with a full ISR."""
        self._on_events = on_events
        self._refusals: deque[tuple[str, str]] = deque(maxlen=REFUSALS_MAX)

    def add_supervisor_event(
        self,
        trace: SupervisorTrace,
        text: str,
        *,
        broker: int,
        incarnation: int,
        at_ms: int,
        monotonic_ns: int,
    ) -> None:
        """Record something that the supervisor itself did or saw."""
        action = ClusterEvent(
            seq=self._take_seq(),
            at_ms=at_ms,
            monotonic_ns=monotonic_ns,
            process=SUPERVISOR,
            incarnation=incarnation,
            type=trace.event_type,
            event=trace.__class__.__name__,
            text=text,
            broker=broker,
            fields=msgspec.to_builtins(trace),
        )
        self._publish_events([action])

    def add_traces(
        self,
        process: int,
        incarnation: int,
        wall_ms: int,
        monotonic_ns: int,
        traces: Sequence[t.Trace],
    ) -> None:
        """Convert a batch of traces from a server process to cluster events, and publish them."""
        events = []
        for trace in traces:
            self._track_losses(trace, wall_ms)
            if process != COORDINATOR and isinstance(trace, CONTROLLER_DECISIONS):
                continue
            if isinstance(trace, t.RequestRefused):
                key = refusal_key(trace.client_id, trace.description)
                if key in self._refusals:
                    continue
                self._refusals.append(key)
            described = describe_trace(trace)
            if described is None:
                continue
            type, text = described
            fields = msgspec.structs.asdict(trace)
            topic = str(fields.pop("topic", ""))
            partition = fields.pop("partition", -1)
            if not topic:
                # Traces of group loading name a partition of __consumer_offsets, but no topic.
                partition = -1
            broker = fields.get("broker_id", -1)
            events.append(
                ClusterEvent(
                    seq=self._take_seq(),
                    at_ms=wall_ms,
                    monotonic_ns=monotonic_ns,
                    process=process,
                    incarnation=incarnation,
                    type=type,
                    event=trace.__class__.__name__,
                    text=printable(text),
                    topic=topic,
                    partition=partition,
                    broker=broker,
                    fields=fields,
                )
            )
        if events:
            self._publish_events(events)

    def _track_losses(self, trace: t.Trace, wall_ms: int) -> None:
        match trace:
            case t.Elected(topic, partition, source="unclean" | "lossy"):
                self.possible_losses.setdefault(topic, {})[partition] = wall_ms
            case t.Warned(_, t.WarningKind.COMMITTED_TRUNCATED, topic, partition):
                # The election may have taken place before this supervisor started.
                self.possible_losses.setdefault(topic, {})[partition] = wall_ms
            case t.TopicCreated(topic) | t.TopicDeleted(topic):
                self.possible_losses.pop(topic, None)

    def _publish_events(self, events: Sequence[ClusterEvent]) -> None:
        self.counts.update(event.event for event in events)
        self._on_events(events)

    def _take_seq(self) -> int:
        self.next_seq += 1
        return self.next_seq - 1


def describe_trace(trace: t.Trace) -> tuple[str, str] | None:
    """The event type and the text for users. None when the trace is not worth an event."""
    match trace:
        case t.Elected(_, _, before, leader, epoch, source, _):
            text = f"leader {format_leader(before)} → {format_leader(leader)}, epoch {epoch}"
            return "election", f"{text}, {SOURCES.get(source, source)}".rstrip(", ")
        case t.IsrShrunk(_, _, before, isr, cause):
            return "isr", f"{format_isr(before)} → {format_isr(isr)}, {CAUSES.get(cause, cause)}"
        case t.IsrExpanded(_, _, before, isr):
            return "isr", f"{format_isr(before)} → {format_isr(isr)}"
        case t.IsrRefused(_, _, error):
            return "isr", f"the coordinator refused a change: {error}"
        case t.FellBehind(_, _, broker, _, end, leader_end, behind):
            position = f"at offset {end} of {leader_end}" if end >= 0 else "no position reported"
            time = f"not caught up for {behind} ms" if behind >= 0 else "not caught up yet"
            return "isr", f"broker {broker} fell behind: {position}, {time}"
        case t.LogBehind(_, _, broker, end, other, other_end, is_committed):
            how = describe_log_behind(end, other, other_end, is_committed=is_committed)
            return "isr", f"the log of broker {broker} is behind, and has to catch up: {how}"
        case t.BecameLeader(_, _, epoch, end, high_watermark):
            text = f"became leader in epoch {epoch}, log end offset {end}"
            if high_watermark >= 0:
                text += f", high watermark {high_watermark}"
            return "role", text
        case t.FirstCommitted(_, _, epoch, high_watermark):
            text = f"first records of epoch {epoch} committed, high watermark {high_watermark}"
            return "role", text
        case t.BecameFollower(_, _, epoch, leader):
            if leader == NO_LEADER:
                return "role", f"has no leader to follow in epoch {epoch}"
            return "role", f"follows broker {leader} in epoch {epoch}"
        case t.ReassignmentStarted(_, _, before, target, adding, removing):
            changes = [f"adds {format_replicas(adding)}"] if adding else []
            changes += [f"removes {format_replicas(removing)}"] if removing else []
            how = f", {' and '.join(changes)}" if changes else ""
            moved = f"{format_replicas(before)} → {format_replicas(target)}"
            return "reassign", f"started: replicas {moved}{how}"
        case t.ReassignmentCompleted(_, _, replicas, gone, _, _):
            removed = f", removed {format_replicas(gone)}" if gone else ""
            return "reassign", f"complete: replicas {format_replicas(replicas)}{removed}"
        case t.ReassignmentCancelled(_, _, replicas, gone, _, _):
            not_added = f", {format_replicas(gone)} not added" if gone else ""
            return "reassign", f"cancelled: replicas {format_replicas(replicas)}{not_added}"
        case t.ReplicaMovedAway(_, _, end):
            return "reassign", f"deletes its replica, which was moved; log end offset {end}"
        case t.BrokerFenced(_, cause, silent):
            silence = (
                f", no heartbeat for {silent} ms"
                if cause == t.ControllerCause.SESSION_EXPIRED
                else ""
            )
            return "broker", f"fenced: {CAUSES.get(cause, cause)}{silence}"
        case t.BrokerStalled():
            return "broker", trace.description
        case t.BrokerUnfenced():
            return "broker", "unfenced: it serves clients, and may lead partitions"
        case t.BrokerRegistered(_, epoch, restart):
            after = f", {RESTARTS[restart]}" if restart in RESTARTS else ""
            return "broker", f"registered, broker epoch {epoch}{after}"
        case t.Truncated(_, _, start, end):
            return "log", f"truncated from {start} to {end}"
        case t.LogReset(_, _, end_before, leader_start, copy_cause):
            return "log", describe_log_reset(end_before, leader_start, copy_cause)
        case t.LogRecovered(_, _, end, cut):
            removed = f", {pluralize(cut, 'byte')} removed" if cut else ""
            return "log", f"recovered, log end offset {end}{removed}"
        case t.LogOffline(_, _, cause):
            return "log", f"offline: {cause}"
        case t.SegmentRolled(_, _, base):
            return "segment", f"new segment at offset {base}"
        case t.SegmentDeleted(_, _, base, size, cause):
            return "retention", f"deleted segment {base}: {cause}, {pluralize(size, 'byte')}"
        case t.LogCompacted(_, _, end, before, after):
            return "compaction", f"compacted up to offset {end}: {before} → {after} bytes"
        case t.ClockAdvanced(by, ahead):
            text = f"moved forward by {format_duration(by)}, now {format_duration(ahead)} ahead"
            return "clock", text
        case t.TopicCreated(_, partitions, replicas):
            count_text = pluralize(partitions, "partition")
            return "topic", f"created: {count_text}, replication factor {replicas}"
        case t.PartitionsAdded(_, before, partitions):
            added = pluralize(partitions - before, "partition")
            return "topic", f"{added} added, {partitions:,} in total"
        case t.ReadingBegun(client, topic, _, offset, partitions):
            several = pluralize(partitions, "partition")
            what = f"from offset {offset}" if partitions == 1 else several
            if not topic:
                what += " of several topics"
            who = f"client {client}" if client else "a client without an id"
            return "reader", f"{who} begins to read {what}"
        case t.SignInFailed(user, address, mechanism, cause):
            who = f"{user} from {address}" if user else f"a client from {address}"
            how = f"authenticate with {mechanism}" if mechanism else "connect"
            return "access", f"{who} could not {how}: {cause}"
        case t.Denied(_, user, operation, resource, name, cause):
            what = f"{resource.lower().replace('_', ' ')} {name}"
            return "access", f"{user} may not {operation} {what}: {cause}"
        case t.RequestRefused(client, _, _, description, cause):
            who = f"client {client}" if client else "a client without an id"
            return "access", f"{who} was refused {description}{cause and ': '}{cause}"
        case t.TopicDeleted():
            return "topic", "deleted"
        case t.Warned(text, _):
            return "warning", text
        case t.GroupsLoaded(partition, groups, took):
            if not groups:
                return None
            loaded = pluralize(groups, "group")
            return "group", f"{loaded} loaded from partition {partition} in {took} ms"
        case t.GroupRebalancing(group, generation, cause):
            return "group", f"{group} rebalances after generation {generation}: {cause}"
        case t.GroupGeneration(group, generation, members, protocol):
            assignor = f", assignor {protocol}" if protocol else ""
            joined = pluralize(members, "member")
            return "group", f"{group} generation {generation}: {joined}{assignor}"
        case t.GroupStable(group, generation, members):
            joined = pluralize(members, "member")
            return "group", f"{group} stable in generation {generation}, {joined}"
        case t.GroupEpoch(group, epoch, cause):
            return "group", f"{group} starts epoch {epoch}{': ' if cause else ''}{cause}"
        case t.GroupAssigned(group, epoch, members, assignor):
            joined = pluralize(members, "member")
            return "group", f"{group} assigned in epoch {epoch}: {joined}, assignor {assignor}"
        case t.MemberChanged(group):
            return "member", f"{group}: {describe_member_change(trace)}"
        case t.PartitionsMoved(group):
            return "member", f"{group}: {describe_moved_partitions(trace)}"
        case t.GroupSettled(group):
            return "member", f"{group} has rebalanced: {describe_unread_time(trace)}"
        case t.GroupConverted(group, protocol, members):
            joined = pluralize(members, "member")
            return "group", f"{group} now uses the {protocol} protocol, {joined}"
        case t.ShareGroupChanged(group, epoch, members):
            joined = pluralize(members, "member")
            change = describe_share_epoch_cause(trace)
            return "group", f"{group} starts epoch {epoch}, {joined}: {change}"
        case t.RecordsReturned(_, _, group, first, last, count, limit, member, cause, is_archived):
            outcome = "archived" if is_archived else "came back"
            what = f"{format_offset_range(first, last)} {outcome}"
            why = describe_release_cause(cause, member)
            return "share", f"{group}: {what} after delivery {count} of {limit}: {why}"
        case t.DeadLettersWritten(_, _, group):
            return "share", f"{group}: archived {describe_dead_letters(trace)}"
        case t.GroupDeleted(group):
            return "group", f"{group} deleted"
        case t.OffsetsExpired(group, count):
            return "group", f"{pluralize(count, 'offset')} of {group} expired"
        case t.TransactionCommitted(id, partitions):
            return "transaction", f"{id} committed, {pluralize(partitions, 'partition')}"
        case t.TransactionAborted(id, partitions):
            return "transaction", f"{id} aborted, {pluralize(partitions, 'partition')}"
        case t.TransactionsEnded(committed, aborted):
            more = pluralize(committed + aborted, "more transaction")
            return "transaction", f"{more}: {committed:,} committed, {aborted:,} aborted"
        case t.TransactionTimedOut(id, timeout):
            cause = f"open for over {timeout} ms"
            return "transaction", f"{id} aborted and its producer fenced: {cause}"
        case t.ProducerFenced(id):
            cause = "a new producer, an abort command, a restore or an unclean election"
            return "transaction", f"{id} aborted and its producer fenced by {cause}"
    return None
