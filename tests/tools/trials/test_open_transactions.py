"""A transaction that the program has left open is aborted only when it has abandoned it."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.results import Transaction
from kcluster.tools.trials.runs.open_transactions import OpenTransactions

OPEN = Transaction(
    transactional_id="a",
    state="Ongoing",
    producer_id=1,
    producer_epoch=0,
    timeout_ms=60_000,
    started_ms=1000,
    coordinator=1,
    partitions=[TopicPartition("out", 0)],
)
OTHER_OPEN = replace(OPEN, transactional_id="b")
WITH_OFFSETS = replace(OPEN, partitions=[TopicPartition("__consumer_offsets", 3)])
IDLE = replace(OPEN, transactional_id="c", state="CompleteCommit", started_ms=None)


class Admin:
    def __init__(self, *transactions):
        self.transactions = transactions
        self.fenced = []

    def describe_transactions(self):
        return self.transactions

    def fence_producer(self, transactional_id):
        self.fenced.append(transactional_id)


@pytest.mark.parametrize(
    ("other", "is_aborted"),
    [
        (OTHER_OPEN, False),
        (replace(OTHER_OPEN, state="CompleteCommit", started_ms=None, producer_epoch=1), False),
        (replace(OTHER_OPEN, producer_epoch=2, started_ms=2000), True),
        (IDLE, False),
        (replace(IDLE, state="Empty", producer_epoch=1), False),
        (replace(IDLE, producer_epoch=1), True),
        (replace(IDLE, transactional_id="new", state="Empty"), False),
        (replace(IDLE, transactional_id="new"), True),
        (replace(OPEN, transactional_id="new"), True),
    ],
)
def test_only_a_new_transaction_shows_that_the_old_one_is_abandoned(other, is_aborted):
    admin = Admin(OPEN, OTHER_OPEN, IDLE)
    left_open = OpenTransactions(admin, timeout_s=600, has_program_ended=True)
    admin.transactions = [OPEN, other]
    assert left_open.abort_if_abandoned(needs_offsets=True) is is_aborted
    assert (admin.fenced, bool(left_open)) == (["a"] * is_aborted, not is_aborted)


@pytest.mark.parametrize("needs_offsets", [True, False])
def test_a_program_that_waits_for_the_offsets_in_it_has_abandoned_it(needs_offsets):
    left_open = OpenTransactions(Admin(WITH_OFFSETS), timeout_s=600, has_program_ended=True)
    assert left_open.abort_if_abandoned(needs_offsets=needs_offsets) is needs_offsets


def test_it_is_aborted_at_the_timeout_unless_the_program_has_finished_it():
    admin = Admin(OPEN, OTHER_OPEN)
    left_open = OpenTransactions(admin, timeout_s=0, has_program_ended=True)
    admin.transactions = [OPEN, replace(OTHER_OPEN, state="CompleteCommit", started_ms=None)]
    assert left_open.abort_if_abandoned(needs_offsets=False)
    assert admin.fenced == ["a"]


def test_the_transaction_of_a_running_program_is_watched_and_never_aborted():
    admin = Admin(WITH_OFFSETS)
    left_open = OpenTransactions(admin, timeout_s=0, has_program_ended=False)
    admin.transactions = [WITH_OFFSETS, OTHER_OPEN]
    assert not left_open.abort_if_abandoned(needs_offsets=True)
    assert left_open

    admin.transactions = [replace(OPEN, state="CompleteAbort", started_ms=None), OTHER_OPEN]
    assert not left_open.abort_if_abandoned(needs_offsets=True)
    assert not left_open
    assert admin.fenced == []
