"""Simulated clients. They send real Kafka frames, retry as real clients do, and record a history.

A client runs *tasks*. A task is a generator that yields what it waits for, and gets the result:

    response = yield SimRequest(broker, request, version)    None when there was no response
    responses = yield [SimRequest, ...]                      several requests at the same time
    yield Sleep(100)                                         100 ms of simulated time

When a response does not arrive in time, the client closes the connection, as Kafka's own clients
do.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from kcluster.basics.partitions import ZERO_TOPIC_ID, TopicId, TopicPartition
from kcluster.client_core.exchange import ASK_AGAIN, broker_of_connection, metadata_request
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.history import FAIL, OK, ClientHistory, SentRecord
from kcluster.sim.cluster import SimCluster
from kcluster.sim.process import RequestId
from kcluster.sim.scheduler import MS
from kcluster.sim.world import WALL_START_MS
from kcluster.wire.apis import APIS
from kcluster.wire.codec import frame as framing
from kcluster.wire.codec.message import Message, decode
from kcluster.wire.messages import init_producer_id as ipi
from kcluster.wire.messages import produce as p
from kcluster.wire.records.batches import Record, build_batch

TOMBSTONES = 0.15
"""The fraction of keyed records that are tombstones."""
REQUEST_TIMEOUT_MS = 5_000
RETRY_BACKOFF_MS = 50
GIVES_UP_MS = 100
"""How long a client waits for the reply to a late request."""


@dataclass(slots=True)
class SimRequest:
    """A request to a broker."""

    broker: int
    request: Message
    version: int
    timeout_ms: int = REQUEST_TIMEOUT_MS
    has_response: bool = True
    """False for Produce with acks=0."""
    late_ms: int = 0
    """If not 0, the client closes the connection while the request is still in transit. The broker
    receives the request after this time, and the client gets no response."""


@dataclass(slots=True)
class Sleep:
    ms: int


Step = SimRequest | Sleep | list[SimRequest]
Task = Generator[Step, Any, Any]


@dataclass(slots=True)
class _InFlightRequest:
    call: SimRequest
    done: Callable[[Message | None], None]
    decoded: tuple[bytes, Message] | None = None
    """The last reply frame that was decoded, and its message."""

    def decode_response(self, frame: bytes) -> Message:
        if self.decoded is None or self.decoded[0] is not frame:
            self.decoded = frame, decode_response(self.call.request, self.call.version, frame)
        return self.decoded[1]


def request_id_of_response(connection: int, response: bytes) -> RequestId:
    """Identify the request to which a response frame without its length prefix belongs."""
    return connection, int.from_bytes(response[:4], "big")


def decode_response(request: Message, version: int, frame: bytes) -> Message:
    _, position = framing.parse_response_header(frame, request.KEY, version)
    return decode(APIS[request.KEY].response_class, frame, version, position)


class SimClient:
    """A simulated client: its connections, open requests, tasks and cached metadata."""

    def __init__(self, cluster: SimCluster, name: str, history: ClientHistory) -> None:
        self.cluster = cluster
        self.name = name
        self.history = history
        self.random = cluster.named_random(f"client {name}")
        self.leaders: dict[TopicPartition, int] = {}
        self.leader_epochs: dict[TopicPartition, int] = {}
        """The highest leader epoch in any metadata so far."""
        self.topic_ids: dict[str, TopicId] = {}
        self.is_stopped = False
        self.running = 0
        """The number of tasks that have not ended."""
        self.leaving: Callable[[Message, Message, RequestId], None] | None = None
        """Called with (request, response, request id) when a reply leaves the broker."""
        self.unexpected_errors: list[str] = []
        """Errors that must not happen with the faults of a simulation. Each makes its seed fail."""
        self.deleted_topics: frozenset[TopicId] = frozenset()
        """The ids of topics that are known to be deleted. Metadata about them is outdated."""
        self._connections: dict[int, int] = {}
        self._waiting: dict[tuple[int, int], _InFlightRequest] = {}
        self._correlation = 0

    def log_line(self, text: str) -> None:
        """Write a line that begins with the client's name to the journal."""
        self.cluster.log_line(f"{self.name} {text}")

    # --- tasks ----------------------------------------------------------------------------

    def run_task(self, task: Task) -> None:
        self.running += 1
        self._resume_task(task, None)

    def _resume_task(self, task: Task, outcome: Any) -> None:
        try:
            step = task.send(outcome)
        except StopIteration:
            self.running -= 1
            return
        if isinstance(step, Sleep):
            self.cluster.scheduler.call_later(step.ms * MS, lambda: self._resume_task(task, None))
        elif isinstance(step, SimRequest):
            self.send_request(step, lambda response: self._resume_task(task, response))
        else:
            self._send_all_requests(step, task)

    def _send_all_requests(self, calls: list[SimRequest], task: Task) -> None:
        outcomes: dict[int, Message | None] = {}

        def on_response(index: int, outcome: Message | None) -> None:
            outcomes[index] = outcome
            if len(outcomes) == len(calls):
                self._resume_task(task, [outcomes[number] for number in sorted(outcomes)])

        for index, call in enumerate(calls):
            self.send_request(call, partial(on_response, index))

    def send_request(
        self, sim_request: SimRequest, on_response: Callable[[Message | None], None]
    ) -> None:
        if sim_request.late_ms:
            self._send_delayed_request(sim_request)
            self.cluster.scheduler.call_later(GIVES_UP_MS * MS, lambda: on_response(None))
            return
        connection = self._connections.get(sim_request.broker)
        if connection is None:
            connection = self.cluster.connections.connect(
                broker_of_connection(sim_request.broker), self
            )
            if connection is None:
                self.cluster.scheduler.call_later(MS, lambda: on_response(None))
                return
            self._connections[sim_request.broker] = connection
        self._correlation += 1
        correlation = self._correlation
        if sim_request.has_response:
            self._waiting[connection, correlation] = _InFlightRequest(sim_request, on_response)
        else:
            self.cluster.scheduler.call_later(MS, lambda: on_response(None))
        self.cluster.connections.send_request(
            connection, self._encode_request(sim_request, correlation)
        )
        on_timeout = partial(self._on_request_timeout, connection, correlation)
        self.cluster.scheduler.call_later(sim_request.timeout_ms * MS, on_timeout)

    def _send_delayed_request(self, sim_request: SimRequest) -> None:
        connection = self.cluster.connections.connect(
            broker_of_connection(sim_request.broker), self
        )
        if connection is not None:
            frame = self._encode_request(sim_request, 0)
            send = partial(self.cluster.connections.send_request, connection, frame)
            self.cluster.scheduler.call_later(sim_request.late_ms * MS, send)

    def _encode_request(self, sim_request: SimRequest, correlation: int) -> bytes:
        """Return the frame of a request without its length prefix."""
        parts = framing.request_frame(
            sim_request.request, sim_request.version, correlation, self.name
        )
        return b"".join(parts)[4:]

    def _on_request_timeout(self, connection: int, correlation: int) -> None:
        if (connection, correlation) in self._waiting:
            self._close(connection)

    def _close(self, connection: int) -> None:
        self.cluster.connections.close_from_client(connection)
        self.on_closed(connection)

    def disconnect(self, broker: int, noticed_ms: int = 0) -> None:
        """Close the connection to a broker, which notices that after `noticed_ms`. The next call
        opens another."""
        connection = self._connections.get(broker)
        if connection is not None and noticed_ms:
            self.cluster.scheduler.call_later(noticed_ms * MS, lambda: self._close(connection))
            self.on_closed(connection)
        elif connection is not None:
            self._close(connection)

    def close_all_connections(self) -> None:
        """Close all connections, as when the client's process is killed. Replies are lost."""
        for connection in list(self._connections.values()):
            self.cluster.connections.close_from_client(connection)
        self._connections.clear()
        self._waiting.clear()

    # --- ClientEndpoint ------------------------------------------------------------------------

    def on_response(self, connection: int, frame: bytes) -> None:
        request_id = request_id_of_response(connection, frame)
        if waiting := self._waiting.pop(request_id, None):
            for hook in self.cluster.connections.received_hooks:
                hook(request_id)
            waiting.done(waiting.decode_response(frame))

    def on_response_sent(self, connection: int, frame: bytes) -> None:
        request_id = request_id_of_response(connection, frame)
        if self.leaving is None:
            return
        if waiting := self._waiting.get(request_id):
            self.leaving(waiting.call.request, waiting.decode_response(frame), request_id)

    def on_closed(self, connection: int) -> None:
        for broker, open in list(self._connections.items()):
            if open == connection:
                del self._connections[broker]
        for key in [key for key in self._waiting if key[0] == connection]:
            if key in self._waiting:  # An earlier result may have ended the client's process.
                self._waiting.pop(key).done(None)

    # --- metadata -------------------------------------------------------------------------

    def random_broker(self) -> int:
        return self.random.choice(self.cluster.broker_ids)

    def refresh_metadata(self, topic: str) -> Generator[Step, Any]:
        """Request metadata from any broker. Without a reply, the cached metadata stays."""
        response = yield SimRequest(self.random_broker(), metadata_request([topic]), 12, 1000)
        if response is None:
            return
        for described in response.topics:
            is_deleted = described.topic_id in self.deleted_topics
            if described.error_code or described.name is None or is_deleted:
                continue
            if self.topic_ids.get(described.name) != described.topic_id:
                self.topic_ids[described.name] = described.topic_id
                for tp in [tp for tp in self.leader_epochs if tp.topic == described.name]:
                    del self.leader_epochs[tp]
            for partition in described.partitions:
                tp = TopicPartition(described.name, partition.partition_index)
                if partition.leader_epoch < self.leader_epochs.get(tp, -1):
                    # KIP-320: a broker that is cut off returns outdated metadata. A producer that
                    # used an old leader again would get OUT_OF_ORDER_SEQUENCE_NUMBER.
                    continue
                self.leader_epochs[tp] = partition.leader_epoch
                if partition.leader_id >= 0:
                    self.leaders[tp] = partition.leader_id
                else:
                    self.leaders.pop(tp, None)

    def find_leader(self, tp: TopicPartition) -> Generator[Step, Any, int]:
        while tp not in self.leaders:
            yield from self.refresh_metadata(tp.topic)
            if tp not in self.leaders:
                yield Sleep(RETRY_BACKOFF_MS)
                if self.is_stopped:
                    return -1
        return self.leaders[tp]

    def forget_leader(self, tp: TopicPartition) -> None:
        self.leaders.pop(tp, None)


