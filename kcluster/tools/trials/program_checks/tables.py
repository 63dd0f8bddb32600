"""The tables of a database as outputs.

A run records the rows that it has added to a table, and the rows that it has removed; an update
does both. Runs remove different rows, so the results of a run are its new rows, and those initial
rows that it has kept although another run has removed them. A row that no run changes is no result.

An id that the database generates is left out of a new row. A foreign key to such an id is replaced
by the values that identify the row to which it points.
"""

from __future__ import annotations

import functools
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence, Set
from typing import Final

import msgspec

from kcluster.tools.trials.program_checks.results import ResultRecord, Results, varying_fields

FOREIGN_KEYS_MAX: Final = 4
"""A row is identified through at most this many foreign keys in a row, which may form a cycle."""
READINGS_KEPT: Final = 32
"""One comparison asks many times for the rows of the same run and the same references."""


def output_of_table(name: str) -> str:
    """Return the name of a table's output. No topic can have it, because it contains a space."""
    return f"table {name}"


class ForeignKey(msgspec.Struct, frozen=True):
    columns: list[str]
    table: str
    """The name of the table to which the key points."""
    target_columns: list[str]


class Table(msgspec.Struct, frozen=True, kw_only=True):
    """What a database says about one of its tables."""

    name: str
    keys: list[list[str]] = []
    """The columns of the primary key, and then those of each other unique key."""
    foreign_keys: list[ForeignKey] = []
    generated: list[str] = []
    """The columns to which the database has given the next number of a sequence in each new row."""
    stamp: int = 0
    """A number that changes with each write to the table, even if its rows stay as they were."""

    @property
    def output(self) -> str:
        return output_of_table(self.name)

    def fields_of(self, columns: Iterable[str]) -> list[str]:
        return [f"{self.name}.{column}" for column in columns]

    @property
    def key_fields(self) -> list[list[str]]:
        return [self.fields_of(key) for key in self.keys]

    @property
    def foreign_key_fields(self) -> set[str]:
        return {field for key in self.foreign_keys for field in self.fields_of(key.columns)}


class _TableRules(msgspec.Struct, frozen=True, kw_only=True):
    table: Table
    ids: frozenset[str]
    """The fields with generated ids: the table's own, and the foreign keys to such ids."""
    identity: list[str]
    """The fields by which a foreign key names a row of this table."""

    @property
    def own_ids(self) -> frozenset[str]:
        return self.ids - self.table.foreign_key_fields


class Database:
    """Turns what a run has recorded of its tables into results that runs can be compared by."""

    def __init__(self, rules: Mapping[str, _TableRules]) -> None:
        self.rules = rules
        """The rules for each table that the references have written to, by its output."""
        self._ids_of = functools.lru_cache(READINGS_KEPT)(lambda reading: _Ids(rules, reading.run))

    def rows_of(
        self, output: str, run: Results, initial_rows: list[ResultRecord]
    ) -> list[ResultRecord]:
        """Return the results of a run in one table. `initial_rows` are from `removed_rows`."""
        removed = Counter(row.value for row in run.get(output, []) if row.is_removed)
        rows = []
        for row in initial_rows:
            removed[row.value] -= 1
            if removed[row.value] < 0:
                rows.append(row)
        return rows + self._ids_of(_Reading(run)).new_rows(output)


class _Reading:
    """Makes the results of a run a key of a cache. It is equal only for the same object."""

    def __init__(self, run: Results) -> None:
        self.run = run

    def __hash__(self) -> int:
        return id(self.run)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Reading) and other.run is self.run


def removed_rows(output: str, runs: Iterable[Results]) -> list[ResultRecord]:
    """Return the initial rows of a table that any of these runs has changed or deleted."""
    rows: dict[tuple[str | None, int], ResultRecord] = {}
    for run in runs:
        counts: Counter[str | None] = Counter()
        for row in run.get(output, ()):
            if row.is_removed:
                counts[row.value] += 1
                rows.setdefault((row.value, counts[row.value]), row)
    return list(rows.values())


def is_key_of(rows: list[ResultRecord], fields: list[str]) -> bool:
    """Whether these fields tell all rows apart. A unique key does not if it may be NULL."""
    return len({tuple(map(row.fields.get, fields)) for row in rows}) == len(rows)


