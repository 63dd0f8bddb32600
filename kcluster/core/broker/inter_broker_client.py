"""Sends requests to other brokers, over ZeroMQ.

    InterBrokerClient.send --KafkaRequest--> RequestAdmission --> handler of the API
              done <-----KafkaResponse-------------------- response

The transaction coordinator sends WriteTxnMarkers in this way to the leaders of partitions. Dead
letters of share groups go there with Produce. A broker also sends such requests to itself, so there
is one way for all leaders. Commands for the share coordinator have a message of their own, and wait
for their response in the same way.

Messages may be lost, so a request without a response ends after `RESPONSE_MS`, or when the broker's
process has exited. The sender may then repeat it. When it has got a response, no earlier request
may have an effect any more: a late marker would end the next transaction of the same producer. So a
broker serves the Kafka requests of another broker at once and in order, or never.

Behind a slow disk, every response may take longer than `RESPONSE_MS`, and no repetition would ever
succeed. So a request waits longer if the other broker has just responded slowly, even too late, and
is not fenced. A prompt response does not show that the fault is over, because only the partitions
with a slow follower may be slow. It does show this for the partitions whose markers it confirms, so
their next markers have the usual wait.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from kcluster.basics.partitions import TopicPartition
from kcluster.core.purgatory import Deadlines, Waiter
from kcluster.core.turn import MessageReceived, Turn
from kcluster.wire.apis import api_of
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import SIZE, parse_response_header, request_frame
from kcluster.wire.codec.message import Message, decode
from kcluster.wire.messages.write_txn_markers import WriteTxnMarkersRequest

if TYPE_CHECKING:
    from kcluster.core.broker.peer_liveness import PeerProcesses
    from kcluster.core.broker.state import BrokerState

RESPONSE_MS: Final = 3_000
"""How long a broker waits for a response from another broker."""

SLOW_RESPONSE_FACTOR: Final = 4
"""A request waits this many times as long as a recent slow response took. A marker needs more turns
of the other broker than some other requests."""

SLOW_RESPONSE_MAX_MS: Final = 30_000
"""The longest wait for a slow broker, and how long a slow response is remembered. This is the
default of Kafka's `request.timeout.ms`."""

RECHECK_MS: Final = 250
"""How often an overdue request checks whether it should still wait for a slow broker."""

SEND_TIMES_KEPT: Final = 1000
"""How many requests without a response are remembered, to measure the time of a late response."""

OnResponse = Callable[[Turn, Any], None]
"""(turn, response). The response is None when none has arrived."""
OnPayload = Callable[[Turn, memoryview | None], None]
"""Called with the turn and the bytes of the response, or None when none has arrived."""


class SentRequest(NamedTuple):
    sent_ms: int
    partitions: frozenset[TopicPartition]
    """The partitions that get a marker. The set is empty for all other requests."""


class OpenBusRequest(Waiter):
    requests: InterBrokerClient
    correlation: int
    broker_id: int
    done: OnPayload
    sent: SentRequest

    def expire(self, turn: Turn) -> None:
        self.requests.on_overdue(turn, self)


class ResponseTime(NamedTuple):
    took_ms: int
    arrived_ms: int
    prompt_partitions: set[TopicPartition]
    """The partitions whose markers the broker has confirmed promptly since this response."""


