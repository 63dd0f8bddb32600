"""What a transactional producer does after each error of a broker.

    RETRY   the coordinator is moving or busy: the request is sent again
    ABORT   the transaction can only be aborted. The producer can begin another one
    STOP    the producer cannot continue

The tables agree with TransactionManager.java of Apache Kafka 4.3 (KIP-98, KIP-360, KIP-1050).
"""

from __future__ import annotations

import enum
from typing import Final

from kcluster.errors import RETRIABLE, ErrorCode
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from kcluster.wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from kcluster.wire.messages.end_txn import EndTxnRequest
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest
from kcluster.wire.messages.produce import ProduceRequest
from kcluster.wire.messages.txn_offset_commit import TxnOffsetCommitRequest


class ErrorAction(enum.Enum):
    RETRY = "retry"
    ABORT = "abort"
    STOP = "stop"


FENCED: Final = frozenset({ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH})

ABORTED_BY: Final[dict[type[Message], set[ErrorCode]]] = {
    FindCoordinatorRequest: {ErrorCode.GROUP_AUTHORIZATION_FAILED, ErrorCode.TRANSACTION_ABORTABLE},
    AddOffsetsToTxnRequest: {
        ErrorCode.UNKNOWN_PRODUCER_ID,
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.TRANSACTION_ABORTABLE,
    },
    TxnOffsetCommitRequest: {
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.FENCED_INSTANCE_ID,
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.TRANSACTION_ABORTABLE,
    },
    EndTxnRequest: {ErrorCode.UNKNOWN_PRODUCER_ID, ErrorCode.TRANSACTION_ABORTABLE},
}
"""Errors after which the transaction is aborted. All others stop the producer."""

STOPPED_BY: Final[dict[type[Message], set[ErrorCode]]] = {
    AddPartitionsToTxnRequest: {
        *FENCED,
        ErrorCode.INVALID_TXN_STATE,
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
        ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    },
    # After INVALID_PRODUCER_EPOCH, the coordinator says whether the producer is fenced.
    ProduceRequest: {
        ErrorCode.PRODUCER_FENCED,
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
        ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
        ErrorCode.UNSUPPORTED_VERSION,
    },
}
"""Errors after which the producer stops. All others abort the transaction."""

REPEATABLE: Final = FENCED | {
    ErrorCode.UNKNOWN_PRODUCER_ID,
    ErrorCode.TRANSACTION_ABORTABLE,
    ErrorCode.LEADER_NOT_AVAILABLE,
    ErrorCode.INVALID_TXN_STATE,
    ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
    ErrorCode.REQUEST_TIMED_OUT,
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.UNKNOWN_MEMBER_ID,
}
"""The errors after which an aborted transaction may succeed when it is run again. After other
errors, such as MESSAGE_TOO_LARGE, the same records would be refused again."""


def action_for_error(request: type[Message], code: ErrorCode) -> ErrorAction:
    """Return what to do after this type of request was refused with `code`."""
    if code in RETRIABLE:
        return ErrorAction.RETRY
    if request in STOPPED_BY:
        return ErrorAction.STOP if code in STOPPED_BY[request] else ErrorAction.ABORT
    return ErrorAction.ABORT if code in ABORTED_BY.get(request, ()) else ErrorAction.STOP
