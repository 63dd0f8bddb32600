"""Decides who may use the registry of a cluster with TLS, authentication or ACLs.

    Basic user:password, Bearer token    a broker checks them: the registry authenticates with them
    a client certificate                 names the user, where the brokers ask for one
    the owner's token                    may do everything, as kcluster's commands may

The ACLs of the topic `_schemas` then decide, for this user and the caller's address, as they do in
a broker. Nothing is cached, so a changed password or ACL counts from the next request on.
"""

from __future__ import annotations

import base64
import hmac
import re
import secrets
import socket
import ssl
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Final

from kcluster.basics.process_ids import COORDINATOR
from kcluster.client.admin import Admin
from kcluster.client.security.connection_security import (
    ConnectionSecurity,
    handshake_and_authenticate,
)
from kcluster.client.security.settings import ClientSecurity
from kcluster.client_core.authentication import SaslExchange
from kcluster.client_core.credentials import OAUTHBEARER, PLAIN, WITH_PASSWORD, Credentials
from kcluster.client_core.sasl_mechanisms import SaslRefused
from kcluster.client_core.security_operations import describe_acls_at
from kcluster.config.principal_rules import parse_rules, user_of_subject
from kcluster.config.settings import Settings
from kcluster.core.metadata.acls import Acls, AclSubject, Authorizer
from kcluster.core.sasl.json_web_tokens import user_of_token
from kcluster.errors import KclusterError, UsageError
from kcluster.registry.errors import RegistryError, RegistryErrorCode
from kcluster.registry.topic import TOPIC
from kcluster.supervisor_client.cluster_file import ClusterFile, security_dir
from kcluster.supervisor_client.control import ControlClient
from kcluster.supervisor_client.listener_options import connectable_host
from kcluster.supervisor_client.passwords import registry_token_file
from kcluster.wire.acl import AclFilter, Operation, Pattern, Resource
from kcluster.wire.bus.control import ProcessInfo
from kcluster.wire.certificate_names import subject_of
from kcluster.wire.security import ANONYMOUS
from kcluster.world.tcp.tls_handshakes import BrokerTlsConfig

BROKER_S: Final = 3
"""How long the registry waits for each response of a broker."""


_TOKEN: Final = re.compile(r"[A-Za-z0-9._~+/-]+=*")
"""RFC 6750, section 2.1."""


