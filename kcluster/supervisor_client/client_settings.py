"""The settings with which Kafka clients connect to a cluster of this machine as one of its users.

    client_settings(directory, cluster, "alice").librdkafka

`supervisor_client/settings_snippets.py` writes them in the languages of the clients.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, unquote

from kcluster.basics.command_hints import runnable
from kcluster.basics.entry_names import Entry
from kcluster.client_core.credentials import WITH_PASSWORD
from kcluster.errors import NotFound, UsageError
from kcluster.supervisor_client.cluster_file import ClusterFile, security_dir
from kcluster.supervisor_client.entries import own_entries
from kcluster.supervisor_client.passwords import ADMIN, password_file, read_password

TOKENS: Final = "OAUTHBEARER"


_OPTIONAL_VARIABLES: Final = (
    "KAFKA_SECURITY_PROTOCOL", "KAFKA_SSL_CA_LOCATION", "KAFKA_SSL_CERTIFICATE_LOCATION",
    "KAFKA_SSL_KEY_PASSWORD", "KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM", "KAFKA_SASL_MECHANISM",
    "KAFKA_SASL_USERNAME", "KAFKA_SASL_PASSWORD", "SCHEMA_REGISTRY_URL",
    "SCHEMA_REGISTRY_BASIC_AUTH_USER_INFO", "KCLUSTER_DIRECTORY",
)  # fmt: skip


def stale_env_variables(environment: Mapping[str, str]) -> list[str]:
    """Return the names of the optional environment variables that `kcluster env` or `kcluster run`
    has set for an earlier cluster. Without KCLUSTER_DIRECTORY or KCLUSTER_RUN, such variables are
    the user's own, and none is returned."""
    is_ours = "KCLUSTER_DIRECTORY" in environment or "KCLUSTER_RUN" in environment
    return [name for name in _OPTIONAL_VARIABLES if is_ours and name in environment]


@dataclass(frozen=True, slots=True)
class ClientSettings:
    """The connection settings for a local cluster. Each property has the settings by the names that
    one kind of client gives them. With the mechanism OAUTHBEARER, the program has to add its
    token."""

    bootstrap: str
    """The addresses of all brokers, separated by commas."""
    protocol: str = "PLAINTEXT"
    """PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL."""
    ca_file: str = ""
    """The file with the certificate that clients have to trust; empty without TLS."""
    mechanism: str = ""
    """The SASL mechanism; empty without authentication."""
    user: str = ""
    """The name of the user. It is empty with OAUTHBEARER, where the token names the user."""
    password: str = field(default="", repr=False)
    certificate: str = ""
    """The file with the certificate and the key of the client, if it has one."""
    key_password: str = field(default="", repr=False)
    """The password of the key, if it is encrypted. Keys that kcluster makes are not encrypted."""
    checks_host: bool = True
    """Whether the broker's certificate has to name the host to which the client connects."""
    registry_url: str = ""
    """The URL of the schema registry; empty when the cluster has none."""

    @property
    def environment(self) -> dict[str, str]:
        """Environment variables for programs that are made to read them. There is no standard for
        their names; these are the ones that programs use most."""
        settings = {"KAFKA_BOOTSTRAP_SERVERS": self.bootstrap}
        if self.protocol != "PLAINTEXT":
            settings["KAFKA_SECURITY_PROTOCOL"] = self.protocol
        if self.ca_file:
            settings["KAFKA_SSL_CA_LOCATION"] = self.ca_file
        if self.certificate:
            settings["KAFKA_SSL_CERTIFICATE_LOCATION"] = self.certificate
        if self.key_password:
            settings["KAFKA_SSL_KEY_PASSWORD"] = self.key_password
        if not self.checks_host:
            settings["KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM"] = ""
        if self.mechanism:
            settings["KAFKA_SASL_MECHANISM"] = self.mechanism
        if self.user:
            settings |= {"KAFKA_SASL_USERNAME": self.user, "KAFKA_SASL_PASSWORD": self.password}
        if self.registry_url:
            settings["SCHEMA_REGISTRY_URL"] = self.registry_url
            if self.user:
                settings["SCHEMA_REGISTRY_BASIC_AUTH_USER_INFO"] = self._basic_auth_user_info
        return settings

    @property
    def _basic_auth_user_info(self) -> str:
        return f"{self.user}:{self.password}"

    @property
    def schema_registry(self) -> dict[str, str]:
        """The settings for `SchemaRegistryClient` of confluent-kafka. Empty when there is no
        registry."""
        if not self.registry_url:
            return {}
        settings = {"url": self.registry_url}
        if self.ca_file:
            settings["ssl.ca.location"] = self.ca_file
        if self.certificate:
            settings["ssl.certificate.location"] = self.certificate
        if self.user:
            settings["basic.auth.user.info"] = self._basic_auth_user_info
        return settings

    @property
    def java_registry(self) -> dict[str, str]:
        """What Confluent's serializers for Java need besides `java`. Empty without a registry."""
        if not self.registry_url:
            return {}
        settings = {"schema.registry.url": self.registry_url}
        for name, value in self.java.items():
            if name.startswith("ssl."):
                settings[f"schema.registry.{name}"] = value
        if self.user:
            settings["basic.auth.credentials.source"] = "USER_INFO"
            settings["basic.auth.user.info"] = self._basic_auth_user_info
        return settings

    @property
    def librdkafka(self) -> dict[str, str]:
        """The settings for all clients that use librdkafka, such as confluent-kafka for Python,
        .NET and Go."""
        settings = {"bootstrap.servers": self.bootstrap, "security.protocol": self.protocol}
        if self.ca_file:
            settings["ssl.ca.location"] = self.ca_file
        if self.certificate:
            settings["ssl.certificate.location"] = self.certificate
            settings["ssl.key.location"] = self.certificate
        if self.key_password:
            settings["ssl.key.password"] = self.key_password
        if not self.checks_host:
            settings["ssl.endpoint.identification.algorithm"] = "none"
        if self.mechanism:
            settings["sasl.mechanism"] = self.mechanism
        if self.user:
            settings |= {"sasl.username": self.user, "sasl.password": self.password}
        return settings

    @property
    def java(self) -> dict[str, str]:
        """The settings for the clients and tools of Apache Kafka 2.7 and later (KIP-651)."""
        settings = {"bootstrap.servers": self.bootstrap, "security.protocol": self.protocol}
        if self.ca_file:
            settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.ca_file}
        if self.certificate:
            settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": self.certificate}
        if self.key_password:
            settings["ssl.key.password"] = self.key_password
        if not self.checks_host:
            settings["ssl.endpoint.identification.algorithm"] = ""
        if self.mechanism:
            settings["sasl.mechanism"] = self.mechanism
        package = "org.apache.kafka.common.security"
        if self.mechanism == TOKENS:
            login = f"{package}.oauthbearer.OAuthBearerLogin"
            settings["sasl.jaas.config"] = f"{login}Module required;"
            settings["sasl.login.callback.handler.class"] = f"{login}CallbackHandler"
        elif self.mechanism:
            kind = "scram.Scram" if self.mechanism.startswith("SCRAM") else "plain.Plain"
            user = _quote_for_jaas(self.user)
            password = _quote_for_jaas(self.password)
            options = f"username={user} password={password}"
            settings["sasl.jaas.config"] = f"{package}.{kind}LoginModule required {options};"
        return settings

    @property
    def python(self) -> dict[str, Any]:
        """The arguments of the clients of kafka-python."""
        settings: dict[str, Any] = {
            "bootstrap_servers": self.bootstrap,
            "security_protocol": self.protocol,
        }
        if self.ca_file:
            settings["ssl_cafile"] = self.ca_file
        if self.certificate:
            settings["ssl_certfile"] = self.certificate
        if self.key_password:
            settings["ssl_password"] = self.key_password
        if not self.checks_host:
            settings["ssl_check_hostname"] = False
        if self.mechanism:
            settings["sasl_mechanism"] = self.mechanism
        if self.user:
            settings |= {"sasl_plain_username": self.user, "sasl_plain_password": self.password}
        return settings


