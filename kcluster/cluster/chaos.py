"""`cluster.chaos`: injects the faults of a scenario while the program keeps running.

    with cluster.chaos("split") as chaos:
        run_my_service(cluster.bootstrap)

A worker process runs the scenario and its checked load. In threads of the program they would share
its GIL: a busy test would delay the faults and falsify the times in the report, and the load would
slow down the test. The worker also repairs the cluster when the program is killed.
"""

from __future__ import annotations

import random
import threading
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Self

import msgspec

from kcluster.basics.quantities import parse_duration_ms
from kcluster.client.ending import is_success
from kcluster.errors import InvalidInput, KclusterError, NotRunning, Unhealthy, UsageError
from kcluster.supervisor_client.cluster_file import lock_holder_pid
from kcluster.supervisor_client.find import recorded_cluster

if TYPE_CHECKING:
    from kcluster.tools.chaos.reports.run_report import RunReport

RUNNER: Final = "kcluster.tools.chaos.scenarios.run.run_scenario"
"""The function that the worker calls. This process never imports it."""


class ScenarioOptions(msgspec.Struct, frozen=True, kw_only=True):
    scenario: str
    """The name of a scenario, or the path of its file."""
    seed: int
    cluster: str | None = None
    """The name of a running cluster. None starts a new cluster, which ends with the run."""
    brokers: int | None = None
    """The size of a new cluster."""
    like_kafka: str | None = None
    """The release of Apache Kafka that the cluster has to be like."""
    program: list[str] = []
    shares_stdout: bool = True
    """If false, the standard output of the program goes to standard error."""
    duration_ms: int | None = None
    """How long the run lasts. With None, it lasts until the program exits, and without a program as
    long as the scenario says."""
    min_faults: int = 1
    max_outage_ms: int | None = None
    acks: int = -1
    command: str = ""
    """The command line or the call that repeats the run, for the report."""
    shareable_command: str = ""


class RunGoesOn(msgspec.Struct, frozen=True):
    """A progress event: the report will count the faults of this period, whenever the run ends.

    The times are by the wall clock, and inclusive."""

    begun_ms: int
    until_ms: int


def random_seed() -> int:
    return random.SystemRandom().getrandbits(32)


