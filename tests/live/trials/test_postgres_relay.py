"""The relay between psycopg and a real PostgreSQL: the redirect, and SQL errors."""

from __future__ import annotations

import contextlib
import socket
import subprocess
import uuid
from collections.abc import Iterator

import psycopg
import pytest

from kcluster.tools.trials.dependency_addresses import parse_address
from kcluster.tools.trials.postgres_connection import DatabaseRedirect
from kcluster.tools.trials.relay import TcpRelay
from tests.support.live.servers import installed
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.long]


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
    name = databases.database
    with connect(relay, name) as waiting, connect(relay, name, autocommit=True) as watching:
        waiting.pgconn.send_query(b"select pg_sleep(60)")
        sleeping = "select from pg_stat_activity where wait_event = 'PgSleep'"
        wait_until(lambda: watching.execute(sleeping).rowcount)
        waiting.cancel_safe()  # `cancel` keeps the GIL, which the relay needs.
        assert b"canceling statement" in waiting.pgconn.get_result().error_message
        waiting.close()
    assert not relay.refusal
