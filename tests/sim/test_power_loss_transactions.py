"""A power loss may cost records from before it, but never a later transaction (TXN-8, TXN-15)."""

from __future__ import annotations

from functools import partial

import pytest
from msgspec.structs import replace

from kcluster.basics.partitions import TRANSACTIONS_TOPIC, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.errors import RETRIABLE, ErrorCode
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.sim.clients.admin import create_topic
from kcluster.sim.clients.sim_client import SimClient, SimRequest
from kcluster.sim.clients.transactional_producer import response_error_codes
from kcluster.sim.cluster import SimCluster
from kcluster.sim.network import MessageLoss
from kcluster.sim.state_machines import make_broker, make_controller
from kcluster.wire.messages.api_versions import ApiVersionsRequest
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest
from kcluster.wire.records.batches import TRANSACTIONAL
from tests.support.core.broker.harness import batch, fetch, fetched, produce
from tests.support.core.broker.transactions_harness import add, end, initialize
from tests.support.power_loss_sweep import Refused, Sweep, committed_values

IDS = 12
BROKERS = (1, 2, 3)
BOUND_MS = 60_000


class Brokers:
    """A simulated cluster, and a client that sends one request at a time."""

    def __init__(self, seed, *, replicas=BROKERS, settings=None):
        self.sim = SimCluster(
            seed,
            make_broker=make_broker,
            make_controller=make_controller,
            settings={"transaction.state.log.num.partitions": "3", **(settings or {})},
        )
        self.sim.start_all()
        self.client = SimClient(self.sim, "client", ClientHistory())
        assignments = [list(replicas)] * IDS
        self.client.run_task(
            create_topic(self.client, "orders", IDS, len(replicas), assignments=assignments)
        )
        self.sim.run_until(lambda: not self.client.running, BOUND_MS, "the topic exists")

    @property
    def image(self):
        return self.sim.processes[COORDINATOR].image

    def restart(self, ids, fault):
        for id in ids:
            fault(id)
        self.sim.run(100)
        for id in ids:
            self.sim.start(id)
        self.sim.run(2_000)
        for topic in ("orders", TRANSACTIONS_TOPIC):
            for state in self.image.topics[topic].partitions.values():
                assert state.isr == state.replicas

    def send(self, broker, request, version):
        responses = []
        self.client.send_request(SimRequest(broker, request, version), responses.append)
        self.sim.run_until(lambda: responses, BOUND_MS, "a response", every_ms=1)
        return responses[0]

    def leader(self, partition):
        return self.image.partition(TopicPartition("orders", partition)).leader

    def committed_values(self, partition):
        request = fetch(0, max_wait_ms=0)
        request.topics[0].partitions[0].partition = partition
        result = fetched(self.send(self.leader(partition), request, 12))
        assert not result.error_code
        return committed_values(bytes(result.records or b""))


