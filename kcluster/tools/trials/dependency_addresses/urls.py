"""Reads URLs, also those of JDBC and Prisma, and the DSN of Go's MySQL driver."""

from __future__ import annotations

import re
import urllib.parse
from typing import Final

from msgspec.structs import replace

from kcluster.tools.trials.dependency_addresses.address import (
    ENDPOINT,
    HOST,
    LIBPQ,
    SQL_SERVER,
    UNKNOWN_DRIVER,
    AddressError,
    DependencyAddress,
    Driver,
    Edit,
    Password,
    read_endpoint,
)
from kcluster.tools.trials.dependency_addresses.oracle import ORACLE
from kcluster.tools.trials.dependency_addresses.settings import (
    BRACED,
    PORT_KEYWORDS,
    Setting,
    Settings,
    Syntax,
    named_instance_error,
)

_URL_FORM: Final = (
    r"(?P<scheme>[\w+.:-]+)://"
    r"(?P<authority>(?:(?P<credentials>[^/#{ends}]*)@)?(?P<endpoints>[^/#{ends}]*))"
    r"(?P<path>/?(?P<database>[^#{ends}]*)(?P<fragment>[^{ends}]*))(?P<separator>.?)"
)
"""A URL up to its settings, which begin after one of the characters in `ends`."""
URL: Final = re.compile(_URL_FORM.format(ends="?"))
_JDBC_URL: Final = re.compile(r"(?i)(?=jdbc[:+-])" + _URL_FORM.format(ends="?;"))
GO_MYSQL: Final = re.compile(
    r"(?:mysql://)?(?:[^:=]*(?::(?P<password>.*))?@)?tcp[46]?\((?P<endpoint>[^()]*)\)(?:/.*)?$",
    re.DOTALL,
)
"""See `ParseDSN` of go-sql-driver/mysql. A password needs no escaping."""

_MYSQL: Final = Driver(3306, "MYSQL_TCP_PORT")
_DRIVERS: Final = {
    "postgres": LIBPQ,
    "postgresql": LIBPQ,
    "mysql": _MYSQL,
    "mysql2": _MYSQL,
    "mariadb": _MYSQL,
    "redis": Driver(6379),
    "rediss": Driver(6379),
    "valkey": Driver(6379),
    "mongodb": Driver(27017),
    "sqlserver": SQL_SERVER,
    "oracle": ORACLE,
    "amqp": Driver(5672),
    "amqps": Driver(5671),
}
"""The drivers by a word of the scheme."""
_WEB_PORTS: Final = {"http": 80, "https": 443, "ws": 80, "wss": 443}
"""These names count only as the whole scheme: `clickhouse+http` has another port."""
_FILE_KEYWORDS: Final = frozenset({"readdefaultfile", "readdefaultgroup", "optionfiles"})
"""With these keywords, MySQL's drivers may take the port from an option file."""

QUERY: Final = Syntax(
    separator="&",
    value=r"[^&]*",
    decode=urllib.parse.unquote,
    password_hint="the password with percent-encoding: %40 for @, %2F for /, %3F for ?, %23 for #,"
    " %26 for & and %3B for ;",
)
_SQL_SERVER_AUTHORITY: Final = re.compile(
    rf"(?P<host>{HOST})?(?P<instance>\\[\w$]+)?(?::(?P<port>[0-9]+))?(?=;[\w ]+=|;?$)"
)


def parse_url(text: str) -> DependencyAddress:
    """Read `SCHEME://[USER:PASSWORD@]HOST[:PORT][/PATH][?QUERY]`. JDBC may have properties after a
    semicolon in place of the query. Raises AddressError."""
    url = _JDBC_URL.match(text) or URL.match(text)
    assert url
    scheme = url["scheme"].lower()
    words = scheme_words(scheme)
    start, end = url.span("authority")
    if "srv" in words or "sentinel" in words:
        why = "with this scheme, the driver asks DNS or Sentinel for other hosts"
        raise AddressError(why, "the address of one server")
    if "sqlserver" in words and (authority := _SQL_SERVER_AUTHORITY.match(text, start)):
        return _parse_sql_server_url(text, authority)
    is_java = words[0] in ("jdbc", "r2dbc")
    settings = (BRACED if url["separator"] == ";" else QUERY).split(text, url.end())
    is_web = scheme in _WEB_PORTS
    if not (is_web and re.fullmatch(r"[\w.-]+\.\w+:[0-9]+", text[start:end])):
        _check_end_of_password(text, start, end, settings)
    if not is_web:
        settings.check_no_other_server({"host", *PORT_KEYWORDS})
    host_start = url.start("endpoints")
    driver = _driver_of(scheme, path=url["path"].strip("/"), settings=settings)
    takes_token = is_web or scheme.startswith("redis")
    password = _user_password(text, start, host_start - 1, takes_token=takes_token)
    return replace(
        read_endpoint(text, host_start, end),
        passwords=(*password, *settings.passwords()),
        driver=Driver(driver.default_port) if is_java else driver,  # Java reads no variable.
        service=settings.value_of("service") if driver is LIBPQ else "",
    )


