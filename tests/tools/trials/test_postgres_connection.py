"""What the relay changes in the bytes of a connection to PostgreSQL, wherever the chunks end."""

from __future__ import annotations

import itertools
import random

import pytest

from kcluster.tools.trials.postgres import redirect as redirect_module
from kcluster.tools.trials.postgres import sql_errors
from kcluster.tools.trials.postgres.redirect import (
    DatabaseRedirect,
    Redirector,
    RedirectRefusal,
)
from kcluster.tools.trials.postgres.sql_errors import SqlErrorInjector
from kcluster.tools.trials.program_checks.fault_points import Failure
from kcluster.tools.trials.request_shapes.postgres_statements import (
    Role,
    find_outside_action,
    read_statement,
)

REDIRECT = DatabaseRedirect(database="shop", copy="copy")
SSL_REQUEST = bytes.fromhex("00000008 04d2162f")
GSS_REQUEST = bytes.fromhex("00000008 04d21630")
CANCEL_REQUEST = bytes.fromhex("00000010 04d2162e 00000001 00000002")


def message(kind: str, body: str = "") -> bytes:
    return kind.encode() + (len(body.encode()) + 4).to_bytes(4) + body.encode()


def startup(*strings: str, version: str = "\0\3\0\0") -> bytes:
    return message("", version + "".join(f"{string}\0" for string in strings) + "\0")


def query(text: str) -> bytes:
    return message("Q", f"{text}\0")


def parse(text: str, name: str = "") -> bytes:
    return message("P", f"{name}\0{text}\0\0\0")


STARTUP = startup("user", "app", "database", "shop")
REDIRECTED = startup("user", "app", "database", "copy")


def chunks_of(data: bytes, seed: int) -> list[bytes]:
    """Seed 0 gives one chunk, and seed 1 single bytes."""
    chance = random.Random(seed)
    share = seed if seed <= 1 else chance.random() / 4
    borders = [index for index in range(1, len(data)) if chance.random() < share]
    return [data[start:end] for start, end in itertools.pairwise([0, *borders, len(data)])]


def redirect(data: bytes, seed: int = 0, to: DatabaseRedirect = REDIRECT):
    """Return what the server gets, what the client gets, and the refusal."""
    redirector = Redirector(to)
    to_server = b""
    to_client = b""
    for chunk in chunks_of(data, seed):
        try:
            redirected = redirector.read_request(chunk)
        except RedirectRefusal as refusal:
            return to_server, to_client + refusal.response, refusal.what
        to_server += redirected.to_server
        to_client += redirected.to_client
    return to_server, to_client, None


def test_only_the_database_changes_wherever_the_chunks_end() -> None:
    rest = message("p", "secret\0") + query("select 1") + parse("select $1") + message("S")
    rest += message("d", "drop database shop;" * 20) + query("") + message("X")
    for seed in range(200):
        assert redirect(GSS_REQUEST + SSL_REQUEST + STARTUP + rest, seed) == (
            REDIRECTED + rest,
            b"NN",
            None,
        )


@pytest.mark.parametrize(
    ("given", "kept"),
    [
        (["user", "shop"], ["user", "shop"]),
        (["database", "", "user", "shop"], ["user", "shop"]),
        (["database", "other", "options", "", "database", "shop"], ["options", ""]),
        (["database", "copy", "replication", "false"], ["replication", "false"]),
    ],
)
def test_the_database_is_found_as_the_server_finds_it(given, kept) -> None:
    version = "\0\3\0\2"
    expected = startup(*kept, "database", "copy", version=version)
    assert redirect(startup(*given, version=version)) == (expected, b"", None)


def test_only_63_bytes_of_a_name_count() -> None:
    long = DatabaseRedirect(database="s" * 63, copy="copy")
    assert redirect(startup("user", "app", "database", "s" * 70), to=long)[0] == REDIRECTED
    assert redirect(startup("user", "app", "database", "s" * 62), to=long)[2]


