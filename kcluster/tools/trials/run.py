"""One run of the program on a new cluster: starts it, waits for it, and reads its results."""

from __future__ import annotations

import contextlib
import itertools
import os
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

import msgspec

from kcluster.basics.model import TopicPartition, counted
from kcluster.client import Consumer
from kcluster.cluster import Cluster
from kcluster.cluster.project.file import Project
from kcluster.errors import ApiError, KclusterError, Unhealthy
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.programs import Programs
from kcluster.supervisor_client.find import data_home
from kcluster.tools.chaos.scenarios.program import environment_of
from kcluster.tools.trials.causes import Usage
from kcluster.tools.trials.feeders import CommandFeeder, Item, TopicFeeder
from kcluster.tools.trials.instance import Instance
from kcluster.tools.trials.plan import InputFile, Plan
from kcluster.tools.trials.report import Step
from kcluster.tools.trials.results import Result
from kcluster.tools.trials.schemas import Schemas

STATE: Final = "the state"
"""The name of the output that the command of `--state` prints."""

POLL_S: Final = 0.15
CLIENTS_S: Final = 1.0
"""How often the clients are listed, except while the program starts."""

CONFIG: Final = {
    "num.partitions": 2,  # One partition would hide the bugs that need two.
    "log.retention.ms": -1,  # The input may have old timestamps.
    "replica.lag.time.max.ms": 600_000,  # The trial `leader` needs its follower in the ISR.
}

_numbers = itertools.count(1)


class Stopped(KclusterError):
    """The user or a failure of another run has ended all runs."""


class ProgramEnded(Unhealthy):
    """The program has ended without a fault."""


class Setup(msgspec.Struct):
    """What all runs have in common."""

    plan: Plan
    inputs: list[InputFile]
    lookups: list[InputFile]
    project: Project
    stops: threading.Event
    starts: threading.Semaphore
    """Limits how many programs start at once, because a start needs the most processor time."""
    begun_ms: int
    commit_s: float = 0
    """How long the program takes to commit, as the references have shown."""
    first_state: list[Result] | None = None
    """What the command of `--state` prints before any input."""


