"""Parses the options of `kcluster up` that say where brokers accept Kafka clients.

    --host A,B                     addresses of the first listener
    --containers                   also listen on the bridges to containers
    --advertise NAME               host that clients receive (default: the one they connected to)
    --listen ADDRESS:PORT=NAME     another listener, with its own ports and its own name

Broker 1 has the first port of each listener. The ports of the other brokers follow with the same
distances as on the first listener.

Every command imports this module, and only a start needs `option_names.py`, so the functions import
it late.
"""

from __future__ import annotations

import re
from typing import Final

import msgspec

from kcluster.basics.addresses import format_address
from kcluster.basics.command_hints import shell_quote
from kcluster.errors import InvalidInput

WILDCARDS: Final = ("0.0.0.0", "::")
"""The wildcard addresses: one for all IPv4 addresses of this machine, and one for all IPv6 and IPv4
addresses."""

_NAME = re.compile(r"[a-zA-Z0-9_]([a-zA-Z0-9_.-]{0,253}[a-zA-Z0-9_])?\.?")
_IPV6 = re.compile(r"[0-9a-fA-F:.]*:[0-9a-fA-F:.]*(%[a-zA-Z0-9_.-]+)?")


class ExtraListener(msgspec.Struct):
    """An additional listener, as the option `--listen` defines it."""

    host: str
    port: int
    """The port of the broker that has `first_port` on the first listener."""
    advertise: str = ""
    """The host that clients receive. When it is empty, they receive the address to which they have
    connected."""
    advertised_port: int = 0
    """The port that clients receive instead of `port`; 0 when it is the same."""
    first_port: int = 0
    """The port on the first listener that corresponds to `port`; 0 until ports are assigned."""

    @property
    def text(self) -> str:
        """The listener in the format of the option."""
        advertised = self.advertise
        if self.advertised_port:
            advertised = format_address(advertised, self.advertised_port)
        return format_address(self.host, self.port) + (f"={advertised}" if advertised else "")


def connectable_host(host: str) -> str:
    """Return the host with which programs on this machine connect to a listener on `host`."""
    return "127.0.0.1" if host in WILDCARDS else host


def split_hosts(text: str) -> list[str]:
    """Parse `--host`: addresses or names, returned without brackets. Raises UsageError."""
    from kcluster.supervisor_client.option_names import option_name, start_hint  # noqa: PLC0415 - see above

    hosts = [_without_brackets(item.strip()) for item in text.split(",")]
    for host in hosts:
        if not _is_host(host):
            raise InvalidInput(
                f"{option_name('host')} {text}: {host!r} is not an address",
                "it takes addresses of this machine without ports, separated by commas",
                start_hint(host="127.0.0.1,192.168.1.5", port=19092),
            )
    return list(dict.fromkeys(hosts))


def parse_advertised_host(text: str) -> str:
    """Parse `--advertise`: one name or address, or nothing. Raises UsageError."""
    from kcluster.supervisor_client.option_names import option_name, start_hint  # noqa: PLC0415 - see above

    name = _without_brackets(text.strip())
    if not name:
        return ""
    advertise = option_name("advertise")
    if "," in name:
        first, *others = (word.strip() for word in name.split(","))
        ports = range(29092, 65536, 10000)
        listeners = " ".join(
            f"--listen 0.0.0.0:{port}={shell_quote(other)}"
            for port, other in zip(ports, others, strict=False)
        )
        raise InvalidInput(
            f"{advertise} {text} names {1 + len(others)} hosts",
            "a listener advertises one host, so each further one needs its own listener. Without "
            f"{advertise}, each client receives the address to which it has connected",
            f"kcluster up --advertise {shell_quote(first)} {listeners}",
        )
    if name in WILDCARDS:
        raise InvalidInput(
            f"{advertise} {name}: clients cannot connect to that address",
            f"without {advertise}, each client receives the address to which it has connected",
            start_hint(host=name),
        )
    if not _is_host(name):
        raise InvalidInput(
            f"{advertise} {text} is not a host",
            "it takes a name or an address without a port, because each broker has its own port",
            f"{start_hint(advertise='myhost')}, or kcluster up --listen "
            "0.0.0.0:29092=myhost:9092, for other ports",
        )
    return name


def parse_listen(text: str) -> ExtraListener:
    """Parse "ADDRESS:PORT=NAME" or "ADDRESS:PORT=NAME:PORT". Raises UsageError."""
    address, _, advertised = text.strip().partition("=")
    host, port = _split_host_port(address)
    name, advertised_port = _split_host_port(advertised)
    is_wrong_name = (advertised and not _is_host(name)) or name in WILDCARDS
    if not port or not _is_host(host) or is_wrong_name:
        raise InvalidInput(
            f"--listen {text} is not ADDRESS:PORT=NAME",
            "brokers listen on ADDRESS, broker 1 on PORT, and clients receive NAME",
            "kcluster up --listen 0.0.0.0:29092=host.docker.internal",
        )
    return ExtraListener(host, port, name, advertised_port)


def _split_host_port(text: str) -> tuple[str, int]:
    """Split an address into (host, port). The port is 0 if there is none."""
    host, colon, port = text.rpartition(":")
    if not colon or (":" in host and not host.startswith("[")):
        return _without_brackets(text), 0
    if not port.isascii() or not port.isdigit() or not 0 < int(port) < 65536:
        return text, 0
    return _without_brackets(host), int(port)


def _without_brackets(text: str) -> str:
    return text[1:-1] if text.startswith("[") and text.endswith("]") else text


def _is_host(text: str) -> bool:
    return bool(_NAME.fullmatch(text) or (text.count(":") > 1 and _IPV6.fullmatch(text)))
