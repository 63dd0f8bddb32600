"""The scenarios of an ordinary day in production: outages, and an eviction from the group."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.errors import ApiError
from kcluster.tools.trials.program_checks.history import CommitExtent
from kcluster.tools.trials.runs.run import ProgramRun, never
from kcluster.tools.trials.scenario_steps.context import (
    UNTIL_HEALED_S,
    FaultNotTriggered,
    TrialContext,
)
from kcluster.tools.trials.scheduling.trial_planning import TrialNotApplicable

OUTAGE_S: Final = 10


@contextlib.contextmanager
def _hold_writes_or_commits(context: TrialContext) -> Iterator[None]:
    """During the `with` block, the brokers stall the program's writes, or its commits if it writes
    no topic. The program is fed input until one of these requests is stalled."""
    if context.profile.target_topics:
        with context.fail_all_writes(delay=UNTIL_HEALED_S) as faults:
            context.feed_until_write_fault(faults)
            context.run.note("its write waits")
            yield
    elif context.profile.pace.commits is CommitExtent.NONE:
        # The program sends the brokers nothing to stall.
        context.run.send_input(context.phases.under)
        yield
    else:
        with context.fail_commits(delay=UNTIL_HEALED_S) as faults:
            context.feed_until_commit_fault(faults)
            context.run.note("its commit waits")
            yield


def kill_all_brokers(context: TrialContext) -> None:
    """Kill all brokers for a while, to see whether the program goes on afterwards, or at least
    exits."""
    run = context.run
    cluster = run.cluster
    context.run_until_fault_point()
    with _hold_writes_or_commits(context):
        run.recorder.observe_clients()
        for broker in cluster._own_admin.cluster().brokers:
            cluster.kill(broker.id)
    run.count_failed_requests(None)
    run.note(f"all brokers are killed, and stay down for {OUTAGE_S} s")
    run.sleep_until(never, OUTAGE_S, "the end of the outage")
    cluster.start()
    for partition in run.recorder.ends:
        cluster.wait_for_leader(partition)
    run.note("the brokers are back")


def keep_broker_down(context: TrialContext, choose: Callable[[TrialContext], int]) -> None:
    """Kill the chosen broker for the rest of the run, to see whether the program finds the brokers
    that take over.

    If the program has the address of only one broker, that broker is never chosen, because no
    client could start without it.
    """
    run = context.run
    first = min(broker.id for broker in run.cluster._own_admin.cluster().brokers)
    spared = first if run.plan.knows_one_broker else None
    context.run_until_fault_point()
    if spared is not None:
        _move_leaders_away(run, spared)
    with _hold_writes_or_commits(context):
        broker = choose(context)
        if broker == spared:
            raise TrialNotApplicable(f"the program has only the address of broker {broker}")
        _check_others_can_take_over(run, broker)
        run.recorder.observe_clients()
        run.cluster.kill(broker)
    run.count_failed_requests(None)
    run.note(f"broker {broker}, the {context.trial.scenario.variant}, is killed and stays down")
    for partition in run.recorder.ends:
        run.cluster.wait_for_leader(partition)


def _move_leaders_away(run: ProgramRun, broker: int) -> None:
    """Give the partitions that this broker leads to their other replicas, if they have any."""
    assignment = {}
    for partition in run.cluster.status().partitions:
        others = [replica.broker for replica in partition.replicas if replica.broker != broker]
        if partition.leader == broker and others:
            assignment[TopicPartition(partition.topic, partition.partition)] = [*others, broker]
    if assignment:
        run.cluster.reassign(assignment=assignment)
        run.cluster._own_admin.elect_leaders(list(assignment))
        run.note(f"the leaders move away from broker {broker}, whose address the program has")
        run.await_reading()


def leader_of_output(context: TrialContext) -> int:
    return context.run.cluster.wait_for_leader(context.busiest_output_partition)


def group_coordinator(context: TrialContext) -> int:
    for group in context.run.feeder.groups:
        return group.coordinator
    raise FaultNotTriggered("the program has left its group")


def transaction_coordinator(context: TrialContext) -> int:
    """Return the coordinator of an open transaction, or else the coordinator of any transaction."""
    transactions = context.run.cluster._own_admin.transactions()
    for transaction in sorted(transactions, key=lambda transaction: transaction.state != "Ongoing"):
        return transaction.coordinator
    raise FaultNotTriggered("the program has begun no transaction")


def _check_others_can_take_over(run: ProgramRun, broker: int) -> None:
    """Raise TrialNotApplicable if a partition would take no more writes without this broker."""
    for partition in run.cluster.status().partitions:
        others = [replica.broker for replica in partition.replicas if replica.broker != broker]
        if len(others) < max(partition.capped_min_isr, 1):
            raise TrialNotApplicable(f"{partition.topic} has too few replicas without that broker")


def evict_from_group(context: TrialContext) -> None:
    """Remove the program from its group, as after a long pause, to see whether it joins again."""
    run = context.run
    context.run_until_fault_point()
    with _hold_writes_or_commits(context):
        try:
            admin = run.cluster._own_admin
            removed = [admin.remove_members(group.group) for group in run.feeder.groups]
        except ApiError as error:
            raise FaultNotTriggered(f"its member could not be removed: {error}") from None
        if not any(removed):
            raise FaultNotTriggered("the program has left its group")
        run.observe()  # A commit that was stored before the removal belongs to the fault.
        run.note("the program is removed from its group")
