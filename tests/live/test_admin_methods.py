"""The methods of Admin about topics, replicas, quotas and users, with a real cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from kcluster.client import (
    AclFilter,
    Admin,
    ApiError,
    AsyncAdmin,
    ClientQuota,
    NewTopic,
    Producer,
    TopicPartition,
    UsageError,
)
from kcluster.client.admin import connect_admin
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.wire.bus.control import Heal, SetFault
from kcluster.wire.bus.faults import LinkFault
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


@pytest.fixture
def admin(cluster: LiveCluster) -> Iterator[Admin]:
    with Admin(cluster.bootstrap) as admin:
        yield admin


def test_a_refused_topic_does_not_keep_others_from_being_created(admin: Admin, topic: str) -> None:
    broker = admin.broker_ids()[-1]
    new = NewTopic(f"{topic}-new", configs={"retention.ms": "5000"}, assignments=[[broker]])
    [checked] = admin.create_topics([new], validate_only=True)
    assert checked.configs and checked.configs["retention.ms"] == "5000"
    assert new.name not in [entry.name for entry in admin.topics()]
    with pytest.raises(ApiError, match=f"^{topic}: .*already exists"):
        admin.create_topics([NewTopic(topic), new])
    assert admin.topics([new.name])[0].partitions[0].replicas == [broker]
    admin.delete_topics(new.name)


def test_a_reassignment_is_started_listed_and_cancelled(cluster: LiveCluster, admin: Admin) -> None:
    tp = TopicPartition(cluster.topic(replication_factor=1), 0)
    with Producer(cluster.bootstrap) as producer:
        producer.send(tp.topic, b"x" * 1000)
    old = cluster.leader(tp.topic)
    [directory] = admin.describe_log_dirs([old])
    assert directory.broker == old and directory.replicas[tp].size_bytes > 1000
    assert [log_dir.broker for log_dir in admin.describe_log_dirs()] == admin.broker_ids()

    new = next(broker for broker in admin.broker_ids() if broker != old)
    cluster.control.run_command(SetFault(LinkFault([new], [old], drop=True)))
    admin.alter_partition_reassignments({tp: [new]})
    moving = admin.list_partition_reassignments()[tp]
    assert (moving.adding, moving.removing) == ([new], [old])
    admin.alter_partition_reassignments({tp: None})
    cluster.control.run_command(Heal())
    assert tp not in admin.list_partition_reassignments()
    with pytest.raises(ApiError, match=f"^{tp}: ") as refused:
        admin.alter_partition_reassignments({tp: None})
    assert refused.value.code.name == "NO_REASSIGNMENT_IN_PROGRESS"
    admin.delete_topics(tp.topic)


def test_a_broker_that_runs_or_does_not_exist_is_not_unregistered(admin: Admin) -> None:
    with pytest.raises(ApiError, match="is running"):
        admin.unregister_broker(admin.broker_ids()[0])
    with pytest.raises(ApiError, match="not currently registered"):
        admin.unregister_broker(99)
    with pytest.raises(ApiError, match="broker 99 does not run"):
        admin.describe_log_dirs([99])


def test_quotas_are_set_found_by_their_entity_and_removed(admin: Admin) -> None:
    entity = {"user": "metered", "client-id": "app"}
    default = {"user": "metered", "client-id": None}
    admin.alter_client_quotas(entity, {"producer_byte_rate": 1000, "request_percentage": 12.5})
    admin.alter_client_quotas(default, {"consumer_byte_rate": 2000})
    admin.alter_client_quotas(entity, removed=["producer_byte_rate"])
    assert admin.describe_client_quotas(entity) == [
        ClientQuota(entity, {"request_percentage": 12.5})
    ]
    assert [entry.entity for entry in admin.describe_client_quotas(default)] == [default]
    with pytest.raises(ApiError, match="speed"):
        admin.alter_client_quotas(entity, {"speed": 1})
    for entry in admin.describe_client_quotas({"user": "metered"}):
        admin.alter_client_quotas(entry.entity, removed=list(entry.quotas))
    assert not admin.describe_client_quotas({"user": "metered"})


def test_a_user_gets_its_password_for_both_mechanisms_and_is_deleted(
    cluster: LiveCluster, admin: Admin
) -> None:
    async def add() -> None:
        async with AsyncAdmin(cluster.bootstrap) as async_admin:
            await async_admin.upsert_user_scram_credentials("carol", "secret")

    asyncio.run(add())
    credentials = admin.describe_user_scram_credentials()["carol"]
    assert [credential.mechanism for credential in credentials] == [
        "SCRAM-SHA-256",
        "SCRAM-SHA-512",
    ]
    with pytest.raises(ApiError, match="must not be empty"):
        admin.upsert_user_scram_credentials("carol", "")
    admin.delete_user_scram_credentials("carol")
    with pytest.raises(ApiError, match="there is no user carol"):
        admin.delete_user_scram_credentials("carol")


def test_a_read_only_admin_reads_quotas_and_users_and_changes_nothing(cluster: LiveCluster) -> None:
    with connect_admin(ConnectionTarget(cluster.bootstrap, is_read_only=True)) as admin:
        assert "nobody" not in admin.describe_user_scram_credentials()
        assert not admin.describe_client_quotas({"user": "nobody"})
        for change in (
            lambda: admin.upsert_user_scram_credentials("nobody", "secret"),
            lambda: admin.alter_client_quotas({"user": "nobody"}, {"producer_byte_rate": 1}),
            lambda: admin.delete_acls([AclFilter()]),
            lambda: admin.alter_partition_reassignments({TopicPartition("none", 0): None}),
            lambda: admin.unregister_broker(99),
        ):
            with pytest.raises(UsageError, match="read-only"):
                change()


def test_a_config_says_why_the_brokers_ignore_it(cluster: LiveCluster, admin: Admin) -> None:
    ignored = "remote.copy.lag.ms"
    configs = {
        config.name: config for config in admin.configs(cluster.topic(configs={ignored: "5"}))
    }
    assert configs[ignored].no_effect == "kcluster has no tiered storage."
    assert not configs["retention.ms"].no_effect
