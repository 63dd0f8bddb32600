"""What a reset asks a cluster to delete. No process is started."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock, call

import pytest

from kcluster.cluster import Cluster, reset
from kcluster.cluster.cluster import Attachment
from kcluster.cluster.connection import Addresses
from kcluster.cluster.local_connection import LocalConnection
from kcluster.cluster.project.initial_content import InitialContent
from kcluster.cluster.project.start_options import ClusterOrigin
from kcluster.cluster.security import acl_for
from kcluster.core.metadata import records as r
from kcluster.core.metadata.credentials import ScramCredential, ScramMechanism
from kcluster.core.metadata.image import BROKER_RESOURCE, GROUP_RESOURCE, ClusterImage
from kcluster.errors import UsageError
from kcluster.supervisor_client.cluster_file import BrokerEntry, ClusterFile
from kcluster.supervisor_client.deletion import Caller, permit_deletion
from kcluster.wire.acl import AclFilter, Permission, Resource
from kcluster.wire.security import Security

NO_CONTENT = InitialContent([], ClusterOrigin())


@pytest.fixture
def image() -> ClusterImage:
    return ClusterImage()


@pytest.fixture
def connection(image: ClusterImage, tmp_path: Path) -> Mock:
    """The connection to a cluster with one broker and the metadata of `image`."""
    (tmp_path / "cluster.json").touch()
    connection = Mock(directory=tmp_path, security_dir=tmp_path / "security", security=Security())
    connection.image.return_value = image
    connection.read_cluster_file.return_value = ClusterFile("dev", brokers=[BrokerEntry(1, 9092)])
    return connection


def test_a_reset_deletes_all_topics_with_those_of_offsets_and_schemas(
    connection: Mock, image: ClusterImage
) -> None:
    topics = ["__consumer_offsets", "_schemas", "orders"]
    for number, topic in enumerate(topics, 1):
        image.replay(r.TopicCreated(topic, number.to_bytes(16)))
    permit = permit_deletion(connection.directory, "reset", Caller.USER_CODE)
    reset.empty(permit, connection, NO_CONTENT)
    assert connection.admin.mock_calls == [call.delete_topics(*topics)]


def test_a_reset_leaves_no_config_quota_acl_or_user_for_the_next_test(
    connection: Mock, image: ClusterImage
) -> None:
    connection.security = Security(mechanisms=("PLAIN",))
    credential = ScramCredential(b"salt", b"key", b"key", 4096)
    for record in (
        r.ConfigChanged(BROKER_RESOURCE, "", "log.retention.ms", "1"),
        r.ConfigChanged(GROUP_RESOURCE, "billing", "share.auto.offset.reset", "earliest"),
        r.QuotaChanged((("user", "alice"),), "producer_byte_rate", 1.0),
        r.AclCreated(acl_for("alice", "read", Permission.ALLOW, Resource.TOPIC, "orders")),
        r.ScramCredentialChanged("alice", ScramMechanism.SHA_256, credential),
    ):
        image.replay(record)
    permit = permit_deletion(connection.directory, "reset", Caller.USER_CODE)
    reset.empty(permit, connection, NO_CONTENT)
    assert connection.admin.mock_calls == [
        call.alter_configs("", {}, ["log.retention.ms"], "broker"),
        call.alter_configs("billing", {}, ["share.auto.offset.reset"], "group"),
        call.alter_client_quotas({"user": "alice"}, removed=["producer_byte_rate"]),
        call.delete_acls([AclFilter()]),
        call.delete_user_scram_credentials("alice"),
    ]


def test_a_file_that_does_not_fit_is_refused_before_a_reset_deletes_anything(
    connection: Mock, tmp_path: Path
) -> None:
    file = tmp_path / "kcluster.toml"
    file.write_text("[topics.orders]\nreplicas = 2")
    with pytest.raises(UsageError, match="cannot have 2 replicas"):
        reset.plan_content(connection, None, None, file)


def test_a_reset_creates_the_denials_of_the_start_again(connection: Mock, tmp_path: Path) -> None:
    (tmp_path / "logs").mkdir()
    file = tmp_path / "kcluster.toml"
    file.write_text(
        '[[acls]]\nuser = "alice"\noperations = ["read"]\ntopic = "orders"\ndeny = true'
    )
    connection.read_cluster_file.return_value.security = Security(has_acls=True)
    started_with = InitialContent.for_start(
        "dev", ClusterOrigin(), file, [], None, is_file_named=True
    )
    reset.refill(connection, reset.plan_content(connection, started_with, None, None), print)
    denial = acl_for("alice", "read", Permission.DENY, Resource.TOPIC, "orders")
    connection.admin.create_acls.assert_called_once_with([denial])


def test_a_program_that_has_only_attached_cannot_reset_the_cluster(connection: Mock) -> None:
    connection.addresses.return_value = Addresses("", "", 0)
    (connection.directory / "cluster.json").unlink()
    connection.__class__ = LocalConnection
    cluster = Cluster(_source=Attachment(connection=connection, caller=Caller.ATTACHED_USER_CODE))
    with pytest.raises(UsageError, match="reset would delete all topics"):
        cluster.reset()
