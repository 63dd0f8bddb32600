"""The trials. Each provokes one classic failure at the worst moment.

A function here returns when the fault is over. `engine.py` then gives the program the rest of the
input. All that other modules know of a trial is in its row of `TRIALS`.
"""

from __future__ import annotations

import contextlib
import enum
import signal
from collections.abc import Callable, Collection
from typing import Final

import msgspec
from msgspec.structs import replace

from kcluster.basics.model import TopicPartition, counted
from kcluster.observe.files.jsonl import Input
from kcluster.tools.trials import causes
from kcluster.tools.trials.feeders import TopicFeeder
from kcluster.tools.trials.reference import Reference
from kcluster.tools.trials.results import Kind
from kcluster.tools.trials.run import QUIET_S, STATE, Setup
from kcluster.tools.trials.stage import COMMITS, NotApplicable, NotProvoked, Stage, hits

UNTIL_HEALED_S: Final = 3600
"""A delay that ends with its fault."""

OVERTAKE_S, OVERTAKE_PORTIONS = 2, 12

TOPICS_MAX: Final = 5
"""A trial is repeated for at most this many output topics."""

GARBAGE: Final = Input(0, b"this is not JSON \xff", b"kcluster-garbage")


# --- the program is killed ------------------------------------------------------------------


def hold_one(stage: Stage) -> None:
    """Does the program confirm input whose results are not stored yet?"""
    run = stage.run
    stage.begin()
    if stage.has_topic:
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
            run.wait(lambda: hits(commits), stage.commit_limit_s)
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
        why_not = run.start(or_else=lambda: hits(commits))
        if not why_not:
            run.instance.kill()
            run.release()
    if why_not and run.instance.exit_code is None and hits(commits):
        why_not = run.await_reading()  # It commits its position before it reads, as Spring does.
    run.started(why_not)
    run.check_first_state()
    run.kill()
    run.send(run.encoded(stage.portions.before) + stage.middle)
    run.restart()
    if not stage.rest:
        run.feeder.expects_commits = False  # It has nothing to commit if it begins at the end.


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
    run.send(stage.rest)
    stage.is_rest_sent = True
    run.wait(lambda: run.is_done(QUIET_S))
    run.note(f"a second instance has confirmed {run.feeder.position_text}; the first one goes on")
    old.signal(signal.SIGCONT)
    run.wait(lambda: old.exit_code is not None, 1.5 * run.plan.settle)


# --- a write fails --------------------------------------------------------------------------


def refuse(stage: Stage) -> None:
    """Does the program notice that a write has failed for good?"""
    stage.begin()
    with stage.one_write(error="TOPIC_AUTHORIZATION_FAILED") as faults:
        stage.run.send(stage.middle)
        stage.await_write(faults)
        stage.run.note(f"writes to {stage.place} are refused with TOPIC_AUTHORIZATION_FAILED")
        stage.outlast_retries(faults)
        refused = counted(hits(faults), "request")
    stage.run.note(f"the refusal ends after {refused}; confirmed: {stage.run.feeder.position_text}")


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
        run.wait(lambda: not any(fault.struck and fault.is_active for fault in faults))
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
    moved = partitions if stage.fails_all_partitions else [partitions[index]]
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
    if stage.portions.is_single:  # The same key puts both records into one batch.
        malformed = example._replace(value=GARBAGE.value)
    stage.run.send([*items[:half], (topic, malformed), *items[half:]])
    stage.run.note(f"one of them, in {topic}, has a value that is not JSON and has no schema")


def aborted(stage: Stage) -> None:
    """Does the program process records of an aborted transaction? These are never committed."""
    run, feeder = stage.run, stage.run.feeder
    assert isinstance(feeder, TopicFeeder)

    def send_aborted() -> None:
        feeder.send_aborted(stage.middle)
        run.note(f"a transaction writes {counted(len(stage.middle), 'record')}, and is aborted")

    stage.begin()
    send_aborted()
    run.send(stage.rest)
    stage.is_rest_sent = True
    if stage.reference.covering and run.wait(lambda: run.is_done(QUIET_S)):
        # The committed records have overwritten what the aborted ones did. Now nothing follows, and
        # so only a program that reads the aborted records has something to commit.
        send_aborted()
        run.send([])
        is_uncommitted = any(usage.isolation_level == "read_uncommitted" for usage in run.usages)
        run.wait(lambda: feeder.has_read_all, None if is_uncommitted else stage.commit_limit_s)


# --- the table ------------------------------------------------------------------------------


class Need(enum.Enum):
    """What a trial needs of a program. The value says why it does not apply to other programs."""

    INPUT_TOPIC = "the program reads no topic"
    OUTPUT_TOPIC = "the program writes no topic"
    OTHER_TOPIC = "the fault would also stop the input, to which the program writes"
    JSON = "the input is not JSON, so any value may be valid"
    SERVICE = "the program is a job, which runs only while it has input"
    GROUP = "the program assigns its partitions itself, so no other instance takes them over"


