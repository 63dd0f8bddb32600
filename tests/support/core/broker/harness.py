"""Runs real broker state machines on simulated disks, without a controller.

The test takes the part of the controller: it reads the messages that brokers send to it
(`bus_messages`), and sends them metadata records. Messages between brokers stay in `wires` until
`deliver`, and the test may drop, repeat or delay them before that. Time passes only in `wait`.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable
from random import Random
from typing import Any

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.config import Settings
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.metadata import records as r
from kcluster.core.turn import (
    ON_THE_BUS,
    ConnectionClosed,
    Event,
    FileSpan,
    MessageReceived,
    OutgoingMessage,
    Reply,
    Request,
    RequestOrigin,
    Sync,
    SyncCompleted,
    Turn,
    VolumeInfo,
    run_turn,
)
from kcluster.sim.disk import SimDisk
from kcluster.wire.apis import APIS
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import parse_response_header, request_frame
from kcluster.wire.codec.message import Message, decode
from kcluster.wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from kcluster.wire.messages.produce import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from kcluster.wire.records.batches import Record, build_batch, read_records
from kcluster.wire.records.batches import iter_batches as batches_in
from kcluster.wire.security import Security

NO_SECURITY = Security()
TOPIC_ID = bytes(range(16))
TP = TopicPartition("orders", 0)


class Member:
    """One broker process, with its state machine, disk and world."""

    def __init__(
        self, harness: BrokerHarness, id: int, incarnation: int, disk: SimDisk, restart: str
    ) -> None:
        self.harness = harness
        self.id = id
        self.incarnation = incarnation
        self.disk = disk
        self.turn = Turn()
        self.replies: list[Reply] = []
        self.closed: list[int] = []
        self.traces: list[Any] = []
        self.timers: list[tuple[int, int, Any]] = []
        self.bus_messages: list[bus.Message] = []
        self.syncs: list[Sync] = []
        self.holds_syncs = False
        self._asked: dict[tuple[int, int], tuple[int, int]] = {}
        self.core = BrokerCore(
            broker_id=id,
            incarnation=incarnation,
            host="127.0.0.1",
            port=9090 + id,
            endpoint=f"ipc://{id}",
            files=self,
            settings=Settings(harness.settings),
            random=Random(id),
            restart=restart,
        )
        self.core.state.security = harness.security

    # The interface `World`

    def clock(self) -> tuple[int, int]:
        return self.harness.now_ms, 1_700_000_000_000 + self.harness.now_ms

    def read(self, path: str, position: int, size: int) -> bytes:
        return self.disk.read(path, position, size)

    def size(self, path: str) -> int:
        return self.disk.size(path)

    def list(self, directory: str) -> list[str]:
        return self.disk.list(directory)

    def volume(self) -> VolumeInfo:
        return self.disk.volume()

    def perform(self, operation: Any) -> int:
        if isinstance(operation, Sync):
            self.syncs.append(operation)
            return 0
        return self.disk.perform(operation)

    def send(self, sends: list[OutgoingMessage]) -> None:
        for send in sends:
            # Messages are encoded at once, as on a real bus.
            envelope = bus.encode(
                bus.Envelope(self.id, self.incarnation, send.target, 0, send.message)
            )
            payload = [bytes(frame) for frame in send.payload]
            if send.target < 0:
                self.bus_messages.append(bus.decode(envelope).message)
                self.harness.payloads.append(payload)
            else:
                self.harness.wires.append((self.id, send.target, envelope, payload))

    def reply(self, replies: list[Reply], closes: list[int]) -> None:
        for reply in replies:
            frame = b"".join(self._part(part) for part in reply.parts)
            parts: list[Any] = [frame] if frame else []
            self.replies.append(
                Reply(reply.connection, parts, reply.mute_ms, reply.is_authenticated)
            )
        self.closed += closes

    def _part(self, part: Any) -> bytes:
        if isinstance(part, FileSpan):
            return self.disk.read(part.path, part.position, part.size)
        return bytes(part)

    def schedule(self, timers: list[tuple[int, Any]]) -> None:
        for due_ms, timer in timers:
            self.harness.serial += 1
            heapq.heappush(self.timers, (due_ms, self.harness.serial, timer))

    def trace(self, traces: Iterable[Any]) -> None:
        self.traces += traces

    def release_buffers(self) -> None:
        pass

    # For tests

    def run(self, *events: Event) -> None:
        run_turn(self.core, events, self.turn, self)
        while self.syncs and not self.holds_syncs:
            self.end_syncs()

    def end_syncs(self, errno: int = 0) -> None:
        syncs = self.syncs
        self.syncs = []
        events = []
        for sync in syncs:
            if not errno:
                self.disk.perform(sync)
            events.append(SyncCompleted(sync.path, sync.token, errno))
        run_turn(self.core, events, self.turn, self)

    def receive(self, source: int, message: bus.Message, *payload: bytes, epoch: int = 1) -> None:
        self.run(MessageReceived(source, epoch, message, payload))

    def send_request(
        self,
        request: Message,
        version: int,
        connection: int = 1,
        correlation: int = 7,
        origin: RequestOrigin = ON_THE_BUS,
    ) -> None:
        parts = request_frame(request, version, correlation, "test")
        frame = bytearray(b"".join(bytes(part) for part in parts))[4:]
        self._asked[connection, correlation] = (APIS[request.KEY].key, version)
        self.run(Request(connection, memoryview(frame), origin))

    def disconnect(self, connection: int = 1) -> None:
        self.run(ConnectionClosed(connection))

    def answers(self) -> list[Any]:
        """The decoded answers, in order. They are removed."""
        replies = self.replies
        self.replies = []
        return [
            self._decode(reply.connection, bytes(reply.parts[0]))
            for reply in replies
            if reply.parts
        ]

    def _decode(self, connection: int, frame: bytes) -> Any:
        correlation = int.from_bytes(frame[4:8], "big")
        key, version = self._asked[connection, correlation]
        _, position = parse_response_header(frame[4:], key, version)
        return decode(APIS[key].response_class, frame[4:], version, position)

    def answer(self) -> Any:
        answers = self.answers()
        assert len(answers) == 1, answers
        return answers[0]

    def take_messages(self, kind: type[Any]) -> list[Any]:
        """The messages of this kind that the broker has sent to the controller or the
        supervisor. They are removed."""
        messages = [message for message in self.bus_messages if isinstance(message, kind)]
        self.bus_messages = [
            message for message in self.bus_messages if not isinstance(message, kind)
        ]
        return messages

    def traced(self, kind: type[Any]) -> list[Any]:
        return [trace for trace in self.traces if isinstance(trace, kind)]

    @property
    def replica(self) -> Any:
        return self.core.replicas[TP]

    @property
    def log(self) -> Any:
        return self.replica.log

    def records(self) -> list[bytes]:
        log = self.log
        data = b""
        offset = log.log_start_offset
        while offset < log.log_end_offset:
            chunk, offset = log.read_bytes(offset, 1 << 20, log.log_end_offset)
            data += chunk
        return [record.value or b"" for record in values_of(data)]


class BrokerHarness:
    def __init__(self, brokers: int = 1, security: Security = NO_SECURITY, **settings: str) -> None:
        self.security = security
        self.settings = {name.replace("_", "."): value for name, value in settings.items()}
        self.now_ms = 1_000_000
        self.serial = 0
        self.offset = 0
        self.records: list[r.Record] = []
        self.wires: list[tuple[int, int, bytes, list[bytes]]] = []
        self.payloads: list[list[bytes]] = []
        self.members: dict[int, Member] = {}
        self.killed: dict[int, Member] = {}
        self.state: r.PartitionChanged | None = None
        for id in range(1, brokers + 1):
            self.start(id)

    def __getitem__(self, id: int) -> Member:
        return self.members[id]

    def start(
        self, id: int, *, incarnation: int = 1, disk: SimDisk | None = None, restart: str = "clean"
    ) -> Member:
        """Start a new incarnation, which is registered and unfenced."""
        member = self.members[id] = Member(self, id, incarnation, disk or SimDisk(), restart)
        member.run()
        epoch = self.offset
        self._add(
            r.BrokerRegistered(
                broker_id=id,
                broker_epoch=epoch,
                incarnation=incarnation,
                host="127.0.0.1",
                port=9090 + id,
                endpoint=f"ipc://{id}",
            )
        )
        self._add(r.BrokerUnfenced(id, epoch))
        member.receive(
            COORDINATOR, bus.Registered(incarnation, epoch, self.offset), r.encode_all(self.records)
        )
        self._send_metadata_to_others(id)
        return member

    def restart(self, id: int, restart: str = "crash") -> Member:
        old = self.members[id]
        self.wires = [wire for wire in self.wires if id not in wire[:2]]
        return self.start(id, incarnation=old.incarnation + 1, disk=old.disk, restart=restart)

    def kill(self, id: int) -> None:
        """End the broker's process. Its messages under way are lost, and all others learn of its
        end."""
        dead = self.killed[id] = self.members.pop(id)
        self.wires = [wire for wire in self.wires if id not in wire[:2]]
        for member in self.members.values():
            member.receive(SUPERVISOR, bus.Died(id, dead.incarnation))

    def _add(self, record: r.Record) -> None:
        self.records.append(record)
        self.offset += 1

    def _send_metadata_to_others(self, but: int) -> None:
        for id in self.members:
            if id != but:
                self.send_metadata(id)

    def commit_metadata(self, *records: r.Record, to: Iterable[int] | None = None) -> None:
        """Commit metadata records, and send them to all brokers, or to those in `to`."""
        for record in records:
            self._add(record)
        receivers = self.members if to is None else to
        for id in receivers:
            self.send_metadata(id)

    def send_metadata(self, id: int) -> None:
        """Send a broker all metadata that it has not applied yet."""
        member = self.members[id]
        first = member.core.image.next_offset
        if first < self.offset and member.core.has_image:
            member.receive(
                COORDINATOR,
                bus.MetadataDelta(first, self.offset),
                r.encode_all(self.records[first:]),
            )

    def create(self, replicas: list[int], *, isr: list[int] | None = None, **configs: str) -> None:
        self.state = r.PartitionChanged(
            topic_id=TOPIC_ID,
            partition=0,
            replicas=replicas,
            isr=isr or replicas,
            leader=replicas[0],
            leader_epoch=0,
            partition_epoch=0,
        )
        configured = [
            r.ConfigChanged(2, "orders", name.replace("_", "."), value)
            for name, value in configs.items()
        ]
        self.commit_metadata(*configured, r.TopicCreated("orders", TOPIC_ID), self.state)

    def change(self, *, to: Iterable[int] | None = None, **fields: Any) -> None:
        """Change the state of the partition. A new leader means a new leader epoch."""
        state = self.state
        assert state is not None
        values = {
            "replicas": state.replicas,
            "isr": state.isr,
            "leader": state.leader,
            "leader_epoch": state.leader_epoch + ("leader" in fields),
            "partition_epoch": state.partition_epoch + 1,
            **fields,
        }
        self.state = r.PartitionChanged(TOPIC_ID, 0, **values)
        self.commit_metadata(self.state, to=to)

    # --- the bus --------------------------------------------------------------------------

    def deliver(self, drop: Callable[[int, int, bus.Message], bool] | None = None) -> int:
        """Deliver all messages, and those that they cause. Returns how many. `drop` chooses some
        to lose."""
        count = 0
        while self.wires:
            assert count < 10_000, "the brokers never fall silent"
            source, target, envelope, payload = self.wires.pop(0)
            self._pass_on(source, target, envelope, payload, drop)
            count += 1
        return count

    def deliver_one(self, pick: int) -> None:
        """Deliver one message. `pick` chooses among the oldest ones between any two brokers. A
        response to a request may be overtaken by all other messages."""
        oldest: dict[tuple[int, int, bool], int] = {}
        for index, (source, target, envelope, _) in enumerate(self.wires):
            oldest.setdefault((source, target, is_response(envelope)), index)
        if oldest:
            index = list(oldest.values())[pick % len(oldest)]
            self._pass_on(*self.wires.pop(index), None)

    def _pass_on(
        self, source: int, target: int, envelope: bytes, payload: list[bytes], drop: Any
    ) -> None:
        decoded = bus.decode(envelope)
        if drop is not None and drop(source, target, decoded.message):
            return
        member = self.members.get(target)
        if member is not None:
            member.run(MessageReceived(source, decoded.source_epoch, decoded.message, payload))

    def waiting(self, kind: type[Any]) -> list[Any]:
        """The messages of one kind that are under way."""
        messages = (bus.decode(envelope).message for _, _, envelope, _ in self.wires)
        return [message for message in messages if isinstance(message, kind)]

    def wait(self, ms: int, *, deliver: bool = True) -> None:
        """Let time pass and timers fire in order. Messages are delivered unless `delivers` is
        False."""
        end = self.now_ms + ms
        while True:
            due = [
                m.timers[0] + (m,)
                for m in self.members.values()
                if m.timers and m.timers[0][0] <= end
            ]
            if not due:
                break
            at, _, _, member = min(due, key=lambda entry: entry[:2])
            self.now_ms = max(self.now_ms, at)
            _, _, timer = heapq.heappop(member.timers)
            member.run(timer)
            if deliver:
                self.deliver()
        self.now_ms = end


def is_response(envelope: bytes) -> bool:
    """Whether a message between brokers is the response to a request of Kafka's protocol."""
    return isinstance(bus.decode(envelope).message, bus.KafkaResponse)


