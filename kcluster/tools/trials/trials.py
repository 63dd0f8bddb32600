"""The trials. Each provokes one classic failure at the worst moment.

The input comes in three portions: one before the fault, one under it, and one after the repair. A
fault is set before its records exist, and each next step waits for what the brokers see. So the
outcome does not depend on how fast the program or the machine is.

A function here returns when the fault is over. `engine.py` gives the program the rest of the input,
restarts it when it ends, and compares its results.
"""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from kcluster.basics.model import TopicPartition, counted
from kcluster.cluster.faults import BegunFault
from kcluster.errors import KclusterError
from kcluster.observe.files.jsonl import Input
from kcluster.tools.trials.feeders import Item, TopicFeeder
from kcluster.tools.trials.reference import Reference
from kcluster.tools.trials.results import Kind
from kcluster.tools.trials.run import Run, Setup

FAULT_BEGINS, FAULT_ENDS = 0.2, 0.8
"""The part of the input that comes under the fault, as shares of its records."""

COMMITS: Final = ("OffsetCommit", "TxnOffsetCommit")
ACKNOWLEDGEMENTS: Final = ("ShareAcknowledge", "ShareFetch")
"""A member of a share group also acknowledges records with its next fetch (KIP-932)."""

UNTIL_HEALED_S: Final = 3600
"""A delay that ends with its fault."""

QUIET_S: Final = 0.3
OVERTAKE_S, OVERTAKE_PORTIONS = 2, 12

TOPICS_MAX: Final = 5
"""A trial is repeated for at most this many output topics."""

GARBAGE: Final = Input(0, b"this is not JSON \xff", b"kcluster-garbage")


class NotProvoked(KclusterError):
    """The failure did not happen. The message says why."""


class NotApplicable(KclusterError):
    """The failure cannot happen to this program. The message says why."""


class Stage(msgspec.Struct):
    """A run, with what its trial knows of the program."""

    run: Run
    reference: Reference
    topic: str
    """The output topic whose writes fail; empty for the one with the most results."""
    is_second_try: bool
    """The first try did not provoke the failure. Faults then strike all partitions of the topic,
    because results without a key go to any partition."""
    rest: float = FAULT_ENDS
    """From which share on the input is still to be sent when the trial returns."""

    @property
    def middle(self) -> list[Item]:
        return self.run.portion(FAULT_BEGINS, FAULT_ENDS)

    @property
    def commit_limit_s(self) -> float:
        """A program that has not committed in this time does not commit under the fault."""
        return 1.3 * self.run.setup.commit_s + 3

    @property
    def partition(self) -> TopicPartition:
        return self.reference.busiest(self.topic or self.reference.topics[0])

    @property
    def place(self) -> str:
        return self.partition.topic if self.is_second_try else str(self.partition)

    def begin(self) -> None:
        """Start the program, and let it process and commit the first portion."""
        run = self.run
        run.begin()
        run.check_first_state()
        run.send(run.portion(0, FAULT_BEGINS))
        if not run.wait(lambda: run.feeder.is_nearly_confirmed and run.quiet_s >= QUIET_S):
            raise run.failure(f"the program has confirmed only {run.feeder.position_text}")
        run.note(f"confirmed: {run.feeder.position_text}")

    def one_write(self, **effect: Any) -> contextlib.AbstractContextManager[list[BegunFault]]:
        """A fault of the Produce requests for the busiest partition of the topic."""
        topic, index = self.partition
        place = {"topic": topic, "partition": None if self.is_second_try else index}
        return self.faults([{"api": "Produce", **place, **effect}])

    def writes(self, **effect: Any) -> contextlib.AbstractContextManager[list[BegunFault]]:
        topics = self.reference.topics
        return self.faults({"api": "Produce", "topic": topic, **effect} for topic in topics)

    def commits(self, **effect: Any) -> contextlib.AbstractContextManager[list[BegunFault]]:
        apis = ACKNOWLEDGEMENTS if self.reference.first.is_share_group else COMMITS
        return self.faults({"api": api, **effect} for api in apis)

    @contextlib.contextmanager
    def faults(self, wanted: Iterable[dict[str, Any]]) -> Iterator[list[BegunFault]]:
        with contextlib.ExitStack() as stack:
            yield [stack.enter_context(self.run.cluster.fault.request(**each)) for each in wanted]

    def provoke(self, is_provoked: Callable[[], object], missing: str) -> None:
        """Wait until the program has met the fault. Raises NotProvoked if it is done first."""
        run = self.run
        run.wait(lambda: is_provoked() or run.is_done(run.plan.settle))
        if not is_provoked():
            raise NotProvoked(missing)

    def await_write(self, faults: list[BegunFault]) -> None:
        self.provoke(lambda: _struck(faults), f"the program wrote nothing to {self.place} in time")

    def await_commit(self, faults: list[BegunFault]) -> None:
        self.provoke(lambda: _struck(faults), "the program did not commit in time")


