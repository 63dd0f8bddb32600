"""One run of the program on a new cluster: starts it, waits for it, and reads its results."""

from __future__ import annotations

import contextlib
import copy
import itertools
import math
import os
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

import msgspec

from kcluster.basics.model import TopicPartition, pluralize
from kcluster.client import Consumer
from kcluster.cluster import Cluster
from kcluster.cluster.program_env import program_environment
from kcluster.cluster.spec import ClusterSpec
from kcluster.errors import ApiError, KclusterError, Unhealthy
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.user_programs import ProgramRunner
from kcluster.supervisor_client.find import data_home
from kcluster.tools.trials.causes import ClientProfile
from kcluster.tools.trials.dependencies import Dependency, DependencyRelays
from kcluster.tools.trials.dependency_addresses import find_passwords
from kcluster.tools.trials.feeders import CommandFeeder, Item, TopicFeeder
from kcluster.tools.trials.plan import InputFile, Line, TrialPlan
from kcluster.tools.trials.program_instance import ProgramInstance
from kcluster.tools.trials.report import Step
from kcluster.tools.trials.result_comparison import ResultRecord
from kcluster.tools.trials.schemas import SchemaCodec

STATE: Final = "the state"
"""The name of the output that the command of `--state` prints."""

POLL_S, SLOW_POLL_S = 0.15, 0.8
"""How often the brokers are asked; less often when the program has been quiet for SLOW_AFTER_S."""
SLOW_AFTER_S: Final = 6
LONG_WAIT_S: Final = 8
"""After this time, the progress says what a run is waiting for."""
QUIET_S: Final = 0.3
"""The shortest time without a write or a commit after which a portion counts as processed."""
UNREAD_S: Final = 15.0
"""A program that assigns its partitions itself has this long between its first and its last one."""
CLIENTS_S: Final = 1.0
"""How often the clients are listed, except while the program starts."""

CONFIG: Final = {
    "num.partitions": 2,  # One partition would hide the bugs that need two.
    "log.retention.ms": -1,  # The input may have old timestamps.
    "replica.lag.time.max.ms": 600_000,  # The trial `leader` needs its follower in the ISR.
}

EXIT_HINTS: Final = {
    0: "run the program in the foreground; a job has to read its input before it exits with 0",
    126: "make the file executable: 126 says that a shell could not run a command",
    127: "check the name and PATH: 127 says that a shell did not find a command",
}
"""What to try, by the exit code of a program that does not work without faults."""
OTHER_EXIT_HINT: Final = (
    "kcluster run -- PROGRAM shows all its output; --topic NAME creates a topic that it needs"
)

INNER_WORDS: Final = ("changelog", "repartition", "subscription-re")
"""Kafka Streams and Quix Streams have one of these in either case, and the id of their group, in
the names of topics that they keep for themselves."""

_cluster_numbers = itertools.count(1)
_numbering = threading.Lock()


class RunsCancelled(KclusterError):
    """The user or a failure of another run has ended all runs."""


class ProgramExited(Unhealthy):
    """The program has exited although no fault was injected."""

    is_success = False
    """Whether its exit code was 0, as that of a batch job is."""


class SharedSetup(msgspec.Struct):
    """The plan, the input and the state that all runs of `kcluster test-app` share."""

    plan: TrialPlan
    inputs: list[InputFile]
    lookups: list[InputFile]
    description: ClusterSpec
    stops: threading.Event
    starts: threading.Semaphore
    """Limits how many programs start at once, because a start needs the most processor time."""
    begun_ms: int
    dependencies: list[Dependency]
    on_progress: Callable[[str], object]
    run_numbers: set[int] = set()
    """The numbers of the runs that go on now."""
    commit_s: float = 0
    """How long the program takes to commit, as the references have shown."""
    first_state: list[ResultRecord] | None = None
    """What the command of `--state` prints before any input."""
    is_job: bool = False
    """Whether the program exits when it has read its input. It then runs once for each portion."""
    commits: bool = True
    """False if the program commits no offsets, as the references have shown."""

    @property
    def input_record_count(self) -> int:
        return sum(len(file.records) for file in self.inputs)

    @property
    def has_database_per_run(self) -> bool:
        return any(dependency.is_per_run for dependency in self.dependencies)

    @property
    def passwords(self) -> set[str]:
        """The passwords in the addresses of the dependencies, which no output may show."""
        addresses = [dependency.address for dependency in self.dependencies]
        return {password for address in addresses for password in find_passwords(address)}

    @contextlib.contextmanager
    def reserve_run_number(self) -> Iterator[int]:
        """Reserve the lowest number from 1 that no other run has, so that few databases are
        enough."""
        with _numbering:
            number = next(free for free in itertools.count(1) if free not in self.run_numbers)
            self.run_numbers.add(number)
        try:
            yield number
        finally:
            self.run_numbers.remove(number)

    def input_slice(self, from_fraction: float, to_fraction: float) -> list[Line]:
        """Return the records between the fractions `from_fraction` and `to_fraction` (0 to 1) of
        each input file, as (topic, line number)."""
        lines: list[Line] = []
        for file in self.inputs:
            start, stop = (
                round(from_fraction * len(file.records)),
                round(to_fraction * len(file.records)),
            )
            lines += [(file.topic, record.number) for record in file.records[start:stop]]
        return lines


