"""Kills the leader of a partition while it has records that no follower has copied.

    drop the leader's pushes, and pause the followers --> the leader alone writes --> kill it
        --> a follower leads
        --> the old leader starts again, and truncates its log where the new leader's log ended

A producer with acks=1 got an acknowledgement for the truncated records, as their leader had written
them. With acks=all it would have waited for the followers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from signal import SIGKILL
from typing import Final

import msgspec

from kcluster.basics import clock
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import broker_names, join_with_and
from kcluster.cluster.operations.loss_watch import LossWatch
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.cluster.process_lookup import PartitionName, find_partition, leader_of
from kcluster.core.traces import BecameLeader, IsrExpanded, LogRecovered, TopicDeleted, Truncated
from kcluster.errors import Unhealthy
from kcluster.observe.event_traces import is_kind, trace_of
from kcluster.observe.loss_lists import count_by_partition
from kcluster.observe.loss_texts import count_lost_records
from kcluster.supervisor_client.find import connect, recorded_cluster
from kcluster.wire.bus import control as c
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.losses import LedgerReport

AHEAD_MS: Final = 1_000
"""How long the followers are paused before the kill, unless the session timeout is short."""

RESTART_MS: Final = 3_000

EVENTS_WAIT_MS: Final = 200
"""How long to wait for events before the deadline is checked again."""


class LeaderAheadResult(msgspec.Struct, kw_only=True):
    """What happened after a leader was killed while it was ahead of its followers.

    A field is -1 if its step was not observed in time."""

    topic: str
    partition: int
    killed: int
    """The broker that led the partition."""
    paused: list[int]
    """The followers that were paused."""
    leader: int = -1
    """The next leader."""
    log_end_offset: int = -1
    """The log end offset of the next leader when it began to lead."""
    lost: int | None = -1
    """The number of acknowledged records that are lost, in all partitions; None if the ledger
    cannot tell."""
    recovered_end_offset: int = -1
    """Where the log of the old leader ended when it started again."""
    lost_by_partition: dict[str, int] = {}
    """The parts of `lost`, without the partitions that have lost nothing."""
    is_upper_bound: bool = False
    """Whether `lost` may include offsets that are no acknowledged records."""

    @property
    def report_lines(self) -> list[str]:
        """What has happened, with a sentence for each step that was seen."""
        tp = TopicPartition(self.topic, self.partition)
        killed = f"broker {self.killed}"
        others = broker_names(self.paused)
        texts = [f"{killed}, which led {tp}, was killed while {others} did not copy from it"]
        if self.leader >= 0:
            texts.append(f"broker {self.leader} leads now; its log ended at {self.log_end_offset}")
        if self.lost is None:
            texts.append(f"{killed} is back, but it is unknown whether records are lost")
        elif self.lost > 0:
            records = count_lost_records(self.lost, is_upper_bound=self.is_upper_bound)
            text = f"{killed} is back, and has truncated {records} that only it had"
            if self.lost_by_partition.keys() - {str(tp)}:
                parts = (f"{count:,} in {name}" for name, count in self.lost_by_partition.items())
                text += f": {join_with_and(parts)}"
            texts.append(text)
            texts.append(
                "they were acknowledged with acks=1, and are lost; with acks=all the leader would"
                " have waited for its followers"
            )
        elif self.lost == 0 and self.leader == self.killed:
            texts[1:] = [f"{killed} leads again, as no follower could take over; nothing is lost"]
        elif self.lost == 0:
            texts.append(
                f"{killed} is back, and no acknowledged record is lost, as broker {self.leader} had"
                " them all"
            )
            texts.append(
                f"to lose some, write to {tp} with acks=1 during the pause; records with acks=0"
                " vanish too, but are never acknowledged"
            )
        return texts


def kill_leader_ahead_of_isr(
    cluster: str,
    partition: PartitionName,
    restart_after_ms: int | None = None,
    timeout_ms: int = 30_000,
    on_step: Callable[[LeaderAheadResult], None] = lambda result: None,
    is_silent: bool = False,
) -> LeaderAheadResult:
    """Pause the followers of a partition for a second, kill its leader, and let the followers
    resume. The old leader starts again after `restart_after_ms`, by default 3 s. Returns when it
    has compared its log with the new leader's log.

    `on_step` is called after the kill, and with each further step. Raises Unhealthy when the
    partition has no leader or no in-sync follower."""
    deadline = clock.monotonic() + timeout_ms / 1000
    with ProcessConnections.for_cluster(cluster) as connections, connect(cluster) as event_client:
        control = connections.control
        image = connections.metadata_image()
        tp, state = find_partition(partition, image)
        leader = leader_of(tp, image)
        running = connections.ids_in_state("running")
        followers = sorted(id for id in state.replicas if id != leader and id in running)
        if not set(followers) & set(state.isr):
            raise Unhealthy(
                f"{tp} has no follower that is in sync, so no broker could take over",
                f"replicas: {list(state.replicas)}, in sync: {list(state.isr)}",
                "kcluster status --wait-healthy"
                if len(state.replicas) > 1
                else f"kcluster reassign {tp.topic} --replicas 2 --wait",
            )
        # A paused broker is fenced when its last heartbeat is older than the session timeout. It
        # then leaves the ISR, and cannot lead. Brokers send three heartbeats in that time.
        ahead_ms = min(AHEAD_MS, recorded_cluster(cluster)[1].broker_session_ms // 3)
        events = event_client.follow_events(-1, EVENTS_WAIT_MS)
        next(events)
        restart_ms = RESTART_MS if restart_after_ms is None else restart_after_ms
        kill = c.Kill([leader], SIGKILL, restart_ms, paused=followers, paused_ms=ahead_ms)
        loss_watch = LossWatch(connections)
        control.run_command(msgspec.structs.replace(kill, is_silent=is_silent))
        result = LeaderAheadResult(
            topic=tp.topic, partition=tp.partition, killed=leader, paused=followers
        )
        on_step(result)
        # The broker's pushes were dropped, so each partition that it led may lose records.
        logs = {
            TopicPartition(topic.name, index): _LedLog(other.leader_epoch)
            for topic in image.topics.values()
            for index, other in topic.partitions.items()
            if other.leader == leader and len(set(running).intersection(other.isr)) > 1
        }
        awaited = set(logs)
        for event in _events_until(events, deadline):
            event_tp = TopicPartition(event.topic, event.partition)
            if event_tp in awaited and _apply_event(logs[event_tp], event, leader):
                if event_tp == tp:
                    result.leader = logs[tp].leader
                    result.log_end_offset = logs[tp].log_end_offset
                    result.recovered_end_offset = logs[tp].recovered_end_offset
                    on_step(result)
                if logs[event_tp].is_back:
                    awaited.remove(event_tp)
            elif is_kind(event, TopicDeleted):
                awaited = {other for other in awaited if other.topic != event.topic}
            if not awaited:
                _count_losses(result, loss_watch.find_new_after_failover())
                on_step(result)
                break
        return result


def _count_losses(result: LeaderAheadResult, report: LedgerReport) -> None:
    counts = count_by_partition(report.losses)
    result.lost_by_partition = {
        str(TopicPartition(topic, partition)): count
        for topic, of_topic in sorted(counts.items())
        for partition, count in sorted(of_topic.items())
    }
    count = sum(result.lost_by_partition.values())
    is_unchecked = TopicPartition(result.topic, result.partition) in report.unchecked
    result.lost = None if report.unknown or (is_unchecked and not count) else count
    result.is_upper_bound = any(loss.is_upper_bound for loss in report.losses)


@dataclass(slots=True)
class _LedLog:
    """A partition that the killed broker led. The fields are as in `LeaderAheadResult`."""

    epoch_before: int
    leader: int = -1
    log_end_offset: int = -1
    recovered_end_offset: int = -1
    is_back: bool = False
    """Whether the old leader has compared its log with that of the new one, or leads again."""


def _events_until(events: Iterator[list[ClusterEvent]], deadline: float) -> Iterator[ClusterEvent]:
    for batch in events:
        yield from batch
        if clock.monotonic() > deadline:
            return


def _apply_event(log: _LedLog, event: ClusterEvent, killed: int) -> bool:
    """Update the log from this event, and return whether the event is a step to report."""
    match trace := trace_of(event):
        case BecameLeader() if log.leader < 0 and trace.leader_epoch > log.epoch_before:
            log.leader = event.process
            log.log_end_offset = trace.log_end_offset
            log.is_back = log.leader == killed
        case Truncated() if event.process == killed:
            log.is_back = log.leader >= 0
        case LogRecovered() if event.process == killed:
            log.recovered_end_offset = trace.log_end_offset
            return False
        case IsrExpanded() if log.leader >= 0 and killed in trace.isr:
            log.is_back = True
        case _:
            return False
    return True
