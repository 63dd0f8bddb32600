"""Finds which records of a partition are gone when a follower removes them from its log. No I/O.

Several replicas may remove the same records, each in several steps, and a later leader may lose
other records at the same offsets. Each record is reported once.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from operator import attrgetter

from kcluster.basics.wording import pluralize
from kcluster.observe.leaderships import UNSAFE_SOURCES, Leadership


class LostRecords:
    def __init__(self) -> None:
        self._role_epochs: dict[int, int] = {}
        """The leader epoch in which each broker last became leader or follower."""
        self._earlier_epochs: dict[int, int] = {}
        """The leader epoch of each broker's role before its last role. A follower removes records
        when it begins a role, so the removed records are from this epoch at the latest."""
        self._reported: list[tuple[int, range]] = []
        """The offsets of the records that are known to be gone, with the leader epoch in which they
        were removed."""

    def on_new_role(self, id: int, leader_epoch: int) -> None:
        self._earlier_epochs[id] = self._role_epochs.get(id, -1)
        self._role_epochs[id] = leader_epoch

    def unreplicated_offsets(self, id: int, end: int, leaderships: Iterable[Leadership]) -> range:
        """Return the offsets in the log of broker `id` that a later leader lacked.

        The broker's log ended at `end`. A leader counts if it has begun since the broker's earlier
        role."""
        earlier_epoch = self._earlier_epochs.get(id, -1)
        begins = [
            led.log_end_offset for led in leaderships if 0 <= earlier_epoch < led.leader_epoch
        ]
        return range(min(begins, default=end), end)

    def add(self, id: int, offsets: range, leader_epoch: int) -> list[range]:
        """Record that broker `id` has removed the records at `offsets`. Return the parts of them
        that no other replica has removed before."""
        earlier_epoch = self._earlier_epochs.get(id, -1)
        same_records = [gone for epoch, gone in self._reported if epoch > earlier_epoch]
        parts = _subtract_ranges(offsets, same_records)
        self._reported += [(leader_epoch, part) for part in parts]
        return parts


def describe_lost_records(offsets: range, leaderships: Sequence[Leadership]) -> tuple[str, str]:
    """Say which records are gone, and which producers may have got an acknowledgement for them.

    `leaderships` are the leaderships since the replica that had the records was last in the ISR."""
    if len(offsets) == 1:
        what = f"1 record is gone, offset {offsets[0]}"
        acknowledgement_text = "may have been told that it was written"
    else:
        records = pluralize(len(offsets), "record")
        what = f"{records} are gone, offsets {offsets[0]} to {offsets[-1]}"
        acknowledgement_text = "may have been told that they were written"
    # A leadership without causes had no election. If a leadership has no source, its election is
    # not in the journal.
    sources = [led.source for led in leaderships if led.causes]
    if not sources or any(source in ("", *UNSAFE_SOURCES) for source in sources):
        return what, f"even a producer with acks=all {acknowledgement_text}"
    acks_1 = f"a producer with acks=1 {acknowledgement_text}"
    restarted = [led.leader for led in leaderships if led.has_restarted]
    if restarted:
        lost_files = f"broker {restarted[0]} lost a part of its files while it was down"
        return what, f"{acks_1}; one with acks=all only if {lost_files}"
    return what, f"{acks_1}; one with acks=all was not"


def _subtract_ranges(whole: range, others: Iterable[range]) -> list[range]:
    """Return the parts of `whole` that none of `others` contains, in rising order."""
    parts = []
    first = whole.start
    for other in sorted(others, key=attrgetter("start")):
        parts.append(range(first, min(other.start, whole.stop)))
        first = max(first, other.stop)
    parts.append(range(first, whole.stop))
    return [part for part in parts if part]
