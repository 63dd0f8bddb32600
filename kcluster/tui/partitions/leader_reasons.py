"""Says why a partition has its leader and its ISR, in the words of `kcluster why`."""

from __future__ import annotations

from kcluster.basics.command_hints import runnable
from kcluster.basics.partitions import NO_LEADER
from kcluster.basics.wording import pluralize
from kcluster.observe.local_time import format_local_time
from kcluster.observe.partition_history import SOURCES, PartitionChange, PartitionHistory
from kcluster.observe.snapshot import PartitionStatus
from kcluster.tui.widgets.lines import Line, clean, paragraph, wrap_lines

CHANGES_MAX = 200
"""The page has at most this many changes, the newest ones."""

STYLES = {
    "leader": "leader", "isr": "warn", "truncated": "bad", "lost": "bad", "offline": "bad",
    "deleted": "bad", "reset": "warn", "gap": "dim", "created": "label", "reassign": "label",
    "restored": "warn",
}  # fmt: skip
"""The style of each kind of change. Other kinds are consequences of the change before."""


def leader_text(partition: PartitionStatus, history: PartitionHistory | None) -> str:
    """Return a sentence that says which broker leads the partition, since when, and why."""
    leader = partition.leader
    text = "no broker leads" if leader == NO_LEADER else f"broker {leader} leads"
    changes = history.changes if history is not None else []
    starts = [index for index, change in enumerate(changes) if change.kind in ("leader", "created")]
    if not starts:
        return text
    last, *later = changes[starts[-1] :]
    if any(change.kind in ("gap", "deleted", "restored") for change in later):
        return text
    order = [replica.broker for replica in partition.replicas]
    has_same_order = not any(change.kind == "reassign" for change in later)
    if last.kind == "created":
        # The first replica leads a new partition. The events may be older than `partition`.
        first_leader = later[-1].leader if later else NO_LEADER
        if first_leader == NO_LEADER and order and has_same_order:
            first_leader = order[0]
        if leader == NO_LEADER or leader != first_leader:
            return text
        text += f" since the topic was created at {format_local_time(last.at_ms)}"
        if order[:1] == [leader]:
            text += ": it is the preferred leader, the first of the replicas"
        return text
    if last.leader != leader:
        return text
    text += f" since {format_local_time(last.at_ms)}"
    source = _election_source(history, last)
    if source in SOURCES:
        text += f", {SOURCES[source]}"
    text = ": ".join([text, *last.causes])
    if source == "isr" and has_same_order and leader in order[1:]:
        replicas = ", ".join(map(str, order))
        text += f". Broker {leader} was the first available in-sync replica in the order {replicas}"
    return text


def _election_source(history: PartitionHistory | None, change: PartitionChange) -> str:
    """Return how a leader was elected, as in `Elected.source`, or "" if the source is not known."""
    if history is None:
        return ""
    for term in history.leaderships:
        if term.leader_epoch == change.leader_epoch and term.at_ms >= change.at_ms:
            return term.source
    return ""


def history_lines(history: PartitionHistory | None, width: int) -> list[Line]:
    """Draw the changes of a partition with their causes, the newest first."""
    if history is None or not history.changes:
        return [((" no changes are stored", "dim"),)]
    newest = history.changes[-CHANGES_MAX:]
    rows = [row for change in reversed(newest) for row in _wrap_change(change, width)]
    if earlier := len(history.changes) - len(newest):
        name = clean(f"{history.topic}-{history.partition}")
        text = f"{pluralize(earlier, 'earlier change')}: {runnable(f'kcluster why {name}')}"
        return [*rows, ((f" {text}", "dim"),)]
    if not history.is_whole:
        begins = format_local_time(history.journal_begins_ms)
        text = f"the stored events of partitions begin at {begins}; earlier changes are not known"
        rows += paragraph(text, width, "dim")
        rows += [row for end in reversed(history.earlier_ends) for row in _wrap_change(end, width)]
    return rows


def _wrap_change(change: PartitionChange, width: int) -> list[Line]:
    """The change and its causes, in as many rows as needed."""
    at = f" {format_local_time(change.at_ms)}  "
    texts = wrap_lines(clean(str(change)), width - len(at))
    rest = len(clean(change.text))
    rows: list[Line] = []
    for text in texts:
        head = text[:rest]
        tail = text[rest:]
        rest = max(0, rest - len(text) - 1)
        rows.append(((at, "dim"), (head, STYLES.get(change.kind, "")), (tail, "")))
        at = " " * len(at)
    return rows
