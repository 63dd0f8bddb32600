"""What the catalog of a PostgreSQL database says about its tables, values and sequences.

Each query runs in a `Transaction`, whose settings make the text of a value independent of the
settings of the database. Values arrive as the text of their output function, because a cast or
`to_json` may call a function of the user.

The pages that comments name are those of https://www.postgresql.org/docs/current/.
"""

from __future__ import annotations

import contextlib
import json
import math
import re
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from typing import Any, Final

import psycopg

from kcluster.tools.trials.program_checks.results import decode_text
from kcluster.tools.trials.program_checks.tables import ForeignKey

LOCK_TIMEOUT_MS: Final = 10
"""A transaction gives up long before the server looks for a deadlock, which it does after one
second by default (runtime-config-locks.html). So the server does not abort the program's."""
OVERTIME_S: Final = 0.1
"""A statement may run this long past the deadline."""
UNION_QUERIES_MAX: Final = 100
"""The time for planning a UNION grows faster than the number of its queries."""

VERSION_HASH: Final = (
    "hashtidextended(ctid,"
    " coalesce((nullif(age(xmin), 2147483647)::int8 - age('3'::xid)) & 4294967295, 0))"
)
"""This expression has 64 bits that stand for one version of a row in one file. Each write makes a
version with another `xmin` (ddl-system-columns.html), and freezing keeps `xmin`
(routine-vacuuming.html). The difference of two ages is the cheapest way to get `xmin` as a number.
The ids that are older than all others have the largest integer as their age."""

_IDLE: Final = psycopg.pq.TransactionStatus.IDLE
_SETTINGS: Final = {
    "search_path": "pg_catalog, pg_temp",
    "client_encoding": "UTF8",
    "standard_conforming_strings": "on",
    "quote_all_identifiers": "off",
    "DateStyle": "ISO, YMD",
    "IntervalStyle": "postgres",
    "TimeZone": "UTC",
    "bytea_output": "hex",
    "extra_float_digits": "3",
    "lc_monetary": "'C'",
    "row_security": "off",  # A policy then causes an error (ddl-rowsecurity.html).
    "jit": "off",
    "max_parallel_workers_per_gather": "0",
    "enable_tidscan": "on",
    "exit_on_error": "off",
    "idle_in_transaction_session_timeout": "0",
    "lock_timeout": str(LOCK_TIMEOUT_MS),
}

# The objects that initdb makes have an oid below 16384 (system-catalog-initial-data.html).
_CATALOG_STAMP: Final = "SELECT " + ", ".join(
    f"(SELECT sum({VERSION_HASH}) FROM {rows})"
    for rows in (
        "pg_namespace",
        "pg_inherits",
        "pg_attrdef",
        "pg_class WHERE oid >= 16384",
        "pg_attribute WHERE attrelid >= 16384",
        "pg_index WHERE indrelid >= 16384",
        "pg_constraint WHERE conrelid >= 16384",
    )
)

# A partition's parent comes from pg_inherits, because pg_partition_root() ignores the snapshot.
_RELATIONS: Final = """
SELECT c.oid, c.relkind, c.relfilenode, n.nspname, c.relname,
    format('%I.%I', n.nspname, c.relname),
    (SELECT inhparent FROM pg_inherits WHERE inhrelid = c.oid AND c.relispartition),
    has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')
        AND NOT row_security_active(c.oid),
    EXISTS (SELECT FROM pg_depend
        WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p', 'm', 'f') AND c.relpersistence <> 't'
    AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
ORDER BY c.oid
"""

# A default depends on its sequence, and a sequence on its identity column (catalog-pg-depend.html).
_COLUMNS: Final = """
SELECT a.attrelid, a.attnum, a.attname, a.atttypid, a.attgenerated <> '',
    a.attnotnull OR a.atthasdef, a.xmin::text,
    CASE WHEN a.atthasmissing THEN array_to_string(a.attmissingval, '') END,
    CASE WHEN a.attidentity <> '' THEN (
        SELECT min(objid) FROM pg_depend JOIN pg_sequence ON seqrelid = objid
        WHERE classid = 'pg_class'::regclass AND refclassid = classid AND deptype = 'i'
            AND refobjid = a.attrelid AND refobjsubid = a.attnum
    ) WHEN a.atthasdef THEN (
        SELECT min(refobjid) FROM pg_attrdef d
        JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid
        JOIN pg_sequence ON refclassid = 'pg_class'::regclass AND seqrelid = refobjid
        WHERE d.adrelid = a.attrelid AND d.adnum = a.attnum
    ) END
FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid
WHERE a.attrelid >= 16384 AND a.attnum > 0 AND NOT a.attisdropped AND c.relkind IN ('r', 'p', 'm')
ORDER BY a.attrelid, a.attnum
"""

