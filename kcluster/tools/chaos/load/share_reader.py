"""A reader thread of a load that is a member of a share group.

It runs the state machine of `ShareConsumer` itself, because the checker has to know when each fetch
was sent and whether it had a response. A `poll` can return the records of an earlier poll's fetch.
"""

from __future__ import annotations

import contextlib
import time
from dataclasses import dataclass

from kcluster.client import AcknowledgeType
from kcluster.client.consumer_machines import new_member_id
from kcluster.client.runners.driver import Driver
from kcluster.client_core.share_consumer import ShareConsumerCore
from kcluster.client_core.share_fetch_observer import (
    Acquisition,
    FetchReportingExchange,
    OnResponse,
)
from kcluster.client_core.share_records import AcknowledgeOutcome
from kcluster.tools.chaos.load.reader import POLL_MS, LoadReader
from kcluster.tools.chaos.load.share_deliveries import DeliveryTracker
from kcluster.tools.chaos.load_checks.share_groups import should_release


@dataclass(eq=False, repr=False, kw_only=True)
class ShareReader(LoadReader):
    """Accepts and releases records until the event `stops` is set, and then leaves the group."""

    deliveries: DeliveryTracker

    def _read_as_member(self, group: str) -> None:
        with contextlib.closing(self.target.connect()) as transport:
            exchange = FetchReportingExchange(transport.brokers(), self._track_fetch)
            core = ShareConsumerCore(exchange, group, [self.generator.topic], new_member_id())
            driver = Driver(core, transport, on_unsupported=core.on_unsupported_request)
            core.join(driver.now_ms())
            try:
                while not self.stops.is_set():
                    if not self._poll_and_acknowledge(core, driver.now_ms()):
                        driver.step(POLL_MS)
                    self._record_ack_results(core)
                    if core.membership.owned:
                        self.is_ready.set()
                    if problem := core.fatal_error or next(iter(core.problems), None):
                        raise problem
            finally:
                core.close(driver.now_ms())
                while not core.is_closed:
                    driver.step(POLL_MS)
                self._record_ack_results(core)

    def _track_fetch(self, partitions: list[int]) -> OnResponse:
        checked = {partition for partition in partitions if partition < len(self.consumed)}
        moment = self.deliveries.on_fetch_start(checked)

        def record_acquisitions(acquisitions: list[Acquisition]) -> None:
            self.deliveries.on_fetch_response(checked)
            for partition, offsets, count, accepted in acquisitions:
                if partition in checked:
                    self.deliveries.on_delivery(partition, offsets, count, moment, accepted)

        return record_acquisitions

    def _poll_and_acknowledge(self, core: ShareConsumerCore, now_ms: int) -> bool:
        """Poll, and acknowledge the records. Returns whether there were any."""
        records = core.poll(now_ms)
        next_offsets: dict[int, int] = {}
        for acquired in records:
            partition = acquired.tp.partition
            offset = acquired.record.offset
            token = self.generator.parse_record_id(acquired.record.value)
            kind = AcknowledgeType.ACCEPT
            if partition < len(self.consumed):
                self.consumed[partition].record_share_delivery(offset, token)
                next_offsets[partition] = offset + 1
                if should_release(token, acquired.delivery_count):
                    kind = AcknowledgeType.RELEASE
                else:
                    self.deliveries.on_accept_start(partition, offset)
            core.acknowledge(acquired, kind, now_ms)
        self.metrics.count_polled(len(records), time.monotonic_ns())
        self.metrics.record_consumer_positions(next_offsets.items(), time.monotonic_ns())
        return bool(records)

    def _record_ack_results(self, core: ShareConsumerCore) -> None:
        for result in core.results:
            if result.type is AcknowledgeType.ACCEPT and result.tp.partition < len(self.consumed):
                offsets = result.tp.partition, result.first_offset, result.last_offset
                if result.outcome is AcknowledgeOutcome.CONFIRMED:
                    self.deliveries.on_accept_confirmed(*offsets)
                elif result.outcome is AcknowledgeOutcome.REFUSED:
                    self.deliveries.on_accept_refused(*offsets)
        core.results.clear()
