"""Encodes the input and decodes the results with a cluster's schema registry, if it has one."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from kcluster.errors import UsageError
from kcluster.registry.client import local_registry_client
from kcluster.registry.record_serde import topic_encoder
from kcluster.registry.values import Undecodable, ValueDecoder
from kcluster.tools.trials.program_checks.results import ResultRecord, decode_text

if TYPE_CHECKING:
    from kcluster.client import ConsumerRecord
    from kcluster.cluster import Cluster
    from kcluster.tools.trials.plan import InputFile
    from kcluster.tools.trials.runs.feeders import Item


class SchemaCodec:
    def __init__(self, cluster: Cluster) -> None:
        self._client = local_registry_client(cluster.name)
        self._values = self._client and ValueDecoder(self._client, is_patient=True)

    def close(self) -> None:
        if self._client is not None:
            self._client.close()

    def encode_file(self, file: InputFile) -> list[Item]:
        """Return the records of a file, each with its topic. Keys and values are encoded if the
        registry has the subject TOPIC-key or TOPIC-value. Raises UsageError when one does not fit
        its schema."""
        records = file.records
        if self._client is not None:
            encode = topic_encoder(self._client, file.topic)
            try:
                records = list(map(encode, records))
            except UsageError as error:
                raise error.reworded(f"{file.path}: {error.what}") from None
        return [(file.topic, record) for record in records]

    def to_result(self, record: ConsumerRecord) -> ResultRecord:
        headers = {name: decode_text(value) or "" for name, value in record.headers}
        key = self._decode_part(record, is_key=True)
        value = self._decode_part(record, is_key=False)
        return ResultRecord.parse(record.partition, key, value, headers)

    def _decode_part(self, record: ConsumerRecord, *, is_key: bool) -> str | None:
        content = record.key if is_key else record.value
        with contextlib.suppress(Undecodable):
            decoded = self._values and self._values.decode(content, record.headers, is_key=is_key)
            if decoded:
                content = decoded.json()
        return decode_text(content)
