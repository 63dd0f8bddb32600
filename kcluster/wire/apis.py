"""The table of the APIs that a broker supports and advertises.

To support an API, add its row here, its messages in `wire/messages/`, and a file with its function
`handle` in `core/broker/apis/`. Both modules are found by the name of the API, and imported when
its first request arrives, so that brokers start faster. The messages take their key and their
versions from the row (`ApiMessage`). docs/reference/kafka-apis.md also lists the other APIs.

Source: Apache Kafka 4.4.0's message definitions; KAFKA-18659 for Produce.
"""

from __future__ import annotations

import functools
import importlib
import re
from typing import Any, Final

import msgspec

from kcluster.wire.codec.fields import Message
from kcluster.wire.codec.types import HIGHEST, VersionRange, version_range

PRODUCE: Final = 0
FETCH: Final = 1
LIST_OFFSETS: Final = 2
METADATA: Final = 3
SASL_HANDSHAKE: Final = 17
API_VERSIONS: Final = 18
ADD_PARTITIONS_TO_TXN: Final = 24
SASL_AUTHENTICATE: Final = 36
ELECT_LEADERS: Final = 43
ALTER_PARTITION_REASSIGNMENTS: Final = 45
SHARE_FETCH: Final = 78
SHARE_ACKNOWLEDGE: Final = 79


class Api(msgspec.Struct, frozen=True):
    """An API of Kafka's protocol."""

    key: int
    name: str
    versions: VersionRange
    """The supported versions."""
    advertised: VersionRange
    """The versions in the response to ApiVersions. They differ where clients require it."""
    flexible_from: int
    """The lowest version with compact lengths and tagged fields (KIP-482)."""
    note: str
    """What a user should know, for the table in docs/reference/kafka-apis.md in kcluster's
    repository; usually empty."""

    def supports_version(self, version: int) -> bool:
        return self.versions.low <= version <= self.versions.high

    def is_flexible(self, version: int) -> bool:
        return version >= self.flexible_from

    def has_flexible_response_header(self, version: int) -> bool:
        """Whether the response header has tagged fields. The header of ApiVersions never has any,
        because a client reads that response before it knows the versions of the broker
        (KIP-511)."""
        return version >= self.flexible_from and self.key != API_VERSIONS

    @property
    def module_name(self) -> str:
        """The name of the modules for this API: `create_topics` for CreateTopics. They are in
        `wire/messages/`, in `core/broker/apis/`, and for some in `core/controller/apis/`."""
        return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", self.name).lower()

    @property
    def request_class(self) -> type[Message]:
        return _message_class(self.key, "Request")

    @property
    def response_class(self) -> type[Message]:
        return _message_class(self.key, "Response")


@functools.cache
def _message_class(api_key: int, suffix: str) -> type[Message]:
    api = APIS[api_key]
    module = importlib.import_module(f"kcluster.wire.messages.{api.module_name}")
    cls: type[Message] = getattr(module, api.name + suffix)
    return cls


_NOTES: Final = {
    "Produce": "advertised as 0-13, because librdkafka before 2.8 otherwise drops compression"
    " (KAFKA-18659)",
    "InitProducerId": "version 6 is unstable in Kafka, and not advertised there either",
    "AddPartitionsToTxn": "versions 4 and 5 are for brokers (KIP-890)",
    "AlterReplicaLogDirs": "a broker has one log directory, so a replica can only stay where it is",
    "DescribeDelegationToken": "the same response as from Kafka without SASL",
    "AlterClientQuotas": "quotas for bytes produced, bytes consumed and request time; Kafka's"
    " others are refused",
    "ConsumerGroupHeartbeat": "a change leads to a new assignment at once",
    "StreamsGroupHeartbeat": "a change leads to a new assignment at once",
    "StreamsGroupTopologyDescriptionUpdate": "the same response as from Kafka without a plugin for"
    " descriptions",
}
"""The `note` of each API that has one."""


def _define_api(
    key: int, name: str, served: str, flexible_from: int | None, *, advertised: str = ""
) -> Api:
    versions = version_range(served)
    offered = version_range(advertised or served)
    flexible_from = HIGHEST + 1 if flexible_from is None else flexible_from
    return Api(
        key=key,
        name=name,
        versions=versions,
        advertised=offered,
        flexible_from=flexible_from,
        note=_NOTES.get(name, ""),
    )


