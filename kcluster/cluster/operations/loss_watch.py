"""Asks the supervisor's ledger which acknowledged records a command or a run has lost."""

from __future__ import annotations

from collections import Counter
from typing import Final

from msgspec.structs import replace

from kcluster.basics import clock
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.errors import UsageError
from kcluster.observe.build_status import build_snapshot, request_metadata_image
from kcluster.observe.loss_lists import subtract_losses
from kcluster.observe.snapshot import PartitionStatus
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
        """Return the report with only the losses and acknowledgements that are new since the watch
        was created."""
        before = self._before
        if before.unknown:
            return replace(before, losses=[], acknowledged={})
        after = self._request_report()
        if after.begun_ns == before.begun_ns:
            return replace(
                after,
                losses=subtract_losses(after.losses, before.losses),
                acknowledged=dict(Counter(after.acknowledged) - Counter(before.acknowledged)),
            )
        return replace(after, unknown=after.unknown or "the cluster was restored or started again")

    def find_new_after_failover(self, *, waits_only_for_acks_1: bool = False) -> LedgerReport:
        """Like `find_new`, but first wait a moment for the new leaders that are about to begin.

        An ordinary failover loses only records with acks=1. So a caller that needs no proof that
        nothing is lost can return at once in any other case, with `waits_only_for_acks_1`."""
        deadline_s = clock.monotonic() + FAILOVER_S
        while True:
            asked_s = clock.monotonic()
            report = self.find_new()
            is_open = report.has_unchecked_acks_1 if waits_only_for_acks_1 else report.unchecked
            if not is_open or asked_s > deadline_s or not self._is_leader_due(report):
                return report
            # With many partitions, the requests would otherwise slow down the failover.
            clock.sleep(max(clock.monotonic() - asked_s, POLL_S))

    def _request_report(self) -> LedgerReport:
        try:
            return self._connections.control.find_losses()
        except UsageError as error:
            return LedgerReport(begun_ns=0, unknown=error.what)

    def _is_leader_due(self, report: LedgerReport) -> bool:
        """A paused or silently killed leader is replaced only when its session has expired."""
        try:
            description = self._connections.control.describe()
            states = [info.state for info in description.processes]
            image = request_metadata_image(self._connections.bus_client, states)
        except UsageError:
            return False
        snapshot = build_snapshot(description, image, reports={})
        unnoticed = {it.id for it in snapshot.brokers if it.state == "paused" or it.session_left_ms}
        running = {it.id for it in snapshot.brokers if it.state in ("starting", "running")}
        unchecked = set(report.unchecked)
        return snapshot.coordinator.state == "running" and any(
            partition.leader not in unnoticed and running & candidates_for_leader(partition)
            for partition in snapshot.partitions
            if partition.tp in unchecked
        )


def candidates_for_leader(partition: PartitionStatus) -> set[int]:
    """Return the brokers that the coordinator can elect without an unclean election."""
    return {*partition.isr, *partition.elr, *partition.last_known_elr}
