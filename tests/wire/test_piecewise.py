"""Large batches are decompressed with little memory, in all formats that clients write."""

from __future__ import annotations

import gzip
import tracemalloc
from random import Random
from typing import Any

import cramjam
import pytest

from kcluster.errors import RemoteProtocolError
from kcluster.wire.records.batches import (
    HEADER_BYTES,
    Record,
    build_batch,
    read_record_chunks,
    read_records,
)
from kcluster.wire.records.compression import Compression, TooLargeError, compress, decompress
from kcluster.wire.records.streaming_compression import (
    WHOLE_BYTES,
    compress_parts,
    decompress_pieces,
    decompress_record_chunks,
)

CODECS = [codec for codec in Compression if codec != Compression.NONE]
every_codec = pytest.mark.parametrize("codec", CODECS, ids=lambda codec: codec.name.lower())


def mixed(size: int) -> bytes:
    """Bytes that repeat over short and long distances, like text."""
    random = Random(7)
    words = [random.randbytes(random.randint(1, 40)) for _ in range(300)]
    return b"".join(random.choices(words, k=size // 18))[:size]


SAMPLES = {"empty": b"", "one": b"a", "mixed": mixed(700_000), "zeros": bytes(3 << 20)}


@every_codec
@pytest.mark.parametrize("sample", SAMPLES)
def test_the_pieces_together_are_the_original(codec: Compression, sample: str) -> None:
    data = SAMPLES[sample]
    assert b"".join(decompress_pieces(compress(data, codec), codec)) == data


@every_codec
@pytest.mark.parametrize("sample", SAMPLES)
def test_parts_are_compressed_together(codec: Compression, sample: str) -> None:
    data = SAMPLES[sample]
    parts = [data[at : at + 100_001] for at in range(0, len(data), 100_001)]
    packed = compress_parts(parts, codec)
    assert decompress(packed, codec, len(data) + 1) == data
    assert b"".join(decompress_pieces(packed, codec)) == data


@pytest.mark.extended
@every_codec
def test_a_large_batch_needs_only_the_memory_for_a_piece(codec: Compression) -> None:
    million = bytes(1 << 20)
    packed = compress_parts((million for _ in range(24)), codec)
    tracemalloc.start()
    try:
        assert sum(len(piece) for piece in decompress_pieces(packed, codec)) == (24 << 20)
        assert tracemalloc.get_traced_memory()[1] < (2 << 20)
    finally:
        tracemalloc.stop()


@every_codec
def test_damaged_data_is_refused(codec: Compression) -> None:
    packed = compress(SAMPLES["mixed"], codec)
    for bad in (packed[:-20], packed[: len(packed) // 2], b"\xff" * 100, b"\x01"):
        with pytest.raises(RemoteProtocolError):
            list(decompress_pieces(bad, codec))


@every_codec
def test_decompression_ends_at_the_limit(codec: Compression) -> None:
    packed = compress(bytes(3 << 20), codec)
    assert len(b"".join(decompress_pieces(packed, codec, 3 << 20))) == (3 << 20)
    with pytest.raises(TooLargeError):
        list(decompress_pieces(packed, codec, (3 << 20) - 1))


@pytest.mark.parametrize(
    "settings",
    [{"block_linked": True}, {"block_linked": False}, {"content_checksum": False, "level": 9}],
    ids=str,
)
def test_lz4_frames_of_every_kind_are_read(settings: dict[str, Any]) -> None:
    """A linked block depends on the previous ones. cramjam adds a checksum to each block, and by
    default to the content."""
    for data in SAMPLES.values():
        writer = cramjam.lz4.Compressor(**settings)
        writer.compress(data)
        assert b"".join(decompress_pieces(bytes(writer.finish()), Compression.LZ4)) == data


def test_an_lz4_frame_with_its_size_and_blocks_of_4_mib_is_read() -> None:
    """cramjam cannot write this header, which the package lz4 has written for 3 MiB of data."""
    header = bytes.fromhex("04224d18 68 70 0000300000000000 cc")
    data = SAMPLES["zeros"]
    block = bytes(cramjam.lz4.compress_block(data, store_size=False))
    packed = header + len(block).to_bytes(4, "little") + block + bytes(4)
    assert bytes(cramjam.lz4.decompress(packed)) == data
    assert b"".join(decompress_pieces(packed, Compression.LZ4)) == data


def test_an_lz4_block_may_refer_to_a_very_short_one() -> None:
    writer = cramjam.lz4.Compressor(block_linked=True)
    writer.compress(b"ab")
    packed = bytes(writer.flush())
    writer.compress(b"ab" * 50)
    packed += bytes(writer.finish())
    assert b"".join(decompress_pieces(packed, Compression.LZ4)) == b"ab" * 51


def test_raw_snappy_as_librdkafka_writes_it_is_read() -> None:
    packed = bytes(cramjam.snappy.compress_raw(SAMPLES["mixed"]))
    assert b"".join(decompress_pieces(packed, Compression.SNAPPY)) == SAMPLES["mixed"]


def test_a_raw_snappy_block_with_an_impossible_size_is_refused() -> None:
    with pytest.raises(RemoteProtocolError, match="claims to contain"):
        list(decompress_pieces(b"\xff\xff\xff\xff\x0fabc", Compression.SNAPPY))


def test_gzip_of_several_members_is_read() -> None:
    packed = gzip.compress(b"one ") + gzip.compress(b"two")
    assert b"".join(decompress_pieces(packed, Compression.GZIP)) == b"one two"


# --- records ------------------------------------------------------------------------------


@pytest.mark.extended
@every_codec
def test_parts_have_whole_records_in_order(codec: Compression) -> None:
    """Some records are longer than a piece, and many extend over the end of one."""
    sizes = [0, 1, 200, 3_000_000, 70_000, 5, 900_000, *range(300, 9000, 7)]
    records = [Record(bytes(size), b"%d" % size, timestamp=7) for size in (*sizes, *sizes)]
    batch = build_batch(records, base_offset=5, compression=codec)
    parts = list(read_record_chunks(batch))
    assert len(parts) > 2
    records_read = [record for part in parts for record in part]
    assert [(r.offset, r.key, len(r.value or b"")) for r in records_read] == [
        (5 + index, r.key, len(r.value or b"")) for index, r in enumerate(records)
    ]
    assert read_records(batch) == records_read


@pytest.mark.extended
@every_codec
def test_a_wrong_record_count_of_a_large_batch_is_refused(codec: Compression) -> None:
    batch = build_batch([Record(bytes(WHOLE_BYTES // 2))] * 3, compression=codec)
    packed = batch[HEADER_BYTES:]
    assert sum(count for _, count in decompress_record_chunks(packed, codec, 3)) == 3
    with pytest.raises(RemoteProtocolError, match="cut short"):
        list(decompress_record_chunks(packed, codec, 4))
    with pytest.raises(RemoteProtocolError, match="after the last"):
        list(decompress_record_chunks(packed, codec, 2))
