"""ClientSecurity: how a client encrypts its connections, and who it is.

    Producer("broker:9093", security=ClientSecurity(ca="ca.pem", user="alice", password="..."))
    Producer("broker:9093", security="client.properties")

`connection_security` applies it to connections, and `properties` reads the files of Kafka's tools.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from kcluster.client_core.credentials import MECHANISMS, OAUTHBEARER
from kcluster.errors import ArgumentError

PEM: Final = "-----BEGIN "

TLS_VERSIONS: Final = ("TLSv1.2", "TLSv1.3")


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientSecurity:
    """The TLS and SASL settings of a client. Without any argument, connections are not encrypted,
    and the client has no user."""

    has_tls: bool = False
    """Whether connections are encrypted. `ca` and `certificate` imply it."""
    ca: str = ""
    """The PEM file with the certificates that the client trusts, or its text.

    By default, the client trusts the authorities that the operating system trusts."""
    checks_host: bool = True
    """Whether the broker's certificate has to name the host to which the client connects."""
    certificate: str = field(default="", repr=False)
    """The PEM file with the certificate and the private key of the client, or its text. Only
    clusters that recognize their clients by certificates need it."""
    key_password: str = field(default="", repr=False)
    """The password of the private key, if it is encrypted."""
    user: str = ""
    password: str = field(default="", repr=False)
    mechanism: str = ""
    """The SASL mechanism.

    By default, the client chooses a mechanism that the broker offers; it never sends a password
    over a connection that is not encrypted, unless the mechanism is PLAIN."""
    token_file: str = ""
    """The file with the token for OAUTHBEARER. It is read for each authentication."""
    token_extensions: tuple[tuple[str, str], ...] = ()
    """Further names and values for OAUTHBEARER, such as ("logicalCluster", "lkc-1")."""
    tls_version: str = ""
    """The only version of TLS that the client speaks: "TLSv1.2" or "TLSv1.3".

    By default, the client speaks both versions."""

    def __post_init__(self) -> None:
        mechanisms_by_casefold = {name.casefold(): name for name in MECHANISMS}
        mechanism = mechanisms_by_casefold.get(
            self.mechanism.strip().casefold().replace("_", "-"), ""
        )
        if self.mechanism and not mechanism:
            why = f"valid values are {', '.join(MECHANISMS)}"
            raise ArgumentError(
                f"this client does not support SASL mechanism {self.mechanism!r}", why
            )
        if self.tls_version not in ("", *TLS_VERSIONS):
            why = f"valid values are {', '.join(TLS_VERSIONS)}"
            raise ArgumentError(
                f"this client does not support TLS version {self.tls_version!r}", why
            )
        if self.token_file and mechanism not in ("", OAUTHBEARER):
            raise ArgumentError("a token file cannot be used here", "only OAUTHBEARER has tokens")
        if mechanism == OAUTHBEARER and not self.token_file:
            raise ArgumentError("OAUTHBEARER needs a token", "", 'token_file="token.jwt"')
        if bool(self.user) != bool(self.password):
            what = "the password is missing" if self.user else "the user is missing"
            raise ArgumentError(what, "authentication needs a user and a password")
        if self.password.endswith(("\n", "\r")):
            raise ArgumentError(
                "the password ends with a line break",
                "the last line of a file usually has one, which is not part of the password",
                'password=Path("alice.txt").read_text().rstrip("\\r\\n")',
            )
        if mechanism and not self.user and not self.token_file:
            raise ArgumentError(f"{mechanism} needs a user and a password")
        object.__setattr__(self, "mechanism", OAUTHBEARER if self.token_file else mechanism)

    @property
    def is_encrypted(self) -> bool:
        return self.has_tls or bool(self.ca or self.certificate)

    @property
    def signs_in(self) -> bool:
        """Whether the client authenticates with SASL, which it does if it has a user or a token."""
        return bool(self.user or self.token_file)
