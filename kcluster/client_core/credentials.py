"""The credentials of a client, and the names of the SASL mechanisms that it supports.

`sasl_mechanisms.py` implements them, and is only imported when a client authenticates.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

OAUTHBEARER: Final = "OAUTHBEARER"
PLAIN: Final = "PLAIN"

WITH_PASSWORD: Final = ("SCRAM-SHA-256", "SCRAM-SHA-512", PLAIN)
"""The mechanisms for a user with a password, in the order in which they are tried."""

MECHANISMS: Final = (*WITH_PASSWORD, OAUTHBEARER)


@dataclass(frozen=True, slots=True)
class Credentials:
    """The SASL mechanism of a client, with its user and password or its token."""

    mechanism: str
    user: str = ""
    password: str = field(default="", repr=False)
    token: str = field(default="", repr=False)
    """For OAUTHBEARER, in place of user and password."""
    extensions: tuple[tuple[str, str], ...] = ()
    """Further names and values for OAUTHBEARER (KIP-342)."""
