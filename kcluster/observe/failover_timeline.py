"""The steps of a failover after a kill, computed from events. No I/O.

    signalled    the signal was sent to the process (the victim)
    died         its parent process learned that it has ended
    detected     the controller has fenced the broker
    elected      each partition that it led has a new leader
    first_write  the first records are committed under one of the new leaders
    registered   the broker has started again and registered
    in_sync      it is back in the last of its ISRs
    recovered    it is unfenced and in sync, and each partition has a leader

Times are read by the process in which a step happened. All processes use the same CLOCK_MONOTONIC.
When the event of a step was missed, the step is found in the metadata image, and has the time at
which the image was read. The coordinator is never fenced and leads no partitions, so it has three
steps: signalled, died, and recovered when it serves again.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import msgspec
from msgspec.structs import replace

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import broker_names
from kcluster.core import traces as t
from kcluster.core.metadata.image import ClusterImage
from kcluster.observe.event_traces import Died, Ready, trace_of
from kcluster.wire.bus.control import ProcessEvent
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.servers import ProcessState

STAGES = ("detected", "elected", "recovered")
"""Stages that `kill-broker --wait` accepts, in the order in which they are reached."""


class FailoverStep(msgspec.Struct, frozen=True, kw_only=True):
    event: str
    id: int
    """The id of the victim."""
    ms: float
    """Time since the first signal."""
    partitions: int | None = None
    """The number of partitions that the step is about."""
    first_ms: float | None = None
    """The time of the first of these partitions; `ms` is the time of the last one."""
    partition: str = ""
    """The last partition for `elected` and `in_sync`, the first one for `first_write`."""
    is_late: bool = False
    """The event was missed, so the step happened before `ms`."""
    is_silent: bool = False
    """For `died`: the other processes were not told."""
    no_heartbeat_ms: int | None = None
    """For `detected`: how long the controller had waited, if the broker's session has expired."""


class KilledProcess:
    """One process that is killed. Times are in ns, and 0 for what has not happened yet."""

    def __init__(self, id: int) -> None:
        self.id = id
        self.incarnation = 0
        self.broker_epoch = -1
        self.signalled = 0
        self.died = 0
        self.is_silent = False
        """Whether the other processes were not told of its end."""
        self.no_heartbeat_ms: int | None = None
        """How long the controller had waited, if the session has expired."""
        self.was_fenced = False
        """Whether the broker was fenced already when it was killed."""
        self.detected = 0
        self.registered = 0
        self.unfenced = 0
        self.served = 0
        """When the next incarnation of the coordinator was ready."""
        self.led: dict[TopicPartition, int] = {}
        """The partitions that the broker led when it was killed, with the time of their next
        election."""
        self.held: set[TopicPartition] = set()
        """The partitions of which the broker has a replica."""
        self.out: set[TopicPartition] = set()
        """The partitions of `held` whose ISR lacks the broker now."""
        self.back: dict[TopicPartition, int] = {}
        """When the broker returned to each ISR that it had been removed from."""
        self.writes: dict[TopicPartition, int] = {}
        """When the first records were committed under the next leader."""
        self.late: set[str] = set()
        """Names of steps whose events were missed."""

    def is_reached(self, stage: str) -> bool:
        if not self.died:
            return False
        if self.id == COORDINATOR:
            return stage != "recovered" or bool(self.served)
        if stage == "detected":
            return bool(self.detected)
        is_elected = bool(self.detected) and all(self.led.values())
        if stage == "elected":
            return is_elected
        return is_elected and bool(self.registered and self.unfenced) and not self.out

    @property
    def recovered_at_ns(self) -> int:
        """When the process had recovered. Valid once `is_reached("recovered")`."""
        if self.id == COORDINATOR:
            return self.served
        return max(self.unfenced, *self.back.values(), *self.led.values(), 0)


