"""Reads the results of a run from all its outputs: topics, tables, HTTP sinks and `--state`."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from kcluster.basics.partitions import TopicPartition
from kcluster.client import Consumer
from kcluster.cluster import Cluster
from kcluster.errors import Unhealthy
from kcluster.tools.trials.plan import TrialPlan
from kcluster.tools.trials.program_checks.results import STATE, ResultRecord, Results
from kcluster.tools.trials.program_checks.tables import Table
from kcluster.tools.trials.proxies.dependencies import DependencyRelays
from kcluster.tools.trials.runs.feeders import Feeder
from kcluster.tools.trials.runs.program_instance import ProgramInstance
from kcluster.tools.trials.runs.recorder import Recorder
from kcluster.tools.trials.runs.result_pool import ResultPool
from kcluster.tools.trials.runs.schemas import SchemaCodec

if TYPE_CHECKING:
    from kcluster.tools.trials.postgres.copies import DatabaseCopy
    from kcluster.tools.trials.postgres.table_reader import TableReader


class RunResults:
    def __init__(
        self,
        *,
        plan: TrialPlan,
        cluster: Cluster,
        feeder: Feeder,
        schemas: SchemaCodec,
        dependencies: DependencyRelays,
        first_instance: ProgramInstance,
        recorder: Recorder,
        pool: ResultPool,
    ) -> None:
        self._plan = plan
        self._cluster = cluster
        self._feeder = feeder
        self._schemas = schemas
        self._dependencies = dependencies
        self._first_instance = first_instance
        self._recorder = recorder
        self._pool = pool
        self._parsed: dict[object, ResultRecord] = {}
        """A run reads its topics many times, and parsing takes most of that time."""
        copies = dependencies.copies
        self._readers = [_open_reader(copy, names_database=len(copies) > 1) for copy in copies]
        self._last_rows: Results = {}

    @property
    def tables(self) -> dict[str, Table]:
        """The tables of the last results, by their output."""
        return {name: table for reader in self._readers for name, table in reader.tables.items()}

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
        return results | self._read_tables(timeout_s)

    def read_so_far(self, outputs: Iterable[str], timeout_s: float = 0) -> Results:
        """Like `read`, for a program that may not have created its tables yet. If the tables cannot
        be read now, as when the program has locked one, they have the rows of the last read. A run
        ends with `read`, which reports the error."""
        timeout_s = timeout_s or self._plan.timeout
        results: Results = {name: [] for name in outputs}
        for name in results:
            with contextlib.suppress(Unhealthy):
                results[name] = self._read_output(name, timeout_s)
        with contextlib.suppress(Unhealthy):
            self._read_tables(timeout_s)
        return results | self._last_rows

    def read_unconsumed(self, topic: str) -> list[ResultRecord]:
        """Return the records of a topic that no group of the program has committed."""
        committed: dict[int, int] = {}
        for group in self._cluster._own_admin.describe_groups():
            for part in group.partitions:
                if part.topic == topic and part.committed:
                    committed[part.partition] = max(
                        committed.get(part.partition, 0), part.committed
                    )
        return self._read_topic(topic, committed)

    def skip_ids(self, count: int) -> None:
        if not count:
            return
        for reader in self._readers:
            reader.skip_ids(count)

    def close(self) -> None:
        for reader in self._readers:
            reader.close()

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
        return self._read_topic(output, {}) if exists else []

    def _read_topic(self, topic: str, first_offsets: Mapping[int, int]) -> list[ResultRecord]:
        """Return the committed records in the order of each partition, without the input.
        `first_offsets` has the offsets at which to begin, by partition."""
        results = []
        consumer = Consumer(
            cluster=self._cluster.name, topics=topic, isolation_level="read_committed"
        )
        with consumer:
            for record in consumer.read_to_end():
                tp = TopicPartition(topic, record.partition)
                is_skipped = record.offset < first_offsets.get(record.partition, 0)
                if is_skipped or record.offset in self._feeder.offsets.get(tp, ()):
                    continue
                # After a truncation, another record may have the offset.
                identity = tp, record.offset, hash((record.key, record.value, *record.headers))
                if identity not in self._parsed:
                    self._parsed[identity] = self._pool.share(
                        topic, self._schemas.to_result(record)
                    )
                results.append(self._parsed[identity])
        return results

    def _read_tables(self, timeout_s: float) -> Results:
        """Return the changed rows of each table that the program has written to. Raises
        Unhealthy."""
        self._last_rows = {
            output: [self._pool.share(output, row) for row in rows]
            for reader in self._readers
            for output, rows in reader.read(timeout_s).items()
        }
        return self._last_rows


def _open_reader(copy: DatabaseCopy, *, names_database: bool) -> TableReader:
    from kcluster.tools.trials.postgres.table_reader import TableReader  # noqa: PLC0415 - an extra

    prefix = f"{copy.database}." if names_database else ""
    return TableReader(connect=copy.connect, initial=copy.initial, prefix=prefix)
