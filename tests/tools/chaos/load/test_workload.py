from __future__ import annotations

import pytest

from kcluster.client_core.partitioner import partition_of_key
from kcluster.tools.chaos.load.record_generator import (
    FOREIGN,
    OTHER,
    VALUE_BYTES_MIN,
    RecordGenerator,
    pack_token,
    sequence_of_token,
    stream_of_token,
)

WORKLOAD = RecordGenerator("c0ffee00", "load", 6, 3, 100)


def test_each_key_goes_to_the_partition_of_its_stream_by_kafkas_partitioner() -> None:
    for stream in range(WORKLOAD.stream_count):
        assert partition_of_key(WORKLOAD.key(stream), 6) == WORKLOAD.partition(stream)
    assert len({WORKLOAD.key(stream) for stream in range(WORKLOAD.stream_count)}) == 18


@pytest.mark.parametrize("place", [(0, 0), (17, 1), (5, 1_000_000)])
def test_a_value_identifies_its_record(place: tuple[int, int]) -> None:
    value = WORKLOAD.value(*place)
    assert len(value) == 100
    token = WORKLOAD.token_of_value(value)
    assert (stream_of_token(token), sequence_of_token(token)) == place
    assert token == pack_token(*place)


def test_records_of_other_programs_differ_from_damaged_ones() -> None:
    assert WORKLOAD.token_of_value(None) == OTHER
    assert WORKLOAD.token_of_value(b"") == OTHER
    assert (
        WORKLOAD.token_of_value(RecordGenerator("decade00", "load", 6, 3, 100).value(1, 1)) == OTHER
    )
    value = WORKLOAD.value(2, 3)
    assert WORKLOAD.token_of_value(value[:-1]) == FOREIGN
    assert WORKLOAD.token_of_value(value.replace(b"....", b"..x.", 1)) == FOREIGN
    assert WORKLOAD.token_of_value(WORKLOAD.value(18, 0)) == FOREIGN
    assert WORKLOAD.token_of_value(b"c0ffee00 -1 0 ") == FOREIGN
    assert WORKLOAD.token_of_value(b"c0ffee00 ") == FOREIGN


@pytest.mark.extended
def test_a_value_has_at_least_the_size_of_its_numbers() -> None:
    small = RecordGenerator("c0ffee00", "load", 100, 100, 1)
    assert small.size == VALUE_BYTES_MIN
    assert small.token_of_value(small.value(9_999, 10**11)) == pack_token(9_999, 10**11)