_INNER_TYPES: Final = """
SELECT oid, typbasetype, false FROM pg_type WHERE typtype = 'd'
UNION ALL SELECT typarray, oid, true FROM pg_type WHERE typarray <> 0 AND typdelim = ','
"""

# The columns of INCLUDE follow the first `indnkeyatts` ones (catalog-pg-index.html).
_KEYS: Final = """
SELECT indrelid, (indkey::int2[])[0:indnkeyatts - 1] FROM pg_index
WHERE indrelid >= 16384 AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL
ORDER BY indisprimary DESC, NOT EXISTS (
    SELECT FROM pg_constraint WHERE conrelid = indrelid AND conindid = indexrelid AND contype = 'u'
), 2
"""

_FOREIGN_KEYS: Final = """
SELECT conrelid, conkey, confrelid, confkey FROM pg_constraint
WHERE contype = 'f' AND conparentid = 0 ORDER BY conkey, conname
"""

_SEQUENCES: Final = """
SELECT c.oid, format('%I.%I', n.nspname, c.relname), s.seqstart, s.seqincrement,
    CASE WHEN s.seqincrement > 0 THEN s.seqmax ELSE s.seqmin END, s.seqcache,
    has_schema_privilege(n.oid, 'USAGE') AND has_sequence_privilege(s.seqrelid, 'SELECT'),
    has_sequence_privilege(s.seqrelid, 'USAGE')
FROM pg_sequence s JOIN pg_class c ON c.oid = s.seqrelid
JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relpersistence <> 't'
"""

_INTEGER: Final = re.compile(r"(-?\d{1,4000})(?:\.0+)?")
"""Python refuses to convert a number of more than 4300 digits."""
_ARRAY_TOKEN: Final = re.compile(r'[{}]|"(?:[^"\\]|\\.)*"|[^{},]+', re.DOTALL)


class Transaction:
    """A transaction that ends at a deadline, which is a time of `time.monotonic`."""

    def __init__(self, connection: psycopg.Connection[Any], deadline: float) -> None:
        self._connection = connection
        self._deadline = deadline
        self._timeout_set_at = -math.inf

    @classmethod
    @contextlib.contextmanager
    def begin(
        cls, connection: psycopg.Connection[Any], deadline: float, *, may_write: bool = False
    ) -> Iterator[Transaction]:
        """The connection has its own settings again afterwards, and holds no lock."""
        transaction = cls(connection, deadline)
        access = "READ WRITE" if may_write else "READ ONLY"
        statements = [f"BEGIN ISOLATION LEVEL REPEATABLE READ {access}"]
        statements.append(transaction._timeout_statement())
        statements += [f"SET LOCAL {name} TO {value}" for name, value in _SETTINGS.items()]
        if connection.info.server_version >= 170000:
            statements.append("SET LOCAL transaction_timeout TO 0")
        try:
            connection.execute(";".join(statements).encode(), prepare=False)
            yield transaction
        finally:
            # COMMIT also ends a failed transaction. At ROLLBACK, psycopg forgets what is prepared.
            # The time limit may cancel the first COMMIT, and ends with the failed transaction.
            for _ in range(2):
                if not connection.closed and connection.info.transaction_status != _IDLE:
                    with contextlib.suppress(psycopg.errors.QueryCanceled):
                        connection.execute("COMMIT", prepare=False)

    def rows(self, query: str, *, prepare: bool = False) -> list[tuple[Any, ...]]:
        return self._execute(query, prepare=prepare).fetchall()

    def texts(self, query: str) -> list[list[str | None]]:
        """Return each value as the server has printed it."""
        result = self._execute(query, prepare=False).pgresult
        assert result is not None
        rows = (
            [result.get_value(row, column) for column in range(result.nfields)]
            for row in range(result.ntuples)
        )
        return [[None if text is None else str(text, "utf-8") for text in row] for row in rows]

    def _execute(self, query: str, *, prepare: bool) -> psycopg.Cursor[Any]:
        if time.monotonic() > self._deadline:
            raise psycopg.errors.QueryCanceled("the time is over")
        if time.monotonic() > self._timeout_set_at + OVERTIME_S:
            self._connection.execute(self._timeout_statement().encode(), prepare=False)
        return self._connection.execute(query.encode(), prepare=prepare)

    def _timeout_statement(self) -> str:
        self._timeout_set_at = time.monotonic()
        left_ms = (self._deadline - self._timeout_set_at) * 1000
        return f"SET LOCAL statement_timeout TO {math.ceil(min(max(left_ms, 1), 2**31 - 1))}"


