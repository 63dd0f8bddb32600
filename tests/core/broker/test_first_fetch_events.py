"""The first Fetch request of a connection is reported."""

from __future__ import annotations

import pytest

from kcluster.core.broker.first_fetch_events import SAME_MS
from kcluster.core.event_rate_limit import SHOWN
from kcluster.core.traces import ReadingBegun
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import request_frame
from kcluster.wire.messages.fetch import FetchPartition
from tests.support.core.broker.harness import BrokerHarness, fetch, produce


def reading(version: int = 12, connections: int = 1, pause_ms: int = 0) -> BrokerHarness:
    """Connections that have each read twice. From version 13 on, requests have topic ids."""
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].send_request(produce(b"a", b"b", b"c"), 9, 1000)
    for connection in range(1, connections + 1):
        for offset in (1, 2):
            request = fetch(offset)
            if version >= 13:
                request.topics[0].topic = ""
            harness[1].send_request(request, version, connection)
        harness.wait(pause_ms)
    return harness


@pytest.mark.parametrize("version", [4, 12, 13])
def test_a_client_is_reported_once_with_the_offset_at_which_it_begins(version: int) -> None:
    begun = reading(version)[1].traced(ReadingBegun)
    assert begun == [ReadingBegun("test", "orders", 0, 1, 1)]


def test_a_client_that_reads_several_partitions_makes_one_event() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    request = fetch(0)
    request.topics[0].partitions.append(FetchPartition(partition=1, partition_max_bytes=100))
    harness[1].send_request(request, 12)
    assert harness[1].traced(ReadingBegun) == [ReadingBegun("test", "orders", -1, -1, 2)]


def test_several_connections_of_a_client_make_one_event() -> None:
    assert len(reading(connections=2)[1].traced(ReadingBegun)) == 1
    assert len(reading(connections=2, pause_ms=SAME_MS)[1].traced(ReadingBegun)) == 2


def test_of_many_clients_only_some_are_reported() -> None:
    harness = reading(connections=0)
    for number in range(SHOWN + 5):
        request = fetch(0)
        request.topics[0].partitions[0].partition = number
        harness[1].send_request(request, 12, 1 + number)
    assert len(harness[1].traced(ReadingBegun)) == SHOWN


def test_a_client_on_zeromq_is_reported_once_however_long_it_reads() -> None:
    harness = reading(connections=0)
    for source, offset in [(-10, 0), (-10, 1), (-11, 2), (-10, 1)]:
        frame = b"".join(request_frame(fetch(offset), 12, 7, "test"))[4:]
        harness[1].receive(source, bus.KafkaRequest(), frame)
        harness.wait(SAME_MS)
    assert [event.offset for event in harness[1].traced(ReadingBegun)] == [0, 2]
