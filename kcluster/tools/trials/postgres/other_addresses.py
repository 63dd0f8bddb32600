"""Finds the other ways on which a program or a command could reach the source, around the relay.

A second address of the source is refused. libpq's own variables are led to the relay instead,
because users set them for their credentials. An address in a file cannot be seen from here.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Mapping
from typing import Final

from kcluster.errors import InvalidInput
from kcluster.tools.trials.dependency_addresses.address import LIBPQ
from kcluster.tools.trials.dependency_addresses.postgres import (
    PostgresAddress,
    find_postgres_addresses,
    read_postgres_address,
)
from kcluster.tools.trials.dependency_addresses.settings import HOST_WORDS
from kcluster.tools.trials.postgres.source import SourceDatabase, database_beside

_PART: Final = re.compile(r"""[^\s=:/@,;"']+""")
_HOST_VARIABLE: Final = re.compile(rf"(?i)(?P<prefix>\w+?)({'|'.join(HOST_WORDS)})")
_DATABASE_PREFIX: Final = re.compile(r"(?i)DB|DATABASE|PG|POSTGRES|SQL")
"""Without such a word or a port, APP_HOST and APP_NAME would be taken for a database."""
_DESCRIBING_VARIABLES: Final = ("PYTEST_CURRENT_TEST", "SUDO_COMMAND", "npm_lifecycle_script")
"""These variables only quote what has started kcluster."""
_WHY: Final = "a connection to it would go around the proxy, and change the real database"


def check_variables(source: SourceDatabase, led_variables: Collection[str]) -> None:
    """Raises InvalidInput if a variable names the source, unless it is one of the `led_variables`,
    which `--postgres` leads to a copy."""
    for name, value in os.environ.items():
        if name in led_variables or name in _DESCRIBING_VARIABLES:
            continue
        what = f"${name} names {source.title}, too"
        address = read_postgres_address(value)
        # WRITE_URL may have the server, and WRITE_DB the name.
        prefix = name[: name.rfind("_") + 1] if "://" in value else ""
        if address and _names_source(address, source, database_beside(prefix)):
            raise InvalidInput(what, _WHY, f"--postgres {name} as well, or unset {name}")
        if any(_names_source(address, source) for address in find_postgres_addresses(value)):
            raise InvalidInput(what, _WHY, f"remove the address from {name}")
        match = _HOST_VARIABLE.fullmatch(name)
        if not match or name == "PGHOST" or database_beside(match["prefix"]) != source.name:
            continue
        port_name = match["prefix"] + ("PORT" if name.isupper() else "Port")
        port = os.environ.get(port_name, "")
        is_database = port or _DATABASE_PREFIX.search(match["prefix"])
        if value and is_database and _is_server(source, value, port):
            hint = f"--postgres {name}:{port_name} as well, or unset {name}"
            raise InvalidInput(what, _WHY, hint)


def check_texts(source: SourceDatabase, texts: Mapping[str, Collection[str]]) -> None:
    """Raises InvalidInput if the address of the source stands in the words of the program or in a
    command. The keys of `texts` say where the words are from."""
    for place, words in texts.items():
        addresses = [address for word in words for address in find_postgres_addresses(word)]
        has_address = any(_names_source(address, source) for address in addresses)
        # The parts may also stand apart, as in `--port 5432 --dbname shop`.
        has_parts = {str(source.port), source.name} <= set(_PART.findall(" ".join(words)))
        if has_address or (has_parts and not addresses):
            raise InvalidInput(
                f"{place} has the address of {source.title}",
                _WHY,
                f"${source.variable} within single quotes, as in sh -c '... ${source.variable}',"
                " so that each run puts in the address of its copy",
            )


def check_dependency(source: SourceDatabase, variable: str, text: str, prefix: str) -> None:
    """Raises InvalidInput if the address of a `--dependency` may lead to the source. `prefix` is
    how the variables of its host and its port both begin."""
    address = read_postgres_address(text)
    if address and _names_source(address, source, database_beside(prefix) or source.name):
        raise InvalidInput(
            f"${variable} of --dependency may lead to {source.title}",
            "its proxy would let the program change the real database",
            f"--postgres in place of --dependency for {variable}",
        )


def do_defaults_lead_to(source: SourceDatabase) -> bool:
    """Whether libpq reaches the source's server without an address, so that PGHOST and PGPORT
    should lead to the relay."""
    if os.environ.get("PGDATABASE", "") not in ("", source.name):
        return False
    if not _is_server(source, os.environ.get("PGHOST", ""), os.environ.get("PGPORT", "")):
        return False
    if any(os.environ.get(name) for name in ("PGHOST", "PGPORT", "PGDATABASE")):
        return True
    # A new PGPORT would also change the addresses of other databases that have no port.
    return not any(
        address.database != source.name and not all(port for _, port in address.endpoints)
        for value in os.environ.values()
        for address in find_postgres_addresses(value)
    )


def _names_source(address: PostgresAddress, source: SourceDatabase, name_beside: str = "") -> bool:
    """An address without a database may get it from the driver, or have the `name_beside` it."""
    default_name = address.user and (os.environ.get("PGDATABASE") or address.user)
    names = [address.database] if address.database else [default_name, name_beside]
    return source.name in names and any(_is_server(source, *pair) for pair in address.endpoints)


def _is_server(source: SourceDatabase, host: str, port: str) -> bool:
    """Whether a driver may reach the source's server with this host and port, which may be empty.
    Only some drivers take what is missing from PGHOST and PGPORT."""
    ports = [port.strip()] if port else [str(LIBPQ.default_port), os.environ.get("PGPORT", "")]
    hosts = [host] if host else ["", os.environ.get("PGHOST", "")]
    return str(source.port) in ports and any(
        source.is_served_at(candidate, source.port) for candidate in hosts
    )
