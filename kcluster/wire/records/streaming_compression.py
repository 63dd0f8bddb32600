"""Decompresses large record batches in pieces, with little memory.

`compression.decompress` returns the whole result at once, which is fastest for batches of usual
size. This module handles batches with more than `WHOLE_BYTES` after decompression. It yields each
piece before it decompresses the next one. So even gigabytes need only the memory for one piece, one
record and the decoder's window.

    gzip     `zlib`, which can stop after a given number of output bytes
    zstd     `compression.zstd`, in the same way
    lz4      one block of the frame at a time, of at most 4 MiB
    snappy   one block of Xerial's framing at a time. A raw block cannot be divided. It is one
             piece, of at most 22 times its compressed size

Sources: the LZ4 frame and block format descriptions; RFC 1952 (a gzip file can have several
members); the Snappy format description (a copy element of three bytes produces 64).
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterable, Iterator
from typing import Any, Final

from kcluster.errors import RemoteProtocolError
from kcluster.wire.codec import varint
from kcluster.wire.records.compression import (
    XERIAL_HEADER_BYTES,
    XERIAL_MAGIC,
    Buffer,
    Compression,
    DecompressionError,
    TooLargeError,
    decompress,
    lz4_frame,
    xerial_frame,
)

PIECE_BYTES: Final = 256 << 10

WHOLE_BYTES: Final = 8 << 20
"""A batch with at most this size after decompression is decompressed at once."""

_GZIP_WINDOW: Final = 31
"""`wbits` for `zlib`: the largest window, and a gzip header."""
_FED_BYTES: Final = 16 << 10
"""How many bytes zlib gets at a time. zlib copies the bytes that it has not used yet."""

_SNAPPY_RATIO: Final = 22
"""The largest possible ratio of the decompressed to the compressed size."""

_LZ4_MAGIC: Final = 0x184D2204
_LZ4_VERSION_MASK: Final = 0xC0
_LZ4_VERSION: Final = 0x40
_LZ4_INDEPENDENT: Final = 0x20
_LZ4_BLOCK_CHECKSUM: Final = 0x10
_LZ4_CONTENT_SIZE: Final = 0x08
_LZ4_DICTIONARY: Final = 0x01
_LZ4_PLAIN: Final = 1 << 31
_LZ4_DISTANCE: Final = 65_535
"""How far back a match can refer, in bytes."""
_LZ4_LEAST_MATCH: Final = 4
"""The length of the shortest match, in bytes."""


def decompress_record_chunks(
    data: Buffer, codec: int, count: int, limit: int | None = None
) -> Iterator[tuple[bytes, int]]:
    """Decompress `count` records. Yields (bytes of whole records, number of records), once for a
    batch of usual size, and several times for a large one.

    Raises TooLargeError if all parts together have more than `limit` bytes, and RemoteProtocolError
    if the data is damaged, after the parts before the damage."""
    if not codec:
        yield bytes(data), count
        return
    if codec > Compression.ZSTD:
        raise RemoteProtocolError(f"compression {codec} is not known")
    max_bytes = WHOLE_BYTES if limit is None else min(limit, WHOLE_BYTES)
    try:
        body = bytes(decompress(data, Compression(codec), max_bytes))
    except TooLargeError:
        if limit is not None and limit <= WHOLE_BYTES:
            raise
    else:
        yield body, count
        return
    yield from _regroup_by_record(decompress_pieces(data, Compression(codec), limit), count)


def _regroup_by_record(pieces: Iterable[Buffer], count: int) -> Iterator[tuple[bytes, int]]:
    """Regroup decompressed pieces, so that each part consists of whole records."""
    waiting: list[Buffer] = []
    size = needed = 0
    for piece in pieces:
        waiting.append(piece)
        size += len(piece)
        if size < needed:
            continue
        body = b"".join(waiting)
        end, whole_count, needed = _scan_whole_records(body, count)
        waiting = [body[end:]]
        size = len(body) - end
        if whole_count:
            body = body[:end]
            yield body, whole_count
            count -= whole_count
    if count:
        raise RemoteProtocolError("a record is cut short")
    if size:
        raise RemoteProtocolError("bytes after the last record")


def _scan_whole_records(body: bytes, count: int) -> tuple[int, int, int]:
    """Find up to `count` whole records in `body`. Return the end of the last one, their number, and
    the size that the next one needs."""
    at = whole_count = 0
    size_of_all = len(body)
    while whole_count < count:
        try:
            size, begin = varint.read_signed(body, at)
        except IndexError:
            return at, whole_count, size_of_all - at + 1
        if size < 0:
            raise RemoteProtocolError(f"a record of {size} bytes")
        if begin + size > size_of_all:
            return at, whole_count, begin + size - at
        at = begin + size
        whole_count += 1
    return at, whole_count, 0


def compress_parts(parts: Iterable[bytes], codec: Compression) -> bytes:
    """Compress the concatenation of `parts`. Unlike `compress`, this never needs all of them in
    memory. Only the boundaries of blocks differ in the result."""
    match codec:
        case Compression.NONE:
            return b"".join(parts)
        case Compression.GZIP:
            packer: Any = zlib.compressobj(wbits=_GZIP_WINDOW)
        case Compression.SNAPPY:
            return xerial_frame(parts)
        case Compression.LZ4:
            return lz4_frame(parts)
        case _:
            from compression import zstd  # noqa: PLC0415 - few batches need it

            packer = zstd.ZstdCompressor()
    packed = [packer.compress(part) for part in parts]
    return b"".join((*packed, packer.flush()))


def decompress_pieces(
    data: Buffer, codec: Compression, limit: int | None = None
) -> Iterator[Buffer]:
    """Decompress `data`. Yields pieces, none of them empty.

    Raises TooLargeError after `limit` bytes, and RemoteProtocolError if the data is damaged, after
    the pieces before the damage."""
    total = 0
    for piece in _codec_pieces(data, codec):
        total += len(piece)
        if limit is not None and total > limit:
            raise TooLargeError(limit)
        yield piece


def _codec_pieces(data: Buffer, codec: Compression) -> Iterator[Buffer]:
    view = memoryview(data)
    match codec:
        case Compression.NONE:
            if view:
                yield view
        case Compression.GZIP:
            yield from _gzip_pieces(view)
        case Compression.SNAPPY:
            yield from _snappy_pieces(view)
        case Compression.LZ4:
            yield from _lz4_pieces(view)
        case _:
            yield from _zstd_pieces(view)


def _corrupt_batch_error(why: object) -> DecompressionError:
    return DecompressionError(f"a compressed batch is damaged: {why}")


def _gzip_pieces(view: memoryview) -> Iterator[Buffer]:
    decoder = zlib.decompressobj(_GZIP_WINDOW)
    for at in range(0, len(view), _FED_BYTES):
        fed: Buffer = view[at : at + _FED_BYTES]
        while len(fed):
            if decoder.eof:
                # The next member of the gzip file begins.
                decoder = zlib.decompressobj(_GZIP_WINDOW)
            try:
                piece = decoder.decompress(fed, PIECE_BYTES)
            except zlib.error as error:
                raise _corrupt_batch_error(error) from None
            fed = decoder.unused_data if decoder.eof else decoder.unconsumed_tail
            if piece:
                yield piece
    # All input was used, but the last pieces of output may still be in the decoder.
    while not decoder.eof:
        piece = decoder.decompress(b"", PIECE_BYTES)
        if not piece:
            break
        yield piece
    if not decoder.eof:
        raise _corrupt_batch_error("gzip data is cut short")


def _zstd_pieces(view: memoryview) -> Iterator[Buffer]:
    from compression import zstd  # noqa: PLC0415 - few batches need it

    fed: Buffer = view
    while len(fed):
        decoder = zstd.ZstdDecompressor()
        try:
            piece = decoder.decompress(fed, PIECE_BYTES)
            while piece or not decoder.eof:
                if piece:
                    yield piece
                elif decoder.needs_input:
                    raise _corrupt_batch_error("a zstd frame is cut short")
                if decoder.eof:
                    break
                piece = decoder.decompress(b"", PIECE_BYTES)
        except zstd.ZstdError as error:
            raise _corrupt_batch_error(error) from None
        fed = decoder.unused_data


def _snappy_pieces(view: memoryview) -> Iterator[Buffer]:
    if bytes(view[: len(XERIAL_MAGIC)]) != XERIAL_MAGIC:
        yield from _decompress_snappy_block(view)
        return
    at = XERIAL_HEADER_BYTES
    while at < len(view):
        if len(view) - at < 4:
            raise _corrupt_batch_error("a snappy frame is cut short")
        [size] = struct.unpack_from(">i", view, at)
        at += 4
        if not 0 <= size <= len(view) - at:
            raise _corrupt_batch_error(f"a snappy block of {size} bytes")
        yield from _decompress_snappy_block(view[at : at + size])
        at += size


def _decompress_snappy_block(block: memoryview) -> Iterator[Buffer]:
    import cramjam  # noqa: PLC0415

    try:
        size = cramjam.snappy.decompress_raw_len(block)
        if size > len(block) * _SNAPPY_RATIO:
            raise _corrupt_batch_error(
                f"a snappy block of {len(block)} bytes claims to contain {size}"
            )
        output = bytearray(size)
        written = cramjam.snappy.decompress_raw_into(block, output)
    except (cramjam.DecompressionError, OSError, ValueError) as error:
        raise _corrupt_batch_error(error) from None
    if written != size:
        raise _corrupt_batch_error("a snappy block is cut short")
    if size:
        yield output


# --- lz4 ----------------------------------------------------------------------------------


def _lz4_pieces(view: memoryview) -> Iterator[Buffer]:
    """Decompress the blocks of one frame. If they are not independent, a block can refer to the
    64 KiB before it. `_lz4_window_prefix` then puts these bytes before its output."""
    import cramjam  # noqa: PLC0415

    try:
        flags, room, at = _read_lz4_header(view)
        window = b""
        while True:
            [size] = struct.unpack_from("<I", view, at)
            at += 4
            if not size:
                break
            is_plain = bool(size & _LZ4_PLAIN)
            size &= _LZ4_PLAIN - 1
            if size > min(room, len(view) - at):
                raise _corrupt_batch_error(f"an lz4 block of {size} bytes")
            block = view[at : at + size]
            at += size + (4 if flags & _LZ4_BLOCK_CHECKSUM else 0)
            if is_plain:
                piece = bytes(block)
            else:
                head, skipped = _lz4_window_prefix(window)
                output = bytearray(skipped + room)
                written = cramjam.lz4.decompress_block_into(
                    b"".join((head, block)) if head else block, output
                )
                piece = bytes(memoryview(output)[skipped:written])
            if not flags & _LZ4_INDEPENDENT:
                # The window has at least the length of a match, which `_lz4_window_prefix` needs.
                # The zeros before the first byte are never referred to.
                window = ((window or bytes(_LZ4_LEAST_MATCH)) + piece)[-_LZ4_DISTANCE:]
            if piece:
                yield piece
    except struct.error:
        raise _corrupt_batch_error("an lz4 frame is cut short") from None
    except (cramjam.DecompressionError, OSError, ValueError) as error:
        raise _corrupt_batch_error(error) from None


def _read_lz4_header(view: memoryview) -> tuple[int, int, int]:
    """Read the header of an LZ4 frame. Return its flags, the largest size of a block, and the
    position of the first block."""
    magic, flags, sizes = struct.unpack_from("<IBB", view)
    if magic != _LZ4_MAGIC or flags & _LZ4_VERSION_MASK != _LZ4_VERSION:
        raise _corrupt_batch_error("it does not begin with an lz4 frame")
    if flags & _LZ4_DICTIONARY:
        raise _corrupt_batch_error("an lz4 frame with a dictionary")
    code = (sizes >> 4) & 7
    if code < 4:
        raise _corrupt_batch_error(f"an lz4 frame with blocks of size {code}")
    # The header has magic, flags and sizes (6 bytes), maybe the content size, and a checksum.
    return flags, 1 << (8 + 2 * code), 6 + (8 if flags & _LZ4_CONTENT_SIZE else 0) + 1


def _lz4_window_prefix(window: bytes) -> tuple[bytes, int]:
    """Return compressed bytes to put before a block, so that its output begins with `window`, and
    how many bytes of output they produce.

    They are one sequence of literals and a match, since every sequence except the last must have a
    match. The literals are the last bytes of the window, followed by all bytes before them. The
    match then copies the first of these literals to the end, which completes the window.
    """
    if not window:
        return b"", 0
    literals = window[-_LZ4_LEAST_MATCH:] + window[:-_LZ4_LEAST_MATCH]
    count = len(literals)
    if count < 15:
        head = bytes((count << 4,))
    else:
        full, rest = divmod(count - 15, 255)
        head = b"\xf0" + b"\xff" * full + bytes((rest,))
    return head + literals + struct.pack("<H", count), count + _LZ4_LEAST_MATCH
