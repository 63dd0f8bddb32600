"""The relay between psycopg and a real PostgreSQL: the redirect, and SQL errors."""

from __future__ import annotations

import contextlib
import socket
import subprocess
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from psycopg.pq import TransactionStatus

from kcluster.tools.trials.dependency_addresses import parse_address
from kcluster.tools.trials.postgres.redirect import DatabaseRedirect
from kcluster.tools.trials.program_checks.fault_points import (
    Failure,
    FaultPoint,
    Target,
    TargetKind,
)
from kcluster.tools.trials.proxies.relay import TcpRelay
from kcluster.tools.trials.proxies.request_selector import RequestSelector
from kcluster.tools.trials.request_shapes.postgres_statements import read_statement
from tests.support.live.servers import installed
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.extended]


@pytest.fixture
def databases(postgres: str) -> Iterator[DatabaseRedirect]:
    """Two databases, each with an empty table."""
    name = f"shop_{uuid.uuid4().hex}"
    redirect = DatabaseRedirect(database=name, copy=f"{name}_copy")
    with psycopg.connect(f"{postgres}/postgres", autocommit=True) as admin:
        for database in (redirect.database, redirect.copy):
            admin.execute(f"create database {database}")
            with psycopg.connect(f"{postgres}/{database}") as connection:
                connection.execute("create table orders (id int, database text)")
        yield redirect
        for database in (redirect.database, redirect.copy):
            admin.execute(f"drop database {database} with (force)")


@pytest.fixture
def relay(postgres: str, databases: DatabaseRedirect) -> Iterator[TcpRelay]:
    with contextlib.closing(TcpRelay(parse_address(postgres), redirect=databases)) as relay:
        yield relay


def connect(relay: TcpRelay, database: str, **options) -> psycopg.Connection:
    return psycopg.connect(
        host="127.0.0.1", port=relay.port, user="shop", dbname=database, **options
    )


def stored_ids(postgres: str, database: str) -> list[int]:
    with psycopg.connect(f"{postgres}/{database}") as connection:
        return [row[0] for row in connection.execute("select id from orders order by id")]


def test_the_program_writes_only_the_copy(postgres, databases, relay) -> None:
    with connect(relay, databases.database) as first, connect(relay, databases.copy) as second:
        first.execute("insert into orders (id, database) values (%s, 'drop database x')", [1])
        second.execute("insert into orders values (2, current_database())")
    assert stored_ids(postgres, databases.copy) == [1, 2]
    assert stored_ids(postgres, databases.database) == []
    assert (relay.refusal, relay.has_client_that_needs_tls) == ("", False)
    assert relay.peak_connection_count == 2


def test_another_database_is_refused_with_the_reason(databases, relay) -> None:
    reason = f"connected to the database postgres, and only {databases.database} has a copy"
    with pytest.raises(psycopg.OperationalError, match=reason):
        connect(relay, "postgres")
    assert relay.refusal == f"the program has {reason}"
    assert "--dependency" in relay.refusal_hint


@pytest.mark.parametrize("is_prepared", [False, True])
def test_the_original_cannot_be_dropped(postgres, databases, relay, is_prepared) -> None:
    statement = f"/* {'long ' * 50_000} */ drop database {databases.database} with (force)"
    with connect(relay, databases.database, autocommit=True) as connection:
        with pytest.raises(psycopg.OperationalError, match="DROP DATABASE"):
            connection.execute(statement, prepare=is_prepared)
        assert connection.closed
    assert "DROP DATABASE" in relay.refusal
    assert stored_ids(postgres, databases.database) == []


def test_probes_are_no_refusal(relay) -> None:
    socket.create_connection(("127.0.0.1", relay.port)).close()
    command = [installed("pg_isready", "postgresql"), "-h", "127.0.0.1", "-p", str(relay.port)]
    subprocess.run([*command, "-U", "nobody"], check=True, capture_output=True)
    assert (relay.refusal, relay.has_client_that_needs_tls) == ("", False)


def test_a_client_that_needs_tls_is_recognised(databases, relay) -> None:
    with pytest.raises(psycopg.OperationalError, match="SSL"):
        connect(relay, databases.database, sslmode="require")
    assert (relay.refusal, relay.has_client_that_needs_tls) == ("", True)


def test_a_statement_can_be_cancelled(databases, relay) -> None:
    """psycopg's `cancel` and `pgconn.get_result` wait with the GIL, which the relay needs."""
    with (
        connect(relay, databases.database, autocommit=True) as waiting,
        connect(relay, databases.database, autocommit=True) as watching,
        ThreadPoolExecutor() as pool,
    ):
        statement = pool.submit(waiting.execute, "select pg_sleep(60)")
        sleeping = "select from pg_stat_activity where wait_event = 'PgSleep'"
        wait_until(lambda: watching.execute(sleeping).rowcount)
        waiting.cancel_safe()
        with pytest.raises(psycopg.errors.QueryCanceled, match="user request"):
            statement.result()
    assert not relay.refusal


# --- SQL errors -----------------------------------------------------------------------------

INSERT = "insert into orders (id) values (%s)"
UPDATE = "update orders set id = id + %s"
COPY = "copy orders (id) from stdin"


@pytest.fixture(params=["with a redirect", "without a redirect"])
def any_relay(request, postgres: str, databases: DatabaseRedirect) -> Iterator[TcpRelay]:
    redirect = databases if request.param == "with a redirect" else None
    with contextlib.closing(TcpRelay(parse_address(postgres), redirect=redirect)) as relay:
        yield relay


