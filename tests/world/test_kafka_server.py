"""The Kafka server and its connections, with real sockets."""

from __future__ import annotations

import os
import random
import struct
from typing import Any

import pytest

from kcluster.core.turn import Append, ConnectionClosed, ConnectionRefused, FileSpan, Request, Turn
from kcluster.world.process_table import rss_bytes
from kcluster.world.tcp import connection, kafka_server, receive_arenas
from tests.support.world.frames import METADATA, PRODUCE, echo, frame, large_frames

__all__ = ["large_frames"]


def test_a_frame_becomes_a_request_without_its_length(harness: Any) -> None:
    harness.serve()
    client = harness.connect()
    client.send(frame(b"hello"))
    harness.run_until(lambda: bool(harness.core.frames()))
    assert harness.core.frames() == [b"\x00\x03hello"]


def test_frames_that_are_split_at_any_byte_arrive_complete(harness: Any) -> None:
    server = harness.serve()
    harness.core.on_event = echo
    data = frame(b"one") + frame(b"") + frame(b"three")
    for cut in range(1, len(data)):
        client = harness.connect()
        client.send(data[:cut])
        # The first part must have been read before the second is sent.
        whole = sum(cut >= end for end in (9, 15, 26))
        seen = len(harness.core.frames())
        harness.run_until(
            lambda cut=cut, whole=whole, seen=seen: (
                len(harness.core.frames()) >= seen + whole
                and (cut in (9, 15) or bool(server.incomplete))
            )
        )
        client.send(data[cut:])
        assert harness.read(client, len(data)) == data
        client.close()
    assert server.queued_bytes == 0


def test_a_frame_that_is_sent_byte_by_byte_arrives_complete(harness: Any) -> None:
    harness.serve()
    harness.core.on_event = echo
    client = harness.connect()
    data = frame(b"one") + frame(b"two")
    for byte in data:
        client.send(bytes([byte]))
        for _ in range(3):
            harness.loop.call_soon(harness.loop.stop)
            harness.loop.run_forever()
    assert harness.read(client, len(data)) == data


def test_pipelined_requests_get_responses_in_order_a_few_at_a_time(harness: Any) -> None:
    server = harness.serve()
    harness.core.on_event = echo
    client = harness.connect()
    data = b"".join(frame(b"%d" % n) for n in range(1000))
    client.send(data)
    assert harness.read(client, len(data)) == data
    assert max(harness.core.turns) <= 8
    assert server.queued_bytes == 0


def test_the_number_of_open_requests_is_limited_until_a_reply_is_sent(harness: Any) -> None:
    harness.serve()
    client = harness.connect()
    client.send(frame(b"x") * 20)
    harness.run_until(lambda: len(harness.core.frames()) >= 8)
    for _ in range(10):
        harness.loop.call_soon(harness.loop.stop)
        harness.loop.run_forever()
    assert len(harness.core.frames()) == 8

    def respond_to_all(turn: Turn) -> None:
        # A reply without parts: a request without a reply (acks=0) is no longer open either.
        for _ in range(harness.core.turns[-1]):
            turn.reply(1, [])

    harness.core.on_settle = respond_to_all
    turn = Turn()
    for _ in range(8):
        turn.reply(1, [])
    harness.world.reply(turn.replies, [])
    harness.run_until(lambda: len(harness.core.frames()) == 20)


def muting(harness: Any, seconds: float) -> None:
    """Answers every request, and mutes the connection with the first reply."""

    def answer(event: Any, turn: Turn) -> None:
        if isinstance(event, Request):
            is_first = len(harness.core.frames()) == 1
            turn.reply(event.connection, [b"ok"], int(seconds * 1000) if is_first else 0)

    harness.core.on_event = answer


def test_a_muted_connection_gets_its_reply_at_once_and_is_read_again_later(harness: Any) -> None:
    harness.serve()
    muting(harness, 0.1)
    client = harness.connect()
    sent_at = harness.loop.time()
    client.send(frame(b"one"))
    assert harness.read(client, 2) == b"ok"
    client.send(frame(b"two"))
    harness.run_until(lambda: len(harness.core.frames()) == 2)
    assert harness.loop.time() - sent_at > 0.09
    assert harness.read(client, 2) == b"ok"


