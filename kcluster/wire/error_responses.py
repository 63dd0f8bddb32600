"""Builds the error response to any request, with the error for each topic, partition or group in
it.

Requests and responses of one API name the same items in lists of the same shape, so the functions
here need no code for each API:

    OffsetCommitRequest   topics[name, partitions[partition_index, committed_offset, ...]]
    OffsetCommitResponse  topics[name, partitions[partition_index, error_code]]

Kafka has a method for each API instead (`AbstractRequest.getErrorResponse`).
"""

from __future__ import annotations

import copy
import functools
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from kcluster.wire.acl import Resource
from kcluster.wire.apis import ADD_PARTITIONS_TO_TXN, APIS, FETCH, METADATA
from kcluster.wire.codec.fields import ERROR_FIELDS, fields_of
from kcluster.wire.codec.message import Message, Struct
from kcluster.wire.codec.types import HIGHEST

IsSelected = Callable[[Struct], bool]
"""Whether an error is meant for this topic of a request or a response."""


_NAMES: Final = (
    "name",
    "topic",
    "topic_name",
    "group_id",
    "transactional_id",
    "resource_name",
    "key",
)
"""The fields with the name of a topic, a group or whatever an element of a list is about."""

_SAME: Final = {
    "partition_index": "partition",
    "partition_id": "partition",
    "index": "partition",
    "name": "topic",
    "topic_name": "topic",
    "user": "topic",
}
"""Maps the different names that requests and responses use for the same field to one common
name."""

_BESIDE_AN_ERROR: Final[dict[str, Any]] = {
    "base_offset": -1, "log_append_time_ms": -1, "log_start_offset": -1, "high_watermark": -1,
    "last_stable_offset": -1, "records": b"", "num_partitions": -1, "replication_factor": -1,
    "node_id": -1, "port": -1, "producer_epoch": -1, "committed_offset": -1, "low_watermark": -1,
    "timestamp": -1, "offset": -1, "leader_epoch": -1, "end_offset": -1, "start_offset": -1,
}  # fmt: skip
"""The placeholder values that result fields get in an error response. A field is listed if its
placeholder differs from its default, or if requests have a field of the same name."""

_ONLY_IN_PARTS: Final = frozenset({FETCH, METADATA, ADD_PARTITIONS_TO_TXN})
"""The APIs whose errors are set only on the entries of the response, such as its partitions. Their
top-level error code is for other things, such as fetch sessions."""


def error_response(
    api_key: int, request: Message, error: int, why: str | None = None, version: int = HIGHEST
) -> Message:
    """Build the response that fails a whole request with `error`. `why` is the error message, for
    responses that have one. `version` is the version of the request; the default is the latest
    version."""
    response: Message = _build_error_struct(
        APIS[api_key].response_class, request, error, why, version
    )
    if api_key in _ONLY_IN_PARTS:
        response.error_code = 0  # type: ignore[attr-defined]
    return response


def _build_error_struct(
    cls: Any, request_part: Any, error: int, why: str | None, version: int
) -> Any:
    """Build a response struct of class `cls` with the error for everything that `request_part`
    names. `request_part` is a part of the request, or a plain value if the request has a list of
    names or numbers."""
    response = cls()
    values = {}
    # Only elements of lists have the names of what they are about.
    if isinstance(request_part, Struct) and not issubclass(cls, Message):
        names = request_part.__struct_fields__
        values = {_SAME.get(name, name): getattr(request_part, name) for name in names}
    for field in fields_of(cls):
        name = field.name
        value: Any
        if name in ERROR_FIELDS:
            value = error
        elif field.is_array and _has_error_field(field.type):
            request_entries = _request_entries_for(field.type, request_part)
            value = [
                _build_error_struct(field.type, entry, error, why, version)
                for entry in request_entries
            ]
        elif name == "error_message":
            value = why
        elif name in _BESIDE_AN_ERROR:
            value = _BESIDE_AN_ERROR[name]
        elif not field.is_array or name == "entity":
            value = values.get(_SAME.get(name, name))
            if not values and type(request_part) is type(field.default):
                value = request_part
                request_part = None
        else:
            continue
        if value is not None or (version in field.nullable and _SAME.get(name, name) in values):
            setattr(response, name, value)
    return response


def _request_entries_for(cls: Any, request_part: Any) -> list[Any]:
    """Return the entries in the request's lists that are answered by response structs of class
    `cls`."""
    if not isinstance(request_part, Struct):
        return []
    lists = [field for field in fields_of(type(request_part)) if field.is_array]
    entries: list[Any] = []
    identifying_fields = _identifying_fields(cls)
    for field in lists:
        is_plain = not isinstance(field.type, type)
        if (
            is_plain
            or not identifying_fields
            or _identifying_fields(field.type) & identifying_fields
        ):
            entries += getattr(request_part, field.name) or ()
    # AlterReplicaLogDirs names topics within directories, and gets a response for each topic.
    return entries or [
        entry
        for field in lists
        for item in getattr(request_part, field.name) or ()
        for entry in _request_entries_for(cls, item)
        if isinstance(entry, Struct)
    ]


