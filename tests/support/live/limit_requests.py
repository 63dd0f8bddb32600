"""Makes requests with one value at a limit of its field, from the definitions of the messages.

Each begins as an ordinary request, in which each array has one element, so that it gets as far into
the broker as possible. Then one string or number is replaced.
"""

from __future__ import annotations

import math
import struct
import sys
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from kcluster.wire import consumer_protocol
from kcluster.wire.apis import Api
from kcluster.wire.codec.fields import Struct, fields_of
from kcluster.wire.codec.message import encode
from kcluster.wire.codec.types import STRING, UINT16, WireType
from kcluster.wire.records.batches import Record, build_batch

TOPIC = "orders"
LONGEST = 32_767
"""The longest string that Kafka accepts, in bytes."""

PLACEHOLDER = "x" * LONGEST
STRINGS = {
    "the longest": b"x" * LONGEST,
    "the longest, of wide characters": "€".encode() * (LONGEST // 3) + b"x",
    "the longest, of invalid bytes": b"\xff" * LONGEST,
    "one byte too long": b"x" * (LONGEST + 1),
}

ORDINARY: dict[str, Any] = {
    **dict.fromkeys(["name", "topic", "topic_name", "topic_names", "resource_name"], TOPIC),
    **dict.fromkeys(["subscribed_topic_names", "source_topics"], TOPIC),
    **dict.fromkeys(["session_timeout_ms", "rebalance_timeout_ms", "transaction_timeout_ms"], 9000),
    **dict.fromkeys(["acks", "num_partitions", "replication_factor", "replicas", "broker_ids"], 1),
    **dict.fromkeys(["partition_max_bytes", "max_records", "batch_size", "count"], 3),
    **dict.fromkeys(["member_epoch", "producer_epoch", "producer_id"], 0),
    "assignment": b"",
    "entity_type": "client-id",
    "host": "*",
    "iterations": 4096,
    "metadata": consumer_protocol.encode_subscription(
        consumer_protocol.Subscription([TOPIC], owned=[])
    ),
    "operation": 3,
    "permission_type": 3,
    "principal": "User:alice",
    "protocol_type": "consumer",
    "records": bytes(build_batch([Record(b"tea", timestamp=1)])),
    "replica_id": -1,
    "resource_type": 2,
    "salt": b"salt",
    "salted_password": bytes(32),
    "server_assignor": "uniform",
    "timeout_ms": 100,
}
"""The ordinary values of fields, by name. Other strings get a new id, and other numbers their
default."""

ORDINARY_IN: dict[str, dict[str, Any]] = {
    "AlterClientQuotas": {"key": "producer_byte_rate", "value": 1e9, "entity_name": "sweep"},
    "AlterConfigs": {"name": "retention.ms", "value": "-1"},
    "AlterUserScramCredentials": {"mechanism": 1, "deletions": None},
    "ConsumerGroupHeartbeat": {"topic_partitions": [], "subscribed_topic_regex": None},
    "CreateTopics": {"name": "new", "assignments": None, "configs": None},
    "CreatePartitions": {"assignments": None},
    "IncrementalAlterConfigs": {"name": "retention.ms", "value": "-1"},
    "InitProducerId": {"producer_id": -1, "producer_epoch": -1},
    "JoinGroup": {"member_id": ""},
    "OffsetCommit": {"member_id": "", "group_instance_id": None},
    "Produce": {"transactional_id": None},
    "StreamsGroupHeartbeat": {
        **dict.fromkeys(["source_topic_regex", "copartition_groups", "task_offsets"]),
        **dict.fromkeys(["repartition_sink_topics", "repartition_source_topics"]),
        **dict.fromkeys(["state_changelog_topics", "task_end_offsets"]),
        **{name: [] for name in ("active_tasks", "standby_tasks", "warmup_tasks")},
    },
}
"""What an API needs in order to accept its request. None stands for the default of the field. A
field is still swept, together with the structs above it."""

Path = tuple[str, ...]


class LimitCase(NamedTuple):
    api: Api
    version: int
    path: Path
    """The names of the fields down to the value. It is empty for the client id."""
    value: Any
    """A number, or a key of STRINGS."""

    def __str__(self) -> str:
        field = ".".join(self.path) or "client id"
        return f"{self.api.name} v{self.version}, {field}: {self.value}"


def limit_cases(api: Api) -> Iterator[LimitCase]:
    for version in range(api.versions.low, api.versions.high + 1):
        for path, kind in [((), STRING), *_leaves(api.request_class, version)]:
            for value in _limits(kind):
                yield LimitCase(api, version, path, value)


def _leaves(cls: type[Struct], version: int) -> Iterator[tuple[Path, WireType]]:
    for field in fields_of(cls):
        if version not in field.versions:
            continue
        if isinstance(field.type, WireType):
            yield (field.name,), field.type
        else:
            for path, kind in _leaves(field.type, version):
                yield (field.name, *path), kind


def _limits(kind: WireType) -> list[Any]:
    if kind == STRING:
        return list(STRINGS)
    if kind == UINT16:
        return [0, 65_535]
    if kind.name.startswith("int"):
        half = 1 << 8 * kind.size - 1
        return [-half, -1, half - 1]
    if kind.name == "float64":
        return [-math.inf, math.nan, math.ulp(0.0), sys.float_info.max, math.inf]
    return []


def request_bytes(case: LimitCase, new_id: str, topic_id: bytes) -> bytes:
    """Return the frame of this case. Our encoder refuses most of STRINGS, so they are put into the
    encoded bytes."""
    api, version, path, value = case
    values = ORDINARY | ORDINARY_IN.get(api.name, {}) | {"topic_id": topic_id}
    is_string = value in STRINGS
    request = _build(api.request_class, values, new_id, path, PLACEHOLDER if is_string else value)
    body = encode(request, version)
    if is_string and path:
        text = STRINGS[value]
        before, _, after = body.partition(PLACEHOLDER.encode())
        if len(text) > LONGEST:  # The length is a varint of three bytes, or an INT16.
            before = (
                before[:-3] + b"\x81\x80\x02"
                if api.is_flexible(version)
                else before[:-2] + b"\x80\0"
            )
        body = before + text + after
    client_id = b"sweep" if path else STRINGS[value]
    header = struct.pack(">hhiH", api.key, version, 1, len(client_id)) + client_id
    frame = header + (b"\0" if api.is_flexible(version) else b"") + body
    return struct.pack(">i", len(frame)) + frame


def _build(
    cls: type[Struct], values: Mapping[str, Any], new_id: str, path: Path, limit: Any
) -> Struct:
    """Return an ordinary struct that has `limit` in the field at `path`."""
    fields = {}
    for field in fields_of(cls):
        is_on_path = path[:1] == (field.name,)
        ordinary = values.get(field.name, ...)
        if not is_on_path and ordinary in (None, []):
            if ordinary == []:
                fields[field.name] = []
            continue
        if not isinstance(field.type, WireType):
            value = _build(field.type, values, new_id, path[1:] if is_on_path else (), limit)
        elif is_on_path:
            value = limit
        elif ordinary is not ... and isinstance(ordinary, str) == (field.type == STRING):
            value = ordinary
        elif field.type == STRING:
            value = new_id
        else:
            value = 0 if field.is_array else field.default
        fields[field.name] = [value] if field.is_array else value
    return cls(**fields)
