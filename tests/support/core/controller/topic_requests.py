"""Requests that create topics, as a broker forwards them to the controller."""

from __future__ import annotations

from itertools import count
from typing import Any

from kcluster.wire.apis import APIS
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import decode, encode
from kcluster.wire.messages import create_topics as ct
from tests.support.core.controller.harness import ControllerHarness, only

NUMBERS = count(1)
"""Numbers of forwarded requests. Each number is used once."""


def forward(controller: ControllerHarness, request: Any, version: int, applies: bool = True) -> Any:
    """The decoded answer, after all brokers have reported that they applied the change."""
    start = len(controller.sent)
    message = bus.Forward(next(NUMBERS), request.KEY, version, "test", 1000)
    controller.receive(1, message, payload=[encode(request, version)])
    if applies:
        controller.heartbeats()
    forwarded = only(controller.sent[start:], bus.Forwarded)
    assert forwarded.correlation == message.correlation
    if forwarded.error:
        return forwarded
    (send,) = [s for s in controller.sent[start:] if s.message is forwarded]
    assert send.target == 1
    return decode(APIS[request.KEY].response_class, send.payload[0], version)


def create(
    controller: ControllerHarness, *topics: ct.CreatableTopic, version: int = 7, **fields: Any
) -> list[Any]:
    request = ct.CreateTopicsRequest(topics=list(topics), **fields)
    return list(forward(controller, request, version).topics)


def topic(name: str, partitions: int = -1, factor: int = -1, **fields: Any) -> ct.CreatableTopic:
    return ct.CreatableTopic(
        name=name, num_partitions=partitions, replication_factor=factor, **fields
    )