class Run:
    """Create it with `running`. One thread uses it."""

    def __init__(self, setup: Setup, cluster: Cluster, programs: Programs) -> None:
        self.setup, self.plan, self.cluster, self.programs = setup, setup.plan, cluster, programs
        self.instances: list[Instance] = []
        """The last one is restarted when it ends."""
        self.steps: list[Step] = []
        self.usages: set[Usage] = set()
        self.exits = 0
        self.ends: dict[TopicPartition, int] = {}
        """The high watermarks of all topics but the internal ones and the input."""
        self.is_starting = False
        """Whether the run has one of `Setup.starts`."""
        self._begun_s = self._changed_s = self._confirmed_s = self._listed_s = time.monotonic()
        self._position: object = None
        self._names: set[str] = set()
        """The client ids and assignors that the program has used."""
        self.schemas = Schemas(cluster)
        for file in setup.lookups:
            TopicFeeder(cluster, [file], setup.begun_ms).send(self.schemas.encoded(file))
        self._items = [self.schemas.encoded(file) for file in setup.inputs]
        self.add_instance()
        self.feeder: TopicFeeder | CommandFeeder = (
            CommandFeeder(self.plan, self.instance)
            if self.plan.feed
            else TopicFeeder(cluster, setup.inputs, setup.begun_ms)
        )

    def note(self, text: str) -> None:
        self.steps.append(Step(round(time.monotonic() - self._begun_s, 1), text))

    def portion(self, begin: float, end: float) -> list[Item]:
        """A part of each input file, from the share `begin` of its records to the share `end`."""
        return [
            item
            for items in self._items
            for item in items[round(begin * len(items)) : round(end * len(items))]
        ]

    def send(self, items: Sequence[Item], *, is_last: bool = False) -> None:
        """`is_last`: the fault is over."""
        self.feeder.send(items, is_last=is_last)
        self._changed_s = self._confirmed_s = time.monotonic()
        self.note(f"the program is given {counted(len(items), 'record')}")

    # --- the program ----------------------------------------------------------------------

    @property
    def instance(self) -> Instance:
        return self.instances[-1]

    def add_instance(self) -> None:
        """With `--state`, instances share their directory, because the database may be in it."""
        environment = environment_of(self.cluster, self.plan.topics, self.plan.env)
        log = self.cluster.directory / "logs" / f"program-{len(self.instances) + 1}.log"
        shared = self.instance.directory if self.instances and self.plan.state else None
        self.instances.append(Instance(self.programs, environment, log, shared))

    def start(self, or_else: Callable[[], object] = bool) -> str:
        """Start the last instance, and wait until it reads, or until `or_else` is true. Returns
        why it does not read; empty if it does."""
        if isinstance(self.feeder, CommandFeeder):
            self.feeder.is_starting = True
        self.instance.start(self.plan.program)
        return self.await_reading(or_else)

    def await_reading(self, or_else: Callable[[], object] = bool) -> str:
        why = "it has ended"

        def is_over() -> bool:
            nonlocal why
            why = self.feeder.why_not_ready(self.cluster.clients())
            return not why or bool(or_else())

        self.wait(is_over)
        return why

    def begin(self) -> None:
        """Start the program for the first time. Raises Unhealthy unless it reads."""
        self.started(self.start())

    def started(self, why_not: str) -> None:
        """End the first start, with the result of `start`."""
        self.let_others_start()
        if why_not:
            raise self.failure(why_not)
        self._begun_s = time.monotonic()

    def let_others_start(self) -> None:
        if self.is_starting:
            self.is_starting = False
            self.setup.starts.release()

    def failure(self, what: str) -> Unhealthy:
        """The error for a program that does not do its work without a fault."""
        output = "\n".join(["it printed:", *lines]) if (lines := self.instance.output()) else ""
        if (code := self.instance.exit_code) is not None:
            hint = "--topic NAME, if the program needs a topic that it does not create"
            return ProgramEnded(
                f"the program ended with exit code {code} without a fault", output, hint
            )
        hint = (
            "--timeout 5m if it is slow, or --env NAME if it has another variable for the address"
        )
        if self.cluster.client_settings().protocol != "PLAINTEXT":
            hint += "; TLS and SASL need the variables that kcluster env prints"
        return Unhealthy(f"after {self.plan.timeout:g} s without a fault, {what}", output, hint)

    def kill(self) -> None:
        self.instance.kill()
        self.note("the program is killed")

    def release(self) -> None:
        """Do at once what the timeouts of the cluster would do after the end of the program: remove
        its members, and abort its transactions."""
        admin = self.cluster.own_admin
        for group in admin.groups():
            with contextlib.suppress(ApiError):  # the member has just left
                admin.remove_members(group.group)
        for each in admin.transactions():
            if each.state == "Ongoing":
                admin.fence_producer(each.transactional_id)

    def restart(self) -> None:
        if (code := self.instance.exit_code) is not None:
            self.exits += 1
            self.note(f"the program ends with exit code {code}")
        self.instance.kill()
        self.release()
        self.refresh()
        self.note(f"the program starts again; confirmed: {self.feeder.position_text}")
        self.start()

    # --- waiting --------------------------------------------------------------------------

    def wait(self, is_over: Callable[[], object], seconds: float | None = None) -> bool:
        """Wait until `is_over` is true. Returns False when the program has ended, or after
        `seconds`. By default, that is when the program has confirmed nothing for the timeout."""
        begun_s = time.monotonic()
        while True:
            has_ended = self.instance.exit_code is not None
            self.refresh()
            if is_over():
                return True
            stalled_s = max(begun_s, self._confirmed_s) + self.plan.timeout + self.setup.commit_s
            deadline_s = stalled_s if seconds is None else begun_s + seconds
            if has_ended or time.monotonic() > deadline_s:
                return False
            if self.setup.stops.wait(POLL_S):
                raise Stopped

    def refresh(self) -> None:
        """Read what the program has written and confirmed."""
        admin, now_s = self.cluster.own_admin, time.monotonic()
        given = {file.topic for file in (*self.setup.inputs, *self.setup.lookups)}
        try:
            self.feeder.refresh()
            topics = [topic for topic in admin.topics() if topic.name not in given]
            offsets = admin.offsets(
                TopicPartition(topic.name, each.index)
                for topic in topics
                for each in topic.partitions
            )
        except ApiError:  # a leader is being elected
            self._changed_s = now_s
            return
        ends = {tp: each.offset for tp, each in offsets.items()}
        watched = self.plan.outputs or {tp.topic for tp in ends}
        if any(end != self.ends.get(tp, 0) for tp, end in ends.items() if tp.topic in watched):
            self._changed_s = now_s
        if (position := self.feeder.position) != self._position:
            self._changed_s = self._confirmed_s = now_s
        self.ends, self._position = ends, position
        if now_s - self._listed_s >= CLIENTS_S:
            self._listed_s = now_s
            producers = self.cluster.producer_connections()  # also those that were closed
            connections = [*itertools.chain(producers.values(), *self.cluster.clients().values())]
            self._names |= {each.client_id for each in connections}
            self._names |= {group.protocol for group in self.feeder.groups}
            self.usages |= {Usage.of(each, self._names) for each in connections}

    @property
    def quiet_s(self) -> float:
        """For how long nothing was written or confirmed."""
        return time.monotonic() - self._changed_s

    def is_done(self, quiet_s: float) -> bool:
        """Whether the program has confirmed its input, and has been quiet for this time since."""
        if self.feeder.is_confirmed:
            return self.quiet_s >= quiet_s
        next_commit_s = self.setup.commit_s + self.plan.settle
        return self.feeder.is_nearly_confirmed and self.quiet_s >= max(quiet_s, next_commit_s)

    # --- results --------------------------------------------------------------------------

    def results(self, output: str) -> list[Result]:
        """The committed records of a topic, in the order of each partition, or the state."""
        if output == STATE:
            text = self.instances[0].run("--state", self.plan.state, self.plan.timeout)
            return [Result.of(0, None, line, {}) for line in text.splitlines() if line.strip()]
        if not any(tp.topic == output for tp in self.ends):
            return []
        name = self.cluster.name
        with Consumer(cluster=name, topics=output, isolation_level="read_committed") as consumer:
            return [self.schemas.result(record) for record in consumer.read_to_end()]

    def check_first_state(self) -> None:
        """Raises Unhealthy when the state has results of another run. A program that loses records
        would pass with them."""
        if not self.plan.state:
            return
        try:
            state = self.results(STATE)
        except Unhealthy:  # The program may create its tables with the first record.
            state = []
        if self.setup.first_state is None:
            self.setup.first_state = state
        if len(state) != len(self.setup.first_state):
            raise stale_state()


