"""The scenarios of an ordinary day in production: an outage, and an eviction from the group."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Final

from kcluster.errors import ApiError
from kcluster.tools.trials.run import never
from kcluster.tools.trials.scenario_steps.context import (
    UNTIL_HEALED_S,
    FaultNotTriggered,
    TrialContext,
)

OUTAGE_S: Final = 10


@contextlib.contextmanager
def _hold_writes_or_commits(context: TrialContext) -> Iterator[None]:
    """During the `with` block, the brokers stall the program's writes, or its commits if it writes
    no topic. The program is fed input until one of these requests is stalled."""
    context.run_until_fault_point()
    if context.profile.target_topics:
        with context.fail_all_writes(delay=UNTIL_HEALED_S) as faults:
            context.feed_until_write_fault(faults)
            context.run.note("its write waits")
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
    with _hold_writes_or_commits(context):
        run.recorder.observe_clients()
        for broker in cluster.own_admin.cluster().brokers:
            cluster.kill(broker.id)
    run.note(f"all brokers are killed, and stay down for {OUTAGE_S} s")
    run.sleep_until(never, OUTAGE_S, "the end of the outage")
    cluster.start()
    for partition in run.recorder.ends:
        cluster.wait_for_leader(partition)
    run.note("the brokers are back")


def evict_from_group(context: TrialContext) -> None:
    """Remove the program from its group, as after a long pause, to see whether it joins again."""
    run = context.run
    with _hold_writes_or_commits(context):
        try:
            admin = run.cluster.own_admin
            removed = [admin.remove_members(group.group) for group in run.feeder.groups]
        except ApiError as error:
            raise FaultNotTriggered(f"its member could not be removed: {error}") from None
        if not any(removed):
            raise FaultNotTriggered("the program has left its group")
        run.note("the program is removed from its group")
