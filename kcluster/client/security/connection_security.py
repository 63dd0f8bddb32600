"""Applies a `ClientSecurity` to the connections of a client: the TLS handshake and authentication.

    ConnectionSecurity(security).wrap_socket(socket, host)   adds TLS, without the handshake
    ConnectionSecurity(security).sasl_exchange()             the first requests of a connection

`secure_tcp` uses it without blocking, and `open_broker_socket` for programs that have a plain
socket.
"""

from __future__ import annotations

import errno
import secrets
import socket
import ssl
import tempfile
from pathlib import Path
from typing import Any, Final

from kcluster.basics import user_files
from kcluster.basics.addresses import format_address
from kcluster.basics.text_decoding import decode_text
from kcluster.client.security import key_stores
from kcluster.client.security.settings import PEM, ClientSecurity
from kcluster.client_core.authentication import SaslExchange, UnsupportedMechanism, choose_mechanism
from kcluster.client_core.credentials import OAUTHBEARER, PLAIN, WITH_PASSWORD, Credentials
from kcluster.client_core.sasl_mechanisms import SaslRefused
from kcluster.errors import (
    AuthenticationFailed,
    ConnectionOptions,
    InvalidInput,
    RemoteProtocolError,
    UsageError,
)

FRAME_BYTES_MAX: Final = 1 << 20
"""Largest response during authentication."""

NOT_TLS: Final = "it does not speak TLS at this port"

UNKNOWN_CA: Final = (7, 18, 19, 20, 21)
"""OpenSSL's codes for a certificate of an authority that is not trusted.

Code 7 means that the authority has the same name as a trusted authority."""

REASONS: Final = {
    9: "its certificate is not valid yet",
    10: "its certificate has expired",
    **dict.fromkeys(
        UNKNOWN_CA, "its certificate was not issued by an authority that this client trusts"
    ),
}
"""The error texts for OpenSSL's certificate verification codes (X509_V_ERR_...)."""

OTHER_HOST: Final = (62, 64)
"""X509_V_ERR_HOSTNAME_MISMATCH and X509_V_ERR_IP_ADDRESS_MISMATCH."""

ALERTS: Final = {
    "CERTIFICATE_REQUIRED": "it wants a client certificate",
    "HANDSHAKE_FAILURE": "it refuses the TLS handshake, perhaps because it wants a client"
    " certificate",
    "BAD_CERTIFICATE": "it refuses the client certificate, or wants one",
    "UNKNOWN_CA": "it does not trust the authority that issued the client certificate",
    "CERTIFICATE_UNKNOWN": "it refuses the client certificate",
    "CERTIFICATE_EXPIRED": "the client certificate has expired",
    "PROTOCOL_VERSION": "it speaks only other versions of TLS",
}
"""The meaning of each TLS alert of a broker, keyed by the end of the alert's name in OpenSSL."""


def _explain_alert(error: ssl.SSLError) -> str:
    """Return the meaning of the broker's TLS alert, or "" if the error is not in ALERTS."""
    reason = error.reason or ""
    return next((ALERTS[ending] for ending in ALERTS if reason.endswith(ending)), "")


class TlsSocket(ssl.SSLSocket):
    """A TLS socket that raises the same errors as a plain socket in non-blocking mode."""

    problem: ssl.SSLError | None = None
    """The alert with which the broker has refused this client, if there was such an alert."""

    def send(self, data: Any, flags: int = 0) -> int:
        """Send as many bytes as the socket accepts, in several TLS records."""
        view = memoryview(data)
        sent = 0
        try:
            while sent < len(view):
                sent += super().send(view[sent:], flags)
        except ssl.SSLWantWriteError, ssl.SSLWantReadError:
            if not sent:
                raise BlockingIOError from None
        except OSError as error:
            # The broker may have said why before it closed the connection.
            self.recv_into(bytearray(1))
            raise ConnectionResetError(errno.ECONNRESET, str(error)) from None
        return sent

    def recv_into(self, buffer: Any, nbytes: int | None = None, flags: int = 0) -> int:
        """Receive the available bytes. A non-blocking socket reads several TLS records at once."""
        view = memoryview(buffer)
        received_bytes = 0
        try:
            while received_bytes < len(view):
                count = super().recv_into(view[received_bytes:], nbytes, flags)
                received_bytes += count
                if not count or self.gettimeout() != 0.0:
                    break
        except ssl.SSLWantReadError, ssl.SSLWantWriteError:
            if not received_bytes:
                raise BlockingIOError from None
        except ssl.SSLError as error:
            if _explain_alert(error):
                self.problem = error
            if not received_bytes:
                raise ConnectionResetError(errno.ECONNRESET, str(error)) from None
        return received_bytes


