"""AlterReplicaLogDirs (34): the log directory that each replica should have on this broker.

Versions 1-2, flexible from 2.

Source: KIP-113.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Int16, Int32, String, versions


class AlterReplicaLogDirTopic(Struct):
    name: Annotated[String, versions("0+")] = ""
    partitions: Annotated[list[Int32], versions("0+")] = []


class AlterReplicaLogDir(Struct):
    path: Annotated[String, versions("0+")] = ""
    topics: Annotated[list[AlterReplicaLogDirTopic], versions("0+")] = []


class AlterReplicaLogDirsRequest(ApiMessage):
    dirs: Annotated[list[AlterReplicaLogDir], versions("0+")] = []


class AlterReplicaLogDirPartitionResult(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0


class AlterReplicaLogDirTopicResult(Struct):
    topic_name: Annotated[String, versions("0+")] = ""
    partitions: Annotated[list[AlterReplicaLogDirPartitionResult], versions("0+")] = []


class AlterReplicaLogDirsResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    results: Annotated[list[AlterReplicaLogDirTopicResult], versions("0+")] = []
