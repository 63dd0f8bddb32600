"""ShareGroupHeartbeat (76): join, stay in and leave a share group.

Version 1, flexible. Kafka 4.1 has removed version 0.

A field that is null has not changed since the last heartbeat.

Source: KIP-932.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.types import Int16, Int32, String, versions
from kcluster.wire.messages.consumer_group_heartbeat import Assignment


class ShareGroupHeartbeatRequest(ApiMessage):
    group_id: Annotated[String, versions("0+")] = ""
    member_id: Annotated[String, versions("0+")] = ""
    member_epoch: Annotated[Int32, versions("0+")] = 0
    """0: the member joins; -1: it leaves."""
    rack_id: Annotated[String | None, versions("0+", nullable="0+")] = None
    subscribed_topic_names: Annotated[list[String] | None, versions("0+", nullable="0+")] = None


class ShareGroupHeartbeatResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None
    member_id: Annotated[String | None, versions("0+", nullable="0+")] = None
    member_epoch: Annotated[Int32, versions("0+")] = 0
    heartbeat_interval_ms: Annotated[Int32, versions("0+")] = 0
    assignment: Annotated[Assignment | None, versions("0+", nullable="0+")] = None
    """All partitions of the member from now on; null if they have not changed."""