ClientFactory = Callable[[str], SimClient]
"""Creates a client with the given name."""


# --- producers ------------------------------------------------------------------------------

REFUSED = frozenset({ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.MESSAGE_TOO_LARGE})
"""Errors after which a record is certainly not written, even without idempotence."""


@dataclass(slots=True)
class _ProducerBatch:
    sends: list[SentRecord]
    base_sequence: int


@dataclass(slots=True)
class SimProducer:
    """A plain producer that writes to one partition. `writer.SimTopicWriter` uses kcluster's own
    client.

    An idempotent producer has several requests open at a time, and repeats each of them until it is
    stopped. Any other producer sends each record once."""

    client: SimClient
    tp: TopicPartition
    acks: int = -1
    is_idempotent: bool = True
    in_flight: int = 3
    records_max: int = 3
    pause_ms: tuple[int, int] = (0, 30)
    version: int = 9
    limit: int = 1_000_000
    keys: int = 0
    """The number of different keys. With 0, records have no key, and there are no tombstones."""
    label: TopicPartition | None = None
    """The partition's name in the history, if it differs from `tp`."""
    values: list[bytes] = field(default_factory=list)
    """The values to send. If empty, the producer makes its own."""
    producer_id: int = -1
    producer_epoch: int = -1
    next_sequence: int = 0
    sent: int = 0

    def produce_loop(self) -> Task:
        has_values = bool(self.values)
        while not self.client.is_stopped and self.sent < self.limit:
            if has_values and not self.values:
                return
            if self.is_idempotent and self.producer_id < 0:
                yield from self._init_producer_id()
                continue
            count = self.client.random.randint(1, self.in_flight if self.is_idempotent else 1)
            window = [self._next_batch() for _ in range(count)]
            yield from self._send_with_retries([batch for batch in window if batch.sends])
            yield Sleep(self.client.random.randint(*self.pause_ms))

    def _init_producer_id(self) -> Generator[Step, Any]:
        request = ipi.InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=1000)
        response = yield SimRequest(self.client.random_broker(), request, 4)
        if response is not None and response.error_code == 0:
            self.producer_id = response.producer_id
            self.producer_epoch = response.producer_epoch
            self.next_sequence = 0
        else:
            yield Sleep(RETRY_BACKOFF_MS)

    def _next_batch(self) -> _ProducerBatch:
        client = self.client
        tp = self.label or self.tp
        batch = _ProducerBatch([], self.next_sequence)
        for _ in range(client.random.randint(1, self.records_max)):
            if self.values:
                value = self.values.pop(0)
            elif self.limit <= self.sent:
                break
            else:
                value = f"{client.name}/{self.tp.partition}/{self.sent}".encode()
            self.sent += 1
            key = b"%d" % client.random.randrange(self.keys) if self.keys else None
            sent = SentRecord(
                producer=client.name,
                tp=tp,
                value=value,
                acks=self.acks,
                is_idempotent=self.is_idempotent,
                key=key,
            )
            sent.is_tombstone = key is not None and client.random.random() < TOMBSTONES
            client.history.sends.append(sent)
            batch.sends.append(sent)
        self.next_sequence += len(batch.sends)
        return batch

    def _send_with_retries(self, window: list[_ProducerBatch]) -> Generator[Step, Any]:
        client = self.client
        while window:
            leader = yield from client.find_leader(self.tp)
            if leader < 0:
                return
            responses = yield [
                SimRequest(leader, request, self.version, 4000, has_response=self.acks != 0)
                for request in map(self._build_produce_request, window)
            ]
            retried_batches: list[_ProducerBatch] = []
            for batch, response in zip(window, responses, strict=True):
                if not self._record_outcome(batch, response, is_first=not retried_batches):
                    retried_batches.append(batch)
            window = retried_batches
            if not window or not self.is_idempotent:
                return
            client.forget_leader(self.tp)
            if client.is_stopped:
                return
            yield Sleep(RETRY_BACKOFF_MS)

    def _build_produce_request(self, batch: _ProducerBatch) -> p.ProduceRequest:
        wall_ms = WALL_START_MS + self.client.cluster.now_ms
        records = build_batch(
            [
                Record(None if sent.is_tombstone else sent.value, sent.key, timestamp=wall_ms)
                for sent in batch.sends
            ],
            producer_id=self.producer_id,
            producer_epoch=self.producer_epoch,
            base_sequence=batch.base_sequence if self.is_idempotent else -1,
        )
        topic = p.TopicProduceData(
            name=self.tp.topic,
            topic_id=self.client.topic_ids.get(self.tp.topic, ZERO_TOPIC_ID),
            partition_data=[p.PartitionProduceData(index=self.tp.partition, records=records)],
        )
        return p.ProduceRequest(acks=self.acks, timeout_ms=1500, topic_data=[topic])

    def _record_outcome(
        self, batch: _ProducerBatch, response: p.ProduceResponse | None, *, is_first: bool
    ) -> bool:
        """Record the outcome of a batch. Returns False when it has to be sent again."""
        if response is None:
            return False
        result = response.responses[0].partition_responses[0]
        code = result.error_code
        for sent in batch.sends:
            sent.error = ErrorCode(code).name if code else ""
        if code == ErrorCode.NONE:
            for index, sent in enumerate(batch.sends):
                sent.outcome = OK
                sent.offset = result.base_offset + index if result.base_offset >= 0 else -1
            return True
        if code == ErrorCode.DUPLICATE_SEQUENCE_NUMBER and self.is_idempotent:
            for sent in batch.sends:
                sent.outcome = OK
            return True
        if self.is_idempotent:
            # The batches after a failed batch are out of order, until the failed batch is sent
            # again.
            is_after_gap = code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER and not is_first
            if code not in ASK_AGAIN and not is_after_gap:
                self.client.unexpected_errors.append(
                    f"{self.tp}: sequence {batch.base_sequence} of producer {self.producer_id} "
                    f"got the response {ErrorCode(code).name}"
                )
            return False
        if code in REFUSED:
            for sent in batch.sends:
                sent.outcome = FAIL
        return True
