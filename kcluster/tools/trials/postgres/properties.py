"""Gives a copy the privileges and the settings of the source, which CREATE DATABASE leaves out.

Sources: the notes of "CREATE DATABASE", and "pg_db_role_setting" in the manual of PostgreSQL.
"""

from __future__ import annotations

from typing import Final

import msgspec
import psycopg
from psycopg import sql

from kcluster.tools.trials.postgres.connections import Connection

_LIST_SETTINGS: Final = frozenset(
    {"search_path", "temp_tablespaces", "local_preload_libraries", "session_preload_libraries"}
)
"""SET would take a whole list for one name. See `variable_is_guc_list_quote` of pg_dump."""


class Privilege(msgspec.Struct, frozen=True):
    role: str | None
    """The role that has the privilege, or None for PUBLIC."""
    kind: str
    is_grantable: bool


class RoleSetting(msgspec.Struct, frozen=True):
    role: str | None
    """The role of ALTER ROLE ... IN DATABASE, or None for ALTER DATABASE."""
    name: str
    value: str


class DatabaseProperties(msgspec.Struct, frozen=True, kw_only=True):
    owner: str
    """The owner of the copies: that of the source if this user may act as it, or else this user."""
    privileges: list[Privilege]
    """The list is empty if the source has the default privileges."""
    settings: list[RoleSetting]


def read_properties(connection: Connection, database: str) -> DatabaseProperties:
    # Since PostgreSQL 16, naming another owner needs the option SET of the membership.
    membership = "SET" if connection.info.server_version >= 160000 else "MEMBER"
    [(owner,)] = connection.execute(
        """SELECT CASE WHEN pg_has_role(datdba, 'USAGE') AND pg_has_role(datdba, %s)
            THEN pg_get_userbyid(datdba) ELSE current_user END
        FROM pg_database WHERE datname = %s""",
        [membership, database],
    )
    privileges = connection.execute(
        """SELECT rolname, privilege_type, is_grantable
        FROM pg_database CROSS JOIN aclexplode(datacl) LEFT JOIN pg_roles ON pg_roles.oid = grantee
        WHERE datname = %s""",
        [database],
    )
    settings = connection.execute(
        """SELECT rolname, unnest(setconfig)
        FROM pg_db_role_setting JOIN pg_database ON pg_database.oid = setdatabase
            LEFT JOIN pg_roles ON pg_roles.oid = setrole
        WHERE datname = %s""",
        [database],
    )
    return DatabaseProperties(
        owner=owner,
        privileges=[Privilege(*row) for row in privileges],
        settings=[RoleSetting(role, *text.split("=", 1)) for role, text in settings],
    )


def apply_properties(
    connection: Connection, copy: str, properties: DatabaseProperties
) -> list[RoleSetting]:
    """Give a copy the privileges and the settings. Return those settings that the server has
    refused, as it does if only a superuser may make them."""
    database = sql.Identifier(copy)
    if properties.privileges:
        connection.execute(sql.SQL("REVOKE ALL ON DATABASE {} FROM PUBLIC").format(database))
    for privilege in properties.privileges:
        statement = sql.SQL("GRANT {} ON DATABASE {} TO {} {}").format(
            sql.SQL(privilege.kind),
            database,
            sql.Identifier(privilege.role) if privilege.role else sql.SQL("PUBLIC"),
            sql.SQL("WITH GRANT OPTION" if privilege.is_grantable else ""),
        )
        connection.execute(statement)
    refused = []
    for setting in properties.settings:
        try:
            _apply_setting(connection, database, setting)
        except psycopg.ProgrammingError, psycopg.DataError:
            refused.append(setting)
    return refused


def _apply_setting(connection: Connection, database: sql.Identifier, setting: RoleSetting) -> None:
    subject = sql.SQL("DATABASE {}").format(database)
    if setting.role:
        subject = sql.SQL("ROLE {} IN {}").format(sql.Identifier(setting.role), subject)
    statement = sql.SQL("ALTER {} SET {} ").format(subject, sql.Identifier(setting.name))
    if setting.name not in _LIST_SETTINGS:
        connection.execute(statement + sql.SQL("TO {}").format(setting.value))
        return
    with connection.transaction():
        connection.execute("SELECT set_config(%s, %s, true)", [setting.name, setting.value])
        connection.execute(statement + sql.SQL("FROM CURRENT"))
