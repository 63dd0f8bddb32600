"""`ClusterConnection`: how a `Cluster` reaches its brokers, whoever has started them.

`LocalConnection` implements it for a cluster of kcluster on this machine, and the pytest plugin for
an existing Kafka.
"""

from __future__ import annotations

import threading
from abc import ABC, abstractmethod
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, ClassVar, NamedTuple

from kcluster.basics.forks import notify_if_forked, watch_for_fork
from kcluster.client.admin import Admin
from kcluster.client.producer import Producer
from kcluster.cluster.thread_connections import PerThreadConnections
from kcluster.cluster.timeout_error import ClusterTimeout
from kcluster.core.metadata.image import ClusterImage
from kcluster.errors import UsageError
from kcluster.supervisor_client.client_settings import ClientSettings
from kcluster.wire.security import Security


class Addresses(NamedTuple):
    """Where clients find a cluster. `Cluster` describes the fields."""

    bootstrap: str
    host: str
    port: int


class ClusterConnection(ABC):
    """The connection to a running cluster. It opens sockets for each thread that uses it."""

    is_local: ClassVar[bool]
    """Whether kcluster runs the cluster on this machine, so that `require_local` succeeds."""

    def __init__(self, name: str, security: Security) -> None:
        self.name = name
        self.security = security
        self.is_open = True
        self._this_thread = threading.local()
        self._all_threads: list[PerThreadConnections] = []
        watch_for_fork(self)

    def _after_fork_in_child(self) -> None:
        """Forget the sockets of the parent process. The child opens its own."""
        self._this_thread = threading.local()
        self._all_threads = []

    # --- the sockets of each thread --------------------------------------------------------

    @property
    def of_thread(self) -> PerThreadConnections:
        """The connections of the calling thread. Raises UsageError after `close`."""
        notify_if_forked()
        if not self.is_open:
            why = "it was closed, or its `with` block is over"
            raise UsageError(f"cluster {self.name} has ended", why)
        connections: PerThreadConnections | None = getattr(self._this_thread, "connections", None)
        if connections is None:
            self._forget_ended_threads()
            connections = self._connect_thread()
            self._this_thread.connections = connections
            self._all_threads.append(connections)
        return connections

    @property
    def admin(self) -> Admin:
        """The admin client of the calling thread."""
        return self.of_thread.admin

    @property
    def producer(self) -> Producer:
        """The producer of the calling thread."""
        return self.of_thread.producer

    def _forget_ended_threads(self) -> None:
        """Drop the closed connections of threads that have ended, so that they take no memory."""
        for connections in list(self._all_threads):
            if connections.has_thread_ended:
                with suppress(ValueError):  # Another new thread has dropped them first.
                    self._all_threads.remove(connections)

    def close_cached_clients(self) -> None:
        """Close the connections of other threads, and the producer of the calling thread.

        A producer caches partition counts, which may differ when a deleted topic is created
        again."""
        current = self.of_thread
        current.close("producer")
        for connections in self._all_threads:
            if connections is not current:
                connections.close()
        self._all_threads = [current]
        self._this_thread = threading.local()
        self._this_thread.connections = current

    def disconnect(self) -> None:
        """Close the connections of all threads. They are opened again when they are needed."""
        notify_if_forked()
        for connections in self._all_threads:
            connections.close()

    def close(self) -> None:
        """Close the connections of all threads, and refuse further use."""
        self.is_open = False
        self.disconnect()

    # --- what depends on the kind of cluster -----------------------------------------------

    @abstractmethod
    def _connect_thread(self) -> PerThreadConnections:
        """Return new connections for the calling thread."""

    @abstractmethod
    def require_local(self) -> None:
        """Raise an exception unless the caller can have the supervisor and the cluster's files."""

    @abstractmethod
    def addresses(self) -> Addresses:
        """Return the present addresses, which change when brokers are added or removed."""

    @abstractmethod
    def schema_registry_url(self) -> str:
        """Return the URL of the schema registry. Raises if the cluster has no registry."""

    @abstractmethod
    def client_arguments(self, bootstrap: str, settings: Mapping[str, Any]) -> dict[str, Any]:
        """Return the keyword arguments that connect a client with these `settings`."""

    @abstractmethod
    def client_settings(self, user: str | None) -> ClientSettings:
        """Return the settings for clients of other libraries."""

    @abstractmethod
    def image(self) -> ClusterImage:
        """Return the metadata of the cluster."""

    @abstractmethod
    def running_ids(self) -> list[int]:
        """Return the ids of the processes that run."""

    @abstractmethod
    def sessions_left_s(self) -> dict[int, float]:
        """Return the remaining session time of each broker that is down after a silent kill."""

    @abstractmethod
    def timeout_error(self, what: str, timeout: float) -> ClusterTimeout:
        """Return the error for a wait that has timed out. `what` says what is still missing."""
