"""Chooses the syntax of an address, and completes its port."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from kcluster.tools.trials.dependency_addresses import environment, keyword_strings, oracle, urls
from kcluster.tools.trials.dependency_addresses.address import (
    ENDPOINT,
    HOST,
    LIBPQ,
    UNKNOWN_DRIVER,
    DependencyAddress,
    no_single_host_error,
    parse_port,
    read_endpoint,
)


def _parse_endpoint(text: str) -> DependencyAddress:
    """Read HOST:PORT, which a path may follow."""
    return read_endpoint(text, 0, len(text.partition("/")[0]))


_PARSERS: Final[dict[re.Pattern[str], Callable[[str], DependencyAddress]]] = {
    re.compile(r"(?i)jdbc:oracle:\w+:(?!//)|\(\s*description|//"): oracle.parse_oracle,
    urls.GO_MYSQL: urls.parse_go_mysql,
    urls.URL: urls.parse_url,
    re.compile(r"[a-z]+:\s*[A-Za-z][\w ]*="): keyword_strings.parse_pdo,
    re.compile(rf"{ENDPOINT}\s*,"): keyword_strings.parse_stack_exchange,
    re.compile(rf"(\w+=[^\s;,]*,\s*)+{HOST}:[0-9]+(,\s*\w+=[^\s;,]*)*$"): (
        keyword_strings.parse_stack_exchange
    ),
    keyword_strings.KEYWORD_STRING: keyword_strings.parse_keywords,
    re.compile(r"(?s)[\w$#]+/.*@"): oracle.parse_oracle,
    re.compile(rf"{ENDPOINT}(/|$)"): _parse_endpoint,
}
"""The parser of an address is the first whose pattern matches its beginning."""


def parse_address(text: str, *, is_postgres: bool = False) -> DependencyAddress:
    """Read a URL or a connection string. Raises AddressError unless it is certain which server the
    program would reach with it. With `is_postgres`, the user has said what kind of server it is, so
    its default port is known."""
    text = text.strip()
    parser = next((parser for pattern, parser in _PARSERS.items() if pattern.match(text)), None)
    if parser is None:
        raise no_single_host_error()
    address = parser(text)
    if is_postgres and address.driver == UNKNOWN_DRIVER and parser is not _parse_endpoint:
        address = replace(address, driver=LIBPQ)
    environment.check_hostaddr(address)
    return replace(address, port=address.port or environment.default_port(address))


def parse_host_and_port(host: str, port: str) -> DependencyAddress:
    """Read a host and a port that are given apart. Raises AddressError."""
    is_bare_ipv6 = host.count(":") > 1 and not host.startswith("[")
    text = f"[{host}]:{parse_port(port)}" if is_bare_ipv6 else f"{host}:{parse_port(port)}"
    address = read_endpoint(text, 0, len(text))
    environment.check_hostaddr(replace(address, driver=LIBPQ))  # The driver may be any.
    return address
