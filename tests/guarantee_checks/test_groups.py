"""Each anomaly of a group is found in a history that contains it, and none in a correct one."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks.groups import GroupMemberHistory, find_anomalies

TP = TopicPartition("orders", 0)
GROUP_PARTITION = ("g", TP)
KNOWN = {TP: [0, 1, 2, 3, 5]}


def commit(history: GroupMemberHistory, generation: int, offset: int, member: str = "a") -> None:
    commit = history.record_commit(GROUP_PARTITION, member, generation, offset)
    commit.acknowledged = history.next_logical_time()


def read(history: GroupMemberHistory, offset: int) -> None:
    requested_at = history.next_logical_time()
    history.record_offset_fetch(GROUP_PARTITION, "b", offset, requested_at)


def give(history: GroupMemberHistory, *offsets: int) -> None:
    for offset in offsets:
        history.record_delivery(GROUP_PARTITION, offset)


def good() -> GroupMemberHistory:
    history = GroupMemberHistory()
    history.record_assignment("g", 1, "a", [TP])
    read(history, -1)
    give(history, 0, 1, 2)
    commit(history, 1, 3)
    history.record_assignment("g", 2, "b", [TP])
    read(history, 3)
    give(history, 2, 3, 5)
    commit(history, 2, 6, "b")
    read(history, 6)
    return history


def names(history: GroupMemberHistory) -> set[str]:
    return {name for name, _ in find_anomalies(history, KNOWN)}


def test_a_correct_history_has_no_anomalies_and_counts_repeated_records() -> None:
    history = good()
    assert names(history) == set()
    assert history.repeated == 1


def share(history: GroupMemberHistory) -> None:
    history.record_assignment("g", 2, "a", [TP])


def forget(history: GroupMemberHistory) -> None:
    read(history, -1)


def go_back(history: GroupMemberHistory) -> None:
    read(history, 3)


def invent(history: GroupMemberHistory) -> None:
    read(history, 4)


def commit_late(history: GroupMemberHistory) -> None:
    commit(history, 1, 6)


def skip(history: GroupMemberHistory) -> None:
    del history.given[GROUP_PARTITION][1]


def commit_ahead(history: GroupMemberHistory) -> None:
    history.given[GROUP_PARTITION][5] = history.next_logical_time()


@pytest.mark.parametrize(
    ("damage", "name"),
    [
        (share, "two-owners"),
        (forget, "lost-commit"),
        (go_back, "lost-commit"),
        (invent, "lost-commit"),
        (commit_late, "stale-commit"),
        (skip, "skipped-record"),
        (commit_ahead, "skipped-record"),
    ],
)
def test_an_anomaly_is_found_by_its_name(damage, name: str) -> None:  # type: ignore[no-untyped-def]
    history = good()
    damage(history)
    assert names(history) == {name}


def test_a_group_that_was_deleted_uses_its_generations_again() -> None:
    history = GroupMemberHistory()
    history.record_assignment("g", 1, "a", [TP])
    history.record_deletion("g")
    history.record_assignment("g", 1, "b", [TP])
    assert names(history) == set()
    history.record_assignment("g", 1, "c", [TP])
    assert list(find_anomalies(history, KNOWN)) == [
        ("two-owners", "g generation 1: orders-0 of ['b', 'c']")
    ]


def test_a_deletion_excuses_no_two_owners_before_it_or_in_another_group() -> None:
    history = GroupMemberHistory()
    history.record_assignment("g", 1, "a", [TP])
    history.record_deletion("other")
    history.record_assignment("g", 1, "b", [TP])
    history.record_deletion("g")
    assert names(history) == {"two-owners"}


def test_a_paused_member_may_receive_its_assignment_after_the_group_was_deleted() -> None:
    history = GroupMemberHistory()
    requested_at = history.next_logical_time()
    history.record_deletion("g")
    history.record_assignment("g", 1, "b", [TP])
    history.record_assignment("g", 1, "a", [TP], requested_at)
    assert names(history) == set()


def test_offset_fetch_may_return_a_commit_without_a_reply_or_not() -> None:
    history = good()
    history.record_commit(GROUP_PARTITION, "b", 2, 5)
    read(history, 6)
    read(history, 5)
    assert names(history) == set()


def test_an_offset_that_was_returned_once_is_committed() -> None:
    history = good()
    history.record_commit(GROUP_PARTITION, "b", 2, 5)
    read(history, 5)
    read(history, 6)
    assert names(history) == {"lost-commit"}


def test_a_commit_without_a_reply_is_replaced_by_a_later_generation() -> None:
    history = good()
    history.record_commit(GROUP_PARTITION, "b", 2, 5)
    commit(history, 3, 6, "c")
    read(history, 5)
    assert names(history) == {"lost-commit"}


def test_a_refused_commit_is_never_returned() -> None:
    history = good()
    history.record_commit(GROUP_PARTITION, "b", 2, 5).is_refused = True
    read(history, 5)
    assert names(history) == {"lost-commit"}


def test_a_group_may_set_its_offset_back() -> None:
    history = good()
    commit(history, 3, 1, "c")
    read(history, 1)
    assert names(history) == set()


def test_a_late_acknowledgement_does_not_make_a_commit_the_newest() -> None:
    history = good()
    old = history.record_commit(GROUP_PARTITION, "a", 1, 4)
    commit(history, 3, 9, "b")
    old.acknowledged = history.next_logical_time()
    assert history.last_known_commit(GROUP_PARTITION) == 9


def test_a_commit_that_was_returned_is_known_without_its_acknowledgement() -> None:
    history = good()
    history.record_commit(GROUP_PARTITION, "b", 2, 8)
    assert history.last_known_commit(GROUP_PARTITION) == 6
    read(history, 8)
    assert history.last_known_commit(GROUP_PARTITION) == 8
    assert GroupMemberHistory().last_known_commit(GROUP_PARTITION) == -1


def test_a_returned_offset_may_be_the_older_of_two_commits_with_it() -> None:
    """The newer commit's generation may have been lost with the group coordinator."""
    history = good()
    commit(history, 1, 6, "a")
    history.record_commit(GROUP_PARTITION, "a", 69, 6)
    read(history, 6)
    commit(history, 4, 9, "b")
    assert history.last_known_commit(GROUP_PARTITION) == 9


def test_an_offset_that_is_returned_again_after_its_replacement_is_a_newer_commit() -> None:
    history = good()
    commit(history, 2, 9, "a")
    history.record_commit(GROUP_PARTITION, "b", 3, 6)
    read(history, 6)
    assert history.last_known_commit(GROUP_PARTITION) == 6
