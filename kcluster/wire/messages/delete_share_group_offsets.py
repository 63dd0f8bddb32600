"""DeleteShareGroupOffsets (92): delete the state of topics in a share group that has no members.

Version 0, flexible.

Source: KIP-932.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import ZERO_UUID, Int16, Int32, String, Uuid, versions


class DeleteShareGroupOffsetsRequestTopic(Struct):
    topic_name: Annotated[String, versions("0+")] = ""


class DeleteShareGroupOffsetsRequest(ApiMessage):
    group_id: Annotated[String, versions("0+")] = ""
    topics: Annotated[list[DeleteShareGroupOffsetsRequestTopic], versions("0+")] = []


class DeleteShareGroupOffsetsResponseTopic(Struct):
    topic_name: Annotated[String, versions("0+")] = ""
    topic_id: Annotated[Uuid, versions("0+")] = ZERO_UUID
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None


class DeleteShareGroupOffsetsResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None
    responses: Annotated[list[DeleteShareGroupOffsetsResponseTopic], versions("0+")] = []
