"""Sends heartbeats of the consumer protocol (KIP-848) to a staged broker."""

from __future__ import annotations

from typing import Any

from kcluster.wire.messages.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
)


def beat(member_id: str = "a", epoch: int = 0, **more: Any) -> ConsumerGroupHeartbeatRequest:
    request = ConsumerGroupHeartbeatRequest(group_id="g", member_id=member_id, member_epoch=epoch)
    if epoch == 0:
        request.rebalance_timeout_ms = 10_000
        request.subscribed_topic_names = ["orders"]
        request.topic_partitions = []
    for name, value in more.items():
        setattr(request, name, value)
    return request
