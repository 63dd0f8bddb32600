"""AlterConfigs (33): replace all dynamic configs of a resource. Others are reset to their defaults.

Versions 0-2, flexible from 2. Decided by the controller. Deprecated in favour of
IncrementalAlterConfigs, but some clients still send it.

Sources: KIP-133, KIP-339.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Bool, Int8, Int32, String, versions
from kcluster.wire.messages.incremental_alter_configs import AlterConfigsResourceResponse


class AlterableConfig(Struct):
    name: Annotated[String, versions("0+")] = ""
    value: Annotated[String | None, versions("0+", nullable="0+")] = ""


class AlterConfigsResource(Struct):
    resource_type: Annotated[Int8, versions("0+")] = 0
    resource_name: Annotated[String, versions("0+")] = ""
    configs: Annotated[list[AlterableConfig], versions("0+")] = []


class AlterConfigsRequest(ApiMessage):
    resources: Annotated[list[AlterConfigsResource], versions("0+")] = []
    validate_only: Annotated[Bool, versions("0+")] = False


class AlterConfigsResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    responses: Annotated[list[AlterConfigsResourceResponse], versions("0+")] = []
