"""`kcluster consume --mask`: mask records with the rules and the checks of `kcluster copy`.

The rules are first checked against a sample of each topic. The command may read records that this
sample does not cover, so each record gets the same checks before it is printed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from kcluster.cli.framework import output
from kcluster.client.admin import connect_admin
from kcluster.client_core.consumer_types import ConsumerRecord
from kcluster.client_core.offset_spec import OffsetSpec, OffsetSpecType
from kcluster.errors import UsageError
from kcluster.tools.copy.masks.masking import NO_STRICT, MaskWarning, TopicMasker
from kcluster.tools.copy.records import RecordCopier
from kcluster.tools.copy.request import CopyEndpoint
from kcluster.tools.copy.run import named_topics
from kcluster.tools.copy.task import RecordSelection, TopicCopyTask


@contextmanager
def open_masker(
    source: CopyEndpoint,
    topics: Sequence[str],
    start: OffsetSpec,
    file: Path,
    *,
    strict: bool | None,
) -> Iterator[Callable[[Sequence[ConsumerRecord]], list[ConsumerRecord]]]:
    """Check the masking rules in `file`, and yield a function that masks records.

    The check uses a sample of each topic. The check and the yielded function raise UsageError if
    the rules are refused.

    With `strict`, warnings are refusals too, as in `kcluster copy`. `strict=None` is like
    True, but allows rules for topics that are not read.
    """
    masks = TopicMasker(file, source.registry)
    warned = set[str]()

    def warn_once(texts: Iterable[tuple[str, str]]) -> None:
        for line in (f"{topic}: {text}" for topic, text in texts):
            # Warnings are printed even with --quiet, like the plan of a copy.
            if line not in warned:
                warned.add(line)
                output.warning(line)

    def refuse_or_warn(
        warnings: list[MaskWarning], what: str, *, is_strict: bool = strict is not False
    ) -> None:
        if refusals := [warning for warning in warnings if warning.is_mistake or is_strict]:
            why = "\n".join(f"{warning.topic}: {warning.text}" for warning in refusals)
            hints = dict.fromkeys(warning.hint for warning in refusals if warning.hint)
            raise _mask_error(what, why, "\n".join(hints) or NO_STRICT)
        warn_once((warning.topic, warning.text) for warning in warnings)

    def mask_record(consumed: ConsumerRecord) -> ConsumerRecord:
        change = masks.mask_function(consumed.topic, samples=True)
        try:
            record = change(consumed.record) if change else consumed.record
        except UsageError as error:
            what = f"the output is incomplete: {error.what}"
            raise _mask_error(what, error.why, error.hint) from None
        return ConsumerRecord(consumed.tp, record)

    def mask_records(polled_records: Sequence[ConsumerRecord]) -> list[ConsumerRecord]:
        records = list(map(mask_record, polled_records))
        warnings = masks.current_rule_warnings(names)
        refuse_or_warn(warnings, "the output is incomplete: later records are refused")
        return records

    with connect_admin(source.brokers) as admin:
        here = admin.topics(internal=True)
    names = [topic.name for topic in named_topics(source, topics, here)]
    # A rule that finds its field only in the oldest records proves nothing about later ones.
    selection = RecordSelection(last=None if start.place is OffsetSpecType.START else 1)
    tasks = [TopicCopyTask(name, selection, masks.mask_function(name)) for name in names]
    with RecordCopier(source.brokers, source.brokers, tasks, follows=False) as reader:
        reader.sample_topics(
            masks.dry_run_on_record
        )  # Sampling only reads, so it needs no other target.
    for line in masks.plan_lines():
        output.note(line)
    tables = list(masks.unused_rule_table_warnings([topic.name for topic in here], names))
    refuse_or_warn(tables, "no record was printed", is_strict=bool(strict))
    refuse_or_warn(masks.check_rules(names), "no record was printed")
    yield mask_records
    warn_once(masks.result_notes(names))


def _mask_error(what: str, why: str, hint: str) -> UsageError:
    return UsageError(what, why, hint.replace("--from-registry", "--registry"))
