"""The table reader says what a run has changed in its copy of a PostgreSQL database."""

from __future__ import annotations

import contextlib
import functools
import json
import random
import threading
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import msgspec
import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.tables import ForeignKey, Table
from tests.support.waiting import wait_until

psycopg = pytest.importorskip("psycopg")

from kcluster.tools.trials.postgres import catalog, difference, table_reader  # noqa: E402

pytestmark = [pytest.mark.live, pytest.mark.extended]

ACCOUNTS = """
CREATE TABLE accounts (id serial PRIMARY KEY, total int);
INSERT INTO accounts (total) SELECT 0 FROM generate_series(1, 3);
"""


class Run:
    """A run has the two copies, a reader, and the connection of a program."""

    def __init__(self, stack, server, schema, *, options="", prefix=""):
        def connect(name, **more):
            return psycopg.connect(f"{server}/{name}", autocommit=True, **more)

        name = f"reader_{uuid.uuid4().hex}"
        admin = stack.enter_context(connect("postgres"))
        admin.execute(f"CREATE DATABASE {name}_initial ENCODING UTF8 TEMPLATE template0")
        stack.callback(admin.execute, f"DROP DATABASE {name}_initial WITH (FORCE)")
        with connect(f"{name}_initial") as connection:
            connection.execute(schema)
        admin.execute(f"CREATE DATABASE {name} TEMPLATE {name}_initial")
        stack.callback(admin.execute, f"DROP DATABASE {name} WITH (FORCE)")
        self.connect = lambda: stack.enter_context(contextlib.closing(connect(name)))
        self.program = self.connect()
        self.execute = self.program.execute
        self.initial = stack.enter_context(connect(f"{name}_initial", options=options))
        self.reader = table_reader.TableReader(
            connect=functools.partial(connect, name, options=options, application_name="reader"),
            initial=lambda: contextlib.nullcontext(self.initial),
            prefix=prefix,
        )
        stack.callback(self.reader.close)

    def read(self):
        """Return the new rows and the removed rows of each table."""
        return {
            output.removeprefix("table "): tuple(
                [json.loads(record.value) for record in records if record.is_removed == is_removed]
                for is_removed in (False, True)
            )
            for output, records in self.reader.read(30).items()
        }

    def generated(self):
        self.read()
        return {table.name: table.generated for table in self.reader.tables.values()}


@pytest.fixture
def start(postgres):
    with contextlib.ExitStack() as stack:
        yield functools.partial(Run, stack, postgres)


@pytest.fixture
def role(postgres):
    name = f"role_{uuid.uuid4().hex}"
    with psycopg.connect(f"{postgres}/postgres", autocommit=True) as admin:
        admin.execute(f"CREATE ROLE {name}")
    return name


RANDOM_SCHEMA = """
CREATE TABLE plain (k int, v int, pad text) WITH (fillfactor = 70);
CREATE UNLOGGED TABLE twins (LIKE plain);
CREATE TABLE heir () INHERITS (twins);
CREATE TABLE parts (LIKE plain) PARTITION BY RANGE (k);
CREATE TABLE low PARTITION OF parts FOR VALUES FROM (MINVALUE) TO (20);
CREATE TABLE high PARTITION OF parts DEFAULT;
INSERT INTO plain SELECT n % 40, n, repeat('x', 200) FROM generate_series(1, 200) n;
INSERT INTO twins SELECT n % 3, 0 FROM generate_series(1, 30) n;
INSERT INTO heir SELECT * FROM twins;
INSERT INTO parts SELECT * FROM plain;
DELETE FROM plain WHERE v % 7 = 0;
CREATE MATERIALIZED VIEW sums AS SELECT k, count(*) FROM heir GROUP BY k;
"""


def dump(connection, table):
    only = "" if table == "parts" else "ONLY"
    return [row for (row,) in connection.execute(f"SELECT to_json(t) FROM {only} {table} t")]


