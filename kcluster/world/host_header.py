"""Checks the header `Host` of HTTP requests.

A web site can make its own name resolve to this machine (DNS rebinding). A browser then lets its
pages read the responses of local servers, and only `Host` shows the foreign name.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import socket
    from email.message import Message

_HOST: Final = re.compile(r"(?:\[(?P<ipv6>[0-9a-f:.]+)\]|(?P<name>[a-z0-9._-]+))(:[0-9]+)?")


def is_own_host(header: str, names: Collection[str]) -> bool:
    """Whether `Host` has an IP address, `localhost`, or one of these names in lower case.

    Any port will do, because of SSH tunnels."""
    match = _HOST.fullmatch(header.lower())
    if match is None:
        return False
    name = match["ipv6"] or match["name"]
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return name == "localhost" or name in names
    return True


def may_be_dns_rebinding(
    headers: Message, connection: socket.socket, names: Collection[str]
) -> bool:
    """Whether a browser has sent this request to a loopback address under a foreign name.

    Other programs may use any name, such as `host.docker.internal`."""
    host = headers.get("Host")
    if host is None or is_own_host(host, names):
        return False
    agent = headers.get("User-Agent", "")
    # A GET over plain HTTP has neither Origin nor Sec-Fetch-Site, and a page can replace
    # User-Agent. `fetch` of Node.js also sends Accept-Language, but with Sec-Fetch-Mode.
    is_browser = (
        "Origin" in headers
        or "Sec-Fetch-Site" in headers
        or (agent.startswith("Mozilla/") and "PowerShell" not in agent)
        or ("Accept-Language" in headers and "Sec-Fetch-Mode" not in headers)
    )
    return is_browser and ipaddress.ip_address(connection.getsockname()[0]).is_loopback
