"""Connects to the server of the source, and explains why that fails."""

from __future__ import annotations

import re
from typing import Any, Final, TypeAlias

import psycopg

from kcluster.errors import InvalidInput
from kcluster.tools.trials.postgres.source import SourceDatabase

Connection: TypeAlias = psycopg.Connection[tuple[Any, ...]]

APPLICATION_NAME: Final = "kcluster test-app"
CONNECT_TIMEOUT_S: Final = 10
MAINTENANCE_DATABASES: Final = ("postgres", "template1")
"""`createdb` tries the same two databases, in this order."""

_NO_TIMEOUTS: Final = """
    SELECT pg_catalog.set_config(name, '0', false) FROM pg_catalog.pg_settings
    WHERE name IN ('statement_timeout', 'idle_session_timeout', 'transaction_timeout')
"""
"""These limits are meant for the program. Older servers do not have the last two."""
_NO_ANSWER: Final = re.compile(
    r"(?i)refused|timeout|timed out|unreachable|no route|resolve|translate|closed the conn"
    r"|expected authentication|invalid response|starting up|shutting down"
)
_DATABASE_REFUSED: Final = re.compile(r'database ".*" (does not exist|is not)|denied for database')


def connect(source: SourceDatabase, database: str, sslmode: str = "disable") -> Connection:
    """Open an autocommit connection to a database on the source's server. By default it is
    not encrypted, like those of the program. Raises psycopg.Error."""
    connection = psycopg.connect(
        host=source.host,
        hostaddr="",
        port=source.port,
        dbname=database,
        user=source.user,
        password=source.password,
        sslmode=sslmode,
        gssencmode="disable",
        target_session_attrs="any",
        client_encoding="UTF8",
        application_name=APPLICATION_NAME,
        connect_timeout=CONNECT_TIMEOUT_S,
        autocommit=True,
        prepare_threshold=None,
    )
    try:
        connection.execute(_NO_TIMEOUTS)
    except BaseException:
        connection.close()
        raise
    return connection


def connect_for_maintenance(source: SourceDatabase) -> Connection:
    """Connect to a database that every server has. Close the connection soon, because it keeps
    others from copying that database. Raises psycopg.Error."""
    first, *others = (name for name in MAINTENANCE_DATABASES if name != source.name)
    try:
        return connect(source, first)
    except psycopg.OperationalError as error:
        if not others or not _DATABASE_REFUSED.search(str(error)):
            raise
    return connect(source, others[0])


def count_free(connection: Connection, *, except_prefix: str) -> int:
    """Return how many more connections the server and the user's own limit allow. Sessions on
    databases whose names begin with `except_prefix` count as free."""
    [(count,)] = connection.execute(
        """WITH sessions AS (
            SELECT usename FROM pg_stat_activity
            WHERE usesysid IS NOT NULL AND NOT starts_with(datname, %s)
        )
        SELECT least(
            current_setting('max_connections')::int
                - current_setting('superuser_reserved_connections')::int
                - coalesce(current_setting('reserved_connections', true)::int, 0)
                - (SELECT count(*) FROM sessions),
            (SELECT rolconnlimit - (SELECT count(*) FROM sessions WHERE usename = rolname)
            FROM pg_roles WHERE rolname = session_user AND rolconnlimit >= 0 AND NOT rolsuper)
        )""",
        [except_prefix],
    )
    return int(count)


def describe_error(error: psycopg.Error) -> str:
    """Return what the server or libpq has said, in one line."""
    if error.diag.message_primary:
        return ": ".join(filter(None, (error.diag.message_primary, error.diag.message_detail)))
    # psycopg lists one failure for each address of the host. The server's answer says the most.
    lines = str(error).splitlines() or [type(error).__name__]
    line = next((line for line in lines if "FATAL:" in line), lines[0])
    return re.sub(r"^.*(failed: |FATAL: +)", "", line)


def explain_failed_connection(source: SourceDatabase, error: psycopg.Error) -> InvalidInput:
    """Return the error for the user. libpq gives no SQLSTATE for a failed connection, so a server
    that does not answer in English gets the general hint."""
    why = describe_error(error)
    server = f"the server of ${source.variable}"
    if "pg_hba.conf" in why:
        rule = f"`host all {source.user} all scram-sha-256` as the first line of its pg_hba.conf"
        if _accepts_tls(source):
            why = "the proxy has to read each connection, to lead it to the copy of the database"
            return InvalidInput(f"{server} accepts only TLS", why, f"{rule}, and reload it")
        what = f"{server} does not let user {source.user} connect to other databases"
        return InvalidInput(what, why, f"{rule}, and reload it")
    if re.search(r"no such database|unsupported startup parameter", why):
        return pooler_error(source)
    if re.search(r"(?i)password|authentication failed|role \".*\" (does not|is not)", why):
        hint = (
            "the right user and password in the address; if it has none, export PGUSER and"
            " PGPASSWORD, or add a line to ~/.pgpass"
        )
        return InvalidInput(f"{server} does not accept user {source.user}", why, hint)
    if _DATABASE_REFUSED.search(why):
        what = f"user {source.user} needs a second database, from which it can copy {source.name}"
        other = next(name for name in MAINTENANCE_DATABASES if name != source.name)
        hint = f"as a superuser: GRANT CONNECT ON DATABASE {other} TO {quote(source.user)}"
        return InvalidInput(what, why, hint)
    what = f"kcluster cannot connect to {server}, at {source.host}:{source.port}"
    if _NO_ANSWER.search(why):
        hint = f"start PostgreSQL, or correct the address in {source.variable}"
        return InvalidInput(what, why, hint)
    return InvalidInput(what, why, f"check the address in {source.variable}, PGUSER and PGPASSWORD")


def pooler_error(source: SourceDatabase) -> InvalidInput:
    return InvalidInput(
        f"${source.variable} leads to a connection pooler, such as PgBouncer",
        "a pooler does not know the copies, and keeps its own sessions on the database",
        f"the host and the port of PostgreSQL itself in {source.variable}",
    )


def quote(name: str) -> str:
    """Return a name as the user has to write it in SQL."""
    return name if re.fullmatch(r"[a-z_][a-z0-9_]*", name) else '"' + name.replace('"', '""') + '"'


def _accepts_tls(source: SourceDatabase) -> bool:
    """Whether pg_hba.conf has a line for a connection that differs only in having TLS."""
    database = next(name for name in MAINTENANCE_DATABASES if name != source.name)
    try:
        connect(source, database, sslmode="require").close()
    except psycopg.Error as error:
        return "password" in describe_error(error)
    return True
