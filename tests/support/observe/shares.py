"""Made-up states and events of a share group."""

from __future__ import annotations

from kcluster.core import traces as t
from kcluster.wire.bus.monitoring import SharePartitionState, ShareRange
from tests.support.observe.fake_journal import FakeJournal

HELD = ShareRange(7, 7, "acquired", 3, "member-123456", "worker", 12_000)


def state(*ranges: ShareRange, start: int = 7, is_live: bool = True) -> SharePartitionState:
    return SharePartitionState("jobs", "orders", 0, start, list(ranges), 5, 100, is_live)


def returned(first: int, last: int, count: int, cause: str, member: str = "a") -> t.Trace:
    is_archived = count == 3 or cause == t.ShareReleaseCause.REJECTED
    return t.RecordsReturned("orders", 0, "jobs", first, last, count, 3, member, cause, is_archived)


def poisoned() -> FakeJournal:
    """Offset 7 is not accepted in three deliveries, and offset 20 is rejected."""
    journal = FakeJournal()
    journal.by(1, 1, t.ShareGroupChanged("jobs", 1, 1, "a", t.MemberChangeKind.JOINED))
    journal.by(2, 1, returned(0, 9, 1, t.ShareReleaseCause.SESSION_ENDED))
    journal.by(3, 1, returned(7, 9, 2, t.ShareReleaseCause.LOCK_EXPIRED, "b\x1b"))
    journal.by(4, 1, returned(7, 7, 3, t.ShareReleaseCause.RELEASED))
    journal.by(5, 1, returned(20, 20, 1, t.ShareReleaseCause.REJECTED))
    return journal
