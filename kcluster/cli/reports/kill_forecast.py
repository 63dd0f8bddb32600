"""Prints what `kcluster kill-broker --dry-run` predicts."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicPartition
from kcluster.basics.wording import join_truncated, join_with_and, printable
from kcluster.cli.framework import output
from kcluster.cluster.operations.kill_dry_run import KillForecast
from kcluster.observe.impact_texts import SERVICES, partition_or_topic_names
from kcluster.observe.timeline.partitions import OutageState
from kcluster.supervisor_client.process_commands import process_names

NAMES_MAX: Final = 10

PHRASES: Final[dict[OutageState, str]] = {
    "no_leader": "would have no leader",
    "below_min_isr": "would refuse writes with acks=all",
    "dead_isr_member": "would wait for a dead member of the ISR",
}


def print_forecast(ids: Sequence[int], forecast: KillForecast, *, is_wide: bool) -> None:
    verb = "kill and wipe" if forecast.wipes else "kill"
    output.print_line(f"would {verb} {process_names(ids)}; nothing was killed")
    if forecast.possible_losses:
        names = _list(forecast.possible_losses, is_wide=is_wide)
        output.print_marked_line("warning", f"{names} could lose acknowledged records")
    lines: dict[tuple[str, str], list[TopicPartition]] = {}
    for outage in sorted(forecast.outages, key=lambda outage: outage.topic not in SERVICES):
        effect = outage.topic if outage.topic in SERVICES else PHRASES[outage.state]
        advice = f"; {outage.prevention} would prevent this" if outage.prevention else ""
        tp = TopicPartition(outage.topic, outage.partition)
        lines.setdefault((effect, outage.reason + advice), []).append(tp)
    for (effect, explanation), partitions in lines.items():
        names = partition_or_topic_names(partitions, is_wide=is_wide)
        if effect in SERVICES:
            users, action = SERVICES[effect]
            text = f"{users} could not {action} if they depend on {names}"
        else:
            text = f"{names} {effect}"
        output.print_marked_line("warning", f"{text}: {explanation}")
    if forecast.groups is None:
        output.print_line(f"the groups that use {OFFSETS_TOPIC} could not be listed")
    elif forecast.groups:
        names = _list([printable(group) for group in forecast.groups], is_wide=is_wide)
        output.print_marked_line("warning", f"these groups could not commit: {names}")
    if not lines:
        output.print_line("no partition would have more than an ordinary failover")


def _list(names: Sequence[str], *, is_wide: bool) -> str:
    is_short = is_wide or len(names) <= NAMES_MAX
    return join_with_and(names) if is_short else join_truncated(names, NAMES_MAX)
