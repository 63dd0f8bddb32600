"""Reports which transactions are open in this broker's logs, and which its coordinator will end.

`kcluster/observe/hanging.py` compares the reports of all brokers. A log has only the timestamps of
clients, which can be any time, so the broker notes when it first sees a transaction open.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from kcluster.core.coordinators.shard import ShardPhase
from kcluster.wire.bus import monitoring

if TYPE_CHECKING:
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.broker.transactions import TransactionCoordinator
    from kcluster.core.replication.replica import Replica
    from kcluster.core.turn import Turn

REPORTED_MAX: Final = 5_000
"""The most entries in each list of a report."""


class TransactionReporter:
    def __init__(self, state: BrokerState, coordinator: TransactionCoordinator) -> None:
        self._state = state
        self._coordinator = coordinator
        self._seen_ms: dict[tuple[Replica, int, int], int] = {}
        """When each open transaction was first seen, by replica, producer id and first offset."""

    def note_open_transactions(self, turn: Turn) -> None:
        """Note the time for new transactions, and forget those that have ended. Followers do so
        too, so that a transaction keeps its age when the leader changes."""
        real_ms = _real_ms(turn)
        keys = (
            (replica, producer_id, first_offset)
            for replica in self._state.replicas.values()
            for producer_id, first_offset in replica.log.producers.transactions.open.items()
        )
        self._seen_ms = {key: self._seen_ms.get(key, real_ms) for key in keys}

    def oldest_transaction(self, replica: Replica) -> monitoring.OldestTransaction | None:
        """Describe the first open transaction of a log. Call `report` first."""
        producers = replica.log.producers
        for producer_id, first_offset in producers.transactions.open.items():
            return monitoring.OldestTransaction(
                first_offset=first_offset,
                producer_id=producer_id,
                seen_ms=self._seen_ms[replica, producer_id, first_offset],
            )
        return None

    def report(self, turn: Turn) -> monitoring.TransactionReport | None:
        """Return None if the broker has neither open transactions nor transactional ids."""
        self.note_open_transactions(turn)
        in_logs = [
            monitoring.LoggedTransaction(
                tp=replica.tp,
                leader_epoch=replica.leader_epoch,
                producer_id=producer_id,
                first_offset=first_offset,
                seen_ms=seen_ms,
            )
            for (replica, producer_id, first_offset), seen_ms in self._seen_ms.items()
            if replica.leader is not None and not replica.offline
        ]
        shards = [s for s in self._coordinator.shards.values() if s.phase is ShardPhase.ACTIVE]
        if not in_logs and not shards:
            return None
        in_logs.sort(key=lambda transaction: transaction.seen_ms)
        pairs = (
            (entry.transaction.producer.id, tp)
            for shard in shards
            for entry in shard.open.values()
            for tp in sorted(entry.transaction.partitions)
        )
        covered = list(islice(pairs, REPORTED_MAX))
        epochs = {shard.log.tp.partition: shard.log.leader_epoch for shard in shards}
        return monitoring.TransactionReport(
            at_ms=_real_ms(turn),
            in_logs=in_logs[:REPORTED_MAX],
            covered=covered,
            complete_shards=epochs if len(covered) < REPORTED_MAX else {},
        )


def _real_ms(turn: Turn) -> int:
    return turn.wall_ms - turn.clock.ahead_ms