class ConnectionSecurity:
    """The TLS context and the SASL settings that all connections of a client share."""

    def __init__(self, security: ClientSecurity) -> None:
        """Load the TLS context, if `security` uses TLS. Raises UsageError when a certificate or key
        cannot be read."""
        self._security = security
        self._mechanism = security.mechanism
        self._context = tls_context(security) if security.is_encrypted else None
        if self._context is not None:
            self._context.sslsocket_class = TlsSocket

    @property
    def is_encrypted(self) -> bool:
        return self._context is not None

    @property
    def user(self) -> str:
        return self._security.user

    def wrap_socket(self, sock: socket.socket, host: str) -> ssl.SSLSocket:
        """Wrap the socket with TLS. The caller does the handshake."""
        assert self._context is not None
        return self._context.wrap_socket(
            sock, server_hostname=host.rstrip("."), do_handshake_on_connect=False
        )

    def sasl_exchange(self) -> SaslExchange | None:
        """Return a new SASL exchange, or None if this client has neither a user nor a token. Raises
        UsageError when the file with its token cannot be read."""
        security = self._security
        if not security.signs_in:
            return None
        mechanism = self._mechanism or WITH_PASSWORD[0]
        token = ""
        if mechanism == OAUTHBEARER:
            token = read_file_or_pem(security.token_file, "the token").strip()
            if not token.isascii():
                what = f"cannot read the token in {security.token_file}"
                raise InvalidInput(what, "it is not ASCII text")
        credentials = Credentials(
            mechanism, security.user, security.password, token, security.token_extensions
        )
        return SaslExchange(credentials, secrets.token_urlsafe(24), "kcluster")

    def switch_mechanism(self, error: UnsupportedMechanism) -> bool:
        """Switch to one of the SASL mechanisms that the broker offers. Return whether that is
        possible."""
        chosen = choose_mechanism(error.offered, is_encrypted=self.is_encrypted)
        if self._security.mechanism or chosen in ("", error.requested_mechanism):
            return False
        self._mechanism = chosen
        return True


def authentication_error(
    address: tuple[str, int], error: Exception, user: str
) -> AuthenticationFailed:
    """Build the error for a failed TLS handshake or SASL authentication with this broker."""
    at = format_address(*address)
    if isinstance(error, UnsupportedMechanism | SaslRefused):
        what = f"{at} refuses user {user}" if user else f"{at} refuses the token"
        is_plain = isinstance(error, UnsupportedMechanism) and PLAIN in error.offered
        hint = "sasl.mechanism=PLAIN in a properties file; it sends the password itself"
        return AuthenticationFailed(what, str(error), hint if is_plain else "")
    if isinstance(error, UsageError):
        return AuthenticationFailed(error.what, error.why, error.hint)
    why = explain_tls_error(error)
    hint = ""
    if is_unknown_ca(error):
        hint = ConnectionOptions("--ca FILE, or ssl.truststore.location in a properties file")
    elif isinstance(error, ssl.SSLCertVerificationError):
        hint = f"openssl s_client -showcerts -connect {at}"
    return AuthenticationFailed(f"{at} cannot be used with TLS", why, hint)


def is_unknown_ca(error: Exception) -> bool:
    """Whether the handshake has failed because this client does not trust the authority."""
    return isinstance(error, ssl.SSLCertVerificationError) and error.verify_code in UNKNOWN_CA


def explain_tls_error(error: Exception) -> str:
    match error:
        case ssl.SSLCertVerificationError(verify_code=code) if code in OTHER_HOST:
            return f"its certificate is for another host: {error.verify_message.rstrip('.')}"
        case ssl.SSLCertVerificationError():
            other = f"its certificate is not valid: {error.verify_message}"
            return REASONS.get(error.verify_code, other)
        case ssl.SSLError(reason=str() as reason):
            other = NOT_TLS if reason in _NO_TLS else f"the handshake failed: {reason}"
            return _explain_alert(error) or other
    return str(error)


_NO_TLS: Final = (
    "WRONG_VERSION_NUMBER",
    "RECORD_LAYER_FAILURE",
    "PACKET_LENGTH_TOO_LONG",
    "UNEXPECTED_EOF_WHILE_READING",
)
"""The reasons that OpenSSL reports when a server responds with bytes that are not TLS, or closes
the connection."""


# --- certificates -----------------------------------------------------------------------------


