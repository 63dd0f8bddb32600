"""Dead-letter topics of share groups (KIP-1191). `tests/compat/kafkas` compares them with Kafka."""

from __future__ import annotations

import itertools
import subprocess
import sys
from typing import Any

import pytest
from msgspec.structs import replace

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.config.dead_letters import AUTO_CREATE, ENABLED
from kcluster.config.groups import DEAD_LETTER_COPY, DEAD_LETTER_TOPIC
from kcluster.core import traces
from kcluster.core.broker.shares import dead_letter_batch, dead_letters
from kcluster.core.broker.shares.dead_letters import PAUSES_MS, TIMEOUT_MS
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from kcluster.errors import ErrorCode
from kcluster.wire.acl import Acl, Operation, Pattern, Permission, Resource
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import decode, encode
from kcluster.wire.messages import create_topics as create
from kcluster.wire.records import batches
from kcluster.wire.records.compression import Compression
from kcluster.wire.security import Security
from tests.support.core.broker.harness import batch, produce, produced
from tests.support.core.broker.shares.harness import (
    ACCEPT,
    GAP,
    LOCK_MS,
    ORDERS,
    REJECT,
    RELEASE,
    RENEW,
    STATE_ID,
    Queue,
)

TOPIC = "dlq.orders"
TOPIC_ID = bytes(range(64, 80))
NAME = DEAD_LETTER_TOPIC
COPY = DEAD_LETTER_COPY
REJECTED = "Offset rejected by client."
EXCEEDED = "Offset delivery count exceeded the threshold."
ARCHIVING = 3


class Letters(Queue):
    """The group has a dead-letter topic, into which records are copied, and two deliveries."""

    def __init__(self, brokers: int = 1, *, exists: bool = True, **more: Any) -> None:
        super().__init__(brokers, delivery_count_limit=2, **more)
        self.set(GROUP_RESOURCE, "g", {NAME: TOPIC, COPY: "true"})
        if exists:
            self.create()

    def set(self, resource: int, name: str, configs: dict[str, Any]) -> None:
        self.harness.commit_metadata(
            *(r.ConfigChanged(resource, name, *config) for config in configs.items())
        )

    def create(self) -> None:
        self.harness.commit_metadata(r.TopicCreated(TOPIC, TOPIC_ID))
        self.set(TOPIC_RESOURCE, TOPIC, {ENABLED: "true"})
        self.elect(TOPIC_ID, 1)

    def shrink(self, topic: bytes, isr: list[int]) -> None:
        """Change the ISR of partition 0, without a new leader epoch."""
        state = self.harness[1].core.image.topic_by_id(topic).partitions[0]
        self.harness.commit_metadata(
            replace(state, isr=isr, partition_epoch=state.partition_epoch + 1)
        )

    def write(self, *values: bytes, **options: Any) -> Letters:
        assert not produced(self.ask(produce(data=batch(*values, **options)), 9)).error_code
        return self

    def reject(self, count: int = 1) -> None:
        worker = self.worker()
        assert worker.fetch() == [(0, count - 1, 1)]
        assert worker.acknowledge((0, count - 1, REJECT)) == ErrorCode.NONE

    def records(self, id: int = 1) -> list[batches.Record]:
        log = self.harness[id].core.replicas[TopicPartition(TOPIC, 0)].log
        return list(log.read_records(0, log.high_watermark))

    def letters(self, id: int = 1) -> list[tuple[int, int, str]]:
        """The offset, delivery count and message of each letter."""
        values = ([value for _, value in record.headers] for record in self.records(id))
        return [(int(at), int(count), text.decode()) for _, _, at, _, count, text in values]

    def failures(self) -> list[str]:
        return [trace.failure for trace in self.harness[1].traced(traces.DeadLettersWritten)]


