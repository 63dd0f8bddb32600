"""Records what members of consumer groups sent and received, and finds anomalies in it.

    two-owners       one partition was assigned to two members in one generation
    lost-commit      OffsetFetch returned an older offset than the last acknowledged commit, or none
    stale-commit     a commit was accepted after one of a later generation
    skipped-record   an acknowledged commit lies above a record that no member had received
    two-holders      a partition was assigned to a member while another held it (`ownership`)

In groups of the consumer protocol (KIP-848), the member epoch takes the place of the generation: a
partition moves from one member to another in a later epoch.

The group coordinator deletes a group that has neither members nor offsets, like Kafka's
`GroupCoordinatorShard.cleanupGroupMetadata`. The next member starts a new group with the same id,
whose generations count from 1 again.

A *moment* is a logical time: a counter that orders all requests and replies of all clients. A
commit that was neither acknowledged nor refused may have been accepted at any time until a later
commit, or a commit of a later generation, was acknowledged: the group coordinator refuses older
commits from then on.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks import ownership
from kcluster.guarantee_checks.ownership import GroupPartition, OwnershipHistory

NEVER = -1
"""The committed offset of a partition that has none."""


@dataclass(frozen=True, slots=True)
class PartitionOwner:
    """A member to which a reply assigned a partition."""

    member: str
    requested_at: int
    """The logical time (see `next_logical_time`) at which the request was sent."""
    responded: int
    """The logical time at which the response arrived."""


@dataclass(slots=True)
class CommitAttempt:
    """One partition of an OffsetCommit request."""

    member: str
    generation: int
    offset: int
    requested_at: int
    """The logical time (see `next_logical_time`) at which the request was sent."""
    acknowledged: int | None = None
    """The logical time at which the response arrived; None if no response acknowledged the
    commit."""
    is_refused: bool = False

    def explains_fetched_offset(self, read: FetchedOffset) -> bool:
        """Whether this commit has the offset of the read, and may have been accepted before it."""
        return (
            self.offset == read.offset
            and self.requested_at < read.responded
            and not self.is_refused
        )


@dataclass(frozen=True, slots=True)
class FetchedOffset:
    """One partition of an OffsetFetch reply."""

    client_name: str
    offset: int
    requested_at: int
    """The logical time (see `next_logical_time`) at which the request was sent."""
    responded: int
    """The logical time at which the response arrived."""


@dataclass(slots=True, kw_only=True)
class GroupMemberHistory:
    """What the members of all groups sent and received."""

    owners: dict[tuple[str, int, TopicPartition], list[PartitionOwner]] = field(
        default_factory=dict
    )
    """The members that a partition was assigned to, by (group, generation, partition)."""
    deletions: dict[str, list[int]] = field(default_factory=dict)
    """The logical times at which each group was deleted."""
    commits: dict[GroupPartition, list[CommitAttempt]] = field(default_factory=dict)
    reads: dict[GroupPartition, list[FetchedOffset]] = field(default_factory=dict)
    given: dict[GroupPartition, dict[int, int]] = field(default_factory=dict)
    """The logical time at which a member first received the record at each offset."""
    ownership: OwnershipHistory = field(default_factory=OwnershipHistory)
    repeated: int = 0
    """How many records were delivered again, which at-least-once delivery allows."""
    _moment: int = 0

    def next_logical_time(self) -> int:
        self._moment += 1
        return self._moment

    def record_assignment(
        self,
        group: str,
        generation: int,
        member: str,
        partitions: Sequence[TopicPartition],
        requested_at: int | None = None,
    ) -> None:
        """Record that a response assigned `partitions` to a member. `requested_at` is the logical
        time of the request, which is only needed when groups may be deleted."""
        responded = self.next_logical_time()
        owner = PartitionOwner(
            member, responded if requested_at is None else requested_at, responded
        )
        for tp in partitions:
            self.owners.setdefault((group, generation, tp), []).append(owner)

    def record_deletion(self, group: str) -> None:
        self.deletions.setdefault(group, []).append(self.next_logical_time())

    def record_commit(
        self, group_partition: GroupPartition, member: str, generation: int, offset: int
    ) -> CommitAttempt:
        commit = CommitAttempt(member, generation, offset, self.next_logical_time())
        self.commits.setdefault(group_partition, []).append(commit)
        return commit

    def record_offset_fetch(
        self, group_partition: GroupPartition, client_name: str, offset: int, requested_at: int
    ) -> None:
        read = FetchedOffset(client_name, offset, requested_at, self.next_logical_time())
        self.reads.setdefault(group_partition, []).append(read)

    def record_delivery(self, group_partition: GroupPartition, offset: int) -> None:
        delivered = self.given.setdefault(group_partition, {})
        if offset in delivered:
            self.repeated += 1
        else:
            delivered[offset] = self.next_logical_time()

    def last_known_commit(self, group_partition: GroupPartition) -> int:
        """The offset of the newest commit that was acknowledged or returned by OffsetFetch.

        The order of the replies does not count, because a paused member receives an old reply late.
        """
        commits = self.commits.get(group_partition, ())
        acknowledged_commits = [commit for commit in commits if commit.acknowledged is not None]
        last_reads = {read.offset: read for read in self.reads.get(group_partition, ())}
        for read in last_reads.values():
            # Several commits may have this offset. Only the oldest was certainly accepted.
            oldest = min(_commits_explaining_fetch(read, commits), key=_commit_order, default=None)
            if oldest is not None:
                acknowledged_commits.append(oldest)
        newest = max(acknowledged_commits, key=_commit_order, default=None)
        return NEVER if newest is None else newest.offset


def find_anomalies(
    history: GroupMemberHistory, record_offsets: Mapping[TopicPartition, Sequence[int]]
) -> Iterator[tuple[str, str]]:
    """Yield (name, example) for each anomaly. `record_offsets` has the offsets of the records of
    each partition."""
    for (group, generation, tp), owners in sorted(history.owners.items()):
        if members := _simultaneous_owners(owners, history.deletions.get(group, ())):
            yield "two-owners", f"{group} generation {generation}: {tp} of {sorted(members)}"
    yield from ownership.find_anomalies(history.ownership)
    for group_partition, reads in sorted(history.reads.items()):
        commits = history.commits.get(group_partition, [])
        for read in sorted(reads, key=lambda read: read.responded):
            if not _is_valid_fetched_offset(read, commits):
                newest = max(_commits_acked_before(read, commits), key=_commit_order, default=None)
                yield (
                    "lost-commit",
                    f"{group_partition[0]} {group_partition[1]}: {read} after {newest}",
                )
            _mark_fetched_commit_acked(read, commits)
    for group_partition, commits in sorted(history.commits.items()):
        yield from _find_stale_commits(group_partition, commits)
        delivered_at = history.given.get(group_partition, {})
        yield from _find_skipped_records(group_partition, commits, delivered_at, record_offsets)


def _simultaneous_owners(owners: Sequence[PartitionOwner], deletions: Sequence[int]) -> set[str]:
    """The members that certainly shared a partition with another member.

    Sharing is certain if the group was not deleted between the first of their two requests and the
    last of the two replies."""
    members: set[str] = set()
    for owner, other in combinations(owners, 2):
        first = min(owner.requested_at, other.requested_at)
        last = max(owner.responded, other.responded)
        if owner.member != other.member and not any(first < at < last for at in deletions):
            members |= {owner.member, other.member}
    return members


def _find_stale_commits(
    group_partition: GroupPartition, commits: Sequence[CommitAttempt]
) -> Iterator[tuple[str, str]]:
    newest: CommitAttempt | None = None
    """The commit of the latest generation among the commits that were acknowledged before the
    current commit."""
    acknowledged = [commit for commit in commits if commit.acknowledged is not None]
    acknowledged.sort(key=lambda commit: commit.acknowledged or 0)
    at = 0
    for commit in sorted(acknowledged, key=lambda commit: commit.requested_at):
        while at < len(acknowledged) and (acknowledged[at].acknowledged or 0) < commit.requested_at:
            if newest is None or acknowledged[at].generation > newest.generation:
                newest = acknowledged[at]
            at += 1
        if newest is not None and newest.generation > commit.generation:
            yield (
                "stale-commit",
                f"{group_partition[0]} {group_partition[1]}: {commit} after {newest}",
            )


def _is_valid_fetched_offset(read: FetchedOffset, commits: Sequence[CommitAttempt]) -> bool:
    """Whether OffsetFetch was allowed to return this offset, or to return no offset."""
    if read.offset == NEVER:
        return not _commits_acked_before(read, commits)
    return any(True for _ in _commits_explaining_fetch(read, commits))


def _commits_explaining_fetch(
    read: FetchedOffset, commits: Sequence[CommitAttempt]
) -> Iterator[CommitAttempt]:
    """The commits that a read may have returned: they have its offset, and no acknowledged commit
    had certainly replaced them."""
    before = _commits_acked_before(read, commits)
    for commit in commits:
        order = _commit_order(commit)
        if commit.explains_fetched_offset(read) and not any(
            _commit_order(other) > order for other in before
        ):
            yield commit


def _commits_acked_before(
    read: FetchedOffset, commits: Sequence[CommitAttempt]
) -> list[CommitAttempt]:
    return [c for c in commits if c.acknowledged is not None and c.acknowledged < read.requested_at]


def _mark_fetched_commit_acked(read: FetchedOffset, commits: Sequence[CommitAttempt]) -> None:
    """Mark a commit as acknowledged if OffsetFetch returned it, even when its own response was
    lost."""
    accepted = [commit for commit in commits if commit.explains_fetched_offset(read)]
    if len(accepted) == 1 and accepted[0].acknowledged is None:
        accepted[0].acknowledged = read.responded


def _commit_order(commit: CommitAttempt) -> tuple[int, int]:
    """Return the key that sorts commits in the order in which a group coordinator can accept
    them."""
    return commit.generation, commit.requested_at


def _find_skipped_records(
    group_partition: GroupPartition,
    commits: Sequence[CommitAttempt],
    delivered_at: Mapping[int, int],
    offsets_by_partition: Mapping[TopicPartition, Sequence[int]],
) -> Iterator[tuple[str, str]]:
    offsets = offsets_by_partition.get(group_partition[1], ())
    at = 0
    latest_moment = 0
    latest_offset = NEVER
    """The time and the offset of the record that was received last among the records below the
    commit."""
    for commit in sorted(commits, key=lambda commit: commit.offset):
        while at < len(offsets) and offsets[at] < commit.offset:
            moment = delivered_at.get(offsets[at], 1 << 62)
            if moment > latest_moment:
                latest_moment = moment
                latest_offset = offsets[at]
            at += 1
        if commit.acknowledged is not None and latest_moment > commit.requested_at:
            yield (
                "skipped-record",
                f"{group_partition[0]} {group_partition[1]}@{latest_offset}: below {commit}",
            )
