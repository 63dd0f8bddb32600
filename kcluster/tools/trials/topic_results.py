"""Reads the results that a program has written to topics."""

from __future__ import annotations

from kcluster.basics.partitions import TopicPartition
from kcluster.client import Consumer
from kcluster.tools.trials.checker.results import ResultRecord
from kcluster.tools.trials.feeders import Feeder
from kcluster.tools.trials.result_pool import ResultPool
from kcluster.tools.trials.schemas import SchemaCodec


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

    def read(self, topic: str) -> list[ResultRecord]:
        """Return the committed records in the order of each partition, without the input."""
        results = []
        consumer = Consumer(
            cluster=self._cluster_name, topics=topic, isolation_level="read_committed"
        )
        with consumer:
            for record in consumer.read_to_end():
                tp = TopicPartition(topic, record.partition)
                if record.offset in self._feeder.offsets.get(tp, ()):
                    continue
                # After a truncation, another record may have the offset.
                identity = tp, record.offset, hash((record.key, record.value, *record.headers))
                if identity not in self._parsed:
                    self._parsed[identity] = self._pool.share(
                        topic, self._schemas.to_result(record)
                    )
                results.append(self._parsed[identity])
        return results
