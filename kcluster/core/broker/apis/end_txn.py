"""EndTxn (key 26): commits or aborts the transaction of a producer.

Versions 0-5. The response is sent when the decision is committed. The markers in the partitions
follow, so consumers see the records a little later. Up to version 1, a fenced producer gets
INVALID_PRODUCER_EPOCH in place of PRODUCER_FENCED. From version 5 on, the response has the producer
id and epoch for the next transaction (KIP-890).

The commit of a transaction with a refused write (TXN-15) gets TRANSACTION_ABORTABLE, and before
version 4 INVALID_TXN_STATE. The transaction stays open until it is aborted.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.core.broker.transactional_requests import TransactionalRequest
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.errors import ErrorCode
from kcluster.wire.messages.end_txn import EndTxnRequest, EndTxnResponse

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.transactions.shard import TransactionShard
    from kcluster.core.turn import Turn

FENCED_VERSION = 2
"""The first version with PRODUCER_FENCED."""

ABORTABLE_VERSION = 4
"""The first version with TRANSACTION_ABORTABLE."""

RAISING_VERSION = 5
"""The first version that raises the producer epoch."""


def handle(
    broker: BrokerContext, call: Call, request: EndTxnRequest, turn: Turn
) -> EndTxnResponse | None:
    id = request.transactional_id
    if not id:
        return EndTxnResponse(error_code=ErrorCode.INVALID_REQUEST)

    def end_transaction(
        later_turn: Turn, shard: TransactionShard, pending_request: TransactionalRequest
    ) -> None:
        producer = ProducerIdAndEpoch(request.producer_id, request.producer_epoch)
        raises_epoch = call.header.api_version >= RAISING_VERSION
        end = shard.end_transaction_v2 if raises_epoch else shard.end_transaction
        end(later_turn, id, producer, pending_request.respond_or_retry, commits=request.committed)

    def respond(later_turn: Turn, error: ErrorCode, successor: ProducerIdAndEpoch | None) -> None:
        if error == ErrorCode.TRANSACTION_ABORTABLE and call.header.api_version < ABORTABLE_VERSION:
            error = ErrorCode.INVALID_TXN_STATE
        response = EndTxnResponse(error_code=error)
        if successor is not None and not error:
            response.producer_id, response.producer_epoch = successor
        call.respond(later_turn, response)

    broker.transactional_requests.serve(
        call=call,
        turn=turn,
        id=id,
        fenced_version=FENCED_VERSION,
        handler=end_transaction,
        respond=respond,
    )
    return None
