"""What a mechanism returns for a token of the client."""

from __future__ import annotations

from typing import Protocol

import msgspec


class Challenge(msgspec.Struct, frozen=True):
    """The client gets this token, and responds with another one."""

    token: bytes


class Accepted(msgspec.Struct, frozen=True):
    """The client has authenticated."""

    user: str
    token: bytes = b""
    """The last token for the client."""
    ends_ms: int | None = None
    """The real time at which the client has to authenticate again; None when it need not."""


class Rejected(msgspec.Struct, frozen=True):
    """The client is not who it says."""

    why: str
    """For the log of the broker. The client must not learn it, because it may tell whether a user
    exists."""
    user: str = ""
    """The user as whom it wanted to authenticate, if that is known."""
    text: str = ""
    """What the client is told; empty for what Kafka says in most cases."""


class Check(Protocol):
    """The check of the token takes long."""

    def run(self) -> Accepted | Rejected:
        """Returns the result. It may be called in any thread."""


StepResult = Challenge | Accepted | Rejected | Check


class Exchange(Protocol):
    """One attempt to authenticate."""

    def evaluate(self, token: bytes) -> StepResult: ...