def multiset(rows):
    return Counter(json.dumps(row, sort_keys=True) for row in rows)


@pytest.mark.parametrize("seed", range(5))
def test_a_read_equals_the_difference_of_two_dumps(start, seed, monkeypatch):
    monkeypatch.setattr(difference, "CHUNK_PAGES", 2)
    chance = random.Random(seed)
    run = start(RANDOM_SCHEMA + "CREATE TABLE slow AS TABLE plain")
    tables = ["plain", "twins", "heir", "parts"]
    before = {table: dump(run.initial, table) for table in [*tables, "sums", "slow"]}
    added = {"plain": [], "parts": []}
    slow = run.connect()

    def write(table):
        where = f"WHERE k = {chance.randrange(chance.choice([3, 40]))}"
        column = chance.choice(["v", *added.get(table, [])])
        insert = f"INSERT INTO {table} (k, v) VALUES ({chance.randrange(40)}, 0)"
        return chance.choice(
            [
                insert,
                f"UPDATE {table} SET {column} = {column} + {chance.choice([-1, 0, 1])} {where}",
                f"UPDATE {table} SET {column} = {chance.choice([0, 7, 'NULL'])} {where}",
                f"UPDATE {table} SET k = 39 - k {where}",
                f"DELETE FROM {table} {where}",
                f"WITH gone AS (DELETE FROM {table} {where} RETURNING *)"
                f" INSERT INTO {table} TABLE gone",
            ]
        )

    def check():
        found = run.read()
        for table, rows in before.items():
            now = multiset(dump(run.program, table))
            new, removed = found.get(table, ([], []))
            assert multiset(new) == now - multiset(rows), table
            assert multiset(removed) == multiset(rows) - now, table
        assert found.keys() <= before.keys()
        again = run.read()
        # The server's statistics may show only now that a table without a difference was written.
        assert dict.fromkeys(again, ([], [])) | found == again

    for step in range(120):
        table = chance.choice(tables)
        match chance.randrange(20):
            case 0 | 1:
                run.execute(f"VACUUM {chance.choice(['', 'FREEZE', 'FREEZE', 'FULL'])} {table}")
            case 2:
                first = write(table)
                run.execute(f"BEGIN; SAVEPOINT a; {first}; SAVEPOINT b; {write(table)}")
                run.execute(chance.choice(["ROLLBACK TO b; COMMIT", "COMMIT", "ROLLBACK"]))
            case 3 | 4:
                slow.execute(f"{chance.choice(['COMMIT', 'ROLLBACK'])}; BEGIN; {write('slow')}")
            case 5 if step > 60:
                run.execute(f"CREATE TEMP TABLE kept AS SELECT * FROM {table} WHERE k <> 1")
                run.execute(f"TRUNCATE {table}; INSERT INTO {table} TABLE kept; DROP TABLE kept")
            case 6 if table in added:
                default = chance.choice([None, 7])
                run.execute(f"ALTER TABLE {table} ADD c{step} int DEFAULT {default or 'NULL'}")
                added[table].append(f"c{step}")
                before[table] = [row | {f"c{step}": default} for row in before[table]]
                run.execute(chance.choice([write(table), "SELECT"]))
                check()
            case 7 if added.get(table):
                column = added[table].pop()
                run.execute(f"ALTER TABLE {table} DROP {column}")
                for row in before[table]:
                    del row[column]
            case 8 if table in added and step > 40:
                run.execute(f"ALTER TABLE {table} ALTER v TYPE {chance.choice(['int', 'int8'])}")
            case 9:
                run.execute("REFRESH MATERIALIZED VIEW sums")
            case _:
                run.execute(write(table))
        if chance.random() < 0.4:
            check()
    slow.execute("COMMIT")
    check()


