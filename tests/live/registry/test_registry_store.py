"""The registry's store on the topic `_schemas` of real brokers."""

from __future__ import annotations

import contextlib
import functools
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from kcluster import Cluster
from kcluster.client import Admin, Producer
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core import operations
from kcluster.errors import ErrorCode
from kcluster.registry import parsed_schemas
from kcluster.registry.records import SchemaVersion, encode_record
from kcluster.registry.store import STORE_MS, SchemaStore
from kcluster.registry.topic import PARTITION, TOPIC, SchemasTopic, SchemasTopicPosition
from kcluster.wire.bus import control as c
from kcluster.wire.bus.request_fault import RequestFault
from kcluster.wire.code_lookup import api_key
from tests.support.live.clusters import LiveCluster
from tests.support.registry.in_memory import ask, record

pytestmark = pytest.mark.live

Ask = Callable[..., Any]
STRANGE = encode_record(SchemaVersion(subject="other", version=1, id=41, schema='"long"'))


@contextlib.contextmanager
def registry(bootstrap: str, timeout_ms: int = STORE_MS) -> Iterator[Ask]:
    with contextlib.closing(SchemaStore(lambda: ConnectionTarget(bootstrap), timeout_ms)) as store:
        yield functools.partial(ask, store)


def register(one: Ask, name: str) -> Any:
    return one(f"POST /subjects/{name}/versions", record(name=name))


@pytest.fixture
def admin(cluster: LiveCluster) -> Iterator[Admin]:
    with Admin(cluster.bootstrap) as opened:
        yield opened
        cluster.heal()
        opened.do(operations.try_delete_topics([TOPIC]))


@pytest.fixture
def one(cluster: LiveCluster, admin: Admin) -> Iterator[Ask]:
    with registry(cluster.bootstrap) as opened:
        yield opened


def configs_of(admin: Admin) -> dict[str, str | None]:
    return {config.name: config.value for config in admin.configs(TOPIC)}


def test_the_first_write_creates_the_topic(one: Ask, admin: Admin) -> None:
    assert one("GET /subjects") == []
    assert TOPIC not in [topic.name for topic in admin.topics()]
    assert register(one, "A") == {"id": 1}
    assert [len(partition.replicas) for partition in admin.topics([TOPIC])[0].partitions] == [3]
    expected_configs = {"cleanup.policy": "compact", "min.insync.replicas": "2"}
    assert expected_configs.items() <= configs_of(admin).items()
    largest = {"schemaType": "JSON", "schema": '{"title":"' + "\\\\" * 500_000 + '"}'}
    assert one("POST /subjects/large/versions", largest) == {"id": 2}


def test_other_requests_do_not_wait_for_a_comparison(
    one: Ask, monkeypatch: pytest.MonkeyPatch
) -> None:
    has_begun = threading.Event()
    may_end = threading.Event()

    def slow(*_: object) -> list[str]:
        has_begun.set()
        assert may_end.wait(10)
        return []

    register(one, "A")
    monkeypatch.setattr(parsed_schemas, "compatibility_violations", slow)
    with ThreadPoolExecutor(1) as pool:
        second = pool.submit(one, "POST /subjects/A/versions", record("b", name="A"))
        assert has_begun.wait(10)
        assert one("GET /subjects/A/versions") == [1]
        assert one("POST /subjects/A", record(name="A"))["id"] == 1
        assert register(one, "B") == {"id": 2}
        may_end.set()
        assert second.result() == {"id": 3}


def test_the_next_request_sees_what_happened_to_the_topic(
    cluster: LiveCluster, one: Ask, admin: Admin
) -> None:
    register(one, "A")
    admin.delete_topics(TOPIC)
    assert one("GET /schemas/ids/1") == 40403
    assert register(one, "B") == {"id": 1}
    admin.delete_topics(TOPIC)
    admin.create_topic(TOPIC, 1)
    with Producer(cluster.bootstrap) as producer:
        for _ in range(2):
            producer.send(TOPIC, STRANGE.value, key=STRANGE.key)
    assert one("GET /subjects") == ["other"]
    assert register(one, "C") == {"id": 42}
    assert configs_of(admin)["cleanup.policy"] == "compact"


def test_a_write_whose_answer_was_lost_is_stored_once(
    cluster: LiveCluster, one: Ask, admin: Admin
) -> None:
    register(one, "A")
    lost = RequestFault(api=api_key("Produce"), topic=TOPIC, close=True, after=True, times=1)
    cluster.control.run_command(c.SetFault(lost))
    assert one("DELETE /subjects/A") == [1]
    assert admin.offsets([PARTITION])[PARTITION].offset == 3


def test_a_write_that_arrives_after_a_later_decision_is_not_appended(
    one: Ask, admin: Admin
) -> None:
    register(one, "A")
    late = SchemasTopic()
    position = SchemasTopicPosition()
    for _ in range(2):
        position = admin.do(late.read(position)).position
    assert register(one, "B") == {"id": 2}
    same_id = encode_record(SchemaVersion(subject="late", version=1, id=2, schema='"long"'))
    # The broker takes a batch with as many records for a repetition, and refuses any other.
    assert admin.do(late.append(position, [same_id] * 2, 0)) == position.offset
    assert admin.do(late.append(position, [same_id], 0)) is None
    assert one("GET /subjects") == ["A", "B"]


def test_two_registries_give_each_id_to_one_schema(cluster: LiveCluster, one: Ask) -> None:
    with registry(cluster.bootstrap) as other, ThreadPoolExecutor(4) as pool:
        names = [f"N{number}" for number in range(20)]
        ids = [response["id"] for response in pool.map(register, [one, other] * 10, names)]
        assert sorted(ids) == list(range(1, 21))
        assert [other(f"GET /schemas/ids/{schema_id}/subjects")[0] for schema_id in ids] == names


def test_known_ids_are_served_while_no_broker_answers(cluster: LiveCluster, admin: Admin) -> None:
    with registry(cluster.bootstrap) as first:
        register(first, "A")
    with registry(cluster.bootstrap, timeout_ms=200) as impatient:
        while (response := impatient("GET /schemas/ids/1")) in (50001, 50002):
            pass
        refusal = RequestFault(
            api=api_key("Fetch"), topic=TOPIC, error=ErrorCode.KAFKA_STORAGE_ERROR
        )
        cluster.control.run_command(c.SetFault(refusal))
        assert impatient("GET /schemas/ids/1") == response
        assert {impatient("GET /schemas/ids/2"), register(impatient, "B")} <= {50001, 50002}


@pytest.mark.long
@pytest.mark.parametrize("days", [0, 30])
def test_the_highest_id_and_the_sequence_survive_compaction(live_home: object, days: int) -> None:
    with Cluster() as cluster:
        with registry(cluster.bootstrap) as before:
            register(before, "A")
            register(before, "B")
            before("DELETE /subjects/B")
            before("DELETE /subjects/B?permanent=true")
        short = {"segment.ms": "1", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "0"}
        cluster._own_admin.alter_configs(TOPIC, short)
        for _ in range(3):
            cluster.advance(days=days, seconds=1)
            cluster._own_producer.send(TOPIC, None, key=b'{"keytype":"NOOP","magic":0}')
            cluster._own_producer.flush()
            cluster.clean_up(TOPIC)
        with cluster.consumer(TOPIC) as consumer:
            kept = [consumed.key or b"" for consumed in consumer.poll(10_000)]
        assert kept and not any(b'"SCHEMA","subject":"B"' in key for key in kept)
        with registry(cluster.bootstrap) as after:
            assert register(after, "C") == {"id": 3}
