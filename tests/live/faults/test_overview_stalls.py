"""The Overview counts a time without writes as a confluent-kafka producer measures it, in each
reading before, during and after an outage.

`make test-advice` runs the cases side by side.
"""

from __future__ import annotations

import contextlib
import itertools
import re
import threading
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

import pytest
from confluent_kafka import KafkaError, Message, Producer

from tests.support.live.clusters import LiveCluster
from tests.support.live.terminals import Terminal, terminal
from tests.support.waiting import wait_until

__all__ = ["terminal"]

pytestmark = [pytest.mark.live, pytest.mark.long(target="advice"), pytest.mark.timeout(240)]

TOPIC = "orders"
PARTITIONS = range(6)
WRITES_PER_S = 10
"""The producer's rate in each partition."""

STALL_S = 2
"""The Overview shows a time without writes from this length (docs/guides/tui.md)."""
TOLERANCE_S = 1.5
"""The Overview rounds to seconds, and its figures may be 1 s old."""
RETRY_S = 1.5
"""A record that waited in the log is committed when the ISR recovers, which ends the stall. The
producer learns of that at its next retry, within `retry.backoff.max.ms` (1 s in librdkafka's
CONFIGURATION.md) and the time of a request."""
READING_S = 0.5
"""The pause between two readings, each of which costs a process."""
NEVER_S = 40
"""An outage that never ends is watched for this long."""
QUIET_S = 5
"""A false alarm would appear within this time."""

STALL = re.compile(
    r"(?:(\d+) partitions?|\S+-\d+) ha(?:s|ve) had no writes for (\d+) s(?: to (\d+) s)?"
)
"""The first group is missing where a single partition is named."""


