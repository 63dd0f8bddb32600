"""Authenticates clients with SASL, and lets no other client through.

    ApiVersions?  SaslHandshake  SaslAuthenticate ...                     authenticated
                       `---------- tokens without headers, after version 0 ----------^

Any other request closes the connection. If it arrives where a SASL token is expected, it first gets
an error response.

A broker imports this module when its cluster has SASL mechanisms. Each connection has an
`Authentication` then, until its client has authenticated for good. With
`connections.max.reauth.ms`, the client has to authenticate again on the same connection (KIP-368).

Sources: KIP-43, KIP-152, KIP-306, KIP-368; `SaslServerAuthenticator` and `KafkaChannel`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from enum import Enum, auto
from random import Random
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.core.access_events import AccessFailureReporter
from kcluster.core.broker.connections import NO_BODY, Call
from kcluster.core.metadata.credentials import ScramMechanism
from kcluster.core.purgatory import Deadlines, DelayedCall
from kcluster.core.sasl.json_web_tokens import TokenRules
from kcluster.core.sasl.jwt_keys import JsonWebKey
from kcluster.core.sasl.mechanism_results import (
    AuthFailure,
    AuthSuccess,
    Challenge,
    SaslServer,
    SlowCredentialCheck,
    StepResult,
)
from kcluster.core.sasl.oauth import OauthExchange
from kcluster.core.sasl.plain import PlainExchange
from kcluster.core.sasl.scram import NONCE_BYTES, ScramExchange
from kcluster.core.turn import Timer
from kcluster.errors import ErrorCode, RemoteProtocolError
from kcluster.wire.apis import API_VERSIONS, APIS, SASL_AUTHENTICATE, SASL_HANDSHAKE
from kcluster.wire.codec.frame import SIZE, parse_request_header
from kcluster.wire.codec.message import decode
from kcluster.wire.error_responses import error_response
from kcluster.wire.messages.sasl_authenticate import SaslAuthenticateResponse
from kcluster.wire.messages.sasl_handshake import SaslHandshakeResponse

if TYPE_CHECKING:
    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.connections import ClientConnections
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.turn import ResponsePart, Turn

_SCRAM: Final = {mechanism.sasl_name: mechanism for mechanism in ScramMechanism}

VERSIONS_MAX: Final = 3
"""How many ApiVersions requests a client may send before it authenticates.

