from __future__ import annotations

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kcluster.errors import RemoteProtocolError
from kcluster.wire import piecewise, records
from kcluster.wire.compression import Compression
from kcluster.wire.record_search import Search
from kcluster.wire.records import HEADER_BYTES, Record, build_batch, read_records


def found(search: Search, batch: bytearray) -> list[Record]:
    return [record for part, _ in search.read_sized_parts(batch) for record in part]


# These bytes are also lengths and offsets in a batch. The long contents have longer lengths.
FEW = st.text("aA\0\1\2\4", max_size=3)
CONTENT = st.none() | st.builds(
    lambda text, size: b"-" * size + text.encode(), FEW, st.sampled_from([0, 0, 70, 9_000])
)
RECORD = st.builds(Record, CONTENT, CONTENT, st.lists(st.tuples(FEW, CONTENT), max_size=2))


@settings(max_examples=60, deadline=None)
@given(
    st.lists(RECORD, min_size=1, max_size=6),
    st.lists(FEW.filter(bool), min_size=1, max_size=2),
    st.booleans(),
    st.sampled_from(Compression),
)
def test_a_search_finds_the_same_as_a_look_at_each_field(
    written: list[Record], texts: list[str], ignores_case: bool, codec: Compression
) -> None:
    def has(record: Record, text: str) -> bool:
        fields = [record.key, record.value, *(content for _, content in record.headers)]
        names = [name for name, _ in record.headers]
        fold = str.lower if ignores_case else str
        return any(fold(text) in fold(each) for each in names + [f.decode() for f in fields if f])

    batch = build_batch(written, base_offset=50, compression=codec)
    expected = [each for each in read_records(batch) if all(has(each, text) for text in texts)]
    assert found(Search(texts, ignores_case=ignores_case), batch) == expected


@pytest.mark.parametrize(
    ("text", "value", "is_same"),
    [
        ("日本語🙂", "a 日本語🙂 b", True),
        ("Köln (a.b)", "in Köln (a.b)", True),
        ("Köln 🙂", json.dumps("Köln 🙂"), True),
        ("Köln", "K\\u00F6ln", True),
        ("KÖLN", "Köln", False),
        ("öl", json.dumps("Öl"), False),
        ("москва", "МОСКВА", False),
        ("ΟΔΟΣ", "οδος", False),
        ("straße", "STRASSE", False),
        ("\udcff\udcfe", "a\udcff\udcfe", True),
    ],
)
def test_text_outside_ascii_is_found(text: str, value: str, is_same: bool) -> None:
    batch = build_batch([Record(b"Koln"), Record(value.encode(errors="surrogateescape"))])
    assert [each.offset for each in found(Search([text], ignores_case=True), batch)] == [1]
    assert len(found(Search([text]), batch)) == is_same


def test_only_records_with_the_text_are_decoded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also in a batch that is decompressed in parts."""
    decoded: list[int] = []
    read_all = records._read_all

    def counting(header: records.BatchHeader, body: bytes, count: int, errors: str) -> object:
        decoded.append(count)
        return read_all(header, body, count, errors)

    monkeypatch.setattr(records, "_read_all", counting)
    monkeypatch.setattr(piecewise, "WHOLE_BYTES", 1_000)
    monkeypatch.setattr(piecewise, "PIECE_BYTES", 500)
    batch = build_batch([Record(b"<%d>" % n) for n in range(1_000)], compression=Compression.GZIP)
    assert found(Search(["absent"]), batch) == []
    assert [each.offset for each in found(Search(["<777>"]), batch)] == [777]
    assert decoded == [1]


@pytest.mark.parametrize("length", [0x01, 0x7E, 0xFF])
def test_a_wrong_length_before_a_match_is_an_error(length: int) -> None:
    batch = build_batch([Record(b"first"), Record(b"second")])
    batch[HEADER_BYTES] = length
    with pytest.raises(RemoteProtocolError):
        found(Search(["second"]), batch)
