"""Fetch sessions (KIP-227): what responses include, what wakes a partition, and the cache."""

from __future__ import annotations

from random import Random
from typing import Any

import msgspec
import pytest

from kcluster.basics.limits import LIMITS
from kcluster.basics.partitions import READ_COMMITTED
from kcluster.core.broker import fetch_sessions
from kcluster.core.broker.apis.fetch import FetchAttempt
from kcluster.core.broker.fast_path import repeated_fetch
from kcluster.core.broker.fetch_sessions import EVICTION_MS, INT32_MAX, PARTITION_BYTES
from kcluster.core.metadata import records as r
from kcluster.core.metadata.quotas import CONSUMER_BYTE_RATE, entity_of
from kcluster.core.traces import ReadingBegun
from kcluster.core.turn import RequestOrigin
from kcluster.errors import ErrorCode
from kcluster.wire.acl import Acl, Operation, Pattern, Permission, Resource
from kcluster.wire.apis import FETCH
from kcluster.wire.bus.request_fault import RequestFault
from kcluster.wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic
from kcluster.wire.records.batches import TRANSACTIONAL
from kcluster.wire.security import Security
from tests.support.core.broker.fast_path import accounting_of, check_agreement
from tests.support.core.broker.harness import (
    TOPIC_ID,
    BrokerHarness,
    Member,
    batch,
    produce,
    values_of,
)
from tests.support.core.broker.markers import marker
from tests.support.core.broker.request_faults import set_faults
from tests.support.core.broker.trimming import filled, trim

NOT_FOUND = ErrorCode.FETCH_SESSION_ID_NOT_FOUND
INVALID_EPOCH = ErrorCode.INVALID_FETCH_SESSION_EPOCH
DENIED = ErrorCode.TOPIC_AUTHORIZATION_FAILED
OTHER_ID = bytes(range(32, 48))
SLOTS = "max.incremental.fetch.session.cache.slots"


class Reader:
    """A client that keeps the id and the epoch of its session."""

    def __init__(self, broker: Member, version: int = 12, connection: int = 2, user: str = ""):
        self.broker = broker
        self.version = version
        self.connection = connection
        self.user = user
        self.id = self.epoch = 0
        self.response: Any = None

    def send(self, offsets: dict[int, int], forget: tuple[int, ...] = (), **fields: Any) -> None:
        parts = [FetchPartition(i, -1, at, partition_max_bytes=9999) for i, at in offsets.items()]
        request = FetchRequest(
            min_bytes=1,
            session_id=self.id,
            session_epoch=self.epoch,
            topics=[FetchTopic("orders", TOPIC_ID, parts)] if parts else [],
            forgotten_topics_data=[ForgottenTopic("orders", TOPIC_ID, [i]) for i in forget],
        )
        request = msgspec.structs.replace(request, **fields)
        self.broker.send_request(
            request, self.version, self.connection, origin=RequestOrigin(user=self.user)
        )

    def receive(self) -> dict[int, Any]:
        """For each partition of the response its error, or else the values of its records."""
        response = self.response = self.broker.answer()
        if not response.error_code:
            self.id = response.session_id
            self.epoch = self.epoch % INT32_MAX + 1 if self.id else 0
        return {
            part.partition_index: part.error_code or [v.value for v in values_of(part.records)]
            for topic in response.responses
            for part in topic.partitions
        }

    def fetch(self, offsets: dict[int, int] | None = None, **more: Any) -> dict[int, Any]:
        self.send(offsets or {}, **more)
        return self.receive()

    def error(self, offsets: dict[int, int] | None = None, **more: Any) -> int:
        self.fetch(offsets, **more)
        return int(self.response.error_code)

    def idle(self, offsets: dict[int, int], **more: Any) -> Reader:
        """Open a session, and go on until its partitions are idle."""
        assert self.fetch(offsets, **more) == {index: [] for index in offsets}
        assert self.fetch(**more) == {}
        assert not self.broker.core.context.fetch_sessions.by_id[self.id].changed
        return self