def _struck(faults: list[BegunFault]) -> bool:
    return any(fault.struck for fault in faults)


def _feeder(run: Run) -> TopicFeeder:
    assert isinstance(run.feeder, TopicFeeder), "this trial needs an input topic"
    return run.feeder


# --- the program is killed ------------------------------------------------------------------


def hold_one(stage: Stage) -> None:
    """Does the program confirm input whose results are not stored yet?"""
    run = stage.run
    stage.begin()
    if stage.reference.topics:
        with stage.one_write(no_answer=True) as faults:
            run.send(stage.middle)
            stage.await_write(faults)
            run.note(f"its write to {stage.place} gets no response, and is not stored")
            run.wait(lambda: run.feeder.is_confirmed, stage.commit_limit_s)
            run.note(f"confirmed meanwhile: {run.feeder.position_text}")
            run.kill()
    else:
        # A database cannot be held. A program that commits first waits for this response instead.
        with stage.commits(after=True, no_answer=True) as faults:
            run.send(stage.middle)
            stage.await_commit(faults)
            run.note("its commit is stored, but gets no response")
            run.kill()
    run.restart()


def no_commit(stage: Stage) -> None:
    """What happens to results whose input is read again?"""
    run = stage.run
    stage.begin()
    with contextlib.ExitStack() as stack:
        if topics := stage.reference.topics:
            # Commits fail only from the first write on. Input before it may have no results.
            with stage.writes(delay=UNTIL_HEALED_S) as writes:
                run.send(stage.middle)
                stage.await_write(writes)
                before = {tp: end for tp, end in run.ends.items() if tp.topic in topics}
                commits = stack.enter_context(stage.commits(no_answer=True))
            stage.provoke(
                lambda: any(
                    end > before.get(tp, 0) for tp, end in run.ends.items() if tp.topic in topics
                ),
                "the program wrote no result before its commit",
            )
            run.wait(lambda: _struck(commits), stage.commit_limit_s)
        else:
            commits = stack.enter_context(stage.commits(no_answer=True))
            run.send(stage.middle)
            stage.await_commit(commits)
        run.note("it has stored results, but its commit is not stored")
        run.kill()
    run.restart()


def first_commit(stage: Stage) -> None:
    """Does a program that has never committed begin at the end of the log?"""
    run = stage.run
    with stage.faults({"api": api, "delay": UNTIL_HEALED_S} for api in COMMITS) as commits:
        why_not = run.start(or_else=lambda: _struck(commits))
        if not why_not:
            run.instance.kill()
            run.release()
    if why_not and run.instance.exit_code is None and _struck(commits):
        why_not = run.await_reading()  # It commits its position before it reads, as Spring does.
    run.started(why_not)
    run.check_first_state()
    run.kill()
    run.send(run.portion(0, FAULT_ENDS))
    run.restart()


