"""Describes what the faults of a run have done to the topics of a cluster. No I/O.

    clicks lost 3,608 acknowledged records (clicks-0, offsets 63 to 3670): the replicas that ...
    orders-0 had no leader for 6.1 s: only 1 replica; a replication factor of 2 would have ...

The short form names each topic once for its losses, and once for its outages. The wide form leaves
out no partition.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Final, Literal, NamedTuple

from kcluster.basics.partitions import (
    OFFSETS_TOPIC,
    SHARE_STATE_TOPIC,
    TRANSACTIONS_TOPIC,
    TopicPartition,
)
from kcluster.basics.wording import (
    duration_text,
    join_with_and,
    pluralize,
)
from kcluster.observe.loss_texts import (
    count_lost_records,
    describe_lost_commits,
    describe_offsets,
    describe_unknown_losses,
)
from kcluster.observe.timeline.partitions import OutageState
from kcluster.observe.topic_impact import (
    NOT_FENCED,
    SIMILAR_MS,
    ReportedLoss,
    ReportedOutage,
    TopicImpact,
    is_users_topic,
)

NAMES_MAX: Final = 3
"""A short line with more partitions than this names their topics instead."""

PHRASES: Final[dict[OutageState, str]] = {
    "no_leader": "had no leader",
    "below_min_isr": "refused writes with acks=all",
    "dead_isr_member": "waited for a dead member of the ISR",
}

SERVICES: Final = {
    OFFSETS_TOPIC: ("groups", "commit"),
    TRANSACTIONS_TOPIC: ("transactions", "end"),
    SHARE_STATE_TOPIC: ("share groups", "acknowledge records"),
}
"""Who depends on each internal topic, and for what."""


class ImpactLine(NamedTuple):
    text: str
    mark: Literal["ok", "wrong", "warning", ""]
    """A line is wrong if it fails the check."""


def describe_impact(impact: TopicImpact, *, is_wide: bool = False) -> list[ImpactLine]:
    """Return the lines about losses and outages, the worst first, and then their limits."""
    lines = [*describe_losses(impact, is_wide=is_wide), *describe_outages(impact, is_wide=is_wide)]
    if impact.unknown:
        text = f"it is unknown whether topics had outages: {impact.unknown}"
        return [*lines, ImpactLine(text, "warning")]
    notes = ["these times do not include the retries of clients"] if impact.outages else []
    if notes := [*notes, *impact.limits]:
        lines.append(ImpactLine("; ".join(notes), ""))
    return lines


def _group[T](items: Iterable[T], key: Callable[[T], Hashable]) -> Iterable[list[T]]:
    groups: dict[Hashable, list[T]] = {}
    for item in items:
        groups.setdefault(key(item), []).append(item)
    return groups.values()


def partition_or_topic_names(partitions: Iterable[TopicPartition], *, is_wide: bool) -> str:
    """Name all these partitions or, if they are many, all their topics."""
    ordered = sorted(set(partitions))
    if is_wide or len(ordered) <= NAMES_MAX:
        return join_with_and(str(tp) for tp in ordered)
    topics = join_with_and(dict.fromkeys(tp.topic for tp in ordered))
    return f"{pluralize(len(ordered), 'partition')} of {topics}"


def _explanation(reason: str, prevention: str) -> str:
    return f"{reason}; {prevention} would have prevented this" if prevention else reason


# --- losses -------------------------------------------------------------------------------


def describe_losses(impact: TopicImpact, *, is_wide: bool) -> Iterator[ImpactLine]:
    """Yield the certain losses of users' topics first, and what could not be checked last."""
    ordered = sorted(impact.losses, key=lambda it: (not it.is_of_user, not it.is_certain, it.tp))
    for losses in _group(ordered, lambda it: (it.topic, it.is_certain, it.reason, it.prevention)):
        first = losses[0]
        text = _describe_losses(losses, is_wide=is_wide)
        if groups := [group for loss in losses for group in loss.groups]:
            text = f"{describe_lost_commits(groups, is_wide=is_wide)}, because {text}"
        text = f"{text}: {_explanation(first.reason, first.prevention)}"
        yield ImpactLine(text, "wrong" if first.is_of_user and first.is_certain else "warning")
    if impact.unchecked:
        names = partition_or_topic_names(impact.unchecked, is_wide=is_wide)
        text = f"not checked for lost records, because no leader runs: {names}"
        yield ImpactLine(text, "warning")
    if impact.unknown_losses:
        yield ImpactLine(describe_unknown_losses(impact.unknown_losses), "warning")


def _describe_losses(losses: Sequence[ReportedLoss], *, is_wide: bool) -> str:
    """Say what one topic has lost."""
    if not losses[0].is_certain:
        names = partition_or_topic_names((loss.tp for loss in losses), is_wide=is_wide)
        return f"{names} may have lost acknowledged records"
    places = [f"{it.tp}, {describe_offsets(it.first_offset, it.last_offset)}" for it in losses]
    if not is_wide and len(places) > NAMES_MAX:
        places[NAMES_MAX:] = [f"{len(places) - NAMES_MAX:,} more with -o wide"]
    return f"{losses[0].topic} lost {count_records(losses)} ({'; '.join(places)})"


