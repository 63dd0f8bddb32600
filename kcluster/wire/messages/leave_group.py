"""LeaveGroup (13): remove members from a group.

Versions 0-5, flexible from 4.

  3   several members in one request; static ones by their instance id (KIP-345)
  5   reason (KIP-800)

Sources: KIP-345, KIP-800.
"""

from __future__ import annotations

from typing import Annotated, Final

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Int16, Int32, String, versions

BY_AN_ADMIN: Final = "member was removed by an admin"
"""The default reason of Java's `removeMembersFromConsumerGroup` (KIP-800)."""


class MemberIdentity(Struct):
    member_id: Annotated[String, versions("3+")] = ""
    group_instance_id: Annotated[String | None, versions("3+", nullable="3+")] = None
    reason: Annotated[String | None, versions("5+", nullable="5+")] = None


class LeaveGroupRequest(ApiMessage):
    group_id: Annotated[String, versions("0+")] = ""
    member_id: Annotated[String, versions("0-2")] = ""
    members: Annotated[list[MemberIdentity], versions("3+")] = []


class MemberResponse(Struct):
    member_id: Annotated[String, versions("3+")] = ""
    group_instance_id: Annotated[String | None, versions("3+", nullable="3+")] = ""
    error_code: Annotated[Int16, versions("3+")] = 0


class LeaveGroupResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("1+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    members: Annotated[list[MemberResponse], versions("3+")] = []
