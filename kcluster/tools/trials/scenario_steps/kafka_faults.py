"""The scenarios that are about Kafka itself: commits, leaders, and unusual input."""

from __future__ import annotations

import contextlib
from typing import Final

from msgspec.structs import replace

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import pluralize
from kcluster.client_core.partitioner import partition_of_key
from kcluster.text_formats.jsonl import InputRecord
from kcluster.tools.trials.program_checks.fault_points import Failure
from kcluster.tools.trials.program_checks.history import CommitExtent, FaultBegan, InputAborted
from kcluster.tools.trials.runs.feeders import Item, TopicFeeder
from kcluster.tools.trials.runs.run import QUIET_S, never
from kcluster.tools.trials.scenario_steps.context import (
    COMMITS,
    UNTIL_HEALED_S,
    TrialContext,
    count_hits,
    inject_faults,
)
from kcluster.tools.trials.scenario_steps.targets import RelayTarget

OVERTAKE_S: Final = 2
OVERTAKE_PORTIONS: Final = 12

READ_RESPONSES_S: Final = 1
"""The time that a program has to read a leader's responses before the leader is killed. A program
that has not read a response sends its records again, and so loses none even with acks=1."""

GARBAGE: Final = InputRecord(0, b"this is not JSON \xff", b"kcluster-garbage")


# --- the program is killed ------------------------------------------------------------------


def kill_before_commit(context: TrialContext) -> None:
    """Kill the program after it has stored results but before its commit, to see what happens when
    input is read again together with new input."""
    run = context.run
    if not context.is_second_try:  # The fault may need the last record.
        context.phases = context.phases.with_later_input()
    context.run_until_fault_point()
    with contextlib.ExitStack() as stack:
        if topics := context.profile.target_topics:
            # Commits fail only from the first write on. Input before it may have no results.
            with context.fail_all_writes(delay=UNTIL_HEALED_S) as writes:
                context.feed_until_write_fault(writes)
                before = run.history.written
                commits = stack.enter_context(context.fail_commits(no_answer=True))

            def has_written() -> bool:
                written = run.history.written
                return any(written.get(topic, 0) > before.get(topic, 0) for topic in topics)

            context.await_fault(has_written, "the program wrote no result before its commit")
            run.wait(lambda: count_hits(commits), context.commit_limit_s, "a commit")
        elif context.profile.pace.commits is CommitExtent.NONE:
            # The program keeps its position itself, and may save the position as soon as it has the
            # response.
            target = RelayTarget(context, context.profile.dependencies_with_points[0].name)
            stack.enter_context(target.fail(Failure.HOLD_RESPONSE))
        else:
            commits = stack.enter_context(context.fail_commits(no_answer=True))
            context.feed_until_commit_fault(commits)
        run.note("it has stored results, but its commit is not stored")
        run.kill()
    context.restart_with_later_input()


def kill_before_first_commit(context: TrialContext) -> None:
    """Kill the program before its first commit, to see whether it skips input by restarting at the
    end of the log."""
    run = context.run
    with inject_faults(run, [{"api": api, "delay": UNTIL_HEALED_S} for api in COMMITS]) as commits:
        run.launch("first")
        why_not = run.await_reading(stop_waiting=lambda: count_hits(commits))
        if not why_not:
            run.instance.kill()
            run.expire_client_sessions()
    if why_not and run.instance.exit_code is None and count_hits(commits):
        # The program commits its position before it reads, as Spring does.
        why_not = run.await_reading()
    run.finish_first_start(why_not)
    run.record(FaultBegan)
    run.kill()
    run.send_input(context.phases.before + context.phases.under)
    run.restart()


# --- a write is late, or is lost with its leader --------------------------------------------


