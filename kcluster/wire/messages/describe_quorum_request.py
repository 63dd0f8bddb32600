"""The request of DescribeQuorum (55). It is in a file of its own, because some of its classes have
the same names as those of the response in `describe_quorum`."""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Int32, String, versions


class PartitionData(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0


class TopicData(Struct):
    topic_name: Annotated[String, versions("0+")] = ""
    partitions: Annotated[list[PartitionData], versions("0+")] = []


class DescribeQuorumRequest(ApiMessage):
    topics: Annotated[list[TopicData], versions("0+")] = []
