"""ListConfigResources (74): the resources that have configs.

Versions 0-1, flexible from 0.

  1   a filter by resource type (KIP-1142)

Sources: KIP-714, KIP-1142.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Int8, Int16, Int32, String, versions


class ListConfigResourcesRequest(ApiMessage):
    resource_types: Annotated[list[Int8], versions("1+")] = []


class ConfigResource(Struct):
    resource_name: Annotated[String, versions("0+")] = ""
    resource_type: Annotated[Int8, versions("1+")] = 16


class ListConfigResourcesResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    config_resources: Annotated[list[ConfigResource], versions("0+")] = []
