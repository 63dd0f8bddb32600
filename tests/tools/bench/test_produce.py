from __future__ import annotations

import pytest

from kcluster.tools.bench import produce
from kcluster.tools.bench.compare import BenchTarget, ClusterResult, mb_per_s, throughput_ratio
from kcluster.tools.bench.produce import ProduceSettings, RoundResult
from kcluster.wire.codec.frame import parse_request_header
from kcluster.wire.codec.message import decode, encode
from kcluster.wire.messages.produce import (
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceResponse,
)
from kcluster.wire.records.batches import has_valid_crc, read_records


@pytest.mark.parametrize("size", [2_000, 16_384, 65_536, 1_000_000])
def test_batches_are_valid_and_have_as_many_records_as_fit(size: int) -> None:
    batches, records = produce.build_batches(ProduceSettings(batch_bytes=size, record_bytes=1000))
    for batch in batches:
        assert size - 1100 < len(batch) <= size
        assert has_valid_crc(batch, 0, len(batch))
        assert [len(record.value or b"") for record in read_records(batch)] == [1000] * records


def test_a_record_larger_than_a_batch_gets_its_own_batch() -> None:
    _, records = produce.build_batches(ProduceSettings(batch_bytes=100, record_bytes=1000))
    assert records == 1


def test_our_codec_reads_the_finished_request() -> None:
    [batch, *_], _ = produce.build_batches(ProduceSettings(batch_bytes=3000, record_bytes=100))
    head = produce.encode_produce_head("a-topic", 3, -1, batch)
    frame = memoryview(bytearray(head + batch))
    assert int.from_bytes(frame[:4], "big") == len(frame) - 4
    header, position = parse_request_header(frame[4:])
    assert (header.api_key, header.api_version) == (0, produce.VERSION)
    request = decode(ProduceRequest, frame[4:], produce.VERSION, position)
    assert (request.acks, request.topic_data[0].name) == (-1, "a-topic")
    [data] = request.topic_data[0].partition_data
    assert (data.index, bytes(data.records)) == (3, bytes(batch))


def test_the_error_code_of_a_response_is_at_the_expected_position() -> None:
    response = ProduceResponse(
        responses=[
            TopicProduceResponse(
                name="a-topic", partition_responses=[PartitionProduceResponse(error_code=77)]
            )
        ]
    )
    frame = b"\0\0\0\0" + encode(response, produce.VERSION)
    at = produce.error_code_position("a-topic")
    assert len(frame) == produce.response_size("a-topic")
    assert int.from_bytes(frame[at : at + 2], "big") == 77


def test_the_results_are_medians_and_the_ratio_compares_them() -> None:
    def outcome(*megabytes: int) -> ClusterResult:
        rounds = [
            RoundResult(
                seconds=1.0,
                batches=1,
                bytes=rate * 1_000_000,
                records=1,
                latency_p50_us=0,
                latency_p99_us=0,
            )
            for rate in megabytes
        ]
        return ClusterResult(BenchTarget("x", []), rounds, 1, 1, 3)

    our_result = outcome(10, 40, 20)
    assert our_result.median(mb_per_s) == 20
    assert our_result.spread(mb_per_s) == 1.5
    assert throughput_ratio([our_result, outcome(5, 5, 9)]) == 4
