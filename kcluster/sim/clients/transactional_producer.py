"""A simulated program that writes in transactions, with the state machine of kcluster's own client.

It exits when its producer cannot continue, usually because it was fenced. Every response of a
broker is checked: an error needs a reason.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from dataclasses import dataclass
from typing import Any, Final

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.admin import AdminCore
from kcluster.client_core.coordinator_connection import GROUP, TRANSACTION
from kcluster.client_core.exchange import OutgoingRequest
from kcluster.client_core.group_operations import committed
from kcluster.client_core.producer import ProducerCore, ProducerSettings
from kcluster.client_core.producer_transactions import ProducerTransactions
from kcluster.client_core.transaction_errors import FENCED
from kcluster.client_core.transaction_offsets import ConsumerGroupMetadata
from kcluster.errors import RETRIABLE, ErrorCode
from kcluster.guarantee_checks.history import FAIL, OK, UNKNOWN, SentRecord
from kcluster.guarantee_checks.observations import require
from kcluster.guarantee_checks.transaction_rules import ProducerEpochChecker
from kcluster.sim.clients.application import OnResponse
from kcluster.sim.clients.group_members import CoordinatorTracker
from kcluster.sim.clients.sim_client import SimClient, Sleep, Step, Task
from kcluster.sim.clients.writer import (
    POLL_MS,
    REQUEST_MS,
    ProducerApplication,
    produce_error_codes,
)
from kcluster.sim.state_checks.exactly_once import MARK
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.add_offsets_to_txn import AddOffsetsToTxnResponse
from kcluster.wire.messages.add_partitions_to_txn import AddPartitionsToTxnResponse
from kcluster.wire.messages.api_versions import ApiVersionsResponse
from kcluster.wire.messages.end_txn import EndTxnRequest, EndTxnResponse
from kcluster.wire.messages.init_producer_id import InitProducerIdResponse
from kcluster.wire.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from kcluster.wire.messages.produce import ProduceRequest, ProduceResponse
from kcluster.wire.messages.txn_offset_commit import TxnOffsetCommitRequest, TxnOffsetCommitResponse

OPEN_LONGER: Final = 0.3
"""The fraction of transactions that stay open for a while, so that more can happen to them."""
MAY_BE_LATE: Final = {
    1: (ProduceRequest,),
    2: (ProduceRequest, EndTxnRequest, TxnOffsetCommitRequest),
}
"""The requests that may be late, by version of the protocol. In version 1, a late EndTxn ends the
next transaction of its producer (KAFKA-17754)."""
OUT: Final = FENCED | {
    # The last epoch was used, so the successor has another producer id.
    ErrorCode.INVALID_PRODUCER_ID_MAPPING
}
"""The errors that tell a producer that it is fenced."""
FOR_EVER_MS: Final = 1_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionalIdPlan:
    """The randomly chosen behaviour of the producers of one transactional id."""

    id: str
    partitions: tuple[TopicPartition, ...]
    version: int
    """The version of the protocol of transactions: 1 or 2."""
    timeout_ms: int
    """After this time, the coordinator aborts a transaction."""
    delivery_ms: int
    """After this time, the producer gives up records, or the end of a transaction."""
    pause_ms: tuple[int, int]
    aborts: float
    """The fraction of transactions that the producer aborts."""
    stalls: float
    """The fraction of transactions that last for longer than `timeout_ms`."""
    keys: int
    """The number of different keys; 0 when records have no key."""
    has_input: bool
    """Whether each transaction also commits an offset, see `exactly_once`."""
    commits_max: int = 1_000_000
    """A producer ends after this number of committed transactions."""


class SimTransactionalProducer(ProducerApplication):
    def __init__(
        self,
        client: SimClient,
        plan: TransactionalIdPlan,
        epoch_checker: ProducerEpochChecker,
        coordinators: dict[int, CoordinatorTracker],
        *,
        has_rival: bool,
    ) -> None:
        """Create a producer that follows `plan`. `coordinators` tracks the real group and
        transaction coordinators, by FindCoordinator key type."""
        super().__init__(client)
        self._may_be_late = MAY_BE_LATE[plan.version]
        self.plan = plan
        self.has_rival = has_rival
        """There is or was another producer with this transactional id. One of its requests may
        still be under way."""
        self.commits = 0
        """How many transactions the producer has committed."""
        self._epoch_checker = epoch_checker
        self._coordinators = coordinators
        self._began_ms = 0
        """When the current transaction began."""
        self._sends: list[SentRecord] = []
        """The records of the current transaction."""
        self._gives_up = False
        """Whether the program aborts the current transaction while a late request is under way."""
        self._number = 0
        """The next number of the input to process."""
        settings = ProducerSettings(
            delivery_timeout_ms=plan.delivery_ms,
            request_ms=REQUEST_MS,
            transactional_id=plan.id,
            transaction_timeout_ms=plan.timeout_ms,
        )
        core = self._create_core(settings)
        assert core.transactions is not None
        self._transactions: ProducerTransactions = core.transactions

    @property
    def has_stopped(self) -> bool:
        return (
            self.core is None
            or self.client.is_stopped
            or self._transactions.problem is not None
            or self.commits >= self.plan.commits_max
        )

    def transaction_loop(self) -> Task:
        core = self.core
        assert core is not None
        self._tick()
        yield from self._wait_until(lambda: self._transactions.can_begin)
        if self.plan.has_input:
            yield from self._fetch_input_offset()
        while not self.has_stopped:
            yield from self._run_transaction(core)
            yield Sleep(self._random.randint(*self.plan.pause_ms))
            yield from self._wait_until(lambda: self._transactions.can_begin)
        if self._transactions.problem is not None:
            self.client.cluster.log_line(f"{self.client.name}: {self._transactions.problem}")
        self.core = None

    def _wait_until(self, condition: Callable[[], bool]) -> Generator[Step, Any]:
        """Wait until the condition holds or the producer has ended."""
        while not (condition() or self.has_stopped):
            yield Sleep(POLL_MS)

    def _run_transaction(self, core: ProducerCore) -> Generator[Step, Any]:
        chance = self._random
        plan = self.plan
        transactions = self._transactions
        self._sends = []
        self._began_ms = self._now_ms
        self._gives_up = False
        transactions.begin(self._now_ms)
        for _ in range(chance.choice([1, 1, 2, 3])):
            if transactions.must_drop_records or self._gives_up or self.has_stopped:
                break
            count = chance.randint(1, len(plan.partitions))
            for tp in sorted(chance.sample(plan.partitions, count)):
                for _ in range(chance.choice([1, 1, 3])):
                    has_number = plan.has_input and not self._sends
                    mark = MARK + b"%d" % self._number if has_number else b""
                    sent = self._send_record(tp, plan.keys, mark)
                    # It stays so unless the producer asks for a commit.
                    sent.outcome = FAIL
                    self._sends.append(sent)
            self._tick()
            if chance.random() < 0.8:
                yield from self._wait_until(lambda: core.is_idle or self._gives_up)
        is_open = not (transactions.must_drop_records or self._gives_up or self.has_stopped)
        if plan.has_input and is_open:
            offsets = {plan.partitions[0]: self._number + 1}
            transactions.send_offsets(ConsumerGroupMetadata(plan.id), offsets)
            core.flush(self._now_ms)
            self._run_pending_work()
            yield from self._wait_until(lambda: transactions.is_send_offsets_done)
        if self._gives_up:
            pass
        elif chance.random() < plan.stalls:
            yield Sleep(plan.timeout_ms + chance.randint(0, 500))
        elif chance.random() < OPEN_LONGER:
            yield Sleep(chance.randint(0, plan.timeout_ms // 2))
        if not self.has_stopped:
            commits = not self._gives_up and chance.random() > plan.aborts
            yield from self._end_transaction(core, commits=commits)

    def _end_transaction(self, core: ProducerCore, *, commits: bool) -> Generator[Step, Any]:
        transactions = self._transactions
        if commits:
            transactions.commit(self._now_ms)
        else:
            transactions.abort()
        core.flush(self._now_ms)
        self._run_pending_work()
        yield from self._wait_until(lambda: transactions.has_ended)
        problem = transactions.problem
        if not transactions.has_ended or transactions.is_commit_unknown:
            return
        is_committed = commits and problem is None and transactions.failure is None
        for sent in self._sends:
            sent.outcome = OK if is_committed else FAIL
        if is_committed:
            if self.plan.has_input:
                number = self._number + 1
                yield from self._fetch_input_offset()
                require(
                    self._number >= number or self.has_stopped,
                    "TXN-12",
                    "no offset is returned that a transaction has replaced",
                    lambda: f"{self.plan.id} has committed {number}, and gets {self._number}",
                )
            self.commits += 1

    def _fetch_input_offset(self) -> Generator[Step, Any]:
        """Fetch the committed input offset, to continue where the last committed transaction has
        ended."""
        if self.core is None:
            return
        tp = self.plan.partitions[0]
        operation = committed(self.plan.id, [tp], require_stable=True)
        running = AdminCore(self.core.exchange).start(operation, self._now_ms, FOR_EVER_MS)
        self._run_pending_work()
        yield from self._wait_until(lambda: running.is_done)
        if running.error is not None:
            self.client.unexpected_errors.append(f"{self.client.name}: {running.error}")
        if running.result is not None:
            self._number = running.result.get(tp, 0)

    # --- requests and replies ---------------------------------------------------------------

    def _send_delay_ms(self, request: Message) -> int:
        late_ms = super()._send_delay_ms(request)
        if late_ms and isinstance(request, ProduceRequest):
            self._gives_up = self._random.random() < 0.5
        return late_ms

    def _is_coordinator_deposed(self, outgoing: OutgoingRequest) -> bool:
        if isinstance(outgoing.request, ProduceRequest):
            return False
        is_of_group = isinstance(outgoing.request, OffsetFetchRequest | TxnOffsetCommitRequest)
        coordinators = self._coordinators[GROUP if is_of_group else TRANSACTION]
        return coordinators.is_deposed(outgoing.broker_id, self.plan.id)

    def _on_request_sent(self, outgoing: OutgoingRequest) -> OnResponse:
        request = outgoing.request
        asked_us = self.client.cluster.scheduler.now_us
        if isinstance(request, EndTxnRequest) and request.committed:
            for sent in self._sends:
                sent.outcome = UNKNOWN
        # A leader may still ask the previous coordinator, which does not know this transaction.
        knows_coordinator = self._coordinators[TRANSACTION].broker_knows_coordinator
        is_produce = isinstance(request, ProduceRequest)
        is_unsure = is_produce and not knows_coordinator(outgoing.broker_id, self.plan.id)

        def on_response(response: Message | None, is_old: bool) -> Message | None:
            match response:
                case OffsetFetchResponse() if is_old:
                    # As in Kafka, a previous coordinator does not know the latest offsets.
                    return None
                case ApiVersionsResponse() if self.plan.version == 1:
                    response.finalized_features = []
                case InitProducerIdResponse(error_code=0):
                    self._record_producer_epoch(response)
                case EndTxnResponse(error_code=0):
                    assert isinstance(request, EndTxnRequest)
                    producer = request.producer_id, request.producer_epoch
                    self._epoch_checker.check_not_fenced(producer, asked_us)
                    if response.producer_id >= 0:
                        self._record_producer_epoch(response)
            for code in response_error_codes(response) - RETRIABLE:
                is_abortable = code == ErrorCode.TRANSACTION_ABORTABLE
                is_excused = is_abortable if is_unsure else is_old
                if not (is_excused or (code in OUT and self._may_be_fenced)):
                    self.client.unexpected_errors.append(
                        f"{self.client.name} {self._transactions.current}: "
                        f"{type(request).__name__} got {code.name}"
                    )
            return response

        return on_response

    def _record_producer_epoch(self, response: InitProducerIdResponse | EndTxnResponse) -> None:
        """Record the producer id and epoch that the response has for the next transaction."""
        producer = response.producer_id, response.producer_epoch
        now_us = self.client.cluster.scheduler.now_us
        self._epoch_checker.check_init_response(producer, self.client.name, now_us)
        self.client.log_line(f"is {producer}")

    @property
    def _may_be_fenced(self) -> bool:
        """Whether this producer may have been fenced for a valid reason: another producer, or a
        transaction that lasts too long. A new coordinator compares the start of the transaction
        with its own clock."""
        return (
            self.has_rival
            or self.client.cluster.ahead_ms > 0
            or self._now_ms - self._began_ms >= self.plan.timeout_ms
            or any(process.wall_skew_ms for process in self.client.cluster.processes.values())
        )


def response_error_codes(response: Message | None) -> set[ErrorCode]:
    """The errors in a response of a transaction coordinator, a group coordinator or a leader."""
    match response:
        case ProduceResponse():
            return produce_error_codes(response)
        case AddPartitionsToTxnResponse():
            codes = {
                result.partition_error_code
                for topic in response.results_by_topic_v3_and_below
                for result in topic.results_by_partition
            }
        case TxnOffsetCommitResponse():
            codes = {part.error_code for topic in response.topics for part in topic.partitions}
        case InitProducerIdResponse() | AddOffsetsToTxnResponse() | EndTxnResponse():
            codes = {response.error_code}
        case _:
            codes = set()
    return {ErrorCode(code) for code in codes if code}
