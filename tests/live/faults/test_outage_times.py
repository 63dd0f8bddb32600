"""`load` and `kill-broker --check` measure an outage from its first moment to its last.

A producer and a consumer of confluent-kafka use the same partitions, and give the expected times.
`make test-advice` runs the cases side by side.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import signal
import subprocess
import time
from collections.abc import Iterator
from typing import Any

import pytest

from kcluster import Cluster
from tests.support.commands import COMMAND_S, program
from tests.support.live.witness import Witness
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.live,
    pytest.mark.long(target="advice"),
    pytest.mark.usefixtures("live_home"),
    pytest.mark.timeout(240),
]

PARTITIONS = 6
NEVER = None
WATCHED_S = 8
"""How long a test watches an outage that never ends."""

TOLERANCE_S = 2.5
"""Two clients retry at different times, and give up a paused broker at different times."""


class RunningLoad:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        self.begun_s = 0.0

    def read_until(self, end_s: float) -> Iterator[tuple[float, float]]:
        """Yield the time of each progress line, and its longest gap in seconds."""
        while True:
            figures = json.loads(self._process.stdout.readline())
            self.begun_s = self.begun_s or time.monotonic() - figures["seconds"]
            at_s = self.begun_s + figures["seconds"]
            yield at_s, figures["longest_partition_gap_ms"] / 1000
            if at_s >= end_s:
                return

    def finish(self) -> tuple[int, dict[str, Any]]:
        self._process.send_signal(signal.SIGINT)
        last_line = self._process.stdout.readlines()[-1]
        return self._process.wait(COMMAND_S), json.loads(last_line)


@contextlib.contextmanager
def started(cluster: Cluster, *words: str) -> Iterator[subprocess.Popen[str]]:
    command = [*program(), *words, "-c", cluster.name, "-o", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def assert_times_agree(report: dict[str, Any], witness: Witness) -> None:
    """Compare the times of a report with those of the witness between the same two moments."""
    begun_s = time.monotonic() - (time.time() - report["course"]["begun_ms"] / 1000)
    writers = report["writers_waited"]
    last_ms = max([1000 * report["load"]["seconds"], *(w["end_ms"] for w in writers["waits"])])
    end_s = begun_s + last_ms / 1000
    expected_s = witness.longest_write_s(begun_s, end_s)
    expected = pytest.approx(expected_s, abs=TOLERANCE_S)
    readers = report["readers_waited"]
    details = f"writers {writers}, readers {readers}, faults {report['course']['faults']}"
    assert writers["longest_ms"] / 1000 == expected, details
    assert report["longest_partition_gap_ms"] / 1000 == expected, details
    # It is chance whether a record is acknowledged and unread at the moment of the fault. Such a
    # record waits as long as the writes do.
    now_s = time.monotonic()
    most_s = max(witness.longest_read_s(begun_s, now_s), witness.longest_write_s(begun_s, now_s))
    assert readers["longest_ms"] / 1000 < most_s + TOLERANCE_S, details


@pytest.mark.parametrize(
    ("fault", "count", "outage_s"),
    list(itertools.product(["kill", "pause"], [1, 2, 3], [0, 5, 30, NEVER])),
)
def test_the_reported_times_are_those_of_another_client(
    fault: str, count: int, outage_s: int | None
) -> None:
    ids = [str(id) for id in range(1, count + 1)]
    if fault == "kill":
        words = ["kill-broker", *ids, "--check"]
        words += [] if outage_s is NEVER else ["--restart-after", f"{outage_s}s"]
    else:
        words = ["pause-broker", *ids]
        words += [] if outage_s is NEVER else ["--for", f"{outage_s * 1000 or 1}ms"]
    load_words = ["load", "--duration", "0", "--rate", "200", "--settle", "5s", "--progress"]
    with Cluster(3) as cluster, contextlib.ExitStack() as stack:
        cluster.topic("load", num_partitions=PARTITIONS, config={"min.insync.replicas": "2"})
        witness = stack.enter_context(Witness(cluster.bootstrap, "load", PARTITIONS))
        wait_until(lambda: witness.is_served_since(0), "the first records of the witness")
        load = RunningLoad(stack.enter_context(started(cluster, *load_words)))
        readings = list(load.read_until(time.monotonic() + 2))
        if fault == "kill":
            check = stack.enter_context(started(cluster, *words))
        else:
            subprocess.run([*program(), *words, "-c", cluster.name], check=True)
        watched_s = WATCHED_S if outage_s is NEVER else outage_s + 3
        readings += load.read_until(time.monotonic() + watched_s)

        if fault == "kill":
            report = json.loads(check.communicate(timeout=COMMAND_S)[0])["check"]
            assert (check.returncode, report["lost"]) == (10 if outage_s is NEVER else 0, 0)
            assert report["load"]["seconds"] > (outage_s or 0)
            assert_times_agree(report, witness)
        if outage_s is not NEVER:
            cluster.wait_for_isr()
        code, report = load.finish()
        assert (code, report["lost"]) == (10 if outage_s is NEVER else 0, 0), report["notes"]
        assert_times_agree(report, witness)
        for at_s, gap_s in readings:
            expected_s = witness.longest_write_s(load.begun_s, at_s)
            assert gap_s == pytest.approx(expected_s, abs=TOLERANCE_S), at_s - load.begun_s
        if count > 1:
            least_s = WATCHED_S if outage_s is NEVER else outage_s
            assert report["writers_waited"]["longest_ms"] / 1000 > least_s - TOLERANCE_S
