"""Takes a new cluster through one case, with the command line and a real client alone.

It prints each command with its output, which pytest shows when the case fails.
"""

from __future__ import annotations

import contextlib
import json
import subprocess
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from kcluster.errors import EXIT_UNHEALTHY
from tests.support import commands
from tests.support.advice.cases import Case, Fault
from tests.support.advice.clients import TOPICS, Clients, Request
from tests.support.advice.status import Status, arguments_of
from tests.support.waiting import wait_until

SESSION_S = 3
"""The default of broker.session.timeout.ms."""
FAILURE_S = 0.5
"""A request counts as failed if it takes this much longer than those that succeed."""
SUCCESS_S = 20
"""The time for a request that `status` promises."""
POLL_S = 0.5


def run_case(case: Case) -> None:
    with new_cluster() as cluster:
        for _ in range(2):  # A power failure does not take the first record of a log.
            cluster.compare_with_clients()
        for fault in case.faults:
            cluster.apply(fault, may_be_refused=fault is not case.faults[0])
            cluster.write_for(SESSION_S + 1 if case.is_patient else 0)
        with contextlib.ExitStack() as causes:
            for process in case.unable_to_start:
                causes.enter_context(cluster.unable_to_start(process))
            cluster.compare_with_clients()
            steps = cluster.follow_steps()
            assert not any("--unclean" in step for step in steps), steps
            last_resort = cluster.status().last_resort
            assert bool(last_resort) == case.needs_unclean_election, last_resort
            for step in last_resort:
                assert "# this loses" in step, "the step has no warning"
                cluster.take_step(step)
            status = cluster.await_end_of_recovery()
            assert bool(status.step_after_user) == bool(case.unable_to_start), status.text
            if case.unable_to_start:
                cluster.compare_with_clients()
        if status.step_after_user:
            cluster.take_step(status.step_after_user)
            status = cluster.await_end_of_recovery()
        assert status.is_ok, status.text
        cluster.compare_with_clients()
        lost = cluster.clients.lost_records(case.safe_topics)
        assert not lost, f"acknowledged records are lost: {lost}"


@contextlib.contextmanager
def new_cluster(*options: str) -> Iterator[SweptCluster]:
    """Start a cluster that ends with its standard input, and so at the latest with this process."""
    up = ["up", "--attached", "-X", "min.insync.replicas=2", "-X", "offsets.topic.num.partitions=1"]
    up += [f"--topic={topic}:3:{replicas}" for topic, replicas in TOPICS.items()]
    up += options
    pipe = subprocess.PIPE
    with subprocess.Popen([*commands.program(), *up], stdin=pipe, stdout=pipe) as process:
        started = json.loads(process.stdout.readline())
        with contextlib.closing(Clients(started["bootstrap"])) as clients:
            yield SweptCluster(started["name"], clients)


class SweptCluster:
    def __init__(self, name: str, clients: Clients) -> None:
        self.clients = clients
        self.name = name
        self._begun_s = time.monotonic()

    def run(
        self, *words: str, timeout_s: float = commands.COMMAND_S
    ) -> subprocess.CompletedProcess[str]:
        print(f"--- {time.monotonic() - self._begun_s:.1f} s: kcluster", *words)
        result = commands.kcluster(*words, timeout_s=timeout_s)
        print(result.stdout.partition("\n\n")[0], result.stderr, sep="\n")
        return result

    def status(self) -> Status:
        result = self.run("status", "-o", "wide", "-c", self.name)
        assert result.returncode in (0, EXIT_UNHEALTHY), result.stderr
        return Status(result.stdout, result.returncode)

    # --- breaking -------------------------------------------------------------------------

    def apply(self, fault: Fault, *, may_be_refused: bool) -> None:
        """Apply a fault while records are under way. After other faults, it may be impossible."""
        self.clients.write_without_waiting()
        result = self.run(*fault.words, "-c", self.name)
        is_refused = may_be_refused and "\ntry: " in result.stderr
        assert result.returncode == 0 or is_refused, result.stderr
        assert "in time" not in result.stderr, "the command has waited for what cannot come"

    def write_for(self, seconds: float) -> None:
        end_s = time.monotonic() + seconds
        self.clients.write_without_waiting()
        while time.monotonic() < end_s:
            time.sleep(POLL_S)
            self.clients.write_without_waiting()

    @contextlib.contextmanager
    def unable_to_start(self, process: str) -> Iterator[None]:
        """Put a file in the place of a dead process's directory. Only a start can reveal that."""
        directory = Path(self.status().directory_of(process))
        moved = directory.rename(directory.with_name(f"moved-{directory.name}"))
        directory.touch()
        assert self.run(*Fault("start", process).words, "-c", self.name).returncode != 0
        yield
        directory.unlink()
        moved.rename(directory)

    # --- mending --------------------------------------------------------------------------

    def take_step(self, step: str) -> None:
        result = self.run(*arguments_of(step))
        assert result.returncode == 0, f"{step}: {result.stderr}"

    def follow_steps(self) -> list[str]:
        """Take all steps that one `status` prints, and return them."""
        steps = self.status().steps
        for step in steps:
            self.take_step(step)
        return steps

    def await_end_of_recovery(self) -> Status:
        """Wait while `status` says that the cluster recovers. It must ask for no further step."""

        def find_end() -> Status | None:
            status = self.status()
            assert not status.steps, f"the steps were not enough:\n{status.text}"
            return None if status.is_recovering else status

        return wait_until(find_end, "the recovery ends", pause=lambda _: time.sleep(POLL_S))

    # --- what clients get -----------------------------------------------------------------

    def compare_with_clients(self) -> None:
        """Assert that exactly those requests succeed of which `status` says so."""
        wait_until(self._compare_in_one_state, "the cluster stays in one state")

    def _compare_in_one_state(self) -> bool:
        """Return False if the state of the cluster has changed before the clients had agreed."""
        status = self.status()
        promises = status.promises
        promised = {request for request in promises if promises[request]}
        denied = promises.keys() - promised
        trying = partial(self.clients.trying, is_idempotent=status.serves_new_idempotent_producers)
        # Each group has its own connections, because a request that waits holds up later ones.
        with trying(promised) as poll_promised, trying(denied) as poll_denied:
            end_s = time.monotonic() + SUCCESS_S
            while missing := promised - _poll_for(2, poll_promised, promised):
                if self.status().state != status.state:
                    return False
                assert time.monotonic() < end_s, f"{sorted(missing)} fail, despite:\n{status.text}"
            surprises = _poll_for(FAILURE_S, poll_denied, denied)
        if surprises and self.status().state != status.state:
            return False
        assert not surprises, f"{sorted(surprises)} succeed, despite:\n{status.text}"
        return True


def _poll_for(
    seconds: float, poll: Callable[[], set[Request]], awaited: set[Request]
) -> set[Request]:
    """Return the requests that have succeeded, when all have or the time is over."""
    end_s = time.monotonic() + seconds
    wait_until(lambda: awaited <= poll() or time.monotonic() > end_s)
    return poll()
