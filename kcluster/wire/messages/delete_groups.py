"""DeleteGroups (42): delete groups that have no members, and their committed offsets.

Versions 0-3, flexible from 2.

  3   an error message for each group (KIP-1331)

Sources: KIP-229, KIP-1331.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Int16, Int32, String, versions


class DeleteGroupsRequest(ApiMessage):
    groups_names: Annotated[list[String], versions("0+")] = []


class DeletableGroupResult(Struct):
    group_id: Annotated[String, versions("0+")] = ""
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("3+", nullable="3+")] = None


class DeleteGroupsResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    results: Annotated[list[DeletableGroupResult], versions("0+")] = []
