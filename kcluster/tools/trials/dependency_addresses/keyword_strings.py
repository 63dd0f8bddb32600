"""Reads the connection strings of libpq, ADO.NET, ODBC, PDO and StackExchange.Redis."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Sequence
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
    Syntax,
    find_passwords,
    read_server,
    unquote,
    value_of,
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

_SEMICOLON_SEPARATOR: Final = re.compile(r";[\w ]+=|;$")
_SQL_SERVER_KEYWORDS: Final = frozenset({"trustedconnection", "multipleactiveresultsets"})
"""Only SQL Server's drivers know these keywords. Other keywords, such as `Initial Catalog`, are
also known to the drivers of MySQL or PostgreSQL."""


def parse_keywords(text: str) -> DependencyAddress:
    """Read a string whose settings are separated by blanks or by semicolons. A password may contain
    either, but only the right syntax finds a host. Raises AddressError."""
    has_semicolons = _SEMICOLON_SEPARATOR.search(text)
    likely = _parse_ado_net if has_semicolons else _parse_libpq
    other = _parse_libpq if has_semicolons else _parse_ado_net
    try:
        return likely(text)
    except AddressError:
        with contextlib.suppress(AddressError):
            address = other(text)
            if address.port or address.driver.default_port:
                return address
        raise


def split_postgres_keywords(text: str) -> list[Setting]:
    """Return the settings of a string of libpq, Npgsql or PDO's driver pgsql. The list is empty
    for a text in another syntax."""
    if text.startswith("pgsql:"):
        return _LIBPQ.split(text.replace(";", " "), len("pgsql:"))
    if not re.match(r"[\w ]+=", text):
        return []
    with_blanks = _LIBPQ.split(text)
    if not _SEMICOLON_SEPARATOR.search(text):
        return with_blanks
    # A password of libpq may contain a semicolon, but only the right syntax finds a whole host.
    host = value_of(with_blanks, "host")
    return with_blanks if host and ";" not in host else _ADO_NET.split(text)


def _parse_libpq(text: str, start: int = 0) -> DependencyAddress:
    settings = _LIBPQ.split(text, start)
    _LIBPQ.check_complete(settings)
    address = read_server(text, settings, _LIBPQ)
    if any(
        text.startswith("host", setting.start) and setting.keyword == "host" for setting in settings
    ):
        return replace(address, driver=LIBPQ, service=value_of(settings, "service"))
    return address  # libpq knows neither `Host` nor `server`.


def _parse_ado_net(text: str) -> DependencyAddress:
    is_odbc = re.search(r"(?i)(^|;)\s*driver\s*=", text)
    return _parse_semicolons(text, 0, BRACED if is_odbc else _ADO_NET)


def _parse_semicolons(text: str, start: int, syntax: Syntax) -> DependencyAddress:
    settings = syntax.split(text, start)
    syntax.check_complete(settings)
    source = syntax.find(settings, {"datasource", "dbq"})
    if source and re.search(r"/|^\(\s*desc", source.value, re.IGNORECASE):
        return _read_oracle_setting(text, source, settings)
    address = read_server(text, settings, syntax)
    server = syntax.find(settings, HOST_KEYWORDS)
    is_sql_server = (
        (server and server.value.lower().startswith("tcp:"))
        or "sql server" in value_of(settings, "driver").lower()
        or any(setting.keyword in _SQL_SERVER_KEYWORDS for setting in settings)
    )
    return _as_sql_server(address) if is_sql_server else address


def _as_sql_server(address: DependencyAddress) -> DependencyAddress:
    """Give an address the default port of SQL Server, whose drivers know no keyword for a port."""
    if address.port:
        return address
    host = address.edits[0]
    return replace(address, driver=SQL_SERVER, edits=(Edit(host.start, host.end, "{host},{port}"),))


def _read_oracle_setting(
    text: str, source: Setting, settings: Sequence[Setting]
) -> DependencyAddress:
    start = text.find(source.value, source.value_start, source.end)
    if start < 0:
        raise no_single_host_error()
    address = oracle.read_connect_identifier(text, start, start + len(source.value))
    if not address.port and not source.value.startswith(("//", "(")):
        address = replace(address, driver=Driver())  # `data/shop.db` is a file of SQLite.
    return replace(address, passwords=find_passwords(text, settings))


def parse_pdo(text: str) -> DependencyAddress:
    """Read a DSN of PHP's PDO, which begins with the name of a driver. Raises AddressError."""
    driver = text.partition(":")[0]
    start = len(driver) + 1
    if driver == "pgsql":  # PDO replaces all semicolons, and gives the string to libpq.
        return replace(_parse_libpq(text.replace(";", " "), start), text=text)
    if driver == "sqlsrv":
        return _as_sql_server(_parse_semicolons(text, start, BRACED))
    if driver == "odbc":
        return _parse_semicolons(text, start, BRACED)
    settings = _PDO.split(text, start)
    _PDO.check_complete(settings)
    if driver == "oci":
        source = _PDO.find(settings, {"dbname"})
        if source:
            return _read_oracle_setting(text, source, settings)
    address = read_server(text, settings, _PDO)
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
    endpoints = [setting for setting in settings if not setting.keyword]
    if len(endpoints) != 1:
        _STACK_EXCHANGE.check_complete(settings)
        raise no_single_host_error()
    if value_of(settings, "servicename"):
        raise AddressError(
            "the driver asks Sentinel for another host", "the address of the primary"
        )
    [endpoint] = endpoints
    # The endpoint ends a password before it, as the keyword of a host does.
    renamed_settings = [
        replace(setting, keyword="host") if setting is endpoint else setting for setting in settings
    ]
    has_tls = value_of(settings, "ssl").lower() == "true"
    default_port = 6380 if has_tls else 6379
    # The library turns TLS on by itself for the hosts of Azure.
    is_certain = value_of(settings, "ssl") or not re.search(r"\.(azure|windows)\.", endpoint.value)
    return replace(
        read_endpoint(text, endpoint.start, endpoint.end),
        passwords=find_passwords(text, renamed_settings),
        driver=Driver(default_port) if is_certain else Driver(),
    )
