"""Finds which committed records an unclean election or an unclean recovery has lost.

A record is lost if all in-sync replicas had it when the last leader stopped serving, and the next
leader lacks it. The end of a replica's log at that time is known in one of these ways:

- The supervisor has read it before a power loss damaged the log.
- The replica was not damaged, and has returned. It then truncates its log, or fits the leader's.

Any other election chooses a replica that has all committed records (INV-12).
"""

from __future__ import annotations

from collections import defaultdict, deque
from dataclasses import dataclass, field

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.restart_kind import RestartKind
from kcluster.core import traces as t
from kcluster.observe import event_traces as e
from kcluster.observe.leaderships import UNSAFE_SOURCES
from kcluster.observe.timeline.partitions import PartitionTimeline
from kcluster.observe.timeline.processes import ProcessTimeline
from kcluster.wire.bus.events import ClusterEvent


@dataclass(slots=True, eq=False, kw_only=True)
class Loss:
    """An election that may have lost committed records."""

    at_ms: int
    source: str
    """As in `Elected.source`; empty if only a truncation is in the timeline."""
    leader_epoch: int
    in_sync: set[int]
    """The replicas that had all committed records when the last leader stopped serving."""
    logs: dict[int, range] = field(default_factory=dict)
    """The offsets that these replicas had then, as far as they are known."""
    kept_end: int | None = None
    """The end of the records that the next leader has; None until it has begun to lead."""
    has_lost_power: bool = False
    has_intact_log: bool = False
    """Whether a power loss has left the log of one of these replicas as it was."""

    @property
    def offsets(self) -> range | None:
        """The lost offsets, which may be none. None if they are not known yet."""
        if self.kept_end is None or not self.logs:
            return None
        start = max(self.kept_end, *(log.start for log in self.logs.values()))
        return range(start, min(log.stop for log in self.logs.values()))

    @property
    def is_harmless(self) -> bool:
        offsets = self.offsets
        return self.has_intact_log and self.source == "lossy" if offsets is None else not offsets


