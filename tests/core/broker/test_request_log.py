"""While somebody reads the request log, a broker records requests, within its bounds."""

from __future__ import annotations

import struct
from random import Random

import pytest

from kcluster.core.broker import request_log
from kcluster.core.broker.fast_path import repeated_produce
from kcluster.core.broker.request_log import LEASE_MS, LINES_MAX, WAITING_MS
from kcluster.core.turn import Request
from kcluster.wire.apis import APIS
from kcluster.wire.bus.monitoring import (
    DescribeReplicas,
    FollowerState,
    ReadRequestLog,
    Replicas,
    RequestLines,
)
from kcluster.wire.codec.fields import fields_of, valid_versions
from kcluster.wire.messages.heartbeat import HeartbeatRequest
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from tests.support.core.broker.harness import BrokerHarness, Member, fetch, produce
from tests.support.wire.samples import sample

READER = -10


class Reader:
    def __init__(self, broker: Member) -> None:
        self.broker = broker
        self.last = RequestLines(0, -1, 0, 0, [])
        assert self.read() == []

    def read(self) -> list[tuple]:
        self.broker.receive(READER, ReadRequestLog(1, self.last.since_ms, self.last.line_count))
        [self.last] = self.broker.take_messages(RequestLines)
        return [(line.api, line.names, line.errors, line.outcome) for line in self.last.lines]


@pytest.fixture
def harness() -> BrokerHarness:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    harness.deliver()
    return harness


ORDERS = {"topic": ["orders"]}


def test_a_request_gets_a_line_with_its_errors_when_its_response_is_sent(
    harness: BrokerHarness,
) -> None:
    leader = Reader(harness[1])
    follower = Reader(harness[2])
    harness[1].send_request(produce(b"a"), 9)
    harness[2].send_request(produce(b"a"), 9)
    assert leader.read() == []
    harness.wait(40, deliver=False)
    harness.deliver()
    assert leader.read() == [("Produce", ORDERS, [], "")]
    [line] = leader.last.lines
    assert (line.client_id, line.version, line.duration_ms) == ("test", 9, 40)
    assert follower.read() == [("Produce", ORDERS, ["NOT_LEADER_OR_FOLLOWER"], "")]
    assert leader.read() == []


def test_topics_with_errors_come_first(harness: BrokerHarness) -> None:
    reader = Reader(harness[1])
    topics = [MetadataRequestTopic(name=name) for name in ("orders", "missing")]
    harness[1].send_request(MetadataRequest(topics=topics, allow_auto_topic_creation=False), 9)
    harness.wait(1_000)
    [(_, names, errors, _)] = reader.read()
    assert (names, errors) == ({"topic": ["missing", "orders"]}, ["UNKNOWN_TOPIC_OR_PARTITION"])


def test_a_waiting_request_and_a_closed_connection_get_lines(harness: BrokerHarness) -> None:
    reader = Reader(harness[1])
    harness[1].send_request(produce(b"a"), 9)
    harness.wait(WAITING_MS, deliver=False)
    assert reader.read() == [("Produce", ORDERS, [], "waiting")]
    assert reader.read() == []
    harness[1].disconnect()
    assert reader.read() == [("Produce", ORDERS, [], "closed")]
    header = struct.pack(">hhih", 0, 2, 7, -1)  # Produce v2, which Kafka 4 has removed
    harness[1].run(Request(2, memoryview(bytearray(header))))
    assert reader.read() == [("Produce", {}, ["UNSUPPORTED_VERSION"], "closed")]


def test_only_a_fetch_with_records_or_an_error_gets_a_line(harness: BrokerHarness) -> None:
    reader = Reader(harness[1])
    harness[1].send_request(fetch(0, max_wait_ms=WAITING_MS + 1_000), 15)
    harness.wait(WAITING_MS)
    assert reader.read() == []
    harness.wait(1_000)
    assert len(harness[1].answers()) == 1
    harness[1].send_request(fetch(0), 15, connection=3)
    harness[1].disconnect(3)
    assert reader.read() == []
    harness[1].send_request(produce(b"a"), 9, connection=2)
    harness.deliver()
    harness[1].send_request(fetch(0), 15)
    harness[1].send_request(fetch(7), 15)
    assert reader.read()[1:] == [
        ("Fetch", ORDERS, [], ""),
        ("Fetch", ORDERS, ["OFFSET_OUT_OF_RANGE"], ""),
    ]


def test_the_fast_path_is_off_until_nobody_reads(harness: BrokerHarness, monkeypatch) -> None:
    served = []
    try_serve = repeated_produce.try_serve
    monkeypatch.setattr(
        repeated_produce, "try_serve", lambda *given: served.append(1) or try_serve(*given)
    )

    def takes_fast_path() -> bool:
        served.clear()
        harness[1].send_request(produce(b"a"), 9)
        harness.deliver()
        return bool(served)

    assert [takes_fast_path(), takes_fast_path()] == [False, True]
    reader = Reader(harness[1])
    assert not takes_fast_path()
    assert len(reader.read()) == 1
    harness.wait(LEASE_MS + 1)
    assert takes_fast_path()
    assert harness[1].core.context.connections.request_log is None


def test_a_slow_reader_misses_lines_and_can_count_them(harness: BrokerHarness) -> None:
    reader = Reader(harness[1])
    for _ in range(LINES_MAX + 5):
        harness[1].send_request(HeartbeatRequest(group_id="g" * 1000), 4)
    lines = reader.read()
    assert (len(lines), reader.last.line_count) == (LINES_MAX, LINES_MAX + 5)
    assert lines[0][1] == {"group": ["g" * 250]}


def paths(kind: type, parent: str = "") -> set[str]:
    """Each field of a message, as `parent.field`."""
    found = set()
    for field in fields_of(kind):
        if isinstance(field.type, type):
            found |= paths(field.type, field.name)
        else:
            found.add(f"{parent or kind.__name__}.{field.name}")
    return found


@pytest.mark.parametrize("api", APIS.values(), ids=lambda api: api.name)
def test_a_line_has_the_topics_and_groups_of_any_request_and_no_other_field(
    harness: BrokerHarness, api
) -> None:
    log = request_log.RequestLog(harness[1].core.state, 0)
    for seed in range(5):
        log._names_in(
            sample(api.request_class, valid_versions(api.request_class).high, Random(seed))
        )
    for path in paths(api.request_class):
        field = path.rpartition(".")[2]
        label = request_log.LABELS.get(path) or request_log.LABELS.get(field)
        if any(word in path for word in ("config", "password", "auth", "records", "value", "salt")):
            assert label is None, path
        if field in ("topic", "group_id") or path == "topics.name":
            assert label == field.removesuffix("_id").replace("name", "topic"), path


def test_the_leader_says_what_it_has_sent_to_a_follower_and_heard_from_it(
    harness: BrokerHarness,
) -> None:
    harness[1].send_request(produce(b"a"), 9)
    harness.deliver()
    harness[1].send_request(produce(b"b", b"c"), 9)
    harness.wait(70, deliver=False)
    for broker, expected in {1: [FollowerState(2, 3, 1, 70)], 2: []}.items():
        harness[broker].receive(READER, DescribeReplicas(1, ("orders", 0)))
        [response] = harness[broker].take_messages(Replicas)
        assert response.followers == expected
