"""Produce and Fetch with one broker, and with a leader and a follower."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.core.broker.periodic_tasks import RetentionDue
from kcluster.core.metadata import records as r
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from kcluster.wire.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from kcluster.wire.messages.produce import ProduceRequest
from kcluster.wire.records.batches import TRANSACTIONAL
from tests.support.core.broker.harness import (
    TOPIC_ID,
    TP,
    BrokerHarness,
    batch,
    fetch,
    fetched,
    produce,
    produced,
    values_of,
)
from tests.support.core.caseless_disk import CaselessDisk


def single(**configs: str) -> BrokerHarness:
    harness = BrokerHarness(1)
    harness.create([1], **configs)
    return harness


def pair(**configs: str) -> BrokerHarness:
    harness = BrokerHarness(2)
    harness.create([1, 2], **configs)
    harness.deliver()
    return harness


def test_a_batch_can_be_produced_and_fetched_at_a_single_broker() -> None:
    harness = single()
    harness[1].send_request(produce(b"a", b"b", acks=1), 9)
    part = produced(harness[1].answer())
    assert (part.error_code, part.base_offset) == (0, 0)
    harness[1].send_request(fetch(0), 12)
    part = fetched(harness[1].answer())
    assert part.high_watermark == 2
    assert [record.value for record in values_of(part.records)] == [b"a", b"b"]


def test_all_versions_of_produce_and_fetch_are_served() -> None:
    harness = single()
    for version in range(3, 14):
        request = produce(b"x")
        request.topic_data[0].topic_id = TOPIC_ID
        harness[1].send_request(request, version)
        assert produced(harness[1].answer()).base_offset == version - 3
    for version in range(4, 19):
        request = fetch(0)
        request.topics[0].topic_id = TOPIC_ID
        harness[1].send_request(request, version)
        part = fetched(harness[1].answer())
        assert part.error_code == 0
        assert len(values_of(part.records)) == 11


def test_acks_all_gets_a_response_when_the_follower_holds_the_batch() -> None:
    harness = pair()
    harness[1].send_request(produce(b"a"), 9)
    assert harness[1].answers() == []
    assert harness[1].log.high_watermark == 0
    harness.deliver()
    assert produced(harness[1].answer()).error_code == 0
    assert harness[2].records() == [b"a"]
    assert harness[1].log.high_watermark == 1


def test_the_high_watermark_reaches_followers_without_data() -> None:
    harness = pair()
    harness[1].send_request(produce(b"a"), 9)
    harness.deliver()
    assert harness[2].log.high_watermark == 0
    harness.wait(20)
    assert harness[2].log.high_watermark == 1


def test_acks_1_does_not_wait_for_followers() -> None:
    harness = pair()
    harness[1].send_request(produce(b"a", acks=1), 9)
    assert produced(harness[1].answer()).error_code == 0


def test_acks_0_gets_no_response_and_an_error_closes_the_connection() -> None:
    harness = single()
    harness[1].send_request(produce(b"a", acks=0), 9)
    assert harness[1].answers() == []
    assert harness[1].closed == []
    assert harness[1].records() == [b"a"]
    harness[1].send_request(produce(acks=0, data=b"rubbish"), 9)
    assert harness[1].answers() == []
    assert harness[1].closed == [1]


def test_all_batches_of_a_turn_travel_in_one_push_and_one_acknowledgement() -> None:
    harness = pair()
    member = harness[1]
    harness[2].holds_syncs = True
    from kcluster.core.turn import Request
    from kcluster.wire.codec.frame import request_frame

    events = []
    for n in range(5):
        frame = b"".join(bytes(p) for p in request_frame(produce(b"%d" % n), 9, n, "test"))
        member._asked[1, n] = (0, 9)
        events.append(Request(1, memoryview(bytearray(frame[4:]))))
    member.run(*events)
    [push] = harness.waiting(bus.Push)
    assert len(push.entries) == 1
    while harness.waiting(bus.Push):
        harness._pass_on(*harness.wires.pop(0), None)
    [ack] = harness.waiting(bus.Ack)
    assert [entry.log_end_offset for entry in ack.entries] == [5]
    harness.deliver()
    assert [produced(response).base_offset for response in member.answers()] == [0, 1, 2, 3, 4]


def test_produce_times_out_after_the_timeout_of_the_request() -> None:
    harness = pair()
    harness[1].send_request(produce(b"a", timeout_ms=1000), 9)
    harness.wait(1200, deliver=False)
    assert produced(harness[1].answer()).error_code == ErrorCode.REQUEST_TIMED_OUT
    # The batch is committed later, and the request is not answered again.
    harness.deliver()
    assert harness[1].log.high_watermark == 1
    assert harness[1].answers() == []


def test_too_small_an_isr_is_refused_before_anything_is_appended() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1], min_insync_replicas="2")
    harness[1].send_request(produce(b"a"), 9)
    assert produced(harness[1].answer()).error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    assert harness[1].log.log_end_offset == 0


def test_the_high_watermark_stands_still_below_min_isr() -> None:
    harness = BrokerHarness(3)
    harness.create([1, 2, 3], min_insync_replicas="2")
    harness.deliver()
    harness[1].send_request(produce(b"a"), 9)
    # The ISR becomes too small before any follower has acknowledged the batch.
    harness.change(isr=[1])
    harness.deliver()
    assert harness[1].answers() == []
    assert harness[1].log.high_watermark == 0
    harness.change(isr=[1, 2])
    harness.deliver()
    assert produced(harness[1].answer()).error_code == 0


def test_min_isr_is_never_more_than_the_number_of_replicas() -> None:
    harness = BrokerHarness(1)
    harness.create([1], min_insync_replicas="2")
    harness[1].send_request(produce(b"a"), 9)
    assert produced(harness[1].answer()).error_code == 0


def test_a_lost_leadership_ends_the_wait_and_names_the_new_leader() -> None:
    harness = pair()
    harness[1].send_request(produce(b"a"), 10)
    harness.change(leader=2, isr=[1, 2])
    response = harness[1].answer()
    part = produced(response)
    assert part.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert (part.current_leader.leader_id, part.current_leader.leader_epoch) == (2, 1)
    assert [(node.node_id, node.port) for node in response.node_endpoints] == [(2, 9092)]


def test_a_duplicate_waits_for_the_high_watermark_as_its_original_did() -> None:
    harness = pair()
    data = batch(b"a", producer_id=5, producer_epoch=0, base_sequence=0)
    harness[1].send_request(produce(data=data), 9, correlation=1)
    harness[1].send_request(produce(data=data), 9, correlation=2)
    assert harness[1].answers() == []
    harness.deliver()
    assert [produced(response).base_offset for response in harness[1].answers()] == [0, 0]
    assert harness[1].records() == [b"a"]


def test_a_transactional_batch_without_a_producer_id_is_refused() -> None:
    harness = single()
    for data, error in (
        (batch(b"a"), ErrorCode.NONE),
        (batch(b"a", attributes=TRANSACTIONAL), ErrorCode.INVALID_TXN_STATE),
    ):
        request = ProduceRequest(
            transactional_id="t", acks=-1, topic_data=produce(data=data).topic_data, timeout_ms=1
        )
        harness[1].send_request(request, 9)
        assert produced(harness[1].answer()).error_code == error


@pytest.mark.parametrize("replica_id", [0, 1, 2, 7, -2])
def test_a_client_that_sends_a_replica_id_is_treated_as_a_consumer(replica_id: int) -> None:
    """kafka-python 3.1 sends 0. A client must not be taken for a follower (CVE-2018-1288): it
    sees no records above the high watermark, and cannot move it."""
    harness = pair()
    harness[1].send_request(produce(b"a"), 9)
    harness.deliver()
    harness[1].answers()
    harness[1].send_request(produce(b"b", acks=1), 9)
    harness[1].answers()
    assert (harness[1].log.high_watermark, harness[1].log.log_end_offset) == (1, 2)
    for version in range(4, 19):
        request = fetch(0)
        request.topics[0].topic_id = TOPIC_ID
        request.replica_id = request.replica_state.replica_id = replica_id
        harness[1].send_request(request, version)
        part = fetched(harness[1].answer())
        assert (part.error_code, part.high_watermark) == (0, 1)
        assert [record.value for record in values_of(part.records)] == [b"a"]
    topic = ListOffsetsTopic(name=TP.topic, partitions=[ListOffsetsPartition(timestamp=-1)])
    for version in range(1, 12):
        harness[1].send_request(ListOffsetsRequest(replica_id=replica_id, topics=[topic]), version)
        [partition] = harness[1].answer().topics[0].partitions
        assert (partition.error_code, partition.offset) == (0, 1)
    epoch = OffsetForLeaderTopic(topic=TP.topic, partitions=[OffsetForLeaderPartition()])
    harness[1].send_request(OffsetForLeaderEpochRequest(replica_id=replica_id, topics=[epoch]), 4)
    [ended] = harness[1].answer().topics[0].partitions
    assert ended.error_code == 0
    assert harness[1].log.high_watermark == 1
    assert harness[1].replica.leader is not None
    assert harness[1].replica.log.high_watermark == 1


def test_fetch_waits_for_bytes_and_no_longer_than_max_wait() -> None:
    harness = single()
    harness[1].send_request(fetch(0, max_wait_ms=400), 12, correlation=1)
    assert harness[1].answers() == []
    harness[1].send_request(produce(b"a", acks=1), 9, connection=2)
    waited, written = harness[1].answers()
    if hasattr(written.responses[0], "partitions"):
        waited, written = written, waited
    assert len(fetched(written if hasattr(written.responses[0], "partitions") else waited).records)
    harness[1].send_request(fetch(1, max_wait_ms=400), 12, correlation=3)
    harness.wait(300)
    assert harness[1].answers() == []
    harness.wait(200)
    assert not fetched(harness[1].answer()).records


def test_a_consumer_sees_nothing_above_the_high_watermark() -> None:
    harness = pair()
    harness[1].send_request(produce(b"a", acks=1), 9)
    harness[1].answers()
    harness[1].send_request(fetch(0, max_wait_ms=0), 12)
    part = fetched(harness[1].answer())
    assert (part.high_watermark, part.last_stable_offset, bytes(part.records)) == (0, 0, b"")
    # Between high watermark and log end there are no records to read yet. Beyond, it is out of
    # range.
    harness[1].send_request(fetch(1, max_wait_ms=0), 12)
    assert fetched(harness[1].answer()).error_code == 0
    harness[1].send_request(fetch(2, max_wait_ms=0), 12)
    assert fetched(harness[1].answer()).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


def test_fetch_gives_at_least_one_batch_and_never_half_of_one() -> None:
    harness = single()
    for _ in range(3):
        harness[1].send_request(produce(b"x" * 100, acks=1), 9)
    harness[1].answers()
    harness[1].send_request(fetch(0, max_bytes=1), 12)
    assert len(values_of(fetched(harness[1].answer()).records)) == 1
    harness[1].send_request(fetch(0, max_bytes=450), 12)
    assert len(values_of(fetched(harness[1].answer()).records)) == 2


def test_a_read_that_ends_within_a_segment_does_not_go_on_in_the_next() -> None:
    harness = BrokerHarness(1)
    harness.create([1], segment_bytes="300")
    for size in (10, 100, 10, 10, 100, 10):
        harness[1].send_request(produce(b"x" * size, acks=1), 9)
    assert len(harness[1].log.segment_sizes()) > 1
    harness[1].answers()
    for max_bytes in range(1, 800, 7):
        harness[1].send_request(fetch(0, max_bytes=max_bytes), 12)
        offsets = [record.offset for record in values_of(fetched(harness[1].answer()).records)]
        assert offsets == list(range(len(offsets)))


def test_epochs_fence_clients_old_and_new() -> None:
    harness = pair()
    harness.change(leader=1, isr=[1, 2])
    for epoch, error in (
        (0, ErrorCode.FENCED_LEADER_EPOCH),
        (1, ErrorCode.NONE),
        (2, ErrorCode.UNKNOWN_LEADER_EPOCH),
    ):
        harness[1].send_request(fetch(0, max_wait_ms=0, current_leader_epoch=epoch), 12)
        assert fetched(harness[1].answer()).error_code == error


def test_a_broker_without_a_replica_names_the_leader() -> None:
    harness = BrokerHarness(3)
    harness.create([1, 2])
    harness[3].send_request(fetch(0, max_wait_ms=0), 16)
    response = harness[3].answer()
    assert fetched(response).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert fetched(response).current_leader.leader_id == 1
    assert response.node_endpoints[0].port == 9091


def test_unknown_topics_partitions_and_ids_have_their_errors() -> None:
    harness = single()
    request = produce(b"a")
    request.topic_data[0].name = "other"
    harness[1].send_request(request, 9)
    assert produced(harness[1].answer()).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    request.topic_data[0].topic_id = bytes(15) + b"x"
    harness[1].send_request(request, 13)
    assert produced(harness[1].answer()).error_code == ErrorCode.UNKNOWN_TOPIC_ID


def test_answers_are_sent_in_the_order_of_the_requests() -> None:
    harness = pair()
    harness[1].send_request(produce(b"a"), 9, correlation=1)
    harness[1].send_request(fetch(9, max_wait_ms=0), 12, correlation=2)
    assert harness[1].answers() == []
    harness.deliver()
    first, second = harness[1].answers()
    assert produced(first).error_code == 0
    assert fetched(second).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


def test_a_topic_of_another_broker_is_not_served_here() -> None:
    harness = BrokerHarness(2)
    harness.create([2])
    harness[1].send_request(produce(b"a"), 10)
    part = produced(harness[1].answer())
    assert part.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert part.current_leader.leader_id == 2


def test_a_topic_made_again_under_its_name_begins_empty() -> None:
    harness = single()
    harness[1].send_request(produce(b"old", acks=1), 9)
    other = bytes(16 * [7])
    harness.commit_metadata(
        r.TopicDeleted(TOPIC_ID),
        r.TopicCreated("orders", other),
        r.PartitionChanged(
            topic_id=other,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
    )
    assert harness[1].replica.topic_id == other
    assert harness[1].log.log_end_offset == 0
    assert [n for n in harness[1].disk.list("") if "orders" in n] == ["orders-0"]


def test_where_case_is_ignored_a_topic_can_be_made_again_in_another_case() -> None:
    harness = BrokerHarness(0)
    harness.start(1, disk=CaselessDisk())
    harness.create([1])
    harness[1].send_request(produce(b"old", acks=1), 9)
    other = bytes(16 * [7])
    harness.commit_metadata(
        r.TopicDeleted(TOPIC_ID),
        r.TopicCreated("Orders", other),
        r.PartitionChanged(
            topic_id=other,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
    )
    assert harness[1].core.replicas[TopicPartition("Orders", 0)].log.log_end_offset == 0
    assert [n for n in harness[1].disk.list("") if "rders" in n] == ["Orders-0"]


def test_a_directory_that_metadata_does_not_know_is_set_aside() -> None:
    harness = single()
    harness[1].send_request(produce(b"precious", acks=1), 9)
    harness.records = []
    harness.offset = 100
    disk = harness[1].disk
    member = harness.members[1] = type(harness[1])(harness, 1, 2, disk, "crash")
    member.run()
    member.receive(0, bus.Registered(2, 100, 101), r.encode_all([]))
    [name] = [n for n in disk.list("") if "orders" in n]
    assert name.endswith("-stray")
    assert TP not in member.core.replicas


def test_expired_segments_are_deleted_from_disk_after_the_delay() -> None:
    harness = single(retention_bytes="0", file_delete_delay_ms="1000")
    member = harness[1]
    member.send_request(produce(b"a", acks=1), 9)
    member.answer()
    member.run(RetentionDue())
    assert member.log.log_start_offset == 1
    assert any(name.endswith(".log.deleted") for name in member.disk.list("orders-0"))
    harness.wait(1000)
    assert not any(name.endswith(".deleted") for name in member.disk.list("orders-0"))
