"""Finds the partitions that have lost uncommitted records at a change of leader. No I/O.

With acks=1, the leader has acknowledged such records. The loss is not certain, because only the
producer knows which responses it has received.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.core.traces import BecameFollower, BecameLeader, Truncated
from kcluster.observe.event_traces import LogAtPowerLoss, is_kind, trace_of
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.observe.topic_impact import ReportedLoss
from kcluster.wire.bus.events import ClusterEvent

LACKED: Final = "a producer uses acks=1, and a new leader lacked records of the previous one"
NOT_IN_SYNC: Final = "a producer uses acks=1, and a former leader is not in sync again"


def find_uncommitted_losses(
    before: ClusterSnapshot,
    after: ClusterSnapshot,
    events: Iterable[ClusterEvent],
    topics: Container[str],
) -> Iterator[ReportedLoss]:
    """Yield the possible losses in these topics. `events` lie between the two states."""
    leaders = {
        status.tp: {status.leader: status.leader_epoch}
        for status in before.partitions
        if status.topic in topics
    }
    out_of_sync = {
        status.tp: {replica.broker for replica in status.replicas} - set(status.isr)
        for status in after.partitions
        if status.topic in topics
    }
    by_partition: dict[TopicPartition, list[ClusterEvent]] = {}
    for event in events:
        if event.topic in topics:
            by_partition.setdefault(TopicPartition(event.topic, event.partition), []).append(event)
    for tp, history in sorted(by_partition.items()):
        first_leader = leaders.get(tp, {})
        have_led = {*first_leader, *(it.process for it in history if is_kind(it, BecameLeader))}
        if _shows_loss(history, first_leader):
            reason = LACKED
        elif have_led.intersection(out_of_sync.get(tp, ())):
            reason = NOT_IN_SYNC  # It may still truncate its log.
        else:
            continue
        yield ReportedLoss(
            topic=tp.topic,
            partition=tp.partition,
            is_certain=False,
            reason=reason,
            prevention="acks=all",
        )


def _shows_loss(history: Sequence[ClusterEvent], first_leader: dict[int, int]) -> bool:
    """Whether the events of one partition show a loss. `first_leader` maps the broker that led
    before them to its leader epoch.

    A former leader truncates the records that only it had. After a power loss it may have nothing
    left to truncate, so the end of its log is compared with that of the next leader."""
    traces = [(event, trace_of(event)) for event in history]
    epoch_starts = {
        trace.leader_epoch: trace.log_end_offset
        for _, trace in traces
        if isinstance(trace, BecameLeader)
    }
    led_epochs = dict(first_leader)
    for event, trace in traces:
        match trace:
            case Truncated():
                return True
            case BecameLeader():
                led_epochs[event.process] = trace.leader_epoch
            case BecameFollower():
                led_epochs.pop(event.process, None)
            case LogAtPowerLoss(is_damaged=True) if event.broker in led_epochs:
                later = [epoch for epoch in epoch_starts if epoch > led_epochs[event.broker]]
                if not later or epoch_starts[min(later)] < trace.log_end_offset:
                    return True
    return False
