"""A simulated program that writes records with the state machine of `kcluster produce`.

A record that the state machine gives up after `delivery_ms` has an unknown outcome.
"""

from __future__ import annotations

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.exchange import ASK_AGAIN, OutgoingRequest
from kcluster.client_core.producer import Delivery, FailedBatch, ProducerCore, ProducerSettings
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.history import OK, SentRecord
from kcluster.sim.clients.application import OnResponse, SimApplication
from kcluster.sim.clients.sim_client import TOMBSTONES, SimClient, Sleep, Task
from kcluster.sim.world import WALL_START_MS
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.produce import ProduceRequest, ProduceResponse

POLL_MS = 2
"""How often a program checks whether the state machine has done what it waits for."""
REQUEST_MS = 1_500
"""How long a leader waits for the other replicas."""
LATE = 0.1
"""The fraction of late requests, see `SimRequest.late_ms`."""
ANY_PARTITION = -1
"""The state machine chooses the partition of each record."""


class ProducerApplication(SimApplication[ProducerCore]):
    """A program that sends records and records them in the history."""

    _may_be_late: tuple[type[Message], ...] = (ProduceRequest,)
    """The kinds of requests that may arrive when the client has given them up."""
    _count = 0

    def _create_core(self, settings: ProducerSettings) -> ProducerCore:
        self.core = core = ProducerCore(self._new_request_exchange(), settings, self._random)
        return core

    def _send_record(
        self, tp: TopicPartition, key_count: int, value_suffix: bytes = b""
    ) -> SentRecord:
        """Pass a new record to the producer, and add it to the history.

        Its key is one of `key_count` random keys, or None if `key_count` is 0. Its value is unique
        and ends with `value_suffix`. A record with a key and no suffix may be sent as a tombstone
        instead."""
        assert self.core is not None
        chance = self._random
        client = self.client
        key = b"%d" % chance.randrange(key_count) if key_count else None
        is_tombstone = key is not None and not value_suffix and chance.random() < TOMBSTONES
        value = f"{client.name}/{self._count}".encode() + value_suffix
        self._count += 1
        acks = self.core.settings.acks
        sent = SentRecord(
            producer=client.name, tp=tp, value=value, acks=acks, key=key, is_tombstone=is_tombstone
        )
        client.history.sends.append(sent)
        self.core.send(
            tp.topic,
            None if is_tombstone else value,
            key,
            partition=None if tp.partition == ANY_PARTITION else tp.partition,
            timestamp_ms=WALL_START_MS + self._now_ms,
            now_ms=self._now_ms,
            on_delivery=lambda delivery: self._on_delivery(sent, delivery),
        )
        return sent

    def _send_delay_ms(self, request: Message) -> int:
        if not isinstance(request, self._may_be_late) or self._random.random() >= LATE:
            return 0
        return self._random.choice([150, 1_000, 4_000])

    def _on_delivery(self, sent: SentRecord, delivery: Delivery) -> None:
        sent.tp = delivery.tp or sent.tp
        sent.offset = delivery.offset

    def _handle_core_output(self, core: ProducerCore) -> None:
        callbacks = core.callbacks
        core.callbacks = []
        for callback, delivery in callbacks:
            callback(delivery)


class SimTopicWriter(ProducerApplication):
    """Writes to a topic until its client is stopped."""

    def __init__(self, client: SimClient, tp: TopicPartition, keys: int) -> None:
        """Choose the settings at random, including whether the program writes only to `tp` or to
        all partitions of its topic."""
        super().__init__(client)
        choice = self._random.choice
        self._tp = choice([tp, TopicPartition(tp.topic, ANY_PARTITION)])
        self._keys = keys
        self._records_max = choice([1, 3, 10])
        self._pause_ms = choice([(10, 100), (0, 400), (100, 700)])
        self.settings = ProducerSettings(
            linger_ms=choice([0, 5, 50]),
            batch_bytes=choice([150, 65_536]),
            buffer_bytes=choice([200, 1_000]),
            delivery_timeout_ms=choice([1_000, 5_000, 60_000]),
            request_ms=REQUEST_MS,
        )

    def produce_loop(self) -> Task:
        core = self._create_core(self.settings)
        chance = self._random
        while not self.client.is_stopped:
            for _ in range(chance.randint(1, self._records_max)):
                if not core.is_full:
                    self._send_record(self._tp, self._keys)
            self._tick()
            yield Sleep(chance.randint(*self._pause_ms))
        core.flush(self._now_ms)
        self._run_pending_work()
        while not core.is_idle:
            yield Sleep(POLL_MS)
        self.core = None

    def _on_delivery(self, sent: SentRecord, delivery: Delivery) -> None:
        super()._on_delivery(sent, delivery)
        error = delivery.error
        if error is None:
            sent.outcome = OK
        else:
            sent.error = error.code.name

    def _on_request_sent(self, outgoing: OutgoingRequest) -> OnResponse:
        def on_response(response: Message | None, is_old: bool) -> Message | None:
            if isinstance(response, ProduceResponse):
                # The client recovers from OUT_OF_ORDER_SEQUENCE_NUMBER, which must not happen here.
                expected = ASK_AGAIN | {ErrorCode.DUPLICATE_SEQUENCE_NUMBER}
                for code in produce_error_codes(response) - expected:
                    self.client.unexpected_errors.append(f"{self.client.name} got {code.name}")
            return response

        return on_response

    def _handle_core_output(self, core: ProducerCore) -> None:
        super()._handle_core_output(core)
        for event in core.events:
            if isinstance(event, FailedBatch) and event.code != ErrorCode.REQUEST_TIMED_OUT:
                self.client.unexpected_errors.append(f"{self.client.name}: {event}")
        core.events.clear()


def produce_error_codes(response: ProduceResponse) -> set[ErrorCode]:
    return {
        ErrorCode(partition.error_code)
        for topic in response.responses
        for partition in topic.partition_responses
        if partition.error_code
    }