def test_requests_received_before_a_mute_wait_and_are_then_handled_one_by_one(harness: Any) -> None:
    server = harness.serve()
    muting(harness, 0.1)
    client = harness.connect()
    client.send(b"".join(frame(b"%d" % n) for n in range(20)) + frame(b"half")[:-2])
    muted_at = harness.loop.time()
    harness.run_until(lambda: len(harness.core.frames()) > 8)
    assert harness.loop.time() - muted_at > 0.09
    harness.run_until(lambda: len(harness.core.frames()) == 20)
    assert harness.core.turns[0] == 8
    assert set(harness.core.turns[1:]) <= {0, 1}
    assert harness.read(client, 40) == b"ok" * 20
    client.send(frame(b"half")[-2:])
    assert harness.read(client, 2) == b"ok"
    assert server.queued_bytes == 0


def test_other_connections_do_not_wait_for_a_muted_one(harness: Any) -> None:
    server = harness.serve()
    muting(harness, 60)
    muted = harness.connect()
    other = harness.connect()
    muted.send(frame(b"one") + frame(b"half")[:-2])
    assert harness.read(muted, 2) == b"ok"
    assert not server.incomplete, "the memory for frames that end is for those who are read"
    other.send(frame(b"two"))
    assert harness.read(other, 2) == b"ok"
    muted.close()


@pytest.mark.extended
def test_large_frames_of_many_clients_arrive_complete(harness: Any) -> None:
    server = harness.serve()
    bodies = {}

    def check(event: Any, turn: Turn) -> None:
        if isinstance(event, Request):
            assert bytes(event.frame[2:]) == bodies[event.frame[2]]
            turn.reply(event.connection, [event.frame[2:3].tobytes()])

    harness.core.on_event = check
    clients = []
    for n in range(5):
        bodies[n] = bytes([n]) * (3_000_000 + n)
        clients.append(harness.connect())
    for _ in range(3):
        rests = [memoryview(frame(bodies[n], PRODUCE)) for n in range(5)]

        def push(rests: list[memoryview] = rests) -> bool:
            for n, client in enumerate(clients):
                try:
                    while rests[n]:
                        rests[n] = rests[n][client.send(rests[n][:100_001]) :]
                except BlockingIOError:
                    pass
            return not any(rests)

        harness.run_until(push)
        for n, client in enumerate(clients):
            assert harness.read(client, 1) == bytes([n])
    assert server.queued_bytes == 0
    assert not server.incomplete


@pytest.mark.parametrize(
    "hostile",
    [
        struct.pack(">i", 0),
        struct.pack(">i", -1),
        struct.pack(">i", -(2**31)),
        struct.pack(">i", 2**31 - 1),
        struct.pack(">i", 104_857_601),
        struct.pack(">ih", 8_388_609, METADATA),
        struct.pack(">ih", 8_388_609, 1),
        b"GET / HTTP/1.1\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
    ],
)
def test_hostile_lengths_close_the_connection(harness: Any, hostile: bytes) -> None:
    server = harness.serve()
    client = harness.connect()
    client.send(hostile)
    assert harness.is_closed(client)
    harness.run_until(lambda: bool(harness.core.of(ConnectionClosed)))
    assert harness.core.of(ConnectionClosed)[0].cause
    assert not server.connections
    assert server.queued_bytes == 0


def test_frames_before_a_hostile_length_are_still_posted(harness: Any) -> None:
    harness.serve()
    client = harness.connect()
    client.send(frame(b"fine") + struct.pack(">i", -5))
    assert harness.is_closed(client)
    harness.run_until(lambda: bool(harness.core.of(ConnectionClosed)))
    assert harness.core.frames() == [b"\x00\x03fine"]
    assert [type(event) for event in harness.core.events] == [Request, ConnectionClosed]


@pytest.mark.usefixtures("large_frames")
def test_memory_grows_with_the_received_bytes_not_with_the_announced_length(harness: Any) -> None:
    server = harness.serve()
    before = rss_bytes(os.getpid())
    for _ in range(20):
        harness.connect().send(struct.pack(">ih", 100_000_000, PRODUCE) + bytes(1000))
    harness.run_until(lambda: len(server.incomplete) == 20)
    assert rss_bytes(os.getpid()) - before < 20_000_000


@pytest.mark.extended
@pytest.mark.usefixtures("large_frames")
def test_a_large_frame_and_the_next_one_arrive_complete(harness: Any) -> None:
    server = harness.serve()
    harness.core.on_event = echo
    client = harness.connect()
    data = frame(random.Random(1).randbytes(9_000_001), PRODUCE) + frame(b"next")
    harness.write(client, data)
    assert harness.read(client, len(data)) == data
    assert server.queued_bytes == 0


