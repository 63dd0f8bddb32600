"""Reads what a run has changed in its copy of a PostgreSQL database.

The run's copy and the initial copy begin with the same files. A read narrows the difference down in
four steps, and each step looks only at what has changed since the last read:

1. The server counts the rows of each heap, and adds a hash of the version of each row that the run
   has written. That sum is the heap's stamp. Older rows can only disappear, so a count will do.
2. For a heap with another stamp, the server sums the hashes of all rows on each page.
3. For the pages that differ between the copies, each copy gives a digest of the values of each row.
4. The rows whose digests do not cancel out are fetched.

Only digests decide what the difference is, so it does not matter why a row has a new version. No
step depends on the order in which transactions commit.

The pages that comments name are those of https://www.postgresql.org/docs/current/.
"""

from __future__ import annotations

import contextlib
import functools
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Any, Final

import psycopg
from psycopg import errors

from kcluster.errors import Unhealthy
from kcluster.tools.trials.postgres.catalog import (
    VERSION_HASH,
    Catalog,
    Column,
    Heap,
    Relation,
    Sequence,
    Transaction,
    quote_name,
    quote_text,
    read_catalog,
    read_next_values,
    read_union,
)
from kcluster.tools.trials.postgres.difference import (
    HeapFile,
    HeapScan,
    KnownPages,
    RowLayout,
    TableCopy,
    TableDifference,
)
from kcluster.tools.trials.program_checks.results import Results
from kcluster.tools.trials.program_checks.tables import Table

BYTES_MAX: Final = 64 << 20
"""The limit for the changed rows of all tables together, as text. The digests have it too."""
SETUP_TIMEOUT_S: Final = 60.0
"""The time limit for making a reader, and for `skip_ids`."""
RETRY_PAUSE_S: Final = 0.02

_CONFLICTS: Final = (
    errors.LockNotAvailable,
    errors.DeadlockDetected,
    errors.QueryCanceled,
    errors.UndefinedTable,
    errors.UndefinedColumn,
    errors.InvalidSchemaName,
    errors.ObjectNotInPrerequisiteState,
)
"""A migration or the deadline causes these errors. The reader tries again until the deadline."""

_TIMEOUT_HINT: Final = "a database with fewer rows, or a smaller --jobs"
_SIZE_HINT: Final = "fewer records in the input, or run the migrations before the test"
_ROLE_HINT: Final = "a role with SELECT on each table, and with BYPASSRLS if a table has policies"


@dataclass(frozen=True, slots=True)
class _Filling:
    """A migration has given the initial rows these values in a column that it has added."""

    text: str | None
    xids: frozenset[str]
    """A row that one of these transactions has written counts as if it had `text`, because a
    migration may give each row a value of its own."""


