"""Where a benchmark creates its topics, and that it deletes no others."""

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
    with compare.BenchCluster(TARGET).open_produce_benchmark(plan):
        created = admin.create_topic.call_args.args[0]
    deleted = [name for call in admin.delete_topics.call_args_list for name in call.args]
    assert deleted == ([] if keep_topic else [created])


def test_an_existing_topic_with_the_same_name_stays(admin: MagicMock) -> None:
    admin.create_topic.side_effect = ApiError(ErrorCode.TOPIC_ALREADY_EXISTS)
    plan = compare.BenchPlan(ProduceSettings())
    with pytest.raises(UsageError), compare.BenchCluster(TARGET).open_produce_benchmark(plan):
        pass
    admin.delete_topics.assert_not_called()


@pytest.mark.parametrize(("second_leader", "is_steady"), [(1, True), (2, False)])
def test_a_cluster_that_refuses_assignments_is_steady_only_with_the_same_leader(
    admin: MagicMock, second_leader: int, is_steady: bool
) -> None:
    admin.create_topics.side_effect = ApiError(ErrorCode.POLICY_VIOLATION)
    cluster = compare.BenchCluster(TARGET)
    for leader in (1, second_leader):
        admin.do.return_value = topic.Placement({0: (f"{leader}.invalid", 9092)}, [[leader]])
        with cluster.open_produce_benchmark(compare.BenchPlan(ProduceSettings())):
            pass
    warm_up = MagicMock()
    warm_up.is_steady.return_value = True
    assert admin.create_topic.call_count == 2
    assert cluster.is_steady([], warm_up) is is_steady