def tls_context(security: ClientSecurity) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    if security.tls_version:
        version = ssl.TLSVersion[security.tls_version.replace(".", "_")]
        context.minimum_version = context.maximum_version = version
    context.check_hostname = security.checks_host
    # As in Java, each certificate in the trust store is trusted, whether it is a root or not, and
    # the certificates of old authorities may lack extensions.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if security.ca:
        trusted = key_stores.normalize_pem(read_file_or_pem(security.ca, "the CA certificates"))
        try:
            context.load_verify_locations(cadata=trusted)
        except (ssl.SSLError, ValueError) as error:
            raise _unusable_pem_error(security.ca, "CA certificates", error) from None
    else:
        context.load_default_certs()
    if security.certificate:
        _load_client_certificate(context, security)
    return context


def _load_client_certificate(context: ssl.SSLContext, security: ClientSecurity) -> None:
    source = security.certificate
    # Without a password, OpenSSL would prompt for a password in the terminal.
    password = security.key_password or _raise_missing_password
    try:
        if PEM not in source and _read_credentials(source).isascii():
            context.load_cert_chain(Path(source).expanduser(), password=password)
            return
        # Python loads keys from files only. Only the owner can read this file.
        with tempfile.NamedTemporaryFile("w", suffix=".pem") as file:
            file.write(key_stores.normalize_pem(read_file_or_pem(source, "the client certificate")))
            file.flush()
            context.load_cert_chain(file.name, password=password)
    except (OSError, ValueError) as error:
        raise _unusable_pem_error(source, "client certificate and private key", error) from None


def _raise_missing_password() -> str:
    raise ValueError("the private key is encrypted, and there is no password for it")


def read_file_or_pem(path_or_pem: str, what: str) -> str:
    """Return `path_or_pem` itself if it is PEM, and otherwise the text of the file that it
    names."""
    if PEM in path_or_pem:
        return path_or_pem
    try:
        # The comments around PEM blocks can have any encoding.
        return decode_text(_read_credentials(path_or_pem), path_or_pem, is_strict=False)
    except (OSError, ValueError) as error:
        why = error.strerror if isinstance(error, OSError) else ""
        raise InvalidInput(f"cannot read {what} in {path_or_pem}", why or str(error)) from None


def _read_credentials(path: str) -> bytes:
    return user_files.read_file(Path(path).expanduser(), user_files.CREDENTIALS)


def _unusable_pem_error(path_or_pem: str, what: str, error: Exception) -> UsageError:
    where = "the settings have" if PEM in path_or_pem else f"{path_or_pem} has"
    reason = getattr(error, "reason", None) or getattr(error, "strerror", None) or str(error)
    return InvalidInput(f"{where} no usable {what}", reason, "openssl x509 -text -in FILE")


# --- blocking ---------------------------------------------------------------------------------


def open_broker_socket(
    address: tuple[str, int], security: ClientSecurity | None, timeout_s: float
) -> socket.socket:
    """Open a blocking connection to a broker, with TLS and authentication done. Each step may take
    `timeout_s`. Raises OSError if the broker cannot be reached, and AuthenticationFailed if the
    handshake or the authentication fails."""
    if security is None:
        return socket.create_connection(address, timeout_s)
    connection_security = ConnectionSecurity(security)
    while True:
        sasl = connection_security.sasl_exchange()
        opened = socket.create_connection(address, timeout_s)
        try:
            return handshake_and_authenticate(opened, address[0], connection_security, sasl)
        except UnsupportedMechanism as other:
            if not connection_security.switch_mechanism(other):
                raise authentication_error(address, other, connection_security.user) from None
        except (SaslRefused, ssl.SSLError, RemoteProtocolError) as error:
            raise authentication_error(address, error, connection_security.user) from None


def handshake_and_authenticate(
    sock: socket.socket,
    host: str,
    connection_security: ConnectionSecurity,
    sasl: SaslExchange | None,
) -> socket.socket:
    """Do the TLS handshake and the SASL authentication on a blocking socket. An error closes the
    socket."""
    try:
        if connection_security.is_encrypted:
            sock = encrypted = connection_security.wrap_socket(sock, host)
            encrypted.do_handshake()
        request = None if sasl is None else sasl.first_frame()
        while sasl is not None and request is not None:
            sock.sendall(request)
            size = int.from_bytes(_receive_exactly(sock, 4), "big")
            if size > FRAME_BYTES_MAX:
                raise RemoteProtocolError("it does not speak Kafka's protocol at this port")
            request = sasl.on_response(_receive_exactly(sock, size))
    except BaseException:
        sock.close()
        raise
    return sock


def _receive_exactly(sock: socket.socket, size: int) -> bytes:
    parts = []
    while size:
        part = sock.recv(size)
        if not part:
            raise RemoteProtocolError("it closed the connection during authentication")
        parts.append(part)
        size -= len(part)
    return b"".join(parts)
