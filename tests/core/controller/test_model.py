"""Committed records survive any order of failures, restarts, ISR changes and controller restarts.

The model counts generations of records, and knows which replicas have which. A generation is
committed when the ISR has at least min.insync.replicas members and all of them are running; they
then have it. A replica loses everything in a lossy restart. After each step, INV-2, INV-9, INV-10,
INV-11 and INV-17 must hold in the committed metadata. In particular, every replica that may lead
has all committed records, unless the election has warned that records may be missing.
"""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kcluster.core.controller.controller import LEADERS_RETURN_MOST_MS
from kcluster.core.controller.log_comparison import LOGS_WAIT_MS
from kcluster.core.metadata.records import PartitionChanged
from tests.support.core.controller.harness import ControllerHarness
from tests.support.core.log.examples import EXAMPLES

BROKERS = (1, 2, 3)
IDS = st.sampled_from(BROKERS)
STEPS = st.one_of(
    st.tuples(st.just("die"), IDS),
    st.tuples(st.just("die"), IDS),
    st.tuples(st.just("join"), IDS, st.sampled_from(["clean", "crash", "crash", "lossy"])),
    st.tuples(st.just("register"), IDS, st.sampled_from(["clean", "crash", "lossy"])),
    st.tuples(st.just("heartbeat"), IDS),
    st.tuples(st.just("shrink"), IDS),
    st.tuples(st.just("grow"), IDS),
    st.tuples(st.just("grow"), IDS),
    st.tuples(st.just("commit")),
    st.tuples(st.just("commit")),
    st.tuples(st.just("shut down"), IDS),
    st.tuples(st.just("time"), st.sampled_from([10, 250, 1100, 2500])),
    st.tuples(st.just("coordinator")),
)


class Model:
    def __init__(self, min_isr: int) -> None:
        self.min_isr = min_isr
        self.p = ControllerHarness()
        self.p.join(*BROKERS)
        self.p.make_topic("t", [1, 2, 3], configs={"min.insync.replicas": str(min_isr)})
        self.running = set(BROKERS)
        self.committed = 0
        self.holds = dict.fromkeys(BROKERS, 0)
        self.before = self.state

    @property
    def state(self) -> PartitionChanged:
        return self.p.partition()

    def step(self, kind: str, *arguments: object) -> None:
        controller = self.p
        state = self.state
        match kind, *arguments:
            case "die", int(id):
                self.running.discard(id)
                controller.die(id)
            case (("join" | "register"), int(id), str(restart)):
                if restart == "lossy":
                    self.holds[id] = -1
                self.running.add(id)
                controller.register(id, restart=restart)
                if kind == "join":
                    controller.heartbeat(id)
            case "heartbeat", int(id) if id in self.running:
                controller.heartbeat(id)
            case "shrink", int(id) if state.leader in self.running and id != state.leader:
                if id in state.isr:
                    controller.alter(state.leader, [other for other in state.isr if other != id])
            case "grow", int(id) if state.leader in self.running and id in self.running:
                if id not in state.isr:
                    caught_up = self.holds[id]
                    self.holds[id] = self.holds[state.leader]
                    if controller.alter(state.leader, sorted([*state.isr, id])).error:
                        self.holds[id] = caught_up
            case ("commit",):
                live = self.running >= set(state.isr)
                if state.leader in self.running and live and len(state.isr) >= self.min_isr:
                    self.committed += 1
                    for id in state.isr:
                        self.holds[id] = self.committed
            case "shut down", int(id) if id in self.running:
                controller.heartbeat(id, wants_shutdown=True)
            case "time", int(ms):
                controller.pass_time(ms)
            case ("coordinator",):
                again = ControllerHarness(
                    disk=controller.disk, incarnation=controller.core.incarnation + 1
                )
                again.epochs = controller.epochs
                again.incarnations = controller.incarnations
                again.now_ms = controller.now_ms
                assert again.image.records() == controller.image.records()
                self.p = again
            case _:
                pass
        self.check()

    def check(self) -> None:
        before = self.before
        state = self.state
        self.before = state
        image = self.p.image
        isr = set(state.isr)
        elr = set(state.elr)
        last_known_elr = set(state.last_known_elr)
        assert isr | elr | last_known_elr <= set(state.replicas)
        assert not isr & elr and not (isr | elr) & last_known_elr
        assert state.leader == -1 or state.leader in isr
        assert state.leader == -1 or image.is_alive(state.leader)
        assert isr or elr or last_known_elr, "somebody is always a candidate, or was"
        partitions = self.p.core.partitions
        waits = partitions.comparison.overdue(self.p.now_ms + LOGS_WAIT_MS)
        if not partitions.is_starting and not waits:
            assert all(image.is_alive(id) for id in isr), "a fenced broker is in no ISR"
        if len(isr) >= self.min_isr:
            assert not elr and not last_known_elr
        assert state.leader_epoch >= before.leader_epoch
        assert state.partition_epoch >= before.partition_epoch
        if state != before:
            assert state.partition_epoch > before.partition_epoch
        if state.leader != before.leader:
            assert state.leader_epoch > before.leader_epoch
        if state.recovering and not before.recovering and state.leader != -1:
            self.committed = self.holds[state.leader]  # said to be missing
        if not state.recovering:
            for id in sorted(isr | elr):
                assert self.holds[id] >= self.committed, f"{id} may lead and lacks records"


@pytest.mark.extended
@settings(max_examples=max(150, EXAMPLES))
@given(steps=st.lists(STEPS, max_size=40), min_isr=st.sampled_from([1, 2]))
def test_every_replica_that_may_lead_has_all_committed_records(
    steps: list[tuple[object, ...]], min_isr: int
) -> None:
    model = Model(min_isr)
    for kind, *arguments in steps:
        model.step(str(kind), *arguments)


@pytest.mark.extended
@settings(max_examples=max(100, EXAMPLES))
@given(steps=st.lists(STEPS, max_size=30), min_isr=st.sampled_from([1, 2]))
def test_when_all_brokers_return_there_is_a_leader_and_the_isr_fills(
    steps: list[tuple[object, ...]], min_isr: int
) -> None:
    """The cluster can recover from every state of the metadata (C5)."""
    model = Model(min_isr)
    for kind, *arguments in steps:
        model.step(str(kind), *arguments)
    controller = model.p
    for id in BROKERS:
        controller.register(id)
    for _ in range(3):
        controller.heartbeats()
        for id in sorted(controller.core.partitions.brokers_without_log_ends()):
            controller.register(id, controller.incarnations[id])
        controller.pass_time(300)
    state = controller.partition()
    assert state.leader != -1
    assert controller.alter(state.leader, list(BROKERS)).error == 0
    assert controller.partition().isr == list(BROKERS)
    controller.live(LEADERS_RETURN_MOST_MS)
    assert controller.partition().leader == 1, "the preferred leader leads again"


def test_a_fenced_broker_stays_in_the_isr_only_while_the_election_waits_for_logs() -> None:
    model = Model(1)
    for step in (("coordinator",), ("die", 1), ("join", 2, "clean"), ("time", 250)):
        model.step(*step)
    assert (model.state.leader, model.state.isr) == (-1, [1, 2, 3])
    model.p.live(LOGS_WAIT_MS, ids=[2])
    assert (model.state.leader, model.state.isr) == (2, [2])


def test_same_events_give_the_same_messages() -> None:
    def run() -> list[object]:
        model = Model(2)
        for step in (("die", 1), ("join", 1, "crash"), ("grow", 1), ("time", 2500)):
            model.step(*step)
        return [*model.p.sent, *model.p.traces]

    assert run() == run()
