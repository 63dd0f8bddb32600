"""Frames and headers, compared with bytes that real clients send."""

from __future__ import annotations

import struct

import pytest
from kio.schema.request_header.v1.header import RequestHeader as KioHeader1
from kio.schema.request_header.v2.header import RequestHeader as KioHeader2
from kio.serial import entity_reader

from kcluster.errors import InvalidInput, RemoteProtocolError
from kcluster.wire.apis import APIS
from kcluster.wire.codec.frame import (
    RequestHeader,
    parse_request_header,
    parse_response_header,
    request_frame,
    response_frame,
)
from kcluster.wire.codec.message import decode, encode, encode_parts
from kcluster.wire.messages.api_versions import (
    ApiVersion,
    ApiVersionsRequest,
    ApiVersionsResponse,
)
from kcluster.wire.messages.create_topics import (
    CreatableTopic,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from kcluster.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from kcluster.wire.messages.produce import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from kcluster.wire.records.consumer_group_records import ConsumerGroupMemberMetadataValue

API_VERSIONS_V3 = bytes.fromhex(
    "00000025"  # 37 bytes follow
    "0012 0003 00000001 0007 72646b61666b61 00"  # key, version, correlation, rdkafka, no tags
    "0b 6c696272646b61666b61 07 322e31362e31 00".replace(" ", "")  # librdkafka 2.16.1
)
METADATA_V1 = bytes.fromhex(
    "0000001a 0003 0001 00000007 0005 6b636c7573 00000001 0005 746f706963".replace(" ", "")
)


def test_the_golden_frames_are_written() -> None:
    versions = request_frame(ApiVersionsRequest("librdkafka", "2.16.1"), 3, 1, "rdkafka")
    assert b"".join(versions) == API_VERSIONS_V3
    metadata = request_frame(MetadataRequest([MetadataRequestTopic(name="topic")]), 1, 7, "kclus")
    assert b"".join(metadata) == METADATA_V1


def test_the_golden_frames_are_read() -> None:
    frame = memoryview(API_VERSIONS_V3)[4:]
    header, position = parse_request_header(frame)
    assert header == RequestHeader(18, 3, 1, "rdkafka")
    assert decode(ApiVersionsRequest, frame, 3, position) == ApiVersionsRequest(
        "librdkafka", "2.16.1"
    )
    header, position = parse_request_header(memoryview(METADATA_V1)[4:])
    assert header == RequestHeader(3, 1, 7, "kclus")


@pytest.mark.extended
@pytest.mark.parametrize("api", APIS.values(), ids=lambda api: api.name)
def test_kio_reads_our_request_headers(api) -> None:
    for version in range(api.versions.low, api.versions.high + 1):
        [frame] = request_frame(api.request_class(), version, 42, "me")
        kio_header_class = KioHeader2 if api.is_flexible(version) else KioHeader1
        value, end = entity_reader(kio_header_class)(frame[4:], 0)
        assert (value.request_api_key, value.request_api_version) == (api.key, version)
        assert (value.correlation_id, value.client_id) == (42, "me")
        header, position = parse_request_header(memoryview(frame)[4:])
        assert header == RequestHeader(api.key, version, 42, "me")
        assert header.api is api
        assert position == end
        assert struct.unpack_from(">i", frame)[0] == len(frame) - 4


@pytest.mark.extended
@pytest.mark.parametrize("api", APIS.values(), ids=lambda api: api.name)
def test_response_headers_are_decoded_as_they_were_encoded(api) -> None:
    for version in range(api.versions.low, api.versions.high + 1):
        body = encode_parts(api.response_class(), version)
        frame = b"".join(response_frame(api.key, version, 77, body))
        assert struct.unpack_from(">i", frame)[0] == len(frame) - 4
        correlation_id, position = parse_response_header(frame[4:], api.key, version)
        assert correlation_id == 77
        has_tagged_fields = api.is_flexible(version) and api.key != 18
        assert position == (5 if has_tagged_fields else 4)
        assert decode(api.response_class, frame[4:], version, position) == api.response_class()


def test_the_response_to_api_versions_keeps_the_oldest_header() -> None:
    body = encode_parts(ApiVersionsResponse(api_keys=[ApiVersion(18, 0, 4)]), 3)
    frame = b"".join(response_frame(18, 3, 5, body))
    assert frame[4:10] == b"\0\0\0\x05\0\0"


def test_a_client_id_may_be_null_or_empty() -> None:
    for client_id in (None, ""):
        [frame] = request_frame(MetadataRequest(), 9, 1, client_id)
        assert parse_request_header(memoryview(frame)[4:])[0].client_id == client_id


def test_large_records_are_not_copied_into_the_frame() -> None:
    batch = bytes(1 << 20)
    request = ProduceRequest(
        topic_data=[TopicProduceData(name="t", partition_data=[PartitionProduceData(0, batch)])]
    )
    parts = request_frame(request, 9, 1, "me")
    assert any(part is batch for part in parts)
    assert struct.unpack_from(">i", parts[0])[0] == sum(map(len, parts)) - 4


def test_a_client_id_that_is_not_utf8_is_read_as_java_reads_it() -> None:
    frame = memoryview(bytes.fromhex("0003000100000007 0003 5afc72"))
    assert parse_request_header(frame)[0].client_id == "Z\ufffdr"


@pytest.mark.parametrize(
    "frame",
    [
        pytest.param("", id="nothing"),
        pytest.param("0003 0001 00000007", id="no client id"),
        pytest.param("0003 0001 00000007 0005 6b63", id="a client id cut short"),
        pytest.param("0003 0001 00000007 fffe", id="a client id of length -2"),
        pytest.param("0004 0001 00000007 ffff", id="a key that was removed"),
        pytest.param("7fff 0000 00000007 ffff", id="a key that never was"),
        pytest.param("ffff 0000 00000007 ffff", id="a negative key"),
        pytest.param("0003 000e 00000007 ffff", id="a version too high"),
        pytest.param("0000 0002 00000007 ffff", id="a version advertised and not served"),
        pytest.param("0016 0006 00000007 ffff 00", id="an unstable version"),
        pytest.param("0003 ffff 00000007 ffff", id="a negative version"),
        pytest.param("0012 ffff 00000007 ffff", id="a negative version of ApiVersions"),
        pytest.param("0003 0009 00000007 ffff", id="no tagged fields where some are due"),
        pytest.param("0003 0009 00000007 ffff 01 00 05 61", id="a tagged field cut short"),
        pytest.param("0003 0009 00000007 ffff ffffffffff01", id="a count that does not end"),
        pytest.param("0003 0009 00000007 ffff 11" + "0000" * 17, id="17 tagged fields"),
    ],
)
def test_damaged_request_headers_are_refused(frame: str) -> None:
    with pytest.raises(RemoteProtocolError):
        parse_request_header(memoryview(bytes.fromhex(frame.replace(" ", ""))))


def test_sixteen_tagged_fields_in_a_header_are_skipped() -> None:
    head = bytes.fromhex("0003000900000007ffff") + b"\x10"
    tags = b"".join(bytes((tag, 2)) + b"xy" for tag in range(16))
    header, position = parse_request_header(memoryview(head + tags))
    assert header.correlation_id == 7
    assert position == len(head + tags)


def test_api_versions_is_accepted_in_any_version() -> None:
    header, _ = parse_request_header(memoryview(bytes.fromhex("0012006300000001ffff00")))
    assert header.api_version == 99
    assert not header.api.supports_version(header.api_version)


@pytest.mark.parametrize("frame", [b"", b"\0\0\0", b"\0\0\0\x01", b"\0\0\0\x01\x01\0\x05"])
def test_response_headers_cut_short_are_refused(frame: bytes) -> None:
    with pytest.raises(RemoteProtocolError):
        parse_response_header(frame, 3, 9)


# --- values that do not fit their fields --------------------------------------------------


@pytest.mark.parametrize(
    ("topic", "why"),
    [
        (CreatableTopic("x" * 32_768), "topics.name has 32,768 bytes, and Kafka allows 32,767"),
        (CreatableTopic("\udcff"), "topics.name is not valid UTF-8"),
        (CreatableTopic("a", 2**31), "topics.num_partitions is 2147483648, and its field takes"),
        (CreatableTopic("a", 1, 32_768), "is 32768, and its field takes -32768 to 32767"),
    ],
)
@pytest.mark.parametrize("version", [2, 7])
def test_a_request_names_the_value_that_does_not_fit(topic, why, version):
    with pytest.raises(InvalidInput) as refused:
        request_frame(CreateTopicsRequest(topics=[topic]), version, 1, None)
    assert why in refused.value.why


@pytest.mark.parametrize("version", [2, 7])
def test_a_response_keeps_both_ends_of_a_long_string(version):
    result = CreatableTopicResult(name="x" * 32_767, error_message="a" + "€" * 20_000 + "why")
    data = encode(CreateTopicsResponse(topics=[result]), version)
    [decoded] = decode(CreateTopicsResponse, data, version).topics
    assert decoded.name == result.name
    assert decoded.error_message == "a" + "€" * 5_460 + "..." + "€" * 5_459 + "why"


def test_a_stored_record_may_have_a_long_string():
    value = ConsumerGroupMemberMetadataValue(instance_id="x" * 40_000)
    assert decode(type(value), encode(value, 0), 0) == value
