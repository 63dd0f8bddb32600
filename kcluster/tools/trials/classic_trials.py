"""The trials in which the program is killed, a write to a topic fails, or the input is unusual."""

from __future__ import annotations

import contextlib
import signal
from typing import Final

from kcluster.basics.model import TopicPartition, pluralize
from kcluster.client_core.partitioner import partition_of_key
from kcluster.observe.files.jsonl import InputRecord
from kcluster.tools.trials.feeders import TopicFeeder
from kcluster.tools.trials.run import QUIET_S
from kcluster.tools.trials.trial_context import (
    COMMITS,
    UNTIL_HEALED_S,
    NotApplicable,
    NotTriggered,
    TrialContext,
    count_hits,
)

OVERTAKE_S, OVERTAKE_PORTIONS = 2, 12

GARBAGE: Final = InputRecord(0, b"this is not JSON \xff", b"kcluster-garbage")


# --- the program is killed ------------------------------------------------------------------


def kill_during_write(stage: TrialContext) -> None:
    """Kill the program while one of its writes hangs, to see whether it commits input whose results
    are not stored yet."""
    run = stage.run
    stage.begin()
    if stage.has_topic:
        with stage.fail_output_writes(no_answer=True) as faults:
            stage.trigger_write(faults)
            run.log_step(f"its write to {stage.fault_target} gets no response, and is not stored")
            stage.await_early_commit()
            run.kill()
    else:
        # A program that commits before it writes to its database waits for this response.
        with stage.fail_commits(after=True, no_answer=True) as faults:
            stage.trigger_commit(faults)
            run.log_step("its commit is stored, but gets no response")
            run.kill()
    run.restart()


def kill_before_commit(stage: TrialContext) -> None:
    """Kill the program after it has stored results but before its commit, to see what happens when
    input is read again."""
    run = stage.run
    stage.begin()
    with contextlib.ExitStack() as stack:
        if topics := stage.reference.topics:
            # Commits fail only from the first write on. Input before it may have no results.
            with stage.fail_all_writes(delay=UNTIL_HEALED_S) as writes:
                stage.trigger_write(writes)
                before = {tp: end for tp, end in run.ends.items() if tp.topic in topics}
                commits = stack.enter_context(stage.fail_commits(no_answer=True))

            def has_written() -> bool:
                return any(
                    end > before.get(tp, 0) for tp, end in run.ends.items() if tp.topic in topics
                )

            stage.await_fault(has_written, "the program wrote no result before its commit")
            run.wait(lambda: count_hits(commits), stage.commit_limit_s, "a commit")
        else:
            commits = stack.enter_context(stage.fail_commits(no_answer=True))
            stage.trigger_commit(commits)
        run.log_step("it has stored results, but its commit is not stored")
        run.kill()
    run.restart()


def kill_before_first_commit(stage: TrialContext) -> None:
    """Kill the program before its first commit, to see whether it skips input by restarting at the
    end of the log."""
    run = stage.run
    with stage.inject_faults({"api": api, "delay": UNTIL_HEALED_S} for api in COMMITS) as commits:
        why_not = run.start(or_else=lambda: count_hits(commits))
        if not why_not:
            run.instance.kill()
            run.expire_client_sessions()
    if why_not and run.instance.exit_code is None and count_hits(commits):
        why_not = run.await_reading()  # It commits its position before it reads, as Spring does.
    run.finish_first_start(why_not)
    run.check_first_state()
    run.kill()
    run.send(run.encoded_records(stage.portions.before) + stage.fault_input)
    run.restart()
    if not stage.later_input:
        run.feeder.expects_commits = False  # It has nothing to commit if it begins at the end.


def resume_zombie(stage: TrialContext) -> None:
    """Pause one instance while a second one does its work, and see what the first does when it
    resumes."""
    run, old = stage.run, stage.run.instance
    stage.begin()
    if stage.reference.topics:
        with stage.fail_all_writes(error="NOT_ENOUGH_REPLICAS") as faults:
            stage.trigger_write(faults)
            old.signal(signal.SIGSTOP)
    else:
        with stage.fail_commits(error="COORDINATOR_LOAD_IN_PROGRESS") as faults:
            stage.trigger_commit(faults)
            old.signal(signal.SIGSTOP)
    run.expire_client_sessions()
    run.log_step("it is paused while it waits to retry a request, and loses its partitions")
    run.add_instance()
    if why_not := run.start():
        if run.instance.exit_code is not None:
            raise NotApplicable("a second instance exits when it is started while the first runs")
        raise NotTriggered(f"a second instance did not take over: {why_not}")
    run.send(stage.later_input)
    stage.is_rest_sent = True
    run.wait(lambda: run.is_done(QUIET_S))
    run.log_progress("a second instance has taken over, and the first one resumes")
    old.signal(signal.SIGCONT)
    run.wait(lambda: old.exit_code is not None, 1.5 * run.plan.settle)


# --- a write fails --------------------------------------------------------------------------


def refuse_writes(stage: TrialContext) -> None:
    """Refuse the program's writes with an error that is not retriable, to see whether it
    notices."""
    stage.begin()
    with stage.fail_output_writes(error="TOPIC_AUTHORIZATION_FAILED") as faults:
        stage.trigger_write(faults)
        stage.run.log_step(f"writes to {stage.fault_target} fail with TOPIC_AUTHORIZATION_FAILED")
        stage.await_giving_up(lambda: count_hits(faults))
        refused = pluralize(count_hits(faults), "request")
    stage.run.log_progress(f"the refusal ends after {refused}")