@pytest.mark.parametrize(
    ("data", "reason", "has_error"),
    [
        (startup("user", "app"), "the database app, and only shop has a copy", True),
        (startup("database", "shop", "database", "other"), "the database other", True),
        (startup("user", "app", "database", "shop", "database", ""), "the database app", True),
        (startup("database", "app:secret@host/shop"), "to another database,", True),
        (startup("database", "shop", "replication", "database"), "replication", True),
        (startup("database", "shop", "", "", "database", "other"), "not version 3", False),
        (startup("database", "shop", "user"), "not version 3", False),
        (startup("database", "shop", version="\0\2\0\0"), "not version 3", False),
        (startup("database", "shop", "options", "x" * 10_000), "not version 3", False),
        (b"\0\0\0\4", "not version 3", False),
        (b"PING\r\n", "not version 3", False),
        (b"\x16\x03\x01", "TLS", False),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_nothing_of_another_start_reaches_the_server(data, reason, has_error) -> None:
    for seed in range(5):
        to_server, to_client, refusal = redirect(data + query("select 1"), seed)
        assert to_server == b""
        assert reason in refusal
        assert (b"SFATAL\0" in to_client) == has_error


def test_a_client_may_ask_only_once_for_each_encryption() -> None:
    to_server, _, refusal = redirect(SSL_REQUEST * 2 + STARTUP)
    assert (to_server, "not version 3" in refusal) == (b"", True)


def test_nothing_follows_a_cancel_request_or_a_client_that_gives_up() -> None:
    for seed in range(5):
        cancel = SSL_REQUEST + CANCEL_REQUEST + STARTUP
        assert redirect(cancel, seed) == (CANCEL_REQUEST, b"N", None)
        assert redirect(SSL_REQUEST + message("X") + STARTUP, seed) == (b"", b"N", None)


@pytest.mark.parametrize("bad", [query("drop database shop"), parse("drop database shop", "s")])
def test_no_byte_of_a_refused_statement_reaches_the_server(bad) -> None:
    for seed in range(50):
        to_server, _, refusal = redirect(STARTUP + query("select 1") + bad + message("S"), seed)
        assert (REDIRECTED + query("select 1")).startswith(to_server)
        assert "DROP DATABASE" in refusal


def test_sql_is_refused_where_it_cannot_be_checked(monkeypatch) -> None:
    monkeypatch.setattr(redirect_module, "STATEMENT_BYTES_MAX", 100)
    assert redirect(STARTUP + query("x" * 99))[2] is None
    assert "more than the proxy checks" in redirect(STARTUP + query("x" * 100))[2]
    assert "not version 3" in redirect(STARTUP + b"Q\0\0\0\3")[2]


@pytest.mark.parametrize(
    ("text", "action"),
    [
        ("select 1; Drop /* a /* b */ ' */ Database if exists shop", "DROP DATABASE"),
        ("select 'a\\'; -- it's\nalter database shop set work_mem = 1", "ALTER DATABASE"),
        ("select 1a$b$, 1::a$c$, x'1'; drop database shop", "DROP DATABASE"),
        ("select a$b$; create database other", "CREATE DATABASE"),
        ("comment on database \"shop\" is 'secret'", "COMMENT ... ON DATABASE"),
        ("grant connect, temp on database shop to app", "GRANT ... ON DATABASE"),
        ("revoke all on database shop from public", "REVOKE ... ON DATABASE"),
        ("security label for x on database shop is null", "SECURITY ... ON DATABASE"),
        ("alter role app in database shop set work_mem = 1", "ALTER ... IN DATABASE"),
        ("reassign owned by app to other", "REASSIGN OWNED"),
        ('select pg_catalog."pg_terminate_backend" (pid) from t', "pg_terminate_backend()"),
        ("select dblink_exec('password=secret', 'delete from t')", "dblink_exec()"),
        ("select * from dblink('', '') as t(a int)", "dblink()"),
        ("alter table t drop database", ""),
        ("alter table t alter database type text", ""),
        ("select * from a join b on database is null", ""),
        ("grant select on database to app; grant select on database.t to app", ""),
        ("comment on column t.database is 'drop database shop'", ""),
        ("select current_database(), datname from pg_database", ""),
        ("select E'\\'; drop database a', $x$ $$; drop database a $x$ -- ; drop database a", ""),
        ('select 1 as "; drop database a" /* /* */ ; drop database a */', ""),
        ("insert into dblink_log (dblink) values ('pg_terminate_backend(1)')", ""),
        ("create sequence s owned by t.id", ""),
    ],
)
def test_statements_that_reach_beyond_the_copy_are_found(text, action) -> None:
    assert find_outside_action(text.encode()) == action


# --- SQL errors -----------------------------------------------------------------------------

SYNC = message("S")
READY = message("Z", "I")


def execute(portal: str = "") -> bytes:
    return message("E", f"{portal}\0\0\0\0\0")


def bind(name: str = "") -> bytes:
    return message("B", f"\0{name}\0" + "\0" * 6)


def extended(*texts: str) -> bytes:
    return b"".join(parse(text) + bind() + execute() for text in texts)


def completed(*tags: str) -> bytes:
    return b"".join(message("1") + message("2") + message("C", f"{tag}\0") for tag in tags)


def error(text: str) -> bytes:
    return message("E", f"SERROR\0C34000\0M{text}\0\0")


def inject(verb: str, requests: bytes, responses: bytes = b"", *, seed: int = 0):
    """Fail each statement with the verb. Return the verbs that the injector has seen, what the
    server gets after the StartupMessage, and what the client gets."""
    verbs = []

    def failure_of(statement, content) -> Failure | None:
        verbs.append(statement.name)
        return Failure.DEADLOCK if statement.name == verb and statement.can_fail else None

    injector = SqlErrorInjector(failure_of)
    start = SSL_REQUEST + STARTUP
    to_server = b"".join(map(injector.read_request, chunks_of(start + requests, seed)))
    to_client = b"".join(map(injector.read_response, chunks_of(responses, seed)))
    assert to_server.startswith(start)
    return verbs, to_server.removeprefix(start), to_client


def test_one_statement_of_a_pipeline_fails_wherever_the_chunks_end() -> None:
    marker = "kcluster_fails_this_statement"
    rest = extended("insert into t values (2)", "commit") + SYNC + query("rollback")
    requests = extended("begin", "insert into t values (1)")
    responses = completed("BEGIN") + error(f'portal "{marker}" does not exist') + READY
    deadlock = message("E", "SERROR\0VERROR\0C40P01\0Mdeadlock detected\0\0")
    for seed in range(200):
        assert inject("INSERT", requests + rest, responses, seed=seed) == (
            ["BEGIN", "INSERT", "ROLLBACK"],
            requests.removesuffix(execute()) + execute(marker) + rest,
            completed("BEGIN") + deadlock + READY,
        )


def test_the_statements_of_a_query_run_up_to_the_one_that_fails() -> None:
    before = "begin; insert into t values (';');"
    for seed in range(50):
        _, to_server, _ = inject("UPDATE", query(f"{before} update t set a = 1; end"), seed=seed)
        assert to_server == query(f"{before}SELECT kcluster_fails_this_statement")


@pytest.mark.parametrize(
    ("requests", "own", "added", "marker"),
    [
        (query("begin; commit"), message("C", "BEGIN\0"), message("C", "ROLLBACK\0"), "query"),
        (
            extended("begin", "commit") + SYNC,
            completed("BEGIN") + message("1") + message("2"),
            message("3") + completed("ROLLBACK"),
            "portal",
        ),
    ],
    ids=["query", "portal"],
)
def test_the_client_sees_nothing_of_the_rollback_of_a_commit(requests, own, added, marker) -> None:
    failure = error(f"kcluster_fails_this_commit_{marker}")
    later = READY + completed("SELECT 0")
    expected = own + sql_errors._SERIALIZATION_FAILURE + later
    for seed in range(200):
        assert inject("COMMIT", requests, own + added + failure + later, seed=seed)[2] == expected


def test_no_response_is_withheld_after_an_error_of_the_server() -> None:
    responses = completed("BEGIN") + error("duplicate key") + READY + message("1")
    requests = extended("begin", "insert into t values (1)", "commit") + SYNC
    assert inject("COMMIT", requests, responses)[2] == responses


def test_a_statement_counts_when_it_begins_to_run() -> None:
    requests = parse("select a from t", "s") + SYNC + bind("s") + execute() + execute()
    requests += message("C", "Ss\0") + bind("s") + execute() + query(";") + query("deallocate all")
    assert inject("DELETE", requests)[:2] == (["SELECT", ""], requests)


def test_a_query_that_is_too_long_passes(monkeypatch) -> None:
    monkeypatch.setattr(sql_errors, "STATEMENT_BYTES_MAX", 100)
    requests = query("delete from t".ljust(100))
    assert inject("DELETE", requests)[1] == requests
    assert b"kcluster" in inject("DELETE", query("delete from t".ljust(99)))[1]


@pytest.mark.parametrize(
    "start", [b"GET / ", SSL_REQUEST + b"\x16\x03", b"\0\0\0\0\0\3\0\0", STARTUP + b"Q\0\0\0\3"]
)
def test_other_bytes_pass_unchanged(start) -> None:
    for seed in range(50):
        injector = SqlErrorInjector(lambda *_: Failure.DEADLOCK)
        data = start + STARTUP + query("delete from t") + random.Random(seed).randbytes(100)
        assert b"".join(map(injector.read_request, chunks_of(data, seed))) == data


@pytest.mark.parametrize("data", [b"\0", b"\0\0\0\x09ping", STARTUP[:-1]])
def test_bytes_that_may_be_of_another_protocol_pass_at_once(data) -> None:
    assert SqlErrorInjector(lambda *_: Failure.DEADLOCK).read_request(data) == data


@pytest.mark.parametrize(
    ("role", "texts"),
    [
        (Role.DATA, ["select a from t", "select store($1)", "(select 1)", "copy t from stdin"]),
        (Role.DATA, ["/* c */ with a as (select 1) delete from t", "call store()", "lock t"]),
        (Role.BEGIN, ["begin", "start transaction read only"]),
        (Role.COMMIT, ["commit;", "end transaction"]),
        (Role.ROLLBACK, ["rollback", "abort work"]),
        (Role.OTHER, ["set a = 1", "savepoint s", "release s", "rollback to s", "discard all"]),
        (
            Role.OTHER,
            ["select 1", "select pg_catalog.version()", "select set_config('a', '', 'f')"],
        ),
        (Role.UNCOVERED, ["commit and chain", "commit prepared 'a'", "prepare transaction 'a'"]),
    ],
)
def test_the_role_of_a_statement(role, texts) -> None:
    assert [read_statement(text.encode()).role for text in texts] == [role] * len(texts)