def test_a_row_in_the_place_of_a_vacuumed_one_is_seen(start):
    run = start("CREATE TABLE one AS SELECT 1 AS n")
    for number in (2, 3):
        run.execute("DELETE FROM one")
        run.execute("VACUUM FREEZE one")
        assert run.execute(f"INSERT INTO one VALUES ({number}) RETURNING ctid").fetchone() == (
            "(0,1)",
        )
        assert run.read() == {"one": ([{"n": number}], [{"n": 1}])}


def test_only_written_tables_have_a_key(start):
    run = start(ACCOUNTS + "CREATE TABLE outbox (n int); CREATE VIEW seen AS TABLE outbox")
    run.execute("CREATE TABLE created (n int); CREATE TEMP TABLE mine AS SELECT 1")
    assert run.read() == {}
    run.execute("INSERT INTO outbox VALUES (1); DELETE FROM outbox")
    assert run.read() == {"outbox": ([], [])}
    run.execute("VACUUM outbox")
    assert run.read() == {"outbox": ([], [])}
    run.execute("DROP TABLE outbox, accounts CASCADE")
    assert run.read() == {}


@pytest.mark.parametrize(
    "migration",
    [
        "ALTER TABLE accounts ADD c int",
        "ALTER TABLE accounts ADD c int NOT NULL DEFAULT 5;"
        "ALTER TABLE accounts ALTER c DROP DEFAULT",
        "ALTER TABLE accounts ADD c serial",
        "ALTER TABLE accounts ADD c int DEFAULT 5 | ALTER TABLE accounts ALTER total TYPE text",
        "ALTER TABLE accounts ADD c int; UPDATE accounts SET c = id",
        "ALTER TABLE accounts ADD c int, ADD d int GENERATED ALWAYS AS (id * 2) STORED",
        "ALTER TABLE accounts ADD c int, ADD d text[] DEFAULT '{a,b c}', ADD e bool DEFAULT 't'",
        "ALTER TABLE accounts RENAME total TO c",
        "CREATE TABLE b AS SELECT *, id AS c FROM accounts; DROP TABLE accounts;"
        " ALTER TABLE b RENAME TO accounts",
    ],
)
def test_a_migration_changes_no_row_and_hides_no_change(start, migration):
    run = start(ACCOUNTS)
    for transaction in migration.split("|"):
        run.execute(transaction)
    assert run.read() in ({}, {"accounts": ([], [])})
    run.execute("UPDATE accounts SET c = 99 WHERE id = 2")
    new, removed = run.read()["accounts"]
    assert [(row["id"], row["c"]) for row in new] == [(2, 99)]
    assert [row["id"] for row in removed] == [2]


def test_the_default_of_an_added_column_is_known_after_a_rewrite(start):
    run = start(ACCOUNTS)
    run.execute("ALTER TABLE accounts ADD c int DEFAULT 5")
    assert run.read() == {}
    run.execute("VACUUM FULL accounts")
    assert run.read() == {"accounts": ([], [])}


def test_a_write_counts_when_it_commits_after_a_later_one(start):
    run = start(ACCOUNTS)
    slow = run.connect()
    slow.execute("BEGIN; UPDATE accounts SET total = 1 WHERE id = 1")
    run.execute("UPDATE accounts SET total = 2 WHERE id = 2")
    assert run.read()["accounts"][0] == [{"id": 2, "total": 2}]
    slow.execute("COMMIT")
    assert run.read()["accounts"][0] == [{"id": 1, "total": 1}, {"id": 2, "total": 2}]


def test_rows_that_the_run_leaves_alone_stay_on_the_server(start, monkeypatch):
    run = start("CREATE TABLE big AS SELECT generate_series(1, 20000) AS n")
    pages = []
    entries = difference.TableCopy.entries

    def counted_entries(copy, file, chunk, layout):
        pages.extend(chunk)
        return entries(copy, file, chunk, layout)

    monkeypatch.setattr(difference.TableCopy, "entries", counted_entries)
    for number in (1, 10000):
        run.execute(f"DELETE FROM big WHERE n = {number}")
        run.read()
    assert run.read() == {"big": ([], [{"n": 10000}, {"n": 1}])}
    assert len(pages) == 4