A client needs a second request when it is newer than the broker (KIP-511)."""

OBJECTS_MAX: Final = 100
"""The maximum number of array elements and tagged fields in a request that arrives where a SASL
token is expected."""

AGAIN_MS: Final = 1000
"""The least time between two authentications of a connection, as in `KafkaChannel`."""


SendToken = Callable[["Turn", bytes, int], None]
"""Sends a token and the length of the session in ms."""

SendError = Callable[["Turn", str], None]
"""Sends the error. The text is for the client; an empty text stands for the usual message."""


class SaslStage(Enum):
    BEGINNING = auto()
    """ApiVersions or SaslHandshake is next."""
    TOKENS = auto()
    """The client has chosen a mechanism. SaslAuthenticate is next."""
    BARE_TOKENS = auto()
    """The client has chosen a mechanism with version 0 of SaslHandshake, so each following frame is
    a token without a header."""
    CHECKING = auto()
    """A password is being checked. Requests wait."""
    AUTHENTICATED = auto()
    """All requests are served until the session ends."""
    FAILED = auto()
    """The connection is about to be closed. Nothing is served."""


class Authenticator(msgspec.Struct, eq=False, kw_only=True):
    """The authentications of all connections of a broker share this state."""

    state: BrokerState
    connections: ClientConnections
    deadlines: Deadlines
    random: Random
    """A random number generator whose output must be unpredictable."""
    work: Callable[[PasswordCheckJob], None]
    """Runs a password check in a thread, and then posts it as an event."""
    serve: Callable[[Connection, memoryview, Turn], None]
    """Serves a request."""
    token_keys: Callable[[], Sequence[JsonWebKey]]
    """Returns the keys that sign tokens."""
    _salt_secret: str
    """Salts for unknown users are derived from this secret.

    All brokers share it, and no client knows it."""
    refusals: AccessFailureReporter = msgspec.field(default_factory=AccessFailureReporter)

    def new_authentication(self, connection: Connection) -> Authentication:
        return Authentication(shared=self, connection=connection)

    def new_exchange(self, mechanism: str, turn: Turn) -> SaslServer:
        """Start a SASL exchange with one of the mechanisms that the cluster has enabled."""
        image = self.state.image
        if mechanism == "OAUTHBEARER":
            return OauthExchange(self._token_rules(), turn.real_ms)
        if mechanism == "PLAIN":
            return PlainExchange(image.credentials, self._salt_secret)
        nonce = self.random.randbytes(NONCE_BYTES)
        return ScramExchange(_SCRAM[mechanism], image.credentials, self._salt_secret, nonce)

    def _token_rules(self) -> TokenRules:
        settings = self.state.settings
        prefix = "sasl.oauthbearer."
        audience = settings.get_str(f"{prefix}expected.audience").split(",")
        return TokenRules(
            keys=self.token_keys(),
            accepts_unsigned=settings.bool(f"{prefix}unsigned.tokens.enable"),
            issuer=settings.get_str(f"{prefix}expected.issuer"),
            audience=[name.strip() for name in audience if name.strip()],
            ignores_audience=settings.bool(f"{prefix}allow.unverified.audience"),
            user_claim=settings.get_str(f"{prefix}sub.claim.name"),
            scope_claim=settings.get_str(f"{prefix}scope.claim.name"),
            skew_ms=settings.int(f"{prefix}clock.skew.seconds") * 1000,
        )


class HeaderlessToken:
    """A SASL token that a client has sent without a request header, after SaslHandshake version 0.
    It implements `OpenRequest`, so its response is sent in order with the others."""

    acknowledgements = ()
    when_next = None
    mute_ms = 0

    def __init__(self, authentication: Authentication) -> None:
        self._connections = authentication.shared.connections
        self.connection = authentication.connection
        self.parts: list[ResponsePart] | None = None
        self.connection.calls.append(self)

    def respond(self, turn: Turn, token: bytes) -> None:
        self.parts = [SIZE.pack(len(token)) + token]
        self._connections.send_ready_responses(turn, self)


class PasswordCheckJob(msgspec.Struct, Timer, eq=False):
    """A password check that runs in a thread. When it is done, the same object is posted to the
    broker as an event."""

    _authentication: Authentication
    _check: SlowCredentialCheck
    reply: SendToken
    refuse: SendError
    result: AuthSuccess | AuthFailure | None = None

    def run(self) -> None:
        self.result = self._check.run()

    def on_done(self, turn: Turn) -> None:
        self._authentication.on_password_checked(self, turn)


class Authentication(msgspec.Struct, eq=False, kw_only=True):
    """The state of the SASL authentication of one connection. It implements
    `AuthenticationGate`."""

    shared: Authenticator
    connection: Connection
    _stage: SaslStage = SaslStage.BEGINNING
    _versions: int = 0
    """How many ApiVersions requests have arrived."""
    _exchange: SaslServer | None = None
    _held: list[memoryview] = []
    """Requests that have arrived during a check. The TCP server limits their number."""
    _mechanism: str = ""
    """The SASL mechanism with which the client has authenticated, or is trying to."""
    _begun_ms: int | None = None
    """When the client has last begun to authenticate again."""
    _ends_ms: int | None = None
    """The end of the session. None before the client has authenticated."""

    # --- requests ---------------------------------------------------------------------------

    def admit_request(self, frame: memoryview, turn: Turn) -> bool:
        key = int.from_bytes(frame[:2], "big")
        match self._stage:
            case SaslStage.BEGINNING:
                self._versions += key == API_VERSIONS
                may_pass = key == SASL_HANDSHAKE or (
                    key == API_VERSIONS and self._versions <= VERSIONS_MAX
                )
            case SaslStage.TOKENS:
                may_pass = key == SASL_AUTHENTICATE
                if not may_pass and self._refuse_request(frame, turn):
                    return False
            case SaslStage.BARE_TOKENS:
                self._handle_headerless_token(bytes(frame), turn)
                return False
            case SaslStage.CHECKING:
                may_pass = len(frame) <= LIMITS.early_request_bytes
                if may_pass:
                    self._held.append(memoryview(bytearray(frame)))
                    return False
            case SaslStage.AUTHENTICATED:
                assert self._ends_ms is not None, "only a session that ends has a gate"
                may_pass = turn.now_ms <= self._ends_ms or key == SASL_HANDSHAKE
            case SaslStage.FAILED:
                return False
        if not may_pass:
            has_expired = self._stage is SaslStage.AUTHENTICATED
            cause = "its SASL session has expired" if has_expired else "it has not authenticated"
            self._stage = SaslStage.FAILED
            if (request_log := self.shared.connections.request_log) is not None:
                with contextlib.suppress(RemoteProtocolError):
                    header, _ = parse_request_header(frame)
                    request_log.refuse(header, "unauthenticated", turn)
            self.shared.connections.close(turn, self.connection, cause)
        return may_pass

    def _refuse_request(self, frame: memoryview, turn: Turn) -> bool:
        """Respond with ILLEGAL_SASL_STATE to a request that has arrived where a SASL token was
        expected. KafkaJS and other clients send such a request after their OAUTHBEARER token was
        refused. Return False, without a response, if the request is malformed."""
        connections = self.shared.connections
        try:
            header, position = parse_request_header(frame)
            api = APIS[header.api_key]
            if not api.supports_version(header.api_version):
                return False
            request = decode(
                api.request_class, frame, header.api_version, position, max_objects=OBJECTS_MAX
            )
        except RemoteProtocolError:
            return False
        key = header.api_key
        version = header.api_version
        response = error_response(key, request, ErrorCode.ILLEGAL_SASL_STATE, version=version)
        call = Call(connections, self.connection, header, NO_BODY)
        self.connection.calls.append(call)
        refused = self._evaluate_token(b"", turn)  # it knows why the last token was refused
        assert isinstance(refused, AuthFailure), "an empty token was accepted"
        self._reject_client(turn, lambda later_turn, _: call.respond(later_turn, response), refused)
        return True

    def handshake(self, call: Call, mechanism: str, turn: Turn) -> SaslHandshakeResponse | None:
        offered = list(self.shared.state.security.mechanisms)
        if self._stage is SaslStage.AUTHENTICATED:
            if self._begun_ms is not None and turn.now_ms - self._begun_ms < AGAIN_MS:
                return SaslHandshakeResponse(error_code=ErrorCode.ILLEGAL_SASL_STATE)
            self._begun_ms = turn.now_ms
            # A session keeps its mechanism.
            offered = [self._mechanism]
        if mechanism not in offered:
            refusal = SaslHandshakeResponse(
                error_code=ErrorCode.UNSUPPORTED_SASL_MECHANISM, mechanisms=offered
            )
            self._mechanism = ""  # the client has chosen it, so it may be anything
            failure = AuthFailure(f"it wants a mechanism other than {', '.join(offered)}")
            self._reject_client(
                turn, lambda later_turn, _: call.respond(later_turn, refusal), failure
            )
            return None
        self._mechanism = mechanism
        has_headers = call.header.api_version > 0
        self._stage = SaslStage.TOKENS if has_headers else SaslStage.BARE_TOKENS
        return SaslHandshakeResponse(mechanisms=offered)

    @property
    def awaits_token(self) -> bool:
        return self._stage is SaslStage.TOKENS

    def authenticate(self, call: Call, token: bytes, turn: Turn) -> None:
        def send_token(later_turn: Turn, token: bytes, lifetime_ms: int) -> None:
            response = SaslAuthenticateResponse(auth_bytes=token, session_lifetime_ms=lifetime_ms)
            call.respond(later_turn, response)

        def fail_authentication(later_turn: Turn, text: str) -> None:
            again = "" if self._ends_ms is None else "re-"
            # The message must not tell whether the user exists.
            text = text or (
                f"Authentication failed during {again}authentication due to invalid credentials"
                f" with SASL mechanism {self._mechanism}"
            )
            error = ErrorCode.SASL_AUTHENTICATION_FAILED
            call.respond(later_turn, SaslAuthenticateResponse(error_code=error, error_message=text))

        self._handle_step_result(
            self._evaluate_token(token, turn), turn, send_token, fail_authentication
        )

    def _handle_headerless_token(self, token: bytes, turn: Turn) -> None:
        token_request = HeaderlessToken(self)
        self._handle_step_result(
            self._evaluate_token(token, turn),
            turn,
            lambda later_turn, reply, _: token_request.respond(later_turn, reply),
            lambda later_turn, text: None,
        )

    # --- outcomes ---------------------------------------------------------------------------

    def _evaluate_token(self, token: bytes, turn: Turn) -> StepResult:
        # The TCP server applies this limit only until the first authentication of a connection.
        if 0 <= self.shared.state.settings.int("sasl.server.max.receive.size") < len(token):
            return AuthFailure(f"its {len(token)} bytes are more than sasl.server.max.receive.size")
        if self._exchange is None:
            # The exchange begins with the first token, which a client may have made after the
            # handshake.
            self._exchange = self.shared.new_exchange(self._mechanism, turn)
        return self._exchange.evaluate(token)

    def on_password_checked(self, event: PasswordCheckJob, turn: Turn) -> None:
        """Act on the result of a password check, then serve the requests that arrived during it."""
        connection = self.connection
        if self.shared.connections.by_number.get(connection.number) is not connection:
            return  # the client has not waited
        assert event.result is not None, "a check came back before it was run"
        self._handle_step_result(event.result, turn, event.reply, event.refuse)
        held_request = self._held
        self._held = []
        for frame in held_request:
            self.shared.serve(connection, frame, turn)

    def _handle_step_result(
        self, result: StepResult, turn: Turn, reply: SendToken, refuse: SendError
    ) -> None:
        """Act on the result of one SASL step: send a challenge, accept or reject the client, or
        start a password check."""
        connection = self.connection
        has_session = self._ends_ms is not None
        if has_session and isinstance(result, AuthSuccess) and result.user != connection.user:
            # A session keeps its user.
            result = AuthFailure(f"the session belongs to {connection.user}", result.user)
        match result:
            case Challenge(token):
                reply(turn, token, 0)
            case AuthFailure():
                self._reject_client(turn, refuse, result)
            case AuthSuccess(user, token):
                connection.user = user
                self._exchange = None
                lifetime_ms = self._session_lifetime_ms(result, turn)
                if lifetime_ms is None:
                    connection.gate = None
                else:
                    self._stage = SaslStage.AUTHENTICATED
                    self._ends_ms = turn.now_ms + lifetime_ms
                reply(turn, token, lifetime_ms or 0)
                # All earlier requests have their responses, so this reply is sent now, if the
                # client is still there.
                if turn.replies and turn.replies[-1].connection == connection.number:
                    turn.replies[-1].is_authenticated = True
            case _:
                self._stage = SaslStage.CHECKING
                self.shared.work(PasswordCheckJob(self, result, reply, refuse))

    def _session_lifetime_ms(self, accepted: AuthSuccess, turn: Turn) -> int | None:
        """Return how long the authenticated session lasts, in ms, or None if it never expires. It
        expires with the client's OAuth token, even without `connections.max.reauth.ms`
        (KAFKA-13848)."""
        limits = []
        if (most_ms := self.shared.state.settings.int("connections.max.reauth.ms")) > 0:
            limits.append(most_ms)
        if accepted.ends_ms is not None:
            limits.append(max(accepted.ends_ms - turn.real_ms, 0))
        return min(limits, default=None)

    def _reject_client(self, turn: Turn, refuse: SendError, refused: AuthFailure) -> None:
        """Reject the client and report its failed authentication. The error is sent and the
        connection is closed only after a delay, which slows down password guessing (KIP-306)."""
        self._stage = SaslStage.FAILED
        self._exchange = None
        shared = self.shared
        address = self.connection.origin.client
        shared.refusals.report_failed_authentication(
            refused.user, address, self._mechanism, refused.why, turn
        )
        delay_ms = shared.state.settings.int("connection.failed.authentication.delay.ms")

        def refuse_and_close(later_turn: Turn) -> None:
            refuse(later_turn, refused.text)
            shared.connections.close(later_turn, self.connection, "its authentication has failed")

        shared.deadlines.add(turn, delay_ms, DelayedCall(refuse_and_close))
