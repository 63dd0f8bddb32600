"""Asks the supervisor's ledger which acknowledged records a command or a run has lost."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from kcluster.basics import clock
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.errors import UsageError
from kcluster.observe.build_status import build_snapshot, request_metadata_image
from kcluster.observe.loss_lists import subtract_losses
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus
from kcluster.wire.bus.losses import LedgerReport

FAILOVER_S: Final = 1.0
"""How long `find_new_after_failover` waits for new leaders."""
POLL_S: Final = 0.005


class LossWatch:
    """Create this before the first fault. It never fails: what it cannot read is unknown."""

    def __init__(self, connections: ProcessConnections) -> None:
        self._connections = connections
        self._before = self._request_report()

    def find_new(self) -> LedgerReport:
        """Return the report with only the losses that are new since the watch was created."""
        before = self._before
        if before.unknown:
            return replace(before, losses=[])
        after = self._request_report()
        if after.begun_ns == before.begun_ns:
            return replace(after, losses=subtract_losses(after.losses, before.losses))
        return replace(after, unknown=after.unknown or "the cluster was restored or started again")

    def find_new_after_failover(self) -> LedgerReport:
        """Like `find_new`, but first wait a moment for the new leaders that are about to begin."""
        deadline_s = clock.monotonic() + FAILOVER_S
        report = self.find_new()
        while report.unchecked and clock.monotonic() < deadline_s and self._is_leader_due(report):
            clock.sleep(POLL_S)
            report = self.find_new()
        return report

    def _request_report(self) -> LedgerReport:
        try:
            return self._connections.control.find_losses()
        except UsageError as error:
            return LedgerReport(begun_ns=0, unknown=error.what)

    def _is_leader_due(self, report: LedgerReport) -> bool:
        """The coordinator replaces a paused or silently killed leader only after its session."""
        try:
            description = self._connections.control.describe()
            states = [info.state for info in description.processes]
            image = request_metadata_image(self._connections.bus_client, states)
        except UsageError:
            return False
        snapshot = build_snapshot(description, image, reports={})
        unnoticed = {it.id for it in snapshot.brokers if it.state == "paused" or it.session_left_ms}
        unchecked = set(report.unchecked)
        return any(
            partition.tp in unchecked and partition.leader not in unnoticed
            for partition in partitions_that_can_be_led(snapshot)
        )


def partitions_that_can_be_led(snapshot: ClusterSnapshot) -> Iterator[PartitionStatus]:
    """Yield the partitions for which the coordinator can elect a running broker."""
    if snapshot.coordinator.state == "running":
        running = {broker.id for broker in snapshot.brokers if broker.state == "running"}
        for partition in snapshot.partitions:
            if running.intersection((*partition.isr, *partition.elr, *partition.last_known_elr)):
                yield partition
