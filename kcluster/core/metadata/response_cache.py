"""The responses to requests that brokers have forwarded to the controller.

A broker repeats a forwarded request when the controller has restarted, or when the response may be
lost. The controller must not carry it out twice: it could delete a new topic that has the name of
the deleted one, or refuse to create a topic because the first attempt has created it. So the
controller keeps each response as long as the broker waits for it, and sends it again for a repeated
request.

The response to a request that has changed the metadata is itself a metadata record, in the same
batch as the change. So a restarted controller has either both or neither.
"""

from __future__ import annotations

from typing import Final

import msgspec

RESPONSES_KEPT: Final = 1000
"""How many responses are kept for one broker. Beyond that the oldest are forgotten, and their
requests are ignored if they arrive again."""


class ResponseCache(msgspec.Struct):
    """The controller's responses to the forwarded requests of one broker, kept in case it repeats
    them."""

    incarnation: int = 0
    """The incarnation that has sent the requests. The responses for earlier incarnations are
    forgotten."""
    first_open: int = 0
    """All requests with lower numbers have ended, and are ignored if they arrive again."""
    responses: dict[int, bytes] = msgspec.field(default_factory=dict)
    """The encoded response to each request, by its number."""

    def is_stale_request(self, incarnation: int, number: int) -> bool:
        """Whether the broker no longer waits for a response to this request."""
        return (incarnation, number) < (self.incarnation, self.first_open)

    def response(self, incarnation: int, number: int) -> bytes | None:
        """Return the stored response to a request, or None if it has none yet."""
        return self.responses.get(number) if incarnation == self.incarnation else None

    def add_response(self, incarnation: int, number: int, first_open: int, response: bytes) -> None:
        """Store the response to a broker's forwarded request with this `number`. Responses to its
        requests below `first_open` are dropped, because the broker no longer waits for them."""
        if self.is_stale_request(incarnation, number):
            return
        if incarnation > self.incarnation:
            self.incarnation = incarnation
            self.first_open = 0
            self.responses.clear()
        self.responses[number] = response
        if len(self.responses) > RESPONSES_KEPT:
            first_open = max(first_open, min(self.responses) + 1)
        self.first_open = max(self.first_open, first_open)
        for ended in [number for number in self.responses if number < self.first_open]:
            del self.responses[ended]
