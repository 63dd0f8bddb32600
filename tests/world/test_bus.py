"""The bus with real ZeroMQ sockets. The buses of several processes share one loop."""

from __future__ import annotations

import asyncio
import gc
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import zmq

from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core.turn import MessageReceived, OutgoingMessage
from kcluster.wire.bus.faults import ClientFault, LinkFault
from kcluster.wire.bus.monitoring import DescribeReplicas, Replicas
from kcluster.wire.bus.servers import (
    Ack,
    Announce,
    Died,
    Envelope,
    Freeze,
    Heartbeat,
    KafkaRequest,
    KafkaResponse,
    MetadataDelta,
    ProcessState,
    Push,
    Stop,
    decode,
    encode,
)
from kcluster.world import bus as bus_module
from kcluster.world.bus import Bus
from kcluster.world.tcp.receive_arenas import has_no_views

PATIENCE_S = 20


class Line:
    """Several buses on one loop, each with the list of its received messages."""

    def __init__(self, loop: asyncio.AbstractEventLoop, directory: Path) -> None:
        self.loop = loop
        self.directory = directory
        self.buses: list[Bus] = []
        self.received: dict[int, list[MessageReceived]] = {}
        self.states: dict[int, ProcessState] = {}

    def open(self, id: int, incarnation: int = 1, supervisor: ProcessState | None = None) -> Bus:
        endpoint = f"ipc://{self.directory}/{id}.{incarnation}"
        bus = Bus(id, incarnation, endpoint, self.loop, supervisor=supervisor)
        self.buses.append(bus)
        inbox = self.received[id] = []
        bus.start(inbox.append)  # type: ignore[arg-type]
        self.states[id] = ProcessState(id, incarnation, bus.endpoint, os.getpid(), "running")
        return bus

    def announce(self) -> None:
        for bus in self.buses:
            bus.update_peers(list(self.states.values()))

    def run_until(self, condition: Callable[[], bool]) -> None:
        deadline = self.loop.time() + PATIENCE_S
        failed = False

        def look() -> None:
            nonlocal failed
            failed = self.loop.time() > deadline
            if failed or condition():
                self.loop.stop()
                return
            self.loop.call_later(0.0005, look)

        self.loop.call_soon(look)
        self.loop.run_forever()
        assert not failed, "the claim never came true"

    def control(self, bus: Bus) -> zmq.Socket[bytes]:
        dealer = bus._context.socket(zmq.DEALER)
        dealer.setsockopt(zmq.LINGER, 0)
        dealer.connect(bus.endpoint)
        return dealer

    def reply_to(self, dealer: zmq.Socket[bytes]) -> list[bytes]:
        self.run_until(lambda: bool(dealer.get(zmq.EVENTS) & zmq.POLLIN))
        return dealer.recv_multipart()


@pytest.fixture
def line(tmp_path: Path) -> Iterator[Line]:
    loop = asyncio.new_event_loop()
    line = Line(loop, tmp_path)
    yield line
    for bus in line.buses:
        bus.close()
    loop.close()


def heartbeat(n: int) -> Heartbeat:
    return Heartbeat(broker_epoch=n, metadata_offset=0)


def test_a_message_arrives_with_its_source_and_its_payload(line: Line) -> None:
    bus = line.open(1, 7)
    _ = line.open(2)
    line.announce()
    parts = [b"small", memoryview(bytearray(b"v" * 20_000)), b"", bytes(300_000)]
    bus.send([OutgoingMessage(2, Push([]), parts), OutgoingMessage(2, heartbeat(5))])
    line.run_until(lambda: len(line.received[2]) == 2)
    first, second = line.received[2]
    assert (first.source, first.source_epoch, first.message) == (1, 7, Push([]))
    assert [bytes(part) for part in first.payload] == [bytes(part) for part in parts]
    assert second.message == heartbeat(5)
    assert list(second.payload) == []


def test_a_process_sends_messages_to_itself(line: Line) -> None:
    bus = line.open(1, 7)
    bus.send([OutgoingMessage(1, heartbeat(5), [b"payload"])])
    [event] = line.received[1]
    assert (event.source, event.source_epoch, event.message) == (1, 7, heartbeat(5))
    assert list(event.payload) == [b"payload"]


def test_all_messages_arrive_in_order(line: Line) -> None:
    bus = line.open(1)
    other_bus = line.open(2)
    line.announce()
    for n in range(2000):
        bus.send([OutgoingMessage(2, heartbeat(n))])
        other_bus.send([OutgoingMessage(1, heartbeat(n))])
    line.run_until(lambda: len(line.received[1]) + len(line.received[2]) == 4000)
    for id in (1, 2):
        epochs = [event.message.broker_epoch for event in line.received[id]]  # type: ignore[union-attr]
        assert epochs == list(range(2000))


