"""Describes what happens in a cluster as events, which `kcluster events` and the TUI show.

    traces of server processes --.
    starts, ends, commands ------+--> EventRecorder --> journal on disk, and following clients

An `EventRecorder` only records. Nothing in the cluster depends on it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence

from kcluster.basics.model import COORDINATOR, NO_LEADER, SUPERVISOR, counted, printable, time_text
from kcluster.core import traces as t
from kcluster.core.rebalance_texts import (
    letters_text,
    member_text,
    move_text,
    offsets_text,
    pause_text,
    return_text,
    share_change_text,
)
from kcluster.wire.bus.events import ClusterEvent, isr_text, leader_text, replicas_text

Fields = dict[str, str | int | bool | list[int]]

CONTROLLER_DECISIONS = (t.IsrShrunk, t.IsrExpanded, t.IsrRefused)
"""The controller traces these when it decides. Leaders trace them again when they learn of the
decision, and those repetitions are left out."""

SOURCES = {
    "isr": "", "none": "", "elr": "elected from the ELR", "preferred": "the preferred leader",
    "unclean": "unclean election: records may be missing",
    "lossy": "elected for the longest log that is left: records may be missing",
}  # fmt: skip
"""By the `source` of an election: how the new leader was chosen."""

CAUSES = {
    t.Cause.PROCESS_ENDED: "process ended",
    t.Cause.BROKER_RESTARTED: "broker restarted",
    t.Cause.SHUTTING_DOWN: "broker shuts down",
    t.Cause.FELL_BEHIND: "replica fell behind",
    t.Cause.RECORDS_LOST: "replica lost records",
    t.Cause.NOT_BACK_IN_TIME: "broker did not register in time",
    t.Cause.LOG_FAILED: "log failed",
}
"""Why the controller fenced a broker or removed a replica, by the `cause` of the trace. Other
causes are shown as they are."""

RESTARTS = {
    "crash": "after a crash",
    "lossy": "after a restart that may have lost records",
}


class EventRecorder:
    def __init__(self, next_seq: int, keep: Callable[[Sequence[ClusterEvent]], None]) -> None:
        """`next_seq` is the number of the next event. New events are passed to `keep` in order."""
        self.next_seq = next_seq
        self.counts: Counter[str] = Counter()
        """Number of events of each kind since the supervisor started."""
        self._on_events = keep

    def add_action(
        self,
        type: str,
        event: str,
        text: str,
        *,
        broker: int,
        incarnation: int,
        at_ms: int,
        monotonic_ns: int,
        fields: Fields | None = None,
    ) -> None:
        """Record something that the supervisor itself did or saw."""
        action = ClusterEvent(
            self._number(), at_ms, monotonic_ns, SUPERVISOR, incarnation, type, event, text,
            broker=broker, fields=fields or {},
        )  # fmt: skip
        self._keep([action])

    def add_traces(
        self,
        process: int,
        incarnation: int,
        wall_ms: int,
        monotonic_ns: int,
        traces: Sequence[t.Trace],
    ) -> None:
        """Record what a server process traced in one turn."""
        events = []
        for trace in traces:
            if process != COORDINATOR and isinstance(trace, CONTROLLER_DECISIONS):
                continue
            described = describe(trace)
            if described is None:
                continue
            type, text = described
            fields = {name: getattr(trace, name) for name in trace.__struct_fields__}
            topic = str(fields.pop("topic", ""))
            partition = fields.pop("partition", -1)
            if not topic:
                # Traces of group loading name a partition of __consumer_offsets, but no topic.
                partition = -1
            broker = fields.get("broker_id", -1)
            events.append(
                ClusterEvent(
                    self._number(), wall_ms, monotonic_ns, process, incarnation, type,
                    trace.__class__.__name__, printable(text), topic, partition, broker, fields,
                )
            )  # fmt: skip
        if events:
            self._keep(events)

    def _keep(self, events: Sequence[ClusterEvent]) -> None:
        self.counts.update(event.event for event in events)
        self._on_events(events)

    def _number(self) -> int:
        self.next_seq += 1
        return self.next_seq - 1


def describe(trace: t.Trace) -> tuple[str, str] | None:
    """The event type and the text for users. None when the trace is not worth an event."""
    match trace:
        case t.Elected(_, _, before, leader, epoch, source, _):
            text = f"leader {leader_text(before)} → {leader_text(leader)}, epoch {epoch}"
            return "election", f"{text}, {SOURCES.get(source, source)}".rstrip(", ")
        case t.IsrShrunk(_, _, before, isr, cause):
            return "isr", f"{isr_text(before)} → {isr_text(isr)}, {CAUSES.get(cause, cause)}"
        case t.IsrExpanded(_, _, before, isr):
            return "isr", f"{isr_text(before)} → {isr_text(isr)}"
        case t.IsrRefused(_, _, error):
            return "isr", f"the controller refused a change: {error}"
        case t.FellBehind(_, _, broker, _, end, leader_end, behind):
            position = f"at offset {end} of {leader_end}" if end >= 0 else "no position reported"
            time = f"not caught up for {behind} ms" if behind >= 0 else "not caught up yet"
            return "isr", f"broker {broker} fell behind: {position}, {time}"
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
            changes = [f"adds {replicas_text(adding)}"] if adding else []
            changes += [f"removes {replicas_text(removing)}"] if removing else []
            how = f", {' and '.join(changes)}" if changes else ""
            moved = f"{replicas_text(before)} → {replicas_text(target)}"
            return "reassign", f"started: replicas {moved}{how}"
        case t.ReassignmentCompleted(_, _, replicas, gone, _, _):
            removed = f", removed {replicas_text(gone)}" if gone else ""
            return "reassign", f"complete: replicas {replicas_text(replicas)}{removed}"
        case t.ReassignmentCancelled(_, _, replicas, gone, _, _):
            not_added = f"{replicas_text(gone)} not added"
            return "reassign", f"cancelled: replicas {replicas_text(replicas)}, {not_added}"
        case t.ReplicaMovedAway(_, _, end):
            return "reassign", f"deletes its replica, which was moved; log end offset {end}"
        case t.BrokerFenced(_, cause, silent):
            silence = f", no heartbeat for {silent} ms" if cause == t.Cause.SESSION_EXPIRED else ""
            return "broker", f"fenced: {CAUSES.get(cause, cause)}{silence}"
        case t.BrokerUnfenced():
            return "broker", "unfenced"
        case t.BrokerRegistered(_, epoch, restart):
            after = f", {RESTARTS[restart]}" if restart in RESTARTS else ""
            return "broker", f"registered, broker epoch {epoch}{after}"
        case t.Truncated(_, _, start, end):
            return "log", f"truncated from {start} to {end}"
        case t.LogRecovered(_, _, end, cut):
            removed = f", {counted(cut, 'invalid byte')} removed" if cut else ""
            return "log", f"recovered, log end offset {end}{removed}"
        case t.LogOffline(_, _, cause):
            return "log", f"offline: {cause}"
        case t.SegmentRolled(_, _, base):
            return "segment", f"new segment at offset {base}"
        case t.SegmentDeleted(_, _, base, size, cause):
            return "retention", f"deleted segment {base}: {cause}, {counted(size, 'byte')}"
        case t.LogCompacted(_, _, end, before, after):
            return "compaction", f"compacted up to offset {end}: {before} → {after} bytes"
        case t.ClockAdvanced(by, ahead):
            return "clock", f"moved forward by {time_text(by)}, now {time_text(ahead)} ahead"
        case t.TopicCreated(_, partitions, replicas):
            count_text = counted(partitions, "partition")
            return "topic", f"created: {count_text}, replication factor {replicas}"
        case t.PartitionsAdded(_, before, partitions):
            added = counted(partitions - before, "partition")
            return "topic", f"{added} added, {partitions:,} in total"
        case t.ReadingBegun(client, topic, _, offset, partitions):
            what = f"from offset {offset}" if partitions == 1 else counted(partitions, "partition")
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
        case t.TopicDeleted():
            return "topic", "deleted"
        case t.Warned(text, _):
            return "warning", text
        case t.GroupsLoaded(partition, groups, took):
            if not groups:
                return None
            loaded = counted(groups, "group")
            return "group", f"{loaded} loaded from partition {partition} in {took} ms"
        case t.GroupRebalancing(group, generation, cause):
            return "group", f"{group} rebalances after generation {generation}: {cause}"
        case t.GroupGeneration(group, generation, members, protocol):
            assignor = f", assignor {protocol}" if protocol else ""
            joined = counted(members, "member")
            return "group", f"{group} generation {generation}: {joined}{assignor}"
        case t.GroupStable(group, generation, members):
            joined = counted(members, "member")
            return "group", f"{group} stable in generation {generation}, {joined}"
        case t.GroupEpoch(group, epoch, cause):
            return "group", f"{group} starts epoch {epoch}{': ' if cause else ''}{cause}"
        case t.GroupAssigned(group, epoch, members, assignor):
            joined = counted(members, "member")
            return "group", f"{group} assigned in epoch {epoch}: {joined}, assignor {assignor}"
        case t.MemberChanged(group):
            return "member", f"{group}: {member_text(trace)}"
        case t.PartitionsMoved(group):
            return "member", f"{group}: {move_text(trace)}"
        case t.GroupSettled(group):
            return "member", f"{group} has rebalanced: {pause_text(trace)}"
        case t.GroupConverted(group, protocol, members):
            joined = counted(members, "member")
            return "group", f"{group} now uses the {protocol} protocol, {joined}"
        case t.ShareGroupChanged(group, epoch, members):
            joined = counted(members, "member")
            return "group", f"{group} starts epoch {epoch}, {joined}: {share_change_text(trace)}"
        case t.RecordsReturned(_, _, group, first, last, count, limit, member, cause, is_archived):
            what = f"{offsets_text(first, last)} {'archived' if is_archived else 'came back'}"
            why = return_text(cause, member)
            return "share", f"{group}: {what} after delivery {count} of {limit}: {why}"
        case t.DeadLettersWritten(_, _, group):
            return "share", f"{group}: archived {letters_text(trace)}"
        case t.GroupDeleted(group):
            return "group", f"{group} deleted"
        case t.OffsetsExpired(group, count):
            return "group", f"{counted(count, 'offset')} of {group} expired"
        case t.TransactionCommitted(id, partitions):
            return "transaction", f"{id} committed, {counted(partitions, 'partition')}"
        case t.TransactionAborted(id, partitions):
            return "transaction", f"{id} aborted, {counted(partitions, 'partition')}"
        case t.TransactionsEnded(committed, aborted):
            more = counted(committed + aborted, "more transaction")
            return "transaction", f"{more}: {committed:,} committed, {aborted:,} aborted"
        case t.TransactionTimedOut(id, timeout):
            cause = f"open for over {timeout} ms"
            return "transaction", f"{id} aborted and its producer fenced: {cause}"
        case t.ProducerFenced(id):
            cause = "a new producer, an abort command or a restore"
            return "transaction", f"{id} aborted and its producer fenced by {cause}"
    return None