def delay_and_fail_write(context: TrialContext) -> None:
    """Delay one write and make it fail, to see whether later batches overtake its retry."""
    run = context.run
    lines = context.phases.under
    context.run_until_fault_point()
    size = -(-len(lines) // OVERTAKE_PORTIONS)
    error = "NOT_LEADER_OR_FOLLOWER"
    with context.fail_output_writes(delay=OVERTAKE_S, error=error, times=1) as faults:
        run.note(f"the program is given {pluralize(len(lines), 'record')}, a few at a time")
        for begin in range(0, len(lines), size):
            run.send_input(lines[begin : begin + size], is_noted=False)
            run.wait(never, OVERTAKE_S / OVERTAKE_PORTIONS / 2)
        context.await_write(lambda: count_hits(faults))
        run.wait(lambda: not any(fault.hit_count and fault.is_active for fault in faults))
    run.note(f"one write to {context.failing_partitions} waited {OVERTAKE_S} s, and got {error}")


def kill_leader(context: TrialContext) -> None:
    """Kill a leader with records that its follower lacks, to see whether the program relies on
    unreplicated writes."""
    run = context.run
    cluster = run.cluster
    topic, index = context.busiest_output_partition
    context.run_until_fault_point()
    is_new = topic not in run.history.partition_counts
    count = context.profile.first.partition_counts[topic] if is_new else None
    partition_count = cluster.topic(topic, count).partitions
    partitions = [TopicPartition(topic, number) for number in range(partition_count)]
    old = cluster.wait_for_leader(partitions[index])
    # The new broker has no other replicas, so the cut link holds up nothing else.
    follower = cluster.add_broker()
    moved = partitions if context.fails_all_partitions else [partitions[index]]
    cluster.reassign(assignment={tp: [old, follower] for tp in moved})

    def count_unreplicated() -> int:
        total = 0
        for partition in cluster.status().partitions:
            ends = {replica.broker: replica.log_end or 0 for replica in partition.replicas}
            if partition.topic == topic and follower in ends:
                total += ends[old] - ends[follower]
        return total

    with cluster.fault.link(old, follower):
        run.send_input(context.phases.under)
        context.await_write(count_unreplicated)
        run.wait(never, READ_RESPONSES_S)
        records = pluralize(count_unreplicated(), "unreplicated record")
        run.note(f"the leader of {context.failing_partitions} is killed with {records}")
        cluster.kill(old)
    run.count_failed_requests(None)
    cluster.wait_for_leader(moved[0])
    cluster.start(old)
    run.note("the follower leads, and the old leader is back")


# --- the input is unusual -------------------------------------------------------------------


def _middle_record(context: TrialContext) -> Item:
    """Return the record under the fault that will follow the malformed record."""
    lines = context.phases.under
    [item] = context.run.encoded_records([lines[len(lines) // 2]])
    return item


def send_malformed_record(context: TrialContext) -> None:
    """Send one malformed record, to see whether it stops the program or makes it drop other
    records."""
    context.run_until_fault_point()
    topic, neighbour = _middle_record(context)
    malformed = replace(GARBAGE, key=neighbour.key and GARBAGE.key)
    if context.trial.is_single:  # The same key puts both records into one batch.
        malformed = replace(neighbour, value=GARBAGE.value)
    context.run.send_input(context.phases.under, malformed=(topic, malformed))
    context.run.note(f"one of them, in {topic}, has a value that is not JSON and has no schema")


def send_tombstone(context: TrialContext) -> None:
    """Send a record without a value, to see whether it stops the program or makes it drop other
    records. No other record has its key, so a program that deletes that key has the same
    results."""
    run = context.run
    context.run_until_fault_point()
    topic, neighbour = _middle_record(context)
    partition = neighbour.partition  # The same partition puts both records into one batch.
    if partition is None and neighbour.key is not None:
        partition = partition_of_key(neighbour.key, run.cluster.topic(topic).partitions)
    tombstone = replace(neighbour, key=GARBAGE.key, value=None, partition=partition)
    run.send_input(context.phases.under, malformed=(topic, tombstone))
    run.note(f"one of them, in {topic}, is a tombstone: it has a new key, and no value")


def send_aborted_records(context: TrialContext) -> None:
    """Send records in a transaction that is aborted, to see whether the program processes them.
    They are never committed."""
    run = context.run
    feeder = run.feeder
    lines = context.phases.under
    assert isinstance(feeder, TopicFeeder)

    def send_aborted() -> None:
        feeder.send_aborted(run.encoded_records(lines))
        text = f"a transaction writes {pluralize(len(lines), 'record')}, and is aborted"
        run.record(InputAborted, text, lines=lines)

    context.run_until_fault_point()
    send_aborted()
    context.end_fault()
    if context.profile.covering and run.await_processed(QUIET_S):
        # The committed records have overwritten what the aborted records did. Now nothing follows,
        # and so only a program that reads the aborted records has something to commit.
        send_aborted()
        run.send_input([], is_noted=False)  # A job runs again.
        levels = {client.isolation_level for client in run.history.clients}
        limit_s = None if "read_uncommitted" in levels else context.commit_limit_s
        run.wait(lambda: feeder.has_no_lag, limit_s)