def stale_state() -> Unhealthy:
    return Unhealthy(
        "the command of --state prints results of another run",
        "each run needs a database without them",
        "--reset COMMAND, which deletes them; runs then take turns",
    )


@contextlib.contextmanager
def running(setup: Setup, name: str, *, is_kept: bool = False) -> Iterator[Run]:
    """A new cluster with the topics for the program, which is not started yet. With `is_kept`, its
    data stays, unless the block raises an exception."""
    plan = setup.plan

    class OwnCluster(Cluster):
        _project, _topics = setup.project, plan.topics

    arguments: dict[str, Any] = {"brokers": 3, **plan.cluster}
    least_isr = {"min.insync.replicas": min(arguments["brokers"], 2)}
    arguments["config"] = CONFIG | least_isr | (arguments.get("config") or {})
    arguments["name"] = f"{name}-{os.getpid()}-{next(_numbers)}"
    arguments["directory"] = data_home() / arguments["name"] if is_kept else None
    with contextlib.ExitStack() as stack:
        setup.starts.acquire()
        try:
            if setup.stops.is_set():
                raise Stopped
            if is_kept:
                stack.push(
                    lambda kind, *_: Workdir.claim(arguments["name"]).purge() if kind else None
                )
            # The program ends first. Otherwise it could join the next cluster on the same ports.
            cluster = stack.enter_context(OwnCluster(**arguments))
            programs = stack.enter_context(contextlib.closing(Programs()))
            run = Run(setup, cluster, programs)
        except BaseException:
            setup.starts.release()
            raise
        run.is_starting = True
        stack.callback(run.let_others_start)
        stack.callback(run.schemas.close)
        stack.callback(run.feeder.close)
        if plan.reset:
            run.instance.run("--reset", plan.reset, plan.timeout)
        yield run
