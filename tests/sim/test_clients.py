"""The simulated clients, with a minimal broker."""

from dataclasses import replace

from kcluster.basics.partitions import TopicPartition
from kcluster.core.turn import Request
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.history import FAIL, OK, UNKNOWN, ClientHistory
from kcluster.sim.clients.consumer import SimConsumer
from kcluster.sim.clients.sim_client import SimClient, SimProducer, SimRequest
from kcluster.sim.clients.writer import SimTopicWriter
from kcluster.sim.cluster import SimCluster
from kcluster.wire.apis import APIS
from kcluster.wire.codec.frame import parse_request_header, response_frame
from kcluster.wire.codec.message import decode, encode_parts
from kcluster.wire.messages import fetch as f
from kcluster.wire.messages import init_producer_id as ipi
from kcluster.wire.messages import metadata as m
from kcluster.wire.messages import produce as p
from kcluster.wire.records.batches import iter_batches, patch_header

TP = TopicPartition("orders", 0)


class ToyBroker:
    """A broker that leads every partition, and keeps the batches in a list. It answers the next
    produce requests with `errors`."""

    errors: list[int]

    def __init__(self, arguments):
        self.id = arguments.id
        self.errors = []
        self.log = []
        self.end = 0
        self.is_mute = False

    def handle(self, event, turn):
        if not isinstance(event, Request) or self.is_mute:
            return
        header, position = parse_request_header(event.frame)
        body = decode(APIS[header.api_key].request_class, event.frame, header.api_version, position)
        response = self.answer(body)
        parts = encode_parts(response, header.api_version)
        turn.reply(
            event.connection,
            response_frame(header.api_key, header.api_version, header.correlation_id, parts),
        )

    def answer(self, body):
        match body:
            case m.MetadataRequest():
                partition = m.MetadataResponsePartition(partition_index=0, leader_id=1)
                topic = m.MetadataResponseTopic(name="orders", partitions=[partition])
                return m.MetadataResponse(topics=[topic])
            case ipi.InitProducerIdRequest():
                return ipi.InitProducerIdResponse(producer_id=7)
            case p.ProduceRequest():
                response_partition = p.PartitionProduceResponse(base_offset=self.end)
                if self.errors:
                    response_partition = p.PartitionProduceResponse(
                        error_code=self.errors.pop(0), base_offset=-1
                    )
                else:
                    data = bytearray(body.topic_data[0].partition_data[0].records)
                    for _, header in iter_batches(data):
                        patch_header(memoryview(data), 0, self.end, 0)
                        self.end += header.record_count
                    self.log.append(bytes(data))
                return p.ProduceResponse(
                    responses=[
                        p.TopicProduceResponse(
                            name="orders", partition_responses=[response_partition]
                        )
                    ]
                )
            case f.FetchRequest():
                response_partition = f.PartitionData(records=b"".join(self.log))
                return f.FetchResponse(
                    responses=[
                        f.FetchableTopicResponse(topic="orders", partitions=[response_partition])
                    ]
                )

    def after_writes(self, turn): ...

    def on_disk_failure(self, turn, operation, errno): ...


def setting(**options):
    cluster = SimCluster(1, make_broker=ToyBroker, make_controller=ToyBroker, brokers=1)
    cluster.start_all()
    cluster.run(5)
    history = ClientHistory()
    client = SimClient(cluster, "c", history)
    options = {"values": [b"a", b"b", b"c"], "records_max": 1} | options
    producer = SimProducer(client, TP, **options)
    return cluster, history, client, producer


def outcomes(history):
    return [(sent.value, sent.outcome, sent.offset) for sent in history.sends]


def test_a_producer_records_the_offsets_and_a_consumer_reads_the_records():
    cluster, history, client, producer = setting()
    client.run_task(producer.produce_loop())
    cluster.run_until(lambda: client.running == 0, 2000)
    assert outcomes(history) == [(b"a", OK, 0), (b"b", OK, 1), (b"c", OK, 2)]
    consumer = SimConsumer(client, TP)
    client.run_task(consumer.consume_loop())
    cluster.run(20)
    assert history.polls[0].records == ((0, b"a"), (1, b"b"), (2, b"c"))


def test_an_idempotent_producer_repeats_refused_batches():
    cluster, history, client, producer = setting(in_flight=1)
    cluster.processes[1].core.errors = [ErrorCode.NOT_ENOUGH_REPLICAS] * 2
    client.run_task(producer.produce_loop())
    cluster.run_until(lambda: client.running == 0, 5000)
    assert outcomes(history) == [(b"a", OK, 0), (b"b", OK, 1), (b"c", OK, 2)]


def test_without_idempotence_a_refusal_is_a_failure_and_a_late_error_is_unknown():
    cluster, history, client, producer = setting(is_idempotent=False)
    cluster.processes[1].core.errors = [
        ErrorCode.NOT_ENOUGH_REPLICAS,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    ]
    client.run_task(producer.produce_loop())
    cluster.run_until(lambda: client.running == 0, 5000)
    assert outcomes(history) == [(b"a", FAIL, -1), (b"b", UNKNOWN, -1), (b"c", OK, 0)]


def test_a_request_without_a_reply_is_repeated_on_a_new_connection():
    cluster, history, client, producer = setting()
    cluster.processes[1].core.is_mute = True
    client.run_task(producer.produce_loop())
    cluster.run(8000)
    cluster.processes[1].core.is_mute = False
    cluster.run_until(lambda: client.running == 0, 10_000)
    assert [sent.outcome for sent in history.sends] == [OK, OK, OK]


def test_a_late_request_arrives_when_its_client_has_given_it_up():
    cluster, _, client, producer = setting()
    request = producer._build_produce_request(producer._next_batch())
    replies = []
    client.send_request(SimRequest(1, request, 9, late_ms=500), replies.append)
    cluster.run(400)
    assert replies == [None]
    assert cluster.processes[1].core.log == []
    cluster.run(200)
    assert len(cluster.processes[1].core.log) == 1
    assert replies == [None]


def test_a_writer_runs_kclusters_own_client():
    cluster, history, client, _ = setting()
    client.run_task(SimTopicWriter(client, TP, keys=0).produce_loop())
    cluster.run(2_000)
    client.is_stopped = True
    cluster.run_until(lambda: client.running == 0, 10_000)
    assert {sent.outcome for sent in history.sends} == {OK}
    assert sorted(sent.offset for sent in history.sends) == list(range(len(history.sends)))


def test_a_record_that_a_writer_gives_up_has_an_unknown_outcome():
    cluster, history, client, _ = setting()
    writer = SimTopicWriter(client, TP, keys=0)
    writer.settings = replace(writer.settings, delivery_timeout_ms=500)
    cluster.processes[1].core.errors = [ErrorCode.NOT_ENOUGH_REPLICAS] * 10_000
    client.run_task(writer.produce_loop())
    cluster.run(2_000)
    client.is_stopped = True
    cluster.run_until(lambda: client.running == 0, 10_000)
    assert {(sent.outcome, sent.error) for sent in history.sends} == {
        (UNKNOWN, "REQUEST_TIMED_OUT")
    }
