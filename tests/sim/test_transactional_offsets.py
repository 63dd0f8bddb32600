"""The check that each number of an input is processed exactly once."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.guarantee_checks.observations import InvariantViolated
from kcluster.sim.state_checks.exactly_once import check_processed_once

PARTITIONS = [TopicPartition("payments", 0), TopicPartition("payments", 1)]


def history(*values: bytes) -> ClientHistory:
    """The first two values are in one partition, the others in another one."""
    client_history = ClientHistory()
    for tp, part in zip(PARTITIONS, (values[:2], values[2:]), strict=True):
        client_history.logs[tp] = {1: list(enumerate(part))}
    return client_history


def test_every_number_has_one_record() -> None:
    check_processed_once(history(b"a/0/1#0", b"b/0/1#0", b"a/0/2", b"a/1/7#1"), PARTITIONS)


@pytest.mark.parametrize("values", [(b"a/0/1#0", b"a/1/1#0"), (b"a/0/1#0", b"a/0/2#2")])
def test_a_repeated_or_missing_number_is_found(values: tuple[bytes, bytes]) -> None:
    with pytest.raises(InvariantViolated, match="TXN-11"):
        check_processed_once(history(*values), PARTITIONS)


def test_numbers_may_be_missing_when_records_are_deleted() -> None:
    cut = history(b"a/0/5#4", b"a/0/6#5")
    cut.deleted[PARTITIONS[1]] = 7
    check_processed_once(cut, PARTITIONS)
