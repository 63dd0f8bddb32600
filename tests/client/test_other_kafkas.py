"""Admin and the commands on older and newer releases of Kafka. There is no cluster."""

from __future__ import annotations

import json
from contextlib import nullcontext

import pytest
from typer.testing import CliRunner

from kcluster.cli.commands import group, offsets
from kcluster.cli.framework import admin_access
from kcluster.client_core import group_operations
from kcluster.errors import ApiError, ErrorCode
from tests.support.client.fake_kafka_release import KAFKA_2_8, FakeKafkaRelease
from tests.support.client_core.fake_cluster_with_groups import ORDERS_0


@pytest.mark.parametrize("type", ["future", "streams", "Classic"])
def test_a_group_that_cannot_be_described_is_shown_with_what_is_known(type: str) -> None:
    """The type is unknown, or its request is missing, or DescribeGroups does not know the group."""
    cluster = FakeKafkaRelease(StreamsGroupDescribe=-1)
    cluster.types["app"] = type
    cluster.offsets["app"] = {ORDERS_0: (1, "")}
    with cluster.admin() as admin:
        app, *others = admin.describe_groups()
        assert not admin.describe_group("app").are_members_known
        descriptions = admin.do(group_operations.describe_listed_groups(admin.groups()))
    assert (app.state, app.are_members_known, app.partitions[0].lag) == ("Stable", False, 2)
    assert [len(description.members) for description in others] == [1, 1]
    assert [description.group for description in descriptions] == ["classic", "modern"]


def test_commands_do_not_count_members_that_are_not_known(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = FakeKafkaRelease()
    cluster.types["app"] = "future"
    cluster.errors["app"] = ErrorCode.GROUP_ID_NOT_FOUND
    monkeypatch.setattr(group, "open_group_or_txn_admin", lambda *_: cluster.admin())
    listings = json.loads(CliRunner().invoke(group.app, ["ls", "-o", "json"]).stdout)["groups"]
    assert [(x["type"], x["members"]) for x in listings[:2]] == [("future", None), ("classic", 1)]
    output = CliRunner().invoke(group.app, ["describe", "app"]).stdout
    assert "app  future group  Stable  members not known" in output
    assert "cannot read the members" in str(
        CliRunner().invoke(group.app, ["members", "app"]).exception
    )


def test_a_state_of_a_newer_kafka_is_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = FakeKafkaRelease()
    cluster.group_state = "Migrating"
    monkeypatch.setattr(group, "open_group_or_txn_admin", lambda *_: cluster.admin())
    for words in (["ls"], ["describe", "classic"]):
        for output_format in ("table", "json"):
            result = CliRunner().invoke(group.app, [*words, "-o", output_format])
            assert result.exit_code == 0
            assert "Migrating" in result.stdout


def test_kafka_2_8_returns_the_offsets_of_many_groups() -> None:
    cluster = FakeKafkaRelease(**KAFKA_2_8)
    cluster.types = {f"g{number}": "classic" for number in range(150)}
    cluster.offsets = {f"g{number}": {ORDERS_0: (number, "")} for number in range(150)}
    with cluster.admin() as admin:
        offsets = admin.do(group_operations.committed_offsets_by_group(admin.groups()))
        assert admin.committed("none") == {}
    assert offsets == {f"g{number}": {ORDERS_0: number} for number in range(150)}


def test_kafka_2_8_has_offsets_but_no_newest_record(monkeypatch: pytest.MonkeyPatch) -> None:
    with FakeKafkaRelease(**KAFKA_2_8).admin() as admin:
        monkeypatch.setattr(admin_access, "open_admin", lambda *_: nullcontext(admin))
        done = CliRunner().invoke(offsets.app, ["offsets", "orders", "-o", "json"])
    [row] = json.loads(done.stdout)["partitions"]
    assert (row["latest"], row["max_timestamp_offset"]) == (3, None)
    assert "needs Kafka 3.0" in " ".join(done.stderr.split())


def test_transactions_are_listed_without_their_topic_or_the_release_is_named() -> None:
    with FakeKafkaRelease().admin() as admin:
        assert [transaction.transactional_id for transaction in admin.transactions()] == ["pay"]
    with FakeKafkaRelease(**KAFKA_2_8).admin() as admin:
        with pytest.raises(ApiError, match=r"ListTransactions; that needs Kafka 3\.0 or later"):
            admin.transactions()
        assert admin.broker_ids() == [1, 2, 3]


def test_an_error_of_a_partition_is_not_taken_for_a_missing_offset() -> None:
    cluster = FakeKafkaRelease()
    cluster.offsets["classic"] = {ORDERS_0: (1, "")}
    cluster.errors[ORDERS_0] = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    with cluster.admin() as admin:
        with pytest.raises(ApiError, match="classic in orders-0: TOPIC_AUTHORIZATION_FAILED"):
            admin.committed("classic", [ORDERS_0])
        with pytest.raises(ApiError, match="classic in orders-0"):
            admin.describe_groups()
        cluster.errors[ORDERS_0] = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        assert admin.committed("classic", [ORDERS_0]) == {}
