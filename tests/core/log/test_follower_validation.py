"""A follower appends a push only if all its batches are whole and continue the log (INV-3)."""

from __future__ import annotations

import struct

import pytest

from kcluster.errors import CorruptLogError
from kcluster.wire.records.batch_rewriting import empty_batch
from tests.support.core.log.harness import LogHarness, batch, forged


def second_batch(**fields: int) -> bytearray:
    """Return the batch at offset 2. Its CRC fits its bytes, whatever `fields` claim."""
    return forged(batch(3, base_offset=2, leader_epoch=0), **fields)


def without_room_for_its_header() -> bytearray:
    """Return a batch that claims to end after its CRC, and a valid one that begins there. The CRC
    of no bytes is 0."""
    stump = struct.pack(">qiibI", 2, 9, 0, 2, 0)
    return bytearray(stump) + batch(base_offset=3, leader_epoch=0)


MALFORMED = {
    "half a header": second_batch()[:30],
    "another magic byte": second_batch(magic=1),
    "longer than the push": second_batch(length=len(second_batch())),
    "shorter than a header": without_room_for_its_header(),
    "ends before it begins": second_batch(last_offset_delta=-1),
}


@pytest.mark.parametrize("name", MALFORMED)
def test_a_push_with_a_malformed_batch_is_refused_as_a_whole(name: str) -> None:
    harness = LogHarness()
    with pytest.raises(CorruptLogError):
        harness.replicate(batch(2, leader_epoch=0) + MALFORMED[name])
    assert harness.log.log_end_offset == 0
    assert not harness.turn.disk


def test_a_push_may_end_with_a_batch_that_compaction_has_emptied() -> None:
    harness = LogHarness()
    harness.replicate(batch(2, leader_epoch=0) + empty_batch(2, 6, leader_epoch=0))
    assert harness.log.log_end_offset == 7
