"""How the brokers of a cluster recognise their clients, and whether they restrict them."""

from __future__ import annotations

from typing import Final

import msgspec

ANONYMOUS: Final = "ANONYMOUS"
"""The user of a connection without authentication and without a client certificate, as in Kafka."""


class Security(msgspec.Struct, frozen=True):
    """It is part of cluster.json, and of the arguments of each broker. Users and ACLs are part of
    the cluster's metadata."""

    has_tls: bool = False
    """Whether the Kafka port speaks TLS."""
    mechanisms: tuple[str, ...] = ()
    """The SASL mechanisms with which clients can authenticate. When it is empty, there is no
    authentication."""
    has_acls: bool = False
    """Whether a client may only do what an ACL allows its user."""

    @property
    def protocol(self) -> str:
        """That of the listeners, as in Kafka's `listener.security.protocol.map`."""
        if self.mechanisms:
            return "SASL_SSL" if self.has_tls else "SASL_PLAINTEXT"
        return "SSL" if self.has_tls else "PLAINTEXT"

    @property
    def text(self) -> str:
        """All of it for users; empty without any."""
        parts = ["TLS"] if self.has_tls else []
        if self.mechanisms:
            parts.append(f"authentication with {' or '.join(self.mechanisms)}")
        if self.has_acls:
            parts.append("ACLs")
        return ", ".join(parts)