class TableReader:
    """Reads the changes in one run's copy. Several threads may use a reader.

    A reader has to be made before anything writes to the copy, because it takes the initial catalog
    and stamps from there. Making it raises Unhealthy for the same reasons as `read`.

    `connect` returns a new autocommit connection to the run's copy, and `initial` lends one to the
    copy that stays unchanged. `prefix` goes before the name of each table."""

    def __init__(
        self,
        *,
        connect: Callable[[], psycopg.Connection[Any]],
        initial: Callable[[], AbstractContextManager[psycopg.Connection[Any]]],
        prefix: str = "",
    ) -> None:
        self.tables: dict[str, Table] = {}
        """The tables that the last `read` has returned, by the name of their output."""
        self._connect = connect
        self._borrow_initial = initial
        self._prefix = prefix
        self._lock = threading.Lock()
        self._connection: psycopg.Connection[Any] | None = None
        self._deadline = 0.0
        self._differences: dict[int, TableDifference] = {}
        """Each table that the run has written has an entry, by its oid."""
        self._fillings: dict[tuple[int, int], _Filling] = {}
        """The key is the oid of a table and the number of a column."""
        self._current_pages: KnownPages = {}
        self._initial_pages: KnownPages = {}
        self._skipped: dict[int, list[range]] = {}
        """`skip_ids` has taken these values from each sequence."""
        try:
            with self._exclusively(SETUP_TIMEOUT_S):
                self._transact(self._read_initial_state)
        except BaseException:
            self.close()
            raise

    def read(self, timeout_s: float) -> Results:
        """Return the difference to the initial copy for each table that the run has written, from
        one snapshot. Raises Unhealthy if that is not possible within `timeout_s`."""
        with self._exclusively(timeout_s):
            return self._transact(self._read)

    def skip_ids(self, count: int) -> None:
        """Take `count` values from each sequence. A sequence is left alone if the role may not use
        it, or if it would have fewer than `count` values left. Raises Unhealthy."""
        with self._exclusively(SETUP_TIMEOUT_S):
            for oid in self._transact(self._refresh_catalog).sequences:
                self._transact(functools.partial(self._skip, oid=oid, count=count), may_write=True)

    def close(self) -> None:
        with self._lock:
            if self._connection:
                self._connection.close()
            self._connection = None

    @contextlib.contextmanager
    def _exclusively(self, timeout_s: float) -> Iterator[None]:
        deadline = time.monotonic() + timeout_s
        if not self._lock.acquire(timeout=min(max(timeout_s, 0), threading.TIMEOUT_MAX)):
            raise _unreadable("another read of them has not ended in time", _TIMEOUT_HINT)
        try:
            self._deadline = deadline
            yield
        finally:
            self._lock.release()

    def _transact[T](self, work: Callable[[Transaction], T], *, may_write: bool = False) -> T:
        """Call `work` in a transaction on the run's copy, and again after each conflict."""
        has_reconnected = False
        was_locked = False
        while True:
            try:
                if self._connection is None or self._connection.closed:
                    self._connection = self._connect()
                    if self._connection.info.server_version >= 140000:
                        self._connection.execute("SET idle_session_timeout TO 0")
                begin = Transaction.begin(self._connection, self._deadline, may_write=may_write)
                with begin as transaction:
                    return work(transaction)
            except _CONFLICTS as error:
                was_locked |= isinstance(error, errors.LockNotAvailable)
                if time.monotonic() + RETRY_PAUSE_S < self._deadline:
                    time.sleep(RETRY_PAUSE_S)
                elif was_locked:
                    why = "the program holds an exclusive lock, as ALTER TABLE and TRUNCATE do"
                    hint = "commit such a statement in a transaction of its own"
                    raise _unreadable(why, hint) from error
                else:
                    why = f"the read has not ended in time: {_first_line(error)}"
                    raise _unreadable(why, _TIMEOUT_HINT) from error
            except psycopg.Error as error:
                if self._connection and self._connection.closed and not has_reconnected:
                    has_reconnected = True
                    continue
                is_denied = isinstance(error, errors.InsufficientPrivilege)
                hint = _ROLE_HINT if is_denied else "read the log of the PostgreSQL server"
                raise _unreadable(_first_line(error), hint) from error

    def _read_initial_state(self, transaction: Transaction) -> None:
        self._catalog = read_catalog(transaction, self._prefix, None)
        self._initial_catalog = self._catalog
        self._initial_scans = _scan(transaction, self._catalog, self._catalog.next_xid, None)
        self._initial_values = read_next_values(transaction, self._catalog.sequences.values())

    def _refresh_catalog(self, transaction: Transaction) -> Catalog:
        catalog = read_catalog(transaction, self._prefix, self._catalog)
        if catalog is not self._catalog:
            self._catalog = catalog
            for relation, origin in self._pairs():
                if origin and relation.columns != origin.columns:
                    for column in relation.columns:
                        self._filling_of(relation, origin, column)
        return catalog

    def _pairs(self) -> Iterator[tuple[Relation, Relation | None]]:
        """Return each table with the one from which it stems in the initial copy. A table keeps its
        oid when it is renamed, and its name when it is made anew."""
        relations = self._catalog.relations
        initial = self._initial_catalog.relations
        dropped = {old.name: old for old in initial.values() if old.oid not in relations}
        for relation in sorted(relations.values(), key=lambda relation: relation.name):
            yield relation, initial.get(relation.oid) or dropped.get(relation.name)

    @contextlib.contextmanager
    def _begin_initial(self) -> Iterator[Transaction]:
        with self._borrow_initial() as connection:  # noqa: SIM117
            with Transaction.begin(connection, self._deadline) as transaction:
                yield transaction

    def _read(self, transaction: Transaction) -> Results:
        catalog = self._refresh_catalog(transaction)
        scans = _scan(transaction, catalog, self._initial_catalog.next_xid, self._initial_scans)
        for oid in self._differences.keys() - catalog.relations.keys():
            del self._differences[oid]
        for file in self._current_pages.keys() - scans.keys():
            del self._current_pages[file]
        written = []
        digest_bytes = 0
        for relation, origin in self._pairs():
            if not self._is_written(relation, origin, scans):
                continue
            current = TableCopy(
                begin=lambda: contextlib.nullcontext(transaction),
                heaps=relation.heaps,
                scans=scans,
                known_pages=self._current_pages,
            )
            initial = TableCopy(
                begin=self._begin_initial,
                heaps=origin.heaps if origin else [],
                scans=self._initial_scans,
                known_pages=self._initial_pages,
            )
            difference = self._difference_of(relation, origin)
            if not difference.compare(current, initial, bytes_max=BYTES_MAX - digest_bytes):
                what = f"the program has written too many rows of {relation.name} to compare them"
                why = f"their digests are larger than {BYTES_MAX >> 20} MiB"
                raise Unhealthy(what, why, _SIZE_HINT)
            digest_bytes += difference.digest_bytes
            written.append((relation, difference, current, initial))
        sizes = {relation.name: difference.row_bytes for relation, difference, *_ in written}
        if sum(sizes.values()) > BYTES_MAX:
            what = f"the rows that the program has changed are larger than {BYTES_MAX >> 20} MiB"
            why = f"the largest part is in {max(sizes, key=sizes.__getitem__)}"
            raise Unhealthy(what, why, _SIZE_HINT)

        oids = {column.sequence_oid for relation, *_ in written for column in relation.columns}
        sequences = [sequence for sequence in catalog.sequences.values() if sequence.oid in oids]
        next_values = read_next_values(transaction, sequences)
        results: Results = {}
        tables: dict[str, Table] = {}
        for relation, difference, current, initial in written:
            records = difference.fetch(relation, current, initial)
            generated = [
                column.name
                for column in relation.columns
                if column.sequence_oid in next_values
                and self._has_given(
                    catalog.sequences[column.sequence_oid],
                    next_value=next_values[column.sequence_oid],
                    values=difference.new_numbers.get(column.name, []),
                )
            ]
            table = Table(
                name=relation.name,
                keys=relation.keys,
                foreign_keys=relation.foreign_keys,
                generated=generated,
                stamp=sum(scans[heap.file].number for heap in relation.heaps) % 2**63,
            )
            tables[table.output] = table
            results[table.output] = list(records)
        self.tables = tables
        return results

    def _is_written(
        self, relation: Relation, origin: Relation | None, scans: dict[HeapFile, HeapScan]
    ) -> bool:
        """A heap that has only shrunk is not written, because a vacuum does that. Only the server's
        statistics, which may be late, show rows that have come and gone in a heap's free space."""
        if relation.oid in self._differences:
            return True
        now = {heap.file: scans[heap.file] for heap in relation.heaps}
        before = {h.file: self._initial_scans[h.file] for h in (origin.heaps if origin else [])}
        empty = HeapScan(0, None)
        return any(
            now.get(file, empty).stamp != before.get(file, empty).stamp
            or now.get(file, empty).has_inserts
            or now.get(file, empty).size_bytes > before.get(file, empty).size_bytes
            for file in now | before
        )

    def _difference_of(self, relation: Relation, origin: Relation | None) -> TableDifference:
        """Return the difference of a table, which begins anew if its columns have changed. Both
        copies give their rows with the columns that the table has now."""
        origin_columns = origin.columns if origin else []
        if origin and origin.oid == relation.oid:
            origin_names = {column.number: column.name for column in origin_columns}
        else:
            names = {column.name for column in origin_columns}
            origin_names = {c.number: c.name for c in relation.columns if c.name in names}
        compared = []
        initial_compared = []
        initial_shown = []
        for column in relation.columns:
            name = quote_name(column.name)
            if origin is None or column.number in origin_names:
                initial_shown.append(quote_name(origin_names.get(column.number, column.name)))
                initial_compared.append(initial_shown[-1])
                compared.append(name)
                continue
            filling = self._filling_of(relation, origin, column)
            initial_shown.append(f"{quote_text(filling.text)}::text")
            if not column.is_computed:
                initial_compared.append(initial_shown[-1])
                compared.append(
                    f"CASE WHEN xmin = ANY ('{{{','.join(sorted(filling.xids))}}}'::xid[])"
                    f" THEN {initial_shown[-1]}"
                    f" WHEN num_nulls({name}) = 0 THEN format('%s', {name}) END"
                )
        shown = tuple(quote_name(column.name) for column in relation.columns)
        current = RowLayout(compared=tuple(compared), shown=shown)
        initial = RowLayout(compared=tuple(initial_compared), shown=tuple(initial_shown))
        types = [(c.number, c.type_oid, c.is_array, c.sequence_oid) for c in relation.columns]
        form = (relation.name, origin and origin.oid, types, current, initial)
        if relation.oid not in self._differences or self._differences[relation.oid].form != form:
            self._differences[relation.oid] = TableDifference(form, current, initial)
        return self._differences[relation.oid]

    def _filling_of(self, relation: Relation, origin: Relation, column: Column) -> _Filling:
        """The first filling is kept, because a rewrite removes the value from the catalog, and
        because a later ALTER TABLE must not hide what the program has written before it."""
        xids = {column.xmin}
        is_rewritten = not {h.file for h in origin.heaps} & {h.file for h in relation.heaps}
        if is_rewritten and column.is_filled and column.missing_text is None:
            xids = {other.xmin for other in relation.columns}
        filling = _Filling(column.missing_text, frozenset(xids))
        return self._fillings.setdefault((relation.oid, column.number), filling)

    def _has_given(self, sequence: Sequence, *, next_value: int, values: list[object]) -> bool:
        """Whether the program has advanced the sequence, and may have got all these values so."""
        first = self._initial_values.get(sequence.oid, sequence.start)
        given = range(first, next_value, sequence.increment)
        skipped = self._skipped.get(sequence.oid, [])
        if not given[sum(map(len, skipped)) :]:
            return False
        return all(
            isinstance(value, int) and value in given and not any(value in s for s in skipped)
            for value in values
        )

    def _skip(self, transaction: Transaction, *, oid: int, count: int) -> None:
        sequence = self._refresh_catalog(transaction).sequences.get(oid)
        if sequence is None or not sequence.may_use:
            return
        step = sequence.increment
        left = (sequence.end - read_next_values(transaction, [sequence])[oid]) // step + 1
        if left < 2 * count + sequence.cache - 1:
            return
        # The program may take values in between, so the server returns each unbroken range.
        rows = transaction.rows(
            "SELECT min(value), max(value) FROM ("
            f"SELECT nextval({oid}), number FROM generate_series(1, {count}) AS number"
            f") AS taken(value, number) GROUP BY value - number::numeric * {step}"
        )
        ranges = [range(low, high + 1, abs(step)) for low, high in rows]
        self._skipped.setdefault(oid, []).extend(ranges)


