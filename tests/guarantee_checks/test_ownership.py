"""Two holders of one partition are reported, except when the first was removed and does not know
it yet."""

from __future__ import annotations

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks.groups import GroupMemberHistory, find_anomalies

TP = TopicPartition("orders", 0)
GROUP_PARTITION = ("g", TP)


class Heartbeats:
    """A history of heartbeats. Each is answered before the next one is sent."""

    def __init__(self) -> None:
        self.history = GroupMemberHistory()

    def beat(self, member: str, *, gives: bool = False, claims: bool = False) -> Heartbeats:
        requested_at = self.history.next_logical_time()
        responded = self.history.next_logical_time()
        if claims:
            self.history.ownership.record_heartbeat_claim(
                GROUP_PARTITION, member, requested_at, responded
            )
        if gives:
            self.history.ownership.record_assignment(
                GROUP_PARTITION, member, requested_at, responded
            )
        return self

    def revoke(self, member: str) -> Heartbeats:
        self.history.ownership.record_revocation(GROUP_PARTITION, member)
        return self

    @property
    def names(self) -> set[str]:
        return {name for name, _ in find_anomalies(self.history, {})}


def owned_by_a() -> Heartbeats:
    return Heartbeats().beat("a", gives=True).beat("a", claims=True)


def test_a_partition_that_is_assigned_before_its_holder_revokes_it_has_two_holders() -> None:
    assert owned_by_a().beat("b", gives=True).beat("a", claims=True).names == {"two-holders"}


def test_a_partition_that_was_revoked_first_has_one_holder() -> None:
    beats = owned_by_a().revoke("a").beat("a").beat("b", gives=True).beat("b", claims=True)
    assert beats.names == set()
    assert beats.revoke("b").beat("a", gives=True).beat("a", claims=True).names == set()


def test_a_removed_member_that_claims_nothing_more_is_no_second_holder() -> None:
    assert owned_by_a().beat("b", gives=True).beat("b", claims=True).names == set()


def test_a_member_holds_a_partition_only_from_the_reply_on() -> None:
    """The reply may have been under way for a long time."""
    beats = Heartbeats().beat("b", gives=True).beat("a", gives=True).beat("a", claims=True)
    assert beats.beat("a", claims=True).names == set()
