"""`EventRecorder` turns traces, and what the supervisor does, into events."""

from __future__ import annotations

import json
from typing import get_args, get_type_hints

import msgspec
import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.observe import event_traces as e
from kcluster.observe.event_texts import describe_trace
from kcluster.observe.event_traces import trace_of
from kcluster.processes.supervisor.event_recorder import EventRecorder
from kcluster.wire.bus.events import TYPES, ClusterEvent


def make_recorder() -> tuple[EventRecorder, list[ClusterEvent]]:
    events: list[ClusterEvent] = []
    return EventRecorder(7, events.extend), events


def test_an_isr_change_gives_one_event_that_comes_from_the_controller() -> None:
    recorder, events = make_recorder()
    shrunk = t.IsrShrunk("orders", 0, [1, 2, 3], [1, 2], "died")
    recorder.add_traces(COORDINATOR, 4, 1000, 5_000_000, [shrunk])
    recorder.add_traces(1, 5, 1001, 6_000_000, [shrunk, t.SegmentRolled("orders", 0, 12)])
    assert [event.seq for event in events] == [7, 8]
    isr, segment = events
    assert (isr.type, isr.subject, isr.text) == (
        "isr",
        "orders-0",
        "{1,2,3} → {1,2}, process ended",
    )
    assert isr.fields == {"before": [1, 2, 3], "isr": [1, 2], "cause": "died"}
    assert (isr.process, isr.incarnation, isr.at_ms, isr.monotonic_ns) == (
        COORDINATOR,
        4,
        1000,
        5_000_000,
    )
    assert (segment.type, segment.process, segment.partition) == ("segment", 1, 0)


def test_a_refusal_is_one_event_although_several_brokers_report_it() -> None:
    recorder, events = make_recorder()
    for broker in (1, 2):
        refused = t.RequestRefused(
            f"app-{broker}", "Produce", "ERROR", "Produce, with ERROR", "why"
        )
        recorder.add_traces(broker, 5, 1000, 5_000_000, [refused])
    assert [event.text for event in events] == ["client app-1 was refused Produce, with ERROR: why"]


def test_the_text_of_an_event_has_no_control_characters_of_a_client() -> None:
    recorder, events = make_recorder()
    failed = t.SignInFailed("\x1b[31meve\n", "127.0.0.1", "PLAIN", "there is no such user")
    recorder.add_traces(1, 5, 1000, 5_000_000, [failed])
    assert events[0].text.startswith(r"\x1b[31meve\n from 127.0.0.1 could not authenticate")


@pytest.mark.parametrize(
    ("source", "text"),
    [
        ("isr", "leader 3 → 1, epoch 5"),
        ("elr", "leader 3 → 1, epoch 5, elected from the ELR"),
        ("preferred", "leader 3 → 1, epoch 5, the preferred leader"),
        (
            "lossy",
            "leader 3 → 1, epoch 5, elected by unclean recovery: records may be missing",
        ),
    ],
)
def test_an_election_names_both_leaders_and_how_the_new_one_was_chosen(
    source: str, text: str
) -> None:
    assert describe_trace(
        t.Elected(topic="orders", partition=0, before=3, leader=1, leader_epoch=5, source=source)
    ) == ("election", text)


def test_an_election_without_a_result_shows_no_leader() -> None:
    assert describe_trace(
        t.Elected(topic="orders", partition=0, before=3, leader=-1, leader_epoch=5, source="none")
    ) == (
        "election",
        "leader 3 → none, epoch 5",
    )


@pytest.mark.parametrize(
    ("trace", "text"),
    [
        (t.IsrRefused("t", 0, "X"), "the coordinator refused a change: X"),
        (t.IsrShrunk("t", 0, [1, 2], [1], "lossy"), "{1,2} → {1}, replica may have lost records"),
        (
            t.IsrShrunk("t", 0, [1, 2], [1], "did not come back"),
            "{1,2} → {1}, broker was not back in time",
        ),
        (
            t.ReassignmentCancelled(
                topic="t", partition=0, replicas=[1, 2], gone=[], leader=1, leader_epoch=0
            ),
            "cancelled: replicas 1,2",
        ),
        # Recovery also removes the valid segments that follow a damaged one.
        (t.LogRecovered("t", 0, 7, 90), "recovered, log end offset 7, 90 bytes removed"),
    ],
)
def test_a_text_says_only_what_its_trace_proves(trace: t.Trace, text: str) -> None:
    recorder, events = make_recorder()
    recorder.add_traces(COORDINATOR, 1, 0, 0, [trace])
    assert events[0].text == text


