"""Authenticates at a broker with SASL: which requests a new connection sends before all others.

    SaslExchange.begin()              the first request frame
    SaslExchange.on_response(frame)   the next one, or None when the client is authenticated

ApiVersions tells which version of SaslAuthenticate the broker has. SaslHandshake names the
mechanism, and SaslAuthenticate carries its tokens. A session may have an end. Before that end, the
client authenticates once more on the same connection (KIP-368), while responses to earlier requests
may still arrive. The correlation id distinguishes those responses from the responses of the
authentication.

Sources: KIP-43, KIP-152, KIP-368; org.apache.kafka.common.security.authenticator.
SaslClientAuthenticator.
"""

from __future__ import annotations

import struct
from typing import Final

from kcluster.client_core.credentials import PLAIN, WITH_PASSWORD, Credentials
from kcluster.client_core.sasl_mechanisms import SaslRefused, Tokens, sasl_tokens
from kcluster.errors import ErrorCode, RemoteProtocolError, error_name
from kcluster.wire.codec.frame import SIZE
from kcluster.wire.codec.message import Message, decode, encode
from kcluster.wire.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kcluster.wire.messages.sasl_authenticate import (
    SaslAuthenticateRequest,
    SaslAuthenticateResponse,
)
from kcluster.wire.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse

CORRELATION: Final = -1
"""The correlation id of all authentication requests.

Other requests never have a negative correlation id."""
CORRELATION_BYTES: Final = CORRELATION.to_bytes(4, "big", signed=True)

_HEAD: Final = struct.Struct(">hhih")
"""API key, version, correlation id, and the length of the client id."""

HANDSHAKE_VERSION: Final = 1
AUTHENTICATE_VERSION: Final = 1
"""The highest SaslAuthenticate version that the client uses. Version 2 only has another
encoding."""

NO_SASL: Final = "nobody can authenticate at this port"


class UnsupportedMechanism(SaslRefused):
    """The broker does not support the client's SASL mechanism, and closes the connection."""

    def __init__(self, mechanism: str, offered: list[str]) -> None:
        others = ", ".join(offered) or "no mechanism"
        super().__init__(f"the broker does not have {mechanism}; it offers {others}")
        self.requested_mechanism = mechanism
        self.offered = offered


class SaslExchange:
    def __init__(self, credentials: Credentials, nonce: str, client_id: str) -> None:
        """Prepare the SASL authentication of one connection. `nonce` is a random string that must
        be new for each authentication."""
        self._credentials = credentials
        self._client_id = client_id.encode()
        self._tokens: Tokens = sasl_tokens(credentials, nonce)
        self._request: type[Message] = ApiVersionsRequest
        """The kind of the last request."""
        self._version = AUTHENTICATE_VERSION
        self.lifetime_ms = 0
        """The client has to authenticate again after this time; 0 if it never has to."""

    def first_frame(self) -> bytes:
        return self._encode_request(ApiVersionsRequest(), 0)

    def handshake_frame(self) -> bytes:
        """Return the SaslHandshake request. It is the first frame when a connection authenticates
        again."""
        request = SaslHandshakeRequest(mechanism=self._credentials.mechanism)
        return self._encode_request(request, HANDSHAKE_VERSION)

    def on_response(self, frame: bytes | memoryview) -> bytes | None:
        """Handle a response frame (without its length), and return the next request, or None when
        authentication is complete. Raises SaslRefused, UnsupportedMechanism or
        RemoteProtocolError."""
        if self._request is ApiVersionsRequest:
            versions = _decode_response(ApiVersionsResponse, frame, 0)
            served = {api.api_key: api.max_version for api in versions.api_keys}
            if SaslAuthenticateRequest.KEY not in served:
                raise SaslRefused(NO_SASL)
            self._version = min(served[SaslAuthenticateRequest.KEY], AUTHENTICATE_VERSION)
            return self.handshake_frame()
        if self._request is SaslHandshakeRequest:
            chosen = _decode_response(SaslHandshakeResponse, frame, HANDSHAKE_VERSION)
            if chosen.error_code == ErrorCode.UNSUPPORTED_SASL_MECHANISM:
                raise UnsupportedMechanism(self._credentials.mechanism, chosen.mechanisms)
            if chosen.error_code:
                # A listener without SASL responds with ILLEGAL_SASL_STATE.
                is_without = chosen.error_code == ErrorCode.ILLEGAL_SASL_STATE
                raise SaslRefused(NO_SASL if is_without else error_name(chosen.error_code))
            return self._authenticate_frame(next(self._tokens))
        reply = _decode_response(SaslAuthenticateResponse, frame, self._version)
        if reply.error_code:
            raise SaslRefused(reply.error_message or error_name(reply.error_code))
        try:
            return self._authenticate_frame(self._tokens.send(reply.auth_bytes))
        except StopIteration:
            self.lifetime_ms = reply.session_lifetime_ms
            return None

    def _authenticate_frame(self, token: bytes) -> bytes:
        return self._encode_request(SaslAuthenticateRequest(auth_bytes=token), self._version)

    def _encode_request(self, request: Message, version: int) -> bytes:
        self._request = type(request)
        body = encode(request, version)
        name = self._client_id
        head = _HEAD.pack(request.KEY, version, CORRELATION, len(name)) + name
        return SIZE.pack(len(head) + len(body)) + head + body


def choose_mechanism(offered: list[str], *, is_encrypted: bool) -> str:
    """Choose one of the offered SASL mechanisms for a user with a password, or return "" if none
    fits. PLAIN sends the password itself, so it is only chosen when the connection is encrypted."""
    usable_mechanisms = [name for name in WITH_PASSWORD if name != PLAIN or is_encrypted]
    return next((name for name in usable_mechanisms if name in offered), "")


def _decode_response[M: Message](response: type[M], frame: bytes | memoryview, version: int) -> M:
    if frame[:4] != CORRELATION_BYTES:
        raise RemoteProtocolError("the response belongs to another request")
    return decode(response, frame, version, len(CORRELATION_BYTES))
