"""StreamsGroupTopologyDescriptionUpdate (93): a member describes the nodes of its topology.

Version 0, flexible.

Source: KIP-1331.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.types import Int16, Int32, String, versions
from kcluster.wire.messages.streams_group_describe import TopologyDescription


class StreamsGroupTopologyDescriptionUpdateRequest(ApiMessage):
    group_id: Annotated[String, versions("0+")] = ""
    member_id: Annotated[String, versions("0+")] = ""
    topology_epoch: Annotated[Int32, versions("0+")] = 0
    topology_description: Annotated[TopologyDescription, versions("0+")] = msgspec.field(
        default_factory=TopologyDescription
    )


class StreamsGroupTopologyDescriptionUpdateResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None