def test_messages_for_an_ended_process_never_reach_its_next_incarnation(line: Line) -> None:
    bus = line.open(1)
    line.states[2] = ProcessState(2, 1, f"ipc://{line.directory}/2.1", 0, "running")
    line.announce()
    for n in range(10):
        bus.send([OutgoingMessage(2, heartbeat(n))])
    line.open(2, incarnation=2)
    line.announce()
    bus.send([OutgoingMessage(2, heartbeat(99))])
    line.run_until(lambda: bool(line.received[2]))
    assert [event.message for event in line.received[2]] == [heartbeat(99)]


def test_messages_for_or_from_another_incarnation_are_dropped(line: Line) -> None:
    bus = line.open(1, 5)
    line.states[2] = ProcessState(2, 3, f"ipc://{line.directory}/2.3", 0, "running")
    line.announce()

    def as_peer(identity: bytes, *frames: bytes) -> None:
        dealer = bus._context.socket(zmq.DEALER)
        dealer.setsockopt(zmq.ROUTING_ID, identity)
        dealer.connect(bus.endpoint)
        dealer.send_multipart(frames)

    as_peer(b"p2.3", encode(Envelope(2, 3, 1, 4, Ack([]))))
    line.run_until(lambda: bus.counts.misdirected == 1)
    as_peer(b"p2.2", encode(Envelope(2, 2, 1, 5, Ack([]))))
    line.run_until(lambda: bus.counts.stale == 1)
    as_peer(b"p3.1", encode(Envelope(2, 3, 1, 5, Ack([]))))
    line.run_until(lambda: bus.counts.misdirected == 2)
    as_peer(b"p2.3.", encode(Envelope(2, 3, 9, 0, Ack([]))))
    line.run_until(lambda: bus.counts.misdirected == 3)
    assert line.received[1] == []
    # An incarnation that is newer than the known one is accepted: its announcement is under way.
    as_peer(b"p2.4", encode(Envelope(2, 4, 1, 5, Ack([]))))
    line.run_until(lambda: len(line.received[1]) == 1)


@pytest.mark.parametrize(
    "frames",
    [
        [b""],
        [b"\xc1"],
        [b"\x95\x01\x01\x01\x01\xc0"],
        [b"\x93" * 5000],
        [b"\xff" * 100, b"payload", b""],
        [encode(Envelope(0, 0, 1, 0, Ack([])))[:-1]],
        [encode(Envelope(0, 0, 1, 0, Ack([]))).replace(b"Ack", b"Akk")],
    ],
)
def test_malformed_messages_are_dropped(line: Line, frames: list[bytes]) -> None:
    bus = line.open(1)
    dealer = line.control(bus)
    dealer.send_multipart(frames)
    line.run_until(lambda: bus.counts.malformed == 1)
    dealer.send(encode(Envelope(0, 0, 1, 0, DescribeReplicas(1))))
    line.run_until(lambda: len(line.received[1]) == 1)


def test_a_control_connection_may_only_send_questions(line: Line) -> None:
    bus = line.open(1)
    dealer = line.control(bus)
    messages = [Stop(False), Freeze(), Died(1, 1), Announce([]), MetadataDelta(0, 9), heartbeat(1)]
    for message in messages:
        dealer.send_multipart([encode(Envelope(SUPERVISOR, 1, 1, 1, message)), b"\xc1"])
    dealer.send(encode(Envelope(0, 0, 1, 0, DescribeReplicas(1))))
    line.run_until(lambda: bool(line.received[1]))
    assert bus.counts.misdirected == len(messages)
    assert [event.message for event in line.received[1]] == [DescribeReplicas(1)]


def test_a_message_is_accepted_only_from_the_process_that_may_send_it(line: Line) -> None:
    state = ProcessState(SUPERVISOR, 5, f"ipc://{line.directory}/supervisor", 0, "running")
    bus = line.open(1, supervisor=state)
    other_bus = line.open(2)
    coordinator = line.open(COORDINATOR)
    line.announce()
    messages = [Stop(False), Freeze(), Died(1, 1), Announce([]), MetadataDelta(0, 9)]
    other_bus.send([OutgoingMessage(1, message) for message in [*messages, Ack([])]])
    line.run_until(lambda: bool(line.received[1]))
    assert bus.counts.misdirected == len(messages)
    coordinator.send([OutgoingMessage(1, message) for message in messages])
    line.run_until(lambda: len(line.received[1]) == 2)
    line.run_until(lambda: bus.counts.misdirected == 2 * len(messages) - 1)
    assert [event.message for event in line.received[1]] == [Ack([]), MetadataDelta(0, 9)]


