"""The state of one connection of a client."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Any, Final, Protocol

import msgspec

from kcluster.wire.security import ANONYMOUS

if TYPE_CHECKING:
    from kcluster.core.broker.fast_path.fetch_template import FetchTemplate
    from kcluster.core.broker.fast_path.produce_template import ProduceTemplate
    from kcluster.core.ledger.rows import Acknowledgement
    from kcluster.core.turn import RequestOrigin, ResponsePart, Turn

OTHER_BROKER: Final = -1
"""The number of all connections of other brokers."""

NAME_CHARACTERS: Final = 200
"""How much of a client id, and of the name and version of its software, is kept."""


class OpenRequest(Protocol):
    """A request in the queue of its connection, until its response is sent in request order: a
    `Call` or a `HeaderlessToken`."""

    @property
    def connection(self) -> Connection: ...

    @property
    def parts(self) -> list[ResponsePart] | None:
        """The response frame. None while there is no response, empty when there will be none."""

    @property
    def acknowledgements(self) -> Collection[Acknowledgement]:
        """The batches that the response acknowledges."""

    @property
    def when_next(self) -> Callable[[], None] | None:
        """Called when all earlier requests of the connection have their responses."""

    @property
    def mute_ms(self) -> int:
        """How long the broker stops reading from the connection after the response, to throttle the
        client."""


class AuthenticationGate(Protocol):
    """Decides which requests of a connection may be served while its client has to authenticate."""

    def admit_request(self, frame: memoryview, turn: Turn) -> bool:
        """Return whether the caller may serve this frame now.

        Otherwise the gate holds the frame, takes it as a SASL token, or refuses it and closes the
        connection."""

    def handshake(self, call: Any, mechanism: str, turn: Turn) -> Any:
        """Handle a SaslHandshake request for this mechanism. Returns the response, or None
        when it comes later. `call` is a `Call`, which belongs to a higher layer."""

    @property
    def awaits_token(self) -> bool:
        """Whether the client has chosen a mechanism, so that `authenticate` may be called."""

    def authenticate(self, call: Any, token: bytes, turn: Turn) -> None:
        """Handle a SaslAuthenticate request with a token of the client's mechanism."""


class Connection(msgspec.Struct, eq=False):
    number: int
    """Positive for a TCP connection, negative for one on the bus."""
    origin: RequestOrigin
    bus_id: int
    """Where responses are sent on the bus: a control connection, or another broker."""
    is_tcp: bool = False
    """Whether the connection uses TCP and not the bus. It follows from the sign of `number`, and is
    a field because a property would cost a call for each request."""
    calls: deque[OpenRequest] = msgspec.field(default_factory=deque)
    """The requests whose responses are not sent yet, the oldest first."""
    produce_templates: list[ProduceTemplate] = []
    """The templates of Produce requests that the client may repeat."""
    fetch_templates: list[FetchTemplate] = []
    """The templates of Fetch requests that the client may repeat."""
    has_fetched: bool = False
    """Whether the client has sent a Fetch request."""
    reader_id: str | None = None
    """The client id under which `ReadPositions` records the fetches.

    None before the first fetch, after the connection has closed, and on the bus."""
    held: list[memoryview] = []
    """The request frames that `RequestAdmission` has not served yet. All later ones wait behind the
    first."""
    postponed: int = 0
    """The number of the injected fault that delays the first request in `held`; 0 for none."""
    client_id: str | None = None
    """The client id in the first request. Clients send the same id in all other requests."""
    close_cause: str = ""
    """Why the broker closes the connection; empty if it does not."""
    served_apis: set[int] = set()
    """The keys of the APIs that `RequestOutcomes` has recorded for this connection."""
    user: str = ""
    """The client's user name, which follows `User:` in an ACL."""
    gate: AuthenticationGate | None = None
    """None when the client need not authenticate, or has authenticated and its session never
    expires."""
    software: str = ""
    """The name of the client library, if the client has sent it (KIP-511)."""
    software_version: str = ""
    acks: int | None = None
    """The acks of the last Produce request. `client_usage.py` sets this field and the following
    ones: see `ClientConnection`."""
    is_idempotent: bool = False
    is_transactional: bool = False
    first_write_ms: int = 0
    has_one_record: bool = False
    """Whether the client has sent only one record, the first of its producer, and the broker has
    not closed the connection."""
    isolation_level: str = ""
    writes_to: dict[str, None] = {}
    reads_from: dict[str, None] = {}
    end_offset_requests: dict[tuple[str, int], int] = {}
    """For each topic and partition, how often the client has requested the end offset."""

    def __post_init__(self) -> None:
        self.is_tcp = self.number >= 0
        self.user = self.origin.user or ANONYMOUS

    def set_client_software(self, software: str, version: str) -> None:
        """Store the name and version of the client library, from an ApiVersions request."""
        self.software = software[:NAME_CHARACTERS]
        self.software_version = version[:NAME_CHARACTERS]
