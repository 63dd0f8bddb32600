"""TXN-6: records enter only a transaction that the coordinator holds open in their partition."""

from __future__ import annotations

import itertools
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kcluster.basics.limits import Limits
from kcluster.basics.partitions import READ_COMMITTED, TopicId
from kcluster.core.broker import transactional_produce
from kcluster.core.broker.inter_broker_client import RESPONSE_MS
from kcluster.core.coordinators.transactions.markers import RETRY_MS
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch, State
from kcluster.core.metadata import records as r
from kcluster.core.turn import ON_THE_BUS, ProcessStalled, Request
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import request_frame
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.end_txn import EndTxnResponse
from kcluster.wire.messages.init_producer_id import InitProducerIdResponse
from kcluster.wire.messages.produce import PartitionProduceData, ProduceRequest
from kcluster.wire.records.batches import TRANSACTIONAL
from tests.support.core.broker.harness import (
    TOPIC_ID,
    TP,
    batch,
    fetch,
    fetched,
    is_response,
    produce,
    produced,
)
from tests.support.core.broker.transactions_harness import (
    ID,
    STATE_ID,
    TIMEOUT_MS,
    Transactions,
    add,
    end,
    errors,
    initialize,
)
from tests.support.core.log.examples import EXAMPLES

UNCERTAIN = ErrorCode.NOT_ENOUGH_REPLICAS
V1 = 9
"""A version of Produce whose clients add partitions themselves."""

V2 = 12
"""A version whose clients leave that to the broker."""


def write(
    producer: ProducerIdAndEpoch, sequence: int = 0, *, id: str = ID, index: int = 0
) -> ProduceRequest:
    data = batch(
        b"v",
        producer_id=producer.id,
        producer_epoch=producer.epoch,
        base_sequence=sequence,
        attributes=TRANSACTIONAL,
    )
    request = produce(data=data)
    request.transactional_id = id
    request.topic_data[0].partition_data[0].index = index
    return request


def begin(transactions: Transactions, *indexes: int) -> ProducerIdAndEpoch:
    """A new producer, with a transaction in these partitions if there are any."""
    initialized = transactions.ask(initialize(), 5, to=2)
    producer = ProducerIdAndEpoch(initialized.producer_id, initialized.producer_epoch)
    if indexes:
        assert not any(errors(transactions.ask(add(producer, *indexes), 3, to=2)))
    return producer


def pair(**settings: str) -> Transactions:
    """Broker 1 leads `orders-0`, broker 2 coordinates."""
    return Transactions(2, coordinator=2, **settings)


def outcomes(transactions: Transactions) -> list[tuple[int, int]]:
    """(error, base offset) of the answers to Produce requests."""
    parts = [produced(response) for response in transactions.harness[1].answers()]
    return [(part.error_code, part.base_offset) for part in parts]


def test_only_the_first_batch_of_a_transaction_waits_for_the_coordinator() -> None:
    transactions = pair()
    producer = begin(transactions, 0)
    harness = transactions.harness
    harness[1].send_request(write(producer), V1)
    assert harness[1].log.log_end_offset == 0
    harness.deliver()
    assert outcomes(transactions) == [(0, 0)]
    harness[1].send_request(write(producer, 1), V1)
    assert harness[1].log.log_end_offset == 2
    assert not harness.waiting(bus.KafkaRequest)
    # The next transaction is another one.
    harness.deliver()
    transactions.ask(end(producer), 4, to=2)
    assert errors(transactions.ask(add(producer, 0), 3, to=2)) == [0]
    harness[1].send_request(write(producer, 2), V1)
    assert harness.waiting(bus.KafkaRequest)


