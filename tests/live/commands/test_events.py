"""`kcluster events` against real processes: a failure as it happens, and afterwards."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from tests.support import commands
from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

JsonObject = dict[str, Any]


@contextmanager
def following(*words: str) -> Iterator[Iterator[JsonObject]]:
    """Events from now on, as `kcluster events -f` prints them."""
    command = [*commands.program(), "events", "-c", "live", "-f", "-n", "1"]
    process = subprocess.Popen(
        [*command, "-o", "jsonl", *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    assert process.stdout is not None
    try:
        yield (json.loads(line) for line in process.stdout)
    finally:
        process.kill()
        process.communicate()


def first_events(events: Iterator[JsonObject], **wanted: JsonObject) -> list[JsonObject]:
    """Return the first event of each kind that has these fields. They may arrive in any order,
    because each process sends its own."""
    found: dict[str, JsonObject] = {}
    for event in events:
        fields = wanted.get(event["event"])
        if fields and fields.items() <= {**event, **event.get("fields", {})}.items():
            found.setdefault(event["event"], event)
        if len(found) == len(wanted):
            return [found[name] for name in wanted]
    raise AssertionError(f"the stream ended without {wanted.keys() - found.keys()}")


def test_a_kill_is_told_from_the_signal_to_the_return(cluster: LiveCluster, topic: str) -> None:
    victim = cluster.leader(topic)
    with following() as events:
        next(events)
        cluster.kill(victim)
        kill_events = first_events(
            events,
            Signalled={"broker": victim},
            Died={"broker": victim},
            # At once, not when its session has expired.
            BrokerFenced={"broker": victim, "cause": "died"},
            Elected={"topic": topic, "before": victim},
            BecameLeader={"topic": topic, "leader_epoch": 1},
        )
        cluster.start(victim)
        kill_events += first_events(
            events, BrokerRegistered={"broker": victim}, IsrExpanded={"topic": topic}
        )
    times = [event["monotonic_ns"] for event in kill_events]
    assert times == sorted(times)
    for process in {event["process"] for event in kill_events}:
        numbers = [event["seq"] for event in kill_events if event["process"] == process]
        assert numbers == sorted(numbers)
    assert kill_events[0]["text"] == "SIGKILL sent"
    leader = kill_events[4]["process"]
    assert kill_events[3]["fields"]["leader"] == leader != victim
    # Whoever asks later is told the same.
    kept = ok("events", f"{topic}-0", "-c", "live", "--type", "election,isr", "-n", "100")
    assert f"leader {victim} → {leader}, epoch" in kept
    # Once it is back, it may be elected again, as the preferred leader.
    changes = [line for line in kept.splitlines() if "ELECTION" not in line]
    assert "{1,2,3}" in changes[-1]
    assert all(f"{topic}-0" in line for line in kept.splitlines())


def test_events_of_one_broker_are_those_about_it_and_those_in_it(cluster: LiveCluster) -> None:
    cluster.topic(num_partitions=3)
    lines = ok("events", "-c", "live", "--broker", "2", "-o", "jsonl", "-n", "10000").splitlines()
    events = [json.loads(line) for line in lines]
    assert {2} == {event.get("broker", event["process"]) for event in events}
    assert {"Started", "BrokerRegistered", "BecameLeader"} <= {event["event"] for event in events}


@pytest.mark.parametrize(
    ("words", "exit_code", "what"),
    [
        (["--type", "ist"], 2, "there is no event type 'ist'"),
        (["-c", "nobody"], 3, "there is no cluster nobody"),
    ],
)
def test_what_cannot_be_told_is_refused(
    cluster: LiveCluster, words: list[str], exit_code: int, what: str
) -> None:
    result = kcluster("events", *([] if "-c" in words else ["-c", "live"]), *words)
    assert result.returncode == exit_code
    assert what in result.stderr