class Chaos:
    """A running chaos scenario, as `Cluster.chaos` returns it.

    The end of a `with` or `async with` block ends the scenario as `end` does, and raises what
    `wait` raises, unless the block has an exception of its own. The verdict is then `failed`, or a
    worse one. It covers the acknowledged records that the cluster has lost in any topic, and the
    records of the scenario's own load.

    That load writes to the topic `kcluster-chaos`, which has `min.insync.replicas=2` on three
    brokers. The program's topics have Kafka's default of 1, unless it sets another value. One
    broker alone can then acknowledge a record, and lose it in a power failure. Kafka allows
    that, but it fails the check."""

    report: dict[str, Any]
    """What `kcluster chaos run -o json` prints; empty until the scenario has ended."""

    def __init__(
        self,
        cluster: str,
        scenario: str,
        duration: float | None,
        seed: int | None,
        min_faults: int = 1,
        max_outage: float | None = None,
    ) -> None:
        from kcluster.processes.worker import Worker  # noqa: PLC0415 - rarely needed

        if min_faults < 0:
            raise InvalidInput(f"min_faults is {min_faults}", "it has to be 0 or more")
        seed = random_seed() if seed is None else seed
        arguments = [repr(str(scenario)), f"seed={seed}"]
        if duration is not None:
            arguments.append(f"duration={duration}")
        if min_faults != 1:
            arguments.append(f"min_faults={min_faults}")
        if max_outage is not None:
            arguments.append(f"max_outage={max_outage}")
        options = ScenarioOptions(
            scenario=str(scenario),  # it may be a Path
            seed=seed,
            cluster=cluster,
            duration_ms=None if duration is None else parse_duration_ms(f"{duration}s"),
            min_faults=min_faults,
            max_outage_ms=None if max_outage is None else parse_duration_ms(f"{max_outage}s"),
            command=f"cluster.chaos({', '.join(arguments)})",
        )
        self.report = {}
        self._result: RunReport | None = None
        self._cluster = cluster
        self._command = options.command
        self._directory, _ = recorded_cluster(cluster)
        if lock_holder_pid(self._directory) is None:
            raise NotRunning(
                f"cluster {cluster} is not running", "", f"kcluster up -c {cluster}"
            ).suggesting_start()
        self._counted = RunGoesOn(begun_ms=0, until_ms=-1)
        self._error: KclusterError | None = None
        self._worker = Worker["RunReport"](
            "scenario", RUNNER, options, partial(lock_holder_pid, self._directory)
        )
        self._has_begun = threading.Event()
        self._thread = threading.Thread(
            target=self._receive_worker_report, name="chaos", daemon=True
        )
        self._thread.start()
        self._has_begun.wait()
        if self._error is not None:
            raise self._error

    def __repr__(self) -> str:
        return f"<Chaos: {self._command}, {self.report.get('verdict', 'no verdict yet')}>"

    def _receive_worker_report(self) -> None:
        try:
            self._keep_result(self._worker.wait_for_result(self._on_progress))
        except KclusterError as error:
            self._error = error
        finally:
            self._has_begun.set()

    def _keep_result(self, result: RunReport) -> None:
        from kcluster.tools.chaos.reports.json_fields import as_json  # noqa: PLC0415 - only at the end of a scenario

        self._result = result
        self.report = msgspec.to_builtins(as_json(result))

    def _on_progress(self, progress: object) -> None:
        """Any progress of the worker says that the scenario has begun."""
        if isinstance(progress, RunGoesOn):
            self._counted = progress
        self._has_begun.set()

    @property
    def faults_struck(self) -> int:
        """How many faults have been triggered so far. The report counts at least these. A fault
        counts when it is injected, so a request of the program may not have met it yet.

        When the scenario has ended, it raises UsageError as `wait` does, so that a loop does not
        wait for faults that cannot come."""
        from kcluster.observe.timeline.faults import count_injected_faults  # noqa: PLC0415 - rarely needed
        from kcluster.processes.datadir.journal import read_events  # noqa: PLC0415

        if not self._thread.is_alive():
            return int(self.wait()["faults_struck"])
        counted = self._counted
        events = read_events(self._directory / "logs")
        return count_injected_faults(events, counted.begun_ms, counted.until_ms)

    def wait(self) -> dict[str, Any]:
        """Wait until the scenario's duration is over, and return its report.

        Raises CheckFailed if an acknowledged record is lost, a guarantee is violated, or an outage
        was longer than `max_outage`. Otherwise it raises Unhealthy if the check is incomplete,
        fewer than `min_faults` faults were triggered, a step names something that does not exist,
        or all steps failed. It raises UsageError if the scenario could not run.
        """
        from kcluster.tools.chaos.reports.run_texts import compose_report  # noqa: PLC0415 - as above

        result = self._await_result()
        parts = compose_report(result)
        if parts.verdict.name == "ok":
            return self.report
        why = "\n".join(line.text for line in (*parts.summary, *parts.details) if line.mark)
        if parts.verdict.name == "untested":
            hint = f"keep the program working while chaos.faults_struck < {result.min_faults}"
            raise Unhealthy(parts.headline.text, why, hint)
        error_class = UsageError.kind_of(parts.verdict.exit_code)
        raise error_class(parts.headline.text, why, "kcluster chaos report -o wide")

    def _await_result(self) -> RunReport:
        self._thread.join()
        if self._error is not None:
            raise self._error
        assert self._result is not None
        return self._result

    def end(self) -> dict[str, Any]:
        """End the scenario now, repair the cluster, and return the report as `wait` does."""
        self._worker.request_stop()
        return self.wait()

    def _stop(self) -> None:
        """End the scenario if it still runs. Only `wait` and `end` report how it went."""
        if self._thread.is_alive():
            self._worker.request_stop()
            self._thread.join()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if is_success(error):
            self.end()
        else:  # The error of the block is the reason for too few faults, and must not be hidden.
            self._stop()
            self._record_failure(self._await_result(), error)

    def _record_failure(self, result: RunReport, error: BaseException | None) -> None:
        """Let the verdict say that the block has failed, as a program of `chaos run` can."""
        from kcluster.tools.chaos.reports import last_verdict, run_report  # noqa: PLC0415 - as above

        if isinstance(error, KeyboardInterrupt):
            result = msgspec.structs.replace(result, is_interrupted=True)
        else:
            text = f"the with block raised {type(error).__name__}"
            failure = run_report.RunFailure(text, UsageError.exit_code)
            result = msgspec.structs.replace(result, failure=failure)
        self._keep_result(result)
        last_verdict.save_report(result, self._cluster)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        import asyncio  # noqa: PLC0415 - only programs with an event loop need it

        await asyncio.to_thread(self.__exit__, kind, error, traceback)