class LossTimeline:
    def __init__(
        self, processes: ProcessTimeline, partitions: PartitionTimeline, limit: int | None
    ) -> None:
        """`processes` and `partitions` get each event first."""
        self._processes = processes
        self._partitions = partitions
        self._losses: dict[TopicPartition, deque[Loss]] = defaultdict(lambda: deque(maxlen=limit))
        self._before_power_losses: dict[TopicPartition, deque[ClusterEvent]] = defaultdict(
            lambda: deque(maxlen=limit)
        )
        self._leaderships: dict[TopicPartition, ClusterEvent] = {}
        """The last `BecameLeader` of each partition, which may arrive before its election."""

    def apply(self, event: ClusterEvent, trace: e.EventTrace) -> None:
        tp = TopicPartition(event.topic, event.partition)
        losses = self._losses.get(tp, ())
        match trace:
            case t.Elected() if trace.source in UNSAFE_SOURCES:
                # If the leader of the last such election has never led, the loss is the same.
                if not losses or losses[-1].kept_end is not None:
                    self._begin_loss(tp, event, trace)
            case t.BecameLeader():
                self._leaderships[tp] = event
                if losses:
                    self._note_leader(losses[-1], event)
            case e.LogAtPowerLoss():
                self._before_power_losses[tp].append(event)
                for loss in losses:
                    _note_power_loss(loss, event)
            case t.Truncated() | t.LogReset():
                for loss in losses:
                    if loss.source == "unclean" and event.process in loss.in_sync:
                        _note_truncation(loss, event.process, trace)
            case t.IsrExpanded() if trace.before:
                for loss in losses:
                    if loss.source == "unclean":
                        for id in loss.in_sync.intersection(trace.isr).difference(trace.before):
                            loss.logs.setdefault(id, range(0))
            case t.Warned(kind=t.WarningKind.COMMITTED_TRUNCATED):
                self._note_committed_truncation(event, trace)
            case t.TopicDeleted():
                for table in (self._losses, self._before_power_losses, self._leaderships):
                    for other in [other for other in table if other.topic == trace.topic]:
                        del table[other]

    def _begin_loss(self, tp: TopicPartition, event: ClusterEvent, trace: t.Elected) -> None:
        served_ns, in_sync = self._partitions.last_service(tp)
        loss = Loss(
            at_ms=event.at_ms, source=trace.source, leader_epoch=trace.leader_epoch, in_sync=in_sync
        )
        self._losses[tp].append(loss)
        for reading in self._before_power_losses.get(tp, ()):
            if reading.monotonic_ns >= self._processes.absent_since_ns(reading.broker, served_ns):
                _note_power_loss(loss, reading)
        if tp in self._leaderships:
            self._note_leader(loss, self._leaderships[tp])

    def _note_leader(self, loss: Loss, event: ClusterEvent) -> None:
        trace = e.convert_event(event, t.BecameLeader)
        if loss.kept_end is not None or trace.leader_epoch < loss.leader_epoch:
            return
        loss.kept_end = trace.log_end_offset
        # Of brokers that die together, only the last one stays eligible, although all are complete.
        registered = self._processes.last_event(event.process, t.BrokerRegistered, event)
        restart = registered and e.convert_event(registered, t.BrokerRegistered).restart
        is_complete = len(loss.in_sync) > 1 and restart != RestartKind.LOSSY
        if loss.source == "unclean" and event.process in loss.in_sync and is_complete:
            loss.logs.setdefault(event.process, range(trace.log_end_offset))

    def _note_committed_truncation(self, event: ClusterEvent, trace: t.Warned) -> None:
        """A follower knows the high watermark only roughly, so other evidence comes first."""
        losses = self._losses[TopicPartition(trace.of_topic, trace.of_partition)]
        if any(loss.offsets for loss in losses) or (losses and losses[-1].source == "unclean"):
            return
        if not losses or losses[-1].offsets is not None:
            losses.append(Loss(at_ms=event.at_ms, source="", leader_epoch=-1, in_sync=set()))
        if trace.first_offset >= 0:
            losses[-1].kept_end = trace.first_offset
            losses[-1].logs[event.process] = range(trace.last_offset + 1)

    # --- queries --------------------------------------------------------------------------

    def losses(self) -> dict[TopicPartition, list[Loss]]:
        """Return the losses that are certain, and those whose outcome is not known yet."""
        found = {
            tp: [loss for loss in losses if not loss.is_harmless]
            for tp, losses in self._losses.items()
        }
        return {tp: losses for tp, losses in found.items() if losses}

    def damaged_replicas(self, tp: TopicPartition) -> set[int]:
        """Return the brokers whose log a power loss has damaged since the last leader began."""
        began_ns = self._leaderships[tp].monotonic_ns if tp in self._leaderships else 0
        return {
            reading.broker
            for reading in self._before_power_losses.get(tp, ())
            if reading.monotonic_ns > began_ns
            if e.convert_event(reading, e.LogAtPowerLoss).is_damaged
        }


def _note_power_loss(loss: Loss, event: ClusterEvent) -> None:
    if event.broker in loss.in_sync and event.broker not in loss.logs:
        reading = e.convert_event(event, e.LogAtPowerLoss)
        loss.logs[event.broker] = range(reading.log_start_offset, reading.log_end_offset)
        loss.has_lost_power = True
        loss.has_intact_log |= not reading.is_damaged


def _note_truncation(loss: Loss, id: int, trace: t.Truncated | t.LogReset) -> None:
    if id not in loss.logs:
        loss.logs[id] = range(max(trace.log_start_offset, 0), trace.from_offset)
        # The leader may have other records at the last offsets of its own log.
        if isinstance(trace, t.Truncated) and loss.kept_end is not None:
            loss.kept_end = min(loss.kept_end, trace.to_offset)
