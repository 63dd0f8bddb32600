"""Which topics of an existing Kafka are deleted after a test, tested without a Kafka."""

from __future__ import annotations

import fcntl
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcluster.errors import UsageError
from kcluster.pytest_plugin.existing_connection import ExistingKafkaConnection
from kcluster.pytest_plugin.existing_kafka import ExistingKafka, lock_shared_cluster


class FakeAdmin:
    """The admin client of a Kafka that has the topic `payments`. Like Kafka, it still lists a topic
    right after its deletion."""

    def __init__(self) -> None:
        self.names = {"payments"}
        self._deleted_names: set[str] = set()

    def topics(self, internal: bool) -> list[SimpleNamespace]:
        listed = [SimpleNamespace(name=name, partitions=[]) for name in self.names]
        self.names -= self._deleted_names
        self._deleted_names.clear()
        return listed

    def create_topic(self, name: str, *_: object) -> SimpleNamespace:
        self.names.add(name)
        return SimpleNamespace(partitions=1)

    def delete_topics(self, *names: str) -> None:
        self._deleted_names.update(names)


@pytest.fixture
def admin() -> FakeAdmin:
    return FakeAdmin()


@pytest.fixture
def kafka(admin: FakeAdmin, monkeypatch: pytest.MonkeyPatch) -> ExistingKafka:
    monkeypatch.setattr(ExistingKafkaConnection, "admin", admin)
    return ExistingKafka("kafka.invalid:9092")


def test_only_the_topics_that_a_test_has_named_are_deleted(
    kafka: ExistingKafka, admin: FakeAdmin
) -> None:
    with kafka.cleanup_after_test():
        kafka.topic("orders")
        admin.create_topic("of-another-program")
    assert admin.names == {"payments", "of-another-program"}


def test_a_topic_that_existed_before_the_test_is_refused_and_stays(
    kafka: ExistingKafka, admin: FakeAdmin
) -> None:
    with pytest.raises(UsageError, match="existed before this test"), kafka.cleanup_after_test():
        kafka.topic("payments")
    assert admin.names == {"payments"}


def test_a_topic_stays_although_an_earlier_test_has_used_its_name(
    kafka: ExistingKafka, admin: FakeAdmin
) -> None:
    with kafka.cleanup_after_test():
        kafka.topic("orders")
    admin.create_topic("orders")
    with kafka.cleanup_after_test():
        pass
    assert admin.names == {"payments", "orders"}


def test_workers_take_turns_so_that_none_deletes_the_topics_of_another(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTEST_XDIST_WORKER", "gw0")
    tmp_paths = SimpleNamespace(getbasetemp=lambda: tmp_path / "gw0")
    with (
        lock_shared_cluster(tmp_paths),
        (tmp_path / "kcluster.lock").open() as lock_of_other_worker,
        pytest.raises(BlockingIOError),
    ):
        fcntl.flock(lock_of_other_worker, fcntl.LOCK_EX | fcntl.LOCK_NB)