@pytest.mark.parametrize(
    ("version", "error"),
    [(10, ErrorCode.INVALID_TXN_STATE), (11, ErrorCode.TRANSACTION_ABORTABLE)],
)
def test_a_batch_outside_of_a_transaction_is_refused(version: int, error: ErrorCode) -> None:
    """KAFKA-12671."""
    transactions = pair()
    producer = begin(transactions, 1)
    for _ in range(2):
        transactions.harness[1].send_request(write(producer), version)
        transactions.settle()
        assert outcomes(transactions) == [(error, -1)]
    log = transactions.harness[1].log
    assert log.log_end_offset == 0
    assert log.producers.transactions.guards == {}


def test_a_batch_for_a_topic_id_is_verified_like_one_for_a_name() -> None:
    transactions = pair()
    request = write(ProducerIdAndEpoch(5, 0))
    request.topic_data[0].topic_id = TopicId(TOPIC_ID)
    response = transactions.ask(request, 13)
    assert produced(response).error_code == ErrorCode.INVALID_PRODUCER_ID_MAPPING


def test_a_batch_without_records_opens_no_transaction() -> None:
    transactions = pair()
    request = produce(
        data=batch(producer_id=5, producer_epoch=0, base_sequence=0, attributes=TRANSACTIONAL)
    )
    request.transactional_id = ID
    assert produced(transactions.ask(request, V1)).error_code
    assert transactions.harness[1].log.log_end_offset == 0


def test_a_batch_for_an_unknown_partition_is_refused() -> None:
    transactions = pair()
    response = transactions.ask(write(begin(transactions), index=9), V2)
    assert produced(response).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@pytest.mark.parametrize("records", [None, b"short"])
def test_a_partition_without_a_whole_batch_does_not_affect_the_others(
    records: bytes | None,
) -> None:
    transactions = Transactions()
    request = write(transactions.begin())
    request.topic_data[0].partition_data.append(PartitionProduceData(index=1, records=records))
    whole, broken = transactions.ask(request, V1).responses[0].partition_responses
    assert (whole.error_code, broken.base_offset) == (0, -1)


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({"epoch": 1}, ErrorCode.INVALID_PRODUCER_EPOCH),
        ({"id": 5}, ErrorCode.INVALID_PRODUCER_ID_MAPPING),
    ],
)
def test_another_producer_writes_nothing(change: dict[str, int], error: ErrorCode) -> None:
    transactions = pair()
    producer = begin(transactions, 0)
    transactions.harness[1].send_request(write(producer._replace(**change)), V1)
    transactions.settle()
    assert outcomes(transactions) == [(error, -1)]


def test_requests_in_flight_keep_their_order_and_hold_up_nobody_else() -> None:
    transactions = pair()
    producer = begin(transactions, 0)
    harness = transactions.harness
    for sequence in range(5):
        harness[1].send_request(write(producer, sequence), V1, correlation=sequence)
    harness[1].send_request(produce(b"plain"), V1, connection=2)
    assert harness[1].log.log_end_offset == 1
    harness.deliver()
    assert outcomes(transactions) == [(0, 0)] + [(0, offset) for offset in range(1, 6)]


def test_a_request_for_a_verified_partition_does_not_overtake_one_that_waits() -> None:
    transactions = Transactions()
    producer = transactions.begin()
    transactions.ask(write(producer), V1)
    both = write(producer, 1)
    both.topic_data += write(producer, index=1).topic_data
    transactions.harness[1].send_request(both, V1, correlation=1)
    transactions.harness[1].send_request(write(producer, 2), V1, correlation=2)
    transactions.settle()
    assert outcomes(transactions) == [(0, 1), (0, 2)]


def test_a_batch_that_waits_outlives_the_buffer_in_which_it_was_received() -> None:
    transactions = pair()
    parts = request_frame(write(begin(transactions, 0)), V1, 1, "test")
    frame = memoryview(bytearray(b"".join(parts)))[4:]
    transactions.harness[1].run(Request(1, frame, ON_THE_BUS))
    frame[:] = bytes(len(frame))
    transactions.settle()
    assert transactions.harness[1].records() == [b"v"]


