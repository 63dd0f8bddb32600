"""Moves replicas for the methods of `Cluster`, and remembers the moves that nobody has awaited."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.client.number_checks import seconds_to_ms
from kcluster.cluster.connection import ClusterConnection
from kcluster.cluster.operations.reassign import (
    check_assignment,
    choose_moves,
    resolve_partition_names,
)
from kcluster.cluster.operations.reassigner import (
    RacksShared,
    Reassigner,
    ReassignmentProgress,
    Step,
)
from kcluster.cluster.operations.reassignment_plan import Move
from kcluster.cluster.operations.remove_broker import remove_broker
from kcluster.cluster.process_lookup import PartitionName
from kcluster.errors import ArgumentError

REASSIGN_S: Final = 600.0


def _warn_of_shared_racks(step: Step) -> None:
    if isinstance(step, RacksShared):
        # A UserWarning would fail the tests of users who turn warnings into errors.
        logging.getLogger("kcluster.cluster").warning(step.warning)


class Reassignments:
    """The reassignments of one `Cluster`, whose methods describe the arguments and the errors."""

    def __init__(self, connection: ClusterConnection) -> None:
        self._connection: Final = connection
        self._unawaited_moves: Sequence[Move] = ()
        """The moves that `reassign` has started without waiting for them."""

    @property
    def _reassigner(self) -> Reassigner:
        return Reassigner(self._connection.of_thread, _warn_of_shared_racks)

    def reassign(
        self,
        partitions: Sequence[PartitionName],
        *,
        to: Sequence[int],
        from_brokers: Sequence[int],
        replicas: int | None,
        balance: bool,
        assignment: Mapping[TopicPartition, list[int]] | None,
        throttle: int | None,
        dry_run: bool,
        wait: bool,
        timeout: float,
    ) -> list[Move]:
        """Choose and start the moves, and return them."""
        has_brokers = bool(to or from_brokers) or replicas is not None
        if has_brokers + balance + (assignment is not None) != 1:
            raise ArgumentError(
                "reassign needs one of to/from_brokers/replication_factor, balance, assignment"
            )
        if replicas is not None and replicas < 1:
            raise ArgumentError(f"a partition needs at least 1 replica, not {replicas}")
        reassigner = self._reassigner
        if assignment is not None:
            if partitions:
                raise ArgumentError("reassign takes either names of partitions or an assignment")
            check_assignment(assignment, reassigner.metadata_image(), self._connection.name)
        moves = choose_moves(
            reassigner, partitions, to, from_brokers, replicas, assignment=assignment
        )
        reassigner.start(moves, throttle, is_dry_run=dry_run)
        if dry_run:
            return moves
        self._forget_moves(move.tp for move in moves)
        if wait:
            reassigner.wait_and_finalize(moves, seconds_to_ms("timeout", timeout))
        else:
            self._unawaited_moves = [*self._unawaited_moves, *moves]
        return moves

    def remove_broker(
        self, broker: int, *, throttle: int | None, dry_run: bool, timeout: float
    ) -> list[Move]:
        """Move all replicas away from a broker, remove it, and return the moves."""
        timeout_ms = seconds_to_ms("timeout", timeout)
        moves = remove_broker(self._reassigner, broker, throttle, timeout_ms, is_dry_run=dry_run)
        if not dry_run:
            self._forget_moves(move.tp for move in moves)
        return moves

    def progress(self) -> list[ReassignmentProgress]:
        """Return the reassignments that are in progress."""
        return self._reassigner.progress()

    def wait(self, timeout: float) -> None:
        """Wait until no reassignment is in progress, and remove the throttle."""
        moves = self._unawaited_moves
        self._unawaited_moves = ()
        self._reassigner.wait_and_finalize(
            [], seconds_to_ms("timeout", timeout), started_earlier=moves
        )

    def cancel(self, partitions: Sequence[PartitionName]) -> list[TopicPartition]:
        """Cancel the reassignments of these partitions, or of all, and return the partitions."""
        reassigner = self._reassigner
        named = resolve_partition_names(
            partitions, reassigner.metadata_image(), self._connection.name
        )
        self._forget_moves(named)
        return reassigner.cancel(named)

    def throttle(self, bytes_per_s: int | None) -> None:
        """Change the throttle of the reassignments in progress; None or 0 removes it."""
        if bytes_per_s:
            self._reassigner.throttle_ongoing(bytes_per_s)
        else:
            self._reassigner.unthrottle()

    def forget_all_moves(self) -> None:
        """Stop awaiting any move, because a reset has deleted the partitions."""
        self._unawaited_moves = ()

    def _forget_moves(self, partitions: Iterable[TopicPartition]) -> None:
        """Stop awaiting the moves of partitions that this object has reassigned or cancelled."""
        ended = set(partitions)
        self._unawaited_moves = [move for move in self._unawaited_moves if move.tp not in ended]