def _quote_for_jaas(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


class UnknownPassword(NotFound):
    """The directory of the cluster has no password for a user, who may exist all the same."""


def certificate_file(security_dir: Path, user: str) -> Path:
    """Return where `kcluster cert client USER` writes the certificate and the key of a client."""
    return security_dir / "clients" / f"{quote(user, safe='=,')}.pem"


def client_settings(
    directory: Path, cluster: ClusterFile, user: str | None = None, password: str = ""
) -> ClientSettings:
    """Return the client settings for the cluster in this directory.

    Without `user`, they are the settings of `admin`, if clients can authenticate with a password.
    Without `password`, the password in the directory is used.

    Raises UsageError when kcluster has neither a password nor a certificate for this user."""
    security = cluster.security
    secrets_dir = security_dir(directory)
    settings = ClientSettings(
        cluster.bootstrap, security.protocol, registry_url=cluster.registry_url
    )
    if security.has_tls:
        settings = replace(settings, ca_file=str(secrets_dir / "ca.pem"))
        certificate = certificate_file(secrets_dir, user) if user is not None else None
        if certificate is not None and certificate.exists():
            settings = replace(settings, certificate=str(certificate))
    with_password = [name for name in security.mechanisms if name in WITH_PASSWORD]
    if with_password:
        user = user or ADMIN
        if not user.isascii() and "PLAIN" in with_password:
            with_password = ["PLAIN"]  # SCRAM refuses such a name
        password = password or _require_password(secrets_dir, user, cluster.name)
        return replace(settings, mechanism=with_password[0], user=user, password=password)
    if user is not None and not settings.certificate:
        what = f"cluster {cluster.name} has neither a password nor a certificate for user {user}"
        why = "its clients do not authenticate"
        if security.mechanisms:
            why = "its clients authenticate with tokens, which kcluster does not make"
        elif security.has_tls:
            raise NotFound(what, why, f"kcluster cert client {shlex.quote(user)} -c {cluster.name}")
        raise NotFound(what, why, f"kcluster up -c {cluster.name} --auth scram").suggesting_start()
    return replace(settings, mechanism=TOKENS) if security.mechanisms else settings


def _require_password(security_dir: Path, user: str, cluster: str) -> str:
    try:
        password = read_password(security_dir, user)
    except (OSError, UsageError) as error:
        raise UsageError(
            f"cannot read {password_file(security_dir, user)}",
            getattr(error, "strerror", None) or "it is not UTF-8 text",
            f"kcluster user password {shlex.quote(user)} -c {cluster}",
        ) from None
    if not password:
        files = own_entries(security_dir, Entry.PASSWORDS, Entry.PASSWORD)
        names = [unquote(file.name) for file in files]
        what = f"the password of user {user} is not known here"
        if similar_users := [name for name in names if name.casefold() == user.casefold()]:
            why = f"the password of {similar_users[0]} is known, and names are case-sensitive"
            raise NotFound(what, why, f"--user {shlex.quote(similar_users[0])}")
        command = runnable("kcluster user password")
        raise UnknownPassword(
            what,
            "the cluster's directory has only passwords that kcluster generated or was given."
            f" If another program created the user, `{command}` sets a new one",
            f"kcluster user add {shlex.quote(user)} -c {cluster}",
        )
    return password
