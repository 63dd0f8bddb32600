"""Finds the lags that consist only of transaction markers, so that no group seems stuck there."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Mapping
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.client.admin import Admin
from kcluster.client_core.marker_lag import LAG_MAX, partitions_with_only_markers
from kcluster.errors import ApiError
from kcluster.tui.groups.lag_history import OffsetSample, Unread

READ_MS: Final = 1_000


class MarkerLags:
    def __init__(self) -> None:
        self._has_only_markers: dict[Unread, bool | None] = {}
        """The lags of the last call. The value is None until the lag has been read."""

    def find(
        self,
        admin: Admin,
        commits: Collection[Mapping[TopicPartition, int]],
        ends: Mapping[TopicPartition, int],
    ) -> set[Unread]:
        """Return the lags of these groups that are known to have only markers. A lag is read once,
        when two calls have seen it, and a call reads at most one lag of each partition."""
        before = self._has_only_markers
        lags = [
            Unread(tp, offset, ends[tp])
            for committed in commits
            for tp, offset in committed.items()
            if offset < ends.get(tp, 0) <= offset + LAG_MAX
        ]
        known = {lag: before.get(lag) for lag in lags}
        due = {lag.tp: lag for lag in lags if lag in before and before[lag] is None}
        if due:
            committed = {tp: lag.start for tp, lag in due.items()}
            sample = OffsetSample(at_ms=0, committed=committed, ends=ends, starts={})
            with contextlib.suppress(ApiError):  # The next call tries again.
                found = admin.do(partitions_with_only_markers(map(sample.row_of, due)), READ_MS)
                known |= {lag: tp in found for tp, lag in due.items()}
        self._has_only_markers = known
        return {lag for lag in lags if known[lag]}
