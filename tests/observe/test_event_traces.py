"""`trace_of` gives back the struct from which an event was made."""

from __future__ import annotations

from msgspec.structs import replace

from kcluster.core import traces as t
from kcluster.observe.event_traces import trace_of
from kcluster.wire.events import ClusterEvent, from_line, to_line
from tests.client.made_up_journal import MadeUpJournal

ELECTED = t.Elected("orders", 2, 1, 3, 5, "isr", "died")


def stored(trace: t.Trace) -> ClusterEvent:
    journal = MadeUpJournal()
    journal.coordinator(0, trace)
    return from_line(to_line(journal.events[0], 1))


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