def test_a_letter_has_kafkas_headers_and_on_request_the_key_and_the_value() -> None:
    queue = Letters()
    original = batches.Record(b"value", b"key", [("own", b"header")], 1_600_000_000_000)
    queue.ask(produce(data=bytes(batches.build_batch([original] * 2))), 9)
    worker = queue.worker()
    worker.fetch()
    worker.acknowledge((1, 1, REJECT))
    queue.set(GROUP_RESOURCE, "g", {COPY: None})
    worker.acknowledge((0, 0, REJECT))
    copied, plain = queue.records()
    assert (copied.key, copied.value, plain.key, plain.value) == (b"key", b"value", None, None)
    assert copied.timestamp > original.timestamp
    assert [(name.removeprefix("__dlq.errors."), value) for name, value in copied.headers] == [
        ("topic", b"orders"),
        ("partition", b"0"),
        ("offset", b"1"),
        ("group", b"g"),
        ("delivery.count", b"1"),
        ("message", REJECTED.encode()),
    ]
    assert queue.harness[1].traced(traces.DeadLettersWritten) == [
        traces.DeadLettersWritten(
            topic="orders",
            partition=0,
            group="g",
            first_offset=at,
            last_offset=at,
            to_topic=TOPIC,
            to_partition=0,
            to_offset=1 - at,
            failure="",
        )
        for at in (1, 0)
    ]
    assert queue.stored() == (2, [])


def test_each_end_of_the_last_delivery_gets_a_letter_but_no_acceptance_or_gap() -> None:
    queue = Letters().fill(6)
    worker = queue.worker()
    worker.fetch()
    assert worker.fetch([(0, 5, RELEASE)]) == [(0, 5, 2)]
    worker.acknowledge((0, 3, [ACCEPT, GAP, REJECT, RELEASE]))
    queue.harness.wait(LOCK_MS - 10)
    worker.acknowledge((5, 5, RENEW), is_renew_ack=True)
    queue.harness.wait(20)
    assert queue.letters() == [(2, 2, REJECTED), (3, 2, EXCEEDED), (4, 2, EXCEEDED)]
    worker.hang_up()
    assert queue.letters()[3:] == [(5, 2, EXCEEDED)]
    assert queue.stored() == (6, [])
    assert not list(queue.harness[1].core.context.shares.all_partitions())


def test_no_letter_is_written_before_its_record_is_stored_as_archiving() -> None:
    queue = Letters().fill(2)
    worker = queue.worker()
    worker.fetch()
    worker.begin_acknowledge((0, 0, REJECT))
    first = queue.harness.wires
    queue.harness.wires = []
    worker.begin_acknowledge((1, 1, REJECT))
    queue.harness.wires = first
    writes = itertools.count()
    queue.harness.deliver(
        lambda _, __, sent: isinstance(sent, bus.ShareRequest) and next(writes) > 0
    )
    assert queue.stored() == (0, [(0, 0, ARCHIVING, 1)])
    assert queue.letters() == [(0, 1, REJECTED)]


@pytest.mark.extended
@pytest.mark.parametrize("victim", [ORDERS, STATE_ID, TOPIC_ID], ids=["data", "state", "letters"])
def test_a_record_gets_its_letter_at_whichever_step_a_leader_is_killed(victim: bytes) -> None:
    """SHR-13. Broker 2 leads the victim's topic, and dies after each number of messages."""
    counts = set()
    for steps in itertools.count():
        queue = Letters(3).write(b"poison")
        queue.elect(victim, 2)
        harness = queue.harness
        worker = queue.worker(to=2 if victim == ORDERS else 1)
        worker.fetch()
        assert worker.fetch([(0, 0, RELEASE)]) == [(0, 0, 2)]
        worker.begin_acknowledge((0, 0, RELEASE))
        for _ in range(steps):
            harness.deliver_one(0)
        is_last = not harness.wires
        harness.kill(2)
        for topic in ORDERS, STATE_ID, TOPIC_ID:
            if topic == victim:
                queue.elect(topic, 3, isr=[1, 3])
            else:
                queue.shrink(topic, [1, 3])
        harness.wait(PAUSES_MS[0] + 100)
        harness[1].answers()
        worker = queue.worker("b", to=3 if victim == ORDERS else 1)
        if again := worker.fetch():
            assert again == [(0, 0, 2)]
            worker.acknowledge((0, 0, RELEASE))
        letters = queue.letters(3 if victim == TOPIC_ID else 1)
        assert set(letters) == {(0, 2, EXCEEDED)}
        assert queue.stored(3 if victim == STATE_ID else 1) == (1, [])
        counts.add(len(letters))
        if is_last:
            break
    # Only the leader of the data or of the letters can die with the news that a letter is written.
    assert counts == ({1} if victim == STATE_ID else {1, 2})


