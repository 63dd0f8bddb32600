"""Produce requests that repeat an earlier one get the same answers as through the general way."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from kcluster.core.broker.apis.produce import handle
from kcluster.core.broker.fast_path import repeated_produce
from kcluster.core.turn import Request
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import request_frame
from kcluster.wire.messages.produce import ProduceRequest
from kcluster.wire.records.batches import TRANSACTIONAL
from tests.support.core.broker.fast_path import accounting_of, check_agreement, count_calls
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness, batch, produce, produced
from tests.support.core.broker.replicating import replicated
from tests.support.seeds import quick_first


def frame_of(request: ProduceRequest, version: int, correlation: int, client: str) -> bytearray:
    if version >= 13:
        request.topic_data[0].name = ""
        request.topic_data[0].topic_id = TOPIC_ID
    parts = request_frame(request, version, correlation, client)
    return bytearray(b"".join(bytes(part) for part in parts))[4:]


def frames(random: Random) -> list[tuple[int, bytes]]:
    """(connection, frame) of requests of a few clients: mostly alike, some of them damaged."""
    clients = [
        (connection, random.choice([5, 7, 8, 9, 10, 12, 13]), f"client-{random.randrange(20)}")
        for connection in range(1, 4)
    ]
    sequences = dict.fromkeys(range(1, 4), 0)
    sent_frames = []
    for correlation in range(60):
        connection, version, client = random.choice(clients)
        values = [random.randbytes(random.choice([0, 5, 60, 300])) for _ in range(3)]
        options: dict[str, Any] = {}
        if connection == 1:
            step_back = 3 if random.random() < 0.2 else 0
            options = {
                "producer_id": 7,
                "producer_epoch": 0,
                "base_sequence": max(sequences[1] - step_back, 0),
            }
            sequences[1] = options["base_sequence"] + 3
        data = bytearray(batch(*values, **options))
        if random.random() < 0.1:
            data[random.randrange(len(data))] ^= 1 << random.randrange(8)
        request = produce(
            data=bytes(data),
            acks=random.choice([-1, -1, -1, -1, -1, 1]),
            timeout_ms=random.choice([50, 50, 50, 40]),
        )
        frame = frame_of(request, version, correlation, client)
        if random.random() < 0.05:
            frame[random.randrange(4, len(frame))] ^= 1 << random.randrange(8)
        if random.random() < 0.05:
            frame += random.randbytes(3)
        sent_frames.append((connection, bytes(frame)))
    return sent_frames


def outcome(seed: int) -> tuple[Any, ...]:
    """What a cluster of three brokers makes of the requests: answers, closed connections, log,
    counters."""
    random = Random(seed)
    harness = BrokerHarness(3)
    harness.create([1, 2, 3])
    harness.deliver()
    leader = harness[1]
    requests = frames(random)
    while requests:
        count = random.randint(1, 5)
        leader.run(
            *(
                Request(connection, memoryview(bytearray(frame)))
                for connection, frame in requests[:count]
            )
        )
        del requests[:count]
        draw = random.random()
        if draw < 0.8:
            harness.deliver()
        elif draw < 0.9:
            harness.wait(random.choice([10, 60]), deliver=False)
        else:
            leader.disconnect(random.randint(1, 3))
    harness.change(isr=[1])
    leader.run(Request(9, memoryview(frame_of(produce(b"too few"), 9, 1, "last"))))
    harness.wait(100)
    responses = [(reply.connection, reply.parts, reply.mute_ms) for reply in leader.replies]
    return responses, leader.closed, leader.records(), harness[2].records(), accounting_of(leader)


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first(range(40), 12))
def test_the_short_way_and_the_general_one_agree(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    check_agreement(repeated_produce, lambda: outcome(seed), 4, monkeypatch)


@pytest.mark.parametrize("seed", range(40, 44))
def test_a_few_seeds_agree_in_the_quick_suite(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    check_agreement(repeated_produce, lambda: outcome(seed), 4, monkeypatch)


@pytest.mark.parametrize("kind", ["acks=all", "acks=1", "acks=0", "transaction", "damaged", "bus"])
def test_every_request_passes_the_handler_once(kind: str) -> None:
    harness = BrokerHarness(transaction_partition_verification_enable="false")
    harness.create([1])
    leader = harness[1]

    def send_requests() -> None:
        for number in range(101):
            request = produce(b"value", acks={"acks=1": 1, "acks=0": 0}.get(kind, -1))
            if kind == "transaction":
                data = batch(
                    b"value",
                    attributes=TRANSACTIONAL,
                    producer_id=7,
                    producer_epoch=0,
                    base_sequence=number,
                )
                request = produce(data=data)
                request.transactional_id = "t"
            elif kind == "damaged" and number:
                request = produce(data=batch(b"value").replace(b"value", b"other"))
            frame = frame_of(request, 9, number, "client")
            if kind == "bus":
                leader.receive(-10, bus.KafkaRequest(), bytes(frame))
            else:
                leader.run(Request(1, memoryview(frame)))

    assert count_calls(handle, send_requests) == 101
    assert leader.log.log_end_offset == (1 if kind == "damaged" else 101)


@pytest.mark.parametrize("repetitions", [0, 1], ids=["general path", "fast path"])
def test_a_waiting_request_does_not_keep_its_frame(repetitions: int) -> None:
    harness = replicated([1, 2])
    for _ in range(1 + repetitions):
        frame = frame_of(produce(b"value"), 9, 1, "client")
        harness[1].run(Request(1, memoryview(frame)))
    waiters = list(harness[1].core.context.deadlines.waiters())
    records = [waiter.request.topic_data[0].partition_data[0].records for waiter in waiters]  # type: ignore[attr-defined]
    assert records == [None] * (1 + repetitions)


def test_records_that_end_after_their_frame_close_the_connection() -> None:
    harness = BrokerHarness()
    harness.create([1])
    data = batch(b"value")
    frame = frame_of(produce(data=data), 7, 1, "client")
    leader = harness[1]
    leader.run(Request(1, memoryview(bytearray(frame))))
    size_at = len(frame) - len(data) - 4
    frame[size_at : size_at + 4] = (len(data) + 1).to_bytes(4, "big")
    leader.run(Request(1, memoryview(frame)))
    assert (leader.closed, leader.log.log_end_offset) == ([1], 1)


def test_a_new_leader_epoch_answers_waiting_requests_with_an_error() -> None:
    harness = BrokerHarness(3)
    harness.create([1, 2, 3])
    harness.deliver()
    for version in (9, 12):
        harness[1].send_request(produce(b"first"), version, correlation=version)
    harness.deliver()
    harness[1].answers()
    for correlation, version in ((1, 9), (2, 12)):
        harness[1].send_request(produce(b"second"), version, correlation=correlation)
    assert not harness[1].replies
    harness.change(leader=2)
    for response, version in zip(harness[1].answers(), (9, 12), strict=True):
        [topic] = response.responses
        [part] = topic.partition_responses
        assert part.error_code == 6, "NOT_LEADER_OR_FOLLOWER"
        assert part.current_leader.leader_id == (2 if version >= 10 else -1)


@pytest.mark.parametrize("connection", [2, 3], ids=["fast path", "general path"])
def test_a_repeated_batch_is_acknowledged_only_when_the_original_is_committed(
    connection: int,
) -> None:
    """REP-5. A response on the original's connection would wait for the original's anyway."""
    harness = replicated([1, 2])
    harness[1].send_request(produce(b"first"), 9, connection=2)
    harness.deliver()
    harness[1].answers()
    request = produce(data=batch(b"value", producer_id=7, producer_epoch=0, base_sequence=0))
    harness[1].send_request(request, 9, connection=1)
    harness[1].send_request(request, 9, connection=connection)
    assert harness[1].answers() == []
    harness.deliver()
    assert [produced(response).base_offset for response in harness[1].answers()] == [1, 1]


def test_with_too_few_replicas_a_waiting_write_times_out_and_a_new_one_is_refused() -> None:
    """REP-12."""
    harness = replicated([1, 2], min_insync_replicas="2")
    harness[1].send_request(produce(b"committed", timeout_ms=100), 9)
    harness.deliver()
    harness[1].answers()
    harness[1].send_request(produce(b"waiting", timeout_ms=100), 9)
    harness.kill(2)
    harness.change(isr=[1])
    harness[1].send_request(produce(b"new", timeout_ms=100), 9)
    harness.wait(100)
    errors = [produced(response).error_code for response in harness[1].answers()]
    assert errors == [ErrorCode.REQUEST_TIMED_OUT, ErrorCode.NOT_ENOUGH_REPLICAS]


def test_a_request_that_cannot_be_served_the_short_way_is_remembered_once() -> None:
    """The first batch of another producer was refused, so all requests take the general way."""
    harness = BrokerHarness(3)
    harness.create([1, 2, 3])
    other = produce(data=batch(b"value", producer_id=5, producer_epoch=0, base_sequence=0))
    other.topic_data[0].partition_data[0].index = 4
    harness[1].send_request(other, 9, connection=2)
    for correlation in range(3):
        harness[1].send_request(produce(b"value"), 9, correlation=correlation)
        harness.deliver()
    assert len(harness[1].core.context.connections.by_number[1].produce_templates) == 1


def test_requests_with_long_names_are_not_remembered() -> None:
    harness = BrokerHarness(3)
    harness.create([1, 2, 3])
    for correlation, client in enumerate(("short", "long" * 1000)):
        frame = frame_of(produce(b"value"), 9, correlation, client)
        harness[1].run(Request(1, memoryview(frame)))
        harness.deliver()
    assert len(harness[1].core.context.connections.by_number[1].produce_templates) == 1