@dataclass(frozen=True, slots=True)
class Heap:
    """A file with rows: that of a plain table, a partition or a materialized view."""

    oid: int
    filenode: int
    """TRUNCATE and each rewrite give a table another file (storage-file-layout.html)."""
    sql_name: str
    is_readable: bool
    is_of_extension: bool

    @property
    def file(self) -> tuple[int, int]:
        return self.oid, self.filenode


@dataclass(frozen=True, slots=True)
class Column:
    number: int
    name: str
    type_oid: int
    """The type of the value or of the elements of the array, and for a domain its base type."""
    is_array: bool
    is_computed: bool
    """Whether the value is computed from the other columns."""
    is_filled: bool
    """Whether the column has a default or NOT NULL."""
    xmin: str
    """The id of the transaction that has added the column, or has altered it last."""
    missing_text: str | None
    """The value in the rows that are older than the column (catalog-pg-attribute.html)."""
    sequence_oid: int | None

    def parse(self, text: str | None) -> object:
        """Return the JSON value for the text of a value of this column."""
        if text is None:
            return None
        parse = _PARSERS.get(self.type_oid, str)
        try:
            return _parse_array(text, parse) if self.is_array else parse(text)
        except ValueError, LookupError, RecursionError:
            return text  # The text is nested too deeply, or the column had another type then.


@dataclass(slots=True)
class Relation:
    """A table. A partitioned one has the heaps of all its partitions."""

    oid: int
    name: str
    heaps: list[Heap]
    columns: list[Column]
    keys: list[list[str]]
    foreign_keys: list[ForeignKey]


@dataclass(frozen=True, slots=True)
class Sequence:
    oid: int
    sql_name: str
    start: int
    increment: int
    end: int
    """The last value that the sequence can give, inclusive."""
    cache: int
    may_select: bool
    may_use: bool


@dataclass(frozen=True, slots=True)
class Catalog:
    stamp: object
    """Another catalog has another stamp."""
    relations: dict[int, Relation]
    sequences: dict[int, Sequence]
    foreign_tables: list[str]
    next_xid: int
    """Each transaction that begins later has at least this id (functions-info.html)."""


def read_catalog(transaction: Transaction, prefix: str, last: Catalog | None) -> Catalog:
    """Return `last` if it is still right. `prefix` goes before the name of each table."""
    stamp = transaction.rows(_CATALOG_STAMP, prepare=True)
    if last and last.stamp == stamp:
        return last
    relations: dict[int, Relation] = {}
    names: set[str] = set()
    parents: dict[int, int] = {}
    heaps: list[Heap] = []
    foreign_tables: list[str] = []
    for row in transaction.rows(_RELATIONS):
        oid, kind, filenode, schema, name, sql_name, parent, is_readable, is_of_extension = row
        name = name if schema == "public" else f"{schema}.{name}"
        name = prefix + (sql_name if prefix + name in names else name)  # A name may have a dot.
        names.add(name)
        if kind == "f":
            foreign_tables.append(name)
        elif parent:
            parents[oid] = parent
        else:
            relations[oid] = Relation(oid, name, heaps=[], columns=[], keys=[], foreign_keys=[])
        if kind in ("r", "m"):
            heap = Heap(
                oid=oid,
                filenode=filenode,
                sql_name=sql_name,
                is_readable=bool(is_readable),
                is_of_extension=is_of_extension,
            )
            heaps.append(heap)

    def root_of(oid: int) -> Relation:
        return root_of(parents[oid]) if oid in parents else relations[oid]

    for heap in heaps:
        root_of(heap.oid).heaps.append(heap)
    columns = _read_columns(transaction)

    def names_of(oid: int, numbers: list[int]) -> list[str]:
        by_number = {column.number: column.name for column in columns[oid]}
        return [by_number[number] for number in numbers]

    for relation in relations.values():
        relation.columns = columns.get(relation.oid, [])
        if relation.heaps and relation.heaps[0].oid != relation.oid:
            _take_missing_texts(relation, columns)
    for oid, numbers in transaction.rows(_KEYS):
        if oid in relations and names_of(oid, numbers) not in relations[oid].keys:
            relations[oid].keys.append(names_of(oid, numbers))
    for oid, numbers, target, target_numbers in transaction.rows(_FOREIGN_KEYS):
        if oid in relations:
            foreign_key = ForeignKey(
                columns=names_of(oid, numbers),
                table=root_of(target).name,
                target_columns=names_of(target, target_numbers),
            )
            relations[oid].foreign_keys.append(foreign_key)
    sequences = [Sequence(*row) for row in transaction.rows(_SEQUENCES)]
    [(next_xid,)] = transaction.rows("SELECT pg_snapshot_xmax(pg_current_snapshot())::text")
    return Catalog(
        stamp=stamp,
        next_xid=int(next_xid) % 2**32,
        relations=relations,
        sequences={s.oid: s for s in sequences if s.may_select or s.may_use},
        foreign_tables=foreign_tables,
    )


