"""Reads the results that a program has written to topics."""

from __future__ import annotations

from collections.abc import Mapping

from kcluster.basics.partitions import TopicPartition
from kcluster.client import Consumer
from kcluster.tools.trials.checker.results import ResultRecord
from kcluster.tools.trials.runs.feeders import Feeder
from kcluster.tools.trials.runs.result_pool import ResultPool
from kcluster.tools.trials.runs.schemas import SchemaCodec


class TopicResults:
    def __init__(
        self, *, cluster_name: str, feeder: Feeder, schemas: SchemaCodec, pool: ResultPool
    ) -> None:
        self._cluster_name = cluster_name
        self._feeder = feeder
        self._schemas = schemas
        self._pool = pool
        self._parsed: dict[object, ResultRecord] = {}
        """A run reads its results many times, and parsing takes most of that time."""

    def read(
        self, topic: str, first_offsets: Mapping[int, int] | None = None
    ) -> list[ResultRecord]:
        """Return the committed records in the order of each partition, without the input.
        `first_offsets` has the offsets at which to begin, by partition."""
        first_offsets = first_offsets or {}
        results = []
        consumer = Consumer(
            cluster=self._cluster_name, topics=topic, isolation_level="read_committed"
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
