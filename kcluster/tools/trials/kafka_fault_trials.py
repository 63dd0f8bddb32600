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
    FaultNotTriggered,
    TrialContext,
    TrialNotApplicable,
    count_hits,
)

OVERTAKE_S, OVERTAKE_PORTIONS = 2, 12

GARBAGE: Final = InputRecord(0, b"this is not JSON \xff", b"kcluster-garbage")


# --- the program is killed ------------------------------------------------------------------


def kill_program_during_write(trial: TrialContext) -> None:
    """Kill the program while one of its writes hangs, to see whether it commits input whose results
    are not stored yet."""
    run = trial.run
    trial.run_until_fault_point()
    if trial.is_output_a_topic:
        with trial.fail_output_writes(no_answer=True) as faults:
            trial.feed_until_write_fault(faults)
            run.log_step(f"its write to {trial.fault_target} gets no response, and is not stored")
            trial.await_early_commit()
            run.kill()
    else:
        # A program that commits before it writes to its database waits for this response.
        with trial.fail_commits(after=True, no_answer=True) as faults:
            trial.feed_until_commit_fault(faults)
            run.log_step("its commit is stored, but gets no response")
            run.kill()
    run.restart()


def kill_program_before_commit(trial: TrialContext) -> None:
    """Kill the program after it has stored results but before its commit, to see what happens when
    input is read again."""
    run = trial.run
    trial.run_until_fault_point()
    with contextlib.ExitStack() as stack:
        if topics := trial.reference.output_topics:
            # Commits fail only from the first write on. Input before it may have no results.
            with trial.fail_all_writes(delay=UNTIL_HEALED_S) as writes:
                trial.feed_until_write_fault(writes)
                before = {tp: end for tp, end in run.ends.items() if tp.topic in topics}
                commits = stack.enter_context(trial.fail_commits(no_answer=True))

            def has_written() -> bool:
                outputs = [tp for tp in run.ends if tp.topic in topics]
                return any(run.ends[tp] > before.get(tp, 0) for tp in outputs)

            trial.await_fault(has_written, "the program wrote no result before its commit")
            run.wait(lambda: count_hits(commits), trial.commit_limit_s, "a commit")
        else:
            commits = stack.enter_context(trial.fail_commits(no_answer=True))
            trial.feed_until_commit_fault(commits)
        run.log_step("it has stored results, but its commit is not stored")
        run.kill()
    run.restart()


def kill_before_first_commit(trial: TrialContext) -> None:
    """Kill the program before its first commit, to see whether it skips input by restarting at the
    end of the log."""
    run = trial.run
    with trial.inject_faults({"api": api, "delay": UNTIL_HEALED_S} for api in COMMITS) as commits:
        why_not = run.start(stop_waiting=lambda: count_hits(commits))
        if not why_not:
            run.instance.kill()
            run.expire_client_sessions()
    if why_not and run.instance.exit_code is None and count_hits(commits):
        why_not = run.await_consuming()  # It commits its position before it reads, as Spring does.
    run.finish_first_start(why_not)
    run.check_database_is_clean()
    run.kill()
    run.send_input(run.encoded_records(trial.portions.before) + trial.input_during_fault)
    run.restart()
    if not trial.input_after_fault:
        run.feeder.expects_commits = False  # It has nothing to commit if it begins at the end.


def resume_zombie(trial: TrialContext) -> None:
    """Pause one instance while a second one does its work, and see what the first does when it
    resumes."""
    run, old = trial.run, trial.run.instance
    trial.run_until_fault_point()
    if trial.reference.output_topics:
        with trial.fail_all_writes(error="NOT_ENOUGH_REPLICAS") as faults:
            trial.feed_until_write_fault(faults)
            old.signal(signal.SIGSTOP)
    else:
        with trial.fail_commits(error="COORDINATOR_LOAD_IN_PROGRESS") as faults:
            trial.feed_until_commit_fault(faults)
            old.signal(signal.SIGSTOP)
    run.expire_client_sessions()
    run.log_step("it is paused while it waits to retry a request, and loses its partitions")
    run.add_instance()
    if why_not := run.start():
        if run.instance.exit_code is not None:
            why = "a second instance exits when it is started while the first runs"
            raise TrialNotApplicable(why)
        raise FaultNotTriggered(f"a second instance did not take over: {why_not}")
    run.send_input(trial.input_after_fault)
    trial.is_rest_sent = True
    run.wait(lambda: run.is_done(QUIET_S))
    run.log_step_with_offsets("a second instance has taken over, and the first one resumes")
    old.signal(signal.SIGCONT)
    run.wait(lambda: old.exit_code is not None, 1.5 * run.plan.settle)


# --- a write fails --------------------------------------------------------------------------


def refuse_writes(trial: TrialContext) -> None:
    """Refuse the program's writes with an error that is not retriable, to see whether it
    notices."""
    trial.run_until_fault_point()
    with trial.fail_output_writes(error="TOPIC_AUTHORIZATION_FAILED") as faults:
        trial.feed_until_write_fault(faults)
        trial.run.log_step(f"writes to {trial.fault_target} fail with TOPIC_AUTHORIZATION_FAILED")
        trial.await_giving_up(lambda: count_hits(faults))
        refused = pluralize(count_hits(faults), "request")
    trial.run.log_step_with_offsets(f"the refusal ends after {refused}")