class Witness:
    """A producer that writes steadily to each partition, and notes when it is acknowledged."""

    def __init__(self, bootstrap: str) -> None:
        self._producer = Producer(
            {"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0}
        )
        self._acknowledged_s: list[list[float]] = [[] for _ in PARTITIONS]
        self._stops = threading.Event()

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        thread = threading.Thread(target=self._write)
        thread.start()
        try:
            yield
        finally:
            self._stops.set()
            thread.join()
            self._producer.purge()
            self._producer.flush(0)

    def waits_s(self, at_s: float) -> list[float]:
        """Return for how long each partition had had no acknowledgement at this time."""
        return [
            at_s - max((then_s for then_s in times_s if then_s <= at_s), default=0)
            for times_s in self._acknowledged_s
        ]

    def longest_waits_s(self, begin_s: float, end_s: float) -> list[float]:
        """Return the longest wait that each partition had reached in this period. A wait that ends
        within the period is longer than the waits at its beginning and at its end."""
        longest_s = []
        for times_s, waited_s in zip(self._acknowledged_s, self.waits_s(begin_s), strict=True):
            within_s = [then_s for then_s in times_s if begin_s < then_s <= end_s]
            gaps = itertools.pairwise([begin_s - waited_s, *within_s, end_s])
            longest_s.append(max(next_s - last_s for last_s, next_s in gaps))
        return longest_s

    def is_served(self) -> bool:
        return max(self.waits_s(time.monotonic())) < READING_S

    def _write(self) -> None:
        due_s = time.monotonic()
        while not self._stops.is_set():
            for partition in PARTITIONS:
                self._producer.produce(TOPIC, b"x", partition=partition, on_delivery=self._note)
            due_s += 1 / WRITES_PER_S
            while (left_s := due_s - time.monotonic()) > 0:
                self._producer.poll(left_s)

    def _note(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self._acknowledged_s[message.partition()].append(time.monotonic())


class Reading(NamedTuple):
    before_s: float
    after_s: float
    text: str

    @property
    def stall(self) -> re.Match[str] | None:
        return STALL.search(self.text)


def read_until(top: Terminal, is_done: Callable[[], bool]) -> list[Reading]:
    readings = []

    def read() -> bool:
        before_s = time.monotonic()
        text = top.text
        readings.append(Reading(before_s, time.monotonic(), text))
        return is_done()

    wait_until(read, lambda: top.text, pause=lambda _: time.sleep(READING_S))
    return readings


def read_for(top: Terminal, seconds: float) -> list[Reading]:
    end_s = time.monotonic() + seconds
    return read_until(top, lambda: time.monotonic() >= end_s)


def contradict(reading: Reading, witness: Witness) -> str:
    """Return why a reading is wrong, or "" if it agrees with the producer."""
    earlier_s = witness.waits_s(reading.before_s - TOLERANCE_S)
    later_s = witness.waits_s(reading.after_s)
    after_retry_s = witness.waits_s(reading.after_s + RETRY_S)
    samples_s = zip(earlier_s, later_s, after_retry_s, strict=True)
    certain_s = [min(waits_s) for waits_s in samples_s if min(waits_s) >= STALL_S]
    peaks_s = witness.longest_waits_s(reading.before_s - TOLERANCE_S, reading.after_s)
    possible_s = [peak_s for peak_s in peaks_s if peak_s >= STALL_S - TOLERANCE_S]
    measured = f"the producer has waited for {[round(wait_s, 1) for wait_s in later_s]} s"
    stall = reading.stall
    if stall is None:
        return f"no stall is shown, but {measured}" if certain_s else ""
    shortest_s = int(stall[2])
    longest_s = int(stall[3] or shortest_s)
    agrees = (
        len(certain_s) <= int(stall[1] or 1) <= len(possible_s)
        and longest_s <= max(possible_s) + TOLERANCE_S
        and shortest_s <= min(certain_s, default=shortest_s) + 2 * TOLERANCE_S
        and longest_s >= max(certain_s, default=0) - STALL_S
        and any(abs(shortest_s - wait_s) <= TOLERANCE_S for wait_s in earlier_s + later_s + peaks_s)
    )
    return "" if agrees else f'it shows "{stall[0]}", but {measured}'


def shows_steady_rates(text: str) -> bool:
    rates = [int(rate) for rate in re.findall(rf"{TOPIC}-\d [^│]* (\d+) │", text)]
    return len(rates) == len(PARTITIONS) and all(abs(rate - WRITES_PER_S) <= 1 for rate in rates)


@pytest.mark.parametrize("seconds", [0, 5, 30, None], ids=["0s", "5s", "30s", "never"])
@pytest.mark.parametrize("count", [1, 2, 3])
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_the_overview_shows_a_stall_for_as_long_as_a_producer_waits(
    own_cluster: Callable[..., LiveCluster],
    terminal: Callable[..., Terminal],
    fault: str,
    count: int,
    seconds: int | None,
) -> None:
    cluster = own_cluster("stalls")
    cluster.topic(TOPIC, num_partitions=len(PARTITIONS), configs={"min.insync.replicas": "2"})
    begin, end = (
        (cluster.kill, cluster.start) if fault == "kill" else (cluster.pause, cluster.resume)
    )
    victims = range(1, count + 1)
    top = terminal("top", "-c", cluster.name, size=(140, 40))
    witness = Witness(cluster.bootstrap)

    with witness.writing():
        read_until(top, lambda: witness.is_served() and shows_steady_rates(top.text))
        readings = read_for(top, QUIET_S)
        begin(*victims)
        if seconds != 0:
            readings += read_for(top, seconds or NEVER_S)
            if count > 1 or fault == "pause":
                assert any(reading.stall for reading in readings), readings[-1].text
        if seconds is not None:
            end(*victims)
            readings += read_until(top, lambda: witness.is_served() and cluster.status().is_healthy)
            readings += read_for(top, QUIET_S)

    wrong = [(reading, why) for reading in readings if (why := contradict(reading, witness))]
    assert not wrong, "\n".join([*(why for _, why in wrong), wrong[0][0].text])
    shown = [reading.stall[0] for reading in readings if reading.stall]
    print(f"{len(readings)} readings, {len(shown)} with a stall; the last: {shown[-1:]}")
    if seconds is None:
        return

    # The producer has now stopped, after the first outage and before a second one.
    readings = read_for(top, QUIET_S)
    begin(*victims)
    readings += read_for(top, QUIET_S)
    assert not [reading.stall[0] for reading in readings if reading.stall]