def count_records(losses: Sequence[ReportedLoss]) -> str:
    is_upper_bound = any(loss.is_upper_bound for loss in losses)
    return count_lost_records(sum(loss.records for loss in losses), is_upper_bound=is_upper_bound)


# --- outages ------------------------------------------------------------------------------


def describe_outages(impact: TopicImpact, *, is_wide: bool) -> Iterator[ImpactLine]:
    """Yield what groups and transactions could not do, then the outages of users' topics, the
    longest first."""
    ordered = sorted(
        impact.outages,
        key=lambda it: (
            it.topic not in SERVICES,
            not is_users_topic(it.topic),
            -it.duration_ms,
        ),
    )
    units = _group(ordered, (lambda it: (it.tp, _kind(it))) if is_wide else lambda it: it.topic)
    lines: list[list[ReportedOutage]] = []
    newest: dict[Hashable, list[ReportedOutage]] = {}
    for outages in units:
        worst = outages[0]
        service = worst.topic if worst.topic in SERVICES else is_users_topic(worst.topic)
        is_over = all(outage.is_over for outage in outages)
        key = service, is_over, _kind(worst), _is_uniform(outages), _most_repeats(outages)
        if key not in newest or newest[key][0].duration_ms - worst.duration_ms >= SIMILAR_MS:
            newest[key] = []
            lines.append(newest[key])
        newest[key] += outages
    for outages in lines:
        is_too_long = any(map(impact.is_too_long, outages))
        text = _describe_outages(outages, is_wide=is_wide)
        yield ImpactLine(text, "wrong" if is_too_long else "warning")


def _describe_outages(outages: Sequence[ReportedOutage], *, is_wide: bool) -> str:
    """Describe the outages of one line by the first one, which is the worst."""
    worst = outages[0]
    partitions = {outage.tp for outage in outages}
    subject = partition_or_topic_names(partitions, is_wide=is_wide)
    longest_ms = max(outage.duration_ms for outage in outages)
    is_uniform = _is_uniform(outages)
    time = f"for {'' if is_uniform else 'up to '}{duration_text(longest_ms)}"
    remarks = []
    if worst.topic in SERVICES:
        users, action = SERVICES[worst.topic]
        some = "some " if len(partitions) < worst.topic_partitions else ""
        text = f"{some}{users} could not {action} {time}"
        remarks += [subject] if is_wide else []
    elif is_uniform:
        states = _main_states(worst).items()
        effect = ", then ".join(f"{PHRASES[state]} for {duration_text(ms)}" for state, ms in states)
        text = f"{subject} {effect}"
    else:
        text = f"{subject} took no writes {time}"
    if worst.began_earlier:
        remarks.append("began before this run")
    if (repeats := _most_repeats(outages)) > 1:
        remarks.append(f"the longest of {repeats} outages")
    if not all(outage.is_over for outage in outages):
        remarks.append("not over yet")
    if remarks:
        text += f" ({', '.join(remarks)})"
    if worst.failover_ms < SIMILAR_MS or worst.reason == NOT_FENCED:
        return f"{text}: {_explanation(worst.reason, worst.prevention)}"
    failover = duration_text(worst.failover_ms)
    if worst.prevention:
        return f"{text}: {worst.reason}; {worst.prevention} would have shortened this to {failover}"
    until = "until the fencing (broker.session.timeout.ms)"
    return f"{text}: {worst.reason}; {failover} of it passed {until}"


def _kind(outage: ReportedOutage) -> Hashable:
    states = tuple(_main_states(outage))
    return outage.is_over, outage.began_earlier, outage.reason, outage.prevention, states


def _is_uniform(outages: Sequence[ReportedOutage]) -> bool:
    """Whether the worst outages of all these partitions are of one kind, and about equally long."""
    worst = [of_partition[0] for of_partition in _group(outages, lambda it: it.tp)]
    times_ms = [outage.duration_ms for outage in worst]
    return len(set(map(_kind, worst))) == 1 and max(times_ms) - min(times_ms) < SIMILAR_MS


def _most_repeats(outages: Sequence[ReportedOutage]) -> int:
    return max(map(len, _group(outages, lambda it: it.tp)))


def _main_states(outage: ReportedOutage) -> dict[OutageState, int]:
    """Return the states that are worth naming, with their times. The longest state also gets the
    times of those that are left out."""
    times_ms = outage.ms_by_state
    longest = max(times_ms, key=lambda state: times_ms[state])
    main = {state: ms for state, ms in times_ms.items() if ms >= SIMILAR_MS or state == longest}
    main[longest] += outage.duration_ms - sum(main.values())
    return main
