"""ListTransactions (key 66): the transactional ids that this broker coordinates.

Versions 0-2. The request can ask for certain states and producer ids, from version 1 on for
transactions that began longer ago than a duration (KIP-994), and from version 2 on for ids that
match a pattern (KIP-1152). The response names the requested states that do not exist.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from kcluster.core.coordinators.groups.consumer.patterns import matching_topics
from kcluster.core.coordinators.transactions.transaction import State
from kcluster.errors import ApiError
from kcluster.wire.messages.list_transactions import (
    ListTransactionsRequest,
    ListTransactionsResponse,
    TransactionState,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.turn import Turn


STATES: Final = {state.kafka_name for state in State} | {"PrepareEpochFence"}
"""The names of Kafka's `TransactionState`. No transaction is ever in the last one."""


def handle(
    broker: BrokerContext, call: Call, request: ListTransactionsRequest, turn: Turn
) -> ListTransactionsResponse:
    states, producers = request.state_filters, request.producer_id_filters
    began_before_ms = turn.wall_ms - max(request.duration_filter, 0)
    try:
        listed = dict(broker.transactions.all_transactions())
        if request.transactional_id_pattern:
            matching = matching_topics(request.transactional_id_pattern, listed)
            listed = {id: listed[id] for id in matching}
        return ListTransactionsResponse(
            unknown_state_filters=[state for state in states if state not in STATES],
            transaction_states=[
                TransactionState(
                    transactional_id=id,
                    producer_id=transaction.producer.id,
                    transaction_state=transaction.state.kafka_name,
                )
                for id, transaction in listed.items()
                if (not states or transaction.state.kafka_name in states)
                and (not producers or transaction.producer.id in producers)
                and (request.duration_filter < 0 or transaction.started_ms < began_before_ms)
            ],
        )
    except ApiError as error:
        return ListTransactionsResponse(error_code=error.code)
