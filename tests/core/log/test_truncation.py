"""What a truncation leaves of a log: in memory, on disk, and of the writes that are queued."""

from __future__ import annotations

import pytest

from tests.support.core.log.bench import Bench, batch


def test_a_write_that_was_truncated_in_its_turn_does_not_bring_its_records_back() -> None:
    bench = Bench()
    kept = batch(2)
    bench.produce(kept)
    bench.produce(batch(2))
    bench.log.truncate_to(bench.turn, 2)
    bench.commit()
    assert bench.log.written_end == bench.log.log_end_offset == 2
    assert bench.content() == kept


@pytest.mark.parametrize("start_offset", [0, 50])
def test_a_log_that_is_emptied_in_the_turn_of_a_write_ends_at_its_new_start(
    start_offset: int,
) -> None:
    bench = Bench()
    bench.produce(batch(2))
    bench.log.truncate_fully(bench.turn, start_offset)
    bench.commit()
    assert bench.log.written_end == bench.log.log_end_offset == start_offset
