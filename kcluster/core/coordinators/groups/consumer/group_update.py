"""A decision about a consumer or streams group. Its records are applied to the group at once, and
appended to the log as one batch. If that fails, the group returns to its previous state.

with GroupUpdate(shard, group) as draft:
    draft.add(epoch_entry(...))         # changes the group
    draft.commit(turn, done)            # appends the records, or raises ApiError
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from kcluster.core.coordinators.groups.consumer.group import ConsumerGroup, StoredGroupState
from kcluster.core.coordinators.groups.consumer.records import Entry, record_codec_of
from kcluster.wire.records.batches import Record
from kcluster.wire.records.group_records import encode_records

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.table import GroupTable
    from kcluster.core.coordinators.shard import OnAppended
    from kcluster.core.turn import Turn


class GroupUpdate:
    def __init__(
        self, table: GroupTable, group: ConsumerGroup, tombstones: Sequence[Record] = ()
    ) -> None:
        """Begin a change of `group`. `tombstones` has the records that delete a classic group, if
        this group replaces one."""
        self.table = table
        self.group = group
        self.records = record_codec_of(group.TYPE)
        self.then: list[Callable[[Turn], None]] = []
        """Functions to call when the records are appended."""
        self._before = list(tombstones)
        self._entries: list[Entry] = []
        self._stored_before: StoredGroupState | None = None

    def __enter__(self) -> GroupUpdate:
        return self

    def __exit__(self, *_: object) -> None:
        if self._stored_before is not None:
            self.group.stored_state = self._stored_before

    def add_records(self, *entries: Entry) -> None:
        group = self.group
        if self._stored_before is None:
            self._stored_before = group.stored_state
            group.stored_state = group.stored_state.copy()
        for key, value in entries:
            self.records.replay(group, key, value)
            self._entries.append((key, value))

    @property
    def has_records(self) -> bool:
        return bool(self._entries or self._before)

    def commit(self, turn: Turn, done: OnAppended) -> None:
        """Append the records. `done` is called when they and all earlier records of the group are
        committed. Raises ApiError when nothing was changed."""
        shard = self.table
        group = self.group
        if self.has_records:
            partitions = sum(map(len, group.stored_state.target.values()))
            shard.decisions.count_work(turn, len(group.members) + partitions)
            batch = [*self._before, *encode_records(self._entries, turn.wall_ms)]
            base_offset = shard.append(turn, batch, done)
            group.written_end = base_offset + len(batch)
            shard.groups[group.id] = group
        self._stored_before = None
        for callback in self.then:
            callback(turn)
        if not self.has_records:
            shard.when_committed(turn, group.written_end, done)