class Producer:
    def __init__(self, brokers, version, id):
        self.brokers = brokers
        self.partition = id
        self.id = str(id)
        self.version = version
        self.aborts_after_refusal = True
        self.current = ProducerIdAndEpoch(-1, -1)
        self._initialize()

    def produce_request(self, value):
        data = batch(
            value.encode(),
            producer_id=self.current.id,
            producer_epoch=self.current.epoch,
            base_sequence=self.sequence,
            attributes=TRANSACTIONAL,
        )
        request = replace(produce(data=data), transactional_id=self.id)
        request.topic_data[0].partition_data[0].index = self.partition
        return request

    def write(self, value):
        if self.version == 1:
            request = add(self.current, self.partition)
            self._ask(self._coordinator, replace(request, v3_and_below_transactional_id=self.id), 3)
        try:
            self._ask(self._leader, self.produce_request(value), 9 if self.version == 1 else 12)
        except Refused:
            if self.aborts_after_refusal:
                self.end(commits=False)
                self._initialize()
            raise
        self.sequence += 1

    def end(self, *, commits):
        request = replace(end(self.current, commits=commits), transactional_id=self.id)
        response = self._ask(self._coordinator, request, 4 if self.version == 1 else 5)
        if self.version == 2:
            self._begin_epoch(response)

    def _initialize(self):
        request = replace(
            initialize(self.current), transactional_id=self.id, transaction_timeout_ms=600_000
        )
        self._begin_epoch(self._ask(self._coordinator, request, 5))

    def _begin_epoch(self, response):
        self.current = ProducerIdAndEpoch(response.producer_id, response.producer_epoch)
        self.sequence = 0

    def _leader(self):
        return self.brokers.leader(self.partition)

    def _coordinator(self):
        return self.brokers.send(1, FindCoordinatorRequest(key=self.id, key_type=1), 3).node_id

    def _ask(self, find_broker, request, version):
        for _ in range(100):
            response = self.brokers.send(find_broker(), request, version)
            errors = response_error_codes(response)
            if errors - RETRIABLE - {ErrorCode.CONCURRENT_TRANSACTIONS}:
                raise Refused(errors)
            if response is not None and not errors:
                return response
            self.brokers.sim.run(50)
        pytest.fail(f"{request} keeps getting {response}")


