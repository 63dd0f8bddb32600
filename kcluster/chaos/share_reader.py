"""A reader thread of a load that is a member of a share group.

It runs the state machine of `ShareConsumer` itself, because the judge has to know when each fetch
was sent and whether it was answered. A `poll` can return the records of an earlier poll's fetch.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any

from kcluster.chaos.client_thread import ClientThread
from kcluster.chaos.deliveries import Deliveries
from kcluster.chaos.ledger import Meter
from kcluster.chaos.reach import Reach
from kcluster.chaos.reader import POLL_MS
from kcluster.chaos.seen import Seen
from kcluster.chaos.share_judge import is_released
from kcluster.chaos.workload import Workload
from kcluster.chaos.writer import AGAIN_S, BROKEN
from kcluster.client.consumer_session import new_member_id
from kcluster.client.driver import Driver
from kcluster.client_core.exchange import Exchange
from kcluster.client_core.share_consumer import ShareConsumerCore
from kcluster.client_core.share_records import Outcome
from kcluster.model import TopicPartition
from kcluster.wire.message import Message
from kcluster.wire.messages.share_acknowledge import AcknowledgeType
from kcluster.wire.messages.share_fetch import PartitionData, ShareFetchRequest


class _NotingExchange(Exchange):
    """Notes each ShareFetch and the offsets that it has acquired."""

    def __init__(self, brokers: list[int], deliveries: Deliveries) -> None:
        super().__init__(brokers)
        self._deliveries = deliveries

    def ask_leader(
        self,
        broker_id: int,
        partitions: Sequence[TopicPartition],
        request: Message,
        version: int,
        done: Callable[[Any, int], None],
        **times: Any,
    ) -> None:
        if isinstance(request, ShareFetchRequest):
            done = self._noting([tp.partition for tp in partitions], request, done)
        super().ask_leader(broker_id, partitions, request, version, done, **times)

    def _noting(
        self, partitions: list[int], request: ShareFetchRequest, done: Callable[[Any, int], None]
    ) -> Callable[[Any, int], None]:
        deliveries = self._deliveries
        known = {each for each in partitions if each < len(deliveries.partitions)}
        moment = deliveries.fetching(known)

        def answered(response: Any, now_ms: int) -> None:
            if response is not None:
                deliveries.answered(known)
                for data in (each for topic in response.responses for each in topic.partitions):
                    if data.partition_index in known:
                        self._note_acquired(request, data, moment)
            done(response, now_ms)

        return answered

    def _note_acquired(self, request: ShareFetchRequest, data: PartitionData, moment: int) -> None:
        accepted = [
            range(batch.first_offset, batch.last_offset + 1)
            for topic in request.topics
            for sent in topic.partitions
            if sent.partition_index == data.partition_index and not data.acknowledge_error_code
            for batch in sent.acknowledgement_batches
            if batch.acknowledge_types == [AcknowledgeType.ACCEPT]
        ]
        for each in data.acquired_records:
            offsets = range(each.first_offset, each.last_offset + 1)
            self._deliveries.delivered(
                data.partition_index, offsets, each.delivery_count, moment, accepted
            )


class ShareReader(ClientThread):
    """Accepts and releases records until the event `stops` is set, and then leaves the group."""

    def __init__(
        self,
        number: int,
        reach: Reach,
        workload: Workload,
        seen: list[Seen],
        meter: Meter,
        stops: threading.Event,
        group: str,
        deliveries: Deliveries,
    ) -> None:
        super().__init__(f"reader-{number}")
        self.is_ready = threading.Event()
        """Set when the reader has its partitions."""
        self._reach = reach
        self._workload = workload
        self._seen = seen
        self._meter = meter
        self._stops = stops
        self._group = group
        self._deliveries = deliveries

    def work(self) -> None:
        while not self._stops.is_set():
            try:
                self._read()
            except BROKEN as problem:
                self.breaks += 1
                self.problem = str(problem) or type(problem).__name__
                self._stops.wait(AGAIN_S)

    def _read(self) -> None:
        with contextlib.closing(self._reach.open()) as transport:
            exchange = _NotingExchange(transport.brokers(), self._deliveries)
            core = ShareConsumerCore(exchange, self._group, [self._workload.topic], new_member_id())
            driver = Driver(core, transport, on_unsupported=core.unsupported)
            core.join(driver.now_ms())
            try:
                while not self._stops.is_set():
                    if not self._take(core, driver.now_ms()):
                        driver.step(POLL_MS)
                    self._note_results(core)
                    if core.membership.owned:
                        self.is_ready.set()
                    if problem := core.problem or next(iter(core.problems), None):
                        raise problem
            finally:
                core.close(driver.now_ms())
                while not core.is_closed:
                    driver.step(POLL_MS)
                self._note_results(core)

    def _take(self, core: ShareConsumerCore, now_ms: int) -> bool:
        """Poll, and acknowledge the records. Returns whether there were any."""
        taken = core.poll(now_ms)
        next_offsets: dict[int, int] = {}
        for each in taken:
            partition, offset = each.tp.partition, each.record.offset
            token = self._workload.token(each.record.value)
            kind = AcknowledgeType.ACCEPT
            if partition < len(self._seen):
                self._seen[partition].give_unordered(offset, token)
                next_offsets[partition] = offset + 1
                if is_released(token, each.delivery_count):
                    kind = AcknowledgeType.RELEASE
                else:
                    self._deliveries.accepting(partition, offset)
            core.acknowledge(each, kind, now_ms)
        self._meter.poll(len(taken), time.monotonic_ns())
        self._meter.reach(next_offsets.items(), time.monotonic_ns())
        return bool(taken)

    def _note_results(self, core: ShareConsumerCore) -> None:
        for each in core.results:
            if each.type is AcknowledgeType.ACCEPT and each.tp.partition < len(self._seen):
                offsets = each.tp.partition, each.first_offset, each.last_offset
                if each.outcome is Outcome.CONFIRMED:
                    self._deliveries.confirmed(*offsets)
                elif each.outcome is Outcome.REFUSED:
                    self._deliveries.refused(*offsets)
        core.results.clear()
