"""Puts the traces of servers into words. `core/group_event_texts.py` does so for groups."""

from __future__ import annotations

from kcluster.basics.partitions import NO_LEADER
from kcluster.basics.wording import format_duration, pluralize
from kcluster.core import traces as t
from kcluster.core.group_event_texts import describe_group_trace
from kcluster.wire.bus.events import (
    describe_log_behind,
    describe_log_reset,
    format_isr,
    format_leader,
    format_replicas,
)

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


def describe_trace(trace: t.Trace) -> tuple[str, str] | None:
    """The event type and the text for users. None when the trace is not worth an event."""
    return (
        _describe_replication_trace(trace)
        or _describe_log_trace(trace)
        or _describe_cluster_trace(trace)
        or _describe_client_trace(trace)
        or describe_group_trace(trace)
    )


def _describe_replication_trace(trace: t.Trace) -> tuple[str, str] | None:
    match trace:
        case t.Elected(before=before, leader=leader, leader_epoch=epoch, source=source):
            text = f"leader {format_leader(before)} → {format_leader(leader)}, epoch {epoch}"
            return "election", f"{text}, {SOURCES.get(source, source)}".rstrip(", ")
        case t.IsrShrunk(before=before, isr=isr, cause=cause):
            return "isr", f"{format_isr(before)} → {format_isr(isr)}, {CAUSES.get(cause, cause)}"
        case t.IsrExpanded(before=before, isr=isr):
            return "isr", f"{format_isr(before)} → {format_isr(isr)}"
        case t.IsrRefused(error=error):
            return "isr", f"the coordinator refused a change: {error}"
        case t.FellBehind(log_end_offset=end, leader_log_end_offset=leader_end, behind_ms=behind):
            position = f"at offset {end} of {leader_end}" if end >= 0 else "no position reported"
            time = f"not caught up for {behind} ms" if behind >= 0 else "not caught up yet"
            return "isr", f"broker {trace.broker_id} fell behind: {position}, {time}"
        case t.LogBehind(broker_id=broker, log_end_offset=end, other_broker_id=other):
            other_end = trace.other_end_offset
            how = describe_log_behind(end, other, other_end, is_committed=trace.is_committed)
            return "isr", f"the log of broker {broker} is behind, and has to catch up: {how}"
        case t.BecameLeader(leader_epoch=epoch, log_end_offset=end, high_watermark=high_watermark):
            text = f"became leader in epoch {epoch}, log end offset {end}"
            if high_watermark >= 0:
                text += f", high watermark {high_watermark}"
            return "role", text
        case t.FirstCommitted(leader_epoch=epoch, high_watermark=high_watermark):
            text = f"first records of epoch {epoch} committed, high watermark {high_watermark}"
            return "role", text
        case t.BecameFollower(leader_epoch=epoch, leader=leader):
            if leader == NO_LEADER:
                return "role", f"has no leader to follow in epoch {epoch}"
            return "role", f"follows broker {leader} in epoch {epoch}"
        case t.ReassignmentStarted(before=before, target=target, adding=adding, removing=removing):
            changes = [f"adds {format_replicas(adding)}"] if adding else []
            changes += [f"removes {format_replicas(removing)}"] if removing else []
            how = f", {' and '.join(changes)}" if changes else ""
            moved = f"{format_replicas(before)} → {format_replicas(target)}"
            return "reassign", f"started: replicas {moved}{how}"
        case t.ReassignmentCompleted(replicas=replicas, gone=gone):
            removed = f", removed {format_replicas(gone)}" if gone else ""
            return "reassign", f"complete: replicas {format_replicas(replicas)}{removed}"
        case t.ReassignmentCancelled(replicas=replicas, gone=gone):
            not_added = f", {format_replicas(gone)} not added" if gone else ""
            return "reassign", f"cancelled: replicas {format_replicas(replicas)}{not_added}"
        case t.ReplicaMovedAway(log_end_offset=end):
            return "reassign", f"deletes its replica, which was moved; log end offset {end}"
    return None


