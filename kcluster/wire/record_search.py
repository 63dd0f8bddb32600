"""Finds the records of a batch that contain a text, for `consume --grep` and the screen.

Decoding takes most of a reader's time, so a search decodes as little as it can:

1. It looks for the text in the decompressed bytes of the batch. Most batches end here.
2. It goes from record to record by their lengths, and keeps those in which the text was found.
3. It decodes these and looks at their fields, because the text may have been a part of a length or
   an offset, or have reached from one field into the next.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Sequence

from kcluster.errors import RemoteProtocolError
from kcluster.wire import varint
from kcluster.wire.piecewise import record_parts
from kcluster.wire.records import Buffer, Record, packed_records, read_part

Finder = Callable[[bytes, int], int]
"""Returns the first position of a text in these bytes from this position on, or -1."""


class Search:
    """A record matches if each of the texts is in its key, its value, or the name or value of one
    of its headers. Texts are compared as UTF-8. A character outside ASCII also matches its escape
    in JSON, which many producers write in its place."""

    def __init__(self, texts: Sequence[str], *, ignores_case: bool = False) -> None:
        assert texts
        assert all(texts)
        self._ignores_case = ignores_case
        # The longest text is likely to be the rarest, so the first two steps look for it.
        longest_first = sorted(texts, key=len, reverse=True)
        self._finders = [_finder(text, ignores_case=ignores_case) for text in longest_first]

    def position_in(self, content: bytes) -> int:
        """Where the longest of the texts that the content has begins; -1 if it has none."""
        content = self._folded(content)
        return next((at for find in self._finders if (at := find(content, 0)) >= 0), -1)

    def read_sized_parts(
        self, batch: Buffer, position: int = 0
    ) -> Iterator[tuple[list[Record], int]]:
        """The matching records of a batch, as `records.read_sized_parts` returns all of them. Parts
        without a match are left out."""
        header, packed = packed_records(batch, position)
        for body, _ in record_parts(packed, header.compression, header.record_count):
            if kept := self._candidates(body):
                encoded = b"".join(kept)
                if found := list(filter(self._matches, read_part(header, encoded, len(kept)))):
                    yield found, len(encoded)

    def _folded(self, content: bytes) -> bytes:
        """The content as the finders expect it. All bytes keep their positions."""
        return content.lower() if self._ignores_case else content

    def _candidates(self, body: bytes) -> list[bytes]:
        """The encoded records in which the longest text begins."""
        folded, find = self._folded(body), self._finders[0]
        kept: list[bytes] = []
        begin = end = 0
        try:
            while (found := find(folded, end)) >= 0:
                while end <= found:
                    # Lengths of one and two bytes are read without a call, as in `records`.
                    begin, first = end, body[end]
                    if not first & 0x81:
                        end += 1 + (first >> 1)
                    elif not first & 1 and (second := body[end + 1]) < 0x80:
                        end += 2 + ((first & 0x7F | second << 7) >> 1)
                    else:
                        size, end = varint.read_signed(body, end)
                        if size < 0:
                            raise RemoteProtocolError(f"a record of {size} bytes")
                        end += size
                kept.append(body[begin:end])
        except IndexError:
            raise RemoteProtocolError("a record is cut short") from None
        return kept

    def _matches(self, record: Record) -> bool:
        fields = [record.value, record.key]
        for name, content in record.headers:
            fields += name.encode(), content
        for find in self._finders:
            for field in fields:
                if field and find(self._folded(field), 0) >= 0:
                    break
            else:
                return False
        return True


def _finder(text: str, *, ignores_case: bool) -> Finder:
    """With `ignores_case`, the finder expects bytes whose ASCII letters are in lower case."""
    plain = max(re.split(r"[^\0-\x7f]", text), key=len)
    wanted = (plain.lower() if ignores_case else plain).encode()
    if plain == text:
        return lambda content, start: content.find(wanted, start)
    choices = [_spellings(each, ignores_case=ignores_case) for each in text]
    most_bytes = sum(max(map(len, each)) for each in choices)
    pattern = re.compile(b"".join(b"(?:%b)" % b"|".join(map(re.escape, each)) for each in choices))

    def find(content: bytes, start: int) -> int:
        # The pattern is several times slower than a search for its longest part in ASCII.
        if (near := content.find(wanted, start)) < 0:
            return -1
        found = pattern.search(content, max(start, near - most_bytes))
        return found.start() if found else -1

    return find


def _spellings(character: str, *, ignores_case: bool) -> list[bytes]:
    """The sequences of bytes that match a character."""
    forms = {character}
    if ignores_case:
        upper = character.upper()
        # After another letter, the Greek sigma has a second lower case.
        forms |= {upper, character.lower(), upper.lower(), f"a{upper}".lower()[1:]}
    # Python passes the bytes of an argument that are not UTF-8 as surrogates.
    found = {form.encode(errors="surrogateescape") for form in forms}
    for escape in [json.dumps(form)[1:-1].encode() for form in forms if not form.isascii()]:
        found |= {escape, escape.upper().replace(b"U", b"u")}
    return sorted({each.lower() for each in found} if ignores_case else found)
