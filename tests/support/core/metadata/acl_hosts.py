"""Hosts of ACLs, and the addresses of clients that match them."""

from __future__ import annotations

HOSTS = [
    # The client's address, the host of the ACL, whether Kafka matches it, whether an allow does.
    ("::1", "0:0:0:0:0:0:0:1", True, True),
    ("::1", "::1", False, True),
    ("::1", "0000:0000:0000:0000:0000:0000:0000:0001", False, False),
    ("::1", "[::1]", False, False),
    ("2001:db8::a", "2001:db8:0:0:0:0:0:a", True, True),
    ("2001:db8::a", "2001:DB8:0:0:0:0:0:A", False, False),
    ("::ffff:127.0.0.1", "127.0.0.1", True, True),
    ("127.0.0.1", "::ffff:127.0.0.1", False, False),
]
