"""ShareGroupDescribe (77): state, epochs and members of share groups.

Version 1, flexible. Kafka 4.1 has removed version 0.

Source: KIP-932.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Bool, Int16, Int32, String, versions
from kcluster.wire.messages.consumer_group_describe import Assignment


class ShareGroupDescribeRequest(ApiMessage):
    group_ids: Annotated[list[String], versions("0+")] = []
    include_authorized_operations: Annotated[Bool, versions("0+")] = False


class Member(Struct):
    member_id: Annotated[String, versions("0+")] = ""
    rack_id: Annotated[String | None, versions("0+", nullable="0+")] = None
    member_epoch: Annotated[Int32, versions("0+")] = 0
    client_id: Annotated[String, versions("0+")] = ""
    client_host: Annotated[String, versions("0+")] = ""
    subscribed_topic_names: Annotated[list[String], versions("0+")] = []
    assignment: Annotated[Assignment, versions("0+")] = msgspec.field(default_factory=Assignment)


class DescribedGroup(Struct):
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None
    group_id: Annotated[String, versions("0+")] = ""
    group_state: Annotated[String, versions("0+")] = ""
    group_epoch: Annotated[Int32, versions("0+")] = 0
    assignment_epoch: Annotated[Int32, versions("0+")] = 0
    assignor_name: Annotated[String, versions("0+")] = ""
    members: Annotated[list[Member], versions("0+")] = []
    authorized_operations: Annotated[Int32, versions("0+")] = -2147483648


class ShareGroupDescribeResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    groups: Annotated[list[DescribedGroup], versions("0+")] = []