def single(partitions: int = 3, security: Security | None = None, **settings: str) -> BrokerHarness:
    harness = BrokerHarness(1, security or Security(), **settings)
    harness.create([1])
    harness.commit_metadata(
        *(
            r.PartitionChanged(
                topic_id=TOPIC_ID,
                partition=i,
                replicas=[1],
                isr=[1],
                leader=1,
                leader_epoch=0,
                partition_epoch=0,
            )
            for i in range(partitions)
        )
    )
    harness.wait(1)
    return harness


def write(broker: Member, partition: int, value: bytes) -> None:
    request = produce(value, acks=0)
    request.topic_data[0].partition_data[0].index = partition
    broker.send_request(request, 9, connection=-5)


# --- requests and responses -------------------------------------------------------------------


@pytest.mark.parametrize("version", [7, 12, 13, 18])
def test_an_incremental_response_has_only_the_partitions_with_news(version: int) -> None:
    broker = single()[1]
    reader = Reader(broker, version).idle({0: 0, 1: 0, 2: 0})
    write(broker, 1, b"a")
    assert reader.fetch() == {1: [b"a"]}
    assert reader.fetch() == {1: [b"a"]}, "the client has not moved on"
    assert reader.fetch({1: 1}) == {}
    assert reader.fetch({1: 0}) == {1: [b"a"]}
    assert reader.fetch(forget=(1,)) == {}
    assert reader.fetch({1: 1}) == {1: []}, "an added partition gets its high watermark"


def test_a_fetch_reads_only_the_partitions_that_have_changed(monkeypatch: Any) -> None:
    broker = single(40)[1]
    reader = Reader(broker).idle(dict.fromkeys(range(40), 0))
    read = []
    real_read_replica = FetchAttempt._read_replica
    monkeypatch.setattr(
        FetchAttempt,
        "_read_replica",
        lambda *a: (read.append(a[2].partition), real_read_replica(*a)),
    )
    reader.send({}, max_wait_ms=500)
    assert not broker.answers()
    write(broker, 7, b"a")
    assert reader.receive() == {7: [b"a"]}
    assert read == [7]


def test_a_fetch_waits_for_min_bytes_of_all_partitions() -> None:
    harness = single()
    reader = Reader(harness[1]).idle({0: 0, 1: 0})
    reader.send({}, max_wait_ms=500, min_bytes=3 * len(batch(b"a")))
    for partition in (0, 1, 0):
        assert not harness[1].answers()
        write(harness[1], partition, b"a")
    assert reader.receive() == {0: [b"a", b"a"], 1: [b"a"]}


def test_partitions_take_turns_when_a_response_has_room_for_one() -> None:
    broker = single()[1]
    reader = Reader(broker).idle({0: 0, 1: 0, 2: 0})
    for partition in range(3):
        write(broker, partition, b"a")
    turns = [[i for i, values in reader.fetch(max_bytes=1).items() if values] for _ in range(4)]
    assert turns == [[0], [1], [2], [0]]


def test_epochs_rise_by_one_and_wrap() -> None:
    broker = single()[1]
    reader = Reader(broker).idle({0: 0})
    for wrong in (reader.epoch - 1, reader.epoch + 1, -2):
        assert reader.error(session_epoch=wrong) == INVALID_EPOCH
    reader.epoch = broker.core.context.fetch_sessions.by_id[reader.id].epoch = INT32_MAX
    assert (reader.error(), reader.epoch, reader.error()) == (0, 1, 0)


@pytest.mark.parametrize("closing", [{"session_epoch": -1}, {"session_epoch": 0}, {"forget": (0,)}])
def test_a_session_is_closed_by_a_full_fetch_or_with_its_last_partition(closing: Any) -> None:
    broker = single()[1]
    reader = Reader(broker).idle({0: 0})
    id = reader.id
    epoch = reader.epoch
    reader.fetch(**closing)
    assert reader.id != id
    assert bool(reader.id) == (closing == {"session_epoch": 0})
    assert reader.error(session_id=id, session_epoch=epoch) == NOT_FOUND
    assert not broker.log.watchers
    assert broker.core.context.fetch_sessions.size_bytes == 0


