"""CreatePartitions (37): add partitions to topics.

Versions 0-3, flexible from 2. Decided by the controller.

  3   the same layout; the response may have THROTTLING_QUOTA_EXCEEDED (KIP-599)

Sources: KIP-195, KIP-599.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Bool, Int16, Int32, String, versions


class CreatePartitionsAssignment(Struct):
    broker_ids: Annotated[list[Int32], versions("0+")] = []


class CreatePartitionsTopic(Struct):
    name: Annotated[String, versions("0+")] = ""
    count: Annotated[Int32, versions("0+")] = 0
    """The number of partitions after the change, not the number to add."""
    assignments: Annotated[
        list[CreatePartitionsAssignment] | None, versions("0+", nullable="0+")
    ] = []
    """The brokers of each new partition; null to let the controller choose them."""


class CreatePartitionsRequest(ApiMessage):
    topics: Annotated[list[CreatePartitionsTopic], versions("0+")] = []
    timeout_ms: Annotated[Int32, versions("0+")] = 0
    validate_only: Annotated[Bool, versions("0+")] = False


class CreatePartitionsTopicResult(Struct):
    name: Annotated[String, versions("0+")] = ""
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None


class CreatePartitionsResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    results: Annotated[list[CreatePartitionsTopicResult], versions("0+")] = []