def test_above_the_memory_limit_only_the_oldest_incomplete_frame_is_read(harness: Any) -> None:
    server = harness.serve(queued_bytes_max=100_000)
    harness.core.on_event = echo
    first = harness.connect()
    second = harness.connect()
    third = harness.connect()
    big = frame(bytes(90_000), PRODUCE)
    first.send(big[:60_000])
    harness.run_until(lambda: server.queued_bytes == 60_000)
    second.send(big[:50_000])
    harness.run_until(lambda: server.queued_bytes >= 100_000)
    third.send(frame(b"wait"))
    harness.run_until(lambda: bool(server._paused))
    assert harness.core.frames() == []
    first.send(big[60_000:])
    assert harness.read(first, len(big)) == big
    second.send(big[50_000:])
    assert harness.read(second, len(big)) == big
    assert harness.read(third, 10) == frame(b"wait")
    assert server.queued_bytes == 0


def test_a_reply_of_buffers_and_files_is_sent_in_order(harness: Any) -> None:
    harness.serve()
    content = bytes(range(256)) * 40_000
    harness.world.perform(Append("t-0/0.log", 0, harness.core, [content], len(content)))  # type: ignore[arg-type]

    def fetch(event: Any, turn: Turn) -> None:
        if isinstance(event, Request):
            turn.reply(
                event.connection,
                [
                    b"head",
                    FileSpan("t-0/0.log", 100, 5_000_000),
                    b"",
                    b"mid",
                    b"dle",
                    FileSpan("t-0/0.log", 0, 10),
                    b"tail",
                ],
            )

    harness.core.on_event = fetch
    client = harness.connect()
    client.send(frame(b"fetch") * 3)
    reply = b"head" + content[100:5_000_100] + b"middle" + content[:10] + b"tail"
    assert harness.read(client, 3 * len(reply)) == 3 * reply


@pytest.mark.extended
def test_a_file_that_is_deleted_or_renamed_while_it_is_sent_is_sent_completely(
    harness: Any,
) -> None:
    from kcluster.core.turn import Delete, Replace

    server = harness.serve()
    content = bytes(range(256)) * 200_000
    harness.world.perform(Append("f", 0, harness.core, [content], len(content)))  # type: ignore[arg-type]
    harness.core.on_event = lambda event, turn: (
        turn.reply(event.connection, [FileSpan("f", 0, len(content))])
        if isinstance(event, Request)
        else None
    )
    client = harness.connect()
    client.send(frame(b"fetch"))
    harness.run_until(lambda: any(connection._out for connection in server.connections.values()))
    harness.world.perform(Delete("f"))
    harness.world.perform(Replace("f", b"another"))
    assert harness.read(client, len(content)) == content


@pytest.mark.parametrize(("size", "sent"), [(10, b""), (connection.READ_BYTES + 1, b"headshort")])
def test_a_file_shorter_than_its_span_closes_the_connection(
    harness: Any, size: int, sent: bytes
) -> None:
    harness.serve()
    harness.world.perform(Append("f", 0, harness.core, [b"short"], 5))  # type: ignore[arg-type]
    harness.core.on_event = lambda event, turn: (
        turn.reply(event.connection, [b"head", FileSpan("f", 0, size)])
        if isinstance(event, Request)
        else None
    )
    client = harness.connect()
    client.send(frame(b"fetch"))
    assert harness.read(client, 100) == sent
    harness.run_until(lambda: bool(harness.core.of(ConnectionClosed)))


def test_a_missing_file_closes_the_connection(harness: Any) -> None:
    harness.serve()
    harness.core.on_event = lambda event, turn: (
        turn.reply(event.connection, [b"head", FileSpan("none", 0, 10)])
        if isinstance(event, Request)
        else None
    )
    client = harness.connect()
    client.send(frame(b"fetch"))
    assert harness.is_closed(client)