def failing(
    relay: TcpRelay,
    text: str,
    *,
    occurrence: int = 1,
    is_repeated: bool = False,
    failure: Failure = Failure.DEADLOCK,
):
    statement = read_statement(text.replace("%s", "1").encode())
    point = FaultPoint(
        target=Target(TargetKind.TCP, "$DB"),
        name=statement.name,
        digest=statement.digest,
        occurrence=occurrence,
    )
    selector = RequestSelector(point, is_repeated=is_repeated)
    return relay.inject_failure(failure, selector=selector)


def store_with_simple_queries(connection: psycopg.Connection) -> None:
    for text in ("begin", INSERT % 1, INSERT % 2, UPDATE % 10, "commit"):
        connection.execute(text, prepare=False)


def store_with_one_query(connection: psycopg.Connection) -> None:
    connection.execute(f"begin; {INSERT % 1}; /* ; */ {INSERT % 2}; {UPDATE % 10}; commit;")


def store_with_prepared_statements(connection: psycopg.Connection) -> None:
    connection.execute("begin", prepare=True)
    connection.execute(INSERT, [1], prepare=True)
    connection.execute(INSERT, [2], prepare=True)
    connection.execute(UPDATE, [10], prepare=True)
    connection.execute("commit", prepare=True)


def store_with_executemany(connection: psycopg.Connection) -> None:
    with connection.transaction():
        connection.cursor().executemany(INSERT, [[1], [2]])
        connection.execute(UPDATE, [10])


def store_in_a_pipeline(connection: psycopg.Connection) -> None:
    with connection.pipeline():
        connection.execute("begin")
        connection.execute(INSERT, [1])
        connection.execute(INSERT, [2])
        connection.execute(UPDATE, [10])
        connection.execute("commit")


@pytest.mark.parametrize(
    "store",
    [
        store_with_simple_queries,
        store_with_one_query,
        store_with_prepared_statements,
        store_with_executemany,
        store_in_a_pipeline,
    ],
)
@pytest.mark.parametrize(
    ("failure", "sqlstate"), [(Failure.DEADLOCK, "40P01"), (Failure.STATEMENT_TIMEOUT, "57014")]
)
def test_each_statement_fails_as_on_the_server_and_can_be_retried(
    postgres, databases, any_relay, store, failure, sqlstate
) -> None:
    relay = any_relay
    with connect(relay, databases.copy, autocommit=True) as connection:
        for text, occurrence in [(INSERT, 1), (INSERT, 2), (UPDATE, 1), ("commit", 1)]:
            with failing(relay, text, occurrence=occurrence, failure=failure):
                with pytest.raises(psycopg.Error) as raised:
                    store(connection)
                assert raised.value.sqlstate == ("40001" if text == "commit" else sqlstate)
                is_over = text == "commit" or store is store_with_executemany
                status = TransactionStatus.IDLE if is_over else TransactionStatus.INERROR
                assert connection.info.transaction_status == status
                assert relay.has_abandoned_request
                connection.rollback()
                assert stored_ids(postgres, databases.copy) == []
                store(connection)
            assert (relay.hit_count, relay.has_abandoned_request) == (1, False)
            assert stored_ids(postgres, databases.copy) == [11, 12]
            connection.execute("delete from orders")


@pytest.mark.parametrize("has_savepoint", [False, True])
def test_a_write_that_is_rolled_back_and_not_repeated_is_abandoned(
    databases, relay, has_savepoint
) -> None:
    with connect(relay, databases.database) as connection, failing(relay, INSERT):
        connection.execute("update orders set id = 0")
        if has_savepoint:
            connection.execute("savepoint before_insert")
        with pytest.raises(psycopg.errors.DeadlockDetected):
            connection.execute(INSERT, [1])
        connection.execute("rollback to before_insert" if has_savepoint else "rollback")
        connection.execute(INSERT, [1])
        assert relay.has_abandoned_request is not has_savepoint
        connection.execute("update orders set id = 0")
        assert not relay.has_abandoned_request


def test_a_lasting_error_hits_each_attempt_and_spares_earlier_statements(databases, relay) -> None:
    with connect(relay, databases.database, autocommit=True) as connection:
        with failing(relay, INSERT, occurrence=2, is_repeated=True):
            for _ in range(8):  # psycopg prepares a statement when it has run five times.
                connection.execute(INSERT, [1])
                with pytest.raises(psycopg.errors.DeadlockDetected):
                    connection.execute(INSERT, [2])
        connection.execute(INSERT, [2])
    assert relay.hit_count == 8


def test_a_commit_without_an_intact_transaction_gets_no_error(databases, relay) -> None:
    with (
        connect(relay, databases.database, autocommit=True) as connection,
        failing(relay, "commit", is_repeated=True),
    ):
        connection.execute("commit")
        with pytest.raises(psycopg.errors.DivisionByZero):
            connection.execute("begin; select 1 / 0")
        assert connection.execute("commit").statusmessage == "ROLLBACK"
    assert relay.hit_count == 0


def test_a_copy_fails_before_its_data(postgres, databases, relay) -> None:
    def copy(connection: psycopg.Connection) -> None:
        with connection.transaction(), connection.cursor().copy(COPY) as rows:
            rows.write_row([1])

    with connect(relay, databases.database) as connection, failing(relay, COPY):
        with pytest.raises(psycopg.errors.DeadlockDetected):
            copy(connection)
        copy(connection)
    assert stored_ids(postgres, databases.copy) == [1]