def test_a_new_leader_infers_the_cause_and_its_predecessor_stops() -> None:
    queue = Letters(2).fill(2)
    queue.elect(TOPIC_ID, -1)
    worker = queue.worker()
    worker.fetch()
    assert worker.fetch([(0, 1, [REJECT, RELEASE])]) == [(1, 1, 2)]
    worker.acknowledge((1, 1, REJECT))
    queue.elect(ORDERS, 2)
    queue.elect(TOPIC_ID, 1)
    assert queue.worker(to=2).fetch() == []
    queue.harness.wait(sum(PAUSES_MS))
    assert queue.letters() == [(0, 1, REJECTED), (1, 2, EXCEEDED)]
    assert not queue.failures()


@pytest.mark.parametrize(
    ("resource", "name", "configs", "failure"),
    [
        (GROUP_RESOURCE, "g", {NAME: "orders"}, "does not begin with dlq."),
        (GROUP_RESOURCE, "g", {NAME: "dlq.other"}, "does not exist"),
        (TOPIC_RESOURCE, TOPIC, {ENABLED: None}, f"lacks {ENABLED}=true"),
        (TOPIC_RESOURCE, TOPIC, {"cleanup.policy": "compact"}, "INVALID_RECORD"),
        (TOPIC_RESOURCE, TOPIC, {"max.message.bytes": "100"}, "MESSAGE_TOO_LARGE"),
    ],
)
def test_a_record_is_archived_without_a_letter_if_the_topic_cannot_take_it(
    resource: int, name: str, configs: dict[str, Any], failure: str
) -> None:
    queue = Letters().fill(1)
    queue.set(resource, name, configs)
    queue.reject()
    [reported] = queue.failures()
    assert failure in reported
    assert (queue.stored(), queue.letters()) == ((1, []), [])


def test_a_topic_without_a_leader_holds_up_the_start_offset_for_five_attempts() -> None:
    queue = Letters().fill(1)
    queue.elect(TOPIC_ID, -1)
    queue.reject()
    queue.harness.wait(sum(PAUSES_MS) - 100)
    assert queue.stored() == (0, [(0, 0, ARCHIVING, 1)])
    assert queue.worker("b").fetch() == []
    queue.harness.wait(200)
    assert queue.stored() == (1, [])
    assert queue.failures() == ["5 attempts failed, NOT_LEADER_OR_FOLLOWER: no leader"]


