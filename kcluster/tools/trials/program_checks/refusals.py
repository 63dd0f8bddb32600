"""The requests that the brokers have refused for good, although no fault was injected."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from kcluster.basics.wording import join_with_and
from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.history import History
from kcluster.wire.bus.monitoring import RefusedRequest

POSITION_APIS: Final = frozenset(
    {
        *("Fetch", "ListOffsets", "OffsetCommit", "OffsetFetch", "FindCoordinator"),
        *("JoinGroup", "SyncGroup", "Heartbeat", "ConsumerGroupHeartbeat", "StreamsGroupHeartbeat"),
        *("ShareGroupHeartbeat", "ShareFetch", "ShareAcknowledge"),
        *("InitProducerId", "AddPartitionsToTxn", "AddOffsetsToTxn", "TxnOffsetCommit", "EndTxn"),
    }
)
"""The APIs that decide where a program goes on after a restart. If the brokers refuse one of these
APIs, the program may read input again that it would skip in production. Reading that input again
hides a loss."""

REFERENCE_APIS: Final = POSITION_APIS | {"Produce", "Metadata"}
"""A write that is refused in a reference hides a loss too, because no trial expects its result.
A client does not even send a write to a topic whose metadata is refused."""


def refused_requests(histories: Iterable[History]) -> list[RefusedRequest]:
    """Return the lasting refusals of these runs."""
    refused = {
        request
        for history in histories
        for request in history.refused_requests
        if request.is_lasting(history.served_requests)
    }
    return sorted(refused, key=lambda request: request.description)


def describe_refusals(requests: Iterable[RefusedRequest]) -> list[str]:
    return list(dict.fromkeys(request.description for request in requests))


def refusals_that_hide_losses(history: History) -> list[RefusedRequest]:
    apis = POSITION_APIS if history.trial else REFERENCE_APIS
    return [request for request in refused_requests([history]) if request.api in apis]


def refusal_text(requests: Iterable[RefusedRequest]) -> str:
    return f"the brokers have refused {join_with_and(describe_refusals(requests))}"


def refusal_hint(requests: Iterable[RefusedRequest]) -> str:
    if all(request.error for request in requests):
        return "other settings in the program, or -X NAME=VALUE with those of your brokers"
    return (
        "a newer release of the client library, or a newer version of the protocol in its settings"
    )


def raise_if_losses_are_hidden(reference: History) -> None:
    """Raise Unhealthy if the brokers have refused a request of a run without faults, so that the
    program does not work here as it would where the request succeeds."""
    if requests := refusals_that_hide_losses(reference):
        why = "no fault was injected, and a loss could go unnoticed without that request"
        raise Unhealthy(refusal_text(requests), why, refusal_hint(requests))
