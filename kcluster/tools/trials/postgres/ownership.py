"""Marks the databases that kcluster creates, and drops only databases with that mark.

    name   kcluster_<creator>_<label>, where the creator is a random number of one command
    mark   a connection limit above 2^30 that is computed from the name
    lock   a shared advisory lock on the creator's number, held by the command's own sessions

CREATE DATABASE sets the name and the limit together, so no kill can leave a copy without its mark.
A database that the user has created or copied has another limit, and one that the user has renamed
has the limit of another name. pg_locks shows the locks of all databases of the server.

Sources: "CREATE DATABASE", "DROP DATABASE" and "pg_locks" in the manual of PostgreSQL.
"""

from __future__ import annotations

import contextlib
import re
import secrets
import zlib
from typing import Final

import psycopg
from psycopg import sql

from kcluster.tools.trials.postgres.connections import Connection

LOCK_CLASS: Final = int.from_bytes(b"kclu")
"""The first key of the advisory lock. The second key is the creator's number."""
_MARK_MIN: Final = 1 << 30
_NAME: Final = re.compile(r"kcluster_(?P<creator>[0-7][0-9a-f]{7})_(template|initial|[0-9]+)")


def new_creator() -> int:
    return secrets.randbits(31)


def copy_name(creator: int, label: str | int) -> str:
    return f"kcluster_{creator:08x}_{label}"


def mark_of(name: str) -> int:
    """Return the connection limit of the copy with this name."""
    return _MARK_MIN + zlib.crc32(name.encode()) % _MARK_MIN


def hold_lock(connection: Connection, creator: int) -> None:
    """Show other commands, as long as this connection is open, that the creator still runs."""
    query = "SELECT pg_catalog.pg_advisory_lock_shared(%s::int, %s::int)"
    connection.execute(query, [LOCK_CLASS, creator])


def create_copy(
    connection: Connection, name: str, *, template: str, owner: str, allows_connections: bool = True
) -> None:
    """Create a database with the mark. The connection must hold the lock of its creator."""
    assert _NAME.fullmatch(name)
    statement = sql.SQL(
        "CREATE DATABASE {} TEMPLATE {} OWNER {} CONNECTION LIMIT {} ALLOW_CONNECTIONS {}"
    ).format(
        sql.Identifier(name),
        sql.Identifier(template),
        sql.Identifier(owner),
        mark_of(name),
        allows_connections,
    )
    if connection.info.server_version >= 150000:
        # Older servers always copy the files. Ten copies of 19 MiB at once took 0.8 s in this way,
        # and 1.2 to 2.1 s with the default WAL_LOG, after which the next drop took 1 s longer.
        statement += sql.SQL(" STRATEGY FILE_COPY")
    connection.execute(statement)


def find_copies(connection: Connection) -> dict[str, int]:
    """Return the creator of each database that has the mark, and that this user may drop."""
    rows = connection.execute(
        "SELECT datname, datconnlimit FROM pg_database WHERE pg_has_role(datdba, 'USAGE')"
    )
    return {
        name: int(match["creator"], 16)
        for name, limit in rows
        if (match := _NAME.fullmatch(name)) and limit == mark_of(name)
    }


def drop_copy(connection: Connection, name: str, *, ends_sessions: bool) -> None:
    """Drop a database if it has the mark. No other function of kcluster drops a database."""
    if name not in find_copies(connection):
        return
    statement = sql.SQL("DROP DATABASE IF EXISTS {}").format(sql.Identifier(name))
    if ends_sessions:
        # Only a superuser may end every session. Without FORCE, the server waits 5 s for them.
        with contextlib.suppress(psycopg.errors.InsufficientPrivilege):
            connection.execute(statement + sql.SQL(" WITH (FORCE)"))
            return
    connection.execute(statement)


def drop_leftovers(connection: Connection) -> None:
    """Drop the copies of commands that were killed.

    A command that has only lost the connections with its lock still has sessions on its copies. So
    a creator also counts as running while any of its copies has a session."""
    # The copies are listed first, because a creator takes its lock before it makes a copy.
    copies = find_copies(connection)
    locks = connection.execute(
        "SELECT objid FROM pg_locks WHERE locktype = 'advisory' AND classid = %s AND objsubid = 2",
        [LOCK_CLASS],
    )
    running = {creator for (creator,) in locks}
    sessions = connection.execute("SELECT datname FROM pg_stat_activity WHERE usesysid IS NOT NULL")
    running |= {copies[name] for (name,) in sessions if name in copies}
    for name, creator in copies.items():
        if creator not in running:
            # If a leftover cannot be dropped now, the next command tries again.
            with contextlib.suppress(psycopg.Error):
                drop_copy(connection, name, ends_sessions=False)
