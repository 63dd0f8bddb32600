"""What the metadata keeps of the password of a user, to check it without knowing it.

Source: RFC 5802 (SCRAM), section 3; KIP-554 for the numbers of the mechanisms.
"""

from __future__ import annotations

from enum import IntEnum

import msgspec


class ScramMechanism(IntEnum):
    """Kafka's numbers of the SCRAM mechanisms."""

    SHA_256 = 1
    SHA_512 = 2

    @property
    def sasl_name(self) -> str:
        """The name of the SASL mechanism, such as SCRAM-SHA-256."""
        return f"SCRAM-{self.name.replace('_', '-')}"


class ScramCredential(msgspec.Struct, frozen=True):
    """The salt and the keys with which a broker checks a user's SCRAM password.

    Somebody who has them can guess passwords and pretend to be a broker, but cannot authenticate.
    """

    salt: bytes
    stored_key: bytes
    server_key: bytes
    iterations: int

    def __repr__(self) -> str:
        return f"ScramCredential(iterations={self.iterations})"