def test_a_renamed_table_keeps_its_initial_rows(start):
    run = start(ACCOUNTS)
    run.execute("ALTER TABLE accounts RENAME TO old; DELETE FROM old WHERE id = 1")
    run.execute("CREATE TABLE accounts AS SELECT 1 AS n")
    assert run.read() == {"accounts": ([{"n": 1}], []), "old": ([], [{"id": 1, "total": 0}])}


def test_values_do_not_depend_on_the_settings(start):
    values = {
        "12345678901234567890.00::numeric": 12345678901234567890,
        "0.10000000000000000001::numeric": "0.10000000000000000001",
        "0.1::float8 + 0.2": 0.30000000000000004,
        "'NaN'::float8": "NaN",
        "true": True,
        "NULL::int": None,
        "''::text": "",
        "'€ %s'::text": "€ %s",
        """'{"a": [1, 0.10000000000000000001]}'::jsonb""": {"a": [1, "0.10000000000000000001"]},
        r"'\x61ff'::bytea": r"a\xff",
        "'2020-01-02 03:04+01'::timestamptz": "2020-01-02 02:04:00+00",
        "'1 day 2 hours'::interval": "1 day 02:00:00",
        "'{{1,NULL},{3,4}}'::amount[]": [[1, None], [3, 4]],
        r"""ARRAY['NULL', 'a"\,{', '']""": ["NULL", 'a"\\,{', ""],
        "'[0:0]={sad}'::mood[]": ["sad"],
        "'sad'::mood": "sad",
    }
    settings = (
        "DateStyle=German TimeZone=Asia/Tokyo bytea_output=escape client_encoding=LATIN1"
        " IntervalStyle=iso_8601 extra_float_digits=-3 search_path=public,pg_catalog"
        " default_transaction_isolation=serializable default_transaction_read_only=on"
    )
    run = start(
        "CREATE TYPE mood AS ENUM ('sad'); CREATE DOMAIN amount AS int;"
        "CREATE FUNCTION trap(mood) RETURNS text LANGUAGE sql AS 'SELECT (1 / 0)::text';"
        "CREATE CAST (mood AS text) WITH FUNCTION trap;"
        "CREATE FUNCTION age(xid) RETURNS int LANGUAGE sql AS 'SELECT 1 / 0'; CREATE SEQUENCE s",
        options=" ".join(f"-c {setting}" for setting in settings.split()),
    )
    columns = ", ".join(f"{value} AS c{number}" for number, value in enumerate(values))
    run.execute(f"CREATE TABLE kinds AS SELECT {columns}")
    [row], _ = run.read()["kinds"]
    assert list(row.values()) == list(values.values())
    run.reader.skip_ids(1)


def test_odd_names_and_odd_json_are_read(start):
    run = start('CREATE SCHEMA "Ö\'%"; CREATE TABLE "Ö\'%"."A ""b" ("%s""" json)')
    for text in ('{"a": "\\ud800"}', '{"a":' * 2000 + "1" + "}" * 2000, "[" * 900 + "]" * 900):
        run.execute(f'INSERT INTO "Ö\'%"."A ""b" VALUES (\'{text}\')')
    run.execute("CREATE TABLE bare (); INSERT INTO bare DEFAULT VALUES")
    results = run.reader.read(30)
    assert {name: len(rows) for name, rows in results.items()} == {
        "table bare": 1,
        "table Ö'%.A \"b": 3,
    }