# --- requests -----------------------------------------------------------------------------


def batch(*values: bytes, **options: Any) -> bytes:
    records = [Record(value=value, timestamp=1_700_000_000_000) for value in values]
    return bytes(build_batch(records, **options))


def produce(
    *values: bytes, acks: int = -1, data: bytes | None = None, timeout_ms: int = 30_000
) -> ProduceRequest:
    records = data if data is not None else batch(*values)
    return ProduceRequest(
        acks=acks,
        timeout_ms=timeout_ms,
        topic_data=[
            TopicProduceData(
                name="orders", partition_data=[PartitionProduceData(index=0, records=records)]
            )
        ],
    )


def fetch(
    offset: int,
    *,
    min_bytes: int = 1,
    max_wait_ms: int = 500,
    max_bytes: int = 1 << 20,
    **more: Any,
) -> FetchRequest:
    return FetchRequest(
        max_wait_ms=max_wait_ms,
        min_bytes=min_bytes,
        max_bytes=max_bytes,
        topics=[
            FetchTopic(
                topic="orders",
                topic_id=TOPIC_ID,
                partitions=[
                    FetchPartition(
                        partition=0, fetch_offset=offset, partition_max_bytes=max_bytes, **more
                    )
                ],
            )
        ],
    )


def produced(response: Any) -> Any:
    return response.responses[0].partition_responses[0]


def fetched(response: Any) -> Any:
    return response.responses[0].partitions[0]


def values_of(data: Any) -> list[Any]:
    view = memoryview(bytes(data))
    return [
        record
        for position, header in batches_in(view)
        for record in read_records(view[position : position + header.size])
    ]
