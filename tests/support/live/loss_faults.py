"""The faults of the loss sweep, and what each of them has to lose.

    topics and writers --> `prepare` --> `commands` --> `kill` --> `meanwhile` --> repair

Broker 2 leads all topics at first. A scenario has the commands and the kill as its steps. Any other
front end carries out only the kill.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Literal

from confluent_kafka.admin import AdminClient, NewTopic

from kcluster import Cluster
from kcluster.wire.bus.losses import LossCause
from tests.support.commands import kcluster
from tests.support.live.damage import cut
from tests.support.live.loss_writers import FIRST_RECORDS, STREAMS, Stream, Writers
from tests.support.waiting import wait_until

BROKERS = (2, 1, 3)
"""A topic has its replicas on the first of these."""

CLUSTER_CONFIG = {
    # A leader that takes its partitions back could lose records after a front end has reported.
    "auto.leader.rebalance.enable": "false",
    # Transactions go on while only broker 2 runs.
    "transaction.state.log.min.isr": "1",
    "transaction.state.log.num.partitions": "3",
    "offsets.topic.num.partitions": "3",
}

REPLICATED = tuple(stream for stream in STREAMS if stream.replicas > 1)
SINGLE = tuple(stream for stream in STREAMS if stream.replicas == 1)
OUTRUNNING = tuple(stream for stream in STREAMS if stream.can_outrun_followers)
SAFE = tuple(stream for stream in STREAMS if not stream.can_outrun_followers)


@dataclass(frozen=True)
class Kill:
    brokers: tuple[int, ...] = (2,)
    power_loss: bool = False
    silent: bool = False
    coordinator: bool = False
    """Only the command line can kill the coordinator together with brokers."""
    pause_followers: bool = False
    restart_after_s: float = 0.3

    @property
    def options(self) -> dict[str, object]:
        """The keyword arguments of `Cluster.kill`."""
        flags = ("power_loss", "silent", "pause_followers")
        options: dict[str, object] = {flag: True for flag in flags if getattr(self, flag)}
        if self.pause_followers:
            options["leader_of"] = "acks1.r3-0"
        return options | {"restart_after": self.restart_after_s}

    @property
    def ids(self) -> tuple[int, ...]:
        return () if self.pause_followers else self.brokers

    @property
    def line(self) -> str:
        words = ["kill-broker", *map(str, self.ids)]
        if self.coordinator:
            words.append("--coordinator")
        for name, value in self.options.items():
            words.append(f"--{name.replace('_', '-')}")
            if value is not True:
                words.append(f"{value}s" if name == "restart_after" else value)
        return " ".join(words)


BY_HAND_S = 120
"""A kill has this delay of its restart if `meanwhile` starts the brokers."""


@dataclass(frozen=True, kw_only=True)
class Fault:
    kill: Kill | None
    prepare: Callable[[Scene], None] | None = None
    commands: tuple[str, ...] = ()
    meanwhile: Callable[[Scene], None] | None = None
    """It runs beside the front end, as soon as the killed brokers are down."""
    streams: tuple[Stream, ...] = STREAMS
    topic_config: Mapping[str, str] = field(default_factory=dict)
    cluster_config: Mapping[str, str] = field(default_factory=dict)
    losing: tuple[Stream, ...] = ()
    """The streams that lose records for `causes`. Those in OUTRUNNING may always lose some."""
    causes: tuple[LossCause, ...] = ()
    """The first is the one that has to be named."""
    must_lose: Literal["each", "one", "none"] = "each"
    """How many of `losing` have to lose records. A power loss keeps pages at random."""
    removal: Literal["deletion", "compaction"] | None = None
    """How the leaders remove records on purpose."""
    has_responses_under_way: bool = True


class Scene:
    """A cluster with the topics of a fault, and their writers."""

    def __init__(self, cluster: Cluster, fault: Fault) -> None:
        self.cluster = cluster
        self.fault = fault
        self.topics = [stream.topic for stream in fault.streams]
        self.trimmed_ends: dict[str, int] = {}
        """By topic, the offset before which `prepare` has deleted the records."""
        self.copied_ends: dict[str, int] = {}
        """By topic, an offset before which all replicas have had the records."""
        self.begin_writing()

    def begin_writing(self) -> None:
        admin = AdminClient({"bootstrap.servers": self.cluster.bootstrap, "log_level": 0})
        config = dict(self.fault.topic_config)
        replicas = {stream.topic: stream.replicas for stream in self.fault.streams} | {"unused": 1}
        topics = [
            NewTopic(topic, 1, replica_assignment=[list(BROKERS[:count])], config=config)
            for topic, count in replicas.items()
        ]
        for future in admin.create_topics(topics).values():
            future.result()
        self.cluster.wait_for_isr()
        self.writers = Writers(self.cluster.bootstrap, self.fault.streams)

    def run(self, line: str) -> str:
        """Run a command that must succeed, and return its standard output."""
        result = kcluster(*line.split(), "-c", self.cluster.name)
        assert result.returncode == 0, f"{line}: {result.stdout}{result.stderr}"
        return result.stdout

    def wait_for_writes(self) -> None:
        """Wait until each writer has further acknowledgements, unless the writers are stopped."""
        if not self.writers.is_stopped:
            self.writers.wait_for_acknowledgements()

    def note_copied_ends(self) -> None:
        for partition in self.cluster.status().partitions:
            ends = [replica.log_end or 0 for replica in partition.replicas]
            self.copied_ends[partition.topic] = min(ends)

    def have_died(self, brokers: Iterable[int]) -> bool:
        return {it.broker for it in self.cluster.events() if it.event == "Died"} >= set(brokers)

    def wait_for_successors(self) -> None:
        """Wait until another broker than 2 leads each topic that has one."""
        topics = {stream.topic for stream in REPLICATED}

        def has_successors() -> bool:
            events = (it for it in self.cluster.events() if it.event == "BecameLeader")
            return {event.topic for event in events if event.process != 2} >= topics

        wait_until(has_successors, "the new leaders")

    def replica_directories(self) -> list[Path]:
        directory = self.cluster.directory
        return [path for topic in self.topics for path in directory.glob(f"broker-*/{topic}-0")]


@contextmanager
def prepared_scene(fault: Fault) -> Iterator[Scene]:
    with Cluster(3, config=CLUSTER_CONFIG | dict(fault.cluster_config)) as cluster:
        scene = Scene(cluster, fault)
        try:
            scene.writers.wait_for_acknowledgements(FIRST_RECORDS)
            if fault.prepare is not None:
                fault.prepare(scene)
            scene.note_copied_ends()
            yield scene
        finally:
            scene.writers.stop()


# --- what happens before and beside a kill ------------------------------------------------


def stop_writing(scene: Scene) -> None:
    scene.writers.stop()


def delay_followers(scene: Scene) -> None:
    scene.run("fault link 2/1,3 --one-way --delay 700ms")
    scene.writers.wait_for_acknowledgements(3, OUTRUNNING)


def slow_down_disks(scene: Scene) -> None:
    """Make it likely that a kill meets a record between its write and its sync."""
    scene.run("fault disk --all --slow 10ms")


def start_stale_replicas_first(scene: Scene) -> None:
    scene.cluster.start(1, 3)
    scene.wait_for_successors()
    scene.cluster.start(2)


def write_to_both_leaders(scene: Scene) -> None:
    scene.wait_for_successors()
    scene.writers.wait_for_acknowledgements(10, OUTRUNNING)


def delete_broker_directories(scene: Scene) -> None:
    for broker in BROKERS:
        shutil.rmtree(scene.cluster.directory / f"broker-{broker}")
    scene.cluster.start(*BROKERS)


def cut_segments(scene: Scene) -> None:
    for directory in scene.replica_directories():
        cut(0.5)(max(directory.glob("*.log")))
    scene.cluster.start(*BROKERS)


def wait_for_segments(scene: Scene) -> None:
    directories = scene.replica_directories()
    wait_until(lambda: all(len(list(it.glob("*.log"))) > 2 for it in directories), "segments")


def remove_first_segments(scene: Scene) -> None:
    for directory in scene.replica_directories():
        for path in directory.glob(f"{0:020}.*"):
            path.unlink()
    scene.cluster.start(*BROKERS)


def wait_in_each_topic(event: str) -> Callable[[Scene], None]:
    def prepare(scene: Scene) -> None:
        def topics_with_event() -> set[str]:
            events = scene.cluster.events()
            return {it.topic for it in events if it.event == event and it.process == 2}

        wait_until(lambda: topics_with_event() >= set(scene.topics), f"{event} in each topic")

    return prepare


def create_topics_again(scene: Scene) -> None:
    """The new topics have fewer records at the kill than the old ones had."""
    scene.writers.wait_for_acknowledgements(FIRST_RECORDS)
    scene.writers.stop()
    scene.run(f"topic delete unused {' '.join(scene.topics)}")
    scene.begin_writing()
    scene.writers.wait_for_acknowledgements()


def swallow_responses(**effect: object) -> Callable[[Scene], None]:
    def prepare(scene: Scene) -> None:
        """Let each topic store records whose responses a fault replaces."""
        inject = partial(scene.cluster.fault.request, "Produce", after=True, **effect)
        for fault in [inject(topic=topic) for topic in scene.topics]:
            fault.wait(3)

    return prepare


def trim_all_and_swallow_responses(**effect: object) -> Callable[[Scene], None]:
    def prepare(scene: Scene) -> None:
        """Leave only records in the logs that were never acknowledged."""
        swallow_responses(**effect)(scene)
        for stream, writer in scene.writers.by_stream.items():
            end = writer.acknowledged[-1].offset + 1
            scene.run(f"topic trim {stream.topic}-0 --before {end}")
            scene.trimmed_ends[stream.topic] = end

    return prepare


# --- the faults ---------------------------------------------------------------------------

ALL_LOSE_POWER = Kill(BROKERS, power_loss=True)
ALL_STAY_DOWN = Kill(BROKERS, restart_after_s=BY_HAND_S)
SHORT_SEGMENTS = {"segment.ms": "400"}
MOVABLE = tuple(it.topic for it in STREAMS if it.mode != "acks1" and it.replicas < len(BROKERS))
"""With acks=1, even a single replica that moves may be ahead of its successor."""
TRIMS = tuple(f"topic trim {stream.topic} --before end" for stream in SAFE)


def power_loss(kill: Kill, losing: tuple[Stream, ...] = STREAMS, **more: object) -> Fault:
    return Fault(kill=kill, losing=losing, causes=("power_loss",), must_lose="one", **more)


def damage(meanwhile: Callable[[Scene], None], **more: object) -> Fault:
    return Fault(kill=ALL_STAY_DOWN, meanwhile=meanwhile, losing=STREAMS, causes=("files",), **more)


def harmless(kill: Kill | None = None, **more: object) -> Fault:
    return Fault(kill=kill or Kill(), streams=SAFE, **more)


UNCLEAN_ELECTION = Fault(
    commands=("stop-broker 1 3",),
    kill=Kill(restart_after_s=BY_HAND_S),
    meanwhile=start_stale_replicas_first,
    topic_config={"unclean.leader.election.enable": "true"},
    losing=REPLICATED,
    causes=("unclean_election",),
)

SWALLOWING = {"error": {"error": "REQUEST_TIMED_OUT"}, "close": {"close": True}}

FAULTS = {
    "power-of-one": power_loss(Kill(power_loss=True), SINGLE),
    "power-of-one-silently": power_loss(Kill(power_loss=True, silent=True), SINGLE),
    "power-of-all": power_loss(ALL_LOSE_POWER),
    "power-of-all-when-idle": power_loss(
        ALL_LOSE_POWER, prepare=stop_writing, has_responses_under_way=False
    ),
    "power-of-the-machine": power_loss(replace(ALL_LOSE_POWER, coordinator=True)),
    "power-in-three-commands": power_loss(
        Kill(power_loss=True),
        commands=("kill-broker 1 --power-loss", "kill-broker 3 --power-loss"),
    ),
    "unclean-election": UNCLEAN_ELECTION,
    "unclean-election-and-power": replace(
        UNCLEAN_ELECTION,
        kill=Kill(power_loss=True, restart_after_s=BY_HAND_S),
        losing=STREAMS,
        causes=("unclean_election", "power_loss"),
        must_lose="one",
    ),
    "paused-followers": Fault(
        kill=Kill(pause_followers=True), losing=OUTRUNNING, causes=("acks_1",)
    ),
    "delayed-link": Fault(
        prepare=delay_followers, kill=Kill(), losing=OUTRUNNING, causes=("acks_1",)
    ),
    "split": Fault(
        commands=("fault link 2/1,3,coordinator",),
        kill=None,
        meanwhile=write_to_both_leaders,
        losing=OUTRUNNING,
        causes=("acks_1",),
    ),
    "deleted-directories": damage(delete_broker_directories),
    "cut-segments": damage(cut_segments),
    "removed-first-segment": damage(
        remove_first_segments, prepare=wait_for_segments, topic_config=SHORT_SEGMENTS
    ),
    **{
        f"deleted-directories-after-{name}": damage(
            delete_broker_directories,
            prepare=swallow_responses(**effect),
            has_responses_under_way=False,
        )
        for name, effect in SWALLOWING.items()
    },
    # The following faults lose nothing.
    "ordinary-kill": harmless(),
    "synced-power-of-all": harmless(
        ALL_LOSE_POWER,
        prepare=slow_down_disks,
        cluster_config={"log.flush.interval.messages": "1"},
    ),
    "unclean-election-when-idle": replace(
        UNCLEAN_ELECTION, prepare=stop_writing, losing=(), causes=()
    ),
    "trim": harmless(commands=TRIMS, removal="deletion"),
    "trim-and-power-of-all": harmless(
        ALL_LOSE_POWER, prepare=stop_writing, commands=TRIMS, removal="deletion"
    ),
    "retention": harmless(
        prepare=wait_in_each_topic("SegmentDeleted"),
        topic_config=SHORT_SEGMENTS | {"retention.bytes": "50000"},
        cluster_config={"log.retention.check.interval.ms": "200"},
        removal="deletion",
    ),
    "retention-and-power-of-all": Fault(
        kill=ALL_LOSE_POWER,
        # The marker of a transaction that times out would keep its segment from expiring.
        streams=tuple(stream for stream in STREAMS if stream.mode != "transactions"),
        prepare=stop_writing,
        commands=("clock advance 2h",),
        topic_config={"retention.ms": "3600000"},
        removal="deletion",
    ),
    "compaction": harmless(
        prepare=wait_in_each_topic("LogCompacted"),
        topic_config=SHORT_SEGMENTS | {"cleanup.policy": "compact"},
        cluster_config={"log.cleaner.backoff.ms": "200"},
        removal="compaction",
    ),
    "reassignment": harmless(
        Kill((3,)),
        commands=(f"reassign {' '.join(MOVABLE)} --from-broker 2 --wait",),
    ),
    "re-created-topics": harmless(prepare=create_topics_again),
    **{
        f"only-unacknowledged-after-{name}": Fault(
            prepare=trim_all_and_swallow_responses(**effect),
            kill=ALL_STAY_DOWN,
            meanwhile=delete_broker_directories,
            streams=SAFE,
        )
        for name, effect in SWALLOWING.items()
    },
}
