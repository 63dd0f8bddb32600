"""ExistingKafka: with `--kcluster-bootstrap` or `--kcluster-client-config`, it takes the place of
the cluster of the tests.

Tests can use topics and clients. A test that does more, such as killing a broker, is skipped with
that reason. The topics that a test has named with `topic` are deleted at its end. Other topics are
not touched, because other programs may use them.
"""

from __future__ import annotations

import fcntl
import os
import shlex
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NoReturn, cast

import pytest

from kcluster.client.argument_checks import checks_arguments
from kcluster.client.security import properties
from kcluster.client.security.settings import ClientSecurity
from kcluster.client_core.argument_types import TopicLike
from kcluster.cluster import Cluster, Topic
from kcluster.cluster.cluster import Attachment
from kcluster.cluster.waiting import WAIT_S, poll_until
from kcluster.errors import UsageError
from kcluster.pytest_plugin.existing_connection import USERS, ExistingKafkaConnection, skip_test
from kcluster.supervisor_client.deletion import Caller


@contextmanager
def lock_shared_cluster(tmp_paths: pytest.TempPathFactory) -> Iterator[None]:
    """Hold a lock while a test uses a cluster that other workers of pytest-xdist use as well.

    Such tests run one at a time, because their topics may have the same names."""
    with (tmp_paths.getbasetemp().parent / "kcluster.lock").open("w") as lock:
        if "PYTEST_XDIST_WORKER" in os.environ:
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


class ExistingKafka(Cluster):
    """Stands in for `Cluster` when the tests use a Kafka that they have not started."""

    def __init__(
        self, bootstrap: str | None, client_config: Path | None = None, registry_url: str = ""
    ) -> None:
        """`client_config` is a properties file with the credentials, and with the addresses if
        `bootstrap` is None. Raises UsageError when the file is not valid."""
        security: ClientSecurity | None = None
        self._options = ""
        """The options after -b that a command in a hint needs to connect."""
        if client_config is not None:
            address, security = properties.read_client_config(client_config)
            bootstrap = bootstrap or address
            self._options = f" --client-config {shlex.quote(str(client_config))}"
        if not bootstrap:
            raise UsageError(
                f"{client_config} has no {properties.BOOTSTRAP}",
                "the tests do not know at which address the Kafka is",
                "pytest --kcluster-bootstrap HOST:PORT",
            )
        connection = ExistingKafkaConnection(bootstrap, security, registry_url)
        super().__init__(_source=Attachment(connection=connection, caller=Caller.UNASKED))
        self.has_registry = bool(registry_url)
        self._foreign_topics: set[str] = set()
        """The topics that existed before the test."""
        self._named_topics: set[str] = set()
        """The topics that the test has named."""

    def __repr__(self) -> str:
        return f"ExistingKafka({self.bootstrap!r})"

    def add_user(self, *_: Any, **__: Any) -> NoReturn:
        """Skip the test, because the users and ACLs of an existing Kafka are never changed."""
        skip_test(USERS)

    allow = deny = add_user

    @contextmanager
    def cleanup_after_test(self) -> Iterator[None]:
        """Remember which topics exist before a test, and delete the test's own topics after the
        block."""
        self._foreign_topics = set(self.image().topics)
        try:
            yield
        finally:
            self.reset()

    @checks_arguments
    def topic(
        self,
        name: TopicLike,
        num_partitions: int | None = None,
        config: Mapping[str, Any] | None = None,
        *,
        replication_factor: int | None = None,
    ) -> Topic:
        name = cast("str", name)
        if name in self._foreign_topics:
            raise UsageError(
                f"topic {name} existed before this test",
                "another program may use it, or a killed test run has left it",
                f"kcluster topic delete {name} -b {self.bootstrap}{self._options}",
            )
        self._named_topics.add(name)
        return super().topic(name, num_partitions, config, replication_factor=replication_factor)

    def reset(self, *, file: str | Path | None = None) -> None:
        """Delete the topics that the test has named."""
        if file is not None:
            skip_test("the test applies a file to the cluster")
        if created := self._named_topics & self.image().topics.keys():
            self._own_admin.delete_topics(*sorted(created))
            poll_until(
                self._connection,
                lambda image: created.isdisjoint(image.topics) or "topics remain",
                WAIT_S,
            )
        self._named_topics.clear()
        self._connection.close_cached_clients()

    def close(self) -> None:
        """Close the sockets. The object stays usable, because all tests share it."""
        self._connection.disconnect()
