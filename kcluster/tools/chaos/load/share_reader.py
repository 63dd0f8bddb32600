"""A reader thread of a load that is a member of a share group.

It runs the state machine of `ShareConsumer` itself, because the judge has to know when each fetch
was sent and whether it had a response. A `poll` can return the records of an earlier poll's fetch.
"""

from __future__ import annotations

import contextlib
import threading
import time

from kcluster.client import AcknowledgeType
from kcluster.client.consumer_session import new_member_id
from kcluster.client.runners.driver import Driver
from kcluster.client.transport.connect import Target
from kcluster.client_core.share_consumer import ShareConsumerCore
from kcluster.client_core.share_fetch_observer import Acquisition, ObservedExchange, OnResponse
from kcluster.client_core.share_records import Outcome
from kcluster.tools.chaos.judges.share_groups import is_released
from kcluster.tools.chaos.load.deliveries import Deliveries
from kcluster.tools.chaos.load.ledger import Meter
from kcluster.tools.chaos.load.reader import POLL_MS, Reader
from kcluster.tools.chaos.load.seen import Seen
from kcluster.tools.chaos.load.workload import Workload


class ShareReader(Reader):
    """Accepts and releases records until the event `stops` is set, and then leaves the group."""

    def __init__(
        self,
        number: int,
        target: Target,
        workload: Workload,
        seen: list[Seen],
        meter: Meter,
        stops: threading.Event,
        group: str,
        deliveries: Deliveries,
    ) -> None:
        super().__init__(number, target, workload, seen, meter, stops, group)
        self._deliveries = deliveries

    def _read_as_member(self, group: str) -> None:
        with contextlib.closing(self._target.reach()) as transport:
            exchange = ObservedExchange(transport.brokers(), self._note_fetch)
            core = ShareConsumerCore(exchange, group, [self._workload.topic], new_member_id())
            driver = Driver(core, transport, on_unsupported=core.unsupported)
            core.join(driver.now_ms())
            try:
                while not self._stops.is_set():
                    if not self._poll(core, driver.now_ms()):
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

    def _note_fetch(self, partitions: list[int]) -> OnResponse:
        checked = {partition for partition in partitions if partition < len(self._seen)}
        moment = self._deliveries.fetching(checked)

        def note_response(acquisitions: list[Acquisition]) -> None:
            self._deliveries.responded(checked)
            for partition, offsets, delivery_count, accepted in acquisitions:
                if partition in checked:
                    self._deliveries.delivered(partition, offsets, delivery_count, moment, accepted)

        return note_response

    def _poll(self, core: ShareConsumerCore, now_ms: int) -> bool:
        """Poll, and acknowledge the records. Returns whether there were any."""
        taken = core.poll(now_ms)
        next_offsets: dict[int, int] = {}
        for acquired in taken:
            partition, offset = acquired.tp.partition, acquired.record.offset
            token = self._workload.token(acquired.record.value)
            kind = AcknowledgeType.ACCEPT
            if partition < len(self._seen):
                self._seen[partition].give_unordered(offset, token)
                next_offsets[partition] = offset + 1
                if is_released(token, acquired.delivery_count):
                    kind = AcknowledgeType.RELEASE
                else:
                    self._deliveries.accepting(partition, offset)
            core.acknowledge(acquired, kind, now_ms)
        self._meter.poll(len(taken), time.monotonic_ns())
        self._meter.reach(next_offsets.items(), time.monotonic_ns())
        return bool(taken)

    def _note_results(self, core: ShareConsumerCore) -> None:
        for result in core.results:
            if result.type is AcknowledgeType.ACCEPT and result.tp.partition < len(self._seen):
                offsets = result.tp.partition, result.first_offset, result.last_offset
                if result.outcome is Outcome.CONFIRMED:
                    self._deliveries.confirmed(*offsets)
                elif result.outcome is Outcome.REFUSED:
                    self._deliveries.refused(*offsets)
        core.results.clear()