class RegistryAccessControl:
    """The TLS settings of a registry, and the check of each request. Threads can share it."""

    def __init__(self, directory: Path, cluster: ClusterFile) -> None:
        """Raises OSError when the cluster's certificate cannot be used."""
        self._cluster = cluster
        self._settings = Settings(cluster.settings)
        security = cluster.security
        files = security_dir(directory)
        self._owner_token = registry_token_file(files).read_bytes()
        # As in a broker, clients that use SASL show no certificate.
        needs_client_certificate = security.has_tls and not security.mechanisms
        self._client_auth = (
            self._settings.get_str("ssl.client.auth") if needs_client_certificate else "none"
        )
        self.tls: Callable[[], ssl.SSLContext] | None = None
        """Returns the settings for a new connection, with the present certificate."""
        if security.has_tls:
            # `check_request` requires the certificate, because the owner has none.
            client_auth = "none" if self._client_auth == "none" else "requested"
            self.tls = BrokerTlsConfig(files, client_auth).context
        ca = str(files / "ca.pem") if security.has_tls and security.mechanisms else ""
        self._broker_security = ConnectionSecurity(ClientSecurity(ca=ca, checks_host=False))
        self._control = ControlClient(cluster.control_endpoint, cluster.name)
        self._admin: Admin | None = None
        self._admin_lock = threading.Lock()

    def check_request(
        self, authorization: str | None, is_write: bool, connection: socket.socket
    ) -> None:
        """Authenticate and authorize the caller at the other end of `connection`. Raises
        RegistryError if it may not send this request."""
        scheme, _, value = (authorization or "").strip().partition(" ")
        scheme = scheme.lower()
        value = value.strip()
        if scheme == "bearer" and hmac.compare_digest(value.encode(), self._owner_token):
            return
        security = self._cluster.security
        if security.mechanisms:
            user = self._user_from_credentials(scheme, value)
        else:
            user = self._user_from_certificate(connection)
        if security.has_acls:
            operation = Operation.WRITE if is_write else Operation.READ
            subject = AclSubject(user, _client_host(connection), self._settings.like_kafka)
            self._authorize(subject, operation)

    # --- who calls ------------------------------------------------------------------------

    def _user_from_certificate(self, connection: socket.socket) -> str:
        """Return the user that the client certificate names, in a cluster without SASL."""
        certificate = (
            connection.getpeercert(True) if isinstance(connection, ssl.SSLSocket) else None
        )
        if certificate is None:
            if self._client_auth == "required":
                raise _authentication_error("This registry wants a client certificate.")
            return ANONYMOUS
        try:
            rules = parse_rules(self._settings.get_str("ssl.principal.mapping.rules"))
            return user_of_subject(rules, subject_of(certificate))
        except ValueError as error:
            raise _authentication_error(f"The client certificate names no user: {error}") from None

    def _user_from_credentials(self, scheme: str, value: str) -> str:
        """The user whose password or token a broker has accepted."""
        offered = self._cluster.security.mechanisms
        with_password = [name for name in offered if name in WITH_PASSWORD]
        if scheme == "basic" and with_password:
            user, password = _parse_basic_auth(value)
            if not user.isascii() and PLAIN in offered:
                with_password = [PLAIN]  # SCRAM refuses such a name
            # A user need not have a password for each mechanism.
            for name in with_password:
                if self._try_authenticate(Credentials(name, user, password)) is None:
                    return user
            raise _authentication_error("The user or the password is wrong.")
        if scheme == "bearer" and OAUTHBEARER in offered:
            if not _TOKEN.fullmatch(value):
                message = "The token is empty, or has characters that no token has."
                raise _authentication_error(message)
            why = self._try_authenticate(Credentials(OAUTHBEARER, token=value))
            if why is not None:
                raise _authentication_error(f"The token is refused: {why}")
            return user_of_token(value, self._settings.get_str("sasl.oauthbearer.sub.claim.name"))
        ways = ["a user and a password (Basic)"] if with_password else []
        ways += ["a token (Bearer)"] if OAUTHBEARER in offered else []
        raise _authentication_error(f"This registry wants {' or '.join(ways)}.")

    def _try_authenticate(self, credentials: Credentials) -> str | None:
        """Try to authenticate at a broker with these credentials.

        Return why the broker refuses them, or None if it accepts them."""
        host = connectable_host(self._cluster.hosts[0])

        def authenticate_at(broker: ProcessInfo) -> str | None:
            exchange = SaslExchange(credentials, secrets.token_urlsafe(24), "kcluster-registry")
            opened = socket.create_connection((host, broker.port), BROKER_S)
            opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            try:
                handshake_and_authenticate(opened, host, self._broker_security, exchange).close()
            except SaslRefused as error:
                return str(error)
            return None

        return self._ask_any_broker(authenticate_at)

    def _ask_any_broker[T](self, ask: Callable[[ProcessInfo], T]) -> T:
        """Call `ask` for one running broker after another, and return the first result. Raises
        RegistryError when no broker responds."""
        why = "no broker runs"
        try:
            processes = self._control.describe().processes
        except UsageError as error:
            processes = []
            why = str(error)
        for info in processes:
            if info.state.id != COORDINATOR and info.state.state == "running":
                try:
                    return ask(info)
                except (OSError, KclusterError) as error:
                    why = f"broker {info.state.id}: {error}"
        message = f"The caller's permissions cannot be checked: {why}"
        raise RegistryError(RegistryErrorCode.STORE_FAILED, message)

    # --- what the caller may do -----------------------------------------------------------

    def _authorize(self, acl_subject: AclSubject, operation: Operation) -> None:
        allows_without_acl = self._settings.bool("allow.everyone.if.no.acl.found")
        authorizer = Authorizer(self._settings.get_str("super.users"), allows_without_acl)
        if authorizer.is_super_user(acl_subject.user):
            return
        acls = self._ask_any_broker(self._fetch_acls)
        if not authorizer.allows(acls, acl_subject, operation, Resource.TOPIC, TOPIC):
            permission = f"the permission {operation.name} on the topic {TOPIC}"
            message = f"User {acl_subject.user} needs {permission}."
            raise RegistryError(RegistryErrorCode.NOT_PERMITTED, message)

    def _fetch_acls(self, broker: ProcessInfo) -> Acls:
        """Fetch from a broker the ACLs that apply to the topic `_schemas`, whether the topic exists
        or not."""
        acl_filter = AclFilter(Resource.TOPIC, Pattern.MATCH, TOPIC)
        with self._admin_lock:
            if self._admin is None:
                self._admin = Admin(cluster=self._cluster.name, timeout_ms=BROKER_S * 1000)
            described_acls = self._admin.do(describe_acls_at(broker.state.id, acl_filter))
        acls = Acls()
        for acl in described_acls:
            acls.add(acl)
        return acls


def _parse_basic_auth(value: str) -> tuple[str, str]:
    """Reads the value of the scheme Basic (RFC 7617). Raises RegistryError."""
    try:
        user, _, password = base64.b64decode(value, validate=True).decode().partition(":")
    except ValueError:
        user = password = ""
    if not user or not password or "\0" in user + password:
        raise _authentication_error("Basic needs USER:PASSWORD in UTF-8 and base64.")
    return user, password


def _authentication_error(why: str) -> RegistryError:
    return RegistryError(RegistryErrorCode.NOT_AUTHENTICATED, why)


def _client_host(connection: socket.socket) -> str:
    try:
        return str(connection.getpeername()[0])
    except OSError:
        message = "The client has closed its connection, so its address is unknown."
        raise RegistryError(RegistryErrorCode.NOT_PERMITTED, message) from None