class Timeline:
    """The steps after one kill of one or more processes."""

    def __init__(self, victims: Sequence[int], before: ClusterImage | None) -> None:
        """`before` is the metadata image shortly before the kill.

        Changes between the image and the kill follow from the events. Without an image, the events
        alone say which partitions the victims led."""
        self.victims = {id: KilledProcess(id) for id in victims}
        self._epochs: dict[TopicPartition, int] = {}
        """Leader epochs at the time of the kill. A higher epoch shows that another broker leads."""
        self._has_no_image = before is None
        if before is None:
            return
        for id, victim in self.victims.items():
            broker = before.brokers.get(id)
            if broker is not None:
                victim.broker_epoch = broker.broker_epoch
                victim.was_fenced = broker.is_fenced
        for topic in before.topics.values():
            for index, state in topic.partitions.items():
                tp = TopicPartition(topic.name, index)
                self._epochs[tp] = state.leader_epoch
                for victim in self.victims.values():
                    if victim.id in state.replicas:
                        victim.held.add(tp)
                        if victim.id not in state.isr:
                            victim.out.add(tp)
                    if state.leader == victim.id:
                        victim.led[tp] = 0

    # --- input ----------------------------------------------------------------------------

    def add_kill(self, moments: Iterable[ProcessEvent]) -> None:
        """Record the times in the supervisor's response to the kill. Call this before
        `add_events`."""
        for moment in moments:
            victim = self.victims[moment.id]
            victim.incarnation = moment.incarnation
            if moment.event == "signalled":
                victim.signalled = moment.monotonic_ns
            elif moment.event == "died":
                self._record_death(victim, moment.monotonic_ns)
                victim.is_silent = moment.is_silent

    def add_events(self, events: Iterable[ClusterEvent]) -> None:
        for event in events:
            if event.topic:
                self._on_partition_event(event)
            elif event.broker in self.victims:
                self._on_victim_event(self.victims[event.broker], event)

    def infer_missed_steps(
        self, image: ClusterImage | None, states: Iterable[ProcessState], now_ns: int
    ) -> None:
        """Use the state of the cluster at `now_ns` to find the steps whose events were missed."""
        for state in states:
            victim = self.victims.get(state.id)
            if victim is None:
                continue
            is_next = state.incarnation > victim.incarnation > 0
            if not victim.died and (is_next or state.state in ("killed", "stopped", "failed")):
                self._record_death(victim, now_ns)
                victim.late.add("died")
            if victim.id == COORDINATOR and is_next and state.state == "running":
                self._record_missed_step(victim, "served", "recovered", now_ns)
        if image is None:
            return
        for victim in self.victims.values():
            if victim.id != COORDINATOR and victim.died:
                self._infer_broker_steps(victim, image, now_ns)

    def _infer_broker_steps(self, victim: KilledProcess, image: ClusterImage, now_ns: int) -> None:
        broker = image.brokers.get(victim.id)
        is_next = broker is not None and broker.broker_epoch != victim.broker_epoch
        if broker is None or broker.is_fenced or is_next:
            self._record_missed_step(victim, "detected", "detected", now_ns)
        if broker is not None and is_next:
            self._record_missed_step(victim, "registered", "registered", now_ns)
            if not broker.is_fenced:
                self._record_missed_step(victim, "unfenced", "recovered", now_ns)
        for tp in list(victim.held | victim.led.keys()):
            state = image.partition(tp)
            if state is None:
                self._forget_partition(tp)
                continue
            is_other = state.leader_epoch > self._epochs.get(tp, -1)
            if victim.led.get(tp) == 0 and state.leader != NO_LEADER and is_other:
                victim.led[tp] = now_ns
                victim.late.add("elected")
            if victim.id not in state.isr:
                victim.out.add(tp)
            elif tp in victim.out:
                victim.out.discard(tp)
                victim.back[tp] = now_ns
                victim.late |= {"in_sync", "recovered"}

    def _record_missed_step(self, victim: KilledProcess, name: str, step: str, now_ns: int) -> None:
        if not getattr(victim, name):
            setattr(victim, name, now_ns)
            victim.late.add(step)

    def _record_death(self, victim: KilledProcess, at: int) -> None:
        if not victim.died:
            victim.died = at
            if victim.was_fenced:
                victim.detected = at

    def _on_victim_event(self, victim: KilledProcess, event: ClusterEvent) -> None:
        at = event.monotonic_ns
        trace = trace_of(event)
        if at < victim.signalled:
            if isinstance(trace, t.BrokerFenced | t.BrokerUnfenced):
                victim.was_fenced = isinstance(trace, t.BrokerFenced)
            return
        match trace:
            case Died() if event.incarnation == victim.incarnation:
                self._record_death(victim, at)
                victim.is_silent = trace.is_silent
            case t.BrokerFenced(_, cause, silent_ms):
                if cause == t.ControllerCause.SESSION_EXPIRED and not victim.detected:
                    victim.no_heartbeat_ms = silent_ms
                victim.detected = victim.detected or at
            case t.BrokerRegistered():
                victim.registered = victim.registered or at
                victim.detected = victim.detected or at
            case t.BrokerUnfenced() if victim.registered:
                victim.unfenced = victim.unfenced or at
            case Ready() if event.incarnation > victim.incarnation:
                victim.served = victim.served or at

    def _on_partition_event(self, event: ClusterEvent) -> None:
        tp = TopicPartition(event.topic, event.partition)
        at = event.monotonic_ns
        match trace := trace_of(event):
            case t.Elected():
                for victim in self.victims.values():
                    self._on_elected(victim, tp, trace, at)
            case t.IsrShrunk() | t.IsrExpanded():
                for victim in self.victims.values():
                    if victim.id in trace.before or victim.id in trace.isr:
                        victim.held.add(tp)
                    if victim.id in trace.isr:
                        if tp in victim.out and at >= victim.signalled:
                            victim.back[tp] = at
                        victim.out.discard(tp)
                    elif tp in victim.held:
                        victim.out.add(tp)
            case t.FirstCommitted() if trace.leader_epoch > self._epochs.get(tp, -1):
                for victim in self.victims.values():
                    if at >= victim.signalled:
                        victim.writes.setdefault(tp, at)
            case t.TopicDeleted():
                partitions = set(self._epochs).union(*(v.held for v in self.victims.values()))
                for tp in [tp for tp in partitions if tp.topic == event.topic]:
                    self._forget_partition(tp)

    def _on_elected(
        self, victim: KilledProcess, tp: TopicPartition, trace: t.Elected, at: int
    ) -> None:
        leader = trace.leader
        has_ended = 0 < victim.died <= at and at >= victim.signalled
        if leader == victim.id and (not has_ended or (victim.is_silent and not victim.detected)):
            # The victim was elected after the reading of the image, and before its end was known.
            victim.led[tp] = 0
            self._epochs[tp] = trace.leader_epoch
        elif tp in victim.led:
            if at < victim.signalled:
                del victim.led[tp]
            elif leader != NO_LEADER:
                victim.led[tp] = victim.led[tp] or at
        elif self._has_no_image and trace.before == victim.id and not victim.registered:
            victim.led[tp] = 0 if leader == NO_LEADER else at
            self._epochs[tp] = trace.leader_epoch - 1

    def _forget_partition(self, tp: TopicPartition) -> None:
        """Stop tracking a partition, because its topic was deleted."""
        self._epochs.pop(tp, None)
        for victim in self.victims.values():
            victim.led.pop(tp, None)
            victim.held.discard(tp)
            victim.out.discard(tp)

    # --- results --------------------------------------------------------------------------

    def is_reached(self, stage: str) -> bool:
        return all(victim.is_reached(stage) for victim in self.victims.values())

    @property
    def were_all_fenced(self) -> bool:
        """Whether all victims are brokers that were fenced already when they were killed."""
        return all(victim.was_fenced for victim in self.victims.values())

    @property
    def stage(self) -> str:
        """The last stage that all victims have reached: signalled, died, or one of STAGES."""
        last_stage = "died" if all(victim.died for victim in self.victims.values()) else "signalled"
        for stage in STAGES:
            if not self.is_reached(stage):
                break
            last_stage = stage
        return last_stage

    def describe_stage(self) -> str:
        """Describe how far the failover has come, and what it still waits for."""
        stage = self.stage
        victims = self.victims.values()
        if stage == "died" and any(victim.is_silent for victim in victims):
            return f"{stage}: the kill was silent, and the broker's session has not expired"
        if stage == "detected":
            unled = sorted(str(tp) for victim in victims for tp, at in victim.led.items() if not at)
            return f"{stage}: no leader for {_summarize_partitions(unled)}"
        if stage == "elected":
            brokers = [victim for victim in victims if victim.id != COORDINATOR]
            if absent := [victim.id for victim in brokers if not victim.unfenced]:
                verb = "is" if len(absent) == 1 else "are"
                return f"{stage}: {broker_names(absent)} {verb} not back"
            if out := sorted(str(tp) for victim in victims for tp in victim.out):
                return f"{stage}: not in the ISR of {_summarize_partitions(out)}"
        return stage

    def steps(self) -> list[FailoverStep]:
        """The steps that have happened, sorted by time."""
        begin = min(victim.signalled for victim in self.victims.values())
        steps = [step for victim in self.victims.values() for step in _victim_steps(victim, begin)]
        return sorted(steps, key=lambda step: step.ms)