def _scan(
    transaction: Transaction,
    catalog: Catalog,
    first_xid: int,
    initial: dict[HeapFile, HeapScan] | None,
) -> dict[HeapFile, HeapScan]:
    """Return the size and the stamp of each heap, and lock those that are not empty. The ids of
    the run's transactions begin at `first_xid`.

    After TRUNCATE or a rewrite, a table seems empty in an older snapshot (mvcc-caveats.html). Such
    a table has another file than the snapshot's catalog says, and that is raised as a conflict."""
    if catalog.foreign_tables:
        what = f"{catalog.foreign_tables[0]} is a foreign table"
        why = "its rows lie outside the copy of the database, so all runs would share them"
        raise Unhealthy(what, why, "a database with a plain table in its place")
    heaps = {h.oid: h for relation in catalog.relations.values() for h in relation.heaps}
    sizes = transaction.rows(
        "SELECT oid, pg_relation_size(oid), pg_relation_filenode(oid),"
        " pg_stat_get_tuples_inserted(oid) > 0"
        f" FROM unnest('{{{','.join(map(str, heaps))}}}'::oid[]) AS oid"
    )
    scans: dict[HeapFile, HeapScan] = {}
    queries = []
    for oid, size_bytes, filenode, has_inserts in sizes:
        heap = heaps[oid]
        _check_file(heap, filenode)
        scans[heap.file] = HeapScan(size_bytes, None, has_inserts)
        if size_bytes and heap.is_readable:
            queries.append(
                f"SELECT {oid}, pg_relation_filenode({quote_text(heap.sql_name)}),"
                f" count(*), sum({VERSION_HASH})"
                f" FILTER (WHERE age(xmin) BETWEEN 0 AND (SELECT age('{first_xid}'::xid)))"
                f" FROM ONLY {heap.sql_name}"
            )
        elif size_bytes:
            is_unchanged = initial is None or initial.get(heap.file) == scans[heap.file]
            if not (heap.is_of_extension and is_unchanged):
                what = f"kcluster cannot read all rows of {heap.sql_name}"
                why = "the role lacks SELECT on it, or row-level security applies to the role"
                raise Unhealthy(what, why, _ROLE_HINT)
    for oid, filenode, rows, hashes in read_union(transaction, queries, prepare=True):
        heap = heaps[oid]
        _check_file(heap, filenode)
        if rows:
            scans[heap.file] = scans[heap.file]._replace(stamp=rows + int(hashes or 0))
    return scans


def _check_file(heap: Heap, filenode: int | None) -> None:
    if filenode != heap.filenode:
        raise errors.UndefinedTable(f"{heap.sql_name} was replaced during the read")


def _unreadable(why: str, hint: str) -> Unhealthy:
    return Unhealthy("kcluster cannot read the tables of the database", why, hint)


def _first_line(error: psycopg.Error) -> str:
    return str(error).partition("\n")[0]
