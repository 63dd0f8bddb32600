"""Commands that get many names send few requests, and say what became of each name."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.cli.commands import topic
from kcluster.cli.framework import admin_access
from kcluster.client_core import operations
from kcluster.errors import EXIT_UNKNOWN, ErrorCode, UsageError
from kcluster.wire.messages import delete_topics as dt
from tests.support.client_core.fake_admin_cluster import FakeAdminCluster, run

NAMES = [f"topic-{number}" for number in range(30)]


class Deleting(FakeAdminCluster):
    def __init__(self) -> None:
        super().__init__()
        for name in NAMES:
            self.create(name, 1)

    def _DeleteTopicsRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        results = [dt.DeletableTopicResult(name=entry.name) for entry in request.topics]
        for result in results:
            if self.logs.pop(TopicPartition(result.name or "", 0), None) is None:
                result.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        return dt.DeleteTopicsResponse(responses=results)


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Deleting:
    cluster = Deleting()
    admin = SimpleNamespace(do=lambda operation: run(cluster, operation), topics=lambda **_: [])
    monkeypatch.setattr(topic, "open_admin", lambda *_: nullcontext(admin))
    return cluster


def test_topics_are_deleted_with_one_request(cluster: Deleting) -> None:
    topic.delete([*NAMES, NAMES[0]])
    assert not cluster.logs
    assert len(cluster.served_requests) == 1


def test_unknown_topics_do_not_keep_others_from_being_deleted(
    cluster: Deleting, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(UsageError) as refused:
        topic.delete(["typo", "topic-1", "other"])
    assert refused.value.what == "topic typo and 1 more were not deleted"
    assert refused.value.exit_code == EXIT_UNKNOWN
    [line] = "".join(capsys.readouterr()).splitlines()
    assert line.endswith("topic topic-1 deleted")


def test_the_partitions_of_many_names_are_found_with_one_request(cluster: Deleting) -> None:
    admin = Mock(topics=Mock(return_value=run(cluster, operations.topics(NAMES))))
    assert admin_access.find_partitions(admin, [*NAMES, "topic-1-0"]) == sorted(cluster.logs)
    assert admin.topics.call_count == 1
