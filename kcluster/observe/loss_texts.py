"""The words for the size and the cause of a loss, which all reports share. No I/O."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import join_truncated, pluralize, printable
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.wire.bus.losses import Loss, LossCause

GROUPS_NAMED: Final = 5
PARTITIONS_NAMED: Final = 3

REASONS: Final[dict[LossCause, str]] = {
    "acks_1": "the leader acknowledged records with acks=1 that its successor had not copied",
    "power_loss": "the replicas that were in sync lost their power",
    "unclean_election": "the new leader was elected uncleanly",
    "files": "the files of the new leader were damaged, deleted or replaced",
    "before_start": "no replica was known to be complete when the cluster started",
}


def describe_causes(causes: Iterable[LossCause]) -> str:
    named = set(causes)
    return ", and ".join(reason for cause, reason in REASONS.items() if cause in named)


def count_lost_records(count: int, *, is_upper_bound: bool) -> str:
    """Return words such as "up to 12 acknowledged records"."""
    return ("up to " if is_upper_bound else "") + pluralize(count, "acknowledged record")


def state_lost_records(count: int, *, is_upper_bound: bool) -> str:
    """Return a clause such as "12 acknowledged records are lost"."""
    records = count_lost_records(count, is_upper_bound=is_upper_bound)
    return f"{records} {'is' if count == 1 else 'are'} lost"


def describe_offsets(first_offset: int, last_offset: int) -> str:
    if first_offset == last_offset:
        return f"offset {first_offset}"
    return f"offsets {first_offset} to {last_offset}"


def describe_lost_commits(groups: Iterable[str], *, is_wide: bool = False) -> str:
    """Say which groups a loss in `__consumer_offsets` concerns. The ledger does not know whose
    records were lost."""
    names = sorted(set(groups))
    listed = printable(join_truncated(names, len(names) if is_wide else GROUPS_NAMED))
    return f"{'group' if len(names) == 1 else 'groups'} {listed} may have lost commits"


def describe_unknown_losses(why: str) -> str:
    return f"it is unknown whether acknowledged records are lost, because {why}"


def summarize_losses(losses: Iterable[Loss]) -> Iterator[tuple[str, TopicPartition]]:
    """Yield a sentence for the losses of each cause, with the first partition that it names. The
    losses of internal topics come last, and have sentences of their own."""
    kinds: dict[Hashable, list[Loss]] = {}
    for loss in sorted(losses, key=lambda it: (it.topic in INTERNAL_TOPICS, it.tp)):
        kind = loss.topic in INTERNAL_TOPICS, *loss.causes
        kinds.setdefault(kind, []).append(loss)
    for of_kind in kinds.values():
        first = of_kind[0]
        what = "acknowledged records may be lost"
        if first.is_certain:
            what = state_lost_records(
                sum(len(loss.offsets) for loss in of_kind),
                is_upper_bound=any(loss.is_upper_bound for loss in of_kind),
            )
        names = _name_places([loss.tp for loss in of_kind])
        text = f"{what} in {names}, because {describe_causes(first.causes)}"
        if groups := [group for loss in of_kind for group in loss.groups]:
            text = f"{describe_lost_commits(groups)}: {text}"
        yield text, first.tp


def _name_places(partitions: Iterable[TopicPartition]) -> str:
    """Name a few partitions. With more, the first topic must not hide the others."""
    distinct = list(dict.fromkeys(partitions))
    if len(distinct) <= PARTITIONS_NAMED:
        return join_truncated(map(str, distinct), PARTITIONS_NAMED)
    topics = join_truncated(dict.fromkeys(tp.topic for tp in distinct), PARTITIONS_NAMED)
    return f"{len(distinct):,} partitions of {topics}"
