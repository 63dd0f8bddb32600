"""Looks up positions and deletes the records before them, for the commands and the TUI."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.client.admin import Admin
from kcluster.client_core.offset_spec import OffsetSpec, OffsetSpecType
from kcluster.client_core.operations import EARLIEST, LATEST, delete_records
from kcluster.errors import ApiError, ErrorCode

REASONS: Final = {
    ErrorCode.OFFSET_OUT_OF_RANGE: "the partition ends before that offset",
    ErrorCode.POLICY_VIOLATION: "its cleanup.policy is compact, without delete",
    ErrorCode.INVALID_TOPIC_EXCEPTION: "it is an internal topic",
    ErrorCode.REQUEST_TIMED_OUT: "a replica has not yet confirmed that it deleted the records",
}
"""Why a partition was not trimmed, by the error code of its leader."""

RESPONSE_MS: Final = 10_000
"""How much longer the client waits for a DeleteRecords response than the leader waits for its
replicas."""


def offsets_at(
    admin: Admin, partitions: Sequence[TopicPartition], position: OffsetSpec
) -> dict[TopicPartition, int]:
    """Look up the offset of a position in each partition. It may be outside the log. Raises
    ApiError when a leader does not respond."""

    def list_offsets(at: int) -> dict[TopicPartition, int]:
        return {tp: result.offset for tp, result in admin.offsets(partitions, at).items()}

    match position.place:
        case OffsetSpecType.OFFSET:
            return dict.fromkeys(partitions, position.value)
        case OffsetSpecType.START:
            return list_offsets(EARLIEST)
        case OffsetSpecType.END:
            return list_offsets(LATEST)
        case OffsetSpecType.LAST:
            return {tp: end - position.value for tp, end in list_offsets(LATEST).items()}
    # The ends come first, so that a record that arrives meanwhile is not before the position.
    ends = list_offsets(LATEST)
    # An offset below 0 means that all records of the partition are older than that time.
    return {tp: at if at >= 0 else ends[tp] for tp, at in list_offsets(position.value).items()}


def trim_partitions(
    admin: Admin, before: Mapping[TopicPartition, int], timeout_ms: int
) -> dict[TopicPartition, int | ApiError]:
    """Delete the records before these offsets. Returns for each partition its new log start offset,
    or an error that says why it was not trimmed."""
    results = admin.do(delete_records(before, timeout_ms), timeout_ms + RESPONSE_MS)
    return {
        tp: ApiError(result.code, REASONS.get(result.code))
        if isinstance(result, ApiError)
        else result.offset
        for tp, result in results.items()
    }
