"""The state of a load's topic."""

from __future__ import annotations

from kcluster.client_core.results import Partition
from kcluster.errors import ApiError, ErrorCode
from kcluster.tools.chaos.load.topic import LoadTopic

OLD = [Partition(0, 1, 0, [1, 2, 3], [1, 2, 3])]
NEW = [Partition(0, 2, 1, [1, 2, 3], [2, 3])]


class Admin:
    """Broker 1 was cut off, broker 2 knows the new leader, and broker 3 does not respond."""

    def do(self, operation, timeout_ms):
        partitions = {1: OLD, 2: NEW}.get(next(operation).broker)
        if partitions is None:
            raise ApiError(ErrorCode.REQUEST_TIMED_OUT)
        return partitions


def test_the_full_isr_of_a_deposed_leader_is_contradicted_by_another_broker() -> None:
    topic = LoadTopic("load")
    assert topic.disagreeing_brokers(Admin(), OLD, {1, 2, 3}) == [2]
    assert topic.disagreeing_brokers(Admin(), NEW, {2, 3}) == []
