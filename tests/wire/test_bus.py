"""Bus messages are encoded and decoded, and damaged ones raise one kind of error."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kcluster.wire.bus import servers as bus
from tests.fuzz.seeds import BUS

NAMED = bus.encode(bus.Envelope(1, 2, 3, 4, bus.Failed(1, 2, "abcd")))
TOO_DEEP = (
    msgspec.msgpack.encode([1, 2, 3, 4, {"type": "Freeze", "later": 1}])[:-1]
    + b"\x91" * 1_000_000  # since Python 3.14, only the size of the stack limits the depth
    + b"\x90"
)


@pytest.mark.parametrize("message", BUS, ids=lambda message: type(message).__name__)
def test_a_message_is_decoded_as_it_was_encoded(message: bus.Message) -> None:
    envelope = bus.Envelope(1, 2, 3, 4, message)
    assert bus.decode(bus.encode(envelope)) == envelope


@pytest.mark.parametrize(
    "frame",
    [
        b"",
        NAMED[:-1],
        NAMED.replace(b"abcd", b"\xff\xfe\xff\xfe"),
        TOO_DEEP,
        b"\xdd\xff\xff\xff\xff",
    ],
)
def test_bytes_that_are_no_envelope_raise_a_decode_error(frame: bytes) -> None:
    with pytest.raises(msgspec.DecodeError):
        bus.decode(frame)


@given(st.binary(), st.binary())
def test_an_envelope_and_its_payload_are_split_as_they_were_joined(
    envelope: bytes, payload: bytes
) -> None:
    frame = bus.join_frames(envelope, payload)
    assert frame[0] == bus.JOINED
    assert bus.split_frame(frame) == (envelope, payload)


@given(st.binary())
def test_no_damaged_frame_is_split_into_more_than_it_has(rest: bytes) -> None:
    envelope, payload = bus.split_frame(bytes([bus.JOINED]) + rest)
    assert len(envelope) + len(payload) <= len(rest)
