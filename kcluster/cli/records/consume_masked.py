"""`kcluster consume --mask`: mask records with the rules and the checks of `kcluster copy`.

The rules are first checked against a sample of each topic. The command may read records that this
sample does not cover, so each record gets the same checks before it is printed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from kcluster.cli.framework import output
from kcluster.client.admin import admin_for
from kcluster.client_core.places import ConsumerRecord, From, Place
from kcluster.errors import UsageError
from kcluster.tools.copy.masks.masking import Doubt, Masks
from kcluster.tools.copy.records import RecordCopy
from kcluster.tools.copy.request import Side
from kcluster.tools.copy.run import named_topics
from kcluster.tools.copy.task import Selection, TopicTask


@contextmanager
def masking(
    source: Side, topics: Sequence[str], start: From, file: Path, *, strict: bool | None
) -> Iterator[Callable[[Sequence[ConsumerRecord]], list[ConsumerRecord]]]:
    """Check the rules as the plan of a copy does, and yield the function that masks records. Both
    raise UsageError for a refusal.

    `strict` is that of a copy. None is like True, but allows tables for other topics."""
    masks, warned = Masks(file, source.registry), set[str]()

    def warn(texts: Iterable[tuple[str, str]]) -> None:
        for line in (f"{topic}: {text}" for topic, text in texts if text):
            if line not in warned:  # It is printed also with --quiet, as the plan of a copy is.
                warned.add(line)
                output.warning(line)

    def judge(doubts: list[Doubt], what: str, *, is_strict: bool = strict is not False) -> None:
        if refusals := [doubt for doubt in doubts if doubt.is_mistake or is_strict]:
            why = "\n".join(f"{doubt.topic}: {doubt.text}" for doubt in refusals)
            hints = (doubt.hint for doubt in refusals if doubt.hint)
            raise _refusal(what, why, next(hints, "--no-strict, which makes this a warning"))
        warn((doubt.topic, doubt.text) for doubt in doubts)

    def one(consumed: ConsumerRecord) -> ConsumerRecord:
        change = masks.for_topic(consumed.topic)
        try:
            record = change(consumed.record) if change else consumed.record
        except UsageError as error:
            what = f"the output is incomplete: {error.what}"
            raise _refusal(what, error.why, error.hint) from None
        masks.try_record(consumed.topic, consumed.record)
        return ConsumerRecord(consumed.tp, record)

    def masked(taken: Sequence[ConsumerRecord]) -> list[ConsumerRecord]:
        records = list(map(one, taken))
        judge(masks.record_doubts(names), "the output is incomplete: later records are refused")
        return records

    with admin_for(source.brokers) as admin:
        here = admin.topics(internal=True)
    names = [topic.name for topic in named_topics(source, topics, here)]
    # A rule that finds its field only in the oldest records proves nothing about later ones.
    selection = Selection(last=None if start.place is Place.START else 1)
    tasks = [TopicTask(name, selection, masks.for_topic(name)) for name in names]
    with RecordCopy(source.brokers, source.brokers, tasks, follows=False) as reader:
        reader.sample(masks.try_record)  # This only reads, so it needs no other target.
    for line in masks.lines():
        output.note(line)
    tables = list(masks.table_doubts([topic.name for topic in here], names))
    judge(tables, "no record was printed", is_strict=bool(strict))
    judge(masks.doubts(names), "no record was printed")
    warn((name, masks.twins(name)) for name in names)
    yield masked
    warn([*masks.notes(names), *((name, masks.twins(name)) for name in names)])


def _refusal(what: str, why: str, hint: str) -> UsageError:
    return UsageError(what, why, hint.replace("--from-registry", "--registry"))
