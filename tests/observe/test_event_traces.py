"""`trace_of` gives back the struct from which an event was made."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.core import traces as t
from kcluster.observe.event_traces import trace_of
from kcluster.wire.bus.events import ClusterEvent, from_journal_line, to_journal_line
from tests.support.observe.fake_journal import FakeJournal, Fields

ELECTED = t.Elected(
    topic="orders", partition=2, before=1, leader=3, leader_epoch=5, source="isr", cause="died"
)


def stored(trace: t.Trace) -> ClusterEvent:
    journal = FakeJournal()
    journal.coordinator(0, trace)
    return from_journal_line(to_journal_line(journal.events[0], 1))


def test_a_trace_is_read_back_from_its_line_in_the_journal() -> None:
    traces = [ELECTED, t.TopicDeleted("orders"), t.BrokerFenced(2, "died"), t.GroupDeleted("g")]
    assert [trace_of(stored(trace)) for trace in traces] == traces


def test_an_event_of_another_release_may_lack_newer_fields_and_have_unknown_ones() -> None:
    event = stored(ELECTED)
    del event.fields["cause"]
    event.fields["rack"] = "a"
    assert trace_of(event) == replace(ELECTED, cause="")


def test_an_unknown_event_and_one_whose_fields_do_not_fit_have_no_trace() -> None:
    event = stored(ELECTED)
    assert trace_of(replace(event, event="Upgraded")) is None
    assert trace_of(replace(event, fields={**event.fields, "leader": "three"})) is None


@pytest.mark.parametrize(
    ("name", "fields", "flag", "value"),
    [
        ("Died", {"how": "exit 0 by command"}, "is_commanded", True),
        ("Died", {"how": "SIGKILL"}, "is_commanded", False),
        ("FaultSet", {"effect": "delays each write and sync by 9 ms"}, "is_slow_disk", True),
        ("FaultSet", {"effect": "has no free space, for files of delays"}, "is_slow_disk", False),
    ],
)
def test_the_text_of_an_event_counts_only_if_its_release_did_not_write_the_field(
    name: str, fields: dict[str, str], flag: str, value: bool
) -> None:
    others: Fields = {"fault": 1, "kind": "disk", "target": "2", "reason": ""}
    earlier = replace(stored(ELECTED), event=name, fields={**others, **fields})
    assert getattr(trace_of(earlier), flag) is value
    newer = replace(earlier, fields={**earlier.fields, flag: not value})
    assert getattr(trace_of(newer), flag) is not value


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        ("a-b-12 is damaged, so only its valid part is kept: bad CRC", t.WarningKind.LOG_DAMAGED),
        ("a-b-12: lost the committed records from offset 6", t.WarningKind.COMMITTED_TRUNCATED),
    ],
)
def test_a_warning_of_an_earlier_release_gets_its_partition_from_its_text(text, kind) -> None:
    earlier = replace(stored(t.Warned(text)), fields={"text": text, "kind": kind})
    assert trace_of(earlier) == t.Warned(text, kind, of_topic="a-b", of_partition=12)
    newer = t.Warned(text, kind, of_topic="orders", of_partition=0)
    assert trace_of(stored(newer)) == newer
