"""Change a thousand partitions at once under a load: how long writers and clients have to wait.

    python -m tests.programs.measure.many_partitions
        a cluster of its own, every step
    python -m tests.programs.measure.many_partitions --busy
        beside two loops that use both cores
    python -m tests.programs.measure.many_partitions --steps create,delete --partitions 3000

The load (`kcluster load`) writes to a topic of its own. Prints one JSON object, and ends as the
load does. For each step, in ms: how long it took, the longest time without an acknowledgement for
the writers, and the longest time that a broker took to answer an ApiVersions request; with the
brokers that were fenced meanwhile.

On the machine of docs/internals/benchmarks.md, the longest pause for writers in one run was:

    a topic with 1,000 partitions is created or deleted     0.1 s
    1,000 topics are created in one request                 0.2 s
    a broker is killed that holds 2,000 replicas            0.1 s

When that broker starts again, it serves nobody for 1.5 s, while other brokers lead.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator

import msgspec

from kcluster.basics.process_ids import COORDINATOR
from kcluster.cli.reports.verdict import exit_code
from kcluster.client.transport.connect import parse_bootstrap
from kcluster.supervisor_client.control import ControlClient
from kcluster.supervisor_client.find import connect
from kcluster.tools.chaos.load.load import CheckedLoad, LoadPlan
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.wire.bus import control as c
from kcluster.wire.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kcluster.wire.messages.create_partitions import (
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreatePartitionsTopic,
)
from kcluster.wire.messages.create_topics import (
    CreatableTopic,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from kcluster.wire.messages.delete_topics import (
    DeleteTopicsRequest,
    DeleteTopicsResponse,
    DeleteTopicState,
)
from kcluster.wire.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from tests.programs.measure.clusters import own_cluster
from tests.support.live import killing
from tests.support.live.load_faults import await_acknowledgements, await_running
from tests.support.raw_connection import Connection

WIDE = "wide"
BUSY_LOOP = "import time; end = time.monotonic() + 300\nwhile time.monotonic() < end: pass"
ASK_EVERY_S = 0.005


class Asking(threading.Thread):
    """Asks one broker again and again, and remembers the longest time that it took to answer."""

    def __init__(self, address: tuple[str, int]) -> None:
        super().__init__(daemon=True)
        self._address = address
        self._ends = threading.Event()
        self.longest_s = 0.0

    def run(self) -> None:
        asked = ApiVersionsRequest(client_software_name="kcluster", client_software_version="1")
        while not self._ends.wait(ASK_EVERY_S):
            with contextlib.suppress(Exception), Connection(self._address) as connection:
                while not self._ends.wait(ASK_EVERY_S):
                    at = time.monotonic()
                    connection.ask(asked, ApiVersionsResponse, 3)
                    self.longest_s = max(self.longest_s, time.monotonic() - at)

    def end(self) -> None:
        self._ends.set()
        self.join(60)


class Steps:
    def __init__(self, control: ControlClient, bootstrap: str, partitions: int) -> None:
        self.control = control
        self.bootstrap = bootstrap
        self.partitions = partitions
        self._names = [f"many-{index}" for index in range(partitions)]

    def create(self) -> None:
        """Create one topic with all the partitions."""
        self._create(CreatableTopic(name=WIDE, num_partitions=self.partitions))

    def add(self) -> None:
        """Double the number of that topic's partitions."""
        topic = CreatePartitionsTopic(name=WIDE, count=2 * self.partitions, assignments=None)
        with self._connection() as connection:
            request = CreatePartitionsRequest(topics=[topic], timeout_ms=30_000)
            answer = connection.ask(request, CreatePartitionsResponse)
        assert not answer.results[0].error_code, answer

    def delete(self) -> None:
        self._delete([WIDE])

    def create_topics(self) -> None:
        """Create a topic for each partition, all in one request."""
        self._create(*(CreatableTopic(name=name, num_partitions=1) for name in self._names))

    def configure(self) -> None:
        """Change one setting of each of those topics."""
        setting = AlterableConfig(name="retention.ms", config_operation=0, value="3600000")
        resources = [
            AlterConfigsResource(resource_type=2, resource_name=name, configs=[setting])
            for name in self._names
        ]
        with self._connection() as connection:
            request = IncrementalAlterConfigsRequest(resources=resources, validate_only=False)
            answer = connection.ask(request, IncrementalAlterConfigsResponse)
        assert not any(result.error_code for result in answer.responses), answer.responses[0]

    def delete_topics(self) -> None:
        self._delete(self._names)

    def kill(self) -> None:
        """A broker, which leads a third of all partitions."""
        self.control.run_command(c.Kill([1]))
        killing.await_leader(self.bootstrap, WIDE, lambda leader: leader > 1)

    def start(self) -> None:
        """Start broker 1, and wait until it is in sync again."""
        self.control.run_command(c.Start([1]))
        killing.await_in_sync(self.bootstrap, WIDE, 3, 120)

    def restart_coordinator(self) -> None:
        self.control.run_command(c.Restart([COORDINATOR]))
        await_running(self.control)

    def _connection(self) -> Connection:
        return Connection(parse_bootstrap(self.bootstrap)[1])

    def _create(self, *topics: CreatableTopic) -> None:
        for topic in topics:
            topic.replication_factor = 3
        with self._connection() as connection:
            request = CreateTopicsRequest(topics=list(topics), timeout_ms=30_000)
            answer = connection.ask(request, CreateTopicsResponse)
        assert not any(result.error_code for result in answer.topics), answer.topics[0]

    def _delete(self, names: list[str]) -> None:
        topics = [DeleteTopicState(name=name) for name in names]
        with self._connection() as connection:
            request = DeleteTopicsRequest(topics=topics, topic_names=names, timeout_ms=30_000)
            answer = connection.ask(request, DeleteTopicsResponse)
        assert not any(result.error_code for result in answer.responses), answer.responses[0]


