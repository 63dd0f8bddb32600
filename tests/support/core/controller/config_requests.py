"""Requests that change configs."""

from __future__ import annotations

from typing import Any

from kcluster.core.metadata.image import TOPIC_RESOURCE
from kcluster.wire.messages import incremental_alter_configs as iac
from tests.support.core.controller.harness import ControllerHarness
from tests.support.core.controller.topic_requests import forward

SET, DELETE, APPEND, SUBTRACT = range(4)


def change(
    controller: ControllerHarness,
    *changes: tuple[str, int, str | None],
    resource: int = TOPIC_RESOURCE,
    name: str = "t",
    validate_only: bool = False,
) -> Any:
    configs = [
        iac.AlterableConfig(name=key, config_operation=operation, value=value)
        for key, operation, value in changes
    ]
    entry = iac.AlterConfigsResource(resource_type=resource, resource_name=name, configs=configs)
    request = iac.IncrementalAlterConfigsRequest(resources=[entry], validate_only=validate_only)
    (response,) = forward(controller, request, 1).responses
    return response
