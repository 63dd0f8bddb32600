"""Runs `WordCount.java` with `exactly_once_v2`, and checks every count that it writes."""

from __future__ import annotations

import itertools
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

from kcluster import Cluster
from kcluster.client import Admin, Group
from kcluster.client import TopicPartition as Partition
from tests.compat.java import tools
from tests.compat.java.applications import IN_TIME_S, running
from tests.support.waiting import wait_until

PARTITIONS = 2
TASKS = ["0_0", "0_1", "1_0", "1_1"]
STATEFUL = ["1_0", "1_1"]
"""Subtopology 0 splits the lines, and subtopology 1 counts the words."""
STORE = "KSTREAM-AGGREGATE-STATE-STORE-0000000004"
"""Streams numbers the steps of WordCount.java, so a further step changes this name."""

BROKER_SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.heartbeat.interval.ms": "500",
    "group.streams.min.heartbeat.interval.ms": "500",
    "group.streams.session.timeout.ms": "6000",
    "group.streams.min.session.timeout.ms": "6000",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
}

SETTINGS = {
    "group.protocol": "streams",
    "processing.guarantee": "exactly_once_v2",
    "num.stream.threads": "1",
    "statestore.cache.max.bytes": "0",  # Each word then has a result of its own.
}

_numbers = itertools.count(1)


def command(classes: Path, lines: str, counts: str, settings: dict[str, str]) -> list[str]:
    pairs = [f"{name}={value}" for name, value in (SETTINGS | settings).items()]
    return tools.java("WordCount", lines, counts, *pairs, classes=classes)


class WordCount:
    """An application with topics of its own. Create it with `word_count`."""

    def __init__(
        self, stack: ExitStack, bootstrap: str, directory: Path, secured: Cluster | None
    ) -> None:
        self.bootstrap = bootstrap
        self._stack = stack
        self._directory = directory
        self.group = f"count{next(_numbers)}"
        self.lines = f"lines-of-{self.group}"
        self.counts = f"counts-of-{self.group}"
        self.repartition = f"{self.group}-{STORE}-repartition"
        self.changelog = f"{self.group}-{STORE}-changelog"
        self.admin = stack.enter_context(secured.admin() if secured else Admin(bootstrap))
        for topic in self.lines, self.counts:
            self.admin.create_topic(topic, PARTITIONS)
        self._classes = tools.compiled(Path(__file__).with_name("WordCount.java"), directory)
        self._instances: list[subprocess.Popen[bytes]] = []
        at = secured.client_settings().librdkafka if secured else {"bootstrap.servers": bootstrap}
        self._producer = Producer({**at, "enable.idempotence": True})
        self._consumer = Consumer({**at, "group.id": "unused", "enable.auto.commit": False})
        stack.callback(self._consumer.close)
        self._consumer.assign([TopicPartition(self.counts, p, 0) for p in range(PARTITIONS)])
        self._lines = itertools.count()
        self._written: Counter[str] = Counter()
        self._counted: Counter[str] = Counter()

    def start(self, settings: dict[str, str] | None = None) -> subprocess.Popen[bytes]:
        """Start an instance that has no state yet."""
        state = self._directory / f"state-{next(_numbers)}"
        own = {"bootstrap.servers": self.bootstrap, "application.id": self.group}
        own |= {"state.dir": str(state), **(settings or {})}
        words = command(self._classes, self.lines, self.counts, own)
        self._instances.append(self._stack.enter_context(running(words)))
        return self._instances[-1]

    def kill(self, instance: subprocess.Popen[bytes]) -> None:
        self._instances.remove(instance)
        instance.kill()

    def stop(self) -> None:
        """Close all instances, and wait until the group is empty."""
        while self._instances:
            instance = self._instances.pop()
            instance.terminate()
            assert instance.wait(IN_TIME_S) == 0
        self.until(lambda: self.described().state == "Empty", "an empty group")

    def until[T](self, find: Callable[[], T], what: str) -> T:
        """The first result of `find` that is true. No instance may end meanwhile."""

        def pause(seconds: float) -> None:
            assert all(instance.poll() is None for instance in self._instances), (
                f"ended before: {what}"
            )
            time.sleep(seconds)

        return wait_until(find, lambda: f"{what}; {self.described()}", IN_TIME_S, pause=pause)

    def described(self) -> Group:
        return self.admin.describe_group(self.group)

    def stable(self, members: int) -> Group:
        def find() -> Group | None:
            group = self.described()
            return group if (group.state, len(group.members)) == ("Stable", members) else None

        group = self.until(find, f"a stable group with {members} members")
        assert group is not None
        return group

    def write(self, lines: int) -> None:
        """Each line has three words, and the partitions take turns."""
        for number in itertools.islice(self._lines, lines):
            words = [f"word{number % modulus}" for modulus in (3, 7, 11)]
            self._written.update(words)
            self._producer.produce(self.lines, " ".join(words), partition=number % PARTITIONS)
        assert self._producer.flush(IN_TIME_S) == 0

    def read(self) -> int:
        """Check the new committed results, and return how many words have no result yet. The counts
        of each word have to be 1, 2, 3 and so on."""
        for message in self._consumer.consume(10_000, timeout=0.1):
            assert message.error() is None, message.error()
            key = message.key()
            value = message.value()
            assert key is not None and value is not None
            word = key.decode()
            count = int.from_bytes(value, "big")
            assert count == self._counted[word] + 1 <= self._written[word], word
            self._counted[word] = count
        return self._written.total() - self._counted.total()

    def await_counts(self) -> None:
        self.until(lambda: not self.read(), "all words counted")

    def offsets(self) -> list[int | None]:
        """The committed offsets in the topic of the lines."""
        committed = self.admin.committed(self.group)
        return [committed.get(Partition(self.lines, index)) for index in range(PARTITIONS)]


@contextmanager
def word_count(
    bootstrap: str, directory: Path, secured: Cluster | None = None
) -> Iterator[WordCount]:
    """`secured` is the cluster at this address, if clients have to authenticate there."""
    with ExitStack() as stack:
        yield WordCount(stack, bootstrap, directory, secured)