def test_keys_are_described(start):
    run = start(
        ACCOUNTS + "CREATE SCHEMA billing; CREATE TABLE billing.bills"
        " (a int REFERENCES accounts, b int, c int, UNIQUE (c) INCLUDE (a), PRIMARY KEY (c, b));"
        "CREATE UNIQUE INDEX ON billing.bills (b); CREATE UNIQUE INDEX ON billing.bills (abs(a));"
        "CREATE UNIQUE INDEX ON billing.bills (a) WHERE b > 0",
        prefix="shop.",
    )
    run.execute("INSERT INTO billing.bills VALUES (1, 2, 3)")
    run.read()
    table = Table(
        name="shop.billing.bills",
        keys=[["c", "b"], ["c"], ["b"]],
        foreign_keys=[ForeignKey(["a"], "shop.accounts", ["id"])],
    )
    assert msgspec.structs.replace(run.reader.tables[table.output], stamp=0) == table


def test_the_stamp_shows_a_write_that_leaves_the_rows_as_they_were(start):
    run = start("CREATE TABLE locks (id int, is_held bool); INSERT INTO locks VALUES (1, false)")
    stamps = []
    for statement in ("UPDATE locks SET id = 1", "SELECT 1", "UPDATE locks SET id = 1"):
        run.execute(statement)
        assert run.read() == {"locks": ([], [])}
        stamps.append(run.reader.tables["table locks"].stamp)
    assert stamps[0] == stamps[1] != stamps[2]


def test_rows_that_come_and_go_in_free_space_count_as_a_write(start):
    run = start("CREATE TABLE outbox (id int); INSERT INTO outbox VALUES (1); DELETE FROM outbox")
    assert run.read() == {}
    run.execute("INSERT INTO outbox VALUES (2); DELETE FROM outbox")
    run.program.close()  # A session reports its statistics at its end, at the latest.
    wait_until(lambda: run.read() == {"outbox": ([], [])})


def test_a_column_is_generated_only_if_its_sequence_has_given_the_values(start):
    run = start(
        ACCOUNTS + "CREATE TABLE given (id serial);"
        "CREATE TABLE down (id int GENERATED ALWAYS AS IDENTITY (INCREMENT -2))"
    )
    run.reader.skip_ids(100)
    run.execute("INSERT INTO given VALUES (5); INSERT INTO down DEFAULT VALUES")
    run.execute("UPDATE accounts SET total = 1; INSERT INTO accounts DEFAULT VALUES")
    assert run.generated() == {"accounts": ["id"], "down": ["id"], "given": []}
    assert run.read()["down"] == ([{"id": -201}], [])
    run.execute("INSERT INTO given DEFAULT VALUES; INSERT INTO accounts VALUES (500)")
    assert run.generated() == {"accounts": [], "down": ["id"], "given": []}


def test_sequences_without_room_or_privilege_are_not_advanced(role, start):
    run = start(
        "CREATE SEQUENCE free; CREATE SEQUENCE short MAXVALUE 15; CREATE SEQUENCE denied;"
        f"CREATE SEQUENCE ring MAXVALUE 5 CYCLE; GRANT USAGE ON free, short, ring TO {role}",
        options=f"-c role={role}",
    )
    run.reader.skip_ids(10)
    query = "SELECT nextval('free'), nextval('short'), nextval('ring'), nextval('denied')"
    assert run.execute(query).fetchone() == (11, 1, 1, 1)


@pytest.mark.parametrize(
    ("statement", "what"),
    [
        ("REVOKE SELECT ON accounts FROM PUBLIC", "all rows of public.accounts"),
        ("ALTER TABLE accounts ENABLE ROW LEVEL SECURITY", "all rows of public.accounts"),
        (
            "CREATE FOREIGN DATA WRAPPER w; CREATE SERVER s FOREIGN DATA WRAPPER w;"
            "CREATE FOREIGN TABLE far () SERVER s",
            "far is a foreign table",
        ),
    ],
)
def test_rows_that_cannot_be_seen_are_an_error(role, start, statement, what):
    run = start(ACCOUNTS + "GRANT SELECT ON accounts TO PUBLIC", options=f"-c role={role}")
    run.execute(statement)
    with pytest.raises(Unhealthy, match=what):
        run.read()


