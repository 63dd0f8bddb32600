"""Which events belong to the output of `kcluster events`, and its note when some are gone."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from kcluster.cli.commands import events
from kcluster.core.traces import WarningKind
from kcluster.observe.local_time import format_local_time
from kcluster.processes.datadir.journal import Journal
from tests.support.processes.events import event, of_partition

GONE = (
    f"the journal is full: events before {format_local_time(1_090)} are gone,"
    " except for those of the types broker, chaos, process\n"
)


@pytest.mark.parametrize(
    ("types", "since_ms", "note"),
    [("", 0, GONE), ("isr,process", 1_089, GONE), ("", 1_090, ""), ("process,broker", 0, "")],
)
def test_lost_events_are_noted_only_when_they_were_asked_for(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], types: str, since_ms: int, note: str
) -> None:
    (tmp_path / "logs").mkdir()
    journal = Journal(tmp_path / "logs", 1, file_bytes=1)
    for entry in (event(1), of_partition(2), of_partition(90), of_partition(91)):
        journal.append([entry])
    journal.close()
    event_filter = events._parse_filter(tmp_path, "", types, [], None)
    events._warn_of_lost_events(tmp_path, event_filter, since_ms)
    assert capsys.readouterr().err == note


@pytest.mark.parametrize("name", ["orders", "orders-2", "orders-1", "other"])
@pytest.mark.parametrize(
    "fields",
    [{"of_topic": "orders", "of_partition": 2}, {"kind": WarningKind.COMMITTED_TRUNCATED}],
    ids=["today", "old journal"],
)
def test_a_warning_about_a_partition_is_among_its_events(name: str, fields: dict) -> None:
    text = "orders-2: lost the committed records from offset 6 to 9, which leader 1 lacked"
    warning = msgspec.structs.replace(
        event(1, text), type="warning", event="Warned", fields={"text": text} | fields
    )
    event_filter = events.EventFilter(frozenset(), name, None, frozenset(), 0)
    assert event_filter.matches(warning) == (name in ("orders", "orders-2"))