def sweep_twice(brokers, version, fault):
    """Run two rounds, and return how many attempts of old and of new producers were refused."""
    sweep = Sweep(partial(Producer, brokers, version), ids=IDS, seed=brokers.sim.seed)
    refusals = []
    for _ in range(2):
        sweep.write_before_the_fault()
        fault()
        before = {value for id in range(IDS) for value in brokers.committed_values(id)}
        refusals.append(sweep.write_after_the_recovery())
        brokers.sim.run(500)
        read = {id: brokers.committed_values(id) for id in range(IDS)}
        sweep.check(read, already_committed=before)
    return refusals


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize(
    "restarts",
    [
        pytest.param([], id="nothing"),
        pytest.param([[1], [2], [3]], id="leader changes"),
        pytest.param([[COORDINATOR, *BROKERS]], id="a restart of the cluster"),
    ],
)
def test_new_producers_commit_their_own_records_after_all_brokers_lost_power(version, restarts):
    brokers = Brokers(f"{version} {restarts}")

    def fault():
        brokers.restart(BROKERS, brokers.sim.lose_power)
        for ids in restarts:
            brokers.restart(ids, brokers.sim.kill)

    assert sweep_twice(brokers, version, fault) == [(IDS // 2, 0)] * 2


@pytest.mark.parametrize("version", [1, 2])
def test_a_lost_abort_marker_is_not_replaced_by_the_next_commit(version):
    """Only `orders` loses records, so the producers keep their ids."""
    brokers = Brokers(version, replicas=[2])
    refusals = sweep_twice(brokers, version, lambda: brokers.restart([2], brokers.sim.lose_power))
    assert any(new_refused for _, new_refused in refusals), "no marker was lost"


@pytest.mark.parametrize(
    ("software", "version", "error"),
    [
        ("apache-kafka-java", 1, ErrorCode.INVALID_PRODUCER_EPOCH),
        ("apache-kafka-java", 2, ErrorCode.INVALID_PRODUCER_EPOCH),
        ("librdkafka", 1, ErrorCode.UNKNOWN_PRODUCER_ID),
        ("confluent-kafka-go", 1, ErrorCode.UNKNOWN_PRODUCER_ID),
        ("kafka-python", 1, ErrorCode.INVALID_TXN_STATE),
        ("kgo", 2, ErrorCode.TRANSACTION_ABORTABLE),
    ],
)
def test_each_client_gets_an_error_that_it_recovers_from(software, version, error):
    brokers = Brokers(version, replicas=[2])
    producer = Producer(brokers, version, 0)
    producer.write("open")
    brokers.restart([2], brokers.sim.stop)
    brokers.restart([2], brokers.sim.lose_power)
    assert not brokers.send(2, ApiVersionsRequest(software, "1"), 3).error_code
    with pytest.raises(Refused) as refusal:
        producer.write("more")
    assert refusal.value.args == ({error},)


def open_at_a_power_loss(version):
    """Return a producer whose transaction was open at a power loss that took no record."""
    brokers = Brokers(version, replicas=[2])
    producer = Producer(brokers, version, 0)
    producer.aborts_after_refusal = False
    producer.write("open")
    brokers.restart([2], brokers.sim.stop)
    brokers.restart([2], brokers.sim.lose_power)
    return brokers, producer


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("moves_coordinator", [False, True])
def test_a_transaction_with_a_refused_write_can_only_be_aborted(version, moves_coordinator):
    brokers, producer = open_at_a_power_loss(version)
    with pytest.raises(Refused):
        producer.write("more")
    if moves_coordinator:
        brokers.restart([producer._coordinator()], brokers.sim.kill)
    for _ in range(2):
        with pytest.raises(Refused) as refusal:
            producer.end(commits=True)
        assert refusal.value.args == ({ErrorCode.TRANSACTION_ABORTABLE},)
    producer.end(commits=False)
    producer.write("next")
    producer.end(commits=True)
    brokers.sim.run(500)
    assert brokers.committed_values(0) == ["next"]


def test_a_refusal_that_an_abort_has_overtaken_does_not_reach_the_next_transaction():
    brokers = Brokers(1, replicas=[2])
    producers = (Producer(brokers, 1, id) for id in range(12))
    producer = next(each for each in producers if each._coordinator() != 2)
    producer.write("open")
    brokers.restart([2], brokers.sim.stop)
    brokers.restart([2], brokers.sim.lose_power)
    late = MessageLoss(("KafkaResponse",), producer._coordinator(), 2, late_us=(400_000, 400_000))
    brokers.sim.network.losses.append(late)
    # The producer gives up on a write while the leader waits for the second response.
    connection = SimClient(brokers.sim, "closed", ClientHistory())
    connection.send_request(SimRequest(2, producer.produce_request("given up"), 9), lambda _: None)
    brokers.sim.run(450)
    producer.end(commits=False)
    brokers.sim.run(20)
    producer.write("next")
    producer.end(commits=True)
    brokers.sim.run(1000)
    assert brokers.committed_values(producer.partition) == ["next"]


def test_an_old_version_of_the_commit_gets_an_error_that_it_knows():
    brokers, producer = open_at_a_power_loss(1)
    with pytest.raises(Refused):
        producer.write("more")
    request = replace(end(producer.current, commits=True), transactional_id=producer.id)
    response = brokers.send(producer._coordinator(), request, 3)
    assert response.error_code == ErrorCode.INVALID_TXN_STATE


@pytest.mark.parametrize("version", [1, 2])
def test_a_transaction_without_a_refused_write_commits_and_so_does_the_next(version):
    brokers, producer = open_at_a_power_loss(version)
    # The first write of the next transaction reaches the leader before the marker does.
    late_markers = MessageLoss(("KafkaRequest",), None, 2, late_us=(200_000, 200_000))
    brokers.sim.network.losses.append(late_markers)
    producer.end(commits=True)
    producer.write("next")
    producer.end(commits=True)
    brokers.sim.run(500)
    assert brokers.committed_values(0) == ["open", "next"]


@pytest.mark.parametrize("version", [1, 2])
def test_kills_and_a_power_loss_of_one_replica_fence_nobody(version):
    brokers = Brokers(version)

    def fault():
        brokers.restart(BROKERS, brokers.sim.kill)
        for id in BROKERS:
            brokers.restart([id], brokers.sim.lose_power)

    assert sweep_twice(brokers, version, fault) == [(0, 0)] * 2


def test_a_power_loss_of_all_brokers_fences_nobody_if_each_record_is_synced():
    brokers = Brokers(1, settings={"log.flush.interval.messages": "1"})
    refusals = sweep_twice(brokers, 2, lambda: brokers.restart(BROKERS, brokers.sim.lose_power))
    assert refusals == [(0, 0)] * 2