@pytest.mark.parametrize(("epoch", "error"), [(3, INVALID_EPOCH), (-1, 0)])
def test_a_waiting_fetch_ends_when_its_session_is_continued_or_closed(epoch: int, error: int):
    broker = single()[1]
    reader = Reader(broker)
    reader.fetch({0: 0})
    reader.send({}, max_wait_ms=500)
    reader.connection = 3
    reader.send({0: 0}, session_epoch=min(epoch, 2), max_wait_ms=500)
    assert broker.answer().error_code == error
    write(broker, 0, b"a")
    assert reader.receive() == {0: [b"a"]}


# --- topic ids --------------------------------------------------------------------------------


@pytest.mark.parametrize(("first", "then"), [(12, 13), (13, 12)])
def test_a_session_names_topics_in_one_way(first: int, then: int) -> None:
    reader = Reader(single()[1], first).idle({0: 0})
    reader.version = then
    assert reader.error() == ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR


def test_a_topic_id_becomes_known_is_deleted_and_is_replaced() -> None:
    harness = BrokerHarness()
    reader = Reader(harness[1], 13)
    assert reader.fetch({0: 0}) == reader.fetch() == {0: ErrorCode.UNKNOWN_TOPIC_ID}
    harness.create([1])
    assert (reader.fetch(), reader.fetch()) == ({0: []}, {})
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    assert reader.fetch() == {0: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    harness.commit_metadata(r.TopicCreated("orders", OTHER_ID))
    harness.commit_metadata(
        r.PartitionChanged(
            topic_id=OTHER_ID,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
    )
    write(harness[1], 0, b"new")
    assert reader.fetch({0: 0}) == reader.fetch({0: 0}) == {0: ErrorCode.INCONSISTENT_TOPIC_ID}


# --- what wakes an idle partition (REP-14) ----------------------------------------------------


@pytest.mark.parametrize("id", [1, 2])
def test_a_new_log_start_offset_is_news_on_leaders_and_followers(id: int) -> None:
    harness = filled(2)
    harness.wait(1000)
    reader = Reader(harness[id]).idle({0: 10})
    harness[1].send_request(trim(4), 2)
    harness.wait(1000)
    harness[1].answers()
    assert reader.fetch() == {0: []}
    assert reader.response.responses[0].partitions[0].log_start_offset == 4


def test_a_new_leader_ends_the_wait() -> None:
    harness = filled(2)
    reader = Reader(harness[1], 10).idle({0: 10})
    reader.send({}, max_wait_ms=500)
    harness.change(leader=2)
    assert reader.receive() == reader.fetch() == {0: ErrorCode.NOT_LEADER_OR_FOLLOWER}
    harness.change(leader=1)
    assert reader.fetch() == {0: []}, "the client learns that the error has ended"


def test_a_log_that_goes_offline_ends_the_wait() -> None:
    broker = single()[1]
    reader = Reader(broker).idle({0: 0, 1: 0})
    reader.send({}, max_wait_ms=500)
    broker.log.mark_failed("broken")
    broker.core.context.pending_work.mark_dirty(broker.replica)
    broker.run()
    assert reader.receive() == {0: ErrorCode.KAFKA_STORAGE_ERROR}


def test_a_follower_that_leaves_the_isr_sends_its_consumer_back() -> None:
    harness = filled(2)
    harness.wait(1000)
    reader = Reader(harness[2]).idle({0: 10})
    harness.change(isr=[1])
    reader.send({}, max_wait_ms=50)
    harness.wait(50, deliver=False)
    assert reader.receive() == {0: ErrorCode.OFFSET_NOT_AVAILABLE}


@pytest.mark.parametrize("commits", [True, False])
def test_records_of_a_transaction_come_with_its_end_or_another_isolation_level(commits: bool):
    broker = single(transaction_partition_verification_enable="false")[1]
    data = batch(b"a", attributes=TRANSACTIONAL, producer_id=1, producer_epoch=0, base_sequence=0)
    request = produce(data=data)
    request.transactional_id = "t"
    broker.send_request(request, 9)
    broker.answers()
    reader = Reader(broker).idle({0: 0}, isolation_level=READ_COMMITTED)
    if commits:
        broker.send_request(marker(1), 2)
        broker.answers()
    assert reader.fetch(isolation_level=int(commits))[0][0] == b"a"


def test_records_of_an_open_transaction_that_did_not_fit_come_with_a_later_response() -> None:
    broker = single(transaction_partition_verification_enable="false")[1]
    data = batch(b"c", attributes=TRANSACTIONAL, producer_id=1, producer_epoch=0, base_sequence=0)
    request = produce(data=data)
    request.transactional_id = "t"
    broker.send_request(request, 9)
    broker.answers()
    write(broker, 1, b"a")
    write(broker, 1, b"b")
    reader = Reader(broker)
    assert reader.fetch({1: 0, 0: 0}, max_bytes=1) == {1: [b"a"], 0: []}
    assert reader.fetch({1: 1}, max_bytes=1) == {1: [b"b"]}
    assert reader.fetch({1: 2}, max_bytes=1) == {0: [b"c"]}


# --- ACLs, quotas and faults ------------------------------------------------------------------


def test_a_session_reads_a_topic_only_while_an_acl_allows_it() -> None:
    harness = single(security=Security(has_acls=True))
    acl = Acl(
        resource=Resource.TOPIC,
        pattern=Pattern.LITERAL,
        name="orders",
        principal="User:a",
        host="*",
        operation=Operation.READ,
        permission=Permission.ALLOW,
    )
    write(harness[1], 0, b"a")
    reader = Reader(harness[1], user="a")
    for _ in range(3):  # The fast path does not serve a repeated request either.
        assert reader.fetch({0: 0}) == {0: DENIED}
    assert not harness[1].traced(ReadingBegun)
    harness.commit_metadata(r.AclCreated(acl))
    assert reader.fetch({0: 0}) == {0: [b"a"]}
    assert len(harness[1].traced(ReadingBegun)) == 1
    reader.send({0: 1}, max_wait_ms=500)
    harness.commit_metadata(r.AclDeleted(acl))
    assert reader.receive() == reader.fetch({0: 0}) == {0: DENIED}
    harness.commit_metadata(r.AclCreated(acl))
    assert reader.fetch() == {0: [b"a"]}, "the session has kept the refused partition"


def test_a_session_does_not_exist_for_another_user() -> None:
    broker = single()[1]
    owner = Reader(broker, user="a").idle({0: 0})
    other = Reader(broker, connection=3, user="b")
    assert other.error(session_id=owner.id, session_epoch=owner.epoch) == NOT_FOUND
    other.fetch(session_id=owner.id, session_epoch=-1)
    assert owner.error() == 0


def test_a_throttled_response_loses_no_news_and_opens_no_session() -> None:
    harness = single()
    reader = Reader(harness[1]).idle({0: 0, 1: 0})
    id = reader.id
    harness.commit_metadata(r.QuotaChanged(entity_of(client_id="test"), CONSUMER_BYTE_RATE, 1.0))
    reader.fetch()
    write(harness[1], 0, b"a")
    assert (reader.fetch({2: 0}), reader.id) == ({}, id)
    assert reader.response.throttle_time_ms
    late = Reader(harness[1], connection=3)
    assert (late.fetch({0: 0}), late.id) == ({}, 0)
    assert list(harness[1].core.context.fetch_sessions.by_id) == [id]
    harness.commit_metadata(r.QuotaChanged(entity_of(client_id="test"), CONSUMER_BYTE_RATE, 1e9))
    assert reader.fetch() == {0: [b"a"], 2: []}


@pytest.mark.parametrize("version", [12, 13])
def test_a_fault_of_a_topic_strikes_a_fetch_that_does_not_name_it(version: int) -> None:
    broker = single()[1]
    reader = Reader(broker, version).idle({0: 0, 1: 0})
    write(broker, 1, b"a")
    error = ErrorCode.NOT_LEADER_OR_FOLLOWER
    other = RequestFault(api=FETCH, topic="other", close=True)
    set_faults(broker, other, RequestFault(api=FETCH, topic="orders", error=error, times=1))
    assert reader.fetch(max_wait_ms=500) == {0: error, 1: error}
    assert reader.fetch() == {0: [], 1: [b"a"]}


def test_a_delayed_request_uses_its_epoch_once() -> None:
    harness = single()
    reader = Reader(harness[1]).idle({0: 0})
    set_faults(harness[1], RequestFault(api=FETCH, delay_ms=100))
    reader.send({1: 0})
    harness.wait(100)
    assert reader.receive() == {1: []}


@pytest.mark.parametrize(("error", "then"), [(NOT_FOUND, NOT_FOUND), (INVALID_EPOCH, 0)])
def test_an_error_of_sessions_strikes_only_incremental_fetches(error: int, then: int) -> None:
    broker = single()[1]
    set_faults(broker, RequestFault(api=FETCH, error=error, times=1))
    reader = Reader(broker)
    assert reader.fetch({0: 0}) == {0: []}
    assert (reader.error(), reader.error()) == (error, then)


# --- the cache --------------------------------------------------------------------------------


def opens(broker: Member, partitions: int) -> bool:
    reader = Reader(broker, connection=3)
    assert len(reader.fetch(dict.fromkeys(range(partitions), 0))) == partitions
    return bool(reader.id)


def test_without_slots_there_are_no_sessions() -> None:
    assert not opens(single(**{SLOTS: "0"})[1], 1)


@pytest.mark.parametrize(("is_used", "min_partitions"), [(False, 1), (True, 3)])
def test_a_full_cache_evicts_an_unused_session_or_an_old_smaller_one(
    is_used: bool, min_partitions: int
):
    harness = single(**{SLOTS: "1"})
    reader = Reader(harness[1]).idle({0: 0, 1: 0})
    harness.now_ms += EVICTION_MS
    assert not opens(harness[1], 3)
    harness.now_ms += 1
    if is_used:
        reader.fetch()
        assert not opens(harness[1], min_partitions - 1)
    assert opens(harness[1], min_partitions)
    assert reader.error() == NOT_FOUND


def test_the_memory_of_all_sessions_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    size = 2 * (PARTITION_BYTES + len("orders"))
    limits = msgspec.structs.replace(LIMITS, fetch_session_bytes=size)
    monkeypatch.setattr(fetch_sessions, "LIMITS", limits)
    broker = single()[1]
    reader = Reader(broker).idle({0: 0})
    assert not opens(broker, 2)
    assert (reader.error({1: 0}), reader.error({2: 0})) == (0, NOT_FOUND)
    assert opens(broker, 2)


def test_a_session_has_few_partitions_that_do_not_exist() -> None:
    broker = single(3)[1]
    max_objects = LIMITS.ordinary_objects + 2 * 3
    reader = Reader(broker)
    reader.fetch(dict.fromkeys(range(max_objects), 0))
    assert (reader.error(), reader.error({max_objects: 0})) == (0, NOT_FOUND)
    assert not opens(broker, max_objects + 1)


def test_a_session_that_nobody_uses_is_woken_once() -> None:
    broker = single()[1]
    Reader(broker).idle({0: 0})
    write(broker, 0, b"a")
    assert not broker.log.watchers


@pytest.mark.parametrize("version", [7, 11, 12, 13, 14, 15, 18])
def test_the_fast_path_and_the_general_one_agree(version: int, monkeypatch: Any) -> None:
    def outcome() -> list[Any]:
        random = Random(version)
        broker = single()[1]
        for _ in range(5):
            write(broker, 0, b"a")
        reader = Reader(broker, version)
        ends = [5, 0]
        responses = []
        for _ in range(80):
            if random.random() < 0.2:
                partition = random.randrange(2)
                write(broker, partition, b"b")
                ends[partition] += 1
            offsets = random.choice([{0: random.randint(0, ends[0])}] * 4 + [{1: ends[1]}, {}])
            epoch = random.choice([reader.epoch] * 20 + [0, reader.epoch + 1])
            if epoch == 0:
                reader.epoch = 0
            reader.fetch(offsets, session_epoch=epoch, max_bytes=100)
            responses.append(reader.response)
        return responses + accounting_of(broker)

    check_agreement(repeated_fetch, outcome, 10, monkeypatch)