def test_an_unreadable_table_of_an_extension_matters_only_if_it_grows(role, start):
    schema = ACCOUNTS + "ALTER EXTENSION plpgsql ADD TABLE accounts"
    run = start(schema, options=f"-c role={role}")
    assert run.read() == {}
    run.execute("INSERT INTO accounts (total) SELECT generate_series(1, 500)")
    with pytest.raises(Unhealthy, match="all rows of"):
        run.read()


def test_a_lock_stops_a_read_which_leaves_nothing_behind(start):
    run = start(ACCOUNTS)
    run.execute("BEGIN; DELETE FROM accounts WHERE id = 1; LOCK accounts")
    with pytest.raises(Unhealthy, match="exclusive lock"):
        run.reader.read(0.3)
    run.execute("COMMIT")
    assert run.read() == {"accounts": ([], [{"id": 1, "total": 0}])}
    activity = (
        "FROM pg_stat_activity WHERE application_name = 'reader' AND datname = current_catalog"
    )
    assert run.execute(f"SELECT state, backend_xmin {activity}").fetchall() == [("idle", None)]
    run.execute(f"SELECT pg_terminate_backend(pid) {activity}")
    assert len(run.read()) == 1


@pytest.mark.parametrize("next_query", ["pg_relation_size", "FROM ONLY"])
def test_a_table_that_is_reloaded_after_the_snapshot_does_not_seem_empty(
    start, monkeypatch, next_query
):
    run = start(ACCOUNTS)
    rows = catalog.Transaction.rows
    reloads = ["TRUNCATE accounts; INSERT INTO accounts SELECT generate_series(1, 3), 0"]

    def rows_after_reload(transaction, query, **options):
        if next_query in query and reloads:
            run.execute(reloads.pop())
        return rows(transaction, query, **options)

    monkeypatch.setattr(catalog.Transaction, "rows", rows_after_reload)
    assert run.read() == {"accounts": ([], [])}


def test_reads_beside_migrations_are_consistent_and_fail_no_statement(start):
    run = start("CREATE TABLE a AS SELECT 0 AS n; CREATE TABLE b AS SELECT 0 AS n")
    has_ended = threading.Event()

    def read_until_the_end():
        while not has_ended.is_set():
            found = run.read()
            assert found.get("a") == found.get("b")

    with ThreadPoolExecutor() as pool:
        readers = [pool.submit(read_until_the_end) for _ in range(2)]
        try:
            for number in range(1, 60):
                run.execute(
                    f"TRUNCATE b; INSERT INTO b VALUES ({number}); ALTER TABLE a ADD c int;"
                    f"UPDATE a SET n = {number}; ALTER TABLE a DROP c"
                )
                run.execute("CREATE TABLE c (id serial UNIQUE); INSERT INTO c DEFAULT VALUES")
                run.execute("DROP TABLE c")
        finally:
            has_ended.set()
    for reader in readers:
        reader.result()


def test_the_bound_counts_changed_rows_before_they_are_fetched(start, monkeypatch):
    run = start("CREATE TABLE notes AS SELECT repeat('x', 998) AS t FROM generate_series(1, 20)")
    monkeypatch.setattr(table_reader, "BYTES_MAX", 1000 + difference.ROW_BYTES)
    run.execute("UPDATE notes SET t = t; INSERT INTO notes VALUES (repeat('y', 998))")
    assert run.read() == {"notes": ([{"t": "y" * 998}], [])}
    monkeypatch.delattr(catalog.Transaction, "texts")
    run.execute("UPDATE notes SET t = t || 'y' WHERE t LIKE 'y%'")
    with pytest.raises(Unhealthy, match="has changed are larger"):
        run.read()
    run.execute("INSERT INTO notes SELECT generate_series(1, 50)")
    with pytest.raises(Unhealthy, match="too many rows of notes"):
        run.read()
