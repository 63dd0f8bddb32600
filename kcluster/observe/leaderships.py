"""Finds when each broker began to lead a partition, with which log, and why the leader changed.

Not every election leads to a leadership: a broker may end or hang before it learns that it was
elected. The epochs of such elections are passed over.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from kcluster.core.traces import BecameLeader, Elected
from kcluster.observe.event_traces import convert_event, is_kind
from kcluster.wire.bus.events import ClusterEvent

UNSAFE_SOURCES: Final = ("unclean", "lossy")
"""Values of `Elected.source` after which committed records may be missing."""


def is_unsafe_election(event: ClusterEvent) -> bool:
    return is_kind(event, Elected) and convert_event(event, Elected).source in UNSAFE_SOURCES


class Leadership(msgspec.Struct, frozen=True, kw_only=True):
    at_ms: int
    """When the leadership began, by the wall clock."""
    leader: int
    leader_epoch: int
    leader_before: int
    """The previous leader; -1 if the journal has none."""
    epoch_before: int
    log_end_offset: int
    """The end of the leader's log when the leadership began. The records that earlier leaders had
    from this offset on are lost."""
    source: str
    """How the leader was elected, as in `Elected.source`. If any election since the previous
    leadership was unclean or lossy, the field has the source of that election."""
    causes: Sequence[str]
    """Why the previous leadership ended, with the nearest cause first."""
    has_restarted: bool = False
    """Whether the leader may have restarted since it last caught up. Its election then relied on
    files that anybody could change while the broker was down."""


class LeadershipTracker:
    def __init__(self) -> None:
        self.entries: list[Leadership] = []
        self._elections: dict[int, tuple[str, Sequence[str]]] = {}
        """By leader epoch, since the last leadership: source and causes."""
        self._leader = self._epoch = -1

    def reset_epochs(self) -> None:
        """Forget the earlier epochs, because the topic was created again or restored."""
        self._elections.clear()
        self._leader = self._epoch = -1

    def on_elected(self, leader_epoch: int, source: str, causes: Sequence[str]) -> None:
        self._elections[leader_epoch] = source, causes

    def on_became_leader(
        self, event: ClusterEvent, trace: BecameLeader, *, has_restarted: bool
    ) -> None:
        """Record that the broker that reported the event has become the leader."""
        epoch = trace.leader_epoch
        if epoch <= self._epoch:
            return
        epochs = sorted(number for number in self._elections if number <= epoch)
        passed = [self._elections.pop(number) for number in epochs]
        sources = [source for source, _ in passed]
        last_source = sources[-1] if sources else ""
        source = next((source for source in sources if source in UNSAFE_SOURCES), last_source)
        causes = passed[0][1] if passed else ()
        leadership = Leadership(
            at_ms=event.at_ms,
            leader=event.process,
            leader_epoch=epoch,
            leader_before=self._leader,
            epoch_before=self._epoch,
            log_end_offset=trace.log_end_offset,
            source=source,
            causes=causes,
            has_restarted=has_restarted,
        )
        self.entries.append(leadership)
        self._leader = event.process
        self._epoch = epoch
