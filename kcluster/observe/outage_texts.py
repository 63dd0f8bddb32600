"""Describes the effects of an outage in one sentence for users. No I/O.

broker 2 killed: 7 leaders moved in 41 ms, no writes for up to 136 ms, in sync again after 1.4 s
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import broker_names, duration_text, pluralize
from kcluster.observe.event_traces import Died, FaultSet, Signalled
from kcluster.observe.timeline.outages import FirstWriteAfterElection, Outage, PartitionDowntimes
from kcluster.observe.timeline.victims import OutageKind
from kcluster.observe.write_stalls import STALL_MS, WriteStall

WIDTH: Final = 110
"""Facts that would make a sentence longer than this are left out, the least important first."""
TRIGGER_MIN: Final = 16
"""A stalled partition is not named if its name would leave less room than this for the fault."""

AWAY_NS: Final = 10 * 10**9
"""When a process was down for longer than this, the time to get in sync is counted from its return,
because only the time since the return says something about the cluster."""

LATE_NS: Final = 500 * 10**6
"""When the first record comes this long after the election, the sentence says what happened in
between."""

FOLLOWS_NS: Final = 2 * 10**9
"""A first record counts as the effect of an event if it follows within this time. Clients wait for
up to a second before they try again."""

RETURNS: Final[dict[OutageKind, str]] = {
    "paused": "it was resumed",
    "silent": "it was back",
    "fault": "the fault ended",
}
"""The words for the event that ends an outage, for each kind of outage in which the old leader
keeps its connections."""


def describe_outage(outage: Outage, width: int = WIDTH, stall: WriteStall | None = None) -> str:
    """Describe what began the outage, and what followed. A stall is never left out: the description
    of a long fault is shortened for it."""
    text = describe_trigger(outage)
    between = ": "
    facts = outage_effects(outage, stall)
    if stall is not None:
        if min(len(text), TRIGGER_MIN) + len(between) + len(facts[0]) > width:
            facts[0] = _describe_stall(stall, may_name=False)
        room = max(1, width - len(between) - len(facts[0]))
        text = text if len(text) <= room else f"{text[: room - 1]}…"
    for fact in facts:
        if len(text) + len(between) + len(fact) <= width:
            text += between + fact
            between = ", "
    return text


def describe_trigger(outage: Outage) -> str:
    """Describe what began the outage: "broker 2 killed"."""
    ids = sorted(outage.victims)
    brokers = [id for id in ids if id != COORDINATOR]
    name = broker_names(brokers) if brokers else ""
    if COORDINATOR in ids:
        name = f"coordinator and {name}" if name else "coordinator"
    silently = " silently" if any(victim.is_silent for victim in outage.victims.values()) else ""
    match begun := outage.trigger:
        case FaultSet():
            return begun.text
        case Signalled(power_loss=True) if outage.kind == "killed":
            return f"{name} lost power{silently}"
        case Died():
            return f"{name} exited{' silently' if begun.is_silent else ''} with {begun.how}"
        case _ if outage.kind == "silent":
            return f"{name} sent no heartbeats"
    return f"{name} {outage.kind}{silently}"


def outage_effects(outage: Outage, stall: WriteStall | None = None) -> list[str]:
    """List what followed from the outage, the most important first. `stall` has the partitions that
    still get no writes."""
    is_stalled = stall is not None
    if is_stalled not in outage.facts:
        outage.facts[is_stalled] = list(_effect_texts(outage, is_stalled=is_stalled))
    facts = outage.facts[is_stalled]
    return facts if stall is None else [_describe_stall(stall), *facts]


def _describe_stall(stall: WriteStall, *, may_name: bool = True) -> str:
    count = len(stall.partitions)
    duration = duration_text(stall.shortest_ms, decimals=0)
    if stall.longest_ms - stall.shortest_ms >= STALL_MS:
        duration += f" to {duration_text(stall.longest_ms, decimals=0)}"
    verb = "has" if count == 1 else "have"
    subject = min(stall.partitions) if count == 1 and may_name else pluralize(count, "partition")
    return f"{subject} {verb} had no writes for {duration}"


def _effect_texts(outage: Outage, *, is_stalled: bool) -> Iterator[str]:
    if outage.has_gap:
        yield "its effects are unknown, because events are missing"
        return
    begun_ns = outage.begun_ns
    moved = outage.moved_leaders
    removed = outage.shrunk_ns
    after = "in" if outage.kind in ("killed", "stopped", "failed") else "after"
    yield from _describe_affected_partitions(outage.without_leader, "without a leader")
    if moved:
        moved_ns = max(moved.values()) - begun_ns
        yield f"{pluralize(len(moved), 'leader')} moved {after} {duration_text(moved_ns / 1e6)}"
    write = outage.latest_first_write
    if write is not None and not is_stalled:  # The longest gap is known only after the stall.
        yield from _describe_write_gap(outage, write)
    elif outage.stalled_ms and not is_stalled:
        yield f"no writes for about {duration_text(outage.stalled_ms, decimals=0)}"
    if outage.cut_records:
        yield f"{pluralize(outage.cut_records, 'record')} cut off"
    yield from _describe_affected_partitions(outage.below_min_isr, "below min ISR")
    if removed and not moved and not outage.without_leader.partitions:
        isr_text = f"the ISR of {pluralize(len(removed), 'partition')}"
        yield f"left {isr_text} after {duration_text((outage.left_ns - begun_ns) / 1e6)}"
    yield _describe_recovery(outage)


def _describe_write_gap(outage: Outage, write: FirstWriteAfterElection) -> list[str]:
    """Return phrases that say how long writes stopped, and what they waited for after the election.

    No event says what producers do. But a leader with enough replicas in sync commits a record at
    once. So if nothing else was broken, a late commit means that the producers sent late.
    """
    stopped = f"no writes for up to {duration_text((write.at_ns - outage.begun_ns) / 1e6)}"
    rest_ns = write.at_ns - max([write.elected_ns, *outage.moved_leaders.values()])
    if rest_ns < LATE_NS or write.tp in outage.below_min_isr.partitions:  # a fact of its own
        return [stopped]
    rest = duration_text(rest_ns / 1e6)
    shrunk_ns = outage.shrunk_ns.get(write.tp, 0)
    if write.tp in outage.disturbed:
        return [stopped, f"{rest} of it during another outage"]
    if write.elected_ns + LATE_NS < shrunk_ns <= write.at_ns < shrunk_ns + FOLLOWS_NS:
        return [stopped, f"{rest} of it until a follower had left the ISR"]
    if write.tp in outage.without_leader.partitions:
        return [stopped, f"producers returned {rest} after the election"]
    texts = [f"producers moved {rest} later", stopped]
    returned_ns = write.returned_ns
    has_waited = write.elected_ns < returned_ns <= write.at_ns < returned_ns + FOLLOWS_NS
    if has_waited and outage.kind in RETURNS:
        texts.append(f"producers waited for the old leader until {RETURNS[outage.kind]}")
    return texts


def _describe_recovery(outage: Outage) -> str:
    """Say whether the outage is over, and how long it took."""
    victims = outage.victims.values()
    returns_ns = [victim.returned_ns for victim in victims]
    returned_ns = max(returns_ns, default=0) if all(returns_ns) else 0
    in_sync_ns = max((at_ns for victim in victims for at_ns in victim.back_ns.values()), default=0)
    if not outage.is_over:
        if returned_ns:
            return "not in sync yet"
        still = {"paused": "paused", "silent": "silent", "fault": "active"}
        return f"still {still.get(outage.kind, 'down')}"
    if in_sync_ns > returned_ns > 0 and outage.kind == "paused":
        return (
            f"in sync again {duration_text((in_sync_ns - returned_ns) / 1e6)} after it was resumed"
        )
    if in_sync_ns > returned_ns > outage.begun_ns + AWAY_NS:
        return f"in sync again {duration_text((in_sync_ns - returned_ns) / 1e6)} after it was back"
    if in_sync_ns:
        return f"in sync again after {duration_text((in_sync_ns - outage.begun_ns) / 1e6)}"
    has_led = any(victim.unled or victim.elected_ns for victim in victims)
    if outage.kind in ("paused", "fault") and not has_led:
        return "no leader moved"
    return (
        f"back after {duration_text((returned_ns - outage.begun_ns) / 1e6)}"
        if returned_ns
        else "over"
    )


def _describe_affected_partitions(spans: PartitionDowntimes, state: str) -> Iterator[str]:
    if spans.partitions:
        text = f"{pluralize(len(spans.partitions), 'partition')} {state}"
        yield text if spans.open else f"{text} for {duration_text(spans.longest_ns / 1e6)}"
