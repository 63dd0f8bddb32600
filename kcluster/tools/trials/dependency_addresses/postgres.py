"""Reads what an address says to a driver of PostgreSQL: the database, the user and TLS.

It divides an address as `parse_address` does, but also accepts a socket or several hosts.

Sources: "Connection Strings" in the manual of libpq, "Connection Parameters" in that of pgJDBC, and
"Connection String Parameters" in that of Npgsql.
"""

from __future__ import annotations

import re
import urllib.parse
from collections.abc import Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from kcluster.tools.trials.dependency_addresses.keyword_strings import (
    KEYWORD_STRING,
    split_keywords,
)
from kcluster.tools.trials.dependency_addresses.settings import (
    BRACED,
    HOST_KEYWORDS,
    PASSWORD_KEYWORDS,
    PORT_KEYWORDS,
    USER_KEYWORDS,
    Setting,
    Settings,
    unquote,
)
from kcluster.tools.trials.dependency_addresses.urls import QUERY, URL, scheme_words

_SCHEME_WORDS: Final = frozenset(
    {"postgres", "postgresql", "pgsql", "psql", "postgis", "pg", "pgx", "pgx5", "asyncpg", "ecto"}
)
_URL_IN_TEXT: Final = re.compile(r"""(?:jdbc:)?postgres(?:ql)?(?:\+\w+)?://[^\s"';]*""")
_QUOTED: Final = re.compile(r"""(?<=")[^"]*(?=")|(?<=')[^']*(?=')""")
_ENDPOINT_AND_PATH: Final = re.compile(r"(?P<endpoints>[^/=@\s]+)(?:/(?P<database>[^/?=]*))?")
_ENDPOINT: Final = re.compile(r"(?P<host>\[.*\]|[^:]*)(?::(?P<port>[0-9]*))?")
_DATABASE_KEYWORDS: Final = ("dbname", "database", "db")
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
    if url := URL.match(text):
        return _read_url(url)
    if endpoint := _ENDPOINT_AND_PATH.fullmatch(text):
        database = Setting(keyword="dbname", value=endpoint["database"] or "")
        return _from_settings(Settings(text, QUERY, [database]), endpoint["endpoints"])
    if not (KEYWORD_STRING.match(text) or text.startswith("pgsql:")):
        return None
    settings, *others = split_keywords(text)
    if settings.syntax is BRACED:  # Whichever quotes a driver of ODBC removes, the name is found.
        quotes = ("{}", '""', "''")
        settings = replace(BRACED, decode=lambda value: unquote(value, quotes)).split(text)
    for other in others:
        if other.syntax.separator == " " and re.fullmatch("[^;]+", other.value_of("host")):
            settings = other  # The semicolons are in a value of libpq.
    is_address = settings.has(*HOST_KEYWORDS, *_DATABASE_KEYWORDS)
    return _from_settings(settings, "") if is_address else None


def find_postgres_addresses(text: str) -> Iterator[PostgresAddress]:
    """Yield the URLs in a text, and the lists of keywords that are the text or quoted in it."""
    lists = [part for part in (text, *_QUOTED.findall(text)) if re.match(r"[\w :]+=", part)]
    yield from filter(None, map(read_postgres_address, [*_URL_IN_TEXT.findall(text), *lists]))


def requires_encryption(value: str) -> bool:
    """Whether this value of a setting such as `sslmode` forbids a plain connection."""
    return bool(_REQUIRING_VALUES.fullmatch(value.strip()))


def _read_url(url: re.Match[str]) -> PostgresAddress | None:
    words = scheme_words(url["scheme"])
    if not _SCHEME_WORDS.intersection(words):
        return None
    # Java decodes a plus sign as a blank, and libpq does not.
    decode = urllib.parse.unquote_plus if words[0] == "jdbc" else urllib.parse.unquote
    user, _, password = (url["credentials"] or "").partition(":")
    parts = {"user": user, "password": password, "dbname": url["database"]}
    if words[0] == "r2dbcs":
        parts["ssl"] = "true"
    items = [Setting(keyword=keyword, value=decode(value)) for keyword, value in parts.items()]
    query = "" if url["fragment"] else "&" + url.string[url.end() :]
    for item in replace(QUERY, decode=decode).split(query).items:
        if not item.keyword:  # pgJDBC takes `ssl` without a value for `ssl=true`.
            items += QUERY.split(f"{item.value}=true").items
        elif re.match(r"&\w+=", query[item.start - 1 :]):  # A driver may ignore other spellings.
            items.append(item)
    settings = Settings(query, QUERY, items)
    return _from_settings(settings, urllib.parse.unquote(url["endpoints"]))


def _from_settings(settings: Settings, endpoints: str) -> PostgresAddress:
    """`endpoints` has the hosts and ports that stand outside of the settings, with commas."""
    hosts = settings.value_of("hostaddr", *HOST_KEYWORDS, "socket")
    ports = settings.value_of(*PORT_KEYWORDS)
    written = [_split_endpoint(text) for text in endpoints.split(",")]
    if hosts:
        ports = ports or written[0][1]
        written = [_split_endpoint(text) for text in hosts.split(",")]
    tls_keywords = [keyword for keyword in _TLS_KEYWORDS if settings.value_of(keyword)]
    requiring = [
        f"{keyword}={settings.value_of(keyword)}"
        for keyword in (*tls_keywords[:1], "gssencmode")
        if requires_encryption(settings.value_of(keyword))
    ]
    return PostgresAddress(
        endpoints=tuple(
            (host, port.strip())
            for host, own_port in written
            for port in (own_port or ports).split(",")
        ),
        database=settings.value_of(*_DATABASE_KEYWORDS),
        user=settings.value_of(*USER_KEYWORDS),
        password=settings.value_of(*PASSWORD_KEYWORDS),
        service=settings.value_of("service"),
        has_tls_setting=bool(tls_keywords),
        encryption_setting=requiring[0] if requiring else "",
    )


def _split_endpoint(text: str) -> tuple[str, str]:
    """Divide HOST:PORT. A text with more colons is an IPv6 address without a port."""
    match = _ENDPOINT.fullmatch(text.strip())
    return (match["host"].strip("[]"), match["port"] or "") if match else (text.strip(), "")
