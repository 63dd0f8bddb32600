"""Formats network addresses as Kafka does."""

from __future__ import annotations

import functools

LOOPBACK_HOSTS = ("localhost", "127.0.0.1", "::1")
"""The usual names of the loopback interface."""


def format_address(host: str, port: int | str) -> str:
    """Return `host:port`, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


@functools.lru_cache(maxsize=1024)
def format_ip_like_java(text: str) -> str:
    """Format an IP address as Kafka does (Java's `InetAddress.getHostAddress`), without its zone:
    `0:0:0:0:0:0:0:1` for `::1`, and `127.0.0.1` for `::ffff:127.0.0.1`. Other strings are returned
    unchanged."""
    if ":" not in text:
        return text
    import ipaddress  # noqa: PLC0415 - only needed with IPv6

    try:
        address = ipaddress.IPv6Address(text.strip("[]").partition("%")[0])
    except ValueError:
        return text
    groups = (f"{int(group, 16):x}" for group in address.exploded.split(":"))
    return str(address.ipv4_mapped or ":".join(groups))
