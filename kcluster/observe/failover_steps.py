"""The steps of a failover after a kill, read from the victims that a timeline follows. No I/O.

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

from collections.abc import Iterable, Iterator

import msgspec
from msgspec.structs import replace

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import broker_names
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.metadata.records import PartitionChanged
from kcluster.observe.timeline.victims import Victim
from kcluster.wire.bus.control import ProcessEvent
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


class Failover:
    """The steps after one kill of one or more processes."""

    def __init__(self, moments: Iterable[ProcessEvent], before: ClusterImage | None) -> None:
        """`moments` are from the supervisor's response to the kill. `before` is the metadata from
        before it; without that, only the events say which partitions the victims led."""
        self.victims: dict[int, Victim] = {}
        self._before = before
        self._read_ns: set[int] = set()
        """The times at which steps were found whose events were missed."""
        for moment in moments:
            victim = self.victims.get(moment.id)
            if victim is None:
                self.victims[moment.id] = _make_victim(moment, before)
            else:
                victim.died_ns = moment.monotonic_ns
                victim.is_silent = moment.is_silent

    def infer_missed_steps(
        self, image: ClusterImage | None, states: Iterable[ProcessState], now_ns: int
    ) -> None:
        """Use the state of the cluster at `now_ns` to find the steps whose events were missed."""
        self._read_ns.add(now_ns)
        for state in states:
            victim = self.victims.get(state.id)
            if victim is None:
                continue
            is_next = state.incarnation > victim.incarnation > 0
            if is_next or state.state in ("killed", "stopped", "failed"):
                victim.died_ns = victim.died_ns or now_ns
            if victim.id == COORDINATOR and is_next and state.state == "running":
                victim.returned_ns = victim.returned_ns or now_ns
        for victim in self.victims.values():
            if image is not None and victim.id != COORDINATOR and victim.died_ns:
                self._infer_broker_steps(victim, image, now_ns)

    def _infer_broker_steps(self, victim: Victim, image: ClusterImage, now_ns: int) -> None:
        before = self._before or ClusterImage()
        broker = image.brokers.get(victim.id)
        killed = before.brokers.get(victim.id)
        is_next = broker is not None and (not killed or broker.broker_epoch != killed.broker_epoch)
        if broker is None or broker.is_fenced or is_next:
            victim.fenced_ns = victim.fenced_ns or now_ns
        if broker is not None and is_next:
            victim.returned_ns = victim.returned_ns or now_ns
            if not broker.is_fenced:
                victim.unfenced_ns = victim.unfenced_ns or now_ns
        for tp in victim.unled | victim.out:
            state = image.partition(tp)
            earlier = before.partition(tp)
            if state is None:
                victim.forget_partition(tp)
                continue
            is_other = earlier is None or state.leader_epoch > earlier.leader_epoch
            if tp in victim.unled and state.leader != NO_LEADER and is_other:
                victim.unled.remove(tp)
                victim.elected_ns[tp] = now_ns
        victim.replace_out(_partitions_outside_isr(victim.id, image), now_ns)

    def is_reached(self, stage: str) -> bool:
        return all(_has_reached(victim, stage) for victim in self.victims.values())

    @property
    def were_all_fenced(self) -> bool:
        """Whether all victims are brokers that were fenced already when they were killed."""
        return all(victim.was_fenced for victim in self.victims.values())

    @property
    def stage(self) -> str:
        """The last stage that all victims have reached: signalled, died, or one of STAGES."""
        stages = ("recovered", "elected", "detected", "died")
        return next((stage for stage in stages if self.is_reached(stage)), "signalled")

    def describe_stage(self) -> str:
        """Describe how far the failover has come, and what it still waits for."""
        stage = self.stage
        victims = self.victims.values()
        if stage == "died" and any(victim.is_silent for victim in victims):
            return f"{stage}: the kill was silent, and the broker's session has not expired"
        if stage == "detected":
            unled = sorted(str(tp) for victim in victims for tp in victim.unled)
            return f"{stage}: no leader for {_summarize_partitions(unled)}"
        if stage == "elected":
            brokers = [victim for victim in victims if victim.id != COORDINATOR]
            if absent := [victim.id for victim in brokers if not victim.unfenced_ns]:
                verb = "is" if len(absent) == 1 else "are"
                return f"{stage}: {broker_names(absent)} {verb} not back"
            if out := sorted(str(tp) for victim in victims for tp in victim.out):
                return f"{stage}: not in the ISR of {_summarize_partitions(out)}"
        return stage

    def steps(self) -> list[FailoverStep]:
        """The steps that have happened, sorted by time."""
        steps = [step for victim in self.victims.values() for step in self._steps_of(victim)]
        return sorted(steps, key=lambda step: step.ms)

    def _steps_of(self, victim: Victim) -> list[FailoverStep]:
        """The steps of one victim, in the order of cause and effect."""
        begin_ns = min(victim.begun_ns for victim in self.victims.values())

        def make_step(event: str, at_ns: int, partitions: int | None = None) -> FailoverStep:
            ms = round((at_ns - begin_ns) / 1e6, 1)
            is_late = at_ns in self._read_ns
            return FailoverStep(
                event=event, id=victim.id, ms=ms, partitions=partitions, is_late=is_late
            )

        def make_partitions_step(event: str, times: dict[TopicPartition, int]) -> FailoverStep:
            """A step that is done when it has happened in all of these partitions."""
            last = max(times, key=lambda tp: times[tp])
            first_ms = make_step(event, min(times.values())).ms
            step = make_step(event, times[last], len(times))
            return replace(step, first_ms=first_ms, partition=str(last))

        steps = [make_step("signalled", victim.begun_ns)]
        if victim.died_ns:
            steps.append(replace(make_step("died", victim.died_ns), is_silent=victim.is_silent))
        if victim.id == COORDINATOR:
            if _has_reached(victim, "recovered"):
                steps.append(make_step("recovered", victim.returned_ns))
            return steps
        if detected_ns := _detected_ns(victim):
            detected = make_step("detected", detected_ns)
            steps.append(replace(detected, no_heartbeat_ms=victim.no_heartbeat_ms))
        if _has_reached(victim, "elected"):
            if victim.elected_ns:
                steps.append(make_partitions_step("elected", victim.elected_ns))
            else:
                steps.append(make_step("elected", detected_ns, 0))
        if writes := {tp: at for tp, at in victim.written_ns.items() if tp in victim.elected_ns}:
            tp = min(writes, key=lambda tp: writes[tp])
            step = make_step("first_write", writes[tp], len(writes))
            steps.append(replace(step, partition=str(tp)))
        if victim.returned_ns:
            steps.append(make_step("registered", victim.returned_ns))
        if victim.back_ns and not victim.out:
            steps.append(make_partitions_step("in_sync", victim.back_ns))
        if _has_reached(victim, "recovered"):
            times_ns = [victim.unfenced_ns, *victim.back_ns.values(), *victim.elected_ns.values()]
            steps.append(make_step("recovered", max(times_ns)))
        return steps


def _make_victim(signalled: ProcessEvent, before: ClusterImage | None) -> Victim:
    id = signalled.id
    image = before or ClusterImage()
    return Victim(
        id=id,
        kind="killed",
        incarnation=signalled.incarnation,
        begun_ns=signalled.monotonic_ns,
        was_fenced=id in image.brokers and image.brokers[id].is_fenced,
        unled={tp for tp, state in _partitions(image) if state.leader == id},
        out=_partitions_outside_isr(id, image),
    )


def _partitions(image: ClusterImage) -> Iterator[tuple[TopicPartition, PartitionChanged]]:
    for topic in image.topics.values():
        for index, state in topic.partitions.items():
            yield TopicPartition(topic.name, index), state


def _partitions_outside_isr(id: int, image: ClusterImage) -> set[TopicPartition]:
    return {tp for tp, state in _partitions(image) if id in state.replicas and id not in state.isr}


def _detected_ns(victim: Victim) -> int:
    return victim.died_ns if victim.was_fenced else victim.fenced_ns


def _has_reached(victim: Victim, stage: str) -> bool:
    if not victim.died_ns or stage == "died":
        return bool(victim.died_ns)
    if victim.id == COORDINATOR:
        return stage != "recovered" or bool(victim.returned_ns)
    if not _detected_ns(victim) or stage == "detected":
        return bool(_detected_ns(victim))
    return not victim.unled and (stage == "elected" or bool(victim.unfenced_ns and not victim.out))


def _summarize_partitions(partitions: list[str]) -> str:
    if len(partitions) == 1:
        return partitions[0]
    return f"{len(partitions)} partitions, such as {partitions[0]}"