class ProgramRun:
    """One run of the user's program on its own cluster. Create it with `open_run`. Only one thread
    uses it."""

    def __init__(
        self, setup: SharedSetup, plan: TrialPlan, title: str, cluster: Cluster,
        programs: ProgramRunner, dependencies: DependencyRelays,
    ) -> None:  # fmt: skip
        """`plan` has the commands of this run, and `title` names the run in progress messages."""
        self.setup, self.plan, self.title = setup, plan, title
        self.cluster, self.programs, self.dependencies = cluster, programs, dependencies
        self.instances: list[ProgramInstance] = []
        """The instances of the program. The last one is restarted when it exits."""
        self.steps: list[Step] = []
        self.usages: set[ClientProfile] = set()
        self.exits = 0
        self.commits = setup.commits
        self.confirmed_at_restarts: list[bool] = []
        """For each restart, whether the program had confirmed all its input before."""
        self.ends: dict[TopicPartition, int] = {}
        """The high watermarks of all topics but the internal ones, without the input records."""
        self.is_starting = False
        """Whether this run holds a slot of the semaphore `SharedSetup.starts`."""
        self._begun_s = self._changed_s = self._confirmed_s = self._listed_s = time.monotonic()
        self._position: object = None
        self._accepted = 0
        """How many results the HTTP sinks have."""
        self._started_at: object = None
        """The position at which the program was last started."""
        self._names: set[str] = set()
        """The client ids and assignors that the program has used."""
        self.schemas = SchemaCodec(cluster)
        for file in setup.lookups:
            TopicFeeder(cluster, [file], setup.begun_ms).send(self.schemas.encode_file(file))
        self._items = {
            (topic, record.number): (topic, record)
            for file in setup.inputs
            for topic, record in self.schemas.encode_file(file)
        }
        self.add_instance()
        self.feeder: TopicFeeder | CommandFeeder = (
            CommandFeeder(self.plan, self.instance)
            if self.plan.feed
            else TopicFeeder(cluster, setup.inputs, setup.begun_ms)
        )
        self.feeder.expects_commits &= setup.commits

    def log_step(self, text: str) -> None:
        self.steps.append(Step(round(time.monotonic() - self._begun_s, 1), text))

    def log_step_with_offsets(self, text: str) -> None:
        """Log a step together with how much of its input the program has committed."""
        self.log_step(f"{text}; {self.commit_verb}: {self.feeder.progress_text}")

    @property
    def commit_verb(self) -> str:
        """The word in messages for input that the program has marked as done."""
        return "acknowledged" if self.plan.feed or self.feeder.is_share_group else "committed"

    def encoded_records(self, lines: Iterable[Line]) -> list[Item]:
        return [self._items[line] for line in lines]

    def send_input(self, items: Sequence[Item], *, is_last: bool = False) -> None:
        """Give the program these input records. `is_last` means that the fault is over."""
        was_idle = self.has_exited_cleanly
        self.feeder.send(items, is_last=is_last)
        if was_idle or (self.setup.is_job and not self.instance.is_started):
            self._rerun_batch_job()
        self._changed_s = self._confirmed_s = time.monotonic()
        self.log_step(f"the program is given {pluralize(len(items), 'record')}")

    # --- the program ----------------------------------------------------------------------

    @property
    def instance(self) -> ProgramInstance:
        return self.instances[-1]

    def add_instance(self, *, shares_directory: bool = False) -> None:
        """Prepare another instance of the program. With `--state`, instances always share their
        directory, because the database may be in it."""
        environment = program_environment(self.cluster, self.plan.env)
        environment |= self.dependencies.real_address_variables
        log = self.cluster.directory / "logs" / f"program-{len(self.instances) + 1}.log"
        is_shared = self.instances and (shares_directory or self.plan.state)
        shared = self.instance.directory if is_shared else None
        relayed, passwords = self.dependencies.add_relays(), self.setup.passwords
        instance = ProgramInstance(self.programs, environment, log, shared, relayed, passwords)
        self.instances.append(instance)

    def start(self, stop_waiting: Callable[[], object] = bool) -> str:
        """Start the last instance, and wait until it reads, or until `stop_waiting` is true.
        Returns why it does not read; empty if it does."""
        if isinstance(self.feeder, CommandFeeder):
            self.feeder.is_starting = True
        self._started_at = self.feeder.position
        self.instance.start(self.plan.program)
        return self.await_consuming(stop_waiting)

    def _rerun_batch_job(self) -> None:
        """Start a batch job again after it has exited, as a scheduler would."""
        self.instance.kill()
        self.expire_client_sessions()
        self._started_at = self.feeder.position
        self.instance.start(self.plan.program)

    @property
    def has_exited_cleanly(self) -> bool:
        """Whether the program has exited with 0 after it had committed its input."""
        if self.instance.exit_code != 0 or self.plan.feed:
            return False
        # Kafka Streams exits with 0 after an error too, so only a job may leave something over.
        is_nearly_done = self.feeder.expects_commits and self.feeder.is_nearly_consumed
        is_job_done = self.setup.is_job and (is_nearly_done or not self.commits)
        return self.feeder.is_all_consumed or is_job_done

    def await_consuming(self, stop_waiting: Callable[[], object] = bool) -> str:
        why, changed_s = "it has exited", time.monotonic()

        def is_consuming_or_hopeless() -> bool:
            nonlocal why, changed_s
            old_why, why = why, self.feeder.why_not_consuming(self.cluster.clients())
            if why != old_why:
                changed_s = time.monotonic()
            is_hopeless = self.feeder.skips_partitions and time.monotonic() - changed_s > UNREAD_S
            return not why or is_hopeless or self.has_exited_cleanly or bool(stop_waiting())

        self.wait(is_consuming_or_hopeless, what="the program to start reading")
        return why

    def start_first_time(self) -> None:
        """Start the program for the first time. Raises Unhealthy unless it reads. A job starts
        when it has input."""
        self.finish_first_start("" if self.setup.is_job else self.start())

    def finish_first_start(self, why_not: str) -> None:
        """Let other runs start their programs, and raise Unhealthy if `why_not`, the result of
        `start`, is not empty."""
        self.release_start_slot()
        if why_not:
            raise self.failure_error(why_not)
        self._begun_s = time.monotonic()

    def release_start_slot(self) -> None:
        if self.is_starting:
            self.is_starting = False
            self.setup.starts.release()

    def failure_error(self, what: str) -> Unhealthy:
        """The error for a program that does not do its work without a fault."""
        lines = self.instance.output_tail()
        output = "\n".join(["it printed:", *lines]) if lines else ""
        if (code := self.instance.exit_code) is not None:
            what = f"the program exited with code {code} without a fault"
            error = ProgramExited(what, output, EXIT_HINTS.get(code, OTHER_EXIT_HINT))
            error.is_success = code == 0
            return error
        if self.feeder.skips_partitions:
            why = "it assigns its partitions itself, and has to read all of them"
            return Unhealthy(what, why, "--topic NAME:1, if it reads only the first partition")
        hint = "--timeout 5m if it is slow, or --env NAME if it reads another address variable"
        if self.feeder.groups and not self.feeder.has_group:
            hint = "check that --input names the topic to which the program subscribes"
        if self.cluster.client_settings().protocol != "PLAINTEXT":
            hint += "; TLS and SASL need the variables that kcluster env prints"
        return Unhealthy(f"after {self.plan.timeout:g} s without a fault, {what}", output, hint)

    def unfinished_input_error(self) -> Unhealthy:
        """The error for a program that has not committed all its input without a fault."""
        position = self.feeder.progress_text
        return self.failure_error(f"the program has {self.commit_verb} only {position}")

    def kill(self) -> None:
        self.instance.kill()
        self.log_step("the program is killed")

    def expire_client_sessions(self) -> None:
        """Remove all members from their groups and abort all open transactions, as the cluster's
        timeouts would do some time after the program has exited."""
        admin = self.cluster.own_admin
        for group in admin.groups():
            with contextlib.suppress(ApiError):  # the member has just left
                admin.remove_members(group.group)
        for transaction in admin.transactions():
            if transaction.state == "Ongoing":
                admin.fence_producer(transaction.transactional_id)

    def restart(self) -> None:
        if (code := self.instance.exit_code) is not None:
            self.exits += 1
            self.log_step(f"the program exits with code {code}")
        self.instance.kill()
        self.expire_client_sessions()
        self.refresh_progress()
        self.confirmed_at_restarts.append(self.feeder.is_all_consumed)
        self.log_step_with_offsets("the program starts again")
        self.start()
        self._changed_s = time.monotonic()

    # --- waiting --------------------------------------------------------------------------

    def wait(
        self, is_over: Callable[[], object], seconds: float | None = None,
        what: str = "the program to process its input",
    ) -> bool:  # fmt: skip
        """Wait until `is_over` is true. Returns False when the program has exited, or after
        `seconds`. By default, that is when the program has committed nothing for the timeout."""
        begun_s = time.monotonic()
        for _ in self._poll_ticks(what, self.stall_limit_s if seconds is None else seconds):
            exit_code = self.instance.exit_code
            self.refresh_progress()
            has_advanced = self.feeder.position != self._started_at
            has_job_exited = self.setup.is_job and exit_code == 0
            if has_job_exited and has_advanced and not self.feeder.is_all_consumed:
                self._rerun_batch_job()  # A job may take a limited number of records in each run.
                continue
            if is_over():
                return True
            has_ended = exit_code is not None and not self.has_exited_cleanly
            stalled_s = max(begun_s, self._confirmed_s) + self.stall_limit_s
            deadline_s = stalled_s if seconds is None else begun_s + seconds
            if has_ended or time.monotonic() > deadline_s:
                break
        return False

    def sleep_until(self, is_over: Callable[[], object], seconds: float, what: str) -> None:
        """Wait until `is_over` is true, at most for `seconds`, without asking the brokers."""
        deadline_s = time.monotonic() + seconds
        for _ in self._poll_ticks(what, seconds):
            if is_over() or time.monotonic() > deadline_s:
                return

    def _poll_ticks(self, what: str, limit_s: float) -> Iterator[None]:
        """Yield at each polling interval, and report a long wait for `what` once. Raises
        RunsCancelled."""
        report_s = time.monotonic() + LONG_WAIT_S
        while True:
            yield
            if time.monotonic() > report_s:
                report_s = math.inf
                self.report_wait(what, limit_s)
            if self.setup.stops.wait(POLL_S if self.idle_s < SLOW_AFTER_S else SLOW_POLL_S):
                raise RunsCancelled

    def report_wait(self, what: str, limit_s: float) -> None:
        self.setup.on_progress(f"{self.title}: waiting up to {limit_s:.0f} s for {what}")

    @property
    def stall_limit_s(self) -> float:
        return self.plan.timeout + self.setup.commit_s

    def refresh_progress(self) -> None:
        """Poll the end offsets of the program's topics and its committed offsets, to see whether it
        still makes progress."""
        admin, now_s = self.cluster.own_admin, time.monotonic()
        self.dependencies.check_health()
        accepted = sum(len(sink.results) for sink in self.dependencies.sinks.values())
        if accepted != self._accepted:
            self._accepted, self._changed_s = accepted, now_s
        try:
            self.feeder.refresh_progress()
            topics = [topic for topic in admin.topics() if topic.name not in self.plan.lookups]
            offsets = admin.offsets(
                TopicPartition(topic.name, part.index)
                for topic in topics
                for part in topic.partitions
            )
        except ApiError:  # a leader is being elected
            self._changed_s = now_s
            return
        given = self.feeder.offsets
        ends = {tp: max(end.offset - len(given.get(tp, ())), 0) for tp, end in offsets.items()}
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
            self._names |= {connection.client_id for connection in connections}
            self._names |= {group.protocol for group in self.feeder.groups}
            names = [*self._names, *self.plan.program, self.instances[0].output_head()]
            self.usages |= {ClientProfile.from_connection(client, names) for client in connections}

    def writer_client_ids(self, topic: str) -> set[str]:
        """The client ids with which the program has written to a topic."""
        connections = self.cluster.producer_connections().values()
        return {connection.client_id for connection in connections if topic in connection.writes_to}

    def is_library_topic(self, topic: str) -> bool:
        """Whether a library keeps this topic for itself, so that it has no results."""
        has_word = any(word in topic.lower() for word in INNER_WORDS)
        has_group = any(group.group in topic for group in self.feeder.groups)
        return topic == "_schemas" or (has_word and has_group)

    @property
    def idle_s(self) -> float:
        """For how long nothing was written or committed, in seconds."""
        return time.monotonic() - self._changed_s

    def is_done(self, quiet_s: float) -> bool:
        """Whether the program has committed its input, and has been quiet for this time since. A
        service has to be running, and a job has to have exited."""
        is_running_service = not self.setup.is_job and self.instance.exit_code is None
        if not (is_running_service or self.has_exited_cleanly):
            return False
        if self.feeder.is_all_consumed:
            return self.idle_s >= quiet_s
        next_commit_s = self.setup.commit_s + self.plan.settle
        return self.feeder.is_nearly_consumed and self.idle_s >= max(quiet_s, next_commit_s)

    # --- results --------------------------------------------------------------------------

    def read_results(self, output: str, timeout_s: float = 0) -> list[ResultRecord]:
        """Return the results of an output: the committed records of a topic, in the order of each
        partition, the requests to an HTTP sink, or the state. `timeout_s` limits the command of
        `--state`."""
        if sink := self.dependencies.sinks.get(output):
            return [*sink.results]
        if output == STATE:
            timeout_s = timeout_s or self.plan.timeout
            text = self.instances[0].run_shell_command("--state", self.plan.state, timeout_s)
            return [ResultRecord.from_value(line) for line in text.splitlines() if line.strip()]
        if not any(tp.topic == output for tp in self.ends):
            return []
        name, given = self.cluster.name, self.feeder.offsets
        with Consumer(cluster=name, topics=output, isolation_level="read_committed") as consumer:
            return [
                self.schemas.to_result(record)
                for record in consumer.read_to_end()
                if record.offset not in given.get(TopicPartition(output, record.partition), ())
            ]

    def results_so_far(self, output: str, timeout_s: float = 0) -> list[ResultRecord]:
        try:
            return self.read_results(output, timeout_s)
        except Unhealthy:  # The program may create its tables with its first result.
            return []

    def check_database_is_clean(self) -> None:
        """Check that the database is clean before any input, and raise Unhealthy if the command of
        `--state` prints results of another run. A program that loses records would pass with
        them."""
        if not self.plan.state:
            return
        state = self.results_so_far(STATE)
        if self.setup.first_state is None:
            self.setup.first_state = state
        if len(state) != len(self.setup.first_state):
            raise dirty_database_error()


