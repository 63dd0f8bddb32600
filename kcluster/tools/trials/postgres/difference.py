"""The rows in which one table differs between two copies of a database: steps 2 to 4 of
`table_reader.py`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from kcluster.tools.trials.postgres.catalog import (
    VERSION_HASH,
    Heap,
    Relation,
    Transaction,
)
from kcluster.tools.trials.program_checks.results import ResultRecord

ROW_BYTES: Final = 256
"""Each changed row counts with this many bytes besides its text."""
CHUNK_PAGES: Final = 128
"""One query reads at most this many pages, so that the initial copy is borrowed only briefly."""
_ENTRY_BYTES: Final = 18
"""A page has an entry for each row: 2 bytes for its line, and then its digest. A digest has 12
bytes of a hash of the row's text, and 4 bytes for the length of that text."""

HeapFile = tuple[int, int]
_Begin = Callable[[], AbstractContextManager[Transaction]]


class HeapScan(NamedTuple):
    size_bytes: int
    stamp: int | None
    """The stamp is None if the heap has no rows."""
    has_inserts: bool = False

    @property
    def number(self) -> int:
        """A number that changes with the stamp and with the size."""
        return self.size_bytes + (self.stamp or 0)


class _Page(NamedTuple):
    stamp: int
    rows: int
    last_line: int


_Pages = dict[tuple[HeapFile, int], _Page]
"""The pages that have rows, by their file and their number."""
KnownPages = dict[HeapFile, tuple[int, _Pages]]
"""The stamp that each heap had when its pages were read, and these pages."""


@dataclass(frozen=True, slots=True)
class RowLayout:
    """The expressions with which one copy gives the values of a table's rows."""

    compared: tuple[str, ...]
    shown: tuple[str, ...]


@dataclass(slots=True)
class _Side:
    """The pages of a table in one copy that the other copy does not have."""

    layout: RowLayout
    sign: int
    entries: dict[tuple[HeapFile, int], tuple[_Page, bytes]] = field(default_factory=dict)


