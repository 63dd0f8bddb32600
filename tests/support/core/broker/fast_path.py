"""Holds the shorter way of an API to its general one."""

from __future__ import annotations

import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

import pytest

from kcluster.wire.bus import monitoring
from tests.support.core.broker.harness import Member


def accounting_of(broker: Member) -> list[Any]:
    """Return all counters of a broker, and what it reports about its clients."""
    broker.receive(-3, monitoring.DescribeReplicas(1))
    broker.receive(-3, monitoring.DescribeReaders(2))
    broker.receive(-3, monitoring.DescribeConnections(3))
    status, readers, connections = broker.bus_messages[-3:]
    assert isinstance(status, monitoring.Replicas)
    assert status.counters is not None
    return [status.counters, readers, connections]


def count_calls(function: Callable[..., Any], work: Callable[[], None]) -> int:
    """Return how often `work` calls `function`, by whatever reference to it."""
    count = 0

    def on_event(frame: Any, event: str, argument: object) -> None:
        nonlocal count
        count += event == "call" and frame.f_code is function.__code__

    previous = sys.getprofile()
    sys.setprofile(on_event)
    try:
        work()
    finally:
        sys.setprofile(previous)
    return count


def check_agreement(
    module: ModuleType, outcome: Callable[[], Any], minimum: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Run `outcome` with the short way of `module`, which must serve at least `minimum` requests,
    and again without it. Both results must be equal."""
    served = 0
    serve = module.try_serve

    def counted(*arguments: Any) -> bool:
        nonlocal served
        is_served = serve(*arguments)
        served += is_served
        return is_served

    monkeypatch.setattr(module, "try_serve", counted)
    short = outcome()
    assert served >= minimum
    monkeypatch.setattr(module, "TEMPLATES_MAX", 0)
    served = 0
    assert outcome() == short
    assert not served