@contextlib.contextmanager
def busy_cores(count: int) -> Iterator[None]:
    loops = [subprocess.Popen([sys.executable, "-c", BUSY_LOOP]) for _ in range(count)]
    try:
        yield
    finally:
        for loop in loops:
            loop.kill()
            loop.wait()


class Fences(threading.Thread):
    """Counts brokers that are fenced."""

    def __init__(self, cluster: str) -> None:
        super().__init__(daemon=True)
        self._cluster = cluster
        self._ends = threading.Event()
        self.causes: list[str] = []

    def run(self) -> None:
        with connect(self._cluster) as control:
            for events in control.follow_events(-1, 100):
                self.causes += [event.text for event in events if event.event == "BrokerFenced"]
                if self._ends.is_set() and not events:
                    return

    def end(self) -> None:
        self._ends.set()
        self.join(60)


def measure(load: CheckedLoad, steps: Steps, name: str) -> dict[str, object]:
    step: Callable[[], None] = getattr(steps, name)
    addresses = parse_bootstrap(steps.bootstrap)
    asking = [Asking(address) for address in addresses]
    for client in asking:
        client.start()
    fences = Fences(steps.control.name)
    fences.start()
    load.metrics.writer_waits._all.longest_ended_gap_ms = 0
    at = time.monotonic()
    step()
    took_s = time.monotonic() - at
    await_acknowledgements(load, 1000)  # what follows the answer counts too
    for client in asking:
        client.end()
    fences.end()
    figures = {
        "ms": round(took_s * 1000),
        "writers_ms": round(load.metrics.longest_gap_ms(time.monotonic_ns())),
        "clients_ms": round(max(client.longest_s for client in asking) * 1000),
        "fenced": fences.causes,
    }
    print(name, figures, file=sys.stderr, flush=True)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--partitions", type=int, default=1000)
    parser.add_argument("--rate", type=float, default=1000)
    parser.add_argument("--busy", action="store_true")
    parser.add_argument(
        "--steps",
        default="create,add,kill,start,restart_coordinator,delete,"
        "create_topics,configure,delete_topics",
    )
    options = parser.parse_args()
    plan = LoadPlan(topic=f"load-{os.getpid()}", rate=options.rate, duration_s=None)
    figures = {}
    with own_cluster(3, []) as brokers:
        control: ControlClient = brokers.control  # type: ignore[attr-defined]
        load = CheckedLoad(plan, control.name)
        load.prepare()
        with busy_cores(2 if options.busy else 0):
            load.start()
            try:
                await_acknowledgements(load, 2000)
                steps = Steps(control, brokers.bootstrap, options.partitions)
                for name in options.steps.split(","):
                    figures[name] = measure(load, steps, name)
            finally:
                load.stop_and_drain()
        report = load.check_and_report()
    figures["report"] = json.loads(msgspec.json.encode(report))
    print(json.dumps(figures))
    sys.exit(exit_code(RunReport.from_load(report)))


if __name__ == "__main__":
    main()