def _describe_log_trace(trace: t.Trace) -> tuple[str, str] | None:
    match trace:
        case t.Truncated(from_offset=start, to_offset=end):
            return "log", f"truncated from {start} to {end}"
        case t.LogReset(from_offset=end_before, to_offset=leader_start, cause=copy_cause):
            return "log", describe_log_reset(end_before, leader_start, copy_cause)
        case t.LogRecovered(log_end_offset=end, cut_bytes=cut):
            removed = f", {pluralize(cut, 'byte')} removed" if cut else ""
            return "log", f"recovered, log end offset {end}{removed}"
        case t.LogOffline(cause=cause):
            return "log", f"offline: {cause}"
        case t.SegmentRolled(base_offset=base):
            return "segment", f"new segment at offset {base}"
        case t.SegmentDeleted(base_offset=base, size_bytes=size, cause=cause):
            return "retention", f"deleted segment {base}: {cause}, {pluralize(size, 'byte')}"
        case t.LogCompacted(cleaned_end=end, bytes_before=before, bytes_after=after):
            return "compaction", f"compacted up to offset {end}: {before} → {after} bytes"
    return None


def _describe_cluster_trace(trace: t.Trace) -> tuple[str, str] | None:
    match trace:
        case t.BrokerFenced(cause=cause, silent_ms=silent):
            has_expired = cause == t.ControllerCause.SESSION_EXPIRED
            silence = f", no heartbeat for {silent} ms" if has_expired else ""
            return "broker", f"fenced: {CAUSES.get(cause, cause)}{silence}"
        case t.BrokerStalled():
            return "broker", trace.description
        case t.BrokerUnconfirmed():
            return "broker", "serves no clients until the coordinator confirms its registration"
        case t.BrokerConfirmed():
            return "broker", "confirmed by the coordinator: it serves clients again"
        case t.BrokerUnfenced():
            return "broker", "unfenced: it serves clients, and may lead partitions"
        case t.BrokerRegistered(broker_epoch=epoch, restart=restart):
            after = f", {RESTARTS[restart]}" if restart in RESTARTS else ""
            return "broker", f"registered, broker epoch {epoch}{after}"
        case t.ClockAdvanced(by_ms=by, ahead_ms=ahead):
            text = f"moved forward by {format_duration(by)}, now {format_duration(ahead)} ahead"
            return "clock", text
        case t.TopicCreated(partitions=partitions, replication_factor=replicas):
            count_text = pluralize(partitions, "partition")
            return "topic", f"created: {count_text}, replication factor {replicas}"
        case t.PartitionsAdded(before=before, partitions=partitions):
            added = pluralize(partitions - before, "partition")
            return "topic", f"{added} added, {partitions:,} in total"
        case t.TopicDeleted():
            return "topic", "deleted"
        case t.Warned(text=text):
            return "warning", text
    return None


def _describe_client_trace(trace: t.Trace) -> tuple[str, str] | None:
    match trace:
        case t.ReadingBegun(client_id=client, topic=topic, offset=offset, partitions=partitions):
            several = pluralize(partitions, "partition")
            what = f"from offset {offset}" if partitions == 1 else several
            if not topic:
                what += " of several topics"
            who = f"client {client}" if client else "a client without an id"
            return "reader", f"{who} begins to read {what}"
        case t.SignInFailed(user=user, address=address, mechanism=mechanism, cause=cause):
            who = f"{user} from {address}" if user else f"a client from {address}"
            how = f"authenticate with {mechanism}" if mechanism else "connect"
            return "access", f"{who} could not {how}: {cause}"
        case t.Denied(user=user, operation=operation, resource=resource, name=name, cause=cause):
            what = f"{resource.lower().replace('_', ' ')} {name}"
            return "access", f"{user} may not {operation} {what}: {cause}"
        case t.RequestRefused(client_id=client, description=description, cause=cause):
            who = f"client {client}" if client else "a client without an id"
            return "access", f"{who} was refused {description}{cause and ': '}{cause}"
        case t.TransactionCommitted(transactional_id=id, partitions=partitions):
            return "transaction", f"{id} committed, {pluralize(partitions, 'partition')}"
        case t.TransactionAborted(transactional_id=id, partitions=partitions):
            return "transaction", f"{id} aborted, {pluralize(partitions, 'partition')}"
        case t.TransactionsEnded(committed=committed, aborted=aborted):
            more = pluralize(committed + aborted, "more transaction")
            return "transaction", f"{more}: {committed:,} committed, {aborted:,} aborted"
        case t.TransactionTimedOut(transactional_id=id, timeout_ms=timeout):
            cause = f"open for over {timeout} ms"
            return "transaction", f"{id} aborted and its producer fenced: {cause}"
        case t.ProducerFenced(transactional_id=id):
            cause = "a new producer, an abort command, a restore or an unclean election"
            return "transaction", f"{id} aborted and its producer fenced by {cause}"
    return None