def replace_with_error(
    api_key: int,
    response: Message,
    error: int,
    is_selected: IsSelected | None = None,
    partition: int | None = None,
) -> None:
    """Replace results in a response with an error: all of them, the results of the selected topics,
    or the results of one partition of these topics."""
    if partition is None:
        _set_error(response, error, is_selected)
    else:
        for topic in filter(is_selected, topics_of(response)):
            for part in entries_for_partition(topic, partition):
                _set_error(part, error, None)
    if api_key in _ONLY_IN_PARTS:
        response.error_code = 0  # type: ignore[attr-defined]


def _set_error(response: Struct, error: int, is_selected: IsSelected | None) -> None:
    if is_selected is not None and _is_topic_struct(type(response)):
        if not is_selected(response):
            return
        is_selected = None
    for field in fields_of(type(response)):
        if field.is_array:
            if _has_error_field(field.type):
                for entry in getattr(response, field.name) or ():
                    _set_error(entry, error, is_selected)
        elif is_selected is None:
            if field.name in ERROR_FIELDS:
                setattr(response, field.name, error)
            elif field.name in _BESIDE_AN_ERROR:
                setattr(response, field.name, _BESIDE_AN_ERROR[field.name])


def errors_in(
    response: Struct, topic_names: Mapping[bytes, str], topic: str = ""
) -> Iterator[tuple[int, str, str]]:
    """Yield each error code in a response, or in a part of it, with the name of the topic that it
    is about, and its message, which may be empty. The topic is `topic` outside the entries of
    topics, and empty for an unknown topic id."""
    # Settings and ACLs have the same resource type for topics.
    is_topic_resource = getattr(response, "resource_type", None) == Resource.TOPIC
    if is_topic_resource or _is_topic_struct(type(response)):
        topic = name_of(response) or topic_names.get(getattr(response, "topic_id", b""), "")
    for field in fields_of(type(response)):
        value = getattr(response, field.name)
        if field.name in ERROR_FIELDS and value:
            yield value, topic, getattr(response, "error_message", None) or ""
        elif field.is_array and _has_error_field(field.type):
            for entry in value or ():
                yield from errors_in(entry, topic_names, topic)


def topics_of(request: Struct) -> Iterator[Struct]:
    """All topics that a request names."""
    for field in fields_of(type(request)):
        if field.is_array and isinstance(field.type, type):
            for entry in getattr(request, field.name) or ():
                if _is_topic_struct(field.type):
                    yield entry
                else:
                    yield from topics_of(entry)


def entries_for_partition(topic: Struct, partition: int) -> list[Any]:
    """Return the entries for this partition in a topic of a request or a response."""
    parts = getattr(topic, _partition_field(type(topic)), None) or ()
    return [part for part in parts if _partition_index(part) == partition]


def _partition_index(part: Any) -> int:
    """The number of a partition. Some requests have plain numbers in place of structs."""
    names = ("partition_index", "partition", "index", "partition_id")
    number: int = next((getattr(part, name) for name in names if hasattr(part, name)), part)
    return number


@functools.cache
def _partition_field(cls: type[Struct]) -> str:
    """The field with the partitions of a topic. Empty if topics of this class have none."""
    return next((f.name for f in fields_of(cls) if f.is_array and "partition" in f.name), "")


def has_topic_field(cls: type[Struct], *, with_partitions: bool = False) -> bool:
    """Whether requests of this class can name topics, or partitions of topics."""
    return any(
        (_is_topic_struct(field.type) and (not with_partitions or _partition_field(field.type)))
        or has_topic_field(field.type, with_partitions=with_partitions)
        for field in fields_of(cls)
        if field.is_array and isinstance(field.type, type)
    )


def split_request(
    request: Message, is_selected: IsSelected, partition: int | None = None
) -> tuple[Message, Message | None]:
    """Split a request in two: one for the selected topics, or one partition of them, and one for
    the rest. The second is None if there is no rest, or if the request has topics only nested in
    other entries."""
    selected = request
    others = request
    has_others = False
    for field in fields_of(type(request)):
        if field.is_array and isinstance(field.type, type) and _is_topic_struct(field.type):
            selected, _ = split_entries(selected, field.name, is_selected)
            _, others = split_entries(others, field.name, is_selected)
            name = "" if partition is None else _partition_field(field.type)
            if name:
                halves = [
                    split_entries(topic, name, lambda part: _partition_index(part) == partition)
                    for topic in getattr(selected, field.name)
                ]
                setattr(selected, field.name, [half for half, _ in halves])
                for _, rest in halves:
                    if getattr(rest, name):
                        getattr(others, field.name).append(rest)
            has_others = has_others or bool(getattr(others, field.name))
    return selected, others if has_others else None