def scheme_words(scheme: str) -> list[str]:
    """A scheme may have several words, as in `postgresql+asyncpg` and `r2dbc:pool:postgresql`."""
    return re.split(r"[:+-]", scheme.lower())


def _driver_of(scheme: str, path: str, settings: Settings) -> Driver:
    if scheme in _WEB_PORTS:
        return Driver(_WEB_PORTS[scheme])
    driver = next(filter(None, map(_DRIVERS.get, scheme_words(scheme))), UNKNOWN_DRIVER)
    # The path of go-mssqldb is an instance, and a lone host of SQLAlchemy is an alias of Oracle.
    has_instance = settings.has("instance") or (scheme == "sqlserver" and path)
    is_alias = driver is ORACLE and not path and not settings.has("servicename")
    return UNKNOWN_DRIVER if has_instance or is_alias or settings.has(*_FILE_KEYWORDS) else driver


def _check_end_of_password(text: str, start: int, end: int, settings: Settings) -> None:
    """Raises AddressError if the authority, from `start` to `end`, may be only a user and the
    beginning of a password, as in `postgresql://shop:12/34@db`."""
    authority = text[start:end]
    if ":" not in authority or re.fullmatch(r"(localhost|[0-9.]+|\[.*\])(:[0-9]+)?", authority):
        return
    for match in re.compile(rf"@{ENDPOINT}(?=[/?#,]|$)").finditer(text, end):
        around = [item for item in settings.items if item.start < match.start() < item.end]
        if not any(setting.is_known for setting in around):
            raise QUERY.ambiguity_error()


def _user_password(text: str, start: int, end: int, *, takes_token: bool) -> tuple[Password, ...]:
    """Return the password of the USER:PASSWORD in this part of the text, if it has one. With
    `takes_token`, a part without a colon is a secret, too."""
    colon = text.find(":", start, end)
    if colon < 0 and not (takes_token and start < end):
        return ()
    return (Password.before_host(text, max(colon + 1, start), end, urllib.parse.unquote),)


def _parse_sql_server_url(text: str, authority: re.Match[str]) -> DependencyAddress:
    r"""Read `sqlserver://[HOST[\INSTANCE][:PORT]][;PROPERTY=VALUE]...`, as JDBC and Prisma have it.
    The properties `serverName` and `portNumber` can take the places of the host and the port."""
    properties = BRACED.split(text, authority.end())
    _check_end_of_password(text, authority.start(), authority.end(), properties)
    settings = [
        Setting(keyword=name, value=authority[name], start=start, value_start=start, end=end)
        for name in ("host", "port")
        for start, end in [authority.span(name)]
        if authority[name]
    ]
    if authority["host"]:
        properties.check_no_other_server({"servername"})
    if authority["port"]:
        properties.check_no_other_server(PORT_KEYWORDS)
    address = replace(properties, items=[*settings, *properties.items]).read_server()
    if address.port:
        return address
    if authority["instance"] or properties.value_of("instancename"):
        raise named_instance_error()
    if authority["host"]:
        address = replace(address, edits=(Edit(*authority.span(), "{host}:{port}"),))
    return replace(address, driver=SQL_SERVER)


def parse_go_mysql(text: str) -> DependencyAddress:
    """Read a text that matches `GO_MYSQL`. Raises AddressError."""
    match = GO_MYSQL.match(text)
    assert match
    address = replace(read_endpoint(text, *match.span("endpoint")), driver=Driver(3306))
    if not match["password"]:
        return address
    password = Password(*match.span("password"), frozenset({match["password"]}))
    return replace(address, passwords=(password,))
