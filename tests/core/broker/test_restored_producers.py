"""Idempotent producers go on after the restore of a snapshot, which took back their records."""

from __future__ import annotations

import pytest

from kcluster.core.log.producers import GAPS_FILE
from kcluster.core.turn import Replace
from kcluster.errors import ErrorCode
from tests.support.core.broker.harness import BrokerHarness, batch, produce, produced


@pytest.mark.parametrize(
    ("is_restored", "error"),
    [(True, ErrorCode.NONE), (False, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)],
)
def test_a_producer_may_skip_sequence_numbers_only_in_a_restored_cluster(
    is_restored: bool, error: ErrorCode
) -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].send_request(
        produce(data=batch(b"a", producer_id=7, producer_epoch=0, base_sequence=0)), 9
    )
    if is_restored:
        harness[1].disk.perform(Replace(GAPS_FILE, b""))
    harness.restart(1)
    harness.change(leader=1)
    harness[1].send_request(
        produce(data=batch(b"f", producer_id=7, producer_epoch=0, base_sequence=5)), 9
    )
    assert produced(harness[1].answer()).error_code == error
