"""A question is a generator that yields requests, gets their responses, and stores what they say.

`rounds.py` runs it. When a request has no response, the `yield` raises Unanswered; when the broker
does not support the request, it raises Unsupported.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Any, Final, NamedTuple

from kcluster.errors import DENIALS, ErrorCode, error_name
from kcluster.wire.message import Message

REFUSED_MS: Final = 600_000
"""A refused request is repeated after this time. Each denial is a line in the broker's log."""

REFUSALS: Final = frozenset(
    {ErrorCode.UNSUPPORTED_VERSION, ErrorCode.INVALID_REQUEST, ErrorCode.POLICY_VIOLATION}
)


class Ask(NamedTuple):
    request: Message
    entries: int = 0
    """The number of partitions or the like in the response. Each adds 1 ms to the timeout."""
    broker: int | None = None
    """The broker that gets the request. None means the one to which the question is put."""


Question = Generator[Ask, Any, None]


class Unanswered(Exception):
    """A question has no answer this time. The argument is the reason, for users."""


class Refused(Unanswered):
    """Asking again soon would not help."""


class Unsupported(Refused):
    """The broker does not have the request, or only in versions that lack what is needed."""


def check(code: int, right: str) -> None:
    """Raise Refused or Unanswered for an error code. `right` is what the request needs."""
    if code in DENIALS:
        raise Refused(lacks(right))
    if code:
        raise (Refused if code in REFUSALS else Unanswered)(
            f"the cluster answers {error_name(code)}"
        )


def lacks(right: str) -> str:
    return f"the user lacks the right {right}"