def dirty_database_error() -> Unhealthy:
    return Unhealthy(
        "the command of --state prints results of another run",
        "each run needs a database without them",
        "--reset COMMAND, which deletes them; the runs are then sequential, unless {run} in the"
        " address of --dependency gives each its own database",
    )


@contextlib.contextmanager
def open_run(
    setup: SharedSetup, name: str, title: str, *, is_kept: bool = False
) -> Iterator[ProgramRun]:
    """Start a new cluster with the topics for the program, and yield a run whose program is not
    started yet. With `is_kept`, its data stays, unless the block raises an exception."""
    plan = setup.plan
    description = copy.copy(setup.description)
    description.name = name = f"{name}-{os.getpid()}-{next(_cluster_numbers)}"
    description.directory = data_home() / name if is_kept else None
    with contextlib.ExitStack() as stack:
        setup.starts.acquire()
        try:
            if setup.stops.is_set():
                raise RunsCancelled
            if is_kept:
                stack.push(lambda kind, *_: Workdir.lock_and_load(name).purge() if kind else None)
            # The program ends first. Otherwise it could join the next cluster on the same ports.
            cluster = stack.enter_context(Cluster._from_spec(description))
            number = stack.enter_context(setup.reserve_run_number())
            registry_url = cluster.client_settings().registry_url
            dependencies = DependencyRelays(setup.dependencies, number, registry_url)
            stack.enter_context(dependencies)
            programs = stack.enter_context(contextlib.closing(ProgramRunner()))
            own_plan = plan.for_run(number) if setup.has_database_per_run else plan
            run = ProgramRun(setup, own_plan, title, cluster, programs, dependencies)
        except BaseException:
            setup.starts.release()
            raise
        run.is_starting = True
        stack.callback(run.release_start_slot)
        stack.callback(run.schemas.close)
        stack.callback(run.feeder.close)
        if plan.reset:
            run.instance.run_shell_command("--reset", run.plan.reset, plan.timeout)
        yield run