def test_a_lost_request_is_repeated_and_others_wait_while_too_many_bytes_are_under_way(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(dead_letters, "UNDER_WAY_BYTES", 1)
    queue = Letters().fill(1).fill(1, partition=1)
    worker = queue.worker()
    worker.fetch()
    worker.begin_acknowledge((0, 0, REJECT))
    queue.harness.deliver(lambda _, __, sent: isinstance(sent, bus.KafkaRequest))
    worker.answer()
    for name in "bc":
        other = queue.worker(name, partitions=(1,))
        other.fetch()
        other.hang_up()
    queue.harness.wait(TIMEOUT_MS - 100)
    assert queue.letters() == []
    queue.harness.wait(PAUSES_MS[0] + 100)
    assert queue.letters() == [(0, 2, EXCEEDED), (0, 1, REJECTED)]


@pytest.mark.parametrize("error", [ErrorCode.NONE, ErrorCode.INVALID_REPLICATION_FACTOR])
def test_a_missing_topic_is_created_on_request(error: ErrorCode) -> None:
    queue = Letters(exists=False).fill(1)
    queue.set(BROKER_RESOURCE, "", {AUTO_CREATE: "true"})
    queue.reject()
    broker = queue.harness[1]
    [forward] = broker.take_messages(bus.Forward)
    [[body]] = filter(None, queue.harness.payloads)
    [topic] = decode(create.CreateTopicsRequest, body, forward.api_version).topics
    assert (topic.name, topic.configs[0].name, topic.configs[0].value) == (TOPIC, ENABLED, "true")
    if not error:
        queue.create()
    result = create.CreatableTopicResult(name=TOPIC, error_code=error, error_message=None)
    response = encode(create.CreateTopicsResponse(topics=[result]), forward.api_version)
    broker.receive(COORDINATOR, bus.Forwarded(forward.correlation, 0), bytes(response))
    queue.settle()
    assert queue.failures() == [error.name if error else ""]
    assert queue.stored() == (1, [])


def test_before_level_2_of_the_feature_a_group_has_no_letters() -> None:
    queue = Letters().fill(1)
    queue.harness.commit_metadata(r.FeatureChanged("share.version", 1))
    queue.reject()
    assert (queue.stored(), queue.letters(), queue.failures()) == ((1, []), [], [])


def test_letters_are_divided_into_batches_and_lack_a_copy_that_fits_into_none() -> None:
    values = [bytes(200), bytes(200), bytes(200), bytes(900), b"last"]
    queue = Letters().write(*values).write(bytes(600), bytes(600), compression=Compression.GZIP)
    queue.set(TOPIC_RESOURCE, TOPIC, {"max.message.bytes": "1000"})
    queue.reject(7)
    assert [record.value for record in queue.records()] == [*values[:3], None, b"last", None, None]
    assert [at for at, _, _ in queue.letters()] == list(range(7))


def test_a_batch_ends_when_enough_was_read_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dead_letter_batch, "ROUND_BYTES", 5000)
    queue = Letters()
    for _ in range(3):
        queue.write(b"poison", bytes(3000))
    worker = queue.worker()
    worker.fetch()
    worker.acknowledge((0, 5, [REJECT, ACCEPT] * 3))
    log = queue.harness[1].core.replicas[TopicPartition(TOPIC, 0)].log
    assert len(list(log.headers(0, 3))) == 2
    assert [record.value for record in queue.records()] == [b"poison"] * 3


def test_a_deleted_or_invalid_record_gets_a_letter_without_a_copy() -> None:
    invalid = bytearray(batch(b"value"))
    invalid[batches.HEADER_BYTES] = 0x7E  # the length of the record
    batches.set_max_timestamp(invalid, 0, 1_700_000_000_000, is_log_append_time=False)
    queue = Letters().write(b"deleted")
    queue.ask(produce(data=bytes(invalid)), 9)
    worker = queue.write(b"valid").worker()
    broker = queue.harness[1]
    assert worker.fetch() == [(0, 2, 1)]
    broker.log.advance_log_start(broker.turn, 1)
    worker.acknowledge((0, 2, REJECT))
    assert [record.value for record in queue.records()] == [None, None, b"valid"]


def test_letters_need_no_acl_and_pass_a_quota_for_all_clients() -> None:
    queue = Letters(security=Security(has_acls=True))
    for resource, name in (Resource.GROUP, "g"), (Resource.TOPIC, "orders"):
        acl = Acl(
            resource=resource,
            pattern=Pattern.LITERAL,
            name=name,
            principal="User:*",
            host="*",
            operation=Operation.ALL,
            permission=Permission.ALLOW,
        )
        queue.harness.commit_metadata(r.AclCreated(acl))
    queue.fill(1)
    queue.harness.commit_metadata(r.QuotaChanged((("client-id", None),), "producer_byte_rate", 1.0))
    queue.reject()
    assert (queue.stored(), queue.letters()) == ((1, []), [(0, 1, REJECTED)])


@pytest.mark.extended
def test_a_broker_imports_the_code_for_letters_only_when_it_has_one_to_write() -> None:
    program = """
import sys
from tests.support.core.broker.shares.harness import REJECT, Queue
worker = Queue().fill(1).worker()
worker.fetch()
assert not worker.acknowledge((0, 0, REJECT))
print([name for name in sys.modules if "dead_letter" in name])
"""
    process = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert process.stdout.strip() == b"[]"