def test_a_client_that_reads_too_slowly_for_its_replies_is_disconnected(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    harness.serve()
    monkeypatch.setattr(connection, "LIMITS", type(connection.LIMITS)(reply_queue_bytes=20 << 20))
    reply = bytes(8 << 20)
    harness.core.on_event = lambda event, turn: (
        turn.reply(event.connection, [reply]) if isinstance(event, Request) else None
    )
    client = harness.connect()
    client.send(frame(b"fetch") * 8)
    harness.run_until(lambda: bool(harness.core.of(ConnectionClosed)))


def test_no_requests_are_read_from_a_client_that_does_not_read_its_replies(harness: Any) -> None:
    server = harness.serve()
    reply = bytes(12 << 20)
    harness.core.on_event = lambda event, turn: (
        turn.reply(event.connection, [reply]) if isinstance(event, Request) else None
    )
    client = harness.connect()
    client.send(frame(b"fetch"))
    harness.run_until(lambda: any(connection._out for connection in server.connections.values()))
    client.send(frame(b"more") * 3)
    for _ in range(10):
        harness.loop.call_soon(harness.loop.stop)
        harness.loop.run_forever()
    assert len(harness.core.frames()) == 1
    harness.read(client, 4 * len(reply))
    assert len(harness.core.frames()) == 4


def test_a_close_waits_for_the_replies_before_it(harness: Any) -> None:
    harness.serve()
    reply = bytes(range(256)) * 50_000

    def last(event: Any, turn: Turn) -> None:
        if isinstance(event, Request):
            turn.reply(event.connection, [reply])
            turn.closes.append(event.connection)

    harness.core.on_event = last
    client = harness.connect()
    client.send(frame(b"last"))
    harness.run_until(lambda: bool(harness.core.frames()))
    client.send(frame(b"never"))
    assert harness.read(client, len(reply) + 1) == reply
    harness.run_until(lambda: bool(harness.core.of(ConnectionClosed)))
    assert len(harness.core.of(ConnectionClosed)) == 1


def test_a_disconnected_client_is_reported_once(harness: Any) -> None:
    server = harness.serve()
    client = harness.connect()
    client.send(frame(b"x"))
    harness.run_until(lambda: bool(harness.core.frames()))
    client.close()
    harness.run_until(lambda: bool(harness.core.of(ConnectionClosed)))
    assert not server.connections
    assert harness.core.of(ConnectionClosed)[0].cause == ""
    harness.world.reply([], [1])
    assert len(harness.core.of(ConnectionClosed)) == 1


def test_deadlines_close_silent_slow_and_idle_clients(harness: Any) -> None:
    server = harness.serve()
    silent, half, slow, idle, waiting = (harness.connect() for _ in range(5))
    harness.run_until(lambda: len(server.connections) == 5)
    half.send(b"\x00\x00")
    harness.run_until(lambda: bool(server.incomplete))
    now = harness.loop.time()
    waiting.send(frame(b"long poll"))
    harness.run_until(lambda: len(harness.core.frames()) == 1)
    harness.core.on_event = echo
    for client in (slow, idle):
        client.send(frame(b"x"))
        harness.read(client, len(frame(b"x")))
    slow.send(b"\x00\x00")
    harness.run_until(lambda: len(server.incomplete) == 2)
    by_id = sorted(server.connections.items())
    deadlines = [accepted.deadline - now for _, accepted in by_id]
    assert 590 < deadlines[0] <= 620, "connection pools open some ahead"
    assert 5 < deadlines[1] <= 11
    assert 29 < deadlines[2] <= 31
    assert 590 < deadlines[3] <= 620
    for id, accepted in by_id:
        accepted.close_if_client_idle(now)
        assert (id in server.connections) == (id == 5), "a request in flight is no idleness"
    for client in (silent, half, slow, idle):
        assert harness.is_closed(client)
    harness.run_until(lambda: len(harness.core.of(ConnectionClosed)) == 4)
    unused = "it was idle for longer than connections.max.idle.ms"
    late = "the rest of its request did not arrive in time"
    assert [event.cause for event in harness.core.of(ConnectionClosed)] == [
        unused,
        late,
        late,
        unused,
    ]


def test_a_connection_beyond_the_limit_is_closed_at_once_and_logged(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(kafka_server, "SWEEP_S", 0.01)
    lines: list[str] = []
    server = harness.serve(connections_max=lambda: 2, write_log=lines.append)
    harness.core.on_event = echo
    first = harness.connect()
    second = harness.connect()
    for client in (first, second):
        client.send(frame(b"x"))
        assert harness.read(client, 7) == frame(b"x")
    assert harness.is_closed(harness.connect())
    first.close()
    harness.run_until(lambda: len(server.connections) == 1)
    for client in (second, harness.connect()):
        client.send(frame(b"x"))
        assert harness.read(client, 7) == frame(b"x")
    assert harness.core.of(ConnectionRefused) == [
        ConnectionRefused("127.0.0.1", "the broker has reached max.connections")
    ]
    harness.run_until(lambda: bool(lines))
    assert lines == [
        "connections: 1 refused (max.connections is 2, and there are file descriptors for "
        "1048576), 0 without any request closed to make room for new ones, 0 closed because their "
        "clients were too slow for the memory that they used"
    ]


def test_a_connection_without_requests_makes_room_for_a_new_one(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = harness.serve(connections_max=lambda: 3)
    harness.core.on_event = echo
    served = harness.connect()
    served.send(frame(b"x"))
    assert harness.read(served, 7) == frame(b"x")
    silent = [harness.connect() for _ in range(2)]
    assert harness.is_closed(harness.connect()), "its first request may be on its way to the others"
    assert (server.refused, server.evicted) == (1, 0)
    server.refused = 0
    monkeypatch.setattr(kafka_server, "LIMITS", type(kafka_server.LIMITS)(silent_ms=0))
    silent += [harness.connect() for _ in range(18)]
    harness.run_until(lambda: server.evicted == 18)
    assert all(harness.is_closed(client) for client in silent[:18]), "the oldest first"
    honest = harness.connect()
    for client in (honest, served):
        client.send(frame(b"x"))
        assert harness.read(client, 7) == frame(b"x")
    assert len(server.connections) == 3
    assert server.refused == 0


def authenticating(event: Any, turn: Turn) -> None:
    """The request `me` signs the client in."""
    echo(event, turn)
    if isinstance(event, Request) and event.frame[2:] == b"me":
        turn.replies[-1].is_authenticated = True


def test_only_clients_that_have_authenticated_may_send_large_requests(harness: Any) -> None:
    """CVE-2022-34917: Kafka allocated what a client announced before it had signed in."""
    server = harness.serve(has_authentication=True)
    harness.core.on_event = authenticating
    causes: list[str] = []
    server.post_connection_failure = lambda origin, cause: causes.append(cause)
    largest = frame(bytes(524_288 - 2), PRODUCE)
    larger = frame(bytes(524_288 - 1), PRODUCE)
    stranger = harness.connect()
    client = harness.connect()
    stranger.send(largest)
    assert harness.read(stranger, len(largest)) == largest
    stranger.send(larger[:6])
    assert harness.is_closed(stranger)
    [cause] = causes
    assert "has 524289 bytes, and sasl.server.max.receive.size allows 524288" in cause
    client.send(frame(b"me"))
    harness.read(client, len(frame(b"me")))
    client.send(larger)
    assert harness.read(client, len(larger)) == larger


def test_a_client_that_does_not_authenticate_makes_room_for_a_new_one(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(kafka_server, "LIMITS", type(kafka_server.LIMITS)(silent_ms=0))
    harness.serve(has_authentication=True, connections_max=lambda: 2)
    harness.core.on_event = authenticating
    client = harness.connect()
    stranger = harness.connect()
    for sender, request in ((client, frame(b"me")), (stranger, frame(b"no"))):
        sender.send(request)
        harness.read(sender, len(request))
    third = harness.connect()
    assert harness.is_closed(stranger)
    for sender in (third, client):
        sender.send(frame(b"me"))
        assert harness.read(sender, len(frame(b"me"))) == frame(b"me")


def test_incomplete_frames_leave_memory_for_others_and_are_closed_when_slow(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = type(connection.LIMITS)(slow_frame_ms=50, slow_frame_bytes_per_s=10_000_000)
    monkeypatch.setattr(connection, "LIMITS", limits)
    server = harness.serve(queued_bytes_max=1_000_000)
    harness.core.on_event = echo
    honest = harness.connect()
    hostile = [harness.connect() for _ in range(8)]
    head = struct.pack(">ih", 90_000_000, PRODUCE)
    for client in hostile:
        client.send(head + bytes(100_000))
    harness.run_until(lambda: server.queued_bytes >= 750_000)
    honest.send(frame(b"small"))
    assert harness.read(honest, 11) == frame(b"small"), "a part of the budget is for small requests"
    harness.write(honest, frame(b"half-way")[:7])
    harness.run_until(lambda: len(server.incomplete) == len(hostile) + 1)
    harness.write(honest, frame(b"half-way")[7:])
    assert harness.read(honest, 14) == frame(b"half-way"), "nor is it to be read in one piece"
    assert server.cut_off == 0
    # A request that does not fit into the memory waits only until the slow frames are closed.
    big = frame(bytes(400_000), PRODUCE)
    harness.write(honest, big)
    assert harness.read(honest, len(big)) == big
    assert server.cut_off > 0
    assert server.queued_bytes < 750_000


def test_a_request_that_waits_for_records_does_not_count_as_memory(harness: Any) -> None:
    server = harness.serve(queued_bytes_max=500_000)
    waiting = harness.connect()
    for _ in range(3):
        harness.write(waiting, frame(bytes(300_000), PRODUCE))
    harness.run_until(lambda: len(harness.core.frames()) == 3)
    assert server.queued_bytes == 0
    harness.core.on_event = echo
    honest = harness.connect()
    honest.send(frame(b"x"))
    assert harness.read(honest, 7) == frame(b"x")
    waiting.close()
    harness.run_until(lambda: len(server.connections) == 1)
    assert server.queued_bytes == 0


def test_the_time_of_a_pause_does_not_count_for_a_frame(harness: Any) -> None:
    server = harness.serve(queued_bytes_max=100_000)
    first = harness.connect()
    second = harness.connect()
    first.send(struct.pack(">ih", 90_000_000, PRODUCE) + bytes(60_000))
    harness.run_until(lambda: server.queued_bytes > 60_000)
    second.send(struct.pack(">ih", 90_000_000, PRODUCE) + bytes(60_000))
    harness.run_until(lambda: server.queued_bytes > 120_000)
    second.send(bytes(1000))
    harness.run_until(lambda: bool(server._paused))
    (paused,) = server._paused.values()
    now = harness.loop.time()
    paused.close_if_client_idle(now + 1000)
    assert not paused.is_closed, "that nothing comes is our doing"
    left = paused.deadline - paused.paused_at
    first.close()
    harness.run_until(lambda: not server._paused)
    assert paused.deadline - harness.loop.time() <= left + 0.001


def test_the_clients_with_the_most_unread_replies_are_disconnected(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = type(kafka_server.LIMITS)(all_replies_bytes=40 << 20)
    monkeypatch.setattr(kafka_server, "LIMITS", limits)
    server = harness.serve()
    replies = {b"big": bytes(30 << 20), b"few": bytes(9 << 20)}
    harness.core.on_event = lambda event, turn: (
        turn.reply(event.connection, [replies[bytes(event.frame[2:])]])
        if isinstance(event, Request)
        else None
    )
    few, *big = (harness.connect() for _ in range(4))
    few.send(frame(b"few"))
    for client in big:
        client.send(frame(b"big"))
    harness.run_until(lambda: server.cut_off == 2)
    assert server.reply_bytes <= (40 << 20)
    assert harness.read(few, 9 << 20) == replies[b"few"]
    harness.run_until(lambda: server.reply_bytes <= (30 << 20))
    for client in big:
        client.close()
    harness.run_until(lambda: len(server.connections) == 1)
    assert server.reply_bytes == 0


def test_a_frame_with_a_reference_is_not_overwritten(harness: Any) -> None:
    server = harness.serve()
    held: list[memoryview] = []

    def hold(event: Any, turn: Turn) -> None:
        if isinstance(event, Request):
            held.append(event.frame)
            turn.reply(event.connection, [b"k"])

    harness.core.on_event = hold
    client = harness.connect()
    for n in range(100):
        harness.write(client, frame(bytes([n]) * 100_000, PRODUCE))
        harness.read(client, 1)
    assert [bytes(view[2:]) for view in held] == [bytes([n]) * 100_000 for n in range(100)]
    held.clear()
    assert len(server.pool) <= receive_arenas.POOLED_BUFFERS


def test_an_arena_is_filled_from_its_start_when_its_frames_have_no_references(harness: Any) -> None:
    server = harness.serve()
    harness.core.on_event = echo
    client = harness.connect()
    assert not server.arenas.data, "it is allocated at the first receive"
    server.arenas.make_room()
    data = server.arenas.data
    for _ in range(200):
        harness.write(client, frame(bytes(30_000), PRODUCE))
        harness.read(client, 30_006)
    assert server.arenas.data is data
    assert server.arenas.end < 100_000
