"""`ExistingKafkaConnection`: the connection to a Kafka that the tests have not started.

Whatever needs the supervisor or the files of a cluster skips the current test.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, NoReturn

import pytest

from kcluster.basics.addresses import format_address
from kcluster.client.security.settings import ClientSecurity
from kcluster.client.transport.connect import parse_bootstrap
from kcluster.cluster import ClusterTimeout
from kcluster.cluster.connection import Addresses, ClusterConnection
from kcluster.cluster.thread_connections import PerThreadConnections
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.pytest_plugin.client_config import external_client_settings, infer_cluster_security
from kcluster.supervisor_client.client_settings import ClientSettings
from kcluster.wire.security import Security

BREAKS: Final = "the test breaks or inspects brokers"
USERS: Final = "the test needs users of its own"


def skip_test(why: str) -> NoReturn:
    """Skip the current test, because it is not possible with an existing Kafka."""
    pytest.skip(f"not possible with an existing Kafka: {why}")


class ExistingKafkaConnection(ClusterConnection):
    """The connection to any Kafka, by its protocol alone. Its name is its bootstrap address."""

    is_local = False

    def __init__(self, bootstrap: str, security: ClientSecurity | None, registry_url: str) -> None:
        """Open no socket yet. Raises UsageError when `bootstrap` is not valid."""
        addresses = parse_bootstrap(bootstrap)
        # Not all client libraries take an address that begins with a protocol.
        bootstrap = ",".join(format_address(*address) for address in addresses)
        super().__init__(
            bootstrap, Security() if security is None else infer_cluster_security(security)
        )
        host, port = addresses[0]
        self._addresses: Final = Addresses(bootstrap, host, port)
        self._client_security: Final = security
        self._registry_url: Final = registry_url

    def require_local(self) -> NoReturn:
        skip_test(BREAKS)

    def _connect_thread(self) -> PerThreadConnections:
        return PerThreadConnections(
            lambda: skip_test(BREAKS), self._addresses.bootstrap, self._client_security
        )

    def addresses(self) -> Addresses:
        return self._addresses

    def schema_registry_url(self) -> str:
        return self._registry_url or skip_test("the test needs --kcluster-schema-registry URL")

    def client_arguments(self, bootstrap: str, settings: Mapping[str, Any]) -> dict[str, Any]:
        if "user" in settings:
            skip_test(USERS)
        default = {} if "security" in settings else {"security": self._client_security}
        return {"bootstrap_servers": bootstrap, **default}

    def client_settings(self, user: str | None) -> ClientSettings:
        if user is not None:
            skip_test(USERS)
        if self._client_security is None:
            return ClientSettings(self._addresses.bootstrap, registry_url=self._registry_url)
        directory = Path(self._certificate_dir.name)
        settings = external_client_settings(
            self._addresses.bootstrap, self._client_security, directory
        )
        return replace(settings, registry_url=self._registry_url)

    @cached_property
    def _certificate_dir(self) -> TemporaryDirectory[str]:
        """A directory with the certificates for other libraries, which `disconnect` deletes."""
        return TemporaryDirectory(prefix="kcluster-certificates-")

    def image(self) -> ClusterImage:
        """Return an image that has only the topics and partitions.

        Topic names serve as their ids."""
        image = ClusterImage()
        for topic in self.admin.topics(internal=True):
            id = topic.name.encode()
            image.replay(r.TopicCreated(topic.name, id))
            for partition in topic.partitions:
                image.replay(
                    r.PartitionChanged(
                        topic_id=id,
                        partition=partition.index,
                        replicas=partition.replicas,
                        isr=partition.isr,
                        leader=partition.leader,
                        leader_epoch=partition.leader_epoch,
                        partition_epoch=0,
                    )
                )
        return image

    def running_ids(self) -> list[int]:
        return self.admin.broker_ids()

    def sessions_left_s(self) -> dict[int, float]:
        return {}

    def timeout_error(self, what: str, timeout: float) -> ClusterTimeout:
        return ClusterTimeout(f"after {timeout:g} s, {what}", f"the Kafka is at {self.name}")

    def disconnect(self) -> None:
        super().disconnect()
        if "_certificate_dir" in vars(self):
            self._certificate_dir.cleanup()
