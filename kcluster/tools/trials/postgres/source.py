"""Finds the database that a variable of `--postgres` names, and the credentials for it.

Sources: "Environment Variables" and "The Password File" in the manual of libpq.
"""

from __future__ import annotations

import getpass
import ipaddress
import os
import re
import socket
import stat
from pathlib import Path
from typing import Final

import msgspec

from kcluster.errors import InvalidInput
from kcluster.tools.trials.dependency_addresses import DependencyAddress
from kcluster.tools.trials.dependency_addresses.address import LIBPQ
from kcluster.tools.trials.dependency_addresses.postgres import (
    PostgresAddress,
    read_postgres_address,
    requires_encryption,
)

_DATABASE_WORDS: Final = ("NAME", "DATABASE", "DB", "DBNAME", "DB_NAME", "DATABASE_NAME")
"""The words that mark the variable of a database, where the variable of its host has HOST."""
_PASSWORD_LINE: Final = re.compile(":".join([r"((?:[^:\\]|\\.)*)"] * 5))
"""A line of the password file is HOST:PORT:DATABASE:USER:PASSWORD."""
_CHANNEL_BINDING: Final = re.compile(r"(?i)\bchannel[_ ]?binding *= *'?require'?")
_UNSENDABLE: Final = re.compile(r"[\0\ud800-\udfff]")


class SourceDatabase(msgspec.Struct, frozen=True, kw_only=True):
    """The user's database, and how kcluster connects to its server."""

    variable: str
    """The variable that names it."""
    host: str
    port: int
    name: str
    user: str
    password: str
    is_password_from_file: bool = False

    def __repr__(self) -> str:
        """Leave out the password, because a traceback may show this text."""
        return f"SourceDatabase({self.user}@{self.host}:{self.port}/{self.name})"

    @property
    def title(self) -> str:
        return f"database {self.name} of ${self.variable}"

    def is_served_at(self, host: str, port: int) -> bool:
        """Whether this host and port are those of its server. A Unix socket or an empty host stands
        for this machine."""
        if port != self.port:
            return False
        if host[:1] in ("", "/", "@") or host == "0.0.0.0" or is_loopback(host):
            return is_loopback(self.host)
        return host.lower() == self.host.lower() or bool(_resolve(host) & _resolve(self.host))

    def is_same(self, other: SourceDatabase) -> bool:
        return self.name == other.name and self.is_served_at(other.host, other.port)


def is_loopback(host: str) -> bool:
    """Whether the host resolves, and only to addresses of the loopback interface."""
    addresses = _resolve(host)
    return bool(addresses) and all(ipaddress.ip_address(text).is_loopback for text in addresses)


def _resolve(host: str) -> set[str]:
    try:
        return {str(info[4][0]) for info in socket.getaddrinfo(host, None)}
    except OSError, UnicodeError:
        return set()


def database_beside(prefix: str) -> str:
    """Return the database in a variable such as DB_NAME, where `prefix` is `DB_`; empty if there is
    no such variable."""
    values = {name.upper(): value for name, value in os.environ.items()}
    names = [prefix.upper() + word for word in _DATABASE_WORDS] if prefix else []
    return next((values[name] for name in names if values.get(name)), "")


def check_not_socket(variable: str, text: str) -> None:
    """Raises InvalidInput if an address or a host stands for a Unix socket."""
    parts = read_postgres_address(text)
    hosts = [host for host, _ in parts.endpoints] if parts else [text]
    if any(host[:1] in ("", "/", "@") for host in hosts):
        raise InvalidInput(
            f"${variable} names a Unix socket, or no host",
            "the proxy that leads the program to its copy works only over TCP",
            f"the host localhost in {variable}, and a password if the server then asks for one",
        )


def find_source(variable: str, address: DependencyAddress, prefix: str = "") -> SourceDatabase:
    """Return the database at the address in a variable. `prefix` is how the variables of a host and
    a port both begin. Raises InvalidInput."""
    parts = read_postgres_address(address.text)
    if parts is None or address.driver.default_port not in (0, LIBPQ.default_port):
        raise InvalidInput(
            f"${variable} is not an address of PostgreSQL",
            "--postgres can copy no other kind of database",
            f"--dependency {variable} with --state and --reset, or an address such as"
            " postgresql://localhost:5432/shop",
        )
    if parts.service or os.environ.get("PGSERVICE"):
        raise InvalidInput(
            f"${variable} cannot be used together with a connection service",
            "the service file could lead the program around the proxy, to the real database",
            "an address without `service`, and unset PGSERVICE",
        )
    _check_plain(variable, parts, address.text)
    # For an address with a user and no database, drivers take the user's name.
    name = parts.database or database_beside(prefix) or os.environ.get("PGDATABASE") or parts.user
    if not name:
        why = "kcluster has to know which database it copies"
        raise InvalidInput(f"${variable} names no database", why, "export PGDATABASE=shop")
    user = parts.user or os.environ.get("PGUSER") or _system_user()
    password = parts.password or os.environ.get("PGPASSWORD", "")
    file_password = "" if password else _password_in_file(address, database=name, user=user)
    if _UNSENDABLE.search(name + user + password + file_password):
        what = f"the database, the user or the password of ${variable} cannot be sent"
        raise InvalidInput(what, "it has a NUL, or bytes that are not UTF-8", "%25 for each %")
    return SourceDatabase(
        variable=variable,
        host=address.host,
        port=address.port,
        name=name,
        user=user,
        password=password or file_password,
        is_password_from_file=bool(file_password),
    )


def _check_plain(variable: str, parts: PostgresAddress, text: str) -> None:
    """Raises InvalidInput if the program would insist on an encrypted connection."""
    what = f"${variable} requires an encrypted connection"
    why = "the proxy has to read each connection, to lead it to the copy of the database"
    settings = [parts.encryption_setting, *_CHANNEL_BINDING.findall(text)]
    if named := " and ".join(filter(None, settings)):
        raise InvalidInput(what, why, f"the address without {named}")
    tls_variables = [] if parts.has_tls_setting else ["PGSSLMODE", "PGREQUIRESSL"]
    for name in (*tls_variables, "PGGSSENCMODE", "PGCHANNELBINDING"):
        if requires_encryption(os.environ.get(name, "")):
            raise InvalidInput(f"{what}, because of {name}", why, f"unset {name}")


def _system_user() -> str:
    try:
        return getpass.getuser()
    except KeyError, OSError:  # A container may run with an id that has no name.
        raise InvalidInput("--postgres needs a user", "", "export PGUSER=postgres") from None


def _password_in_file(address: DependencyAddress, *, database: str, user: str) -> str:
    """Return the password that libpq would find for the source; empty if there is none.

    libpq itself would look for the name of a copy, or for the port of a relay."""
    path = Path(os.environ.get("PGPASSFILE") or Path.home() / ".pgpass")
    try:
        if path.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO):
            return ""  # libpq ignores a file that others may access.
        lines = path.read_text("utf-8", "surrogateescape").splitlines()
    except OSError:
        return ""
    wanted = (address.host, str(address.port), database, user)
    for match in filter(None, map(_PASSWORD_LINE.match, lines)):
        *fields, password = (re.sub(r"\\(.)", r"\1", text) for text in match.groups())
        if all(field in ("*", value) for field, value in zip(fields, wanted, strict=True)):
            return password
    return ""
