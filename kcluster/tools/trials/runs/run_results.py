"""Reads the results of a run from all its outputs: topics, tables, HTTP sinks and `--state`."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable

from kcluster.cluster import Cluster
from kcluster.errors import Unhealthy
from kcluster.tools.trials.checker.results import STATE, ResultRecord, Results
from kcluster.tools.trials.plan import TrialPlan
from kcluster.tools.trials.postgres.table_results import TableResults
from kcluster.tools.trials.proxies.dependencies import DependencyRelays
from kcluster.tools.trials.runs.program_instance import ProgramInstance
from kcluster.tools.trials.runs.recorder import Recorder
from kcluster.tools.trials.runs.result_pool import ResultPool
from kcluster.tools.trials.runs.topic_results import TopicResults


class RunResults:
    def __init__(
        self,
        *,
        plan: TrialPlan,
        cluster: Cluster,
        topics: TopicResults,
        dependencies: DependencyRelays,
        first_instance: ProgramInstance,
        recorder: Recorder,
        pool: ResultPool,
    ) -> None:
        self._plan = plan
        self._cluster = cluster
        self._topics = topics
        self._dependencies = dependencies
        self._first_instance = first_instance
        self._recorder = recorder
        self._pool = pool
        self.tables = TableResults(dependencies.copies, pool)

    @property
    def has_database(self) -> bool:
        """Whether the run has results whose changes only a read shows."""
        return bool(self._plan.state or self._dependencies.copies)

    @property
    def state_outputs(self) -> list[str]:
        """The names to give `read` for the results in all databases."""
        return [STATE] if self._plan.state else []

    def read(self, outputs: Iterable[str], timeout_s: float = 0) -> Results:
        """Return the results of these outputs, and always those of all tables, because their rows
        point to each other. `timeout_s` limits the reading of a database. Raises Unhealthy."""
        timeout_s = timeout_s or self._plan.timeout
        results = {name: self._read_output(name, timeout_s) for name in outputs}
        return results | self.tables.read(timeout_s)

    def read_so_far(self, outputs: Iterable[str], timeout_s: float = 0) -> Results:
        """Like `read`, for a program that may not have created its tables yet."""
        timeout_s = timeout_s or self._plan.timeout
        results: Results = {name: [] for name in outputs}
        for name in results:
            with contextlib.suppress(Unhealthy):
                results[name] = self._read_output(name, timeout_s)
        return results | self.tables.read_so_far(timeout_s)

    def read_unconsumed(self, topic: str) -> list[ResultRecord]:
        """Return the records of a topic that no group of the program has committed."""
        committed: dict[int, int] = {}
        for group in self._cluster._own_admin.describe_groups():
            for part in group.partitions:
                if part.topic == topic and part.committed:
                    committed[part.partition] = max(
                        committed.get(part.partition, 0), part.committed
                    )
        return self._topics.read(topic, committed)

    def _read_output(self, output: str, timeout_s: float) -> list[ResultRecord]:
        """Return the committed records of a topic, in the order of each partition, the requests to
        an HTTP sink, or the state. Any other output, such as a table, has no results here."""
        if sink := self._dependencies.sinks.get(output):
            return [self._pool.share(output, result) for result in list(sink.results)]
        if output == STATE:
            text = self._first_instance.run_shell_command("--state", self._plan.state, timeout_s)
            lines = filter(str.strip, text.splitlines())
            return [self._pool.share(output, ResultRecord.from_value(line)) for line in lines]
        exists = output in self._recorder.history.partition_counts
        return self._topics.read(output) if exists else []
