"""Parses subnets in CIDR notation, as Kafka does for the hosts of ACLs (KIP-1276).

The rules follow Kafka's `CidrUtils`, which uses `SubnetUtils` and `SubnetUtils6` of Apache Commons
Net. The bits after the prefix may have any value. An IPv6 subnet contains no IPv4 address, and an
IPv4-mapped address such as `::ffff:10.0.0.0` cannot begin a subnet.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from kcluster.basics.addresses import format_ip_like_java

SUBNET_NOTATION: Final = (
    "a subnet is an IP address with a prefix length of at most 32 for IPv4 and 128 for IPv6,"
    " such as 10.0.0.0/8 or 2001:db8::/32"
)


class Subnet(NamedTuple):
    address_bits: int
    """32 for IPv4, and 128 for IPv6."""
    prefix_length: int
    prefix: int
    """The leading bits that all of its addresses share."""


def parse_subnet(text: str) -> Subnet | None:
    """Return the subnet for a string such as `10.0.0.0/8`, or None for any other string."""
    address, slash, length = text.partition("/")
    is_ipv6 = ":" in address
    if not slash or not re.fullmatch(r"\+?[0-9]{1,9}" if is_ipv6 else "[0-9]{1,2}", length):
        return None
    subnet = subnet_of(address, int(length))
    return subnet if subnet and is_ipv6 == (subnet.address_bits == 128) else None


def is_malformed_subnet(text: str) -> bool:
    """Whether a string has the slash of a subnet, but is none."""
    return "/" in text and parse_subnet(text) is None


def subnet_of(address: str, prefix_length: int) -> Subnet | None:
    """Return the subnet with this prefix length that contains an address. Returns None if `address`
    is no IP address, or has fewer bits than the prefix."""
    packed = _pack_address(address)
    bits = 8 * len(packed)
    if not packed or prefix_length > bits:
        return None
    return Subnet(bits, prefix_length, int.from_bytes(packed) >> (bits - prefix_length))


def _pack_address(text: str) -> bytes:
    """Return the 4 or 16 bytes of an IP address, or no bytes for another string. Unlike Python's
    `ipaddress`, Java allows leading zeros in an IPv4 address."""
    address = format_ip_like_java(text)
    if re.fullmatch(r"([0-9]{1,3}\.){3}[0-9]{1,3}", address):
        octets = [int(octet) for octet in address.split(".")]
        return bytes(octets) if max(octets) <= 255 else b""
    if re.fullmatch(r"([0-9a-f]{1,4}:){7}[0-9a-f]{1,4}", address):
        return bytes.fromhex("".join(group.zfill(4) for group in address.split(":")))
    return b""
