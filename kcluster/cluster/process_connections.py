"""The connections to the supervisor and the servers of a local cluster.

Commands and `Cluster` pass them to the functions of `operations`. This module imports no Kafka
client, so that the commands start quickly.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property, partial
from typing import ClassVar, Final, Self

from kcluster.core.metadata.image import ClusterImage
from kcluster.errors import Unhealthy
from kcluster.observe.build_status import request_metadata_image, request_snapshot
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.supervisor_client import find
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.wire.bus.servers import ProcessStateName


class ProcessConnections:
    """The connections of one thread. Each connection is opened when it is first used."""

    _NAMES: ClassVar[tuple[str, ...]] = ("bus_client", "control")
    """The attributes that hold a connection, in the order in which they are closed."""

    def __init__(self, connect: Callable[[], ControlClient]) -> None:
        """Open no connection yet. `connect` is the function that connects to the supervisor."""
        self.connect: Final = connect

    @classmethod
    def for_cluster(cls, cluster: str) -> Self:
        """Return connections to the cluster of this name, for a `with` block."""
        return cls(partial(find.connect, cluster))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @cached_property
    def control(self) -> ControlClient:
        return self.connect()

    @cached_property
    def bus_client(self) -> BusClient:
        return BusClient()

    def metadata_image(self) -> ClusterImage:
        """Read the metadata of the controller, or of a broker while the controller does not run.

        Raises Unhealthy when no process responds."""
        image = request_metadata_image(self.bus_client, self.control.process_states())
        if image is None:
            raise Unhealthy(
                "the cluster's metadata cannot be read",
                "neither the coordinator nor a broker responds",
                f"kcluster status -c {self.control.name}",
            )
        return image

    def snapshot(self) -> ClusterSnapshot:
        """Return the state of all brokers and partitions."""
        return request_snapshot(self.control, self.bus_client)

    def ids_in_state(self, *states: ProcessStateName) -> list[int]:
        """Return the ids of the processes that are in one of these states, such as "running"."""
        return [process.id for process in self.control.process_states() if process.state in states]

    def close(self, *names: str) -> None:
        """Close the connections with these names, or all. They are opened again when needed."""
        for name in names or self._NAMES:
            if (connection := vars(self).pop(name, None)) is not None:
                connection.close()
