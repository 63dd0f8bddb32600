"""Share groups of Java's client: with brokers that are killed, explicit acknowledgements, ACLs."""

from __future__ import annotations

import json
import re
import subprocess
import threading
import time
from bisect import bisect
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Producer

from kcluster.client import Admin
from kcluster.supervisor_client import settings_snippets
from kcluster.supervisor_client.client_settings import client_settings
from kcluster.supervisor_client.cluster_file import read_cluster
from kcluster.wire.messages.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
)
from tests.compat.java import tools
from tests.compat.java.applications import running, wait
from tests.support.live import killing
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.live.dead_letters import EXCEEDED, REJECTED, give_dead_letter_topic, letters_in

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.live, pytest.mark.timeout(300)]

MEMBERS = 3
PARTITIONS = 3
KILLS = 21
BETWEEN_KILLS = 200
"""So many acceptances are confirmed while a broker is dead, and again when it is back."""
PATIENCE_S = 60
EARLIEST = {"share.auto.offset.reset": "earliest"}

Place = tuple[int, int]
"""(partition, offset)"""
Event = tuple[int, int]
"""(wall time in ms, member)"""


@pytest.fixture(scope="module")
def queues(live_home: Path) -> Iterator[LiveCluster]:
    """It has one share coordinator, and allows short locks."""
    options = {
        "share.coordinator.state.topic.num.partitions": "1",
        "group.share.min.record.lock.duration.ms": "1000",
    }
    cluster = LiveCluster("java-queues", options=options)
    yield cluster
    cluster.close()


def lag(bootstrap: str, group: str) -> int:
    """How many records the group has not finished with."""
    asked = DescribeShareGroupOffsetsRequestGroup(group_id=group, topics=None)
    with Admin(bootstrap) as admin:
        request = DescribeShareGroupOffsetsRequest(groups=[asked])
        [answer] = admin.ask(request, killing.coordinator_of(bootstrap, group)).groups
    lags = [partition.lag for topic in answer.topics for partition in topic.partitions]
    is_known = bool(lags) and min(lags) >= 0
    return sum(lags) if is_known else -1


# --- kills ----------------------------------------------------------------------------------


class History:
    """What some VerifiableShareConsumers have printed, and when brokers were killed."""

    def __init__(self) -> None:
        self.delivered: dict[Place, list[Event]] = defaultdict(list)
        self.confirmed: dict[Place, Event] = {}
        """The first confirmation of an acceptance."""
        self.failures: Counter[str] = Counter()
        """The number of acknowledged records, by the error that was reported for them."""
        self.kills_ms: list[int] = []
        self._news = threading.Condition()

    @contextmanager
    def member(self, number: int, bootstrap: str, topic: str) -> Iterator[subprocess.Popen[bytes]]:
        command = tools.java(
            "VerifiableShareConsumer",
            *("--bootstrap-server", bootstrap, "--topic", topic, "--group-id", topic),
            *("--acknowledgement-mode", "sync", "--offset-reset-strategy", "earliest"),
        )
        with running(command, subprocess.PIPE) as process:
            reader = threading.Thread(target=self._read, args=[number, process])
            reader.start()
            try:
                yield process
            finally:
                process.terminate()
                reader.join(PATIENCE_S)

    def _read(self, member: int, process: subprocess.Popen[bytes]) -> None:
        assert process.stdout is not None
        for said in map(json.loads, process.stdout):
            event = (said["timestamp"], member)
            parts = said.get("partitions", [])
            with self._news:
                for place in ((p["partition"], offset) for p in parts for offset in p["offsets"]):
                    if said["name"] == "records_consumed":
                        self.delivered[place].append(event)
                    elif said["success"]:
                        self.confirmed[place] = min(event, self.confirmed.get(place, event))
                    else:
                        self.failures[said["error"]] += 1
                self._news.notify()

    def await_confirmations(self, more: int) -> None:
        with self._news:
            wanted = len(self.confirmed) + more
            assert self._news.wait_for(lambda: len(self.confirmed) >= wanted, PATIENCE_S)

    def came_again(self) -> list[Place]:
        """The records that were delivered after their acceptance was confirmed.

        A member prints a record when its program polls it, which may be long after the fetch. So it
        may print one that it has from a killed leader after another member has accepted it with the
        next leader. That does not count."""
        return [
            place
            for place, (confirmed_ms, acceptor) in self.confirmed.items()
            for at_ms, member in self.delivered[place]
            if at_ms > confirmed_ms
            and (
                member == acceptor
                or bisect(self.kills_ms, at_ms) != bisect(self.kills_ms, confirmed_ms)
            )
        ]


