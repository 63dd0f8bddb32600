from __future__ import annotations

import random
import sys

from hypothesis import given, settings
from hypothesis import strategies as st

from kcluster.client_core.partitioner import KEYS_KEPT, murmur2, partition_of_key


class Partitions:
    """The part of a cluster's metadata that kafka-python's partitioner uses."""

    def __init__(self, count: int) -> None:
        self._all = set(range(count))

    def topics(self) -> set[str]:
        return {"orders"}

    def partitions_for_topic(self, topic: str) -> set[int]:
        return self._all

    available_partitions_for_topic = partitions_for_topic


def test_murmur2_equals_that_of_java() -> None:
    # From Kafka's own test, UtilsTest.testMurmur2.
    for data, signed in (
        (b"21", -973932308),
        (b"foobar", -790332482),
        (b"a-little-bit-long-string", -985981536),
        (b"a-little-bit-longer-string", -1486304829),
        (b"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58897971),
        (b"abc", 479470107),
    ):
        assert murmur2(data) == signed & 0xFFFFFFFF


@settings(deadline=None)  # the first example imports kafka-python
@given(st.binary(max_size=64))
def test_murmur2_equals_that_of_kafka_python(data: bytes) -> None:
    from kafka.partitioner.default import murmur2 as theirs

    assert murmur2(data) == theirs(data) & 0xFFFFFFFF


def test_keys_get_the_same_partition_as_in_kafka_python() -> None:
    from kafka.partitioner.default import DefaultPartitioner

    rng = random.Random(7)
    reference_partitioner = DefaultPartitioner()
    for count in (1, 2, 3, 7, 12, 100):
        cluster = Partitions(count)
        for _ in range(300):
            key = rng.randbytes(rng.randrange(70))
            assert partition_of_key(key, count) == reference_partitioner.partition(
                "orders", key, key, None, None, cluster
            )


def test_a_large_key_does_not_stay_in_memory() -> None:
    key = bytes(100_000)
    references = sys.getrefcount(key)
    partition_of_key(key, 3)
    assert sys.getrefcount(key) == references


def test_a_key_leaves_the_cache_when_many_others_follow() -> None:
    key = random.Random(1).randbytes(36)
    references = sys.getrefcount(key)
    partition = partition_of_key(key, 12)
    assert sys.getrefcount(key) > references and partition_of_key(key, 12) == partition
    for number in range(KEYS_KEPT):
        partition_of_key(b"other %d" % number, 12)
    assert sys.getrefcount(key) == references