class InterBrokerClient:
    def __init__(self, state: BrokerState, peers: PeerProcesses, deadlines: Deadlines) -> None:
        self._state = state
        self._peers = peers
        self._deadlines = deadlines
        self._open: dict[int, OpenBusRequest] = {}
        """The requests that wait for a response, by correlation id."""
        self._sent: dict[int, SentRequest] = {}
        """The last requests that have no response, by correlation id."""
        self._last_responses: dict[int, ResponseTime] = {}
        """The time of a recent response of each broker; see `_note_response_time`."""
        self._next_number = state.first_number

    def send(
        self,
        turn: Turn,
        broker_id: int,
        request: Message,
        done: OnResponse,
        wait_ms: int = RESPONSE_MS,
    ) -> None:
        """Send a request to a broker, in the highest version. `done` is called once, in a later
        turn."""
        api = api_of(request)
        version = api.versions.high

        def decode_response(later_turn: Turn, frame: memoryview | None) -> None:
            if frame is None:
                done(later_turn, None)
            else:
                _, position = parse_response_header(frame, api.key, version)
                done(later_turn, decode(api.response_class, frame, version, position))

        number, correlation = self._track_request(
            turn, broker_id, decode_response, wait_ms, _marked_partitions(request)
        )
        parts = request_frame(request, version, correlation, None)
        turn.send(broker_id, bus.KafkaRequest(number), [b"".join(parts)[SIZE.size :]])

    def send_share_commands(
        self, turn: Turn, broker_id: int, commands: bytes, done: OnPayload
    ) -> None:
        """Send encoded commands (`wire/bus/share_commands.py`) to the share coordinator on a
        broker. `done` is called once, later, with the bytes of the response, or with None if none
        arrives."""
        _, correlation = self._track_request(turn, broker_id, done, RESPONSE_MS, frozenset())
        turn.send(broker_id, bus.ShareRequest(correlation), [commands])

    def _track_request(
        self,
        turn: Turn,
        broker_id: int,
        done: OnPayload,
        wait_ms: int,
        partitions: frozenset[TopicPartition],
    ) -> tuple[int, int]:
        """Register the next request as open, with a deadline for its response. Return its number
        and correlation id."""
        number = self._next_number
        self._next_number += 1
        # Correlation ids have 32 bits, with a sign. A late response to the previous incarnation
        # must not be taken for a response to this incarnation.
        correlation = ((self._state.incarnation & 0x7FF) << 20) | (number & 0xFFFFF)
        sent = SentRequest(turn.now_ms, partitions)
        open_request = OpenBusRequest(self, correlation, broker_id, done, sent)
        self._open[correlation] = open_request
        self._sent[correlation] = sent
        if len(self._sent) > SEND_TIMES_KEPT:
            del self._sent[next(iter(self._sent))]
        self._deadlines.add(turn, 1 if self._peers.is_dead(broker_id) else wait_ms, open_request)
        return number, correlation

    def on_response(
        self, message: bus.KafkaResponse | bus.ShareResponse, received: MessageReceived, turn: Turn
    ) -> None:
        if not received.payload:
            return
        payload = memoryview(received.payload[0])
        if isinstance(message, bus.ShareResponse):
            correlation = message.correlation
        else:
            correlation = int.from_bytes(payload[: SIZE.size], "big")
        if correlation in self._sent:
            self._note_response_time(received.source, self._sent.pop(correlation), turn.now_ms)
        waiting = self._open.get(correlation)
        if waiting is not None and waiting.broker_id == received.source:
            self.finish_request(turn, waiting, payload)

    def _note_response_time(self, broker_id: int, sent: SentRequest, now_ms: int) -> None:
        """Remember how long a response took. A much quicker response does not replace a recent slow
        one, because only the requests for partitions with a slow follower may be slow."""
        time = ResponseTime(now_ms - sent.sent_ms, arrived_ms=now_ms, prompt_partitions=set())
        last = self._last_responses.get(broker_id, time)
        is_outdated = time.arrived_ms - last.arrived_ms >= SLOW_RESPONSE_MAX_MS
        if is_outdated or 2 * time.took_ms >= last.took_ms:
            self._last_responses[broker_id] = time
        elif SLOW_RESPONSE_FACTOR * time.took_ms <= RESPONSE_MS:
            last.prompt_partitions.update(sent.partitions)
        else:
            last.prompt_partitions.difference_update(sent.partitions)

    def on_overdue(self, turn: Turn, open_request: OpenBusRequest) -> None:
        """End a request without a response, unless its broker is known to be slow."""
        broker_id = open_request.broker_id
        last = self._last_responses.get(broker_id)
        if last is not None and self._state.image.is_alive(broker_id):
            sent = open_request.sent
            has_recovered = bool(sent.partitions) and sent.partitions <= last.prompt_partitions
            expected_ms = sent.sent_ms + SLOW_RESPONSE_FACTOR * last.took_ms
            known_since_ms = min(sent.sent_ms, last.arrived_ms)
            deadline_ms = min(expected_ms, known_since_ms + SLOW_RESPONSE_MAX_MS)
            if not has_recovered and turn.now_ms < deadline_ms:
                self._deadlines.add(turn, RECHECK_MS, open_request)
                return
        self.finish_request(turn, open_request, None)

    def on_broker_died(self, broker_id: int, turn: Turn) -> None:
        self._last_responses.pop(broker_id, None)
        for waiting in [sent for sent in self._open.values() if sent.broker_id == broker_id]:
            self.finish_request(turn, waiting, None)

    def finish_request(
        self, turn: Turn, open_request: OpenBusRequest, response: memoryview | None
    ) -> None:
        self._deadlines.remove(open_request)
        del self._open[open_request.correlation]
        open_request.done(turn, response)


def _marked_partitions(request: Message) -> frozenset[TopicPartition]:
    """Return the partitions to which a request writes transaction markers."""
    if not isinstance(request, WriteTxnMarkersRequest):
        return frozenset()
    return frozenset(
        TopicPartition(topic.name, index)
        for marker in request.markers
        for topic in marker.topics
        for index in topic.partition_indexes
    )
