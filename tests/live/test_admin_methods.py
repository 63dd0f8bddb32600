"""The methods of Admin about topics, replicas, quotas and users, with a real cluster."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kcluster.client import Admin, ApiError, NewTopic, Producer, TopicPartition
from kcluster.wire.control import Heal, SetFault
from kcluster.wire.faults import LinkFault
from tests.live.conftest import LiveCluster

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


@pytest.fixture
def admin(cluster: LiveCluster) -> Iterator[Admin]:
    with Admin(cluster.bootstrap) as admin:
        yield admin


def test_a_refused_topic_does_not_keep_others_from_being_created(admin: Admin, topic: str) -> None:
    broker = admin.ids()[-1]
    new = NewTopic(f"{topic}-new", configs={"retention.ms": "5000"}, assignments=[[broker]])
    [checked] = admin.create_topics([new], validate_only=True)
    assert checked.configs and checked.configs["retention.ms"] == "5000"
    assert new.name not in [each.name for each in admin.topics()]
    with pytest.raises(ApiError, match=f"^{topic}: .*already exists"):
        admin.create_topics([NewTopic(topic), new])
    assert admin.topics([new.name])[0].partitions[0].replicas == [broker]
    admin.delete_topics(new.name)


def test_a_reassignment_is_started_listed_and_cancelled(cluster: LiveCluster, admin: Admin) -> None:
    tp = TopicPartition(cluster.topic(replicas=1), 0)
    with Producer(cluster.bootstrap) as producer:
        producer.send(tp.topic, b"x" * 1000)
    old = cluster.leader(tp.topic)
    [directory] = admin.describe_log_dirs([old])
    assert directory.broker == old and directory.replicas[tp].size_bytes > 1000
    assert [each.broker for each in admin.describe_log_dirs()] == admin.ids()

    new = next(broker for broker in admin.ids() if broker != old)
    cluster.control.command(SetFault(LinkFault([new], [old], drop=True)))
    admin.alter_partition_reassignments({tp: [new]})
    moving = admin.list_partition_reassignments()[tp]
    assert (moving.adding, moving.removing) == ([new], [old])
    admin.alter_partition_reassignments({tp: None})
    cluster.control.command(Heal())
    assert tp not in admin.list_partition_reassignments()
    with pytest.raises(ApiError, match=f"^{tp}: ") as refused:
        admin.alter_partition_reassignments({tp: None})
    assert refused.value.code.name == "NO_REASSIGNMENT_IN_PROGRESS"


def test_a_broker_that_runs_or_does_not_exist_is_not_unregistered(admin: Admin) -> None:
    with pytest.raises(ApiError, match="is running"):
        admin.unregister_broker(admin.ids()[0])
    with pytest.raises(ApiError, match="not currently registered"):
        admin.unregister_broker(99)
    with pytest.raises(ApiError, match="broker 99 does not run"):
        admin.describe_log_dirs([99])