class TableDifference:
    """The difference between the rows that one table has in the two copies.

    A query may fail at any time. The state stays right then, because a page enters or leaves a side
    together with its part of the balance."""

    def __init__(self, form: object, current: RowLayout, initial: RowLayout) -> None:
        self.form = form
        """The digests and the parsed rows are valid as long as the table has this form."""
        self.records: list[ResultRecord] | None = None
        """The rows of the difference, or None if they have to be fetched."""
        self._current = _Side(current, sign=1)
        self._initial = _Side(initial, sign=-1)
        self._stamps: dict[HeapFile, int | None] | None = None
        self._balance: dict[bytes, int] = {}
        """The run's copy has this many more rows with each digest. No count is 0."""
        self._parsed: dict[bytes, tuple[ResultRecord, dict[str, object]]] = {}
        self.new_numbers: dict[str, list[object]] = {}
        """The values of each column with a sequence, except those of updated initial rows."""

    @property
    def digest_bytes(self) -> int:
        sides = (self._current, self._initial)
        return sum(len(entries) for side in sides for _, entries in side.entries.values())

    @property
    def row_bytes(self) -> int:
        return sum(
            abs(count) * (ROW_BYTES + int.from_bytes(digest[-4:]))
            for digest, count in self._balance.items()
        )

    def compare(self, current: TableCopy, initial: TableCopy, *, bytes_max: int) -> bool:
        """Bring the digests up to date. Return False if they would need more than `bytes_max`."""
        if current.stamps == self._stamps:
            return True
        self._stamps = None
        self.records = None
        files = current.stamps.keys() | initial.stamps.keys()
        files = {file for file in files if current.stamps.get(file) != initial.stamps.get(file)}
        current_pages = current.pages(files)
        initial_pages = initial.pages(files)
        sides = [
            (self._current, current, dict(current_pages.items() - initial_pages.items())),
            (self._initial, initial, dict(initial_pages.items() - current_pages.items())),
        ]
        rows = sum(page.rows for *_, pages in sides for page in pages.values())
        if rows * _ENTRY_BYTES > bytes_max:
            return False
        chunks = []
        for side, copy, pages in sides:
            for place, (page, entries) in list(side.entries.items()):
                if pages.get(place) != page:
                    del side.entries[place]
                    self._count(entries, -side.sign)
            lacking: dict[HeapFile, list[tuple[int, _Page]]] = {}
            for file, number in sorted(pages.keys() - side.entries.keys()):
                lacking.setdefault(file, []).append((number, pages[file, number]))
            for file, numbered in lacking.items():
                for start in range(0, len(numbered), CHUNK_PAGES):
                    chunk = dict(numbered[start : start + CHUNK_PAGES])
                    chunks.append((start, side, copy, file, chunk))
        # The copies take turns, so that most rows of a rewritten table cancel out early.
        for _, side, copy, file, chunk in sorted(chunks, key=lambda chunk: chunk[0]):
            for number, entries in copy.entries(file, chunk, side.layout):
                side.entries[file, number] = chunk[number], entries
                self._count(entries, side.sign)
        self._stamps = current.stamps
        return True

    def fetch(
        self, relation: Relation, current: TableCopy, initial: TableCopy
    ) -> list[ResultRecord]:
        """Return the rows of the difference. Only those that are not yet parsed are fetched."""
        if self.records is not None:
            return self.records
        self._parsed = {
            digest: (record, row)
            for digest, (record, row) in self._parsed.items()
            if digest in self._balance and record.is_removed == (self._balance[digest] < 0)
        }
        for side, copy in ((self._current, current), (self._initial, initial)):
            for file, digests in self._locate(side).items():
                for ctid, *texts in copy.rows(file, list(digests), side.layout):
                    parsed = _parse_row(relation, texts, is_removed=side is self._initial)
                    self._parsed[digests[str(ctid)]] = parsed
        # Two texts may have the same value, as 1.0 and 1.00 have.
        counts: Counter[str] = Counter()
        by_value = {}
        for digest, count in self._balance.items():
            record, row = self._parsed[digest]
            counts[str(record.value)] += count
            by_value[record.value, record.is_removed] = record, row
        rows = [
            by_value[value, count < 0]
            for value, count in sorted(counts.items())
            for _ in range(abs(count))
        ]
        self.new_numbers = {}
        for column in relation.columns:
            if column.sequence_oid:
                old = {repr(row[column.name]) for record, row in rows if record.is_removed}
                values = (row[column.name] for _, row in rows)
                self.new_numbers[column.name] = [
                    value for value in values if repr(value) not in old
                ]
        self.records = [record for record, _ in rows]
        return self.records

    def _count(self, entries: bytes, sign: int) -> None:
        for start in range(0, len(entries), _ENTRY_BYTES):
            digest = entries[start + 2 : start + _ENTRY_BYTES]
            if count := self._balance.pop(digest, 0) + sign:
                self._balance[digest] = count

    def _locate(self, side: _Side) -> dict[HeapFile, dict[str, bytes]]:
        """Return the ctid of one row for each digest that this side has to deliver."""
        lacking = {digest for digest, count in self._balance.items() if count * side.sign > 0}
        lacking -= self._parsed.keys()
        found: dict[HeapFile, dict[str, bytes]] = {}
        for (file, number), (_, entries) in reversed(side.entries.items()):
            if not lacking:
                break
            for start in range(0, len(entries), _ENTRY_BYTES):
                digest = entries[start + 2 : start + _ENTRY_BYTES]
                if digest in lacking:
                    lacking.remove(digest)
                    line = int.from_bytes(entries[start : start + 2])
                    found.setdefault(file, {})[f"({number},{line})"] = digest
        return found


