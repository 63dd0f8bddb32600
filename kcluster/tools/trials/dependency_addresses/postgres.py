"""Reads what an address says to a driver of PostgreSQL: the database, the user and TLS.

Unlike `parse_address`, this module also reads an address with a socket or with several hosts.

Sources: "Connection Strings" in the manual of libpq, "Connection Parameters" in that of pgJDBC, and
"Connection String Parameters" in that of Npgsql.
"""

from __future__ import annotations

import re
import urllib.parse
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from kcluster.tools.trials.dependency_addresses.keyword_strings import split_postgres_keywords
from kcluster.tools.trials.dependency_addresses.settings import HOST_KEYWORDS, PORT_KEYWORDS

_SCHEME_WORDS: Final = frozenset(
    {"postgres", "postgresql", "pgsql", "psql", "postgis", "pg", "pgx", "pgx5", "asyncpg", "ecto"}
)
"""A scheme may have several words, as in `postgresql+asyncpg` and `r2dbc:pool:postgresql`."""
_URL: Final = re.compile(
    r"(?P<scheme>[\w+.:-]+)://(?:(?P<credentials>[^/?#]*)@)?(?P<endpoints>[^/?#]*)"
    r"(?:/(?P<database>[^?#]*))?(?:\?(?P<query>.*))?",
    re.DOTALL,
)
_ENDPOINT_AND_PATH: Final = re.compile(r"(?P<endpoints>[^/=@\s]+)(?:/(?P<database>[^/?=]*))?")
_ENDPOINT: Final = re.compile(r"(?P<host>\[.*\]|[^:]*)(?::(?P<port>[0-9]*))?")
_DATABASE_KEYWORDS: Final = ("dbname", "database", "db")
_USER_KEYWORDS: Final = ("user", "username", "userid", "uid")
_PASSWORD_KEYWORDS: Final = ("password", "pwd", "psw")
_TLS_KEYWORDS: Final = ("sslmode", "ssl", "requiressl")
"""The first of these keywords that an address has decides."""
_REQUIRING_VALUES: Final = re.compile(r"(?i)required?|verify.?(ca|full)|no-verify|true|1|tunnel")
"""`no-verify` is a value of node-postgres, and `tunnel` one of R2DBC."""


class PostgresAddress(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of an address. A part that the address does not have is empty."""

    endpoints: tuple[tuple[str, str], ...]
    """The host and the port of each server. A host may be the directory of a Unix socket."""
    database: str = ""
    user: str = ""
    password: str = ""
    service: str = ""
    has_tls_setting: bool = False
    encryption_setting: str = ""
    """The setting that requires an encrypted connection, such as `sslmode=require`."""


def read_postgres_address(text: str) -> PostgresAddress | None:
    """Return the parts of an address, or None if it cannot be one of PostgreSQL."""
    text = text.strip()
    if url := _URL.match(text):
        return _read_url(url)
    if endpoint := _ENDPOINT_AND_PATH.fullmatch(text):
        return _from_settings({"dbname": endpoint["database"] or ""}, endpoint["endpoints"])
    settings = {setting.keyword: setting.value for setting in split_postgres_keywords(text)}
    if not settings.keys() & {*HOST_KEYWORDS, *_DATABASE_KEYWORDS}:
        return None
    return _from_settings(settings, "")


def requires_encryption(value: str) -> bool:
    """Whether this value of a setting such as `sslmode` forbids a plain connection."""
    return bool(_REQUIRING_VALUES.fullmatch(value.strip()))


def _read_url(url: re.Match[str]) -> PostgresAddress | None:
    words = re.split(r"[:+-]", url["scheme"].lower())
    if not _SCHEME_WORDS.intersection(words):
        return None
    # Java decodes a plus sign as a blank, and libpq does not.
    decode = urllib.parse.unquote_plus if words[0] == "jdbc" else urllib.parse.unquote
    user, _, password = (url["credentials"] or "").partition(":")
    settings = {
        "user": decode(user),
        "password": decode(password),
        "dbname": decode(url["database"] or ""),
    }
    if words[0] == "r2dbcs":
        settings["ssl"] = "true"
    for parameter in (url["query"] or "").split("&"):
        keyword, equals, value = parameter.partition("=")
        # pgJDBC takes `ssl` without a value for `ssl=true`.
        settings[keyword.lower().replace("_", "")] = decode(value) if equals else "true"
    return _from_settings(settings, urllib.parse.unquote(url["endpoints"]))


def _from_settings(settings: Mapping[str, str], endpoints: str) -> PostgresAddress:
    """`endpoints` has the hosts and ports that stand outside of the settings, with commas."""
    hosts = _first_value(settings, ["hostaddr", *sorted(HOST_KEYWORDS), "socket"])
    ports = _first_value(settings, sorted(PORT_KEYWORDS))
    written = [_split_endpoint(text) for text in endpoints.split(",")]
    if hosts:
        ports = ports or written[0][1]
        written = [_split_endpoint(text) for text in hosts.split(",")]
    tls_keywords = [keyword for keyword in _TLS_KEYWORDS if settings.get(keyword)]
    requiring = [
        f"{keyword}={settings[keyword]}"
        for keyword in (*tls_keywords[:1], "gssencmode")
        if requires_encryption(settings.get(keyword, ""))
    ]
    return PostgresAddress(
        endpoints=tuple(
            (host, port.strip())
            for host, own_port in written
            for port in (own_port or ports).split(",")
        ),
        database=_first_value(settings, _DATABASE_KEYWORDS),
        user=_first_value(settings, _USER_KEYWORDS),
        password=_first_value(settings, _PASSWORD_KEYWORDS),
        service=settings.get("service", ""),
        has_tls_setting=bool(tls_keywords),
        encryption_setting=requiring[0] if requiring else "",
    )


def _split_endpoint(text: str) -> tuple[str, str]:
    """Divide HOST:PORT. A text with more colons is an IPv6 address without a port."""
    match = _ENDPOINT.fullmatch(text.strip())
    return (match["host"].strip("[]"), match["port"] or "") if match else (text.strip(), "")


def _first_value(settings: Mapping[str, str], keywords: Sequence[str]) -> str:
    return next((settings[keyword] for keyword in keywords if settings.get(keyword)), "")