def drop_write_response(trial: TrialContext) -> None:
    """Drop the response to a stored write, to see whether the program's retry stores the batch
    twice."""
    trial.run_until_fault_point()
    with trial.fail_output_writes(after=True, close=True, times=1) as faults:
        trial.feed_until_write_fault(faults)
    trial.run.log_step(f"one write to {trial.fault_target} is stored, but its response is lost")


def delay_and_fail_write(trial: TrialContext) -> None:
    """Delay one write and make it fail, to see whether later batches overtake its retry."""
    run, items = trial.run, trial.input_during_fault
    trial.run_until_fault_point()
    size = -(-len(items) // OVERTAKE_PORTIONS)
    error = "NOT_LEADER_OR_FOLLOWER"
    with trial.fail_output_writes(delay=OVERTAKE_S, error=error, times=1) as faults:
        run.log_step(f"the program is given {pluralize(len(items), 'record')}, a few at a time")
        for begin in range(0, len(items), size):
            run.feeder.send(items[begin : begin + size])
            run.wait(bool, OVERTAKE_S / OVERTAKE_PORTIONS / 2)
        trial.await_write(lambda: count_hits(faults))
        run.wait(lambda: not any(fault.hit_count and fault.is_active for fault in faults))
    run.log_step(f"one write to {trial.fault_target} waited {OVERTAKE_S} s, and got {error}")


def kill_leader(trial: TrialContext) -> None:
    """Kill a leader with records that its follower lacks, to see whether the program relies on
    unreplicated writes."""
    run, cluster, (topic, index) = trial.run, trial.run.cluster, trial.busiest_output_partition
    trial.run_until_fault_point()
    count = sum(tp.topic == topic for tp in trial.reference.first.ends)
    count = cluster.topic(topic, None if (topic, 0) in run.ends else count).partitions
    partitions = [TopicPartition(topic, number) for number in range(count)]
    old = cluster.wait_for_leader(partitions[index])
    # The new broker has no other replicas, so the cut link holds up nothing else.
    follower = cluster.add_broker()
    moved = partitions if trial.fails_all_partitions else [partitions[index]]
    cluster.reassign(assignment={tp: [old, follower] for tp in moved})

    def count_unreplicated() -> int:
        total = 0
        for part in cluster.status().partitions:
            ends = {replica.broker: replica.log_end or 0 for replica in part.replicas}
            if part.topic == topic and follower in ends:
                total += ends[old] - ends[follower]
        return total

    with cluster.fault.link(old, follower):
        run.send_input(trial.input_during_fault)
        trial.await_write(count_unreplicated)
        records = pluralize(count_unreplicated(), "unreplicated record")
        run.log_step(f"the leader of {trial.fault_target} is killed with {records}")
        cluster.kill(old)
    cluster.wait_for_leader(moved[0])
    cluster.start(old)
    run.log_step("the follower leads, and the old leader is back")


# --- the input is unusual -------------------------------------------------------------------


def send_malformed_record(trial: TrialContext) -> None:
    """Send one malformed record, to see whether it stops the program or makes it drop other
    records."""
    items = trial.input_during_fault
    trial.run_until_fault_point()
    topic, example = items[half := len(items) // 2]
    malformed = GARBAGE._replace(key=example.key and GARBAGE.key)
    if trial.portions.is_single:  # The same key puts both records into one batch.
        malformed = example._replace(value=GARBAGE.value)
    trial.run.send_input([*items[:half], (topic, malformed), *items[half:]])
    trial.run.log_step(f"one of them, in {topic}, has a value that is not JSON and has no schema")


def send_tombstone(trial: TrialContext) -> None:
    """Send a record without a value, to see whether it stops the program or makes it drop other
    records. No other record has its key, so a program that deletes that key has the same
    results."""
    items = trial.input_during_fault
    trial.run_until_fault_point()
    topic, example = items[half := len(items) // 2]
    partition = example.partition  # The same partition puts both records into one batch.
    if partition is None and example.key is not None:
        partition = partition_of_key(example.key, trial.run.cluster.topic(topic).partitions)
    record = example._replace(key=GARBAGE.key, value=None, partition=partition)
    trial.run.send_input([*items[:half], (topic, record), *items[half:]])
    trial.run.log_step(f"one of them, in {topic}, is a tombstone: it has a new key, and no value")


def send_aborted_records(trial: TrialContext) -> None:
    """Send records in a transaction that is aborted, to see whether the program processes them.
    They are never committed."""
    run, feeder = trial.run, trial.run.feeder
    assert isinstance(feeder, TopicFeeder)

    def send_aborted() -> None:
        feeder.send_aborted(trial.input_during_fault)
        records = pluralize(len(trial.input_during_fault), "record")
        run.log_step(f"a transaction writes {records}, and is aborted")

    trial.run_until_fault_point()
    send_aborted()
    run.send_input(trial.input_after_fault)
    trial.is_rest_sent = True
    if trial.reference.covering and run.wait(lambda: run.is_done(QUIET_S)):
        # The committed records have overwritten what the aborted ones did. Now nothing follows, and
        # so only a program that reads the aborted records has something to commit.
        send_aborted()
        run.send_input([])
        is_uncommitted = any(usage.isolation_level == "read_uncommitted" for usage in run.usages)
        run.wait(lambda: feeder.has_no_lag, None if is_uncommitted else trial.commit_limit_s)