def test_no_two_kinds_of_events_have_the_same_name() -> None:
    assert len(e.CLASSES) == len([*t.leaf_classes(t.Trace), *t.leaf_classes(e.SupervisorTrace)])


def test_each_trace_has_an_event_type_and_a_text() -> None:
    examples = {bool: True, list[int]: [1], str: "x", int: 1}
    for kind in get_args(t.AnyTrace):
        types = get_type_hints(kind)
        described = describe_trace(
            kind(*(examples[types[name]] for name in kind.__struct_fields__))
        )
        assert described is not None, kind
        type, text = described
        assert type in TYPES
        assert text


def test_the_event_of_a_fenced_producer_names_all_possible_causes() -> None:
    """`kcluster transaction abort` fences as a new producer does: the broker sees no difference."""
    described = describe_trace(t.ProducerFenced("billing"))
    assert described == (
        "transaction",
        "billing aborted and its producer fenced by a new producer, an abort command, a restore or"
        " an unclean election",
    )


def test_traces_are_decoded_as_they_were_encoded() -> None:
    traces = [
        t.Warned("a"),
        t.Elected(topic="orders", partition=0, before=3, leader=1, leader_epoch=5, source="isr"),
    ]
    assert t.decode(t.encode(traces)) == traces


def test_a_warning_of_an_older_release_is_decoded_without_a_kind() -> None:
    assert t.decode(msgspec.msgpack.encode([{"type": "Warned", "text": "a"}])) == [t.Warned("a")]


def test_an_event_has_the_kind_of_its_warning() -> None:
    recorder, events = make_recorder()
    recorder.add_traces(2, 4, 1000, 1, [t.Warned("a", t.WarningKind.LOG_DAMAGED)])
    assert events[0].fields.items() >= {"text": "a", "kind": "log damaged"}.items()


def test_a_partition_of_consumer_offsets_is_not_shown_as_one_of_a_topic() -> None:
    recorder, events = make_recorder()
    recorder.add_traces(2, 4, 1000, 1, [t.GroupsLoaded(3, 1, 2), t.GroupsLoaded(4, 0, 0)])
    [event] = events
    assert (event.partition, event.topic, event.subject) == (-1, "", "broker 2")


def test_the_subject_of_a_signal_is_the_process_that_received_it() -> None:
    recorder, events = make_recorder()
    recorder.add_supervisor_event(
        e.Signalled("SIGKILL"),
        "SIGKILL sent",
        broker=COORDINATOR,
        incarnation=3,
        at_ms=1,
        monotonic_ns=2,
    )
    assert events[0].subject == "coordinator"
    assert events[0].process == -1


FAULT = '"fault":1,"kind":"link","target":"1-2","effect":"drops"'


@pytest.mark.parametrize(
    ("trace", "type", "fields"),
    [
        (e.Restored(), "process", "{}"),
        (e.RegistryDied("exit 1", ""), "process", '{"how":"exit 1","reason":""}'),
        (
            e.Died("", "", is_commanded=False),
            "process",
            '{"how":"","reason":"","is_commanded":false}',
        ),
        (e.Asked(), "chaos", "{}"),
        (e.Asked(is_repair=True), "chaos", '{"is_repair":true}'),
        (e.Signalled("SIGKILL"), "chaos", '{"signal":"SIGKILL"}'),
        (e.Paused(for_ms=0), "chaos", '{"for_ms":0}'),
        (
            e.FaultSet(1, "link", "1-2", "drops", is_slow_disk=False, processes=[1], peers=[2]),
            "chaos",
            f'{{{FAULT},"is_slow_disk":false,"processes":[1],"peers":[2]}}',
        ),
        (e.FaultHealed(1, "link", "1-2", "drops"), "chaos", f"{{{FAULT}}}"),
    ],
)
def test_the_supervisor_stores_the_fields_that_earlier_releases_stored(
    trace: e.SupervisorTrace, type: str, fields: str
) -> None:
    recorder, events = make_recorder()
    recorder.add_supervisor_event(trace, "", broker=1, incarnation=3, at_ms=1, monotonic_ns=2)
    assert events[0].type == type
    assert json.dumps(events[0].fields, separators=(",", ":")) == fields
    assert trace_of(events[0]) == trace