def test_messages_of_another_supervisor_are_dropped(line: Line) -> None:
    state = ProcessState(SUPERVISOR, 5, f"ipc://{line.directory}/supervisor", 0, "running")
    bus = line.open(1, supervisor=state)
    for incarnation in (4, 6, 5):
        dealer = bus._context.socket(zmq.DEALER)
        dealer.setsockopt(zmq.ROUTING_ID, bus_module.peer_identity(SUPERVISOR, incarnation))
        dealer.connect(bus.endpoint)
        dealer.send(encode(Envelope(SUPERVISOR, incarnation, 1, 1, Freeze())))
    line.run_until(lambda: bool(line.received[1]))
    line.run_until(lambda: (bus.counts.stale, bus.counts.misdirected) == (1, 1))
    assert [event.source_epoch for event in line.received[1]] == [5]


def test_a_message_with_too_many_frames_or_bytes_is_dropped_completely(
    line: Line, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = type(bus_module.LIMITS)(bus_frames=10, bus_message_bytes=1000)
    monkeypatch.setattr(bus_module, "LIMITS", limits)
    bus = line.open(1)
    dealer = line.control(bus)
    head = encode(Envelope(0, 0, 1, 0, KafkaRequest()))
    for payload in ([b""] * 11, [bytes(600), bytes(401), b"end"], [bytes(100)] * 10):
        dealer.send_multipart([head, *payload])
    line.run_until(lambda: bool(line.received[1]))
    assert bus.counts.oversized == 2
    assert [len(event.payload) for event in line.received[1]] == [10]


def test_faults_affect_their_link_and_the_supervisor_is_always_heard(line: Line) -> None:
    state = ProcessState(SUPERVISOR, 1, f"ipc://{line.directory}/{SUPERVISOR}.1", 0, "running")
    line.open(SUPERVISOR)
    bus = line.open(1, supervisor=state)
    line.open(2)
    line.open(3)
    line.announce()
    bus.set_faults([LinkFault([1], [], drop=True), LinkFault([1], [2], drop=True)], [])
    bus.send([OutgoingMessage(id, heartbeat(id)) for id in (2, 3, SUPERVISOR)])
    line.run_until(lambda: bool(line.received[SUPERVISOR]))
    bus.set_faults([LinkFault([1], [2], delay_ms=20)], [])
    bus.send([OutgoingMessage(2, heartbeat(4), [b"late"]), OutgoingMessage(3, heartbeat(5))])
    line.run_until(lambda: bool(line.received[3]))
    assert line.received[2] == []
    line.run_until(lambda: bool(line.received[2]))
    assert [(event.message, event.payload) for event in line.received[2]] == [
        (heartbeat(4), [b"late"])
    ]


def test_what_a_fault_delays_is_lost_when_its_receiver_has_ended(line: Line) -> None:
    bus = line.open(1)
    line.open(2)
    line.announce()
    bus.set_faults([LinkFault([1], [2], delay_ms=10_000)], [])
    bus.send([OutgoingMessage(2, heartbeat(1))])
    line.open(2, incarnation=2)
    line.announce()
    bus.set_faults([], [])
    bus.send([OutgoingMessage(2, heartbeat(2))])
    line.run_until(lambda: bool(line.received[2]))
    assert [event.message for event in line.received[2]] == [heartbeat(2)]


def test_faults_of_clients_affect_kafka_requests_and_no_questions_about_the_state(
    line: Line,
) -> None:
    bus = line.open(1)
    dealer = line.control(bus)

    def ask(number: int) -> None:
        dealer.send_multipart([encode(Envelope(0, 0, 1, 0, KafkaRequest(number))), b"request"])

    bus.set_faults([], [ClientFault([], "requests", drop=True)])
    ask(1)
    dealer.send(encode(Envelope(0, 0, 1, 0, DescribeReplicas(1))))
    line.run_until(lambda: bool(line.received[1]))
    bus.set_faults([], [ClientFault([], delay_ms=20)])
    ask(2)
    line.run_until(lambda: len(line.received[1]) == 2)
    [question, request] = line.received[1]
    assert (question.message, request.message) == (DescribeReplicas(1), KafkaRequest(2))
    bus.set_faults([], [ClientFault([], close=True)])
    bus.send([OutgoingMessage(request.source, KafkaResponse(), [b"lost"])])
    bus.set_faults([], [ClientFault([], "answers", delay_ms=20)])
    bus.send([OutgoingMessage(request.source, KafkaResponse(), [b"late"])])
    assert line.reply_to(dealer)[1] == b"late"


def test_a_control_connection_gets_replies_by_its_negative_id(line: Line) -> None:
    bus = line.open(1)
    first = line.control(bus)
    second = line.control(bus)
    first.send(encode(Envelope(99, 99, 1, 0, DescribeReplicas(1))))
    line.run_until(lambda: len(line.received[1]) == 1)
    second.send(encode(Envelope(0, 0, 1, 0, DescribeReplicas(2))))
    line.run_until(lambda: len(line.received[1]) == 2)
    ids = [event.source for event in line.received[1]]
    assert ids == [-3, -4], "a control connection is nobody's source but its own"
    bus.send([OutgoingMessage(id, Replicas(n, 1, 1, []), [b"p"]) for n, id in enumerate(ids)])
    for n, dealer in enumerate((first, second)):
        head, payload = line.reply_to(dealer)
        assert decode(head).message == Replicas(n, 1, 1, [])
        assert payload == b"p"


def test_replies_to_closed_control_connections_are_counted(line: Line) -> None:
    bus = line.open(1)
    dealer = line.control(bus)
    dealer.send(encode(Envelope(0, 0, 1, 0, DescribeReplicas(1))))
    line.run_until(lambda: len(line.received[1]) == 1)
    dealer.close(linger=0)

    def is_gone() -> bool:
        bus.send([OutgoingMessage(bus_module.FIRST_CONTROL_ID, Ack([]))])
        return bus.counts.unreachable > 0

    line.run_until(is_gone)
    bus.send([OutgoingMessage(-77, Ack([])), OutgoingMessage(5, Ack([]))])
    assert bus.counts.unreachable == 3


def test_the_number_of_control_connections_is_limited(
    line: Line, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bus_module, "CONTROL_CONNECTIONS", 3)
    bus = line.open(1)
    dealers = [line.control(bus) for _ in range(5)]
    for n, dealer in enumerate(dealers):
        dealer.send(encode(Envelope(0, 0, 1, 0, DescribeReplicas(n))))
        line.run_until(lambda n=n: len(line.received[1]) == n + 1)  # type: ignore[misc]
    assert len(bus._control_ids) == len(bus._control_identities) == 3
    assert sorted(bus._control_identities) == [-7, -6, -5]


def test_an_announcement_of_the_supervisor_connects_peers(line: Line) -> None:
    supervisor = line.open(SUPERVISOR)
    first = line.open(1, supervisor=line.states[SUPERVISOR])
    line.open(2, supervisor=line.states[SUPERVISOR])
    processes = [line.states[1], line.states[2]]
    supervisor.update_peers(processes)
    supervisor.send([OutgoingMessage(id, Announce(processes)) for id in (1, 2)])
    line.run_until(lambda: len(line.received[1]) == len(line.received[2]) == 1)
    first.send([OutgoingMessage(2, Ack([])), OutgoingMessage(SUPERVISOR, Ack([]))])
    line.run_until(lambda: len(line.received[2]) == 2 and len(line.received[SUPERVISOR]) == 1)


def test_nothing_is_sent_to_a_process_that_has_ended(line: Line) -> None:
    bus = line.open(1)
    _ = line.open(2)
    line.announce()
    line.states[2] = ProcessState(2, 1, line.states[2].endpoint, 0, "killed")
    line.announce()
    bus.send([OutgoingMessage(2, Ack([]))])
    assert bus.counts.unreachable == 1


def test_messages_to_a_full_queue_are_dropped_and_counted(
    line: Line, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bus_module, "LIMITS", type(bus_module.LIMITS)(send_queue_max=10))
    bus = line.open(1)
    line.states[2] = ProcessState(2, 1, f"ipc://{line.directory}/nobody", 0, "running")
    line.announce()
    for n in range(50):
        bus.send([OutgoingMessage(2, heartbeat(n), [b"p"])])
    assert bus.counts.overflowed == 40


def test_more_messages_are_read_at_once_after_a_long_turn(line: Line) -> None:
    sender = line.open(1)
    receiver = line.open(2)
    line.announce()
    for n in range(3000):
        sender.send([OutgoingMessage(2, heartbeat(n), [bytes(1000)])])
    sender.close(linger_ms=10_000)
    receiver._read_s -= 4 * bus_module.WAKE_INTERVAL_S
    receiver._drain_router()
    assert len(line.received[2]) >= 5 * bus_module.MESSAGES_PER_WAKE


def test_many_messages_do_not_block_the_loop(line: Line, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bus_module, "WAKE_INTERVAL_S", float("inf"))
    bus = line.open(1)
    _ = line.open(2)
    line.announce()
    rounds = 0

    def breathe() -> None:
        nonlocal rounds
        if line.received[2]:
            rounds += 1
        line.loop.call_soon(breathe)

    done = threading.Event()
    for n in range(3000):
        bus.send([OutgoingMessage(2, heartbeat(n))])
    done.set()
    line.loop.call_soon(breathe)
    line.run_until(lambda: len(line.received[2]) == 3000)
    assert rounds >= 3000 // bus_module.MESSAGES_PER_WAKE - 1


STOPPED_READER = """
import asyncio, os, signal, sys
from kcluster.world.bus import Bus
from kcluster.wire.bus.servers import ProcessState, Ack
from kcluster.core.turn import OutgoingMessage
mine, theirs = sys.argv[1:]
loop = asyncio.new_event_loop()
bus = Bus(2, 1, mine, loop)
bus.update_peers([ProcessState(1, 1, theirs, 0, "running")])
def receive(event):
    if event.payload:
        bytes_seen = bytes(event.payload[0][:1]) * len(event.payload[0])
        assert bytes(event.payload[0]) == bytes_seen, "bytes changed after they were sent"
        bus.send([OutgoingMessage(1, Ack([]), [bytes_seen[:1]])])
    else:
        bus.send([OutgoingMessage(1, Ack([]))])
bus.start(receive)
loop.run_forever()
"""


@pytest.mark.extended
def test_an_arena_is_not_used_again_before_a_stopped_receiver_has_got_its_bytes(line: Line) -> None:
    bus = line.open(1)
    endpoint = f"ipc://{line.directory}/reader"
    reader = subprocess.Popen([sys.executable, "-c", STOPPED_READER, endpoint, bus.endpoint])
    try:
        line.states[2] = ProcessState(2, 1, endpoint, reader.pid, "running")
        line.announce()
        bus.send([OutgoingMessage(2, Ack([]))])
        line.run_until(lambda: len(line.received[1]) == 1)
        reader.send_signal(signal.SIGSTOP)
        os.waitpid(reader.pid, os.WUNTRACED)
        arenas = []
        for n in range(8):
            arena = bytearray([n]) * (1 << 20)
            arenas.append(arena)
            bus.send([OutgoingMessage(2, Push([]), [memoryview(arena)])])
        gc.collect()
        assert not has_no_views(arenas[-1]), "queued to the stopped reader, it is still ZeroMQ's"
        with pytest.raises(BufferError):
            arenas[-1].clear()
        reader.send_signal(signal.SIGCONT)
        line.run_until(lambda: len(line.received[1]) == 9)
        assert [event.payload[0] for event in line.received[1][1:]] == [
            bytes([n]) for n in range(8)
        ]
        line.run_until(lambda: all(has_no_views(arena) for arena in arenas))
    finally:
        reader.kill()
        reader.wait()


def test_a_payload_frame_sent_to_two_peers_is_freed_after_the_second(line: Line) -> None:
    bus = line.open(1)
    _ = line.open(2)
    _ = line.open(3)
    line.announce()
    arena = bytearray(b"x" * (1 << 20))
    view = memoryview(arena)
    bus.send([OutgoingMessage(2, Push([]), [view]), OutgoingMessage(3, Push([]), [view])])
    view.release()
    line.run_until(lambda: bool(line.received[2]) and bool(line.received[3]))
    for id in (2, 3):
        assert bytes(line.received[id][0].payload[0]) == bytes(arena)
        line.received[id].clear()
    line.run_until(lambda: has_no_views(arena))


def test_a_bus_can_bind_a_tcp_endpoint_and_knows_its_port(line: Line) -> None:
    bus = Bus(1, 1, "tcp://127.0.0.1:*", line.loop)
    line.buses.append(bus)
    assert bus.endpoint.startswith("tcp://127.0.0.1:")
    assert not bus.endpoint.endswith("*")
    with pytest.raises(zmq.ZMQError):
        Bus(2, 1, bus.endpoint, line.loop)


def test_closing_twice_is_harmless(line: Line) -> None:
    bus: Any = line.open(1)
    bus.close()
    bus.close()


def test_queued_messages_are_sent_before_a_bus_is_closed(line: Line) -> None:
    bus = line.open(1)
    _ = line.open(2)
    line.announce()
    for n in range(100):
        bus.send([OutgoingMessage(2, heartbeat(n))])
    bus.close(linger_ms=PATIENCE_S * 1000)
    line.run_until(lambda: len(line.received[2]) == 100)
