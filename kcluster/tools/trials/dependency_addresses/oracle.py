"""Reads Oracle's addresses.

Sources: "Understanding the Easy Connect Naming Method" in the Net Services Administrator's Guide,
and "URL Formats" in the reference of Oracle's JDBC driver.
"""

from __future__ import annotations

import re
from typing import Final

from msgspec.structs import replace

from kcluster.tools.trials.dependency_addresses.address import (
    ENDPOINT,
    HOST,
    AddressError,
    DependencyAddress,
    Driver,
    Edit,
    Password,
    no_single_host_error,
    parse_port,
    read_endpoint,
)

ORACLE: Final = Driver(1521)

_EASY_CONNECT: Final = re.compile(
    rf"(?P<slashes>(?:tcps?:)?//)?(?P<endpoint>{ENDPOINT})(?P<rest>[/:?].*)?", re.IGNORECASE
)
_DESCRIPTOR_HOST: Final = re.compile(rf"\(\s*HOST\s*=\s*({HOST})\s*\)", re.IGNORECASE)
_DESCRIPTOR_PORT: Final = re.compile(r"\(\s*PORT\s*=\s*([0-9]+)\s*\)", re.IGNORECASE)


def parse_oracle(text: str) -> DependencyAddress:
    """Read `[jdbc:oracle:thin:][USER/PASSWORD]@IDENTIFIER`. Raises AddressError."""
    identifier_start = text.rfind("@") + 1
    address = read_connect_identifier(text, identifier_start, len(text))
    start = text.find("/", 0, identifier_start) + 1
    if not start:
        return address
    password = Password.before_host(text, start, identifier_start - 1, lambda part: part.strip('"'))
    return replace(address, passwords=(password,))


def read_connect_identifier(text: str, start: int, end: int) -> DependencyAddress:
    """Return the address whose connect identifier is this part of the text. Raises AddressError."""
    if text.startswith("(", start):
        return _read_descriptor(text, start, end)
    if not (match := _EASY_CONNECT.fullmatch(text, start, end)):
        raise no_single_host_error()
    if not (match["slashes"] or match["port"] or (match["rest"] or "").startswith("/")):
        why = "its host may be an alias of tnsnames.ora, for which a proxy cannot stand"
        raise AddressError(why, "HOST:PORT/SERVICE in its place")
    return replace(read_endpoint(text, *match.span("endpoint")), driver=ORACLE)


def _read_descriptor(text: str, start: int, end: int) -> DependencyAddress:
    """Read `(DESCRIPTION=(ADDRESS=(PROTOCOL=tcp)(HOST=db)(PORT=1521))...)`."""
    hosts = list(_DESCRIPTOR_HOST.finditer(text, start, end))
    ports = list(_DESCRIPTOR_PORT.finditer(text, start, end))
    if len(hosts) != 1 or len(ports) != 1:
        raise no_single_host_error()
    return DependencyAddress(
        text=text,
        host=hosts[0][1].strip("[]"),
        port=parse_port(ports[0][1]),
        edits=(Edit(*hosts[0].span(1), "{host}"), Edit(*ports[0].span(1), "{port}")),
    )
