"""The address of a dependency, with the places of its host, its port and its passwords."""

from __future__ import annotations

import contextlib
import re
import socket
from collections.abc import Callable
from typing import Final

import msgspec

LOOPBACK: Final = ("127.0.0.1", "::1")
"""The addresses on which a relay listens."""

HOST: Final = r"(?:\[[0-9A-Fa-f:.]+\]|(?:[\w-]{1,63}\.)*[\w-]{1,63}\.?)"
"""The pattern of a host name, an IPv4 address, or an IPv6 address in brackets."""
ENDPOINT: Final = rf"(?P<host>{HOST})(?::(?P<port>[0-9]+))?"


class AddressError(ValueError):
    """An address cannot be given a relay. The text says why, and `hint` what to write instead."""

    def __init__(self, why: str, hint: str) -> None:
        super().__init__(why)
        self.hint = hint


def no_single_host_error() -> AddressError:
    return AddressError(
        "it does not name exactly one host; a proxy cannot stand for several, a file or a socket",
        "one host and its port in the address, or --break and --repair for what has no host",
    )


class Driver(msgspec.Struct, frozen=True):
    """What an address shows of the library that reads it."""

    default_port: int = 0
    """The port of an address that names none, or 0 if that is not certain."""
    port_variable: str = ""
    """The variable from which the library may take that port instead."""


UNKNOWN_DRIVER: Final = Driver()
LIBPQ: Final = Driver(5432, "PGPORT")
SQL_SERVER: Final = Driver(1433)


class Edit(msgspec.Struct, frozen=True):
    """A part of the text that names the server. It is empty where a port has to be added."""

    start: int
    end: int
    template: str
    """The text that replaces this part for the program, with the placeholders {host} and {port}."""


class Password(msgspec.Struct, frozen=True):
    """A part of the text that is a password, or may belong to one."""

    start: int
    end: int
    forms: frozenset[str]
    """The forms into which a driver may turn the password, and which the driver may print."""

    @classmethod
    def before_host(cls, text: str, start: int, end: int, decode: Callable[[str], str]) -> Password:
        """A driver such as libpq ends a password at its first @, and prints the rest as a host."""
        written = text[start:end]
        return cls(start, end, frozenset({written, decode(written), *written.split("@")}))


class DependencyAddress(msgspec.Struct, frozen=True, kw_only=True):
    text: str
    host: str
    port: int
    """If the address names no port, `port` is 0 until `parse_address` has completed the address."""
    edits: tuple[Edit, ...]
    passwords: tuple[Password, ...] = ()
    driver: Driver = UNKNOWN_DRIVER
    service: str = ""
    """The section of PostgreSQL's service file that the address names."""

    @property
    def relay_host(self) -> str:
        """The host under which the program reaches a relay. A name that resolves to loopback stays,
        because TLS may check it."""
        with contextlib.suppress(OSError, UnicodeError):
            if all(info[4][0] in LOOPBACK for info in socket.getaddrinfo(self.host, None)):
                return self.host
        return LOOPBACK[0]

    def via_relay(self, relay_port: int) -> str:
        """Return the text with the relay's host and port."""
        host = self.relay_host
        text = self.text
        for edit in sorted(self.edits, key=lambda edit: edit.start, reverse=True):
            # An IPv6 address keeps its brackets, which libpq's keywords do not have.
            needs_brackets = ":" in host and self.text[edit.start :][:1] == "["
            written = f"[{host}]" if needs_brackets else host
            replacement = edit.template.format(host=written, port=relay_port)
            text = text[: edit.start] + replacement + text[edit.end :]
        return text


def parse_port(text: str) -> int:
    """Raises AddressError unless the text is the number of a port."""
    if not re.fullmatch(r"[0-9]{1,5}", text) or not 0 < int(text) < (1 << 16):
        raise AddressError("its port is not a number from 1 to 65535", "the port of one server")
    return int(text)


def read_endpoint(text: str, start: int, end: int) -> DependencyAddress:
    """Return the address whose HOST or HOST:PORT is this part of the text. Raises AddressError."""
    if not (match := re.fullmatch(ENDPOINT, text[start:end])):
        raise no_single_host_error()
    return DependencyAddress(
        text=text,
        host=match["host"].strip("[]"),
        port=parse_port(match["port"]) if match["port"] else 0,
        edits=(Edit(start, end, "{host}:{port}"),),
    )
