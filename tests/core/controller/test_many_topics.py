"""The work for a request with many topics grows linearly with their number."""

from __future__ import annotations

import cProfile
import pstats
from collections.abc import Callable
from typing import Any

import pytest

from kcluster.errors import ErrorCode
from kcluster.wire.messages import create_partitions as cp
from kcluster.wire.messages import create_topics as ct
from kcluster.wire.messages import delete_topics as dt
from kcluster.wire.messages import incremental_alter_configs as ic
from tests.support.core.controller.harness import ControllerHarness
from tests.support.core.controller.topic_requests import create, forward, topic

FEW = 100
MANY = 400


def names(count: int) -> list[str]:
    return [f"many_{index}" for index in range(count)]


def create_all(controller: ControllerHarness, count: int) -> Any:
    request = ct.CreateTopicsRequest(topics=[topic(name, 1, 3) for name in names(count)])
    return forward(controller, request, 7).topics


def add_to_all(controller: ControllerHarness, count: int) -> Any:
    request_topics = [
        cp.CreatePartitionsTopic(name=name, count=2, assignments=None) for name in names(count)
    ]
    return forward(controller, cp.CreatePartitionsRequest(topics=request_topics), 3).results


def configure_all(controller: ControllerHarness, count: int) -> Any:
    setting = ic.AlterableConfig(name="min.insync.replicas", config_operation=0, value="2")
    resources = [
        ic.AlterConfigsResource(resource_type=2, resource_name=name, configs=[setting])
        for name in names(count)
    ]
    return forward(controller, ic.IncrementalAlterConfigsRequest(resources=resources), 1).responses


def delete_all(controller: ControllerHarness, count: int) -> Any:
    topics = [dt.DeleteTopicState(name=name) for name in names(count)]
    return forward(controller, dt.DeleteTopicsRequest(topics=topics), 6).responses


STEPS = [create_all, add_to_all, configure_all, delete_all]


@pytest.mark.extended
@pytest.mark.parametrize("measured", STEPS)
def test_four_times_as_many_topics_are_about_four_times_the_work(
    measured: Callable[[ControllerHarness, int], Any],
) -> None:
    calls = []
    for count in (FEW, MANY):
        controller = ControllerHarness()
        controller.join(1, 2, 3)
        for step in STEPS[: STEPS.index(measured)]:
            step(controller, count)
        profile = cProfile.Profile()
        results = profile.runcall(measured, controller, count)
        assert {result.error_code for result in results} == {0}
        assert len(results) == count
        calls.append(pstats.Stats(profile).total_calls)  # type: ignore[attr-defined]
    assert calls[1] < 1.5 * MANY / FEW * calls[0]


def test_topics_of_one_request_must_not_have_one_name_in_metrics() -> None:
    controller = ControllerHarness()
    controller.join(1, 2, 3)
    codes = [
        result.error_code for result in create(controller, topic("a.b"), topic("a_b"), topic("a-b"))
    ]
    assert codes == [0, ErrorCode.INVALID_TOPIC_EXCEPTION, 0]