def _summarize_partitions(partitions: list[str]) -> str:
    if len(partitions) == 1:
        return partitions[0]
    return f"{len(partitions)} partitions, such as {partitions[0]}"


def _victim_steps(victim: KilledProcess, begin: int) -> list[FailoverStep]:
    """The steps of one victim, in the order of cause and effect."""

    def ms_since_signal(at: int) -> float:
        return round((at - begin) / 1e6, 1)

    def make_step(event: str, at: int, partitions: int | None = None) -> FailoverStep:
        is_late = event in victim.late
        return FailoverStep(
            event=event,
            id=victim.id,
            ms=ms_since_signal(at),
            partitions=partitions,
            is_late=is_late,
        )

    def make_partitions_step(event: str, times: dict[TopicPartition, int]) -> FailoverStep:
        """A step that is done when it has happened in all of these partitions."""
        last = max(times, key=lambda tp: times[tp])
        first_ms = ms_since_signal(min(times.values()))
        steps = make_step(event, times[last], len(times))
        return replace(steps, first_ms=first_ms, partition=str(last))

    steps = [make_step("signalled", victim.signalled)] if victim.signalled else []
    if victim.died:
        steps.append(replace(make_step("died", victim.died), is_silent=victim.is_silent))
    if victim.detected:
        detected = make_step("detected", victim.detected)
        steps.append(replace(detected, no_heartbeat_ms=victim.no_heartbeat_ms))
    if victim.id != COORDINATOR and victim.is_reached("elected"):
        if victim.led:
            steps.append(make_partitions_step("elected", victim.led))
        else:
            steps.append(make_step("elected", victim.detected, 0))
    writes = {tp: at for tp, at in victim.writes.items() if victim.led.get(tp)}
    if writes:
        tp = min(writes, key=lambda tp: writes[tp])
        steps.append(replace(make_step("first_write", writes[tp], len(writes)), partition=str(tp)))
    if victim.registered:
        steps.append(make_step("registered", victim.registered))
    if victim.back and not victim.out:
        steps.append(make_partitions_step("in_sync", victim.back))
    if victim.is_reached("recovered"):
        steps.append(make_step("recovered", victim.recovered_at_ns))
    return steps
