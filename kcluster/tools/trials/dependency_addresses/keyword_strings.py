"""Reads the connection strings of libpq, ADO.NET, ODBC, PDO and StackExchange.Redis."""

from __future__ import annotations

import contextlib
import re
from typing import Final

from msgspec.structs import replace

from kcluster.tools.trials.dependency_addresses import oracle
from kcluster.tools.trials.dependency_addresses.address import (
    LIBPQ,
    SQL_SERVER,
    AddressError,
    DependencyAddress,
    Driver,
    Edit,
    no_single_host_error,
    read_endpoint,
)
from kcluster.tools.trials.dependency_addresses.settings import (
    BRACED,
    HOST_KEYWORDS,
    Setting,
    Settings,
    Syntax,
    unquote,
)


def _decode_libpq_value(value: str) -> str:
    is_quoted = len(value) > 1 and value[0] == value[-1] == "'"
    return re.sub(r"(?s)\\(.)", r"\1", value[1:-1] if is_quoted else value)


_LIBPQ: Final = Syntax(
    separator=" ",
    value=r"'(?:[^'\\]|\\.)*'|(?:[^\s\\]|\\.?)*",
    decode=_decode_libpq_value,
    password_hint="the password in single quotes, with a backslash before each quote and backslash",
)
"""See "Keyword/Value Connection Strings" in the manual of PostgreSQL."""
_ADO_NET: Final = Syntax(
    separator=";",
    value=r"""(?:"(?:[^"]|"")*"|'(?:[^']|'')*')(?=\s*(?:;|$))|[^;]*""",
    decode=lambda value: unquote(value, ['""', "''"]),
    password_hint="the password in double quotes, with each double quote in it doubled",
)
"""See the remarks on `SqlConnection.ConnectionString`."""
_PDO: Final = Syntax(
    separator=";",
    value=r"(?:[^;]|;;)*",
    decode=lambda value: value.replace(";;", ";"),
    password_hint="each ; in the password doubled",
)
_STACK_EXCHANGE: Final = Syntax(
    separator=",",
    value=r"[^,]*",
    password_hint="one host, and a password without a comma, which this syntax cannot express",
)

KEYWORD_STRING: Final = re.compile(r"[\w ]+=")
_SEMICOLON_SEPARATOR: Final = re.compile(r";[\w ]+=|;$")
_SQL_SERVER_KEYWORDS: Final = frozenset({"trustedconnection", "multipleactiveresultsets"})
"""Only SQL Server's drivers know these keywords. Other keywords, such as `Initial Catalog`, are
also known to the drivers of MySQL or PostgreSQL."""


def split_keywords(text: str) -> list[Settings]:
    """Return the ways in which a list of keywords can be divided, the most likely one first. A
    password may contain blanks and semicolons, but only the right syntax finds a host."""
    driver = "" if KEYWORD_STRING.match(text) else text.partition(":")[0]
    start = len(driver) + 1
    if driver == "pgsql":  # PDO replaces all semicolons, and gives the string to libpq.
        return [_LIBPQ.split(text.replace(";", " "), start)]
    if driver:
        return [(BRACED if driver in ("sqlsrv", "odbc") else _PDO).split(text, start)]
    is_odbc = re.search(r"(?i)(^|;)\s*driver\s*=", text)
    readings = [_LIBPQ.split(text), (BRACED if is_odbc else _ADO_NET).split(text)]
    return readings[::-1] if _SEMICOLON_SEPARATOR.search(text) else readings


def parse_keywords(text: str) -> DependencyAddress:
    """Read a string whose settings are separated by blanks or semicolons. Raises AddressError."""
    likely, other = split_keywords(text)
    try:
        return _read_settings(likely)
    except AddressError:
        with contextlib.suppress(AddressError):
            address = _read_settings(other)
            if address.port or address.driver.default_port:
                return address
        raise


