"""The methods of `Cluster` about its clients: how they connect, and what they may do."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from kcluster.client.admin import Admin
from kcluster.client.argument_checks import checks_arguments
from kcluster.client.consumer import Consumer
from kcluster.client.producer import Producer
from kcluster.cluster import security
from kcluster.cluster.connections import PerThreadConnections
from kcluster.cluster.running import RunningCluster
from kcluster.supervisor_client.client_settings import ClientSettings, client_settings
from kcluster.wire.acl import Permission
from kcluster.wire.security import Security

if TYPE_CHECKING:
    from kcluster.client.share_consumer import ShareConsumer


class ClientMethods(RunningCluster):
    """Creates users, ACLs and clients, and has the settings for clients of other libraries."""

    def client_settings(self, user: str | None = None) -> ClientSettings:
        """Return the settings for clients of other libraries, such as
        `Producer(settings.librdkafka)` of confluent-kafka. If clients have to authenticate, they do
        so as `user`, by default `admin`."""
        return client_settings(self.directory, self._read_cluster_file(), user)

    @checks_arguments
    def add_user(self, user: str, password: str | None = None) -> ClientSettings:
        """Create a user, and return the settings for its clients. A user that exists gets a
        new password. By default, the password is random."""
        security.require_password_auth(self.name, self.security)
        security.set_password(self.own_admin, self.security_dir, user, password)
        return self.client_settings(user)

    @checks_arguments
    def allow(
        self,
        user: str,
        operation: str = "all",
        *,
        topic: str | None = None,
        group: str | None = None,
        transactional_id: str | None = None,
    ) -> None:
        """Create an ACL that allows an operation to a user, such as `allow("alice", "read",
        topic="orders")`. A name that ends with `*` is a prefix."""
        names = {"topic": topic, "group": group, "transactional_id": transactional_id}
        security.create_acl(self.own_admin, user, operation, Permission.ALLOW, names)

    @checks_arguments
    def deny(
        self,
        user: str,
        operation: str = "all",
        *,
        topic: str | None = None,
        group: str | None = None,
        transactional_id: str | None = None,
    ) -> None:
        """Create an ACL that denies an operation to a user. The arguments are those of `allow`."""
        names = {"topic": topic, "group": group, "transactional_id": transactional_id}
        security.create_acl(self.own_admin, user, operation, Permission.DENY, names)

    @checks_arguments
    def show_certificate(self, kind: str) -> None:
        """Make the brokers present another certificate to new connections: "expired", "wrong-host",
        "other-ca" or "good"."""
        security.switch_broker_certificate(self.security_dir, self._read_cluster_file(), kind)

    def producer(self, **settings: Any) -> Producer:
        """Return a new `kcluster.client.Producer` for this cluster, with these arguments."""
        return Producer(**self.connection_arguments(settings), **settings)

    def consumer(self, topics: str | Iterable[str] = (), **settings: Any) -> Consumer:
        """Return a new `kcluster.client.Consumer` for this cluster, with these arguments."""
        return Consumer(topics=topics, **self.connection_arguments(settings), **settings)

    def share_consumer(self, topics: str | Iterable[str], **settings: Any) -> ShareConsumer:
        """Return a new `kcluster.client.ShareConsumer` for this cluster, with these arguments."""
        from kcluster.client.share_consumer import ShareConsumer  # noqa: PLC0415 - rarely needed

        return ShareConsumer(topics=topics, **self.connection_arguments(settings), **settings)

    def admin(self, **settings: Any) -> Admin:
        """Return a new `kcluster.client.Admin` for this cluster, with these arguments."""
        return Admin(**self.connection_arguments(settings), **settings)

    def connection_arguments(self, settings: Mapping[str, Any]) -> dict[str, Any]:
        """Return the keyword arguments that connect a client with these `settings` to this cluster.
        If the cluster has TLS, authentication or ACLs, a client without a `user` has full access,
        like kcluster's commands."""
        if self.security == Security() and "user" not in settings:
            return {"where": self.bootstrap}
        return {"cluster": self.name}

    def _connect(self) -> PerThreadConnections:
        self._forget_ended_threads()
        return super()._connect()

    def _forget_ended_threads(self) -> None:
        """Drop the closed connections of threads that have ended, so that they take no memory."""
        for connections in list(self._connected):
            if connections.has_thread_ended:
                with suppress(ValueError):  # Another new thread has dropped them first.
                    self._connected.remove(connections)
