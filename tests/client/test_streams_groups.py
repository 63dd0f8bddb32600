"""Admin and the commands on the streams groups of a made-up Kafka. There is no cluster."""

from __future__ import annotations

import json
from typing import Any

import pytest
from typer.testing import CliRunner

from kcluster.basics.partitions import TopicPartition
from kcluster.cli.commands import group
from kcluster.client import Tasks
from kcluster.wire.messages import streams_group_describe as st
from kcluster.wire.messages.streams_group_heartbeat import StreamsGroupHeartbeatResponse, TaskIds
from tests.support.client.fake_kafka_release import FakeKafkaRelease
from tests.support.client_core.fake_cluster_with_groups import ORDERS_0


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> FakeKafkaRelease:
    cluster = FakeKafkaRelease()
    cluster.types["app"] = "streams"
    cluster.offsets["app"] = {ORDERS_0: (1, "")}
    monkeypatch.setattr(group, "open_group_or_txn_admin", lambda *_: cluster.admin())
    return cluster


def printed(*words: str) -> str:
    done = CliRunner().invoke(group.app, words, catch_exceptions=False)
    return "\n".join(" ".join(line.split()) for line in done.output.splitlines())


def test_a_member_has_its_tasks_and_the_partitions_of_the_active_ones(
    cluster: FakeKafkaRelease,
) -> None:
    with cluster.admin() as admin:
        app, classic, modern = admin.describe_groups()
    assert (app.type, classic.type, modern.type) == ("streams", "classic", "consumer")
    assert app.members[0].partitions == [TopicPartition("by-key", 2), ORDERS_0]
    assert (app.members[0].tasks, modern.members[0].tasks) == (Tasks(["0_0", "1_2"], ["1_0"]), None)
    assert (app.partitions[1].lag, app.partitions[1].member) == (2, "m-3")


def test_a_task_reads_only_the_topics_that_have_its_partition(cluster: FakeKafkaRelease) -> None:
    cluster.create("clicks", 2)
    cluster.streams.topology = st.Topology(0, [st.Subtopology("0", ["orders", "clicks"])])
    cluster.streams.members[0].assignment = st.Assignment([TaskIds("0", [1, 0])])
    with cluster.admin() as admin:
        for app in admin.describe_group("app"), *admin.describe_groups(["app"]):
            assert list(map(str, app.members[0].partitions)) == ["clicks-0", "clicks-1", "orders-0"]


def test_the_commands_show_processes_tasks_and_the_topology(cluster: FakeKafkaRelease) -> None:
    assert "lag at least 2" in printed("describe", "app"), "the end of by-key-2 is not known"
    cluster.create("by-key", 3)
    text = printed("describe", "app")
    assert (
        "app streams group Stable epoch 0 members 1 processes 1 group coordinator 3 lag 2" in text
    )
    assert "SUBTOPOLOGY READS CHANGELOGS\n0 orders -\n1 by-key -" in text
    assert text.endswith("HOST EPOCH ACTIVE STANDBY\nprocess- m-3 - 0 0_0 1_2 1_0")
    [member] = cluster.streams.members
    member.target_assignment = st.Assignment(
        member.assignment.active_tasks, [], [TaskIds("1", [1])]
    )
    assert printed("members", "app").endswith("0_0 1_2 1_0 -> none none -> 1_1")
    [fields] = json.loads(printed("members", "app", "-o", "json"))["members"]
    assert fields["target_tasks"] == {"active": ["0_0", "1_2"], "standby": [], "warmup": ["1_1"]}
    with cluster.admin() as admin:
        assert not admin.describe_group("app").members[0].is_reconciled


def test_a_group_that_is_not_ready_names_the_topics_that_it_lacks(
    cluster: FakeKafkaRelease,
) -> None:
    cluster.streams.group_state = "NotReady"
    assert "not ready: the broker has not created by-key, perhaps" in printed("describe", "app")
    assert cluster.streams.topology and cluster.streams.topology.subtopologies
    cluster.streams.topology.subtopologies[0].source_topics.append("clicks")
    assert printed("describe", "app").endswith("source topics are missing: clicks")
    cluster.create("clicks", 1)
    cluster.create("by-key", 3)
    assert "numbers of partitions do not fit together" in printed("describe", "app")


def test_a_member_is_evicted_with_the_heartbeat_by_which_it_would_leave(
    cluster: FakeKafkaRelease, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Kafka responds to LeaveGroup with UNKNOWN_MEMBER_ID."""
    beats = []

    def heartbeat(broker: int, request: Any) -> Any:
        beats.append((request.group_id, request.member_id, request.member_epoch))
        return StreamsGroupHeartbeatResponse()

    monkeypatch.setattr(cluster, "_StreamsGroupHeartbeatRequest", heartbeat, raising=False)
    printed("evict", "app", "--all")
    printed("evict", "app", "process-")
    assert beats == [("app", "m-3", -1)] * 2