def _read_columns(transaction: Transaction) -> dict[int, list[Column]]:
    """Return the columns of each table and of each partition, by its oid."""
    inner_types = {oid: rest for oid, *rest in transaction.rows(_INNER_TYPES)}
    columns: dict[int, list[Column]] = {}
    for row in transaction.rows(_COLUMNS):
        oid, number, name, type_oid, is_computed, is_filled, xmin, missing_text, sequence_oid = row
        is_array = False
        while type_oid in inner_types and not (is_array and inner_types[type_oid][1]):
            type_oid, has_elements = inner_types[type_oid]
            is_array |= has_elements
        column = Column(
            number=number,
            name=name,
            type_oid=type_oid,
            is_array=is_array,
            is_computed=is_computed,
            is_filled=is_filled,
            xmin=xmin,
            missing_text=missing_text,
            sequence_oid=sequence_oid,
        )
        columns.setdefault(oid, []).append(column)
    return columns


def _take_missing_texts(relation: Relation, columns: dict[int, list[Column]]) -> None:
    """Only the partitions of a table know the value that an added column has in older rows."""
    texts = {
        column.name: column.missing_text
        for heap in relation.heaps
        for column in columns[heap.oid]
        if column.missing_text is not None
    }
    relation.columns = [
        replace(column, missing_text=texts.get(column.name)) for column in relation.columns
    ]


def read_next_values(transaction: Transaction, sequences: Iterable[Sequence]) -> dict[int, int]:
    """Return the value that each sequence gives next, by its oid. A sequence is not part of a
    snapshot (functions-sequence.html), so each id in the snapshot lies before that value."""
    queries = [
        f"SELECT {s.oid}, last_value::numeric + is_called::int * {s.increment} FROM {s.sql_name}"
        if s.may_select
        else f"SELECT {s.oid}, coalesce("
        f"pg_sequence_last_value({s.oid})::numeric + {s.increment}, {s.start})"
        for s in sequences
    ]
    return {oid: int(value) for oid, value in read_union(transaction, queries)}


def read_union(
    transaction: Transaction, queries: list[str], *, prepare: bool = False
) -> Iterator[tuple[Any, ...]]:
    """Return the rows of many queries in few round trips."""
    for start in range(0, len(queries), UNION_QUERIES_MAX):
        union = " UNION ALL ".join(queries[start : start + UNION_QUERIES_MAX])
        yield from transaction.rows(union, prepare=prepare)


def quote_name(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def quote_text(text: str | None) -> str:
    return "NULL" if text is None else "'" + text.replace("'", "''") + "'"


def _parse_number(text: str) -> int | str:
    match = _INTEGER.fullmatch(text)
    return int(match[1]) if match else text


def _parse_float(text: str) -> float | str:
    return float(text) if math.isfinite(float(text)) else text


def _parse_json(text: str) -> object:
    return json.loads(text, parse_int=_parse_number, parse_float=_parse_number)


def _parse_array(text: str, parse: Callable[[str], object]) -> object:
    """Parse the syntax of arrays.html#ARRAYS-IO. Bounds before the first brace are left out."""
    stack: list[list[object]] = [[]]
    for token in _ARRAY_TOKEN.findall(text, text.index("{")):
        if token == "{":
            stack.append([])
        elif token == "}":
            inner = stack.pop()
            stack[-1].append(inner)
        elif token.startswith('"'):
            stack[-1].append(parse(re.sub(r"(?s)\\(.)", r"\1", token[1:-1])))
        else:
            stack[-1].append(None if token == "NULL" else parse(token))
    return stack[0][0]


_PARSERS: Final[dict[int, Callable[[str], object]]] = {
    psycopg.postgres.types[name].oid: parse
    for names, parse in (
        ("bool", {"t": True, "f": False}.__getitem__),
        ("int2 int4 int8 oid numeric", _parse_number),
        ("float4 float8", _parse_float),
        ("json jsonb", _parse_json),
        ("bytea", lambda text: decode_text(bytes.fromhex(text.removeprefix("\\x")))),
    )
    for name in names.split()
}