class Trial(msgspec.Struct, frozen=True):
    """A row of the table of trials, or one run of it."""

    name: str
    about: str
    provoke: Callable[[Stage], None]
    finds: Kind | None
    """If another trial finds this, the verdict does not need this one. None if it always does."""
    needs: Collection[Need] = ()
    is_safe: Callable[[causes.Usage], bool] = lambda usage: False
    """If this is true of all clients, the verdict does not need the trial either."""
    fails_output: bool = False
    """Whether the trial looks for lost writes. It runs once for each output, because a program may
    wait for its writes to one output, and not for those to another."""
    can_skip_input: bool = False
    """Whether the program can pass over input under the fault. Only then is a total that is too low
    a loss, and not the work of a zombie or of a duplicate with a negative amount."""
    has_single_run: bool = False
    """Whether the trial also runs with a single record, if other records could hide its loss."""
    can_end_before_commit: bool = False
    """Whether the next record can make the program exit before it commits a lost one. The trial
    then always runs with a single record too."""
    needs_later_input: bool = False
    """Whether input has to follow the fault, even if its results could hide a loss."""
    has_malformed_record: bool = False
    """Whether the input has a malformed record, which may have a result of its own."""
    surplus: Kind | None = None
    """If set, the records under the fault are never committed, and their results are this."""
    cause_of_loss: causes.Cause = causes.IGNORED_ERROR
    losing_acks: Collection[int] = (0,)
    """With these values of `acks`, the producer itself is the cause of a loss."""
    findings_of_resending: Collection[Kind] = (Kind.REORDERED,)
    """The findings that a producer without idempotence causes when it sends a batch again."""

    output: str = ""
    """Which of several outputs this run is for."""
    is_single: bool = False
    """Whether this is the run with a single record under the fault."""

    def runs(self, reference: Reference) -> list[Trial]:
        """The runs of which the trial consists for this program."""
        names = reference.topics[:TOPICS_MAX]
        if Need.OUTPUT_TOPIC not in self.needs and STATE in reference.first.results:
            names.append(STATE)
        is_repeated = self.fails_output and len(names) > 1
        runs = [replace(self, output=name) for name in names] if is_repeated else [self]
        return runs + [
            replace(run, is_single=True)
            for run in runs
            if self.can_end_before_commit
            or (self.has_single_run and reference.covering & run.watched(reference))
        ]

    def watched(self, reference: Reference) -> set[str]:
        """The outputs in which this run has to be able to show a loss."""
        if self.fails_output:
            return {self.output or reference.main_output}
        return {output.name for output in reference.outputs}

    def check_applies(self, setup: Setup, reference: Reference) -> None:
        """Raises NotApplicable."""
        plan, output = setup.plan, self.output or reference.main_output
        is_met = {
            Need.INPUT_TOPIC: not plan.feed,
            Need.OUTPUT_TOPIC: output != STATE,
            Need.OTHER_TOPIC: output not in plan.inputs,
            Need.JSON: all(file.is_json for file in setup.inputs),
            Need.SERVICE: not setup.is_job,
            Need.GROUP: reference.first.has_group,
        }
        # Without a topic, only a commit shows when the program stores its results.
        has_no_commits = plan.feed or not setup.commits
        for need in (*self.needs, *([Need.OUTPUT_TOPIC] if has_no_commits else [])):
            if not is_met[need]:
                raise NotApplicable(need.value)


RESENT: Final = (Kind.DUPLICATES, Kind.WRONG_TOTALS, Kind.REORDERED, Kind.STALE)

TRIALS: Final = {
    trial.name: trial
    for trial in (
        Trial(
            "hold-one", "killed while one write waits", hold_one, None,
            fails_output=True, can_skip_input=True, has_single_run=True,
            cause_of_loss=causes.EARLY_COMMIT,
        ),
        Trial(
            "no-commit", "killed between write and commit", no_commit, None, [Need.INPUT_TOPIC],
            cause_of_loss=causes.EARLY_COMMIT,
        ),
        # A producer does not send a batch again after this error. librdkafka reports it to the
        # first write only in a callback, and raises it at later ones.
        Trial(
            "refuse", "one write fails for good", refuse, Kind.LOST, [Need.OUTPUT_TOPIC],
            fails_output=True, can_skip_input=True, can_end_before_commit=True,
            findings_of_resending=(),
        ),
        Trial(
            "garbage", "one record is malformed", garbage, Kind.CRASH_LOOP,
            [Need.INPUT_TOPIC, Need.JSON],
            can_skip_input=True, has_single_run=True, has_malformed_record=True,
            cause_of_loss=causes.TAKES_OTHERS, losing_acks=(),
        ),
        Trial(
            "aborted", "the input has an aborted transaction", aborted, Kind.ABORTED,
            [Need.INPUT_TOPIC],
            is_safe=lambda usage: usage.isolation_level != "read_uncommitted", surplus=Kind.ABORTED,
        ),
        Trial(
            "leader", "a leader dies ahead of its follower", leader, Kind.LOST,
            [Need.OUTPUT_TOPIC, Need.OTHER_TOPIC],
            is_safe=lambda usage: usage.acks in (None, -1),
            fails_output=True, can_skip_input=True, has_single_run=True, losing_acks=(0, 1),
            findings_of_resending=RESENT,
        ),
        Trial(
            "overtake", "one write is late and fails once", overtake, Kind.REORDERED,
            [Need.OUTPUT_TOPIC, Need.SERVICE], findings_of_resending=RESENT,
        ),
        Trial(
            "lost-answer", "one response is lost", lost_answer, Kind.DUPLICATES,
            [Need.OUTPUT_TOPIC], findings_of_resending=RESENT,
        ),
        Trial(
            "zombie", "replaced while it stands still", zombie, Kind.DUPLICATES,
            [Need.INPUT_TOPIC, Need.SERVICE, Need.GROUP],
            needs_later_input=True, cause_of_loss=causes.EARLY_COMMIT,
        ),
        Trial(
            "first-commit", "killed before its first commit", first_commit, Kind.LOST,
            [Need.INPUT_TOPIC, Need.SERVICE],
            can_skip_input=True, cause_of_loss=causes.LATEST, losing_acks=(),
        ),
    )
}  # fmt: skip
