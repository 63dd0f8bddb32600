"""A benchmark deletes only a topic that it has created."""

from __future__ import annotations

from unittest.mock import MagicMock

import pytest

from kcluster.errors import ApiError, ErrorCode, UsageError
from kcluster.tools.bench import compare, topic
from kcluster.tools.bench.produce import ProduceSettings

TARGET = compare.BenchTarget("other", [("kafka.invalid", 9092)])


@pytest.fixture
def admin(monkeypatch: pytest.MonkeyPatch) -> MagicMock:
    admin = MagicMock()
    admin.__enter__.return_value = admin
    for module in (compare, topic):
        monkeypatch.setattr(module, "connect_admin", lambda target: admin)
    monkeypatch.setattr(compare, "ProduceBenchmark", MagicMock())
    return admin


@pytest.mark.parametrize("keep_topic", [False, True])
def test_the_topic_is_deleted_unless_the_user_keeps_it(admin: MagicMock, keep_topic: bool) -> None:
    plan = compare.BenchPlan(ProduceSettings(), keep_topic=keep_topic)
    with compare.open_produce_benchmark(TARGET, plan):
        created = admin.create_topic.call_args.args[0]
    deleted = [name for call in admin.delete_topics.call_args_list for name in call.args]
    assert deleted == ([] if keep_topic else [created])


def test_an_existing_topic_with_the_same_name_stays(admin: MagicMock) -> None:
    admin.create_topic.side_effect = ApiError(ErrorCode.TOPIC_ALREADY_EXISTS)
    plan = compare.BenchPlan(ProduceSettings())
    with pytest.raises(UsageError), compare.open_produce_benchmark(TARGET, plan):
        pass
    admin.delete_topics.assert_not_called()
