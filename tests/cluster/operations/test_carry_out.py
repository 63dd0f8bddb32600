"""Requests of a reassignment are repeated when the controller is killed meanwhile."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

import pytest

from kcluster.client_core.admin import Operation
from kcluster.client_core.replica_operations import unregister_broker
from kcluster.cluster.operations import reassigner as carry_out
from kcluster.cluster.operations.reassigner import Reassigner
from kcluster.cluster.operations.reassignment_plan import Move
from kcluster.cluster.timeout_error import ClusterTimeout
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.metadata.records import PartitionChanged, TopicCreated
from kcluster.errors import ApiError, ErrorCode, UsageError
from kcluster.wire.apis import api_of
from kcluster.wire.messages.incremental_alter_configs import (
    AlterConfigsResourceResponse,
    IncrementalAlterConfigsResponse,
)
from tests.support.tui import examples

MOVE = Move("orders", 0, [1], [2])


@pytest.fixture
def codes(monkeypatch: pytest.MonkeyPatch) -> list[ErrorCode]:
    """The error codes of the responses that brokers will send, in order."""
    codes: list[ErrorCode] = []

    def do(operation: Operation[Any]) -> Any:
        """Respond to the first request. An operation that would repeat it times out."""
        request = next(operation).request
        code = codes.pop(0)
        response = api_of(request).response_class()
        if isinstance(response, IncrementalAlterConfigsResponse):
            response.responses = [AlterConfigsResourceResponse(error_code=code)]
        else:
            response.error_code = code
        try:
            operation.send(response)
        except StopIteration as end:
            return end.value
        raise ApiError(ErrorCode.REQUEST_TIMED_OUT)

    admin = nullcontext(
        SimpleNamespace(do=do, unregister_broker=lambda broker: do(unregister_broker(broker)))
    )
    monkeypatch.setattr("kcluster.client.admin.Admin", lambda *_, **__: admin)
    monkeypatch.setattr("kcluster.client.transport.by_name.connect_over_bus", lambda control: None)
    monkeypatch.setattr(carry_out, "POLL_S", 0)
    return codes


@pytest.fixture
def reassigner() -> Reassigner:
    """Its cluster has one partition, whose only replica is on broker 1."""
    image = ClusterImage()
    image.replay(TopicCreated("orders", b"id"))
    image.replay(
        PartitionChanged(
            topic_id=b"id",
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
    )
    connections: Any = SimpleNamespace(
        control=SimpleNamespace(name="dev"),
        metadata_image=lambda: image,
        snapshot=lambda: examples.snapshot(is_third_down=True),
    )
    return Reassigner(connections)


@pytest.mark.parametrize("last", [ErrorCode.NONE, ErrorCode.BROKER_ID_NOT_REGISTERED])
def test_unregistering_a_broker_is_repeated_after_a_timeout(
    reassigner: Reassigner, codes: list[ErrorCode], last: ErrorCode
) -> None:
    codes += [ErrorCode.REQUEST_TIMED_OUT, ErrorCode.INVALID_REQUEST, last]
    reassigner.unregister(3)
    assert not codes


def test_setting_a_throttle_is_repeated_after_a_timeout(
    reassigner: Reassigner, codes: list[ErrorCode]
) -> None:
    codes += [ErrorCode.REQUEST_TIMED_OUT, ErrorCode.NONE, ErrorCode.NONE]
    reassigner.start([MOVE], 1000, is_dry_run=False)
    assert not codes


def test_the_last_timeout_names_the_problem_and_the_way_back(
    reassigner: Reassigner, codes: list[ErrorCode], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(carry_out.clock, "attempts_within", lambda *_: range(2))
    codes += [ErrorCode.REQUEST_TIMED_OUT] * 2
    with pytest.raises(ClusterTimeout, match="the throttle was not changed") as raised:
        reassigner.start([MOVE], 1000, is_dry_run=False)
    assert "broker 3 was killed" in raised.value.why
    assert raised.value.hint == "kcluster start-broker 3 -c dev"


def test_a_refused_throttle_is_not_repeated(reassigner: Reassigner, codes: list[ErrorCode]) -> None:
    codes += [ErrorCode.INVALID_CONFIG]
    with pytest.raises(UsageError, match="the throttle was not changed"):
        reassigner.start([MOVE], 1000, is_dry_run=False)


def test_a_move_that_was_cancelled_does_not_count_as_complete(
    reassigner: Reassigner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(carry_out, "LAG_S", 0)
    monkeypatch.setattr(reassigner, "progress", list)
    with pytest.raises(UsageError, match=r"orders-0 has the replicas \[1\], not \[2\]"):
        reassigner.wait_and_finalize([MOVE], 1000)
