"""`LocalConnection`: the connection to a cluster of kcluster on this machine.

Besides the brokers, it reaches the supervisor and the files of the cluster.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final, Self

from kcluster.cluster.connection import Addresses, ClusterConnection
from kcluster.cluster.thread_connections import PerThreadConnections
from kcluster.cluster.timeout_error import ClusterTimeout
from kcluster.core.metadata.image import ClusterImage
from kcluster.errors import InvalidInput, NotRunning
from kcluster.observe.diagnosis.texts import explain_problems
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.supervisor_client.client_settings import ClientSettings, client_settings
from kcluster.supervisor_client.cluster_file import (
    ClusterFile,
    lock_holder_pid,
    read_cluster,
    security_dir,
)
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.wire.security import Security


class LocalConnection(ClusterConnection):
    """The connection to the running cluster that has its data in `directory`."""

    is_local = True

    def __init__(self, name: str, directory: Path) -> None:
        """Read the settings of the cluster. Raises NotRunning when its data was deleted."""
        cluster_file = _require_cluster_file(name, directory)
        super().__init__(name, cluster_file.security)
        self.directory: Final = directory
        self.security_dir: Final = security_dir(directory)
        self.first_id: Final = cluster_file.first_id
        self._initial_file: Final = cluster_file
        """The content of cluster.json when this connection was made."""

    @classmethod
    def for_cluster(cls, name: str) -> Self:
        """Return a connection to the running cluster of this name, for a `with` block."""
        return cls(name, cluster_directory(name))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def require_local(self) -> None:
        """Do nothing, because this cluster is local."""

    def _connect_thread(self) -> PerThreadConnections:
        # No reference leads back to this object, so that it is deleted with its last user.
        connect = partial(
            ControlClient,
            self._initial_file.control_endpoint,
            self._initial_file.name,
            self._initial_file.supervisor_pid,
            partial(lock_holder_pid, self.directory),
        )
        return PerThreadConnections(connect)

    @property
    def control(self) -> ControlClient:
        """The connection of the calling thread to the supervisor."""
        return self.of_thread.control

    @property
    def bus_client(self) -> BusClient:
        """The connection of the calling thread to the brokers and the controller."""
        return self.of_thread.bus_client

    def read_cluster_file(self) -> ClusterFile:
        """Read the present content of cluster.json. Raises NotRunning when it was deleted."""
        return _require_cluster_file(self.name, self.directory)

    def addresses(self) -> Addresses:
        cluster_file = self.read_cluster_file()
        return Addresses(
            bootstrap=cluster_file.bootstrap,
            host=cluster_file.local_host,
            port=cluster_file.brokers[0].port,
        )

    def schema_registry_url(self) -> str:
        if not self._initial_file.registry_url:
            what = f"cluster {self.name} has no schema registry"
            hint = (
                "Cluster(schema_registry=True);"
                " with the kcluster fixture, @pytest.mark.kcluster(schema_registry=True);"
                " with kcluster_session, kcluster_schema_registry = true in pytest's configuration"
            )
            raise InvalidInput(what, "", hint)
        return self._initial_file.registry_url

    def client_arguments(self, bootstrap: str, settings: Mapping[str, Any]) -> dict[str, Any]:
        if self.security == Security() and "user" not in settings:
            return {"bootstrap_servers": bootstrap}
        # A client that gets the name has full access, like kcluster's commands, or the access of
        # `user`.
        return {"cluster": self.name}

    def client_settings(self, user: str | None) -> ClientSettings:
        return client_settings(self.directory, self.read_cluster_file(), user)

    def image(self) -> ClusterImage:
        return self.of_thread.metadata_image()

    def status(self) -> ClusterSnapshot:
        """Return the state of all brokers and partitions."""
        return self.of_thread.snapshot()

    def running_ids(self) -> list[int]:
        return self.of_thread.ids_in_state("running")

    def sessions_left_s(self) -> dict[int, float]:
        return {
            process.state.id: process.session_left_ms / 1000
            for process in self.control.describe().processes
            if process.state.has_silent_end
        }

    def timeout_error(self, what: str, timeout: float) -> ClusterTimeout:
        why, hint = explain_problems(self.status())
        if self._initial_file.is_ephemeral:
            hint = ""
        if _has_event_loop():
            why += ", but nothing else in the event loop of this thread could run meanwhile"
            hint = "AsyncCluster, or the pytest fixture kcluster_async"
        return ClusterTimeout(f"after {timeout:g} s, {what}", why, hint)


def _require_cluster_file(name: str, directory: Path) -> ClusterFile:
    cluster_file = read_cluster(directory)
    if cluster_file is None:
        raise NotRunning(f"cluster {name} is not running", "its data was deleted")
    return cluster_file


def _has_event_loop() -> bool:
    """Whether an event loop runs in this thread."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
