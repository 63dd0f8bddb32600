"""Finds the host and the port in the address of a database or an HTTP service, and replaces them.

An address often has a password, so no error here repeats any part of it.
"""

from __future__ import annotations

import contextlib
import re
import socket
import urllib.parse
from collections.abc import Iterable
from typing import Final

import msgspec

LOOPBACK: Final = ("127.0.0.1", "::1")
"""The addresses on which a relay listens."""

DEFAULT_PORTS: Final = {
    **dict.fromkeys(("postgres", "postgresql"), 5432),
    **dict.fromkeys(("mysql", "mariadb", "tcp"), 3306),
    **dict.fromkeys(("redis", "rediss", "valkey"), 6379),
    "mongodb": 27017, "sqlserver": 1433, "oracle": 1521, "http": 80, "https": 443,
}  # fmt: skip

_PLACE: Final = (
    r"(?P<host>\[[0-9a-f:.]+\]|(?:[\w-]{1,63}\.)*[\w-]{1,63}\.?)(?::(?P<port>[0-9]{1,5}))?"
)
_FORMS: Final = (
    rf"(?P<scheme>jdbc:oracle):\w+:[^@]*@(?://)?{_PLACE}(?=[/:]|$)",
    rf"(?P<scheme>jdbc:[\w:-]+)://(?:[^/?#;]*@)?{_PLACE}(?=[/?;]|$)",
    rf"(?P<scheme>[\w+.:-]+)://(?:[^/?#]*@)?{_PLACE}(?=[/?#]|$)",
    rf"(?:.*@)?(?P<scheme>tcp)\({_PLACE}(?=\))",  # the DSN of go-sql-driver/mysql
    rf"(?P<scheme>){_PLACE}(?=/|$)",
)
_HOST_KEYWORD: Final = r"(?i)(?:^|[\s;])(host|server)\s*=\s*([\w.-]+)(?=[\s;]|$)"
_PORT_KEYWORD: Final = r"(?i)(?:^|[\s;])port\s*=\s*([0-9]{1,5})(?=[\s;]|$)"
_OTHER_PLACE: Final = r"(?i)[?&](host|port|(unix_)?socket)=|\bhostaddr\s*="
"""These parameters of libpq and of MySQL's drivers override the host or the port."""
_PASSWORDS: Final = (
    r"(?i)(?:password|pwd|secret|token|api[_-]?key)\s*=\s*(?:'([^']+)'|([^\s;&]+))",
    r"://[^:/]*:([^/]+)@|^[^:/]*:(.+)@tcp\(|^jdbc:oracle:[^/@]*/(.+)@",
)


class DependencyAddress(msgspec.Struct, frozen=True):
    """The address of a database or HTTP service, split around its host and port. The full string is
    `before`, the host, `between`, the port, and `after`."""

    before: str
    host: str
    between: str
    port: int
    after: str

    def via_relay(self, relay_port: int) -> str:
        """Return the address with the relay's host and port. A host name that resolves to loopback
        stays, because TLS may check it."""
        host = LOOPBACK[0]
        with contextlib.suppress(OSError, UnicodeError):
            if all(info[4][0] in LOOPBACK for info in socket.getaddrinfo(self.host, None)):
                host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.before}{host}{self.between}{relay_port}{self.after}"


def parse_address(text: str) -> DependencyAddress:
    """Find the host and port in a URL or connection string. Raises ValueError, which says why the
    address cannot be given a relay."""
    text = text.strip()
    if re.search(_OTHER_PLACE, text):
        raise ValueError("a parameter names another host, port or socket")
    if match := next(filter(None, (re.match(form, text, re.IGNORECASE) for form in _FORMS)), None):
        words = re.split("[:+]", match["scheme"].lower())
        if "srv" in words:
            raise ValueError("with +srv, the driver asks DNS for other hosts")
        port = int(match["port"] or next(filter(None, map(DEFAULT_PORTS.get, words)), 0))
        before, after = text[: match.start("host")], text[match.end() :]
        address = DependencyAddress(before, match["host"].strip("[]"), ":", port, after)
    else:
        address = _parse_key_value_address(text)
    if not 0 < address.port < 1 << 16:
        raise ValueError("it needs a port from 1 to 65535")
    return address


def _parse_key_value_address(text: str) -> DependencyAddress:
    """Read the form of libpq, `host=db port=5432`, or that of ADO.NET, `Host=db;Port=5432`."""
    rest = re.sub(_PORT_KEYWORD, "", text).lstrip("; ")
    if not (host := re.search(_HOST_KEYWORD, rest)):
        raise ValueError("it is neither HOST:PORT nor a URL with one host, and no file or socket")
    ports = re.findall(_PORT_KEYWORD, text) or [DEFAULT_PORTS["postgres"] * (host[1] != "Server")]
    between = ";Port=" if re.search(r";\s*\w[\w ]*=", text) else " port="
    before, after = rest[: host.start(2)], rest[host.end() :]
    return DependencyAddress(before, host[2], between, int(ports[-1]), after)


def find_passwords(text: str) -> set[str]:
    """The passwords in an address, as they are written and as a driver decodes them."""
    found = {group for form in _PASSWORDS for match in re.findall(form, text) for group in match}
    return (found | {*map(urllib.parse.unquote, found)}) - {""}


def without_passwords(text: str, passwords: Iterable[str]) -> str:
    for password in sorted(passwords, key=len, reverse=True):
        text = text.replace(password, "***")
    return text