class _Ids:
    """Finds what stands for the generated ids in the rows of one run."""

    def __init__(self, rules: Mapping[str, _TableRules], run: Results) -> None:
        self._rules = rules
        self._run = run
        self._indexes: dict[tuple[str, ...], dict[object, ResultRecord]] = {}
        self._new_rows: dict[str, list[ResultRecord]] = {}

    def new_rows(self, output: str) -> list[ResultRecord]:
        """Return the rows that the run has added to a table, without generated ids."""
        if output not in self._new_rows:
            self._new_rows[output] = [
                row.with_fields(self._replacements(output, row, FOREIGN_KEYS_MAX))
                for row in self._run.get(output, [])
                if not row.is_removed
            ]
        return self._new_rows[output]

    def _replacements(self, output: str, row: ResultRecord, depth: int) -> dict[str, str | None]:
        """Return the fields of a row that have a generated id, each with the text that is compared
        in its place, or with None. The id of an initial row is the same in each run, and stays."""
        rules = self._rules[output]
        texts: dict[str, str | None] = {}
        for field in rules.own_ids:
            if self._find_new_row(output, [field], [row.fields.get(field)]):
                texts[field] = None
        for key in rules.table.foreign_keys:
            fields = rules.table.fields_of(key.columns)
            target_rules = self._rules.get(output_of_table(key.table))
            if target_rules is None or rules.ids.isdisjoint(fields):
                continue
            target = target_rules.table
            target_fields = target.fields_of(key.target_columns)
            values = [row.fields.get(field) for field in fields]
            if target_row := self._find_new_row(target.output, target_fields, values):
                name = self._name_of(target.output, target_row, depth - 1)
                texts |= {field: name for field in fields if field in rules.ids}
        return texts

    def _name_of(self, output: str, row: ResultRecord, depth: int) -> str:
        if not depth:
            return "()"
        fields = row.fields | self._replacements(output, row, depth)
        texts = [fields.get(field) or "None" for field in self._rules[output].identity]
        return f"({', '.join(texts)})"

    def _find_new_row(
        self, output: str, fields: list[str], values: list[str | None]
    ) -> ResultRecord | None:
        """Return the row with these values, unless the table had such a row before the run."""
        index = output, *fields
        if index not in self._indexes:
            rows = self._run.get(output, [])
            old = {tuple(map(row.fields.get, fields)) for row in rows if row.is_removed}
            by_values = {tuple(map(row.fields.get, fields)): row for row in rows}
            self._indexes[index] = {key: row for key, row in by_values.items() if key not in old}
        return None if "None" in values else self._indexes[index].get(tuple(values))


def learn_database(
    tables: Mapping[str, Table], references: Sequence[Results], early: Results, ignored: Set[str]
) -> Database:
    """Learn the rules from the results of the references. `early` has the results of the first one
    after a part of its input.

    The sequences of the second reference are ahead of those of the first. So a key varies if the
    program has taken it from a sequence, as an ORM may, and not if it has taken it from its input.
    """
    varying = {}
    ids = set()
    for output, table in tables.items():
        runs = [[row for row in run.get(output, []) if not row.is_removed] for run in references]
        varying[output] = varying_fields(runs, with_keys=False)
        ids.update(table.fields_of(table.generated))
        ids.update(
            key[0] for key in table.key_fields if len(key) == 1 and key[0] in varying[output]
        )
    _add_foreign_keys(ids, tables)
    rules = {}
    for output, table in tables.items():
        rows = references[0].get(output, [])
        fields = list(dict.fromkeys(field for row in rows for field in row.fields))
        table_ids = ids.intersection(fields)
        linked = table_ids & table.foreign_key_fields
        left_out = ((varying[output] | table_ids) - linked) | ignored
        comparable = [field for field in fields if field not in left_out]
        identity = _identity(table, comparable, rows=rows, early_rows=early.get(output, []))
        rules[output] = _TableRules(table=table, ids=frozenset(table_ids), identity=identity)
    return Database(rules)


def _add_foreign_keys(ids: set[str], tables: Mapping[str, Table]) -> None:
    """Add the fields that point to one of the `ids`, also through other foreign keys."""
    targets = {
        (field, f"{key.table}.{column}")
        for table in tables.values()
        for key in table.foreign_keys
        for field, column in zip(table.fields_of(key.columns), key.target_columns, strict=True)
    }
    while more := {field for field, target in targets if target in ids and field not in ids}:
        ids |= more


def _identity(
    table: Table, comparable: list[str], *, rows: list[ResultRecord], early_rows: list[ResultRecord]
) -> list[str]:
    """Return the first key that can be compared. Without one, return the fields that tell rows
    apart, and that later input does not change."""
    rows = [row for row in rows if not row.is_removed]
    for key in table.key_fields:
        if set(key) <= set(comparable) and is_key_of(rows, key):
            return key
    changing = set()
    for key in table.key_fields[:1]:
        by_key = {tuple(map(row.fields.get, key)): row for row in rows}
        for old in early_rows:
            new = by_key.get(tuple(map(old.fields.get, key)), old)
            changing |= {field for field, _ in old.fields.items() ^ new.fields.items()}
    return [
        field
        for field in comparable
        if field not in changing and len({row.fields.get(field) for row in rows}) > 1
    ]