def zombie(stage: Stage) -> None:
    """What does an instance do that has stood still while another one did its work?"""
    run, old = stage.run, stage.run.instance
    stage.begin()
    if stage.reference.topics:
        with stage.writes(error="NOT_ENOUGH_REPLICAS") as faults:
            run.send(stage.middle)
            stage.await_write(faults)
            old.signal(signal.SIGSTOP)
    else:
        with stage.commits(error="COORDINATOR_LOAD_IN_PROGRESS") as faults:
            run.send(stage.middle)
            stage.await_commit(faults)
            old.signal(signal.SIGSTOP)
    run.release()
    run.note("it stands still while it waits to try a request again, and loses its partitions")
    run.add_instance()
    if why_not := run.start():
        if run.instance.exit_code is not None:
            raise NotApplicable("a second instance ends when it is started beside the first")
        raise NotProvoked(f"a second instance did not take over: {why_not}")
    run.send(run.portion(FAULT_ENDS, 1))
    stage.rest = 1
    run.wait(lambda: run.is_done(QUIET_S))
    run.note(f"a second instance has confirmed {run.feeder.position_text}; the first one goes on")
    old.signal(signal.SIGCONT)
    run.wait(lambda: old.exit_code is not None, 1.5 * run.plan.settle)


# --- a write fails --------------------------------------------------------------------------


def refuse(stage: Stage) -> None:
    """Does the program notice that a write has failed for good?"""
    stage.begin()
    with stage.one_write(error="TOPIC_AUTHORIZATION_FAILED", times=1) as faults:
        stage.run.send(stage.middle)
        stage.await_write(faults)
    stage.run.note(f"one write to {stage.place} is refused with TOPIC_AUTHORIZATION_FAILED")


def lost_answer(stage: Stage) -> None:
    """Does the program's retry store a batch twice?"""
    stage.begin()
    with stage.one_write(after=True, close=True, times=1) as faults:
        stage.run.send(stage.middle)
        stage.await_write(faults)
    stage.run.note(
        f"one write to {stage.place} is stored, and its connection ends without a response"
    )


