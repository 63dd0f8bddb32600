"""Offsets of groups in transactions, through brokers: from AddOffsetsToTxn to the marker."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.broker.apis.txn_offset_commit import ADDING_VERSION
from kcluster.core.broker.coordinator_topic import CREATED_MS
from kcluster.core.coordinators.shard import LOAD_WAIT_MS, ShardPhase
from kcluster.core.coordinators.transactions.markers import RETRY_MS
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.core.metadata import records as r
from kcluster.core.turn import ProcessStalled
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.request_fault import RequestFault
from kcluster.wire.codec.message import encode
from kcluster.wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from kcluster.wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kcluster.wire.messages.create_topics import CreatableTopicResult, CreateTopicsResponse
from kcluster.wire.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from kcluster.wire.records.batches import Record, build_batch
from kcluster.wire.records.group_records import OffsetCommitKey, encode_key
from tests.support.core.broker.groups_harness import (
    OFFSETS,
    OFFSETS_ID,
    commit,
    fetch,
    join,
    versions,
)
from tests.support.core.broker.harness import TOPIC_ID
from tests.support.core.broker.replicating import deliver_until, intercept
from tests.support.core.broker.request_faults import set_faults
from tests.support.core.broker.transactions_harness import ID, Transactions, end, initialize

UNSTABLE = ErrorCode.UNSTABLE_OFFSET_COMMIT


class Processing(Transactions):
    """Also has one partition of `__consumer_offsets`, led by the last broker."""

    def __init__(self, brokers: int = 1, **settings: str) -> None:
        super().__init__(brokers, **settings)
        self.offsets_epoch = 0
        self.harness.commit_metadata(r.TopicCreated(OFFSETS_TOPIC, OFFSETS_ID))
        self.lead(brokers)

    def lead(self, leader: int) -> None:
        """Elect a new leader for `__consumer_offsets`."""
        epoch = self.offsets_epoch
        self.harness.commit_metadata(
            r.PartitionChanged(
                topic_id=OFFSETS_ID,
                partition=0,
                replicas=self.replicas,
                isr=self.replicas,
                leader=leader,
                leader_epoch=epoch,
                partition_epoch=epoch,
            )
        )
        self.offsets_epoch += 1
        self.groups = leader
        self.settle()

    def producer(self) -> ProducerIdAndEpoch:
        initialized = self.ask(initialize(), 5)
        return ProducerIdAndEpoch(initialized.producer_id, initialized.producer_epoch)

    def commits(self, producer: ProducerIdAndEpoch, offset: int, version: int = 4) -> int:
        """Commit an offset in the transaction of a producer. Returns the error."""
        if version < ADDING_VERSION:
            assert self.ask(adding(producer), version).error_code == 0
        response = self.ask(committing(producer, offset), version, to=self.groups)
        return int(response.topics[0].partitions[0].error_code)

    def offset(self, version: int = 9, *, is_stable: bool = False) -> int | ErrorCode:
        """The committed offset, or its error."""
        request = fetch(version)
        request.require_stable = is_stable
        response = self.ask(request, version, to=self.groups)
        group_result = response.groups[0] if version >= 8 else response
        part = group_result.topics[0].partitions[0]
        return ErrorCode(part.error_code) or int(part.committed_offset)


def adding(producer: ProducerIdAndEpoch) -> AddOffsetsToTxnRequest:
    return AddOffsetsToTxnRequest(
        transactional_id=ID, producer_id=producer.id, producer_epoch=producer.epoch, group_id="g"
    )


def committing(
    producer: ProducerIdAndEpoch, offset: int, topic: str = "orders", metadata: str = "note"
) -> TxnOffsetCommitRequest:
    part = TxnOffsetCommitRequestPartition(
        partition_index=0, committed_offset=offset, committed_metadata=metadata
    )
    topic_id = TOPIC_ID if topic == "orders" else b"?" * 16
    return TxnOffsetCommitRequest(
        transactional_id=ID,
        group_id="g",
        producer_id=producer.id,
        producer_epoch=producer.epoch,
        topics=[TxnOffsetCommitRequestTopic(topic, topic_id, [part])],
    )


@pytest.mark.parametrize("version", versions(28))
@pytest.mark.parametrize("commits", [True, False])
def test_offsets_count_when_their_transaction_is_committed(version: int, commits: bool) -> None:
    processing = Processing(3)
    processing.ask(commit(offset=3), 9, to=3)
    producer = processing.producer()
    assert processing.commits(producer, 5, version) == 0
    assert processing.offset() == 3
    end_version = 5 if version >= ADDING_VERSION else 4
    assert processing.ask(end(producer, commits=commits), end_version).error_code == 0
    assert processing.offset(is_stable=True) == (5 if commits else 3)


@pytest.mark.parametrize(
    ("version", "unknown", "missing", "stale"),
    [
        (5, "UNKNOWN_TOPIC_OR_PARTITION", "ILLEGAL_GENERATION", "ILLEGAL_GENERATION"),
        (6, "UNKNOWN_TOPIC_ID", "GROUP_ID_NOT_FOUND", "STALE_MEMBER_EPOCH"),
    ],
)
def test_version_6_has_errors_of_its_own(
    version: int, unknown: str, missing: str, stale: str
) -> None:
    """KIP-1319."""
    processing = Processing()
    producer = processing.producer()

    def error(topic: str, epoch: int) -> str:
        request = committing(producer, 5, topic)
        request.member_id = "m"
        request.generation_id = epoch
        [result] = processing.ask(request, version).topics
        assert (result.topic_id == request.topics[0].topic_id) == (version == 6)
        return ErrorCode(result.partitions[0].error_code).name

    assert (error("other", 1), error("orders", 1)) == (unknown, missing)
    heartbeat = ConsumerGroupHeartbeatRequest(
        "g", "m", rebalance_timeout_ms=1000, subscribed_topic_names=["orders"], topic_partitions=[]
    )
    epoch = processing.ask(heartbeat, 1).member_epoch
    assert (error("orders", epoch - 1), error("orders", epoch)) == (stale, "NONE")


@pytest.mark.parametrize(("topic", "error"), [("orders", ErrorCode.UNKNOWN_TOPIC_ID), ("other", 0)])
def test_a_fault_for_a_topic_meets_a_request_that_has_only_its_id(topic: str, error: int) -> None:
    processing = Processing()
    producer = processing.producer()
    fault = RequestFault(api=28, error=ErrorCode.UNKNOWN_TOPIC_ID, topic=topic)
    set_faults(processing.harness[1], fault)
    [result] = processing.ask(committing(producer, 5), 6).topics
    assert (result.topic_id, result.partitions[0].error_code) == (TOPIC_ID, error)
    assert processing.offset(is_stable=True) == (-1 if error else UNSTABLE)


@pytest.mark.parametrize("version", [7, 8, 9, 10])
def test_a_stable_offset_is_not_there_while_a_transaction_may_replace_it(version: int) -> None:
    """TXN-12."""
    processing = Processing()
    producer = processing.producer()
    processing.commits(producer, 5)
    assert processing.offset(version) == -1
    assert processing.offset(version, is_stable=True) == UNSTABLE
    processing.ask(end(producer), 4)
    assert processing.offset(version, is_stable=True) == 5


def test_a_request_for_all_stable_offsets_also_waits_for_a_transaction() -> None:
    """TXN-12."""
    processing = Processing()
    processing.ask(commit(offset=3), 9)
    processing.commits(processing.producer(), 5)
    request = fetch(7)
    request.topics = None
    request.require_stable = True
    assert processing.ask(request, 7).topics[0].partitions[0].error_code == UNSTABLE


def test_an_offset_is_unstable_until_the_marker_is_committed() -> None:
    """TXN-11, TXN-12. KAFKA-17507: who is told that a marker is written also sees the offset."""
    processing = Processing(2)
    harness = processing.harness
    producer = processing.producer()
    processing.commits(producer, 5)
    harness[1].send_request(end(producer), 4, 50, 50)
    harness.deliver(drop=lambda source, target, message: isinstance(message, bus.Push))
    request = fetch(9)
    request.require_stable = True
    harness[2].send_request(request, 9, 60, 60)
    [group] = harness[2].answer().groups
    assert group.topics[0].partitions[0].error_code == UNSTABLE
    assert processing.state() == "PREPARE_COMMIT"


def test_the_next_group_coordinator_goes_on_with_the_transaction() -> None:
    """TXN-11."""
    processing = Processing(3)
    producer = processing.producer()
    processing.commits(producer, 5)
    processing.lead(2)
    assert processing.offset(is_stable=True) == UNSTABLE
    processing.ask(end(producer), 4)
    assert processing.offset(is_stable=True) == 5
    processing.lead(1)
    assert processing.offset(is_stable=True) == 5


def test_a_group_coordinator_that_is_loading_takes_no_marker() -> None:
    """TXN-11. It would otherwise miss the marker, which comes after the part that it reads."""
    processing = Processing(3)
    harness = processing.harness
    producer = processing.producer()
    processing.commits(producer, 5)
    # Broker 3 does not follow the new leader yet, which therefore has not loaded its groups.
    change = r.PartitionChanged(
        topic_id=OFFSETS_ID,
        partition=0,
        replicas=[1, 2, 3],
        isr=[1, 2, 3],
        leader=2,
        leader_epoch=1,
        partition_epoch=1,
    )
    harness.commit_metadata(change, to=[1, 2])
    assert processing.ask(end(producer), 4).error_code == 0
    assert processing.state() == "PREPARE_COMMIT"
    assert harness[2].core.replicas[OFFSETS].log.log_end_offset == 1
    harness.send_metadata(3)
    harness.wait(2 * RETRY_MS)
    assert processing.state() == "COMPLETE_COMMIT"
    processing.groups = 2
    assert processing.offset(is_stable=True) == 5


def test_groups_that_cannot_be_loaded_hold_up_no_transaction() -> None:
    """TXN-7. The next coordinator that can read the log finds the marker there."""
    processing = Processing()
    harness = processing.harness
    producer = processing.producer()
    assert processing.commits(producer, 5) == 0
    harness[1].turn.now_ms, harness[1].turn.wall_ms = harness[1].clock()
    invalid = build_batch([Record(b"?", encode_key(OffsetCommitKey("g", "orders", 1)))])
    harness[1].core.replicas[OFFSETS].log.append_broker_batch(harness[1].turn, invalid, 0)
    harness[1].run()
    processing.lead(1)
    [shard] = harness[1].core.context.groups.shards.values()
    assert shard.phase is ShardPhase.FAILED
    assert processing.ask(end(producer), 4).error_code == 0
    assert processing.state() == "COMPLETE_COMMIT"


@pytest.mark.parametrize("version", versions(28))
def test_old_clients_learn_in_another_way_that_the_group_is_loaded(version: int) -> None:
    """KAFKA-7296."""
    processing = Processing(3)
    harness = processing.harness
    producer = processing.producer()
    processing.commits(producer, 5)
    harness.commit_metadata(
        r.PartitionChanged(
            topic_id=OFFSETS_ID,
            partition=0,
            replicas=[1, 2, 3],
            isr=[1, 2, 3],
            leader=2,
            leader_epoch=1,
            partition_epoch=1,
        ),
        to=[2],
    )
    harness[2].send_request(committing(producer, 6), version, 50, 50)
    harness.wait(LOAD_WAIT_MS, deliver=False)
    expected = (
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
        if version >= 2
        else ErrorCode.COORDINATOR_NOT_AVAILABLE
    )
    assert harness[2].answer().topics[0].partitions[0].error_code == expected


@pytest.mark.parametrize("version", versions(25))
def test_a_fenced_producer_adds_no_offsets(version: int) -> None:
    """TXN-5."""
    processing = Processing()
    old = processing.producer()
    processing.commits(old, 5)
    # This aborts the transaction, and the marker has a higher epoch.
    processing.producer()
    fenced = ErrorCode.PRODUCER_FENCED if version >= 2 else ErrorCode.INVALID_PRODUCER_EPOCH
    assert processing.ask(adding(old), version).error_code == fenced
    refused = processing.ask(committing(old, 6), version)
    assert refused.topics[0].partitions[0].error_code == ErrorCode.INVALID_PRODUCER_EPOCH
    assert processing.offset(is_stable=True) == -1


def test_the_log_refuses_the_offsets_of_a_fenced_producer_without_verification() -> None:
    """TXN-5."""
    processing = Processing(transaction_partition_verification_enable="false")
    old = processing.producer()
    processing.commits(old, 5)
    processing.producer()
    refused = processing.ask(committing(old, 6), 4)
    assert refused.topics[0].partitions[0].error_code == ErrorCode.INVALID_PRODUCER_EPOCH
    assert processing.offset(is_stable=True) == -1


def test_a_client_tries_again_while_its_transaction_has_no_coordinator() -> None:
    processing = Processing()
    producer = processing.producer()
    processing.coordinate(-1)
    refused = processing.ask(committing(producer, 5), 4)
    assert refused.topics[0].partitions[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE


def test_an_old_client_learns_that_its_producer_id_is_unknown() -> None:
    processing = Processing()
    refused = processing.ask(committing(ProducerIdAndEpoch(5, 0), 5), 3)
    assert refused.topics[0].partitions[0].error_code == ErrorCode.INVALID_PRODUCER_ID_MAPPING


def test_a_rebalance_is_an_old_generation_also_in_version_6() -> None:
    """REBALANCE_IN_PROGRESS would be fatal for a Java producer."""
    processing = Processing()
    joined = processing.ask(join(), 3)
    request = committing(processing.producer(), 5)
    request.member_id = joined.member_id
    request.generation_id = joined.generation_id
    refused = processing.ask(request, 6)
    assert refused.topics[0].partitions[0].error_code == ErrorCode.ILLEGAL_GENERATION


@pytest.mark.parametrize("version", versions(28))
def test_offsets_outside_of_a_transaction_are_refused_or_added(version: int) -> None:
    """TXN-6. Nobody would end their transaction. Version 5 adds them (KIP-890)."""
    processing = Processing(2)
    producer = processing.producer()
    response = processing.ask(committing(producer, 5), version, to=2)
    missing = ErrorCode.INVALID_TXN_STATE if version < 4 else ErrorCode.TRANSACTION_ABORTABLE
    expected = missing if version < ADDING_VERSION else ErrorCode.NONE
    assert response.topics[0].partitions[0].error_code == expected
    assert processing.state() == ("EMPTY" if expected else "ONGOING")
    assert processing.offset(is_stable=True) == (-1 if expected else UNSTABLE)


def test_only_the_first_offsets_of_a_transaction_wait_for_its_coordinator() -> None:
    processing = Processing(2)
    producer = processing.producer()
    assert processing.commits(producer, 5) == 0
    harness = processing.harness
    harness[2].send_request(committing(producer, 6), 4, 50, 50)
    assert not harness.waiting(bus.KafkaRequest)
    harness.deliver()
    assert harness[2].answer().topics[0].partitions[0].error_code == 0


def test_a_marker_before_the_response_keeps_the_offsets_out() -> None:
    """TXN-6. KAFKA-14884."""
    processing = Processing(2)
    harness = processing.harness
    producer = processing.producer()
    assert processing.ask(adding(producer), 4).error_code == 0
    harness[2].send_request(committing(producer, 5), 4, 50, 50)
    harness.deliver_one(0)
    [response] = harness.wires
    harness.wires.clear()
    harness[1].send_request(end(producer), 4, 60, 60)
    processing.settle()
    assert (harness[1].answer().error_code, processing.state()) == (0, "COMPLETE_COMMIT")
    harness.wires.append(response)
    harness.deliver()
    refused = harness[2].answer().topics[0].partitions[0]
    assert refused.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert processing.offset(is_stable=True) == -1


def test_a_group_coordinator_that_stood_still_commits_nothing() -> None:
    """INV-19. Another broker may coordinate the group by now."""
    processing = Processing(2)
    harness = processing.harness
    producer = processing.producer()
    assert processing.ask(adding(producer), 4).error_code == 0
    harness[2].send_request(committing(producer, 5), 4, 50, 50)
    harness[2].run(ProcessStalled(60_000))
    harness.deliver()
    assert (harness[2].answers(), harness[2].closed) == ([], [50])
    assert harness[2].core.replicas[OFFSETS].log.log_end_offset == 0


def test_what_cannot_be_committed_is_refused() -> None:
    processing = Processing()
    producer = processing.producer()
    unnamed = adding(producer)
    nameless = committing(producer, 5)
    unnamed.transactional_id = nameless.group_id = ""
    assert processing.ask(unnamed, 4).error_code == ErrorCode.INVALID_REQUEST
    for request, error in (
        (committing(producer, 5, "unknown"), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        (committing(producer, 5, metadata="m" * 5000), ErrorCode.OFFSET_METADATA_TOO_LARGE),
        (nameless, ErrorCode.INVALID_GROUP_ID),
    ):
        response = processing.ask(request, 4)
        assert response.topics[0].partitions[0].error_code == error
    assert processing.offset(is_stable=True) == -1


def test_the_first_group_in_a_transaction_creates_the_offsets_topic() -> None:
    transactions = Transactions()
    harness = transactions.harness
    initialized = transactions.ask(initialize(), 5)
    harness[1].send_request(
        adding(ProducerIdAndEpoch(initialized.producer_id, initialized.producer_epoch)), 4, 50, 50
    )
    assert harness[1].answers() == []
    forward = harness[1].take_messages(bus.Forward)[-1]
    response = CreateTopicsResponse(topics=[CreatableTopicResult(name=OFFSETS_TOPIC)])
    harness[1].receive(
        COORDINATOR, bus.Forwarded(forward.correlation), encode(response, forward.api_version)
    )
    harness.commit_metadata(
        r.TopicCreated(OFFSETS_TOPIC, OFFSETS_ID),
        r.PartitionChanged(
            topic_id=OFFSETS_ID,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
    )
    harness.wait(1)
    assert harness[1].answer().error_code == 0
    assert transactions.state() == "ONGOING"


def test_a_producer_tries_again_when_the_offsets_topic_is_not_created_in_time() -> None:
    transactions = Transactions()
    producer = transactions.begin()
    transactions.harness[1].send_request(adding(producer), 4)
    transactions.harness.wait(CREATED_MS + 100)
    assert transactions.harness[1].answer().error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE


def test_a_verification_from_before_the_marker_does_not_count_while_another_one_waits() -> None:
    """TXN-6. Nobody would end the transaction of these offsets."""
    processing = Processing(2)
    harness = processing.harness
    producer = processing.producer()
    processing.ask(adding(producer), 4)
    harness[2].send_request(committing(producer, 5), 4, connection=50)
    deliver_until(harness, bus.KafkaResponse)
    [verification] = intercept(harness, bus.KafkaResponse, to=2)
    processing.ask(end(producer, commits=False), 4)
    harness[2].send_request(committing(producer, 6), 4, connection=51)
    harness[2].run(verification)
    processing.settle()
    errors = [response.topics[0].partitions[0].error_code for response in harness[2].answers()]
    assert errors == [ErrorCode.COORDINATOR_NOT_AVAILABLE, ErrorCode.TRANSACTION_ABORTABLE]
    assert processing.offset(is_stable=True) == -1