def drop_write_response(stage: TrialContext) -> None:
    """Drop the response to a stored write, to see whether the program's retry stores the batch
    twice."""
    stage.begin()
    with stage.fail_output_writes(after=True, close=True, times=1) as faults:
        stage.trigger_write(faults)
    stage.run.log_step(f"one write to {stage.fault_target} is stored, but its response is lost")


def delay_and_fail_write(stage: TrialContext) -> None:
    """Delay one write and make it fail, to see whether later batches overtake its retry."""
    run, items = stage.run, stage.fault_input
    stage.begin()
    size = -(-len(items) // OVERTAKE_PORTIONS)
    error = "NOT_LEADER_OR_FOLLOWER"
    with stage.fail_output_writes(delay=OVERTAKE_S, error=error, times=1) as faults:
        run.log_step(f"the program is given {pluralize(len(items), 'record')}, a few at a time")
        for begin in range(0, len(items), size):
            run.feeder.send(items[begin : begin + size])
            run.wait(bool, OVERTAKE_S / OVERTAKE_PORTIONS / 2)
        stage.await_write(lambda: count_hits(faults))
        run.wait(lambda: not any(fault.struck and fault.is_active for fault in faults))
    run.log_step(f"one write to {stage.fault_target} waited {OVERTAKE_S} s, and got {error}")


def kill_leader(stage: TrialContext) -> None:
    """Kill a leader with records that its follower lacks, to see whether the program relies on
    unreplicated writes."""
    run, cluster, (topic, index) = stage.run, stage.run.cluster, stage.partition
    stage.begin()
    count = sum(tp.topic == topic for tp in stage.reference.first.ends)
    count = cluster.topic(topic, None if (topic, 0) in run.ends else count).partitions
    partitions = [TopicPartition(topic, number) for number in range(count)]
    old = cluster.wait_for_leader(partitions[index])
    # The new broker has no other replicas, so the cut link holds up nothing else.
    follower = cluster.add_broker()
    moved = partitions if stage.fails_all_partitions else [partitions[index]]
    cluster.reassign(assignment={tp: [old, follower] for tp in moved})

    def unreplicated_records() -> int:
        total = 0
        for part in cluster.status().partitions:
            ends = {replica.broker: replica.log_end or 0 for replica in part.replicas}
            if part.topic == topic and follower in ends:
                total += ends[old] - ends[follower]
        return total

    with cluster.fault.link(old, follower):
        run.send(stage.fault_input)
        stage.await_write(unreplicated_records)
        records = pluralize(unreplicated_records(), "unreplicated record")
        run.log_step(f"the leader of {stage.fault_target} is killed with {records}")
        cluster.kill(old)
    cluster.wait_for_leader(moved[0])
    cluster.start(old)
    run.log_step("the follower leads, and the old leader is back")


# --- the input is unusual -------------------------------------------------------------------


def send_malformed_record(stage: TrialContext) -> None:
    """Send one malformed record, to see whether it stops the program or makes it drop other
    records."""
    items = stage.fault_input
    stage.begin()
    topic, example = items[half := len(items) // 2]
    malformed = GARBAGE._replace(key=example.key and GARBAGE.key)
    if stage.portions.is_single:  # The same key puts both records into one batch.
        malformed = example._replace(value=GARBAGE.value)
    stage.run.send([*items[:half], (topic, malformed), *items[half:]])
    stage.run.log_step(f"one of them, in {topic}, has a value that is not JSON and has no schema")


def send_tombstone(stage: TrialContext) -> None:
    """Send a record without a value, to see whether it stops the program or makes it drop other
    records. No other record has its key, so a program that deletes that key has the same
    results."""
    items = stage.fault_input
    stage.begin()
    topic, example = items[half := len(items) // 2]
    partition = example.partition  # The same partition puts both records into one batch.
    if partition is None and example.key is not None:
        partition = partition_of_key(example.key, stage.run.cluster.topic(topic).partitions)
    record = example._replace(key=GARBAGE.key, value=None, partition=partition)
    stage.run.send([*items[:half], (topic, record), *items[half:]])
    stage.run.log_step(f"one of them, in {topic}, is a tombstone: it has a new key, and no value")


def send_aborted_records(stage: TrialContext) -> None:
    """Send records in a transaction that is aborted, to see whether the program processes them.
    They are never committed."""
    run, feeder = stage.run, stage.run.feeder
    assert isinstance(feeder, TopicFeeder)

    def send_aborted() -> None:
        feeder.send_aborted(stage.fault_input)
        records = pluralize(len(stage.fault_input), "record")
        run.log_step(f"a transaction writes {records}, and is aborted")

    stage.begin()
    send_aborted()
    run.send(stage.later_input)
    stage.is_rest_sent = True
    if stage.reference.covering and run.wait(lambda: run.is_done(QUIET_S)):
        # The committed records have overwritten what the aborted ones did. Now nothing follows, and
        # so only a program that reads the aborted records has something to commit.
        send_aborted()
        run.send([])
        is_uncommitted = any(usage.isolation_level == "read_uncommitted" for usage in run.usages)
        run.wait(lambda: feeder.has_read_all, None if is_uncommitted else stage.commit_limit_s)