def overtake(stage: Stage) -> None:
    """Do later batches overtake one that has to be sent again?"""
    run, items = stage.run, stage.middle
    stage.begin()
    size = -(-len(items) // OVERTAKE_PORTIONS)
    with stage.one_write(delay=OVERTAKE_S, error="NOT_LEADER_OR_FOLLOWER", times=1) as faults:
        run.note(f"the program is given {counted(len(items), 'record')}, a few at a time")
        for begin in range(0, len(items), size):
            run.feeder.send(items[begin : begin + size])
            run.wait(bool, OVERTAKE_S / OVERTAKE_PORTIONS / 2)
        stage.await_write(faults)
        run.wait(lambda: not faults[0].is_active)
    run.note(f"one write to {stage.place} waited {OVERTAKE_S} s, and got NOT_LEADER_OR_FOLLOWER")


def leader(stage: Stage) -> None:
    """Does the program rely on a write that only the leader has?"""
    run, cluster, (topic, index) = stage.run, stage.run.cluster, stage.partition
    stage.begin()
    count = sum(tp.topic == topic for tp in stage.reference.first.ends)
    count = cluster.topic(topic, None if (topic, 0) in run.ends else count).partitions
    partitions = [TopicPartition(topic, each) for each in range(count)]
    old = cluster.wait_for_leader(partitions[index])
    # The new broker has no other replicas, so the cut link holds up nothing else.
    follower = cluster.add_broker()
    moved = partitions if stage.is_second_try else [partitions[index]]
    cluster.reassign(assignment={tp: [old, follower] for tp in moved})

    def ahead() -> int:
        states = [each for each in cluster.status().partitions if each.topic == topic]
        ends = [{one.broker: one.log_end or 0 for one in each.replicas} for each in states]
        return sum(each[old] - each[follower] for each in ends if follower in each)

    with cluster.fault.link(old, follower):
        run.send(stage.middle)
        stage.provoke(ahead, f"the program wrote nothing to {stage.place} in time")
        records = counted(ahead(), "record")
        run.note(f"the leader of {stage.place} is killed with {records} that its follower lacks")
        cluster.kill(old)
    cluster.wait_for_leader(moved[0])
    cluster.start(old)
    run.note("the follower leads, and the old leader is back")


# --- the input is unusual -------------------------------------------------------------------


def garbage(stage: Stage) -> None:
    """Does one malformed record stop the program, or take others with it?"""
    items = stage.middle
    stage.begin()
    topic, example = items[half := len(items) // 2]
    malformed = GARBAGE._replace(key=example.key and GARBAGE.key)
    stage.run.send([*items[:half], (topic, malformed), *items[half:]])
    stage.run.note(f"one of them, in {topic}, has a value that is not JSON and has no schema")


def aborted(stage: Stage) -> None:
    """Does the program process records of an aborted transaction?"""
    stage.begin()
    _feeder(stage.run).send_aborted(stage.middle)
    stage.run.note(f"a transaction writes {counted(len(stage.middle), 'record')}, and is aborted")
    stage.run.send(stage.middle)


# --- the table ------------------------------------------------------------------------------


class Trial(msgspec.Struct, frozen=True):
    name: str
    about: str
    provoke: Callable[[Stage], None]
    finds: Kind | None
    """If another trial finds this, the verdict does not need this one. None if it always does."""
    needs_input_topic: bool = False
    needs_output_topic: bool = False
    topic: str = ""
    """Which of several output topics this run of the trial is for."""

    def for_each_topic(self, reference: Reference) -> list[Trial]:
        """A program may wait for its writes to one topic, and not for those to another. So the
        trials that find lost writes run once for each topic."""
        if self.provoke not in (hold_one, refuse, leader) or len(reference.topics) < 2:
            return [self]
        return [replace(self, topic=topic) for topic in reference.topics[:TOPICS_MAX]]

    def check_applies(self, setup: Setup, reference: Reference) -> None:
        """Raises NotApplicable."""
        if self.needs_input_topic and setup.plan.feed:
            raise NotApplicable("the program reads no topic")
        if (self.needs_output_topic or setup.plan.feed) and not reference.topics:
            raise NotApplicable("the program writes no topic")
        if self.provoke is garbage and not all(file.is_json for file in setup.inputs):
            raise NotApplicable("the input is not JSON, so any value may be valid")


TRIALS: Final = {
    trial.name: trial
    for trial in (
        Trial("hold-one", "killed while one write waits", hold_one, None),
        Trial(
            "no-commit", "killed between write and commit", no_commit, None, needs_input_topic=True
        ),
        Trial("refuse", "one write fails for good", refuse, Kind.LOST, needs_output_topic=True),
        Trial(
            "garbage", "one record is malformed", garbage, Kind.CRASH_LOOP, needs_input_topic=True
        ),
        Trial(
            "aborted",
            "the input has an aborted transaction",
            aborted,
            Kind.ABORTED,
            needs_input_topic=True,
        ),
        Trial(
            "leader",
            "a leader dies ahead of its follower",
            leader,
            Kind.LOST,
            needs_output_topic=True,
        ),
        Trial(
            "overtake",
            "one write is late and fails once",
            overtake,
            Kind.REORDERED,
            needs_output_topic=True,
        ),
        Trial(
            "lost-answer",
            "one response is lost",
            lost_answer,
            Kind.DUPLICATES,
            needs_output_topic=True,
        ),
        Trial(
            "zombie",
            "replaced while it stands still",
            zombie,
            Kind.DUPLICATES,
            needs_input_topic=True,
        ),
        Trial(
            "first-commit",
            "killed before its first commit",
            first_commit,
            Kind.LOST,
            needs_input_topic=True,
        ),
    )
}
