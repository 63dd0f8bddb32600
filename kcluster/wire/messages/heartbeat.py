"""Heartbeat (12): keeps a group member's session open. The response says if it has to rejoin.

Versions 0-4, flexible from 4.

  3   group_instance_id (KIP-345)

Sources: KIP-62, KIP-345.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.types import Int16, Int32, String, versions


class HeartbeatRequest(ApiMessage):
    group_id: Annotated[String, versions("0+")] = ""
    generation_id: Annotated[Int32, versions("0+")] = 0
    member_id: Annotated[String, versions("0+")] = ""
    group_instance_id: Annotated[String | None, versions("3+", nullable="3+")] = None


class HeartbeatResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("1+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