class TableCopy:
    """The queries for the rows that one table has in one copy."""

    def __init__(
        self,
        *,
        begin: _Begin,
        heaps: list[Heap],
        scans: dict[HeapFile, HeapScan],
        known_pages: KnownPages,
    ) -> None:
        self._begin = begin
        self._names = {heap.file: heap.sql_name for heap in heaps}
        self._known_pages = known_pages
        self.stamps = {heap.file: scans[heap.file].stamp for heap in heaps}

    def pages(self, files: set[HeapFile]) -> _Pages:
        pages: _Pages = {}
        for file in files:
            stamp = self.stamps.get(file)
            if stamp is None:
                continue
            if file not in self._known_pages or self._known_pages[file][0] != stamp:
                self._known_pages[file] = stamp, self._read_pages(file)
            pages |= self._known_pages[file][1]
        return pages

    def entries(
        self, file: HeapFile, pages: dict[int, _Page], layout: RowLayout
    ) -> list[tuple[int, bytes]]:
        """Return the number and the entries of each of these pages."""
        lines = [page.last_line for page in pages.values()]
        # PostgreSQL 13 cannot scan a range of ctids (release-14.html), so each ctid is named.
        ctids = (
            "SELECT format('(%s,%s)', page, generate_series(1, last_line))::tid"
            f" FROM unnest(ARRAY{list(pages)}, ARRAY{lines}) AS pages(page, last_line)"
        )
        # OFFSET 0 makes the server compute the text only once.
        rows = self._query(
            "SELECT substr(place, 1, 4), string_agg("
            "substr(place, 5) || substr(sha256(content), 1, 12) || int4send(length(content)), '')"
            f" FROM (SELECT tidsend(ctid), textsend(ROW({', '.join(layout.compared)})::text)"
            f" FROM ONLY {self._names[file]} WHERE ctid = ANY (ARRAY({ctids})) OFFSET 0)"
            " AS versions(place, content) GROUP BY 1"
        )
        return [(int.from_bytes(number), entries) for number, entries in rows]

    def rows(self, file: HeapFile, ctids: list[str], layout: RowLayout) -> list[list[str | None]]:
        """Return the ctid and the texts of each of these rows."""
        array = '{"' + '","'.join(ctids) + '"}'
        with self._begin() as transaction:
            # The subquery hides the number of ctids, at which the planner would scan the heap.
            return transaction.texts(
                f"SELECT {', '.join(('ctid', *layout.shown))} FROM ONLY {self._names[file]}"
                f" WHERE ctid = ANY (ARRAY(SELECT unnest('{array}'::tid[])))"
            )

    def _read_pages(self, file: HeapFile) -> _Pages:
        """The binary form of a ctid has 4 bytes for the page, and 2 for the line."""
        rows = self._query(
            f"SELECT tidsend(max(ctid)), sum({VERSION_HASH}), count(*)"
            f" FROM ONLY {self._names[file]} GROUP BY substr(tidsend(ctid), 1, 4)"
        )
        return {
            (file, int.from_bytes(last[:4])): _Page(int(stamp), count, int.from_bytes(last[4:]))
            for last, stamp, count in rows
        }

    def _query(self, query: str) -> list[tuple[Any, ...]]:
        with self._begin() as transaction:
            return transaction.rows(query)


def _parse_row(
    relation: Relation, texts: list[str | None], *, is_removed: bool
) -> tuple[ResultRecord, dict[str, object]]:
    pairs = list(zip(relation.columns, texts, strict=True))
    row = {column.name: column.parse(text) for column, text in pairs}
    try:
        record = ResultRecord.from_row(relation.name, row, is_removed=is_removed)
        str(record.value).encode()
    except RecursionError, UnicodeError:  # JSON is nested deeply, or has half a surrogate pair.
        # `from_row` would parse a text that begins with a brace again.
        row = {column.name: repr(text) for column, text in pairs}
        record = ResultRecord.from_row(relation.name, row, is_removed=is_removed)
    return record, row
