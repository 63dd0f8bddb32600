"""The transactional ids that this broker coordinates: it leads their partitions of
`__transaction_state`.

Requests reach the shard of their id through `transactional_requests.py`. The code of the
coordinator is imported when the broker first leads such a partition, since many brokers never do.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import TRANSACTIONS_TOPIC
from kcluster.core import traces
from kcluster.core.broker.coordinator_topic import CoordinatorTopic
from kcluster.core.event_rate_limit import PERIOD_MS, EventRateLimit
from kcluster.core.purgatory import Deadlines
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.create_topics import CreatableTopic

if TYPE_CHECKING:
    from kcluster.core.broker.forwarding import RequestForwarder
    from kcluster.core.broker.inter_broker_client import InterBrokerClient
    from kcluster.core.broker.pending_work import PendingWork
    from kcluster.core.broker.producer_ids import ProducerIds
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.coordinators.shard import ShardLog
    from kcluster.core.coordinators.transactions.shard import TransactionShard
    from kcluster.core.coordinators.transactions.transaction import TransactionMetadata

ABORTED_PER_TURN: Final = 100
"""How many overdue transactions are aborted in one turn. This takes about 10 ms."""


class TransactionEndLogger:
    """Records an event for each transaction that a producer commits or aborts. Programs may end
    hundreds in a second, which would flood the event journal. So beyond a rate limit, only their
    number is reported."""

    def __init__(self) -> None:
        self._rate_limit = EventRateLimit()
        self._committed = 0
        self._aborted = 0
        """How many ended transactions are not reported yet."""
        self._summed_up_ms = 0

    def record_end(self, turn: Turn, id: str, partitions: int, is_commit: bool) -> None:
        if self._rate_limit.try_acquire(turn.now_ms):
            kind = traces.TransactionCommitted if is_commit else traces.TransactionAborted
            turn.trace(kind(id, partitions))
        elif is_commit:
            self._committed += 1
        else:
            self._aborted += 1

    def report_totals(self, turn: Turn) -> None:
        """Report how many transactions have ended without an event of their own, at most once in
        each period. Call this regularly."""
        if (self._committed or self._aborted) and turn.now_ms - self._summed_up_ms >= PERIOD_MS:
            turn.trace(traces.TransactionsEnded(self._committed, self._aborted))
            self._committed = self._aborted = 0
            self._summed_up_ms = turn.now_ms


class TransactionCoordinator(CoordinatorTopic["TransactionShard"]):
    def __init__(
        self,
        state: BrokerState,
        pending_work: PendingWork,
        forwards: RequestForwarder,
        deadlines: Deadlines,
        producer_ids: ProducerIds,
        bus_requests: InterBrokerClient,
    ) -> None:
        super().__init__(state, pending_work, forwards, TRANSACTIONS_TOPIC)
        self._deadlines = deadlines
        self._producer_ids = producer_ids
        self._bus_requests = bus_requests
        self.ended = TransactionEndLogger()

    def _new_shard(self, log: ShardLog) -> TransactionShard:
        from kcluster.core.coordinators.transactions.shard import (  # noqa: PLC0415 - see above
            TransactionSettings,
            TransactionShard,
        )

        state = self._state
        settings = TransactionSettings(
            max_timeout_ms=state.settings.int("transaction.max.timeout.ms"),
            expiration_ms=state.settings.int("transactional.id.expiration.ms"),
            like_kafka=state.settings.like_kafka,
        )
        shard = TransactionShard(
            log=log,
            deadlines=self._deadlines,
            settings=settings,
            image=lambda: state.image,
            new_producer_id=self._producer_ids.allocate,
            send=self._bus_requests.send,
            on_end=self.ended.record_end,
        )
        self._producer_ids.skip_ids_below(shard.first_valid_producer_id)
        return shard

    def topic_definition(self) -> CreatableTopic:
        settings = self._state.settings
        return self._define_topic(
            settings.int("transaction.state.log.num.partitions"),
            settings.int("transaction.state.log.replication.factor"),
            min_insync_replicas=settings.get_str("transaction.state.log.min.isr"),
            segment_bytes=settings.get_str("transaction.state.log.segment.bytes"),
            unclean_leader_election_enable="false",
        )

    def find(self, id: str) -> TransactionMetadata | None:
        """Return the state of a transactional id, or None if it is unknown. Raise ApiError when
        this broker does not coordinate it, or is still loading it."""
        shard = self.shard_of(id)
        if shard is None:
            raise ApiError(ErrorCode.NOT_COORDINATOR)
        shard.check_active()
        return shard.describe(id)

    def all_transactions(self) -> Iterator[tuple[str, TransactionMetadata]]:
        """Yield all transactional ids that this broker coordinates, with their states. Raise
        ApiError while some are still being loaded, because the list would be incomplete."""
        for _, shard in sorted(self.shards.items()):
            shard.check_active()
            for id, entry in shard.entries.items():
                yield id, entry.transaction

    def abort_overdue(self, turn: Turn) -> bool:
        """Abort some transactions that have lasted for longer than their timeout. Returns whether
        there may be more."""
        left = ABORTED_PER_TURN
        for shard in self.shards.values():
            left -= shard.abort_overdue(turn, left)
        return not left

    def expire_ids(self, turn: Turn) -> bool:
        """Delete some of the transactional ids that have been unused for
        `transactional.id.expiration.ms`. Return whether there may be more."""
        has_more = False
        for shard in self.shards.values():
            has_more |= shard.expire_ids(turn)
        return has_more
