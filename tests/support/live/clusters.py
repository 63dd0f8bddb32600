"""Real clusters for the live tests, and the fixtures that share one of them."""

from __future__ import annotations

import itertools
import os
import re
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from kcluster import Cluster
from kcluster.observe.build_status import request_snapshot
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.processes.launch import MODULE, SupervisorProcess
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.supervisor_client.find import connect
from kcluster.wire.bus import control as c
from kcluster.wire.bus import servers as bus
from kcluster.wire.messages import create_topics
from tests.support.live.bus_requests import any_broker
from tests.support.live.killing import Brokers, KclusterBrokers, PeerBrokers

HEALTHY_S = 30

POLL_S = 0.01
"""The first pause between two requests for the status."""
POLL_MAX_S = 0.1
"""The pause grows up to this. A status takes 3 ms of CPU time, and 12 ms with 180 partitions."""

_topic_numbers = itertools.count(1)

CONSUMER_GROUP_OPTIONS = {"group.consumer.heartbeat.interval.ms": "500"}
"""As often as the members of other groups are heard. Their sessions stay as long as they are:
librdkafka may wait for 10 s before it connects to a broker again."""


class LiveCluster:
    """A real cluster of this test run; its directory is deleted at the end if it is ephemeral."""

    def __init__(
        self,
        name: str,
        brokers: int = 3,
        options: dict[str, str] | None = None,
        racks: list[str] | None = None,
        first_id: int | None = None,
        is_ephemeral: bool = True,
        module: str = MODULE,
        **security: Any,
    ) -> None:
        """`module` runs the supervisor. `security` has those fields of `Up`, such as `has_tls`."""
        self.name = name
        self._launch = SupervisorProcess(module)
        up = c.Up(
            name,
            brokers=brokers,
            is_any_port=True,
            is_ephemeral=is_ephemeral,
            options=options,
            racks=racks,
            first_id=first_id,
            **security,
        )
        self._launch.write(msgspec.json.encode(up))
        self.bootstrap = self._read_until_up()
        self.control: ControlClient = connect(name)
        self.servers = BusClient()

    def _read_until_up(self) -> str:
        decoder = msgspec.json.Decoder(c.Line)
        for text in self._launch.read_lines():
            line = decoder.decode(text)
            assert isinstance(line, c.Progress), line
            if line.event == "up":
                return line.bootstrap
        raise AssertionError("the supervisor ended before the cluster was up")

    # --- looking --------------------------------------------------------------------------

    def status(self) -> ClusterSnapshot:
        return request_snapshot(self.control, self.servers)

    @property
    def directory(self) -> Path:
        return Path(self.control.describe().directory)

    def states(self) -> list[bus.ProcessState]:
        return [info.state for info in self.control.describe().processes]

    def leader(self, topic: str, partition: int = 0) -> int:
        return next(
            state.leader
            for state in self.status().partitions
            if (state.topic, state.partition) == (topic, partition)
        )

    def wait(
        self, is_true: Callable[[ClusterSnapshot], bool], what: str, timeout_s: float = HEALTHY_S
    ) -> ClusterSnapshot:
        """Until the status says so; fails loudly when it does not in time."""
        deadline = time.monotonic() + timeout_s
        pause_s = POLL_S
        while not is_true(status := self.status()):
            assert time.monotonic() < deadline, f"not in time: {what}; {status.problems}"
            time.sleep(pause_s)
            pause_s = min(pause_s * 1.25, POLL_MAX_S)
        return status

    def wait_healthy(self) -> ClusterSnapshot:
        return self.wait(lambda status: status.is_healthy, "healthy")

    # --- doing ----------------------------------------------------------------------------

    def topic(
        self,
        name: str = "",
        *,
        num_partitions: int = 1,
        replication_factor: int = -1,
        configs: dict[str, str] | None = None,
    ) -> str:
        """A new topic; its name."""
        # Clients of another test may reach this cluster, on a port that a broker of theirs had.
        # They create the topics that they read.
        name = name or f"topic-{os.getpid()}-{next(_topic_numbers)}"
        broker = any_broker(self.states(), self.servers, self.name)
        response = broker.request(
            create_topics.CreateTopicsRequest(
                topics=[
                    create_topics.CreatableTopic(
                        name=name,
                        num_partitions=num_partitions,
                        replication_factor=replication_factor,
                        configs=[
                            create_topics.CreatableTopicConfig(name=key, value=value)
                            for key, value in (configs or {}).items()
                        ],
                    )
                ]
            )
        )
        assert response.topics[0].error_code == 0, response.topics[0].error_message
        return name

    def kill(self, *ids: int) -> list[c.ProcessEvent]:
        """SIGKILL, all at once; they stay dead. 0 is the coordinator, if no broker has that id."""
        return self.control.run_command(c.Kill(list(ids))).moments

    def start(self, *ids: int) -> list[c.ProcessEvent]:
        return self.control.run_command(c.Start(list(ids))).moments

    def stop(self, *ids: int) -> None:
        self.control.run_command(c.Stop(list(ids)))

    def pause(self, *ids: int) -> None:
        self.control.run_command(c.Pause(list(ids)))

    def resume(self, *ids: int) -> None:
        self.control.run_command(c.Resume(list(ids)))

    def heal(self) -> None:
        """No fault is active, everything runs again and every replica is in sync."""
        self.control.run_command(c.Heal())
        if ended := [state.id for state in self.states() if state.state in ("stopped", "killed")]:
            self.start(*sorted(ended))
        self.wait_healthy()

    def close(self) -> None:
        self.servers.close()
        self.control.close()
        self._launch.write(b"stop")
        self._launch.write(b"kill")
        for _ in self._launch.read_lines():
            pass
        self._launch.wait(HEALTHY_S)
        self._launch.close()


@pytest.fixture(scope="session")
def shared_cluster(live_home: Path) -> Iterator[LiveCluster]:
    # Some tests write records of past years, which retention would delete while they read them, or
    # wait until the session of a group member is over.
    options = {"log.retention.ms": "-1", "group.min.session.timeout.ms": "500"}
    cluster = LiveCluster("live", options=CONSUMER_GROUP_OPTIONS | options)
    yield cluster
    cluster.close()


@pytest.fixture
def cluster(shared_cluster: LiveCluster) -> Iterator[LiveCluster]:
    """The shared cluster: three healthy brokers, without the topics, groups and changed configs of
    earlier tests."""
    with Cluster.attach(shared_cluster.name, allow_reset=True) as attached:
        yield shared_cluster
        attached.reset()


@pytest.fixture
def topic(cluster: LiveCluster, request: pytest.FixtureRequest) -> str:
    """One partition, three replicas, named after the test."""
    name = re.sub(r"[^a-zA-Z0-9._-]", "-", request.node.name)[:80]
    return cluster.topic(f"{name}-{time.time_ns() % 10**9}")


@pytest.fixture
def group_brokers(request: pytest.FixtureRequest) -> Brokers:
    """The shared cluster's, or those of KCLUSTER_TEST_BOOTSTRAP and KCLUSTER_TEST_PEER_SCRIPT."""
    brokers: Brokers
    if bootstrap := os.environ.get("KCLUSTER_TEST_BOOTSTRAP"):
        script = os.environ.get("KCLUSTER_TEST_PEER_SCRIPT")
        if script is None:
            pytest.skip("KCLUSTER_TEST_PEER_SCRIPT has to kill the brokers of that cluster")
        brokers = PeerBrokers(bootstrap, script)
    else:
        cluster = request.getfixturevalue("cluster")
        brokers = KclusterBrokers(cluster.bootstrap, cluster.control)
    return brokers
