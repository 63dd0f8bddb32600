"""Refuses a source that cannot be copied, or whose copy would not be isolated from other data.

Sources: "Template Databases" and "The Cumulative Statistics System" in the manual of PostgreSQL.
"""

from __future__ import annotations

from typing import Final

from kcluster.basics import clock
from kcluster.basics.wording import join_truncated, similar_names
from kcluster.errors import InvalidInput
from kcluster.tools.trials.postgres.connections import (
    APPLICATION_NAME,
    Connection,
    pooler_error,
    quote,
)
from kcluster.tools.trials.postgres.source import SourceDatabase

VERSION_MIN: Final = 13
"""This is the first version of PostgreSQL with DROP DATABASE ... WITH (FORCE)."""
SOURCE_BYTES_MAX: Final = 256 << 20
CLOSING_SESSION_S: Final = 0.5
"""A session that a script has closed just before the command has this long to end."""
POLL_S: Final = 0.05
NAMES_MAX: Final = 5

_CLOSE_HINT: Final = (
    "close these sessions, such as psql, an IDE or the running service; they can connect again as"
    " soon as the test has begun"
)
_WORKER_HINT: Final = (
    "for a background worker, as of TimescaleDB, pg_cron or a subscription, use a database without"
    " that extension or subscription, or --dependency with --state and --reset, which needs no copy"
)


def check_server(connection: Connection, source: SourceDatabase) -> None:
    """Raises InvalidInput unless databases can be created and dropped through this connection."""
    server = f"the server of ${source.variable}"
    [(pid, is_standby)] = connection.execute("SELECT pg_backend_pid(), pg_is_in_recovery()")
    if pid != connection.info.backend_pid:  # A pooler gives its clients a pid of its own.
        raise pooler_error(source)
    if connection.info.server_version < VERSION_MIN * 10_000:
        hint = f"a newer server, or --dependency {source.variable} with --state and --reset"
        raise InvalidInput(f"{server} is older than PostgreSQL {VERSION_MIN}", "", hint)
    if is_standby:
        hint = f"the address of a primary in {source.variable}"
        raise InvalidInput(f"{server} is a standby", "a standby cannot create the copies", hint)


def check_source(connection: Connection, source: SourceDatabase) -> None:
    """Raises InvalidInput unless the source exists, is small, and may be copied by this user."""
    row = connection.execute(
        """SELECT rolsuper OR rolcreatedb, datistemplate OR pg_has_role(datdba, 'USAGE'),
            pg_get_userbyid(datdba), has_database_privilege(pg_database.oid, 'CONNECT')
        FROM pg_database, pg_roles WHERE datname = %s AND rolname = current_user""",
        [source.name],
    ).fetchone()
    if row is None:
        raise _unknown_database_error(connection, source)
    may_create, may_copy, owner, may_connect = row
    user = quote(source.user)
    database = quote(source.name)
    needs = {}
    if not may_create:
        needs["it may not create databases"] = f"ALTER ROLE {user} CREATEDB"
    if not may_copy:
        needs[f"the owner is {owner}"] = f"ALTER DATABASE {database} OWNER TO {user}"
    if not may_connect:
        needs["it may not connect to it"] = f"GRANT CONNECT ON DATABASE {database} TO {user}"
    if needs:
        what = f"user {source.user} may not copy {source.title}"
        hint = f"connect as a superuser, or let one run: {'; '.join(needs.values())}"
        raise InvalidInput(what, ", and ".join(needs), hint)
    [(size_bytes,)] = connection.execute("SELECT pg_database_size(%s)", [source.name])
    if size_bytes > SOURCE_BYTES_MAX:
        raise InvalidInput(
            f"{source.title} is too large to be copied for each run",
            f"it has {size_bytes >> 20} MiB, and the limit is {SOURCE_BYTES_MAX >> 20} MiB",
            "a database with its schema and only the rows that the program needs, as from"
            f" createdb small && pg_dump --schema-only {source.name} | psql small",
        )


def _unknown_database_error(connection: Connection, source: SourceDatabase) -> InvalidInput:
    rows = connection.execute("SELECT datname FROM pg_database WHERE NOT datistemplate")
    near = similar_names(source.name, [name for (name,) in rows])
    why = f"the server has {near[0]}" if near else ""
    hint = f"correct the name, or run: CREATE DATABASE {quote(source.name)}"
    return InvalidInput(f"{source.title} does not exist", why, hint)


def check_unused(connection: Connection, source: SourceDatabase) -> None:
    """Raises InvalidInput if the source has sessions, for which CREATE DATABASE would wait 5 s."""
    clock.wait_until(lambda: not _list_sessions(connection, source), CLOSING_SESSION_S, POLL_S)
    if sessions := _list_sessions(connection, source):
        hint = "; ".join(dict.fromkeys(hint for hints in sessions.values() for hint in hints))
        raise in_use_error(source, f"it has {join_truncated(list(sessions), NAMES_MAX)}", hint)


def in_use_error(source: SourceDatabase, why: str, hint: str = _CLOSE_HINT) -> InvalidInput:
    return InvalidInput(f"{source.title} is in use, so PostgreSQL cannot copy it", why, hint)


def _list_sessions(connection: Connection, source: SourceDatabase) -> dict[str, list[str]]:
    """Describe the sessions on the source, each with its hints. Autovacuum has no user, and CREATE
    DATABASE stops it. Another command uses the source only briefly."""
    rows = connection.execute(
        """SELECT pid, application_name, usename, backend_type, client_port FROM pg_stat_activity
        WHERE datname = %s AND usesysid IS NOT NULL AND application_name <> %s ORDER BY pid""",
        [source.name, APPLICATION_NAME],
    )
    sessions = {}
    for pid, application, user, kind, port in rows:
        if kind and port is None:
            sessions[f"background worker {pid} ({kind})"] = [_WORKER_HINT]
        else:  # The server hides the kind of another role's session from an ordinary user.
            title = f"session {pid} ({application or 'no application name'}, user {user})"
            sessions[title] = [_CLOSE_HINT] if kind else [_CLOSE_HINT, _WORKER_HINT]
    return sessions


def check_isolated(copy: Connection, source: SourceDatabase) -> None:
    """Raises InvalidInput if a statement in a copy could change data outside of that copy."""
    why = "through it, each copy would change the same data outside of the copy"
    rows = copy.execute("SELECT ftrelid::regclass::text FROM pg_foreign_table ORDER BY 1")
    if tables := [name for (name,) in rows]:
        what = f"{source.title} has a foreign table: {join_truncated(tables, NAMES_MAX)}"
        raise InvalidInput(what, why, "a database for tests, with an ordinary table in its place")
    if copy.execute("SELECT FROM pg_extension WHERE extname = 'dblink'").rowcount:
        what = f"{source.title} has the extension dblink"
        raise InvalidInput(
            what, why, "a database for tests, in which you run DROP EXTENSION dblink"
        )
