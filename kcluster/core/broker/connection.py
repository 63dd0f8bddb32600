"""The state of one connection of a client."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, Protocol

from kcluster.wire.security import ANONYMOUS

if TYPE_CHECKING:
    from kcluster.core.broker.fetch_form import FetchTemplate
    from kcluster.core.broker.produce_form import ProduceTemplate
    from kcluster.core.turn import Origin, Part, Turn

OTHER_BROKER: Final = -1
"""The number of all connections of other brokers."""

NAME_CHARACTERS: Final = 200
"""How much of a client id, and of the name and version of its software, is kept."""


class OpenRequest(Protocol):
    """A request that has no response yet: a `Call` or a `FastProduce`."""

    @property
    def connection(self) -> Connection: ...

    @property
    def parts(self) -> list[Part] | None:
        """The response frame. None while there is no response, empty when there will be none."""

    @property
    def when_next(self) -> Callable[[], None] | None:
        """Called when all earlier requests of the connection have their responses."""

    @property
    def mute_ms(self) -> int:
        """For how long the connection is not read after the response."""


class Gate(Protocol):
    """Looks at the requests of a client that has to authenticate."""

    def admits(self, frame: memoryview, turn: Turn) -> bool:
        """Whether this frame is a request that may be served now."""

    def handshake(self, call: Any, mechanism: str, turn: Turn) -> Any:
        """The client wants to authenticate with this mechanism. Returns the response, or None
        when it comes later. `call` is a `Call`, which belongs to a higher layer."""

    @property
    def awaits_token(self) -> bool:
        """Whether the client has chosen a mechanism, so that `authenticate` may be called."""

    def authenticate(self, call: Any, token: bytes, turn: Turn) -> None:
        """The client has sent a token of its mechanism."""


class Connection:
    __slots__ = (
        "bus_id",
        "calls",
        "client_id",
        "fetch_templates",
        "gate",
        "has_fetched",
        "held",
        "number",
        "origin",
        "postponed",
        "produce_templates",
        "software",
        "software_version",
        "user",
    )

    def __init__(self, number: int, origin: Origin, bus_id: int | None = None) -> None:
        self.number = number
        """Positive for a TCP connection, negative for one on the bus."""
        self.bus_id = number if bus_id is None else bus_id
        """Where responses are sent on the bus: a control connection, or another broker."""
        self.origin = origin
        self.calls: deque[OpenRequest] = deque()
        """The requests that have no response yet, the oldest first."""
        self.produce_templates: list[ProduceTemplate] = []
        """The templates of Produce requests that the client may repeat."""
        self.fetch_templates: list[FetchTemplate] = []
        """The templates of Fetch requests that the client may repeat."""
        self.has_fetched = False
        """Whether the client has sent a Fetch request."""
        self.held: list[memoryview] = []
        """The frames that `Admission` holds back: all later ones wait behind the first."""
        self.postponed = 0
        """The number of the fault that holds back the first request in `held`; 0 for none."""
        self.client_id: str | None = None
        """The client id in the first request. Clients send the same one in all others."""
        self.user = origin.user or ANONYMOUS
        """Who the client is: the name behind `User:` in an ACL."""
        self.gate: Gate | None = None
        """None when the client need not authenticate, or has done so for as long as it likes."""
        self.software = ""
        """The name of the client library, if the client has sent it (KIP-511)."""
        self.software_version = ""

    def introduce(self, software: str, version: str) -> None:
        """Note what the client says in ApiVersions about its software."""
        self.software = software[:NAME_CHARACTERS]
        self.software_version = version[:NAME_CHARACTERS]