def _read_settings(settings: Settings) -> DependencyAddress:
    settings.check_complete()
    return _read_libpq(settings) if settings.syntax is _LIBPQ else _read_semicolons(settings)


def _read_libpq(settings: Settings) -> DependencyAddress:
    address = settings.read_server()
    hosts = [setting for setting in settings.items if setting.keyword == "host"]
    if any(settings.text.startswith("host", host.start) for host in hosts):
        return replace(address, driver=LIBPQ, service=settings.value_of("service"))
    return address  # libpq knows neither `Host` nor `server`.


def _read_semicolons(settings: Settings) -> DependencyAddress:
    source = settings.find({"datasource", "dbq"})
    if source and re.search(r"/|^\(\s*desc", source.value, re.IGNORECASE):
        return _read_oracle_setting(source, settings)
    address = settings.read_server()
    server = settings.find(HOST_KEYWORDS)
    is_sql_server = (
        (server and server.value.lower().startswith("tcp:"))
        or "sql server" in settings.value_of("driver").lower()
        or settings.has(*_SQL_SERVER_KEYWORDS)
    )
    return _as_sql_server(address) if is_sql_server else address


def _as_sql_server(address: DependencyAddress) -> DependencyAddress:
    """Give an address the default port of SQL Server, whose drivers know no keyword for a port."""
    if address.port:
        return address
    host = address.edits[0]
    return replace(address, driver=SQL_SERVER, edits=(Edit(host.start, host.end, "{host},{port}"),))


def _read_oracle_setting(source: Setting, settings: Settings) -> DependencyAddress:
    start = settings.text.find(source.value, source.value_start, source.end)
    if start < 0:
        raise no_single_host_error()
    address = oracle.read_connect_identifier(settings.text, start, start + len(source.value))
    if not address.port and not source.value.startswith(("//", "(")):
        address = replace(address, driver=Driver())  # `data/shop.db` is a file of SQLite.
    return replace(address, passwords=settings.passwords())


def parse_pdo(text: str) -> DependencyAddress:
    """Read a DSN of PHP's PDO, which begins with the name of a driver. Raises AddressError."""
    driver = text.partition(":")[0]
    [settings] = split_keywords(text)
    if settings.syntax is not _PDO:
        address = replace(_read_settings(settings), text=text)
        return _as_sql_server(address) if driver == "sqlsrv" else address
    settings.check_complete()
    if driver == "oci" and (source := settings.find({"dbname"})):
        return _read_oracle_setting(source, settings)
    address = settings.read_server()
    if driver != "mysql":
        return address
    if address.host == "localhost":
        why = "for the host localhost, PDO connects to MySQL's Unix socket and ignores the port"
        raise AddressError(why, "host=127.0.0.1")
    return replace(address, driver=Driver(3306))


def parse_stack_exchange(text: str) -> DependencyAddress:
    """Read a configuration string of StackExchange.Redis: endpoints and options, separated by
    commas. Raises AddressError."""
    settings = _STACK_EXCHANGE.split(text)
    endpoints = [setting for setting in settings.items if not setting.keyword]
    if len(endpoints) != 1:
        settings.check_complete()
        raise no_single_host_error()
    if settings.value_of("servicename"):
        raise AddressError(
            "the driver asks Sentinel for another host", "the address of the primary"
        )
    [endpoint] = endpoints
    # The endpoint ends a password before it, as the keyword of a host does.
    items = [replace(setting, keyword=setting.keyword or "host") for setting in settings.items]
    has_tls = settings.value_of("ssl").lower() == "true"
    default_port = 6380 if has_tls else 6379
    # The library turns TLS on by itself for the hosts of Azure.
    is_certain = settings.value_of("ssl") or not re.search(r"\.(azure|windows)\.", endpoint.value)
    return replace(
        read_endpoint(text, endpoint.start, endpoint.end),
        passwords=replace(settings, items=items).passwords(),
        driver=Driver(default_port) if is_certain else Driver(),
    )