APIS: Final[dict[int, Api]] = {
    api.key: api
    for api in (
        _define_api(0, "Produce", "3-13", 9, advertised="0-13"),
        _define_api(1, "Fetch", "4-18", 12),
        _define_api(2, "ListOffsets", "1-11", 6),
        _define_api(3, "Metadata", "0-13", 9),
        _define_api(8, "OffsetCommit", "2-10", 8),
        _define_api(9, "OffsetFetch", "1-10", 6),
        _define_api(10, "FindCoordinator", "0-6", 3),
        _define_api(11, "JoinGroup", "0-9", 6),
        _define_api(12, "Heartbeat", "0-4", 4),
        _define_api(13, "LeaveGroup", "0-5", 4),
        _define_api(14, "SyncGroup", "0-5", 4),
        _define_api(15, "DescribeGroups", "0-6", 5),
        _define_api(16, "ListGroups", "0-5", 3),
        _define_api(17, "SaslHandshake", "0-1", None),
        _define_api(18, "ApiVersions", "0-5", 3),
        _define_api(19, "CreateTopics", "2-7", 5),
        _define_api(20, "DeleteTopics", "1-6", 4),
        _define_api(21, "DeleteRecords", "0-2", 2),
        _define_api(22, "InitProducerId", "0-5", 2),
        _define_api(23, "OffsetForLeaderEpoch", "2-4", 4),
        _define_api(24, "AddPartitionsToTxn", "0-5", 3),
        _define_api(25, "AddOffsetsToTxn", "0-4", 3),
        _define_api(26, "EndTxn", "0-5", 3),
        _define_api(27, "WriteTxnMarkers", "1-2", 1),
        _define_api(28, "TxnOffsetCommit", "0-6", 3),
        _define_api(29, "DescribeAcls", "1-3", 2),
        _define_api(30, "CreateAcls", "1-3", 2),
        _define_api(31, "DeleteAcls", "1-3", 2),
        _define_api(32, "DescribeConfigs", "1-4", 4),
        _define_api(33, "AlterConfigs", "0-2", 2),
        _define_api(34, "AlterReplicaLogDirs", "1-2", 2),
        _define_api(35, "DescribeLogDirs", "1-5", 2),
        _define_api(36, "SaslAuthenticate", "0-2", 2),
        _define_api(37, "CreatePartitions", "0-3", 2),
        _define_api(41, "DescribeDelegationToken", "1-3", 2),
        _define_api(42, "DeleteGroups", "0-3", 2),
        _define_api(43, "ElectLeaders", "0-2", 2),
        _define_api(44, "IncrementalAlterConfigs", "0-1", 1),
        _define_api(45, "AlterPartitionReassignments", "0-1", 0),
        _define_api(46, "ListPartitionReassignments", "0", 0),
        _define_api(47, "OffsetDelete", "0", None),
        _define_api(48, "DescribeClientQuotas", "0-1", 1),
        _define_api(49, "AlterClientQuotas", "0-1", 1),
        _define_api(50, "DescribeUserScramCredentials", "0", 0),
        _define_api(51, "AlterUserScramCredentials", "0", 0),
        _define_api(55, "DescribeQuorum", "0-2", 0),
        _define_api(57, "UpdateFeatures", "0-2", 0),
        _define_api(60, "DescribeCluster", "0-2", 0),
        _define_api(61, "DescribeProducers", "0", 0),
        _define_api(64, "UnregisterBroker", "0", 0),
        _define_api(65, "DescribeTransactions", "0", 0),
        _define_api(66, "ListTransactions", "0-2", 0),
        _define_api(68, "ConsumerGroupHeartbeat", "0-1", 0),
        _define_api(69, "ConsumerGroupDescribe", "0-1", 0),
        _define_api(74, "ListConfigResources", "0-1", 0),
        _define_api(75, "DescribeTopicPartitions", "0", 0),
        _define_api(76, "ShareGroupHeartbeat", "1", 0),
        _define_api(77, "ShareGroupDescribe", "1", 0),
        _define_api(78, "ShareFetch", "1-2", 0),
        _define_api(79, "ShareAcknowledge", "1-2", 0),
        _define_api(88, "StreamsGroupHeartbeat", "0-1", 0),
        _define_api(89, "StreamsGroupDescribe", "0-1", 0),
        _define_api(90, "DescribeShareGroupOffsets", "0-1", 0),
        _define_api(91, "AlterShareGroupOffsets", "0", 0),
        _define_api(92, "DeleteShareGroupOffsets", "0", 0),
        _define_api(93, "StreamsGroupTopologyDescriptionUpdate", "0", 0),
    )
}
"""The supported APIs, by key."""

_BY_NAME: Final = {api.name: api for api in APIS.values()}


class ApiMessage(Message, gc=False):
    """The base class of requests and responses.

    A class is named after its API, such as `FetchRequest` or `FetchResponse`, and takes `KEY`,
    `VERSIONS` and `FLEXIBLE` from that row of `APIS`. It declares `VERSIONS` itself if it has
    versions that brokers do not support."""

    def __init_subclass__(cls) -> None:
        api = _BY_NAME[cls.__name__.removesuffix("Request").removesuffix("Response")]
        cls.KEY = api.key
        cls.KIND = "request" if cls.__name__.endswith("Request") else "response"
        cls.VERSIONS = vars(cls).get("VERSIONS", str(api.versions))
        cls.FLEXIBLE = str(VersionRange(api.flexible_from, HIGHEST))


def api_of(message: Any) -> Api:
    """The API of a request or a response."""
    return APIS[message.KEY]
