"""The totals of topics and groups are complete or unknown, and a fault does not delay them long."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.client_core import group_operations, operations
from kcluster.client_core.group_totals import group_lags
from kcluster.client_core.totals import RESPONSE_MS, TopicTotals, log_ranges, topic_totals
from kcluster.errors import ErrorCode
from kcluster.wire.messages import describe_log_dirs as ld
from kcluster.wire.records.batches import Record
from tests.support.client.fake_kafka_release import KAFKA_2_8, FakeKafkaRelease
from tests.support.client_core.fake_admin_cluster import run
from tests.support.client_core.fake_cluster_with_groups import ORDERS_0

WIDE_0 = TopicPartition("wide", 0)
WIDE_1 = TopicPartition("wide", 1)
UNKNOWN = TopicTotals(records=None, size=None)


class KafkaWithSizes(FakeKafkaRelease):
    """Broker 1 leads orders-0 with 3 records, and wide-0. Broker 2 leads wide-1 with 2 records.
    Each log has 100 bytes."""

    def __init__(self, **highest: int) -> None:
        super().__init__(**highest)
        self.create("wide", 2)
        self.logs[WIDE_1].add(Record(b"1"), Record(b"2"))
        self.offsets = {
            "classic": {ORDERS_0: (1, "")},
            "modern": {ORDERS_0: (2, ""), WIDE_1: (0, "")},
        }
        self.offset_errors: list[ErrorCode] = []
        """The errors with which broker 2 responds to its next ListOffsets requests."""
        self.hides_sizes = False

    def _ListOffsetsRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        response = super()._ListOffsetsRequest(broker, request)
        if broker == 2 and self.offset_errors:
            response.topics[0].partitions[0].error_code = self.offset_errors.pop()
        return response

    def _DescribeLogDirsRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        def directory(name: str, size: int, *, is_future: bool = False) -> Any:
            topics = [
                ld.DescribeLogDirsTopic(
                    name=topic.topic,
                    partitions=[
                        ld.DescribeLogDirsPartition(index, size, is_future_key=is_future)
                        for index in topic.partitions
                    ],
                )
                for topic in request.topics
            ]
            return ld.DescribeLogDirsResult(log_dir=name, topics=topics)

        results = [
            directory("/data", 100),
            directory("/new-disk", 7, is_future=True),
            directory("remote://bucket", 900),
        ]
        return ld.DescribeLogDirsResponse(results=[] if self.hides_sizes else results)

    def totals(self) -> dict[str, TopicTotals]:
        with self.admin() as admin:
            return admin.do(topic_totals(admin.topics()))

    def lags(self) -> dict[str, int | None]:
        with self.admin() as admin:
            lags = admin.do(group_lags(admin.describe_groups(with_offsets=False)))
        return {name: lag.total for name, lag in lags.items()}


def test_records_begin_at_the_log_start_and_the_size_counts_each_log_once() -> None:
    cluster = KafkaWithSizes()
    cluster.logs[ORDERS_0].log_start_offset = 1
    cluster.create("empty", 1)
    assert cluster.totals() == {"empty": (0, 100), "orders": (2, 100), "wide": (2, 200)}


def test_records_are_known_where_sizes_are_refused_or_unsupported() -> None:
    refusing = KafkaWithSizes()
    refusing.hides_sizes = True
    for cluster in (refusing, KafkaWithSizes(DescribeLogDirs=-1)):
        assert cluster.totals() == {"orders": (3, None), "wide": (2, None)}


def test_nothing_is_known_of_a_server_that_does_not_list_offsets() -> None:
    assert KafkaWithSizes(ListOffsets=-1).totals() == {"orders": UNKNOWN, "wide": UNKNOWN}


@pytest.mark.parametrize("fault", ["offline", "down", "paused", "denied", "not ready"])
def test_one_partition_makes_only_its_totals_unknown(fault: str) -> None:
    cluster = KafkaWithSizes()
    topics = run(cluster, operations.topics())
    groups = run(cluster, group_operations.describe_groups(with_offsets=False))
    match fault:
        case "offline":
            cluster.logs[WIDE_1].leader = NO_LEADER
            topics = run(cluster, operations.topics())
        case "down":
            cluster.down.add(2)
        case "paused":
            cluster.paused.add(2)
        case "denied":
            cluster.offset_errors = [ErrorCode.TOPIC_AUTHORIZATION_FAILED] * 2
        case "not ready":
            cluster.offset_errors = [ErrorCode.OFFSET_NOT_AVAILABLE] * 100
    limit_ms = RESPONSE_MS + 1_000
    assert run(cluster, topic_totals(topics), limit_ms) == {"orders": (3, 100), "wide": UNKNOWN}
    lags = run(cluster, group_lags(groups), limit_ms)
    assert (lags["classic"].total, lags["classic"].is_complete) == (2, True)
    assert (lags["modern"].total, lags["modern"].is_complete) == (1, False)


@pytest.mark.parametrize("fault", ["no leader", "down", "paused", "no end offset"])
def test_a_description_lacks_only_the_lag_of_one_partition(fault: str) -> None:
    cluster = KafkaWithSizes()
    cluster.coordinate_at_one_broker()
    match fault:
        case "no leader":
            cluster.logs[WIDE_1].leader = NO_LEADER
        case "down":
            cluster.down.add(2)
        case "paused":
            cluster.paused.add(2)
        case "no end offset":
            cluster.without_end.add(WIDE_1)
    [group] = run(cluster, group_operations.describe_groups(["modern"]))
    lag = run(cluster, group_lags([group]))["modern"]
    rows = [(row.topic, row.committed, row.log_end, row.lag) for row in group.partitions]
    assert rows == [("orders", 2, 3, 1), ("wide", 0, None, None)]
    assert (lag.total, lag.problem) == (1, "the end offset is not known in wide-1")
    assert cluster.now_ms < (RESPONSE_MS if fault == "paused" else 0) + 1_000


@pytest.mark.parametrize("fault", ["moved", "down", "paused"])
def test_the_successor_of_a_leader_is_asked(fault: str) -> None:
    cluster = KafkaWithSizes()
    cluster.logs[WIDE_1].leader = 1
    cluster.down = {2} if fault == "down" else set()
    cluster.paused = {2} if fault == "paused" else set()
    _, ends = run(cluster, log_ranges({WIDE_1: 2}))
    assert (ends[WIDE_1].offset, ends[WIDE_1].leader) == (2, 1)


def test_the_total_of_a_described_group_agrees_with_its_rows() -> None:
    cluster = KafkaWithSizes()
    groups = run(cluster, group_operations.describe_groups(["classic"]))
    cluster.logs[ORDERS_0].add(Record(b"later"))
    assert run(cluster, group_lags(groups))["classic"].total == 2


def test_a_new_leader_is_asked_again() -> None:
    cluster = KafkaWithSizes()
    cluster.offset_errors = [ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.OFFSET_NOT_AVAILABLE]
    assert run(cluster, topic_totals(run(cluster, operations.topics())))["wide"] == (2, 200)


def test_a_thousand_partitions_need_three_requests_to_each_leader() -> None:
    cluster = KafkaWithSizes()
    for number in range(100):
        cluster.create(f"topic-{number}", 10)
    topics = run(cluster, operations.topics())
    cluster.served_requests.clear()
    assert run(cluster, topic_totals(topics))["topic-99"] == (0, 1_000)
    assert len(cluster.served_requests) == 3 * 3


@pytest.mark.parametrize("versions", [{}, KAFKA_2_8])
def test_lag_is_summed_without_deleted_records(versions: dict[str, int]) -> None:
    cluster = KafkaWithSizes(**versions)
    assert cluster.lags() == {"classic": 2, "modern": 3}
    cluster.logs[ORDERS_0].log_start_offset = 2
    assert cluster.lags() == {"classic": 1, "modern": 3}


def test_a_group_without_readable_offsets_has_no_lag_of_zero() -> None:
    cluster = KafkaWithSizes()
    cluster.errors["classic"] = ErrorCode.GROUP_AUTHORIZATION_FAILED
    del cluster.offsets["modern"]
    assert cluster.lags() == {"classic": None, "modern": None}
    groups = run(cluster, group_operations.describe_groups(with_offsets=False))
    assert not run(cluster, group_lags(groups))["classic"].is_complete
