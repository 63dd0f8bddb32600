"""A broker that runs but does not respond is found, and gets advice that works."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from kcluster.observe import build_status
from kcluster.observe.diagnosis import texts
from kcluster.observe.diagnosis.availability import describe_availability
from kcluster.observe.diagnosis.problems import diagnose, with_health
from kcluster.observe.silence import SilenceDetector
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.wire.bus.faults import ActiveFault
from tests.observe.test_diagnosis import advice, cluster, steps
from tests.support.observe.descriptions import described, image_of

SILENT = {"is_silent": True, "data_dir": "/data/broker-1"}
SLOW_DISK = ActiveFault(7, "disk", "1", "delays each write", since_ms=0, brokers=[1])
CHECK = "no command fixes all of this: check the disk of broker 1, and then run kcluster repair"


def silent(broker=None, *, fault_ended_ms=0, **changes) -> ClusterSnapshot:
    """A minute after the start, broker 1 does not respond. It leads t-0."""
    snapshot = cluster({1: SILENT | (broker or {})}, **changes)
    return with_health(replace(snapshot, at_ms=60_000, fault_ended_ms=fault_ended_ms))


@pytest.mark.parametrize(
    ("messages", "expected"),
    [
        ("mmmmmmmm", "--------"),
        ("m...m...m...", "------------"),
        ("m......mmm", "----SSSS--"),
        ("m....m....m....m", "----SSSSSSSSSSSS"),
    ],
    ids=["prompt", "busy", "hangs once", "slow disk"],
)
def test_a_silence_begins_after_four_probes_and_does_not_flicker(messages, expected) -> None:
    """Each character is a probe, with "m" if a message follows before the next probe."""
    detector = SilenceDetector()
    detector.on_probe()
    states = ""
    for message in messages:
        if message == "m":
            detector.on_message()
        detector.on_probe()
        states += "S" if detector.is_silent else "-"
    assert states == expected


@pytest.mark.parametrize(
    ("leader", "expected"),
    [
        (1, "writes and reads get no response: t-0, whose leader does not respond"),
        (2, "writes with acks=all wait: t-0, whose ISR has a broker that does not respond"),
    ],
)
def test_the_partitions_of_a_silent_broker_are_named(leader, expected) -> None:
    assert list(describe_availability(silent(leader=leader))) == [expected]


def test_a_silent_broker_outside_the_isr_holds_up_no_write() -> None:
    [line] = describe_availability(silent(leader=2, isr=[2, 3]))
    assert line.startswith("each partition has a leader")


@pytest.mark.parametrize("faults", [[], [SLOW_DISK]])
@pytest.mark.parametrize("is_fenced", [False, True])
def test_programs_get_the_texts_of_status(is_fenced, faults) -> None:
    snapshot = silent({"is_fenced": is_fenced}, faults=faults)
    [text] = snapshot.problems
    assert "runs but does not respond" in text
    assert ("may hang" in text) == (not faults)
    problem = diagnose(snapshot)[0]
    assert texts.describe_problem(problem).startswith(text)


@pytest.mark.parametrize(
    "snapshot", [silent(), silent({"is_fenced": True}), silent(failed_log=1)], ids=range(3)
)
def test_the_advice_is_to_check_the_disk_and_not_to_restart(snapshot) -> None:
    assert advice(snapshot) == CHECK
    [(id, text, hint)] = texts.describe_silent_brokers(snapshot)
    assert (id, hint) == (1, "check the disk of broker 1")
    assert text.endswith("does not respond: the disk of /data/broker-1 may hang; it leads t-0")


@pytest.mark.parametrize("brokers", [[1], None])
def test_a_fault_of_its_disk_is_named_and_healed(brokers) -> None:
    snapshot = silent(faults=[replace(SLOW_DISK, brokers=brokers)])
    assert advice(snapshot) == "next: kcluster heal 7"
    [(_, text, hint)] = texts.describe_silent_brokers(snapshot)
    assert text.endswith("waiting for the end of fault 7; it leads t-0")
    assert hint == "kcluster heal 7 -c dev"


@pytest.mark.parametrize("changes", [{"brokers": [2]}, {"brokers": []}, {"kind": "clients"}])
def test_another_fault_does_not_explain_the_silence(changes) -> None:
    assert advice(silent(faults=[replace(SLOW_DISK, **changes)])).endswith(CHECK)


def test_the_disk_is_not_blamed_right_after_a_fault_has_ended() -> None:
    assert advice(silent(fault_ended_ms=59_000)).endswith("needs no command")


@pytest.mark.parametrize(("until_ms", "end"), [(61_000, "needs no command"), (50_000, CHECK)])
def test_the_disk_is_blamed_only_after_the_last_delay_of_a_fault(until_ms, end) -> None:
    assert advice(silent({"delayed_until_ms": until_ms}, fault_ended_ms=40_000)).endswith(end)


def test_a_broker_that_another_program_has_suspended_is_restarted() -> None:
    snapshot = silent({"is_suspended": True, "is_fenced": True})
    assert steps(snapshot) == ["restart-broker 1"]
    assert "disk" not in advice(snapshot)


@pytest.mark.parametrize("state", ["stopped", "starting", "paused"])
def test_a_broker_that_goes_down_during_the_wait_is_not_silent(state, monkeypatch) -> None:
    after = described(1)
    after.processes[1] = replace(
        after.processes[1], state=replace(after.processes[1].state, state=state)
    )
    descriptions = iter([described(1), after])
    control = SimpleNamespace(describe=lambda **_: next(descriptions))
    monkeypatch.setattr(build_status, "request_metadata_image", lambda *_: image_of(1))
    snapshot = build_status.request_snapshot(control, SimpleNamespace(request_all=lambda *_: {}))
    assert snapshot.problems == [f"broker 1 is {state}"]
    assert "disk" not in advice(snapshot)
