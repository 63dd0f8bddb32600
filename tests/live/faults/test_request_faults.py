"""What an application's client does when requests fail on demand."""

from __future__ import annotations

import confluent_kafka
import pytest

from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok

pytestmark = [pytest.mark.live, pytest.mark.timeout(60)]


@pytest.mark.parametrize(("is_idempotent", "stored"), [(False, 2), (True, 1)])
def test_a_record_whose_answer_is_lost_is_written_twice_without_idempotence(
    cluster: LiveCluster, topic: str, is_idempotent: bool, stored: int
) -> None:
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": cluster.bootstrap, "enable.idempotence": is_idempotent}
    )
    ok("fault", "request", "--api", "produce", "--topic", topic, "--after", "--close",
       "--times", "1", "-c", "live")  # fmt: skip
    producer.produce(topic, "value", partition=0)
    assert producer.flush(30) == 0
    cluster.wait(lambda _: not cluster.control.describe().faults, "the fault has ended by itself")
    consumer = confluent_kafka.Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "x"})
    partition = confluent_kafka.TopicPartition(topic, 0)
    try:
        assert consumer.get_watermark_offsets(partition) == (0, stored)
    finally:
        consumer.close()