def test_a_leader_that_stood_still_appends_no_batch_that_has_waited() -> None:
    """INV-19. Another broker may lead the partition by now."""
    transactions = pair()
    leader = transactions.harness[1]
    leader.send_request(write(begin(transactions, 0)), V1, connection=50)
    leader.run(ProcessStalled(60_000))
    transactions.harness.deliver()
    assert (leader.answers(), leader.closed) == ([], [50])
    assert leader.log.log_end_offset == 0


def test_one_question_is_about_all_partitions_that_wait() -> None:
    transactions = Transactions()
    harness = transactions.harness
    harness.commit_metadata(
        r.PartitionChanged(
            topic_id=TOPIC_ID,
            partition=2,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
    )
    initialized = transactions.ask(initialize(), 5)
    producer = ProducerIdAndEpoch(initialized.producer_id, initialized.producer_epoch)
    assert not any(errors(transactions.ask(add(producer, 0, 1, 2), 3)))
    for index in range(3):
        harness[1].send_request(write(producer, index=index), V1, correlation=index)
    requests = 0
    while harness.wires:
        requests += len(harness.waiting(bus.KafkaRequest))
        harness.deliver_one(0)
    assert requests == 2
    assert outcomes(transactions) == [(0, 0)] * 3


def test_a_marker_between_question_and_append_keeps_the_batch_out() -> None:
    """KAFKA-14884. The coordinator has said yes, but the transaction ends before that arrives."""
    transactions = pair()
    producer = begin(transactions, 0)
    harness = transactions.harness
    harness[1].send_request(write(producer), V1)
    harness.deliver_one(0)
    [response] = harness.wires
    harness.wires.clear()
    harness[2].send_request(end(producer, commits=False), 4, 99)
    transactions.settle()
    assert transactions.state(2) == "COMPLETE_ABORT"
    harness.wires.append(response)
    harness.deliver()
    assert outcomes(transactions) == [(UNCERTAIN, -1)]
    harness[1].send_request(write(producer), V1)
    transactions.settle()
    assert outcomes(transactions) == [(ErrorCode.INVALID_TXN_STATE, -1)]


def test_a_client_tries_again_when_the_coordinator_does_not_answer() -> None:
    transactions = pair()
    producer = begin(transactions, 0)
    harness = transactions.harness
    for sequence in range(3):
        harness[1].send_request(write(producer, sequence), V1, correlation=sequence)
    harness.deliver(drop=lambda source, target, message: isinstance(message, bus.KafkaRequest))
    harness.wait(RESPONSE_MS + 200)
    assert outcomes(transactions) == [(UNCERTAIN, -1)] * 3
    # The second batch must not become the first one.
    harness[1].send_request(write(producer, 1), V1)
    harness[1].send_request(write(producer, 0), V1, correlation=2)
    harness[1].send_request(write(producer, 1), V1, correlation=3)
    transactions.settle()
    refused = ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, -1
    assert outcomes(transactions) == [refused, (0, 0), (0, 1)]


@pytest.mark.parametrize(("version", "sequence"), [(V1, 0), (V2, 1)])
def test_without_a_coordinator_the_client_tries_again(version: int, sequence: int) -> None:
    transactions = pair()
    producer = begin(transactions, 0)
    transactions.coordinate(-1)
    transactions.harness[1].send_request(write(producer, sequence), version)
    assert outcomes(transactions) == [(UNCERTAIN, -1)]


@pytest.mark.parametrize("limits", [{"unverified_requests": 2}, {"unverified_bytes": 100}])
def test_what_waits_is_bounded(limits: dict[str, int], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transactional_produce, "LIMITS", Limits(**limits))
    transactions = pair()
    producer = begin(transactions, 0)
    for sequence in range(3):
        transactions.harness[1].send_request(write(producer, sequence), V1, sequence + 1)
    assert outcomes(transactions) == [(UNCERTAIN, -1)]
    transactions.settle()
    assert outcomes(transactions) == [(0, 0), (0, 1)]
    # The first batch of the next transaction may wait again.
    transactions.ask(end(producer), 4, to=2)
    transactions.ask(add(producer, 0), 3, to=2)
    transactions.harness[1].send_request(write(producer, 2), V1)
    transactions.settle()
    assert outcomes(transactions) == [(0, 3)]


def test_a_batch_that_need_not_wait_is_appended_while_no_more_may_wait(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    transactions = pair()
    producer = begin(transactions, 0)
    transactions.ask(write(producer), V1)
    monkeypatch.setattr(transactional_produce, "LIMITS", Limits(unverified_requests=0))
    assert produced(transactions.ask(write(producer, 1), V1)).error_code == 0


def test_a_request_has_one_producer() -> None:
    transactions = pair()
    producer = begin(transactions, 0)
    request = write(producer)
    request.topic_data += write(ProducerIdAndEpoch(5, 0), index=1).topic_data
    transactions.harness[1].send_request(request, V1)
    assert outcomes(transactions) == [(ErrorCode.INVALID_PRODUCER_ID_MAPPING, -1)]


def test_a_transaction_that_nobody_ends_does_not_stop_the_next_one() -> None:
    """It began while brokers did not ask the coordinator."""
    transactions = pair(transaction_partition_verification_enable="false")
    old = begin(transactions, 1)
    harness = transactions.harness
    harness[1].send_request(write(old), V1)
    transactions.ask(end(old), 4, to=2)
    assert old.id in harness[1].log.producers.transactions.open
    new = begin(transactions)
    assert new == old._replace(epoch=old.epoch + 1)
    harness[1].send_request(write(new), V2, correlation=2)
    transactions.settle()
    assert outcomes(transactions) == [(0, 0), (0, 1)]


# --- version 2 of the protocol ------------------------------------------------------------


def test_produce_adds_the_partition_and_each_transaction_has_an_epoch() -> None:
    transactions = pair()
    producer = begin(transactions)
    harness = transactions.harness
    for transaction in range(3):
        # The second transaction begins while the first one is still being ended.
        harness[1].send_request(write(producer, 0), V2)
        harness[1].send_request(write(producer, 1), V2, correlation=2)
        transactions.settle()
        assert outcomes(transactions) == [(0, 3 * transaction), (0, 3 * transaction + 1)]
        harness[2].send_request(end(producer), 5, 99)
        harness.deliver(drop=lambda source, target, message: isinstance(message, bus.KafkaRequest))
        [ended] = harness[2].answers()
        assert (ended.error_code, ended.producer_id) == (0, producer.id)
        assert ended.producer_epoch == producer.epoch + 1
        producer = ProducerIdAndEpoch(ended.producer_id, ended.producer_epoch)
        harness.wait(RESPONSE_MS + 200, deliver=transaction > 0)


def test_produce_adds_the_partition_also_when_verification_is_disabled() -> None:
    """TXN-7. The partition would get no marker otherwise."""
    transactions = pair(transaction_partition_verification_enable="false")
    producer = begin(transactions)
    transactions.ask(write(producer), V2)
    assert transactions.ask(end(producer), 5, to=2).error_code == 0
    assert transactions.harness[1].log.last_stable_offset == 2


def test_the_next_transaction_waits_for_the_marker_of_the_last_one() -> None:
    """The marker arrives between the question and the answer, and does not belong to it."""
    transactions = pair()
    producer = begin(transactions)
    harness = transactions.harness
    harness[1].send_request(write(producer), V2)
    harness.deliver()
    harness[2].send_request(end(producer), 5, 99)
    while not harness[2].replies:
        harness.deliver_one(0)
    harness[1].send_request(write(producer._replace(epoch=producer.epoch + 1)), V2)
    transactions.settle()
    assert outcomes(transactions) == [(0, 0), (0, 2)]


def test_a_producer_begins_with_the_first_sequence_number() -> None:
    """KAFKA-18202."""
    transactions = pair()
    producer = begin(transactions)
    transactions.harness[1].send_request(write(producer, 1), V2)
    transactions.settle()
    assert outcomes(transactions) == [(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)]


def test_a_client_may_mix_both_versions_of_the_protocol() -> None:
    """It knows a new version of Produce, and an old one of EndTxn."""
    transactions = pair()
    producer = begin(transactions)
    transactions.harness[1].send_request(write(producer), V2)
    transactions.settle()
    transactions.ask(end(producer), 4, to=2)
    transactions.harness[1].send_request(write(producer, 1), V1, correlation=2)
    transactions.settle()
    assert outcomes(transactions) == [(0, 0), (ErrorCode.INVALID_TXN_STATE, -1)]


def test_a_follower_says_that_it_does_not_lead_whatever_the_sequence_number() -> None:
    transactions = pair()
    producer = begin(transactions)
    transactions.harness[1].send_request(write(producer, 1, index=1), V2)
    assert outcomes(transactions) == [(ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)]


# --- every order --------------------------------------------------------------------------

MESSAGES = 24
"""At least as many as end a transaction, with those of replication."""

STEPS = st.lists(
    st.one_of(
        st.sampled_from(["new", "add", "write", "write", "commit", "abort", "elect", "time out"]),
        # Between two requests, a few messages between brokers are delivered, in any order.
        st.lists(st.integers(0, 3), min_size=1, max_size=6),
    ),
    max_size=40,
)


class Chaos:
    """A client that does not wait for answers, and does not care whether it is in a transaction."""

    def __init__(self, version: int) -> None:
        """`version` is that of the protocol."""
        self.version = version
        interval = {"transaction_abort_timed_out_transaction_cleanup_interval_ms": "500"}
        self.transactions = Transactions(3, coordinator=2, **interval)
        self.harness = self.transactions.harness
        self.producer = begin(self.transactions)
        self.coordinator = 2
        self.connection = 100

    def take(self, step: str | list[int]) -> None:
        if isinstance(step, list):
            for pick in step:
                self.harness.deliver_one(pick)
        elif step == "write":
            produce_version = V1 if self.version == 1 else V2
            self.ask(write(self.producer, self.next_sequence()), produce_version, 1)
        elif step == "elect":
            self.coordinator = 5 - self.coordinator
            epoch = self.transactions.epoch
            self.transactions.epoch += 1
            self.harness.commit_metadata(
                r.PartitionChanged(
                    topic_id=STATE_ID,
                    partition=0,
                    replicas=[1, 2, 3],
                    isr=[1, 2, 3],
                    leader=self.coordinator,
                    leader_epoch=epoch,
                    partition_epoch=epoch,
                )
            )
        elif step == "time out":
            self.harness.wait(TIMEOUT_MS, deliver=False)
        else:
            requests: dict[str, tuple[Message, int]] = {
                "new": (initialize(), 5),
                "add": (add(self.producer, 0), 3),
                "commit": (end(self.producer), 3 + self.version),
                "abort": (end(self.producer, commits=False), 3 + self.version),
            }
            self.ask(*requests[step], self.coordinator)

    def ask(self, request: Message, version: int, broker: int) -> None:
        self.connection += 1
        self.harness[broker].send_request(request, version, self.connection)

    def next_sequence(self) -> int:
        """Of the log. The client may have sent this batch already."""
        epoch, batches = (
            self.harness[1].log.producers.last_batches().get(self.producer.id, (-1, []))
        )
        if batches and epoch == self.producer.epoch:
            return batches[-1][1] + 1
        return 0

    def learn(self) -> None:
        """Go on with the newest producer that was answered."""
        for id in (2, 3):
            for response in self.harness[id].answers():
                if isinstance(response, InitProducerIdResponse | EndTxnResponse):
                    producer = ProducerIdAndEpoch(response.producer_id, response.producer_epoch)
                    self.producer = max(self.producer, producer)


@pytest.mark.extended
@settings(max_examples=EXAMPLES)
@given(STEPS, st.integers(1, 2))
def test_no_transaction_is_left_that_nobody_ends(
    steps: list[str | list[int]], version: int
) -> None:
    chaos = Chaos(version)
    for step in steps:
        chaos.take(step)
        chaos.learn()
    check(chaos)


@pytest.mark.extended
@pytest.mark.parametrize("version", [1, 2])
def test_a_batch_and_a_marker_may_meet_in_any_order(version: int) -> None:
    """The question and its answer arrive between any of the messages that end the transaction."""
    outcomes = set()
    for request_step, responded in itertools.product(range(0, MESSAGES, 6), range(MESSAGES)):
        if responded < request_step:
            continue
        chaos = Chaos(version)
        harness = chaos.harness
        if version == 1:
            chaos.take("add")
            harness.deliver()
        chaos.take("write")
        request = harness.wires.pop()
        response: list[Any] = []
        for sent in range(MESSAGES):
            if sent == request_step:
                harness.wires.insert(0, request)
                harness.deliver_one(0)
            if sent == 0:
                chaos.take("commit" if responded % 2 else "abort")
            if sent < responded:
                # The leader gets the answer of the coordinator later.
                response += [wire for wire in harness.wires if is_answer(wire)]
                harness.wires = [wire for wire in harness.wires if not is_answer(wire)]
            elif sent == responded:
                harness.wires += response
            harness.deliver_one(0)
            harness.wait(0, deliver=False)
        check(chaos)
        outcomes.add(produced(harness[1].answer()).error_code)
    late = ErrorCode.INVALID_TXN_STATE if version == 1 else ErrorCode.INVALID_PRODUCER_EPOCH
    assert outcomes == {ErrorCode.NONE, UNCERTAIN, late}


def is_answer(wire: tuple[int, int, bytes, list[bytes]]) -> bool:
    """Whether this is a response of the coordinator to the leader of the partition."""
    return wire[:2] == (2, 1) and is_response(wire[2])


def check(chaos: Chaos) -> None:
    """The coordinator knows every open transaction, and ends it."""
    harness = chaos.harness
    harness.deliver()
    harness.wait(RESPONSE_MS + 200)
    [shard] = harness[chaos.coordinator].core.context.transactions.shards.values()
    log = harness[1].log
    for producer_id in log.producers.transactions.open:
        transaction = shard.entries[ID].transaction
        assert transaction.state is State.ONGOING
        assert transaction.producer.id == producer_id
        assert TP in transaction.partitions
    harness.wait(TIMEOUT_MS + 1_000)
    assert log.last_stable_offset == log.high_watermark == log.log_end_offset


@pytest.mark.parametrize("end_version", [4, 5])
def test_records_of_an_epoch_that_the_coordinator_lacks_are_aborted(end_version: int) -> None:
    """TXN-7. Without verification, a partition can get ahead as it does by a power loss."""
    transactions = pair(transaction_partition_verification_enable="false")
    producer = begin(transactions, 0)
    lost = ProducerIdAndEpoch(producer.id, producer.epoch + 1)
    assert not produced(transactions.ask(write(lost), V1)).error_code
    transactions.ask(end(producer), end_version, to=2)
    transactions.harness.wait(2 * RETRY_MS)
    transactions.settle()
    request = fetch(0)
    request.isolation_level = READ_COMMITTED
    part = fetched(transactions.ask(request, 12))
    assert part.last_stable_offset == part.high_watermark == 2
    assert [aborted.first_offset for aborted in part.aborted_transactions] == [0]
    refused = produced(transactions.ask(write(lost, 1), V1))
    assert refused.error_code == ErrorCode.INVALID_PRODUCER_EPOCH
    assert not produced(transactions.ask(write(begin(transactions, 0)), V1)).error_code