def test_no_record_is_skipped_or_comes_after_its_acceptance_while_brokers_are_killed(
    queues: LiveCluster,
) -> None:
    """SHR-2, SHR-3. A leader, the group coordinator and the share coordinator die in turns."""
    bootstrap = queues.bootstrap
    topic = queues.topic(num_partitions=PARTITIONS)
    victims = [
        lambda: queues.leader(topic),
        lambda: killing.coordinator_of(bootstrap, topic),
        lambda: queues.leader("__share_group_state"),
    ]
    history = History()
    with ExitStack() as stack:
        members = [stack.enter_context(history.member(n, bootstrap, topic)) for n in range(MEMBERS)]
        with killing.Writer(bootstrap, topic, rate=500, partitions=PARTITIONS) as writer:
            history.await_confirmations(BETWEEN_KILLS)
            for number in range(KILLS):
                history.await_confirmations(BETWEEN_KILLS)
                victim = victims[number % len(victims)]()
                history.kills_ms.append(time.time_ns() // 10**6)
                queues.kill(victim)
                history.await_confirmations(BETWEEN_KILLS)
                queues.heal()
                killing.elect_preferred_leaders(bootstrap, topic, PARTITIONS)
        wait(lambda: lag(bootstrap, topic) == 0, members[0], "all records are finished")
        assert [member.poll() for member in members] == [None] * MEMBERS

    written = {
        (message.partition(), message.offset()) for message in killing.read_all(bootstrap, topic)
    }
    deliveries = Counter(len(events) for events in history.delivered.values())
    print(f"{len(written)} written, {len(history.confirmed)} confirmed; {deliveries=}")
    print(history.failures)
    assert len(written) == len(writer.acknowledged)
    assert history.came_again() == []
    assert history.delivered.keys() == written


# --- explicit acknowledgements --------------------------------------------------------------


@pytest.fixture(scope="module")
def classes(tmp_path_factory: pytest.TempPathFactory) -> Path:
    source = Path(__file__).with_name("ShareSteps.java")
    return tools.compiled(source, tmp_path_factory.mktemp("classes"))


@pytest.mark.parametrize(
    ("values", "limit", "polls"),
    [
        pytest.param(
            ["accept", "release", "reject"],
            10,
            ["0:1 1:1 2:1", "1:2", "1:3", "1:4", "1:5"],
            id="only a released record comes again, until its last delivery",
        ),
        pytest.param(
            ["accept"] * 5,
            2,
            ["0:1 1:1", "2:1 3:1", "4:1"],
            id="the record limit divides a batch",
        ),
        pytest.param(["slow"], 1, ["0:1"] * 9, id="a renewed lock lasts"),
        pytest.param(
            ["late"],
            1,
            # Java's client may fetch while its program works. Then the second lock ends, too.
            ["0:1 InvalidRecordStateException", "0:2( InvalidRecordStateException)?"],
            id="a lock that is not renewed ends",
        ),
    ],
)
def test_explicit_acknowledgements(
    queues: LiveCluster, classes: Path, values: list[str], limit: int, polls: list[str]
) -> None:
    topic = queues.topic()
    with Admin(queues.bootstrap) as admin:
        short = {"share.record.lock.duration.ms": "2000"}
        admin.alter_configs(topic, EARLIEST | short, kind="group")
    producer = Producer({"bootstrap.servers": queues.bootstrap, "linger.ms": 10_000})
    producer.list_topics(topic, 30)
    for value in values:
        producer.produce(topic, value)
    assert producer.flush(30) == 0
    command = tools.java("ShareSteps", queues.bootstrap, topic, str(limit), classes=classes)
    with running(command, subprocess.PIPE) as member:
        assert member.stdout is not None
        for poll in polls:
            assert re.fullmatch(poll, member.stdout.readline().decode().strip())
        wait(lambda: lag(queues.bootstrap, topic) == 0, member, "all records are finished")


def test_rejected_and_released_records_get_dead_letters_although_leaders_are_killed(
    queues: LiveCluster, classes: Path
) -> None:
    """SHR-13. The leader of the records and that of the letters die while the member works."""
    topic = queues.topic()
    values = ["accept", "release", "reject"] * 100
    letters = give_dead_letter_topic(queues, topic)
    producer = Producer({"bootstrap.servers": queues.bootstrap})
    for value in values:
        producer.produce(topic, value)
    assert producer.flush(30) == 0
    command = tools.java("ShareSteps", queues.bootstrap, topic, "1", classes=classes)
    with running(command, subprocess.PIPE) as member:
        assert member.stdout is not None
        for victim in topic, letters:
            leader = queues.leader(victim)
            for _ in range(50):
                assert member.stdout.readline()
            queues.kill(leader)
            queues.heal()
        wait(lambda: lag(queues.bootstrap, topic) == 0, member, "all records are finished")
    ends = {"release": (2, EXCEEDED), "reject": (1, REJECTED)}
    expected = {(at, value, *ends[value]) for at, value in enumerate(values) if value in ends}
    assert letters_in(queues, letters).keys() == expected


# --- rights ---------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def guarded(live_home: Path) -> Iterator[LiveCluster]:
    cluster = LiveCluster("java-rights", brokers=1, mechanisms=("SCRAM-SHA-256",), has_acls=True)
    yield cluster
    cluster.close()


@pytest.mark.parametrize(
    ("on_group", "on_topic", "printed"),
    [
        ("read", "read", "the record\nProcessed a total of 1 messages"),
        ("describe", "read", "GroupAuthorizationException"),
        ("read", "describe", "TopicAuthorizationException"),
    ],
)
def test_a_member_needs_the_rights_to_read_its_group_and_its_topic(
    guarded: LiveCluster, tmp_path: Path, on_group: str, on_topic: str, printed: str
) -> None:
    """These are the rights of KIP-932. The user, the group and the topic have the same name."""
    name = guarded.topic()
    at = ("-c", guarded.name)
    ok("user", "add", name, *at)
    for resource, operation in (("--group", on_group), ("--topic", on_topic)):
        ok("acl", "add", "--allow-principal", name, "--operation", operation, resource, name, *at)
    ok("group", "config", name, "-X", "share.auto.offset.reset=earliest", *at)
    ok("produce", name, "the record", *at)
    stored_cluster = read_cluster(guarded.directory)
    assert stored_cluster is not None
    file = tmp_path / "user.properties"
    file.write_text(
        settings_snippets.java(client_settings(guarded.directory, stored_cluster, name))
    )
    out = tools.refusal(
        "consumer.ConsoleShareConsumer",
        *("--bootstrap-server", guarded.bootstrap, "--command-config", str(file)),
        *("--group", name, "--topic", name, "--max-messages", "1", "--timeout-ms", "30000"),
    )
    assert printed in out
    assert ("the record" in out) == (on_group == on_topic)
