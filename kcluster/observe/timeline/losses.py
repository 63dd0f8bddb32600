"""Finds which committed records an unclean election or an unclean recovery has lost.

A record is lost if all in-sync replicas had it when the last leader stopped serving, and the next
leader lacks it. The end of a replica's log at that time is known in one of these ways:

- The supervisor has read it before a power loss damaged the log.
- The replica has returned undamaged, and names the end of its log when it gets its next role.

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
    returned: dict[int, int] = field(default_factory=dict)
    """The leader epoch of the first role that each of them got afterwards. Later events say nothing
    about the log that it had."""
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
        self._roles: dict[TopicPartition, dict[int, ClusterEvent]] = defaultdict(dict)
        """The last role of each replica, whose event may arrive before that of the election."""
        self._led_ns: dict[TopicPartition, int] = {}
        """When the last leader of each partition began."""
        self._damaged: dict[TopicPartition, set[int]] = defaultdict(set)
        """The brokers that have found their log damaged, until they have caught up."""
        self.of_deleted_topics: deque[tuple[TopicPartition, Loss]] = deque(maxlen=limit)
        """The losses that were certain when their topic was deleted, as by a test's teardown."""

    def apply(self, event: ClusterEvent, trace: e.EventTrace) -> None:
        tp = TopicPartition(event.topic, event.partition)
        losses = self._losses.get(tp, ())
        match trace:
            case t.Elected() if trace.source in UNSAFE_SOURCES:
                # If the leader of the last such election has never led, the loss is the same.
                if not losses or losses[-1].kept_end is not None:
                    self._begin_loss(tp, event, trace)
            case t.BecameLeader() | t.BecameFollower():
                self._roles[tp][event.process] = event
                if isinstance(trace, t.BecameLeader):
                    self._led_ns[tp] = event.monotonic_ns
                for loss in losses:
                    self._note_role(tp, loss, event)
            case e.LogAtPowerLoss():
                self._before_power_losses[tp].append(event)
                for loss in losses:
                    _note_power_loss(loss, event)
            case t.Truncated() if role := self._roles[tp].get(event.process):
                for loss in losses:
                    # The leader may have other records at the last offsets of its own log.
                    is_first = loss.returned.get(event.process) == _role_of(role).leader_epoch
                    if is_first and loss.kept_end is not None:
                        loss.kept_end = min(loss.kept_end, trace.to_offset)
            case t.IsrExpanded() if trace.before and tp in self._damaged:
                self._damaged[tp].difference_update(trace.isr)
            case t.Warned(kind=t.WarningKind.LOG_DAMAGED):
                self._damaged[TopicPartition(trace.of_topic, trace.of_partition)].add(event.process)
            case t.Warned(kind=t.WarningKind.COMMITTED_TRUNCATED):
                self._note_committed_truncation(event, trace)
            case t.TopicDeleted():
                self._forget_topic(trace.topic)

    def _forget_topic(self, topic: str) -> None:
        for tp, losses in self._losses.items():
            if tp.topic == topic:
                self.of_deleted_topics += [(tp, loss) for loss in losses if loss.offsets]
        tables = self._losses, self._before_power_losses, self._roles, self._damaged
        for table in (*tables, self._led_ns):
            for tp in [tp for tp in table if tp.topic == topic]:
                del table[tp]

    def _begin_loss(self, tp: TopicPartition, event: ClusterEvent, trace: t.Elected) -> None:
        served_ns, in_sync = self._partitions.last_service(tp)
        loss = Loss(
            at_ms=event.at_ms, source=trace.source, leader_epoch=trace.leader_epoch, in_sync=in_sync
        )
        self._losses[tp].append(loss)
        for reading in self._before_power_losses.get(tp, ()):
            if reading.monotonic_ns >= self._processes.absent_since_ns(reading.broker, served_ns):
                _note_power_loss(loss, reading)
        for role in self._roles[tp].values():
            self._note_role(tp, loss, role)

    def _note_role(self, tp: TopicPartition, loss: Loss, event: ClusterEvent) -> None:
        role = _role_of(event)
        id = event.process
        if role.leader_epoch < loss.leader_epoch:
            return
        is_next_leader = isinstance(role, t.BecameLeader) and loss.kept_end is None
        is_return = id in loss.in_sync and id not in loss.returned
        if isinstance(role, t.BecameLeader) and (is_next_leader or is_return):
            loss.kept_end = role.log_end_offset  # A later leader may bring the records back.
        if not is_return:
            return
        loss.returned[id] = role.leader_epoch
        # The controller would have trusted the last replica in sync, unless it had lost data. Of
        # brokers that die together, the others are complete, too, but are no longer eligible.
        is_distrusted = is_next_leader and (loss.source == "lossy" or len(loss.in_sync) == 1)
        registered = self._processes.last_event(id, t.BrokerRegistered, event)
        restart = registered and e.convert_event(registered, t.BrokerRegistered).restart
        is_damaged = restart == RestartKind.LOSSY or id in self._damaged.get(tp, ())
        is_missing = role.log_end_offset < 0 or (role.log_end_offset == 0 and bool(loss.kept_end))
        if not (is_distrusted or is_damaged or is_missing):
            start = role.log_start_offset if isinstance(role, t.BecameFollower) else 0
            loss.logs.setdefault(id, range(start, role.log_end_offset))

    def _note_committed_truncation(self, event: ClusterEvent, trace: t.Warned) -> None:
        """A follower knows the high watermark only roughly, so other evidence comes first."""
        losses = self._losses[TopicPartition(trace.of_topic, trace.of_partition)]
        if any(loss.offsets for loss in losses):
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
        began_ns = self._led_ns.get(tp, 0)
        return {
            reading.broker
            for reading in self._before_power_losses.get(tp, ())
            if reading.monotonic_ns > began_ns
            if e.convert_event(reading, e.LogAtPowerLoss).is_damaged
        }


def _note_power_loss(loss: Loss, event: ClusterEvent) -> None:
    if event.broker in loss.in_sync.difference(loss.logs, loss.returned):
        reading = e.convert_event(event, e.LogAtPowerLoss)
        loss.logs[event.broker] = range(reading.log_start_offset, reading.log_end_offset)
        loss.has_lost_power = True
        loss.has_intact_log |= not reading.is_damaged


def _role_of(event: ClusterEvent) -> t.BecameLeader | t.BecameFollower:
    if e.is_kind(event, t.BecameLeader):
        return e.convert_event(event, t.BecameLeader)
    return e.convert_event(event, t.BecameFollower)