def split_entries[S: Struct](
    struct: S, path: str, is_selected: Callable[[Any], bool]
) -> tuple[S, S]:
    """Split one list of a struct. Return two copies of the struct: the first has only the selected
    entries in that list, and the second only the others.

    `path` is the name of the list. For a list within the elements of another list, `path` is like
    `groups.topics`, and then the first copy has only those groups in which something is selected. A
    list that is null stays so in the second copy."""
    name, _, inner = path.partition(".")
    selected = copy.copy(struct)
    others = copy.copy(struct)
    items = getattr(struct, name)
    if inner:
        parts = [split_entries(item, inner, is_selected) for item in items]
        setattr(selected, name, [part for part, _ in parts if getattr(part, inner)])
        setattr(others, name, [rest for _, rest in parts])
    elif items is None:
        setattr(selected, name, [])
    else:
        marked = [(item, is_selected(item)) for item in items]
        setattr(selected, name, [item for item, is_one in marked if is_one])
        setattr(others, name, [item for item, is_one in marked if not is_one])
    return selected, others


def entries_at(struct: Struct, path: str) -> list[Any]:
    """Return the entries of the list at `path`, which is written as for `split_entries`. A null
    list has none."""
    name, _, inner = path.partition(".")
    items = getattr(struct, name) or []
    return [entry for item in items for entry in entries_at(item, inner)] if inner else items


def merge_responses(response: Message, more: Message) -> None:
    """Append the results in `more` to those in `response`."""
    for field in fields_of(type(response)):
        if field.is_array and _has_error_field(field.type):
            responses = [*getattr(response, field.name), *getattr(more, field.name)]
            setattr(response, field.name, responses)


def merge_partition_responses(response: Message, more: Message, is_selected: IsSelected) -> None:
    """Merge the responses to the two halves that `split_request` has made. The selected topic
    appears only once in the result, because some clients keep only its last entry."""
    topic = next(filter(is_selected, topics_of(response)), None)
    if topic is None:
        merge_responses(response, more)
    else:
        name = _partition_field(type(topic))
        for refused in topics_of(more):
            getattr(topic, name).extend(getattr(refused, name))


def request_positions(request: Message) -> dict[str | bytes, int]:
    """Return the position of each name and topic id in the request's lists, for `sort_results`."""
    positions: dict[str | bytes, int] = {}
    for field in fields_of(type(request)):
        for position, item in enumerate((field.is_array and getattr(request, field.name)) or ()):
            for key in _entry_keys(item):
                positions.setdefault(key, position)
    return positions


def sort_results[M: Message](response: M, order: Mapping[str | bytes, int]) -> M:
    """Sort the results in a response into the order of the request's entries. `order` is the
    result of `request_positions`."""

    def position_in_request(result: Any) -> int:
        positions = (order[key] for key in _entry_keys(result) if key in order)
        return min(positions, default=len(order))

    for field in fields_of(type(response)):
        if field.is_array and _has_error_field(field.type):
            results = sorted(getattr(response, field.name), key=position_in_request)
            setattr(response, field.name, results)
    return response


def _entry_keys(entry: Any) -> list[str | bytes]:
    """Return the name and the topic id of a list entry, as far as it has them."""
    return [key for key in (name_of(entry), getattr(entry, "topic_id", b"")) if key and any(key)]


def name_of(entry: Any) -> str:
    """Return the name of the topic, group or other resource in one list entry of a request or a
    response. It is empty for a topic that has only an id."""
    if isinstance(entry, str):
        return entry
    for field in _NAMES:
        name: str = getattr(entry, field, "")
        if name:
            return name
    return ""


@functools.cache
def _identifying_fields(cls: Any) -> frozenset[str]:
    """Return the fields that identify what a struct is about. A response struct has none if it is
    matched with its request entry only by position."""
    names = frozenset(_SAME.get(name, name) for name in cls.__struct_fields__)
    return names - {"error_code", "error_message", "matching_acls"}


@functools.cache
def _is_topic_struct(cls: type[Struct]) -> bool:
    """Whether structs of this class stand for a topic."""
    names = cls.__struct_fields__
    has_name = "name" in names and "Topic" in cls.__name__
    return has_name or not {"topic", "topic_name", "topic_id"}.isdisjoint(names)


@functools.cache
def _has_error_field(cls: Any) -> bool:
    """Whether structs of this class, or those in them, have an error code."""
    return isinstance(cls, type) and any(
        field.name in ERROR_FIELDS or (field.is_array and _has_error_field(field.type))
        for field in fields_of(cls)
    )
